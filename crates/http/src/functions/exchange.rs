//! One HTTP request to `fetch`, and its response. Both bodies stream, each as fast as its receiver reads it.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header, request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use conflux::Caller;
use futures_util::future::OptionFuture;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::frame::FunctionsFrameKind;
use super::link::{Channel, FunctionsLink, Registration, WINDOW_BYTES};
use super::route_run::RouteRun;
use super::thrown::Thrown;
use crate::protocol::response::Refused;

/// The maximum number of requests and attempts at a time.
const CHANNELS_MAX: usize = 4096;

/// The time in which the client must send the next part of its body.
const BODY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The time in which `fetch` must take the next part of the body or, after the last one, return a response.
const ANSWER_TIME: Duration = Duration::from_secs(60);

/// The headers that describe one connection, and so are the node's own business.
const OF_CONNECTION: [&str; 4] = ["connection", "keep-alive", "transfer-encoding", "upgrade"];

/// The facts about a request that its sender cannot choose.
pub(crate) struct RequestOrigin<'a> {
    pub(crate) caller: Option<&'a Caller>,
    pub(crate) address: IpAddr,
    pub(crate) is_https: bool,
    /// Counts the request against the limits of its address while its body arrives.
    pub(crate) budget: Arc<dyn Send + Sync>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResponseHead {
    status: u16,
    /// Each character of a value stands for one byte.
    headers: Vec<(String, String)>,
    has_body: bool,
}

fn too_large(bytes_max: u64) -> Refused {
    let message = format!("the body has more than {bytes_max} bytes, which is the limit for this path");
    Refused::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
}

/// The reason why a request that has reached `fetch` gets no response from it.
enum NoResponse {
    /// The client has caused it.
    BadBody(Refused),
    TooSlow,
    /// The process has ended, or has sent an invalid head.
    Ended,
}

impl NoResponse {
    fn respond(self, run: &RouteRun) -> Response {
        let (status, code, message) = match self {
            NoResponse::BadBody(refused) => return run.end(refused.into_response(), None),
            NoResponse::TooSlow => {
                let message = format!("the server function gave no answer within {ANSWER_TIME:?}");
                (StatusCode::GATEWAY_TIMEOUT, "server_slow", message)
            }
            NoResponse::Ended => {
                (StatusCode::BAD_GATEWAY, "server_failed", "the server function ended without an answer".to_owned())
            }
        };
        let response = Refused::new(status, code, message.as_str()).into_response();
        run.end(response, Some(Thrown::without_stack(message)))
    }
}

fn bad_request(message: &str) -> Refused {
    Refused::new(StatusCode::BAD_REQUEST, "bad_request", message)
}

pub(super) async fn run(
    link: Arc<FunctionsLink>,
    request: Request,
    origin: RequestOrigin<'_>,
    prefix: &str,
    bytes_max: u64,
) -> Result<Response, Refused> {
    let (parts, body) = request.into_parts();
    if body.size_hint().lower() > bytes_max {
        return Err(too_large(bytes_max));
    }
    if link.load() >= CHANNELS_MAX {
        return Err(Refused::busy(format!("{CHANNELS_MAX} requests are in progress; try again in a moment")));
    }
    // A `Request` of these methods cannot have a body.
    let has_body = !body.is_end_stream() && !matches!(parts.method.as_str(), "GET" | "HEAD");
    let credit = has_body.then(|| Arc::new(Semaphore::new(WINDOW_BYTES)));
    let run = RouteRun::begin(link.node.clone(), prefix, &parts, origin.caller);
    let mut channel = link.open(FunctionsFrameKind::Head, describe(&parts, &origin, has_body)?, credit);
    // The task continues after the response, so that the connection can serve the next request.
    let mut upload = has_body.then(|| {
        let registration = channel.registration.clone();
        let budget = origin.budget;
        tokio::spawn(async move {
            let _budget = budget;
            send_body(&registration, body, bytes_max).await
        })
    });
    let mut thrown = None;
    let frame = loop {
        tokio::select! {
            biased;
            Some(sent) = OptionFuture::from(upload.as_mut()) => {
                upload = None;
                if let Ok(Err(why)) = sent {
                    return Ok(why.respond(&run));
                }
            }
            frame = channel.frames.recv() => match frame {
                Some(frame) if frame.kind == FunctionsFrameKind::Failure => {
                    thrown = Some(Thrown::of_payload(&frame.payload));
                }
                frame => break frame,
            },
            () = sleep(ANSWER_TIME), if upload.is_none() => return Ok(NoResponse::TooSlow.respond(&run)),
        }
    };
    let head = frame.and_then(|frame| conflux::plain_json::from_slice(&frame.payload).ok());
    Ok(match head.and_then(|head| respond(head, channel, parts.method == Method::HEAD, run.clone())) {
        Some(response) => run.end(response, thrown),
        None => NoResponse::Ended.respond(&run),
    })
}

/// Returns the JSON of a request's head.
fn describe(parts: &request::Parts, origin: &RequestOrigin<'_>, has_body: bool) -> Result<String, Refused> {
    // JavaScript would resolve these, and see another path than the one whose limits were applied.
    let is_dots =
        |segment: &str| segment.len() <= 6 && matches!(&*segment.to_ascii_lowercase().replace("%2e", "."), "." | "..");
    if parts.uri.path().contains('\\') || parts.uri.path().split('/').any(is_dots) {
        return Err(bad_request("the path must not contain a backslash, `.` or `..`"));
    }
    let host = parts.headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = host
        .filter(|host| !host.as_str().contains('@'))
        .ok_or_else(|| bad_request("the header Host is missing or invalid"))?;
    let scheme = if origin.is_https { "https" } else { "http" };
    let path = parts.uri.path_and_query().map_or("/", |it| it.as_str());
    let text = |value: &HeaderValue| String::from_iter(value.as_bytes().iter().copied().map(char::from));
    let headers = Vec::from_iter(parts.headers.iter().map(|(name, value)| (name.as_str(), text(value))));
    let head = (parts.method.as_str(), format!("{scheme}://{host}{path}"), headers, has_body, origin.address);
    let user = origin.caller.map(|caller| json!({"caller": caller.id(), "claims": caller.claims()}));
    Ok(serde_json::to_string(&(head, user)).expect("JSON can be written to memory"))
}

/// Passes a request's body on. Once JavaScript declines it, the rest is read and dropped.
async fn send_body(registration: &Registration, body: Body, bytes_max: u64) -> Result<(), NoResponse> {
    let Some(credit) = &registration.credit else { return Ok(()) };
    let mut parts = body.into_data_stream();
    let mut bytes = 0;
    let send = async {
        let stalled =
            |_| NoResponse::BadBody(Refused::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the body stopped arriving"));
        while let Some(part) = timeout(BODY_PAUSE_MAX, parts.next()).await.map_err(stalled)? {
            let mut part = part.map_err(|_| NoResponse::BadBody(bad_request("the body is incomplete")))?;
            bytes += part.len() as u64;
            if bytes > bytes_max {
                return Err(NoResponse::BadBody(too_large(bytes_max)));
            }
            while !part.is_empty() {
                let piece = part.split_to(part.len().min(WINDOW_BYTES / 4));
                let granted = timeout(ANSWER_TIME, credit.acquire_many(piece.len() as u32)).await;
                let Ok(granted) = granted.map_err(|_| NoResponse::TooSlow)? else { break };
                granted.forget();
                registration.send(FunctionsFrameKind::Data, piece);
            }
        }
        Ok(())
    };
    // A body that is cut off must not look complete.
    let sent = send.await;
    registration.send(if sent.is_ok() { FunctionsFrameKind::End } else { FunctionsFrameKind::Cancel }, Bytes::new());
    sent
}

/// Returns `None` if the head is invalid.
fn respond(head: ResponseHead, mut channel: Channel, is_head: bool, run: RouteRun) -> Option<Response> {
    let mut taken = 0;
    let length = head.headers.iter().find(|(name, _)| name == "content-length");
    // The server drops a body as soon as it has sent this many bytes, and does not wait for its end.
    let mut missing = length.and_then(|(_, length)| length.parse::<usize>().ok());
    channel.is_complete = !head.has_body || missing == Some(0);
    let parts = stream::poll_fn(move |context| {
        let channel = &mut channel;
        Poll::Ready(match ready!(channel.frames.poll_recv(context)) {
            Some(frame) if frame.kind == FunctionsFrameKind::Data => {
                missing = missing.map(|missing| missing.saturating_sub(frame.payload.len()));
                channel.is_complete = missing == Some(0);
                taken += frame.payload.len();
                if taken >= WINDOW_BYTES / 2 {
                    channel
                        .registration
                        .send(FunctionsFrameKind::Credit, (std::mem::take(&mut taken) as u32).to_le_bytes().to_vec());
                }
                Some(Ok(frame.payload))
            }
            Some(frame) if frame.kind == FunctionsFrameKind::End => {
                channel.is_complete = true;
                None
            }
            frame => {
                if let Some(frame) = frame
                    && frame.kind == FunctionsFrameKind::Failure
                {
                    run.report(Thrown::of_payload(&frame.payload));
                }
                Some(Err(io::Error::other("the server function's response broke off")))
            }
        })
    });
    let mut response = Response::new(match head.has_body {
        true => Body::from_stream(parts),
        // These describe a body that they do not have. The router would claim a length of 0 for an empty one.
        false if is_head || matches!(head.status, 204 | 304) => Body::from_stream(stream::empty::<io::Result<Bytes>>()),
        false => Body::empty(),
    });
    *response.status_mut() = StatusCode::from_u16(head.status).ok()?;
    for (name, value) in head.headers.iter().filter(|(name, _)| !OF_CONNECTION.contains(&&**name)) {
        let value = value.chars().map(|character| u8::try_from(character).ok()).collect::<Option<Vec<u8>>>()?;
        response.headers_mut().try_append(HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?).ok()?;
    }
    Some(response)
}
