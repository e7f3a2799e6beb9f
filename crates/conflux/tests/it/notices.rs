//! Tests what a node reports when it lags, loses its majority, or runs different code from its peers.

use std::time::Duration;

use crate::common::containers::LoudWords;
use crate::common::{Words, append, open, serving};
use crate::scenarios::board::{Method, say};
use crate::scenarios::cluster::Cluster;
use crate::scenarios::post::{APPEND, Order};
use conflux::{Digest, Done, Index, MemoryChannel, Node, PastOutcome, PerformError, Role, Status};
use tokio::time::{Instant, sleep, timeout};

#[tokio::test(start_paused = true)]
async fn a_commit_not_applied_locally_returns_not_visible() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    let behind = cluster.node("c");
    behind.perform(say("first")).await.expect("the cluster serves");
    let before = behind.state().index();
    cluster.post.order("a", "c", APPEND, Order::Lose);
    let outcome = behind.perform(say("seen by the others")).timeout(Duration::from_secs(2)).await;
    let Err(PerformError::NotVisible { request_id, index }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(index, before.next());
    assert_eq!(behind.state().index(), before);
    // Any other node tells at once what it came to, and this one once its own log has come so far.
    for name in ["b", "c"] {
        let asked = cluster.node(name).outcome(&request_id).await.expect("a majority is there");
        let PastOutcome::Decided(Ok(Done { index: at, action: Some(action) })) = asked else { panic!("{asked:?}") };
        assert_eq!(at, index);
        assert!(matches!(&action.method, Method::Say(word) if word == "seen by the others"));
        cluster.post.pass();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_majority_notice_appears_and_clears() {
    let channel = MemoryChannel::new();
    let nodes = open(&channel, &["a", "b", "c"]).await;
    serving(&nodes).await;
    let mut watch = nodes[0].watch_status();
    channel.partition(&[&["a"], &["b"], &["c"]]);
    let notice = watch.find(|status| status.notice.clone()).await.expect("it is open");
    assert!(notice.starts_with("no quorum: 1 of 3 voters reachable, 2 needed (no contact with b, c)"), "{notice}");
    assert!(!nodes[0].status().has_quorum && !nodes[0].metrics().has_quorum);
    let outcome = nodes[0].perform(append("lost")).timeout(Duration::from_secs(1)).await;
    assert!(matches!(outcome, Err(PerformError::Unknown { .. } | PerformError::NeverProposed { .. })), "{outcome:?}");
    sleep(Duration::from_secs(20)).await;
    channel.heal();
    let begun = Instant::now();
    nodes[0].perform(append("back")).await.expect("a majority is there again");
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
    let cleared = |status: &Status| (status.notice.is_none() && status.has_quorum).then_some(());
    let found = timeout(Duration::from_secs(60), watch.find(cleared)).await;
    found.unwrap_or_else(|_| panic!("{:?}", nodes.iter().map(Node::status).collect::<Vec<_>>())).expect("it is open");
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_reports_no_missing_members() {
    let nodes = open(&MemoryChannel::new(), &["a", "b", "c"]).await;
    serving(&nodes).await;
    // The leader hears nothing but answers to its heartbeats.
    for _ in 0..30 {
        sleep(Duration::from_secs(1)).await;
        for node in &nodes {
            assert_eq!(node.status().notice, None, "{}", node.id());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_watch_yields_changes_until_the_node_closes() {
    let node = Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new()).open().await.expect("good");
    let mut watch = node.watch_status();
    let led = |status: &Status| (status.role == Role::Leader).then_some(());
    watch.find(led).await.expect("it is open");
    node.perform(append("one")).await.expect("it serves");
    watch.find(|status| (status.index == Index(1)).then_some(())).await.expect("it is open");
    node.close().await;
    let mut last = None;
    while let Some(status) = watch.next().await {
        last = Some(status);
    }
    assert_eq!(last.map(|status| status.role), Some(Role::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_different_source_is_refused_and_both_are_named() {
    let channel = MemoryChannel::new();
    let code = Digest::of_bytes(b"other");
    let open_other = async |name: &str| {
        let other = LoudWords { version: 1, code, ..LoudWords::default() };
        Node::builder(other, name).cluster_size(3).channel(channel.clone()).open().await.expect("good")
    };
    // Before there is a cluster: it is not taken for a founder.
    let stranger = open_other("aa").await;
    let nodes = open(&channel, &["a", "b", "c"]).await;
    serving(&nodes).await;
    assert!(nodes[0].status().voters.iter().all(|name| &**name != "aa"));
    // And after: it is not let in.
    let late = open_other("d").await;
    for refused in [&stranger, &late] {
        let both = |status: &Status| {
            let notice = status.notice.clone()?;
            [code, Digest::default()].iter().all(|code| notice.contains(&code.to_string())).then_some(())
        };
        refused.watch_status().find(both).await.expect("it is open");
        assert_eq!(refused.status().role, Role::Waiting);
    }
    nodes[0].perform(append("undisturbed")).await.expect("the cluster serves");
}
