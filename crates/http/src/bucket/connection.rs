//! Signs requests to S3, sends them, and repeats them after transient failures.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use axum::http::{Request, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use conflux::keep::{BucketError, OBJECT_BYTES_MAX};
use jiff::Timestamp;
use md5::{Digest, Md5};
use rusty_s3::Method;
use ureq::{Agent, Proxy};

use crate::bucket::refusal::S3Refusal;
use crate::bucket::settings::S3Settings;
use crate::bucket::xml::Document;
use crate::tls::authorities::{blocking_client_config, explained};

/// The number of attempts for each request, and the longest pause after the first one. The pause doubles.
const ATTEMPTS: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A download is tried for 25 to 50 s, because its failure ends a whole restore.
const DOWNLOAD_ATTEMPTS: u32 = 9;

/// An attempt ends if it cannot connect, send or receive anything for this long.
pub(super) const STALL_TIME: Duration = Duration::from_secs(10);

/// It also ends after this time, in which a very slow link transfers the largest objects.
const ATTEMPT_TIME: Duration = Duration::from_secs(320);

/// The lifetime of a signature. S3 checks it when a request begins.
const SIGNATURE_SECONDS: u64 = 900;

/// A difference between the clocks is corrected from this many seconds on.
const SKEW_MIN_S: i64 = 30;

/// The number of downloads or deletions that run at once.
pub(super) const CONCURRENCY: usize = 16;

/// The size limit of a list or an error.
const XML_BYTES_MAX: u64 = 8 << 20;

/// A request to S3. All of them are idempotent.
#[derive(Clone, Copy)]
pub(super) enum Operation<'a> {
    Upload { key: &'a str, bytes: &'a [u8] },
    Download { key: &'a str },
    Delete { key: &'a str, version: Option<&'a str> },
    List { query: &'a BTreeMap<&'static str, String> },
}

impl Operation<'_> {
    fn verb(self) -> &'static str {
        match self {
            Operation::Upload { .. } => "upload",
            Operation::Download { .. } => "download",
            Operation::Delete { version: None, .. } => "delete",
            Operation::Delete { version: Some(_), .. } => "erase the version that the bucket keeps of a deleted object",
            Operation::List { .. } => "list",
        }
    }
}

/// An attempt that got no complete answer. It has neither `Debug` nor a source, which could show the signature.
struct S3AttemptError {
    error: ureq::Error,
    /// The query of the request's address. It has the signature, so no message may quote it.
    query: String,
}

impl fmt::Display for S3AttemptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&explained(&self.error).replace(self.query.as_str(), ""))
    }
}

/// The HTTP client for one bucket.
pub(super) struct S3Connection {
    pub(super) settings: S3Settings,
    agent: Agent,
    /// How far the server's clock is ahead of this machine's, in seconds.
    skew_s: AtomicI64,
}

impl S3Connection {
    pub(super) fn new(settings: S3Settings, stall_time: Duration) -> S3Connection {
        let is_loopback = matches!(settings.bucket.base_url().host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .tls_config(blocking_client_config())
            .proxy(if is_loopback { None } else { Proxy::try_from_env() })
            .max_idle_connections(CONCURRENCY)
            .max_idle_connections_per_host(CONCURRENCY)
            .timeout_resolve(Some(stall_time))
            .timeout_connect(Some(stall_time))
            .timeout_per_read(Some(stall_time))
            .timeout_per_write(Some(stall_time))
            .timeout_global(Some(ATTEMPT_TIME))
            .user_agent(concat!("conflux/", env!("CARGO_PKG_VERSION")));
        S3Connection { settings, agent: config.build().new_agent(), skew_s: AtomicI64::new(0) }
    }

    /// Makes a request, and repeats it after a transient failure. Returns `None` if the object does not exist.
    pub(super) fn request(&self, operation: Operation<'_>) -> Result<Option<Response<Vec<u8>>>, BucketError> {
        let attempts = if matches!(operation, Operation::Download { .. }) { DOWNLOAD_ATTEMPTS } else { ATTEMPTS };
        let mut attempt = 1;
        loop {
            let skew_s = self.skew_s.load(Ordering::Relaxed);
            let (problem, may_retry) = match self.attempt(operation, skew_s) {
                Ok(response) if is_success(operation, &response) => return Ok(Some(response)),
                Ok(response) => {
                    let refusal = S3Refusal::of(&response);
                    if refusal.is_about_a_missing_object() && !matches!(operation, Operation::Upload { .. }) {
                        return Ok(None);
                    }
                    // A concurrent request may have corrected the clock already.
                    let was_skewed = refusal.may_be_about_the_time()
                        && (self.correct_clock(&response) || self.skew_s.load(Ordering::Relaxed).abs_diff(skew_s) > 1);
                    (refusal.describe(&self.settings.bucket), was_skewed || refusal.is_transient())
                }
                Err(error) => (error.to_string(), true),
            };
            if !may_retry || attempt == attempts {
                let host = self.settings.bucket.base_url().host_str().unwrap_or_default();
                return Err(BucketError(format!("cannot {} at {host}: {problem}", operation.verb())));
            }
            std::thread::sleep((RETRY_PAUSE * (1 << (attempt - 1))).mul_f64(rand::random_range(0.5..1.0)));
            attempt += 1;
        }
    }

    fn attempt(&self, operation: Operation<'_>, skew_s: i64) -> Result<Response<Vec<u8>>, S3AttemptError> {
        // A bucket with Object Lock demands a checksum, and this is the only kind that all providers accept.
        let checksum = match operation {
            Operation::Upload { bytes, .. } => Some(STANDARD.encode(Md5::digest(bytes))),
            _ => None,
        };
        let (method, url) = self.sign(operation, checksum.as_deref(), skew_s);
        let send = || {
            let request = Request::builder().method(method.to_str()).uri(&url);
            let response = match (operation, &checksum) {
                (Operation::Upload { bytes, .. }, Some(checksum)) => {
                    self.agent.run(request.header("content-md5", checksum).body(bytes)?)
                }
                _ => self.agent.run(request.body(())?),
            };
            let (head, mut body) = response?.into_parts();
            let bytes_max =
                if matches!(operation, Operation::Download { .. }) { OBJECT_BYTES_MAX } else { XML_BYTES_MAX };
            Ok::<_, ureq::Error>(Response::from_parts(head, body.with_config().limit(bytes_max).read_to_vec()?))
        };
        let query = url.split_once('?').map_or("?", |(_, query)| query);
        send().map_err(|error| S3AttemptError { error, query: query.to_owned() })
    }

    /// Returns the method of a request, and its address with a signature.
    fn sign(&self, operation: Operation<'_>, checksum: Option<&str>, skew_s: i64) -> (Method, String) {
        let S3Settings { bucket, credentials, .. } = &self.settings;
        // The signature needs the parameters in the order of their names.
        let (method, key, query) = match operation {
            Operation::Upload { key, .. } => (Method::Put, key, Vec::new()),
            Operation::Download { key } => (Method::Get, key, Vec::new()),
            Operation::Delete { key, version } => {
                (Method::Delete, key, Vec::from_iter(version.map(|id| ("versionId", id))))
            }
            Operation::List { query } => {
                (Method::Get, "", Vec::from_iter(query.iter().map(|(name, value)| (*name, &**value))))
            }
        };
        // A server refuses a signature from its future, so this one is dated a little earlier.
        let time = Timestamp::from_second(Timestamp::now().as_second() + skew_s - 2 * SKEW_MIN_S);
        let url = rusty_s3::signing::sign(
            &time.unwrap_or_else(|_| Timestamp::now()),
            method,
            if key.is_empty() { bucket.base_url().clone() } else { bucket.object_url(key) },
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            bucket.region(),
            SIGNATURE_SECONDS,
            query.iter().copied(),
            checksum.map(|checksum| ("content-md5", checksum)).into_iter(),
        );
        (method, url.into())
    }

    /// Adopts the server's time from a refusal. Returns whether that changes the signatures.
    fn correct_clock(&self, response: &Response<Vec<u8>>) -> bool {
        let date = response.headers().get("date").and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        let time_s = date.and_then(|date| i64::try_from(date.duration_since(UNIX_EPOCH).ok()?.as_secs()).ok());
        let Some(skew_s) = time_s.map(|time_s| time_s - Timestamp::now().as_second()) else { return false };
        (self.skew_s.swap(skew_s, Ordering::Relaxed) - skew_s).abs() >= SKEW_MIN_S
    }
}

fn is_success(operation: Operation<'_>, response: &Response<Vec<u8>>) -> bool {
    // Only the body of a download can be anything.
    let has_error = || Document::parse(response.body()).is_some_and(|document| document.root == "Error");
    response.status().is_success() && (matches!(operation, Operation::Download { .. }) || !has_error())
}
