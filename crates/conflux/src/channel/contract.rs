//! The contract that every [`Channel`] must satisfy, as checks to call from its tests.
//!
//! Each check takes a factory that returns a fresh channel, with no attached nodes and no traffic from other checks. A
//! check panics with a description of the violation. [`all`] runs every check. The checks must run inside a tokio
//! runtime.
//!
//! A channel may lose any frame, so the checks resend until a frame arrives, up to a limit. If a channel needs a
//! separate value for each node (such as a TCP endpoint), wrap those values in one [`Channel`] that creates an endpoint
//! for each name.
//!
//! ```
//! use std::sync::Arc;
//! use conflux::channel::{Channel, MemoryChannel, contract};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(
//! contract::all(async || Arc::new(MemoryChannel::new()) as Arc<dyn Channel>)
//! # );
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::time::timeout;

use super::{Attachment, Channel, ChannelError, FRAME_BYTES_MIN, Message, NAME_BYTES_MAX, Name, Port};

/// How long to wait for a frame before resending it.
const AGAIN: Duration = Duration::from_millis(100);
/// The number of attempts after which the channel is considered broken.
const ATTEMPTS: usize = 100;

/// Runs every check, each on a fresh channel.
pub async fn all(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    keeps_order(&fresh).await;
    delivers_to_itself(&fresh).await;
    broadcasts_to_all_others(&fresh).await;
    keeps_messages_apart(&fresh).await;
    reconnects(&fresh).await;
    closes(&fresh).await;
    refuses_a_taken_name(&fresh).await;
    refuses_bad_names(&fresh).await;
    carries_large_frames(&fresh).await;
    takes_many_senders(&fresh).await;
}

/// Defines a module with one test per check. `$fresh` returns a channel.
#[cfg(test)]
macro_rules! test_each_check {
    ($module:ident, $fresh:ident) => {
        $crate::channel::contract::test_each_check! {
            $module, $fresh:
            keeps_order
            delivers_to_itself
            broadcasts_to_all_others
            keeps_messages_apart
            reconnects
            closes
            refuses_a_taken_name
            refuses_bad_names
            carries_large_frames
            takes_many_senders
        }
    };
    ($module:ident, $fresh:ident: $($check:ident)*) => {
        mod $module {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
            async fn $check() {
                let channel = super::$fresh().await;
                $crate::channel::contract::$check(async || channel.clone()).await;
            })*
        }
    };
}

#[cfg(test)]
pub(crate) use test_each_check;

/// Checks that frames from one node to another, unless lost, arrive in order, once, and under the sender's name.
pub async fn keeps_order(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    settle(&a.port, &mut b, "before").await;
    for number in 0..1000 {
        a.port.send(b.port.name(), numbered(number));
    }
    let received = settle(&a.port, &mut b, "after").await;
    assert!(!received.is_empty(), "none of 1000 messages on a live link arrived");
    assert_in_order(&received);
    assert!(
        received.iter().all(|message| message.from == *a.port.name()),
        "a message arrived under another node's name"
    );
}

/// Checks that a node can send to itself.
pub async fn delivers_to_itself(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut a = attach(&channel, "a").await;
    settle(&a.port.clone(), &mut a, "itself").await;
}

/// Checks that a broadcast reaches every node except the sender, in order with the sender's other frames.
pub async fn broadcasts_to_all_others(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut a = attach(&channel, "a").await;
    let mut others = vec![attach(&channel, "b").await, attach(&channel, "c").await, attach(&channel, "d").await];
    for other in &mut others {
        settle(&a.port, other, "before").await;
    }
    let mut received = vec![Vec::new(); others.len()];
    for attempt in 0.. {
        assert!(attempt < ATTEMPTS, "a broadcast did not reach every other node in {ATTEMPTS} attempts");
        a.port.broadcast(numbered(attempt as u32));
        for (other, received) in others.iter_mut().zip(&mut received) {
            received.extend(settle(&a.port, other, &format!("after {attempt}")).await);
        }
        if received.iter().all(|received| !received.is_empty()) {
            break;
        }
    }
    for received in &received {
        assert_in_order(received);
        assert!(
            received.iter().all(|message| message.from == *a.port.name()),
            "a broadcast arrived under another name"
        );
    }
    let received = settle(&a.port.clone(), &mut a, "itself").await;
    assert!(received.is_empty(), "a node heard its own broadcast: {received:?}");
}

/// Checks that a node receives no message addressed to another node.
pub async fn keeps_messages_apart(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    // Two names must not be confused when one is a prefix of the other.
    let mut c = attach(&channel, "bc").await;
    settle(&a.port, &mut b, "before").await;
    settle(&a.port, &mut c, "before").await;
    for number in 0..100 {
        a.port.send(b.port.name(), numbered(number));
        a.port.send(&"nobody".into(), numbered(number));
    }
    settle(&a.port, &mut b, "after").await;
    let received = settle(&a.port, &mut c, "after").await;
    assert!(received.is_empty(), "a node received a message addressed to another node: {received:?}");
    let received = settle(&a.port.clone(), &mut a, "after").await;
    assert!(received.is_empty(), "the sender received a message addressed to another node: {received:?}");
}

/// Checks that a name can be reused, for sending and receiving, after its node was closed or dropped.
pub async fn reconnects(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut a = attach(&channel, "a").await;
    for round in 0..3 {
        let mut b = attach(&channel, "b").await;
        settle(&a.port, &mut b, &format!("to b, round {round}")).await;
        settle(&b.port, &mut a, &format!("to a, round {round}")).await;
        if round % 2 == 0 {
            b.port.close();
        }
    }
}

/// Checks that a closed node's inbox ends once drained, that its sends do nothing, and that sends to it are harmless.
pub async fn closes(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    settle(&a.port, &mut b, "before").await;
    settle(&b.port, &mut a, "before").await;
    for number in 0..10 {
        a.port.send(b.port.name(), numbered(number));
    }
    b.port.close();
    b.port.close();
    let mut drained = Vec::new();
    loop {
        match timeout(AGAIN * ATTEMPTS as u32, b.inbox.recv()).await {
            Ok(Some(message)) => drained.push(message),
            Ok(None) => break,
            Err(_) => panic!("the inbox of a closed node did not end"),
        }
    }
    drained.retain(|message| !is_probe(&message.frame));
    assert_in_order(&drained);
    assert!(b.inbox.recv().await.is_none(), "an inbox delivered a message after it had ended");

    b.port.send(a.port.name(), numbered(0));
    b.port.broadcast(numbered(1));
    a.port.send(b.port.name(), numbered(2));
    a.port.broadcast(numbered(3));
    let c = attach(&channel, "c").await;
    let received = settle(&c.port, &mut a, "after").await;
    assert!(received.is_empty(), "a closed node was heard: {received:?}");
    assert!(b.inbox.try_recv().is_none(), "a closed node heard something");
}

/// Checks that a second node with the same name is refused, and that the first keeps working.
pub async fn refuses_a_taken_name(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    settle(&a.port, &mut b, "before").await;
    match channel.attach("b".into()).await {
        Err(ChannelError::NameTaken { name }) => assert_eq!(&*name, "b"),
        Err(other) => panic!("a taken name was refused with another error: {other}"),
        Ok(_) => panic!("two nodes were attached under one name"),
    }
    settle(&a.port, &mut b, "after").await;
}

/// Checks that empty and overlong names are refused, and that the longest allowed name works.
pub async fn refuses_bad_names(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    for bad in [String::new(), "n".repeat(NAME_BYTES_MAX + 1)] {
        match channel.attach(bad.as_str().into()).await {
            Err(ChannelError::BadName { len }) => assert_eq!(len, bad.len()),
            Err(other) => panic!("a name of {} bytes was refused with another error: {other}", bad.len()),
            Ok(_) => panic!("a name of {} bytes was attached", bad.len()),
        }
    }
    let mut a = attach(&channel, "a").await;
    // A name can be any string, so include a non-ASCII letter, a space and common separators.
    let longest = format!("{}é /:*\n", "n".repeat(NAME_BYTES_MAX - 7));
    let b = attach(&channel, &longest).await;
    settle(&b.port, &mut a, "from a long name").await;
}

/// Checks that frames of any size up to [`FRAME_BYTES_MIN`] arrive intact.
pub async fn carries_large_frames(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let a = attach(&channel, "a").await;
    let mut b = attach(&channel, "b").await;
    settle(&a.port, &mut b, "before").await;
    for len in [0, 1, 4096, 65_535, 65_536, FRAME_BYTES_MIN - 1, FRAME_BYTES_MIN] {
        let frame = patterned(len);
        let mut attempt = 0;
        loop {
            assert!(attempt < ATTEMPTS, "a frame of {len} bytes did not arrive in {ATTEMPTS} attempts");
            a.port.send(b.port.name(), frame.clone());
            let received = settle(&a.port, &mut b, &format!("{len}, attempt {attempt}")).await;
            assert!(received.iter().all(|message| message.frame == frame), "a frame of {len} bytes arrived changed");
            if !received.is_empty() {
                break;
            }
            attempt += 1;
        }
    }
}

/// Checks that, when many nodes send to one concurrently, each sender's messages arrive in order and under its name.
#[expect(clippy::disallowed_methods, reason = "the tasks of a test")]
pub async fn takes_many_senders(fresh: impl AsyncFn() -> Arc<dyn Channel>) {
    let channel = fresh().await;
    let mut hub = attach(&channel, "hub").await;
    let mut senders = Vec::new();
    for number in 0..8 {
        let sender = attach(&channel, &format!("sender {number}")).await;
        settle(&sender.port, &mut hub, "before").await;
        senders.push(sender);
    }
    let tasks: Vec<_> = senders
        .iter()
        .map(|sender| {
            let port = sender.port.clone();
            let to = hub.port.name().clone();
            tokio::spawn(async move {
                for number in 0..200 {
                    port.send(&to, numbered(number));
                    tokio::task::yield_now().await;
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("a sender panicked");
    }
    let mut received = Vec::new();
    for sender in &senders {
        received.extend(settle(&sender.port, &mut hub, "after").await);
    }
    for sender in &senders {
        let name = sender.port.name();
        let own: Vec<_> = received.iter().filter(|message| message.from == *name).cloned().collect();
        assert!(!own.is_empty(), "none of the 200 messages of {name:?} arrived");
        assert_in_order(&own);
    }
}

async fn attach(channel: &Arc<dyn Channel>, name: &str) -> Attachment {
    match channel.attach(Name::from(name)).await {
        Ok(attachment) => attachment,
        Err(error) => panic!("{name:?} could not be attached: {error}"),
    }
}

/// Sends a probe frame, labelled with `mark`, until `to` receives it. Returns the other messages that `to` received in
/// the meantime. Links are ordered, so every earlier frame on this link has then been either received or lost.
pub(super) async fn settle(from: &Arc<dyn Port>, to: &mut Attachment, mark: &str) -> Vec<Message> {
    let mut received = Vec::new();
    let probe = Bytes::from(format!("{PROBE}{mark} from {:?}", from.name()));
    for _ in 0..ATTEMPTS {
        from.send(to.port.name(), probe.clone());
        while let Ok(message) = timeout(AGAIN, to.inbox.recv()).await {
            match message {
                None => panic!("the inbox of {:?} ended although it is attached", to.port.name()),
                Some(message) if message.frame == probe => return received,
                Some(message) if is_probe(&message.frame) => {}
                Some(message) => received.push(message),
            }
        }
    }
    panic!("{:?} heard nothing from {:?} in {ATTEMPTS} attempts ({mark})", to.port.name(), from.name());
}

/// The prefix of probe frames. Earlier probes may still arrive, and are skipped.
const PROBE: &str = "probe: ";

fn is_probe(frame: &Bytes) -> bool {
    frame.starts_with(PROBE.as_bytes())
}

fn numbered(number: u32) -> Bytes {
    let mut frame = BytesMut::from(&b"numbered "[..]);
    frame.put_u32(number);
    frame.freeze()
}

fn assert_in_order(received: &[Message]) {
    for pair in received.windows(2) {
        let [earlier, later] = pair else { unreachable!("windows of two") };
        // Frames from `numbered` have equal length and are big-endian, so they compare like their numbers.
        assert!(earlier.frame < later.frame, "out of order, or twice: {:?} then {:?}", earlier.frame, later.frame);
    }
}

fn patterned(len: usize) -> Bytes {
    // The period is not a power of two, so a lost or reordered piece changes the pattern.
    (0..len).map(|at| (at % 251) as u8).collect()
}
