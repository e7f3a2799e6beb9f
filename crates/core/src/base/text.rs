//! Decodes the bytes of text files as editors, shells and spreadsheets save them.

use std::borrow::Cow;
use std::fmt;

/// The byte-order mark, as a character.
const MARK: char = '\u{feff}';

/// The number of bytes inspected to guess a file's format.
const SAMPLE_BYTES: usize = 4096;

/// Decodes a text file: UTF-8, with or without a byte-order mark, or UTF-16 with one.
///
/// Returns the text without the mark. Line endings are unchanged; [`str::lines`] handles both kinds.
///
/// ```
/// use conflux_core::text::decode;
///
/// assert_eq!(decode(b"\xef\xbb\xbfwords\r\n")?, "words\r\n");
/// assert_eq!(decode(b"\xff\xfew\0o\0")?, "wo");
/// assert_eq!(
///     decode(b"[a]\nna\xefve").unwrap_err().to_string(),
///     "not UTF-8 text at line 2, column 3 (byte 7): it seems to be Windows-1252 or Latin-1; save it as UTF-8"
/// );
/// # Ok::<(), conflux_core::text::NotText>(())
/// ```
///
/// # Errors
/// Fails for other encodings and for binary data. The error never includes the file's contents, which may be secret.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    match bytes {
        // The little-endian UTF-32 mark starts with the UTF-16 mark, so check it first.
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::at_start(Seems::Utf32)),
        [0xff, 0xfe, units @ ..] => decode_utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => decode_utf16(units, u16::from_be_bytes),
        _ => decode_utf8(bytes),
    }
}

fn decode_utf8(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (valid, is_cut) = match std::str::from_utf8(bytes) {
        Ok(text) => (text, false),
        Err(error) => {
            let valid = std::str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default();
            // If there is no other multi-byte character, the final byte may be Latin-1 instead of truncated UTF-8.
            (valid, error.error_len().is_none() && !valid.is_ascii())
        }
    };
    match valid.split_once('\0') {
        Some((text, _)) => Err(NotText::after(text, text.len(), Seems::of(bytes))),
        None if valid.len() == bytes.len() => Ok(Cow::Borrowed(valid.trim_start_matches(MARK))),
        None => Err(NotText::after(valid, valid.len(), if is_cut { Seems::Cut } else { Seems::of(bytes) })),
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, NotText> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let mut units = 0;
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match character {
            Ok('\0') => return Err(NotText::after(&text, 2 + 2 * units, Seems::HasNul)),
            Ok(character) => {
                units += character.len_utf16();
                text.push(character);
            }
            Err(_) => return Err(NotText::after(&text, 2 + 2 * units, Seems::BrokenUtf16)),
        }
    }
    if !rest.is_empty() {
        return Err(NotText::after(&text, 2 + 2 * units, Seems::BrokenUtf16));
    }
    let marks = text.len() - text.trim_start_matches(MARK).len();
    text.drain(..marks);
    Ok(Cow::Owned(text))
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
pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The words by which a message says that code was stopped at its time limit, while it ran or while it loaded.
#[doc(hidden)]
pub const TIME_LIMIT_WORDS: [&str; 2] = ["ran longer than", "did not finish loading"];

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

/// An error from decoding text, with the position and a guess at the actual format. It includes none of the contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not UTF-8 text at line {line}, column {column} (byte {byte}): {seems}")]
pub struct NotText {
    line: usize,
    column: usize,
    byte: usize,
    seems: Seems,
}

impl NotText {
    fn at_start(seems: Seems) -> NotText {
        NotText { line: 1, column: 1, byte: 1, seems }
    }

    /// Creates an error positioned after `text`, which occupies `bytes` bytes of the file.
    fn after(text: &str, bytes: usize, seems: Seems) -> NotText {
        let last = text.rsplit('\n').next().unwrap_or_default();
        let line = 1 + text.bytes().filter(|byte| *byte == b'\n').count();
        NotText {
            line,
            column: 1 + last.chars().filter(|character| *character != MARK).count(),
            byte: 1 + bytes,
            seems,
        }
    }

    /// Returns the line of the first invalid byte, counted from 1.
    #[must_use]
    pub fn line(&self) -> usize {
        self.line
    }

    /// Returns the column of the first invalid byte in characters, counted from 1.
    #[must_use]
    pub fn column(&self) -> usize {
        self.column
    }

    /// Returns the position of the first invalid byte in the file, counted from 1.
    #[must_use]
    pub fn byte(&self) -> usize {
        self.byte
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seems {
    Compressed(&'static str),
    Der,
    Utf32,
    MarklessUtf16,
    BrokenUtf16,
    Cut,
    Ansi,
    Binary,
    HasNul,
}

impl Seems {
    /// Guesses the format of a file that is not UTF-8 or contains a NUL byte, from its first bytes.
    fn of(bytes: &[u8]) -> Seems {
        if let Some(name) = compression(bytes) {
            return Seems::Compressed(name);
        }
        if matches!(bytes, [0x30, 0x81..=0x84, ..]) {
            return Seems::Der;
        }
        let sample = &bytes[..bytes.len().min(SAMPLE_BYTES)];
        let (pairs, _) = sample.as_chunks::<2>();
        // Most UTF-16 files are mainly ASCII, so the same byte of most pairs is 0.
        for ascii in [0, 1] {
            let is_ascii = |pair: &&[u8; 2]| pair[1 - ascii] == 0 && pair[ascii] != 0;
            if pairs.len() > 1 && pairs.iter().filter(is_ascii).count() * 2 > pairs.len() {
                return Seems::MarklessUtf16;
            }
        }
        let is_control = |byte: &u8| *byte < b' ' && !matches!(byte, b'\t' | b'\n' | b'\r' | 0x0c);
        match sample.iter().any(is_control) {
            _ if sample.contains(&0) => Seems::HasNul,
            true => Seems::Binary,
            false => Seems::Ansi,
        }
    }
}

impl fmt::Display for Seems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Seems::Compressed(name) => {
                return write!(f, "it seems to be compressed with {name}; decompress it first");
            }
            Seems::Der => "it seems to be DER, the binary form of keys and certificates; convert it to PEM",
            Seems::Utf32 => "it seems to be UTF-32; save it as UTF-8",
            Seems::MarklessUtf16 => "it seems to be UTF-16 without a byte-order mark; save it as UTF-8",
            Seems::BrokenUtf16 => "it begins as UTF-16, and half a character is missing here; save it as UTF-8",
            Seems::Cut => "the last character is incomplete: the file seems to be cut off",
            Seems::Ansi => "it seems to be Windows-1252 or Latin-1; save it as UTF-8",
            Seems::Binary => "it seems to be binary data",
            Seems::HasNul => "there is a byte 0, so it seems to be binary data",
        })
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
        let text = "a: \"naïve 🙂\"\r\nb\n";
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
    fn other_bytes_are_refused_with_their_likely_format() {
        let cases: [(Vec<u8>, &str); 14] = [
            (b"caf\xe9".to_vec(), "line 1, column 4 (byte 4): it seems to be Windows-1252"),
            ("\u{feff}é\n\u{e9}".bytes().chain([0xff, b'x']).collect(), "line 2, column 2 (byte 9): "),
            (utf16("secret\n", u16::to_le_bytes), "line 1, column 2 (byte 2): it seems to be UTF-16 without"),
            (utf16("secret\n", u16::to_be_bytes), "(byte 1): it seems to be UTF-16 without"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
            (b"\0\0\xfe\xff\0\0\0a".to_vec(), "UTF-32"),
            (b"\xff\xfea\0\n\0\x00\xd8b\0".to_vec(), "line 2, column 1 (byte 7): it begins as UTF-16"),
            (b"\xff\xfea\0b".to_vec(), "(byte 5): it begins as UTF-16"),
            (b"\x1f\x8b\x08\0\0".to_vec(), "gzip; decompress"),
            (b"PK\x03\x04\x14\0\0".to_vec(), "zip; decompress"),
            (b"\x30\x82\x01\x0a\x02".to_vec(), "DER"),
            ("é".bytes().chain([b' ', 0xc3]).collect(), "column 3 (byte 4): the last character is incomplete"),
            (b"abc\0def".to_vec(), "column 4 (byte 4): there is a byte 0"),
            (b"\xff\xfea\0\0\0".to_vec(), "column 2 (byte 5): there is a byte 0"),
        ];
        for (bytes, part) in cases {
            let error = decode(&bytes).unwrap_err().to_string();
            assert!(error.contains(part), "{bytes:x?}: {error}");
        }
    }

    #[test]
    fn an_error_shows_nothing_of_the_content() {
        let error = decode(b"hunter2\xff").unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2"));
        assert_eq!((error.line(), error.column(), error.byte()), (1, 8, 8));
    }
}
