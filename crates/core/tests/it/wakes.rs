//! Tests of timers, with which a state requests a call at a given time.

use std::time::Duration;

use crate::common::{apply, fork, opened};
use conflux_core::*;

/// Requests its only call after the given number of seconds.
#[derive(Debug)]
struct Asks(u64);

impl Container for Asks {
    type State = u64;
    type Method = ();
    type Action = ();
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, (): (), _: &Context<'_>) -> Result<Option<()>, Never> {
        Ok(Some(()))
    }

    fn reduce(&self, count: &mut u64, (): &(), _: &Context<'_>) {
        *count += 1;
    }

    fn wake(&self, _: &u64) -> Option<Wake<()>> {
        assert!(self.0 != 13, "planned: no 13");
        Some(Wake { at: Duration::from_secs(self.0), method: () })
    }
}

/// A wall-clock `time` mistaken for `elapsed` would be due in 57 years.
#[test]
fn an_unreachable_wake_time_or_panic_is_a_failure() {
    for (seconds, expected) in [(60, None), (1_800_000_000, Some("not from 1970")), (13, Some("planned: no 13"))] {
        let mut fork = fork(&opened(Asks(seconds)));
        fork.look_ahead();
        match (fork.next_wake(), expected) {
            (Ok(Some(wake)), None) => assert_eq!(wake.at, Duration::from_secs(seconds)),
            (Err(failure), Some(expected)) => assert!(failure.message.contains(expected), "{failure}"),
            other => panic!("{other:?}"),
        }
    }
}

/// The next leader begins with the time of the last batch.
#[test]
fn a_tick_only_advances_the_clock() {
    let mut store = opened(Asks(60));
    let before = store.digest();
    let stamps = Stamps { time_ms: 5, elapsed: Duration::from_secs(10) };
    let tick = fork(&store).tick(101, stamps, 1).expect("it fits");
    apply(&mut store, &tick);
    assert_eq!((store.stamps(), store.index(), store.digest()), (stamps, Index(0), before));
}
