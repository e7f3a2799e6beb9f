//! Says who pays for each run of the container's code on the leader. `docs/internals/limits.md` has the same as a table.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::room_access::changed_rooms;
use conflux_core::sleep::{Transition, Tried};
use conflux_core::{Batch, Container, Payload, Record, RoomName, Store, Verdict};
use tokio::time::Instant;

use crate::node::propose::intake::{payer_of, use_of};
use crate::node::propose::leadership::{DecidedBatch, Leadership};
use crate::node::propose::planner::{OwnCall, Room};
use crate::node::propose::term::Term;
use crate::node::propose::timing::{self, TimedCall};
use crate::node::propose::trials::{CallOrigin, Called, Reviewed};
use crate::node::scheduler::{Charge, Party, Receipt};

impl<C: Container> Term<C> {
    /// Charges one run of the methods of a batch. The `loaded` rooms have had a trial, which is paid for now. If the run
    /// stands, its calls are counted, too.
    pub(super) fn charge_run(
        &mut self,
        leadership: &Leadership<'_, C>,
        decided: &DecidedBatch<C>,
        origin: CallOrigin<'_>,
        own_calls: &[OwnCall<C::Method>],
        loaded: &BTreeSet<RoomName>,
        reviewed: &[Reviewed],
    ) -> Receipt {
        let proposer = leadership.proposer;
        let now = proposer.node.now();
        match &decided.tried {
            Tried::Batch(Some(batch)) => {
                let mut calls = self.call_timer.end(batch, &decided.times, loaded);
                self.count_runs(leadership, decided, &calls, own_calls, reviewed);
                // A batch that is not timed has only calls of operators.
                if !self.call_timer.is_timing() {
                    return Receipt::of_operator();
                }
                let stalled = decided.times.stalled;
                match origin {
                    CallOrigin::Nodes(_) => calls.retain(|timed| {
                        let user = self.intake.user_calls.get(&timed.call.key);
                        // A call that the scheduler has failed has a record, but has not run.
                        let has_run = user.is_none_or(|user| user.refusal.is_none());
                        if has_run {
                            timed.charge_payer(&mut self.scheduler, user, stalled, now);
                        }
                        has_run
                    }),
                    CallOrigin::Leader(_) => {
                        for (room, (time, wasted)) in own_times(&calls, stalled) {
                            let time = if self.is_spare_time { Duration::ZERO } else { time };
                            self.scheduler.charge_own_calls(room, time, wasted, now);
                        }
                    }
                }
                let rooms = timing::sum_by_room(&calls);
                self.call_timer.report(&calls, &rooms, &proposer.usage);
                self.scheduler.charge_rooms(rooms.into_iter().map(|(room, sum)| (room, sum.calls, sum.time)), now)
            }
            Tried::Discarded(_) if self.is_spare_time => self.scheduler.charge([], now),
            // The calls that have caused a discard pay for it in equal parts.
            Tried::Discarded(_) => {
                let causes =
                    BTreeSet::from_iter(reviewed.iter().filter(|it| it.objection.is_some()).map(|it| it.ran.call));
                let time = decided.times.took / causes.len().max(1) as u32;
                let charges = self.call_timer.calls().iter().filter(|call| causes.contains(&call.key)).map(|call| {
                    let party = match origin {
                        CallOrigin::Nodes(_) => {
                            Party::of_call(self.intake.user_calls.get(&call.key).and_then(payer_of))
                        }
                        CallOrigin::Leader(_) => Party::Schedule(call.room.as_ref()),
                    };
                    Charge { party, room: call.room.as_ref(), time }
                });
                self.scheduler.charge(charges, now)
            }
            Tried::Batch(None) => Receipt::of_operator(),
            // A trial is paid for with the run that follows it.
            Tried::Needs(_) => Receipt::of_included_run(),
        }
    }

    /// Notes the payers of the work that the actions of a batch cause later: timers, effects and hooks.
    pub(super) fn note_payers(&mut self, store: &Store<C>, batch: &Batch<C>) {
        if self.intake.user_calls.is_empty() {
            return;
        }
        let access = store.container().rooms();
        for record in batch.records.iter() {
            let Record::Call { session, number, verdict: Verdict::Action(action), .. } = record else { continue };
            let is_sponsor = access.is_some() && action.changes_schedule();
            if !is_sponsor && !self.changers.is_kept {
                continue;
            }
            let Some(user) = self.intake.user_calls.get(&(*session, *number)) else { continue };
            let Some(payer) = payer_of(user) else { continue };
            let rooms = access.map_or(vec![None], |access| changed_rooms(access, action).map(Some).collect());
            for room in rooms {
                if let (true, Some(room)) = (is_sponsor, room) {
                    self.scheduler.set_sponsor(room, payer, use_of(user, action.call_name().as_deref()));
                }
                if self.changers.is_kept {
                    self.changers.by_room.insert(room.cloned(), payer);
                }
            }
        }
    }

    /// Charges the hooks of each room to the caller who has changed the room. After any other change, they count against the
    /// room's turn.
    pub(super) fn charge_hooks(&mut self, costs: &[(Room, Duration)], now: Instant) -> Receipt {
        self.changers.is_kept |= !costs.is_empty();
        let changers = std::mem::take(&mut self.changers.by_room);
        let charges = costs.iter().map(|(room, time)| {
            let party = Party::of_call(changers.get(room).copied());
            Charge { party, room: room.as_ref(), time: *time }
        });
        self.scheduler.charge(charges, now)
    }

    /// Charges the parsing of sleeping rooms to the calls that need them, in proportion to their sizes.
    pub(super) fn charge_loads(
        &mut self,
        loads: &[(RoomName, Transition)],
        called: &Called,
        took: Duration,
        now: Instant,
    ) -> Receipt {
        let bytes = |load: &Transition| load.loaded().map_or(0, |state| state.len());
        let all_bytes = loads.iter().map(|(_, load)| bytes(load)).sum::<usize>().max(1);
        let charges = loads.iter().map(|(room, load)| {
            let time = took.mul_f64(bytes(load) as f64 / all_bytes as f64);
            Charge { party: Party::of_call(called[room]), room: Some(room), time }
        });
        self.scheduler.charge(charges, now)
    }
}

/// Returns the time of the leader's own calls in each room, and the longest time that one of them has wasted.
fn own_times<'a>(calls: &[TimedCall<'a>], stalled: Duration) -> BTreeMap<Option<&'a RoomName>, (Duration, Duration)> {
    let mut times = BTreeMap::<_, (Duration, Duration)>::new();
    for timed in calls {
        let (time, wasted) = times.entry(timed.call.room.as_ref()).or_default();
        *time += timed.time;
        *wasted = timed.wasted(stalled).max(*wasted);
    }
    times
}
