//! Full-text search.
//!
//! The modules build on each other in this order:
//!
//! - `tokens` turns a text into the units that are indexed, searched and highlighted.
//! - `query` turns a user's text into the words that a row must have.
//! - `marks` shows where a text has those words.
//! - `index` stores the tokens of each room apart, finds rows, and scores them.
//! - `candidates` lists the rows of all rooms that may have the words.
//! - `counting` finds the matches among those rows.
//! - `found` hands a row that was found to the functions that mark or score it.
//! - `request` carries the arguments of `words` to the search table.
//! - `table` offers the index to SQL as `NAME_text`, and hides the rooms that a select may not see.
//! - `functions` has the SQL functions that go with that table.
//! - `verify` compares the index with the rows.

mod candidates;
mod counting;
mod found;
mod functions;
mod index;
mod marks;
mod query;
mod request;
mod table;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_all_rooms;
mod tokens;
mod verify;

pub(super) use candidates::TooManyCandidates;
pub(super) use functions::{QUERY_FUNCTIONS, WORDS_IN_ALL, register};
pub(super) use index::{IndexWriter, create_index, drop_index, fill_index};
pub(super) use request::SearchOutsideScope;
pub(super) use table::{LISTING_PLAN, SEARCHING_PLAN, create_table_sql};
pub(super) use tokens::unicode_fingerprint;
pub(super) use verify::index_equals_rows;

/// Fuzzing hook: highlights a text's own words in it, and reads it as the argument of a search table.
pub fn fuzz_search(text: &str) {
    marks::fuzz_marks(text);
    request::fuzz_requests(text);
}
