//! Records who has made the calls that were rejected or have failed, and reports the failures.

use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::failure_notes::FailureNote;
use conflux_core::mutation::RESCHEDULE;
use conflux_core::sleep::Tried;
use conflux_core::{Container, Failure, Payload, Record, Requester, RoomName, Verdict, audit, reason};

use crate::base::failures::{FunctionType, NewFailure};
use crate::base::function_runs::{FunctionName, OTHER};
use crate::calls::failure_id::{failure_id, is_reported};
use crate::node::propose::leadership::{DecidedBatch, Leadership};
use crate::node::propose::plan::OwnCallJob;
use crate::node::propose::planner::OwnCall;
use crate::node::propose::term::Term;
use crate::node::propose::timing::has_run;
use crate::node::propose::trials::{Objection, Reviewed};

impl<C: Container> Term<C> {
    /// Gives each rejected or failed call of a run that stands an audit record, and reports each failure. `own_calls` are the
    /// calls of the batch if the leader has made them, and is empty otherwise.
    pub(super) fn record_refusals(
        &self,
        leadership: &Leadership<'_, C>,
        decided: &mut DecidedBatch<C>,
        own_calls: &[OwnCall<C::Method>],
    ) {
        let Tried::Batch(Some(batch)) = &mut decided.tried else { return };
        if decided.notes.is_empty() && !batch.records.iter().any(is_refused) {
            return;
        }
        let store = leadership.store();
        // A call may have run twice, and its last note describes the run that stands.
        let notes = BTreeMap::from_iter(decided.notes.iter().map(|note| (note.nth, note)));
        let mut named_calls = self.call_timer.calls().iter();
        let ran = Arc::make_mut(&mut batch.records).iter_mut().filter(|record| has_run(record));
        for (nth, record) in ran.enumerate() {
            let needs_audit = is_refused(record);
            let Record::Call { session, number, chosen, audit, verdict, .. } = record else { continue };
            let key = (*session, *number);
            let Some(call) = named_calls.find(|call| call.key == key) else { continue };
            let requester = self.intake.user_calls.get(&key).map_or(&Requester::Operator, |user| &user.requester);
            let name = self.call_timer.declared_name(call, requester);
            if needs_audit && audit.is_none() {
                *audit = Some(audit::named(name, call.room.as_ref(), requester));
            }

            let Some((failure, note)) = failure_of(verdict, notes.get(&nth).copied()) else { continue };
            let Some(session) = store.sessions().get(*session) else { continue };
            let own_call = own_calls.get(nth);
            if own_call.is_none() && !is_reported(failure) {
                continue;
            }
            let name = note.and_then(|note| note.function.as_deref()).unwrap_or(name);
            let room = note.and_then(|note| note.room.as_ref()).or(call.room.as_ref());
            leadership.proposer.node.activity.failures.report(NewFailure {
                id: Some(failure_id(session.id(), *number, chosen.as_ref().map(|chosen| &*chosen.id))),
                function_type: own_call.map_or(FunctionType::Mutation, |call| call.job.function_type()),
                function: FunctionName::in_room(&**store.container(), room, name).to_string(),
                room: room.map(ToString::to_string),
                caller: requester.caller().map(|caller| caller.id().to_owned()),
                message: reason::shown(failure).message,
                stack: note.and_then(|note| note.stack.clone()).or_else(|| failure.at.clone()),
            });
        }
    }

    /// Reports one of the leader's own calls in `room`, if its review has failed it. No record shows that failure, because the
    /// run was discarded. `called` is the name of the call's method, unless that is the step of a job.
    pub(super) fn report_objection(
        &self,
        leadership: &Leadership<'_, C>,
        job: &OwnCallJob,
        room: Option<&RoomName>,
        called: Option<&str>,
        reviewed: &Reviewed,
    ) {
        let Some(Objection::Fails(message) | Objection::Full(message)) = &reviewed.objection else { return };
        let container = &**leadership.store().container();
        // A built-in call, whose name is in parentheses, runs the mutation that its action names.
        let name =
            called.filter(|name| !name.starts_with('(')).or(reviewed.ran.action_name.as_deref()).unwrap_or(OTHER);
        let visited = if matches!(job, OwnCallJob::Step) { reviewed.ran.reached.as_slice() } else { &[] };
        let mut rooms = visited.iter().map(Some).chain([room]);
        let declared = rooms.find_map(|room| Some((room, self.declared_function(container, room, name)?)));
        let (room, function) = declared.unwrap_or_else(|| (room, FunctionName::in_room(container, room, OTHER)));
        leadership.proposer.node.activity.failures.report(NewFailure {
            id: None,
            function_type: job.function_type(),
            function: function.to_string(),
            room: room.map(ToString::to_string),
            caller: None,
            message: message.clone(),
            stack: None,
        });
    }
}

fn is_refused<C: Container>(record: &Record<C>) -> bool {
    matches!(record, Record::Call { verdict: Verdict::Rejected(_) | Verdict::Failed(_), .. })
}

/// Returns the failure of a call, with the container's note if that describes it.
fn failure_of<'a, C: Container>(
    verdict: &'a Verdict<C>,
    note: Option<&'a FailureNote>,
) -> Option<(&'a Failure, Option<&'a FailureNote>)> {
    match verdict {
        Verdict::Failed(failure) => Some((&**failure, note.filter(|note| note.failure == **failure))),
        // This action takes the place of the failure of a timer or a step.
        Verdict::Action(action) => {
            let note = note.filter(|note| !note.is_rejection)?;
            (action.call_name().as_deref() == Some(RESCHEDULE)).then_some((&note.failure, Some(note)))
        }
        _ => None,
    }
}
