//! The protocol layer above every channel: framing, checksums, limits, requests and responses, and large messages.
//!
//! A [`Wire`] wraps the [`Port`] of an attached node. It runs no task of its own: the node passes each message from its
//! inbox to [`Wire::accept`], and handles the [`Arrival`] that this may return. The wire matches responses to their
//! requests internally.
//!
//! ```
//! # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
//! use conflux::channel::{Channel, MemoryChannel};
//! use conflux::wire::{Head, Kind, Limits, Wire};
//!
//! let channel = MemoryChannel::new();
//! let mut a = channel.attach("a".into()).await?;
//! let mut b = channel.attach("b".into()).await?;
//! let (wire_a, wire_b) = (Wire::new(a.port, Limits::default()), Wire::new(b.port, Limits::default()));
//!
//! let head = Head { kind: Kind(7), group: 0, cluster: 0 };
//! let pending = wire_a.request(&"b".into(), head, "ping".into());
//!
//! let arrival = wire_b.accept(b.inbox.recv().await.unwrap())?.unwrap();
//! assert_eq!((arrival.head, &*arrival.body), (head, &b"ping"[..]));
//! arrival.reply.unwrap().send("pong".into());
//!
//! assert!(wire_a.accept(a.inbox.recv().await.unwrap())?.is_none());
//! assert_eq!(pending.await?, "pong");
//! # Ok::<_, Box<dyn std::error::Error>>(()) }).unwrap();
//! ```
//!
//! Like the channel, the wire is best effort: a one-way message may be lost or duplicated, and an unanswered request
//! waits until its caller gives up. A message that does arrive is exactly what was sent.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use conflux_core::Random;

use crate::channel::lock::lock;
use crate::channel::{ChannelMetrics, Message, Name, Port, Trouble};

mod assembly;
mod frame;
pub(crate) mod kind;
mod limits;
mod request;
mod stats;

pub use frame::{Frame, FrameError, HEADER_BYTES, Head, Kind, Role, VERSION};
pub use limits::{Limits, LimitsError};
pub use request::{Pending, REFUSAL_BYTES_MAX, RequestError};
pub use stats::Stats;

use assembly::{Assembly, ChunkOutcome};
use request::Requests;

/// Sends and receives one node's messages over a channel, adding checksums, chunking, and the matching of responses to
/// requests. Clones share the same state.
#[derive(Clone)]
pub struct Wire {
    shared: Arc<WireState>,
}

/// A complete incoming request or one-way message, which the node must handle.
#[derive(Debug)]
pub struct Arrival {
    /// The sender.
    pub from: Name,
    /// The message's metadata.
    pub head: Head,
    /// The message's contents.
    pub body: Bytes,
    /// The handle for answering, if the message is a request.
    pub reply: Option<Reply>,
}

/// A handle for answering a request.
///
/// Dropping it sends nothing. The requester then times out, as if the answer had been lost, and so never mistakes an
/// internal failure for a deliberate refusal.
#[must_use = "the asker waits until its timeout"]
pub struct Reply {
    wire: Wire,
    to: Name,
    head: Head,
    id: u64,
}

/// The part of a [`Wire`] that its clones share.
struct WireState {
    port: Arc<dyn Port>,
    limits: Limits,
    next_id: AtomicU64,
    /// The fingerprint of the application's data types, sent as `Head::group` when the caller leaves that at 0.
    group: AtomicU32,
    requests: Arc<Requests>,
    assembly: Mutex<Assembly>,
    /// The counts of refused and dropped data. `Wire::stats` fills in the fields about reassembly and pending requests.
    counted: Mutex<Stats>,
    closed: AtomicBool,
}

impl Wire {
    /// Creates a wire that sends through `port`. Message ids start at 0; a node that may restart under the same name
    /// should use [`seeded`](Self::seeded).
    ///
    /// # Panics
    /// If the limits do not pass [`Limits::check`].
    pub fn new(port: Arc<dyn Port>, limits: Limits) -> Wire {
        Self::starting_at(port, limits, 0)
    }

    /// Creates a wire that sends through `port`, with the first message id derived from `seed`.
    ///
    /// A node that restarts under the same name should use a new seed each time. An answer still in flight to the
    /// earlier node is then not mistaken for an answer to the new one.
    ///
    /// # Panics
    /// If the limits do not pass [`Limits::check`].
    pub fn seeded(port: Arc<dyn Port>, limits: Limits, seed: u64) -> Wire {
        Self::starting_at(port, limits, Random::new(seed).next_u64())
    }

    fn starting_at(port: Arc<dyn Port>, limits: Limits, first_id: u64) -> Wire {
        if let Err(error) = limits.check() {
            panic!("{error}");
        }
        let shared = WireState {
            port,
            limits,
            next_id: AtomicU64::new(first_id),
            group: AtomicU32::new(0),
            requests: Arc::new(Requests::new(limits.requests_max)),
            assembly: Mutex::new(Assembly::new(limits)),
            counted: Mutex::default(),
            closed: AtomicBool::new(false),
        };
        Wire { shared: Arc::new(shared) }
    }

    /// Sets the fingerprint of the application's data types. Later messages carry it if their `Head::group` is 0.
    pub(crate) fn set_group(&self, group: u32) {
        self.shared.group.store(group, Ordering::Relaxed);
    }

    /// The name under which the node is attached.
    pub fn name(&self) -> &Name {
        self.shared.port.name()
    }

    /// Sends a one-way message. A body over the limit is not sent, and is counted in [`Stats::unsent_too_large`].
    pub fn post(&self, to: &Name, head: Head, body: Bytes) {
        let id = self.shared.take_id();
        self.shared.send(Some(to), Role::Post, head, id, body);
    }

    /// Sends a one-way message to every other node. A body over the limit is not sent, but is counted.
    pub fn broadcast(&self, head: Head, body: Bytes) {
        let id = self.shared.take_id();
        self.shared.send(None, Role::Post, head, id, body);
    }

    /// Sends a request to one node, which may be this one.
    ///
    /// The request is sent before this returns, whether or not the answer is awaited. Dropping the [`Pending`] abandons
    /// the request. There is no timeout: the caller must add its own.
    pub fn request(&self, to: &Name, head: Head, body: Bytes) -> Pending {
        let len = body.len();
        let limit = self.shared.limits.message_bytes_max;
        if len > limit {
            lock(&self.shared.counted).unsent_too_large += 1;
            return Pending::failed(RequestError::TooLarge { len, limit });
        }
        let id = self.shared.take_id();
        match self.shared.requests.begin(id, to.clone()) {
            Err(error) => Pending::failed(error),
            Ok(answer) => {
                self.shared.send(Some(to), Role::Request, head, id, body);
                Pending::waiting(id, answer, Arc::downgrade(&self.shared.requests))
            }
        }
    }

    /// Processes one frame from the inbox. Returns the message if the frame completes a request or a one-way message. A
    /// response goes to its pending request instead.
    ///
    /// An error means that the sender is broken, hostile, or of another version. The frame was dropped and counted, and
    /// the caller need not do anything.
    pub fn accept(&self, message: Message) -> Result<Option<Arrival>, FrameError> {
        let Message { from, frame } = message;
        let shared = &self.shared;
        if shared.closed.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let accepted = Frame::decode(frame, &shared.limits).and_then(|frame| shared.assemble(&from, frame));
        let Some(whole) = accepted.inspect_err(|error| lock(&shared.counted).count_refused(error))? else {
            return Ok(None);
        };
        let head = whole.head;
        let body = whole.payload;
        let reply = match whole.role {
            Role::Post => None,
            Role::Request => Some(Reply { wire: self.clone(), to: from.clone(), head, id: whole.id }),
            Role::Response | Role::Refusal => {
                let refused = whole.role == Role::Refusal;
                let answer = if refused { Err(RequestError::refused(&body)) } else { Ok(body) };
                if !shared.requests.end(whole.id, &from, answer) {
                    lock(&shared.counted).unexpected_answers += 1;
                }
                return Ok(None);
            }
        };
        Ok(Some(Arrival { from, head, body, reply }))
    }

    /// Whether a message is a single-chunk answer, which [`accept`](Self::accept) hands directly to its request.
    pub(crate) fn is_whole_answer(message: &Message) -> bool {
        Frame::is_whole_answer(&message.frame)
    }

    /// Returns the message's kind if this frame is one chunk of a larger message, and `None` otherwise.
    pub(crate) fn kind_of_chunk(message: &Message) -> Option<Kind> {
        Frame::kind_of_chunk(&message.frame)
    }

    /// Detaches the node from the channel, fails every pending request with [`RequestError::Closed`], and drops
    /// partially received messages. Later requests fail immediately, and later sends and accepts do nothing.
    pub fn close(&self) {
        self.shared.closed.store(true, Ordering::Relaxed);
        self.shared.port.close();
        self.shared.requests.close();
        lock(&self.shared.assembly).close();
    }

    /// Returns whether the node `to` is currently reachable, as far as the channel knows.
    pub(crate) fn reaches(&self, to: &Name) -> bool {
        self.shared.port.reaches(to)
    }

    /// The known reasons why frames cannot be sent or received.
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        self.shared.port.troubles()
    }

    /// Returns the counters of the underlying channel's connections.
    pub fn channel_metrics(&self) -> ChannelMetrics {
        self.shared.port.metrics()
    }

    /// Returns the counts of refused and dropped data, and the amounts currently held.
    pub fn stats(&self) -> Stats {
        let mut stats = lock(&self.shared.counted).clone();
        let assembly = lock(&self.shared.assembly);
        stats.partials = assembly.len();
        stats.partial_bytes = assembly.bytes_held();
        stats.partials_abandoned = assembly.abandoned();
        drop(assembly);
        stats.requests_pending = self.shared.requests.len();
        stats
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wire").field("name", self.name()).field("stats", &self.stats()).finish_non_exhaustive()
    }
}

impl Reply {
    /// Sends the answer. An answer over the size limit is replaced by a refusal that says so.
    pub fn send(self, body: Bytes) {
        let len = body.len();
        let limit = self.wire.shared.limits.message_bytes_max;
        if len > limit {
            lock(&self.wire.shared.counted).unsent_too_large += 1;
            let advice = "ask for less, or raise message_bytes_max on all nodes";
            self.refuse(&format!("the answer has {len} bytes, over the limit of {limit}: {advice}"));
            return;
        }
        self.wire.shared.send(Some(&self.to), Role::Response, self.head, self.id, body);
    }

    /// Refuses the request with a human-readable reason, truncated to [`REFUSAL_BYTES_MAX`].
    pub fn refuse(self, message: &str) {
        let limit = REFUSAL_BYTES_MAX.min(self.wire.shared.limits.message_bytes_max);
        let message = &message[..message.floor_char_boundary(limit)];
        let body = Bytes::copy_from_slice(message.as_bytes());
        self.wire.shared.send(Some(&self.to), Role::Refusal, self.head, self.id, body);
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply")
            .field("to", &self.to)
            .field("head", &self.head)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl WireState {
    fn take_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a message in as many frames as it needs. Broadcasts it if `to` is `None`.
    fn send(&self, to: Option<&Name>, role: Role, head: Head, id: u64, body: Bytes) {
        let limit = self.limits.message_bytes_max;
        if body.len() > limit {
            lock(&self.counted).unsent_too_large += 1;
            tracing::warn!(
                len = body.len(),
                limit,
                kind = head.kind.0,
                "a message was dropped because it exceeds message_bytes_max"
            );
            return;
        }
        let group = if head.group == 0 { self.group.load(Ordering::Relaxed) } else { head.group };
        let head = Head { group, ..head };
        let total = body.len() as u64;
        // An empty body is one empty chunk.
        let count = body.len().div_ceil(self.limits.chunk_bytes).max(1);
        let count = u32::try_from(count).expect("Limits::check bounds the chunks of a message");
        let body_checksum = if count == 1 { 0 } else { crc32fast::hash(&body) };
        let mut rest = body;
        for index in 0..count {
            let payload = rest.split_to(rest.len().min(self.limits.chunk_bytes));
            let frame = Frame { head, role, id, index, count, total, body_checksum, payload }.encode();
            match to {
                Some(to) => self.port.send(to, frame),
                None => self.port.broadcast(frame),
            }
        }
    }

    /// Adds a frame to the earlier chunks of its message. Returns the message as one frame once it is complete.
    fn assemble(&self, from: &Name, frame: Frame) -> Result<Option<Frame>, FrameError> {
        if frame.count == 1 {
            return Ok(Some(frame));
        }
        // Do not buffer chunks of an answer that no request is waiting for.
        if frame.role.is_answer() && !self.requests.expects(frame.id, from) {
            lock(&self.counted).unexpected_answers += 1;
            return Ok(None);
        }
        match lock(&self.assembly).add(from, frame)? {
            ChunkOutcome::Whole(whole) => Ok(Some(whole)),
            ChunkOutcome::Partial => Ok(None),
            ChunkOutcome::Gap => {
                lock(&self.counted).gaps += 1;
                Ok(None)
            }
        }
    }
}

#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod tests;
