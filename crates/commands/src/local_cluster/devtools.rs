//! The devtools server of `conflux dev`. It outlives the nodes, and serves the page, the routes of every node, and the
//! controls that kill nodes and disturb the network.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use conflux::JsonNode;
use conflux_http::devtools::{access_report, guarded, page};
use conflux_http::{Access, Options, OwnerToken, Role, guard};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tower_service::Service;

use crate::input::meta_command::{DelayTooLong, check_delay};
use crate::local_cluster::http_server::{devtools_link, publish_token};
use crate::local_cluster::names::name_of;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;
use crate::ui::text::shortened;

/// The maximum size of the body of `POST /dev/control`.
const CONTROL_BYTES_MAX: usize = 4 << 10;

const CONTROL_FORMS: &str =
    r#"{"op": "kill"|"restart"|"wipe"|"cut", "node": NAME}, {"op": "heal"} or {"op": "delay", "ms": NUMBER}"#;

/// A change to the nodes or the network. This is also the body of `POST /dev/control`.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Control {
    Kill { node: String },
    Restart { node: String },
    Wipe { node: String },
    Cut { node: String },
    // Without the braces, serde would ignore unknown fields.
    Heal {},
    Delay { ms: u64 },
}

/// A control that arrived over HTTP, and the channel for its result.
pub(crate) struct ControlRequest {
    pub(crate) control: Control,
    pub(crate) done: oneshot::Sender<Result<(), Refusal>>,
}

/// The body of `GET /dev/cluster`.
#[derive(Serialize)]
struct Overview {
    file: String,
    nodes: Vec<NodeOverview>,
    groups: Option<Vec<Vec<String>>>,
    delay_ms: u64,
}

#[derive(Serialize)]
struct NodeOverview {
    name: String,
    up: bool,
    wiped: bool,
}

/// The server's copy of the cluster's condition, so that only controls have to wait for a busy session.
struct Published {
    overview: Overview,
    /// The routes of the nodes that are up.
    routes: BTreeMap<String, Router>,
    /// The contract of the last edit that the nodes have got, or `null`. The scripts of `dev` do not carry theirs.
    contract: Value,
}

impl Published {
    fn node(&mut self, name: &str) -> Option<&mut NodeOverview> {
        self.overview.nodes.iter_mut().find(|node| node.name == name)
    }
}

/// The state that the routes of the devtools share with the session.
#[derive(Clone)]
struct DevtoolsState {
    published: Arc<Mutex<Published>>,
    controls: mpsc::Sender<ControlRequest>,
}

impl DevtoolsState {
    fn lock(&self) -> MutexGuard<'_, Published> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn overview(&self) -> Response {
        let overview = json!(self.lock().overview);
        respond(StatusCode::OK, &overview)
    }
}

/// The cluster's handle to the server, which runs until the process ends.
pub(crate) struct Devtools {
    pub(crate) link: String,
    /// The controls that clients send, until the session takes this receiver.
    pub(crate) controls: Option<mpsc::Receiver<ControlRequest>>,
    shared: DevtoolsState,
    options: Options,
    _token_file: Option<OwnerToken>,
}

impl Devtools {
    /// Starts the server for `size` nodes that run `file`. All nodes are down until [`Devtools::set_node`] is called.
    pub(crate) fn serve(
        listener: TcpListener,
        address: SocketAddr,
        access: Access,
        file: String,
        size: usize,
    ) -> Result<Devtools, Refusal> {
        let token_file = publish_token(&access, address)?;
        let link = devtools_link(&access, address);
        let nodes = (0..size).map(|nth| NodeOverview { name: name_of(nth).to_string(), up: false, wiped: false });
        let overview = Overview { file, nodes: nodes.collect(), groups: None, delay_ms: 0 };
        let (controls, requests) = mpsc::channel(1);
        let published = Arc::new(Mutex::new(Published { overview, routes: BTreeMap::new(), contract: Value::Null }));
        let shared = DevtoolsState { published, controls };
        // `--cors` does not apply here, so that `--cors '*'` does not let every site wipe the nodes.
        let options = Options { access, ..Options::default() };
        let router = router(shared.clone(), &options);
        let served = options.clone();
        tokio::spawn(async move {
            if let Err(error) = conflux_http::serve(listener, router, &served, pending()).await {
                tell!("the devtools at {address} stopped: {error}");
            }
        });
        Ok(Devtools { link, controls: Some(requests), shared, options, _token_file: token_file })
    }

    /// Routes `/nodes/<name>/` to `node`. `None` marks the node as down.
    pub(crate) fn set_node(&self, name: &str, node: Option<&Arc<dyn JsonNode>>, wiped: bool) {
        let routes = node.map(|node| conflux_http::router(node.clone(), &self.options));
        let mut published = self.shared.lock();
        if let Some(shown) = published.node(name) {
            shown.up = node.is_some();
            shown.wiped = wiped;
        }
        match routes {
            Some(routes) => published.routes.insert(name.to_owned(), routes),
            None => published.routes.remove(name),
        };
    }

    pub(crate) fn set_groups(&self, groups: Option<Vec<Vec<String>>>) {
        self.shared.lock().overview.groups = groups;
    }

    pub(crate) fn set_contract(&self, json: Option<&str>) {
        let contract = json.and_then(|json| conflux::plain_json::from_str(json).ok());
        self.shared.lock().contract = contract.unwrap_or(Value::Null);
    }

    pub(crate) fn set_delay(&self, ms: u64) {
        self.shared.lock().overview.delay_ms = ms;
    }
}

fn router(shared: DevtoolsState, options: &Options) -> Router {
    let access = options.access.clone();
    let report = move |headers: HeaderMap| ready(marked_as_dev(access_report(&access, &headers)));
    let controls = Router::new()
        .route("/dev/cluster", get(cluster))
        .route("/dev/contract", get(contract))
        .route("/dev/control", post(control));
    let own: Router = guard(controls, Role::Admin, options)
        .route("/inspect/access", get(report))
        .method_not_allowed_fallback(|| async {
            refuse(
                StatusCode::METHOD_NOT_ALLOWED,
                "no_such_method",
                "this path takes other methods: see the header Allow",
            )
        })
        .with_state(shared.clone());
    guarded(page(options).merge(own).fallback(move |request: Request| forward(shared.clone(), request)), options)
}

/// Adds the header from which the page learns that it runs in `dev`.
fn marked_as_dev(mut response: Response) -> Response {
    response.headers_mut().insert("conflux-dev", HeaderValue::from_static("true"));
    response
}

async fn cluster(State(shared): State<DevtoolsState>) -> Response {
    shared.overview()
}

async fn contract(State(shared): State<DevtoolsState>) -> Response {
    let body = json!({"contract": shared.lock().contract});
    respond(StatusCode::OK, &body)
}

async fn control(State(shared): State<DevtoolsState>, request: Request) -> Response {
    // A form needs no preflight, but cannot send this type.
    if !has_json_type(&request) {
        let message = "the body must be JSON, with the header `Content-Type: application/json`";
        return refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not_json", message);
    }
    let Ok(body) = to_bytes(request.into_body(), CONTROL_BYTES_MAX).await else {
        let message = format!("the body is longer than {CONTROL_BYTES_MAX} bytes");
        return refuse(StatusCode::PAYLOAD_TOO_LARGE, "too_large", &message);
    };
    let control = match parse_control(&body) {
        Ok(control) => control,
        Err(error) => return refuse(StatusCode::UNPROCESSABLE_ENTITY, "bad_body", &error.to_string()),
    };
    let (done, result) = oneshot::channel();
    // If the session has ended, `done` is dropped with the request.
    drop(shared.controls.send(ControlRequest { control, done }).await);
    match result.await {
        Ok(Ok(())) => shared.overview(),
        Ok(Err(refusal)) => refuse(StatusCode::CONFLICT, "control_failed", &refusal.to_string()),
        Err(_) => refuse(StatusCode::SERVICE_UNAVAILABLE, "closed", "`dev` is exiting; start it again"),
    }
}

fn has_json_type(request: &Request) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json")
}

/// The reason why a request's body is not a valid control.
#[derive(Debug, thiserror::Error)]
enum ControlBodyError {
    #[error("the body is invalid: {0}; expected {CONTROL_FORMS}")]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Delay(#[from] DelayTooLong),
}

fn parse_control(body: &[u8]) -> Result<Control, ControlBodyError> {
    match conflux::plain_json::from_slice::<Control>(body)? {
        Control::Delay { ms } => Ok(Control::Delay { ms: check_delay(ms)? }),
        control => Ok(control),
    }
}

/// Passes `/nodes/<name>/<path>` to that node as `/<path>`.
async fn forward(shared: DevtoolsState, mut request: Request) -> Response {
    let Some((name, uri)) = split_target(request.uri()) else {
        let message = "no such path; the page is at /devtools/, and the routes of node a are below /nodes/a/";
        return refuse(StatusCode::NOT_FOUND, "no_such_path", message);
    };
    let (is_known, routes) = {
        let mut published = shared.lock();
        let is_known = published.node(&name).is_some();
        (is_known, published.routes.get(&name).cloned())
    };
    if !is_known {
        let message = format!("there is no node {:?}; /dev/cluster lists the nodes", shortened(&name, 40));
        return refuse(StatusCode::NOT_FOUND, "no_such_path", &message);
    }
    // The page finds the controls relative to its own address, so it works only at the root.
    if matches!(uri.path(), "/" | "/devtools" | "/devtools/") {
        return Redirect::temporary("/devtools/").into_response();
    }
    let Some(mut routes) = routes else {
        let message = format!("node {name:?} is down; ask another node, or restart it with `:restart {name}`");
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "closed", &message);
    };
    let is_access = uri.path() == "/inspect/access";
    *request.uri_mut() = uri;
    let Ok(response) = routes.call(request).await;
    if is_access { marked_as_dev(response) } else { response }
}

/// Splits `/nodes/a/inspect/log?limit=1` into `a` and `/inspect/log?limit=1`.
fn split_target(uri: &Uri) -> Option<(String, Uri)> {
    let rest = uri.path().strip_prefix("/nodes/")?;
    let (name, path) = rest.split_once('/').unwrap_or((rest, ""));
    let target = uri.query().map_or_else(|| format!("/{path}"), |query| format!("/{path}?{query}"));
    Some((name.to_owned(), target.parse().ok()?))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], body.to_string()).into_response()
}

/// Builds an error response in the form that nodes use.
fn refuse(status: StatusCode, code: &str, message: &str) -> Response {
    respond(status, &json!({"error": {"code": code, "message": message}}))
}
