//! Fetches and caches an issuer's keys, from a given address or by OpenID Connect discovery.
//!
//! One task for each issuer makes all requests. Sign-ins only wake it and watch the cache, so cancelling one has no
//! effect on the others.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use ureq::http::StatusCode;
use ureq::{Agent, Proxy};

use super::issuer::{DISCOVERY_PATH, IssuerHost, IssuerUrlError, JwtError};
use super::key::{self, VerificationKey};
use super::token::{TENANT, Token, shown};
use crate::tls::authorities::{blocking_client_config, explained};
use crate::users::options::SignInError;

const REFRESH_PAUSE: Duration = Duration::from_secs(600);
/// The delay before keys are fetched again after a failed fetch, in place of [`REFRESH_PAUSE`].
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// The minimum time between the starts of two fetches. Anyone can cause a fetch by inventing a `kid`.
const FETCH_PAUSE_MIN: Duration = Duration::from_secs(3);
/// The time allowed for both requests of a fetch together.
const FETCH_TIME: Duration = Duration::from_secs(4);
/// How long a sign-in waits for the issuer's keys. It must stay below the socket's 5 s limit for a sign-in.
const WAIT_TIME: Duration = Duration::from_millis(4500);
const DOCUMENT_BYTES_MAX: u64 = 256 << 10;

/// The published keys of one issuer. Its task starts with the first sign-in, and ends when this is dropped.
#[derive(Debug)]
pub(super) struct Discovery {
    shared: Arc<KeyFetcher>,
    task: Mutex<Option<JoinHandle<()>>>,
}

/// The part of a [`Discovery`] that sign-ins share with its task.
#[derive(Debug)]
struct KeyFetcher {
    issuer: String,
    /// The address of the keys, or else that of the discovery document.
    url: String,
    is_direct: bool,
    is_loopback: bool,
    cache: watch::Sender<Cache>,
    wanted: Notify,
}

#[derive(Clone, Debug, Default)]
struct Cache {
    keys: Arc<[VerificationKey]>,
    /// The number of the last fetch that began, from 1.
    begun: u64,
    /// The number of the last fetch that ended.
    ended: u64,
    /// Why the last finished fetch yielded no keys; `None` if it succeeded.
    error: Option<String>,
}

/// The reason why a fetch yielded no key set.
#[derive(Debug, thiserror::Error)]
enum KeyFetchError {
    #[error("{0}. If the issuer has no discovery, add the address of its keys as jwks=URL")]
    Discovery(#[from] KeyDiscoveryError),
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error("{} has no list `keys`", shown(url))]
    NoKeys { url: String },
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// The reason why discovery did not yield the address of the keys.
#[derive(Debug, thiserror::Error)]
enum KeyDiscoveryError {
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error("its discovery document has the `issuer` {}; the two must be exactly equal", shown(found))]
    OtherIssuer { found: Value },
    #[error("its discovery document has no `jwks_uri`")]
    NoAddress,
}

/// A failed request for a JSON document.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", shown(url))]
struct DocumentError {
    /// The URL, without its confidential parts.
    url: String,
    source: DocumentProblem,
}

/// The step at which a request for a JSON document failed.
#[derive(Debug, thiserror::Error)]
enum DocumentProblem {
    #[error(transparent)]
    Url(IssuerUrlError),
    #[error("{}", explained(source))]
    Request { source: Box<ureq::Error> },
    #[error("the status is {status}{}", redirect_note(*status))]
    Status { status: StatusCode },
    #[error(transparent)]
    Read(io::Error),
    #[error("the response is larger than {DOCUMENT_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the response is not UTF-8: {0}")]
    NotText(#[source] std::str::Utf8Error),
    #[error("the response is not JSON: {0}")]
    NotJson(#[source] serde_json::Error),
}

fn redirect_note(status: StatusCode) -> &'static str {
    if status.is_redirection() { ", and redirects are not followed" } else { "" }
}

impl Discovery {
    pub(super) fn new(issuer: &str, jwks: Option<&str>) -> Result<Discovery, JwtError> {
        let discovery = || format!("{}{DISCOVERY_PATH}", issuer.replace(TENANT, "common").trim_end_matches('/'));
        let url = jwks.map_or_else(discovery, str::to_owned);
        let endpoint = IssuerHost::parse(&url).map_err(|why| match jwks {
            Some(_) => JwtError(format!("the jwks of the issuer {issuer} is invalid: {why}")),
            None => {
                JwtError(format!("the issuer {issuer} is not a URL, so it needs jwks=URL or a key file (--issuer-key)"))
            }
        })?;
        let is_loopback = endpoint.is_loopback();
        if !endpoint.is_https && !is_loopback {
            return Err(JwtError(format!(
                "the keys of the issuer {issuer} could be replaced in transit; use https, or give them in a key file"
            )));
        }
        let cache = watch::Sender::new(Cache::default());
        let shared = KeyFetcher {
            issuer: issuer.to_owned(),
            url,
            is_direct: jwks.is_some(),
            is_loopback,
            cache,
            wanted: Notify::new(),
        };
        Ok(Discovery { shared: Arc::new(shared), task: Mutex::new(None) })
    }

    /// Checks the token's signature.
    ///
    /// A token with an unknown key is refused only after a fetch that began after this call. The browser does not retry
    /// a refused token, and an earlier fetch may have missed a new key.
    pub(super) async fn verify(&self, token: &Token<'_>) -> Result<(), SignInError> {
        let issuer = &self.shared.issuer;
        let deadline = Instant::now() + WAIT_TIME;
        if token.algorithm.starts_with("HS") {
            return Err(SignInError::Refused(format!(
                "the token's `alg` is {}, but only public keys are fetched from {issuer}; a shared secret for HS256 \
                 needs a key file",
                shown(&token.algorithm)
            )));
        }
        // Okta's organization server and Microsoft Graph issue access tokens that only they can verify.
        let refused = |why: &str| {
            SignInError::Refused(format!(
                "{why}. If it is an access token for the provider's own API, send the ID token"
            ))
        };
        self.ensure_task();
        let mut changes = self.shared.cache.subscribe();
        let mut cache = changes.borrow_and_update().clone();
        let begun = cache.begun;
        let ended = cache.ended;
        loop {
            let Err(mismatch) = key::verify(&cache.keys, token, issuer.contains(TENANT)) else { return Ok(()) };
            if !mismatch.may_be_new {
                return Err(refused(&mismatch.why));
            }
            match cache.error {
                Some(error) if cache.ended > ended => return Err(SignInError::Unavailable(error)),
                None if cache.ended > begun => return Err(refused(&mismatch.why)),
                _ => self.shared.wanted.notify_one(),
            }
            if timeout_at(deadline, changes.changed()).await.is_err() {
                return Err(SignInError::Unavailable(format!("the keys of {issuer} did not arrive in {WAIT_TIME:?}")));
            }
            cache = changes.borrow_and_update().clone();
        }
    }

    /// Starts the task, or starts it again if its runtime has shut down.
    fn ensure_task(&self) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            *task = Some(tokio::spawn(refresh(self.shared.clone())));
        }
    }
}

impl Drop for Discovery {
    fn drop(&mut self) {
        if let Some(task) = self.task.get_mut().unwrap_or_else(PoisonError::into_inner) {
            task.abort();
        }
    }
}

async fn refresh(shared: Arc<KeyFetcher>) {
    let mut pause = RETRY_PAUSE;
    loop {
        let _ = timeout(pause, shared.wanted.notified()).await;
        let began = Instant::now();
        let fetcher = shared.clone();
        // Waiting sign-ins are not woken, because they would ask for another fetch.
        shared.cache.send_if_modified(|cache| {
            cache.begun += 1;
            false
        });
        let fetched = spawn_blocking(move || fetcher.fetch()).await.unwrap_or_else(|error| Err(error.into()));
        let (keys, why) = match fetched {
            Ok((keys, skipped)) => {
                let why = keys.is_empty().then(|| format!("its key set was read, but {}", key::none_usable(&skipped)));
                (Some(keys), why)
            }
            Err(error) => (None, Some(error.to_string())),
        };
        let error = why.map(|why| format!("cannot get the keys of the issuer {}: {why}", shared.issuer));
        let previous = shared.cache.borrow().error.clone();
        match &error {
            Some(message) if error != previous => tracing::warn!("{message}"),
            None if previous.is_some() => tracing::info!("got the keys of the issuer {}", shared.issuer),
            _ => {}
        }
        pause = if error.is_some() { RETRY_PAUSE } else { REFRESH_PAUSE };
        shared.cache.send_modify(|cache| {
            cache.ended = cache.begun;
            cache.error = error;
            if let Some(keys) = keys {
                cache.keys = keys.into();
            }
        });
        sleep_until(began + FETCH_PAUSE_MIN).await;
    }
}

impl KeyFetcher {
    /// Returns the usable keys, and the reason for skipping each other key. Blocks for up to [`FETCH_TIME`].
    fn fetch(&self) -> Result<(Vec<VerificationKey>, Vec<String>), KeyFetchError> {
        let deadline = std::time::Instant::now() + FETCH_TIME;
        let url = &if self.is_direct { self.url.clone() } else { self.discover(deadline)? };
        let set = self.get(url, deadline)?;
        let set = set["keys"].as_array().ok_or_else(|| KeyFetchError::NoKeys { url: url.clone() })?;
        Ok(key::from_set(set, false))
    }

    /// Returns the address of the keys.
    fn discover(&self, deadline: std::time::Instant) -> Result<String, KeyDiscoveryError> {
        let document = self.get(&self.url, deadline)?;
        if document["issuer"].as_str() != Some(self.issuer.as_str()) {
            return Err(KeyDiscoveryError::OtherIssuer { found: document["issuer"].clone() });
        }
        Ok(document["jwks_uri"].as_str().ok_or(KeyDiscoveryError::NoAddress)?.to_owned())
    }

    fn get(&self, url: &str, deadline: std::time::Instant) -> Result<Value, DocumentError> {
        let failed = |source: DocumentProblem| DocumentError { url: conflux::address::shown(url), source };
        let endpoint = self.allowed(url).map_err(|error| failed(DocumentProblem::Url(error)))?;
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .tls_config(blocking_client_config())
            .proxy(if endpoint.is_loopback() { None } else { Proxy::try_from_env() })
            .timeout_global(Some(deadline.saturating_duration_since(std::time::Instant::now())))
            .user_agent(concat!("conflux/", env!("CARGO_PKG_VERSION")))
            .accept("application/json, application/jwk-set+json")
            .build();
        let response = config
            .new_agent()
            .get(url)
            .call()
            .map_err(|error| failed(DocumentProblem::Request { source: Box::new(error) }))?;
        let status = response.status();
        if status != StatusCode::OK {
            return Err(failed(DocumentProblem::Status { status }));
        }
        let mut reader = response.into_body().into_reader().take(DOCUMENT_BYTES_MAX + 1);
        let mut body = Vec::new();
        reader.read_to_end(&mut body).map_err(|error| failed(DocumentProblem::Read(error)))?;
        if reader.limit() == 0 {
            return Err(failed(DocumentProblem::TooLarge));
        }
        let json = conflux::text::utf8(&body).map_err(|error| failed(DocumentProblem::NotText(error)))?;
        conflux::plain_json::from_str(json).map_err(|error| failed(DocumentProblem::NotJson(error)))
    }

    /// Checks that a URL may be requested. A remote issuer must not direct plain requests to this machine's ports.
    fn allowed(&self, url: &str) -> Result<IssuerHost, IssuerUrlError> {
        let endpoint = IssuerHost::parse(url)?;
        if endpoint.is_https || (self.is_loopback && endpoint.is_loopback()) {
            Ok(endpoint)
        } else {
            Err(IssuerUrlError::NotHttps)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_needs_a_loopback_issuer_and_url() {
        let is_allowed = |issuer, url| Discovery::new(issuer, None).unwrap().shared.allowed(url).is_ok();
        assert!(is_allowed("https://login.example", "https://keys.example/jwks?policy=1"));
        assert!(is_allowed("http://localhost:1", "http://[::1]:2/jwks"));
        assert!(!is_allowed("https://login.example", "http://127.0.0.1:2/jwks"));
        for url in ["http://keys.example", "http://localhost.example", "http://localhost@keys.example", "/jwks"] {
            assert!(!is_allowed("http://localhost:1", url), "{url}");
        }
    }
}
