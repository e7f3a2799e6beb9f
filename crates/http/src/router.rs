//! The route table and its middleware.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use conflux::JsonNode;
use tokio::sync::Semaphore;

use crate::auth::guard::{Gate, Need, OriginCheck, check_origin, gate};
use crate::config::options::Options;
use crate::context::AppState;
use crate::context::counters::Counters;
use crate::context::patch_cache::Follows;
use crate::context::permits::Places;
use crate::context::state_cache::States;
use crate::context::timeline_cache::Timelines;
use crate::devtools;
use crate::handlers::admin;
use crate::handlers::edit;
use crate::handlers::editions;
use crate::handlers::events::follow;
use crate::handlers::events::subscribe;
use crate::handlers::failures;
use crate::handlers::history;
use crate::handlers::jobs;
use crate::handlers::metrics;
use crate::handlers::perform;
use crate::handlers::read;
use crate::handlers::repair;
use crate::handlers::socket::{self, Sockets};
use crate::handlers::tables;
use crate::handlers::vitals;
use crate::protocol::assets::{CLIENT_JS, OPENAPI, STORE_JS};
use crate::protocol::response::Refused;
use crate::www::NoSuchPath;

/// Builds an axum router for a node. Mount it with [`Router::nest`], or serve it alone with [`serve`](crate::serve).
///
/// It implements the API in [`OPENAPI`](OPENAPI) and enforces [`Options::access`]. Its fallback serves the
/// devtools page at `/devtools/`, and redirects `/` there.
pub fn router(node: Arc<dyn JsonNode>, options: &Options) -> Router {
    let sockets = Arc::new(Sockets::new(node.clone()));
    let heavy = Arc::new(Semaphore::new(1));
    let app = Arc::new(AppState {
        timelines: Timelines::new(node.clone(), heavy.clone()),
        node,
        counters: Counters::default(),
        in_flight: Places::new(options.limits.in_flight_max),
        heavy,
        states: States::new(&options.limits),
        follows: Follows::default(),
        subscribers: Arc::new(Semaphore::new(options.limits.subscribers_max)),
        options: options.clone(),
    });
    let mut router = Router::new();
    for (path, need, handlers) in routes() {
        let gate_state = Gate { app: app.clone(), need, path };
        let handlers = if path == "/socket" { handlers.layer(Extension(sockets.clone())) } else { handlers };
        router = router.route(path, handlers.layer(from_fn_with_state(gate_state, gate)));
    }
    router
        .fallback(fallback)
        .method_not_allowed_fallback(|| async {
            let message = "this path takes other methods: see the header Allow, or /openapi.json";
            Refused::new(StatusCode::METHOD_NOT_ALLOWED, "no_such_method", message)
        })
        .layer(from_fn_with_state(OriginCheck::new(options), check_origin))
        .with_state(app)
}

/// Serves the devtools page. It has no routes, so that an application can merge the router with its own `/`.
async fn fallback(request: Request) -> impl IntoResponse {
    let message = "no such path; /openapi.json lists all paths";
    let response =
        devtools::respond(&request).ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, "no_such_path", message));
    (Extension(NoSuchPath), response)
}

type Route = (&'static str, Need, MethodRouter<Arc<AppState>>);

/// All routes. A test checks that `openapi.json` lists the same ones.
fn routes() -> Vec<Route> {
    vec![
        ("/perform", Need::PERFORM, post(perform::perform)),
        ("/outcome/{*request_id}", Need::READ, get(perform::outcome)),
        ("/methods", Need::READ, get(read::methods)),
        ("/state", Need::READ, get(read::state)),
        ("/provisional", Need::READ, get(read::provisional)),
        ("/rooms", Need::READ, get(read::rooms)),
        ("/rooms/edit", Need::ADMIN, post(edit::edit)),
        ("/rooms/export", Need::READ, post(admin::export_rooms)),
        ("/rooms/hold", Need::ADMIN, post(repair::hold)),
        ("/rooms/holds", Need::READ, get(repair::holds)),
        ("/rooms/import", Need::ADMIN, post(repair::import)),
        ("/pending", Need::READ, post(repair::pending)),
        ("/pending/change", Need::ADMIN, post(repair::change_pending)),
        ("/jobs", Need::STATUS, get(jobs::list)),
        ("/jobs", Need::ADMIN, post(jobs::start)),
        ("/tables", Need::READ, get(tables::describe)),
        ("/tables/export", Need::READ, get(tables::export)),
        ("/sql", Need::READ, post(tables::sql)),
        ("/time", Need::READ, get(read::time)),
        ("/digest", Need::READ, get(read::digest)),
        ("/inspect/history", Need::READ, get(history::reach)),
        ("/inspect/log", Need::READ, get(history::log)),
        ("/inspect/diff", Need::READ, get(history::diff_indexes)),
        ("/inspect/tree", Need::READ, post(history::tree)),
        ("/inspect/search", Need::READ, post(history::search)),
        ("/inspect/diff", Need::READ, post(history::diff)),
        ("/inspect/watch", Need::READ, post(history::watch)),
        ("/inspect/view", Need::READ, post(history::view)),
        ("/inspect/agendas", Need::READ, post(history::agendas)),
        ("/inspect/signatures", Need::READ, get(history::signatures)),
        ("/inspect/dry-run", Need::PERFORM, post(history::dry_run)),
        ("/inspect/failures", Need::READ, get(failures::list)),
        ("/inspect/functions", Need::READ, get(metrics::functions)),
        ("/inspect/activity", Need::ADMIN, get(vitals::activity)),
        ("/members", Need::STATUS, get(admin::members)),
        ("/members", Need::ADMIN, post(admin::change)),
        ("/editions", Need::STATUS, get(editions::editions)),
        ("/editions", Need::ADMIN, post(editions::upgrade)),
        ("/format-level", Need::ADMIN, post(editions::raise_level)),
        ("/transfer", Need::ADMIN, post(admin::transfer)),
        ("/reset-time", Need::ADMIN, post(admin::reset_time)),
        ("/backup", Need::ADMIN, get(admin::backup)),
        ("/snapshot", Need::ADMIN, post(admin::snapshot)),
        ("/purge", Need::ADMIN, post(admin::purge)),
        ("/base", Need::ADMIN, post(admin::base)),
        ("/incident", Need::ADMIN, get(admin::incident)),
        ("/subscribe", Need::FOLLOW, get(subscribe::subscribe)),
        ("/follow", Need::FOLLOW, get(follow::follow)),
        // A browser cannot send headers with a WebSocket, so the socket checks the token itself.
        ("/socket", Need::NOTHING, get(socket::socket)),
        ("/status", Need::STATUS, get(read::status)),
        ("/metrics", Need::STATUS, get(metrics::metrics)),
        ("/inspect/vitals", Need::STATUS, get(vitals::vitals)),
        ("/inspect/access", Need::NOTHING, get(read::access)),
        ("/healthz", Need::NOTHING, get(read::health)),
        ("/readyz", Need::NOTHING, get(read::readiness)),
        ("/openapi.json", Need::NOTHING, get(|| text("application/json", OPENAPI))),
        ("/client.js", Need::NOTHING, get(|| text("text/javascript; charset=utf-8", CLIENT_JS))),
        ("/store.js", Need::NOTHING, get(|| text("text/javascript; charset=utf-8", STORE_JS))),
    ]
}

/// Whether `path` is one of a node's routes.
pub(crate) fn is_route(path: &str) -> bool {
    let has = |known: &str| known.split_once('{').map_or(known == path, |(begins, _)| path.starts_with(begins));
    routes().iter().any(|(known, ..)| has(known))
}

async fn text(kind: &'static str, text: &'static str) -> impl IntoResponse {
    ([("content-type", kind), ("cache-control", "no-cache"), ("x-content-type-options", "nosniff")], text)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn openapi_lists_exactly_the_routed_paths() {
        let description: serde_json::Value = serde_json::from_str(OPENAPI).expect("it is JSON");
        let documented = description["paths"].as_object().expect("it has paths").keys().cloned();
        let routed = routes().into_iter().map(|(path, ..)| path.replace("{*", "{"));
        assert_eq!(documented.collect::<BTreeSet<_>>(), routed.collect::<BTreeSet<_>>());
    }
}
