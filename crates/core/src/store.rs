//! What every node holds, and the one function that takes it forward.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::batch::{Batch, Record, Verdict};
use crate::bugs::{self, Bug};
use crate::container::{BatchContext, Container, Reduction};
use crate::context::{Origin, Stamps};
use crate::digest::Digest;
use crate::edition::Editions;
use crate::failure::Failure;
use crate::ids::{BatchId, CallNumber, Index, NodeName, SessionId, SessionKey};
use crate::level::{FORMAT_LEVEL, FORMAT_LEVEL_MIN, SettledFiles};
use crate::outcome::{Outcome, Run};
use crate::payload::Payload;
use crate::payload_error::PayloadError;
use crate::random::{self, RandomKey};
use crate::roster::Roster;
use crate::session::{Corrupt, Sessions};
use crate::shared_action::SharedAction;

/// The largest generation: what every language's numbers hold exactly.
pub const GENERATION_MAX: u64 = (1 << 53) - 1;

/// One in so many batches whose result is known is reduced: see [`Store::apply_made`].
const REDUCED_AGAIN: u64 = 16;

/// Whose code what a store is given may be made by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Code {
    /// By the container's own version and code. Whatever else came is refused, as it is while a cluster runs.
    #[default]
    Same,
    /// By any: somebody wants to go on with another one. The state is taken as it was saved, what comes behind it is
    /// reduced by this code, and where that comes out otherwise than it did, that is what was wanted. Only for a history
    /// that is begun anew with it: on two nodes it would part them.
    Changed,
}

/// The committed state, its place in the history, and the session table.
pub struct Store<C: Container> {
    pub(crate) container: Arc<C>,
    pub(crate) state: Arc<C::State>,
    pub(crate) index: Index,
    /// The last batch that was applied: only a batch that names it as its predecessor is.
    pub(crate) head: BatchId,
    pub(crate) stamps: Stamps,
    pub(crate) sessions: Sessions<C>,
    pub(crate) roster: Roster,
    /// Which of its lives this history is in: see [`Store::generation`].
    pub(crate) generation: u64,
    /// The digest by which this history knows the container's code: today's, or an [earlier one](Container::earlier_codes).
    /// Nodes of the release that wrote it know no other, so batches and snapshots go on with it.
    pub(crate) code: Digest,
    /// See [`Store::is_reshaped`].
    pub(crate) reshaped: bool,
    /// See [`Store::editions`].
    pub(crate) editions: Editions,
    pub(crate) level: u8,
    pub(crate) settled: SettledFiles,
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
            ..*self
        }
    }
}

/// One committed action: all that is needed to reduce it again.
#[derive(Debug)]
pub struct Committed<C: Container> {
    /// Its place.
    pub index: Index,
    /// The action.
    pub action: SharedAction<C::Action>,
    number: CallNumber,
    nth: usize,
    shared: Arc<Shared>,
}

/// What the actions of one session in a batch have in common.
#[derive(Debug)]
struct Shared {
    session: SessionId,
    batch: BatchContext,
    key: Option<RandomKey>,
}

impl Shared {
    fn with_context<R>(&self, work: impl FnOnce(&BatchContext) -> R) -> R {
        random::scope(self.batch.seed, self.key, || work(&self.batch))
    }
}

impl<C: Container> Clone for Committed<C> {
    fn clone(&self) -> Self {
        Committed { action: self.action.clone(), shared: self.shared.clone(), ..*self }
    }
}

impl<C: Container> Committed<C> {
    /// Who asked for it.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin { session: self.shared.session.clone(), number: self.number }
    }

    /// The node on which its method was performed.
    #[must_use]
    pub fn node(&self) -> &NodeName {
        &self.shared.session.node
    }

    /// The clocks of its batch.
    #[must_use]
    pub fn stamps(&self) -> Stamps {
        self.shared.batch.stamps
    }

    /// Takes a state through it, as the store did.
    ///
    /// # Errors
    /// When the reducer breaks, which it did not in the store: it is not deterministic.
    pub fn reduce(&self, container: &C, state: &mut C::State) -> Result<(), Failure> {
        self.shared.with_context(|batch| container.reduce_batch(state, batch, &[self.reduction()]))
    }

    /// Takes a state through it by other code than made it: see [`Container::try_reduce`].
    ///
    /// # Errors
    /// When that reducer fails, or reaches a limit.
    pub fn try_reduce(&self, container: &C, state: &mut C::State) -> Result<(), Failure> {
        self.shared.with_context(|batch| container.try_reduce(state, batch, &self.reduction()))
    }

    fn reduction(&self) -> Reduction<'_, C::Action> {
        let Committed { index, action, number, nth, shared } = self;
        Reduction { action: &**action, index: *index, nth: *nth, session: &shared.session, number: *number }
    }
}

/// What applying a batch did.
#[derive(Debug)]
pub enum Applied<C: Container> {
    /// It was judged on another state than this one: skipped whole, the same on every node.
    Skipped,
    /// It took effect.
    Changes(Changes<C>),
}

/// Why a node can go no further. Nothing of this kind is ever skipped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// A batch of another version of the container.
    #[error(
        "a batch of version {came} of the container came, this node has version {is}: \
         start it with the version that the cluster runs"
    )]
    Version {
        /// The batch's.
        came: u32,
        /// This node's.
        is: u32,
    },
    /// A batch made by other code.
    #[error("a batch made by code {came} came, this node runs code {is}: start it with the same source")]
    Code {
        /// The batch's.
        came: Digest,
        /// This node's.
        is: Digest,
    },
    /// This state is another than it ought to be.
    #[error(
        "at index {index} the state here has digest {is}, and it ought to be {came}: \
         a reducer is not deterministic, or memory is damaged"
    )]
    Diverged {
        /// The place.
        index: Index,
        /// What it ought to be: the majority's, or what a snapshot was taken with.
        came: Digest,
        /// This node's.
        is: Digest,
    },
    /// No state is that of most voters.
    #[error(
        "at index {index} the state here has digest {is}, those of the other voters differ, and none is that of most: \
         a reducer is not deterministic, or there is a HashSet in the state. Start a new cluster from the correct state (recover)"
    )]
    Divided {
        /// The place.
        index: Index,
        /// This node's digest.
        is: Digest,
    },
    /// The reducer broke on an action that passed on the leader.
    #[error(
        "the reducer failed after index {index} on actions that passed on the leader, so it is not deterministic: {failure}"
    )]
    Reducer {
        /// The place before the batch.
        index: Index,
        /// How it broke.
        failure: Failure,
    },
    /// The batch contradicts the session table.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// A digest could not be taken.
    #[error("the state at index {index} cannot be written, so it has no digest: {error}")]
    Digest {
        /// The place.
        index: Index,
        /// Why.
        error: PayloadError,
    },
}

impl Halt {
    /// Whether what came was made by another version or by other code: somebody changed the container.
    #[must_use]
    pub fn is_other_code(&self) -> bool {
        matches!(self, Halt::Version { .. } | Halt::Code { .. })
    }

    /// Refuses what another version or other code than a container's made.
    ///
    /// # Errors
    /// Which of the two it is.
    pub fn check_code<C: Container>(container: &C, version: u32, code: Digest) -> Result<(), Halt> {
        let (is, came) = (container.version(), version);
        if is != came {
            return Err(Halt::Version { came, is });
        }
        let (is, came) = (container.code(), code);
        if is == came || container.earlier_codes().contains(&came) {
            return Ok(());
        }
        Err(Halt::Code { came, is })
    }

    /// The container that made something: this one, which is `None`, or the [other version](Container::other_version) in the program.
    ///
    /// # Errors
    /// As [`check_code`](Self::check_code), when it was neither.
    pub fn maker<C: Container>(container: &C, version: u32, code: Digest) -> Result<Option<C>, Halt> {
        match container.for_history(version, code) {
            Some(other) => Ok(Some(other)),
            None => Halt::check_code(container, version, code).map(|()| None),
        }
    }
}

/// The actions of a batch that took effect, held with its records: they are gone through by those who want to hear of
/// them, which most often is nobody.
#[derive(Debug)]
pub struct Changes<C: Container> {
    records: Arc<Vec<Record<C>>>,
    /// The place before the first.
    base: Index,
    /// The place of the last.
    last: Index,
    /// Of each session that one of them is of.
    shared: BTreeMap<SessionKey, Arc<Shared>>,
}

/// An action where it lies.
struct Change<'a, C: Container> {
    action: &'a SharedAction<C::Action>,
    index: Index,
    nth: usize,
    number: CallNumber,
    shared: &'a Arc<Shared>,
}

impl<'a, C: Container> Change<'a, C> {
    fn reduction(self) -> Reduction<'a, C::Action> {
        let Change { action, index, nth, number, shared } = self;
        Reduction { action, index, nth, session: &shared.session, number }
    }

    fn committed(self) -> Committed<C> {
        let Change { action, index, nth, number, shared } = self;
        Committed { index, action: action.clone(), number, nth, shared: shared.clone() }
    }
}

impl<C: Container> Changes<C> {
    pub(crate) fn of_upgrade(records: Arc<Vec<Record<C>>>, base: Index, last: Index) -> Self {
        Changes { records, base, last, shared: BTreeMap::new() }
    }

    /// Whether the history went on with another edition here. No action leads from the state before to the one after.
    #[must_use]
    pub fn is_upgrade(&self) -> bool {
        self.shared.is_empty() && !self.is_empty()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        (self.last.0 - self.base.0) as usize
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.last == self.base
    }

    /// The place of the last one; that before the batch where there is none.
    #[must_use]
    pub fn last(&self) -> Index {
        self.last
    }

    /// They, in order.
    pub fn iter(&self) -> impl Iterator<Item = Committed<C>> {
        self.after(self.base)
    }

    /// Those behind a place.
    pub fn after(&self, last: Index) -> impl Iterator<Item = Committed<C>> {
        let skipped = last.0.saturating_sub(self.base.0) as usize;
        self.changes().skip(skipped).map(Change::committed)
    }

    fn changes(&self) -> impl Iterator<Item = Change<'_, C>> {
        let (mut index, mut nth) = (self.base, 0);
        // Of the last one: most are of the same session as the one before.
        let mut of: Option<(SessionKey, &Arc<Shared>)> = None;
        self.records.iter().filter_map(move |record| {
            let Record::Call { session, number, verdict, .. } = record else { return None };
            let this = nth;
            nth += usize::from(!matches!(verdict, Verdict::Repeated | Verdict::Conflict));
            let Verdict::Action(action) = verdict else { return None };
            index = index.next();
            let shared = match of {
                Some((last, shared)) if last == *session => shared,
                _ => &self.shared[session],
            };
            of = Some((*session, shared));
            Some(Change { action, index, nth: this, number: *number, shared })
        })
    }
}

impl<C: Container> Store<C> {
    /// The initial state, at index 0.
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
        }
    }

    /// The container.
    #[must_use]
    pub fn container(&self) -> &Arc<C> {
        &self.container
    }

    /// The state. Whoever keeps the `Arc` makes the next batch copy it.
    #[must_use]
    pub fn state(&self) -> &Arc<C::State> {
        &self.state
    }

    /// Its place.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// The last batch that was applied.
    #[must_use]
    pub fn head(&self) -> BatchId {
        self.head
    }

    /// The clocks of that batch.
    #[must_use]
    pub fn stamps(&self) -> Stamps {
        self.stamps
    }

    /// The session table.
    #[must_use]
    pub fn sessions(&self) -> &Sessions<C> {
        &self.sessions
    }

    /// The name of the history since it was taken up again from a backup, or from what one node of a lost majority held; 0
    /// for the one that was founded. Actions at the same place in two generations may differ: whoever remembers a place
    /// remembers its generation too.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether the state was read from a snapshot of another shape: that of a program before, whose state had a field less,
    /// say. Then the actions behind that snapshot may have led to another state here than on a node whose snapshot is of
    /// another place.
    #[must_use]
    pub fn is_reshaped(&self) -> bool {
        self.reshaped
    }

    /// The same store as the beginning of another generation, whose name was drawn, and in which these are meant to vote.
    #[must_use]
    pub fn reborn(mut self, generation: u64, roster: Roster) -> Self {
        self.generation = generation.clamp(1, GENERATION_MAX);
        self.roster = roster;
        self.code = self.container.code();
        self.reshaped = false;
        self
    }

    /// The [format level](crate::level) of the history.
    #[must_use]
    pub fn level(&self) -> u8 {
        self.level
    }

    /// The files to which no restart may upgrade the cluster.
    #[must_use]
    pub fn settled_files(&self) -> &SettledFiles {
        &self.settled
    }

    /// Prepares the store of a restored or recovered cluster. It has the highest level, and the files of its first leader are no deploy.
    #[must_use]
    pub fn for_new_cluster(mut self) -> Self {
        self.raise(FORMAT_LEVEL);
        self.settled.await_leader();
        self
    }

    pub(crate) fn raise(&mut self, level: u8) {
        self.level = self.level.max(level);
        self.sessions.chosen.is_bounded = self.level > FORMAT_LEVEL_MIN;
    }

    /// The same store with a time that is at most so late, in milliseconds since 1970. For a history that begins anew: a clock may
    /// have run ahead in the one before.
    #[must_use]
    pub fn time_at_most(mut self, time_ms: u64) -> Self {
        self.stamps.time_ms = self.stamps.time_ms.min(time_ms);
        self
    }

    /// Who is meant to vote.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The digest of the state.
    ///
    /// # Errors
    /// When the state refuses to be written.
    pub fn digest(&self) -> Result<Digest, Halt> {
        self.state.digest().map_err(|error| Halt::Digest { index: self.index, error })
    }

    /// Takes the store through a batch, if it was judged on exactly this state. `decided` hears what became of each
    /// call in it, once all of it has taken effect.
    ///
    /// # Errors
    /// The store must not be used any more: the node stops.
    pub fn apply(
        &mut self,
        batch: &Batch<C>,
        decided: impl FnMut(SessionKey, CallNumber, &Outcome<C>),
    ) -> Result<Applied<C>, Halt> {
        self.apply_by(batch, Code::Same, decided)
    }

    /// The same for who wants to hear of the calls of one session only: what became of them is added to `decided`.
    ///
    /// # Errors
    /// As [`apply`](Self::apply). Then nothing is added.
    pub fn apply_for(
        &mut self,
        batch: &Batch<C>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        self.take_for(batch, None, session, decided)
    }

    /// The same for a batch that was made here: `made` is the [state that it led to](crate::Fork::made), which becomes this
    /// store's. One batch in 16 is reduced all the same: a reducer that remembers something beside the state comes to another
    /// state from then on than on nodes that reduced once, and is found when states are compared.
    ///
    /// # Errors
    /// As [`apply`](Self::apply). Then nothing is added.
    pub fn apply_made(
        &mut self,
        batch: &Batch<C>,
        made: Arc<C::State>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        self.take_for(batch, Some(made), session, decided)
    }

    fn take_for(
        &mut self,
        batch: &Batch<C>,
        made: Option<Arc<C::State>>,
        session: Option<SessionKey>,
        decided: &mut Vec<(CallNumber, Outcome<C>)>,
    ) -> Result<Applied<C>, Halt> {
        let before = decided.len();
        let taken = self.take(batch, Code::Same, made, |key, run| {
            if Some(key) == session {
                decided.extend(run.outcomes());
            }
        });
        if taken.is_err() {
            decided.truncate(before);
        }
        taken
    }

    /// The same for a batch that other code may have made. Its place in the chain, its sessions and its clocks are checked
    /// as ever.
    ///
    /// # Errors
    /// As [`apply`](Self::apply); a reducer that fails does because it is another one than the one that the actions passed.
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
        outcomes.iter().for_each(|(session, number, outcome)| decided(*session, *number, outcome));
        Ok(applied)
    }

    /// Takes the store through a batch. `decided` hears of calls before it is known whether the reducer goes through all.
    fn take(
        &mut self,
        batch: &Batch<C>,
        code: Code,
        made: Option<Arc<C::State>>,
        decided: impl FnMut(SessionKey, &Run<C>),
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
                // Whoever goes on by their own code took the state up already.
                return Ok(Applied::Changes(self.changes(batch, decided)?));
            }
            return self.go_on_by(batch, upgrade, made, false).map(Applied::Changes);
        }
        let changes = self.changes(batch, decided)?;
        if made.is_none() || header.id.counter.is_multiple_of(REDUCED_AGAIN) {
            let mut reductions = Vec::with_capacity(changes.len());
            reductions.extend(changes.changes().map(Change::reduction));
            if !reductions.is_empty() {
                let state = Arc::make_mut(&mut self.state);
                batch
                    .with_context(|context| self.container.reduce_batch(state, context, &reductions))
                    .map_err(|failure| Halt::Reducer { index: header.base, failure })?;
            }
        }
        if let Some(made) = made {
            self.state = made;
        }
        Ok(Applied::Changes(changes))
    }

    /// The actions that a batch would take this store through, in order, without doing so; none if it would be skipped. By
    /// [`Committed::reduce`] a state goes through them one by one: so one finds out which of them a batch breaks at, or
    /// goes through a part of it.
    ///
    /// # Errors
    /// When the batch contradicts the session table.
    pub fn actions_in(&self, batch: &Batch<C>) -> Result<Vec<Committed<C>>, Corrupt> {
        if batch.header.prev != self.head {
            return Ok(Vec::new());
        }
        if batch.header.base != self.index {
            return Err(Corrupt::Place { came: batch.header.base, is: self.index });
        }
        Ok(self.clone().changes(batch, |_, _| {})?.iter().collect())
    }

    /// Copies the state where somebody else holds it, as applying an action would have to. For who wants to know how long the
    /// copy takes.
    pub fn unshare(&mut self) {
        Arc::make_mut(&mut self.state);
    }

    /// Takes everything but the state through a batch, and gives the actions that the state is to be taken through.
    fn changes(
        &mut self,
        batch: &Batch<C>,
        mut decided: impl FnMut(SessionKey, &Run<C>),
    ) -> Result<Changes<C>, Corrupt> {
        let (base, mut shared) = (self.index, BTreeMap::new());
        self.advance(batch, |session, run, by, actions| {
            decided(session, run);
            if actions > 0 {
                let of = || Arc::new(Shared { session: by.clone(), batch: batch.header.context(), key: batch.key() });
                shared.entry(session).or_insert_with(of);
            }
        })?;
        Ok(Changes { records: batch.records.clone(), base, last: self.index, shared })
    }

    /// Takes everything but the state through a batch: the part that a store and a fork do alike. `decided` hears of each run of
    /// calls: what became of them, whose they were, and how many made an action.
    pub(crate) fn advance(
        &mut self,
        batch: &Batch<C>,
        mut decided: impl FnMut(SessionKey, &Run<C>, &SessionId, u64),
    ) -> Result<(), Corrupt> {
        let Batch { header, records } = batch;
        if header.id == header.prev {
            return Err(Corrupt::OwnPredecessor(header.id));
        }
        let now = header.stamps.elapsed;
        if now < self.stamps.elapsed {
            return Err(Corrupt::Clock { came: now, is: self.stamps.elapsed });
        }
        let mut at = 0;
        while let Some(record) = records.get(at) {
            let (Record::Call { session, .. } | Record::Void { session, .. }) = record else {
                if let Record::Roster(roster) = record {
                    match (roster.upgrade(), roster.addendum()) {
                        // It has a place of its own: who knows the state before it, does not know the one after.
                        (Some(_), _) => self.index = self.index.next(),
                        (_, Some(addendum)) => {
                            self.raise(addendum.level);
                            self.settled.add(&addendum.settled);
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
            decided(*session, run, by, actions);
            self.index = Index(self.index.0 + actions);
            at += calls;
        }
        self.stamps = header.stamps;
        self.head = header.id;
        Ok(())
    }

    /// Forgets sessions that were not seen since then, on this node alone.
    #[cfg(feature = "bugs")]
    #[doc(hidden)]
    pub fn forget_sessions(&mut self, before: std::time::Duration) {
        let sweep = Record::Sweep { sessions_before: before, ids_before: before };
        self.sessions.change(&sweep, before).expect("a sweep contradicts nothing");
    }

    /// Shows an earlier state again, after a batch that could not be applied left a half-written one. For readers: such a
    /// store goes no further.
    pub fn put_back(&mut self, index: Index, state: Arc<C::State>) {
        (self.index, self.state) = (index, state);
    }
}
