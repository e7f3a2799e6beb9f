//! Checks whether new code is compatible with the state that it would continue with.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{kinds, method_in, methods_beyond, sorts_rooms};
use conflux_core::difference::{Difference, missing_paths, paths_in_texts};
use conflux_core::mutation::{NO_REDUCER, SCHEDULE, TIMER};
use conflux_core::sleep::{self, Row, Transition};
use conflux_core::{Committed, Container, Failure, Payload, RoomName, SharedAction, Store, all_agendas};
use conflux_core::{hints, room_kind};
use serde_json::Value;

use crate::replica::rooms::state_text;

pub(super) fn text_of(state: &impl Payload) -> String {
    let mut text = Vec::new();
    state.write_json(&mut text).ok().and_then(|()| String::from_utf8(text).ok()).unwrap_or_else(|| "null".into())
}

/// Returns the first paths at which two states differ.
pub(crate) fn differences<S: Payload>(before: &S, after: &S) -> Vec<Difference> {
    match after.patch_from(before) {
        Some(patch) if patch == b"[]" => Vec::new(),
        _ => paths_in_texts(&text_of(before), &text_of(after)),
    }
}

/// Like [`differences`], for an upgrade to `new`. If that sorts rooms into kinds, returns the number of rooms of each kind
/// instead, because a renamed room would look like a removed one.
pub(crate) fn changes<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Vec<Difference> {
    let Some(rooms) = new.rooms().filter(|_| sorts_rooms(&**store.container(), new)) else {
        return differences(&**store.state(), converted);
    };
    let names = rooms.names(converted);
    let count = |kind: &str| names.iter().filter(|room| room.kind() == kind).count();
    let counts = Vec::from_iter(rooms.kinds().iter().map(|kind| format!("{} of {}", count(&kind.name), kind.name)));
    let left = format!("{} without a kind", room_count(store));
    let right = counts.join(", ");
    vec![Difference { path: " (rooms)".into(), left: Some(left.into()), right: Some(right.into()) }]
}

/// Returns whether the `new` container has no use for a committed action, which is not a fault. That holds for a patch of
/// another version's state, and for the action of a method that has become a mutation.
pub(crate) fn is_obsolete<C: Container>(store: &Store<C>, new: &C, action: &Committed<C>, state: &C::State) -> bool {
    if action.action.patch_length().is_some() {
        return !sleep::has_same_versions(&**store.container(), new);
    }
    let lacks_reducer = |failure: Failure| failure.message.ends_with(NO_REDUCER);
    sleep::has_mutations(new) && action.try_reduce(new, &mut state.clone()).is_err_and(lacks_reducer)
}

/// Applies a committed action with the `new` container. A room that it loads is converted first.
pub(crate) fn try_action<C: Container>(
    store: &Store<C>,
    new: &C,
    action: &Committed<C>,
    state: &mut C::State,
) -> Result<(), Failure> {
    let rooms = new.rooms().filter(|_| !store.goes_back_to(new));
    let load = rooms
        .and_then(|it| Some((it, it.room_of_action(&action.action)?, it.transition_of(&action.action)?.loaded()?)));
    let Some((rooms, room, bytes)) = load else { return action.try_reduce(new, state) };
    let converted = sleep::converted((&**store.container(), new), state, &[(room.clone(), bytes.clone())], true)?;
    let row = Row { bytes: sleep::save_room(new, &converted, room)?, alarms: sleep::Alarms::default() };
    let mut action = action.clone();
    action.action = SharedAction::new(rooms.transition(room, Transition::Load { row, converted: None }));
    action.try_reduce(new, state)
}

fn room_count<C: Container>(store: &Store<C>) -> usize {
    store.container().rooms().map_or(0, |rooms| rooms.count(store.state()))
}

/// Returns a warning if an upgrade to `new` would drop rooms.
pub(crate) fn dropped_rooms<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Option<String> {
    let before = room_count(store);
    let after = new.rooms()?.count(converted);
    (after < before).then(|| format!("`sortRoom` would drop {} of {before} rooms, with their states", before - after))
}

/// Returns a warning if the initial state of the `new` container has added fields that the migrated state, `converted`,
/// lacks.
pub(crate) fn missing_fields<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Option<String> {
    if store.goes_back_to(new) {
        return None;
    }
    let of_room = |container: &C, state: &C::State, room: Option<&RoomName>| state_text(container, state, room).ok();
    let missing_like = |example: Option<RoomName>| {
        // A room that does not exist has the initial state. A new kind has no earlier one, and no rooms.
        let [earlier, initial] = [&**store.container(), new]
            .map(|it| conflux_core::plain_json::from_str::<Value>(&of_room(it, &it.initial(), example.as_ref())?).ok());
        let (earlier, initial) = earlier.zip(initial).filter(|(earlier, initial)| earlier != initial)?;
        let is_alike =
            |room: &RoomName| kinds(new).is_empty() || example.as_ref().is_some_and(|it| it.kind() == room.kind());
        let rooms =
            new.rooms().map_or(vec![None], |it| it.names(converted).into_iter().filter(is_alike).map(Some).collect());
        let mut missing = rooms
            .iter()
            .filter_map(|room| Some(missing_paths(&earlier, &initial, &of_room(new, converted, room.as_ref())?)));
        missing.find(|paths| !paths.is_empty())
    };
    let missing = match new.rooms() {
        Some(rooms) => room_kind::one_of_each(rooms.kinds(), "any").into_iter().map(Some).find_map(missing_like),
        None => missing_like(None),
    };
    missing.map(|missing| {
        format!(
            "the state would lack state{}, which is new in the initial state. Only top-level keys are added automatically: raise \
             `version`, and add it in `migrate`",
            missing.join(", state")
        )
    })
}

/// The open effects and the timers that new code would no longer list.
#[derive(Default)]
pub(crate) struct LostWork {
    effects: usize,
    kinds: BTreeSet<Arc<str>>,
    timers: usize,
    /// The removed mutations that timers or effects name.
    mutations: BTreeSet<String>,
}

impl LostWork {
    /// Adds the losses of a state that the `new` container turns into `converted`.
    pub(crate) fn add<C: Container>(&mut self, store: &Store<C>, new: &C, state: &C::State, converted: &C::State) {
        let elapsed = store.stamps().elapsed;
        // Rooms that are sorted into kinds may get other names.
        let has_names = !sorts_rooms(&**store.container(), new);
        let before = AskedWork::of(&**store.container(), state, elapsed, has_names);
        if before.effects.is_empty() && before.timers.is_empty() {
            return;
        }
        let after = AskedWork::of(new, converted, elapsed, has_names);
        if after.has_failed {
            return;
        }
        if sleep::has_mutations(new) && !methods_beyond(&**store.container(), new).is_empty() {
            let rooms = BTreeSet::from_iter(
                after.timers.iter().map(|(room, _)| room).chain(after.effects.keys().map(|(room, _)| room)),
            );
            for room in rooms.into_iter().map(Option::as_ref) {
                let names = scheduled_mutations(&state_text(new, converted, room).unwrap_or_default());
                let is_removed = |name: &String| method_in(new, room, name, Vec::new()).is_err();
                self.mutations.extend(names.into_iter().filter(is_removed));
            }
        }
        for (_, kind) in before.effects.into_iter().filter(|(id, _)| !after.effects.contains_key(id)) {
            self.effects += 1;
            self.kinds.insert(kind);
        }
        self.timers += match has_names {
            true => before.timers.difference(&after.timers).count(),
            false => before.timers.len().saturating_sub(after.timers.len()),
        };
    }

    pub(crate) fn warnings(self) -> Vec<String> {
        let LostWork { effects, timers, .. } = &self;
        let kinds = Vec::from_iter(self.kinds.iter().cloned()).join(", ");
        let of_effects =
            format!("open effects would never run, because `effects` would not list them: {effects} of {kinds}");
        let of_timers = format!("timers would never fire, because `wake` would not return them: {timers}");
        let of_mutations = format!(
            "timers or open effects still name mutations that the new code lacks: {}. Keep those until they are over",
            Vec::from_iter(self.mutations.iter().cloned()).join(", ")
        );
        [(effects, of_effects), (timers, of_timers), (&self.mutations.len(), of_mutations)]
            .into_iter()
            .filter(|(count, _)| **count > 0)
            .map(|it| it.1)
            .collect()
    }
}

/// Returns the mutations that the timers and effects in the JSON of a room's state name.
fn scheduled_mutations(state: &str) -> BTreeSet<String> {
    let state: Value = conflux_core::plain_json::from_str(state).unwrap_or_default();
    let names = |part: &str, field: &'static str| {
        let entries = state[SCHEDULE][part].as_object().into_iter().flat_map(|entries| entries.values());
        entries.filter_map(move |entry| entry[field].as_str().map(str::to_owned))
    };
    names("timers", "mutation").chain(names("effects", "done")).chain(names("effects", "progress")).collect()
}

/// The work that a state asks the leader to do.
#[derive(Default)]
struct AskedWork {
    /// The kind of each open effect, by its room and id.
    effects: BTreeMap<(Option<RoomName>, Arc<str>), Arc<str>>,
    /// The rooms that have a timer, each with whether a mutation has set it. A timer of `wake` cannot stand in for such a one.
    timers: BTreeSet<(Option<RoomName>, bool)>,
    has_failed: bool,
}

impl AskedWork {
    fn of<C: Container>(container: &C, state: &C::State, elapsed: Duration, has_names: bool) -> AskedWork {
        let mut work = AskedWork::default();
        for (room, agenda) in all_agendas(container, state, elapsed) {
            work.has_failed |= agenda.failure().is_some();
            if let Ok(Some(wake)) = &agenda.wake {
                work.timers.insert((room.clone(), wake.method.call_name().as_deref() == Some(TIMER)));
            }
            let effects = agenda.effects.into_iter().flatten();
            work.effects.extend(effects.map(|effect| ((room.clone().filter(|_| has_names), effect.id), effect.kind)));
        }
        work
    }
}

/// Describes how `version` and `migrate` contradict each other, if they do.
pub(crate) fn version_mismatch<C: Container>(
    store: &Store<C>,
    new: &C,
    state: &C::State,
    converted: &C::State,
) -> Option<String> {
    let running = store.container();
    let version = new.version();
    if store.goes_back_to(new) {
        return None;
    }
    // The `migrate` of a kind runs only if its version changes.
    if !kinds(new).is_empty() {
        let (kind, present, version) = store.lowered_version(new)?;
        return Some(format!(
            "the version of {kind} decreases from {present} to {version}: keep `version` in all later code"
        ));
    }
    if let Some(ignored) =
        new.runtime().ignored_version().filter(|ignored| Some(*ignored) != running.runtime().ignored_version())
    {
        return Some(format!(
            "`version` {ignored} has no effect without `migrate`, and the cluster records version {version}: export `migrate` too, or \
             leave `version` out"
        ));
    }
    if version < running.version() {
        let present = running.version();
        return Some(format!(
            "the version decreases from {present} to {version}: keep `version` and `migrate` in all later code"
        ));
    }
    if version > running.version() || !hints::migrates(new) {
        return None;
    }
    let is_harmless = || {
        let mut again = converted.clone();
        hints::extends(new, state, converted)
            && new.take_over(new, &mut again, true).is_ok()
            && hints::extends(new, converted, &again)
    };
    (!is_harmless()).then(|| {
        format!(
            "`migrate` changes the state while `version` stays {version}, so the next upgrade would convert it again: export \
             `version` {}, and convert only states of earlier versions",
            version.saturating_add(1)
        )
    })
}
