//! Fetches the data that pages need, once for the whole cluster regardless of how many visitors wait for it.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::{Done, Node};
use futures_util::stream::{self, StreamExt};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::cache::{DENIAL, DOWNLOAD_WINDOW, Entry};
use crate::facts::Found;
use crate::key::Key;
use crate::moment::{Moment, milliseconds};
use crate::registry::{Calendar, DOWNLOADS_MAX, Fetched, Registry, Trouble};
use crate::site::{Action, Method, Site};

/// How long a page waits for essential data.
const PATIENCE: Duration = Duration::from_secs(8);

/// How long a page waits for optional data.
const SHORT_PATIENCE: Duration = Duration::from_millis(1_500);

/// How long a page waits for the cluster to have a quorum and a leader.
const ELECTION: Duration = Duration::from_secs(3);

/// How often a waiting page checks whether another node has given up its fetch.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of concurrent requests for one page.
const REQUESTS_MAX: usize = 4;

/// The maximum number of packages queued for download counts. Those of the oldest pages are dropped.
const WAITING_MAX: usize = 2_000;

/// How often a node checks whether the cluster may ask for downloads again.
const TURN_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Fetcher {
    node: Node<Site>,
    registry: Registry,
    /// The keys that this node is fetching or about to fetch.
    here: Mutex<HashSet<Key>>,
    /// The packages queued for download counts, those of the latest page first.
    uncounted: Mutex<VecDeque<String>>,
    has_uncounted: Notify,
    outages: Mutex<Outages>,
}

/// For each server, why this node's last request failed, if it did.
#[derive(Clone, Default)]
pub(crate) struct Outages([Option<String>; 2]);

impl Outages {
    pub(crate) fn of(&self, key: &Key) -> Option<&str> {
        self.0[usize::from(key.is_downloads())].as_deref()
    }
}

/// Decides the place of a request for downloads in the queue.
#[derive(Clone, Copy)]
pub(crate) enum Urgency {
    Visitor,
    Background,
}

/// The result of one request.
enum Brought {
    Found(Vec<(Key, Found)>),
    Unchanged,
}

/// Returns whether the known data must stay, although the server now answers `found`.
///
/// A package can be removed, and counts can be corrected. A denial is therefore believed when it has lasted.
fn is_doubtful(key: &Key, entry: &Entry, found: &Found, now: Moment) -> bool {
    let is_denial = entry.found.as_ref().is_some_and(|known| found.denies(known));
    let doubt = Duration::from_hours(if key.is_downloads() { 14 * 24 } else { 24 });
    let has_lasted = entry.denied_since_ms.is_some_and(|since_ms| since_ms + milliseconds(doubt) < now.time_ms);
    is_denial && !has_lasted
}

impl Fetcher {
    pub(crate) fn new(node: Node<Site>, registry: Registry) -> Fetcher {
        let (here, uncounted, has_uncounted, outages) = Default::default();
        Fetcher { node, registry, here, uncounted, has_uncounted, outages }
    }

    pub(crate) fn outages(&self) -> MutexGuard<'_, Outages> {
        self.outages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn now(&self) -> Moment {
        Moment::new(self.node.agreed_time_ms(), self.node.elapsed())
    }

    /// Returns whether the cluster has a quorum and a leader, which fetching requires.
    pub(crate) fn has_quorum(&self) -> bool {
        let status = self.node.status();
        status.has_quorum && status.leader.is_some()
    }

    /// Waits until the state has all `keys`, or for a timeout. Slightly stale data is refreshed in the background.
    pub(crate) async fn get(self: &Arc<Self>, keys: &[Key]) {
        self.get_within(keys, PATIENCE).await
    }

    /// Like [`get`](Self::get), with a shorter timeout for optional data.
    pub(crate) async fn get_soon(self: &Arc<Self>, keys: &[Key]) {
        self.get_within(keys, SHORT_PATIENCE).await
    }

    async fn get_within(self: &Arc<Self>, keys: &[Key], patience: Duration) {
        let until = Instant::now() + patience;
        let mut states = self.node.watch_state();
        loop {
            self.begin(keys);
            let look = async {
                while let Some(state) = states.next().await {
                    let now = self.now();
                    if keys.iter().all(|key| state.cache.is_settled(key, now)) {
                        return;
                    }
                }
            };
            let left = until.saturating_duration_since(Instant::now());
            if left + ELECTION < patience && !self.has_quorum() {
                return;
            }
            if timeout(left.min(LOOK_INTERVAL), look).await.is_ok() || left <= LOOK_INTERVAL {
                return;
            }
        }
    }

    fn here(&self) -> MutexGuard<'_, HashSet<Key>> {
        self.here.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts fetching the keys that are missing or stale, unless they are already being fetched.
    pub(crate) fn begin(self: &Arc<Self>, keys: &[Key]) {
        self.begin_as(keys, Urgency::Visitor);
    }

    pub(crate) fn begin_as(self: &Arc<Self>, keys: &[Key], urgency: Urgency) {
        let state = self.node.state();
        let now = self.now();
        let wanted = keys.iter().filter(|key| state.cache.may_fetch(key, now)).cloned();
        let (downloads, mut wanted): (Vec<Key>, Vec<Key>) = wanted.partition(Key::is_downloads);
        self.want_downloads(names(&downloads), urgency);
        wanted.retain(|key| self.here().insert(key.clone()));
        if wanted.is_empty() {
            return;
        }
        let fetcher = self.clone();
        // Use a separate task: this visitor may leave while others wait for the same data.
        tokio::spawn(async move {
            stream::iter(wanted).for_each_concurrent(REQUESTS_MAX, |key| fetcher.fetch(vec![key])).await;
        });
    }

    fn uncounted(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.uncounted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn want_downloads(&self, mut names: Vec<String>, urgency: Urgency) {
        if names.is_empty() {
            return;
        }
        // Put unscoped names first, because one request can cover many of them.
        names.sort_by_key(|name| name.starts_with('@'));
        let mut waiting = self.uncounted();
        let mut seen = HashSet::new();
        let earlier = Vec::from(std::mem::take(&mut *waiting));
        let all = match urgency {
            Urgency::Visitor => [names, earlier],
            Urgency::Background => [earlier, names],
        };
        *waiting = all.into_iter().flatten().filter(|name| seen.insert(name.clone())).take(WAITING_MAX).collect();
        self.has_uncounted.notify_one();
    }

    /// Fetches the queued download counts, one request at a time, within the cluster's rate limit. Never returns.
    pub(crate) async fn fetch_downloads(&self) {
        loop {
            let part = self.next_downloads();
            if part.is_empty() {
                self.has_uncounted.notified().await;
                continue;
            }
            let state = self.node.state();
            let now = self.now();
            // The last counted day is fetched first. If it came later, it could include a day that the counts lack.
            let is_dated = state.cache.is_settled(&Key::CountedUntil, now);
            let part = if is_dated { part } else { vec![Key::CountedUntil] };
            if state.cache.may_count(now) && state.cache.may_fetch(&part[0], now) {
                self.fetch(part).await;
            }
            sleep(TURN_INTERVAL).await;
        }
    }

    /// Returns the keys of the next request for downloads.
    fn next_downloads(&self) -> Vec<Key> {
        let state = self.node.state();
        let now = self.now();
        let mut waiting = self.uncounted();
        waiting.retain(|name| state.cache.may_fetch(&Key::Downloads(name.clone()), now));
        let is_alone = waiting.front().is_some_and(|name| name.starts_with('@'));
        let part = waiting.iter().filter(|name| is_alone || !name.starts_with('@'));
        part.take(if is_alone { 1 } else { DOWNLOADS_MAX }).cloned().map(Key::Downloads).collect()
    }

    /// Fetches downloads. If the server refuses the request because of one name, it finds that name by halving the list.
    async fn counted(&self, names: &[String]) -> Result<Vec<(String, Found)>, Trouble> {
        let counted_until = match self.known(&Key::CountedUntil) {
            Some(Found::CountedUntil(day)) => Some(day),
            _ => None,
        };
        let calendar = Calendar { today: self.now().day(), counted_until };
        match self.registry.downloads(names, calendar).await {
            Err(trouble) if trouble.is_refusal && names.len() > 1 => {}
            answer => return answer,
        }
        let mut counted = Vec::new();
        let mut refused = names;
        while refused.len() > 1 {
            let (first, second) = refused.split_at(refused.len() / 2);
            refused = &[];
            for half in [first, second] {
                sleep(DOWNLOAD_WINDOW / 3).await;
                match self.registry.downloads(half, calendar).await {
                    Ok(more) => counted.extend(more),
                    Err(trouble) if trouble.is_refusal && refused.is_empty() => refused = half,
                    // The server refuses more than one name, or has another problem.
                    Err(trouble) => return Err(trouble),
                }
            }
        }
        counted.extend(refused.iter().map(|name| (name.clone(), Found::Nothing)));
        Ok(counted)
    }

    /// Claims the keys, fetches those granted in one request, and stores the result in the cluster.
    async fn fetch(&self, part: Vec<Key>) {
        let claimed = self.node.perform(Method::Claim(part.iter().map(Key::to_string).collect())).await;
        if let Ok(Done { index, action: Some(action) }) = claimed
            && let Action::Claimed(keys) = &*action
        {
            self.bring(index.0, keys).await;
        }
        let mut here = self.here();
        for key in &part {
            here.remove(key);
        }
    }

    async fn bring(&self, claim: u64, keys: &[String]) {
        let part: Vec<Key> = keys.iter().filter_map(|key| key.parse().ok()).collect();
        let failed = |keys: Vec<String>, Trouble { why, pause, .. }| Method::Fail {
            claim,
            keys,
            why,
            pause_ms: milliseconds(pause),
        };
        let brought = self.brought(&part).await;
        self.note_outage(&part[0], brought.as_ref().err());
        let mut calls = Vec::new();
        match brought {
            Ok(Brought::Found(found)) => {
                let state = self.node.state();
                let (doubted, kept): (Vec<_>, Vec<_>) = found.into_iter().partition(|(key, found)| {
                    state.cache.get(key).is_some_and(|entry| is_doubtful(key, entry, found, self.now()))
                });
                calls.push(Method::Keep {
                    claim,
                    found: kept.into_iter().map(|(key, found)| (key.to_string(), found)).collect(),
                });
                if !doubted.is_empty() {
                    calls.push(failed(
                        doubted.iter().map(|(key, _)| key.to_string()).collect(),
                        DENIAL.to_owned().into(),
                    ));
                }
            }
            Ok(Brought::Unchanged) => calls.push(Method::Confirm { claim, keys: keys.to_vec() }),
            Err(trouble) => calls.push(failed(keys.to_vec(), trouble)),
        }
        for call in calls {
            if let Err(error) = self.node.perform(call).await {
                eprintln!("pkg-stats: fetched {} but could not store it: {error}", part[0]);
                // Record a failure so that waiting pages stop waiting.
                let trouble = "its response could not be stored".to_owned().into();
                let _ = self.node.perform(failed(keys.to_vec(), trouble)).await;
            }
        }
    }

    /// Records whether the key's server works, and logs when that changes.
    fn note_outage(&self, key: &Key, trouble: Option<&Trouble>) {
        let why = trouble.map(|trouble| trouble.why.clone());
        let before = std::mem::replace(&mut self.outages().0[usize::from(key.is_downloads())], why);
        match (before, trouble) {
            (None, Some(trouble)) => {
                eprintln!("pkg-stats: cannot use {}: {}", key.server(), trouble.why)
            }
            (Some(_), None) => eprintln!("pkg-stats: {} is responding again", key.server()),
            _ => {}
        }
    }

    async fn brought(&self, part: &[Key]) -> Result<Brought, Trouble> {
        let registry = &self.registry;
        let key = &part[0];
        let fetched = match key {
            Key::Package(name) => registry.package(name, None, self.etag(key)).await?,
            Key::Release { name, wanted } => registry.package(name, Some(wanted), self.etag(key)).await?,
            Key::Search { text, from } => Fetched::Found(Found::Results(registry.search(text, *from).await?.into())),
            Key::User(name) => Fetched::Found(Found::Results(registry.user(name).await?.into())),
            Key::CountedUntil => Fetched::Found(registry.counted_until(self.now().day()).await?),
            Key::Downloads(_) => {
                let counted = self.counted(&names(part)).await?;
                return Ok(Brought::Found(
                    counted.into_iter().map(|(name, found)| (Key::Downloads(name), found)).collect(),
                ));
            }
        };
        Ok(match fetched {
            Fetched::Found(found) => Brought::Found(vec![(key.clone(), found)]),
            Fetched::Nothing => Brought::Found(vec![(key.clone(), Found::Nothing)]),
            Fetched::Unchanged => Brought::Unchanged,
        })
    }

    fn known(&self, key: &Key) -> Option<Found> {
        self.node.state().cache.get(key)?.found.clone()
    }

    /// Returns the ETag of the cached package, if any.
    fn etag(&self, key: &Key) -> Option<String> {
        match self.known(key)? {
            Found::Package(package) => package.etag.clone(),
            _ => None,
        }
    }
}

/// Returns the packages whose downloads these keys name.
fn names(keys: &[Key]) -> Vec<String> {
    keys.iter().filter_map(|key| if let Key::Downloads(name) = key { Some(name.clone()) } else { None }).collect()
}
