//! The places of nodes, which come and go: what is in each, and how it is to fare.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Mutex};

use conflux::disk::{Keep, SimulatedFiles};
use conflux::process::Process;
use conflux::{Container, FileDisk, MemoryDisk, Node};

use crate::logs::DiskNumber;
use crate::observed::Observed;
use crate::program::Program;

/// The place of one node, which comes and goes.
pub(crate) struct Slot<C: Container> {
    pub(crate) node: Option<Node<Observed<C>>>,
    pub(crate) life: Option<Life>,
    pub(crate) opening: u64,
    pub(crate) disk: SlotDisk,
    /// How it is to die as it opens next, if it is.
    pub(crate) next_death: Option<NextDeath>,
    /// A fault has it in hand.
    pub(crate) busy: bool,
    /// It is paused, or was a moment ago.
    pub(crate) stands_still: bool,
    /// It may stop by itself, or not open, for these.
    pub(crate) excuses: BTreeSet<Excuse>,
    /// What its wall clock is ahead by.
    pub(crate) clock_ms: Arc<AtomicI64>,
    /// The version of its container is another one.
    pub(crate) version_ahead: u32,
    /// The program of its next start.
    pub(crate) program: Program,
    /// Somebody took its seat, or tried to: it has to be given it again.
    pub(crate) unseated: bool,
    /// The last place that it was seen at.
    pub(crate) index: u64,
}

/// Why a node may stop by itself, or not open.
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
    /// Whether this is the reason that it gives: no other fault may hide behind it.
    pub(crate) fn explains(self, why: &str) -> bool {
        match self {
            // The file is named, or what was read from it.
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

/// When a node is to die that is about to be opened.
#[derive(Clone, Copy)]
pub(crate) struct NextDeath {
    pub(crate) at: Strikes,
    /// The one after so many.
    pub(crate) nth: u64,
    pub(crate) keep: Keep,
}

/// At what.
#[derive(Clone, Copy)]
pub(crate) enum Strikes {
    /// A poll of one of its tasks.
    AtAwait,
    /// An operation of its disk.
    AtDisk,
}

/// How it is to die.
pub(crate) struct Death {
    pub(crate) keep: Mutex<Keep>,
    /// The disk has crashed already.
    pub(crate) by_disk: AtomicBool,
}

/// What a node writes on.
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

/// Where a disk of files has them.
pub(crate) const DIRECTORY: &str = "/data";

/// A file of a disk, and its content.
pub(crate) fn files_of(files: &SimulatedFiles) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let directory = Path::new(DIRECTORY);
    let mut names = conflux::disk::Files::list(files, directory).unwrap_or_default();
    names.sort_unstable();
    let content = |name: String| Some((directory.join(&name), files.content(&directory.join(name))?));
    names.into_iter().filter_map(content).collect()
}
