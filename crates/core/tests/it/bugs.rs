//! Tests that planted bugs have an observable effect.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{Counter, apply, call, commit, fork, next_batch, open, opened, session};
use conflux_core::bugs::{self, Bug};
use conflux_core::*;

#[test]
fn planting_one_bug_enables_no_other() {
    assert!(Bug::ALL.iter().all(|bug| !bugs::is(*bug)));
    for bug in Bug::ALL {
        bugs::plant(Some(bug));
        assert!(Bug::ALL.iter().all(|other| bugs::is(*other) == (*other == bug)));
    }
    bugs::plant(None);
    assert!(Bug::ALL.is_sorted());
}

#[test]
fn no_chain_check_applies_an_orphaned_batch() {
    let mut store = opened(Counter);
    let mut leader = fork(&store);
    let _refused = next_batch(&mut leader, vec![open("b", 1)]);
    let behind = next_batch(&mut leader, vec![call(1, 1, None, 5)]);
    assert!(matches!(store.apply(&behind, |_, _, _| {}), Ok(Applied::Skipped)));
    bugs::plant(Some(Bug::NoChainCheck));
    apply(&mut store, &behind);
    assert_eq!(**store.state(), 5);
    bugs::plant(None);
}

#[test]
fn planted_session_bugs_lose_sessions() {
    let mut store = opened(Counter);
    bugs::plant(Some(Bug::SessionsLostInSnapshot));
    let saved = store.save().expect("it can be written");
    bugs::plant(None);
    let restored = Store::restore(Arc::new(Counter), &saved).expect("it can be read");
    assert_eq!(restored.head(), store.head());
    assert_eq!(restored.sessions().key(&session("a", 1)), None);

    store.forget_sessions(Duration::from_secs(1));
    assert_eq!(store.sessions().key(&session("a", 1)), None);
}

#[test]
fn gap_at_snapshot_makes_a_subscriber_miss_actions() {
    let mut store = opened(Counter);
    for number in 1..=3 {
        commit(&mut store, vec![call(number, 1, None, 5)]);
    }
    // A snapshot of the first three.
    let mut history = History::new(Index(0), Arc::new(0), 8, 1024);
    history.reset(store.index(), store.state().clone());
    history.extend([commit(&mut store, vec![call(4, 1, None, 5)])], 10, store.state());
    assert!(matches!(history.since(Index(1), 9), Owed::Reset));
    bugs::plant(Some(Bug::GapAtSnapshot));
    let Owed::Changes(changes) = history.since(Index(1), 9) else { panic!("there is one") };
    assert_eq!(changes.iter().map(|change| change.index).collect::<Vec<_>>(), [Index(4)]);
    bugs::plant(None);
}
