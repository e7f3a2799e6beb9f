//! Turns JSON lines or the rows of a CSV file into calls.

use std::io::Read;

use clap::Args;
use conflux::digits::too_long;
use conflux_core::RoomName;
use encoding_rs::{Encoding, UTF_8};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::csv::{Csv, ImportRow, Spaces, delimiter};
use super::error::{ImportError, ImportJsonError, ImportProblem};
use crate::input::parser::LineError;
use crate::input::reader::Lines;
use crate::ui::text::shortened;

/// JSON readers accept 128 levels, and the messages and the progress file add some.
const DEPTH_MAX: usize = 120;

/// The options that say how to read the lines, and complete them.
#[derive(Debug, Default, Args)]
pub(super) struct Template {
    /// The method of all lines. The fields of a line then become its one argument, an object
    #[arg(long, value_name = "METHOD")]
    method: Option<String>,
    /// The room of all lines. {FIELD} stands for the value of a field, as in 'project/{key}'
    #[arg(long, value_name = "NAME")]
    room: Option<String>,
    /// The encoding of a file that is not Unicode, such as windows-1252, windows-1250 or shift_jis
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// The character between the columns of CSV, or the word tab [default: the tab, ';', ',' or '|' in the first row]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<char>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "write the name of an encoding that browsers know, such as windows-1252 (Western Europe and the Americas), \
     windows-1250 (Central Europe), windows-1251 (Cyrillic), macintosh, shift_jis, gbk or utf-16le"
)]
struct UnknownEncoding;

fn encoding(name: &str) -> Result<&'static Encoding, UnknownEncoding> {
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or(UnknownEncoding)
}

impl Template {
    pub(super) fn has_method(&self) -> bool {
        self.method.is_some()
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Call {
    /// The number of the line at which it starts.
    pub(super) line: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) room: Option<String>,
    pub(super) method: String,
    pub(super) args: Vec<Value>,
}

enum Format {
    Json,
    Csv(Csv),
}

/// Fuzzing hook: returns the line of each call in a file. With `method`, the file may be CSV.
pub(crate) fn lines_of_calls(bytes: &[u8], method: Option<String>) -> Result<Vec<u64>, String> {
    let template = Template { room: method.as_ref().map(|_| "room/{key}".into()), method, ..Template::default() };
    let mut lines = Vec::new();
    read_calls(bytes, &template, true, |call, _| {
        lines.extend(call.map(|call| call.line));
        Ok(())
    })
    .map_err(|error| error.to_string())?;
    Ok(lines)
}

/// Passes each call to `take`, and `None` for a barrier. An error names its line.
pub(super) fn read_calls(
    input: impl Read,
    template: &Template,
    has_rooms: bool,
    mut take: impl FnMut(Option<Call>, u64) -> Result<(), ImportProblem>,
) -> Result<(), ImportError> {
    let mut format = None;
    let mut start = 0;
    let mut bytes = 0;
    let is_within_row = |format: &Option<Format>| matches!(format, Some(Format::Csv(csv)) if csv.is_within_row());
    for line in Lines::with_encoding(input, template.encoding.unwrap_or(UTF_8)) {
        let text = line.text.map_err(|error| {
            let source = match error {
                LineError::NotText { .. } | LineError::Nul { .. } => ImportProblem::NotText(error),
                _ => ImportProblem::Unreadable(error),
            };
            ImportError { line: line.number, source }
        })?;
        bytes += line.bytes;
        if !is_within_row(&format) {
            start = line.number;
            if text.trim().is_empty() {
                continue;
            }
        }
        let is_json = text.trim_start().trim_start_matches('[').trim().chars().next().is_none_or(|first| first == '{');
        let first_format = || if is_json { Format::Json } else { Format::Csv(Csv::new(template.delimiter)) };
        let row = match format.get_or_insert_with(first_format) {
            Format::Json => template.row_of_json(&text),
            Format::Csv(csv) if !csv.is_within_row() && text.starts_with("{\"") => Err(ImportProblem::JsonAfterCsv),
            Format::Csv(csv) => match csv.read(&text) {
                Ok(None) => continue,
                row => row.map_err(ImportProblem::Csv),
            },
        };
        let call = row.and_then(|row| row.map(|row| template.call(start, row, has_rooms)).transpose());
        call.and_then(|call| take(call, std::mem::take(&mut bytes)))
            .map_err(|source| ImportError { line: start, source })?;
    }
    if is_within_row(&format) {
        return Err(ImportError { line: start, source: ImportProblem::UnclosedQuote });
    }
    Ok(())
}

fn parse(text: &str) -> Result<Value, ImportJsonError> {
    let value = conflux::plain_json::from_str(text.trim_end()).map_err(|source| ImportJsonError::Syntax { source })?;
    match too_long(text) {
        Some(number) => Err(ImportJsonError::LongNumber { number: number.to_owned() }),
        None => Ok(value),
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn names(fields: &Map<String, Value>) -> String {
    shortened(&format!("{:?}", Vec::from_iter(fields.keys())), 200)
}

fn take_text(fields: &mut Map<String, Value>, field: &'static str) -> Result<Option<String>, ImportProblem> {
    match fields.remove(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.trim().is_empty())),
        Some(value) => Err(ImportProblem::NotAString { field, value }),
    }
}

impl Template {
    /// Returns `None` for a barrier.
    fn row_of_json(&self, text: &str) -> Result<Option<ImportRow>, ImportProblem> {
        if text.trim_start().starts_with('[') {
            return Err(ImportProblem::Array);
        }
        let Value::Object(mut fields) = parse(text).map_err(ImportProblem::NotJson)? else {
            return Err(ImportProblem::NotAnObject);
        };
        if fields.len() == 1 && fields.get("barrier") == Some(&Value::Bool(true)) {
            return Ok(None);
        }
        if self.method.is_some() && fields.contains_key("method") && fields.contains_key("args") {
            return Err(ImportProblem::OwnMethod);
        }
        // The output of an import can be imported again.
        if self.method.is_none() && fields.contains_key("args") {
            if fields.remove("outcome").is_some_and(|outcome| outcome == "unknown") {
                return Err(ImportProblem::UnknownOutcome);
            }
            fields.retain(|name, _| !["line", "message"].contains(&name.as_str()));
        }
        if self.method.is_none() {
            let is_known = |name: &String| ["room", "method", "args"].contains(&name.as_str());
            if self.room.is_none() && !fields.keys().all(is_known) {
                return Err(ImportProblem::UnknownFields { names: names(&fields) });
            }
        }
        Ok(Some(ImportRow { fields, ..ImportRow::default() }))
    }

    fn call(&self, line: u64, mut row: ImportRow, has_rooms: bool) -> Result<Call, ImportProblem> {
        let room = match &self.room {
            Some(_) if self.method.is_none() && row.fields.contains_key("room") => {
                return Err(ImportProblem::OwnRoom);
            }
            Some(template) => Some(fill(template, &row)?),
            // The field is then data, such as a classroom in a timetable.
            None if !has_rooms && self.method.is_some() => None,
            None => {
                let room = take_text(&mut row.fields, "room")?;
                room.map(|room| part_of_room(&row, "room", &room).map(str::to_owned)).transpose()?
            }
        };
        let mut fields = row.fields;
        if let Some(room) = &room {
            RoomName::new(room).map_err(ImportProblem::InvalidRoom)?;
        }
        let (method, args) = match &self.method {
            Some(method) => (Some(method.clone()), None),
            None => (take_text(&mut fields, "method")?.map(|name| name.trim().to_owned()), fields.remove("args")),
        };
        // CSV has no lists, and neither has SQL.
        let args = match args {
            Some(Value::String(json)) if json.trim().is_empty() => Some(Value::Array(Vec::new())),
            Some(Value::String(json)) => Some(parse(&json).map_err(ImportProblem::ArgumentsNotJson)?),
            args => args,
        };
        let method = method.ok_or_else(|| ImportProblem::NoMethod { names: names(&fields) })?;
        let args = match args {
            None | Some(Value::Null) if fields.is_empty() => Vec::new(),
            None | Some(Value::Null) => vec![fields.into()],
            Some(Value::Array(args)) if fields.is_empty() => args,
            Some(Value::Array(_)) => return Err(ImportProblem::ArgumentsAndFields { names: names(&fields) }),
            Some(_) => return Err(ImportProblem::ArgumentsNotAnArray),
        };
        if args.iter().any(|argument| depth(argument) > DEPTH_MAX) {
            return Err(ImportProblem::TooDeep { depth_max: DEPTH_MAX });
        }
        Ok(Call { line, room, method, args })
    }
}

/// Returns what a field's text adds to the name of a room. Names that differ only in spaces belong to different rooms.
fn part_of_room<'a>(row: &ImportRow, field: &str, text: &'a str) -> Result<&'a str, ImportProblem> {
    match row.spaces.get(field) {
        None => Ok(text),
        Some(Spaces::Layout) => Ok(text.trim()),
        Some(Spaces::Unclear) => Err(ImportProblem::UnclearSpaces { field: field.to_owned(), text: text.to_owned() }),
    }
}

/// Replaces each `{FIELD}` by the field's value.
fn fill(template: &str, row: &ImportRow) -> Result<String, ImportProblem> {
    let fields = &row.fields;
    let mut room = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or(ImportProblem::UnclosedBrace)?;
        room.push_str(before);
        match fields.get(name) {
            Some(Value::String(text)) if !text.trim().is_empty() => room.push_str(part_of_room(row, name, text)?),
            Some(Value::Number(number)) => room.push_str(&number.to_string()),
            Some(other) => {
                return Err(ImportProblem::UnusableRoomField { field: name.to_owned(), value: other.clone() });
            }
            None => return Err(ImportProblem::MissingRoomField { field: name.to_owned(), names: names(fields) }),
        }
        rest = after;
    }
    Ok(room + rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn calls(text: impl AsRef<[u8]>, method: Option<&str>, room: Option<&str>) -> Result<Value, String> {
        let template = Template { method: method.map(Into::into), room: room.map(Into::into), ..Template::default() };
        calls_with(text, &template, true)
    }

    fn calls_with(text: impl AsRef<[u8]>, template: &Template, has_rooms: bool) -> Result<Value, String> {
        let mut calls = Vec::new();
        read_calls(text.as_ref(), template, has_rooms, |call, _| {
            calls.push(call);
            Ok(())
        })
        .map_err(|error| error.to_string())?;
        Ok(json!(calls))
    }

    #[test]
    fn lines_and_rows_give_the_same_calls() {
        let call = json!({"line": 3, "room": "p/a", "method": "add", "args": [{"key": "a", "title": "é"}]});
        let utf_16 = Vec::from_iter("\u{feff}key\ttitle\r\n\r\na\té\r\n".encode_utf16().flat_map(u16::to_le_bytes));
        for read in [
            calls(format!("\n\n{call}"), None, None),
            calls("\n\n{\"key\": \"a\", \"title\": \"é\"}\r\n", Some("add"), Some("p/{key}")),
            calls("\u{feff}room,method,key,title\n\np/a,add,a,é\n", None, None),
            calls("sep=;\nmethod;args\nadd;[{\"key\": \"a\", \"title\": \"é\"}]", None, Some("p/a")),
            calls("key;title\r\ra;é\r", Some("add"), Some("p/{key}")),
            calls(format!("\r\r{call}\r"), None, None),
            calls("method, room,key,title\n\nadd, p/a,a,é", None, None),
            calls(
                format!("\n\n{}", json!({"room": "p/a", "method": "add", "args": call["args"].to_string()})),
                None,
                None,
            ),
            calls(utf_16, Some("add"), Some("p/{key}")),
        ] {
            assert_eq!(read, Ok(json!([call])));
        }
        let with_barrier = calls("{\"method\": \"a\"}\n{\"barrier\": true}", None, None);
        assert_eq!(with_barrier, Ok(json!([{"line": 1, "method": "a", "args": []}, null])));
    }

    #[test]
    fn a_room_keeps_the_spaces_in_its_name() {
        for read in [
            calls(r#"{"room": "Sales ", "method": "a"}"#, None, None),
            calls(r#"{"name": "Sales "}"#, Some("a"), Some("{name}")),
            calls("room,method\n\"Sales \",a", None, None),
            calls("name\n\"Sales \"", Some("a"), Some("{name}")),
        ] {
            assert_eq!(read.unwrap()[0]["room"], "Sales ");
        }
    }

    fn adding() -> Template {
        Template { method: Some("add".into()), ..Template::default() }
    }

    #[test]
    fn without_rooms_a_column_named_room_is_data() {
        let calls = calls_with("price,room\n5 €,B12\n", &adding(), false);
        assert_eq!(calls, Ok(json!([{"line": 2, "method": "add", "args": [{"price": "5 €", "room": "B12"}]}])));
    }

    #[test]
    fn a_code_page_is_read_only_if_it_is_named() {
        let template = Template { encoding: encoding("cp1250").ok(), ..adding() };
        for bytes in [&b"name\nJi\xf8\xed"[..], b"\n{\"name\": \"Ji\xf8\xed\"}"] {
            let error = calls_with(bytes, &adding(), false).unwrap_err();
            assert!(error.contains("Ji\u{fffd}\u{fffd}") && error.contains("--encoding"), "{error}");
            assert_eq!(calls_with(bytes, &template, false).unwrap()[0]["args"], json!([{"name": "Jiří"}]));
        }
    }

    #[test]
    fn a_named_delimiter_settles_an_ambiguous_table() {
        for (text, named, row) in [
            ("name;price, net\ntea;2,50", ";", json!({"name": "tea", "price, net": "2,50"})),
            ("id,tags (a;b)\n1,x;y", ",", json!({"id": "1", "tags (a;b)": "x;y"})),
            ("last, first\tage\nDoe, J\t3", "tab", json!({"last, first": "Doe, J", "age": "3"})),
            ("title\nNews | Home", ",", json!({"title": "News | Home"})),
        ] {
            let error = calls_with(text, &adding(), false).unwrap_err();
            assert!(error.contains("--delimiter"), "{error}");
            let template = Template { delimiter: delimiter(named).ok(), ..adding() };
            assert_eq!(calls_with(text, &template, false).unwrap()[0]["args"], json!([row]));
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        let deep = format!("{{\"method\": \"a\", \"args\": {}{}}}", "[".repeat(125), "]".repeat(125));
        for (text, cause) in [
            (&b"[\n{}]"[..], "line 1: each line must be one JSON object"),
            (b"{\"method\": \"a\"}\n{\"method\"", "line 2: EOF"),
            (b"{\"method\": \"a\", \"arg\": []}", "line 1: it has the fields"),
            (b"{\"method\": \"a\", \"args\": {}}", "line 1: `args` must be an array"),
            (b"{\"method\": \"a\", \"args\": [1234567890123456789012]}", "line 1: JSON readers lose"),
            (b"{\"method\": \"a\", \"args\": [], \"outcome\": \"unknown\"}", "line 1: this call may have taken effect"),
            (b"{\"method\": \"a\", \"message\": \"hi\"}", "line 1: it has the fields"),
            (b"# calls\n{\"method\": \"a\"}", "line 2: it is JSON, but"),
            (deep.as_bytes(), "line 1: an argument is nested"),
            (b"[id],title\na,b", "line 2: it has no `method`"),
            (b"Method,title\na,b", "line 2: it has no `method` beside [\"Method\", \"title\"]"),
            (b"method,title\na,\"b\n\nc", "line 2: a quote is never closed"),
            (b"method,title\na,na\xc3\xafve\na,na\xefve\n", "line 3: the line is not UTF-8"),
            (b"{\"method\": \"na\xefve\"}", "line 1: the line is not UTF-8"),
            (b"room,method\nSales ,a", "line 2: \"Sales \" in the column \"room\" begins or ends with a space"),
        ] {
            let read = calls(text, None, None);
            assert!(read.as_ref().is_err_and(|error| error.starts_with(cause)), "{cause}: {read:?}");
        }
        assert!(calls(r#"{"method": "a", "args": []}"#, Some("a"), None).unwrap_err().contains("leave out --method"));
        assert!(
            calls("key,title\n,b", Some("add"), Some("p/{key}")).unwrap_err().contains("needs a value for \"key\"")
        );
    }

    proptest! {
        #[test]
        fn arbitrary_input_causes_no_panic(text in "(room|method|args|[{}\\[\\]:,\"\n\r é1]){0,40}", room in "[{}a/é]{0,6}") {
            drop([calls(&text, None, None), calls(&text, Some("m"), Some(&room))]);
        }
    }
}
