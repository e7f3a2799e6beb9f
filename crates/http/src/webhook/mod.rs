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
mod excerpt;
mod reply;
mod secret;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use conflux::{EffectCall, EffectError};
use futures_core::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::webhook::endpoint::WebhookEndpoint;

pub use error::WebhookError;
pub use secret::WebhookSecret;

/// Reading a body ends this long before the attempt's timeout, so that the status is not lost with the attempt.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(50);

/// The receiver of one kind of effect. Clones share their connections.
///
/// It follows no redirect. For `https`, it obeys the variables `HTTPS_PROXY`, `NO_PROXY` and `SSL_CERT_FILE`.
/// Its errors show only the host and the port of the URL, even if a
/// response repeats more.
#[derive(Clone)]
pub struct Webhook(Arc<WebhookSender>);

/// The state that the clones of a [`Webhook`] share.
struct WebhookSender {
    endpoint: WebhookEndpoint,
    secret: WebhookSecret,
}

impl Webhook {
    /// Creates a webhook, without connecting. This needs no runtime. A user and password in the URL are sent as basic
    /// authentication.
    ///
    /// # Errors
    /// Fails unless `url` is a valid `http` or `https` URL.
    pub fn new(url: &str, secret: WebhookSecret) -> Result<Webhook, WebhookError> {
        Ok(Webhook(Arc::new(WebhookSender { endpoint: WebhookEndpoint::parse(url)?, secret })))
    }

    /// Posts `{"type", "id", "room", "data"}`, with [`EffectCall::key`] as the header `webhook-id`. The node limits the
    /// time of an attempt.
    ///
    /// For a 2xx status, the result is the response's JSON, which may be compressed or have a byte-order mark. It is
    /// null if the body is empty, or is not meant as JSON.
    ///
    /// # Errors
    /// The statuses 410 and 422 end the effect. So does a 2xx status with JSON that is incomplete, is invalid, exceeds
    /// 64 KiB, or nests more than 32 levels deep. Any other failure is retried, after `Retry-After` for 429 and 503. The
    /// error quotes up to 200 characters of the body.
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

impl WebhookSender {
    async fn send(&self, call: EffectCall) -> Result<Value, EffectError> {
        let kind = json!(call.kind());
        let id = json!(call.id());
        let room = json!(call.room().map(|room| &**room));
        let body = format!(r#"{{"type":{kind},"id":{id},"room":{room},"data":{}}}"#, call.arguments_json());
        let key = call.key();
        let own_seconds = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let timestamp = call.agreed_time_ms().map_or_else(own_seconds, |time_ms| time_ms / 1000).to_string();
        let signature = self.secret.sign(&key, &timestamp, &body);
        let headers = [("webhook-id", key), ("webhook-timestamp", timestamp), ("webhook-signature", signature)];
        let deadline = Instant::now() + call.time_left().saturating_sub(TIMEOUT_MARGIN);
        let reply = self.endpoint.post(&headers, body, deadline).await.map_err(EffectError::retry)?;
        if (200..300).contains(&reply.status()) {
            return match reply.result() {
                Ok(result) => Ok(result),
                Err(flaw) if reply.is_plain(flaw) => Ok(Value::Null),
                // The work is done, so the effect must not be repeated.
                Err(flaw) => Err(EffectError::unusable_result(format!("the body of the response {flaw}"))),
            };
        }
        let message = self.endpoint.describe(&reply);
        Err(match (reply.status(), reply.retry_after()) {
            (410 | 422, _) => EffectError::permanent(message),
            (429 | 503, Some(pause)) => EffectError::retry_after(message, pause),
            (300..400, _) => EffectError::retry(format!("{message}; redirects are not followed: use the final URL")),
            _ => EffectError::retry(message),
        })
    }
}
