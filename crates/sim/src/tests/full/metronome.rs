//! A test container that always has a `wake` call pending.

use std::time::Duration;

use conflux::{Container, Context, Never, Wake};

/// Its state is the time of the last beat.
#[derive(Clone, Copy)]
struct Metronome;

impl Container for Metronome {
    type State = Duration;
    type Method = u8;
    type Action = u8;
    type Rejection = Never;

    fn initial(&self) -> Duration {
        Duration::ZERO
    }

    fn decide(&self, _: &Duration, beat: u8, _: &Context<'_>) -> Result<Option<u8>, Never> {
        Ok(Some(beat))
    }

    fn reduce(&self, last: &mut Duration, _: &u8, context: &Context<'_>) {
        *last = context.elapsed();
    }

    fn wake(&self, last: &Duration) -> Option<Wake<u8>> {
        Some(Wake { at: *last + Duration::from_millis(50), method: 0 })
    }
}

#[test]
fn a_timer_that_never_stops_breaks_no_promise() {
    let passed = crate::check(Metronome).calls(|_| 1).length(Duration::from_secs(5)).seeds(0..12).run();
    assert!(passed.tally.get("woken") > 1_000, "{passed}");
}
