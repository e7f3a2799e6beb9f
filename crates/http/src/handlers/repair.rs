//! Handlers that hold rooms, list and change their timers and effects, and import those of an export.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode};
use bytes::{Buf, Bytes};
use conflux::repair::{ExportLines, HoldChange, HoldStep, ImportError, JsonRepairs};
use futures_util::StreamExt;
use serde_json::json;
use tokio::sync::mpsc;

use crate::context::AppState;
use crate::context::blocking::blocking;
use crate::context::body;
use crate::handlers::admin::not_changed;
use crate::protocol::repair::{HoldRequest, ImportHead, ListedHold, parse_digest};
use crate::protocol::response::{self, Refused};

/// The limit of the first line of an import, which names the rooms of its scope.
const HEAD_BYTES_MAX: u64 = 16 << 20;

pub(super) fn repairs(app: &AppState) -> Result<&dyn JsonRepairs, Refused> {
    app.node.repairs().ok_or_else(|| Refused::new(StatusCode::CONFLICT, "refused", "this node cannot hold rooms"))
}

fn digest(text: Option<&String>) -> Result<Option<conflux::Digest>, Refused> {
    text.map(|text| parse_digest(text).map_err(|why| Refused::bad("bad_body", why))).transpose()
}

/// `GET /rooms/holds`: lists the holds.
pub(crate) async fn holds(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    match repairs(&app)?.holds().await {
        Ok(holds) => {
            Ok(response::value(StatusCode::OK, &json!(Vec::from_iter(holds.into_iter().map(ListedHold::from)))))
        }
        Err(error) => not_changed(&error),
    }
}

/// `POST /pending`: lists timers, effects and jobs.
pub(crate) async fn pending(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "the optional fields `prefix`, `room`, `after`, `mutation`, `since_ms`, `until_ms` and `wrong_time`";
    let query = body::read(request, &app.options.limits, form).await?;
    match repairs(&app)?.pending(query).await {
        Ok(part) => Ok(response::value(StatusCode::OK, &json!(part))),
        Err(error) => not_changed(&error),
    }
}

/// `POST /pending/change`: cancels a timer, an effect or a job, or corrects timers.
pub(crate) async fn change_pending(
    State(app): State<Arc<AppState>>,
    request: Request,
) -> Result<Response<Body>, Refused> {
    let change = body::read(request, &app.options.limits, "one of the fields `cancel`, `move` and `keep`").await?;
    match repairs(&app)?.change_pending(change).await {
        Ok(report) => Ok(response::value(StatusCode::OK, &json!(report))),
        Err(error) => not_changed(&error),
    }
}

/// `POST /rooms/hold`: begins or ends a hold.
pub(crate) async fn hold(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "`scope`, and the optional fields `release`, `unless_written` and `import`";
    let HoldRequest { scope, release, unless_written, import } = body::read(request, &app.options.limits, form).await?;
    let step = match (release, unless_written) {
        (false, _) => HoldStep::Begin,
        (true, false) => HoldStep::Release,
        (true, true) => HoldStep::GiveUp,
    };
    let change = HoldChange { scope, import: digest(import.as_ref())?, step };
    match repairs(&app)?.change_hold(change).await {
        Ok(before) => {
            let import = before.iter().find_map(|hold| hold.import).map(|import| import.to_string());
            Ok(response::value(StatusCode::OK, &json!({"was_held": !before.is_empty(), "import": import})))
        }
        Err(error) => not_changed(&error),
    }
}

/// The body of a request, for a thread that may block.
struct BodyReader {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(piece) = self.pieces.blocking_recv() else { return Ok(0) };
            self.piece = piece?;
        }
        let count = into.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

/// `POST /rooms/import`: checks an export or, with `tested_on`, puts its rooms. The body is an [`ImportHead`] and the export.
pub(crate) async fn import(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let (sender, pieces) = mpsc::channel(4);
    let mut parts = request.into_body().into_data_stream();
    let patience = app.options.limits.body_time;
    let receive = async move {
        // After an error, the rest is read and dropped, because a client may not look for the answer until it has sent all.
        loop {
            let part = match tokio::time::timeout(patience, parts.next()).await {
                Ok(None) => return,
                Ok(Some(part)) => part.map_err(io::Error::other),
                Err(late) => Err(late.into()),
            };
            let has_failed = part.is_err();
            let _ = sender.send(part).await;
            if has_failed {
                return;
            }
        }
    };
    let lines = Box::new(BufReader::new(BodyReader { pieces, piece: Bytes::new() }));
    futures_util::future::join(receive, answer_import(&app, lines)).await.1
}

async fn answer_import(app: &AppState, mut lines: ExportLines) -> Result<Response<Body>, Refused> {
    let (head, lines) = blocking(move || {
        let mut head = String::new();
        ((&mut lines).take(HEAD_BYTES_MAX).read_line(&mut head).map(|_| head), lines)
    })
    .await?;
    let invalid = |why: String| Refused::bad("bad_body", format!("the first line must have `options`: {why}"));
    let head = head.map_err(|error| invalid(error.to_string()))?;
    let ImportHead { options, tested_on } =
        conflux::plain_json::from_str(&head).map_err(|error| invalid(error.to_string()))?;

    let answer = match digest(tested_on.as_ref())? {
        Some(tested_on) => {
            repairs(app)?.put_rooms(options, tested_on, lines).await.map(|count| json!({"changed": count}))
        }
        None => repairs(app)?.plan_import(options, lines).await.map(|plan| json!(plan)),
    };
    match answer {
        Ok(answer) => Ok(response::value(StatusCode::OK, &answer)),
        Err(error @ ImportError::Line { .. }) => Err(Refused::bad("bad_body", error.to_string())),
        Err(error) => Err(Refused::new(StatusCode::CONFLICT, "refused", error.to_string())),
    }
}
