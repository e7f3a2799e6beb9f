//! The leader's knowledge of the rooms that are awake, and of when it must next move one.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::level::SLEEP_LEVEL;
use conflux_core::sleep::{Clock, Due};
use conflux_core::{Container, RoomError, RoomName, Stamps, Store};
use tokio::time::Instant;

use crate::base::settings::Settings;
use crate::node::propose::awake::Awake;
use crate::node::propose::plan::Now;
use crate::node::propose::scans::Scans;
use crate::raft::UNFLUSHED_BYTES_MAX;

/// A room is loaded this long before its timer is due.
const TIMER_LEAD_MS: u64 = 1000;

/// A room that could not sleep is examined again after this long, or after its next use.
pub(super) const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// After a room could not be read, the work that no call waits for is repeated after this long.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The leader's pause for each room that it puts to sleep, when the [backlog](crate::raft::Engine::backlog) is 2.
const FLUSH_PAUSE: Duration = Duration::from_millis(16);
const FLUSH_PAUSE_MAX: Duration = Duration::from_millis(750);
const FLUSH_POLL: Duration = Duration::from_millis(20);

/// Returns how long the leader pauses after it has put `rooms` to sleep.
///
/// Rooms can change faster than the disk takes them. Without a pause, each flush would then take longer than the last, and
/// the log and the changes would fill the memory.
pub(super) fn flush_pause(backlog: f64, rooms: usize) -> Duration {
    FLUSH_PAUSE.mul_f64((backlog - 1.0).clamp(0.0, 10.0).powi(2) * rooms as f64).min(FLUSH_PAUSE_MAX)
}

/// The leader's state for sleeping rooms. It lasts for one term.
pub(crate) struct Sleep<C: Container> {
    setting: Option<usize>,
    rooms_max: usize,
    pub(super) awake: Awake,
    /// Whether `awake` has the rooms of the present working copy.
    pub(super) is_listed: bool,
    /// For each clock, a time and room that no sleeping timer precedes. `None` if there is no such timer.
    pub(super) timers: [Option<(Due, String)>; 2],
    /// The rooms that a scan has selected for loading.
    pub(super) wanted: BTreeSet<RoomName>,
    /// The last room that could not be read, and when to retry.
    pub(super) failure: Option<(Unloaded, Instant)>,
    /// The last room that could not be written.
    pub(super) unsaved: Option<(RoomName, String)>,
    /// Until when users' calls that need another room are refused.
    pub(super) overloaded_until: Option<Instant>,
    /// Until when no room is loaded for a timer or an upgrade either.
    pub(super) halted_until: Option<Instant>,
    /// Until when calls, and loads for timers and upgrades, wait so that the flush catches up. See [`flush_pause`].
    pub(super) paused_until: Option<Instant>,
    pub(super) scans: Scans<C>,
}

pub(super) fn first_timers() -> [Option<(Due, String)>; 2] {
    [Clock::Elapsed, Clock::Wall].map(|clock| Some((Due { clock, at_ms: 0 }, String::new())))
}

/// Returns the milliseconds until a room with this timer must be loaded.
pub(super) fn until_load(due: Due, stamps: Stamps) -> u64 {
    let now_ms = if due.clock == Clock::Wall { stamps.time_ms } else { stamps.elapsed.as_millis() as u64 };
    due.at_ms.saturating_sub(now_ms.saturating_add(TIMER_LEAD_MS))
}

pub(super) fn awake_count<C: Container>(store: &Store<C>) -> usize {
    store.container().rooms().map_or(0, |rooms| rooms.count(store.state()))
}

impl<C: Container> Sleep<C> {
    pub(super) fn new(settings: &Settings) -> Self {
        Sleep {
            setting: settings.rooms_awake(),
            rooms_max: settings.rooms_max(),
            awake: Awake::default(),
            is_listed: false,
            timers: first_timers(),
            wanted: BTreeSet::new(),
            failure: None,
            unsaved: None,
            overloaded_until: None,
            halted_until: None,
            paused_until: None,
            scans: Scans::default(),
        }
    }

    /// Starts on a new working copy of the state. `is_continued` is whether it has all batches of the last one.
    pub(super) fn restart(&mut self, is_continued: bool) {
        (self.is_listed, self.timers) = (false, first_timers());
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

    /// Returns whether some of the rooms that are awake may be able to sleep now.
    pub(super) fn has_candidates(&self, now: Instant) -> bool {
        !self.is_listed || self.awake.until_any(now) == Some(Duration::ZERO)
    }

    pub(super) fn is_overloaded(&self, now: Instant) -> bool {
        self.overloaded_until.is_some_and(|until| now < until)
    }

    pub(super) fn is_halted(&self, now: Instant) -> bool {
        self.halted_until.is_some_and(|until| now < until)
    }

    /// During a pause for a flush, returns when to check again. The end of the flush ends the pause.
    pub(super) fn pause(&self, now: Instant) -> Option<Duration> {
        self.paused_until.filter(|until| now < *until).map(|until| (until - now).min(FLUSH_POLL))
    }

    pub(super) fn awaits_elapsed(&self, store: &Store<C>) -> bool {
        store.sleeping().count() > 0 && self.timers[Clock::Elapsed as usize].is_some()
    }

    /// Records that an action has changed a room.
    pub(super) fn touch(&mut self, room: &RoomName, exists: impl FnOnce() -> bool) {
        if self.is_listed {
            if exists() { self.awake.touch(room, true) } else { self.awake.forget(room) }
        }
    }

    pub(super) fn fail(&mut self, error: Unloaded, now: Instant) {
        self.failure = Some((error, self.failure.as_ref().map_or(now + RETRY_PAUSE, |(_, at)| *at)));
    }

    /// Returns how long until a room is to sleep or to be loaded.
    pub(super) fn until_due(&self, store: &Store<C>, has_visits: bool, now: Now) -> Option<Duration> {
        let sleeps = (self.excess(store) > 0).then(|| self.awake.until_any(now.instant).filter(|_| self.is_listed));
        let sleeps = sleeps.map(|until| until.unwrap_or(if self.is_listed { BUSY_PAUSE } else { Duration::ZERO }));
        let retry = self.failure.as_ref().map(|(_, at)| at.saturating_duration_since(now.instant));
        let timers = self.timers.iter().flatten().map(|(due, _)| Duration::from_millis(until_load(*due, now.stamps)));
        let pause = |is_paused| if is_paused { BUSY_PAUSE } else { Duration::ZERO };
        let upkeep = timers.chain((!self.wanted.is_empty()).then_some(Duration::ZERO));
        let upkeep = upkeep.map(|until| until.max(pause(self.is_halted(now.instant))));
        let loads = upkeep.chain(has_visits.then(|| pause(self.is_overloaded(now.instant)))).min();
        let loads = loads.filter(|_| store.sleeping().count() > 0);
        let until = [sleeps, retry, loads].into_iter().flatten().min();
        until.map(|until| until.max(self.pause(now.instant).unwrap_or_default()))
    }

    pub(super) fn problem(&self, store: &Store<C>, now: Instant) -> Option<String> {
        if let Some((Unloaded { error, .. }, _)) = &self.failure {
            return Some(error.to_string());
        }
        if self.is_overloaded(now) {
            let why = match store.sleeping().changed_bytes() > UNFLUSHED_BYTES_MAX {
                true => "the sleeping rooms cannot be written to the disk: free some space",
                false => "too many rooms cannot sleep: raise `--rooms-awake`, or end their open effects",
            };
            let who = if self.is_halted(now) { "users and timers" } else { "users" };
            return Some(format!("{who} must wait for rooms that are not awake, because {why}"));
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

/// Why a room was not loaded.
#[derive(Clone)]
pub(super) struct Unloaded {
    pub(super) error: RoomError,
    /// Whether the disk failed, so that a later attempt or another leader may succeed. Otherwise the container did.
    pub(super) is_disk_error: bool,
}

impl Unloaded {
    pub(super) fn of_disk(error: RoomError) -> Unloaded {
        Unloaded { error, is_disk_error: true }
    }

    pub(super) fn of_container(error: RoomError) -> Unloaded {
        Unloaded { error, is_disk_error: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Models callers that each wait for their answer, and a disk that takes `flushed` rooms a second. A room adds 4 KiB
    /// to a log whose limit is 16 MiB. Returns the largest backlog, and the number of rooms a second.
    fn saturate(callers: usize, flushed: f64) -> (f64, f64) {
        let (mut backlog, mut largest, mut rooms, mut now, mut flush_end) = (0.0_f64, 0.0_f64, 0, 0.0, 0.0);
        while now < 3600.0 {
            if now >= flush_end && backlog >= 0.5 {
                flush_end = now + std::mem::take(&mut backlog) * 4096.0 / flushed;
            }
            backlog += callers as f64 / 4096.0;
            now += callers as f64 / 5000.0;
            now += flush_pause(backlog, callers).as_secs_f64().min((flush_end - now).max(0.0));
            (largest, rooms) = (largest.max(backlog), rooms + callers);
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
