//! Shows in the status that this node is trying new code, once that takes long.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A trial is shown after this time.
const LONG_TRIAL: Duration = Duration::from_secs(2);

/// The starts of the running trials.
#[derive(Default)]
pub(crate) struct RunningTrials(Mutex<Vec<Instant>>);

impl RunningTrials {
    fn starts(&self) -> MutexGuard<'_, Vec<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a trial until the result is dropped.
    pub(crate) fn begin(&self) -> impl Drop + use<'_> {
        struct Guard<'a>(&'a RunningTrials, Instant);
        impl Drop for Guard<'_> {
            fn drop(&mut self) {
                let mut starts = self.0.starts();
                let position = starts.iter().position(|start| *start == self.1).expect("the trial was recorded");
                starts.remove(position);
            }
        }
        let start = Instant::now();
        self.starts().push(start);
        Guard(self, start)
    }

    pub(crate) fn notice(&self) -> Option<String> {
        let is_long = self.starts().first()?.elapsed() >= LONG_TRIAL;
        is_long.then(|| "new code is being tried on a copy of the state, while calls continue".into())
    }
}
