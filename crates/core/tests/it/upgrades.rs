//! Tests that an upgrade has the same effect on the leader's fork, on every store, and after restoring a snapshot.

use std::sync::Arc;

use crate::common::{apply, call, fork, next_batch, opened};
use conflux_core::*;

/// Adds, and each edition multiplies first by its own factor. Its code is the factor; 0 does not load.
#[derive(Clone, Copy, Debug)]
struct Adding {
    factor: u8,
    follows: bool,
}

impl Adding {
    fn of(factor: u8) -> Adding {
        Adding { factor, follows: true }
    }
}

impl Container for Adding {
    type State = Vec<u64>;
    type Method = u64;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> Vec<u64> {
        vec![0]
    }

    fn decide(&self, _: &Vec<u64>, n: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(n))
    }

    fn reduce(&self, state: &mut Vec<u64>, n: &u64, _: &Context<'_>) {
        state[0] += n * u64::from(self.factor);
    }

    fn version(&self) -> u32 {
        self.factor.into()
    }

    fn code(&self) -> Digest {
        Digest(self.factor.into())
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        vec![Digest(u128::from(self.factor) + 1000)]
    }

    fn migrate(&self, from_version: u32, state: &mut Vec<u64>) {
        assert!(self.factor != 13, "planned: no 13");
        state.push(from_version.into());
        state[0] += u64::from(self.factor == 7);
    }

    fn migrates(&self) -> bool {
        self.factor == 9
    }

    fn extends(&self, earlier: &Vec<u64>, state: &Vec<u64>) -> bool {
        state.starts_with(earlier)
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.follows.then(|| [self.factor].into())
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Adding, String> {
        match edition {
            [factor] if self.follows && *factor > 0 => Ok(Adding::of(*factor)),
            _ => Err("it does not load".into()),
        }
    }
}

fn named(id: &str, call: u128) -> Option<Box<ChosenId>> {
    Some(Box::new(ChosenId { id: id.into(), call: Digest(call) }))
}

fn to(factor: u8) -> Upgrade {
    Upgrade::new([factor].into(), "ops", "because")
}

/// Upgrades a fork, at the time of its store.
fn upgrade(fork: &mut Fork<Adding>, counter: u64, factor: u8) -> Result<Batch<Adding>, Failure> {
    let stamps = fork.stamps(5_000, std::time::Duration::ZERO);
    fork.upgrade(counter, stamps, 1, to(factor))
}

/// Returns the batch as a follower receives it.
fn sent(batch: &Batch<Adding>) -> Batch<Adding> {
    Batch::decode(&batch.encode().expect("it is written")).expect("it is read")
}

#[test]
fn forks_stores_and_snapshots_agree_after_an_upgrade() {
    let before = opened(Adding::of(1));
    let mut leader = fork(&before);
    let batches = [
        next_batch(&mut leader, vec![call(1, 1, None, 5)]),
        upgrade(&mut leader, 101, 3).expect("it loads"),
        next_batch(&mut leader, vec![call(2, 1, None, 5)]),
    ];
    let mut follower = before.clone();
    for batch in &batches {
        apply(&mut follower, &sent(batch));
    }
    assert_eq!((&**follower.state(), follower.index()), (&vec![5 + 15, 1], Index(3)), "the upgrade has a place");
    assert_eq!(leader.store().digest(), follower.digest());
    assert_eq!((follower.container().factor, follower.code()), (3, Digest(3)));
    let editions = follower.editions();
    let reported: Vec<_> = editions.iter().map(|it| (it.version, it.index.0, it.time_ms, &*it.by, &*it.note)).collect();
    assert_eq!(reported, [(1, 0, 0, "", ""), (3, 2, 5_000, "ops", "because")]);
    assert_eq!(follower.former_edition().map(|code| &**code), Some(&[1][..]));

    // The snapshot's code applies, regardless of the code the node was started with.
    let snapshot = follower.save().expect("it is written");
    for started_with in [1, 2, 3] {
        let restored = Store::restore(Arc::new(Adding::of(started_with)), &snapshot).expect("it brings its code");
        assert_eq!((restored.container().factor, restored.editions()), (3, editions.clone()));
        assert_eq!(restored.digest(), follower.digest());
    }
    let refused = Store::restore(Arc::new(Adding { factor: 1, follows: false }), &snapshot).err();
    assert_eq!(refused, Some(RestoreError::Halt(Halt::Version { came: 3, is: 1 })));
}

#[test]
fn a_failed_load_or_migration_changes_nothing() {
    let mut leader = fork(&opened(Adding::of(1)));
    let before = leader.store().digest();
    assert_eq!(upgrade(&mut leader, 101, 0).unwrap_err().message, "it does not load");
    let failure = upgrade(&mut leader, 102, 13).unwrap_err();
    assert!(failure.message.contains("planned: no 13"), "{failure}");
    assert_eq!((leader.store().digest(), leader.store().index()), (before, Index(0)));
    let batch = next_batch(&mut leader, vec![call(1, 1, None, 5)]);
    assert_eq!((batch.actions(), &**leader.store().state()), (1, &vec![5]));
}

/// A caller that retries after the upgrade may encode the same call differently.
#[test]
fn request_ids_from_before_an_upgrade_match_any_arguments() {
    let mut leader = fork(&opened(Adding::of(1)));
    next_batch(&mut leader, vec![call(1, 1, named("order", 5), 5)]);
    upgrade(&mut leader, 101, 2).expect("it loads");
    let again = next_batch(&mut leader, vec![call(2, 1, named("order", 6), 6), call(3, 1, named("other", 1), 1)]);
    assert!(matches!(again.records[0], Record::Call { verdict: Verdict::Repeated, .. }), "{again:?}");
    let another = next_batch(&mut leader, vec![call(4, 1, named("other", 2), 2)]);
    assert!(matches!(another.records[0], Record::Call { verdict: Verdict::Conflict, .. }), "{another:?}");
}

/// A release without support for editions must be able to read the snapshots of any history that it can take part in.
#[test]
fn a_history_of_an_earlier_release_carries_no_code_until_the_first_upgrade() {
    let store = opened(Adding::of(2));
    assert_eq!(store.carried().as_deref(), Some(&[2][..]));
    let mut batch = next_batch(&mut fork(&store), vec![call(1, 1, None, 5)]);
    batch.header.code = Digest(1002);
    let mut earlier = store;
    apply(&mut earlier, &batch);
    assert_eq!(earlier.carried(), None);
    assert_eq!(earlier.save().expect("it is written")[0], 4, "the layout of that release");
    let mut leader = fork(&earlier);
    apply(&mut earlier, &sent(&upgrade(&mut leader, 101, 2).expect("it loads")));
    assert_eq!(earlier.carried().as_deref(), Some(&[2][..]));
    assert_eq!(earlier.save().expect("it is written")[0], 5);
    assert_eq!(**earlier.state(), [10], "the same script does not migrate");
}

#[test]
fn rollback_skips_migrate_and_stops_at_a_conversion() {
    let mut leader = fork(&opened(Adding::of(1)));
    let steps: [(u8, &[u64]); 4] = [(2, &[0, 1]), (1, &[0, 1]), (2, &[0, 1, 1]), (7, &[1, 1, 1, 2])];
    for (counter, (factor, state)) in (101..).zip(steps) {
        upgrade(&mut leader, counter, factor).expect("it loads");
        assert_eq!(**leader.store().state(), state, "at {counter}");
    }
    upgrade(&mut leader, 105, 8).expect("it loads");
    let refused = upgrade(&mut leader, 106, 2).unwrap_err();
    assert!(refused.message.contains("the upgrade at index 4 converted the state"), "{refused}");
    upgrade(&mut leader, 107, 7).expect("nothing was converted since");
    // Its `migrate` found nothing to convert, and its actions write the new shape.
    upgrade(&mut leader, 108, 9).expect("it loads");
    upgrade(&mut leader, 109, 7).expect_err("it has another version, and a `migrate`");
    let refused = upgrade(&mut leader, 110, 3).unwrap_err();
    assert!(refused.message.contains("has the shape of version 9"), "{refused}");
}
