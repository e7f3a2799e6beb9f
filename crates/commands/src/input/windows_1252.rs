//! Recognizes Windows-1252, in which Excel saves CSV in Western Europe and the Americas.
//!
//! Such a file does not name its encoding, and almost any bytes are valid in it. It is therefore accepted only if nothing
//! suggests another encoding.

use crate::input::parser::LineError;

/// The characters of the bytes 0x80 to 0x9f, with NUL for those that have none. All other bytes are their own code points.
const HIGH_CHARACTERS: [char; 32] = [
    '€', '\0', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\0', 'Ž', '\0', //
    '\0', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\0', 'ž', 'Ÿ',
];

/// A Western word does not have this many letters outside ASCII in a row. Cyrillic or Chinese in its own code page does.
const FOREIGN_RUN: usize = 4;

/// Western text hardly ever has these characters. Their bytes are common in Japanese and Central European code pages.
const UNUSED: [char; 8] = ['\0', 'ƒ', 'ˆ', '˜', 'Ÿ', '¤', '¯', '¸'];

/// These signs never stand inside a word. Their bytes are letters in Central European code pages.
const SIGNS: &str = "£¥¿¹³¼¾±";

/// These signs follow a word in Western text.
const CLOSING_SIGNS: &str = "®™©°²³´’”“»…†\u{a0}";

/// Decides by the first line that is not ASCII.
#[derive(Default)]
pub(crate) enum Detector {
    #[default]
    Undecided,
    Utf8,
    Windows1252,
}

impl Detector {
    pub(crate) fn is_windows_1252(&self) -> bool {
        matches!(self, Detector::Windows1252)
    }

    /// Decodes a line, or returns `None` if it must be read as UTF-8.
    pub(crate) fn decode(&mut self, line: &[u8]) -> Option<Result<String, LineError>> {
        // A NUL shows that the input is not text at all, which the reader of UTF-8 explains.
        if line.is_ascii() || line.contains(&0) {
            return None;
        }
        let is_utf8 = str::from_utf8(line).is_ok();
        if let Detector::Undecided = self {
            *self = if is_utf8 && !is_utf8_by_chance(line) { Detector::Utf8 } else { Detector::Windows1252 };
        }
        // A few pairs of Windows-1252, such as `ß“`, are also valid UTF-8. These two bytes start the Western letters of UTF-8.
        let is_mixed = is_utf8 && line.iter().any(|byte| matches!(byte, 0xc3 | 0xe2));
        self.is_windows_1252().then(|| text_of(line).filter(|_| !is_mixed).ok_or(LineError::UnknownEncoding))
    }
}

/// Returns whether a valid line of UTF-8 is more likely Windows-1252.
///
/// A word such as `CAFÉ®` or `Gruß“` ends with two bytes that are also one character of UTF-8. That character would be
/// a phonetic sign or a letter of another script, which does not end a word of Latin letters.
fn is_utf8_by_chance(line: &[u8]) -> bool {
    let mut rest = line;
    while let Some(at) = rest.iter().position(|byte| !byte.is_ascii()) {
        let ([.., second_last, last], [letter, sign, after @ ..]) = rest.split_at(at) else { return false };
        let ends_word = match letter {
            // In UTF-8, these bytes start the combining accents, and the Greek letters of names such as `TNFα`.
            0xcc..=0xcf => false,
            0xc6..=0xde => second_last.is_ascii_uppercase() && last.is_ascii_uppercase(),
            0xdf => last.is_ascii_alphabetic(),
            _ => false,
        };
        let is_closed = CLOSING_SIGNS.contains(character_of(*sign));
        if !ends_word || !is_closed || (after.first().is_some_and(u8::is_ascii_alphabetic) && *sign != 0xa0) {
            return false;
        }
        rest = after;
    }
    true
}

fn character_of(byte: u8) -> char {
    match byte {
        0x80..0xa0 => HIGH_CHARACTERS[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

fn text_of(line: &[u8]) -> Option<String> {
    let text = String::from_iter(line.iter().copied().map(character_of));
    let mut runs = text.split(|character: char| character.is_ascii() || !character.is_alphabetic());
    let characters = Vec::from_iter(text.chars());
    let has_sign_in_word = characters.windows(3).any(|three| match *three {
        [before, sign, after] => SIGNS.contains(sign) && before.is_alphabetic() && after.is_alphabetic(),
        _ => false,
    });
    let is_foreign = text.contains(UNUSED) || has_sign_in_word || runs.any(|run| run.chars().count() >= FOREIGN_RUN);
    (!is_foreign).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_valid_in_both_encodings_is_read_in_the_likelier_one() {
        for (bytes, text) in [(&b"MONCAF\xc9\xae Gold"[..], "MONCAFÉ® Gold"), (b"Gru\xdf\x85,1", "Gruß…,1")] {
            assert_eq!(Detector::default().decode(bytes), Some(Ok(text.to_owned())));
        }
        for text in ["MONCAFÉ® Gold", "TNFα", "BRAȘOV", "IAȘI", "\u{feff}NESTLɮ", "USBб", "ɮ", "CAFE\u{301}"] {
            assert_eq!(Detector::default().decode(text.as_bytes()), None, "{text}");
        }
    }
}
