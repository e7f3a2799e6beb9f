//! Tests of a changed container that continues with data written by its earlier code.

use std::sync::Arc;

use crate::common::{Program, apply, call, commit, fork, next_batch, open, opened, quiet_planned_panics, restored};
use conflux_core::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Action {
    Added(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old {
    sum: u64,
}

/// The container before the change.
type Before = Program<Old, Action>;

fn before() -> Before {
    Program::new(Old::default(), |state, Action::Added(n)| state.sum += n)
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct New {
    sum: u64,
    /// An added field, which changes the state's digest.
    #[serde(default)]
    largest: u64,
}

/// The container after the change: its reducer doubles, and panics on 13.
type After = Program<New, Action>;

fn after() -> After {
    let reduce = |state: &mut New, Action::Added(n): &Action| {
        assert!(*n != 13, "planned: no 13");
        state.sum += 2 * n;
        state.largest = state.largest.max(*n);
    };
    Program { version: 2, code: Digest(7), ..Program::new(New::default(), reduce) }
}

/// Returns a snapshot of the old container and the encoded batch that follows it.
fn saved(first: u64, second: u64) -> (Vec<u8>, Vec<u8>) {
    let mut store = opened(before());
    commit(&mut store, vec![call(1, 1, None, Action::Added(first))]);
    let behind = next_batch(&mut fork(&store), vec![call(2, 1, None, Action::Added(second))]);
    (store.save().expect("it is written"), behind.encode().expect("it is written"))
}

#[test]
fn a_state_from_other_code_is_refused_unless_allowed() {
    let (snapshot, batch) = saved(5, 6);
    let refused = Store::restore(Arc::new(after()), &snapshot).err();
    assert_eq!(refused, Some(RestoreError::Halt(Halt::Version { came: 1, is: 2 })));
    let origins = conflux_core::Origins::of_snapshot(&snapshot).expect("it has one");
    assert_eq!(origins, Origins { version: 1, code: Digest::default(), index: Index(1) });

    let mut store = Store::restore_by(Arc::new(after()), &snapshot, Code::Changed).expect("it is meant");
    assert_eq!((store.index(), &**store.state()), (Index(1), &New { sum: 5, largest: 0 }), "as it was saved");
    let batch = Batch::<After>::decode(&batch).expect("the actions are the same");
    let refused = store.clone().apply(&batch, |_, _, _| {}).err();
    assert_eq!(refused, Some(Halt::Version { came: 1, is: 2 }));
    assert!(refused.is_some_and(|halt| halt.is_other_code()));
    let applied = store.apply_by(&batch, Code::Changed, |_, _, _| {}).expect("it is meant");
    assert!(matches!(applied, Applied::Changes(changes) if changes.len() == 1));
    assert_eq!((store.index(), &**store.state()), (Index(2), &New { sum: 17, largest: 6 }), "as this code reduces");

    // From here on, the history belongs to the new code.
    let again = restored(&store);
    assert_eq!((again.index(), again.state()), (Index(2), store.state()));
}

/// Appends a copy of a batch's first record.
fn call_again<C: Container>(batch: &mut Batch<C>) {
    let first = batch.records[0].clone();
    Arc::make_mut(&mut batch.records).push(first);
}

#[test]
fn changed_code_still_checks_the_chain_and_sessions() {
    let (snapshot, batch) = saved(5, 6);
    let store = Store::restore_by(Arc::new(after()), &snapshot, Code::Changed).expect("it is meant");
    let batch = Batch::<After>::decode(&batch).expect("the actions are the same");
    let apply = |change: fn(&mut Batch<After>)| {
        let mut batch = batch.clone();
        change(&mut batch);
        store.clone().apply_by(&batch, Code::Changed, |_, _, _| {})
    };
    let skipped = apply(|batch| batch.header.prev = BatchId::ROOT).expect("another place in the chain");
    assert!(matches!(skipped, Applied::Skipped));
    let halted = apply(|batch| batch.header.base = Index(7)).expect_err("another place");
    assert!(matches!(halted, Halt::Corrupt(Corrupt::Place { .. })), "{halted}");
    let halted = apply(call_again).expect_err("a call twice");
    assert!(matches!(halted, Halt::Corrupt(Corrupt::NotNext { .. })), "{halted}");
}

#[test]
fn a_corrupt_batch_reports_no_outcomes() {
    let (snapshot, batch) = saved(5, 6);
    let mut store = Store::restore(Arc::new(before()), &snapshot).expect("it is its own");
    let sound = Batch::<Before>::decode(&batch).expect("it is its own");
    let mut twice = sound.clone();
    call_again(&mut twice);
    let mut decided = vec![(CallNumber(9), Outcome::Void)];
    // Its first call is decided before the second contradicts it.
    store.clone().apply_for(&twice, Some(SessionKey(1)), &mut decided).expect_err("a call twice");
    assert_eq!(decided.len(), 1);
    store.clone().apply_for(&sound, Some(SessionKey(2)), &mut decided).expect("it fits");
    assert_eq!(decided.len(), 1, "no call of another session is heard");
    store.apply_for(&sound, Some(SessionKey(1)), &mut decided).expect("it fits");
    assert!(matches!(&decided[..], [_, (CallNumber(2), Outcome::Committed { index: Index(2), .. })]), "{decided:?}");
}

#[test]
fn a_reducer_failing_on_an_old_action_reports_where() {
    quiet_planned_panics();
    let (snapshot, batch) = saved(5, 13);
    let mut store = Store::restore_by(Arc::new(after()), &snapshot, Code::Changed).expect("it is meant");
    let batch = Batch::<After>::decode(&batch).expect("the actions are the same");
    let halted = store.apply_by(&batch, Code::Changed, |_, _, _| {}).expect_err("it will not");
    assert!(matches!(&halted, Halt::Reducer { index: Index(1), failure } if failure.message.contains("no 13")));
}

#[test]
fn a_truncated_snapshot_is_refused_with_changed_code() {
    let (snapshot, _) = saved(5, 6);
    for cut in 0..snapshot.len() {
        assert!(Store::restore_by(Arc::new(after()), &snapshot[..cut], Code::Changed).is_err(), "cut at {cut}");
    }
}

/// Adding a field to the state must not prevent nodes from starting.
#[test]
fn a_snapshot_loads_after_the_state_gains_a_field() {
    let old = || Arc::new(before());
    let new = || Arc::new(Program { version: 1, code: Digest::default(), ..after() });
    let (bytes, _) = saved(7, 1);
    assert!(!Store::restore(old(), &bytes).expect("it is read").is_reshaped());
    let reshaped = Store::restore(new(), &bytes).expect("it is read");
    assert_eq!((&**reshaped.state(), reshaped.is_reshaped()), (&New { sum: 7, largest: 0 }, true));
    let again = restored(&reshaped);
    assert!(!again.is_reshaped());
    // Rolling back removes the field again.
    let back = Store::restore(old(), &again.save().expect("it is written")).expect("it is read");
    assert_eq!((back.state().sum, back.is_reshaped()), (7, true));

    // Corruption is rejected wherever it occurs.
    let at = bytes.windows(3).position(|bytes| bytes == b"sum").expect("fields are named") + 3;
    assert_eq!(bytes[at], 7);
    let mut damaged = bytes;
    damaged[at] = 8;
    let refused = [Store::restore(old(), &damaged).err(), Store::restore(new(), &damaged).err()];
    for error in refused {
        assert!(matches!(error, Some(RestoreError::Halt(Halt::Diverged { .. }))), "{error:?}");
    }
}

#[test]
fn releases_with_different_code_digests_share_a_history() {
    let script = |code, earlier_codes| Program {
        code: Digest(code),
        earlier_codes,
        ..Program::new(0, |sum: &mut u64, n: &u64| *sum += n)
    };
    let released = Arc::new(script(5, vec![]));
    let today = Arc::new(script(9, vec![Digest(5)]));
    let led = |store: &Store<_>, number| next_batch(&mut fork(store), vec![open("a", number)]);
    let mut old = Store::new(released.clone());
    let first = led(&old, 1);
    apply(&mut old, &first);

    let mut new = Store::restore(today.clone(), &old.save().expect("it is written")).expect("it is the same code");
    let second = led(&new, 2);
    // A node of the earlier release knows only the old digest, including in snapshots.
    apply(&mut old, &second);
    apply(&mut new, &second);
    Store::restore(released, &new.save().expect("it is written")).expect("it is its code");

    let mut follower = Store::new(today.clone());
    apply(&mut follower, &first);
    let fresh = led(&Store::new(today), 1);
    assert_eq!((fresh.header.code, led(&follower, 3).header.code), (Digest(9), Digest(5)));
    // A new generation uses only the current digest.
    let reborn = new.reborn(1, Roster::default());
    assert_eq!(led(&reborn, 4).header.code, Digest(9));
    let other = Store::new(Arc::new(script(7, vec![Digest(4)]))).apply(&first, |_, _, _| {}).err();
    assert_eq!(other, Some(Halt::Code { came: Digest(5), is: Digest(7) }));
    assert!(other.is_some_and(|halt| halt.is_other_code()));
}
