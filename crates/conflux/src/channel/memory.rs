//! A channel between nodes in one process, with fault injection for tests.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_core::future::BoxFuture;
use litemap::LiteMap;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::faults::{DelayedMessage, FaultCounts, Faults, Sent, Weather};
use super::inbox::{Deliver, Inbox, InboxLimits};
use super::{Attachment, Channel, ChannelError, Message, Name, Port, check_name};
use crate::channel::ChannelMetrics;

/// An in-memory channel: a hub that the nodes of one process attach to. Clones share the hub.
///
/// A send is one lookup and one push onto the receiver's queue. Faults can be set, changed and removed at any time.
/// They never affect frames that a node sends to itself. Each link derives its randomness from the seed, so the same
/// seed and the same sends on a link produce the same losses, duplicates and delays.
///
/// ```
/// # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
/// use conflux::channel::{Channel, MemoryChannel};
///
/// let channel = MemoryChannel::new();
/// let a = channel.attach("a".into()).await?;
/// let mut b = channel.attach("b".into()).await?;
///
/// a.port.send(&"b".into(), "hello".into());
/// assert_eq!(b.inbox.recv().await.unwrap().frame, "hello");
///
/// channel.partition(&[&["a"], &["b"]]);
/// a.port.send(&"b".into(), "lost".into());
/// channel.heal();
/// a.port.send(&"b".into(), "heard".into());
/// assert_eq!(b.inbox.recv().await.unwrap().frame, "heard");
/// # Ok::<_, conflux::channel::ChannelError>(()) }).unwrap();
/// ```
#[derive(Clone)]
pub struct MemoryChannel {
    hub: Arc<MemoryHub>,
}

impl MemoryChannel {
    /// Creates a hub with seed 0.
    pub fn new() -> Self {
        Self::seeded(0)
    }

    /// Creates a hub whose random faults are derived from `seed`.
    pub fn seeded(seed: u64) -> Self {
        let state = MemoryHubState {
            nodes: LiteMap::new(),
            attached: 0,
            calm: true,
            closed: false,
            pumped: false,
            weather: Weather::new(seed),
            tap: None,
        };
        MemoryChannel { hub: Arc::new(MemoryHub { state: RwLock::new(state), bell: Arc::new(Notify::new()) }) }
    }

    /// Partitions the nodes, replacing any earlier partition.
    ///
    /// Two nodes can communicate if some group lists both, so a node in two groups bridges them. Unlisted nodes form
    /// one additional group. Delayed messages that become due across the partition while it lasts are lost.
    pub fn partition<N: AsRef<str>>(&self, groups: &[&[N]]) {
        self.hub.change(|weather| weather.partition(groups));
    }

    /// Drops all frames from `from` to `to`, in that direction only. Cuts accumulate until [`heal`](Self::heal).
    pub fn cut(&self, from: &str, to: &str) {
        self.hub.change(|weather| {
            weather.cuts.insert((from.into(), to.into()));
        });
    }

    /// Adds a delay of `by` to every frame from `from` to `to`.
    ///
    /// # Panics
    /// Outside a tokio runtime, like [`set_faults`](Self::set_faults) with a delay.
    pub fn slow(&self, from: &str, to: &str, by: Duration) {
        self.hub.pump();
        self.hub.change(|weather| {
            weather.slow.insert((from.into(), to.into()), by);
        });
    }

    /// Limits the bandwidth from `from` to `to`. Each frame waits for the frames sent before it.
    ///
    /// # Panics
    /// If `bytes_per_second` is zero (use [cut](Self::cut) instead). Also outside a tokio runtime, like
    /// [`set_faults`](Self::set_faults) with a delay.
    pub fn narrow(&self, from: &str, to: &str, bytes_per_second: u64) {
        assert!(bytes_per_second > 0, "a link that lets nothing through is cut");
        self.hub.pump();
        self.hub.change(|weather| {
            weather.narrow.insert((from.into(), to.into()), bytes_per_second);
        });
    }

    /// Drops the frames in flight between two nodes, as if their connection had broken.
    pub fn reset(&self, one: &str, other: &str) {
        self.hub.change(|weather| weather.reset(&one.into(), &other.into()));
    }

    /// Detaches a node as if it had been killed without closing its port. Later sends from that port are ignored.
    pub fn detach(&self, name: &str) {
        let mut state = self.hub.write();
        let node = state.nodes.remove(name);
        if let Some(node) = &node {
            node.closed.store(true, Ordering::Relaxed);
        }
        drop(state);
        if let Some(node) = node {
            node.deliver.close();
        }
    }

    /// Calls `tap` with the sender, recipient, frame and outcome of every message between two different nodes: when it
    /// is sent and, if it is delayed, again when it arrives. Intended for simulations: it slows down all later sends.
    pub fn tap(&self, tap: impl Fn(&Name, &Name, &Bytes, Fate) + Send + Sync + 'static) {
        let mut state = self.hub.write();
        state.tap = Some(Arc::new(tap));
        state.calm = false;
    }

    /// Removes the partition, all cuts, and all per-link delays and bandwidth limits. The [`Faults`] are unchanged.
    pub fn heal(&self) {
        self.hub.change(Weather::heal);
    }

    /// Sets the random faults for future messages. Messages already in flight keep their due time.
    ///
    /// # Panics
    /// If a probability is not between 0 and 1, or if a delay is set outside a tokio runtime (a spawned task delivers
    /// delayed messages).
    pub fn set_faults(&self, faults: Faults) {
        faults.assert_valid();
        if faults.delays() {
            self.hub.pump();
        }
        self.hub.change(|weather| weather.faults = faults);
    }

    /// The number of messages affected by each fault so far.
    pub fn fault_counts(&self) -> FaultCounts {
        self.hub.read().weather.counts()
    }

    /// Like `fault_counts`, for the messages from `from` to `to` only.
    pub fn fault_counts_between(&self, from: &str, to: &str) -> FaultCounts {
        self.hub.read().weather.counts_between(&from.into(), &to.into())
    }

    /// Detaches every node and refuses further attachments.
    pub fn close(&self) {
        let mut state = self.hub.write();
        state.closed = true;
        let nodes = std::mem::take(&mut state.nodes);
        drop(state);
        for node in nodes.values() {
            node.deliver.close();
        }
    }
}

impl Default for MemoryChannel {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for MemoryChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.hub.read();
        f.debug_struct("MemoryChannel")
            .field("nodes", &state.nodes.keys().collect::<Vec<_>>())
            .field("calm", &state.calm)
            .field("closed", &state.closed)
            .finish()
    }
}

impl Channel for MemoryChannel {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(async move { self.hub.attach(name) })
    }
}

struct MemoryPort {
    name: Name,
    attachment: u64,
    hub: Arc<MemoryHub>,
    closed: Arc<AtomicBool>,
}

impl Port for MemoryPort {
    fn name(&self) -> &Name {
        &self.name
    }

    fn send(&self, to: &Name, frame: Bytes) {
        let state = self.hub.read();
        if state.calm {
            if let (true, Some(node)) = (self.is_open(), state.nodes.get(to)) {
                node.deliver.deliver(Message { from: self.name.clone(), frame });
            }
            return;
        }
        drop(state);
        self.hub.with_faults(|state| {
            if self.is_open() {
                state.send(&self.name, to, frame);
            }
        });
    }

    fn broadcast(&self, frame: Bytes) {
        let state = self.hub.read();
        if state.calm {
            if self.is_open() {
                for (_, node) in state.nodes.iter().filter(|(to, _)| **to != self.name) {
                    node.deliver.deliver(Message { from: self.name.clone(), frame: frame.clone() });
                }
            }
            return;
        }
        drop(state);
        self.hub.with_faults(|state| {
            if self.is_open() {
                let others: Vec<Name> = state.nodes.keys().filter(|to| **to != self.name).cloned().collect();
                for to in others {
                    state.send(&self.name, &to, frame.clone());
                }
            }
        });
    }

    fn reaches(&self, to: &Name) -> bool {
        self.hub.read().nodes.contains_key(to)
    }

    fn metrics(&self) -> ChannelMetrics {
        let state = self.hub.read();
        let own = state.nodes.get(&self.name).filter(|node| node.attachment == self.attachment);
        ChannelMetrics { inbox_lost: own.map_or(0, |node| node.deliver.lost()), ..ChannelMetrics::default() }
    }

    fn close(&self) {
        let mut state = self.hub.write();
        self.closed.store(true, Ordering::Relaxed);
        let own = state.nodes.get(&self.name).is_some_and(|node| node.attachment == self.attachment);
        let node = if own { state.nodes.remove(&self.name) } else { None };
        drop(state);
        if let Some(node) = node {
            node.deliver.close();
        }
    }
}

impl MemoryPort {
    fn is_open(&self) -> bool {
        // The caller holds the hub's lock, which provides the ordering.
        !self.closed.load(Ordering::Relaxed)
    }
}

impl Drop for MemoryPort {
    fn drop(&mut self) {
        self.close();
    }
}

/// The part of a [`MemoryChannel`] that its clones and ports share.
struct MemoryHub {
    state: RwLock<MemoryHubState>,
    /// Wakes the task that delivers delayed messages when the next due time changes or the hub is dropped.
    bell: Arc<Notify>,
}

/// The attached nodes, and the faults between them.
struct MemoryHubState {
    nodes: LiteMap<Name, AttachedNode>,
    /// How many times a node has attached. Used to give each attachment a unique id.
    attached: u64,
    /// Whether sends can skip fault injection: no fault is active, no message is delayed, and no `tap` callback is set.
    calm: bool,
    closed: bool,
    pumped: bool,
    weather: Weather,
    tap: Option<Arc<Tap>>,
}

type Tap = dyn Fn(&Name, &Name, &Bytes, Fate) + Send + Sync;

/// The outcome of a message, as reported by [`MemoryChannel::tap`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// Delivered immediately.
    Delivered,
    /// Delayed. It will arrive unless a later fault drops it.
    UnderWay,
    /// Lost when it was sent.
    Lost,
    /// Delivered after a delay.
    Arrived,
    /// Delayed, and the recipient detached before it arrived.
    Missed,
}

impl Fate {
    /// Whether this outcome is reported at send time. A delayed message is reported again when it arrives.
    #[must_use]
    pub fn is_sending(self) -> bool {
        matches!(self, Fate::Delivered | Fate::UnderWay | Fate::Lost)
    }
}

/// A node that is attached to the channel.
struct AttachedNode {
    attachment: u64,
    deliver: Deliver,
    /// Whether sends from the node's port are ignored. Set under the hub's write lock; read under its read lock.
    closed: Arc<AtomicBool>,
}

impl MemoryHub {
    fn attach(self: &Arc<Self>, name: Name) -> Result<Attachment, ChannelError> {
        check_name(&name)?;
        let mut state = self.write();
        if state.closed {
            return Err(ChannelError::Closed);
        }
        if state.nodes.contains_key(&name) {
            return Err(ChannelError::NameTaken { name });
        }
        let (deliver, inbox) = Inbox::new(InboxLimits::default());
        state.attached += 1;
        let attachment = state.attached;
        let closed = Arc::new(AtomicBool::new(false));
        state.nodes.insert(name.clone(), AttachedNode { attachment, deliver, closed: closed.clone() });
        drop(state);
        let port = MemoryPort { name, attachment, hub: self.clone(), closed };
        Ok(Attachment { port: Arc::new(port), inbox })
    }

    /// Starts the task that delivers delayed messages, unless it is already running.
    fn pump(self: &Arc<Self>) {
        let runtime = Handle::current();
        if !std::mem::replace(&mut self.write().pumped, true) {
            runtime.spawn(pump(Arc::downgrade(self), self.bell.clone()));
        }
    }

    fn change(&self, change: impl FnOnce(&mut Weather)) {
        let mut state = self.write();
        change(&mut state.weather);
        state.see();
    }

    /// Runs `send` under the write lock, and wakes the task that delivers delayed messages if the next due time
    /// changed.
    fn with_faults(&self, send: impl FnOnce(&mut MemoryHubState)) {
        let mut state = self.write();
        let before = state.weather.next_due();
        send(&mut state);
        let after = state.weather.next_due();
        drop(state);
        if after != before {
            self.bell.notify_one();
        }
    }

    /// Delivers the messages that are due, and returns the next due time.
    fn land(&self, now: Instant) -> Option<Instant> {
        let mut state = self.write();
        while let Some(DelayedMessage { from, to, attachment, frame }) = state.weather.land(now) {
            let node = state.nodes.get(&to).filter(|node| node.attachment == attachment);
            state.notify_tap(&from, &to, &frame, if node.is_some() { Fate::Arrived } else { Fate::Missed });
            if let Some(node) = node {
                node.deliver.deliver(Message { from, frame });
            }
        }
        state.see();
        state.weather.next_due()
    }

    fn read(&self) -> RwLockReadGuard<'_, MemoryHubState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, MemoryHubState> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for MemoryHub {
    fn drop(&mut self) {
        self.bell.notify_one();
    }
}

impl MemoryHubState {
    fn send(&mut self, from: &Name, to: &Name, frame: Bytes) {
        let Some(node) = self.nodes.get(to) else {
            return self.notify_tap(from, to, &frame, Fate::Lost);
        };
        let flight = DelayedMessage { from: from.clone(), to: to.clone(), attachment: node.attachment, frame };
        let Sent { frame, at_once, under_way } = self.weather.send(flight, Instant::now());
        self.notify_tap(
            from,
            to,
            &frame,
            match (at_once, under_way) {
                (0, 0) => Fate::Lost,
                (0, _) => Fate::UnderWay,
                _ => Fate::Delivered,
            },
        );
        for _ in 0..at_once {
            node.deliver.deliver(Message { from: from.clone(), frame: frame.clone() });
        }
    }

    fn notify_tap(&self, from: &Name, to: &Name, frame: &Bytes, fate: Fate) {
        if let Some(tap) = self.tap.as_ref().filter(|_| from != to) {
            tap(from, to, frame, fate);
        }
    }

    fn see(&mut self) {
        self.calm = self.tap.is_none() && self.weather.is_calm();
    }
}

/// Delivers delayed messages until the hub is dropped. One task serves all messages.
async fn pump(hub: Weak<MemoryHub>, bell: Arc<Notify>) {
    loop {
        let Some(next_due) = hub.upgrade().map(|hub| hub.land(Instant::now())) else {
            return;
        };
        let Some(next_due) = next_due else {
            bell.notified().await;
            continue;
        };
        tokio::select! {
            biased;
            () = bell.notified() => {}
            () = sleep_until(next_due) => {}
        }
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests;
