//! Slots: the simulation's state for each node, which persists across restarts.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Mutex};

use conflux::disk::{Keep, SimulatedFiles};
use conflux::process::Process;
use conflux::{FileDisk, MemoryDisk, Node};
use tokio::time::Instant;

use crate::record::disk_logs::DiskNumber;
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;

/// The simulation's record of one node, which persists across the node's restarts.
pub(crate) struct NodeSlot {
    pub(crate) node: Option<Node<Observed>>,
    pub(crate) life: Option<NodeLife>,
    pub(crate) opening: u64,
    pub(crate) disk: SlotDisk,
    /// The crash scheduled for the node's next startup, if any.
    pub(crate) next_death: Option<NextDeath>,
    /// Whether a fault has reserved the node, so that other tasks neither kill nor start it.
    pub(crate) busy: bool,
    /// Whether the node is paused or has only just resumed.
    pub(crate) stands_still: bool,
    /// The time until which the node may suspect a stall, after a pause or a jump of its clock.
    pub(crate) suspects_stall_until: Instant,
    /// The reasons for which the node may stop or fail to open.
    pub(crate) excuses: BTreeSet<Excuse>,
    /// The offset of the node's wall clock from simulated time, in milliseconds.
    pub(crate) clock_ms: Arc<AtomicI64>,
    /// Added to the version of the node's container, to simulate a node with incompatible code.
    pub(crate) version_ahead: u32,
    /// The program for the node's next start.
    pub(crate) program: NodeProgram,
    /// Whether a fault demoted or removed the node, or tried to, so that it must be added as a voter again.
    pub(crate) unseated: bool,
    /// The history index of the state that the node last showed.
    pub(crate) index: u64,
    /// When the node last got a message or resumed from a pause. Only kept up to date if the container has views.
    pub(crate) last_contact: Instant,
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
    /// The node's program cannot run the application code that the cluster uses, or the code that wrote the data on its
    /// disk.
    Edition,
}

impl Excuse {
    /// Returns whether the error message `why` matches this expected reason, so that unrelated failures are still
    /// reported.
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

/// The simulated process of a node, from one start until it stops or crashes.
#[derive(Clone)]
pub(crate) struct NodeLife {
    pub(crate) process: Arc<Process>,
    pub(crate) death: Arc<Death>,
    pub(crate) program: NodeProgram,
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
    /// Whether the crash began in the simulated disk, which must then not be crashed a second time.
    pub(crate) by_disk: AtomicBool,
}

/// A node's disk.
#[derive(Clone)]
pub(crate) struct SlotDisk {
    pub(crate) number: DiskNumber,
    pub(crate) medium: DiskMedium,
}

/// The storage behind a simulated node's disk.
#[derive(Clone)]
pub(crate) enum DiskMedium {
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
