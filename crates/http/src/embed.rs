//! Helpers that let an application's own routes respond like those of [`router`](crate::router).

use std::fmt::{Debug, Display};

use axum::body::Body;
use axum::http::{Response, StatusCode};
use conflux::{Done, JsonOutcome, Payload, PerformError};

use crate::protocol::response;

/// Builds the same response as `POST /perform`: `{"index", "action"}`, or an error with its status and code.
///
/// ```
/// # use axum::{extract::{Path, State}, response::Response};
/// # use conflux::{Container, Node};
/// # trait Booking: Container { fn book(seat: String) -> Self::Method; }
/// async fn book<C: Booking>(State(node): State<Node<C>>, Path(seat): Path<String>) -> Response {
///     conflux_http::performed(node.perform(C::book(seat)).await)
/// }
/// ```
pub fn performed<A: Payload, R: Payload + Debug + Display>(
    performed: Result<Done<A>, PerformError<R>>,
) -> Response<Body> {
    response::outcome(JsonOutcome::from(performed)).1
}

/// Returns the HTTP status that `POST /perform` uses for an error, for responses in another format.
#[must_use]
pub fn status_of<R: Debug + Display>(error: &PerformError<R>) -> StatusCode {
    match error {
        PerformError::Rejected { .. } | PerformError::Conflict { .. } => StatusCode::CONFLICT,
        PerformError::Failed { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        PerformError::NeverProposed { .. } | PerformError::Closed { request_id: None } => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        PerformError::Unknown { .. } | PerformError::Closed { request_id: Some(_) } => StatusCode::GATEWAY_TIMEOUT,
        PerformError::NotVisible { .. } => StatusCode::ACCEPTED,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use conflux::{Failure, Index, Reject, RequestId};

    use super::*;

    #[test]
    fn status_of_matches_the_full_response() {
        let request_id = RequestId::parse("order");
        let index = Index(3);
        let errors: [PerformError<Reject>; 8] = [
            PerformError::Rejected { rejection: Arc::new("no".into()), index },
            PerformError::Failed { failure: Arc::new(Failure { message: "no".into(), at: None }), index, id: None },
            PerformError::NeverProposed { reason: "no leader".into() },
            PerformError::Unknown { request_id: request_id.clone() },
            PerformError::NotVisible { request_id: request_id.clone(), index },
            PerformError::Conflict { request_id: request_id.clone() },
            PerformError::Closed { request_id: None },
            PerformError::Closed { request_id: Some(request_id) },
        ];
        for error in errors {
            assert_eq!(performed::<u64, _>(Err(error.clone())).status(), status_of(&error), "{error}");
        }
    }
}
