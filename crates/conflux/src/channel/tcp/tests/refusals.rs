//! Tests of connections that one side refuses, and of the reasons that both sides report.

use tempfile::NamedTempFile;
use tokio::net::TcpListener;
use tracing::subscriber::DefaultGuard;

use super::layout::{RefusalKind, VERSION, Welcome};
use super::*;

/// Writes this thread's log output to a file.
pub(super) fn begin_log() -> (NamedTempFile, DefaultGuard) {
    let log = NamedTempFile::new().expect("it can be made");
    let writer = log.reopen().expect("it is there");
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(writer).with_target(false).finish();
    (log, tracing::subscriber::set_default(subscriber))
}

pub(super) fn lines_with(log: &NamedTempFile, part: &str) -> Vec<String> {
    let text = std::fs::read_to_string(log).expect("logs are text");
    text.lines().filter(|line| line.contains(part)).map(String::from).collect()
}

#[tokio::test]
async fn another_node_at_the_address_is_refused_and_both_log_it_once() {
    let (log, _guard) = begin_log();
    let channel_c = bind(loopback()).await;
    let _c = attach(&channel_c, "c").await;
    let channel_a = bind(loopback().peer("b", channel_c.local_address().to_string())).await;
    let a = attach(&channel_a, "a").await;
    let trouble = trouble(&channel_a, "b", "refuses").await;
    let address = channel_c.local_address();
    assert_eq!(trouble, format!("{address} refuses this node: \"b\" was dialled, but this node is \"c\""));
    // Wait for several attempts. Each failed attempt drops the queued frames, which makes it observable.
    for attempt in 1..=3 {
        a.port.send(&"b".into(), "x".into());
        until(&channel_a, "b", |status| status.frames_lost >= attempt).await;
    }
    let lines = lines_with(&log, "\"b\" was dialled, but this node is \"c\"");
    assert_eq!(lines.len(), 2, "{lines:#?}");
    assert!(lines.iter().any(|line| line.contains("node=\"a\"") && line.contains("ERROR")), "{lines:#?}");
    assert!(lines.iter().any(|line| line.contains("node=\"c\"") && line.contains("ERROR")), "{lines:#?}");
}

#[tokio::test]
async fn a_peer_answering_under_another_name_is_refused() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    let channel = bind(loopback().peer("b", &address)).await;
    let _a = attach(&channel, "a").await;
    let mut raw = Raw::of(listener.accept().await.expect("it listens").0);
    raw.hello().await;
    raw.write(&Opening::Welcome(Welcome { life: 1, name: "c".into() }).encode()).await;
    let refused = refusal(raw.opening().await);
    assert_eq!(refused.kind, RefusalKind::WrongName);
    assert_eq!(refused.reason, format!("\"b\" was dialled at {address}, but \"c\" answered"));
    raw.closed().await;
    trouble(&channel, "b", &refused.reason).await;
}

#[tokio::test]
async fn another_version_is_refused_both_ways() {
    let (log, _guard) = begin_log();
    let channel = bind(loopback()).await;
    let _a = attach(&channel, "a").await;
    for _ in 0..3 {
        let mut raw = Raw::connect(&channel).await;
        let hello = Hello { life: 1, number: 1, from: "b".into(), to: "a".into(), address: "x:1".into() };
        let mut bytes = Opening::Hello(hello).encode().to_vec();
        bytes[4] = VERSION + 1;
        raw.write(&bytes).await;
        let refused = refusal(raw.opening().await);
        assert_eq!(refused.kind, RefusalKind::Version);
        let expected =
            "\"a\" says: protocol version 1 is supported, but got version 2: run the same release everywhere";
        assert_eq!(refused.reason, expected);
        raw.closed().await;
    }
    assert_eq!(lines_with(&log, "got version 2").len(), 1, "once, not for every retry");

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    channel.set_peer("b", listener.local_addr().expect("it is bound").to_string()).expect("it is good");
    let mut raw = Raw::of(listener.accept().await.expect("it listens").0);
    raw.opening().await;
    let reason = "version 1 is too old".into();
    let mut bytes = Opening::Refusal(layout::Refusal { kind: RefusalKind::Version, reason }).encode().to_vec();
    bytes[4] = VERSION + 1;
    raw.write(&bytes).await;
    trouble(&channel, "b", "refuses this node: version 1 is too old").await;
}

#[tokio::test]
async fn a_dialer_with_the_listeners_name_is_refused() {
    let channel = bind(loopback()).await;
    let _a = attach(&channel, "a").await;
    let (_, refused) = Raw::greet(&channel, "a", "a", 1, 1).await;
    assert_eq!(refusal(refused).kind, RefusalKind::NameTaken);
}

#[tokio::test]
async fn a_newer_connection_wins_over_an_older_one() {
    let channel = bind(loopback()).await;
    let mut b = attach(&channel, "b").await;
    let (mut first, welcome) = Raw::greet(&channel, "a", "b", 7, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    first.frame("one").await;
    assert_eq!(b.inbox.recv().await.expect("it is attached").frame, "one");
    let (mut third, welcome) = Raw::greet(&channel, "a", "b", 7, 3).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    third.frame("three").await;
    // The old connection's bytes may still arrive, but they are not accepted.
    let _ = first.stream.write_all(&Record::Frame("late".into()).encode()).await;
    first.closed().await;
    let (_, refused) = Raw::greet(&channel, "a", "b", 7, 2).await;
    assert_eq!(refusal(refused).kind, RefusalKind::Stale);
    third.frame("four").await;
    assert_eq!(b.inbox.recv().await.expect("it is attached").frame, "three");
    assert_eq!(b.inbox.recv().await.expect("it is attached").frame, "four");
}
