//! Sends a large update in parts, so that a page on a slow link sees progress, and pings and renewals can pass.
//!
//! Each update is compressed by itself. A compressor for each socket, as in `permessage-deflate`, would take 300 KB.

use std::io::Write;
use std::time::{Duration, Instant};

use axum::extract::ws::Message;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use serde_json::json;
use tokio::sync::Semaphore;

/// The size of a part, which takes 0.7 s at 100 kbit/s. A smaller update is sent as it is.
pub(super) const PART_BYTES: usize = 8 << 10;

/// A larger update is compressed on another thread.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// The message that follows the last part.
pub(super) const END: &str = r#"{"type":"end"}"#;

/// The rest of an update.
pub(super) enum UpdateParts {
    Deflated(Bytes),
    Text { text: String, sent: usize },
}

impl UpdateParts {
    /// Also returns the time for compressing. Returns `None` if the runtime is shutting down.
    pub(super) async fn of(text: String, may_deflate: bool) -> Option<(UpdateParts, Duration)> {
        match text.len() {
            _ if !may_deflate => Some((UpdateParts::Text { text, sent: 0 }, Duration::ZERO)),
            ..=INLINE_BYTES_MAX => deflated(&text),
            _ => {
                static THREADS: Semaphore = Semaphore::const_new(4);
                let _thread = THREADS.acquire().await.ok()?;
                tokio::task::spawn_blocking(move || deflated(&text)).await.ok()?
            }
        }
    }

    /// Returns the next part, and whether it is the last.
    pub(super) fn take(&mut self) -> (Message, bool) {
        match self {
            UpdateParts::Deflated(rest) => {
                (Message::Binary(rest.split_to(rest.len().min(PART_BYTES))), rest.is_empty())
            }
            UpdateParts::Text { text, sent } => {
                let end = text.floor_char_boundary(*sent + PART_BYTES);
                let part = &text[std::mem::replace(sent, end)..end];
                (json!({"type": "part", "text": part}).to_string().into(), end == text.len())
            }
        }
    }
}

fn deflated(text: &str) -> Option<(UpdateParts, Duration)> {
    let begun = Instant::now();
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::new(2));
    encoder.write_all(text.as_bytes()).ok()?;
    Some((UpdateParts::Deflated(encoder.finish().ok()?.into()), begun.elapsed()))
}
