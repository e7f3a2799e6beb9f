//! The reports that one node remembers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::NodeName;
use tokio::time::Instant;

use crate::base::agreed_clock::AgreedClock;
use crate::base::failures::budget::{Budget, Novelty};
use crate::base::failures::log_line::{LogLine, write_summary};
use crate::base::failures::places::{KeptReport, Places, Signature};
use crate::base::failures::query::{FailureList, FailureQuery};
use crate::base::failures::report::{FailureId, FailureReport, FunctionType, NewFailure, OmittedFailures};
use crate::base::watch;

const PLACES_MAX: usize = 2000;

/// Further functions share the limits of one function for each type.
const FUNCTIONS_MAX: usize = 512;
const OTHER_FUNCTIONS: &str = "(other)";

const NAME_BYTES_MAX: usize = 512;
const MESSAGE_BYTES_MAX: usize = 2000;
const STACK_BYTES_MAX: usize = 4000;

/// Repeats can use half of a [`Budget`], so a burst of them also gets this many reports.
const REPORTS_PER_SECOND: u32 = 10;
const REPORTS_BURST: u32 = 2 * REPORTS_PER_SECOND;

/// The lines of one function take at most 11 MB a day, after the first burst.
const FUNCTION_LOG_BYTES_PER_SECOND: u32 = 125;
const FUNCTION_LOG_BYTES_BURST: u32 = 256 << 10;

/// The lines of all functions take at most 86 MB a day, after the first burst.
const LOG_BYTES_PER_SECOND: u32 = 1000;
const LOG_BYTES_BURST: u32 = 2 << 20;

const SUMMARY_INTERVAL: Duration = Duration::from_secs(60);

/// The reports of one node.
pub struct Failures {
    node: NodeName,
    clock: AgreedClock,
    seed: u64,
    recent: Mutex<RecentFailures>,
    /// Changes with each new report.
    news: watch::Sender<()>,
}

struct RecentFailures {
    functions: BTreeMap<(FunctionType, String), FunctionFailures>,
    last_number: u64,
    drawn_ids: u64,
    log_bytes: Budget,
    next_summary: Instant,
}

struct FunctionFailures {
    places: Places,
    reports: Budget,
    log_bytes: Budget,
    /// The failures without a report.
    omitted: u64,
    /// The failures without a line since the last summary. Some of them may have a report.
    unlogged: u64,
}

impl Failures {
    /// `seed` must differ between nodes, and between the starts of one node.
    pub(crate) fn new(node: NodeName, clock: AgreedClock, seed: u64) -> Failures {
        let now = Instant::now();
        let recent = RecentFailures {
            functions: BTreeMap::new(),
            last_number: 0,
            drawn_ids: 0,
            log_bytes: Budget::new(LOG_BYTES_BURST, LOG_BYTES_PER_SECOND, now),
            next_summary: now,
        };
        Failures { node, clock, seed, recent: Mutex::new(recent), news: watch::channel(()).0 }
    }

    /// Keeps and logs a report of the failure, unless its function fails too often. Returns the id in either case.
    pub fn report(&self, mut failure: NewFailure) -> FailureId {
        shorten_texts(&mut failure);
        self.keep(Signature::of(&failure), failure)
    }

    /// Like [`report`](Self::report), and ends the message with the method and the path of an HTTP request. A visitor chooses
    /// those, so they do not make an error count as new.
    pub fn report_request(&self, mut failure: NewFailure, request: &str) -> FailureId {
        shorten_texts(&mut failure);
        let signature = Signature::of(&failure);
        let request = &request[..request.floor_char_boundary(NAME_BYTES_MAX)];
        failure.message = format!("{} ({request})", failure.message);
        self.keep(signature, failure)
    }

    fn keep(&self, signature: Signature, failure: NewFailure) -> FailureId {
        let now = Instant::now();
        let mut recent = self.lock();
        let id = failure.id.unwrap_or_else(|| recent.draw_id(self.seed));
        let key = recent.key_of(&failure);
        let RecentFailures { functions, last_number, log_bytes, .. } = &mut *recent;
        let of_function = functions.entry(key).or_insert_with(|| FunctionFailures::new(now));
        let novelty = of_function.places.novelty(signature, now);
        if !of_function.admit(novelty, now) {
            return id;
        }

        let NewFailure { function_type, function, room, caller, message, stack, .. } = failure;
        let (time_ms, node) = (self.clock.now_ms(), self.node.to_string());
        let report = FailureReport { id, time_ms, node, function_type, function, room, caller, message, stack };
        let line = LogLine::new(&report, novelty);
        let is_logged = of_function.admit_line(line.bytes(), log_bytes, novelty, now);
        *last_number += 1;
        of_function.places.add(KeptReport { number: *last_number, made: now, signature, report });
        recent.enforce_total();
        drop(recent);

        if is_logged {
            line.write();
        }
        self.news.send(());
        id
    }

    /// Returns the oldest report that is newer than `cursor`, with the next cursor. The first cursor is 0.
    #[must_use]
    pub fn first_after(&self, cursor: u64) -> Option<(FailureReport, u64)> {
        let recent = self.lock();
        let first = recent.kept().filter(|kept| kept.number > cursor).min_by_key(|kept| kept.number)?;
        Some((first.report.clone(), first.number))
    }

    /// Waits until a report is newer than `cursor`.
    pub async fn wait_after(&self, cursor: u64) {
        let mut news = self.news.subscribe();
        while self.first_after(cursor).is_none() {
            news.changed().await.expect("the store owns the sender");
        }
    }

    /// Returns the matching reports of this node.
    #[must_use]
    pub fn list(&self, query: &FailureQuery) -> FailureList {
        let recent = self.lock();
        let mut found = Vec::from_iter(recent.kept().filter(|kept| query.matches(&kept.report)));
        found.sort_by_key(|kept| Reverse(kept.number));
        let failures = found.into_iter().take(query.reports_max()).map(|kept| kept.report.clone()).collect();
        let mut omitted = Vec::from_iter(recent.functions.iter().filter_map(|(key, it)| counted(key, it.omitted)));
        omitted.retain(|it| query.matches_function(&it.function));
        FailureList { failures, omitted, missing: Vec::new() }
    }

    /// Logs how many failures have got no line, unless the last summary is recent.
    pub(crate) fn summarize(&self) {
        let now = Instant::now();
        let mut recent = self.lock();
        if now < recent.next_summary {
            return;
        }
        let functions = recent.functions.iter_mut();
        let unlogged = Vec::from_iter(functions.filter_map(|(key, it)| counted(key, std::mem::take(&mut it.unlogged))));
        if unlogged.is_empty() {
            return;
        }
        recent.next_summary = now + SUMMARY_INTERVAL;
        drop(recent);
        write_summary(&self.node, unlogged);
    }

    /// Forgets the reports from before a purge, and the counts of omitted reports.
    pub(crate) fn forget_before(&self, before_ms: u64) {
        let mut recent = self.lock();
        let now_ms = self.clock.now_ms();
        for of_function in recent.functions.values_mut() {
            // A report from the future had a wrong clock, and may be older than the purge.
            of_function.places.retain(|report| report.time_ms > before_ms && report.time_ms <= now_ms);
            of_function.omitted = 0;
        }
    }

    fn lock(&self) -> MutexGuard<'_, RecentFailures> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RecentFailures {
    fn kept(&self) -> impl Iterator<Item = &KeptReport> {
        self.functions.values().flat_map(|it| it.places.iter())
    }

    fn draw_id(&mut self, seed: u64) -> FailureId {
        self.drawn_ids += 1;
        FailureId::of_bytes([seed.to_le_bytes(), self.drawn_ids.to_le_bytes()].as_flattened())
    }

    fn key_of(&self, failure: &NewFailure) -> (FunctionType, String) {
        let key = (failure.function_type, failure.function.clone());
        if self.functions.len() < FUNCTIONS_MAX || self.functions.contains_key(&key) {
            return key;
        }
        (failure.function_type, OTHER_FUNCTIONS.to_owned())
    }

    /// Takes a place from the function that has the most, if all places are in use.
    fn enforce_total(&mut self) {
        let total: usize = self.functions.values().map(|it| it.places.len()).sum();
        if total > PLACES_MAX
            && let Some(largest) = self.functions.values_mut().max_by_key(|it| it.places.len())
        {
            largest.places.remove_one();
        }
    }
}

impl FunctionFailures {
    fn new(now: Instant) -> FunctionFailures {
        FunctionFailures {
            places: Places::default(),
            reports: Budget::new(REPORTS_BURST, REPORTS_PER_SECOND, now),
            log_bytes: Budget::new(FUNCTION_LOG_BYTES_BURST, FUNCTION_LOG_BYTES_PER_SECOND, now),
            omitted: 0,
            unlogged: 0,
        }
    }

    /// Charges a report to this function, or counts it as omitted.
    fn admit(&mut self, novelty: Novelty, now: Instant) -> bool {
        if !self.reports.allows(1, novelty, now) {
            self.omitted += 1;
            self.unlogged += 1;
            return false;
        }
        self.reports.spend(1, now);
        true
    }

    /// Charges a line to this function and to the node, or counts it for the next summary.
    fn admit_line(&mut self, bytes: u32, of_node: &mut Budget, novelty: Novelty, now: Instant) -> bool {
        if !self.log_bytes.allows(bytes, novelty, now) || !of_node.allows(bytes, novelty, now) {
            self.unlogged += 1;
            return false;
        }
        self.log_bytes.spend(bytes, now);
        of_node.spend(bytes, now);
        true
    }
}

fn counted((function_type, function): &(FunctionType, String), count: u64) -> Option<OmittedFailures> {
    (count > 0).then(|| OmittedFailures { function_type: *function_type, function: function.clone(), count })
}

fn shorten_texts(failure: &mut NewFailure) {
    shorten(&mut failure.function, NAME_BYTES_MAX);
    shorten(&mut failure.message, MESSAGE_BYTES_MAX);
    for name in [&mut failure.room, &mut failure.caller].into_iter().flatten() {
        shorten(name, NAME_BYTES_MAX);
    }
    failure.stack.take_if(|stack| stack.is_empty());
    if let Some(stack) = &mut failure.stack {
        shorten(stack, STACK_BYTES_MAX);
    }
}

fn shorten(text: &mut String, bytes_max: usize) {
    text.truncate(text.floor_char_boundary(bytes_max));
    text.shrink_to(bytes_max);
}

#[cfg(test)]
mod tests;
