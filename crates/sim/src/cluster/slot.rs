//! Slots: the simulation's state for each node, which persists across restarts.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Mutex};

use conflux::disk::{Keep, SimulatedFiles};
use conflux::process::Process;
use conflux::{Container, FileDisk, MemoryDisk, Node};

use crate::record::disk_logs::DiskNumber;
use crate::subject::observed::Observed;
use crate::subject::program::Program;

/// The state of one node across restarts.
pub(crate) struct Slot<C: Container> {
    pub(crate) node: Option<Node<Observed<C>>>,
    pub(crate) life: Option<Life>,
    pub(crate) opening: u64,
    pub(crate) disk: SlotDisk,
    /// The crash scheduled for the node's next startup, if any.
    pub(crate) next_death: Option<NextDeath>,
    /// Whether a fault has reserved the node.
    pub(crate) busy: bool,
    /// Whether the node is paused or has only just resumed.
    pub(crate) stands_still: bool,
    /// The reasons for which the node may stop or fail to open.
    pub(crate) excuses: BTreeSet<Excuse>,
    /// How far the node's wall clock is ahead.
    pub(crate) clock_ms: Arc<AtomicI64>,
    /// Added to the version of the node's container.
    pub(crate) version_ahead: u32,
    /// The program for the node's next start.
    pub(crate) program: Program,
    /// A fault demoted or removed the node, or tried to, so it must be added as a voter again.
    pub(crate) unseated: bool,
    /// The last index observed on the node.
    pub(crate) index: u64,
}

/// An expected reason for a node to stop or fail to open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excuse {
    /// Its disk fails.
    Disk,
    /// A bit of its disk flipped.
    Damage,
    /// It is removed from the cluster.
    Removed,
    /// Its container is of another version.
    Version,
    /// Its program lacks the edition of the cluster, or that of its disk.
    Edition,
}

impl Excuse {
    /// Returns whether the error message `why` matches this excuse, so that the excuse cannot hide other failures.
    pub(crate) fn explains(self, why: &str) -> bool {
        match self {
            // The message names the file, or the data read from it.
            Excuse::Disk => why.contains(DIRECTORY),
            Excuse::Damage => why.contains(DIRECTORY) || why.contains("cannot be used"),
            Excuse::Removed => why.contains("was removed from its cluster"),
            Excuse::Version => why.contains("version"),
            Excuse::Edition => why.contains("version") || why.contains("the same source"),
        }
    }
}

pub(crate) fn is_excused(excuses: &BTreeSet<Excuse>, why: &str) -> bool {
    excuses.iter().any(|excuse| excuse.explains(why))
}

/// One opening of a node, as a process.
#[derive(Clone)]
pub(crate) struct Life {
    pub(crate) process: Arc<Process>,
    pub(crate) death: Arc<Death>,
    pub(crate) program: Program,
}

/// A crash scheduled for a node's startup.
#[derive(Clone, Copy)]
pub(crate) struct NextDeath {
    pub(crate) at: Strikes,
    /// The number of polls or disk operations that complete before the crash.
    pub(crate) nth: u64,
    pub(crate) keep: Keep,
}

/// The kind of event at which a crash happens.
#[derive(Clone, Copy)]
pub(crate) enum Strikes {
    /// A poll of one of its tasks.
    AtAwait,
    /// An operation of its disk.
    AtDisk,
}

/// How a crash affects the node's disk.
pub(crate) struct Death {
    pub(crate) keep: Mutex<Keep>,
    /// The disk has crashed already.
    pub(crate) by_disk: AtomicBool,
}

/// A node's disk.
#[derive(Clone)]
pub(crate) struct SlotDisk {
    pub(crate) number: DiskNumber,
    pub(crate) medium: Medium,
}

#[derive(Clone)]
pub(crate) enum Medium {
    Memory(MemoryDisk),
    Files(SimulatedFiles, FileDisk),
}

/// The data directory of simulated file disks.
pub(crate) const DIRECTORY: &str = "/data";

/// Returns the path and content of each file on a disk, sorted by name.
pub(crate) fn files_of(files: &SimulatedFiles) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let directory = Path::new(DIRECTORY);
    let mut names = conflux::disk::Files::list(files, directory).unwrap_or_default();
    names.sort_unstable();
    let content = |name: String| Some((directory.join(&name), files.content(&directory.join(name))?));
    names.into_iter().filter_map(content).collect()
}
