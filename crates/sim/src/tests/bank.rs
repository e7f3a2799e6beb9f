//! Moves money among rooms that sleep, end, are full and await a migration, with and without planted bugs.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::bugs::{Bug, plant};
use conflux::{
    Container, Context, Encoded, InRoom, KindSet, KindState, Kinds, Random, Reject, RoomStates, Rooms, Users, Viewer,
    Wake,
};
use serde::{Deserialize, Serialize};

use super::sleep::flush_often;
use super::users::run_selected_seeds;
use crate::{FaultKind, Kept, Looked, Promise, Simulation};

const ROOMS: u64 = 10;
const OVERDRAFT: i64 = 50;
const ROOM_BYTES_MAX: usize = 1000;

/// Timers are due at multiples of this, so that those of several rooms share a batch.
const GRID: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Method {
    /// Pays the amount to each of the rooms. Without any, it pays a new room with a random name.
    Pay(Vec<String>, i64),
    /// Chooses the room that the views read.
    Follow(String),
    /// Replaces the timer.
    Plan(Job),
    /// Makes the room too large, until its timer runs.
    Fill,
    /// Internal, like all that follow. The flag is set if a timer has paid.
    Receive(i64, bool),
    Run(Job),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Job {
    Tidy,
    /// Pays the whole balance to a room, and ends this one.
    Close(String),
    /// Pays a room, after this many runs that only ask for the next one.
    Send(String, u8),
}

#[derive(Debug, Serialize, Deserialize)]
enum Action {
    /// The flag is set if the method has seen a room whose timer should have run before it.
    Booked(i64, bool),
    Followed(String),
    Planned(Job),
    Filled,
    Ran(i64),
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    balance: i64,
    /// Drawn by the last booking.
    receipt: Option<String>,
    followed: Option<String>,
    timer: Option<(Duration, Job)>,
    filler: String,
    is_closed: bool,
    was_late: bool,
}

struct Account;

impl Container for Account {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        let is_other = |room: &String| context.room().is_some_and(|own| **own != **room);
        Ok(Some(match method {
            Method::Pay(mut rooms, amount) => {
                rooms.extend(rooms.is_empty().then(|| format!("account/{}", context.uuid())));
                let rooms = BTreeSet::from_iter(rooms.into_iter().filter(is_other));
                for room in rooms.iter() {
                    context.also(room, &Method::Receive(amount, false));
                }
                let sum = amount * rooms.len() as i64;
                let guarantee = state.followed.as_ref().map_or(0, |room| context.read::<State>(room).balance.max(0));
                if state.balance + OVERDRAFT + guarantee < sum {
                    return Err("the account is overdrawn".into());
                }
                Action::Booked(-sum, false)
            }
            Method::Receive(_, false) if state.balance > 2 * OVERDRAFT => return Err("the account has enough".into()),
            Method::Receive(amount, is_timer) => {
                let is_due = matches!(state.timer, Some((at, Job::Tidy)) if at <= context.elapsed());
                Action::Booked(amount, is_due && !is_timer)
            }
            Method::Follow(room) => Action::Followed(room),
            Method::Plan(job) => Action::Planned(job),
            Method::Fill => Action::Filled,
            Method::Run(Job::Close(room)) if is_other(&room) => {
                context.also(&room, &Method::Receive(state.balance, true));
                Action::Ran(state.balance)
            }
            Method::Run(Job::Send(room, 0)) if is_other(&room) => {
                context.also(&room, &Method::Receive(1, true));
                Action::Ran(1)
            }
            Method::Run(_) => Action::Ran(0),
        }))
    }

    fn reduce(&self, state: &mut State, action: &Action, context: &Context<'_>) {
        let next = GRID * (2 + (context.elapsed().as_millis() / GRID.as_millis()) as u32);
        match action {
            Action::Booked(amount, is_late) => {
                state.balance += amount;
                state.receipt = Some(context.uuid());
                state.is_closed = false;
                state.was_late = state.was_late || *is_late;
            }
            Action::Followed(room) => state.followed = Some(room.clone()),
            // Two full rooms whose timers pay each other would stay full.
            Action::Planned(job) => {
                state.filler = String::new();
                state.timer = Some((next, job.clone()));
            }
            Action::Filled => {
                state.filler = "x".repeat(ROOM_BYTES_MAX);
                state.timer = Some((next + 2 * GRID, Job::Tidy));
            }
            Action::Ran(paid) => {
                state.balance -= paid;
                state.filler.clear();
                match state.timer.take() {
                    Some((at, Job::Send(room, left @ 1..))) => {
                        state.timer = Some((at + Duration::from_nanos(1), Job::Send(room, left - 1)));
                    }
                    Some((_, Job::Close(_))) => state.is_closed = state.balance == 0,
                    _ => {}
                }
            }
        }
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        state.timer.clone().map(|(at, job)| Wake { at, method: Method::Run(job) })
    }

    fn ended(&self, state: &State) -> bool {
        // A call may plan a timer before the leader removes a closed account, and that timer may make another payment.
        state.is_closed && state.balance == 0
    }

    fn invariant(&self, state: &State) -> Result<(), String> {
        if state.was_late { Err("a call has come before a timer that was due".into()) } else { Ok(()) }
    }

    fn users(&self) -> Users<State, Method> {
        // Pages choose among a few rooms, so these views lead them to the others.
        let balances = |viewer: &Viewer<'_>, first: u64| {
            let own = viewer.read::<State>(&room(first));
            (own.balance, own.followed.as_ref().map(|room| viewer.read::<State>(room).balance))
        };
        Users::new(|method| !matches!(method, Method::Receive(..) | Method::Run(_)))
            .view("shared", move |state: &State, viewer, (): ()| {
                Ok((state.balance, balances(viewer, 3), balances(viewer, 4)))
            })
            .view("own", move |_, viewer, (): ()| match balances(viewer, viewer.caller().id().len() as u64 + 3) {
                (..0, _) => Err(Reject::new("that account is overdrawn")),
                balances => Ok(balances),
            })
    }
}

fn room(nth: u64) -> String {
    format!("account/r{}", nth % ROOMS)
}

fn draw(random: &mut Random) -> InRoom<Encoded> {
    let [own, first, second] = [(); 3].map(|()| room(random.below(ROOMS)));
    let amount = 1 + random.below(30) as i64;
    let method = match random.below(24) {
        0 => Method::Pay(Vec::new(), 1),
        1..3 => Method::Follow(first),
        3..5 => Method::Plan(Job::Tidy),
        5..8 => Method::Plan(Job::Close(first)),
        8..12 => Method::Plan(Job::Send(first, random.below(2) as u8)),
        12 => Method::Fill,
        13..16 => Method::Pay(vec![first, second], amount),
        _ => Method::Pay(vec![first], amount),
    };
    InRoom::new(&own.parse().unwrap(), Encoded::new(&method).unwrap())
}

fn books_balance(rooms: &RoomStates<KindState>) -> Result<(), String> {
    let accounts = Vec::from_iter(rooms.iter().map(|(_, state)| state.get::<State>().unwrap()));
    let receipts = Vec::from_iter(accounts.iter().filter_map(|account| account.receipt.as_ref()));
    match accounts.iter().map(|account| account.balance).sum::<i64>() {
        0 if BTreeSet::from_iter(&receipts).len() == receipts.len() => Ok(()),
        0 => Err("two rooms have drawn the same receipt".into()),
        sum => Err(format!("the balances add up to {sum}")),
    }
}

fn bank(awake: usize) -> Simulation<Rooms<KindSet<Reject>>> {
    let rooms = Kinds::new().kind("account", Account).build().unwrap().with_invariant_of_all(books_balance);
    let simulation = crate::check(rooms).calls(draw).length(Duration::from_secs(16)).adjusted(flush_often);
    simulation.fatal_failures(|_| true).rooms_awake(awake).room_bytes_max(ROOM_BYTES_MAX)
}

/// Each bug, the number of rooms that are awake, the fault that exposes it, the seed at which the search starts, and the
/// promises that may be broken.
const FOUND: [(Bug, usize, FaultKind, u64, &[Promise]); 5] = [
    (Bug::ViewIgnoresReads, 2, FaultKind::Delay, 0, &[Promise::Views, Promise::ViewsBeforeAnswers]),
    (Bug::ViewMissesSleepers, 2, FaultKind::Delay, 0, &[Promise::Views]),
    (Bug::PartsShareRandomness, 2, FaultKind::Delay, 0, &[Promise::Invariant]),
    (Bug::ReachMissesSleepers, 2, FaultKind::Delay, 0, &[Promise::Sleep, Promise::ExactValidation]),
    (Bug::OwnCallAfterChange, 20, FaultKind::Delay, 1, &[Promise::Invariant, Promise::Rooms]),
];

/// The number of seeds that are tried for each bug.
const SEEDS_MAX: u64 = 60;

fn broken(bug: Option<Bug>, awake: usize, fault: FaultKind, seed: u64) -> Option<Promise> {
    let run = std::thread::spawn(move || {
        plant(bug);
        bank(awake).nodes(3).faults([fault]).run_one(seed, &Kept::default(), Looked::default())
    });
    Some(run.join().expect("it does not panic").expect("it can be run").wrong?.promise)
}

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(bank(2).with_upgrades());
}

mod slow {
    use super::*;

    /// Prints the seed that finds each bug. Enter it in `FOUND` if it is not the first that is tried.
    #[test]
    fn each_planted_bug_is_found_by_its_checker() {
        let is_missed = |&(bug, awake, fault, from, promises): &(Bug, usize, FaultKind, u64, &[Promise])| {
            let finds = |seed: &u64| broken(Some(bug), awake, fault, *seed).is_some_and(|it| promises.contains(&it));
            let Some(seed) = (from..from + SEEDS_MAX).find(finds) else { return true };
            println!("{bug:?} is found by seed {seed}");
            false
        };
        assert_eq!(Vec::from_iter(FOUND.into_iter().filter(is_missed).map(|(bug, ..)| bug)), []);
    }
}

mod full {
    use super::*;

    #[test]
    fn nothing_is_found_without_a_planted_bug() {
        for (awake, fault, seed) in BTreeSet::from(FOUND.map(|(_, awake, fault, seed, _)| (awake, fault, seed))) {
            assert_eq!(broken(None, awake, fault, seed), None, "seed {seed} with {fault}");
        }
    }

    /// In this run, the founder is wiped before another node has its first entry.
    #[test]
    fn a_wiped_founder_founds_the_cluster_again() {
        let run = bank(2).with_upgrades().run_one(2_027_010_800_610, &Kept::default(), Looked::default());
        assert_eq!(run.unwrap().wrong, None);
    }

    /// In these runs the leader refuses a call in a full room. Its outcome is then erased, or is not visible at the caller's node.
    #[test]
    fn the_checkers_know_the_outcomes_of_refused_calls() {
        for (seed, kept) in [(1_798_712_533_033, "faults=0-1;asks=13"), (1_798_715_665_240, "faults=1;asks=9,20,31,38")]
        {
            let run = bank(2).with_upgrades().run_one(seed, &kept.parse().unwrap(), Looked::default());
            assert_eq!(run.unwrap().wrong, None, "seed {seed}");
        }
    }
}
