//! Finds the file that answers a request to a single-page application.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use conflux::JsonNode;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::protocol::assets::OPENAPI;
use crate::www::asset::Asset;
use crate::www::borrowed::Borrowed;
use crate::www::folder::{Folder, is_visible};
use crate::www::local::LocalFiles;
use crate::www::names::is_shared;

const INDEX: &str = "index.html";

/// The most threads that look up files for requests. The node's own work needs the same pool.
const READERS_MAX: usize = 16;

pub(crate) struct Site {
    local: Arc<LocalFiles>,
    readers: Arc<Semaphore>,
    /// `None` except on the users' port.
    borrowed: Option<Arc<Borrowed>>,
}

impl Site {
    /// With a `node`, the site shares its hashed files with those of the other nodes.
    pub(crate) fn new(directory: PathBuf, private: Vec<PathBuf>, node: Option<Arc<dyn JsonNode>>) -> Site {
        let local = Arc::new(LocalFiles::new(Folder { directory, private }));
        Site {
            borrowed: node.map(|node| Borrowed::start(node, local.clone())),
            local,
            readers: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }

    /// Returns a hash of `index.html`, which names the hashed files of a build.
    pub(crate) async fn build(&self) -> Option<u32> {
        let local = self.local.clone();
        spawn_blocking(move || local.get(INDEX)).await.ok()?.map(|index| index.digest.0 as u32)
    }

    async fn own(&self, name: String) -> Option<Arc<Asset>> {
        let local = self.local.clone();
        let reader = self.readers.clone().acquire_owned().await.ok()?;
        spawn_blocking(move || (local.get(&name), reader)).await.ok()?.0
    }

    /// Returns the file with exactly this path. A folder has none.
    pub(crate) async fn file(&self, path: &str) -> Option<Arc<Asset>> {
        let path = percent_decode_str(path).decode_utf8().ok()?;
        let name = parts_of(&path).join("/");
        if path.ends_with('/') || !is_visible(name.as_ref()) {
            return None;
        }
        match self.own(name.clone()).await {
            None if is_shared(&name) => self.borrowed.as_ref()?.get(&name).await,
            own => own,
        }
    }

    /// Answers a `GET` or `HEAD`. With `has_deep_links`, a path of the application's own router gets `index.html`.
    pub(crate) async fn respond(&self, uri: &Uri, headers: &HeaderMap, has_deep_links: bool) -> Option<Response> {
        let path = percent_decode_str(uri.path()).decode_utf8().ok()?;
        let mut parts = parts_of(&path);
        let is_folder = path.ends_with('/');
        let has_extension = parts.last().is_some_and(|last| last.contains('.'));
        parts.extend(is_folder.then_some(INDEX));
        let name = parts.join("/");
        if !is_visible(name.as_ref()) {
            return None;
        }
        if let Some(asset) = self.own(name.clone()).await {
            return Some(if name == INDEX { index_response(&asset, headers) } else { asset.respond(headers) });
        }
        if is_shared(&name) {
            return Some(self.borrowed.as_ref()?.get(&name).await?.respond(headers));
        }
        if !is_folder && self.own(format!("{name}/{INDEX}")).await.is_some() {
            // The address is relative, so it cannot name another host, and works below a proxy's prefix.
            let last = uri.path().rsplit('/').next()?;
            let query = uri.query().map(|query| format!("?{query}"));
            return Some(Redirect::temporary(&format!("./{last}/{}", query.unwrap_or_default())).into_response());
        }
        // Link previews accept anything. So does an operator's tool with a wrong route or port, which needs the error.
        let accept = headers.get(header::ACCEPT).map_or("*/*", |value| value.to_str().unwrap_or_default());
        let may_be_deep_link = !has_extension && self.borrowed.is_some() && !is_operators_route(&path);
        let wants_html = accept.contains("text/html") || (accept == "*/*" && may_be_deep_link);
        if !has_deep_links || !wants_html || name.starts_with(".well-known") {
            return None;
        }
        let mut response = index_response(&*self.own(INDEX.into()).await?, headers);
        // Only a deep link depends on this header. On `/`, it would keep a service worker from finding the page in its cache.
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept"));
        Some(response)
    }
}

/// Splits a path. Each file gets one spelling, so that the cache has one entry for it.
fn parts_of(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !matches!(*part, "" | ".")).collect()
}

fn index_response(index: &Asset, headers: &HeaderMap) -> Response {
    let mut response = index.respond(headers);
    // A script can read this header of its own page, and no other. The client learns from it which build it is.
    let build = format!("conflux-build;desc={:08x}", index.digest.0 as u32);
    response.headers_mut().insert("server-timing", build.parse().expect("it is ASCII"));
    response
}

fn is_operators_route(path: &str) -> bool {
    static ROUTES: LazyLock<Vec<String>> = LazyLock::new(|| {
        let description: Value = conflux::plain_json::from_str(OPENAPI).unwrap_or_default();
        description["paths"].as_object().into_iter().flat_map(|paths| paths.keys().cloned()).collect()
    });
    ROUTES.iter().any(|route| route == path)
}
