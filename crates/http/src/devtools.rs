//! Serves the devtools page. Its files hold no data and need no token; the page sends one with its own requests.

use axum::Router;
use axum::extract::{NestedPath, Request};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::{Method, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;

pub use crate::auth::guard::access_report;
use crate::auth::guard::{OriginCheck, check_origin};
use crate::config::options::Options;
use crate::protocol::response::Refused;

/// The name, content type and text of each file in the crate's `devtools` folder.
const FILES: &[(&str, &str, &str)] = include!(concat!(env!("OUT_DIR"), "/devtools.rs"));

/// The page holds a token and shows users' text, so it may run only its own files, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Returns only the routes of the page, behind the check of peer, host and origin. The router has no fallback.
pub fn page(options: &Options) -> Router {
    let mut router = Router::new();
    for path in ["/", "/devtools", "/devtools/", "/devtools/{file}"] {
        router = router.route(path, get(file));
    }
    guarded(router, options)
}

/// Puts the routes and the fallback of `router` behind the check of peer, host and origin. It checks no token.
pub fn guarded(router: Router, options: &Options) -> Router {
    router.layer(from_fn_with_state(OriginCheck::new(options), check_origin))
}

async fn file(request: Request) -> Result<Response, Refused> {
    let message = "the devtools page has no such file; open /devtools/";
    respond(&request).ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, "no_such_path", message))
}

/// Returns a file of the page or a redirect to the page, if the request is for one.
pub(crate) fn respond(request: &Request) -> Option<Response> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return None;
    }
    let wanted = match request.uri().path() {
        "/" => return location_from_root(request).map(redirect),
        "/devtools" => return Some(redirect("devtools/".into())),
        "/devtools/" => "index.html",
        path => path.strip_prefix("/devtools/")?,
    };
    let (_, kind, text) = *FILES.iter().find(|(name, ..)| *name == wanted)?;
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-cache"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Some((headers, text).into_response())
}

/// Returns the page's location relative to the router's root, or `None` if the root ends in a path parameter.
fn location_from_root(request: &Request) -> Option<String> {
    // The root of a router nested at `/a/b` has no trailing slash, so a browser resolves locations against `/a/`.
    let prefix = request.extensions().get::<NestedPath>().map_or("", NestedPath::as_str);
    match prefix.rsplit('/').next().unwrap_or_default() {
        "" => Some("devtools/".into()),
        last if last.contains('{') => None,
        last => Some(format!("./{last}/devtools/")),
    }
}

/// The location is relative because a proxy may add a prefix. The redirect is temporary because the address may later
/// serve an application's own page.
fn redirect(location: String) -> Response {
    (StatusCode::FOUND, [(LOCATION, location)]).into_response()
}
