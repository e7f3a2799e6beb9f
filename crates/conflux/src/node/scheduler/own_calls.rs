//! Charges the calls that the leader makes by itself, such as timers, and decides how long they must wait.
//!
//! Such a call has no caller, so it is charged to three accounts:
//!
//! | account | bounds | so that |
//! |-|-|-|
//! | its room | the calls of one room | one room does not delay the timers of others |
//! | its *sponsor* | the calls that one address has scheduled | spreading timers over many rooms does not help |
//! | the pool | all such calls, while callers are waiting | a new leader, which knows no sponsors, still serves its callers |
//!
//! The sponsor of a room is the last payer who has changed its timers or effects. This account is separate from that of the payer's
//! own calls, because the slow timer in a shared room may be another user's.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::{Digest, RoomName};
use tokio::time::Instant;

use super::payers::{FREE_TIME, MethodUse, Payer, Payers, TIME_BURST};
use super::turns::MEMORY;

/// The leader's own calls may use `1 / POOL_SHARES` of its time while it has callers.
const POOL_SHARES: u32 = 2;

/// The leader remembers the sponsors of at least this many rooms, and of twice as many at most.
const SPONSORS_KEPT: usize = 1 << 15;

/// A room without a sponsor, or the whole of a room's account, pauses as if it had only this method.
const ANY_METHOD: MethodUse = MethodUse(0);

/// A wait of the leader's own calls in one room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) until: Instant,
    /// Whether it also holds a timer that a call in the room is waiting for. That call then goes first.
    pub(crate) is_firm: bool,
}

#[derive(Clone, Copy)]
struct Sponsor {
    account: Payer,
    /// The call that has changed the timers or effects.
    method: MethodUse,
}

#[derive(Default)]
pub(super) struct OwnCalls {
    /// The sponsors by the hashes of their rooms, which may sleep. The second map is older, and is dropped when the first is full.
    sponsors: [BTreeMap<u64, Sponsor>; 2],
    /// The time at which the pool's debt will be paid.
    pool_paid_at: Option<Instant>,
    /// When the leader last ran a call that it had received.
    called_at: Option<Instant>,
}

fn hash_of(room: &RoomName) -> u64 {
    Digest::of_bytes(room.as_bytes()).0 as u64
}

impl OwnCalls {
    pub(super) fn note_caller(&mut self, now: Instant) {
        self.called_at = Some(now);
    }

    pub(super) fn set_sponsor(&mut self, room: &RoomName, payer: Payer, method: MethodUse) {
        let (Payer::Address(hash) | Payer::User(hash)) = payer else { return };
        let [recent, older] = &mut self.sponsors;
        if recent.len() >= SPONSORS_KEPT {
            *older = std::mem::take(recent);
        }
        recent.insert(hash_of(room), Sponsor { account: Payer::Sponsor(hash), method });
    }

    fn sponsor(&self, room: u64) -> Option<Sponsor> {
        self.sponsors.iter().find_map(|sponsors| sponsors.get(&room)).copied()
    }

    /// Records that the calls of a room in one batch took `time`, of which `wasted` was for one that was rejected or has failed.
    pub(super) fn charge(
        &mut self,
        payers: &mut Payers,
        room: Option<&RoomName>,
        time: Duration,
        wasted: Duration,
        now: Instant,
    ) {
        if time >= FREE_TIME && self.has_callers(now) {
            self.pool_paid_at = Some(self.pool_paid_at.map_or(now, |at| at.max(now)) + time * POOL_SHARES);
        }
        // Without rooms, the pool is the only account.
        let Some(room) = room.map(hash_of) else { return };
        let sponsor = self.sponsor(room);
        payers.note_party(Some(sponsor.map_or(Payer::Room(room), |sponsor| sponsor.account)), now);
        for Sponsor { account, method } in
            sponsor.into_iter().chain([Sponsor { account: Payer::Room(room), method: ANY_METHOD }])
        {
            payers.add_debt(account, time, now);
            payers.charge_waste(account, || method, wasted, now);
        }
    }

    fn has_callers(&self, now: Instant) -> bool {
        self.called_at.is_some_and(|at| now - at < MEMORY)
    }

    /// Returns until when the pool is in debt, if it is.
    pub(super) fn pool_debt(&self, now: Instant) -> Option<Instant> {
        let until = self.pool_paid_at?.checked_sub(TIME_BURST * POOL_SHARES)?;
        (now < until).then_some(until)
    }

    /// Returns the wait that the accounts of a room and of its sponsor impose.
    pub(super) fn hold(&self, payers: &Payers, room: &RoomName, now: Instant) -> Option<Hold> {
        if payers.is_empty() {
            return None;
        }
        let room = hash_of(room);
        let sponsor = self.sponsor(room);
        let paused = |account, method| payers.pause(account, method, now).map(|left| now + left);
        let firm = [
            payers.owes_time_until(Payer::Room(room), now),
            paused(Payer::Room(room), ANY_METHOD),
            sponsor.and_then(|sponsor| paused(sponsor.account, sponsor.method)),
        ];
        match firm.into_iter().flatten().max() {
            Some(until) => Some(Hold { until, is_firm: true }),
            // The sponsor's debt may be from another room, so a call must not pass an expired lock because of it.
            None => payers.owes_time_until(sponsor?.account, now).map(|until| Hold { until, is_firm: false }),
        }
    }
}
