//! The rooms that the leader's latest batches have changed, which a copy of the tables may still lack.

use std::collections::VecDeque;

use conflux_core::{Index, RoomName};

/// The log forgets its oldest entries beyond this number. Lookups then wait for the writer.
const ENTRIES_MAX: usize = 1 << 18;

/// A room that only sleeps or wakes keeps its rows, so it has no entry.
pub(super) struct ChangeLog {
    /// The log is complete after this index.
    since: Index,
    /// Each room with the index after its batch.
    entries: VecDeque<(Index, RoomName)>,
}

impl ChangeLog {
    pub(super) fn new(since: Index) -> ChangeLog {
        ChangeLog { since, entries: VecDeque::new() }
    }

    pub(super) fn since(&self) -> Index {
        self.since
    }

    /// Records the rooms of the batch that has led to `index`.
    pub(super) fn add<'a>(&mut self, index: Index, rooms: impl Iterator<Item = &'a RoomName>) {
        self.entries.extend(rooms.map(|room| (index, room.clone())));
        if let Some(last_dropped) = self.entries.len().checked_sub(ENTRIES_MAX + 1) {
            self.forget_until(self.entries[last_dropped].0);
        }
    }

    /// Returns the rooms that have changed after `index`, as far as the log reaches back.
    pub(super) fn after(&self, index: Index) -> impl Iterator<Item = &RoomName> {
        self.entries.range(self.count_until(index)..).map(|(_, room)| room)
    }

    /// Returns a copy of the entries after `index`.
    pub(super) fn part_after(&self, index: Index) -> ChangeLog {
        let entries = self.entries.range(self.count_until(index)..).cloned().collect();
        ChangeLog { since: self.since.max(index), entries }
    }

    pub(super) fn forget_until(&mut self, index: Index) {
        self.entries.drain(..self.count_until(index));
        self.since = self.since.max(index);
    }

    fn count_until(&self, index: Index) -> usize {
        self.entries.partition_point(|(at, _)| *at <= index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_log_forgets_whole_batches() {
        let room = RoomName::new("a").unwrap();
        let mut log = ChangeLog::new(Index(0));
        for index in 1..=2 {
            log.add(Index(index), std::iter::repeat_n(&room, ENTRIES_MAX / 2));
        }
        assert_eq!((log.since(), log.after(Index(1)).count()), (Index(0), ENTRIES_MAX / 2));
        log.add(Index(3), [&room].into_iter());
        assert_eq!((log.since(), log.after(Index(0)).count()), (Index(1), ENTRIES_MAX / 2 + 1));
    }
}
