//! Handlers that query the node's history: the log of calls, past states, and dry runs.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Response, StatusCode, Uri};
use conflux::Index;
use conflux::timeline::{
    AgendaQuery, DiffQuery, DryRunQuery, LogQuery, Moment, SearchQuery, Timeline, TimelineError, TreeQuery, ViewQuery,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::auth::guard::role_of;
use crate::config::tokens::Role;
use crate::context::AppState;
use crate::context::body;
use crate::context::freshness::catch_up;
use crate::context::query::{flag, number, parameters};
use crate::context::scope::Scope;
use crate::protocol::response::Refused;

/// The result of a handler for the history.
type HistoryResponse = Result<Response<Body>, Refused>;

/// The fields of a [`Moment`], for error messages.
const MOMENT: &str = "a state is named by an object with index, room and what_if, all optional";

fn to_json(answer: impl Serialize) -> Result<Vec<u8>, TimelineError> {
    serde_json::to_vec(&answer).map_err(|error| TimelineError::Failed(format!("the answer is not JSON: {error}")))
}

/// `GET /inspect/history`: returns how far back the history reaches.
pub(crate) async fn reach(State(app): State<Arc<AppState>>, uri: Uri) -> HistoryResponse {
    let [] = parameters(&uri, [])?;
    app.timelines.with_fresh(|timeline| to_json(timeline.reach())).await
}

/// `GET /inspect/signatures`: describes the arguments of the running code's functions.
pub(crate) async fn signatures(State(app): State<Arc<AppState>>, uri: Uri) -> HistoryResponse {
    let [] = parameters(&uri, [])?;
    app.timelines.with_shared(&app.states, |timeline| to_json(timeline.signatures())).await
}

/// `GET /inspect/log`: returns decided calls.
pub(crate) async fn log(State(app): State<Arc<AppState>>, uri: Uri, headers: HeaderMap) -> HistoryResponse {
    let names = [
        "method",
        "caller",
        "caller_prefix",
        "room",
        "rejected",
        "search",
        "after",
        "before",
        "index",
        "oldest",
        "limit",
        "linearizable",
    ];
    let [method, caller, caller_prefix, room, rejected, search, after, before, index, oldest, limit, linearizable] =
        parameters(&uri, names)?;
    Scope::new(&app.node, room.as_deref())?;
    let mut query = LogQuery::default();
    query.method = method;
    query.caller = caller;
    query.caller_prefix = caller_prefix;
    query.room = room;
    query.search = search;
    query.after = after;
    query.before = before;
    query.rejected = flag("rejected", rejected)?;
    query.oldest = flag("oldest", oldest)?;
    query.index = number("index", index)?.map(Index);
    query.limit = number("limit", limit)?;
    // Arguments and claims may hold secrets that never reach the state.
    query.hides_arguments = role_of(&app.options.access, &headers) != Some(Role::Admin);
    catch_up(&*app.node, linearizable).await?;
    app.timelines.with_fresh(move |timeline| to_json(timeline.log(&query)?)).await
}

/// `GET /state?index=N`: returns a past state.
pub(crate) async fn past_state(app: &AppState, at: Moment) -> HistoryResponse {
    let write = move |timeline: &mut Timeline| -> Result<Vec<u8>, TimelineError> {
        let past = timeline.state(&at)?;
        // The state is JSON text already, and may be large.
        let head = format!("{{\"index\":{},\"state\":", past.index);
        let tail = format!(",\"history\":{}}}", json!(past.history));
        Ok([head.as_bytes(), past.json.as_bytes(), tail.as_bytes()].concat())
    };
    app.timelines.with_shared(&app.states, write).await
}

/// `GET /inspect/diff`: compares the states at two indexes.
pub(crate) async fn diff_indexes(State(app): State<Arc<AppState>>, uri: Uri) -> HistoryResponse {
    let [from, to, room] = parameters(&uri, ["from", "to", "room"])?;
    Scope::new(&app.node, room.as_deref())?;
    let (Some(from), Some(to)) = (number::<u64>("from", from)?, number::<u64>("to", to)?) else {
        return Err(Refused::bad("bad_query", "from or to is missing: pass the indexes of both states"));
    };
    let mut query = DiffQuery::default();
    query.from = Moment::new(Some(Index(from)), room.as_deref());
    query.to = Moment::new(Some(Index(to)), room.as_deref());
    app.timelines.with_shared(&app.states, move |timeline| to_json(timeline.diff(&query)?)).await
}

/// No method has validated an edited action, so it can keep the reducer, and with it the node, busy for any time.
fn check_edits(at: &Moment, role: Option<Role>) -> Result<(), Refused> {
    if role == Some(Role::Admin) || at.what_if.iter().all(|edit| edit.action.is_none()) {
        return Ok(());
    }
    let message = "replacing an action needs a token with the role admin; other roles can leave actions out";
    Err(Refused::new(StatusCode::FORBIDDEN, "forbidden", message))
}

/// Answers the query in the request's body. `form` lists its fields for error messages.
async fn inspect<Q: DeserializeOwned + Send + 'static, A: Serialize + 'static>(
    app: &AppState,
    request: Request,
    form: &str,
    moments: fn(&Q) -> Vec<&Moment>,
    answer: fn(&mut Timeline, &Q) -> Result<A, TimelineError>,
) -> HistoryResponse {
    let role = role_of(&app.options.access, request.headers());
    let [linearizable] = parameters(request.uri(), ["linearizable"])?;
    let query: Q = body::read(request, &app.options.limits, form).await?;
    moments(&query).into_iter().try_for_each(|at| check_edits(at, role))?;
    // The state at an index is the same at every node.
    if moments(&query).iter().any(|at| at.index.is_none()) {
        catch_up(&*app.node, linearizable).await?;
    }
    app.timelines.with_shared(&app.states, move |timeline| to_json(answer(timeline, &query)?)).await
}

/// `POST /inspect/tree`.
pub(crate) async fn tree(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form = format!("at (a state), path (an array of strings), offset, limit; {MOMENT}");
    inspect(&app, request, &form, |it: &TreeQuery| vec![&it.at], Timeline::tree).await
}

/// `POST /inspect/search`.
pub(crate) async fn search(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form = format!("at (a state), text (a string); {MOMENT}");
    inspect(&app, request, &form, |it: &SearchQuery| vec![&it.at], Timeline::search).await
}

/// `POST /inspect/diff`.
pub(crate) async fn diff(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form = format!("from (a state), to (a state); {MOMENT}");
    inspect(&app, request, &form, |it: &DiffQuery| vec![&it.from, &it.to], Timeline::diff).await
}

/// `POST /inspect/watch`.
pub(crate) async fn watch(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form = "room (a string), path (an array of strings), from (an index), to (an index)";
    inspect(&app, request, form, |_| Vec::new(), Timeline::watch).await
}

/// `POST /inspect/view`.
pub(crate) async fn view(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form =
        format!("at (a state), view (a string), args (an array), caller (a string), claims (an object); {MOMENT}");
    inspect(&app, request, &form, |it: &ViewQuery| vec![&it.at], Timeline::view).await
}

/// `POST /inspect/agendas`.
pub(crate) async fn agendas(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form =
        format!("at (a state), prefix (a string), search (a string), after (a string), by_timer, limit; {MOMENT}");
    inspect(&app, request, &form, |it: &AgendaQuery| vec![&it.at], Timeline::agendas).await
}

/// `POST /inspect/dry-run`: runs a method without committing its action.
pub(crate) async fn dry_run(State(app): State<Arc<AppState>>, request: Request) -> HistoryResponse {
    let form =
        format!("at (a state), method (a string), args (an array), caller (a string), claims (an object); {MOMENT}");
    let role = role_of(&app.options.access, request.headers());
    let query: DryRunQuery = body::read(request, &app.options.limits, &form).await?;
    check_edits(&query.at, role)?;
    if query.at.index.is_none() {
        // A real call runs on the leader's state, so a follower must catch up first.
        app.node.linearizable_index().await?;
    }
    app.timelines.with_shared(&app.states, move |timeline| to_json(timeline.dry_run(&query)?)).await
}
