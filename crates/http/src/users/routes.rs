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
    /// The client's address, as the trusted proxies report it.
    pub address: IpAddr,
}

fn peer_of(request: &Request) -> IpAddr {
    request.extensions().get::<ConnectInfo<SocketAddr>>().map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.0.ip())
}

/// Applies the limits of the port. The request counts against them for as long as the budget is held.
async fn admit(port: &Port, peer: IpAddr, headers: &HeaderMap) -> Result<(Visit, Arc<Budget>), Response> {
    let address = port.options.trusted_proxies.address_of(peer, headers);
    let budget = port.quotas.admit_request(address).map_err(|limit| {
        refusals::record(
            "user_requests",
            &format!("{limit} (at {address}; if that is a proxy, add it to --trusted-proxy)"),
        );
        ([(header::RETRY_AFTER, "1")], Refused::new(StatusCode::TOO_MANY_REQUESTS, "busy", limit)).into_response()
    })?;
    let credentials = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let caller = match credentials {
        Some((scheme, secret)) if scheme.eq_ignore_ascii_case("guest") => {
            (port.options.guests && GUEST_SECRET_BYTES.contains(&secret.len())).then(|| guest_of(secret))
        }
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") && port.options.authenticate.is_some() => {
            match port.verify(token.trim().into(), &budget).await {
                Ok((caller, _)) => with_guest_claim(caller, None).ok(),
                Err(SignInError::Refused(why)) => {
                    // Any other token is probably the route's own, such as a session or the secret of a webhook.
                    let is_jwt = token.split('.').count() == 3;
                    if is_jwt {
                        refusals::record("user_sign_in", &why);
                    }
                    None
                }
                Err(SignInError::Unavailable(why)) => {
                    refusals::record("user_unavailable", &why);
                    let message = "the token cannot be verified now";
                    return Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message).into_response());
                }
            }
        }
        _ => None,
    };
    Ok((Visit { caller, address }, budget))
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
        let (visit, budget) = admit(port, peer_of(&request), request.headers()).await?;
        request.extensions_mut().insert(visit);
        Ok(holding(next.run(request).await, budget))
    };
    super::cors::allowing(&port.options.origins, request, respond).await
}

/// Passes a request to the server functions.
pub(super) async fn fetch(port: &Port, functions: &Functions, request: Request) -> Result<Response, Response> {
    let peer = peer_of(&request);
    let (Visit { caller, address }, budget) = admit(port, peer, request.headers()).await?;
    let forwarded = request.headers().get("x-forwarded-proto").filter(|_| port.options.trusted_proxies.contains(peer));
    let is_https = forwarded
        .map_or(request.extensions().get::<Encrypted>().is_some(), |scheme| scheme.as_bytes().starts_with(b"https"));
    let origin = RequestOrigin { caller: caller.as_ref(), address, is_https, budget: budget.clone() };
    Ok(holding(functions.fetch(&*port.node, request, origin).await, budget))
}
