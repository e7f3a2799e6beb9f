//! Scenarios for time and randomness.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conflux::{ClusterTime, Index, PastOutcome, PerformError, RequestId, Retention};

use super::board::say;
use super::cluster::{Cluster, pass_ms};

const YEAR_MS: u64 = 365 * 86_400 * 1000;

/// All wall clocks show the same time, which can be set.
async fn clocks(retention: Retention) -> (Cluster, Arc<AtomicU64>) {
    let clock = Arc::new(AtomicU64::new(1));
    let shared = clock.clone();
    let cluster = Cluster::with(&["a", "b", "c"], move |_, builder| {
        let clock = shared.clone();
        builder.retention(retention).wall_clock(move || clock.load(Ordering::Relaxed))
    });
    (cluster.await, clock)
}

/// The clocks are set a year ahead, and everybody's session and request ids with them.
#[tokio::test(start_paused = true)]
async fn a_clock_set_a_year_ahead_expires_nothing() {
    let second = Duration::from_secs(1);
    let retention = Retention { session: second * 40, chosen_id: second * 40, ..Retention::default() };
    let (cluster, clock) = clocks(retention).await;
    let b = cluster.node("b");
    let session = async |word: &str| {
        let started = b.perform(say(word)).start();
        let Some(RequestId::Call(session, _)) = started.request_id().cloned() else { panic!("it has its place") };
        started.await.expect("they serve");
        session
    };
    b.perform(say("once")).request_id("order").await.expect("they serve");
    let before = session("before").await;
    clock.store(YEAR_MS, Ordering::Relaxed);
    pass_ms(5_000).await;
    assert_eq!(session("after").await, before);
    let again = b.perform(say("once")).request_id("order").await;
    assert_eq!(again.expect("it is remembered").index, Index(1));
    let told = b.state().told.clone();
    let [(_, once), _, (_, after)] = told[..] else { panic!("{told:?}") };
    assert_eq!((once.time_ms, after.time_ms), (1, YEAR_MS));
    assert!(after.elapsed - once.elapsed < second * 6, "{told:?}");
}

/// The next leader's clock is a year behind, and it knows nothing of how long the one before has led.
#[tokio::test(start_paused = true)]
async fn both_clocks_stay_monotonic_across_leaders() {
    let (cluster, clock) = clocks(Retention::default()).await;
    clock.store(YEAR_MS, Ordering::Relaxed);
    for leader in ["a", "b", "c", "a"] {
        cluster.lead(leader).await;
        for _ in 0..2 {
            pass_ms(5_000).await;
            cluster.node("b").perform(say(leader)).await.expect("they serve");
        }
        clock.store(2, Ordering::Relaxed);
    }
    cluster.words().await;
    let told: Vec<_> = cluster.node("b").state().told.iter().map(|(_, reducer)| *reducer).collect();
    for two in told.windows(2) {
        let passed = two[1].elapsed - two[0].elapsed;
        assert!(two[0].time_ms == YEAR_MS && two[1].time_ms == YEAR_MS, "{two:?}");
        // What passes between two leaders may be missed; all else counts.
        let least = if two[1].index % 2 == 0 { 5_000 } else { 0 };
        assert!((least..5_500).contains(&passed.as_millis()), "{two:?}");
    }
}

/// Nothing is performed that would bring the time along.
#[tokio::test(start_paused = true)]
async fn an_idle_leader_expires_old_request_ids() {
    let retention = Retention { chosen_id: Duration::from_secs(5), ..Retention::default() };
    let cluster = Cluster::with(&["a", "b", "c"], move |_, builder| builder.retention(retention)).await;
    let perform = async || {
        let performed = cluster.node("b").perform(say("once")).request_id("order").await;
        performed.expect("they serve").index
    };
    assert_eq!(perform().await, Index(1));
    pass_ms(3_000).await;
    assert_eq!(perform().await, Index(1));
    pass_ms(10_000).await;
    for node in cluster.nodes() {
        let asked = node.outcome(&RequestId::parse("order")).await.expect("they serve");
        assert!(matches!(asked, PastOutcome::Undecided), "{asked:?}");
    }
    // After its time it is another call.
    assert_eq!(perform().await, Index(2));
}

/// Readers compare it with what methods wrote of it.
#[tokio::test(start_paused = true)]
async fn readers_know_the_time_while_the_cluster_is_idle() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    cluster.node("a").perform(say("now")).await.expect("they serve");
    cluster.words().await;
    let written = cluster.node("a").state().told[0].1.elapsed;
    pass_ms(60_000).await;
    for node in cluster.nodes() {
        let passed = node.elapsed() - written;
        assert!((60_000..60_500).contains(&passed.as_millis()), "{}: {passed:?}", node.id());
    }
}

/// A method that saw another time than its reducer could not tell what it does; and one that drew the numbers that its
/// reducer draws would know them before they are due.
#[tokio::test(start_paused = true)]
async fn method_and_reducer_share_a_stamp_but_not_randomness() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    let started: Vec<_> = (0..20).map(|nth: u64| cluster.node("b").perform(say(&nth.to_string())).start()).collect();
    for started in started {
        started.await.expect("they serve");
    }
    // The same on all nodes.
    cluster.words().await;
    let state = cluster.node("c").state();
    for (method, reducer) in &state.told {
        assert_eq!((method.index, method.time_ms, method.elapsed), (reducer.index, reducer.time_ms, reducer.elapsed));
    }
    let draws: BTreeSet<u64> = state.told.iter().flat_map(|(method, reducer)| [method.draw, reducer.draw]).collect();
    assert_eq!(draws.len(), 40);
}

mod full {
    use super::*;

    /// The caller slept, or its clock went back: it does not know how long ago its first try was.
    #[tokio::test(start_paused = true)]
    async fn a_retry_takes_no_effect_once_its_id_may_be_forgotten() {
        let retention = Retention { chosen_id: Duration::from_secs(5), ..Retention::default() };
        let cluster = Cluster::with(&["a", "b", "c"], move |_, builder| builder.retention(retention)).await;
        let perform = async |node: &str, id: &str, first_try: ClusterTime| {
            cluster.node(node).perform(say(id)).request_id(id).first_tried(first_try).await
        };
        let first_try = cluster.node("b").time();
        for node in ["b", "c", "a"] {
            assert_eq!(perform(node, "order", first_try).await.expect("they serve").index, Index(1));
        }
        pass_ms(10_000).await;
        for node in ["a", "b", "c"] {
            let answer = perform(node, "order", first_try).await;
            assert!(matches!(&answer, Err(PerformError::Unknown { request_id }) if request_id.to_string() == "order"));
            // Of the time of another cluster, nothing is known here.
            let elsewhere = "1-99999999999999".parse().expect("it is a time");
            assert!(matches!(perform(node, "order", elsewhere).await, Err(PerformError::Unknown { .. })));
        }
        // A call that never arrived may come as late as it likes, where nothing was forgotten since.
        let first_try = cluster.node("c").time();
        pass_ms(600_000).await;
        assert_eq!(perform("b", "late", first_try).await.expect("they serve").index, Index(2));
        assert_eq!(cluster.words().await, ["order", "late"]);
    }
}
