//! The local replica: applies committed batches to the store, keeps recent history, and publishes the results.

use std::any::Any;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::hints;
use conflux_core::level::SettledFiles;
use conflux_core::payload::digest_foreign;
use conflux_core::sleep::{AllRooms, ColdRows, LargeRoom, Sleeping};
use conflux_core::snapshot::carries_code;
use conflux_core::{Applied, Batch, BatchId, Changes, Code, Committed, Container, Halt, History, Index, Owed, Store};
use conflux_core::{CallNumber, Digest, Outcome, Payload, PayloadError, Upgrade, panics};
use tokio::time::Instant;

use crate::base::offload::Offload;
use crate::base::process;
use crate::calls::call_queue::CallQueue;
use crate::calls::trace;
use crate::disk::history::ForgetHistoryError;
use crate::message::{Checkpoint, Source};
use crate::raft::{EntryResult, Install, Proposal, Replica, Saved};
use crate::replica::any::{AnyReplica, Frozen, SampleDigest};
use crate::replica::pending::PendingWork;
use crate::replica::published::{Published, StateInfo};
use crate::replica::recent_calls::RecentCalls;
use crate::replica::recorder::{Recorder, place_of};
use crate::replica::unsent::Unsent;
use crate::stop::Stop;

/// The results of batches that were applied under one lock of the store, and that are published together.
struct AppliedRun<C: Container> {
    changes: Vec<Changes<C>>,
    /// The memory that the batches hold.
    bytes: usize,
    /// The outcomes of this node's calls.
    resolved: Vec<(CallNumber, Outcome<C>)>,
    is_upgraded: bool,
}

/// A past state, the container that reduces the actions after it, and the action that produced it.
pub(crate) struct Past<C: Container> {
    pub(crate) container: Arc<C>,
    pub(crate) state: Arc<C::State>,
    action: Option<Committed<C>>,
}

/// The current state, with its index and the container that reduces the actions after it.
pub(crate) struct Present<C: Container> {
    pub(crate) container: Arc<C>,
    pub(crate) state: Arc<C::State>,
    pub(crate) index: Index,
    /// How often the state has been replaced as a whole, for example by a snapshot.
    pub(crate) resets: u64,
}

/// Maximum size of the actions kept for subscribers and for reading past states.
const HISTORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Copying the state is logged if it takes this long, because no caller is answered meanwhile.
const SLOW_COPY: Duration = Duration::from_millis(50);

/// Approximate limit on holding the store's write lock, which blocks readers.
const HOLD_MAX: Duration = Duration::from_millis(5);

/// The state after a batch, computed in advance so that applying the batch need not run the reducer again.
pub(crate) struct Precomputed<C: Container> {
    pub(crate) batch: BatchId,
    pub(crate) state: Arc<C::State>,
    /// How often the replica's state had been replaced as a whole when this computation began. A further replacement
    /// invalidates `state`.
    pub(crate) resets: u64,
}

pub(crate) struct Sample<C: Container> {
    pub(crate) place: Checkpoint,
    pub(crate) state: Arc<C::State>,
    /// The sum of the sleeping rooms' digests.
    asleep: u128,
    /// How often the replica's state had been replaced as a whole. A further replacement invalidates the sample.
    pub(crate) resets: u64,
}

/// An upgrade clears the history. This keeps the parts that the writer of the tables needs, until its next pass.
pub(super) struct LastUpgrade<C: Container> {
    pub(super) before: AllRooms<C>,
    pub(super) after: AllRooms<C>,
    /// The number of the replacement of the state that the upgrade is.
    pub(super) resets: u64,
    /// The index after which `actions` begin.
    pub(super) first: Index,
    pub(super) actions: Vec<Committed<C>>,
}

/// This node's replica: the committed state and its recent actions. Locks are taken in this order: `store`, `history`,
/// `recent_calls`, `calls`.
pub(crate) struct Local<C: Container> {
    store: RwLock<Store<C>>,
    history: Mutex<History<C>>,
    recent_calls: Mutex<RecentCalls<C>>,
    /// Writes the history to disk, if the node keeps it there.
    pub(crate) recorder: Option<Recorder>,
    /// Holds batches for the continuous backup, if the node has one.
    unsent: Option<Arc<Unsent>>,
    calls: Arc<CallQueue<C>>,
    pub(crate) published: Arc<Published>,
    applying: Offload,
    /// The precomputed states of batches that are not applied yet.
    precomputed: Mutex<VecDeque<Precomputed<C>>>,
    /// The latest state sampled for comparison with other replicas.
    sample: Mutex<Option<Sample<C>>>,
    pub(super) last_upgrade: Mutex<Option<LastUpgrade<C>>>,
    /// Counts the flushes of sleeping rooms, so that copies of the store can follow them.
    pub(crate) flushes: AtomicU64,
    #[cfg(feature = "bugs")]
    opened: Instant,
}

impl<C: Container> Local<C> {
    pub(crate) fn new(
        container: Arc<C>,
        calls: Arc<CallQueue<C>>,
        history_max: usize,
        recorder: Option<Recorder>,
        unsent: Option<Arc<Unsent>>,
    ) -> Self {
        let store = Store::new(container);
        let history = History::new(store.index(), store.state().clone(), history_max, HISTORY_BYTES_MAX);
        let published = Arc::new(Published::new(&store));
        Local {
            store: RwLock::new(store),
            history: Mutex::new(history),
            recent_calls: Mutex::new(RecentCalls::new(history_max, HISTORY_BYTES_MAX)),
            recorder,
            unsent,
            calls,
            published,
            sample: Mutex::default(),
            last_upgrade: Mutex::default(),
            flushes: AtomicU64::new(0),
            applying: Offload::default(),
            precomputed: Mutex::default(),
            #[cfg(feature = "bugs")]
            opened: Instant::now(),
        }
    }

    pub(crate) fn store(&self) -> RwLockReadGuard<'_, Store<C>> {
        self.store.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the resulting state of a batch in flight, so that applying it need not run the reducer.
    pub(crate) fn expect(&self, precomputed: Precomputed<C>) {
        self.precomputed.lock().unwrap_or_else(PoisonError::into_inner).push_back(precomputed);
    }

    /// Discards the precomputed states when the leader drops its working copy of the state. Batches still in flight are
    /// then reduced normally.
    pub(crate) fn expect_nothing(&self) {
        self.precomputed.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Takes the precomputed state of a batch, if there is a valid one.
    fn take_precomputed(&self, batch: BatchId) -> Option<Arc<C::State>> {
        let precomputed = {
            let mut all = self.precomputed.lock().unwrap_or_else(PoisonError::into_inner);
            let at = all.iter().position(|it| it.batch == batch)?;
            all.drain(..=at).next_back()?
        };
        (precomputed.resets == self.resets()).then_some(precomputed.state)
    }

    /// Lets slow reducers run under `block_in_place`, so that they do not stall other tasks. Call this only when every
    /// later batch will be applied from a Tokio task.
    pub(crate) fn allow_blocking(&self) {
        self.applying.allow_blocking();
    }

    pub(crate) fn container(&self) -> Arc<C> {
        self.store().container().clone()
    }

    /// Rebuilds the state at `index`. Returns `None` if the history no longer or not yet includes it.
    pub(crate) fn state_at(&self, index: Index) -> Option<Past<C>> {
        let (container, mut state, path) = {
            // Read container and history under the store lock, because an upgrade changes both.
            let store = self.store();
            let (state, path) = self.history(|history| history.path_to(index))?;
            (store.container().clone(), state, path)
        };
        if !path.is_empty() {
            Committed::reduce_all(&path, &container, Arc::make_mut(&mut state)).ok()?;
        }
        Some(Past { container, state, action: path.into_iter().next_back() })
    }

    pub(crate) fn history<R>(&self, inspect: impl FnOnce(&History<C>) -> R) -> R {
        inspect(&self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn recent_calls(&self) -> MutexGuard<'_, RecentCalls<C>> {
        self.recent_calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the actions that a subscriber must receive after index `last`, or `Owed::Reset` if it needs a whole
    /// state. `resets` is the value of `Local::resets` when this node delivered `last`, if it did.
    ///
    /// Also returns the current value of `Local::resets`, but only once the history has reached `last`. Until then,
    /// `last` does not refer to this history.
    pub(crate) fn since(&self, last: Index, resets: Option<u64>, max: usize) -> (Owed<C>, Option<u64>) {
        self.history(|history| {
            let now = history.resets();
            let same = resets.is_none_or(|then| then == now) || bugs::is(Bug::GapAtSnapshot);
            let has_come = last <= history.last();
            (if same { history.since(last, max) } else { Owed::Reset }, has_come.then_some(now))
        })
    }

    /// Returns how often the state was replaced as a whole, for example by a snapshot or an upgrade.
    pub(crate) fn resets(&self) -> u64 {
        self.history(History::resets)
    }

    pub(crate) fn present(&self) -> Present<C> {
        let store = self.store();
        let container = store.container().clone();
        let state = store.state().clone();
        Present { container, state, index: store.index(), resets: self.history(History::resets) }
    }

    /// Returns a copy of the store with the `uncommitted` batches applied. A batch that was not decided directly after
    /// the last applied one is skipped.
    pub(crate) fn ahead(&self, uncommitted: &[Proposal]) -> Store<C> {
        let mut store = self.store().clone();
        for proposal in uncommitted {
            // An invalid batch stops the node only when it is committed. Here it just ends the preview.
            let Ok(batch) = batch::<C>(proposal, Proposal::decoded) else { break };
            if store.apply(&batch, |_, _, _| {}).is_err() {
                break;
            }
        }
        store
    }
}

/// Returns the batch in a Raft proposal: the original if this node proposed it, or else a decoded one.
fn batch<C: Container>(
    proposal: &Proposal,
    decoded: impl FnOnce(&Proposal) -> Option<Arc<dyn Any + Send + Sync>>,
) -> Result<Arc<Batch<C>>, Stop> {
    match decoded(proposal).map(Arc::downcast::<Batch<C>>) {
        Some(Ok(batch)) => Ok(batch),
        _ => Ok(Arc::new(Batch::decode(&proposal.bytes)?)),
    }
}

impl<C: Container> Replica for Local<C> {
    fn apply(&self, proposals: &[Proposal]) -> Result<Vec<EntryResult>, Stop> {
        let container = self.store().container().clone();
        let apply = || panics::caught("applying a committed entry", || self.try_apply(proposals));
        let applied = self.applying.run_of(&container, apply).unwrap_or_else(|failure| {
            let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
            self.put_back(&mut store);
            Err(Halt::Reducer { index: store.index(), failure }.into())
        });
        applied.inspect_err(|stop| self.report_stop(stop))
    }

    fn can_run(&self, first: &Proposal) -> bool {
        let store = self.store();
        // A new member gets the log from the beginning, which an earlier version may have written.
        store.head() != BatchId::ROOT
            || Batch::<C>::peek(&first.bytes)
                .is_ok_and(|header| Halt::check_code(&**store.container(), header.version, header.code).is_ok())
    }

    fn report_stop(&self, stop: &Stop) {
        self.published.stop(stop);
    }

    fn save(&self) -> Saved {
        let store = self.store().clone();
        // After a restart from this snapshot, the log no longer supplies the earlier batches to the history.
        let await_history = self.recorder.as_ref().map(|recorder| recorder.files.flush(true));
        Box::new(move |output| {
            store.save_to(output)?;
            if let Some(wait) = await_history {
                wait();
            }
            Ok(())
        })
    }

    fn restore(self: Arc<Self>, input: &mut dyn Read, length: u64) -> Result<Install, Stop> {
        let container = self.store().container().clone();
        let mut input = BufReader::with_capacity(1, input);
        let layout = input.fill_buf().map_err(|error| Stop::Contents("the snapshot".into(), error.to_string()))?;
        let has_code = carries_code(layout);
        let mut restored = Store::restore_from(container, &mut input, length, Code::Same)?;
        Ok(Box::new(move |sleeping: Option<Sleeping>| {
            if let Some(sleeping) = sleeping {
                restored.set_sleeping(sleeping);
            }
            self.install(restored, has_code);
        }))
    }

    fn rebase(&self, flushed: Option<Arc<dyn ColdRows>>) {
        // The old changes are freed after the lock.
        let _before = {
            let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
            let before = store.sleeping().clone();
            store.rebase(flushed);
            before
        };
        self.flushes.fetch_add(1, Ordering::Release);
    }
}

impl<C: Container> Local<C> {
    fn try_apply(&self, proposals: &[Proposal]) -> Result<Vec<EntryResult>, Stop> {
        // Decode before locking, so that readers wait only for reducers.
        let mut batches = Vec::with_capacity(proposals.len());
        let decoded = proposals.iter().try_for_each(|proposal| {
            batch::<C>(proposal, Proposal::take_decoded).map(|batch| batches.push((batch, &*proposal.bytes)))
        });
        let mut verdicts = Vec::with_capacity(batches.len());
        while verdicts.len() < batches.len() {
            let left = &batches[verdicts.len()..];
            if left[0].0.upgrade().is_some() {
                self.published.watchdog.converting(|| self.convert(&left[0].0));
            }
            let until = left.iter().skip(1).position(|(batch, _)| batch.upgrade().is_some());
            let next = &left[..until.map_or(left.len(), |until| until + 1)];
            self.published.watchdog.over(|| self.apply_some(next, &mut verdicts))?;
        }
        // Report a decoding error last: an upgrade before the unreadable batch names the program that can read it.
        decoded.map(|()| verdicts)
    }

    /// Converts the state for an upgrade batch in advance. This may be slow, and would otherwise block readers on the
    /// lock.
    fn convert(&self, batch: &Batch<C>) {
        if self.precomputed.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|it| it.batch == batch.header.id)
        {
            // This node made the batch as leader, and already has the result.
            return;
        }
        let (mut next, resets) = {
            let store = self.store();
            (store.clone(), self.resets())
        };
        // Ignore errors: they recur and are reported when the batch is applied.
        if let Ok(Applied::Changes(_)) = next.apply(batch, |_, _, _| {}) {
            self.expect(Precomputed { batch: batch.header.id, state: next.state().clone(), resets });
        }
    }

    /// Applies a prefix of `batches`, at least one, and publishes the result once. Only the first may be an upgrade.
    fn apply_some(&self, batches: &[(Arc<Batch<C>>, &[u8])], verdicts: &mut Vec<EntryResult>) -> Result<(), Stop> {
        let begun = Instant::now();
        let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
        #[cfg(feature = "bugs")]
        if bugs::is(Bug::SessionsExpireByLocalClock) {
            store.forget_sessions(self.opened.elapsed().saturating_sub(Duration::from_secs(2)));
        }
        let mut run = AppliedRun { changes: Vec::new(), bytes: 0, resolved: Vec::new(), is_upgraded: false };
        let begins_with_upgrade = batches.first().is_some_and(|(batch, _)| batch.upgrade().is_some());
        let before_upgrade = (begins_with_upgrade && self.published.running().has_tables).then(|| store.all_rooms());
        for (batch, encoded) in batches {
            verdicts.push(self.apply_one(&mut store, batch, encoded, &mut run)?);
            if run.is_upgraded || begun.elapsed() > HOLD_MAX {
                break;
            }
        }
        let AppliedRun { changes, bytes, resolved, is_upgraded } = run;
        let mut last_upgrade = None;
        let left = {
            let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
            if is_upgraded {
                self.note_upgrade(&store);
                last_upgrade = before_upgrade.map(|before| LastUpgrade {
                    before,
                    after: store.all_rooms(),
                    resets: history.resets() + 1,
                    first: history.first(),
                    actions: history.tail(usize::MAX).collect(),
                });
                // No action leads from the old state to the converted one.
                history.reset(store.index(), store.state().clone());
            } else {
                history.extend(changes, bytes, store.state());
            }
            history.take_left()
        };
        self.published.publish_roster(store.roster());
        self.published.publish_running(&store, is_upgraded);
        if is_upgraded {
            // Without tables, no writer would take it.
            last_upgrade.take_if(|_| !self.published.running().has_tables);
            *self.last_upgrade.lock().unwrap_or_else(PoisonError::into_inner) = last_upgrade;
        }
        self.published.publish(StateInfo::of(&store), is_upgraded);
        let chosen_forgotten = store.sessions().chosen_forgotten();
        drop(store);
        // Answer only after publishing, so that a caller sees its own change in the state.
        self.calls.resolve(resolved, chosen_forgotten);
        self.published.applied.notify_one();
        // Dropping a large state is slow, and would delay the next batch.
        if let Some(state) = left
            && process::has_threads()
        {
            process::spawn(process::off_task(move || drop(state)));
        }
        Ok(())
    }

    /// Applies one batch to `store`, and adds what is still to be published to `run`.
    fn apply_one(
        &self,
        store: &mut Store<C>,
        batch: &Arc<Batch<C>>,
        encoded: &[u8],
        run: &mut AppliedRun<C>,
    ) -> Result<EntryResult, Stop> {
        debug_assert!(!run.is_upgraded, "an upgrade ends its run");
        let session = self.calls.key(store);
        let is_next = batch.header.prev == store.head();
        let index_before = store.index();
        let level_before = store.level();
        if batch.header.compare && is_next {
            self.take_sample(store, batch.header.id);
        }
        let recorder = self.recorder.as_ref().filter(|recorder| is_next && recorder.prepare(store, &batch.header));
        let precomputed = self.take_precomputed(batch.header.id);
        // If the state is shared, even with the sample above, the first action would copy it. Copy it here to
        // measure the time.
        let is_held = precomputed.is_none() && Arc::strong_count(store.state()) > 1;
        if is_held && is_next && batch.actions() > 0 {
            let copying = Instant::now();
            store.unshare();
            self.log_slow_copy(copying.elapsed());
        }
        let was_converting = store.sweep().is_some_and(|sweep| sweep.earlier.is_some());
        let applied = match precomputed {
            Some(state) => store.apply_made(batch, state, session, &mut run.resolved),
            None => store.apply_for(batch, session, &mut run.resolved),
        };
        let applied = applied.inspect_err(|_| self.put_back(store))?;
        debug_assert!(store.level() >= level_before, "the format level never falls");
        // A call without an action takes few encoded bytes, but a whole record in memory.
        let held_bytes = batch.held_bytes().max(encoded.len());
        run.bytes += held_bytes;
        let Applied::Changes(changes) = applied else {
            debug_assert_eq!(store.index(), index_before, "a skipped batch uses no index");
            return Ok(EntryResult::Skipped);
        };
        debug_assert_eq!(store.head(), batch.header.id, "an applied batch is the head of the chain");
        debug_assert!(store.index() >= index_before, "indexes only grow");

        trace::applied(self.calls.node(), batch, store);
        run.is_upgraded = changes.is_upgrade();
        if let Some(upgrade) = batch.upgrade() {
            upgrade.release();
        }
        if was_converting && store.sweep().is_none() {
            self.published.has_swept.store(true, Ordering::Relaxed);
        }
        let is_purge = batch.addendum().is_some_and(|addendum| addendum.purge.is_some());
        // Outcomes age by `elapsed`, which pauses while the cluster is down, so they may need further purges.
        if !is_purge || store.sessions().has_contents() {
            self.published.content_ms.store(store.stamps().time_ms, Ordering::Relaxed);
        }
        if let Some(recorder) = recorder {
            recorder.record(&changes, encoded.len());
            // No action leads to the converted state, and a purge removes only whole segments.
            if run.is_upgraded {
                recorder.start(store, store.stamps().time_ms);
            } else if is_purge {
                recorder.restart();
            }
        }
        if let Some(unsent) = &self.unsent {
            unsent.push(place_of(store), encoded);
        }
        self.recent_calls().push(&changes, held_bytes);
        run.changes.push(changes);
        if self.calls.key(store) != session {
            // Resolve the old session's calls first. The same run may decide its last calls and expire it, which
            // restarts the numbering.
            let resolved = std::mem::take(&mut run.resolved);
            self.calls.resolve(resolved, store.sessions().chosen_forgotten());
            self.calls.reconcile(store, false);
        }
        Ok(EntryResult::Applied)
    }

    /// Keeps the state from before the batch `id`, whose digest the replicas will compare.
    fn take_sample(&self, store: &Store<C>, id: BatchId) {
        let place = Checkpoint { batch: id, index: store.index() };
        let asleep = store.sleeping().totals().sum;
        let sample = Sample { place, state: store.state().clone(), asleep, resets: self.resets() };
        *self.sample.lock().unwrap_or_else(PoisonError::into_inner) = Some(sample);
        self.published.sampled.notify_one();
    }

    fn note_upgrade(&self, store: &Store<C>) {
        let node = &**self.calls.node();
        let running = store.container().version();
        tracing::info!(
            target: "conflux::upgrades",
            "{node}: upgraded to version {running}, code {:.12}, at index {}",
            store.code().to_string(),
            store.index()
        );
        // Each node converted the state for itself.
        self.published.set_reshaped(true);
    }

    fn log_slow_copy(&self, took: Duration) {
        self.published.state_copy_time.record_time(took);
        if took >= SLOW_COPY {
            tracing::warn!(
                node = &**self.calls.node(),
                "calls were blocked for {took:?} while the state was copied, because a snapshot, a state comparison \
                 or a retained change still referenced it. Use persistent (structurally shared) collections to make \
                 copies cheap"
            );
        }
    }

    /// Restores the last published state after a batch failed, so that readers never see a partly applied batch.
    fn put_back(&self, store: &mut Store<C>) {
        let history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let last = history.last();
        let Some((mut state, path)) = history.path_to(last) else { return };
        let replay = || path.iter().all(|change| change.reduce(store.container(), Arc::make_mut(&mut state)).is_ok());
        if panics::caught("the reducer", replay) == Ok(true) {
            store.put_back(last, state);
        }
    }

    /// A deliberate bug for testing the simulator: reduces the last action a second time.
    #[cfg(feature = "bugs")]
    pub(crate) fn apply_again(&self) {
        let Some(last) = self.history(|history| history.tail(1).next()) else { return };
        let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
        let index = store.index();
        let mut state = store.state().clone();
        if last.reduce(store.container(), Arc::make_mut(&mut state)).is_ok() {
            store.put_back(index, state);
        }
    }

    fn install(&self, restored: Store<C>, has_code: bool) {
        let index = restored.index();
        self.published.set_reshaped(restored.is_reshaped());
        self.published.snapshot_purged_before.store(restored.purged_before(), Ordering::Relaxed);
        self.published.content_ms.store(restored.stamps().time_ms, Ordering::Relaxed);
        {
            let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
            let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
            history.reset(index, restored.state().clone());
            self.recent_calls().reset(place_of(&restored));
            if let Some(unsent) = &self.unsent {
                unsent.reset(place_of(&restored));
            }
            // The snapshot that a node opens with continues its own history.
            self.recorder.iter().filter(|_| store.head() != BatchId::ROOT).for_each(Recorder::restart);
            self.published.publish_roster(restored.roster());
            self.published.publish_running(&restored, true);
            if has_code {
                self.published.set_saved(&self.published.running());
            }
            *store = restored;
        }
        let store = self.store();
        self.calls.reconcile(&store, true);
        let news = StateInfo::of(&store);
        drop(store);
        self.published.publish(news, true);
    }
}

impl<C: Container> AnyReplica for Local<C> {
    fn resets(&self) -> u64 {
        Local::resets(self)
    }

    fn digest_sample(&self, comparing: &Offload) -> Option<SampleDigest> {
        let sample = self.sample.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Sample { place, state, asleep, resets } = sample.filter(|sample| sample.resets == self.resets())?;
        let begun = Instant::now();
        let digest = comparing.run(hints::may_take_long(&*self.container()), || digest_foreign(&*state));
        Some(SampleDigest {
            place,
            resets,
            digest: digest.map(|digest| Digest(digest.0 ^ asleep)),
            took: begun.elapsed(),
        })
    }

    fn digest_at(&self, index: Index, comparing: &Offload) -> Option<Result<Digest, PayloadError>> {
        comparing.run(hints::may_take_long(&*self.container()), || Some(digest_foreign(&*self.state_at(index)?.state)))
    }

    fn action_at(&self, index: Index, comparing: &Offload) -> Option<String> {
        comparing.run(hints::may_take_long(&*self.container()), || {
            let json = self.state_at(index)?.action.filter(|action| action.index == index)?.action.to_json();
            Some(json.map_or_else(|error| error.to_string(), |json| json.to_string()))
        })
    }

    fn history_begins(&self) -> Index {
        self.history(History::first)
    }

    fn begin_as(&self, source: Source) -> bool {
        let mut store = self.store.write().unwrap_or_else(PoisonError::into_inner);
        if store.head() != BatchId::ROOT || self.published.running().source == source {
            return true;
        }
        let Ok(begun) = Store::beginning(store.container().clone(), source.version, source.code) else {
            self.published.join(source);
            return false;
        };
        let is_other_version = !Arc::ptr_eq(store.container(), begun.container());
        *store = begun;
        self.published.publish_running(&store, true);
        if is_other_version {
            self.history.lock().unwrap_or_else(PoisonError::into_inner).reset(store.index(), store.state().clone());
            self.published.publish(StateInfo::of(&store), true);
            self.calls.check_unsent(store.container());
        }
        true
    }

    fn load(&self, upgrade: &Upgrade) -> Result<(), String> {
        let running = self.container();
        let new = upgrade.container(&*running)?;
        crate::tables::check(&*new)?;
        crate::tables::check_format_level(&*new, self.published.news_now().level).map_err(|why| why.to_string())?;
        Ok(())
    }

    fn is_converted_by(&self, code: &[u8]) -> bool {
        let store = self.store().clone();
        // A failure counts as a conversion, because it may be temporary, and the leader may then succeed.
        let Ok(next) = store.container().of_edition(code) else { return true };
        let conversion = store.conversion_to(&next);
        if conversion.is_rollback || conversion.has_new_shape() {
            return conversion.has_new_shape();
        }
        match store.converted(conversion, true) {
            Ok(converted) => conversion.is_irreversible(store.state(), &converted),
            Err(_) => true,
        }
    }

    fn sleeping(&self) -> Arc<Sleeping> {
        self.store().sleeping().clone()
    }

    fn prepare_put(&self, room: &LargeRoom) {
        let container = self.store().container().clone();
        if let Some(rooms) = container.rooms() {
            rooms.prepare_put(room);
        }
    }

    fn count_wrong_timers(&self, clock_ms: u64) -> Result<usize, conflux_core::RoomError> {
        let work = PendingWork::of(&self.store(), clock_ms);
        work.count_wrong_timers()
    }

    fn view_names(&self) -> Vec<(Option<String>, String)> {
        let container = self.container();
        let users = container.users();
        let kinds = conflux_core::addressing::kinds(&*container);
        if kinds.is_empty() {
            return users.views().map(|name| (None, name.to_owned())).collect();
        }
        let mut names = Vec::new();
        for kind in kinds {
            let room = kind.room("any");
            let views = kind.views.iter().filter(|name| !users.has_select(Some(&room), name));
            names.extend(views.map(|name| (Some(kind.name.clone()), name.clone())));
        }
        names
    }

    fn settled_files(&self) -> SettledFiles {
        self.store().settled_files().clone()
    }

    fn time_of_batch(&self, bytes: &[u8]) -> Option<u64> {
        Batch::<C>::peek(bytes).ok().map(|header| header.stamps.time_ms)
    }

    fn forget_recent(&self, before_ms: u64) {
        let store = self.store();
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        // Stamps from before a reset of the time do not show the age of their batches.
        let kept = before_ms..=store.stamps().time_ms;
        history.forget_outside(&kept, store.state());
        let left = history.take_left();
        self.recent_calls().forget_outside(&kept);
        // Dropping a large state is slow.
        drop((history, store, left));
    }

    fn forget_history(&self, before_ms: u64) -> Result<(), ForgetHistoryError> {
        let Some(recorder) = &self.recorder else { return Ok(()) };
        // No batch is applied meanwhile.
        let store = self.store();
        let lineage = recorder.lineage(store.generation());
        recorder.end_if_before(lineage, before_ms);
        drop(store);
        recorder.files.forget_before(lineage, before_ms)
    }

    fn close_history(&self) {
        if let Some(recorder) = &self.recorder {
            recorder.files.close();
        }
    }

    fn freeze(&self) -> Box<dyn Frozen> {
        Box::new(self.store().clone())
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::{Fork, Incarnation, Retention, Stamps};

    use super::*;
    use crate::api::node::tests::Idle;

    #[test]
    fn an_old_program_stops_at_the_version_before_unreadable_actions() {
        let calls = CallQueue::new("a".into(), Incarnation(1), 1, 1, Arc::default());
        let local = Local::new(Arc::new(Idle), Arc::new(calls), 0, None, None);
        let mut fork = Fork::new(local.store().clone(), 1, Incarnation(1), Retention::default());
        let mut newer = fork.tick(1, Stamps::default(), 0).expect("it fits");
        newer.header.version += 1;
        let run = [newer.encode().expect("it is written"), vec![0xff]];
        let stop = local.try_apply(&run.map(|bytes| Proposal::with_decoded(bytes.into(), Arc::new(())))).err();
        assert!(stop.as_ref().is_some_and(Stop::is_other_code), "{stop:?}");
    }
}
