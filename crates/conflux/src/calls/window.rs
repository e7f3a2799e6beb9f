//! The calls of one session that have no outcome yet, in the order of their numbers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use conflux_core::{CallNumber, ChosenId, Container, Found, Index, Outcome, SessionId, Sessions, Store};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::Span;

use crate::calls::cluster_time::ClusterTime;
use crate::calls::outcome::{
    Answers, Forgotten, Heard, Numbers, PerformError, Performed, Prediction, answer, request_id,
};
use crate::calls::trace;
use crate::message::{Calls, SentCall};

/// How many outcomes of calls that were answered "unknown" are kept for `outcome`.
const LATE_MAX: usize = 4096;
/// About the most bytes in one message.
const MESSAGE_BYTES_MAX: usize = 256 * 1024;

/// Why a leader passes over a call that has a chosen id. (That it could not read the method cannot be within a cluster.)
const NO_ROOM_FOR_IDS: &str = "the cluster remembers as many chosen request ids as it may (`Retention::chosen_ids_max`, --request-ids-max), and \
     forgets none before its time (`Retention::chosen_id`): perform it later, or without an id of your own";

/// The same, where a caller says when the call was tried first. A leader that began with a snapshot may take an id for forgotten that
/// never was, and this node knows better.
const NOT_TAKEN: &str = "the leader passed its request id over, and the call never took effect: the cluster remembers as many chosen \
     ids as it may (`Retention::chosen_ids_max`), or that leader cannot tell whether it has forgotten this one since the first try. \
     Perform it as a new call, or later";

/// Why a call ends with its session.
const SESSION_OVER: &str = "this node was cut off for so long that its session expired, and the call's request id with it: \
     perform it again";

/// Whom to tell of a call, and what.
pub(super) type Told<C> = (oneshot::Sender<Heard<C>>, Heard<C>);

/// Calls `first..first + pending.len()`, in order. The log decides them in this order too, so answers come from the
/// front.
pub(super) struct Window<C: Container> {
    pub(super) session: SessionId,
    /// This node's store has seen the session open.
    opened: bool,
    /// How far this node's store was when it first asked for the session to be opened.
    asked: Option<Duration>,
    pub(super) first: CallNumber,
    pub(super) pending: VecDeque<PendingCall<C>>,
    /// The call to be handed to the present leader next.
    cursor: CallNumber,
    pub(super) late: BTreeMap<CallNumber, Outcome<C>>,
    pub(super) answers: Answers,
}

pub(super) struct PendingCall<C: Container> {
    /// `None` once it is given up: then it is sent as a void.
    pub(super) method: Option<C::Method>,
    pub(super) chosen: Option<Box<ChosenId>>,
    pub(super) first_try: Option<Box<ClusterTime>>,
    pub(super) answer: Option<oneshot::Sender<Heard<C>>>,
    pub(super) predict: Option<oneshot::Sender<Prediction<C>>>,
    pub(super) deadline: Instant,
    /// It was handed to a leader: from then on only the log knows whether it takes effect.
    pub(super) left: bool,
    /// A leader says that it is committed, judged at this place, though this node's log has not come so far.
    pub(super) decided: Option<Index>,
    /// Somebody knows the id that its numbers make: it keeps them, or it is over.
    pub(super) is_named: bool,
    /// What its numbers were when it began, if its session was renewed since.
    pub(super) first_numbers: Option<Box<Numbers>>,
    /// Where somebody follows it; gone once it is answered.
    pub(super) span: Option<Box<Span>>,
}

impl<C: Container> PendingCall<C> {
    /// When its caller tried it first, by the clock of this cluster's history.
    fn first_tried(&mut self, cluster: u64) -> Option<Duration> {
        let time = self.first_try.as_deref_mut()?;
        *time = time.seen_from(cluster);
        Some(time.elapsed())
    }

    /// Whether a call that was handed to a leader never took effect, and never will once its session is over: its id is not remembered,
    /// and cannot have been forgotten.
    fn never_took_effect(&self, sessions: &Sessions<C>) -> bool {
        let (Some(chosen), Some(first_try)) = (&self.chosen, &self.first_try) else { return false };
        first_try.elapsed() >= sessions.chosen_forgotten() && sessions.find_chosen(&chosen.id).is_none()
    }

    /// Answers its caller, if that still waits.
    pub(super) fn tell(&mut self, answers: &mut Answers, performed: Performed<C>) {
        if let Some(sender) = self.answer.take() {
            let heard = Ok(performed);
            trace::answered(self.span.take(), answers.count::<C>(&heard));
            send::<C>((sender, heard));
        }
    }
}

pub(super) fn send<C: Container>((sender, heard): Told<C>) {
    // The listener may be gone: what became of the call is so all the same.
    let _ = sender.send(heard);
}

impl<C: Container> Window<C> {
    pub(super) fn new(session: SessionId) -> Self {
        Window {
            session,
            opened: false,
            asked: None,
            first: CallNumber::FIRST,
            pending: VecDeque::new(),
            cursor: CallNumber::FIRST,
            late: BTreeMap::new(),
            answers: Answers::default(),
        }
    }

    pub(super) fn end(&self) -> CallNumber {
        CallNumber(self.first.0 + self.pending.len() as u64)
    }

    /// How many calls no leader was handed yet.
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

    /// The call that began with these numbers, and the number that it has now.
    pub(super) fn began_with(&mut self, numbers: &Numbers) -> Option<(CallNumber, &mut PendingCall<C>)> {
        let at = match numbers.session == self.session.number {
            true => self.position(numbers.number),
            false => self.pending.iter().position(|pending| pending.first_numbers.as_deref() == Some(numbers)),
        }?;
        Some((CallNumber(self.first.0 + at as u64), &mut self.pending[at]))
    }

    /// The next leader, or this one, begins again at `next`, or at the oldest call.
    pub(super) fn rewind(&mut self, next: Option<CallNumber>) {
        self.cursor = next.unwrap_or(self.first).clamp(self.first, self.end());
    }

    /// The next calls for a leader, `max` at most. `prepare` gives a method as that leader takes it, with its bytes in a message.
    pub(super) fn take<M>(
        &mut self,
        max: usize,
        as_of: Duration,
        cluster: u64,
        prepare: impl Fn(&C::Method) -> Result<(M, usize), String>,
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
                    let (chosen, predict) = (pending.chosen.clone(), pending.predict.is_some());
                    SentCall::Run { method, chosen, first_try: pending.first_tried(cluster), predict }
                }
                // It can never be sent, so it never takes effect: a void keeps the numbers contiguous.
                Some(Err(reason)) => {
                    pending.tell(&mut self.answers, Err(PerformError::NeverProposed { reason }));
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

    /// The next call is decided. Whom to tell of it, and what. No chosen id that was decided after `chosen_forgotten` is forgotten.
    pub(super) fn resolve(
        &mut self,
        number: CallNumber,
        outcome: Outcome<C>,
        chosen_forgotten: Duration,
    ) -> Option<Told<C>> {
        if number != self.first {
            // Below: it was told from a snapshot before. Above cannot be: the log decides in order.
            debug_assert!(number < self.first, "call {number:?} was decided before {:?}", self.first);
            return None;
        }
        let pending = self.pending.pop_front()?;
        self.first = number.next();
        self.cursor = self.cursor.max(self.first);
        let Some(sender) = pending.answer else {
            self.late.insert(number, outcome);
            if self.late.len() > LATE_MAX {
                self.late.pop_first();
            }
            return None;
        };
        let heard = match (outcome, &pending.chosen) {
            (outcome, _) if outcome.is_forgotten() => Err(Forgotten),
            // Not given up here, for somebody still waits: the leader passed it over. This try took no effect. Whether an
            // earlier one did is known, unless it may have been forgotten.
            (Outcome::Void, Some(_)) => match pending.first_try.as_deref() {
                Some(time) if time.elapsed() < chosen_forgotten => Err(Forgotten),
                Some(_) => Ok(Err(PerformError::NeverProposed { reason: NOT_TAKEN.into() })),
                None => Ok(Err(PerformError::NeverProposed { reason: NO_ROOM_FOR_IDS.into() })),
            },
            (outcome, chosen) => Ok(answer(outcome, || request_id(&self.session, number, chosen.as_deref()))),
        };
        trace::answered(pending.span, self.answers.count::<C>(&heard));
        Some((sender, heard))
    }

    /// Looks what the store says of this session. `true` when it is over, and the next one begins.
    pub(super) fn reconcile(&mut self, store: &Store<C>, after_snapshot: bool) -> bool {
        let sessions = store.sessions();
        let Some(key) = sessions.key(&self.session) else {
            let sent = self.first > CallNumber::FIRST || self.pending.iter().any(|pending| pending.left);
            // A session is seen last when it is opened, or later: while none that was seen since this node asked has
            // expired, this one is open, or yet to be opened, after what the snapshot holds.
            let swept = self.asked.is_none_or(|asked| asked < sessions.swept_before());
            // A session that was open once must not be opened again: its calls may have been decided.
            let is_over = self.opened || (after_snapshot && sent && swept);
            if is_over {
                self.renew(after_snapshot.then_some(sessions));
            }
            return is_over;
        };
        self.opened = true;
        let session = sessions.get(key).expect("a key leads to its session");
        while self.first < session.next() && !self.pending.is_empty() {
            // What is not decided was forgotten because a later call of ours said that we have it; so this cannot be.
            let Found::Decided(outcome) = session.find(self.first) else { break };
            if let Some(told) = self.resolve(self.first, outcome, sessions.chosen_forgotten()) {
                send::<C>(told);
            }
        }
        false
    }

    /// Starts the next session: the log has forgotten this one, so nothing of it can be decided any more.
    ///
    /// What never took effect goes on in the next session, in order. Without a snapshot this node has seen all that the session came to:
    /// that is all that has no outcome here. With one, it is what never left this node, and what would be remembered.
    ///
    /// Of the rest nobody knows. It is not [`Forgotten`], which says that this try took no effect.
    ///
    /// There a call has another id. Whoever knows the one it had is told that it is forgotten, and may perform it again: so that
    /// one ends here.
    fn renew(&mut self, snapshot: Option<&Sessions<C>>) {
        let numbers = (self.first.0..).map(CallNumber);
        for (number, mut pending) in numbers.zip(std::mem::take(&mut self.pending)) {
            let never = !pending.left || snapshot.is_none_or(|sessions| pending.never_took_effect(sessions));
            if !never {
                let request_id = request_id(&self.session, number, pending.chosen.as_deref());
                pending.tell(&mut self.answers, Err(PerformError::Unknown { request_id }));
            } else if pending.is_named && pending.chosen.is_none() {
                pending.tell(&mut self.answers, Err(PerformError::NeverProposed { reason: SESSION_OVER.into() }));
            } else if pending.method.is_some() {
                // What was given up needs no void any more.
                pending.left = false;
                let (incarnation, session) = (self.session.incarnation, self.session.number);
                pending.first_numbers.get_or_insert_with(|| Numbers { incarnation, session, number }.into());
                self.pending.push_back(pending);
            }
        }
        self.late.clear();
        self.session.number += 1;
        self.opened = false;
        self.asked = None;
        self.first = CallNumber::FIRST;
        self.cursor = CallNumber::FIRST;
    }

    /// Gives up the calls whose deadline has passed, and gives the earliest one of the others.
    pub(super) fn expire(&mut self, now: Instant, waiting_for: &dyn Fn() -> String) -> Option<Instant> {
        let mut earliest: Option<Instant> = None;
        let numbers = (self.first.0..).map(CallNumber);
        for (number, pending) in numbers.zip(&mut self.pending).filter(|(_, pending)| pending.answer.is_some()) {
            if pending.deadline > now {
                earliest = Some(earliest.map_or(pending.deadline, |earliest| earliest.min(pending.deadline)));
                continue;
            }
            let request_id = || request_id(&self.session, number, pending.chosen.as_deref());
            let error = if let Some(index) = pending.decided {
                PerformError::NotVisible { request_id: request_id(), index }
            } else if pending.left {
                // It is named again as a void: if it was not decided yet, it never will be.
                self.cursor = self.cursor.min(number);
                PerformError::Unknown { request_id: request_id() }
            } else {
                PerformError::NeverProposed { reason: format!("the deadline passed while {}", waiting_for()) }
            };
            pending.method = None;
            pending.predict = None;
            pending.tell(&mut self.answers, Err(error));
        }
        earliest
    }

    pub(super) fn close(&mut self) {
        let numbers = (self.first.0..).map(CallNumber);
        for (number, mut pending) in numbers.zip(std::mem::take(&mut self.pending)) {
            let request_id = pending.left.then(|| request_id(&self.session, number, pending.chosen.as_deref()));
            pending.tell(&mut self.answers, Err(PerformError::Closed { request_id }));
        }
    }
}
