//! Shares the leader's time between rooms.
//!
//! A room gets one turn in each batch. The times of the room's last calls predict how many fit into it.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::SessionKey;
use tokio::time::Instant;

/// The time that one room gets in a batch while commits are fast. One call may always run, however long it takes.
const TURN_MIN: Duration = Duration::from_millis(4);

/// The turn of a room in which only an import calls. It fits most of a round, whose other calls would be postponed and sent
/// again.
const IMPORT_TURN: Duration = Duration::from_millis(20);

/// The leader's own calls get this many places in a batch while commits are fast, and otherwise one for each `OWN_CALL_TIME` of
/// a commit. A distant cluster thus makes as many in a second.
const OWN_CALLS_MIN: usize = 64;
const OWN_CALL_TIME: Duration = Duration::from_micros(125);

/// A batch ends after this time, because a prediction was wrong or its calls could not wait.
pub(crate) const BATCH_TIME_MAX: Duration = Duration::from_millis(25);

/// A room's share is forgotten once it has not used half a turn for this long.
pub(super) const MEMORY: Duration = Duration::from_secs(5);

/// Returns how many calls that take `per_call` fit into a turn.
pub(super) fn calls_in(turn: Duration, per_call: Duration) -> usize {
    usize::try_from(turn.as_nanos() / per_call.as_nanos().max(1)).unwrap_or(usize::MAX).max(1)
}

/// Returns the prediction for the next call. It rises at once, and falls gradually.
pub(super) fn predict(before: Duration, latest: Duration) -> Duration {
    latest.max((before + latest) / 2)
}

/// Adapts the length of a turn to the time of a commit.
#[derive(Default)]
pub(super) struct Turns {
    /// The shortest recent time of a commit. An average would grow with the turns, because they delay its measurement.
    commit_time: Duration,
    /// The shortest time of any commit of the term, which no load can raise.
    fastest_commit: Option<Duration>,
}

impl Turns {
    pub(super) fn observe_commit(&mut self, took: Duration) {
        // The estimate falls at once, and rises gradually.
        self.commit_time = took.min(self.commit_time + self.commit_time / 8 + TURN_MIN / 4);
        self.fastest_commit = Some(self.fastest_commit.map_or(took, |fastest| fastest.min(took)));
    }

    /// Returns how many of the leader's own calls fit into a batch that other calls may have to wait for.
    pub(super) fn own_calls(&self) -> usize {
        calls_in(self.fastest_commit.unwrap_or_default(), OWN_CALL_TIME).max(OWN_CALLS_MIN)
    }

    /// Returns the length of a turn. A postponed call loses a commit, so slow commits need longer turns.
    pub(super) fn length(&self) -> Duration {
        (self.commit_time / 2).clamp(TURN_MIN, BATCH_TIME_MAX)
    }
}

/// The recent use of the leader by a busy room.
pub(super) struct Share {
    per_call: Duration,
    /// After a long turn, the room yields to other rooms for as long as that turn took.
    rests_until: Instant,
    /// When the room last used at least half a turn.
    busy_at: Instant,
    /// When a call from each node's session last ran. The node that has waited longest goes first.
    served: BTreeMap<Option<SessionKey>, Instant>,
    /// Whether the room's calls for the next batch are all from an import.
    pub(super) is_importing: bool,
}

impl Share {
    /// Returns a share for a room whose `calls` have taken at least half a turn.
    pub(super) fn if_busy(calls: u32, time: Duration, turn: Duration, now: Instant) -> Option<Share> {
        if time < turn / 2 {
            return None;
        }
        let mut share = Share {
            per_call: Duration::ZERO,
            rests_until: now,
            busy_at: now,
            served: BTreeMap::new(),
            is_importing: false,
        };
        share.observe(calls, time, turn, now);
        Some(share)
    }

    /// Records that `calls` calls of the room took `time` in one batch.
    pub(super) fn observe(&mut self, calls: u32, time: Duration, turn: Duration, now: Instant) {
        self.per_call = predict(self.per_call, time / calls.max(1));
        if time >= turn / 2 {
            self.busy_at = now;
        }
        if time > 2 * self.own_turn(turn) {
            self.rests_until = now + time;
        }
        self.is_importing = false;
    }

    /// Returns the length of this room's turn, given that of other rooms.
    fn own_turn(&self, turn: Duration) -> Duration {
        if self.is_importing { turn.max(IMPORT_TURN) } else { turn }
    }

    /// Returns how long the room has not been busy.
    pub(super) fn idle(&self, now: Instant) -> Duration {
        now - self.busy_at
    }

    pub(super) fn rests(&self, now: Instant) -> bool {
        now < self.rests_until
    }

    pub(super) fn allowance(&self, turn: Duration, others_wait: bool, now: Instant) -> usize {
        if others_wait && self.rests(now) { 0 } else { calls_in(self.own_turn(turn), self.per_call) }
    }

    /// Selects `allowance` of the `calls`, and returns the others.
    pub(super) fn select(
        &mut self,
        mut calls: Vec<usize>,
        session_of: impl Fn(usize) -> Option<SessionKey>,
        allowance: usize,
        now: Instant,
    ) -> Vec<usize> {
        self.served.retain(|_, at| now - *at < MEMORY);
        // The sort is stable, so the calls of a session keep their order.
        calls.sort_by_key(|call| self.served.get(&session_of(*call)).copied());
        let excess = calls.split_off(allowance.min(calls.len()));
        if let Some(first) = calls.first() {
            self.served.insert(session_of(*first), now);
        }
        excess
    }
}
