//! The replica's progress, readable without knowing the container type and without waiting for reducers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use conflux_core::holds::Holds;
use conflux_core::time_jumps::TimeJumps;
use conflux_core::{BatchId, Container, Edition, Index, Roster, Stamps, Store};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::histogram::Histogram;
use crate::base::watch;
use crate::message::Source;
use crate::replica::elapsed::ElapsedClock;
use crate::replica::watchdog::Watchdog;
use crate::stop::Stop;

/// The index and timestamps of the latest state that readers can see.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateInfo {
    pub(crate) index: Index,
    pub(crate) generation: u64,
    /// How long the cluster had served at this state.
    pub(crate) elapsed: Duration,
    /// When this node reached this state.
    pub(crate) at: Instant,
    /// The leader's wall-clock time in the last applied batch, in milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
    /// The version of the cluster's disk and message formats; `None` before the first batch.
    pub(crate) level: Option<u8>,
    /// The number of rooms, if the container has them, and how many of them sleep.
    pub(crate) rooms: Option<usize>,
    pub(crate) rooms_asleep: u64,
    /// Whether the sweep after an upgrade is unfinished.
    pub(crate) is_sweeping: bool,
    /// Whether sleeping rooms may still have the state from before an upgrade.
    pub(crate) is_converting: bool,
    /// See [`Store::purged_before`].
    pub(crate) purged_before: u64,
    pub(crate) closed: bool,
}

impl StateInfo {
    pub(super) fn of<C: Container>(store: &Store<C>) -> StateInfo {
        let Stamps { time_ms, elapsed } = store.stamps();
        let index = store.index();
        let generation = store.generation();
        let level = (store.head() != BatchId::ROOT).then(|| store.level());
        StateInfo {
            index,
            generation,
            elapsed,
            at: Instant::now(),
            time_ms,
            level,
            rooms: store.room_count(),
            rooms_asleep: store.sleeping().count(),
            is_sweeping: store.sweep().is_some(),
            is_converting: store.sweep().is_some_and(|sweep| sweep.earlier.is_some()),
            purged_before: store.purged_before(),
            closed: false,
        }
    }
}

/// The container code that the cluster currently runs, as far as this replica has applied the log.
pub(crate) struct Running {
    pub(crate) source: Source,
    /// The code itself, if the cluster replicates it along with the state.
    pub(crate) carried: Option<Arc<[u8]>>,
    /// The code that ran before the last upgrade.
    pub(crate) former: Option<Arc<[u8]>>,
    /// All versions of the code that the cluster has run. The current one is last.
    pub(crate) editions: Vec<Edition>,
    pub(crate) methods: Vec<String>,
    /// Whether the code declares a table or a select.
    pub(crate) has_tables: bool,
    /// Whether a table of the code has a `unique`.
    pub(crate) has_unique: bool,
}

impl Running {
    /// Returns the index of the last upgrade, or 0 if there was none.
    pub(crate) fn since(&self) -> Index {
        self.editions.last().map_or(Index(0), |edition| edition.index)
    }

    fn of<C: Container>(store: &Store<C>) -> Running {
        Running {
            source: Source { version: store.container().version(), code: store.code() },
            carried: store.carried(),
            former: store.former_edition().cloned(),
            editions: store.editions(),
            methods: store.container().methods(),
            has_tables: !store.container().tables().is_empty() || !store.container().users().selects().is_empty(),
            has_unique: store.container().tables().iter().any(|table| !table.unique.is_empty()),
        }
    }
}

pub(crate) struct Published {
    jumps: Mutex<TimeJumps>,
    holds: Mutex<Holds>,
    /// Notified when the pieces of a large room have all arrived.
    pub(crate) has_large_room: Notify,
    running: Mutex<Arc<Running>>,
    /// The index at which the newest code in a local snapshot took effect: 0 for the cluster's first code, and `None`
    /// if no snapshot contains code.
    saved: Mutex<Option<Index>>,
    /// Whether the last sleeping room of an earlier version was converted since the last snapshot, which still needs that code.
    pub(crate) has_swept: AtomicBool,
    news: watch::Sender<StateInfo>,
    clock: Mutex<ElapsedClock>,
    /// The names that are meant to vote, and the removed members.
    roster: watch::Sender<Roster>,
    stopped: OnceLock<Stop>,
    /// Whether the state was loaded from a snapshot with different types (see [`Store::is_reshaped`]) or converted by
    /// an upgrade. It may then differ from the other replicas' states.
    reshaped: AtomicBool,
    /// Detects a batch that takes too long to apply.
    pub(crate) watchdog: Watchdog,
    /// Notified when a state was sampled for comparison.
    pub(crate) sampled: Notify,
    /// Notified whenever batches were applied, whether or not they changed the state: the log has grown.
    pub(crate) applied: Notify,
    /// Notified when code with tables starts to run.
    pub(crate) recoded: Notify,
    /// Notified when an import that has put rooms no longer holds them, and when the state or the code is replaced.
    pub(crate) may_have_duplicates: Notify,
    /// Notified when the time of the latest purge has changed.
    pub(crate) purged: Notify,
    /// The time of the latest purge in the snapshot that was last loaded.
    pub(super) snapshot_purged_before: AtomicU64,
    /// An upper bound of the time of the last batch after which there was something to purge.
    pub(super) content_ms: AtomicU64,
    /// The time spent on each copy of a shared state.
    pub(crate) state_copy_time: Histogram,
}

impl Published {
    pub(super) fn new<C: Container>(store: &Store<C>) -> Published {
        Published {
            jumps: Mutex::new(store.time_jumps().clone()),
            holds: Mutex::new(store.holds().clone()),
            has_large_room: Notify::new(),
            running: Mutex::new(Arc::new(Running::of(store))),
            saved: Mutex::default(),
            has_swept: AtomicBool::new(false),
            news: watch::channel(StateInfo::of(store)).0,
            clock: Mutex::default(),
            roster: watch::channel(Roster::default()).0,
            stopped: OnceLock::new(),
            reshaped: AtomicBool::new(false),
            watchdog: Watchdog::default(),
            sampled: Notify::new(),
            applied: Notify::new(),
            recoded: Notify::new(),
            may_have_duplicates: Notify::new(),
            purged: Notify::new(),
            snapshot_purged_before: AtomicU64::new(0),
            content_ms: AtomicU64::new(0),
            state_copy_time: Histogram::of_times(),
        }
    }

    pub(crate) fn stopped(&self) -> Option<Stop> {
        self.stopped.get().cloned()
    }

    /// Records why applying stopped. Only the first error is kept, because later ones follow from it.
    pub(super) fn stop(&self, stop: &Stop) {
        let _ = self.stopped.set(stop.clone());
    }

    pub(crate) fn is_reshaped(&self) -> bool {
        self.reshaped.load(Ordering::Relaxed)
    }

    pub(super) fn set_reshaped(&self, reshaped: bool) {
        self.reshaped.store(reshaped, Ordering::Relaxed);
    }

    pub(crate) fn snapshot_purged_before(&self) -> u64 {
        self.snapshot_purged_before.load(Ordering::Relaxed)
    }

    pub(crate) fn content_ms(&self) -> u64 {
        self.content_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn index(&self) -> Index {
        self.news.borrow().index
    }

    pub(crate) fn news(&self) -> watch::Receiver<StateInfo> {
        self.news.subscribe()
    }

    pub(crate) fn news_now(&self) -> StateInfo {
        *self.news.borrow()
    }

    pub(crate) fn clock(&self) -> MutexGuard<'_, ElapsedClock> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn holds(&self) -> Holds {
        self.holds.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn roster(&self) -> Roster {
        self.roster.borrow().clone()
    }

    pub(crate) fn watch_roster(&self) -> watch::Receiver<Roster> {
        self.roster.subscribe()
    }

    pub(crate) fn running(&self) -> Arc<Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the running code, if the cluster replicates it and no local snapshot contains it yet.
    pub(crate) fn unsaved(&self) -> Option<Arc<Running>> {
        let running = self.running();
        let saved = *self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        (running.carried.is_some() && saved < Some(running.since())).then_some(running)
    }

    pub(crate) fn set_saved(&self, running: &Running) {
        *self.saved.lock().unwrap_or_else(PoisonError::into_inner) = Some(running.since());
    }

    /// Records the container version and code digest of the cluster that this node joined, for use until the cluster's
    /// state arrives.
    pub(crate) fn join(&self, source: Source) {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        if running.source != source {
            *running = Arc::new(Running {
                source,
                carried: Default::default(),
                former: Default::default(),
                editions: Default::default(),
                methods: Default::default(),
                has_tables: Default::default(),
                has_unique: Default::default(),
            });
        }
    }

    /// Publishes which container code `store` runs, with its holds and the steps of its time. `another` is whether the state was replaced as a whole.
    pub(super) fn publish_running<C: Container>(&self, store: &Store<C>, another: bool) {
        self.jumps.lock().unwrap_or_else(PoisonError::into_inner).clone_from(store.time_jumps());
        let before =
            std::mem::replace(&mut *self.holds.lock().unwrap_or_else(PoisonError::into_inner), store.holds().clone());
        if store.holds().large_rooms().any(|room| before.large_room(room.digest()).is_none()) {
            self.has_large_room.notify_one();
        }
        if before.all().iter().any(|hold| hold.is_written && !store.holds().is_half_written(&hold.scope)) {
            self.may_have_duplicates.notify_one();
        }
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = Source { version: store.container().version(), code: store.code() };
        if another || running.source != runs {
            *running = Arc::new(Running::of(store));
            self.may_have_duplicates.notify_one();
            if running.has_tables {
                self.recoded.notify_one();
            }
        }
    }

    pub(super) fn publish_roster(&self, roster: &Roster) {
        self.roster.modify(|known| {
            let news = known != roster;
            if news {
                known.clone_from(roster);
            }
            news
        });
    }

    /// Publishes the state's index and timestamps. `another` is whether the state was replaced as a whole, in which
    /// case watchers are notified even if the index is unchanged.
    pub(super) fn publish(&self, present: StateInfo, another: bool) {
        self.clock().set(present.elapsed, present.at);
        self.news.modify(|news| {
            debug_assert!(another || present.index >= news.index, "only a new state can have an earlier index");
            let moved = news.index != present.index;
            if news.purged_before != present.purged_before {
                self.purged.notify_one();
            }
            *news = StateInfo { closed: news.closed, ..present };
            moved || another
        });
    }

    pub(crate) fn time_jumps(&self) -> TimeJumps {
        self.jumps.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Notifies watchers that the state will not change again.
    pub(crate) fn close(&self) {
        self.news.modify(|news| !std::mem::replace(&mut news.closed, true));
    }
}
