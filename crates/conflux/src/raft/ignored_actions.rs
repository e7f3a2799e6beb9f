//! Detects actions that another version of the application code produced and that the current reducer ignores.
//!
//! A reducer returns the state unchanged for an action that it does not know. Renaming an action type, or an operation
//! named in another field, therefore silently loses state. An action may also legitimately change nothing. A whole kind
//! of action that changes nothing indicates a loss; a few such actions within a kind may not.

use std::collections::BTreeMap;
use std::io::Write;

use conflux_core::{Batch, Committed, Container, Digest, Payload, Record, Store, Verdict};
use serde_json::{Map, Value};

/// How many bytes of state `check_batch` may hash to detect actions that change nothing. Beyond this, it checks only a
/// sample of the actions.
const CHECKED_BYTES: u64 = 512 << 20;

/// Once `CHECKED_BYTES` is used up, `check_batch` checks this many actions of each kind for a change, then ever fewer.
/// It stops checking a kind once one of its actions changes the state.
const CHECKED_PER_KIND: u64 = 32;

/// How many bytes of state `compare_action` may hash per action type. The budget is per type so that a frequent type
/// cannot use up the checks of a rare one.
const TYPE_BYTES: u64 = 128 << 20;

/// The lower budget that replaces `TYPE_BYTES` once actions of a type are known to change the state.
const KNOWN_TYPE_BYTES: u64 = 16 << 20;

/// The bytes charged to a type's hashing budget when two states that share structure are compared without hashing.
const COMPARISON_BYTES: u64 = 1 << 10;

/// The maximum number of action types tracked.
const TYPES_MAX: usize = 1024;

/// The maximum number of distinct values that a string field, such as `op`, may have for actions to be grouped by it.
const TEXTS_MAX: usize = 8;

/// The maximum length in bytes of a string that identifies a kind of action.
const TEXT_BYTES_MAX: usize = 64;

const FIELDS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct IgnoredActions {
    types: BTreeMap<String, ActionTypeCounts>,
    digested: u64,
}

/// A report on the actions that another version of the application code produced and that the current reducer ignores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ignored {
    /// The kinds of action that never changed the state, each with its number of actions. A kind is an action type,
    /// optionally narrowed by the value of a string field.
    pub(crate) kinds: Vec<(String, u64)>,
    /// The action types that were ignored only sometimes, as (type, checked actions without a change, all actions).
    pub(crate) some: Vec<(String, u64, u64)>,
    /// The action types that were never run through the reducer, each with its number of actions.
    pub(crate) untried: Vec<(String, u64)>,
    /// The number of actions that were run through the reducer.
    pub(crate) tried: u64,
}

/// The counts for one action type.
#[derive(Default)]
struct ActionTypeCounts {
    all: ActionCounts,
    digested: u64,
    skipped: u64,
    /// The counts for this action type, by the name and value of each string field. `None` for a field with too many or
    /// too long values.
    fields: BTreeMap<String, Option<BTreeMap<String, ActionCounts>>>,
}

/// The number of actions, and how many of the sampled ones changed the state.
#[derive(Default)]
struct ActionCounts {
    actions: u64,
    with_change: u64,
    without: u64,
}

impl ActionCounts {
    /// Returns whether the next action of this kind belongs to the sample that is checked for a change. Sampling ends
    /// once one action has changed the state.
    fn is_open(&self) -> bool {
        self.with_change == 0 && (self.actions < CHECKED_PER_KIND || self.actions.is_power_of_two())
    }

    fn is_ignored(&self) -> bool {
        self.with_change == 0 && self.without > 0
    }

    fn add(&mut self, changes_state: Option<bool>) {
        self.actions += 1;
        self.with_change += u64::from(changes_state == Some(true));
        self.without += u64::from(changes_state == Some(false));
    }
}

impl ActionTypeCounts {
    fn is_open(&self, texts: &[(String, String)]) -> bool {
        let is_open = |(field, text): &(String, String)| match self.fields.get(field) {
            None => true,
            Some(None) => false,
            Some(Some(seen)) => seen.get(text).is_none_or(ActionCounts::is_open),
        };
        self.all.is_open() || texts.iter().any(is_open)
    }

    fn add(&mut self, texts: Vec<(String, String)>, changes_state: Option<bool>) {
        self.all.add(changes_state);
        for (field, text) in texts {
            if self.fields.len() == FIELDS_MAX && !self.fields.contains_key(&field) {
                continue;
            }
            let seen = self.fields.entry(field).or_insert_with(|| Some(BTreeMap::new()));
            let Some(by_text) = seen else { continue };
            if text.len() > TEXT_BYTES_MAX || (by_text.len() == TEXTS_MAX && !by_text.contains_key(&text)) {
                *seen = None;
                continue;
            }
            by_text.entry(text).or_default().add(changes_state);
        }
    }

    /// Yields (field, value, counts) for each string field whose values repeat, and so probably select an operation.
    /// Other fields are assumed to hold names or free text.
    fn kinds(&self) -> impl Iterator<Item = (&str, &str, &ActionCounts)> {
        let is_few = |seen: &BTreeMap<String, ActionCounts>| {
            let actions: u64 = seen.values().map(|seen| seen.actions).sum();
            seen.len() > 1 && 2 * seen.len() as u64 <= actions + 1
        };
        let distinguished = self
            .fields
            .iter()
            .filter_map(move |(field, seen)| Some((field, seen.as_ref().filter(|seen| is_few(seen))?)));
        distinguished.flat_map(|(field, seen)| seen.iter().map(move |(text, seen)| (&**field, &**text, seen)))
    }
}

impl IgnoredActions {
    /// Records which actions of `batch`, written by other application code, change the state under the current reducer.
    /// Call this before applying the batch to `store`.
    pub(crate) fn check_batch<C: Container>(&mut self, store: &Store<C>, batch: &Batch<C>) {
        if batch.header.prev != store.head() {
            return;
        }
        let actions = batch.records.iter().filter_map(|record| match record {
            Record::Call { verdict: Verdict::Action(action), .. } => Some(name_and_fields(&**action)),
            _ => None,
        });
        let summaries: Vec<(String, Vec<(String, String)>)> = actions.collect();
        let checks_all = self.digested < CHECKED_BYTES;
        let is_open = |name: &String, texts: &[(String, String)]| {
            checks_all || self.types.get(name).is_none_or(|seen| seen.is_open(texts))
        };
        // Checking actions one by one requires a copy of the state.
        let mut open = summaries
            .iter()
            .any(|(name, texts)| is_open(name, texts))
            .then(|| (store.actions_in(batch).unwrap_or_default(), (**store.state()).clone()));
        // The digest of the current state, if already computed.
        let mut known = None;
        for (nth, (name, texts)) in summaries.into_iter().enumerate() {
            if self.types.len() == TYPES_MAX && !self.types.contains_key(&name) {
                continue;
            }
            let seen = self.types.entry(name).or_default();
            let mut changes_state = None;
            if let Some((actions, state)) = &mut open
                && let Some(action) = actions.get(nth)
            {
                let is_open = checks_all || seen.is_open(&texts);
                let before = is_open.then(|| known.take().unwrap_or_else(|| digest(state, &mut self.digested)));
                // The store reports a failing reducer later.
                let reduced = action.reduce(store.container(), state);
                known = before.is_some().then(|| digest(state, &mut self.digested));
                changes_state = before.map(|before| reduced.is_err() || Some(before) != known);
            }
            seen.add(texts, changes_state);
        }
    }

    /// Applies an action under both the `running` code and the `other` code that is to replace it, each to its own
    /// state, to detect actions that the new reducer ignores. Returns whether only the `running` state changed. A
    /// failing reducer counts as no change, and an action known to leave the `running` state unchanged is not held
    /// against `other`.
    pub(crate) fn compare_action<C: Container>(
        &mut self,
        action: &Committed<C>,
        running: (&C, &mut C::State),
        other: (&C, &mut C::State),
    ) -> bool {
        let (name, texts) = name_and_fields(&*action.action);
        let mut untracked = ActionTypeCounts { digested: TYPE_BYTES, ..ActionTypeCounts::default() };
        let has_capacity = self.types.len() < TYPES_MAX || self.types.contains_key(&name);
        let seen = if has_capacity { self.types.entry(name).or_default() } else { &mut untracked };
        let budget = if seen.is_open(&texts) || seen.all.is_ignored() { TYPE_BYTES } else { KNOWN_TYPE_BYTES };
        let should_check = seen.digested < budget;
        let mut changes_state = |(container, state): (&C, &mut C::State)| {
            if should_check && C::State::shares_parts() {
                let before = state.clone();
                let reduced = action.try_reduce(container, state);
                seen.digested += COMPARISON_BYTES;
                return Some(reduced.is_ok() && state.patch_from(&before).is_none_or(|patch| patch != b"[]"));
            }
            let before = should_check.then(|| digest(state, &mut seen.digested));
            let reduced = action.try_reduce(container, state);
            before.map(|before| reduced.is_ok() && before != digest(state, &mut seen.digested))
        };
        let had = changes_state(running);
        let has = changes_state(other);
        if had != Some(false) {
            seen.add(texts, has);
        }
        (had, has) == (Some(true), Some(false))
    }

    /// Counts an action that the caller did not run through the reducers, for example because time ran out.
    pub(crate) fn skip<C: Container>(&mut self, action: &Committed<C>) {
        let (name, _) = name_and_fields(&*action.action);
        if self.types.len() < TYPES_MAX || self.types.contains_key(&name) {
            self.types.entry(name).or_default().skipped += 1;
        }
    }

    pub(crate) fn ignored(self) -> Ignored {
        let mut ignored = Ignored::default();
        for (name, seen) in self.types {
            ignored.tried += seen.all.actions;
            if seen.skipped > 0 && seen.all.actions == 0 {
                ignored.untried.push((name, seen.skipped));
                continue;
            }
            if seen.all.is_ignored() {
                ignored.kinds.push((name, seen.all.actions));
                continue;
            }
            let mut reported = 0;
            for (field, text, kind) in seen.kinds().filter(|(_, _, kind)| kind.is_ignored()) {
                let parts = [&*name, "with", field, text];
                let words = parts.into_iter().filter(|part| !part.is_empty());
                ignored.kinds.push((words.collect::<Vec<_>>().join(" "), kind.actions));
                reported += kind.without;
            }
            if seen.all.without > reported {
                ignored.some.push((name, seen.all.without, seen.all.actions));
            }
        }
        ignored
    }
}

/// Hashes a state and adds its size in bytes to `digested`. Returns `None` if the state cannot be serialized.
fn digest(state: &impl Payload, digested: &mut u64) -> Option<Digest> {
    struct Counter<'a>(&'a mut u64);
    impl Write for Counter<'_> {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            *self.0 += bytes.len() as u64;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    state.write(&mut Counter(digested)).ok()
}

/// Returns an action's name (its Redux `type` or its serde variant) and its string fields.
fn name_and_fields(action: &impl Payload) -> (String, Vec<(String, String)>) {
    let json = action.to_json().unwrap_or_default();
    match &json {
        Value::String(variant) => (variant.clone(), Vec::new()),
        Value::Object(fields) => match (fields.get("type"), fields.iter().next()) {
            (Some(Value::String(name)), _) => (name.clone(), texts(fields)),
            (_, Some((variant, content))) if fields.len() == 1 => (
                variant.clone(),
                match content {
                    Value::Object(fields) => texts(fields),
                    Value::String(_) => vec![(String::new(), content.to_string())],
                    _ => Vec::new(),
                },
            ),
            _ => (String::new(), texts(fields)),
        },
        _ => (String::new(), Vec::new()),
    }
}

/// Returns the string fields of an action and of its direct child objects, such as `payload`. Values are JSON-encoded.
fn texts(fields: &Map<String, Value>) -> Vec<(String, String)> {
    let mut texts = Vec::new();
    for (name, value) in fields.iter().filter(|(name, _)| *name != "type") {
        match value {
            Value::String(_) => texts.push((name.clone(), value.to_string())),
            Value::Object(inner) => {
                let inner = inner.iter().filter(|(_, value)| value.is_string());
                texts.extend(inner.map(|(inner, value)| (format!("{name}.{inner}"), value.to_string())));
            }
            _ => {}
        }
    }
    texts
}
