//! Common code for channels on a shared medium, where every participant can hear every other: a relay group or a Redis
//! channel.
//!
//! Outsiders may have access to the medium, so every message is signed with the cluster key, and replayed messages are
//! rejected: see [`ClusterKey`] and [`envelope`]. Messages are not encrypted: anyone on the medium can read them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout, timeout_at};

pub mod envelope;
mod trust;

pub use super::key::{ClusterKey, KeyError};

use super::{Attachment, ChannelError, Deliver, Inbox, InboxLimits, Message, Name, Port, Trouble, check_name};
use crate::channel::ChannelMetrics;
use crate::channel::lock::lock;
use crate::channel::outbox::{FrameLimit, Outbox, OutboxItem};
use envelope::{Envelope, EnvelopeError, Kind, Life, Signer};
use trust::{EnvelopeAction, Trust};

/// Fuzzing hook: feeds envelopes to a node called `name` and returns the accepted messages. The challenge nonce is
/// fixed.
#[doc(hidden)]
pub fn delivered(name: Name, envelopes: impl IntoIterator<Item = Envelope>) -> Vec<Message> {
    let mut trust = Trust::new(name, 1, || 7);
    let now = Instant::now();
    let verdicts = envelopes.into_iter().map(|envelope| trust.judge(envelope, now));
    verdicts
        .filter_map(|verdict| if let EnvelopeAction::Deliver(message) = verdict { Some(message) } else { None })
        .collect()
}

const CONNECT_TIME: Duration = Duration::from_secs(10);

/// How long a connecting node waits for an objection after announcing its name. It announces the name twice.
const CLAIM_TIME: Duration = Duration::from_millis(250);

pub(super) const BEAT: Duration = Duration::from_secs(5);

/// A connection is closed after this much silence.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(15);

/// How long queued frames are still sent after a node detaches.
const FLUSH_TIME: Duration = Duration::from_secs(1);

/// The minimum interval between warnings about refused envelopes.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// If a connection lasted at least this long before it broke, the node reconnects without a delay.
const GOOD_TIME: Duration = Duration::from_secs(1);

/// The initial delay between attempts to connect. It doubles after each failure, up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The reason why a link cannot be opened, or has ended. Each medium has its own type, which this module only shows.
pub(super) type LinkError = Box<dyn std::error::Error + Send + Sync>;

/// A transport on which all nodes can hear each other: a relay group or a Redis channel.
pub(super) trait Medium: Send + Sync + 'static {
    /// Connects on behalf of the named node. The error message tells the user what to do.
    fn connect<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<MediumLink, LinkError>>;
}

/// One node's open connection to a [`Medium`].
pub(super) struct MediumLink {
    pub(super) sender: Box<dyn LinkSender>,
    /// Incoming envelopes, which may be for other nodes or from this node. An error means that the connection has
    /// ended, which includes silence for [`SILENCE_MAX`].
    pub(super) receiver: BoxStream<'static, Result<Bytes, LinkError>>,
    /// A warning that some nodes may not receive this node's messages although it is connected, or `None` if there is
    /// no such risk.
    pub(super) caution: Option<String>,
}

pub(super) trait LinkSender: Send {
    /// Sends the envelopes in order, each to the named node or, for `None`, to all.
    fn send(&mut self, batch: Vec<(Option<Name>, Bytes)>) -> BoxFuture<'_, Result<(), LinkError>>;

    fn beat(&mut self) -> BoxFuture<'_, Result<(), LinkError>>;

    fn close(&mut self) -> BoxFuture<'_, ()>;
}

/// The connection status of a node, for display and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedStatus {
    /// The node's name.
    pub name: Name,
    /// Whether frames can currently be sent and received.
    pub connected: bool,
    /// Why the connection ended or the latest attempt failed. Cleared when the node reconnects.
    pub trouble: Option<String>,
    /// The number of connections made.
    pub connections: u64,
    /// Frames handed to the operating system. Some may have been lost when a connection broke.
    pub frames_sent: u64,
    /// Frames that are known to be lost.
    pub frames_lost: u64,
    /// The number of received messages that had a bad signature or were not valid envelopes.
    pub refused: u64,
    /// Why the most recent invalid message was refused, or `None` if none was.
    pub refusal: Option<String>,
}

/// A queued control message, such as a challenge or a name claim, for one node or for all.
struct Note {
    kind: Kind,
    to: Option<Name>,
    about: u128,
}

/// One node's connection to a relay or Redis: its send queue, inbox and replay protection.
struct Station {
    name: Name,
    life: Life,
    medium: Arc<dyn Medium>,
    signer: Signer,
    outbox: Outbox<Note>,
    frame_limit: FrameLimit,
    deliver: Deliver,
    trust: Mutex<Trust>,
    /// The sequence number of the latest envelope sent.
    number: AtomicU64,
    closing: watch::Sender<bool>,
    state: Mutex<StationState>,
}

/// The status of a station's connection, and its counters.
#[derive(Default)]
struct StationState {
    connected: bool,
    connections: u64,
    trouble: Option<String>,
    caution: Option<String>,
    refused: u64,
    refusal: Option<String>,
    /// When a refused message was last logged. `unreported` counts the refusals since then.
    warned: Option<Instant>,
    unreported: u64,
}

impl StationState {
    /// Counts a refused incoming message. If a warning is due, returns the number of refusals not logged since the last
    /// one. Warnings are limited by time, not by content, because a forger can vary the content.
    fn refuse(&mut self, why: &str, now: Instant) -> Option<u64> {
        self.refused += 1;
        self.refusal = Some(why.to_owned());
        if self.warned.is_some_and(|at| now - at < WARNING_PAUSE) {
            self.unreported += 1;
            return None;
        }
        self.warned = Some(now);
        Some(std::mem::take(&mut self.unreported))
    }
}

/// The nodes that are attached through one channel.
#[derive(Default)]
pub(super) struct Stations {
    attached: Mutex<Attached>,
}

#[derive(Default)]
struct Attached {
    stations: Vec<(Weak<Station>, JoinHandle<()>)>,
    /// Once set, no node can attach, even one whose `attach` is in progress.
    closed: bool,
}

impl Stations {
    pub(super) async fn attach(
        &self,
        medium: Arc<dyn Medium>,
        signer: Signer,
        name: Name,
    ) -> Result<Attachment, ChannelError> {
        if lock(&self.attached).closed {
            return Err(ChannelError::Closed);
        }
        let (station, link, inbox) = enter(medium, signer, name).await?;
        let mut attached = lock(&self.attached);
        if attached.closed {
            return Err(ChannelError::Closed);
        }
        #[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
        let task = tokio::spawn(keep(station.clone(), link));
        attached.stations.retain(|(_, task)| !task.is_finished());
        attached.stations.push((Arc::downgrade(&station), task));
        Ok(Attachment { port: Arc::new(SharedPort(station)), inbox })
    }

    pub(super) fn status(&self) -> Vec<SharedStatus> {
        let attached = lock(&self.attached);
        let stations = attached.stations.iter().filter_map(|(station, _)| station.upgrade());
        stations.filter(|station| !station.is_closed()).map(|station| station.status()).collect()
    }

    /// Permanently detaches every node. Returns once the queued frames are sent or a short timeout has passed.
    pub(super) async fn close(&self) {
        let attached = {
            let mut attached = lock(&self.attached);
            attached.closed = true;
            std::mem::take(&mut attached.stations)
        };
        for (station, _) in &attached {
            if let Some(station) = station.upgrade() {
                station.close();
            }
        }
        for (_, task) in attached {
            // The task ends by itself. An error means that it panicked, which was already reported.
            let _ = task.await;
        }
    }
}

/// Connects a node, and checks that no other node has its name.
#[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
async fn enter(
    medium: Arc<dyn Medium>,
    signer: Signer,
    name: Name,
) -> Result<(Arc<Station>, MediumLink, Inbox), ChannelError> {
    check_name(&name)?;
    let (deliver, inbox) = Inbox::new(InboxLimits::default());
    let life = rand::random();
    let station = Arc::new(Station {
        medium,
        signer,
        outbox: Outbox::new(InboxLimits::default()),
        frame_limit: FrameLimit::default(),
        deliver,
        trust: Mutex::new(Trust::new(name.clone(), life, rand::random)),
        number: AtomicU64::new(0),
        closing: watch::Sender::new(false),
        state: Mutex::default(),
        name: name.clone(),
        life,
    });
    let link = station.open().await?;
    Ok((station, link, inbox))
}

impl Station {
    fn status(&self) -> SharedStatus {
        let (frames_sent, frames_lost, _) = self.outbox.counts();
        let state = lock(&self.state);
        SharedStatus {
            name: self.name.clone(),
            connected: state.connected,
            trouble: state.trouble.clone(),
            connections: state.connections,
            frames_sent,
            frames_lost,
            refused: state.refused,
            refusal: state.refusal.clone(),
        }
    }

    fn is_closed(&self) -> bool {
        *self.closing.borrow()
    }

    async fn closed(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
    }

    fn close(&self) {
        self.closing.send_replace(true);
        self.outbox.close();
        self.deliver.close();
    }

    /// Connects, and checks that no other node has the name.
    async fn open(&self) -> Result<MediumLink, ChannelError> {
        let mut link = match timeout(CONNECT_TIME, self.medium.connect(&self.name)).await {
            Ok(connected) => connected.map_err(unreachable)?,
            Err(_) => {
                return Err(ChannelError::Unreachable { reason: format!("no connection within {CONNECT_TIME:?}") });
            }
        };
        for _ in 0..2 {
            self.send(&mut *link.sender, Note { kind: Kind::Claim, to: None, about: 0 }).await?;
            let deadline = Instant::now() + CLAIM_TIME;
            while let Ok(Some(received)) = timeout_at(deadline, link.receiver.next()).await {
                match self.judge(received.map_err(unreachable)?) {
                    EnvelopeAction::Taken => return Err(ChannelError::NameTaken { name: self.name.clone() }),
                    // If two nodes claim a name at once, the one with the smaller life wins and answers `Taken`. The
                    // other does not yield to a claim, which could be a replay, but only to this answer, which names
                    // its life.
                    EnvelopeAction::Claimed(other) if other > self.life => {
                        let to = Some(self.name.clone());
                        self.send(&mut *link.sender, Note { kind: Kind::Taken, to, about: other }).await?;
                    }
                    // Drop these: frames may be lost, and challenges are repeated.
                    EnvelopeAction::Deliver(_)
                    | EnvelopeAction::Reply(..)
                    | EnvelopeAction::Claimed(_)
                    | EnvelopeAction::Nothing => {}
                }
            }
        }
        Ok(link)
    }

    async fn send(&self, sender: &mut dyn LinkSender, note: Note) -> Result<(), ChannelError> {
        let sealed = self.seal(OutboxItem::Note(note));
        sender.send(vec![sealed]).await.map_err(unreachable)
    }

    fn seal(&self, next: OutboxItem<Note>) -> (Option<Name>, Bytes) {
        let (kind, to, about, frame) = match next {
            OutboxItem::Note(Note { kind, to, about }) => (kind, to, about, Bytes::new()),
            OutboxItem::Frame(to, frame) => (Kind::Frame, to, 0, frame),
        };
        let number = self.number.fetch_add(1, Ordering::Relaxed) + 1;
        let from = self.name.clone();
        let life = self.life;
        let envelope = Envelope { kind, to: to.clone(), from, life, number, about, frame };
        (to, envelope.encode(&self.signer))
    }

    fn judge(&self, bytes: Bytes) -> EnvelopeAction {
        match Envelope::decode(bytes, &self.signer) {
            Ok(envelope) => lock(&self.trust).judge(envelope, Instant::now()),
            Err(error) => {
                self.refuse(&error);
                EnvelopeAction::Nothing
            }
        }
    }

    fn refuse(&self, error: &EnvelopeError) {
        let error = match error {
            // Include the place, so that the user can compare it between nodes.
            EnvelopeError::Signature { .. } => format!("{error} (this node's place is {:?})", self.signer.place()),
            error => error.to_string(),
        };
        let unreported = lock(&self.state).refuse(&error, Instant::now());
        if let Some(unreported) = unreported {
            let unreported = Some(unreported).filter(|unreported| *unreported > 0);
            tracing::warn!(target: "conflux::refusals", node = &*self.name, untold = unreported, "{error}");
        }
    }

    fn note(&self, trouble: String) {
        let mut state = lock(&self.state);
        if state.trouble.as_ref() != Some(&trouble) {
            tracing::warn!(node = &*self.name, "not connected, retrying: {trouble}");
            state.trouble = Some(trouble);
        }
    }
}

fn unreachable(error: LinkError) -> ChannelError {
    ChannelError::Unreachable { reason: error.to_string() }
}

async fn keep(station: Arc<Station>, first: MediumLink) {
    let mut opened = Ok(first);
    let mut pause = PAUSE_MIN;
    loop {
        match opened {
            Ok(link) => {
                let begun = Instant::now();
                {
                    let mut state = lock(&station.state);
                    state.connected = true;
                    state.connections += 1;
                    if link.caution.is_some() && state.caution != link.caution {
                        tracing::warn!(node = &*station.name, "{}", link.caution.as_deref().unwrap_or_default());
                    }
                    state.caution.clone_from(&link.caution);
                    if state.trouble.take().is_some() {
                        tracing::info!(node = &*station.name, "connected again");
                    }
                }
                let end = converse(&station, link).await;
                lock(&station.state).connected = false;
                if station.is_closed() {
                    return;
                }
                station.note(end);
                if begun.elapsed() >= GOOD_TIME {
                    pause = Duration::ZERO;
                }
            }
            Err(error) => {
                // The frames queued for this attempt would be stale by the next one.
                station.outbox.clear();
                station.note(match error {
                    ChannelError::Unreachable { reason } => reason,
                    _ => format!(
                        "another process has the name {:?}, and is alive: stop one of the two, or give it another name",
                        station.name
                    ),
                });
            }
        }
        #[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
        let waited = pause.mul_f64(rand::random_range(0.5..=1.0));
        pause = (pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        opened = tokio::select! {
            biased;
            () = station.closed() => return,
            opened = async { sleep(waited).await; station.open().await } => opened,
        };
    }
}

/// Sends and receives until the link ends. Returns the reason why it ended.
async fn converse(station: &Station, link: MediumLink) -> String {
    let MediumLink { sender, receiver, .. } = link;
    let ended = tokio::select! {
        biased;
        ended = listen(station, receiver) => ended,
        ended = talk(station, sender) => ended,
        () = async { station.closed().await; sleep(FLUSH_TIME).await } => Ok(()),
    };
    match ended {
        Ok(()) => "it was closed".into(),
        Err(error) => error.to_string(),
    }
}

async fn talk(station: &Station, mut sender: Box<dyn LinkSender>) -> Result<(), LinkError> {
    let mut beat = interval_at(Instant::now() + BEAT, BEAT);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = beat.tick() => sender.beat().await?,
            () = station.outbox.ready() => {}
        }
        let mut batch = Vec::new();
        let flight = station.outbox.take(|next| batch.push(next));
        if !batch.is_empty() {
            sender.send(batch.into_iter().map(|next| station.seal(next)).collect()).await?;
            flight.landed();
        }
        if station.outbox.is_done() {
            sender.close().await;
            return Ok(());
        }
    }
}

async fn listen(
    station: &Station,
    mut receiver: BoxStream<'static, Result<Bytes, LinkError>>,
) -> Result<(), LinkError> {
    while let Some(received) = receiver.next().await {
        match station.judge(received?) {
            // A frame that does not fit is dropped, and the inbox counts it.
            EnvelopeAction::Deliver(message) => {
                station.deliver.deliver(message);
            }
            EnvelopeAction::Reply(kind, to, about) => station.outbox.push_note(Note { kind, to: Some(to), about }),
            // A closed outbox drops this note, so a closed node no longer defends its name.
            EnvelopeAction::Claimed(life) => {
                let to = Some(station.name.clone());
                station.outbox.push_note(Note { kind: Kind::Taken, to, about: life });
            }
            EnvelopeAction::Taken | EnvelopeAction::Nothing => {}
        }
    }
    Ok(())
}

/// A node's handle for sending through a relay or Redis. Dropping it detaches the node, whose background task would
/// otherwise keep running.
struct SharedPort(Arc<Station>);

impl Port for SharedPort {
    fn name(&self) -> &Name {
        &self.0.name
    }

    fn send(&self, to: &Name, frame: Bytes) {
        if *to == self.0.name {
            self.0.deliver.deliver(Message { from: to.clone(), frame });
        } else if self.0.frame_limit.allows(&frame) {
            self.0.outbox.push(Some(to), frame);
        }
    }

    fn broadcast(&self, frame: Bytes) {
        if self.0.frame_limit.allows(&frame) {
            self.0.outbox.push(None, frame);
        }
    }

    fn reaches(&self, _to: &Name) -> bool {
        lock(&self.0.state).connected
    }

    fn troubles(&self) -> Vec<Trouble> {
        let state = lock(&self.0.state);
        let why = if state.connected { &state.caution } else { &state.trouble };
        why.iter().map(|why| Trouble::new(None, why)).collect()
    }

    fn metrics(&self) -> ChannelMetrics {
        let status = self.0.status();
        let (_, _, frames_waiting) = self.0.outbox.counts();
        ChannelMetrics {
            connected: usize::from(status.connected),
            reconnects: status.connections.saturating_sub(1),
            frames_sent: status.frames_sent,
            frames_lost: status.frames_lost,
            frames_waiting,
            inbox_lost: self.0.deliver.lost(),
        }
    }

    fn close(&self) {
        self.0.close();
    }
}

impl Drop for SharedPort {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// An invalid configuration of a websocket or Redis channel.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SharedError {
    /// The address is invalid.
    #[error("the address is {came:?}: it must be {form}")]
    BadAddress {
        /// The rejected value.
        came: String,
        /// The expected form.
        form: &'static str,
    },
    /// The relay or Redis server is on another machine, and there is no cluster key to authenticate the nodes.
    #[error(
        "{host} is not this machine, and without a cluster key anyone with access to that server can pose as a node: \
         give all nodes a key (--cluster-key-file; `openssl rand -hex 32` makes one), or declare that you trust \
         everyone with access (--insecure)"
    )]
    NoKey {
        /// The host of the relay or Redis server.
        host: String,
    },
    /// There is no cluster key, and the user's own key is not available.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A file cannot be used.
    #[error("{file}: {reason}")]
    File {
        /// The file's path.
        file: String,
        /// Why the file cannot be used.
        reason: String,
    },
    /// The address begins with `wss` or `rediss`, but the library was built without the `tls` feature.
    #[error("this program was built without TLS: build `conflux` with its feature `tls`")]
    WithoutTls,
}

/// Whether a host, as written in an address, is `localhost` or a loopback address.
pub(super) fn is_loopback(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare == "localhost" || bare.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Creates the signer for `place`, the name of a relay group or a Redis channel. Without a key, the host must be this
/// machine, where the user's own key signs, or `insecure` must be set.
pub(super) fn signer(key: Option<&ClusterKey>, host: &str, place: &str, insecure: bool) -> Result<Signer, SharedError> {
    match key {
        Some(key) => Ok(Signer::new(key.bytes(), place)),
        // Without a key, the signature is only a checksum.
        None if insecure => Ok(Signer::new(&[], place)),
        None if is_loopback(host) => Ok(Signer::new(ClusterKey::of_user()?.bytes(), place)),
        None => Err(SharedError::NoKey { host: host.into() }),
    }
}

#[cfg(test)]
pub(super) mod tests;
