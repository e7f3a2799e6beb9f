//! The Raft state machine: passes batches to the replica, and builds and installs snapshots.

use std::future;
use std::io::{self, Read, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{ColdRows, Sleeping};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::time::Instant;

use super::log::{Log, head_of, meta_of};
use super::snapshot_rows::{self, KEPT_ROWS_MAX, SnapshotRows};
use super::types::{
    Entry, EntryResult, LogId, Payload, Proposal, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Types,
};
use crate::base::watch;
use crate::disk::{DiskError, Draft, Finished, InMemory, Journal, KeptSnapshot, SnapshotBytes, SnapshotHead, streams};
use crate::stop::Stop;

/// A closure that serializes a captured state. Capturing needs the state's lock, but calling the closure does not.
pub(crate) type Saved = Box<dyn FnOnce(&mut dyn Write) -> Result<(), Stop> + Send + Sync>;

/// A closure that replaces the replica's state with one decoded from a snapshot. It gets the sleeping rooms, if they were
/// left out of that.
pub(crate) type Install = Box<dyn FnOnce(Option<Sleeping>) + Send>;

/// The application side of the Raft state machine: it holds the user's state and applies batches of actions to it.
pub(crate) trait Replica: Send + Sync + 'static {
    /// Applies consecutive batches, then makes the new state visible to readers. Returns whether each batch was applied
    /// or skipped.
    fn apply(&self, batches: &[Proposal]) -> Result<Vec<EntryResult>, Stop>;

    /// Returns whether this replica runs the version of the application code that produced the next batch. If not, it
    /// stops applying batches until it receives another member's state, which includes that code.
    fn can_run(&self, _next: &Proposal) -> bool {
        true
    }

    /// Captures the current state, and returns a closure that serializes it for a snapshot.
    fn save(&self) -> Saved;

    /// Decodes a snapshot of `length` bytes. Returns a cheap closure that makes it the current state.
    fn restore(self: Arc<Self>, input: &mut dyn Read, length: u64) -> Result<Install, Stop>;

    /// Reads the sleeping rooms from the cold store's latest flush from now on. `None` if there is no cold store.
    fn rebase(&self, _flushed: Option<Arc<dyn ColdRows>>) {}

    /// Records the error that stops this replica, for reporting to the user. openraft stops on the same error, but
    /// reports it in its own terms.
    fn report_stop(&self, stop: &Stop);
}

/// The maximum number of batches applied before the new state is made visible to readers.
const RUN_MAX: usize = 64;

pub(super) struct Machine {
    replica: Arc<dyn Replica>,
    log: Log,
    /// The last applied entry and the membership. Shared, so that code outside openraft can read them.
    pub(super) position: Arc<Mutex<Position>>,
    diverged: watch::Sender<bool>,
}

/// How far the state machine has applied the log. Its lock is held whenever this or the replica's state changes.
#[derive(Clone, Default)]
pub(super) struct Position {
    pub(super) applied: Option<LogId>,
    /// A copy of `applied` for readers that must not wait for reducers.
    pub(super) shared_applied: Arc<Mutex<Option<LogId>>>,
    pub(super) membership: StoredMembership,
    /// The last committed entry that was not applied because the replica's state had diverged from the others'. Raft
    /// keeps running meanwhile, as this node's log counts towards the quorum.
    passed: Option<LogId>,
}

impl Machine {
    /// Starts from the disk's snapshot, if there is one; the engine applies the committed log after it.
    pub(super) fn open(replica: Arc<dyn Replica>, log: Log, diverged: watch::Sender<bool>) -> Result<Machine, Stop> {
        let mut position = Position::default();
        if let Some(KeptSnapshot { head, bytes }) = log.journal.snapshot() {
            let meta = meta_of(&head)?;
            Restored::decode(replica.clone(), &*log.journal, &bytes)?.flush(&*log.journal)?();
            position.stand_at(&meta);
        }
        Ok(Machine { replica, log, position: Arc::new(Mutex::new(position)), diverged })
    }
}

impl Position {
    /// After a diverged state was replaced, applies up to `RUN_MAX` of the entries that were skipped meanwhile. Returns
    /// `false` when none remain, which means that the replica has caught up.
    pub(super) fn apply_skipped(&mut self, replica: &dyn Replica, log: &Log) -> Result<bool, Stop> {
        let run = log.entries_between(self.applied, self.passed, RUN_MAX);
        if run.is_empty() {
            self.passed = None;
            return Ok(false);
        }
        replica.apply(&batches(run.iter()))?;
        self.follow(run.iter());
        Ok(true)
    }

    /// An injected bug for testing the simulator: applies all log entries, whether or not they are committed.
    #[cfg(feature = "bugs")]
    pub(super) fn run_ahead(&mut self, replica: &dyn Replica, log: &Log) -> Result<(), Stop> {
        let run = log.entries_between(self.applied, log.last(), usize::MAX);
        replica.apply(&batches(run.iter()))?;
        self.follow(run.iter());
        Ok(())
    }

    /// Sets the last applied entry and the membership to those of a snapshot.
    pub(super) fn stand_at(&mut self, meta: &SnapshotMeta) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish_applied();
    }

    fn publish_applied(&self) {
        *self.shared_applied.lock().unwrap_or_else(PoisonError::into_inner) = self.applied;
    }

    /// Updates the last applied entry and the membership after `entries` were applied.
    fn follow<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        for entry in entries {
            debug_assert!(self.applied < Some(entry.log_id), "entries are applied in order, and only once");
            self.applied = Some(entry.log_id);
            if let Payload::Membership(membership) = &entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
        }
        self.publish_applied();
    }
}

fn batches<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Proposal> {
    let proposals = entries.filter_map(|entry| match &entry.payload {
        Payload::Normal(proposal) => Some(proposal.clone()),
        _ => None,
    });
    proposals.collect()
}

/// Waits for one item, then returns all ready items up to [`RUN_MAX`]. Returns an empty vector at the end of the
/// stream. There is usually only one item, so no capacity is reserved.
async fn next_run<T>(entries: &mut (impl Stream<Item = Result<T, io::Error>> + Unpin)) -> Result<Vec<T>, io::Error> {
    let mut run = Vec::new();
    let taken = future::poll_fn(|context| {
        while run.len() < RUN_MAX {
            match entries.poll_next_unpin(context) {
                Poll::Ready(Some(entry)) => run.push(entry?),
                Poll::Pending if run.is_empty() => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    });
    taken.await.map(|()| run)
}

/// Runs `act` on a thread for blocking work if the disk's operations block, and otherwise in place.
pub(crate) async fn off_task<R: Send + 'static>(
    journal: &Arc<dyn Journal>,
    act: impl FnOnce() -> R + Send + 'static,
) -> io::Result<R> {
    off_task_if(journal.blocks(), act).await
}

async fn off_task_if<R: Send + 'static>(long: bool, act: impl FnOnce() -> R + Send + 'static) -> io::Result<R> {
    // During runtime shutdown `act` is not run, and no task is left to notify.
    if long { crate::base::process::off_task(act).await.map_err(io::Error::other) } else { Ok(act()) }
}

/// Adapts an unfinished snapshot to `Write`. Retains the first disk error, which the serializer cannot pass on.
struct Drafted {
    draft: Box<dyn Draft>,
    failed: Option<DiskError>,
}

impl Write for Drafted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.draft.write(bytes) {
            Ok(()) => Ok(bytes.len()),
            Err(error) => {
                self.failed.get_or_insert_with(|| error.clone());
                Err(io::Error::other(error))
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Retains the first error of a reader, like `Drafted`.
struct Watched {
    input: Box<dyn Read + Send>,
    failed: Option<Stop>,
}

impl Read for Watched {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.input.read(into).inspect_err(|error| {
            self.failed.get_or_insert_with(|| snapshot_rows::read_error(error));
        })
    }
}

/// A decoded snapshot.
pub(super) struct Restored {
    install: Install,
    rows: Option<SnapshotRows>,
}

impl Restored {
    /// Reads in pieces, so that only the decoded state is held in memory.
    pub(super) fn decode(
        replica: Arc<dyn Replica>,
        journal: &dyn Journal,
        bytes: &Arc<dyn SnapshotBytes>,
    ) -> Result<Restored, Stop> {
        let rows = SnapshotRows::of(journal, bytes)?;
        let content = rows.as_ref().map_or_else(|| streams::stream(bytes, 0), SnapshotRows::without_rows);
        let mut watched = Watched { input: content.reader, failed: None };
        let restored = replica.restore(&mut watched, content.length);
        // Report a read failure as a disk error, not as invalid content.
        Ok(Restored { install: watched.failed.map_or(restored, Err)?, rows })
    }

    /// Flushes the sleeping rooms of the snapshot, which must be durable. Returns a closure that installs it.
    pub(super) fn flush(self, journal: &dyn Journal) -> Result<impl FnOnce() + Send + use<>, Stop> {
        let Restored { install, rows } = self;
        let is_flushed = rows.as_ref().is_some_and(|rows| rows.flush(true));
        let sleeping = rows.map(|rows| rows.sleeping()).transpose()?;
        if is_flushed && let Err(stop) = snapshot_rows::drop_flushed_rows(journal, KEPT_ROWS_MAX) {
            tracing::warn!("the sleeping rooms are stored twice until the next snapshot: {stop}");
        }
        Ok(move || install(sleeping))
    }
}

/// Writes a captured state as a snapshot, in pieces.
fn write_saved(journal: &dyn Journal, head: SnapshotHead, saved: Saved) -> Result<Arc<dyn Finished>, Stop> {
    let mut drafted = Drafted { draft: journal.draft(head)?, failed: None };
    let written = saved(&mut drafted);
    drafted.failed.map_or(written, |error| Err(error.into()))?;
    Ok(drafted.draft.finish()?)
}

/// Makes a snapshot of this node's state durable, and then flushes its sleeping rooms.
fn keep_and_flush(journal: &dyn Journal, finished: &dyn Finished, replica: &dyn Replica) -> Result<(), Stop> {
    let rows = SnapshotRows::of(journal, &finished.bytes())?;
    if bugs::is(Bug::FlushBeforeSnapshot)
        && let Some(rows) = &rows
    {
        rows.flush(false);
    }
    if finished.keep()? && rows.is_none_or(|rows| rows.flush(false)) {
        replica.rebase(journal.cold().and_then(|cold| cold.view()));
    }
    Ok(())
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = EngineSnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        Ok((position.applied, position.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + Send,
    {
        let mut entries = entries.fuse();
        loop {
            let run = next_run(&mut entries).await?;
            if run.is_empty() {
                return Ok(());
            }
            let (applied_before, verdicts) = {
                let mut position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
                // The first index is 0.
                let before = position.applied.map(|applied| applied.index);
                // Skip entries that an installed state already includes.
                let fresh = || run.iter().map(|(entry, _)| entry).filter(|entry| Some(entry.log_id.index) > before);
                let next = fresh().find_map(|entry| match &entry.payload {
                    Payload::Normal(proposal) => Some(proposal),
                    _ => None,
                });
                if next.is_some_and(|next| !self.replica.can_run(next)) {
                    self.diverged.send(true);
                }
                if *self.diverged.borrow() {
                    position.passed = run.last().map(|(entry, _)| entry.log_id);
                    (Some(u64::MAX), Vec::new())
                } else {
                    let batches = batches(fresh());
                    let verdicts = self.replica.apply(&batches).map_err(io::Error::other)?;
                    debug_assert_eq!(verdicts.len(), batches.len(), "each batch is applied or skipped");
                    position.follow(fresh());
                    (before, verdicts)
                }
            };
            let mut verdicts = verdicts.into_iter();
            for (entry, responder) in run {
                let verdict = match entry.payload {
                    Payload::Normal(_) if Some(entry.log_id.index) <= applied_before => EntryResult::Skipped,
                    Payload::Normal(_) => verdicts.next().expect("one verdict a batch"),
                    _ => EntryResult::Applied,
                };
                if let Some(responder) = responder {
                    responder.send(verdict);
                }
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> EngineSnapshotBuilder {
        // Position and state are taken together, so that the snapshot's index is that of its state.
        let position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        EngineSnapshotBuilder {
            saved: Some(self.replica.save()),
            replica: self.replica.clone(),
            position: position.clone(),
            log: self.log.clone(),
            #[cfg(feature = "bugs")]
            machine: self.position.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let SnapshotData { bytes, finished } = snapshot;
        let replica = self.replica.clone();
        let journal = self.log.journal.clone();
        let head = head_of(meta);
        let begun = Instant::now();
        // Decode the snapshot, make it durable, and only then publish it. The first two steps may be slow.
        let installed = off_task_if(self.log.journal.takes_states_off_tasks(), move || {
            let stopped = |stop: Stop| {
                replica.report_stop(&stop);
                io::Error::other(stop)
            };
            let restored = Restored::decode(replica.clone(), &*journal, &bytes).map_err(stopped)?;
            // In openraft's test suite, a snapshot does not arrive over the network.
            let copy = || snapshot_rows::write(&*journal, head, streams::stream(&bytes, 0));
            finished.map_or_else(copy, Ok).and_then(|finished| Ok(finished.keep()?)).map_err(io::Error::other)?;
            restored.flush(&*journal).map_err(stopped)
        });
        let install = installed.await??;
        let mut position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        install();
        // The old state is gone, and so is any divergence.
        position.passed = None;
        position.stand_at(meta);
        self.diverged.send(false);
        drop(position);
        self.log.snapshot_meters.installed_time.record_time(begun.elapsed());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let Some(KeptSnapshot { head, bytes }) = self.log.journal.snapshot() else { return Ok(None) };
        let meta = meta_of(&head).map_err(io::Error::other)?;
        Ok(Some(Snapshot { meta, snapshot: SnapshotData { bytes, finished: None } }))
    }
}

/// Writes one snapshot for the engine.
pub(super) struct EngineSnapshotBuilder {
    saved: Option<Saved>,
    replica: Arc<dyn Replica>,
    position: Position,
    log: Log,
    #[cfg(feature = "bugs")]
    machine: Arc<Mutex<Position>>,
}

#[cfg(feature = "bugs")]
impl EngineSnapshotBuilder {
    /// Injected bugs for testing the simulator: delays the snapshot so that a newer one overtakes it, or labels it with
    /// a later index than that of its state.
    async fn err(&mut self) {
        let slow = self.position.applied.is_some_and(|id| id.index % 2 == 1);
        if bugs::is(Bug::OlderSnapshotOverNewer) && slow {
            // Faster snapshots from other nodes overtake this one.
            tokio::time::sleep(std::time::Duration::from_secs(8)).await;
        }
        if bugs::is(Bug::SnapshotIndexAhead) {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            self.position = self.machine.lock().unwrap_or_else(PoisonError::into_inner).clone();
        }
    }
}

impl RaftSnapshotBuilder<Types> for EngineSnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let saved = self.saved.take().ok_or_else(|| io::Error::other("a builder builds one snapshot"))?;
        #[cfg(feature = "bugs")]
        self.err().await;
        let mut meta =
            SnapshotMeta { last_log_id: self.position.applied, last_membership: self.position.membership.clone() };
        if bugs::is(Bug::SnapshotWithoutMembership) {
            meta.last_membership = StoredMembership::default();
        }
        let journal = self.log.journal.clone();
        let head = head_of(&meta);
        let replica = self.replica.clone();
        let begun = Instant::now();
        let bytes = off_task_if(self.log.journal.takes_states_off_tasks(), move || {
            let finished = write_saved(&*journal, head, saved)?;
            keep_and_flush(&*journal, &*finished, &*replica)?;
            Ok::<_, Stop>(finished.bytes())
        });
        self.log.is_building.store(true, Ordering::Relaxed);
        let bytes = bytes.await;
        self.log.is_building.store(false, Ordering::Relaxed);
        let bytes = match bytes? {
            Ok(bytes) => {
                self.log.postponed.over();
                bytes
            }
            Err(stop) => {
                // Returning an error would stop the engine, although the log still holds everything. Return an empty
                // snapshot instead, which the engine ignores. If the whole disk has failed, the log fails too.
                self.log.postponed.add(stop);
                meta = SnapshotMeta::default();
                Arc::new(InMemory(Bytes::new()))
            }
        };
        self.log.snapshot_meters.built_time.record_time(begun.elapsed());
        Ok(Snapshot { meta, snapshot: SnapshotData { bytes, finished: None } })
    }
}
