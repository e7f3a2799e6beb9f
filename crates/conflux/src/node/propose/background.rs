//! The leader's work between its batches, which no call waits for.

use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::{Container, Store};

use crate::base::test_clock::Idle;
use crate::node::health::status::NOTICES;
use crate::node::propose::Proposer;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::sleep::first_timers;
use crate::node::propose::term::Term;
use crate::node::scheduler::Cause;
use crate::replica::rooms::{is_near_limit, rooms_near_limit};

impl<C: Container> Term<C> {
    /// Does a bounded part of the work that no call waits for.
    pub(super) fn work_in_background(&mut self, leadership: &Leadership<'_, C>) {
        let store = leadership.store();
        let now = leadership.now();
        let attendance = &leadership.proposer.attendance;
        self.planner.ask_some();
        self.scheduler.expire(now.instant);
        self.trials.expire(now.instant);
        if self.measuring.until_due(self.scheduler.rooms(), now.instant) == Some(Duration::ZERO) {
            self.measuring.advance(self.scheduler.rooms_mut(), store, now.instant);
        }

        // A failed read may have been for any timer or visitor, so all of them are looked at again.
        if self.sleep.failure.take_if(|failure| failure.retry_at <= now.instant).is_some() {
            self.sleep.timers = first_timers();
            self.planner.visited = attendance.visited();
        }

        // `look_ahead` collects the visited rooms, and `read_uncalled` reads those that are wanted here.
        self.look_ahead(leadership);
        for room in std::mem::take(&mut self.planner.visited) {
            let (visitors, _) = attendance.differences(&Some(room.clone()), &[]);
            if !visitors.is_empty() {
                self.scheduler.rooms_mut().want(&room, Cause::Visit);
            }
        }
        self.sleep.read_uncalled(store, &mut self.scheduler, now);
    }

    /// Updates the plans of the rooms that have changed, and starts the effects that are committed. Runs the container's code.
    pub(super) fn look_ahead(&mut self, leadership: &Leadership<'_, C>) {
        let proposer = leadership.proposer;
        let store = leadership.store();
        let now = leadership.now();
        if self.planner.collect_changes(now) {
            let is_long = self.planner.may_list_backlog(now);
            let ask = || self.planner.ask(store, leadership.handed_in, &proposer.usage, now);
            let asked = if is_long {
                proposer.planning.run_long(ask)
            } else {
                proposer.planning.run(&**store.container(), ask)
            };
            asked.pay(|costs, _| self.charge_hooks(costs, proposer.node.now()));
        }
        self.planner.start_effects(leadership.applied, now);
        self.planner.jobs.commit(leadership.applied);
        // A visit matters only if its room may sleep.
        if store.sleeping().count() == 0 {
            self.planner.visited.clear();
        }
        self.report_problems(proposer, store);
    }

    /// Publishes the problems of the leader's own work in the node's status, and logs them when they change.
    fn report_problems(&self, proposer: &Proposer, store: &Store<C>) {
        proposer.is_wake_failing.store(self.planner.is_wake_failing(), Ordering::Relaxed);
        proposer.is_presence_failing.store(self.planner.is_presence_failing(), Ordering::Relaxed);

        let rooms_max = self.scheduler.rooms_max();
        let has_many_rooms = store.room_count().is_some_and(|count| is_near_limit(count, rooms_max));
        let limit =
            self.scheduler.rooms().size_problem().or_else(|| has_many_rooms.then(|| rooms_near_limit(rooms_max)));
        proposer.limit_notice.set(limit);
        proposer.largest_room_bytes.store(self.scheduler.rooms().largest_bytes(), Ordering::Relaxed);

        let of_sleeping = self.sleep.problem(store, &self.scheduler);
        let of_awake = self.planner.problem();
        let of_awake = of_awake.or_else(|| self.planner.slow_hook());
        let notice = match (of_sleeping, of_awake) {
            (Some(first), Some(second)) => Some(format!("{first}{NOTICES}{second}")),
            (first, second) => first.or(second),
        };
        let has_changed = proposer.waking_notice.set(notice.clone());
        if has_changed && let Some(notice) = notice {
            tracing::warn!(target: "conflux::wake", node = &*proposer.node.me().name, "{notice}");
        }
    }

    /// Returns how long until the leader has a call of its own to make, or other background work.
    pub(super) fn until_due(&self, leadership: &Leadership<'_, C>) -> Option<Duration> {
        let now = leadership.now();
        let calls = self.planner.until_due(now);
        let sleep = self.sleep.until_due(leadership.store(), &self.scheduler, now);
        let visits = (!self.planner.visited.is_empty()).then_some(Duration::ZERO);
        let measuring = self.measuring.until_due(self.scheduler.rooms(), now.instant);
        [calls, sleep, visits, measuring].into_iter().flatten().min()
    }

    /// Answers a test that waits for the leader to be idle, if it is. Returns whether a test still waits.
    pub(super) fn report_idle(&mut self, leadership: &mut Leadership<'_, C>) -> bool {
        let Proposer { node, effects: runner, .. } = leadership.proposer;
        let Some(clock) = node.options.test_clock.as_ref().filter(|clock| clock.is_awaited()) else { return false };

        // The runner is asked before and after the planning. If both answers agree, no effect has finished in between, and
        // the plans include every outcome.
        let effects = runner.idle();
        self.look_ahead(leadership);
        let Some(Idle { running_effects, next }) = effects else { return true };

        let next = next.into_iter().chain(self.until_due(leadership)).min();
        let has_work =
            !leadership.in_flight.is_empty() || !self.sleep.reads.is_empty() || !self.intake.requests.is_empty();
        // The pause before a listing depends on the speed of the machine, so a test must not see it.
        let is_due = next == Some(Duration::ZERO) || self.planner.has_unlisted();
        let is_busy = is_due || has_work || leadership.fork.is_due(clock.moved());
        if is_busy || runner.idle().is_none_or(|after| after.running_effects != running_effects) {
            return true;
        }
        clock.report(Idle { running_effects, next });
        false
    }
}
