//! Leaves a gap after each slow turn of a user on the tables.
//!
//! The writer and all other selects wait for a turn. An account allows bursts, so several slow turns could follow each other.
//! A sign-in needs a few passes of the writer, and would wait for one turn before each pass.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::tables::Payer;

/// A turn that takes less than this causes no pause.
pub(super) const SLOW_TURN: Duration = Duration::from_millis(10);

/// The ends of the current pauses. Turns follow each other, so there are few.
#[derive(Default)]
pub(super) struct Pauses(BTreeMap<Payer, Instant>);

impl Pauses {
    /// Records a turn that has ended `now`. After a slow one, its payer pauses for as long as it took.
    pub(super) fn note_turn(&mut self, payer: impl FnOnce() -> Option<Payer>, took: Duration, now: Instant) {
        self.0.retain(|_, end| now < *end);
        if took >= SLOW_TURN
            && let Some(payer) = payer()
        {
            self.0.insert(payer, now + took);
        }
    }

    /// Returns the end of a payer's pause, if that is after `now`.
    pub(super) fn end_of(&self, payer: impl FnOnce() -> Option<Payer>, now: Instant) -> Option<Instant> {
        if self.0.is_empty() {
            return None;
        }
        self.0.get(&payer()?).copied().filter(|end| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_turn_pauses_its_payer() {
        let eve = || Some(Payer::Address(1));
        let anna = || Some(Payer::Address(2));
        let now = Instant::now();
        let end = now + SLOW_TURN * 9;
        let mut pauses = Pauses::default();
        pauses.note_turn(eve, SLOW_TURN * 9, now);
        pauses.note_turn(anna, SLOW_TURN / 2, now);

        assert_eq!(pauses.end_of(eve, now), Some(end));
        assert_eq!(pauses.end_of(anna, now), None);
        assert_eq!(pauses.end_of(eve, end), None);
        pauses.note_turn(anna, Duration::ZERO, end);
        assert!(pauses.0.is_empty());
    }
}
