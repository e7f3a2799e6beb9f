//! Finds integer literals in JSON text. Parsers convert integers that are too large to floats, which loses digits.

/// The most digits that JavaScript prints for an integer. Longer ones use exponent notation (`1e+21`).
const DIGITS_MAX: usize = 21;

/// Iterates over the integer literals in a JSON text, with their byte offsets. Skips strings, and numbers with a
/// fraction or an exponent.
///
/// ```
/// let text = r#"{"id": 9007199254740993, "name": "7", "price": 1.5, "count": -2}"#;
/// let numbers: Vec<_> = conflux_core::digits::whole_numbers(text).collect();
/// assert_eq!(numbers, [(7, "9007199254740993"), (61, "-2")]);
/// ```
pub fn whole_numbers(json: &str) -> impl Iterator<Item = (usize, &str)> {
    let bytes = json.as_bytes();
    let mut at = 0;
    std::iter::from_fn(move || {
        while let Some(byte) = bytes.get(at) {
            let start = at;
            match byte {
                b'"' => at = end_of_string(bytes, at),
                b'-' | b'0'..=b'9' => {
                    let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
                    at += bytes[at..].iter().take_while(|byte| is_part(byte)).count();
                    let number = &json[start..at];
                    if !number.contains(['.', 'e', 'E']) {
                        return Some((start, number));
                    }
                }
                _ => at += 1,
            }
        }
        None
    })
}

/// Returns the first integer in a JSON text that has more digits than JavaScript ever prints. Parsing it as a
/// [`serde_json::Value`] would change it. Such a number is an identifier and should be quoted.
#[must_use]
pub fn too_long(json: &str) -> Option<&str> {
    let mut numbers = whole_numbers(json).map(|(_, number)| number);
    numbers.find(|number| number.trim_start_matches('-').len() > DIGITS_MAX)
}

/// Returns the offset just past the string that begins at `start`.
fn end_of_string(bytes: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'\\' => at += 2,
            b'"' => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_written_as_numbers_are_found() {
        for fine in
            ["", "100000000000000000000", "1.0000000000000000000000001", "1e300", r#""1234567890123456789012345""#]
        {
            assert_eq!(too_long(fine), None, "{fine}");
        }
        for (text, number) in [
            (r#"["a\\\"",-1234567890123456789012]"#, "-1234567890123456789012"),
            (r#"{"1234567890123456789012": 1234567890123456789013}"#, "1234567890123456789013"),
        ] {
            assert_eq!(too_long(text), Some(number));
        }
    }

    #[test]
    fn arbitrary_text_causes_no_panic() {
        for text in ["\"", "\"\\", "-", "1e", "é\"é", "\"é\\é"] {
            whole_numbers(text).for_each(drop);
        }
    }
}
