//! The operators' WebSocket: the protocol of the users' socket, with the state itself as the only view.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Extension;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{State, WebSocketUpgrade};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use conflux::ids::PageSeries;
use conflux::pages::{Account, Call, Hello, Page, Pages, Principal};
use conflux::{JsonNode, RoomName};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::auth::guard::{UNKNOWN_TOKEN, role_limit, with_advice};
use crate::config::options::{Access, Cors};
use crate::config::tokens::{Role, TOKEN_BYTES_MAX};
use crate::context::AppState;
use crate::context::state_cache::Reserved;
use crate::protocol::refusals;
use crate::protocol::response::Refused;
use crate::server::Ending;
use crate::server::resources::{Counted, connections_allowed};
use crate::socket::debt::{Debt, FULL_PAUSE, TIME_SHARES};
use crate::socket::handshake::{foreign_origin, limited};
use crate::socket::messages::{Greeting, SocketEnd};
use crate::socket::session::{self, Visitor, page_key};

/// The maximum number of open views on one socket. Each would add a copy of the state to an update.
const VIEWS_MAX: usize = 1;

/// The maximum number of sockets that have not sent `hello`. They have shown no token, so they must not take the places
/// of subscribers.
const STRANGERS_MAX: usize = 256;

/// The state that the sockets of one router share.
pub(crate) struct Sockets {
    pages: Pages,
    strangers: Arc<Semaphore>,
    views: Debt,
}

impl Sockets {
    pub(crate) fn new(node: Arc<dyn JsonNode>) -> Sockets {
        Sockets { pages: Pages::new(node), strangers: Arc::new(Semaphore::new(STRANGERS_MAX)), views: Debt::new() }
    }
}

/// `GET /socket`.
pub(crate) async fn socket(
    State(app): State<Arc<AppState>>,
    Extension(sockets): Extension<Arc<Sockets>>,
    ending: Option<Extension<Ending>>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, Refused> {
    let foreign = match &app.options.cors {
        Cors::Off => foreign_origin(&headers, &[]),
        Cors::Origins(listed) => foreign_origin(&headers, listed),
        Cors::Any => None,
    };
    if let Some(origin) = foreign {
        let message =
            format!("pages from {origin:?} may not open a socket; if they should, allow that origin (--cors)");
        return Err(Refused::new(StatusCode::FORBIDDEN, "origin_refused", message));
    }
    let upgrade = upgrade.map_err(|rejection| {
        let message = format!("this path is a WebSocket, and a proxy must pass the upgrade on: {rejection}");
        Refused::new(StatusCode::BAD_REQUEST, "not_websocket", message)
    })?;
    let upgrade = limited(upgrade, app.options.limits.body_bytes_max);
    let operator = OperatorSocket::admit(app, sockets, &headers);
    let ending = ending.map(|it| it.0).unwrap_or_default();
    Ok(upgrade.on_upgrade(move |socket| session::serve(socket, operator, ending)))
}

/// A socket's place among the subscribers, and its use of the time for views and of the bytes in transit.
struct Subscriber {
    app: Arc<AppState>,
    sockets: Arc<Sockets>,
    /// The update that has not been sent yet.
    unsent: Mutex<Option<Reserved>>,
    _permit: OwnedSemaphorePermit,
}

impl Account for Subscriber {
    fn charge_views(&self, spent: Duration) -> Option<Instant> {
        let until = self.app.states.is_full().then(|| Instant::now() + FULL_PAUSE);
        self.sockets.views.add(spent * TIME_SHARES).max(until)
    }

    fn hold_update(&self, bytes: usize) {
        let reserved = (bytes > 0).then(|| self.app.states.reserve(bytes));
        *self.unsent.lock().unwrap_or_else(PoisonError::into_inner) = reserved;
    }
}

/// The state of one socket on the operators' port.
struct OperatorSocket {
    app: Arc<AppState>,
    sockets: Arc<Sockets>,
    /// Whether the request for the socket had the header `Authorization`.
    has_header: bool,
    /// The highest role that the request for the socket has allowed.
    role_limit: Role,
    may_perform: bool,
    /// The page's key in request ids, once `hello` has arrived.
    key: u128,
    /// Held until `hello` arrives.
    stranger: Option<OwnedSemaphorePermit>,
    _counted: Counted,
}

fn busy(message: &str) -> SocketEnd {
    refusals::record("busy", message);
    SocketEnd::Error("busy", message.into())
}

fn unauthorized(why: &str) -> SocketEnd {
    refusals::record("unauthorized", why);
    SocketEnd::Error("unauthorized", why.into())
}

fn unsupported(why: &str) -> SocketEnd {
    SocketEnd::Error("unsupported", format!("{why}; use /perform and /follow instead"))
}

impl OperatorSocket {
    fn admit(app: Arc<AppState>, sockets: Arc<Sockets>, headers: &HeaderMap) -> Result<OperatorSocket, SocketEnd> {
        // Count the socket now: the connection's own permit ends with the response.
        let place = sockets.strangers.clone().try_acquire_owned().ok().zip(Counted::within(connections_allowed()));
        let (stranger, counted) = place.ok_or_else(|| busy("too many sockets are open; try again in a moment"))?;
        Ok(OperatorSocket {
            app,
            sockets,
            has_header: headers.contains_key(header::AUTHORIZATION),
            role_limit: role_limit(headers),
            may_perform: false,
            key: 0,
            stranger: Some(stranger),
            _counted: counted,
        })
    }

    /// Checks a token, and adopts its role.
    fn authorize(&mut self, token: Option<&str>) -> Result<(), SocketEnd> {
        let access = &self.app.options.access;
        // An application may allow every `GET`, and guard only `POST /perform`. It would not see a socket's calls.
        if matches!(access, Access::Application) {
            return Err(unsupported("the application controls access to this node"));
        }
        self.may_perform = match (access.role_of(token), token) {
            (Some(role), _) => role.min(self.role_limit) >= Role::Perform,
            (None, Some(_)) => return Err(unauthorized(&with_advice(access, UNKNOWN_TOKEN))),
            // The same holds for a proxy that adds the token.
            (None, None) if self.has_header => {
                return Err(unsupported("a socket takes its token from `hello`, not from the header Authorization"));
            }
            (None, None) => {
                return Err(unauthorized(&with_advice(access, "this server has tokens, and `hello` has no `token`")));
            }
        };
        Ok(())
    }
}

impl Visitor for OperatorSocket {
    const REFUSALS: (&'static str, &'static str) = ("bad_message", "too_slow");
    const TOKEN_BYTES_MAX: usize = TOKEN_BYTES_MAX;

    fn node(&self) -> &dyn JsonNode {
        &*self.app.node
    }

    fn limits(&self) -> (usize, usize) {
        (VIEWS_MAX, self.app.options.limits.body_bytes_max)
    }

    async fn sign_in(&mut self, greeting: Greeting) -> Result<Page, SocketEnd> {
        let Greeting { page, outbox, token, guest, sent, .. } = greeting;
        if outbox.is_some() {
            return Err(SocketEnd::bad_message(
                "this is the operators' port; an outbox needs the users' port (--users)",
            ));
        }
        if guest.is_some() {
            return Err(SocketEnd::bad_message(
                "this is the operators' port; guests connect to the users' port (--users)",
            ));
        }
        self.authorize(token.as_deref())?;
        drop(self.stranger.take());
        if self.app.node.users().is_none() {
            return Err(unsupported("this node has no socket"));
        }
        let permit = self.app.subscribers.clone().try_acquire_owned();
        let permit = permit.map_err(|_| busy("too many subscribers are connected; try again in a moment"))?;
        let app = self.app.clone();
        let sockets = self.sockets.clone();
        let account = Arc::new(Subscriber { app, sockets, unsent: Mutex::default(), _permit: permit });
        self.key = page_key(None, &page);
        let hello = Hello { key: self.key, principal: Principal::Operator, sent, source: 0, account };
        self.sockets.pages.open(hello).await.map_err(SocketEnd::unavailable)
    }

    async fn renew(&mut self, _: &mut Page, token: String) -> Result<(), SocketEnd> {
        self.authorize(Some(&token))
    }

    fn extend_welcome(&self, welcome: &mut Value) {
        welcome["requestPrefix"] = json!(format!("page:{:032x}:", self.key));
        welcome["generation"] = json!(self.app.node.status().generation);
        welcome["elapsed"] = json!(self.app.node.elapsed().map(|elapsed| elapsed.as_millis() as u64));
    }

    fn check_room(&self, room: &RoomName) -> Result<(), SocketEnd> {
        crate::context::scope::in_room(&*self.app.node, room)
            .map(drop)
            .map_err(|error| SocketEnd::bad_message(error.to_string()))
    }

    fn call(&mut self, page: &mut Page, call: Call, series: PageSeries) -> Option<String> {
        if self.may_perform {
            page.call_in(series, call);
            return None;
        }
        // An earlier copy may have taken effect with another token.
        let outcome = if call.again { "unknown" } else { "failed" };
        let message = "the token has the role read, but a call needs perform";
        let mut answer = json!({"number": call.number, "outcome": outcome, "code": "forbidden", "message": message});
        if series == PageSeries::Import {
            answer["import"] = true.into();
        }
        Some(json!({"type": "update", "answers": [answer]}).to_string())
    }
}
