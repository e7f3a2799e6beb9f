//! Tests of users at the command line: `--users`, and lines with `as` and `:view`.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use conflux_testkit::Lines;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

use crate::common::{PATIENCE, Running, TestDir, WORDS, conflux, program, within};

const SEATS: &str = "
export const initialState = { seats: {} }
const book = ({ state, caller, reject }, seat) => state.seats[seat] ? reject('taken') : { type: 'BOOKED', seat, caller }
const clear = () => ({ type: 'CLEARED' })
export const methods = { book }, internal = { clear }
export const views = {
  mine: ({ state, caller }) => Object.keys(state.seats).filter((seat) => state.seats[seat] === caller),
  owner: ({ state, claims, reject }, seat) => claims.role === 'admin' ? state.seats[seat] : reject('admins only', 7),
}
export const reduce = (state, { type, seat, caller }) => type === 'BOOKED' ? { seats: { ...state.seats, [seat]: caller } } : { seats: {} }
";

const ALONE: [&str; 6] = ["--id", "a", "--cluster-size", "1", "--listen", "127.0.0.1:0"];

/// A running `node` or `dev`.
struct Program {
    running: Running,
    answers: Lines,
    log: Lines,
}

impl Program {
    fn start(arguments: &[&str]) -> Program {
        let mut running = Running::start(&mut program(arguments));
        let answers = running.stdout_lines();
        let log = running.stderr_lines();
        Program { running, answers, log }
    }

    fn ask(&mut self, line: &str) -> Value {
        writeln!(self.running.0.stdin.as_mut().expect("it is piped"), "{line}").expect("it reads");
        serde_json::from_str(&self.answers.next().expect("it runs")).expect("answers are JSON")
    }
}

/// A page of one guest. Each page has a new id, so its calls count from 1.
struct Page {
    socket: WebSocket<TcpStream>,
    time: Value,
    calls: u64,
}

impl Page {
    fn open(address: &str, id: &str) -> Page {
        // A node refuses pages until it has a leader.
        within(|| {
            let (socket, _) = tungstenite::client(format!("ws://{address}/socket"), connect(address))
                .map_err(|error| error.to_string())?;
            let mut page = Page { socket, time: Value::Null, calls: 0 };
            page.send(json!({"type": "hello", "page": id, "guest": "g".repeat(32)}));
            let first = page.receive();
            page.time = first["time"].clone();
            if first["type"] == "welcome" { Ok(page) } else { Err(first.to_string()) }
        })
    }

    fn send(&mut self, message: Value) {
        self.socket.send(Message::text(message.to_string())).expect("the socket is open");
    }

    fn receive(&mut self) -> Value {
        loop {
            let message = self.socket.read().expect("the socket is open");
            let message: Value = serde_json::from_str(message.to_text().expect("it is text")).expect("it is JSON");
            if message["type"] != "ping" {
                return message;
            }
            self.send(json!({"type": "pong"}));
        }
    }

    fn book(&mut self, seat: u32) -> Value {
        self.perform(json!({"method": "book", "args": [seat]}))
    }

    /// Returns the final outcome of a call. No view may be open.
    fn perform(&mut self, mut call: Value) -> Value {
        self.calls += 1;
        call["type"] = "call".into();
        call["since"] = self.time.clone();
        call["number"] = self.calls.into();
        call["oldest"] = self.calls.into();
        within(|| {
            self.send(call.clone());
            call["again"] = true.into();
            let outcome = self.receive()["answers"][0]["outcome"].clone();
            if outcome == "retry" { Err("the call is not decided") } else { Ok(outcome) }
        })
    }

    fn mine(mut self) -> Value {
        self.send(json!({"type": "view", "id": 1, "name": "mine"}));
        self.receive()["views"][0]["value"].clone()
    }
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the port is open");
    stream.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
    stream
}

fn get(address: &str, path: &str) -> String {
    let mut stream = connect(address);
    let mut response = String::new();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it reads");
    stream.read_to_string(&mut response).expect("it answers");
    response
}

/// Returns the HTTP status that a page from `origin` gets when it opens the socket.
fn status_for(address: &str, origin: &str) -> u16 {
    use tungstenite::client::IntoClientRequest;
    let mut request = format!("ws://{address}/socket").into_client_request().expect("it is a URL");
    request.headers_mut().insert("origin", origin.parse().expect("it is an origin"));
    match tungstenite::client(request, connect(address)) {
        Ok((_, response)) => response.status().as_u16(),
        Err(tungstenite::HandshakeError::Failure(tungstenite::Error::Http(response))) => response.status().as_u16(),
        Err(error) => panic!("the handshake failed: {error}"),
    }
}

#[test]
fn start_and_check_refuse_the_same_options() {
    let place = TestDir::new("users-refused");
    let seats = place.write("seats.js", SEATS);
    let words = place.write("words.js", WORDS);
    for (app, options, expected) in [
        (&seats, "--guests", "--guests requires the users' port"),
        (&seats, "--user-rate 5", "--user-rate requires the users' port"),
        (&seats, "--users 127.0.0.1:0", "pass --guests, or --issuer"),
        (&seats, "--users 3000 --guests", "a port without a host"),
        (&seats, "--users 127.0.0.1:0 --issuer https://127.0.0.1", "requires an audience"),
        (&seats, "--users 127.0.0.1:0 --guests --audience shop", "--audience requires an issuer"),
        (&seats, "--users 127.0.0.1:0 --guests --issuer-key key.pem", "--issuer-key requires an issuer"),
        (
            &seats,
            "--users 127.0.0.1:0 --issuer https://127.0.0.1 --audience a --issuer-key no.pem",
            "key file (no.pem)",
        ),
        (&seats, "--users 127.0.0.1:0 --issuer = --audience a", "--issuer: "),
        (&seats, "--users 127.0.0.1:0 --guests --origin app.example", "is not an origin"),
        (&seats, "--users 127.0.0.1:0 --guests --cors *", "use --origin"),
        (&seats, "--users 127.0.0.1:0 --guests --trusted-proxy 10.0.0.0/33", "is not an IP address"),
        (&seats, "--users 127.0.0.1:0 --guests --users-cert a.pem", "both --users-cert FILE and --users-key"),
        (&seats, "--users 127.0.0.1:0 --guests --users-cert a.pem --users-key b.pem", "cannot use a.pem"),
        (&seats, "--users 127.0.0.1:0 --guests --user-sockets 0", "--user-sockets is 0"),
        (&seats, "--users 127.0.0.1:0 --guests --www no/such", "is not a directory"),
        (&seats, "--users 127.0.0.1:3000 --guests --http 127.0.0.1:3000", "a port of their own"),
        (&words, "--users 127.0.0.1:0 --guests", "export const views"),
    ] {
        let start: Vec<&str> =
            ["node", app.as_str(), "--in-memory"].into_iter().chain(ALONE).chain(options.split(' ')).collect();
        conflux(&[&start[..], &["--check"]].concat(), "").refused_with(&[expected]);
        conflux(&start, "").refused_with(&[expected]);
    }
    conflux(&["dev", &words, "--users", "127.0.0.1:0"], "").refused_with(&["export const views"]);
    conflux(&["dev", &seats, "--origin", "*"], "").refused_with(&["--origin requires the users' port"]);
}

#[test]
fn a_public_folder_with_code_or_secrets_is_refused() {
    let place = TestDir::new("users-public");
    let pages = TestDir::new("users-public-pages");
    let app = place.write("seats.js", SEATS);
    let data = pages.path("new/data");
    let key = pages.write("key.txt", "a key");
    conflux(&["dev", &app, "--users", "127.0.0.1:0", "--www", &place.path("")], "")
        .refused_with(&["seats.js, a file of the container", "a separate folder"]);
    let www = pages.path("");
    let start = [&["node", &app, "--users", "127.0.0.1:0", "--guests", "--www", &www], &ALONE[..]].concat();
    conflux(&[&start[..], &["--data", &data]].concat(), "").refused_with(&[&data, "a separate folder"]);
    let tokens = ["--issuer", "https://127.0.0.1", "--audience", "seats", "--issuer-key", &key];
    conflux(&[&start[..], &tokens[..], &["--in-memory"]].concat(), "").refused_with(&[&key, "a separate folder"]);
}

#[test]
fn a_port_in_use_fails_before_the_node_opens() {
    let place = TestDir::new("users-port-taken");
    let app = place.write("seats.js", SEATS);
    let data = place.path("data");
    let listener = TcpListener::bind("127.0.0.1:0").expect("this machine has a loopback");
    let taken = listener.local_addr().expect("it is bound").to_string();
    let start = [&["node", &app, "--data", &data, "--users", &taken, "--guests"], &ALONE[..]].concat();
    conflux(&start, "").refused_with(&["--users", &taken, "cannot be served"]);
    assert_eq!(place.names(""), ["seats.js"]);
    // The check may run next to the node that it checks.
    let line = format!("serves users at http://{taken}, who sign in as guests");
    conflux(&[&start[..], &["--check"]].concat(), "").ended_with(0).prints(&[&line]);
}

#[test]
fn lines_call_and_view_as_users() {
    let app = TestDir::new("users-lines").write("seats.js", SEATS);
    let lines = "as u1 book 12\n@b as \"u 2\" book 12\n:view u1 mine\n:view u2 mine\n:view u2 owner 12\n\
                 :view u2 {\"role\": \"admin\"} owner 12\nas u1 clear\n:view u1 nothing\nas \"u1\"\nclear\n";
    let answers = conflux(&["dev", &app], lines).ended_with(1).answers();
    assert_eq!(answers[0]["action"], json!({"type": "BOOKED", "seat": 12, "caller": "u1"}));
    assert_eq!(answers[1], json!({"method": "book", "rejected": "taken"}));
    assert_eq!(answers[2], json!({"view": "mine", "index": 1, "value": ["12"]}));
    assert_eq!(answers[3]["value"], json!([]));
    assert_eq!((&answers[4]["rejected"], &answers[4]["rejection"]["data"]), (&json!("admins only"), &json!(7)));
    assert_eq!(answers[5]["value"], "u1");
    for (nth, field, part) in [(6, "error", "is internal"), (7, "failed", "mine, owner"), (8, "error", "as USER")] {
        assert!(answers[nth][field].as_str().is_some_and(|text| text.contains(part)), "{}", answers[nth]);
    }
    assert_eq!(answers[9]["index"], 2);
}

#[test]
fn a_method_named_as_can_be_called() {
    let app = TestDir::new("users-as").write("app.js", WORDS.replace("append:", "as:"));
    assert_eq!(conflux(&["dev", &app, "--nodes", "1"], "as \"u1\"\n").ended_with(0).answers()[0]["index"], 1);
}

#[test]
fn other_commands_never_drop_the_user() {
    let place = TestDir::new("users-files");
    let app = place.write("seats.js", SEATS);
    // The second call is rejected only if the first one had a caller.
    let lines = place.write("lines.txt", "as u1 book 1\nas u2 book 1\nas u1 clear\nclear\n");
    conflux(&["check", &app, &lines], "").ended_with(1).prints(&[
        "seats.js: methods: book\n",
        "seats.js: internal methods: clear\n",
        "seats.js: views: mine, owner\n",
        "line 3: clear: this call is internal",
        "2 actions, 0 with nothing to do, 1 rejections, 0 failed, 1 bad lines; no difference",
    ]);
    conflux(&["sim", &app, "--calls", &lines], "").ended_with(2).says(&["lines.txt:1: calls cannot name a user"]);
    conflux(&["bench", &app, "--call", "as u1 book 1"], "").ended_with(2).says(&["calls cannot name a user"]);
}

#[test]
fn dev_serves_users_across_restarts_and_edits() {
    let place = TestDir::new("users-dev");
    let app = place.write("seats.js", SEATS);
    let vite = "http://localhost:5173";
    let mut dev = Program::start(&["dev", &app, "--watch", "--users", "127.0.0.1:0", "--origin", vite]);
    let [a, b] = ["a", "b"].map(|name| dev.log.value_after(&format!("node {name} serves users at http://")));
    assert_eq!((status_for(&a, vite), status_for(&a, "http://localhost:5174")), (101, 403));
    assert_eq!(Page::open(&a, "first").book(1), "done");

    assert_eq!(dev.ask(":kill b"), json!({"killed": "b"}));
    assert!(TcpStream::connect(&b).is_err(), "a killed node does not listen");
    assert_eq!(dev.ask(":restart b")["restarted"], "b");
    assert_eq!(Page::open(&b, "second").mine(), json!(["1"]));

    place.write("seats.js", SEATS.replace("=== caller)", "=== caller).map(Number)"));
    dev.log.value_after("was edited and reloaded");
    assert_eq!(Page::open(&b, "third").mine(), json!([1]));
}

#[test]
fn a_node_serves_users_across_a_restart_and_an_upgrade() {
    let place = TestDir::new("users-node");
    let pages = TestDir::new("users-node-pages");
    let app = place.write("seats.js", SEATS);
    let data = place.path("data");
    let www = pages.path("");
    pages.write("index.html", "<h1>Seats</h1>");
    let key = place.write("words.txt", "a shared secret that is long enough for HS256");
    let tokens = ["--issuer", "https://127.0.0.1", "--audience", "seats", "--issuer-key", &key];
    let port = ["node", &app, "--data", &data, "--users", "127.0.0.1:0", "--guests", "--www", &www];
    let start = [&port[..], &ALONE[..], &tokens[..]].concat();

    let mut node = Program::start(&start);
    let users = node.log.value_after("serves users at http://");
    assert!(get(&users, "/").ends_with("<h1>Seats</h1>"));
    for path in ["/state", "/status"] {
        assert!(get(&users, path).starts_with("HTTP/1.1 404"), "{path}");
    }
    let mut page = Page::open(&users, "first");
    assert_eq!(page.book(1), "done");
    // An open socket does not delay the shutdown until its time limit.
    node.running.signal("-TERM");
    assert_eq!(node.log.value_after("a: exiting"), "");
    assert_eq!(node.running.end(), Some(0));

    let mut node = Program::start(&[&start[..], &["--http", "127.0.0.1:0"]].concat());
    let http = node.log.value_after("serves http://");
    let users = node.log.value_after("serves users at http://");
    assert_eq!(Page::open(&users, "second").book(2), "done");

    let closed = SEATS.replace("{ book }, internal = { clear }", "{ clear }, internal = { book }");
    conflux(&["upgrade", &place.write("closed.js", closed), "--at", &http], "").ended_with(0);
    assert_eq!(Page::open(&users, "third").book(3), "failed");
    conflux(&["perform", "book", "3", "--at", &http], "").ended_with(0);
    assert_eq!(Page::open(&users, "fourth").mine(), json!(["1", "2"]));
}

#[test]
fn dev_logs_and_lists_each_invalid_call_of_a_page() {
    let place = TestDir::new("users-invalid");
    let app = place.write("seats.js", format!("{SEATS}export const rooms = true"));
    let mut dev = Program::start(&["dev", &app, "--nodes", "1", "--users", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let at = dev.log.value_after("serves http://");
    let mut page = Page::open(&dev.log.value_after("serves users at http://"), "old");
    let calls = [
        ("typing", json!("r"), "there is no call named \"typing\""),
        ("book", Value::Null, "room"),
        ("clear", json!("r"), "is internal"),
    ];
    for (method, room, reason) in &calls {
        assert_eq!(page.perform(json!({"method": method, "room": room})), "failed");
        let logged = dev.log.value_after("a user's call failed: ");
        assert!(logged.contains(reason), "{logged}");
    }
    let listed = conflux(&["log", "--json", "--at", &at], "").ended_with(0).answers();
    assert_eq!(listed.len(), calls.len(), "{listed:?}");
    for (call, (method, room, reason)) in listed.iter().zip(&calls) {
        assert_eq!((&call["method"], &call["room"], &call["outcome"]), (&json!(method), room, &json!("failed")));
        assert!(call["reason"].as_str().is_some_and(|text| text.contains(reason)), "{call}");
    }
}
