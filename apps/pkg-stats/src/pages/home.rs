//! The home page, the about page and the redirect to a random package.

use std::sync::Arc;

use askama::Template;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use rand::seq::IndexedRandom;

use super::address::address;
use super::answer::{moved, page};
use super::app::App;
use super::lookup::package;
use super::row::Row;
use crate::dates::date_name;
use crate::facts::Summary;
use crate::numbers::grouped;

#[derive(Template)]
#[template(path = "home.html")]
struct Home {
    popular: Vec<Row>,
    newest: Vec<Row>,
    random: Option<Row>,
}

/// `GET /`.
pub(super) async fn home(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    let known = app.known();
    let state = app.node.state();
    let rows = |summaries: &[Summary]| summaries.iter().map(|summary| Row::new(&state, summary)).collect();
    let random = known.names.choose(&mut rand::rng()).and_then(|name| package(&state, name));
    let home = Home {
        popular: rows(&known.popular),
        newest: rows(&known.newest),
        random: random.map(|package| Row::new(&state, &package.into())),
    };
    page(&headers, StatusCode::OK, &home)
}

/// `GET /random`: redirects to a random cached package.
pub(super) async fn random(State(app): State<Arc<App>>) -> Response {
    let known = app.known();
    moved(&known.names.choose(&mut rand::rng()).map_or_else(|| "/".to_owned(), |name| address(name)))
}

#[derive(Template)]
#[template(path = "about.html")]
struct About<'a> {
    query: &'a str,
    registry: &'a str,
    packages: String,
    views: String,
    searches: String,
    today: String,
}

/// `GET /about`.
pub(super) async fn about(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    let known = app.known();
    let state = app.node.state();
    let now = app.fetcher.now();
    let (views, searches) = state.views.totals(now.day());
    let about = About {
        query: "",
        registry: app.fetcher.registry().address(),
        packages: grouped(known.names.len() as u64),
        views: grouped(views),
        searches: grouped(searches),
        today: date_name(now.time_ms),
    };
    page(&headers, StatusCode::OK, &about)
}
