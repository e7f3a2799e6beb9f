//! SQLite's functions for dates, without the clock and the time zone of the node.
//!
//! A select must have the same result on every node. An argument such as `'now'` can also come from a parameter or a row, so
//! it is checked at each call. SQLite cannot wrap a built-in function, so the wrapper calls it on a connection of its own.

use std::cell::OnceCell;

use rusqlite::functions::Context;
use rusqlite::types::{Value as SqlValue, ValueRef};
use rusqlite::{Connection, Result, params_from_iter};

use crate::tables::sqlite::functions::{PURE, function_error};
use crate::tables::sqlite::scope::{Scope, SharedScope};

pub(super) const FUNCTIONS: [&str; 7] = ["date", "datetime", "julianday", "strftime", "time", "timediff", "unixepoch"];

/// A call of a function for dates whose result would depend on the node.
#[derive(Debug, thiserror::Error)]
pub(super) enum DateError {
    /// The time is a word such as `now`.
    #[error("{function}('{word}') could have another result on the same state: pass the time as a parameter")]
    Clock { function: String, word: &'static str },
    /// The time is left out, which also means now.
    #[error("{function}() without a time could have another result on the same state: pass the time as a parameter")]
    NoTime { function: String },
    /// A modifier converts to or from local time.
    #[error(
        "{function}() with '{word}' depends on the node's time zone: pass an offset such as '+2 hours' as a parameter"
    )]
    TimeZone { function: String, word: &'static str },
}

pub(super) fn register(connection: &Connection, scope: &SharedScope) -> Result<()> {
    for name in FUNCTIONS {
        let scope = scope.clone();
        let plain = OnceCell::new();
        connection.create_scalar_function(name, -1, PURE, move |context| {
            if scope.get() != Scope::Operator {
                check_call(name, context).map_err(|error| function_error(error.to_string()))?;
            }
            let plain = plain.get_or_init(Connection::open_in_memory).as_ref();
            call(plain.map_err(|error| function_error(error.to_string()))?, name, context)
        })?;
    }
    Ok(())
}

/// Fails if the argument at a position of a function makes the result depend on the node.
pub(super) fn check_argument(function: &str, position: usize, argument: &[u8]) -> Result<(), DateError> {
    let times = match function {
        "strftime" => 1..2,
        "timediff" => 0..2,
        _ => 0..1,
    };
    // SQLite reads a text up to its first NUL.
    let argument = argument.split(|byte| *byte == 0).next().unwrap_or_default();
    let find =
        |words: &[&'static str]| words.iter().copied().find(|word| argument.eq_ignore_ascii_case(word.as_bytes()));

    if let Some(word) = find(&["now", "subsec", "subsecond"]).filter(|_| times.contains(&position)) {
        return Err(DateError::Clock { function: function.into(), word });
    }
    if let Some(word) = find(&["localtime", "utc"]).filter(|_| position >= times.end) {
        return Err(DateError::TimeZone { function: function.into(), word });
    }
    Ok(())
}

fn check_call(function: &str, context: &Context<'_>) -> Result<(), DateError> {
    if context.len() <= usize::from(function == "strftime") {
        return Err(DateError::NoTime { function: function.into() });
    }
    for position in 0..context.len() {
        if let ValueRef::Text(bytes) | ValueRef::Blob(bytes) = context.get_raw(position) {
            check_argument(function, position, bytes)?;
        }
    }
    Ok(())
}

fn call(plain: &Connection, function: &str, context: &Context<'_>) -> Result<SqlValue> {
    let marks = vec!["?"; context.len()].join(", ");
    let arguments = (0..context.len()).map(|nth| context.get_raw(nth));
    plain
        .prepare_cached(&format!("select {function}({marks})"))?
        .query_row(params_from_iter(arguments), |row| row.get(0))
}
