//! A registry whose true figures are known, and which sometimes fails or lies.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Router, serve};
use percent_encoding::percent_decode_str;
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Map, Value, json};

use crate::dates::timestamp;

pub(super) const DAY_MS: u64 = 86_400_000;

/// The day on which the simulation begins.
pub(super) const FIRST_DAY: u32 = 20_500;

pub(super) const UNCOUNTED: &str = "uncounted";
pub(super) const UNDATED: &str = "undated";
pub(super) const REMOVED: &str = "removed";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Error,
    Busy,
    Garbage,
    /// Each path is denied once.
    NotFound,
    /// The answer is about another package.
    MixedUp,
    /// The counts are five days old.
    Stale,
    Zeros,
    Gap,
}

pub(super) struct Package {
    pub(super) name: String,
    /// The times of the versions 1.0.0, 1.1.0 and so on.
    pub(super) releases: Vec<u64>,
    pub(super) is_removed: bool,
    /// The true counts, from 400 days before the first day.
    daily: Vec<u64>,
}

impl Package {
    /// Returns the true downloads of the `days` days that end with `last_day`.
    pub(super) fn total(&self, last_day: u32, days: u32) -> u64 {
        (last_day + 1 - days..=last_day).map(|day| self.daily[(day + 400 - FIRST_DAY) as usize]).sum()
    }

    fn version(&self) -> String {
        format!("1.{}.0", self.releases.len() - 1)
    }
}

pub(super) struct World {
    pub(super) packages: Vec<Package>,
    pub(super) today: u32,
    /// The server reports zeros from the next day until yesterday.
    pub(super) counted_until: u32,
    pub(super) registry_fault: Option<Fault>,
    pub(super) downloads_fault: Option<Fault>,
    pub(super) denied: HashSet<String>,
}

impl World {
    pub(super) fn new(random: &mut StdRng) -> World {
        let busy =
            ["busy-a", "busy-b", "@anna/a", "@anna/b", "@anna/c", UNDATED, UNCOUNTED, REMOVED].map(|name| (name, 1.0));
        let quiet = ["quiet-a", "quiet-b", "@anna/quiet"].map(|name| (name, 0.08));
        let packages = busy.into_iter().chain(quiet).map(|(name, activity)| {
            let size = 10_u64.pow(random.random_range(2..8));
            Package {
                name: name.to_owned(),
                releases: vec![u64::from(FIRST_DAY - random.random_range(1..300)) * DAY_MS],
                is_removed: false,
                daily: (0..440)
                    .map(|_| if random.random_bool(activity) { random.random_range(1..size) } else { 0 })
                    .collect(),
            }
        });
        World {
            packages: packages.collect(),
            today: FIRST_DAY,
            counted_until: FIRST_DAY - 1,
            registry_fault: None,
            downloads_fault: None,
            denied: HashSet::new(),
        }
    }

    pub(super) fn package(&self, name: &str) -> &Package {
        self.packages.iter().find(|package| package.name == name).unwrap_or_else(|| panic!("there is no {name}"))
    }

    fn answer(&mut self, path: &str) -> (StatusCode, String) {
        let fault = if path.starts_with("/downloads/") { self.downloads_fault } else { self.registry_fault };
        let found = match fault {
            Some(Fault::Error) => return (StatusCode::INTERNAL_SERVER_ERROR, String::new()),
            Some(Fault::Busy) => return (StatusCode::TOO_MANY_REQUESTS, String::new()),
            Some(Fault::Garbage) => return (StatusCode::OK, "<html>Please sign in</html>".to_owned()),
            Some(Fault::NotFound) if self.denied.insert(path.to_owned()) => None,
            _ => self.found(path),
        };
        found.map_or((StatusCode::NOT_FOUND, String::new()), |value| (StatusCode::OK, value.to_string()))
    }

    fn found(&self, path: &str) -> Option<Value> {
        if path == "/downloads/range/last-month" {
            return Some(json!({"downloads": self.days(30, |_| 9_000_000_000)}));
        }
        if let Some(names) = path.strip_prefix("/downloads/range/last-year/") {
            let several =
                || names.split(',').map(|name| (name.to_owned(), self.range(name).into())).collect::<Map<_, _>>();
            return if names.contains(',') { Some(several().into()) } else { self.range(names) };
        }
        let mut present = self.packages.iter().filter(|package| !package.is_removed);
        if path == "/-/v1/search" {
            let objects: Vec<Value> = present.map(|package| self.result(package)).collect();
            return Some(json!({"total": objects.len(), "objects": objects}));
        }
        let package = present.find(|package| package.name == path[1..])?;
        let versions = package.releases.iter().enumerate().map(|(minor, time_ms)| (format!("1.{minor}.0"), time_ms));
        let times = versions.clone().map(|(version, time_ms)| (version, timestamp(*time_ms).into()));
        Some(json!({
            "name": if self.registry_fault == Some(Fault::MixedUp) { "other" } else { &package.name },
            "dist-tags": {"latest": package.version()},
            "versions": versions.map(|(version, _)| (version, json!({}))).collect::<Map<_, _>>(),
            "time": if package.name == UNDATED { Map::new() } else { times.collect() },
        }))
    }

    fn result(&self, package: &Package) -> Value {
        let weekly = (package.name != UNCOUNTED).then(|| package.total(self.counted_until, 7));
        let date = (package.name != UNDATED).then(|| timestamp(package.releases[package.releases.len() - 1]));
        json!({"downloads": {"weekly": weekly}, "package": {"name": package.name, "version": package.version(), "date": date}})
    }

    fn range(&self, name: &str) -> Option<Value> {
        let shown = if self.downloads_fault == Some(Fault::MixedUp) { "other" } else { name };
        let package = self.package(name);
        (name != UNCOUNTED).then(|| json!({"package": shown, "downloads": self.days(365, |day| package.total(day, 1))}))
    }

    fn days(&self, length: u32, count: impl Fn(u32) -> u64) -> Vec<Value> {
        let end = if self.downloads_fault == Some(Fault::Stale) { self.today - 5 } else { self.today };
        let is_zero = |day| day > self.counted_until || self.downloads_fault == Some(Fault::Zeros);
        let days = (end - length..end).filter(|day| self.downloads_fault != Some(Fault::Gap) || *day != end - 3);
        let one = |day: u32| json!({"day": timestamp(u64::from(day) * DAY_MS)[..10], "downloads": if is_zero(day) { 0 } else { count(day) }});
        days.map(one).collect()
    }
}

/// Serves the world on a thread with a real clock, and returns its address.
pub(super) fn start(world: Arc<Mutex<World>>) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    listener.set_nonblocking(true).expect("it is open");
    let address = format!("http://{}", listener.local_addr().expect("it is bound"));
    let answer = async |State(world): State<Arc<Mutex<World>>>, uri: Uri| {
        world.lock().expect("no check has failed").answer(&percent_decode_str(uri.path()).decode_utf8_lossy())
    };
    let serving = async move {
        let listener = tokio::net::TcpListener::from_std(listener).expect("there is a runtime");
        serve(listener, Router::new().fallback(answer).with_state(world)).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there is a thread");
    std::thread::spawn(move || runtime.block_on(serving));
    address
}
