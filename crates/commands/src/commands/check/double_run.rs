//! Detects nondeterminism by running each call twice: in sequence, and again in a new instance of the application, on a
//! deserialized copy of the state.

use std::fmt;
use std::sync::Arc;

use conflux::tables::{OpenSelect, OpenSelects, ScratchReader, SelectProblem};
use conflux_core::addressing::{RoomAddressError, check_room, kinds, method_in};
use conflux_core::container::holds;
use conflux_core::difference::{LISTED_MAX, excerpts, paths_that_differ};
use conflux_core::lookups::with_reader;
use conflux_core::room_access::changed_rooms;
use conflux_core::runtime::Submission;
use conflux_core::runtime::{Liveness, Reader};
use conflux_core::{
    BatchContext, Call, CallError, CallNumber, Caller, Container, Decided, Decision, Digest, Failure, Incarnation,
    Index, Origin, Payload, PayloadError, Random, Reduction, RoomName, SessionId, Stamps, ViewError, check_agendas,
};
use serde_json::Value;

use crate::container::factory::Factory;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;
use crate::ui::text::shortened;

/// The number of initial calls that are each repeated in a new container instance, which exposes hidden state that one
/// call leaves for the next.
const ALONE: u64 = 128;

/// After the first `ALONE` calls, groups of this many calls are repeated in one shared container instance, because
/// creating an instance is expensive.
const STEPS_MAX: usize = 64;

/// The number of throwaway calls that a new container instance runs before it repeats the checked calls. Otherwise both
/// runs could start with the same hidden state, and the check would miss it.
const PRIMING: usize = 8;

/// The number of selects that stay open. Each runs again after every call.
const OPEN_SELECTS_MAX: usize = 64;

const PATHS_MAX: usize = 3;

const SHOWN_CHARS: usize = 200;

type State<F> = <<F as Factory>::Container as Container>::State;
type Method<F> = <<F as Factory>::Container as Container>::Method;
type Action<F> = <<F as Factory>::Container as Container>::Action;

/// Runs calls on a container without a cluster, and repeats them in a new instance to compare the results.
pub(crate) struct DoubleRun<'a, F: Factory> {
    factory: &'a F,
    container: F::Container,
    origin: Origin,
    stamps: Stamps,
    /// The room of later calls and views, if the container has rooms. With kinds, it must be selected.
    room: Option<RoomName>,
    index: Index,
    calls: u64,
    state: State<F>,
    /// The serialized state before the first of `steps`.
    saved: Vec<u8>,
    steps: Vec<FirstRunOfCall<F>>,
    differences: Vec<CheckProblem>,
    /// The invariant's last error, kept so that it is reported only once.
    broken: Option<String>,
    /// The last error in computing the timers, effects and presence, kept so that it is reported only once.
    agenda_failure: Option<Failure>,
    /// Answers the lookups of the first runs.
    reader: Arc<ScratchReader>,
    /// The tables, once a line has opened a select.
    selects: Option<OpenSelects>,
    /// Whether an earlier select was closed to make space.
    has_closed_select: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answered {
    Action,
    Nothing,
    Rejected,
    Failed(Failure),
}

/// A call and the result of its first run.
struct FirstRunOfCall<F: Factory> {
    line: u64,
    text: String,
    method: Method<F>,
    caller: Option<Caller>,
    batch: BatchContext,
    action: Option<Action<F>>,
    state: State<F>,
    digest: Digest,
}

/// A problem found by the check: a call gave a different result when repeated, or left a state on which the container's
/// invariant or agenda (its timers, effects and presence) fails.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CheckProblem {
    /// The line number, or 0 for the initial state.
    line: u64,
    text: String,
    container: String,
    what: CheckProblemKind,
}

/// The kind of a [`CheckProblem`], with its details.
#[derive(Debug, PartialEq, Eq)]
enum CheckProblemKind {
    /// The method returned a different action.
    Decision { first: String, again: String },
    /// The reducer produced a different state.
    State { action: String, paths: Vec<String> },
    /// The method produced no action, but changed the state.
    Changed { paths: Vec<String> },
    /// The second run failed.
    Failed(Failure),
    /// The resulting state violates the invariant, with this message.
    Broken(String),
    /// The container's `wake`, `effects`, `present` or `ended` fails on the resulting state.
    Agenda(Failure),
    /// The call has made an open select fail, or has left it stale.
    Select(SelectProblem),
}

impl CheckProblem {
    pub(crate) fn is_broken(&self) -> bool {
        matches!(self.what, CheckProblemKind::Broken(_))
    }

    pub(crate) fn is_failed_select(&self) -> bool {
        matches!(self.what, CheckProblemKind::Select(SelectProblem::Failed { .. }))
    }

    pub(crate) fn is_of_agenda(&self) -> bool {
        matches!(self.what, CheckProblemKind::Agenda(_))
    }
}

impl<'a, F: Factory> DoubleRun<'a, F> {
    pub(crate) fn new(factory: &'a F, container: F::Container) -> Result<Self, Refusal> {
        let session = SessionId { node: "check".into(), incarnation: Incarnation(1), number: 1 };
        let state = container.initial();
        let mut saved = Vec::new();
        container.save(&state, &mut saved).map_err(|error| unusable("the initial state", &error))?;
        let mut trial = DoubleRun {
            factory,
            room: container
                .rooms()
                .filter(|rooms| rooms.kinds().is_empty())
                .map(|_| RoomName::sample(&mut Random::new(0))),
            reader: ScratchReader::new(&container),
            container,
            origin: Origin { session, number: CallNumber::FIRST },
            stamps: Stamps::default(),
            index: Index(0),
            calls: 0,
            state,
            saved,
            steps: Vec::new(),
            differences: Vec::new(),
            broken: None,
            agenda_failure: None,
            selects: None,
            has_closed_select: false,
        };
        trial.examine_state(0, "the initial state");
        Ok(trial)
    }

    /// Checks the invariant and the agendas of the state. Reports each failure once.
    fn examine_state(&mut self, line: u64, text: &str) {
        let of_all = || self.container.rooms().map_or(Ok(()), |rooms| rooms.invariant_of_all(&self.state));
        let message = holds(&self.container, &self.state).and_then(|()| of_all()).err();
        if let Some(message) = message.clone().filter(|_| self.broken != message) {
            self.differ(line, text, CheckProblemKind::Broken(message));
        }
        self.broken = message;
        let failure = check_agendas(&self.container, &self.state, self.stamps.elapsed).err();
        if let Some(failure) = failure.clone().filter(|_| self.agenda_failure != failure) {
            self.differ(line, text, CheckProblemKind::Agenda(failure));
        }
        self.agenda_failure = failure;
    }

    /// Selects the room of later calls and views, or returns why the container cannot have it.
    pub(crate) fn select_room(&mut self, room: RoomName) -> Result<(), RoomAddressError> {
        check_room(&self.container, Some(&room))?;
        self.room = Some(room);
        Ok(())
    }

    /// Runs a view in the selected room, and returns its failure. A rejection is not a failure. A select stays open, and is
    /// compared with a fresh run after each later call.
    pub(crate) fn view(
        &mut self,
        name: &str,
        caller: Caller,
        arguments: Vec<Value>,
    ) -> Result<Option<Failure>, Refusal> {
        if !self.container.users().has_select(self.room.as_ref(), name) {
            return Ok(self.failure_in(self.room.as_ref(), name, &caller, &arguments));
        }
        let selects = match &mut self.selects {
            Some(selects) => selects,
            none => none.insert(OpenSelects::new(&self.container, &self.state).map_err(Refusal::new)?),
        };
        if selects.count() == OPEN_SELECTS_MAX {
            selects.close_oldest();
            if !std::mem::replace(&mut self.has_closed_select, true) {
                tell!("only the latest {OPEN_SELECTS_MAX} selects stay open, and are checked after each call");
            }
        }
        let select = OpenSelect { room: self.room.clone(), name: name.into(), caller, arguments };
        Ok(match selects.open(&self.container, &self.state, select) {
            Err(ViewError::Failed(failure)) => Some(failure),
            _ => None,
        })
    }

    /// Brings the tables from the state `before` an action to the present one, and reports the problems of selects.
    fn examine_selects(&mut self, line: u64, text: &str, before: &State<F>, action: &Action<F>) -> Result<(), Refusal> {
        let Some(selects) = &mut self.selects else { return Ok(()) };
        let changed = match self.container.rooms() {
            Some(rooms) => changed_rooms(rooms, action).cloned().map(Some).collect(),
            None => vec![None],
        };
        for problem in selects.advance(&self.container, before, &self.state, changed).map_err(Refusal::new)? {
            self.differ(line, text, CheckProblemKind::Select(problem));
        }
        Ok(())
    }

    /// Runs a view without arguments, in a room of each kind that has the view, and returns its failure.
    pub(crate) fn bare_view_failure(&self, name: &str, caller: &Caller) -> Option<Failure> {
        let kinds = kinds(&self.container);
        let selected = self.room.as_ref();
        if kinds.is_empty() {
            return self.failure_in(selected, name, caller, &[]);
        }
        kinds.iter().filter(|kind| kind.views.iter().any(|view| view == name)).find_map(|kind| {
            let room = selected.filter(|room| room.kind() == kind.name).cloned().unwrap_or_else(|| kind.room("r1"));
            self.failure_in(Some(&room), name, caller, &[])
        })
    }

    fn failure_in(&self, room: Option<&RoomName>, name: &str, caller: &Caller, arguments: &[Value]) -> Option<Failure> {
        let users = self.container.users();
        // The SQL of a select was checked when the code was loaded.
        let reader = if users.has_select(room, name) { Reader::Select } else { Reader::View };
        match users.run_live(room, (reader, name), &self.state, caller, arguments, Liveness::Once).value {
            Err(ViewError::Failed(failure)) => Some(failure),
            _ => None,
        }
    }

    /// Runs a call. The outer error aborts the check; the inner one means that the call is invalid.
    pub(crate) fn call(
        &mut self,
        line: u64,
        text: String,
        caller: Option<Caller>,
        name: &str,
        arguments: Vec<Value>,
    ) -> Result<Result<Answered, CallError>, Refusal> {
        let method = match method_in(&self.container, self.room.as_ref(), name, arguments) {
            Ok(method) => method,
            Err(error) => return Ok(Err(error)),
        };
        if caller.is_some()
            && let Err(failure) = self.container.users().allows(&method)
        {
            return Ok(Err(CallError::Arguments { name: name.into(), message: failure.message }));
        }
        self.calls += 1;
        self.origin.number = CallNumber(self.calls);
        // A fake clock keeps the check reproducible.
        self.stamps.time_ms += 1;
        self.stamps.elapsed += std::time::Duration::from_millis(1);
        let batch = BatchContext { base: self.index, stamps: self.stamps, seed: self.calls };
        let before = self.state.clone();
        let call = Call { method: method.clone(), origin: self.origin.clone() };
        let mut decided = decide(&self.container, &self.reader, &mut self.state, &batch, call, caller.clone());
        let damaged = decided.damaged;
        let decision = decided.decisions.pop().expect("a batch with a call decides at least one");
        if damaged {
            self.state = before.clone();
        }
        let (answered, action) = match decision {
            Decision::Action(action) => (Answered::Action, Some(action)),
            Decision::Nothing => (Answered::Nothing, None),
            Decision::Rejected(_) => (Answered::Rejected, None),
            // The caller reports the failure. There is nothing to compare.
            Decision::Failed(failure) => return Ok(Ok(Answered::Failed(failure))),
        };
        let digest = digest(&self.state)?;
        if let Some(action) = &action {
            self.index = self.index.next();
            self.examine_state(line, &text);
            self.examine_selects(line, &text, &before, action)?;
        } else if digest != self::digest(&before)? {
            let paths = paths(&before, &self.state)?;
            self.differ(line, &text, CheckProblemKind::Changed { paths });
        }
        self.steps.push(FirstRunOfCall {
            line,
            text,
            method,
            caller,
            batch,
            action,
            state: self.state.clone(),
            digest,
        });
        if self.calls <= ALONE || self.steps.len() >= STEPS_MAX {
            self.again()?;
        }
        Ok(Ok(answered))
    }

    /// Runs the second pass for the calls that have not been repeated yet.
    pub(crate) fn finish(&mut self) -> Result<(), Refusal> {
        self.again()
    }

    /// Removes and returns the problems found so far.
    pub(crate) fn take_differences(&mut self) -> Vec<CheckProblem> {
        std::mem::take(&mut self.differences)
    }

    fn again(&mut self) -> Result<(), Refusal> {
        let fresh = self.factory.make()?;
        let mut state = fresh.restore(&mut &*self.saved).map_err(|error| unusable("the saved state", &error))?;
        // A reader of its own keeps a mistake in following the states from recurring.
        let reader = ScratchReader::new(&fresh);
        let steps = std::mem::take(&mut self.steps);
        for step in steps.iter().rev().take(PRIMING) {
            let call = Call { method: step.method.clone(), origin: self.origin.clone() };
            drop(decide(&fresh, &reader, &mut state.clone(), &step.batch, call, step.caller.clone()));
        }
        let last_line = steps.last().map_or(0, |step| step.line);
        for step in steps {
            if let Some(divergence) = self.step_again(&fresh, &reader, &mut state, &step)? {
                self.differ(step.line, &step.text, divergence);
                // Later steps would only repeat this difference.
                if step.line < last_line {
                    tell!("not checked: the calls after line {}, up to line {last_line}", step.line);
                }
                break;
            }
        }
        self.saved.clear();
        self.container.save(&self.state, &mut self.saved).map_err(|error| unusable("the state", &error))?;
        Ok(())
    }

    fn step_again(
        &self,
        fresh: &F::Container,
        reader: &Arc<ScratchReader>,
        state: &mut State<F>,
        step: &FirstRunOfCall<F>,
    ) -> Result<Option<CheckProblemKind>, Refusal> {
        let FirstRunOfCall { method, caller, batch, action, .. } = step;
        let mut decided_on = state.clone();
        let call = Call { method: method.clone(), origin: self.origin.clone() };
        let decision = decide(fresh, reader, &mut decided_on, batch, call, caller.clone()).decisions.pop();
        let again = match decision.expect("a batch with a call decides at least one") {
            Decision::Action(action) => Some(action),
            Decision::Nothing | Decision::Rejected(_) => None,
            Decision::Failed(failure) => return Ok(Some(CheckProblemKind::Failed(failure))),
        };
        let first = text_of(action.as_ref())?;
        let again = text_of(again.as_ref())?;
        if first != again {
            let [first, again] = excerpts([Some(&first), Some(&again)], SHOWN_CHARS).map(Option::unwrap_or_default);
            return Ok(Some(CheckProblemKind::Decision { first, again }));
        }
        let Some(action) = action else { return Ok(None) };
        // Followers reduce the decoded action, not the value that the method returned.
        let mut bytes = Vec::new();
        action.encode(&mut bytes).map_err(|error| unusable("the action", &error))?;
        let action = <Action<F>>::decode(&bytes).map_err(|error| unusable("the action", &error))?;
        let Origin { session, number } = &self.origin;
        let reduction = Reduction { action: &action, index: batch.base.next(), nth: 0, session, number: *number };
        if let Err(failure) = fresh.reduce_batch(state, batch, &[reduction]) {
            return Ok(Some(CheckProblemKind::Failed(failure)));
        }
        if digest(state)? == step.digest {
            return Ok(None);
        }
        Ok(Some(CheckProblemKind::State { action: shortened(&first, SHOWN_CHARS), paths: paths(&step.state, state)? }))
    }

    fn differ(&mut self, line: u64, text: &str, what: CheckProblemKind) {
        let container = self.factory.name();
        self.differences.push(CheckProblem { line, text: shortened(text, SHOWN_CHARS), container, what });
    }
}

impl fmt::Display for CheckProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CheckProblem { line, text, container, what } = self;
        match line {
            0 => write!(f, "{text}: {container}: ")?,
            line => write!(f, "line {line}: {text}: {container}: ")?,
        }
        match what {
            CheckProblemKind::Broken(message) => write!(f, "the invariant does not hold: {message}"),
            CheckProblemKind::Agenda(failure) => write!(f, "{failure}"),
            CheckProblemKind::Select(SelectProblem::Failed { name, failure }) => {
                write!(f, "the open select {name} now fails: {failure}")
            }
            CheckProblemKind::Select(SelectProblem::Stale { name, kept, fresh }) => write!(
                f,
                "an open page would keep showing {} for the select {name}, but a new one gets {}. If the SQL leaves \
                 the order of rows open, complete its `order by`. Otherwise report this as a bug in conflux",
                shortened(kept, SHOWN_CHARS),
                shortened(fresh, SHOWN_CHARS)
            ),
            CheckProblemKind::Decision { first, again } => write!(
                f,
                "the call produced {first}, but {again} when run again: it depends on something other than its \
                 state and arguments (a variable that it changes?)"
            ),
            CheckProblemKind::State { action, paths } => write!(
                f,
                "the reducer produced a different state for {action} when run again, at {}: it depends on something \
                 other than its state and action (a variable that it changes? mutation? unordered iteration?)",
                paths.join(", ")
            ),
            CheckProblemKind::Changed { paths } => {
                write!(f, "the call produced no action, but changed the state, at {}", paths.join(", "))
            }
            CheckProblemKind::Failed(failure) => {
                write!(f, "the call succeeded the first time, but failed when run again: {failure}")
            }
        }
    }
}

fn decide<C: Container>(
    container: &C,
    reader: &Arc<ScratchReader>,
    state: &mut C::State,
    batch: &BatchContext,
    call: Call<C::Method>,
    caller: Option<Caller>,
) -> Decided<C> {
    let calls = vec![Submission { requester: caller.into(), ..call.into() }];
    with_reader(reader.clone(), || container.runtime().decide_calls(state, batch, calls))
}

fn digest<T: Payload>(state: &T) -> Result<Digest, Refusal> {
    state.digest().map_err(|error| unusable("the state", &error))
}

/// Returns the paths at which two states differ, with both values, or a placeholder if JSON shows no difference.
fn paths<T: Payload>(first: &T, again: &T) -> Result<Vec<String>, Refusal> {
    let json = |state: &T| state.to_json().map_err(|error| unusable("the state", &error));
    let differences = paths_that_differ(&json(first)?, &json(again)?);
    let mut paths: Vec<String> =
        differences.iter().take(PATHS_MAX).map(|difference| format!("state{difference}")).collect();
    match differences.len().saturating_sub(PATHS_MAX) {
        _ if paths.is_empty() => paths.push("a place that JSON does not show".into()),
        0 => {}
        more if differences.len() >= LISTED_MAX => paths.push(format!("and at least {more} more places")),
        more => paths.push(format!("and {more} more places")),
    }
    Ok(paths)
}

fn text_of<T: Payload>(action: Option<&T>) -> Result<String, Refusal> {
    match action {
        None => Ok("nothing".into()),
        Some(action) => {
            let value = action.to_json().map_err(|error| unusable("the action", &error))?;
            Ok(value.to_string())
        }
    }
}

fn unusable(what: &str, error: &PayloadError) -> Refusal {
    Refusal::new(format!("{what} cannot be serialized or deserialized: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::factory::SharedFactory;
    use crate::container::test_container::Words;

    /// Runs the calls, each a method and an optional word, and returns the differences.
    fn differences(calls: &[(&str, Option<&str>)]) -> Vec<CheckProblem> {
        let factory = SharedFactory::new(Words::default(), "words".into());
        let mut trial = DoubleRun::new(&factory, factory.make().expect("it is made")).expect("its state is written");
        for (line, (name, word)) in (1..).zip(calls) {
            let arguments = word.iter().map(|&word| word.into()).collect();
            let _ = trial.call(line, (*name).into(), None, name, arguments).expect("its values are written");
        }
        trial.finish().expect("its values are written");
        trial.take_differences()
    }

    #[test]
    fn a_pure_container_shows_no_difference() {
        let calls = [("append", Some("x")), ("clear", None), ("clear", None), ("crash", None), ("nonsense", None)];
        assert_eq!(differences(&calls.repeat(200)), []);
    }

    #[test]
    fn hidden_state_is_found_with_the_line_and_the_path() {
        let found = differences(&[("append", Some("x")), ("hidden", None), ("append", Some("x"))]);
        let [difference] = found.as_slice() else { panic!("one difference is found, not {found:?}") };
        let expected = "line 2: hidden: words: the reducer produced a different state for {\"type\":\"HIDDEN\"} when run again, at state[1]";
        assert!(difference.to_string().starts_with(expected), "{difference}");
    }

    #[test]
    fn an_invariant_that_breaks_is_found() {
        let found = differences(&[("append", Some("x")), ("append", Some("bad")), ("append", Some("x"))]);
        let [broken] = found.as_slice() else { panic!("it is told once, not {found:?}") };
        assert!(broken.is_broken());
        assert_eq!(broken.to_string(), "line 2: append: words: the invariant does not hold: there is a bad word");
    }

    #[test]
    fn answers_are_classified_by_outcome() {
        let factory = SharedFactory::new(Words::default(), "words".into());
        let mut trial = DoubleRun::new(&factory, factory.make().expect("it is made")).expect("its state is written");
        let mut call = |name: &str, arguments: Vec<Value>| {
            trial.call(1, name.into(), None, name, arguments).expect("its values are written")
        };
        assert_eq!(call("clear", vec![]), Ok(Answered::Nothing));
        assert_eq!(call("hidden", vec![]), Ok(Answered::Action));
        assert_eq!(call("append", vec!["x".repeat(81).into()]), Ok(Answered::Rejected));
        assert!(matches!(call("crash", vec![]), Ok(Answered::Failed(_))));
        assert!(matches!(call("hiden", vec![]), Err(CallError::UnknownMethod { .. })));
    }
}
