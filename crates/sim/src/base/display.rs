//! Formats calls, actions and states for messages, as truncated JSON.

use conflux::difference::paths_that_differ;
use conflux::{Payload, RoomName};
use serde_json::{Value, json};

/// The maximum number of characters shown of a call or an action.
const CALL_CHARS: usize = 80;

/// The maximum number of characters shown of a state.
const STATE_CHARS: usize = 400;

/// Formats a call as it would be typed: the method, then its arguments.
pub(crate) fn call(method: &impl Payload) -> String {
    let (room, json) = match method.to_json() {
        Ok(json) => split_room(json),
        Err(error) => return cut(&format!("a call that cannot be written: {error}"), CALL_CHARS),
    };
    let text = match json {
        Value::String(name) => name,
        value => match value.as_object() {
            Some(parts) if parts.len() == 2 && parts.contains_key("arguments") => {
                let name = parts.get("name").and_then(Value::as_str).unwrap_or_default();
                let arguments = parts["arguments"].as_array().into_iter().flatten();
                arguments.fold(name.to_owned(), |line, argument| format!("{line} {argument}"))
            }
            Some(parts) if parts.len() == 1 => {
                parts.iter().map(|(name, argument)| format!("{name} {argument}")).collect()
            }
            _ => value.to_string(),
        },
    };
    cut(&text, CALL_CHARS) + &in_room(room.as_ref())
}

/// Splits the JSON of a call into its room, if it names one, and the rest.
pub(crate) fn split_room(mut json: Value) -> (Option<RoomName>, Value) {
    let room = json["room"].as_str().and_then(|name| RoomName::new(name).ok());
    let is_in_room =
        |keys: usize, key: &str| json.as_object().is_some_and(|it| it.len() == keys && it.contains_key(key));
    match room {
        Some(_) if is_in_room(2, "action") => (room, json["action"].take()),
        Some(_) if is_in_room(2, "removed") => (room, "the removal".into()),
        Some(_) if is_in_room(3, "arguments") => (room, json!({"name": json["name"], "arguments": json["arguments"]})),
        _ => (None, json),
    }
}

/// Returns the words that name a room at the end of a phrase, or nothing for `None`.
pub(crate) fn in_room(room: Option<&RoomName>) -> String {
    room.map_or_else(String::new, |room| format!(" in room {room:?}"))
}

pub(crate) fn action(action: &impl Payload) -> String {
    json(action, CALL_CHARS)
}

pub(crate) fn state(state: &impl Payload) -> String {
    json(state, STATE_CHARS)
}

/// Describes the first difference between two values.
pub(crate) fn difference(one: &impl Payload, other: &impl Payload) -> Option<String> {
    let one = one.to_json().ok()?;
    let other = other.to_json().ok()?;
    paths_that_differ(&one, &other).first().map(|difference| {
        let whose = if difference.path.is_empty() { "" } else { "state" };
        cut(&format!("{whose}{difference}"), STATE_CHARS)
    })
}

fn json(value: &impl Payload, chars_max: usize) -> String {
    let text = value.to_json().map_or_else(|error| format!("it cannot be written: {error}"), |value| value.to_string());
    cut(&text, chars_max)
}

pub(crate) fn cut(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Formats a count with a singular or plural noun.
pub(crate) fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Debug, Serialize, Deserialize)]
    enum Method {
        Clear,
        Append(String),
        Move { from: u8, to: u8 },
    }

    #[test]
    fn a_call_displays_in_prompt_syntax() {
        assert_eq!(call(&Method::Clear), "Clear");
        assert_eq!(call(&Method::Append("x".into())), "Append \"x\"");
        assert_eq!(call(&Method::Move { from: 1, to: 2 }), "Move {\"from\":1,\"to\":2}");
        let long = call(&Method::Append("ä".repeat(100)));
        assert!(long.ends_with("ä...") && long.chars().count() == CALL_CHARS + 3, "{long}");
    }
}
