//! The home page, the about page and the redirect to a random package.

use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use rand::seq::IndexedRandom;

use super::address::address;
use super::age::Age;
use super::answer::{moved, page};
use super::app::App;
use super::lookup::keys_of;
use super::row::Row;
use crate::dates::date_name;
use crate::numbers::counted;

#[derive(Template)]
#[template(path = "home.html")]
struct Home {
    /// The titles of the lists, and their rows.
    sections: [(&'static str, Vec<Row>); 3],
    age: Age,
}

/// `GET /`.
pub(super) async fn home(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    let featured = app.featured();
    let random = featured.all.choose(&mut rand::rng()).map_or(&[][..], std::slice::from_ref);
    let lists =
        [("Popular here", &*featured.popular), ("Newest versions", &*featured.newest), ("One at random", random)];
    let names: BTreeSet<&String> = lists.iter().flat_map(|(_, names)| *names).collect();
    let keys = keys_of(names);
    app.fetcher.get_soon(&keys).await;
    let lookup = app.lookup();
    let sections =
        lists.map(|(title, names)| (title, names.iter().map(|name| Row::of_package(&lookup, name)).collect()));
    page(&headers, StatusCode::OK, &Home { sections, age: lookup.age(&keys) })
}

/// `GET /random`: redirects to a random cached package.
pub(super) async fn random(State(app): State<Arc<App>>) -> Response {
    moved(&app.featured().all.choose(&mut rand::rng()).map_or_else(|| "/".to_owned(), |name| address(name)))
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
    let state = app.node.state();
    let now = app.fetcher.now();
    let (views, searches) = state.views.totals(now.day());
    let about = About {
        query: "",
        registry: app.fetcher.registry().address(),
        packages: counted(app.featured().all.len() as u64, "package", "packages"),
        views: counted(views, "view of a package", "views of packages"),
        searches: counted(searches, "search", "searches"),
        today: date_name(now.time_ms),
    };
    page(&headers, StatusCode::OK, &about)
}
