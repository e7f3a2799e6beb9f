//! Tests of how a standalone node shuts down: on a signal, when its terminal closes, and with a request in progress.

use std::fs::File;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use conflux_testkit::{Lines, free_address, signal};

use crate::common::{Running, TestDir, conflux, container, terminal};

/// Docker kills 10 s after it has told a program to end.
const END_MAX: Duration = Duration::from_secs(8);

/// A program, and what it says.
struct Watched {
    process: Running,
    lines: Lines,
}

impl Watched {
    fn start(command: &mut Command) -> Watched {
        let mut process = Running::start(command.stderr(Stdio::piped()));
        let lines = process.stderr_lines();
        Watched { process, lines }
    }

    /// Its exit status, which comes in good time.
    fn end(&mut self) -> Option<i32> {
        let begun = Instant::now();
        let status = self.process.end();
        assert!(begun.elapsed() < END_MAX, "{:?}", begun.elapsed());
        status
    }
}

/// A node of its own behind this command, which becomes the node.
fn node(before: &[&str], options: &[&str]) -> Command {
    let app = container("words.js");
    let words =
        [before, &[env!("CARGO_BIN_EXE_conflux"), "node", &app], options, crate::common::storage(options)].concat();
    let mut command = Command::new(words[0]);
    command.env("CONFLUX_OPEN_HTTP", "1");
    command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::null());
    // The system could give a port of its own choice to another process as soon as the node has exited.
    let listen = free_address();
    command.args(["--id", "a", "--cluster-size", "1", "--listen", listen.as_str(), "--http", "127.0.0.1:0"]);
    command
}

/// A node on a terminal, which is gone when the file is dropped.
fn on_a_terminal(options: &[&str]) -> (Watched, File) {
    let (keys, terminal) = terminal();
    let clone = || Stdio::from(terminal.try_clone().expect("a file is cloned"));
    // What it says goes elsewhere: whoever reads the terminal would keep it open.
    (Watched::start(node(&["setsid", "--ctty"], options).stdin(clone()).stdout(clone())), keys)
}

#[test]
fn a_file_size_limit_acts_like_a_full_disk() {
    let place = TestDir::new("limited");
    let script = "export const initialState = ''\nexport const methods = { set: (_, text) => ({ type: 'SET', text }) }\n\
        export const reduce = (_, action) => action.text\n";
    let app = place.write("app.js", script);
    let word = "x".repeat(200_000);
    conflux(&["dev", &app, "--nodes", "1", "--data", &place.path("")], &format!("set \"{word}\"\n")).ended_with(0);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -f 100; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_conflux")]);
    limited.args(["recover", &app, "--id", "a", "--data", &place.path("a"), "--yes"]).stdout(Stdio::null());
    let mut limited = Watched::start(&mut limited);
    limited.lines.line_with("make room");
    assert_eq!(limited.end(), Some(2));
}

/// Reserved memory counts towards `ulimit -d`, and a node warns when it is close to that limit.
#[test]
fn an_idle_node_reserves_little_memory() {
    let mut node = Watched::start(&mut node(&["env", "TOKIO_WORKER_THREADS=2"], &[]));
    node.lines.line_with("leader");
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process.0.id())).expect("it runs");
    let data = status.lines().find_map(|line| line.strip_prefix("VmData:")?.strip_suffix("kB")).expect("Linux has it");
    assert!(data.trim().parse::<u64>().expect("it is a number") < 256 << 10, "{data} kB");
}

#[test]
fn losing_the_terminal_stops_a_node_and_frees_its_port() {
    let (mut node, terminal) = on_a_terminal(&[]);
    let listens = node.lines.value_after("listens at ");
    node.lines.line_with("leader");
    drop(terminal);
    assert_eq!(node.end(), Some(0));
    TcpListener::bind(&listens).expect("nobody has the port any more");
}

#[test]
fn a_node_reloads_certificates_until_its_terminal_closes() {
    let tls = TestDir::new("ending-tls");
    conflux(&["tls", "init", &tls.path(""), "--names", "a"], "").ended_with(0);
    let cert = tls.path("a.pem");
    let key = tls.path("a-key.pem");
    let ca = tls.path("ca.pem");
    let (mut node, terminal) = on_a_terminal(&["--tls-cert", &cert, "--tls-key", &key, "--tls-ca", &ca]);
    node.lines.line_with("leader");
    node.process.signal("-HUP");
    node.lines.line_with("the certificates were reloaded");
    drop(terminal);
    assert_eq!(node.end(), Some(0));
}

#[test]
fn behind_nohup_a_node_outlives_its_terminal() {
    let mut node = Watched::start(&mut node(&["nohup"], &[]));
    let http = node.lines.value_after("serves http://");
    node.process.signal("-HUP");
    // Signals that wait together are taken in any order: it must have taken this one.
    let asked = conflux(&["perform", "append", "\"still here\"", "--at", &http], "").ended_with(0);
    assert_eq!(asked.answers()[0]["index"], 1);
    assert!(node.process.0.try_wait().expect("it is this test's child").is_none());
    node.process.signal("-TERM");
    assert_eq!(node.end(), Some(0));
}

#[test]
fn shutdown_reports_and_abandons_a_hanging_request() {
    let mut node = Watched::start(&mut node(&[], &[]));
    let http = node.lines.value_after("serves http://");
    node.lines.line_with("leader");
    let mut request = TcpStream::connect(&http).expect("it serves");
    let head =
        "POST /perform HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 100\r\n\r\n{";
    request.write_all(head.as_bytes()).expect("it is taken");
    // Answered behind the other one: so that has begun.
    conflux(&["status", "--at", &http], "").ended_with(0);
    node.process.signal("-TERM");
    assert_eq!(node.end(), Some(0));
    node.lines.line_with("shutting down, waiting for requests in progress");
    // Not before.
    assert!(node.lines.line_with("exiting").ends_with("Z a: exiting"));
    assert_eq!(node.lines.next(), None, "that is its last line");
}

mod slow {
    use super::*;

    /// As in a container, where the system gives that process no default.
    #[test]
    fn the_first_process_of_a_container_exits_on_signals() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let at = listener.local_addr().expect("it is bound").to_string();
        // Root needs no user namespace.
        let ways: [&[&str]; 2] = [&["--user", "--map-root-user", "--pid", "--fork"], &["--pid", "--fork"]];
        let works =
            |way: &&[&str]| Command::new("unshare").args(*way).arg("true").status().is_ok_and(|it| it.success());
        let unshare =
            ways.into_iter().find(works).expect("this test needs `unshare`, and the right to create namespaces");
        let mut command = Command::new("unshare");
        let mut outer =
            Running::start(command.args(unshare).args([env!("CARGO_BIN_EXE_conflux"), "watch", "--at", &at]));
        // It has come far enough to ask.
        let _asked = listener.accept().expect("it connects");
        let id = outer.0.id();
        let inner = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).expect("it runs");
        signal("-TERM", inner.trim());
        assert_eq!(outer.end(), Some(143));
    }
}
