//! Checks whether open pages could continue with the views of new code.
//!
//! Both versions of each view run on a few rooms. Callers and arguments are guessed from the keys and values of the
//! state, so a failure counts only if the running view succeeds with the same guess, or if nothing was guessed.

use std::time::Duration;

use conflux_core::addressing::{kinds, sorts_rooms, views_beyond};
use conflux_core::plain_json::{entries, items};
use conflux_core::room_kind;
use conflux_core::{Caller, Container, RoomName, Users, ViewError};
use serde_json::Value;
use tokio::time::Instant;

use crate::replica::rooms::state_text;

const ROOMS_MAX: usize = 8;
const GUESSES_MAX: usize = 12;

/// The number of results of one view that are compared in each room.
const COMPARED_MAX: usize = 3;

/// After this time, a view is not tried with further guesses or rooms.
const VIEW_TIME_MAX: Duration = Duration::from_millis(500);

/// How many levels of a state are searched for guesses, and how many levels of results are compared.
const LEVELS_MAX: usize = 4;

/// A container's views and the state that they see.
struct Side<'a, C: Container>(Users<C::State, C::Method>, &'a C::State);

/// Returns a warning for each way in which the views of `new`, on the `converted` state, would break open pages.
pub(crate) fn warnings<C: Container>(
    (running, state): (&C, &C::State),
    (new, converted): (&C, &C::State),
) -> Vec<String> {
    let (before, after) = (Side::<C>(running.users(), state), Side::<C>(new.users(), converted));
    let removed = views_beyond(running, new);
    let lost =
        (!removed.is_empty()).then(|| format!("pages that are open would lose these views: {}", removed.join(", ")));
    // Pages must open the rooms by their new names in any case.
    if after.0.views().next().is_none() || sorts_rooms(running, new) {
        return lost.into_iter().collect();
    }
    let rooms = running.rooms().map_or(vec![None], |rooms| {
        let names = rooms.names(state);
        let like = |example: RoomName| {
            let alike = names.iter().filter(|room| rooms.kinds().is_empty() || room.kind() == example.kind());
            // A room that does not exist has the initial state.
            Vec::from_iter(alike.take(ROOMS_MAX).chain([&example]).cloned().map(Some))
        };
        room_kind::one_of_each(kinds(new), "any").into_iter().flat_map(like).collect()
    });
    let with_guesses = |room: Option<RoomName>| {
        let mut guesses = vec![Value::from("anyone"), Value::from(0)];
        guess(&state_text(running, state, room.as_ref()).unwrap_or_default(), 0, &mut guesses);
        (room, guesses)
    };
    let rooms: Vec<_> = rooms.into_iter().map(with_guesses).collect();
    let tried = after.0.views().filter_map(|name| {
        let has_view = |room: Option<&RoomName>| {
            room_kind::find(kinds(new), room).is_none_or(|kind| kind.views.iter().any(|view| view == name))
        };
        try_view(name, &before, &after, rooms.iter().filter(|(room, _)| has_view(room.as_ref())))
    });
    lost.into_iter().chain(tried).collect()
}

fn try_view<'a, C: Container>(
    name: &str,
    before: &Side<'_, C>,
    after: &Side<'_, C>,
    rooms: impl Iterator<Item = &'a (Option<RoomName>, Vec<Value>)>,
) -> Option<String> {
    let (is_new, is_bare) = (before.0.views().all(|known| known != name), !after.0.may_take_arguments(name));
    let (mut failure, mut has_answered, begun) = (None, false, Instant::now());
    'rooms: for (room, guesses) in rooms {
        let place = room.as_ref().map(|room| format!(" in room {room:?}")).unwrap_or_default();
        let callers = guesses.iter().filter_map(|guess| Caller::new(guess.as_str()?).ok());
        let mut compared = 0;
        for caller in callers {
            let mut is_shared = true;
            for arguments in [&[][..]].into_iter().chain(guesses.chunks(1).filter(|_| !is_bare)) {
                let [old, new] = [before, after].map(|it| it.0.run_in(room.as_ref(), name, it.1, &caller, arguments));
                is_shared &= (old.is_shared || is_new) && new.is_shared;
                match (old.value, new.value) {
                    (old, Err(ViewError::Failed(why))) => {
                        let is_certain = is_bare && new.is_shared;
                        let warning = format!("the view {name} would fail{place}: {why}");
                        if is_certain && old.is_ok() {
                            return Some(warning);
                        }
                        failure = failure.or((old.is_ok() || is_certain && is_new).then_some(warning));
                    }
                    (Ok(old), Ok(new)) => {
                        if let Some(change) = changed_shape(name, &old, &new, 0) {
                            return Some(format!("pages that are open would {change}"));
                        }
                        (has_answered, compared) = (true, compared + 1);
                    }
                    _ => has_answered = true,
                }
                if begun.elapsed() > VIEW_TIME_MAX {
                    break 'rooms;
                }
                if compared == COMPARED_MAX {
                    continue 'rooms;
                }
            }
            if is_shared {
                break;
            }
        }
    }
    failure.filter(|_| !has_answered)
}

/// Collects values that may be ids: the first key of each collection, and the scalars of its first item.
fn guess(text: &str, level: usize, found: &mut Vec<Value>) {
    if level > LEVELS_MAX || found.len() >= GUESSES_MAX {
        return;
    }
    let mut add = |value: Value| {
        if !found.contains(&value) {
            found.push(value);
        }
    };
    if let Some(entries) = entries(text) {
        // The keys of the root are the names of fields.
        if let Some((key, _)) = entries.first().filter(|_| level > 0) {
            add((**key).into());
        }
        for (_, text) in entries.iter().take(if level == 0 { GUESSES_MAX } else { 2 }) {
            guess(text, level + 1, found);
        }
    } else if let Some(items) = items(text) {
        items.iter().take(1).for_each(|text| guess(text, level + 1, found));
    } else if let Ok(value @ (Value::String(_) | Value::Number(_))) = conflux_core::plain_json::from_str(text) {
        add(value);
    }
}

/// Returns the kind of a JSON value, or `None` for null, which may stand for any kind.
fn kind(text: &str) -> Option<&'static str> {
    Some(match text.as_bytes().first()? {
        b'{' => "an object",
        b'[' => "a list",
        b'"' => "a string",
        b't' | b'f' => "a boolean",
        b'n' => return None,
        _ => "a number",
    })
}

/// Describes what a page would notice at the first place where the new result lacks a field, or has another kind of value.
fn changed_shape(path: &str, old: &str, new: &str, level: usize) -> Option<String> {
    let (was, is) = (kind(old)?, kind(new)?);
    if was != is {
        return Some(format!("get another kind of value from the view {path}: {is} instead of {was}"));
    }
    if old == new || level == LEVELS_MAX {
        return None;
    }
    if let (Some(old), Some(new)) = (entries(old), entries(new)) {
        let new: std::collections::BTreeMap<_, _> = new.into_iter().collect();
        return old.iter().find_map(|(key, old)| match new.get(key) {
            Some(new) => changed_shape(&format!("{path}.{key}"), old, new, level + 1),
            None => kind(old).map(|_| format!("no longer get the field {key:?} from the view {path}")),
        });
    }
    // The order of the items may have changed, so only lists of one kind can be compared, and any new item may match.
    let alike = |text| items(text).filter(|all| all.iter().all(|item| kind(item) == kind(all[0])));
    let (first, path) = (*alike(old)?.first()?, format!("{path}[0]"));
    let changes = alike(new)?.into_iter().map(|item| changed_shape(&path, first, item, level + 1));
    changes.collect::<Option<Vec<_>>>()?.into_iter().next()
}

#[cfg(test)]
mod tests {
    use super::changed_shape;

    #[test]
    fn a_list_loses_a_field_only_if_no_item_has_it() {
        let old = r#"[{"image":1,"text":"a"},{"text":"b"}]"#;
        assert_eq!(changed_shape("feed", old, r#"[{"text":"b"},{"image":1,"text":"a"}]"#, 0), None);
        assert_eq!(changed_shape("feed", old, "[]", 0), None);
        let change = changed_shape("feed", old, r#"[{"text":"a"},{"text":"b"}]"#, 0);
        assert_eq!(change.as_deref(), Some(r#"no longer get the field "image" from the view feed[0]"#));
    }
}
