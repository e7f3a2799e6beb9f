//! Records which rooms have the values of one `unique`, in about 70 bytes for each value.

use std::collections::BTreeMap;

use conflux_core::RoomName;

use crate::tables::ValueDigest;

/// The state from which a room's values were read. A trial reads the awake and the sleeping rooms at different times, so a room may
/// be on both sides for a while.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Awake,
    Asleep,
}

/// One row's value. Among equal values, those that are new to their rooms come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    digest: ValueDigest,
    /// Whether the room has had the value before, under the same rule.
    is_kept: bool,
    /// The number of earlier entries.
    number: u32,
    side: Side,
}

#[derive(Default)]
pub(super) struct ValueLedger {
    entries: BTreeMap<Entry, RoomName>,
    /// The entries of a room with a lower number no longer count. Removing them would need a second map of all values.
    withdrawn: BTreeMap<(RoomName, Side), u32>,
    /// The values that have been duplicates at some time, with their texts.
    suspects: BTreeMap<ValueDigest, String>,
}

impl ValueLedger {
    fn next_number(&self) -> u32 {
        u32::try_from(self.entries.len()).expect("no memory holds that many entries")
    }

    /// Returns the entries of a value that still count.
    fn holders(&self, digest: ValueDigest) -> impl Iterator<Item = (&Entry, &RoomName)> {
        let first = Entry { digest, is_kept: false, number: 0, side: Side::Awake };
        let equal = self.entries.range(first..).take_while(move |(entry, _)| entry.digest == digest);
        equal.filter(|(entry, room)| {
            self.withdrawn.get(&(RoomName::clone(room), entry.side)).is_none_or(|number| entry.number >= *number)
        })
    }

    /// Records the value of one row. `text` describes it for a message.
    pub(super) fn add(
        &mut self,
        (room, side): (&RoomName, Side),
        digest: ValueDigest,
        is_kept: bool,
        text: impl FnOnce() -> String,
    ) {
        let rival = self.holders(digest).find(|(entry, holder)| *holder != room || entry.side == side);
        let is_suspect = rival.is_some_and(|(entry, _)| !(entry.is_kept && is_kept));
        if is_suspect {
            self.suspects.entry(digest).or_insert_with(text);
        }
        let number = self.next_number();
        self.entries.insert(Entry { digest, is_kept, number, side }, room.clone());
    }

    /// Forgets the values that a room has on one side.
    pub(super) fn withdraw(&mut self, room: &RoomName, side: Side) {
        let number = self.next_number();
        self.withdrawn.insert((room.clone(), side), number);
    }

    /// Returns a value that two rows have, and their rooms. A duplicate that has existed before is left out. Each room must be on
    /// one side only.
    pub(super) fn new_duplicate(&self) -> Option<(&str, [&RoomName; 2])> {
        self.suspects.iter().find_map(|(digest, text)| {
            let mut holders = self.holders(*digest);
            let (entry, first) = holders.next()?;
            let (_, second) = holders.next()?;
            (!entry.is_kept).then_some((text.as_str(), [first, second]))
        })
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Random;

    use super::*;

    #[test]
    fn the_ledger_agrees_with_a_list_of_the_latest_values() {
        let rooms = ["a", "b", "c"].map(|name| RoomName::new(name).unwrap());
        let mut random = Random::new(1);
        let mut refusals = 0;
        for _ in 0..2000 {
            let mut ledger = ValueLedger::default();
            let mut latest = BTreeMap::<(RoomName, Side), Vec<(u8, bool)>>::new();
            for _ in 0..6 {
                let room = &rooms[random.below(3) as usize];
                let side = if random.below(2) == 0 { Side::Awake } else { Side::Asleep };
                let count = random.below(3);
                let values = Vec::from_iter((0..count).map(|_| (random.below(6) as u8, random.below(2) == 0)));
                ledger.withdraw(room, side);
                for (value, is_kept) in &values {
                    ledger.add((room, side), [*value; 16], *is_kept, String::new);
                }
                latest.insert((room.clone(), side), values);
            }
            for room in &rooms {
                let side = if random.below(2) == 0 { Side::Awake } else { Side::Asleep };
                ledger.withdraw(room, side);
                latest.remove(&(room.clone(), side));
            }

            let all = Vec::from_iter(latest.into_values().flatten());
            let is_shared = |value: u8| all.iter().filter(|(other, _)| *other == value).count() > 1;
            let has_new_duplicate = all.iter().any(|(value, is_kept)| !is_kept && is_shared(*value));
            assert_eq!(ledger.new_duplicate().is_some(), has_new_duplicate, "{all:?}");
            refusals += u32::from(has_new_duplicate);
        }
        assert!((50..1950).contains(&refusals), "{refusals}");
    }
}
