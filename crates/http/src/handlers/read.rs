//! Read-only handlers: state, rooms, methods, status and health.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Response, StatusCode, Uri};
use axum::response::IntoResponse;
use conflux::timeline::Moment;
use conflux::{Index, Role, Status};
use serde_json::json;

use crate::auth::guard::{access_report, may_read};
use crate::context::AppState;
use crate::context::blocking::blocking;
use crate::context::freshness::catch_up;
use crate::context::query::{flag, number, parameters};
use crate::context::scope::Scope;
use crate::handlers::history::past_state;
use crate::protocol::response::{self, Refused};
use crate::protocol::status::{NodeReport, RoomList};
use crate::server::resources::Memory;

/// `GET /methods`.
pub(crate) async fn methods(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [linearizable] = parameters(&uri, ["linearizable"])?;
    catch_up(&*app.node, linearizable).await?;
    Ok(response::value(StatusCode::OK, &json!({"methods": app.node.methods()})))
}

/// `GET /state`.
pub(crate) async fn state(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [linearizable, room, index] = parameters(&uri, ["linearizable", "room", "index"])?;
    let scope = Scope::new(&app.node, room.as_deref())?;
    if let Some(index) = number::<u64>("index", index)? {
        if flag("linearizable", linearizable)? {
            return Err(Refused::bad("bad_query", "index and linearizable cannot be combined"));
        }
        return past_state(&app, Moment::new(Some(Index(index)), room.as_deref())).await;
    }
    catch_up(&*app.node, linearizable).await?;
    check_state(&scope).await?;
    let shown = app.states.newest(&scope).await?;
    Ok(response::written(StatusCode::OK, shown.bytes()))
}

/// Refuses a state that would lack sleeping rooms.
async fn check_state(Scope { node, is_room }: &Scope) -> Result<(), Refused> {
    if !is_room {
        return node.check_state().map_err(rooms_sleep);
    }
    let node = node.clone();
    blocking(move || node.check_state()).await?.map_err(not_readable)
}

pub(super) fn rooms_sleep(why: String) -> Refused {
    Refused::new(StatusCode::CONFLICT, "rooms_sleep", why)
}

fn not_readable(why: impl ToString) -> Refused {
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, "not_readable", why.to_string())
}

/// `GET /provisional`: returns the committed state with the node's uncommitted actions applied.
pub(crate) async fn provisional(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    // Earlier releases ignored the query here, so other parameters are accepted unless there is a room.
    let has_room = uri.query().is_some_and(|query| query.split('&').any(|pair| pair.starts_with("room=")));
    let [room] = if has_room { parameters(&uri, ["room"])? } else { [None] };
    let scope = Scope::new(&app.node, room.as_deref())?;
    check_state(&scope).await?;
    let node = scope.node;
    let bytes = app.states.unshared(heavy(&app, move || node.writable_state(true))).await?;
    Ok(response::written(StatusCode::OK, bytes))
}

/// The number of names in one response of `/rooms`: by default, and at most.
const ROOMS_DEFAULT: usize = 1_000;
const ROOMS_MAX: usize = 10_000;

/// `GET /rooms`: returns one part of the sorted list of rooms.
pub(crate) async fn rooms(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [prefix, after, limit, linearizable] = parameters(&uri, ["prefix", "after", "limit", "linearizable"])?;
    let limit = number("limit", limit)?.unwrap_or(ROOMS_DEFAULT);
    catch_up(&*app.node, linearizable).await?;
    let node = app.node.clone();
    let prefix = prefix.unwrap_or_default();
    let after = after.unwrap_or_default();
    let page =
        heavy(&app, move || node.list_rooms(&prefix, &after, limit.min(ROOMS_MAX))).await?.map_err(not_readable)?;
    let page = page.ok_or_else(|| Refused::bad("bad_room", "the container has no rooms"))?;
    let rooms = page.rooms.iter().map(ToString::to_string).collect();
    let list = RoomList { index: page.index.0, count: page.count, more: page.more, rooms };
    Ok(response::value(StatusCode::OK, &json!(list)))
}

/// Like [`blocking`], for work that may occupy the container. Runs one job at a time, so that readers cannot starve
/// calls.
async fn heavy<T: Send + 'static>(app: &AppState, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refused> {
    let turn = app.heavy.clone().acquire_owned().await.expect("it is never closed");
    // The work continues if the client disconnects, so it must keep the permit.
    blocking(move || {
        let done = work();
        drop(turn);
        done
    })
    .await
}

/// `GET /digest`: returns the hash of the state at an index, for comparing nodes.
pub(crate) async fn digest(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [index] = parameters(&uri, ["index"])?;
    let index = index.and_then(|text| text.parse().ok()).map(Index).ok_or_else(|| {
        Refused::bad("bad_query", "index is missing or not a number: pass the index of the state whose digest you want")
    })?;
    let node = app.node.clone();
    match heavy(&app, move || node.digest_at(index)).await? {
        Some(digest) => Ok(response::value(StatusCode::OK, &json!({"index": index, "digest": digest.to_string()}))),
        None => {
            let message =
                format!("the state at {index} is not held here: it is too old, or the node has not reached it yet");
            Err(Refused::new(StatusCode::NOT_FOUND, "not_held", message))
        }
    }
}

/// `GET /time`: returns the time on the cluster's own clock, which clients send with a call as `first_try`.
pub(crate) async fn time(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    let (Some(time), Some(elapsed)) = (app.node.time(), app.node.elapsed()) else {
        return Err(Refused::new(
            StatusCode::NOT_FOUND,
            "no_such_path",
            "this node does not report the cluster's time",
        ));
    };
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    Ok(response::value(StatusCode::OK, &json!({"time": time.to_string(), "elapsed_ms": elapsed_ms})))
}

/// `GET /status`.
pub(crate) async fn status(State(app): State<Arc<AppState>>) -> Response<Body> {
    let mut report = NodeReport::of(&*app.node);
    report.troubles.extend(Memory::trouble());
    let value = serde_json::to_value(report).expect("it is made of texts and numbers");
    response::value(StatusCode::OK, &value)
}

/// `GET /inspect/access`: returns the role of the request's token.
pub(crate) async fn access(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response<Body> {
    access_report(&app.options.access, &headers)
}

/// `GET /healthz`: the liveness probe. Fails only if the node has stopped.
pub(crate) async fn health(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response<Body> {
    match app.node.status() {
        Status { role: Role::Stopped, stopped, .. } => {
            let why = stopped.unwrap_or_else(|| "the node stopped".into());
            not_well(&app, &headers, "stopped", why)
        }
        _ => response::value(StatusCode::OK, &json!({"status": "ok"})),
    }
}

/// The timeout of the readiness check. Probes usually wait for one second.
pub(crate) const READY_WITHIN: Duration = Duration::from_millis(800);

/// `GET /readyz`: whether calls should be sent to this node.
pub(crate) async fn readiness(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response<Body> {
    let status = app.node.status();
    let why = match status.role {
        Role::Stopped => status.stopped.unwrap_or_else(|| "the node stopped".into()),
        Role::Waiting => status.notice.unwrap_or_else(|| "the node has not been admitted to a cluster yet".into()),
        _ if status.is_mending => status.notice.unwrap_or_else(|| "the node's state is being replaced".into()),
        _ if !status.has_quorum => status.notice.unwrap_or_else(|| "no contact with a majority of the voters".into()),
        _ if status.leader.is_none() => "there is no leader".into(),
        _ if let Some(problem) = lacks_tables(&*app.node) => problem,
        // The status may be stale or loaded from disk. Only a reply from a leader with a quorum proves readiness.
        _ => match app.node.serves(READY_WITHIN).await {
            Ok(()) => return response::value(StatusCode::OK, &json!({"status": "ok"})),
            Err(why) => why,
        },
    };
    not_well(&app, &headers, "not_ready", why)
}

/// Returns why users should prefer another node's tables.
///
/// The leader is exempt. If the tables failed on all nodes, or on the only one, no client could otherwise make a call.
pub(crate) fn lacks_tables(node: &dyn conflux::JsonNode) -> Option<String> {
    node.users()?.tables().problem().filter(|_| node.status().role != Role::Leader)
}

/// Builds a 503 response. The reason may name nodes, files and addresses, so it requires read access.
fn not_well(app: &AppState, headers: &HeaderMap, code: &'static str, why: String) -> Response<Body> {
    let visible = if may_read(&app.options, headers) {
        why
    } else {
        "the check failed; send a token with read access to see why".into()
    };
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, code, visible).into_response()
}
