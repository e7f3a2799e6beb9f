//! The jobs for the thread of JavaScript, in order.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use conflux::long;
use napi::Status;
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use tokio::task::block_in_place;

/// The most bytes that wait. The thread may be busy while a leader elsewhere is not: then reducers wait for room.
const BYTES_MAX: usize = 64 << 20;

/// With more bytes than these, the thread is woken also for jobs that can wait.
const LATER_BYTES_MAX: usize = 64 << 10;

/// The most released states that wait until the thread is woken for them.
const RELEASED_MAX: usize = 1024;

/// An answer mostly comes sooner than a thread falls asleep and wakes.
const SPIN_TIME: Duration = Duration::from_micros(20);

/// An answer mostly comes sooner. Then nothing else is moved to another thread.
const SHORT: Duration = Duration::from_micros(500);

/// How long a thread that waits for room sleeps before it lets other work go on again.
const PATIENCE: Duration = Duration::from_millis(100);

/// Has the thread look at the queue. It does not keep the process alive.
pub(crate) type Wake = ThreadsafeFunction<(), (), (), Status, false, true>;

/// The thread has ended.
#[derive(Debug)]
pub(crate) struct Ended;

/// Jobs for one thread of JavaScript: items of a JSON array, as `realm.js` reads them.
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    /// Something came, or was taken.
    moved: Condvar,
    wake: Wake,
    last_state: AtomicU64,
}

#[derive(Default)]
struct Waiting {
    jobs: String,
    /// States that Rust no longer needs.
    released: Vec<u64>,
    is_woken: bool,
    has_ended: bool,
    next_ticket: u32,
    /// Threads that wait for an answer.
    tickets: HashMap<u32, SyncSender<String>>,
    /// How many threads wait for a move.
    sleepers: usize,
}

impl Waiting {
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

impl Queue {
    pub(crate) fn new(wake: Wake) -> Queue {
        Queue { waiting: Mutex::default(), moved: Condvar::new(), wake, last_state: AtomicU64::new(0) }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A number for a state that is to come.
    pub(crate) fn next_state(&self) -> u64 {
        self.last_state.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn add(&self, mut waiting: MutexGuard<'_, Waiting>, job: impl FnOnce(&mut String)) {
        if waiting.has_ended {
            return;
        }
        waiting.add(job);
        self.wake(waiting);
    }

    /// Wakes the thread, after the lock is free: it would wait for that at once.
    fn wake(&self, mut waiting: MutexGuard<'_, Waiting>) {
        let (was_woken, sleepers) = (std::mem::replace(&mut waiting.is_woken, true), waiting.sleepers);
        drop(waiting);
        if sleepers > 0 {
            self.moved.notify_all();
        }
        if !was_woken {
            self.wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        }
    }

    /// Waits for a move while something holds.
    fn sleep_while<'a>(
        &'a self,
        mut waiting: MutexGuard<'a, Waiting>,
        patience: Duration,
        holds: impl FnMut(&mut Waiting) -> bool,
    ) -> MutexGuard<'a, Waiting> {
        waiting.sleepers += 1;
        let woken = self.moved.wait_timeout_while(waiting, patience, holds);
        let mut waiting = woken.map_or_else(|poisoned| poisoned.into_inner().0, |(waiting, _)| waiting);
        waiting.sleepers -= 1;
        waiting
    }

    /// Adds a job without an answer.
    pub(crate) fn post(&self, job: impl FnOnce(&mut String)) {
        self.add(self.waiting(), job);
    }

    /// Adds a job that the thread needs not do before the next one, and waits while there is no room. Not to be called by the thread itself.
    pub(crate) fn post_for_later(&self, job: impl FnOnce(&mut String)) {
        let mut waiting = self.waiting();
        while waiting.jobs.len() > BYTES_MAX && !waiting.has_ended {
            long::goes_on();
            let is_full = |waiting: &mut Waiting| waiting.jobs.len() > BYTES_MAX && !waiting.has_ended;
            waiting = block_in_place(|| self.sleep_while(waiting, PATIENCE, is_full));
        }
        if waiting.has_ended {
            return;
        }
        // In order: otherwise a long replay would hold the state after each of its batches.
        waiting.add_releases();
        waiting.add(job);
        if waiting.jobs.len() > LATER_BYTES_MAX {
            self.wake(waiting);
        }
    }

    /// Adds a job with a ticket for its answer, and waits for the answer.
    pub(crate) fn ask(&self, job: impl FnOnce(&mut String, u32)) -> Result<String, Ended> {
        let (sender, answer) = sync_channel(1);
        let mut waiting = self.waiting();
        if waiting.has_ended {
            return Err(Ended);
        }
        waiting.next_ticket = waiting.next_ticket.wrapping_add(1);
        let ticket = waiting.next_ticket;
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
        let mut said = answer.recv_timeout(SHORT);
        while said == Err(RecvTimeoutError::Timeout) {
            long::goes_on();
            said = block_in_place(|| answer.recv_timeout(10 * SHORT));
        }
        said.map_err(|_| Ended)
    }

    pub(crate) fn answer(&self, ticket: u32, answer: String) {
        let sender = self.waiting().tickets.remove(&ticket);
        if let Some(sender) = sender {
            let _ = sender.send(answer);
        }
    }

    /// Rust no longer needs this state.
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

    /// All jobs, as a JSON array; `None` where there are none: then the thread is woken for the next.
    pub(crate) fn take(&self) -> Option<String> {
        let mut waiting = self.waiting();
        waiting.add_releases();
        if waiting.jobs.is_empty() {
            waiting.is_woken = false;
            return None;
        }
        // The next jobs are about as many.
        let room = String::with_capacity(waiting.jobs.len());
        let mut jobs = std::mem::replace(&mut waiting.jobs, room);
        let sleepers = waiting.sleepers;
        drop(waiting);
        if sleepers > 0 {
            self.moved.notify_all();
        }
        jobs.insert(0, '[');
        jobs.push(']');
        Some(jobs)
    }

    /// Waits until there is a job, for as long as `patience`, and takes all.
    pub(crate) fn wait(&self, patience: Duration) -> Option<String> {
        drop(self.sleep_while(self.waiting(), patience, |waiting| waiting.jobs.is_empty()));
        self.take()
    }

    /// The thread does nothing more.
    pub(crate) fn end(&self) {
        let mut waiting = self.waiting();
        let sleepers = waiting.sleepers;
        *waiting = Waiting { has_ended: true, sleepers, ..Waiting::default() };
        drop(waiting);
        self.moved.notify_all();
    }
}
