//! The id of a failed call. The leader, the caller's node and a reader of the log each derive it, so it is stored nowhere.

use conflux_core::reason::Reason;
use conflux_core::{CallNumber, Failure, SessionId};

use crate::base::failures::FailureId;

/// Returns the id of a call's failure. `request_id` is the one that its caller has chosen, in the form that the log has. That
/// form includes the owner, so two users who choose the same request id get different ids.
pub(crate) fn failure_id(session: &SessionId, number: CallNumber, request_id: Option<&str>) -> FailureId {
    match request_id {
        Some(request_id) => of_request_id(request_id),
        None => FailureId::of_bytes(format!("{session}/{}", number.0).as_bytes()),
    }
}

/// Like [`failure_id`], for a call that is known to have a request id.
pub(crate) fn of_request_id(request_id: &str) -> FailureId {
    FailureId::of_bytes(request_id.as_bytes())
}

/// Returns whether a caller's failure has an id and a report.
///
/// A call that names no function has neither. Only some of those reach the leader, so an id would let a user tell an internal
/// function from one that does not exist.
pub(crate) fn is_reported(failure: &Failure) -> bool {
    !matches!(
        Reason::of_logged(&failure.message),
        Some(Reason::UnknownMethod | Reason::UnknownKind | Reason::RoomRequired | Reason::NoRooms | Reason::Forgotten)
    )
}
