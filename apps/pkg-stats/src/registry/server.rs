//! One server of a registry, with the limits that it asks for.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use ureq::Proxy;

use crate::npm_config::Endpoint;

/// Requests at once, of one node.
const REQUESTS_MAX: usize = 4;

/// Why something could not be had.
#[derive(Debug)]
pub(crate) struct Trouble {
    pub(crate) why: String,
    /// The server wants to be left alone for so long.
    pub(crate) pause: Duration,
    /// The server refuses this request, and may answer others.
    pub(crate) is_refusal: bool,
}

impl From<String> for Trouble {
    fn from(why: String) -> Trouble {
        Trouble { why, pause: Duration::ZERO, is_refusal: false }
    }
}

pub(super) struct Server {
    /// Without a slash at the end.
    pub(super) address: String,
    pub(super) authorization: Option<String>,
    pub(super) proxy: Option<Proxy>,
    places: Semaphore,
    paused_until: Mutex<Option<Instant>>,
}

impl Server {
    pub(super) fn new(Endpoint { address, authorization, proxy }: &Endpoint) -> Result<Server, String> {
        // The proxy's address may hold a password.
        let proxy = proxy.as_deref().map(Proxy::new).transpose();
        Ok(Server {
            address: address.clone(),
            authorization: authorization.clone(),
            proxy: proxy.map_err(|_| format!("the proxy for {address} is invalid: write it as http://HOST:PORT"))?,
            places: Semaphore::new(REQUESTS_MAX),
            paused_until: Mutex::default(),
        })
    }

    /// Asks when there is a place for it, unless the server has asked for a pause meanwhile.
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
