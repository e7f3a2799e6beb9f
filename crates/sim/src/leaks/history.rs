//! Runs a sequence of calls and timers directly on one container, without a cluster, to produce the states that are
//! tested for leaks.

use std::time::Duration;

use conflux::{
    BatchContext, Call, CallNumber, Caller, Container, Decision, Failure, Incarnation, Index, Origin, Payload,
    SessionId, Stamps, next_wake,
};
use serde_json::Value;

use crate::base::names::name;

/// The wall-clock time at which every history starts: 2026-01-01.
const START_MS: u64 = 1_767_225_600_000;

/// The longest that a history waits for a timer.
const WAIT_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// One step of a history. Each has its own seed, so that removing a step does not change the others' random numbers.
pub(super) enum Step<M> {
    /// Waits for `pause`, then makes a call. An operator has no `caller`.
    Call { caller: Option<Caller>, method: M, pause: Duration, seed: u64 },
    /// Waits until the state's timer is due, then calls the timer's method. Does nothing if there is no timer.
    Timer { seed: u64 },
}

/// The state and the clocks after some steps.
pub(super) struct History<'a, C: Container> {
    pub(super) container: &'a C,
    pub(super) state: C::State,
    /// The steps so far, as commands for the `conflux dev` prompt, so that a report can show how to reproduce a leak.
    pub(super) lines: Vec<String>,
    index: Index,
    number: CallNumber,
    elapsed: Duration,
}

impl<'a, C: Container> History<'a, C> {
    pub(super) fn new(container: &'a C) -> Self {
        let state = container.initial();
        History {
            container,
            state,
            lines: Vec::new(),
            index: Index(0),
            number: CallNumber::FIRST,
            elapsed: Duration::ZERO,
        }
    }

    /// Returns the time until the state's timer is due, and its method. A failing `wake` sets no timer, as on a leader.
    pub(super) fn timer(&self) -> Option<(Duration, C::Method)> {
        let wake = next_wake(self.container, &self.state, self.elapsed).ok()??;
        let remaining = wake.remaining(self.stamps().time_ms, self.elapsed);
        (remaining <= WAIT_MAX).then_some((remaining, wake.method))
    }

    /// Performs a step. Returns the failure of its call, if it failed.
    pub(super) fn perform(&mut self, step: &Step<C::Method>) -> Option<Failure> {
        let (caller, method, seed) = match step {
            Step::Call { caller, method, pause, seed } => {
                self.elapsed += *pause;
                (caller.as_ref(), method.clone(), *seed)
            }
            Step::Timer { seed } => {
                let (remaining, method) = self.timer()?;
                self.elapsed += remaining;
                self.lines.push(format!("# at {:.3} s, the timer performs:", self.elapsed.as_secs_f64()));
                (None, method, *seed)
            }
        };
        self.lines.push(call_line(self.container, caller, &method));
        let mut next = self.state.clone();
        let decision = self.decide(&mut next, caller, method, seed);
        self.number = self.number.next();
        match decision {
            Decision::Action(_) => (self.state, self.index) = (next, self.index.next()),
            Decision::Nothing | Decision::Rejected(_) => {}
            Decision::Failed(failure) => return Some(failure),
        }
        None
    }

    /// Runs a call on `state` instead of the history's own state, with the index and clocks that the history's next
    /// call would get. After a failure, `state` may be partly changed.
    pub(super) fn decide(
        &self,
        state: &mut C::State,
        caller: Option<&Caller>,
        method: C::Method,
        seed: u64,
    ) -> Decision<C::Action, C::Rejection> {
        let batch = BatchContext { base: self.index, stamps: self.stamps(), seed };
        let session = SessionId { node: name(0).into(), incarnation: Incarnation(1), number: 1 };
        let calls = vec![Call { method, origin: Origin { session, number: self.number } }];
        let mut decided = match caller {
            Some(caller) => C::decide_for(self.container, state, &batch, calls, &[Some(caller.clone())]),
            None => C::decide_batch(self.container, state, &batch, calls),
        };
        decided.decisions.pop().expect("a container decides at least one call of a batch")
    }

    fn stamps(&self) -> Stamps {
        Stamps { time_ms: START_MS + self.elapsed.as_millis() as u64, elapsed: self.elapsed }
    }
}

/// Formats a call as input for `conflux dev`.
pub(super) fn call_line<C: Container>(container: &C, caller: Option<&Caller>, method: &C::Method) -> String {
    let (name, arguments) = name_and_arguments(container, method);
    let user = caller.map(|caller| format!("as {}", caller.id()));
    let words: Vec<String> = user.into_iter().chain(name).chain(arguments.iter().map(Value::to_string)).collect();
    words.join(" ")
}

/// Splits a call into its method name and arguments, the inverse of [`Container::method`]. If the name cannot be
/// determined, returns `None` and the whole call as a single argument.
pub(super) fn name_and_arguments<C: Container>(container: &C, method: &C::Method) -> (Option<String>, Vec<Value>) {
    let json = method.to_json().unwrap_or_else(|error| format!("a call that is not JSON: {error}").into());
    // The form of a script's calls.
    if let (Some(name), Some(arguments)) = (json["name"].as_str(), json["arguments"].as_array()) {
        return (Some(name.to_owned()), arguments.clone());
    }
    let variant = json.as_object().filter(|fields| fields.len() == 1).and_then(|fields| fields.iter().next());
    match (&json, variant) {
        (Value::String(name), _) if container.methods().contains(name) => (Some(name.clone()), Vec::new()),
        // An array holds the arguments, unless it is the only argument.
        (_, Some((name, Value::Array(items)))) if container.method(name, vec![items.clone().into()]).is_err() => {
            (Some(name.clone()), items.clone())
        }
        (_, Some((name, argument))) => (Some(name.clone()), vec![argument.clone()]),
        (_, None) => (None, vec![json.clone()]),
    }
}
