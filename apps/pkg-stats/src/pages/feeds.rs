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
use super::lookup::Lookup;
use super::row::Weekly;
use crate::dates::timestamp;
use crate::key::Key;
use crate::numbers::short;

/// The number of packages in the random feed.
const RANDOM: usize = 10;

/// The latest version of a package.
struct Item<'a> {
    id: String,
    title: String,
    address: String,
    description: &'a str,
    published: Option<String>,
    /// Atom requires a time. For an undated version, it is the time at which the registry last had it.
    updated: String,
}

#[derive(Template)]
#[template(path = "feed.atom", escape = "html")]
struct Atom<'a> {
    title: &'a str,
    age: &'a str,
    site: &'a str,
    name: &'a str,
    updated: String,
    items: &'a [Item<'a>],
}

/// `GET /popular.atom`, `/newest.json`, `/random.atom` and so on.
pub(super) async fn named_feed(app: &Arc<App>, headers: &HeaderMap, (name, kind): (&str, &str)) -> Response {
    let featured = app.featured();
    let (title, packages) = match name {
        "popular" => ("Popular packages", featured.popular.clone()),
        "newest" => ("New versions of packages", featured.newest.clone()),
        "random" => ("Some packages", featured.all.iter().cloned().sample(&mut rand::rng(), RANDOM)),
        _ => return Message::new(StatusCode::NOT_FOUND, "There is no such page").answer(headers),
    };
    feed(app, headers, title, name, &packages, kind).await
}

/// Returns the item of a package, unless the package is unknown or has no version.
fn item<'a>(lookup: &'a Lookup, site: &str, key: &Key) -> Option<Item<'a>> {
    let package = lookup.release(key).value().filter(|package| !package.version.is_empty())?;
    let address = format!("{site}{}", address(&package.name));
    let published_ms = package.published.time_ms();
    let undated = if published_ms.is_some() { "" } else { " (date unknown)" };
    Some(Item {
        id: format!("{address}#{}", package.version),
        title: format!("{} {}{undated}", package.name, package.version),
        address,
        description: &package.description,
        published: published_ms.map(timestamp),
        updated: timestamp(published_ms.or_else(|| lookup.fetched_ms(key))?),
    })
}

/// Responds with the feed for `/NAME.KIND`.
pub(super) async fn feed(
    app: &App,
    headers: &HeaderMap,
    title: &str,
    name: &str,
    packages: &[String],
    kind: &str,
) -> Response {
    let keys: Vec<Key> = packages.iter().cloned().map(Key::Package).collect();
    app.fetcher.get(&keys).await;
    let lookup = app.lookup();
    let age = lookup.age(&keys).to_string();
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
    // A reverse proxy that terminates TLS reports that in this header.
    let scheme =
        headers.get("x-forwarded-proto").and_then(|scheme| scheme.to_str().ok()).filter(|scheme| *scheme == "https");
    let site = format!("{}://{host}", scheme.unwrap_or("http"));
    let items: Vec<Item> = keys.iter().filter_map(|key| item(&lookup, &site, key)).collect();
    match kind {
        "atom" => {
            let updated = items.iter().map(|item| item.updated.clone()).max();
            let updated = updated.unwrap_or_else(|| timestamp(lookup.now.time_ms));
            let atom = rendered(&Atom { title, age: &age, site: &site, name, updated, items: &items });
            answer(StatusCode::OK, "application/atom+xml; charset=utf-8", atom.into())
        }
        "json" => {
            let items = items.iter().map(|item| {
                let mut entry =
                    json!({"id": item.id, "url": item.address, "title": item.title, "content_text": item.description});
                if let Some(published) = &item.published {
                    entry["date_published"] = json!(published);
                }
                entry
            });
            let feed = json!({
                "version": "https://jsonfeed.org/version/1.1", "title": title, "description": age, "home_page_url": site,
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
    text: String,
    /// The text with the date of its count.
    title: String,
    is_current: bool,
    width: usize,
}

/// `GET /badge/NAME.svg`: the downloads of the last counted week.
pub(super) async fn badge(app: &Arc<App>, name: &str) -> Response {
    app.fetcher.get(&[Key::Downloads(name.into())]).await;
    let (text, title, is_current) = match Weekly::counted(&app.lookup(), name) {
        None => ("unknown".to_owned(), "unknown".to_owned(), false),
        Some(Weekly { count, dated, is_old, .. }) => {
            let text = format!("{}/week", short(count));
            let title = format!("{text} {dated}");
            (if is_old { title.clone() } else { text }, title, !is_old)
        }
    };
    let badge = Badge { width: 12 + 7 * text.len(), text, title, is_current };
    let mut answer = answer(StatusCode::OK, "image/svg+xml", rendered(&badge).into());
    // Badges are embedded in other sites and requested far more often than they change. A better count may arrive soon.
    set(&mut answer, CACHE_CONTROL, if is_current { "max-age=3600" } else { "max-age=60" });
    answer
}
