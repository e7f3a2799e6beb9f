//! Tests upgrading a cluster to another edition while it serves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conflux::pages::Pages;
use conflux::{Digest, Event, Index, MemoryChannel, NewEdition, Node, Role, UpgradeError};
use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::common::adding::{Adding, OTHER_APPLICATION, SLOW_MIGRATION, to};
use crate::common::pages::open_page;
use crate::common::{close, leading, open_each, runs, serving};

async fn opened(channel: &MemoryChannel, names: &[&str], factor: u8) -> Vec<Node<Adding>> {
    open_each(names, |name| Node::builder(Adding(factor), name).cluster_size(3).channel(channel.clone())).await
}

/// Waits until a node holds the state at an index.
async fn reaches(node: &Node<Adding>, index: u64) {
    let mut states = node.watch_state();
    while node.state().index().0 < index {
        states.next().await.expect("it is open");
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_fails_and_subscribers_get_one_reset() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let mut events = nodes[2].subscribe();
    let is_upgraded = AtomicBool::new(false);
    let callers = join_all(nodes.iter().map(async |node| {
        let mut behind = 0;
        while behind < 100 {
            behind += u64::from(is_upgraded.load(Ordering::Relaxed));
            node.perform(1).await.expect("no call fails");
            // The clock goes on only while nobody works.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }));
    let upgrading = async {
        reaches(&nodes[1], 200).await;
        let edition = nodes[1].upgrade(to(3).note("ops", "three times")).await.expect("it loads");
        is_upgraded.store(true, Ordering::Relaxed);
        edition
    };
    let (_, edition) = tokio::join!(callers, upgrading);
    let end = nodes[0].linearizable_index().await.expect("it serves").0;
    let before = edition.index.0 - 1;
    let behind = end - edition.index.0;
    assert!(before >= 200 && behind >= 300, "it was in the middle");
    for node in &nodes {
        reaches(node, end).await;
        assert_eq!(*node.state(), (before + 3 * behind, vec![1]));
        assert_eq!(node.editions().last(), Some(&edition));
        assert_eq!(node.container().0, 3);
    }
    let mut last = 0;
    let mut resets = Vec::new();
    while last < end {
        match events.next().await.expect("it is open") {
            Event::Change(change) => {
                assert_eq!(change.previous.0, last);
                last = change.index.0;
            }
            Event::Reset { index, .. } => {
                last = index.0;
                resets.push(index);
            }
        }
    }
    assert_eq!(resets.len(), 1, "{resets:?}");
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_upgrade_changes_nothing() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    nodes[0].perform(1).await.expect("it serves");
    let leader = leading(&nodes);
    let refused = async |edition| match nodes[leader].upgrade(edition).await {
        Err(UpgradeError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(to(0)).await, "it does not load");
    assert!(refused(NewEdition::former()).await.contains("no edition before"));
    assert!(refused(NewEdition::new(vec![2; 12 << 20].into())).await.contains("at most 4194304"));
    // Somebody else was quicker.
    assert!(refused(to(2).tested_on(Digest(7))).await.contains("no longer runs the edition"));
    let down = (leader + 1) % 3;
    let name = nodes[down].id().clone();
    nodes[down].close().await;
    let why = refused(to(2)).await;
    assert!(why.contains(&format!("--without {name}")), "{why}");
    assert_eq!(nodes[leader].editions().len(), 1);
    let up = &nodes[(down + 1) % 3];
    for node in [up, &nodes[leader]] {
        let dry_run = async |edition| node.try_upgrade(edition).await.expect("it loads").obstacle;
        assert_eq!(dry_run(to(2)).await.as_ref(), Some(&why));
        assert_eq!(dry_run(to(2).without([name.clone()])).await, None);
    }
    let edition = up.upgrade(to(2).without([name])).await.expect("the others can");
    assert_eq!(up.upgrade(to(2)).await.as_ref(), Ok(&edition), "asked again, it is done");
    close(&nodes).await;
}

/// Memory is all that these nodes have: each comes back as a new one.
#[tokio::test(start_paused = true)]
async fn a_cluster_upgrades_once_all_nodes_have_new_files() {
    let channel = MemoryChannel::new();
    let mut nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    nodes[0].perform(1).await.expect("it serves");
    for (nth, name) in ["a", "b", "c"].into_iter().enumerate() {
        assert_eq!(nodes[(nth + 1) % 3].container().0, 1, "not before all were");
        nodes[nth].close().await;
        nodes[nth] = opened(&channel, &[name], 2).await.remove(0);
        while !matches!(nodes[nth].status().role, Role::Follower | Role::Leader) || nodes[nth].state().index().0 < 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        nodes[nth].perform(1).await.expect("it serves");
        if nth < 2 {
            // What it was started with does not matter yet.
            assert_eq!(nodes[nth].container().0, 1);
            let waits = |notice: &str| notice.contains(["missing: b, c", "missing: c"][nth]);
            nodes[nth].watch_status().find(|status| status.notice.as_deref().is_some_and(waits).then_some(())).await;
        }
    }
    reaches(&nodes[1], 5).await;
    assert_eq!(*nodes[1].state(), (4, vec![1]));
    assert_eq!(&*nodes[1].editions()[1].by, "conflux");
    close(&nodes).await;
}

/// Both use the same channel by mistake.
#[tokio::test(start_paused = true)]
async fn a_node_of_another_application_is_refused() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let other = opened(&channel, &["d"], OTHER_APPLICATION).await.remove(0);
    let is_reported = |notice: &str| notice.contains("they have no call in common");
    other.watch_status().find(|status| status.notice.as_deref().is_some_and(is_reported).then_some(())).await;
    assert_eq!((other.status().role, nodes[0].status().learners.len()), (Role::Waiting, 0));
    let like = opened(&channel, &["e"], 2).await.remove(0);
    like.perform(1).await.expect("it is one of them, with other files");
    close(nodes.iter().chain([&other, &like])).await;
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_migrates_once() {
    let nodes = opened(&MemoryChannel::new(), &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let asked = || to(2).tested_on(Digest(1));
    let (one, other) = tokio::join!(nodes[0].upgrade(asked()), nodes[1].upgrade(asked()));
    assert_eq!(one, other);
    let leader = leading(&nodes);
    nodes[leader].close().await;
    let node = &nodes[(leader + 1) % 3];
    assert_eq!(node.upgrade(asked()).await, one);
    let back = || NewEdition::former().tested_on(Digest(2)).without([nodes[leader].id().clone()]);
    let edition = node.upgrade(back()).await.expect("the state lost nothing");
    assert_eq!(node.upgrade(back()).await, Ok(edition));
    assert_eq!((node.container().0, &*node.state()), (1, &(0, vec![1])));
}

#[tokio::test(start_paused = true)]
async fn voters_stay_while_members_are_asked() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let learners = opened(&channel, &["d", "e"], 1).await;
    serving(&learners).await;
    // The leader waits for its answer, in vain.
    learners[1].close().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let leader = &nodes[leading(&nodes)];
    let seated = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        leader.add_member("d").await.expect("it has caught up");
        leader.container().0
    };
    let (upgraded, runs) = tokio::join!(leader.upgrade(to(2)), seated);
    assert_eq!((upgraded.map(|edition| edition.version), runs), (Ok(2), 2));
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_sees_only_real_states() {
    let nodes = opened(&MemoryChannel::new(), &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let mut events = nodes[0].subscribe();
    for _ in 0..10 {
        nodes[0].perform(1).await.expect("it serves");
    }
    // It fetches all ten.
    events.next().await.expect("it is open");
    nodes[0].upgrade(to(3)).await.expect("it loads");
    let mut seen = Vec::new();
    while let Event::Change(change) = events.next().await.expect("it is open") {
        seen.push(change.state.0);
    }
    assert_eq!(seen, Vec::from_iter(2..=10));
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_of_a_refused_request_is_refused() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let [leader, asking, away] = [0, 1, 2].map(|nth| &nodes[(leading(&nodes) + nth) % 3]);
    channel.set_faults(conflux::channel::Faults { duplicate: 1.0, ..Default::default() });
    channel.cut(away.id(), leader.id());
    let comes_back = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        channel.heal();
        tokio::time::sleep(Duration::from_secs(5)).await;
    };
    let (answer, ()) = tokio::join!(asking.upgrade(to(2)), comes_back);
    assert!(matches!(answer, Err(UpgradeError::Refused(_))), "{answer:?}");
    assert_eq!(leader.editions().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_resent_request_does_not_undo_a_rollback() {
    let channel = MemoryChannel::new();
    let nodes = opened(&channel, &["a", "b", "c"], 1).await;
    serving(&nodes).await;
    let [leader, asking] = [0, 1].map(|nth| &nodes[(leading(&nodes) + nth) % 3]);
    channel.slow(leader.id(), asking.id(), Duration::from_millis(20));
    let takes_back = async {
        reaches(leader, 1).await;
        // The answer is lost.
        channel.cut(leader.id(), asking.id());
        channel.reset(leader.id(), asking.id());
        leader.upgrade(NewEdition::former().without([asking.id().clone()])).await.expect("nothing was converted");
        channel.heal();
    };
    let (answer, ()) = tokio::join!(asking.upgrade(to(2)), takes_back);
    assert_eq!(answer.map(|edition| edition.index.0), Ok(1));
    // A client that did not hear the answer either asks another node.
    let again = leader.upgrade(to(2).tested_on(Digest(1)).since(Index(0))).await;
    assert_eq!(again.map(|edition| edition.index.0), Ok(1));
    for node in [leader, asking] {
        assert_eq!(node.editions().iter().map(|edition| edition.version).collect::<Vec<_>>(), [1, 2, 1]);
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn pages_stay_connected_during_a_slow_migration() {
        let nodes = opened(&MemoryChannel::new(), &["a", "b", "c"], 1).await;
        serving(&nodes).await;
        nodes[0].perform(1).await.unwrap();
        let open = async |node: &Node<Adding>| open_page(&Pages::new(Arc::new(node.clone())), None, 1, 1).await;
        let mut pages = join_all(nodes.iter().map(open)).await;
        nodes[0].upgrade(to(SLOW_MIGRATION)).await.unwrap();
        join_all(nodes.iter().map(|node| runs(node, SLOW_MIGRATION.into()))).await;
        for page in &mut pages {
            assert_eq!(page.next().now_or_never(), None);
        }
        close(&nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_recent_calls_keep_no_earlier_container_in_memory() {
    let nodes = opened(&MemoryChannel::new(), &["a", "b", "c"], 1).await;
    let mut containers = Vec::new();
    for factor in 2..8 {
        nodes[0].upgrade(to(factor)).await.expect("it loads");
        for node in &nodes {
            node.perform(1).await.expect("no call fails");
            containers.push(Arc::downgrade(&node.container()));
        }
    }
    // A node may still need the container that its last upgrade has replaced.
    let earlier = &containers[..containers.len() - 2 * nodes.len()];
    assert!(earlier.iter().all(|container| container.strong_count() == 0));
    close(&nodes).await;
}
