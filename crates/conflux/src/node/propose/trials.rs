//! Discards a run of a batch in which a call has reached another room too early, and remembers what the calls need.
//!
//! The calls then wait like any call whose own room sleeps, and run again with the same random numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::fork::UserCalls;
use conflux_core::payload::digest_foreign;
use conflux_core::reach::{TableWait, Trial};
use conflux_core::sleep::{Ran, Resize, Transition};
use conflux_core::{Container, Digest, Failure, Payload, RoomName, Store, UserCall};
use tokio::time::Instant;

use crate::node::propose::intake::maker_of;
use crate::node::propose::plan::Now;
use crate::node::propose::planner::Planner;
use crate::node::propose::table_waits::TableWaits;
use crate::node::scheduler::{Maker, Payer, ReadResult, Scheduler};
use crate::replica::rooms::{room_too_large, too_many_rooms};

/// A call fails after this many runs that have reached a room too early. A chain of 16 rooms needs 15.
const MISSES_MAX: u32 = 32;

/// One of the leader's own calls waits this many times for the timers of other rooms. Two timers may wait for each other.
const OWN_YIELDS_MAX: u32 = 2;

/// The trial of a call that has left the leader is kept this long for its return. At most `PARKED_MAX` are.
const PARKED_LIFE: Duration = Duration::from_secs(5);
const PARKED_MAX: usize = 16_384;

const UNSTABLE: &str = "the call reaches other rooms each time that it runs: build their names from the state, the \
    arguments or `uuid()`, and not from the time or the index";

/// The rooms of a batch's calls, each with the payer of its first call.
pub(super) type Called = BTreeMap<RoomName, Option<Payer>>;

/// The reason why the run of one call cannot stand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Objection {
    /// It has reached a room that may sleep, or is held.
    Absent,
    /// It has reached a room whose timer may be due.
    Timer,
    /// The leader has made the call, and it has reached this held room.
    Held(RoomName),
    /// It has searched a table that is not ready, or has reached a room whose due timer has.
    Table(TableWait),
    Fails(String),
    /// It would change a full room, and so fails with this message.
    Full(String),
    /// The leader has made the call for a state that an earlier call of the batch has changed.
    Outdated,
}

impl Objection {
    /// Returns whether the call can run once a room or a table is ready.
    pub(super) fn is_early(&self) -> bool {
        matches!(self, Objection::Absent | Objection::Timer | Objection::Held(_) | Objection::Table(_))
    }
}

/// One call of a run in which some call has reached another room.
pub(super) struct Reviewed {
    pub(super) ran: Ran,
    pub(super) objection: Option<Objection>,
}

/// The facts by which a run is reviewed.
pub(super) struct Review<'a, M> {
    pub(super) scheduler: &'a Scheduler,
    pub(super) planner: &'a Planner<M>,
    pub(super) user_calls: &'a UserCalls,
    pub(super) table_waits: &'a TableWaits,
    /// The sleeping rooms that the calls have seen, sorted by name.
    pub(super) loads: &'a [(RoomName, Transition)],
    pub(super) origin: CallOrigin<'a>,
    pub(super) now: Now,
}

/// The makers of a batch's calls.
#[derive(Clone, Copy)]
pub(super) enum CallOrigin<'a> {
    /// The calls come from nodes. The due timers of these rooms have run.
    Nodes(&'a Called),
    /// The leader has made the calls. The list has the room of each call, in order.
    Leader(&'a [Option<RoomName>]),
}

impl<M: Payload + Clone> Review<'_, M> {
    /// Finds the objection to each call. `store` is the fork's store before the calls.
    pub(super) fn review<C: Container>(&self, store: &Store<C>, ran: &[Ran]) -> Vec<Reviewed> {
        let mut reviewed = Vec::new();
        // The rooms that the calls so far have created, the other rooms that they have changed, and the rooms of the
        // leader's own calls among them.
        let mut created = BTreeSet::new();
        let mut changed = BTreeSet::new();
        let mut own_rooms = BTreeSet::new();
        // A call after one that was too early may have seen its void changes, and must not fail because of them.
        let mut is_exact = true;
        for (position, call) in ran.iter().enumerate() {
            let user = self.user_calls.get(&call.call);
            let trial = user.and_then(|user| user.trial.as_deref());
            let own_room = match self.origin {
                CallOrigin::Nodes(_) => None,
                CallOrigin::Leader(rooms) => rooms[position].as_ref(),
            };
            let has_had_timer = |room: &RoomName| match self.origin {
                CallOrigin::Nodes(called) => called.contains_key(room),
                CallOrigin::Leader(_) => {
                    own_rooms.contains(room) || trial.is_some_and(|trial| trial.yields >= OWN_YIELDS_MAX)
                }
            };

            let is_outdated = own_room.is_some_and(|room| changed.contains(room));
            let has_missed_too_often = trial.is_some_and(|trial| trial.misses >= MISSES_MAX);
            let unready = call.reached.iter().find_map(|room| self.examine(store, room, has_had_timer(room)));
            let objection = match unready {
                _ if is_outdated && !bugs::is(Bug::OwnCallAfterChange) => Some(Objection::Outdated),
                Some(early) if early.is_early() && has_missed_too_often => Some(Objection::Fails(UNSTABLE.into())),
                Some(objection) => Some(objection),
                None if call.table_wait.is_some() => call.table_wait.map(Objection::Table),
                None if is_exact => self.refusal(store, call, user, &mut created),
                None => None,
            };

            is_exact &= !objection.as_ref().is_some_and(Objection::is_early);
            changed.extend(call.changed.iter().filter(|room| Some(*room) != own_room));
            own_rooms.extend(own_room);
            reviewed.push(Reviewed { ran: call.clone(), objection });
        }
        reviewed
    }

    /// Returns an objection unless a call that has reached `room` has seen its true state.
    fn examine<C: Container>(&self, store: &Store<C>, room: &RoomName, has_had_timer: bool) -> Option<Objection> {
        if store.holds().contains(room) && !bugs::is(Bug::ReachPassesHold) {
            // The scheduler turns a received call away. The leader repeats its own after a pause.
            return Some(match self.origin {
                CallOrigin::Nodes(_) => Objection::Absent,
                CallOrigin::Leader(_) => Objection::Held(room.clone()),
            });
        }
        if let Some(wait) = self.table_waits.of_timer(room) {
            return Some(Objection::Table(wait));
        }
        if is_awake(store, room) {
            let is_due = !has_had_timer && self.planner.may_have_due_timer(room, self.now);
            return (is_due && !bugs::is(Bug::ReachSkipsTimers)).then_some(Objection::Timer);
        }
        // Without sleeping rooms, a room that is not in the state does not exist.
        if store.sleeping().count() == 0 || bugs::is(Bug::ReachMissesSleepers) {
            return None;
        }
        match (self.scheduler.rooms().found(room), self.origin) {
            (Some(ReadResult::Missing), _) => None,
            // The scheduler decides whether a received call waits for a repair. The leader repeats its own after a pause.
            (Some(ReadResult::Unreadable(unloaded)), CallOrigin::Leader(_)) => {
                Some(Objection::Fails(unloaded.error.to_string()))
            }
            _ if self.loads.binary_search_by_key(&room, |(room, _)| room).is_ok() => None,
            _ => Some(Objection::Absent),
        }
    }

    /// Returns why the action of a call is not allowed. `created` has the rooms that the earlier calls create.
    ///
    /// The scheduler could not know whether the call shrinks a full room, nor which other rooms it changes.
    fn refusal<'a, C: Container>(
        &self,
        store: &Store<C>,
        call: &'a Ran,
        user: Option<&UserCall>,
        created: &mut BTreeSet<&'a RoomName>,
    ) -> Option<Objection> {
        let rooms = self.scheduler.rooms();
        // Users can set timers, so the leader's own calls are exempt only in their own rooms.
        let is_limited = matches!(self.origin, CallOrigin::Leader(_)) || maker_of(user, || 0) != Maker::Operator;
        if let Some(Resize { room, before, after }) = &call.resize
            && after >= before
            && *after > rooms.bytes_max()
        {
            return Some(Objection::Full(room_too_large(room, rooms.bytes_max())));
        }
        for room in call.changed.iter().filter(|room| call.reached.contains(room)) {
            if is_limited && rooms.is_too_large(room) && !call.shrunk.contains(room) {
                return Some(Objection::Full(room_too_large(room, rooms.bytes_max())));
            }
        }

        let is_new =
            |room: &&RoomName| !is_awake(store, room) && rooms.sleeper(room).is_none() && !created.contains(room);
        let new = Vec::from_iter(call.changed.iter().filter(is_new));
        let rooms_max = self.scheduler.rooms_max();
        if is_limited && !new.is_empty() && store.room_count().unwrap_or(0) + created.len() + new.len() > rooms_max {
            return Some(Objection::Fails(too_many_rooms(rooms_max)));
        }
        created.extend(new);
        None
    }
}

pub(super) fn is_awake<C: Container>(store: &Store<C>, room: &RoomName) -> bool {
    store.container().rooms().is_some_and(|rooms| rooms.contains(store.state(), room))
}

/// Records a discarded run with the details of its call.
pub(super) fn remember(user: &mut UserCall, reviewed: &Reviewed) {
    let Reviewed { ran, objection } = reviewed;
    let mut misses = user.trial.as_ref().map_or(0, |trial| trial.misses);
    let mut yields = user.trial.as_ref().map_or(0, |trial| trial.yields);
    let mut failure = None;
    let mut table_wait = None;
    match objection {
        Some(Objection::Absent) => misses += 1,
        Some(Objection::Timer) => {
            misses += 1;
            yields += 1;
        }
        Some(Objection::Table(wait)) => {
            // An announcement that has not helped does not extend the call's patience.
            let earlier = user.trial.as_ref().and_then(|trial| trial.table_wait);
            table_wait = Some(TableWait { until: earlier.map_or(wait.until, |it| it.until.min(wait.until)), ..*wait });
        }
        Some(Objection::Fails(message) | Objection::Full(message)) => {
            failure = Some(Failure { message: message.clone(), at: None })
        }
        Some(Objection::Outdated | Objection::Held(_)) | None => {}
    }
    user.trial =
        Some(Box::new(Trial { misses, yields, rooms: ran.reached.clone(), seed: ran.seed, failure, table_wait }));
}

/// The rooms for which one of the leader's own calls waits.
#[derive(Default)]
pub(super) struct Awaited {
    /// This includes those that are awake, so that they do not go to sleep to make space for the others.
    pub(super) rooms: Vec<RoomName>,
    /// Whether the room's timer is due, which must run before the room's other calls.
    pub(super) is_timer: bool,
    /// Whether the pace of the leader's loads has allowed these reads.
    pub(super) is_allowed: bool,
}

struct Parked {
    maker: Maker,
    since: Instant,
    trial: Box<Trial>,
}

/// The state that belongs to the present fork.
#[derive(Default)]
pub(super) struct Trials {
    /// The trials of calls that were logged as void or left undecided, by room and method. Such a call returns under a new
    /// number, and equal calls of one maker can stand for each other.
    parked: BTreeMap<RoomName, BTreeMap<Digest, Vec<Parked>>>,
    parked_count: usize,
    expire_at: Option<Instant>,
    /// The rooms whose own call waits until other rooms have been read.
    pub(super) awaited: BTreeMap<RoomName, Awaited>,
    /// The rooms whose due timers go first, because one of the leader's own calls has reached them.
    pub(super) reached: BTreeSet<RoomName>,
    pub(super) table_waits: TableWaits,
}

impl Trials {
    pub(super) fn has_parked(&self) -> bool {
        self.parked_count > 0
    }

    /// Takes the trial of a call that leaves the leader, and keeps it for the call's return.
    pub(super) fn park(&mut self, room: &RoomName, method: &impl Payload, user: &mut UserCall, since: Instant) {
        let Some(trial) = user.trial.take().filter(|_| self.parked_count < PARKED_MAX) else { return };
        let Ok(digest) = digest_foreign(method) else { return };
        let parked = Parked { maker: maker_of(Some(user), || 0), since, trial };
        self.parked.entry(room.clone()).or_default().entry(digest).or_default().push(parked);
        self.parked_count += 1;
    }

    /// Takes the oldest parked trial of an equal call by the same maker.
    pub(super) fn unpark(
        &mut self,
        room: &RoomName,
        method: &impl Payload,
        user: Option<&UserCall>,
    ) -> Option<Box<Trial>> {
        let of_room = self.parked.get_mut(room)?;
        let equal = of_room.get_mut(&digest_foreign(method).ok()?)?;
        let maker = maker_of(user, || 0);
        let position = equal.iter().position(|parked| parked.maker == maker)?;
        self.parked_count -= 1;
        Some(equal.remove(position).trial)
    }

    /// Drops the parked trials whose calls have not returned.
    pub(super) fn expire(&mut self, now: Instant) {
        if self.parked.is_empty() || self.expire_at.is_some_and(|at| now < at) {
            return;
        }
        self.expire_at = Some(now + PARKED_LIFE / 5);
        self.parked.retain(|_, calls| {
            calls.retain(|_, equal| {
                self.parked_count -= equal.extract_if(.., |parked| now - parked.since >= PARKED_LIFE).count();
                !equal.is_empty()
            });
            !calls.is_empty()
        });
        debug_assert_eq!(
            self.parked_count,
            self.parked.values().flat_map(BTreeMap::values).map(Vec::len).sum::<usize>()
        );
    }

    /// Returns whether the due timer of `room` waits for other rooms or for a table, and with it the room's calls.
    pub(super) fn is_timer_waiting(&self, room: &RoomName) -> bool {
        !self.before_timer(room).is_empty() || self.table_waits.of_timer(room).is_some()
    }

    /// Returns the rooms that must be read before the timer of `room` can run.
    pub(super) fn before_timer(&self, room: &RoomName) -> &[RoomName] {
        self.awaited.get(room).filter(|awaited| awaited.is_timer).map_or(&[], |awaited| &awaited.rooms)
    }
}
