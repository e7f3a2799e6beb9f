//! JSON for display, with a placeholder for values that JSON cannot represent.

use conflux_core::Payload;
use serde_json::Value;

/// Converts a value to JSON, or to a placeholder if JSON cannot represent it.
pub(crate) fn json(value: &impl Payload) -> Value {
    value.to_json().unwrap_or_else(|error| serde_json::json!({ "unprintable": error.to_string() }))
}

/// Appends `value` to `text` as JSON, with the same placeholder as [`json`] if that fails.
pub(crate) fn write_json(value: &impl Payload, text: &mut Vec<u8>) {
    let start = text.len();
    if value.write_json(text).is_err() {
        text.truncate(start);
        text.extend_from_slice(json(value).to_string().as_bytes());
    }
}
