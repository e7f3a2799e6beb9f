//! End-to-end tests of `conflux relay`.

use std::time::Duration;

use crate::common::{PATIENCE, Running, TestDir, conflux, program};
use conflux::Channel;
use conflux::channel::websocket::{WebsocketChannel, WebsocketOptions};

#[test]
fn nodes_with_a_token_connect_through_the_relay() {
    let tokens = TestDir::new("relay").write("rooms.txt", "words open-sesame-all-of-you\n");
    let arguments = ["relay", "--listen", "ws://127.0.0.1:0/", "--token-file", &tokens];
    let mut relay = Running::start(&mut program(&arguments));
    let line = relay.stdout_lines().next().expect("it says where it listens");
    let address = line.trim().strip_prefix("relays at ").and_then(|line| line.strip_suffix("/ROOM"));
    let group = format!("{}/words", address.unwrap_or_else(|| panic!("{line:?} has no address")));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the system has threads");
    runtime.block_on(async {
        let channel = |token: &str| {
            WebsocketChannel::new(WebsocketOptions::new(&group).token(token)).expect("the options are good")
        };
        let words = channel("open-sesame-all-of-you");
        let a = words.attach("a".into()).await.expect("the token is right");
        let mut b = words.attach("b".into()).await.expect("the token is right");
        let received = async {
            loop {
                a.port.broadcast("hello".into());
                if tokio::time::timeout(Duration::from_millis(100), b.inbox.recv()).await.is_ok() {
                    return;
                }
            }
        };
        tokio::time::timeout(PATIENCE, received).await.expect("it comes");
        let error = channel("guess").attach("c".into()).await.err().expect("the token is wrong").to_string();
        assert!(error.contains("401"), "{error}");
    });
}

#[test]
fn invalid_relay_options_are_refused() {
    conflux(&["relay", "--listen", "0.0.0.0:0"], "").refused_with(&["--token-file", "--insecure"]);
    conflux(&["relay", "--listen", "nowhere"], "").refused_with(&["nowhere"]);
    conflux(&["relay", "--token-file", "/none/rooms.txt"], "").refused_with(&["/none/rooms.txt: "]);
}
