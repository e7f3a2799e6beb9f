//! Reads JSON request bodies, with size and time limits.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use conflux::digits::too_long;
use conflux::text;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;

use crate::config::options::Limits;
use crate::protocol::json;
use crate::protocol::response::Refused;

/// Parses the body as `T`. `form` describes the expected fields in error messages.
pub(crate) async fn read<T: DeserializeOwned>(request: Request, limits: &Limits, form: &str) -> Result<T, Refused> {
    let bytes = read_bytes(request, limits).await?;
    let text = text::utf8(&bytes)
        .map_err(|error| Refused::bad("bad_json", format!("the body is not UTF-8, which JSON must be: {error}")))?;
    if let Some(number) = too_long(text) {
        let number = &number[..number.len().min(60)];
        let message =
            format!("the body has the number {number}: JSON readers lose its last digits, so write it in quotes");
        return Err(Refused::bad("bad_body", message));
    }
    // Two levels surround each argument: the call's object and its array of arguments.
    let reader = json::arguments(text, 2)
        .map_err(|error| Refused::bad("bad_json", format!("the body has a value that {error}")))?;
    json::whole(reader).map_err(|error| {
        let message = format!("the body is invalid: {error}; expected a JSON object with {form}");
        Refused::bad(if error.is_data() { "bad_body" } else { "bad_json" }, message)
    })
}

/// Returns a body that claims to be JSON.
pub(crate) async fn read_bytes(request: Request, limits: &Limits) -> Result<Bytes, Refused> {
    let (head, body) = request.into_parts();
    check_json(&head.headers)?;
    collect(&head.headers, body, limits).await
}

/// Requires a JSON content type. A cross-origin form needs no preflight, but cannot send this type.
fn check_json(headers: &HeaderMap) -> Result<(), Refused> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let essence = kind.split(';').next().unwrap_or_default().trim();
    if essence.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    let message = "the body must be JSON, with the header `Content-Type: application/json`";
    Err(Refused::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "not_json", message))
}

/// The maximum number of bytes drained from a rejected body.
const DISCARDED_MAX: usize = 64 << 20;

async fn discard(body: Body) {
    let mut parts = body.into_data_stream();
    let mut bytes = 0;
    while let Some(Ok(part)) = parts.next().await
        && bytes < DISCARDED_MAX
    {
        bytes += part.len();
    }
}

async fn collect(headers: &HeaderMap, body: Body, limits: &Limits) -> Result<Bytes, Refused> {
    let max = limits.body_bytes_max;
    let too_large = || {
        let message = format!("the body is longer than {max} bytes");
        Refused::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message).with("bytes_max", max)
    };
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if length.is_some_and(|length| length > max as u64) {
        // Drain the body: a client that is still sending may not read the response until it has finished.
        tokio::spawn(tokio::time::timeout(limits.body_time, discard(body)));
        return Err(too_large());
    }
    match tokio::time::timeout(limits.body_time, axum::body::to_bytes(body, max)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        // The only other cause is a closed connection, and then the response is never read.
        Ok(Err(_)) => Err(too_large()),
        Err(_) => {
            let message = format!("the body did not arrive within {:?}", limits.body_time);
            Err(Refused::new(StatusCode::REQUEST_TIMEOUT, "too_slow", message))
        }
    }
}
