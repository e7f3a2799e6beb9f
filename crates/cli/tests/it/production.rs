//! Tests of secrets, caller-supplied text, deploys and timers in `conflux node`.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::common::{Node, TestDir, conflux, within};

fn app(name: &str, more: &str) -> String {
    format!(
        "export const initialState = {{ shop: {{ price: 3 }} }}
        export const methods = {{ which: (c) => c.reject('{name}'), set: (c, text) => ({{ type: 'SET', text }}), fail: (c, text) => c.reject(text) }}
        export const reduce = (state, {{ type, text }}) => {{ if (type === 'SET') state.shop.text = text }}
        {more}"
    )
}

fn runs(node: &Node, name: &str) {
    node.ask(&["perform", "which", "--timeout", "10s"]).ended_with(3).prints(&[name]);
}

fn has_notice(node: &Node, part: &str) {
    within(|| {
        let status = node.ask(&["status"]).stdout;
        if status.contains(part) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_restart_does_not_deploy_files_that_were_refused_or_overtaken() {
    let place = TestDir::new("settled");
    let file = place.write("app.js", app("first", ""));
    let data = place.path("data");
    let start = || Node::start(&file, &["--data", &data]);
    let node = start();
    node.ask(&["perform", "set", "\"x\"", "--timeout", "10s"]).ended_with(0);
    // The first snapshot stores the script.
    node.ask(&["snapshot"]).ended_with(0);
    drop(node);
    place.write("app.js", app("buggy", "export const invariant = (state) => state.shop.text !== 'x'"));
    let node = start();
    has_notice(&node, "does not upgrade by itself");
    // The reason for the refusal is gone.
    node.ask(&["perform", "set", "\"y\""]).ended_with(0);
    drop(node);
    let node = start();
    has_notice(&node, "no restart deploys them");
    runs(&node, "first");
    node.ask(&["upgrade", &place.write("fix.js", app("fix", ""))]).ended_with(0);
    drop(node);
    let node = start();
    has_notice(&node, "no restart deploys them");
    runs(&node, "fix");
}

#[test]
fn the_first_start_after_a_restore_is_not_a_deploy() {
    let place = TestDir::new("restored-files");
    let file = place.write("app.js", app("first", ""));
    let data = place.path("data");
    let backup = place.path("backup");
    let node = Node::start(&file, &[]);
    runs(&node, "first");
    node.ask(&["backup", &backup]).ended_with(0);
    place.write("app.js", app("second", ""));
    conflux(&["restore", &backup, "--id", "a", "--data", &data], "").ended_with(0);
    for _ in 0..2 {
        let node = Node::start(&file, &["--data", &data]);
        has_notice(&node, "no restart deploys them");
        runs(&node, "first");
    }
    place.write("app.js", app("third", ""));
    let node = Node::start(&file, &["--data", &data]);
    within(|| Some(node.ask(&["perform", "which"]).stdout).filter(|it| it.contains("third")).ok_or("no deploy"));
}

#[test]
fn a_dry_run_warns_of_code_that_does_not_fit() {
    let place = TestDir::new("warnings");
    let node = Node::start(&place.write("app.js", app("first", "")), &[]);
    runs(&node, "first");
    let cents = "export const migrate = ({ shop }, from) => ({ shop: { price: shop.price * (from === 1 ? 100 : 1) } })";
    for (code, warning) in [
        (app("", cents), "while `version` stays 1"),
        (app("", "export const version = 2"), "has no effect without `migrate`"),
        (app("", "").replace("price: 3", "price: 3, wishes: []"), "would lack state.shop.wishes"),
    ] {
        node.ask(&["upgrade", &place.write("new.js", code), "--dry-run"]).ended_with(1).prints(&[warning]);
    }
    let fitting = place.write("new.js", app("", &format!("export const version = 2\n{cents}")));
    node.ask(&["upgrade", &fitting, "--dry-run"]).ended_with(0);
    node.ask(&["upgrade", &fitting, "--without", "z"]).ended_with(1).says(&["\"z\", which is not a member"]);
}

#[test]
fn a_dry_run_blames_only_the_action_that_changed() {
    let place = TestDir::new("blamed");
    let code = |added: &str| {
        format!(
            "export const initialState = {{}}, methods = {{ act: (c, type) => ({{ type }}) }}
            export function reduce(state, {{ type }}) {{
              if (type === '{added}') state.todo = {{ done: false }}
              if (type === 'DONE' && state.todo) state.todo.done = true
            }}"
        )
    };
    let node = Node::start(&place.write("app.js", code("ADD")), &[]);
    for kind in ["\"ADD\"", "\"DONE\""] {
        node.ask(&["perform", "act", kind, "--timeout", "10s"]).ended_with(0);
    }
    let tried = node.ask(&["upgrade", &place.write("new.js", code("ADDED")), "--dry-run"]).ended_with(1);
    assert!(tried.stdout.contains("of type ADD ") && !tried.stdout.contains("DONE"), "{}", tried.stdout);
}

#[test]
fn text_of_callers_is_escaped_and_a_failing_timer_fails_the_status() {
    let place = TestDir::new("escaped");
    let wake = "export const wake = ({ shop }) => shop.text && { at: -5, method: 'fail', args: [shop.text] }";
    let node = Node::start(&place.write("app.js", app("", wake)), &[]);
    let text = r#""x\nforged\u001b[2J\u009b""#;
    let rejected = node.ask(&["perform", "fail", text, "--timeout", "10s"]).ended_with(3);
    node.ask(&["status"]).ended_with(0);
    node.ask(&["perform", "set", text]).ended_with(0);
    has_notice(&node, "had no effect, and is retried later");
    let status = node.ask(&["status"]).ended_with(1);
    let state = node.ask(&["state"]);
    assert_eq!(state.answers()[0]["state"]["shop"]["text"], "x\nforged\u{1b}[2J\u{9b}");
    for shown in [rejected.stdout, rejected.stderr, status.stdout, state.stdout] {
        assert!(shown.contains(r"x\nforged\u001b[2J\u009b") && !shown.contains(['\u{1b}', '\u{9b}']), "{shown}");
    }
}

#[test]
fn pages_exclude_secrets_and_data() {
    let place = TestDir::new("www");
    let token = "e4f8a1b3c5d7092e";
    let tokens = place.write("tokens", format!("admin {token}"));
    let data = place.path("data");
    place.write("key.pem", "-----BEGIN PRIVATE KEY-----");
    let options = ["--data", &data, "--token-file", &tokens, "--www", &place.path("")];
    place.write("index.html", r#"<script type="module" src="main.js"></script>"#);
    place.write("main.js", "import './rules.js'");
    place.write("rules.js", "export const price = 3");
    place.write("app.test.js", "import './app.js'");
    let node = Node::start(&place.write("app.js", app("", "import './rules.js'")), &options);
    let bare = place.write("token", format!("{token}\n"));
    within(|| {
        Some(node.ask(&["backup", &place.path("kept"), "--token-file", &bare]))
            .filter(|it| it.stderr.contains("everything up to"))
            .ok_or("no backup")
    });
    let status = |path: &str| {
        let mut stream = TcpStream::connect(&node.at).expect("it listens");
        write!(stream, "GET /{path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").expect("it reads");
        let mut head = [0; 12];
        stream.read_exact(&mut head).expect("it answers");
        String::from_utf8_lossy(&head[9..]).into_owned()
    };
    assert_eq!(["main.js", "rules.js", "app.js"].map(status), ["200", "200", "404"]);
    let of_data = place.names("data").into_iter().map(|name| format!("data/{name}"));
    for path in ["tokens", "key.pem", "kept", "token"].map(str::to_owned).into_iter().chain(of_data) {
        assert_eq!(status(&path), "404", "{path}");
    }
}

#[test]
fn a_warning_stops_an_upgrade_until_it_is_forced() {
    let place = TestDir::new("upgrade-forced");
    let script = |invariant: &str| {
        let list = "export const initialState = { words: [] }
            export const mutations = { add({ state }, word) { state.words.push(word) } }";
        format!("{list}\nexport const invariant = ({{ words }}) => {invariant} || 'the list does not fit'")
    };
    let node = Node::start(&place.write("short.js", script("words.length < 2")), &[]);
    let editions = || node.ask(&["upgrade", "--list"]).ended_with(0).stdout.lines().count() - 1;
    let refusal = ["warning: the invariant does not hold", "not upgraded", "--force"];
    let filled = place.write("filled.js", script("words.length > 0"));
    node.ask(&["upgrade", &filled]).ended_with(1).says(&refusal);
    assert_eq!(editions(), 1);
    node.ask(&["upgrade", &filled, "--force"]).ended_with(0);

    for word in ["1", "2"] {
        node.ask(&["perform", "add", word]).ended_with(0);
    }
    node.ask(&["upgrade", "--back"]).ended_with(1).says(&refusal);
    assert_eq!(editions(), 2);
    node.ask(&["upgrade", "--back", "--force"]).ended_with(0);
    assert_eq!(editions(), 3);
}
