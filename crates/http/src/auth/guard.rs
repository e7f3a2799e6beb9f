//! Access control and concurrency limits for requests.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_METHOD, AUTHORIZATION, CONNECTION, FORWARDED, HOST, ORIGIN, VARY, VIA,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::IntoResponse;
use serde_json::json;
use tokio::sync::SemaphorePermit;

use crate::config::options::{Access, Cors, Options};
use crate::config::origin::is_same;
use crate::config::tokens::Role;
use crate::context::AppState;
use crate::context::permits::PermitKind;
use crate::protocol::owner_token::OwnerToken;
use crate::protocol::response::{self, Refused};

/// The role and the concurrency permit that a request to a route needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need {
    /// The minimum role; `None` for public routes.
    role: Option<Role>,
    /// The pool of in-flight permits that the request uses.
    place: Option<PermitKind>,
}

impl Need {
    /// No token and no permit: for health probes and public files.
    pub(crate) const NOTHING: Need = Need { role: None, place: None };
    pub(crate) const READ: Need = Need { role: Some(Role::Read), place: Some(PermitKind::Reads) };
    /// For status requests. They use the permit pool of admin requests, so that blocked calls and reads cannot starve
    /// them.
    pub(crate) const STATUS: Need = Need { role: Some(Role::Read), place: Some(PermitKind::Operating) };
    /// For event streams. They need no permit here, because subscribers have their own limit.
    pub(crate) const FOLLOW: Need = Need { role: Some(Role::Read), place: None };
    pub(crate) const ADMIN: Need = Need { role: Some(Role::Admin), place: Some(PermitKind::Operating) };
    pub(crate) const PERFORM: Need = Need { role: Some(Role::Perform), place: Some(PermitKind::Performs) };
}

/// The state of the `check_origin` middleware, which checks the peer and the web origin on every path, even unknown
/// ones.
#[derive(Clone)]
pub(crate) struct OriginCheck {
    loopback: bool,
    cors: Arc<Cors>,
}

impl OriginCheck {
    pub(crate) fn new(options: &Options) -> OriginCheck {
        OriginCheck { loopback: options.access.is_local(), cors: Arc::new(options.cors.clone()) }
    }

    /// Whether CORS allows this origin.
    fn admits(&self, origin: &HeaderValue) -> bool {
        match &*self.cors {
            Cors::Off => false,
            Cors::Any => true,
            Cors::Origins(origins) => origins.iter().any(|known| origin.to_str().is_ok_and(|it| is_same(known, it))),
        }
    }

    /// Without a token file, admits only local programs: the peer must be a loopback address, with no sign of a proxy.
    ///
    /// A local browser also connects from loopback, so foreign pages are detected by headers that they cannot forge.
    /// `Host` reveals DNS rebinding, and `Origin` reveals a cross-origin page. Requests without `Origin` (images,
    /// links) are checked by `Sec-Fetch-Site`.
    fn check(&self, request: &Request) -> Result<(), Refused> {
        if !self.loopback {
            return Ok(());
        }
        check_peer(request)?;
        let host = request.headers().get(HOST).map(HeaderValue::as_bytes);
        let target = request.uri().authority().map(|authority| authority.as_str().as_bytes());
        if host.is_none() && target.is_none() {
            return Err(refused_host("the request names no host"));
        }
        if [host, target].into_iter().flatten().any(|host| !is_loopback(host)) {
            return Err(refused_host("the request names another host"));
        }
        let is_admitted = match (request.headers().get(ORIGIN), request.headers().get(SEC_FETCH_SITE)) {
            (Some(origin), _) => self.admits(origin) || is_loopback_origin(origin),
            // The host is local, so a same-site page is local too. For a cross-site page, the origin is unknown.
            (None, Some(site)) => {
                matches!(site.as_bytes(), b"none" | b"same-origin" | b"same-site") || matches!(*self.cors, Cors::Any)
            }
            (None, None) => true,
        };
        if is_admitted {
            return Ok(());
        }
        let message = "without a token file, requests from pages of other origins are refused: start the server with \
             one, or allow the origin";
        Err(Refused::new(StatusCode::FORBIDDEN, "origin_refused", message))
    }
}

/// The header in which browsers describe the requesting page, even without an `Origin`.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Headers that proxies add, besides `x-forwarded-*`. Behind a proxy, the peer address does not identify the client.
const OF_PROXIES: [HeaderName; 6] = [
    FORWARDED,
    VIA,
    HeaderName::from_static("x-real-ip"),
    HeaderName::from_static("x-client-ip"),
    HeaderName::from_static("x-envoy-external-address"),
    HeaderName::from_static("x-envoy-expected-rq-timeout-ms"),
];

/// Returns the evidence that a request came through a proxy, if any.
fn sign_of_proxy(request: &Request) -> Option<String> {
    let headers = request.headers();
    let added = headers.keys().find(|name| OF_PROXIES.contains(name) || name.as_str().starts_with("x-forwarded-"));
    if let Some(name) = added {
        return Some(format!("the header {name} says that the request comes through a proxy"));
    }
    // By default nginx adds no header, but uses HTTP/1.0 with `Connection: close`. Closing is the default in HTTP/1.0,
    // so direct clients (ab, curl --http1.0) have no reason to send that header.
    let closes = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"close");
    (request.version() == Version::HTTP_10 && headers.get(CONNECTION).is_some_and(closes)).then(|| {
        "the request looks like one forwarded by nginx with its default settings (HTTP/1.0 with `Connection: \
         close`); a local program should use HTTP/1.1"
            .to_owned()
    })
}

/// Checks that the connection is local and not proxied.
fn check_peer(request: &Request) -> Result<(), Refused> {
    let refused = |message: String| Err(Refused::new(StatusCode::FORBIDDEN, "peer_refused", message));
    let Some(ConnectInfo(peer)) = request.extensions().get::<ConnectInfo<SocketAddr>>() else {
        return refused(
            "without a token file, only programs on this machine are served, and the server does not provide the \
             client's address: serve the router with conflux_http::serve, or with axum and \
             into_make_service_with_connect_info::<SocketAddr>(); or choose Access::Tokens, or Access::Application \
             and guard it yourself"
                .into(),
        );
    };
    if !peer.ip().to_canonical().is_loopback() {
        return refused(format!(
            "without a token file, only programs on this machine are served, and the request comes from {}; start \
             the server with tokens",
            peer.ip()
        ));
    }
    if let Some(sign) = sign_of_proxy(request) {
        return refused(format!(
            "without a token file, only programs on this machine are served, and {sign}; behind a proxy, start the \
             server with tokens (a file of lines `ROLE TOKEN`)"
        ));
    }
    Ok(())
}

fn refused_host(what: &str) -> Refused {
    let message = format!(
        "{what}: without a token file, only requests to localhost, 127.0.0.1 or [::1] are answered; start the server \
         with tokens"
    );
    Refused::new(StatusCode::FORBIDDEN, "host_refused", message)
}

/// Whether `host` or `host:port` is this machine.
fn is_loopback(host: &[u8]) -> bool {
    let Ok(host) = std::str::from_utf8(host) else { return false };
    let name = match host.strip_prefix('[') {
        Some(rest) => match rest.split_once(']') {
            Some((name, "")) => name,
            Some((name, port)) if port.starts_with(':') => name,
            _ => return false,
        },
        None => host.split_once(':').map_or(host, |(name, _)| name),
    };
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn is_loopback_origin(origin: &HeaderValue) -> bool {
    let scheme = origin.as_bytes().strip_prefix(b"http://").or_else(|| origin.as_bytes().strip_prefix(b"https://"));
    scheme.is_some_and(is_loopback)
}

/// The outermost middleware: checks the peer, host and origin, and answers CORS preflight requests.
pub(crate) async fn check_origin(State(check): State<OriginCheck>, request: Request, next: Next) -> Response<Body> {
    if let Err(refused) = check.check(&request) {
        return refused.into_response();
    }
    let origin = request.headers().get(ORIGIN).filter(|origin| check.admits(origin)).cloned();
    let Some(origin) = origin else { return next.run(request).await };
    let asks_before =
        request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let mut response = if asks_before {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST"));
        let allowed = HeaderValue::from_static("authorization, content-type, last-event-id");
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, allowed);
        headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
        response
    } else {
        next.run(request).await
    };
    response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    response.headers_mut().append(VARY, HeaderValue::from_static("origin"));
    response
}

/// The state of one route's middleware.
#[derive(Clone)]
pub(crate) struct Gate {
    pub(crate) app: Arc<AppState>,
    pub(crate) need: Need,
    pub(crate) path: &'static str,
}

/// The per-route middleware: checks the token, limits requests in flight and counts responses.
pub(crate) async fn gate(State(gate): State<Gate>, request: Request, next: Next) -> Response<Body> {
    let Gate { app, need, path } = gate;
    let response = match pass(&app, need, path, request.headers()) {
        // Held until the response headers are ready. A subscriber holds a separate permit while it is connected.
        Ok(_permit) => next.run(request).await,
        Err(refused) => refused.into_response(),
    };
    app.counters.answered(path, response.status());
    response
}

fn pass<'a>(
    app: &'a AppState,
    need: Need,
    path: &str,
    headers: &HeaderMap,
) -> Result<Option<SemaphorePermit<'a>>, Refused> {
    let is_monitor = path == "/metrics"
        && matches!(app.options.access, Access::Owner)
        && bearer(headers).is_ok_and(OwnerToken::matches_metrics);
    if let Some(needed) = need.role
        && !is_monitor
    {
        check_role(&app.options.access, headers, needed)?;
    }
    let Some(place) = need.place else { return Ok(None) };
    let busy = || Refused::busy("too many requests are under way; try again in a moment");
    let body_bytes_max = app.options.limits.body_bytes_max;
    let declared = headers.get("content-length").and_then(|length| length.to_str().ok()?.parse().ok());
    let permits = app.in_flight.permits(place, declared.unwrap_or(body_bytes_max).min(body_bytes_max));
    app.in_flight.of(place).try_acquire_many(permits).map(Some).map_err(|_| busy())
}

/// Checks that the request has a token with at least the `needed` role, if tokens are configured.
fn check_role(access: &Access, headers: &HeaderMap, needed: Role) -> Result<(), Refused> {
    let Some(role) = role_of(access, headers) else {
        let problem = bearer(headers).err().unwrap_or(UNKNOWN_TOKEN);
        return Err(Refused::new(StatusCode::UNAUTHORIZED, "unauthorized", with_advice(access, problem)));
    };
    if role < needed {
        let message = if role_limit(headers) < needed {
            format!("the header Conflux-Role limits this session to the role {role}, but this request needs {needed}")
        } else {
            format!("the token has the role {role}, but this request needs {needed}")
        };
        return Err(Refused::new(StatusCode::FORBIDDEN, "forbidden", message));
    }
    Ok(())
}

/// The problem of a token that has no role.
pub(crate) const UNKNOWN_TOKEN: &str = "the token is not known to this server";

/// Adds to the problem of a client's token where it gets the right one, if the server has created that.
pub(crate) fn with_advice(access: &Access, problem: &str) -> String {
    match access {
        Access::Owner => format!(
            "{problem}; the node creates a token at each start, which `conflux token` prints for the user who runs the \
             node"
        ),
        _ => problem.to_owned(),
    }
}

/// Protects an application's own routes in the same way as [`router`](crate::router) protects a node's.
///
/// Use it so that other routes that change the container are not open to more clients. Requests need a token
/// with `role`, unless [`Options::access`] has no tokens. Without a token file, pages from other sites are refused.
///
/// # Panics
/// Panics if `routes` has no routes yet, because routes added later would not be protected.
pub fn guard<S: Clone + Send + Sync + 'static>(routes: Router<S>, role: Role, options: &Options) -> Router<S> {
    routes
        .route_layer(from_fn_with_state((options.access.clone(), role), own_gate))
        .route_layer(from_fn_with_state(OriginCheck::new(options), check_origin))
}

async fn own_gate(
    State((access, role)): State<(Access, Role)>,
    request: Request,
    next: Next,
) -> Result<Response<Body>, Refused> {
    check_role(&access, request.headers(), role)?;
    Ok(next.run(request).await)
}

/// Whether a request to a public path may see details of the node's status.
pub(crate) fn may_read(options: &Options, headers: &HeaderMap) -> bool {
    check_role(&options.access, headers, Role::Read).is_ok()
}

/// Returns the role of a request: `None` for a missing or unknown token, and `Admin` if no tokens are configured.
/// The request may have [lowered](role_limit) it.
pub(crate) fn role_of(access: &Access, headers: &HeaderMap) -> Option<Role> {
    Some(access.role_of(bearer(headers).ok())?.min(role_limit(headers)))
}

/// The header with which a client, or a proxy in front of it, gives up rights of its token.
const ROLE: HeaderName = HeaderName::from_static("conflux-role");

/// The header in which a proxy names the site that it leads to, so that the devtools can show it.
const SITE: HeaderName = HeaderName::from_static("conflux-site");

/// Returns the highest role that a request's headers allow. A misspelled role must not leave all rights, so it counts as `read`.
pub(crate) fn role_limit(headers: &HeaderMap) -> Role {
    let named = |value: &HeaderValue| value.to_str().ok().and_then(Role::named).unwrap_or(Role::Read);
    headers.get_all(ROLE).iter().map(named).min().unwrap_or(Role::Admin)
}

/// Builds the response of `GET /inspect/access`. It needs no node, so it is also available during startup.
pub fn access_report(access: &Access, headers: &HeaderMap) -> Response<Body> {
    let tokens = access.has_tokens();
    let role = role_of(access, headers).map(|role| role.to_string());
    let site = headers.get(SITE).and_then(|site| site.to_str().ok());
    response::value(StatusCode::OK, &json!({"tokens": tokens, "role": role, "site": site}))
}

/// Returns the token of a request, or why it has none.
fn bearer(headers: &HeaderMap) -> Result<&str, &'static str> {
    let header = headers.get(AUTHORIZATION).ok_or("the header Authorization is missing")?;
    let (scheme, token) = header
        .to_str()
        .ok()
        .and_then(|text| text.split_once(' '))
        .ok_or("the header Authorization is not of the form `Bearer TOKEN`")?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err("the header Authorization uses a scheme other than `Bearer TOKEN`");
    }
    Ok(token.trim_matches(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_hosts_count_as_local() {
        let yes = ["localhost", "LocalHost:80", "127.0.0.1", "127.9.9.9:1", "[::1]", "[::1]:8001"];
        assert!(yes.iter().all(|host| is_loopback(host.as_bytes())), "{yes:?}");
        let no = [
            "",
            "evil.example",
            "127.0.0.1.evil.example",
            "localhost.evil.example:80",
            "[::1]x",
            "[::1",
            "::1x",
            "0.0.0.0",
            "10.0.0.1:8001",
            "[::2]",
            "127.0.0.1@evil.example",
        ];
        for host in no {
            assert!(!is_loopback(host.as_bytes()), "{host:?}");
        }
        let origin = |text| is_loopback_origin(&HeaderValue::from_static(text));
        assert!(origin("http://localhost:3000") && origin("https://127.0.0.1"));
        assert!(!origin("null") && !origin("http://evil.example") && !origin("file://"));
    }
}
