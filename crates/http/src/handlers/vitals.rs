//! The figures with which the devtools page draws a node.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::body::Body;
use axum::extract::State;
use axum::http::{Response, StatusCode};
use conflux::{MemberStatus, Metrics};
use serde_json::{Value, json};

use crate::context::AppState;
use crate::protocol::response;
use crate::protocol::status::{MemberReport, NodeReport};

/// `GET /inspect/vitals`. The counters are cumulative, so any number of clients can derive rates from them.
pub(crate) async fn vitals(State(app): State<Arc<AppState>>) -> Response<Body> {
    let metrics = app.node.metrics();
    let members: Vec<Value> = app.node.members().into_iter().map(|it| member(it, &metrics)).collect();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let syncs = metrics.disk.as_ref().map(|disk| &disk.sync_us);
    let body = json!({
        "node": app.node.id(),
        "time_ms": u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        "status": NodeReport::of(&*app.node),
        "calls_in_flight": metrics.calls_in_flight,
        "log": {"last": metrics.log.last, "committed": metrics.log.committed, "applied": metrics.log.applied},
        "members": members,
        "unheard_voters": metrics.unheard_voters,
        "counters": {
            "actions": metrics.index,
            "commits": metrics.batch_commit_us.count(),
            "commit_us": metrics.batch_commit_us.sum,
            "syncs": syncs.map(|syncs| syncs.count()),
            "sync_us": syncs.map(|syncs| syncs.sum),
        },
    });
    response::value(StatusCode::OK, &body)
}

fn member(member: MemberStatus, metrics: &Metrics) -> Value {
    let follower =
        metrics.followers.iter().find(|it| it.name == member.name && Some(it.incarnation) == member.incarnation);
    let behind = if member.leads && member.name == metrics.node { Some(0) } else { follower.and_then(|it| it.behind) };
    let round_trip_ms = follower.and_then(|it| it.round_trip).map(|time| time.as_secs_f64() * 1_000.0);
    let MemberReport { name, votes, leads, caught_up, silent_ms, .. } = MemberReport::from(member);
    json!({
        "name": name,
        "votes": votes,
        "leads": leads,
        "caught_up": caught_up,
        "silent_ms": silent_ms,
        "behind": behind,
        "round_trip_ms": round_trip_ms,
    })
}

/// The maximum number of signals in the answer of [`activity`].
const SIGNALS_MAX: usize = 200;

/// `GET /inspect/activity`: the current signals of this node's senders, and the recent events of its server functions.
pub(crate) async fn activity(State(app): State<Arc<AppState>>) -> Response<Body> {
    let users = app.node.users();
    let mut signals = users.map(|users| users.signals().own_values(SIGNALS_MAX + 1)).unwrap_or_default();
    let has_more = signals.len() > SIGNALS_MAX;
    signals.truncate(SIGNALS_MAX);
    let signals = signals.into_iter().filter_map(|(room, name, item)| {
        let mut signal: serde_json::Value = conflux::plain_json::from_str(&item).ok()?;
        signal["room"] = room.as_deref().into();
        signal["name"] = name.into();
        Some(signal)
    });
    let events = users.map(|users| users.activity().events()).unwrap_or_default();
    let answer = json!({"signals": Vec::from_iter(signals), "more_signals": has_more, "events": events});
    response::value(StatusCode::OK, &answer)
}
