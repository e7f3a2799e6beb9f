//! The leader's state while it decides calls on one *fork*, its working copy of the state that runs ahead of the
//! commit, and how it submits the resulting batches to Raft.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use conflux_core::fork::UserCalls;
use conflux_core::level::{SLEEP_LEVEL, purge_digest};
use conflux_core::{
    Addendum, Batch, CallNumber, Container, FORMAT_LEVEL, FirstTries, Fork, Index, Record, Request, Requester,
    SessionId, SessionKey, Stamps, Verdict, audit,
};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::calls::call_queue::{AnyCalls, CallQueue};
use crate::calls::trace;
use crate::message::{Expect, Message, Postponed, Predicted};
use crate::node::mailbox::marks::Mark;
use crate::node::propose::Proposer;
use crate::node::propose::planner::Planner;
use crate::node::propose::scans::Step;
use crate::node::propose::screen::Screen;
use crate::node::propose::shares::{BATCH_TIME_MAX, Shares};
use crate::node::propose::sleep::Sleep;
use crate::node::propose::timing::{self, CallTimer};
use crate::raft::{Proposal, Proposed};
use crate::replica::local::{Local, Precomputed};
use crate::stop::Stop;
use crate::wire::kind;

/// Maximum number of calls in a batch. Further calls go into the next one.
const BATCH_CALLS_MAX: usize = 1024;
/// The batch size limit never falls below this, however slow the container is.
const BATCH_CALLS_MIN: usize = 16;
/// The leader delays a small batch to gather more calls only if commits are faster than this, and for at most this
/// long.
pub(crate) const QUICK_COMMIT: Duration = Duration::from_millis(1);

type Ticket = Pin<Box<dyn Future<Output = Proposed> + Send>>;

/// The state that lasts for a whole term as the leader.
pub(crate) type TermState<C> = (Planner<<C as Container>::Method>, Screen, Shares, Sleep<C>);

pub(crate) struct Leadership<'a, C: Container> {
    pub(crate) proposer: &'a Proposer,
    pub(crate) local: &'a Local<C>,
    pub(crate) calls: &'a CallQueue<C>,
    pub(crate) fork: Fork<C>,
    /// How often the replica's state had been replaced as a whole when `fork` was copied from it.
    pub(crate) resets: u64,
    pub(crate) since: Instant,
    /// The time that the cluster served between the last batch and the creation of `fork`.
    idle: Duration,
    /// Whether a new cluster's first batch uses this release's newest disk and message formats.
    pub(crate) starts_at_highest_level: bool,
    call_timer: CallTimer,
    pub(crate) in_flight: FuturesOrdered<Ticket>,
    /// The number of actions left before the replicas next compare their state digests.
    compare_after: u64,
    /// The index of the state in the last comparison on `fork`, and when that comparison began.
    compared: Option<(Index, Instant)>,
    /// The last time at which a batch was in flight, or a member was lagging or silent.
    pub(crate) quiet_since: Instant,
    /// The calls in the current batch whose callers want the leader's decision before the commit.
    pub(crate) wanted: Vec<(SessionId, CallNumber)>,
    /// The cluster time at which each call in the current batch was first tried, if its caller gave one.
    pub(crate) first_tries: FirstTries,
    /// For each call in the current batch that an end user made, the details of that user.
    pub(crate) user_calls: UserCalls,
    /// The number of calls that this container can decide in a fraction of a heartbeat. A batch blocks a thread, and
    /// must not delay heartbeats. The limit starts low, because an oversized batch may have ended the previous
    /// leadership.
    pub(crate) batch_calls_max: usize,
    /// The number of calls that the last batch postponed.
    postponed: usize,
    /// Whether other nodes' calls go before this node's in the next batch. They alternate while not all calls fit.
    pub(crate) are_remote_first: bool,
    /// Whether this node's own calls were set aside because the session that numbers them could not be opened yet.
    pub(crate) parked: bool,
    /// The call count and creation time of each batch in flight.
    pub(crate) flights: VecDeque<(usize, Instant)>,
    /// Recent commit times, as a moving average.
    pub(crate) commit_time: Duration,
    pub(crate) planner: &'a mut Planner<C::Method>,
    pub(crate) screen: &'a mut Screen,
    pub(crate) shares: &'a mut Shares,
    pub(crate) sleep: &'a mut Sleep<C>,
    /// The running step of a pass over the sleeping rooms.
    pub(super) step: Option<BoxFuture<'static, Step>>,
    /// The number of the replica's flushes that `fork` has followed.
    pub(super) flushes: u64,
    /// The number of batches that were proposed on `fork`, and how many of the first of them were applied.
    pub(crate) handed_in: u64,
    pub(crate) applied: u64,
    /// The session that numbers the leader's own calls, such as timers. No node queues these calls: the next leader asks
    /// the state again.
    pub(crate) own_session: Option<SessionId>,
}

impl<'a, C: Container> Leadership<'a, C> {
    /// Takes a working copy of the committed state for `term`. The replicas first compare their state digests after
    /// `compare_after` actions.
    pub(crate) fn new(
        proposer: &'a Proposer,
        local: &'a Local<C>,
        calls: &'a CallQueue<C>,
        term: u64,
        compare_after: u64,
        (planner, screen, shares, sleep): &'a mut TermState<C>,
    ) -> Self {
        let flushes = local.flushes.load(Ordering::Acquire);
        let (store, resets) = {
            let store = local.store();
            (store.clone(), local.resets())
        };
        planner.restart(&store);
        let since = Instant::now();
        let idle = proposer.node.published.clock().read(since).saturating_sub(store.stamps().elapsed);
        let idle = if bugs::is(Bug::IdleTimeLost) { Duration::ZERO } else { idle };
        Leadership {
            proposer,
            local,
            calls,
            call_timer: CallTimer::new(&**store.container()),
            fork: Fork::new(store, term, proposer.node.me().incarnation, proposer.node.options.retention),
            resets,
            since,
            idle,
            starts_at_highest_level: false,
            in_flight: FuturesOrdered::new(),
            compare_after,
            compared: None,
            quiet_since: Instant::now(),
            wanted: Vec::new(),
            user_calls: UserCalls::new(),
            first_tries: FirstTries::new(),
            batch_calls_max: BATCH_CALLS_MIN,
            postponed: 0,
            are_remote_first: false,
            parked: false,
            flights: VecDeque::new(),
            // Hold back no batch until a commit has been measured.
            commit_time: QUICK_COMMIT,
            planner,
            screen,
            shares,
            sleep,
            step: None,
            flushes,
            handed_in: 0,
            applied: 0,
            own_session: None,
        }
    }

    pub(crate) fn stamps(&self) -> conflux_core::Stamps {
        let options = &self.proposer.node.options;
        let running = || self.fork.stamps(options.wall_clock.now_ms(), self.idle + self.since.elapsed());
        options.test_clock.as_ref().map_or_else(running, |clock| clock.stamps())
    }

    /// Gives the next batch its `Addendum`: the secret for its calls' random numbers, and the scripts that must no
    /// longer trigger an automatic upgrade. Only a cluster that has or is switching to the newest formats gets one.
    pub(crate) fn attach(&mut self, Mark { raises_level, allows_sleep, ends_sweep, mut settled, .. }: Mark) {
        let store = self.fork.store();
        if store.settled_files().is_pending() {
            settled.push(self.proposer.node.program.code);
        }
        let has_level = raises_level || self.starts_at_highest_level || store.level() >= FORMAT_LEVEL;
        let level = if allows_sleep { SLEEP_LEVEL } else { store.level().max(FORMAT_LEVEL) };
        self.fork.attach(has_level.then(|| {
            let mut addendum = Addendum::new(self.proposer.node.next_key(), settled);
            (addendum.level, addendum.ends_sweep) = (level, ends_sweep);
            addendum
        }));
    }

    /// Proposes a batch without calls.
    pub(crate) async fn mark(&mut self, mut mark: Mark, done: Option<oneshot::Sender<()>>) -> Result<(), Stop> {
        let (counter, seed) = self.proposer.node.next_batch();
        let mut stamps = self.stamps();
        if mark.purges {
            // The time must separate the earlier batches from the later ones, even if the clock has not advanced.
            let store = self.fork.store();
            stamps.time_ms = stamps.time_ms.max(store.stamps().time_ms.max(store.purged_before()) + 1);
            mark.settled.push(purge_digest(stamps.time_ms));
        }
        self.attach(mark);
        let batch = self.fork.tick(counter, stamps, seed)?;
        let notify = move |proposed| {
            if let Some(done) = done.filter(|_| proposed == Proposed::Applied) {
                // The requesting task may have timed out.
                let _ = done.send(());
            }
        };
        self.hand_in(batch, 0, notify).await
    }

    /// Returns how many calls to gather for the next batch. Postponed calls take no time, and hide those behind them.
    pub(crate) fn gather_max(&self) -> usize {
        if self.postponed > 0 { BATCH_CALLS_MAX } else { self.batch_calls_max }
    }

    /// Sets the refusal of each call that must not run in the next batch, and notifies the nodes of those that they must
    /// send again. If that message is lost, the caller learns that its call was not accepted.
    pub(crate) fn postpone(&mut self, requests: &[Request<C>]) {
        let store = self.fork.store();
        let mut postponed = self.screen.refuse(store, requests, &mut self.user_calls);
        self.shares.postpone(&**store.container(), requests, &mut self.user_calls, &mut postponed);
        self.postponed = postponed.len();
        let mut by_session = BTreeMap::<SessionKey, Vec<CallNumber>>::new();
        postponed.into_iter().for_each(|(session, number)| by_session.entry(session).or_default().push(number));
        for (key, numbers) in by_session {
            let Some(session) = store.sessions().get(key).map(conflux_core::Session::id) else { continue };
            if session.node == self.proposer.node.me().name {
                self.calls.postponed(session, &numbers);
            } else {
                let message = Postponed { session: session.clone(), numbers };
                self.proposer.node.post(&session.node, kind::POSTPONED, message.encode());
            }
        }
    }

    pub(crate) async fn propose_at(&mut self, mut requests: Vec<Request<C>>, stamps: Stamps) -> Result<(), Stop> {
        let proposer = self.proposer;
        let comparison = &proposer.divergence.comparison;
        let compare = (self.compare_after == 0 || comparison.is_wanted())
            && self.compared.is_none_or(|(index, begun)| comparison.has_rested(index, begun));
        let (counter, seed) = proposer.node.next_batch();
        self.attach(Mark::default());
        let asked = asked(&requests);
        let (calls, begun) = (requests.len(), Instant::now());
        let container = self.fork.store().container().clone();
        let is_timed = self.call_timer.begin(&*container, &requests, proposer.node.options.audit);
        let ((batch, lines), laps) = proposer.deciding.run_of(&container, || {
            if proposer.node.options.audit {
                add_audit(&*container, &mut requests, &self.user_calls);
            }
            let users = (&self.first_tries, &self.user_calls);
            let decide = || {
                (
                    self.fork.batch_of_users(counter, stamps, seed, requests, users, compare),
                    conflux_core::laps::take_lines(),
                )
            };
            let limit = if container.rooms().is_some() { BATCH_TIME_MAX } else { Duration::MAX };
            if is_timed { timing::timed(limit, decide) } else { (decide(), Vec::new()) }
        });
        let (batch, took) = (batch?, begun.elapsed());
        let is_full = calls >= self.gather_max();
        self.pace(calls.saturating_sub(self.postponed), took);
        if (self.call_back(&asked) || is_full) && !self.is_own(&asked) {
            self.are_remote_first ^= true;
        }
        let Some(batch) = batch else { return Ok(()) };
        if is_timed {
            self.call_timer.end((&batch, took), &laps, self.shares, &proposer.usage);
            if proposer.node.options.audit {
                timing::keep_notes(&batch, &laps, lines, &proposer.node.activity);
            }
        }
        self.screen.observe(&*container, &batch, &self.user_calls, took);
        self.touch_rooms(&batch);
        if compare {
            comparison.begin();
            self.compare_after = proposer.node.options.digest_every;
            self.compared = Some((batch.header.base, Instant::now()));
        } else {
            self.compare_after = self.compare_after.saturating_sub(batch.actions());
        }
        self.send_decisions(&batch);
        #[cfg(feature = "bugs")]
        if bugs::is(Bug::RejectionBeforeItsBatch) {
            self.answer_early(&batch);
        }
        let meters = proposer.meters.clone();
        meters.batch_calls.record(calls as u64);
        meters.decide_time.record_time(took);
        let decided = trace::Decided::of(&proposer.node.me().name, self.fork.term(), &batch, self.fork.store());
        self.hand_in(batch, calls, move |proposed| decided.end(proposed)).await
    }

    /// Notes the rooms that the actions of `batch` have changed.
    fn touch_rooms(&mut self, batch: &Batch<C>) {
        let Some(rooms) = self.fork.store().container().rooms() else { return self.planner.touch(None) };
        for record in batch.records.iter() {
            if let Record::Call { verdict: Verdict::Action(action), .. } = record
                && let Some(room) = rooms.room_of_action(action)
            {
                self.screen.sizes.change(room, &**action);
                self.planner.touch(Some(room.clone()));
                self.sleep.touch(room, || rooms.contains(self.fork.store().state(), room));
            }
        }
    }

    /// Proposes a batch of `calls` calls to Raft. `over` is called with the proposal's result.
    pub(crate) async fn hand_in(
        &mut self,
        batch: Batch<C>,
        calls: usize,
        over: impl FnOnce(Proposed) + Send + 'static,
    ) -> Result<(), Stop> {
        let (proposer, meters) = (self.proposer, self.proposer.meters.clone());
        let bytes = Bytes::from(batch.encode()?);
        if let Some(state) = self.fork.made() {
            self.local.expect(Precomputed { batch: batch.header.id, state, resets: self.resets });
        }
        let proposal = Proposal::with_decoded(bytes, Arc::new(batch));
        let created_at = Instant::now();
        let (queued, proposed) = proposer.node.engine.propose(self.fork.term(), proposal);
        let queued = queued.await;
        meters.in_flight.store(self.in_flight.len() + 1, Ordering::Relaxed);
        self.handed_in += 1;
        self.flights.push_back((calls, created_at));
        self.in_flight.push_back(Box::pin(async move {
            let proposed = if queued { proposed.await } else { Proposed::Refused };
            if proposed == Proposed::Applied {
                meters.commit_time.record_time(created_at.elapsed());
            }
            over(proposed);
            proposed
        }));
        Ok(())
    }

    /// Adapts the batch size limit to the time that the last batch took.
    fn pace(&mut self, calls: usize, took: Duration) {
        let bound = self.proposer.node.options.timing.heartbeat / 4;
        if took > bound {
            let fits = calls as u128 * bound.as_nanos() / took.as_nanos();
            self.batch_calls_max = usize::try_from(fits).unwrap_or(BATCH_CALLS_MAX).max(BATCH_CALLS_MIN);
        } else if calls >= self.batch_calls_max {
            self.batch_calls_max = (self.batch_calls_max * 2).min(BATCH_CALLS_MAX);
        }
    }

    /// Returns whether a batch has the calls that the leader makes by itself.
    fn is_own(&self, asked: &[(SessionKey, CallNumber)]) -> bool {
        let own = self.own_session.as_ref().and_then(|id| self.fork.store().sessions().key(id));
        asked.iter().any(|(key, _)| Some(*key) == own)
    }

    /// Asks nodes to resend the calls left undecided because the container ended a batch early. Returns whether it did.
    fn call_back(&self, asked: &[(SessionKey, CallNumber)]) -> bool {
        if self.fork.is_damaged() {
            // All origins resend at the next fork.
            return false;
        }
        let mut has_asked = false;
        for (key, last) in asked {
            let Some(next) = self.fork.next(*key).filter(|next| next <= last) else { continue };
            let Some(id) = self.fork.store().sessions().get(*key).map(conflux_core::Session::id) else { continue };
            self.expect(id, next);
            has_asked = true;
        }
        has_asked
    }

    /// Asks the node that owns `session` to resend its calls from number `next`.
    pub(crate) fn expect(&self, session: &SessionId, next: CallNumber) {
        if session.node == self.proposer.node.me().name {
            self.calls.rewind(Some(session), Some(next));
        } else {
            let expect = Expect { session: session.clone(), next };
            self.proposer.node.post(&session.node, kind::EXPECT, expect.encode());
        }
    }

    /// Sends the leader's uncommitted decisions in `batch` to the callers that asked for them.
    fn send_decisions(&mut self, batch: &Batch<C>) {
        if self.wanted.is_empty() {
            return;
        }
        let mut wanted = std::mem::take(&mut self.wanted);
        for record in batch.records.iter() {
            let Record::Call { session, number, verdict, .. } = record else { continue };
            let sessions = self.fork.store().sessions();
            let Some(id) = sessions.get(*session).map(conflux_core::Session::id) else { continue };
            let Some(at) = wanted.iter().position(|(session, wanted)| wanted == number && session == id) else {
                continue;
            };
            wanted.swap_remove(at);
            if id.node == self.proposer.node.me().name {
                self.calls.predict(id, *number, verdict);
            } else if let Ok(verdict) = verdict.to_bytes() {
                let predicted = Predicted { session: id.clone(), number: *number, verdict };
                self.proposer.node.post(&id.node, kind::PREDICTED, predicted.encode());
            }
        }
        // Keep calls that may be in a later batch, but bound the list, because some are never decided.
        wanted.truncate(BATCH_CALLS_MAX);
        self.wanted = wanted;
    }
}

#[cfg(feature = "bugs")]
impl<C: Container> Leadership<'_, C> {
    /// A deliberate bug for testing the simulator: answers local calls that were rejected or had nothing to do, before
    /// their batch is committed.
    fn answer_early(&self, batch: &Batch<C>) {
        use conflux_core::Outcome;
        let mut index = batch.header.base;
        for record in batch.records.iter() {
            let Record::Call { session, number, verdict, .. } = record else { continue };
            let outcome = match verdict {
                Verdict::Nothing => Outcome::Nothing { index },
                Verdict::Rejected(rejection) => Outcome::Rejected { index, rejection: rejection.clone() },
                Verdict::Action(_) => {
                    index = index.next();
                    continue;
                }
                _ => continue,
            };
            if let Some(session) = self.fork.store().sessions().get(*session) {
                self.calls.answer_early(session.id(), *number, outcome);
            }
        }
    }
}

fn add_audit<C: Container>(container: &C, requests: &mut [Request<C>], user_calls: &UserCalls) {
    for request in requests {
        if let Request::Call { session, number, audit, method, .. } = request {
            let requester = user_calls.get(&(*session, *number)).map_or(&Requester::Operator, |user| &user.requester);
            *audit = Some(audit::record(container, method, requester));
        }
    }
}

/// Returns the last call number of each consecutive run of calls from one session.
fn asked<C: Container>(requests: &[Request<C>]) -> Vec<(SessionKey, CallNumber)> {
    let mut runs: Vec<(SessionKey, CallNumber)> = Vec::new();
    for request in requests {
        let (Request::Call { session, number, .. } | Request::Void { session, number, .. }) = request else { continue };
        match runs.last_mut() {
            Some((last, latest)) if last == session => *latest = *number,
            _ => runs.push((*session, *number)),
        }
    }
    runs
}
