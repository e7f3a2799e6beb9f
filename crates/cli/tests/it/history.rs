//! Tests of `log`, `state --index`, `diff` and `perform --dry-run`, and of `--history` and `--audit`.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::common::{Node, Running, TestDir, WORDS, conflux, program};
use serde_json::{Value, json};

#[test]
fn history_outlives_a_restart_and_an_upgrade() {
    let place = TestDir::new("history");
    conflux(&["init", &place.path("todo")], "").ended_with(0);
    let app = place.path("todo/app.js");
    let data = place.path("data");
    let flags = ["--data", &data, "--history", "7d", "--audit"];
    let node = Node::start(&app, &flags);
    node.ask(&["perform", "add", "\"buy milk\""]).ended_with(0);
    node.ask(&["perform", "add", "\"buy milk\""]).ended_with(3);
    node.ask(&["perform", "done", "1"]).ended_with(0);

    let dry = node.ask(&["perform", "clear", "--dry-run"]).ended_with(0).says(&["nothing was committed"]).answers();
    let cleared = json!({"type": "clear", "patch": [{"op": "remove", "path": "/todos/0"}]});
    assert_eq!((&dry[0]["index"], &dry[0]["action"]), (&json!(2), &cleared));
    node.ask(&["perform", "done", "7", "--dry-run"]).ended_with(3).prints(&["there is no todo 7"]);
    node.ask(&["perform", "undo", "--dry-run"]).ended_with(2).says(&["there is no call named \"undo\""]);

    // A restart does not replay the calls before a snapshot, so the dry run must read them from the history on disk.
    assert_eq!(node.ask(&["snapshot"]).ended_with(0).answers()[0]["index"], 2);
    drop(node);
    let node = Node::start(&app, &flags);
    node.ask(&["state"]).ended_with(0);
    let stricter = place.read("todo/app.js").replace("title.trim() === ''", "title.includes('milk')");
    let stricter = place.write("stricter.js", stricter);
    node.ask(&["upgrade", &stricter, "--dry-run"]).ended_with(1).prints(&[
        "new code: 2",
        "warning: ",
        "add(\"buy milk\") at index 1: a todo needs a title",
    ]);
    node.ask(&["upgrade", &stricter, "--note", "no milk", "--force"]).ended_with(0);
    node.ask(&["perform", "clear"]).ended_with(0);
    drop(node);

    let node = Node::start(&stricter, &flags);
    node.ask(&["perform", "add", "\"call home\""]).ended_with(0);
    let log = node.ask(&["log"]).ended_with(0).says(&["answered by http://", "history: states 0 to 5", "on disk"]);
    let expected = [
        ("1 ", "add \"buy milk\"", r#""type":"add","result":1"#),
        ("1 ", "add \"buy milk\"", "-> rejected: \"buy milk\" is on the list already"),
        ("2 ", "done 1", r#""type":"done""#),
        ("3 ", "-> upgrade", ": no milk"),
        ("4 ", "clear", r#""type":"clear""#),
        ("5 ", "add \"call home\"", r#""type":"add","result":2"#),
    ];
    assert_eq!(log.stdout.lines().count(), expected.len(), "{}", log.stdout);
    for (line, (index, call, result)) in log.stdout.lines().zip(expected) {
        assert!(line.starts_with(index) && line.contains(call) && line.contains(result), "{}", log.stdout);
    }
    let indexes = |filter: &[&str]| -> Vec<Value> {
        let calls = node.ask(&[&["log", "--json"][..], filter].concat()).ended_with(0).answers();
        calls.iter().map(|call| call["index"].clone()).collect()
    };
    assert_eq!(indexes(&["--method", "add", "--limit", "2"]), [1, 5]);
    assert_eq!(indexes(&["--rejected", "--search", "MILK"]), [1]);

    let first = json!({"index": 1, "state": {"next": 2, "todos": [{"id": 1, "title": "buy milk", "done": false}]}});
    assert_eq!(node.ask(&["state", "--index", "1"]).ended_with(0).says(&["history: "]).answers(), [first]);
    assert_eq!(node.ask(&["diff", "1", "2"]).ended_with(0).stdout, "state.todos[0].done: false -> true\n");
    node.ask(&["state", "--index", "99"]).ended_with(1).says(&["99"]);
}

#[test]
fn follow_continues_across_a_restart_without_repeats() {
    let place = TestDir::new("history-follow");
    let views = "export const views = { all: ({ state }) => state }";
    let app = place.write("app.js", format!("{WORDS}{views}"));
    let data = place.path("data");
    let node = Node::start(&app, &["--data", &data]);
    node.ask(&["perform", "append", "\"one\""]).ended_with(0);
    node.ask(&["log", "--method", "append"]).ended_with(0).says(&["skipped", "start all nodes with --audit"]);

    // The address stays the test's own while the node restarts on another port.
    let gateway = Gateway::new();
    gateway.switch(Some(&node.at));
    let mut follower = Running::start(&mut program(&["log", "--follow", "--json", "--at", &gateway.at]));
    let mut lines = follower.stdout_lines();
    let mut next = || -> Value { serde_json::from_str(&lines.next().expect("it follows")).expect("it is JSON") };
    assert_eq!(next()["action"]["word"], "one");
    gateway.switch(None);
    drop(node);
    assert!(follower.stderr_lines().any(|note| note.ends_with("reconnecting")));

    let node = Node::start(&app, &["--data", &data, "--audit"]);
    node.ask(&["perform", "append", "\"two\"", "--as", "u1", "--claims", "{\"role\": \"chef\"}"]).ended_with(0);
    gateway.switch(Some(&node.at));
    let call = next();
    assert_eq!((&call["args"], &call["caller"]), (&json!(["two"]), &json!("u1")), "{call}");
    assert_eq!(call["claims"], json!({"role": "chef"}));
}

/// Forwards connections to a node that can be replaced.
struct Gateway {
    at: String,
    node: Arc<Mutex<Option<String>>>,
}

impl Gateway {
    fn new() -> Gateway {
        let listener = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
        let at = listener.local_addr().expect("it is bound").to_string();
        let node = Arc::new(Mutex::new(None::<String>));
        let shared = node.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let target = shared.lock().expect("nothing panics").clone();
                let Some(Ok(server)) = target.map(TcpStream::connect) else { continue };
                let client = Arc::new(client);
                let server = Arc::new(server);
                for (from, to) in [(client.clone(), server.clone()), (server, client)] {
                    thread::spawn(move || {
                        let _ = io::copy(&mut &*from, &mut &*to);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        Gateway { at, node }
    }

    /// Forwards new connections to `node`, or closes them.
    fn switch(&self, node: Option<&str>) {
        *self.node.lock().expect("nothing panics") = node.map(str::to_owned);
    }
}

#[test]
fn invalid_history_options_are_refused() {
    let place = TestDir::new("history-refused");
    let app = place.write("app.js", WORDS);
    let gateway = Gateway::new();
    let alone = ["node", &app, "--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0", "--in-memory", "--check"];
    conflux(&[&alone[..], &["--history", "7d"][..]].concat(), "").refused_with(&["--history", "pass --data DIR"]);
    conflux(&["dev", &app, "--history", "7d"], "").ended_with(0);
    conflux(&["dev", &app, "--history", "long"], "").refused_with(&["long", "7d"]);
    for (line, reason) in [
        ("perform append --dry-run --request-id x", "cannot be used with"),
        ("perform append --claims {}", "--as"),
        ("perform append --as u1 --claims [1]", "must be a JSON object"),
        ("state --index 1 --local", "cannot be used with"),
        ("diff 1 -2", "an index must be"),
    ] {
        let arguments: Vec<&str> = line.split(' ').chain(["--at", gateway.at.as_str()]).collect();
        conflux(&arguments, "").refused_with(&[reason]);
    }
    let (_, port) = gateway.at.rsplit_once(':').expect("it has a port");
    conflux(&["state", "--at", port], "").ended_with(5).says(&[&format!("pass --index {port}")]);
}
