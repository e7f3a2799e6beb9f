//! Spreads the loads for timers and sweeps over time while calls arrive, so that those calls come first.

use std::time::Duration;

use tokio::time::Instant;

use super::payers::{RowUse, time_for};
use super::rooms::Cause;

/// The pace applies for this long after a call.
const CALL_MEMORY: Duration = Duration::from_secs(1);

/// Each room takes this long at least. A large one takes as long as its load would take to pay for.
const ROOM_TIME: Duration = Duration::from_millis(1);

/// Rooms are read once this much time is unused, so that they share their batches. A busy leader catches up by at most
/// `UNUSED_MAX`.
const UNUSED_MIN: Duration = Duration::from_millis(8);
const UNUSED_MAX: Duration = Duration::from_millis(64);

/// A row's size is known only after its read, so several large ones may arrive at once. They delay others by at most this.
const DEBT_MAX: Duration = Duration::from_secs(2);

/// Gives each room a span of time, and lets it be read once that span lies in the past.
#[derive(Default)]
pub(crate) struct LoadPace {
    /// When the last call arrived.
    called_at: Option<Instant>,
    /// The time up to which the rooms so far have used up the pace.
    used_until: Option<Instant>,
    /// The time that the last loaded row took, which predicts that of the next ones.
    row_time: Duration,
    is_sweep_first: bool,
    /// When to read the rooms that the pace has held back.
    resume_at: Option<Instant>,
}

impl LoadPace {
    pub(crate) fn note_call(&mut self, now: Instant) {
        self.called_at = Some(now);
    }

    /// Returns whether a call has arrived recently.
    pub(super) fn has_calls(&self, now: Instant) -> bool {
        self.called_at.is_some_and(|at| now - at < CALL_MEMORY)
    }

    /// Returns the causes in the order in which their rooms are read. Timers and the sweep take turns.
    pub(crate) fn causes(&self) -> [Cause; 3] {
        if self.is_sweep_first {
            [Cause::Visit, Cause::Sweep, Cause::Timer]
        } else {
            [Cause::Visit, Cause::Timer, Cause::Sweep]
        }
    }

    /// Returns the start of the time that no room has used, or `None` if the pace does not apply.
    fn unused_since(&self, now: Instant) -> Option<Instant> {
        if !self.has_calls(now) {
            return None;
        }
        let ago = |time| now.checked_sub(time).unwrap_or(now);
        match self.used_until {
            Some(until) if now < until + CALL_MEMORY => Some(until.max(ago(UNUSED_MAX))),
            // After a second without loads, there is nothing to catch up on.
            _ => Some(ago(UNUSED_MIN)),
        }
    }

    /// Returns the number of rooms that may be read now, or else the time until which they must wait.
    pub(crate) fn allowance(&self, now: Instant) -> Result<usize, Instant> {
        let Some((since, called_at)) = self.unused_since(now).zip(self.called_at) else { return Ok(usize::MAX) };
        if now < since + UNUSED_MIN {
            // The wait also ends when the pace no longer applies.
            return Err((since + UNUSED_MIN).min(called_at + CALL_MEMORY));
        }
        let rooms = (now - since).div_duration_f64(self.row_time.max(ROOM_TIME)) as usize;
        Ok(rooms.max(1))
    }

    /// Returns when to read the rooms that the pace has held back.
    pub(crate) fn resume_at(&self) -> Option<Instant> {
        self.resume_at
    }

    pub(crate) fn set_resume_at(&mut self, resume_at: Option<Instant>) {
        self.resume_at = resume_at;
    }

    /// Records that the reads of this many rooms have begun.
    pub(crate) fn charge_reads(&mut self, cause: Cause, rooms: usize, now: Instant) {
        if rooms > 0 {
            self.is_sweep_first = cause == Cause::Timer;
            self.charge(ROOM_TIME * rooms as u32, now);
        }
    }

    /// Records that a row of this size was loaded.
    pub(crate) fn charge_load(&mut self, bytes: usize, now: Instant) {
        self.row_time = time_for(bytes, RowUse::Load);
        // The read has been charged `ROOM_TIME` already.
        self.charge(self.row_time.saturating_sub(ROOM_TIME), now);
    }

    fn charge(&mut self, time: Duration, now: Instant) {
        self.used_until = self.unused_since(now).map(|since| (since + time).min(now + DEBT_MAX));
    }
}
