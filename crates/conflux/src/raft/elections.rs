//! The election timer: decides when this node campaigns and when it defers to another candidate.
//!
//! openraft's own timer picks its random delay within the leader's lease, and allows a vote no more time than the
//! shortest delay. That works on one machine, but never succeeds when a vote's round trip takes longer. That timer is
//! therefore disabled, and this one triggers elections. The random delay is called a `lot` here.
//!
//! With high latency, two nodes that lose their leader both request votes before they hear from each other, and split
//! the vote. Delays long enough to prevent this would slow every failover. Instead, a node that grants a pre-vote gives
//! the candidate time, and of two simultaneous candidates one defers to the other. This affects only timing; the engine
//! still decides Raft's votes.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use rand::RngExt;
use tokio::time::Instant;

use super::runtime::NodeRuntime;
use crate::base::options::Timing;
use crate::member::Member;

/// The election timeout starts at one lease and doubles after each failed election, at most this many times.
const DOUBLINGS_MAX: u32 = 4;

/// The state of the election timer. It reads no clock; callers pass the current time.
#[derive(Debug)]
pub(super) struct Elections {
    lease: Duration,
    lots: Duration,
    lot: Duration,
    /// The end of the leader's lease. openraft tracks this too, but only for completely received appends.
    leased_until: Option<Instant>,
    /// When this node last told the leader that a chunk of a large message had arrived.
    chunk_acked_at: Option<Instant>,
    /// When this node starts an election, unless a message postpones it.
    due: Instant,
    /// The number of elections triggered since this node last heard from a leader.
    asked: u32,
    /// The deadline of this node's pending pre-vote.
    asks_until: Option<Instant>,
    /// The last term in which this node requested votes, and the deadline for those votes.
    stands: Option<(u64, Instant)>,
    /// The highest term in which this node may have voted before a restart, although its disk has no record of it.
    forgotten: u64,
    /// The number of elections that this node stood or voted in since it last heard from a leader.
    failed: u32,
    /// The candidate to which this node granted a pre-vote, and the time until which that candidate has priority over
    /// others.
    promised: Option<(Member, Instant)>,
}

impl Elections {
    pub(super) fn new(timing: &Timing, now: Instant) -> Elections {
        let mut elections = Elections {
            lease: timing.lease(),
            lots: timing.lots(),
            lot: Duration::ZERO,
            leased_until: None,
            chunk_acked_at: None,
            due: now,
            asked: 0,
            asks_until: None,
            stands: None,
            forgotten: 0,
            failed: 0,
            promised: None,
        };
        elections.draw();
        // An existing leader announces itself with its next heartbeat.
        elections.due = now + timing.heartbeat + elections.lot;
        elections
    }

    /// Picks a new random delay before the next election. It is never zero, because followers receive a heartbeat at
    /// slightly different times.
    fn draw(&mut self) {
        let least = self.lots / 20;
        let most = self.lots.max(Duration::from_millis(1));
        self.lot = NodeRuntime::thread_rng().random_range(least..=most);
    }

    /// Returns the current election timeout.
    fn patience(&self) -> Duration {
        self.lease * (1 << self.failed.min(DOUBLINGS_MAX))
    }

    pub(super) fn due(&self) -> Instant {
        self.due
    }

    pub(super) fn on_leader_contact(&mut self, now: Instant) {
        self.asked = 0;
        self.asks_until = None;
        self.stands = None;
        self.failed = 0;
        self.promised = None;
        self.leased_until = Some(now + self.lease);
        self.due = now + self.lease + self.lot;
    }

    /// Records that part of a large message arrived from the leader. Returns whether an acknowledgement is due.
    pub(super) fn on_leader_chunk(&mut self, now: Instant) -> bool {
        self.on_leader_contact(now);
        let is_due = self.chunk_acked_at.is_none_or(|acked_at| now - acked_at >= self.lease / 4);
        if is_due {
            self.chunk_acked_at = Some(now);
        }
        is_due
    }

    /// Records that this node is no longer the leader.
    pub(super) fn led(&mut self, now: Instant) {
        self.due = self.due.max(now + self.lease + self.lot);
    }

    /// Returns whether the caller should trigger an election now. If so, schedules another attempt after a random
    /// delay, because openraft ignores the trigger while it still knows a leader.
    pub(super) fn begin(&mut self, now: Instant) -> bool {
        if now < self.due {
            return false;
        }
        self.draw();
        self.due = now + self.lot;
        self.asked += 1;
        true
    }

    /// Records that the engine started a pre-vote.
    pub(super) fn ask(&mut self, now: Instant) {
        self.asks_until = Some(now + self.lease);
        self.due = now + self.lease + self.lot;
    }

    /// Records that this restarted node may have voted in any term up to `term`, the highest that its peers know.
    pub(super) fn forget(&mut self, term: u64) {
        self.forgotten = term;
    }

    /// Records that this node is requesting votes in `term`. Returns `false` if it must not, because it may have voted
    /// for another candidate in that term before a restart.
    pub(super) fn stand(&mut self, term: u64, now: Instant) -> bool {
        if term <= self.forgotten {
            return false;
        }
        if self.stands.is_none_or(|(candidate_term, _)| candidate_term < term) {
            self.stands = Some((term, now + self.patience()));
            self.due = now + self.patience() + self.lot;
            self.failed += 1;
        }
        true
    }

    /// Records that a peer did not grant its vote. Returns whether this moved the next election earlier.
    pub(super) fn refused(&mut self, now: Instant) -> bool {
        self.asks_until = None;
        self.stands = self.stands.map(|(term, until)| (term, until.min(now)));
        let before = self.due;
        self.due = before.min(now + self.lot);
        self.due < before
    }

    /// Records that this node voted for another candidate.
    pub(super) fn vote(&mut self, now: Instant) {
        self.asks_until = None;
        self.stands = None;
        self.promised = None;
        self.due = now + self.patience() + self.lot;
        self.failed += 1;
    }

    /// Returns whether to grant a pre-vote that Raft permits. Refuses during the leader's lease, and while this node or
    /// another candidate has priority. A candidate with a longer log than this node's overrides that priority.
    pub(super) fn promise(&mut self, me: &Member, candidate: &Member, has_longer_log: bool, now: Instant) -> bool {
        let is_open = |until: Option<Instant>| until.is_some_and(|until| now < until);
        if is_open(self.leased_until) {
            return false;
        }
        if !has_longer_log {
            // The greater name has priority, but only on every other attempt, because that node may be unable to win.
            let insists = self.asked % 2 == 1 && candidate < me;
            let promised = self.promised.as_ref().filter(|(other, _)| other != candidate).map(|(_, until)| *until);
            if is_open(self.stands.map(|(_, until)| until))
                || (insists && is_open(self.asks_until))
                || is_open(promised)
            {
                return false;
            }
        }
        // Defer only once per candidate, so that one that never requests votes cannot block this node.
        if self.promised.as_ref().is_none_or(|(other, _)| other != candidate) {
            self.promised = Some((candidate.clone(), now + self.lease));
            self.due = self.due.max(now + self.lease + self.lot);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_starts_after_the_lease_plus_jitter() {
        let now = Instant::now();
        let mut elections = Elections::new(&Timing::default(), now);
        for _ in 0..100 {
            elections.on_leader_contact(now);
            assert!((at(310)..=at(500)).contains(&(elections.due() - now)), "{elections:?}");
            assert!(!elections.begin(now + at(309)) && elections.begin(now + at(500)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_of_two_simultaneous_candidates_goes_first() {
        let now = Instant::now();
        let mut all = [1, 2].map(|number| (Member::from(number), Elections::new(&Timing::default(), now)));
        for (_, elections) in &mut all {
            assert!(elections.begin(now + at(500)));
            elections.ask(now + at(500));
        }
        let [(first, at_first), (second, at_second)] = &mut all;
        assert!(at_first.promise(first, second, false, now + at(575)), "the second goes first");
        assert!(!at_second.promise(second, first, false, now + at(575)), "and the first waits");
        assert!(at_second.promise(second, first, true, now + at(575)), "unless the second could not win");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_candidate_does_not_block_other_candidates() {
        let now = Instant::now();
        let mut elections = Elections::new(&Timing::default(), now);
        let [me, one, other] = [1, 2, 3].map(Member::from);
        assert!(elections.promise(&me, &one, false, now) && !elections.promise(&me, &other, false, now));
        let due = elections.due();
        assert!(elections.promise(&me, &one, false, now + at(299)));
        assert_eq!(elections.due(), due, "it asks again, and this node waits no longer");
        assert!(elections.promise(&me, &other, false, now + at(300)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_does_not_campaign_where_it_may_have_voted() {
        let now = Instant::now();
        let mut elections = Elections::new(&Timing::default(), now);
        elections.forget(5);
        assert!(!elections.stand(5, now) && elections.stand(6, now));
    }

    #[tokio::test(start_paused = true)]
    async fn each_failed_election_allows_more_time_for_the_next_one() {
        let now = Instant::now();
        let mut elections = Elections::new(&Timing::default(), now);
        for (term, least) in [(1, 300), (2, 600), (3, 1200), (4, 2400), (5, 4800), (6, 4800)] {
            assert!(elections.stand(term, now) && elections.stand(term, now));
            assert!(elections.due() >= now + at(least) && elections.due() <= now + at(least + 200), "{term}");
        }
        assert!(elections.refused(now) && elections.due() <= now + at(200), "whoever is refused need not wait");
    }
}
