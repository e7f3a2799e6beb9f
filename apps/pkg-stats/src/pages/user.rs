//! The page that lists all packages of a user.

use std::cmp::Reverse;
use std::sync::Arc;

use askama::Template;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;

use super::address::encoded;
use super::age::Age;
use super::answer::{Message, rendered, unavailable};
use super::app::App;
use super::counts::Counts;
use super::lookup::Known;
use super::row::{Report, Row, weekly_count};
use crate::facts::Summary;
use crate::key::Key;
use crate::numbers::counted;

/// The number of packages per page.
const PAGE: usize = 100;

#[derive(Template)]
#[template(path = "user.html")]
struct UserPage<'a> {
    query: &'a str,
    name: &'a str,
    count: String,
    counts: Option<Counts>,
    rows: Vec<Row>,
    previous: Option<String>,
    next: Option<String>,
    page: usize,
    age: Age,
}

/// `GET /@USER`.
pub(super) async fn page(app: &Arc<App>, headers: &HeaderMap, name: &str, query: &str) -> Response {
    let key = Key::User(name.into());
    app.fetcher.get(std::slice::from_ref(&key)).await;
    let searched = app.lookup();
    let results = match searched.results(&key) {
        Known::Unknown(obstacle) => return unavailable(headers, "This user is not known here yet", &obstacle),
        Known::Current(results) | Known::Old(results, _) if !results.packages.is_empty() => results,
        _ => {
            let message = Message::new(StatusCode::NOT_FOUND, "No packages were found for this user");
            return message.more(name).search(name).answer(headers);
        }
    };
    let names = || results.packages.iter().map(|package| &package.name);
    let keys: Vec<Key> = names().cloned().map(Key::Downloads).collect();
    app.fetcher.get_soon(&keys).await;

    let pages = results.packages.len().div_ceil(PAGE);
    let wanted = query.split('&').find_map(|pair| pair.strip_prefix("page=")?.parse::<usize>().ok());
    let page = wanted.unwrap_or(1).clamp(1, pages);
    let link = |page: usize| match page {
        1 => format!("/@{}", encoded(name)),
        _ => format!("/@{}?page={page}", encoded(name)),
    };
    let lookup = app.lookup();
    let report = Report::of(&searched, &key);
    let mut packages: Vec<&Summary> = results.packages.iter().collect();
    packages.sort_by_cached_key(|package| Reverse(weekly_count(&lookup, package)));
    let html = rendered(&UserPage {
        query: "",
        name,
        count: counted(results.total, "package", "packages"),
        counts: Counts::of_all(&lookup, names(), results.total),
        rows: packages
            .iter()
            .skip((page - 1) * PAGE)
            .take(PAGE)
            .map(|it| Row::of_result(&lookup, it, report))
            .collect(),
        previous: (page > 1).then(|| link(page - 1)),
        next: (page < pages).then(|| link(page + 1)),
        page,
        age: searched.age(&[key]).and(lookup.age(&keys)),
    });
    app.shared_page(headers, html).await
}
