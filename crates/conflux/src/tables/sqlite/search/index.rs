//! The index of a table's tokens.
//!
//! FTS5 only stores the tokens, in the table `_NAME words`, whose columns are `c0`, `c1` and so on. Each token starts with a
//! hash of its room, so a search reads no entry of another room. That search does not use FTS5's own queries: they
//! score by the statistics of all rooms, and one step for a prefix can take seconds. Instead, the table `_NAME occurrences`
//! returns one occurrence of a token in each step, and SQLite checks the time limit between the steps.
//!
//! The last column, `common`, has each token of a row once more, without a room. A search in many rooms gets its
//! [candidates](super::candidates) from that column.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::Table;
use conflux_core::bugs::{self, Bug};
use rusqlite::types::{Value as SqlValue, ValueRef};
use rusqlite::{Connection, OptionalExtension, Result, ffi, params_from_iter};
use sha2::{Digest, Sha256};

use crate::tables::sqlite::search::query::Word;
use crate::tables::sqlite::search::tokens::{TokenKind, tokens};

/// The start of each token in the column `common`. It is not a hexadecimal digit, so no room's tokens start with it.
pub(super) const COMMON_PREFIX: &str = "x";

/// Returns the start of each token of a room in the index. It is so long that nobody can find two rooms that share it.
fn prefix_of(room: &str) -> String {
    let hash = Sha256::digest(room);
    let first_half = hash[..16].try_into().expect("a hash has 32 bytes");
    format!("{:032x}", u128::from_be_bytes(first_half))
}

/// Returns the text that FTS5 indexes for a column of a room's row.
pub(super) fn indexed_text(room: &str, text: &str) -> String {
    let prefix = prefix_of(room);
    let mut indexed = String::new();
    for token in tokens(text) {
        indexed.extend([&prefix, &token.text, " "]);
    }
    indexed
}

/// Returns the text that FTS5 indexes in the column `common`, for a row with these searched texts.
pub(super) fn common_text<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    let distinct = BTreeSet::from_iter(texts.flat_map(tokens).map(|token| token.text));
    distinct.iter().flat_map(|token| [COMMON_PREFIX, token, " "]).collect()
}

/// Decodes the number of tokens in each column of a row.
pub(super) fn lengths_in(bytes: &[u8]) -> Vec<u64> {
    // FTS5 documents this format: each number has seven bits in each byte, and only its last byte lacks the highest bit.
    let numbers = bytes.split_inclusive(|byte| byte & 0x80 == 0);
    numbers.map(|bytes| bytes.iter().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f))).collect()
}

pub(super) fn words_table(table: &str) -> String {
    format!(r#""_{table} words""#)
}

fn index_columns(table: &Table) -> String {
    String::from_iter((0..table.searched.len()).map(|nth| format!("c{nth}, "))) + "common"
}

/// Creates the empty index of a table.
pub(in crate::tables::sqlite) fn create_index(connection: &Connection, table: &Table) -> Result<()> {
    let name = &table.name;
    let words = words_table(name);
    let columns = index_columns(table);
    connection.execute_batch(&format!(
        r#"create virtual table {words} using fts5({columns}, content = '', tokenize = 'ascii');
           create virtual table "_{name} occurrences" using fts5vocab({words}, instance)"#
    ))
}

pub(in crate::tables::sqlite) fn drop_index(connection: &Connection, table: &str) -> Result<()> {
    connection.execute_batch(&format!(r#"drop table "_{table} occurrences"; drop table {}"#, words_table(table)))
}

/// Replaces the contents of a table's index by the tokens of its present rows.
pub(in crate::tables::sqlite) fn fill_index(connection: &Connection, table: &Table) -> Result<()> {
    let name = &table.name;
    let words = words_table(name);
    let columns = index_columns(table);
    let texts = String::from_iter(table.searched.iter().map(|column| format!(r#", words_of(room, "{column}")"#)));
    let searched = Vec::from_iter(table.searched.iter().map(|column| format!(r#""{column}""#))).join(", ");
    let texts = format!("{texts}, common_words_of({searched})");
    connection.execute_batch(&format!(
        r#"insert into {words} ({words}) values ('delete-all');
           insert into {words} (rowid, {columns}) select _row{texts} from "_{name}" order by _row"#
    ))
}

/// Adds rows to the index of one table, and removes them. A trigger would make FTS5 write its buffer after each row.
pub(in crate::tables::sqlite) struct IndexWriter<'a> {
    connection: &'a Connection,
    /// The positions of the searched columns among the table's fields.
    searched: Vec<usize>,
    /// The parameters are a command of FTS5, the row's number, and the indexed text of each column.
    sql: String,
}

impl<'a> IndexWriter<'a> {
    pub(in crate::tables::sqlite) fn new(connection: &'a Connection, table: &Table) -> IndexWriter<'a> {
        let position = |searched: &String| table.fields.iter().position(|(name, _)| name == searched);
        let searched = table.searched.iter().map(|name| position(name).expect("a searched column is a field"));
        let words = words_table(&table.name);
        let columns = index_columns(table);
        let marks = ", ?".repeat(table.searched.len() + 1);
        let sql = format!("insert into {words} ({words}, rowid, {columns}) values (?, ?{marks})");
        IndexWriter { connection, searched: searched.collect(), sql }
    }

    /// Returns whether the field at a position is searched.
    pub(in crate::tables::sqlite) fn covers(&self, field: usize) -> bool {
        self.searched.contains(&field)
    }

    pub(in crate::tables::sqlite) fn add(&self, room: &str, row: i64, fields: &[SqlValue]) -> Result<()> {
        self.write(SqlValue::Null, row, |text| indexed_text(room, text), fields)
    }

    /// Removes a row. FTS5 does not store the texts, so `fields` must be those that were added.
    pub(in crate::tables::sqlite) fn remove(&self, room: &str, row: i64, fields: &[SqlValue]) -> Result<()> {
        let indexed = |text: &str| {
            if bugs::is(Bug::IndexKeepsLastPair)
                && let Some(last) = tokens(text).iter().rfind(|token| token.kind == TokenKind::Pair)
            {
                return indexed_text(room, text).replace(&(prefix_of(room) + &last.text), "");
            }
            indexed_text(room, text)
        };
        self.write(SqlValue::Text("delete".into()), row, indexed, fields)
    }

    fn write(&self, command: SqlValue, row: i64, indexed: impl Fn(&str) -> String, fields: &[SqlValue]) -> Result<()> {
        if self.searched.is_empty() {
            return Ok(());
        }
        let texts = self.searched.iter().map(|field| ValueRef::from(&fields[*field]).as_str().ok());
        let common = SqlValue::Text(common_text(texts.clone().flatten()));
        let of_room = texts.map(|text| SqlValue::from(text.map(&indexed)));
        let values = [command, SqlValue::Integer(row)].into_iter().chain(of_room).chain([common]);
        self.connection.prepare_cached(&self.sql)?.execute(params_from_iter(values))?;
        Ok(())
    }
}

/// The place of a token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Occurrence {
    row: i64,
    column: usize,
    offset: i64,
}

/// How often one word of a query occurs in one column of a row.
#[derive(Clone, Copy)]
pub(super) struct Frequency {
    pub(super) column: usize,
    pub(super) count: usize,
    /// The number of tokens in the column, if the search has read its text. Otherwise the score looks that number up.
    pub(super) length: Option<u64>,
}

/// The rows that a search has found, by their rooms and numbers.
pub(super) type SearchHits = BTreeMap<(Arc<str>, i64), Vec<Frequency>>;

/// Reads the index and the rows of one table.
pub(super) struct IndexReader {
    connection: Mutex<Connection>,
    pub(super) table: String,
    /// For each column of the search table, the statement that reads its value in one row.
    value_sql: Vec<String>,
    occurrences_sql: String,
    lengths_sql: String,
    /// The number of searched columns. They are the first columns of the search table.
    pub(super) searched_count: usize,
    /// The quoted names of the searched columns.
    pub(super) searched_names: Vec<String>,
}

impl IndexReader {
    pub(super) fn new(connection: Connection, table: &str, columns: &[&str], searched_count: usize) -> IndexReader {
        connection.set_prepared_statement_cache_capacity(columns.len() + 12);
        let value_sql = |column| format!(r#"select {column} from "_{table}" where _row = ? and room = ?"#);
        IndexReader {
            connection: connection.into(),
            table: table.into(),
            value_sql: columns.iter().map(value_sql).collect(),
            occurrences_sql: format!(r#"select doc, col, offset from "_{table} occurrences" where term"#),
            lengths_sql: format!(r#"select sz from "_{table} words_docsize" where id = ?"#),
            searched_count,
            searched_names: columns[..searched_count].iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    pub(super) fn connection(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn column_count(&self) -> usize {
        self.value_sql.len()
    }

    /// Returns the numbers of a room's rows in ascending order.
    pub(super) fn rows_of(&self, room: &str) -> Result<Vec<i64>> {
        let sql = format!(r#"select _row from "_{}" where room = ? order by _row"#, self.table);
        self.connection().prepare_cached(&sql)?.query_map([room], |row| row.get(0))?.collect()
    }

    /// Returns the rooms that have rows.
    pub(super) fn rooms(&self) -> Result<Vec<String>> {
        let sql = format!(r#"select distinct room from "_{}""#, self.table);
        self.connection().prepare_cached(&sql)?.query_map([], |row| row.get(0))?.collect()
    }

    /// Returns the value in a column of the search table.
    pub(super) fn value(&self, room: &str, row: i64, column: usize) -> Result<SqlValue> {
        let connection = self.connection();
        let mut statement = connection.prepare_cached(&self.value_sql[column])?;
        let value = statement.query_row((row, room), |row| row.get(0)).optional()?;
        value.ok_or_else(|| self.damage("has a row that the table lacks"))
    }

    /// Returns the rows of a room that have all `words`, with the frequencies of the words.
    pub(super) fn find(&self, room: &str, words: &[Word]) -> Result<SearchHits> {
        let prefix = prefix_of(room);
        let mut found = BTreeMap::<i64, Vec<Frequency>>::new();
        for (nth, word) in words.iter().enumerate() {
            let is_candidate = |row: i64| nth == 0 || found.contains_key(&row);
            let occurrences = self.occurrences_of(&prefix, word, &is_candidate)?;

            let mut remaining = BTreeMap::new();
            for in_row in occurrences.chunk_by(|one, next| one.row == next.row) {
                let mut frequencies = found.remove(&in_row[0].row).unwrap_or_default();
                for in_column in in_row.chunk_by(|one, next| one.column == next.column) {
                    frequencies.push(Frequency { column: in_column[0].column, count: in_column.len(), length: None });
                }
                remaining.insert(in_row[0].row, frequencies);
            }
            found = remaining;
            if found.is_empty() {
                break;
            }
        }
        let room = Arc::<str>::from(room);
        Ok(found.into_iter().map(|(row, frequencies)| ((room.clone(), row), frequencies)).collect())
    }

    /// Returns the score of a row, which depends on nothing but that row and the query. A better match has a lower score, as
    /// in FTS5. A column without an entry in `weights` has the weight 1.
    pub(super) fn score(&self, row: i64, frequencies: &[Frequency], weights: &[f64]) -> Result<f64> {
        let has_lengths = frequencies.iter().all(|frequency| frequency.length.is_some());
        let lengths = if has_lengths { Vec::new() } else { self.lengths(row)? };
        let mut score = 0.0;
        for Frequency { column, count, length } in frequencies {
            let length = length.or_else(|| lengths.get(*column).copied());
            let length = length.ok_or_else(|| self.damage("lacks the length of a column"))?;
            let count = *count as f64;
            // Each further occurrence adds less, and an occurrence in a short text adds more.
            score -= weights.get(*column).unwrap_or(&1.0) * count / (count + 0.5 + length as f64 / 20.0);
        }
        if bugs::is(Bug::ScoreCountsAllRows) {
            let sql = format!(r#"select count(*) from "_{}""#, self.table);
            score *= self.connection().query_row(&sql, [], |row| row.get::<_, f64>(0))?;
        }
        Ok(score)
    }

    /// Returns the sorted places at which a word starts.
    fn occurrences_of(&self, prefix: &str, word: &Word, is_candidate: &dyn Fn(i64) -> bool) -> Result<Vec<Occurrence>> {
        let texts = match word {
            Word::Exact(texts) => texts,
            Word::Prefix(start) => {
                // No token has the highest character, because it is not a letter.
                let bounds = [format!("{prefix}{start}"), format!("{prefix}{start}{}", char::MAX)];
                return self.occurrences("between ? and ?", &bounds, is_candidate);
            }
        };
        let of_token = |text: &str| self.occurrences("= ?", &[format!("{prefix}{text}")], is_candidate);
        let mut starts = of_token(&texts[0])?;
        for (distance, text) in (1..).zip(&texts[1..]) {
            if starts.is_empty() {
                break;
            }
            let later = of_token(text)?;
            starts
                .retain(|start| later.binary_search(&Occurrence { offset: start.offset + distance, ..*start }).is_ok());
        }
        Ok(starts)
    }

    /// Returns the sorted places of the tokens that satisfy an SQL condition.
    fn occurrences(
        &self,
        condition: &str,
        parameters: &[String],
        is_candidate: &dyn Fn(i64) -> bool,
    ) -> Result<Vec<Occurrence>> {
        let connection = self.connection();
        let mut statement = connection.prepare_cached(&format!("{} {condition}", self.occurrences_sql))?;
        let mut entries = statement.query(params_from_iter(parameters))?;
        let mut occurrences = Vec::new();
        while let Some(entry) = entries.next()? {
            let row = entry.get(0)?;
            if is_candidate(row) {
                let column = entry.get_ref(1)?.as_str().ok().and_then(|name| name.strip_prefix('c')?.parse().ok());
                let column = column.ok_or_else(|| self.damage("has an unknown column"))?;
                occurrences.push(Occurrence { row, column, offset: entry.get(2)? });
            }
        }
        occurrences.sort();
        Ok(occurrences)
    }

    /// Returns the number of tokens in each searched column of a row.
    fn lengths(&self, row: i64) -> Result<Vec<u64>> {
        let connection = self.connection();
        let mut statement = connection.prepare_cached(&self.lengths_sql)?;
        let bytes: Option<Vec<u8>> = statement.query_row([row], |row| row.get(0)).optional()?;
        let bytes = bytes.ok_or_else(|| self.damage("lacks the lengths of a row"))?;
        Ok(lengths_in(&bytes))
    }

    /// Returns an error that makes the node build its tables again.
    fn damage(&self, problem: &str) -> rusqlite::Error {
        let message = format!("the search index of {} {problem}", self.table);
        rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), Some(message))
    }
}
