//! The tables that a node prepares for new code before its upgrade commits, and their hand-over to the writer.
//!
//! A preparation only saves time. If it ends early for any reason, the writer builds the tables after the upgrade.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::{Failure, Index};
use tokio::time::Instant;

use crate::base::{process, watch};
use crate::message::Source;
use crate::tables::copy::Copy;
use crate::tables::locking::lock;
use crate::tables::moment::{AppliedUpgrade, Capture, PreviewError, TablesOrigin};
use crate::tables::next_tables::NextTables;
use crate::tables::results::TableFault;
use crate::tables::sqlite::delete_next;

/// A preparation ends if the leader has not asked for it within this time.
const PATIENCE: Duration = Duration::from_secs(60);

/// Identifies an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UpgradeKey {
    /// The index since which the cluster has run the code that the upgrade replaces.
    pub(crate) since: Index,
    pub(crate) to: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The tables are being built. The last step has ended at `at`.
    Building { rooms_read: u64, at: Instant },
    /// The tables follow the state until the writer takes them.
    Ready,
    /// The writer has taken the tables, or must do without them.
    Over,
}

/// The reason why a preparation has ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum PreparationError {
    /// It was cancelled, the leader no longer asks for it, or the node's state was replaced.
    #[error("the preparation is obsolete")]
    Obsolete,
    #[error("the present tables are behind")]
    Behind,
    #[error("more rooms have changed meanwhile than the node remembers")]
    Overtaken,
    #[error("the sweep of the previous upgrade has ended meanwhile")]
    SweepEnded,
    #[error("{warning}")]
    Memory { warning: String },
    #[error(transparent)]
    Preview(#[from] PreviewError),
    #[error(transparent)]
    Database(#[from] TableFault),
    #[error(transparent)]
    Panic(#[from] Failure),
}

/// The preparations of one node, of which at most one runs.
pub(crate) struct Preparations {
    pub(super) origin: Arc<dyn TablesOrigin>,
    pub(super) cluster: Arc<AtomicU64>,
    /// The file of the present tables.
    pub(super) path: Option<PathBuf>,
    /// It stays after its end, so that the leader's next request does not repeat a failure.
    pub(super) latest: Mutex<Option<Arc<Preparation>>>,
    /// A preparation holds this for as long as it may have files.
    pub(super) turn: tokio::sync::Mutex<()>,
}

pub(super) struct Preparation {
    pub(super) key: UpgradeKey,
    /// How often the node's state had been replaced when the preparation began.
    pub(super) resets: u64,
    pub(super) begun: Instant,
    pub(super) asked_at: Mutex<Instant>,
    pub(super) stage: watch::Sender<Stage>,
    /// Interrupts SQLite once the stage is [`Stage::Over`].
    pub(super) is_over: Arc<AtomicBool>,
    /// The lock is held while the tables are written, moved or deleted.
    pub(super) next: Mutex<Option<NextTables>>,
}

impl Preparation {
    pub(super) fn new(key: UpgradeKey, resets: u64, now: Instant) -> Preparation {
        Preparation {
            key,
            resets,
            begun: now,
            asked_at: Mutex::new(now),
            stage: watch::channel(Stage::Building { rooms_read: 0, at: now }).0,
            is_over: Arc::default(),
            next: Mutex::default(),
        }
    }

    pub(super) fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    /// Enters a stage, unless the preparation is over.
    pub(super) fn enter(&self, next: Stage) {
        self.stage.modify(|stage| {
            let is_running = *stage != Stage::Over;
            if is_running {
                *stage = next;
            }
            is_running
        });
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::SeqCst);
        self.enter(Stage::Over);
    }

    pub(super) fn is_wanted(&self) -> bool {
        lock(&self.asked_at).elapsed() < PATIENCE
    }

    /// Waits for `work`, unless the preparation ends first.
    pub(super) async fn unless_over<R>(&self, work: impl Future<Output = R>) -> Result<R, PreparationError> {
        let mut stages = self.stage.subscribe();
        tokio::select! {
            biased;
            _ = stages.find(|stage| (*stage == Stage::Over).then_some(())) => Err(PreparationError::Obsolete),
            result = work => Ok(result),
        }
    }

    /// Changes the tables. After an error or a panic they are gone, so the writer cannot take them. Blocks.
    pub(super) fn write<R>(
        &self,
        change: impl FnOnce(&mut NextTables) -> Result<R, PreparationError>,
    ) -> Result<R, PreparationError> {
        let mut slot = lock(&self.next);
        let mut next = slot.take().ok_or(PreparationError::Obsolete)?;
        let result = change(&mut next)?;
        *slot = Some(next);
        Ok(result)
    }
}

impl Preparations {
    pub(super) fn new(origin: Arc<dyn TablesOrigin>, cluster: Arc<AtomicU64>, path: Option<PathBuf>) -> Preparations {
        Preparations { origin, cluster, path, latest: Mutex::default(), turn: tokio::sync::Mutex::default() }
    }

    /// Ends the preparation for an upgrade that was refused.
    pub(crate) fn discard(&self, key: UpgradeKey) {
        let discarded = lock(&self.latest).take_if(|latest| latest.key == key);
        if let Some(discarded) = discarded {
            discarded.end();
        }
    }

    /// Ends the running preparation, for example because it may have copied wrong rows.
    pub(super) fn end(&self) {
        let latest = lock(&self.latest).clone();
        if let Some(latest) = latest {
            latest.end();
        }
    }

    /// Ends the running preparation, and waits until its files are deleted. No other begins while the result is held.
    pub(super) async fn stop(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.end();
        self.turn.lock().await
    }

    /// Lets the leader's next request begin again, if the latest preparation is over.
    pub(super) fn allow_restart(&self) {
        lock(&self.latest).take_if(|latest| latest.stage() == Stage::Over);
    }

    /// Deletes the files that an earlier process has left.
    pub(crate) async fn delete_leftovers(&self) {
        if let Some(path) = self.path.clone()
            && let Ok(_turn) = self.turn.try_lock()
        {
            let _ = process::off_task(move || delete_next(&path)).await;
        }
    }

    /// Spares the first pass after an upgrade the comparison of all rooms, if it can. For that, it gives the writer the prepared
    /// tables, or finds that the upgrade has left the state as it was. It then lists the changed rooms in `now`. Blocks.
    pub(super) fn hand_over(&self, copy: &mut Copy, now: &mut Capture) {
        let resets = now.version.1;
        let Some(upgrade) = self.origin.take_upgrade(resets) else { return };
        let latest = lock(&self.latest).clone();
        let is_prepared = latest.is_some_and(|it| {
            it.stage() == Stage::Ready
                && it.key.to == upgrade.to
                && it.resets + 1 == resets
                && self.adopt(&it, &upgrade, copy)
        });
        let Some(earlier) = copy.state.as_ref().filter(|earlier| earlier.version.1 + 1 == resets) else { return };
        let changed = upgrade.changes_since(earlier.version.0);
        if is_prepared || (upgrade.keeps_state)() {
            now.changed = changed;
        }
    }

    /// Replaces the writer's tables with the prepared ones. Returns whether that has succeeded.
    fn adopt(&self, preparation: &Preparation, upgrade: &AppliedUpgrade, copy: &mut Copy) -> bool {
        let mut slot = lock(&preparation.next);
        let is_valid = |next: &mut NextTables| !next.has_outlived_sweep(upgrade.converting_upgrade);
        let Some(next) = slot.take_if(is_valid) else { return false };
        let replaced = next.replace(copy, self.path.as_deref());
        drop(slot);
        preparation.end();
        replaced.inspect_err(|fault| tracing::warn!("the prepared tables cannot be used: {fault}")).is_ok()
    }
}
