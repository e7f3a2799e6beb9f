//! The send queue of a connection. Recipients are served round-robin, so a large backlog for one does not delay the
//! others.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

use super::inbox::InboxLimits;
use super::lock::lock;
use super::name::{FRAME_BYTES_MIN, Name};

/// The maximum number of queued control messages. On overflow the oldest is dropped; the peer repeats its request.
const NOTES_MAX: usize = 256;

/// The approximate number of frame bytes that one `take` returns. Control messages can be sent only between such
/// batches.
const BATCH_BYTES: usize = 256 * 1024;

/// A single-consumer queue of frames and notes. Notes are control messages about the connection.
///
/// When the queue is full, the newest frame is dropped. A message whose first frames are queued can thus be finished,
/// and a new frame never displaces one that has already waited.
pub(super) struct Outbox<N> {
    limits: InboxLimits,
    waiting: Mutex<OutboxQueue<N>>,
    ring: Notify,
}

struct OutboxQueue<N> {
    notes: VecDeque<N>,
    /// One queue for each recipient that has frames waiting, in round-robin order.
    lanes: VecDeque<RecipientQueue>,
    /// The queued broadcast frames, each with a sequence number that orders it among the frames for single recipients.
    for_all: VecDeque<(u64, Bytes)>,
    /// The number of queued frames, and their total length (at most `bytes_max`).
    frames: usize,
    bytes: usize,
    next: u64,
    closed: bool,
    sent: u64,
    lost: u64,
}

/// The queued frames for one recipient, each with a sequence number that orders it among all queued frames.
struct RecipientQueue {
    to: Name,
    frames: VecDeque<(u64, Bytes)>,
}

/// An item that was taken from the outbox to be written.
pub(super) enum OutboxItem<N> {
    Note(N),
    /// A frame for one node, or a broadcast if the name is `None`.
    Frame(Option<Name>, Bytes),
}

/// Counts the frames that were taken from the outbox and are being written. They count as sent once `landed` is called,
/// and as lost if this is dropped first.
pub(super) struct FramesInFlight<'a, N> {
    outbox: &'a Outbox<N>,
    frames: u64,
}

impl<N> Outbox<N> {
    pub(super) fn new(limits: InboxLimits) -> Self {
        let waiting = OutboxQueue {
            notes: VecDeque::new(),
            lanes: VecDeque::new(),
            for_all: VecDeque::new(),
            frames: 0,
            bytes: 0,
            next: 0,
            closed: false,
            sent: 0,
            lost: 0,
        };
        Outbox { limits, waiting: Mutex::new(waiting), ring: Notify::new() }
    }

    /// Queues a frame for one node, or a broadcast if `to` is `None`.
    pub(super) fn push(&self, to: Option<&Name>, frame: Bytes) {
        let mut waiting = lock(&self.waiting);
        let fits = frame.len() <= self.limits.bytes_max - waiting.bytes;
        if waiting.closed || !fits || waiting.frames >= self.limits.messages_max {
            waiting.lost += 1;
            return;
        }
        waiting.push(to, frame);
        // The single consumer rechecks the queue before it waits, so only the first frame needs to notify it.
        let first = waiting.frames == 1;
        drop(waiting);
        if first {
            self.ring.notify_one();
        }
    }

    /// Queues a control message, ahead of all frames.
    pub(super) fn push_note(&self, note: N) {
        let mut waiting = lock(&self.waiting);
        if waiting.closed {
            return;
        }
        if waiting.notes.len() >= NOTES_MAX {
            waiting.notes.pop_front();
        }
        waiting.notes.push_back(note);
        drop(waiting);
        self.ring.notify_one();
    }

    /// Waits until there is something to send or the outbox is closed.
    pub(super) async fn ready(&self) {
        while !lock(&self.waiting).has_news() {
            self.ring.notified().await;
        }
    }

    /// Passes all queued control messages to `send`, followed by up to about `BATCH_BYTES` of frames. Call `landed` on
    /// the result once they are written, or the frames count as lost.
    pub(super) fn take(&self, mut send: impl FnMut(OutboxItem<N>)) -> FramesInFlight<'_, N> {
        let mut waiting = lock(&self.waiting);
        for note in waiting.notes.drain(..) {
            send(OutboxItem::Note(note));
        }
        let mut frames = 0;
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((to, frame)) = waiting.pop()
        {
            frames += 1;
            bytes += frame.len();
            send(OutboxItem::Frame(to, frame));
        }
        FramesInFlight { outbox: self, frames }
    }

    /// Drops everything that is queued, and counts the frames as lost.
    pub(super) fn clear(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.lost += waiting.frames as u64;
        waiting.frames = 0;
        waiting.bytes = 0;
        waiting.notes.clear();
        let frames = (std::mem::take(&mut waiting.lanes), std::mem::take(&mut waiting.for_all));
        drop(waiting);
        drop(frames);
    }

    /// Stops accepting frames and control messages. Those already queued can still be sent.
    pub(super) fn close(&self) {
        lock(&self.waiting).closed = true;
        self.ring.notify_one();
    }

    /// Whether the outbox is closed and empty.
    pub(super) fn is_done(&self) -> bool {
        let waiting = lock(&self.waiting);
        waiting.closed && waiting.frames == 0 && waiting.notes.is_empty()
    }

    /// The numbers of sent, lost and queued frames.
    pub(super) fn counts(&self) -> (u64, u64, usize) {
        let waiting = lock(&self.waiting);
        (waiting.sent, waiting.lost, waiting.frames)
    }
}

impl<N> OutboxQueue<N> {
    fn has_news(&self) -> bool {
        self.closed || !self.notes.is_empty() || self.frames > 0
    }

    fn push(&mut self, to: Option<&Name>, frame: Bytes) {
        self.frames += 1;
        self.bytes += frame.len();
        let placed = (self.next, frame);
        self.next += 1;
        let Some(to) = to else { return self.for_all.push_back(placed) };
        match self.lanes.iter_mut().find(|lane| lane.to == *to) {
            Some(lane) => lane.frames.push_back(placed),
            None => self.lanes.push_back(RecipientQueue { to: to.clone(), frames: [placed].into() }),
        }
    }

    /// Takes the next frame. A broadcast is a barrier, to keep the order at each recipient: it waits for all earlier
    /// frames, and later frames wait for it.
    fn pop(&mut self) -> Option<(Option<Name>, Bytes)> {
        let until = self.for_all.front().map_or(u64::MAX, |(place, _)| *place);
        let turn = self.lanes.iter().position(|lane| lane.frames.front().is_some_and(|(place, _)| *place < until));
        let (to, frame) = match turn.and_then(|at| self.lanes.remove(at)) {
            Some(mut lane) => {
                let (_, frame) = lane.frames.pop_front()?;
                let to = lane.to.clone();
                if !lane.frames.is_empty() {
                    self.lanes.push_back(lane);
                }
                (Some(to), frame)
            }
            None => (None, self.for_all.pop_front()?.1),
        };
        self.frames -= 1;
        self.bytes -= frame.len();
        Some((to, frame))
    }
}

impl<N> FramesInFlight<'_, N> {
    pub(super) fn landed(mut self) {
        lock(&self.outbox.waiting).sent += std::mem::take(&mut self.frames);
    }
}

impl<N> Drop for FramesInFlight<'_, N> {
    fn drop(&mut self) {
        lock(&self.outbox.waiting).lost += self.frames;
    }
}

/// Rejects frames longer than `FRAME_BYTES_MIN`. Only the first rejection is logged.
#[derive(Default)]
pub(super) struct FrameLimit {
    exceeded: AtomicBool,
}

impl FrameLimit {
    pub(super) fn allows(&self, frame: &Bytes) -> bool {
        let len = frame.len();
        let limit = FRAME_BYTES_MIN;
        if len > limit && !self.exceeded.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                len,
                limit,
                "a frame was dropped because it exceeds the size limit; further oversized frames are dropped without \
                 a warning"
            );
        }
        len <= limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(len: usize) -> Bytes {
        vec![0; len].into()
    }

    /// Sends a batch. Returns its notes, and the recipient and length of each frame.
    fn send(outbox: &Outbox<usize>) -> (Vec<usize>, Vec<(Option<Name>, usize)>) {
        let mut notes = Vec::new();
        let mut frames = Vec::new();
        let flight = outbox.take(|next| match next {
            OutboxItem::Note(note) => notes.push(note),
            OutboxItem::Frame(to, frame) => frames.push((to, frame.len())),
        });
        flight.landed();
        (notes, frames)
    }

    #[test]
    fn overflow_is_dropped_and_counted_while_queued_frames_stay() {
        let outbox = Outbox::new(InboxLimits { messages_max: 2, bytes_max: 10 });
        for len in [6, 5, 4, 0] {
            outbox.push(None, frame(len));
        }
        assert_eq!(outbox.counts(), (0, 2, 2));
        outbox.push_note(7);
        assert_eq!(send(&outbox), (vec![7], vec![(None, 6), (None, 4)]));
        assert_eq!(outbox.counts(), (2, 2, 0));
        outbox.push(None, frame(10));
        outbox.clear();
        assert_eq!(outbox.counts(), (2, 3, 0));
        outbox.push(None, frame(10));
        outbox.close();
        outbox.push(None, frame(0));
        assert_eq!(outbox.counts(), (2, 4, 1));
        assert!(!outbox.is_done());
        drop(outbox.take(|_| {}));
        assert_eq!(outbox.counts(), (2, 5, 0), "lost with its connection");
        assert!(outbox.is_done());
    }

    #[test]
    fn sending_is_round_robin_and_ordered_per_node() {
        let outbox = Outbox::new(InboxLimits::default());
        let [a, b] = ["a", "b"].map(Name::from);
        for (to, len) in [(&a, 1), (&a, 2), (&a, 3), (&b, 4)] {
            outbox.push(Some(to), frame(len));
        }
        outbox.push(None, frame(5));
        outbox.push(Some(&b), frame(6));
        outbox.push(Some(&a), frame(7));
        let (_, sent) = send(&outbox);
        let [a, b] = [Some(a), Some(b)];
        let expected = [(a.clone(), 1), (b.clone(), 4), (a.clone(), 2), (a.clone(), 3), (None, 5), (b, 6), (a, 7)];
        assert_eq!(sent, expected);
    }

    #[test]
    fn notes_and_batches_are_bounded() {
        let outbox = Outbox::new(InboxLimits::default());
        for number in 0..2 * NOTES_MAX {
            outbox.push_note(number);
        }
        for _ in 0..5 {
            outbox.push(None, frame(BATCH_BYTES / 2));
        }
        let (notes, frames) = send(&outbox);
        assert_eq!((notes.len(), notes[0]), (NOTES_MAX, NOTES_MAX), "the oldest were dropped");
        assert_eq!(frames.len(), 2);
        assert_eq!(outbox.counts(), (2, 0, 3));
    }
}
