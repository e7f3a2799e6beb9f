//! Counts the words of a query in the texts of [candidates](super::candidates), with the same result as their rooms' tokens give.

use std::collections::BTreeSet;
use std::hint::select_unpredictable;
use std::sync::Arc;

use rusqlite::Result;
use rusqlite::types::ValueRef;

use crate::tables::sqlite::search::index::{Frequency, IndexReader, SearchHits};
use crate::tables::sqlite::search::query::Word;
use crate::tables::sqlite::search::tokens::{TOKEN_BYTES_MAX, visit_tokens};

/// Splitting this many bytes of ASCII takes about as long as asking a room.
const TEXT_BYTES_MAX: usize = 8 << 10;

/// Splitting any other byte takes about this many times as long.
const NON_ASCII_COST: usize = 16;

/// Returns the text of a searched column, unless asking the row's room is faster than splitting that text.
fn short_text(value: ValueRef<'_>) -> Option<&str> {
    let text = value.as_str_or_null().ok()?.unwrap_or_default();
    let other_bytes = if text.is_ascii() { 0 } else { text.bytes().filter(|byte| !byte.is_ascii()).count() };
    (text.len() + other_bytes * NON_ASCII_COST <= TEXT_BYTES_MAX).then_some(text)
}

/// The tokens of one column. The buffers serve all candidates of a search.
#[derive(Clone, Default)]
struct ColumnTokens {
    /// A space follows each token.
    joined: Vec<u8>,
    starts: Vec<usize>,
}

impl ColumnTokens {
    /// Returns the text with which `joined` continues where a word occurs.
    fn pattern_of(word: &Word) -> String {
        match word {
            Word::Exact(texts) => texts.join(" ") + " ",
            Word::Prefix(start) => start.clone(),
        }
    }

    fn set(&mut self, text: &str) {
        if text.is_ascii() {
            self.set_ascii(text.as_bytes());
            if !self.has_overlong_token() {
                return;
            }
        }
        self.set_any(text);
    }

    fn set_any(&mut self, text: &str) {
        self.joined.clear();
        self.starts.clear();
        visit_tokens(text, |token| {
            self.starts.push(self.joined.len());
            self.joined.extend_from_slice(token.text.as_bytes());
            self.joined.push(b' ');
        });
    }

    /// Like [`set_any`](Self::set_any), but cuts no token. That function would take a quarter of a search's time.
    ///
    /// The end of a word cannot be predicted, so the loop has no branch for it: it always writes, and may then not advance.
    fn set_ascii(&mut self, text: &[u8]) {
        self.joined.resize(text.len() + 1, 0);
        self.starts.resize(text.len() + 1, 0);
        let (joined, starts) = (&mut self.joined[..], &mut self.starts[..]);
        let mut length = 0;
        let mut count = 0;
        let mut is_in_word = false;
        for byte in text {
            let is_letter = byte.is_ascii_alphanumeric();
            joined[length] = select_unpredictable(is_letter, byte.to_ascii_lowercase(), b' ');
            starts[count] = length;
            count += usize::from(is_letter & !is_in_word);
            length += usize::from(is_letter | is_in_word);
            is_in_word = is_letter;
        }
        joined[length] = b' ';
        self.joined.truncate(length + usize::from(is_in_word));
        self.starts.truncate(count);
    }

    fn has_overlong_token(&self) -> bool {
        let ends = self.starts.iter().skip(1).copied().chain([self.joined.len()]);
        self.starts.iter().zip(ends).any(|(start, end)| end - start > TOKEN_BYTES_MAX + 1)
    }

    fn count(&self, pattern: &str) -> usize {
        let pattern = pattern.as_bytes();
        // The first byte rules out most tokens, without a call.
        let is_match = |rest: &[u8]| rest.first() == pattern.first() && rest.starts_with(pattern);
        self.starts.iter().filter(|start| is_match(&self.joined[**start..])).count()
    }
}

/// Returns the frequencies of the words in a row, or `None` if the row lacks a word.
///
/// They have the order of [`IndexReader::find`], because the last digits of a score depend on that order.
fn frequencies_in(columns: &[ColumnTokens], patterns: &[String]) -> Option<Vec<Frequency>> {
    let mut frequencies = Vec::new();
    for pattern in patterns {
        let before = frequencies.len();
        for (column, tokens) in columns.iter().enumerate() {
            let count = tokens.count(pattern);
            if count > 0 {
                frequencies.push(Frequency { column, count, length: Some(tokens.starts.len() as u64) });
            }
        }
        if frequencies.len() == before {
            return None;
        }
    }
    Some(frequencies)
}

impl IndexReader {
    /// Returns the candidates that have all `words`, and whose rooms are wanted.
    pub(super) fn find_among(
        &self,
        candidates: &[i64],
        words: &[Word],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<SearchHits> {
        let patterns = Vec::from_iter(words.iter().map(ColumnTokens::pattern_of));
        let mut columns = vec![ColumnTokens::default(); self.searched_count];
        let mut found = SearchHits::new();
        let mut rooms_to_ask = BTreeSet::new();

        let connection = self.connection();
        let mut statement = connection.prepare_cached(&self.texts_sql())?;
        'candidates: for candidate in candidates {
            let mut rows = statement.query([candidate])?;
            // A stray entry belongs to no room, so it must not fail the search.
            let Some(row) = rows.next()? else { continue };
            let Ok(room) = row.get_ref(0)?.as_str() else { continue };
            if !is_wanted(room) || rooms_to_ask.contains(room) {
                continue;
            }
            for (nth, tokens) in columns.iter_mut().enumerate() {
                let Some(text) = short_text(row.get_ref(nth + 1)?) else {
                    rooms_to_ask.insert(room.to_owned());
                    continue 'candidates;
                };
                tokens.set(text);
            }
            if let Some(frequencies) = frequencies_in(&columns, &patterns) {
                found.insert((Arc::from(room), *candidate), frequencies);
            }
        }
        drop(statement);
        drop(connection);

        for room in rooms_to_ask {
            found.extend(self.find(&room, words)?);
        }
        Ok(found)
    }

    /// Returns the statement that reads the room and the searched texts of a row. It gives a number for a long text, which
    /// SQLite then does not load.
    fn texts_sql(&self) -> String {
        let text = |name| format!(", iif(octet_length({name}) > {TEXT_BYTES_MAX}, 0, {name})");
        let texts = String::from_iter(self.searched_names.iter().map(text));
        format!(r#"select room{texts} from "_{}" where _row = ?"#, self.table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ascii_texts_have_the_tokens_of_the_index() {
        let all = String::from_iter((0..128).map(char::from));
        let long = [0, 1].map(|more| format!("a {}", "X".repeat(TOKEN_BYTES_MAX + more)));
        let mut tokens = ColumnTokens::default();
        for text in ["", "-", "a", " Red,  BIKE_2 ", &all, &long[0], &long[1], "it's 3.5"] {
            let mut expected = ColumnTokens::default();
            expected.set_any(text);
            tokens.set(text);
            assert_eq!((&tokens.joined, &tokens.starts), (&expected.joined, &expected.starts), "{text:?}");
        }
    }
}
