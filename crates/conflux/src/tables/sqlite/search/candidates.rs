//! Finds the *candidates* of a search in many rooms: the rows that may have all words, according to the column `common`.
//!
//! That column has no frequencies and no order of tokens, so [`counting`](super::counting) decides which candidates match.
//!
//! FTS5's `match` intersects the lists of whole tokens. It skips the entries that cannot match, and an interrupt stops it at its
//! next page. It never gets a prefix, because it would merge the lists of all tokens with that start in memory.

use rusqlite::{Error, OptionalExtension, Result, params_from_iter};

use crate::tables::sqlite::search::index::{COMMON_PREFIX, IndexReader, words_table};
use crate::tables::sqlite::search::query::Word;

/// A search in fewer rooms than this asks each of them.
const MANY_ROOMS: usize = 16;

/// Asking one room takes longer than reading this many candidates.
const CANDIDATES_PER_ROOM: usize = 16;

/// Asking one room for a word takes about as long as `match` takes to pass this many entries.
const ROWS_PER_ROOM: usize = 1000;

/// Reading one candidate takes longer than listing this many entries.
const ENTRIES_PER_CANDIDATE: usize = 8;

/// `match` gets the tokens that start with a prefix only if there are at most this many.
const COMPLETIONS_MAX: usize = 16;

/// Ranking more candidates than this takes about the whole time limit of a select, even if their texts are short.
const SELECT_CANDIDATES_MAX: usize = 20_000;

/// A select lists at most this many entries before it gives up. A prefix may still remove most of them.
const SELECT_ENTRIES_MAX: usize = 4 * SELECT_CANDIDATES_MAX;

/// A select searches all rooms for words that too many rows have.
#[derive(Debug, thiserror::Error)]
#[error("the search matches too many rows, and at most {SELECT_CANDIDATES_MAX} can be ranked: add a word")]
pub(in crate::tables::sqlite) struct TooManyCandidates;

impl TooManyCandidates {
    /// SQLite keeps only the message of a virtual table's error.
    pub(in crate::tables::sqlite) fn has_caused(error: &Error) -> bool {
        error.to_string() == TooManyCandidates.to_string()
    }
}

/// Returns the lowest and the highest term that the first token of a word can have in the column `common`.
fn term_range(word: &Word) -> [String; 2] {
    match word {
        Word::Exact(texts) => [format!("{COMMON_PREFIX}{}", texts[0]), format!("{COMMON_PREFIX}{}", texts[0])],
        // No token has the highest character, because it is not a letter.
        Word::Prefix(start) => [format!("{COMMON_PREFIX}{start}"), format!("{COMMON_PREFIX}{start}{}", char::MAX)],
    }
}

/// The way in which `match` can look for a word.
enum WordCondition {
    /// A part of a query of FTS5. A token has no quotation mark, so it needs no escaping.
    Query(String),
    /// No token starts with the prefix.
    Absent,
    /// More than [`COMPLETIONS_MAX`] tokens start with the prefix.
    TooWide,
}

impl IndexReader {
    /// Returns the sorted candidates in all rooms.
    pub(super) fn candidates(&self, words: &[Word]) -> Result<Vec<i64>> {
        Ok(self.intersect(words, usize::MAX)?.unwrap_or_default())
    }

    /// Like [`candidates`](Self::candidates), but fails early if a select has no time for them. An overrun would delay all
    /// other users, and pause the next searches of its own user.
    pub(super) fn candidates_of_select(&self, words: &[Word]) -> Result<Vec<i64>> {
        if words.is_empty() {
            return Ok(Vec::new());
        }
        let candidates = self.intersect(words, SELECT_ENTRIES_MAX)?.filter(|rows| rows.len() <= SELECT_CANDIDATES_MAX);
        candidates.ok_or_else(|| Error::ModuleError(TooManyCandidates.to_string()))
    }

    /// Returns the sorted candidates in all rooms, or `None` if asking `room_count` rooms may be faster.
    ///
    /// Its work is proportional to `room_count`, however many rows the other rooms have.
    pub(super) fn candidates_instead_of_rooms(&self, words: &[Word], room_count: usize) -> Result<Option<Vec<i64>>> {
        if room_count < MANY_ROOMS {
            return Ok(None);
        }
        if words.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let most = room_count * CANDIDATES_PER_ROOM;
        // One step of `match` can pass an entry for each row of the table.
        if self.last_row()? <= (room_count * ROWS_PER_ROOM) as i64 {
            self.intersect(words, most)
        } else {
            self.narrow(None, words, most)
        }
    }

    fn last_row(&self) -> Result<i64> {
        let sql = format!(r#"select ifnull(max(_row), 0) from "_{}""#, self.table);
        self.connection().prepare_cached(&sql)?.query_row([], |row| row.get(0))
    }

    /// Returns the sorted candidates, or `None` if there is no word or if they may be more than `most`.
    fn intersect(&self, words: &[Word], most: usize) -> Result<Option<Vec<i64>>> {
        let mut queries = Vec::new();
        let mut wide = Vec::new();
        for word in words {
            match self.condition_of(word)? {
                WordCondition::Query(query) => queries.push(query),
                WordCondition::Absent => return Ok(Some(Vec::new())),
                WordCondition::TooWide => wide.push(word),
            }
        }
        let mut rows = None;
        if !queries.is_empty() {
            let sql = format!("select rowid from {}(?)", words_table(&self.table));
            rows = self.sorted_rows(&sql, [queries.join(" AND ")], most)?;
        }
        self.narrow(rows, wide, most)
    }

    fn condition_of(&self, word: &Word) -> Result<WordCondition> {
        if let Word::Exact(texts) = word {
            let terms = Vec::from_iter(texts.iter().map(|text| format!(r#""{COMMON_PREFIX}{text}""#)));
            return Ok(WordCondition::Query(terms.join(" AND ")));
        }
        let connection = self.connection();
        let sql = format!(r#"select term from "_{} occurrences" where term between ? and ?"#, self.table);
        let mut first_term = connection.prepare_cached(&sql)?;
        let [mut lowest, highest] = term_range(word);
        let mut terms = Vec::new();
        while let Some(term) = first_term.query_row([&lowest, &highest], |row| row.get::<_, String>(0)).optional()? {
            if terms.len() == COMPLETIONS_MAX {
                return Ok(WordCondition::TooWide);
            }
            terms.push(format!(r#""{term}""#));
            // This digit is the lowest character of a token.
            lowest = term + "0";
        }
        Ok(if terms.is_empty() {
            WordCondition::Absent
        } else {
            WordCondition::Query(format!("({})", terms.join(" OR ")))
        })
    }

    /// Removes the rows that lack a word, unless that word's list is too long to be worth reading. `None` stands for all rows,
    /// which only a list of at most `most` entries replaces.
    fn narrow<'a>(
        &self,
        mut rows: Option<Vec<i64>>,
        words: impl IntoIterator<Item = &'a Word>,
        most: usize,
    ) -> Result<Option<Vec<i64>>> {
        let sql = format!(r#"select doc from "_{} occurrences" where term between ? and ?"#, self.table);
        for word in words {
            let most = rows.as_ref().map_or(most, |rows| rows.len() * ENTRIES_PER_CANDIDATE);
            let Some(mut listed) = self.sorted_rows(&sql, term_range(word), most)? else { continue };
            if let Some(rows) = &rows {
                listed.retain(|row| rows.binary_search(row).is_ok());
            }
            rows = Some(listed);
        }
        Ok(rows)
    }

    /// Returns the distinct numbers that a statement selects, or `None` if it has more than `most` results.
    fn sorted_rows<const N: usize>(&self, sql: &str, parameters: [String; N], most: usize) -> Result<Option<Vec<i64>>> {
        let connection = self.connection();
        let mut statement = connection.prepare_cached(sql)?;
        let rows = statement.query_map(params_from_iter(parameters), |entry| entry.get(0))?;
        let mut rows = rows.take(most.saturating_add(1)).collect::<Result<Vec<i64>>>()?;
        if rows.len() > most {
            return Ok(None);
        }
        rows.sort_unstable();
        rows.dedup();
        Ok(Some(rows))
    }
}
