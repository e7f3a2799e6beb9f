//! Fetches the data that pages need, once for the whole cluster regardless of how many visitors wait for it.

use std::collections::{HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use conflux::{Done, Node, Snapshot};
use futures_util::stream::{self, StreamExt};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::cache::DOWNLOAD_WINDOW;
use crate::facts::{Downloads, Found, Results};
use crate::key::Key;
use crate::moment::Moment;
use crate::registry::{DOWNLOADS_MAX, Fetched, Registry, Trouble};
use crate::site::{Action, Method, Site, State};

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
    /// Whether the last request failed.
    is_in_trouble: AtomicBool,
}

/// The result of one request.
enum Brought {
    Kept(Vec<(String, Found)>),
    Confirmed,
}

impl Fetcher {
    pub(crate) fn new(node: Node<Site>, registry: Registry) -> Fetcher {
        let (here, uncounted, has_uncounted) = Default::default();
        Fetcher { node, registry, here, uncounted, has_uncounted, is_in_trouble: AtomicBool::new(false) }
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn now(&self) -> Moment {
        let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Moment::new(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), self.node.elapsed())
    }

    /// Returns whether the cluster has a quorum and a leader, which fetching requires.
    pub(crate) fn has_quorum(&self) -> bool {
        let status = self.node.status();
        status.has_quorum && status.leader.is_some()
    }

    /// Returns the state once it has all `keys`, or on timeout. Slightly stale data is returned immediately and
    /// refreshed in the background.
    pub(crate) async fn get(self: &Arc<Self>, keys: &[Key]) -> Snapshot<State> {
        self.get_within(keys, PATIENCE).await
    }

    /// Like [`get`](Self::get), with a shorter timeout for optional data.
    pub(crate) async fn get_soon(self: &Arc<Self>, keys: &[Key]) -> Snapshot<State> {
        self.get_within(keys, SHORT_PATIENCE).await
    }

    async fn get_within(self: &Arc<Self>, keys: &[Key], patience: Duration) -> Snapshot<State> {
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
                return self.node.state();
            }
            if timeout(left.min(LOOK_INTERVAL), look).await.is_ok() || left <= LOOK_INTERVAL {
                return self.node.state();
            }
        }
    }

    fn here(&self) -> MutexGuard<'_, HashSet<Key>> {
        self.here.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts fetching the keys that are missing or stale, unless they are already being fetched.
    pub(crate) fn begin(self: &Arc<Self>, keys: &[Key]) {
        let state = self.node.state();
        let now = self.now();
        let wanted = keys.iter().filter(|key| state.cache.may_fetch(key, now)).cloned();
        let (downloads, mut wanted): (Vec<Key>, Vec<Key>) = wanted.partition(Key::is_downloads);
        self.want_downloads(names(&downloads));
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

    fn want_downloads(&self, mut names: Vec<String>) {
        if names.is_empty() {
            return;
        }
        // Put unscoped names first, because one request can cover many of them.
        names.sort_by_key(|name| name.starts_with('@'));
        let mut waiting = self.uncounted();
        let mut seen = HashSet::new();
        let all = names.into_iter().chain(std::mem::take(&mut *waiting));
        *waiting = all.filter(|name| seen.insert(name.clone())).take(WAITING_MAX).collect();
        self.has_uncounted.notify_one();
    }

    /// Fetches the queued download counts, one request at a time, within the cluster's rate limit. Never returns.
    pub(crate) async fn fetch_downloads(self: Arc<Self>) {
        loop {
            let (part, may_count) = {
                let state = self.node.state();
                let now = self.now();
                let mut waiting = self.uncounted();
                waiting.retain(|name| state.cache.may_fetch(&Key::Downloads(name.clone()), now));
                let is_alone = waiting.front().is_some_and(|name| name.starts_with('@'));
                let part = waiting.iter().filter(|name| is_alone || !name.starts_with('@'));
                let part: Vec<Key> =
                    part.take(if is_alone { 1 } else { DOWNLOADS_MAX }).cloned().map(Key::Downloads).collect();
                (part, state.cache.may_count(now))
            };
            if part.is_empty() {
                self.has_uncounted.notified().await;
                continue;
            }
            if may_count {
                self.fetch(part).await;
            }
            sleep(TURN_INTERVAL).await;
        }
    }

    /// Fetches downloads. If the server refuses the request because of one name, it finds that name by halving the list.
    async fn counted(&self, names: &[String]) -> Result<Vec<(String, Downloads)>, Trouble> {
        match self.registry.downloads(names).await {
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
                match self.registry.downloads(half).await {
                    Ok(more) => counted.extend(more),
                    Err(trouble) if trouble.is_refusal && refused.is_empty() => refused = half,
                    // The server refuses more than one name, or has another problem.
                    Err(trouble) => return Err(trouble),
                }
            }
        }
        counted.extend(refused.iter().map(|name| (name.clone(), Downloads::default())));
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
        let failed = |Trouble { why, pause, .. }| {
            let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
            Method::Fail { claim, keys: keys.to_vec(), why, pause_ms }
        };
        let brought = self.brought(&part).await;
        self.log(&part[0], brought.as_ref().err());
        let next_call = match brought {
            Ok(Brought::Kept(found)) => Method::Keep { claim, found },
            Ok(Brought::Confirmed) => Method::Confirm { claim, keys: keys.to_vec() },
            Err(trouble) => failed(trouble),
        };
        if let Err(error) = self.node.perform(next_call).await {
            eprintln!("pkg-stats: fetched {} but could not store it: {error}", part[0]);
            // Record a failure so that waiting pages stop waiting.
            let _ = self.node.perform(failed("its response could not be stored".to_owned().into())).await;
        }
    }

    /// Logs when requests start failing and when they recover.
    fn log(&self, key: &Key, trouble: Option<&Trouble>) {
        let was_in_trouble = self.is_in_trouble.swap(trouble.is_some(), Ordering::Relaxed);
        match trouble {
            Some(Trouble { why, .. }) if !was_in_trouble => {
                eprintln!("pkg-stats: cannot fetch {key}: the registry: {why}")
            }
            None if was_in_trouble => eprintln!("pkg-stats: the registry is responding again"),
            _ => {}
        }
    }

    async fn brought(&self, part: &[Key]) -> Result<Brought, Trouble> {
        let registry = &self.registry;
        let only = |found| Brought::Kept(vec![(part[0].to_string(), found)]);
        let results = |results: Results| Found::Results(Arc::new(results));
        Ok(match &part[0] {
            Key::Package(name) => match registry.package(name, self.etag(&part[0])).await? {
                Fetched::Found(package) => only(package),
                Fetched::Nothing => only(Found::Nothing),
                Fetched::Unchanged => Brought::Confirmed,
            },
            Key::Search { text, from } => only(results(registry.search(text, *from).await?)),
            Key::User(name) => only(results(registry.user(name).await?)),
            Key::Downloads(_) => {
                let counted = self.counted(&names(part)).await?;
                let found = counted
                    .into_iter()
                    .map(|(name, downloads)| (Key::Downloads(name).to_string(), Found::Downloads(Arc::new(downloads))));
                Brought::Kept(found.collect())
            }
        })
    }

    /// Returns the ETag of the cached package, if any.
    fn etag(&self, key: &Key) -> Option<String> {
        match self.node.state().cache.get(key)?.found.as_ref()? {
            Found::Package(package) => package.etag.clone(),
            _ => None,
        }
    }
}

/// Returns the packages whose downloads these keys name.
fn names(keys: &[Key]) -> Vec<String> {
    keys.iter().filter_map(|key| if let Key::Downloads(name) = key { Some(name.clone()) } else { None }).collect()
}
