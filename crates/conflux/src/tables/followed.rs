//! The pages and outboxes whose last calls the writer keeps beside the state of the tables.

use crate::base::lookup::{Lookup, trim};

#[derive(Default)]
struct FollowedEntry {
    connections: usize,
    /// The number of the last call that the latest capture includes.
    last: Option<u64>,
}

#[derive(Default)]
pub(crate) struct FollowedPages {
    by_key: Lookup<u128, FollowedEntry>,
    /// The keys that have been added since the latest capture.
    added: Vec<u128>,
}

impl FollowedPages {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(super) fn add(&mut self, key: u128) {
        let entry = self.by_key.entry(key).or_default();
        entry.connections += 1;
        if entry.connections == 1 {
            self.added.push(key);
        }
    }

    pub(super) fn remove(&mut self, key: u128) {
        let entry = self.by_key.get_mut(&key).expect("only a followed page is removed");
        entry.connections -= 1;
        if entry.connections == 0 {
            self.by_key.remove(&key);
            trim(&mut self.by_key);
        }
    }

    pub(super) fn last_of(&self, key: u128) -> Option<u64> {
        self.by_key.get(&key)?.last
    }

    /// Looks up the last calls of the added pages, and of those that have `called` since the latest capture. If those are not
    /// known, it looks up all pages.
    pub(crate) fn update(&mut self, called: Option<impl Iterator<Item = u128>>, last_of: impl Fn(u128) -> Option<u64>) {
        let added = std::mem::take(&mut self.added);
        let Some(called) = called else {
            return self.by_key.iter_mut().for_each(|(key, entry)| entry.last = last_of(*key));
        };
        for key in called.chain(added) {
            if let Some(entry) = self.by_key.get_mut(&key) {
                entry.last = last_of(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn an_update_looks_up_only_new_pages_and_those_that_have_called() {
        let mut pages = FollowedPages::default();
        let update = |pages: &mut FollowedPages, called: Option<&[u128]>, last: u64| {
            let asked = RefCell::new(Vec::new());
            pages.update(called.map(|keys| keys.iter().copied()), |key| {
                asked.borrow_mut().push(key);
                Some(last)
            });
            asked.into_inner().len()
        };
        (0..100).for_each(|key| pages.add(key));
        assert_eq!(update(&mut pages, Some(&[]), 1), 100);
        assert_eq!(update(&mut pages, Some(&[7, 500]), 2), 1);
        assert_eq!([6, 7, 500].map(|key| pages.last_of(key)), [Some(1), Some(2), None]);
        assert_eq!(update(&mut pages, None, 3), 100);

        pages.add(7);
        (0..100).for_each(|key| pages.remove(key));
        assert_eq!(pages.last_of(7), Some(3));
        pages.remove(7);
        assert!(pages.is_empty());
    }
}
