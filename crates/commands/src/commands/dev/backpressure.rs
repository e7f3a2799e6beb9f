//! Backpressure for `dev`: limits the input lines in flight to as many calls as the cluster can answer promptly.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The maximum number of lines in flight. A batch holds no more calls than this.
pub(crate) const IN_FLIGHT_MAX: usize = 1024;

/// The initial limit, before any latency is known.
const IN_FLIGHT_FIRST: usize = 8;

/// If an answer takes longer than this, the limit on unanswered input lines is lowered.
const SLOW: Duration = Duration::from_millis(500);

/// An answer also counts as slow if it takes longer than the call's deadline divided by this number.
const DEADLINE_SHARE: u32 = 8;

/// Hands out one permit for each unanswered input line, which limits their number.
#[derive(Clone)]
pub(crate) struct Entrance(Arc<Semaphore>);

/// The permit that an input line holds until it is answered, and when it was acquired.
#[derive(Debug)]
pub(crate) struct LinePermit {
    permit: OwnedSemaphorePermit,
    since: Instant,
}

impl Entrance {
    pub(crate) async fn enter(&self) -> LinePermit {
        let permit = self.0.clone().acquire_owned().await.expect("the semaphore is never closed");
        LinePermit { permit, since: Instant::now() }
    }
}

/// Adjusts the limit on unanswered input lines: raises it while answers are fast, and halves it when one is slow.
/// Queueing alone then does not make a call miss its deadline.
pub(crate) struct InputWindow {
    places: Arc<Semaphore>,
    slow: Duration,
    limit: usize,
    /// The number of permits still to be discarded as they are released, after the limit was lowered.
    surplus: usize,
    /// The number of outstanding answers that were in flight at the last halving. They will be slow too, so they are
    /// ignored.
    stale: usize,
}

impl InputWindow {
    /// Starts at the initial limit. `deadline` is each call's timeout, and a short one lowers what counts as slow.
    pub(crate) fn new(deadline: Duration) -> InputWindow {
        InputWindow {
            places: Arc::new(Semaphore::new(IN_FLIGHT_FIRST)),
            slow: SLOW.min(deadline / DEADLINE_SHARE),
            limit: IN_FLIGHT_FIRST,
            surplus: 0,
            stale: 0,
        }
    }

    pub(crate) fn entrance(&self) -> Entrance {
        Entrance(self.places.clone())
    }

    /// Records an answer, adjusts the limit, and releases or removes the permit.
    pub(crate) fn answered(&mut self, place: LinePermit) {
        let took = place.since.elapsed();
        if self.stale > 0 {
            self.stale -= 1;
        } else if took > self.slow && self.limit > 1 {
            let kept = self.limit / 2;
            self.stale = self.limit - 1;
            self.surplus += self.limit - kept;
            self.limit = kept;
        } else if took < self.slow / 4 && self.limit < IN_FLIGHT_MAX {
            self.limit += 1;
            match self.surplus {
                0 => self.places.add_permits(1),
                _ => self.surplus -= 1,
            }
        }
        if self.surplus > 0 {
            self.surplus -= 1;
            place.permit.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Admits as many lines as possible and answers each after `took`. Returns their number.
    async fn round(pace: &mut InputWindow, took: Duration) -> usize {
        let entrance = pace.entrance();
        let mut places = Vec::new();
        while entrance.0.available_permits() > 0 {
            places.push(entrance.enter().await);
        }
        tokio::time::advance(took).await;
        let count = places.len();
        for place in places {
            pace.answered(place);
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn fast_answers_widen_the_window_and_slow_ones_shrink_it() {
        let mut pace = InputWindow::new(Duration::from_secs(10));
        assert_eq!(round(&mut pace, Duration::from_millis(1)).await, 8);
        assert_eq!(round(&mut pace, Duration::from_millis(1)).await, 16);
        for _ in 0..8 {
            round(&mut pace, Duration::from_millis(1)).await;
        }
        assert_eq!(round(&mut pace, Duration::from_millis(300)).await, 1024);
        assert_eq!(round(&mut pace, Duration::from_millis(600)).await, 1024);
        assert_eq!(round(&mut pace, Duration::from_millis(600)).await, 512);
        for _ in 0..20 {
            round(&mut pace, Duration::from_secs(2)).await;
        }
        assert_eq!(round(&mut pace, Duration::from_millis(1)).await, 1);
        assert_eq!(round(&mut pace, Duration::from_millis(1)).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_deadline_shrinks_the_window_sooner() {
        let mut pace = InputWindow::new(Duration::from_secs(1));
        assert_eq!(round(&mut pace, Duration::from_millis(200)).await, 8);
        assert_eq!(round(&mut pace, Duration::from_millis(200)).await, 4);
    }
}
