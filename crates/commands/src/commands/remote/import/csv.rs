//! Splits lines of CSV into rows, as spreadsheets save them.
//!
//! The crate `csv` accepts every input. After a quote that is never closed, it would take the rest of the file for one value.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::input::parser::LINE_BYTES_MAX;
use crate::ui::text::shortened;

/// The delimiters that need no option. The header must contain only one of them.
const DELIMITERS: [char; 4] = ['\t', ';', ',', '|'];

const HEADER_HINT: &str = "the first row must name the columns: remove titles, notes and totals";

/// The reason why a line of CSV does not yield a row. Columns are numbered from 1.
#[derive(Debug, thiserror::Error)]
pub(super) enum CsvError {
    #[error("the row is longer than {LINE_BYTES_MAX} bytes; look for a quote that is not closed")]
    RowTooLong,
    #[error(
        "the row has {found:?}, but the first row has one value; {HEADER_HINT}. If the file has one column, quote the \
         value, or pass --delimiter with a character that no value contains"
    )]
    SingleColumnHeader { found: char },
    #[error(
        "the first row has both {one:?} and {other:?}; name the character between the columns, with --delimiter {one:?} \
         or --delimiter {other:?}"
    )]
    TwoDelimiters { one: char, other: char },
    #[error("text follows the closing quote in column {column}; write a quote within quotes as \"\"")]
    TextAfterQuote { column: usize },
    #[error("two columns have the name {:?}; rename one", shortened(name, 60))]
    DuplicateName { name: String },
    #[error("the row repeats the names of the columns; remove it")]
    RepeatedHeader,
    #[error("column {column} has a value but no name; quote a value that contains the delimiter, and {HEADER_HINT}")]
    UnnamedColumn { column: usize },
    #[error("the row ends before the column {:?}; {HEADER_HINT}", shortened(name, 60))]
    MissingColumn { name: String },
}

/// The reason why a text does not name a delimiter.
#[derive(Debug, thiserror::Error)]
#[error("write one character other than a quote, such as ';', or the word tab")]
pub(super) struct NotADelimiter;

/// Parses the value of `--delimiter`.
pub(super) fn delimiter(text: &str) -> Result<char, NotADelimiter> {
    match text {
        "tab" | "\\t" => Ok('\t'),
        "\"" | "\r" | "\n" => Err(NotADelimiter),
        _ => text.parse().map_err(|_| NotADelimiter),
    }
}

/// The parser's position within a cell.
#[derive(Clone, Copy, Default, PartialEq)]
enum CellPosition {
    #[default]
    BeforeValue,
    Plain,
    Quoted,
    AfterQuote,
}

/// The meaning of the spaces around a value that is not quoted.
#[derive(Clone, Copy)]
pub(super) enum Spaces {
    /// The name of the column also has such spaces, as in `room, method`.
    Layout,
    /// The spaces may be a part of the value, or a slip.
    Unclear,
}

/// The values of a row or of a JSON line, by their names.
#[derive(Default)]
pub(super) struct ImportRow {
    pub(super) fields: Map<String, Value>,
    /// The fields that begin or end with a space, and were not quoted.
    pub(super) spaces: BTreeMap<String, Spaces>,
}

#[derive(Default)]
struct Cell {
    text: String,
    is_quoted: bool,
}

impl Cell {
    fn has_bare_spaces(&self) -> bool {
        !self.is_quoted && self.text.trim() != self.text
    }
}

/// The state of a table that is read line by line.
#[derive(Default)]
pub(super) struct Csv {
    /// `None` until the option or a line names it, or the header contains one.
    delimiter: Option<char>,
    header: Option<Vec<Cell>>,
    position: CellPosition,
    cells: Vec<Cell>,
    cell: Cell,
    row_bytes: usize,
}

impl Csv {
    pub(super) fn new(delimiter: Option<char>) -> Csv {
        Csv { delimiter, ..Csv::default() }
    }

    /// Returns whether the last line has ended within quotes.
    pub(super) fn is_within_row(&self) -> bool {
        self.position == CellPosition::Quoted
    }

    /// Reads a line with its line ending. Returns the row that it completes, unless that is empty.
    pub(super) fn read(&mut self, line: &str) -> Result<Option<ImportRow>, CsvError> {
        let text = line.trim_end_matches(['\r', '\n']);
        let is_first = self.header.is_none() && !self.is_within_row();
        if is_first && let Some(named) = text.strip_prefix("sep=").and_then(|rest| rest.parse().ok()) {
            self.delimiter.get_or_insert(named);
            return Ok(None);
        }
        self.row_bytes += line.len();
        if self.row_bytes > LINE_BYTES_MAX {
            return Err(CsvError::RowTooLong);
        }
        if self.header.is_none() && self.delimiter.is_none() {
            // The line begins within quotes if the first name has a line break.
            let unquoted = String::from_iter(text.split('"').skip(self.is_within_row().into()).step_by(2));
            let mut candidates = DELIMITERS.into_iter().filter(|delimiter| unquoted.contains(*delimiter));
            self.delimiter = candidates.next();
            if let (Some(one), Some(other)) = (self.delimiter, candidates.next()) {
                return Err(CsvError::TwoDelimiters { one, other });
            }
        }
        text.chars().try_for_each(|character| self.push(character))?;
        if self.is_within_row() {
            self.cell.text.push_str(&line[text.len()..]);
            return Ok(None);
        }
        self.end_cell();
        self.row_bytes = 0;
        let cells = std::mem::take(&mut self.cells);
        if cells.iter().all(|cell| cell.text.trim().is_empty()) { Ok(None) } else { self.row(cells) }
    }

    fn end_cell(&mut self) {
        self.cells.push(std::mem::take(&mut self.cell));
        self.position = CellPosition::BeforeValue;
    }

    fn push(&mut self, character: char) -> Result<(), CsvError> {
        use CellPosition::{AfterQuote, BeforeValue, Plain, Quoted};
        match (self.position, character) {
            (Quoted, '"') => self.position = AfterQuote,
            (Quoted, _) => self.cell.text.push(character),
            (AfterQuote, '"') => {
                self.cell.text.push('"');
                self.position = Quoted;
            }
            _ if Some(character) == self.delimiter => self.end_cell(),
            _ if self.delimiter.is_none() && DELIMITERS.contains(&character) => {
                return Err(CsvError::SingleColumnHeader { found: character });
            }
            (AfterQuote, ' ') => {}
            (AfterQuote, _) => {
                return Err(CsvError::TextAfterQuote { column: self.cells.len() + 1 });
            }
            (BeforeValue, '"') => {
                self.cell = Cell { text: String::new(), is_quoted: true };
                self.position = Quoted;
            }
            (BeforeValue, ' ') => self.cell.text.push(' '),
            (BeforeValue | Plain, _) => {
                self.cell.text.push(character);
                self.position = Plain;
            }
        }
        Ok(())
    }

    fn row(&mut self, cells: Vec<Cell>) -> Result<Option<ImportRow>, CsvError> {
        let Some(header) = &self.header else {
            let mut sorted = Vec::from_iter(cells.iter().map(|name| name.text.trim()).filter(|name| !name.is_empty()));
            sorted.sort();
            if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(CsvError::DuplicateName { name: pair[0].to_owned() });
            }
            self.header = Some(cells);
            return Ok(None);
        };
        let columns = Vec::from_iter(header.iter().map(|name| name.text.trim()));
        if columns.len() > 1 && cells.iter().map(|cell| cell.text.trim()).eq(columns.iter().copied()) {
            return Err(CsvError::RepeatedHeader);
        }
        let is_named = |nth: usize| columns.get(nth).is_some_and(|name| !name.is_empty());
        if let Some(nth) = (0..cells.len()).find(|nth| !is_named(*nth) && !cells[*nth].text.trim().is_empty()) {
            return Err(CsvError::UnnamedColumn { column: nth + 1 });
        }
        if let Some(name) = columns.iter().skip(cells.len()).find(|name| !name.is_empty()) {
            return Err(CsvError::MissingColumn { name: (*name).to_owned() });
        }
        let mut row = ImportRow::default();
        for (heading, cell) in header.iter().zip(cells).filter(|(heading, _)| !heading.text.trim().is_empty()) {
            let name = heading.text.trim().to_owned();
            if cell.has_bare_spaces() {
                let spaces = if heading.has_bare_spaces() { Spaces::Layout } else { Spaces::Unclear };
                row.spaces.insert(name.clone(), spaces);
            }
            row.fields.insert(name, cell.text.into());
        }
        Ok(Some(row))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn rows(text: &str) -> Result<Value, String> {
        let mut csv = Csv::default();
        let rows = text.split_inclusive('\n').filter_map(|line| csv.read(line).transpose());
        let rows = rows.map(|row| Ok(row?.fields)).collect::<Result<Vec<_>, CsvError>>();
        rows.map(Value::from).map_err(|error| error.to_string())
    }

    #[test]
    fn the_forms_of_spreadsheets_give_the_same_rows() {
        for text in [
            "id,title\n1,\"a, \"\"b\"\"\nc\"\n2,5\" disk",
            "sep=|\r\nid|title\r\n1|\"a, \"\"b\"\"\nc\"\r\n2|5\" disk\r\n",
            "\n;;\n id ;\"title\";\n1; \"a, \"\"b\"\"\nc\" ;\n;;\n2;5\" disk\n\n",
            "\tid\ttitle\n\t1\t\"a, \"\"b\"\"\nc\"\n\t2\t5\" disk\t\n",
        ] {
            let expected = json!([{"id": "1", "title": "a, \"b\"\nc"}, {"id": "2", "title": "5\" disk"}]);
            assert_eq!(rows(text), Ok(expected), "{text:?}");
        }
        assert_eq!(rows("\"last, first\"\tage\nDoe, J\t3"), Ok(json!([{"last, first": "Doe, J", "age": "3"}])));
        assert_eq!(rows("\"a,\nb\";c\r\n1;2"), Ok(json!([{"a,\nb": "1", "c": "2"}])));
    }

    #[test]
    fn an_ambiguous_table_is_refused_with_its_cause() {
        for (text, cause) in [
            ("Issues\nid;title\n", "the first row has one value"),
            ("Issues,\nid,title\n", "column 2 has a value but no name"),
            ("id,title\n1,a, b\n", "column 3 has a value but no name"),
            ("id,title\nTotal\n", "ends before the column \"title\""),
            ("id,title\n1,a\nid,title\n", "repeats the names"),
            ("Issues\nid|title\n1|a\n", "the row has '|', but the first row has one value"),
            ("id,tags (a;b)\n1,x;y\n2,u;v\n", "--delimiter ';' or --delimiter ','"),
            ("id,\ttitle\n1,\ta\n", "--delimiter '\\t' or --delimiter ','"),
            ("id,id\n", "two columns"),
            ("id,title\n1,\"a\n2,\"b\"\n", "follows the closing quote in column 2"),
        ] {
            assert!(rows(text).is_err_and(|error| error.contains(cause)), "{text:?}: {:?}", rows(text));
        }
    }

    proptest! {
        #[test]
        fn quoted_values_round_trip(table in vec(("x[,;\t\" \r\né]{0,6}", "[,;\t\" \r\né]{0,6}"), 0..6), nth in 0..3_usize) {
            let row = |a: &str, b: &str| format!("\"{}\"{}\"{}\"\r\n", a.replace('"', "\"\""), DELIMITERS[nth], b.replace('"', "\"\""));
            let text = row("a", "b") + &String::from_iter(table.iter().map(|(a, b)| row(a, b)));
            prop_assert_eq!(rows(&text), Ok(Value::from_iter(table.iter().map(|(a, b)| json!({"a": a, "b": b})))));
        }

        #[test]
        fn arbitrary_text_causes_no_panic(text in "(sep=|[,;\t\" \r\nabé]){0,40}") {
            drop(rows(&text));
        }
    }
}
