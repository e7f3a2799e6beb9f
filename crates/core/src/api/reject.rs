//! Ready-made types for `Container::Rejection`, the error with which a method refuses a call.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A rejection with a human-readable message and optional machine-readable data.
///
/// ```
/// use conflux_core::Reject;
/// let plain: Reject = "too long".into();
/// assert_eq!(plain.to_string(), "too long");
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Reject {
    /// The message for the caller.
    pub message: String,
    /// Additional data for the calling program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<serde_json::Value>,
}

impl Reject {
    /// Creates a rejection with only a message.
    pub fn new(message: impl Into<String>) -> Self {
        Reject { message: message.into(), data: None }
    }
}

impl From<&str> for Reject {
    fn from(message: &str) -> Self {
        Reject::new(message)
    }
}

impl From<String> for Reject {
    fn from(message: String) -> Self {
        Reject::new(message)
    }
}

/// The rejection type of a container that never rejects a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Never {}

impl fmt::Display for Never {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}

impl std::error::Error for Never {}

#[cfg(test)]
mod tests {
    use super::Reject;

    #[test]
    fn a_rejection_displays_only_its_message() {
        let with_data = Reject { data: Some(7.into()), ..Reject::new("too long") };
        for reject in [Reject::from("too long"), Reject::from("too long".to_owned()), with_data] {
            assert_eq!(reject.to_string(), "too long");
        }
    }
}
