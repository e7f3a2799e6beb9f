//! Draws the arguments with which views are probed.
//!
//! A view that filters by a status or a month shows nothing for a made-up argument, so the arguments also come from the state.

use std::collections::BTreeSet;

use conflux::{Caller, Payload, Random, RoomName};
use serde_json::{Value, json};

use crate::base::random::{chance, pick};
use crate::subject::erased::AnyState;

/// A longer string in the state is text, and not a name or a key.
const STRING_BYTES_MAX: usize = 100;

/// The keys and the simple values in a state, without repeats.
#[derive(Default)]
pub(super) struct StateValues {
    values: Vec<Value>,
    texts: BTreeSet<String>,
}

impl StateValues {
    /// Collects the values of one room, or of the whole state if that room does not exist.
    pub(super) fn of(state: &AnyState, room: Option<&RoomName>) -> StateValues {
        let json = state.to_json().unwrap_or_default();
        StateValues::of_json(&json, room)
    }

    pub(super) fn of_json(state: &Value, room: Option<&RoomName>) -> StateValues {
        let mut values = StateValues::default();
        values.collect(room.and_then(|room| state.get(&**room)).unwrap_or(state));
        values
    }

    pub(super) fn contains(&self, value: &Value) -> bool {
        self.texts.contains(&value.to_string())
    }

    /// Draws a value that has the same type as `like`.
    pub(super) fn draw_like(&self, like: &Value, random: &mut Random) -> Option<Value> {
        let has_type = |value: &&Value| std::mem::discriminant(*value) == std::mem::discriminant(like);
        let candidates = Vec::from_iter(self.values.iter().filter(has_type));
        (!candidates.is_empty()).then(|| pick(random, &candidates).clone())
    }

    fn collect(&mut self, value: &Value) {
        match value {
            Value::Array(items) => {
                for item in items.iter() {
                    self.collect(item);
                }
            }
            Value::Object(fields) => {
                for (key, field) in fields {
                    // JSON turns the numeric ids of a map into strings.
                    self.add(key.parse::<u32>().map_or_else(|_| key.as_str().into(), Value::from));
                    self.collect(field);
                }
            }
            Value::String(_) | Value::Number(_) => self.add(value.clone()),
            Value::Bool(_) | Value::Null => {}
        }
    }

    fn add(&mut self, value: Value) {
        let text = value.to_string();
        if text.len() <= STRING_BYTES_MAX && self.texts.insert(text) {
            self.values.push(value);
        }
    }
}

/// The arguments of one probe.
#[derive(Clone, Default)]
pub(super) struct ProbeArguments {
    pub(super) values: Vec<Value>,
    /// Those values that were taken from the state. If one of them is itself a secret, no user could have passed it.
    pub(super) from_state: Vec<Value>,
}

impl From<Vec<Value>> for ProbeArguments {
    fn from(values: Vec<Value>) -> ProbeArguments {
        ProbeArguments { values, from_state: Vec::new() }
    }
}

/// The arguments that the users' ids and the recent calls suggest.
pub(super) struct ArgumentSources {
    ids: Vec<Value>,
    /// The arguments of each call that has any.
    lists: Vec<Vec<Value>>,
    /// The ids, the calls' arguments, and the parts of those arguments.
    values: Vec<Value>,
}

impl ArgumentSources {
    pub(super) fn new(users: &[Caller], calls: impl Iterator<Item = Vec<Value>>) -> ArgumentSources {
        let ids = Vec::from_iter(users.iter().map(|user| Value::from(user.id())));
        let lists = Vec::from_iter(calls.filter(|arguments| !arguments.is_empty()));
        let mut values = ids.clone();
        for argument in lists.iter().flatten() {
            values.push(argument.clone());
            match argument {
                Value::Object(fields) => values.extend(fields.values().cloned()),
                Value::Array(items) => values.extend(items.iter().cloned()),
                _ => {}
            }
        }
        ArgumentSources { ids, lists, values }
    }

    /// Draws `count` arguments.
    pub(super) fn draw(&self, count: usize, random: &mut Random) -> Vec<Value> {
        (0..count).map(|_| pick(random, &self.values)).collect()
    }

    /// Draws several lists of arguments for a view. The simplest come first, because the first leak is the one reported.
    pub(super) fn draw_for_view(
        &self,
        state: &StateValues,
        is_select: bool,
        random: &mut Random,
    ) -> Vec<ProbeArguments> {
        let mut lists = vec![Vec::new(), vec![pick(random, &self.ids)], self.draw(1, random)];
        lists.extend((!self.lists.is_empty()).then(|| pick(random, &self.lists)));
        let mut all = Vec::from_iter(lists.into_iter().map(ProbeArguments::from));
        all.push(self.mixed(1, state, random));
        all.push(self.mixed(2, state, random));
        if is_select {
            // `usePages` passes this after the page's own arguments.
            let mut paged = self.mixed(random.below(3) as usize, state, random);
            paged.values.push(json!({"limit": 50, "after": null}));
            all.push(paged);
        }
        all
    }

    /// Draws `count` arguments, most of them from the state. An empty object stands for a filter that selects everything.
    fn mixed(&self, count: usize, state: &StateValues, random: &mut Random) -> ProbeArguments {
        let mut arguments = ProbeArguments::default();
        for _ in 0..count {
            let value = if chance(random, 20) {
                json!({})
            } else if state.values.is_empty() || chance(random, 20) {
                pick(random, &self.values)
            } else {
                let value = pick(random, &state.values);
                arguments.from_state.push(value.clone());
                value
            };
            arguments.values.push(value);
        }
        arguments
    }
}
