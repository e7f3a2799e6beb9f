//! The schedule of the leader's open effects: limits, retries and deadlines. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use conflux_core::text::one_line;
use conflux_core::{EffectOutcome, Random, RoomName, RoomScope};
use serde_json::Value;
use tokio::time::Instant;

use crate::node::effect_call::{EffectCall, EffectMetrics, ROOM_EFFECT, Runner};
use crate::node::effect_error::EffectError;
use crate::node::effects::turns::{AttemptSlot, EffectTurns, Occupancy, Ticket};

/// The pause after the first failed attempt. It doubles each time, up to `PAUSE_MAX`, and is shortened at random by up
/// to a half.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// An effect whose room is about to be held is looked at again after this time.
const SUSPENDED_PAUSE: Duration = Duration::from_millis(250);

/// An attempt in progress.
pub(super) struct StartedAttempt {
    ticket: Ticket,
    pub(super) kind: Arc<str>,
    pub(super) room: Option<RoomName>,
    place: AttemptSlot,
    pub(super) at: Instant,
}

/// An effect whose outcome is ready to be recorded.
pub(crate) struct Finished {
    pub(crate) ticket: Ticket,
    pub(crate) room: Option<RoomName>,
    pub(crate) id: Arc<str>,
    pub(crate) outcome: EffectOutcome,
}

/// The number of attempts of each open effect, and why it is stuck, by room and id.
pub(crate) type EffectAttempts = BTreeMap<(Option<RoomName>, Arc<str>), (u32, Option<String>)>;

/// An open effect in the queue.
struct QueuedEffect {
    call: EffectCall,
    opened: Instant,
    until: Option<Instant>,
    /// The time of the next attempt, or of the one in progress.
    due: Instant,
    /// The error of the last attempt, or the reason why the effect is blocked.
    last_error: Option<String>,
    /// A blocked effect counts as open and stuck, and gets no attempts.
    is_blocked: bool,
    /// Whether an attempt is in progress.
    is_running: bool,
}

/// The runner and the open effects of one kind.
#[derive(Default)]
struct KindQueue {
    runner: Option<Runner>,
    open: BTreeSet<Ticket>,
    blocked: BTreeSet<Ticket>,
    /// The effects whose next attempt is not due yet.
    backing_off: BTreeSet<(Instant, Ticket)>,
    turns: EffectTurns,
    running: Occupancy,
    /// The receiver has asked for no attempts before this time.
    paused_until: Option<Instant>,
    failures_in_a_row: usize,
    /// While the receiver is down: the end of the current round, and the attempts that began in it. The receiver gets one
    /// round of attempts a second, however many effects wait for it.
    round: Option<(Instant, Occupancy)>,
    /// `open`, `running` and `oldest` are computed on request, and `problem` holds the last error.
    metrics: EffectMetrics,
}

/// The open effects that this node runs.
#[derive(Default)]
pub(super) struct EffectQueue {
    /// The maximum number of attempts in progress for each kind.
    pub(super) running_max: usize,
    /// The generation of a restored or recovered cluster whose effects were not released.
    pub(super) held: Option<u64>,
    pub(super) finished: Vec<Finished>,
    /// The rooms that are about to be held. No attempt begins in them while the scope has another owner.
    pub(super) suspended: Vec<Weak<RoomScope>>,
    /// The rooms of the effects that have finished, and are still open in the state.
    unrecorded: BTreeMap<Ticket, Option<RoomName>>,
    kinds: BTreeMap<Arc<str>, KindQueue>,
    entries: BTreeMap<Ticket, QueuedEffect>,
    deadlines: BTreeSet<(Instant, Ticket)>,
    last_ticket: Ticket,
    /// Whether an effect was removed during its attempt.
    has_orphans: bool,
}

/// Returns whether effects of a kind wait for their release. Calls between rooms never leave the cluster.
fn is_held(held: Option<u64>, kind: &str) -> bool {
    held.is_some() && kind != ROOM_EFFECT
}

fn includes(scope: &RoomScope, room: Option<&RoomName>) -> bool {
    room.is_some_and(|room| scope.contains(room))
}

impl EffectQueue {
    /// Returns whether an attempt in `scope` is in progress, or has an outcome that the state lacks.
    pub(super) fn is_sending_in(&self, scope: &RoomScope) -> bool {
        let running = self.entries.values().filter(|entry| entry.is_running).map(|entry| &entry.call.room);
        running.chain(self.unrecorded.values()).any(|room| includes(scope, room.as_ref()))
    }

    pub(super) fn register(&mut self, kind: &str, runner: Runner) {
        self.kinds.entry(kind.into()).or_default().runner = Some(runner);
    }

    pub(super) fn add(&mut self, call: EffectCall, until: Option<Instant>, now: Instant) -> Ticket {
        let (ticket, kind) = self.open(&call.kind);
        kind.turns.open(&call.room, ticket);
        self.deadlines.extend(until.filter(|_| !is_held(self.held, &call.kind)).map(|until| (until, ticket)));
        self.entries.insert(
            ticket,
            QueuedEffect { call, opened: now, until, due: now, last_error: None, is_blocked: false, is_running: false },
        );
        ticket
    }

    /// Adds an effect that ends with an error, without an attempt.
    pub(super) fn add_ended(&mut self, call: EffectCall, error: &str, now: Instant) -> Ticket {
        let ticket = self.add(call, None, now);
        self.finish(ticket, EffectOutcome::Error(error.into()));
        ticket
    }

    /// Adds an effect that cannot proceed, so that the metrics and the status show it. It replaces the `known` one.
    pub(super) fn block(&mut self, known: Option<Ticket>, call: EffectCall, why: String, now: Instant) -> Ticket {
        if let Some(ticket) = known {
            // Keep the entry, and with it the effect's age.
            if let Some(entry) = self.entries.get_mut(&ticket).filter(|entry| entry.call.kind == call.kind) {
                entry.last_error = Some(why);
                return ticket;
            }
            self.remove(ticket);
        }
        let (ticket, kind) = self.open(&call.kind);
        kind.blocked.insert(ticket);
        kind.metrics.stuck += 1;
        let entry = QueuedEffect {
            call,
            opened: now,
            until: None,
            due: now,
            last_error: Some(why),
            is_blocked: true,
            is_running: false,
        };
        self.entries.insert(ticket, entry);
        ticket
    }

    fn open(&mut self, kind: &Arc<str>) -> (Ticket, &mut KindQueue) {
        self.last_ticket += 1;
        let kind = self.kinds.entry(kind.clone()).or_default();
        kind.open.insert(self.last_ticket);
        (self.last_ticket, kind)
    }

    /// Removes an effect. An attempt in progress becomes an *orphan*, which the runner aborts.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<EffectCall> {
        self.unrecorded.remove(&ticket);
        let QueuedEffect { call, until, due, last_error, is_blocked, is_running, .. } = self.entries.remove(&ticket)?;
        self.has_orphans |= is_running;
        if let Some(until) = until {
            self.deadlines.remove(&(until, ticket));
        }
        let kind = self.kinds.get_mut(&call.kind)?;
        kind.open.remove(&ticket);
        if is_blocked {
            kind.blocked.remove(&ticket);
        } else {
            kind.backing_off.remove(&(due, ticket));
            kind.turns.close(&call.room, ticket, due);
        }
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
        self.unrecorded.clear();
    }

    fn finish(&mut self, ticket: Ticket, outcome: EffectOutcome) {
        let Some(EffectCall { id, room, kind, .. }) = self.remove(ticket) else { return };
        if let (EffectOutcome::Error(_), Some(kind)) = (&outcome, self.kinds.get_mut(&kind)) {
            kind.metrics.given_up += 1;
        }
        self.unrecorded.insert(ticket, room.clone());
        self.finished.push(Finished { ticket, room, id, outcome });
    }

    /// Gives up on the effects whose time is over, and passes the attempts that may begin to `begin`. Returns when this
    /// must be called again, unless an attempt ends earlier.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        mut begin: impl FnMut(StartedAttempt, EffectCall, &Runner),
    ) -> Option<Instant> {
        while let Some(&(_, ticket)) = self.deadlines.first().filter(|(until, _)| *until <= now) {
            let QueuedEffect { call, last_error, .. } = &self.entries[&ticket];
            let last = last_error.as_ref().map(|error| call.last_failure(error));
            self.finish(ticket, EffectOutcome::Error(format!("no result in time{}", last.unwrap_or_default())));
        }
        self.suspended.retain(|scope| scope.strong_count() > 0);
        let suspended = Vec::from_iter(self.suspended.iter().filter_map(Weak::upgrade));
        let mut again = self.deadlines.first().map(|(until, _)| *until);
        for (_, kind) in self.kinds.iter_mut().filter(|(name, _)| !is_held(self.held, name)) {
            let Some(runner) = &kind.runner else { continue };
            while let Some((due, ticket)) = kind.backing_off.first().copied().filter(|(due, _)| *due <= now) {
                kind.backing_off.pop_first();
                kind.turns.retry(&self.entries[&ticket].call.room, ticket, due);
            }
            kind.paused_until.take_if(|until| *until <= now);
            if let Some(round) = kind.round.as_mut().filter(|(end, _)| *end <= now) {
                *round = (now + PAUSE_MIN, Occupancy::default());
            }
            while kind.paused_until.is_none() {
                let taken = kind.round.map_or(kind.running, |(_, begun)| begun.max(kind.running));
                let Some((ticket, place)) = kind.turns.begin(taken, self.running_max) else { break };
                let QueuedEffect { call, is_running, due, .. } =
                    self.entries.get_mut(&ticket).expect("a due effect is open");
                if suspended.iter().any(|scope| includes(scope, call.room.as_ref())) {
                    kind.turns.end(&call.room, place, Duration::ZERO, false);
                    *due = now + SUSPENDED_PAUSE;
                    kind.backing_off.insert((*due, ticket));
                    continue;
                }
                kind.running.add(place);
                if let Some((_, begun)) = &mut kind.round {
                    begun.add(place);
                }
                *is_running = true;
                call.attempt += 1;
                let begun = StartedAttempt { ticket, kind: call.kind.clone(), room: call.room.clone(), place, at: now };
                begin(begun, call.clone(), runner);
            }
            let throttled = kind.paused_until.or(kind.round.map(|(end, _)| end)).filter(|_| kind.turns.has_due());
            again = [again, throttled, kind.backing_off.first().map(|(due, _)| *due)].into_iter().flatten().min();
        }
        again
    }

    /// Records the end of an attempt.
    pub(super) fn end(&mut self, begun: StartedAttempt, mut result: Result<Value, EffectError>, now: Instant) {
        self.release(&begun, result.as_ref().is_err_and(|error| !error.is_permanent), now);
        let StartedAttempt { ticket, kind, room, .. } = begun;
        if let Some(QueuedEffect { call, is_running, .. }) = self.entries.get_mut(&ticket) {
            *is_running = false;
            if let Some(counted) = &call.counted {
                result =
                    result.map_err(|error| counted.error_of(call.attempt, &call.last_failure(&error.message), error));
            }
        }
        let kind = self.kinds.get_mut(&kind).expect("a kind with a runner is never removed");
        let error = match result {
            Ok(value) => {
                kind.metrics.succeeded += 1;
                kind.failures_in_a_row = 0;
                kind.round = None;
                return self.finish(ticket, EffectOutcome::Result(value));
            }
            Err(error) => error,
        };
        kind.metrics.failed += 1;
        if error.is_permanent {
            return self.finish(ticket, EffectOutcome::Error(error.message));
        }
        kind.failures_in_a_row += 1;
        if kind.failures_in_a_row >= self.running_max {
            // The attempts that have just failed count as the first round.
            let shared = Occupancy::limit(self.running_max, room.is_some()).shared;
            kind.round.get_or_insert((now + PAUSE_MIN, Occupancy { all: shared, shared }));
        }
        kind.paused_until = kind.paused_until.max(error.retry_after.map(|pause| now + pause));
        kind.metrics.problem = Some(one_line(&error.message).into_owned());
        let Some(entry) = self.entries.get_mut(&ticket) else { return };
        kind.metrics.stuck += usize::from(entry.last_error.replace(error.message).is_none());
        let longest = (PAUSE_MIN * (1 << (entry.call.attempt - 1).min(16))).min(PAUSE_MAX);
        let jitter = Random::new(ticket << 16 ^ u64::from(entry.call.attempt)).below(1000);
        entry.due = now + longest - longest * jitter as u32 / 2000;
        kind.backing_off.insert((entry.due, ticket));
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
    pub(super) fn progress(&self, rooms: &[Option<RoomName>]) -> EffectAttempts {
        let progress = |QueuedEffect { call, last_error, is_blocked, .. }: &QueuedEffect| {
            let problem = self.obstacle(&call.kind).filter(|_| !is_blocked).or_else(|| last_error.clone());
            ((call.room.clone(), call.id.clone()), (call.attempt, problem))
        };
        self.entries.values().filter(|entry| rooms.binary_search(&entry.call.room).is_ok()).map(progress).collect()
    }

    /// Frees the place of an attempt that has ended or was aborted.
    pub(super) fn release(&mut self, begun: &StartedAttempt, has_failed: bool, now: Instant) {
        let kind = self.kinds.get_mut(&begun.kind).expect("a kind with a runner is never removed");
        kind.running.remove(begun.place);
        kind.turns.end(&begun.room, begun.place, now - begun.at, has_failed);
    }

    /// Returns whether an effect was removed during its attempt since the last call.
    pub(super) fn take_has_orphans(&mut self) -> bool {
        std::mem::take(&mut self.has_orphans)
    }

    /// Returns the error of the attempt before this one.
    pub(super) fn last_error(&self, begun: &StartedAttempt) -> Option<&str> {
        self.entries.get(&begun.ticket)?.last_error.as_deref()
    }

    /// Returns whether the effect of an attempt is still open.
    pub(super) fn awaits(&self, begun: &StartedAttempt) -> bool {
        self.entries.contains_key(&begun.ticket)
    }

    /// Returns the number of attempts that wait for the application, unless the node itself has work on any effect.
    pub(super) fn running_elsewhere(&self, now: Instant) -> Option<usize> {
        let (rooms, others): (Vec<_>, Vec<_>) = self.metrics(now).into_iter().partition(|it| it.kind == ROOM_EFFECT);
        let is_idle = self.finished.is_empty() && rooms.iter().all(|it| it.running == 0);
        is_idle.then(|| others.iter().map(|it| it.running).sum())
    }

    pub(super) fn metrics(&self, now: Instant) -> Vec<EffectMetrics> {
        let metrics = |(name, kind): (&Arc<str>, &KindQueue)| {
            let obstacle = self.obstacle(name).filter(|_| kind.open.len() > kind.blocked.len());
            let lacks_receiver = obstacle.is_some() && !is_held(self.held, name);
            let blocked = || self.entries[kind.blocked.first()?].last_error.clone();
            let stuck = if obstacle.is_some() { kind.open.len() } else { kind.metrics.stuck };
            let failure = || Some(format!("the last attempt failed: {}", kind.metrics.problem.as_ref()?));
            EffectMetrics {
                kind: name.to_string(),
                open: kind.open.len(),
                running: kind.running.all,
                stuck,
                oldest: kind.open.first().map_or(Duration::ZERO, |ticket| now - self.entries[ticket].opened),
                problem: obstacle.or_else(blocked).or_else(failure).filter(|_| stuck > 0),
                lacks_receiver,
                ..kind.metrics
            }
        };
        self.kinds.iter().map(metrics).collect()
    }
}

#[cfg(test)]
mod tests;
