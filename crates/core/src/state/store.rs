//! The committed state that every node holds, and the application of batches to it.

use std::sync::Arc;
use std::time::Duration;

use crate::api::addressing::kinds;
use crate::api::container::Container;
use crate::api::hints;
use crate::base::bugs::{self, Bug};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::ids::{BatchId, CallNumber, Index, SessionId, SessionKey};
use crate::base::mutation::PATCH_NEEDS_SCRIPT;
use crate::base::payload_error::PayloadError;
use crate::base::pieces::PutState;
use crate::base::room::RoomName;
use crate::base::transition::{Row, Transition};
use crate::log::batch::{Batch, Header, Record, Verdict};
use crate::log::edition::Editions;
use crate::log::holds::Holds;
use crate::log::kept_tables::KeptTables;
use crate::log::level::{
    FORMAT_LEVEL, FORMAT_LEVEL_MIN, OWNERS_LEVEL, RECEIPTS_LEVEL, REPAIR_LEVEL, SLEEP_LEVEL, SettledFiles,
};
use crate::log::roster::Roster;
use crate::log::shared_action::SharedAction;
use crate::state::all_rooms::{AllRooms, Sweep, save_room, unreadable};
pub use crate::state::changes::{Changes, Committed};
use crate::state::outcome::{Outcome, OutcomeRun};
use crate::state::rows::ColdRows;
use crate::state::session::{Corrupt, Sessions};
use crate::state::sleeping::Sleeping;
use crate::state::time_jumps::TimeJumps;
use crate::value::payload::Payload;

/// The maximum of `Store::generation`: the largest integer that is exact in every language, including JavaScript.
pub const GENERATION_MAX: u64 = (1 << 53) - 1;

/// The leader already has the state after each of its batches, but runs the reducer again for one batch in this many,
/// to expose nondeterministic reducers: see [`Store::apply_made`].
const REDUCED_AGAIN: u64 = 16;

/// Specifies which code may have produced the batches and snapshots that a store accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Code {
    /// Accept only the container's own version and code, as a running cluster does.
    #[default]
    Same,
    /// Accept any code, in order to continue with a different container. The saved state is loaded and later actions
    /// are reduced by the new code, even if the results differ from the original ones. Use this only to start a new
    /// history: within a cluster, it would make nodes diverge.
    Changed,
}

/// A node's replicated data: the user's state, its index, and the session table that detects duplicate calls.
pub struct Store<C: Container> {
    pub(crate) container: Arc<C>,
    pub(crate) state: Arc<C::State>,
    pub(crate) index: Index,
    /// The last applied batch. Only a batch that names it as its predecessor can be applied next.
    pub(crate) head: BatchId,
    pub(crate) stamps: Stamps,
    pub(crate) sessions: Sessions<C>,
    pub(crate) roster: Roster,
    /// See [`Store::generation`].
    pub(crate) generation: u64,
    /// The code digest that this cluster's batches and snapshots carry: the container's current one, or the
    /// [one that an earlier release computed](Container::earlier_codes). The latter stays in use because nodes of that
    /// release accept no other.
    pub(crate) code: Digest,
    /// See [`Store::is_reshaped`].
    pub(crate) reshaped: bool,
    /// See [`Store::editions`].
    pub(crate) editions: Editions,
    pub(crate) level: u8,
    pub(crate) settled: SettledFiles,
    /// See [`Store::purged_before`].
    pub(crate) purged_before: u64,
    pub(crate) holds: Holds,
    pub(crate) time_jumps: TimeJumps,
    pub(crate) kept_tables: KeptTables,
    /// The rooms that are not in `state`.
    pub(crate) sleeping: Arc<Sleeping>,
    pub(crate) sweep: Option<Sweep<C>>,
}

impl<C: Container> Clone for Store<C> {
    fn clone(&self) -> Self {
        Store {
            container: self.container.clone(),
            state: self.state.clone(),
            sessions: self.sessions.clone(),
            roster: self.roster.clone(),
            editions: self.editions.clone(),
            settled: self.settled.clone(),
            holds: self.holds.clone(),
            time_jumps: self.time_jumps.clone(),
            kept_tables: self.kept_tables.clone(),
            sleeping: self.sleeping.clone(),
            sweep: self.sweep.clone(),
            ..*self
        }
    }
}

/// The result of applying a batch.
#[derive(Debug)]
pub enum Applied<C: Container> {
    /// The batch's predecessor is not the last applied batch, so its methods saw another state. Every node skips it.
    Skipped,
    /// The batch took effect.
    Changes(Changes<C>),
}

/// An error that forces a node to stop. These errors are never skipped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// The batch comes from a different version of the container.
    #[error(
        "got a batch of version {came} of the container, but this node has version {is}: start it with the version \
         that the cluster runs"
    )]
    Version {
        /// The batch's version.
        came: u32,
        /// This node's version.
        is: u32,
    },
    /// The batch was produced by different code.
    #[error("got a batch made by code {came}, but this node runs code {is}: start it with the same source")]
    Code {
        /// The batch's code digest.
        came: Digest,
        /// This node's code digest.
        is: Digest,
    },
    /// The state's digest differs from the expected one.
    #[error(
        "at index {index} the state here has digest {is}, but it should be {came}: the container is not deterministic, or \
         memory is damaged"
    )]
    Diverged {
        /// The index of the state.
        index: Index,
        /// The expected digest: the majority's, or the one stored in a snapshot.
        came: Digest,
        /// This node's digest.
        is: Digest,
    },
    /// The voters' states differ, and none has a majority.
    #[error(
        "at index {index} the state here has digest {is}, the other voters' digests differ, and no digest has a \
         majority: the container is not deterministic, or there is a HashSet in the state. Start a new cluster from the \
         correct state with `conflux recover`"
    )]
    Divided {
        /// The index of the state.
        index: Index,
        /// This node's digest.
        is: Digest,
    },
    /// The reducer failed on an action that succeeded on the leader.
    #[error(
        "the reducer failed after index {index} on actions that it applied successfully on the leader, so it is not \
         deterministic, or conflux has a bug: {failure}"
    )]
    Reducer {
        /// The index before the batch.
        index: Index,
        /// The reducer's failure.
        failure: Failure,
    },
    /// The batch contradicts the session table.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// The state's digest could not be computed.
    #[error("the state at index {index} cannot be serialized, so it has no digest: {error}")]
    Digest {
        /// The index of the state.
        index: Index,
        /// The serialization error.
        error: PayloadError,
    },
}

impl Halt {
    /// Returns whether the error is a version or code mismatch, which means that the container was changed.
    #[must_use]
    pub fn is_other_code(&self) -> bool {
        matches!(self, Halt::Version { .. } | Halt::Code { .. })
    }

    /// Checks that a version and code digest match the container's.
    ///
    /// # Errors
    /// Returns `Halt::Version` or `Halt::Code` on a mismatch.
    pub fn check_code<C: Container>(container: &C, version: u32, code: Digest) -> Result<(), Halt> {
        let is = container.version();
        let got = version;
        if is != got {
            return Err(Halt::Version { came: got, is });
        }
        let is = container.code();
        let got = code;
        if is == got || container.earlier_codes().contains(&got) {
            return Ok(());
        }
        Err(Halt::Code { came: got, is })
    }

    /// Selects the container that can run data with this version and code digest. Returns `None` if `container` itself
    /// matches, and otherwise the program's [other version](Container::other_version).
    ///
    /// # Errors
    /// As [`check_code`](Self::check_code), if neither matches.
    pub fn maker<C: Container>(container: &C, version: u32, code: Digest) -> Result<Option<C>, Halt> {
        match container.runtime().for_history(version, code) {
            Some(other) => Ok(Some(other)),
            None => Halt::check_code(container, version, code).map(|()| None),
        }
    }
}

impl<C: Container> Store<C> {
    /// Creates a store with the initial state, at index 0.
    #[must_use]
    pub fn new(container: Arc<C>) -> Self {
        let state = Arc::new(container.initial());
        Store {
            code: container.code(),
            container,
            state,
            index: Index::default(),
            head: BatchId::ROOT,
            stamps: Stamps::default(),
            sessions: Sessions::default(),
            roster: Roster::default(),
            generation: 0,
            reshaped: false,
            editions: Editions::default(),
            level: FORMAT_LEVEL_MIN,
            settled: SettledFiles::default(),
            purged_before: 0,
            holds: Holds::default(),
            time_jumps: TimeJumps::default(),
            kept_tables: KeptTables::default(),
            sleeping: Arc::default(),
            sweep: None,
        }
    }

    /// Returns the container whose code the store currently runs.
    #[must_use]
    pub fn container(&self) -> &Arc<C> {
        &self.container
    }

    /// Returns the state. While a clone of the `Arc` is held, the next batch has to copy the state.
    #[must_use]
    pub fn state(&self) -> &Arc<C::State> {
        &self.state
    }

    /// Returns the rooms that sleep.
    #[doc(hidden)]
    #[must_use]
    pub fn sleeping(&self) -> &Arc<Sleeping> {
        &self.sleeping
    }

    /// Returns the work that the last upgrade has left for the sleeping rooms.
    #[doc(hidden)]
    #[must_use]
    pub fn sweep(&self) -> Option<&Sweep<C>> {
        self.sweep.as_ref()
    }

    /// Returns the state together with the rooms that sleep.
    #[doc(hidden)]
    #[must_use]
    pub fn all_rooms(&self) -> AllRooms<C> {
        let container = self.container.clone();
        let state = self.state.clone();
        let sleeping = self.sleeping.clone();
        AllRooms { index: self.index, container, state, sleeping, sweep: self.sweep.clone() }
    }

    /// Returns the number of rooms, including those that sleep, or `None` if the container has no rooms.
    #[must_use]
    pub fn room_count(&self) -> Option<usize> {
        let asleep = usize::try_from(self.sleeping.count()).unwrap_or(usize::MAX);
        Some(self.container.rooms()?.count(&self.state).saturating_add(asleep))
    }

    /// Reads the sleeping rooms from `flushed` from now on, unless it is ahead of this store. See [`Sleeping::rebase`].
    #[doc(hidden)]
    pub fn rebase(&mut self, flushed: Option<Arc<dyn ColdRows>>) {
        if self.level >= SLEEP_LEVEL && flushed.as_ref().is_none_or(|rows| rows.index() <= self.index) {
            Arc::make_mut(&mut self.sleeping).rebase(flushed);
        }
    }

    /// Gives a store that was restored without its rows the sleeping rooms of the same index.
    #[doc(hidden)]
    pub fn set_sleeping(&mut self, mut sleeping: Sleeping) {
        sleeping.changed_at = self.sleeping.changed_at;
        self.sleeping = Arc::new(sleeping);
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns the id of the last applied batch, which the next batch must name as its predecessor.
    #[must_use]
    pub fn head(&self) -> BatchId {
        self.head
    }

    /// Returns the timestamps of the last applied batch.
    #[must_use]
    pub fn stamps(&self) -> Stamps {
        self.stamps
    }

    /// Returns the session table, which holds the outcomes of recent calls.
    #[must_use]
    pub fn sessions(&self) -> &Sessions<C> {
        &self.sessions
    }

    /// Returns the generation of the history. It is 0 for a newly founded cluster, and changes when the cluster is
    /// restored from a backup or recovered from one node after losing its majority.
    ///
    /// Different generations may have different actions at the same index, so store the generation along with any
    /// index.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns whether the state changed when it was loaded from a snapshot with an older schema, such as one written
    /// before a field was added. If so, the actions after that snapshot may have produced a different state than on a
    /// node whose snapshot is at another index.
    #[must_use]
    pub fn is_reshaped(&self) -> bool {
        self.reshaped
    }

    /// Turns this store into that of a new cluster, after a restore or recovery. `generation` is a random number that
    /// distinguishes the new cluster from the old one, and `roster` names its voters.
    #[must_use]
    pub fn reborn(mut self, generation: u64, roster: Roster) -> Self {
        self.generation = generation.clamp(1, GENERATION_MAX);
        self.roster = roster;
        self.code = self.container.code();
        self.reshaped = false;
        self
    }

    /// Returns the cluster's [format level](crate::log::level), the version of its log and snapshot formats.
    #[must_use]
    pub fn level(&self) -> u8 {
        self.level
    }

    /// Returns the digests of container code that does not trigger an upgrade when nodes restart with it.
    #[must_use]
    pub fn settled_files(&self) -> &SettledFiles {
        &self.settled
    }

    /// Returns the wall-clock time, in milliseconds since 1970, before which the cluster has purged its past. It is 0
    /// without a purge.
    #[must_use]
    pub fn purged_before(&self) -> u64 {
        self.purged_before
    }

    /// Returns the rooms in which the leader runs nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn holds(&self) -> &Holds {
        &self.holds
    }

    /// Returns the steps of the cluster's time. They are recorded from format level 7 on.
    #[doc(hidden)]
    #[must_use]
    pub fn time_jumps(&self) -> &TimeJumps {
        &self.time_jumps
    }

    /// Returns the tables whose rows the latest upgrades have kept. They are recorded from format level 7 on.
    #[doc(hidden)]
    #[must_use]
    pub fn kept_tables(&self) -> &KeptTables {
        &self.kept_tables
    }

    /// Erases the remembered outcomes as a purge does, so that the store has nothing that has left the state.
    #[doc(hidden)]
    pub fn erase_outcomes(&mut self) {
        self.sessions.erase_outcomes(self.stamps.elapsed);
    }

    /// Prepares the store of a restored or recovered cluster. It switches to the newest log and snapshot formats, and
    /// the code that its first leader starts with does not trigger an upgrade.
    #[must_use]
    pub fn for_new_cluster(mut self) -> Self {
        self.raise(FORMAT_LEVEL);
        self.settled.await_leader();
        self
    }

    pub(crate) fn raise(&mut self, level: u8) {
        if level >= OWNERS_LEVEL {
            self.sessions.chosen.begin_owners();
        }
        if level >= RECEIPTS_LEVEL {
            self.sessions.chosen.receipts.get_or_insert_default();
        }
        self.level = self.level.max(level);
        self.sessions.chosen.is_bounded = self.level > FORMAT_LEVEL_MIN;
    }

    /// Returns whether snapshots have a part for sleeping rooms. From level 5 on, that begins with the first such room.
    pub(crate) fn saves_rows(&self) -> bool {
        self.level == SLEEP_LEVEL || (self.level > SLEEP_LEVEL && self.sleeping.changed_at > Index(0))
    }

    /// Caps the store's wall-clock time at `time_ms` (milliseconds since 1970). Used when starting a new history,
    /// because a clock may have run ahead in the previous one.
    #[must_use]
    pub fn time_at_most(mut self, time_ms: u64) -> Self {
        self.stamps.time_ms = self.stamps.time_ms.min(time_ms);
        // A purge in the future would hide later ones.
        self.purged_before = self.purged_before.min(time_ms);
        self
    }

    /// Returns the intended voters.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The digest of the state.
    ///
    /// # Errors
    /// Fails if the state cannot be serialized.
    pub fn digest(&self) -> Result<Digest, Halt> {
        self.state.digest().map_err(|error| Halt::Digest { index: self.index, error })
    }

    /// Applies a batch if its predecessor is the last applied batch, and skips it otherwise. Once the whole batch has
    /// taken effect, `decided` is called with the outcome of each call.
    ///
    /// # Errors
    /// After an error the store must not be used, and the node stops.
    pub fn apply(
        &mut self,
        batch: &Batch<C>,
        decided: impl FnMut(SessionKey, CallNumber, &Outcome<C>),
    ) -> Result<Applied<C>, Halt> {
        self.apply_by(batch, Code::Same, decided)
    }

    /// Like `apply`, but appends only the outcomes of `session`'s calls to `decided`. With `None`, it appends nothing.
    ///
    /// # Errors
    /// As [`apply`](Self::apply). On error, `decided` is unchanged.
    pub fn apply_for(
        &mut self,
        batch: &Batch<C>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        self.take_for(batch, None, session, decided)
    }

    /// Like `apply_for`, for a batch that this node built as leader. Instead of reducing the actions again, the store
    /// adopts `precomputed`, the [state that the leader already computed](crate::Fork::made).
    ///
    /// One batch in 16 is reduced anyway. A reducer that keeps data outside the state then diverges from nodes that
    /// reduced the batch only once, and state comparison detects it.
    ///
    /// # Errors
    /// As [`apply`](Self::apply). On error, `decided` is unchanged.
    pub fn apply_made(
        &mut self,
        batch: &Batch<C>,
        precomputed: Arc<C::State>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        self.take_for(batch, Some(precomputed), session, decided)
    }

    fn take_for(
        &mut self,
        batch: &Batch<C>,
        precomputed: Option<Arc<C::State>>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        let before = decided.len();
        let taken = self.take(batch, Code::Same, precomputed, |key, run| {
            if Some(key) == session {
                decided.extend(run.outcomes());
            }
        });
        if taken.is_err() {
            decided.truncate(before);
        }
        taken
    }

    /// Like `apply`, but with `Code::Changed` it also accepts a batch from another version of the container. The
    /// batch's predecessor, sessions and timestamps are still checked.
    ///
    /// # Errors
    /// As [`apply`](Self::apply). The reducer may also fail because it differs from the one that accepted the actions.
    pub fn apply_by(
        &mut self,
        batch: &Batch<C>,
        code: Code,
        mut decided: impl FnMut(SessionKey, CallNumber, &Outcome<C>),
    ) -> Result<Applied<C>, Halt> {
        let mut outcomes = Vec::new();
        let applied = self.take(batch, code, None, |session, run| {
            outcomes.extend(run.outcomes().map(|(number, outcome)| (session, number, outcome)));
        })?;
        for (session, number, outcome) in outcomes.iter() {
            decided(*session, *number, outcome);
        }
        Ok(applied)
    }

    /// Applies a batch. `decided` is called before the reducer runs, so the batch may still fail afterwards.
    fn take(
        &mut self,
        batch: &Batch<C>,
        code: Code,
        precomputed: Option<Arc<C::State>>,
        decided: impl FnMut(SessionKey, &OutcomeRun<C>),
    ) -> Result<Applied<C>, Halt> {
        let header = &batch.header;
        if header.prev != self.head && !bugs::is(Bug::NoChainCheck) {
            return Ok(Applied::Skipped);
        }
        if code == Code::Same {
            Halt::check_code(&*self.container, header.version, header.code)?;
            self.code = header.code;
        }
        if header.base != self.index && !bugs::is(Bug::NoChainCheck) {
            return Err(Corrupt::Place { came: header.base, is: self.index }.into());
        }
        if let Some(upgrade) = batch.upgrade() {
            if code == Code::Changed {
                // With changed code, the caller has already converted the state.
                self.kept_tables = KeptTables::default();
                return Ok(Applied::Changes(self.changes(batch, decided)?));
            }
            return self.apply_upgrade(batch, upgrade, precomputed).map(Applied::Changes);
        }
        if code == Code::Changed {
            batch.check_patches(&self.container).map_err(|failure| Halt::Reducer { index: self.index, failure })?;
        }
        let is_other =
            || code == Code::Changed && Halt::check_code(&*self.container, header.version, header.code).is_err();
        let own = (is_other() && self.has_transition(batch)).then(|| self.with_own_rooms(batch)).transpose();
        let own = own.map_err(|failure| Halt::Reducer { index: self.index, failure })?;
        let batch = own.as_ref().unwrap_or(batch);
        let changes = self.changes(batch, decided)?;
        if precomputed.is_none() || header.id.counter.is_multiple_of(REDUCED_AGAIN) {
            let reductions = changes.reductions();
            if !reductions.is_empty() {
                let state = Arc::make_mut(&mut self.state);
                batch
                    .with_context(|context| self.container.reduce_batch(state, context, &reductions))
                    .map_err(|failure| Halt::Reducer { index: header.base, failure })?;
            }
        }
        if let Some(precomputed) = precomputed {
            self.state = precomputed;
        }
        Ok(Applied::Changes(changes))
    }

    /// Returns the actions that a batch would apply, in order, without applying them. The list is empty if the batch
    /// would be skipped. Use [`Committed::reduce`] to apply them one by one, for example to find the one that fails or
    /// to apply part of a batch.
    ///
    /// # Errors
    /// Fails if the batch contradicts the session table.
    pub fn actions_in(&self, batch: &Batch<C>) -> Result<Vec<Committed<C>>, Corrupt> {
        if batch.header.prev != self.head {
            return Ok(Vec::new());
        }
        if batch.header.base != self.index {
            return Err(Corrupt::Place { came: batch.header.base, is: self.index });
        }
        Ok(self.clone().changes(batch, |_, _| {})?.iter().collect())
    }

    /// Copies the state if it is shared, as applying an action would. This lets callers time the copy separately.
    pub fn unshare(&mut self) {
        Arc::make_mut(&mut self.state);
    }

    /// Applies a batch to everything but the state, and returns the actions to reduce.
    fn changes(
        &mut self,
        batch: &Batch<C>,
        mut decided: impl FnMut(SessionKey, &OutcomeRun<C>),
    ) -> Result<Changes<C>, Corrupt> {
        let mut changes = Changes::new(batch, self.index);
        self.advance(batch, |session, run, by| {
            decided(session, run);
            changes.name_session(session, by);
        })?;
        Ok(changes.ending_at(self.index))
    }

    /// Applies a batch to everything but the state; the leader also does this when it builds the batch. `decided`
    /// receives each group of consecutive calls, with its session.
    pub(crate) fn advance(
        &mut self,
        batch: &Batch<C>,
        mut decided: impl FnMut(SessionKey, &OutcomeRun<C>, &SessionId),
    ) -> Result<(), Corrupt> {
        let Batch { header, records } = batch;
        if header.id == header.prev {
            return Err(Corrupt::OwnPredecessor(header.id));
        }
        let now = header.stamps.elapsed;
        if now < self.stamps.elapsed {
            return Err(Corrupt::Clock { came: now, is: self.stamps.elapsed });
        }
        if self.level >= SLEEP_LEVEL {
            self.follow_transitions(batch);
        }
        if self.level < OWNERS_LEVEL && batch.addendum().is_some_and(|addendum| addendum.level >= OWNERS_LEVEL) {
            // The ids in the batch that raises the level have owners already.
            self.sessions.chosen.begin_owners();
        }
        let mut at = 0;
        while let Some(record) = records.get(at) {
            let (Record::Call { session, .. } | Record::Void { session, .. }) = record else {
                if let Record::Roster(roster) = record {
                    match (roster.upgrade(), roster.addendum()) {
                        // An upgrade has its own index, because it can change the state.
                        (Some(_), _) => self.index = self.index.next(),
                        (_, Some(addendum)) => {
                            self.raise(addendum.level);
                            self.settled.add(&addendum.settled);
                            self.sweep.take_if(|_| addendum.ends_sweep);
                            if let Some(hold) = &addendum.hold {
                                self.holds.change(hold, header.stamps);
                            }
                            if let Some(piece) = &addendum.piece {
                                self.holds.gather(piece);
                            }
                            if let Some(before_ms) = addendum.purge {
                                self.purged_before = self.purged_before.max(before_ms);
                                let age = Duration::from_millis(header.stamps.time_ms.saturating_sub(before_ms));
                                self.sessions.erase_outcomes(now.saturating_sub(age));
                            }
                        }
                        (None, None) => self.roster = roster.clone(),
                    }
                }
                self.sessions.change(record, now)?;
                at += 1;
                continue;
            };
            let (run, by) = self.sessions.decide(records, at, now, self.index)?;
            let calls = run.len();
            let actions = records[at..at + calls].iter().filter(|record| record.is_action()).count() as u64;
            decided(*session, run, by);
            self.index = Index(self.index.0 + actions);
            at += calls;
        }
        if let Some(receipts) = &mut self.sessions.chosen.receipts {
            receipts.shrink();
        }
        let is_time_reset = self.level >= REPAIR_LEVEL && header.stamps.time_ms < self.stamps.time_ms;
        if is_time_reset && !bugs::is(Bug::ResetLeavesPurgeTime) {
            // The next purge would be stamped after this time, and so restore the wrong one.
            self.purged_before = self.purged_before.min(header.stamps.time_ms);
        }
        if self.level >= REPAIR_LEVEL {
            self.time_jumps.observe(self.stamps, header.stamps, header.base);
        }
        self.stamps = header.stamps;
        self.head = header.id;
        Ok(())
    }

    fn has_transition(&self, batch: &Batch<C>) -> bool {
        let rooms = self.container.rooms();
        rooms.is_some_and(|rooms| actions_of(batch).any(|action| rooms.transition_of(action).is_some()))
    }

    /// Returns a batch of sleeps and loads with the rooms as this store has them. Those in the batch are the results of
    /// other code. The leader later sweeps all rooms, because their alarms are, too.
    fn with_own_rooms(&mut self, batch: &Batch<C>) -> Result<Batch<C>, Failure> {
        let all = self.all_rooms();
        let rooms = self.container.rooms().expect("the batch has transitions");
        let own = |room: &RoomName, transition: &Transition| match transition {
            Transition::Sleep(row) => {
                Ok(Transition::Sleep(Row { bytes: save_room(&*all.container, &all.state, room)?, alarms: row.alarms }))
            }
            Transition::Put { state, .. } => {
                let stored = all.row(room).map_err(|error| Failure { message: error.0, at: None })?;
                Ok(Transition::Put { state: state.clone(), replaced: stored.and_then(|stored| stored.row) })
            }
            Transition::Load { .. } => {
                let stored = all.row(room).and_then(|row| row.ok_or_else(|| unreadable(room, "it does not sleep")));
                stored.and_then(|stored| all.load(room, stored)).map_err(|error| Failure { message: error.0, at: None })
            }
        };
        let records = batch.records.iter().map(|record| match record {
            &Record::Call { session, number, floor, verdict: Verdict::Action(ref action), .. }
                if let Some((transition, room)) = rooms.transition_of(action).zip(rooms.room_of_action(action)) =>
            {
                let verdict = Verdict::Action(SharedAction::new(rooms.transition(room, own(room, transition)?)));
                Ok(Record::Call { session, number, floor, chosen: None, audit: None, verdict })
            }
            other => Ok(other.clone()),
        });
        let batch = Batch { header: batch.header.clone(), records: Arc::new(records.collect::<Result<_, Failure>>()?) };
        let since = Index(self.index.0 + batch.actions() + 1);
        self.sweep = Some(Sweep { since, earlier: self.sweep.take().and_then(|sweep| sweep.earlier) });
        Ok(batch)
    }

    /// Records the rooms that a batch puts to sleep or loads, and gives the put of a large room its pieces.
    #[inline(never)]
    fn follow_transitions(&mut self, batch: &Batch<C>) {
        let Some(rooms) = self.container.rooms() else { return };
        for (index, action) in (self.index.0 + 1..).zip(actions_of(batch)) {
            if let Some((transition, room)) = rooms.transition_of(action).zip(rooms.room_of_action(action)) {
                Arc::make_mut(&mut self.sleeping).apply(room, transition, Index(index));
                if transition.is_put() {
                    self.holds.note_put(room);
                }
                if let Transition::Put { state: PutState::Gathered { digest, room }, .. } = transition
                    && let Some(pieces) = self.holds.large_room(*digest)
                {
                    room.get_or_init(|| pieces.clone());
                }
            }
        }
    }

    /// Expires sessions last seen before `before` on this node only. This is a deliberate bug that tests must detect.
    #[cfg(feature = "bugs")]
    #[doc(hidden)]
    pub fn forget_sessions(&mut self, before: Duration) {
        let sweep = Record::Sweep { sessions_before: before, ids_before: before };
        self.sessions.change(&sweep, before).expect("a sweep contradicts nothing");
    }

    /// Restores an earlier state after a failed batch left the state partially modified. The store may then be read,
    /// but must not apply further batches.
    pub fn put_back(&mut self, index: Index, state: Arc<C::State>) {
        self.index = index;
        self.state = state;
    }
}

impl<C: Container> Batch<C> {
    /// Returns whether the batch has a patch that other code than `container` has made.
    #[doc(hidden)]
    pub fn has_foreign_patch(&self, container: &C) -> bool {
        let Header { version, code, .. } = self.header;
        // Like a patch, a room that is put has the shape of the code that ran then.
        let is_put =
            |action| container.rooms().and_then(|rooms| rooms.transition_of(action)).is_some_and(Transition::is_put);
        Halt::check_code(container, version, code).is_err()
            && actions_of(self).any(|action| action.patch_length().is_some() || is_put(action))
    }

    /// Returns whether the batch has an action that is neither a patch nor the move of a sleeping room.
    #[doc(hidden)]
    pub fn needs_reducer(&self, container: &C) -> bool {
        let is_transition = |action| container.rooms().is_some_and(|rooms| rooms.transition_of(action).is_some());
        actions_of(self).any(|action| action.patch_length().is_none() && !is_transition(action))
    }

    /// Checks that changed code may apply the batch to a state that it has loaded.
    ///
    /// # Errors
    /// Fails if the batch has patches of other code, and `container` may have migrated the state that they fit.
    #[doc(hidden)]
    pub fn check_patches(&self, container: &C) -> Result<(), Failure> {
        // A header lacks the versions of the kinds, so any of them may have risen.
        let may_migrate =
            self.header.version != container.version() || (!kinds(container).is_empty() && hints::migrates(container));
        if may_migrate && self.has_foreign_patch(container) && !bugs::is(Bug::ChangedMigratesFirst) {
            return Err(Failure { message: PATCH_NEEDS_SCRIPT.into(), at: None });
        }
        Ok(())
    }
}

fn actions_of<C: Container>(batch: &Batch<C>) -> impl Iterator<Item = &C::Action> {
    batch.records.iter().filter_map(|record| match record {
        Record::Call { verdict: Verdict::Action(action), .. } => Some(&**action),
        _ => None,
    })
}
