//! A bucket for the continuous backup that fails, delays and loses answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::Random;
use conflux::keep::{Bucket, BucketError, ContinuousBackup, Keys};
use tokio::time::Instant;

use crate::base::random::chance;

/// Short pages, so that every list has several.
const PAGE: usize = 7;

/// The time for which the bucket stays in one condition.
const PERIOD: Duration = Duration::from_secs(2);

/// An object, and when it was stored.
pub(crate) type Object = (Vec<u8>, Instant);

pub(crate) struct Contents {
    pub(crate) objects: BTreeMap<String, Object>,
    /// The uploads that have failed for their node, and that arrive later all the same.
    late: Vec<(String, Object)>,
    /// The number of uploads and deletions that were attempted.
    pub(crate) writes: u64,
    pub(crate) is_faulty: bool,
    /// Whether a base was completed after a later one. Its parts may have been pruned by then.
    pub(crate) has_late_base: bool,
    /// The last base that a node has asked to delete.
    pub(crate) deleted_base: Option<String>,
    /// The first base that was marked as complete before its last part had arrived.
    pub(crate) early_base: Option<String>,
    /// The names of all parts that have ever arrived.
    parts: BTreeSet<String>,
    seed: u64,
    random: Random,
    begun: Instant,
}

/// The way in which the bucket treats a request.
#[derive(PartialEq)]
enum Fate {
    Answered,
    Refused,
    AnswerLost,
    Late,
}

/// Returns the name of the last part of a base, or `None` if `name` is that of another object.
fn last_part(name: &str) -> Option<String> {
    let fields = Vec::from_iter(name.strip_prefix("bases/")?.rsplitn(5, '-'));
    let [parts, _, _, _, stem] = fields[..] else { return None };
    Some(format!("parts/{stem}-{:08x}", u64::from_str_radix(parts, 16).ok()?.checked_sub(1)?))
}

impl Contents {
    fn store(&mut self, name: String, bytes: Vec<u8>, at: Instant) {
        let is_base = |name: &String| name.starts_with("bases/");
        self.has_late_base |= is_base(&name) && self.objects.keys().any(|other| is_base(other) && *other > name);
        if name.starts_with("parts/") {
            self.parts.insert(name.clone());
        } else if last_part(&name).is_some_and(|part| !self.parts.contains(&part)) {
            self.early_base.get_or_insert_with(|| name.clone());
        }
        self.objects.insert(name, (bytes, at));
    }

    fn fate(&mut self) -> Fate {
        let arrived = Vec::from_iter(self.late.extract_if(.., |(_, (_, at))| *at <= Instant::now()));
        for (name, (bytes, at)) in arrived {
            self.store(name, bytes, at);
        }
        let period = (self.begun.elapsed().as_millis() / PERIOD.as_millis()) as u64;
        // The first period lets the cluster form.
        match Random::new(self.seed ^ period).below(6) {
            _ if !self.is_faulty || period == 0 => Fate::Answered,
            0 => Fate::Refused,
            1 | 2 => match self.random.below(8) {
                0 => Fate::Refused,
                1 => Fate::AnswerLost,
                2 => Fate::Late,
                _ => Fate::Answered,
            },
            _ => Fate::Answered,
        }
    }
}

#[derive(Clone)]
pub(crate) struct SimulatedBucket(Arc<Mutex<Contents>>);

impl SimulatedBucket {
    pub(crate) fn new(seed: u64) -> SimulatedBucket {
        let contents = Contents {
            objects: BTreeMap::new(),
            late: Vec::new(),
            writes: 0,
            is_faulty: true,
            has_late_base: false,
            deleted_base: None,
            early_base: None,
            parts: BTreeSet::new(),
            seed,
            random: Random::new(seed),
            begun: Instant::now(),
        };
        SimulatedBucket(Arc::new(Mutex::new(contents)))
    }

    pub(crate) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a bucket without faults that has the same objects.
    pub(crate) fn copy(&self) -> SimulatedBucket {
        let copy = SimulatedBucket::new(self.contents().seed);
        copy.contents().objects = self.contents().objects.clone();
        copy.contents().is_faulty = false;
        copy
    }

    /// Returns the settings for nodes. They are scaled down, so that a run has several bases, and sometimes a full queue.
    pub(crate) fn backup(&self) -> ContinuousBackup {
        let keys = Keys::parse(&"k".repeat(32)).expect("the key is valid");
        let seed = self.contents().seed;
        let backup = ContinuousBackup::new(self.clone(), keys).every(Duration::from_millis(200));
        backup.part_bytes(2048 << (seed % 3)).keep_for(Duration::from_secs(if self.expires_soon() {
            10
        } else {
            100_000
        }))
    }

    /// Returns whether the backup's period is shorter than a run.
    pub(crate) fn expires_soon(&self) -> bool {
        self.contents().seed % 4 == 1
    }
}

fn answer<T>(fate: &Fate, value: T) -> Result<T, BucketError> {
    if *fate == Fate::Answered { Ok(value) } else { Err(BucketError("the simulated bucket does not answer".into())) }
}

impl Bucket for SimulatedBucket {
    fn location(&self) -> String {
        "the bucket".into()
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        let contents = &mut *self.contents();
        let fate = contents.fate();
        let delay = Duration::from_millis(contents.random.below(2000));
        contents.writes += 1;
        match fate {
            Fate::Answered | Fate::AnswerLost => contents.store(name.into(), bytes.into(), Instant::now()),
            Fate::Late => contents.late.push((name.into(), (bytes.into(), Instant::now() + delay))),
            Fate::Refused => {}
        }
        answer(&fate, ())
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        let mut contents = self.contents();
        answer(&contents.fate(), contents.objects.get(name).map(|(bytes, _)| bytes.clone()))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, BucketError> {
        let mut contents = self.contents();
        let prefix = format!("{folder}/");
        let fate = contents.fate();
        let names = contents.objects.keys().filter(|name| name.starts_with(&prefix) && name.as_str() > after);
        answer(&fate, names.take(PAGE).cloned().collect())
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let contents = &mut *self.contents();
        let fate = contents.fate();
        contents.writes += 1;
        for name in names {
            if name.starts_with("bases/") {
                contents.deleted_base = Some(name.clone());
            }
            if fate == Fate::Answered || (fate != Fate::Refused && chance(&mut contents.random, 50)) {
                contents.objects.remove(name);
            }
        }
        answer(&fate, ())
    }

    fn simulated_delay(&self) -> Duration {
        let contents = &mut *self.contents();
        let is_slow = contents.is_faulty && chance(&mut contents.random, 3);
        Duration::from_millis(1 + contents.random.below(if is_slow { 1500 } else { 10 }))
    }
}
