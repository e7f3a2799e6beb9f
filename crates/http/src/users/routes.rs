//! Admits the requests to an application's own routes on the users' port, and identifies their callers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use conflux::Caller;
use hyper::body::{Frame, SizeHint};

use crate::config::proxies::parse_entry;
use crate::functions::{Functions, RequestOrigin};
use crate::protocol::refusals;
use crate::protocol::response::Refused;
use crate::server::Encrypted;
use crate::socket::messages::GUEST_SECRET_BYTES;
use crate::users::limits::Budget;
use crate::users::options::SignInError;
use crate::users::socket::{Port, guest_of, with_guest_claim};

/// The sender of a request to an [application's route](super::UserOptions::routes). Handlers get it as an
/// [`Extension`](axum::Extension).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Visit {
    /// The user whose token is in `Authorization: Bearer`, or the guest whose secret is in `Authorization: Guest`. It is
    /// `None` without such a header, and if the node does not accept its value.
    pub caller: Option<Caller>,
    /// The client's address, as the trusted proxies or a web server with the [key](super::WebKey) report it.
    pub address: IpAddr,
}

pub(super) fn peer_of(request: &Request) -> IpAddr {
    request.extensions().get::<ConnectInfo<SocketAddr>>().map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.0.ip())
}

const WEB_KEY_HEADER: &str = "conflux-web-key";

/// The body of a request to an application's route is the application's own, so this header has the visitor's address.
const WEB_ADDRESS_HEADER: &str = "conflux-web-address";

pub(super) const NEEDS_KEY: &str = "a visitor's address needs the header Conflux-Web-Key, with a key of --web-key-file";

/// The messages that a wrong key costs its sender.
const WRONG_KEY_COST: u32 = 10;

pub(super) fn unauthorized(message: &str) -> Refused {
    Refused::new(StatusCode::UNAUTHORIZED, "unauthorized", message)
}

/// Returns whether a request has a [`WebKey`](super::WebKey). Fails if that key is wrong.
pub(super) fn has_key(port: &Port, headers: &HeaderMap, sender: IpAddr) -> Result<bool, Refused> {
    let Some(given) = headers.get(WEB_KEY_HEADER) else { return Ok(false) };
    if port.options.web_key.as_ref().is_some_and(|key| key.accepts(given.as_bytes())) {
        return Ok(true);
    }
    if let Ok(budget) = port.quotas.admit_request(sender) {
        budget.charge(WRONG_KEY_COST);
    }
    let message = "the header Conflux-Web-Key has no key of this node's --web-key-file";
    refusals::record("user_sign_in", message);
    Err(unauthorized(message))
}

/// Parses the address that a web server states for its visitor.
pub(super) fn parsed_address(text: &str) -> Result<IpAddr, Refused> {
    parse_entry(text).ok_or_else(|| {
        let shown = String::from_iter(text.chars().take(60));
        Refused::bad("bad_address", format!("the visitor's address is {shown:?}; it must be one IP address"))
    })
}

/// Returns the address that a request to an application's route counts against.
fn paying_address(port: &Port, peer: IpAddr, headers: &HeaderMap) -> Result<IpAddr, Refused> {
    let sender = port.options.trusted_proxies.address_of(peer, headers);
    match (has_key(port, headers, sender)?, headers.get(WEB_ADDRESS_HEADER)) {
        (_, None) => Ok(sender),
        (true, Some(stated)) => parsed_address(&String::from_utf8_lossy(stated.as_bytes())),
        (false, Some(_)) => Err(unauthorized(NEEDS_KEY)),
    }
}

/// The value of the header `Authorization`.
pub(super) enum Credentials {
    Token(String),
    Guest(String),
}

impl Credentials {
    pub(super) fn of(headers: &HeaderMap) -> Option<Credentials> {
        let (scheme, value) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("guest") {
            return Some(Credentials::Guest(value.into()));
        }
        scheme.eq_ignore_ascii_case("bearer").then(|| Credentials::Token(value.trim().into()))
    }

    /// Returns the user, or why the node does not accept the credentials. `address` pays for a wrong token. The outer error
    /// is the response if the node cannot decide now.
    pub(super) async fn verify(
        self,
        port: &Port,
        address: Option<&Budget>,
    ) -> Result<Result<Caller, String>, Response> {
        Ok(match self {
            Credentials::Guest(_) if !port.options.guests => Err("guests are not admitted (--guests)".into()),
            Credentials::Guest(secret) if GUEST_SECRET_BYTES.contains(&secret.len()) => Ok(guest_of(&secret)),
            Credentials::Guest(_) => Err("a guest's secret must have 32 to 256 bytes".into()),
            Credentials::Token(token) => match port.verify(token, address).await {
                Ok((caller, _)) => with_guest_claim(caller, None).map_err(|error| error.to_string()),
                Err(SignInError::Refused(why)) => Err(why),
                Err(SignInError::Unavailable(why)) => {
                    refusals::record("user_unavailable", &why);
                    let message = "the token cannot be verified now";
                    return Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message).into_response());
                }
            },
        })
    }
}

/// Refuses a request that exceeds a limit. Only the log gets the `hint`.
pub(super) fn too_many(limit: &str, hint: &str) -> Response {
    refusals::record("user_requests", &[limit, hint].concat());
    ([(header::RETRY_AFTER, "1")], Refused::new(StatusCode::TOO_MANY_REQUESTS, "busy", limit)).into_response()
}

/// Applies the limits of an address. The request counts against them for as long as the budget is held.
pub(super) fn admit_address(port: &Port, address: IpAddr) -> Result<Arc<Budget>, Response> {
    let hint = || format!(" (at {address}; if that is a proxy, add it to --trusted-proxy)");
    port.quotas.admit_request(address).map_err(|limit| too_many(limit, &hint()))
}

/// Applies the limits of the port, and identifies the caller.
async fn admit(port: &Port, peer: IpAddr, headers: &mut HeaderMap) -> Result<(Visit, Arc<Budget>), Response> {
    let address = paying_address(port, peer, headers).map_err(IntoResponse::into_response)?;
    // A route might log or echo its headers.
    headers.remove(WEB_KEY_HEADER);
    let budget = admit_address(port, address)?;
    let Some(credentials) = Credentials::of(headers) else { return Ok((Visit { caller: None, address }, budget)) };
    // Any other token is probably the route's own, such as a session or the secret of a webhook.
    let is_jwt = matches!(&credentials, Credentials::Token(token) if token.split('.').count() == 3);
    let verified = credentials.verify(port, Some(&budget)).await?;
    if let Err(why) = &verified
        && is_jwt
        && port.options.authenticate.is_some()
    {
        refusals::record("user_sign_in", why);
    }
    Ok((Visit { caller: verified.ok(), address }, budget))
}

/// The body of a response that counts against its address's limits until it has been sent.
struct Holding {
    body: Body,
    _budget: Arc<Budget>,
}

impl HttpBody for Holding {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn holding(response: Response, budget: Arc<Budget>) -> Response {
    response.map(|body| Body::new(Holding { body, _budget: budget }))
}

/// The middleware of routes in Rust.
pub(super) async fn identify(State(port): State<Arc<Port>>, request: Request, next: Next) -> Response {
    let port = &port;
    let respond = |mut request: Request| async move {
        let (visit, budget) = admit(port, peer_of(&request), request.headers_mut()).await?;
        request.extensions_mut().insert(visit);
        Ok(holding(next.run(request).await, budget))
    };
    super::cors::allowing(&port.options.origins, request, respond).await
}

/// Passes a request to the server functions.
pub(super) async fn fetch(port: &Port, functions: &Functions, mut request: Request) -> Result<Response, Response> {
    let peer = peer_of(&request);
    let (Visit { caller, address }, budget) = admit(port, peer, request.headers_mut()).await?;
    let forwarded = request.headers().get("x-forwarded-proto").filter(|_| port.options.trusted_proxies.contains(peer));
    let is_https = forwarded
        .map_or(request.extensions().get::<Encrypted>().is_some(), |scheme| scheme.as_bytes().starts_with(b"https"));
    let origin = RequestOrigin { caller: caller.as_ref(), address, is_https, budget: budget.clone() };
    Ok(holding(functions.fetch(&*port.node, request, origin).await, budget))
}
