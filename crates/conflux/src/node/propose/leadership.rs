//! Builds batches on one *fork*, the leader's working copy of the state that runs ahead of the commit, and submits them to
//! Raft. It does not decide when a call runs.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use conflux_core::fork::UserCalls;
use conflux_core::laps::{self, Lap};
use conflux_core::level::USERS_LEVEL;
use conflux_core::sleep::{Ran, Transition, TrialState, Tried};
use conflux_core::{
    Addendum, Batch, CallNumber, Container, FirstTries, Fork, Index, RandomKey, Record, Request, Requester, RoomName,
    SessionId, SessionKey, Stamps, Store, audit,
};
use futures_util::stream::FuturesOrdered;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::stopwatch::Stopwatch;
use crate::calls::call_queue::{AnyCalls, CallQueue};
use crate::calls::trace;
use crate::message::{Expect, Message, Postponed, Predicted};
use crate::node::handle::OWN_SESSION;
use crate::node::mailbox::marks::Mark;
use crate::node::propose::Proposer;
use crate::node::propose::timing;
use crate::node::scheduler::BATCH_TIME_MAX;
use crate::raft::{Proposal, Proposed};
use crate::replica::local::{Local, Precomputed};
use crate::stop::Stop;
use crate::wire::kind;

/// Maximum number of calls in a batch. Further calls go into the next one.
pub(super) const BATCH_CALLS_MAX: usize = 1024;
/// The batch size limit never falls below this, however slow the container is.
const BATCH_CALLS_MIN: usize = 16;
/// The leader delays a small batch to gather more calls only if commits are faster than this, and for at most this
/// long.
pub(crate) const QUICK_COMMIT: Duration = Duration::from_millis(1);

type Ticket = Pin<Box<dyn Future<Output = Proposed> + Send>>;

/// The seed and the key from which the calls of a batch draw their random numbers. A batch that is decided again uses the same.
pub(super) type Draw = Option<(u64, Option<RandomKey>)>;

/// The calls for one batch, and how to decide them.
pub(super) struct Work<'a, C: Container> {
    pub(super) requests: Vec<Request<C>>,
    pub(super) users: (&'a FirstTries, &'a UserCalls),
    pub(super) is_timed: bool,
    /// The state to decide them on, if some of their rooms sleep.
    pub(super) trial: Option<TrialState<C>>,
    pub(super) draw: &'a mut Draw,
    /// Decides whether a run stands in which a call has reached another room. It gets the working copy before the calls.
    pub(super) accepts: &'a mut dyn FnMut(&Store<C>, &[Ran]) -> bool,
}

/// The result of deciding calls.
pub(super) struct Decided<C: Container> {
    pub(super) tried: Tried<C>,
    pub(super) took: Duration,
    /// The part of `took` in which the process did not run. It is measured only for a slow batch with laps.
    pub(super) stalled: Duration,
    pub(super) laps: Vec<(Lap, Duration)>,
    /// The lines that the calls have logged.
    pub(super) lines: Vec<(usize, String)>,
}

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
    /// The format level of a new cluster's first batch, or 0.
    pub(crate) first_level: u8,
    pub(crate) in_flight: FuturesOrdered<Ticket>,
    /// The number of actions left before the replicas next compare their state digests.
    compare_after: u64,
    /// The index of the state in the last comparison on `fork`, and when that comparison began.
    compared: Option<(Index, Instant)>,
    /// The last time at which a batch was in flight, or a member was lagging or silent.
    pub(crate) quiet_since: Instant,
    /// The number of calls that this container can decide in a fraction of a heartbeat. A batch blocks a thread, and
    /// must not delay heartbeats. The limit starts low, because an oversized batch may have ended the previous
    /// leadership.
    pub(crate) batch_calls_max: usize,
    /// The call count and creation time of each batch in flight.
    pub(crate) flights: VecDeque<(usize, Instant)>,
    /// Recent commit times, as a moving average.
    pub(crate) commit_time: Duration,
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
    ) -> Self {
        let flushes = local.flushes.load(Ordering::Acquire);
        let (store, resets) = {
            let store = local.store();
            (store.clone(), local.resets())
        };
        let since = Instant::now();
        let idle = proposer.node.published.clock().read(since).saturating_sub(store.stamps().elapsed);
        let idle = if bugs::is(Bug::IdleTimeLost) { Duration::ZERO } else { idle };
        Leadership {
            proposer,
            local,
            calls,
            fork: Fork::new(store, term, proposer.node.me().incarnation, proposer.node.options.retention),
            resets,
            since,
            idle,
            first_level: 0,
            in_flight: FuturesOrdered::new(),
            compare_after,
            compared: None,
            quiet_since: Instant::now(),
            batch_calls_max: BATCH_CALLS_MIN,
            flights: VecDeque::new(),
            // Hold back no batch until a commit has been measured.
            commit_time: QUICK_COMMIT,
            flushes,
            handed_in: 0,
            applied: 0,
            own_session: None,
        }
    }

    pub(crate) fn store(&self) -> &Store<C> {
        self.fork.store()
    }

    /// Lets the working copy drop the changes that the replica has flushed. Returns whether there was a flush.
    pub(super) fn follow_flushes(&mut self) -> bool {
        let flushes = self.local.flushes.load(Ordering::Acquire);
        let has_flushed = std::mem::replace(&mut self.flushes, flushes) != flushes;
        if has_flushed {
            let flushed = self.local.store().sleeping().cold_rows();
            self.fork.rebase(flushed);
        }
        has_flushed
    }

    pub(crate) fn stamps(&self) -> conflux_core::Stamps {
        let options = &self.proposer.node.options;
        let running = || self.fork.stamps(options.wall_clock.now_ms(), self.idle + self.since.elapsed());
        options.test_clock.as_ref().map_or_else(running, |clock| clock.stamps())
    }

    /// Gives the next batch its `Addendum`: the secret for its calls' random numbers, and the scripts that must no
    /// longer trigger an automatic upgrade. Only a cluster that has or is reaching format level 3 gets one.
    pub(crate) fn attach(&mut self, mark: Mark) {
        self.attach_with(mark, &mut None);
    }

    /// Like [`attach`](Self::attach), with the secret in `key`. If there is none, a new one is put there.
    fn attach_with(&mut self, mark: Mark, key: &mut Option<RandomKey>) {
        let Mark { level, ends_sweep, purge, mut settled, .. } = mark;
        let store = self.fork.store();
        if store.settled_files().is_pending() {
            settled.push(self.proposer.node.program.code);
        }
        let level = level.max(self.first_level).max(store.level());
        self.fork.attach((level >= USERS_LEVEL).then(|| {
            let mut addendum = Addendum::new(*key.get_or_insert_with(|| self.proposer.node.next_key()), settled);
            addendum.level = level;
            addendum.ends_sweep = ends_sweep;
            addendum.purge = purge;
            addendum
        }));
    }

    /// Proposes a batch without calls.
    pub(crate) async fn mark(&mut self, mut mark: Mark, done: Option<oneshot::Sender<()>>) -> Result<(), Stop> {
        let (counter, seed, mut key) = self.proposer.node.next_empty_batch();
        let mut stamps = self.stamps();
        if mark.purges {
            // The time must separate the earlier batches from the later ones, even if the clock has not advanced.
            let store = self.fork.store();
            stamps.time_ms = stamps.time_ms.max(store.stamps().time_ms.max(store.purged_before()) + 1);
            mark.purge = Some(stamps.time_ms);
        }
        self.attach_with(mark, &mut key);
        let batch = self.fork.tick(counter, stamps, seed)?;
        let notify = move |proposed| {
            if let Some(done) = done.filter(|_| proposed == Proposed::Applied) {
                // The requesting task may have timed out.
                let _ = done.send(());
            }
        };
        self.hand_in(batch, 0, notify).await
    }

    /// Runs the methods of `work`. If that gives a batch, it must be [submitted](Self::submit) next.
    pub(super) fn decide(&mut self, work: Work<'_, C>, stamps: Stamps) -> Result<Decided<C>, Stop> {
        let Work { mut requests, users, is_timed, trial, draw, accepts } = work;
        let proposer = self.proposer;
        let comparison = &proposer.divergence.comparison;
        let compare = (self.compare_after == 0 || comparison.is_wanted())
            && self.compared.is_none_or(|(index, begun)| comparison.has_rested(index, begun));
        let (counter, seed, key) = if requests.is_empty() {
            proposer.node.next_empty_batch()
        } else {
            let (counter, seed) = proposer.node.next_batch();
            (counter, seed, None)
        };
        let (seed, key) = draw.get_or_insert((seed, key));
        self.attach_with(Mark::default(), key);
        let container = self.store().container().clone();
        let seed = *seed;
        let begun = Instant::now();
        let stopwatch = is_timed.then(Stopwatch::start);
        let ((tried, lines), laps) = proposer.deciding.run_of(&container, || {
            if proposer.node.options.audit {
                add_audit(&*container, &mut requests, users.1);
            }
            let decide = || {
                let accepts = |fork: &Fork<C>, ran: &[Ran]| accepts(fork.store(), ran);
                let tried = self.fork.try_batch((counter, stamps, seed), requests, users, (compare, trial), accepts);
                (tried, laps::take_lines())
            };
            let limit = if container.rooms().is_some() { BATCH_TIME_MAX } else { Duration::MAX };
            if is_timed { timing::timed(limit, decide) } else { (decide(), Vec::new()) }
        });
        let took = begun.elapsed();
        let stalled = stopwatch.filter(|_| took > BATCH_TIME_MAX).map_or(Duration::ZERO, |it| it.stalled());
        Ok(Decided { tried: tried?, took, stalled, laps, lines })
    }

    /// Proposes a batch of `calls` calls that were decided in the time `took`.
    pub(super) async fn submit(&mut self, batch: Batch<C>, calls: usize, took: Duration) -> Result<(), Stop> {
        let proposer = self.proposer;
        if batch.header.compare {
            proposer.divergence.comparison.begin();
            self.compare_after = proposer.node.options.digest_every;
            self.compared = Some((batch.header.base, Instant::now()));
        } else {
            self.compare_after = self.compare_after.saturating_sub(batch.actions());
        }
        #[cfg(feature = "bugs")]
        if bugs::is(Bug::RejectionBeforeItsBatch) {
            self.answer_early(&batch);
        }
        proposer.meters.batch_calls.record(calls as u64);
        proposer.meters.decide_time.record_time(took);
        let decided = trace::Decided::of(&proposer.node.me().name, self.fork.term(), &batch, self.fork.store());
        self.hand_in(batch, calls, move |proposed| decided.end(proposed)).await
    }

    /// Proposes a batch that runs no method. It may open a session, expire others, or compare the replicas.
    pub(super) async fn propose_plain(&mut self, open: Option<Request<C>>, stamps: Stamps) -> Result<(), Stop> {
        let requests = Vec::from_iter(open);
        let users = (&FirstTries::new(), &UserCalls::new());
        let calls = requests.len();
        let work = Work { requests, users, is_timed: false, trial: None, draw: &mut None, accepts: &mut |_, _| true };
        match self.decide(work, stamps)? {
            Decided { tried: Tried::Batch(Some(batch)), took, .. } => self.submit(batch, calls, took).await,
            _ => Ok(()),
        }
    }

    /// Returns the open session that numbers the leader's own calls.
    pub(super) async fn own_session(&mut self, stamps: Stamps) -> Result<Option<(SessionId, SessionKey)>, Stop> {
        if self.own_session.as_ref().is_none_or(|id| self.store().sessions().key(id).is_none()) {
            let me = self.proposer.node.me();
            let number = self.proposer.node.next_batch().1 | OWN_SESSION;
            let id = SessionId { node: me.name.clone(), incarnation: me.incarnation, number };
            self.own_session = Some(id.clone());
            self.propose_plain(Some(Request::Open { id, as_of: stamps.elapsed }), stamps).await?;
        }
        Ok(self.own_session.clone().and_then(|id| self.store().sessions().key(&id).map(|key| (id, key))))
    }

    /// Proposes a batch that puts rooms to sleep and loads others. The inner error says why the container cannot do that.
    pub(super) async fn propose_transitions(
        &mut self,
        transitions: &[(RoomName, Transition)],
    ) -> Result<Result<(), String>, Stop> {
        let Some((_, session)) = self.own_session(self.stamps()).await? else {
            return Ok(Err("the leader has no session".into()));
        };
        let proposer = self.proposer;
        let container = self.store().container().clone();
        let (counter, seed) = proposer.node.next_batch();
        let stamps = self.stamps();
        self.attach(Mark::default());
        match proposer
            .deciding
            .run_of(&*container, || self.fork.transitions((counter, stamps, seed), session, transitions))
        {
            Ok(batch) => self.hand_in(batch, 0, drop).await.map(Ok),
            Err(halt) => Ok(Err(halt.to_string())),
        }
    }

    /// Proposes a batch of `calls` calls to Raft. `over` is called with the proposal's result.
    pub(crate) async fn hand_in(
        &mut self,
        batch: Batch<C>,
        calls: usize,
        over: impl FnOnce(Proposed) + Send + 'static,
    ) -> Result<(), Stop> {
        let proposer = self.proposer;
        let meters = self.proposer.meters.clone();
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
    pub(super) fn pace(&mut self, calls: usize, took: Duration) {
        let bound = self.proposer.node.options.timing.heartbeat / 4;
        if took > bound {
            let fits = calls as u128 * bound.as_nanos() / took.as_nanos();
            self.batch_calls_max = usize::try_from(fits).unwrap_or(BATCH_CALLS_MAX).max(BATCH_CALLS_MIN);
        } else if calls >= self.batch_calls_max {
            self.batch_calls_max = (self.batch_calls_max * 2).min(BATCH_CALLS_MAX);
        }
    }

    /// Notifies a session's node of the calls that it must send again. If that message is lost, their callers learn that
    /// the calls were not accepted.
    pub(super) fn notify_postponed(&self, key: SessionKey, numbers: Vec<CallNumber>) {
        let Some(session) = self.store().sessions().get(key).map(conflux_core::Session::id) else { return };
        if session.node == self.proposer.node.me().name {
            self.calls.postponed(session, &numbers);
        } else {
            let message = Postponed { session: session.clone(), numbers };
            self.proposer.node.post(&session.node, kind::POSTPONED, message.encode());
        }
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
    pub(super) fn send_decisions(&self, batch: &Batch<C>, wanted: &mut Vec<(SessionId, CallNumber)>) {
        if wanted.is_empty() {
            return;
        }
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
    }
}

#[cfg(feature = "bugs")]
impl<C: Container> Leadership<'_, C> {
    /// A deliberate bug for testing the simulator: answers local calls that were rejected or had nothing to do, before
    /// their batch is committed.
    fn answer_early(&self, batch: &Batch<C>) {
        use conflux_core::{Outcome, Verdict};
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
