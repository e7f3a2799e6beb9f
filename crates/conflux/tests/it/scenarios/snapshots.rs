//! Snapshot scenarios. A node that installs a snapshot after a long partition must know everything that it would have
//! learned from the log.

use std::time::Duration;

use conflux::{Done, Event, Index, PastOutcome, PerformError, RequestId, Retention, Role};

use super::board::{claim, say};
use super::cluster::{Cluster, pass_ms, until, until_index, waits_ms};
use super::post::{CALLS, Order};

const CLOCK_MS: u64 = 1_000_000;

async fn compacting() -> Cluster {
    // The clocks fall back after a minute, so that only the log or a snapshot knows the time from then on.
    let falls_at = tokio::time::Instant::now() + Duration::from_millis(60_500);
    let clock = move || if tokio::time::Instant::now() < falls_at { CLOCK_MS } else { 1 };
    Cluster::with(&["a", "b", "c"], move |_, builder| builder.compaction(16, 1 << 20).wall_clock(clock)).await
}

/// Has b go from what it holds to what the others hold by a snapshot.
async fn catch_up_by_snapshot(cluster: &Cluster) {
    let b = cluster.node("b");
    for n in 0..100 {
        cluster.node("a").perform(say(&n.to_string())).await.expect("two of three serve");
    }
    for name in ["a", "c"] {
        // All of it is in the snapshot.
        cluster.node(name).linearizable_state().await.expect("two of three serve");
        cluster.node(name).compact().await.expect("it is open");
    }
    let mut changes = b.subscribe();
    cluster.channel.heal();
    until_index(b, cluster.node("a").state().index().0).await;
    assert!(matches!(changes.next().await, Some(Event::Reset { .. })), "it took up no snapshot");
}

/// Without the head of the chain it would skip everything afterwards; without the sessions and the request ids it would do
/// things again, as a leader; without the clocks it would count from the start.
#[tokio::test(start_paused = true)]
async fn a_node_restored_from_a_snapshot_behaves_like_its_peers() {
    let cluster = compacting().await;
    let b = cluster.node("b");
    let c = cluster.node("c");
    cluster.channel.partition(&[&["b"]]);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let order = c.perform(claim("x")).request_id("order").await.expect("two of three serve").index;
    let call = c.perform(say("call")).start();
    let id = call.request_id().expect("it has its place").clone();
    let call = call.await.expect("two of three serve").index;
    catch_up_by_snapshot(&cluster).await;

    pass_ms(3000).await;
    cluster.lead("b").await;
    let next = b.perform(say("behind it")).await.expect("they serve").index;
    assert_eq!(next, Index(103));
    let again = c.perform(claim("x")).request_id("order").await;
    assert_eq!(again.expect("it is remembered").index, order);
    let asked = b.outcome(&RequestId::parse("order")).await.expect("they serve");
    assert!(matches!(asked, PastOutcome::Decided(Ok(Done { index, .. })) if index == order), "{asked:?}");
    // What was decided under another id is forgotten since its origin has called again, and is not undecided.
    let asked = b.outcome(&id).await.expect("they serve");
    assert!(matches!(asked, PastOutcome::Forgotten) && call == order.next(), "{asked:?}");
    assert_eq!(c.perform(say("led by b")).await.expect("they serve").index, next.next());

    cluster.words().await;
    let told = b.state().told.clone();
    let [.., (_, before), (_, after), _] = told[..] else { panic!("there are more") };
    assert!(
        after.time_ms == before.time_ms && before.time_ms == CLOCK_MS && after.elapsed >= before.elapsed,
        "{before:?} {after:?}"
    );
    assert!(after.elapsed > Duration::from_secs(60), "{after:?}");
}

/// Its calls have left it, its session expires, and the log that says what became of them is gone. One that would be remembered is not
/// there, so it took no effect, and goes on; of the other nobody knows.
#[tokio::test(start_paused = true)]
async fn a_chosen_id_outlives_its_session_and_log() {
    let second = Duration::from_secs(1);
    let cluster = Cluster::with(&["a", "b", "c"], move |_, builder| {
        let retention = Retention { session: second * 40, ..Retention::default() };
        builder.compaction(16, 1 << 20).retention(retention)
    });
    let cluster = cluster.await;
    let b = cluster.node("b");
    // It is remembered still: so nothing later is forgotten.
    b.perform(say("before")).request_id("before").await.expect("they serve");
    pass_ms(39_000).await;
    cluster.post.order("b", "a", CALLS, Order::Lose);
    let first_try = b.time();
    let mut other = b.perform(say("other")).request_id("other").start();
    let mut order = b.perform(say("order")).request_id("order").first_tried(first_try).start();
    waits_ms(10, &mut other).await;
    cluster.channel.partition(&[&["b"]]);
    cluster.post.pass();
    waits_ms(3_000, &mut order).await;
    catch_up_by_snapshot(&cluster).await;
    let other = other.await;
    assert!(matches!(other, Err(PerformError::Unknown { .. })), "{other:?}");
    assert_eq!(order.await.expect("they serve").index, Index(102));
    let words = cluster.words().await;
    assert!(words.iter().filter(|word| *word == "order").count() == 1 && !words.contains(&"other".into()), "{words:?}");
}

/// Who was removed is in the snapshot, too: or it would be let in again by who never heard of it.
#[tokio::test(start_paused = true)]
async fn an_installed_snapshot_includes_removed_members() {
    let mut cluster = compacting().await;
    cluster.open("d").await;
    cluster.node("d").perform(say("a learner")).await.expect("it is let in");
    cluster.kill("d").await;
    cluster.channel.partition(&[&["b"]]);
    cluster.node("c").remove_member("d").await.expect("it does not vote");
    catch_up_by_snapshot(&cluster).await;
    cluster.lead("b").await;
    cluster.open("d").await;
    let why = until(cluster.node("d"), |status| status.stopped.clone()).await;
    assert!(why.starts_with("this node was removed from its cluster"), "{why}");
    assert_eq!(cluster.node("b").status().role, Role::Leader);
}
