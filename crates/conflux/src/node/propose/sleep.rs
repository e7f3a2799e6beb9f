//! The leader's work on sleeping rooms, and when that work is next due.

use std::time::Duration;

use conflux_core::level::SLEEP_LEVEL;
use conflux_core::sleep::{Clock, Due};
use conflux_core::{Container, Failure, RoomError, RoomName, Stamps, Store};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::base::settings::Settings;
use crate::node::propose::plan::Now;
use crate::node::propose::scans::{ScanStep, Scans};
use crate::node::scheduler::{Cause, ReadResult, Rooms, Scheduler, Unloaded};
use crate::raft::UNFLUSHED_BYTES_MAX;

/// Timers may keep this many times `--rooms-awake` rooms awake, but at least `UNCALLED_MIN`. So may a sweep.
const UNCALLED_FACTOR: usize = 4;
const UNCALLED_MIN: usize = 128;

/// A room is loaded this long before its timer is due. The timers of all loaded rooms run together, so a longer lead would
/// defeat the pace of the loads.
const TIMER_LEAD_MS: u64 = 30;

/// A call loads its room if the timer is due within this time, because it may become due before the call runs.
const TIMER_MARGIN_MS: u64 = 1000;

/// A room that could not sleep is examined again after this long, or after its next use.
pub(super) const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// After a room could not be read, the work that no call waits for is repeated after this long.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The leader's pause for each room that it puts to sleep, when the [backlog](crate::raft::Engine::backlog) is 2.
const FLUSH_PAUSE: Duration = Duration::from_millis(16);
const FLUSH_PAUSE_MAX: Duration = Duration::from_millis(750);

/// Returns how long the leader loads and creates no room after it has put `rooms` to sleep.
///
/// Rooms can change faster than the disk takes them. Without a pause, each flush would then take longer than the last, and
/// the log and the changes would fill the memory.
pub(super) fn flush_pause(backlog: f64, rooms: usize) -> Duration {
    let overrun = (backlog - 1.0).clamp(0.0, 10.0);
    FLUSH_PAUSE.mul_f64(overrun.powi(2) * rooms as f64).min(FLUSH_PAUSE_MAX)
}

/// The party that waits for a read of rooms. Each has its own threads, so that neither starves the other.
#[derive(Clone, Copy)]
pub(super) enum ReadFor {
    Calls,
    /// Timers, jobs, visits and the sweep.
    Leader,
}

/// The result of work that has read the file of sleeping rooms off the leader's task.
pub(super) enum EndedRead {
    /// Each result has the ticket of its read.
    Rooms { purpose: ReadFor, results: Vec<(u64, ReadResult)> },
    /// The next timers on one clock, in order.
    Timers(Result<Vec<(Due, RoomName)>, RoomError>),
}

/// The last room that could not be read or loaded.
pub(super) struct ReadFailure {
    pub(super) unloaded: Unloaded,
    /// When the work that no call waits for is repeated.
    pub(super) retry_at: Instant,
}

/// The leader's state for sleeping rooms. It lasts for one term.
pub(super) struct Sleep<C: Container> {
    /// The value of `--rooms-awake`.
    setting: Option<usize>,
    rooms_max: usize,
    /// For each clock, a time and room that no sleeping timer precedes. `None` if there is no such timer.
    pub(super) timers: [Option<(Due, String)>; 2],
    /// The running reads, which describe the present fork. The next three fields count them by their kind.
    pub(super) reads: FuturesUnordered<BoxFuture<'static, EndedRead>>,
    called_reads: usize,
    pub(super) uncalled_reads: usize,
    pub(super) timer_reads: usize,
    /// The running step of a pass over the sleeping rooms.
    pub(super) step: Option<BoxFuture<'static, ScanStep>>,
    pub(super) failure: Option<ReadFailure>,
    /// The last room that could not be written.
    pub(super) unsaved: Option<(RoomName, Failure)>,
    pub(super) scans: Scans<C>,
}

/// Returns the value of [`Sleep::timers`] that makes the leader read all timers from the beginning.
pub(super) fn first_timers() -> [Option<(Due, String)>; 2] {
    [Clock::Elapsed, Clock::Wall].map(|clock| Some((Due { clock, at_ms: 0 }, String::new())))
}

/// Returns the milliseconds until a room with this timer must be loaded.
pub(super) fn until_load(due: Due, stamps: Stamps) -> u64 {
    until_timer(due, stamps).saturating_sub(TIMER_LEAD_MS)
}

/// Returns whether this timer may have to run before a call of its room that is about to run.
pub(super) fn may_precede_call(due: Due, stamps: Stamps) -> bool {
    until_timer(due, stamps) <= TIMER_MARGIN_MS
}

fn until_timer(due: Due, stamps: Stamps) -> u64 {
    let now_ms = if due.clock == Clock::Wall { stamps.time_ms } else { stamps.elapsed.as_millis() as u64 };
    due.at_ms.saturating_sub(now_ms)
}

pub(super) fn awake_count<C: Container>(store: &Store<C>) -> usize {
    store.container().rooms().map_or(0, |rooms| rooms.count(store.state()))
}

/// Returns whether the changes of sleeping rooms have filled the memory, because they cannot be written.
pub(super) fn is_disk_full<C: Container>(store: &Store<C>) -> bool {
    store.sleeping().changed_bytes() > UNFLUSHED_BYTES_MAX
}

impl<C: Container> Sleep<C> {
    pub(super) fn new(settings: &Settings) -> Self {
        Sleep {
            setting: settings.rooms_awake(),
            rooms_max: settings.rooms_max(),
            timers: first_timers(),
            reads: FuturesUnordered::new(),
            called_reads: 0,
            uncalled_reads: 0,
            timer_reads: 0,
            step: None,
            failure: None,
            unsaved: None,
            scans: Scans::default(),
        }
    }

    /// Starts on a new fork. `is_continued` is whether it has all batches of the last one.
    pub(super) fn restart(&mut self, is_continued: bool) {
        self.timers = first_timers();
        self.reads = FuturesUnordered::new();
        self.called_reads = 0;
        self.uncalled_reads = 0;
        self.timer_reads = 0;
        self.step = None;
        self.scans.restart(is_continued);
    }

    /// Returns the number of threads that are reading rooms for a purpose.
    pub(super) fn room_reads(&mut self, purpose: ReadFor) -> &mut usize {
        match purpose {
            ReadFor::Calls => &mut self.called_reads,
            ReadFor::Leader => &mut self.uncalled_reads,
        }
    }

    /// Returns the number of rooms that the settings allow to be awake, or `None` if no room may sleep.
    pub(super) fn limit(&self, store: &Store<C>) -> Option<usize> {
        let count = store.room_count().filter(|_| store.level() >= SLEEP_LEVEL)?;
        // A leader without the setting loads all rooms, unless they would exceed its limit.
        let are_too_many = store.sleeping().count() > 0 && count > self.rooms_max;
        self.setting.or(are_too_many.then_some(self.rooms_max))
    }

    /// Like [`limit`](Self::limit), but also follows the needs of an upgrade that is about to happen.
    pub(super) fn awake_max(&self, store: &Store<C>) -> Option<usize> {
        self.scans.limit(self.limit(store)?)
    }

    /// Returns the number of rooms that are to sleep now.
    pub(super) fn excess(&self, store: &Store<C>) -> usize {
        self.awake_max(store).map_or(0, |awake_max| awake_count(store).saturating_sub(awake_max))
    }

    /// Returns the number of rooms that timers may keep awake. A sweep may keep as many.
    pub(super) fn uncalled_max(&self, store: &Store<C>) -> usize {
        self.limit(store).map_or(usize::MAX, |limit| limit.saturating_mul(UNCALLED_FACTOR).max(UNCALLED_MIN))
    }

    /// Returns whether a sleeping room may have a timer on the clock of the elapsed time.
    pub(super) fn awaits_elapsed(&self, store: &Store<C>) -> bool {
        store.sleeping().count() > 0 && (self.timers[Clock::Elapsed as usize].is_some() || self.timer_reads > 0)
    }

    /// Records a failure. It does not put off the retry of an earlier one.
    pub(super) fn fail(&mut self, unloaded: Unloaded, now: Instant) {
        let retry_at = self.failure.as_ref().map_or(now + RETRY_PAUSE, |failure| failure.retry_at);
        self.failure = Some(ReadFailure { unloaded, retry_at });
    }

    /// Returns how long until a room is to sleep or to be loaded, or a timer is to be read. The end of a read may change that.
    pub(super) fn until_due(&self, store: &Store<C>, scheduler: &Scheduler, now: Now) -> Option<Duration> {
        debug_assert_eq!(self.reads.len(), self.called_reads + self.uncalled_reads + self.timer_reads);
        let rooms = scheduler.rooms();
        let until = |at: Instant| at.saturating_duration_since(now.instant);
        let sleeps = match self.excess(store) {
            0 => None,
            _ if rooms.is_ordered() => Some(rooms.until_any(now.instant).unwrap_or(BUSY_PAUSE)),
            _ => Some(Duration::ZERO),
        };
        let retry = self.failure.as_ref().map(|failure| until(failure.retry_at));
        let timers = self.until_timers(store, rooms, now.stamps);
        let loads = rooms.loadable().next().map(|_| Duration::ZERO);
        let paced_reads = scheduler.pace().resume_at().map(until);
        let first = [sleeps, retry, timers, loads, paced_reads].into_iter().flatten().min();

        // The leader does not wake for this work during a pause for the flush. It always wakes when that pause ends.
        let pause = scheduler.rest_of_pause(now.instant);
        if pause.is_zero() { first } else { Some(first.unwrap_or_default().max(pause)) }
    }

    /// Returns how long until timers are to be read, or `None` if another event must happen first.
    fn until_timers(&self, store: &Store<C>, rooms: &Rooms, stamps: Stamps) -> Option<Duration> {
        if store.sleeping().count() == 0 || is_disk_full(store) || self.timer_reads > 0 || rooms.is_wanted(Cause::Timer)
        {
            return None;
        }
        self.timers.iter().flatten().map(|(due, _)| Duration::from_millis(until_load(*due, stamps))).min()
    }

    /// Returns the most serious status warning about sleeping rooms.
    pub(super) fn problem(&self, store: &Store<C>, scheduler: &Scheduler) -> Option<String> {
        if let Some(failure) = &self.failure {
            return Some(failure.unloaded.error.to_string());
        }
        if is_disk_full(store) {
            let who = "users and timers must wait for rooms that are not awake";
            return Some(format!("{who}, because the sleeping rooms cannot be written to the disk: free some space"));
        }
        for (cause, who) in [(Cause::Timer, "the timers of sleeping rooms"), (Cause::Sweep, "the last upgrade's sweep")]
        {
            if scheduler.rooms().is_halted(cause, self.uncalled_max(store)) {
                let advice = "raise `--rooms-awake`, or end their open effects";
                return Some(format!("{who} must wait, because too many loaded rooms cannot sleep: {advice}"));
            }
        }
        if let Some(limit) = self.limit(store).filter(|_| self.setting.is_none()) {
            return Some(format!(
                "rooms sleep without `--rooms-awake`, because there are more than the {limit} of `--rooms-max`"
            ));
        }
        let unsaved = self.unsaved.as_ref().map(|(room, why)| format!("room {room:?} cannot sleep: {why}"));
        unsaved.or_else(|| self.scans.progress(store))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Models callers that each wait for their answer, and a disk that takes `flushed` rooms a second. A room adds 4 KiB
    /// to a log whose limit is 16 MiB. Returns the largest backlog, and the number of rooms a second.
    fn saturate(callers: usize, flushed: f64) -> (f64, f64) {
        let mut backlog = 0.0_f64;
        let mut largest = 0.0_f64;
        let mut rooms = 0;
        let mut now = 0.0;
        let mut flush_end = 0.0;
        while now < 3600.0 {
            if now >= flush_end && backlog >= 0.5 {
                flush_end = now + std::mem::take(&mut backlog) * 4096.0 / flushed;
            }
            backlog += callers as f64 / 4096.0;
            now += callers as f64 / 5000.0;
            now += flush_pause(backlog, callers).as_secs_f64().min((flush_end - now).max(0.0));
            largest = largest.max(backlog);
            rooms += callers;
        }
        (largest, rooms as f64 / now)
    }

    #[test]
    fn pauses_bound_the_backlog_and_keep_a_slow_disk_busy() {
        for (callers, flushed) in [(1, 100.0), (32, 100.0), (256, 500.0), (1024, 1500.0), (1024, 4000.0)] {
            let (backlog, rate) = saturate(callers, flushed);
            assert!(backlog < 3.5 && rate > 0.85 * flushed, "{callers} callers, {flushed}: {backlog}, {rate}");
        }
    }

    #[test]
    fn a_fast_disk_causes_no_pause() {
        assert!(saturate(256, 20_000.0).1 > 4999.0);
    }
}
