//! The page of a package.

use std::sync::Arc;

use askama::Template;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;

use super::address::{address, encoded};
use super::answer::{Message, rendered};
use super::app::App;
use super::counts::Counts;
use super::lookup::{downloads, packages};
use super::unavailable::failure;
use super::watch::own_list;
use crate::cache::Entry;
use crate::dates::{date_name, moment_name, timestamp};
use crate::facts::{Found, Package};
use crate::key::Key;
use crate::numbers::{bytes, grouped};
use crate::readme;
use crate::site::State;

/// An item in a list of packages, versions or maintainers.
struct Link {
    name: String,
    address: String,
    /// A dependency's version range, or a version's publication date.
    note: String,
}

#[derive(Template)]
#[template(path = "package.html")]
struct PackagePage<'a> {
    query: &'a str,
    package: &'a Package,
    is_watched: bool,
    published: String,
    timestamp: String,
    counts: Option<Counts>,
    /// Why there are no counts.
    missing: String,
    readme: String,
    versions: Vec<Link>,
    more_versions: String,
    dependencies: Vec<Link>,
    peer_dependencies: Vec<Link>,
    /// The cached packages that depend on this one.
    dependents: Vec<Link>,
    maintainers: Vec<Link>,
    size: String,
    as_of: String,
    /// Why the last refresh failed, or empty.
    failure: &'a str,
}

fn links(dependencies: &[(String, String)]) -> Vec<Link> {
    let link =
        |(name, range): &(String, String)| Link { name: name.clone(), address: address(name), note: range.clone() };
    dependencies.iter().map(link).collect()
}

/// The maximum number of dependents shown.
const DEPENDENTS_MAX: usize = 50;

/// Returns the cached packages that depend on `name`.
fn dependents(state: &State, name: &str) -> Vec<Link> {
    let depends = |package: &&Package| package.dependencies.iter().any(|(other, _)| other == name);
    let link =
        |package: &Package| Link { name: package.name.clone(), address: address(&package.name), note: String::new() };
    packages(state).filter(depends).take(DEPENDENTS_MAX).map(link).collect()
}

impl<'a> PackagePage<'a> {
    fn new(state: &'a State, package: &'a Package, entry: &'a Entry, is_watched: bool) -> PackagePage<'a> {
        let known = downloads(state, &package.name);
        let hidden = package.versions_count - package.versions.len() as u64;
        PackagePage {
            query: "",
            is_watched,
            published: if package.published_ms == 0 { String::new() } else { date_name(package.published_ms) },
            timestamp: timestamp(package.published_ms),
            counts: known.filter(|known| !known.daily.is_empty()).map(Counts::from),
            missing: match (known, failure(state, &Key::Downloads(package.name.clone()))) {
                (Some(_), _) => "No downloads are counted for this package.".into(),
                (None, "") => "The download counts are still loading: reload in a moment.".into(),
                (None, why) => format!("The downloads are missing: {why}."),
            },
            readme: package
                .readme
                .as_deref()
                .map(|text| readme::rendered(text, package.repository.as_deref(), package.directory.as_deref()))
                .unwrap_or_default(),
            versions: package
                .versions
                .iter()
                .map(|version| Link {
                    name: version.number.clone(),
                    address: String::new(),
                    note: date_name(version.published_ms),
                })
                .collect(),
            more_versions: if hidden == 0 { String::new() } else { grouped(hidden) },
            dependencies: links(&package.dependencies),
            peer_dependencies: links(&package.peer_dependencies),
            dependents: dependents(state, &package.name),
            maintainers: package
                .maintainers
                .iter()
                .map(|name| Link { name: name.clone(), address: format!("/@{}", encoded(name)), note: String::new() })
                .collect(),
            size: match package.size {
                None => String::new(),
                Some((size, 0)) => bytes(size),
                Some((size, files)) => format!("{} in {} files", bytes(size), grouped(files)),
            },
            as_of: moment_name(entry.fetched_ms),
            failure: entry.failure.as_deref().unwrap_or_default(),
            package,
        }
    }
}

/// `GET /pkg:NAME`.
pub(super) async fn page(app: &Arc<App>, headers: &HeaderMap, name: &str) -> Response {
    let keys = [Key::Package(name.into()), Key::Downloads(name.into())];
    app.fetcher.begin(&keys);
    app.fetcher.get(&keys[..1]).await;
    let state = app.fetcher.get_soon(&keys).await;
    match state.cache.get(&keys[0]).and_then(|entry| Some((entry, entry.found.as_ref()?))) {
        Some((entry, Found::Package(package))) => {
            app.counter.view(name);
            let is_watched = own_list(headers).is_some_and(|list| state.lists.get(&list).iter().any(|it| it == name));
            let variant = format!("{} {is_watched}", address(name));
            let stamp = state.cache.stamp(&keys) ^ u64::from(is_watched);
            app.cache
                .answer(headers, variant, stamp, || rendered(&PackagePage::new(&state, package, entry, is_watched)))
        }
        Some(_) => Message::new(StatusCode::NOT_FOUND, "There is no package of this name")
            .more(name)
            .search(name)
            .answer(headers),
        None => app.unavailable(headers, &state, &keys[0], "This package is not known here yet"),
    }
}
