//! Separate timeouts for idle connections and for request headers.
//!
//! hyper has a single timeout for the request head, counted from the last response. A head that has started should
//! arrive quickly, but the idle time between requests may be long: proxies and load balancers keep connections for 60
//! s, and a request sent just as the connection closes is lost. This module gives hyper a timer that checks whether the
//! head has started.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// The idle timeout between requests, as a multiple of the head timeout.
pub(crate) const IDLE_TIMES: u32 = 5;

/// The timer that hyper uses for one connection's request heads. It allows a longer wait before the first byte.
#[derive(Clone)]
pub(crate) struct HeadTimer {
    head_time: Duration,
    waiting: Arc<Mutex<HeadWait>>,
}

/// The state of the wait for a request head.
struct HeadWait {
    /// The timeout until the first byte.
    patience: Duration,
    /// When the first byte arrived.
    begun: Option<Instant>,
}

impl HeadTimer {
    pub(crate) fn new(head_time: Duration) -> HeadTimer {
        // The first request gets no extra idle time.
        HeadTimer { head_time, waiting: Arc::new(Mutex::new(HeadWait { patience: head_time, begun: None })) }
    }

    fn lock(&self) -> MutexGuard<'_, HeadWait> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that bytes arrived. The first read of a request starts the timeout for its head.
    pub(crate) fn read(&self) {
        self.lock().begun.get_or_insert_with(Instant::now);
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(Instant::now() + duration)
    }

    /// Starts the timeout for a new request head, ignoring the given deadline. hyper calls this for no other purpose.
    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        let mut waiting = self.lock();
        waiting.begun = None;
        let idle_end = Instant::now() + waiting.patience;
        waiting.patience = self.head_time.saturating_mul(IDLE_TIMES);
        drop(waiting);
        Box::pin(HeadSleep {
            timer: self.clone(),
            idle_end,
            sleep: Box::pin(tokio::time::sleep_until(idle_end.into())),
        })
    }
}

/// Completes when the head times out.
struct HeadSleep {
    timer: HeadTimer,
    idle_end: Instant,
    sleep: Pin<Box<tokio::time::Sleep>>,
}

impl Sleep for HeadSleep {}

impl Future for HeadSleep {
    type Output = ();

    /// Moves the deadline once the head has begun to arrive. hyper polls this after every read that leaves the head
    /// incomplete.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let begun = self.timer.lock().begun;
        let end = begun.map_or(self.idle_end, |begun| begun + self.timer.head_time).into();
        if self.sleep.deadline() != end {
            self.sleep.as_mut().reset(end);
        }
        self.sleep.as_mut().poll(context)
    }
}
