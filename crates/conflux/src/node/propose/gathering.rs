//! Decides when the next batch begins, and moves the calls of all nodes into the leader's intake.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::payload::decode_foreign;
use conflux_core::{CallNumber, Container, Index, Request, SessionId, SessionKey};
use tokio::time::Instant;

use crate::calls::call_queue::AnyCalls;
use crate::message::{Calls, DecidedCalls, Message, NamedCalls};
use crate::node::propose::intake::{Selected, WAITING_MAX};
use crate::node::propose::leadership::{BATCH_CALLS_MAX, QUICK_COMMIT};
use crate::node::propose::serving::Serving;
use crate::stop::Stop;
use crate::wire::kind;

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

impl<C: Container> Serving<'_, C> {
    /// Returns how long the batch after the current one may gather calls.
    pub(super) fn time_to_gather(&self) -> Duration {
        let time = (self.leadership.commit_time * GATHER_COMMITS).min(GATHER_MAX);
        // Timers are too coarse for a shorter wait.
        if time < QUICK_COMMIT {
            return Duration::ZERO;
        }
        // Each user counts once. A few users with many calls may make no more until those are answered.
        let mut users = BTreeSet::new();
        for caller in self.term.intake.user_calls.values().filter_map(|user| user.requester.caller()) {
            users.insert(caller.id());
            if users.len() == BUSY_USERS {
                return time;
            }
        }
        Duration::ZERO
    }

    /// Returns how long to wait for more calls, or `None` if enough are waiting to justify a batch.
    pub(super) fn time_to_wait(&self) -> Option<Duration> {
        let inbound = &self.proposer.mailbox.inbound;
        let left_to_gather = self.gather_until.saturating_duration_since(Instant::now());
        if !left_to_gather.is_zero() {
            let (remote_calls, ..) = inbound.metrics();
            let has_enough = self.leadership.calls.has(GATHERED_CALLS.saturating_sub(remote_calls));
            return (!has_enough).then_some(left_to_gather);
        }
        // Behind a slow commit, the wait would cost more than the small batch.
        let worth_while =
            if self.leadership.are_commits_quick() { self.leadership.calls_in_flight() / WORTH_WHILE } else { 0 };
        let lacking = worth_while.saturating_sub(self.term.intake.requests.len());
        let has_enough = self.leadership.calls.has(lacking) || inbound.has_any();
        (!has_enough).then_some(QUICK_COMMIT)
    }

    /// Adds changes of the membership to the intake, and calls from this node and from others. Returns whether it may have
    /// left calls behind for lack of space.
    pub(super) async fn gather(&mut self) -> Result<bool, Stop> {
        let waiting_max = self.waiting_max();
        self.gather_roster_changes();
        self.gather_withdrawn();
        if self.are_remote_first {
            self.gather_remote(waiting_max).await?;
            self.gather_local(waiting_max).await?;
        } else {
            self.gather_local(waiting_max).await?;
            self.gather_remote(waiting_max).await?;
        }
        Ok(waiting_max > 0 && self.term.intake.requests.len() >= waiting_max)
    }

    /// Returns the number of calls up to which the intake is to be filled.
    fn waiting_max(&self) -> usize {
        let intake = &self.term.intake;
        if intake.has_more {
            return 0;
        }
        // Calls that wait or are only logged as void take no time, and must not hide those behind them.
        let has_delayed_calls = self.voided > 0 || intake.has_waited();
        let new_calls_max = if has_delayed_calls { BATCH_CALLS_MAX } else { self.leadership.batch_calls_max };
        (intake.requests.len() + new_calls_max).min(WAITING_MAX)
    }

    fn gather_withdrawn(&mut self) {
        let own = self.leadership.calls.take_withdrawn();
        for NamedCalls { session, numbers } in self.proposer.mailbox.inbound.take_withdrawn().chain(own) {
            if let Some(key) = self.leadership.store().sessions().key(&session) {
                self.term.intake.withdrawn.insert(key, BTreeSet::from_iter(numbers));
            }
        }
        let fork = &self.leadership.fork;
        let has_undecided = |key: &SessionKey, numbers: &mut BTreeSet<CallNumber>| {
            fork.next(*key).zip(numbers.last()).is_some_and(|(next, last)| next <= *last)
        };
        self.term.intake.withdrawn.retain(has_undecided);
    }

    fn gather_roster_changes(&mut self) {
        let changes = self.proposer.mailbox.inbound.take_changes();
        if changes.is_empty() {
            return;
        }
        let voters = BTreeSet::from_iter(self.proposer.node.engine.view().voters.into_iter().map(|voter| voter.name));
        for change in changes {
            self.term.intake.requests.push(Request::Roster { change, voters: voters.clone() });
        }
    }

    /// Takes this node's calls, until `waiting_max` calls wait. It takes at least one, unless calls have been delayed.
    async fn gather_local(&mut self, waiting_max: usize) -> Result<(), Stop> {
        let space = waiting_max.saturating_sub(self.term.intake.requests.len());
        if space == 0 && self.term.intake.has_waited() {
            return Ok(());
        }
        // Read the time before taking calls. If the store advanced in between, the session could have opened and
        // expired.
        let as_of = self.leadership.local.published.news_now().elapsed;
        let Some(calls) = self.leadership.calls.take_local(space.max(1), as_of, self.proposer.node.cluster()) else {
            return Ok(());
        };
        let Some(key) = self.open_session(&calls.session, calls.open).await? else {
            self.awaits_session = true;
            return Ok(());
        };
        if let Some(next) = self.next_number(key, &calls) {
            self.term.intake.add(key, next, calls, Some);
        }
        Ok(())
    }

    /// Takes other nodes' calls, until `waiting_max` calls wait.
    async fn gather_remote(&mut self, waiting_max: usize) -> Result<(), Stop> {
        while self.term.intake.requests.len() < waiting_max {
            let Some((calls, bytes)) = self.proposer.mailbox.inbound.pop() else { break };
            // The calls of a session that is not open are dropped. Their node sends them again.
            let Some(key) = self.open_session(&calls.session, calls.open).await? else { continue };
            if let Some(rest) = self.receive(key, calls, waiting_max) {
                self.proposer.mailbox.inbound.put_back(rest, bytes);
            }
        }
        Ok(())
    }

    /// Returns the key of the session that numbers a node's calls. If the session is not open and the sender has asked to
    /// open it by giving `as_of`, proposes a batch for that first.
    async fn open_session(&mut self, id: &SessionId, as_of: Option<Duration>) -> Result<Option<SessionKey>, Stop> {
        if self.leadership.store().sessions().key(id).is_none()
            && let Some(as_of) = as_of
        {
            let open = Selected::of(vec![Request::Open { id: id.clone(), as_of }]);
            self.term.propose(&mut self.leadership, open).await?;
        }
        Ok(self.leadership.store().sessions().key(id))
    }

    /// Returns the number of the first call that the leader does not have yet from the sender of `calls`. If `calls` starts
    /// after that number, a message was lost. The sender is then asked to resend, and the result is `None`.
    fn next_number<M>(&self, key: SessionKey, calls: &Calls<M>) -> Option<CallNumber> {
        let first_undecided = self.leadership.fork.next(key)?;
        let next = self.term.intake.next_of(key).unwrap_or(first_undecided);
        if calls.first > next {
            self.leadership.ask_to_resend(&calls.session, next);
            return None;
        }
        Some(next)
    }

    /// Takes remote calls until `waiting_max` calls wait, and returns the others.
    fn receive(&mut self, key: SessionKey, mut calls: Calls, waiting_max: usize) -> Option<Calls> {
        let next = self.next_number(key, &calls)?;
        if calls.first < next {
            self.notify_decided(key, &calls);
        }
        // The calls before `next` are repeats, which the intake skips. They need no space.
        let space = waiting_max.saturating_sub(self.term.intake.requests.len());
        let first_left = CallNumber(next.0 + space as u64);
        let taken = (first_left.0 - calls.first.0) as usize;
        let mut rest = None;
        if calls.calls.len() > taken {
            rest = Some(Calls {
                session: calls.session.clone(),
                open: calls.open,
                floor: calls.floor,
                first: first_left,
                calls: calls.calls.split_off(taken),
            });
        }
        self.term.intake.add(key, next, calls, |method| decode_foreign(&method).ok());
        rest
    }

    /// Notifies a node that has resent `calls` which of them are already committed. It cannot see that while its own log is
    /// behind.
    fn notify_decided(&self, key: SessionKey, calls: &Calls) {
        let places: Vec<Option<Index>> = {
            // The fork would also show decisions that may never be committed.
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
