//! Summarizes how an upgrade would change the state, in all rooms that it was tried on.

use std::collections::BTreeMap;

use conflux_core::addressing::kinds;
use conflux_core::change_groups::change_groups;
use conflux_core::conversion::Conversion;
use conflux_core::plain_json::entries;
use conflux_core::{Container, room_kind};
use serde::{Deserialize, Serialize};

use crate::fit::change::{Change, shares_all, whole_text};

/// Further sleeping rooms are not compared once the texts of the changed rooms have this size.
const TEXT_BYTES_MAX: usize = 64 << 20;

/// The places at which an upgrade would add, remove or replace a value in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateChange {
    /// The path within the state, or within each room's state, such as `.jobs[*].owner`. `[*]` stands for several indexes or keys.
    pub path: String,
    /// The number of places.
    pub count: u64,
    /// The room of the first place, if the container has rooms. The other places are in rooms of the same kind.
    pub room: Option<String>,
    /// The start of the present value at the first place, as JSON. It is `None` if the upgrade adds the value.
    pub before: Option<String>,
    /// The start of the new value at the first place, as JSON. It is `None` if the upgrade removes the value.
    pub after: Option<String>,
}

/// A state that would change, as JSON.
struct ChangedState {
    room: Option<String>,
    before: Option<String>,
    after: Option<String>,
}

#[derive(Default)]
pub(crate) struct StateChanges {
    by_kind: BTreeMap<String, Vec<ChangedState>>,
    bytes: usize,
    /// The number of rooms that were left out because of their size.
    pub(crate) uncompared: usize,
}

impl StateChanges {
    pub(super) fn add<C: Container>(&mut self, conversion: Conversion<'_, C>, change: &Change<'_, C>) {
        let Conversion { before: running, next: new, .. } = conversion;
        let Change { state, converted, .. } = *change;
        // A renamed room would look like a removed one.
        if conversion.sorts_rooms() || shares_all(state, converted) {
            return;
        }
        if self.bytes > TEXT_BYTES_MAX {
            self.uncompared += running.rooms().map_or(0, |rooms| rooms.count(state));
            return;
        }
        let before = whole_text(state);
        let after = whole_text(converted);
        let rooms = running.rooms().and_then(|_| entries(&before).zip(entries(&after)));
        let Some((rooms_before, rooms_after)) = rooms else { return self.push("", None, Some(&before), Some(&after)) };

        let mut rooms = BTreeMap::<_, (Option<&str>, Option<&str>)>::new();
        for (room, text) in rooms_before {
            rooms.entry(room).or_default().0 = Some(text);
        }
        for (room, text) in rooms_after {
            rooms.entry(room).or_default().1 = Some(text);
        }
        for (room, (before, after)) in rooms {
            let kind = if kinds(new).is_empty() { "" } else { room_kind::kind_name(&room) };
            self.push(kind, Some(&room), before, after);
        }
    }

    fn push(&mut self, kind: &str, room: Option<&str>, before: Option<&str>, after: Option<&str>) {
        if before == after {
            return;
        }
        self.bytes += before.map_or(0, str::len) + after.map_or(0, str::len);
        let changed =
            ChangedState { room: room.map(Into::into), before: before.map(Into::into), after: after.map(Into::into) };
        self.by_kind.entry(kind.into()).or_default().push(changed);
    }

    pub(crate) fn summary(&self) -> Vec<StateChange> {
        let mut summary = Vec::new();
        for states in self.by_kind.values() {
            let groups = change_groups(states.iter().map(|state| (state.before.as_deref(), state.after.as_deref())));
            summary.extend(groups.into_iter().map(|group| StateChange {
                path: group.path,
                count: group.count,
                room: states[group.source].room.clone(),
                before: group.before,
                after: group.after,
            }));
        }
        summary
    }
}
