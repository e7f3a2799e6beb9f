//! The calls that wait because a lookup has found its table not ready.
//!
//! A received call has its wait in its trial. The waits of the leader's own calls are kept here, by their rooms.

use std::collections::BTreeMap;

use conflux_core::RoomName;
use conflux_core::reach::TableWait;

use crate::node::scheduler::{Ask, Delay};
use crate::tables::{TableClock, WaitState};

struct OwnWait {
    wait: TableWait,
    /// Whether the room's timer is due, which must run before the room's other calls.
    is_timer: bool,
}

/// The waits on one fork.
#[derive(Default)]
pub(super) struct TableWaits {
    /// Whether any call has waited. Most containers never make a lookup, and are spared the checks.
    pub(super) has_begun: bool,
    own: BTreeMap<RoomName, OwnWait>,
}

impl TableWaits {
    /// Lets the leader's own calls in a room wait.
    pub(super) fn add_own(&mut self, room: &RoomName, wait: TableWait, is_timer: bool) {
        self.own.insert(room.clone(), OwnWait { wait, is_timer });
    }

    pub(super) fn has_own(&self, room: &RoomName) -> bool {
        self.own.contains_key(room)
    }

    /// Lets the due timer of a room wait with the room's other own calls. Returns `false` if those do not wait.
    pub(super) fn add_timer(&mut self, room: &RoomName) -> bool {
        let Some(own) = self.own.get_mut(room) else { return false };
        own.is_timer = true;
        true
    }

    /// Returns the wait of a room's due timer.
    pub(super) fn of_timer(&self, room: &RoomName) -> Option<TableWait> {
        self.own.get(room).filter(|own| own.is_timer).map(|own| own.wait)
    }

    /// Lets those of the leader's own calls run again whose wait is over, or has lasted too long.
    pub(super) fn release(&mut self, clock: impl FnOnce() -> TableClock) {
        if !self.own.is_empty() {
            let clock = clock();
            self.own.retain(|_, own| clock.state_of(own.wait) == WaitState::Waiting);
        }
    }

    /// Returns why a received call cannot run yet: for a lookup of its own, or for one of a timer in its rooms.
    pub(super) fn delay_of(&self, ask: &Ask<'_>, clock: TableClock) -> Option<Delay> {
        match ask.trial.and_then(|trial| trial.table_wait).map(|wait| clock.state_of(wait)) {
            Some(WaitState::Waiting) => Some(Delay::Lookup),
            Some(WaitState::Overdue) => Some(Delay::Table),
            Some(WaitState::Over) | None => {
                let reached = ask.trial.iter().flat_map(|trial| &trial.rooms);
                let mut rooms = ask.room.map(|room| room.name).into_iter().chain(reached);
                rooms.any(|room| self.of_timer(room).is_some()).then_some(Delay::Lookup)
            }
        }
    }
}
