//! Runs views on a committed state whose rooms may sleep.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::reach::ROOMS_MAX;
use conflux_core::runtime::LiveRun;
use conflux_core::sleep::AllRooms;
use conflux_core::{Container, RoomError, RoomName, ViewError};

use crate::replica::rooms::check_room;

/// About this many sleeping rooms are kept decoded.
const DECODED_MAX: usize = 256;

/// The rooms that are awake, and beside them the sleeping rooms that views have needed.
pub(crate) struct Viewing<C: Container> {
    pub(crate) all: AllRooms<C>,
    state: RefCell<Arc<C::State>>,
    /// The rooms that are not awake and have been looked up, whether they exist or not.
    known: RefCell<BTreeMap<RoomName, Result<(), RoomError>>>,
}

impl<C: Container> Viewing<C> {
    pub(crate) fn new(all: AllRooms<C>) -> Self {
        Viewing { state: all.state.clone().into(), all, known: RefCell::default() }
    }

    /// Returns whether the state may lack a room that exists.
    fn is_unknown(&self, room: &RoomName) -> bool {
        let may_sleep = self.all.sleeping.count() > 0 && !room.is_stand_in();
        may_sleep && !self.all.is_awake(room) && !self.known.borrow().contains_key(room)
    }

    /// Returns whether using a room would wait for the disk.
    pub(crate) fn is_on_disk(&self, room: &RoomName) -> bool {
        self.all.sleeping.is_on_disk(room) && self.is_unknown(room)
    }

    /// Returns why a room could not be read, if that was tried.
    pub(crate) fn error_of(&self, room: &RoomName) -> Option<RoomError> {
        self.known.borrow().get(room)?.clone().err()
    }

    /// Looks a room up. Returns whether it was unknown, and exists or cannot be read.
    fn add(&self, room: &RoomName) -> bool {
        let Some(rooms) = self.all.container.rooms().filter(|_| self.is_unknown(room)) else { return false };
        let found = self.all.state_with(Some(room));
        if let Some(found) = found.as_ref().ok().filter(|found| rooms.contains(found, room)) {
            self.state.replace_with(|state| Arc::new(rooms.merged(state, found)));
        }
        let is_missing = found.as_ref().is_ok_and(|found| !rooms.contains(found, room));
        self.known.borrow_mut().insert(room.clone(), found.map(drop));
        !is_missing
    }

    /// Returns a state that has those of `rooms` that exist.
    pub(crate) fn state_with<'a>(
        &self,
        rooms: impl IntoIterator<Item = &'a RoomName>,
    ) -> Result<Arc<C::State>, RoomError> {
        if self.all.sleeping.count() == 0 {
            return Ok(self.all.state.clone());
        }
        if self.known.borrow().len() >= DECODED_MAX {
            self.known.take();
            self.state.replace(self.all.state.clone());
        }
        for room in rooms {
            self.add(room);
            self.error_of(room).map_or(Ok(()), Err)?;
        }
        Ok(self.state.borrow().clone())
    }

    /// Calls `run` for a view of `room`, and again for as long as the view has missed a sleeping room. With `ahead`, only those
    /// other rooms may be read from the disk.
    pub(crate) fn run(
        &self,
        (room, ahead): (Option<&RoomName>, Option<&[RoomName]>),
        run: impl Fn(&C::State) -> LiveRun,
    ) -> LiveRun {
        if let Err(error) = check_room(&*self.all.container, room) {
            return LiveRun::failed(error.reason(), error.to_string());
        }
        if let Err(error) = self.state_with(room) {
            return ViewError::failed(error.to_string()).into();
        }
        for room in ahead.into_iter().flatten() {
            _ = self.add(room);
        }
        for _ in 0..2 * ROOMS_MAX {
            let state = self.state.borrow().clone();
            let mut is_exact = true;
            let run = run(&state);
            for room in run.rooms.iter().filter(|_| !bugs::is(Bug::ViewMissesSleepers)) {
                match self.error_of(room) {
                    Some(error) if is_exact => {
                        return LiveRun { rooms: run.rooms, ..ViewError::failed(error.to_string()).into() };
                    }
                    _ if ahead.is_some() && self.is_on_disk(room) => return LiveRun { is_trial: true, ..run },
                    _ => is_exact &= !self.add(room),
                }
            }
            if is_exact {
                return run;
            }
        }
        ViewError::failed("the view reads other rooms each time that it runs").into()
    }
}
