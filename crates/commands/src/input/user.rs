//! Parses the user in `as USER METHOD` and `:view USER NAME`.

use conflux::digits::too_long;
use conflux_core::Caller;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::ui::text::{WHITE_SPACE, shortened};

/// Parses an id, which is a word or a JSON string, and the JSON object of claims that may follow it. Returns the user
/// and the rest of the text.
pub(super) fn split_user(text: &str) -> Result<(Caller, &str), String> {
    let text = text.trim_start_matches(WHITE_SPACE);
    let (id, rest) = if text.starts_with('"') {
        split_json::<String>(text).map_err(|why| format!("the user is not a JSON string: {why}"))?
    } else {
        let (word, rest) = text.split_at(text.find(|c| c == '{' || WHITE_SPACE.contains(&c)).unwrap_or(text.len()));
        if word.is_empty() {
            return Err("the user is missing".into());
        }
        // Wrong quotes and invisible characters would silently name another user.
        if !word.chars().all(|c| c.is_alphanumeric() || c.is_ascii_punctuation() && !"'\"`,;".contains(c)) {
            return Err(format!("the user {:?} is not a word: write it in plain double quotes", shortened(word, 40)));
        }
        (word.to_owned(), rest)
    };
    let caller = Caller::new(&id).map_err(|error| error.to_string())?;
    let text = rest.trim_start_matches(WHITE_SPACE);
    if !text.starts_with('{') {
        return Ok((caller, text));
    }
    let (claims, rest) =
        split_json::<Map<String, Value>>(text).map_err(|why| format!("the claims are not a JSON object: {why}"))?;
    let caller = caller.with_claims(&claims).map_err(|error| error.to_string())?;
    Ok((caller, rest.trim_start_matches(WHITE_SPACE)))
}

/// Parses the JSON value at the start of `text`, and returns it and the rest.
pub(super) fn split_json<T: DeserializeOwned>(text: &str) -> Result<(T, &str), String> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<conflux::plain_json::Literal<T>>();
    let value = values.next().ok_or("it is missing")?.map_err(|error| {
        // The parser's position is not a column of the line.
        let reason = error.to_string();
        reason.rsplit_once(" at line ").map_or(reason.as_str(), |(reason, _)| reason).to_owned()
    })?;
    let (json, rest) = text.split_at(values.byte_offset());
    match too_long(json) {
        Some(number) => Err(format!("JSON readers lose the last digits of {}: quote it", shortened(number, 60))),
        None => Ok((value.0, rest)),
    }
}
