//! The question that the leader puts to the scheduler: the facts about each call, and about the leader itself.

use conflux_core::reach::Trial;
use conflux_core::{RoomName, SessionKey};
use tokio::time::Instant;

use super::payers::{Maker, MethodUse, Payer};
use super::schedule::Delay;

/// The facts about one call.
#[derive(Clone, Copy)]
pub(crate) struct Ask<'a> {
    /// The calls of a session are decided in order. A change of membership has no session.
    pub(crate) session: Option<SessionKey>,
    /// When the leader received the call.
    pub(crate) since: Instant,
    pub(crate) room: Option<CalledRoom<'a>>,
    /// The other rooms that the call is known to need, and that are not in the leader's state.
    pub(crate) absent: &'a [RoomName],
    /// Set if the leader has discarded a run of the call.
    pub(crate) trial: Option<&'a Trial>,
    pub(crate) maker: Maker,
    pub(crate) payer: Option<Payer>,
    /// The leader sets this only while the scheduler has pauses, because naming a method takes time.
    pub(crate) method: Option<MethodUse>,
    /// The page that has made the call. The calls of a page keep their order, also across rooms.
    pub(crate) page: Option<u128>,
    /// Whether that page is a socket of an import.
    pub(crate) is_import: bool,
    /// Whether the call has a request id that its caller or its page has chosen.
    pub(crate) has_id: bool,
    /// Whether later calls of its session may pass it.
    pub(crate) may_wait: bool,
    /// Whether an operator holds its room, or another one that it is known to need.
    pub(crate) is_held: bool,
    /// Whether its node has found that it would not be decided in time.
    pub(crate) is_withdrawn: bool,
    /// Set while a table is not ready for its lookups, or for those of a timer that must precede it.
    pub(crate) table_delay: Option<Delay>,
}

/// The room to which a call is addressed.
#[derive(Clone, Copy)]
pub(crate) struct CalledRoom<'a> {
    pub(crate) name: &'a RoomName,
    /// Whether the room is in the leader's state. Otherwise it sleeps, or does not exist.
    pub(crate) is_awake: bool,
}

impl<'a> Ask<'a> {
    /// Returns all rooms that the call needs, and that are not in the leader's state.
    pub(super) fn absent_rooms(&self) -> impl Iterator<Item = &'a RoomName> + use<'a> {
        let own = self.room.filter(|room| !room.is_awake).map(|room| room.name);
        own.into_iter().chain(self.absent)
    }

    pub(super) fn is_room_effect(&self) -> bool {
        matches!(self.maker, Maker::RoomEffect(_))
    }
}

/// The facts about the leader's state and disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts {
    /// The number of rooms, including those that sleep.
    pub(crate) rooms: usize,
    pub(crate) has_sleepers: bool,
    /// Whether the changes of sleeping rooms have filled the memory, because they cannot be written.
    pub(crate) is_disk_full: bool,
    /// Whether the file of sleeping rooms is damaged, and no other node can replace it.
    pub(crate) has_lost_rooms: bool,
    /// Whether the leader can keep no further waiting calls.
    pub(crate) is_queue_full: bool,
}
