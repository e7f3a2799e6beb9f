//! The leader's record of one room's open effects. It follows the state by changes, if the container can list those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::mutation::UNTIL_OF_REPEAT_MS;
use conflux_core::text::one_line;
use conflux_core::{Bookmark, Effect, EffectOutcome, Failure, InvalidEffect, Listing, RoomName, panics};
use tokio::time::Instant;

use crate::node::counted_attempts::CountedAttempts;
use crate::node::effect_call::EffectCall;
use crate::node::effects::{EffectRunner, Ticket, UNKNOWN_KIND};
use crate::node::propose::timer_budget::{Try, next_pause, no_effect};

/// With this many open effects, the work for one listing can delay heartbeats.
const BACKLOG: usize = 4096;

/// The longest backoff of a call that records an outcome. An upgrade ends it.
const OUTCOME_PAUSE_MAX: Duration = Duration::from_secs(3600);

/// How far the leader is with an open effect.
enum EffectStage {
    /// The effect waits for the commit of the state that lists it.
    Uncommitted,
    Running(Ticket),
    /// The outcome may be recorded `at` that time. `pause` is the last backoff.
    Finished {
        ticket: Ticket,
        outcome: EffectOutcome,
        at: Instant,
        pause: Option<Duration>,
    },
}

struct OpenEffect<M> {
    /// `None` if the effect is invalid.
    valid: Option<(Effect<M>, EffectStage)>,
    /// The runner's entry that reports the effect as stuck, because it is invalid or its outcome cannot be recorded.
    stuck: Option<Ticket>,
    /// The value of `OpenEffects::pass` when the effect was last listed.
    pass: u64,
}

/// An effect as it was first listed.
pub(super) struct NewEffect {
    pub(super) call: EffectCall,
    /// The elapsed time of the cluster at which its attempts end.
    until: Option<Duration>,
}

pub(super) struct OpenEffects<M> {
    runner: Arc<EffectRunner>,
    room: Option<RoomName>,
    open: BTreeMap<Arc<str>, OpenEffect<M>>,
    /// The finished effects, by the time at which their outcome may be recorded.
    outcomes: BTreeSet<(Instant, Arc<str>)>,
    /// The calls that should have closed an effect since the last complete listing.
    tried: Vec<(Arc<str>, Try)>,
    /// Counts the listings that start from the beginning. One may arrive in parts.
    pass: u64,
    /// Whether effects of an earlier pass may remain. They are closed once the last part has arrived.
    has_unlisted: bool,
    pub(super) bookmark: Option<Bookmark>,
    /// Whether the container has further parts to list.
    pub(super) has_more: bool,
    /// The runner's entry that reports a failure of the container's `effects`.
    failure: Option<Ticket>,
}

impl<M: Send + 'static> OpenEffects<M> {
    pub(super) fn new(runner: Arc<EffectRunner>, room: Option<RoomName>) -> Self {
        OpenEffects {
            runner,
            room,
            open: BTreeMap::new(),
            outcomes: BTreeSet::new(),
            tried: Vec::new(),
            pass: 0,
            has_unlisted: false,
            bookmark: None,
            has_more: false,
            failure: None,
        }
    }

    /// Returns whether the state is known to have no open effects.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && !self.has_more && self.failure.is_none()
    }

    pub(super) fn is_backlog(&self) -> bool {
        self.has_more || self.open.len() > BACKLOG
    }

    /// Starts on a new fork, which may lack the effects that were not committed.
    pub(super) fn restart(&mut self) {
        self.bookmark = None;
        self.open.retain(|_, open| !matches!(open.valid, Some((_, EffectStage::Uncommitted))));
    }

    fn call(&self, id: &Arc<str>, kind: &Arc<str>, arguments: &str) -> EffectCall {
        EffectCall {
            id: id.clone(),
            kind: kind.clone(),
            room: self.room.clone(),
            arguments: arguments.into(),
            attempt: 0,
            deadline: None,
            time_ms: None,
            publisher: None,
            counted: None,
        }
    }

    /// Has the runner report an effect as stuck, and returns the ticket of that report. `known` is the ticket of an earlier one.
    fn report(&self, known: Option<Ticket>, id: &Arc<str>, kind: Option<Arc<str>>, why: &str) -> Ticket {
        let why = match &self.room {
            Some(room) => format!("room {room:?}: {why}"),
            None => why.to_owned(),
        };
        let kind = kind.unwrap_or_else(|| UNKNOWN_KIND.into());
        self.runner.block(known, self.call(id, &kind, ""), one_line(&why).into_owned())
    }

    /// Forgets an effect, and aborts its attempt.
    fn close(&mut self, id: &Arc<str>) {
        let is_running = |open: &OpenEffect<M>| matches!(open.valid, Some((_, EffectStage::Running(_))));
        if bugs::is(Bug::ClosedEffectRecorded) && self.open.get(id).is_some_and(is_running) {
            return;
        }
        let Some(OpenEffect { valid, stuck, .. }) = self.open.remove(id) else { return };
        if let Some(ticket) = stuck {
            self.runner.cancel(ticket);
        }
        match valid {
            Some((_, EffectStage::Running(ticket))) => self.runner.cancel(ticket),
            Some((_, EffectStage::Finished { ticket, at, .. })) => {
                self.runner.cancel(ticket);
                self.outcomes.remove(&(at, id.clone()));
            }
            _ => {}
        }
    }

    /// Takes in a listing, and returns the effects that wait for a commit. After a failure, the known effects continue.
    pub(super) fn update(
        &mut self,
        effects: Result<Vec<Effect<M>>, Failure>,
        listing: Listing,
        now: Instant,
    ) -> Vec<NewEffect> {
        let Listing { invalid, closed, is_changes, has_more, bookmark, .. } = listing;
        let effects = match effects {
            Ok(effects) => effects,
            Err(failure) => {
                self.failure = Some(self.report(self.failure, &"".into(), None, &failure.to_string()));
                self.has_more = false;
                self.retry_outcomes(now);
                return Vec::new();
            }
        };
        if let Some(ticket) = self.failure.take() {
            self.runner.cancel(ticket);
        }
        self.bookmark = bookmark;
        self.has_more = has_more;
        // A whole listing does not name the closed effects. They are those that its pass has not marked by the last part.
        if !is_changes {
            self.pass += 1;
            self.has_unlisted = true;
        }
        for id in &closed {
            self.close(id);
        }
        let new = effects.into_iter().filter_map(|effect| self.set(effect, is_changes)).collect();
        for InvalidEffect { id, kind, failure } in invalid {
            // The report is taken out before the effect is closed, so that the runner keeps its entry.
            let known = self.open.get_mut(&id).and_then(|open| open.stuck.take());
            self.close(&id);
            let stuck = Some(self.report(known, &id, kind, &failure.to_string()));
            self.open.insert(id, OpenEffect { valid: None, stuck, pass: self.pass });
        }
        if !has_more {
            self.close_unlisted();
            // Only a complete listing shows whether the call for an outcome has closed its effect.
            self.retry_outcomes(now);
        }
        new
    }

    /// Closes the effects that the last whole listing has not named.
    fn close_unlisted(&mut self) {
        if !self.has_unlisted {
            return;
        }
        self.has_unlisted = false;
        let unlisted = self.open.iter().filter(|(_, open)| open.pass != self.pass);
        for id in Vec::from_iter(unlisted.map(|(id, _)| id.clone())) {
            self.close(&id);
        }
    }

    /// Adds or replaces an effect. One that has changed starts again, unless it has its outcome.
    fn set(&mut self, effect: Effect<M>, is_change: bool) -> Option<NewEffect> {
        match self.open.get_mut(&effect.id) {
            // The first of two effects with one id counts.
            Some(open) if open.pass == self.pass && !is_change => return None,
            Some(OpenEffect { valid: Some((old, stage)), pass, .. })
                if (&old.kind, &old.arguments, old.until) == (&effect.kind, &effect.arguments, effect.until)
                    || matches!(stage, EffectStage::Finished { .. }) =>
            {
                *old = effect;
                *pass = self.pass;
                return None;
            }
            Some(_) => self.close(&effect.id),
            None => {}
        }
        let mut call = self.call(&effect.id, &effect.kind, &effect.arguments);
        if let Some(count) = &effect.count {
            call.attempt = count.last;
            call.counted =
                Some(Arc::new(CountedAttempts::new(count, self.room.clone(), self.runner.performer.clone())));
        }
        let new = NewEffect { call, until: effect.until };
        let open = OpenEffect { valid: Some((effect, EffectStage::Uncommitted)), stuck: None, pass: self.pass };
        self.open.insert(new.call.id.clone(), open);
        Some(new)
    }

    /// Backs off the outcomes whose call has left the effect open.
    fn retry_outcomes(&mut self, now: Instant) {
        for (id, tried) in std::mem::take(&mut self.tried) {
            let Some(OpenEffect { valid, stuck, .. }) = self.open.get_mut(&id) else { continue };
            let Some((effect, EffectStage::Finished { at, pause, .. })) = valid else { continue };
            self.outcomes.remove(&(*at, id.clone()));
            let backoff = next_pause(*pause, OUTCOME_PAUSE_MAX);
            *pause = Some(backoff);
            *at = now + backoff;
            self.outcomes.insert((*at, id.clone()));
            let known = *stuck;
            let kind = effect.kind.clone();
            let ticket = self.report(known, &id, Some(kind), &no_effect(tried, "effects"));
            self.open.entry(id).and_modify(|open| open.stuck = Some(ticket));
        }
    }

    /// Makes the outcomes that back off due at once.
    pub(super) fn forget_backoffs(&mut self, now: Instant) {
        for (_, id) in std::mem::take(&mut self.outcomes) {
            let open = self.open.get_mut(&id).and_then(|open| open.valid.as_mut());
            if let Some((_, EffectStage::Finished { at, pause, .. })) = open {
                *at = now.min(*at);
                *pause = None;
                self.outcomes.insert((*at, id));
            }
        }
    }

    /// Runs an effect whose listing is committed. If it has changed since then, it waits for a later commit.
    pub(super) fn start(&mut self, new: NewEffect, elapsed: Duration) {
        let NewEffect { call, until } = new;
        if let Some(OpenEffect { valid: Some((effect, stage @ EffectStage::Uncommitted)), .. }) =
            self.open.get_mut(&call.id)
            && (&effect.kind, &*effect.arguments, effect.until) == (&call.kind, &*call.arguments, until)
        {
            let ticket = if until == Some(Duration::from_secs_f64(UNTIL_OF_REPEAT_MS / 1000.0)) {
                self.runner.add_repeated(call)
            } else {
                self.runner.add(call, until.map(|until| until.saturating_sub(elapsed)))
            };
            *stage = EffectStage::Running(ticket);
        }
    }

    /// Takes in an outcome from the runner. Returns `false` if the effect was closed or changed meanwhile.
    pub(super) fn finish(&mut self, ticket: Ticket, id: Arc<str>, outcome: EffectOutcome, now: Instant) -> bool {
        let Some(OpenEffect { valid: Some((_, stage)), .. }) = self.open.get_mut(&id) else { return false };
        let is_running = matches!(stage, EffectStage::Running(running) if *running == ticket);
        if is_running {
            *stage = EffectStage::Finished { ticket, outcome, at: now, pause: None };
            self.outcomes.insert((now, id));
        }
        is_running
    }

    /// Returns when the next outcome may be recorded.
    pub(super) fn next_outcome(&self) -> Option<Instant> {
        self.outcomes.first().map(|(at, _)| *at)
    }

    /// Builds the calls that record the outcomes that are due, each with its effect's id.
    pub(super) fn due_outcomes(&self, now: Instant) -> impl Iterator<Item = (Arc<str>, Result<M, Failure>)> {
        self.outcomes.iter().take_while(move |(at, _)| *at <= now).filter_map(|(_, id)| {
            let (effect, EffectStage::Finished { outcome, .. }) = self.open.get(id)?.valid.as_ref()? else {
                return None;
            };
            Some((id.clone(), panics::caught("building the call", || (effect.method)(outcome.clone()))))
        })
    }

    /// Records that the call for an outcome was decided. The next listing shows whether it has closed the effect.
    pub(super) fn record_try(&mut self, id: Arc<str>, tried: Try) {
        if let Some(OpenEffect { valid: Some((_, EffectStage::Finished { at, .. })), .. }) = self.open.get(&id) {
            self.outcomes.remove(&(*at, id.clone()));
            self.tried.push((id, tried));
        }
    }
}
