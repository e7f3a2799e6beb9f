//! Builds, compresses and caches HTTP responses.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::sync::{Mutex, PoisonError};

use askama::Template;
use axum::body::Body;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
    LOCATION, REFERRER_POLICY, RETRY_AFTER, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use tokio::task::block_in_place;

use super::address::encoded;

/// The content security policy: third-party content can run nothing and load only images.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' https: data:; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

/// The approximate size limit of the page cache, in bytes.
const CACHE_BYTES_MAX: usize = 64 << 20;

const HTML: &str = "text/html; charset=utf-8";

/// A cache of rendered pages.
#[derive(Default)]
pub(super) struct Cache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// The pages by URL.
    pages: HashMap<String, Page>,
    bytes: usize,
}

/// A compressed page.
#[derive(Clone)]
struct Page {
    /// A hash of the data that the page was rendered from.
    stamp: u64,
    gzip: Bytes,
}

impl Cache {
    /// Responds with the cached page for `address`, rendering it again if `stamp` has changed.
    pub(super) fn answer(
        &self,
        headers: &HeaderMap,
        address: String,
        stamp: u64,
        page: impl FnOnce() -> String,
    ) -> Response {
        let tag = format!("\"{stamp:x}\"");
        if headers.get(IF_NONE_MATCH).is_some_and(|seen| seen.as_bytes() == tag.as_bytes()) {
            let mut unchanged = answer(StatusCode::NOT_MODIFIED, HTML, Body::empty());
            set(&mut unchanged, ETAG, &tag);
            return unchanged;
        }
        let gzip = self.get(&address, stamp).unwrap_or_else(|| {
            // A large README is slow to render, so let other requests run meanwhile.
            let gzip = block_in_place(|| compressed(page().as_bytes()));
            self.keep(address, Page { stamp, gzip: gzip.clone() });
            gzip
        });
        let mut answer = if takes_gzip(headers) {
            zipped(gzip)
        } else {
            let mut html = Vec::new();
            GzDecoder::new(&*gzip).read_to_end(&mut html).expect("it was compressed here");
            answer(StatusCode::OK, HTML, html.into())
        };
        set(&mut answer, ETAG, &tag);
        answer
    }

    fn get(&self, address: &str, stamp: u64) -> Option<Bytes> {
        let cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cached.pages.get(address).filter(|page| page.stamp == stamp).map(|page| page.gzip.clone())
    }

    fn keep(&self, address: String, page: Page) {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.bytes > CACHE_BYTES_MAX {
            *cached = Cached::default();
        }
        let address_bytes = address.len();
        cached.bytes += page.gzip.len() + address_bytes;
        if let Some(old) = cached.pages.insert(address, page) {
            cached.bytes -= old.gzip.len() + address_bytes;
        }
    }
}

fn takes_gzip(headers: &HeaderMap) -> bool {
    headers
        .get(ACCEPT_ENCODING)
        .and_then(|codings| codings.to_str().ok())
        .is_some_and(|codings| codings.contains("gzip"))
}

fn compressed(text: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 3), Compression::new(5));
    encoder.write_all(text).and_then(|()| encoder.finish()).expect("writing to memory cannot fail").into()
}

fn zipped(gzip: Bytes) -> Response {
    let mut answer = answer(StatusCode::OK, HTML, gzip.into());
    set(&mut answer, CONTENT_ENCODING, "gzip");
    answer
}

/// Sets a header, unless the value is invalid.
pub(super) fn set(answer: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        answer.headers_mut().insert(name, value);
    }
}

pub(super) fn answer(status: StatusCode, kind: &'static str, body: Body) -> Response {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-cache"),
        (VARY, "accept-encoding"),
    ];
    answer.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    answer
}

pub(super) fn plain(status: StatusCode, text: &str) -> Response {
    answer(status, "text/plain; charset=utf-8", text.to_owned().into())
}

/// Responds with a file embedded in the program.
pub(super) fn asset(kind: &'static str, text: &'static str) -> Response {
    let mut answer = answer(StatusCode::OK, kind, text.into());
    set(&mut answer, CACHE_CONTROL, "max-age=3600");
    answer
}

pub(super) fn moved(to: &str) -> Response {
    let mut answer = answer(StatusCode::SEE_OTHER, HTML, Body::empty());
    set(&mut answer, LOCATION, to);
    answer
}

/// Renders a page without caching it.
pub(super) fn page(headers: &HeaderMap, status: StatusCode, page: &impl Template) -> Response {
    let html = rendered(page);
    let mut answer =
        if takes_gzip(headers) { zipped(compressed(html.as_bytes())) } else { answer(status, HTML, html.into()) };
    *answer.status_mut() = status;
    answer
}

pub(super) fn rendered(page: &impl Template) -> String {
    page.render().expect("a page is written to memory")
}

/// A page with an error or other message.
#[derive(Template)]
#[template(path = "message.html")]
pub(super) struct Message<'a> {
    query: &'a str,
    status: StatusCode,
    message: &'a str,
    more: &'a str,
    /// A suggested search text. `address` links to its results.
    search: &'a str,
    address: String,
}

impl<'a> Message<'a> {
    pub(super) fn new(status: StatusCode, message: &'a str) -> Message<'a> {
        Message { query: "", status, message, more: "", search: "", address: String::new() }
    }

    pub(super) fn more(self, more: &'a str) -> Message<'a> {
        Message { more, ..self }
    }

    pub(super) fn search(self, text: &'a str) -> Message<'a> {
        Message { search: text, address: format!("/search?q={}", encoded(text)), ..self }
    }

    pub(super) fn answer(self, headers: &HeaderMap) -> Response {
        let mut answer = page(headers, self.status, &self);
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            set(&mut answer, RETRY_AFTER, "10");
        }
        answer
    }
}
