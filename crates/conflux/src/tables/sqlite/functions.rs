//! The functions that a node adds to SQL.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::ValueRef;

use crate::tables::sqlite::values::key_text;

/// A search ignores further words.
const WORDS_MAX: usize = 16;

/// The last word of a search also matches longer words if it has this many characters. A shorter one would match most rows.
const PREFIX_CHARS_MIN: usize = 3;

/// The room of the running select, if it may see no other.
pub(super) type Scope = Arc<Mutex<Option<String>>>;

pub(super) fn register(connection: &Connection, scope: Scope) -> rusqlite::Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
    connection.create_scalar_function("checksum", -1, flags | FunctionFlags::SQLITE_DETERMINISTIC, checksum)?;
    // One function for both would mistake a room whose name looks like a list for the rooms in that list.
    for (name, takes_list) in [("words", false), ("words_in", true)] {
        let scope = scope.clone();
        connection.create_scalar_function(name, 2, flags, move |context| {
            let wrong = |_| rusqlite::Error::UserFunctionError("words_in() takes a JSON list of rooms".into());
            let mut rooms = match context.get_raw(1) {
                ValueRef::Null => Vec::new(),
                given if takes_list => conflux_core::plain_json::from_str(&key_text(given)).map_err(wrong)?,
                given => vec![key_text(given)],
            };
            if let Some(own) = &*scope.lock().unwrap_or_else(PoisonError::into_inner) {
                rooms.retain(|room| room == own);
            }
            Ok(words(&key_text(context.get_raw(0)), &rooms))
        })?;
    }
    Ok(())
}

fn checksum(context: &mut Context<'_>) -> rusqlite::Result<u32> {
    let mut hasher = crc32fast::Hasher::new();
    for nth in 0..context.len() {
        match context.get_raw(nth) {
            ValueRef::Null => {}
            // SQLite stores a whole number in a real column as an integer.
            ValueRef::Integer(number) => hasher.update(&(number as f64 + 0.0).to_le_bytes()),
            ValueRef::Real(number) => hasher.update(&(number + 0.0).to_le_bytes()),
            ValueRef::Text(bytes) | ValueRef::Blob(bytes) => hasher.update(bytes),
        }
        hasher.update(&[0xff]);
    }
    Ok(hasher.finalize())
}

/// Returns the query of FTS5 for the rows in `rooms` that have all words of `text`. No character of the text is syntax.
fn words(text: &str, rooms: &[String]) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control() || it.is_ascii_punctuation());
    let words = Vec::from_iter(words.filter(|word| word.contains(char::is_alphanumeric)).take(WORDS_MAX));
    let Some(last) = words.last().filter(|_| !rooms.is_empty()) else { return "_room : none".into() };
    let is_prefix = last.chars().count() >= PREFIX_CHARS_MIN && text.ends_with(char::is_alphanumeric);
    let phrases = Vec::from_iter(words.iter().map(|word| format!("\"{word}\""))).join(" ");
    let word_of = |room: &String| {
        room.bytes().fold("r".to_owned(), |mut word, byte| write!(word, "{byte:02x}").map_or(String::new(), |()| word))
    };
    let rooms = Vec::from_iter(rooms.iter().map(word_of)).join(" OR ");
    format!("_room : ({rooms}) AND - _room : ({phrases}{})", if is_prefix { "*" } else { "" })
}
