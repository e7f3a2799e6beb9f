//! Lets the pages of the listed origins use an application's routes.

use axum::extract::Request;
use axum::http::header::{self, HeaderValue};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::socket::handshake::foreign_origin;

/// Answers the preflight of a listed origin, and lets that origin read the response of `respond`. Other origins, and a
/// response that allows an origin itself, are left to the application.
pub(super) async fn allowing<F: Future<Output = Result<Response, Response>>>(
    origins: &[String],
    request: Request,
    respond: impl FnOnce(Request) -> F,
) -> Response {
    let asked = request.headers();
    let is_listed = foreign_origin(asked, &[]).is_some() && foreign_origin(asked, origins).is_none();
    let Some(origin) = asked.get(header::ORIGIN).filter(|_| is_listed).cloned() else {
        return respond(request).await.into_response();
    };
    let method = asked.get(header::ACCESS_CONTROL_REQUEST_METHOD).filter(|_| request.method() == Method::OPTIONS);
    let mut response = match method.cloned() {
        Some(method) => {
            let names = asked.get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
            let allowed = [
                (header::ACCESS_CONTROL_ALLOW_METHODS, method),
                (header::ACCESS_CONTROL_ALLOW_HEADERS, names.unwrap_or(HeaderValue::from_static(""))),
                (header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600")),
            ];
            (StatusCode::NO_CONTENT, allowed).into_response()
        }
        None => respond(request).await.into_response(),
    };
    let headers = response.headers_mut();
    if !headers.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
        // Browsers ignore `*` in a request with cookies.
        let names = Vec::from_iter(headers.keys().map(header::HeaderName::as_str)).join(", ");
        headers.entry(header::ACCESS_CONTROL_EXPOSE_HEADERS).or_insert(names.parse().expect("names are valid values"));
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        // With `*`, any site could act with a user's cookies.
        if origins.iter().all(|known| known != "*") {
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
    }
    response
}
