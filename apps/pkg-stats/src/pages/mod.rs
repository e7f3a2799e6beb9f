//! Routes requests to the site's pages.

mod address;
mod age;
mod answer;
mod app;
mod counts;
mod featured;
mod feeds;
mod home;
mod lookup;
mod meant;
mod memo;
mod package;
mod refresh;
mod row;
mod search;
mod user;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::Response;
use axum::routing::{get, post};
use percent_encoding::percent_decode_str;

use self::answer::{Message, asset, plain};
pub(crate) use self::app::App;
use crate::names::{is_name, is_package};

pub(crate) fn router(app: Arc<App>) -> Router {
    Router::new()
        .route("/", get(home::home))
        .route("/search", get(search::search))
        .route("/about", get(home::about))
        .route("/random", get(home::random))
        .route("/watch", get(watch::own).post(watch::watch))
        .route("/unwatch", post(watch::unwatch))
        .route("/watch/{list}", get(watch::list).post(watch::adopt))
        .route("/style.css", get(|| async { asset("text/css; charset=utf-8", include_str!("../../assets/style.css")) }))
        .route(
            "/keys.js",
            get(|| async { asset("text/javascript; charset=utf-8", include_str!("../../assets/keys.js")) }),
        )
        .route("/icon.svg", get(|| async { asset("image/svg+xml", include_str!("../../assets/icon.svg")) }))
        .route("/health", get(health))
        .fallback(named)
        .with_state(app)
}

async fn health(State(app): State<Arc<App>>) -> Response {
    match app.node.status().stopped {
        None => plain(StatusCode::OK, "ok\n"),
        Some(why) => plain(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

/// Handles the paths that contain a name: `/pkg:NAME`, `/@USER`, feeds and badges.
async fn named(
    State(app): State<Arc<App>>,
    method: Method,
    uri: Uri,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let path = percent_decode_str(uri.path()).decode_utf8_lossy();
    let path = path.trim_end_matches('/');
    if method != Method::GET && method != Method::HEAD {
        return Message::new(StatusCode::METHOD_NOT_ALLOWED, "This request method is not allowed").answer(&headers);
    }
    let query = query.unwrap_or_default();
    if let Some(name) = path.strip_prefix("/pkg:").filter(|name| is_package(name)) {
        package::page(&app, &headers, name).await
    } else if let Some(name) =
        path.strip_prefix("/badge/").and_then(|name| name.strip_suffix(".svg")).filter(|name| is_name(name))
    {
        feeds::badge(&app, name).await
    } else if let Some(name) = path.strip_prefix("/@").filter(|name| is_name(name) && !name.contains('/')) {
        user::page(&app, &headers, name, &query).await
    } else if let Some(feed) = path.strip_prefix('/').and_then(|name| name.split_once('.')) {
        feeds::named_feed(&app, &headers, feed).await
    } else {
        Message::new(StatusCode::NOT_FOUND, "There is no such page").answer(&headers)
    }
}
