//! The leader sends only effects of committed states, records an outcome only while its effect is open, and leaves no
//! effect open once the faults have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conflux::{Effect, EffectCall, RoomName};
use serde_json::Value;

use crate::base::display::in_room;
use crate::base::violation::{Checked, Promise, Wrong, hold};

/// An effect's room and id.
type EffectKey = (Option<RoomName>, Arc<str>);

#[derive(Default)]
pub(crate) struct EffectChecks {
    /// The open effects of each room, each with the index at which it was opened.
    open: BTreeMap<Option<RoomName>, BTreeMap<Arc<str>, u64>>,
    /// Every kind and arguments with which a committed state has listed an effect.
    listed: BTreeMap<EffectKey, BTreeSet<(Arc<str>, String)>>,
}

impl EffectChecks {
    /// Records the open effects of a room in the committed state at `index`.
    pub(crate) fn list<M>(&mut self, room: &Option<RoomName>, index: u64, effects: Vec<Effect<M>>) {
        let before = self.open.remove(room).unwrap_or_default();
        for Effect { id, kind, arguments, .. } in effects {
            let since = before.get(&id).copied().unwrap_or(index);
            self.open.entry(room.clone()).or_default().insert(id.clone(), since);
            self.listed.entry((room.clone(), id)).or_default().insert((kind, arguments));
        }
    }

    pub(crate) fn open_in(&self, room: &Option<RoomName>) -> usize {
        self.open.get(room).map_or(0, BTreeMap::len)
    }

    /// Checks that a committed state has listed an effect that a node sends.
    pub(crate) fn sent(&self, call: &EffectCall) -> Checked {
        let id = call.id();
        let sent = call.arguments_json();
        // A hash map's keys have another order on each node.
        let parsed = |text: &str| conflux::plain_json::from_str::<Value>(text).ok();
        let key: EffectKey = (call.room().cloned(), id.into());
        let mut listed = self.listed.get(&key).into_iter().flatten();
        hold!(
            Effects,
            listed.any(|(kind, arguments)| &**kind == call.kind() && parsed(arguments) == parsed(sent)),
            "the effect {id}{} is sent as {} {sent}, but no committed state lists that",
            in_room(call.room()),
            call.kind()
        )
    }

    /// Checks that an effect is open before the action that records its outcome. That action closes it, so this also
    /// finds a second outcome.
    pub(crate) fn recorded(&self, room: &Option<RoomName>, id: &str) -> Checked {
        let is_open = self.open.get(room).is_some_and(|open| open.contains_key(id));
        hold!(
            Effects,
            is_open,
            "an outcome is recorded for the effect {id}{}, which is not open",
            in_room(room.as_ref())
        )
    }

    /// Checks that all effects that were opened up to `index` are closed.
    pub(crate) fn are_closed(&self, index: u64) -> Checked {
        for (room, open) in &self.open {
            if let Some((id, since)) = open.iter().find(|(_, since)| **since <= index) {
                let what = format!("the effect {id}{}, opened at {since}, is still open", in_room(room.as_ref()));
                return Err(Wrong::new(Promise::Effects, what));
            }
        }
        Ok(())
    }
}
