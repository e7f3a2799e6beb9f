//! Helpers for parsing and showing user text.

/// The separators within a line. They match JSON's white space, so that both parsers agree.
pub(crate) const WHITE_SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// Truncates `text` to `chars_max` characters, so that an error fits on one line.
pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        None => text.to_owned(),
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}
