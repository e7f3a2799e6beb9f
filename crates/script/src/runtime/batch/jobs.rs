//! Runs the calls that start, advance and end jobs.
//!
//! A step advances its job without JavaScript, and queues the job's mutation as `also` does. Both changes are thus in one action.
//! If the mutation rejects or fails, so does the whole step, and its [replacement](crate::runtime::schedule::replacement) finds the
//! same room again.

use conflux_core::lookups::LookupError;
use conflux_core::mutation::{EACH, FINISH, RESCHEDULE, STEP};
use conflux_core::{Call, Decision, Failure, Index, RoomName, StepRefusal, reach};
use serde_json::json;

use super::change::Mutated;
use super::mutations::decided;
use super::{BatchRunner, ScriptDecision, placed_decision};
use crate::base::call::{Action, Method};
use crate::base::failure_log;
use crate::runtime::exports::{function, thrown};
use crate::runtime::host::PartPosition;
use crate::runtime::jobs::{AdvancedJob, JobCall, NextStep, StoredJob, Visit, Visited, with_job};
use crate::runtime::schedule::Repeat;
use crate::tree::{Edit, Tree};
use crate::world::watchdog::Turn;

const NOTHING: (ScriptDecision, usize) = (Decision::Nothing, 0);

impl<'a> BatchRunner<'_, 'a> {
    /// Runs a call for which [`is_job_call`](crate::runtime::jobs::is_job_call) holds. Returns the decision for its own room.
    pub(super) fn run_job_call(
        &mut self,
        call: &'a Call<Method>,
        position: PartPosition,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let called = &call.method;
        let own = self.script.state_of(&self.state, called.room()).clone();
        if called.name() == EACH {
            return self.start_job(called, &own, position, length_max);
        }
        failure_log::replace_visited(None);
        let Some(JobCall { id, refusal, .. }) = JobCall::of(called) else { return Ok(NOTHING) };
        let Some((job, schedule)) = self.script.job(&own, &id).zip(own.schedule()) else { return Ok(NOTHING) };
        let now_ms = self.lent.time_ms;

        let (name, advanced) = match (called.name(), &refusal) {
            (FINISH, Some(StepRefusal::Failure(failure) | StepRefusal::Held(failure))) => {
                (RESCHEDULE, job.after_failed_end(failure, now_ms))
            }
            (FINISH, _) => return self.run_scheduled(call, position, place, length_max),
            _ => match self.find_step(job) {
                // The leader discards a run whose table is not ready.
                Ok(NextStep::Idle) | Err(LookupError::NotReady { .. }) => return Ok(NOTHING),
                Ok(NextStep::EndOfScan) => (STEP, job.after_scan(schedule)),
                Ok(NextStep::Visit(visit)) => {
                    let (name, result) = match &refusal {
                        Some(refusal) => (RESCHEDULE, Visited::of_refusal(refusal, &visit, called.room())),
                        None if self.queue_mutation(job, &visit)? => (job.mutation, Visited::Succeeded),
                        None => (STEP, Visited::Skipped),
                    };
                    (name, job.after_visit(&visit, result, now_ms))
                }
                Err(error) => {
                    let message = format!("the job cannot find its next room: {error}");
                    return Ok(decided(Err(Failure { message, at: None })));
                }
            },
        };

        let AdvancedJob { job: advanced, problem } = advanced;
        self.advanced = called.room().map(|room| (room.clone(), with_job(schedule, &id, advanced)));
        self.begin_requests(None, None)?;
        // The leader reports the result of an action with this name.
        let (name, result) = match problem {
            Some(problem) => (RESCHEDULE, json!({"problem": problem}).to_string()),
            None => (name, String::new()),
        };
        let unchanged = Mutated { edit: Edit::Properties(Vec::new()), result };
        Ok(decided(self.action_of(called, name, &own, &unchanged, length_max)?))
    }

    /// Returns the weight of each room that `action` is about to change, if `called` is a step of the leader.
    pub(super) fn weights_before_step(&self, called: &Method, action: &Action) -> Vec<(RoomName, u64)> {
        if !self.reports_rooms || called.name() != STEP {
            return Vec::new();
        }
        let rooms = action.in_each_room().iter().filter_map(Action::room);
        rooms.map(|room| (room.clone(), self.weight_of(room))).collect()
    }

    /// Tells the leader which rooms a step has made smaller, so that an erasure passes in a full room. Unlike the length of a
    /// room's JSON, its weight is known without visiting the room.
    pub(super) fn note_shrunk_rooms(&self, nth: usize, weights_before: Vec<(RoomName, u64)>) {
        for (room, before) in weights_before {
            if self.weight_of(&room) < before {
                reach::note_shrunk(nth, room);
            }
        }
    }

    fn weight_of(&self, room: &RoomName) -> u64 {
        self.script.state_of(&self.state, Some(room)).weight()
    }

    fn find_step(&self, job: StoredJob<'_>) -> Result<NextStep, LookupError> {
        let Some(seeker) = self.reaching.seeker() else { return Ok(NextStep::Idle) };
        self.script.next_step(job, &seeker, self.lent.time_ms)
    }

    /// Queues a job's mutation in the room whose turn it is. Returns `false` if that room is skipped.
    fn queue_mutation(&mut self, job: StoredJob<'_>, visit: &Visit) -> rquickjs::Result<bool> {
        self.repeat = job.repeat().and_then(Repeat::of);
        // The original job has reached the rooms that the import has not put back.
        let has_had_turn = self.repeat.as_ref().is_some_and(|repeat| !repeat.scope.contains(&visit.room));
        if !visit.matches || has_had_turn {
            return Ok(false);
        }
        // A room with rows exists, so this one sleeps. The leader learns of it, and discards the run.
        if self.script.existing(&self.state, Some(&visit.room)).is_none() {
            self.reaching.add_room(&self.ctx, &visit.room)?;
            return Ok(false);
        }
        failure_log::replace_visited(Some(visit.room.clone()));
        let arguments = job.args.to_json();
        self.reaching.also(&self.ctx, &visit.room, job.mutation, &String::from_utf8_lossy(&arguments))?;
        Ok(true)
    }

    /// Starts a job for an operator, as a mutation that only calls `each` and returns the id would.
    fn start_job(
        &mut self,
        called: &Method,
        own: &Tree,
        position: PartPosition,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        if !own.is_object() {
            return Ok(decided(Err(self.failure(EACH, "needsObject", ())?)));
        }
        self.randomness.begin_part(Turn::Method, position);
        self.forget_refusal()?;
        self.begin_requests(None, None)?;
        let schedule =
            own.schedule().map(|schedule| self.drafts.lend_value(&self.ctx, schedule.clone())).transpose()?;
        let arguments = self.read_arguments(called.arguments())?;
        let result: String = match function(&self.ctx, "startJob")?.call((schedule, arguments)) {
            Ok(result) => result,
            Err(error) => {
                let line: String = function(&self.ctx, "jobRefused")?.call((EACH, thrown(&self.ctx, error)?))?;
                return Ok(placed_decision(&line, &None));
            }
        };
        let unchanged = Mutated { edit: Edit::Properties(Vec::new()), result };
        Ok(decided(self.action_of(called, EACH, own, &unchanged, length_max)?))
    }
}
