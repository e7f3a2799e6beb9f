//! Runs the site for a simulated month, and compares every figure that it shows with the registry's true one.
//!
//! `MONTH_SEEDS=10..50` selects other seeds.

mod check;
mod world;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use conflux::{MemoryChannel, Node};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

use self::check::Check;
use self::world::{DAY_MS, FIRST_DAY, Fault, REMOVED, UNDATED, World};
use crate::moment::milliseconds;
use crate::npm_config::NpmConfig;
use crate::npmrc::Npmrc;
use crate::pages::{App, router};
use crate::registry::Registry;
use crate::site::{Method, Site};

/// The wall clock jumps by this much in each step.
const STEP_MS: u64 = DAY_MS / 2;

/// The time that the site gets for its background work. It is longer than a pause, a retry and a round.
const QUIET: Duration = Duration::from_secs(260);

/// The servers work at least this often. The site takes an answer that lasts for two weeks as a correction.
const RECOVERY_STEPS: u64 = 20;

const LIST: &str = "0123456789abcdef0123456789abcdef";
const WATCHED: [&str; 6] = ["busy-a", "@anna/a", "@anna/quiet", "quiet-a", UNDATED, REMOVED];

const REGISTRY_FAULTS: [Fault; 5] = [Fault::Error, Fault::Busy, Fault::Garbage, Fault::NotFound, Fault::MixedUp];
const OTHER_FAULTS: [Fault; 4] = [Fault::Error, Fault::Stale, Fault::Zeros, Fault::Gap];

struct Month {
    seed: u64,
    random: StdRng,
    world: Arc<Mutex<World>>,
    app: Arc<App>,
    /// The wall clock reads this, plus the simulated time since `started`.
    offset_ms: Arc<AtomicU64>,
    started: Instant,
    reported: Vec<(u32, u32)>,
    cases: BTreeMap<&'static str, u32>,
}

impl Month {
    async fn new(seed: u64) -> Month {
        let mut random = StdRng::seed_from_u64(seed);
        let world = Arc::new(Mutex::new(World::new(&mut random)));
        let address = world::start(world.clone());
        let config = NpmConfig::of(&Npmrc::default(), Some(&address), Some(&address)).expect("it is valid");
        let offset_ms = Arc::new(AtomicU64::new(u64::from(FIRST_DAY) * DAY_MS));
        let started = Instant::now();
        let offset = offset_ms.clone();
        let builder = Node::builder(Site, "a").cluster_size(1).channel(MemoryChannel::new()).seed(seed);
        let builder = builder.wall_clock(move || offset.load(Ordering::SeqCst) + milliseconds(started.elapsed()));
        // Heartbeats would be most of the work.
        let builder = builder.heartbeat_interval(Duration::from_secs(2));
        let builder = builder.election_timeout(Duration::from_secs(10), Duration::from_secs(20));
        let node = builder.open().await.expect("it opens");
        sleep(QUIET).await;
        for package in WATCHED {
            node.perform(Method::Watch { list: LIST.into(), package: package.into() }).await.expect("there is room");
        }
        let app = Arc::new(App::new(node, Registry::new(config).expect("it reads no files")));
        tokio::spawn(app.clone().keep_current());
        let counting = app.clone();
        tokio::spawn(async move { counting.counter.run(&counting.node).await });
        let reported = vec![(FIRST_DAY, FIRST_DAY - 1)];
        Month { seed, random, world, app, offset_ms, started, reported, cases: BTreeMap::new() }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().expect("no check has failed")
    }

    fn paths(&self) -> Vec<String> {
        let lists = ["/", "/@anna", "/search?q=all", "/search?q=all&sort=downloads", "/popular.atom", "/newest.atom"];
        let mut paths: Vec<String> = lists.map(String::from).into();
        paths.extend([format!("/watch/{LIST}"), format!("/watch/{LIST}.atom")]);
        for package in &self.world().packages {
            paths.extend([format!("/pkg:{}", package.name), format!("/badge/{}.svg", package.name)]);
        }
        paths
    }

    /// Requests a page, checks its figures, and returns it.
    async fn visit(&mut self, path: &str) -> String {
        let request = Request::get(path).body(Body::empty()).expect("it is valid");
        let (head, body) = router(self.app.clone()).oneshot(request).await.expect("it cannot fail").into_parts();
        let body =
            String::from_utf8(to_bytes(body, usize::MAX).await.expect("it is whole").into()).expect("it is text");
        let world = self.world.lock().expect("no check has failed");
        let faults = (world.registry_fault, world.downloads_fault);
        println!("seed {}, day {}, faults {faults:?}: {path}", self.seed, world.today - FIRST_DAY);
        if head.status != StatusCode::OK {
            assert!(path == "/pkg:removed" && world.package(REMOVED).is_removed, "{body}");
            return body;
        }
        assert!(!body.contains("1970-") && !body.contains("January 1970"), "{body}");
        let mut check = Check { world: &world, body: &body, reported: &self.reported, cases: &mut self.cases };
        if let Some(name) = path.strip_prefix("/pkg:") {
            check.package(world.package(name));
        } else if let Some(name) = path.strip_prefix("/badge/") {
            check.badge(world.package(name.trim_end_matches(".svg")));
        } else if path.ends_with(".atom") {
            check.feed();
        } else {
            check.list();
        }
        body
    }

    /// Moves the clock to the next step, at which the world changes. Returns the package with a new release.
    fn advance(&mut self, step: u64) -> String {
        let now_ms = u64::from(FIRST_DAY) * DAY_MS + step * STEP_MS + 3_600_000;
        self.offset_ms.store(now_ms - milliseconds(self.started.elapsed()), Ordering::SeqCst);
        let random = &mut self.random;
        let mut world = self.world.lock().expect("no check has failed");
        world.today = u32::try_from(now_ms / DAY_MS).expect("it is small");
        if random.random_bool(0.6) {
            world.counted_until = world.today - 1;
        }
        self.reported.push((world.today, world.counted_until));
        // Faults often last for days.
        if step.is_multiple_of(RECOVERY_STEPS) {
            (world.registry_fault, world.downloads_fault) = (None, None);
        } else if random.random_bool(0.3) {
            world.registry_fault = random.random_bool(0.4).then(|| *REGISTRY_FAULTS.choose(random).expect("a fault"));
            let faults = [&REGISTRY_FAULTS[..], &OTHER_FAULTS].concat();
            world.downloads_fault = random.random_bool(0.6).then(|| *faults.choose(random).expect("a fault"));
        }
        world.packages.iter_mut().find(|package| package.name == REMOVED).expect("it is there").is_removed = step > 30;
        let released = &mut world.packages[random.random_range(0..5)];
        released.releases.push(now_ms - 60_000);
        released.name.clone()
    }

    /// Checks that the site has refreshed itself. The servers are down meanwhile, so that the visits cannot do it.
    async fn check_refreshed(&mut self, released: &str) {
        let set_faults = |month: &Month, fault| {
            let mut world = month.world();
            (world.registry_fault, world.downloads_fault) = (fault, fault);
        };
        set_faults(self, Some(Fault::Error));
        let newest = self.visit("/newest.atom").await;
        let latest = format!("{released} 1.{}.0", self.world().package(released).releases.len() - 1);
        assert!(newest.split("<entry>").nth(1).is_some_and(|first| first.contains(&latest)), "{latest}: {newest}");
        for path in ["/".to_owned(), format!("/watch/{LIST}")] {
            let page = self.visit(&path).await;
            assert!(!page.contains("old:"), "{page}");
        }
        set_faults(self, None);
        *self.cases.entry("refreshed").or_default() += 1;
    }

    async fn run(&mut self) {
        for path in self.paths() {
            self.visit(&path).await;
        }
        sleep(QUIET).await;
        for step in 1..=60 {
            // A fetch at the very end of an outage can leave a quiet package marked as old for an hour.
            let was_counting = self.world().downloads_fault.is_none();
            let released = self.advance(step);
            let is_well = {
                let world = self.world();
                world.registry_fault.is_none()
                    && world.downloads_fault.is_none()
                    && world.counted_until + 1 == world.today
            };
            // Otherwise visitors arrive before the site has noticed the new day.
            if step.is_multiple_of(RECOVERY_STEPS) || self.random.random_bool(0.5) {
                sleep(QUIET).await;
                if is_well && was_counting {
                    self.check_refreshed(&released).await;
                }
            }
            let visits = *[0, 4, 10].choose(&mut self.random).expect("a number");
            let paths: Vec<String> = self.paths().sample(&mut self.random, visits).cloned().collect();
            for path in paths {
                self.visit(&path).await;
            }
            // Requests end before the clock jumps again.
            sleep(Duration::from_secs(1)).await;
        }
        self.app.node.close().await;
    }
}

#[test]
fn every_figure_of_a_month_is_true_or_marked() {
    let seeds = std::env::var("MONTH_SEEDS").unwrap_or_else(|_| "0..4".to_owned());
    let (first, end) = seeds.split_once("..").expect("MONTH_SEEDS is a range such as 10..50");
    let mut cases = BTreeMap::new();
    for seed in first.parse().expect("a number")..end.parse().expect("a number") {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("there is a thread").block_on(async {
            let mut month = Month::new(seed).await;
            month.cases = std::mem::take(&mut cases);
            month.run().await;
            cases = month.cases;
        });
    }
    println!("{cases:?}");
    for case in
        ["current", "zero", "old", "unknown", "reported", "sum", "totals", "replaced version", "outage", "refreshed"]
    {
        assert!(cases.contains_key(case), "no page had the case {case:?}");
    }
}
