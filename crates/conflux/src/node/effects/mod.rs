//! Runs the effects of the committed state on the leader.
//!
//! The sequencer [adds](EffectRunner::add) each open effect once its state is committed, and records the outcomes by
//! calls. Nothing here is durable: the next leader finds the open effects in the state.

mod queue;
mod reports;
mod turns;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use conflux_core::text::one_line;
use conflux_core::{Failure, RoomName, RoomScope};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;
use tokio::sync::{Notify, SetOnce};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::notice::Notice;
use crate::base::test_clock::Idle;
use crate::base::{process, watch};
use crate::node::counted_attempts::AttemptPerformer;
use crate::node::effect_call::{
    EFFECT_ATTEMPT_MAX, EFFECT_TIMEOUT_MAX, EffectCall, EffectMetrics, ROOM_EFFECT, Runner,
};
use crate::node::effect_error::EffectError;
use crate::node::effects::queue::{EffectQueue, StartedAttempt};
use crate::node::effects::reports::record_attempt;
use crate::node::handle::Handle;
use crate::signals::Publisher;

pub(crate) use queue::{EffectAttempts, Finished};
pub(crate) use reports::UNKNOWN_KIND;
pub(crate) use turns::Ticket;

/// The status warning follows the queue with at most this delay.
const NOTICE_PAUSE: Duration = Duration::from_millis(250);

/// The time between two looks at the attempts that a hold waits for.
const DRAIN_PAUSE: Duration = Duration::from_millis(25);

pub(crate) struct EffectRunner {
    node: Arc<Handle>,
    queue: Mutex<EffectQueue>,
    changed: Notify,
    /// The term in which this node leads, or has last led.
    term: AtomicU64,
    /// The time limits that server functions declare. Those of the options take precedence.
    declared_timeouts: watch::Sender<BTreeMap<String, Duration>>,
    /// When the queue next has work, or `None` if it has changed since the task last looked at it.
    next_work: Mutex<Option<Option<Instant>>>,
    /// The status warning about effects that are stuck.
    pub(crate) notice: Notice,
    pub(crate) performer: Arc<SetOnce<AttemptPerformer>>,
}

/// An attempt in a task of its own, so that the application's function cannot delay the queue. Dropping aborts it.
struct Attempt {
    /// Taken when the attempt ends.
    begun: Option<StartedAttempt>,
    task: JoinHandle<Result<Value, EffectError>>,
}

impl Attempt {
    fn begin(begun: StartedAttempt, mut call: EffectCall, runner: &Runner, effects: Arc<EffectRunner>) -> Attempt {
        let runner = runner.clone();
        let task = process::spawn(async move {
            let start = Instant::now();
            let kind = call.kind.clone();
            let mut declared = effects.declared_timeouts.subscribe();
            call.deadline = Some(start + effects.timeout_of(&kind));
            call.time_ms = effects.node.options.test_clock.is_none().then(|| effects.node.clock.now_ms());
            let mut attempt = pin!(async move {
                if let Some(counted) = &call.counted {
                    counted.begin(call.attempt).await?;
                }
                runner(call).await
            });
            loop {
                let limit = effects.timeout_of(&kind);
                tokio::select! {
                    biased;
                    result = &mut attempt => return result,
                    // Server functions declare their limits once they have loaded, which may be after an attempt has begun.
                    Ok(()) = declared.changed() => {}
                    () = sleep_until(start + limit) => return Err(EffectError::retry(format!("no answer within {limit:?}"))),
                }
            }
        });
        Attempt { begun: Some(begun), task }
    }
}

impl Future for Attempt {
    type Output = (StartedAttempt, Result<Value, EffectError>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(self.task.poll_unpin(context)).unwrap_or_else(|error| {
            Err(match error.try_into_panic() {
                Ok(panic) => EffectError::retry(Failure::of_panic("the function", &*panic)),
                Err(error) => EffectError::retry(error),
            })
        });
        Poll::Ready((self.begun.take().expect("an attempt ends once"), result))
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl EffectRunner {
    pub(crate) fn new(node: Arc<Handle>) -> EffectRunner {
        let mut queue = EffectQueue::default();
        queue.running_max = node.options.settings.effects_running_max();
        for (kind, runner) in node.options.effects.iter() {
            queue.register(kind, runner.clone());
        }
        EffectRunner {
            node,
            queue: Mutex::new(queue),
            changed: Notify::new(),
            term: AtomicU64::new(0),
            declared_timeouts: watch::channel(BTreeMap::new()).0,
            next_work: Default::default(),
            notice: Default::default(),
            performer: Default::default(),
        }
    }

    /// Returns the time by which effects are retried and given up. In a test, only the test moves it.
    fn now(&self) -> Instant {
        self.node.options.test_clock.as_ref().map_or_else(Instant::now, |clock| clock.instant())
    }

    fn lock(&self) -> MutexGuard<'_, EffectQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<R>(&self, change: impl FnOnce(&mut EffectQueue) -> R) -> R {
        let mut queue = self.lock();
        let result = change(&mut queue);
        self.set_next_work(None);
        drop(queue);
        self.changed.notify_one();
        result
    }

    /// The queue must be locked.
    fn set_next_work(&self, next: Option<Option<Instant>>) {
        *self.next_work.lock().unwrap_or_else(PoisonError::into_inner) = next;
    }

    /// Describes the queue for a test's clock, or returns `None` while it has work at the present time.
    pub(crate) fn idle(&self) -> Option<Idle> {
        let queue = self.lock();
        let now = self.now();
        let next = *self.next_work.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(next) = next.filter(|next| next.is_none_or(|at| at > now)) else {
            self.changed.notify_one();
            return None;
        };
        Some(Idle { running_effects: queue.running_elsewhere(now)?, next: next.map(|at| at - now) })
    }

    pub(crate) fn declare_timeouts(&self, timeouts: BTreeMap<String, Duration>) {
        self.declared_timeouts.modify(|declared| {
            *declared = timeouts;
            true
        });
    }

    fn timeout_of(&self, kind: &str) -> Duration {
        let declared = self.declared_timeouts.borrow();
        // An attempt waits for a test for as long as that takes.
        let default = if self.node.options.test_clock.is_some() { EFFECT_TIMEOUT_MAX } else { EFFECT_ATTEMPT_MAX };
        *self.node.options.effect_timeouts.get(kind).or(declared.get(kind)).unwrap_or(&default)
    }

    pub(crate) fn register(&self, kind: &str, runner: Runner) {
        self.change(|queue| queue.register(kind, runner));
    }

    /// Forgets all effects and aborts their attempts, at the start or end of a term as the leader of the history `generation`.
    pub(crate) fn reset(&self, generation: u64) {
        let is_released = generation == 0 || self.node.options.settings.release_effects() == Some(generation);
        if let Some(named) = self.node.options.settings.release_effects().filter(|_| !is_released) {
            tracing::warn!("effects are released for generation {named}, but the cluster has generation {generation}");
        }
        self.term.fetch_max(self.node.engine.leading().unwrap_or(0), Ordering::Relaxed);
        self.change(|queue| {
            queue.clear();
            queue.held = (!is_released).then_some(generation);
        });
    }

    /// Runs an effect until it has an outcome, until it is cancelled, or for the time `left`.
    pub(crate) fn add(&self, call: EffectCall, left: Option<Duration>) -> Ticket {
        let options = &self.node.options;
        if let Some(runner) = &options.other_effects
            && *call.kind != *ROOM_EFFECT
            && options.effects.iter().all(|(kind, _)| **kind != *call.kind)
        {
            self.register(&call.kind, runner.clone());
        }
        self.change(|queue| queue.add(call, left.map(|left| self.now() + left), self.now()))
    }

    /// Ends an effect that an import has put back, or that a repeated timer has started.
    pub(crate) fn add_repeated(&self, call: EffectCall) -> Ticket {
        let error = "it was not run, because an import has put its room back, and it may have run before that";
        self.change(|queue| queue.add_ended(call, error, self.now()))
    }

    /// Reports an effect as stuck for the reason `why`, until it is cancelled. It gets no attempts. `known` is its
    /// ticket, if it was reported before.
    pub(crate) fn block(&self, known: Option<Ticket>, call: EffectCall, why: String) -> Ticket {
        self.change(|queue| queue.block(known, call, why, self.now()))
    }

    pub(crate) fn cancel(&self, ticket: Ticket) {
        self.change(|queue| queue.remove(ticket));
    }

    /// Begins no attempt in `scope` until the caller drops it, and waits for at most `patience` until the outcomes of the attempts in
    /// progress are recorded. A hold would abort those, and so have them sent again.
    pub(crate) async fn drain(&self, scope: &Arc<RoomScope>, patience: Duration) {
        self.change(|queue| queue.suspended.push(Arc::downgrade(scope)));
        let until = Instant::now() + patience;
        while self.lock().is_sending_in(scope) && Instant::now() < until {
            sleep(DRAIN_PAUSE).await;
        }
    }

    pub(crate) fn take_finished(&self) -> Vec<Finished> {
        std::mem::take(&mut self.lock().finished)
    }

    pub(crate) fn progress(&self, rooms: &[Option<RoomName>]) -> EffectAttempts {
        self.lock().progress(rooms)
    }

    pub(crate) fn metrics(&self) -> Vec<EffectMetrics> {
        self.lock().metrics(self.now())
    }

    /// The task that makes the attempts.
    pub(crate) async fn run_effects(self: Arc<Self>) {
        let mut attempts = FuturesUnordered::<Attempt>::new();
        let mut notice_at = None;
        loop {
            let again = {
                let mut queue = self.lock();
                let term = self.term.load(Ordering::Relaxed);
                let begin = |begun, mut call: EffectCall, runner: &Runner| {
                    call.publisher = Some(Arc::new(Publisher::of_attempt(self.node.signals.clone(), term)));
                    attempts.push(Attempt::begin(begun, call, runner, self.clone()));
                };
                let now = self.now();
                let again = queue.advance(now, begin);
                // The attempt of an effect that is over would keep its place, and its receiver would go on working.
                if queue.take_has_orphans() {
                    let is_awaited = |attempt: &Attempt| attempt.begun.as_ref().is_none_or(|begun| queue.awaits(begun));
                    let (kept, aborted): (Vec<_>, Vec<_>) =
                        std::mem::take(&mut attempts).into_iter().partition(is_awaited);
                    attempts.extend(kept);
                    for begun in aborted.iter().flat_map(|attempt| &attempt.begun) {
                        queue.release(begun, false, now);
                    }
                    if !aborted.is_empty() {
                        continue;
                    }
                }
                self.set_next_work(Some(again));
                let again = again.map(|at| Instant::now() + at.saturating_duration_since(now));
                if !queue.finished.is_empty() {
                    self.node.wake.notify_one();
                }
                again.into_iter().chain(notice_at).min()
            };
            tokio::select! {
                biased;
                () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {
                    if notice_at.take_if(|at| *at <= Instant::now()).is_some() {
                        self.update_notice();
                        continue;
                    }
                }
                Some(first) = attempts.next() => {
                    let others = std::iter::from_fn(|| attempts.next().now_or_never().flatten());
                    let mut queue = self.lock();
                    for (begun, result) in std::iter::once(first).chain(others) {
                        let now = self.now();
                        record_attempt(&self.node.activity, &begun, &result, queue.last_error(&begun), now);
                        queue.end(begun, result, now);
                    }
                    self.set_next_work(None);
                }
                () = self.changed.notified() => {}
            }
            notice_at.get_or_insert(Instant::now() + NOTICE_PAUSE);
        }
    }

    fn update_notice(&self) {
        let describe = |EffectMetrics { kind, stuck, problem, .. }| {
            let effects = if stuck == 1 { "effect is" } else { "effects are" };
            Some(format!("{stuck} {effects} stuck, of the kind {:?}: {}", one_line(&kind), problem?))
        };
        let notice = self.metrics().into_iter().filter_map(describe).take(4).reduce(|all, next| all + "; " + &next);
        if let (None, Some(notice)) = (self.notice.get(), &notice) {
            tracing::warn!(target: "conflux::effects", node = &*self.node.me().name, "{notice}");
        }
        self.notice.set(notice);
    }
}
