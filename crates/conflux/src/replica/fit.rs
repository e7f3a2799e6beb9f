//! Checks whether new code is compatible with the state that it would continue with.

use conflux_core::difference::{Difference, missing_paths, paths_in_texts};
use conflux_core::hints;
use conflux_core::{Container, Payload, RoomName, Store};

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

/// Returns a warning if the `new` container lacks views that open pages may use.
pub(crate) fn removed_views<C: Container>(running: &C, new: &C) -> Option<String> {
    let (before, after) = (running.users(), new.users());
    let removed: Vec<&str> = before.views().filter(|name| after.views().all(|kept| kept != *name)).collect();
    (!removed.is_empty()).then(|| format!("pages that are open would lose these views: {}", removed.join(", ")))
}

/// Describes how `version` and `migrate` contradict each other, if they do.
pub(crate) fn version_mismatch<C: Container>(store: &Store<C>, new: &C, converted: &C::State) -> Option<String> {
    let (running, version) = (store.container(), new.version());
    if store.goes_back_to(new) {
        return None;
    }
    if let Some(ignored) = new.ignored_version().filter(|ignored| Some(*ignored) != running.ignored_version()) {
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
