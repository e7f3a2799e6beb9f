//! `POST /conflux/query` and `POST /conflux/perform`, through which a program without a socket acts as one user.
//!
//! A request counts against its user and against one address. That is the sender's address, unless the sender shows the
//! [`WebKey`](super::WebKey). Nothing here holds a user's budget, because that would count as one of the user's sockets.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use conflux::SkipReason;
use conflux::pages::single::{self, SingleError, SingleRequest};
use conflux::{Caller, RoomName};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::config::options::Limits;
use crate::context::body;
use crate::protocol::refusals;
use crate::protocol::response::{self, Refused};
use crate::socket::messages::{LONG_NAME, NAME_BYTES_MAX};
use crate::socket::session::BYTES_PER_MESSAGE;
use crate::users::limits::Budget;
use crate::users::routes::{self, Credentials, NEEDS_KEY, parsed_address, unauthorized};
use crate::users::socket::{FIRST_CALL_COST, NEW_ROOM_COST, Port, RequestAccount};

/// Precedes each request id. Without it, a user could choose the ids of another user's page or client.
const REQUEST_ID_PREFIX: &str = "web:";
const REQUEST_ID_BYTES_MAX: usize = 128;

#[derive(Clone, Copy)]
pub(super) enum Verb {
    Query,
    Perform,
}

impl Verb {
    pub(super) fn of_path(path: &str) -> Option<Verb> {
        match path {
            "/conflux/query" => Some(Verb::Query),
            "/conflux/perform" => Some(Verb::Perform),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueryBody {
    view: String,
    #[serde(default)]
    args: Vec<Value>,
    room: Option<String>,
    address: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PerformBody {
    method: String,
    #[serde(default)]
    args: Vec<Value>,
    room: Option<String>,
    request_id: Option<String>,
    address: Option<String>,
}

/// The checked body of either route.
struct Asked {
    verb: Verb,
    name: String,
    args: Vec<Value>,
    room: Option<RoomName>,
    request_id: Option<String>,
    address: Option<IpAddr>,
    /// The number of messages that the body counts as.
    cost: u32,
}

/// The address that a request counts against, and its budget. The request counts like a socket while it holds that budget.
type Payer = (IpAddr, Arc<Budget>);

/// Answers a request.
pub(super) async fn respond(port: Arc<Port>, verb: Verb, request: Request) -> Result<Response, Response> {
    if request.method() != Method::POST {
        let refused = Refused::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", "this path takes only POST");
        return Err(([(header::ALLOW, "POST")], refused).into_response());
    }
    let sender = port.options.trusted_proxies.address_of(routes::peer_of(&request), request.headers());
    let credentials = Credentials::of(request.headers());
    let has_key = routes::has_key(&port, request.headers(), sender).map_err(IntoResponse::into_response)?;

    // A stranger is admitted before the body is read.
    let mut payer: Option<Payer> = if has_key { None } else { Some((sender, routes::admit_address(&port, sender)?)) };
    let asked =
        read(verb, request, port.options.limits.message_bytes_max).await.map_err(IntoResponse::into_response)?;
    match asked.address {
        Some(_) if !has_key => return Err(unauthorized(NEEDS_KEY).into_response()),
        Some(address) => payer = Some((address, routes::admit_address(&port, address)?)),
        // Anyone can be any number of guests, so some address always pays for a guest.
        None if has_key && !matches!(credentials, Some(Credentials::Token(_))) => {
            payer = Some((sender, routes::admit_address(&port, sender)?))
        }
        None => {}
    }

    let caller = signed_in(&port, credentials, payer.as_ref().map(|(_, budget)| &**budget)).await?;
    charge(&port, &caller, payer.as_ref(), &asked).await?;
    if let Some(why) = port.node.users().and_then(|users| users.obstacle()) {
        refusals::record("user_unavailable", &why);
        return Err(error_response(verb, SingleError::Unavailable));
    }

    // The task continues if the sender hangs up, so that this neither spares the cost of a failure nor frees a place.
    let answer = tokio::spawn(async move {
        let address = payer.as_ref().map(|(address, _)| *address);
        let answer = answer(port, caller, address, asked).await;
        drop(payer);
        answer
    });
    match answer.await.unwrap_or(Err(SingleError::Unknown)) {
        Ok(json) => Ok(response::written(StatusCode::OK, json.into())),
        Err(error) => Err(error_response(verb, error)),
    }
}

async fn read(verb: Verb, request: Request, bytes_max: usize) -> Result<Asked, Refused> {
    let limits = Limits { body_bytes_max: bytes_max, ..Limits::default() };
    let bytes = body::read_bytes(request, &limits).await?;
    parse(verb, &bytes)
}

fn parse(verb: Verb, bytes: &[u8]) -> Result<Asked, Refused> {
    let PerformBody { method: name, args, room, request_id, address } = match verb {
        Verb::Perform => fields(bytes, "`method`, and optionally `args`, `room`, `request_id` and `address`")?,
        Verb::Query => {
            let QueryBody { view, args, room, address } =
                fields(bytes, "`view`, and optionally `args`, `room` and `address`")?;
            PerformBody { method: view, args, room, request_id: None, address }
        }
    };
    if name.len() > NAME_BYTES_MAX {
        return Err(Refused::bad("bad_body", LONG_NAME));
    }
    if request_id.as_ref().is_some_and(|id| !(1..=REQUEST_ID_BYTES_MAX).contains(&id.len())) {
        return Err(Refused::bad("bad_body", format!("`request_id` must have 1 to {REQUEST_ID_BYTES_MAX} bytes")));
    }
    let room = room.as_deref().map(RoomName::new).transpose();
    let room = room.map_err(|error| Refused::bad("bad_room", error.to_string()))?;
    let address = address.as_deref().map(parsed_address);
    let request_id = request_id.map(|id| format!("{REQUEST_ID_PREFIX}{id}"));
    let cost = 1 + (bytes.len() / BYTES_PER_MESSAGE) as u32;
    Ok(Asked { verb, name, args, room, request_id, address: address.transpose()?, cost })
}

/// Parses a body with the limits of a socket's message. `form` describes its fields.
fn fields<T: DeserializeOwned>(bytes: &[u8], form: &str) -> Result<T, Refused> {
    conflux::plain_json::from_slice(bytes).map_err(|error| {
        let why = String::from_iter(error.to_string().chars().take(200));
        let message = format!("the body is invalid: {why}; expected a JSON object with {form}");
        Refused::bad(if error.is_data() { "bad_body" } else { "bad_json" }, message)
    })
}

async fn signed_in(
    port: &Port,
    credentials: Option<Credentials>,
    address: Option<&Budget>,
) -> Result<Caller, Response> {
    let Some(credentials) = credentials else {
        return Err(unauthorized("send the header `Authorization: Bearer TOKEN`, or `Guest SECRET`").into_response());
    };
    credentials.verify(port, address).await?.map_err(|why| {
        refusals::record("user_sign_in", &why);
        let why = if port.options.reveals_errors { &why } else { "the node's log has the reason" };
        unauthorized(&format!("the user could not be signed in; {why}")).into_response()
    })
}

/// Charges the user and the address as for the same message on a socket. Fails if the user is in debt.
async fn charge(port: &Port, caller: &Caller, payer: Option<&Payer>, asked: &Asked) -> Result<(), Response> {
    let charge_user = |messages| port.quotas.of_user(caller.id()).charge(messages);
    let charge_address = |messages| payer.map(|(_, budget)| budget.charge(messages));
    // A refused request costs nothing, as for an address.
    if charge_user(0).is_some() {
        return Err(routes::too_many("this user has sent too much", ""));
    }
    charge_user(asked.cost);
    // The admission has paid for one message.
    charge_address(asked.cost - 1 + u32::from(asked.request_id.is_some()) * FIRST_CALL_COST);
    if let (Verb::Perform, Some(users), Some(room)) = (asked.verb, port.node.users(), &asked.room)
        && users.is_new_room(room).await
    {
        charge_user(NEW_ROOM_COST);
        charge_address(NEW_ROOM_COST);
    }
    Ok(())
}

/// Returns the JSON of a successful answer.
async fn answer(port: Arc<Port>, caller: Caller, address: Option<IpAddr>, asked: Asked) -> Result<String, SingleError> {
    let Asked { verb, name, args, room, request_id, .. } = asked;
    let account = Arc::new(RequestAccount { port: port.clone(), address, user: caller.clone() });
    let request = SingleRequest { caller, room, name, args };
    match verb {
        Verb::Query => {
            let run = port.pages.query(request.into_query(), account).await.map_err(|_| SingleError::Unavailable)?;
            Ok(format!(r#"{{"value":{}}}"#, single::value_of(run, port.options.reveals_errors)?))
        }
        Verb::Perform => {
            let result = request.perform(port.node.clone(), request_id, account).await?;
            Ok(result.map_or_else(|| json!({}), |result| json!({"result": result})).to_string())
        }
    }
}

fn error_response(verb: Verb, error: SingleError) -> Response {
    let refused = match (error, verb) {
        (SingleError::Rejected(error), _) => return response::value(StatusCode::CONFLICT, &json!({"error": error})),
        (SingleError::Failed(error), _) => {
            return response::value(StatusCode::INTERNAL_SERVER_ERROR, &json!({"error": error}));
        }
        (_, Verb::Query) => Refused::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "unavailable",
            "this node cannot run the query now: ask another one",
        ),
        (SingleError::Unavailable, _) => Refused::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "never_proposed",
            "the call was not performed: ask another node",
        ),
        (SingleError::Held(hold), _) => {
            let message = format!(
                "an operator holds a room that the call needs (hold {hold}): perform it again once that is released"
            );
            Refused::new(StatusCode::SERVICE_UNAVAILABLE, "never_proposed", message)
                .with("reason", "held")
                .with("hold", hold)
        }
        (SingleError::Overloaded, _) => {
            Refused::new(StatusCode::SERVICE_UNAVAILABLE, "never_proposed", SkipReason::Overloaded.to_string())
                .with("reason", "overloaded")
        }
        (SingleError::Conflict, _) => Refused::new(
            StatusCode::CONFLICT,
            "conflict",
            "the request id was used for another call: choose ids that are unique",
        ),
        (SingleError::Unknown, _) => {
            let message = "the call has no answer, and may still take effect: repeat it with the same request id";
            Refused::new(StatusCode::GATEWAY_TIMEOUT, "unknown", message)
        }
        (SingleError::Forgotten, _) => Refused::new(
            StatusCode::GONE,
            "forgotten",
            "the request id was used before, and its outcome is no longer known",
        ),
    };
    refused.into_response()
}

/// Fuzzing hook: parses the body of both routes, and returns whether either accepts it.
#[must_use]
pub fn fuzz_request(body: &[u8]) -> bool {
    parse(Verb::Query, body).is_ok() | parse(Verb::Perform, body).is_ok()
}
