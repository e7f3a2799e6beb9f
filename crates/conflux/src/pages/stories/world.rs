//! The node of a story: each room is a counter, and the clock moves only when a story or a slow view moves it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace, ViewValue};
use conflux_core::{Caller, Index, RoomName, ViewError};
use serde_json::Value;
use tokio::time::Instant;

use crate::api::json::{JsonState, JsonViews, StateVersion};
use crate::base::failures::{FailureId, NewFailure};
use crate::base::usage::WorkStopwatch;
use crate::pages::account::Account;
use crate::pages::borrowing::BorrowedTables;
use crate::pages::host::{PageHost, WorkClock};
use crate::signals::Board;

/// The time that the select `slow` takes.
pub(super) const SLOW: Duration = Duration::from_millis(30);

pub(super) type Counters = BTreeMap<RoomName, u64>;

/// The facts that a story sets, and those that it observes.
#[derive(Default)]
pub(super) struct Facts {
    pub(super) elapsed: Duration,
    pub(super) are_tables_behind: bool,
    pub(super) requested: u64,
    pub(super) served: u64,
    pub(super) on_disk: BTreeSet<RoomName>,
    /// The number of views that make their users present.
    pub(super) granted: i64,
    pub(super) runs: u64,
}

pub(super) struct World {
    start: Instant,
    board: Arc<Board>,
    facts: Mutex<Facts>,
}

impl World {
    pub(super) fn new() -> Arc<World> {
        let board = Arc::new(Board::new(1, Box::new(|_, _| true)));
        Arc::new(World { start: Instant::now(), board, facts: Mutex::default() })
    }

    pub(super) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().unwrap()
    }

    pub(super) fn now(&self) -> Instant {
        self.start + self.facts().elapsed
    }
}

impl WorkClock for World {
    fn read(&self) -> WorkStopwatch {
        WorkStopwatch::at(self.now())
    }
}

impl PageHost for World {
    fn signals(&self) -> &Arc<Board> {
        &self.board
    }

    fn count_view(&self, _: Option<&RoomName>, _: &str, is_granted: bool) {
        self.facts().granted += if is_granted { 1 } else { -1 };
    }

    fn report_failure(&self, failure: NewFailure) -> FailureId {
        panic!("the views of stories have no bugs: {failure:?}")
    }
}

impl BorrowedTables for World {
    fn request_pass(&self) -> u64 {
        let mut facts = self.facts();
        facts.requested += 1;
        facts.requested
    }

    fn served(&self) -> u64 {
        self.facts().served
    }

    fn are_useless(&self) -> bool {
        self.facts().are_tables_behind
    }

    fn is_select(&self, _: Option<&RoomName>, name: &str) -> bool {
        name != "view"
    }
}

/// An account that can pay only from the given time on.
pub(super) struct InDebt(pub(super) Arc<World>, pub(super) Instant);

impl Account for InDebt {
    fn charge_views(&self, _: Duration) -> Option<Instant> {
        let InDebt(world, until) = self;
        (world.now() < *until).then_some(*until)
    }
}

/// One state. The view `view` and the selects `select` and `slow` all return the counter of their room.
pub(super) struct CounterViews {
    pub(super) world: Arc<World>,
    pub(super) counters: Counters,
    pub(super) has_tables: bool,
}

impl JsonViews for CounterViews {
    fn version(&self) -> StateVersion {
        (Index(self.counters.values().sum()), 0)
    }

    fn run_live(
        &self,
        (room, _): (Option<&RoomName>, Option<&[RoomName]>),
        (_, name): (Reader, &str),
        _: &Caller,
        _: &[Value],
        _: Liveness<'_>,
    ) -> LiveRun {
        if self.is_select(room, name) && !self.has_tables {
            return LiveRun::failed(Reason::Behind, "the tables are behind");
        }
        let mut facts = self.world.facts();
        facts.runs += 1;
        if name == "slow" {
            facts.elapsed += SLOW;
        }
        let counter = self.counters.get(room.unwrap()).copied().unwrap_or(0);
        LiveRun { value: Ok(ViewValue::Text(counter.to_string())), ..ViewError::failed("").into() }
    }

    fn is_current(&self, _: (Option<&RoomName>, &[RoomName]), _: (Reader, &str), _: &Caller, _: &Trace) -> bool {
        false
    }

    fn set_source(&mut self, _: u64) {}

    fn has_selects(&self) -> bool {
        true
    }

    fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.world.is_select(room, name)
    }

    fn contains(&self, _: Option<&RoomName>) -> bool {
        true
    }

    fn read_ahead(&self, room: &RoomName) -> Option<Box<dyn FnOnce() + Send>> {
        if self.world.facts().on_disk.contains(room) { Some(Box::new(|| {})) } else { None }
    }

    fn state(&self, _: Option<&RoomName>) -> Arc<dyn JsonState> {
        Arc::new(Value::Null)
    }
}
