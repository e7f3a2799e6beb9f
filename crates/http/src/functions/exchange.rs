//! One HTTP request to `fetch`, and its response. Both bodies stream, each as fast as its receiver reads it.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, StatusCode, header, request};
use axum::response::Response;
use bytes::Bytes;
use conflux::Caller;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::frame::Kind;
use super::link::{Channel, Link, WINDOW_BYTES};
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
pub(crate) struct Origin<'a> {
    pub(crate) caller: Option<&'a Caller>,
    pub(crate) address: IpAddr,
    pub(crate) is_https: bool,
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

fn too_slow() -> Refused {
    Refused::new(
        StatusCode::GATEWAY_TIMEOUT,
        "server_slow",
        format!("the server function gave no answer within {ANSWER_TIME:?}"),
    )
}

fn bad_request(message: &str) -> Refused {
    Refused::new(StatusCode::BAD_REQUEST, "bad_request", message)
}

pub(super) async fn run(
    link: Arc<Link>,
    request: Request,
    origin: Origin<'_>,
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
    let mut channel = link.open(Kind::Head, describe(&parts, &origin, has_body)?, credit.clone());
    // The set ends its task when the response has ended.
    let mut upload =
        JoinSet::from_iter(credit.map(|credit| send_body(channel.link.clone(), channel.id, body, credit, bytes_max)));
    let frame = loop {
        tokio::select! {
            biased;
            Some(Ok(sent)) = upload.join_next(), if !upload.is_empty() => sent?,
            frame = channel.frames.recv() => break frame,
            () = sleep(ANSWER_TIME), if upload.is_empty() => return Err(too_slow()),
        }
    };
    let head = frame.and_then(|frame| conflux::plain_json::from_slice(&frame.payload).ok());
    let failed =
        || Refused::new(StatusCode::BAD_GATEWAY, "server_failed", "the server function ended without an answer");
    head.and_then(|head| respond(head, channel, upload)).ok_or_else(failed)
}

/// Returns the JSON of a request's head.
fn describe(parts: &request::Parts, origin: &Origin<'_>, has_body: bool) -> Result<String, Refused> {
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
    let (scheme, path) =
        (if origin.is_https { "https" } else { "http" }, parts.uri.path_and_query().map_or("/", |it| it.as_str()));
    let text = |value: &HeaderValue| String::from_iter(value.as_bytes().iter().copied().map(char::from));
    let headers = Vec::from_iter(parts.headers.iter().map(|(name, value)| (name.as_str(), text(value))));
    let head = (parts.method.as_str(), format!("{scheme}://{host}{path}"), headers, has_body, origin.address);
    let user = origin.caller.map(|caller| json!({"caller": caller.id(), "claims": caller.claims()}));
    Ok(serde_json::to_string(&(head, user)).expect("JSON can be written to memory"))
}

async fn send_body(
    link: Arc<Link>,
    id: u32,
    body: Body,
    credit: Arc<Semaphore>,
    bytes_max: u64,
) -> Result<(), Refused> {
    let (mut parts, mut bytes) = (body.into_data_stream(), 0);
    let send = async {
        let stalled = |_| Refused::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the body stopped arriving");
        while let Some(part) = timeout(BODY_PAUSE_MAX, parts.next()).await.map_err(stalled)? {
            let mut part = part.map_err(|_| bad_request("the body is incomplete"))?;
            bytes += part.len() as u64;
            if bytes > bytes_max {
                return Err(too_large(bytes_max));
            }
            while !part.is_empty() {
                let piece = part.split_to(part.len().min(WINDOW_BYTES / 4));
                let granted = timeout(ANSWER_TIME, credit.acquire_many(piece.len() as u32)).await;
                granted.ok().and_then(Result::ok).ok_or_else(too_slow)?.forget();
                link.send(Kind::Data, id, piece);
            }
        }
        Ok(())
    };
    // A body that is cut off must not look complete.
    let sent = send.await;
    link.send(if sent.is_ok() { Kind::End } else { Kind::Cancel }, id, Bytes::new());
    sent
}

/// Returns `None` if the head is invalid.
fn respond(head: ResponseHead, mut channel: Channel, upload: JoinSet<Result<(), Refused>>) -> Option<Response> {
    let mut taken = 0;
    channel.is_complete = !head.has_body;
    let parts = stream::poll_fn(move |context| {
        let (_upload, channel) = (&upload, &mut channel);
        Poll::Ready(match ready!(channel.frames.poll_recv(context)) {
            Some(frame) if frame.kind == Kind::Data => {
                taken += frame.payload.len();
                if taken >= WINDOW_BYTES / 2 {
                    channel.link.send(
                        Kind::Credit,
                        channel.id,
                        (std::mem::take(&mut taken) as u32).to_le_bytes().to_vec(),
                    );
                }
                Some(Ok(frame.payload))
            }
            Some(frame) if frame.kind == Kind::End => {
                channel.is_complete = true;
                None
            }
            _ => Some(Err(io::Error::other("the server function's response broke off"))),
        })
    });
    let mut response = Response::new(if head.has_body { Body::from_stream(parts) } else { Body::empty() });
    *response.status_mut() = StatusCode::from_u16(head.status).ok()?;
    for (name, value) in head.headers.iter().filter(|(name, _)| !OF_CONNECTION.contains(&&**name)) {
        let value = value.chars().map(|character| u8::try_from(character).ok()).collect::<Option<Vec<u8>>>()?;
        response.headers_mut().try_append(HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?).ok()?;
    }
    Some(response)
}
