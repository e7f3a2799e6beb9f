//! Tests of the remote commands against real nodes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::ChildStdout;
use std::time::{Duration, Instant};

use crate::common::{Node, Running, TestDir, conflux, container, free, program};
#[cfg(target_os = "linux")]
use crate::common::{closed, conflux_into, full};
use serde_json::{Value, json};

/// A node that runs the words, and has appended these.
fn with(words: &[&str], options: &[&str]) -> Node {
    let node = Node::start(&container("words.js"), options);
    for word in words {
        // It may still have to found its cluster, for longer than the deadline that a test wants.
        node.ask(&["perform", "append", &format!("\"{word}\""), "--timeout", "10s"]).ended_with(0);
    }
    node
}

/// An address at which nobody listens.
fn unused_address() -> String {
    let [address] = free();
    address
}

#[test]
fn the_exit_status_reflects_the_perform_outcome() {
    let node = with(&[], &[]);
    let done = node.ask(&["perform", "append", "\"foo\""]).ended_with(0);
    assert_eq!(done.answers(), [json!({"index": 1, "action": {"type": "APPEND", "word": "foo"}})]);
    assert_eq!(done.stderr, "");

    let rejected = node.ask(&["perform", "append", &format!("\"{}\"", "x".repeat(81))]).ended_with(3);
    assert_eq!(rejected.answers(), [json!({"rejected": "too long", "rejection": {"message": "too long"}, "index": 1})]);
    assert_eq!(rejected.stderr, "conflux: rejected: too long\n");
    node.ask(&["perform", "crash"]).ended_with(1).says(&["conflux: failed: ", "words.js:"]);

    node.ask(&["perform", "clear"]).ended_with(0);
    let nothing = node.ask(&["perform", "clear", "--timeout", "5s"]).ended_with(0);
    assert_eq!(nothing.answers(), [json!({"index": 2, "action": null})]);
    // What looks like a flag and is a number.
    let rejected = node.ask(&["perform", "append", "-5"]).ended_with(3);
    assert_eq!(rejected.answers()[0]["rejected"], "a word is a string");
}

#[test]
fn a_wrong_command_line_performs_nothing() {
    let node = with(&[], &[]);
    let elsewhere = format!("http://{}/foo", node.at);
    for (arguments, parts) in [
        (&["perform", "apend", "\"foo\""][..], &["there is no call named \"apend\"", "did you mean append?"][..]),
        (&["perform", "append", "foo"], &["argument 1, foo, is not JSON", "\"foo\" inside the shell's"]),
        (&["perform", "append", "\"a\"", "--timeout", "5y"], &["times are written with their unit"]),
        (&["perform", "append", "\"a\"", "--request-id", ""], &["request_id cannot be used: it is empty"]),
        (&["perform"], &["<METHOD>"]),
        (&["state", "--token-file", "no/such/file"], &["--token-file no/such/file: "]),
    ] {
        node.ask(arguments).refused_with(parts);
    }
    conflux(&["state", "--at", "https://x"], "").refused_with(&["https is not supported"]);
    conflux(&["state", "--at", &elsewhere], "").refused_with(&[&elsewhere, "has nothing at this path", "HOST:PORT"]);
    let nowhere = node.ask(&["backup", "/nonexistent/x"]).refused_with(&["/nonexistent/x: No such file"]);
    assert!(!nowhere.stderr.contains(".part"), "{}", nowhere.stderr);
    assert_eq!(node.ask(&["state"]).ended_with(0).answers(), [json!({"index": 0, "state": []})]);
}

#[cfg(target_os = "linux")]
#[test]
fn unwritable_output_after_a_perform_is_not_a_usage_error() {
    let node = with(&[], &[]);
    let append = |word: &str, output| conflux_into(&["perform", "append", word, "--at", &node.at], "", output);
    append("\"foo\"", full()).ended_with(1).says(&["standard output cannot be written: "]);
    assert_eq!(append("\"bar\"", closed()).ended_with(141).stderr, "");
    // Whoever only reads may have seen enough.
    conflux_into(&["state", "--at", &node.at], "", closed()).ended_with(0);
    assert_eq!(node.ask(&["state"]).answers(), [json!({"index": 2, "state": ["foo", "bar"]})]);
}

#[test]
fn a_request_id_runs_once_and_can_be_queried() {
    let node = with(&[], &[]);
    let append = || node.ask(&["perform", "append", "\"foo\"", "--request-id", "order-17"]).ended_with(0).answers();
    let first = append();
    assert_eq!((append(), node.ask(&["outcome", "order-17"]).ended_with(0).answers()), (first.clone(), first));
    node.ask(&["perform", "clear", "--request-id", "order-17"]).refused_with(&["was used for another call"]);
    node.ask(&["outcome", "order-18"]).ended_with(4).says(&["the log has no call \"order-18\""]);
    node.ask(&["outcome", "a/1/1/1"]).ended_with(4);
}

/// Passes on what is asked of a node, and loses the answers to its performs. `hides`: it lets nothing else through.
fn losing(node: &str, hides: bool) -> String {
    let target = node.to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let client = client.expect("it comes");
            let mut lines = BufReader::new(client.try_clone().expect("it can be shared"));
            let mut request = String::new();
            let mut length = 0;
            while lines.read_line(&mut request).is_ok_and(|read| read > 2) {
                let line = request.lines().last().unwrap_or_default().to_lowercase();
                length =
                    line.strip_prefix("content-length: ").map_or(length, |length| length.parse().expect("a number"));
            }
            let mut body = vec![0; length];
            lines.read_exact(&mut body).expect("it comes whole");
            let mut node = TcpStream::connect(&target).expect("the node listens");
            let request = request.replacen("\r\n", "\r\nconnection: close\r\n", 1);
            node.write_all(&[request.as_bytes(), &body].concat()).expect("it is taken");
            let mut answer = Vec::new();
            node.read_to_end(&mut answer).expect("it answers");
            if request.starts_with("GET ") {
                let hidden = b"HTTP/1.1 404 No\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
                drop((&client).write_all(if hides { &hidden[..] } else { &answer[..] }));
            }
        }
    });
    address
}

#[cfg(unix)]
#[test]
fn an_unknown_outcome_prints_how_to_retry() {
    let node = with(&[], &[]);
    // Then it has a leader.
    node.ask(&["perform", "clear"]).ended_with(0);
    let between = losing(&node.at, false);
    let append =
        |word: &str, at: &str| conflux(&["perform", "append", word, "--timeout", "1s", "--at", at], "").ended_with(4);
    let unknown = append("\"it's\"", &between).says(&[" --request-id ", " --first-try "]);
    let (_, again) = unknown.stderr.split_once("at any time: ").expect("it says how");
    let again = again.replacen("conflux", env!("CARGO_BIN_EXE_conflux"), 1).replace(&between, &node.at);
    let ran = std::process::Command::new("sh").args(["-c", &again]).output().expect("there is a shell");
    let answer: Value = serde_json::from_slice(&ran.stdout)
        .unwrap_or_else(|_| panic!("{again}: {}", String::from_utf8_lossy(&ran.stderr)));
    assert_eq!(answer, json!({"index": 1, "action": {"type": "APPEND", "word": "it's"}}));
    assert_eq!(node.ask(&["state"]).answers(), [json!({"index": 1, "state": ["it's"]})]);
    // Without the cluster's time, it is once for so long only.
    let unknown = append("\"x\"", &losing(&node.at, true)).says(&["within five minutes of its first try: "]);
    assert!(!unknown.stderr.contains("--first-try"), "{}", unknown.stderr);
    assert_eq!(node.ask(&["state"]).answers(), [json!({"index": 2, "state": ["it's", "x"]})]);
    node.ask(&["perform", "clear", "--first-try", "1-1"]).refused_with(&["--request-id"]);
    node.ask(&["perform", "clear", "--request-id", "x", "--first-try", "now"]).refused_with(&["not a cluster time"]);
}

#[test]
fn states_and_methods_are_shown() {
    let node = with(&["foo"], &[]);
    for command in [&["state"][..], &["state", "--local"], &["provisional"]] {
        assert_eq!(node.ask(command).ended_with(0).answers(), [json!({"index": 1, "state": ["foo"]})]);
    }
    assert_eq!(node.ask(&["methods"]).ended_with(0).stdout, "append\nclear\ncrash\n");
}

#[test]
fn status_shows_every_node_that_is_named() {
    let node = with(&["foo"], &[]);
    let gone = unused_address();
    let shown = node.ask(&["status", "--at", &gone]).ended_with(1).prints(&["voters: a", "refused"]);
    let lines: Vec<Vec<&str>> = shown.stdout.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0], ["at", "id", "role", "term", "leader", "index"]);
    assert_eq!(lines[1][1..], ["-", "-", "-", "-", "-"]);
    assert_eq!(lines[2][..3], [&*format!("http://{}", node.at), "a", "leader"]);
    assert_eq!(lines[2][4..], ["a", "1"]);

    let output = node.ask(&["status", "--json", "--at", &gone]).ended_with(1).answers();
    assert!(output[0][0]["error"].is_string() && output[0][1]["role"] == "leader", "{output:?}");

    // Two addresses of one node: what they hold is the same.
    node.ask(&["status", "--at", &node.at]).ended_with(0).prints(&["digest at 1"]);
    conflux(&["status", "--at", &gone], "").ended_with(5);

    // Before its first action it belongs to no cluster.
    let other = with(&["foo"], &[]);
    node.ask(&["status", "--at", &other.at]).ended_with(6).prints(&["the nodes belong to 2 clusters: a to "]);
}

#[test]
fn status_shows_other_nodes_when_one_hangs() {
    let node = with(&["foo"], &[]);
    // It takes connections, and answers none.
    let hung = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = hung.local_addr().expect("it is bound").to_string();
    let begun = Instant::now();
    let shown = node.ask(&["status", "--at", &address, "--at", &node.at]).ended_with(1);
    assert!(begun.elapsed() < Duration::from_secs(15), "{:?}", begun.elapsed());
    shown.prints(&["leader", "digest at 1", "did not answer in time"]);
}

/// The program, and the lines that it prints.
fn watching(arguments: &[&str], node: &Node) -> (Running, impl Iterator<Item = String> + use<>) {
    let mut watch = Running::start(&mut program(&[arguments, &["--at", &node.at]].concat()));
    let printed: ChildStdout = watch.0.stdout.take().expect("it is piped");
    (watch, BufReader::new(printed).lines().map(|line| line.expect("it is text")))
}

fn read(line: Option<String>) -> Value {
    serde_json::from_str(&line.expect("a line comes")).expect("it is JSON")
}

/// Whoever does not read any more ends it, without a word.
#[track_caller]
fn assert_ends_quietly(mut watch: Running) {
    assert_eq!(watch.end(), Some(0));
    let stderr = std::io::read_to_string(watch.0.stderr.take().expect("it is piped"));
    assert_eq!(stderr.expect("it is text"), "");
}

#[test]
fn status_watch_follows_nodes_until_its_output_closes() {
    let node = with(&["one"], &[]);
    let (as_json, mut output) = watching(&["status", "--watch", "--json"], &node);
    let first = read(output.next())[0].take();
    assert!(first["id"] == "a" && first["role"] == "leader" && first["index"] == 1, "{first}");
    let (table, mut shown) = watching(&["status", "--watch"], &node);
    let head = shown.next().expect("a table comes");
    assert!(head.starts_with("at ") && head.contains("index"), "{head}");

    // Both show what has changed, and say it when the node is gone.
    node.ask(&["perform", "append", "\"two\""]).ended_with(0);
    while read(output.next())[0]["index"] != 2 {}
    assert!(shown.any(|line| line.split_whitespace().rev().take(2).eq(["2", "a"])));
    drop(node);
    while !read(output.next())[0]["error"].is_string() {}
    assert!(shown.any(|line| line.contains("refused")));
    drop((output, shown));
    assert_ends_quietly(as_json);
    assert_ends_quietly(table);
}

#[test]
fn watch_prints_each_action_until_its_output_closes() {
    let node = with(&["one", "two"], &[]);
    let (watch, mut lines) = watching(&["watch", "--from", "0"], &node);
    for (index, word) in [(1, "one"), (2, "two")] {
        let event = read(lines.next());
        assert!(event["index"] == index && event["action"]["word"] == word && event["origin"] == "a", "{event}");
    }
    node.ask(&["perform", "append", "\"three\""]).ended_with(0);
    assert_eq!(read(lines.next())["action"]["word"], "three");
    // Although nothing comes any more that it could write.
    drop(lines);
    assert_ends_quietly(watch);
}

#[test]
fn unreachable_nodes_are_skipped_until_none_remain() {
    let node = with(&[], &[]);
    let gone = unused_address();
    let done = conflux(&["perform", "append", "\"foo\"", "--at", &gone, "--at", &node.at], "").ended_with(0);
    assert_eq!(done.answers()[0]["index"], 1);
    for command in
        [&["perform", "clear"][..], &["state"], &["watch"], &["methods"], &["outcome", "x"], &["provisional"]]
    {
        let ran = conflux(&[command, &["--at", &gone]].concat(), "").ended_with(5);
        let ran = ran.says(&["no node can be reached", &gone]);
        assert_eq!((ran.stdout.as_str(), ran.stderr.lines().count()), ("", 1));
    }
    // The environment says where nodes are, too.
    let mut perform = program(&["perform", "append", "\"foo\""]);
    let ran = perform.env("CONFLUX_AT", format!("{gone}, {}", node.at)).output().expect("the program runs");
    assert!(ran.status.success(), "{ran:?}");
}

#[test]
fn tokens_come_from_a_file() {
    let place = TestDir::new("tokens");
    let strong = place.write("tokens", "# ours\nread rrrrrrrrrrrrrrrrrrrr\nperform pppppppppppppppppppp\n");
    let weak = place.write("weak", "read rrrrrrrrrrrrrrrrrrrr");
    let node = with(&[], &["--token-file", &strong]);
    node.ask(&["state"]).refused_with(&["the header Authorization is missing", "--token-file"]);
    node.ask(&["perform", "append", "\"foo\"", "--token-file", &strong]).ended_with(0);
    node.ask(&["state", "--token-file", &weak]).ended_with(0);
    node.ask(&["perform", "clear", "--token-file", &weak]).ended_with(2);
}

#[test]
fn members_are_listed_and_invalid_changes_refused() {
    let node = with(&["foo"], &["--deadline", "500ms"]);
    let shown = node.ask(&["member", "list"]).ended_with(0);
    let lines: Vec<Vec<&str>> = shown.stdout.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!((lines.len(), lines[1][0], &lines[1][2..6]), (2, "a", &["yes", "yes", "yes", "yes"][..]));
    assert_eq!(node.ask(&["member", "list", "--json"]).ended_with(0).answers()[0][0]["name"], "a");
    node.ask(&["member", "remove", "nobody"]).ended_with(1).says(&["nobody"]);
    // A seat for one that has not come: it is written down, and waited for.
    let added = node.ask(&["member", "add", "b"]).ended_with(4);
    assert_eq!(added.stdout, "b: the change is recorded, but not complete yet\n");
    node.ask(&["member", "list"]).ended_with(0).prints(&["not joined yet"]);
    for change in ["remove", "demote"] {
        // A seat that nobody came to can be taken back.
        let removed = node.ask(&["member", change, "b"]).ended_with(0);
        assert!(!removed.stdout.contains("not joined yet"), "{}", removed.stdout);
        node.ask(&["member", "add", "b"]).ended_with(4);
    }
    node.ask(&["leader", "transfer", "nobody"]).ended_with(1);
}

#[test]
fn a_backup_is_complete_and_overwrites_nothing() {
    let node = with(&["foo"], &[]);
    let place = TestDir::new("backups");
    let file = place.path("monday.backup");
    node.ask(&["backup", &file]).ended_with(0).says(&["everything up to 1"]);
    let bytes = std::fs::read(&file).expect("it is there");
    assert_eq!(::conflux::Backup::decode(&bytes).expect("it is a backup").index.0, 1);
    node.ask(&["backup", &file]).refused_with(&["already exists and is never overwritten"]);
    node.ask(&["backup", &place.path("no/such")]).refused_with(&["no/such: "]);
    // One that could not be taken leaves nothing.
    conflux(&["backup", &place.path("tuesday.backup"), "--at", &unused_address()], "").ended_with(5);
    assert_eq!(place.names(""), ["monday.backup"]);

    // It is of one script, and goes on with another when that is meant.
    let words = std::fs::read_to_string(container("words.js")).expect("it is read");
    let edited = place.write("edited.js", words + "// edited\n");
    let restore = ["restore", &file, &edited, "--id", "a", "--data", &place.path("a")];
    conflux(&restore, "").refused_with(&["was made with a different script", "add --changed"]);
    let output = "the state at index 1 is converted for the current code";
    conflux(&[&restore[..], &["--changed"]].concat(), "").ended_with(0).prints(&[output]);
    let dev = ["dev", &edited, "--nodes", "1", "--data", &place.path("")];
    assert_eq!(conflux(&dev, "append \"more\"\n").ended_with(0).answers()[0]["index"], 2);
}

#[test]
fn commands_take_a_snapshot_and_save_an_incident() {
    let node = with(&["one", "two"], &[]);
    assert_eq!(node.ask(&["snapshot"]).ended_with(0).answers()[0]["index"], 2);
    node.ask(&["perform", "append", "\"three\""]).ended_with(0);
    let place = TestDir::new("incidents");
    let file = place.path("monday.incident");
    node.ask(&["incident", "-o", &file]).ended_with(0).says(&[": a at index 3, a snapshot, "]);
    let bytes = std::fs::read(&file).expect("it is there");
    let incident = ::conflux::Incident::decode(&bytes.into()).expect("it is an incident");
    assert_eq!((&*incident.node, incident.index.0), ("a", 3));
    assert!(incident.batches().count() >= 1, "what came behind the snapshot is in the log");
    let status: Value = serde_json::from_str(&incident.status).expect("it is JSON");
    assert!(status["role"] == "leader" && status["index"] == 3, "{status}");
    for (output, printed) in [
        (&["-o", &file][..], "already exists and is never overwritten"),
        (&[], "--output"),
        (&["-o", "-"], "writing to standard output is not supported"),
        (&["-o", &place.path("")], "it is a directory; name a file in it"),
    ] {
        node.ask(&[&["incident"], output].concat()).refused_with(&[printed]);
    }
    conflux(&["incident", "-o", &place.path("gone.incident"), "--at", &unused_address()], "").ended_with(5);
    assert_eq!(place.names(""), ["monday.incident"]);
}

#[test]
fn an_unreachable_node_is_reported_with_the_address_of_the_configuration() {
    let place = TestDir::new("configured-address");
    let [gone, configured] = free();
    place.write("conflux.toml", format!("http = {configured:?}"));
    let output = program(&["state", "--at", &gone]).current_dir(place.path(".")).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains(&format!("(conflux.toml has {configured})")), "{errors}");
}
