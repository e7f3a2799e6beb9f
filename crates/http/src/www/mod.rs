//! Serves an application's static files next to a node's routes.

pub(crate) mod asset;
mod borrowed;
mod folder;
mod local;
mod names;
pub(crate) mod site;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use tower_service::Service;

use crate::www::site::Site;

/// Marks a response that a static file replaces, such as that for a path that is not one of the node's routes.
#[derive(Clone, Copy)]
pub(crate) struct NoSuchPath;

/// Serves the files of a directory at paths that [`router`](crate::router) does not handle, such as `index.html` at
/// `/`. The same connection checks apply, but no token is required, because a browser has none when it opens a page.
/// A file also takes precedence over the devtools page. A browser that opens an unknown path gets `index.html`.
///
/// These are never served: links that lead out of the directory, names that start with a dot (except `.well-known`),
/// `conflux.toml`, private keys in PEM, token files, and the data, backups and incident files of nodes.
///
/// ```
/// # use std::sync::Arc;
/// # use conflux::JsonNode;
/// # use conflux_http::{Options, router, with_pages};
/// # fn example(node: Arc<dyn JsonNode>) -> axum::Router {
/// with_pages(router(node, &Options::default()), "./public")
/// # }
/// ```
pub fn with_pages(routes: Router, directory: impl AsRef<Path>) -> Router {
    with_pages_except(routes, directory, Vec::new())
}

/// Like [`with_pages`], and never serves the files and directories in `private`.
pub fn with_pages_except(routes: Router, directory: impl AsRef<Path>, private: Vec<PathBuf>) -> Router {
    let site = Arc::new(Site::new(directory.as_ref().into(), private, None));
    Router::new().fallback(move |request: Request| {
        let mut routes = routes.clone();
        let site = site.clone();
        async move {
            let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
            let wanted = is_read.then(|| (request.uri().clone(), request.headers().clone()));
            let Ok(answer) = routes.call(request).await;
            let Some((uri, headers)) = wanted.filter(|_| answer.extensions().get::<NoSuchPath>().is_some()) else {
                return answer;
            };
            let is_unknown = answer.status().is_client_error() || answer.status().is_server_error();
            site.respond(&uri, &headers, is_unknown).await.unwrap_or(answer)
        }
    })
}

/// Fuzzing hook: reads a text as the name of a file, and as each header that the users' port parses.
#[doc(hidden)]
pub fn fuzz_headers(text: &str) {
    let _ = (names::is_shared(text), crate::config::origin::is_origin(text));
    let Ok(value) = axum::http::HeaderValue::from_str(text) else { return };
    let names = ["range", "accept-encoding", "if-none-match", "x-forwarded-for"];
    let headers = names.map(|name| (axum::http::HeaderName::from_static(name), value.clone())).into_iter().collect();
    let _ = asset::Asset::of_bytes(text, "0123456789".into()).respond(&headers);
    let peer = std::net::IpAddr::from([10, 0, 0, 1]);
    crate::config::proxies::Proxies(vec![peer.into()]).address_of(peer, &headers);
}
