//! Tests that nodes without certificates connect only if both prove the same key.

use tokio::net::TcpListener;

use super::layout::{RefusalKind, Welcome};
use super::refusals::{begin_log, lines_with};
use super::*;

fn shared_key() -> ClusterKey {
    ClusterKey::new(*b"the key that two users share").expect("it is long enough")
}

#[tokio::test]
async fn nodes_with_a_given_key_connect() {
    let ((_channel_a, a), (_channel_b, mut b)) = pair(|| loopback().key(shared_key())).await;
    reach(&a, &mut b).await;
}

#[tokio::test]
async fn unequal_keys_are_refused_and_both_sides_log_it() {
    let cases = [
        (loopback(), loopback().key(shared_key()), "different cluster keys"),
        (loopback().insecure(true).key(shared_key()), loopback(), "different cluster keys"),
        (loopback(), loopback().insecure(true), "only one of the two nodes proves"),
        (loopback().insecure(true), loopback(), "only one of the two nodes proves"),
    ];
    for (listener, dialer, reason) in cases {
        let (log, _guard) = begin_log();
        let channel_a = bind(listener).await;
        let mut a = attach(&channel_a, "a").await;
        let channel_x = bind(dialer.peer("a", channel_a.local_address().to_string())).await;
        let x = attach(&channel_x, "x").await;
        x.port.send(&"a".into(), "take this".into());
        trouble(&channel_x, "a", reason).await;
        let lines = conflux_testkit::until(|| lines_with(&log, reason), |lines| lines.len() == 2).await;
        for node in ["node=\"a\"", "node=\"x\""] {
            assert!(lines.iter().any(|line| line.contains(node) && line.contains("ERROR")), "{lines:#?}");
        }
        assert_eq!(channel_a.peers(), []);
        assert!(a.inbox.try_recv().is_none());
    }
}

#[tokio::test]
async fn a_listener_without_a_proof_gets_no_frames() {
    for returns_proof in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let channel = bind(loopback().peer("b", listener.local_addr().expect("it is bound").to_string())).await;
        let a = attach(&channel, "a").await;
        a.port.send(&"b".into(), "private".into());
        let mut raw = Raw::of(listener.accept().await.expect("it listens").0);
        let challenge = raw.opening().await;
        raw.write(&challenge.encode()).await;
        assert!(matches!(raw.opening().await, Opening::Hello(_)));
        let proof = raw.opening().await;
        if returns_proof {
            raw.write(&proof.encode()).await;
        }
        raw.write(&Opening::Welcome(Welcome { life: 1, name: "b".into() }).encode()).await;
        let expected = if returns_proof { RefusalKind::Key } else { RefusalKind::Malformed };
        assert_eq!(refusal(raw.opening().await).kind, expected);
        assert_eq!(raw.record().await, None);
    }
}

#[tokio::test]
async fn a_proof_is_valid_only_on_its_connection() {
    let channel_b = bind(loopback()).await;
    let _b = attach(&channel_b, "b").await;
    let mut first = Raw::connect(&channel_b).await;

    // The test passes one handshake from a to b, and keeps the dialer's messages.
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let channel_a = bind(loopback().peer("b", listener.local_addr().expect("it is bound").to_string())).await;
    let _a = attach(&channel_a, "a").await;
    let mut dialer = Raw::of(listener.accept().await.expect("it listens").0);
    let challenge = dialer.opening().await.encode();
    first.write(&challenge).await;
    dialer.write(&first.opening().await.encode()).await;
    let hello_and_proof = [dialer.opening().await.encode(), dialer.opening().await.encode()].concat();
    first.write(&hello_and_proof).await;
    assert!(matches!(first.opening().await, Opening::Proof(_)));

    let mut second = Raw::connect(&channel_b).await;
    second.write(&challenge).await;
    second.opening().await;
    second.write(&hello_and_proof).await;
    assert_eq!(refusal(second.opening().await).kind, RefusalKind::Key);
}
