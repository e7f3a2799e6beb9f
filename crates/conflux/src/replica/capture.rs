//! Gives the writer of the tables the committed state, and the rooms that have changed. It also previews upgrades.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use conflux_core::bugs::{self, Bug};
use conflux_core::kept_tables::KeptTables;
use conflux_core::room_access::{changed_rooms, only_moves};
use conflux_core::sleep::AllRooms;
use conflux_core::{Committed, Container, Index, Owed, RoomName, Store, Upgrade, on_copy};

use crate::message::Source;
use crate::replica::local::{LastUpgrade, Local};
use crate::tables::{
    AppliedUpgrade, Capture, FollowedPages, PreviewError, RowSource, TablesOrigin, UntriedRooms, keeps_state,
    needs_preparation,
};

/// Returns the rooms that actions of `container` have changed, put to sleep or loaded, with the indexes of the actions.
fn touched_rooms<C: Container>(container: &C, actions: &[Committed<C>]) -> Vec<(Index, Option<RoomName>)> {
    let Some(rooms) = container.rooms() else { return Vec::from_iter(actions.last().map(|it| (it.index, None))) };
    let mut touched = Vec::new();
    for committed in actions {
        let action: &C::Action = &committed.action;
        touched.extend(changed_rooms(rooms, action).map(|room| (committed.index, Some(room.clone()))));
    }
    touched
}

/// Returns the rooms of a store as an upgrade would leave them. Blocks.
fn upgraded<C: Container>(store: &Store<C>, upgrade: &Upgrade) -> Result<AllRooms<C>, PreviewError> {
    let container = upgrade.container(&**store.container()).map_err(PreviewError::Load)?;
    let conversion = store.conversion_to(&container);
    if conversion.sorts_rooms() {
        return Err(PreviewError::SortsRooms);
    }
    let sweep = store.sweep_after(conversion)?;
    // The leader has not tried this code yet, and only a trial limits its time and memory.
    let state = on_copy::run(|| store.converted(conversion, true))?;
    Ok(AllRooms { container, state, sweep, ..store.all_rooms() })
}

impl<C: Container> Local<C> {
    /// Returns at least the actions after a version, if they are known.
    fn actions_after(&self, (index, resets): (Index, u64)) -> Option<Vec<Committed<C>>> {
        match self.since(index, Some(resets), usize::MAX).0 {
            Owed::Changes(actions) => Some(actions),
            Owed::Nothing => Some(Vec::new()),
            Owed::Reset => None,
        }
    }
}

impl<C: Container> TablesOrigin for Local<C> {
    fn has_tables(&self) -> bool {
        self.published.running().has_tables
    }

    fn version(&self) -> (Index, u64) {
        let store = self.store();
        (store.index(), self.resets())
    }

    fn capture(&self, earlier: Option<&Capture>, pages: &Mutex<FollowedPages>) -> Capture {
        let since = earlier.map(|earlier| earlier.version);
        let store = self.store();
        let all = store.all_rooms();
        let version = (store.index(), self.resets());
        let generation = store.generation();
        let elapsed = store.stamps().elapsed;
        let kept_tables = store.kept_tables().clone();

        let sessions = store.sessions();
        let is_continued = |earlier: &&Capture| earlier.version.1 == version.1;
        let called = earlier.filter(is_continued).and_then(|earlier| sessions.pages_since(earlier.elapsed));
        pages.lock().unwrap_or_else(PoisonError::into_inner).update(called, |page| sessions.last_of_page(page));

        let owed =
            since.filter(|since| *since != version).map(|(at, resets)| self.since(at, Some(resets), usize::MAX).0);
        drop(store);
        let changed = match (owed, all.container.rooms()) {
            (None, _) => since.map(|_| BTreeMap::new()),
            (Some(Owed::Changes(actions)), Some(rooms)) => {
                let mut changed = BTreeMap::new();
                for action in actions.iter().map(|it| &it.action) {
                    let is_change = !only_moves(rooms, action);
                    if bugs::is(Bug::PutKeepsRows) && is_change && rooms.transition_of(action).is_some() {
                        continue;
                    }
                    for room in changed_rooms(rooms, action) {
                        *changed.entry(Some(room.clone())).or_default() |= is_change;
                    }
                }
                Some(changed)
            }
            (Some(Owed::Changes(_)), None) => Some(BTreeMap::from([(None, true)])),
            (Some(Owed::Nothing | Owed::Reset), _) => None,
        };
        Capture { source: Box::new(all), version, generation, elapsed, changed, kept_tables, is_preview: false }
    }

    fn generation(&self) -> u64 {
        self.store().generation()
    }

    fn needs_preparation(&self, upgrade: &Upgrade) -> Result<bool, PreviewError> {
        let store = self.store().clone();
        Ok(needs_preparation(&store.all_rooms(), &upgraded(&store, upgrade)?))
    }

    fn preview(&self, upgrade: &Upgrade, since: Option<(Index, u64)>) -> Result<Capture, PreviewError> {
        let (store, resets) = {
            let store = self.store();
            (store.clone(), self.resets())
        };
        // A room that has only slept or woken counts, too, because that decides how the upgrade converts it.
        let changed: Option<BTreeMap<_, _>> = since.and_then(|since| self.actions_after(since)).map(|actions| {
            touched_rooms(&**store.container(), &actions).into_iter().map(|(_, room)| (room, true)).collect()
        });
        Ok(Capture {
            source: Box::new(UntriedRooms(upgraded(&store, upgrade)?)),
            version: (store.index(), resets),
            generation: store.generation(),
            elapsed: store.stamps().elapsed,
            changed,
            kept_tables: KeptTables::default(),
            is_preview: true,
        })
    }

    fn take_upgrade(&self, resets: u64) -> Option<AppliedUpgrade> {
        let last = self.last_upgrade.lock().unwrap_or_else(PoisonError::into_inner).take_if(|it| it.resets <= resets);
        let LastUpgrade { before, after, first, actions, .. } = last.filter(|it| it.resets == resets)?;
        let later = self.actions_after((after.index, resets));
        let mut rooms = touched_rooms(&*before.container, &actions);
        rooms.extend(touched_rooms(&*after.container, later.as_deref().unwrap_or_default()));
        Some(AppliedUpgrade {
            to: Source { version: after.container.version(), code: after.container.code() },
            converting_upgrade: after.converting_upgrade(),
            known_since: later.is_some().then_some(first),
            rooms,
            keeps_state: Box::new(move || keeps_state(&before, &after)),
        })
    }
}
