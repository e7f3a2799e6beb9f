//! How a fork sees that a time comes for which its state waits.

use std::time::Duration;

use crate::batch::{Batch, Record};
use crate::container::Container;
use crate::context::Stamps;
use crate::failure::Failure;
use crate::fork::Fork;
use crate::panics;
use crate::store::Halt;
use crate::wake::Wake;

/// How far ahead a state may ask to be woken: what is later was meant for another clock.
const WAKE_MAX: Duration = Duration::from_secs(20 * 366 * 24 * 3600);

/// Asks a state when it wants to be woken next, `elapsed` after the beginning of its cluster. Runs the container's code.
///
/// # Errors
/// When the container breaks, or names a time that never comes.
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
    /// Asks the provisional state when it wants to be woken next. Runs the container's code.
    pub fn look_ahead(&mut self) {
        self.next_wake = next_wake(&*self.store.container, &self.store.state, self.store.stamps.elapsed);
    }

    /// What it said when it was asked last.
    ///
    /// # Errors
    /// When the container broke, or the time is not one that comes.
    pub fn next_wake(&self) -> Result<Option<&Wake<C::Method>>, &Failure> {
        self.next_wake.as_ref().map(Option::as_ref)
    }

    /// A batch that does nothing but say how late it is: the next leader goes on from there.
    ///
    /// # Errors
    /// When the fork contradicts itself.
    pub fn tick(&mut self, counter: u64, stamps: Stamps, seed: u64) -> Result<Batch<C>, Halt> {
        let header = self.header(counter, stamps, seed, false);
        // What was forgotten before is forgotten again.
        let sweep = Record::Sweep { sessions_before: self.store.sessions.swept_before(), ids_before: Duration::ZERO };
        let batch = self.complete(header, vec![sweep]);
        self.store.advance(&batch, |_, _, _, _| {})?;
        Ok(batch)
    }
}
