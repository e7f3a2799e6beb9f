//! Serves an application's static files next to a node's routes.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, Response, header};
use axum::response::IntoResponse;
use percent_encoding::percent_decode_str;
use tower_http::services::ServeDir;
use tower_service::Service;

use crate::config::tokens::Tokens;
use crate::context::blocking::blocking;

/// This many bytes of a file are searched for signs of a secret.
const HEAD_BYTES: u64 = 16 << 10;

/// Marks a response that a static file replaces, such as that for a path that is not one of the node's routes.
#[derive(Clone, Copy)]
pub(crate) struct NoSuchPath;

/// Serves the files of a directory at paths that [`router`](crate::router) does not handle, such as `index.html` at
/// `/`. The same connection checks apply, but no token is required, because a browser has none when it opens a page.
/// A file also takes precedence over the devtools page.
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
    let files = ServeDir::new(&directory);
    let folder = Arc::new(Folder { directory: directory.as_ref().into(), private });
    Router::new().fallback(move |request: Request| {
        let (mut routes, mut files, folder) = (routes.clone(), files.clone(), folder.clone());
        async move {
            let wanted = wanted(&request);
            let Ok(answer) = routes.call(request).await;
            let Some(wanted) = wanted.filter(|_| answer.extensions().get::<NoSuchPath>().is_some()) else {
                return answer;
            };
            let path = wanted.uri().path().to_owned();
            if !matches!(blocking(move || folder.is_public(&path)).await, Ok(Some(true))) {
                return answer;
            }
            let Ok(file) = files.call(wanted).await;
            if file.status().is_client_error() { answer } else { checked_at_each_use(file.into_response()) }
        }
    })
}

struct Folder {
    directory: PathBuf,
    private: Vec<PathBuf>,
}

impl Folder {
    /// Returns whether the file at a URL path may be served, or `None` if there is no such file.
    fn is_public(&self, path: &str) -> Option<bool> {
        let path = percent_decode_str(path).decode_utf8().ok()?;
        let (named, root) = (Path::new(path.trim_start_matches('/')), self.directory.canonicalize().ok()?);
        if !is_visible(named) {
            return Some(false);
        }
        let mut file = root.join(named).canonicalize().ok()?;
        if file.is_dir() {
            file = file.join("index.html").canonicalize().ok()?;
        }
        let is_data = |directory: &Path| ["disk", "lock"].iter().all(|name| directory.join(name).is_file());
        let is_history = |folder: &Path| folder.ends_with("history") && folder.parent().is_some_and(is_data);
        let is_private =
            |private: &PathBuf| private.canonicalize().is_ok_and(|it| file.starts_with(&it) && !is_above(&it, &root));
        // Kubernetes and pnpm link to files in hidden directories.
        let is_store =
            |part: &Component<'_>| part.as_os_str().to_str().is_some_and(|it| it.starts_with("..") || it == ".pnpm");
        let within: PathBuf = file.strip_prefix(&root).ok()?.components().filter(|part| !is_store(part)).collect();
        Some(
            is_visible(&within)
                && file.is_file()
                && !self.private.iter().any(is_private)
                && !file.parent().is_some_and(is_data)
                && !file.ancestors().any(is_history)
                && !self.is_secret(&file, named.starts_with(".well-known"))?,
        )
    }

    /// Returns whether the file looks like a private key, a token or a node's data, or `None` if it cannot be read.
    /// Contents are checked because a secret may be a copy, or belong to another node.
    fn is_secret(&self, file: &Path, is_well_known: bool) -> Option<bool> {
        let head = head_of(file)?;
        let text = text_of(&head);
        let is_key = |line: &str| line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY");
        let is_data = [&b"CNFLX"[..], b"conflux\0", b"conflux\x01"].iter().any(|magic| head.starts_with(magic));
        // A certificate challenge is also a single word.
        let has_token_name = !is_well_known && file.extension().is_none_or(|it| it == "key" || it == "token");
        let word = text.trim();
        let is_token = Tokens::parse(&format!("read {word}")).is_ok() && (has_token_name || self.is_private_word(word));
        Some(is_data || is_token || text.lines().any(is_key) || Tokens::parse(&text).is_ok())
    }

    fn is_private_word(&self, word: &str) -> bool {
        let mut heads = self.private.iter().filter(|path| path.is_file()).filter_map(|path| head_of(path));
        heads.any(|head| text_of(&head).split_whitespace().any(|private| private == word))
    }
}

/// Whether `directory` is a strict ancestor of `root`. The served directory may lie inside a node's data directory.
fn is_above(directory: &Path, root: &Path) -> bool {
    root != directory && root.starts_with(directory)
}

fn is_visible(path: &Path) -> bool {
    path.components().all(|part| match part {
        Component::Normal(name) if name == ".well-known" => true,
        Component::Normal(name) => {
            !name.as_encoded_bytes().starts_with(b".")
                && !name.to_ascii_lowercase().as_encoded_bytes().starts_with(b"conflux.toml")
        }
        _ => false,
    })
}

fn head_of(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

fn text_of(head: &[u8]) -> Cow<'_, str> {
    conflux::text::decode(head).unwrap_or_else(|_| String::from_utf8_lossy(head))
}

/// Returns a copy of the request for the file server, if it is a `GET` or `HEAD`.
fn wanted(request: &Request) -> Option<Request> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return None;
    }
    let mut wanted = Request::new(Body::empty());
    *wanted.method_mut() = request.method().clone();
    *wanted.uri_mut() = request.uri().clone();
    *wanted.headers_mut() = request.headers().clone();
    Some(wanted)
}

/// Makes browsers revalidate the file on each use, and disables content type sniffing.
fn checked_at_each_use(mut file: Response<Body>) -> Response<Body> {
    let headers = file.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    file
}
