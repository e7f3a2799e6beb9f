//! A committed state, without its container type, from which the writer takes rows.

use std::any::Any;
use std::sync::Arc;

use conflux_core::lookups::AwakeRooms;
use conflux_core::sleep::{AllRooms, Sleeping, Sweep, converted, state_of};
use conflux_core::tables::{Replacement, set_room_ids};
use conflux_core::{Container, Digest, Failure, Index, RoomError, RoomName, Select, Table, panics};
use smol_str::SmolStr;

use crate::tables::schema::{Schema, positions};

/// A room, or `None` for the state of a container without rooms.
pub(super) type Room = Option<RoomName>;

/// Returns the value of the column `room`.
pub(super) fn room_text(room: &Room) -> &str {
    room.as_deref().unwrap_or_default()
}

/// The replacements for one room, in the table at a position among the requested ones.
pub(super) type FoundRows = (Room, usize, Vec<Replacement>);

/// The declarations of a container. Each table has a text that changes when an upgrade may convert its rooms.
pub(crate) struct Declarations {
    pub(super) tables: Vec<(Table, String)>,
    pub(super) selects: Vec<(Option<SmolStr>, Arc<str>, Arc<Select>)>,
    /// A name that is both a view and a select of one kind of room.
    pub(super) clash: Option<String>,
    pub(super) has_rooms: bool,
}

impl Declarations {
    /// Leaves the texts of the tables empty, so it runs none of the container's functions on a state.
    pub(super) fn of<C: Container>(container: &C) -> Declarations {
        let users = container.users();
        let kinds = conflux_core::addressing::kinds(container);
        let is_view =
            |kind: &Option<SmolStr>, name: &str| match kinds.iter().find(|it| Some(&*it.name) == kind.as_deref()) {
                Some(kind) => kind.views.iter().filter(|view| *view == name).count() > 1,
                None => users.views().any(|view| view == name),
            };
        let clash =
            users.selects().iter().find(|(kind, name, _)| is_view(kind, name)).map(|(_, name, _)| name.to_string());
        let tables = container.tables().into_iter().map(|table| (table, String::new())).collect();
        Declarations { tables, selects: users.selects().into(), clash, has_rooms: container.rooms().is_some() }
    }
}

/// The reason why the rows of a room cannot be found.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FindRowsError {
    /// The container failed to load a room, or to list its rows.
    #[error(transparent)]
    Container(#[from] Failure),
    /// A sleeping room cannot be read.
    #[error(transparent)]
    Sleeping(#[from] RoomError),
}

/// A committed state whose container type is erased.
pub(crate) trait RowSource: Any + Send + Sync {
    fn declarations(&self) -> Declarations;

    fn has_code_of(&self, other: &dyn RowSource) -> bool;

    fn awake(&self) -> Vec<Room>;

    fn is_awake(&self, room: &Room) -> bool;

    /// Returns the rooms that are awake as lookups see them, or `None` if the container makes no lookups.
    fn awake_rooms(&self) -> Option<Arc<dyn AwakeRooms>>;

    fn sleeping(&self) -> &Sleeping;

    /// Returns the index since which the present code runs, if sleeping rooms must still be converted for it.
    fn conversion_code_since(&self) -> Option<Index>;

    /// Returns the index of the upgrade for which sleeping rooms must still be converted. Later ones may have replaced its code.
    fn converting_upgrade(&self) -> Option<Index>;

    /// Returns the same state, in constant time.
    fn shared(&self) -> Box<dyn RowSource>;

    /// Returns how the rows of `rooms` differ from those in `earlier`. A room may be awake, asleep or gone. Blocks.
    fn rows(
        &self,
        earlier: Option<&dyn RowSource>,
        rooms: &[Room],
        tables: &[&Table],
    ) -> Result<Vec<FoundRows>, FindRowsError>;
}

/// Like [`RowSource::rows`], for rooms that exist in `state`.
pub(super) fn rows_in<C: Container>(
    container: &C,
    earlier: Option<&C::State>,
    state: &C::State,
    rooms: &[Room],
    tables: &[&Table],
) -> Result<Vec<FoundRows>, Failure> {
    if rooms.is_empty() {
        return Ok(Vec::new());
    }
    let rows = panics::caught("finding the rows", || container.runtime().rows(earlier, state, rooms, tables));
    let places = rooms.iter().flat_map(|room| (0..tables.len()).map(move |nth| (room, nth)));
    let rows = rows.flatten()?;
    let mut found = Vec::new();
    for ((room, nth), mut replacements) in places.zip(rows) {
        set_room_ids(tables[nth], room_text(room), &mut replacements);
        found.push((room.clone(), nth, replacements));
    }
    Ok(found)
}

/// Like [`rows_in`], for all tables of one room. The positions are those of the schema.
pub(super) fn rows_of_room<C: Container>(
    container: &C,
    schema: &Schema,
    earlier: Option<&C::State>,
    state: &C::State,
    room: Room,
) -> Result<Vec<FoundRows>, Failure> {
    let own = Vec::from_iter(positions(schema.tables_of(room.as_ref())));
    let tables = Vec::from_iter(own.iter().map(|nth| &schema.tables[*nth]));
    let found = rows_in(container, earlier, state, &[room], &tables)?;
    Ok(found.into_iter().map(|(room, nth, rows)| (room, own[nth], rows)).collect())
}

/// Returns the rooms that are in a state.
pub(super) fn rooms_in<C: Container>(container: &C, state: &C::State) -> Vec<Room> {
    container.rooms().map_or(vec![None], |rooms| rooms.names(state).into_iter().map(Some).collect())
}

/// Returns a text that changes when an upgrade may convert the rooms of a table.
pub(crate) fn conversion_stamp<C: Container>(container: &C, table: &Table) -> String {
    let Some(rooms) = container.rooms() else { return String::new() };
    let kind = rooms.kinds().iter().find(|kind| Some(&*kind.name) == table.kind.as_deref());
    // A room that does not exist has the initial state.
    let room = RoomName::new(table.kind.as_deref().unwrap_or("any")).ok();
    let initial = room.and_then(|room| rooms.save_room(&container.initial(), &room).ok()).unwrap_or_default();
    // JavaScript converts only the kinds whose own version has risen. `Kinds::after_with` may convert any.
    let is_script = container.edition().is_some_and(|it| !conflux_core::edition::is_compiled_in(&it));
    let version = (kind.is_none() || !is_script).then(|| container.version());
    format!("{version:?} {:?} {}", kind.map(|it| it.version), Digest::of_bytes(&initial))
}

impl<C: Container> RowSource for AllRooms<C> {
    fn declarations(&self) -> Declarations {
        let container = &*self.container;
        let mut declarations = Declarations::of(&*self.container);
        for (table, stamp) in &mut declarations.tables {
            *stamp = conversion_stamp(container, table);
        }
        declarations
    }

    fn has_code_of(&self, other: &dyn RowSource) -> bool {
        typed::<C>(other).is_some_and(|other| Arc::ptr_eq(&self.container, &other.container))
    }

    fn awake(&self) -> Vec<Room> {
        rooms_in(&*self.container, &self.state)
    }

    fn is_awake(&self, room: &Room) -> bool {
        room.as_ref().is_none_or(|room| AllRooms::is_awake(self, room))
    }

    fn awake_rooms(&self) -> Option<Arc<dyn AwakeRooms>> {
        C::runtime(&self.container).awake_rooms(&self.state)
    }

    fn sleeping(&self) -> &Sleeping {
        &self.sleeping
    }

    fn conversion_code_since(&self) -> Option<Index> {
        let Some(Sweep { since, earlier: Some(_) }) = &self.sweep else { return None };
        Some(*since)
    }

    fn converting_upgrade(&self) -> Option<Index> {
        Some(self.sweep.as_ref()?.earlier.as_ref()?.0)
    }

    fn shared(&self) -> Box<dyn RowSource> {
        Box::new(self.clone())
    }

    fn rows(
        &self,
        earlier: Option<&dyn RowSource>,
        rooms: &[Room],
        tables: &[&Table],
    ) -> Result<Vec<FoundRows>, FindRowsError> {
        find_rows(self, earlier, rooms, tables, false)
    }
}

/// A state as an upgrade would leave it. No trial has vetted that code yet, so sleeping rooms are converted within a trial's limits.
pub(crate) struct UntriedRooms<C: Container>(pub(crate) AllRooms<C>);

impl<C: Container> RowSource for UntriedRooms<C> {
    fn declarations(&self) -> Declarations {
        self.0.declarations()
    }

    fn has_code_of(&self, other: &dyn RowSource) -> bool {
        self.0.has_code_of(other)
    }

    fn awake(&self) -> Vec<Room> {
        self.0.awake()
    }

    fn is_awake(&self, room: &Room) -> bool {
        RowSource::is_awake(&self.0, room)
    }

    fn awake_rooms(&self) -> Option<Arc<dyn AwakeRooms>> {
        self.0.awake_rooms()
    }

    fn sleeping(&self) -> &Sleeping {
        &self.0.sleeping
    }

    fn conversion_code_since(&self) -> Option<Index> {
        self.0.conversion_code_since()
    }

    fn converting_upgrade(&self) -> Option<Index> {
        self.0.converting_upgrade()
    }

    fn shared(&self) -> Box<dyn RowSource> {
        Box::new(UntriedRooms(self.0.clone()))
    }

    fn rows(
        &self,
        earlier: Option<&dyn RowSource>,
        rooms: &[Room],
        tables: &[&Table],
    ) -> Result<Vec<FoundRows>, FindRowsError> {
        find_rows(&self.0, earlier, rooms, tables, true)
    }
}

/// Returns the rooms of a source, if its container has the type `C`.
fn typed<C: Container>(source: &dyn RowSource) -> Option<&AllRooms<C>> {
    let source = source as &dyn Any;
    source.downcast_ref::<AllRooms<C>>().or_else(|| source.downcast_ref::<UntriedRooms<C>>().map(|it| &it.0))
}

/// Implements [`RowSource::rows`]. For `is_trial`, see [`Container::take_over`].
fn find_rows<C: Container>(
    all: &AllRooms<C>,
    earlier: Option<&dyn RowSource>,
    rooms: &[Room],
    tables: &[&Table],
    is_trial: bool,
) -> Result<Vec<FoundRows>, FindRowsError> {
    let container = &*all.container;
    let earlier = earlier.and_then(typed::<C>).map(|it| &*it.state);
    let (awake, others): (Vec<Room>, Vec<Room>) = rooms.iter().cloned().partition(|it| RowSource::is_awake(all, it));
    let mut found = rows_in(container, earlier, &all.state, &awake, tables)?;
    let mut asleep = Vec::new();
    for room in others.into_iter().flatten() {
        match all.row(&room)? {
            Some(row) => asleep.push((room, row)),
            None => found.extend((0..tables.len()).map(|nth| (Some(room.clone()), nth, vec![Replacement::default()]))),
        }
    }
    for (writer, saved) in all.by_writer(&asleep) {
        let state = match writer {
            Some(before) => converted((before, container), &all.state, &saved, is_trial)?,
            None => state_of(container, &all.state, &saved)?,
        };
        let rooms = Vec::from_iter(saved.into_iter().map(|(room, _)| Some(room)));
        found.extend(rows_in(container, earlier, &state, &rooms, tables)?);
    }
    Ok(found)
}
