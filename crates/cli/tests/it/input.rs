//! Tests of real-world input: files saved on Windows, keys pasted on one line, and other separators.

use std::fs;
use std::net::TcpListener;

use serde_json::json;

use crate::common::{Node, Ran, TestDir, conflux, container, free, within};

const ALONE: [&str; 2] = ["--listen", "127.0.0.1:0"];

/// `--check` of a cluster of one, unless the options name peers.
fn check(options: &[&[&str]]) -> Ran {
    let app = container("words.js");
    let options = options.concat();
    let size: &[&str] = if options.contains(&"--peers") { &[] } else { &["--cluster-size", "1"] };
    conflux(&[&["node", &app, "--id", "a", "--check"], size, crate::common::storage(&options), &options].concat(), "")
}

/// Certificates for these nodes.
fn certificates(name: &str, nodes: &str) -> TestDir {
    let tls = TestDir::new(name);
    conflux(&["tls", "init", &tls.path(""), "--names", nodes], "").ended_with(0);
    tls
}

/// The same check with the certificate of the first of them.
fn check_certificate(tls: &TestDir) -> Ran {
    let cert = tls.path("a.pem");
    let key = tls.path("a-key.pem");
    let ca = tls.path("ca.pem");
    check(&[&ALONE, &["--tls-cert", &cert, "--tls-key", &key, "--tls-ca", &ca]])
}

#[test]
fn a_damaged_private_key_is_refused_and_never_shown() {
    let tls = certificates("input-key", "a");
    let pem = tls.read("a-key.pem");
    tls.write("a-key.pem", pem.replace('\n', "\r\n"));
    check_certificate(&tls).ended_with(0);

    let secret = &pem.lines().nth(1).expect("it has a content")[..8];
    for broken in [
        pem.replace('\n', " "),
        pem.replace("-----END PRIVATE KEY-----", ""),
        pem.replace("KEY-----\n", ""),
        pem.replacen('M', "?", 1),
    ] {
        tls.write("a-key.pem", broken);
        let ran = check_certificate(&tls).ended_with(2).says(&["a-key.pem: cannot be used as key"]);
        let bytes = secret.bytes().map(|byte| byte.to_string()).collect::<Vec<_>>().join(", ");
        assert!(!ran.stderr.contains(secret) && !ran.stderr.contains(&bytes), "{}", ran.stderr);
    }
}

#[test]
fn a_secret_in_place_of_its_file_is_never_shown() {
    let tls = certificates("input-inline", "a");
    let pem = tls.read("a-key.pem");
    let token = "0123456789abcdef0123456789abcdef";
    let refused = |ran: Ran, option: &str| {
        let expected = format!("{option}: this is a key, not the name of a file that holds one");
        let ran = ran.ended_with(2).says(&[&expected]);
        assert!(!ran.stderr.contains("BEGIN") && !ran.stderr.contains(&token[..8]), "{}", ran.stderr);
        assert!(!pem.lines().any(|line| ran.stderr.contains(line)), "{}", ran.stderr);
    };
    refused(check(&[&ALONE, &[&format!("--tls-key={pem}")]]), "--tls-key");
    refused(check(&[&ALONE, &["--tls-key", &pem]]), "--tls-key");
    refused(check(&[&ALONE, &["--cluster-key-file", token]]), "--cluster-key-file");
    refused(conflux(&["state", "--token-file", token], ""), "--token-file");
    for (option, secret) in [("tls-key", &*pem), ("cluster-key-file", token)] {
        let config = tls.write("conflux.toml", format!("{option} = \"\"\"{secret}\"\"\"\n"));
        refused(check(&[&["--config", &config]]), option);
    }
}

#[test]
fn a_check_refuses_what_a_start_refuses() {
    check(&[&ALONE, &["--heartbeat-interval", "1s"]]).refused_with(&["--heartbeat-interval is 1s"]);
    check(&[&ALONE, &["--deadline", "1h"]]).refused_with(&["--deadline is 1h"]);

    let app = container("words.js");
    let place = TestDir::new("input-data");
    let expected = ["--data ", "words.js/data cannot be created"];
    check(&[&ALONE, &["--data", &format!("{app}/data")]]).refused_with(&expected);
    check(&[&ALONE, &["--data", &place.path("deep/er")]]).ended_with(0);
    assert!(place.names("").is_empty(), "a check leaves nothing behind");
    let notes = place.write("notes.txt", "mine");
    let expected = ["is not a data directory: it contains \"notes.txt\""];
    check(&[&ALONE, &["--data", &place.path("")]]).refused_with(&expected);
    check(&[&ALONE, &["--data", &notes]]).refused_with(&["is not a data directory: it is not a directory"]);
    assert_eq!(place.names(""), ["notes.txt"], "nothing was left there");

    let tls = certificates("input-check", "a, b");
    tls.write("a.pem", tls.read("b.pem"));
    tls.write("a-key.pem", tls.read("b-key.pem"));
    check_certificate(&tls).refused_with(&["the certificate of \"a\" is for b"]);

    // One port for HTTP and for nodes, which no other program holds.
    let [address] = free();
    check(&[&["--listen", &address, "--http", &address]]).refused_with(&["--http is", "give HTTP a port of its own"]);
    // One that another program holds is a warning.
    let held = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
    let taken = held.local_addr().expect("it is bound").to_string();
    let ran = check(&[&["--listen", &taken]]).ended_with(0);
    ran.says(&[&format!("warning: {taken} is in use")]).prints(&[&format!("listens at {taken}")]);
}

#[test]
fn a_check_accepts_existing_data_with_a_deployable_script() {
    let place = TestDir::new("input-other");
    let app = place.path("app.js");
    let data = place.path("data");
    let words = fs::read_to_string(container("words.js")).expect("it is there");
    for has_called in [false, true] {
        place.write("app.js", &words);
        drop(fs::remove_dir_all(&data));
        let node = Node::start(&app, &["--data", &data]);
        // It has founded its cluster.
        within(|| {
            let status = node.ask(&["status"]).stdout;
            if status.contains("voters: a") { Ok(()) } else { Err(status) }
        });
        let http = node.at.clone();
        let options = [&ALONE[..], &["--data", &data, "--http", &http]].concat();
        if has_called {
            node.ask(&["perform", "append", "\"foo\""]).ended_with(0);
        }
        // While it runs, that is not known.
        check(&[&options])
            .ended_with(0)
            .says(&[&format!("warning: {http} is in use"), "the node's data was not checked"])
            .prints(&[&format!("serves http://{http}")]);
        drop(node);
        let flags = [&["node", &app, "--id", "a", "--cluster-size", "1"], &options[..]].concat();
        place.write("app.js", format!("{words}\nexport const other = true\n"));
        conflux(&[&flags[..], &["--check"]].concat(), "").ended_with(0);
    }
}

#[test]
fn an_unclear_file_is_imported_only_with_its_option() {
    let place = TestDir::new("input-unclear");
    let script = "export const initialState = { rows: [] }
export const internalMutations = { add({ state }, row) { state.rows.push(row) } }";
    let node = Node::start(&place.write("app.js", script), &[]);
    let rows = || node.ask(&["state"]).ended_with(0).answers()[0]["state"]["rows"].clone();
    let file = place.write("cities.csv", b"city;area, km\rBrno;230,2\rPlze\xf2;137,7\r");
    let import = |options: &[&str]| node.ask(&[&["import", &file, "--method", "add"], options].concat());

    import(&["--encoding", "windows-1250"]).refused_with(&["nothing was imported", "line 1", "--delimiter ';'"]);
    import(&["--delimiter", ";"]).refused_with(&["nothing was imported", "line 3", "Plze\u{fffd};137,7", "--encoding"]);
    assert_eq!(rows(), json!([]));

    import(&["--delimiter", ";", "--encoding", "windows-1250"]).ended_with(0);
    assert_eq!(rows(), json!([{"city": "Brno", "area, km": "230,2"}, {"city": "Plzeň", "area, km": "137,7"}]));
}

#[test]
fn files_are_read_in_any_editor_encoding() {
    let place = TestDir::new("input-saved");
    let app = container("words.js");
    let node = Node::start(&app, &["--token-file", &place.write("tokens", b"\xef\xbb\xbfadmin 0123456789abcdef\r\n")]);
    let utf16 = "\u{feff}admin 0123456789abcdef\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let tokens = place.write("tokens-utf16", utf16);
    let backup = place.path("monday.backup");
    let incident = place.path("monday.incident");
    for command in [&["perform", "append", "\"foo\""][..], &["backup", &backup], &["incident", "-o", &incident]] {
        node.ask(&[command, &["--token-file", &tokens]].concat()).ended_with(0);
    }
    conflux(&["replay", &incident, &app, "--test", &place.path("tests")], "").ended_with(0);
    let test = "tests/monday.replay.jsonl";
    let saved = format!("\u{feff}{}\r\n", place.read(test).replace('\n', "\r\n"));
    conflux(&["check", &app, &place.write(test, saved)], "").ended_with(0);

    let packed = place.write("monday.gz", b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03");
    let expected = ["monday.gz: it is compressed with gzip: unpack it first"];
    conflux(&["restore", &packed, &app, "--id", "a", "--data", &place.path("data")], "").refused_with(&expected);
    conflux(&["replay", &packed, &app], "").refused_with(&expected);
}

#[test]
fn address_lists_accept_common_separators() {
    let node = Node::start(&container("words.js"), &[]);
    let port = node.at.rsplit(':').next().expect("it has a port");
    for at in
        [format!("HTTP://{}/", node.at), port.to_owned(), format!("{0}, {0}", node.at), format!("{0};{0}", node.at)]
    {
        conflux(&["state", "--at", &at], "").ended_with(0);
    }
    conflux(&["state", "--at", ""], "").refused_with(&["--at is empty"]);
    let ran = conflux(&["state", "--at", "http://me:hunter2,x@127.0.0.1:1"], "").ended_with(2);
    let ran = ran.says(&["a user name or password"]);
    assert!(!ran.stderr.contains("hunter2"), "{}", ran.stderr);
    let peers = "b=tcp://127.0.0.1:1 c=127.0.0.1:2;d=127.0.0.1:3";
    let dialled = ["dials b at 127.0.0.1:1\n", "dials c at 127.0.0.1:2\n", "dials d at 127.0.0.1:3\n"];
    check(&[&ALONE, &["--peers", peers]]).ended_with(0).prints(&dialled);
}
