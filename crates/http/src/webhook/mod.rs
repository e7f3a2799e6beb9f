//! Runs effects as signed POST requests, in the format of [Standard Webhooks](https://www.standardwebhooks.com).
//!
//! ```
//! use conflux::{Container, NodeBuilder};
//! use conflux_http::webhook::{Webhook, WebhookError, WebhookSecret};
//!
//! fn with_mail<C: Container>(builder: NodeBuilder<C>, secret: &str) -> Result<NodeBuilder<C>, WebhookError> {
//!     let webhook = Webhook::new("https://mail.example/hook", WebhookSecret::parse(secret)?)?;
//!     Ok(builder.effect("mail", move |call| webhook.send(call)))
//! }
//! ```

mod endpoint;
mod error;
mod secret;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use axum::http::{HeaderMap, header};
use conflux::{EffectCall, EffectError};
use futures_core::future::BoxFuture;
use serde_json::{Value, json};

use crate::protocol::json::nesting;
use crate::webhook::endpoint::Endpoint;

pub use error::WebhookError;
pub use secret::WebhookSecret;

/// The maximum depth of a result. It leaves room for the call, the action and the state that enclose the result.
const RESULT_NESTING_MAX: usize = 32;

/// The maximum number of characters that a final error quotes from the response.
const EXCERPT_CHARS_MAX: usize = 200;

/// The receiver of one kind of effect. Clones share their connections.
///
/// It follows no redirect and uses no proxy. Its errors show at most the host and the port of the URL, unless a
/// response with the status 410 or 422 repeats more.
#[derive(Clone)]
pub struct Webhook(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    secret: WebhookSecret,
    /// Whether a dropped result was logged.
    has_warned: AtomicBool,
}

impl Webhook {
    /// Creates a webhook, without connecting. This needs no runtime. A user and password in the URL are sent as basic
    /// authentication.
    ///
    /// # Errors
    /// Fails unless `url` is a valid `http` or `https` URL.
    pub fn new(url: &str, secret: WebhookSecret) -> Result<Webhook, WebhookError> {
        Ok(Webhook(Arc::new(Shared { endpoint: Endpoint::parse(url)?, secret, has_warned: AtomicBool::new(false) })))
    }

    /// Posts `{"type", "id", "room", "data"}`, with [`EffectCall::key`] as the header `webhook-id`. The node limits the
    /// time of an attempt.
    ///
    /// For a 2xx status, the result is the response's JSON. It is null if the body is not JSON, exceeds 64 KiB, or
    /// nests more than 32 levels deep.
    ///
    /// # Errors
    /// The statuses 410 and 422 end the effect, with up to 200 characters of the body in the error. Any other failure
    /// is retried, after `Retry-After` for 429 and 503.
    pub fn send(&self, call: EffectCall) -> BoxFuture<'static, Result<Value, EffectError>> {
        let shared = self.0.clone();
        Box::pin(async move { shared.send(call).await })
    }
}

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Webhook").field("receiver", &self.0.endpoint.shown()).finish_non_exhaustive()
    }
}

impl Shared {
    async fn send(&self, call: EffectCall) -> Result<Value, EffectError> {
        let (kind, id, room) = (json!(call.kind()), json!(call.id()), json!(call.room().map(|room| &**room)));
        let body = format!(r#"{{"type":{kind},"id":{id},"room":{room},"data":{}}}"#, call.arguments_json());
        let (key, timestamp) = (call.key(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string());
        let signature = self.secret.sign(&key, &timestamp, &body);
        let headers = [("webhook-id", key), ("webhook-timestamp", timestamp), ("webhook-signature", signature)];
        let (head, body) = self.endpoint.post(&headers, body).await.map_err(EffectError::retry)?;
        if head.status.is_success() {
            // The effect has happened, so an unusable body must neither repeat it nor fail it.
            return Ok(result_of(body.as_deref()).unwrap_or_else(|why| {
                if !self.has_warned.swap(true, Ordering::Relaxed) {
                    tracing::warn!("a response to the effect {kind} {why}, so its result is null (logged only once)");
                }
                Value::Null
            }));
        }
        // Only a deliberate refusal is quoted, because error pages often repeat the URL.
        let message = format!("the receiver answered {}", head.status.as_u16());
        Err(match (head.status.as_u16(), retry_after(&head.headers)) {
            (410 | 422, _) => EffectError::permanent(with_excerpt(message, body.as_deref().unwrap_or_default())),
            (429 | 503, Some(pause)) => EffectError::retry_after(message, pause),
            (300..400, _) => {
                EffectError::retry(format!("{message}, and redirects are not followed: use the final URL"))
            }
            _ => EffectError::retry(message),
        })
    }
}

/// Returns the JSON of a response's body, or null if it is not JSON. The error says why the body must not be used.
fn result_of(body: Option<&[u8]>) -> Result<Value, &'static str> {
    let Ok(text) = std::str::from_utf8(body.ok_or("exceeds 64 KiB")?) else { return Ok(Value::Null) };
    if nesting(text.as_bytes()) > RESULT_NESTING_MAX {
        return Err("nests more than 32 levels deep");
    }
    Ok(conflux::plain_json::from_str(text).unwrap_or_default())
}

/// Appends the start of a response's body to `message`, on one line.
fn with_excerpt(message: String, body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let words = text.split(|it: char| it.is_whitespace() || it.is_control()).filter(|word| !word.is_empty());
    let excerpt: String = words.collect::<Vec<_>>().join(" ").chars().take(EXCERPT_CHARS_MAX).collect();
    if excerpt.is_empty() { message } else { format!("{message}: {excerpt}") }
}

/// Parses the header `Retry-After`: a number of seconds, or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until_date)
}
