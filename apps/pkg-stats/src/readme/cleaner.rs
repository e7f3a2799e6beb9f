//! Sanitizes the HTML of a README.

use std::borrow::Cow;
use std::collections::HashSet;

use ammonia::{Builder, UrlRelative};

/// The prefix for ids in a README, so that they cannot collide with those of the page.
const PREFIX: &str = "readme-";

/// Removes all active content, and resolves relative links against the repository.
pub(super) fn cleaned(unsafe_html: &str, repository: Option<&str>, directory: Option<&str>) -> String {
    let directory =
        directory.map(|it| format!("{}/", it.trim_start_matches("./").trim_matches('/'))).unwrap_or_default();
    let repository = repository.map(|page| (page.to_owned(), directory));
    let mut cleaner = Builder::default();
    cleaner
        .link_rel(Some("nofollow noopener noreferrer"))
        .url_schemes(HashSet::from(["https", "http", "mailto"]))
        // The filter below makes relative URLs absolute or removes them.
        .url_relative(UrlRelative::PassThrough)
        .id_prefix(Some(PREFIX))
        .add_tag_attributes("div", ["aria-level", "id"])
        .add_tag_attribute_values("div", "role", ["heading"])
        .add_tag_attribute_values("div", "tabindex", ["0"])
        .set_tag_attribute_value("img", "loading", "lazy")
        .set_tag_attribute_value("img", "referrerpolicy", "no-referrer")
        // A code block may be wider than the page, so make it scrollable by keyboard.
        .set_tag_attribute_value("pre", "tabindex", "0")
        .attribute_filter(move |element, attribute, value| match (element, attribute) {
            ("img", "src") => {
                address(value, repository.as_ref(), "raw").filter(|address| address.starts_with("https://"))
            }
            ("a", "href") => match value.strip_prefix('#') {
                Some(name) => Some(format!("#{PREFIX}{name}").into()),
                None => address(value, repository.as_ref(), "blob"),
            },
            (_, "cite" | "href" | "src") => None,
            _ => Some(value.into()),
        });
    cleaner.clean(unsafe_html).to_string()
}

/// Returns an absolute URL unchanged, and resolves a relative one against the repository.
fn address<'a>(value: &'a str, repository: Option<&(String, String)>, kind: &str) -> Option<Cow<'a, str>> {
    // The sanitizer has already checked the scheme.
    if value.split(['/', '?', '#']).next().is_some_and(|first| first.contains(':')) {
        return Some(value.into());
    }
    let path = value.trim_start_matches("./");
    if path.starts_with("//") || path.starts_with('\\') {
        return None;
    }
    let (page, directory) = repository?;
    let directory = if path.starts_with('/') { "" } else { directory };
    Some(format!("{page}/{kind}/HEAD/{directory}{}", path.trim_start_matches('/')).into())
}
