//! Handlers that list and start jobs.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode, Uri};
use conflux::repair::JobStart;
use serde_json::json;

use crate::context::query::parameters;
use crate::context::{AppState, body};
use crate::handlers::admin::not_changed;
use crate::handlers::perform::check_chosen;
use crate::handlers::repair::repairs;
use crate::protocol::response::{self, Refused};

/// `GET /jobs`: lists the leader's jobs, also on another node.
pub(crate) async fn list(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [id] = parameters(&uri, ["id"])?;
    match repairs(&app)?.jobs(id).await {
        Ok(list) => Ok(response::value(StatusCode::OK, &json!(list))),
        Err(error) => not_changed(&error),
    }
}

/// `POST /jobs`: starts a job.
pub(crate) async fn start(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "`room`, `table`, `mutation` and `request_id`, and the optional fields `conditions` and `args`";
    let job: JobStart = body::read(request, &app.options.limits, form).await?;
    check_chosen(&job.request_id)?;
    match repairs(&app)?.start_job(job).await {
        Ok(id) => Ok(response::value(StatusCode::OK, &json!({"id": id}))),
        Err(error) => not_changed(&error),
    }
}
