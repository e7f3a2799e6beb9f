//! Tests of the devtools server of `conflux dev`.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::common::{PATIENCE, Running, conflux, container, program, within};

/// Sends a request, and returns the status and the whole response. `headers` are lines that end with CRLF.
pub(crate) fn request(address: &str, target: &str, headers: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("dev listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("the timeout is not zero");
    let text = format!(
        "{target} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n{headers}\r\n{body}",
        body.len()
    );
    stream.write_all(text.as_bytes()).expect("dev reads the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("dev responds");
    (response[9..12].parse().expect("the response has a status"), response)
}

#[test]
fn controls_work_during_and_after_piped_input() {
    let app = container("words.js");
    let mut dev = Running::start(&mut program(&["dev", &app, "--devtools", "127.0.0.1:0", "--deadline", "2m"]));
    let mut input = dev.0.stdin.take().expect("it is piped");
    let mut answers = dev.stdout_lines();
    let mut log = dev.stderr_lines();
    let address = log
        .find_map(|line| Some(line.strip_prefix("devtools: http://")?.strip_suffix("/devtools/")?.to_owned()))
        .expect("dev prints the address");
    let get = |path: &str| request(&address, &format!("GET {path}"), "", "");
    let post = |headers: &str, body: Value| request(&address, "POST /dev/control", headers, &body.to_string());
    let control = |body: Value| -> Value {
        let (status, response) = post("", body);
        assert_eq!(status, 200, "{response}");
        serde_json::from_str(response.split_once("\r\n\r\n").expect("it has a body").1).expect("the body is JSON")
    };
    assert!(get("/inspect/access").1.contains("conflux-dev: true"));
    assert_eq!(get("/devtools/").0, 200);

    // The call cannot commit while its node is cut off, and `:state` blocks the input until it does.
    assert_eq!(control(json!({"op": "cut", "node": "a"}))["groups"], json!([["b", "c"], ["a"]]));
    input.write_all(b"append \"foo\"\n:state\n").expect("dev reads its input");
    drop(input);
    assert_eq!(control(json!({"op": "cut", "node": "b"}))["groups"], json!([["c"], ["a"], ["b"]]));
    assert_eq!(control(json!({"op": "heal"}))["groups"], Value::Null);
    assert!(answers.next().is_some_and(|answer| answer.contains("\"index\":1")));
    assert_eq!(answers.next().as_deref(), Some(r#"{"state":["foo"],"index":1}"#));

    let kill = json!({"op": "kill", "node": "a"});
    assert_eq!(post("origin: https://other.example\r\n", kill.clone()).0, 403);
    assert_eq!(control(kill.clone())["nodes"][0], json!({"name": "a", "up": false, "wiped": false}));
    assert!(log.any(|line| line.starts_with("devtools: a is down")));
    assert_eq!((get("/nodes/a/inspect/log").0, get("/nodes/z/inspect/log").0, post("", kill).0), (503, 404, 409));
    assert_eq!(control(json!({"op": "restart", "node": "a"}))["nodes"][0]["up"], true);
    let append = r#"{"method": "append", "args": ["bar"]}"#;
    let (status, response) = request(&address, "POST /nodes/b/perform", "", append);
    assert_eq!(status, 200, "{response}");
    within(|| {
        let (_, response) = get("/nodes/a/inspect/log?limit=5");
        if response.contains("\"bar\"") { Ok(()) } else { Err(response) }
    });

    // The wiped node is cut off, so that it stays empty until the network heals.
    control(json!({"op": "cut", "node": "a"}));
    assert_eq!(
        control(json!({"op": "wipe", "node": "a"}))["nodes"][0],
        json!({"name": "a", "up": true, "wiped": true})
    );
    let (_, status) = get("/nodes/a/status");
    assert!(status.contains(r#""role":"waiting""#) && status.contains(r#""index":0"#), "{status}");
    control(json!({"op": "heal"}));
    within(|| {
        let (_, response) = get("/nodes/a/state");
        if response.contains(r#"["foo","bar"]"#) { Ok(()) } else { Err(response) }
    });

    assert_eq!(post("", json!({"op": "delay", "ms": 101})).0, 422);
    assert_eq!(control(json!({"op": "delay", "ms": 5}))["delay_ms"], 5);
    conflux(&["dev", &app, "--devtools", &address], "").refused_with(&["--devtools", &address]);
}
