//! Promise 10: a member's identity (its name and incarnation) belongs to exactly one disk. A node that has lost its
//! disk returns as a different member.

use std::collections::BTreeMap;

use conflux::observe::MemberId;

use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::DiskNumber;

#[derive(Default)]
pub(crate) struct SafeMembership {
    disks: BTreeMap<MemberId, DiskNumber>,
}

impl SafeMembership {
    pub(crate) fn named(&mut self, member: &MemberId, disk: DiskNumber) -> Checked {
        let known = *self.disks.entry(member.clone()).or_insert(disk);
        let (name, incarnation) = member;
        hold!(
            SafeMembership,
            known == disk,
            "{name}#{incarnation} is on a different disk than before: it has lost its data"
        )
    }
}

/// Checks that a node of a different version received no batches when it tried to join.
pub(crate) fn not_admitted(name: &str, has_any: bool) -> Checked {
    hold!(SafeMembership, !has_any, "{name}, of another version, was admitted, and holds batches of this version")
}
