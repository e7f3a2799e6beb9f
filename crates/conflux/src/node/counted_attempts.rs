//! The calls with which an attempt commits its number and its progress, for effects with the option `attempts` or `progress`.
//!
//! The state accepts a number only if it is higher than the last one, and parts only with the last number. An attempt under a
//! deposed leader can therefore add nothing once another attempt has begun.

use std::any::Any;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use conflux_core::{AttemptCount, RoomName};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tokio::sync::SetOnce;

use crate::node::effect_error::EffectError;

/// A method of the node's container, whose type the effects do not know.
pub(crate) type AnyMethod = Box<dyn Any + Send>;

/// Performs a call of an attempt. It fails unless the call has an action.
pub(crate) type AttemptPerformer =
    Box<dyn Fn(AnyMethod, Option<RoomName>) -> BoxFuture<'static, Result<(), EffectError>> + Send + Sync>;

pub(crate) struct CountedAttempts {
    count: AttemptCount<AnyMethod>,
    room: Option<RoomName>,
    /// It is set once the node is open, which may be after the first attempt has begun.
    performer: Arc<SetOnce<AttemptPerformer>>,
}

impl CountedAttempts {
    pub(crate) fn new<M: Send + 'static>(
        count: &AttemptCount<M>,
        room: Option<RoomName>,
        performer: Arc<SetOnce<AttemptPerformer>>,
    ) -> CountedAttempts {
        let count = AttemptCount { method: count.method.clone(), ..*count };
        CountedAttempts { count: count.map(|method| Box::new(method) as AnyMethod), room, performer }
    }

    pub(crate) fn takes_parts(&self) -> bool {
        self.count.takes_parts
    }

    /// Commits that an attempt begins, unless the effect has had all its attempts.
    pub(crate) async fn begin(&self, attempt: u32) -> Result<(), EffectError> {
        match self.count.max {
            Some(max) if attempt > max => Err(EffectError::permanent(no_result(max))),
            _ => self.commit(attempt, Vec::new()).await,
        }
    }

    /// Commits one call of an attempt.
    pub(crate) async fn commit(&self, attempt: u32, parts: Vec<Value>) -> Result<(), EffectError> {
        let method = (self.count.method)(attempt, parts).map_err(EffectError::retry)?;
        let perform = self.performer.wait().await;
        perform(method, self.room.clone()).await
    }

    /// Makes the error of the last attempt end the effect.
    pub(crate) fn error_of(&self, attempt: u32, last_failure: &str, error: EffectError) -> EffectError {
        if error.is_permanent || self.count.max != Some(attempt) {
            return error;
        }
        EffectError::permanent(no_result(attempt) + last_failure)
    }
}

fn no_result(attempts: u32) -> String {
    format!("no result after {attempts} {}", if attempts == 1 { "attempt" } else { "attempts" })
}

// The released `EffectCall` is unwind safe. Nothing here changes after the performer is set, so no panic can leave half a change.
impl RefUnwindSafe for CountedAttempts {}

impl fmt::Debug for CountedAttempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CountedAttempts").field("max", &self.count.max).finish_non_exhaustive()
    }
}
