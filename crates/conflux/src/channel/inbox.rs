//! The bounded queue between a channel and the node that reads from it.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use tokio::task::coop;

use super::lock::lock;
use super::name::Name;

/// A received frame and its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The node that sent it.
    pub from: Name,
    /// The frame's contents.
    pub frame: Bytes,
}

/// The capacity of an [`Inbox`]. A message that would exceed either limit is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InboxLimits {
    /// The maximum number of queued messages.
    pub messages_max: usize,
    /// The maximum total size of the queued frames, in bytes.
    pub bytes_max: usize,
}

impl Default for InboxLimits {
    /// 65,536 messages and 320 MiB. This holds the largest message that [`wire`](crate::wire) sends by default, even
    /// though all of its chunks are sent at once.
    fn default() -> Self {
        InboxLimits { messages_max: 65_536, bytes_max: 320 * 1024 * 1024 }
    }
}

/// A limit on the total number of bytes queued in several inboxes.
#[derive(Debug)]
pub(crate) struct Budget {
    left: AtomicUsize,
}

impl Budget {
    #[cfg(any(test, feature = "websocket"))]
    pub(crate) fn new(bytes: usize) -> Budget {
        Budget { left: AtomicUsize::new(bytes) }
    }

    fn take(&self, bytes: usize) -> bool {
        self.left.try_update(Relaxed, Relaxed, |left| left.checked_sub(bytes)).is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.left.fetch_add(bytes, Relaxed);
    }
}

/// A node's bounded queue of incoming messages: the receiving half of an [`Attachment`](super::Attachment).
#[derive(Debug)]
pub struct Inbox {
    queue: Arc<SharedInbox>,
}

/// The sending half of an [`Inbox`], kept by the channel. The inbox ends when all clones are dropped or one is closed.
#[derive(Clone, Debug)]
pub struct Deliver {
    end: Arc<DeliverEnd>,
}

impl Inbox {
    /// Creates a queue. The channel keeps the [`Deliver`] and hands out the [`Inbox`].
    pub fn new(limits: InboxLimits) -> (Deliver, Inbox) {
        Inbox::within(limits, None)
    }

    /// Like `new`, with an optional byte budget shared with other inboxes.
    pub(crate) fn within(limits: InboxLimits, budget: Option<Arc<Budget>>) -> (Deliver, Inbox) {
        let queue =
            Arc::new(SharedInbox { limits, budget, inline_handler: OnceLock::new(), waiting: Mutex::default() });
        (Deliver { end: Arc::new(DeliverEnd { queue: queue.clone() }) }, Inbox { queue })
    }

    /// Waits for the next message. Returns `None` once the node is detached and the queue is drained. Dropping the
    /// future does not lose a message.
    pub async fn recv(&mut self) -> Option<Message> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Like [`recv`](Self::recv), for hand-written futures.
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        // A busy inbox must not starve the other tasks of its thread.
        let turn = ready!(coop::poll_proceed(cx));
        let mut waiting = lock(&self.queue.waiting);
        if let Some(message) = self.queue.pop(&mut waiting) {
            turn.made_progress();
            return Poll::Ready(Some(message));
        }
        if waiting.closed {
            turn.made_progress();
            return Poll::Ready(None);
        }
        if !waiting.reader.as_ref().is_some_and(|reader| reader.will_wake(cx.waker())) {
            waiting.reader = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Returns the next message, if one is queued.
    pub fn try_recv(&mut self) -> Option<Message> {
        self.queue.pop(&mut lock(&self.queue.waiting))
    }

    /// The number of messages dropped because the queue was full.
    pub fn lost(&self) -> u64 {
        lock(&self.queue.waiting).lost
    }

    /// Installs `handler`, which the delivering task calls for each message. The handler consumes the message, or
    /// returns it to be queued, and must not block. Only the first handler is installed.
    pub(crate) fn handle_inline(&self, handler: impl Fn(Message) -> Option<Message> + Send + Sync + 'static) {
        let _ = self.queue.inline_handler.set(Box::new(handler));
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let mut waiting = lock(&self.queue.waiting);
        waiting.closed = true;
        let bytes = std::mem::take(&mut waiting.bytes);
        if let Some(budget) = &self.queue.budget {
            budget.give_back(bytes);
        }
        let unread = std::mem::take(&mut waiting.messages);
        drop(waiting);
        drop(unread);
    }
}

impl Deliver {
    /// The number of messages dropped because the queue was full.
    pub(crate) fn lost(&self) -> u64 {
        lock(&self.end.queue.waiting).lost
    }

    /// Queues a message. Returns `false` if it was dropped because the queue is full or closed.
    pub fn deliver(&self, message: Message) -> bool {
        self.end.queue.push(message)
    }

    /// Ends the inbox. The reader still receives the queued messages, then `None`.
    pub fn close(&self) {
        self.end.queue.close();
    }
}

/// Closes the queue when the last [`Deliver`] is dropped.
#[derive(Debug)]
struct DeliverEnd {
    queue: Arc<SharedInbox>,
}

impl Drop for DeliverEnd {
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// Handles a message on the delivering task, or returns it to be queued.
type InlineHandler = Box<dyn Fn(Message) -> Option<Message> + Send + Sync>;

/// The part of an inbox that its sending and receiving halves share.
struct SharedInbox {
    limits: InboxLimits,
    budget: Option<Arc<Budget>>,
    inline_handler: OnceLock<InlineHandler>,
    waiting: Mutex<InboxQueue>,
}

#[derive(Default)]
struct InboxQueue {
    messages: VecDeque<Message>,
    /// The sum of the frames' lengths in `messages`; at most `bytes_max`.
    bytes: usize,
    lost: u64,
    closed: bool,
    reader: Option<Waker>,
}

impl SharedInbox {
    fn push(&self, message: Message) -> bool {
        let message = match self.inline_handler.get() {
            None => message,
            Some(handler) => match handler(message) {
                None => return true,
                Some(message) => message,
            },
        };
        let mut waiting = lock(&self.waiting);
        if waiting.closed {
            return false;
        }
        let fits = message.frame.len() <= self.limits.bytes_max - waiting.bytes;
        let fits = fits && waiting.messages.len() < self.limits.messages_max;
        // Check the budget last: bytes taken from it would have to be returned if another check failed.
        if !fits || !self.budget.as_ref().is_none_or(|budget| budget.take(message.frame.len())) {
            waiting.lost += 1;
            return false;
        }
        waiting.bytes += message.frame.len();
        waiting.messages.push_back(message);
        let reader = waiting.reader.take();
        drop(waiting);
        if let Some(reader) = reader {
            reader.wake();
        }
        true
    }

    fn pop(&self, waiting: &mut InboxQueue) -> Option<Message> {
        let message = waiting.messages.pop_front()?;
        waiting.bytes -= message.frame.len();
        if let Some(budget) = &self.budget {
            budget.give_back(message.frame.len());
        }
        Some(message)
    }

    fn close(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.closed = true;
        let reader = waiting.reader.take();
        drop(waiting);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

impl fmt::Debug for SharedInbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waiting = lock(&self.waiting);
        f.debug_struct("Queue")
            .field("messages", &waiting.messages.len())
            .field("bytes", &waiting.bytes)
            .field("lost", &waiting.lost)
            .field("closed", &waiting.closed)
            .finish()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests {
    use std::task::Waker;

    use bytes::Bytes;

    use super::*;

    fn message(text: &'static str) -> Message {
        Message { from: "a".into(), frame: Bytes::from_static(text.as_bytes()) }
    }

    #[test]
    fn messages_over_the_limits_are_dropped_and_counted() {
        let (deliver, mut inbox) = Inbox::new(InboxLimits { messages_max: 2, bytes_max: 10 });
        assert!(deliver.deliver(message("123456")));
        assert!(!deliver.deliver(message("12345")), "over the bytes");
        assert!(deliver.deliver(message("1234")));
        assert!(!deliver.deliver(message("")), "over the messages");
        assert_eq!(inbox.lost(), 2);

        assert_eq!(inbox.try_recv(), Some(message("123456")));
        assert!(deliver.deliver(message("123456")), "room was made");
        assert_eq!(inbox.try_recv(), Some(message("1234")));
        assert_eq!(inbox.try_recv(), Some(message("123456")));
        assert_eq!(inbox.try_recv(), None);
    }

    #[test]
    fn a_shared_limit_bounds_all_inboxes() {
        let budget = Arc::new(Budget::new(10));
        let inbox = || Inbox::within(InboxLimits::default(), Some(budget.clone()));
        let (one, mut first) = inbox();
        let (other, second) = inbox();
        assert!(one.deliver(message("123456")));
        assert!(!other.deliver(message("12345")), "over what is left");
        assert_eq!(second.lost(), 1);
        assert!(other.deliver(message("1234")));
        assert_eq!(first.try_recv(), Some(message("123456")));
        assert!(one.deliver(message("123456")), "what was read was given back");
        drop(second);
        assert!(one.deliver(message("1234")), "and what nobody will read");
        assert!(!one.deliver(message("1")));
    }

    #[tokio::test]
    async fn a_closed_or_senderless_inbox_ends_once_drained() {
        let (deliver, mut inbox) = Inbox::new(InboxLimits::default());
        deliver.deliver(message("last"));
        deliver.close();
        assert!(!deliver.deliver(message("late")));
        assert_eq!(inbox.recv().await, Some(message("last")));
        assert_eq!(inbox.recv().await, None);
        assert_eq!(inbox.recv().await, None);

        let (deliver, mut inbox) = Inbox::new(InboxLimits::default());
        let clone = deliver.clone();
        drop(deliver);
        assert!(clone.deliver(message("still open")));
        drop(clone);
        assert_eq!(inbox.recv().await, Some(message("still open")));
        assert_eq!(inbox.recv().await, None);
    }

    #[tokio::test]
    async fn a_waiting_reader_is_woken() {
        let (deliver, mut inbox) = Inbox::new(InboxLimits::default());
        let reader = tokio::spawn(async move { (inbox.recv().await, inbox.recv().await) });
        tokio::task::yield_now().await;
        deliver.deliver(message("one"));
        tokio::task::yield_now().await;
        drop(deliver);
        assert_eq!(reader.await.unwrap(), (Some(message("one")), None));
    }

    #[tokio::test]
    async fn a_full_inbox_lets_other_tasks_run() {
        let (deliver, mut inbox) = Inbox::new(InboxLimits::default());
        let echo = deliver.clone();
        deliver.deliver(message("again"));
        let busy = tokio::spawn(async move {
            while let Some(message) = inbox.recv().await {
                echo.deliver(message);
            }
        });
        // Without a budget the busy task would hold the only thread for ever.
        tokio::task::yield_now().await;
        deliver.close();
        busy.await.unwrap();
    }

    #[test]
    fn a_dropped_inbox_accepts_no_messages() {
        let (deliver, inbox) = Inbox::new(InboxLimits::default());
        drop(inbox);
        assert!(!deliver.deliver(message("nobody")));
        let mut cx = Context::from_waker(Waker::noop());
        let (_deliver, mut inbox) = Inbox::new(InboxLimits::default());
        assert!(inbox.poll_recv(&mut cx).is_pending());
    }
}
