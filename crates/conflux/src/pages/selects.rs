//! Finds the selects over all rooms that must run again.
//!
//! Such a select is outdated by any change of a table that it reads. It runs before its page gets any update. Otherwise it
//! runs at once only if its caller or room is a value in a changed row, and else in its turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::api::json::JsonViews;
use crate::pages::backlog::PageId;
use crate::pages::pauses::Pauses;
use crate::pages::rounds::Rounds;
use crate::pages::tab::Tab;
use crate::pages::turns::{TurnRules, TurnStart};
use crate::tables::{Reading, Versions, value_key};

/// The outdated selects that no change concerns run in portions of about this much work, and get a quarter of the time.
const PORTION: Duration = Duration::from_millis(2);
const SHARE: u32 = 4;

/// The least time that a page counts for in a portion.
const PAGE_TIME_MIN: Duration = Duration::from_micros(20);

/// A page with selects over all rooms.
#[derive(Default)]
struct AllRoomsPage {
    /// The tables that those selects read.
    tables: u64,
    /// The selects that are not marked as stale have the rows of this pass.
    serial: u64,
    /// The keys of the page's caller, and of the rooms of those selects.
    keys: BTreeSet<u32>,
}

pub(super) struct Selects {
    pauses: Pauses,
    /// The tables as of the last round.
    pub(super) versions: Arc<Versions>,
    followers: BTreeMap<PageId, AllRoomsPage>,
    by_key: BTreeSet<(u32, PageId)>,
    /// The page at which the turns continue, if a cycle is running, and the pass at which the last cycle began.
    cursor: Option<PageId>,
    cycled: u64,
    portion_at: Instant,
}

impl Selects {
    pub(super) fn new(now: Instant) -> Selects {
        Selects {
            pauses: Pauses::default(),
            versions: Default::default(),
            followers: Default::default(),
            by_key: Default::default(),
            cursor: None,
            cycled: 0,
            portion_at: now,
        }
    }

    /// Returns when the next portion of outdated selects runs, if any waits.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let has_turns =
            self.cursor.is_some() || (!self.followers.is_empty() && self.versions.has_changed(u64::MAX, self.cycled));
        has_turns.then_some(self.portion_at)
    }

    /// Starts a round: marks the views and selects that must run.
    pub(super) fn advance(&mut self, reading: &Reading, rounds: &mut Rounds, now: Instant) {
        let (rooms, values) = reading.changes_since(self.versions.serial);
        self.versions = reading.versions().clone();
        let related = values.into_iter().flat_map(|key| self.by_key.range((key, 0)..=(key, PageId::MAX)));
        let mut due = Vec::from_iter(related.map(|(_, id)| *id));
        if self.next_deadline().is_some_and(|at| at <= now) {
            let start = self.cursor.take();
            let mut work = Duration::ZERO;
            if start.is_none() {
                self.cycled = self.versions.serial;
            }
            for (id, follower) in self.followers.range(start.unwrap_or_default()..) {
                if work >= PORTION {
                    self.cursor = Some(*id);
                    break;
                }
                if self.versions.has_changed(follower.tables, follower.serial) {
                    work += rounds
                        .tabs
                        .get(id)
                        .and_then(|tab| tab.served)
                        .map_or(Duration::ZERO, |(_, took)| took)
                        .max(PAGE_TIME_MIN);
                    due.push(*id);
                }
            }
            self.portion_at = now + work.max(PORTION / 2) * SHARE;
        }
        rounds.mark_stale(rooms.as_deref());
        for id in due {
            match rounds.tabs.get_mut(&id) {
                Some(tab) => self.refresh(id, tab),
                None => self.forget(id),
            }
            rounds.enqueue(id);
        }
    }

    /// Marks a page's outdated selects over all rooms as stale, and records which changes concern the page.
    fn refresh(&mut self, id: PageId, tab: &mut Tab) {
        let earlier = self.followers.remove(&id).unwrap_or_default();
        let mut follower = AllRoomsPage::default();
        for view in tab.views.values_mut() {
            let tables = view.name().map_or(0, |name| self.versions.tables_of_all_rooms(view.room(), name));
            if tables != 0 {
                follower.tables |= tables;
                follower.keys.extend(view.room().map(|room| value_key(room)));
                if self.versions.has_changed(tables, earlier.serial) {
                    view.invalidate();
                }
            }
        }
        follower
            .keys
            .extend(tab.principal.user().filter(|_| follower.tables != 0).map(|caller| value_key(caller.id())));
        for key in earlier.keys.difference(&follower.keys) {
            self.by_key.remove(&(*key, id));
        }
        self.by_key.extend(follower.keys.difference(&earlier.keys).map(|key| (*key, id)));
        if follower.tables != 0 {
            self.followers.insert(id, AllRoomsPage { serial: self.versions.serial, ..follower });
        }
    }

    fn forget(&mut self, id: PageId) {
        for key in self.followers.remove(&id).unwrap_or_default().keys {
            self.by_key.remove(&(key, id));
        }
    }
}

impl TurnRules for Selects {
    const HOLDS_TABLES: bool = true;

    fn begin_turn(&mut self, id: PageId, tab: &mut Tab, state: &mut dyn JsonViews, now: Instant) -> TurnStart {
        state.set_source(tab.link.source);
        if !bugs::is(Bug::SelectLagsUpdate) || tab.answers.is_empty() {
            self.refresh(id, tab);
        }
        self.pauses.end_of(|| tab.payer(), now).map_or(TurnStart::Serve, TurnStart::Pause)
    }

    fn end_turn(&mut self, tab: &Tab, took: Duration, now: Instant) {
        self.pauses.note_turn(|| tab.payer(), took, now);
    }
}
