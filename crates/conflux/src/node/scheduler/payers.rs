//! Charges the leader's work to the address or user that has caused it, in whichever rooms.
//!
//! A debt is kept as the time at which it will be paid. Each charge moves that time forward, and the payer must wait while
//! it lies further ahead than the allowed burst.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use super::turns::{MEMORY, calls_in, predict};

/// A payer may use `1 / TIME_SHARES` of the leader's time, after a burst of `TIME_BURST`.
const TIME_SHARES: u32 = 4;
pub(super) const TIME_BURST: Duration = Duration::from_millis(100);

/// A quicker call costs nothing, because the rate limits of the users' port already bound the sum of such calls.
pub(super) const FREE_TIME: Duration = Duration::from_micros(500);

/// A slow call predicts others only if it follows one within this many calls. A single one may have been interrupted by the
/// operating system.
const SLOW_RUN: u32 = 16;

/// A slower call is charged even if its payer is the only caller, because it blocks the leader's own work, too.
const SLOW_CALL: Duration = Duration::from_millis(250);

/// A call that takes longer, and is then rejected or fails, has blocked all others for nothing. If that is repeated, its
/// [`MethodUse`] pauses for `WASTE_SHARES` times as long, and at most for `PAUSE_MAX`.
const WASTE: Duration = Duration::from_millis(100);
const WASTE_SHARES: u32 = 100;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Such a call counts as repeated until this long after the previous one, or after its pause.
const WASTE_MEMORY: Duration = Duration::from_secs(60);

/// A payer may have this many bytes of sleeping rooms read in a second, after a burst of `BYTES_BURST` at that rate. A
/// loaded room counts `LOAD_FACTOR` times more, because every node parses it, and writes it to the log, a snapshot and its file.
const BYTES_PER_SECOND: u32 = 16 << 20;
const BYTES_BURST: Duration = Duration::from_secs(2);
const LOAD_FACTOR: u32 = 7;

/// The number of one payer's calls for which rooms are read at a time.
pub(super) const READS_MAX: usize = 16;

/// A batch takes no further sleeping room of a payer after this many bytes. Parsing and loading them takes about one turn.
pub(super) const TURN_BYTES: usize = 64 << 10;

/// The kind of party that made a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Maker {
    /// The limits of rooms do not apply to an operator.
    Operator,
    /// An end user, with a hash of the user's id.
    User(u64),
    /// A `room` effect, with the size of its call. Users can cause these, so the limits of rooms apply.
    RoomEffect(usize),
}

/// The party that pays for a call. Each has a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Payer {
    /// The address pays if it is known, because a guest can take a new identity at will.
    Address(u64),
    User(u64),
    /// A room, for the calls that the leader makes in it by itself.
    Room(u64),
    /// An address or a user, for such calls in the rooms whose timers or effects it has set.
    Sponsor(u64),
}

/// A hash of a method's name and its caller. All guests count as one caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MethodUse(pub(crate) u64);

/// The use that the leader has made of the row of a sleeping room.
#[derive(Clone, Copy)]
pub(super) enum RowUse {
    Read,
    Load,
}

/// The debts of a payer that has caused costly work recently. Other payers have no account.
struct PayerAccount {
    /// The times at which the payer's debts will be paid.
    time_paid_at: Instant,
    bytes_paid_at: Instant,
    /// The predicted time of the next call.
    per_call: Duration,
    /// The number of quick calls since the last slow one.
    quick_calls: u32,
    /// The size of the last row that was read for the payer.
    row_bytes: usize,
    /// When each of the payer's users last made a costly call.
    users: BTreeMap<u64, Instant>,
}

#[derive(Default)]
pub(super) struct Payers {
    accounts: BTreeMap<Payer, PayerAccount>,
    /// The end of the pause of each method that has wasted time. After the first such call, it is the time of that call.
    pauses: BTreeMap<(Payer, MethodUse), Instant>,
    /// The payer of the last call. A call without a payer counts as another party's.
    last: Option<Option<Payer>>,
    /// When a call last had another payer than the call before it.
    shared_at: Option<Instant>,
    expire_at: Option<Instant>,
}

impl Payers {
    pub(super) fn is_empty(&self) -> bool {
        self.accounts.is_empty() && self.pauses.is_empty()
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if self.is_empty() || self.expire_at.is_some_and(|at| now < at) {
            return;
        }
        self.expire_at = Some(now + MEMORY / 5);
        self.pauses.retain(|_, until| now < *until + WASTE_MEMORY);
        self.accounts.retain(|_, account| {
            // With many users in line, each one's turn may be long ago.
            account.users.retain(|_, at| now - *at < 12 * MEMORY);
            now < account.time_paid_at.max(account.bytes_paid_at) + MEMORY
        });
    }

    pub(super) fn owes_time(&self, payer: Payer, now: Instant) -> bool {
        self.owes_time_until(payer, now).is_some()
    }

    pub(super) fn owes_time_until(&self, payer: Payer, now: Instant) -> Option<Instant> {
        self.exceeds_burst_until(payer, TIME_BURST, now)
    }

    /// Returns until when a payer has used more than `burst` beyond its share of the leader's time.
    pub(super) fn exceeds_burst_until(&self, payer: Payer, burst: Duration, now: Instant) -> Option<Instant> {
        let until = self.accounts.get(&payer)?.time_paid_at.checked_sub(burst * TIME_SHARES)?;
        (now < until).then_some(until)
    }

    pub(super) fn has_pauses(&self) -> bool {
        !self.pauses.is_empty()
    }

    pub(super) fn forget_own_pauses(&mut self) {
        self.pauses.retain(|(payer, _), _| !matches!(payer, Payer::Room(_) | Payer::Sponsor(_)));
    }

    /// Returns the time that is left of a method's pause.
    pub(super) fn pause(&self, payer: Payer, method: MethodUse, now: Instant) -> Option<Duration> {
        self.pauses.get(&(payer, method)).filter(|until| now < **until).map(|until| *until - now)
    }

    pub(super) fn owes_bytes(&self, payer: Payer, now: Instant) -> bool {
        self.accounts.get(&payer).is_some_and(|account| account.bytes_paid_at > now + BYTES_BURST)
    }

    /// Returns how many of a payer's calls may have their rooms read at a time. A row is charged only after its read, so many
    /// large ones at once would arrive as a burst.
    pub(super) fn reads_max(&self, payer: Payer) -> usize {
        let Some(account) = self.accounts.get(&payer) else { return READS_MAX };
        (TURN_BYTES / account.row_bytes.max(1)).clamp(1, READS_MAX)
    }

    /// Selects the `calls` of a payer that fit into a turn, and returns the others. The user who has waited longest goes
    /// first.
    pub(super) fn select(
        &self,
        payer: Payer,
        mut calls: Vec<usize>,
        maker_of: impl Fn(usize) -> Maker,
        turn: Duration,
    ) -> Vec<usize> {
        let Some(account) = self.accounts.get(&payer).filter(|account| account.per_call >= FREE_TIME) else {
            return Vec::new();
        };
        calls.sort_by_key(|call| match maker_of(*call) {
            Maker::User(user) => account.users.get(&user).copied(),
            _ => None,
        });
        calls.split_off(calls_in(turn, account.per_call).min(calls.len()))
    }

    fn account(&mut self, payer: Payer, now: Instant) -> &mut PayerAccount {
        let new = || PayerAccount {
            time_paid_at: now,
            bytes_paid_at: now,
            per_call: Duration::ZERO,
            quick_calls: SLOW_RUN,
            row_bytes: 0,
            users: BTreeMap::new(),
        };
        self.accounts.entry(payer).or_insert_with(new)
    }

    /// Returns whether several parties have called recently.
    fn is_shared(&self, now: Instant) -> bool {
        self.shared_at.is_some_and(|at| now - at < MEMORY)
    }

    /// Records whose call has run. `None` stands for an operator.
    pub(super) fn note_party(&mut self, payer: Option<Payer>, now: Instant) {
        if self.last.is_some_and(|last| last != payer) {
            self.shared_at = Some(now);
        }
        self.last = Some(payer);
    }

    /// Adds `time` to a payer's debt. Returns `false` if the time is free.
    pub(super) fn add_debt(&mut self, payer: Payer, time: Duration, now: Instant) -> bool {
        let free_time = if self.is_shared(now) { FREE_TIME } else { SLOW_CALL };
        if time < free_time || bugs::is(Bug::AddressNeverPays) {
            return false;
        }
        let account = self.account(payer, now);
        account.time_paid_at = account.time_paid_at.max(now) + time * TIME_SHARES;
        true
    }

    /// Records that a payer has caused work of this `time` besides its calls, such as a run that was discarded. That does not
    /// predict its next calls.
    pub(super) fn charge_besides(&mut self, payer: Option<Payer>, time: Duration, now: Instant) {
        self.note_party(payer, now);
        if let Some(payer) = payer {
            self.add_debt(payer, time, now);
        }
    }

    /// Records that a call of `maker` took `time`.
    pub(super) fn charge_time(
        &mut self,
        payer: Option<Payer>,
        maker: impl FnOnce() -> Maker,
        time: Duration,
        now: Instant,
    ) {
        self.note_party(payer, now);
        let Some(payer) = payer else { return };
        let is_charged = self.add_debt(payer, time, now);
        let Some(account) = self.accounts.get_mut(&payer) else { return };
        if !is_charged {
            // The prediction falls slowly, so that a few quick calls do not hide the slow ones among them.
            account.per_call -= account.per_call / 16;
            account.quick_calls = account.quick_calls.saturating_add(1);
            return;
        }

        if account.quick_calls < SLOW_RUN {
            account.per_call = predict(account.per_call, time);
        }
        account.quick_calls = 0;
        if let Maker::User(user) = maker() {
            account.users.insert(user, now);
        }
    }

    /// Records a call that was rejected or has failed. The first slow one is forgiven, because it may have included other
    /// work, such as a garbage collection. A user does not pause, because a server may act as one user for all its visitors.
    pub(super) fn charge_waste(
        &mut self,
        payer: Payer,
        method: impl FnOnce() -> MethodUse,
        time: Duration,
        now: Instant,
    ) {
        if time > WASTE && !matches!(payer, Payer::User(_)) && self.is_shared(now) {
            let pause = (time * WASTE_SHARES).min(PAUSE_MAX);
            // The first call gets a pause that has ended already.
            self.pauses.entry((payer, method())).and_modify(|until| *until = now + pause).or_insert(now);
        }
    }

    /// Records that a row of this size was read or loaded for a payer.
    pub(super) fn charge_bytes(&mut self, payer: Payer, bytes: usize, row_use: RowUse, now: Instant) {
        let account = self.account(payer, now);
        account.row_bytes = bytes;
        account.bytes_paid_at = account.bytes_paid_at.max(now) + time_for(bytes, row_use);
    }
}

/// Returns the time in which a payer pays for reading or for loading a row.
pub(super) fn time_for(bytes: usize, row_use: RowUse) -> Duration {
    let factor = match row_use {
        RowUse::Read => 1,
        RowUse::Load => LOAD_FACTOR,
    };
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).saturating_mul(factor);
    Duration::from_secs(bytes.into()) / BYTES_PER_SECOND
}
