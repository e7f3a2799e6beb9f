//! The kinds of failure that a user may learn.
//!
//! The code that fails a view, a select or a signal states the [`Reason`], and the [run](crate::runtime::LiveRun) carries it.
//!
//! The failure of a call reaches its node through the log, whose released formats store only a message and a location.
//! [`Reason::of_logged`] therefore reads the reason from that message, which is written with the constants of this module.
//!
//! A few stored messages say "method", which the author of mutations has never written. Nodes of the last release know only
//! those words, so the leader stores them, and the reading node [rewords](shown) them.

use crate::api::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use crate::api::room_kind::NO_KIND;
use crate::base::failure::Failure;

/// Begins the failure of a call that would create one room too many.
pub const TOO_MANY_ROOMS: &str = "users may create at most";
/// Ends the failure of a call in a room that is too large.
pub const ROOM_FULL: &str = "bytes and refuses users: shrink it, or raise `--room-bytes-max`";
/// Ends the failure of a script that hit its limit of time or memory.
pub const STOPPED: &str = "and was stopped";
/// Begins the stored failure of a call whose method pauses for its caller.
pub const PAUSED: &str = "the call did not run, because its method pauses";
/// Is part of the failure of a method whose action is too large.
pub const ACTION_TOO_LARGE: &str = "characters of JSON; at most";
/// Ends the failure of a view or a select whose value is too large.
pub const VIEW_TOO_LARGE: &str = "let it return one page of the data";
/// The failure of a user's call of an internal method.
pub const INTERNAL: &str = "this call is internal, so it cannot be performed with a caller";
/// The failure of a repeated call whose receipt says only that it had no effect.
pub const REASON_FORGOTTEN: &str = "the call had no effect, and the cluster no longer remembers why";
const NO_CALL: &str = "there is no call named \"";
const PAUSED_SHOWN: &str = "the call did not run, because its code pauses";

/// The beginnings of messages that the log stores in other words than a reader sees, as `(stored, shown)`.
const WORDINGS: [(&str, &str); 3] = [
    ("there is no method \"", NO_CALL),
    ("this method is internal, so it cannot be performed with a caller", INTERNAL),
    (PAUSED, PAUSED_SHOWN),
];

/// Replaces the beginning of a message, if it is the first text of one of the `pairs`.
fn reworded(message: &str, pairs: [(&str, &str); 3]) -> String {
    let replaced = pairs.into_iter().find_map(|(from, to)| Some(format!("{to}{}", message.strip_prefix(from)?)));
    replaced.unwrap_or_else(|| message.to_owned())
}

/// Returns a failure of the log in the words that suit mutations and methods alike.
#[must_use]
pub fn shown(failure: &Failure) -> Failure {
    Failure { message: reworded(&failure.message, WORDINGS), at: failure.at.clone() }
}

/// Returns a failure in the words that the log stores. This is the inverse of [`shown`].
pub(crate) fn stored(failure: Failure) -> Failure {
    let pairs = WORDINGS.map(|(stored, shown)| (shown, stored));
    Failure { message: reworded(&failure.message, pairs), at: failure.at }
}

/// Returns whether a logged failure is that of a script that hit its limit of time or memory. Such a call is slow to repeat.
#[must_use]
pub fn was_stopped(failure: &Failure) -> bool {
    failure.message.ends_with(STOPPED)
}

/// The kind of a failure. It is serialized as the `reason` that pages and server functions get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The container has rooms, and the call names none.
    RoomRequired,
    /// The call names a room, and the container has none.
    NoRooms,
    /// The method does not exist. An internal one must look the same.
    UnknownMethod,
    /// The room's name has no kind.
    UnknownKind,
    /// The view does not exist.
    UnknownView,
    /// The signal does not exist.
    UnknownSignal,
    /// The call would create one room too many.
    TooManyRooms,
    /// The room is too large.
    RoomFull,
    /// A limit of time, memory or size was exceeded.
    Limit,
    /// The node's tables cannot answer a select now.
    Behind,
    /// The call was rejected or has failed so long ago that the reason is lost.
    Forgotten,
}

impl Reason {
    /// Returns the `reason` that the JavaScript of a runtime has written into the JSON of a failure, if any.
    #[must_use]
    pub fn in_json(failure: &str) -> Option<Reason> {
        #[derive(serde::Deserialize)]
        struct Written {
            reason: Option<Reason>,
        }
        crate::base::plain_json::from_str::<Written>(failure).ok()?.reason
    }

    /// Returns the reason of a call that has failed with this message, or `None` for a bug in the container. The message
    /// may be as stored, or as [`shown`].
    #[must_use]
    pub fn of_logged(message: &str) -> Option<Reason> {
        let message = reworded(message, WORDINGS);
        let is_limit = || [STOPPED, ACTION_TOO_LARGE].iter().any(|part| message.contains(part));
        Some(match message.as_str() {
            NEEDS_ROOM => Reason::RoomRequired,
            HAS_NO_ROOMS => Reason::NoRooms,
            INTERNAL => Reason::UnknownMethod,
            REASON_FORGOTTEN => Reason::Forgotten,
            _ if message.starts_with(NO_CALL) => Reason::UnknownMethod,
            _ if message.starts_with(NO_KIND) => Reason::UnknownKind,
            _ if message.starts_with(TOO_MANY_ROOMS) => Reason::TooManyRooms,
            _ if message.ends_with(ROOM_FULL) => Reason::RoomFull,
            _ if message.starts_with(PAUSED_SHOWN) || is_limit() => Reason::Limit,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reflect::call::CallError;

    fn failure(message: &str) -> Failure {
        Failure { message: message.into(), at: None }
    }

    #[test]
    fn released_messages_are_reworded_and_keep_their_reasons() {
        for (message, reason) in [
            ("there is no method \"x\"; did you mean y?", Reason::UnknownMethod),
            ("this method is internal, so it cannot be performed with a caller", Reason::UnknownMethod),
            ("the call did not run, because its method pauses after it has failed", Reason::Limit),
        ] {
            let reworded = shown(&failure(message));
            assert!(!reworded.message.contains("method"), "{reworded}");
            assert_eq!([message, reworded.message.as_str()].map(Reason::of_logged), [Some(reason); 2], "{message}");
            assert_eq!(stored(reworded), failure(message));
        }
    }

    #[test]
    fn an_unknown_name_is_stored_in_the_released_words() {
        let error = CallError::unknown_method("x", Vec::new());
        assert_eq!(stored(failure(&error.to_string())).message, "there is no method \"x\"; the container has none");
    }
}
