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
use crate::message::{Calls, DecidedCalls, Message, SentCall, Source};
use crate::node::mailbox::marks::{Mark, WantedMark};
use crate::node::mailbox::{ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::Proposer;
use crate::node::propose::leadership::{Leadership, QUICK_COMMIT, TermState};
use crate::node::propose::planner::Planner;
use crate::node::propose::screen::Screen;
use crate::node::propose::shares::Shares;
use crate::node::propose::sleep::Sleep;
use crate::node::propose::timer_budget::TICK;
use crate::raft::{Proposed, View, Watcher};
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

/// The number of a term as the leader, and the state that lasts for all of it.
type Term<C> = (u64, TermState<C>);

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
        let mut led: Option<Term<C>> = None;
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
        led: &mut Option<Term<C>>,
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
        let starts_at_highest_level = is_first && self.proposer.upgrades.may_start_at_highest_level().await;
        if self.proposer.node.engine.leading() != Some(term) {
            return Ok(End::Again);
        }
        self.proposer.meters.forks.fetch_add(1, Ordering::Relaxed);
        self.proposer.meters.in_flight.store(0, Ordering::Relaxed);
        let Proposer { node, effects, attendance, .. } = &*self.proposer;
        let (_, lasting) = led.get_or_insert_with(|| {
            let planner = Planner::new(effects.clone(), attendance.clone(), node.published.news_now().generation);
            (term, (planner, Screen::new(&node.options), Shares::default(), Sleep::new(&node.options.settings)))
        });
        let mut leadership =
            Leadership::new(&self.proposer, &self.local, &self.calls, term, self.compare_after(), lasting);
        leadership.starts_at_highest_level = starts_at_highest_level;
        if *was_damaged {
            leadership.fork.find_out();
        }
        self.proposer.mailbox.inbound.clear();
        self.calls.rewind(None, None);
        self.proposer.node.broadcast(kind::LEADING, Bytes::new());
        let ended = leadership.serve(watcher).await;
        self.local.expect_nothing();
        leadership.sleep.restart(leadership.applied == leadership.handed_in);
        *was_damaged = leadership.fork.is_damaged();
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

impl<C: Container> Leadership<'_, C> {
    async fn serve(&mut self, watcher: &mut Watcher) -> Result<End, Stop> {
        let (heartbeat, tick) = (self.proposer.node.options.timing.heartbeat, Duration::from_secs(1));
        let mut diverged = self.proposer.node.engine.watch_diverged();
        // Set when a batch failed or was an upgrade. The loop then drains the batches in flight, so that the next fork
        // includes all that were applied.
        let mut has_failed = false;
        let (mut own_calls_at, mut gather_until) = (Instant::now(), Instant::now());
        if self.fork.store().settled_files().is_pending() {
            self.mark(Mark::default(), None).await?;
        }
        loop {
            if *diverged.borrow_and_update() {
                return Ok(End::Again);
            }
            self.follow_flushes();
            if !has_failed
                && !self.fork.is_damaged()
                && let Some(ready) = self.next_upgrade().await?
            {
                has_failed |= self.upgrade(ready).await?;
            }
            while !has_failed
                && !self.fork.is_damaged()
                && let Some(WantedMark { mark, done, .. }) = self.proposer.mailbox.marks.take(self.fork.term())
            {
                self.mark(mark, done).await?;
            }
            let (mut idle, mut held) = (false, None);
            while self.in_flight.len() < IN_FLIGHT_MAX && !has_failed && !self.fork.is_damaged() {
                held = self.sleep.pause(self.proposer.node.now()).or_else(|| self.time_to_wait(gather_until));
                let requests = if held.is_some() { Vec::new() } else { self.gather().await? };
                if requests.is_empty() {
                    idle = true;
                    break;
                }
                gather_until = Instant::now() + self.time_to_gather();
                self.propose(requests).await?;
                self.first_tries.clear();
            }
            if (has_failed || self.fork.is_damaged()) && self.in_flight.is_empty() {
                return Ok(End::Again);
            }
            if !has_failed && !self.fork.is_damaged() {
                self.work_in_background();
                // The sleep below restarts at every event, so it cannot be the only way to make these calls.
                if idle && self.until_due() == Some(Duration::ZERO) && Instant::now() >= own_calls_at {
                    self.propose(Vec::new()).await?;
                    own_calls_at = Instant::now() + OWN_CALLS_PAUSE;
                    continue;
                }
            }
            let tick = if idle && self.report_idle() { OWN_CALLS_PAUSE } else { tick };
            let until_due = self.until_due().map_or(tick, |until| until.clamp(OWN_CALLS_PAUSE, tick));
            let pause = held.map_or(if self.parked { heartbeat } else { until_due }, |held| held.min(until_due));
            tokio::select! {
                biased;
                Some(proposed) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.proposer.meters.in_flight.store(self.in_flight.len(), Ordering::Relaxed);
                    if let Some((_, created_at)) = self.flights.pop_front() {
                        self.commit_time = (self.commit_time * 7 + created_at.elapsed()) / 8;
                        self.shares.observe_commit(created_at.elapsed());
                    }
                    self.quiet_since = Instant::now();
                    has_failed |= proposed != Proposed::Applied;
                    self.applied += u64::from(!has_failed);
                    self.unpark();
                }
                changed = watcher.changed() => {
                    if changed.is_err() {
                        return Ok(End::Over);
                    }
                    let _ = watcher.view();
                    if self.proposer.node.engine.leading() != Some(self.fork.term()) {
                        return Ok(End::Again);
                    }
                }
                _ = diverged.changed() => {}
                Some(step) = OptionFuture::from(self.step.as_mut()) => self.end_step(step),
                () = self.proposer.node.wake.notified(), if idle => {}
                () = tokio::time::sleep(pause), if idle => {
                    self.unpark();
                    // Even without calls, expiry or a state comparison may be due.
                    let Stamps { elapsed, .. } = self.stamps();
                    self.compare_if_idle(elapsed);
                    if self.fork.is_due(elapsed) || self.proposer.divergence.comparison.is_wanted() || self.until_due() == Some(Duration::ZERO) {
                        self.propose(Vec::new()).await?;
                    } else if (self.planner.awaits_elapsed() || self.sleep.awaits_elapsed(self.fork.store())) && elapsed.saturating_sub(self.fork.store().stamps().elapsed) >= TICK {
                        self.mark(Mark::default(), None).await?;
                    }
                }
            }
        }
    }

    /// Does a bounded part of the work that no call waits for.
    fn work_in_background(&mut self) {
        self.planner.ask_some();
        if self.screen.sizes.until_due(self.proposer.node.now()) == Some(Duration::ZERO) {
            self.screen.sizes.advance(self.fork.store());
        }
        self.look_ahead();
    }

    /// Has the replicas compare their state digests if the cluster has gone idle with actions not yet compared.
    /// Otherwise a quiet cluster could stay diverged for days.
    ///
    /// It waits for members that are catching up or sending something large, as one more batch would slow them down.
    fn compare_if_idle(&mut self, elapsed: Duration) {
        let (proposer, store) = (self.proposer, self.fork.store());
        if proposer.divergence.comparison.lock().last.unwrap_or_default() >= store.index() {
            return;
        }
        let View { voters, learners, .. } = proposer.node.engine.view();
        let is_quiet = |member| {
            let progress = proposer.node.engine.progress(member);
            progress.is_some_and(|it| it.caught_up && it.silent.is_some_and(|silent| silent < IDLE_MIN / 2))
        };
        if !self.flights.is_empty()
            || !voters.iter().chain(&learners).filter(|member| *member != proposer.node.me()).all(is_quiet)
        {
            self.quiet_since = Instant::now();
        }
        let idle = elapsed.saturating_sub(store.stamps().elapsed);
        if voters.len() > 1 && (self.quiet_since.elapsed() >= IDLE_MIN || idle >= IDLE_MAX) {
            proposer.divergence.comparison.want();
        }
    }

    /// Returns how long the batch after the current one may gather calls.
    fn time_to_gather(&self) -> Duration {
        let time = (self.commit_time * GATHER_COMMITS).min(GATHER_MAX);
        // Each user counts once. A few users with many calls may make no more until those are answered.
        let mut seen = BTreeSet::new();
        let callers = self.user_calls.values().filter_map(|user| user.requester.caller());
        let mut users = callers.filter(|caller| seen.insert(caller.id()));
        // Timers are too coarse for a shorter wait.
        if time >= QUICK_COMMIT && users.nth(BUSY_USERS - 1).is_some() { time } else { Duration::ZERO }
    }

    /// Returns how long to wait for more calls, or `None` if enough are waiting to justify a batch.
    fn time_to_wait(&self, gather_until: Instant) -> Option<Duration> {
        let left = gather_until.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            let (remote, ..) = self.proposer.mailbox.inbound.metrics();
            return (!self.calls.has(GATHERED_CALLS.saturating_sub(remote))).then_some(left);
        }
        let in_flight: usize = self.flights.iter().map(|(calls, _)| calls).sum();
        let is_quick = self.commit_time < QUICK_COMMIT
            && self.flights.front().is_none_or(|(_, created_at)| created_at.elapsed() < QUICK_COMMIT);
        let least = if is_quick { in_flight / WORTH_WHILE } else { 0 };
        (!self.calls.has(least) && !self.proposer.mailbox.inbound.has_any()).then_some(QUICK_COMMIT)
    }

    /// Retries this node's calls that were set aside because the cluster could not yet start tracking their numbers
    /// (open their session). That may succeed now that the state has advanced.
    fn unpark(&mut self) {
        if std::mem::take(&mut self.parked) {
            self.calls.rewind(None, None);
        }
    }

    /// Collects the calls and membership changes for the next batch, from this node and from others. If a sender starts
    /// a new session (a numbered sequence of calls), a separate batch records that first.
    async fn gather(&mut self) -> Result<Vec<Request<C>>, Stop> {
        let mut requests = Vec::new();
        self.user_calls.clear();
        let changes = self.proposer.mailbox.inbound.take_changes();
        if !changes.is_empty() {
            let voters: BTreeSet<_> =
                self.proposer.node.engine.view().voters.into_iter().map(|voter| voter.name).collect();
            requests.extend(changes.into_iter().map(|change| Request::Roster { change, voters: voters.clone() }));
        }
        if self.are_remote_first {
            self.gather_remote(&mut requests).await?;
            self.gather_local(&mut requests).await?;
        } else {
            self.gather_local(&mut requests).await?;
            self.gather_remote(&mut requests).await?;
        }
        Ok(requests)
    }

    async fn gather_local(&mut self, requests: &mut Vec<Request<C>>) -> Result<(), Stop> {
        // Read the time before taking calls. If the store advanced in between, the session could have opened and
        // expired.
        let as_of = self.local.published.news_now().elapsed;
        let most = self.gather_max().saturating_sub(requests.len()).max(1);
        let Some(calls) = self.calls.take_local(most, as_of, self.proposer.node.cluster()) else { return Ok(()) };
        match self.session(&calls.session, calls.open).await? {
            Some(key) => {
                if let Some(next) = self.next_of(key, &calls, requests) {
                    self.take(key, next, calls, requests, Some);
                }
            }
            None => self.parked = true,
        }
        Ok(())
    }

    async fn gather_remote(&mut self, requests: &mut Vec<Request<C>>) -> Result<(), Stop> {
        while requests.len() < self.gather_max() {
            let Some((calls, bytes)) = self.proposer.mailbox.inbound.pop() else { break };
            if let Some(key) = self.session(&calls.session, calls.open).await?
                && let Some(rest) = self.receive(key, calls, requests)
            {
                self.proposer.mailbox.inbound.put_back(rest, bytes);
            }
        }
        Ok(())
    }

    /// Returns the key of the session that numbers a node's calls. If the session is not open and the sender asked to
    /// open it by giving `as_of`, proposes that first.
    async fn session(&mut self, id: &SessionId, as_of: Option<Duration>) -> Result<Option<SessionKey>, Stop> {
        if self.fork.store().sessions().key(id).is_none()
            && let Some(as_of) = as_of
        {
            self.propose(vec![Request::Open { id: id.clone(), as_of }]).await?;
        }
        Ok(self.fork.store().sessions().key(id))
    }

    /// Returns the number of the next call to decide from the sender of `calls`. If `calls` starts after a gap in the
    /// numbers, asks the sender to resend and returns `None`.
    fn next_of<M>(&self, key: SessionKey, calls: &Calls<M>, requests: &[Request<C>]) -> Option<CallNumber> {
        let next = self.fork.next(key)?;
        // Calls of the same session may be in `requests` already.
        let next = requests.iter().rev().find_map(|request| number_in(request, key)).map_or(next, CallNumber::next);
        if calls.first > next {
            self.expect(&calls.session, next);
            return None;
        }
        Some(next)
    }

    /// Adds the calls from `next` on to `requests`. `read` returns `None` for a method that this node cannot decode.
    fn take<M>(
        &mut self,
        key: SessionKey,
        next: CallNumber,
        calls: Calls<M>,
        requests: &mut Vec<Request<C>>,
        read: impl Fn(M) -> Option<C::Method>,
    ) {
        let (session, floor) = (key, calls.floor);
        requests.reserve(calls.calls.len());
        let numbers = (calls.first.0..).map(CallNumber);
        for (number, call) in numbers.zip(calls.calls).filter(|(number, _)| *number >= next) {
            let call = match call {
                SentCall::Void => None,
                SentCall::Run { method, chosen, first_try, predict, user } => {
                    if let Some(user) = user {
                        self.user_calls.insert((key, number), *user);
                    }
                    if let Some(first_try) = first_try {
                        self.first_tries.insert((key, number), first_try);
                    }
                    if predict {
                        self.wanted.push((calls.session.clone(), number));
                    }
                    read(method).map(|method| (method, chosen))
                }
            };
            requests.push(match call {
                Some((method, chosen)) => Request::Call { session, number, floor, chosen, audit: None, method },
                // An undecodable call can never be decided, so its number is voided.
                None => Request::Void { session, number, floor },
            });
        }
    }

    /// Adds remote calls to `requests`, and returns those that do not fit into the batch.
    fn receive(&mut self, key: SessionKey, mut calls: Calls, requests: &mut Vec<Request<C>>) -> Option<Calls> {
        let next = self.next_of(key, &calls, requests)?;
        if calls.first < next {
            self.notify_decided(key, &calls);
        }
        let free = self.gather_max().saturating_sub(requests.len());
        let end = CallNumber(next.0 + free as u64);
        let fit = (end.0 - calls.first.0) as usize;
        let rest = (calls.calls.len() > fit).then(|| {
            let (session, open, floor) = (calls.session.clone(), calls.open, calls.floor);
            Calls { session, open, floor, first: end, calls: calls.calls.split_off(fit) }
        });
        self.take(key, next, calls, requests, |method| decode_foreign(&method).ok());
        rest
    }

    /// Advances the work on sleeping rooms. Returns an upgrade that needs no more of it.
    async fn next_upgrade(&mut self) -> Result<Option<ReadyUpgrade>, Stop> {
        // A busy leader may always have another event first.
        if let Some(step) = self.step.as_mut().and_then(FutureExt::now_or_never) {
            self.end_step(step);
        }
        let proposer = self.proposer;
        let admit = |ready| proposer.deciding.run(true, || self.admit_upgrade(ready));
        match proposer.mailbox.take_upgrade().and_then(admit) {
            Some(ready) => Ok(Some(ready)),
            None => self.scan().await,
        }
    }

    /// Builds and submits the batch of an upgrade. Returns whether a batch was submitted.
    async fn upgrade(&mut self, ready: ReadyUpgrade) -> Result<bool, Stop> {
        let ReadyUpgrade { term, from, since, upgrade, is_careful, mark, answer } = ready;
        let store = self.fork.store();
        let running = Source { version: store.container().version(), code: store.code() };
        let is_later = store.editions().last().is_some_and(|edition| edition.index > since);
        if running != from || is_later || term != self.fork.term() || answer.is_closed() {
            // Dropping `answer` makes the requester check the running edition again.
            return Ok(false);
        }
        let (proposer, stamps) = (self.proposer, self.stamps());
        let (counter, seed) = proposer.node.next_batch();
        self.attach(mark);
        let container = self.fork.store().container().clone();
        let begun = Instant::now();
        let built = proposer.deciding.run_of(&container, || match is_careful {
            true => self.fork.upgrade_safely(counter, stamps, seed, upgrade),
            false => self.fork.upgrade(counter, stamps, seed, upgrade),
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
                self.planner.forget_backoffs();
                proposer.waking_notice.set(None);
                // Compare the converted states at once.
                proposer.divergence.comparison.want();
                self.hand_in(batch, 0, notify).await.map(|()| true)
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
            let store = self.local.store();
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

fn number_in<C: Container>(request: &Request<C>, key: SessionKey) -> Option<CallNumber> {
    match request {
        Request::Call { session, number, .. } | Request::Void { session, number, .. } if *session == key => {
            Some(*number)
        }
        _ => None,
    }
}
