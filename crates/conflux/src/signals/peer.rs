//! The state of the exchange of signals with one other node.
//!
//! Messages are numbered, and carry changes. A receiver ignores a message that is older than one that it has, so values
//! are never reordered. After a gap or a silence, both sides name all their rooms again, and get all values of those.
//! Changes wait here, and replace each other, until the peer confirms earlier ones. Raft's messages share the link, and
//! never wait behind more than one window of signals.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::signals::message::{SignalChange, SignalMessage};
use crate::signals::values::{Room, SignalKey};

/// No further changes are sent while this many bytes are unconfirmed.
const WINDOW_BYTES: usize = 32 << 10;

/// A node with subscribers or values sends a message at least this often.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(1);

/// The values and subscriptions of a node end after it was silent for this long.
const SILENCE_MAX: Duration = Duration::from_millis(3500);

/// All rooms are named again at most this often.
const RESET_PAUSE: Duration = Duration::from_millis(250);

/// The number of a peer's runs that are remembered, so that their late messages are recognized.
const RUNS_MAX: usize = 4;

/// The subject of a change. Its content is read when it is sent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnsentChange {
    /// Whether this node watches the room.
    Subscription(Room),
    /// All of this node's values in the room.
    Values(Room),
    Value(SignalKey),
}

/// The messages from one run of the peer.
struct PeerRun {
    start: u64,
    number: u64,
    /// `None` once the run was silent for too long.
    heard: Option<Instant>,
    watched: BTreeSet<Room>,
}

/// The exchange of signals with one other node.
pub(super) struct SignalPeer {
    /// The run that sent the latest message is last.
    runs: VecDeque<PeerRun>,
    /// The changes to send, in order and as a set.
    queue: VecDeque<UnsentChange>,
    queued: BTreeSet<UnsentChange>,
    number: u64,
    /// The number and size of each unconfirmed message with changes.
    unconfirmed: VecDeque<(u64, usize)>,
    sent_at: Instant,
    /// When all rooms may be named again, and whether they must be.
    reset_at: Instant,
    needs_reset: bool,
    wants_rooms: bool,
    owes_answer: bool,
    /// Only for [`Bug::SignalsReordered`].
    repeated: Vec<SignalChange>,
}

impl SignalPeer {
    pub(super) fn new(now: Instant) -> SignalPeer {
        SignalPeer {
            runs: VecDeque::new(),
            queue: VecDeque::new(),
            queued: BTreeSet::new(),
            number: 0,
            unconfirmed: VecDeque::new(),
            sent_at: now,
            reset_at: now,
            needs_reset: true,
            wants_rooms: false,
            owes_answer: false,
            repeated: Vec::new(),
        }
    }

    pub(super) fn watches(&self, room: &Room) -> bool {
        self.runs.iter().any(|run| run.watched.contains(room))
    }

    pub(super) fn set_watched(&mut self, room: Room, is_watched: bool) {
        let watched = &mut self.runs.back_mut().expect("a message was accepted").watched;
        if is_watched {
            watched.insert(room.clone());
            self.push(UnsentChange::Values(room));
        } else {
            watched.remove(&room);
        }
    }

    pub(super) fn push(&mut self, unsent: UnsentChange) {
        if self.queued.insert(unsent.clone()) {
            self.queue.push_back(unsent);
        }
    }

    /// Takes the next change, unless the window is full with the `bytes` of the message that is being built.
    pub(super) fn pop(&mut self, bytes: usize) -> Option<UnsentChange> {
        let is_open = self.unconfirmed_bytes() + bytes < WINDOW_BYTES;
        self.queue.pop_front_if(|_| is_open).inspect(|unsent| _ = self.queued.remove(unsent))
    }

    fn unconfirmed_bytes(&self) -> usize {
        self.unconfirmed.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Handles the head of a message. Returns `false` if its changes are outdated. `own` identifies this node's run.
    pub(super) fn accept(&mut self, message: &SignalMessage, own: u64, now: Instant) -> bool {
        let at = self.runs.iter().position(|run| run.start == message.start);
        if at.is_some_and(|at| self.runs[at].number >= message.number) {
            return false;
        }
        let new = || PeerRun { start: message.start, number: 0, heard: Some(now), watched: BTreeSet::new() };
        let mut run = at.and_then(|at| self.runs.remove(at)).unwrap_or_else(new);
        let has_gap = run.heard.is_none() || message.number != run.number + 1;
        run.number = message.number;
        run.heard = Some(now);
        if message.resets_rooms {
            run.watched.clear();
        }
        self.runs.push_back(run);
        self.wants_rooms |= has_gap && !message.resets_rooms;
        // A new run has none of this node's rooms.
        self.needs_reset |= has_gap || message.wants_rooms || at.is_none();
        self.owes_answer |= message.wants_answer;
        if message.received.0 == own {
            self.unconfirmed.retain(|(number, _)| *number > message.received.1);
        }
        true
    }

    /// Ends the runs that are silent, or all runs if the peer has left. Returns their `start`.
    pub(super) fn end_runs(&mut self, now: Instant, has_left: bool) -> Vec<u64> {
        let excess = self.runs.len().saturating_sub(RUNS_MAX);
        let mut ended = Vec::from_iter(self.runs.drain(..excess).map(|run| run.start));
        for run in &mut self.runs {
            if run.heard.take_if(|heard| has_left || now - *heard > SILENCE_MAX).is_some() {
                run.watched.clear();
                ended.push(run.start);
            }
        }
        ended
    }

    /// Starts the next message. `rooms` are those that this node watches, and `held` is the number of its values.
    pub(super) fn begin<'a>(
        &mut self,
        own: u64,
        rooms: impl ExactSizeIterator<Item = &'a Room>,
        held: usize,
        now: Instant,
    ) -> SignalMessage {
        let watched: usize = self.runs.iter().map(|run| run.watched.len()).sum();
        // A peer that confirms nothing must not make this node keep the names of all past rooms and senders.
        if self.queue.len() > 2 * (rooms.len() + held + watched) + 1024 {
            (self.queue, self.queued) = Default::default();
            self.needs_reset = true;
            self.wants_rooms = true;
        }
        let resets_rooms = self.needs_reset && self.reset_at <= now;
        if resets_rooms {
            self.needs_reset = false;
            self.reset_at = now + RESET_PAUSE;
            for room in rooms {
                self.push(UnsentChange::Subscription(room.clone()));
            }
        }
        SignalMessage {
            start: own,
            number: self.number + 1,
            received: self.runs.back().map_or((0, 0), |run| (run.start, run.number)),
            resets_rooms,
            wants_rooms: resets_rooms && std::mem::take(&mut self.wants_rooms),
            ..SignalMessage::default()
        }
    }

    /// Completes a message whose changes have `bytes` bytes. Returns `false` if it need not be sent.
    pub(super) fn finish(&mut self, message: &mut SignalMessage, bytes: usize, is_active: bool, now: Instant) -> bool {
        let is_due = (is_active || !self.queue.is_empty()) && now - self.sent_at >= HEARTBEAT;
        let has_news = bytes > 0 || message.wants_rooms || (message.resets_rooms && self.number > 0);
        if !(std::mem::take(&mut self.owes_answer) || has_news || is_due) {
            return false;
        }
        if bugs::is(Bug::SignalsReordered) && message.number.is_multiple_of(8) {
            let values = message.changes.iter().filter(|change| matches!(change, SignalChange::Value { .. }));
            let earlier = std::mem::replace(&mut self.repeated, values.cloned().collect());
            message.changes.extend(earlier);
        }
        self.number = message.number;
        self.sent_at = now;
        self.unconfirmed.extend((bytes > 0).then_some((message.number, bytes)));
        message.wants_answer = self.unconfirmed_bytes() >= WINDOW_BYTES / 4 && (bytes > 0 || is_due);
        true
    }

    /// Returns whether the passing of time alone can change anything.
    pub(super) fn is_waiting(&self) -> bool {
        self.needs_reset || !self.queue.is_empty() || self.runs.iter().any(|run| run.heard.is_some())
    }
}
