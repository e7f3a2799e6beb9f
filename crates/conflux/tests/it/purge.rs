//! Purges of a cluster that is idle afterwards. The simulation purges busy ones.

use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conflux::{InRoom, MemoryChannel, MemoryDisk, Node, PerformError};
use conflux_testkit::until;

use crate::common::table::{room, say, three};
use crate::common::{Words, append, close, leading, open_each};

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_with_a_leader_whose_log_is_empty() {
    let channel = MemoryChannel::new();
    let disks = [(); 3].map(|()| MemoryDisk::new());
    let names = ["a", "b", "c"];
    let builder = |name: &str| {
        let disk = disks[names.iter().position(|known| *known == name).unwrap()].clone();
        Node::builder(Words, name).cluster_size(3).channel(channel.clone()).disk(disk)
    };
    let mut nodes = open_each(&names, builder).await;
    nodes[0].perform(append("one")).await.unwrap();
    let leader = leading(&nodes);
    let away = (leading(&nodes) + 1) % 3;
    nodes[away].linearizable_state().await.unwrap();
    nodes[away].close().await;
    nodes[leader].perform(append("two")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;

    let purge = nodes[leader].purge().await.unwrap();
    let pending = purge.members.iter().filter(|member| member.pending.is_some()).map(|member| &*member.name);
    assert_eq!(Vec::from_iter(pending), [names[away]]);
    nodes[away] = builder(names[away]).open().await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(nodes[away].status().index, nodes[leader].status().index);
    assert!(nodes[away].purge().await.unwrap().members.iter().all(|member| member.pending.is_none()));
    close(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_by_age_keeps_the_history_of_a_call_after_an_idle_time() {
    let directory = tempfile::tempdir().unwrap();
    let now_ms = Arc::new(AtomicU64::new(1_000_000_000));
    let clock = now_ms.clone();
    let node =
        Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new()).forget_after(Duration::from_secs(10));
    let node = node.keep_history(directory.path(), "1d".parse().unwrap());
    let node = node.wall_clock(move || clock.load(Ordering::Relaxed)).open().await.unwrap();
    let segments = || {
        Vec::from_iter(
            directory.path().read_dir().unwrap().map(|file| file.unwrap().file_name()).filter(|name| name != "lock"),
        )
    };
    let has_word = |name: &OsString, word: &[u8; 3]| {
        std::fs::read(directory.path().join(name)).is_ok_and(|bytes| bytes.windows(3).any(|it| it == word))
    };
    node.perform(append("old")).await.unwrap();
    until(segments, |names| names.iter().any(|name| has_word(name, b"old"))).await;
    let earlier = segments();
    node.purge().await.unwrap();
    // A purge by age that is committed just after this one starts a new segment.
    assert!(segments().iter().all(|name| !earlier.contains(name)));

    now_ms.fetch_add(60_000, Ordering::Relaxed);
    node.perform(append("new")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    until(segments, |names| names.iter().any(|name| has_word(name, b"new"))).await;
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_keeps_whether_the_call_of_a_room_effect_succeeded() {
    // Below level 5, the prefix of an id says that it belongs to an effect.
    let nodes = three(&MemoryChannel::new(), |builder| builder.first_format_level(3)).await;
    let call = |id: &str, word: &str| nodes[0].perform(InRoom::new(&room("a"), say(word))).request_id(id);
    for id in ["effect:", "other:"] {
        call(&format!("{id}1"), "hello").await.unwrap();
        call(&format!("{id}2"), "").await.unwrap_err();
    }
    for _ in 0..2 {
        nodes[0].purge().await.unwrap();
        assert!(call("effect:1", "hello").await.unwrap().action.is_none());
        let failure = call("effect:2", "").await.unwrap_err().to_string();
        assert!(failure.contains("a purge has erased the reason"), "{failure}");
        assert!(matches!(call("other:1", "hello").await, Err(PerformError::Unknown { .. })));
    }
    assert_eq!(nodes[0].state().get("a").unwrap().words.len(), 2);
    close(&nodes).await;
}
