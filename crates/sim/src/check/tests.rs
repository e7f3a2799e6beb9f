//! Shows that each checker can fail, by feeding it records with one deliberate violation.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::disk::EntryId;
use conflux::observe::{MemberId, Vote};
use conflux::{BatchId, CallNumber, Decision, Digest, Halt, Incarnation, Index, RequestId, Role, SessionId, Verdict};

use super::exact_validation::Again;
use super::*;
use crate::base::violation::Promise;
use crate::check::step::DiskStep;
use crate::record::disk_logs::{Line, Log, Logs, Noted, RecordedDisk, Taken, Voters};
use crate::record::observations::{Claim, Listener, OutcomeKind, Received, Try};
use crate::subject::erased::{AnyAction, AnyRejection};
use crate::subject::observed::Observed;
use crate::subject::tagged::{Tagged, Trail};

/// Asserts that `checked` is a violation of `promise`.
#[track_caller]
fn assert_breaks(promise: Promise, checked: Checked) {
    assert_eq!(checked.map_err(|wrong| wrong.promise), Err(promise));
}

fn member(name: &str) -> MemberId {
    (name.into(), Incarnation(1))
}

fn id(term: u64, index: u64) -> EntryId {
    EntryId { term, index }
}

fn line(term: u64, index: u64) -> Line {
    Line { id: id(term, index), digest: Digest(u128::from(term)), voters: None, batch: None }
}

fn group(names: &str) -> BTreeSet<MemberId> {
    names.split(' ').map(member).collect()
}

/// A membership entry.
fn members(term: u64, index: u64, voters: Voters) -> Line {
    Line { voters: Some(voters), ..line(term, index) }
}

fn vote(term: u64, candidate: &str, leads: bool) -> Noted {
    Noted::Vote(Vote { term, candidate: member(candidate), leads })
}

/// The disks of nodes, each with a log that is durable.
fn logs<const N: usize>(logs: [(&str, Vec<Line>); N], committed: Vec<Line>) -> Logs {
    let shelves = logs.into_iter().map(|(name, lines)| {
        let log = Log { lines: lines.into(), ..Log::default() };
        RecordedDisk { member: Some(member(name)), present: log.clone(), durable: log, ..RecordedDisk::default() }
    });
    let mut logs = Logs::default();
    logs.shelves.extend(shelves);
    for line in committed {
        let term = line.id.term;
        logs.commit(line, term);
    }
    logs
}

/// Applies the members' changes in order and returns the first broken promise.
fn check(logs: &mut Logs, changes: &[(&str, Noted)]) -> Result<(), Promise> {
    let mut checks = RaftChecks::default();
    for (name, noted) in changes {
        let member = member(name);
        let number = logs.shelves.iter().position(|shelf| shelf.member.as_ref() == Some(&member)).expect("it is there");
        let log = &logs.shelves[number].present;
        checks.step(&DiskStep { logs, member: &member, log, noted }).map_err(|wrong| wrong.promise)?;
        if let Noted::Vote(vote) = noted {
            checks.voted(&member, vote).map_err(|wrong| wrong.promise)?;
        }
        logs.shelves[number].present.take(noted);
    }
    Ok(())
}

fn three() -> Vec<Line> {
    vec![members(0, 0, vec![group("a b c")])]
}

#[test]
fn two_leaders_in_one_term_are_found() {
    let mut all = logs([("a", three()), ("b", three())], Vec::new());
    assert_eq!(check(&mut all, &[("a", vote(3, "a", true)), ("b", vote(4, "b", true))]), Ok(()));
    let two = [("a", vote(5, "a", true)), ("b", vote(5, "b", true))];
    assert_eq!(check(&mut all, &two), Err(Promise::ElectionSafety));
}

#[test]
fn double_votes_and_decreasing_terms_are_found() {
    let mut all = logs([("a", three())], Vec::new());
    // Learning of a leader that others elected is not a second vote.
    assert_eq!(check(&mut all, &[("a", vote(3, "b", false)), ("a", vote(3, "c", true))]), Ok(()));
    let twice = [("a", vote(4, "b", false)), ("a", vote(4, "c", false))];
    assert_eq!(check(&mut all, &twice), Err(Promise::OneVote));
    assert_eq!(check(&mut all, &[("a", vote(2, "b", false))]), Err(Promise::OneVote));
}

#[test]
fn a_vote_sent_before_it_is_durable_is_found() {
    let mut checks = RaftChecks::default();
    let vote = |term, candidate: &str, leads| Vote { term, candidate: member(candidate), leads };
    let reported = |checks: &RaftChecks, term, candidate: &str| {
        checks.cast("a", Some(&member("a")), &vote(term, candidate, false)).map_err(|wrong| wrong.promise)
    };
    assert_eq!(reported(&checks, 3, "b"), Err(Promise::OneVote));
    assert_eq!(checks.voted(&member("a"), &vote(3, "b", false)), Ok(()));
    assert_eq!(reported(&checks, 3, "b"), Ok(()));
    assert_eq!(reported(&checks, 3, "c"), Err(Promise::OneVote));
    assert_eq!(reported(&checks, 4, "b"), Err(Promise::OneVote));
    // Entering a later term or learning its leader is not a vote. An earlier vote may still be sent late.
    assert_eq!(checks.voted(&member("a"), &vote(5, "c", true)), Ok(()));
    assert_eq!((reported(&checks, 3, "b"), reported(&checks, 4, "b")), (Ok(()), Err(Promise::OneVote)));
    assert_eq!(reported(&checks, 5, "c"), Err(Promise::OneVote));
    assert_breaks(Promise::OneVote, checks.cast("a", None, &vote(3, "b", false)));
}

#[test]
fn an_older_snapshot_replacing_a_newer_is_found() {
    let taken = |index| Taken { last: Some(id(1, index)), voters: Vec::new() };
    let log = Log { snapshot: Some(taken(5)), ..Log::default() };
    let keeps = |index| kept(&member("a"), &log, &taken(index), Some(id(1, 6))).map_err(|wrong| wrong.promise);
    assert_eq!((keeps(5), keeps(6), keeps(4)), (Ok(()), Ok(()), Err(Promise::OrderOfIndexes)));
    // A snapshot of uncommitted entries.
    assert_eq!(keeps(7), Err(Promise::OrderOfIndexes));
}

#[test]
fn conflicting_entries_and_log_gaps_are_found() {
    let append = |lines: Vec<Line>| Noted::Append(lines);
    let fresh = || logs([("a", three()), ("b", three())], Vec::new());
    let same = [("a", append(vec![line(1, 1), line(2, 2)])), ("b", append(vec![line(1, 1), line(2, 2)]))];
    assert_eq!(check(&mut fresh(), &same), Ok(()));
    let other = Line { digest: Digest(99), ..line(1, 1) };
    let another = [("a", append(vec![line(1, 1)])), ("b", append(vec![other]))];
    assert_eq!(check(&mut fresh(), &another), Err(Promise::LogMatching));
    // The same entry after different predecessors.
    let behind = [("a", append(vec![line(1, 1), line(2, 2)])), ("b", append(vec![line(2, 1), line(2, 2)]))];
    assert_eq!(check(&mut fresh(), &behind), Err(Promise::LogMatching));
    assert_eq!(check(&mut fresh(), &[("a", append(vec![line(1, 2)]))]), Err(Promise::LogMatching));
    assert_eq!(check(&mut fresh(), &[("a", append(vec![line(1, 1), line(1, 3)]))]), Err(Promise::LogMatching));
}

#[test]
fn a_wiped_founder_may_found_again_unless_its_entry_has_spread() {
    let first = Noted::Append(three());
    let second = Noted::Append(vec![Line { digest: Digest(99), ..line(0, 0) }]);
    // The third disk is the founder's new one.
    let check_appends = |appends: &[(usize, &Noted)]| {
        let mut all = logs([("a", Vec::new()), ("b", Vec::new()), ("a", Vec::new())], Vec::new());
        all.shelves[2].member = Some(("a".into(), Incarnation(2)));
        let mut checks = RaftChecks::default();
        for &(number, noted) in appends {
            let disk = &all.shelves[number];
            let member = disk.member.as_ref().expect("each disk has a member");
            checks.step(&DiskStep { logs: &all, member, log: &disk.present, noted })?;
            all.shelves[number].present.take(noted);
        }
        Ok(())
    };
    assert_eq!(check_appends(&[(0, &first), (2, &second), (1, &second)]), Ok(()));
    assert_breaks(Promise::LogMatching, check_appends(&[(0, &first), (1, &first), (2, &second)]));
    assert_breaks(Promise::LogMatching, check_appends(&[(0, &first), (2, &second), (1, &first)]));
    assert_breaks(Promise::LogMatching, check_appends(&[(0, &first), (1, &second)]));
    assert_breaks(Promise::LogMatching, check_appends(&[(0, &first), (0, &second)]));
}

#[test]
fn a_leader_missing_committed_entries_is_found() {
    let committed = [three(), vec![line(1, 1)]].concat();
    let mut all = logs([("a", three()), ("b", committed.clone())], committed);
    assert_eq!(check(&mut all, &[("b", vote(2, "b", true))]), Ok(()));
    assert_eq!(check(&mut all, &[("a", vote(3, "a", true))]), Err(Promise::LeaderCompleteness));
}

/// A node that was paused can learn that it has won an election after a later leader has committed an older entry.
#[test]
fn a_leader_needs_no_entry_that_was_committed_after_its_term() {
    let mut all = logs([("a", three())], three());
    all.commit(line(1, 1), 3);
    assert_eq!(check(&mut all, &[("a", vote(2, "a", true))]), Ok(()));
    assert_eq!(check(&mut all, &[("a", vote(4, "a", true))]), Err(Promise::LeaderCompleteness));
}

#[test]
fn a_conflicting_committed_entry_is_found() {
    let log = |term| [three(), vec![line(term, 1)]].concat();
    let mut all = logs([("a", log(1)), ("b", log(1)), ("c", log(2))], log(1));
    assert_eq!(check(&mut all, &[("b", Noted::Committed(id(1, 1)))]), Ok(()));
    assert_eq!(check(&mut all, &[("c", Noted::Committed(id(2, 1)))]), Err(Promise::StateMachineSafety));
}

#[test]
fn a_commit_without_a_durable_majority_is_found() {
    let log = || [three(), vec![line(1, 1)]].concat();
    let committed = Noted::Committed(id(1, 1));
    let mut all = logs([("a", log()), ("b", log()), ("c", three())], three());
    assert_eq!(check(&mut all, &[("a", committed.clone())]), Ok(()));
    // Submitted to the disk, but not durable.
    all.shelves[1].durable = Log { lines: three().into(), ..Log::default() };
    assert_eq!(check(&mut all, &[("a", committed)]), Err(Promise::QuorumDurability));
}

/// A membership change also needs a majority of the old voters.
#[test]
fn a_joint_commit_by_new_voters_alone_is_found() {
    let joint = || members(1, 1, vec![group("a b c"), group("c d e")]);
    let log = || [three(), vec![joint(), line(1, 2)]].concat();
    let committed = [("c", Noted::Committed(id(1, 2)))];
    let old = || [three(), vec![joint()]].concat();
    let mut all = logs([("a", log()), ("b", old()), ("c", log()), ("d", log()), ("e", old())], three());
    assert_eq!(check(&mut all, &committed), Ok(()));
    let mut all = logs([("a", old()), ("b", old()), ("c", log()), ("d", log()), ("e", log())], three());
    assert_eq!(check(&mut all, &committed), Err(Promise::QuorumDurability));
    // Nor by the old side alone.
    let mut all = logs([("a", log()), ("b", log()), ("c", log()), ("d", old()), ("e", old())], three());
    assert_eq!(check(&mut all, &[("a", Noted::Committed(id(1, 2)))]), Err(Promise::QuorumDurability));
}

/// An entry of an earlier term that is on most disks can still be replaced (Raft, figure 8).
#[test]
fn committing_an_earlier_term_by_count_is_found() {
    let log = || [three(), vec![line(1, 1)]].concat();
    let mut all = logs([("a", log()), ("b", log()), ("c", three())], three());
    let leads = ("a", vote(2, "a", true));
    assert_eq!(check(&mut all, &[leads, ("a", Noted::Committed(id(1, 1)))]), Err(Promise::QuorumDurability));
}

#[test]
fn a_late_commit_needs_a_majority_within_its_term() {
    for (term_of_b, expected) in [(1, Ok(())), (2, Err(Promise::QuorumDurability))] {
        let mut all = logs([("a", three()), ("b", three()), ("c", three())], three());
        for (shelf, term) in all.shelves.iter_mut().zip([1, term_of_b]) {
            shelf.make_durable(&vote(term, "a", true));
            shelf.make_durable(&Noted::Append(vec![line(1, 1)]));
            shelf.present = shelf.durable.clone();
        }
        let leads = ("a", vote(2, "a", true));
        assert_eq!(check(&mut all, &[leads, ("a", Noted::Committed(id(1, 1)))]), expected);
    }
}

#[test]
fn indexes_out_of_order_are_found() {
    let log = || [three(), vec![line(1, 1), line(1, 2)]].concat();
    let fresh = || logs([("a", log()), ("b", log())], log());
    assert_eq!(check(&mut fresh(), &[("a", Noted::Purge(id(1, 1)))]), Err(Promise::OrderOfIndexes));
    let mut kept = fresh();
    kept.shelves[0].present.snapshot = Some(Taken { last: Some(id(1, 1)), voters: Vec::new() });
    assert_eq!(check(&mut kept, &[("a", Noted::Purge(id(1, 1)))]), Ok(()));
    let back = [("a", Noted::Committed(id(1, 2))), ("a", Noted::Committed(id(1, 1)))];
    assert_eq!(check(&mut fresh(), &back), Err(Promise::OrderOfIndexes));
    let truncated = [("a", Noted::Committed(id(1, 2))), ("a", Noted::Truncate(2))];
    assert_eq!(check(&mut fresh(), &truncated), Err(Promise::OrderOfIndexes));
}

#[test]
fn a_disk_that_lost_data_is_found() {
    let log = |lines: Vec<Line>| Log { lines: lines.into(), ..Log::default() };
    let durable = [three(), vec![line(1, 1)]].concat();
    let later = [durable.clone(), vec![line(1, 2)]].concat();
    let waiting = [Noted::Append(vec![line(1, 2)])].into();
    let shelf = RecordedDisk {
        member: None,
        present: log(later.clone()),
        durable: log(durable.clone()),
        waiting,
        ..RecordedDisk::default()
    };
    for found in [durable, later] {
        assert_eq!(reopened("a", &shelf, &log(found)), Ok(()));
    }
    assert_breaks(Promise::WholeDisks, reopened("a", &shelf, &log(three())));
}

#[test]
fn a_subscriber_left_behind_is_found() {
    let all =
        |last| all_received(&[Listener { last: Some(7) }, Listener { last }], 7..=7).map_err(|wrong| wrong.promise);
    assert_eq!(all(Some(7)), Ok(()));
    assert_eq!((all(Some(6)), all(None)), (Err(Promise::Subscriptions), Err(Promise::Subscriptions)));
}

#[test]
fn one_member_on_two_disks_is_found() {
    let mut membership = SafeMembership::default();
    assert_eq!(membership.named(&member("a"), 0), Ok(()));
    assert_eq!(membership.named(&member("a"), 0), Ok(()));
    assert_breaks(Promise::SafeMembership, membership.named(&member("a"), 3));
}

#[test]
fn repeated_reordered_and_misreported_calls_are_found() {
    let mut once = ExactlyOnce::default();
    assert_eq!(once.took_effect(7, 1, Some((1, 4))), Ok(()));
    assert_breaks(Promise::ExactlyOnce, once.took_effect(7, 2, None));
    assert_breaks(Promise::ExactlyOnce, once.took_effect(8, 2, Some((1, 3))));
    let denied = Claim::NeverProposed { reason: "it was full".into() };
    let reported = |tag, claim: &Claim| Try {
        tag,
        node: 0,
        opening: 1,
        chosen: None,
        began: 0,
        answered: None,
        claims: vec![claim.clone()],
    };
    assert_eq!(denied_and_done(&[reported(9, &denied)], &once), []);
    assert!(!denied_and_done(&[reported(7, &denied)], &once).is_empty());
    // Call 6 reuses the id of call 7.
    assert_breaks(Promise::ExactlyOnce, once.took_effect(6, 3, None));
    let judged = |index| Claim::Decided { fate: OutcomeKind::Rejected, index, tag: None };
    let [one, two] = [reported(10, &judged(1)), reported(12, &judged(2))];
    assert_eq!(out_of_order(&[reported(7, &denied), one, two], &once), []);
    assert!(!out_of_order(&[reported(10, &judged(2)), reported(7, &denied)], &once).is_empty());
}

#[test]
fn a_real_time_order_violation_is_found() {
    let decided = |kind, index| {
        in_real_time(7, 0, 5, &Claim::Decided { fate: kind, index, tag: None }).map_err(|wrong| wrong.promise)
    };
    assert_eq!((decided(OutcomeKind::Action, 6), decided(OutcomeKind::Nothing, 5)), (Ok(()), Ok(())));
    assert_eq!(decided(OutcomeKind::Action, 5), Err(Promise::RealTime));
    assert_eq!(decided(OutcomeKind::Rejected, 4), Err(Promise::RealTime));
}

#[test]
fn an_answer_contradicting_the_log_is_found() {
    let outcomes = [(7, [(OutcomeKind::Rejected, 3)].into())].into();
    let reported = |kind, index| Claim::Decided { fate: kind, index, tag: None };
    assert_eq!(answered(7, &reported(OutcomeKind::Rejected, 3), &outcomes), Ok(()));
    let promise = |claim| answered(7, &claim, &outcomes).map_err(|wrong| wrong.promise);
    assert_eq!(promise(reported(OutcomeKind::Rejected, 4)), Err(Promise::HonestRejections));
    assert_eq!(promise(reported(OutcomeKind::Action, 3)), Err(Promise::Durable));
    assert_breaks(Promise::HonestRejections, answered(8, &reported(OutcomeKind::Nothing, 1), &outcomes));
}

fn trail(length: u64) -> Trail {
    Trail { length, hash: length }
}

#[test]
fn wrong_regressing_and_stale_states_are_found() {
    let trails = [trail(0), trail(1)];
    assert_eq!(shown("a", 1, trail(1), &trails), Ok(()));
    assert_breaks(Promise::OneHistory, shown("a", 1, trail(5), &trails));
    assert_breaks(Promise::Reads, shown("a", 2, trail(2), &trails));
    assert_breaks(Promise::Reads, index_is_monotonic("a", 4, 3));
    assert_breaks(Promise::Reads, linearizable("a", 3, 4));
    assert_breaks(Promise::Provisional, provisional("a", (2, trail(2)), (3, trail(3))));
}

#[test]
fn subscription_gaps_duplicates_and_regressions_are_found() {
    let actions = [7, 8, 9];
    let trails = [trail(0), trail(1), trail(2), trail(3)];
    let change = |index: u64| Received::Change { previous: index - 1, index, tag: 6 + index, state: trail(index) };
    let reset = |index| Received::Reset { index, state: trail(index) };
    let receive = |all: &[Received]| {
        let mut listener = Listener::default();
        all.iter()
            .try_for_each(|one| event_received(&mut listener, one, &actions, &trails))
            .map_err(|wrong| wrong.promise)
    };
    let began = || Received::Began { after: 0 };
    assert_eq!(receive(&[began(), change(1), change(2)]), Ok(()));
    assert_eq!(receive(&[began(), change(1), reset(3)]), Ok(()));
    for wrong in [[change(1), change(3)], [change(1), change(1)], [change(2), reset(1)]] {
        assert_eq!(receive(&[&[began()][..], &wrong].concat()), Err(Promise::Subscriptions), "{wrong:?}");
    }
    let other = Received::Change { previous: 0, index: 1, tag: 8, state: trail(1) };
    assert_eq!(receive(&[began(), other]), Err(Promise::Subscriptions));
}

#[test]
fn a_call_decided_on_the_wrong_state_is_found() {
    assert_eq!(judged_on(Index(4), trail(3), trail(3)), Ok(()));
    assert_breaks(Promise::ExactValidation, judged_on(Index(4), trail(2), trail(3)));
    let tagged = |value: &str| Tagged::new(4, AnyAction::new(value.to_owned()));
    let rejection = Tagged::new(4, AnyRejection::new("no".to_owned()));
    let action = |value: &str| Verdict::<Observed>::Action(conflux::SharedAction::new(tagged(value)));
    let session = || SessionId { node: "a".into(), incarnation: Incarnation(1), number: 1 };
    let comes = |verdict: &Verdict<Observed>, again: &[Again]| {
        let judged = [RecordedCall { session: session(), number: CallNumber(9), verdict }];
        comes_to_the_same(BatchId { term: 1, incarnation: Incarnation(1), counter: 1 }, &judged, again)
            .map_err(|wrong| wrong.promise)
    };
    let broken = Err(Promise::ExactValidation);
    assert_eq!(comes(&action("x"), &[Decision::Action(tagged("x"))]), Ok(()));
    assert_eq!(comes(&action("x"), &[Decision::Action(tagged("y"))]), broken);
    assert_eq!(comes(&action("x"), &[Decision::Nothing]), broken);
    assert_eq!(comes(&Verdict::Nothing, &[Decision::Rejected(rejection)]), broken);
    assert_eq!(comes(&Verdict::Nothing, &[]), broken);
}

#[test]
fn unanswered_and_prematurely_abandoned_performs_are_found() {
    let second = Duration::from_secs(1);
    let at_once = Given {
        after: second / 2,
        patience: second,
        chosen: false,
        may_be_forgotten: false,
        may_be_doubted: false,
        may_meet_damage: false,
        may_meet_hold: false,
        may_wait_for_table: false,
        is_remembered: false,
        session_is_over: false,
        node_ended: false,
    };
    let reported = |claim: &Claim, given: Given| waited_out(7, claim, given).map_err(|wrong| wrong.promise);
    let never = |reason: &str| Claim::NeverProposed { reason: reason.into() };
    let id = || RequestId::Chosen("x".into());
    let unknown = Claim::Unknown { id: id() };
    let late_here = Claim::NotVisible { id: id(), index: 3 };
    let closed = Claim::Closed { id: None };
    for claim in [&never("no leader"), &unknown, &late_here, &closed, &Claim::Conflict] {
        assert_eq!(reported(claim, at_once), Err(Promise::NothingByHand), "{claim}");
    }
    for claim in [&never("no leader"), &unknown, &late_here] {
        assert_eq!(reported(claim, Given { after: second, ..at_once }), Ok(()), "{claim}");
    }
    assert_eq!(reported(&never("this node is overloaded: 8 calls are in flight"), at_once), Ok(()));
    let expired = never("this node was cut off for so long that its session expired");
    assert_eq!(reported(&expired, at_once), Err(Promise::NothingByHand));
    for claim in [&unknown, &expired] {
        assert_eq!(reported(claim, Given { session_is_over: true, ..at_once }), Ok(()), "{claim}");
    }
    assert_eq!(reported(&Claim::Conflict, Given { chosen: true, ..at_once }), Ok(()));
    assert_eq!(reported(&unknown, Given { may_be_forgotten: true, ..at_once }), Ok(()));
    let passed_over = never("the leader did not accept the call, and it never took effect");
    let with_damage = Given { may_meet_damage: true, ..at_once };
    assert_eq!(reported(&passed_over, with_damage), Ok(()));
    assert_eq!(reported(&passed_over, Given { may_wait_for_table: true, ..at_once }), Ok(()));
    assert_eq!(reported(&never("no leader"), with_damage), Err(Promise::NothingByHand));
    for (may_be_doubted, fair) in [(true, Ok(())), (false, Err(Promise::NothingByHand))] {
        assert_eq!(reported(&passed_over, Given { may_be_doubted, ..at_once }), fair);
        assert_eq!(reported(&unknown, Given { may_be_doubted, ..at_once }), Err(Promise::NothingByHand));
    }
    assert_eq!(reported(&closed, Given { node_ended: true, ..at_once }), Ok(()));
    assert_eq!(reported(&Claim::Decided { fate: OutcomeKind::Nothing, index: 1, tag: None }, at_once), Ok(()));
    assert_eq!(late(7, "answer", second).promise, Promise::NothingByHand);
    assert_eq!(read_late("a", second).promise, Promise::NothingByHand);
    assert_eq!(all_answered(0), Ok(()));
    assert_breaks(Promise::NothingByHand, all_answered(1));
}

#[test]
fn a_decided_call_reported_as_undecided_is_found() {
    assert_eq!(undecided(7, false), Ok(()));
    assert_breaks(Promise::HonestRejections, undecided(7, true));
    assert_eq!(forgotten(7, true), Ok(()));
    assert_breaks(Promise::HonestRejections, forgotten(7, false));
    assert_eq!(stays_over(7, false), Ok(()));
    assert_breaks(Promise::ExactlyOnce, stays_over(7, true));
}

#[test]
fn a_conflict_without_a_rival_call_is_found() {
    let one = |tag, chosen: Option<&str>| Try {
        tag,
        node: 0,
        opening: 1,
        chosen: chosen.map(str::to_owned),
        began: 0,
        answered: None,
        claims: Vec::new(),
    };
    let reported =
        |tries: &[Try], claim: &Claim| has_a_rival(tries.len() - 1, claim, tries).map_err(|wrong| wrong.promise);
    let rivals = [one(8, Some("x")), one(9, Some("x"))];
    assert_eq!(reported(&rivals, &Claim::Conflict), Ok(()));
    assert_eq!(reported(&rivals[..1], &Claim::NeverProposed { reason: String::new() }), Ok(()));
    for tries in [
        &[one(9, Some("x"))][..],
        &[one(8, Some("x")), one(8, Some("x"))],
        &[one(8, Some("y")), one(9, Some("x"))],
        &[one(8, None), one(9, None)],
    ] {
        assert_eq!(reported(tries, &Claim::Conflict), Err(Promise::ExactlyOnce));
    }
}

#[test]
fn a_running_node_of_another_version_is_found() {
    assert_eq!((of_another_version("a", 0), not_admitted("a", false)), (Ok(()), Ok(())));
    assert_breaks(Promise::OneHistory, of_another_version("a", 3));
    assert_breaks(Promise::SafeMembership, not_admitted("a", true));
}

#[test]
fn panics_altered_calls_and_undecodable_bytes_are_found() {
    assert_eq!(what_was_asked(7, Some(Digest(1)), Some(Digest(1))), Ok(()));
    for decided in [Some(Digest(2)), None] {
        assert_breaks(Promise::HostileBytes, what_was_asked(7, Some(Digest(1)), decided));
    }
    assert_eq!(no_panic(&[]), Ok(()));
    assert_breaks(Promise::HostileBytes, no_panic(&["at".into()]));
    assert_eq!(unreadable(id(1, 1), "it is cut").promise, Promise::HostileBytes);
    assert_eq!(opening_ended("a", "it was cancelled").promise, Promise::HostileBytes);
}

#[test]
fn a_wrong_final_state_or_role_is_found() {
    let stand = |index, length, digest| Stand { index, trail: trail(length), digest: Some(Digest(digest)) };
    let ends = |shown| is_one("a", shown, stand(3, 3, 7)).map_err(|wrong| wrong.promise);
    assert_eq!(ends(stand(3, 3, 7)), Ok(()));
    for other in [stand(2, 3, 7), stand(3, 2, 7), stand(3, 3, 8), Stand { digest: None, ..stand(3, 3, 7) }] {
        assert_eq!(ends(other), Err(Promise::OneHistory));
    }
    assert_breaks(Promise::OneHistory, one_by_one(trail(3), trail(2)));
    assert_eq!((has_its_part("a", Role::Leader), has_its_part("a", Role::Follower)), (Ok(()), Ok(())));
    assert_breaks(Promise::Liveness, has_its_part("a", Role::Learner));
    assert_eq!(stuck("a does not serve", WITHIN, "").promise, Promise::Liveness);
    assert_eq!(stopped("a", "its disk failed").promise, Promise::Liveness);
    let index = Index(3);
    let got = Digest(1);
    let is = Digest(2);
    for halt in [Halt::Diverged { index, came: got, is }, Halt::Divided { index, is }] {
        assert_eq!(stopped("a", &halt.to_string()).promise, Promise::OneHistory, "{halt}");
    }
}

#[test]
fn early_repeated_and_misreported_upgrades_are_found() {
    let mut editions = EditionChecks::default();
    editions.started("a", 1);
    assert_breaks(Promise::Upgrades, editions.by_itself(1, ["a", "b"].into_iter()));
    assert_eq!((editions.by_itself(1, ["a"].into_iter()), editions.committed(7, 1)), (Ok(()), Ok(())));
    assert_eq!(editions.reported_done(7, 1), Ok(()));
    assert_breaks(Promise::Upgrades, editions.reported_done(8, 1));
    assert_breaks(Promise::Upgrades, editions.committed(8, 1));
    assert_breaks(Promise::Upgrades, editions.by_itself(1, ["a"].into_iter()));
    assert_breaks(Promise::Upgrades, editions.reported_refused(1, "b is down"));
    assert_eq!(editions.reported_refused(2, "b is down"), Ok(()));
    assert_breaks(Promise::Upgrades, editions.committed(9, 2));
}
