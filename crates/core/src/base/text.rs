//! Decodes text, and prepares it for messages.

use std::borrow::Cow;
use std::str::Utf8Error;

use encoding_rs::UTF_8;

/// The byte-order mark, as a character.
const MARK: char = '\u{feff}';

/// Decodes a text file: UTF-8, with or without a byte-order mark, or UTF-16 with one.
///
/// Returns the text without the mark. Line endings are unchanged.
///
/// ```
/// use conflux_core::text::decode;
///
/// assert_eq!(decode(b"\xef\xbb\xbfwords\r\n")?, "words\r\n");
/// assert_eq!(decode(b"\xff\xfew\0o\0")?, "wo");
/// assert_eq!(
///     decode(b"[a]\nna\xefve").unwrap_err().to_string(),
///     "not UTF-8 text at line 2, column 3; save it as UTF-8"
/// );
/// # Ok::<(), conflux_core::text::NotText>(())
/// ```
///
/// # Errors
/// Fails for other encodings and for binary data. The error never includes the file's contents, which may be secret.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // NUL is valid Unicode, but text files do not contain it.
    let is_invalid = |character| character == '\0' || (is_malformed && character == char::REPLACEMENT_CHARACTER);
    match text.find(is_invalid) {
        Some(at) => Err(NotText::after(&text[..at])),
        // Some tools add a mark to a file that already has one, and the decoder removes only the first.
        None if text.starts_with(MARK) => Ok(text.trim_start_matches(MARK).to_owned().into()),
        None => Ok(text),
    }
}

/// Like [`decode`], but replaces invalid bytes with U+FFFD. Use it to search a file, not to read a value.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Returns text that must be UTF-8, such as the body of an HTTP message, without its byte-order mark.
///
/// # Errors
/// Fails if the bytes are not UTF-8.
pub fn utf8(bytes: &[u8]) -> Result<&str, Utf8Error> {
    Ok(str::from_utf8(bytes)?.trim_start_matches(MARK))
}

/// Trims white space and byte-order marks, which a variable may contain if it was read from a file.
///
/// ```
/// assert_eq!(conflux_core::text::trimmed("\u{feff}node b\r\n"), "node b");
/// ```
#[must_use]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || character == MARK)
}

/// Truncates a text to `chars_max` characters, adding an ellipsis if anything was removed.
#[doc(hidden)]
#[must_use]
pub fn shortened(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Identifies a compression format from a file's first bytes.
#[must_use]
pub fn compression(bytes: &[u8]) -> Option<&'static str> {
    const STARTS: [(&[u8], &str); 5] = [
        (b"\x1f\x8b", "gzip"),
        (b"PK\x03\x04", "zip"),
        (b"\x28\xb5\x2f\xfd", "zstd"),
        (b"\xfd7zXZ\0", "xz"),
        (b"BZh", "bzip2"),
    ];
    STARTS.iter().find(|(start, _)| bytes.starts_with(start)).map(|(_, name)| *name)
}

/// An error from decoding text, with the position of the first invalid byte. It includes none of the contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not UTF-8 text at line {line}, column {column}; save it as UTF-8")]
pub struct NotText {
    line: usize,
    column: usize,
}

impl NotText {
    /// Creates an error positioned after `text`.
    fn after(text: &str) -> NotText {
        let last_line = text.rsplit('\n').next().unwrap_or_default();
        NotText { line: 1 + text.matches('\n').count(), column: 1 + last_line.chars().count() }
    }

    /// Returns the line, counted from 1.
    #[must_use]
    pub fn line(&self) -> usize {
        self.line
    }

    /// Returns the column in characters, counted from 1.
    #[must_use]
    pub fn column(&self) -> usize {
        self.column
    }
}

/// Escapes line breaks and other control characters as JSON does, so that the text can neither forge a line of a log
/// nor control a terminal.
#[must_use]
pub fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, &[])
}

/// Like [`one_line`], but keeps line feeds and tabs.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    escaped(text, &['\n', '\t'])
}

fn escaped<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    // Also escape line separators and bidirectional control marks.
    let is_unsafe = |c: char| {
        (c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')) && !kept.contains(&c)
    };
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            c if !is_unsafe(c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            c => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_encoding_with_a_bom_gives_the_same_text() {
        let text = "a: \"naïve 🙂 \u{fffd}\"\r\nb\n";
        assert!(matches!(decode(text.as_bytes()), Ok(Cow::Borrowed(same)) if same == text));
        let marked = format!("{MARK}{text}");
        for bytes in [
            marked.as_bytes().to_vec(),
            format!("{MARK}{marked}").into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
        for empty in [&b""[..], b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"] {
            assert_eq!(decode(empty).as_deref(), Ok(""));
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_position() {
        let cases: [(&[u8], (usize, usize)); 10] = [
            (b"caf\xe9", (1, 4)),
            (b"\xef\xbb\xbf\xc3\xa9\n\xc3\xa9\xffx", (2, 2)),
            (b"\xc3\xa9 \xc3", (1, 3)),
            (b"abc\0def", (1, 4)),
            // UTF-16 without a mark, with half a character, and with half a code unit.
            (b"a\0b\0", (1, 2)),
            (b"\xff\xfea\0\n\0\x00\xd8b\0", (2, 1)),
            (b"\xff\xfea\0b", (1, 2)),
            (b"\xff\xfea\0\x00\xd8", (1, 2)),
            // UTF-32.
            (b"\xff\xfe\0\0a\0\0\0", (1, 1)),
            (b"\0\0\xfe\xff\0\0\0a", (1, 1)),
        ];
        for (bytes, (line, column)) in cases {
            assert_eq!(decode(bytes), Err(NotText { line, column }), "{bytes:x?}");
        }
    }

    #[test]
    fn an_error_shows_nothing_of_the_content() {
        let error = decode(b"hunter2\xff").unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2"));
        assert_eq!((error.line(), error.column()), (1, 8));
    }
}
