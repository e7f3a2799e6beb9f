//! Decides when the selects run whose reads a change has hit.
//!
//! A select runs at once if the changed row has values that it has looked up, or is within its bound. It waits for its turn if it
//! has read the whole table, or if the same hit concerns hundreds of others. Each runs before its page gets any update.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::api::json::JsonViews;
use crate::pages::backlog::PageId;
use crate::pages::pauses::Pauses;
use crate::pages::rounds::Rounds;
use crate::pages::tab::Tab;
use crate::pages::turns::{TurnRules, TurnStart};
use crate::tables::{Hit, TableChanges};

/// The selects that wait for their turn run in portions of about this much work, and get a quarter of the time.
const PORTION: Duration = Duration::from_millis(2);
const SHARE: u32 = 4;

/// If a hit concerns more selects than this, as with `status = 'open'`, they wait for their turns, and delay no others.
const READERS_AT_ONCE_MAX: usize = 256;

/// The least time that a page counts for in a portion.
const PAGE_TIME_MIN: Duration = Duration::from_micros(20);

pub(super) struct Selects {
    pauses: Pauses,
    /// The pages with a select that waits for its turn. It may still list pages that are gone, or have had an update.
    waiting: BTreeSet<PageId>,
    /// The page at which the turns continue.
    cursor: PageId,
    portion_at: Instant,
}

impl Selects {
    pub(super) fn new(now: Instant) -> Selects {
        Selects { pauses: Pauses::default(), waiting: BTreeSet::new(), cursor: 0, portion_at: now }
    }

    /// Returns when the next portion runs, if any select waits.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        (!self.waiting.is_empty()).then_some(self.portion_at)
    }

    /// Starts a round: marks the views and selects that must run.
    pub(super) fn advance(&mut self, changes: TableChanges, rounds: &mut Rounds, now: Instant) {
        let TableChanges { rooms, hits } = changes;
        if hits.is_none() {
            assert!(rooms.is_none(), "all views become stale, so no select needs a turn of its own");
            rounds.unlist_all();
        }
        // A select that both kinds of hit concern must not wait.
        let (exact, wide): (Vec<Hit>, Vec<Hit>) = hits.into_iter().flatten().partition(Hit::is_exact);
        let mut due = Vec::new();
        for hit in &exact {
            let readers = rounds.take_readers(hit);
            if readers.len() <= READERS_AT_ONCE_MAX { due.extend(readers) } else { self.waiting.extend(readers) }
        }
        self.waiting.extend(wide.iter().flat_map(|hit| rounds.take_readers(hit)));
        if self.next_deadline().is_some_and(|at| at <= now) {
            due.extend(self.take_portion(rounds, now));
        }

        rounds.mark_stale(rooms.as_deref());
        for id in due {
            rounds.tabs.entry(id).and_modify(|tab| mark_hit_selects(tab));
            rounds.enqueue(id);
        }
    }

    /// Takes the pages whose turn has come, and sets the time of the next portion.
    fn take_portion(&mut self, rounds: &Rounds, now: Instant) -> Vec<PageId> {
        let mut portion = Vec::new();
        let mut work = Duration::ZERO;
        while work < PORTION
            && let Some(&id) = self.waiting.range(self.cursor..).next().or(self.waiting.first())
        {
            self.waiting.remove(&id);
            self.cursor = id + 1;
            let last_turn = rounds.tabs.get(&id).and_then(|tab| tab.served);
            work += last_turn.map_or(Duration::ZERO, |(_, took)| took).max(PAGE_TIME_MIN);
            portion.push(id);
        }
        self.portion_at = now + work.max(PORTION / 2) * SHARE;
        portion
    }
}

fn mark_hit_selects(tab: &mut Tab) {
    tab.views.values_mut().filter(|view| view.is_hit()).for_each(|view| view.invalidate());
}

impl TurnRules for Selects {
    const HOLDS_TABLES: bool = true;

    fn begin_turn(&mut self, _: PageId, tab: &mut Tab, state: &mut dyn JsonViews, now: Instant) -> TurnStart {
        state.set_source(tab.link.source);
        if !bugs::is(Bug::SelectLagsUpdate) {
            mark_hit_selects(tab);
        }
        self.pauses.end_of(|| tab.payer(), now).map_or(TurnStart::Serve, TurnStart::Pause)
    }

    fn end_turn(&mut self, tab: &Tab, took: Duration, now: Instant) {
        self.pauses.note_turn(|| tab.payer(), took, now);
    }
}
