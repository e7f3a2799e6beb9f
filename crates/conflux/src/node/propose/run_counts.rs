//! Counts the calls of a batch as runs of the functions that the container declares.

use std::collections::BTreeMap;

use conflux_core::addressing::kinds;
use conflux_core::conversion::has_mutations;
use conflux_core::failure_notes::FailureNote;
use conflux_core::mutation::{RESCHEDULE, STEP};
use conflux_core::sleep::Tried;
use conflux_core::{CallName, Container, Payload, Record, RoomName, Verdict, room_kind};

use crate::base::failures::FunctionType;
use crate::base::function_runs::{FunctionName, OTHER, Outcome};
use crate::calls::failure_id::is_reported;
use crate::node::propose::leadership::{DecidedBatch, Leadership};
use crate::node::propose::planner::OwnCall;
use crate::node::propose::term::Term;
use crate::node::propose::timing::{NamedCall, TimedCall};
use crate::node::propose::trials::Reviewed;

impl<C: Container> Term<C> {
    /// Counts the `calls` of a run that stands. `own_calls` is empty unless the leader has made them.
    pub(super) fn count_runs(
        &self,
        leadership: &Leadership<'_, C>,
        decided: &DecidedBatch<C>,
        calls: &[TimedCall<'_>],
        own_calls: &[OwnCall<C::Method>],
        reviewed: &[Reviewed],
    ) {
        let Tried::Batch(Some(batch)) = &decided.tried else { return };
        let container = &**leadership.store().container();
        // A call may have run twice, and its last note describes the run that stands.
        let notes = BTreeMap::from_iter(decided.notes.iter().map(|note| (note.nth, note)));
        let mut table = leadership.proposer.node.activity.runs.lock();
        // The calls of a batch that is not timed have no room and share one time. They are so cheap that counting each would show.
        let is_timed = self.call_timer.is_timing();
        let mut next = 0;
        for alike in calls.chunk_by(|one, other| !is_timed && one.has_succeeded_like(other)) {
            let nth = next;
            next += alike.len();
            let timed = &alike[0];
            let call = timed.call;
            let Record::Call { verdict, .. } = &batch.records[timed.position] else { continue };
            if self.has_failed_unrun(call, verdict) {
                continue;
            }
            let Some((name, outcome)) = run_of(call, verdict, notes.get(&nth).copied()) else { continue };

            // A step's mutation runs in a room that the step has reached, or else in the job's own room.
            let mut rooms = reached_by_step(call, reviewed).iter().map(Some).chain([call.room.as_ref()]);
            let Some(function) = rooms.find_map(|room| self.declared_function(container, room, &name)) else {
                continue;
            };
            let function_type = own_calls.get(nth).map_or(FunctionType::Mutation, |own| own.job.function_type());
            table.add(function_type, function, outcome, timed.time_of_last_run(), alike.len() as u32);
        }
    }

    /// Returns whether the scheduler has refused a call, or the call names nothing that its caller may call.
    fn has_failed_unrun(&self, call: &NamedCall, verdict: &Verdict<C>) -> bool {
        let Verdict::Failed(failure) = verdict else { return false };
        !is_reported(failure) || self.intake.user_calls.get(&call.key).is_some_and(|user| user.refusal.is_some())
    }

    /// Returns the function `name` of a room, unless the room's kind lacks it. Methods in Rust that are not an enum have no names,
    /// and count together.
    pub(super) fn declared_function<'a>(
        &self,
        container: &'a C,
        room: Option<&RoomName>,
        name: &'a str,
    ) -> Option<FunctionName<'a>> {
        let kind = room_kind::find(kinds(container), room);
        let (is_declared, has_names) = match kind {
            Some(kind) => (kind.methods.iter().any(|method| method == name), !kind.methods.is_empty()),
            None => (self.call_timer.methods.contains(name), !self.call_timer.methods.is_empty()),
        };
        // A kind in JavaScript may have no methods at all, and a step can still reach its rooms.
        if !is_declared && (has_names || has_mutations(container)) {
            return None;
        }
        let name = if is_declared { name } else { OTHER };
        Some(FunctionName { kind: kind.map(|kind| kind.name.as_str()), name })
    }
}

/// Returns the name and the outcome of the function that a call has run. A built-in call, whose name is in parentheses, runs
/// the mutation that its action or its `note` names, if any.
fn run_of<C: Container>(
    call: &NamedCall,
    verdict: &Verdict<C>,
    note: Option<&FailureNote>,
) -> Option<(CallName, Outcome)> {
    let outcome = match verdict {
        Verdict::Rejected(_) => Outcome::Rejected,
        Verdict::Failed(_) => Outcome::Failed,
        _ => Outcome::Done,
    };
    let called = call.method.clone().unwrap_or_default();
    if !called.starts_with('(') {
        return Some((called, outcome));
    }
    if let Verdict::Action(action) = verdict {
        let name = action.call_name()?;
        if name.as_str() != RESCHEDULE {
            return Some((name, Outcome::Done));
        }
    }
    let note = note?;
    Some((note.function.as_deref()?.into(), if note.is_rejection { Outcome::Rejected } else { Outcome::Failed }))
}

/// Returns the other rooms that a call has reached, if it is the step of a job.
fn reached_by_step<'a>(call: &NamedCall, reviewed: &'a [Reviewed]) -> &'a [RoomName] {
    if call.method.as_deref() != Some(STEP) {
        return &[];
    }
    reviewed.iter().find(|step| step.ran.call == call.key).map_or(&[], |step| step.ran.reached.as_slice())
}
