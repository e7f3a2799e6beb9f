//! Browser stores show the cluster's states, and their calls take effect in the order in which they were made.

use super::broken::{Broken, Log};
use super::history::differs;
use crate::chaos::record::{Record, STORES};

const SHOWS: &str = "a store shows the cluster's state";
const ORDER: &str = "the calls of a store take effect in order";

pub(super) fn check(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let stores = &record.stores;
    let mut broken = Vec::from_iter(stores.broken.iter().map(|what| Broken::new(SHOWS, "a store", "no fault", what)));
    broken.extend(stores.shown.iter().filter_map(|(index, sum)| differs(SHOWS, "a shown state", log, *index, sum)));
    for edition in stores.last_editions.iter().filter(|edition| **edition != record.upgrades) {
        broken.push(Broken::new(SHOWS, "the edition in the last state", record.upgrades, edition));
    }
    for caller in STORES {
        let own = || log.iter().filter(|entry| entry.tag.caller == caller);
        for (earlier, later) in own().zip(own().skip(1)).filter(|(earlier, later)| earlier.tag >= later.tag) {
            broken.push(Broken::new(ORDER, format!("the entry after {earlier}"), "a later call", later));
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::record::{Entry, Sum, Tag};

    fn entries(numbers: [u64; 2]) -> Vec<Entry> {
        (0..).zip(numbers).map(|(seen, number)| Entry { tag: Tag { caller: STORES[0], number }, seen }).collect()
    }

    #[test]
    fn reordered_calls_and_foreign_states_are_found() {
        let mut record = Record::default();
        record.stores.shown.push((2, Sum::of(0, &entries([1, 2]))));
        assert_eq!(check(&record, &entries([1, 2])), []);
        let promises: Vec<_> = check(&record, &entries([2, 1])).iter().map(|broken| broken.promise).collect();
        assert_eq!(promises, [SHOWS, ORDER]);
        record.upgrades = 1;
        record.stores.last_editions = vec![0];
        assert_eq!(check(&record, &entries([1, 2])).len(), 1);
    }
}
