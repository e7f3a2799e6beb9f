//! Runs a container with tables and selects, whose rooms sleep and end, with and without planted bugs.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::collections::BTreeMap;
use std::time::Duration;

use conflux::bugs::{Bug, plant};
use conflux::{ColumnType, Container, Context, InRoom, Random, Reject, RoomName, Rooms, Select, Table, Users, Viewer};
use serde::{Deserialize, Serialize};

use super::sleep::flush_often;
use super::users::run_selected_seeds;
use crate::{FaultKind, Kept, Looked, Promise, Simulation};

/// The owner of each item.
type Items = BTreeMap<u64, String>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    Give(u64, String),
    Remove(u64),
}

/// A search of one room that also names other rooms, and returns its scores.
const SEARCH: &str = "select room, id, rank from items_text(words_in(:caller, json_array(:room, 'r0', 'r1', 'r2')))
                      order by room, id";

/// The items in the rooms in which the caller has one. Its reads change with the caller's rooms.
const NEIGHBOURS: &str = "select item.room, item.id, item.value from items own join items item using (room)
                          where own.value = :caller order by item.room, item.id, own.id";

/// A room ends with its last item.
struct Board;

impl Container for Board {
    type State = Items;
    type Method = Method;
    type Action = Method;
    type Rejection = Reject;

    fn initial(&self) -> Items {
        Items::new()
    }

    fn decide(&self, _: &Items, method: Method, _: &Context<'_>) -> Result<Option<Method>, Reject> {
        Ok(Some(method))
    }

    fn reduce(&self, items: &mut Items, action: &Method, _: &Context<'_>) {
        match action {
            Method::Give(id, owner) => items.insert(*id, owner.clone()),
            Method::Remove(id) => items.remove(id),
        };
    }

    fn ended(&self, items: &Items) -> bool {
        items.is_empty()
    }

    fn tables(&self) -> Vec<Table> {
        let items = Table::new("items", "$id").column("id", ColumnType::Integer).column("value", ColumnType::Text);
        vec![items.index(["value"]).search(["value"])]
    }

    fn users(&self) -> Users<Items, Method> {
        let select = |from: &str| Select::new(&format!("select room, id, value from {from} order by room, id"));
        let is_guarded = |items: &Items, viewer: &Viewer<'_>, (): ()| match items.get(&0) {
            Some(banned) if banned == viewer.caller().id() => Err(Reject::new("you are banned")),
            _ => Ok(()),
        };
        Users::new(|_| true)
            .select("own", select("items"), is_guarded)
            .select("listed", select("items_text"), |_, _, (): ()| Ok(()))
            .select("found", Select::new(SEARCH), |_, _, (): ()| Ok(()))
            .select("mine", select("items where value = :caller").of_all_rooms(), |_, _, (): ()| Ok(()))
            .select("neighbours", Select::new(NEIGHBOURS).of_all_rooms(), |_, _, (): ()| Ok(()))
            .select("all", select("items").of_all_rooms(), |_, _, (): ()| Ok(()))
    }
}

fn draw(random: &mut Random) -> InRoom<Method> {
    let id = random.below(2);
    let owner = format!("u{}", 1 + random.below(3));
    let method = if random.below(2) == 0 { Method::Remove(id) } else { Method::Give(id, owner) };
    InRoom::new(&RoomName::new(&format!("r{}", random.below(12))).expect("the name is valid"), method)
}

fn boards() -> Simulation<Rooms<Board>> {
    let simulation = crate::check(Rooms::new(Board)).calls(draw).length(Duration::from_secs(16));
    simulation.adjusted(flush_often).fatal_failures(|_| true).rooms_awake(2).with_upgrades()
}

/// Each bug, the fault that exposes it, and the seed at which the search starts.
const FOUND: [(Bug, FaultKind, u64); 9] = [
    (Bug::TableKeepsRows, FaultKind::Delay, 0),
    (Bug::SelectKeepsResult, FaultKind::Delay, 0),
    (Bug::EmptyLookupIsNoRead, FaultKind::Delay, 0),
    (Bug::OnlyNewRowHits, FaultKind::Delay, 1),
    (Bug::FirstReadsStay, FaultKind::Delay, 2),
    (Bug::SearchIgnoresScope, FaultKind::Delay, 0),
    (Bug::ScoreCountsAllRows, FaultKind::Delay, 0),
    (Bug::TableForgetsEndedRooms, FaultKind::Partition, 7),
    (Bug::TableMissesSleepers, FaultKind::Partition, 2),
];

/// The number of seeds that are tried for each bug.
const SEEDS_MAX: u64 = 40;

fn broken(bug: Option<Bug>, fault: FaultKind, seed: u64) -> Option<Promise> {
    let run = std::thread::spawn(move || {
        plant(bug);
        boards().nodes(3).faults([fault]).run_one(seed, &Kept::default(), Looked::default())
    });
    Some(run.join().expect("it does not panic").expect("it can be run").wrong?.promise)
}

/// In this run, a page reconnects with an open call, and its first turn on the tables is slow.
#[test]
fn a_reported_call_is_in_all_reopened_views() {
    let kept = "nodes=1;faults=;asks=44-45".parse().expect("it is a part of a schedule");
    let run = boards().run_one(86_000_016, &kept, Looked::default());
    assert_eq!(run.expect("it can be run").wrong, None);
}

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(boards());
}

mod slow {
    use super::*;

    /// Prints the seed that finds each bug. Enter it in `FOUND` if it is not the first that is tried.
    #[test]
    fn each_planted_bug_is_found_by_its_checker() {
        let is_expected = |promise| matches!(promise, Promise::Tables | Promise::Views | Promise::ViewsBeforeAnswers);
        let missed = FOUND.into_iter().filter(|(bug, fault, from)| {
            let seed =
                (*from..from + SEEDS_MAX).find(|seed| broken(Some(*bug), *fault, *seed).is_some_and(is_expected));
            println!("{bug:?} is found by seed {seed:?}");
            seed.is_none()
        });
        assert_eq!(Vec::from_iter(missed), []);
    }

    #[test]
    fn a_seed_repeats_its_trace() {
        let run = || boards().run_one(1, &Kept::default(), Looked::default()).expect("it can be run");
        let first = run();
        let second = run();
        assert_eq!(first.hash, second.hash);
        assert!(first.tally.get("table compared") > 0);
    }
}

mod full {
    use super::*;

    /// In this seed, a flipped bit keeps the leader from reading a sleeping room.
    #[test]
    fn a_leader_with_a_damaged_file_may_refuse_a_call() {
        let run = boards().run_one(84_001_098, &Kept::default(), Looked::default()).expect("it can be run");
        assert_eq!(run.wrong, None);
        assert!(run.tally.get("refused during damage") > 0, "the seed no longer provokes the refusal");
    }

    #[test]
    fn nothing_is_found_without_a_planted_bug() {
        for (fault, seed) in std::collections::BTreeSet::from(FOUND.map(|(_, fault, seed)| (fault, seed))) {
            assert_eq!(broken(None, fault, seed), None, "seed {seed} with {fault}");
        }
    }
}
