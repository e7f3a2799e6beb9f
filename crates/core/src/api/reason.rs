//! The kinds of failure that a user may learn.
//!
//! The log stores only a failure's text, and older leaders write no more than that. The kind is therefore read from the
//! text, and the code that writes such a text uses the constants of this module.

use crate::api::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use crate::api::room_kind::NO_KIND;

/// Begins the failure of a call that would create one room too many.
pub const TOO_MANY_ROOMS: &str = "users may create at most";
/// Ends the failure of a call in a room that is too large.
pub const ROOM_FULL: &str = "bytes and refuses users: shrink it, or raise `--room-bytes-max`";
/// Ends the failure of a script that hit its limit of time or memory.
pub const STOPPED: &str = "and was stopped";
/// Is part of the failure of a method whose action is too large.
pub const ACTION_TOO_LARGE: &str = "characters of JSON; at most";
pub(crate) const VIEW_TOO_LARGE: &str = "let it return one page of the data";
pub(crate) const INTERNAL: &str = "this method is internal, so it cannot be performed with a caller";
pub(crate) const NO_VIEW: &str = "there is no view";
pub(crate) const NO_SIGNAL: &str = "there is no signal";
const NO_METHOD: &str = "there is no method \"";

/// The reason for a method that does not exist. An internal one must look the same.
pub const UNKNOWN_METHOD: &str = "unknown_method";
/// The reason for a room whose name has no kind.
pub const UNKNOWN_KIND: &str = "unknown_kind";
/// The reason for any limit of time, memory or size.
pub const LIMIT: &str = "limit";

/// Returns the `reason` that a page gets for a failure with this text, or `None` for a bug in the container.
#[must_use]
pub fn of(message: &str) -> Option<&'static str> {
    Some(match message {
        NEEDS_ROOM => "room_required",
        HAS_NO_ROOMS => "no_rooms",
        INTERNAL => UNKNOWN_METHOD,
        _ if message.starts_with(NO_METHOD) => UNKNOWN_METHOD,
        _ if message.starts_with(NO_KIND) => UNKNOWN_KIND,
        _ if message.starts_with(NO_VIEW) => "unknown_view",
        _ if message.starts_with(NO_SIGNAL) => "unknown_signal",
        _ if message.starts_with(TOO_MANY_ROOMS) => "too_many_rooms",
        _ if message.ends_with(ROOM_FULL) => "room_full",
        _ if [STOPPED, ACTION_TOO_LARGE, VIEW_TOO_LARGE].iter().any(|part| message.contains(part)) => LIMIT,
        _ => return None,
    })
}
