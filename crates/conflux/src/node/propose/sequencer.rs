//! The sequencer, the only proposer in a term. It collects calls from all nodes, runs their methods on a *fork* (a
//! working copy of the state, ahead of the commit), and proposes the results to Raft in batches.
//!
//! Its state is disposable, because each node keeps its own calls until the log has their outcomes. If a batch fails,
//! the sequencer discards the fork and asks all nodes to resend.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::payload::decode_foreign;
use conflux_core::{BatchId, CallNumber, Container, Index, Request, SessionId, SessionKey, Stamps};
use futures_util::future::OptionFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;

use crate::calls::call_queue::AnyCalls;
use crate::calls::call_queue::CallQueue;
use crate::message::{Calls, DecidedCalls, Message, Source};
use crate::node::mailbox::marks::{Mark, WantedMark};
use crate::node::mailbox::{ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::Proposer;
use crate::node::propose::intake::Selected;
use crate::node::propose::leadership::{BATCH_CALLS_MAX, Leadership, QUICK_COMMIT};
use crate::node::propose::sweep::Scanned;
use crate::node::propose::term::{Term, WAITING_MAX, now_of};
use crate::node::propose::timer_budget::TICK;
use crate::node::scheduler::READ_GRACE;
use crate::raft::{Proposed, View, Watcher};
use crate::replica::fit::needs_parts_level;
use crate::replica::local::Local;
use crate::stop::Stop;
use crate::wire::kind;

/// The replicas compare their state digests once all members have had the last batch for this long.
const IDLE_MIN: Duration = Duration::from_secs(2);
/// After this much idle time, the replicas compare their state digests even if a member is missing or behind.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Without other calls, the leader's own calls that become due within this time share a batch.
const OWN_CALLS_PAUSE: Duration = Duration::from_millis(1);

/// Maximum number of batches in flight.
const IN_FLIGHT_MAX: usize = 4;
/// While batches are in flight, the next one waits until it has `1 / WORTH_WHILE` as many calls as they do, or until
/// one of them completes. This avoids small batches, which cost nearly as much as large ones.
const WORTH_WHILE: usize = 4;

/// After a batch with calls from this many users, the next one waits `GATHER_COMMITS` times the average commit time,
/// but at most `GATHER_MAX`, or until it has `GATHERED_CALLS` calls. Users call independently of each other, so their
/// calls would otherwise be spread over many small batches.
const BUSY_USERS: usize = 8;
const GATHER_COMMITS: u32 = 3;
const GATHER_MAX: Duration = Duration::from_millis(5);
const GATHERED_CALLS: usize = 64;

/// How to continue after the leader discards its working copy of the state.
enum End {
    /// Take a new working copy, if this node still leads.
    Again,
    /// The node is stopping.
    Over,
}

pub(crate) struct Sequencer<C: Container> {
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) local: Arc<Local<C>>,
    pub(crate) calls: Arc<CallQueue<C>>,
}

impl<C: Container> Sequencer<C> {
    /// The task that proposes batches while this node leads. Fails if the node must stop.
    pub(crate) async fn propose_batches(self) -> Result<(), Stop> {
        let mut watcher = self.proposer.node.engine.watch();
        let mut was_damaged = false;
        let mut led: Option<(u64, Term<C>)> = None;
        loop {
            let _ = watcher.view();
            let leading = self.proposer.node.engine.leading();
            if let Some(ended) =
                led.take_if(|(term, _)| Some(*term) != leading || self.proposer.node.engine.is_diverged())
            {
                // Freeing a backlog of effects takes long.
                self.proposer.planning.run(true, || drop(ended));
            }
            let Some(term) = leading else {
                self.proposer.waking_notice.set(None);
                self.proposer.is_wake_failing.store(false, Ordering::Relaxed);
                self.proposer.is_presence_failing.store(false, Ordering::Relaxed);
                if watcher.changed().await.is_err() {
                    return Ok(());
                }
                continue;
            };
            if self.proposer.node.engine.is_diverged() {
                // No call may be decided on a diverged state. The node transfers leadership and waits for a replacement
                // state.
                let mut diverged = self.proposer.node.engine.watch_diverged();
                tokio::select! {
                    biased;
                    _ = diverged.find(|diverged| (!diverged).then_some(())) => {}
                    changed = watcher.changed() => if changed.is_err() { return Ok(()) },
                }
                continue;
            }
            let ended = self.lead(term, &mut watcher, &mut was_damaged, &mut led).await;
            // Resend this leadership's unfinished calls to the next leader.
            self.calls.rewind(None, None);
            if matches!(ended?, End::Over) {
                return Ok(());
            }
        }
    }

    /// Decides calls on one working copy of the state, until that copy must be discarded. `was_damaged` tracks whether
    /// a failed call left the last copy unusable.
    async fn lead(
        &self,
        term: u64,
        watcher: &mut Watcher,
        was_damaged: &mut bool,
        led: &mut Option<(u64, Term<C>)>,
    ) -> Result<End, Stop> {
        let heartbeat = self.proposer.node.options.timing.heartbeat;
        let fork_point = tokio::select! {
            biased;
            point = self.proposer.node.engine.fork_point(term) => point,
            changed = watcher.changed() => return Ok(if changed.is_err() { End::Over } else { End::Again }),
        };
        if fork_point.is_err() {
            // There is no quorum, or this node no longer leads. Retry after a change or a heartbeat.
            let changed = tokio::time::timeout(heartbeat, watcher.changed()).await;
            return Ok(if matches!(changed, Ok(Err(_))) { End::Over } else { End::Again });
        }
        let is_first = self.local.store().head() == BatchId::ROOT;
        let needs_level = || needs_parts_level(&self.local.store().container().runtime().newer_features());
        let first_level = if is_first { self.proposer.upgrades.first_level(needs_level).await } else { 0 };
        if self.proposer.node.engine.leading() != Some(term) {
            return Ok(End::Again);
        }
        self.proposer.meters.forks.fetch_add(1, Ordering::Relaxed);
        self.proposer.meters.in_flight.store(0, Ordering::Relaxed);
        let (_, lasting) = led.get_or_insert_with(|| (term, Term::new(&self.proposer)));
        let mut leadership = Leadership::new(&self.proposer, &self.local, &self.calls, term, self.compare_after());
        lasting.begin(&leadership);
        leadership.first_level = first_level;
        if *was_damaged {
            leadership.fork.find_out();
        }
        self.proposer.mailbox.inbound.clear();
        self.calls.rewind(None, None);
        self.proposer.node.broadcast(kind::LEADING, Bytes::new());
        let mut serving = Serving {
            proposer: &self.proposer,
            leadership,
            term: lasting,
            voided: 0,
            are_remote_first: false,
            parked: false,
        };
        let ended = serving.serve(watcher).await;
        self.local.expect_nothing();
        serving.term.end(&serving.leadership);
        *was_damaged = serving.leadership.fork.is_damaged();
        ended
    }

    /// Returns the number of actions until the replicas next compare their state digests. It counts from the last
    /// comparison under any leader, so that frequent leader changes cannot prevent comparisons.
    fn compare_after(&self) -> u64 {
        let compared = self.proposer.divergence.comparison.lock().last.unwrap_or_default();
        self.proposer
            .node
            .options
            .digest_every
            .saturating_sub(self.local.published.index().0.saturating_sub(compared.0))
    }
}

/// The sequencer while it has a working copy of the state.
struct Serving<'a, C: Container> {
    proposer: &'a Proposer,
    leadership: Leadership<'a, C>,
    term: &'a mut Term<C>,
    /// The number of calls that the last batch only logged as void.
    voided: usize,
    /// Whether other nodes' calls go before this node's in the next batch. They alternate while not all calls fit.
    are_remote_first: bool,
    /// Whether this node's own calls were set aside because the session that numbers them could not be opened yet.
    parked: bool,
}

impl<C: Container> Serving<'_, C> {
    async fn serve(&mut self, watcher: &mut Watcher) -> Result<End, Stop> {
        let heartbeat = self.proposer.node.options.timing.heartbeat;
        let tick = Duration::from_secs(1);
        let mut diverged = self.proposer.node.engine.watch_diverged();
        // Set when a batch failed or was an upgrade. The loop then drains the batches in flight, so that the next fork
        // includes all that were applied.
        let mut has_failed = false;
        let mut own_calls_at = Instant::now();
        let mut gather_until = Instant::now();
        if self.leadership.fork.store().settled_files().is_pending() {
            self.leadership.mark(Mark::default(), None).await?;
        }
        loop {
            if *diverged.borrow_and_update() {
                return Ok(End::Again);
            }
            if self.leadership.follow_flushes() {
                self.term.scheduler.paused_until = None;
            }
            if !has_failed
                && !self.leadership.fork.is_damaged()
                && let Some(ready) = self.next_upgrade().await?
            {
                has_failed |= self.upgrade(ready).await?;
            }
            while !has_failed
                && !self.leadership.fork.is_damaged()
                && let Some(WantedMark { mark, done, .. }) =
                    self.proposer.mailbox.marks.take(self.leadership.fork.term())
            {
                self.leadership.mark(mark, done).await?;
            }
            let mut idle = false;
            let mut held = None;
            while self.leadership.in_flight.len() < IN_FLIGHT_MAX && !has_failed && !self.leadership.fork.is_damaged() {
                // A busy leader may always have another event first.
                while let Some(Some(read)) = self.term.sleep.reads.next().now_or_never() {
                    self.term.sleep.end_read(read, &mut self.term.scheduler.rooms, now_of(&self.leadership));
                }
                held = self.time_to_wait(gather_until);
                let selected = if held.is_some() { None } else { Some(self.gather().await?) };
                let Some((selected, is_full)) = selected.filter(|(selected, _)| !selected.requests.is_empty()) else {
                    idle = true;
                    break;
                };
                gather_until = Instant::now() + self.time_to_gather();
                self.voided = selected.voided;
                self.are_remote_first ^= self.term.propose(&mut self.leadership, selected).await? || is_full;
                self.term.intake.end_batch();
            }
            if (has_failed || self.leadership.fork.is_damaged()) && self.leadership.in_flight.is_empty() {
                return Ok(End::Again);
            }
            if !has_failed && !self.leadership.fork.is_damaged() {
                self.term.work_in_background(&self.leadership);
                // The sleep below restarts at every event, so it cannot be the only way to make these calls.
                if idle
                    && self.term.until_due(&self.leadership) == Some(Duration::ZERO)
                    && Instant::now() >= own_calls_at
                {
                    self.term.propose(&mut self.leadership, Selected::of(Vec::new())).await?;
                    own_calls_at = Instant::now() + OWN_CALLS_PAUSE;
                    continue;
                }
            }
            let tick = if idle && self.term.report_idle(&mut self.leadership) { OWN_CALLS_PAUSE } else { tick };
            let until_due =
                self.term.until_due(&self.leadership).map_or(tick, |until| until.clamp(OWN_CALLS_PAUSE, tick));
            // Calls that wait on the leader may be due at any time.
            let held = held.or((!self.term.intake.requests.is_empty()).then_some(READ_GRACE));
            let pause = held.map_or(if self.parked { heartbeat } else { until_due }, |held| held.min(until_due));
            tokio::select! {
                biased;
                Some(proposed) = self.leadership.in_flight.next(), if !self.leadership.in_flight.is_empty() => {
                    self.proposer.meters.in_flight.store(self.leadership.in_flight.len(), Ordering::Relaxed);
                    if let Some((_, created_at)) = self.leadership.flights.pop_front() {
                        self.leadership.commit_time = (self.leadership.commit_time * 7 + created_at.elapsed()) / 8;
                        self.term.scheduler.observe_commit(created_at.elapsed());
                    }
                    self.leadership.quiet_since = Instant::now();
                    has_failed |= proposed != Proposed::Applied;
                    self.leadership.applied += u64::from(!has_failed);
                    self.unpark();
                }
                changed = watcher.changed() => {
                    if changed.is_err() {
                        return Ok(End::Over);
                    }
                    let _ = watcher.view();
                    if self.proposer.node.engine.leading() != Some(self.leadership.fork.term()) {
                        return Ok(End::Again);
                    }
                }
                _ = diverged.changed() => {}
                Some(step) = OptionFuture::from(self.term.sleep.step.as_mut()) => {
                    self.term.sleep.end_step(step, &mut self.term.scheduler.rooms, self.proposer.node.now());
                }
                Some(read) = self.term.sleep.reads.next(), if !self.term.sleep.reads.is_empty() => {
                    self.term.sleep.end_read(read, &mut self.term.scheduler.rooms, now_of(&self.leadership));
                }
                () = self.proposer.node.wake.notified(), if idle => {}
                () = tokio::time::sleep(pause), if idle => {
                    self.unpark();
                    // Even without calls, expiry or a state comparison may be due.
                    let Stamps { elapsed, .. } = self.leadership.stamps();
                    self.compare_if_idle(elapsed);
                    if self.leadership.fork.is_due(elapsed) || self.proposer.divergence.comparison.is_wanted() || self.term.until_due(&self.leadership) == Some(Duration::ZERO) {
                        self.term.propose(&mut self.leadership, Selected::of(Vec::new())).await?;
                    } else if (self.term.planner.awaits_elapsed() || self.term.sleep.awaits_elapsed(self.leadership.fork.store())) && elapsed.saturating_sub(self.leadership.fork.store().stamps().elapsed) >= TICK {
                        self.leadership.mark(Mark::default(), None).await?;
                    }
                }
            }
        }
    }

    /// Has the replicas compare their state digests if the cluster has gone idle with actions not yet compared.
    /// Otherwise a quiet cluster could stay diverged for days.
    ///
    /// It waits for members that are catching up or sending something large, as one more batch would slow them down.
    fn compare_if_idle(&mut self, elapsed: Duration) {
        let proposer = self.proposer;
        let store = self.leadership.fork.store();
        if proposer.divergence.comparison.lock().last.unwrap_or_default() >= store.index() {
            return;
        }
        let View { voters, learners, .. } = proposer.node.engine.view();
        let is_quiet = |member| {
            let progress = proposer.node.engine.progress(member);
            progress.is_some_and(|it| it.caught_up && it.silent.is_some_and(|silent| silent < IDLE_MIN / 2))
        };
        if !self.leadership.flights.is_empty()
            || !voters.iter().chain(&learners).filter(|member| *member != proposer.node.me()).all(is_quiet)
        {
            self.leadership.quiet_since = Instant::now();
        }
        let idle = elapsed.saturating_sub(store.stamps().elapsed);
        if voters.len() > 1 && (self.leadership.quiet_since.elapsed() >= IDLE_MIN || idle >= IDLE_MAX) {
            proposer.divergence.comparison.want();
        }
    }

    /// Returns how long the batch after the current one may gather calls.
    fn time_to_gather(&self) -> Duration {
        let time = (self.leadership.commit_time * GATHER_COMMITS).min(GATHER_MAX);
        // Each user counts once. A few users with many calls may make no more until those are answered.
        let mut seen = BTreeSet::new();
        let callers = self.term.intake.user_calls.values().filter_map(|user| user.requester.caller());
        let mut users = callers.filter(|caller| seen.insert(caller.id()));
        // Timers are too coarse for a shorter wait.
        if time >= QUICK_COMMIT && users.nth(BUSY_USERS - 1).is_some() { time } else { Duration::ZERO }
    }

    /// Returns how long to wait for more calls, or `None` if enough are waiting to justify a batch.
    fn time_to_wait(&self, gather_until: Instant) -> Option<Duration> {
        let left = gather_until.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            let (remote, ..) = self.proposer.mailbox.inbound.metrics();
            return (!self.leadership.calls.has(GATHERED_CALLS.saturating_sub(remote))).then_some(left);
        }
        let in_flight: usize = self.leadership.flights.iter().map(|(calls, _)| calls).sum();
        let is_quick = self.leadership.commit_time < QUICK_COMMIT
            && self.leadership.flights.front().is_none_or(|(_, created_at)| created_at.elapsed() < QUICK_COMMIT);
        let least = if is_quick { in_flight / WORTH_WHILE } else { 0 };
        let least = least.saturating_sub(self.term.intake.requests.len());
        (!self.leadership.calls.has(least) && !self.proposer.mailbox.inbound.has_any()).then_some(QUICK_COMMIT)
    }

    /// Retries this node's calls that were set aside because the cluster could not yet start tracking their numbers
    /// (open their session). That may succeed now that the state has advanced.
    fn unpark(&mut self) {
        if std::mem::take(&mut self.parked) {
            self.leadership.calls.rewind(None, None);
        }
    }

    /// Collects calls and membership changes, from this node and from others, and selects those for the next batch. Also
    /// returns whether further calls may wait. If a sender starts a new session (a numbered sequence of calls), a separate
    /// batch records that first.
    async fn gather(&mut self) -> Result<(Selected<C>, bool), Stop> {
        let intake = &mut self.term.intake;
        // Calls that are only logged as void take no time, and hide those behind them.
        let most =
            if self.voided > 0 || intake.has_waited() { BATCH_CALLS_MAX } else { self.leadership.batch_calls_max };
        let most = if intake.has_more { 0 } else { (intake.requests.len() + most).min(WAITING_MAX) };
        let changes = self.proposer.mailbox.inbound.take_changes();
        if !changes.is_empty() {
            let voters: BTreeSet<_> =
                self.proposer.node.engine.view().voters.into_iter().map(|voter| voter.name).collect();
            intake
                .requests
                .extend(changes.into_iter().map(|change| Request::Roster { change, voters: voters.clone() }));
        }
        if self.are_remote_first {
            self.gather_remote(most).await?;
            self.gather_local(most).await?;
        } else {
            self.gather_local(most).await?;
            self.gather_remote(most).await?;
        }
        let is_full = most > 0 && self.term.intake.requests.len() >= most;
        if self.leadership.fork.is_damaged() {
            return Ok((Selected::of(Vec::new()), false));
        }
        let selected = self.term.select(&self.leadership);
        if selected.requests.is_empty() {
            self.term.intake.end_batch();
        }
        Ok((selected, is_full))
    }

    /// Takes this node's calls, until `most` calls wait.
    async fn gather_local(&mut self, most: usize) -> Result<(), Stop> {
        let waiting = self.term.intake.requests.len();
        if self.term.intake.has_waited() && waiting >= most {
            return Ok(());
        }
        // Read the time before taking calls. If the store advanced in between, the session could have opened and
        // expired.
        let as_of = self.leadership.local.published.news_now().elapsed;
        let most = most.saturating_sub(waiting).max(1);
        let Some(calls) = self.leadership.calls.take_local(most, as_of, self.proposer.node.cluster()) else {
            return Ok(());
        };
        match self.session(&calls.session, calls.open).await? {
            Some(key) => {
                if let Some(next) = self.next_of(key, &calls) {
                    self.term.intake.add(key, next, calls, Some);
                }
            }
            None => self.parked = true,
        }
        Ok(())
    }

    /// Takes other nodes' calls, until `most` calls wait.
    async fn gather_remote(&mut self, most: usize) -> Result<(), Stop> {
        while self.term.intake.requests.len() < most {
            let Some((calls, bytes)) = self.proposer.mailbox.inbound.pop() else { break };
            if let Some(key) = self.session(&calls.session, calls.open).await?
                && let Some(rest) = self.receive(key, calls, most)
            {
                self.proposer.mailbox.inbound.put_back(rest, bytes);
            }
        }
        Ok(())
    }

    /// Returns the key of the session that numbers a node's calls. If the session is not open and the sender asked to
    /// open it by giving `as_of`, proposes that first.
    async fn session(&mut self, id: &SessionId, as_of: Option<Duration>) -> Result<Option<SessionKey>, Stop> {
        if self.leadership.fork.store().sessions().key(id).is_none()
            && let Some(as_of) = as_of
        {
            let open = Selected::of(vec![Request::Open { id: id.clone(), as_of }]);
            self.term.propose(&mut self.leadership, open).await?;
        }
        Ok(self.leadership.fork.store().sessions().key(id))
    }

    /// Returns the number of the next call to decide from the sender of `calls`. If `calls` starts after a gap in the
    /// numbers, asks the sender to resend and returns `None`.
    fn next_of<M>(&self, key: SessionKey, calls: &Calls<M>) -> Option<CallNumber> {
        let next = self.leadership.fork.next(key)?;
        let next = self.term.intake.next_of(key).unwrap_or(next);
        if calls.first > next {
            self.leadership.expect(&calls.session, next);
            return None;
        }
        Some(next)
    }

    /// Takes remote calls until `most` calls wait, and returns the others.
    fn receive(&mut self, key: SessionKey, mut calls: Calls, most: usize) -> Option<Calls> {
        let next = self.next_of(key, &calls)?;
        if calls.first < next {
            self.notify_decided(key, &calls);
        }
        let free = most.saturating_sub(self.term.intake.requests.len());
        let end = CallNumber(next.0 + free as u64);
        let fit = (end.0 - calls.first.0) as usize;
        let rest = (calls.calls.len() > fit).then(|| {
            let session = calls.session.clone();
            let open = calls.open;
            let floor = calls.floor;
            Calls { session, open, floor, first: end, calls: calls.calls.split_off(fit) }
        });
        self.term.intake.add(key, next, calls, |method| decode_foreign(&method).ok());
        rest
    }

    /// Advances the work on sleeping rooms. Returns an upgrade that needs no more of it.
    async fn next_upgrade(&mut self) -> Result<Option<ReadyUpgrade>, Stop> {
        // A busy leader may always have another event first.
        let proposer = self.proposer;
        let store = self.leadership.store();
        let Term { sleep, scheduler, .. } = &mut *self.term;
        if let Some(step) = sleep.step.as_mut().and_then(FutureExt::now_or_never) {
            sleep.end_step(step, &mut scheduler.rooms, proposer.node.now());
        }
        let admit = |ready| proposer.deciding.run(true, || sleep.admit_upgrade(ready, store));
        let admitted = proposer.mailbox.take_upgrade().and_then(admit).map(Scanned::Upgrade);
        match admitted.or_else(|| sleep.scan(&proposer.node, store, &scheduler.rooms)) {
            Some(Scanned::Upgrade(ready)) => Ok(Some(ready)),
            Some(Scanned::Swept(mark)) => self.leadership.mark(mark, None).await.map(|()| None),
            None => Ok(None),
        }
    }

    /// Builds and submits the batch of an upgrade. Returns whether a batch was submitted.
    async fn upgrade(&mut self, ready: ReadyUpgrade) -> Result<bool, Stop> {
        let ReadyUpgrade { term, from, since, upgrade, is_careful, mark, answer } = ready;
        let store = self.leadership.fork.store();
        let running = Source { version: store.container().version(), code: store.code() };
        let is_later = store.editions().last().is_some_and(|edition| edition.index > since);
        if running != from || is_later || term != self.leadership.fork.term() || answer.is_closed() {
            // Dropping `answer` makes the requester check the running edition again.
            return Ok(false);
        }
        let proposer = self.proposer;
        let stamps = self.leadership.stamps();
        let (counter, seed) = proposer.node.next_batch();
        self.leadership.attach(mark);
        let container = self.leadership.fork.store().container().clone();
        let begun = Instant::now();
        let built = proposer.deciding.run_of(&container, || match is_careful {
            true => self.leadership.fork.upgrade_safely(counter, stamps, seed, upgrade),
            false => self.leadership.fork.upgrade(counter, stamps, seed, upgrade),
        });
        match built {
            Ok(batch) => {
                tracing::info!(
                    "{} is upgrading the cluster to another version of the code; loading the state took {:?}",
                    proposer.node.me().name,
                    begun.elapsed()
                );
                let notify = move |proposed| {
                    if proposed == Proposed::Applied {
                        let _ = answer.send(UpgradeAnswer::Applied);
                    }
                };
                self.term.planner.forget_backoffs();
                proposer.waking_notice.set(None);
                // Compare the converted states at once.
                proposer.divergence.comparison.want();
                self.leadership.hand_in(batch, 0, notify).await.map(|()| true)
            }
            Err(failure) => {
                let _ = answer.send(UpgradeAnswer::Refused(failure.to_string()));
                Ok(false)
            }
        }
    }

    /// Tells a node that resent `calls` which of them are already committed. It cannot see that while its own log is
    /// behind.
    fn notify_decided(&self, key: SessionKey, calls: &Calls) {
        let places: Vec<Option<Index>> = {
            let store = self.leadership.local.store();
            let Some(session) = store.sessions().get(key) else { return };
            let outcomes = session.decided_from(calls.first).take(calls.calls.len());
            // An erased outcome has lost its index.
            outcomes.map_while(|outcome| (!outcome.is_forgotten()).then(|| outcome.index())).collect()
        };
        if !places.is_empty() {
            let decided = DecidedCalls { session: calls.session.clone(), first: calls.first, places };
            self.proposer.node.post(&calls.session.node, kind::DECIDED, decided.encode());
        }
    }
}
