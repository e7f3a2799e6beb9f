//! Parses JSON that nests deeper than `serde_json`'s default limit of 128 levels.

use serde::de::DeserializeOwned;
use serde_json::Deserializer;
use serde_json::de::{Read, StrRead};

/// The maximum nesting depth of a response. A state or action has at most 256 levels, the last one empty, and the
/// response adds three.
const NESTING_MAX: usize = 264;

/// The maximum depth of a call argument. No script accepts a deeper one.
const ARGUMENT_NESTING_MAX: usize = 500;

/// The error for an argument that nests too deeply for any method.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[error("nests more than {ARGUMENT_NESTING_MAX} levels deep: pass its inner part as a string")]
pub struct TooDeep;

/// The reason why a response body cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResponseJsonError {
    #[error("it nests deeper than {nesting_max} levels")]
    TooDeep { nesting_max: usize },
    #[error(transparent)]
    Invalid(serde_json::Error),
}

/// Parses a response body.
///
/// # Errors
/// Fails if it is not JSON, nests too deeply or is not a `T`.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ResponseJsonError> {
    read_within(bytes, NESTING_MAX)
}

/// Like [`read`], for a response with call arguments. `around` is the number of levels that enclose each argument.
pub(crate) fn read_with_arguments<T: DeserializeOwned>(bytes: &[u8], around: usize) -> Result<T, ResponseJsonError> {
    read_within(bytes, ARGUMENT_NESTING_MAX + around)
}

fn read_within<T: DeserializeOwned>(bytes: &[u8], nesting_max: usize) -> Result<T, ResponseJsonError> {
    if nesting(bytes) > nesting_max {
        return Err(ResponseJsonError::TooDeep { nesting_max });
    }
    whole(Deserializer::from_slice(bytes)).map_err(ResponseJsonError::Invalid)
}

/// Checks the nesting depth of JSON text that holds call arguments, and returns a deserializer without a recursion
/// limit. `around` is the number of levels that enclose each argument in `text`.
///
/// # Errors
/// Fails if an argument nests too deeply.
pub fn arguments(text: &str, around: usize) -> Result<Deserializer<StrRead<'_>>, TooDeep> {
    if nesting(text.as_bytes()) > ARGUMENT_NESTING_MAX + around {
        return Err(TooDeep);
    }
    let mut reader = Deserializer::from_str(text);
    reader.disable_recursion_limit();
    Ok(reader)
}

/// Parses exactly one value. The caller must have checked its depth.
///
/// # Errors
/// Fails if the input is not JSON or not a `T`.
pub fn whole<'a, T: DeserializeOwned>(mut reader: Deserializer<impl Read<'a>>) -> serde_json::Result<T> {
    reader.disable_recursion_limit();
    conflux::plain_json::deserialize(&mut reader).and_then(|value| reader.end().map(|()| value))
}

/// Returns the nesting depth, assuming valid JSON.
pub(crate) fn nesting(bytes: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut in_string = false;
    let mut escaped = false;
    for byte in bytes {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn nested(levels: usize) -> String {
        format!("{}{}", "[".repeat(levels), "]".repeat(levels))
    }

    #[test]
    fn json_depth_is_limited_to_the_container_limit() {
        for text in [nested(NESTING_MAX), format!("{{\"a\\\"[\": {}}}", nested(NESTING_MAX - 1))] {
            read::<Value>(text.as_bytes()).expect("it is deep, and not too deep");
        }
        // Brackets inside a string do not count.
        read::<Value>(format!("\"{}\\\"{{\"", "[".repeat(1_000)).as_bytes()).expect("it is a string");
        for text in [nested(NESTING_MAX + 1), "[".repeat(1_000_000), "{\"a\":".repeat(1_000_000)] {
            let error = read::<Value>(text.as_bytes()).expect_err("it is too deep");
            assert!(error.to_string().contains("nests deeper"), "{error}");
        }
    }

    #[test]
    fn arguments_may_nest_to_the_script_limit() {
        for (text, around) in [(nested(500), 0), (nested(502), 2)] {
            let reader = arguments(&text, around).expect("it is deep, and not too deep");
            whole::<Value>(reader).expect("it is read");
            assert_eq!(arguments(&format!("[{text}]"), around).err(), Some(TooDeep));
        }
    }

    /// Floats must round-trip in applications that depend only on this crate. An inexact parser misreads 9 % of them.
    #[test]
    fn floats_are_read_to_the_last_digit() {
        for float in (1..1_000).map(|n| 100.0 / f64::from(n)).chain([55.393_536_131_272_924, 5e-324, f64::MAX]) {
            let text = serde_json::to_vec(&float).expect("it is finite");
            assert_eq!(read::<f64>(&text).expect("it is a number").to_bits(), float.to_bits(), "{float}");
        }
    }

    #[test]
    fn a_malformed_answer_is_refused() {
        for text in ["", "[", "1 2", "\"\\", "]", "{\"a\"}", "[\"]"] {
            read::<Value>(text.as_bytes()).expect_err(text);
        }
        read::<Vec<u8>>(b"{}").expect_err("it is another value");
    }
}
