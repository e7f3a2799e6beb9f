//! Checks the unique columns of Rust rooms while the leader decides a batch.

use crate::api::room_access::{RoomAccess, changed_rooms};
use crate::api::table_reader::{LookupError, Seeker};
use crate::api::unique::{UniqueRule, broken_rule};

/// The rooms of a container that declares unique columns.
pub(super) struct UniqueCheck<'a, S, M, A> {
    rooms: &'a dyn RoomAccess<S, M, A>,
    rules: &'a [UniqueRule],
}

impl<'a, S: Clone, M, A> UniqueCheck<'a, S, M, A> {
    /// Returns `None` if there are no unique columns.
    pub(super) fn of(rooms: &'a dyn RoomAccess<S, M, A>) -> Option<Self> {
        let rules = rooms.unique_rules();
        (!rules.is_empty()).then_some(UniqueCheck { rooms, rules })
    }

    /// Returns a copy of the state before an action, unless the action changes only rooms without unique columns. While the copy
    /// exists, the reducer must clone each room that it changes.
    pub(super) fn copy_before(&self, state: &S, action: &A) -> Option<S> {
        let mut changed = changed_rooms(self.rooms, action);
        let is_checked = changed.any(|room| self.rules.iter().any(|rule| rule.table.has_rows_of(room)));
        is_checked.then(|| state.clone())
    }

    /// Returns the first rule that the action of a batch's `nth` call has broken.
    pub(super) fn broken_by(
        &self,
        action: &A,
        nth: usize,
        before: &S,
        after: &S,
    ) -> Result<Option<&'a UniqueRule>, LookupError> {
        let awake = |state: &S| self.rooms.rooms_for_lookups(state).expect("unique columns belong to a table");
        let changed = Vec::from_iter(changed_rooms(self.rooms, action));
        broken_rule(self.rules, &*awake(before), &Seeker { rooms: awake(after), nth }, &changed)
    }
}
