//! Handlers that call a method through the cluster, and look up the outcome of an earlier call.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::Response;
use axum::response::IntoResponse;
use conflux::ids::{NODE_NAME_BYTES_MAX, REQUEST_ID_BYTES_MAX};
use conflux::{Caller, ClusterTime, ClusterTimeError, JsonPerform, RequestId};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::context::AppState;
use crate::context::body;
use crate::context::scope::Scope;
use crate::protocol::response::{self, Refused};

/// The largest timeout that a request may specify.
const TIMEOUT_MS_MAX: u64 = 3_600_000;

/// How long a call of an unknown method waits for this node to catch up, in case an upgrade has added the method.
const EDITION_TIME: Duration = Duration::from_secs(1);

/// The body of `POST /perform`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct PerformRequest {
    method: String,
    /// The method's arguments. Like the other optional fields, it may be `null` or omitted.
    #[serde(default)]
    args: Option<Vec<Value>>,
    #[serde(default)]
    room: Option<String>,
    #[serde(default)]
    request_id: Option<String>,
    #[serde(default)]
    first_try: Option<String>,
    #[serde(default)]
    timeout_ms: Option<u64>,
    #[serde(default)]
    proposed: Option<bool>,
    #[serde(default)]
    caller: Option<String>,
    #[serde(default)]
    claims: Option<Map<String, Value>>,
}

impl PerformRequest {
    const FORM: &str = "method (a string), and optionally args (an array), request_id (a string), first_try (a \
        string), timeout_ms (a number), proposed (true or false), room (a string), caller (a string), claims (an \
        object)";

    /// Returns the user on whose behalf the call is made, if the request names one.
    fn caller(&self) -> Result<Option<Caller>, Refused> {
        let caller = match (&self.caller, &self.claims) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(Refused::bad("bad_caller", "claims requires caller: add the user's id")),
            (Some(id), None) => Caller::new(id),
            (Some(id), Some(claims)) => Caller::new(id).and_then(|caller| caller.with_claims(claims)),
        };
        caller.map(Some).map_err(|error| Refused::bad("bad_caller", error.to_string()))
    }

    /// Returns the time of the call's first attempt, if the caller sent it.
    fn first_try(&self) -> Result<Option<ClusterTime>, Refused> {
        let Some(text) = &self.first_try else { return Ok(None) };
        let bad = |message: String| Refused::bad("bad_first_try", message);
        let time = text.parse().map_err(|error: ClusterTimeError| {
            bad(format!(
                "first_try cannot be used: {error}; get its value from GET /time before the first try of the call"
            ))
        })?;
        match (&self.request_id, self.proposed.unwrap_or_default()) {
            (None, _) => Err(bad("first_try requires request_id: give all tries of one call the same id".into())),
            (_, true) => Err(bad("first_try and proposed cannot be combined".into())),
            (Some(_), false) => Ok(Some(time)),
        }
    }

    fn check(&self) -> Result<(), Refused> {
        if let Some(id) = &self.request_id {
            check_chosen(id)?;
        }
        if let Some(got) = self.timeout_ms
            && !(1..=TIMEOUT_MS_MAX).contains(&got)
        {
            let message =
                format!("timeout_ms is {got}: it must be a number of milliseconds from 1 to {TIMEOUT_MS_MAX}");
            return Err(Refused::bad("bad_timeout", message));
        }
        Ok(())
    }
}

/// Validates a request id chosen by the caller.
pub(super) fn check_chosen(id: &str) -> Result<(), Refused> {
    let problem = match id {
        "" => "it is empty".into(),
        id if id.len() > REQUEST_ID_BYTES_MAX => format!("it has {} bytes", id.len()),
        id if !matches!(RequestId::parse(id), RequestId::Chosen(_)) => {
            "it has the form of the ids that conflux generates (ask /outcome for the outcome of such a call)".into()
        }
        _ => return Ok(()),
    };
    let message =
        format!("request_id cannot be used: {problem}; choose 1 to {REQUEST_ID_BYTES_MAX} bytes that are unique");
    Err(Refused::bad("bad_request_id", message))
}

/// `POST /perform`: calls a method through the cluster, and responds with the outcome.
pub(crate) async fn perform(State(app): State<Arc<AppState>>, request: Request) -> Response<Body> {
    let (code, response) = match try_perform(&app, request).await {
        Ok(answer) => answer,
        Err(refused) => (refused.code(), refused.into_response()),
    };
    app.counters.performed(code);
    response
}

/// If `method` is unknown here, briefly waits for this node to catch up: an upgrade that it has not applied yet may add
/// the method.
async fn await_edition(app: &AppState, method: &str) {
    if app.node.edition().is_some() && !app.node.methods().iter().any(|known| known == method) {
        // Without a leader, fall back to the methods known locally.
        let _ = tokio::time::timeout(EDITION_TIME, app.node.linearizable_index()).await;
    }
}

async fn try_perform(app: &AppState, request: Request) -> Result<(&'static str, Response<Body>), Refused> {
    let asked: PerformRequest = body::read(request, &app.options.limits, PerformRequest::FORM).await?;
    asked.check()?;
    let first_try = asked.first_try()?;
    let caller = asked.caller()?;
    let PerformRequest { method, args, room, request_id, timeout_ms, proposed, .. } = asked;
    let mut node = Scope::new(&app.node, room.as_deref())?.node;
    if let Some(caller) = caller {
        let unsupported = || Refused::bad("bad_caller", "this node cannot perform as a user: omit caller");
        node = node.as_caller(&caller).ok_or_else(unsupported)?;
    }
    let args = args.unwrap_or_default();
    await_edition(app, &method).await;
    let options = JsonPerform { timeout: timeout_ms.map(Duration::from_millis), request_id };
    if proposed.unwrap_or_default() {
        return Ok(match node.propose(&method, args, options)?.await {
            Ok(proposal) => ("proposed", response::proposal(proposal)),
            Err(outcome) => response::outcome(outcome),
        });
    }
    // Concurrent requests have no order.
    let node = node.unordered(None).unwrap_or(node);
    let performed = match first_try {
        Some(first_try) => node.perform_again(&method, args, options, first_try)?,
        None => node.perform(&method, args, options)?,
    };
    Ok(response::outcome(performed.await))
}

/// `GET /outcome/{request_id}`: looks up the outcome of an earlier call.
pub(crate) async fn outcome(
    State(app): State<Arc<AppState>>,
    path: Result<Path<String>, axum::extract::rejection::PathRejection>,
) -> Response<Body> {
    // The longest id that conflux generates: a node name and three numbers of 16 to 20 digits.
    let bytes_max = (NODE_NAME_BYTES_MAX + 64).max(REQUEST_ID_BYTES_MAX);
    match path {
        Ok(Path(id)) if id.len() <= bytes_max => response::outcome(app.node.outcome(&id).await).1,
        Ok(Path(id)) => {
            let message = format!("the request id has {} bytes, at most {bytes_max} are allowed", id.len());
            Refused::bad("bad_request_id", message).into_response()
        }
        Err(_) => Refused::bad("bad_request_id", "the request id is not valid UTF-8").into_response(),
    }
}
