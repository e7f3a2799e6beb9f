//! Tries the views that pages have open, with their own callers and arguments.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::addressing::check_room;
use conflux_core::conversion::Conversion;
use conflux_core::runtime::{LiveRun, Liveness, Reader};
use conflux_core::sleep::AllRooms;
use conflux_core::{Container, RoomName, ViewRun, ViewUse, on_copy, overrun};
use tokio::time::Instant;

use crate::fit::judge::Judge;
use crate::fit::route::Topic;

/// No further views are tried after this time.
const TIME_MAX: Duration = Duration::from_secs(5);

/// The rooms that are awake and those that the views have read, before and after the conversion.
struct Sides<'a, C: Container> {
    conversion: Conversion<'a, C>,
    all: &'a AllRooms<C>,
    state: C::State,
    converted: C::State,
    looked_up: BTreeSet<RoomName>,
}

impl<C: Container> Sides<'_, C> {
    /// Adds a room if it sleeps. Returns whether it did, or `None` if the room cannot be read or converted.
    fn load(&mut self, room: &RoomName) -> Option<bool> {
        if !self.looked_up.insert(room.clone()) || self.all.row(room).ok()?.is_none() {
            return Some(false);
        }
        let own = self.all.state_with(Some(room)).ok()?;
        let converted = self.conversion.apply(C::State::clone(&own), true).ok()?;
        self.state = self.conversion.before.rooms()?.merged(&self.state, &own);
        self.converted = self.conversion.next.rooms()?.merged(&self.converted, &converted);
        Some(true)
    }

    /// Runs both versions of a view, and again for as long as one has missed a sleeping room.
    fn run(&mut self, view: &ViewUse) -> Option<[ViewRun; 2]> {
        let ViewUse { room, name, arguments, caller } = view;
        if let Some(room) = room {
            self.load(room)?;
        }
        loop {
            let sides = [(self.conversion.before, &self.state), (self.conversion.next, &self.converted)];
            let runs: [LiveRun; 2] = sides.map(|(container, state)| {
                container.users().run_live(
                    room.as_ref(),
                    (Reader::View, name),
                    state,
                    caller,
                    arguments,
                    Liveness::Once,
                )
            });
            let mut has_missed = false;
            for read in runs.iter().flat_map(|run| &run.rooms) {
                has_missed |= self.load(read)?;
            }
            if !has_missed {
                return Some(runs.map(Into::into));
            }
        }
    }
}

impl<C: Container> Judge<'_, C> {
    /// Tries open views on the rooms of `all`, of which those that are awake have been `converted`. Returns how many it has tried.
    pub(crate) fn add_open_views(&mut self, all: &AllRooms<C>, converted: &C::State, views: &[ViewUse]) -> usize {
        let conversion = self.conversion;
        // Pages must open sorted rooms by their new names in any case.
        if views.is_empty() || !self.wants(Topic::FailingView) || conversion.sorts_rooms() {
            return 0;
        }
        let state = C::State::clone(&all.state);
        let mut sides = Sides { conversion, all, state, converted: converted.clone(), looked_up: BTreeSet::new() };
        let later = conversion.next.users();
        let is_kept = |view: &&ViewUse| {
            later.views().any(|name| name == view.name) && check_room(conversion.next, view.room.as_ref()).is_ok()
        };
        let begun = Instant::now();
        let mut tried = 0;
        for view in views.iter().filter(is_kept) {
            if begun.elapsed() > TIME_MAX {
                break;
            }
            let (runs, is_out_of_time) = overrun::during(|| on_copy::run(|| sides.run(view)));
            if let Some(runs) = runs {
                self.views.add_use(view, runs, is_out_of_time);
                tried += 1;
            }
        }
        tried
    }
}
