//! Runs a sequence of users' and leader's calls directly on one container, without a cluster, to produce the states that are
//! tested for leaks.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use conflux::lookups::with_reader;
use conflux::runtime::Submission;
use conflux::tables::{Scratch, ScratchReader};
use conflux::{
    Agenda, BatchContext, CallNumber, Caller, Container, Decision, Effect, EffectOutcome, Failure, Incarnation, Index,
    Job, Origin, Payload, ROOM_EFFECT, RoomName, SessionId, Stamps, Users, ViewError, agendas,
};
use serde_json::Value;

use crate::base::display::split_room;
use crate::base::names::name;
use crate::subject::all_rooms;
use crate::subject::erased::{AnyAction, AnyMethod, AnyRejection, AnyState, Erased};

/// The wall-clock time at which every history starts: 2026-01-01.
const START_MS: u64 = 1_767_225_600_000;

/// The longest that a history waits for a timer.
const WAIT_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// One step of a history. Each has its own seed, so that removing a step does not change the others' random numbers.
pub(super) enum HistoryStep {
    /// Waits for `pause`, then makes a call. An operator has no `caller`.
    Call { caller: Option<Caller>, method: AnyMethod, pause: Duration, seed: u64 },
    /// Waits until the earliest timer is due, then calls the timer's method. Does nothing if there is no timer.
    Timer { seed: u64 },
    /// Does one of the leader's other jobs in a room, if its state asks for it.
    Job { room: Option<RoomName>, job: LeaderJob, seed: u64 },
}

/// A kind of call that a leader makes by itself, other than a timer's.
#[derive(Clone)]
pub(super) enum LeaderJob {
    /// Records the outcome of an open effect.
    Outcome,
    /// Reports that this user has arrived, or has left if the state records them.
    Presence(String),
    Removal,
    /// Makes the next call of a job that `each` has started.
    Step,
}

/// The state and the clocks after some steps.
pub(super) struct RandomHistory<'a> {
    pub(super) container: &'a Erased,
    pub(super) state: AnyState,
    /// The steps so far, as commands for the `conflux dev` prompt, so that a report can show how to reproduce a leak.
    pub(super) lines: Vec<String>,
    /// The room that `lines` selected last.
    room: Option<RoomName>,
    index: Index,
    number: CallNumber,
    elapsed: Duration,
    /// The tables for selects, once one has run.
    tables: RefCell<Option<Scratch>>,
    /// Answers each lookup from the state that its call runs on, which may be a disguise.
    reader: Arc<ScratchReader>,
}

impl<'a> RandomHistory<'a> {
    pub(super) fn new(container: &'a Erased) -> Self {
        let state = container.initial();
        RandomHistory {
            container,
            state,
            lines: Vec::new(),
            room: None,
            index: Index(0),
            number: CallNumber::FIRST,
            elapsed: Duration::ZERO,
            tables: RefCell::default(),
            reader: ScratchReader::new(container),
        }
    }

    /// Runs a select on the tables of `state`, and returns its JSON.
    pub(super) fn select(
        &self,
        rules: &Users<AnyState, AnyMethod>,
        state: &AnyState,
        room: Option<&RoomName>,
        name: &str,
        caller: &Caller,
        arguments: &[Value],
    ) -> Result<String, ViewError> {
        let mut tables = self.tables.borrow_mut();
        let tables = match &mut *tables {
            Some(tables) => tables,
            none => none.insert(Scratch::new(self.container).map_err(ViewError::failed)?),
        };
        tables.select((self.container, rules, state), (room, name), caller, arguments)
    }

    fn agendas(&self, rooms: &[Option<RoomName>], is_whole: bool) -> Vec<Agenda<AnyMethod>> {
        agendas(self.container, &self.state, (rooms, is_whole), self.elapsed)
    }

    /// Returns the time until the earliest timer is due, and its method. A failing `wake` sets no timer, as on a leader.
    pub(super) fn timer(&self) -> Option<(Duration, AnyMethod)> {
        let agendas = self.agendas(&all_rooms(self.container, &self.state), false);
        let wakes = agendas.into_iter().filter_map(|agenda| agenda.wake.ok().flatten());
        let timers = wakes.map(|wake| (wake.remaining(self.stamps().time_ms, self.elapsed), wake.method));
        timers.min_by_key(|(remaining, _)| *remaining).filter(|(remaining, _)| *remaining <= WAIT_MAX)
    }

    /// Returns the jobs that a leader could do next, each with its room.
    pub(super) fn jobs(&self, users: &[Caller]) -> Vec<(Option<RoomName>, LeaderJob)> {
        let rooms = all_rooms(self.container, &self.state);
        let mut jobs = Vec::new();
        for (room, agenda) in rooms.iter().zip(self.agendas(&rooms, true)) {
            if is_removable(room, &agenda) {
                jobs.push((room.clone(), LeaderJob::Removal));
            }
            jobs.extend(agenda.effects.iter().flatten().take(users.len()).map(|_| (room.clone(), LeaderJob::Outcome)));
            jobs.extend(agenda.jobs.iter().filter(|job| self.is_due(job)).map(|_| (room.clone(), LeaderJob::Step)));
            let Ok(Some(presence)) = agenda.presence else { continue };
            for id in users.iter().map(Caller::id) {
                // Arrivals are more likely, because a game may start only once all users are present.
                let weight = if presence.users.iter().any(|user| user == id) { 1 } else { 3 };
                jobs.extend(std::iter::repeat_n((room.clone(), LeaderJob::Presence(id.into())), weight));
            }
        }
        jobs
    }

    fn is_due(&self, job: &Job<AnyMethod>) -> bool {
        job.due_ms.is_some_and(|due_ms| due_ms <= self.stamps().time_ms)
    }

    /// Returns the call that does a job, or `None` if the state does not ask for it.
    fn call_of(&mut self, room: &Option<RoomName>, job: &LeaderJob, seed: u64) -> Option<AnyMethod> {
        let agenda = self.agendas(std::slice::from_ref(room), true).pop()?;
        match job {
            LeaderJob::Removal if is_removable(room, &agenda) => Some(self.container.rooms()?.removal(room.as_ref()?)),
            LeaderJob::Removal => None,
            LeaderJob::Step => agenda.jobs.iter().find(|job| self.is_due(job)).map(|job| (job.method)(0, None)),
            LeaderJob::Presence(user) => {
                let presence = agenda.presence.ok()??;
                let (arrived, left) = std::iter::once(user.clone()).partition(|user| !presence.users.contains(user));
                Some((presence.method)(arrived, left))
            }
            LeaderJob::Outcome => {
                let effects = agenda.effects.ok()?;
                let effect = &effects[(seed >> 8).checked_rem(effects.len() as u64)? as usize];
                let succeeds = match &*effect.kind {
                    ROOM_EFFECT => self.run_room_effect(effect, !seed).is_some(),
                    _ => !seed.is_multiple_of(4),
                };
                let error = EffectOutcome::Error("the effect failed".into());
                Some((effect.method)(if succeeds { EffectOutcome::Result(Value::Null) } else { error }))
            }
        }
    }

    /// Performs the call that the effect `room` describes. Returns `None` unless the call is valid and accepted.
    fn run_room_effect(&mut self, effect: &Effect<AnyMethod>, seed: u64) -> Option<()> {
        let call: Value = conflux::plain_json::from_str(&effect.arguments).ok()?;
        let arguments = call["args"].as_array().cloned().unwrap_or_default();
        let room = RoomName::new(call["room"].as_str()?).ok()?;
        let method =
            conflux::addressing::method_in(self.container, Some(&room), call["method"].as_str()?, arguments).ok()?;
        self.lines.push("# the effect `room` performs:".into());
        matches!(self.call(None, method, seed), Ok(true)).then_some(())
    }

    /// Returns the line that selects `room` at the prompt, unless the history has selected it last.
    pub(super) fn line_to_select(&self, room: Option<&RoomName>) -> Option<String> {
        room.filter(|_| room != self.room.as_ref()).map(|room| format!(":room {room}"))
    }

    /// Performs a step. Returns whether it made a call that was accepted.
    pub(super) fn perform(&mut self, step: &HistoryStep) -> Result<bool, Failure> {
        let (caller, method, seed) = match step {
            HistoryStep::Call { caller, method, pause, seed } => {
                self.elapsed += *pause;
                (caller.as_ref(), method.clone(), *seed)
            }
            HistoryStep::Timer { seed } => {
                let Some((remaining, method)) = self.timer() else { return Ok(false) };
                self.elapsed += remaining;
                self.lines.push(format!("# at {:.3} s, the timer performs:", self.elapsed.as_secs_f64()));
                (None, method, *seed)
            }
            HistoryStep::Job { room, job, seed } => {
                let Some(method) = self.call_of(room, job, *seed) else { return Ok(false) };
                if !matches!(job, LeaderJob::Removal) {
                    self.lines.push("# the leader performs:".into());
                }
                (None, method, *seed)
            }
        };
        self.call(caller, method, seed)
    }

    /// Makes a call on the history's state, and returns whether it was accepted.
    fn call(&mut self, caller: Option<&Caller>, method: AnyMethod, seed: u64) -> Result<bool, Failure> {
        let room = room_of(self.container, &method);
        let select = self.line_to_select(room.as_ref());
        self.lines.extend(select);
        self.room = room;
        self.lines.push(call_line(self.container, caller, &method));
        let mut next = self.state.clone();
        let decision = self.decide(&mut next, caller, method, seed);
        self.number = self.number.next();
        match decision {
            Decision::Action(_) => {
                self.state = next;
                self.index = self.index.next();
            }
            Decision::Nothing => {}
            Decision::Rejected(_) => return Ok(false),
            Decision::Failed(failure) => return Err(failure),
        }
        Ok(true)
    }

    /// Runs a call on `state` instead of the history's own state, with the index and clocks that the history's next
    /// call would get. After a failure, `state` may be partly changed.
    pub(super) fn decide(
        &self,
        state: &mut AnyState,
        caller: Option<&Caller>,
        method: AnyMethod,
        seed: u64,
    ) -> Decision<AnyAction, AnyRejection> {
        let batch = BatchContext { base: self.index, stamps: self.stamps(), seed };
        let session = SessionId { node: name(0).into(), incarnation: Incarnation(1), number: 1 };
        let origin = Origin { session, number: self.number };
        let requester = caller.cloned().into();
        let calls = vec![Submission { method, origin, requester }];
        let decide = || Erased::runtime(self.container).decide_calls(state, &batch, calls);
        let mut decided = with_reader(self.reader.clone(), decide);
        decided.decisions.pop().expect("a container decides at least one call of a batch")
    }

    fn stamps(&self) -> Stamps {
        Stamps { time_ms: START_MS + self.elapsed.as_millis() as u64, elapsed: self.elapsed }
    }
}

fn is_removable<AnyMethod>(room: &Option<RoomName>, agenda: &Agenda<AnyMethod>) -> bool {
    let is_idle = agenda.jobs.is_empty() && agenda.effects.as_ref().is_ok_and(Vec::is_empty);
    room.is_some() && matches!(agenda.is_ended, Ok(true)) && is_idle
}

pub(super) fn room_of(container: &Erased, method: &AnyMethod) -> Option<RoomName> {
    container.rooms()?.room_of_method(method).cloned()
}

/// Formats a call as input for `conflux dev`, without its room.
pub(super) fn call_line(container: &Erased, caller: Option<&Caller>, method: &AnyMethod) -> String {
    if container.rooms().is_some() && method.to_json().is_ok_and(|json| json["removed"] == true) {
        return "# the leader removes the room, which has ended".into();
    }
    let (name, arguments) = name_and_arguments(container, method);
    let user = caller.map(|caller| format!("as {}", caller.id()));
    let words: Vec<String> = user.into_iter().chain(name).chain(arguments.iter().map(Value::to_string)).collect();
    words.join(" ")
}

/// Splits a call into its method name and arguments, the inverse of [`Container::method`]. If the name cannot be
/// determined, returns `None` and the whole call as a single argument.
pub(super) fn name_and_arguments(container: &Erased, method: &AnyMethod) -> (Option<String>, Vec<Value>) {
    let json = method.to_json().unwrap_or_else(|error| format!("a call that is not JSON: {error}").into());
    let json = if container.rooms().is_some() { split_room(json).1 } else { json };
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
