//! Limits the nesting depth of the leader's working copy of the state.
//!
//! Cloning a value that nests a few thousand levels deep overflows the stack and aborts the process. If such a state
//! were committed, it would crash every node, again at each restart. The leader therefore checks the state before it
//! proposes a batch, and fails the call that would nest it deeper than [`LEVELS_MAX`].
//!
//! Only states whose types can nest without bound are checked. A small state is measured after each batch. Measuring a
//! large one takes milliseconds, so it is done only when the actions since the last check may have exceeded the limit.

use std::collections::BTreeSet;

use crate::api::container::{Container, Decision};
use crate::api::room_access::changed_rooms;
use crate::base::panics;
use crate::base::room::RoomName;
use crate::value::payload::Payload;

/// The depth that any thread can clone and drop. JSON objects need the most stack: 0.5 KB per level, or 1.6 KB without
/// optimization. Threads commonly have 2 MiB.
pub(crate) const LEVELS_MAX: usize = 1024;

/// A state with at most this many values is measured after each batch, which takes about 40 us.
const VALUES_ALWAYS: usize = 8192;

/// The assumed maximum number of levels that a reducer adds around an action. A list in a struct in a variant adds
/// three.
const LEVELS_AN_ACTION: usize = 4;

pub(crate) struct Nesting {
    /// Whether the state type and the action type, respectively, can nest without bound.
    is_endless: bool,
    are_actions_endless: bool,
    /// The state's depth and value count at the last measurement.
    levels: usize,
    values: usize,
    /// The estimated maximum number of levels added since then.
    added: usize,
    /// The rooms that have changed since then.
    changed: BTreeSet<RoomName>,
    /// The maximum number of calls in the next batch.
    calls_max: usize,
}

impl Nesting {
    /// Measures the state at the start of a leadership.
    pub(crate) fn of<C: Container>(state: &C::State) -> Nesting {
        let extent = C::State::shape().is_endless().then(|| extent(state, usize::MAX)).flatten();
        let (levels, values) = extent.unwrap_or_default();
        let is_endless = extent.is_some();
        let are_actions_endless = is_endless && C::Action::shape().is_endless();
        Nesting {
            is_endless,
            are_actions_endless,
            levels,
            values,
            added: 0,
            changed: BTreeSet::new(),
            calls_max: usize::MAX,
        }
    }

    /// Limits the next batch to one call, to isolate a call that damages the state. The limit then doubles
    /// with each batch.
    pub(crate) fn find_out(&mut self) {
        self.calls_max = 1;
    }

    /// Returns the maximum number of calls in the next batch. It is unlimited unless `find_out` was called.
    pub(crate) fn calls_max(&self) -> usize {
        self.calls_max
    }

    /// Accounts for the depth of rooms that were loaded.
    pub(crate) fn add_rooms<'a, C: Container>(
        &mut self,
        container: &C,
        state: &C::State,
        loaded: impl Iterator<Item = &'a RoomName>,
    ) {
        let Some(rooms) = container.rooms().filter(|_| self.is_endless) else { return };
        let levels = |room| panics::caught("writing it", || rooms.levels_in(state, room, usize::MAX)).ok().flatten();
        self.levels = loaded.filter_map(levels).fold(self.levels, usize::max);
    }

    /// Returns whether a batch has nested the state too deeply, in which case it must not be committed.
    pub(crate) fn is_too_deep<C: Container>(
        &mut self,
        container: &C,
        state: &C::State,
        decisions: &[Decision<C::Action, C::Rejection>],
    ) -> bool {
        self.calls_max = self.calls_max.saturating_mul(2);
        self.is_endless && self.check_depth(container, state, decisions)
    }

    #[inline(never)]
    fn check_depth<C: Container>(
        &mut self,
        container: &C,
        state: &C::State,
        decisions: &[Decision<C::Action, C::Rejection>],
    ) -> bool {
        for decision in decisions {
            let Decision::Action(action) = decision else { continue };
            let own = if self.are_actions_endless { extent(action, usize::MAX) } else { None };
            self.changed.extend(container.rooms().into_iter().flat_map(|rooms| changed_rooms(rooms, action)).cloned());
            self.added += LEVELS_AN_ACTION + own.map_or(0, |(levels, _)| levels);
        }
        let is_due = self.levels + self.added > LEVELS_MAX || self.values <= VALUES_ALWAYS;
        if self.added > 0 && is_due {
            // A state that already exceeded the limit stays usable, but may not grow deeper.
            let most = self.levels.max(LEVELS_MAX);
            let changed = std::mem::take(&mut self.changed);
            // Walking all rooms would make the cost of an action depend on their number.
            let of_changed = container.rooms().filter(|_| self.values > VALUES_ALWAYS).and_then(|rooms| {
                let deepest = |levels: usize, room| Some(levels.max(rooms.levels_in(state, room, most)?));
                panics::caught("writing it", || changed.iter().try_fold(self.levels, deepest)).ok().flatten()
            });
            let of_changed = of_changed.map(|levels| (levels, self.values));
            let (levels, values) = of_changed.or_else(|| extent(state, most)).unwrap_or_default();
            if levels > most {
                return true;
            }
            self.levels = levels;
            self.values = values;
            self.added = 0;
        }
        false
    }
}

/// Returns a value's depth and value count. A panic in the user's `Serialize` is ignored here, and reported when the
/// value is actually serialized.
fn extent(value: &impl Payload, levels_max: usize) -> Option<(usize, usize)> {
    panics::caught("writing it", || value.extent(levels_max)).ok().flatten()
}
