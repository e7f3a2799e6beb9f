//! Recent events for the devtools and the status. They stay in memory, and never enter the log, a backup or an incident.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::{BatchId, NodeName};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::base::agreed_clock::AgreedClock;
use crate::base::failures::Failures;
use crate::base::function_runs::FunctionRuns;
use crate::base::notice::Notice;

/// The number of events that are kept of each kind, so that many requests hide no error.
const EVENTS_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 2000;

/// The number of calls whose notes are kept, where each logged line counts as one more.
const NOTES_MAX: usize = 10_000;

/// Tokens that cannot be verified need a person after the first of these times, and are forgotten after the second.
const SIGN_IN_FAILURE_TIMES: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(120));

/// A kind of [`ServerEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A request that `fetch` has answered.
    Request,
    /// An attempt of an effect.
    Effect,
    /// A line that the process has printed.
    Output,
    /// A start, an end or an uncaught error of the process.
    Process,
}

/// Something that the application's server functions have done.
#[derive(Clone, Debug, Serialize)]
pub struct ServerEvent {
    number: u64,
    time_ms: u64,
    kind: EventKind,
    text: String,
    duration_us: Option<u64>,
    failed: bool,
}

/// The condition of the process that runs the server functions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The file that it runs.
    pub file: String,
    /// Whether it has loaded the file, and answers.
    pub running: bool,
    /// How often it has ended without being asked to.
    pub failures: u64,
}

/// How long a call took on the leader, and the lines that it logged.
#[derive(Clone, Default)]
pub(crate) struct CallNotes {
    pub(crate) took: Option<Duration>,
    pub(crate) lines: Vec<String>,
}

/// The events and notes that a node still remembers.
#[derive(Default)]
struct RecentActivity {
    last_number: u64,
    events: [VecDeque<ServerEvent>; 4],
    server: Option<ServerStatus>,
    /// The first and the last time at which a token could not be verified, and the last reason.
    sign_in_failure: Option<(Instant, Instant, String)>,
    /// By batch and position in it, with their weight against [`NOTES_MAX`].
    notes: VecDeque<((u64, u64, usize), CallNotes)>,
    notes_weight: usize,
}

/// The recent events of one node.
pub struct Activity {
    clock: AgreedClock,
    recent: Mutex<RecentActivity>,
    /// The counts, outcomes and durations of the application's functions.
    pub runs: FunctionRuns,
    /// The status warning while the server functions are down.
    pub(crate) notice: Notice,
    /// The reports of the functions that have failed on this node.
    pub failures: Failures,
}

impl Activity {
    pub(crate) fn new(node: NodeName, clock: AgreedClock, seed: u64) -> Activity {
        let failures = Failures::new(node, clock.clone(), seed);
        Activity { clock, failures, recent: Mutex::default(), runs: FunctionRuns::default(), notice: Notice::default() }
    }

    fn lock(&self) -> MutexGuard<'_, RecentActivity> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an event.
    pub fn record(&self, kind: EventKind, mut text: String, took: Option<Duration>, failed: bool) {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        let time_ms = self.clock.now_ms();
        let duration_us = took.map(|took| took.as_micros() as u64);
        let RecentActivity { last_number, events, .. } = &mut *self.lock();
        *last_number += 1;
        let events = &mut events[kind as usize];
        events.drain(..(events.len() + 1).saturating_sub(EVENTS_MAX));
        events.push_back(ServerEvent { number: *last_number, time_ms, kind, text, duration_us, failed });
    }

    /// Returns the events that are kept, oldest first.
    #[must_use]
    pub fn events(&self) -> Vec<ServerEvent> {
        let mut events = Vec::from_iter(self.lock().events.iter().flatten().cloned());
        events.sort_by_key(|event| event.number);
        events
    }

    /// Returns the condition of the server functions' process, if the node has one.
    #[must_use]
    pub fn server(&self) -> Option<ServerStatus> {
        self.lock().server.clone()
    }

    /// Records that the process for `file` runs, or why it does not. `problem` must not quote its output.
    pub fn set_server(&self, file: &str, running: bool, problem: Option<String>) {
        let mut recent = self.lock();
        let failures = recent.server.as_ref().map_or(0, |it| it.failures) + u64::from(problem.is_some());
        recent.server = Some(ServerStatus { file: file.into(), running, failures });
        drop(recent);
        if running || problem.is_some() {
            self.notice.set(problem);
        }
    }

    /// Records why a token could neither be accepted nor refused, or with `None` that one was accepted.
    pub fn set_sign_in_failure(&self, why: Option<&str>) {
        let failure = &mut self.lock().sign_in_failure;
        let now = Instant::now();
        let since = failure.take().filter(|(_, last, _)| now - *last < SIGN_IN_FAILURE_TIMES.1).map_or(now, |it| it.0);
        *failure = why.map(|why| (since, now, why[..why.floor_char_boundary(TEXT_BYTES_MAX)].into()));
    }

    /// Returns why no token has been verified for a while, although users keep trying.
    pub(crate) fn sign_in_problem(&self) -> Option<String> {
        let (since, last, why) = self.lock().sign_in_failure.clone()?;
        (last - since >= SIGN_IN_FAILURE_TIMES.0 && last.elapsed() < SIGN_IN_FAILURE_TIMES.1).then_some(why)
    }

    /// Keeps the notes of the call at `position` in a batch that this node has decided.
    pub(crate) fn add_notes(&self, batch: BatchId, position: usize, added: CallNotes) {
        let RecentActivity { notes, notes_weight, .. } = &mut *self.lock();
        *notes_weight += 1 + added.lines.len();
        notes.push_back(((batch.term, batch.counter, position), added));
        while let Some((_, oldest)) = notes.pop_front_if(|_| *notes_weight > NOTES_MAX) {
            *notes_weight -= 1 + oldest.lines.len();
        }
    }

    pub(crate) fn notes(&self, batch: BatchId, position: usize) -> Option<CallNotes> {
        let notes = &self.lock().notes;
        let at = notes.binary_search_by_key(&(batch.term, batch.counter, position), |(key, _)| *key).ok()?;
        Some(notes[at].1.clone())
    }

    /// Forgets the events and the reports from before a purge, and all notes.
    pub(crate) fn forget_before(&self, before_ms: u64) {
        self.failures.forget_before(before_ms);
        let mut recent = self.lock();
        let now_ms = self.clock.now_ms();
        for events in &mut recent.events {
            // An event from the future had a wrong clock, and may be older than the purge.
            events.retain(|event| event.time_ms > before_ms && event.time_ms <= now_ms);
        }
        (recent.notes, recent.notes_weight) = Default::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_lasting_failures_of_sign_in_are_a_problem() {
        let activity = Activity::new("a".into(), AgreedClock::new(crate::base::clock::WallClock::system()), 0);
        let down = Some("down");
        // Each step is the seconds since the last one, a result, and the problem afterwards.
        let steps =
            [(0, down, None), (10, down, down), (1, None, None), (1, down, None), (200, down, None), (10, down, down)];
        for (seconds, result, problem) in steps {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            activity.set_sign_in_failure(result);
            assert_eq!(activity.sign_in_problem().as_deref(), problem);
        }
        tokio::time::advance(Duration::from_secs(120)).await;
        assert_eq!(activity.sign_in_problem(), None);
    }
}
