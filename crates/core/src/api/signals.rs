//! Signals are short-lived values between users. Their functions read the committed state as views do.

use std::fmt;

use crate::api::reject::Reject;

/// A kind of function that reads the committed state for one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    /// Computes what the user may see.
    View,
    /// Checks a signal that the user sends, and computes its value.
    Signal,
    /// Decides whether the user receives a signal.
    Audience,
    /// Computes the parameters of a select's SQL.
    Select,
}

impl Reader {
    /// Returns the words with which a message refers to such a function.
    #[must_use]
    pub fn subject(self) -> &'static str {
        ["the view", "the signal", "the audience", "the select"][self as usize]
    }
}

impl fmt::Display for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.subject().trim_start_matches("the "))
    }
}

/// Reads the JSON that the audience of the signal `name` has returned. The outer error is a bug in the container.
pub(crate) fn is_included(json: &str, name: &str) -> Result<Result<(), Reject>, &'static str> {
    match json {
        "true" => Ok(Ok(())),
        "false" | "null" => Ok(Err(format!("the user is not in the audience of the signal {name}").into())),
        _ => Err("the audience must return true or false"),
    }
}
