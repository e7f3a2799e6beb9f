//! JSON responses, including errors and the outcomes of calls.

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Response, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use conflux::SkipReason;
use conflux::room_access::NEEDS_ROOM;
use conflux::timeline::TimelineError;
use conflux::{CallError, JsonOutcome, JsonPrediction, JsonProposal, ReadError};
use serde_json::{Map, Value, json};

/// Builds a response from a JSON value.
pub(crate) fn value(status: StatusCode, value: &Value) -> Response<Body> {
    written(status, serde_json::to_vec(value).expect("a JSON value is written to memory").into())
}

/// Builds a response from already serialized JSON.
pub(crate) fn written(status: StatusCode, bytes: Bytes) -> Response<Body> {
    let mut response = Response::new(Body::from(bytes));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// An error response: `{"error": {"code", "message", ...}}`.
#[derive(Debug)]
pub(crate) struct Refused {
    status: StatusCode,
    code: &'static str,
    message: String,
    more: Map<String, Value>,
}

impl Refused {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Refused {
        Refused { status, code, message: message.into(), more: Map::new() }
    }

    /// Creates the error for an invalid request (422).
    pub(crate) fn bad(code: &'static str, message: impl Into<String>) -> Refused {
        Refused::new(StatusCode::UNPROCESSABLE_ENTITY, code, message)
    }

    /// Creates the error for an overloaded server (503).
    pub(crate) fn busy(message: impl Into<String>) -> Refused {
        Refused::new(StatusCode::SERVICE_UNAVAILABLE, "busy", message)
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Refused {
        self.more.insert(name.into(), value.into());
        self
    }

    /// The machine-readable error code.
    pub(crate) fn code(&self) -> &'static str {
        self.code
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response<Body> {
        if matches!(self.code, "busy" | "too_large" | "too_slow") {
            crate::protocol::refusals::record(self.code, &self.message);
        }
        let mut error = Map::new();
        error.insert("code".into(), self.code.into());
        error.insert("message".into(), self.message.into());
        error.extend(self.more);
        let mut response = value(self.status, &json!({ "error": error }));
        let headers = response.headers_mut();
        match self.code {
            "unauthorized" => headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")),
            "busy" => headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
            _ => None,
        };
        response
    }
}

/// Returns the refusal of a request that names no room, although the container has rooms.
pub(crate) fn missing_room() -> Refused {
    Refused::bad("bad_room", format!("{NEEDS_ROOM}: add `room` to the request, or --room to the command"))
}

impl From<CallError> for Refused {
    fn from(error: CallError) -> Refused {
        let message = error.to_string();
        match error {
            CallError::UnknownMethod { near, methods, .. } => {
                Refused::bad("unknown_method", message).with("near", near).with("methods", methods)
            }
            CallError::Arguments { message, .. } if message == NEEDS_ROOM => missing_room(),
            CallError::Arguments { .. } => Refused::bad("bad_arguments", message),
        }
    }
}

impl From<ReadError> for Refused {
    fn from(error: ReadError) -> Refused {
        Refused::new(StatusCode::SERVICE_UNAVAILABLE, "not_readable", error.to_string())
    }
}

impl From<TimelineError> for Refused {
    fn from(error: TimelineError) -> Refused {
        match error {
            TimelineError::Invalid(message) => Refused::new(StatusCode::BAD_REQUEST, "bad_query", message),
            TimelineError::NotHeld { message, history } => {
                Refused::new(StatusCode::NOT_FOUND, "not_held", message).with("history", json!(history))
            }
            error => Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "history_failed", error.to_string()),
        }
    }
}

/// Returns the HTTP response for the outcome of a call, and a short code such as `committed` for the metrics.
pub(crate) fn outcome(mut outcome: JsonOutcome) -> (&'static str, Response<Body>) {
    let result = outcome.take_result();
    let refused = match outcome {
        JsonOutcome::Committed { index, action } => {
            let mut body = json!({"index": index, "action": action});
            if let Some(result) = result {
                body["result"] = result.value.into();
            }
            return ("committed", value(StatusCode::OK, &body));
        }
        JsonOutcome::NotVisible { request_id, index } => {
            let body = json!({"code": "not_visible", "index": index, "request_id": request_id});
            return ("not_visible", value(StatusCode::ACCEPTED, &body));
        }
        JsonOutcome::Rejected { index, message, rejection } => {
            Refused::new(StatusCode::CONFLICT, "rejected", message).with("index", index.0).with("rejection", rejection)
        }
        JsonOutcome::Failed(failure, id) => {
            let refused =
                Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", failure.message).with("at", failure.at);
            match id {
                Some(id) => refused.with("id", id.to_string()),
                None => refused,
            }
        }
        JsonOutcome::NeverProposed(reason) => {
            let refused = Refused::new(StatusCode::SERVICE_UNAVAILABLE, "never_proposed", reason.to_string());
            match reason {
                SkipReason::Held { hold, .. } => refused.with("reason", "held").with("hold", hold),
                SkipReason::Overloaded => refused.with("reason", "overloaded"),
                _ => refused,
            }
        }
        JsonOutcome::Unknown { request_id } => unknown("no answer arrived before the deadline", request_id),
        JsonOutcome::Closed { request_id: Some(request_id) } => {
            unknown("the node was closed while the call was in flight", request_id)
        }
        JsonOutcome::Closed { request_id: None } => {
            Refused::new(StatusCode::SERVICE_UNAVAILABLE, "closed", "the node is closed; ask another one")
        }
        JsonOutcome::Conflict { request_id } => {
            let message =
                format!("the request id {request_id:?} was used for another call: choose ids that are unique");
            Refused::new(StatusCode::CONFLICT, "conflict", message).with("request_id", request_id)
        }
        JsonOutcome::Undecided { request_id } => {
            let message = format!(
                "the log has no call {request_id:?}: it is still in flight, was never made, or was forgotten long ago"
            );
            Refused::new(StatusCode::NOT_FOUND, "undecided", message).with("request_id", request_id)
        }
        JsonOutcome::Forgotten => Refused::new(
            StatusCode::GONE,
            "forgotten",
            "the call's outcome is no longer known: it either took effect or never will",
        ),
    };
    (refused.code(), refused.into_response())
}

fn unknown(why: &str, request_id: String) -> Refused {
    let message = format!(
        "{why}: it may have taken effect, or may still; ask /outcome for its request id, here or at another node"
    );
    Refused::new(StatusCode::GATEWAY_TIMEOUT, "unknown", message).with("request_id", request_id)
}

/// Builds the response for the leader's decision, which is not yet committed.
pub(crate) fn proposal(proposal: JsonProposal) -> Response<Body> {
    let JsonProposal { request_id, prediction } = proposal;
    let prediction = match prediction {
        JsonPrediction::Action(action) => json!({"kind": "action", "action": action}),
        JsonPrediction::Nothing => json!({"kind": "nothing"}),
        JsonPrediction::Rejected { message, rejection } => {
            json!({"kind": "rejected", "message": message, "rejection": rejection})
        }
        JsonPrediction::Failed(failure) => json!({"kind": "failed", "message": failure.message, "at": failure.at}),
    };
    let body = json!({"code": "proposed", "request_id": request_id, "prediction": prediction});
    value(StatusCode::ACCEPTED, &body)
}
