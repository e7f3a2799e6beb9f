//! Lets a Rust method or view read other rooms, and a method call them.

use std::any::{Any, type_name};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::base::context::Context;
use crate::base::reach::{self, OtherRooms, Reach, ReachError};
use crate::base::room::RoomName;
use crate::value::payload::{Payload, encode_foreign};

impl<'a> Context<'a> {
    /// Returns the state of a room before this call, or the initial state if the room does not exist. `S` is the state
    /// type of that room's container. No permission is checked, so build the name from the state.
    ///
    /// # Panics
    /// Panics outside a method of [`Rooms`](crate::Rooms), if the name is invalid, if the state is not an `S`, or if the call
    /// would reach more than 16 rooms. That fails the call.
    #[must_use]
    #[track_caller]
    pub fn read<S: 'static>(&self, room: &str) -> &'a S {
        read(self.others, room)
    }

    /// Queues a method of another room, which runs after this one, for the same caller and on the state before the call. The
    /// actions of all methods are then applied together. If one method rejects or fails, so does the call, and nothing changes.
    ///
    /// # Panics
    /// Panics outside a method of [`Rooms`](crate::Rooms), if the name is invalid, if the call has a method in that room
    /// already, or if it would reach more than 16 rooms. That fails the call.
    #[track_caller]
    pub fn also(&self, room: &str, method: &impl Payload) {
        let mut bytes = Vec::new();
        let queued = encode_foreign(method, &mut bytes)
            .map_err(ReachError::Unwritable)
            .and_then(|()| self.others.ok_or(ReachError::Outside)?.also(room, bytes));
        if let Err(why) = queued {
            panic!("also({room:?}): {why}");
        }
    }
}

#[track_caller]
pub(crate) fn read<'a, S: 'static>(others: Option<&'a dyn OtherRooms>, room: &str) -> &'a S {
    let state = others.ok_or(ReachError::Outside).and_then(|others| others.read(room));
    let wrong_type = || ReachError::WrongType { expected: type_name::<S>() };
    match state.and_then(|it| it.downcast_ref().ok_or_else(wrong_type)) {
        Ok(state) => state,
        Err(why) => panic!("read({room:?}): {why}"),
    }
}

/// Finds the state of a room in that of all rooms. Fails if the room has no kind.
pub(crate) type Find<S> = for<'a> fn(&'a S, &str) -> Result<&'a dyn Any, ReachError>;

/// The rooms as one call or view sees them.
pub(crate) struct Others<'a, S> {
    states: &'a S,
    find: Find<S>,
    /// The position of a call in its batch. `None` for a view.
    nth: Option<usize>,
    progress: Mutex<ReachProgress>,
}

/// The rooms that a call or view has reached so far, and the encoded methods that it has queued.
struct ReachProgress {
    /// `None` if the number of rooms has no limit.
    reach: Option<Reach>,
    queue: VecDeque<(RoomName, Vec<u8>)>,
}

impl<'a, S> Others<'a, S> {
    pub(crate) fn new(states: &'a S, find: Find<S>, own: Option<&RoomName>, nth: Option<usize>) -> Self {
        let progress = Mutex::new(ReachProgress { reach: own.map(Reach::new), queue: VecDeque::new() });
        Others { states, find, nth, progress }
    }

    fn progress(&self) -> MutexGuard<'_, ReachProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, room: &str, is_called: bool) -> Result<(RoomName, &'a dyn Any), ReachError> {
        let room = RoomName::new(room)?;
        let state = (self.find)(self.states, &room)?;
        let is_new = self.progress().reach.as_mut().map_or(Ok(false), |reach| reach.admit(&room, is_called))?;
        if let Some(nth) = self.nth.filter(|_| is_new) {
            reach::note(nth, &room);
        }
        Ok((room, state))
    }

    /// Takes the next queued method.
    pub(crate) fn next_call(&mut self) -> Option<(RoomName, Vec<u8>)> {
        self.progress.get_mut().unwrap_or_else(PoisonError::into_inner).queue.pop_front()
    }

    pub(crate) fn take_reached(&self) -> Vec<RoomName> {
        self.progress().reach.as_mut().map(Reach::take_others).unwrap_or_default()
    }
}

impl<S: Sync> OtherRooms for Others<'_, S> {
    fn read(&self, room: &str) -> Result<&dyn Any, ReachError> {
        Ok(self.add(room, false)?.1)
    }

    fn also(&self, room: &str, method: Vec<u8>) -> Result<(), ReachError> {
        let (room, _) = self.add(room, true)?;
        self.progress().queue.push_back((room, method));
        Ok(())
    }
}
