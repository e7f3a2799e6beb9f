//! The condition of the continuous backup on one node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::error::{UploadError, WriteRefusal};
use crate::archive::keep::ContinuousBackup;
use crate::base::notice::Notice;
use crate::node::handle::Handle;
use crate::node::health::metrics::BackupMetrics;
use crate::replica::unsent::Unsent;

/// Requests must fail for this long before that is reported as a trouble, because buckets fail now and then.
const FAILURE_TIME: Duration = Duration::from_secs(10);

/// A lag is reported as a trouble if it exceeds the interval between uploads by this much.
const LAG_MAX: Duration = Duration::from_secs(30);

/// The backup counts as current while its lag exceeds the interval between uploads by less than this.
const CURRENT_LAG_MAX: Duration = Duration::from_secs(5);

/// A step of reading back is reported as a trouble if it has not ended after this long.
const READING_TIME_MAX: Duration = Duration::from_secs(30);

/// How far a purge has reached the bucket.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct BucketPurge {
    pub(crate) location: String,
    /// The time of the latest purge that this leader has completed in the bucket.
    pub(crate) before_ms: u64,
    pub(crate) problem: Option<String>,
}

/// The tasks that fail independently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UploadTask {
    Batches,
    Listing,
    Bases,
    Reading,
    Pruning,
}

impl UploadTask {
    pub(super) const COUNT: usize = UploadTask::ALL.len();

    /// The tasks, from the one whose failure matters most.
    const ALL: [UploadTask; 5] =
        [UploadTask::Batches, UploadTask::Listing, UploadTask::Bases, UploadTask::Reading, UploadTask::Pruning];

    /// Says what a failure of the task means for the backup.
    fn consequence(self) -> &'static str {
        match self {
            UploadTask::Batches | UploadTask::Listing | UploadTask::Bases => "fails",
            UploadTask::Reading => "is unverified, because it cannot be read back",
            UploadTask::Pruning => "keeps what should be deleted",
        }
    }
}

/// The failures of a task since its last success.
#[derive(Clone)]
pub(super) struct Failing {
    since: Instant,
    /// The time of the latest failure.
    pub(super) at: Instant,
    pub(super) why: UploadError,
}

/// An object that the latest state has needed, and that the bucket no longer returns.
pub(super) struct Damage {
    pub(super) problem: String,
    /// Whether a later base has made the object unnecessary for the latest state.
    pub(super) is_repaired: bool,
}

/// The facts that last for one term.
#[derive(Default)]
pub(super) struct UploadFacts {
    /// Why this cluster must not write to the bucket.
    pub(super) refusal: Option<WriteRefusal>,
    /// The condition of each [`UploadTask`].
    failing: [Option<Failing>; UploadTask::COUNT],
    /// The damage remains after the repair, until an operator has seen it: some times are lost, and the cause may persist.
    pub(super) damage: Option<Damage>,
    /// The start of the running step of reading back.
    pub(super) reading_since: Option<Instant>,
    /// See [`BackupMetrics::read_back_ms`].
    pub(super) read_back_ms: Option<u64>,
    /// Since when batches are committed that only a new base can cover.
    pub(super) gap_since: Option<Instant>,
    pub(super) base_ms: Option<u64>,
    pub(super) is_taking_base: bool,
    pub(super) purged_before: u64,
}

/// The condition of the backup, for the status, the metrics and purges.
pub(crate) struct UploadReport {
    node: Arc<Handle>,
    unsent: Arc<Unsent>,
    every: Duration,
    facts: Mutex<UploadFacts>,
    counters: Mutex<BackupMetrics>,
    /// The status warning while the backup has a trouble.
    pub(crate) notice: Notice,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UploadReport {
    pub(super) fn new(node: Arc<Handle>, backup: &ContinuousBackup, unsent: Arc<Unsent>) -> UploadReport {
        let counters = Mutex::new(BackupMetrics { location: backup.location(), ..BackupMetrics::default() });
        UploadReport { node, unsent, every: backup.every, facts: Mutex::default(), counters, notice: Notice::default() }
    }

    pub(super) fn facts(&self) -> MutexGuard<'_, UploadFacts> {
        lock(&self.facts)
    }

    pub(super) fn end_term(&self) {
        *self.facts() = UploadFacts::default();
        self.notice.set(None);
    }

    pub(super) fn count_upload(&self, bytes: usize) {
        let mut counters = lock(&self.counters);
        counters.uploads += 1;
        counters.uploaded_bytes += bytes as u64;
    }

    /// Records the error of a task's latest attempt, or that the attempt has succeeded.
    pub(super) fn set_failure(&self, task: UploadTask, error: Option<UploadError>) {
        lock(&self.counters).failures += u64::from(error.is_some());
        let failing = &mut self.facts().failing[task as usize];
        let at = Instant::now();
        let since = failing.as_ref().map_or(at, |failing| failing.since);
        *failing = error.map(|why| Failing { since, at, why });
    }

    pub(super) fn is_failing(&self, task: UploadTask) -> bool {
        self.facts().failing[task as usize].is_some()
    }

    /// Returns the failures of a task that has been failing for too long to be a transient failure of the bucket.
    pub(super) fn lasting_failure(&self, task: UploadTask) -> Option<Failing> {
        self.facts().failing[task as usize].clone().filter(|failing| failing.since.elapsed() >= FAILURE_TIME)
    }

    /// Records that this cluster must not write to the bucket. Whatever else was known about it no longer matters.
    pub(super) fn refuse(&self, why: WriteRefusal) {
        let facts = &mut *self.facts();
        *facts = UploadFacts {
            refusal: Some(why),
            gap_since: facts.gap_since.or_else(|| Some(Instant::now())),
            ..UploadFacts::default()
        };
    }

    /// Returns whether the latest state cannot be restored because of damage.
    pub(super) fn is_damaged(&self) -> bool {
        self.facts().damage.as_ref().is_some_and(|damage| !damage.is_repaired)
    }

    /// Records that a new base has replaced whatever was damaged.
    pub(super) fn note_repair(&self) {
        if let Some(damage) = &mut self.facts().damage {
            damage.is_repaired = true;
        }
    }

    /// Returns when the oldest batch was applied that this node should upload, and that cannot be restored yet.
    pub(super) fn lags_since(&self) -> Option<Instant> {
        let facts = self.facts();
        facts.gap_since.into_iter().chain(self.unsent.waiting_since()).min().filter(|_| facts.refusal.is_none())
    }

    fn lag(&self) -> Duration {
        let gap_since = self.facts().gap_since;
        self.lags_since().or(gap_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Describes the worst trouble. The text has no changing figure, because each change is logged.
    fn problem(&self, location: &str) -> Option<String> {
        let failure = |task: &UploadTask| {
            Some(format!("the backup in {location} {}: {}", task.consequence(), self.lasting_failure(*task)?.why))
        };
        let failure = UploadTask::ALL.iter().find_map(failure);
        let is_late = self.lag() > LAG_MAX + self.every;
        let facts = self.facts();
        if let Some(why) = &facts.refusal {
            return Some(format!("nothing is kept in {location}, because {why}"));
        }
        if let Some(Damage { problem, is_repaired: false }) = &facts.damage {
            let damage =
                format!("the latest state cannot be restored from {location} until there is a new base: {problem}");
            return Some(failure.map_or_else(|| damage.clone(), |failure| format!("{damage}, and {failure}")));
        }
        if failure.is_some() {
            return failure;
        }
        if is_late {
            let why = if facts.is_taking_base { "a base is being uploaded" } else { "the bucket answers too slowly" };
            return Some(format!("the backup in {location} lags by more than {LAG_MAX:?}, because {why}"));
        }
        if facts.reading_since.is_some_and(|since| since.elapsed() > READING_TIME_MAX) {
            return Some(format!("the backup in {location} is unverified, because the bucket answers too slowly"));
        }
        let Damage { problem, .. } = facts.damage.as_ref()?;
        Some(format!(
            "the backup in {location} was damaged: {problem}. A new base has the latest state, but some earlier times may be lost. \
             Find out what changes the objects, such as a lifecycle rule"
        ))
    }

    /// Brings the status warning up to date.
    pub(super) fn update_notice(&self) {
        let location = lock(&self.counters).location.clone();
        let notice = self.problem(&location);
        if self.notice.set(notice.clone()) {
            let node = &*self.node.me().name;
            match notice {
                Some(notice) => tracing::warn!(target: "conflux::keep", node, "{notice}"),
                None => tracing::info!(target: "conflux::keep", node, "the backup in {location} works again"),
            }
        }
    }

    pub(crate) fn metrics(&self) -> BackupMetrics {
        let lag_ms = self.node.engine.leading().map(|_| self.lag().as_micros().div_ceil(1000) as u64);
        let UploadFacts { base_ms, read_back_ms, gap_since, .. } = *self.facts();
        let is_unbroken = base_ms.is_some() && gap_since.is_none() && !self.is_damaged();
        BackupMetrics {
            lag_ms,
            base_ms,
            read_back_ms,
            uploaded_index: is_unbroken.then(|| self.unsent.index_before()),
            queued_bytes: self.unsent.bytes() as u64,
            ..lock(&self.counters).clone()
        }
    }

    /// Returns the backup's location if this node uploads to it without any failure or delay, and has read it back.
    pub(crate) fn current_location(&self) -> Option<String> {
        let BackupMetrics { location, lag_ms, read_back_ms, uploaded_index, .. } = self.metrics();
        let is_current = uploaded_index.is_some() && Duration::from_millis(lag_ms?) < self.every + CURRENT_LAG_MAX;
        let is_failing = UploadTask::ALL.iter().any(|task| self.is_failing(*task));
        let is_healthy = read_back_ms.is_some() && !is_failing && self.problem(&location).is_none();
        (is_current && is_healthy).then_some(location)
    }

    pub(crate) fn purge(&self) -> BucketPurge {
        let location = lock(&self.counters).location.clone();
        let before_ms = self.facts().purged_before;
        // Damage that was repaired is still a trouble, but does not hold up a purge.
        let is_refused = self.facts().refusal.is_some();
        let is_stuck = is_refused || UploadTask::ALL.iter().any(|task| self.lasting_failure(*task).is_some());
        let problem = self.problem(&location).filter(|_| is_stuck);
        BucketPurge { location, before_ms, problem }
    }
}
