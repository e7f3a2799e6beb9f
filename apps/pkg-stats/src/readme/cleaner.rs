//! Sanitizes the HTML of a README.

use std::borrow::Cow;
use std::collections::HashSet;

use ammonia::{Builder, Url, UrlRelative};
use percent_encoding::percent_decode_str;

use super::repository::{Form, Repository};

/// The prefix for ids in a README, so that they cannot collide with those of the page.
const PREFIX: &str = "readme-";

/// Removes all active content, and resolves relative links against the repository.
pub(super) fn cleaned(unsafe_html: &str, repository: Option<Repository>) -> String {
    let mut cleaner = Builder::default();
    cleaner
        .link_rel(Some("nofollow noopener noreferrer"))
        .url_schemes(HashSet::from(["https", "http", "mailto"]))
        // The filter below makes relative URLs absolute or removes them.
        .url_relative(UrlRelative::PassThrough)
        .add_generic_attributes(["id", "align"])
        .add_tag_attributes("a", ["name"])
        .add_tag_attributes("div", ["aria-level"])
        .add_tag_attribute_values("div", "role", ["heading"])
        .add_tag_attribute_values("div", "tabindex", ["0"])
        .set_tag_attribute_value("img", "loading", "lazy")
        .set_tag_attribute_value("img", "referrerpolicy", "no-referrer")
        // A code block may be wider than the page, so make it scrollable by keyboard.
        .set_tag_attribute_value("pre", "tabindex", "0")
        .attribute_filter(move |element, attribute, value| match (element, attribute) {
            ("img", "src") => {
                address(value, repository.as_ref(), Form::Raw).filter(|address| address.starts_with("https://"))
            }
            ("a", "href") => match value.strip_prefix('#') {
                Some("" | "readme") => Some("#readme".into()),
                Some(name) => Some(format!("#{}", anchor(name)).into()),
                None => address(value, repository.as_ref(), Form::Page),
            },
            (_, "id" | "name") => Some(anchor(value).into()),
            (_, "cite" | "href" | "src") => None,
            _ => Some(value.into()),
        });
    cleaner.clean(unsafe_html).to_string()
}

/// Returns the id that an anchor has in the page. GitHub ignores its case and its own prefix, so READMEs vary in both.
fn anchor(name: &str) -> String {
    let name = percent_decode_str(name).decode_utf8_lossy().to_lowercase();
    format!("{PREFIX}{}", name.trim_start_matches("user-content-"))
}

/// Returns an absolute URL unchanged, and resolves a relative one against the repository.
fn address<'a>(value: &'a str, repository: Option<&Repository>, form: Form) -> Option<Cow<'a, str>> {
    if matches!(form, Form::Raw) && value.starts_with("https://github.com/") {
        // GitHub shows such an image although the address names its page.
        return Some(value.replacen("/blob/", "/raw/", 1).into());
    }
    // The sanitizer checks the scheme.
    if Url::parse(value).is_ok() {
        return Some(value.into());
    }
    if value.starts_with("//") {
        return Some(format!("https:{value}").into());
    }
    repository?.resolve(value, form).map(Cow::from)
}
