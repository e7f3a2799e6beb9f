//! The scheduler's last pass: turns findings into rulings that respect the order of sessions and pages.
//!
//! The log decides the calls of a session strictly by their numbers. A call that stays on the leader therefore keeps all
//! later calls of its session there, too. If one of those needs to pass it, the call is logged as void instead, and is
//! sent again under a new number. That costs a commit, so a call that waits for a read, a table, a flush or its payer stays on the
//! leader while no call needs to pass it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::reason::PAUSED;
use conflux_core::{Failure, SessionKey};
use tokio::time::Instant;

use super::ask::{Ask, Facts};
use super::examination::CallFinding;
use super::schedule::{Delay, Ruling, Schedule, WaitAt};

/// A call waits this long behind one whose room is being read. Most reads end sooner, and passing costs that call a commit.
pub(crate) const READ_GRACE: Duration = Duration::from_millis(2);

/// A call that waits for a read or a table is reported as delayed only after this time, because both always take a moment.
const SLOW_READ: Duration = READ_GRACE.saturating_mul(10);

/// The positions of the last calls of one session that would like to pass its delayed calls.
#[derive(Clone, Copy, Default)]
struct Passers {
    last: Option<usize>,
    /// The last of them that has waited for [`READ_GRACE`].
    last_impatient: Option<usize>,
}

/// Rules on each call. At most `runs_max` of them run. The result has no reads.
pub(super) fn place(
    asks: &[Ask<'_>],
    mut findings: Vec<CallFinding>,
    runs_max: usize,
    facts: Facts,
    now: Instant,
) -> Schedule {
    assert_eq!(asks.len(), findings.len(), "each call has one finding");
    keep_order_of_pages(asks, &mut findings);
    let passers = find_passers(asks, &findings, now);
    let mut schedule = rule(asks, findings, &passers, runs_max, facts, now);
    let do_all_wait = schedule.rulings.iter().all(|ruling| matches!(ruling, Ruling::Wait(_)));
    if do_all_wait && !facts.is_queue_full {
        keep_on_leader(asks, &mut schedule.rulings);
    }
    schedule
}

/// Holds back each call of a page after the first one that is delayed.
fn keep_order_of_pages(asks: &[Ask<'_>], findings: &mut [CallFinding]) {
    let mut delayed_pages = BTreeSet::new();
    for (ask, finding) in asks.iter().zip(findings) {
        let Some(page) = ask.page else { continue };
        if finding.is_delay() {
            delayed_pages.insert(page);
        } else if delayed_pages.contains(&page) {
            *finding = CallFinding::BehindPage;
        }
    }
}

/// Finds the calls of each session that could be decided now, if the delayed calls before them made way.
fn find_passers(asks: &[Ask<'_>], findings: &[CallFinding], now: Instant) -> BTreeMap<Option<SessionKey>, Passers> {
    let mut passers = BTreeMap::<_, Passers>::new();
    // The sessions with a delayed call that no other may pass.
    let mut blocked = BTreeSet::new();
    for (position, (ask, finding)) in asks.iter().zip(findings).enumerate() {
        if finding.blocks_session(ask) {
            blocked.insert(ask.session);
        }
        match finding {
            CallFinding::Delayed(_) | CallFinding::BeginsReads | CallFinding::BehindPage => {}
            _ if blocked.contains(&ask.session) => {}
            CallFinding::Ready | CallFinding::Failed(_) | CallFinding::Paused(_) => {
                let of_session = passers.entry(ask.session).or_default();
                of_session.last = Some(position);
                if now - ask.since >= READ_GRACE {
                    of_session.last_impatient = Some(position);
                }
            }
        }
    }
    passers
}

/// Gives each call its ruling, in order.
fn rule(
    asks: &[Ask<'_>],
    findings: Vec<CallFinding>,
    passers: &BTreeMap<Option<SessionKey>, Passers>,
    runs_max: usize,
    facts: Facts,
    now: Instant,
) -> Schedule {
    let mut schedule = Schedule::default();
    // The sessions of which a call stays on the leader.
    let mut staying = BTreeSet::new();
    let mut runs = 0;
    let mut runs_a_trial = false;
    for (position, (ask, finding)) in asks.iter().zip(findings).enumerate() {
        if let CallFinding::Delayed(delay) = finding
            && (!matches!(delay, Delay::Read | Delay::Lookup) || now - ask.since >= SLOW_READ)
        {
            schedule.delays.push((position, delay));
        }
        // A new call could have the batch discarded again, and with it the calls that have had a trial already.
        let is_batch_closed = runs >= runs_max || (runs_a_trial && ask.trial.is_none());
        let ruling = match finding {
            _ if staying.contains(&ask.session) => Ruling::Wait(WaitAt::Leader),
            CallFinding::Ready if is_batch_closed => {
                schedule.has_more = true;
                Ruling::Wait(WaitAt::Leader)
            }
            CallFinding::Ready => {
                runs += 1;
                runs_a_trial |= ask.trial.is_some();
                Ruling::Run
            }
            CallFinding::BeginsReads => Ruling::Wait(WaitAt::Leader),
            CallFinding::Failed(message) => Ruling::Fail(Failure { message, at: None }),
            CallFinding::Paused(left) => {
                schedule.delays.push((position, Delay::Rejections));
                Ruling::Fail(Failure { message: method_paused(left), at: None })
            }
            CallFinding::Delayed(delay) => {
                let passers = passers.get(&ask.session).copied().unwrap_or_default();
                Ruling::Wait(where_to_wait(ask, position, delay, passers, facts))
            }
            // The call is out of order. Its node treats it as it treats the page's earlier call.
            CallFinding::BehindPage => Ruling::Wait(WaitAt::Caller),
        };
        if ruling == Ruling::Wait(WaitAt::Leader) {
            staying.insert(ask.session);
        }
        schedule.rulings.push(ruling);
    }
    schedule
}

/// Chooses where the delayed call at `position` waits. `passers` are those of its session.
fn where_to_wait(ask: &Ask<'_>, position: usize, delay: Delay, passers: Passers, facts: Facts) -> WaitAt {
    let may_stay = |last_passer: Option<usize>| {
        let is_in_the_way = last_passer.is_some_and(|passer| passer >= position);
        !ask.may_wait || !(is_in_the_way || facts.is_queue_full)
    };
    match delay {
        // These delays end by themselves, so the leader keeps the call if it can.
        Delay::Read | Delay::Lookup if may_stay(passers.last_impatient) => WaitAt::Leader,
        Delay::Flush | Delay::Payer if may_stay(passers.last) => WaitAt::Leader,
        // These delays may last, so the caller decides whether to try again.
        Delay::Disk | Delay::Hold | Delay::Overload | Delay::Table => WaitAt::Caller,
        Delay::Rejections if ask.has_id => WaitAt::Caller,
        // Its node could not send it again without changing the order of its calls.
        _ if !ask.may_wait => WaitAt::Leader,
        // A page that could drop a call after its trial would get a second draw of the random numbers.
        _ if ask.trial.is_some_and(|trial| trial.misses > 0) => WaitAt::Node,
        // The page's repeats count against its rate limit, whereas its node would repeat the call for free.
        Delay::Payer | Delay::Size if ask.page.is_some() => WaitAt::Caller,
        _ => WaitAt::Node,
    }
}

/// Keeps the calls that would return to their nodes on the leader, with the later calls of their sessions.
///
/// This is for a schedule in which every call waits. No call would pass the others, and their nodes would send them
/// again at once, for as long as the delay lasts.
fn keep_on_leader(asks: &[Ask<'_>], rulings: &mut [Ruling]) {
    let mut staying = BTreeSet::new();
    for (ask, ruling) in asks.iter().zip(rulings) {
        if *ruling == Ruling::Wait(WaitAt::Node) {
            staying.insert(ask.session);
        }
        if staying.contains(&ask.session) {
            *ruling = Ruling::Wait(WaitAt::Leader);
        }
    }
}

/// Returns the failure of a call whose method pauses for the time `left`.
pub(super) fn method_paused(left: Duration) -> String {
    let seconds = left.as_secs() + 1;
    format!(
        "{PAUSED} after it has repeatedly taken over 100 ms to reject this caller or to fail: try again in {seconds} s"
    )
}
