//! The leader's work on sleeping rooms, and when that work is next due.

use std::time::Duration;

use conflux_core::level::SLEEP_LEVEL;
use conflux_core::sleep::{Clock, Due};
use conflux_core::{Container, RoomError, RoomName, Stamps, Store};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use crate::base::settings::Settings;
use crate::node::propose::plan::Now;
use crate::node::propose::scans::{Scans, Step};
use crate::node::scheduler::{Cause, Found, Scheduler, Unloaded};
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
    FLUSH_PAUSE.mul_f64((backlog - 1.0).clamp(0.0, 10.0).powi(2) * rooms as f64).min(FLUSH_PAUSE_MAX)
}

/// The result of work that has read the file of sleeping rooms off the leader's task.
pub(super) enum Read {
    /// Whether calls wait for the rooms, and the ticket and the result of each.
    Rooms(bool, Vec<(u64, Found)>),
    /// The next timers on a clock.
    Timers(Clock, Result<Vec<(Due, RoomName)>, RoomError>),
}

/// The leader's state for sleeping rooms. It lasts for one term.
pub(crate) struct Sleep<C: Container> {
    setting: Option<usize>,
    rooms_max: usize,
    /// For each clock, a time and room that no sleeping timer precedes. `None` if there is no such timer.
    pub(super) timers: [Option<(Due, String)>; 2],
    /// The running reads, and how many of them read rooms without calls, rooms with calls, and timers.
    /// They describe the present working copy of the state.
    pub(super) reads: FuturesUnordered<BoxFuture<'static, Read>>,
    pub(super) room_reads: [usize; 2],
    pub(super) timer_reads: usize,
    /// The running step of a pass over the sleeping rooms.
    pub(super) step: Option<BoxFuture<'static, Step>>,
    /// The last room that could not be read, and when to retry.
    pub(super) failure: Option<(Unloaded, Instant)>,
    /// The last room that could not be written.
    pub(super) unsaved: Option<(RoomName, String)>,
    pub(super) scans: Scans<C>,
}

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
            room_reads: [0; 2],
            timer_reads: 0,
            step: None,
            failure: None,
            unsaved: None,
            scans: Scans::default(),
        }
    }

    /// Starts on a new working copy of the state. `is_continued` is whether it has all batches of the last one.
    pub(super) fn restart(&mut self, is_continued: bool) {
        self.timers = first_timers();
        self.reads = FuturesUnordered::new();
        self.step = None;
        self.room_reads = [0; 2];
        self.timer_reads = 0;
        self.scans.restart(is_continued);
    }

    /// Returns the number of rooms that may be awake, or `None` if no room may sleep.
    pub(super) fn limit(&self, store: &Store<C>) -> Option<usize> {
        let count = store.room_count().filter(|_| store.level() >= SLEEP_LEVEL)?;
        self.setting.or((store.sleeping().count() > 0 && count > self.rooms_max).then_some(self.rooms_max))
    }

    /// Returns the number of rooms that are to sleep now.
    pub(super) fn excess(&self, store: &Store<C>) -> usize {
        let limit = self.limit(store).and_then(|limit| self.scans.limit(limit));
        limit.map_or(0, |limit| awake_count(store).saturating_sub(limit))
    }

    /// Returns the number of rooms that timers may keep awake. A sweep may keep as many.
    pub(super) fn uncalled_max(&self, store: &Store<C>) -> usize {
        self.limit(store).map_or(usize::MAX, |limit| limit.saturating_mul(UNCALLED_FACTOR).max(UNCALLED_MIN))
    }

    pub(super) fn awaits_elapsed(&self, store: &Store<C>) -> bool {
        store.sleeping().count() > 0 && (self.timers[Clock::Elapsed as usize].is_some() || self.timer_reads > 0)
    }

    pub(super) fn fail(&mut self, error: Unloaded, now: Instant) {
        self.failure = Some((error, self.failure.as_ref().map_or(now + RETRY_PAUSE, |(_, at)| *at)));
    }

    /// Returns how long until a room is to sleep or to be loaded, or a timer is to be read. The end of a read may change that.
    pub(super) fn until_due(&self, store: &Store<C>, scheduler: &Scheduler, now: Now) -> Option<Duration> {
        let rooms = &scheduler.rooms;
        let sleeps = if rooms.is_ordered { rooms.until_any(now.instant) } else { Some(Duration::ZERO) };
        let sleeps = (self.excess(store) > 0).then(|| sleeps.unwrap_or(BUSY_PAUSE));
        let retry = self.failure.as_ref().map(|(_, at)| at.saturating_duration_since(now.instant));
        let may_read_timers = store.sleeping().count() > 0
            && !is_disk_full(store)
            && self.timer_reads == 0
            && !rooms.is_wanted(Cause::Timer);
        let timers = self.timers.iter().flatten().filter(|_| may_read_timers);
        let timers = timers.map(|(due, _)| Duration::from_millis(until_load(*due, now.stamps))).min();
        let loads = rooms.loadable().next().map(|_| Duration::ZERO);
        let pause = scheduler.paused_until.map(|until| until.saturating_duration_since(now.instant));
        let reads = scheduler.pace.resume_at.map(|at| at.saturating_duration_since(now.instant));
        let until = [sleeps, retry, timers, loads, reads].into_iter().flatten().min();
        until.map(|until| until.max(pause.unwrap_or_default())).or(pause.filter(|pause| !pause.is_zero()))
    }

    pub(super) fn problem(&self, store: &Store<C>, scheduler: &Scheduler) -> Option<String> {
        if let Some((Unloaded { error, .. }, _)) = &self.failure {
            return Some(error.to_string());
        }
        if is_disk_full(store) {
            let who = "users and timers must wait for rooms that are not awake";
            return Some(format!("{who}, because the sleeping rooms cannot be written to the disk: free some space"));
        }
        for (cause, who) in [(Cause::Timer, "the timers of sleeping rooms"), (Cause::Sweep, "the last upgrade's sweep")]
        {
            if scheduler.rooms.is_halted(cause, self.uncalled_max(store)) {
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
            rooms = rooms + callers;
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
