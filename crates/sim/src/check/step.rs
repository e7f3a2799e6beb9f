//! The input of the Raft checkers.

use conflux::observe::MemberId;

use crate::record::disk_logs::{Log, Logs, Noted};

/// A change that is about to be made to a disk, with the context that the Raft checkers need.
pub(crate) struct DiskStep<'a> {
    pub(crate) logs: &'a Logs,
    /// The member that owns the disk.
    pub(crate) member: &'a MemberId,
    /// The disk's contents before the change.
    pub(crate) log: &'a Log,
    pub(crate) noted: &'a Noted,
}
