//! The async runtime for openraft: Tokio's tasks and timers, with a deterministic watch channel and seedable
//! randomness.

use std::any::type_name;
use std::cell::Cell;
use std::future::{Future, Ready, ready};
use std::time::Duration;

use futures_util::future::Either;
use openraft::OptionalSend;
use openraft_rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft_rt::{AsyncRuntime, Instant};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time;

use crate::base::inline_task::{self, InlineTask};
use crate::base::{process, watch};

/// The name of the openraft task that forwards I/O completions to the main task, once per append on every node. To save
/// a task switch, its waker polls it directly; if openraft renames it, it runs as an ordinary task. Replication tasks
/// must not be polled that way, because they spin while leadership ends.
const FORWARDER: &str = "io_completion_forwarder";

/// The upper bound to which `lengthened` extends a timeout.
const LENGTHENED_MAX: Duration = Duration::from_secs(3);

/// Multiplies one of openraft's timeouts by 8, up to `LENGTHENED_MAX`, and never shortens it. openraft allows votes and
/// heartbeats less time than a leader's lease, but a slower response is still valid. Progress does not depend on these
/// timeouts if a response never arrives.
pub(super) fn lengthened(limit: Duration) -> Duration {
    limit.max((limit * 8).min(LENGTHENED_MAX))
}

thread_local! {
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Derives all randomness of the engines on this thread (mainly election timeouts) from `seed`. Intended for tests on a
/// single-threaded runtime. Without a seed, randomness comes from the operating system.
pub fn seed_thread(seed: u64) {
    SEED.set(Some(seed));
}

#[derive(Debug)]
pub(crate) struct NodeRuntime(TokioRuntime);

impl AsyncRuntime for NodeRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = Either<Ready<()>, time::Sleep>;
    type Instant = TokioInstant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = time::Timeout<T>;
    type ThreadLocalRng = StdRng;
    type Mpsc = TokioMpsc;
    type Watch = NodeWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        if type_name::<T>().contains(FORWARDER) {
            return process::spawn(InlineTask::new(future));
        }
        process::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Self::sleep_until(TokioInstant::now() + duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        // The forwarder sleeps for a microsecond to batch completions. A timer would round that up to a millisecond.
        if inline_task::is_here() {
            Either::Left(ready(()))
        } else {
            Either::Right(TokioRuntime::sleep_until(deadline))
        }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        time::timeout(lengthened(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> StdRng {
        match SEED.get() {
            Some(seed) => {
                SEED.set(Some(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)));
                StdRng::seed_from_u64(seed)
            }
            #[expect(clippy::disallowed_methods, reason = "on a thread that has no seed")]
            None => StdRng::from_rng(&mut rand::rng()),
        }
    }

    fn new(threads: usize) -> Self {
        NodeRuntime(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

/// Adapts [`watch`] to openraft's `Watch` trait.
pub(crate) struct NodeWatch;

impl Watch for NodeWatch {
    type Sender<T: OptionalSend + Sync> = watch::Sender<T>;
    type Receiver<T: OptionalSend + Sync> = watch::Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = watch::Ref<'a, T>;

    fn channel<T: OptionalSend + Sync>(init: T) -> (watch::Sender<T>, watch::Receiver<T>) {
        watch::channel(init)
    }
}

impl<T: Send + Sync> WatchSender<NodeWatch, T> for watch::Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.is_closed() {
            return Err(SendError(value));
        }
        watch::Sender::send(self, value);
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        self.modify(modify)
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> watch::Receiver<T> {
        watch::Sender::subscribe(self)
    }
}

impl<T: Send + Sync> WatchReceiver<NodeWatch, T> for watch::Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        watch::Receiver::changed(self).await.map_err(|watch::Gone| RecvError(()))
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.borrow()
    }

    fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        watch::Receiver::borrow_and_update(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    mod slow {
        use super::*;

        #[test]
        fn the_runtime_passes_the_engines_suite() {
            openraft_rt::testing::Suite::<NodeRuntime>::test_all();
        }
    }
}
