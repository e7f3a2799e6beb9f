//! The programs that nodes are started with, for simulating upgrades. All run the same container, but each code version
//! ("edition") changes the state's fingerprint differently.

use std::sync::Arc;

/// Identifies a version of the container's code within a run. A cluster starts with 0.
pub(crate) type EditionNumber = u8;

/// The number of the script version whose `migrate` always fails.
pub(crate) const BROKEN: EditionNumber = EditionNumber::MAX;

/// The gap between the container versions of successive Rust programs. No cluster runs the versions in between, so the
/// `OtherVersion` fault can use them as incompatible ones.
const VERSION_STEP: u32 = 2;

/// The program that a simulated node is started with, which decides the editions that it can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeProgram {
    /// A program that does not support upgrades, and is never replaced.
    Fixed,
    /// A script with this version number. The node runs the script stored in the cluster's history, even if that is
    /// another one.
    Script(EditionNumber),
    /// A Rust program that contains the code versions from `first` to `last`, and currently executes version `runs`.
    /// With two versions, it behaves like [`After`](conflux::After).
    Rust { first: EditionNumber, last: EditionNumber, runs: EditionNumber },
}

impl NodeProgram {
    /// Picks the program that the first nodes are started with, in a simulation with upgrades.
    pub(crate) fn of_seed(seed: u64) -> NodeProgram {
        // 9 is coprime to the 4 kinds of settings, so all combinations occur.
        match seed % 9 {
            0 | 3 | 6 => NodeProgram::Script(0),
            1 | 4 | 7 => NodeProgram::rust(0, 0),
            _ => NodeProgram::Fixed,
        }
    }

    pub(crate) fn rust(first: EditionNumber, last: EditionNumber) -> NodeProgram {
        NodeProgram::Rust { first, last, runs: last }
    }

    /// Returns the program with which the checkers can replay any history of a cluster that was founded with `self`.
    pub(crate) fn of_checker(self) -> NodeProgram {
        match self {
            NodeProgram::Rust { first, runs, .. } => NodeProgram::Rust { first, last: EditionNumber::MAX, runs },
            NodeProgram::Fixed | NodeProgram::Script(_) => self,
        }
    }

    pub(crate) fn runs(self) -> EditionNumber {
        match self {
            NodeProgram::Fixed => 0,
            NodeProgram::Script(runs) | NodeProgram::Rust { runs, .. } => runs,
        }
    }

    /// Returns whether a node with this program can continue after an upgrade to the code version `edition`.
    pub(crate) fn follows_to(self, edition: EditionNumber) -> bool {
        match self {
            NodeProgram::Fixed => false,
            NodeProgram::Script(_) => true,
            NodeProgram::Rust { first, last, .. } => (first..=last).contains(&edition),
        }
    }

    /// Returns the program's version, given the container's version `base`.
    pub(crate) fn version(self, base: u32) -> u32 {
        match self {
            NodeProgram::Rust { runs, .. } => base + VERSION_STEP * u32::from(runs),
            _ => base,
        }
    }

    /// Returns the value that is XORed into the container's code digest, so that each script version has its own
    /// digest.
    pub(crate) fn code(self) -> u128 {
        match self {
            NodeProgram::Script(runs) => runs.into(),
            NodeProgram::Fixed | NodeProgram::Rust { .. } => 0,
        }
    }

    pub(crate) fn edition(self, base: u32) -> Option<Arc<[u8]>> {
        match self {
            NodeProgram::Script(runs) => Some([runs].into()),
            NodeProgram::Rust { first, runs, .. } if runs > first => Some(self.named(base).into_bytes().into()),
            _ => None,
        }
    }

    fn named(self, base: u32) -> String {
        format!(r#"{{"version":{}}}"#, self.version(base))
    }

    pub(crate) fn of_edition(self, base: u32, edition: &[u8]) -> Option<NodeProgram> {
        match (self, edition) {
            (NodeProgram::Script(_), [runs]) => Some(NodeProgram::Script(*runs)),
            // A node's program with two versions finds the earlier one without a name, so a snapshot during a sweep has none.
            (NodeProgram::Rust { first, last: last @ EditionNumber::MAX, runs }, []) if runs > first => {
                Some(NodeProgram::Rust { first, last, runs: runs - 1 })
            }
            (NodeProgram::Rust { first, last, .. }, _) if first < last => {
                let mut all = (first..=last).map(|runs| NodeProgram::Rust { first, last, runs });
                all.find(|program| program.named(base).as_bytes() == edition)
            }
            _ => None,
        }
    }

    pub(crate) fn other_version(self) -> Option<NodeProgram> {
        match self {
            NodeProgram::Rust { first, last, runs } if last - first == 1 => {
                Some(NodeProgram::Rust { first, last, runs: if runs == first { last } else { first } })
            }
            _ => None,
        }
    }
}
