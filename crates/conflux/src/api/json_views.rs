//! The implementation of `JsonViews` for one committed state.

use std::cell::RefCell;
use std::sync::Arc;

use conflux_core::addressing::kinds;
use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace, ViewValue};
use conflux_core::sleep::AllRooms;
use conflux_core::{Caller, Container, RoomError, RoomName, Users, ViewError};
use serde_json::Value;
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::api::json::{JsonState, JsonViews, StateVersion};
use crate::api::json_node::{comparable, unprintable};
use crate::base::usage::{Usage, WorkStopwatch};
use crate::replica::rooms::rooms_sleep;
use crate::replica::viewing::Viewing;
use crate::tables::{BEHIND, Reading, SelectRequest};

/// Runs the views and selects of one state.
pub(super) struct StateViews<C: Container> {
    rooms: Viewing<C>,
    users: Users<C::State, C::Method>,
    version: StateVersion,
    usage: Arc<Usage>,
    /// The tables, if they have the rows of this state.
    tables: Option<RefCell<Reading>>,
    /// See [`JsonViews::set_source`].
    source: u64,
}

impl<C: Container> StateViews<C> {
    pub(super) fn new(all: AllRooms<C>, version: StateVersion, usage: Arc<Usage>, tables: Option<Reading>) -> Self {
        let tables = tables.map(RefCell::new);
        StateViews { users: all.container.users(), rooms: Viewing::new(all), version, usage, tables, source: 0 }
    }

    /// Runs a select: its function, and then its SQL.
    fn select(
        &self,
        state: &C::State,
        room: Option<&RoomName>,
        name: &str,
        caller: &Caller,
        arguments: &[Value],
    ) -> LiveRun {
        let Some(tables) = &self.tables else {
            let message = format!("{BEHIND}: this node has not written its newest changes to them");
            return LiveRun::failed(Reason::Behind, message);
        };
        let mut run = self.users.run_live(room, (Reader::Select, name), state, caller, arguments, Liveness::Once);
        if let Ok(params) = &run.value {
            let request = SelectRequest { room, name, caller, params: &params.json() };
            let selected = tables.borrow_mut().select(request, self.source);
            match selected {
                Ok(selected) => {
                    run.is_shared &= selected.is_shared;
                    run.value = Ok(ViewValue::Text(selected.json));
                }
                Err(fault) => {
                    run.is_shared = false;
                    run.reason = fault.reason();
                    run.value = Err(ViewError::failed(fault));
                }
            }
        }
        LiveRun { trace: None, ..run }
    }

    /// Returns the name under which a view's runs are counted. Several kinds may have a view of the same name.
    fn label(&self, room: Option<&RoomName>, name: &str) -> SmolStr {
        match room.filter(|_| !kinds(&*self.rooms.all.container).is_empty()) {
            Some(room) => SmolStr::from_iter([room.kind(), ".", name]),
            None => name.into(),
        }
    }
}

impl<C: Container> JsonViews for StateViews<C> {
    fn version(&self) -> StateVersion {
        self.version
    }

    fn run_live(
        &self,
        (room, ahead): (Option<&RoomName>, Option<&[RoomName]>),
        (reader, name): (Reader, &str),
        caller: &Caller,
        arguments: &[Value],
        liveness: Liveness<'_>,
    ) -> LiveRun {
        let is_select = reader == Reader::View && self.is_select(room, name);
        let needs_stand_in = is_select && room.is_none() && self.rooms.all.container.rooms().is_some();
        let stand_in = if needs_stand_in { self.users.stand_in(name) } else { None };
        let room_or_stand_in = room.or(stand_in.as_ref());
        self.rooms.run((room_or_stand_in, ahead), |state| {
            let begun = WorkStopwatch::start();
            let run = match is_select {
                true => self.select(state, room_or_stand_in, name, caller, arguments),
                false => self.users.run_live(room, (reader, name), state, caller, arguments, liveness),
            };
            // A page can send any name.
            if is_select || (reader == Reader::View && self.users.views().any(|view| view == name)) {
                let now = WorkStopwatch::start();
                let took = begun.until(now);
                self.usage.record(now.at, |period| {
                    period.views.add_run(&self.label(room_or_stand_in, name), took);
                    if let Some(room) = room {
                        period.rooms.add(room, took);
                    }
                });
            }
            run
        })
    }

    fn is_current(
        &self,
        (room, others): (Option<&RoomName>, &[RoomName]),
        (reader, name): (Reader, &str),
        caller: &Caller,
        trace: &Trace,
    ) -> bool {
        let state = self.rooms.state_with(room.into_iter().chain(others));
        let is_current = state.is_ok_and(|state| self.users.is_current(room, &state, caller, trace));
        if is_current && reader == Reader::View {
            self.usage.record(Instant::now(), |period| period.views.add_skip(&self.label(room, name)));
        }
        is_current
    }

    fn set_source(&mut self, source: u64) {
        self.source = source;
    }

    fn has_selects(&self) -> bool {
        !self.users.selects().is_empty()
    }

    fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.users.has_select(room, name)
    }

    fn contains(&self, room: Option<&RoomName>) -> bool {
        let Some(rooms) = self.rooms.all.container.rooms() else { return true };
        room.is_some_and(|name| self.rooms.state_with(room).is_ok_and(|state| rooms.contains(&state, name)))
    }

    fn read_ahead(&self, room: &RoomName) -> Option<Box<dyn FnOnce() + Send>> {
        let (sleeping, room) = self.rooms.is_on_disk(room).then(|| (self.rooms.all.sleeping.clone(), room.clone()))?;
        Some(Box::new(move || drop(sleeping.get(&room))))
    }

    fn is_unreadable(&self, room: Option<&RoomName>) -> bool {
        room.is_some_and(|room| self.rooms.error_of(room).is_some())
    }

    fn state(&self, room: Option<&RoomName>) -> Arc<dyn JsonState> {
        let AllRooms { container, sleeping, .. } = &self.rooms.all;
        if let (None, count @ 1..) = (room, sleeping.count()) {
            return unprintable(RoomError(rooms_sleep(count)));
        }
        self.rooms.state_with(room).map_or_else(unprintable, |state| comparable(&**container, state, room))
    }
}
