//! The interface between a node and the functions that run effects.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
pub use conflux_core::mutation::ROOM_EFFECT;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::node::counted_attempts::CountedAttempts;
use crate::node::effect_error::EffectError;
use crate::signals::{Publisher, SIGNAL_LIFE_MAX, SignalError};

/// The time limit of one attempt, unless its kind has an [`effect_timeout`](crate::NodeBuilder::effect_timeout).
pub const EFFECT_ATTEMPT_MAX: Duration = Duration::from_secs(30);

/// The longest [`effect_timeout`](crate::NodeBuilder::effect_timeout).
pub const EFFECT_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

pub(crate) type Runner = Arc<dyn Fn(EffectCall) -> BoxFuture<'static, Result<Value, EffectError>> + Send + Sync>;

/// One attempt to run an effect. See [`NodeBuilder::effect`](crate::NodeBuilder::effect).
#[derive(Clone, Debug)]
pub struct EffectCall {
    pub(crate) id: Arc<str>,
    pub(crate) kind: Arc<str>,
    pub(crate) room: Option<RoomName>,
    pub(crate) arguments: Arc<str>,
    pub(crate) attempt: u32,
    /// When the node drops the attempt. It is set when the attempt begins.
    pub(crate) deadline: Option<Instant>,
    /// The agreed time at which the attempt has begun, except in a test.
    pub(crate) time_ms: Option<u64>,
    /// The sender of the attempt's signals. It is set when the attempt begins.
    pub(crate) publisher: Option<Arc<Publisher>>,
    /// Set if the state counts the attempts.
    pub(crate) counted: Option<Arc<CountedAttempts>>,
}

impl EffectCall {
    /// Creates a first attempt, for tests of a function that runs effects.
    #[must_use]
    pub fn new(id: &str, kind: &str, room: Option<RoomName>, arguments: &Value) -> EffectCall {
        EffectCall {
            id: id.into(),
            kind: kind.into(),
            room,
            arguments: arguments.to_string().into(),
            attempt: 1,
            deadline: None,
            time_ms: None,
            publisher: None,
            counted: None,
        }
    }

    /// Returns the time on which the voters agreed when the attempt began, in milliseconds since 1970.
    #[doc(hidden)]
    #[must_use]
    pub fn agreed_time_ms(&self) -> Option<u64> {
        self.time_ms
    }

    /// Returns the effect's id in the state. Different rooms may use the same id: see [`key`](Self::key).
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the idempotency key, by which a receiver recognizes repeats. It is the same for all attempts under all
    /// leaders: the SHA-256 of the room's name, a newline and the id, as 64 hex digits.
    #[must_use]
    pub fn key(&self) -> String {
        let hash = Sha256::digest(format!("{}\n{}", self.room.as_deref().unwrap_or_default(), self.id));
        hash.iter().fold(String::with_capacity(64), |mut key, byte| {
            let _ = write!(key, "{byte:02x}");
            key
        })
    }

    /// Returns the name under which the function was registered.
    #[must_use]
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns the effect's room, or `None` if the container has no rooms.
    #[must_use]
    pub fn room(&self) -> Option<&RoomName> {
        self.room.as_ref()
    }

    /// Parses the effect's arguments.
    ///
    /// # Errors
    /// Fails if they are not a `T`. The attempt is then retried, so that a corrected program can still run the effect.
    pub fn arguments<T: DeserializeOwned>(&self) -> Result<T, EffectError> {
        conflux_core::plain_json::from_str(&self.arguments)
            .map_err(|error| EffectError::retry(format!("wrong arguments: {error}")))
    }

    /// Returns the effect's arguments as JSON text.
    #[must_use]
    pub fn arguments_json(&self) -> &str {
        &self.arguments
    }

    /// Returns the number of this attempt, from 1. It starts again under a new leader, unless a mutation in JavaScript has
    /// started the effect with the option `attempts` or `progress`.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the text that tells the container why the last attempt has failed, as the end of a sentence. It is empty for a call
    /// in another room, because the text of a failure may have that room's data.
    pub(crate) fn last_failure(&self, error: &str) -> String {
        if self.kind() == ROOM_EFFECT { String::new() } else { format!("; the last attempt failed: {error}") }
    }

    /// Sends a signal in the effect's room, for example to show progress. The value lasts until the next one, until a
    /// second after the attempt has ended, or for a minute. It does nothing on a call from [`new`](Self::new).
    ///
    /// # Errors
    /// As [`Publisher::publish`].
    pub fn publish(&self, name: &str, value: &(impl Serialize + ?Sized)) -> Result<(), SignalError> {
        self.publisher.as_ref().map_or(Ok(()), |it| it.publish(self.room(), name, value, SIGNAL_LIFE_MAX))
    }

    /// Returns whether the effect has the option `progress`.
    #[doc(hidden)]
    #[must_use]
    pub fn takes_parts(&self) -> bool {
        self.counted.as_ref().is_some_and(|counted| counted.takes_parts())
    }

    /// Passes parts to the mutation that the option `progress` names, and waits for their commit.
    ///
    /// # Errors
    /// Fails if the parts may not have been recorded. The attempt must then end with this error.
    #[doc(hidden)]
    pub async fn progress(&self, parts: Vec<Value>) -> Result<(), EffectError> {
        match &self.counted {
            // A call without parts would begin an attempt.
            _ if parts.is_empty() => Ok(()),
            Some(counted) if counted.takes_parts() => counted.commit(self.attempt, parts).await,
            _ => Err(EffectError::retry("the effect has no option `progress`")),
        }
    }

    /// Returns the time until the node drops this attempt and retries the effect.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.deadline.map_or(EFFECT_ATTEMPT_MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }
}

/// The counters of one kind of effect. Only the leader has open effects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectMetrics {
    /// The name of the kind.
    pub kind: String,
    /// The number of effects without an outcome.
    pub open: usize,
    /// The number of attempts in progress.
    pub running: usize,
    /// The number of open effects that have failed at least once, or that this node cannot run.
    pub stuck: usize,
    /// How long this leader has had the oldest open effect.
    pub oldest: Duration,
    /// The number of attempts that succeeded.
    pub succeeded: u64,
    /// The number of attempts that failed.
    pub failed: u64,
    /// The number of effects that ended with an error.
    pub given_up: u64,
    /// Why effects are stuck, if any are.
    pub problem: Option<String>,
    /// Whether the effects wait only because this node has no function or webhook for them.
    pub lacks_receiver: bool,
}
