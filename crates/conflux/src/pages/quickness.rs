//! Decides whether a page's work is quick enough for the reserve of its account.

use std::time::Duration;

/// A turn that takes at least this long is slow.
const SLOW_TURN: Duration = Duration::from_millis(5);

/// A page loses the reserve after this many slow turns without a quick update between them. A single turn may be slow because
/// the operating system has interrupted it, and the page would then wait for every slow page of its address.
const SLOW_TURNS_MAX: u8 = 2;

/// The record of a page's recent turns.
#[derive(Default)]
pub(super) struct Quickness {
    /// The number of slow turns that would end the page's use of the reserve. It is `None` before the first turn.
    turns_left: Option<u8>,
}

impl Quickness {
    pub(super) fn is_quick(&self) -> bool {
        self.turns_left.is_some_and(|left| left > 0)
    }

    /// Records a turn in which views ran.
    pub(super) fn note_update(&mut self, took: Duration) {
        if took < SLOW_TURN {
            self.turns_left = Some(SLOW_TURNS_MAX);
        } else {
            self.note_slow_turn();
        }
    }

    /// Records a turn in which only a signal was checked. A quick one says nothing about views that have been slow.
    pub(super) fn note_signal(&mut self, took: Duration) {
        if took < SLOW_TURN {
            self.turns_left = self.turns_left.or(Some(1));
        } else {
            self.note_slow_turn();
        }
    }

    fn note_slow_turn(&mut self) {
        self.turns_left = Some(self.turns_left.map_or(0, |left| left.saturating_sub(1)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `u` is an update and `s` is a signal. A capital letter is a slow turn.
    fn is_quick_after(turns: &str) -> bool {
        let mut quickness = Quickness::default();
        for turn in turns.chars() {
            let took = if turn.is_uppercase() { SLOW_TURN } else { Duration::ZERO };
            match turn {
                'u' | 'U' => quickness.note_update(took),
                _ => quickness.note_signal(took),
            }
        }
        quickness.is_quick()
    }

    #[test]
    fn one_interrupted_turn_keeps_the_reserve() {
        for turns in ["u", "s", "uU", "uS", "uUs", "uUuU", "UUu"] {
            assert!(is_quick_after(turns), "{turns}");
        }
    }

    #[test]
    fn new_pages_and_slow_ones_have_no_reserve() {
        for turns in ["", "U", "S", "sU", "uUU", "uUS", "uUsU", "uUUs"] {
            assert!(!is_quick_after(turns), "{turns}");
        }
    }
}
