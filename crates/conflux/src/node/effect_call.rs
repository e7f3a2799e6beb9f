//! The interface between a node and the functions that run effects.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::signals::{Publisher, SIGNAL_LIFE_MAX, SignalError};

/// The kind of the built-in effect that performs a method in another room.
pub const ROOM_EFFECT: &str = "room";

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

    /// Returns the number of this attempt, from 1. It starts again under a new leader.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Sends a signal in the effect's room, for example to show progress. The value lasts until the next one, until a
    /// second after the attempt has ended, or for a minute. It does nothing on a call from [`new`](Self::new).
    ///
    /// # Errors
    /// As [`Publisher::publish`].
    pub fn publish(&self, name: &str, value: &(impl Serialize + ?Sized)) -> Result<(), SignalError> {
        self.publisher.as_ref().map_or(Ok(()), |it| it.publish(self.room(), name, value, SIGNAL_LIFE_MAX))
    }

    /// Returns the time until the node drops this attempt and retries the effect.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.deadline.map_or(EFFECT_ATTEMPT_MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }
}

/// A failed attempt to run an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EffectError {
    pub(crate) message: String,
    pub(crate) is_permanent: bool,
    pub(crate) retry_after: Option<Duration>,
}

impl EffectError {
    /// Returns an error after which the effect is retried, with growing pauses.
    pub fn retry(message: impl ToString) -> EffectError {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(1024));
        EffectError { message, is_permanent: false, retry_after: None }
    }

    /// Like [`retry`](Self::retry), but no effect of this kind is attempted for `pause`, which is capped at one hour.
    pub fn retry_after(message: impl ToString, pause: Duration) -> EffectError {
        EffectError { retry_after: Some(pause.min(Duration::from_secs(3600))), ..EffectError::retry(message) }
    }

    /// Returns an error that ends the effect. The container's method gets the message.
    pub fn permanent(message: impl ToString) -> EffectError {
        EffectError { is_permanent: true, ..EffectError::retry(message) }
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
}
