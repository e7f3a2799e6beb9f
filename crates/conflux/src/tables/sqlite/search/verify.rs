//! Compares a search index with the rows of its table. SQLite cannot do that, because FTS5 does not have the texts.
//!
//! The index is ordered by tokens and the table by rows, so each side is reduced to a sum of hashes, which ignores the order.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use conflux_core::Table;
use rusqlite::{Connection, Result};

use crate::tables::sqlite::layout::listed;
use crate::tables::sqlite::search::index::{common_text, indexed_text, lengths_in};

/// A hash of a set of entries.
#[derive(Default, PartialEq, Eq)]
struct EntrySum(u64);

impl EntrySum {
    fn add(&mut self, entry: impl Hash) {
        self.0 = self.0.wrapping_add(BuildHasherDefault::<DefaultHasher>::default().hash_one(entry));
    }

    fn add_token(&mut self, token: &[u8], row: i64, column: &[u8], offset: i64) {
        self.add((token, row, column, offset));
    }

    fn add_lengths(&mut self, row: i64, lengths: &[u64]) {
        self.add((row, lengths));
    }
}

/// Returns whether the index has exactly the tokens of the table's rows, and the lengths of their texts.
pub(in crate::tables::sqlite) fn index_equals_rows(connection: &Connection, table: &Table) -> Result<bool> {
    Ok(sum_of_index(connection, &table.name)? == sum_of_rows(connection, table)?)
}

fn sum_of_index(connection: &Connection, table: &str) -> Result<EntrySum> {
    let mut sum = EntrySum::default();
    let mut statement = connection.prepare(&format!(r#"select term, doc, col, offset from "_{table} occurrences""#))?;
    let mut entries = statement.query([])?;
    while let Some(entry) = entries.next()? {
        let token = entry.get_ref(0)?.as_bytes().unwrap_or_default();
        let column = entry.get_ref(2)?.as_bytes().unwrap_or_default();
        sum.add_token(token, entry.get(1)?, column, entry.get(3)?);
    }

    let mut statement = connection.prepare(&format!(r#"select id, sz from "_{table} words_docsize""#))?;
    let mut entries = statement.query([])?;
    while let Some(entry) = entries.next()? {
        sum.add_lengths(entry.get(0)?, &lengths_in(entry.get_ref(1)?.as_bytes().unwrap_or_default()));
    }
    Ok(sum)
}

fn sum_of_rows(connection: &Connection, table: &Table) -> Result<EntrySum> {
    let searched = table.searched.len();
    let columns = Vec::from_iter((0..searched).map(|nth| format!("c{nth}")).chain(["common".to_owned()]));
    let sql = format!(r#"select _row, room{} from "_{}""#, listed(&table.searched, ""), table.name);
    let mut statement = connection.prepare(&sql)?;
    let mut rows = statement.query([])?;
    let mut sum = EntrySum::default();
    while let Some(row) = rows.next()? {
        let number: i64 = row.get(0)?;
        let room: String = row.get(1)?;
        let texts = (0..searched).map(|nth| row.get_ref(2 + nth).map(|text| text.as_str().unwrap_or_default()));
        let texts = texts.collect::<Result<Vec<&str>>>()?;
        let of_room = texts.iter().map(|text| indexed_text(&room, text));
        let mut lengths = Vec::new();
        for (column, mut text) in columns.iter().zip(of_room.chain([common_text(texts.iter().copied())])) {
            // These are the rules of FTS5's tokenizer `ascii`.
            text.make_ascii_lowercase();
            let tokens = text.split(|it: char| it.is_ascii() && !it.is_ascii_alphanumeric());
            let mut length: u64 = 0;
            for token in tokens.filter(|token| !token.is_empty()) {
                sum.add_token(token.as_bytes(), number, column.as_bytes(), length as i64);
                length += 1;
            }
            lengths.push(length);
        }
        sum.add_lengths(number, &lengths);
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use conflux_core::{Random, Select};
    use serde_json::json;

    use super::*;
    use crate::tables::sqlite::search::fill_index;
    use crate::tables::sqlite::testing::{Fixture, notes};

    fn fixture() -> Fixture {
        Fixture::new([notes()], Select::new("select id from notes")).unwrap()
    }

    fn is_right(fixture: &Fixture) -> bool {
        index_equals_rows(&fixture.database.connection, &fixture.schema.tables[0]).unwrap()
    }

    #[test]
    fn an_index_equals_its_rows_after_any_edits() {
        let long = "long ".repeat(200) + &"é".repeat(300);
        let texts = json!([null, "", "?", "Red red RED", "l'été_2 ½ ㎏", "東京都の地図", "a\0b", 12, {"a": "b"}, long]);
        let texts = texts.as_array().unwrap();
        let fixture = fixture();
        let mut random = Random::new(1);
        for _ in 0..100 {
            let fields = [(); 2].map(|()| texts[random.below(texts.len() as u64) as usize].clone());
            let fields = (random.below(4) > 0).then(|| fields.to_vec());
            fixture.set("notes", &format!("r{}", random.below(2)), random.below(3), fields);
            assert!(is_right(&fixture));
        }
        fill_index(&fixture.database.connection, &fixture.schema.tables[0]).unwrap();
        assert!(is_right(&fixture));
    }

    #[test]
    fn each_kind_of_wrong_entry_is_found() {
        for sql in [
            "update _notes set title = 'green car'",
            "update _notes set title = 'car red'",
            "update _notes set title = body, body = title",
            "update _notes set room = 'other'",
            "delete from _notes",
            r#"insert into "_notes words" (rowid, common) values (9, 'xstray')"#,
            r#"update "_notes words_docsize" set sz = x'090909'"#,
        ] {
            let fixture = fixture();
            fixture.set_note("own", 1, "red car", "very fast");
            fixture.database.connection.execute_batch(sql).unwrap();
            assert!(!is_right(&fixture), "{sql}");
        }
    }
}
