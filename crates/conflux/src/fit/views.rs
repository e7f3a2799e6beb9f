//! Checks whether open pages could continue with the views of new code.
//!
//! Both versions of each view run on a few rooms, besides those of `open_views.rs`. Callers and arguments are guessed from the keys and values of the
//! state, so a failure counts only if the running view succeeds with the same guess, or if nothing was guessed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::addressing::{kinds, views_beyond};
use conflux_core::conversion::Conversion;
use conflux_core::plain_json::{entries, items};
use conflux_core::room_kind;
use conflux_core::{Caller, Container, RoomName, Users, ViewError, ViewRun, ViewUse, overrun};
use serde_json::Value;
use tokio::time::Instant;

use crate::fit::change::{Change, text_in};
use crate::fit::finding::Finding;

const ROOMS_MAX: usize = 8;
const GUESSES_MAX: usize = 12;

/// The number of results of one view that are compared in each room.
const COMPARED_MAX: usize = 3;

/// A warning names this many fields, because the keys of an object may be ids. A view gets as many warnings of each kind.
const NAMED_MAX: usize = 20;

/// Views are tried on further rooms for this long, plus a quarter of the time of the other checks. They are the slowest check.
const GUESSING_TIME: Duration = Duration::from_secs(1);

/// After this time, a view is not tried with further guesses or rooms.
const VIEW_TIME_MAX: Duration = Duration::from_millis(500);

/// How many levels of a state are searched for guesses, and how many levels of results are compared.
const LEVELS_MAX: usize = 4;

/// A container's views and the state that they see.
struct Side<'a, C: Container>(Users<C::State, C::Method>, &'a C::State);

/// The users and the arguments with which the views of one room are tried.
struct RoomGuesses {
    room: Option<RoomName>,
    callers: Vec<Caller>,
    arguments: Vec<Value>,
}

#[derive(Default)]
pub(super) struct Views {
    pub(super) findings: Vec<Finding>,
    /// The views whose values the contracts have compared. They are only tried for failures.
    pub(super) typed: BTreeSet<String>,
    /// The other views that both versions have, and those of them for which both have returned a value that is not empty.
    kept: BTreeSet<String>,
    compared: BTreeSet<String>,
    /// When the first rooms had been tried, and the time that guesses have taken since.
    spent: Option<(Instant, Duration)>,
}

impl Views {
    /// Tries the views on some rooms, with guesses.
    pub(super) fn add<C: Container>(&mut self, conversion: Conversion<'_, C>, change: &Change<'_, C>) {
        let has_time = self.spent.is_none_or(|(since, spent)| spent <= GUESSING_TIME + since.elapsed() / 5);
        if !has_time || !self.findings.is_empty() {
            return;
        }
        let begun = Instant::now();
        let ((), is_out_of_time) = overrun::during(|| compare(conversion, change, self));
        self.findings = self.findings.drain(..).map(|finding| mark_failure(finding, is_out_of_time)).collect();
        self.spent = Some(match self.spent {
            Some((since, spent)) => (since, spent + begun.elapsed()),
            None => (Instant::now(), Duration::ZERO),
        });
    }

    /// Compares the two results of a view that a page has open.
    pub(super) fn add_use(&mut self, view: &ViewUse, [old, new]: [ViewRun; 2], is_out_of_time: bool) {
        let name = &view.name;
        let has_failed =
            |finding: &Finding| matches!(finding.cause(), Finding::FailingView { view, .. } if view == name);
        match (old.value, new.value) {
            (Ok(_), Err(ViewError::Failed(failure))) if !self.findings.iter().any(has_failed) => {
                let finding = Finding::FailingView { view: name.clone(), room: view.room.clone(), failure };
                self.findings.push(finding.out_of_time_if(is_out_of_time));
            }
            (Ok(old), Ok(new)) if !self.typed.contains(name) => {
                let mut changes = ShapeChanges::default();
                changes.add(name, &old, &new, 0);
                let unknown = changes.describe().map(Finding::ChangedView).filter(|it| !self.findings.contains(it));
                let unknown = Vec::from_iter(unknown);
                self.findings.extend(unknown);
                if !is_empty(&old) {
                    self.compared.insert(name.clone());
                }
            }
            _ => {}
        }
    }

    /// Describes what the comparison has left out.
    pub(super) fn skipped(&self) -> Vec<String> {
        let uncompared = Vec::from_iter(self.kept.difference(&self.compared).map(String::as_str)).join(", ");
        let mut skipped = Vec::new();
        if !uncompared.is_empty() {
            skipped.push(format!(
                "the results of these views, for which no open page and no guess gave something to compare: {uncompared}"
            ));
        }
        if !self.compared.is_empty() {
            skipped.push(
                "the results of views, except for a sample of open pages and a few guessed users and arguments".into(),
            );
        }
        skipped
    }
}

/// A time limit explains a failure, but not another result.
fn mark_failure(finding: Finding, is_out_of_time: bool) -> Finding {
    let is_failure = matches!(finding, Finding::FailingView { .. });
    finding.out_of_time_if(is_out_of_time && is_failure)
}

/// An empty result has no fields to lose, so it does not count as a comparison.
fn is_empty(result: &str) -> bool {
    matches!(result, "null" | "[]" | "{}")
}

fn compare<C: Container>(conversion: Conversion<'_, C>, change: &Change<'_, C>, found: &mut Views) {
    let Conversion { before: running, next: new, .. } = conversion;
    let state = change.state;
    let before = Side::<C>(running.users(), state);
    let after = Side::<C>(new.users(), change.converted);
    let removed = views_beyond(running, new);
    if !removed.is_empty() {
        found.findings.push(Finding::RemovedViews(removed));
    }
    let is_kept = |name: &&str| before.0.views().any(|known| known == *name) && !found.typed.contains(*name);
    found.kept.extend(after.0.views().filter(is_kept).map(String::from));
    // Pages must open the rooms by their new names in any case.
    if after.0.views().next().is_none() || conversion.sorts_rooms() {
        return;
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
        let text = text_in(running, state, room.as_ref());
        guess(&text, 0, &mut guesses);
        let guessed = guesses.iter().filter_map(Value::as_str);
        let others = user_ids(&text).into_iter().filter(|id| guesses.iter().all(|guess| guess != id));
        let callers = guessed.chain(others).filter_map(|id| Caller::new(id).ok()).collect();
        RoomGuesses { room, callers, arguments: guesses }
    };
    let rooms: Vec<_> = rooms.into_iter().map(with_guesses).collect();
    for name in after.0.views() {
        let has_view = |room: Option<&RoomName>| {
            room_kind::find(kinds(new), room).is_none_or(|kind| kind.views.iter().any(|view| view == name))
        };
        try_view(name, &before, &after, rooms.iter().filter(|it| has_view(it.room.as_ref())), found);
    }
}

fn try_view<'a, C: Container>(
    name: &str,
    before: &Side<'_, C>,
    after: &Side<'_, C>,
    rooms: impl Iterator<Item = &'a RoomGuesses>,
    found: &mut Views,
) {
    let is_new = before.0.views().all(|known| known != name);
    let is_bare = !after.0.may_take_arguments(name);
    let mut failure = None;
    let mut has_answered = false;
    let begun = Instant::now();
    let mut changes = ShapeChanges::default();
    'rooms: for RoomGuesses { room, callers, arguments: guesses } in rooms {
        let mut compared = 0;
        for caller in callers {
            let mut is_shared = true;
            for arguments in [&[][..]].into_iter().chain(guesses.chunks(1).filter(|_| !is_bare)) {
                let [old, new] = [before, after].map(|it| it.0.run_in(room.as_ref(), name, it.1, caller, arguments));
                is_shared &= (old.is_shared || is_new) && new.is_shared;
                match (old.value, new.value) {
                    (old, Err(ViewError::Failed(why))) => {
                        let is_certain = is_bare && new.is_shared;
                        let finding = Finding::FailingView { view: name.into(), room: room.clone(), failure: why };
                        if is_certain && old.is_ok() {
                            return found.findings.push(finding);
                        }
                        failure = failure.or((old.is_ok() || is_certain && is_new).then_some(finding));
                    }
                    (Ok(_), Ok(_)) if found.typed.contains(name) => {
                        has_answered = true;
                        compared += 1;
                    }
                    (Ok(old), Ok(new)) => {
                        has_answered = true;
                        changes.add(name, &old, &new, 0);
                        if !is_empty(&old) {
                            found.compared.insert(name.into());
                            compared += 1;
                        }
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
    if !has_answered {
        found.findings.extend(failure);
    }
    found.findings.extend(changes.describe().map(Finding::ChangedView));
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
        if let Some(text) = items.first() {
            guess(text, level + 1, found);
        }
    } else if let Ok(value @ (Value::String(_) | Value::Number(_))) = conflux_core::plain_json::from_str(text) {
        add(value);
    }
}

/// Returns the first strings of a JSON text that look like the ids of users, such as `guest:5f3a` and `login:anna`.
pub(crate) fn user_ids(text: &str) -> BTreeSet<&str> {
    let mut ids = BTreeSet::new();
    // The parts between strings start with a punctuation mark, so they never look like an id.
    for part in text.split('"') {
        let Some((issuer, subject)) = part.split_once(':') else { continue };
        let is_issuer = issuer.starts_with(char::is_alphabetic) && !issuer.contains(' ');
        if is_issuer && subject.starts_with(char::is_alphanumeric) && !subject.contains(' ') {
            ids.insert(part);
        }
        if ids.len() == GUESSES_MAX {
            break;
        }
    }
    ids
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

/// The differences between the results of one view that a page would notice.
#[derive(Default)]
struct ShapeChanges {
    /// The fields that the new results lack, by the path of their object.
    lost: BTreeMap<String, BTreeSet<String>>,
    /// The old and the new kind of a value, by its path.
    retyped: BTreeMap<String, (&'static str, &'static str)>,
}

impl ShapeChanges {
    fn count(&self) -> usize {
        self.lost.values().map(BTreeSet::len).sum::<usize>() + self.retyped.len()
    }

    fn add(&mut self, path: &str, old: &str, new: &str, level: usize) {
        let (Some(was), Some(is)) = (kind(old), kind(new)) else { return };
        if was != is {
            self.retyped.insert(path.into(), (was, is));
        }
        if was != is || old == new || level == LEVELS_MAX {
            return;
        }
        if let (Some(old), Some(new)) = (entries(old), entries(new)) {
            let new = BTreeMap::from_iter(new);
            for (key, old) in old {
                match new.get(&key) {
                    Some(new) => self.add(&format!("{path}.{key}"), old, new, level + 1),
                    None if kind(old).is_some() => {
                        _ = self.lost.entry(path.into()).or_default().insert(key.into_owned())
                    }
                    None => {}
                }
            }
        } else if let Some(closest) = Self::of_lists(path, old, new, level) {
            self.retyped.extend(closest.retyped);
            for (path, fields) in closest.lost {
                self.lost.entry(path).or_default().extend(fields);
            }
        }
    }

    /// Compares the first item of the old list with the most similar item of the new one, because the order may have changed.
    /// Only lists whose items are of one kind can be compared.
    fn of_lists(path: &str, old: &str, new: &str, level: usize) -> Option<ShapeChanges> {
        let alike = |text| items(text).filter(|all| all.iter().all(|item| kind(item) == kind(all[0])));
        let first = *alike(old)?.first()?;
        let mut closest: Option<ShapeChanges> = None;
        for item in alike(new)? {
            let mut changes = ShapeChanges::default();
            changes.add(&format!("{path}[0]"), first, item, level + 1);
            if changes.count() == 0 {
                return None;
            }
            if closest.as_ref().is_none_or(|closest| changes.count() < closest.count()) {
                closest = Some(changes);
            }
        }
        closest
    }

    fn describe(&self) -> impl Iterator<Item = String> {
        let lost = self.lost.iter().take(NAMED_MAX).map(|(path, fields)| {
            let noun = if fields.len() == 1 { "field" } else { "fields" };
            let named = Vec::from_iter(fields.iter().take(NAMED_MAX).map(|field| format!("{field:?}"))).join(", ");
            let more = if fields.len() > NAMED_MAX {
                format!(" and {} more", fields.len() - NAMED_MAX)
            } else {
                String::new()
            };
            format!("no longer get the {noun} {named}{more} from the view {path}")
        });
        let retyped = self.retyped.iter().take(NAMED_MAX);
        let retyped = retyped
            .map(|(path, (was, is))| format!("get another kind of value from the view {path}: {is} instead of {was}"));
        let unnamed = self.lost.len().saturating_sub(NAMED_MAX) + self.retyped.len().saturating_sub(NAMED_MAX);
        lost.chain(retyped)
            .chain((unnamed > 0).then(|| format!("notice such changes at {unnamed} further paths of that view")))
    }
}

#[cfg(test)]
mod tests {
    use super::{ShapeChanges, user_ids};

    #[test]
    fn only_the_ids_of_users_are_taken_for_them() {
        let text =
            r#"{"members":{"guest:5f":1},"jobs":[{"by":"login:anna","at":"10:30","url":"https://x","t":"Note: a"}]}"#;
        assert_eq!(Vec::from_iter(user_ids(text)), ["guest:5f", "login:anna"]);
    }

    fn changes(old: &str, new: &str) -> Vec<String> {
        let mut changes = ShapeChanges::default();
        changes.add("feed", old, new, 0);
        changes.describe().collect()
    }

    #[test]
    fn a_list_loses_a_field_only_if_no_item_has_it() {
        let old = r#"[{"image":1,"text":"a"},{"text":"b"}]"#;
        assert!(changes(old, r#"[{"text":"b"},{"image":1,"text":"a"}]"#).is_empty());
        assert!(changes(old, "[]").is_empty());
        assert_eq!(
            changes(old, r#"[{"text":"a"},{"text":"b"}]"#),
            [r#"no longer get the field "image" from the view feed[0]"#]
        );
    }

    #[test]
    fn every_lost_field_is_named() {
        let expected = [
            r#"no longer get the fields "a", "b" from the view feed"#,
            r#"no longer get the field "d" from the view feed.c"#,
            "get another kind of value from the view feed.e: a string instead of a number",
        ];
        assert_eq!(changes(r#"{"a":1,"b":2,"c":{"d":3},"e":4,"f":null}"#, r#"{"c":{},"e":"4"}"#), expected);
    }
}
