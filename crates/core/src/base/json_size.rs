//! Measures a JSON text without building its value, which can take fifty times the memory.

/// The deepest nesting of a state in JavaScript, as in `json-rules.js`.
pub const SCRIPT_DEPTH_MAX: usize = 100;

/// Integers with fewer digits are exact in JavaScript.
const EXACT_DIGITS: usize = 16;

/// The size of a valid JSON text.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct JsonSize<'a> {
    /// A lower bound for the bytes of the value's compact text, unless its numbers have superfluous digits.
    pub bytes: usize,
    /// The number of arrays and objects around the innermost value.
    pub depth: usize,
    /// The first integer that JavaScript would read as another number.
    pub inexact: Option<&'a str>,
}

impl JsonSize<'_> {
    /// Measures `text`.
    #[must_use]
    pub fn of(text: &str) -> JsonSize<'_> {
        let mut size = JsonSize::default();
        let mut depth: usize = 0;
        let mut position = 0;
        while let Some(rest @ [first, ..]) = text.as_bytes().get(position..) {
            let (length, bytes) = match first {
                b'"' => string_at(rest),
                b'-' | b'0'..=b'9' => {
                    let length = rest.iter().take_while(|byte| b"+-.0123456789Ee".contains(byte)).count();
                    let number = &text[position..position + length];
                    if size.inexact.is_none() && is_inexact(number) {
                        size.inexact = Some(number);
                    }
                    (length, length)
                }
                other => (1, usize::from(!other.is_ascii_whitespace())),
            };
            match first {
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            size.depth = size.depth.max(depth);
            size.bytes += bytes;
            position += length;
        }
        size
    }
}

/// Returns the length of the string at the start of `text`, and its length if each escape counts as one byte.
fn string_at(text: &[u8]) -> (usize, usize) {
    let mut length = 1;
    let mut bytes = 2;
    loop {
        length += match text.get(length..).unwrap_or_default() {
            [] | [b'"', ..] => return (length + 1, bytes),
            [b'\\', b'u', ..] => 6,
            [b'\\', ..] => 2,
            _ => 1,
        };
        bytes += 1;
    }
}

/// JavaScript writes a large number with its shortest digits and zeros, so both that form and the exact one count as exact.
fn is_inexact(number: &str) -> bool {
    let digits = number.trim_start_matches('-');
    if digits.len() < EXACT_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return false;
    }
    digits.parse::<f64>().is_ok_and(|read| format!("{read}") != digits && format!("{read:.0}") != digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_escapes_and_brackets_in_strings_do_not_count() {
        let size = JsonSize::of(r#"{ "a[": [ [ "\u00e9\"]é" ], true ] }"#);
        assert_eq!(size, JsonSize { bytes: r#"{"a[":[["e']é"],true]}"#.len(), depth: 3, inexact: None });
    }

    #[test]
    fn only_an_integer_that_would_change_is_inexact() {
        let exact = "[9007199254740992, 1152921504606847000, 1152921504606846976, 0.12345678901234567, 1e300]";
        assert_eq!(JsonSize::of(exact).inexact, None);
        assert_eq!(JsonSize::of("[\"9007199254740995\", -9007199254740993]").inexact, Some("-9007199254740993"));
    }

    #[test]
    fn a_text_that_is_cut_short_is_measured() {
        for text in ["\"", "\"\\", "\"\\u0", "\"\\é", "]]", "-"] {
            assert!(JsonSize::of(text).bytes > 0, "{text}");
        }
    }
}
