//! Tallies the state digests that voters report, to determine whether a replica has diverged.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conflux_core::{Digest, Index};
use litemap::LiteMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::member::Member;
use crate::message::Checkpoint;

/// The number of recent digests kept per member.
const PLACES_MAX: usize = 4;

/// Computing state digests may take at most `1 / SHARE` of the time.
const SHARE: u32 = 250;

const PAUSE_MIN: Duration = Duration::from_millis(100);

/// How long to wait for the digests of silent voters after a state conversion. The leader's state then counts as
/// correct.
pub(crate) const SILENT_TIME: Duration = Duration::from_secs(5);

/// The wait for voters that have not reported a digest lasts at least this many times as long as this node needs to
/// compute one, because other machines may be slower.
const SILENT_DIGESTS: u32 = 4;

#[derive(Default)]
pub(crate) struct Comparison {
    known: Mutex<KnownDigests>,
    /// Notified when a member reports a digest.
    pub(crate) wake: Notify,
    /// Set while a past state is rebuilt for another member. Only one such request runs at a time.
    pub(crate) answering: AtomicBool,
    /// Whether the leader should have the replicas compare their state digests soon, without waiting for `digest_every`
    /// actions.
    wanted: AtomicBool,
    /// Whether this replica's state was ever converted, by an upgrade or to changed container types. It stays set when
    /// the state is then copied from another member.
    pub(crate) reshaped: AtomicBool,
}

/// The digests of this replica and of the other voters.
#[derive(Default)]
pub(crate) struct KnownDigests {
    pub(crate) mine: VecDeque<(Checkpoint, Digest)>,
    /// How often the state had been replaced as a whole when the digests in `mine` were computed: see
    /// [`Sample::resets`].
    pub(crate) resets: u64,
    /// The recent digests that the other voters reported. Holds only voters, which bounds its size.
    pub(crate) others: LiteMap<Member, VecDeque<(Checkpoint, Digest)>>,
    /// The last index at which a majority of the voters had the same state as this replica.
    pub(crate) agreed: Option<Index>,
    /// The index of the last state that this replica took for a comparison.
    pub(crate) last: Option<Index>,
    /// How often this replica's state diverged from the majority's.
    pub(crate) divergences: u64,
    pub(crate) repairs_in_a_row: u32,
    /// The voters that converted their states to changed types and await a comparison, with the time of their last
    /// report.
    pub(crate) reshaped: LiteMap<Member, Instant>,
    /// When this replica began to wait for more voters' digests, after finding that its state differs from the
    /// leader's.
    pub(crate) undecided: Option<Instant>,
    /// The members already reported as diverged.
    accused: BTreeSet<(Checkpoint, Member)>,
    pub(crate) cost: Duration,
}

/// The result of comparing this replica's state digest with the voters' digests.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// Too few voters have reported.
    Open,
    /// A majority has the same state as this replica.
    Agreed,
    /// This replica diverged. `expected` is the correct digest, and `witness` is a member that reported it.
    Diverged { expected: Digest, witness: Member },
    /// All voters have reported, and no state has a majority.
    Divided,
}

impl Comparison {
    /// Returns whether the pause after the comparison of the state at `index` is over. The pause depends on the cost of
    /// this replica's digest, so it lasts at least until that is computed.
    pub(crate) fn has_rested(&self, index: Index, begun: Instant) -> bool {
        let known = self.lock();
        known.last >= Some(index) && begun.elapsed() >= (known.cost * SHARE).max(PAUSE_MIN)
    }

    /// Asks the leader to have all replicas compare their state digests at an upcoming batch. Takes effect only on the
    /// node that leads.
    pub(crate) fn want(&self) {
        self.wanted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted.load(Ordering::Relaxed)
    }

    /// Clears the request made by `want`, once the leader has flagged a batch for comparison.
    pub(crate) fn begin(&self) {
        self.wanted.store(false, Ordering::Relaxed);
    }

    pub(crate) fn lock(&self) -> std::sync::MutexGuard<'_, KnownDigests> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KnownDigests {
    pub(crate) fn replaced(&mut self, resets: u64) {
        if self.resets != resets {
            self.mine.clear();
            self.resets = resets;
        }
    }

    /// Compares the digest `mine` of this node, `me`, with those that `voters` reported for the state at `place`.
    pub(crate) fn judge(&self, place: Checkpoint, mine: Digest, me: &Member, voters: &BTreeSet<Member>) -> Finding {
        let mut reported: LiteMap<Digest, Vec<&Member>> = LiteMap::new();
        for voter in voters {
            let digest = if voter == me { Some(mine) } else { self.others.get(voter).and_then(|it| at(it, place)) };
            if let Some(digest) = digest {
                reported.entry(digest).or_default().push(voter);
            }
        }
        let majority = voters.len() / 2 + 1;
        match reported.iter().find(|(_, members)| members.len() >= majority) {
            Some((digest, _)) if *digest == mine => Finding::Agreed,
            Some((digest, members)) => Finding::Diverged { expected: *digest, witness: members[0].clone() },
            // A node that is not admitted yet knows no voters.
            None if voters.is_empty() || reported.values().map(Vec::len).sum::<usize>() < voters.len() => Finding::Open,
            None => Finding::Divided,
        }
    }

    /// Like `judge`, after replicas converted their states to changed types. If no state has a majority, the leader's
    /// wins.
    pub(crate) fn judge_reshaped(
        &mut self,
        place: Checkpoint,
        mine: Digest,
        me: &Member,
        voters: &BTreeSet<Member>,
        leader: Option<&Member>,
    ) -> Finding {
        let verdict = self.judge(place, mine, me, voters);
        if matches!(verdict, Finding::Agreed | Finding::Diverged { .. }) {
            self.undecided = None;
            return verdict;
        }
        let leader = leader.filter(|leader| *leader != me);
        let reported = leader.and_then(|leader| Some((at(self.others.get(leader)?, place)?, leader)));
        let Some((expected, witness)) = reported.filter(|(expected, _)| *expected != mine) else {
            return Finding::Open;
        };
        let patience = SILENT_TIME.max(self.cost * SILENT_DIGESTS);
        if verdict == Finding::Open && self.undecided.get_or_insert_with(Instant::now).elapsed() < patience {
            return Finding::Open;
        }
        self.undecided = None;
        Finding::Diverged { expected, witness: witness.clone() }
    }

    /// Returns the members whose digest differs from `expected`, except those already reported for `place`.
    pub(crate) fn accuse(&mut self, place: Checkpoint, expected: Digest) -> Vec<Member> {
        let odd: Vec<Member> = self
            .others
            .iter()
            .filter(|(_, it)| at(it, place).is_some_and(|digest| digest != expected))
            .map(|(member, _)| member.clone())
            .collect();
        self.accused.retain(|(accused, _)| *accused == place);
        odd.into_iter().filter(|member| self.accused.insert((place, member.clone()))).collect()
    }
}

pub(crate) fn at(reported: &VecDeque<(Checkpoint, Digest)>, place: Checkpoint) -> Option<Digest> {
    reported.iter().find(|(of, _)| *of == place).map(|(_, digest)| *digest)
}

pub(crate) fn keep(reported: &mut VecDeque<(Checkpoint, Digest)>, place: Checkpoint, digest: Digest) {
    if reported.len() == PLACES_MAX {
        reported.pop_front();
    }
    reported.push_back((place, digest));
}

#[cfg(test)]
mod tests {
    use conflux_core::{BatchId, Incarnation};

    use super::*;

    fn member(name: &str) -> Member {
        Member { name: name.into(), incarnation: Incarnation(1) }
    }

    fn place(counter: u64) -> Checkpoint {
        Checkpoint { batch: BatchId { term: 1, incarnation: Incarnation(1), counter }, index: Index(counter * 10) }
    }

    /// Returns the finding of `a`, whose digest is 1, given the others' digests.
    fn judged(reported: &[(&str, u128)], voters: &[&str]) -> Finding {
        let mut known = KnownDigests::default();
        for (name, digest) in reported {
            keep(known.others.entry(member(name)).or_default(), place(1), Digest(*digest));
        }
        let voters = voters.iter().map(|name| member(name)).collect();
        known.judge(place(1), Digest(1), &member("a"), &voters)
    }

    #[test]
    fn the_voter_majority_decides_and_learners_are_ignored() {
        let diverged = |digest, name| Finding::Diverged { expected: Digest(digest), witness: member(name) };
        let voters = ["a", "b", "c"];
        assert_eq!(judged(&[], &voters), Finding::Open);
        assert_eq!(judged(&[("b", 1)], &voters), Finding::Agreed);
        assert_eq!(judged(&[("b", 2)], &voters), Finding::Open);
        assert_eq!(judged(&[("b", 2), ("c", 2)], &voters), diverged(2, "b"));
        assert_eq!(judged(&[("b", 2), ("c", 1)], &voters), Finding::Agreed);
        assert_eq!(judged(&[("b", 2), ("c", 3)], &voters), Finding::Divided);
        assert_eq!(judged(&[("b", 2)], &["a", "b"]), Finding::Divided);
        assert_eq!(judged(&[], &["a"]), Finding::Agreed);
        assert_eq!(judged(&[("b", 2)], &[]), Finding::Open);
        // `a` is a learner, so the majority is both other nodes.
        assert_eq!(judged(&[("b", 2)], &["b", "c"]), Finding::Open);
        assert_eq!(judged(&[("b", 2), ("c", 2)], &["b", "c"]), diverged(2, "b"));
        assert_eq!(judged(&[("b", 2), ("d", 2)], &voters), Finding::Open);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_change_of_shape_the_leader_counts_only_without_a_majority() {
        let [a, b, c] = ["a", "b", "c"].map(member);
        let voters = BTreeSet::from([a.clone(), b.clone(), c.clone()]);
        let report = |known: &mut KnownDigests, from: &Member, digest| {
            keep(known.others.entry(from.clone()).or_default(), place(1), Digest(digest));
        };
        // This node is `a` with digest 1, and hears from the leader first.
        let judge = |known: &mut KnownDigests| known.judge_reshaped(place(1), Digest(1), &a, &voters, Some(&b));
        let leaders = || Finding::Diverged { expected: Digest(2), witness: b.clone() };
        let begin = || {
            let mut known = KnownDigests::default();
            report(&mut known, &b, 2);
            assert_eq!(judge(&mut known), Finding::Open, "c has not told yet");
            known
        };

        let mut known = begin();
        report(&mut known, &c, 1);
        assert_eq!(judge(&mut known), Finding::Agreed);
        let mut known = begin();
        report(&mut known, &c, 2);
        assert_eq!(judge(&mut known), leaders());
        let mut known = begin();
        report(&mut known, &c, 3);
        assert_eq!(judge(&mut known), leaders(), "each has another one");
        let of_leader = known.judge_reshaped(place(1), Digest(1), &a, &voters, Some(&a));
        assert_eq!(of_leader, Finding::Open, "the others take up the leader's");

        let mut known = begin();
        tokio::time::advance(SILENT_TIME / 2).await;
        assert_eq!(judge(&mut known), Finding::Open);
        tokio::time::advance(SILENT_TIME / 2).await;
        assert_eq!(judge(&mut known), leaders(), "c is silent");
    }

    #[test]
    fn a_member_is_accused_once_per_retained_position() {
        let mut known = KnownDigests::default();
        for counter in 1..=9 {
            let reported = known.others.entry(member("b")).or_default();
            keep(reported, place(counter), Digest(2));
        }
        assert_eq!(known.others[&member("b")].len(), PLACES_MAX);
        assert_eq!(known.accuse(place(9), Digest(1)), [member("b")]);
        assert!(known.accuse(place(9), Digest(1)).is_empty());
        assert_eq!(known.accuse(place(8), Digest(1)), [member("b")]);
        assert!(known.accuse(place(8), Digest(2)).is_empty());
    }
}
