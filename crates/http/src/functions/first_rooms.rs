//! Gives the node of a test its first rooms. They take the way of an import, so that they are converted and checked as real ones are.

use std::fmt::Write as _;
use std::io::Cursor;

use conflux::repair::{ExportLines, HoldChange, HoldStep, ImportError, ImportOptions, RoomChange};
use conflux::{JsonNode, MemberError, RoomName, RoomScope, TakeError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::protocol::repair::parse_digest;

/// A room with which a test begins, in the form of an export's line.
#[derive(Serialize, Deserialize)]
pub(super) struct FirstRoom {
    room: RoomName,
    version: u32,
    state: Value,
}

/// The reason why a test cannot begin with its rooms.
#[derive(Debug, thiserror::Error)]
pub(super) enum FirstRoomsError {
    #[error("this node cannot import rooms")]
    NoImports,
    /// The import would skip or replace the room.
    #[error("the room {0:?} exists already, or belongs to `authKind()`: write its state by calls")]
    NotCreated(RoomName),
    /// The problem names the room, so the number of its line would only confuse.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Export(#[from] TakeError),
    #[error(transparent)]
    Hold(#[from] MemberError),
}

impl From<ImportError> for FirstRoomsError {
    fn from(error: ImportError) -> FirstRoomsError {
        match error {
            ImportError::Line { problem, .. } => FirstRoomsError::Refused(problem),
            other => FirstRoomsError::Refused(other.to_string()),
        }
    }
}

/// Creates the rooms. Returns the findings for which a deploy or an import would need `--force`.
pub(super) async fn create(node: &dyn JsonNode, rooms: &[FirstRoom]) -> Result<Vec<String>, FirstRoomsError> {
    let repairs = node.repairs().ok_or(FirstRoomsError::NoImports)?;
    let scope = RoomScope::new([], rooms.iter().map(|first| first.room.clone()));
    let mut source = node.export_rooms(scope.clone()).await?.source().clone();
    // An import does not convert the rooms that the running code has written.
    source.code.clear();

    let mut text = String::new();
    for line in rooms.iter().map(|first| json!(first)).chain([json!({"export": source})]) {
        _ = writeln!(text, "{line}");
    }
    let lines = || -> ExportLines { Box::new(Cursor::new(text.clone())) };
    // No timer or effect of these rooms has run before.
    let options = ImportOptions { source, release_effects: true };

    let plan = repairs.plan_import(options.clone(), lines()).await?;
    let is_created = |room: &RoomName| plan.rooms.contains(&(room.clone(), RoomChange::Created));
    if let Some(first) = rooms.iter().find(|first| !is_created(&first.room)) {
        return Err(FirstRoomsError::NotCreated(first.room.clone()));
    }

    let import = parse_digest(&plan.tested_on).expect("a plan has a digest");
    let hold = |step| HoldChange { scope: scope.clone(), import: Some(import), step };
    repairs.change_hold(hold(HoldStep::Begin)).await?;
    repairs.put_rooms(options, import, lines()).await?;
    repairs.change_hold(hold(HoldStep::Release)).await?;
    Ok(plan.findings)
}
