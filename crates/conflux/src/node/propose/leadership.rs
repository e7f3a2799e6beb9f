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
use conflux_core::failure_notes::{self, FailureNote};
use conflux_core::fork::UserCalls;
use conflux_core::laps;
use conflux_core::level::LEADER_LEVEL_MIN;
use conflux_core::room_access::{changed_rooms, only_moves};
use conflux_core::sleep::{AllRooms, BatchAttempt, Ran, Transition, TrialState, Tried};
use conflux_core::time_jumps::{JUMP_DOUBT_MAX, JUMP_MS_MIN};
use conflux_core::{
    Addendum, Batch, CallNumber, Container, FirstTries, Fork, Halt, Index, RandomKey, Record, Request, Requester,
    RoomName, SessionId, SessionKey, Stamps, Store, Verdict, audit,
};
use futures_core::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::agreed_clock::TOLERANCE_MS;
use crate::base::stopwatch::StallStopwatch;
use crate::calls::call_queue::{AnyCalls, CallQueue};
use crate::calls::trace;
use crate::message::{Expect, HeldNotice, Message, NamedCalls, Predicted};
use crate::node::handle::OWN_SESSION;
use crate::node::mailbox::marks::{Mark, MarkTime};
use crate::node::propose::Proposer;
use crate::node::propose::meter::Unpaid;
use crate::node::propose::plan::Now;
use crate::node::propose::timing::{self, BatchTimes};
use crate::node::scheduler::{BATCH_TIME_MAX, Receipt};
use crate::raft::{Engine, Proposal, Proposed};
use crate::replica::local::{Local, Precomputed};
use crate::stop::Stop;
use crate::tables::{ForkTables, TableClock};
use crate::wire::kind;

/// Maximum number of calls in a batch. Further calls go into the next one.
pub(super) const BATCH_CALLS_MAX: usize = 1024;
/// The batch size limit never falls below this, however slow the container is.
const BATCH_CALLS_MIN: usize = 16;
/// The leader delays a small batch to gather more calls only if commits are faster than this, and for at most this
/// long.
pub(super) const QUICK_COMMIT: Duration = Duration::from_millis(1);

type Ticket = Pin<Box<dyn Future<Output = Proposed> + Send>>;

/// The destination of a fork's batches. It is Raft, except in tests that decide the fate of each batch.
pub(super) trait BatchLog: Sync {
    /// Proposes a batch. The first future returns whether the batch was queued, and the second returns its result.
    fn propose(&self, term: u64, proposal: Proposal) -> (BoxFuture<'_, bool>, BoxFuture<'static, Proposed>);
}

impl BatchLog for Engine {
    fn propose(&self, term: u64, proposal: Proposal) -> (BoxFuture<'_, bool>, BoxFuture<'static, Proposed>) {
        Engine::propose(self, term, proposal)
    }
}

/// The source of the random numbers of a batch's calls. A batch that is decided again uses the same.
pub(super) struct Draw {
    seed: u64,
    /// The secret of the batch. It is drawn when it is first needed.
    key: Option<RandomKey>,
}

/// The calls for one batch, and how to decide them.
pub(super) struct Work<'a, C: Container> {
    pub(super) requests: Vec<Request<C>>,
    pub(super) first_tries: &'a FirstTries,
    pub(super) user_calls: &'a UserCalls,
    pub(super) is_timed: bool,
    /// The state to decide them on, if some of their rooms sleep.
    pub(super) trial_state: Option<TrialState<C>>,
    pub(super) draw: &'a mut Option<Draw>,
    /// Decides whether a run stands in which a call has reached another room. It gets the fork's store before the calls.
    pub(super) accepts: &'a mut dyn FnMut(&Store<C>, &[Ran]) -> bool,
}

/// The result of deciding calls.
pub(super) struct DecidedBatch<C: Container> {
    pub(super) tried: Tried<C>,
    pub(super) times: BatchTimes,
    /// The lines that the calls have logged, each with the position of its call.
    pub(super) lines: Vec<(usize, String)>,
    /// The details that the container has added to its failures.
    pub(super) notes: Vec<FailureNote>,
}

/// The reason why rooms could not be put to sleep or loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransitionError {
    #[error("the leader has no session")]
    NoSession,
    #[error(transparent)]
    Container(Halt),
}

/// A batch that has been proposed, and has no result yet.
struct BatchInFlight {
    calls: usize,
    begun: Instant,
}

/// One fork, and the batches that have been proposed on it.
pub(super) struct Leadership<'a, C: Container> {
    pub(super) proposer: &'a Proposer,
    pub(super) local: &'a Local<C>,
    pub(super) calls: &'a CallQueue<C>,
    log: &'a dyn BatchLog,
    pub(super) fork: Fork<C>,
    /// How often the replica's state had been replaced as a whole when `fork` was copied from it.
    resets: u64,
    /// Answers the lookups of the calls on `fork`. It is `None` if the container has no tables or no rooms.
    tables: Option<ForkTables>,
    /// When `fork` was created.
    since: Instant,
    /// The time that the cluster served between the last batch and the creation of `fork`.
    idle: Duration,
    /// The lowest format level of the batches on `fork`.
    pub(super) first_level: u8,
    /// The results of the proposed batches, in order.
    pub(super) in_flight: FuturesOrdered<Ticket>,
    /// The number of actions left before the replicas next compare their state digests.
    compare_after: u64,
    /// The index of the state in the last comparison on `fork`, and when that comparison began.
    compared: Option<(Index, Instant)>,
    /// The last time at which a batch was in flight, or a member was lagging or silent.
    pub(super) quiet_since: Instant,
    /// The number of calls that this container can decide in a fraction of a heartbeat. A batch blocks a thread, and
    /// must not delay heartbeats. The limit starts low, because an oversized batch may have ended the previous
    /// leadership.
    pub(super) batch_calls_max: usize,
    /// One entry for each of `in_flight`.
    flights: VecDeque<BatchInFlight>,
    /// Recent commit times, as a moving average.
    pub(super) commit_time: Duration,
    /// The number of the replica's flushes that `fork` has followed.
    flushes: u64,
    /// The number of batches that were proposed on `fork`, and how many of the first of them were applied.
    pub(super) handed_in: u64,
    pub(super) applied: u64,
    /// The session that numbers the leader's own calls, such as timers. No node queues these calls: the next leader asks
    /// the state again.
    own_session: Option<SessionId>,
}

impl<'a, C: Container> Leadership<'a, C> {
    /// Takes a fork of the committed state for `term`. The replicas first compare their state digests after
    /// `compare_after` actions.
    pub(super) fn new(
        proposer: &'a Proposer,
        local: &'a Local<C>,
        calls: &'a CallQueue<C>,
        log: &'a dyn BatchLog,
        term: u64,
        compare_after: u64,
    ) -> Self {
        // The count is read before the store, so that a flush in between is followed again rather than missed.
        let flushes = local.flushes.load(Ordering::Acquire);
        // Both are read under one lock, so that the count belongs to this state.
        let (store, resets) = {
            let store = local.store();
            (store.clone(), local.resets())
        };
        let since = Instant::now();
        let idle = proposer.node.published.clock().read(since).saturating_sub(store.stamps().elapsed);
        let idle = if bugs::is(Bug::IdleTimeLost) { Duration::ZERO } else { idle };
        let container = store.container();
        let has_lookups = container.rooms().is_some() && !container.tables().is_empty();
        let tables =
            has_lookups.then(|| ForkTables::new(proposer.node.tables.clone(), resets, proposer.node.wake.clone()));
        Leadership {
            proposer,
            local,
            calls,
            log,
            fork: Fork::new(store, term, proposer.node.me().incarnation, proposer.node.options.retention),
            resets,
            tables,
            since,
            idle,
            first_level: LEADER_LEVEL_MIN,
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

    pub(super) fn store(&self) -> &Store<C> {
        self.fork.store()
    }

    pub(super) fn table_clock(&self) -> TableClock {
        self.tables.as_ref().map(ForkTables::clock).unwrap_or_default()
    }

    /// Lets the fork drop the changes that the replica has flushed. Returns whether there was a flush.
    pub(super) fn follow_flushes(&mut self) -> bool {
        let flushes = self.local.flushes.load(Ordering::Acquire);
        if flushes == self.flushes {
            return false;
        }
        self.flushes = flushes;
        let flushed = self.local.store().sleeping().cold_rows();
        self.fork.rebase(flushed);
        true
    }

    /// Returns the times that a batch would get now.
    pub(super) fn stamps(&self) -> Stamps {
        let node = &self.proposer.node;
        match &node.options.test_clock {
            Some(clock) => clock.stamps(),
            None => self.fork.stamps(node.clock.now_ms(), self.idle + self.since.elapsed()),
        }
    }

    pub(super) fn now(&self) -> Now {
        self.now_with(self.stamps())
    }

    /// Returns the present for a batch with these `stamps`. No timer is due before the voters' clocks have reached its time.
    pub(super) fn now_with(&self, mut stamps: Stamps) -> Now {
        let node = &self.proposer.node;
        // The time of a batch is that of the clock, unless it stands still.
        let may_be_ahead = stamps.time_ms == self.store().stamps().time_ms && node.options.test_clock.is_none();
        let clock_ms = if may_be_ahead { node.clock.now_ms() } else { stamps.time_ms };
        let is_time_ahead = stamps.time_ms > clock_ms.saturating_add_signed(TOLERANCE_MS);
        if is_time_ahead {
            stamps.time_ms = clock_ms;
        }
        Now { instant: node.now(), stamps, is_time_ahead }
    }

    /// Gives the next batch its `Addendum`: the secret for its calls' random numbers, and the scripts that must no
    /// longer trigger an automatic upgrade.
    pub(super) fn attach(&mut self, mark: Mark) {
        self.attach_with(mark, &mut None);
    }

    /// Like [`attach`](Self::attach), with the secret in `key`. If there is none, a new one is put there.
    fn attach_with(&mut self, mark: Mark, key: &mut Option<RandomKey>) {
        let Mark { level, ends_sweep, purge, hold, piece, mut settled, kept_tables, .. } = mark;
        let store = self.fork.store();
        let level = level.max(self.first_level).max(store.level());
        if store.settled_files().is_pending() {
            settled.push(self.proposer.node.program.code);
        }
        let key = *key.get_or_insert_with(|| self.proposer.node.next_key());
        let mut addendum = Addendum::new(key, settled);
        addendum.level = level;
        addendum.ends_sweep = ends_sweep;
        addendum.purge = purge;
        addendum.hold = hold.map(Box::new);
        addendum.piece = piece.map(Box::new);
        addendum.kept_tables = kept_tables;
        self.fork.attach(Some(addendum));
    }

    /// Gives a new cluster a first batch with the time from before a jump of the clocks, so that its store records that jump.
    pub(super) async fn record_early_jump(&mut self) -> Result<(), Stop> {
        let node = &self.proposer.node;
        if self.store().stamps().time_ms > 0 || node.options.test_clock.is_some() {
            return Ok(());
        }
        match node.clock.deletion_time_ms(JUMP_DOUBT_MAX) {
            Some(before_ms) if before_ms + JUMP_MS_MIN <= node.clock.now_ms() => {
                self.mark(Mark { time: Some(MarkTime::At(before_ms)), ..Mark::default() }, None).await
            }
            _ => Ok(()),
        }
    }

    /// Proposes a batch without calls that carries `mark`. `done` is notified once that batch is applied.
    pub(super) async fn mark(&mut self, mut mark: Mark, done: Option<oneshot::Sender<()>>) -> Result<(), Stop> {
        let (counter, seed, mut key) = self.proposer.node.next_empty_batch();
        let mut stamps = self.stamps();
        match mark.time {
            Some(MarkTime::Agreed) => stamps.time_ms = self.proposer.node.clock.now_ms(),
            Some(MarkTime::At(time_ms)) => stamps.time_ms = time_ms,
            None => {}
        }
        if mark.purges {
            // The time must separate the earlier batches from the later ones, even if the clock has not advanced.
            let store = self.fork.store();
            stamps.time_ms = stamps.time_ms.max(store.stamps().time_ms.max(store.purged_before()) + 1);
            mark.purge = Some(stamps.time_ms);
        }
        self.attach_with(mark, &mut key);
        let batch = self.fork.tick(counter, stamps, seed)?;
        self.hand_in(batch, 0, notify_if_applied(done)).await
    }

    /// Runs the methods of `work`. If that gives a batch, it must be [submitted](Self::submit) next, because the fork has
    /// applied it.
    pub(super) fn decide(&mut self, work: Work<'_, C>, stamps: Stamps) -> Unpaid<Result<DecidedBatch<C>, Stop>> {
        let Work { mut requests, first_tries, user_calls, is_timed, trial_state, draw, accepts } = work;
        let proposer = self.proposer;
        let compare = self.is_comparison_due();

        // Each run gets a new counter, but a repeated one keeps the random numbers of the first.
        let (counter, seed, key) = if requests.is_empty() {
            proposer.node.next_empty_batch()
        } else {
            let (counter, seed) = proposer.node.next_batch();
            (counter, seed, None)
        };
        let draw = draw.get_or_insert(Draw { seed, key });
        self.attach_with(Mark::default(), &mut draw.key);
        let seed = draw.seed;

        let container = self.store().container().clone();
        // A batch ends early only so that other rooms get their turn.
        let time_max = if container.rooms().is_some() { BATCH_TIME_MAX } else { Duration::MAX };
        let stopwatch = is_timed.then(StallStopwatch::start);
        let lent = self.tables.as_ref().map(|tables| {
            let store = self.fork.store();
            let state = trial_state.as_ref().map_or(store.state(), TrialState::state).clone();
            (tables, AllRooms { state, ..store.all_rooms() }, store.holds().clone())
        });
        let run = proposer.deciding.run(&container, || {
            if proposer.node.options.audit {
                add_audit(&*container, &mut requests, user_calls);
            }
            let decide = || {
                let trial = trial_state;
                let attempt = BatchAttempt { counter, stamps, seed, compare, requests, first_tries, user_calls, trial };
                let accepts = |fork: &Fork<C>, ran: &[Ran]| accepts(fork.store(), ran);
                let try_batch = || self.fork.try_batch(attempt, accepts);
                let (tried, searched_for) = match lent {
                    Some((tables, start, holds)) => {
                        let index = start.index;
                        tables.lend(Box::new(start), index, holds, try_batch)
                    }
                    None => (try_batch(), Duration::ZERO),
                };
                (tried, searched_for, laps::take_lines())
            };
            failure_notes::collect(|| if is_timed { timing::timed(time_max, decide) } else { (decide(), Vec::new()) })
        });
        run.map(|(((tried, searched_for, lines), laps), notes), took| {
            let stalled = match stopwatch {
                // A lookup's wait for the disk looks like a stall, but its call has caused it.
                Some(stopwatch) if took > BATCH_TIME_MAX => stopwatch.stalled().saturating_sub(searched_for),
                _ => Duration::ZERO,
            };
            Ok(DecidedBatch { tried: tried?, times: BatchTimes { took, stalled, laps }, lines, notes })
        })
    }

    /// Returns whether the next batch is to make the replicas compare their state digests.
    fn is_comparison_due(&self) -> bool {
        let comparison = &self.proposer.divergence.comparison;
        let is_wanted = self.compare_after == 0 || comparison.is_wanted();
        // A digest reads the whole state, so each comparison is followed by a rest.
        is_wanted && self.compared.is_none_or(|(index, begun)| comparison.has_rested(index, begun))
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
        let decided = trace::DecideSpans::of(&proposer.node.me().name, self.fork.term(), &batch, self.fork.store());
        self.hand_in(batch, calls, move |proposed| decided.end(proposed)).await
    }

    /// Proposes a batch that runs no method. It may open a session, expire others, or compare the replicas.
    pub(super) async fn propose_plain(&mut self, open: Option<Request<C>>, stamps: Stamps) -> Result<(), Stop> {
        let calls = usize::from(open.is_some());
        let work = Work {
            requests: Vec::from_iter(open),
            first_tries: &FirstTries::new(),
            user_calls: &UserCalls::new(),
            is_timed: false,
            trial_state: None,
            draw: &mut None,
            accepts: &mut |_, _| true,
        };
        // The batch has no calls, so no method runs.
        let decided = self.decide(work, stamps).pay(|_, _| Receipt::of_operator())?;
        let Tried::Batch(Some(batch)) = decided.tried else { return Ok(()) };
        self.submit(batch, calls, decided.times.took).await
    }

    /// Returns the session that numbers the leader's own calls, and opens one if there is none or the last has expired.
    pub(super) async fn own_session(&mut self, stamps: Stamps) -> Result<Option<(SessionId, SessionKey)>, Stop> {
        if self.open_own_session().is_none() {
            let me = self.proposer.node.me();
            let (_, random) = self.proposer.node.next_batch();
            let id = SessionId { node: me.name.clone(), incarnation: me.incarnation, number: random | OWN_SESSION };
            self.own_session = Some(id.clone());
            self.propose_plain(Some(Request::Open { id, as_of: stamps.elapsed }), stamps).await?;
        }
        Ok(self.open_own_session().map(|(id, key)| (id.clone(), key)))
    }

    fn open_own_session(&self) -> Option<(&SessionId, SessionKey)> {
        let id = self.own_session.as_ref()?;
        Some((id, self.store().sessions().key(id)?))
    }

    /// Proposes a batch of transitions. `done` is notified once it is applied. The outer error stops the node.
    pub(super) async fn propose_transitions(
        &mut self,
        transitions: &[(RoomName, Transition)],
        charge: impl FnOnce() -> Receipt,
        done: Option<oneshot::Sender<()>>,
    ) -> Result<Result<(), TransitionError>, Stop> {
        let Some((_, session)) = self.own_session(self.stamps()).await? else {
            return Ok(Err(TransitionError::NoSession));
        };
        let proposer = self.proposer;
        let container = self.store().container().clone();
        let (counter, seed) = proposer.node.next_batch();
        let stamps = self.stamps();
        self.attach(Mark::default());
        let build = || self.fork.transitions((counter, stamps, seed), session, transitions);
        match proposer.deciding.run(&*container, build).pay(|_, _| charge()) {
            Ok(batch) => self.hand_in(batch, 0, notify_if_applied(done)).await.map(Ok),
            Err(halt) => Ok(Err(TransitionError::Container(halt))),
        }
    }

    /// Proposes a batch of `calls` calls to Raft. `over` is called with the proposal's result.
    pub(super) async fn hand_in(
        &mut self,
        batch: Batch<C>,
        calls: usize,
        over: impl FnOnce(Proposed) + Send + 'static,
    ) -> Result<(), Stop> {
        let meters = self.proposer.meters.clone();
        let bytes = Bytes::from(batch.encode()?);
        self.note_changes(&batch);
        // The replica can take the state that the fork has made, instead of reducing the actions again. It must have that
        // state before the batch can be committed.
        if let Some(state) = self.fork.made() {
            self.local.expect(Precomputed { batch: batch.header.id, state, resets: self.resets });
        }
        let proposal = Proposal::with_decoded(bytes, Arc::new(batch));
        let created_at = Instant::now();
        let (queued, proposed) = self.log.propose(self.fork.term(), proposal);
        // Waiting for the engine to queue each batch keeps the batches in order.
        let queued = queued.await;
        meters.in_flight.store(self.in_flight.len() + 1, Ordering::Relaxed);
        self.handed_in += 1;
        self.flights.push_back(BatchInFlight { calls, begun: created_at });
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

    /// Tells the lookups which rooms a batch has changed. The fork has applied that batch last.
    fn note_changes(&self, batch: &Batch<C>) {
        let Some(tables) = &self.tables else { return };
        let Some(rooms) = self.store().container().rooms() else { return };
        let actions = batch.records.iter().filter_map(|record| match record {
            Record::Call { verdict: Verdict::Action(action), .. } if !only_moves(rooms, &**action) => Some(&**action),
            _ => None,
        });
        tables.note_batch(self.store().index(), actions.flat_map(|action| changed_rooms(rooms, action)));
    }

    /// Records that `in_flight` has yielded the result of its oldest batch, and returns how long that batch took.
    pub(super) fn end_flight(&mut self) -> Duration {
        let flight = self.flights.pop_front().expect("each batch in flight has an entry");
        assert_eq!(self.flights.len(), self.in_flight.len(), "each batch in flight has one entry");
        self.proposer.meters.in_flight.store(self.in_flight.len(), Ordering::Relaxed);
        let took = flight.begun.elapsed();
        self.commit_time = (self.commit_time * 7 + took) / 8;
        self.quiet_since = Instant::now();
        took
    }

    pub(super) fn calls_in_flight(&self) -> usize {
        self.flights.iter().map(|flight| flight.calls).sum()
    }

    /// Returns whether the recent commits were quick, and the oldest batch in flight still may be.
    pub(super) fn are_commits_quick(&self) -> bool {
        let is_overdue = |flight: &BatchInFlight| flight.begun.elapsed() >= QUICK_COMMIT;
        self.commit_time < QUICK_COMMIT && !self.flights.front().is_some_and(is_overdue)
    }

    /// Adapts the batch size limit to the time that the last batch took.
    pub(super) fn adapt_batch_size(&mut self, calls: usize, took: Duration) {
        let bound = self.proposer.node.options.timing.heartbeat / 4;
        // The limit falls at once to what would have fitted, and doubles only when a batch has reached it.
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
        let Some(session) = self.store().sessions().get(key) else { return };
        let calls = NamedCalls { session: session.id().clone(), numbers };
        if calls.session.node == self.proposer.node.me().name {
            self.calls.postponed(&calls);
        } else {
            self.proposer.node.post(&calls.session.node, kind::POSTPONED, calls.encode());
        }
    }

    /// Notifies a session's node of the calls that need the held `room`.
    pub(super) fn notify_held(&self, key: SessionKey, numbers: Vec<CallNumber>, room: RoomName) {
        let store = self.store();
        let Some((session, hold)) = store.sessions().get(key).zip(store.holds().of_room(&room)) else { return };
        let notice = HeldNotice { calls: NamedCalls { session: session.id().clone(), numbers }, room, hold: hold.id() };
        if session.id().node == self.proposer.node.me().name {
            self.calls.held(&notice);
        } else {
            self.proposer.node.post(&session.id().node, kind::HELD, notice.encode());
        }
    }

    /// Asks the node that owns `session` to resend its calls from number `next`.
    pub(super) fn ask_to_resend(&self, session: &SessionId, next: CallNumber) {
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

fn notify_if_applied(done: Option<oneshot::Sender<()>>) -> impl FnOnce(Proposed) + Send + 'static {
    move |proposed| {
        if let Some(done) = done.filter(|_| proposed == Proposed::Applied) {
            // The requesting task may have timed out.
            let _ = done.send(());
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
