//! Keeps the packages of the home page, the feeds and the watch lists current without a visitor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use conflux::Role;
use tokio::time::sleep;

use super::app::App;
use super::lookup::keys_of;
use crate::fetcher::Urgency;
use crate::key::Key;
use crate::moment::milliseconds;

const ROUND_INTERVAL: Duration = Duration::from_secs(60);

/// How often a node checks whether it has become the leader.
const ROLE_INTERVAL: Duration = Duration::from_secs(1);

/// The most keys that one round fetches from each server. With more packages, each is refreshed less often.
const ROUND_KEYS_MAX: usize = 100;

/// The time between two fetches of a package that is watched or on the home page.
const LISTED_INTERVAL: Duration = Duration::from_hours(1);

/// The same for the other cached packages. One of them may have the newest release.
const OTHER_INTERVAL: Duration = Duration::from_hours(6);

/// The time between two attempts for a key whose fetch has failed.
const RETRY_INTERVAL: Duration = Duration::from_mins(2);

impl App {
    /// Fetches download counts and, on the leader, refreshes stale data. Never returns.
    pub(crate) async fn keep_current(self: Arc<Self>) {
        let rounds = async {
            loop {
                while self.node.status().role != Role::Leader {
                    sleep(ROLE_INTERVAL).await;
                }
                self.fetcher.begin_as(&self.due_keys(), Urgency::Background);
                sleep(ROUND_INTERVAL).await;
            }
        };
        tokio::join!(self.fetcher.fetch_downloads(), rounds);
    }

    /// Returns the keys of the next round, listed packages first, and then in the order in which they became due.
    fn due_keys(&self) -> Vec<Key> {
        let lookup = self.lookup();
        let featured = self.featured();
        let listed = featured.popular.iter().chain(&featured.newest).chain(lookup.state.lists.watched());
        let mut intervals: BTreeMap<&String, Duration> =
            featured.all.iter().map(|name| (name, OTHER_INTERVAL)).collect();
        intervals.extend(listed.map(|name| (name, LISTED_INTERVAL)));

        let cache = &lookup.state.cache;
        let mut due = Vec::new();
        for (name, interval) in intervals {
            for key in keys_of([name]) {
                let due_ms = cache.get(&key).map_or(0, |entry| {
                    entry.changed_ms + milliseconds(if entry.failure.is_some() { RETRY_INTERVAL } else { interval })
                });
                if due_ms <= lookup.now.time_ms && cache.may_fetch(&key, lookup.now) {
                    due.push((interval, due_ms, key));
                }
            }
        }
        due.sort_unstable();
        let (mut downloads, mut packages): (Vec<Key>, Vec<Key>) =
            due.into_iter().map(|(.., key)| key).partition(Key::is_downloads);
        downloads.truncate(ROUND_KEYS_MAX);
        packages.truncate(ROUND_KEYS_MAX);
        [downloads, packages].concat()
    }
}
