//! The error type for encoding and decoding user values.

/// A value could not be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PayloadError(pub String);

impl PayloadError {
    /// Wraps any error's message.
    pub fn new(error: impl std::fmt::Display) -> Self {
        PayloadError(error.to_string())
    }
}
