//! Tracks what other members have made durable, to detect one that restarts with less data.
//!
//! Decision record 0029 in `docs/internals/decisions` describes the failure scenarios.

use std::sync::{Mutex, MutexGuard, PoisonError};

use litemap::LiteMap;

use super::log::entry_id;
use super::types::LogId;
use crate::disk::EntryId;
use crate::member::Member;
use crate::message::{Extent, Resume};

/// Limits the number of tracked members, because their names come from the network.
const MEMBERS_MAX: usize = 1024;

/// The evidence that a member has restarted with an older copy of its data.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MissingData {
    /// Its disk does not know of an earlier start.
    #[error("its data predate its start number {number}")]
    Start { number: u64 },
    /// Its disk lacks a vote.
    #[error("it had voted in term {voted}, but its data only record term {recorded}")]
    Vote { voted: u64, recorded: u64 },
    /// Its log lacks entries.
    #[error("it had acknowledged {}, but its log ends with {}", describe_entry(*acknowledged), describe_entry(*last))]
    Entries { acknowledged: Option<EntryId>, last: Option<EntryId> },
}

fn describe_entry(id: Option<EntryId>) -> String {
    id.map_or_else(|| "nothing".to_owned(), |id| format!("entry {id}"))
}

/// The data that each other member must still have.
#[derive(Default)]
pub(super) struct AcknowledgedData {
    members: Mutex<LiteMap<Member, Data>>,
}

/// The data that a member must still have on its disk, judging by what it has acknowledged.
#[derive(Clone, Copy, Default)]
struct Data {
    term: u64,
    /// The last entry acknowledged in `term`. A leader never removes an entry that was acknowledged to it in its term.
    last: Option<EntryId>,
    /// How often the member has started according to its disk, and a random id that distinguishes two starts with the
    /// same count.
    start: (u64, u64),
    /// Whether the member was found to have lost an entry that it had acknowledged.
    is_older: bool,
}

impl AcknowledgedData {
    fn lock(&self) -> MutexGuard<'_, LiteMap<Member, Data>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a member acknowledged the log up to `last` in `term`, or voted in `term`.
    pub(super) fn acknowledged(&self, member: &Member, term: u64, last: Option<LogId>) {
        let received = (term, last.map(entry_id));
        let mut members = self.lock();
        match members.get_mut(member) {
            Some(data) if received <= (data.term, data.last) => {}
            Some(data) => (data.term, data.last) = received,
            None => {
                members.insert(member.clone(), Data { term: received.0, last: received.1, ..Data::default() });
            }
        }
    }

    /// Returns whether a member acknowledged an entry to the leader of `term`. If so, it keeps the entry throughout
    /// that term.
    pub(super) fn has_acknowledged(&self, member: &Member, term: u64, entry: LogId) -> bool {
        let members = self.lock();
        members.get(member).is_some_and(|data| data.term == term && data.last >= Some(entry_id(entry)))
    }

    /// Records that a member lacks an entry that it had acknowledged. Returns `true` the first time.
    pub(super) fn lacks(&self, member: &Member) -> bool {
        self.lock().get_mut(member).is_some_and(|data| !std::mem::replace(&mut data.is_older, true))
    }

    /// Compares a restarted member's data with what it had before. The error describes what is missing.
    pub(super) fn compare(&self, member: &Member, resume: &Resume) -> Result<(), MissingData> {
        let Extent { term, last, .. } = resume.extent;
        let start = (resume.start, resume.opening);
        let mut members = self.lock();
        if members.len() >= MEMBERS_MAX && !members.contains_key(member) {
            return Ok(());
        }
        let data = members.entry(member.clone()).or_default();
        if start.0 < data.start.0 || (start.0 == data.start.0 && start.1 != data.start.1) {
            return Err(MissingData::Start { number: data.start.0 });
        }
        if term < data.term {
            return Err(MissingData::Vote { voted: data.term, recorded: term });
        }
        if (term, last) < (data.term, data.last) {
            return Err(MissingData::Entries { acknowledged: data.last, last });
        }
        data.start = start;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Incarnation;

    use super::*;
    use crate::raft::log::log_id;

    fn id(term: u64, index: u64) -> EntryId {
        EntryId { term, index }
    }

    fn resume(start: u64, opening: u64, term: u64, last: EntryId) -> Resume {
        let extent = Extent { term, last: Some(last), committed: None };
        Resume { incarnation: Incarnation(7), start, opening, extent }
    }

    #[test]
    fn only_acknowledged_data_can_be_reported_missing() {
        let member = Member { name: "c".into(), incarnation: Incarnation(7) };
        let seen = AcknowledgedData::default();
        let compare = |resume| seen.compare(&member, &resume).is_ok();
        assert!(compare(resume(2, 1, 3, id(3, 5))), "nothing is known");
        seen.acknowledged(&member, 4, Some(log_id(id(3, 9))));
        seen.acknowledged(&member, 4, Some(log_id(id(3, 8))));
        // The second acknowledgement arrived late and is ignored.
        assert!(!compare(resume(3, 1, 4, id(3, 8))));
        assert!(!compare(resume(3, 1, 3, id(3, 9))), "its vote is gone");
        assert!(compare(resume(3, 1, 4, id(3, 9))));
        // The leader of term 5 truncated the log, and power failed before its own entries were written.
        assert!(compare(resume(4, 1, 5, id(3, 2))));
        seen.acknowledged(&member, 6, None);
        assert!(!compare(resume(5, 1, 5, id(5, 99))), "it voted in term 6");
        // The check is repeated within one start.
        assert!(compare(resume(5, 1, 6, id(5, 99))) && compare(resume(5, 1, 6, id(5, 99))));
        assert!(!compare(resume(5, 2, 6, id(5, 99))), "another start has the same number");
        assert!(!compare(resume(4, 3, 9, id(9, 99))));
    }
}
