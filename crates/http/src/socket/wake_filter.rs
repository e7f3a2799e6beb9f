//! Skips polls of a source that has not woken its task.
//!
//! A socket's task is woken far more often for an update than for a message. Polling the WebSocket for a message is
//! expensive even if there is none, because the library clears its read buffer first.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Remembers whether one source, such as a stream, has to be polled.
#[derive(Default)]
pub(super) struct WakeFilter(Option<Arc<Signal>>);

struct Signal {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl WakeFilter {
    /// Calls `poll`, unless it returned `Pending` the last time and has not woken the task since.
    pub(super) fn poll<T>(&mut self, context: &Context<'_>, poll: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        self.0.take_if(|signal| !signal.task.will_wake(context.waker()));
        let new = || Arc::new(Signal { is_woken: AtomicBool::new(true), task: context.waker().clone() });
        let signal = self.0.get_or_insert_with(new);
        if !signal.is_woken.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&signal.clone().into()));
        if polled.is_ready() {
            signal.is_woken.store(true, Ordering::Relaxed);
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn a_source_is_polled_only_after_it_woke_the_task_or_was_ready() {
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        let mut filter = WakeFilter::default();
        let mut polls = 0;
        let task = tokio::spawn(poll_fn(move |context| {
            let mut poll = || {
                let polled = filter.poll(context, |context| {
                    polls += 1;
                    receiver.poll_recv(context)
                });
                (polled, polls)
            };
            assert_eq!([poll(), poll()], [(Poll::Pending, 1); 2]);
            for number in 7..9 {
                sender.send(number).unwrap();
            }
            assert_eq!([poll(), poll()], [(Poll::Ready(Some(7)), 2), (Poll::Ready(Some(8)), 3)]);
            assert_eq!([poll(), poll()], [(Poll::Pending, 4); 2]);
            Poll::Ready(())
        }));
        task.await.unwrap();
    }
}
