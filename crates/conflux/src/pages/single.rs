//! A user's single call or query, without a page. The user learns as much of a failure as a page does.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::reason::Reason;
use conflux_core::room_access::HAS_NO_ROOMS;
use conflux_core::runtime::Reader;
use conflux_core::{Caller, Failure, RoomName, ViewError, room_kind};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::json::{JsonNode, JsonOutcome, JsonPerform};
use crate::base::failures::FailureId;
use crate::pages::account::Account;
use crate::pages::answer::{explained, misplacement, refusal, with_failure_id, with_rejection};
use crate::pages::tab::{Query, QueryRun};
use crate::skip_reason::SkipReason;

/// The name and the arguments of a method or a view, and who asks for it.
pub struct SingleRequest {
    /// The user.
    pub caller: Caller,
    /// The room, if the request names one.
    pub room: Option<RoomName>,
    /// The name of the method or the view.
    pub name: String,
    /// Its arguments.
    pub args: Vec<Value>,
}

/// The reason that a request has no result.
#[derive(Debug, PartialEq, Eq)]
pub enum SingleError {
    /// The method or the view has rejected. The object has `code`, `message` and perhaps `data`.
    Rejected(Value),
    /// The request has failed. The object has `code`, and what the user may learn of the failure.
    Failed(Value),
    /// The request id belongs to another call.
    Conflict,
    /// The call has no effect, and another node may be able to serve it.
    Unavailable,
    /// The call has no effect, because the hold with this id includes a room that it needs.
    Held(String),
    /// The call has no effect, because it could not have run before its deadline.
    Overloaded,
    /// The call may still take effect.
    Unknown,
    /// The cluster no longer knows the outcome of the call with this request id.
    Forgotten,
}

impl SingleRequest {
    /// Returns the query that this request describes.
    #[must_use]
    pub fn into_query(self) -> Query {
        let SingleRequest { caller, room, name, args } = self;
        Query { room, reader: Reader::View, name, caller, args }
    }

    /// Performs a public method, in no order with other calls. Returns the result of a mutation.
    ///
    /// # Errors
    /// Fails unless the call is known to have succeeded.
    pub async fn perform(
        self,
        node: Arc<dyn JsonNode>,
        request_id: Option<String>,
        account: Arc<dyn Account>,
    ) -> Result<Option<Value>, SingleError> {
        let SingleRequest { caller, room, name, args } = self;
        let has_rooms = node.users().ok_or(SingleError::Unavailable)?.has_rooms();
        let misplaced = misplacement(room.is_some(), has_rooms);
        let failed = |reason: Option<Reason>, failure: Failure, id: Option<FailureId>, took: Duration| {
            let unreported = id.is_none().then(|| failure.to_string());
            account.charge_failure(unreported.as_deref(), took);
            // The answer to a misplaced call must not depend on its method.
            let fields = with_failure_id(json!({"code": "failed"}), if misplaced.is_some() { None } else { id });
            let revealed = account.reveals_errors().then_some(&failure);
            SingleError::Failed(explained(fields, misplaced.or(reason), revealed))
        };
        let invalid = |message: String| {
            // Wrong arguments have the same reason, because only a method that exists can have them.
            let has_no_kind = room_kind::is_unknown(&node.kinds(), room.as_ref());
            let reason = if has_no_kind { Reason::UnknownKind } else { Reason::UnknownMethod };
            failed(Some(reason), Failure { message, at: None }, None, Duration::ZERO)
        };

        let scoped = match &room {
            Some(room) => node.in_room(room).ok_or_else(|| invalid(HAS_NO_ROOMS.into()))?,
            None => node.clone(),
        };
        let as_user = scoped.as_caller(&caller).ok_or(SingleError::Unavailable)?;
        let address = Some(account.source()).filter(|source| *source != 0);
        let as_user = as_user.unordered(address).unwrap_or(as_user);
        let queued = Instant::now();
        let outcome = as_user.perform(&name, args, JsonPerform { timeout: None, request_id });
        let mut outcome = outcome.map_err(|error| invalid(error.to_string()))?.await;

        let result = outcome.take_result().and_then(|result| result.value);
        Err(match outcome {
            JsonOutcome::Committed { .. } => return Ok(result),
            JsonOutcome::Rejected { message, rejection, .. } => {
                SingleError::Rejected(with_rejection(json!({"code": "rejected"}), message, &rejection))
            }
            JsonOutcome::Failed(failure, id) => {
                failed(Reason::of_logged(&failure.message), failure, id, queued.elapsed())
            }
            JsonOutcome::Conflict { .. } => {
                account.charge_failure(Some("one request id was used for two calls"), Duration::ZERO);
                SingleError::Conflict
            }
            JsonOutcome::Forgotten => SingleError::Forgotten,
            JsonOutcome::NeverProposed(SkipReason::Held { hold, .. }) => SingleError::Held(hold),
            JsonOutcome::NeverProposed(SkipReason::Overloaded) => SingleError::Overloaded,
            JsonOutcome::NeverProposed(_) | JsonOutcome::Closed { request_id: None } => SingleError::Unavailable,
            JsonOutcome::Unknown { .. }
            | JsonOutcome::NotVisible { .. }
            | JsonOutcome::Undecided { .. }
            | JsonOutcome::Closed { .. } => SingleError::Unknown,
        })
    }
}

/// Returns the JSON of a query's value.
///
/// # Errors
/// Fails if the view has rejected or failed.
pub fn value_of(run: QueryRun, reveals_errors: bool) -> Result<String, SingleError> {
    match run.value {
        Ok(value) => Ok(value.into_json()),
        // The tables of another node may be current.
        Err(_) if run.reason == Some(Reason::Behind) => Err(SingleError::Unavailable),
        Err(error @ ViewError::Rejected(_)) => Err(SingleError::Rejected(refusal(error, None, false))),
        Err(error) => {
            Err(SingleError::Failed(with_failure_id(refusal(error, run.reason, reveals_errors), run.failure_id)))
        }
    }
}
