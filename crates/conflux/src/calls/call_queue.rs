//! The queue of this node's calls. It keeps each call for sending and resending to the leader, and answers the caller
//! once the log has the outcome.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::container::ACTION_BYTES_MAX;
use conflux_core::ids::PageCall;
use conflux_core::payload::encode_foreign;
use conflux_core::{
    CallNumber, ChosenId, Container, Incarnation, Index, NodeName, Outcome, Payload, RequestId, SessionId, SessionKey,
    Store, UserCall, Verdict,
};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::calls::cluster_time::ClusterTime;
use crate::calls::held::Group;
use crate::calls::outcome::{Answers, CallAnswer, NotRun, Numbers, PerformError, Prediction, prediction, request_id};
use crate::calls::pace::Patience;
use crate::calls::trace;
use crate::calls::window::{MethodEncodingError, PendingCall, Window, send};
use crate::message::{Calls, HeldNotice, NamedCalls};
use crate::skip_reason::SkipReason;

const MESSAGE_CALLS_MAX: usize = 256;

/// The call queue without its container type, so that the rest of the node is compiled only once.
pub(crate) trait AnyCalls: Send + Sync {
    /// Notified when a new call has the earliest deadline.
    fn sooner(&self) -> &Notify;

    /// Passes the leader's uncommitted decision on a call to the waiting caller. `verdict` is that decision, encoded.
    fn predicted(&self, session: &SessionId, number: CallNumber, verdict: &[u8]);

    fn metrics(&self) -> (Answers, usize);

    /// Returns the earliest deadline of the unanswered calls.
    fn earliest(&self) -> Option<Instant>;

    /// Abandons the calls whose deadline has passed. `waiting_for` explains why a call was never sent.
    fn expire(&self, now: Instant, waiting_for: &dyn Fn() -> String);

    /// Resends the calls from `next`, or from the oldest one without an outcome. Does nothing if `session` is given and
    /// is not the current one.
    fn rewind(&self, session: Option<&SessionId>, next: Option<CallNumber>);

    fn is_waiting(&self) -> bool;

    /// Returns the number of the oldest call without an outcome.
    fn first(&self) -> CallNumber;

    /// Takes the next calls to send, as a message for a remote leader; `None` if there are none. `as_of` is how long
    /// the cluster had served at this node's state.
    fn take_remote(&self, as_of: Duration, cluster: u64) -> Option<Calls>;

    /// A deliberate bug for testing the simulator: abandons the calls already sent, and queues them again as new calls.
    #[cfg(feature = "bugs")]
    fn resend_as_new(&self);

    /// Records the leader's report that the calls numbered from `first` on are committed. `places` holds the index at
    /// which each was decided.
    fn decided(&self, session: &SessionId, first: CallNumber, places: &[Option<Index>]);

    /// Records the leader's report that it logs calls as void because their room must wait. They are then sent again.
    fn postponed(&self, calls: &NamedCalls);

    /// Records the leader's report that it logs calls as void because of a hold. Their callers then learn of that hold.
    fn held(&self, notice: &HeldNotice);

    /// Returns the calls that the leader is to log as void, if the list is to be sent again.
    fn take_withdrawn(&self) -> Option<NamedCalls>;

    /// Refuses new calls, and fails the pending ones with `Closed`.
    fn close(&self);
}

/// Numbers the calls made on this node, and keeps them until their outcomes are known. One such numbered sequence is a
/// *session*.
pub(crate) struct CallQueue<C: Container> {
    queued: Mutex<Queued<C>>,
    node: NodeName,
    /// Notified when there is something to send.
    wake: Arc<Notify>,
    /// Notified when a new call has the earliest deadline.
    sooner: Notify,
    in_flight_max: usize,
}

struct Queued<C: Container> {
    window: Window<C>,
    earliest: Option<Instant>,
    closed: bool,
    /// The number of waiting calls at which `wake` is notified; `None` after the notification. The woken task checks
    /// all waiting calls, then sets this again.
    wake_at: Option<usize>,
}

/// A call's requester. With `turn`, the call may wait for its turn, and later calls of this node may pass it.
pub(crate) struct Sender {
    pub(crate) user: UserCall,
    /// The group in which the call waits, and its place among the calls of a page. The group is the call's room. For a call
    /// without a room, it is the client's address or the user.
    pub(crate) turn: Option<(Group, Option<PageCall>)>,
}

/// The parts of a newly queued call's request id, and the receiver of its outcome.
pub(crate) type QueuedCall<C> = (Numbers, oneshot::Receiver<CallAnswer<C>>);

impl<C: Container> CallQueue<C> {
    pub(crate) fn new(
        node: NodeName,
        incarnation: Incarnation,
        session: u64,
        in_flight_max: usize,
        wake: Arc<Notify>,
    ) -> Self {
        let window = Window::new(SessionId { node: node.clone(), incarnation, number: session });
        let queued = Mutex::new(Queued { window, earliest: None, closed: false, wake_at: Some(0) });
        CallQueue { queued, node, wake, sooner: Notify::new(), in_flight_max }
    }

    pub(crate) fn node(&self) -> &NodeName {
        &self.node
    }

    fn lock(&self) -> MutexGuard<'_, Queued<C>> {
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Assigns the call its number and queues it. A call that waits for its turn gets another number later, so the
    /// returned one does not identify it.
    ///
    /// `first_try` is when the caller first used the id in `chosen`. It shows whether the cluster may have forgotten that id.
    pub(crate) fn begin(
        &self,
        method: C::Method,
        chosen: Option<Box<ChosenId>>,
        first_try: Option<ClusterTime>,
        from: Option<Box<Sender>>,
        patience: Patience,
        predict: Option<oneshot::Sender<Prediction<C>>>,
    ) -> Result<QueuedCall<C>, CallAnswer<C>> {
        let (sender, receiver) = oneshot::channel();
        let mut guard = self.lock();
        let Queued { window, earliest, closed, wake_at } = &mut *guard;
        if *closed {
            return Err(Ok(Err(PerformError::Closed { request_id: None })));
        }
        if window.pending.len() + window.held.len() >= self.in_flight_max {
            window.answers.never_proposed += 1;
            let reason = format!("this node is overloaded: {} calls are in flight", self.in_flight_max);
            return Err(Ok(Err(PerformError::NeverProposed { reason })));
        }
        if window.shed_if_stalled(patience) {
            self.wake.notify_one();
        }
        let group = from.as_ref().and_then(|from| from.turn.as_ref()).map(|(group, _)| group);
        if !patience.admits(window.wait_of_new(group, patience)) {
            window.answers.never_proposed += 1;
            return Err(Err(NotRun::Skipped(SkipReason::Overloaded)));
        }
        let number = window.end();
        let span = trace::perform(&self.node, || request_id(&window.session, number, chosen.as_deref()));
        let numbers = Numbers { incarnation: window.session.incarnation, session: window.session.number, number };
        let (user, turn) = from.map(|from| (Box::new(from.user), from.turn)).unzip();
        let call = PendingCall {
            method: Some(method),
            chosen,
            first_try: first_try.map(Box::new),
            user,
            answer: Some(sender),
            predict,
            patience,
            skip: None,
            left: false,
            decided: None,
            span,
            is_named: false,
            first_numbers: None,
            turn: None,
        };
        if let Some((group, page)) = turn.flatten() {
            let admitted = window.held.add(group, page.map(|call| (call.page, call.number)), call);
            window.pending.extend(admitted.map(|(turn, call)| PendingCall { turn: Some(Box::new(turn)), ..call }));
            window.release();
        } else {
            window.pending.push_back(call);
        }
        let deadline = patience.deadline;
        let sooner = earliest.is_none_or(|earliest| deadline < earliest);
        if sooner {
            *earliest = Some(deadline);
        }
        let waiting = window.waiting();
        let wakes = wake_at.take_if(|least| waiting >= *least).is_some();
        drop(guard);
        if wakes {
            self.wake.notify_one();
        }
        if sooner {
            self.sooner.notify_one();
        }
        Ok((numbers, receiver))
    }

    /// Answers the waiting callers with `outcomes`, which must be in call order. The cluster may have forgotten
    /// caller-chosen request ids that were decided up to the time `chosen_forgotten`.
    pub(crate) fn resolve(&self, outcomes: Vec<(CallNumber, Outcome<C>)>, chosen_forgotten: Duration) {
        if outcomes.is_empty() {
            return;
        }
        let mut queued = self.lock();
        // The callers already got `Closed`, but the log may still advance briefly.
        if queued.closed {
            return;
        }
        let now = Instant::now();
        let mut answers = Vec::with_capacity(outcomes.len());
        answers.extend(
            outcomes
                .into_iter()
                .filter_map(|(number, outcome)| queued.window.resolve(number, outcome, chosen_forgotten, now)),
        );
        let has_withdrawn = queued.window.shed(now);
        let has_released = queued.window.release();
        // Unlock first: a woken caller often performs again, which takes the lock.
        drop(queued);
        if has_released || has_withdrawn {
            self.wake.notify_one();
        }
        answers.into_iter().for_each(send::<C>);
    }

    /// Answers the calls that `store` shows as decided, or restarts the call numbering (the session) if it has expired.
    /// Called after a batch that opened or expired the session, and after a snapshot, which may hide such a batch.
    pub(crate) fn reconcile(&self, store: &Store<C>, after_snapshot: bool) {
        let window = &mut self.lock().window;
        if window.reconcile(store, after_snapshot) | window.release() {
            self.wake.notify_one();
        }
    }

    /// Recomputes the digests of the unsent calls with `running`, the container version that the cluster turned out to
    /// run. Fails the calls that this version does not accept.
    pub(crate) fn check_unsent(&self, running: &C) {
        let Window { pending, answers, .. } = &mut self.lock().window;
        for call in pending.iter_mut().filter(|call| !call.left) {
            match (call.method.as_ref().map(|method| running.runtime().fingerprint(method)), &mut call.chosen) {
                (Some(Ok(fingerprint)), Some(chosen)) => chosen.call = fingerprint,
                (Some(Err(error)), _) => {
                    let reason = format!("the call cannot be sent: {error}");
                    call.answer_caller(answers, Err(PerformError::NeverProposed { reason }));
                    call.method = None;
                }
                _ => {}
            }
        }
    }

    /// Returns the key under which `store` tracks this node's calls, or `None` if it does not track them at present.
    pub(crate) fn key(&self, store: &Store<C>) -> Option<SessionKey> {
        store.sessions().key(&self.lock().window.session)
    }

    /// Returns the request id of a call. If the call is still pending, this also prevents it from getting a new id
    /// later.
    pub(crate) fn name(&self, numbers: Numbers) -> RequestId {
        let window = &mut self.lock().window;
        if let Some((number, pending)) = window.began_with(&numbers) {
            pending.is_named = true;
            return request_id(&window.session, number, None);
        }
        let Numbers { incarnation, session, number } = numbers;
        RequestId::Call(SessionId { node: self.node.clone(), incarnation, number: session }, number)
    }

    /// Returns the outcome of a call that was decided only after its deadline had passed, if it is still kept.
    pub(crate) fn late(&self, session: &SessionId, number: CallNumber) -> Option<Outcome<C>> {
        let window = &self.lock().window;
        if window.session == *session { window.late.get(&number).cloned() } else { None }
    }

    /// Returns whether at least `calls` calls wait to be sent. If so, `wake` is notified at the next call. Otherwise it
    /// is notified once enough are waiting, or at the next [`rewind`](AnyCalls::rewind).
    pub(crate) fn has(&self, calls: usize) -> bool {
        let mut queued = self.lock();
        let has = queued.window.waiting() >= calls;
        queued.wake_at = Some(if has { 0 } else { calls });
        has
    }

    /// Returns up to `max` calls, unencoded, for this node to decide as the leader. Returns `None` if there are none.
    pub(crate) fn take_local(&self, max: usize, as_of: Duration, cluster: u64) -> Option<Calls<C::Method>> {
        let mut queued = self.lock();
        queued.wake_at = Some(0);
        queued.window.take(max, as_of, cluster, |method| Ok((method.clone(), 0)))
    }

    /// Passes the leader's uncommitted decision on a call to the waiting caller.
    pub(crate) fn predict(&self, session: &SessionId, number: CallNumber, verdict: &Verdict<C>) {
        let window = &mut self.lock().window;
        if window.session == *session
            && let Some(prediction) = prediction(verdict)
            && let Some(sender) = window.call(number).and_then(|pending| pending.predict.take())
        {
            // The receiver may have been dropped.
            let _ = sender.send(prediction);
        }
    }

    /// A deliberate bug for testing the simulator: answers a caller before the log has the outcome.
    #[cfg(feature = "bugs")]
    pub(crate) fn answer_early(&self, session: &SessionId, number: CallNumber, outcome: Outcome<C>) {
        let window = &mut self.lock().window;
        let mut answers = window.answers;
        if window.session == *session
            && let Some(pending) = window.call(number)
        {
            let id = request_id(session, number, pending.chosen.as_deref());
            let id_of_failure = || crate::calls::failure_id::failure_id(session, number, None);
            pending.answer_caller(&mut answers, crate::calls::outcome::answer(outcome, || id, id_of_failure));
            window.answers = answers;
        }
    }
}

impl<C: Container> AnyCalls for CallQueue<C> {
    fn sooner(&self) -> &Notify {
        &self.sooner
    }

    fn predicted(&self, session: &SessionId, number: CallNumber, verdict: &[u8]) {
        if let Ok(verdict) = Verdict::from_bytes(verdict) {
            self.predict(session, number, &verdict);
        }
    }

    fn metrics(&self) -> (Answers, usize) {
        let window = &self.lock().window;
        (window.answers, window.pending.len() + window.held.len())
    }

    fn earliest(&self) -> Option<Instant> {
        self.lock().earliest
    }

    fn expire(&self, now: Instant, waiting_for: &dyn Fn() -> String) {
        let mut queued = self.lock();
        queued.earliest = queued.window.expire(now, waiting_for);
        queued.window.release();
        drop(queued);
        self.wake.notify_one();
    }

    fn rewind(&self, session: Option<&SessionId>, next: Option<CallNumber>) {
        let mut queued = self.lock();
        if session.is_none_or(|session| *session == queued.window.session) {
            queued.wake_at = Some(0);
            queued.window.rewind(next);
            drop(queued);
            self.wake.notify_one();
        }
    }

    fn is_waiting(&self) -> bool {
        !self.lock().window.pending.is_empty()
    }

    fn first(&self) -> CallNumber {
        self.lock().window.first
    }

    fn take_remote(&self, as_of: Duration, cluster: u64) -> Option<Calls> {
        let mut queued = self.lock();
        queued.wake_at = Some(0);
        queued.window.take(MESSAGE_CALLS_MAX, as_of, cluster, |method| {
            let bytes = encode(method)?;
            let length = bytes.len();
            Ok((bytes, length))
        })
    }

    #[cfg(feature = "bugs")]
    fn resend_as_new(&self) {
        let window = &mut self.lock().window;
        let left = window.pending.iter_mut().filter(|pending| pending.left && pending.answer.is_some());
        let resent: Vec<_> = left
            .map(|pending| PendingCall {
                method: pending.method.take(),
                chosen: pending.chosen.take(),
                first_try: pending.first_try.take(),
                user: pending.user.take(),
                answer: pending.answer.take(),
                predict: pending.predict.take(),
                span: pending.span.take(),
                patience: pending.patience,
                skip: None,
                left: false,
                decided: None,
                is_named: false,
                first_numbers: None,
                turn: pending.turn.take(),
            })
            .collect();
        window.pending.extend(resent);
    }

    fn decided(&self, session: &SessionId, first: CallNumber, places: &[Option<Index>]) {
        let window = &mut self.lock().window;
        if window.session != *session {
            return;
        }
        for (place, number) in places.iter().zip(first.0..) {
            if let Some(pending) = window.call(CallNumber(number)) {
                pending.decided = *place;
            }
        }
    }

    fn postponed(&self, calls: &NamedCalls) {
        self.lock().window.for_each_named(calls, |pending| {
            if let Some(turn) = &mut pending.turn {
                turn.is_postponed = true;
            }
        });
    }

    fn held(&self, HeldNotice { calls, room, hold }: &HeldNotice) {
        let reason = SkipReason::Held { room: room.clone(), hold: hold.clone() };
        self.lock().window.for_each_named(calls, |pending| pending.skip = Some(Box::new(reason.clone())));
    }

    fn take_withdrawn(&self) -> Option<NamedCalls> {
        let window = &mut self.lock().window;
        let numbers = std::mem::take(&mut window.withdrawn);
        (!numbers.is_empty()).then(|| NamedCalls { session: window.session.clone(), numbers })
    }

    fn close(&self) {
        let mut queued = self.lock();
        queued.closed = true;
        queued.window.close();
    }
}

/// Encodes a method. Fails if it exceeds the size limit for actions.
fn encode(method: &impl Payload) -> Result<Bytes, MethodEncodingError> {
    let mut bytes = Vec::with_capacity(32);
    encode_foreign(method, &mut bytes)?;
    if bytes.len() > ACTION_BYTES_MAX {
        return Err(MethodEncodingError::TooLarge { bytes: bytes.len() });
    }
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use conflux_core::RoomName;
    use futures_util::FutureExt;

    use super::*;
    use crate::api::node::tests::Idle;

    const STEP: Duration = Duration::from_millis(40);

    /// Makes `arrivals(step)` calls in each step of 30 s, while a leader runs one call in each. Returns the counts of the answers, and
    /// how many refusals came at once.
    async fn answers_under_load(rooms: u64, arrivals: impl Fn(u64) -> u64) -> (Answers, u64) {
        let calls: CallQueue<Idle> = CallQueue::new("a".into(), Incarnation(1), 1, 65_536, Arc::default());
        let mut receivers = Vec::new();
        let mut withdrawn = Vec::new();
        let mut refused_at_once = 0;
        for step in 0..1100 {
            for _ in 0..if step < 750 { arrivals(step) } else { 0 } {
                let room = RoomName::new(&(receivers.len() as u64 % rooms).to_string()).unwrap();
                let sender = Sender { user: UserCall::default(), turn: Some((Group::Room(room), None)) };
                let begun = Instant::now();
                let patience = Patience { begun, deadline: begun + Duration::from_secs(10) };
                match calls.begin(1, None, None, Some(sender.into()), patience, None) {
                    Ok(queued) => receivers.push(queued),
                    Err(_) => refused_at_once += 1,
                }
            }
            calls.take_local(usize::MAX, Duration::ZERO, 1);
            withdrawn.extend(calls.take_withdrawn().into_iter().flat_map(|named| named.numbers));
            tokio::time::advance(STEP).await;
            let mut outcomes = Vec::new();
            let end = calls.lock().window.end();
            for number in (calls.first().0..end.0).map(CallNumber) {
                if !withdrawn.contains(&number) {
                    outcomes.push((number, Outcome::Nothing { index: Index(0) }));
                    break;
                }
                outcomes.push((number, Outcome::Void));
            }
            calls.resolve(outcomes, Duration::ZERO);
            calls.expire(Instant::now(), &String::new);
        }
        (calls.metrics().0, refused_at_once)
    }

    #[tokio::test(start_paused = true)]
    async fn an_overload_is_refused_at_once_and_the_rest_is_done() {
        for rooms in [1, 50] {
            let (answers, at_once) = answers_under_load(rooms, |step| 2 + step % 2).await;
            assert!(answers.nothing >= 750 && answers.unknown == 0, "{answers:?}");
            assert!(at_once * 10 >= answers.never_proposed * 9, "{at_once} of {answers:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_loses_only_the_calls_that_would_be_late() {
        let (answers, _) = answers_under_load(50, |step| if step == 0 { 2000 } else { 0 }).await;
        assert!(answers.nothing >= 200 && answers.unknown == 0, "{answers:?}");
        let (answers, _) = answers_under_load(50, |step| if step == 0 { 200 } else { 0 }).await;
        assert_eq!(answers, Answers { nothing: 200, ..Answers::default() });
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_not_refused_by_the_speed_of_earlier_calls() {
        let arrivals = |step| match step {
            0 => 80,
            70 => 2000,
            _ => 0,
        };
        let (_, at_once) = answers_under_load(50, arrivals).await;
        assert_eq!(at_once, 0);
    }

    #[tokio::test]
    async fn the_first_call_after_each_take_notifies() {
        let wake = Arc::new(Notify::new());
        let calls: CallQueue<Idle> = CallQueue::new("a".into(), Incarnation(1), 1, 100, wake.clone());
        let begun = Instant::now();
        let patience = Patience { begun, deadline: begun + Duration::from_secs(60) };
        let call = || drop(calls.begin(1, None, None, None, patience, None));
        let has_rung = || wake.notified().now_or_never().is_some();
        let taken = || calls.take_local(100, Duration::ZERO, 1).map_or(0, |taken| taken.calls.len());

        call();
        assert!(has_rung());
        call();
        assert!(!has_rung(), "whoever was rung for has not looked yet");
        assert_eq!(taken(), 2);
        call();
        assert!(has_rung());
        assert_eq!((taken(), taken()), (1, 0));
        call();
        assert!(has_rung(), "also when the last look found nothing");

        assert!(!calls.has(3));
        call();
        assert!(!has_rung(), "two wait, and three are waited for");
        call();
        assert!(has_rung());
        call();
        calls.rewind(None, None);
        assert!(has_rung());
        call();
        assert!(has_rung(), "a new leader looks anew");
    }
}
