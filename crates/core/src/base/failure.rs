//! The error type for bugs in a container's code.

use std::any::Any;
use std::fmt::Debug;

/// A method or reducer failed: it panicked, threw something other than a rejection, or exceeded a limit.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[error("{message}{}", at.as_ref().map(|at| format!(" at {at}")).unwrap_or_default())]
pub struct Failure {
    /// The error message.
    pub message: String,
    /// The source location as `file:line`, if known.
    pub at: Option<String>,
}

/// The maximum length kept of a panic message, which is stored in the log.
const PANIC_BYTES_MAX: usize = 4096;

impl Failure {
    /// Creates a failure from a caught panic. `what` names the code that panicked.
    #[must_use]
    pub fn of_panic(what: &str, panic: &(dyn Any + Send)) -> Failure {
        let message =
            panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        let message = message.unwrap_or("with no message");
        let message = &message[..message.floor_char_boundary(PANIC_BYTES_MAX)];
        Failure { message: format!("{what} panicked: {message}"), at: None }
    }
}
