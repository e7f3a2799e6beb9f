//! Parses the user in `as USER CALL` and `:view USER NAME`.

use conflux::digits::too_long;
use conflux_core::{Caller, CallerError};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::ui::text::{WHITE_SPACE, shortened};

/// The reason why a text does not start with a user.
#[derive(Debug, thiserror::Error)]
pub(super) enum UserSyntaxError {
    #[error("the user is missing")]
    Missing,
    #[error("the user {:?} is not a word: write it in plain double quotes", shortened(word, 40))]
    NotAWord { word: String },
    #[error("the user is not a JSON string: {0}")]
    IdNotJson(#[source] LeadingJsonError),
    #[error("the claims are not a JSON object: {0}")]
    ClaimsNotJson(#[source] LeadingJsonError),
    #[error(transparent)]
    Invalid(#[from] CallerError),
}

/// The reason why a text does not start with a JSON value of the expected type.
#[derive(Debug, thiserror::Error)]
pub(super) enum LeadingJsonError {
    #[error("it is missing")]
    Missing,
    #[error("{}", without_position(source))]
    Syntax { source: serde_json::Error },
    #[error("JSON readers lose the last digits of {}: quote it", shortened(number, 60))]
    LongNumber { number: String },
}

/// Parses an id, which is a word or a JSON string, and the JSON object of claims that may follow it. Returns the user
/// and the rest of the text.
pub(super) fn split_user(text: &str) -> Result<(Caller, &str), UserSyntaxError> {
    let text = text.trim_start_matches(WHITE_SPACE);
    let (id, rest) = if text.starts_with('"') {
        split_json::<String>(text).map_err(UserSyntaxError::IdNotJson)?
    } else {
        let (word, rest) = text.split_at(text.find(|c| c == '{' || WHITE_SPACE.contains(&c)).unwrap_or(text.len()));
        if word.is_empty() {
            return Err(UserSyntaxError::Missing);
        }
        // Wrong quotes and invisible characters would silently name another user.
        if !word.chars().all(|c| c.is_alphanumeric() || c.is_ascii_punctuation() && !"'\"`,;".contains(c)) {
            return Err(UserSyntaxError::NotAWord { word: word.to_owned() });
        }
        (word.to_owned(), rest)
    };
    let caller = Caller::new(&id)?;
    let text = rest.trim_start_matches(WHITE_SPACE);
    if !text.starts_with('{') {
        return Ok((caller, text));
    }
    let (claims, rest) = split_json::<Map<String, Value>>(text).map_err(UserSyntaxError::ClaimsNotJson)?;
    let caller = caller.with_claims(&claims)?;
    Ok((caller, rest.trim_start_matches(WHITE_SPACE)))
}

/// Parses the JSON value at the start of `text`, and returns it and the rest.
pub(super) fn split_json<T: DeserializeOwned>(text: &str) -> Result<(T, &str), LeadingJsonError> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<conflux::plain_json::Literal<T>>();
    let value =
        values.next().ok_or(LeadingJsonError::Missing)?.map_err(|source| LeadingJsonError::Syntax { source })?;
    let (json, rest) = text.split_at(values.byte_offset());
    match too_long(json) {
        Some(number) => Err(LeadingJsonError::LongNumber { number: number.to_owned() }),
        None => Ok((value.0, rest)),
    }
}

/// Returns the parser's message without its position, which is not a column of the line.
fn without_position(error: &serde_json::Error) -> String {
    let reason = error.to_string();
    reason.rsplit_once(" at line ").map_or(reason.as_str(), |(reason, _)| reason).to_owned()
}
