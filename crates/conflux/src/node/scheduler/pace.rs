//! Spreads the loads for timers and sweeps over time while calls arrive, so that those calls come first.

use std::time::Duration;

use tokio::time::Instant;

use super::payers::time_for;

/// The pace applies for this long after a call.
const CALL_MEMORY: Duration = Duration::from_secs(1);

/// Each room takes this long at least. A large one takes as long as its load would take to pay for.
const ROOM_TIME: Duration = Duration::from_millis(1);

/// Rooms are read once this many are due, so that they share their batches. A busy leader catches up by at most `ROOMS_MAX`.
const ROOMS_MIN: u32 = 8;
const ROOMS_MAX: u32 = 64;

#[derive(Default)]
pub(crate) struct Pace {
    called_at: Option<Instant>,
    /// The time up to which the rooms so far have used up the pace.
    used_until: Option<Instant>,
}

impl Pace {
    pub(super) fn note_call(&mut self, now: Instant) {
        self.called_at = Some(now);
    }

    /// Returns the start of the time that no room has used, or `None` if the pace does not apply.
    fn unused_since(&self, now: Instant) -> Option<Instant> {
        self.called_at.filter(|at| now - *at < CALL_MEMORY)?;
        let earliest = now.checked_sub(ROOM_TIME * ROOMS_MAX).unwrap_or(now);
        Some(self.used_until.map_or(earliest, |until| until.max(earliest)))
    }

    /// Returns how long until rooms may be read again, if they must wait.
    pub(crate) fn until_due(&self, now: Instant) -> Option<Duration> {
        let due = (self.unused_since(now)? + ROOM_TIME * ROOMS_MIN).min(self.called_at? + CALL_MEMORY);
        (now < due).then(|| due - now)
    }

    /// Returns the number of rooms that may be read now.
    pub(crate) fn allowance(&self, now: Instant) -> usize {
        match self.unused_since(now) {
            None => usize::MAX,
            Some(_) if self.until_due(now).is_some() => 0,
            Some(since) => (now - since).div_duration_f64(ROOM_TIME) as usize,
        }
    }

    /// Records that the reads of this many rooms have begun.
    pub(crate) fn charge_reads(&mut self, rooms: usize, now: Instant) {
        self.used_until = self.unused_since(now).map(|since| since + ROOM_TIME * rooms as u32);
    }

    /// Records that a row of this size was loaded.
    pub(super) fn charge_load(&mut self, bytes: usize, now: Instant) {
        self.used_until = self.unused_since(now).map(|since| since + time_for(bytes, true).saturating_sub(ROOM_TIME));
    }
}
