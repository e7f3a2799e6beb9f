//! The programs that nodes are started with. All run the same container; each edition leaves another mark on the state.

use std::sync::Arc;

/// Identifies an edition within a run. A cluster starts with edition 0.
pub(crate) type EditionNumber = u8;

/// The script whose `migrate` fails.
pub(crate) const BROKEN: EditionNumber = EditionNumber::MAX;

/// Distinguishes the previous release's digest of the first script.
const RELEASED_CODE: u128 = 1 << 64;

/// Versions are even: a fault starts nodes with an odd one, which no cluster may run.
const VERSION_STEP: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    /// A program without editions, which is never replaced.
    Fixed,
    /// The first script, on a release of conflux without editions.
    Released,
    /// A script. The node runs the script that the history carries.
    Script(EditionNumber),
    /// A Rust program with the versions from `first` to `last`. With two versions, it behaves like
    /// [`After`](conflux::After).
    Rust { first: EditionNumber, last: EditionNumber, runs: EditionNumber },
}

impl Program {
    /// The program of the founders, in a run with upgrades.
    pub(crate) fn of_seed(seed: u64) -> Program {
        // 9 is coprime to the 4 kinds of settings, so all combinations occur.
        match seed % 9 {
            0 | 3 | 6 => Program::Script(0),
            1 | 4 => Program::rust(0, 0),
            7 => Program::Released,
            _ => Program::Fixed,
        }
    }

    pub(crate) fn rust(first: EditionNumber, last: EditionNumber) -> Program {
        Program::Rust { first, last, runs: last }
    }

    /// Returns a program that can replay every history that starts with this one.
    pub(crate) fn of_checker(self) -> Program {
        match self {
            Program::Released => Program::Script(0),
            Program::Rust { first, runs, .. } => Program::Rust { first, last: EditionNumber::MAX, runs },
            Program::Fixed | Program::Script(_) => self,
        }
    }

    pub(crate) fn runs(self) -> EditionNumber {
        match self {
            Program::Fixed | Program::Released => 0,
            Program::Script(runs) | Program::Rust { runs, .. } => runs,
        }
    }

    /// Returns whether a node with this program can continue after an upgrade to `edition`.
    pub(crate) fn follows_to(self, edition: EditionNumber) -> bool {
        match self {
            Program::Fixed | Program::Released => false,
            Program::Script(_) => true,
            Program::Rust { first, last, .. } => (first..=last).contains(&edition),
        }
    }

    /// Returns the program's version, given the container's version `base`.
    pub(crate) fn version(self, base: u32) -> u32 {
        match self {
            Program::Rust { runs, .. } => base + VERSION_STEP * u32::from(runs),
            _ => base,
        }
    }

    /// Returns the value that is XORed into the container's code digest.
    pub(crate) fn code(self) -> u128 {
        match self {
            Program::Released => RELEASED_CODE,
            Program::Script(runs) => runs.into(),
            Program::Fixed | Program::Rust { .. } => 0,
        }
    }

    pub(crate) fn earlier_code(self) -> Option<u128> {
        (self == Program::Script(0)).then_some(RELEASED_CODE)
    }

    pub(crate) fn edition(self, base: u32) -> Option<Arc<[u8]>> {
        match self {
            Program::Script(runs) => Some([runs].into()),
            Program::Rust { first, runs, .. } if runs > first => Some(self.named(base).into_bytes().into()),
            _ => None,
        }
    }

    fn named(self, base: u32) -> String {
        format!(r#"{{"version":{}}}"#, self.version(base))
    }

    pub(crate) fn of_edition(self, base: u32, edition: &[u8]) -> Option<Program> {
        match (self, edition) {
            (Program::Script(_), [runs]) => Some(Program::Script(*runs)),
            (Program::Rust { first, last, .. }, _) if first < last => {
                let mut all = (first..=last).map(|runs| Program::Rust { first, last, runs });
                all.find(|program| program.named(base).as_bytes() == edition)
            }
            _ => None,
        }
    }

    pub(crate) fn other_version(self) -> Option<Program> {
        match self {
            Program::Rust { first, last, runs } if last - first == 1 => {
                Some(Program::Rust { first, last, runs: if runs == first { last } else { first } })
            }
            _ => None,
        }
    }
}
