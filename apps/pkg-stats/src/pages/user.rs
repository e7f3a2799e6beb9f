//! The page that lists all packages of a user.

use std::cmp::Reverse;
use std::sync::Arc;

use askama::Template;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;

use super::address::encoded;
use super::answer::{Message, rendered};
use super::app::App;
use super::counts::Counts;
use super::lookup::{found, weekly};
use super::row::Row;
use super::unavailable::failure;
use crate::dates::moment_name;
use crate::facts::Summary;
use crate::key::Key;
use crate::numbers::grouped;

/// The number of packages per page.
const PAGE: usize = 100;

#[derive(Template)]
#[template(path = "user.html")]
struct UserPage<'a> {
    query: &'a str,
    name: &'a str,
    count: String,
    counts: Counts,
    rows: Vec<Row>,
    previous: Option<String>,
    next: Option<String>,
    page: usize,
    as_of: String,
    failure: &'a str,
}

/// `GET /@USER`.
pub(super) async fn page(app: &Arc<App>, headers: &HeaderMap, name: &str, query: &str) -> Response {
    let key = Key::User(name.into());
    let state = app.fetcher.get(std::slice::from_ref(&key)).await;
    let Some((_, results)) = found(&state, &key) else {
        return app.unavailable(headers, &state, &key, "This user is not known here yet");
    };
    let mut keys: Vec<Key> = results.packages.iter().map(|package| Key::Downloads(package.name.clone())).collect();
    keys.push(key.clone());
    let state = app.fetcher.get_soon(&keys).await;
    // The results may have been refreshed meanwhile.
    let Some((entry, results)) = found(&state, &key).filter(|(_, results)| !results.packages.is_empty()) else {
        return Message::new(StatusCode::NOT_FOUND, "No packages were found for this user")
            .more(name)
            .search(name)
            .answer(headers);
    };
    let pages = results.packages.len().div_ceil(PAGE);
    let wanted = query.split('&').find_map(|pair| pair.strip_prefix("page=")?.parse::<usize>().ok());
    let page = wanted.unwrap_or(1).clamp(1, pages);
    let link = |page: usize| match page {
        1 => format!("/@{}", encoded(name)),
        _ => format!("/@{}?page={page}", encoded(name)),
    };
    app.cache.answer(headers, link(page), state.cache.stamp(&keys), || {
        let mut packages: Vec<&Summary> = results.packages.iter().collect();
        packages.sort_by_key(|package| Reverse(weekly(&state, package)));
        rendered(&UserPage {
            query: "",
            name,
            count: grouped(results.packages.len() as u64),
            counts: Counts::of_all(&state, results.packages.iter().map(|package| &*package.name)),
            rows: packages.iter().skip((page - 1) * PAGE).take(PAGE).map(|summary| Row::new(&state, summary)).collect(),
            previous: (page > 1).then(|| link(page - 1)),
            next: (page < pages).then(|| link(page + 1)),
            page,
            as_of: moment_name(entry.fetched_ms),
            failure: failure(&state, &key),
        })
    })
}
