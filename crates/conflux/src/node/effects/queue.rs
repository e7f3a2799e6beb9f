//! The schedule of the leader's open effects: limits, retries and deadlines. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::text::one_line;
use conflux_core::{EffectOutcome, Random, RoomName};
use serde_json::Value;
use tokio::time::Instant;

use crate::node::effect_call::{EffectCall, EffectError, EffectMetrics, ROOM_EFFECT, Runner};

/// The pause after the first failed attempt. It doubles each time, up to `PAUSE_MAX`, and is shortened at random by up
/// to a half.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Identifies an effect in the queue. A later effect has a higher ticket.
pub(crate) type Ticket = u64;

/// An effect whose outcome is ready to be recorded.
pub(crate) struct Finished {
    pub(crate) ticket: Ticket,
    pub(crate) room: Option<RoomName>,
    pub(crate) id: Arc<str>,
    pub(crate) outcome: EffectOutcome,
}

/// The number of attempts of each open effect, and why it is stuck, by room and id.
pub(crate) type Progress = BTreeMap<(Option<RoomName>, Arc<str>), (u32, Option<String>)>;

struct Entry {
    call: EffectCall,
    opened: Instant,
    until: Option<Instant>,
    /// The time of the next attempt, or of the one in progress.
    due: Instant,
    last_error: Option<String>,
}

#[derive(Default)]
struct Kind {
    runner: Option<Runner>,
    open: BTreeSet<Ticket>,
    /// The open effects without an attempt in progress.
    waiting: BTreeSet<(Instant, Ticket)>,
    paused_until: Option<Instant>,
    failures_in_a_row: usize,
    /// `open` and `oldest` are computed on request, and `problem` holds the last error.
    metrics: EffectMetrics,
}

#[derive(Default)]
pub(super) struct Queue {
    /// The maximum number of attempts in progress for each kind.
    pub(super) running_max: usize,
    /// The generation of a restored or recovered cluster whose effects were not released.
    pub(super) held: Option<u64>,
    pub(super) finished: Vec<Finished>,
    kinds: BTreeMap<Arc<str>, Kind>,
    entries: BTreeMap<Ticket, Entry>,
    deadlines: BTreeSet<(Instant, Ticket)>,
    last_ticket: Ticket,
}

/// Returns whether effects of a kind wait for their release. Calls between rooms never leave the cluster.
fn is_held(held: Option<u64>, kind: &str) -> bool {
    held.is_some() && kind != ROOM_EFFECT
}

impl Queue {
    pub(super) fn register(&mut self, kind: &str, runner: Runner) {
        self.kinds.entry(kind.into()).or_default().runner = Some(runner);
    }

    pub(super) fn add(&mut self, call: EffectCall, until: Option<Instant>, now: Instant) -> Ticket {
        self.last_ticket += 1;
        let (ticket, kind) = (self.last_ticket, self.kinds.entry(call.kind.clone()).or_default());
        kind.open.insert(ticket);
        kind.waiting.insert((now, ticket));
        self.deadlines.extend(until.filter(|_| !is_held(self.held, &call.kind)).map(|until| (until, ticket)));
        self.entries.insert(ticket, Entry { call, opened: now, until, due: now, last_error: None });
        ticket
    }

    /// Removes an effect. An attempt in progress continues, and its result is dropped.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<EffectCall> {
        let Entry { call, until, due, last_error, .. } = self.entries.remove(&ticket)?;
        if let Some(until) = until {
            self.deadlines.remove(&(until, ticket));
        }
        let kind = self.kinds.get_mut(&call.kind)?;
        kind.open.remove(&ticket);
        kind.waiting.remove(&(due, ticket));
        kind.metrics.stuck -= usize::from(last_error.is_some());
        if kind.runner.is_none() && kind.open.is_empty() {
            self.kinds.remove(&call.kind);
        }
        Some(call)
    }

    pub(super) fn clear(&mut self) {
        while let Some(ticket) = self.entries.keys().next().copied() {
            self.remove(ticket);
        }
        self.finished.clear();
    }

    fn finish(&mut self, ticket: Ticket, outcome: EffectOutcome) {
        let Some(EffectCall { id, room, kind, .. }) = self.remove(ticket) else { return };
        if let (EffectOutcome::Error(_), Some(kind)) = (&outcome, self.kinds.get_mut(&kind)) {
            kind.metrics.given_up += 1;
        }
        self.finished.push(Finished { ticket, room, id, outcome });
    }

    /// Gives up on the effects whose time is over, and passes the attempts that may begin to `begin`. Returns when this
    /// must be called again, unless an attempt ends earlier.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        mut begin: impl FnMut(Ticket, EffectCall, &Runner),
    ) -> Option<Instant> {
        while let Some(&(_, ticket)) = self.deadlines.first().filter(|(until, _)| *until <= now) {
            let last = self.entries[&ticket].last_error.as_ref().map(|it| format!("; the last attempt failed: {it}"));
            self.finish(ticket, EffectOutcome::Error(format!("no result in time{}", last.unwrap_or_default())));
        }
        let mut again = self.deadlines.first().map(|(until, _)| *until);
        for (_, kind) in self.kinds.iter_mut().filter(|(name, _)| !is_held(self.held, name)) {
            let Some(runner) = &kind.runner else { continue };
            while let Some(&(due, ticket)) = kind.waiting.first().filter(|_| kind.metrics.running < self.running_max) {
                let due = kind.paused_until.map_or(due, |paused| paused.max(due));
                if due > now {
                    again = Some(again.map_or(due, |again| again.min(due)));
                    break;
                }
                kind.waiting.pop_first();
                kind.metrics.running += 1;
                let call = &mut self.entries.get_mut(&ticket).expect("a waiting effect is open").call;
                call.attempt += 1;
                begin(ticket, call.clone(), runner);
            }
        }
        again
    }

    /// Records the end of an attempt.
    pub(super) fn end(&mut self, ticket: Ticket, kind: &str, result: Result<Value, EffectError>, now: Instant) {
        let kind = self.kinds.get_mut(kind).expect("a kind with a runner is never removed");
        kind.metrics.running -= 1;
        let error = match result {
            Ok(value) => {
                kind.metrics.succeeded += 1;
                kind.failures_in_a_row = 0;
                return self.finish(ticket, EffectOutcome::Result(value));
            }
            Err(error) => error,
        };
        kind.metrics.failed += 1;
        if error.is_permanent {
            return self.finish(ticket, EffectOutcome::Error(error.message));
        }
        // A receiver that is down gets one round of attempts a second, however many effects wait for it.
        kind.failures_in_a_row += 1;
        let is_down = kind.failures_in_a_row >= self.running_max;
        let pause = error.retry_after.or(is_down.then_some(PAUSE_MIN));
        kind.paused_until = kind.paused_until.max(pause.map(|pause| now + pause));
        kind.metrics.problem = Some(one_line(&error.message).into_owned());
        let Some(entry) = self.entries.get_mut(&ticket) else { return };
        kind.metrics.stuck += usize::from(entry.last_error.replace(error.message).is_none());
        let longest = (PAUSE_MIN * (1 << (entry.call.attempt - 1).min(16))).min(PAUSE_MAX);
        let jitter = Random::new(ticket << 16 ^ u64::from(entry.call.attempt)).below(1000);
        entry.due = now + longest - longest * jitter as u32 / 2000;
        kind.waiting.insert((entry.due, ticket));
    }

    /// Returns why no effect of a kind is attempted, if none is.
    fn obstacle(&self, kind: &str) -> Option<String> {
        if let Some(generation) = self.held.filter(|_| is_held(self.held, kind)) {
            return Some(format!(
                "the cluster was restored or recovered; if it should send them, start its nodes with \
                 `--release-effects {generation}`"
            ));
        }
        self.kinds
            .get(kind)?
            .runner
            .is_none()
            .then(|| "this node has no function or webhook for them (`--effect`)".into())
    }

    /// Returns the progress of the open effects in the given rooms, which must be sorted.
    pub(super) fn progress(&self, rooms: &[Option<RoomName>]) -> Progress {
        let progress = |Entry { call, last_error, .. }: &Entry| {
            let problem = self.obstacle(&call.kind).or_else(|| last_error.clone());
            ((call.room.clone(), call.id.clone()), (call.attempt, problem))
        };
        self.entries.values().filter(|entry| rooms.binary_search(&entry.call.room).is_ok()).map(progress).collect()
    }

    pub(super) fn metrics(&self, now: Instant) -> Vec<EffectMetrics> {
        let metrics = |(name, kind): (&Arc<str>, &Kind)| {
            let obstacle = self.obstacle(name);
            let stuck = if obstacle.is_some() { kind.open.len() } else { kind.metrics.stuck };
            let failure = || Some(format!("the last attempt failed: {}", kind.metrics.problem.as_ref()?));
            EffectMetrics {
                kind: name.to_string(),
                open: kind.open.len(),
                stuck,
                oldest: kind.open.first().map_or(Duration::ZERO, |ticket| now - self.entries[ticket].opened),
                problem: obstacle.or_else(failure).filter(|_| stuck > 0),
                ..kind.metrics
            }
        };
        self.kinds.iter().map(metrics).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(running_max: usize, effects: &[&str], now: Instant) -> Queue {
        let mut queue = Queue { running_max, ..Queue::default() };
        for kind in effects {
            queue.register(kind, Arc::new(|_| Box::pin(std::future::pending())));
            queue.add(EffectCall { attempt: 0, ..EffectCall::new("id", kind, None, &Value::Null) }, None, now);
        }
        queue
    }

    fn begun(queue: &mut Queue, now: Instant) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        queue.advance(now, |ticket, _, _| tickets.push(ticket));
        tickets
    }

    #[test]
    fn a_full_or_paused_kind_delays_no_other() {
        let now = Instant::now();
        let mut queue = queue(2, &["mail", "mail", "mail", "push"], now);
        assert_eq!(begun(&mut queue, now), [1, 2, 4]);
        queue.end(1, "mail", Err(EffectError::retry_after("429", Duration::from_secs(90))), now);
        queue.end(4, "push", Err(EffectError::retry("500")), now);
        assert_eq!(begun(&mut queue, now + Duration::from_secs(89)), [4]);
        assert_eq!(begun(&mut queue, now + Duration::from_secs(90)), [3]);
    }

    #[test]
    fn pauses_double_with_jitter_up_to_a_minute() {
        let mut now = Instant::now();
        let mut queue = queue(64, &["mail"], now);
        for longest in [1, 2, 4, 8, 16, 32, 60, 60].map(Duration::from_secs) {
            assert_eq!(begun(&mut queue, now), [1]);
            queue.end(1, "mail", Err(EffectError::retry("down")), now);
            let again = queue.advance(now, |_, _, _| panic!("it is too early")).unwrap();
            assert!((longest / 2..=longest).contains(&(again - now)));
            now = again;
        }
        assert_eq!(queue.metrics(now)[0].problem.as_deref(), Some("the last attempt failed: down"));
    }
}
