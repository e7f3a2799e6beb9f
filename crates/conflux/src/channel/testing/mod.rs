//! Test helpers for the channels that connect processes.

#[cfg(any(feature = "tcp", feature = "redis"))]
pub(crate) mod ports;

use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::{Attachment, Channel, contract};

/// A timeout long enough for any of these tests on a slow machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

pub(super) async fn attach(channel: &impl Channel, name: &str) -> Attachment {
    channel.attach(name.into()).await.expect("the name is free")
}

/// Sends probes until one arrives. Returns the other frames received in the meantime.
pub(super) async fn reach(from: &Attachment, to: &mut Attachment) -> Vec<Bytes> {
    static PROBES: AtomicU64 = AtomicU64::new(0);
    let mark = PROBES.fetch_add(1, Ordering::Relaxed).to_string();
    contract::settle(&from.port, to, &mark).await.into_iter().map(|message| message.frame).collect()
}

/// Polls `read` until its result satisfies `wanted`.
pub(super) async fn until<T: Debug>(read: impl Fn() -> T, wanted: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let seen = read();
        if wanted(&seen) {
            return seen;
        }
        assert!(Instant::now() < deadline, "it did not come to that: {seen:?}");
        sleep(Duration::from_millis(2)).await;
    }
}
