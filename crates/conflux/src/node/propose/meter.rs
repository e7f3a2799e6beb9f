//! The only way for the leader to run the container's code.
//!
//! A run gives its result as [`Unpaid`], which opens only for a [`Receipt`]. The scheduler issues a receipt when it charges a
//! [`Party`](crate::node::scheduler::Party), so new work on the leader does not compile until it names who pays for it.

use std::time::Duration;

use conflux_core::Container;
use tokio::time::Instant;

use crate::base::offload::Offload;
use crate::node::scheduler::Receipt;

/// Runs code on the leader without stalling the thread's other tasks.
pub(super) struct Meter(Offload);

/// The result of a run that has yet to be charged.
#[must_use = "the run must be charged"]
pub(super) struct Unpaid<T> {
    result: T,
    took: Duration,
}

impl Meter {
    pub(super) fn new() -> Meter {
        Meter(Offload::in_tasks())
    }

    /// Runs `work`, which calls the code of `container`.
    pub(super) fn run<C: Container, T>(&self, container: &C, work: impl FnOnce() -> T) -> Unpaid<T> {
        let begun = Instant::now();
        let result = self.0.run_of(container, work);
        Unpaid { result, took: begun.elapsed() }
    }

    /// Like [`run`](Self::run), for work that is known to take long.
    pub(super) fn run_long<T>(&self, work: impl FnOnce() -> T) -> Unpaid<T> {
        let begun = Instant::now();
        let result = self.0.run(true, work);
        Unpaid { result, took: begun.elapsed() }
    }
}

impl<T> Unpaid<T> {
    /// Passes the result and the time of the run to `charge`, and then returns the result.
    pub(super) fn pay(self, charge: impl FnOnce(&T, Duration) -> Receipt) -> T {
        let _receipt = charge(&self.result, self.took);
        self.result
    }

    /// Converts the result, given the time of the run.
    pub(super) fn map<U>(self, convert: impl FnOnce(T, Duration) -> U) -> Unpaid<U> {
        Unpaid { result: convert(self.result, self.took), took: self.took }
    }
}
