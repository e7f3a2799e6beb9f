//! The cache of fetched data, and the claims that decide which node fetches next. Part of the replicated state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::facts::Found;
use crate::key::Key;
use crate::moment::{Moment, milliseconds};

/// How long a claim is exclusive. After that, another node may fetch the same key.
const CLAIM_MS: u64 = 30_000;

/// How long no node retries after a failure.
const RETRY_MS: u64 = 10_000;

/// The approximate size limit in bytes. The least recently changed entries are evicted first.
const WEIGHT_MAX: usize = 64 << 20;

/// The approximate overhead of an entry, in bytes.
const ENTRY_WEIGHT: usize = 200;

/// The cluster-wide limit on download-count requests per `DOWNLOAD_WINDOW`. One request per second reportedly gets a
/// site banned.
const DOWNLOAD_REQUESTS_MAX: usize = 3;
pub(crate) const DOWNLOAD_WINDOW: Duration = Duration::from_secs(6);

/// The name of the entry that blocks all searches. It is not a [`Key`], so its pause does not block packages.
pub(crate) const SEARCH_PAUSE: &str = "pause:search";

/// The failure of a key whose known data the server has denied.
pub(crate) const DENIAL: &str = "its answer contradicts an earlier one";

/// The state of one key: being fetched, fetched or failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// `None` until a fetch has succeeded.
    pub(crate) found: Option<Found>,
    pub(crate) fetched_ms: u64,
    /// Why the last fetch failed, if it did.
    pub(crate) failure: Option<String>,
    /// Since when every fetch has ended in a [`DENIAL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) denied_since_ms: Option<u64>,
    /// The index of the last claim.
    claim: u64,
    /// No other node fetches the key before this time, in the cluster's elapsed time.
    blocked_until_ms: u64,
    /// The time of the last change.
    pub(crate) changed_ms: u64,
    weight: usize,
}

impl Entry {
    pub(crate) fn is_younger_than(&self, age: Duration, now: Moment) -> bool {
        let is_young = now.time_ms.saturating_sub(self.fetched_ms) < milliseconds(age);
        match &self.found {
            None => false,
            // Downloads are counted daily, so yesterday's are the newest available.
            Some(Found::Downloads(counted)) => {
                is_young || (counted.last_day + 1 >= now.day() && !counted.is_provisional)
            }
            Some(Found::CountedUntil(day)) => is_young || day + 1 >= now.day(),
            Some(_) => is_young,
        }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Cache {
    /// The entries, by the string form of their [`Key`].
    entries: OrdMap<String, Arc<Entry>>,
    /// The keys, ordered by the time of their last change.
    by_age: OrdSet<(u64, String)>,
    weight: usize,
    /// When the pauses for the registry and for the downloads server end, in the cluster's elapsed time.
    paused_until_ms: [u64; 2],
}

impl Cache {
    pub(crate) fn get(&self, key: &Key) -> Option<&Entry> {
        self.entries.get(&key.to_string()).map(|entry| &**entry)
    }

    /// Iterates over all package entries.
    pub(crate) fn packages(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.range("package:".to_owned().."package;".to_owned());
        entries.map(|(_, entry)| &**entry)
    }

    /// Returns whether the key is stale or missing, and not blocked by a claim, a failure or a pause.
    pub(crate) fn may_fetch(&self, key: &Key, now: Moment) -> bool {
        let is_due =
            |entry: &Entry| now.elapsed_ms >= entry.blocked_until_ms && !entry.is_younger_than(key.age_max(), now);
        self.pause_left(key, now) == 0 && self.get(key).is_none_or(is_due)
    }

    /// Returns the seconds left of the pause that the key's server requested.
    pub(crate) fn pause_left(&self, key: &Key, now: Moment) -> u64 {
        let of_search = self.entries.get(SEARCH_PAUSE).filter(|_| key.is_search()).map_or(0, |it| it.blocked_until_ms);
        self.paused_until_ms[usize::from(key.is_downloads())]
            .max(of_search)
            .saturating_sub(now.elapsed_ms)
            .div_ceil(1000)
    }

    /// Returns whether another download-count request may start. Each request has its own claim.
    pub(crate) fn may_count(&self, now: Moment) -> bool {
        let is_recent = |(changed_ms, _): &&(u64, String)| changed_ms + milliseconds(DOWNLOAD_WINDOW) > now.time_ms;
        let recent = self.by_age.iter().rev().take_while(is_recent).filter(|(_, key)| key.starts_with("downloads:"));
        recent.filter_map(|(_, key)| Some(self.entries.get(key)?.claim)).collect::<BTreeSet<_>>().len()
            < DOWNLOAD_REQUESTS_MAX
    }

    /// Returns whether a page can stop waiting for the key: it is fresh enough, has just failed, or its server is
    /// paused.
    pub(crate) fn is_settled(&self, key: &Key, now: Moment) -> bool {
        let is_known = |entry: &Entry| {
            let is_tried = entry.failure.is_some() && now.elapsed_ms < entry.blocked_until_ms;
            is_tried || entry.is_younger_than(key.shown_age_max(), now)
        };
        self.get(key).is_some_and(is_known) || self.pause_left(key, now) > 0
    }

    /// Returns whether the result of this claim is still needed. A slow node may still finish before the one that took
    /// over.
    pub(crate) fn is_wanted(&self, claim: u64, key: &str) -> bool {
        self.entries.get(key).is_some_and(|entry| claim <= entry.claim && entry.blocked_until_ms > 0)
    }

    pub(crate) fn claim(&mut self, key: &str, claim: u64, now: Moment) {
        self.change(key, now, |entry| {
            entry.claim = claim;
            entry.blocked_until_ms = now.elapsed_ms + CLAIM_MS;
            // Without data to show, visitors should wait for this attempt.
            if entry.found.is_none() {
                entry.failure = None;
            }
        });
    }

    /// Stores a fetch result. `None` means that the data is unchanged.
    pub(crate) fn keep(&mut self, key: &str, found: Option<&Found>, now: Moment) {
        self.change(key, now, |entry| {
            if let Some(found) = found {
                entry.found = Some(found.clone());
            }
            entry.fetched_ms = now.time_ms;
            entry.blocked_until_ms = 0;
            entry.denied_since_ms = None;
            entry.failure = None;
        });
    }

    /// Records a failure. `pause_ms` is the pause that the server requested.
    pub(crate) fn fail(&mut self, keys: &[String], why: &str, pause_ms: u64, now: Moment) {
        for key in keys {
            if let Ok(key) = key.parse::<Key>() {
                let paused = &mut self.paused_until_ms[usize::from(key.is_downloads())];
                *paused = (*paused).max(now.elapsed_ms + pause_ms);
            }
            self.change(key, now, |entry| {
                entry.failure = Some(why.to_owned());
                entry.denied_since_ms = (why == DENIAL).then(|| entry.denied_since_ms.unwrap_or(now.time_ms));
                entry.blocked_until_ms = now.elapsed_ms + RETRY_MS.max(pause_ms);
            });
        }
    }

    fn change(&mut self, key: &str, now: Moment, change: impl FnOnce(&mut Entry)) {
        let mut entry = self.entries.remove(key).unwrap_or_default();
        self.by_age.remove(&(entry.changed_ms, key.to_owned()));
        self.weight -= entry.weight;
        let changed = Arc::make_mut(&mut entry);
        change(changed);
        changed.changed_ms = now.time_ms;
        changed.weight = ENTRY_WEIGHT + 2 * key.len() + changed.found.as_ref().map_or(0, Found::weight);
        self.weight += changed.weight;
        self.by_age.insert((now.time_ms, key.to_owned()));
        self.entries.insert(key.to_owned(), entry);
        while self.weight > WEIGHT_MAX
            && let Some((_, oldest)) = self.by_age.remove_min()
        {
            self.weight -= self.entries.remove(&oldest).map_or(0, |entry| entry.weight);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::downloads::Downloads;
    use crate::facts::Package;

    fn now(seconds: u64) -> Moment {
        Moment::new(1_700_000_000_000 + 1000 * seconds, Duration::from_secs(seconds))
    }

    fn package(bytes: usize) -> Found {
        Found::Package(Arc::new(Package { readme: Some("x".repeat(bytes)), ..Package::default() }))
    }

    #[test]
    fn a_fetch_claim_is_exclusive_until_it_expires() {
        let key = Key::Package("react".into());
        let name = "package:react";
        let mut cache = Cache::default();
        assert!(cache.may_fetch(&key, now(0)));
        cache.claim(name, 7, now(0));
        assert!(!cache.may_fetch(&key, now(29)) && !cache.is_settled(&key, now(29)) && cache.may_fetch(&key, now(30)));
        cache.claim(name, 9, now(30));
        // The first claim finishes after all, so the second is no longer needed.
        assert!(cache.is_wanted(7, name) && cache.is_wanted(9, name));
        cache.keep(name, Some(&package(1)), now(31));
        assert!(!cache.is_wanted(9, name) && cache.is_settled(&key, now(31)));
        assert!(!cache.may_fetch(&key, now(600)) && cache.may_fetch(&key, now(631)));
        // Stale data is shown while it is refreshed.
        assert!(cache.is_settled(&key, now(631)));
    }

    #[test]
    fn a_failure_is_cached_and_pauses_one_server() {
        let key = Key::Downloads("react".into());
        let name = "downloads:react".to_owned();
        let mut cache = Cache::default();
        cache.claim(&name, 1, now(0));
        cache.fail(std::slice::from_ref(&name), "it is busy", 30_000, now(0));
        assert!(cache.is_settled(&key, now(29)) && !cache.may_fetch(&key, now(29)));
        let other = Key::Downloads("redux".into());
        assert_eq!((cache.may_fetch(&other, now(1)), cache.pause_left(&other, now(1))), (false, 29));
        assert!(cache.may_fetch(&Key::Package("redux".into()), now(1)));
        assert!(cache.may_fetch(&key, now(30)));
        // A new visitor waits for the next attempt instead of seeing the old failure.
        cache.claim(&name, 2, now(30));
        assert!(!cache.is_settled(&key, now(30)));
    }

    #[test]
    fn downloads_stay_fresh_until_the_next_daily_count() {
        let key = Key::Downloads("react".into());
        let moment = |hours: u64| Moment::new((20_000 * 24 + hours) * 3_600_000, Duration::from_secs(hours * 3_600));
        let counted = |last_day: u32| {
            let mut cache = Cache::default();
            let found = Found::Downloads(Arc::new(Downloads::new(last_day, vec![1])));
            cache.keep("downloads:react", Some(&found), moment(1));
            cache
        };
        let yesterday = counted(19_999);
        let before = counted(19_998);
        assert!(yesterday.is_settled(&key, moment(23)) && !yesterday.may_fetch(&key, moment(23)));
        // The next day the counts are stale, and the first visitor waits for new ones.
        assert!(!yesterday.is_settled(&key, moment(32)) && yesterday.may_fetch(&key, moment(32)));
        assert!(before.is_settled(&key, moment(1)) && !before.is_settled(&key, moment(2)));
    }

    #[test]
    fn the_oldest_fetch_is_evicted_first() {
        let mut cache = Cache::default();
        for n in 0..100 {
            cache.keep(&format!("package:{n}"), Some(&package(1 << 20)), now(n));
        }
        assert!(cache.weight <= WEIGHT_MAX);
        assert!(cache.get(&Key::Package("99".into())).is_some() && cache.get(&Key::Package("0".into())).is_none());
        assert_eq!(cache.entries.len(), cache.by_age.len());
        assert_eq!(cache.entries.values().map(|entry| entry.weight).sum::<usize>(), cache.weight);
    }
}
