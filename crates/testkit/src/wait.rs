//! Waits for a condition by polling it.

use std::fmt::{Debug, Display};
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

/// The limit of every wait. It only ends a test that has failed, so it is generous: stopping an endless `migrate` takes
/// 10 s of processor time, which can be a minute on a busy machine.
///
/// It is below nextest's limit, so that a test can report what it was waiting for.
pub const PATIENCE: Duration = Duration::from_secs(120);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The deadline of one wait, and the pauses between its attempts.
pub(crate) struct Backoff {
    limit: Duration,
    started: Instant,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new(limit: Duration) -> Backoff {
        Backoff { limit, started: Instant::now(), pause: PAUSE_MIN }
    }

    /// Returns the pause before the next attempt. Panics with `seen` if the deadline has passed.
    #[track_caller]
    pub(crate) fn next_pause(&mut self, seen: impl Display) -> Duration {
        let limit = self.limit;
        assert!(self.started.elapsed() < limit, "the condition did not hold within {limit:?}; last seen: {seen}");
        let pause = self.pause;
        self.pause = PAUSE_MAX.min(pause * 2);
        pause
    }
}

/// Calls `attempt` until it succeeds, and returns its value. Panics with the last error after [`PATIENCE`].
#[track_caller]
pub fn within<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let mut backoff = Backoff::new(PATIENCE);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(seen) => thread::sleep(backoff.next_pause(seen)),
        }
    }
}

/// Like [`within`], but does not block the runtime.
///
/// The pauses take real time. A test with a paused clock must use its runtime's timers instead.
pub async fn within_async<T, E: Display>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let mut backoff = Backoff::new(PATIENCE);
    loop {
        let pause = match attempt().await {
            Ok(value) => return value,
            Err(seen) => backoff.next_pause(seen),
        };
        sleep(pause).await;
    }
}

/// Calls `read` until its value satisfies `is_wanted`, and returns that value. It waits as [`within_async`] does.
pub async fn until<T: Debug>(read: impl Fn() -> T, is_wanted: impl Fn(&T) -> bool) -> T {
    let mut backoff = Backoff::new(PATIENCE);
    loop {
        let seen = read();
        if is_wanted(&seen) {
            return seen;
        }
        let pause = backoff.next_pause(format!("{seen:?}"));
        sleep(pause).await;
    }
}

/// The state that a sleeping task shares with the thread that wakes it.
#[derive(Default)]
struct Alarm {
    has_rung: bool,
    waker: Option<Waker>,
}

/// Sleeps on any runtime. The standard library has no asynchronous timer, so a thread measures the time.
async fn sleep(duration: Duration) {
    let alarm = Arc::new(Mutex::new(Alarm::default()));
    let shared = Arc::clone(&alarm);
    thread::spawn(move || {
        thread::sleep(duration);
        let mut alarm = shared.lock().expect("no holder of the lock panics");
        alarm.has_rung = true;
        let waker = alarm.waker.take();
        drop(alarm);
        if let Some(waker) = waker {
            waker.wake();
        }
    });
    poll_fn(|context| {
        let mut alarm = alarm.lock().expect("no holder of the lock panics");
        if alarm.has_rung {
            return Poll::Ready(());
        }
        alarm.waker = Some(context.waker().clone());
        Poll::Pending
    })
    .await;
}
