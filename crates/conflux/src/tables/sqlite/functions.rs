//! The functions that a node adds to SQL.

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
    connection.create_scalar_function("words_of", 2, flags, |context| {
        Ok(with_prefix(&key_text(context.get_raw(1)), &prefix_of(&key_text(context.get_raw(0)))))
    })?;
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

/// Returns the prefix of each word of a room in the index. A search then reads only the entries of its own rooms.
fn prefix_of(room: &str) -> String {
    format!("{:08x}", crc32fast::hash(room.as_bytes()))
}

/// Returns the words of a text. Combining accents belong to their word.
fn split(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| !it.is_alphanumeric() && !('\u{300}'..='\u{36f}').contains(&it));
    words.filter(|word| word.contains(char::is_alphanumeric))
}

/// Puts a prefix before each word. Other characters stay, because FTS5 counts some as words when it highlights a match.
fn with_prefix(text: &str, prefix: &str) -> String {
    let (mut marked, mut end) = (String::new(), 0);
    for word in split(text) {
        let start = word.as_ptr().addr() - text.as_ptr().addr();
        marked.extend([&text[end..start], " ", prefix, word, " "]);
        end = start + word.len();
    }
    marked
}

/// Returns the query of FTS5 for the rows in `rooms` that have all words of `text`. No character of the text is syntax.
fn words(text: &str, rooms: &[String]) -> String {
    let words = Vec::from_iter(split(text).take(WORDS_MAX));
    let Some(last) = words.last().filter(|_| !rooms.is_empty()) else { return "_room : none".into() };
    let is_open = last.chars().count() >= PREFIX_CHARS_MIN && text.ends_with(last);
    // Two rooms can have the same prefix, so the column `_room` decides.
    let in_room = |room: &String| {
        let (prefix, name) = (prefix_of(room), String::from_iter(room.bytes().map(|byte| format!("{byte:02x}"))));
        let phrases = Vec::from_iter(words.iter().map(|word| format!("\"{prefix}{word}\""))).join(" ");
        format!("(_room : r{name} AND - _room : ({phrases}{}))", if is_open { "*" } else { "" })
    };
    Vec::from_iter(rooms.iter().map(in_room)).join(" OR ")
}
