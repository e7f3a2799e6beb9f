//! What of a README's HTML is let into a page.

use std::borrow::Cow;
use std::collections::HashSet;

use ammonia::{Builder, UrlRelative};

/// In front of all names in a README, so that they are none of the page's own.
const PREFIX: &str = "readme-";

/// Leaves out all that could do more than be read. Relative links lead into the repository.
pub(super) fn cleaned(unsafe_html: &str, repository: Option<&str>, directory: Option<&str>) -> String {
    let directory =
        directory.map(|it| format!("{}/", it.trim_start_matches("./").trim_matches('/'))).unwrap_or_default();
    let repository = repository.map(|page| (page.to_owned(), directory));
    let mut cleaner = Builder::default();
    cleaner
        .link_rel(Some("nofollow noopener noreferrer"))
        .url_schemes(HashSet::from(["https", "http", "mailto"]))
        // The filter below makes them absolute, or leaves them out.
        .url_relative(UrlRelative::PassThrough)
        .id_prefix(Some(PREFIX))
        .add_tag_attributes("div", ["aria-level", "id"])
        .add_tag_attribute_values("div", "role", ["heading"])
        .add_tag_attribute_values("div", "tabindex", ["0"])
        .set_tag_attribute_value("img", "loading", "lazy")
        .set_tag_attribute_value("img", "referrerpolicy", "no-referrer")
        // It may be wider than the page: then it can be scrolled by keyboard, too.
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

/// An address as it is, or within the repository.
fn address<'a>(value: &'a str, repository: Option<&(String, String)>, kind: &str) -> Option<Cow<'a, str>> {
    // Schemes were looked at before.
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
