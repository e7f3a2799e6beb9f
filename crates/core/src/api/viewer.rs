//! The context of a view.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, UnwindSafe, catch_unwind, resume_unwind};

use crate::api::live_view::{Liveness, Reads};
use crate::api::reach::{self, Others};
use crate::api::reason::Reason;
use crate::base::caller::Caller;
use crate::base::reach::OtherRooms;
use crate::base::room::RoomName;

/// Gives a view function access to the user who requested it, and records whether the function used that access.
pub struct Viewer<'a> {
    caller: &'a Caller,
    pub(super) room: Option<&'a RoomName>,
    pub(super) was_read: Cell<bool>,
    liveness: Liveness<'a>,
    pub(super) reads: Cell<Option<Reads>>,
    others: Option<&'a dyn OtherRooms>,
    /// The other rooms that the view has read.
    pub(super) reached: Cell<Vec<RoomName>>,
    /// The reason why the run fails, if the user may learn it.
    pub(super) reason: Cell<Option<Reason>>,
}

// Released programs may rely on this. A panic cannot leave the fields half changed.
impl UnwindSafe for Viewer<'_> {}

impl<'a> Viewer<'a> {
    pub(super) fn new(caller: &'a Caller, room: Option<&'a RoomName>, liveness: Liveness<'a>) -> Self {
        Viewer {
            caller,
            room,
            was_read: Default::default(),
            liveness,
            reads: Default::default(),
            others: None,
            reached: Default::default(),
            reason: Default::default(),
        }
    }

    /// Returns a viewer of `room`, or of the same room for `None`.
    pub(super) fn in_room(&self, room: Option<&'a RoomName>) -> Self {
        Viewer { others: self.others, ..Viewer::new(self.caller, room.or(self.room), self.liveness) }
    }

    /// Calls `run` with a viewer that can read `others`. This viewer records what that one has read, even if `run` panics.
    pub(super) fn reading<S: Sync, T>(&self, others: &Others<'_, S>, run: impl FnOnce(&Viewer<'_>) -> T) -> T {
        let inner = Viewer { others: Some(others), ..Viewer::new(self.caller, self.room, self.liveness) };
        let result = catch_unwind(AssertUnwindSafe(|| run(&inner)));
        self.was_read.set(inner.was_read.get());
        self.reads.set(inner.reads.take());
        self.reason.set(inner.reason.get());
        self.record_rooms(others.take_reached());
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Returns the user. A view that does not call this runs only once for all users who pass the same arguments.
    #[must_use]
    pub fn caller(&self) -> &'a Caller {
        self.was_read.set(true);
        self.caller
    }

    /// Returns the room that is viewed. It is `None` outside of [`Rooms`](crate::Rooms), and for a
    /// [select that needs no room](crate::Select::without_room) if its request names none.
    #[must_use]
    pub fn room(&self) -> Option<&'a RoomName> {
        self.room.filter(|room| !room.is_stand_in())
    }

    /// Like [`room`](Self::room), but also returns a stand-in. A runtime finds the kind and the state by this name.
    #[doc(hidden)]
    #[must_use]
    pub fn room_or_stand_in(&self) -> Option<&'a RoomName> {
        self.room
    }

    /// Returns the committed state of a room, or the initial state if the room does not exist. `S` is the state type of that
    /// room's container. An open view runs again when the room changes. No permission is checked, so build the name from the
    /// state.
    ///
    /// # Panics
    /// Panics outside of [`Rooms`](crate::Rooms), if the name is invalid, if the state is not an `S`, or if the view would reach
    /// more than 16 rooms. That fails the view.
    #[must_use]
    #[track_caller]
    pub fn read<S: 'static>(&self, room: &str) -> &'a S {
        reach::read(self.others, room)
    }

    /// Records the other rooms that this run has read, for a runtime that reads them itself.
    #[doc(hidden)]
    pub fn record_rooms(&self, rooms: Vec<RoomName>) {
        self.reached.set(rooms);
    }

    /// Records the reason of the failure that this run is about to return.
    #[doc(hidden)]
    pub fn record_reason(&self, reason: Option<Reason>) {
        self.reason.set(reason);
    }

    /// Returns the user without recording the access. A script runtime that uses this must call
    /// [`caller`](Self::caller) afterwards if the view did read the user.
    #[doc(hidden)]
    #[must_use]
    pub fn peek(&self) -> &'a Caller {
        self.caller
    }

    /// Returns whether the view stays open.
    #[doc(hidden)]
    #[must_use]
    pub fn liveness(&self) -> Liveness<'a> {
        self.liveness
    }

    /// Records everything that this run has read of the state. See [`Users::skipping`](crate::Users::skipping).
    #[doc(hidden)]
    pub fn record(&self, reads: Reads) {
        self.reads.set(Some(reads));
    }
}
