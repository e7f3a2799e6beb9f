//! Feeds, and badges for READMEs.

use std::sync::Arc;

use askama::Template;
use axum::http::header::{CACHE_CONTROL, HOST};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use rand::seq::IteratorRandom;
use serde_json::json;

use super::address::address;
use super::answer::{Message, answer, rendered, set};
use super::app::App;
use super::lookup::{downloads, package};
use crate::dates::timestamp;
use crate::facts::Summary;
use crate::key::Key;
use crate::numbers::short;

/// The number of packages in the random feed.
const RANDOM: usize = 10;

struct Item {
    summary: Summary,
    address: String,
    timestamp: String,
}

#[derive(Template)]
#[template(path = "feed.atom", escape = "html")]
struct Atom<'a> {
    title: &'a str,
    site: &'a str,
    name: &'a str,
    updated: String,
    items: &'a [Item],
}

/// `GET /popular.atom`, `/newest.json`, `/random.atom` and so on.
pub(super) fn named_feed(app: &Arc<App>, headers: &HeaderMap, (name, kind): (&str, &str)) -> Response {
    let known = app.known();
    let state = app.node.state();
    let (title, packages) = match name {
        "popular" => ("Popular packages", known.popular.clone()),
        "newest" => ("New versions of packages", known.newest.clone()),
        "random" => {
            let names = known.names.iter().sample(&mut rand::rng(), RANDOM);
            ("Some packages", names.into_iter().filter_map(|name| package(&state, name)).map(Summary::from).collect())
        }
        _ => return Message::new(StatusCode::NOT_FOUND, "There is no such page").answer(headers),
    };
    feed(headers, title, name, packages, kind)
}

/// Responds with the feed for `/NAME.KIND`.
pub(super) fn feed(headers: &HeaderMap, title: &str, name: &str, packages: Vec<Summary>, kind: &str) -> Response {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
    // A reverse proxy that terminates TLS reports that in this header.
    let scheme =
        headers.get("x-forwarded-proto").and_then(|scheme| scheme.to_str().ok()).filter(|scheme| *scheme == "https");
    let site = format!("{}://{host}", scheme.unwrap_or("http"));
    let items: Vec<Item> = packages
        .into_iter()
        .map(|summary| Item {
            address: format!("{site}{}", address(&summary.name)),
            timestamp: timestamp(summary.published_ms),
            summary,
        })
        .collect();
    match kind {
        "atom" => {
            let updated = items.iter().map(|item| item.timestamp.clone()).max().unwrap_or_else(|| timestamp(0));
            let atom = rendered(&Atom { title, site: &site, name, updated, items: &items });
            answer(StatusCode::OK, "application/atom+xml; charset=utf-8", atom.into())
        }
        "json" => {
            let items = items.iter().map(|Item { summary, address, timestamp }| {
                json!({
                    "id": format!("{address}#{}", summary.version), "url": address, "title": format!("{} {}", summary.name, summary.version),
                    "content_text": summary.description, "date_published": timestamp,
                })
            });
            let feed = json!({
                "version": "https://jsonfeed.org/version/1.1", "title": title, "home_page_url": site,
                "feed_url": format!("{site}/{name}.json"), "items": items.collect::<Vec<_>>(),
            });
            answer(StatusCode::OK, "application/feed+json", feed.to_string().into())
        }
        _ => Message::new(StatusCode::NOT_FOUND, "There is no such page").answer(headers),
    }
}

#[derive(Template)]
#[template(path = "badge.svg", escape = "html")]
struct Badge {
    count: String,
    width: usize,
}

/// `GET /badge/NAME.svg`: the downloads of the last week.
pub(super) async fn badge(app: &Arc<App>, name: &str) -> Response {
    let state = app.fetcher.get(&[Key::Downloads(name.into())]).await;
    let counted = downloads(&state, name).filter(|known| !known.daily.is_empty());
    let count = counted.map_or_else(|| "unknown".to_owned(), |known| format!("{}/week", short(known.of_last(7))));
    let badge = Badge { width: 12 + 7 * count.len(), count };
    let mut answer = answer(StatusCode::OK, "image/svg+xml", rendered(&badge).into());
    // Badges are embedded in other sites and requested far more often than they change. An unknown count may arrive
    // soon.
    set(&mut answer, CACHE_CONTROL, if counted.is_some() { "max-age=3600" } else { "max-age=60" });
    answer
}
