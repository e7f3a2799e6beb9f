//! URLs of pages.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that are percent-encoded in links.
const PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@').remove(b'/');

/// Returns the path of a package's page.
pub(super) fn address(package: &str) -> String {
    format!("/pkg:{}", utf8_percent_encode(package, PATH))
}

pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, PATH).to_string()
}
