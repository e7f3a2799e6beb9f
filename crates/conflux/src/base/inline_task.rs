//! A task that runs directly inside its waker's `wake` call, instead of being scheduled by the runtime.
//!
//! This suits tasks that only pass something on, for which a wake-up through the runtime, possibly on another thread,
//! costs more than the work. Such a task must never wait for a lock that the waking code may hold, wait for a timer, or
//! yield: the waking code may be in the middle of an operation, and on a thread without timers.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, TryLockError};
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::coop::unconstrained;

use crate::base::process::{self, Process};

thread_local! {
    /// Whether an inline task is being polled on this thread.
    static HERE: Cell<bool> = const { Cell::new(false) };
}

/// Whether the caller is running inside an `InlineTask`, and so must not wait for a timer.
pub(crate) fn is_here() -> bool {
    HERE.get()
}

/// Restores the previous value of `HERE` when dropped, even during a panic.
struct Here(bool);

impl Drop for Here {
    fn drop(&mut self) {
        HERE.set(self.0);
    }
}

/// Wraps a future so that its waker polls it directly, bypassing the scheduler. The runtime polls this wrapper to start
/// the future and to collect its result.
pub(crate) struct InlineTask<T>(Arc<InlineTaskCell<T>>);

/// The part of an inline task that its wakers share.
struct InlineTaskCell<T> {
    stage: Mutex<InlineTaskStage<T>>,
    /// Whether the task was woken since it was last polled.
    woken: AtomicBool,
    /// The simulated process that owns the task. If that is paused or dead, waking must not run the task.
    process: Option<Process>,
}

/// An inline task's future, or its result.
enum InlineTaskStage<T> {
    /// The future, and the waker of the task that awaits its result.
    Running(Pin<Box<dyn Future<Output = T> + Send>>, Waker),
    Over(Option<T>),
}

impl<T: Send + 'static> InlineTask<T> {
    pub(crate) fn new(future: impl Future<Output = T> + Send + 'static) -> InlineTask<T> {
        // The waking task may have used up its cooperative scheduling budget.
        let stage = InlineTaskStage::Running(Box::pin(unconstrained(future)), Waker::noop().clone());
        InlineTask(Arc::new(InlineTaskCell {
            stage: Mutex::new(stage),
            woken: AtomicBool::new(false),
            process: process::current(),
        }))
    }
}

impl<T: Send + 'static> Wake for InlineTaskCell<T> {
    fn wake(self: Arc<Self>) {
        if process::current() == self.process {
            return self.resume();
        }
        // This is a simulation, so there is one thread. If the task is being polled, the poller rechecks `woken`.
        self.woken.store(true, Ordering::SeqCst);
        if let Ok(stage) = self.stage.try_lock()
            && let InlineTaskStage::Running(_, waiting) = &*stage
        {
            waiting.wake_by_ref();
        }
    }
}

impl<T: Send + 'static> InlineTaskCell<T> {
    fn resume(self: Arc<Self>) {
        self.woken.store(true, Ordering::SeqCst);
        // If the task is already being polled, that poller rechecks `woken` when it is done.
        while self.woken.load(Ordering::SeqCst) {
            let mut stage = match self.stage.try_lock() {
                Ok(stage) => stage,
                Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
                Err(TryLockError::WouldBlock) => return,
            };
            self.woken.store(false, Ordering::SeqCst);
            let InlineTaskStage::Running(future, waiting) = &mut *stage else { return };
            let waker = Waker::from(self.clone());
            let polled = {
                let _here = Here(HERE.replace(true));
                future.as_mut().poll(&mut Context::from_waker(&waker))
            };
            if let Poll::Ready(done) = polled {
                let waiting = waiting.clone();
                *stage = InlineTaskStage::Over(Some(done));
                drop(stage);
                return waiting.wake();
            }
        }
    }
}

impl<T: Send + 'static> Future for InlineTask<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let shared = &self.0;
        match &mut *shared.stage.lock().unwrap_or_else(PoisonError::into_inner) {
            InlineTaskStage::Over(done) => return Poll::Ready(done.take().expect("polled after it was ready")),
            InlineTaskStage::Running(_, waiting) => waiting.clone_from(context.waker()),
        }
        shared.clone().resume();
        match &mut *shared.stage.lock().unwrap_or_else(PoisonError::into_inner) {
            InlineTaskStage::Over(done) => Poll::Ready(done.take().expect("it has just come to its end")),
            InlineTaskStage::Running(..) => Poll::Pending,
        }
    }
}

impl<T> Drop for InlineTask<T> {
    fn drop(&mut self) {
        // The task is cancelled. Drop the future now, because its wakers may outlive it.
        let ended = std::mem::replace(
            &mut *self.0.stage.lock().unwrap_or_else(PoisonError::into_inner),
            InlineTaskStage::Over(None),
        );
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use openraft_rt::AsyncRuntime;
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    use super::*;
    use crate::raft::NodeRuntime;

    fn waiting() -> (oneshot::Sender<()>, InlineTask<u8>, Arc<AtomicBool>) {
        let (sender, receiver) = oneshot::channel();
        let flag = Arc::new(AtomicBool::new(false));
        let shared_flag = flag.clone();
        let task = InlineTask::new(async move {
            receiver.await.expect("it is woken");
            shared_flag.store(true, Ordering::SeqCst);
            7
        });
        (sender, task, flag)
    }

    #[tokio::test]
    async fn waking_runs_the_task_before_returning() {
        let (sender, mut task, flag) = waiting();
        assert!((&mut task).now_or_never().is_none());
        sender.send(()).expect("it waits");
        assert!(flag.load(Ordering::SeqCst));
        assert_eq!(task.await, 7);
    }

    #[tokio::test]
    async fn a_thread_without_a_runtime_can_wake_the_task() {
        let (sender, receiver) = oneshot::channel::<()>();
        let mut task = InlineTask::new(async move {
            receiver.await.expect("it is woken");
            // The engine's runtime does not sleep inside an inline task.
            NodeRuntime::sleep(Duration::from_secs(3600)).await;
            if is_here() { 7 } else { 0 }
        });
        assert!((&mut task).now_or_never().is_none() && !is_here());
        #[expect(clippy::disallowed_methods, reason = "it is the thread")]
        std::thread::spawn(|| sender.send(())).join().expect("no panic").expect("it waits");
        assert_eq!(task.await, 7);
    }

    #[tokio::test]
    async fn a_dropped_task_is_not_woken() {
        let (sender, mut task, flag) = waiting();
        assert!((&mut task).now_or_never().is_none());
        drop(task);
        assert!(sender.send(()).is_err());
        assert!(!flag.load(Ordering::SeqCst));
    }

    #[tokio::test]
    async fn a_task_waits_while_its_process_is_paused() {
        let process = Process::new(|| ());
        let (sender, receiver) = oneshot::channel::<oneshot::Sender<()>>();
        let task = process.spawn(async move {
            let (wakes, task, flag) = waiting();
            let _ = sender.send(wakes);
            (task.await, flag)
        });
        let wakes = receiver.await.expect("it says how to wake it");
        yield_now().await;
        process.pause();
        wakes.send(()).expect("it waits");
        yield_now().await;
        assert!(!task.is_finished());
        process.resume();
        assert_eq!(task.await.expect("no panic").0, 7);
    }
}
