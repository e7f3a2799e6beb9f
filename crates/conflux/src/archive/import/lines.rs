//! Reads the lines of an export.

use std::io::{BufRead, Read};

use conflux_core::sleep::Digester;
use conflux_core::{Digest, RoomName, plain_json};
use serde::Deserialize;

use crate::archive::room_export::{EXPORT_FORMAT, ExportSource};

/// No line is longer, whatever the limit of a room.
const LINE_BYTES_MAX: u64 = 200 << 20;

/// The limit of the last line, which is built as a whole.
const SOURCE_BYTES_MAX: usize = 16 << 20;

/// The text of an export.
pub type ExportLines = Box<dyn BufRead + Send>;

/// The reason why rooms cannot be imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A line of the file is wrong.
    #[error("line {line}: {problem}")]
    Line {
        /// The number of the line, from 1.
        line: u64,
        /// A description of what is wrong with it.
        problem: String,
    },
    /// The cluster cannot take the rooms, or not now.
    #[error("{0}")]
    Refused(String),
}

/// The line of one room.
pub(super) struct RoomLine {
    pub(super) room: RoomName,
    pub(super) version: u32,
    pub(super) state: String,
}

enum Line {
    Room(RoomLine),
    End(ExportSource),
}

/// A line with this many fields is wrong, so no more are read.
const FIELDS_MAX: usize = 4;

const FORM: &str = "it must be a JSON object with exactly `room`, `version` and `state`";

/// Parses a line. The state keeps the line's memory, because it may be large.
fn parse(mut text: String) -> Result<Line, String> {
    if text.starts_with("> ") {
        return Err("npm has printed it: export the rooms with `npm run --silent`".into());
    }
    let Some(fields) = plain_json::first_entries(&text, FIELDS_MAX) else {
        return Err("it is not valid JSON, or is cut short. Keep each room on one line, as `jq -c` does".into());
    };
    let field = |name: &str| fields.iter().find(|(key, _)| key == name).map(|(_, value)| *value);
    match (field("export"), fields.len()) {
        (Some(source), 1) => return parse_source(source).map(Line::End),
        (Some(_), _) => return Err("the line `export` has got another field: edit only the lines of rooms".into()),
        (None, _) => {}
    }
    let (Some(room), Some(version), Some(state), 3) = (field("room"), field("version"), field("state"), fields.len())
    else {
        return Err(FORM.into());
    };
    let room = plain_json::from_str(room).map_err(|error| format!("`room` is wrong: {error}"))?;
    let version = version.parse().map_err(|_| "`version` must be a whole number".to_owned())?;
    let range = text.substr_range(state).expect("the fields are parts of the line");
    text.truncate(range.end);
    text.drain(..range.start);
    Ok(Line::Room(RoomLine { room, version, state: text }))
}

fn parse_source(text: &str) -> Result<ExportSource, String> {
    let wrong = |error: serde_json::Error| format!("`export` is wrong: {error}");
    if text.len() > SOURCE_BYTES_MAX {
        return Err(format!("`export` has {} bytes, and may have {SOURCE_BYTES_MAX}", text.len()));
    }
    // A later format may have other fields.
    #[derive(Deserialize)]
    struct Head {
        format: u32,
    }
    let Head { format } = plain_json::from_str(text).map_err(wrong)?;
    if format != EXPORT_FORMAT {
        return Err(format!(
            "the export has format {format}, and this release reads {EXPORT_FORMAT}: install a newer release"
        ));
    }
    let source: ExportSource = plain_json::from_str(text).map_err(wrong)?;
    if source.scope.is_empty() { Err("the scope of the export is empty".into()) } else { Ok(source) }
}

pub(super) struct LineReader<R> {
    input: R,
    /// The number of the last line that was read.
    number: u64,
    digester: Digester,
    source: Option<ExportSource>,
}

impl<R: BufRead> LineReader<R> {
    pub(super) fn new(input: R) -> Self {
        LineReader { input, number: 0, digester: Digester::default(), source: None }
    }

    /// Returns an error about the last line.
    pub(super) fn error(&self, problem: impl ToString) -> ImportError {
        ImportError::Line { line: self.number.max(1), problem: problem.to_string() }
    }

    /// Returns the next line that is not empty.
    fn next_text(&mut self) -> Result<Option<String>, ImportError> {
        loop {
            let mut bytes = Vec::new();
            let read = (&mut self.input).take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut bytes);
            if read.as_ref().is_ok_and(|count| *count == 0) {
                return Ok(None);
            }
            self.number += 1;
            if read.map_err(|error| self.error(format!("it cannot be read: {error}")))? as u64 > LINE_BYTES_MAX {
                return Err(self.error(format!("it has more than {LINE_BYTES_MAX} bytes")));
            }
            let mut text =
                String::from_utf8(bytes).map_err(|_| self.error("it is not UTF-8: save the file in that encoding"))?;
            text.truncate(text.trim_end().len());
            text.drain(..text.len() - text.trim_start_matches('\u{feff}').trim_start().len());
            if !text.is_empty() {
                self.digester.update(text.as_bytes());
                return Ok(Some(text));
            }
        }
    }

    /// Returns the next room, or `None` once the whole file is known to be complete.
    pub(super) fn next_room(&mut self) -> Result<Option<RoomLine>, ImportError> {
        if self.source.is_some() {
            return Ok(None);
        }
        let Some(text) = self.next_text()? else {
            return Err(self.error("the file ends here, without the line `export`. It is cut short: export it again"));
        };
        match parse(text).map_err(|problem| self.error(problem))? {
            Line::Room(line) => Ok(Some(line)),
            Line::End(_) if self.next_text()?.is_some() => {
                Err(self.error("it follows the line `export`, which must be the last"))
            }
            Line::End(source) => {
                self.source = Some(source);
                Ok(None)
            }
        }
    }

    /// Returns the last line, once it has been read.
    pub(super) fn source(&self) -> Option<&ExportSource> {
        self.source.as_ref()
    }

    /// Returns the digest of the lines so far.
    pub(super) fn digest(&self) -> Digest {
        self.digester.digest()
    }
}

/// Checks the form of all lines, and returns the last one.
///
/// # Errors
/// Names the first line that is wrong.
pub fn read_source(input: impl BufRead) -> Result<ExportSource, ImportError> {
    let mut lines = LineReader::new(input);
    while lines.next_room()?.is_some() {}
    Ok(lines.source.expect("the last line has ended the rooms"))
}

/// Fuzzing hook: reads an export, and the schedule in each of its rooms.
pub fn fuzz_export(bytes: &[u8]) {
    let mut lines = LineReader::new(bytes);
    while let Ok(Some(RoomLine { state, .. })) = lines.next_room() {
        super::schedule::fuzz(&state);
        let _ = plain_json::JsonSize::of(&state);
    }
}
