//! Counts the attempts of effects, and reports those that fail.

use serde_json::Value;
use tokio::time::Instant;

use crate::base::activity::Activity;
use crate::base::failures::{FunctionType, NewFailure};
use crate::base::function_runs::Outcome;
use crate::node::effect_call::ROOM_EFFECT;
use crate::node::effect_error::{EffectError, EffectErrorOrigin};
use crate::node::effects::queue::StartedAttempt;

/// The kind under which the metrics count an effect without a valid kind, and a list of effects that cannot be read.
pub(crate) const UNKNOWN_KIND: &str = "(unknown)";

/// Records an attempt that has ended. `last_error` is the error of the effect's previous attempt.
pub(super) fn record_attempt(
    activity: &Activity,
    begun: &StartedAttempt,
    result: &Result<Value, EffectError>,
    last_error: Option<&str>,
    now: Instant,
) {
    // A call in another room is counted and reported as a mutation.
    if *begun.kind == *ROOM_EFFECT {
        return;
    }
    let took = now - begun.at;
    let Err(error) = result else {
        return activity.runs.record(FunctionType::Effect, &begun.kind, Outcome::Done, took);
    };
    let (function, message, stack) = match &error.origin {
        EffectErrorOrigin::Other => (&*begun.kind, error.message.clone(), None),
        EffectErrorOrigin::Thrown { message, stack } => (&*begun.kind, message.to_string(), stack.as_deref()),
        // A user may have chosen the kind.
        EffectErrorOrigin::UnknownKind => (UNKNOWN_KIND, format!("{:?}: {error}", begun.kind), None),
    };
    activity.runs.record(FunctionType::Effect, function, Outcome::Failed, took);
    // An effect is retried for as long as its receiver is down, so only a new error makes a report.
    if last_error == Some(error.message.as_str()) {
        return;
    }
    activity.failures.report(NewFailure {
        id: None,
        function_type: FunctionType::Effect,
        function: function.to_owned(),
        room: begun.room.as_ref().map(ToString::to_string),
        caller: None,
        message,
        stack: stack.map(str::to_owned),
    });
}
