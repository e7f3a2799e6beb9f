//! Searching: free text, `pkg:NAME`, or `@USER`.

use std::cmp::Reverse;
use std::sync::Arc;

use askama::Template;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde::Deserialize;

use super::address::{address, encoded};
use super::age::Age;
use super::answer::{Message, moved, rendered, unavailable};
use super::app::App;
use super::lookup::{Known, Lookup};
use super::meant::Meant;
use super::row::{Report, Row, weekly_count};
use crate::facts::Summary;
use crate::key::Key;
use crate::names::{is_name, is_package};
use crate::numbers::counted;

/// The number of packages per page.
const PAGE: usize = 25;

/// The most results that the registry returns at once. Sorting by downloads or date covers only these.
const FETCHED: usize = 250;

const PAGES_MAX: usize = 40;

/// The maximum query length in UTF-16 code units. The registry also refuses a single character.
const TEXT_LENGTH_MAX: usize = 64;

#[derive(Deserialize)]
pub(super) struct SearchQuery {
    #[serde(default)]
    q: String,
    #[serde(default)]
    sort: String,
    #[serde(default)]
    page: String,
}

#[derive(Clone, Copy, PartialEq)]
enum Sort {
    Relevance,
    Downloads,
    Date,
}

impl Sort {
    const ALL: [Sort; 3] = [Sort::Relevance, Sort::Downloads, Sort::Date];

    fn name(self) -> &'static str {
        match self {
            Sort::Relevance => "relevance",
            Sort::Downloads => "downloads",
            Sort::Date => "date",
        }
    }
}

/// A search and the current page of its results.
#[derive(Clone, Copy)]
struct SearchPosition<'a> {
    text: &'a str,
    sort: Sort,
    /// Starts at 1.
    page: usize,
}

impl SearchPosition<'_> {
    fn link(self) -> String {
        let sorted = if self.sort == Sort::Relevance { String::new() } else { format!("&sort={}", self.sort.name()) };
        let paged = if self.page == 1 { String::new() } else { format!("&page={}", self.page) };
        format!("/search?q={}{sorted}{paged}", encoded(self.text))
    }

    /// Returns the offset of the first package on the page.
    fn first(self) -> usize {
        (self.page - 1) * PAGE
    }

    /// Returns the number of the last page for `total` matches.
    fn last(self, total: u64) -> usize {
        let total = usize::try_from(total).unwrap_or(usize::MAX);
        let shown = if self.sort == Sort::Relevance { total } else { total.min(FETCHED) };
        shown.div_ceil(PAGE).clamp(1, PAGES_MAX)
    }
}

/// A link that selects a sort order.
struct Choice {
    name: &'static str,
    address: String,
    is_present: bool,
}

#[derive(Template)]
#[template(path = "search.html")]
struct SearchPage<'a> {
    query: &'a str,
    total: String,
    rows: Vec<Row>,
    sorts: Vec<Choice>,
    /// Whether the sort order covers only some of the matches.
    is_part: bool,
    previous: Option<String>,
    next: Option<String>,
    page: usize,
    age: Age,
}

/// `GET /search`.
pub(super) async fn search(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    asked: Result<Query<SearchQuery>, QueryRejection>,
) -> Response {
    let Ok(Query(asked)) = asked else {
        return Message::new(StatusCode::BAD_REQUEST, "This address is invalid").answer(&headers);
    };
    let text = match Meant::of(&asked.q) {
        Meant::Text("") => return moved("/"),
        Meant::Text(text) if text.len() == 1 && is_name(text) => return moved(&address(text)),
        Meant::Text(text) if !(2..=TEXT_LENGTH_MAX).contains(&text.to_lowercase().encode_utf16().count()) => {
            let message = Message::new(StatusCode::BAD_REQUEST, "A search must have 2 to 64 characters");
            return message.more(text).answer(&headers);
        }
        Meant::Text(text) => text,
        Meant::Package(name) if is_package(name) => return moved(&address(name)),
        Meant::User(name) if is_name(name) => return moved(&format!("/@{}", encoded(name))),
        Meant::Package(name) | Meant::User(name) => {
            return Message::new(StatusCode::BAD_REQUEST, "This is not a valid name").more(name).answer(&headers);
        }
    };
    app.counter.search();
    let sort = Sort::ALL.into_iter().find(|sort| sort.name() == asked.sort).unwrap_or(Sort::Relevance);
    let page = asked.page.parse().unwrap_or(1).clamp(1, PAGES_MAX);
    results(&app, &headers, SearchPosition { text, sort, page }).await
}

fn sorted<'a>(lookup: &Lookup, packages: &'a [Summary], sort: Sort) -> Vec<&'a Summary> {
    let mut packages: Vec<&Summary> = packages.iter().collect();
    match sort {
        Sort::Relevance => {}
        Sort::Date => packages.sort_by_key(|package| Reverse(package.published)),
        // The search's own figures come first, so that the order does not depend on which pages were visited.
        Sort::Downloads => {
            packages.sort_by_cached_key(|package| Reverse(package.weekly.or_else(|| weekly_count(lookup, package))))
        }
    }
    packages
}

async fn results(app: &Arc<App>, headers: &HeaderMap, place: SearchPosition<'_>) -> Response {
    let first = place.first();
    let from = if place.sort == Sort::Relevance { first / FETCHED * FETCHED } else { 0 };
    let key = Key::Search { text: place.text.to_lowercase(), from: u32::try_from(from).unwrap_or(u32::MAX) };
    app.fetcher.get(std::slice::from_ref(&key)).await;
    let searched = app.lookup();
    let results = match searched.results(&key) {
        Known::Current(results) | Known::Old(results, _) => results,
        Known::Unknown(obstacle) => return unavailable(headers, "The registry does not answer the search", &obstacle),
        Known::Absent => return Message::new(StatusCode::NOT_FOUND, "The registry has no search").answer(headers),
    };
    let last = place.last(results.total);
    if place.page > last {
        return moved(&SearchPosition { page: last, ..place }.link());
    }

    // One request covers the charts of all unscoped packages on a page. Each scoped package needs its own, so fetch
    // those only if the search gave no count.
    let all = sorted(&searched, &results.packages, place.sort);
    let is_shown = |nth| (first - from..first - from + PAGE).contains(&nth);
    let wanted = all.iter().enumerate().filter(|(nth, package)| match package.weekly {
        Some(_) => is_shown(*nth) && !package.name.starts_with('@'),
        None => is_shown(*nth) || place.sort == Sort::Downloads,
    });
    let key_of = |(_, package): (usize, &&Summary)| Key::Downloads(package.name.clone());
    let keys: Vec<Key> = wanted.clone().map(key_of).collect();
    // The other rows have the search's own figure if their counts are missing.
    let needed: Vec<Key> = wanted.filter(|(_, package)| package.weekly.is_none()).map(key_of).collect();
    app.fetcher.get_soon(&keys).await;

    let lookup = app.lookup();
    let report = Report::of(&searched, &key);
    let packages = sorted(&lookup, &results.packages, place.sort);
    let other = |sort| Choice {
        name: Sort::name(sort),
        address: SearchPosition { sort, page: 1, ..place }.link(),
        is_present: sort == place.sort,
    };
    let html = rendered(&SearchPage {
        query: place.text,
        total: counted(results.total, "package", "packages"),
        rows: packages.iter().skip(first - from).take(PAGE).map(|it| Row::of_result(&lookup, it, report)).collect(),
        sorts: Sort::ALL.map(other).into(),
        is_part: place.sort != Sort::Relevance && results.total > FETCHED as u64,
        previous: (place.page > 1).then(|| SearchPosition { page: place.page - 1, ..place }.link()),
        next: (place.page < last).then(|| SearchPosition { page: place.page + 1, ..place }.link()),
        page: place.page,
        age: searched.age(&[key]).and(lookup.age(&needed)),
    });
    app.shared_page(headers, html).await
}
