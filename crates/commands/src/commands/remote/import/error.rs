//! The reasons why an input cannot be imported.

use conflux::CallError;
use conflux_core::RoomNameError;
use serde_json::Value;

use super::csv::CsvError;
use crate::input::parser::LineError;
use crate::ui::exit::Refusal;
use crate::ui::text::shortened;

/// The first mistake in an input.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {source}")]
pub(super) struct ImportError {
    /// The number of the line at which the row starts, or of the line that is not text.
    pub(super) line: u64,
    pub(super) source: ImportProblem,
}

/// The reason why a line or a row does not become a call. `names` lists the names of its fields.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportProblem {
    // The text.
    #[error("{0}, or name its encoding with --encoding, such as windows-1252, windows-1250 or utf-16le")]
    NotText(LineError),
    #[error(transparent)]
    Unreadable(LineError),
    #[error(transparent)]
    Csv(CsvError),
    #[error("a quote is never closed")]
    UnclosedQuote,
    #[error("it is JSON, but the first line is not; remove what precedes the JSON lines")]
    JsonAfterCsv,
    #[error("{0}; each line must be one JSON object")]
    NotJson(#[source] ImportJsonError),
    #[error("each line must be one JSON object; `jq -c '.[]'` converts an array")]
    Array,
    #[error("it is not an object; each line must be one JSON object")]
    NotAnObject,

    // The fields.
    #[error("it names its own method and arguments; leave out --method and --room")]
    OwnMethod,
    #[error("this call may have taken effect: check that, and remove the line or its `outcome`")]
    UnknownOutcome,
    #[error("it has the fields {names}; write room, method and args, or pass --method")]
    UnknownFields { names: String },
    #[error("`{field}` must be a string, not {}", shortened(&value.to_string(), 60))]
    NotAString { field: &'static str, value: Value },
    #[error("it has no `method` beside {names}; add one, or pass --method")]
    NoMethod { names: String },
    #[error("`args` is not JSON: {0}")]
    ArgumentsNotJson(#[source] ImportJsonError),
    #[error("`args` must be an array, with one item for each argument")]
    ArgumentsNotAnArray,
    #[error("it has both `args` and {names}; use one of them")]
    ArgumentsAndFields { names: String },
    #[error("an argument is nested more than {depth_max} levels deep")]
    TooDeep { depth_max: usize },

    // The room.
    #[error("it names its own room; leave out --room")]
    OwnRoom,
    #[error(transparent)]
    InvalidRoom(RoomNameError),
    #[error(
        "{:?} in the column {field:?} begins or ends with a space, which would name another room than {:?}; remove the \
         space, or quote the value to keep it",
        shortened(text, 60),
        shortened(text.trim(), 60)
    )]
    UnclearSpaces { field: String, text: String },
    #[error("--room has a {{ without its }}")]
    UnclosedBrace,
    #[error("--room needs the field {field:?}, but the fields are {names}")]
    MissingRoomField { field: String, names: String },
    #[error("--room needs a value for {field:?}, but it is {}", shortened(&value.to_string(), 60))]
    UnusableRoomField { field: String, value: Value },

    // The complete call.
    #[error("it has no `room`; add one, or pass --room")]
    NoRoom,
    #[error("it has a room, but the container has no rooms")]
    UnexpectedRoom,
    #[error(transparent)]
    UnknownMethod(CallError),
    #[error("the call has {bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// The temporary file of the checked calls cannot be written.
    #[error("{0}")]
    Spool(Refusal),
}

/// The reason why a line or a cell is not usable JSON.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportJsonError {
    // The parser counts lines within the text, not within the input.
    #[error("{}", source.to_string().replacen("line 1 ", "", 1))]
    Syntax { source: serde_json::Error },
    #[error("JSON readers lose the last digits of {}: quote it", shortened(number, 60))]
    LongNumber { number: String },
}
