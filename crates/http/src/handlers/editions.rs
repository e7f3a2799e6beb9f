//! Handlers that list the versions of the cluster's code (editions), upgrade that code, and switch the cluster to newer
//! disk and wire formats.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode, Uri};
use conflux::edition::EDITION_BYTES_MAX;
use conflux::{Digest, Index, NewEdition, NodeName, UpgradeError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::config::options::Limits;
use crate::context::AppState;
use crate::context::body;
use crate::context::freshness::catch_up;
use crate::context::query::parameters;
use crate::protocol::response::{self, Refused};
use crate::protocol::status::{EditionReport, TrialReport};

/// Extra body bytes allowed in an upgrade request beyond the size limit of a script, for JSON syntax and escapes.
const AROUND_BYTES: usize = 2 << 20;

/// `GET /editions`: lists the versions of the code that the cluster has run.
pub(crate) async fn editions(State(app): State<Arc<AppState>>, uri: Uri) -> Result<Response<Body>, Refused> {
    let [linearizable] = parameters(&uri, ["linearizable"])?;
    catch_up(&*app.node, linearizable).await?;
    let editions: Vec<EditionReport> = app.node.editions().into_iter().map(EditionReport::from).collect();
    Ok(response::value(StatusCode::OK, &json!({"editions": editions, "can_upgrade": app.node.edition().is_some()})))
}

/// The body of `POST /editions`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct UpgradeRequest {
    /// The new script as `{"entry", "files"}`. Defaults to the code that the node was started with.
    #[serde(default)]
    edition: Option<Value>,
    /// Whether to roll back to the code that ran before the last upgrade.
    #[serde(default)]
    back: bool,
    #[serde(default)]
    tested_on: Option<String>,
    #[serde(default)]
    since: Option<Index>,
    #[serde(default)]
    by: String,
    #[serde(default)]
    note: String,
    #[serde(default)]
    without: Vec<String>,
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    check_sleeping_rooms: bool,
}

/// `POST /editions`: switches the cluster to other code or, with `dry_run`, reports what that would change.
pub(crate) async fn upgrade(State(app): State<Arc<AppState>>, request: Request) -> Result<Response<Body>, Refused> {
    let form = "edition (an object with entry and files; by default, the edition that the node was started with) or \
        back, and optionally tested_on, since, by, note, without, dry_run, check_sleeping_rooms";
    let body_bytes_max = app.options.limits.body_bytes_max.max(EDITION_BYTES_MAX + AROUND_BYTES);
    let limits = Limits { body_bytes_max, ..app.options.limits.clone() };
    let UpgradeRequest { edition, back, tested_on, since, by, note, without, dry_run, check_sleeping_rooms } =
        body::read(request, &limits, form).await?;
    let mut new = match edition {
        Some(_) if back => {
            return Err(Refused::bad("bad_body", "edition and back cannot be combined"));
        }
        Some(mut edition) => {
            // Without `rules`, a script would be read as one of an early release, which had neither rooms nor mutations. A
            // new script finds its own rules as it loads.
            if let Some(script) = edition.as_object_mut()
                && script.contains_key("files")
                && !script.contains_key("rules")
            {
                script.insert("is_new".into(), true.into());
            }
            NewEdition::new(serde_json::to_vec(&edition).expect("it was JSON").into())
        }
        None if back => NewEdition::former(),
        None => NewEdition::started_with(),
    };
    if let Some(code) = tested_on {
        let digits = u128::from_str_radix(&code, 16).map_err(|_| {
            Refused::bad(
                "bad_body",
                format!("tested_on is {code:?}: expected the code of an edition, 32 hexadecimal digits"),
            )
        })?;
        new = new.tested_on(Digest(digits));
    }
    if let Some(index) = since {
        new = new.since(index);
    }
    new = new.note(&by, &note).without(without.iter().map(|name| NodeName::from(&**name)));
    if check_sleeping_rooms {
        new = new.check_sleeping_rooms();
    }
    let report = if dry_run {
        let tried = app.node.try_upgrade(new).await.map_err(refused)?;
        let details = [
            ("warnings", json!(tried.warnings)),
            ("notes", json!(tried.notes)),
            ("calls_tried", json!(tried.calls_tried)),
            ("rooms_asleep", json!(tried.rooms_asleep)),
            ("sleeping_tried", json!(tried.sleeping_tried)),
            ("migrates_sleeping", json!(tried.migrates_sleeping)),
            ("changes", json!(tried.changes)),
            ("skipped", json!(tried.skipped)),
        ];
        serde_json::to_value(TrialReport::from(tried)).map(|mut report| {
            for (name, value) in details {
                report[name] = value;
            }
            report
        })
    } else {
        let edition = app.node.upgrade(new).await.map_err(refused)?;
        let restore_point = app.node.restore_point(&edition);
        serde_json::to_value(EditionReport { restore_point, ..EditionReport::from(edition) })
    };
    Ok(response::value(StatusCode::OK, &report.expect("it is made of texts and numbers")))
}

/// `POST /format-level`: switches the cluster to the newest disk and wire formats of this release.
pub(crate) async fn raise_level(State(app): State<Arc<AppState>>) -> Result<Response<Body>, Refused> {
    app.node.raise_format_level().await.map_err(refused)?;
    Ok(response::value(
        StatusCode::OK,
        &json!({"format_level": app.node.metrics().format_level.unwrap_or(conflux::FORMAT_LEVEL)}),
    ))
}

fn refused(error: UpgradeError) -> Refused {
    let (status, code) = match error {
        UpgradeError::Refused(_) => (StatusCode::CONFLICT, "refused"),
        UpgradeError::Deadline(..) => (StatusCode::GATEWAY_TIMEOUT, "not_taken"),
        UpgradeError::Closed => (StatusCode::SERVICE_UNAVAILABLE, "closed"),
    };
    Refused::new(status, code, error.to_string())
}
