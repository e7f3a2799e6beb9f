//! Builds and compresses HTTP responses.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::Write;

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
use flate2::write::GzEncoder;

use super::address::encoded;
use super::app::App;
use super::lookup::Obstacle;

/// The content security policy: third-party content can run nothing and load only images.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' https: data:; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";

impl App {
    /// Responds with a page that many visitors may request. It has an ETag, and is compressed only once.
    pub(super) async fn shared_page(&self, headers: &HeaderMap, html: String) -> Response {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&html);
        let tag = format!("\"{hash:x}\"");
        let mut answer = if headers.get(IF_NONE_MATCH).is_some_and(|seen| *seen == tag) {
            answer(StatusCode::NOT_MODIFIED, HTML, Body::empty())
        } else if takes_gzip(headers) {
            let gzip = self.compressed.get(&html, async { compressed(html.as_bytes()).into() }).await;
            zipped(Bytes::from_owner(gzip))
        } else {
            answer(StatusCode::OK, HTML, html.into())
        };
        set(&mut answer, ETAG, &tag);
        answer
    }
}

fn takes_gzip(headers: &HeaderMap) -> bool {
    headers
        .get(ACCEPT_ENCODING)
        .and_then(|codings| codings.to_str().ok())
        .is_some_and(|codings| codings.contains("gzip"))
}

fn compressed(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 3), Compression::new(5));
    encoder.write_all(text).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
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

pub(super) fn page(headers: &HeaderMap, status: StatusCode, page: &impl Template) -> Response {
    let html = rendered(page);
    let mut answer = if takes_gzip(headers) {
        zipped(compressed(html.as_bytes()).into())
    } else {
        answer(status, HTML, html.into())
    };
    *answer.status_mut() = status;
    answer
}

pub(super) fn rendered(page: &impl Template) -> String {
    page.render().expect("a page is written to memory")
}

/// Responds that data which a page needs is unknown.
pub(super) fn unavailable(headers: &HeaderMap, message: &str, obstacle: &Obstacle) -> Response {
    Message::new(StatusCode::SERVICE_UNAVAILABLE, message).more(&obstacle.to_string()).answer(headers)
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
