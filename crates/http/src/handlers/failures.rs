//! The handler that lists the reports of failed functions.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode, Uri};
use conflux::failures::{FAILURES_LIMIT_MAX, FailureId, FailureList, FailureQuery};
use serde_json::json;

use crate::context::AppState;
use crate::context::query::{number, parameters};
use crate::protocol::response::{self, Refused};

/// `GET /inspect/failures`: lists the reports of all members.
pub(crate) async fn list(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [id, function, room, caller, limit] = parameters(&uri, ["id", "function", "room", "caller", "limit"])?;
    let id = id.as_deref().map(parsed_id).transpose()?;
    let limit = number::<usize>("limit", limit)?;
    if let Some(limit) = limit
        && !(1..=FAILURES_LIMIT_MAX).contains(&limit)
    {
        let message = format!("limit is {limit}: pass a number from 1 to {FAILURES_LIMIT_MAX}");
        return Err(Refused::bad("bad_query", message));
    }

    let list = match app.node.users() {
        Some(users) => users.failures(FailureQuery { id, function, room, caller, limit }).await,
        None => FailureList::default(),
    };
    Ok(response::value(StatusCode::OK, &json!(list)))
}

fn parsed_id(text: &str) -> Result<FailureId, Refused> {
    text.parse().map_err(|error| Refused::bad("bad_query", format!("id is {text:?}, but {error}")))
}
