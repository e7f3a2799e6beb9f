//! The development check, which detects nondeterminism: it reruns a batch in a fresh JavaScript heap, from the same
//! state, and compares the results.
//!
//! A difference means that the result depends on more than the state and the action: a module variable, an object
//! shared between states, or an ordering that is not part of the state. Another node, or this one after a restart,
//! would compute a different result.
//!
//! The fresh heap first runs some of the batch's calls in reverse and discards the results. Otherwise both heaps
//! would agree on a node's first batch, because a hidden counter would have the same value in both.
//!
//! # Effect of a difference
//! On the leader, the call fails before anything is proposed, and the difference is reported. The other calls are
//! decided as usual. A node that applies actions only reports it: failing would stop this node but not another one
//! that checked a different batch. A node therefore applies the same with and without the check.
//!
//! A violated invariant is reported with the action that broke it.
//!
//! # Cost
//! The first calls are all checked. After that, the first calls of as many batches are checked as fit into a
//! fraction of the elapsed time: a quarter when deciding, a sixteenth when applying. Running a batch of a thousand
//! calls three times would block the node for longer than its peers wait for a leader. After the first finding
//! every call is checked, because the script can no longer be trusted.
//!
//! The check stays within the batch's time limit. Code that was stopped by a limit is not rerun.

#![expect(clippy::disallowed_methods, reason = "the check says how long it took, and has a part of real time")]

pub(crate) mod budget;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use conflux_core::difference::{Difference, paths_that_differ};
use conflux_core::json_patch::Diff;
use conflux_core::laps;
use conflux_core::{BatchContext, Call, Decision, Failure, Index, Payload, Reduction, RoomName};

use crate::base::call::{Action, Method};
use crate::base::finding::{Finding, Report};
use crate::base::json;
use crate::base::options::Options;
use crate::check::budget::Allowance;
use crate::runtime::batch::{BatchPosition, ScriptDecision};
use crate::runtime::exports::{Cut, ScriptKind};
use crate::runtime::host::HeapPurpose;
use crate::runtime::shared_heap::{CallTimeLimits, SharedHeap};
use crate::source::Sources;
use crate::tree::Tree;

/// Number of calls that are checked together. Until the first problem is found, also the maximum checked per batch.
const PART: usize = 64;

/// Number of calls that a fresh heap runs and discards before a comparison, so that any hidden state in it differs from
/// the node's. They are taken in reverse from the end of the batch.
const PRIMING: usize = 8;

/// Multiplies the memory and stack limits of the heap that reruns calls, so that it does not hit a limit that the
/// node's own heap narrowly avoided.
const SLACK: usize = 2;

/// Maximum number of reports kept until they are collected.
const REPORTS_MAX: usize = 100;

/// The development check of one script: its time budgets, and the problems that it has found.
pub(crate) struct DevelopmentCheck {
    sources: Arc<Sources>,
    /// Options for the JavaScript heaps in which calls are rerun.
    options: Options,
    deciding: Allowance,
    applying: Allowance,
    /// Set once a problem was found. From then on, every batch is checked regardless of the time budget.
    suspects: AtomicBool,
    reports: Mutex<VecDeque<Report>>,
    /// The invariant's current violation message in each room, kept so that it is reported only once.
    broken: Mutex<BTreeMap<Option<RoomName>, String>>,
    /// Set once the script's invariant has exceeded a resource limit. It is then no longer run.
    is_invariant_off: AtomicBool,
}

impl DevelopmentCheck {
    pub(crate) fn new(sources: Arc<Sources>, options: &Options) -> DevelopmentCheck {
        let options = Options {
            memory_bytes: options.memory_bytes.saturating_mul(SLACK),
            stack_bytes: options.stack_bytes.saturating_mul(SLACK),
            ..options.clone()
        };
        DevelopmentCheck {
            sources,
            options,
            deciding: Allowance::one_in(4),
            applying: Allowance::one_in(16),
            suspects: AtomicBool::new(false),
            reports: Mutex::default(),
            broken: Mutex::default(),
            is_invariant_off: AtomicBool::new(false),
        }
    }

    pub(crate) fn reports(&self) -> Vec<Report> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner).drain(..).collect()
    }

    /// Runs the methods of at least one call and, if a check is due, reruns them in a fresh JavaScript heap. A call
    /// whose results differ fails and leaves the state unchanged. Stops early when the batch's time is used up.
    /// Only the first run is reported as laps, so that callers do not pay for the check.
    pub(crate) fn decide(
        &self,
        engine: &SharedHeap,
        state: &mut Tree,
        batch: &BatchContext,
        calls: &[Call<Method>],
    ) -> Vec<ScriptDecision> {
        let clock = BatchClock { started: Instant::now(), pace: CallTimeLimits::of(&self.options) };
        let mut is_due = self.deciding.permits(calls.len().min(PART));
        let mut decisions = Vec::with_capacity(calls.len());
        let mut place = batch.base;
        while decisions.len() < calls.len() && (decisions.is_empty() || !clock.left_together().is_zero()) {
            let rest = &calls[decisions.len()..];
            let at = BatchPosition { base: place, first: decisions.len() };
            let is_checked = std::mem::take(&mut is_due) || self.suspects();
            let part = if is_checked { &rest[..rest.len().min(PART)] } else { rest };
            let decided = match is_checked {
                true => self.decide_part(engine, state, batch, at, part, &clock),
                false => engine.decide(state, batch, at, part, clock.pace()).decisions,
            };
            place = place.plus(actions_in(&decided));
            let is_late = decided.len() < part.len();
            decisions.extend(decided);
            if is_late {
                break;
            }
        }
        decisions
    }

    fn decide_part(
        &self,
        engine: &SharedHeap,
        state: &mut Tree,
        batch: &BatchContext,
        start: BatchPosition,
        calls: &[Call<Method>],
        clock: &BatchClock,
    ) -> Vec<ScriptDecision> {
        let before = std::mem::take(state);
        let mut done: Vec<CheckedCall> = Vec::with_capacity(calls.len());
        let mut spent = Duration::ZERO;
        while done.len() < calls.len() && (done.is_empty() || !clock.left().is_zero()) {
            let state = last_of(&done, &before);
            let at = BatchPosition { base: start.base.plus(actions_of(&done)), first: start.first + done.len() };
            let rest = &calls[done.len()..];
            let started = Instant::now();
            let (mut steps, is_cut) = steps(engine, state, batch, at, rest, clock.pace());
            let took = started.elapsed();
            let started = Instant::now();
            // Near a limit, two runs may differ. After a call has failed the check, the node's heap is already one
            // call ahead of a fresh one, so priming is not needed.
            let divergence = match !is_cut && clock.left() >= took * 2 {
                true => laps::exclude(|| {
                    self.compare(state, batch, at, &rest[..steps.len()], &steps, done.is_empty(), clock)
                }),
                false => self.give_up(),
            };
            spent += started.elapsed();
            let Some(RunDivergence { nth, is_state, differences }) = divergence else {
                done.append(&mut steps);
                break;
            };
            steps.truncate(nth);
            let after = last_of(&steps, state).clone();
            let method = &rest[nth].method;
            let kind = engine.script.kind(method.room());
            let place = if is_state { &kind.reducer_place } else { kind.place_of(method.name()) };
            let message = self.report(place, format!("the call {method:?}"), Finding::Differs(differences));
            let at = place.clone().or_else(|| Some(self.sources.entry().to_owned()));
            done.append(&mut steps);
            done.push(CheckedCall { decision: Decision::Failed(Failure { message, at }), after });
        }
        let started = Instant::now();
        laps::exclude(|| match engine.script.has_rooms {
            true => {
                for room in changed_rooms(&done) {
                    self.check_invariant(engine, Some(room), &before, start.base, &done);
                }
            }
            false => self.check_invariant(engine, None, &before, start.base, &done),
        });
        self.deciding.spend(spent + started.elapsed());
        *state = last_of(&done, &before).clone();
        done.into_iter().map(|step| step.decision).collect()
    }

    /// Reruns the calls in a fresh heap, and finds the first one whose result differs from the node's.
    #[expect(clippy::too_many_arguments, reason = "all that a batch is run on, and what came of it")]
    fn compare(
        &self,
        before: &Tree,
        batch: &BatchContext,
        at: BatchPosition,
        calls: &[Call<Method>],
        done: &[CheckedCall],
        is_primed: bool,
        clock: &BatchClock,
    ) -> Option<RunDivergence> {
        let fresh = self.fresh()?;
        if is_primed {
            let backwards: Vec<_> = calls.iter().rev().take(PRIMING).cloned().collect();
            // A stopped call may leave a package half initialized.
            if fresh.decide(&mut before.clone(), batch, at, &backwards, clock.whole()).cut {
                return self.give_up();
            }
        }
        let (again, is_cut) = steps(&fresh, before, batch, at, calls, clock.whole());
        if is_cut { self.give_up() } else { find_divergence(done, &again) }
    }

    /// Checks the invariant on the final state of a room. If it is violated, looks for the first action that broke it.
    fn check_invariant(
        &self,
        engine: &SharedHeap,
        room: Option<&RoomName>,
        before: &Tree,
        base: Index,
        done: &[CheckedCall],
    ) {
        let script = &engine.script;
        let kind = engine.script.kind(room);
        let last = script.state_of(last_of(done, before), room);
        let Some(mut message) = self.news(engine, kind, room, last) else { return };
        let of_room = room.map(|room| format!(" of the room {room:?}")).unwrap_or_default();
        let mut what = format!("the state{of_room} at {}", base.plus(actions_of(done)));
        if !self.is_invariant_off() && self.ask(engine, kind, script.state_of(before, room)).is_none() {
            let mut index = base;
            for step in done {
                let Decision::Action(action) = &step.decision else { continue };
                index = index.next();
                if action.in_each_room().iter().any(|part| part.room() == room)
                    && let Some(first) = self.ask(engine, kind, script.state_of(&step.after, room))
                {
                    what = format!("the action {action:?} at {index}");
                    message = first;
                    break;
                }
            }
        }
        if !self.is_invariant_off() && self.fresh().is_some_and(|fresh| fresh.holds(kind, last).is_ok()) {
            message += "; but in a second heap that state holds: the invariant looks at more than the state";
        }
        self.report(&kind.invariant_place, what, Finding::Broken(message));
    }

    pub(crate) fn check_initial(&self, engine: &SharedHeap) {
        for kind in &engine.script.kinds {
            if let Some(message) = self.news(engine, kind, None, &kind.initial) {
                self.report(&kind.invariant_place, "the initial state".into(), Finding::Broken(message));
            }
        }
    }

    /// Checks the invariant on `state` and returns a new violation's message. Returns `None` if the invariant holds, is
    /// disabled, or gave the same message last time.
    fn news(&self, engine: &SharedHeap, kind: &ScriptKind, room: Option<&RoomName>, state: &Tree) -> Option<String> {
        if self.is_invariant_off() {
            return None;
        }
        let message = self.ask(engine, kind, state);
        let mut broken = self.broken.lock().unwrap_or_else(PoisonError::into_inner);
        let before = match &message {
            Some(message) => broken.insert(room.cloned(), message.clone()),
            None => broken.remove(&room.cloned()),
        };
        message.filter(|message| before.as_ref() != Some(message))
    }

    fn ask(&self, engine: &SharedHeap, kind: &ScriptKind, state: &Tree) -> Option<String> {
        let broken = engine.holds(kind, state).err()?;
        self.is_invariant_off.fetch_or(broken.is_cut, Ordering::Relaxed);
        Some(broken.failure.to_string())
    }

    fn is_invariant_off(&self) -> bool {
        self.is_invariant_off.load(Ordering::Relaxed)
    }

    /// Returns how many actions at the start of a batch to check for nondeterminism, or 0 if the time budget is used
    /// up.
    pub(crate) fn part(&self, actions: usize) -> usize {
        let part = actions.min(PART);
        match self.applying.permits(part) || self.suspects() {
            true => part,
            false => 0,
        }
    }

    /// Reapplies, in a fresh JavaScript heap, the actions that led from `before` to `after`. A different result is
    /// reported but changes nothing.
    pub(crate) fn reduce(
        &self,
        engine: &SharedHeap,
        before: &Tree,
        after: &Tree,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
    ) {
        let started = Instant::now();
        let found = self.reduce_again(before, after, batch, actions).unwrap_or_default();
        if !found.is_empty() {
            let shown = |reduction: &Reduction<'_, Action>| format!("{:?} at {}", reduction.action, reduction.index);
            let what = match actions {
                [first, .., last] => format!("the actions from {} to {}", shown(first), shown(last)),
                _ => format!("the action {}", actions.iter().map(shown).collect::<String>()),
            };
            let kind = engine.script.kind(actions.first().and_then(|first| first.action.room()));
            self.report(&kind.reducer_place, what, Finding::Differs(found));
        }
        self.applying.spend(started.elapsed());
    }

    fn reduce_again(
        &self,
        before: &Tree,
        after: &Tree,
        batch: &BatchContext,
        actions: &[Reduction<'_, Action>],
    ) -> Option<Vec<Difference>> {
        let fresh = self.fresh()?;
        let reduce = |actions| {
            let mut state = before.clone();
            fresh.reduce_or_cut(&mut state, batch, actions).map(|()| state)
        };
        for action in actions.iter().rev().take(PRIMING) {
            // Priming: the result is ignored.
            drop(reduce(std::slice::from_ref(action)));
        }
        match reduce(actions) {
            Ok(again) => Some(differing_states(after, &again)),
            Err(Cut::Limit(..)) => self.give_up(),
            Err(Cut::Other(failure)) => Some(vec![Difference {
                path: "outcome".into(),
                left: Some("applied".into()),
                right: Some(format!("failed: {failure}").into()),
            }]),
        }
    }

    /// Loads the script into a new heap.
    fn fresh(&self) -> Option<SharedHeap> {
        let show = |name: &str| name.to_owned();
        match SharedHeap::load(&Arc::new(self.sources.copy()), &self.options, &show, HeapPurpose::Comparison) {
            Ok(engine) => Some(engine),
            Err(error) => {
                tracing::warn!(
                    "{} could not be loaded a second time to check it for nondeterminism: {error}",
                    self.sources.entry()
                );
                None
            }
        }
    }

    /// Logs that a comparison is skipped and returns `None`. Near a resource limit, two runs may differ anyway.
    fn give_up<T>(&self) -> Option<T> {
        tracing::debug!("a batch of {} was not checked: it is near a limit", self.sources.entry());
        None
    }

    fn suspects(&self) -> bool {
        self.suspects.load(Ordering::Relaxed)
    }

    /// Logs a report, keeps it until it is collected, and returns its text.
    fn report(&self, at: &Option<String>, what: String, finding: Finding) -> String {
        let report = Report { file: self.sources.entry().to_owned(), at: at.clone(), what, finding };
        let text = report.to_string();
        self.suspects.store(true, Ordering::Relaxed);
        tracing::error!("{text}");
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        if reports.len() == REPORTS_MAX {
            reports.pop_front();
        }
        reports.push_back(report);
        text
    }
}

/// Tracks the remaining time of a batch.
struct BatchClock {
    started: Instant,
    pace: CallTimeLimits,
}

impl BatchClock {
    fn left_together(&self) -> Duration {
        self.pace.together.saturating_sub(self.started.elapsed())
    }

    /// Returns the batch's remaining time, including the extra time that reruns may use.
    fn left(&self) -> Duration {
        self.pace.alone.saturating_sub(self.started.elapsed())
    }

    /// Returns the time limits for the real run of the calls, as opposed to a rerun for comparison. The first call of a
    /// batch gets its full time.
    fn pace(&self) -> CallTimeLimits {
        CallTimeLimits { together: self.left_together(), alone: self.pace.alone }
    }

    /// Returns the time limits for a rerun: exactly the remaining time.
    fn whole(&self) -> CallTimeLimits {
        CallTimeLimits { together: self.left(), alone: self.left() }
    }
}

/// The result of one call, and the state after it.
struct CheckedCall {
    decision: ScriptDecision,
    after: Tree,
}

/// Runs at least one of the calls, one at a time, and returns each result with the state after it. The flag is set if a
/// resource limit stopped the last call.
fn steps(
    engine: &SharedHeap,
    before: &Tree,
    batch: &BatchContext,
    start: BatchPosition,
    calls: &[Call<Method>],
    pace: CallTimeLimits,
) -> (Vec<CheckedCall>, bool) {
    let started = Instant::now();
    let mut steps: Vec<CheckedCall> = Vec::with_capacity(calls.len());
    for (nth, call) in calls.iter().enumerate() {
        if nth > 0 && started.elapsed() >= pace.together {
            break;
        }
        let mut after = last_of(&steps, before).clone();
        let at = BatchPosition { base: start.base.plus(actions_of(&steps)), first: start.first + nth };
        let mut judged = engine.decide(&mut after, batch, at, std::slice::from_ref(call), pace);
        let Some(decision) = judged.decisions.pop() else { return (steps, true) };
        steps.push(CheckedCall { decision, after });
        if judged.cut {
            return (steps, true);
        }
    }
    (steps, false)
}

/// Returns the state after the last step.
fn last_of<'a>(steps: &'a [CheckedCall], before: &'a Tree) -> &'a Tree {
    steps.last().map_or(before, |step| &step.after)
}

fn changed_rooms(steps: &[CheckedCall]) -> BTreeSet<&RoomName> {
    let parts = steps.iter().flat_map(|step| match &step.decision {
        Decision::Action(action) => action.in_each_room(),
        _ => &[],
    });
    parts.filter_map(Action::room).collect()
}

fn actions_in<'a>(decisions: impl IntoIterator<Item = &'a ScriptDecision>) -> u64 {
    decisions.into_iter().filter(|decision| matches!(decision, Decision::Action(_))).count() as u64
}

fn actions_of(steps: &[CheckedCall]) -> u64 {
    actions_in(steps.iter().map(|step| &step.decision))
}

/// The point at which two runs diverged.
struct RunDivergence {
    /// The position of the first call whose results differ.
    nth: usize,
    /// Whether the call's two results agree and only the states after it differ.
    is_state: bool,
    differences: Vec<Difference>,
}

/// Finds the first call at which two runs of the same calls diverge.
fn find_divergence(done: &[CheckedCall], again: &[CheckedCall]) -> Option<RunDivergence> {
    let pairs = || done.iter().zip(again);
    let decisions_match = pairs().all(|(one, other)| differing_decisions(&one.decision, &other.decision).is_empty());
    // Comparing all states is slow, and hidden state usually affects the last one too.
    if decisions_match && pairs().next_back().is_none_or(|(one, other)| one.after.has_same_json(&other.after)) {
        return None;
    }
    pairs().enumerate().find_map(|(nth, (one, other))| {
        let message = differing_decisions(&one.decision, &other.decision);
        let is_state = message.is_empty();
        let differences = if is_state { differing_states(&one.after, &other.after) } else { message };
        (!differences.is_empty()).then_some(RunDivergence { nth, is_state, differences })
    })
}

fn differing_states(a: &Tree, b: &Tree) -> Vec<Difference> {
    if a.has_same_json(b) {
        return Vec::new();
    }
    let [a, b] = [a, b].map(|state| json::value(&state.to_json()).expect("a state is JSON"));
    under("state", paths_that_differ(&a, &b))
}

fn differing_decisions(a: &ScriptDecision, b: &ScriptDecision) -> Vec<Difference> {
    let shown = |decision: &ScriptDecision| match decision {
        Decision::Action(action) if !action.parts().is_empty() => ("action", action.to_json().unwrap_or_default()),
        Decision::Action(action) => ("action", conflux_core::plain_json::from_str(action.json()).unwrap_or_default()),
        Decision::Nothing => ("outcome", "nothing".into()),
        Decision::Rejected(rejection) => ("outcome", format!("rejected: {rejection}").into()),
        Decision::Failed(failure) => ("outcome", format!("failed: {failure}").into()),
    };
    match (a, b) {
        (Decision::Action(left), Decision::Action(right)) if left == right => Vec::new(),
        (a, b) => {
            let (left, a) = shown(a);
            let (right, b) = shown(b);
            under(if left == right { left } else { "outcome" }, paths_that_differ(&a, &b))
        }
    }
}

fn under(root: &str, mut differences: Vec<Difference>) -> Vec<Difference> {
    for difference in &mut differences {
        difference.path.insert_str(0, root);
    }
    differences
}
