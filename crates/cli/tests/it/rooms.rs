//! Tests of rooms and effects at the command line.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::{Value, json};

use crate::common::{Node, PATIENCE, Running, TestDir, WORDS, conflux, program, within};
use crate::dev_server::request;

const TABLES: &str = "
export const rooms = true
export const initialState = { n: 0, outbox: {} }
export const methods = { add: (_, n) => ({ n }), mail: ({ uuid }, to) => ({ id: uuid(), to }) }
export const internal = { sent: (_, id, { result }) => ({ sent: id, n: result }) }
export const views = { n: ({ state, room }) => [room, state.n] }
export const effects = ({ outbox }) => outbox
export function reduce(state, { n = 0, id, to, sent }) {
  state.n += n
  if (id) state.outbox[id] = { run: 'mail', args: { to }, method: 'sent' }
  if (sent) delete state.outbox[sent]
}
";

pub(crate) const SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// A webhook's receiver on loopback.
pub(crate) struct Receiver {
    listener: TcpListener,
    /// The value of `--effect`.
    pub(crate) effect: String,
}

impl Receiver {
    fn new() -> Receiver {
        Receiver::of("mail")
    }

    pub(crate) fn of(kind: &str) -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
        listener.set_nonblocking(true).expect("it is a socket");
        let effect = format!("{kind}=http://{}/hook", listener.local_addr().expect("it is bound"));
        Receiver { listener, effect }
    }

    /// Answers one request with the result 7. Returns its head, in lower case, and its body.
    pub(crate) fn answer(&self) -> (String, Value) {
        let (mut stream, _) = within(|| self.listener.accept());
        stream.set_nonblocking(false).and_then(|()| stream.set_read_timeout(Some(PATIENCE))).expect("it is a socket");
        let mut reader = BufReader::new(&stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(reader.read_line(&mut head).expect("the node sends a request"), 0, "{head}");
        }
        let head = head.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
        let mut body = vec![0; length.expect("the request has a length")];
        reader.read_exact(&mut body).expect("the node sends the body");
        let response = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 1\r\n\r\n7";
        stream.write_all(response.as_bytes()).expect("the node reads");
        (head, serde_json::from_slice(&body).expect("the body is JSON"))
    }
}

fn state_of(node: &Node, room: &str) -> Value {
    node.ask(&["state", "--room", room]).ended_with(0).answers()[0]["state"].clone()
}

fn wait_for_status(node: &Node, text: &str) -> String {
    within(|| {
        let shown = node.ask(&["status"]).stdout;
        if shown.contains(text) { Ok(shown) } else { Err(shown) }
    })
}

#[test]
fn lines_run_in_the_selected_room() {
    let app = TestDir::new("rooms-lines").write("tables.js", TABLES);
    let lines = "add 1\n:room a\nadd 2\n:room \"b c\"\nas u1 add 3\n:state\n:view u1 n\n:rooms\n:room\n:state\n";
    let answers = conflux(&["dev", &app, "--nodes", "1"], lines).ended_with(1).answers();
    assert!(answers[0]["error"].as_str().is_some_and(|error| error.contains(":room NAME")), "{}", answers[0]);
    assert_eq!(answers[1], json!({"room": "a", "exists": false}));
    assert_eq!(answers[4]["action"], json!({"room": "b c", "action": {"n": 3}}));
    assert_eq!(answers[5]["state"], json!({"n": 3, "outbox": {}}));
    assert_eq!(answers[6]["value"], json!(["b c", 3]));
    assert_eq!(answers[7]["rooms"], json!(["a", "b c"]));
    assert_eq!(answers[9]["state"]["a"]["n"], 2);
}

#[test]
fn dev_check_and_sim_know_kinds() {
    let place = TestDir::new("rooms-kinds");
    place.write("table.js", format!("{TABLES}export const sample = () => ['add', 1]"));
    place.write(
        "note.js",
        "export const initialState = '', methods = { write: (_, text) => ({ text }) }, reduce = (_, { text }) => text
        export const views = { text: ({ state }) => state }, sample = () => ['write', 'hello']",
    );
    let imports = "import * as table from './table.js'\nimport * as note from './note.js'";
    let app = place.write("app.js", format!("{imports}\nexport const rooms = {{ table, note }}"));
    let lines = ":room table/1\nadd 2\n:room note\nas u1 write \"hi\"\n:view u1 text\n";
    let answers =
        conflux(&["dev", &app, "--nodes", "1"], &format!("{lines}add 1\n:room chair/1\n")).ended_with(1).answers();
    assert_eq!(
        (&answers[1]["action"], &answers[4]["value"]),
        (&json!({"room": "table/1", "action": {"n": 2}}), &json!("hi"))
    );
    assert!(
        answers[5].to_string().contains("write") && answers[6].to_string().contains("the kinds are table, note"),
        "{answers:?}"
    );
    conflux(&["check", &app, "-"], lines).ended_with(0).prints(&["kind table: ", "kind note: ", "2 actions"]);
    conflux(&["sim", &app, "--seeds", "1", "--seconds", "5"], "").ended_with(0);
}

#[test]
fn check_answers_lookups_from_all_rooms() {
    let app = TestDir::new("rooms-lookups").write(
        "app.js",
        "export const rooms = true, initialState = { handle: null, others: 0 }
        export const tables = {
          profiles: { from: '', columns: { handle: 'text' }, unique: [{ columns: ['handle'], message: 'taken' }] },
        }
        export const mutations = {
          claim({ state, count }, handle) { state.handle = handle; state.others = count('profiles', {}) },
        }
        export const invariant = ({ handle, others }) => others === (handle === 'ben' ? 1 : 0)",
    );
    let lines = ":room a\nclaim \"anna\"\n:room b\nclaim \"anna\"\nclaim \"ben\"\n";
    conflux(&["check", &app, "-"], lines).ended_with(0).prints(&["2 actions"]);
}

#[test]
fn a_new_kind_starts_at_any_version_and_can_be_rolled_back() {
    let place = TestDir::new("rooms-new-kinds");
    let node = Node::start(&place.write("first.js", TABLES), &[]);
    node.ask(&["perform", "add", "1", "--room", "a"]).ended_with(0);
    let table = place.write(
        "table.js",
        format!("{TABLES}export const version = 2, migrate = (state, from) => {{ if (from === 1) state.n *= 10; return state }}"),
    );
    node.ask(&["upgrade", &table]).ended_with(0);
    let dropping = place
        .write("drop.js", "import * as table from './table.js'\nexport const rooms = { table }, sortRoom = () => null");
    node.ask(&["upgrade", &dropping, "--dry-run"]).ended_with(1).prints(&[
        "would drop 1 of 1 rooms",
        "1 without a kind",
        "0 of table",
    ]);
    for (nth, version) in [(1, 1), (2, 3)] {
        let kinds = format!(
            "import * as table from './table.js'
            export const rooms = {{ table, new{nth}: {{ ...table, version: {version} }} }}, sortRoom = (name) => `table/${{name}}`"
        );
        node.ask(&["upgrade", &place.write(&format!("kinds-{nth}.js"), kinds), "--force"]).ended_with(0);
    }
    node.ask(&["upgrade", "--back", "--force"]).ended_with(0);
    node.ask(&["perform", "add", "1", "--room", "new1"]).ended_with(0);
    assert_eq!(state_of(&node, "table/a")["n"], 10);
}

#[test]
fn dev_names_the_flag_for_a_stuck_effect() {
    let app = TestDir::new("rooms-stuck").write("tables.js", TABLES);
    let mut dev = Running::start(&mut program(&["dev", &app, "--nodes", "1"]));
    dev.0.stdin.as_mut().expect("it is piped").write_all(b":room a\nmail \"ann\"\n").expect("it reads");
    let line = dev.stderr_lines().line_with("stuck");
    assert!(line.ends_with("--effect mail=URL"), "{line}");
}

#[test]
fn check_reports_broken_effects_and_views() {
    let place = TestDir::new("rooms-check");
    let lines = "add 1\n:room b\nmail \"ann\"\n:view u1 n\n";
    conflux(&["check", &place.write("good.js", TABLES), "-"], lines).ended_with(0).prints(&["2 actions"]);
    let broken = TABLES.replace("id: uuid()", "id: 'first'").replace("[room, state.n]", "state.no.such");
    conflux(&["check", &place.write("broken.js", broken), "-"], lines).ended_with(1).prints(&[
        "line 3: mail",
        "room \"b\"",
        "line 4: view n: failed",
    ]);
}

#[test]
fn options_that_cannot_work_are_refused() {
    let app = TestDir::new("rooms-options").write("words.js", WORDS);
    for (options, message) in [
        ("--effect http://127.0.0.1:1/?a=b", "must be NAME=URL"),
        ("--effect room=http://127.0.0.1:1", "built-in"),
        ("--effect-secret-file no.secret", "requires a webhook"),
        ("--effect-timeout mail=1m", "the kind \"mail\" has no webhook"),
        ("--effect mail=http://127.0.0.1:1 --effect-timeout 1m", "must be NAME=TIME"),
        ("--effect mail=http://127.0.0.1:1 --effect-timeout mail=60", "with their unit"),
        ("--effect mail=http://127.0.0.1:1 --effect-timeout mail=0s", "above zero"),
        ("--effect mail=http://127.0.0.1:1 --effect-timeout mail=1s --effect-timeout mail=2s", "named twice"),
        ("--rooms-max 5", "requires a container with rooms"),
    ] {
        let line: Vec<&str> = ["dev", app.as_str()].into_iter().chain(options.split(' ')).collect();
        conflux(&line, "").refused_with(&[message]);
    }
}

#[test]
fn remote_commands_and_upgrades_support_rooms() {
    let place = TestDir::new("rooms-remote");
    let node = Node::start(&place.write("tables.js", TABLES), &[]);
    let dry = node.ask(&["perform", "add", "1", "--room", "a", "--dry-run"]).ended_with(0).answers();
    let real = node.ask(&["perform", "add", "1", "--room", "a"]).ended_with(0).answers();
    assert_eq!(dry[0]["action"], real[0]["action"]);
    node.ask(&["perform", "add", "2", "--room", "b c"]).ended_with(0);
    node.ask(&["perform", "add", "1"]).says(&["pass --room NAME"]);
    assert_eq!(node.ask(&["rooms"]).stdout, "a\nb c\n");
    assert_eq!(node.ask(&["rooms", "--prefix", "b"]).stdout, "b c\n");
    node.ask(&["status"]).prints(&["\nrooms: 2"]);
    let mut watch = Running::start(&mut program(&["watch", "--from", "0", "--room", "b c", "--at", &node.at]));
    let first = watch.stdout_lines().next();
    assert!(first.expect("it prints").starts_with("{\"index\":2,"));
    let incident = place.path("rooms.incident");
    node.ask(&["incident", "-o", &incident]).ended_with(0);
    assert_eq!(conflux(&["replay", &incident, "--room", "a"], "").ended_with(0).answers().len(), 1);

    let migrate =
        "export const version = 2, migrate = (state, from) => (from === 1 ? { ...state, n: state.n * 10 } : state)";
    let next = place.write("next.js", format!("{TABLES}{migrate}"));
    node.ask(&["upgrade", &next, "--dry-run"]).prints(&["state.n: 1 | 10 (changed in 2 places, such as room \"a\")"]);
    let plain = place.write("plain.js", TABLES.replace("export const rooms = true", ""));
    node.ask(&["upgrade", &plain]).ended_with(1).says(&["cannot add or remove rooms"]);
    node.ask(&["upgrade", &next]).ended_with(0);
    assert_eq!(["a", "b c"].map(|room| state_of(&node, room)["n"].clone()), [json!(10), json!(20)]);
}

#[test]
fn a_restored_backup_sends_a_signed_webhook_only_once_released() {
    let place = TestDir::new("rooms-restored");
    let app = place.write("tables.js", TABLES);
    let secret = place.write("webhook.secret", SECRET);
    let backup = place.path("tables.backup");
    let data = place.path("data");
    let original = Node::start(&app, &[]);
    original.ask(&["perform", "mail", "\"ann\"", "--room", "a"]).ended_with(0);
    // This node has no webhook for the effect.
    within(|| {
        let (_, page) = request(&original.at, "GET /metrics", "", "");
        let is_one = |name: &str| page.contains(&format!("\nconflux_effects_{name}{{node=\"a\",kind=\"mail\"}} 1\n"));
        if is_one("open") && is_one("stuck") { Ok(()) } else { Err(page) }
    });
    original.ask(&["backup", &backup]).ended_with(0);
    drop(original);
    let restored = conflux(&["restore", &backup, &app, "--id", "a", "--data", &data], "").ended_with(0).stdout;
    let generation = restored.split_once("--release-effects ").and_then(|(_, rest)| rest.lines().next());
    let generation = generation.expect("it names the flag");

    let receiver = Receiver::new();
    let options = ["--data", &data, "--effect", &receiver.effect, "--effect-secret-file", &secret];
    let held = Node::start(&app, &options);
    let shown = wait_for_status(&held, &format!("--release-effects {generation}"));
    assert!(shown.contains("\nmail "), "{shown}");
    drop(held);
    assert_eq!(receiver.listener.accept().err().map(|error| error.kind()), Some(ErrorKind::WouldBlock));

    let released = Node::start(&app, &[&options[..], &["--release-effects", generation]].concat());
    let (head, body) = receiver.answer();
    assert!(head.starts_with("post /hook ") && head.contains("webhook-signature: v1,"), "{head}");
    assert_eq!((&body["type"], &body["room"], &body["data"]), (&json!("mail"), &json!("a"), &json!({"to": "ann"})));
    within(|| match state_of(&released, "a") {
        state if state == json!({"n": 7, "outbox": {}}) => Ok(()),
        state => Err(state),
    });
}

#[test]
fn status_shows_a_refusal_and_a_stalled_success_is_an_error() {
    let place = TestDir::new("rooms-answers");
    let app =
        place.write("tables.js", TABLES.replace("{ result }", "{ error }").replace("n: result", "n: error ? 1 : 2"));
    let receiver = Receiver::new();
    let secret = place.write("webhook.secret", SECRET);
    let options = ["--effect", &receiver.effect, "--effect-secret-file", &secret, "--effect-timeout", "mail=1s"];
    let node = Node::start(&app, &options);
    let refusal = "HTTP/1.1 402 Unpaid\r\nconnection: close\r\ncontent-length: 16\r\n\r\n/hook\nneeds \x1b[2J";
    let response = Arc::new(Mutex::new(refusal));
    let current = response.clone();
    receiver.listener.set_nonblocking(false).expect("it is a socket");
    thread::spawn(move || {
        let mut open = Vec::new();
        for mut stream in receiver.listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(current.lock().unwrap().as_bytes()));
            open.push(stream);
        }
    });
    node.ask(&["perform", "mail", "\"ann\"", "--room", "a"]).ended_with(0);
    wait_for_status(&node, "the receiver answered 402: *** needs [2J");
    *response.lock().unwrap() = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n7";
    within(|| match state_of(&node, "a") {
        state if state == json!({"n": 1, "outbox": {}}) => Ok(()),
        state => Err(state),
    });
}

#[test]
fn commands_reach_the_rooms_that_sleep() {
    let place = TestDir::new("rooms-sleep");
    let app = place.write("tables.js", TABLES);
    let data = place.path("data");
    let backup = place.path("backup");
    let node = Node::start(&app, &["--data", &data, "--rooms-awake", "1"]);
    for (nth, room) in ["a", "b", "c"].into_iter().enumerate() {
        node.ask(&["perform", "add", &(nth + 1).to_string(), "--room", room]).ended_with(0);
    }
    wait_for_status(&node, "of which 2 sleep");
    node.ask(&["snapshot"]).ended_with(0);
    let sums = |node: &Node| {
        let all: Value = serde_json::from_str(&node.ask(&["state"]).ended_with(0).stdout).expect("it is one object");
        Vec::from_iter(all["state"].as_object().expect("it has the rooms").values().map(|room| room["n"].clone()))
    };
    assert_eq!(sums(&node), [1, 2, 3]);
    node.ask(&["rooms"]).ended_with(0).prints(&["a\nb\nc\n"]);

    assert!(request(&node.at, "GET /follow", "", "").1.contains("rooms_sleep"));

    let unversioned =
        place.write("same.js", format!("{TABLES}export const migrate = (state) => ({{ ...state, n: 0 }})"));
    assert!(node.ask(&["upgrade", &unversioned]).stderr.contains("only with a new `version`"));
    let migrating = |name: &str, body: &str| {
        place.write(name, format!("{TABLES}export const version = 2\nexport const migrate = (state, from) => {{ if (from === 2) return state; {body} }}"))
    };
    let broken = migrating("broken.js", "if (state.n === 1) throw new Error('not this one'); return state");
    let refused = node.ask(&["upgrade", &broken]);
    assert!(refused.stderr.contains("not this one") && refused.stderr.contains("\"a\""), "{}", refused.stderr);
    node.ask(&["upgrade", &migrating("next.js", "return { ...state, n: state.n * 10 }")]).ended_with(0);
    assert_eq!(sums(&node), [10, 20, 30]);
    node.ask(&["backup", &backup]).ended_with(0);
    drop(node);

    let restored = place.path("restored");
    conflux(&["restore", &backup, "--id", "a", "--data", &restored], "").ended_with(0);
    for data in [data, restored] {
        let node = Node::start(&app, &["--data", &data, "--rooms-awake", "1"]);
        node.ask(&["perform", "add", "1", "--room", "a"]).ended_with(0);
        assert_eq!(sums(&node), [11, 20, 30]);
    }
}

#[test]
fn a_learner_needs_the_voters_addresses_and_not_its_own() {
    let app = TestDir::new("rooms-learner").write("tables.js", TABLES);
    let check = |more: &[&str]| conflux(&[&["node", &app, "--id", "d", "--learner", "--check"], more].concat(), "");
    check(&["--listen", "127.0.0.1:0"]).refused_with(&["--peers", "address of a voter"]);
    check(&["--peers", "a=127.0.0.1:1,d=127.0.0.1:0"]).refused_with(&["must not be in --peers", "--listen"]);
    check(&["--peers", "a=127.0.0.1:1", "--listen", "127.0.0.1:0"]).ended_with(0).prints(&["joins as a learner"]);
}
