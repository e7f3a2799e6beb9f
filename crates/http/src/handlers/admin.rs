//! Handlers for cluster administration: membership, leadership, backups, snapshots, purges and incident files.

use std::convert::Infallible;
use std::io::Read;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, Response, StatusCode, Uri};
use bytes::Bytes;
use conflux::{BaseRequest, CompactError, MemberError, RoomScope, TakeError};
use serde::Deserialize;
use serde_json::json;

use crate::client::MemberChange;
use crate::context::AppState;
use crate::context::blocking::blocking;
use crate::context::body;
use crate::protocol::response::{self, Refused};
use crate::protocol::status::{MemberReport, SnapshotReport};

/// `GET /members`.
pub(crate) async fn members(State(app): State<Arc<AppState>>) -> Response<Body> {
    answer_members(&app)
}

fn answer_members(app: &AppState) -> Response<Body> {
    let members: Vec<MemberReport> = app.node.members().into_iter().map(MemberReport::from).collect();
    response::value(StatusCode::OK, &json!({"members": members}))
}

/// The body of `POST /members`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct MemberRequest {
    change: MemberChange,
    name: String,
}

/// `POST /members`: adds, promotes, demotes or removes a member.
pub(crate) async fn change(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "change (add, promote, demote or remove) and name (a node's id)";
    let MemberRequest { change, name } = body::read(request, &app.options.limits, form).await?;
    let done = match change {
        // Both grant a seat. If the node has not joined yet, the seat waits for it.
        MemberChange::Add | MemberChange::Promote => app.node.add_member(&name),
        MemberChange::Demote => app.node.demote_member(&name),
        MemberChange::Remove => app.node.remove_member(&name),
    };
    match done.await {
        Ok(()) => Ok(answer_members(&app)),
        Err(error) => not_changed(&error),
    }
}

/// The body of `POST /transfer`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    #[serde(default)]
    to: Option<String>,
}

/// `POST /transfer`: makes another voter the leader.
pub(crate) async fn transfer(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "the optional field `to` (a node's id; by default, the most up-to-date node)";
    let Transfer { to } = body::read(request, &app.options.limits, form).await?;
    match app.node.transfer_leadership(to.as_deref()).await {
        Ok(leader) => Ok(response::value(StatusCode::OK, &json!({"leader": &*leader}))),
        Err(error) => not_changed(&error),
    }
}

/// `POST /reset-time`: sets the cluster's time back to the time on which the voters agree.
pub(crate) async fn reset_time(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    match app.node.reset_time().await {
        Ok(reset) => Ok(response::value(StatusCode::OK, &json!(reset))),
        Err(error) => not_changed(&error),
    }
}

/// `POST /purge`: makes all members forget the past.
pub(crate) async fn purge(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    match app.node.purge().await {
        Ok(purge) => Ok(response::value(StatusCode::OK, &json!(purge))),
        Err(MemberError::Pending(time, why)) => not_changed(&MemberError::Deadline(time, why)),
        Err(error) => not_changed(&error),
    }
}

/// The body of `POST /base`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Base {
    #[serde(default)]
    take_over: bool,
    #[serde(default)]
    if_damaged: bool,
}

/// `POST /base`: makes the leader upload the whole state to the continuous backup.
pub(crate) async fn base(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "at most one of the fields `take_over` and `if_damaged`";
    let request = match body::read(request, &app.options.limits, form).await? {
        Base { take_over: true, if_damaged: true } => {
            return Err(Refused::bad("bad_body", "take_over and if_damaged cannot be combined"));
        }
        Base { take_over: true, .. } => BaseRequest::TakeOver,
        Base { if_damaged: true, .. } => BaseRequest::IfDamaged,
        Base { .. } => BaseRequest::Always,
    };
    match app.node.take_base(request).await {
        Ok(()) => Ok(response::value(StatusCode::OK, &json!({"status": "ok"}))),
        Err(error) => not_changed(&error),
    }
}

pub(super) fn not_changed(error: &MemberError) -> Result<Response<Body>, Refused> {
    let message = error.to_string();
    Err(match error {
        MemberError::Refused(_) => Refused::new(StatusCode::CONFLICT, "refused", message),
        MemberError::Deadline(..) => Refused::new(StatusCode::GATEWAY_TIMEOUT, "not_taken", message),
        MemberError::Closed => Refused::new(StatusCode::SERVICE_UNAVAILABLE, "closed", message),
        MemberError::Pending(..) => {
            return Ok(response::value(StatusCode::ACCEPTED, &json!({"code": "pending", "message": message})));
        }
    })
}

/// `GET /backup`.
pub(crate) async fn backup(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    // Earlier releases ignored the query here, so other parameters are accepted.
    let skips_damaged = uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "skip_damaged=true"));
    let backup = if skips_damaged { app.node.backup_of_undamaged() } else { app.node.backup_reader() };
    let backup = backup.await.map_err(not_taken)?;
    let name = format!("{:x}-{}-{}.backup", backup.cluster, backup.generation, backup.index);
    let length = backup.length;
    let mut response = file(&name, streamed(backup, "a backup"));
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(length));
    Ok(response)
}

/// `POST /rooms/export`: downloads some rooms at one index, as lines of JSON.
pub(crate) async fn export_rooms(
    State(app): State<Arc<AppState>>,
    request: Request,
) -> Result<Response<Body>, Refused> {
    let scope: RoomScope = body::read(request, &app.options.limits, "the lists `prefixes` and `rooms`").await?;
    if scope.is_empty() {
        return Err(Refused::bad("bad_body", "name some `prefixes` or `rooms`; the empty prefix stands for all rooms"));
    }
    if app.node.list_rooms("", "", 0).is_ok_and(|page| page.is_none()) {
        return Err(Refused::bad("bad_body", "the container has no rooms: read its state, or take a backup"));
    }
    let export = app.node.export_rooms(scope).await.map_err(not_taken)?;
    let name = format!("{}-{}.jsonl", export.source().cluster, export.source().index);
    Ok(file(&name, streamed(export, "an export")))
}

fn not_taken(error: TakeError) -> Refused {
    match error {
        TakeError::Read(error) => Refused::new(StatusCode::SERVICE_UNAVAILABLE, "not_readable", error.to_string()),
        TakeError::Save(_) => Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error.to_string()),
    }
}

/// Returns a body with the bytes of a reader that blocks. `what` names them in the log.
fn streamed(reader: impl Read + Send + 'static, what: &'static str) -> Body {
    let pieces = futures_util::stream::try_unfold(reader, move |mut reader| async move {
        let read = tokio::task::spawn_blocking(move || {
            let mut piece = Vec::new();
            (&mut reader).take(1 << 20).read_to_end(&mut piece).map(|count| (count > 0).then_some((piece, reader)))
        });
        read.await?.inspect_err(|error| tracing::error!("{what} could not be completed: {error}"))
    });
    Body::from_stream(pieces)
}

/// Builds a file download. `name` must contain only digits, letters, `-` and `.`.
pub(super) fn file(name: &str, content: Body) -> Response<Body> {
    let mut response = Response::new(content);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let name = HeaderValue::from_str(&format!("attachment; filename=\"{name}\"")).expect("nothing in it is special");
    headers.insert(CONTENT_DISPOSITION, name);
    response
}

/// The body of `POST /snapshot`, which has no options.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Snapshot {}

/// `POST /snapshot`.
pub(crate) async fn snapshot(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let Snapshot {} = body::read(request, &app.options.limits, "no fields: {}").await?;
    match app.node.compact().await {
        Ok(compacted) => {
            let report = serde_json::to_value(SnapshotReport::from(compacted)).expect("it is made of numbers");
            Ok(response::value(StatusCode::OK, &report))
        }
        Err(error @ CompactError::Stopped(_)) => {
            Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, "closed", error.to_string()))
        }
    }
}

/// `GET /incident`: downloads the node's snapshot, log and status as one file, for replaying a failure.
pub(crate) async fn incident(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    let incident = app.node.incident().await.map_err(|error| {
        tracing::error!("an incident could not be recorded: {error}");
        Refused::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error.to_string())
    })?;
    let name = format!("{:x}-{}-{}.incident", incident.cluster, incident.generation, incident.index);
    // Stream the pieces to avoid another copy of large data.
    let pieces = blocking(move || incident.pieces()).await?;
    let length = pieces.iter().map(Bytes::len).sum::<usize>();
    let content = futures_util::stream::iter(pieces.into_iter().map(Ok::<_, Infallible>));
    let mut response = file(&name, Body::from_stream(content));
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(length));
    Ok(response)
}
