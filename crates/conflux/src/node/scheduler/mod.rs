//! Decides when the leader runs each call.
//!
//! The [`Scheduler`] answers *run*, *wait* or *fail*. It knows no container, reads no clock and does no I/O. The leader
//! reports what has happened, and asks which rooms to read, to measure and to put to sleep.
//! `docs/internals/limits.md` lists the limits with their reasons.

mod pace;
mod payers;
mod rooms;
mod sizes;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::reach::Trial;
use conflux_core::reason::PAUSED;
use conflux_core::{Failure, RoomName, SessionKey};
use tokio::time::Instant;

use self::pace::Pace;
pub(crate) use self::payers::{Maker, MethodUse, Payer};
use self::payers::{Payers, TURN_BYTES};
use self::rooms::Lookup;
pub(crate) use self::rooms::{Cause, Found, Rooms, Sleeper, Unloaded};
pub(crate) use self::turns::BATCH_TIME_MAX;
use self::turns::{Share, Turns};
use crate::replica::rooms::{room_too_large, too_many_rooms};

/// A call waits this long behind one whose room is being read. Most reads end sooner, and passing costs that call a commit.
pub(crate) const READ_GRACE: Duration = Duration::from_millis(2);

/// A read that takes this long counts as failed.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// The rows of a batch's sleeping rooms are parsed on the leader's task. No further one is added beyond this size.
const TRIAL_BYTES_MAX: usize = 1 << 20;

/// Calls from pages, and those of paused methods, are failed at most once in this time, because such a failure ends its batch.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

/// The facts about one call.
#[derive(Clone, Copy)]
pub(crate) struct Ask<'a> {
    /// The calls of a session are decided in order. A change of membership has none.
    pub(crate) session: Option<SessionKey>,
    /// When the leader received the call.
    pub(crate) since: Instant,
    /// The call's room, and whether it is in the leader's state.
    pub(crate) room: Option<(&'a RoomName, bool)>,
    /// The other rooms that the call is known to need, and that are not in the leader's state.
    pub(crate) absent: &'a [RoomName],
    /// Set if a run of the call has been discarded.
    pub(crate) trial: Option<&'a Trial>,
    pub(crate) maker: Maker,
    pub(crate) payer: Option<Payer>,
    /// Is needed only while the scheduler [has pauses](Scheduler::has_pauses).
    pub(crate) method: Option<MethodUse>,
    /// The calls of a page keep their order, also across rooms.
    pub(crate) page: Option<u128>,
    /// Whether the call has a request id that its caller or its page has chosen.
    pub(crate) has_id: bool,
    /// Whether later calls of its session may pass it.
    pub(crate) may_wait: bool,
}

impl<'a> Ask<'a> {
    /// Returns all rooms that the call needs, and that are not in the leader's state.
    fn absent_rooms(&self) -> impl Iterator<Item = &'a RoomName> + use<'a> {
        self.room.filter(|(_, is_awake)| !is_awake).map(|(room, _)| room).into_iter().chain(self.absent)
    }
}

/// The facts about the leader's state and disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts {
    /// The number of rooms, including those that sleep.
    pub(crate) rooms: usize,
    pub(crate) has_sleepers: bool,
    /// Whether the changes of sleeping rooms have filled the memory, because they cannot be written.
    pub(crate) is_disk_full: bool,
    /// Whether the file of sleeping rooms is damaged, and no other node can replace it.
    pub(crate) has_lost_rooms: bool,
    /// Whether the leader can keep no further waiting calls.
    pub(crate) is_queue_full: bool,
}

/// The answer for one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Run,
    Wait(Place),
    Fail(Failure),
}

/// Where a call waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// The call stays on the leader, and so do the later calls of its session.
    Leader,
    /// The call is logged as void, and its node sends it again (`calls/held.rs`).
    Node,
    /// The call is logged as void, and its caller learns that it was not accepted. A page repeats it after a pause.
    Caller,
}

/// The limit that makes a call wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Delay {
    Read,
    Turn,
    Payer,
    Rejections,
    Flush,
    Disk,
    Size,
}

impl Delay {
    pub(crate) const ALL: [Delay; 7] =
        [Delay::Read, Delay::Turn, Delay::Payer, Delay::Rejections, Delay::Flush, Delay::Disk, Delay::Size];

    /// Returns the label for the metrics, and the explanation for the log.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Delay::Read => ("read", "their sleeping rooms are read slowly: check the disk, or raise `--rooms-awake`"),
            Delay::Turn => ("turn", "their rooms have used their turns: `conflux status` lists the busiest rooms"),
            Delay::Payer => ("address", "their address or user has used its share of the leader's time or disk"),
            Delay::Rejections => (
                "rejections",
                "their method has repeatedly taken over 100 ms to reject their callers or to fail: make its quick checks first",
            ),
            Delay::Flush => ("flush", "rooms go to sleep faster than the disk takes them: raise `--rooms-awake`"),
            Delay::Disk => ("disk", "the file of sleeping rooms cannot be read or written: see `conflux status`"),
            Delay::Size => ("size", "their rooms are full or must be measured first"),
        }
    }
}

/// The scheduler's answer for the calls that wait on the leader.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// One verdict for each call.
    pub(crate) verdicts: Vec<Verdict>,
    /// The position of each call that a limit makes wait, or whose method pauses.
    pub(crate) delays: Vec<(usize, Delay)>,
    /// The rooms to read, the most urgent first.
    pub(crate) reads: Vec<RoomName>,
    /// Whether further calls could have run, if the batch were larger.
    pub(crate) has_more: bool,
}

/// The result of examining a call by itself.
enum Finding {
    Ready,
    Delayed(Delay),
    Failed(String),
    /// The call fails, because its method pauses for this much longer.
    Paused(Duration),
    /// An earlier call of the same page is delayed.
    BehindPage,
}

/// The state that one pass over the calls builds up.
#[derive(Default)]
struct Pass<'a> {
    created: BTreeSet<&'a RoomName>,
    /// The size of the calls that `room` effects make in each room.
    received: BTreeMap<&'a RoomName, usize>,
    /// The rooms to read, each with its position among those of its payer.
    reads: Vec<(usize, &'a RoomName)>,
    sleepers_by_payer: BTreeMap<Option<Payer>, usize>,
    /// The sleeping rooms whose calls are ready, the size of their rows, and whether others were left for the next batch.
    tried: BTreeSet<&'a RoomName>,
    tried_bytes: usize,
    tried_by_payer: BTreeMap<Option<Payer>, usize>,
    has_more: bool,
}

/// Lasts for one term as the leader.
pub(crate) struct Scheduler {
    pub(crate) rooms: Rooms,
    pub(crate) pace: Pace,
    payers: Payers,
    turns: Turns,
    pub(crate) rooms_max: usize,
    fail_at: Option<Instant>,
    /// Until when no room is loaded or created, so that the flush of sleeping rooms catches up.
    pub(crate) paused_until: Option<Instant>,
}

impl Scheduler {
    pub(crate) fn new(rooms_max: usize, room_bytes_max: usize) -> Scheduler {
        let rooms = Rooms::new(room_bytes_max);
        let payers = Payers::default();
        let turns = Turns::default();
        Scheduler { rooms, pace: Pace::default(), payers, turns, rooms_max, fail_at: None, paused_until: None }
    }

    /// Returns whether any `calls` calls of operators and users may run, so that [`schedule`](Self::schedule) can be skipped.
    pub(crate) fn admits_all(&self, calls: usize, facts: Facts, now: Instant) -> bool {
        let has_space = facts.rooms.saturating_add(calls) <= self.rooms_max && !self.rooms.has_full();
        has_space && !facts.has_sleepers && !self.is_paused(now) && !self.rooms.has_busy() && self.payers.is_empty()
    }

    pub(crate) fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }

    /// Returns whether any payer's calls of a method may have to pause.
    pub(crate) fn has_pauses(&self) -> bool {
        self.payers.has_pauses()
    }

    /// Forgets the rooms and payers that no longer matter.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.rooms.expire(now);
        self.payers.expire(now);
    }

    /// Answers for each call. At most `most` of them run.
    pub(crate) fn schedule(&mut self, asks: &[Ask<'_>], most: usize, facts: Facts, now: Instant) -> Schedule {
        let mut pass = Pass::default();
        // Timers cause `room` effects themselves.
        if asks.iter().any(|ask| !matches!(ask.maker, Maker::RoomEffect(_))) {
            self.pace.note_call(now);
        }
        self.charge_reads(asks, now);
        let mut findings = Vec::from_iter(asks.iter().map(|ask| self.examine(ask, &mut pass, facts, now)));
        self.take_turns(asks, &mut findings, now);
        self.space_failures(asks, &mut findings, now);
        pass.reads.sort_by_key(|(nth, _)| *nth);
        let reads = pass.reads.into_iter().map(|(_, room)| room.clone()).collect();
        let mut schedule = Schedule { reads, ..place(asks, findings, most, facts, now) };
        // The leader takes no new calls while it has more, so this must not last for a whole read.
        schedule.has_more |= pass.has_more && schedule.verdicts.contains(&Verdict::Run);
        for (ask, verdict) in asks.iter().zip(&schedule.verdicts) {
            if let (Maker::RoomEffect(bytes), Some((room, _)), Verdict::Run) = (ask.maker, ask.room, verdict) {
                self.rooms.receive(room, bytes);
            }
        }
        schedule
    }

    /// Charges each row to the payer who has asked for it. A payer in debt must not occupy the memory for rows.
    fn charge_reads(&mut self, asks: &[Ask<'_>], now: Instant) {
        for (payer, room) in asks.iter().flat_map(|ask| ask.absent_rooms().filter_map(|room| Some((ask.payer?, room))))
        {
            if let Some(bytes) = self.rooms.take_unpaid(room) {
                self.payers.charge_bytes(payer, bytes, false, now);
            }
            if self.rooms.is_crowded() && self.payers.owes_time(payer, now) && self.rooms.sleeper(room).is_some() {
                self.rooms.release(room);
            }
        }
    }

    fn examine<'a>(&self, ask: &Ask<'a>, pass: &mut Pass<'a>, facts: Facts, now: Instant) -> Finding {
        // A call that has had a trial must end with the random numbers of that trial.
        if let (Some(payer), Some(method), None) = (ask.payer, ask.method, ask.trial)
            && let Some(left) = self.payers.pause(payer, method, now)
        {
            // A call that waited so long would hold up its page or its room. A failure is stored with its request id, though, so
            // a caller who may repeat that id learns only that the call was not accepted.
            return if ask.has_id && ask.page.is_none() {
                Finding::Delayed(Delay::Rejections)
            } else {
                Finding::Paused(left)
            };
        }
        if ask.payer.is_some_and(|payer| self.payers.owes_time(payer, now)) {
            return Finding::Delayed(Delay::Payer);
        }
        if let Some(failure) = ask.trial.and_then(|trial| trial.failure.as_ref()) {
            return Finding::Failed(failure.message.clone());
        }
        let Some((room, is_awake)) = ask.room else { return Finding::Ready };
        if let Err(finding) = self.examine_absent(ask, pass, facts, now) {
            return finding;
        }
        // This is `None` for a room that does not exist.
        let exists = is_awake || (facts.has_sleepers && self.rooms.sleeper(room).is_some());
        let is_full = exists.then(|| self.rooms.is_too_large(room));
        match (ask.maker, is_full) {
            (Maker::Operator, _) => Finding::Ready,
            (_, Some(true)) => Finding::Failed(room_too_large(room, self.rooms.bytes_max)),
            (Maker::RoomEffect(_), _) if self.rooms.must_measure(room, pass.received.get(room).map_or(0, |it| *it)) => {
                Finding::Delayed(Delay::Size)
            }
            (_, None) if !pass.created.contains(room) && facts.rooms + pass.created.len() >= self.rooms_max => {
                Finding::Failed(too_many_rooms(self.rooms_max))
            }
            (maker, exists) => {
                if let Maker::RoomEffect(bytes) = maker {
                    *pass.received.entry(room).or_default() += bytes;
                }
                pass.created.extend(exists.is_none().then_some(room));
                Finding::Ready
            }
        }
    }

    /// Checks that each of a call's rooms that is not in the state has been read, and that the batch has space for those that
    /// sleep. Running a call without this answer could create a sleeping room again.
    fn examine_absent<'a>(
        &self,
        ask: &Ask<'a>,
        pass: &mut Pass<'a>,
        facts: Facts,
        now: Instant,
    ) -> Result<(), Finding> {
        if ask.absent_rooms().next().is_none() {
            return Ok(());
        }
        if facts.is_disk_full && matches!(ask.maker, Maker::User(_)) {
            return Err(Finding::Delayed(Delay::Disk));
        }
        if self.is_paused(now) {
            return Err(Finding::Delayed(Delay::Flush));
        }
        if !facts.has_sleepers {
            return Ok(());
        }
        let nth = *pass.sleepers_by_payer.entry(ask.payer).and_modify(|count| *count += 1).or_default();
        // The rooms of one call are read together, and get their space together. Otherwise it might never have all of them.
        let mut result = Ok(());
        for room in ask.absent_rooms() {
            result = result.and(self.examine_read(ask, (nth, room), pass, facts, now));
        }
        result?;
        let untried = ask.absent_rooms().filter(|room| !pass.tried.contains(room));
        let sleepers = Vec::from_iter(untried.filter_map(|room| Some((room, self.rooms.sleeper(room)?.bytes()))));
        let own_bytes = pass.tried_by_payer.entry(ask.payer).or_default();
        let has_turn = ask.payer.is_none() || *own_bytes < TURN_BYTES;
        if !sleepers.is_empty() && (!has_turn || pass.tried_bytes >= TRIAL_BYTES_MAX) {
            pass.has_more |= has_turn;
            return Err(Finding::Delayed(Delay::Read));
        }
        for (room, bytes) in sleepers {
            pass.tried.insert(room);
            pass.tried_bytes += bytes;
            *own_bytes += bytes;
        }
        Ok(())
    }

    /// Checks that a room has been read. `nth` is the position of its call among those of its payer that need reads.
    fn examine_read<'a>(
        &self,
        ask: &Ask<'a>,
        (nth, room): (usize, &'a RoomName),
        pass: &mut Pass<'a>,
        facts: Facts,
        now: Instant,
    ) -> Result<(), Finding> {
        Err(match self.rooms.lookup(room) {
            None if ask.payer.is_some_and(|payer| self.payers.owes_bytes(payer, now)) => Finding::Delayed(Delay::Payer),
            None => {
                let may_read = ask.payer.is_none_or(|payer| nth < self.payers.reads_max(payer));
                pass.reads.extend(may_read.then_some((nth, room)));
                Finding::Delayed(if now - ask.since < READ_TIME_MAX { Delay::Read } else { Delay::Disk })
            }
            Some(Lookup { found: None, .. }) if bugs::is(Bug::UnreadMeansMissing) => return Ok(()),
            Some(Lookup { found: None, at, .. }) => {
                Finding::Delayed(if now - *at < READ_TIME_MAX { Delay::Read } else { Delay::Disk })
            }
            Some(Lookup { found: Some(Found::Missing | Found::Sleeper(_)), .. }) => return Ok(()),
            Some(Lookup { found: Some(Found::Unreadable(unloaded)), .. }) => {
                match unloaded.is_disk_error && !facts.has_lost_rooms {
                    true => Finding::Delayed(Delay::Disk),
                    false => Finding::Failed(unloaded.error.to_string()),
                }
            }
        })
    }

    /// Delays the ready calls that do not fit into the turn of their payer or of their room.
    fn take_turns(&mut self, asks: &[Ask<'_>], findings: &mut [Finding], now: Instant) {
        let movable = |findings: &[Finding]| {
            Vec::from_iter((0..asks.len()).filter(|at| asks[*at].may_wait && matches!(findings[*at], Finding::Ready)))
        };
        let mut by_payer = BTreeMap::<Payer, Vec<usize>>::new();
        for at in if self.payers.is_empty() { Vec::new() } else { movable(findings) } {
            for payer in asks[at].payer {
                by_payer.entry(payer).or_default().push(at);
            }
        }
        for (payer, calls) in by_payer {
            let excess = self.payers.select(payer, calls, |at| asks[at].maker, self.turns.length());
            for at in excess {
                findings[at] = Finding::Delayed(Delay::Payer);
            }
        }
        if !self.rooms.has_busy() {
            return;
        }
        let mut rooms = asks.iter().filter_map(|ask| ask.room);
        let others_wait = rooms.any(|(room, _)| self.rooms.share(room).is_none_or(|share| !share.rests(now)));
        let mut by_room = BTreeMap::<&RoomName, Vec<usize>>::new();
        for at in movable(findings) {
            let busy = asks[at].room.filter(|(room, _)| self.rooms.share(room).is_some());
            for (room, _) in busy {
                by_room.entry(room).or_default().push(at);
            }
        }
        for (room, calls) in by_room {
            let allowance = self.allowance(room, others_wait, now);
            let share = self.rooms.share_mut(room).expect("only busy rooms were collected");
            let excess = share.select(calls, |at| asks[at].session, allowance, now);
            for at in excess {
                findings[at] = Finding::Delayed(Delay::Turn);
            }
        }
    }

    /// Delays the failures of pages, of paused methods and of `room` effects that follow each other too closely, because each ends its batch.
    fn space_failures(&mut self, asks: &[Ask<'_>], findings: &mut [Finding], now: Instant) {
        let is_effect = |ask: &Ask<'_>| matches!(ask.maker, Maker::RoomEffect(_));
        let mut failing =
            asks.iter().zip(&*findings).map(|(ask, it)| is_effect(ask) && matches!(it, Finding::Failed(_)));
        let last_effect = failing.rposition(|is_failing| is_failing);
        for (at, (ask, finding)) in asks.iter().zip(findings).enumerate() {
            let is_paused = matches!(finding, Finding::Paused(_));
            if !(is_paused || matches!(finding, Finding::Failed(_))) || ask.maker == Maker::Operator {
                continue;
            }
            let is_early = (is_paused || ask.page.is_some()) && self.fail_at.is_some_and(|fail_at| now < fail_at);
            if is_early || (is_effect(ask) && Some(at) != last_effect) {
                *finding = Finding::Delayed(if is_paused { Delay::Rejections } else { Delay::Size });
            } else {
                self.fail_at = Some(now + FAILURE_PAUSE);
            }
        }
    }

    /// Returns how many calls of a room may run in the next batch. `others_wait` is set if another room has calls for it.
    pub(crate) fn allowance(&self, room: &RoomName, others_wait: bool, now: Instant) -> usize {
        self.rooms.share(room).map_or(usize::MAX, |share| share.allowance(self.turns.length(), others_wait, now))
    }

    /// Records that a sleeping room was loaded. `is_called` is whether a call needs it.
    pub(crate) fn enter(&mut self, room: &RoomName, is_called: bool, now: Instant) {
        let json_bytes = self.rooms.sleeper(room).and_then(|sleeper| sleeper.json_bytes);
        let bytes = self.rooms.sleeper(room).map_or(0, Sleeper::bytes);
        if self.rooms.enter(room, is_called).is_some() {
            self.pace.charge_load(bytes, now);
        }
        for bytes in json_bytes {
            self.rooms.set_size(room, bytes, now);
        }
    }

    pub(crate) fn observe_commit(&mut self, took: Duration) {
        self.turns.observe_commit(took);
    }

    /// Records that `calls` calls of a room took `time` in a batch that has just ended.
    pub(crate) fn charge_room(&mut self, room: &RoomName, calls: u32, time: Duration, now: Instant) {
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
        self.payers.charge_time(payer, maker, time, now);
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
        self.payers.charge_bytes(payer, bytes, true, now);
    }
}

/// Returns the failure of a call whose method pauses for the time `left`.
fn method_paused(left: Duration) -> String {
    let seconds = left.as_secs() + 1;
    format!(
        "{PAUSED} after it has repeatedly taken over 100 ms to reject this caller or to fail: try again in {seconds} s"
    )
}

/// Decides where the delayed calls wait. A session's calls are decided in order, so a call that stays on the leader keeps
/// the later ones there. It is therefore logged as void if a later call needs to pass it.
fn place(asks: &[Ask<'_>], mut findings: Vec<Finding>, most: usize, facts: Facts, now: Instant) -> Schedule {
    /// The last call of a session that can run, and the last of those that has waited for [`READ_GRACE`].
    #[derive(Clone, Copy, Default)]
    struct Passing {
        any: Option<usize>,
        impatient: Option<usize>,
        /// Set at a call that nothing may pass, and in the second loop at the first call that stays on the leader.
        is_blocked: bool,
    }
    let mut sessions = BTreeMap::<Option<SessionKey>, Passing>::new();
    let mut delayed_pages = BTreeSet::new();
    for (at, (ask, finding)) in asks.iter().zip(&mut findings).enumerate() {
        let passing = sessions.entry(ask.session).or_default();
        match finding {
            Finding::Delayed(delay) => {
                delayed_pages.extend(ask.page);
                passing.is_blocked |= !ask.may_wait && *delay != Delay::Disk;
            }
            _ if ask.page.is_some_and(|page| delayed_pages.contains(&page)) => *finding = Finding::BehindPage,
            _ if passing.is_blocked => {}
            _ if now - ask.since >= READ_GRACE => {
                passing.any = Some(at);
                passing.impatient = Some(at);
            }
            _ => passing.any = Some(at),
        }
    }
    for passing in sessions.values_mut() {
        passing.is_blocked = false;
    }
    let mut schedule = Schedule::default();
    let mut runs = 0;
    let mut has_tried = false;
    for (at, (ask, finding)) in asks.iter().zip(findings).enumerate() {
        let passing = sessions.get_mut(&ask.session).expect("the first loop has added it");
        if let Finding::Delayed(delay) = finding
            && (delay != Delay::Read || now - ask.since >= 10 * READ_GRACE)
        {
            schedule.delays.push((at, delay));
        }
        let stays = |passer: Option<usize>| !ask.may_wait || (passer < Some(at) && !facts.is_queue_full);
        let verdict = match finding {
            _ if passing.is_blocked => Verdict::Wait(Place::Leader),
            // A new call could have the batch discarded again.
            Finding::Ready if runs >= most || (has_tried && ask.trial.is_none()) => {
                schedule.has_more = true;
                Verdict::Wait(Place::Leader)
            }
            Finding::Ready => Verdict::Run,
            Finding::Failed(message) => Verdict::Fail(Failure { message, at: None }),
            Finding::Paused(left) => {
                schedule.delays.push((at, Delay::Rejections));
                Verdict::Fail(Failure { message: method_paused(left), at: None })
            }
            Finding::Delayed(Delay::Read) if stays(passing.impatient) => Verdict::Wait(Place::Leader),
            Finding::Delayed(Delay::Flush | Delay::Payer) if stays(passing.any) => Verdict::Wait(Place::Leader),
            Finding::Delayed(Delay::Disk) => Verdict::Wait(Place::Caller),
            Finding::Delayed(Delay::Rejections) if ask.has_id => Verdict::Wait(Place::Caller),
            // A page that could drop a call after its trial would get a second draw of the random numbers.
            Finding::Delayed(_) if ask.trial.is_some_and(|trial| trial.misses > 0) => Verdict::Wait(Place::Node),
            // The page's repeats count against its rate limit, whereas its node would repeat the call for free.
            Finding::Delayed(Delay::Payer | Delay::Size) if ask.page.is_some() => Verdict::Wait(Place::Caller),
            Finding::Delayed(_) => Verdict::Wait(Place::Node),
            // The call is out of order. Its node treats it as it treats the earlier one.
            Finding::BehindPage => Verdict::Wait(Place::Caller),
        };
        runs += usize::from(verdict == Verdict::Run);
        has_tried |= verdict == Verdict::Run && ask.trial.is_some();
        passing.is_blocked |= verdict == Verdict::Wait(Place::Leader);
        schedule.verdicts.push(verdict);
    }
    if !facts.is_queue_full && schedule.verdicts.iter().all(|verdict| matches!(verdict, Verdict::Wait(_))) {
        // No call would pass the others, and their nodes would send them again at once, for as long as the delay lasts.
        let mut staying = BTreeSet::new();
        for (ask, verdict) in asks.iter().zip(&mut schedule.verdicts) {
            staying.extend((*verdict == Verdict::Wait(Place::Node)).then_some(ask.session));
            if staying.contains(&ask.session) {
                *verdict = Verdict::Wait(Place::Leader);
            }
        }
    }
    schedule
}
