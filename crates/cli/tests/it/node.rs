//! Tests of `conflux node` with clusters of real processes that get killed.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::common::{Running, TestDir, conflux, container, free, program, within};
use conflux_http::client::{Client, PerformOptions};
use serde_json::{Value, json};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three processes on this machine.
struct Cluster {
    place: TestDir,
    app: String,
    /// How the nodes find each other, as flags.
    medium: Vec<String>,
    http: [String; 3],
    nodes: [Option<Running>; 3],
}

impl Cluster {
    fn new(name: &str) -> Cluster {
        let [a, b, c] = free();
        Cluster::over(TestDir::new(name), &["--peers", &format!("a={a},b={b},c={c}")])
    }

    /// In a directory, by whatever these flags say.
    fn over(place: TestDir, medium: &[&str]) -> Cluster {
        Cluster::running(container("words.js"), place, medium)
    }

    /// A cluster with the words' container, whose reducer first runs `statement`. `isLeader` and `reduced` are hidden
    /// state.
    fn failing(name: &str, statement: &str) -> Cluster {
        let place = TestDir::new(name);
        let [a, b, c] = free();
        let app = format!(
            "let isLeader = false, reduced = 0
            export const initialState = []
            export const methods = {{ append(_, word) {{ isLeader = true; return {{ type: 'APPEND', word }} }} }}
            export function reduce(state, {{ word }}) {{ {statement}; console.log('reduced ' + word); reduced += 1; return [...state, word] }}"
        );
        Cluster::running(place.write("app.js", app), place, &["--peers", &format!("a={a},b={b},c={c}")])
    }

    fn running(app: String, place: TestDir, medium: &[&str]) -> Cluster {
        let medium = medium.iter().map(|&flag| flag.to_owned()).collect();
        let mut cluster = Cluster { place, app, medium, http: free(), nodes: [None, None, None] };
        for at in 0..3 {
            cluster.start(at);
        }
        cluster
    }

    fn start(&mut self, at: usize) {
        let name = NAMES[at];
        let log = File::options().create(true).append(true).open(self.place.path(&format!("{name}.log")));
        let data = self.place.path(name);
        let mut node = program(&["node", &self.app, "--id", name, "--data", &data, "--http", &self.http[at]]);
        node.args(&self.medium).current_dir(&self.place.0).stdin(Stdio::null()).stdout(Stdio::null());
        self.nodes[at] = Some(Running::start(node.stderr(log.expect("the directory is there"))));
    }

    /// SIGKILL: nothing is written or said any more.
    fn kill(&mut self, at: usize) {
        self.nodes[at] = None;
    }

    fn snapshot(&self, at: usize) {
        conflux(&["snapshot", "--at", &self.http[at]], "").ended_with(0);
    }

    /// Waits until a node has ended because of an entry, and checks its incident and its advice.
    fn assert_stopped_at_entry(&mut self, at: usize) {
        assert_ne!(self.nodes[at].take().expect("it was started").end(), Some(0));
        let name = NAMES[at];
        let log = self.place.read(&format!("{}.log", NAMES[at]));
        let file = self.place.names(name).into_iter().filter(|file| file.starts_with("incident-")).max();
        let file = self.place.path(&format!("{name}/{}", file.expect("it wrote an incident")));
        assert!(log.contains(&file) && log.contains("To continue: "), "{log}");
        conflux(&["replay", &file, &self.app], "").ended_with(1).says(&["planted"]);
    }

    fn start_empty(&mut self, at: usize) {
        self.kill(at);
        std::fs::rename(self.place.path(NAMES[at]), self.place.path(&format!("old-{at}"))).expect("it has data");
        self.start(at);
    }

    /// Recovers the cluster from one node's data, and starts the others empty.
    fn recover(&mut self, from: usize, options: &[&str]) {
        for at in 0..3 {
            self.kill(at);
        }
        let data = self.place.path(NAMES[from]);
        let recover = ["recover", &self.app, "--id", NAMES[from], "--data", &data, "--yes"];
        conflux(&[&recover, options].concat(), "").ended_with(0);
        self.start(from);
        for at in (0..3).filter(|at| *at != from) {
            self.start_empty(at);
        }
    }

    /// Checks that the cluster serves, and has lost no word.
    fn assert_continues(&self) {
        append(&self.client(0), "next");
        for at in 0..3 {
            assert_eq!(self.words(at), ["one", "last", "next"]);
        }
    }

    /// A client of all nodes, beginning with one.
    fn client(&self, first: usize) -> Client {
        Client::new((0..3).map(|n| &*self.http[(first + n) % 3])).expect("the addresses are good")
    }

    /// The words as one node holds them, once it has all that is committed.
    fn words(&self, at: usize) -> Vec<String> {
        let client = Client::new([&*self.http[at]]).expect("the address is good");
        let state = within(|| client.state(true)).state;
        serde_json::from_value(state).expect("it is a list of words")
    }

    fn logs(&self) -> String {
        NAMES.iter().map(|name| format!("--- {name}\n{}", self.place.read(&format!("{name}.log")))).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

/// Appends a word, asking again under the same id until it is told what became of it.
fn append(client: &Client, word: &str) {
    let options = PerformOptions { request_id: Some(format!("word {word}")), ..PerformOptions::default() };
    within(|| client.perform("append", vec![json!(word)], &options));
}

#[test]
fn random_kills_neither_lose_nor_repeat_acknowledged_calls() {
    let mut cluster = Cluster::new("node-killed");
    append(&cluster.client(0), "first");
    let done = AtomicBool::new(false);
    let words = std::thread::scope(|scope| {
        let callers: Vec<_> = (0..3)
            .map(|caller| {
                let client = cluster.client(caller);
                let done = &done;
                scope.spawn(move || {
                    let mut words = Vec::new();
                    while !done.load(Ordering::Relaxed) {
                        let word = format!("{caller}.{}", words.len());
                        append(&client, &word);
                        words.push(word);
                    }
                    words
                })
            })
            .collect();
        // One, two, all at once; the leader among them more often than not.
        for (round, killed) in [&[0][..], &[1, 2], &[0, 1, 2], &[2], &[0, 1], &[0, 1, 2]].into_iter().enumerate() {
            for at in killed.iter() {
                cluster.kill(*at);
            }
            for at in killed.iter() {
                cluster.start(*at);
            }
            append(&cluster.client(round % 3), &format!("round {round}"));
        }
        done.store(true, Ordering::Relaxed);
        callers.into_iter().map(|caller| caller.join().expect("no caller gives up")).collect::<Vec<_>>()
    });
    let all = cluster.words(0);
    for (caller, words) in words.iter().enumerate() {
        let prefix = format!("{caller}.");
        let found: Vec<_> = all.iter().filter(|word| word.starts_with(&prefix)).collect();
        assert!(found.iter().eq(&words.iter().collect::<Vec<_>>()), "caller {caller}: {found:?} is not {words:?}");
        assert!(!words.is_empty(), "caller {caller} got nothing done");
    }
    assert_eq!(all.len(), 1 + 6 + words.iter().map(Vec::len).sum::<usize>());
    for (at, name) in NAMES.iter().enumerate() {
        assert_eq!(cluster.words(at), all, "node {name}");
    }
    // Told to end, each hands on what it has and says so by its status; the last one has nobody to hand on to.
    for node in cluster.nodes.iter_mut().flatten() {
        node.signal("-TERM");
        assert_eq!(node.end(), Some(0));
    }
}

/// Starts the server of a channel.
fn server(command: &mut Command) -> Running {
    Running::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
}

/// Nodes and the server they talk by are killed, each while the others run and all at once.
fn assert_survives_kills(place: TestDir, url: &str, mut running: Running, start: impl Fn() -> Running) {
    let key = key(&place);
    let mut cluster = Cluster::over(place, &["--channel", url, "--cluster-size", "3", "--cluster-key-file", &key]);
    append(&cluster.client(0), "first");
    cluster.kill(1);
    append(&cluster.client(2), "one node less");
    cluster.start(1);
    // It is killed at once; the next one takes its place.
    drop(running);
    let client = cluster.client(1);
    let waiting = std::thread::spawn(move || append(&client, "through"));
    running = start();
    waiting.join().expect("it is answered");
    for at in 0..3 {
        cluster.kill(at);
    }
    drop(running);
    // Nodes that come before the server wait for it.
    for at in 0..3 {
        cluster.start(at);
    }
    let _running = start();
    append(&cluster.client(1), "last");
    for (at, name) in NAMES.iter().enumerate() {
        assert_eq!(cluster.words(at), ["first", "one node less", "through", "last"], "node {name}");
    }
    assert!(cluster.logs().contains("signed with the cluster's key"), "{}", cluster.logs());
}

fn key(place: &TestDir) -> String {
    place.write("cluster.key", "the key of all our nodes\n")
}

#[test]
fn a_cluster_on_a_relay_survives_any_kill() {
    let [address] = free();
    let start = || server(&mut program(&["relay", "--listen", &address]));
    assert_survives_kills(TestDir::new("node-relay"), &format!("ws://{address}/words"), start(), start);
}

#[test]
fn an_unreachable_node_is_reported_with_address_and_cause() {
    let mut cluster = Cluster::new("node-gone");
    append(&cluster.client(0), "first");
    let address = cluster.medium[1].rsplit_once("c=").expect("it is among the peers").1.to_owned();
    cluster.kill(2);
    let expected = format!("no connection to c: {address}: Connection refused");
    within(|| {
        let ran = conflux(&["status", "--at", &cluster.http[0]], "");
        if ran.stdout.contains(&expected) { Ok(ran) } else { Err(ran.stdout) }
    })
    .ended_with(1);
    // The status may show the trouble before the log does.
    within(|| {
        let logs = cluster.logs();
        if logs.contains(&expected) { Ok(()) } else { Err(logs) }
    });
    cluster.start(2);
    append(&cluster.client(2), "second");
}

#[test]
fn the_commands_reach_any_node() {
    let cluster = Cluster::new("node-commands");
    append(&cluster.client(0), "first");
    let [a, b, c] = &cluster.http;
    let ran = conflux(&["perform", "append", "\"foo\"", "--at", b], "").ended_with(0);
    assert_eq!(ran.answers(), [json!({"index": 2, "action": {"type": "APPEND", "word": "foo"}})]);
    let ran = conflux(&["state", "--at", c], "").ended_with(0);
    assert_eq!(ran.answers(), [json!({"index": 2, "state": ["first", "foo"]})]);
    conflux(&["perform", "append", &format!("{:?}", "x".repeat(81)), "--at", a], "").ended_with(3);
    // The nodes answer at different times, and an election may happen between the answers.
    within(|| {
        let status = conflux(&["status", "--at", a, "--at", b, "--at", c], "");
        let rows = status.stdout.lines();
        let mut roles: Vec<&str> = rows.filter_map(|row| row.split_whitespace().nth(2)).take(4).collect();
        roles.sort_unstable();
        let is_settled = status.status == 0 && roles == ["follower", "follower", "leader", "role"];
        if is_settled { Ok(()) } else { Err(status.stdout.clone()) }
    });
}

#[test]
fn invalid_setups_fail_early_with_one_line() {
    let app = container("words.js");
    let place = TestDir::new("node-check");
    let held = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
    let taken = held.local_addr().expect("it is bound").to_string();
    let alone = ["--id", "a", "--in-memory", "--cluster-size", "1"];
    let tcp = [&alone[..], &["--listen", "127.0.0.1:0", "--http"]].concat();
    let shared = ["--id", "a", "--in-memory", "--cluster-size", "3", "--channel"];
    for (beginning, options, parts) in [
        (&[][..], &[][..], &["--id"][..]),
        (&[], &["--id", "a", "--listen", "127.0.0.1:0"], &["--peers", "--cluster-size 1"]),
        (&alone, &["--listen", "0.0.0.0:0"], &["0.0.0.0", "insecure"]),
        (&alone, &["--listen", &taken], &[&taken]),
        (&shared, &["redis://10.0.0.1/?channel=words"], &["10.0.0.1", "key"]),
        (&shared, &["redis://user:secret@127.0.0.1/"], &["?channel="]),
        (&shared, &["ws://127.0.0.1:1/words", "--peers", "b=127.0.0.1:1"], &["--peers"]),
        (
            &shared,
            &["redis://127.0.0.1/?channel=w", "--cluster-key-file", "nope"],
            &["--cluster-key-file nope: No such file"],
        ),
        (&tcp, &["0.0.0.0:0"], &["0.0.0.0:0", "--token-file"]),
        (&tcp, &["127.0.0.1:0", "--token-file", "nope"], &["--token-file nope: No such file"]),
        (&tcp, &[""], &["--http is \"\": it is empty"]),
        (&alone, &["--config", "nope.toml"], &["--config nope.toml: No such file"]),
    ] {
        conflux(&[&["node", &app], beginning, options].concat(), "").refused_with(parts);
    }
    conflux(&["node", "none.js", "--in-memory", "--id", "a", "--listen", "127.0.0.1:0", "--cluster-size", "1"], "")
        .refused_with(&["none.js"]);

    let text = format!("app = {app:?}\nid = \"a\"\ncluster-size = 1\nlisten = \"127.0.0.1:0\"\ndata = \"d\"\n");
    let file = place.write("conflux.toml", text);
    conflux(&["node", "--config", &file, "--check"], "")
        .ended_with(0)
        .prints(&["founded by the first 1 nodes to connect"]);
    assert_eq!(place.names(""), ["conflux.toml"], "checking leaves nothing behind");
    place.write("conflux.toml", "idd = \"a\"\n");
    conflux(&["node", "--config", &file], "").refused_with(&["conflux.toml", "line 1", "idd"]);
}

/// A node by a relay at this address, and where it serves HTTP.
fn by_relay(name: &str, relay: &str) -> (Running, String) {
    let app = container("words.js");
    let key = key(&TestDir::new(name));
    let url = format!("ws://{relay}/words");
    let [http] = free();
    let options = ["--id", "a", "--cluster-size", "1", "--http", &http, "--channel", &url, "--cluster-key-file", &key];
    let node = server(&mut program(&[&["node", &app, "--in-memory"], &options[..]].concat()));
    (node, http)
}

/// The status of the answer, and what comes behind its head; once somebody listens.
fn get(address: &str, path: &str) -> (String, String) {
    let mut connection = within(|| TcpStream::connect(address));
    connection.set_read_timeout(Some(crate::common::PATIENCE)).expect("it is a time");
    write!(connection, "GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n").expect("it is taken");
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("it is answered");
    let (head, body) = answer.split_once("\r\n\r\n").expect("it has a head");
    (head.split(' ').nth(1).expect("it has a status").to_owned(), body.to_owned())
}

#[test]
fn a_node_awaiting_its_relay_is_alive_but_not_ready() {
    let [relay] = free();
    let (_node, http) = by_relay("node-waits", &relay);
    assert_eq!(get(&http, "/healthz").0, "200");
    within(|| {
        let (status, body) = get(&http, "/readyz");
        let answer: Value = serde_json::from_str(&body).expect("it is JSON");
        assert_eq!((&*status, &answer["error"]["code"]), ("503", &json!("not_ready")));
        if body.contains("not connected yet") { Ok(()) } else { Err(body) }
    });
    assert_eq!(get(&http, "/state").0, "503");
    let mut watch = Running::start(&mut program(&["watch", "--at", &http]));
    let why = watch.stderr_lines().next().expect("it says why it waits");
    assert!(why.contains("waiting for it") && why.contains("not connected yet"), "{why}");
}

#[cfg(unix)]
#[test]
fn a_node_signalled_while_opening_exits() {
    // It takes the connection, and says nothing: that is waited for, for 10 s.
    let relay = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
    let (mut node, http) = by_relay("node-told", &relay.local_addr().expect("it is bound").to_string());
    let _held = relay.accept().expect("the node comes");
    assert_eq!(get(&http, "/healthz").0, "200");
    let begun = Instant::now();
    node.signal("-TERM");
    assert_eq!(node.end(), Some(0));
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
}

// The three procedures of "A node cannot apply an entry" in docs/operating/incidents.md.

#[test]
fn a_node_that_cannot_apply_an_entry_rejoins_empty() {
    let mut cluster = Cluster::failing("unapplied-one", "if (word === 'last' && reduced === 0) throw Error('planted')");
    append(&cluster.client(0), "one");
    for at in 0..3 {
        assert_eq!(cluster.words(at), ["one"]);
    }
    cluster.snapshot(2);
    cluster.kill(2);
    append(&cluster.client(0), "last");
    // The second start fails on the entry in its own log.
    for _ in 0..2 {
        cluster.start(2);
        cluster.assert_stopped_at_entry(2);
    }
    for at in 0..2 {
        assert_eq!(cluster.words(at), ["one", "last"]);
        cluster.snapshot(at);
    }
    cluster.start_empty(2);
    cluster.assert_continues();
    // It received the state. A reducer that fails on every follower would have failed again on the entry.
    let log = cluster.place.read(&format!("{}.log", NAMES[2]));
    assert!(log.contains("reduced next") && !log.contains("reduced last"), "{log}");
}

#[test]
fn an_entry_that_no_node_can_apply_is_recovered_with_a_corrected_reducer() {
    let mut cluster = Cluster::failing("unapplied-all", "if (word === 'last' && reduced === 0) throw Error('planted')");
    append(&cluster.client(0), "one");
    for at in 0..3 {
        assert_eq!(cluster.words(at), ["one"]);
        cluster.snapshot(at);
    }
    append(&cluster.client(0), "last");
    // A later entry makes every node store that `last` is committed.
    append(&cluster.client(0), "next");
    for at in 0..3 {
        assert_eq!(cluster.words(at), ["one", "last", "next"]);
    }
    for at in 0..3 {
        cluster.kill(at);
    }
    for at in 0..3 {
        cluster.start(at);
    }
    for at in 0..3 {
        cluster.assert_stopped_at_entry(at);
    }
    cluster.app = container("words.js");
    cluster.recover(0, &["--changed"]);
    cluster.assert_continues();
}

mod slow {
    use super::*;

    #[test]
    fn a_cluster_on_a_redis_server_survives_any_kill() {
        let place = TestDir::new("node-redis");
        let [address] = free();
        let port = address.rsplit_once(':').expect("it has a port").1;
        let directory = place.0.clone();
        let start = || {
            let quiet = ["--port", port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"];
            server(Command::new("redis-server").args(quiet).current_dir(&directory))
        };
        assert_survives_kills(place, &format!("redis://{address}/?channel=words"), start(), start);
    }

    #[test]
    fn a_majority_that_cannot_apply_an_entry_recovers_from_the_survivor() {
        let mut cluster =
            Cluster::failing("unapplied-most", "if (word === 'last' && !isLeader) throw Error('planted')");
        append(&cluster.client(0), "one");
        for at in 0..3 {
            assert_eq!(cluster.words(at), ["one"]);
        }
        // Only the next leader runs a method after this restart.
        for at in 0..3 {
            cluster.kill(at);
        }
        for at in 0..3 {
            cluster.start(at);
        }
        for at in 0..3 {
            assert_eq!(cluster.words(at), ["one"]);
        }
        conflux(&["perform", "append", "\"last\"", "--at", &cluster.http[0]], "");
        let has_applied = |at: &usize| {
            let client = Client::new([&*cluster.http[*at]]).expect("the address is good");
            client.state(false).is_ok_and(|read| read.state == json!(["one", "last"]))
        };
        let survivor = within(|| (0..3).find(has_applied).ok_or("no node has applied the entry"));
        for at in (0..3).filter(|at| *at != survivor) {
            cluster.assert_stopped_at_entry(at);
        }
        cluster.snapshot(survivor);
        cluster.recover(survivor, &[]);
        cluster.assert_continues();
    }
}
