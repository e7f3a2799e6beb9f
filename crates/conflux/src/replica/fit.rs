//! Checks whether new code is compatible with the state that it would continue with.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::difference::{Difference, missing_paths, paths_in_texts};
use conflux_core::hints;
use conflux_core::{Container, Payload, RoomName, Store, all_agendas};

fn text(state: &impl Payload) -> String {
    let mut text = Vec::new();
    state.write_json(&mut text).ok().and_then(|()| String::from_utf8(text).ok()).unwrap_or_else(|| "null".into())
}

/// Returns the first paths at which two states differ.
pub(crate) fn differences<S: Payload>(before: &S, after: &S) -> Vec<Difference> {
    match after.patch_from(before) {
        Some(patch) if patch == b"[]" => Vec::new(),
        _ => paths_in_texts(&text(before), &text(after)),
    }
}

/// Returns a warning if the initial state of the `new` container has added fields that the migrated state, `converted`,
/// lacks.
pub(crate) fn missing_fields<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Option<String> {
    let of_room = |container: &C, state: &C::State, room: &RoomName| {
        let mut text = Vec::new();
        container.rooms()?.write_room(state, room, &mut text).ok()?;
        String::from_utf8(text).ok()
    };
    // A room that does not exist has the initial state.
    let any_room = RoomName::new("any").expect("the name is valid");
    let [earlier, initial] = [&**store.container(), new].map(|it| match of_room(it, &it.initial(), &any_room) {
        Some(text) => conflux_core::plain_json::from_str(&text).unwrap_or_default(),
        None => it.initial().to_json().unwrap_or_default(),
    });
    if earlier == initial || store.goes_back_to(new) {
        return None;
    }
    let missing_in = |text: String| Some(missing_paths(&earlier, &initial, &text)).filter(|paths| !paths.is_empty());
    let missing = match new.rooms() {
        Some(rooms) => rooms.names(converted).iter().find_map(|room| missing_in(of_room(new, converted, room)?)),
        None => missing_in(text(converted)),
    };
    missing.map(|missing| {
        format!(
            "the state would lack state{}, which is new in the initial state. Only top-level keys are added automatically: raise \
             `version`, and add it in `migrate`",
            missing.join(", state")
        )
    })
}

/// Returns a warning each for the open effects and for the timers that the `new` container would no longer list.
pub(crate) fn lost_work<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Vec<String> {
    let elapsed = store.stamps().elapsed;
    let before = Work::of(&**store.container(), store.state(), elapsed);
    if before.effects.is_empty() && before.timers.is_empty() {
        return Vec::new();
    }
    let after = Work::of(new, converted, elapsed);
    let mut warnings = Vec::new();
    let lost: Vec<_> = before.effects.iter().filter(|(id, _)| !after.effects.contains_key(*id)).collect();
    if !lost.is_empty() && !after.has_failed {
        let kinds: BTreeSet<&str> = lost.iter().map(|(_, kind)| &***kind).collect();
        let (count, kinds) = (lost.len(), Vec::from_iter(kinds).join(", "));
        warnings
            .push(format!("open effects would never run, because `effects` would not list them: {count} of {kinds}"));
    }
    let count = before.timers.difference(&after.timers).count();
    if count > 0 && !after.has_failed {
        warnings.push(format!("timers would never fire, because `wake` would not return them: {count}"));
    }
    warnings
}

/// The work that a state asks the leader to do.
#[derive(Default)]
struct Work {
    /// The kind of each open effect, by its room and id.
    effects: BTreeMap<(Option<RoomName>, Arc<str>), Arc<str>>,
    /// The rooms that have a timer.
    timers: BTreeSet<Option<RoomName>>,
    has_failed: bool,
}

impl Work {
    fn of<C: Container>(container: &C, state: &C::State, elapsed: Duration) -> Work {
        let mut work = Work::default();
        for (room, agenda) in all_agendas(container, state, elapsed) {
            work.has_failed |= agenda.failure().is_some();
            work.timers.extend(agenda.wake.ok().flatten().map(|_| room.clone()));
            let effects = agenda.effects.into_iter().flatten();
            work.effects.extend(effects.map(|effect| ((room.clone(), effect.id), effect.kind)));
        }
        work
    }
}

/// Names the features that nodes of format level 2 lack, and that only the `new` container uses.
pub(crate) fn added_features<C: Container>(running: &C, new: &C) -> Vec<&'static str> {
    let known = running.runtime().newer_features();
    new.runtime().newer_features().into_iter().filter(|feature| !known.contains(feature)).collect()
}

/// Describes how `version` and `migrate` contradict each other, if they do.
pub(crate) fn version_mismatch<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Option<String> {
    let (running, version) = (store.container(), new.version());
    if store.goes_back_to(new) {
        return None;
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
        hints::extends(new, store.state(), converted)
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
