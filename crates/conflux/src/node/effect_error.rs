//! The error with which an attempt of an effect ends.

use std::time::Duration;

/// A failed attempt to run an effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EffectError {
    pub(crate) message: String,
    pub(crate) is_permanent: bool,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) origin: EffectErrorOrigin,
}

/// The facts about an error that only its report needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EffectErrorOrigin {
    /// JavaScript has thrown it. This message also has the error's name.
    Thrown {
        message: Box<str>,
        stack: Option<Box<str>>,
    },
    /// The application has no function for the effect's kind.
    UnknownKind,
    Other,
}

impl EffectError {
    /// Returns an error after which the effect is retried, with growing pauses.
    pub fn retry(message: impl ToString) -> EffectError {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(1024));
        EffectError { message, is_permanent: false, retry_after: None, origin: EffectErrorOrigin::Other }
    }

    /// Like [`retry`](Self::retry), but no effect of this kind is attempted for `pause`, which is capped at one hour.
    pub fn retry_after(message: impl ToString, pause: Duration) -> EffectError {
        EffectError { retry_after: Some(pause.min(Duration::from_secs(3600))), ..EffectError::retry(message) }
    }

    /// Returns an error that ends the effect. The container's method gets the message.
    pub fn permanent(message: impl ToString) -> EffectError {
        EffectError { is_permanent: true, ..EffectError::retry(message) }
    }

    /// Ends an effect whose work was done, because its container cannot get the result.
    #[doc(hidden)]
    pub fn unusable_result(why: impl std::fmt::Display) -> EffectError {
        EffectError::permanent(format!("{}: {why}", conflux_core::mutation::UNUSABLE_RESULT))
    }

    /// Like [`retry`](Self::retry), for a kind that the application has not declared.
    #[doc(hidden)]
    pub fn unknown_kind(message: impl ToString) -> EffectError {
        EffectError { origin: EffectErrorOrigin::UnknownKind, ..EffectError::retry(message) }
    }

    /// Adds the message and the stack that the report of an error from JavaScript has.
    #[doc(hidden)]
    #[must_use]
    pub fn thrown_as(self, message: String, stack: Option<String>) -> EffectError {
        let origin = EffectErrorOrigin::Thrown { message: message.into(), stack: stack.map(String::into_boxed_str) };
        EffectError { origin, ..self }
    }

    /// Returns whether the error ends the effect.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        self.is_permanent
    }
}
