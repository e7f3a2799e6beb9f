//! Reads JSON so that every key is an ordinary key, whichever features of `serde_json` the program enables.
//!
//! `serde_json`'s own functions misread an object whose first key is one of its private names, if any crate of the
//! program enables `raw_value` or `arbitrary_precision`.

use std::borrow::Cow;

use serde::de::{DeserializeOwned, DeserializeSeed, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::{Result, Value};

use crate::base::adapter::Through;
#[doc(hidden)]
pub use crate::base::json_size::{JsonSize, SCRIPT_DEPTH_MAX};
use crate::base::reserved_keys;
#[doc(hidden)]
pub use crate::base::reserved_keys::FirstKey;

/// Like `serde_json::from_str`.
///
/// # Errors
/// Fails if the text is not JSON or not a `T`.
pub fn from_str<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T> {
    serde_json::from_str(text).map(|Literal(value)| value)
}

/// Like `serde_json::from_slice`.
///
/// # Errors
/// Fails if the bytes are not JSON or not a `T`.
pub fn from_slice<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T> {
    serde_json::from_slice(bytes).map(|Literal(value)| value)
}

/// Like `serde_json::from_value`.
///
/// # Errors
/// Fails if the value is not a `T`.
pub fn from_value<T: DeserializeOwned>(value: Value) -> Result<T> {
    deserialize(value)
}

/// Like `T::deserialize`, for any format.
///
/// serde buffers the fields of `#[serde(tag)]`, `untagged` and `flatten`, and conflux cannot see into that buffer. Give
/// a `Value` in such a type the attribute `#[serde(deserialize_with = "conflux::plain_json::deserialize")]`.
///
/// # Errors
/// Fails if the input is not a `T`.
pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(input: D) -> std::result::Result<T, D::Error> {
    with_seed(std::marker::PhantomData, input)
}

pub(crate) fn with_seed<'de, T: DeserializeSeed<'de>, D: Deserializer<'de>>(
    seed: T,
    input: D,
) -> std::result::Result<T::Value, D::Error> {
    if reserved_keys::are_active() {
        // The adapter adds frames to each level of the input.
        stacker::maybe_grow(1 << 20, 16 << 20, || seed.deserialize(Through { it: input, format: () }))
    } else {
        seed.deserialize(input)
    }
}

/// A `T` that is read by [`deserialize`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Literal<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Literal<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> std::result::Result<Self, D::Error> {
        deserialize(input).map(Literal)
    }
}

/// Splits a JSON array into the texts of its items.
#[doc(hidden)]
#[must_use]
pub fn items(text: &str) -> Option<Vec<&str>> {
    split(text, ['[', ']'], usize::MAX, next_value)
}

/// Splits a JSON object into its keys and the texts of their values.
#[doc(hidden)]
#[must_use]
pub fn entries(text: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    first_entries(text, usize::MAX)
}

/// Like [`entries`], but ignores all that follows the first `most` keys.
#[doc(hidden)]
#[must_use]
pub fn first_entries(text: &str, most: usize) -> Option<Vec<(Cow<'_, str>, &str)>> {
    #[derive(Deserialize)]
    struct Key<'a>(#[serde(borrow)] Cow<'a, str>);
    split(text, ['{', '}'], most, |text| {
        let (key, rest) = next_value(text)?;
        let Key(key) = serde_json::from_str(key).ok()?;
        let (value, rest) = next_value(rest.strip_prefix(':')?)?;
        Some(((key, value), rest))
    })
}

fn split<'a, T>(
    text: &'a str,
    [open, close]: [char; 2],
    most: usize,
    next: impl Fn(&'a str) -> Option<(T, &'a str)>,
) -> Option<Vec<T>> {
    let mut rest = text.trim_ascii().strip_prefix(open)?.strip_suffix(close)?.trim_ascii_start();
    let mut parts = Vec::new();
    while !rest.is_empty() && parts.len() < most {
        let (part, after) = next(if parts.is_empty() { rest } else { rest.strip_prefix(',')? })?;
        parts.push(part);
        rest = after;
    }
    Some(parts)
}

/// Returns the first value of `text` and the rest, both without leading white space. The value may nest to any depth.
fn next_value(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_ascii_start();
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at(values.byte_offset());
    Some((value, rest.trim_ascii_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_and_objects_split_into_their_texts() {
        assert_eq!(items(r#" [1 , "a,]",[2,{}] ,null] "#), Some(vec!["1", r#""a,]""#, "[2,{}]", "null"]));
        assert_eq!((items("[ ]"), entries("{ }")), (Some(vec![]), Some(vec![])));
        assert_eq!(
            entries(r#"{"a" : 1e3, "\n":{"b":2}}"#),
            Some(vec![("a".into(), "1e3"), ("\n".into(), r#"{"b":2}"#)])
        );
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(items(&deep), Some(vec![&deep[1..deep.len() - 1]]));
        for text in ["", "1", "[", "[1,]", "[,1]", "[1 2]", "[1],[2]", "{1:2}", r#"{"a"}"#, r#"{"a":1,}"#] {
            assert_eq!((items(text), entries(text)), (None, None), "{text}");
        }
    }
}
