//! This node's pending calls, ordered by call number. They belong to one session: a numbered sequence of calls by which
//! the cluster keeps their order and detects duplicates.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use conflux_core::container::ACTION_BYTES_MAX;
use conflux_core::{
    CallNumber, ChosenId, Container, Found, Index, Outcome, PayloadError, RequestId, SessionId, Sessions, Store,
    UserCall, stored_request_id,
};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::Span;

use crate::calls::cluster_time::ClusterTime;
use crate::calls::failure_id::failure_id;
use crate::calls::held::{Group, HeldCalls, Turn};
use crate::calls::outcome::{
    Answers, CallAnswer, NotRun, Numbers, PerformError, Performed, Prediction, answer, request_id,
};
use crate::calls::pace::{Pace, Patience};
use crate::calls::skipped::SkippedCall;
use crate::calls::trace;
use crate::message::{Calls, NamedCalls, SentCall};
use crate::skip_reason::SkipReason;

/// Maximum number of outcomes that are kept for `Node::outcome` because they arrived after the caller's deadline.
const LATE_MAX: usize = 4096;
/// Approximate size limit of one message that forwards calls to the leader.
const MESSAGE_BYTES_MAX: usize = 256 * 1024;

/// The error text for a call that fails because this node was cut off until the cluster stopped tracking its calls.
const SESSION_OVER: &str = "this node was cut off for so long that its session expired, and the call's request id with it: \
     perform it again";

/// An answer, and the sender that delivers it to the caller.
pub(super) type PendingAnswer<C> = (oneshot::Sender<CallAnswer<C>>, CallAnswer<C>);

/// Why a call's method cannot be sent to the leader.
#[derive(Debug, thiserror::Error)]
pub(super) enum MethodEncodingError {
    #[error("the call cannot be serialized: {0}")]
    Unserializable(#[from] PayloadError),
    #[error("the call has {bytes} bytes, more than the {ACTION_BYTES_MAX} allowed")]
    TooLarge { bytes: usize },
}

/// This node's pending calls, numbered `first..first + pending.len()`. The log decides them in this order, so they are
/// answered from the front.
pub(super) struct Window<C: Container> {
    pub(super) session: SessionId,
    /// Whether this node has applied the log record that opens `session`.
    opened: bool,
    /// Whether outcomes come from a snapshot. One that a purge has erased may then be that of this very try.
    is_reconciling: bool,
    /// How long the cluster had served, by this node's state, when the node first asked the leader to open `session`.
    asked: Option<Duration>,
    pub(super) first: CallNumber,
    pub(super) pending: VecDeque<PendingCall<C>>,
    /// The calls that wait for their turn. They have no number, and no leader can decide them.
    pub(super) held: HeldCalls<PendingCall<C>>,
    /// The next call to send to the current leader.
    cursor: CallNumber,
    pub(super) late: BTreeMap<CallNumber, Outcome<C>>,
    pub(super) answers: Answers,
    /// The speed of the calls that have a number.
    pace: Pace,
    /// The number of those calls that were to run when they were last judged. Later ones do not count against a new call, because
    /// they may be a burst of quick calls.
    backlog: usize,
    /// Whether an estimate of a speed has changed since the waiting calls were last judged.
    has_new_pace: bool,
    judged_at: Option<Instant>,
    /// The calls that the leader has yet to be asked to log as void, because they would not run in time.
    pub(super) withdrawn: Vec<CallNumber>,
}

pub(super) struct PendingCall<C: Container> {
    /// The method to run; `None` once the call is abandoned. A placeholder, `SentCall::Void`, is then sent under its
    /// number.
    pub(super) method: Option<C::Method>,
    pub(super) chosen: Option<Box<ChosenId>>,
    pub(super) first_try: Option<Box<ClusterTime>>,
    pub(super) user: Option<Box<UserCall>>,
    pub(super) answer: Option<oneshot::Sender<CallAnswer<C>>>,
    pub(super) predict: Option<oneshot::Sender<Prediction<C>>>,
    pub(super) patience: Patience,
    /// Why the call is expected to be logged as void. Its caller then gets this reason, and the call is not sent again.
    pub(super) skip: Option<Box<SkipReason>>,
    /// Whether the call was sent to a leader. After that, only the log determines whether it takes effect.
    pub(super) left: bool,
    /// The index at which a leader reports the call as committed, while this node's log is still behind.
    pub(super) decided: Option<Index>,
    /// Whether the generated request id was read. If so, the call must fail rather than be renumbered.
    pub(super) is_named: bool,
    /// The numbers under which the call was first queued, if it was renumbered since because its session expired.
    pub(super) first_numbers: Option<Box<Numbers>>,
    /// Set while a call that may wait for its turn has a number.
    pub(super) turn: Option<Box<Turn>>,
    /// The tracing span, if enabled. Taken when the call is answered.
    pub(super) span: Option<Box<Span>>,
}

impl<C: Container> PendingCall<C> {
    /// Returns when the call was first tried, on the clock of `cluster`, or `None` if the caller did not say.
    fn first_tried(&mut self, cluster: u64) -> Option<Duration> {
        let time = self.first_try.as_deref_mut()?;
        *time = time.seen_from(cluster);
        Some(time.elapsed())
    }

    /// Returns whether a sent call is known to have had no effect: its caller-chosen request id is not in `sessions`,
    /// and is too recent to have been forgotten. Once its session has expired, it cannot take effect either.
    fn never_took_effect(&self, sessions: &Sessions<C>) -> bool {
        let (Some(chosen), Some(first_try)) = (&self.chosen, &self.first_try) else { return false };
        sessions.is_undecided(&chosen.id, first_try.elapsed())
    }

    /// Answers the caller, unless it already has an answer.
    pub(super) fn answer_caller(&mut self, answers: &mut Answers, performed: Performed<C>) {
        self.answer_with(answers, Ok(performed));
    }

    fn answer_with(&mut self, answers: &mut Answers, answer: CallAnswer<C>) {
        if let Some(sender) = self.answer.take() {
            trace::answered(self.span.take(), answers.count::<C>(&answer));
            send::<C>((sender, answer));
        }
    }
}

pub(super) fn send<C: Container>((sender, answer): PendingAnswer<C>) {
    // The receiver may have been dropped, which does not affect the outcome.
    let _ = sender.send(answer);
}

impl<C: Container> Window<C> {
    pub(super) fn new(session: SessionId) -> Self {
        Window {
            session,
            opened: false,
            is_reconciling: false,
            asked: None,
            first: CallNumber::FIRST,
            pending: VecDeque::new(),
            held: HeldCalls::default(),
            cursor: CallNumber::FIRST,
            late: BTreeMap::new(),
            answers: Answers::default(),
            pace: Pace::default(),
            backlog: 0,
            has_new_pace: false,
            judged_at: None,
            withdrawn: Vec::new(),
        }
    }

    pub(super) fn end(&self) -> CallNumber {
        CallNumber(self.first.0 + self.pending.len() as u64)
    }

    /// Numbers the held calls whose turn has come, and returns whether there were any.
    pub(super) fn release(&mut self) -> bool {
        let before = self.pending.len();
        while let Some((turn, call)) = self.held.release() {
            self.pending.push_back(PendingCall { turn: Some(Box::new(turn)), ..call });
        }
        self.pending.len() > before
    }

    /// Returns the number of calls still to be sent to the current leader.
    pub(super) fn waiting(&self) -> usize {
        self.end().0.saturating_sub(self.cursor.0) as usize
    }

    fn position(&self, number: CallNumber) -> Option<usize> {
        let at = usize::try_from(number.0.checked_sub(self.first.0)?).ok()?;
        (at < self.pending.len()).then_some(at)
    }

    pub(super) fn call(&mut self, number: CallNumber) -> Option<&mut PendingCall<C>> {
        self.position(number).map(|at| &mut self.pending[at])
    }

    pub(super) fn for_each_named(&mut self, calls: &NamedCalls, mut visit: impl FnMut(&mut PendingCall<C>)) {
        if calls.session != self.session {
            return;
        }
        for number in &calls.numbers {
            if let Some(pending) = self.call(*number) {
                visit(pending);
            }
        }
    }

    /// Returns how long a new call in `group` would wait for its decision, as far as a backlog shows that.
    pub(super) fn wait_of_new(&self, group: Option<&Group>, patience: Patience) -> Duration {
        let round = self.pace.time_for(self.pending.len().min(self.backlog), patience);
        group.map_or(round, |group| self.held.wait_of_new(group, round, patience))
    }

    /// Judges the waiting calls again when one arrives, if no decision has come for some time, as while the leader serves other
    /// nodes. Returns whether there is something to send.
    pub(super) fn shed_if_stalled(&mut self, patience: Patience) -> bool {
        let is_stalled = self.pace.stall(patience.begun) >= patience.period();
        if !is_stalled || self.judged_at.is_some_and(|at| patience.begun < at + patience.period()) {
            return false;
        }
        self.has_new_pace = true;
        self.shed(patience.begun) | self.release()
    }

    /// Gives up the calls that will not be decided in time, if an estimate has changed. A burst may have been admitted before its
    /// speed was known. Returns whether the leader must be notified.
    pub(super) fn shed(&mut self, now: Instant) -> bool {
        if self.pending.is_empty() {
            self.pace.reset();
        }
        if !std::mem::take(&mut self.has_new_pace) {
            return false;
        }
        self.judged_at = Some(now);
        let stall = self.pace.stall(now);
        // A call with a number may have reached the leader, so only the log can refuse it.
        self.withdrawn.clear();
        let mut kept = 0;
        for (number, pending) in (self.first.0..).map(CallNumber).zip(&mut self.pending) {
            let wait = self.pace.time_for(kept + 1, pending.patience);
            if !wait.is_zero() && !pending.patience.keeps(wait + stall, now) {
                pending.skip.get_or_insert_with(|| Box::new(SkipReason::Overloaded));
            }
            if pending.method.is_none() || pending.skip.as_deref() == Some(&SkipReason::Overloaded) {
                self.withdrawn.push(number);
            } else {
                kept += 1;
            }
        }
        self.backlog = kept;
        self.held.retain(|held, place| {
            let wait = place.wait(self.pace.time_for(kept, held.patience), held.patience);
            let is_kept = wait.is_zero() || held.patience.keeps(wait + stall, now);
            if !is_kept {
                held.answer_with(&mut self.answers, Err(NotRun::Skipped(SkipReason::Overloaded)));
            }
            is_kept
        });
        !self.withdrawn.is_empty()
    }

    /// Finds a call by the numbers under which it was first queued, and returns it with its current number.
    pub(super) fn began_with(&mut self, numbers: &Numbers) -> Option<(CallNumber, &mut PendingCall<C>)> {
        let at = match numbers.session == self.session.number {
            true => self.position(numbers.number),
            false => self.pending.iter().position(|pending| pending.first_numbers.as_deref() == Some(numbers)),
        }?;
        Some((CallNumber(self.first.0 + at as u64), &mut self.pending[at]))
    }

    /// Resumes sending from `next`, or from the oldest call.
    pub(super) fn rewind(&mut self, next: Option<CallNumber>) {
        self.cursor = next.unwrap_or(self.first).clamp(self.first, self.end());
    }

    /// Takes up to `max` calls to send. `prepare` converts a method for the leader, and returns its size in the
    /// message.
    pub(super) fn take<M>(
        &mut self,
        max: usize,
        as_of: Duration,
        cluster: u64,
        prepare: impl Fn(&C::Method) -> Result<(M, usize), MethodEncodingError>,
    ) -> Option<Calls<M>> {
        let from = self.position(self.cursor)?;
        let mut calls = Vec::with_capacity(max.min(self.pending.len() - from));
        let mut bytes = 0;
        for pending in self.pending.range_mut(from..).take(max) {
            pending.left = true;
            calls.push(match pending.method.as_ref().map(&prepare) {
                None => SentCall::Void,
                Some(Ok((method, length))) => {
                    bytes += length;
                    let chosen = pending.chosen.clone();
                    let predict = pending.predict.is_some();
                    SentCall::Run {
                        method,
                        chosen,
                        first_try: pending.first_tried(cluster),
                        predict,
                        user: pending.user.clone(),
                    }
                }
                // The call cannot be encoded, so it never takes effect. A void keeps the numbers contiguous.
                Some(Err(error)) => {
                    let reason = error.to_string();
                    pending.answer_caller(&mut self.answers, Err(PerformError::NeverProposed { reason }));
                    pending.method = None;
                    SentCall::Void
                }
            });
            if bytes >= MESSAGE_BYTES_MAX {
                break;
            }
        }
        let first = self.cursor;
        self.cursor = CallNumber(first.0 + calls.len() as u64);
        let open = (!self.opened).then_some(as_of);
        self.asked = self.asked.or(open);
        Some(Calls { session: self.session.clone(), open, floor: self.first, first, calls })
    }

    /// Removes the oldest call, now decided, and returns the answer to deliver if a caller still waits. The cluster
    /// still remembers caller-chosen request ids that were decided after the time `chosen_forgotten`.
    pub(super) fn resolve(
        &mut self,
        number: CallNumber,
        outcome: Outcome<C>,
        chosen_forgotten: Duration,
        now: Instant,
    ) -> Option<PendingAnswer<C>> {
        if number != self.first {
            // A lower number was already answered from a snapshot. A higher one is impossible, because the log decides
            // in order.
            debug_assert!(number < self.first, "call {number:?} was decided before {:?}", self.first);
            return None;
        }
        let mut pending = self.pending.pop_front()?;
        self.first = number.next();
        self.cursor = self.cursor.max(self.first);
        let may_wait = pending.turn.is_some();
        let is_void = matches!(outcome, Outcome::Void);
        let skip = if is_void { pending.skip.take().map(|skip| *skip) } else { None };
        if !is_void {
            self.has_new_pace |= self.pace.observe(pending.patience, now);
        }
        if let Some(mut turn) = pending.turn.take() {
            if !is_void {
                self.has_new_pace |= self.held.observe(&turn, pending.patience, now);
            }
            let is_refused = is_void && pending.method.is_some() && skip.is_none();
            // The leader's notice may be lost. Its only other reason to refuse a call without a chosen id is its disk,
            // which may recover before the deadline.
            turn.is_postponed |= is_refused && pending.chosen.is_none();
            if is_refused && self.held.must_repeat(&turn) {
                self.held.end(*turn, Some(PendingCall { left: false, decided: None, ..pending }));
                return None;
            }
            self.held.end(*turn, None);
        }
        let Some(sender) = pending.answer else {
            self.late.insert(number, outcome);
            if self.late.len() > LATE_MAX {
                self.late.pop_first();
            }
            return None;
        };
        let call_answer = match (outcome, &pending.chosen) {
            (outcome, _) if outcome.is_forgotten() && !self.is_reconciling => Err(NotRun::Forgotten(None)),
            // The caller is still waiting, so the void came from the leader and this try had no effect. The result of
            // any earlier try is known, unless the id may have been forgotten.
            (Outcome::Void, Some(_)) => match pending.first_try.as_deref() {
                Some(time) if time.elapsed() < chosen_forgotten => Err(NotRun::Forgotten(skip)),
                first_try => {
                    let skipped = SkippedCall { may_wait, has_first_try: first_try.is_some() };
                    Err(NotRun::Skipped(skip.unwrap_or_else(|| SkipReason::Other(skipped.reason()))))
                }
            },
            (Outcome::Void, None) if let Some(skip) = skip => Err(NotRun::Skipped(skip)),
            (outcome, chosen) => {
                let id_of_failure = || {
                    let stored = chosen.as_ref().map(|chosen| stored_request_id(&chosen.id, pending.user.as_deref()));
                    failure_id(&self.session, number, stored.as_deref())
                };
                Ok(answer(outcome, || request_id(&self.session, number, chosen.as_deref()), id_of_failure))
            }
        };
        trace::answered(pending.span, self.answers.count::<C>(&call_answer));
        Some((sender, call_answer))
    }

    /// Answers the calls that `store` shows as decided. If the session has expired, starts a new one instead and
    /// returns `true`.
    pub(super) fn reconcile(&mut self, store: &Store<C>, after_snapshot: bool) -> bool {
        let sessions = store.sessions();
        let Some(key) = sessions.key(&self.session) else {
            let sent = self.first > CallNumber::FIRST || self.pending.iter().any(|pending| pending.left);
            // A session's last activity is no earlier than its opening. If the sweep has not passed the time when this
            // node asked to open it, it cannot have expired, and will be opened after the snapshot.
            let swept = self.asked.is_none_or(|asked| asked < sessions.swept_before());
            // Never reopen a session that was open before: its calls may have been decided.
            let is_over = self.opened || (after_snapshot && sent && swept);
            if is_over {
                self.renew(after_snapshot.then_some(sessions));
            }
            return is_over;
        };
        self.opened = true;
        let session = sessions.get(key).expect("a key leads to its session");
        self.is_reconciling = after_snapshot;
        while self.first < session.next() && !self.pending.is_empty() {
            // Unreachable: an outcome is dropped only after a later call from this node has acknowledged it.
            let Found::Decided(outcome) = session.find(self.first) else { break };
            if let Some(answer) = self.resolve(self.first, outcome, sessions.chosen_forgotten(), Instant::now()) {
                send::<C>(answer);
            }
        }
        self.is_reconciling = false;
        false
    }

    /// Starts the next session. The log has forgotten this one, so none of its calls can be decided any more.
    ///
    /// Calls known to have had no effect move to the next session, in order. Without a snapshot, this node has seen all
    /// of the session's outcomes, so every pending call qualifies. After a snapshot, only unsent calls qualify, and
    /// calls whose chosen id would still be remembered.
    ///
    /// The other calls fail with `Unknown`. [`NotRun::Forgotten`] would wrongly claim that this try had no effect.
    ///
    /// Moving a call changes its generated id. A caller that knows the old id would find it forgotten and might perform
    /// the call again, so such a call fails instead of moving.
    fn renew(&mut self, snapshot: Option<&Sessions<C>>) {
        let numbers = (self.first.0..).map(CallNumber);
        for (number, mut pending) in numbers.zip(std::mem::take(&mut self.pending)) {
            let never = !pending.left || snapshot.is_none_or(|sessions| pending.never_took_effect(sessions));
            if !never {
                let request_id = request_id(&self.session, number, pending.chosen.as_deref());
                pending.answer_caller(&mut self.answers, Err(PerformError::Unknown { request_id }));
            } else if pending.is_named && pending.chosen.is_none() {
                pending
                    .answer_caller(&mut self.answers, Err(PerformError::NeverProposed { reason: SESSION_OVER.into() }));
            } else if pending.method.is_some() {
                // Abandoned calls are dropped, because the new session needs no void for them.
                pending.left = false;
                pending.skip = None;
                let incarnation = self.session.incarnation;
                let session = self.session.number;
                pending.first_numbers.get_or_insert_with(|| Numbers { incarnation, session, number }.into());
                self.pending.push_back(pending);
                continue;
            }
            if let Some(turn) = pending.turn {
                self.held.end(*turn, None);
            }
        }
        self.late.clear();
        self.withdrawn.clear();
        self.session.number += 1;
        self.opened = false;
        self.asked = None;
        self.first = CallNumber::FIRST;
        self.cursor = CallNumber::FIRST;
    }

    /// Abandons the calls whose deadline has passed, and returns the earliest remaining deadline.
    pub(super) fn expire(&mut self, now: Instant, waiting_for: &dyn Fn() -> String) -> Option<Instant> {
        let mut earliest: Option<Instant> = None;
        let numbers = (self.first.0..).map(CallNumber);
        for (number, pending) in numbers.zip(&mut self.pending).filter(|(_, pending)| pending.answer.is_some()) {
            let deadline = pending.patience.deadline;
            if deadline > now {
                earliest = Some(earliest.map_or(deadline, |earliest| earliest.min(deadline)));
                continue;
            }
            let request_id = || request_id(&self.session, number, pending.chosen.as_deref());
            let answer = if let Some(index) = pending.decided {
                Ok(Err(PerformError::NotVisible { request_id: request_id(), index }))
            } else if pending.left {
                // Resend the call as a void: if it is not decided yet, it never will be.
                self.cursor = self.cursor.min(number);
                Ok(Err(PerformError::Unknown { request_id: request_id() }))
            } else {
                Err(NotRun::Skipped(SkipReason::Deadline { circumstance: waiting_for() }))
            };
            pending.method = None;
            pending.predict = None;
            pending.answer_with(&mut self.answers, answer);
        }
        self.held.retain(|held, _| {
            let deadline = held.patience.deadline;
            if deadline > now {
                earliest = Some(earliest.map_or(deadline, |earliest| earliest.min(deadline)));
                return true;
            }
            let reason =
                "the deadline passed while the call waited behind other calls of its room or its caller".into();
            // An earlier try with the same id may have taken effect, and no leader has looked that up.
            let error = match &held.chosen {
                Some(chosen) => PerformError::Unknown { request_id: RequestId::Chosen(chosen.id.clone()) },
                None => PerformError::NeverProposed { reason },
            };
            held.answer_caller(&mut self.answers, Err(error));
            false
        });
        earliest
    }

    pub(super) fn close(&mut self) {
        let numbers = (self.first.0..).map(CallNumber);
        for (number, mut pending) in numbers.zip(std::mem::take(&mut self.pending)) {
            let request_id = pending.left.then(|| request_id(&self.session, number, pending.chosen.as_deref()));
            pending.answer_caller(&mut self.answers, Err(PerformError::Closed { request_id }));
        }
        std::mem::take(&mut self.held).retain(|held, _| {
            held.answer_caller(&mut self.answers, Err(PerformError::Closed { request_id: None }));
            false
        });
    }
}
