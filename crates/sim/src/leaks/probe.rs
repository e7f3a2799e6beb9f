//! Probes: the views, signals and calls with which a user could try to tell two states apart.

use std::fmt;

use conflux::bugs::{self, Bug};
use conflux::runtime::{Liveness, Reader, ViewValue};
use conflux::{Caller, Container, Decision, Failure, Payload, Random, RoomName, ViewError, room_kind};
use serde_json::{Value, json};

use crate::base::display::cut;
use crate::base::random::pick;
use crate::leaks::arguments::{ArgumentSources, ProbeArguments, StateValues};
use crate::leaks::history::{RandomHistory, call_line, name_and_arguments, room_of};
use crate::leaks::sample::SampleInputs;
use crate::subject::erased::{AnyMethod, AnyState, Erased};
use crate::subject::users::UserRules;
use crate::subject::{Subject, all_rooms};

/// The maximum number of method calls that are tried on each state to look for leaks.
const CALLS: usize = 6;

/// The maximum number of existing rooms that are viewed on each state.
const ROOMS: usize = 4;

/// A room that no generated call is expected to create.
const MISSING_ROOM: &str = "missing";

/// The maximum number of characters shown of an answer.
const ANSWER_CHARS: usize = 200;

#[derive(Clone)]
pub(super) enum Probe {
    View {
        room: Option<RoomName>,
        name: String,
        arguments: ProbeArguments,
    },
    /// A signal from `sender`, or from the user for `None`.
    Signal {
        room: Option<RoomName>,
        name: String,
        arguments: Vec<Value>,
        sender: Option<Caller>,
    },
    Call {
        method: AnyMethod,
        inputs: SampleInputs,
        seed: u64,
    },
}

/// The answer that a user gets from a view or call that is run to look for leaks.
#[derive(PartialEq, Eq)]
pub(super) enum ProbeAnswer {
    /// A view's value as JSON.
    Value(String),
    /// A call succeeded. The user learns the JSON of a mutation's result, which may be empty, but not whether the call made an
    /// action.
    Accepted(String),
    /// A rejection's message and data as JSON.
    Rejected(String),
    Failed(Failure),
}

/// Picks random views and calls with which to test one state for leaks. The calls are generated from some of `samples`.
pub(super) fn draw(
    history: &RandomHistory<'_>,
    rules: &UserRules,
    subject: &Subject,
    samples: &[SampleInputs],
    random: &mut Random,
) -> Vec<Probe> {
    let container = history.container;
    let users = subject.users.all();
    let mut rooms = all_rooms(container, &history.state);
    while rooms.len() > ROOMS {
        rooms.remove(random.below(rooms.len() as u64) as usize);
    }
    let kinds = conflux::addressing::kinds(container);
    rooms.extend(container.rooms().into_iter().flat_map(|_| room_kind::one_of_each(kinds, MISSING_ROOM)).map(Some));
    // The arguments of a call that was generated from a later state may be secrets.
    let initial = container.initial();
    let early_calls = samples.iter().filter_map(|inputs| inputs.call(subject, container, &initial));
    let sources = ArgumentSources::new(users, early_calls.map(|method| name_and_arguments(container, &method).1));
    let state = history.state.to_json().unwrap_or_default();
    let mut probes = Vec::new();
    for room in &rooms {
        let state_values = StateValues::of_json(&state, room.as_ref());
        let kind = room_kind::find(kinds, room.as_ref());
        let is_in_room = |name: &&str| kind.is_none_or(|kind| kind.views.iter().any(|view| view == name));
        for name in rules.views_and_selects().filter(is_in_room) {
            for arguments in sources.draw_for_view(&state_values, rules.has_select(room.as_ref(), name), random) {
                probes.push(Probe::View { room: room.clone(), name: name.to_owned(), arguments });
            }
        }
    }
    for (room, name) in rooms.iter().flat_map(|room| rules.signals().map(move |name| (room, name))) {
        if rules.has_signal(room.as_ref(), name) {
            for arguments in [0, 1, 2].map(|count| sources.draw(count, random)) {
                for sender in [None, Some(pick(random, users))] {
                    let arguments = arguments.clone();
                    probes.push(Probe::Signal { room: room.clone(), name: name.to_owned(), arguments, sender });
                }
            }
        }
    }
    let calls = samples.iter().filter_map(|inputs| Some((inputs.call(subject, container, &history.state)?, inputs)));
    let checked: Vec<_> = calls.filter(|(method, _)| rules.allows(method).is_ok() && !rules.reveals(method)).collect();
    for _ in 0..CALLS.min(checked.len()) {
        let (method, inputs) = pick(random, &checked);
        probes.push(Probe::Call { method, inputs: inputs.clone(), seed: random.next_u64() });
    }
    probes
}

impl Probe {
    /// Runs this view or call as `user` on `state`, with the index and clocks at the end of `history`. Changes neither
    /// `state` nor `history`.
    pub(super) fn answer(
        &self,
        rules: &UserRules,
        history: &RandomHistory<'_>,
        state: &AnyState,
        user: &Caller,
    ) -> ProbeAnswer {
        let run = |room: Option<&RoomName>, (reader, name), user, arguments| match reader {
            Reader::View if rules.has_select(room, name) => history.select(rules, state, room, name, user, arguments),
            _ => rules
                .run_live(room, (reader, name), state, user, arguments, Liveness::Once)
                .value
                .map(ViewValue::into_json),
        };
        let read = |room: &Option<RoomName>, reader, user, arguments| match run(room.as_ref(), reader, user, arguments)
        {
            Ok(json) => ProbeAnswer::Value(json),
            Err(ViewError::Rejected(rejection)) => ProbeAnswer::rejected(&rejection),
            Err(ViewError::Failed(failure)) => ProbeAnswer::Failed(failure),
            Err(other) => ProbeAnswer::Failed(Failure { message: other.to_string(), at: None }),
        };
        match self {
            Probe::View { room, name, arguments } => read(room, (Reader::View, name), user, &arguments.values),
            Probe::Signal { room, name, arguments, sender: None } => {
                read(room, (Reader::Signal, name), user, arguments)
            }
            Probe::Signal { room, name, arguments, sender: Some(sender) } => {
                match read(room, (Reader::Audience, name), user, &[]) {
                    // The user gets nothing of a signal that is refused.
                    ProbeAnswer::Value(_) => match read(room, (Reader::Signal, name), sender, arguments) {
                        value @ ProbeAnswer::Value(_) => value,
                        _ => ProbeAnswer::Value("null".into()),
                    },
                    refused => refused,
                }
            }
            Probe::Call { method, seed, .. } => {
                match history.decide(&mut state.clone(), Some(user), method.clone(), *seed) {
                    Decision::Action(action) if !bugs::is(Bug::LeakCheckIgnoresResults) => {
                        ProbeAnswer::Accepted(action.mutation_result().unwrap_or_default().into())
                    }
                    Decision::Action(_) | Decision::Nothing => ProbeAnswer::Accepted(String::new()),
                    Decision::Rejected(rejection) => ProbeAnswer::rejected(&rejection),
                    Decision::Failed(failure) => ProbeAnswer::Failed(failure),
                }
            }
        }
    }

    /// Returns whether an argument was taken from the real state, and is a secret that `disguised` no longer has.
    pub(super) fn uses_secret(&self, subject: &Subject, history: &RandomHistory<'_>, disguised: &AnyState) -> bool {
        match self {
            Probe::View { room, arguments, .. } => {
                let remaining = StateValues::of(disguised, room.as_ref());
                arguments.from_state.iter().any(|value| !remaining.contains(value))
            }
            Probe::Call { inputs, .. } => inputs.tells_apart(subject, history.container, &history.state, disguised),
            Probe::Signal { .. } => false,
        }
    }

    pub(super) fn room(&self, container: &Erased) -> Option<RoomName> {
        match self {
            Probe::View { room, .. } | Probe::Signal { room, .. } => room.clone(),
            Probe::Call { method, .. } => room_of(container, method),
        }
    }

    /// Formats the probe as input for `conflux dev`, without its room.
    pub(super) fn line(&self, container: &Erased, user: &Caller) -> String {
        match self {
            Probe::View { name, arguments, .. } => {
                let start = format!(":view {} {name}", user.id());
                arguments.values.iter().fold(start, |line, argument| format!("{line} {argument}"))
            }
            // The prompt has no command for signals, so this is a comment.
            Probe::Signal { name, arguments, sender, .. } => {
                let from = sender.as_ref().unwrap_or(user).id();
                let to = user.id();
                format!("# the signal {name} {} from {from}, as {to} sees it", Value::from(arguments.clone()))
            }
            Probe::Call { method, .. } => call_line(container, Some(user), method),
        }
    }
}

impl ProbeAnswer {
    fn rejected<R: Payload + fmt::Display>(rejection: &R) -> ProbeAnswer {
        let message = rejection.to_string();
        let data = rejection.to_json().unwrap_or_default();
        // The JSON of a `Reject` contains its message already.
        let has_message = data["message"].as_str() == Some(message.as_str());
        let json = if has_message { data } else { json!({ "message": message, "data": data }) };
        ProbeAnswer::Rejected(json.to_string())
    }

    /// Returns whether the answer is a value that shows something. An empty list, for example, cannot reveal a secret.
    pub(super) fn has_content(&self) -> bool {
        let ProbeAnswer::Value(json) = self else { return false };
        bugs::is(Bug::EmptyCountsAsTested) || conflux::plain_json::from_str(json).is_ok_and(|value| !is_empty(&value))
    }

    /// Returns whether a user cannot tell two answers apart. Users do not get the message of a failure.
    pub(super) fn is_like(&self, other: &ProbeAnswer) -> bool {
        self == other || matches!((self, other), (ProbeAnswer::Failed(_), ProbeAnswer::Failed(_)))
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.iter().all(is_empty),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}

impl fmt::Display for ProbeAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProbeAnswer::Value(json) => f.write_str(&cut(json, ANSWER_CHARS)),
            ProbeAnswer::Accepted(result) if result.is_empty() => f.write_str("accepted"),
            ProbeAnswer::Accepted(result) => write!(f, "accepted, with the result {}", cut(result, ANSWER_CHARS)),
            ProbeAnswer::Rejected(json) => write!(f, "rejected: {}", cut(json, ANSWER_CHARS)),
            ProbeAnswer::Failed(failure) => write!(f, "failed: {failure}"),
        }
    }
}
