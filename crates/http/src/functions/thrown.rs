//! An error that a server function has thrown.

use serde::Deserialize;

/// The texts of an error for its report, as `thrown.js` writes them.
#[derive(Deserialize)]
pub(super) struct Thrown {
    pub(super) message: String,
    pub(super) stack: Option<String>,
}

impl Thrown {
    pub(super) fn without_stack(message: impl Into<String>) -> Thrown {
        Thrown { message: message.into(), stack: None }
    }

    /// Parses the payload of a frame of the kind `Failure`.
    pub(super) fn of_payload(payload: &[u8]) -> Thrown {
        conflux::plain_json::from_slice(payload)
            .unwrap_or_else(|error| Thrown::without_stack(format!("the function's error cannot be read: {error}")))
    }
}
