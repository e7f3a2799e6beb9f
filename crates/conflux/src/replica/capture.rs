//! Gives the writer of the tables the committed state, and the rooms that have changed.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use conflux_core::bugs::{self, Bug};
use conflux_core::room_access::{changed_rooms, only_moves};
use conflux_core::{Container, Index, Owed};

use crate::replica::local::Local;
use crate::tables::{Capture, FollowedPages, TablesOrigin};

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
        Capture { source: Box::new(all), version, generation, elapsed, changed, kept_tables }
    }
}
