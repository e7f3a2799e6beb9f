//! Turns JSON lines or the rows of a CSV file into calls.

use std::io::BufRead;

use clap::Args;
use conflux::digits::too_long;
use conflux_core::RoomName;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::csv::Csv;
use crate::input::reader::Lines;
use crate::ui::text::shortened;

/// JSON readers accept 128 levels, and the messages and the progress file add some.
const DEPTH_MAX: usize = 120;

/// The options that complete the lines.
#[derive(Debug, Default, Args)]
pub(super) struct Template {
    /// The method of all lines. The fields of a line then become its one argument, an object
    #[arg(long, value_name = "METHOD")]
    method: Option<String>,
    /// The room of all lines. {FIELD} stands for the value of a field, as in 'project/{key}'
    #[arg(long, value_name = "NAME")]
    room: Option<String>,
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
    let (template, mut lines) = (Template { room: method.as_ref().map(|_| "room/{key}".into()), method }, Vec::new());
    read_calls(bytes, &template, |call, _| {
        lines.extend(call.map(|call| call.line));
        Ok(())
    })?;
    Ok(lines)
}

/// Passes each call to `take`, and `None` for a barrier. An error names its line.
pub(super) fn read_calls(
    input: impl BufRead,
    template: &Template,
    mut take: impl FnMut(Option<Call>, u64) -> Result<(), String>,
) -> Result<(), String> {
    let (mut format, mut start, mut bytes) = (None, 0, 0);
    let is_within_row = |format: &Option<Format>| matches!(format, Some(Format::Csv(csv)) if csv.is_within_row());
    for line in Lines::new(input) {
        let text = line.text.map_err(|error| format!("line {}: {error}", line.number))?;
        bytes += line.bytes;
        if !is_within_row(&format) {
            start = line.number;
            if text.trim().is_empty() {
                continue;
            }
        }
        let is_json = text.trim_start().trim_start_matches('[').trim().chars().next().is_none_or(|first| first == '{');
        let call = match format.get_or_insert_with(|| if is_json { Format::Json } else { Format::Csv(Csv::default()) })
        {
            Format::Json => template.of_json(start, &text),
            Format::Csv(csv) if !csv.is_within_row() && text.starts_with("{\"") => {
                Err("it is JSON, but the first line is not; remove what precedes the JSON lines".into())
            }
            Format::Csv(csv) => match csv.read(&text).transpose() {
                Some(row) => row.and_then(|row| template.of_row(start, row)).map(Some),
                None => continue,
            },
        };
        call.and_then(|call| take(call, std::mem::take(&mut bytes))).map_err(|why| format!("line {start}: {why}"))?;
    }
    if is_within_row(&format) { Err(format!("line {start}: a quote is never closed")) } else { Ok(()) }
}

fn parse(text: &str) -> Result<Value, String> {
    let value =
        conflux::plain_json::from_str(text.trim_end()).map_err(|error| error.to_string().replacen("line 1 ", "", 1))?;
    match too_long(text) {
        Some(number) => Err(format!("JSON readers lose the last digits of {}: quote it", shortened(number, 60))),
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

fn take_text(fields: &mut Map<String, Value>, name: &str) -> Result<Option<String>, String> {
    match fields.remove(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty())),
        Some(other) => Err(format!("`{name}` must be a string, not {}", shortened(&other.to_string(), 60))),
    }
}

impl Template {
    fn of_json(&self, line: u64, text: &str) -> Result<Option<Call>, String> {
        if text.trim_start().starts_with('[') {
            return Err("each line must be one JSON object; `jq -c '.[]'` converts an array".into());
        }
        let hint = |why| format!("{why}; each line must be one JSON object");
        let Value::Object(mut fields) = parse(text).map_err(hint)? else {
            return Err(hint("it is not an object".into()));
        };
        if fields.len() == 1 && fields.get("barrier") == Some(&Value::Bool(true)) {
            return Ok(None);
        }
        if self.method.is_some() && fields.contains_key("method") && fields.contains_key("args") {
            return Err("it names its own method and arguments; leave out --method and --room".into());
        }
        // The output of an import can be imported again.
        if self.method.is_none() && fields.contains_key("args") {
            if fields.remove("outcome").is_some_and(|outcome| outcome == "unknown") {
                return Err("this call may have taken effect: check that, and remove the line or its `outcome`".into());
            }
            fields.retain(|name, _| !["line", "message"].contains(&name.as_str()));
        }
        if self.method.is_none() {
            let is_known = |name: &String| ["room", "method", "args"].contains(&name.as_str());
            if self.room.is_none() && !fields.keys().all(is_known) {
                let names = names(&fields);
                return Err(format!("it has the fields {names}; write room, method and args, or pass --method"));
            }
        }
        self.call(line, fields).map(Some)
    }

    fn of_row(&self, line: u64, mut fields: Map<String, Value>) -> Result<Call, String> {
        if let Some(args) = fields.get_mut("args").filter(|_| self.method.is_none()) {
            let text = args.as_str().filter(|text| !text.trim().is_empty()).unwrap_or("[]");
            *args = parse(text).map_err(|why| format!("`args` is not JSON: {why}"))?;
        }
        self.call(line, fields)
    }

    fn call(&self, line: u64, mut fields: Map<String, Value>) -> Result<Call, String> {
        let room = match &self.room {
            Some(_) if self.method.is_none() && fields.contains_key("room") => {
                return Err("it names its own room; leave out --room".into());
            }
            Some(template) => Some(fill(template, &fields)?),
            None => take_text(&mut fields, "room")?,
        };
        if let Some(room) = &room {
            RoomName::new(room).map_err(|error| error.to_string())?;
        }
        let (method, args) = match &self.method {
            Some(method) => (Some(method.clone()), None),
            None => (take_text(&mut fields, "method")?, fields.remove("args")),
        };
        let method =
            method.ok_or_else(|| format!("it has no `method` beside {}; add one, or pass --method", names(&fields)))?;
        let args = match args {
            None | Some(Value::Null) if fields.is_empty() => Vec::new(),
            None | Some(Value::Null) => vec![fields.into()],
            Some(Value::Array(args)) if fields.is_empty() => args,
            Some(Value::Array(_)) => return Err(format!("it has both `args` and {}; use one of them", names(&fields))),
            Some(_) => return Err("`args` must be an array, with one item for each argument".into()),
        };
        if args.iter().any(|argument| depth(argument) > DEPTH_MAX) {
            return Err(format!("an argument is nested more than {DEPTH_MAX} levels deep"));
        }
        Ok(Call { line, room, method, args })
    }
}

/// Replaces each `{FIELD}` by the field's value.
fn fill(template: &str, fields: &Map<String, Value>) -> Result<String, String> {
    let (mut room, mut rest) = (String::new(), template);
    while let Some((before, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or("--room has a { without its }")?;
        room.push_str(before);
        match fields.get(name) {
            Some(Value::String(text)) if !text.trim().is_empty() => room.push_str(text.trim()),
            Some(Value::Number(number)) => room.push_str(&number.to_string()),
            Some(other) => {
                return Err(format!(
                    "--room needs a value for {name:?}, but it is {}",
                    shortened(&other.to_string(), 60)
                ));
            }
            None => return Err(format!("--room needs the field {name:?}, but the fields are {}", names(fields))),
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
        let (template, mut calls) =
            (Template { method: method.map(Into::into), room: room.map(Into::into) }, Vec::new());
        read_calls(text.as_ref(), &template, |call, _| {
            calls.push(call);
            Ok(())
        })?;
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
            calls(utf_16, Some("add"), Some("p/{key}")),
        ] {
            assert_eq!(read, Ok(json!([call])));
        }
        let with_barrier = calls("{\"method\": \"a\"}\n{\"barrier\": true}", None, None);
        assert_eq!(with_barrier, Ok(json!([{"line": 1, "method": "a", "args": []}, null])));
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
            (b"method,title\na,na\xefve\n", "line 2: the line is not UTF-8"),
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
