//! A method runs on behalf of the user who made the call, and only if users may call it.

use conflux::Caller;

use crate::base::violation::{Checked, hold};

/// Checks that the leader ran the call `words` for the user who made it. `None` is an operator.
pub(crate) fn ran_for(words: &str, called_by: Option<&Caller>, ran_for: Option<&Caller>) -> Checked {
    let called_by = called_by.map(Caller::id);
    let ran_for = ran_for.map(Caller::id);
    hold!(Callers, called_by == ran_for, "the call `{words}` was made by {called_by:?}, but ran for {ran_for:?}")
}

/// Checks that users may make the call `words`, which ran for a user.
pub(crate) fn is_public(words: &str, is_allowed: bool) -> Checked {
    hold!(Callers, is_allowed, "the leader ran `{words}`, although the call is internal")
}
