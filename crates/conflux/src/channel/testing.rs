//! Test helpers for the channels that connect processes.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::{Attachment, Channel, contract};

pub(super) async fn attach(channel: &impl Channel, name: &str) -> Attachment {
    channel.attach(name.into()).await.expect("the name is free")
}

/// Sends probes until one arrives. Returns the other frames received in the meantime.
pub(super) async fn reach(from: &Attachment, to: &mut Attachment) -> Vec<Bytes> {
    static PROBES: AtomicU64 = AtomicU64::new(0);
    let mark = PROBES.fetch_add(1, Ordering::Relaxed).to_string();
    contract::settle(&from.port, to, &mark).await.into_iter().map(|message| message.frame).collect()
}
