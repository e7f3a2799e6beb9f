//! Tests that arbitrary network input causes no panic, no unbounded growth, and no delay for other peers.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, TestRunner};

use super::*;

/// A node, and a peer whose frames must keep arriving throughout the test.
async fn node_with_peer() -> (TcpChannel, Attachment, Attachment) {
    let ((channel_a, a), (_, b)) = pair(loopback).await;
    (channel_a, a, b)
}

#[tokio::test]
async fn garbage_bytes_close_the_connection() {
    let (channel, mut a, b) = node_with_peer().await;
    reach(&b, &mut a).await;
    let mut runner = TestRunner::new(Config { cases: 64, ..Config::default() });
    let bytes = proptest::collection::vec(any::<u8>(), 1..2000);
    for case in 0..64 {
        let mut bytes = bytes.new_tree(&mut runner).expect("bytes can be made").current();
        let mut raw = match case % 3 {
            0 => Raw::connect(&channel).await,
            1 => {
                let magic = [b"cflx".as_slice(), &[1, 1]].concat();
                bytes.splice(..0, magic);
                Raw::connect(&channel).await
            }
            _ => {
                let (raw, welcome) = Raw::greet(&channel, "stranger", "a", case, 1).await;
                assert!(matches!(welcome, Opening::Welcome(_)));
                // Rule out the frame kind: the node would wait for the payload of a frame with a valid length.
                bytes[0] |= 2;
                raw
            }
        };
        let _ = raw.stream.write_all(&bytes).await;
        let _ = raw.stream.shutdown().await;
        raw.drain().await;
    }
    while a.inbox.try_recv().is_some() {}
    reach(&b, &mut a).await;
}

impl Raw {
    /// Reads and discards data until the connection ends.
    async fn drain(&mut self) {
        let mut sink = tokio::io::sink();
        let _ = timeout(PATIENCE, tokio::io::copy(&mut self.stream, &mut sink)).await.expect("the connection is ended");
    }
}

#[tokio::test]
async fn a_bad_header_closes_the_connection_before_buffering() {
    let (channel, mut a, b) = node_with_peer().await;
    for header in [[0, 0xff, 0xff, 0xff, 0xff], [4, 0, 0, 0, 0x10], [9, 1, 0, 0, 0]] {
        let (mut raw, _) = Raw::greet(&channel, "stranger", "a", 1, 1).await;
        raw.write(&header).await;
        raw.closed().await;
        until(&channel, "stranger", |status| !status.hears).await;
    }
    let too_long = (&b"cflx\x01\x01\xff\xff"[..], "at most 2048 bytes, but 65535 were announced");
    let stranger = (&b"GET / HTTP/1.1\r\n\r\n"[..], "the other side is not a conflux node");
    for (bytes, reason) in [too_long, stranger] {
        let mut raw = Raw::connect(&channel).await;
        raw.write(bytes).await;
        assert!(refusal(raw.opening().await).reason.contains(reason));
        raw.closed().await;
    }
    reach(&b, &mut a).await;
}

#[tokio::test]
async fn stalled_handshakes_do_not_block_other_peers() {
    let channel = bind(loopback()).await;
    let mut a = attach(&channel, "a").await;
    let mut silent = Vec::new();
    for number in 0..400 {
        let mut raw = Raw::connect(&channel).await;
        raw.write(&b"cflx\x01\x01\x20\x00"[..number % 9]).await;
        silent.push(raw);
    }
    let other = bind(loopback().peer("a", channel.local_address().to_string())).await;
    let b = attach(&other, "b").await;
    let begun = std::time::Instant::now();
    reach(&b, &mut a).await;
    assert!(begun.elapsed() < super::handshake::HANDSHAKE_TIME, "it waited for the others: {:?}", begun.elapsed());
    // All silent connections are eventually closed.
    for raw in &mut silent {
        raw.drain().await;
    }
}

#[tokio::test]
async fn a_dialer_cannot_send_listener_only_records() {
    let channel = bind(loopback()).await;
    let _a = attach(&channel, "a").await;
    for record in [Record::Ask(1), Record::Introduce(vec![("x".into(), "127.0.0.1:1".into())])] {
        let (mut raw, _) = Raw::greet(&channel, "stranger", "a", 1, 1).await;
        raw.write(&record.encode()).await;
        raw.closed().await;
        until(&channel, "stranger", |status| !status.hears).await;
    }
    assert_eq!(status(&channel, "x"), None);
}
