//! The implementation of `JsonViews` for one committed state.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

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
use crate::base::failures::FunctionType;
use crate::base::function_runs::{FunctionName, FunctionRuns, Outcome};
use crate::base::usage::{Usage, WorkStopwatch};
use crate::node::core::Core;
use crate::replica::rooms::rooms_sleep;
use crate::replica::viewing::Viewing;
use crate::tables::{BEHIND, EarlierRun, Reading, RecordedRun, SelectLife, SelectRequest, Selected};

/// Runs the views and selects of one state.
pub(super) struct StateViews<C: Container> {
    rooms: Viewing<C>,
    users: Users<C::State, C::Method>,
    version: StateVersion,
    usage: Arc<Usage>,
    runs: FunctionRuns,
    /// The tables, if they have the rows of this state.
    tables: Option<RefCell<Reading>>,
    /// See [`JsonViews::set_source`].
    source: u64,
}

impl<C: Container> StateViews<C> {
    pub(super) fn new(all: AllRooms<C>, version: StateVersion, core: &Core, tables: Option<Reading>) -> Self {
        let usage = core.usage.clone();
        let runs = core.node.activity.runs.clone();
        let tables = tables.map(RefCell::new);
        StateViews { users: all.container.users(), rooms: Viewing::new(all), version, usage, runs, tables, source: 0 }
    }

    /// Runs a select: its function, and then its SQL.
    fn select(
        &self,
        (room, ahead): (Option<&RoomName>, Option<&[RoomName]>),
        name: &str,
        caller: &Caller,
        arguments: &[Value],
        life: SelectLife<'_>,
    ) -> (LiveRun, Option<Arc<RecordedRun>>) {
        let stand_in = self.stand_in(room, name);
        let own_room = room.or(stand_in.as_ref());
        // A short earlier text makes a script return its parameters as text.
        let short_text = ViewValue::Text(String::new());
        let liveness = match life {
            SelectLife::Once => Liveness::Once,
            SelectLife::Open(_) => Liveness::Live(Some(&short_text)),
        };
        let recorded = Cell::new(None);
        let took = Cell::new(None);
        let run = self.rooms.run((own_room, ahead), |state| {
            recorded.set(None);
            let Some(tables) = &self.tables else {
                let message = format!("{BEHIND}: this node has not written its newest changes to them");
                return LiveRun::failed(Reason::Behind, message);
            };
            let begun = WorkStopwatch::start();
            let mut run = self.users.run_live(own_room, (Reader::Select, name), state, caller, arguments, liveness);
            if let Ok(params) = &run.value {
                let request = SelectRequest { room: own_room, name, caller, params: &params.json() };
                let selected = tables.borrow_mut().select(request, life, self.source);
                let Selected { json, is_shared, run: of_sql } = selected;
                recorded.set(of_sql);
                run.is_shared &= is_shared;
                run.value = match json {
                    Ok(json) => Ok(ViewValue::Text(json)),
                    Err(fault) => {
                        run.reason = fault.reason();
                        run.trace = None;
                        Err(ViewError::failed(fault))
                    }
                };
            }
            took.set(Some(self.record_usage(begun, room, &self.label(own_room, name))));
            run
        });
        if let Some(took) = took.get() {
            self.count_run(FunctionType::Select, own_room, name, &run, took);
        }
        (run, recorded.into_inner())
    }

    /// Returns the room in which a select runs, if its request names none.
    fn stand_in(&self, room: Option<&RoomName>, name: &str) -> Option<RoomName> {
        let needs_one = room.is_none() && self.rooms.all.container.rooms().is_some();
        if needs_one { self.users.stand_in(name) } else { None }
    }

    /// Returns the name of the function that `reader` runs for the signal `name`, if the room has that signal.
    fn signal_function<'a>(&self, room: Option<&RoomName>, reader: Reader, name: &'a str) -> Option<&'a str> {
        let function = match reader {
            Reader::Signal => name,
            Reader::Audience => "audience",
            Reader::View | Reader::Select => return None,
        };
        self.users.has_signal(room, name).then_some(function)
    }

    /// Adds the time since `begun` to the busiest views and rooms, and returns it.
    fn record_usage(&self, begun: WorkStopwatch, room: Option<&RoomName>, label: &SmolStr) -> Duration {
        let now = WorkStopwatch::start();
        let took = begun.until(now);
        self.usage.record(now.at, |period| {
            period.views.add_run(label, took);
            if let Some(room) = room {
                period.rooms.add(room, took);
            }
        });
        took
    }

    /// Counts the last run for a request. Any earlier one has missed a sleeping room, and was discarded.
    fn count_run(
        &self,
        function_type: FunctionType,
        room: Option<&RoomName>,
        name: &str,
        run: &LiveRun,
        took: Duration,
    ) {
        // A page can name a view of another kind. A select that is behind runs again once the tables are current.
        if run.is_trial || matches!(run.reason, Some(Reason::UnknownView | Reason::UnknownKind | Reason::Behind)) {
            return;
        }
        let outcome = match run.value {
            Ok(_) => Outcome::Done,
            Err(ViewError::Rejected(_)) => Outcome::Rejected,
            Err(_) => Outcome::Failed,
        };
        let function = FunctionName::in_room(&*self.rooms.all.container, room, name);
        self.runs.lock().add(function_type, function, outcome, took, 1);
    }

    /// Returns the name under which a view is listed among the busiest. Several kinds may have a view of the same name.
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
        if reader == Reader::View && self.is_select(room, name) {
            return self.select((room, ahead), name, caller, arguments, SelectLife::Once).0;
        }
        let signal_function = self.signal_function(room, reader, name);
        let took = Cell::new(None);
        let run = self.rooms.run((room, ahead), |state| {
            let begun = WorkStopwatch::start();
            let run = self.users.run_live(room, (reader, name), state, caller, arguments, liveness);
            // A page can send any name.
            if reader == Reader::View && self.users.views().any(|view| view == name) {
                took.set(Some(self.record_usage(begun, room, &self.label(room, name))));
            } else if signal_function.is_some() {
                took.set(Some(begun.until(WorkStopwatch::start())));
            }
            run
        });
        if let Some(took) = took.get() {
            match signal_function {
                Some(function) => self.count_run(FunctionType::Signal, room, function, &run, took),
                None => self.count_run(FunctionType::View, room, name, &run, took),
            }
        }
        run
    }

    fn run_open_select(
        &self,
        rooms: (Option<&RoomName>, Option<&[RoomName]>),
        name: &str,
        caller: &Caller,
        arguments: &[Value],
        earlier: Option<EarlierRun<'_>>,
    ) -> (LiveRun, Option<Arc<RecordedRun>>) {
        self.select(rooms, name, caller, arguments, SelectLife::Open(earlier))
    }

    fn is_current(
        &self,
        (room, others): (Option<&RoomName>, &[RoomName]),
        (reader, name): (Reader, &str),
        caller: &Caller,
        trace: &Trace,
    ) -> bool {
        let stand_in = self.stand_in(room, name);
        let room = room.or(stand_in.as_ref());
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

    fn declared_function(&self, room: Option<&RoomName>, reader: Reader, name: &str) -> Option<(FunctionType, String)> {
        if reader != Reader::View {
            let function =
                FunctionName::in_room(&*self.rooms.all.container, room, self.signal_function(room, reader, name)?);
            return Some((FunctionType::Signal, function.to_string()));
        }
        let function_type = if self.is_select(room, name) {
            FunctionType::Select
        } else if self.users.views().any(|view| view == name) {
            FunctionType::View
        } else {
            return None;
        };
        let stand_in = self.stand_in(room, name);
        let function = FunctionName::in_room(&*self.rooms.all.container, room.or(stand_in.as_ref()), name);
        Some((function_type, function.to_string()))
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
