//! Taking backups, snapshots and incidents (captures of snapshot, log and status for replay) of a running node.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{Container, Halt, Index, NodeName, Store};
use serde_json::json;
use tokio::time::Instant;

use crate::BackupReader;
use crate::Incident;
use crate::disk::{Contents, DiskError, Journal};
use crate::incident::{IncidentSnapshot, RecordError};
use crate::member::Member;
use crate::node::core::Core;
use crate::node::read::ReadError;
use crate::raft::{Recorded, off_task};
use crate::stop::Stop;

/// Maximum size of the incident file, a capture of snapshot and log, that a node writes when an error stops it.
const LEFT_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// An error from taking a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TakeError {
    /// No leader confirmed the commit index.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The state cannot be serialized.
    #[error("the state cannot be serialized: {0}")]
    Save(String),
}

/// The result of a requested snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The snapshot includes all actions up to at least this index.
    pub index: Index,
    /// The size of the snapshot.
    pub bytes: u64,
    /// The number of entries left in the log. A tail is kept for followers that are slightly behind.
    pub log_entries: usize,
    /// The time that the compaction took.
    pub took: Duration,
}

/// An error from taking a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactError {
    /// The node is closed, or has stopped.
    #[error("no snapshot can be taken: {0}")]
    Stopped(String),
}

/// The reason why a node that stops leaves no incident file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaveIncidentError {
    /// The snapshot and the log cannot be captured.
    #[error(transparent)]
    Record(RecordError),
    /// The file cannot be written.
    #[error(transparent)]
    Write(DiskError),
    /// The thread that writes the file has panicked, or the runtime is shutting down.
    #[error(transparent)]
    Interrupted(io::Error),
    /// The capture has panicked.
    #[error("the recording panicked")]
    Panicked,
}

impl Core {
    /// Takes a backup that includes everything committed before this call. With `skips_damaged`, it lacks the sleeping
    /// rooms that cannot be read.
    pub(crate) async fn back_up(&self, skips_damaged: bool) -> Result<BackupReader, TakeError> {
        self.reader.read_barrier(self.node.options.deadline).await?;
        let mut store = self.node.replica.freeze();
        let cluster = self.node.cluster();
        let generation = store.generation();
        let index = store.index();
        // The state may be large, so serialize it off the threads that handle messages.
        let is_damaged = self.node.keeper.journal().cold().is_some_and(|cold| cold.damage.get().is_some());
        let saved = crate::base::process::off_task(move || {
            let lost =
                if is_damaged || skips_damaged { store.salvage().map_err(|error| error.to_string())? } else { None };
            match lost {
                Some(lost) if skips_damaged => tracing::warn!("a backup lacks rooms: {lost}"),
                Some(lost) => return Err(format!("{lost}. `conflux backup --skip-damaged` saves the other rooms")),
                None => {}
            }
            store.save().map_err(|error| Halt::Digest { index, error }.to_string())
        });
        let store = saved.await.map_err(|error| error.to_string()).flatten().map_err(TakeError::Save)?;
        Ok(BackupReader::new(cluster, generation, index, store))
    }

    /// Takes a snapshot of everything applied so far, and trims the log.
    pub(crate) async fn compact_now(&self) -> Result<Compacted, CompactError> {
        if let Some(stopped) = self.node.stopped.borrow().clone() {
            return Err(CompactError::Stopped(stopped));
        }
        let begun = Instant::now();
        *self.first_snapshot.lock().unwrap_or_else(PoisonError::into_inner) = None;
        let done = self.node.engine.compact_now(|| self.node.published.index()).await;
        let (bytes, log_entries, index) = done.map_err(|stop| CompactError::Stopped(stop.to_string()))?;
        Ok(Compacted { index, bytes, log_entries, took: begun.elapsed() })
    }

    /// Records everything that this node holds. Contacts no other node, and also works after the node has stopped.
    pub(crate) async fn record_incident(&self) -> Result<Incident, RecordError> {
        self.record_within(u64::MAX, None).await
    }

    /// Dumps the snapshot and log to an incident file beside the node's data, when the node stops. Returns the file's
    /// path.
    pub(crate) async fn leave_incident(&self, why: &str) -> Result<PathBuf, LeaveIncidentError> {
        let incident = self.record_within(LEFT_BYTES_MAX, Some(why)).await.map_err(LeaveIncidentError::Record)?;
        let journal = self.node.keeper.journal().clone();
        let kept = off_task(self.node.keeper.journal(), move || {
            let incidents = journal.incidents().ok_or(DiskError::Closed)?;
            incidents.keep(incident.taken_ms, &incident.pieces())
        });
        kept.await.map_err(LeaveIncidentError::Interrupted)?.map_err(LeaveIncidentError::Write)
    }

    /// Captures the node's snapshot, log and status, unless they exceed `bytes_max`. `why` is the reason for a stop
    /// that the status does not show yet.
    async fn record_within(&self, bytes_max: u64, why: Option<&str>) -> Result<Incident, RecordError> {
        let mut status = self.status();
        // The error of an effect's function may quote a secret.
        if let Some((notice, of_effects)) = status.notice.as_mut().zip(self.effects.notice.get()) {
            *notice = notice.replace(&of_effects, "effects are stuck");
        }
        let (recorded, store) = self.node.engine.record(|| self.node.replica.freeze());
        let Recorded { applied, committed, purged, entries, snapshot } = recorded;
        let of_log: u64 = entries.iter().map(|entry| entry.bytes.len() as u64).sum();
        let bytes = of_log.saturating_add(snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes.length()));
        if bytes > bytes_max {
            return Err(RecordError::TooLarge { bytes, bytes_max });
        }
        let taken_ms = self.node.clock.now_ms();
        let source = self.node.source();
        let me = self.node.me().clone();
        let cluster = self.node.cluster();
        let summary = json!({
            "id": &*status.id, "incarnation": status.incarnation.to_string(), "role": status.role.to_string(),
            "term": status.term, "leader": status.leader.as_deref(), "index": status.index.0,
            "generation": status.generation, "cluster": status.cluster.map(|cluster| format!("{cluster:x}")),
            "voters": names(&status.voters), "learners": names(&status.learners),
            "agreed": status.agreed.map(|index| index.0), "parted": status.parted,
            "notice": status.notice, "stopped": why.or(status.stopped.as_deref()),
        });
        // If the snapshot was taken only to save the code, the log before it can be replayed too.
        let first = *self.first_snapshot.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = first.is_some() && snapshot.as_ref().is_some_and(|kept| kept.head.last == first);
        let is_whole = is_first && purged.is_none() && entries.first().is_some_and(|first| first.id.index == 0);
        // The state may be large, so process it off the threads that handle messages.
        let work = move || {
            let beginning = if is_whole { store.save_beginning() } else { None };
            let snapshot = match (beginning, snapshot) {
                (Some(Ok(store)), _) => Some(IncidentSnapshot { last: None, meta: Bytes::new(), store: store.into() }),
                (_, Some(kept)) => {
                    Some(IncidentSnapshot { last: kept.head.last, meta: kept.head.meta, store: kept.bytes.read_all()? })
                }
                (_, None) => None,
            };
            let is_older = snapshot.as_ref().is_some_and(|snapshot| snapshot.last > applied);
            Ok(Incident {
                taken_ms,
                program: env!("CARGO_PKG_VERSION").into(),
                node: me.name,
                incarnation: me.incarnation,
                cluster,
                generation: store.generation(),
                container_version: source.version,
                code: source.code,
                index: store.index(),
                // A state that cannot be serialized is reported in the log output.
                digest: if is_older { None } else { store.digest().ok() },
                applied,
                committed,
                purged,
                status: format!("{summary:#}"),
                snapshot,
                entries,
            })
        };
        match crate::base::process::off_task(work).await {
            Ok(recorded) => recorded,
            Err(error) => Err(RecordError::Broken(error.to_string())),
        }
    }
}

/// Writes the incident of a node that failed on an entry of its own log while it opened, and logs how to continue.
/// `contents` is what it read from its disk, and `store` is how far it got.
pub(super) async fn leave_incident_of_start<C: Container>(
    stop: &Stop,
    me: Member,
    cluster: u64,
    contents: Contents,
    journal: Arc<dyn Journal>,
    store: Store<C>,
    taken_ms: u64,
) {
    let Contents { committed, purged, entries, snapshot, .. } = contents;
    let mut incident = Incident {
        taken_ms,
        program: env!("CARGO_PKG_VERSION").into(),
        status: format!("{:#}", json!({"id": &*me.name, "stopped": stop.to_string()})),
        node: me.name.clone(),
        incarnation: me.incarnation,
        cluster,
        generation: store.generation(),
        container_version: store.container().version(),
        code: store.code(),
        index: store.index(),
        // The engine did not report the last entry that it applied, so there is no state to compare a replay with.
        digest: None,
        applied: snapshot.as_ref().and_then(|kept| kept.head.last),
        committed,
        purged,
        snapshot: None,
        entries,
    };
    let disk = journal.clone();
    let keep = move || -> Result<Option<PathBuf>, DiskError> {
        let of_log: u64 = incident.entries.iter().map(|entry| entry.bytes.len() as u64).sum();
        let bytes = of_log.saturating_add(snapshot.as_ref().map_or(0, |kept| kept.bytes.length()));
        let Some(incidents) = disk.incidents().filter(|_| bytes <= LEFT_BYTES_MAX) else { return Ok(None) };
        if let Some(kept) = snapshot {
            let store = kept.bytes.read_all()?;
            incident.snapshot = Some(IncidentSnapshot { last: kept.head.last, meta: kept.head.meta, store });
        }
        incidents.keep(taken_ms, &incident.pieces()).map(Some)
    };
    let kept = off_task(&journal, keep).await.map_err(|error| error.to_string());
    let file = kept.and_then(|kept| kept.map_err(|error| error.to_string())).unwrap_or_else(|why| {
        tracing::error!("the incident of {me} could not be recorded: {why}");
        None
    });
    tracing::error!("{me} cannot start: {}", stop.explained(file.as_deref()));
}

fn names(names: &[NodeName]) -> Vec<&str> {
    names.iter().map(|name| &**name).collect()
}
