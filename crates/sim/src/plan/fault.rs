//! The kinds of faults and their parameters.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use conflux::Random;
use conflux::disk::Keep;

use crate::base::random::{chance, pick, within};

macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $kind:ident $name:literal,)+) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum FaultKind {
            $($(#[doc = $doc])+ $kind,)+
        }

        impl FaultKind {
            /// All kinds of faults.
            pub const ALL: &[FaultKind] = &[$(FaultKind::$kind,)+];

            /// Returns the name of the kind, as accepted by `FromStr`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(FaultKind::$kind => $name,)+
                }
            }
        }
    };
}

kinds! {
    /// The nodes are partitioned into two groups.
    Partition "partition",
    /// The leader is cut off from all other nodes.
    LeaderAlone "leader-alone",
    /// Messages from one node to another are dropped, in that direction only.
    OneWay "one-way",
    /// The nodes are partitioned into two groups, and one node can reach both.
    Bridge "bridge",
    /// Up to 30% of messages are lost.
    Loss "loss",
    /// Up to 50% of messages are duplicated.
    Duplication "duplication",
    /// Messages are delayed by a different time on each link, which reorders them across links.
    Delay "delay",
    /// One link is slow.
    SlowLink "slow-link",
    /// The messages in flight between two nodes are lost.
    Reset "reset",
    /// Bits of messages are flipped.
    Corruption "corruption",
    /// A call is padded to a size of up to two megabytes.
    HugeCall "huge-call",
    /// A node is killed abruptly. Everything it wrote is kept.
    Kill "kill",
    /// A node loses power. Some or all unsynced writes are lost.
    PowerLoss "power-loss",
    /// A node dies at one of the next awaits of its tasks.
    KillAtAwait "kill-at-await",
    /// A node loses power during one of its next disk operations: between a write and its sync, between a sync and its
    /// acknowledgment, or between the pieces of a snapshot.
    KillAtDisk "kill-at-disk",
    /// All nodes lose power at once.
    PowerLossOfAll "power-loss-of-all",
    /// The nodes are closed and reopened one at a time.
    RollingRestart "rolling-restart",
    /// A node is closed gracefully and reopened later.
    Close "close",
    /// A node is paused, then resumes.
    Pause "pause",
    /// One of the next operations of a disk fails.
    DiskError "disk-error",
    /// A disk is full.
    DiskFull "disk-full",
    /// A disk is slow.
    SlowDisk "slow-disk",
    /// A bit of a file flips while its node is down.
    BitFlip "bit-flip",
    /// The wall clock of one node jumps, or those of all nodes do.
    ClockJump "clock-jump",
    /// A voter is demoted, then promoted again.
    Seat "seat",
    /// A node is removed permanently, and a new node takes its name.
    Replace "replace",
    /// A node loses its disk.
    Wipe "wipe",
    /// A node loses its disk and rejoins as a voter, then restarts on the lost disk for a while.
    OldDisk "old-disk",
    /// The leader is killed during a membership change.
    ChangeInterrupted "change-interrupted",
    /// Leadership is handed over.
    Transfer "transfer",
    /// A node is started with a different container version.
    OtherVersion "other-version",
    /// An extra node joins, votes for a while, and is removed.
    Join "join",
}

impl FaultKind {
    /// Returns the minimum number of nodes for this fault. A node that temporarily [joins](FaultKind::Join) counts
    /// toward that minimum, except for faults that [destroy a disk](Self::takes_memory).
    #[must_use]
    pub fn nodes_min(self) -> usize {
        match self {
            FaultKind::Partition
            | FaultKind::LeaderAlone
            | FaultKind::OneWay
            | FaultKind::Loss
            | FaultKind::Duplication
            | FaultKind::Delay
            | FaultKind::SlowLink
            | FaultKind::Reset
            | FaultKind::Corruption
            | FaultKind::Seat
            | FaultKind::ChangeInterrupted
            | FaultKind::Join
            | FaultKind::Transfer => 2,
            // A bridge needs two other nodes to separate. A disk may only be lost if the others form a majority.
            FaultKind::Bridge | FaultKind::BitFlip | FaultKind::Replace | FaultKind::Wipe | FaultKind::OldDisk => 3,
            _ => 1,
        }
    }

    /// Returns whether the fault loses or ruins a node's disk. A majority of nodes must keep theirs.
    #[must_use]
    pub fn takes_memory(self) -> bool {
        matches!(self, FaultKind::BitFlip | FaultKind::Replace | FaultKind::Wipe | FaultKind::OldDisk)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        FaultKind::ALL.iter().copied().find(|kind| kind.name() == text).ok_or_else(|| {
            let names: Vec<_> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
            format!("there is no fault {text:?}; there are {}", names.join(", "))
        })
    }
}

/// Describes, for a trace line, which of a disk's writes survive a crash.
pub(crate) fn kept(keep: Keep) -> &'static str {
    match keep {
        Keep::Everything => "everything",
        Keep::Nothing => "what was synced",
        Keep::Some => "what was synced, and some more",
    }
}

/// One fault with its randomly drawn parameters.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The affected node, or the first of two. Faults that target the leader affect the leader at that time.
    pub node: usize,
    /// The second node, for faults that involve two.
    pub other: usize,
    /// How long the fault lasts.
    pub lasts: Duration,
    /// The intensity, from 0 to 1.
    pub strength: f64,
    /// The number of polls or disk operations that complete before the fault strikes.
    pub nth: u64,
    /// Which unsynced writes survive.
    pub keep: Keep,
    /// The seed for random choices made while the fault runs.
    pub seed: u64,
}

impl Fault {
    pub(crate) fn draw(kind: FaultKind, nodes: usize, random: &mut Random) -> Fault {
        let node = random.below(nodes as u64) as usize;
        let other = (node + 1 + random.below(nodes.max(2) as u64 - 1) as usize) % nodes.max(2);
        let lasts = Duration::from_millis(pick(random, &[30, 400, 1200, 3000]) + within(random, &(0..600)));
        let strength = (1 + random.below(100)) as f64 / 100.0;
        let nth = if chance(random, 60) { random.below(12) } else { random.below(300) };
        let keep = match kind {
            // With `Keep::Everything` this would be a plain kill.
            FaultKind::PowerLoss | FaultKind::PowerLossOfAll => pick(random, &[Keep::Nothing, Keep::Some]),
            _ => pick(random, &[Keep::Everything, Keep::Nothing, Keep::Some, Keep::Some]),
        };
        Fault { kind, node, other, lasts, strength, nth, keep, seed: random.next_u64() }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { kind, node, other, lasts, strength, nth, keep, .. } = self;
        let node = crate::base::names::name(*node);
        let other = crate::base::names::name(*other);
        let percent = (100.0 * strength).round();
        let kept = kept(*keep);
        match kind {
            FaultKind::Partition | FaultKind::Bridge | FaultKind::LeaderAlone => write!(f, "{kind} for {lasts:?}"),
            FaultKind::OneWay => write!(f, "{kind}: {node} is not heard by {other}, for {lasts:?}"),
            FaultKind::Loss | FaultKind::Duplication | FaultKind::Delay | FaultKind::Corruption => {
                write!(f, "{kind} of strength {percent} % for {lasts:?}")
            }
            FaultKind::SlowLink | FaultKind::Reset => write!(f, "{kind}: {node} and {other}, for {lasts:?}"),
            FaultKind::KillAtAwait => write!(f, "{kind}: {node} after {nth} polls, back after {lasts:?}"),
            FaultKind::KillAtDisk => {
                write!(f, "{kind}: {node} in operation {nth}, keeping {kept}, back after {lasts:?}")
            }
            FaultKind::PowerLoss => write!(f, "{kind}: {node}, keeping {kept}, back after {lasts:?}"),
            FaultKind::PowerLossOfAll => write!(f, "{kind}, keeping {kept}, back after {lasts:?}"),
            FaultKind::DiskError => write!(f, "{kind}: {node} in operation {nth}"),
            FaultKind::RollingRestart | FaultKind::ChangeInterrupted | FaultKind::Transfer | FaultKind::HugeCall => {
                write!(f, "{kind}")
            }
            FaultKind::Join => write!(f, "{kind} for {lasts:?}"),
            FaultKind::ClockJump => write!(f, "{kind}: {node}"),
            _ => write!(f, "{kind}: {node}, {lasts:?}"),
        }
    }
}
