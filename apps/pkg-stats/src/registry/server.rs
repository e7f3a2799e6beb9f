//! One server of a registry, with its concurrency limit and requested pauses.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;
use ureq::Proxy;

use crate::npm_config::Endpoint;

/// The maximum number of concurrent requests per node.
const REQUESTS_MAX: usize = 4;

/// A failed request.
#[derive(Debug)]
pub(crate) struct Trouble {
    pub(crate) why: String,
    /// The pause that the server requested.
    pub(crate) pause: Duration,
    /// Whether the server refused this particular request and may accept others.
    pub(crate) is_refusal: bool,
}

impl From<String> for Trouble {
    fn from(why: String) -> Trouble {
        Trouble { why, pause: Duration::ZERO, is_refusal: false }
    }
}

pub(super) struct Server {
    /// Without a trailing slash.
    pub(super) address: String,
    pub(super) authorization: Option<String>,
    pub(super) proxy: Option<Proxy>,
    places: Semaphore,
    paused_until: Mutex<Option<Instant>>,
}

impl Server {
    pub(super) fn new(Endpoint { address, authorization, proxy }: &Endpoint) -> Result<Server, String> {
        // The proxy's address may contain a password, so keep it out of the error.
        let proxy = proxy.as_deref().map(Proxy::new).transpose();
        Ok(Server {
            address: address.clone(),
            authorization: authorization.clone(),
            proxy: proxy.map_err(|_| format!("the proxy for {address} is invalid: write it as http://HOST:PORT"))?,
            places: Semaphore::new(REQUESTS_MAX),
            paused_until: Mutex::default(),
        })
    }

    /// Waits for a permit and sends the request, unless the server has requested a pause.
    pub(super) async fn ask<T>(&self, request: impl Future<Output = Result<T, Trouble>>) -> Result<T, Trouble> {
        let _place = self.places.acquire().await.expect("it is never closed");
        let paused_until = *self.paused_until.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(left) = paused_until.and_then(|until| until.checked_duration_since(Instant::now())) {
            return Err(Trouble { why: "it asked for a pause".into(), pause: left, is_refusal: false });
        }
        let answer = request.await;
        if let Err(Trouble { pause, .. }) = &answer
            && !pause.is_zero()
        {
            *self.paused_until.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now().checked_add(*pause);
        }
        answer
    }
}
