//! One wrong clock among three harms nothing: no batch is stamped ahead, and the backup loses no base early.

use std::collections::BTreeSet;

use crate::base::violation::{Checked, hold};

/// The true time at the start of a run, in milliseconds since 1970.
pub(crate) const START_MS: u64 = 1_800_000_000_000;

/// A correct clock is less than this far ahead.
pub(crate) const CLOCK_ERROR_MAX_MS: u64 = 1000;

/// The agreement of clocks keeps stamps within 4 s of a correct clock.
const AHEAD_MAX_MS: u64 = 4000 + CLOCK_ERROR_MAX_MS;

#[derive(Default)]
pub(crate) struct ClockChecks {
    /// The nodes whose clocks have ever been wrong.
    wrong: BTreeSet<usize>,
    /// Whether the wrong clocks may have prevailed at some time.
    is_excused: bool,
}

impl ClockChecks {
    pub(crate) fn note_wrong(&mut self, node: usize) {
        self.wrong.insert(node);
    }

    pub(crate) fn were_all_correct(&self) -> bool {
        self.wrong.is_empty()
    }

    /// Checks the stamp of a batch that a cluster with these `voters` has committed by `now_ms`.
    pub(crate) fn stamped(&mut self, time_ms: u64, now_ms: u64, voters: usize) -> Checked {
        // The log has no batch yet.
        if time_ms == 0 {
            return Ok(());
        }
        let is_outvoted = 2 * self.wrong.len() < voters;
        self.is_excused |= !(self.wrong.is_empty() || is_outvoted);
        let ahead_ms = time_ms.saturating_sub(now_ms);
        hold!(Clocks, self.is_excused || ahead_ms < AHEAD_MAX_MS, "a batch is stamped {ahead_ms} ms ahead")
    }

    /// Checks that no base was deleted in a run that purges nothing, and is shorter than the backup's period.
    pub(crate) fn kept(&self, deleted_base: Option<&str>) -> Checked {
        hold!(Clocks, self.is_excused || deleted_base.is_none(), "the base {deleted_base:?} was deleted early")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wrong_majority_excuses_an_early_stamp_or_deletion() {
        let mut checks = ClockChecks::default();
        checks.note_wrong(0);
        assert!(checks.stamped(6000, 0, 3).is_err() && checks.kept(Some("base")).is_err());
        checks.note_wrong(1);
        assert!(checks.stamped(6000, 0, 3).is_ok() && checks.kept(Some("base")).is_ok());
    }
}
