//! Tests of the client against scripted servers.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use conflux::{Index, JsonChange, JsonEvent};
use serde_json::{Value, json};

use super::failover::SHARE_MIN;
use super::{Client, ClientError, PerformOptions, Performed};

/// A received request.
struct ReceivedRequest {
    /// The method and path, such as `POST /perform`.
    what: String,
    body: Value,
    /// The number of earlier requests with the same method and path.
    nth: usize,
}

struct Server {
    url: String,
    asked: Receiver<ReceivedRequest>,
}

impl Server {
    /// Starts a server that responds with `answer`, or closes the connection if it returns `None`.
    fn start(answer: impl Fn(&ReceivedRequest) -> Option<String> + Send + 'static) -> Server {
        let (listener, url) = listen();
        let (sender, asked) = mpsc::channel();
        thread::spawn(move || {
            let mut counts = BTreeMap::<String, usize>::new();
            while let Ok((mut stream, _)) = listener.accept() {
                let Ok((what, body)) = read(&stream) else { continue };
                let count = counts.entry(what.clone()).or_default();
                let asked = ReceivedRequest { what, body, nth: *count };
                *count += 1;
                let answer = answer(&asked).unwrap_or_default();
                // Record the request before the client sees the response.
                drop(sender.send(asked));
                drop(stream.write_all(answer.as_bytes()));
            }
        });
        Server { url, asked }
    }

    /// Returns the bodies of the calls received since the last query.
    fn performs(&self) -> Vec<Value> {
        self.asked.try_iter().filter(|asked| asked.what == "POST /perform").map(|asked| asked.body).collect()
    }
}

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    (listener, url)
}

/// Returns an address with no listener.
fn unused_address() -> String {
    format!("http://{}", conflux_testkit::free_address())
}

/// Returns the request's method and path, and its body.
fn read(stream: &TcpStream) -> io::Result<(String, Value)> {
    let mut lines = BufReader::new(stream);
    let mut head = String::new();
    let mut length = 0;
    while lines.read_line(&mut head)? > 2 {
        let line = head.lines().last().unwrap_or_default().to_ascii_lowercase();
        length = line.strip_prefix("content-length: ").map_or(length, |length| length.parse().expect("a number"));
    }
    let mut body = vec![0; length];
    lines.read_exact(&mut body)?;
    let (what, _) = head.split_once(" HTTP").unwrap_or_default();
    Ok((what.to_owned(), serde_json::from_slice(&body).unwrap_or_default()))
}

/// A node that responds to `GET /time` with `time` and to everything else with `answer`.
fn node_at(time: String, answer: impl Fn(&ReceivedRequest) -> Option<String> + Send + 'static) -> Server {
    Server::start(move |asked| if asked.what == "GET /time" { Some(time.clone()) } else { answer(asked) })
}

fn node(answer: impl Fn(&ReceivedRequest) -> Option<String> + Send + 'static) -> Server {
    node_at(time(), answer)
}

fn answer(status: u16, body: impl Display) -> String {
    let body = body.to_string();
    // Only redirects use the location header.
    let head = format!("HTTP/1.1 {status} Said\r\nlocation: /login\r\nconnection: close\r\n");
    format!("{head}content-length: {}\r\n\r\n{body}", body.len())
}

fn error(status: u16, code: &str) -> String {
    answer(status, json!({"error": {"code": code, "message": format!("{code} it is"), "request_id": "x"}}))
}

fn time() -> String {
    answer(200, json!({"time": "1-1"}))
}

fn done() -> String {
    answer(200, json!({"index": 1, "action": null}))
}

#[test]
fn past_states_come_from_any_node_that_holds_them() {
    let lacking = |last: u64| {
        let body = json!({"error": {"code": "not_held", "message": "gone", "history": {"first": 5, "last": last}}});
        Server::start(move |_| Some(answer(404, &body)))
    };
    let past = json!({"state": 7, "history": conflux::timeline::Reach::default()});
    let long = lacking(90);
    let short = lacking(9);
    let holding = Server::start(move |_| Some(answer(200, &past)));
    let state = |servers: [&Server; 2]| Client::new(servers.map(|it| &it.url)).expect("valid").state_at(Index(1));
    assert_eq!(state([&long, &holding]).expect("the second node holds it").0, json!(7));
    let error = state([&long, &short]).expect_err("no node holds it").to_string();
    assert!(error.starts_with(&format!("{}: gone. No other", long.url)), "{error}");
}

/// An event stream that ends with the connection.
fn events(text: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nconnection: close\r\n\r\n{text}")
}

fn change(index: u64) -> String {
    let data = json!({"index": index, "action": 1, "origin": "a", "time_ms": 0});
    format!("id: 3f.0-{index}\nevent: change\ndata: {data}\n\n")
}

fn client<const N: usize>(servers: [&Server; N]) -> Client {
    Client::new(servers.map(|server| &server.url)).expect("the addresses are good")
}

fn within(timeout: Duration) -> PerformOptions {
    PerformOptions { timeout: Some(timeout), request_id: Some("x".into()) }
}

fn perform(client: &Client, timeout: Duration) -> Result<Performed, ClientError> {
    client.perform("append", vec![], &within(timeout))
}

#[track_caller]
fn assert_unknown(error: &ClientError) {
    assert!(matches!(error, ClientError::Unknown { request_id, .. } if request_id == "x"), "{error}");
}

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn unreachable_nodes_are_skipped() {
    let gone = unused_address();
    let other = unused_address();
    let good = node(|_| Some(done()));
    let all = Client::new([&gone, &good.url, &other]).expect("the addresses are good");
    perform(&all, SECOND).expect("the second one serves");
    // A single-node client does not inherit another client's cached address.
    let alone: Vec<bool> = all.each().map(|client| perform(&client, SECOND).is_ok()).collect();
    assert_eq!(alone, [false, true, false]);

    let client = Client::new([&gone, &other]).expect("the addresses are good");
    let error = perform(&client, SECOND).expect_err("nobody listens");
    let ClientError::Unreachable { tried } = &error else { panic!("{error}") };
    assert_eq!(tried.iter().map(|(address, _)| address).collect::<Vec<_>>(), [&gone, &other]);
    assert!(error.to_string().contains("refused"), "{error}");
    assert!(matches!(client.state(true), Err(ClientError::Unreachable { .. })));
    assert!(matches!(client.subscribe(None), Err(ClientError::Unreachable { .. })));
}

#[test]
fn a_full_node_is_skipped() {
    let full = Server::start(|_| Some(error(503, "busy")));
    let good = node(|_| Some(done()));
    perform(&client([&full, &good]), SECOND).expect("the second one serves");
    // The node that returned the time is tried first.
    assert_eq!((full.performs().len(), good.performs().len()), (0, 1));
    client([&full, &good]).subscribe(None).expect("the second one takes subscribers");
    assert_eq!(perform(&client([&full]), SECOND).expect_err("it is full").code(), Some("busy"));
}

#[test]
fn a_committed_outcome_overrides_other_nodes_answers() {
    for (status, code) in [(503, "closed"), (410, "forgotten")] {
        let not_visible = json!({"code": "not_visible", "index": 7, "request_id": "x"});
        let behind = node(move |_| Some(answer(202, &not_visible)));
        let other = node(move |_| Some(error(status, code)));
        let client = client([&behind, &other]);
        for done in [perform(&client, MS * 700), client.outcome("x")] {
            assert!(matches!(done, Err(ClientError::NotVisible { index: Index(7), .. })), "{code}: {done:?}");
        }
        assert!(other.asked.try_iter().count() > 0);
    }
}

#[test]
fn a_call_is_resent_only_while_its_id_is_retained() {
    let server = node_at(answer(403, ""), |_| None);
    let mut client = client([&server]);
    client.under_way = MS * 400;
    let begun = Instant::now();
    assert_unknown(&perform(&client, SECOND * 1_200).expect_err("no answer comes"));
    assert!(begun.elapsed() < SECOND * 60, "{:?}", begun.elapsed());
    let bodies = server.performs();
    assert!(bodies.len() > 1 && bodies.iter().all(|body| body["request_id"] == "x"), "{bodies:?}");
    let times: Vec<u64> = bodies.iter().map(|body| body["timeout_ms"].as_u64().expect("a number")).collect();
    assert!(times.is_sorted_by(|one, next| one >= next) && times[0] <= 400, "{times:?}");
}

#[test]
fn never_proposed_calls_are_retried_beyond_the_resend_window() {
    let window = MS * 50;
    let server = node_at(answer(403, ""), move |asked| {
        // The node's own deadline.
        thread::sleep(window + MS * 20);
        Some(if asked.nth < 3 { error(503, "never_proposed") } else { done() })
    });
    let mut client = client([&server]);
    client.under_way = window;
    perform(&client, SECOND * 60).expect("the fourth one is performed");
}

/// Leaderless nodes respond when their share of the timeout expires. The client then uses the remaining time.
#[test]
fn leaderless_nodes_are_retried_until_the_deadline() {
    let leaderless = || {
        node(|asked| {
            thread::sleep(Duration::from_millis(asked.body["timeout_ms"].as_u64().expect("a number") + 1));
            Some(error(503, "never_proposed"))
        })
    };
    let first = leaderless();
    let second = leaderless();
    let begun = Instant::now();
    let error = perform(&client([&first, &second]), SECOND * 4).expect_err("there is no leader");
    assert_eq!(error.code(), Some("never_proposed"));
    // The last second is too short to be sure of a response.
    assert!(begun.elapsed() >= SECOND * 3, "{:?}", begun.elapsed());
    assert!(first.performs().len() > 1, "it was asked again");
}

/// A node refuses timeouts above an hour and has its own limit, so it responds before the client's deadline.
#[test]
fn a_call_with_a_long_timeout_is_resent_repeatedly() {
    let server = node(|asked| {
        // The time that this node waits for a leader.
        thread::sleep(SHARE_MIN);
        Some(if asked.nth == 0 { error(503, "never_proposed") } else { done() })
    });
    perform(&client([&server]), SECOND * 7_200).expect("the second one is performed");
    let times: Vec<Value> = server.performs().iter().map(|body| body["timeout_ms"].clone()).collect();
    assert_eq!(times, [240_000, 240_000]);
}

#[test]
fn a_missing_cluster_time_does_not_block_a_perform() {
    for (status, page) in [(200, "<h1>Log</h1>"), (302, ""), (404, "<h1>No!</h1>"), (502, "<h1>No!</h1>")] {
        let server = node_at(answer(status, page), |_| Some(done()));
        perform(&client([&server]), SECOND).expect("it is let through");
        // Without it, retries are limited to part of the time for which nodes remember a call.
        assert_eq!(server.performs()[0].get("first_try"), None, "{status}");
    }
}

/// Otherwise a later attempt would be mistaken for the first and performed again.
#[test]
fn a_repeatable_call_requires_the_cluster_time() {
    for time in [answer(502, "No!"), error(404, "no_such_path")] {
        let server = node_at(time, |_| Some(done()));
        let mut first_try = None;
        let error = client([&server]).perform_again("pay", vec![], &within(SECOND), &mut first_try);
        let error = error.expect_err("there is no time");
        assert!(matches!(error, ClientError::BadAnswer { .. }), "{error}");
        assert!(error.to_string().contains("GET /time"), "{error}");
        assert_eq!(first_try, None);
        assert!(server.performs().iter().all(|body| body.get("first_try").is_some()));
    }
    let server = node(|_| Some(done()));
    let error = client([&server]).perform_again("pay", vec![], &PerformOptions::default(), &mut None);
    assert_eq!(error.expect_err("each try would have its own id").code(), Some("bad_request_id"));
    assert_eq!(server.performs().len(), 0);
}

#[test]
fn a_failed_retry_leaves_the_outcome_unknown() {
    let leaderless = node(|_| Some(error(503, "never_proposed")));
    for (url, message) in
        [(unused_address(), "no node can be reached"), (leaderless.url.clone(), "never_proposed it is")]
    {
        let client = Client::new([url]).expect("the address is good");
        let mut first_try = Some("1-1".to_owned());
        let error = client.perform_again("pay", vec![], &within(SECOND), &mut first_try);
        let error = error.expect_err("no node performs");
        assert_unknown(&error);
        assert!(error.to_string().contains(message), "{error}");
        assert_eq!(first_try.as_deref(), Some("1-1"));
    }
}

/// Simulates a client machine that sleeps between the first two attempts.
#[test]
fn a_possibly_forgotten_call_is_not_repeated() {
    let server = node(|asked| match asked.nth {
        0 => None,
        1 | 2 => Some(error(410, "forgotten")),
        _ => Some(done()),
    });
    let client = client([&server]);
    let error = perform(&client, SECOND * 10).expect_err("nobody knows");
    assert_unknown(&error);
    assert!(error.to_string().contains("may have forgotten"), "{error}");
    assert_eq!(server.performs().len(), 2);
    // The cached cluster time is now too old, but the next call has no earlier attempt.
    perform(&client, SECOND * 10).expect("it serves");
    assert_eq!(server.performs().len(), 2);
}

#[test]
fn a_transfer_with_a_lost_answer_is_not_retried() {
    let lost = Server::start(|_| None);
    let other = Server::start(|_| None);
    // An unreachable node is skipped.
    let client = Client::new([&unused_address(), &lost.url, &other.url]).expect("the addresses are good");
    let error = client.transfer(None).expect_err("no answer comes");
    assert!(matches!(&error, ClientError::Lost { address, .. } if *address == lost.url), "{error}");
    assert_eq!(other.asked.try_iter().count(), 0);
}

#[test]
fn an_unrelated_refusal_leaves_a_lost_call_unknown() {
    // The second node refuses for a reason that says nothing about the outcome.
    let lost = node(|_| None);
    let guarded = node(|_| Some(error(401, "unauthorized")));
    assert_unknown(&perform(&client([&lost, &guarded]), MS * 300).expect_err("no node knows"));
    assert!(!guarded.performs().is_empty());
}

/// One node does not know the outcome of a call, but another does.
#[test]
fn the_next_node_is_asked_when_one_does_not_know() {
    let unsure = node(|_| Some(error(504, "unknown")));
    let knows = node(|asked| Some(if asked.what == "GET /outcome/x" { error(404, "undecided") } else { done() }));
    let both = client([&unsure, &knows]);
    perform(&both, SECOND * 10).expect("the second one answers");
    assert_eq!(unsure.performs().len(), 1);
    assert_eq!(both.outcome("x").expect_err("the second one knows of no such call").code(), Some("undecided"));
    // With a single address, the client retries until the timeout.
    assert_unknown(&perform(&client([&unsure]), MS * 500).expect_err("nobody knows"));
    assert!(unsure.performs().len() > 1, "it was asked again");
}

#[test]
fn a_server_that_is_not_a_node_is_reported() {
    let hint = "is it the address of a conflux node?";
    for (status, page) in [(404, "nope"), (403, "{\"error\": 1}"), (302, "")] {
        let client = client([&Server::start(move |_| Some(answer(status, page)))]);
        let error = perform(&client, SECOND).expect_err("it is no node");
        assert!(matches!(error, ClientError::BadAnswer { .. }), "{status}: {error}");
        let error = client.status().expect_err("it is no node");
        assert!(error.to_string().contains(hint), "{status}: {error}");
    }
    let good = node(|_| Some(done()));
    // This may be a success that was corrupted in transit, so the outcome is unknown.
    for (status, page) in [(200, "nope"), (200, "{}"), (202, "{}"), (204, "")] {
        let spoiled = node(move |_| Some(answer(status, page)));
        let alone = client([&spoiled]);
        let error = perform(&alone, MS * 200).expect_err("it is no answer");
        assert_unknown(&error);
        assert!(error.to_string().contains(hint), "{status}: {error}");
        alone.status().expect_err("it is no node");
        // Another node knows.
        perform(&client([&spoiled, &good]), SECOND).expect("the second one serves");
    }
    // A gateway that cannot reach its node: the next address may work.
    let gateway = Server::start(|_| Some(answer(502, "")));
    perform(&client([&gateway, &good]), SECOND).expect("the second one serves");
    client([&gateway, &good]).subscribe(None).expect("the second one takes subscribers");
}

#[test]
fn a_gap_in_events_is_an_error() {
    for (text, problem) in [
        (format!("id: 3f.0-3\n\n{}{}", change(4), change(6)), "got action 6 after 4"),
        (format!("id: 3f.0-3\n\n{}", change(3)), "got action 3 after 3"),
        ("id: 3f.0-3\nevent: change\ndata: {\n\n".to_owned(), "an event cannot be read"),
        ("id: 3f.0-3\nevent: novelty\ndata: {}\n\n".to_owned(), "the node is newer than this client"),
        ("id: x\n\n".to_owned(), "the event id \"x\""),
    ] {
        let server = Server::start(move |_| Some(events(&text)));
        let last = client([&server]).subscribe(None).expect("it answers").last().expect("an error comes");
        let error = last.expect_err("it is the last").to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn the_client_awaits_a_node_that_restarts_while_opening() {
    let (listener, url) = listen();
    let patience = SECOND;
    thread::spawn(move || {
        let mut subscribers = 0;
        while let Ok((mut stream, _)) = listener.accept() {
            let is_subscriber = read(&stream).is_ok_and(|(what, _)| what == "GET /subscribe");
            subscribers += usize::from(is_subscriber);
            let answer = match (is_subscriber, subscribers) {
                (false, _) => answer(503, ""),
                (true, 1) => events(": not ready\n\n"),
                (true, _) => events(&change(1)),
            };
            drop(stream.write_all(answer.as_bytes()));
            if is_subscriber && subscribers == 1 {
                // The node takes longer to open than the client would wait for an unreachable one.
                thread::sleep(patience * 3 / 2);
            }
        }
    });
    let client = Client::new([url]).expect("the address is good");
    let mut events = client.subscribe(None).expect("it may wait");
    events.patience = patience;
    let event = events.next().expect("it goes on").expect("the node is back");
    assert!(matches!(event, JsonEvent::Change(JsonChange { index: Index(1), .. })), "{event:?}");
}

#[test]
fn a_timeout_on_opening_nodes_reports_their_reason() {
    let opening = || {
        Server::start(|asked| match asked.what.as_str() {
            "GET /subscribe" => Some(events(": not ready\n\n")),
            _ => Some(error(503, "not_ready")),
        })
    };
    let nodes = [opening(), opening()];
    let mut events = client(nodes.each_ref()).subscribe(None).expect("it may wait");
    events.patience = MS * 1_500;
    let error = events.next().expect("it ends with an error").expect_err("no node serves");
    assert_eq!(error.code(), Some("not_ready"));
    assert!(error.to_string().contains("not_ready it is"), "{error}");
    let received = nodes.iter().flat_map(|node| node.asked.try_iter()).filter(|asked| asked.what == "GET /subscribe");
    assert!(received.count() < 12, "they were stormed");
}
