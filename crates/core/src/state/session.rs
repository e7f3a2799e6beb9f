//! The replicated session table, which records calls and their outcomes so that each call takes effect exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::api::container::Container;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::ids::{BatchId, CallNumber, Index, SessionId, SessionKey};
use crate::base::payload_error::PayloadError;
use crate::log::batch::{BatchError, ChosenId, Record, SessionPosition, Verdict, elapsed, put_elapsed};
use crate::state::outcome::{Outcome, OutcomeRun};
pub use crate::state::request_ids::OUTCOME_BYTES_MAX;
use crate::state::request_ids::{ChosenIds, is_same_call};

/// A batch has the right predecessor but is inconsistent with the store. Every replica would find the same error, so
/// the node must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Corrupt {
    /// A call of a session that is not open.
    #[error("a batch holds a call of session {0:?}, which is not open")]
    UnknownSession(SessionKey),
    /// A call that is not the next of its session.
    #[error("a batch holds call {came} of session {session}, whose next call is {next}")]
    NotNext {
        /// The session.
        session: SessionId,
        /// The call number in the batch.
        came: u64,
        /// The expected call number.
        next: u64,
    },
    /// The batch opens a session that is already open.
    #[error("a batch opens session {0}, which is already open")]
    OpenTwice(SessionId),
    /// The batch marks a request id as already used, but the table has no matching entry.
    #[error("a batch marks a call as a retry of request id {0:?}, but no matching call is remembered")]
    NotRemembered(Arc<str>),
    /// The batch uses a remembered request id as if it were new.
    #[error("a batch uses request id {0:?} for a new call, but an earlier call already used it")]
    Remembered(Arc<str>),
    /// The batch names itself as its predecessor, so it could be applied any number of times.
    #[error("batch {0} names itself as its predecessor")]
    OwnPredecessor(BatchId),
    /// The elapsed time went backwards.
    #[error("a batch has the elapsed time {came:?}, which is before its predecessor's {is:?}")]
    Clock {
        /// The batch's elapsed time.
        came: Duration,
        /// The predecessor's elapsed time.
        is: Duration,
    },
    /// The batch does not start at the index where its predecessor ended.
    #[error("a batch starts at index {came}, but its predecessor ended at {is}")]
    Place {
        /// The batch's base index.
        came: Index,
        /// The store's index.
        is: Index,
    },
}

/// The maximum number of outcomes retained for one session. If a node leaves this many unacknowledged, the leader
/// admits no further calls of that session.
pub const OUTCOMES_MAX: usize = 1 << 20;

/// The number of expired sessions whose ids are remembered. Older ones look as if they had never been opened.
const EXPIRED_MAX: usize = 4096;

/// One node's ordered stream of calls: the next call number, and the outcomes that the node has not acknowledged.
#[derive(Debug)]
pub struct Session<C: Container> {
    id: SessionId,
    /// The outcomes of all calls below this number are dropped, because the calling node has received them.
    floor: CallNumber,
    /// The call to be decided next. `floor <= next`.
    next: CallNumber,
    last_seen: Duration,
    /// The outcomes of the calls `floor..next`, in order. The first group may also contain calls below `floor`.
    runs: VecDeque<OutcomeRun<C>>,
}

impl<C: Container> Clone for Session<C> {
    fn clone(&self) -> Self {
        Session { id: self.id.clone(), runs: self.runs.clone(), ..*self }
    }
}

impl<C: Container> Session<C> {
    /// Returns the session's id.
    #[must_use]
    pub fn id(&self) -> &SessionId {
        &self.id
    }

    /// Returns the number of the next call to be decided.
    #[must_use]
    pub fn next(&self) -> CallNumber {
        self.next
    }

    /// Looks up the outcome of a call.
    #[must_use]
    pub fn find(&self, number: CallNumber) -> Found<C> {
        if number < self.floor {
            return Found::Forgotten;
        }
        if number >= self.next {
            return Found::Undecided;
        }
        let behind = self.runs.partition_point(|run| run.first <= number);
        Found::Decided(self.runs[behind - 1].find(number))
    }

    /// Iterates in order over the outcomes from call `first` on. Yields nothing if the outcome of `first` was dropped.
    pub fn decided_from(&self, first: CallNumber) -> impl Iterator<Item = Outcome<C>> {
        let from = self.runs.partition_point(|run| run.end() <= first);
        let from = if first < self.floor { self.runs.len() } else { from };
        let all = self.runs.range(from..).flat_map(OutcomeRun::outcomes);
        all.skip_while(move |(number, _)| *number < first).map(|(_, outcome)| outcome)
    }

    /// Returns the number of retained outcomes.
    fn held(&self) -> usize {
        (self.next.0 - self.floor.0) as usize
    }

    /// Returns whether the session has reached `OUTCOMES_MAX`.
    pub(crate) fn is_full(&self) -> bool {
        self.held() >= OUTCOMES_MAX
    }

    /// Iterates over the retained outcomes.
    fn outcomes(&self) -> impl Iterator<Item = Outcome<C>> {
        self.decided_from(self.floor)
    }

    /// Checks that `number` is the session's next call.
    fn check_next(&self, number: CallNumber) -> Result<(), Corrupt> {
        if number == self.next {
            return Ok(());
        }
        Err(Corrupt::NotNext { session: self.id.clone(), came: number.0, next: self.next.0 })
    }

    /// Records the outcomes of consecutive calls, and drops the stored groups that lie entirely below `floor`.
    fn decided(&mut self, run: OutcomeRun<C>, floor: CallNumber, now: Duration) -> (&OutcomeRun<C>, &SessionId) {
        // A reordered message may carry a lower floor than one already seen.
        self.floor = self.floor.max(floor);
        while self.runs.front().is_some_and(|run| run.end() <= self.floor) {
            self.runs.pop_front();
        }
        self.next = run.end();
        self.last_seen = now;
        (self.runs.push_back_mut(run), &self.id)
    }
}

/// The status of a call in the session table.
#[derive(Debug)]
pub enum Found<C: Container> {
    /// The call was decided with this outcome.
    Decided(Outcome<C>),
    /// The call is not decided: its session is waiting for it or for an earlier call, or has not been opened yet.
    Undecided,
    /// The call was decided and its outcome dropped, or its session has expired.
    Forgotten,
}

/// All sessions, and the request ids that users chose.
#[derive(Debug)]
pub struct Sessions<C: Container> {
    open: BTreeMap<SessionKey, Session<C>>,
    keys: BTreeMap<SessionId, SessionKey>,
    /// The number of sessions ever opened, which is also the latest key.
    opened: u64,
    /// The cutoff of the latest expiry: every session last active before this elapsed time has expired.
    swept_before: Duration,
    /// The most recently expired sessions, oldest first, to distinguish them from sessions not yet opened.
    expired: VecDeque<SessionId>,
    /// A lower bound on `last_seen` of all open sessions, so that most expiry checks need no scan. Not replicated.
    seen_since: Duration,
    pub(crate) chosen: ChosenIds<C>,
}

impl<C: Container> Clone for Sessions<C> {
    fn clone(&self) -> Self {
        Sessions {
            open: self.open.clone(),
            keys: self.keys.clone(),
            expired: self.expired.clone(),
            chosen: self.chosen.clone(),
            ..*self
        }
    }
}

impl<C: Container> Default for Sessions<C> {
    fn default() -> Self {
        Sessions {
            open: BTreeMap::new(),
            keys: BTreeMap::new(),
            opened: 0,
            swept_before: Duration::ZERO,
            expired: VecDeque::new(),
            seen_since: Duration::MAX,
            chosen: ChosenIds::default(),
        }
    }
}

impl<C: Container> Sessions<C> {
    /// Returns the compact key by which batches refer to this session, or `None` if it is not open.
    #[must_use]
    pub fn key(&self, id: &SessionId) -> Option<SessionKey> {
        self.keys.get(id).copied()
    }

    /// Returns the open session with this key.
    #[must_use]
    pub fn get(&self, key: SessionKey) -> Option<&Session<C>> {
        self.open.get(&key)
    }

    /// Looks up a call by its session and number.
    #[must_use]
    pub fn find(&self, id: &SessionId, number: CallNumber) -> Found<C> {
        match self.key(id).and_then(|key| self.get(key)) {
            Some(session) => session.find(number),
            None if self.expired.contains(id) => Found::Forgotten,
            None => Found::Undecided,
        }
    }

    /// Looks up a call by its chosen request id. Returns `None` if the id is not yet known or has expired. The outcome
    /// may be [forgotten](Outcome::is_forgotten). If several callers have used the id, it is that of an operator's call, or
    /// else it is forgotten.
    #[must_use]
    pub fn find_chosen(&self, id: &str) -> Option<Outcome<C>> {
        self.chosen.find_of_any_owner(id)
    }

    /// Returns the request id of the call that [`find_chosen`](Self::find_chosen) finds, as the log has it, with its owner.
    #[doc(hidden)]
    #[must_use]
    pub fn stored_chosen(&self, id: &str) -> String {
        self.chosen.stored_of_any_owner(id)
    }

    /// Returns the number of the last decided call from the browser tab or the outbox `page`, if the cluster still remembers one.
    #[doc(hidden)]
    #[must_use]
    pub fn last_of_page(&self, page: u128) -> Option<u64> {
        self.chosen.last_of_page(page)
    }

    /// Returns at least the pages whose [last call](Self::last_of_page) was decided at the elapsed time `since` or later, or
    /// `None` if they are no longer known.
    #[doc(hidden)]
    #[must_use]
    pub fn pages_since(&self, since: Duration) -> Option<impl Iterator<Item = u128>> {
        self.chosen.pages_since(since)
    }

    /// Returns the number of user-chosen request ids that are remembered.
    #[must_use]
    pub fn chosen_count(&self) -> usize {
        self.chosen.len()
    }

    /// Returns the elapsed time up to which user-chosen request ids may have expired. All ids decided later are still
    /// remembered.
    ///
    /// If some replica's [`Stamps::elapsed`](crate::Stamps::elapsed) had reached this time before a call was first
    /// sent, an unknown id proves that the call was not decided. This does not depend on any caller's clock or on how
    /// long the cluster was idle.
    #[must_use]
    pub fn chosen_forgotten(&self) -> Duration {
        self.chosen.forgotten
    }

    /// Returns whether a call with a user-chosen request id is certainly undecided, given an elapsed time from before it was
    /// first sent.
    #[doc(hidden)]
    #[must_use]
    pub fn is_undecided(&self, id: &str, first_try: Duration) -> bool {
        first_try >= self.chosen.forgotten_for(id) && self.find_chosen(id).is_none()
    }

    /// Returns an upper bound of [`chosen_forgotten`](Self::chosen_forgotten) for a store restored from a snapshot of
    /// this one, taken at elapsed time `now`.
    ///
    /// The bound holds because ids expire in the order of their decisions, and never in the batch that decides them.
    /// From [format level](crate::log::level) 3 on, snapshots store the exact value.
    #[must_use]
    pub fn chosen_forgotten_by_snapshots(&self, now: Duration) -> Duration {
        let oldest = self.chosen.oldest().unwrap_or(now);
        oldest.saturating_sub(Duration::from_nanos(1))
    }

    /// Returns the elapsed time before which idle sessions have been expired. A session opened later is still open.
    #[must_use]
    pub fn swept_before(&self) -> Duration {
        self.swept_before
    }

    /// Returns the record that expires sessions idle for longer than `life` and request ids older than `window`, or
    /// `None` if there are none.
    pub(crate) fn sweep<D: Container>(&mut self, now: Duration, life: Duration, window: Duration) -> Option<Record<D>> {
        let sessions_before = now.saturating_sub(life);
        let ids_before = now.saturating_sub(window);
        if self.seen_since < sessions_before {
            self.seen_since = self.open.values().map(|session| session.last_seen).min().unwrap_or(Duration::MAX);
        }
        let due = self.seen_since < sessions_before || self.chosen.oldest().is_some_and(|decided| decided < ids_before);
        due.then_some(Record::Sweep { sessions_before, ids_before })
    }

    /// Erases the contents of the outcomes that were decided up to the elapsed time `until`. Their calls stay decided.
    pub(crate) fn erase_outcomes(&mut self, until: Duration) {
        for session in self.open.values_mut().filter(|session| session.last_seen <= until) {
            let outcomes = (session.floor.0..).map(CallNumber).zip(session.outcomes());
            session.runs = outcomes.map(|(number, outcome)| OutcomeRun::one(number, outcome.erased())).collect();
        }
        self.chosen.erase_outcomes(until);
    }

    /// Returns whether a purge would erase any outcome.
    #[doc(hidden)]
    #[must_use]
    pub fn has_contents(&self) -> bool {
        self.open.values().flat_map(Session::outcomes).any(|outcome| outcome.has_contents())
            || self.chosen.has_contents()
    }

    /// Applies an `Open` or `Sweep` record.
    pub(crate) fn change(&mut self, record: &Record<C>, now: Duration) -> Result<(), Corrupt> {
        match record {
            Record::Open(id) => {
                if self.keys.contains_key(id) {
                    return Err(Corrupt::OpenTwice(id.clone()));
                }
                self.opened += 1;
                let key = SessionKey(self.opened);
                self.keys.insert(id.clone(), key);
                self.seen_since = self.seen_since.min(now);
                let first = CallNumber::FIRST;
                let session =
                    Session { id: id.clone(), floor: first, next: first, last_seen: now, runs: VecDeque::new() };
                self.open.insert(key, session);
            }
            Record::Sweep { sessions_before, ids_before } => {
                self.swept_before = self.swept_before.max(*sessions_before);
                for (_, session) in self.open.extract_if(.., |_, session| session.last_seen < *sessions_before) {
                    self.keys.remove(&session.id);
                    self.expired.push_back(session.id);
                }
                self.expired.drain(..self.expired.len().saturating_sub(EXPIRED_MAX));
                self.chosen.expire(*ids_before);
            }
            // Calls and voids go through `decide`. Rosters do not affect this table.
            Record::Roster(_) | Record::Call { .. } | Record::Void { .. } => {}
        }
        Ok(())
    }

    /// Records the outcome of the call at `records[from]`. If it has no user-chosen request id, also records the
    /// directly following calls of the same session that have none. `index` is the state's index before the first call.
    /// Returns the recorded calls and their session's id.
    ///
    /// The leader runs this when it builds a batch, and every node when it applies the batch.
    pub(crate) fn decide(
        &mut self,
        records: &Arc<Vec<Record<C>>>,
        from: usize,
        now: Duration,
        index: Index,
    ) -> Result<(&OutcomeRun<C>, &SessionId), Corrupt> {
        let Some(plain) = records[from].plain() else { return self.decide_chosen(&records[from], now, index) };
        let key = plain.session;
        let first = plain.number;
        let session = self.open.get_mut(&key).ok_or(Corrupt::UnknownSession(key))?;
        session.check_next(first)?;
        let mut next = first;
        let mut floor = session.floor;
        let same = records[from..].iter().map_while(Record::plain).take_while(|plain| plain.session == key);
        for SessionPosition { number, floor: forgotten, .. } in same {
            if number != next {
                return Err(Corrupt::NotNext { session: session.id.clone(), came: number.0, next: next.0 });
            }
            floor = floor.max(forgotten.min(number));
            next = number.next();
        }
        let count = (next.0 - first.0) as usize;
        Ok(session.decided(OutcomeRun::records(first, records.clone(), from, count, index), floor, now))
    }

    /// Records the outcome of a call that has a user-chosen request id.
    fn decide_chosen(
        &mut self,
        record: &Record<C>,
        now: Duration,
        index: Index,
    ) -> Result<(&OutcomeRun<C>, &SessionId), Corrupt> {
        let Record::Call { session, number, floor, chosen, verdict, .. } = record else {
            unreachable!("only calls are decided")
        };
        let index = if record.is_action() { index.next() } else { index };
        let outcome = self.outcome(verdict, chosen.as_deref(), index)?;
        let session = self.open.get_mut(session).ok_or(Corrupt::UnknownSession(*session))?;
        session.check_next(*number)?;
        if let Some(chosen) = chosen.as_deref()
            && !matches!(verdict, Verdict::Repeated | Verdict::Conflict)
        {
            self.chosen.insert(chosen, outcome.clone().remembered(), now);
        }
        Ok(session.decided(OutcomeRun::one(*number, outcome), (*floor).min(*number), now))
    }

    fn outcome(&self, verdict: &Verdict<C>, chosen: Option<&ChosenId>, index: Index) -> Result<Outcome<C>, Corrupt> {
        let known = chosen.and_then(|chosen| {
            let (call, outcome) = self.chosen.find(&chosen.id)?;
            Some((outcome, is_same_call(call, chosen.call)))
        });
        let id = || chosen.map(|chosen| chosen.id.clone()).unwrap_or_default();
        match (verdict, known) {
            (Verdict::Repeated, Some((outcome, true))) => Ok(outcome),
            (Verdict::Conflict, Some((_, false))) => Ok(Outcome::Conflict),
            (Verdict::Repeated | Verdict::Conflict, _) => Err(Corrupt::NotRemembered(id())),
            (_, Some(_)) => Err(Corrupt::Remembered(id())),
            (verdict, None) => Ok(Outcome::of(verdict, index)),
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.put_varint(self.opened);
        put_elapsed(bytes, self.swept_before);
        bytes.put_varint(self.open.len() as u64);
        for (key, session) in &self.open {
            bytes.put_varint(key.0);
            bytes.put_session_id(&session.id);
            bytes.put_varint(session.floor.0);
            put_elapsed(bytes, session.last_seen);
            bytes.put_varint(session.held() as u64);
            for outcome in session.outcomes() {
                outcome.encode(bytes)?;
            }
        }
        bytes.put_varint(self.expired.len() as u64);
        for id in &self.expired {
            bytes.put_session_id(id);
        }
        self.chosen.encode(bytes)
    }

    /// Decodes the table from a snapshot taken at elapsed time `now`. `expired` is whether the snapshot's layout
    /// includes the list of expired sessions.
    pub(crate) fn decode(reader: &mut Reader<'_>, now: Duration, expired: bool) -> Result<Self, BatchError> {
        let opened = reader.tally("the count of sessions")?;
        let mut sessions = Sessions { opened, swept_before: elapsed(reader)?, ..Sessions::default() };
        for _ in 0..reader.count("the sessions", 8)? {
            let key = SessionKey(reader.varint("a session's key")?);
            let id = reader.session_id()?;
            let floor = CallNumber(reader.tally("a session's floor")?);
            let last_seen = elapsed(reader)?;
            let count = reader.count("a session's outcomes", 1)?;
            let next = CallNumber(floor.0 + count as u64);
            let run = |number| Ok(OutcomeRun::one(CallNumber(number), Outcome::decode(reader)?));
            let runs = (floor.0..next.0).map(run).collect::<Result<VecDeque<_>, BatchError>>()?;
            // A duplicate key, a duplicate id or a key not yet assigned would let one session impersonate another.
            let is_last = sessions.open.last_key_value().is_none_or(|(last, _)| *last < key);
            if !is_last || key.0 > opened || sessions.keys.insert(id.clone(), key).is_some() {
                return Err(CodecError::invalid("a session's key", key.0).into());
            }
            sessions.seen_since = sessions.seen_since.min(last_seen);
            sessions.open.insert(key, Session { id, floor, next, last_seen, runs });
        }
        if expired {
            let count = reader.count("the expired sessions", 16)?;
            sessions.expired = (0..count).map(|_| reader.session_id()).collect::<Result<_, _>>()?;
        }
        sessions.chosen = ChosenIds::decode(reader)?;
        sessions.chosen.forgotten = sessions.chosen_forgotten_by_snapshots(now);
        Ok(sessions)
    }
}
