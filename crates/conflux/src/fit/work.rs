//! Finds the timers and the open effects that a conversion loses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{method_in, methods_beyond};
use conflux_core::conversion::{Conversion, has_mutations};
use conflux_core::mutation::{SCHEDULE, TIMER};
use conflux_core::{Container, Payload, RoomName, all_agendas};
use serde_json::Value;

use crate::fit::change::{Change, text_in};
use crate::fit::finding::Finding;

/// The open effects and the timers that new code would no longer list.
#[derive(Default)]
pub(super) struct LostWork {
    effects: usize,
    kinds: BTreeSet<Arc<str>>,
    timers: usize,
    /// The removed mutations that timers or effects name.
    mutations: BTreeSet<String>,
}

impl LostWork {
    pub(super) fn add<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        change: &Change<'_, C>,
        elapsed: Duration,
    ) {
        let new = conversion.next;
        // Rooms that are sorted into kinds may get other names.
        let has_names = !conversion.sorts_rooms();
        let before = AskedWork::of(conversion.before, change.state, elapsed, has_names);
        if before.effects.is_empty() && before.timers.is_empty() {
            return;
        }
        let after = AskedWork::of(new, change.converted, elapsed, has_names);
        if after.has_failed {
            return;
        }
        if has_mutations(new) && !methods_beyond(conversion.before, new).is_empty() {
            let rooms = BTreeSet::from_iter(
                after.timers.iter().map(|(room, _)| room).chain(after.effects.keys().map(|(room, _)| room)),
            );
            for room in rooms.into_iter().map(Option::as_ref) {
                let names = scheduled_mutations(&text_in(new, change.converted, room));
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

    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.effects > 0 {
            let kinds = self.kinds.iter().map(ToString::to_string).collect();
            findings.push(Finding::LostEffects { count: self.effects, kinds });
        }
        if self.timers > 0 {
            findings.push(Finding::LostTimers { count: self.timers });
        }
        if !self.mutations.is_empty() {
            findings.push(Finding::LostMutations(self.mutations.iter().cloned().collect()));
        }
        findings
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
