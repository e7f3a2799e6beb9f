//! Parses the query parameters of a request.

use std::str::FromStr;

use axum::extract::Query;
use axum::http::Uri;

use crate::protocol::response::Refused;

/// Parses the query parameters. Rejects unknown and duplicate ones.
pub(crate) fn parameters<const N: usize>(uri: &Uri, known: [&str; N]) -> Result<[Option<String>; N], Refused> {
    let pairs = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|error| Refused::bad("bad_query", format!("the query cannot be read: {}", error.body_text())))?;
    let mut found = [const { None }; N];
    for (name, value) in pairs.0 {
        let Some(place) = known.iter().position(|known| *known == name) else {
            let known = if N == 0 {
                "this path takes no parameters".into()
            } else {
                format!("this path takes {}", known.join(", "))
            };
            return Err(Refused::bad("bad_query", format!("there is no parameter {name:?}; {known}")));
        };
        if found[place].replace(value).is_some() {
            return Err(Refused::bad("bad_query", format!("the parameter {name} was given twice")));
        }
    }
    Ok(found)
}

/// Parses the value of a boolean parameter, which is `false` if it is missing.
pub(crate) fn flag(name: &str, value: Option<String>) -> Result<bool, Refused> {
    match value.as_deref() {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => Err(Refused::bad("bad_query", format!("{name} must be true or false, got {other:?}"))),
    }
}

/// Parses the value of a parameter that is a whole number.
pub(crate) fn number<T: FromStr>(name: &str, value: Option<String>) -> Result<Option<T>, Refused> {
    let Some(text) = value else { return Ok(None) };
    let bad = |_| Refused::bad("bad_query", format!("{name} must be a whole number, got {text:?}"));
    text.parse::<T>().map(Some).map_err(bad)
}
