//! The virtual table `NAME_text`, through which SQL searches a table.
//!
//! Its columns are the searched ones, `room`, the keys, and three hidden ones:
//!
//! - `NAME_text` takes the result of `words`. When it is read, it gives a [ticket](super::found) for the row to `highlight`, `snippet` and `bm25`.
//! - `rank` is the row's score.
//! - `_room` is a token for the row's room. It remains because released SQL can name it.
//!
//! The table has only the rows of the rooms in the running statement's [`Scope`], whatever its argument is.

#![expect(unsafe_code, reason = "SQLite calls a virtual table through raw pointers")]

use std::borrow::Cow;
use std::cell::OnceCell;
use std::ffi::{CStr, CString, c_int};
use std::sync::Arc;

use conflux_core::Table;
use conflux_core::bugs::{self, Bug};
use rusqlite::types::{Null, ValueRef};
use rusqlite::vtab::IndexConstraintOp::{SQLITE_INDEX_CONSTRAINT_EQ, SQLITE_INDEX_CONSTRAINT_MATCH};
use rusqlite::vtab::{Context, CreateVTab, Filters, IndexInfo, Module, VTab, VTabConnection, VTabCursor, VTabKind};
use rusqlite::{Connection, Error, Result, ffi};

use crate::tables::sqlite::scope::Scope;
use crate::tables::sqlite::search::found::{Match, Tickets};
use crate::tables::sqlite::search::index::{IndexReader, SearchHits};
use crate::tables::sqlite::search::query::{Word, words_of};
use crate::tables::sqlite::search::request::{
    Search, SearchOperator, SearchOutsideScope, SearchRequest, SearchRequests,
};
use crate::tables::sqlite::values::{ROOM_DEFINITION, definition};

/// The ends of the lines of `explain query plan` for a search table with a query, and for one without.
pub(in crate::tables::sqlite) const SEARCHING_PLAN: &str = "searching";
pub(in crate::tables::sqlite) const LISTING_PLAN: &str = "listing";

/// The state that the search tables of a connection share with its search functions.
#[derive(Clone)]
pub(super) struct SearchState {
    pub(super) tickets: Tickets,
    pub(super) requests: SearchRequests,
}

pub(super) fn register(connection: &Connection, shared: SearchState) -> Result<()> {
    const MODULE: Module<SearchTable> = Module::read_only_module();
    connection.create_module("search", &MODULE, Some(shared))
}

/// Returns the statement that creates a table's search table in a schema of SQLite.
pub(in crate::tables::sqlite) fn create_table_sql(schema: &str, table: &Table) -> String {
    let name = &table.name;
    let searched = table.searched.iter().filter_map(|searched| table.fields.iter().find(|(name, _)| name == searched));
    let searched = String::from_iter(searched.map(|column| definition(column) + ", "));
    let keys = String::from_iter(table.keys.iter().map(|column| format!(", {}", definition(column))));
    format!(r#"create virtual table {schema}."{name}_text" using search("{name}", {searched}{ROOM_DEFINITION}{keys})"#)
}

#[repr(C)]
struct SearchTable {
    base: ffi::sqlite3_vtab,
    index: Arc<IndexReader>,
    shared: SearchState,
    /// The position of the hidden column `NAME_text`. The columns `rank` and `_room` follow it.
    match_column: c_int,
}

// SAFETY: All other fields are `Send`. `base` points only to memory of the connection, which changes threads with it.
unsafe impl Send for SearchTable {}

// SAFETY: The struct has the C layout, and starts with `sqlite3_vtab`.
unsafe impl VTab for SearchTable {
    type Aux = SearchState;
    type Cursor<'a> = SearchCursor<'a>;

    /// `arguments` are those that [`create_table_sql`] has written.
    fn connect(
        database: &mut VTabConnection,
        shared: Option<&SearchState>,
        _module: &str,
        _schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> Result<(Cow<'static, CStr>, SearchTable)> {
        let malformed = || Error::ModuleError(format!("the search table {name} has malformed arguments"));
        let (table, definitions) = arguments.split_first().ok_or_else(malformed)?;
        let searched_count = definitions.iter().position(|it| *it == ROOM_DEFINITION).ok_or_else(malformed)?;
        let columns = Vec::from_iter(definitions.iter().filter_map(|definition| definition.split(' ').next()));

        // SAFETY: The handle outlives the connection that borrows it, because this table owns that connection, and SQLite
        // drops a virtual table before it closes the handle. SQLite lets a virtual table run statements that read its own database.
        let connection = unsafe { Connection::from_handle(database.handle()) }?;
        let search_table = SearchTable {
            base: ffi::sqlite3_vtab::default(),
            index: Arc::new(IndexReader::new(connection, table.trim_matches('"'), &columns, searched_count)),
            shared: shared.expect("the module is registered with its state").clone(),
            match_column: c_int::try_from(columns.len()).map_err(|_| malformed())?,
        };
        let declaration =
            format!(r#"create table x({}, "{name}" hidden, rank hidden, _room hidden)"#, definitions.join(", "));
        Ok((CString::new(declaration).map_err(|_| malformed())?.into(), search_table))
    }

    /// Asks for the conditions on `NAME_text`, and then for those on `rank`. `idx_num` is the number of requests.
    fn best_index(&self, plan: &mut IndexInfo) -> Result<bool> {
        let mut requests = Vec::new();
        let mut ranks = Vec::new();
        for (nth, constraint) in plan.constraints().enumerate() {
            if !matches!(constraint.operator(), SQLITE_INDEX_CONSTRAINT_EQ | SQLITE_INDEX_CONSTRAINT_MATCH) {
                continue;
            }
            if constraint.column() == self.match_column {
                if !constraint.is_usable() {
                    // The request comes from a table that this order of the join reads later.
                    return Ok(false);
                }
                requests.push(nth);
            } else if constraint.column() == self.match_column + 1 && constraint.is_usable() {
                ranks.push(nth);
            }
        }
        for (argument, nth) in (1..).zip(requests.iter().chain(&ranks)) {
            let mut usage = plan.constraint_usage(*nth);
            usage.set_argv_index(argument);
            usage.set_omit(true);
        }
        plan.set_idx_num(c_int::try_from(requests.len()).expect("SQLite counts constraints in a C integer"));
        plan.set_idx_str(if requests.is_empty() { LISTING_PLAN } else { SEARCHING_PLAN })?;
        // High costs keep the table in the outer loop of a join, where it runs once.
        plan.set_estimated_cost(if requests.is_empty() { 1e6 } else { 5e4 });
        Ok(true)
    }

    fn open(&self) -> Result<SearchCursor<'_>> {
        Ok(SearchCursor {
            base: ffi::sqlite3_vtab_cursor::default(),
            table: self,
            matches: Vec::new(),
            position: 0,
            weights: Vec::new(),
            rows_of_room: OnceCell::new(),
        })
    }
}

impl CreateVTab for SearchTable {
    const KIND: VTabKind = VTabKind::Default;
}

impl SearchTable {
    /// Returns the only room that the running statement may see, if it is confined to one.
    fn only_room(&self) -> Option<String> {
        match self.shared.tickets.scope.get() {
            Scope::Room(room) if !bugs::is(Bug::SearchIgnoresScope) => Some(room),
            _ => None,
        }
    }

    /// Returns all rows in scope.
    fn list(&self) -> Result<SearchHits> {
        self.shared.tickets.scope.recorder().note_search(&self.index.table, self.only_room().as_deref());
        let rooms = match self.only_room() {
            Some(room) => vec![room],
            None => self.index.rooms()?,
        };
        let mut found = SearchHits::new();
        for room in rooms.into_iter().map(Arc::<str>::from) {
            found.extend(self.index.rows_of(&room)?.into_iter().map(|row| ((room.clone(), row), Vec::new())));
        }
        Ok(found)
    }

    fn read_search(&self, argument: ValueRef<'_>) -> Result<Search> {
        let search = match argument {
            ValueRef::Null => Some(Search::Words(SearchRequest { text: String::new(), rooms: Some(Vec::new()) })),
            argument => argument.as_str().ok().and_then(|text| self.shared.requests.read(text)),
        };
        let advice = "a search must get the results of words(), with nothing but AND, OR, NOT and parentheses between them, \
                      as in: from issues_text(words(:text, :room))";
        search.ok_or_else(|| Error::ModuleError(advice.into()))
    }

    /// Returns the rows in scope that satisfy a search, and adds the words to mark in them to `marked`.
    fn search(&self, search: &Search, marked: &mut Vec<Word>) -> Result<SearchHits> {
        let (operator, operands) = match search {
            Search::Words(request) => return self.find(request, marked),
            Search::Joined(operator, operands) => (*operator, operands),
        };
        let mut found = self.search(&operands[0], marked)?;
        for operand in &operands[1..] {
            if operator == SearchOperator::Not {
                let excluded = self.search(operand, &mut Vec::new())?;
                found.retain(|row, _| !excluded.contains_key(row));
                continue;
            }
            let mut further = self.search(operand, marked)?;
            if operator == SearchOperator::And {
                found.retain(|row, _| further.contains_key(row));
                further.retain(|row, _| found.contains_key(row));
            }
            for (row, frequencies) in further {
                found.entry(row).or_default().extend(frequencies);
            }
        }
        Ok(found)
    }

    fn find(&self, request: &SearchRequest, marked: &mut Vec<Word>) -> Result<SearchHits> {
        let words = words_of(&request.text);
        let found = match &request.rooms {
            Some(rooms) => self.find_in(rooms, &words)?,
            None => self.find_in_all(&words)?,
        };
        marked.extend(words);
        Ok(found)
    }

    fn find_in_all(&self, words: &[Word]) -> Result<SearchHits> {
        // The check of a select has refused this already. The scope must not depend on that check alone.
        if self.only_room().is_some() {
            return Err(Error::ModuleError(SearchOutsideScope.to_string()));
        }
        self.shared.tickets.scope.recorder().note_search(&self.index.table, None);
        let candidates = match self.shared.tickets.scope.get() {
            Scope::Operator => self.index.candidates(words)?,
            Scope::AllRooms | Scope::Room(_) => self.index.candidates_of_select(words)?,
        };
        self.index.find_among(&candidates, words, |_| true)
    }

    /// Searches those of the sorted `rooms` that are in scope.
    fn find_in(&self, rooms: &[String], words: &[Word]) -> Result<SearchHits> {
        let only_room = self.only_room();
        let in_scope = rooms.iter().filter(|room| only_room.as_ref().is_none_or(|own| own == *room));
        let rooms = Vec::from_iter(in_scope.map(String::as_str));
        let mut recorder = self.shared.tickets.scope.recorder();
        if recorder.is_recording() {
            rooms.iter().for_each(|room| recorder.note_search(&self.index.table, Some(room)));
        }
        drop(recorder);

        if let Some(candidates) = self.index.candidates_instead_of_rooms(words, rooms.len())? {
            return self.index.find_among(&candidates, words, |room| rooms.binary_search(&room).is_ok());
        }
        let mut found = SearchHits::new();
        for room in rooms {
            found.extend(self.index.find(room, words)?);
        }
        Ok(found)
    }

    /// Returns the rows in scope that satisfy all arguments.
    fn matches<'a>(&self, arguments: impl Iterator<Item = ValueRef<'a>>) -> Result<Vec<Match>> {
        let searches = arguments.map(|argument| self.read_search(argument)).collect::<Result<Vec<_>>>()?;
        let mut words = Vec::new();
        let found = if searches.is_empty() {
            self.list()?
        } else {
            self.search(&Search::Joined(SearchOperator::And, searches), &mut words)?
        };
        let words = Arc::<[Word]>::from(words);
        let matches = found.into_iter().map(|((room, row), frequencies)| Match {
            index: Arc::downgrade(&self.index),
            words: words.clone(),
            room,
            row,
            frequencies,
        });
        Ok(matches.collect())
    }
}

/// SQLite's position among the rows that one search has found.
#[repr(C)]
struct SearchCursor<'a> {
    base: ffi::sqlite3_vtab_cursor,
    table: &'a SearchTable,
    matches: Vec<Match>,
    position: usize,
    /// The weights of the columns in `rank`.
    weights: Vec<f64>,
    /// The numbers of all rows in the only room in scope, once a `rowid` has been read.
    rows_of_room: OnceCell<Vec<i64>>,
}

impl SearchCursor<'_> {
    /// Applies a condition on `rank`. As in FTS5, a text such as `bm25(10, 1)` sets the weights.
    fn restrict_rank(&mut self, value: ValueRef<'_>) -> Result<()> {
        let wanted = match value {
            ValueRef::Text(text) => {
                self.weights = weights_in(&String::from_utf8_lossy(text))?;
                return Ok(());
            }
            ValueRef::Real(score) => Some(score),
            _ => None,
        };
        for found in std::mem::take(&mut self.matches) {
            if Some(found.score(&self.weights)?) == wanted {
                self.matches.push(found);
            }
        }
        Ok(())
    }
}

fn weights_in(text: &str) -> Result<Vec<f64>> {
    let parse = || {
        let compact = text.to_ascii_lowercase().replace(char::is_whitespace, "");
        let list = compact.strip_prefix("bm25(")?.strip_suffix(')')?;
        list.split_terminator(',').map(|weight| weight.parse().ok()).collect::<Option<Vec<f64>>>()
    };
    parse().ok_or_else(|| Error::ModuleError(format!("{text:?} is not a rank: write the weights as in 'bm25(10, 1)'")))
}

// SAFETY: The struct has the C layout, and starts with `sqlite3_vtab_cursor`.
unsafe impl VTabCursor for SearchCursor<'_> {
    fn filter(&mut self, request_count: c_int, _plan: Option<&CStr>, arguments: &Filters<'_>) -> Result<()> {
        let mut arguments = arguments.iter();
        self.matches = self.table.matches(arguments.by_ref().take(request_count as usize))?;
        self.position = 0;
        self.weights.clear();
        arguments.try_for_each(|rank| self.restrict_rank(rank))
    }

    fn next(&mut self) -> Result<()> {
        self.position += 1;
        Ok(())
    }

    fn eof(&self) -> bool {
        self.position >= self.matches.len()
    }

    fn column(&self, context: &mut Context, column: c_int) -> Result<()> {
        let found = &self.matches[self.position];
        match column - self.table.match_column {
            0 => context.set_result(self.table.shared.tickets.issue(found.clone())),
            1 if found.words.is_empty() => context.set_result(Null),
            1 => context.set_result(found.score(&self.weights)?),
            2 => context.set_result(found.room_token()),
            _ if column as usize == self.table.index.searched_count => context.set_result(&*found.room),
            _ => context.set_result(found.value(column as usize)?),
        }
    }

    /// The number of a row counts the rows of all rooms, so a confined statement gets the row's position in its room instead.
    fn rowid(&self) -> Result<i64> {
        let found = &self.matches[self.position];
        if self.table.only_room().is_none() {
            return Ok(found.row);
        }
        let rows = match self.rows_of_room.get() {
            Some(rows) => rows,
            None => {
                let rows = self.table.index.rows_of(&found.room)?;
                self.rows_of_room.get_or_init(|| rows)
            }
        };
        Ok(rows.partition_point(|row| *row <= found.row) as i64)
    }
}
