//! The errors that stop a node.

use std::path::Path;

use conflux_core::{BatchError, Halt, PayloadError, RestoreError};

use crate::disk::DiskError;

/// The reason a node stopped by itself. A node never ignores one of these errors.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// A committed batch of calls cannot be applied to this node's state.
    #[error(transparent)]
    Halt(#[from] Halt),
    /// A batch of calls in the log cannot be decoded.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A snapshot cannot be used.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The state cannot be serialized for a snapshot.
    #[error("the state cannot be saved: {0}")]
    Save(#[from] PayloadError),
    /// This node was removed from its cluster.
    #[error(
        "this node was removed from its cluster; to rejoin as a new node, give it an empty disk and add its name as a \
         member again"
    )]
    Removed,
    /// The disk is unusable or has failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Data on the disk are intact, but not in a form that this release writes. Holds the item's name and the reason.
    #[error("{0} on the disk cannot be used: {1}")]
    Contents(String, String),
    /// The Raft engine or another background task of the node ended. Holds the reason.
    #[error("the engine stopped: {0}")]
    Engine(String),
}

impl Stop {
    /// Returns whether to dump the node's snapshot and log to an incident file, which helps only if they can explain
    /// the stop. A failed disk must not be written to.
    pub(crate) fn leaves_incident(&self) -> bool {
        !matches!(self, Stop::Removed | Stop::Disk(_))
    }

    /// Returns whether the node failed on a committed entry, and will most likely fail on it again after a restart.
    pub(crate) fn is_at_entry(&self) -> bool {
        matches!(self, Stop::Batch(_) | Stop::Halt(Halt::Reducer { .. } | Halt::Corrupt(_)))
    }

    /// Describes the stop for the operator, with the incident `file` if one was written, and the next step.
    pub(crate) fn explained(&self, file: Option<&Path>) -> String {
        format!("{self}{}", next_steps(file, self.is_at_entry()))
    }

    /// Returns whether the node's data were written by a different version or different code of the container.
    /// [`Recovery::changed`](crate::Recovery::changed) continues with the current container.
    #[must_use]
    pub fn is_other_code(&self) -> bool {
        matches!(self, Stop::Halt(halt) | Stop::Restore(RestoreError::Halt(halt)) if halt.is_other_code())
    }
}

/// Returns the text that follows the reason for a stop: the incident `file`, and how to get past a failed entry.
pub(crate) fn next_steps(file: Option<&Path>, is_at_entry: bool) -> String {
    let mut text = String::new();
    if let Some(file) = file.map(Path::display) {
        text += &format!(
            "; its data were recorded in {file}: inspect them with `conflux replay {file} APP.js`, or with `replay \
             {file}` of a program with its own container"
        );
    }
    if is_at_entry {
        text += ". To continue: if the other nodes serve, run `conflux snapshot` on each, then start this node with \
                 an empty data directory. If not, see \"A node cannot apply an entry\" in docs/operating/incidents.md";
    }
    text
}
