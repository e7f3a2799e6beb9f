//! The page of a package.

use std::sync::Arc;

use askama::Template;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use tokio::task::spawn_blocking;

use super::address::{address, encoded};
use super::age::Age;
use super::answer::{Message, rendered, unavailable};
use super::app::App;
use super::counts::Counts;
use super::lookup::{Known, Lookup};
use super::row::Date;
use super::watch::own_list;
use crate::facts::Package;
use crate::key::Key;
use crate::names::split_version;
use crate::numbers::{bytes, counted, grouped};
use crate::readme;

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
    /// The page of the latest version, if the visitor has asked for a certain one.
    latest: Option<String>,
    is_watched: bool,
    published: Option<Date>,
    counts: Option<Counts>,
    readme: &'a str,
    versions: Vec<Link>,
    more_versions: String,
    dependencies: Vec<Link>,
    peer_dependencies: Vec<Link>,
    /// The cached packages that depend on this one.
    dependents: Vec<Link>,
    maintainers: Vec<Link>,
    size: String,
    age: Age,
}

fn links(dependencies: &[(String, String)]) -> Vec<Link> {
    let link =
        |(name, range): &(String, String)| Link { name: name.clone(), address: address(name), note: range.clone() };
    dependencies.iter().map(link).collect()
}

/// The maximum number of dependents shown.
const DEPENDENTS_MAX: usize = 50;

/// Returns the cached packages that depend on `name`.
fn dependents(lookup: &Lookup, name: &str) -> Vec<Link> {
    let depends = |package: &&Package| package.dependencies.iter().any(|(other, _)| other == name);
    let link =
        |package: &Package| Link { name: package.name.clone(), address: address(&package.name), note: String::new() };
    lookup.packages().filter(depends).take(DEPENDENTS_MAX).map(link).collect()
}

impl<'a> PackagePage<'a> {
    fn new(lookup: &Lookup, keys: &[Key], package: &'a Package, readme: &'a str, is_watched: bool) -> PackagePage<'a> {
        let hidden = package.versions_count - package.versions.len() as u64;
        let versions = package.versions.iter().map(|version| Link {
            name: version.number.clone(),
            address: address(&format!("{}@{}", package.name, version.number)),
            note: Date::of(version.published).map_or_else(|| "date unknown".to_owned(), |date| date.name),
        });
        let maintainers = package.maintainers.iter().map(|name| Link {
            name: name.clone(),
            address: format!("/@{}", encoded(name)),
            note: String::new(),
        });
        PackagePage {
            query: "",
            latest: matches!(keys[0], Key::Release { .. }).then(|| address(&package.name)),
            is_watched,
            published: Date::of(package.published),
            counts: lookup.downloads(&package.name).value().map(Counts::of),
            readme,
            versions: versions.collect(),
            more_versions: if hidden == 0 { String::new() } else { grouped(hidden) },
            dependencies: links(&package.dependencies),
            peer_dependencies: links(&package.peer_dependencies),
            dependents: dependents(lookup, &package.name),
            maintainers: maintainers.collect(),
            size: match package.size {
                None => String::new(),
                Some((size, 0)) => bytes(size),
                Some((size, files)) => format!("{} in {}", bytes(size), counted(files, "file", "files")),
            },
            age: lookup.age(keys),
            package,
        }
    }
}

/// Returns a package's README as HTML.
async fn readme_of(app: &App, package: &Package) -> Arc<str> {
    let Some(markdown) = &package.readme else { return Arc::default() };
    let render = async {
        let (markdown, repository, directory) =
            (markdown.clone(), package.repository.clone(), package.directory.clone());
        // A large README is slow to render, so other requests run meanwhile.
        let html = spawn_blocking(move || readme::rendered(&markdown, repository.as_deref(), directory.as_deref()));
        html.await.unwrap_or_default().into()
    };
    app.readmes.get((markdown, &package.repository, &package.directory), render).await
}

/// `GET /pkg:NAME` and `GET /pkg:NAME@VERSION`.
pub(super) async fn page(app: &Arc<App>, headers: &HeaderMap, asked: &str) -> Response {
    let (name, wanted) = split_version(asked);
    let (key, absence) = match wanted {
        None => (Key::Package(name.into()), "There is no package of this name"),
        Some(wanted) => (Key::Release { name: name.into(), wanted: wanted.into() }, "There is no such version"),
    };
    let keys = [key, Key::Downloads(name.into())];
    app.fetcher.begin(&keys);
    app.fetcher.get(&keys[..1]).await;
    app.fetcher.get_soon(&keys).await;
    let lookup = app.lookup();
    let package = match lookup.release(&keys[0]) {
        Known::Current(package) | Known::Old(package, _) => package,
        Known::Absent => return Message::new(StatusCode::NOT_FOUND, absence).more(asked).search(name).answer(headers),
        Known::Unknown(obstacle) => return unavailable(headers, "This package is not known here yet", &obstacle),
    };
    app.counter.view(name);
    let is_watched = own_list(headers).is_some_and(|list| lookup.state.lists.get(&list).iter().any(|it| it == name));
    let readme = readme_of(app, package).await;
    app.shared_page(headers, rendered(&PackagePage::new(&lookup, &keys, package, &readme, is_watched))).await
}
