//! Shares the leader's time between rooms.
//!
//! A room gets one turn in each batch. The leader predicts from the room's last calls how many fit into it, and postpones
//! the others if their order allows that. Their nodes then hold the room's calls back (`calls/held.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::fork::UserCalls;
use conflux_core::{CallNumber, Container, Refusal, Request, RoomName, SessionKey};
use tokio::time::Instant;

/// The time that one room gets in a batch while commits are fast. One call may always run, however long it takes.
const TURN_MIN: Duration = Duration::from_millis(4);

/// A batch ends after this time, because a prediction was wrong or its calls could not be postponed.
pub(super) const BATCH_TIME_MAX: Duration = Duration::from_millis(25);

/// A room is forgotten once it has not used half a turn for this long.
const MEMORY: Duration = Duration::from_secs(5);

struct Share {
    per_call: Duration,
    /// After a long turn, the room yields to other rooms for as long as that turn took.
    rests_until: Instant,
    busy_at: Instant,
    /// When a call from each node's session last ran. The node that has waited longest goes first.
    served: BTreeMap<SessionKey, Instant>,
}

#[derive(Default)]
pub(crate) struct Shares {
    busy: BTreeMap<RoomName, Share>,
    /// The shortest recent time of a commit. An average would grow with the turns, because they delay its measurement.
    commit_time: Duration,
}

impl Shares {
    pub(super) fn observe_commit(&mut self, took: Duration) {
        self.commit_time = took.min(self.commit_time + self.commit_time / 8 + TURN_MIN / 4);
    }

    /// Returns the length of a turn. A postponed call loses a commit, so slow commits need longer turns.
    fn turn(&self) -> Duration {
        (self.commit_time / 2).clamp(TURN_MIN, BATCH_TIME_MAX)
    }

    /// Returns how many calls of a room may run in the next batch. `others_wait` is set if another room has calls for it.
    pub(super) fn allowance(&self, room: &RoomName, others_wait: bool, now: Instant) -> usize {
        match self.busy.get(room) {
            None => usize::MAX,
            Some(share) if others_wait && now < share.rests_until => 0,
            Some(share) => ((self.turn().as_nanos() / share.per_call.as_nanos().max(1)) as usize).max(1),
        }
    }

    /// Refuses the calls among `requests` that do not fit into their room's turn, and appends them to `postponed`.
    pub(super) fn postpone<C: Container>(
        &mut self,
        container: &C,
        requests: &[Request<C>],
        users: &mut UserCalls,
        postponed: &mut Vec<(SessionKey, CallNumber)>,
    ) {
        let now = Instant::now();
        self.busy.retain(|_, share| now - share.busy_at < MEMORY);
        let Some(rooms) = container.rooms().filter(|_| !self.busy.is_empty()) else { return };
        let (mut by_room, mut others_wait) = (BTreeMap::<&RoomName, Vec<_>>::new(), false);
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let Some(room) = rooms.room_of_method(method) else { continue };
            let (share, call) = (self.busy.get(room), (*session, *number));
            others_wait |= share.is_none_or(|share| share.rests_until <= now);
            if share.is_some() && users.get(&call).is_some_and(|user| user.may_wait() && user.refusal.is_none()) {
                by_room.entry(room).or_default().push(call);
            }
        }
        for (room, mut calls) in by_room {
            let allowance = self.allowance(room, others_wait, now).min(calls.len());
            let served = &mut self.busy.get_mut(room).expect("only busy rooms were collected").served;
            served.retain(|_, at| now - *at < MEMORY);
            calls.sort_by_key(|(session, _)| served.get(session).copied());
            served.extend(calls[..allowance].iter().take(1).map(|(session, _)| (*session, now)));
            for call in &calls[allowance..] {
                users.entry(*call).and_modify(|user| user.refusal = Some(Refusal::Later));
                postponed.push(*call);
            }
        }
    }

    /// Records that `calls` calls of a room took `time` in a batch that has just ended.
    pub(super) fn observe(&mut self, room: &RoomName, calls: u32, time: Duration, now: Instant) {
        let turn = self.turn();
        let (per_call, is_busy) = (time / calls.max(1), time >= turn / 2);
        if is_busy && !self.busy.contains_key(room) {
            self.busy.insert(room.clone(), Share { per_call, rests_until: now, busy_at: now, served: BTreeMap::new() });
        }
        let Some(share) = self.busy.get_mut(room) else { return };
        share.per_call = per_call.max((share.per_call + per_call) / 2);
        if is_busy {
            share.busy_at = now;
        }
        if time > 2 * turn {
            share.rests_until = now + time;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn the_allowance_follows_the_time_of_a_rooms_calls() {
        let (mut shares, room, now) = (Shares::default(), RoomName::new("busy").unwrap(), Instant::now());
        shares.observe(&room, 100, MS, now);
        assert_eq!(shares.allowance(&room, true, now), usize::MAX);
        shares.observe(&room, 50, 5 * MS, now);
        assert_eq!(shares.allowance(&room, true, now), 40);
        shares.observe(&room, 1, 30 * MS, now);
        assert_eq!([true, false].map(|others_wait| shares.allowance(&room, others_wait, now)), [0, 1]);
        assert_eq!(shares.allowance(&room, true, now + 30 * MS), 1);
        (0..20).for_each(|_| shares.observe(&room, 1, MS / 100, now));
        let quick = shares.allowance(&room, false, now);
        (0..50).for_each(|_| shares.observe_commit(40 * MS));
        assert!(quick > 300 && shares.allowance(&room, false, now) >= 5 * quick);
        shares.observe_commit(MS);
        assert_eq!(shares.allowance(&room, false, now), quick);
    }
}
