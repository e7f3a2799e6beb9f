//! Scenarios for wall clocks that are wrong, and for nodes that stand still.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use conflux::{Index, MemberError, PerformError, Retention};
use tokio::time::Instant;

use super::board::say;
use super::cluster::{Cluster, pass_ms};

const START_MS: u64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

/// A cluster whose nodes a, b and c each have a clock with an error that can be set.
struct Site {
    cluster: Cluster,
    errors: Arc<[AtomicI64; 3]>,
    begun: Instant,
}

fn number_of(name: &str) -> usize {
    usize::from(name.as_bytes()[0] - b'a')
}

impl Site {
    async fn new(errors: &[i64]) -> Site {
        let names = &["a", "b", "c"][..errors.len()];
        let errors = Arc::new([0, 1, 2].map(|node| AtomicI64::new(errors.get(node).copied().unwrap_or(0))));
        let begun = Instant::now();
        let shared = errors.clone();
        let cluster = Cluster::with(names, move |name, builder| {
            let (errors, node) = (shared.clone(), number_of(name));
            let true_ms = move || START_MS + begun.elapsed().as_millis() as u64;
            let clock = move || true_ms().saturating_add_signed(errors[node].load(Ordering::Relaxed));
            builder.highest_format_level().forget_after(Duration::from_secs(7200)).wall_clock(clock)
        });
        Site { cluster: cluster.await, errors, begun }
    }

    fn set(&self, names: &[&str], error: i64) {
        for name in names {
            self.errors[number_of(name)].store(error, Ordering::Relaxed);
        }
    }

    fn error_of(&self, time_ms: u64) -> i64 {
        time_ms as i64 - (START_MS + self.begun.elapsed().as_millis() as u64) as i64
    }

    /// Makes a call, and returns the error of its stamp in seconds.
    async fn stamp_error(&self) -> i64 {
        let a = self.cluster.node("a");
        a.perform(say("now")).await.unwrap();
        self.error_of(a.state().told.last().unwrap().1.time_ms) / 1000
    }

    fn clock_trouble(&self, name: &str) -> Option<String> {
        let troubles = self.cluster.node(name).metrics().troubles;
        troubles.into_iter().find(|trouble| trouble.kind == "clock").map(|trouble| trouble.problem)
    }

    fn has_first_call(&self) -> bool {
        self.cluster.node("a").state_at(Index(0)).is_some()
    }
}

async fn stamp_error_of_a_fast_leader() -> (Site, i64) {
    let site = Site::new(&[0, 0, YEAR_MS]).await;
    site.cluster.lead("c").await;
    let error = site.stamp_error().await;
    (site, error)
}

#[tokio::test(start_paused = true)]
async fn a_fast_leader_stamps_the_agreed_time_and_is_named() {
    let (site, error) = stamp_error_of_a_fast_leader().await;
    assert_eq!(error, 0);
    assert_eq!(site.error_of(site.cluster.node("c").agreed_time_ms()) / 1000, 0);
    pass_ms(10_000).await;
    for name in ["a", "c"] {
        let expected = "the clock of c is 365 days ahead of the time that the voters agree on";
        assert_eq!(site.clock_trouble(name).as_deref(), Some(expected));
    }
    pass_ms(300_000).await;
    assert!(site.has_first_call());

    site.set(&["c"], 0);
    pass_ms(3000).await;
    assert_eq!(["a", "b", "c"].map(|name| site.clock_trouble(name)), [None, None, None]);
}

#[tokio::test(start_paused = true)]
async fn of_two_voters_a_jump_of_either_is_ignored() {
    for (name, error) in [("a", YEAR_MS), ("b", YEAR_MS), ("a", -168 * HOUR_MS)] {
        let site = Site::new(&[0, 0]).await;
        assert_eq!(site.stamp_error().await, 0);
        site.set(&[name], error);
        assert_eq!(site.stamp_error().await, 0);
        pass_ms(200_000).await;
        assert_eq!(site.stamp_error().await, 0);
        assert!(site.has_first_call());
        let trouble = site.clock_trouble("a").unwrap();
        assert!(trouble.contains(&format!("clock of {name}")) && trouble.contains("no majority"), "{trouble}");
        assert!(site.cluster.node("a").status().notice.unwrap().contains("nothing is deleted by age"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_voter_follows_a_jump_but_deletes_on_its_old_course() {
    let site = Site::new(&[0]).await;
    site.stamp_error().await;
    site.set(&["a"], YEAR_MS);
    assert_eq!(site.stamp_error().await, YEAR_MS / 1000);
    pass_ms(3_600_000).await;
    assert!(site.has_first_call());
    assert!(site.cluster.node("a").status().notice.unwrap().contains("the clock has advanced by 365 days"));
    pass_ms(4_000_000).await;
    assert!(!site.has_first_call());
}

#[tokio::test(start_paused = true)]
async fn the_time_follows_a_corrected_clock_but_no_boot_in_1970() {
    for has_earlier_call in [true, false] {
        let site = Site::new(&[0]).await;
        pass_ms(2000).await;
        if has_earlier_call {
            site.stamp_error().await;
        }
        site.set(&["a"], YEAR_MS);
        assert_eq!(site.stamp_error().await, YEAR_MS / 1000);
        site.set(&["a"], -(START_MS as i64));
        pass_ms(10_000).await;
        assert!(site.stamp_error().await > YEAR_MS / 1000 - 20);
        site.set(&["a"], 0);
        pass_ms(5000).await;
        assert_eq!(site.stamp_error().await, 0);
    }
}

/// All clocks are a year ahead for a call and a purge. Returns the error of a stamp after a reset and another purge.
async fn stamp_error_after_a_reset() -> (Site, i64) {
    let site = Site::new(&[0, 0, 0]).await;
    let b = site.cluster.node("b");
    site.stamp_error().await;
    assert_eq!(b.reset_time().await.unwrap().ahead_ms, 0);
    site.set(&["a", "b", "c"], YEAR_MS);
    pass_ms(2000).await;
    site.stamp_error().await;
    b.purge().await.unwrap();
    site.stamp_error().await;

    site.set(&["a"], 0);
    site.set(&["c"], -YEAR_MS);
    pass_ms(2000).await;
    site.set(&["b"], HOUR_MS);
    pass_ms(2000).await;
    assert!(matches!(b.reset_time().await, Err(MemberError::Refused(why)) if why.contains("no majority")));

    // The time does not follow by itself to before its jump.
    site.set(&["a", "b", "c"], -HOUR_MS);
    pass_ms(10_000).await;
    assert!(site.clock_trouble("a").unwrap().contains("conflux leader reset-time"));
    site.set(&["a", "b", "c"], 0);
    pass_ms(1100).await;
    let reset = b.reset_time().await.unwrap();
    assert_eq!((reset.first_index, reset.last_index), (Some(Index(2)), Index(3)));
    assert_eq!(site.stamp_error().await, 0);
    let purge = b.purge().await.unwrap();
    assert!(purge.members.iter().all(|member| member.pending.is_none()), "{purge:?}");
    let error = site.stamp_error().await;
    (site, error)
}

#[tokio::test(start_paused = true)]
async fn a_reset_survives_a_purge_which_erases_the_wrong_stamps() {
    let (site, error) = stamp_error_after_a_reset().await;
    assert_eq!(error, 0);
    pass_ms(3000).await;
    for node in site.cluster.nodes() {
        assert!(node.state_at(Index(3)).is_none());
        assert_eq!(node.metrics().troubles, []);
    }
}

#[cfg(feature = "bugs")]
#[tokio::test(start_paused = true)]
async fn the_planted_bugs_of_clocks_are_found() {
    use conflux_core::bugs::{Bug, plant};
    plant(Some(Bug::OwnClockStamps));
    assert!(stamp_error_of_a_fast_leader().await.1 > 0);
    plant(Some(Bug::ResetLeavesPurgeTime));
    assert!(stamp_error_after_a_reset().await.1 > 0);
    plant(None);
}

#[tokio::test(start_paused = true)]
async fn a_thawed_node_does_not_repeat_a_forgotten_request() {
    let retention = Retention { chosen_id: Duration::from_secs(5), ..Retention::default() };
    let cluster = Cluster::with(&["a", "b", "c"], move |_, builder| builder.retention(retention)).await;
    let perform = |name, id: &'static str| cluster.node(name).perform(say(id)).request_id(id);
    perform("c", "first").await.unwrap();
    pass_ms(2000).await;

    cluster.process("c").pause();
    perform("a", "order").await.unwrap();
    pass_ms(20_000).await;
    cluster.process("c").resume();
    let late = perform("c", "order").await;
    assert!(matches!(late, Err(PerformError::Unknown { .. })), "{late:?}");

    pass_ms(4000).await;
    perform("c", "fresh").await.unwrap();
    assert_eq!(cluster.words().await, ["first", "order", "fresh"]);
}
