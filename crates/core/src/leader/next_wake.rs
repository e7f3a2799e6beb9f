//! Finds the next timer that the leader's working copy of the state requests.

use std::time::Duration;

use crate::api::container::Container;
use crate::api::wake::Wake;
use crate::base::context::Stamps;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::leader::fork::Fork;
use crate::log::batch::{Batch, Record};
use crate::state::store::Halt;

/// The furthest ahead that a timer may be set. A later time was probably meant for the wall clock.
const WAKE_MAX: Duration = Duration::from_secs(20 * 366 * 24 * 3600);

/// Returns a state's next timer, or `None` if it requests none, given the cluster's current `elapsed` time. Runs the
/// container's code.
///
/// # Errors
/// Fails if the container fails, or returns an elapsed time more than about 20 years ahead.
pub fn next_wake<C: Container>(
    container: &C,
    state: &C::State,
    elapsed: Duration,
) -> Result<Option<Wake<C::Method>>, Failure> {
    match panics::caught("wake", || container.wake(state))? {
        Some(ref wake @ Wake { at, .. }) if wake.time_ms().is_none() && at > elapsed.saturating_add(WAKE_MAX) => {
            let message = format!(
                "wake asks for {} s, and `elapsed` is {} s: `at` counts from the beginning of the cluster, as `elapsed` does, and \
                 not from 1970, as `time` does. For a time of the wall clock, return `time` instead (in Rust: `Wake::at_time`)",
                at.as_secs(),
                elapsed.as_secs()
            );
            Err(Failure { message, at: None })
        }
        wake => Ok(wake),
    }
}

impl<C: Container> Fork<C> {
    /// Recomputes the next timer from the working copy of the state, by calling the container's `wake`.
    pub fn look_ahead(&mut self) {
        self.next_wake = next_wake(&*self.store.container, &self.store.state, self.store.stamps.elapsed);
    }

    /// Returns the timer found by the last call to `look_ahead`.
    ///
    /// # Errors
    /// Fails if the container failed or returned a time too far ahead.
    pub fn next_wake(&self) -> Result<Option<&Wake<C::Method>>, &Failure> {
        self.next_wake.as_ref().map(Option::as_ref)
    }

    /// Creates a batch that only records the current time, so that the next leader continues from that time.
    ///
    /// # Errors
    /// Fails if the batch is inconsistent with the fork's own store.
    pub fn tick(&mut self, counter: u64, stamps: Stamps, seed: u64) -> Result<Batch<C>, Halt> {
        let header = self.header(counter, stamps, seed, false);
        // Repeating the previous sweep is a no-op.
        let sweep = Record::Sweep { sessions_before: self.store.sessions.swept_before(), ids_before: Duration::ZERO };
        let batch = self.complete(header, vec![sweep]);
        self.store.advance(&batch, |_, _, _, _| {})?;
        Ok(batch)
    }
}
