//! Tests of deeply nested states.

use std::collections::BTreeMap;

use crate::common::{Program, apply, call, fork, opened, restored};
use conflux_core::*;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// How deep a state may nest.
const LEVELS_MAX: u64 = 1024;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Nested {
    Leaf,
    In(Box<Nested>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Forest {
    others: Vec<u32>,
    tree: Nested,
}

type Grows = Program<Forest, u32>;

/// A forest with one tree. An action wraps the tree in that many more levels; 0 removes it.
fn grows(others: u32) -> Grows {
    Program::new(Forest { others: (0..others).collect(), tree: Nested::Leaf }, |Forest { tree, .. }, action| {
        if *action == 0 {
            *tree = Nested::Leaf;
        }
        for _ in 0..*action {
            *tree = Nested::In(Box::new(std::mem::replace(tree, Nested::Leaf)));
        }
    })
}

/// A single-node cluster, driven as a node would drive it.
struct Cluster {
    store: Store<Grows>,
    leader: Fork<Grows>,
}

impl Cluster {
    fn new(others: u32) -> Cluster {
        let store = opened(grows(others));
        Cluster { leader: fork(&store), store }
    }

    fn commit(&mut self, requests: Vec<Request<Grows>>) -> Option<Batch<Grows>> {
        let counter = self.leader.store().head().counter + 1;
        let built = self.leader.batch(counter, Stamps::default(), 0, requests, false).expect("sound");
        if let Some(built) = &built {
            apply(&mut self.store, built);
        }
        if self.leader.is_damaged() {
            self.leader = fork(&self.store);
            self.leader.find_out();
        }
        built
    }

    /// Performs calls in batches of at most `at_once`, and returns each call's failure message, if any.
    fn perform(&mut self, methods: &[u32], at_once: usize) -> Vec<Option<String>> {
        let first = self.store.sessions().get(SessionKey(1)).expect("it is open").next().0;
        let mut ended = Vec::new();
        while ended.len() < methods.len() {
            let numbers = first + ended.len() as u64..;
            let calls = numbers.zip(&methods[ended.len()..]).take(at_once);
            let calls = calls.map(|(number, method)| call(number, number, None, *method));
            let Some(batch) = self.commit(calls.collect()) else { continue };
            ended.extend(batch.records.iter().map(|record| match record {
                Record::Call { verdict: Verdict::Action(_), .. } => None,
                Record::Call { verdict: Verdict::Failed(failure), .. } => Some(failure.to_string()),
                other => panic!("{other:?}"),
            }));
        }
        ended
    }

    /// Saves and restores the store, as for a node that joins late.
    fn save_and_restore(&self) {
        assert!(restored(&self.store).state() == self.store.state());
        self.store.state().to_json().expect("it is shown");
    }
}

fn too_deep() -> Option<String> {
    Some("the state would nest deeper than 1024 levels".to_owned())
}

/// A state of more than 256 levels must not halt a node at its next snapshot.
#[test]
fn a_state_that_grows_deeper_is_saved_until_a_call_fails() {
    // A large state is not measured after each batch.
    for (at_once, others) in [(1, 0), (7, 0), (1000, 0), (1, 9000), (1000, 9000)] {
        let mut cluster = Cluster::new(others);
        let ended = cluster.perform(&[1; LEVELS_MAX as usize + 9], at_once);
        cluster.save_and_restore();
        // The forest itself is a level.
        let taken = LEVELS_MAX as usize - 1;
        assert!(ended[..taken].iter().all(Option::is_none), "{at_once} at once");
        assert!(ended[taken..].iter().all(|ended| *ended == too_deep()), "{at_once} at once");
        // A call that reduces the depth is accepted.
        assert_eq!(cluster.perform(&[0, 1], at_once), [None, None]);
    }
}

#[test]
fn one_action_that_adds_any_number_of_levels_fails_alone() {
    for at_once in [1, 100] {
        let mut cluster = Cluster::new(1000);
        let ended = cluster.perform(&[1, 300, 1, 100_000, 1, 2000, 1, 719, 1], at_once);
        let failed = [3, 5, 8];
        let expected: Vec<_> = (0..9).map(|nth| if failed.contains(&nth) { too_deep() } else { None }).collect();
        assert_eq!(ended, expected);
        cluster.save_and_restore();
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Thread {
    by: Option<Option<u8>>,
    replies: Vec<Thread>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Folder {
    File(u8),
    Folder(BTreeMap<String, Folder>),
}

/// Deserialized in two steps, with its contents buffered first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Tree {
    Leaf(u8),
    Branch { it: Vec<Tree> },
}

/// Wraps a value `times` times, then does everything with it that nodes do with a state, on the test's thread.
fn lives<T: Payload + Clone + PartialEq>(times: usize, leaf: T, inside: fn(T) -> T) -> Result<(), PayloadError> {
    let value = (0..times).fold(leaf, |value, _| inside(value));
    let mut bytes = Vec::new();
    let digest = value.write(&mut bytes)?;
    let read = T::read(&mut &*bytes)?;
    assert!(read == value.clone() && read.digest()? == digest);
    value.to_json().map(drop)
}

#[test]
fn any_thread_can_clone_and_drop_the_deepest_state() {
    let refused = Err(PayloadError("a value nests deeper than 4096 levels".into()));
    for (times, expected) in [(60, Ok(())), (LEVELS_MAX as usize / 2, Ok(())), (2049, refused.clone())] {
        let thread = |it| Thread { by: None, replies: vec![it] };
        // The innermost is one more.
        assert_eq!(lives(times - 1, Thread { by: Some(None), replies: vec![] }, thread), expected);
        assert_eq!(lives(times - 1, Folder::File(1), |it| Folder::Folder([("a".to_owned(), it)].into())), expected);
        assert_eq!(lives(times, Tree::Leaf(1), |it| Tree::Branch { it: vec![it] }), expected);
        assert_eq!(lives(times, Value::Null, |it| Value::from_iter([("a", Value::Array(vec![it]))])), expected);
    }
    for hostile in [[0x91].as_slice(), &[0x81, 0xa2, b'i', b't', 0x91]] {
        assert_eq!(Tree::read(&mut &*hostile.repeat(1_000_000)).map(drop), refused);
    }
    assert_eq!(Nested::read(&mut &*[0x81, 0xa2, b'I', b'n'].repeat(1_000_000)).map(drop), refused);
}

/// With many values, only the rooms that have changed are measured.
#[test]
fn a_room_that_nests_too_deeply_fails_among_large_rooms() {
    let mut leader = fork(&opened(Rooms::new(grows(9000))));
    let mut outcomes =
        (1..).zip([("a", 1), ("b", 1)].into_iter().chain([("a", 4); 300])).map(|(number, (room, levels))| {
            let request = call(number, number, None, InRoom::new(&RoomName::new(room).expect("a name"), levels));
            let batch = leader.batch(number + 1, Stamps::default(), 0, vec![request], false).expect("sound");
            matches!(batch.expect("a batch").records[0], Record::Call { verdict: Verdict::Failed(_), .. })
        });
    // The forest and the first action are two levels.
    assert_eq!(outcomes.position(|has_failed| has_failed), Some(2 + (LEVELS_MAX as usize - 2) / 4));
}
