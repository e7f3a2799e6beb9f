//! Decides when the leader runs each call.
//!
//! The [`Scheduler`] answers *run*, *wait* or *fail*. It knows no container, reads no clock and does no I/O. The leader
//! repeats three steps with it:
//!
//! 1. It describes its waiting calls as [`Ask`]s, and gets a [`Schedule`].
//! 2. It runs the calls that may run, and starts to read the sleeping rooms that the others need.
//! 3. It reports what that has cost (the methods `charge_…`), and what has happened to the rooms ([`Rooms`]).
//!
//! The reports of one batch thus limit the next ones. `docs/internals/limits.md` lists the limits with their reasons.

mod ask;
mod examination;
mod pace;
mod payers;
mod placement;
mod rooms;
mod schedule;
mod schedule_accounts;
mod sizes;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

pub(crate) use self::ask::{Ask, CalledRoom, Facts};
use self::examination::{BatchClaims, CallFinding, Examination};
use self::pace::LoadPace;
pub(crate) use self::payers::{Maker, MethodUse, Payer};
use self::payers::{Payers, RowUse};
pub(crate) use self::placement::READ_GRACE;
pub(crate) use self::rooms::{Cause, ReadResult, Rooms, Sleeper, Unloaded};
pub(crate) use self::schedule::{Delay, Ruling, Schedule, WaitAt};
use self::schedule_accounts::ScheduleAccounts;
pub(crate) use self::schedule_accounts::{HOLD_MAX, Hold};
pub(crate) use self::turns::BATCH_TIME_MAX;
use self::turns::{Share, Turns};

/// Calls from pages, and those of paused methods, are failed at most once in this time, because such a failure ends its batch.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

/// The party that pays for a run of the container's code.
#[derive(Clone, Copy)]
pub(crate) enum Party<'a> {
    /// The address or the user whose call has caused the run.
    Caller(Payer),
    /// The room whose state has asked for the run, and its sponsor. `None` is the state of a container without rooms.
    Schedule(Option<&'a RoomName>),
    /// An operator or the program itself. They are trusted, and have no account.
    Operator,
}

impl Party<'_> {
    /// Returns the party of a received call.
    pub(crate) fn of_call(payer: Option<Payer>) -> Self {
        payer.map_or(Party::Operator, Party::Caller)
    }
}

/// A part of the time of a run.
pub(crate) struct Charge<'a> {
    pub(crate) party: Party<'a>,
    /// The room whose turn the time counts against.
    pub(crate) room: Option<&'a RoomName>,
    pub(crate) time: Duration,
}

/// The proof that a run of the container's code was charged. Only the scheduler can issue one.
pub(crate) struct Receipt(());

impl Receipt {
    /// Returns the receipt for a run that an operator has asked for, or that the leader needs for its own upkeep. Users must not be
    /// able to cause such a run at will.
    pub(crate) fn of_operator() -> Receipt {
        Receipt(())
    }

    /// Returns the receipt for a run whose cost is part of another charge, which the caller must name in a comment.
    pub(crate) fn of_included_run() -> Receipt {
        Receipt(())
    }
}

/// The scheduler of one term as the leader.
pub(crate) struct Scheduler {
    rooms: Rooms,
    pace: LoadPace,
    payers: Payers,
    schedule_accounts: ScheduleAccounts,
    turns: Turns,
    rooms_max: usize,
    /// The end of the [`FAILURE_PAUSE`] after the last failure.
    next_failure_at: Option<Instant>,
    /// Until when no room is loaded or created, so that the flush of sleeping rooms catches up.
    paused_until: Option<Instant>,
}

/// Questions about calls.
impl Scheduler {
    pub(crate) fn new(rooms_max: usize, room_bytes_max: usize) -> Scheduler {
        Scheduler {
            rooms: Rooms::new(room_bytes_max),
            pace: LoadPace::default(),
            payers: Payers::default(),
            schedule_accounts: ScheduleAccounts::default(),
            turns: Turns::default(),
            rooms_max,
            next_failure_at: None,
            paused_until: None,
        }
    }

    /// Returns whether any `calls` calls of operators and users may run, so that [`schedule`](Self::schedule) can be skipped.
    pub(crate) fn admits_all(&self, calls: usize, facts: Facts, now: Instant) -> bool {
        // Each call may create a room.
        let has_space = facts.rooms.saturating_add(calls) <= self.rooms_max && !self.rooms.has_full();
        has_space && !facts.has_sleepers && !self.is_paused(now) && !self.rooms.has_busy() && self.payers.is_empty()
    }

    /// Returns whether any payer's calls of a method may have to pause.
    pub(crate) fn has_pauses(&self) -> bool {
        self.payers.has_pauses()
    }

    /// Rules on each call. At most `runs_max` of them run.
    pub(crate) fn schedule(&mut self, asks: &[Ask<'_>], runs_max: usize, facts: Facts, now: Instant) -> Schedule {
        // Timers cause `room` effects themselves, so those must not slow the timers down.
        if !asks.iter().all(Ask::is_room_effect) {
            self.pace.note_call(now);
        }
        // The reads are charged first, so that this schedule already holds their payers to account.
        self.charge_reads(asks, now);

        let mut examination = Examination {
            rooms: &self.rooms,
            payers: &self.payers,
            rooms_max: self.rooms_max,
            is_paused: self.is_paused(now),
            facts,
            now,
            claims: BatchClaims::default(),
        };
        let mut findings = Vec::from_iter(asks.iter().map(|ask| examination.examine(ask)));
        let claims = examination.claims;

        // Payers go before rooms, so that a room's turn is not spent on calls that their payer may not make.
        self.take_turns_of_payers(asks, &mut findings);
        self.take_turns_of_rooms(asks, &mut findings, now);
        self.space_failures(asks, &mut findings, now);

        let mut schedule = placement::place(asks, findings, runs_max, facts, now);
        // The leader takes no new calls while it has more. Without a call that runs, that could last for a whole read.
        schedule.has_more |= claims.is_out_of_space && schedule.rulings.contains(&Ruling::Run);
        if !claims.measured.is_empty() {
            let is_measured = |ask: &Ask<'_>| {
                matches!(ask.maker, Maker::User(_)) && ask.room.is_some_and(|room| claims.measured.contains(room.name))
            };
            let running = (0..asks.len()).filter(|position| schedule.rulings[*position] == Ruling::Run);
            schedule.measured = running.filter(|position| is_measured(&asks[*position])).collect();
        }
        schedule.reads = claims.into_reads();
        self.count_room_effects(asks, &schedule.rulings);
        schedule
    }

    /// Returns how many calls of a room may run in the next batch. `others_wait` is set if another room has calls for it.
    pub(crate) fn allowance(&self, room: &RoomName, others_wait: bool, now: Instant) -> usize {
        self.rooms.share(room).map_or(usize::MAX, |share| share.allowance(self.turns.length(), others_wait, now))
    }

    /// Returns how many of the leader's own calls go into one batch, or `None` if no caller is likely to wait behind them.
    pub(crate) fn own_calls_max(&self, now: Instant) -> Option<usize> {
        self.pace.has_calls(now).then(|| self.turns.own_calls())
    }

    /// Returns how long the leader's own calls in a room must wait for their payers.
    pub(crate) fn hold(&self, room: &RoomName, now: Instant) -> Option<Hold> {
        self.schedule_accounts.hold(&self.payers, room, now)
    }

    /// Returns the wait that also holds a timer for which a call of `caller` is waiting. That call then goes first.
    pub(crate) fn firm_hold(&self, room: Option<&RoomName>, caller: Option<Payer>, now: Instant) -> Option<Hold> {
        self.schedule_accounts.firm_hold(&self.payers, room, caller, now)
    }

    /// Returns until when the leader's own calls in all rooms must yield to its callers.
    pub(crate) fn own_calls_yield_until(&self, now: Instant) -> Option<Instant> {
        self.schedule_accounts.pool_debt(now)
    }

    /// Charges each row that has been read to the first payer who needs it.
    fn charge_reads(&mut self, asks: &[Ask<'_>], now: Instant) {
        for ask in asks {
            let Some(payer) = ask.payer else { continue };
            for room in ask.absent_rooms() {
                if let Some(bytes) = self.rooms.take_unpaid(room) {
                    self.payers.charge_bytes(payer, bytes, RowUse::Read, now);
                }
                // A payer in debt cannot use its rows yet, and must not keep the reads of others from beginning.
                if self.rooms.is_crowded() && self.payers.owes_time(payer, now) && self.rooms.sleeper(room).is_some() {
                    self.rooms.release(room);
                }
            }
        }
    }

    /// Delays the ready calls that do not fit into the turn of their payer.
    fn take_turns_of_payers(&self, asks: &[Ask<'_>], findings: &mut [CallFinding]) {
        if self.payers.is_empty() {
            return;
        }
        for (payer, calls) in movable_calls(asks, findings, |ask| ask.payer) {
            for excess in self.payers.select(payer, calls, |position| asks[position].maker, self.turns.length()) {
                findings[excess] = CallFinding::Delayed(Delay::Payer);
            }
        }
    }

    /// Delays the ready calls that do not fit into the turn of their room. Only busy rooms have to take turns.
    fn take_turns_of_rooms(&mut self, asks: &[Ask<'_>], findings: &mut [CallFinding], now: Instant) {
        if !self.rooms.has_busy() {
            return;
        }
        // A room that rests yields only to rooms that do not. Otherwise the leader would be idle while calls wait.
        let rests = |room: CalledRoom<'_>| self.rooms.share(room.name).is_some_and(|share| share.rests(now));
        let others_wait = !asks.iter().filter_map(|ask| ask.room).all(rests);

        let calls_by_room = movable_calls(asks, findings, |ask| {
            ask.room.map(|room| room.name).filter(|room| self.rooms.share(room).is_some())
        });
        for (room, calls) in calls_by_room {
            let share = self.rooms.share_mut(room).expect("only busy rooms were collected");
            share.is_importing = calls.iter().all(|position| asks[*position].is_import);
            let allowance = share.allowance(self.turns.length(), others_wait, now);
            for excess in share.select(calls, |position| asks[position].session, allowance, now) {
                findings[excess] = CallFinding::Delayed(Delay::Turn);
            }
        }
    }

    /// Delays the failures that follow each other too closely. Each failure ends its batch, so a flood of them would make
    /// all batches tiny.
    fn space_failures(&mut self, asks: &[Ask<'_>], findings: &mut [CallFinding], now: Instant) {
        // Of the `room` effects that fail, only the last does so now, because the fewest calls are behind it.
        let last_failing_effect = asks
            .iter()
            .zip(&*findings)
            .rposition(|(ask, finding)| ask.is_room_effect() && matches!(finding, CallFinding::Failed(_)));

        for (position, (ask, finding)) in asks.iter().zip(findings).enumerate() {
            let is_paused = matches!(finding, CallFinding::Paused(_));
            let fails = is_paused || matches!(finding, CallFinding::Failed(_));
            if !fails || ask.maker == Maker::Operator {
                continue;
            }
            let must_keep_pause = is_paused || ask.page.is_some();
            let is_early = must_keep_pause && self.next_failure_at.is_some_and(|at| now < at);
            let is_earlier_effect = ask.is_room_effect() && Some(position) != last_failing_effect;
            if is_early || is_earlier_effect {
                *finding = CallFinding::Delayed(if is_paused { Delay::Rejections } else { Delay::Size });
            } else {
                self.next_failure_at = Some(now + FAILURE_PAUSE);
            }
        }
    }

    /// Adds the `room` effects that run to the unmeasured bytes of their rooms.
    fn count_room_effects(&mut self, asks: &[Ask<'_>], rulings: &[Ruling]) {
        for (ask, ruling) in asks.iter().zip(rulings) {
            if *ruling == Ruling::Run
                && let Maker::RoomEffect(bytes) = ask.maker
                && let Some(room) = ask.room
            {
                self.rooms.receive(room.name, bytes);
            }
        }
    }
}

/// Reports of what the leader's work has cost.
impl Scheduler {
    pub(crate) fn observe_commit(&mut self, took: Duration) {
        self.turns.observe_commit(took);
    }

    /// Records that `calls` calls of a room took `time` in a batch that has just ended.
    fn charge_room(&mut self, room: &RoomName, calls: u32, time: Duration, now: Instant) {
        let turn = self.turns.length();
        if let Some(share) = self.rooms.share_mut(room) {
            share.observe(calls, time, turn, now);
        } else if let Some(share) = Share::if_busy(calls, time, turn, now) {
            self.rooms.make_busy(room, share);
        }
    }

    /// Records that a call of `maker` took `time`.
    pub(crate) fn charge_call(
        &mut self,
        payer: Option<Payer>,
        maker: impl FnOnce() -> Maker,
        time: Duration,
        now: Instant,
    ) {
        self.schedule_accounts.note_caller(now);
        self.payers.charge_time(payer, maker, time, now);
    }

    /// Records that the leader's own calls in a room took `time` in one batch. `wasted` is the time of one that was rejected or
    /// has failed.
    pub(crate) fn charge_own_calls(&mut self, room: Option<&RoomName>, time: Duration, wasted: Duration, now: Instant) {
        self.schedule_accounts.charge(&mut self.payers, room, time, wasted, now);
    }

    /// Lets the payer of a call pay for the timers and effects of the room, which that call has changed.
    pub(crate) fn set_sponsor(&mut self, room: &RoomName, payer: Payer, method: MethodUse) {
        self.schedule_accounts.set_sponsor(room, payer, method);
    }

    /// Gives a room the sponsor of the room `from`, if that has one.
    pub(crate) fn inherit_sponsor(&mut self, room: &RoomName, from: &RoomName) {
        self.schedule_accounts.inherit_sponsor(room, from);
    }

    /// Charges work other than the calls of a batch, such as hooks, or a run that was discarded.
    pub(crate) fn charge<'a>(&mut self, charges: impl IntoIterator<Item = Charge<'a>>, now: Instant) -> Receipt {
        for Charge { party, room, time } in charges {
            match party {
                Party::Caller(payer) => self.payers.charge_besides(Some(payer), time, now),
                Party::Operator => self.payers.charge_besides(None, time, now),
                Party::Schedule(room) => self.charge_own_calls(room, time, Duration::ZERO, now),
            }
            if let Some(room) = room {
                self.charge_room(room, 1, time, now);
            }
        }
        Receipt(())
    }

    /// Ends the charges of a batch, whose rooms have each made a number of calls in a time.
    pub(crate) fn charge_rooms<'a>(
        &mut self,
        rooms: impl IntoIterator<Item = (&'a RoomName, u32, Duration)>,
        now: Instant,
    ) -> Receipt {
        for (room, calls, time) in rooms {
            self.charge_room(room, calls, time, now);
        }
        Receipt(())
    }

    /// Records that a call that was [charged](Self::charge_call) this `time` was rejected or has failed.
    pub(crate) fn charge_waste(
        &mut self,
        payer: Payer,
        method: impl FnOnce() -> MethodUse,
        time: Duration,
        now: Instant,
    ) {
        self.payers.charge_waste(payer, method, time, now);
    }

    /// Records that a row of this size was loaded for a call.
    pub(crate) fn charge_load(&mut self, payer: Payer, bytes: usize, now: Instant) {
        self.payers.charge_bytes(payer, bytes, RowUse::Load, now);
    }

    /// Ends the pauses of the leader's own calls, because an upgrade may have fixed them.
    pub(crate) fn forget_own_pauses(&mut self) {
        self.payers.forget_own_pauses();
    }

    /// Forgets the rooms and payers that no longer matter.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.rooms.expire(now);
        self.payers.expire(now);
    }
}

/// Rooms that enter and leave the leader's state.
impl Scheduler {
    pub(crate) fn rooms(&self) -> &Rooms {
        &self.rooms
    }

    pub(crate) fn rooms_mut(&mut self) -> &mut Rooms {
        &mut self.rooms
    }

    /// Returns the pace of the loads that no call waits for.
    pub(crate) fn pace(&self) -> &LoadPace {
        &self.pace
    }

    pub(crate) fn pace_mut(&mut self) -> &mut LoadPace {
        &mut self.pace
    }

    pub(crate) fn rooms_max(&self) -> usize {
        self.rooms_max
    }

    /// Records that a sleeping room was loaded. `is_called` is whether a call needs it.
    pub(crate) fn enter(&mut self, room: &RoomName, is_called: bool, now: Instant) {
        // Entering drops the result of the read, so the sizes must be taken first.
        let sleeper = self.rooms.sleeper(room);
        let json_bytes = sleeper.and_then(|sleeper| sleeper.json_bytes);
        let row_bytes = sleeper.map_or(0, Sleeper::bytes);

        let cause = self.rooms.enter(room, is_called);
        if cause.is_some() {
            self.pace.charge_load(row_bytes, now);
        }
        if let Some(bytes) = json_bytes {
            self.rooms.set_size(room, bytes, now);
        }
    }

    /// Lets no room be loaded or created before `until`, so that the flush of sleeping rooms catches up.
    pub(crate) fn pause_for_flush(&mut self, until: Instant) {
        self.paused_until = self.paused_until.max(Some(until));
    }

    /// Ends the pause early, because the flush has finished.
    pub(crate) fn observe_flush(&mut self) {
        self.paused_until = None;
    }

    pub(crate) fn is_paused(&self, now: Instant) -> bool {
        !self.rest_of_pause(now).is_zero()
    }

    /// Returns how long until rooms may be loaded and created again.
    pub(crate) fn rest_of_pause(&self, now: Instant) -> Duration {
        self.paused_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now))
    }
}

/// Returns the positions of the calls that compete for turns, grouped by `group_of`. Calls without a group are left out.
///
/// These are the ready calls that others may pass. A call that must stay behind a delayed one is left out, because it could not
/// use its turn. The delayed call may wait for a claim of the very call that would lose the turn, and then none would run.
fn movable_calls<'a, G: Ord>(
    asks: &[Ask<'a>],
    findings: &[CallFinding],
    group_of: impl Fn(&Ask<'a>) -> Option<G>,
) -> BTreeMap<G, Vec<usize>> {
    let mut groups = BTreeMap::<G, Vec<usize>>::new();
    let mut blocked_sessions = BTreeSet::new();
    let mut delayed_pages = BTreeSet::new();
    for (position, (ask, finding)) in asks.iter().zip(findings).enumerate() {
        if finding.blocks_session(ask) {
            blocked_sessions.insert(ask.session);
        }
        if finding.is_delay() {
            delayed_pages.extend(ask.page);
        }
        let is_behind_page = ask.page.is_some_and(|page| delayed_pages.contains(&page));
        let is_behind = is_behind_page || blocked_sessions.contains(&ask.session);
        if ask.may_wait
            && matches!(finding, CallFinding::Ready)
            && !is_behind
            && let Some(group) = group_of(ask)
        {
            groups.entry(group).or_default().push(position);
        }
    }
    groups
}
