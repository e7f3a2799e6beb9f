//! Simulates a Rust container whose rules between rooms rest on a lookup and a unique column.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::{ColumnType, Container, Context, Lookup, Random, Reject, RoomStates, Rooms, Table};
use serde::{Deserialize, Serialize};

const TEAM_SIZE: usize = 2;

/// The state of a room, and the call that replaces it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Profile {
    number: Option<u64>,
    team: Option<u64>,
}

struct Player;

impl Container for Player {
    type State = Profile;
    type Method = Profile;
    type Action = Profile;
    type Rejection = Reject;

    fn initial(&self) -> Profile {
        Profile::default()
    }

    fn decide(&self, own: &Profile, next: Profile, context: &Context<'_>) -> Result<Option<Profile>, Reject> {
        if next.team != own.team && context.count(&Lookup::new("players").equal("team", next.team)) >= TEAM_SIZE {
            return Err("That team is full.".into());
        }
        Ok(Some(next))
    }

    fn reduce(&self, own: &mut Profile, next: &Profile, _: &Context<'_>) {
        own.clone_from(next);
    }

    fn tables(&self) -> Vec<Table> {
        let players =
            Table::new("players", "").column("number", ColumnType::Integer).column("team", ColumnType::Integer);
        vec![players.unique(["number"], "That number is taken.").index(["team"])]
    }

    fn sample(&self, random: &mut Random) -> Result<Option<Profile>, String> {
        Ok(Some(Profile { number: Some(random.below(5)), team: Some(random.below(2)) }))
    }
}

fn keeps_both_rules(players: &RoomStates<Profile>) -> Result<(), String> {
    let mut numbers = BTreeSet::new();
    for (room, Profile { number, team }) in players.iter() {
        let members = players.iter().filter(|(_, other)| other.team == *team).count();
        if !numbers.insert(*number) || members > TEAM_SIZE {
            return Err(format!("{room} has a taken number, or is in a full team: {players:?}"));
        }
    }
    Ok(())
}

#[test]
fn rust_rooms_keep_a_quota_and_unique_numbers_while_they_sleep() {
    let players = Rooms::new(Player).with_invariant_of_all(keeps_both_rules);
    let simulation = crate::check(players).rooms_awake(1).length(Duration::from_secs(4)).seeds(0..1);
    let simulation = simulation.fatal_failures(|failure| failure.message.contains("players"));
    let passed = simulation.try_run().unwrap_or_else(|failed| panic!("{failed}"));
    assert!(!passed.is_idle(), "{passed}");
}
