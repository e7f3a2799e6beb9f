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

mod hub;
#[cfg(feature = "jwt")]
mod jwt;
mod limits;
mod messages;
mod options;
mod socket;
mod update;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, State, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use conflux::JsonNode;
use tokio::net::TcpListener;

use crate::config::options::{Access, Options};
use crate::handlers::static_files::NoSuchPath;
use crate::protocol::assets::USERS_JS;
use crate::protocol::refusals;
use crate::protocol::response::Refused;
use crate::server::{Ending, ServeError};
use crate::users::hub::Hub;
use crate::users::limits::Quotas;
use crate::users::socket::Port;

#[doc(hidden)]
#[cfg(feature = "jwt")]
pub use jwt::fuzz_jwt;
#[cfg(feature = "jwt")]
pub use jwt::{Issuer, Jwt, JwtError};
#[doc(hidden)]
pub use messages::fuzz_message;
pub use options::{Authenticate, SignInError, SignedIn, UserLimits, UserOptions};

/// The size of a socket's read buffer. The library's default of 128 KiB would dominate the memory of a socket.
const READ_BUFFER_BYTES: usize = 2 << 10;

/// Builds the routes for end users' browsers: the WebSocket `/socket`, and the client `/users.js`.
///
/// If axum serves them, use `into_make_service_with_connect_info::<SocketAddr>()`. Otherwise all users share the limits
/// of one address.
pub fn router(node: Arc<dyn JsonNode>, options: UserOptions) -> Router {
    let port = Port { hub: Hub::new(node.clone()), quotas: Quotas::new(&options.limits), node, options };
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
    let admitted = port.quotas.admit_address(address);
    upgrade
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max)
        .on_upgrade(move |socket| socket::serve(socket, port, admitted, ending))
}

/// Returns the request's `Origin` unless it is the port's own or listed. Browsers always send one, and CORS does not
/// protect WebSockets.
fn foreign_origin(headers: &HeaderMap, listed: &[String]) -> Option<String> {
    let origin = String::from_utf8_lossy(headers.get(header::ORIGIN)?.as_bytes());
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let authority = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
    let is_own = authority.zip(host).is_some_and(|(authority, host)| authority.eq_ignore_ascii_case(host));
    let is_listed = listed.iter().any(|known| known == "*" || known.eq_ignore_ascii_case(&origin));
    (!is_own && !is_listed).then(|| origin.chars().take(200).collect())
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

    #[test]
    fn an_origin_must_be_the_ports_own_or_listed() {
        let listed = ["https://app.example".to_owned()];
        let is_foreign =
            |origin| foreign_origin(&headers(&[("host", "shop.example"), ("origin", origin)]), &listed).is_some();
        assert!(!is_foreign("https://shop.example") && !is_foreign("https://app.example"));
        assert!(["null", "https://shop.example:444", "https://shop.example.evil.example"].into_iter().all(is_foreign));
    }
}
