//! Reads the rooms of a state, whether they are awake or sleep, and converts those that have slept through an upgrade.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::container::Container;
use crate::api::conversion::{Conversion, migrate_from};
use crate::api::room_access::{HAS_NO_ROOMS, RoomAccess};
use crate::base::bugs::{self, Bug};
use crate::base::failure::Failure;
use crate::base::ids::Index;
use crate::base::room::RoomName;
use crate::base::scope::RoomScope;
use crate::base::transition::Transition;
use crate::base::{on_copy, panics};
use crate::state::rows::{RoomError, RowChange, after};
use crate::state::sleeping::Sleeping;
use crate::value::payload::Payload;

/// A pass over all sleeping rooms takes this many at a time, or this many bytes. A container inside Node runs no call while
/// it works on them.
pub const STEP: (usize, usize) = (64, 128 << 10);

/// Rooms with their serialized states.
pub type Saved = [(RoomName, Arc<[u8]>)];

type SavedRooms = Vec<(RoomName, Arc<[u8]>)>;

/// The work that is left after an upgrade: the leader loads each sleeping room whose state or agenda the new code changes.
pub struct Sweep<C> {
    /// The index of the last upgrade. Rows from before it have not been checked.
    pub since: Index,
    /// The index of an upgrade that converts rooms, and the code that wrote the rows from before it.
    pub earlier: Option<(Index, Arc<C>)>,
}

impl<C> Clone for Sweep<C> {
    fn clone(&self) -> Self {
        Sweep { since: self.since, earlier: self.earlier.clone() }
    }
}

/// The error for changed code that would have to convert sleeping rooms without an upgrade.
pub(crate) const ROOMS_SLEEP: &str =
    "rooms sleep, and the code that wrote them is needed to convert them: continue with that code, and then upgrade";

fn failure(why: impl ToString) -> Failure {
    Failure { message: why.to_string(), at: None }
}

fn rooms_of<C: Container>(container: &C) -> Result<&dyn RoomAccess<C::State, C::Method, C::Action>, Failure> {
    container.rooms().ok_or_else(|| failure(HAS_NO_ROOMS))
}

/// Builds a state that has only `rooms`. See [`RoomAccess::state_of`].
///
/// # Errors
/// Fails if the container cannot read one of them.
pub fn state_of<C: Container>(container: &C, like: &C::State, rooms: &Saved) -> Result<C::State, Failure> {
    let access = rooms_of(container)?;
    panics::caught("reading the state", || access.state_of(like, rooms))?.map_err(failure)
}

/// Serializes one room. See [`RoomAccess::save_room`].
///
/// # Errors
/// Fails if the container cannot write it.
pub fn save_room<C: Container>(container: &C, state: &C::State, room: &RoomName) -> Result<Arc<[u8]>, Failure> {
    let access = rooms_of(container)?;
    panics::caught("writing the state", || access.save_room(state, room))?.map(Arc::from).map_err(failure)
}

/// Returns the length of a room's JSON, or 0 if the room is not in `state`.
pub fn json_length<C: Container>(container: &C, state: &C::State, room: &RoomName) -> usize {
    let Some(rooms) = container.rooms().filter(|rooms| rooms.contains(state, room)) else { return 0 };
    panics::caught("writing it", || rooms.json_length(state, room)).unwrap_or(0)
}

/// Like [`state_of`], for rooms that `before` has written. For `is_trial`, see [`Container::take_over`].
///
/// # Errors
/// Fails if a room cannot be read or converted.
pub fn converted<C: Container>(
    (before, next): (&C, &C),
    like: &C::State,
    rooms: &Saved,
    is_trial: bool,
) -> Result<C::State, Failure> {
    let state = state_of(before, like, rooms)?;
    on_copy::run(|| Conversion::between(before, next).apply(state, is_trial))
}

/// One part of the sorted list of rooms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoomPage {
    /// The index of the state that was listed.
    pub index: Index,
    /// The names.
    pub rooms: Vec<RoomName>,
    /// Whether more names follow.
    pub more: bool,
    /// The number of rooms with the prefix, on all pages. With a prefix, at most [`COUNTED_MAX`] sleeping rooms are counted.
    pub count: usize,
}

/// The number of sleeping rooms that [`RoomPage::count`] counts one by one.
pub const COUNTED_MAX: usize = 10_000;

impl RoomPage {
    /// Returns the first `limit` of those `names` that have the prefix and follow `last`.
    #[doc(hidden)]
    #[must_use]
    pub fn of(index: Index, mut names: Vec<RoomName>, (prefix, last, limit): (&str, &str, usize)) -> RoomPage {
        names.retain(|name| name.starts_with(prefix));
        let count = names.len();
        names.retain(|name| **name > *last);
        names.sort_unstable();
        let more = names.len() > limit;
        names.truncate(limit);
        RoomPage { index, rooms: names, more, count }
    }
}

/// Some sleeping rooms, decoded for the running code.
pub struct Part<C: Container> {
    /// Whether earlier code has written the rooms.
    pub is_converted: bool,
    /// The rooms as they are stored.
    pub saved: SavedRooms,
    /// A state that has only these rooms.
    pub state: C::State,
}

/// A state with the rooms that sleep at its index. Work on every room must use [`states`](Self::states). The methods may block.
pub struct AllRooms<C: Container> {
    /// The index.
    pub index: Index,
    /// The code that runs at that index.
    pub container: Arc<C>,
    /// The rooms that are awake.
    pub state: Arc<C::State>,
    /// The others.
    pub sleeping: Arc<Sleeping>,
    /// The unfinished sweep.
    pub sweep: Option<Sweep<C>>,
}

impl<C: Container> Clone for AllRooms<C> {
    fn clone(&self) -> Self {
        let AllRooms { index, container, state, sleeping, sweep } = self;
        let container = container.clone();
        let state = state.clone();
        let sleeping = sleeping.clone();
        let sweep = sweep.clone();
        AllRooms { index: *index, container, state, sleeping, sweep }
    }
}

#[allow(clippy::missing_errors_doc, reason = "each method fails if a sleeping room cannot be read or converted")]
impl<C: Container> AllRooms<C> {
    /// Returns whether a room is in the state.
    #[must_use]
    pub fn is_awake(&self, room: &RoomName) -> bool {
        self.container.rooms().is_some_and(|rooms| rooms.contains(&self.state, room))
    }

    /// Returns the row of a room, if it sleeps.
    pub fn row(&self, room: &RoomName) -> Result<Option<RowChange>, RoomError> {
        if self.sleeping.count() == 0 || self.is_awake(room) {
            return Ok(None);
        }
        self.sleeping.get(room).map_err(|error| unreadable(room, error))
    }

    /// Returns whether a room exists.
    pub fn contains(&self, room: &RoomName) -> Result<bool, RoomError> {
        Ok(self.is_awake(room) || self.row(room)?.is_some())
    }

    /// Returns the index of the upgrade for which a row must be converted, and the code that wrote it.
    #[must_use]
    pub fn earlier(&self, stored: &RowChange) -> Option<(Index, &Arc<C>)> {
        let (since, before) = self.sweep.as_ref()?.earlier.as_ref()?;
        (stored.index < *since).then_some((*since, before))
    }

    /// Returns a state that has `room` if the room exists: that of the awake rooms, or one with only this room.
    pub fn state_with(&self, room: Option<&RoomName>) -> Result<Arc<C::State>, RoomError> {
        let Some(room) = room else { return Ok(self.state.clone()) };
        let stored = match bugs::is(Bug::ViewSkipsColdChanges) && !self.is_awake(room) {
            true => self.sleeping.without_changes().get(room)?,
            false => self.row(room)?,
        };
        let Some((stored, row)) = stored.as_ref().and_then(|it| Some((it, it.row.as_ref()?))) else {
            return Ok(self.state.clone());
        };
        let saved = [(room.clone(), row.bytes.clone())];
        let state = match self.earlier(stored) {
            Some((_, before)) => converted((before, &self.container), &self.state, &saved, false),
            None => state_of(&*self.container, &self.state, &saved),
        };
        state.map(Arc::new).map_err(|failure| unreadable(room, failure))
    }

    /// Returns states that together have every room: first the rooms that are awake, then the others, a few at a time.
    pub fn states(&self) -> impl Iterator<Item = Result<Arc<C::State>, RoomError>> {
        let asleep = self.sleeping.chunks(STEP).flat_map(|rows| {
            let parts = rows.and_then(|rows| self.parts(&rows).map_err(|failure| RoomError(failure.to_string())));
            parts.map_or_else(
                |error| vec![Err(error)],
                |parts| parts.into_iter().map(|it| Ok(it.state.into())).collect(),
            )
        });
        std::iter::once(Ok(self.state.clone())).chain(asleep)
    }

    /// Divides rows into those that must be converted and the others. The former come with the code that has written them.
    #[must_use]
    pub fn by_writer(&self, rows: &[(RoomName, RowChange)]) -> Vec<(Option<&C>, SavedRooms)> {
        let (old, current): (Vec<_>, Vec<_>) = rows.iter().partition(|(_, stored)| self.earlier(stored).is_some());
        let with_writer = |rows: Vec<&(RoomName, RowChange)>| {
            let writer = self.earlier(&rows.first()?.1).map(|(_, before)| &**before);
            let saved = rows.iter().filter_map(|(room, it)| Some((room.clone(), it.row.as_ref()?.bytes.clone())));
            Some((writer, saved.collect()))
        };
        [old, current].into_iter().filter_map(with_writer).collect()
    }

    /// Decodes rows for the running code.
    pub fn parts(&self, rows: &[(RoomName, RowChange)]) -> Result<Vec<Part<C>>, Failure> {
        let part = |(writer, saved): (Option<&C>, SavedRooms)| {
            let state = match writer {
                Some(before) => converted((before, &self.container), &self.state, &saved, false)?,
                None => state_of(&*self.container, &self.state, &saved)?,
            };
            Ok(Part { is_converted: writer.is_some(), saved, state })
        };
        self.by_writer(rows).into_iter().map(part).collect()
    }

    /// Returns the action that loads a room with this row.
    pub fn load(&self, room: &RoomName, stored: RowChange) -> Result<Transition, RoomError> {
        let earlier = self.earlier(&stored).filter(|_| !bugs::is(Bug::UnconvertedLoad));
        let row = stored.row.ok_or_else(|| unreadable(room, "it does not sleep"))?;
        let convert = |(since, before): (Index, &Arc<C>)| {
            let state = converted((before, &self.container), &self.state, &[(room.clone(), row.bytes.clone())], false)?;
            Ok((since, save_room(&*self.container, &state, room)?))
        };
        let converted = earlier.map(convert).transpose().map_err(|failure: Failure| unreadable(room, failure))?;
        Ok(Transition::Load { converted: converted.filter(|(_, bytes)| *bytes != row.bytes), row })
    }

    /// Checks, for data that other code has written, that the running code needs no conversion of the sleeping rooms.
    /// Loading a snapshot tests that on the rooms that are awake, so this tries one room of each kind that has none.
    pub fn check_sleeping_kinds(&self) -> Result<(), RoomError> {
        let Some(rooms) = self.container.rooms().filter(|_| self.sleeping.count() > 0) else { return Ok(()) };
        let awake = rooms.names(&self.state);
        for kind in rooms.kinds().iter().filter(|kind| awake.iter().all(|room| room.kind() != kind.name)) {
            // Damage is reported by the pass that reads every row.
            let prefix = format!("{}/", kind.name);
            let first = self.sleeping_names(&prefix, prefix.clone(), 1).unwrap_or_default().pop();
            let Some(room) = first.or_else(|| RoomName::new(&kind.name).ok()) else { continue };
            let Some(state) = self.state_with(Some(&room)).ok().filter(|it| rooms.contains(it, &room)) else {
                continue;
            };
            let mut migrated = C::State::clone(&state);
            let result = migrate_from(self.container.version(), &*self.container, &mut migrated);
            if result.is_ok() && Payload::digest(&migrated).ok() != Payload::digest(&*state).ok() {
                return Err(RoomError(ROOMS_SLEEP.into()));
            }
        }
        Ok(())
    }

    /// Returns the first `limit` names that start with `prefix` and follow `last`, or `None` if the container has no rooms.
    pub fn list(&self, prefix: &str, last: &str, limit: usize) -> Result<Option<RoomPage>, RoomError> {
        let Some(rooms) = self.container.rooms() else { return Ok(None) };
        let mut names = rooms.names(&self.state);
        let awake = names.iter().filter(|name| name.starts_with(prefix)).count();
        names.extend(self.sleeping_names(prefix, after(last).max(prefix.to_owned()), limit.saturating_add(1))?);
        let asleep = match prefix {
            "" => usize::try_from(self.sleeping.count()).unwrap_or(usize::MAX),
            _ => self.sleeping_names(prefix, prefix.to_owned(), COUNTED_MAX)?.len(),
        };
        Ok(Some(RoomPage { count: awake + asleep, ..RoomPage::of(self.index, names, (prefix, last, limit)) }))
    }

    /// Returns the rooms of `scope` that exist.
    pub fn names_in(&self, scope: &RoomScope) -> Result<BTreeSet<RoomName>, RoomError> {
        let rooms = self.container.rooms().ok_or_else(|| RoomError(HAS_NO_ROOMS.into()))?;
        let mut names = BTreeSet::from_iter(rooms.names(&self.state).into_iter().filter(|room| scope.contains(room)));
        for prefix in scope.prefixes() {
            names.extend(self.sleeping_names(prefix, prefix.to_owned(), usize::MAX)?);
        }
        for room in scope.rooms() {
            if self.row(room)?.is_some() {
                names.insert(room.clone());
            }
        }
        Ok(names)
    }

    fn sleeping_names(&self, prefix: &str, mut from: String, most: usize) -> Result<Vec<RoomName>, RoomError> {
        let mut names = Vec::new();
        while names.len() < most {
            let rows = self.sleeping.rows_from(&from, ((most - names.len()).min(256), 1 << 20))?;
            let before = names.len();
            names.extend(rows.into_iter().map(|(room, _)| room).take_while(|room| room.starts_with(prefix)));
            let Some(last) = names[before..].last() else { break };
            from = after(last);
        }
        Ok(names)
    }
}

/// Returns the error for a sleeping room that cannot be read.
pub fn unreadable(room: &RoomName, why: impl std::fmt::Display) -> RoomError {
    RoomError(format!("the sleeping room {room:?} cannot be read: {why}"))
}
