//! The handler that edits the state of a room.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode};
use conflux::repair::RoomEdit;
use conflux::timeline::{CallOutcome, CallResult, DryRun};
use conflux::{Failure, JsonOutcome, RoomName, SkipReason};
use serde_json::json;

use crate::context::scope::Scope;
use crate::context::{AppState, body};
use crate::handlers::admin::not_changed;
use crate::handlers::perform::check_chosen;
use crate::handlers::repair::repairs;
use crate::protocol::response::{self, Refused};

/// `POST /rooms/edit`: applies a JSON patch to a room's state, and responds like `POST /perform`.
pub(crate) async fn edit(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "`patch` (an array) and `reason`, and the optional fields `room`, `dry_run` and `request_id`";
    let edit: RoomEdit = body::read(request, &app.options.limits, form).await?;
    if let Some(id) = &edit.request_id {
        check_chosen(id)?;
    }
    let scope = Scope::new(&app.node, edit.room.as_deref())?;
    if !scope.is_room && app.node.users().is_some_and(|users| users.has_rooms()) {
        return Err(response::missing_room());
    }
    let answer = if edit.dry_run {
        if let Some(room) = &edit.room {
            let holds = match repairs(&app)?.holds().await {
                Ok(holds) => holds,
                Err(error) => return not_changed(&error),
            };
            if let Some(hold) = holds.iter().find(|hold| hold.scope.contains(room)) {
                let reason = SkipReason::Held { room: room.clone(), hold: hold.id() };
                return Ok(response::outcome(JsonOutcome::NeverProposed(reason)).1);
            }
        }
        let _permit = app.heavy.acquire().await.expect("it is never closed");
        let room = edit.room.clone();
        repairs(&app)?.try_edit(edit).await.map(|run| answer_of_dry_run(run, room.as_ref()))
    } else {
        repairs(&app)?.edit(edit).await.map(|outcome| response::outcome(outcome).1)
    };
    answer.or_else(|error| not_changed(&error))
}

/// Returns the response of a real edit with the same outcome. That of a success also has the differences.
fn answer_of_dry_run(run: DryRun, room: Option<&RoomName>) -> Response<Body> {
    let DryRun { index, result, differences, .. } = run;
    let CallResult { outcome, action, reason, rejection, .. } = result;
    let message = reason.unwrap_or_default();
    match outcome {
        CallOutcome::Rejected => {
            response::outcome(JsonOutcome::Rejected { index, message, rejection: rejection.unwrap_or_default() }).1
        }
        CallOutcome::Failed => response::outcome(JsonOutcome::Failed(Failure { message, at: None }, None)).1,
        _ => {
            let mut answer = json!({"index": index, "action": null, "differences": differences, "dry_run": true});
            if let Some(action) = action {
                answer["result"] = action["result"].clone();
                answer["action"] = match room {
                    Some(room) => json!({"room": room, "action": action}),
                    None => action,
                };
            }
            response::value(StatusCode::OK, &answer)
        }
    }
}
