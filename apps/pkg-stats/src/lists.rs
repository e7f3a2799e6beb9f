//! Watch lists of packages, each under a secret name. Part of the replicated state.

use std::sync::Arc;

use conflux::Reject;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::week::Week;

const LISTS_MAX: usize = 100_000;

const WATCHED_MAX: usize = 200;

/// The approximate size limit for all lists, in bytes.
const WEIGHT_MAX: usize = 64 << 20;

/// The approximate overhead of a package name, in bytes.
const NAME_WEIGHT: usize = 100;

/// The maximum number of new lists per day, so that an attacker would need weeks to use them all up.
const NEW_MAX: u64 = 5_000;

/// A list that was not viewed for this many days may be evicted for a new one.
const UNUSED_DAYS: u32 = 30;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct List {
    packages: Vec<String>,
    /// The last day on which the list was viewed or changed.
    used_day: u32,
}

impl List {
    fn weight(&self) -> usize {
        self.packages.iter().map(|name| NAME_WEIGHT + name.len()).sum()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Lists {
    /// The non-empty lists, by name.
    lists: OrdMap<String, Arc<List>>,
    weight: usize,
    new: Week,
}

impl Lists {
    /// Returns the packages of a list. An unknown list is empty.
    pub(crate) fn get(&self, name: &str) -> &[String] {
        self.lists.get(name).map_or(&[], |list| &list.packages)
    }

    /// Iterates over the packages of all lists. A package can occur several times.
    pub(crate) fn watched(&self) -> impl Iterator<Item = &String> {
        self.lists.values().flat_map(|list| &list.packages)
    }

    /// Returns the list to evict for a new one, if any has been unused for long enough.
    fn unused(&self, today: u32) -> Option<String> {
        let (name, oldest) = self.lists.iter().min_by_key(|(_, list)| list.used_day)?;
        (oldest.used_day + UNUSED_DAYS < today).then(|| name.clone())
    }

    /// Returns whether the package should be added, which is `false` if it is already on the list.
    ///
    /// # Errors
    /// Rejects the package if a limit has been reached.
    pub(crate) fn may_watch(&self, name: &str, package: &str, today: u32) -> Result<bool, Reject> {
        let packages = self.get(name);
        if packages.iter().any(|other| other == package) {
            return Ok(false);
        }
        if packages.len() >= WATCHED_MAX {
            return Err(format!("a list has at most {WATCHED_MAX} packages: remove one first").into());
        }
        let is_new = packages.is_empty();
        let is_full = is_new && self.lists.len() >= LISTS_MAX && self.unused(today).is_none();
        if is_full || self.weight >= WEIGHT_MAX {
            return Err("this site has no room for more watched packages".into());
        }
        if is_new && self.new.on(today) >= NEW_MAX {
            return Err("too many lists were created today: try again tomorrow".into());
        }
        Ok(true)
    }

    pub(crate) fn watch(&mut self, name: &str, package: &str, today: u32) {
        if !self.lists.contains_key(name) {
            self.new.add(today, 1);
            if self.lists.len() >= LISTS_MAX
                && let Some(unused) = self.unused(today)
            {
                self.change(&unused, today, |packages| packages.clear());
            }
        }
        self.change(name, today, |packages| packages.push(package.to_owned()));
    }

    pub(crate) fn unwatch(&mut self, name: &str, package: &str, today: u32) {
        self.change(name, today, |packages| packages.retain(|other| other != package));
    }

    /// Returns whether the list exists and has not been used today.
    pub(crate) fn is_unused_today(&self, name: &str, today: u32) -> bool {
        self.lists.get(name).is_some_and(|list| list.used_day < today)
    }

    /// Records that a list was viewed.
    pub(crate) fn note_use(&mut self, name: &str, today: u32) {
        self.change(name, today, |_| {});
    }

    fn change(&mut self, name: &str, today: u32, change: impl FnOnce(&mut Vec<String>)) {
        let mut list = self.lists.remove(name).unwrap_or_default();
        self.weight -= list.weight();
        let changed = Arc::make_mut(&mut list);
        change(&mut changed.packages);
        changed.used_day = today;
        if !list.packages.is_empty() {
            self.weight += list.weight();
            self.lists.insert(name.to_owned(), list);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_bounded_and_removed_when_empty() {
        let mut lists = Lists::default();
        for n in 0..WATCHED_MAX {
            assert_eq!(lists.may_watch("secret", &n.to_string(), 1), Ok(true));
            lists.watch("secret", &n.to_string(), 1);
        }
        assert_eq!(lists.may_watch("secret", "0", 1), Ok(false));
        assert!(lists.may_watch("secret", "more", 1).is_err());
        for n in 0..WATCHED_MAX {
            lists.unwatch("secret", &n.to_string(), 1);
        }
        assert_eq!((lists.lists.len(), lists.weight), (0, 0));
    }

    #[test]
    fn new_lists_are_limited_per_day() {
        let mut lists = Lists::default();
        for n in 0..NEW_MAX {
            assert_eq!(lists.may_watch(&n.to_string(), "react", 1), Ok(true));
            lists.watch(&n.to_string(), "react", 1);
        }
        assert!(lists.may_watch("other", "react", 1).is_err());
        assert_eq!(lists.may_watch("other", "react", 2), Ok(true));
        assert_eq!(lists.may_watch("0", "redux", 1), Ok(true));
    }

    #[test]
    fn an_unused_list_is_evicted_for_space() {
        let mut lists = Lists::default();
        for n in 0..LISTS_MAX {
            lists.watch(&n.to_string(), "react", 1);
        }
        lists.note_use("0", 20);
        assert!(lists.may_watch("new", "react", 31).is_err());
        assert_eq!(lists.may_watch("new", "react", 32), Ok(true));
        lists.watch("new", "react", 32);
        assert_eq!((lists.lists.len(), lists.get("1"), lists.get("0").len()), (LISTS_MAX, &[][..], 1));
    }
}
