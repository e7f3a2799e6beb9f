//! The ordered queue of jobs for the JavaScript thread.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use conflux::long;
use napi::Status;
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use tokio::sync::oneshot;
use tokio::task::block_in_place;

/// The maximum size of the queued jobs. The thread may be busy while a remote leader keeps committing; reduce jobs then
/// wait for space.
const BYTES_MAX: usize = 64 << 20;

/// Above this queue size in bytes, `post_for_later` wakes the JavaScript thread instead of deferring its job.
const LATER_BYTES_MAX: usize = 64 << 10;

/// The maximum number of dropped state handles that accumulate before the JavaScript thread is woken to free them.
const RELEASED_MAX: usize = 1024;

/// How long to spin for an answer, which usually arrives faster than a thread can sleep and wake.
const SPIN_TIME: Duration = Duration::from_micros(20);

/// How long to block for JavaScript's answer before moving this thread's other tasks to another thread. Most answers
/// arrive sooner.
const SHORT: Duration = Duration::from_micros(500);

/// How long a thread waits for space in a full queue before it again moves its other tasks to another thread.
const PATIENCE: Duration = Duration::from_millis(100);

/// A callback that makes the JavaScript thread check the queue. It does not keep the process alive.
pub(crate) type Wake = ThreadsafeFunction<(), (), (), Status, false, true>;

/// The JavaScript thread has ended.
#[derive(Debug)]
pub(crate) struct Ended;

/// Jobs for one JavaScript thread, stored as items of the JSON array that `realm.js` reads.
pub(crate) struct JobQueue {
    waiting: Mutex<PendingJobs>,
    /// Notified when jobs are added or taken.
    moved: Condvar,
    wake: Wake,
    last_state: AtomicU64,
}

#[derive(Default)]
struct PendingJobs {
    jobs: String,
    /// The numbers of the states that Rust has dropped, and that JavaScript has yet to free.
    released: Vec<u64>,
    is_woken: bool,
    has_ended: bool,
    next_ticket: u32,
    /// The channels of the threads that wait for JavaScript's answers, by the id (ticket) of their job.
    tickets: HashMap<u32, SyncSender<String>>,
    /// Like `tickets`, for async tasks that wait for JavaScript's answers.
    async_tickets: HashMap<u32, oneshot::Sender<String>>,
    /// The number of threads waiting on `moved`.
    sleepers: usize,
}

/// Removes an async task's entry from `async_tickets` on drop, because JavaScript may never answer its job.
struct AsyncTicket<'a>(&'a JobQueue, u32);

impl Drop for AsyncTicket<'_> {
    fn drop(&mut self) {
        self.0.waiting().async_tickets.remove(&self.1);
    }
}

impl PendingJobs {
    fn new_ticket(&mut self) -> Result<u32, Ended> {
        self.next_ticket = self.next_ticket.wrapping_add(1);
        if self.has_ended { Err(Ended) } else { Ok(self.next_ticket) }
    }

    fn add(&mut self, job: impl FnOnce(&mut String)) {
        if !self.jobs.is_empty() {
            self.jobs.push(',');
        }
        job(&mut self.jobs);
    }

    /// Adds a job that releases the states that Rust has dropped.
    fn add_releases(&mut self) {
        let released = std::mem::take(&mut self.released);
        if !released.is_empty() {
            self.add(|jobs| jobs.push_str(&format!("[\"release\",{released:?}]")));
        }
    }
}

impl JobQueue {
    pub(crate) fn new(wake: Wake) -> JobQueue {
        JobQueue { waiting: Mutex::default(), moved: Condvar::new(), wake, last_state: AtomicU64::new(0) }
    }

    fn waiting(&self) -> MutexGuard<'_, PendingJobs> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allocates the number by which Rust and JavaScript refer to a new state.
    pub(crate) fn next_state(&self) -> u64 {
        self.last_state.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn add(&self, mut waiting: MutexGuard<'_, PendingJobs>, job: impl FnOnce(&mut String)) {
        if waiting.has_ended {
            return;
        }
        waiting.add(job);
        self.wake(waiting);
    }

    /// Releases the lock and then wakes the JavaScript thread, which would otherwise block on the lock immediately.
    fn wake(&self, mut waiting: MutexGuard<'_, PendingJobs>) {
        let was_woken = std::mem::replace(&mut waiting.is_woken, true);
        let sleepers = waiting.sleepers;
        drop(waiting);
        if sleepers > 0 {
            self.moved.notify_all();
        }
        if !was_woken {
            self.wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        }
    }

    /// Waits on `moved` while `holds` is true, for at most `patience`.
    fn sleep_while<'a>(
        &'a self,
        mut waiting: MutexGuard<'a, PendingJobs>,
        patience: Duration,
        holds: impl FnMut(&mut PendingJobs) -> bool,
    ) -> MutexGuard<'a, PendingJobs> {
        waiting.sleepers += 1;
        let woken = self.moved.wait_timeout_while(waiting, patience, holds);
        let mut waiting = woken.map_or_else(|poisoned| poisoned.into_inner().0, |(waiting, _)| waiting);
        waiting.sleepers -= 1;
        waiting
    }

    /// Queues a job that needs no answer, and wakes the JavaScript thread. `job` appends the job's JSON.
    pub(crate) fn post(&self, job: impl FnOnce(&mut String)) {
        self.add(self.waiting(), job);
    }

    /// Queues a job without waking the JavaScript thread, unless many jobs are queued. Blocks while the queue is full,
    /// so it must not be called on the JavaScript thread.
    pub(crate) fn post_for_later(&self, job: impl FnOnce(&mut String)) {
        let mut waiting = self.waiting();
        while waiting.jobs.len() > BYTES_MAX && !waiting.has_ended {
            long::goes_on();
            let is_full = |waiting: &mut PendingJobs| waiting.jobs.len() > BYTES_MAX && !waiting.has_ended;
            waiting = block_in_place(|| self.sleep_while(waiting, PATIENCE, is_full));
        }
        if waiting.has_ended {
            return;
        }
        // Interleave the releases, or a long replay would retain the state after each of its batches.
        waiting.add_releases();
        waiting.add(job);
        if waiting.jobs.len() > LATER_BYTES_MAX {
            self.wake(waiting);
        }
    }

    /// Queues a job and blocks until JavaScript answers it. `job` appends the job's JSON, including the given id
    /// (ticket) that the answer must carry.
    pub(crate) fn ask(&self, job: impl FnOnce(&mut String, u32)) -> Result<String, Ended> {
        let (sender, answer) = sync_channel(1);
        let mut waiting = self.waiting();
        let ticket = waiting.new_ticket()?;
        waiting.tickets.insert(ticket, sender);
        self.add(waiting, |jobs| job(jobs, ticket));
        let begun = Instant::now();
        while begun.elapsed() < SPIN_TIME {
            match answer.try_recv() {
                Ok(answer) => return Ok(answer),
                Err(TryRecvError::Disconnected) => return Err(Ended),
                Err(TryRecvError::Empty) => std::hint::spin_loop(),
            }
        }
        let mut reply = answer.recv_timeout(SHORT);
        while reply == Err(RecvTimeoutError::Timeout) {
            long::goes_on();
            reply = block_in_place(|| answer.recv_timeout(10 * SHORT));
        }
        reply.map_err(|_| Ended)
    }

    /// Like [`ask`](Self::ask), without blocking a thread, for a job that awaits a promise. Safe to cancel.
    pub(crate) async fn ask_async(&self, job: impl FnOnce(&mut String, u32)) -> Result<String, Ended> {
        let (sender, answer) = oneshot::channel();
        let _ticket = {
            let mut waiting = self.waiting();
            let ticket = waiting.new_ticket()?;
            waiting.async_tickets.insert(ticket, sender);
            self.add(waiting, |jobs| job(jobs, ticket));
            AsyncTicket(self, ticket)
        };
        answer.await.map_err(|_| Ended)
    }

    pub(crate) fn answer(&self, ticket: u32, answer: String) {
        let mut waiting = self.waiting();
        let thread = waiting.tickets.remove(&ticket);
        let task = waiting.async_tickets.remove(&ticket);
        drop(waiting);
        if let Some(sender) = thread {
            let _ = sender.send(answer);
        } else if let Some(sender) = task {
            let _ = sender.send(answer);
        }
    }

    /// Schedules the release of a state that Rust no longer needs.
    pub(crate) fn release(&self, state: u64) {
        let mut waiting = self.waiting();
        if waiting.has_ended {
            return;
        }
        waiting.released.push(state);
        if waiting.released.len() > RELEASED_MAX {
            self.wake(waiting);
        }
    }

    /// Takes all jobs as a JSON array. Returns `None` if there are none; the next job then wakes the thread.
    pub(crate) fn take(&self) -> Option<String> {
        let mut waiting = self.waiting();
        waiting.add_releases();
        if waiting.jobs.is_empty() {
            waiting.is_woken = false;
            return None;
        }
        // Expect a similar amount of jobs next time.
        let spare = String::with_capacity(waiting.jobs.len());
        let mut jobs = std::mem::replace(&mut waiting.jobs, spare);
        let sleepers = waiting.sleepers;
        drop(waiting);
        if sleepers > 0 {
            self.moved.notify_all();
        }
        jobs.insert(0, '[');
        jobs.push(']');
        Some(jobs)
    }

    /// Waits up to `patience` for a job, then takes all jobs.
    pub(crate) fn wait(&self, patience: Duration) -> Option<String> {
        drop(self.sleep_while(self.waiting(), patience, |waiting| waiting.jobs.is_empty()));
        self.take()
    }

    /// Marks the JavaScript thread as ended, discards all jobs and fails pending requests.
    pub(crate) fn end(&self) {
        let mut waiting = self.waiting();
        let sleepers = waiting.sleepers;
        *waiting = PendingJobs { has_ended: true, sleepers, ..PendingJobs::default() };
        drop(waiting);
        self.moved.notify_all();
    }
}
