//! Writes some rooms of one state as lines of JSON.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};

use conflux_core::addressing::kinds;
use conflux_core::sleep::AllRooms;
use conflux_core::{Container, Index, RoomError, RoomName, RoomScope, Store, room_kind};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The version of the layout of an export.
pub(crate) const EXPORT_FORMAT: u32 = 1;

/// The origin of an export. It is the field `export` of the last line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExportSource {
    /// The version of the file's layout.
    pub format: u32,
    /// The rooms that the export describes. Those without a line did not exist.
    pub scope: RoomScope,
    /// The id of the cluster, in hexadecimal.
    pub cluster: String,
    /// The digest of the code that ran, in hexadecimal.
    pub code: String,
    /// The index of the state.
    pub index: Index,
    /// The cluster's time at that index, in milliseconds since 1970.
    pub time_ms: u64,
    /// The time that the cluster had served, in milliseconds.
    pub elapsed_ms: u64,
    /// Whether an unfinished import had written a part of the scope.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_half_written: bool,
    /// In the way back from an import: the sorted ids of the timers and effects that the import has kept, by their rooms. No other
    /// timer or effect of the file has run since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continued: Option<BTreeMap<RoomName, Vec<String>>>,
}

type RoomLines = Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send>;

/// The rooms of a [`RoomScope`] at one index, as text. Each room is a line `{"room", "version", "state"}`, in the order of the
/// names. The last line is `{"export"}`, with an [`ExportSource`], so a reader can tell that the text is complete.
///
/// Reading blocks, and holds one room's text in memory at a time.
pub struct RoomExport {
    source: ExportSource,
    room_count: usize,
    lines: RoomLines,
    line: Cursor<Vec<u8>>,
}

impl RoomExport {
    /// Lists the rooms. Blocks.
    pub(crate) fn new<C: Container>(store: &Store<C>, cluster: u64, scope: &RoomScope) -> Result<Self, RoomError> {
        let source = ExportSource {
            format: EXPORT_FORMAT,
            scope: scope.clone(),
            cluster: format!("{cluster:x}"),
            code: store.code().to_string(),
            index: store.index(),
            time_ms: store.stamps().time_ms,
            elapsed_ms: store.stamps().elapsed.as_millis() as u64,
            is_half_written: store.holds().is_half_written(scope),
            continued: None,
        };
        let all = store.all_rooms();
        let names = all.names_in(scope)?;
        let room_count = names.len();
        let last_line = format!("{}\n", json!({"export": source})).into_bytes();
        let rooms = names.into_iter().map(move |room| line_of(&all, &room).map_err(io::Error::other));
        Ok(RoomExport { source, room_count, lines: Box::new(rooms.chain([Ok(last_line)])), line: Cursor::default() })
    }

    /// Returns the origin of the rooms.
    #[must_use]
    pub fn source(&self) -> &ExportSource {
        &self.source
    }

    /// Returns the number of rooms.
    #[must_use]
    pub fn room_count(&self) -> usize {
        self.room_count
    }
}

impl std::fmt::Debug for RoomExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RoomExport").field("source", &self.source).finish_non_exhaustive()
    }
}

impl Read for RoomExport {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.line.position() == self.line.get_ref().len() as u64
            && let Some(line) = self.lines.next()
        {
            // After an error, the last line must never follow.
            self.line = Cursor::new(line.inspect_err(|_| self.lines = Box::new(std::iter::empty()))?);
        }
        self.line.read(into)
    }
}

/// Returns the version of the code that gives a room its shape.
pub(crate) fn version_of<C: Container>(container: &C, room: &RoomName) -> u32 {
    room_kind::find(kinds(container), Some(room)).map_or(container.version(), |kind| kind.version)
}

fn line_of<C: Container>(all: &AllRooms<C>, room: &RoomName) -> Result<Vec<u8>, RoomError> {
    let rooms = all.container.rooms().expect("the container has listed its rooms");
    let version = version_of(&*all.container, room);
    let mut line = format!(r#"{{"room":{},"version":{version},"state":"#, json!(&**room)).into_bytes();
    let written = rooms.export_room(&*all.state_with(Some(room))?, room, &mut line);
    written.map_err(|error| RoomError(format!("the room {room:?} has no JSON form: {error}")))?;
    line.extend_from_slice(b"}\n");
    Ok(line)
}
