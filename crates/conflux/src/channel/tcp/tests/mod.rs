use std::time::Duration;

use bytes::Bytes;
use conflux_testkit::{PATIENCE, free_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::layout::{Hello, OPENING_HEADER_BYTES, Opening, Record, Records};
use super::*;
use crate::channel::testing::{attach, reach};

mod contract;
mod hostile;
mod keys;
mod reconnects;
mod refusals;
mod secured;

fn loopback() -> TcpOptions {
    TcpOptions::new("127.0.0.1:0")
}

/// Options with a port that stays free after the channel has closed. The system may reassign a port that it has chosen.
fn reserved() -> TcpOptions {
    TcpOptions::new(free_address())
}

/// Keep-alive times short enough for tests, and long enough for a busy machine.
fn short_keep_alive() -> TcpOptions {
    loopback().keep_alive(Duration::from_millis(100), Duration::from_millis(500))
}

async fn bind(options: TcpOptions) -> TcpChannel {
    TcpChannel::bind(options).await.expect("the options are good")
}

/// Two nodes that know each other.
async fn pair(options: fn() -> TcpOptions) -> ((TcpChannel, Attachment), (TcpChannel, Attachment)) {
    let a = bind(options()).await;
    let b = bind(options()).await;
    a.set_peer("b", b.local_address().to_string()).expect("it is good");
    b.set_peer("a", a.local_address().to_string()).expect("it is good");
    let node_a = attach(&a, "a").await;
    let node_b = attach(&b, "b").await;
    ((a, node_a), (b, node_b))
}

fn status(channel: &TcpChannel, peer: &str) -> Option<PeerStatus> {
    channel.peers().into_iter().find(|status| &*status.name == peer)
}

/// Waits until the status of a peer satisfies `wanted`.
async fn until(channel: &TcpChannel, peer: &str, wanted: impl Fn(&PeerStatus) -> bool) -> PeerStatus {
    let status = conflux_testkit::until(|| status(channel, peer), |status| status.as_ref().is_some_and(&wanted)).await;
    status.expect("it was wanted")
}

async fn trouble(channel: &TcpChannel, peer: &str, part: &str) -> String {
    let has = |status: &PeerStatus| status.trouble.as_ref().is_some_and(|trouble| trouble.contains(part));
    until(channel, peer, has).await.trouble.expect("it was looked at")
}

/// The remote end of a connection, driven directly by the test.
struct Raw {
    stream: TcpStream,
    records: Records,
}

impl Raw {
    async fn connect(channel: &TcpChannel) -> Raw {
        Raw::of(TcpStream::connect(channel.local_address()).await.expect("it listens"))
    }

    fn of(stream: TcpStream) -> Raw {
        Raw { stream, records: Records::new() }
    }

    /// Connects as a node.
    async fn greet(channel: &TcpChannel, from: &str, to: &str, life: u64, number: u64) -> (Raw, Opening) {
        let mut raw = Raw::connect(channel).await;
        let address = "127.0.0.1:1".into();
        let hello = Hello { life, number, from: from.into(), to: to.into(), address };
        let key = channel.shared.options.key.as_ref();
        proof::send_hello(&mut raw.stream, key, hello).await.expect("the keys are the same");
        let opening = raw.opening().await;
        (raw, opening)
    }

    /// Receives the hello of a node that has the user's key.
    async fn hello(&mut self) -> Hello {
        let key = ClusterKey::of_user().expect("the user has a key");
        proof::receive_hello(&mut self.stream, Some(&key)).await.expect("the keys are the same")
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the other side reads");
    }

    async fn frame(&mut self, frame: &'static str) {
        self.write(&Record::Frame(frame.into()).encode()).await;
    }

    async fn opening(&mut self) -> Opening {
        let reading = async {
            let mut header = [0; OPENING_HEADER_BYTES];
            self.stream.read_exact(&mut header).await.expect("an opening");
            let mut body = vec![0; Opening::body_len(header).expect("a good header")];
            self.stream.read_exact(&mut body).await.expect("the rest of the opening");
            Opening::decode(header, &body).expect("a good opening")
        };
        timeout(PATIENCE, reading).await.expect("it is answered")
    }

    /// The next record that is not a keep-alive.
    async fn record(&mut self) -> Option<Record> {
        let reading = async {
            loop {
                while let Some(record) = self.records.take().expect("a good record") {
                    if record != Record::Beat {
                        return Some(record);
                    }
                }
                match self.stream.read_buf(self.records.room()).await {
                    Ok(0) | Err(_) => return None,
                    Ok(_) => {}
                }
            }
        };
        timeout(PATIENCE, reading).await.expect("it says something or closes")
    }

    /// Waits until the other side closes.
    async fn closed(&mut self) {
        while self.record().await.is_some() {}
    }
}

fn refusal(opening: Opening) -> super::layout::Refusal {
    match opening {
        Opening::Refusal(refusal) => refusal,
        other => panic!("no refusal: {other:?}"),
    }
}

#[tokio::test]
async fn a_late_node_discovers_all_peers_through_one() {
    let ((channel_a, mut a), (channel_b, mut b)) = pair(loopback).await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    let channel_c = bind(loopback().peer("a", channel_a.local_address().to_string())).await;
    let mut c = attach(&channel_c, "c").await;
    until(&channel_b, "c", |status| status.sends && status.hears && status.learned).await;
    until(&channel_c, "b", |status| status.sends && status.hears && status.learned).await;
    until(&channel_a, "c", |status| status.sends && status.hears && status.learned).await;
    c.port.broadcast("from c".into());
    assert_eq!(a.inbox.recv().await.expect("it is attached").frame, "from c");
    assert_eq!(b.inbox.recv().await.expect("it is attached").frame, "from c");
    b.port.broadcast("from b".into());
    assert_eq!(c.inbox.recv().await.expect("it is attached").frame, "from b");
}

#[tokio::test]
async fn learned_peers_are_bounded_and_idle_ones_evicted() {
    let channel = bind(loopback().learned_max(2)).await;
    let _a = attach(&channel, "a").await;
    let (b, welcome) = Raw::greet(&channel, "b", "a", 1, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    let (_c, welcome) = Raw::greet(&channel, "c", "a", 1, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    let (_, refused) = Raw::greet(&channel, "d", "a", 1, 1).await;
    assert_eq!(
        refusal(refused).reason,
        "\"a\" already knows 2 nodes besides those in its options, and accepts no more"
    );
    drop(b);
    until(&channel, "b", |status| !status.hears).await;
    let (_d, welcome) = Raw::greet(&channel, "d", "a", 1, 1).await;
    assert!(matches!(welcome, Opening::Welcome(_)));
    assert_eq!(status(&channel, "b"), None);
}

#[tokio::test]
async fn a_channel_serves_one_node_and_is_closed_once() {
    let channel = bind(reserved()).await;
    let a = attach(&channel, "a").await;
    let other = channel.attach("b".into()).await.err().expect("there is one");
    assert!(other.to_string().contains("\"a\" is already attached to it"), "{other}");
    drop(a);
    let mut b = attach(&channel, "b").await;
    let address = channel.local_address();
    channel.close().await;
    channel.close().await;
    assert!(b.inbox.recv().await.is_none());
    assert!(matches!(channel.attach("b".into()).await, Err(ChannelError::Closed)));
    // The port is free.
    bind(TcpOptions::new(address.to_string())).await;
}

#[tokio::test]
async fn queued_frames_are_sent_before_closing() {
    let ((channel_a, mut a), (_channel_b, mut b)) = pair(loopback).await;
    reach(&a, &mut b).await;
    reach(&b, &mut a).await;
    for number in 0..2000 {
        a.port.send(b.port.name(), Bytes::from(vec![(number % 256) as u8; 1000]));
    }
    channel_a.close().await;
    for number in 0..2000 {
        let message = timeout(PATIENCE, b.inbox.recv()).await.expect("it comes").expect("it is attached");
        assert_eq!(message.frame[0], (number % 256) as u8);
    }
}

#[tokio::test]
async fn an_address_in_use_is_reported() {
    let taken = bind(loopback()).await;
    let error = TcpChannel::bind(TcpOptions::new(taken.local_address().to_string())).await.expect_err("it is taken");
    let expected = format!("cannot listen at {}: ", taken.local_address());
    assert!(error.to_string().starts_with(&expected), "{error}");
    assert!(error.to_string().ends_with("another process listens there: stop it, or choose another port"), "{error}");
}

#[tokio::test]
async fn listening_beyond_loopback_requires_certificates() {
    for address in ["0.0.0.0:0", "[::]:0"] {
        let error = TcpChannel::bind(TcpOptions::new(address)).await.expect_err("others could connect").to_string();
        for way_out in ["--tls-cert", "conflux tls init", "--insecure", "127.0.0.1"] {
            assert!(error.contains(way_out), "{error}");
        }
    }
    let channel = bind(TcpOptions::new("0.0.0.0:0").insecure(true)).await;
    // The node advertises `:PORT`, and is dialled back at the IP address that it connected from.
    let other = bind(loopback().insecure(true)).await;
    channel.set_peer("b", other.local_address().to_string()).expect("it is good");
    let _a = attach(&channel, "a").await;
    let mut b = attach(&other, "b").await;
    let learned = until(&other, "a", |status| status.sends).await;
    assert_eq!(learned.address, format!("127.0.0.1:{}", channel.local_address().port()));
    assert!(b.inbox.try_recv().is_none());
}
