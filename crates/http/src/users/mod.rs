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
//! let routes = users::router(node, UserOptions::default().guests(true));
//! let listener = tokio::net::TcpListener::bind("0.0.0.0:3000").await?;
//! users::serve(listener, conflux_http::with_pages(routes, "public"), std::future::pending()).await?;
//! # Ok(()) }
//! ```

#[cfg(feature = "jwt")]
mod jwt;
mod limits;
mod options;
mod socket;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, State, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use conflux::JsonNode;
use conflux::pages::Pages;
use tokio::net::TcpListener;

use crate::config::options::{Access, Options};
use crate::handlers::static_files::NoSuchPath;
use crate::protocol::assets::USERS_JS;
use crate::protocol::refusals;
use crate::protocol::response::Refused;
use crate::server::{Ending, ServeError};
use crate::socket::handshake::{foreign_origin, limited};
use crate::socket::session;
use crate::users::limits::Quotas;
use crate::users::socket::{Port, User, busy};

#[doc(hidden)]
pub use crate::socket::messages::fuzz_message;
#[doc(hidden)]
#[cfg(feature = "jwt")]
pub use jwt::fuzz_jwt;
#[cfg(feature = "jwt")]
pub use jwt::{Issuer, Jwt, JwtError};
pub use options::{Authenticate, SignInError, SignedIn, UserLimits, UserOptions};

/// Builds the routes for end users' browsers: the WebSocket `/socket`, and the client `/users.js`.
///
/// If axum serves them, use `into_make_service_with_connect_info::<SocketAddr>()`. Otherwise all users share the limits
/// of one address.
pub fn router(node: Arc<dyn JsonNode>, options: UserOptions) -> Router {
    let port = Port { pages: Pages::new(node.clone()), quotas: Quotas::new(&options.limits), node, options };
    let client = [
        ("content-type", "text/javascript; charset=utf-8"),
        ("cache-control", "no-cache"),
        ("x-content-type-options", "nosniff"),
        // Pages of the listed origins import it, and it holds no secret.
        ("access-control-allow-origin", "*"),
    ];
    Router::new()
        .route("/socket", get(upgrade))
        .route("/users.js", get(async move || (client, USERS_JS)))
        .fallback(async || (Extension(NoSuchPath), Refused::new(StatusCode::NOT_FOUND, "no_such_path", "no such path")))
        .with_state(Arc::new(port))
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
    let options = Options { access: Access::Application, ..Options::default() };
    crate::server::serve_port(listener, routes, &options, true, shutdown).await
}

async fn upgrade(
    State(port): State<Arc<Port>>,
    peer: Option<Extension<ConnectInfo<SocketAddr>>>,
    ending: Option<Extension<Ending>>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response {
    if let Some(origin) = foreign_origin(&headers, &port.options.origins) {
        let message = format!("pages from {origin:?} may not connect; if they should, list that origin (--origin)");
        refusals::record("user_origin", &message);
        return Refused::new(StatusCode::FORBIDDEN, "origin", message).into_response();
    }
    let peer = peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |Extension(ConnectInfo(peer))| peer.ip());
    let address = address_of(peer.to_canonical(), &headers, &port.options.trusted_proxies);
    let (ending, bytes_max) = (ending.map(|it| it.0).unwrap_or_default(), port.options.limits.message_bytes_max);
    // Count the socket now: the connection's own permit ends with this response.
    let user = port.quotas.admit_address(address).map(|admitted| User::new(port.clone(), admitted)).map_err(busy);
    limited(upgrade, bytes_max).on_upgrade(move |socket| session::serve(socket, user, ending))
}

/// Returns the user's address. Each trusted proxy vouches only for the entry of `X-Forwarded-For` that it appended.
fn address_of(peer: IpAddr, headers: &HeaderMap, trusted: &[IpAddr]) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for").iter().rev();
    let mut entries = lines.flat_map(|line| line.to_str().unwrap_or_default().rsplit(','));
    let mut address = peer;
    while trusted.contains(&address)
        && let Some(Ok(next)) = entries.next().map(|entry| entry.trim().parse::<IpAddr>())
    {
        address = next.to_canonical();
    }
    address
}

#[cfg(test)]
mod tests {
    use axum::http::header;

    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (header::HeaderName::from_static(name), value.parse().unwrap())).collect()
    }

    #[test]
    fn only_a_trusted_proxy_states_the_address() {
        let [proxy, user, stranger] = ["10.0.0.1", "192.0.2.7", "192.0.2.9"].map(|it| it.parse::<IpAddr>().unwrap());
        let forwarded = headers(&[("x-forwarded-for", "198.51.100.1, 192.0.2.7")]);
        assert_eq!(address_of(proxy, &forwarded, &[proxy]), user);
        assert_eq!(address_of(stranger, &forwarded, &[proxy]), stranger);
        assert_eq!(address_of(proxy, &headers(&[("x-forwarded-for", "unknown")]), &[proxy]), proxy);
    }
}
