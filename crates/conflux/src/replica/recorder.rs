//! Decides which applied batches and which states go into the history on disk.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};

use conflux_core::{Changes, Container, Digest, Header, Store};

use crate::base::agreed_clock::AgreedClock;
use crate::disk::DiskError;
use crate::disk::history::HistoryFiles;
use crate::disk::history::limit::HistoryLimit;
use crate::disk::history::segment::{Head, HistoryPoint, Lineage};
use crate::raft::ClusterId;

/// A segment ends after this many actions or bytes of batches, so that rebuilding a state or listing calls stays quick.
const ACTIONS_MAX: u64 = 8192;
const BATCH_BYTES_MAX: u64 = 8 << 20;

/// A segment's batches may reach `1 / STATE_SHARE` of its state's size regardless, which bounds the work of saving a
/// large state.
const STATE_SHARE: u64 = 8;

/// A segment covers at most this fraction of the limit, because only whole segments are removed.
const LIMIT_SHARE: u64 = 8;

/// After a failed write, the next segment starts this many nanoseconds after the last one did.
const RETRY_PAUSE_NS: u64 = 10_000_000_000;

/// The newest segment, including what is still queued.
#[derive(Default)]
struct Tail {
    head: Head,
    end: HistoryPoint,
    batch_bytes: u64,
    /// Whether the state was replaced since, so that the actions may not lead to it.
    is_stale: bool,
}

pub(crate) struct Recorder {
    pub(crate) files: HistoryFiles,
    cluster: ClusterId,
    tail: Mutex<Option<Tail>>,
    /// Whether this program can run the code with a version and digest, as far as readers have tried.
    codes: Mutex<BTreeMap<(u32, Digest), bool>>,
}

/// Returns the place of a store's state.
pub(crate) fn place_of<C: Container>(store: &Store<C>) -> HistoryPoint {
    HistoryPoint::new(store.head(), store.stamps(), store.index())
}

/// Returns the place after an applied batch.
pub(crate) fn place_after<C: Container>(changes: &Changes<C>) -> HistoryPoint {
    let Header { id, stamps, .. } = changes.batch().header;
    HistoryPoint::new(id, stamps, changes.last())
}

impl Recorder {
    /// Opens the directory. Blocks.
    pub(crate) fn open(
        directory: &Path,
        limit: HistoryLimit,
        cluster: ClusterId,
        clock: AgreedClock,
    ) -> Result<Recorder, DiskError> {
        let (files, batch_bytes) = HistoryFiles::open(directory, limit, clock)?;
        let newest = files.segments().pop().filter(|_| !files.is_broken());
        let tail = newest.map(|segment| Tail { head: segment.head, end: segment.end, batch_bytes, is_stale: false });
        Ok(Recorder { files, cluster, tail: Mutex::new(tail), codes: Mutex::default() })
    }

    fn tail(&self) -> MutexGuard<'_, Option<Tail>> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn lineage(&self, generation: u64) -> Lineage {
        Lineage { cluster: self.cluster.load(Ordering::Relaxed), generation }
    }

    /// Returns whether this program can run the code of a segment. Calls `try_load` until it has an answer for that code.
    pub(crate) fn has_code(&self, head: &Head, try_load: impl FnOnce() -> Option<bool>) -> Option<bool> {
        let mut codes = self.codes.lock().unwrap_or_else(PoisonError::into_inner);
        match codes.entry((head.version, head.code)) {
            Entry::Occupied(known) => Some(*known.get()),
            Entry::Vacant(unknown) => Some(*unknown.insert(try_load()?)),
        }
    }

    /// Makes the next batch start a segment, after the state was replaced as a whole.
    pub(crate) fn restart(&self) {
        if let Some(tail) = self.tail().as_mut() {
            tail.is_stale = true;
        }
    }

    /// Ends the newest segment if it must be forgotten. The next batch then starts one.
    pub(crate) fn end_if_before(&self, lineage: Lineage, before_ms: u64) {
        self.tail().take_if(|tail| tail.head.is_before(lineage, before_ms));
    }

    /// Returns whether the batch that `store` applies next must be passed to [`record`](Self::record), and starts a
    /// segment with the state of `store` if one is needed.
    pub(crate) fn prepare<C: Container>(&self, store: &Store<C>, next: &Header) -> bool {
        let lineage = self.lineage(store.generation());
        let version = store.container().version();
        let code = store.code();

        let next = HistoryPoint::new(next.id, next.stamps, next.base);
        if let Some(tail) = self.tail().as_ref().filter(|tail| tail.head.lineage == lineage) {
            // After a restart the node applies batches that are recorded already.
            if next.key <= tail.end.key {
                return false;
            }
            if self.files.is_broken() {
                if next.key.elapsed_ns < tail.head.start.key.elapsed_ns.saturating_add(RETRY_PAUSE_NS) {
                    return false;
                }
            } else if (tail.end, tail.head.version, tail.head.code) == (place_of(store), version, code)
                && !tail.is_stale
                && !self.is_full(tail)
            {
                return self.files.has_capacity(false);
            }
        }
        self.start(store, next.time_ms)
    }

    /// Starts a segment with the state of `store`. Returns `false` if the queue is full.
    pub(crate) fn start<C: Container>(&self, store: &Store<C>, first_time_ms: u64) -> bool {
        if !self.files.has_capacity(true) {
            return false;
        }
        let lineage = self.lineage(store.generation());
        let version = store.container().version();
        let code = store.code();
        let head = Head {
            lineage,
            version,
            code,
            start: place_of(store),
            first_time_ms,
            previous_end: HistoryPoint::default(),
        };
        let container = store.container().clone();
        let state = store.state().clone();
        self.files.start(head, container.edition(), Box::new(move |output| container.save(&state, output).map(drop)));
        *self.tail() = Some(Tail { head, end: head.start, ..Tail::default() });
        true
    }

    fn is_full(&self, Tail { head, end, batch_bytes, .. }: &Tail) -> bool {
        let HistoryLimit { age_s, bytes } = self.files.limit();
        let bytes_max = bytes.map_or(BATCH_BYTES_MAX, |bytes| (bytes / LIMIT_SHARE).clamp(1, BATCH_BYTES_MAX));
        let is_long = end.index.0.saturating_sub(head.start.index.0) >= ACTIONS_MAX || *batch_bytes >= bytes_max;
        let span_s = end.time_ms.saturating_sub(head.first_time_ms) / 1000;
        let is_old = age_s.is_some_and(|age_s| span_s > age_s / LIMIT_SHARE);
        // A segment whose time was set back would never become old.
        let has_reset = end.time_ms < head.first_time_ms;
        (is_old || has_reset || (is_long && *batch_bytes >= self.files.state_bytes() / STATE_SHARE))
            && !self.files.is_starting()
    }

    /// Queues an applied batch whose encoding has `bytes` bytes.
    pub(crate) fn record<C: Container>(&self, changes: &Changes<C>, bytes: usize) {
        let place = place_after(changes);
        let changes = changes.clone();
        if let Some(tail) = &mut *self.tail() {
            tail.end = place;
            tail.batch_bytes += bytes as u64;
        }
        let held = bytes.max(changes.batch().held_bytes());
        self.files.append(place, held, Box::new(move |output| changes.encode(output)));
    }
}
