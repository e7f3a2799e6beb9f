//! Makes the calls that the state asks the leader for: timers, outcomes of effects, presence, and the removal of rooms.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::{
    CallNumber, Container, Found, Outcome, Payload, Request, Requester, SessionId, SessionKey, Stamps, UserCall,
};

use crate::base::test_clock::Idle;
use crate::node::handle::OWN_SESSION;
use crate::node::health::status::NOTICES;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::{Job, Now};
use crate::node::propose::planner::{OwnCall, Room};
use crate::stop::Stop;

/// Maximum time that due timer calls may delay other calls.
const HOLD_MAX: Duration = Duration::from_millis(250);

impl<C: Container> Leadership<'_, C> {
    /// Builds a batch from `requests` and submits it. The due timers of their rooms run first, so that, for example, an
    /// expired lock is not renewed. One batch of the leader's other calls also goes first.
    pub(crate) async fn propose(&mut self, requests: Vec<Request<C>>) -> Result<(), Stop> {
        if self.fork.is_damaged() {
            return Ok(());
        }
        let unavailable = self.move_rooms(&requests).await?;
        let (stamps, begun, rooms) = (self.stamps(), self.proposer.node.now(), self.rooms_of(&requests));
        for round in 0.. {
            if self.fork.is_damaged() {
                // The origins resend the calls at the next fork.
                return Ok(());
            }
            self.look_ahead();
            // This takes several passes if the container stops after a slow room.
            while self.planner.ask_now(&rooms) {
                self.look_ahead();
            }
            let now = Now { instant: self.proposer.node.now(), stamps };
            let urgent = self.planner.with_due_timer(&rooms, now);
            if now.instant - begun > HOLD_MAX && round > 0 {
                self.planner.exhaust_timers(&urgent, now);
                break;
            }
            if urgent.is_empty() && round > 0 {
                break;
            }
            let allowance = |room: &_| self.shares.allowance(room, !requests.is_empty(), now.instant);
            let calls = self.planner.take_due(self.fork.store(), &urgent, now, self.batch_calls_max, &allowance);
            if calls.is_empty() {
                break;
            }
            self.propose_own(calls, stamps).await?;
        }
        self.postpone(&requests);
        self.refuse_unavailable(&requests, &unavailable);
        self.propose_at(requests, stamps).await
    }

    fn rooms_of(&self, requests: &[Request<C>]) -> BTreeSet<Room> {
        let Some(rooms) = self.fork.store().container().rooms() else { return BTreeSet::from([None]) };
        if !self.planner.has_plans() {
            return BTreeSet::new();
        }
        let room = |request: &Request<C>| match request {
            Request::Call { method, .. } => rooms.room_of_method(method).cloned().map(Some),
            _ => None,
        };
        requests.iter().filter_map(room).collect()
    }

    /// Updates the plans of the rooms that have changed, and the status warning. Runs the container's code.
    pub(crate) fn look_ahead(&mut self) {
        let (proposer, now) = (self.proposer, Now { instant: self.proposer.node.now(), stamps: self.stamps() });
        if self.planner.collect_changes(now) {
            let (store, is_long) = (self.fork.store(), self.planner.may_list_backlog(now));
            let ask = || self.planner.ask(store, self.handed_in, &proposer.usage, now);
            if is_long { proposer.planning.run(true, ask) } else { proposer.planning.run_of(&**store.container(), ask) }
        }
        self.planner.start_effects(self.applied, now);
        if self.fork.store().sleeping().count() == 0 {
            self.planner.visited.clear();
        }
        proposer.is_wake_failing.store(self.planner.is_wake_failing(), Ordering::Relaxed);
        proposer.is_presence_failing.store(self.planner.is_presence_failing(), Ordering::Relaxed);
        let notice = self.sleep.problem(self.fork.store(), now.instant).into_iter();
        let notice =
            notice.chain(self.planner.problem().or_else(|| self.screen.problem()).or_else(|| self.planner.slow_hook()));
        let notice = notice.reduce(|first, second| format!("{first}{NOTICES}{second}"));
        if proposer.waking_notice.set(notice.clone())
            && let Some(notice) = notice
        {
            tracing::warn!(target: "conflux::wake", node = &*proposer.node.me().name, "{notice}");
        }
    }

    /// Returns how long until the leader has a call of its own to make, or other background work.
    pub(crate) fn until_due(&self) -> Option<Duration> {
        let now = Now { instant: self.proposer.node.now(), stamps: self.stamps() };
        let sleep = self.sleep.until_due(self.fork.store(), !self.planner.visited.is_empty(), now);
        [self.planner.until_due(now), self.screen.sizes.until_due(now.instant), sleep].into_iter().flatten().min()
    }

    /// Answers a test that waits for the leader to be idle, if it is. Returns whether one still waits.
    pub(crate) fn report_idle(&mut self) -> bool {
        let node = &self.proposer.node;
        let Some(clock) = node.options.test_clock.as_ref().filter(|clock| clock.is_awaited()) else { return false };
        let effects = self.proposer.effects.idle();
        // Outcomes that were finished before that question must be planned before the next one.
        self.look_ahead();
        let Some(Idle { running_effects, next }) = effects else { return true };
        let next = next.into_iter().chain(self.until_due()).min();
        let is_busy = next == Some(Duration::ZERO) || !self.in_flight.is_empty() || self.fork.is_due(clock.moved());
        if is_busy || self.proposer.effects.idle().is_none_or(|now| now.running_effects != running_effects) {
            return true;
        }
        clock.report(Idle { running_effects, next });
        false
    }

    /// Returns the open session that numbers the leader's own calls.
    pub(super) async fn own_session(&mut self, stamps: Stamps) -> Result<Option<(SessionId, SessionKey)>, Stop> {
        if self.own_session.as_ref().is_none_or(|id| self.fork.store().sessions().key(id).is_none()) {
            let me = self.proposer.node.me();
            let number = self.proposer.node.next_batch().1 | OWN_SESSION;
            let id = SessionId { node: me.name.clone(), incarnation: me.incarnation, number };
            self.own_session = Some(id.clone());
            self.propose_at(vec![Request::Open { id, as_of: stamps.elapsed }], stamps).await?;
        }
        Ok(self.own_session.clone().and_then(|id| self.fork.store().sessions().key(&id).map(|key| (id, key))))
    }

    /// Performs the leader's own calls in one batch.
    async fn propose_own(&mut self, calls: Vec<OwnCall<C::Method>>, stamps: Stamps) -> Result<(), Stop> {
        let Some((id, session)) = self.own_session(stamps).await? else { return Ok(()) };
        let floor = self.fork.next(session).expect("the session is open");
        let numbers = (floor.0..).map(CallNumber);
        let mut requests = Vec::with_capacity(calls.len());
        for (number, call) in numbers.clone().zip(&calls) {
            if let Job::Outcome(effect) = &call.job {
                let requester = Requester::Effect(effect.clone());
                self.user_calls.insert((session, number), UserCall { requester, ..UserCall::default() });
            }
            let method = call.method.clone();
            requests.push(Request::Call { session, number, floor, chosen: None, audit: None, method });
        }
        self.propose_at(requests, stamps).await?;
        for (number, OwnCall { room, job, method }) in numbers.zip(calls) {
            self.user_calls.remove(&(session, number));
            let why = match self.fork.find(&id, number) {
                Found::Decided(Outcome::Failed { failure, .. }) => format!("it failed: {failure}"),
                Found::Decided(Outcome::Rejected { rejection, .. }) => format!("it was rejected: {rejection}"),
                Found::Decided(_) => "the state asks for the same call again".into(),
                // The container ended the batch before this call.
                _ => continue,
            };
            let describe = move || (method.to_json().unwrap_or_default(), why);
            self.planner.record_try(room, job, Box::new(describe));
        }
        Ok(())
    }
}
