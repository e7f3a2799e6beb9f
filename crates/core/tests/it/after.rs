//! Tests of `After`, in which a container replaces its earlier version.

#![expect(clippy::disallowed_types, reason = "a conversion that depends on a random order has to be found")]

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use conflux_core::*;
use serde::{Deserialize, Serialize};

use crate::common::{Program, apply, call, fork, next_batch, opened};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Old {
    Add { word: String },
    Take,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum More {
    Add {
        word: String,
        #[serde(default)]
        by: Option<String>,
    },
    Take,
    Clear,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Fewer {
    Add { word: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Needs {
    Add { word: String, by: String },
    Take,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Forgets {
    Add {},
    Take,
}

/// Version 1, which counts each action once.
fn old() -> Program<(Vec<String>, u64), Old> {
    Program::new((vec!["first".into()], 0), |(_, count), _| *count += 1)
}

/// A later version, which counts each action twice.
fn new<M>(version: u32) -> Program<(BTreeMap<String, u64>, u64), M> {
    Program { version, initial: None, ..Program::new((BTreeMap::new(), 0), |(_, count), _| *count += 2) }
}

fn counted((words, count): (Vec<String>, u64)) -> (BTreeMap<String, u64>, u64) {
    (words.into_iter().map(|word| (word, 1)).collect(), count)
}

#[test]
fn both_versions_apply_the_same_history_across_the_upgrade() {
    let after = || After::new(old(), new::<More>(2), counted).expect("it reads all");
    let alone = opened(old());
    let mut leader = fork(&alone);
    let first = next_batch(&mut leader, vec![call(1, 1, None, Old::Take)]);
    let mut alone = alone;
    apply(&mut alone, &first);
    let snapshot = alone.save().expect("it is written");

    // The new program continues with the old program's data, and the old one can read everything it writes.
    let mut both = Store::restore(Arc::new(after()), &snapshot).expect("it has that version, too");
    assert_eq!((both.container().version(), both.digest()), (1, alone.digest()));
    assert_eq!(both.save().expect("it is written"), snapshot);
    assert_eq!(***both.state(), (BTreeMap::from([("first".to_owned(), 1)]), 1), "it is seen as that of the new one");
    let mut leader = fork(&both);
    let calls = vec![call(2, 1, None, More::Add { word: "b".into(), by: None }), call(3, 1, None, More::Clear)];
    let batch = next_batch(&mut leader, calls);
    let Record::Call { verdict: Verdict::Failed(failure), .. } = &batch.records[1] else { panic!("{batch:?}") };
    assert!(failure.message.contains("needs version 2") && failure.message.contains("runs version 1"), "{failure}");
    let bytes = batch.encode().expect("it is written");
    apply(&mut alone, &Batch::decode(&bytes).expect("the old program reads it"));
    apply(&mut both, &batch);
    assert_eq!(both.digest(), alone.digest());

    // The old program halts at the upgrade and names the version.
    let to = after().edition().expect("it can be upgraded to");
    let upgrade = Upgrade::new(to, "ops", "");
    let upgrade = leader.upgrade(101, leader.stamps(1, Default::default()), 1, upgrade).expect("it takes the state up");
    let batch = next_batch(&mut leader, vec![call(4, 1, None, More::Clear)]);
    apply(&mut both, &upgrade);
    apply(&mut both, &batch);
    assert_eq!((both.container().version(), both.state().1, both.index()), (2, 4, Index(4)));
    let bytes = upgrade.encode().expect("it is written");
    let halt = alone.apply(&Batch::decode(&bytes).expect("it is read"), |_, _, _| {}).unwrap_err();
    assert_eq!(halt, Halt::Version { came: 2, is: 1 });

    // The next release has only the new version, and still lists the upgrade.
    let snapshot = both.save().expect("it is written");
    let next = Store::restore(Arc::new(new::<More>(2)), &snapshot).expect("it is its version");
    assert_eq!((next.digest(), next.editions()), (both.digest(), both.editions()));
    let again = next.save().expect("it is written");
    assert_eq!(Store::restore(Arc::new(after()), &again).expect("it is read").editions().len(), 2);
    let refused = Store::restore(Arc::new(old()), &again).err();
    assert_eq!(refused, Some(RestoreError::Halt(Halt::Version { came: 2, is: 1 })));
}

/// A caller may send a call through the old program and retry it through the new one.
#[test]
fn calls_keep_their_fingerprints_and_fields_across_versions() {
    let after = After::new(old(), new::<More>(2), counted).expect("it reads all");
    let before = after.other_version().expect("it has both");
    let by = |by: Option<&str>| More::Add { word: "b".into(), by: by.map(str::to_owned) };
    let of_old = Old::Add { word: "b".into() }.digest().expect("it is written");
    assert_eq!(before.runtime().fingerprint(&by(None)), Ok(of_old));
    assert_eq!(after.runtime().fingerprint(&by(None)), by(None).digest());
    let refused = before.runtime().fingerprint(&by(Some("anna"))).unwrap_err().to_string();
    assert!(refused.contains("needs version 2"), "{refused}");
    let mut leader = fork(&opened(before));
    let batch = next_batch(&mut leader, vec![call(1, 1, None, by(Some("anna"))), call(2, 1, None, by(None))]);
    assert_eq!(batch.actions(), 1, "{batch:?}");
}

/// Each node would compute a different state.
#[test]
fn a_conversion_that_depends_on_a_random_order_is_refused() {
    type Many = (HashMap<u64, u64>, u64);
    let many = || Program::<Many, Old>::new(((0..100).map(|n| (n, n)).collect(), 0), |_, _| {});
    let listed = |version| Program::<_, More> { version, ..Program::new((Vec::new(), 0), |_, _| {}) };
    let upgraded = |convert: fn(Many) -> (Vec<u64>, u64)| {
        let after = After::new(many(), listed(2), convert).expect("it reads all");
        let to = after.edition().expect("it can be upgraded to");
        let earlier = after.other_version().expect("it has both");
        let mut leader = fork(&opened(earlier));
        leader.upgrade(101, Stamps::default(), 1, Upgrade::new(to, "", "")).map(drop)
    };
    let refused = upgraded(|(map, count)| (map.into_keys().collect(), count)).unwrap_err();
    assert!(refused.message.contains("HashMap"), "{refused}");
    let sorted = |(map, count): Many| (BTreeMap::from_iter(map).into_keys().collect(), count);
    upgraded(sorted).expect("it is the same on each node");
}

#[test]
fn a_version_that_cannot_read_the_earlier_one_is_refused() {
    fn refused<M: Payload + Clone + std::fmt::Debug>(version: u32) -> String {
        After::new(old(), new::<M>(version), counted).expect_err("it cannot take its place").to_string()
    }
    assert!(refused::<More>(1).contains("increase `version()`"));
    let fewer = refused::<Fewer>(2);
    assert!(fewer.contains("no method `Take`"), "{fewer}");
    let needs = refused::<Needs>(2);
    assert!(needs.contains(r#"the method {"Add":{"word":"#) && needs.contains("missing field `by`"), "{needs}");
    let forgets = refused::<Forgets>(2);
    assert!(forgets.contains("a part of it is lost"), "{forgets}");
}
