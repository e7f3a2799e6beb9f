//! Checks upgrades: operators get truthful answers, a cluster upgrades automatically only after a complete deploy, and
//! the previous release can read all snapshots until the first upgrade.

use std::collections::BTreeSet;

use crate::base::violation::{Checked, hold};
use crate::subject::program::EditionNumber;

/// The record of a run's upgrades, for checking them. An edition is one version of the container's code.
#[derive(Default)]
pub(crate) struct EditionChecks {
    /// The history index and the new code version of each committed upgrade.
    upgrades: Vec<(u64, EditionNumber)>,
    refused: BTreeSet<EditionNumber>,
    /// The pairs of code version and node name for which that node was ever started with that version.
    started: BTreeSet<(EditionNumber, String)>,
}

impl EditionChecks {
    /// Returns the code version that the last upgrade switched to, or `None` before the first upgrade.
    pub(crate) fn last(&self) -> Option<EditionNumber> {
        self.upgrades.last().map(|(_, edition)| *edition)
    }

    fn ran(&self, edition: EditionNumber) -> bool {
        self.upgrades.iter().any(|(_, ran)| *ran == edition)
    }

    pub(crate) fn started(&mut self, name: &str, edition: EditionNumber) {
        self.started.insert((edition, name.to_owned()));
    }

    /// Checks an upgrade that the cluster started by itself: the code version `edition` must be new, and every voter
    /// must have been started with it. Call this before recording the upgrade as committed.
    pub(crate) fn by_itself<'a>(&self, edition: EditionNumber, mut voters: impl Iterator<Item = &'a str>) -> Checked {
        hold!(Upgrades, edition != 0 && !self.ran(edition), "the cluster went back to edition {edition} by itself")?;
        let missing = voters.find(|voter| !self.started.contains(&(edition, (*voter).to_owned())));
        let name = missing.unwrap_or_default();
        hold!(Upgrades, missing.is_none(), "the cluster upgraded to edition {edition}, which voter {name} never had")
    }

    /// Checks that an automatic upgrade did not switch to script files that an upgrade command had superseded.
    /// `is_settled` is `true` if the code version `edition` was superseded, which is the violation.
    pub(crate) fn unsettled(edition: EditionNumber, is_settled: bool) -> Checked {
        hold!(Upgrades, !is_settled, "restarts deployed edition {edition}, which a command had superseded")
    }

    pub(crate) fn committed(&mut self, index: u64, edition: EditionNumber) -> Checked {
        hold!(Upgrades, self.last() != Some(edition), "the upgrade to edition {edition} is repeated at {index}")?;
        self.upgrades.push((index, edition));
        hold!(Upgrades, !self.refused.contains(&edition), "edition {edition} was refused, and runs since {index}")
    }

    pub(crate) fn reported_done(&self, index: u64, edition: EditionNumber) -> Checked {
        let is_so = self.upgrades.contains(&(index, edition));
        hold!(Upgrades, is_so, "an operator was told that edition {edition} runs since {index}, and it does not")
    }

    /// Records that the only request to upgrade to code version `edition` was refused, and checks that it never ran.
    pub(crate) fn reported_refused(&mut self, edition: EditionNumber, why: &str) -> Checked {
        self.refused.insert(edition);
        hold!(Upgrades, !self.ran(edition), "edition {edition} took effect, and an operator was told: {why}")
    }
}
