//! Holds back the calls of a busy room on the node at which they were made, so that other rooms' calls can pass.
//!
//! The leader decides a node's calls in the order of their numbers. It *postpones* those for which a room has no time
//! left, by logging them as void. They wait here for a new number, and the room gets a window of calls in flight that
//! shrinks with each postponed call and grows with each decided one. Without rooms, each payer gets such a window.
//!
//! A page's calls keep their order, also across rooms. The leader enforces that order itself, so a mistake here could
//! only delay a call.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

use crate::calls::pace::{Pace, Patience};

/// A window grows by one call after this many decided ones.
const GROWTH: usize = 4;

/// The calls that share a window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    Room(RoomName),
    /// In a container without rooms, the requests of the address with this hash, or of a user without an address.
    Address(u64),
    User(Arc<str>),
}

/// A sequence of calls whose order matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CallLane {
    Page(u128),
    /// A call that is ordered with no other.
    Single(u64),
}

/// The place of a call that may be held back.
#[derive(Debug)]
pub(super) struct Turn {
    group: Group,
    lane: CallLane,
    /// The call's number in its page, and a serial number, because a page may send one number twice.
    position: (u64, u64),
    /// Set when the leader reports that it is postponing the call.
    pub(super) is_postponed: bool,
}

struct LaneCalls<T> {
    in_flight: usize,
    held: BTreeMap<(u64, u64), (Turn, T)>,
    /// Set after a postponed call until none is in flight. The leader refuses the calls behind it as out of order.
    is_draining: bool,
    /// The group in whose queue the lane is.
    queued_in: Option<Group>,
}

#[derive(Default)]
struct GroupCalls {
    in_flight: usize,
    /// The maximum of `in_flight`, in units of `1 / GROWTH`. `None` until a call is postponed.
    window: Option<usize>,
    /// The lanes whose next call is in this group. They take turns.
    queue: VecDeque<CallLane>,
    /// The number of its calls that are held.
    held: usize,
    pace: Pace,
}

impl GroupCalls {
    fn is_full(&self) -> bool {
        self.window.is_some_and(|window| self.in_flight >= window / GROWTH)
    }
}

/// The place of a held call in its group.
pub(super) struct Place<'a> {
    group: &'a GroupCalls,
    /// The number of the group's held calls that go first.
    ahead: usize,
}

impl Place<'_> {
    /// Returns how long a call in this place waits for its decision. `round` is the time for all of the node's calls in flight.
    pub(super) fn wait(&self, round: Duration, patience: Patience) -> Duration {
        let calls = self.group.in_flight + self.ahead;
        let rounds = self.group.window.map_or(0, |window| calls * GROWTH / window);
        // The other groups of the node may be quicker than this one, and its own speed may not be known yet.
        round.saturating_mul(rounds as u32 + 1).max(self.group.pace.time_for(calls, patience))
    }
}

pub(super) struct HeldCalls<T> {
    groups: BTreeMap<Group, GroupCalls>,
    lanes: BTreeMap<CallLane, LaneCalls<T>>,
    /// The groups that may be able to release a call, or that may be idle.
    changed: Vec<Group>,
    held: usize,
    serial: u64,
}

impl<T> Default for HeldCalls<T> {
    fn default() -> Self {
        HeldCalls { groups: BTreeMap::new(), lanes: BTreeMap::new(), changed: Vec::new(), held: 0, serial: 0 }
    }
}

impl<T> HeldCalls<T> {
    /// Returns the number of calls that are held.
    pub(super) fn len(&self) -> usize {
        self.held
    }

    /// Adds a new call. `page` is its page and its number there, if it has them. Returns the call if it may be sent now.
    pub(super) fn add(&mut self, group: Group, page: Option<(u128, u64)>, call: T) -> Option<(Turn, T)> {
        self.serial += 1;
        let (id, number) =
            page.map_or((CallLane::Single(self.serial), 0), |(page, number)| (CallLane::Page(page), number));
        let new = || LaneCalls { in_flight: 0, held: BTreeMap::new(), is_draining: false, queued_in: None };
        let lane = self.lanes.entry(id).or_insert_with(new);
        let calls = self.groups.entry(group.clone()).or_default();
        let turn = Turn { group, lane: id, position: (number, self.serial), is_postponed: false };
        if lane.held.is_empty() && !lane.is_draining && calls.queue.is_empty() && !calls.is_full() {
            lane.in_flight += 1;
            calls.in_flight += 1;
            return Some((turn, call));
        }
        self.changed.push(turn.group.clone());
        self.hold(turn, call);
        self.enqueue(id);
        None
    }

    fn hold(&mut self, turn: Turn, call: T) {
        self.held += 1;
        self.groups.entry(turn.group.clone()).or_default().held += 1;
        self.lanes.get_mut(&turn.lane).expect("a call has a lane").held.insert(turn.position, (turn, call));
    }

    /// Returns how long a new call of `group` would wait. See [`Place::wait`].
    pub(super) fn wait_of_new(&self, group: &Group, round: Duration, patience: Patience) -> Duration {
        self.groups.get(group).map_or(round, |group| Place { group, ahead: group.held }.wait(round, patience))
    }

    /// Records the decision of a call in flight, and returns whether that has given a new estimate of its group's speed.
    pub(super) fn observe(&mut self, turn: &Turn, patience: Patience, now: Instant) -> bool {
        self.groups.get_mut(&turn.group).is_some_and(|group| group.pace.observe(patience, now))
    }

    /// Returns whether a call that was logged as void must be sent again.
    pub(super) fn must_repeat(&self, turn: &Turn) -> bool {
        turn.is_postponed || self.lanes[&turn.lane].is_draining
    }

    /// Records that a call is no longer in flight. With `again`, the call is held to be sent again.
    pub(super) fn end(&mut self, turn: Turn, again: Option<T>) {
        let group = self.groups.get_mut(&turn.group).expect("a group with a call in flight is known");
        let lane = self.lanes.get_mut(&turn.lane).expect("a call has a lane");
        if again.is_none() {
            group.window = group.window.map(|window| window + usize::from(group.is_full()));
        } else if turn.is_postponed {
            let window = group.window.unwrap_or(usize::MAX).min(group.in_flight * GROWTH);
            group.window = Some((window - GROWTH).max(GROWTH));
        }
        group.in_flight -= 1;
        lane.in_flight -= 1;
        lane.is_draining = (lane.is_draining || again.is_some()) && lane.in_flight > 0;
        let id = turn.lane;
        self.changed.push(turn.group.clone());
        if let Some(call) = again {
            self.hold(Turn { is_postponed: false, ..turn }, call);
        }
        self.enqueue(id);
    }

    /// Puts a lane into the queue of its next call's group, or forgets it if it has no calls.
    fn enqueue(&mut self, id: CallLane) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let next = lane.held.values().next().filter(|_| !lane.is_draining).map(|(turn, _)| &turn.group);
        if next != lane.queued_in.as_ref() {
            if let Some(group) = std::mem::replace(&mut lane.queued_in, next.cloned()) {
                self.groups.entry(group.clone()).or_default().queue.retain(|other| *other != id);
                self.changed.push(group);
            }
            if let Some(group) = next {
                self.groups.entry(group.clone()).or_default().queue.push_back(id);
                self.changed.push(group.clone());
            }
        }
        if lane.in_flight == 0 && lane.held.is_empty() {
            self.lanes.remove(&id);
        }
    }

    /// Returns the next call that may be sent. After any change, call this until it returns `None`.
    pub(super) fn release(&mut self) -> Option<(Turn, T)> {
        while let Some(name) = self.changed.last() {
            let group = self.groups.get_mut(name).filter(|group| !group.is_full());
            if let Some((id, group)) = group.and_then(|group| Some((group.queue.pop_front()?, group))) {
                let lane = self.lanes.get_mut(&id).expect("a queued lane is known");
                let (_, released) = lane.held.pop_first().expect("a queued lane has a call");
                lane.queued_in = None;
                lane.in_flight += 1;
                group.in_flight += 1;
                group.held -= 1;
                self.held -= 1;
                self.enqueue(id);
                return Some(released);
            }
            if self.groups.get(name).is_some_and(|group| group.in_flight == 0 && group.held == 0) {
                self.groups.remove(name);
            }
            self.changed.pop();
        }
        None
    }

    /// Drops the held calls for which `keep` returns `false`.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&mut T, Place<'_>) -> bool) {
        let mut kept = BTreeMap::<Group, usize>::new();
        let mut dropped = Vec::new();
        for lane in self.lanes.values_mut() {
            lane.held.retain(|_, (turn, call)| {
                let ahead = kept.entry(turn.group.clone()).or_default();
                let is_kept = keep(call, Place { group: &self.groups[&turn.group], ahead: *ahead });
                if is_kept {
                    *ahead += 1;
                } else {
                    dropped.push((turn.lane, turn.group.clone()));
                }
                is_kept
            });
        }
        for (id, group) in dropped {
            self.held -= 1;
            self.groups.get_mut(&group).expect("a group with a held call is known").held -= 1;
            self.changed.push(group);
            self.enqueue(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Random;

    use super::*;

    /// A call's page, its number there, and its room.
    type Call = (u128, u64, u64);

    /// A node's calls in flight, and a leader that knows the last decided call of each page.
    #[derive(Default)]
    struct World {
        held: HeldCalls<Call>,
        in_flight: VecDeque<(Turn, Call)>,
        made: BTreeMap<u128, u64>,
        decided: BTreeMap<u128, u64>,
    }

    impl World {
        fn make(&mut self, page: u128, room: u64) {
            let number = *self.made.entry(page).and_modify(|last| *last += 1).or_insert(1);
            let name = RoomName::new(&room.to_string()).unwrap();
            self.in_flight.extend(self.held.add(Group::Room(name), Some((page, number)), (page, number, room)));
            self.in_flight.extend(std::iter::from_fn(|| self.held.release()));
        }

        /// Decides or postpones the oldest call in flight.
        fn decide(&mut self, postpones: bool) {
            let Some((mut turn, call @ (page, number, _))) = self.in_flight.pop_front() else { return };
            let last = self.decided.entry(page).or_default();
            turn.is_postponed = postpones;
            let is_void = postpones || number != *last + 1;
            assert!(!is_void || self.held.must_repeat(&turn), "{call:?} was sent out of order");
            *last += u64::from(!is_void);
            self.held.end(turn, is_void.then_some(call));
            self.in_flight.extend(std::iter::from_fn(|| self.held.release()));
        }
    }

    #[test]
    fn seeded_sequences_decide_every_call_in_its_pages_order() {
        for seed in 0..300 {
            let random = &mut Random::new(seed);
            let mut world = World::default();
            let pages = 1 + random.below(8);
            let rooms = 1 + random.below(4);
            let postponed = random.below(8);
            for step in 0..1000 {
                if random.below(4) < if step / 200 % 2 == 0 { 3 } else { 1 } {
                    world.make(random.below(pages).into(), random.below(rooms));
                } else {
                    world.decide(random.below(8) < postponed);
                }
                let open = world.made.values().sum::<u64>() - world.decided.values().sum::<u64>();
                assert_eq!(open as usize, world.held.len() + world.in_flight.len(), "seed {seed}");
                assert!(open == 0 || !world.in_flight.is_empty(), "seed {seed}: calls are held for nothing");
            }
            while !world.in_flight.is_empty() {
                world.decide(false);
            }
            assert_eq!(world.decided, world.made, "seed {seed}");
            assert!(world.held.groups.is_empty() && world.held.lanes.is_empty(), "seed {seed}");
        }
    }

    #[test]
    fn another_rooms_call_passes_a_postponed_backlog() {
        let mut world = World::default();
        for nth in 0..800 {
            world.make(nth / 16, 0);
        }
        for _ in 0..800 {
            world.decide(true);
        }
        world.make(99, 1);
        assert_eq!(Vec::from_iter(world.in_flight.iter().map(|(_, (.., room))| *room)), [0, 1]);
    }

    #[test]
    fn dropping_a_held_call_releases_the_one_behind_it() {
        let mut world = World::default();
        world.make(1, 0);
        world.decide(true);
        world.make(2, 0);
        world.make(2, 1);
        assert_eq!(world.held.len(), 2);
        world.held.retain(|(.., room), _| *room != 0);
        assert_eq!(world.held.release().map(|(_, call)| call), Some((2, 2, 1)));
        assert_eq!(world.held.len(), 0);
    }
}
