//! The leader's provisional copy: what methods are run against, one batch after another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::batch::{Audit, Batch, ChosenId, ELAPSED_MAX, Header, Record, Verdict};
use crate::chosen::is_same_call;
use crate::container::{BatchContext, Call, Container, Decided, Decision};
use crate::context::{Origin, Stamps};
use crate::digest::Digest;
use crate::failure::Failure;
use crate::ids::{
    BatchId, CallNumber, Incarnation, NODE_NAME_BYTES_MAX, NodeName, REQUEST_ID_BYTES_MAX, SessionId, SessionKey,
};
use crate::level::Addendum;
use crate::nesting::{LEVELS_MAX, Nesting};
use crate::random;
use crate::roster::{Roster, RosterChange};
use crate::session::{Found, Session};
use crate::shared_action::{SharedAction, Together};
use crate::stack::deep;
use crate::store::{Halt, Store};
use crate::wake::Wake;

/// What a node asks of the leader.
#[derive(Debug)]
pub enum Request<C: Container> {
    /// To open a session. `as_of` is how far its store was when it asked: see [`Fork::batch`].
    Open {
        /// The session.
        id: SessionId,
        /// The elapsed time of the asking node's store.
        as_of: Duration,
    },
    /// To run a method.
    Call {
        /// The session, which must be open.
        session: SessionKey,
        /// The call's number there.
        number: CallNumber,
        /// The origin holds the outcomes of all calls below.
        floor: CallNumber,
        /// The request id, if the user chose one.
        chosen: Option<Box<ChosenId>>,
        /// The encoded method, where it is to be kept.
        audit: Option<Audit>,
        /// The method.
        method: C::Method,
    },
    /// To make sure that a call never takes effect.
    Void {
        /// The session, which must be open.
        session: SessionKey,
        /// The call's number there.
        number: CallNumber,
        /// As in `Call`.
        floor: CallNumber,
    },
    /// To change who is meant to vote. One that would leave nobody, or too many, is left out, and so is what changes
    /// nothing.
    Roster {
        /// What is asked for.
        change: RosterChange,
        /// Who votes now, by the engine.
        voters: BTreeSet<NodeName>,
    },
}

impl<C: Container> Request<C> {
    /// Whether every replica could read back what is logged of it. One that could not would stop the whole cluster, so
    /// what a peer or a program asks for is not trusted here.
    fn is_sound(&self) -> bool {
        match self {
            Request::Open { id, .. } => (1..=NODE_NAME_BYTES_MAX).contains(&id.node.len()),
            Request::Void { number, floor, .. } => floor <= number,
            Request::Roster { change, voters } => {
                let named = voters.iter().chain([change.name()]);
                named.into_iter().all(|name| (1..=NODE_NAME_BYTES_MAX).contains(&name.len()))
            }
            Request::Call { number, floor, chosen, .. } => {
                floor <= number && chosen.as_ref().is_none_or(|chosen| chosen.id.len() <= REQUEST_ID_BYTES_MAX)
            }
        }
    }
}

/// When calls that have a chosen id were tried first, by the clock of the history: see [`Fork::batch_of_tries`].
pub type FirstTries = BTreeMap<(SessionKey, CallNumber), Duration>;

/// How long things are kept; the leader's own, because what is forgotten is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long a session lives without a call.
    pub session: Duration,
    /// How long a chosen request id is remembered.
    pub chosen_id: Duration,
    /// How many chosen request ids are remembered at most. None is forgotten early for that: while there are so many, a call
    /// with another one is not taken. Binds on the leader, before anything is proposed.
    pub chosen_ids_max: usize,
}

impl Default for Retention {
    /// An hour, and five minutes, and 1,048,576 chosen ids: some 3,500 a second, all the time.
    fn default() -> Self {
        Retention { session: Duration::from_secs(3600), chosen_id: Duration::from_secs(300), chosen_ids_max: 1 << 20 }
    }
}

/// The provisional state of one leadership. Every batch it makes is judged on top of the one before.
pub struct Fork<C: Container> {
    pub(crate) store: Store<C>,
    pub(crate) term: u64,
    pub(crate) incarnation: Incarnation,
    /// The elapsed time of the state that was forked.
    elapsed_at_fork: Duration,
    retention: Retention,
    damaged: bool,
    nesting: Nesting,
    /// The addendum of the next batch.
    addendum: Option<Addendum>,
    /// See [`next_wake`](Self::next_wake).
    pub(crate) next_wake: Result<Option<Wake<C::Method>>, Failure>,
}

impl<C: Container> Fork<C> {
    /// Forks a store. It must hold everything up to the first entry of `term`, and this must be that term's leader.
    #[must_use]
    pub fn new(store: Store<C>, term: u64, incarnation: Incarnation, retention: Retention) -> Self {
        let (elapsed_at_fork, nesting) = (store.stamps.elapsed, Nesting::of::<C>(&store.state));
        Fork {
            store,
            term,
            incarnation,
            elapsed_at_fork,
            retention,
            damaged: false,
            nesting,
            addendum: None,
            next_wake: Ok(None),
        }
    }

    /// Sets the addendum of the next batch. A history at [level](crate::level) 3 needs a new one for each batch.
    pub fn attach(&mut self, addendum: Option<Addendum>) {
        self.addendum = addendum;
    }

    pub(crate) fn complete(&mut self, header: Header, mut records: Vec<Record<C>>) -> Batch<C> {
        records.extend(self.addendum.take().map(|addendum| Record::Roster(Roster::of_addendum(addendum))));
        Batch { header, records: Arc::new(records) }
    }

    /// Goes on with another edition.
    pub(crate) fn go_on_with(&mut self, store: Store<C>) {
        self.nesting = Nesting::of::<C>(&store.state);
        self.store = store;
    }

    /// For a fork that follows a [damaged](Self::is_damaged) one: it finds out which call made the state nest too deep, if one did.
    pub fn find_out(&mut self) {
        self.nesting.find_out();
    }

    /// The term it was made for.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The provisional store.
    #[must_use]
    pub fn store(&self) -> &Store<C> {
        &self.store
    }

    /// A reducer broke and left the state half-written: wait until what was made is applied, then fork anew.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.damaged
    }

    /// The state after the last batch, for a store that comes to the same place: see [`Store::apply_made`]. Only where a copy
    /// [takes no time](Container::copies_at_once).
    #[must_use]
    pub fn made(&self) -> Option<Arc<C::State>> {
        (!self.damaged && self.store.container.copies_at_once()).then(|| self.store.state.clone())
    }

    /// The call that a session waits for, if it is open.
    #[must_use]
    pub fn next(&self, session: SessionKey) -> Option<CallNumber> {
        self.store.sessions.get(session).map(Session::next)
    }

    /// The clocks for the next batch: the leader's wall clock, and its monotonic time since the fork.
    #[must_use]
    pub fn stamps(&self, wall_ms: u64, since_fork: Duration) -> Stamps {
        let last = self.store.stamps;
        let elapsed = self.elapsed_at_fork.saturating_add(since_fork).max(last.elapsed);
        Stamps { time_ms: wall_ms.max(last.time_ms), elapsed: elapsed.min(ELAPSED_MAX) }
    }

    /// Whether something is due to be forgotten, so that even an idle leader makes a batch.
    #[must_use]
    pub fn is_due(&mut self, elapsed: Duration) -> bool {
        let Retention { session, chosen_id, .. } = self.retention;
        self.store.sessions.sweep::<C>(elapsed, session, chosen_id).is_some()
    }

    /// Makes the next batch of the requests that fit, in order. A call that is not the next of its session, or whose
    /// session is not open, is left out: its origin sends it again when it sees that nothing came of it. So is a request
    /// that no replica could read back. `None` when there is nothing to log. A call with a chosen id for which there is no
    /// room becomes a void: its number is passed over, and it never takes effect.
    ///
    /// An `Open` is refused if it was asked before the last instant that a sweep expired sessions up to: else a delayed
    /// copy of it could bring an expired session to life again, and with it calls that have been decided. The instant is
    /// replicated, so leaders that keep sessions for different lengths of time agree; and it never outruns the clock of
    /// the last batch, so that a node that has caught up is never refused, however long the cluster was idle.
    ///
    /// # Errors
    /// When the fork contradicts itself.
    pub fn batch(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        requests: Vec<Request<C>>,
        compare: bool,
    ) -> Result<Option<Batch<C>>, Halt> {
        self.batch_of_tries(counter, stamps, seed, requests, &FirstTries::new(), compare)
    }

    /// The same, where it is known of some calls when they were tried first: an instant that the clock of the history had reached
    /// on some replica before. One whose id is not known, and may have been decided and forgotten since, becomes a void: see
    /// [`Sessions::chosen_forgotten`](crate::Sessions::chosen_forgotten).
    ///
    /// # Errors
    /// As [`batch`](Self::batch).
    pub fn batch_of_tries(
        &mut self,
        counter: u64,
        mut stamps: Stamps,
        seed: u64,
        requests: Vec<Request<C>>,
        first_tries: &FirstTries,
        compare: bool,
    ) -> Result<Option<Batch<C>>, Halt> {
        if !first_tries.is_empty() {
            // What is decided here is decided later than any instant that a caller can have been told.
            let later = self.store.stamps.elapsed.saturating_add(Duration::from_nanos(1));
            stamps.elapsed = stamps.elapsed.max(later).min(ELAPSED_MAX);
        }
        assert!(!self.damaged, "a damaged fork is thrown away");
        let sweep = self.store.sessions.sweep(stamps.elapsed, self.retention.session, self.retention.chosen_id);
        if let Some(sweep) = &sweep {
            // At once, so that what comes is judged on the table as it will be; a second time it changes nothing.
            self.store.sessions.change(sweep, stamps.elapsed).expect("a sweep contradicts nothing");
        }
        let Admitted { roster, opens, calls, open, mut records } = self.admit(requests, first_tries);
        let context = BatchContext { base: self.store.index, stamps, seed };
        if !calls.is_empty() {
            let key = self.addendum.as_ref().map(|addendum| addendum.key);
            let decided = random::scope(seed, key, || self.decide(&context, calls));
            if let Some(first) = open.get(decided.decisions.len()) {
                // The container stopped before this call.
                records.truncate(*first);
            }
            decide(&mut records, &open, decided.decisions);
        }
        let first = sweep.into_iter().chain(roster.map(Record::Roster)).chain(opens.into_iter().map(Record::Open));
        records.splice(0..0, first);
        if records.is_empty() && !compare {
            return Ok(None);
        }

        let batch = self.complete(self.header(counter, stamps, seed, compare), records);
        self.store.advance(&batch, |_, _, _, _| {})?;
        Ok(Some(batch))
    }

    /// What the next batch says of itself.
    pub(crate) fn header(&self, counter: u64, stamps: Stamps, seed: u64, compare: bool) -> Header {
        let store = &self.store;
        Header {
            id: BatchId { term: self.term, incarnation: self.incarnation, counter },
            prev: store.head,
            base: store.index,
            version: store.container.version(),
            code: store.code,
            stamps,
            seed,
            compare,
        }
    }

    /// Runs calls on the provisional state, or the first of them.
    fn decide(&mut self, context: &BatchContext, mut calls: Vec<Call<C::Method>>) -> Decided<C> {
        // Those behind are asked for again.
        calls.truncate(self.nesting.calls_max());
        let is_one = calls.len() == 1;
        let state = Arc::make_mut(&mut self.store.state);
        let mut decided = C::decide_batch(&self.store.container, state, context, calls);
        if !decided.damaged && self.nesting.is_too_deep::<C>(state, &decided.decisions) {
            decided = self.give_up_state(is_one);
        }
        self.damaged = decided.damaged;
        decided
    }

    /// The calls of a batch made the state nest too deep, and it cannot be taken back. One call alone fails for that. Of several,
    /// none is decided: the next fork [finds out](Self::find_out) which it was.
    #[cold]
    fn give_up_state(&mut self, is_one: bool) -> Decided<C> {
        let initial = Arc::new(self.store.container.initial());
        let state = std::mem::replace(&mut self.store.state, initial);
        // It may be too deep to be dropped anywhere else.
        deep(|| drop(state));
        let mut decided = Decided { decisions: Vec::new(), damaged: true };
        if is_one {
            let message = format!("the state would nest deeper than {LEVELS_MAX} levels");
            decided.decisions.push(Decision::Failed(Failure { message, at: None }));
        }
        decided
    }

    /// Sorts out which requests fit.
    fn admit(&self, requests: Vec<Request<C>>, first_tries: &FirstTries) -> Admitted<C> {
        let sessions = &self.store.sessions;
        let most = requests.len();
        let mut admitted = Admitted {
            roster: None,
            opens: Vec::new(),
            calls: Vec::with_capacity(most),
            open: Vec::with_capacity(most),
            // One more for the addendum.
            records: Vec::with_capacity(most + 1),
        };
        // Of each session that has a call in this batch, the next one, and the chosen ids of this batch. Calls of a session
        // come one after another: the last is at hand.
        let mut nexts: BTreeMap<SessionKey, CallNumber> = BTreeMap::new();
        let mut last: Option<(&Session<C>, SessionKey, CallNumber)> = None;
        let mut chosen_here: BTreeMap<Arc<str>, Digest> = BTreeMap::new();
        let mut take = |key: SessionKey, number: CallNumber| {
            let (session, next) = match last {
                Some((session, last, next)) if last == key => (session, next),
                _ => {
                    if let Some((_, last, next)) = last {
                        nexts.insert(last, next);
                    }
                    let session = sessions.get(key).filter(|known| !known.is_full())?;
                    (session, nexts.get(&key).copied().unwrap_or_else(|| session.next()))
                }
            };
            let fits = next == number;
            last = Some((session, key, if fits { next.next() } else { next }));
            fits.then_some(session)
        };
        for request in requests.into_iter().filter(Request::is_sound) {
            match request {
                Request::Open { id, as_of } => {
                    let fresh = as_of >= sessions.swept_before();
                    if fresh && sessions.key(&id).is_none() && !admitted.opens.contains(&id) {
                        admitted.opens.push(id);
                    }
                }
                Request::Roster { change, voters } => {
                    let roster = admitted.roster.as_ref().unwrap_or(&self.store.roster);
                    if let Some(next) = roster.after(&change, &voters).ok().filter(|next| next != roster) {
                        admitted.roster = Some(next);
                    }
                }
                Request::Void { session, number, floor } => {
                    if take(session, number).is_some() {
                        admitted.records.push(Record::Void { session, number, floor });
                    }
                }
                Request::Call { session, number, floor, chosen, audit, method } => {
                    let Some(by) = take(session, number) else { continue };
                    let known = chosen.as_ref().and_then(|chosen| {
                        let known = sessions.chosen.call_after(&chosen_here, &chosen.id);
                        Some(if is_same_call(known?, chosen.call) { Verdict::Repeated } else { Verdict::Conflict })
                    });
                    if known.is_none() {
                        if let Some(chosen) = &chosen {
                            let first_try = first_tries.get(&(session, number));
                            let is_forgotten =
                                first_try.is_some_and(|first_try| *first_try < sessions.chosen_forgotten());
                            let remembered = sessions.chosen_count() + chosen_here.len();
                            let is_full = remembered >= self.retention.chosen_ids_max;
                            if is_forgotten || (is_full && !sessions.chosen.replaces_one(&chosen.id)) {
                                admitted.records.push(Record::Void { session, number, floor });
                                continue;
                            }
                            chosen_here.insert(chosen.id.clone(), chosen.call);
                        }
                        admitted.calls.push(Call { method, origin: Origin { session: by.id().clone(), number } });
                        admitted.open.push(admitted.records.len());
                    }
                    // Of those that are yet to be decided, it is said below.
                    let verdict = known.unwrap_or(Verdict::Nothing);
                    admitted.records.push(Record::Call { session, number, floor, chosen, audit, verdict });
                }
            }
        }
        admitted
    }

    /// What the provisional table knows of a call.
    #[must_use]
    pub fn find(&self, id: &SessionId, number: CallNumber) -> Found<C> {
        self.store.sessions.find(id, number)
    }
}

struct Admitted<C: Container> {
    roster: Option<Roster>,
    opens: Vec<SessionId>,
    calls: Vec<Call<C::Method>>,
    /// Which of the records these are the calls of. Their verdicts are missing.
    open: Vec<usize>,
    records: Vec<Record<C>>,
}

/// Says of the records that were open what was decided.
fn decide<C: Container>(records: &mut [Record<C>], open: &[usize], decisions: Vec<Decision<C::Action, C::Rejection>>) {
    let mut actions = Together::with_capacity(decisions.len());
    for (at, decision) in open.iter().zip(decisions) {
        let Record::Call { verdict, chosen, .. } = &mut records[*at] else { unreachable!("only calls are open") };
        *verdict = match decision {
            // A chosen id is remembered for long, and the batch is not to be held for that.
            Decision::Action(action) if chosen.is_some() => Verdict::Action(SharedAction::new(action)),
            Decision::Action(action) => Verdict::Action(actions.hold(action)),
            Decision::Nothing => Verdict::Nothing,
            Decision::Rejected(rejection) => Verdict::Rejected(Arc::new(rejection)),
            Decision::Failed(failure) => Verdict::Failed(Arc::new(failure)),
        };
    }
    actions.end();
}
