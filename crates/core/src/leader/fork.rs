//! The fork: the leader's working copy of the store, on which it runs methods and builds batches ahead of the commit.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::api::addressing::{kinds, method_in};
use crate::api::calls::Submission;
use crate::api::container::{BatchContext, Container, Decided, Decision};
use crate::api::hints;
use crate::api::reason;
use crate::api::room_access::changed_rooms;
use crate::api::room_kind;
use crate::api::users::Users;
use crate::api::wake::Wake;
use crate::base::bugs::{self, Bug};
use crate::base::caller::{Refusal, UserCall};
use crate::base::context::{Origin, Stamps};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::ids::{
    BatchId, CallNumber, Incarnation, NODE_NAME_BYTES_MAX, NodeName, REQUEST_ID_BYTES_MAX, SessionId, SessionKey,
};
use crate::base::reach::{self, MethodSeed, TableWait};
use crate::base::room::RoomName;
use crate::base::{panics, random};
use crate::leader::depth_guard::{LEVELS_MAX, Nesting};
use crate::log::batch::{Audit, Batch, ChosenId, ELAPSED_MAX, Header, Record, Verdict};
use crate::log::level::{Addendum, FORMAT_LEVEL, at_level};
use crate::log::roster::{Roster, RosterChange};
use crate::log::shared_action::{SharedAction, Together};
use crate::reflect::call::CallError;
use crate::state::request_ids::{IdOwner, is_same_call};
use crate::state::session::{Found, Session};
use crate::state::store::{Halt, Store};
use crate::value::payload::{CallName, Payload};
use crate::value::stack::deep;

/// A request from a node to the leader.
#[derive(Debug)]
pub enum Request<C: Container> {
    /// Opens a session, in which the node then numbers its calls. [`Fork::batch`] uses `as_of` to refuse stale
    /// requests.
    Open {
        /// The session.
        id: SessionId,
        /// The cluster's elapsed time in the last batch that the requesting node had applied when it sent the request.
        as_of: Duration,
    },
    /// Runs a method.
    Call {
        /// The session, which must be open.
        session: SessionKey,
        /// The call's number in that session.
        number: CallNumber,
        /// The calling node has received the outcomes of all calls below this number.
        floor: CallNumber,
        /// The request id, if the user chose one.
        chosen: Option<Box<ChosenId>>,
        /// The encoded method and arguments to keep in the log for auditing; `None` if auditing is off.
        audit: Option<Audit>,
        /// The method.
        method: C::Method,
    },
    /// Ensures that a call never takes effect.
    Void {
        /// The session, which must be open.
        session: SessionKey,
        /// The call's number in that session.
        number: CallNumber,
        /// The calling node has received the outcomes of all calls below this number.
        floor: CallNumber,
    },
    /// Changes the intended voters. Ignored if it changes nothing, or would leave no voters or too many.
    Roster {
        /// The requested change.
        change: RosterChange,
        /// The current voters, according to the Raft engine.
        voters: BTreeSet<NodeName>,
    },
}

impl<C: Container> Clone for Request<C> {
    fn clone(&self) -> Self {
        match *self {
            Request::Open { ref id, as_of } => Request::Open { id: id.clone(), as_of },
            Request::Call { session, number, floor, ref chosen, ref audit, ref method } => {
                let chosen = chosen.clone();
                let audit = audit.clone();
                let method = method.clone();
                Request::Call { session, number, floor, chosen, audit, method }
            }
            Request::Void { session, number, floor } => Request::Void { session, number, floor },
            Request::Roster { ref change, ref voters } => {
                Request::Roster { change: change.clone(), voters: voters.clone() }
            }
        }
    }
}

impl<C: Container> Request<C> {
    /// Returns whether every replica could decode the record for this request. An undecodable record would halt the
    /// whole cluster, so requests from peers and programs are not trusted.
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

/// The elapsed time at which each call with a user-chosen request id was first sent, by session and call number. It
/// detects retries whose id may have expired: see [`Fork::batch_of_tries`].
pub type FirstTries = BTreeMap<(SessionKey, CallNumber), Duration>;

/// The requester of each call that is not a plain operator's call, by session and call number: see [`Fork::batch_of_users`].
#[doc(hidden)]
pub type UserCalls = BTreeMap<(SessionKey, CallNumber), UserCall>;

/// One call of a batch in which some call has reached another room, waits for a table, or is measured.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Ran {
    /// The call's session and number.
    pub call: (SessionKey, CallNumber),
    /// The source of its methods' random numbers.
    pub seed: MethodSeed,
    /// The other rooms that it has reached.
    pub reached: Vec<RoomName>,
    /// The name of its action, which for a timer or a step is that of the mutation.
    pub action_name: Option<CallName>,
    /// The rooms that its action changes.
    pub changed: Vec<RoomName>,
    /// Those of them that it has made smaller, if it is the step of a job.
    pub shrunk: Vec<RoomName>,
    /// The size of its room, if the call [is measured](UserCall::is_measured) and has changed that room.
    pub resize: Option<Resize>,
    /// Set if it has searched a table that was not ready.
    pub table_wait: Option<TableWait>,
}

/// The length of a room's JSON before and after a batch.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Resize {
    /// The room.
    pub room: RoomName,
    /// The number of bytes before the batch.
    pub before: usize,
    /// The number of bytes after the batch.
    pub after: usize,
}

/// Retention limits for sessions and request ids. Only the leader's limits apply, because expiry is recorded in the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How long a session lives without a call.
    pub session: Duration,
    /// How long a user-chosen request id is remembered, so that a retry is recognized.
    pub chosen_id: Duration,
    /// The maximum number of remembered chosen request ids. Ids are never evicted early; while the table is full, calls
    /// with new ids are not accepted. The leader enforces this before proposing.
    pub chosen_ids_max: usize,
}

impl Default for Retention {
    /// Keeps sessions for an hour, and up to 1,048,576 chosen ids for five minutes (a sustained 3,500 or so per
    /// second).
    fn default() -> Self {
        Retention { session: Duration::from_secs(3600), chosen_id: Duration::from_secs(300), chosen_ids_max: 1 << 20 }
    }
}

/// The leader's working copy of the store, which runs ahead of the commit. The methods of each batch see the state that
/// the previous batch produced.
pub struct Fork<C: Container> {
    pub(crate) store: Store<C>,
    pub(crate) term: u64,
    pub(crate) incarnation: Incarnation,
    /// The cluster's elapsed time when this copy was made.
    elapsed_at_fork: Duration,
    retention: Retention,
    pub(crate) damaged: bool,
    pub(crate) nesting: Nesting,
    /// The extra metadata, such as the random key, to append to the next batch. `None` if there is none to append.
    addendum: Option<Addendum>,
    /// See [`next_wake`](Self::next_wake).
    pub(crate) next_wake: Result<Option<Wake<C::Method>>, Failure>,
}

impl<C: Container> Fork<C> {
    /// Creates the leader's working copy from `store`. The store must have applied everything up to the first entry of
    /// `term`, and this node must be the leader of that term.
    #[must_use]
    pub fn new(store: Store<C>, term: u64, incarnation: Incarnation, retention: Retention) -> Self {
        let elapsed_at_fork = store.stamps.elapsed;
        let nesting = Nesting::of::<C>(&store.state);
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

    /// Sets the extra metadata, such as the random key, to append to the next batch. At
    /// [format level](crate::log::level) 3, call this before each batch.
    pub fn attach(&mut self, addendum: Option<Addendum>) {
        self.addendum = addendum;
    }

    pub(crate) fn complete(&mut self, header: Header, mut records: Vec<Record<C>>) -> Batch<C> {
        records.extend(self.addendum.take().map(|addendum| Record::Roster(Roster::of_addendum(addendum))));
        Batch { header, records: Arc::new(records) }
    }

    /// Replaces the working copy after a code upgrade, or to undo one, and measures the state's depth again.
    pub(crate) fn replace_store(&mut self, store: Store<C>) {
        self.nesting = Nesting::of::<C>(&store.state);
        self.store = store;
    }

    /// Makes the next batches start with one call and then double in size, to isolate any call that damages the
    /// state. Call this on a working copy that replaces a [damaged](Self::is_damaged) one.
    pub fn find_out(&mut self) {
        self.nesting.find_out();
    }

    /// Returns the Raft term of the leader that owns this working copy.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns the working copy of the store, which includes batches that are not committed yet.
    #[must_use]
    pub fn store(&self) -> &Store<C> {
        &self.store
    }

    /// Returns whether a failed call left this working copy unusable. If so, wait until its batches are applied, then
    /// create a new `Fork`.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.damaged
    }

    /// Returns the state after the last batch, so that [`Store::apply_made`] need not reduce the batch again. Returns
    /// `None` if that state is unusable, or is expensive to clone (the container's `copies_at_once` is `false`).
    #[must_use]
    pub fn made(&self) -> Option<Arc<C::State>> {
        (!self.damaged && hints::copies_at_once(&*self.store.container)).then(|| self.store.state.clone())
    }

    /// Returns the next call number that a session expects, or `None` if it is not open.
    #[must_use]
    pub fn next(&self, session: SessionKey) -> Option<CallNumber> {
        self.store.sessions.get(session).map(Session::next)
    }

    /// Returns the timestamps for the next batch, given the leader's wall clock and the monotonic time since
    /// `Fork::new`.
    #[must_use]
    pub fn stamps(&self, wall_ms: u64, since_fork: Duration) -> Stamps {
        let last = self.store.stamps;
        let elapsed = self.elapsed_at_fork.saturating_add(since_fork).max(last.elapsed);
        Stamps { time_ms: wall_ms.max(last.time_ms), elapsed: elapsed.min(ELAPSED_MAX) }
    }

    /// Returns whether a session or request id is due to expire, in which case even an idle leader should create a
    /// batch.
    #[must_use]
    pub fn is_due(&mut self, elapsed: Duration) -> bool {
        let Retention { session, chosen_id, .. } = self.retention;
        self.store.sessions.sweep::<C>(elapsed, session, chosen_id).is_some()
    }

    /// Builds the next batch from the admissible requests, in order. Returns `None` if there is nothing to log.
    ///
    /// A call is omitted if its session is not open or it is not the session's next call; the calling node resends it
    /// when it sees no outcome. A request that replicas could not decode is also omitted. If the table of user-chosen
    /// request ids is full, a call with a new id is logged as `Void`: its number is consumed and it never takes effect.
    ///
    /// An `Open` is refused if its `as_of` precedes the cutoff of the latest session expiry. Otherwise a delayed
    /// duplicate could revive an expired session, and with it calls that were already decided. The cutoff is
    /// replicated, so leaders with different retention settings agree on it. It never exceeds the time of the last
    /// batch, so a node that has caught up is never refused, however long the cluster was idle.
    ///
    /// # Errors
    /// Fails if the batch is inconsistent with the fork's own store.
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

    /// Like `batch`, but protects retries whose request id may have expired. `first_tries` gives an elapsed time that
    /// some replica had reached before each call was first sent. A call with an unknown id is logged as `Void` instead
    /// of run if the id may have been decided and expired since then: see
    /// [`Sessions::chosen_forgotten`](crate::Sessions::chosen_forgotten).
    ///
    /// # Errors
    /// As [`batch`](Self::batch).
    pub fn batch_of_tries(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        requests: Vec<Request<C>>,
        first_tries: &FirstTries,
        compare: bool,
    ) -> Result<Option<Batch<C>>, Halt> {
        self.batch_of_users(counter, stamps, seed, requests, (first_tries, &UserCalls::new()), compare)
    }

    /// Like [`batch_of_tries`](Self::batch_of_tries), with the callers of the calls that come from users.
    ///
    /// Such a call fails unless the container lets users call its method. A call from a browser tab is logged as `Void`
    /// and never runs, unless it is that tab's next call or a retry.
    ///
    /// # Errors
    /// As [`batch`](Self::batch).
    #[doc(hidden)]
    pub fn batch_of_users(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        requests: Vec<Request<C>>,
        (first_tries, user_calls): (&FirstTries, &UserCalls),
        compare: bool,
    ) -> Result<Option<Batch<C>>, Halt> {
        let stamps = self.stamps_for_tries(stamps, first_tries);
        let sweep = self.sweep(stamps);
        let (records, _) = self.records(stamps, seed, requests, first_tries, user_calls, sweep);
        self.finish(counter, stamps, seed, records, compare)
    }

    /// Expires the sessions and request ids that are due, and returns the record that must begin the next batch.
    pub(crate) fn sweep(&mut self, stamps: Stamps) -> Option<Record<C>> {
        let sweep = self.store.sessions.sweep(stamps.elapsed, self.retention.session, self.retention.chosen_id)?;
        // Sweep first, so that requests are checked against the swept table. Applying it again later is a no-op.
        self.store.sessions.change(&sweep, stamps.elapsed).expect("a sweep contradicts nothing");
        Some(sweep)
    }

    /// Builds the batch of `records`, whose actions the state already has.
    pub(crate) fn finish(
        &mut self,
        counter: u64,
        stamps: Stamps,
        seed: u64,
        records: Vec<Record<C>>,
        compare: bool,
    ) -> Result<Option<Batch<C>>, Halt> {
        if records.is_empty() && !compare {
            return Ok(None);
        }
        let batch = self.complete(self.header(counter, stamps, seed, compare), records);
        self.store.advance(&batch, |_, _, _| {})?;
        Ok(Some(batch))
    }

    /// Makes a batch with retries strictly later than any time that their callers can have observed.
    pub(crate) fn stamps_for_tries(&self, mut stamps: Stamps, first_tries: &FirstTries) -> Stamps {
        if !first_tries.is_empty() {
            let later = self.store.stamps.elapsed.saturating_add(Duration::from_nanos(1));
            stamps.elapsed = stamps.elapsed.max(later).min(ELAPSED_MAX);
        }
        stamps
    }

    /// Decides the requests, and returns the records of their batch. Changes the state, but not the rest of the store. If a
    /// call has reached another room, waits for a table or is measured, also describes the calls.
    pub(crate) fn records(
        &mut self,
        stamps: Stamps,
        seed: u64,
        requests: Vec<Request<C>>,
        first_tries: &FirstTries,
        user_calls: &UserCalls,
        sweep: Option<Record<C>>,
    ) -> (Vec<Record<C>>, Vec<Ran>) {
        assert!(!self.damaged, "a damaged fork is thrown away");
        let Admitted { roster, opens, calls, seeds, open, mut records } = self.admit(requests, first_tries, user_calls);
        let context = BatchContext { base: self.store.index, stamps, seed };
        let mut ran = Vec::new();
        if !calls.is_empty() {
            let key = self.addendum.as_ref().map(|addendum| addendum.key);
            let level = self.addendum.as_ref().map_or(FORMAT_LEVEL, |addendum| addendum.level);
            let run = || {
                let (Decided { decisions, .. }, reached) = reach::collect(|| self.decide(&context, calls));
                let count = decisions.len();
                if let Some(first) = open.get(count) {
                    // The container stopped before this call.
                    records.truncate(*first);
                }
                decide(&mut records, &open, decisions);
                let waits = reach::take_table_waits();
                let is_measured = user_calls.values().any(|user| user.is_measured);
                let needs_review = !reached.is_empty() || !waits.is_empty() || is_measured;
                if needs_review { self.describe(seed, &records, &open[..count], reached, &waits) } else { Vec::new() }
            };
            ran = at_level(level, || random::scope(seed, key, || reach::with_kept_seeds(seeds, run)));
        }
        let first = sweep.into_iter().chain(roster.map(Record::Roster)).chain(opens.into_iter().map(Record::Open));
        records.splice(0..0, first);
        (records, ran)
    }

    /// Describes the calls whose records are at the positions `open`.
    fn describe(
        &self,
        seed: u64,
        records: &[Record<C>],
        open: &[usize],
        reached: Vec<(usize, RoomName)>,
        waits: &[(usize, TableWait)],
    ) -> Vec<Ran> {
        let describe = |(nth, at): (usize, &usize)| {
            let Record::Call { session, number, verdict, .. } = &records[*at] else {
                unreachable!("only calls are open")
            };
            let changed = match (self.store.container.rooms(), verdict) {
                (Some(rooms), Verdict::Action(action)) => changed_rooms(rooms, action).cloned().collect(),
                _ => Vec::new(),
            };
            let action_name = match verdict {
                Verdict::Action(action) => panics::caught("naming it", || action.call_name()).ok().flatten(),
                _ => None,
            };
            Ran {
                action_name,
                call: (*session, *number),
                seed: MethodSeed::of(seed, nth),
                reached: Vec::new(),
                changed,
                shrunk: Vec::new(),
                resize: None,
                table_wait: waits.iter().find(|(call, _)| *call == nth).map(|(_, wait)| *wait),
            }
        };
        let mut ran = Vec::from_iter(open.iter().enumerate().map(describe));
        for (nth, room) in reached {
            // A script runs a call again if a limit has stopped it after other calls.
            if let Some(call) = ran.get_mut(nth).filter(|call| !call.reached.contains(&room)) {
                call.reached.push(room);
            }
        }
        for (nth, room) in reach::take_shrunk() {
            if let Some(call) = ran.get_mut(nth) {
                call.shrunk.push(room);
            }
        }
        ran
    }

    /// Returns the header of the next batch.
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

    /// Runs the calls, or a prefix of them, on the working copy of the state.
    fn decide(&mut self, context: &BatchContext, mut calls: Vec<Submission<C::Method>>) -> Decided<C> {
        // The limit matters only while the fork isolates a call that damaged the state. The remaining calls will be resent.
        calls.truncate(self.nesting.calls_max());
        let is_one = calls.len() == 1;
        let state = Arc::make_mut(&mut self.store.state);
        // A panic that the container does not catch would stop this leader, and the call's retry the next one.
        let decided = panics::caught("deciding the call", || {
            let decided = C::runtime(&self.store.container).decide_calls(state, context, calls);
            if !decided.damaged && self.nesting.is_too_deep(&*self.store.container, state, &decided.decisions) {
                let message = format!("the state would nest deeper than {LEVELS_MAX} levels");
                return Err(Failure { message, at: None });
            }
            Ok(decided)
        });
        let decided = decided.flatten().unwrap_or_else(|failure| self.give_up_state(is_one, failure));
        self.damaged = decided.damaged;
        decided
    }

    /// Discards a state that the batch damaged, because the change cannot be undone. If the batch has one
    /// call (`is_one`), that call fails. Otherwise none is decided, and the next `Fork` [isolates](Self::find_out) the
    /// call at fault.
    #[cold]
    fn give_up_state(&mut self, is_one: bool, failure: Failure) -> Decided<C> {
        let initial = Arc::new(self.store.container.initial());
        let state = std::mem::replace(&mut self.store.state, initial);
        // Dropping it on the normal stack could overflow.
        deep(|| drop(state));
        let mut decided = Decided { decisions: Vec::new(), damaged: true };
        if is_one {
            decided.decisions.push(Decision::Failed(failure));
        }
        decided
    }

    /// Selects the requests that may go into the next batch.
    fn admit(&self, requests: Vec<Request<C>>, first_tries: &FirstTries, user_calls: &UserCalls) -> Admitted<C> {
        let users = LazyCell::new(|| panics::caught("users", || self.store.container.users()));
        let sessions = &self.store.sessions;
        let most = requests.len();
        let mut admitted = Admitted {
            roster: None,
            opens: Vec::new(),
            calls: Vec::with_capacity(most),
            seeds: Vec::new(),
            open: Vec::with_capacity(most),
            // One more for the addendum.
            records: Vec::with_capacity(most + 1),
        };
        // Track each session's next call number and the ids chosen in this batch. A session's calls are usually
        // adjacent, so `last` caches the most recent session.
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
                    // A session is full if its node has left too many outcomes unacknowledged.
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
                Request::Call { session, number, floor, mut chosen, audit, method } => {
                    let Some(by) = take(session, number) else { continue };
                    if let Some(chosen) = &mut chosen {
                        let owner = IdOwner::of(&chosen.id, user_calls.get(&(session, number)));
                        sessions.chosen.assign(chosen, owner, self.addendum.as_ref().map_or(0, |it| it.level));
                    }
                    let known = chosen.as_ref().and_then(|chosen| {
                        let known = sessions.chosen.call_after(&chosen_here, &chosen.id);
                        Some(if is_same_call(known?, chosen.call) { Verdict::Repeated } else { Verdict::Conflict })
                    });
                    if known.is_none() {
                        let user = user_calls.get(&(session, number));
                        let is_end_user = user.is_some_and(|user| user.requester.caller().is_some());
                        let refusal = user.and_then(|user| user.refusal.as_ref());
                        if refusal == Some(&Refusal::Later) {
                            admitted.records.push(Record::Void { session, number, floor });
                            continue;
                        }
                        if let Some(chosen) = &chosen {
                            let first_try = first_tries.get(&(session, number));
                            let is_forgotten = first_try
                                .is_some_and(|first_try| *first_try < sessions.chosen.forgotten_for(&chosen.id));
                            let remembered = sessions.chosen_count() + chosen_here.len();
                            // Users must not be able to fill the table for operators.
                            let reserved = if is_end_user { self.retention.chosen_ids_max / 4 } else { 0 };
                            let is_full = remembered + reserved >= self.retention.chosen_ids_max;
                            let oldest_open =
                                user.and_then(|user| user.oldest_open).filter(|_| !bugs::is(Bug::PageCallsOutOfOrder));
                            // A page's calls run in the order of their numbers. It has given up calls below `oldest_open`.
                            let is_early = oldest_open
                                .is_some_and(|oldest| !sessions.chosen.is_next(&chosen_here, &chosen.id, oldest));
                            if is_forgotten
                                || is_early
                                || (is_full && !sessions.chosen.replaces_one(&chosen_here, &chosen.id))
                            {
                                admitted.records.push(Record::Void { session, number, floor });
                                continue;
                            }
                            chosen_here.insert(chosen.id.clone(), chosen.call);
                        }
                        if (is_end_user || refusal.is_some())
                            && let Err(failure) = self.admit_user(is_end_user.then(|| &*users), &method, refusal)
                        {
                            let verdict = Verdict::Failed(Arc::new(failure));
                            admitted.records.push(Record::Call { session, number, floor, chosen, audit, verdict });
                            // Replicas count this record when they number the random streams, but the container does
                            // not see it. So no call may follow in this batch; the origins resend the rest.
                            break;
                        }
                        let requester = user.map(|user| user.requester.clone()).unwrap_or_default();
                        let origin = Origin { session: by.id().clone(), number };
                        let trial = user.and_then(|user| user.trial.as_ref());
                        admitted.seeds.extend(trial.map(|trial| (admitted.calls.len(), trial.seed)));
                        admitted.calls.push(Submission { method, origin, requester });
                        admitted.open.push(admitted.records.len());
                    }
                    // `Nothing` is a placeholder until `decide` fills in the verdict.
                    let verdict = known.unwrap_or(Verdict::Nothing);
                    admitted.records.push(Record::Call { session, number, floor, chosen, audit, verdict });
                }
            }
        }
        admitted
    }

    /// Checks that an end user may call a method. The leader checks this itself, because the node that received the
    /// call may still run an earlier version of the container. `users` is `None` for an operator's call.
    #[allow(clippy::type_complexity, reason = "it is the cached result of `Container::users`")]
    fn admit_user(
        &self,
        users: Option<&Result<Users<C::State, C::Method>, Failure>>,
        method: &C::Method,
        refusal: Option<&Refusal>,
    ) -> Result<(), Failure> {
        // This comes before the refusal, whose reason would tell an internal method from one that does not exist.
        if let Some(users) = users.filter(|_| !bugs::is(Bug::LeaderAdmitsInternal)) {
            users.as_ref().map_err(Failure::clone)?.allows(method).map_err(|refused| {
                // A method that does not exist is not public either.
                let container = &*self.store.container;
                let room = container.rooms().and_then(|rooms| rooms.room_of_method(method));
                let rebuild = || method.to_call().map(|(name, arguments)| method_in(container, room, &name, arguments));
                let failure = match panics::caught("writing it", rebuild) {
                    Ok(Ok(Err(error @ CallError::UnknownMethod { .. }))) => {
                        Failure { message: error.to_string(), at: None }
                    }
                    Ok(Ok(Err(CallError::Arguments { message, .. })))
                        if room_kind::is_unknown(kinds(container), room) =>
                    {
                        Failure { message, at: None }
                    }
                    _ => refused,
                };
                reason::stored(failure)
            })?;
        }
        if let Some(Refusal::Failed(failure)) = refusal { Err(failure.clone()) } else { Ok(()) }
    }

    /// Looks up a call's outcome, including outcomes that are not committed yet.
    #[must_use]
    pub fn find(&self, id: &SessionId, number: CallNumber) -> Found<C> {
        self.store.sessions.find(id, number)
    }
}

struct Admitted<C: Container> {
    roster: Option<Roster>,
    opens: Vec<SessionId>,
    calls: Vec<Submission<C::Method>>,
    /// The seeds of the calls that have had a trial (a run that the leader discarded), each with its position in `calls`.
    seeds: Vec<(usize, MethodSeed)>,
    /// For each entry of `calls`, the position of its record, whose verdict is still a placeholder.
    open: Vec<usize>,
    records: Vec<Record<C>>,
}

/// Writes the decisions into the records at the positions in `open`.
fn decide<C: Container>(records: &mut [Record<C>], open: &[usize], decisions: Vec<Decision<C::Action, C::Rejection>>) {
    let mut actions = Together::with_capacity(decisions.len());
    for (at, decision) in open.iter().zip(decisions) {
        let Record::Call { verdict, chosen, .. } = &mut records[*at] else { unreachable!("only calls are open") };
        *verdict = match decision {
            // A chosen id is retained for a long time, and must not keep the whole batch alive.
            Decision::Action(action) if chosen.is_some() => Verdict::Action(SharedAction::new(action)),
            Decision::Action(action) => Verdict::Action(actions.hold(action)),
            Decision::Nothing => Verdict::Nothing,
            Decision::Rejected(rejection) => Verdict::Rejected(Arc::new(rejection)),
            Decision::Failed(failure) => Verdict::Failed(Arc::new(failure)),
        };
    }
    actions.end();
}
