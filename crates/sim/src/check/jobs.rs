//! A job runs its mutation at most once in any room, and exactly once in each room that has matched until its turn. It ends once
//! the faults are over.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use conflux::RoomName;
use serde_json::{Map, Value};

use crate::base::violation::{Checked, Wrong, hold};

/// A job takes no further room while this many are set aside.
const ASIDE_MAX: usize = 100;

/// A job gives up the rooms in which it has failed if this many jobs of its starting room already wait for such rooms.
const WAITING_MAX: usize = 128;

/// The names of some rooms.
pub(crate) type RoomNames = BTreeSet<String>;

/// The action that has changed a job's starting room.
#[derive(Clone, Copy)]
pub(crate) enum JobCause<'a> {
    /// A step of the job with this id.
    Step { id: &'a str, changes_other_rooms: bool },
    /// The call that ends the job with this id.
    End { id: &'a str },
    /// Any other action, which may start and cancel jobs.
    Other,
}

/// Follows the open jobs of the committed states.
#[derive(Default)]
pub(crate) struct JobChecks {
    /// The jobs of each starting room, by their ids.
    open: BTreeMap<RoomName, BTreeMap<String, WatchedJob>>,
    /// The number of jobs that have reached all their rooms.
    pub(crate) finished: u64,
    /// The number of rooms that have had their turn after they were set aside.
    pub(crate) retried: u64,
}

struct WatchedJob {
    /// The index of the action that has started it.
    started: u64,
    /// Its entry in the room's state, which `schedule.js` describes.
    stored: Value,
    /// The rooms that match now, and those that have matched in every state since the start. `None` until the first search.
    rooms: Option<MatchingRooms>,
    /// The rooms in which the mutation has succeeded or rejected, or that the job has given up.
    visited: RoomNames,
}

struct MatchingRooms {
    now: RoomNames,
    throughout: RoomNames,
}

fn turns(job: &Value) -> u64 {
    ["rooms", "rejected"].iter().filter_map(|count| job[count].as_u64()).sum()
}

fn aside(job: &Value) -> impl Iterator<Item = (&String, &Value)> {
    job["aside"].as_object().into_iter().flatten()
}

/// Returns the rooms that a job has set aside for another reason than a hold.
fn failed_rooms(job: &Value) -> RoomNames {
    aside(job).filter(|(_, retry)| retry["isHeld"] != true).map(|(room, _)| room.clone()).collect()
}

/// Returns whether a job has passed its last room, and waits for a room in which it has failed.
fn is_waiting(job: &Value) -> bool {
    job["isScanned"] == true && !failed_rooms(job).is_empty()
}

impl JobChecks {
    /// Records the `jobs` that `room` has after the action at `index`, and checks how they have changed.
    pub(crate) fn list(
        &mut self,
        room: &RoomName,
        jobs: Map<String, Value>,
        cause: JobCause<'_>,
        index: u64,
    ) -> Checked {
        let mut earlier = self.open.remove(room).unwrap_or_default();
        let waiting = earlier.values().filter(|job| is_waiting(&job.stored)).count();
        for (id, stored) in jobs {
            let new = || WatchedJob { started: index, stored: stored.clone(), rooms: None, visited: RoomNames::new() };
            let mut job = earlier.remove(&id).unwrap_or_else(new);
            if let JobCause::Step { id: stepped, changes_other_rooms } = cause
                && stepped == id
            {
                let what = format!("the step at {index} of {}", job.name(room));
                if stored["isScanned"] == true && job.stored["isScanned"] != true {
                    hold!(Jobs, !changes_other_rooms, "{what} changes a room after the last one")?;
                    job.check_end_of_scan(&stored, waiting, &what)?;
                } else {
                    let was_retry = job.check_step(&stored, changes_other_rooms, &what)?;
                    self.retried += u64::from(was_retry);
                }
            }
            job.stored = stored;
            self.open.entry(room.clone()).or_default().insert(id, job);
        }

        if let JobCause::End { id } = cause
            && let Some(job) = earlier.get(id)
        {
            self.finished += 1;
            let missed = job.rooms.as_ref().and_then(|rooms| rooms.throughout.difference(&job.visited).next());
            let missed = missed.map(String::as_str).unwrap_or_default();
            hold!(Jobs, missed.is_empty(), "{} ends at {index}, but has missed the room {missed:?}", job.name(room))?;
        }
        Ok(())
    }

    /// Updates the rooms that match each job. `search` gets a table and conditions.
    pub(crate) fn search(&mut self, mut search: impl FnMut(&str, &Value) -> Result<RoomNames, Wrong>) -> Checked {
        // A backlog often has many jobs with the same conditions.
        let mut found = BTreeMap::<(String, String), RoomNames>::new();
        for job in self.open.values_mut().flat_map(BTreeMap::values_mut) {
            let table = job.stored["table"].as_str().unwrap_or_default();
            let conditions = &job.stored["where"];
            let now = match found.entry((table.to_owned(), conditions.to_string())) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(unknown) => unknown.insert(search(table, conditions)?).clone(),
            };
            let throughout = job.rooms.as_ref().map_or_else(|| now.clone(), |rooms| &rooms.throughout & &now);
            job.rooms = Some(MatchingRooms { now, throughout });
        }
        Ok(())
    }

    fn started_by(&self, index: u64) -> impl Iterator<Item = (&RoomName, &WatchedJob)> {
        let all = self.open.iter().flat_map(|(room, jobs)| jobs.values().map(move |job| (room, job)));
        all.filter(move |(_, job)| job.started <= index)
    }

    /// Returns a value that changes whenever a job that was started up to `index` takes a room or ends.
    pub(crate) fn progress(&self, index: u64) -> Vec<usize> {
        self.started_by(index).map(|(_, job)| job.visited.len()).collect()
    }

    /// Checks that the jobs that were started up to `index` have ended, unless they wait for a mutation that keeps failing. A wrong
    /// clock may postpone even the first retry.
    pub(crate) fn are_done(&self, index: u64, were_clocks_correct: bool) -> Checked {
        let may_wait = |retry: &Value| !were_clocks_correct || retry["minutes"].as_u64() > Some(1);
        for (room, job) in self.started_by(index) {
            let stored = &job.stored;
            let retries = Vec::from_iter(aside(stored).map(|(_, retry)| retry).chain(stored.get("doneRetry")));
            let has_no_next_room = stored["isScanned"] == true || retries.len() >= ASIDE_MAX;
            let is_excused = has_no_next_room && !retries.is_empty() && retries.into_iter().all(may_wait);
            hold!(Jobs, is_excused, "{} does not end: {stored}", job.name(room))?;
        }
        Ok(())
    }
}

impl WatchedJob {
    fn name(&self, room: &RoomName) -> String {
        format!("the job of {} that {room:?} has started at {}", self.stored["mutation"], self.started)
    }

    /// Checks the step that has found no further room, while `waiting` other jobs of the starting room waited for retries.
    fn check_end_of_scan(&mut self, after: &Value, waiting: usize, what: &str) -> Checked {
        let before = &self.stored;
        let set_aside = RoomNames::from_iter(aside(before).map(|(room, _)| room.clone()));
        let given_up = if waiting < WAITING_MAX { RoomNames::new() } else { failed_rooms(before) };
        let kept = RoomNames::from_iter(aside(after).map(|(room, _)| room.clone()));
        let is_right = kept == &set_aside - &given_up && turns(after) == turns(before) + given_up.len() as u64;
        hold!(Jobs, is_right, "{what} must give up exactly the rooms {given_up:?}: {before} becomes {after}")?;
        self.visited.extend(given_up);
        Ok(())
    }

    /// Checks a step that has left the job as `after`. Returns whether it was the turn of a room that was set aside.
    fn check_step(&mut self, after: &Value, changes_other_rooms: bool, what: &str) -> Result<bool, Wrong> {
        let before = &self.stored;
        if turns(after) == turns(before) {
            hold!(Jobs, !changes_other_rooms, "{what} changes a room, but does not count it")?;
            return Ok(false);
        }
        let is_retry = after["cursor"] == before["cursor"];
        let room = match is_retry {
            true => aside(before).map(|(room, _)| room.as_str()).find(|room| after["aside"].get(*room).is_none()),
            false => after["cursor"].as_str(),
        };
        let room = room.unwrap_or_default();
        let is_one_turn = turns(after) == turns(before) + 1 && !room.is_empty();
        hold!(Jobs, is_one_turn, "{what} does not take exactly one further room: {before} becomes {after}")?;
        let matches = self.rooms.as_ref().is_some_and(|rooms| rooms.now.contains(room));
        hold!(Jobs, matches || is_retry, "{what} runs in the room {room:?}, which does not match")?;
        let is_first = self.visited.insert(room.to_owned());
        hold!(Jobs, is_first, "{what} runs in the room {room:?} for the second time")?;
        Ok(is_retry)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const STEP: JobCause<'static> = JobCause::Step { id: "job", changes_other_rooms: true };
    const END: JobCause<'static> = JobCause::End { id: "job" };

    fn at(cursor: &str, rooms: u64) -> Value {
        json!({"cursor": cursor, "rooms": rooms, "aside": {}})
    }

    fn list(checks: &mut JobChecks, job: Option<Value>, cause: JobCause<'_>) -> Result<(), String> {
        let jobs = Map::from_iter(job.map(|job| ("job".to_owned(), job)));
        checks.list(&RoomName::new("site").unwrap(), jobs, cause, 1).map_err(|wrong| wrong.what)
    }

    fn set_matching(checks: &mut JobChecks, rooms: &[&str]) {
        checks.search(|_, _| Ok(rooms.iter().map(|room| (*room).to_owned()).collect())).unwrap();
    }

    /// Returns the checks of a job for the rooms `a` and `b`, after its step in `a`.
    fn after_first_step() -> JobChecks {
        let mut checks = JobChecks::default();
        list(&mut checks, Some(at("", 0)), JobCause::Other).unwrap();
        set_matching(&mut checks, &["a", "b"]);
        list(&mut checks, Some(at("a", 1)), STEP).unwrap();
        checks
    }

    #[test]
    fn a_wrong_step_is_found() {
        for (job, expected) in [
            (at("b", 1), "does not count it"),
            (at("a", 2), "exactly one further room"),
            (at("c", 2), "which does not match"),
        ] {
            let what = list(&mut after_first_step(), Some(job), STEP).unwrap_err();
            assert!(what.contains(expected), "{what}");
        }
        let mut checks = after_first_step();
        list(&mut checks, Some(at("b", 2)), STEP).unwrap();
        assert!(list(&mut checks, Some(at("a", 3)), STEP).unwrap_err().contains("for the second time"));
    }

    #[test]
    fn a_job_may_miss_only_a_room_that_has_ceased_to_match() {
        assert!(list(&mut after_first_step(), None, END).unwrap_err().contains("has missed the room \"b\""));
        assert_eq!(list(&mut after_first_step(), None, JobCause::Other), Ok(()));
        let mut checks = after_first_step();
        set_matching(&mut checks, &["a"]);
        set_matching(&mut checks, &["a", "b"]);
        assert_eq!(list(&mut checks, None, END), Ok(()));
    }

    #[test]
    fn a_job_gives_up_its_rooms_only_behind_many_waiting_jobs() {
        let waits = json!({"isScanned": true, "rejected": 0, "aside": {"a": {}}});
        let gives_up = json!({"isScanned": true, "rejected": 1, "aside": {}});
        let is_accepted = |waiting: usize, after: &Value| {
            let site = RoomName::new("site").unwrap();
            let mut checks = JobChecks::default();
            let mut jobs = Map::from_iter((0..waiting).map(|nth| (nth.to_string(), waits.clone())));
            jobs.insert("job".into(), json!({"rejected": 0, "aside": {"a": {}}}));
            assert!(checks.list(&site, jobs.clone(), JobCause::Other, 1).is_ok());
            jobs.insert("job".into(), after.clone());
            checks.list(&site, jobs, JobCause::Step { id: "job", changes_other_rooms: false }, 2).is_ok()
        };
        assert!(is_accepted(WAITING_MAX - 1, &waits) && !is_accepted(WAITING_MAX - 1, &gives_up));
        assert!(is_accepted(WAITING_MAX, &gives_up) && !is_accepted(WAITING_MAX, &waits));
    }

    #[test]
    fn only_a_repeated_failure_excuses_an_open_job() {
        let is_done = |is_scanned: bool, minutes: u64, were_clocks_correct: bool| {
            let mut checks = JobChecks::default();
            let job = json!({"isScanned": is_scanned, "aside": {"a": {"minutes": minutes}}});
            list(&mut checks, Some(job), JobCause::Other).unwrap();
            checks.are_done(1, were_clocks_correct).is_ok()
        };
        assert!(is_done(true, 2, true) && is_done(true, 1, false));
        assert!(!is_done(true, 1, true) && !is_done(false, 2, true));
        assert!(after_first_step().are_done(1, true).is_err() && after_first_step().are_done(0, true).is_ok());
    }
}
