//! Writes a socket's updates, with the pings by which the page confirms them.

use std::pin::pin;
use std::time::Duration;

use axum::extract::ws::{Message, WebSocket};
use conflux::JsonNode;
use conflux::pages::Page;
use futures_util::future::poll_immediate;
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::socket::messages::SocketEnd;
use crate::socket::pace::FlowControl;
use crate::socket::parts::{self, PART_BYTES, UpdateParts};

/// A browser that takes longer than this to read one message is disconnected.
pub(super) const WRITE_TIME: Duration = Duration::from_secs(20);

/// The state of the messages to a page.
pub(super) struct SocketOutput {
    /// `None` for a page without the feature `flow`, which gets whole updates as fast as they can be written.
    pub(super) pace: Option<FlowControl>,
    may_deflate: bool,
    /// The rest of a large update.
    pub(super) parts: Option<Box<UpdateParts>>,
    /// The release of which the page knows.
    release: Option<u64>,
}

impl SocketOutput {
    pub(super) fn new(has_flow: bool, may_deflate: bool, release: Option<u64>) -> SocketOutput {
        SocketOutput { pace: has_flow.then(FlowControl::new), may_deflate, parts: None, release }
    }

    pub(super) async fn update(
        &mut self,
        socket: &mut WebSocket,
        page: &Page,
        node: &dyn JsonNode,
        release: Option<u64>,
        text: String,
    ) -> Result<(), SocketEnd> {
        // The page must learn of a deploy before it gets values that it may not understand.
        if self.pace.is_some() && self.release != release {
            Box::pin(self.ping(socket, node, release)).await?;
        }
        if let Some(pace) = self.pace.as_mut().filter(|_| text.len() > PART_BYTES) {
            pace.begin_parts();
            let (parts, took) = Box::pin(UpdateParts::of(text, self.may_deflate)).await.ok_or(SocketEnd::Gone)?;
            page.charge(took);
            self.parts = Some(Box::new(parts));
            return Ok(());
        }
        let needs_ping = self.pace.as_mut().is_some_and(|pace| pace.add_update(text.len()));
        send(socket, text).await?;
        if needs_ping { Box::pin(self.ping(socket, node, release)).await } else { Ok(()) }
    }

    pub(super) async fn part(&mut self, socket: &mut WebSocket, node: &dyn JsonNode) -> Result<(), SocketEnd> {
        let (Some(parts), Some(pace)) = (&mut self.parts, &mut self.pace) else { return Ok(()) };
        let (part, is_last) = parts.take();
        send(socket, part).await?;
        if is_last {
            pace.add_update(PART_BYTES);
            self.parts = None;
            send(socket, parts::END).await?;
        }
        self.ping(socket, node, self.release).await
    }

    pub(super) async fn ping(
        &mut self,
        socket: &mut WebSocket,
        node: &dyn JsonNode,
        release: Option<u64>,
    ) -> Result<(), SocketEnd> {
        let text = {
            let mut ping = json!({"type": "ping", "time": time(node)});
            if std::mem::replace(&mut self.release, release) != release {
                ping["release"] = json!(release.map(release_text));
            }
            ping.to_string()
        };
        if let Some(pace) = &mut self.pace {
            pace.add_ping(Instant::now());
        }
        send(socket, text).await
    }
}

pub(super) fn release_text(release: u64) -> String {
    format!("{release:016x}")
}

pub(super) fn time(node: &dyn JsonNode) -> Option<String> {
    node.time().map(|time| time.to_string())
}

pub(super) async fn send(socket: &mut WebSocket, message: impl Into<Message>) -> Result<(), SocketEnd> {
    let mut sending = pin!(socket.send(message.into()));
    // Most messages fit into the operating system's buffer, and need no timer.
    if let Some(sent) = poll_immediate(&mut sending).await {
        return sent.map_err(|_| SocketEnd::Gone);
    }
    Box::pin(timeout(WRITE_TIME, sending)).await.map_err(|_| SocketEnd::Stalled)?.map_err(|_| SocketEnd::Gone)
}
