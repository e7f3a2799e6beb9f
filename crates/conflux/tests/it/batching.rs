//! Tests that the leader gathers calls into larger batches only while many users call.

use std::time::Duration;

use conflux::{Caller, InRoom, MemoryChannel};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::common::table::{Tables, room, say, three};
use crate::common::{close, leading};

/// A commit takes twice as long, which is less than the longest wait for more calls.
const ONE_WAY: Duration = Duration::from_millis(1);

/// Returns the time that a user's call takes, if it is made after `delay_ms`.
async fn call(node: &Tables, user: usize, delay_ms: u64) -> Duration {
    sleep(Duration::from_millis(delay_ms)).await;
    let begun = Instant::now();
    let caller = Caller::new(&format!("user {user}")).unwrap();
    node.perform(InRoom::new(&room("a"), say("hello"))).caller(caller).await.unwrap();
    begun.elapsed()
}

/// At `origin`, makes 8 calls of `users` users at once, and then `later` calls after each of the next three milliseconds.
/// Returns the number of batches for the later calls, and the longest time of one.
async fn after_a_burst((leader, origin): (&Tables, &Tables), users: usize, later: usize) -> (u64, Duration) {
    sleep(Duration::from_millis(50)).await;
    let before = leader.metrics().batch_calls.count();
    let burst = (0..8).map(|nth| call(origin, nth % users, 0));
    let times = join_all(burst.chain((0..3 * later).map(|nth| call(origin, 0, 1 + (nth / later) as u64)))).await;
    (leader.metrics().batch_calls.count() - before - 1, times[8..].iter().copied().max().unwrap())
}

#[tokio::test(start_paused = true)]
async fn calls_are_gathered_after_a_batch_of_many_users() {
    let channel = MemoryChannel::new();
    let nodes = three(&channel, |builder| builder).await;
    let leader = &nodes[leading(&nodes)];
    for follower in nodes.iter().filter(|node| node.id() != leader.id()) {
        channel.slow(leader.id(), follower.id(), ONE_WAY);
        channel.slow(follower.id(), leader.id(), ONE_WAY);
    }
    // The leader learns the time of a commit, and that it can decide large batches.
    for _ in 0..30 {
        join_all((0..100).map(|_| call(leader, 0, 0))).await;
    }
    for origin in &nodes {
        // The first call opens the node's session.
        call(origin, 0, 0).await;
        let alone = call(origin, 0, 50).await;
        let ends = (leader, origin);
        for users in [1, 2, 7] {
            assert_eq!(after_a_burst(ends, users, 1).await, (3, alone), "the calls of {users} users delay nothing");
        }
        let (batches, slowest) = after_a_burst(ends, 8, 1).await;
        assert_eq!(batches, 1);
        assert!(slowest > alone && slowest <= alone + Duration::from_millis(5), "{slowest:?}");
        assert_eq!(after_a_burst(ends, 8, 64).await, (3, alone), "a large batch does not wait");
    }
    close(&nodes).await;
}
