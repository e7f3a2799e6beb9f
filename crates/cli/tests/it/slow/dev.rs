//! End-to-end tests of `conflux dev`.

use std::io::{BufRead, BufReader, Read, Write};
use std::time::{Duration, Instant};

use crate::common::{Ran, Running, TestDir, conflux, container, program};
use serde_json::{Value, json};

fn dev(options: &[&str], input: &str) -> Ran {
    conflux(&[&["dev", &container("words.js")], options].concat(), input)
}

fn append(word: &str) -> String {
    format!("append {}\n", Value::from(word))
}

fn appended(index: usize, word: &str) -> Value {
    json!({"method": "append", "index": index, "action": {"type": "APPEND", "word": word}})
}

/// Some 2,000 words with everything in them that text may have; none is longer than the container takes.
fn words() -> Vec<String> {
    let odd = "\"quoted\" back\\slash naïve 日本語 👩‍👩‍👧 e\u{301} \u{202e}rtl tab\there #no-comment :no-command @nobody {\"a\":1} \
               null 0 \u{0} \u{feff} it's \u{2028} `code`";
    let odd: Vec<&str> = odd.split(' ').chain(["<!-- -->"]).collect();
    let word = |n: usize| match n % 7 {
        0 => odd[n / 7 % odd.len()].to_owned(),
        1 => "x".repeat(80),
        _ => format!("word{n}"),
    };
    (0..2_000).map(word).collect()
}

#[test]
fn appended_words_round_trip_unchanged() {
    let words = words();
    let mut input: String = words.iter().map(|word| append(word)).collect();
    input.push_str(":state\n@b :state\n@c :state\n");
    let ran = dev(&[], &input).ended_with(0).agrees(3);
    assert!(!ran.stderr.contains("waiting"), "{}", ran.stderr);
    let answers = ran.answers();
    assert_eq!(answers.len(), words.len() + 3);
    for (n, word) in words.iter().enumerate() {
        assert_eq!(answers[n], appended(n + 1, word));
    }
    assert_eq!(answers[words.len()]["state"], json!(words));
}

#[test]
fn each_kind_of_answer_is_printed() {
    let input = format!("clear\n{}{}@b append \"b\"\ncrash\nclear\n:kill c\n", append("a"), append(&"y".repeat(81)));
    let answers = dev(&[], &input).ended_with(1).agrees(3).says(&["\nc   down "]).answers();
    assert_eq!(
        answers[..4],
        [
            json!({"method": "clear", "index": 0, "action": null}),
            appended(1, "a"),
            json!({"method": "append", "rejected": "too long"}),
            appended(2, "b"),
        ]
    );
    let failed = answers[4].to_string();
    let parts = ["\"method\":\"crash\"", "\"failed\":", "undefinedVariable", "\"at\":", "words.js:14"];
    assert!(parts.iter().all(|part| failed.contains(part)), "{failed}");
    assert_eq!(answers[5], json!({"method": "clear", "index": 3, "action": {"type": "CLEAR"}}));
}

#[test]
fn the_leader_can_be_killed_and_restarted() {
    let input = "append \"one\"\n:kill a\nappend \"two\"\n:restart a\nappend \"three\"\n:kill b\nappend \"four\"\n\
                 :restart b --wiped\n@b append \"five\"\n:state\n";
    let answers = dev(&[], input).ended_with(0).agrees(3).answers();
    let words = ["one", "two", "three", "four", "five"];
    for (n, word) in words.iter().enumerate() {
        assert_eq!(answers[2 * n], appended(n + 1, word));
    }
    assert_eq!((&answers[3], &answers[9]["state"]), (&json!({"restarted": "a", "wiped": false}), &json!(words)));
}

#[test]
fn a_wiped_node_reports_regaining_its_vote() {
    let input = ":kill a\n:kill b\n:restart b --wiped\n:status\n:restart a\nappend \"x\"\n:restart c\n";
    let answers = dev(&[], input).ended_with(0).answers();
    let status = &answers[3]["status"];
    assert_eq!((&status[1]["votes"], &status[2]["votes"]), (&json!(false), &json!(true)), "{status}");
    assert!(status[1]["notice"].as_str().is_some_and(|notice| notice.contains("as a new node")), "{status}");
    assert_eq!(answers[6], json!({"restarted": "c", "wiped": false, "was_up": true}));
}

#[test]
fn usage_errors_name_the_bad_argument() {
    dev(&["--heartbeat-interval", "400ms"], "").refused_with(&["--heartbeat-interval", "400ms", "300ms"]);
    dev(&["--election-timeout-max", "10ms"], "").refused_with(&["--election-timeout-min is 300ms", "10ms"]);
    dev(&["--devtools", "on"], "").refused_with(&["--devtools \"on\"", "HOST:PORT"]);
    conflux(&["dev"], "").refused_with(&["APP.js"]);
    conflux(&["dev", "no/such/app.js"], "").refused_with(&["no/such/app.js"]);
}

#[test]
fn help_exits_successfully() {
    for arguments in [
        &["--help"][..],
        &["dev", "--help"],
        &["check", "--help"],
        &["init", "--help"],
        &["bench", "--help"],
        &["--version"],
    ] {
        let ran = conflux(arguments, "").ended_with(0);
        assert!(!ran.stdout.is_empty() && ran.stderr.is_empty());
        assert!(arguments == ["--version"] || ran.stdout.contains("Example"), "{}", ran.stdout);
    }
}

#[test]
fn too_few_nodes_for_a_directory_are_refused_at_once() {
    let data = TestDir::new("too-few").path("");
    let dev = |nodes: &str, input: &str| dev(&["--nodes", nodes, "--data", &data], input);
    dev("3", &append("kept")).ended_with(0);
    dev("1", ":state\n").refused_with(&["holds the data of 3 nodes, a, b, c", "--nodes 1", "pass --nodes 3"]);
    let ran = dev("2", ":state\n").ended_with(0);
    assert_eq!(ran.answers()[0]["state"], json!(["kept"]), "two of three are a majority");
    dev("4", ":state\n").ended_with(0);
}

#[test]
fn development_check_findings_set_the_exit_status() {
    let input = "add\n".repeat(20);
    let ran = conflux(&["dev", &container("hidden.js")], &input).says(&["hidden.js"]);
    assert!([1, 6].contains(&ran.status), "{}: {}", ran.status, ran.stderr);
    // One node cannot differ from itself.
    conflux(&["dev", &container("hidden.js"), "--nodes", "1"], &input).ended_with(1);
}

#[test]
fn lines_meet_their_deadlines_with_a_slow_container() {
    // All lines together take many times the deadline.
    let input = "append 60000\n".repeat(600);
    let ran = conflux(&["dev", &container("slow.js"), "--no-check", "--deadline", "2s"], &input).ended_with(0);
    assert_eq!(ran.answers().len(), 600);
}

/// Each node loads the script, and one more does that looks at it.
#[test]
fn the_commonjs_hint_is_printed_once() {
    let text = "Object.defineProperty(exports, '__esModule', { value: true })\n\
        exports.methods = { append(word) { return word } }\n\
        exports.reduce = (words = [], word) => word ? [...words, word] : words";
    let app = TestDir::new("dev-compiled").write("words.js", text);
    let ran = conflux(&["dev", &app], "append \"foo\"\n").ended_with(0);
    assert_eq!(ran.answers(), [json!({"method": "append", "index": 1, "action": "foo"})]);
    assert_eq!(ran.stderr.matches("it is CommonJS, so").count(), 1, "{}", ran.stderr);
}

/// Runs `dev` on endless input until the first answer, and then ends it: by a signal, or by reading no more. Gives how many
/// answers came, what it said, its exit status, and how long it took to end.
#[cfg(unix)]
fn ended(by: Option<&str>, app: &str, line: &str) -> (usize, String, Option<i32>, Duration) {
    let mut dev = Running::start(&mut program(&["dev", &container(app)]));
    let mut stdin = dev.0.stdin.take().expect("it is piped");
    let line = format!("{line}\n");
    let feed = std::thread::spawn(move || while stdin.write_all(line.as_bytes()).is_ok() {});
    let mut stdout = BufReader::new(dev.0.stdout.take().expect("it is piped"));
    let mut first = String::new();
    stdout.read_line(&mut first).expect("the first answer comes");
    assert!(first.starts_with("{\"method\":\"append\",\"index\":1,"), "{first}");
    let begun = Instant::now();
    let rest = match by {
        Some(signal) => {
            dev.signal(signal);
            Some(std::thread::spawn(move || stdout.lines().count()))
        }
        None => {
            drop(stdout);
            None
        }
    };
    let mut stderr = String::new();
    dev.0.stderr.take().expect("it is piped").read_to_string(&mut stderr).expect("it is text");
    let status = dev.end();
    let took = begun.elapsed();
    feed.join().expect("the input does not panic");
    (1 + rest.map_or(0, |rest| rest.join().expect("answers are read")), stderr, status, took)
}

#[cfg(unix)]
#[test]
fn signals_stop_dev_cleanly() {
    for (signal, how, status) in [("-INT", "interrupted", 130), ("-TERM", "terminated", 143), ("-HUP", "hung up", 129)]
    {
        let (answers, stderr, code, _) = ended(Some(signal), "words.js", "append \"a\"");
        assert_eq!(code, Some(status), "{stderr}");
        // On a busy machine, the wait for the answers ends early. Lines in flight may still be answered after the summary.
        let summary = stderr.lines().find(|line| line.starts_with(how)).expect("there is a summary");
        let mut numbers = summary.split(' ').filter_map(|word| word.parse::<usize>().ok());
        let answered = numbers.next().expect("the summary counts the answers");
        let in_flight = numbers.next().unwrap_or(0);
        assert!((answered..=answered + in_flight).contains(&answers), "{answers}: {stderr}");
        assert!(stderr.lines().any(|line| line.starts_with("id ")), "{stderr}");
    }
}

#[cfg(unix)]
#[test]
fn a_slow_container_can_be_interrupted() {
    let (_, stderr, code, took) = ended(Some("-INT"), "slow.js", "append 400000");
    assert!(code == Some(130) && stderr.contains("interrupted: "), "{code:?}: {stderr}");
    // Two and a half seconds at most, and some for a busy machine. A call's deadline would take 10 s.
    assert!(took < Duration::from_secs(8), "{took:?}");
}

#[cfg(unix)]
#[test]
fn a_closed_output_pipe_stops_dev_quietly() {
    let (_, stderr, code, _) = ended(None, "words.js", "append \"again\"");
    // Quietly, and not as a success: lines took effect whose answers nobody has.
    assert_eq!(code, Some(141), "{stderr}");
    assert!(
        stderr.contains("digest at") && !stderr.contains("did not close cleanly"),
        "the nodes end as ever: {stderr}"
    );
    // On a busy machine, the check for nondeterminism warns that it is slow.
    let lines = stderr.lines().filter(|line| !line.starts_with("the check for nondeterminism takes "));
    assert_eq!(lines.count(), 5, "only the devtools' address and the table are printed: {stderr}");
}
