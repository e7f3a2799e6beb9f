//! The public server for end users. Their untrusted browsers can only call the container's public methods and see its
//! views, which are the parts of the state that each user may see.
//!
//! The container declares both in [`Container::users`](conflux::Container::users). Serve [`router`] on a port of its
//! own, never together with the operators' [`router`](crate::router()).
//!
//! ```no_run
//! # async fn example(node: std::sync::Arc<dyn conflux::JsonNode>) -> Result<(), Box<dyn std::error::Error>> {
//! use conflux_http::users::{self, UserOptions};
//!
//! let routes = users::router(node, UserOptions::default().guests(true).www("public", Vec::new()));
//! let listener = tokio::net::TcpListener::bind("0.0.0.0:3000").await?;
//! users::serve(listener, routes, std::future::pending()).await?;
//! # Ok(()) }
//! ```

mod cors;
#[cfg(feature = "jwt")]
mod jwt;
mod limits;
mod options;
mod overlay;
mod release;
mod requests;
mod routes;
mod socket;
mod unsent;
mod web_key;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};

use axum::extract::{ConnectInfo, RawQuery, Request, State, WebSocketUpgrade};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use conflux::pages::Pages;
use conflux::{JsonNode, Role};
use serde_json::json;
use tokio::net::TcpListener;

use crate::config::options::{Access, Options};
use crate::functions::Route;
use crate::handlers::read::{READY_WITHIN, lacks_tables};
use crate::protocol::assets::{USERS_JS, USERS_OFFLINE_JS};
use crate::protocol::refusals;
use crate::protocol::response::{self, Refused};
use crate::server::{Ending, Public, ServeError};
use crate::socket::handshake::{foreign_origin, limited, origin_beyond_this_machine};
use crate::socket::session;
use crate::users::limits::Quotas;
use crate::users::overlay::OVERLAY_JS;
use crate::users::release::Release;
use crate::users::socket::{Port, SocketUser, busy};
use crate::www::NoSuchPath;
use crate::www::asset::Asset;
use crate::www::site::Site;

pub use crate::config::proxies::{AddressRange, AddressRangeError};
#[doc(hidden)]
pub use crate::socket::messages::fuzz_message;
#[cfg(feature = "tls")]
pub use crate::tls::certificate::{Certificate, CertificateError};
#[doc(hidden)]
pub use crate::www::fuzz_headers;
#[doc(hidden)]
#[cfg(feature = "jwt")]
pub use jwt::fuzz_jwt;
#[cfg(feature = "jwt")]
pub use jwt::{Issuer, Jwt, JwtError};
pub use options::{Authenticate, SignInError, SignedIn, UserLimits, UserOptions};
#[doc(hidden)]
pub use overlay::{Overlay, OverlayEvent, ShownError};
#[doc(hidden)]
pub use requests::fuzz_request;
pub use routes::Visit;
pub use web_key::{WebKey, WebKeyError};

/// Builds the routes for end users' browsers: the WebSocket `/socket`, the client `/users.js` and `/users-offline.js`,
/// `/conflux/query` and `/conflux/perform` for programs without a socket,
/// the health checks `/healthz` and `/readyz`, the application's [routes](UserOptions::routes), and the files of [`UserOptions::www`].
///
/// If axum serves them, use `into_make_service_with_connect_info::<SocketAddr>()`. Otherwise all users share the limits
/// of one address.
pub fn router(node: Arc<dyn JsonNode>, mut options: UserOptions) -> Router {
    let own = options.routes.take();
    let site =
        options.www.clone().map(|(directory, private)| Arc::new(Site::new(directory, private, Some(node.clone()))));
    let pages = Arc::new(Pages::new(node.clone()));
    let release = Release::new(node.clone(), site.clone());
    let port = Arc::new(Port { pages, quotas: Quotas::new(&options.limits), node, options, site, release });
    if let Some(functions) = &port.options.functions {
        functions.operations.set_payers(&port);
    }
    let mut router = Router::new()
        .route("/socket", get(upgrade))
        .route("/users.js", get(async |headers: HeaderMap| module(&CLIENT, &headers)))
        .route("/users-offline.js", get(async |headers: HeaderMap| module(&OFFLINE, &headers)))
        .fallback(other);
    if port.options.overlay.is_some() {
        router = router.route("/socket/overlay", get(async |headers: HeaderMap| module(&OVERLAY, &headers)));
    }
    let own = own.map(|own| own.layer(from_fn_with_state(port.clone(), routes::identify)));
    own.into_iter().fold(router.with_state(port), Router::merge)
}

static CLIENT: LazyLock<Asset> = LazyLock::new(|| Asset::of_bytes("users.js", USERS_JS.into()));
static OFFLINE: LazyLock<Asset> = LazyLock::new(|| Asset::of_bytes("users-offline.js", USERS_OFFLINE_JS.into()));
static OVERLAY: LazyLock<Asset> = LazyLock::new(|| Asset::of_bytes("overlay.js", OVERLAY_JS.into()));

fn module(asset: &Asset, headers: &HeaderMap) -> Response {
    // Pages of the listed origins import it, and it holds no secret.
    ([("access-control-allow-origin", "*")], asset.respond(headers)).into_response()
}

/// Serves the single requests, the health checks, the server functions and the files. The first two are not routes, so that an
/// application can add its own at their paths.
async fn other(State(port): State<Arc<Port>>, request: Request) -> Response {
    if let Some(verb) = requests::Verb::of_path(request.uri().path()) {
        let respond = |request| requests::respond(port.clone(), verb, request);
        return cors::allowing(&port.options.origins, request, respond).await;
    }
    if let Some(functions) =
        port.options.functions.as_ref().filter(|_| !matches!(request.uri().path(), "/healthz" | "/readyz"))
        && let Some(route) = functions.route_of(request.uri().path()).await
    {
        if let (Route::CatchAll, Some(site), &Method::GET | &Method::HEAD) = (route, &port.site, request.method())
            && let Some(file) = site.file(request.uri().path()).await
        {
            return file.respond(request.headers());
        }
        return cors::allowing(&port.options.origins, request, |request| routes::fetch(&port, functions, request))
            .await;
    }
    let axum::http::request::Parts { method, uri, headers, .. } = request.into_parts().0;
    // Strangers can ask, so the answer has no reason.
    let health = |is_well, code| match is_well {
        true => response::value(StatusCode::OK, &json!({"status": "ok"})),
        false => Refused::new(StatusCode::SERVICE_UNAVAILABLE, code, "this node cannot serve users").into_response(),
    };
    let response = match (uri.path(), &port.site) {
        _ if !matches!(method, Method::GET | Method::HEAD) => None,
        ("/healthz", _) => Some(health(port.node.status().role != Role::Stopped, "stopped")),
        ("/readyz", _) => {
            let admits_users = || port.node.users().is_some_and(|users| users.obstacle().is_none());
            // A rolling deploy must stop at a server that cannot load.
            let has_loaded = port.options.functions.as_ref().is_none_or(|functions| functions.has_loaded());
            let is_fit = has_loaded && lacks_tables(&*port.node).is_none();
            Some(health(is_fit && port.node.serves(READY_WITHIN).await.is_ok() && admits_users(), "not_ready"))
        }
        (_, Some(site)) => site.respond(&uri, &headers, true).await,
        (_, None) => None,
    };
    // By this header, a development server in front of the node knows that the 404 is not that of a route.
    let no_route = [("conflux-route", "none")];
    let missing =
        || (Extension(NoSuchPath), no_route, Refused::new(StatusCode::NOT_FOUND, "no_such_path", "no such path"));
    response.unwrap_or_else(|| missing().into_response())
}

/// Serves the routes for end users' browsers, on any address, until `shutdown` completes.
///
/// # Errors
/// Fails if the listener is unusable.
pub async fn serve(
    listener: TcpListener,
    routes: Router,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    Server::new(listener, &UserOptions::default()).serve(routes, shutdown).await
}

/// Like [`serve`], for a port with TLS or behind trusted proxies.
#[derive(Debug)]
pub struct Server {
    listener: TcpListener,
    public: Public,
}

impl Server {
    /// Creates a server in which the trusted proxies of `options` may take any share of the connections.
    #[must_use]
    pub fn new(listener: TcpListener, options: &UserOptions) -> Server {
        let public = Public {
            proxies: options.trusted_proxies.clone(),
            #[cfg(feature = "tls")]
            certificate: None,
        };
        Server { listener, public }
    }

    /// Speaks TLS with this certificate, or plain HTTP for `None`.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(mut self, certificate: impl Into<Option<Certificate>>) -> Server {
        self.public.certificate = certificate.into();
        self
    }

    /// Serves the routes until `shutdown` completes.
    ///
    /// # Errors
    /// Fails if the listener is unusable.
    pub async fn serve(self, routes: Router, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
        // Dropping the set ends its task.
        #[cfg(feature = "tls")]
        let _reloading = tokio::task::JoinSet::from_iter(self.public.certificate.clone().map(Certificate::follow));
        let options = Options { access: Access::Application, ..Options::default() };
        crate::server::serve_port(self.listener, routes, &options, Some(Arc::new(self.public)), shutdown).await
    }
}

async fn upgrade(
    State(port): State<Arc<Port>>,
    peer: Option<Extension<ConnectInfo<SocketAddr>>>,
    ending: Option<Extension<Ending>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response {
    let overlay = port.options.overlay.clone().filter(|_| query.as_deref() == Some("overlay"));
    let foreign = match overlay {
        Some(_) => origin_beyond_this_machine(&headers, &port.options.origins),
        None => foreign_origin(&headers, &port.options.origins),
    };
    if let Some(origin) = foreign {
        let message = format!("pages from {origin:?} may not connect; if they should, list that origin (--origin)");
        refusals::record("user_origin", &message);
        return Refused::new(StatusCode::FORBIDDEN, "origin", message).into_response();
    }
    let peer = peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |Extension(ConnectInfo(peer))| peer.ip());
    let address = port.options.trusted_proxies.address_of(peer, &headers);
    let ending = ending.map(|it| it.0).unwrap_or_default();
    let bytes_max = port.options.limits.message_bytes_max;
    // Count the socket now: the connection's own permit ends with this response.
    let admitted = port.quotas.admit_address(address);
    if let Some(overlay) = overlay
        && admitted.is_ok()
    {
        return limited(upgrade, bytes_max).on_upgrade(async move |socket| {
            overlay.serve(socket, ending).await;
            drop(admitted);
        });
    }
    let user = admitted.map(|admitted| SocketUser::new(port.clone(), admitted));
    let user =
        user.map_err(|limit| busy(limit, &format!(" (at {address}; if that is a proxy, add it to --trusted-proxy)")));
    limited(upgrade, bytes_max).on_upgrade(move |socket| session::serve(socket, user, ending))
}
