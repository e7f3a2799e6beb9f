//! Makes sure that a state can be restored before an upgrade converts it.
//!
//! A continuous backup that is healthy and current is enough. Otherwise the node that requests the upgrade writes a copy into its
//! data directory. Calls continue meanwhile, so the copy lacks the last calls before the upgrade.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{Edition, Index, PayloadError};
use tokio::time::{Instant, sleep, timeout};

use crate::archive::backup::BackupReader;
use crate::archive::restore_point::{Precaution, RestorePoint, RestoreSource, UpgradeStep};
use crate::base::process;
use crate::disk::DiskError;
use crate::disk::copies::{Copies, CopyId};
use crate::node::handle::Handle;
use crate::raft::off_task;
use crate::replica::any::Frozen;
use crate::wire::kind;

/// A copy is removed at this age. The text of a [`RestorePoint`] names it.
const COPY_LIFE: Duration = Duration::from_secs(7 * 24 * 3600);
const EXPIRY_PAUSE: Duration = Duration::from_secs(60);

/// A request that is repeated within this time uses the same copy. Requests are repeated while the leader tries sleeping rooms.
const REUSE_TIME: Duration = Duration::from_secs(600);

/// A copy is dated back by this much, so that the next purge has a later time even if the leader's clock is behind.
const CLOCK_MARGIN_MS: u64 = 60_000;

/// The reason why an upgrade is refused for the lack of a copy.
#[derive(Debug, thiserror::Error)]
#[error(
    "the upgrade would convert the state, and the copy that could undo it cannot be written: {0}. Fix that, or set up a \
     continuous backup, and upgrade again"
)]
pub(crate) struct NoCopy(#[from] CopyError);

/// An error from writing or removing copies.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error("the state cannot be serialized: {0}")]
    Save(PayloadError),
    #[error(transparent)]
    Disk(DiskError),
    /// The thread has panicked, or the runtime is shutting down.
    #[error(transparent)]
    Interrupted(io::Error),
}

/// A request's claim on its precaution. Pass it to [`conclude`] once the leader has answered.
pub(crate) struct Prepared {
    step: UpgradeStep,
    copy: Option<Arc<CopyId>>,
}

/// Makes sure that the present state can be restored, if the upgrade to `code` would convert it.
pub(crate) async fn prepare(node: &Handle, step: UpgradeStep, code: Bytes) -> Result<Prepared, NoCopy> {
    let without_copy = Prepared { step, copy: None };
    let running = node.published.running();
    if running.since() > step.since || running.source == step.to {
        // The request is repeated or outdated, so it changes nothing.
        return Ok(without_copy);
    }
    let files = node.precautions.files.clone().lock_owned().await;
    if let Some(copy) = recent_copy(node, step) {
        return Ok(Prepared { step, copy: Some(copy) });
    }
    let remember = |source| {
        *node.precautions.latest() = Some(Precaution { step, source, copy: None, used: Instant::now() });
    };
    if let Some(location) = current_backup(node).await {
        remember(RestoreSource::ContinuousBackup { location });
        return Ok(without_copy);
    }
    let Some(copies) = node.keeper.journal().copies() else {
        remember(RestoreSource::Nowhere);
        return Ok(without_copy);
    };

    let replica = node.replica.clone();
    let precautions = node.precautions.clone();
    let cluster = node.cluster();
    let earliest_ms = node.clock.now_ms().saturating_sub(CLOCK_MARGIN_MS);
    // The thread keeps the lock and records the copy, because the caller may give up and ask again.
    let written = process::off_task(move || -> Result<Option<Arc<CopyId>>, CopyError> {
        let _files = files;
        if !replica.is_converted_by(&code) {
            return Ok(None);
        }
        let (id, source) = write_copy(&copies, &*replica.freeze(), cluster, earliest_ms)?;
        let copy = Some(Arc::new(id));
        *precautions.latest() = Some(Precaution { step, source, copy: copy.clone(), used: Instant::now() });
        Ok(copy)
    });
    let copy = written.await.map_err(|error| CopyError::Interrupted(io::Error::other(error)))??;
    Ok(Prepared { step, copy })
}

/// Returns the copy that an earlier request for the same upgrade has just used.
fn recent_copy(node: &Handle, step: UpgradeStep) -> Option<Arc<CopyId>> {
    let mut latest = node.precautions.latest();
    let precaution = latest.as_mut().filter(|latest| latest.step == step && latest.used.elapsed() < REUSE_TIME)?;
    precaution.used = Instant::now();
    precaution.copy.clone()
}

/// Returns the location of the continuous backup, if the leader confirms that it is healthy and current.
async fn current_backup(node: &Handle) -> Option<String> {
    node.options.keep.as_ref()?;
    let leader = node.engine.view().leader?;
    let answer = node.request(&leader.name, kind::KEPT, Bytes::new());
    let answer = timeout(node.options.timing.election_timeout_max, answer).await.ok()?.ok()?;
    String::from_utf8(answer.to_vec()).ok().filter(|location| !location.is_empty())
}

/// Writes `store` as a backup file. The last batch of an idle cluster may be old, so the copy's time is at least `earliest_ms`.
fn write_copy(
    copies: &Copies,
    store: &dyn Frozen,
    cluster: u64,
    earliest_ms: u64,
) -> Result<(CopyId, RestoreSource), CopyError> {
    let id = CopyId { index: store.index().0, time_ms: store.place().time_ms.max(earliest_ms) };
    let saved = store.save().map_err(CopyError::Save)?;
    let mut backup = BackupReader::new(cluster, store.generation(), store.index(), saved);
    let length = backup.length;
    let file = copies.write(id, length, &mut backup).map_err(CopyError::Disk)?;
    Ok((id, RestoreSource::Copy { file: absolute(&file), directory: absolute(copies.directory()) }))
}

/// Returns a path that works in any working directory, and has no separator at its end.
fn absolute(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().as_path().display().to_string()
}

/// Logs the restore point of an upgrade that has converted the state, or removes the copy of one that was refused.
pub(crate) async fn conclude(node: &Handle, prepared: Prepared, is_refused: bool) {
    let Prepared { step, copy } = prepared;
    let running = node.published.running();
    if let Some(edition) = running.editions.iter().find(|edition| step.has_led_to(edition)) {
        if let Some(point) = of_edition(node, edition) {
            let name = &*node.me().name;
            let index = edition.index;
            tracing::info!(target: "conflux::upgrades", node = name, "the upgrade at index {index} converted the state. {point}");
        }
    } else if is_refused && let Some(copy) = copy {
        let refused = *copy;
        // The node's memory holds a second clone. A third belongs to another request, which may still succeed.
        if Arc::strong_count(&copy) <= 2
            && let Err(why) = remove(node, move |id| id == refused).await
        {
            tracing::warn!(target: "conflux::upgrades", "the copy for a refused upgrade stays until it expires: {why}");
        }
    }
}

/// See [`Node::restore_point`](crate::Node::restore_point).
pub(crate) fn of_edition(node: &Handle, edition: &Edition) -> Option<RestorePoint> {
    let Precaution { step, source, copy, .. } = node.precautions.latest().clone()?;
    (edition.has_converted && step.has_led_to(edition)).then(|| RestorePoint {
        index: Index(copy.map_or(edition.index.0 - 1, |copy| copy.index)),
        node: node.me().name.to_string(),
        has_script: node.program.replicates_code,
        source,
    })
}

/// Removes the copies that the purge of everything before `before_ms` covers.
pub(super) async fn purge(node: &Handle, before_ms: u64) -> Result<(), CopyError> {
    let now = node.published.news_now();
    let (index, time_ms) = (now.index.0, now.time_ms);
    // An earlier state with a later time is from before the cluster's time was set back.
    remove(node, move |copy| copy.time_ms < before_ms || (copy.index < index && copy.time_ms > time_ms)).await
}

/// The task that removes copies by their age.
pub(super) async fn expire_copies(node: Arc<Handle>) {
    loop {
        sleep(EXPIRY_PAUSE).await;
        let Some(now_ms) = node.clock.deletion_time_ms(COPY_LIFE) else { continue };
        let before_ms = now_ms.saturating_sub(COPY_LIFE.as_millis() as u64);
        if let Err(why) = remove(&node, move |copy| copy.time_ms < before_ms).await {
            tracing::warn!(target: "conflux::upgrades", "old copies of the state cannot be removed yet: {why}");
        }
    }
}

async fn remove(node: &Handle, is_unwanted: impl Fn(CopyId) -> bool + Send + 'static) -> Result<(), CopyError> {
    let journal = node.keeper.journal();
    let Some(copies) = journal.copies() else { return Ok(()) };
    let files = node.precautions.files.clone().lock_owned().await;
    node.precautions.latest().take_if(|latest| latest.copy.as_deref().copied().is_some_and(&is_unwanted));
    let removed = off_task(journal, move || {
        let _files = files;
        copies.remove(is_unwanted)
    });
    removed.await.map_err(CopyError::Interrupted)?.map_err(CopyError::Disk)
}
