//! Lets a Rust method or view read other rooms, and a method call and search them.

use std::any::{Any, type_name};
use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::de::DeserializeOwned;

use crate::api::lookup::Lookup;
use crate::api::table_reader::{LookupError, Seeker};
use crate::api::tables::Table;
use crate::base::context::Context;
use crate::base::plain_json;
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

    /// Returns the matching rows of a [table](crate::Container::tables), from all rooms and in the order of the index. Each
    /// row is read as a `T` from an object with `room` and all columns. The rows are those of the state before this call.
    /// No permission is checked. `docs/rust/tables.md` has an example.
    ///
    /// # Panics
    /// Panics outside a method of [`Rooms`](crate::Rooms) that a node runs, if no index fits the lookup, if more than 1,000
    /// rows match a lookup without a limit, or if a row is not a `T`. That fails the call.
    #[must_use]
    #[track_caller]
    pub fn find<T: DeserializeOwned>(&self, lookup: &Lookup) -> Vec<T> {
        let rows = self.look_up("find", lookup, Seeker::find);
        let rows: Result<Vec<T>, _> = rows.into_iter().map(|row| plain_json::from_value::<T>(row.into())).collect();
        match rows {
            Ok(rows) => rows,
            Err(why) => panic!("find({:?}): a row is not a `{}`: {why}", lookup.table(), type_name::<T>()),
        }
    }

    /// Like [`find`](Self::find), but returns the number of the rows.
    ///
    /// # Panics
    /// Panics as `find` does, but only above 10,000 rows.
    #[must_use]
    #[track_caller]
    pub fn count(&self, lookup: &Lookup) -> usize {
        self.look_up("count", lookup, Seeker::count)
    }

    #[track_caller]
    fn look_up<T>(
        &self,
        name: &str,
        lookup: &Lookup,
        run: fn(&Seeker, &[Table], &Lookup) -> Result<T, LookupError>,
    ) -> T {
        let table = lookup.table();
        let search = self.others.and_then(|others| others.search()?.downcast::<Search>().ok());
        let Some(search) = search else {
            panic!("{name}({table:?}): only the methods of `Rooms` or `Kinds` can search tables");
        };
        match run(&search.seeker, &search.tables, lookup) {
            Ok(found) => found,
            // The call will run again, so the panic hook must not report a bug.
            Err(why @ LookupError::NotReady { .. }) => resume_unwind(Box::new(why.into_failure())),
            Err(why) => panic!("{name}({table:?}): {why}"),
        }
    }
}

/// The inputs of a method's lookups.
pub(crate) struct Search {
    pub(crate) seeker: Seeker,
    pub(crate) tables: Arc<[Table]>,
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
    /// Runs only for a lookup, so that other calls do not pay for it. `None` for a view.
    pub(crate) search: Option<&'a (dyn Fn() -> Search + Sync)>,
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
        Others { states, find, nth, search: None, progress }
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

    fn search(&self) -> Option<Box<dyn Any>> {
        let search = self.search?;
        Some(Box::new(search()))
    }
}
