//! Restore points, which describe how to get the state back that an upgrade has converted.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{Edition, Index};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::base::shell::quoted;
use crate::disk::copies::CopyId;
use crate::message::Source;

/// Where the state from before an upgrade can be restored from. It displays as the steps of that restore. See
/// [`Node::restore_point`](crate::Node::restore_point).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestorePoint {
    /// The index of that state. A restore loses all later calls.
    pub index: Index,
    /// The node that has requested the upgrade.
    pub node: String,
    /// Whether the backup includes the earlier script. Otherwise the earlier program must restore it.
    pub has_script: bool,
    /// Where the state is kept.
    #[serde(flatten)]
    pub source: RestoreSource,
}

/// The place that keeps the state of a [`RestorePoint`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "source", rename_all = "snake_case")]
#[non_exhaustive]
pub enum RestoreSource {
    /// The continuous backup.
    ContinuousBackup {
        /// The bucket's address.
        location: String,
    },
    /// A backup file on the node's machine.
    Copy {
        /// The file's path.
        file: String,
        /// The node's data directory, which contains the file.
        directory: String,
    },
    /// The state is not kept, because the node has no data directory.
    Nowhere,
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RestorePoint { index, node, has_script, source } = self;
        let id = quoted(node);
        let steps = "To return to that state, and lose all later calls, stop all nodes, and run";
        match source {
            RestoreSource::Nowhere => {
                return write!(f, "No copy of the earlier state was kept, because {node} has no data directory");
            }
            RestoreSource::ContinuousBackup { location } => {
                let location = quoted(location);
                writeln!(f, "The continuous backup keeps the state at index {index}. {steps} with your key file:")?;
                writeln!(
                    f,
                    "  conflux restore {location} --index {index} --keep-key-file keep.key --id {id} --data restored"
                )?;
            }
            RestoreSource::Copy { file, directory } => {
                let restored = quoted(&format!("{directory}.restored"));
                writeln!(f, "{node} keeps the state at index {index} for 7 days, or until a purge. {steps} there:")?;
                writeln!(f, "  conflux restore {} --id {id} --data {restored}", quoted(file))?;
            }
        }
        write!(f, "Then start {node} with the new data directory, and the other nodes with empty ones")?;
        if !has_script {
            write!(f, ". Use the earlier program for all of that: it restores in place of `conflux`")?;
        }
        Ok(())
    }
}

/// An upgrade, by the code that it replaces and the code that it brings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UpgradeStep {
    /// The index at which the replaced code began to run.
    pub(crate) since: Index,
    pub(crate) to: Source,
}

impl UpgradeStep {
    pub(crate) fn has_led_to(self, edition: &Edition) -> bool {
        edition.index > self.since && (edition.version, edition.code) == (self.to.version, self.to.code)
    }
}

/// The precaution that a node has taken for an upgrade.
#[derive(Clone)]
pub(crate) struct Precaution {
    pub(crate) step: UpgradeStep,
    pub(crate) source: RestoreSource,
    /// The copy, if `source` is one. Each request that relies on the copy holds a clone.
    pub(crate) copy: Option<Arc<CopyId>>,
    /// When a request last relied on the precaution.
    pub(crate) used: Instant,
}

/// What a node remembers of its precautions.
#[derive(Default)]
pub(crate) struct Precautions {
    /// Held while copies are written or removed, so that a purge cannot miss a copy that is being written.
    pub(crate) files: Arc<tokio::sync::Mutex<()>>,
    latest: Mutex<Option<Precaution>>,
}

impl Precautions {
    pub(crate) fn latest(&self) -> MutexGuard<'_, Option<Precaution>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
