//! The time on which a majority of the voters agrees.
//!
//! Each clock is described by its *offset*: its reading less this node's monotonic clock. The offset of a correct clock does
//! not change, so an answer that is a few seconds old still says what that clock shows now.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::time_jumps::{JUMP_DOUBT_MAX, TimeJumps};
use conflux_core::{NodeName, Stamps};
use tokio::time::Instant;

use crate::base::clock::WallClock;

/// Clocks agree if they differ by at most this many milliseconds.
pub(crate) const TOLERANCE_MS: i64 = 2000;

/// An older answer does not count towards a majority.
const ANSWER_AGE_MAX_MS: i64 = 3000;

/// A voter's answer.
#[derive(Clone, Copy, Default)]
struct Sample {
    offset: i64,
    /// The monotonic time of its arrival.
    at: i64,
}

/// An offset that was agreed until the time jumped forward.
#[derive(Clone, Copy)]
struct Course {
    offset: i64,
    /// The monotonic time of the jump.
    until: i64,
}

/// The rules of the agreement. It reads no clock: `now` is monotonic, and all numbers are milliseconds.
#[derive(Default)]
struct Agreement {
    /// Whether this node's own clock counts.
    is_voter: bool,
    /// The other voters, each with its last answer.
    others: BTreeMap<NodeName, Option<Sample>>,
    /// The time of the last batch that this node has applied, or 0.
    last_stamp: i64,
    /// The elapsed time of that batch, and the jumps before it.
    last_elapsed: Duration,
    stamped_jumps: TimeJumps,
    /// The offset that this node follows, and when it was chosen.
    followed: Sample,
    /// Whether a majority had that offset.
    is_agreed: bool,
    /// The last offset that a majority had.
    last_agreed: Option<i64>,
    /// The offsets before the recent jumps.
    courses: VecDeque<Course>,
}

impl Agreement {
    fn majority(&self) -> usize {
        (self.others.len() + usize::from(self.is_voter)) / 2 + 1
    }

    /// Returns the offsets of the voters, without the answers from before `since`.
    fn offsets(&self, own: i64, since: i64) -> Vec<i64> {
        let answers = self.others.values().flatten().filter(|sample| sample.at >= since);
        answers.map(|sample| sample.offset).chain(self.is_voter.then_some(own)).collect()
    }

    /// Returns the median of the recent answers, if a majority of all voters is close to it.
    fn median_of_majority(&self, own: i64, now: i64) -> Option<i64> {
        let mut offsets = self.offsets(own, now - ANSWER_AGE_MAX_MS);
        offsets.sort_unstable();
        let median = *offsets.get(offsets.len().checked_sub(1)? / 2)?;
        let close = offsets.iter().filter(|offset| are_close(**offset, median)).count();
        (close >= self.majority()).then_some(median)
    }

    /// Chooses among clocks that have no majority.
    fn most_plausible(&self, own: i64, now: i64) -> i64 {
        // An old answer may be the only correct one. It can hold the time back, but is too uncertain to move it ahead.
        let mut offsets = self.offsets(own, i64::MIN);
        offsets.retain(|offset| *offset < own);
        offsets.extend(self.offsets(own, now - ANSWER_AGE_MAX_MS));
        offsets.push(own);
        let chosen = match self.last_agreed {
            Some(agreed) => {
                // If this node's clock is far behind, the nearest one may still be far ahead.
                offsets.retain(|offset| *offset <= own.max(agreed + TOLERANCE_MS));
                offsets.into_iter().min_by_key(|offset| offset.abs_diff(agreed))
            }
            None => {
                // A stamp that is too early does no lasting harm, and one that is too late does.
                let lowest = self.last_stamp - now - TOLERANCE_MS;
                let possible = offsets.iter().copied().filter(|offset| *offset >= lowest).min();
                possible.or(offsets.into_iter().max())
            }
        };
        chosen.expect("this node has a clock")
    }

    /// Chooses the offset to follow, given that of this node's clock.
    fn judge(&mut self, own: i64, now: i64) {
        let agreed = self.median_of_majority(own, now);
        self.followed = Sample { offset: agreed.unwrap_or_else(|| self.most_plausible(own, now)), at: now };
        self.is_agreed = agreed.is_some();
        let Some(agreed) = agreed else { return };

        if self.last_agreed.is_none() {
            self.recall_jumps(now);
        }
        // A start counts as a jump from the last stamp, because the time in between is unknown.
        let at_start = (self.last_stamp > 0).then_some(self.last_stamp - now);
        let before = self.last_agreed.replace(agreed).or(at_start);
        if let Some(before) = before.filter(|before| agreed - before > TOLERANCE_MS) {
            self.courses.retain(|course| course.offset < before);
            self.courses.push_back(Course { offset: before, until: now });
        }
        self.courses.retain(|course| now - course.until < milliseconds(JUMP_DOUBT_MAX));
    }

    /// Resumes the courses from before this node's start.
    fn recall_jumps(&mut self, now: i64) {
        for jump in self.stamped_jumps.forward() {
            let age = milliseconds(self.last_elapsed.saturating_sub(jump.expected.elapsed));
            self.courses
                .push_back(Course { offset: bounded(jump.expected.time_ms.into()) + age - now, until: now - age });
        }
    }

    /// Returns the time for stamps and tokens.
    fn read(&mut self, own: i64, now: i64) -> i64 {
        // This node's clock may have jumped since the last round.
        if !are_close(own, self.followed.offset) {
            self.judge(own, now);
        }
        let uses_own = are_close(own, self.followed.offset) || bugs::is(Bug::OwnClockStamps);
        now + if uses_own { own } else { self.followed.offset }
    }

    /// Returns the time from which data that is kept for `period` is aged, as of the last judgement.
    fn for_deletion(&self, period: Duration) -> Option<i64> {
        let Sample { offset, at } = self.followed;
        let doubted = self.courses.iter().filter(|course| at - course.until < milliseconds(period));
        self.is_agreed.then(|| at + doubted.map(|course| course.offset).fold(offset, i64::min))
    }
}

fn are_close(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= TOLERANCE_MS.unsigned_abs()
}

/// Limits a number, so that no sum of a few times overflows, whatever a peer has answered.
fn bounded(time_ms: u128) -> i64 {
    time_ms.min(1 << 60) as i64
}

fn milliseconds(time: Duration) -> i64 {
    bounded(time.as_millis())
}

/// A clock that differs from the time that this node follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deviation {
    /// The voter, or `None` for this node.
    pub(crate) node: Option<NodeName>,
    /// The difference in milliseconds, which is negative if that clock is behind.
    pub(crate) ahead_ms: i64,
}

/// A node's source of milliseconds since 1970. It shows the node's own clock unless the voters know better.
#[derive(Clone)]
pub(crate) struct AgreedClock {
    own: WallClock,
    created: Instant,
    agreement: Arc<Mutex<Agreement>>,
}

/// The locked agreement, with the readings of this node's two clocks.
struct Moment<'a> {
    agreement: MutexGuard<'a, Agreement>,
    own: i64,
    now: i64,
}

impl AgreedClock {
    pub(crate) fn new(own: WallClock) -> AgreedClock {
        AgreedClock { own, created: Instant::now(), agreement: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Agreement> {
        self.agreement.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn moment(&self) -> Moment<'_> {
        let agreement = self.lock();
        let now = milliseconds(self.created.elapsed());
        Moment { agreement, own: bounded(self.own.now_ms().into()) - now, now }
    }

    fn judged(&self) -> Moment<'_> {
        let mut moment = self.moment();
        moment.agreement.judge(moment.own, moment.now);
        moment
    }

    /// Returns the agreed time or, without a majority, the most plausible one.
    pub(crate) fn now_ms(&self) -> u64 {
        let Moment { mut agreement, own, now } = self.moment();
        agreement.read(own, now).max(0).unsigned_abs()
    }

    /// Returns the time by which to judge the age of data that is kept for `period`, or `None` without a
    /// majority. After a jump forward, the result keeps its course for that period, or a day if that is shorter.
    pub(crate) fn deletion_time_ms(&self, period: Duration) -> Option<u64> {
        drop(self.judged());
        self.last_deletion_time_ms(period)
    }

    /// Like [`deletion_time_ms`](Self::deletion_time_ms), as of the last round. Threads outside the runtime use this.
    pub(crate) fn last_deletion_time_ms(&self, period: Duration) -> Option<u64> {
        self.lock().for_deletion(period).map(|time_ms| time_ms.max(0).unsigned_abs())
    }

    /// Sets the voters other than this node, whether this node is one, and the stamps of the last applied batch with the jumps
    /// before it.
    pub(crate) fn set_cluster(&self, others: &[NodeName], is_voter: bool, last: Stamps, jumps: TimeJumps) {
        let Moment { mut agreement, own, now } = self.moment();
        let known = std::mem::take(&mut agreement.others);
        agreement.others = others.iter().map(|name| (name.clone(), known.get(name).copied().flatten())).collect();
        agreement.is_voter = is_voter;
        agreement.last_stamp = bounded(last.time_ms.into());
        agreement.last_elapsed = last.elapsed;
        agreement.stamped_jumps = jumps;
        agreement.judge(own, now);
    }

    /// Records the answer of a voter. Its time in transit is not added, so the estimate is never ahead of that clock.
    pub(crate) fn record(&self, voter: &NodeName, time_ms: u64) {
        let Moment { mut agreement, own, now } = self.moment();
        if let Some(sample) = agreement.others.get_mut(voter) {
            *sample = Some(Sample { offset: bounded(time_ms.into()) - now, at: now });
        }
        agreement.judge(own, now);
    }

    /// Returns whether a majority of the voters agrees on the time.
    pub(crate) fn is_agreed(&self) -> bool {
        self.judged().agreement.is_agreed
    }

    /// Returns whether this node knows the clocks of a majority of the voters, whatever they show.
    pub(crate) fn knows_majority(&self) -> bool {
        let agreement = self.lock();
        agreement.offsets(0, i64::MIN).len() >= agreement.majority()
    }

    /// Returns the clocks that differ from the followed time: this node's, and those of the voters that have answered recently.
    pub(crate) fn deviations(&self) -> Vec<Deviation> {
        let Moment { agreement, own, now } = self.judged();
        let recent = agreement.others.iter().filter_map(|(name, sample)| {
            let sample = sample.filter(|sample| now - sample.at <= ANSWER_AGE_MAX_MS)?;
            Some((Some(name.clone()), sample.offset))
        });
        let followed = agreement.followed.offset;
        let differing = recent.chain([(None, own)]).filter(|(_, offset)| !are_close(*offset, followed));
        differing.map(|(node, offset)| Deviation { node, ahead_ms: offset - followed }).collect()
    }
}

#[cfg(test)]
mod tests;
