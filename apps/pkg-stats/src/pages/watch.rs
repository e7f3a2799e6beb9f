//! Pages for watch lists. Each list has a secret URL.

use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::extract::{Path, State};
use axum::http::header::{COOKIE, HOST, ORIGIN, SET_COOKIE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::Response;
use conflux::PerformError;
use serde::Deserialize;

use super::age::Age;
use super::answer::{Message, moved, page, set, unavailable};
use super::app::App;
use super::counts::Counts;
use super::feeds::feed;
use super::lookup::{Known, NO_QUORUM, keys_of};
use super::meant::Meant;
use super::row::Row;
use crate::key::Key;
use crate::names::{is_name, split_version};
use crate::site::Method;

/// The length of a list's name, in hexadecimal digits.
const NAME_LENGTH: usize = 32;

#[derive(Deserialize)]
pub(super) struct Change {
    package: String,
    #[serde(default)]
    list: String,
}

type Sent = Result<Form<Change>, FormRejection>;

fn incomplete(headers: &HeaderMap) -> Response {
    Message::new(StatusCode::BAD_REQUEST, "The form does not name a package").answer(headers)
}

fn new_list() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn is_list(name: &str) -> bool {
    name.len() == NAME_LENGTH && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns the name of this browser's list from its cookie.
pub(super) fn own_list(headers: &HeaderMap) -> Option<String> {
    let cookies =
        headers.get_all(COOKIE).iter().filter_map(|cookies| cookies.to_str().ok()).flat_map(|all| all.split(';'));
    cookies.filter_map(|cookie| cookie.trim().strip_prefix("list=")).find(|name| is_list(name)).map(str::to_owned)
}

/// Returns whether a form was submitted from another site.
fn is_foreign(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match (text(SEC_FETCH_SITE), text(ORIGIN), text(HOST)) {
        (Some(site), ..) => site != "same-origin" && site != "none",
        // Older browsers only send `Origin`. A reverse proxy must forward the `Host` header for this to work.
        (None, Some(origin), host) => origin.split_once("://").map(|(_, from)| from) != host,
        (None, None, _) => false,
    }
}

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// `GET /watch`: redirects to this browser's list.
pub(super) async fn own(headers: HeaderMap) -> Response {
    match own_list(&headers) {
        Some(list) => moved(&format!("/watch/{list}")),
        None => Message::new(StatusCode::OK, "You watch no packages yet")
            .more("The page of each package has a button for it.")
            .answer(&headers),
    }
}

/// `POST /watch`: adds a package to a list, creating the list if necessary.
pub(super) async fn watch(State(app): State<Arc<App>>, headers: HeaderMap, change: Sent) -> Response {
    let Ok(Form(change)) = change else { return incomplete(&headers) };
    let (Meant::Package(package) | Meant::Text(package)) = Meant::of(&change.package) else {
        return Message::new(StatusCode::BAD_REQUEST, "Only packages can be watched, not users").answer(&headers);
    };
    let (package, _) = split_version(package);
    if is_name(package) && !is_foreign(&headers) {
        app.fetcher.get(&[Key::Package(package.into())]).await;
        match app.lookup().package(package) {
            Known::Current(_) | Known::Old(..) => {}
            Known::Absent => {
                let message = Message::new(StatusCode::NOT_FOUND, "There is no package of this name");
                return message.more(package).search(package).answer(&headers);
            }
            Known::Unknown(obstacle) => return unavailable(&headers, "This package is not known here yet", &obstacle),
        }
    }
    let known = Some(change.list.clone()).filter(|list| is_list(list)).or_else(|| own_list(&headers));
    let is_new = known.is_none();
    let list = known.unwrap_or_else(new_list);
    let method = Method::Watch { list: list.clone(), package: package.into() };
    let mut answer = changed(&app, &headers, package, &list, method).await;
    if is_new && answer.status() == StatusCode::SEE_OTHER {
        remember(&mut answer, &list);
    }
    answer
}

/// Makes `list` the list of this browser, for a year.
fn remember(answer: &mut Response, list: &str) {
    set(answer, SET_COOKIE, &format!("list={list}; Path=/; Max-Age=31536000; HttpOnly; SameSite=Lax"));
}

/// `POST /watch/LIST`: replaces this browser's list.
pub(super) async fn adopt(headers: HeaderMap, Path(list): Path<String>) -> Response {
    if let Some(refusal) = refusal(&headers, &list) {
        return refusal;
    }
    let mut answer = moved(&format!("/watch/{list}"));
    remember(&mut answer, &list);
    answer
}

/// `POST /unwatch`: removes a package from a list.
pub(super) async fn unwatch(State(app): State<Arc<App>>, headers: HeaderMap, change: Sent) -> Response {
    let Ok(Form(Change { package, list })) = change else { return incomplete(&headers) };
    let method = Method::Unwatch { list: list.clone(), package: package.clone() };
    changed(&app, &headers, &package, &list, method).await
}

/// Returns the answer to a form that may not change `list`.
fn refusal(headers: &HeaderMap, list: &str) -> Option<Response> {
    if is_foreign(headers) {
        return Some(
            Message::new(StatusCode::FORBIDDEN, "Lists can only be changed from this site's own pages").answer(headers),
        );
    }
    (!is_list(list)).then(|| Message::new(StatusCode::BAD_REQUEST, "There is no such list").answer(headers))
}

async fn changed(app: &App, headers: &HeaderMap, package: &str, list: &str, method: Method) -> Response {
    if let Some(refusal) = refusal(headers, list) {
        return refusal;
    }
    if !is_name(package) {
        return Message::new(StatusCode::BAD_REQUEST, "This is not a valid package name").more(package).answer(headers);
    }
    match app.node.perform(method).await {
        Ok(_) => moved(&format!("/watch/{list}")),
        Err(PerformError::Rejected { rejection, .. }) => {
            Message::new(StatusCode::CONFLICT, "The list was not changed").more(&rejection.message).answer(headers)
        }
        Err(error) => {
            eprintln!("pkg-stats: a list could not be changed: {error}");
            Message::new(StatusCode::SERVICE_UNAVAILABLE, "The change of the list could not be confirmed")
                .more(NO_QUORUM)
                .answer(headers)
        }
    }
}

#[derive(Template)]
#[template(path = "watch.html")]
struct WatchPage<'a> {
    query: &'a str,
    list: &'a str,
    /// This browser's own list, if that is another one.
    other: Option<String>,
    /// A name for a new list.
    fresh: String,
    counts: Option<Counts>,
    rows: Vec<Row>,
    age: Age,
}

/// `GET /watch/LIST`, and its feeds `/watch/LIST.atom` and `/watch/LIST.json`.
pub(super) async fn list(State(app): State<Arc<App>>, headers: HeaderMap, Path(path): Path<String>) -> Response {
    let (list, kind) = path.split_once('.').map_or((&*path, None), |(list, kind)| (list, Some(kind)));
    if !is_list(list) {
        return Message::new(StatusCode::NOT_FOUND, "There is no such list").answer(&headers);
    }
    let state = app.node.state();
    if state.lists.is_unused_today(list, app.fetcher.now().day()) {
        let node = app.node.clone();
        let list = list.to_owned();
        tokio::spawn(async move { node.perform(Method::Use(list)).await });
    }
    let watched = state.lists.get(list);
    if let Some(kind) = kind {
        return feed(&app, &headers, "New versions of watched packages", &format!("watch/{list}"), watched, kind).await;
    }
    let keys = keys_of(watched);
    app.fetcher.get(&keys).await;
    let lookup = app.lookup();
    let other = own_list(&headers).filter(|own| own != list);
    let watch = WatchPage {
        query: "",
        list,
        other,
        fresh: new_list(),
        counts: Counts::of_all(&lookup, watched.iter(), watched.len() as u64),
        rows: watched.iter().map(|name| Row::of_package(&lookup, name)).collect(),
        age: lookup.age(&keys),
    };
    let mut answer = page(&headers, StatusCode::OK, &watch);
    // A browser without a list joins the one whose link it opens. A mistyped link has no packages.
    if watch.other.is_none() && !watched.is_empty() {
        remember(&mut answer, list);
    }
    answer
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn cross_site_forms_are_detected() {
        let headers = |pairs: &[(&'static str, &'static str)]| -> HeaderMap {
            pairs
                .iter()
                .map(|(name, value)| (name.parse().expect("it is a name"), HeaderValue::from_static(value)))
                .collect()
        };
        assert!(!is_foreign(&headers(&[("host", "a.example"), ("origin", "https://a.example")])));
        assert!(is_foreign(&headers(&[("host", "a.example"), ("origin", "https://b.example")])));
        assert!(is_foreign(&headers(&[("host", "a.example"), ("origin", "null")])));
        assert!(is_foreign(&headers(&[("host", "a.example"), ("sec-fetch-site", "cross-site")])));
        assert!(!is_foreign(&headers(&[
            ("host", "inner:3000"),
            ("origin", "https://a.example"),
            ("sec-fetch-site", "same-origin")
        ])));
        assert!(!is_foreign(&headers(&[("host", "a.example")])));
    }
}
