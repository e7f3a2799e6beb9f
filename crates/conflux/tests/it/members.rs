//! Tests adding, demoting and removing nodes and transferring leadership while the cluster serves.

#![expect(clippy::disallowed_methods, reason = "the test has a task of no node")]

use std::time::Duration;

use conflux::channel::Faults;
use conflux::{Index, MemberError, MemoryChannel, Node, Role, Status};

use crate::common::{Words, append, close, open_each, wait_for_notice};
use crate::scenarios::board::{Board, say};
use crate::scenarios::cluster::{Cluster, pass_ms, until};

const THREE: [&str; 3] = ["a", "b", "c"];
const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The names of those who vote, as `node` sees it.
fn voters(node: &Node<Board>) -> String {
    node.status().voters.join(" ")
}

fn learns(status: &Status) -> Option<()> {
    (status.role == Role::Learner).then_some(())
}

#[tokio::test(start_paused = true)]
async fn a_promoted_node_votes_and_a_demoted_one_learns() {
    let mut cluster = Cluster::of(&THREE).await;
    // The seat first, the node later.
    let b = cluster.node("b");
    let none = b.add_member("d").await;
    let Err(MemberError::Pending(_, why)) = none else { panic!("{none:?}") };
    assert_eq!(why, "d has not joined yet");
    assert!(b.members().iter().any(|member| &*member.name == "d" && member.seated && member.incarnation.is_none()));
    cluster.open("d").await;
    until(cluster.node("d"), |status| (status.voters.join(" ") == "a b c d").then_some(())).await;
    // The node first, the seat later; asked for at the node itself.
    cluster.open("e").await;
    let a = cluster.node("a");
    let d = cluster.node("d");
    let e = cluster.node("e");
    e.perform(say("as a learner")).await.expect("it is let in");
    e.add_member("e").await.expect("it has caught up");
    assert_eq!(voters(e), "a b c d e");

    a.demote_member("d").await.expect("a majority is left");
    until(d, learns).await;
    d.perform(say("from the learner")).await.expect("a learner performs too");
    assert_eq!(voters(a), "a b c e");
    a.add_member("d").await.expect("it has caught up");
    // Two of five may be down now.
    cluster.kill("b").await;
    cluster.kill("c").await;
    cluster.node("a").perform(say("three of five")).await.expect("a majority is left");
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_stops_and_rejoins_only_as_new() {
    let mut cluster = Cluster::of(&THREE).await;
    cluster.node("a").remove_member("b").await.expect("two are left");
    assert_eq!(voters(cluster.node("a")), "a c");
    let is_reported = async |cluster: &Cluster| {
        let why = until(cluster.node("b"), |status| status.stopped.clone()).await;
        assert!(why.starts_with("this node was removed from its cluster"), "{why}");
    };
    is_reported(&cluster).await;
    cluster.kill("b").await;

    // With the disk it had, it is told again; with an empty one it joins as a learner, and votes once it has a seat.
    cluster.open("b").await;
    is_reported(&cluster).await;
    cluster.kill("b").await;
    cluster.wipe("b");
    cluster.open("b").await;
    let fresh = cluster.node("b");
    fresh.perform(say("as a new one")).await.expect("it is let in");
    assert_eq!(fresh.status().role, Role::Learner);
    fresh.add_member("b").await.expect("it has caught up");
    assert_eq!(voters(fresh), "a b c");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_removed_or_demoted_hands_over_first() {
    let mut cluster = Cluster::of(&FIVE).await;
    // Each is asked for at the leader itself.
    let a = cluster.node("a");
    a.remove_member("a").await.expect("others are left");
    until(a, |status| status.stopped.clone()).await;
    let b = cluster.node("b");
    assert_eq!(b.perform(say("without a")).await.expect("the others serve").index, Index(1));
    assert_eq!(voters(b), "b c d e");

    cluster.kill("a").await;
    cluster.lead("b").await;
    let b = cluster.node("b");
    let c = cluster.node("c");
    b.demote_member("b").await.expect("others are left");
    until(b, learns).await;
    assert_eq!(c.perform(say("led by another")).await.expect("the others serve").index, Index(2));
    assert_eq!(voters(c), "c d e");
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_to_the_named_node_without_losing_calls() {
    let cluster = Cluster::of(&THREE).await;
    for to in ["b", "c", "a", "a"] {
        let started: Vec<_> = (0..100).map(|n| cluster.node(THREE[n % 3]).perform(say(to)).start()).collect();
        let led = cluster.node("b").transfer_leadership(Some(to)).await;
        assert_eq!(&*led.expect("it has caught up"), to);
        for started in started {
            started.await.expect("nobody has to ask again");
        }
    }
    let after = cluster.node("a").transfer_leadership(None).await.expect("another one is fit");
    assert_ne!(&*after, "a");
    assert_eq!(cluster.words().await.len(), 400);
}

#[tokio::test(start_paused = true)]
async fn invalid_changes_are_refused_with_a_reason() {
    let mut cluster = Cluster::of(&THREE).await;
    let why = |asked: Result<(), MemberError>| match asked {
        Err(MemberError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    let a = cluster.node("a");
    assert_eq!(why(a.remove_member("x").await), "there is no member x; the members are a, b, c");
    let to_stranger = a.transfer_leadership(Some("x")).await.map(drop);
    assert_eq!(why(to_stranger), "x does not vote, so it cannot lead; the voters are a, b, c");

    // With one of three down, the other two are all there is.
    cluster.kill("b").await;
    // Until the leader has noticed that it is silent it would be let go.
    pass_ms(2_000).await;
    let a = cluster.node("a");
    let c = cluster.node("c");
    let refused = why(c.remove_member("c").await);
    assert!(refused.contains("(unreachable: b)"), "{refused}");
    c.remove_member("b").await.expect("the one that is down may go");
    c.perform(say("two of two")).await.expect("they serve");
    a.remove_member("c").await.expect("one is left");
    a.perform(say("alone")).await.expect("it serves");
    assert_eq!(why(a.remove_member("a").await), "a is the only voter: make another node a voter first");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_a_leader_began_is_finished_by_the_next() {
    // Whoever asks may be the one that leaves.
    let asked_at = ["b", "c"].into_iter().cycle();
    for (cut_after_ms, asked_at) in [0, 1, 2, 3, 5, 8, 13, 21, 34, 55, 89].into_iter().zip(asked_at) {
        let cluster = Cluster::of(&FIVE).await;
        let delay = Duration::from_millis(1)..Duration::from_millis(3);
        cluster.channel.set_faults(Faults { delay, ..Faults::default() });
        let asking = cluster.node(asked_at).clone();
        let change = tokio::spawn(async move { asking.remove_member("b").await });
        pass_ms(cut_after_ms).await;
        cluster.node("a").close().await;
        change.await.expect("no panic").expect("the next leader finishes it");
        let c = cluster.node("c");
        c.perform(say("after")).await.expect("the others serve");
        assert!(!voters(c).contains('b'), "{cut_after_ms} ms: {}", voters(c));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_removals_leave_a_reachable_majority() {
    let mut cluster = Cluster::of(&["a", "b", "c", "d"]).await;
    // One is down; each removal alone would leave two of three that are heard, both together one of two.
    cluster.kill("b").await;
    pass_ms(2_000).await;
    let a = cluster.node("a");
    let (first, second) = tokio::join!(a.remove_member("c"), a.remove_member("d"));
    assert!(first.is_ok() || second.is_ok(), "{first:?} {second:?}");
    for error in [first, second].into_iter().filter_map(Result::err) {
        assert!(matches!(error, MemberError::Pending(..) | MemberError::Refused(_)), "{error}");
    }
    // Whatever became of the two: somebody serves.
    a.perform(say("still")).await.expect("a majority of those that vote is heard");
    assert!(a.status().voters.len() >= 3, "{:?}", a.status().voters);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_transfer_request_moves_leadership_once() {
    let cluster = Cluster::of(&THREE).await;
    let c = cluster.node("c");
    let before = c.status().term;
    // It is heard, and hears nothing of the leader: it asks the next one again.
    cluster.channel.cut("a", "c");
    let after = c.transfer_leadership(None).await.expect("another one is fit");
    assert_ne!(&*after, "a");
    cluster.channel.heal();
    // Long enough for another election, had there been one.
    pass_ms(3_000).await;
    cluster.words().await;
    let now = c.status();
    assert_eq!((now.leader, now.term), (Some(after), before + 1));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_missed_by_its_target_is_resent() {
    let cluster = Cluster::of(&THREE).await;
    let a = cluster.node("a");
    let before = a.status().term;
    cluster.channel.partition(&[&["b"]]);
    let comes_back = async {
        until(a, |status| status.leader.clone().filter(|_| status.term > before)).await;
        cluster.channel.heal();
    };
    let (led, ()) = tokio::join!(a.transfer_leadership(Some("b")), comes_back);
    assert_eq!(led, Ok("b".into()));
}

/// It knows nothing of the node that came meanwhile under the name of one that was removed: to it, there is nothing to do.
#[tokio::test(start_paused = true)]
async fn a_partitioned_leader_does_not_confirm_a_removal() {
    let mut cluster = Cluster::of(&THREE).await;
    cluster.open("d").await;
    cluster.node("b").add_member("d").await.expect("it has caught up");
    cluster.node("b").remove_member("d").await.expect("there are others");
    cluster.kill("d").await;
    cluster.wipe("d");
    let partitioned = cluster.node("a").clone();
    cluster.channel.partition(&[&["a"]]);
    let meanwhile = async {
        until(cluster.node("b"), |status| status.leader.clone().filter(|leader| &**leader != "a")).await;
        cluster.open("d").await;
        cluster.node("b").add_member("d").await.expect("it has caught up");
    };
    let (removed, ()) = tokio::join!(partitioned.remove_member("d"), meanwhile);
    assert!(matches!(removed, Err(MemberError::Deadline(..))), "{removed:?}");
    assert_eq!(voters(cluster.node("b")), "a b c d");
}

#[tokio::test(start_paused = true)]
async fn a_lagging_node_accepts_a_membership_change() {
    let mut cluster = Cluster::of(&THREE).await;
    cluster.open("d").await;
    cluster.node("d").perform(say("as a learner")).await.expect("it is let in");
    let ahead = cluster.node("a");
    let late = cluster.node("b");
    for asked in ["demoted", "removed"] {
        // It does not come to know that d votes, or has voted.
        cluster.channel.partition(&[&["b"]]);
        ahead.add_member("d").await.expect("it has caught up");
        for n in 0..50 {
            ahead.perform(say(&n.to_string())).await.expect("they serve");
        }
        assert_eq!([voters(late), voters(ahead)], ["a b c", "a b c d"], "{asked}");
        cluster.channel.heal();
        let done = if asked == "demoted" { late.demote_member("d").await } else { late.remove_member("d").await };
        done.unwrap_or_else(|error| panic!("{asked}: {error}"));
        // By what it says it is done, at itself and where it was done.
        assert_eq!(voters(late), "a b c", "{asked}");
        ahead.linearizable_state().await.expect("it serves");
        assert_eq!(voters(ahead), "a b c", "{asked}");
    }
    assert!(late.members().iter().all(|member| &*member.name != "d"), "{:?}", late.members());
}

#[tokio::test(start_paused = true)]
async fn learners_that_start_first_found_nothing_and_serve_without_a_vote() {
    let channel = MemoryChannel::new();
    let builder = |name: &str| Node::builder(Words, name).cluster_size(3).channel(channel.clone()).learner(name < "d");
    let learners = open_each(&["a", "b", "c"], builder).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    wait_for_notice(&learners[0], "waiting for a cluster to join").await;
    let voters = open_each(&["d", "e", "f"], builder).await;
    for learner in &learners {
        learner.perform(append("word")).await.unwrap();
        assert_eq!(
            (learner.status().role, learner.status().voters.len(), learner.status().notice),
            (Role::Learner, 3, None)
        );
    }
    voters[0].add_member("a").await.unwrap();
    wait_for_notice(&learners[0], "`conflux member demote a`").await;
    let named = Node::builder(Words, "g").founders(["g"]).learner(true).channel(channel.clone()).open().await;
    assert!(named.is_err_and(|error| error.to_string().contains("must not name a learner")));
    close(learners.iter().chain(&voters)).await;
}
