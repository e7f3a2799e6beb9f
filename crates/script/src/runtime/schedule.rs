//! Reads the timers and effects that mutations have put into a room's state. `schedule.js` writes them, and describes their form.

use std::cmp::Ordering;

use conflux_core::bugs::{self, Bug};
use conflux_core::mutation::{FINISH, STEP};
use conflux_core::tables::Entries;
use conflux_core::{Decision, Failure, Payload, Reject, RoomName, RoomScope, StepRefusal, Wake, plain_json};
use serde_json::{Value, json};

use crate::base::call::{Action, Method};
use crate::base::mutation::{ATTEMPT, OUTCOME, REPEAT, RESCHEDULE, TIMER};
use crate::base::rules::MESSAGE_MAX;
use crate::runtime::exports::Script;
use crate::runtime::jobs::{JobCall, is_job_call};
use crate::tree::{self, Tree};

/// One of the leader's own calls for a timer, an effect or the end of a job.
pub(super) struct ScheduledCall {
    /// The mutation to run, if there is one.
    pub(super) mutation: Option<Method>,
    /// The JSON of the request that removes the timer or the job, or that closes or advances the effect, in the same action.
    pub(super) request: String,
    /// Whether the call runs whichever timer follows those that the batch has run.
    pub(super) is_follower: bool,
    pub(super) repeat: Option<Repeat>,
}

impl ScheduledCall {
    /// Adds the `mark` of repeated work to the request, if there is one.
    fn new(mutation: Option<Method>, mut request: Value, is_follower: bool, mark: Option<&Tree>) -> ScheduledCall {
        let repeat = mark.and_then(Repeat::of);
        if let Some(repeat) = &repeat {
            request["repeat"] = repeat.mark.clone();
        }
        ScheduledCall { mutation, request: request.to_string(), is_follower, repeat }
    }
}

/// The mark of a call that repeats work from before an import.
pub(super) struct Repeat {
    mark: Value,
    /// The rooms that the import has put back. All others have had their part of the work.
    pub(super) scope: RoomScope,
}

impl Repeat {
    pub(super) fn of(mark: &Tree) -> Option<Repeat> {
        let mark = mark.to_value();
        let scope = plain_json::from_value(mark.get("scope")?.clone()).ok()?;
        Some(Repeat { mark, scope })
    }

    /// Returns the JSON of the request with which the call's mutations in other rooms begin.
    pub(super) fn request(&self) -> String {
        let mut mark = self.mark.clone();
        if let Some(fields) = mark.as_object_mut() {
            fields.shift_remove("unrun");
        }
        json!({"repeat": mark}).to_string()
    }
}

/// Returns the method that a call of [`REPEAT`] runs, and its mark. Returns `None` for any other call.
pub(super) fn repeated_call(call: &Method) -> Option<(Method, Repeat)> {
    if call.name() != REPEAT || call.requester().caller().is_some() {
        return None;
    }
    let arguments = tree::read(call.arguments()).ok()?;
    let method = Method::of_text(arguments.item(1)?.as_str()?, &text(arguments.item(2)?), call.room().cloned());
    Some((method, Repeat::of(arguments.item(0)?)?))
}

impl Script {
    /// Returns one part of the schedule of a room's state, such as its `timers`.
    pub(super) fn scheduled<'a>(&self, own: &'a Tree, part: &str) -> Option<&'a Tree> {
        own.schedule().filter(|_| self.has_mutations)?.field(part)
    }

    /// Returns the earliest timer of a room's state.
    pub(super) fn next_timer(&self, own: &Tree, room: Option<&RoomName>) -> Option<Wake<Method>> {
        let order = self.scheduled(own, "order")?;
        let id = order.item(0)?.as_str()?;
        let Tree::Number(time) = self.scheduled(own, "timers")?.field(id)?.field("time")? else { return None };
        #[expect(clippy::cast_sign_loss, reason = "`schedule` stores whole numbers from 0 on")]
        let time_ms = *time as u64;
        Some(Wake::at_time(time_ms, Method::new(TIMER, vec![id.into(), (order.len() - 1).into()]).with_room(room)))
    }

    /// Returns the failure of one timer that was postponed, if there is any.
    pub(super) fn failed_timer(&self, own: &Tree) -> Option<Failure> {
        let mut first = None;
        self.scheduled(own, "failures")?.each_property(|_, message| first = first.or(message.as_str()));
        first.map(|message| Failure { message: message.into(), at: None })
    }

    /// Returns the name of the method or mutation that a call runs in `state`, which has all rooms.
    pub(crate) fn name_of_call(&self, state: &Tree, call: &Method) -> String {
        if let Some((repeated, _)) = repeated_call(call) {
            return repeated.name().into();
        }
        let own = self.state_of(state, call.room());
        if call.name() == STEP
            && let Some(job) = JobCall::of(call).and_then(|step| self.job(own, &step.id))
        {
            return job.mutation.into();
        }
        let scheduled = if is_scheduled(call) { self.scheduled_call(own, call, |_| true) } else { None };
        scheduled.and_then(|scheduled| scheduled.mutation).as_ref().unwrap_or(call).name().into()
    }

    /// Resolves a call for which [`is_scheduled`] holds. Returns `None` if its timer or effect no longer exists, if it is for the
    /// earliest timer and that is not due, or if its attempt was replaced.
    pub(super) fn scheduled_call(
        &self,
        own: &Tree,
        call: &Method,
        is_due: impl Fn(f64) -> bool,
    ) -> Option<ScheduledCall> {
        let arguments = tree::read(call.arguments()).ok()?;
        let first = arguments.item(0)?;
        if call.name() == RESCHEDULE {
            return Some(ScheduledCall { mutation: None, request: text(first), is_follower: false, repeat: None });
        }
        let is_follower = matches!(first, Tree::Null);
        let id = if is_follower { self.scheduled(own, "order")?.item(0)? } else { first }.as_str()?;
        let method = |name: &Tree, arguments: &Tree| {
            Some(Method::of_text(name.as_str()?, &text(arguments), call.room().cloned()))
        };
        if call.name() == FINISH {
            let job = self.job(own, id).filter(|job| job.may_finish(&is_due))?;
            let mutation = job.done().and_then(|(done, arguments)| method(done, &arguments));
            return Some(ScheduledCall::new(mutation, ending(call, id.into()), is_follower, job.repeat()));
        }
        if call.name() == ATTEMPT {
            let effect = self.scheduled(own, "effects")?.field(id)?;
            let (Tree::Number(last), Tree::Number(attempt)) = (effect.field("attempt")?, arguments.item(1)?) else {
                return None;
            };
            let parts = arguments.item(2)?;
            let needed = if parts.len() == 0 { Ordering::Greater } else { Ordering::Equal };
            if attempt.total_cmp(last) != needed {
                return None;
            }
            let progress = format!(r#"{{"attempt":{attempt},"parts":{}}}"#, text(parts));
            let arguments = Tree::list([tree::read(&progress).ok()?, effect.field("args")?.clone()]);
            let mutation = effect.field("progress").and_then(|progress| method(progress, &arguments));
            let request = json!({"advanced": id, "attempt": attempt}).to_string();
            return Some(ScheduledCall { mutation, request, is_follower, repeat: None });
        }
        let mut request = ending(call, id.into());
        let mutation = if call.name() == TIMER {
            let timer = self.scheduled(own, "timers")?.field(id)?;
            if is_follower && !matches!(timer.field("time")?, Tree::Number(time) if is_due(*time)) {
                return None;
            }
            method(timer.field("mutation")?, timer.field("args")?)
        } else {
            let effect = self.scheduled(own, "effects")?.field(id)?;
            let outcome = arguments.item(1)?;
            if let (None, Some(error)) = (effect.field("done"), outcome.field("error")) {
                request["error"] = error.to_value();
            }
            let arguments = Tree::list([outcome.clone(), effect.field("args")?.clone()]);
            effect.field("done").and_then(|done| method(done, &arguments))
        };
        let entry = self.scheduled(own, if call.name() == TIMER { "timers" } else { "effects" })?.field(id)?;
        Some(ScheduledCall::new(mutation, request, is_follower, entry.field("repeat")))
    }
}

fn text(value: &Tree) -> String {
    String::from_utf8_lossy(&value.to_json()).into_owned()
}

/// Returns the request that removes the timer, the effect or the job of a scheduled call.
fn ending(call: &Method, id: Value) -> Value {
    let field = match call.name() {
        TIMER => "fired",
        FINISH => "finished",
        _ => "closed",
    };
    Value::Object([(field.to_owned(), id)].into_iter().collect())
}

/// Returns whether a call is one that the leader makes for a timer, an effect or a job of a mutation.
pub(super) fn is_scheduled(call: &Method) -> bool {
    // With audit, even a user's call of an unknown method reaches the leader.
    let is_reserved = [TIMER, ATTEMPT, OUTCOME, RESCHEDULE].contains(&call.name()) || is_job_call(call);
    is_reserved && call.requester().caller().is_none()
}

/// Returns the call that takes the place of a scheduled call without an effect, so that this holds up no others.
///
/// A rejection removes the timer, or closes the effect. A failure postpones the timer. An effect whose mutation fails stays open,
/// and the leader reports it as stuck. A job counts a rejection, and sets the room of a failure aside. Its `done` is treated like a
/// timer's mutation.
pub(super) fn replacement(call: &Method, decision: &Decision<Action, Reject>) -> Option<Method> {
    let id = || plain_json::from_str::<Vec<Value>>(call.arguments()).ok()?.into_iter().next();
    match (call.name(), decision) {
        (_, Decision::Action(_) | Decision::Nothing) => None,
        _ if !is_scheduled(call) => None,
        (STEP, Decision::Rejected(_)) if !bugs::is(Bug::RejectionBlocksJob) => {
            JobCall::refused(call, StepRefusal::Rejection)
        }
        (STEP | FINISH, Decision::Failed(failure)) if !bugs::is(Bug::FailureBlocksJob) => {
            JobCall::refused(call, StepRefusal::of_failure(&failure.to_string()))
        }
        (TIMER | OUTCOME | FINISH, Decision::Rejected(rejection)) if !bugs::is(Bug::RejectedTimerStays) => {
            let mut request = ending(call, id()?);
            request["rejection"] = String::from_iter(rejection.to_string().chars().take(MESSAGE_MAX)).into();
            Some(Method::new(RESCHEDULE, vec![request]).with_room(call.room()))
        }
        (_, Decision::Failed(failure)) => call.postponement(&failure.to_string()),
        _ => None,
    }
}
