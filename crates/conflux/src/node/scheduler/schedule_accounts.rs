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

/// Due timers run before a call in their room, until they have delayed it for this long, or have run this far beyond their share.
pub(crate) const HOLD_MAX: Duration = Duration::from_millis(250);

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
pub(super) struct ScheduleAccounts {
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

/// Returns the account that pays for the timers and effects of a caller.
fn sponsor_account(caller: Payer) -> Option<Payer> {
    match caller {
        Payer::Address(hash) | Payer::User(hash) => Some(Payer::Sponsor(hash)),
        _ => None,
    }
}

impl ScheduleAccounts {
    pub(super) fn note_caller(&mut self, now: Instant) {
        self.called_at = Some(now);
    }

    pub(super) fn set_sponsor(&mut self, room: &RoomName, payer: Payer, method: MethodUse) {
        let Some(account) = sponsor_account(payer) else { return };
        self.remember_sponsor(room, Sponsor { account, method });
    }

    pub(super) fn inherit_sponsor(&mut self, room: &RoomName, from: &RoomName) {
        if let Some(sponsor) = self.sponsor(hash_of(from)) {
            self.remember_sponsor(room, sponsor);
        }
    }

    fn remember_sponsor(&mut self, room: &RoomName, sponsor: Sponsor) {
        let [recent, older] = &mut self.sponsors;
        if recent.len() >= SPONSORS_KEPT {
            *older = std::mem::take(recent);
        }
        recent.insert(hash_of(room), sponsor);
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
        self.pool_exceeds_burst_until(TIME_BURST, now)
    }

    fn pool_exceeds_burst_until(&self, burst: Duration, now: Instant) -> Option<Instant> {
        let until = self.pool_paid_at?.checked_sub(burst * POOL_SHARES)?;
        (now < until).then_some(until)
    }

    /// Returns the wait that the accounts of a room and of its sponsor impose.
    pub(super) fn hold(&self, payers: &Payers, room: &RoomName, now: Instant) -> Option<Hold> {
        if payers.is_empty() {
            return None;
        }
        self.firm_hold(payers, Some(room), None, now).or_else(|| {
            let room = hash_of(room);
            let accounts = self.sponsor(room).map(|sponsor| sponsor.account).into_iter().chain([Payer::Room(room)]);
            let until = accounts.filter_map(|account| payers.owes_time_until(account, now)).max()?;
            Some(Hold { until, is_firm: false })
        })
    }

    /// Returns the wait that also holds a timer for which a call of `caller` is waiting.
    pub(super) fn firm_hold(
        &self,
        payers: &Payers,
        room: Option<&RoomName>,
        caller: Option<Payer>,
        now: Instant,
    ) -> Option<Hold> {
        let firm = |until| Hold { until, is_firm: true };
        let Some(room) = room else { return self.pool_exceeds_burst_until(HOLD_MAX, now).map(firm) };
        if payers.is_empty() {
            return None;
        }
        let room = hash_of(room);
        let sponsor = self.sponsor(room);
        let paused = |account, method| payers.pause(account, method, now).map(|left| now + left);
        let in_debt = |account| payers.exceeds_burst_until(account, HOLD_MAX, now);
        // The sponsor's debt may be from another room, so nobody else's call must pass an expired lock because of it.
        let calling_sponsor = sponsor.filter(|sponsor| caller.and_then(sponsor_account) == Some(sponsor.account));
        let waits = [
            in_debt(Payer::Room(room)),
            paused(Payer::Room(room), ANY_METHOD),
            calling_sponsor.and_then(|sponsor| in_debt(sponsor.account)),
            sponsor.and_then(|sponsor| paused(sponsor.account, sponsor.method)),
        ];
        waits.into_iter().flatten().max().map(firm)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn name(text: &str) -> RoomName {
        RoomName::new(text).unwrap()
    }

    /// Returns the accounts of a leader that has just served a caller.
    fn with_caller(now: Instant) -> (ScheduleAccounts, Payers) {
        let (mut own, mut payers) = (ScheduleAccounts::default(), Payers::default());
        own.note_caller(now);
        payers.note_party(Some(Payer::Address(0)), now);
        (own, payers)
    }

    #[test]
    fn slow_timers_hold_their_room_and_the_other_rooms_of_their_sponsor() {
        let now = Instant::now();
        let (mut own, mut payers) = with_caller(now);
        let [slow, sibling, foreign] = ["slow", "sibling", "foreign"].map(name);
        for (room, address) in [(&slow, 1), (&sibling, 1), (&foreign, 2)] {
            own.set_sponsor(room, Payer::Address(address), MethodUse(1));
        }
        own.charge(&mut payers, Some(&slow), TIME_BURST + 10 * MS, Duration::ZERO, now);
        let hold = own.hold(&payers, &slow, now).unwrap();
        assert_eq!(own.hold(&payers, &sibling, now), Some(hold));
        assert_eq!(own.hold(&payers, &foreign, now), None);
        assert_eq!(payers.owes_time_until(Payer::Address(1), now), None, "the sponsor's own calls do not wait");
        assert_eq!(own.hold(&payers, &slow, hold.until), None);
    }

    #[test]
    fn a_room_shares_the_debt_of_the_sponsor_that_it_has_inherited() {
        let now = Instant::now();
        let (mut own, mut payers) = with_caller(now);
        let [shop, heir, unsponsored] = ["shop", "heir", "unsponsored"].map(name);
        own.set_sponsor(&shop, Payer::Address(1), MethodUse(1));
        own.inherit_sponsor(&heir, &shop);
        own.inherit_sponsor(&heir, &unsponsored);
        own.charge(&mut payers, Some(&heir), TIME_BURST + 10 * MS, Duration::ZERO, now);
        assert!(own.hold(&payers, &shop, now).is_some());
        assert_eq!(own.hold(&payers, &unsponsored, now), None);
    }

    #[test]
    fn a_call_passes_a_due_timer_only_after_a_long_run_of_timers() {
        let now = Instant::now();
        let (mut own, mut payers) = with_caller(now);
        let [slow, sibling] = ["slow", "sibling"].map(name);
        let [sponsor, other] = [1, 2].map(Payer::Address);
        for room in [&slow, &sibling] {
            own.set_sponsor(room, sponsor, MethodUse(1));
        }
        for passes in [false, true] {
            own.charge(&mut payers, Some(&slow), HOLD_MAX - 10 * MS, Duration::ZERO, now);
            let is_firm = |room, caller| own.firm_hold(&payers, room, Some(caller), now).is_some();
            assert_eq!(is_firm(Some(&slow), other), passes);
            assert_eq!(is_firm(Some(&sibling), sponsor), passes);
            assert_eq!(is_firm(None, other), passes);
            assert!(!is_firm(Some(&sibling), other));
        }
    }

    #[test]
    fn the_pool_bounds_rooms_without_sponsors_only_while_there_are_callers() {
        let now = Instant::now();
        for has_caller in [true, false] {
            let (mut own, mut payers) = if has_caller { with_caller(now) } else { Default::default() };
            for nth in 0..100 {
                own.charge(&mut payers, Some(&name(&format!("room-{nth}"))), 10 * MS, Duration::ZERO, now);
            }
            assert_eq!(own.pool_debt(now), has_caller.then(|| now + (1000 * MS - TIME_BURST) * POOL_SHARES));
        }
    }

    #[test]
    fn a_second_slow_failure_pauses_the_room_until_an_upgrade() {
        let now = Instant::now();
        let (mut own, mut payers) = with_caller(now);
        let room = name("room");
        let later = now + 5000 * MS;
        for is_paused in [false, true] {
            own.charge(&mut payers, Some(&room), 200 * MS, 200 * MS, now);
            assert_eq!(own.hold(&payers, &room, later).is_some(), is_paused);
        }
        payers.forget_own_pauses();
        assert_eq!(own.hold(&payers, &room, later), None);
    }

    #[test]
    fn only_recent_sponsors_are_kept() {
        let mut own = ScheduleAccounts::default();
        let rooms = Vec::from_iter((0..=2 * SPONSORS_KEPT).map(|nth| name(&nth.to_string())));
        for room in &rooms {
            own.set_sponsor(room, Payer::Address(1), MethodUse(1));
        }
        let is_kept = |room: &RoomName| own.sponsor(hash_of(room)).is_some();
        assert_eq!(rooms.iter().position(is_kept), Some(SPONSORS_KEPT));
    }
}
