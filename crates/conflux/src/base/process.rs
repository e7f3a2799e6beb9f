//! Groups a node's tasks into a simulated process, which a simulation can pause, or kill at any await point.
//!
//! On a single-threaded runtime with a paused clock, a simulation controls time and scheduling. But all nodes share one
//! operating system process, and would end only by themselves. A [`Process`] fills that gap: tasks spawned within it
//! belong to it, as do the tasks that they spawn. Code outside a simulated process is unaffected.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinError, JoinHandle};

/// The threads of [`read_off_task`], which all nodes of a process share. The limits of one node's reads add up to 26.
const READERS_MAX: usize = 32;

thread_local! {
    /// The process whose task is being polled.
    static CURRENT: RefCell<Option<Process>> = const { RefCell::new(None) };
}

/// Spawns a task, in the current simulated process if there is one.
///
/// The future is boxed because the runtime's task code is otherwise compiled eight times for each future type.
pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let work: BoxFuture<'static, F::Output> = Box::pin(future);
    match current() {
        #[expect(clippy::disallowed_methods, reason = "here it is decided whose task it is")]
        None => tokio::spawn(work),
        Some(process) => process.spawn(work),
    }
}

pub(crate) fn current() -> Option<Process> {
    CURRENT.with_borrow(Clone::clone)
}

/// Returns whether the caller is a task of a simulated process.
#[must_use]
pub fn is_within() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Whether other threads may be used. A simulation runs everything on one thread.
pub(crate) fn has_threads() -> bool {
    !is_within()
}

/// Runs slow or blocking work, such as disk I/O, on a separate thread. In a simulation, it runs as a task on the only
/// thread.
pub(crate) async fn off_task<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Result<R, JoinError> {
    in_pool(None, work).await
}

/// Like [`off_task`], for reads of sleeping rooms, of which there may be thousands a second.
///
/// On a busy machine, they would make the runtime's pool grow to several times the number that run at once. Its threads take
/// turns as workers, and the allocator then keeps megabytes for each. The reads therefore have a bounded pool of their own.
pub(crate) async fn read_off_task<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, JoinError> {
    static READERS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
        Builder::new_current_thread().max_blocking_threads(READERS_MAX).thread_name("conflux-reader").build().ok()
    });
    // In a single-threaded runtime, the pool's threads never become workers. A paused clock must also wait for the read.
    let has_workers = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
    in_pool(if has_workers { READERS.as_ref() } else { None }, work).await
}

/// Runs `work` on a thread of `pool`, or by default of the current runtime.
async fn in_pool<R: Send + 'static>(
    pool: Option<&Runtime>,
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, JoinError> {
    let done = Arc::new(Mutex::new(None));
    let place = done.clone();
    start(pool, Box::new(move || *place.lock().unwrap_or_else(PoisonError::into_inner) = Some(work()))).await?;
    let done = done.lock().unwrap_or_else(PoisonError::into_inner).take();
    Ok(done.expect("it has come to its end"))
}

/// The non-generic part of `in_pool`. It takes a boxed closure, so that the runtime's code is compiled only once.
fn start(pool: Option<&Runtime>, work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
    match (current(), pool) {
        (Some(process), _) => process.spawn(async move { work() }),
        #[expect(clippy::disallowed_methods, reason = "outside of a simulation there are threads")]
        (None, None) => tokio::task::spawn_blocking(work),
        (None, Some(pool)) => {
            // A container's code must find the node's runtime, because that of the pool runs no tasks.
            let own = Handle::current();
            pool.spawn_blocking(move || {
                let _entered = own.enter();
                work();
            })
        }
    }
}

/// Bounds the threads for a kind of read that users can ask for at will, so that it cannot take all of them. Clones share
/// the bound.
#[derive(Clone)]
pub(crate) struct ThreadLimit(Arc<Semaphore>);

impl ThreadLimit {
    pub(crate) fn new(threads: usize) -> ThreadLimit {
        ThreadLimit(Arc::new(Semaphore::new(threads)))
    }

    /// Like [`read_off_task`], once one of the threads is free.
    pub(crate) async fn off_task<R: Send + 'static>(
        self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, JoinError> {
        let permit = self.0.acquire_owned().await;
        read_off_task(move || {
            // The thread keeps the permit even if the caller gives up.
            let _permit = permit;
            work()
        })
        .await
    }
}

/// A simulated process. Clones refer to the same process.
///
/// ```
/// # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
/// use conflux::process::Process;
///
/// let process = Process::new(|| println!("it is dead"));
/// let task = process.spawn(std::future::pending::<()>());
/// process.kill();
/// assert!(task.await.unwrap_err().is_cancelled());
/// # });
/// ```
#[derive(Clone)]
pub struct Process {
    shared: Arc<Mutex<ProcessState>>,
}

impl PartialEq for Process {
    fn eq(&self, other: &Process) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }
}

/// The state that the clones of a [`Process`] share.
struct ProcessState {
    life: ProcessStatus,
    /// Handles to abort the tasks. Those of finished tasks are pruned periodically.
    tasks: Vec<AbortHandle>,
    tasks_pruned: usize,
    /// The number of task polls left before the process is killed.
    polls_left: Option<u64>,
    last_act: Option<Box<dyn FnOnce() + Send>>,
}

/// Whether the tasks of a process may run.
enum ProcessStatus {
    Running,
    /// Holds the wakers of the tasks to wake on resume.
    Paused(Vec<Waker>),
    Dead,
}

impl Process {
    /// Creates a process with no tasks. `last_act` is called when the process is killed, before anything else can run.
    /// Use it to release the process's resources, such as its disk and its attachment to a channel.
    pub fn new(last_act: impl FnOnce() + Send + 'static) -> Self {
        let shared = ProcessState {
            life: ProcessStatus::Running,
            tasks: Vec::new(),
            tasks_pruned: 0,
            polls_left: None,
            last_act: Some(Box::new(last_act)),
        };
        Process { shared: Arc::new(Mutex::new(shared)) }
    }

    /// Spawns a task in this process. If the process is dead, the task is aborted before it runs.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        #[expect(clippy::disallowed_methods, reason = "within it, it is a task of this process")]
        let task = tokio::spawn(Within { process: self.clone(), work: Box::pin(future) });
        let mut shared = self.lock();
        if matches!(shared.life, ProcessStatus::Dead) {
            task.abort();
        } else {
            shared.adopt(task.abort_handle());
        }
        task
    }

    /// Aborts all tasks immediately, like SIGKILL. None is polled again.
    pub fn kill(&self) {
        let (tasks, last_act) = {
            let mut shared = self.lock();
            shared.life = ProcessStatus::Dead;
            (std::mem::take(&mut shared.tasks), shared.last_act.take())
        };
        if let Some(last_act) = last_act {
            last_act();
        }
        for task in tasks {
            task.abort();
        }
    }

    /// Kills the process after its tasks have been polled `polls` more times, that is, at some await point.
    pub fn kill_after(&self, polls: u64) {
        self.lock().polls_left = Some(polls);
    }

    /// Cancels [`kill_after`](Self::kill_after).
    pub fn spare(&self) {
        self.lock().polls_left = None;
    }

    /// Suspends all tasks, like SIGSTOP. Time continues to pass.
    pub fn pause(&self) {
        let mut shared = self.lock();
        if matches!(shared.life, ProcessStatus::Running) {
            shared.life = ProcessStatus::Paused(Vec::new());
        }
    }

    /// Resumes the tasks of a paused process.
    pub fn resume(&self) {
        let mut shared = self.lock();
        if let ProcessStatus::Paused(wakers) = &mut shared.life {
            let wakers = std::mem::take(wakers);
            shared.life = ProcessStatus::Running;
            drop(shared);
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Returns whether the process was killed.
    #[must_use]
    pub fn is_dead(&self) -> bool {
        matches!(self.lock().life, ProcessStatus::Dead)
    }

    /// Whether a task may be polled now. If the process is paused, registers the task to be woken on resume.
    fn may_run(&self, context: &Context<'_>) -> bool {
        match &mut self.lock().life {
            ProcessStatus::Running => true,
            ProcessStatus::Paused(wakers) => {
                wakers.push(context.waker().clone());
                false
            }
            ProcessStatus::Dead => false,
        }
    }

    fn polled(&self) {
        let dies = match &mut self.lock().polls_left {
            Some(0) => true,
            Some(left) => {
                *left -= 1;
                false
            }
            None => false,
        };
        if dies && !self.is_dead() {
            self.kill();
        }
    }

    fn lock(&self) -> MutexGuard<'_, ProcessState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ProcessState {
    fn adopt(&mut self, task: AbortHandle) {
        if self.tasks.len() >= 2 * self.tasks_pruned + 64 {
            self.tasks.retain(|task| !task.is_finished());
            self.tasks_pruned = self.tasks.len();
        }
        self.tasks.push(task);
    }
}

struct Within<T> {
    process: Process,
    work: BoxFuture<'static, T>,
}

/// Restores the previous current process when dropped, even during a panic.
struct Restore(Option<Process>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.replace(self.0.take());
    }
}

impl<T> Future for Within<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if !self.process.may_run(context) {
            return Poll::Pending;
        }
        let restore = Restore(CURRENT.replace(Some(self.process.clone())));
        let polled = self.work.as_mut().poll(context);
        drop(restore);
        self.process.polled();
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn a_thread_limit_holds_for_work_that_its_caller_has_given_up() {
        use futures_util::FutureExt;

        let limit = ThreadLimit::new(1);
        let (finish, finished) = std::sync::mpsc::channel::<()>();
        assert!(limit.clone().off_task(move || finished.recv()).now_or_never().is_none());
        assert_eq!(limit.0.available_permits(), 0);

        drop(finish);
        assert_eq!(limit.off_task(|| 7).await.unwrap(), 7);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn reads_have_a_bounded_pool_of_their_own() {
        let read = || {
            assert_eq!(Handle::current().runtime_flavor(), RuntimeFlavor::MultiThread);
            let thread = std::thread::current();
            assert_eq!(thread.name(), Some("conflux-reader"));
            format!("{:?}", thread.id())
        };
        let threads = futures_util::future::join_all((0..1000).map(|_| read_off_task(read))).await;
        let threads = std::collections::BTreeSet::from_iter(threads.into_iter().map(Result::unwrap));
        assert!(threads.len() <= READERS_MAX, "{} threads", threads.len());
    }

    async fn counting(count: Arc<AtomicU64>) {
        loop {
            count.fetch_add(1, Ordering::Relaxed);
            yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_paused_process_resumes_where_it_stopped() {
        let process = Process::new(|| ());
        let count = Arc::new(AtomicU64::new(0));
        let _task = process.spawn(counting(count.clone()));
        let run = async || {
            for _ in 0..10 {
                yield_now().await;
            }
            count.load(Ordering::Relaxed)
        };
        assert!(run().await > 0);
        process.pause();
        let paused = run().await;
        assert_eq!(run().await, paused);
        process.resume();
        assert!(run().await > paused);
    }

    #[tokio::test]
    async fn killing_a_process_ends_its_nested_tasks() {
        let dead = Arc::new(AtomicU64::new(0));
        let count = Arc::new(AtomicU64::new(0));
        let shared_flag = dead.clone();
        let process = Process::new(move || {
            shared_flag.fetch_add(1, Ordering::Relaxed);
        });
        let (sender, receiver) = tokio::sync::oneshot::channel();
        process.spawn({
            let count = count.clone();
            async move { drop(sender.send(spawn(counting(count)))) }
        });
        let child = receiver.await.expect("it only begins another");
        process.kill_after(3);
        assert!(child.await.expect_err("it counts for ever").is_cancelled());
        assert!(process.is_dead());
        assert_eq!(dead.load(Ordering::Relaxed), 1);
        let last = count.load(Ordering::Relaxed);
        let late = process.spawn(counting(count.clone()));
        assert!(late.await.expect_err("nothing begins in a dead one").is_cancelled());
        assert_eq!(count.load(Ordering::Relaxed), last);
    }
}
