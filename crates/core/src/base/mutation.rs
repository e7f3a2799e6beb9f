//! The terms that nodes share with the runtimes of JavaScript about *mutations*.
//!
//! A mutation is a method whose action is a patch of the state. Nodes apply the patch without running the container's code, so
//! it fits only a state of the shape that the mutation saw.

/// Ends the error message for an ordinary action in a container that has only mutations.
pub const NO_REDUCER: &str = "there is no `reduce` for this action, which a method has returned";

/// The error message for changed code that would apply a patch to a state of another shape.
pub const PATCH_NEEDS_SCRIPT: &str = "the log has patches of mutations, which fit only the state of the code that wrote \
    them: start that code, and then upgrade or take a snapshot";

/// Begins the error of an effect that has succeeded with a result that its container cannot get. `call-rules.js` has it, too.
pub const UNUSABLE_RESULT: &str = "the work was done, but its result is unusable";

/// The default size limit of a patch, in characters of JSON. It is that of an action.
pub const PATCH_LENGTH_MAX: usize = 1 << 20;

/// The key of a room's state that holds its timers, effects and jobs. `schedule.js` describes the value, and has these names, too.
pub const SCHEDULE: &str = "$conflux";

/// The kind of the built-in effect that performs a method in another room.
pub const ROOM_EFFECT: &str = "room";

/// The `until` of an effect that may have run before an import, in milliseconds, as in `schedule.js`. It has always passed, so even a
/// leader that does not know its meaning ends the effect without an attempt.
pub const UNTIL_OF_REPEAT_MS: f64 = 0.5;

/// The call `(timer)(id, followers)` runs the mutation of a timer, behind which the room has that many others. `(timer)(null)` runs
/// the earliest timer, if it is due. No method can have this name, so only the leader makes these calls.
pub const TIMER: &str = "(timer)";

/// The call `(outcome)(id, outcome)` closes an effect, and runs its mutation.
pub const OUTCOME: &str = "(outcome)";

/// The call `(attempt)(id, number, parts)` runs the mutation that an effect names as `progress`. Without parts, it begins the
/// attempt with that number. It has no action if the effect is closed, or if another attempt has taken the place of this one.
pub const ATTEMPT: &str = "(attempt)";

/// The call `(reschedule)(request)` changes only the schedule. It replaces a scheduled call that had no effect.
pub const RESCHEDULE: &str = "(reschedule)";

/// The call `(repeat)(mark, name, args)` runs a method for a `room` effect that an import has put back. `schedule.js` describes the mark.
pub const REPEAT: &str = "(repeat)";

/// The call `(each)(table, conditions, mutation, args)` lets an operator start a job in a room. Its result is the job's id.
pub const EACH: &str = "(each)";

/// The call `(edit)(patch, reason)` lets an operator apply a JSON patch to a room. Its result is `{reason, undo}`.
pub const EDIT: &str = "(edit)";

/// The call `(step)(id, number)` runs a job's mutation in its next room. The number only tells the steps apart, so that the leader
/// can repeat each with its own random numbers. With `"rejection"` or `{failure}` as a third argument, it records that instead.
pub const STEP: &str = "(step)";

/// The call `(finish)(id, 0)` removes a job that has reached all rooms, and runs its `done`. With `{failure}` as a third argument,
/// it postpones that.
pub const FINISH: &str = "(finish)";

/// The result of a call that has ended a timer, an effect or a job with an error. The call has no caller, so the leader reports it.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct ScheduleProblem {
    /// A sentence that names the timer, the effect or the job, its mutation and the error.
    pub problem: String,
}
