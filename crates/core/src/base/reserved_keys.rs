//! Reads the keys that `serde_json` reserves as ordinary keys.
//!
//! With the feature `raw_value` or `arbitrary_precision`, `Value`'s `Deserialize` replaces an object that starts with
//! such a key by another value, in any format. Conflux enables neither feature, but Cargo unifies features: any crate
//! of the application can enable them, as `axum` and `sqlx` do.

use std::any::{TypeId, type_name};
use std::fmt;
use std::mem::{ManuallyDrop, transmute_copy};
use std::sync::LazyLock;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::{Map, Number, Value};

const RAW_VALUE: &str = "$serde_json::private::RawValue";
const NUMBER: &str = "$serde_json::private::Number";

/// The keys that have a special meaning in this program.
static ACTIVE: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let is_misread = |key: &&str| {
        let object = Value::from_iter([(*key, "0")]);
        Value::deserialize(&object).ok() != Some(object)
    };
    [RAW_VALUE, NUMBER].into_iter().filter(is_misread).collect()
});

/// Returns whether any key has a special meaning in this program.
pub(crate) fn are_active() -> bool {
    !ACTIVE.is_empty()
}

/// Returns whether MessagePack may contain a key with a special meaning.
pub(crate) fn may_be_in(bytes: &[u8]) -> bool {
    ACTIVE.iter().any(|key| bytes.windows(key.len()).any(|bytes| bytes == key.as_bytes()))
}

/// Returns whether this program presents a number as a map with this key. An object's key must then be written as
/// bytes, which [`FirstKey`] can tell from the mark.
#[inline]
pub(crate) fn marks_numbers(key: &str) -> bool {
    key == NUMBER && ACTIVE.contains(&NUMBER)
}

fn builds_value<'de, V: Visitor<'de>>() -> bool {
    // An application's own visitor may also return a `Value`.
    typeid::of::<V::Value>() == TypeId::of::<Value>() && type_name::<V>().starts_with("serde_json::")
}

/// Calls `visitor.visit_map`, but builds the object itself if the visitor is that of `Value`.
#[inline]
pub(crate) fn visit_map<'de, V: Visitor<'de>, A: MapAccess<'de>>(visitor: V, map: A) -> Result<V::Value, A::Error> {
    if !(are_active() && builds_value::<V>()) {
        return visitor.visit_map(map);
    }
    let value = ManuallyDrop::new(read_object(map)?);
    #[expect(unsafe_code, reason = "`Any` cannot cast to a type that may borrow")]
    // SAFETY: `typeid::of` ignores only lifetimes, and `Value` has none, so `V::Value` is `Value`. The original is not
    // dropped.
    Ok(unsafe { transmute_copy::<Value, V::Value>(&value) })
}

fn read_object<'de, A: MapAccess<'de>>(mut map: A) -> Result<Value, A::Error> {
    let mut object = Map::new();
    let Some(FirstKey { text, may_mark_number }) = map.next_key()? else { return Ok(object.into()) };
    let value: Value = map.next_value()?;
    if let Some(number) = value.as_str().filter(|_| may_mark_number).and_then(|digits| digits.parse::<Number>().ok()) {
        return Ok(number.into());
    }
    object.insert(text, value);
    while let Some((key, value)) = map.next_entry()? {
        object.insert(key, value);
    }
    Ok(object.into())
}

/// Refuses a reserved key that is about to enter serde's buffer for tagged, untagged and flattened types. The buffer
/// hands it to `Value` directly, which would parse the text below it with a fresh limit on nesting.
pub(crate) fn check_buffered<'de, V: Visitor<'de>, E: Error>(text: &str) -> Result<(), E> {
    if ACTIVE.contains(&text) && !builds_value::<V>() {
        return Err(E::custom(format_args!(
            "serde cannot read {text:?} inside a tagged, untagged or flattened type; use a plain struct or enum"
        )));
    }
    Ok(())
}

/// The first key of a map. With `arbitrary_precision`, a number also arrives as a map, whose value has its digits.
#[doc(hidden)]
#[derive(Debug)]
pub struct FirstKey {
    /// The key.
    pub text: String,
    /// Whether the key is the mark of a number, and not a key of the data.
    pub may_mark_number: bool,
}

impl FirstKey {
    /// Returns whether numbers arrive as maps in this program.
    #[must_use]
    pub fn is_needed() -> bool {
        marks_numbers(NUMBER)
    }
}

impl<'de> Deserialize<'de> for FirstKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FirstKey, D::Error> {
        // The mark arrives as a `&str` even when bytes are requested. A real key arrives as bytes or as a `String`.
        if FirstKey::is_needed() {
            deserializer.deserialize_bytes(ReadKey)
        } else {
            deserializer.deserialize_str(ReadKey)
        }
    }
}

struct ReadKey;

impl Visitor<'_> for ReadKey {
    type Value = FirstKey;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string key")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<FirstKey, E> {
        Ok(FirstKey { text: text.to_owned(), may_mark_number: marks_numbers(text) })
    }

    fn visit_string<E: Error>(self, text: String) -> Result<FirstKey, E> {
        Ok(FirstKey { text, may_mark_number: false })
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<FirstKey, E> {
        self.visit_string(std::str::from_utf8(bytes).map_err(E::custom)?.to_owned())
    }
}
