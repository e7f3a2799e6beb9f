//! Answers other nodes' requests concurrently with receiving further messages.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::stream::{FuturesUnordered, StreamExt};
use futures_util::{FutureExt, future};

/// The maximum number of requests handled at once. A peer normally has a few dozen pending, so only a stalled disk or a
/// peer that does not wait for answers reaches this limit.
const ANSWERS_MAX: usize = 4096;

/// The maximum total size of the messages being answered. A single message may be larger.
const BYTES_MAX: usize = 512 * 1024 * 1024;

/// The number of idle request handlers kept for reuse: about as many as are busy at once under light load.
const SPARE_MAX: usize = 32;

/// Answers messages one at a time, reusing one allocation.
///
/// The future of an answer is large, and allocating it for each message would touch cold memory each time. The trait
/// also erases the future's type, so that it is compiled once and not for each container.
pub(crate) trait Responder<M>: Send {
    /// Starts answering a message. The previous answer must be complete.
    fn begin(&mut self, message: M);

    /// Polls the handling of the current message, and returns `Ready` once it is complete.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()>;
}

/// A function that answers requests, with the memory for its future.
struct ReusableResponder<A, F> {
    answer: A,
    slot: Pin<Box<Option<F>>>,
}

impl<M, A: Fn(M) -> F + Send, F: Future<Output = ()> + Send> Responder<M> for ReusableResponder<A, F> {
    fn begin(&mut self, message: M) {
        self.slot.set(Some((self.answer)(message)));
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let given = self.slot.as_mut().as_pin_mut().expect("a message is being answered");
        ready!(given.poll(context));
        self.slot.set(None);
        Poll::Ready(())
    }
}

/// Creates a responder that calls `answer` for each message.
pub(crate) fn responding<M, F>(answer: impl Fn(M) -> F + Send + 'static) -> Box<dyn Responder<M>>
where
    F: Future<Output = ()> + Send + 'static,
{
    Box::new(ReusableResponder { answer, slot: Box::pin(None) })
}

/// The future of one request being handled. Resolves to the responder, for reuse, and the request's size in bytes.
struct ResponseInProgress<M> {
    responder: Option<Box<dyn Responder<M>>>,
    bytes: usize,
}

impl<M> Future for ResponseInProgress<M> {
    type Output = (Box<dyn Responder<M>>, usize);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        ready!(self.responder.as_mut().expect("it is not polled after its end").poll(context));
        Poll::Ready((self.responder.take().expect("it was there above"), self.bytes))
    }
}

/// Handles incoming requests concurrently. `has_capacity` bounds their number and total size.
pub(crate) struct ResponderPool<M, N> {
    /// Creates a new responder.
    another: N,
    open: FuturesUnordered<ResponseInProgress<M>>,
    bytes: usize,
    spare: Vec<Box<dyn Responder<M>>>,
}

impl<M, N: Fn() -> Box<dyn Responder<M>>> ResponderPool<M, N> {
    pub(crate) fn new(another: N) -> Self {
        ResponderPool { another, open: FuturesUnordered::new(), bytes: 0, spare: Vec::new() }
    }

    /// Whether there is capacity to answer another message of this size.
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        self.open.len() < ANSWERS_MAX && (self.open.is_empty() || self.bytes.saturating_add(bytes) <= BYTES_MAX)
    }

    /// Starts answering a message of `bytes` bytes, and polls the answer once immediately.
    pub(crate) fn begin(&mut self, bytes: usize, message: M) {
        let mut responder = self.spare.pop().unwrap_or_else(&self.another);
        responder.begin(message);
        let mut open = ResponseInProgress { responder: Some(responder), bytes };
        match (&mut open).now_or_never() {
            Some((responder, _)) => self.keep(responder),
            None => {
                self.open.push(open);
                self.bytes += bytes;
            }
        }
    }

    fn keep(&mut self, responder: Box<dyn Responder<M>>) {
        if self.spare.len() < SPARE_MAX {
            self.spare.push(responder);
        }
    }

    /// Drives the request handlers until one completes. Never returns if none is in progress.
    pub(crate) async fn next(&mut self) {
        let given = future::poll_fn(|context: &mut Context<'_>| match self.open.poll_next_unpin(context) {
            Poll::Ready(Some(given)) => Poll::Ready(given),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        });
        let (responder, bytes) = given.await;
        self.bytes -= bytes;
        self.keep(responder);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    async fn wait_for_signal(receiver: Option<oneshot::Receiver<()>>) {
        if let Some(receiver) = receiver {
            let _ = receiver.await;
        }
    }

    #[tokio::test]
    async fn neither_count_nor_bytes_grow_beyond_their_bounds() {
        let mut answers = ResponderPool::new(|| responding(wait_for_signal));
        let mut waiting = Vec::new();
        for _ in 0..ANSWERS_MAX {
            assert!(answers.has_capacity(1));
            let (sender, receiver) = oneshot::channel();
            waiting.push(sender);
            answers.begin(1, Some(receiver));
            // An answer that completes immediately takes no space.
            answers.begin(BYTES_MAX, None);
        }
        assert!(!answers.has_capacity(0));
        waiting.pop();
        answers.next().await;
        assert!(answers.has_capacity(BYTES_MAX - (ANSWERS_MAX - 1)));
        assert!(!answers.has_capacity(BYTES_MAX));
        for sender in waiting {
            drop(sender);
            answers.next().await;
        }
        assert!(
            answers.has_capacity(BYTES_MAX + 1),
            "one message alone is never too large: the wire has its own limit"
        );
        assert!(answers.next().now_or_never().is_none());
    }
}
