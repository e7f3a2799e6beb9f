//! The part of an upgrade's trial that follows the unique values of all rooms until the upgrade's batch.
//!
//! The steps collect the values off the leader's task, which lends them the check. For the batch itself, that task reads only the
//! rooms that have changed since the last step.

use std::collections::BTreeSet;

use conflux_core::{Container, RoomName, Store};

use crate::fit::UniqueValues;

/// The first of these steps reads all rooms that are awake, and the second those that have changed meanwhile.
const AWAKE_STEPS: usize = 2;

pub(super) struct UniqueTrial {
    /// `None` while a step has it.
    check: Option<UniqueValues>,
    /// The rooms that have been loaded or put since the check was last lent.
    woken: BTreeSet<RoomName>,
    awake_steps_left: usize,
}

impl UniqueTrial {
    /// Returns `None` if an upgrade to `next` can add no duplicate.
    pub(super) fn begin<C: Container>(store: &Store<C>, next: &C) -> Option<UniqueTrial> {
        let check = UniqueValues::of_upgrade(store.conversion_to(next), &store.all_rooms());
        if !check.has_rules() {
            return None;
        }
        let knows_changes = store.container().runtime().awake_rooms(store.state()).is_some();
        let awake_steps_left = if knows_changes { AWAKE_STEPS } else { 0 };
        Some(UniqueTrial { check: Some(check), woken: BTreeSet::new(), awake_steps_left })
    }

    /// Returns whether two trials of one upgrade collect the same values. That depends on the sleeping rooms, and so can change.
    pub(super) fn are_alike(one: Option<&UniqueTrial>, other: Option<&UniqueTrial>) -> bool {
        let [one, other] = [one, other].map(|trial| trial?.check.as_ref());
        match (one, other) {
            (Some(one), Some(other)) => one.is_like(other),
            _ => one.is_none() && other.is_none(),
        }
    }

    /// Records that a room no longer sleeps as a step may have read it.
    pub(super) fn note_wake(&mut self, room: &RoomName) {
        self.woken.insert(room.clone());
    }

    /// Returns whether a step for the awake rooms is left, and counts it.
    pub(super) fn take_awake_step(&mut self) -> bool {
        let is_left = self.awake_steps_left > 0;
        self.awake_steps_left = self.awake_steps_left.saturating_sub(1);
        is_left
    }

    /// Returns the check, without the values with which the woken rooms have slept. No step must be running.
    pub(super) fn lend(&mut self) -> UniqueValues {
        let mut check = self.check.take().expect("the last step has returned the check");
        for room in std::mem::take(&mut self.woken) {
            check.withdraw_sleeping(&room);
        }
        check
    }

    pub(super) fn take_back(&mut self, check: UniqueValues) {
        self.check = Some(check);
    }

    pub(super) fn is_lent(&self) -> bool {
        self.check.is_none()
    }
}
