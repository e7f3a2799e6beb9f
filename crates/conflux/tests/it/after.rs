//! Tests rolling restarts with programs that contain two versions of their container.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conflux::{After, Container, MemoryChannel, MemoryDisk, NewEdition, Node, PerformError, Role, Status};
use serde::{Deserialize, Serialize};

use crate::common::{Program, close, runs, wait_for_notice};

mod v1 {
    use super::*;

    #[derive(Clone, Debug, Serialize, Deserialize)]
    pub(crate) enum Act {
        Add(String),
    }

    pub(crate) type Words = Program<Vec<String>, Act>;

    pub(crate) fn words() -> Words {
        Program::new(vec![], |words, Act::Add(word)| words.push(word.clone()))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Act {
    Add(String),
    Drop(String),
}

type Words = Program<BTreeMap<String, u64>, Act>;

/// Version 2, which counts each word.
fn words() -> Words {
    let program = Words::new(BTreeMap::new(), |words, act| match act {
        Act::Add(word) => *words.entry(word.clone()).or_default() += 1,
        Act::Drop(word) => drop(words.remove(word)),
    });
    Program { version: 2, ..program }
}

fn both() -> After<v1::Words, Words> {
    let convert = |words: Vec<String>| {
        let mut counts = BTreeMap::new();
        for word in words {
            *counts.entry(word).or_default() += 1;
        }
        counts
    };
    After::new(v1::words(), words(), convert).expect("it reads all of the earlier one")
}

const NAMES: [&str; 3] = ["a", "b", "c"];

async fn start<C: Container>(program: C, channel: &MemoryChannel, name: &str, disk: &MemoryDisk) -> Node<C> {
    let builder = Node::builder(program, name).founders(NAMES).channel(channel.clone()).disk(disk.clone());
    builder.default_deadline(Duration::from_secs(30)).open().await.expect("it opens")
}

async fn start_each<C: Container>(
    program: impl Fn() -> C,
    channel: &MemoryChannel,
    names: &[&str],
    disks: &[MemoryDisk],
) -> Vec<Node<C>> {
    let mut nodes = Vec::new();
    for (name, disk) in names.iter().zip(disks) {
        nodes.push(start(program(), channel, name, disk).await);
    }
    nodes
}

/// Waits until a node that lost its memory has its seat again: only then may the next one lose its own.
async fn votes<C: Container>(node: &Node<C>) {
    let mut watch = node.watch_status();
    let has_seat = |status: &Status| {
        // While seats change, the lost memory counts, too.
        (matches!(status.role, Role::Follower | Role::Leader) && status.voters.len() == NAMES.len()).then_some(())
    };
    let found = watch.find(has_seat);
    let found = tokio::time::timeout(Duration::from_secs(60), found).await;
    found.unwrap_or_else(|_| panic!("{:?}", node.status())).expect("it is open");
}

fn add(word: &str) -> Act {
    Act::Add(word.into())
}

fn counts(of: &[(&str, u64)]) -> BTreeMap<String, u64> {
    of.iter().map(|(word, count)| ((*word).to_owned(), *count)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_serving_and_then_upgrades() {
    // With disks, and where each restart gives a node another memory.
    for keeps in [true, false] {
        let channel = MemoryChannel::new();
        let disks = [(); 3].map(|()| MemoryDisk::new());
        let disk = |at: usize| if keeps { disks[at].clone() } else { MemoryDisk::new() };
        let mut old = start_each(v1::words, &channel, &NAMES, &disks).await;
        old[0].perform(v1::Act::Add("foo".into())).await.expect("they serve");
        for node in &old {
            // Of the old version: what comes after the upgrade cannot read it.
            node.compact().await.expect("it is written");
        }

        old.pop().expect("there are three").close().await;
        let c = start(both(), &channel, "c", &disk(2)).await;
        c.perform(add("foo")).await.expect("it serves beside the old ones");
        assert_eq!(**c.state(), counts(&[("foo", 2)]), "callers see the new version's state");
        old[0].perform(v1::Act::Add("bar".into())).await.expect("the old ones serve");
        wait_for_notice(&c, "missing: a, b").await;
        let failed = c.perform(Act::Drop("foo".into())).timeout(Duration::from_secs(2)).await;
        assert!(matches!(failed, Err(PerformError::Failed { .. } | PerformError::NeverProposed { .. })), "{failed:?}");

        votes(&c).await;
        old.pop().expect("there are two").close().await;
        let b = start(both(), &channel, "b", &disk(1)).await;
        b.perform(add("bar")).await.expect("it serves");
        old[0].perform(v1::Act::Add("baz".into())).await.expect("the old one serves");

        votes(&b).await;
        old.pop().expect("there is one").close().await;
        let a = start(both(), &channel, "a", &disk(0)).await;
        for node in [&a, &b, &c] {
            runs(node, 2).await;
        }
        b.perform(Act::Drop("foo".into())).await.expect("the new version serves");
        for node in [&a, &b, &c] {
            assert_eq!(**node.linearizable_state().await.expect("they serve"), counts(&[("bar", 2), ("baz", 1)]));
            assert_eq!((node.status().stopped, node.status().parted), (None, 0), "{}", node.id());
        }

        // The next release has the new version alone.
        votes(&a).await;
        c.close().await;
        let c = start(words(), &channel, "c", &disk(2)).await;
        c.perform(add("baz")).await.expect("it serves");
        assert_eq!(*c.state(), counts(&[("bar", 2), ("baz", 2)]));
        a.perform(add("baz")).await.expect("they serve");
        b.perform(add("baz")).await.expect("they serve");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_upgrades_without_a_member_that_is_gone() {
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let mut old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[0].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    old.pop().expect("there are three").close().await;
    old.pop().expect("there are two").close().await;
    let b = start(both(), &channel, "b", &disks[1]).await;
    let upgrade = || NewEdition::started_with().without(["c".into()]);
    let refused = b.upgrade(upgrade()).await.expect_err("the other one has the old program").to_string();
    assert!(refused.contains("a was started with") || refused.contains("a: no answer"), "{refused}");
    old.pop().expect("there is one").close().await;
    let a = start(both(), &channel, "a", &disks[0]).await;
    wait_for_notice(&b, "missing: c").await;
    wait_for_notice(&b, "conflux upgrade --without ID").await;

    let refused = b.upgrade(NewEdition::started_with()).await.expect_err("c may come back").to_string();
    assert!(refused.contains("--without c"), "{refused}");
    assert_eq!(b.upgrade(upgrade()).await.expect("it is not waited for").version, 2);
    a.perform(Act::Drop("foo".into())).await.expect("the new version serves");
    // It was not gone after all.
    let c = start(both(), &channel, "c", &disks[2]).await;
    runs(&c, 2).await;
    assert_eq!(**c.linearizable_state().await.expect("it serves"), counts(&[]));
}

/// Nobody is left that could send a state that both know.
#[tokio::test(start_paused = true)]
async fn a_full_restart_continues_from_a_log_without_snapshot() {
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[0].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    close(old).await;
    let nodes = start_each(both, &channel, &NAMES, &disks).await;
    nodes[0].perform(add("foo")).await.expect("they serve");
    for node in &nodes {
        runs(node, 2).await;
        assert_eq!(**node.linearizable_state().await.expect("they serve"), counts(&[("foo", 2)]));
    }
}

/// A learner holds nobody up, and finds everything changed.
#[tokio::test(start_paused = true)]
async fn a_node_that_missed_the_upgrade_catches_up() {
    let channel = MemoryChannel::new();
    let disks = [(); 4].map(|()| MemoryDisk::new());
    let old = start_each(v1::words, &channel, &["a", "b", "c", "d"], &disks).await;
    old[3].perform(v1::Act::Add("foo".into())).await.expect("it is a member");
    old[3].compact().await.expect("it is written");
    close(old).await;
    let nodes = start_each(both, &channel, &NAMES, &disks).await;
    for node in &nodes {
        runs(node, 2).await;
    }
    close(nodes).await;
    let nodes = start_each(words, &channel, &NAMES, &disks).await;
    nodes[0].perform(add("foo")).await.expect("they serve");
    for node in &nodes {
        node.compact().await.expect("it is written");
    }
    let d = start(both(), &channel, "d", &disks[3]).await;
    runs(&d, 2).await;
    d.perform(add("foo")).await.expect("it serves");
    assert_eq!(**d.state(), counts(&[("foo", 3)]));
}

/// The leader tried the conversion twice, and it looked right.
#[tokio::test(start_paused = true)]
async fn nodes_with_differing_conversions_converge_on_one_state() {
    static CONVERTED: AtomicU64 = AtomicU64::new(0);
    let odd = || {
        let convert = |words: Vec<String>| {
            let nth = CONVERTED.fetch_add(1, Ordering::Relaxed).saturating_sub(1);
            words.into_iter().map(|word| (word, nth)).collect()
        };
        After::new(v1::words(), words(), convert).expect("it reads all of the earlier one")
    };
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[0].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    close(old).await;
    let nodes = start_each(odd, &channel, &NAMES, &disks).await;
    for node in &nodes {
        runs(node, 2).await;
        let mut watch = node.watch_status();
        let agreed = watch.find(|status| (status.agreed.is_some() && !status.is_mending).then_some(()));
        let agreed = tokio::time::timeout(Duration::from_secs(60), agreed).await;
        agreed.unwrap_or_else(|_| panic!("{:?}", node.status())).expect("it is open");
    }
    nodes[1].perform(add("foo")).await.expect("they serve");
    let state = (**nodes[0].linearizable_state().await.expect("they serve")).clone();
    for node in &nodes {
        assert_eq!(**node.linearizable_state().await.expect("they serve"), state);
        assert_eq!((node.status().stopped, node.status().parted), (None, 0));
    }
}

/// A new cluster begins with the new version.
#[tokio::test(start_paused = true)]
async fn a_new_cluster_never_runs_the_earlier_version() {
    let channel = MemoryChannel::new();
    let disk = MemoryDisk::new();
    let open = || Node::builder(both(), "a").cluster_size(1).channel(channel.clone()).disk(disk.clone()).open();
    let node = open().await.expect("it opens");
    node.perform(Act::Drop("foo".into())).await.expect("it serves");
    node.close().await;
    let node = open().await.expect("it opens");
    assert_eq!((node.container().version(), node.editions().len()), (2, 1));
    node.perform(add("foo")).await.expect("it serves");
}

#[tokio::test(start_paused = true)]
async fn a_new_call_before_joining_reaches_no_old_leader() {
    let channel = MemoryChannel::new();
    let disks = [(); 4].map(|()| MemoryDisk::new());
    let old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[0].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    let new = start(both(), &channel, "d", &disks[3]).await;
    let (dropped, added) = tokio::join!(new.perform(Act::Drop("foo".into())), new.perform(add("foo")));
    let refused = dropped.expect_err("the cluster cannot read it").to_string();
    assert!(refused.contains("needs version 2"), "{refused}");
    assert_eq!(added.expect("both versions have it").index.0, 2);
}

#[tokio::test(start_paused = true)]
async fn a_program_names_the_disk_version_it_lacks() {
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[2].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    old[2].compact().await.expect("it is written");
    close(old).await;
    let nodes = start_each(both, &channel, &["a", "b"], &disks).await;
    nodes[0].upgrade(NewEdition::started_with().without(["c".into()])).await.expect("two are a majority");
    let late = Node::builder(words(), "c").founders(NAMES).channel(channel.clone()).disk(disks[2].clone());
    let refused = late.open().await.map(drop).expect_err("it cannot read its state").to_string();
    assert!(refused.contains("version 1"), "{refused}");
    let c = start(words(), &channel, "c", &MemoryDisk::new()).await;
    assert_eq!(*c.linearizable_state().await.expect("it joins"), counts(&[("foo", 1)]));
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_requires_a_majority() {
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let mut old = start_each(v1::words, &channel, &NAMES, &disks).await;
    old[2].perform(v1::Act::Add("foo".into())).await.expect("they serve");
    old.pop().expect("there are three").close().await;
    let c = start(both(), &channel, "c", &disks[2]).await;
    c.perform(add("bar")).await.expect("they serve");
    c.transfer_leadership(Some("c")).await.expect("it has caught up");
    let alone = NewEdition::started_with().without(["a".into(), "b".into()]);
    let refused = c.upgrade(alone).await.expect_err("both others would stop").to_string();
    assert!(refused.contains("only 1 of 3 voters"), "{refused}");
    old[0].perform(v1::Act::Add("baz".into())).await.expect("they serve");
}
