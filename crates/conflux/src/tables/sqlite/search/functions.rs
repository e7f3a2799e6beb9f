//! The SQL functions for searching. `highlight`, `snippet` and `bm25` take the same arguments as those of FTS5.

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value as SqlValue, ValueRef};
use rusqlite::{Connection, Result};

use crate::tables::sqlite::functions::{PURE, function_error};
use crate::tables::sqlite::scope::SharedScope;
use crate::tables::sqlite::search::found::{Match, Tickets};
use crate::tables::sqlite::search::index::{common_text, indexed_text};
use crate::tables::sqlite::search::marks::{Brackets, Marked, is_html};
use crate::tables::sqlite::search::request::{SearchRequest, SearchRequests};
use crate::tables::sqlite::search::table::{self, SearchState};
use crate::tables::sqlite::values::text_of;

/// The functions that make the argument of a search table.
pub(in crate::tables::sqlite) const QUERY_FUNCTIONS: [&str; 3] = ["words", "words_in", WORDS_IN_ALL];

/// The function that searches all rooms.
pub(in crate::tables::sqlite) const WORDS_IN_ALL: &str = "words_in_all";

type ReadRooms = fn(String) -> Result<Vec<String>>;

type MatchFunction = fn(&Match, &Context<'_>) -> Result<SqlValue>;

/// The functions whose first argument is a search table, with the numbers of their arguments. -1 stands for any number.
const MATCH_FUNCTIONS: [(&str, i32, MatchFunction); 3] =
    [("highlight", 4, highlight), ("snippet", 6, snippet), ("bm25", -1, bm25)];

/// The result of such a function depends on which ticket is valid.
const IMPURE: FunctionFlags = PURE.difference(FunctionFlags::SQLITE_DETERMINISTIC);

/// The longest snippet, in tokens.
const SNIPPET_TOKENS_MAX: i64 = 64;

/// Adds the module of search tables and its functions to a connection.
pub(in crate::tables::sqlite) fn register(connection: &Connection, scope: SharedScope) -> Result<()> {
    let requests = SearchRequests::new(scope.clone());
    let tickets = Tickets::new(scope);
    table::register(connection, SearchState { tickets: tickets.clone(), requests: requests.clone() })?;
    connection.create_scalar_function("words_of", 2, PURE, |context| {
        Ok(indexed_text(&text_of(context.get_raw(0)), &text_of(context.get_raw(1))))
    })?;
    connection.create_scalar_function("common_words_of", -1, PURE, |context| {
        Ok(common_text((0..context.len()).filter_map(|nth| context.get_raw(nth).as_str().ok())))
    })?;
    // One function for both would mistake a room whose name looks like a list for the rooms in that list.
    let readers: [(&str, ReadRooms); 2] = [("words", |room| Ok(vec![room])), ("words_in", rooms_in)];
    for (name, read_rooms) in readers {
        let requests = requests.clone();
        connection
            .create_scalar_function(name, 2, PURE, move |context| Ok(requests.write(&request(context, read_rooms)?)))?;
    }
    connection.create_scalar_function(WORDS_IN_ALL, 1, PURE, move |context| {
        Ok(requests.write(&SearchRequest { text: text_of(context.get_raw(0)), rooms: None }))
    })?;
    for (name, arity, function) in MATCH_FUNCTIONS {
        let tickets = tickets.clone();
        connection.create_scalar_function(name, arity, IMPURE, move |context| {
            function(&match_of(&tickets, context, name)?, context)
        })?;
    }
    Ok(())
}

/// Returns a text and the rooms that `read_rooms` finds in the second argument.
fn request(context: &Context<'_>, read_rooms: ReadRooms) -> Result<SearchRequest> {
    let mut rooms = match context.get_raw(1) {
        ValueRef::Null => Vec::new(),
        rooms => read_rooms(text_of(rooms))?,
    };
    rooms.sort_unstable();
    rooms.dedup();
    Ok(SearchRequest { text: text_of(context.get_raw(0)), rooms: Some(rooms) })
}

fn rooms_in(list: String) -> Result<Vec<String>> {
    conflux_core::plain_json::from_str(&list).map_err(|_| function_error("words_in() takes a JSON list of rooms"))
}

fn match_of(tickets: &Tickets, context: &Context<'_>, function: &str) -> Result<Match> {
    let ticket = (!context.is_empty()).then(|| context.get_raw(0));
    ticket.and_then(|ticket| tickets.redeem(ticket)).ok_or_else(|| {
        function_error(format!(
            "{function}() takes the name of a search table first, and works only in the `select` that reads that table, \
             without `group by`"
        ))
    })
}

/// Returns the text in a column with its occurrences, or `None` if the column is `null`.
///
/// The columns are numbered as in the first release with tables: the searched ones, `_room`, `room`, and the keys.
fn marked(found: &Match, column: i64) -> Result<Option<Marked>> {
    let index = found.index();
    let count = index.searched_count;
    let (value, words) = match usize::try_from(column) {
        Ok(position) if position < count => (found.value(position)?, &*found.words),
        Ok(position) if position == count => (found.room_token().into(), &[][..]),
        Ok(position) if position <= index.column_count() => (found.value(position - 1)?, &[][..]),
        _ => {
            let last = count - 1;
            return Err(function_error(format!("there is no column {column}: the searched columns are 0 to {last}")));
        }
    };
    Ok((value != SqlValue::Null).then(|| Marked::new(text_of((&value).into()), words)))
}

fn brackets(context: &Context<'_>) -> Brackets {
    let open = text_of(context.get_raw(2));
    let close = text_of(context.get_raw(3));
    Brackets { is_html: is_html(&open) || is_html(&close), open, close }
}

/// `highlight(table, column, open, close)`
fn highlight(found: &Match, context: &Context<'_>) -> Result<SqlValue> {
    let marked = marked(found, context.get(1)?)?;
    Ok(marked.map(|marked| marked.highlight(&brackets(context))).into())
}

/// `snippet(table, column, open, close, ellipsis, tokens)`. A negative column stands for the one with the best passage.
fn snippet(found: &Match, context: &Context<'_>) -> Result<SqlValue> {
    let length = context.get::<i64>(5)?.clamp(1, SNIPPET_TOKENS_MAX) as usize;
    let columns = match context.get(1)? {
        ..0 => 0..=found.index().searched_count as i64 - 1,
        column => column..=column,
    };

    let mut candidates = Vec::new();
    for column in columns {
        candidates.extend(marked(found, column)?.map(|marked| (marked.best_passage(length), marked)));
    }
    // Among equal candidates, `max_by_key` returns the last.
    let best = candidates.iter().rev().max_by_key(|(passage, _)| passage.merit);
    let ellipsis = text_of(context.get_raw(4));
    let mut brackets = brackets(context);
    brackets.is_html |= is_html(&ellipsis);
    Ok(best.map(|(passage, marked)| marked.snippet(passage, &brackets, &ellipsis)).into())
}

/// `bm25(table, weight, ...)`. It keeps the name that it has in FTS5, although it does not count how rare a word is.
fn bm25(found: &Match, context: &Context<'_>) -> Result<SqlValue> {
    let weights = (1..context.len()).map(|nth| context.get(nth)).collect::<Result<Vec<f64>>>()?;
    found.score(&weights).map(SqlValue::Real)
}
