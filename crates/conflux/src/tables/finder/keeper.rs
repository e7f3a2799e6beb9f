//! The leader's handle to the lookups of a fork, and the task that keeps a recent copy pinned while they are in use.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::holds::Holds;
use conflux_core::lookups::with_reader;
use conflux_core::{Index, RoomName};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::base::process;
use crate::tables::change_log::ChangeLog;
use crate::tables::finder::{Finder, FinderState, Run};
use crate::tables::locking::lock;
use crate::tables::overlay::OverlayError;
use crate::tables::pin::PinnedCopy;
use crate::tables::results::TableFault;
use crate::tables::shared::{Reading, Tables};
use crate::tables::source::RowSource;
use crate::tables::sqlite::Database;
use crate::tables::table_clock::TableClock;

/// A newer copy is pinned at most this often.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// The keeper looks this often whether the batches before the first lookup are committed.
const COMMIT_PAUSE: Duration = Duration::from_millis(1);

/// A turn that no run has used ends after this time, because the writer and the selects wait for it.
const RESERVATION_TIME: Duration = Duration::from_millis(10);

/// The copy is released after this time without a lookup.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// The tables as the calls on one fork see them. Dropping it releases the pinned copy.
pub(crate) struct ForkTables {
    finder: Arc<Finder>,
    /// Wakes the leader.
    wake: Arc<Notify>,
}

impl ForkTables {
    /// `resets` is how often the node's state had been replaced when the fork was taken.
    pub(crate) fn new(tables: Arc<Tables>, resets: u64, wake: Arc<Notify>) -> ForkTables {
        let created = Instant::now();
        let finder = Finder { tables, resets, created, turn_wanted: Notify::new(), state: Mutex::default() };
        ForkTables { finder: Arc::new(finder), wake }
    }

    /// Runs the calls of `work`, which begin with the state `source` at `index`. Also returns the time of their lookups.
    pub(crate) fn lend<T>(
        &self,
        source: Box<dyn RowSource>,
        index: Index,
        holds: Holds,
        work: impl FnOnce() -> T,
    ) -> (T, Duration) {
        lock(&self.finder.state).run = Some(Run::new(source, index, holds));
        let done = with_reader(self.finder.clone(), work);
        (done, self.end_run())
    }

    fn end_run(&self) -> Duration {
        let mut state = lock(&self.finder.state);
        let Some(run) = state.run.take().filter(|run| run.has_searched) else { return Duration::ZERO };
        state.turn = None;
        if state.keeper.is_none() {
            state.keeper = Some(process::spawn(self.finder.clone().keep(self.wake.clone())).abort_handle());
        }
        state.has_just_postponed = !run.postponed.is_empty();
        state.postponed.extend(run.postponed);
        if !state.postponed.is_empty() && !std::mem::replace(&mut state.is_reading_ahead, true) {
            process::spawn(self.finder.clone().read_postponed(self.wake.clone()));
        }
        run.took
    }

    /// Records the rooms whose state a batch has changed. `index` is that of the fork after the batch.
    pub(crate) fn note_batch<'a>(&self, index: Index, rooms: impl Iterator<Item = &'a RoomName>) {
        let FinderState { log: Some(log), keeper, .. } = &mut *lock(&self.finder.state) else { return };
        log.add(index, rooms);
        // The log continues without a pinned copy, so that the next lookup can use the rows that the writer has then.
        if keeper.is_none() {
            log.forget_until(self.finder.tables.last_pass().index);
        }
    }

    pub(crate) fn clock(&self) -> TableClock {
        TableClock { announcements: lock(&self.finder.state).announcements, age: self.finder.created.elapsed() }
    }
}

impl Drop for ForkTables {
    fn drop(&mut self) {
        let mut state = lock(&self.finder.state);
        state.is_ended = true;
        if let Some(keeper) = &state.keeper {
            keeper.abort();
        }
        self.finder.release(&mut state);
    }
}

impl Finder {
    async fn keep(self: Arc<Self>, wake: Arc<Notify>) {
        loop {
            let pause = self.renew(&wake).await;
            // The end of the pause is no error.
            let _ = timeout(pause, self.turn_wanted.notified()).await;
            if !self.end_pause() {
                return wake.notify_one();
            }
        }
    }

    /// Reads the pages of the postponed scans until none is left, and lets their calls run again.
    async fn read_postponed(self: Arc<Self>, wake: Arc<Notify>) {
        loop {
            let scans = {
                let mut state = lock(&self.state);
                state.is_reading_ahead = !state.postponed.is_empty() && !state.is_ended;
                if !state.is_reading_ahead {
                    return;
                }
                std::mem::take(&mut state.postponed)
            };
            self.tables.read_ahead(scans).await;
            lock(&self.state).announcements += 1;
            wake.notify_one();
        }
    }

    /// Ends an unused reservation, and returns whether lookups are still in use. Otherwise it releases everything.
    fn end_pause(&self) -> bool {
        let mut state = lock(&self.state);
        if state.run.as_ref().is_some_and(|run| run.has_searched) {
            return true;
        }
        state.turn = None;
        let is_in_use = state.used_at.is_some_and(|at| at.elapsed() < IDLE_TIME);
        if !is_in_use {
            self.release(&mut state);
        }
        is_in_use
    }

    fn release(&self, state: &mut FinderState) {
        // Only a fork with a keeper has a copy.
        if state.keeper.take().is_some() {
            *lock(&self.tables.pin_slot.pinned) = None;
        }
        state.turn = None;
        state.start = None;
        state.outages.clear();
        // A call that still waits must ask for a copy again.
        state.announcements += 1;
    }

    /// Pins a newer copy or reserves a turn, if that is needed. Returns the pause before the next time.
    async fn renew(self: &Arc<Self>, wake: &Arc<Notify>) -> Duration {
        let (has_missed, since) = {
            let mut state = lock(&self.state);
            (std::mem::take(&mut state.has_missed), state.log.as_ref().map_or(Index(0), ChangeLog::since))
        };
        if !has_missed && !self.is_outdated() {
            return RENEWAL_PAUSE;
        }
        if self.pin_first_copy(since, wake).await.is_some() {
            return RENEWAL_PAUSE;
        }
        let Some(reading) = self.usable_turn(since).await else {
            lock(&self.state).has_missed |= has_missed;
            return COMMIT_PAUSE;
        };
        if !self.tables.has_file() {
            self.reserve(reading);
            wake.notify_one();
            return RESERVATION_TIME;
        }

        let finder = self.clone();
        let leader = wake.clone();
        let pinned = process::off_task(move || finder.pin(reading, &leader)).await;
        let fault = pinned.unwrap_or_else(|error| Err(TableFault::other(error))).err();
        self.report(fault);
        RENEWAL_PAUSE
    }

    /// Pins the rows of the last pass, if there is no copy. Calls are waiting then, and slow selects could delay a turn beyond
    /// their patience. After `None`, the attempt with a turn reports any fault.
    async fn pin_first_copy(self: &Arc<Self>, since: Index, wake: &Arc<Notify>) -> Option<()> {
        if !self.tables.has_file() || self.tables.is_closing() || lock(&self.tables.pin_slot.pinned).is_some() {
            return None;
        }
        let version = self.tables.settled_version().filter(|version| self.is_usable(*version, since))?;
        let finder = self.clone();
        let leader = wake.clone();
        let pin = move || -> Option<()> {
            let _opening = lock(&finder.tables.pin_slot.opening);
            let mut pinned = finder.tables.pin_without_turn(version)?;
            finder.prepare(&mut pinned, version.0).ok()?;
            finder.announce(pinned, version.0, &leader).then_some(())
        };
        process::off_task(pin).await.ok()?
    }

    /// Returns whether the writer has left the pinned rows of a file behind.
    fn is_outdated(&self) -> bool {
        let serial = self.tables.last_pass().serial;
        self.tables.has_file() && lock(&self.tables.pin_slot.pinned).as_ref().is_some_and(|it| it.serial < serial)
    }

    /// Returns a turn whose rows lack only changes after the index `since`. Asks for a pass if that would give such rows.
    async fn usable_turn(&self, since: Index) -> Option<Reading> {
        let is_usable = |reading: &Reading| !self.tables.is_closing() && self.is_usable(reading.state().1, since);
        if let Some(reading) = self.tables.read().await.filter(is_usable) {
            return Some(reading);
        }
        if self.tables.committed_index() < since {
            return None;
        }
        timeout(RENEWAL_PAUSE, self.tables.next_pass()).await.ok()??;
        self.tables.read().await.filter(is_usable)
    }

    fn reserve(&self, reading: Reading) {
        let mut state = lock(&self.state);
        if state.is_ended {
            return;
        }
        // A full overlay begins again even without a pass, because its rows may be those of discarded runs.
        if let Some(pinned) = &mut *lock(&self.tables.pin_slot.pinned) {
            pinned.serial = 0;
        }
        state.turn = Some(reading);
        state.announcements += 1;
    }

    /// Replaces the pinned copy with the rows of a turn. Blocks.
    fn pin(&self, reading: Reading, wake: &Notify) -> Result<(), TableFault> {
        let _opening = lock(&self.tables.pin_slot.opening);
        let (_, (index, _)) = reading.state();
        let mut pinned = reading.pin()?;
        let is_journal_long = reading.database().is_some_and(Database::is_journal_long);
        // Only the restart of the journal needs the turn any longer.
        let turn = is_journal_long.then_some(reading);
        self.prepare(&mut pinned, index)?;
        if !self.announce(pinned, index, wake) {
            return Ok(());
        }
        turn.map_or(Ok(()), |turn| self.free_journal(turn))
    }

    /// Gives the lookups a copy with the rows at `index`. Returns `false` if the fork has ended.
    fn announce(&self, pinned: PinnedCopy, index: Index, wake: &Notify) -> bool {
        let earlier = {
            let mut state = lock(&self.state);
            if state.is_ended {
                return false;
            }
            if let Some(log) = &mut state.log {
                log.forget_until(index);
            }
            state.announcements += 1;
            state.has_warned = false;
            lock(&self.tables.pin_slot.pinned).replace(pinned)
        };
        wake.notify_one();
        drop(earlier);
        true
    }

    /// Lets the tables that are in use catch up with the last run, which spares the leader's task that work.
    fn prepare(&self, pinned: &mut PinnedCopy, index: Index) -> Result<(), TableFault> {
        let (start, log, used) = {
            let state = lock(&self.state);
            let (Some(start), Some(log)) = (&state.start, &state.log) else { return Ok(()) };
            let earlier = lock(&self.tables.pin_slot.pinned);
            let searched = earlier.iter().flat_map(|earlier| earlier.overlay.used_tables());
            let used = Vec::from_iter(searched.chain(state.outages.keys().map(String::as_str)).map(str::to_owned));
            (start.clone(), log.part_after(index), used)
        };
        let (database, overlay) = pinned.parts(None)?;
        for name in used {
            let caught_up = overlay.table(database, &name).and_then(|it| it.catch_up(database, &start, &log, None));
            // The next lookup meets any other error again.
            if let Err(OverlayError::Database(fault)) = caught_up {
                return Err(fault);
            }
        }
        Ok(())
    }

    /// Lets the writer's next pass begin the journal again. SQLite does that only if no transaction reads the journal, and one
    /// pinned copy follows the other without a gap. The copy must have the rows of this turn.
    fn free_journal(&self, mut turn: Reading) -> Result<(), TableFault> {
        turn.copy_journal();
        let mut pinned = lock(&self.tables.pin_slot.pinned);
        let moved = pinned.as_ref().and_then(|it| it.database.as_ref()).map_or(Ok(()), Database::read_again);
        if moved.is_err() {
            *pinned = None;
        }
        moved
    }

    /// Starts a rebuild if pinning has found damage, and logs the first of a series of failures.
    fn report(&self, fault: Option<TableFault>) {
        let Some(fault) = fault.map(|fault| self.tables.noted(fault)) else { return };
        let mut state = lock(&self.state);
        state.has_missed = true;
        if !std::mem::replace(&mut state.has_warned, true) {
            tracing::warn!("lookups wait, because the tables cannot be opened for them: {fault}");
        }
    }
}

#[cfg(test)]
#[cfg(feature = "tables")]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use conflux_core::{Container, Context, InRoom, Lookup, Never, Rooms, Table};

    use super::*;
    use crate::{FileDisk, MemoryChannel, Node, PerformError};

    /// Each call appends the number of all earlier calls.
    struct Tickets;

    impl Container for Tickets {
        type State = Vec<u64>;
        type Method = u64;
        type Action = u64;
        type Rejection = Never;

        fn initial(&self) -> Vec<u64> {
            Vec::new()
        }

        fn decide(&self, _: &Vec<u64>, _: u64, context: &Context<'_>) -> Result<Option<u64>, Never> {
            Ok(Some(context.count(&Lookup::new("tickets")) as u64))
        }

        fn reduce(&self, tickets: &mut Vec<u64>, ticket: &u64, _: &Context<'_>) {
            tickets.push(*ticket);
        }

        fn tables(&self) -> Vec<Table> {
            vec![Table::new("tickets", "$place")]
        }
    }

    /// Repeats a call that a stalled machine has kept from its table.
    async fn draw(node: &Node<Rooms<Tickets>>, room: &RoomName) {
        for _ in 0..30 {
            match node.perform(InRoom::new(room, 0_u64)).await {
                Ok(_) => return,
                Err(PerformError::NeverProposed { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
        panic!("the table stays unready");
    }

    async fn open(directory: &tempfile::TempDir) -> Node<Rooms<Tickets>> {
        let builder = Node::builder(Rooms::new(Tickets), "a").cluster_size(1).channel(MemoryChannel::new());
        let builder = builder.disk(FileDisk::new(directory.path())).default_deadline(Duration::from_secs(60));
        builder.open().await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn calls_that_wait_for_the_disk_run_once_and_in_order() {
        const CALLS: u64 = 40;
        let directory = tempfile::tempdir().unwrap();
        let node = open(&directory).await;
        let room = RoomName::new("a").unwrap();
        draw(&node, &room).await;

        let tables = node.core().node.tables.clone();
        tables.pin_slot.is_disk_slow.store(true, Relaxed);
        let mut drawn = 1;
        while tables.pin_slot.reads_ahead.load(Relaxed) < 3 {
            assert!(drawn < 100 * CALLS, "no pages are read off the leader's task");
            let mut calls = tokio::task::JoinSet::new();
            for _ in 0..CALLS {
                let (node, room) = (node.clone(), room.clone());
                calls.spawn(async move { draw(&node, &room).await });
            }
            calls.join_all().await;
            drawn += CALLS;
        }
        assert_eq!(node.linearizable_state().await.unwrap().get(&room), Some(&Vec::from_iter(0..drawn)));
        node.close().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_lookup_after_an_idle_time_needs_no_turn() {
        let directory = tempfile::tempdir().unwrap();
        let node = open(&directory).await;
        let room = RoomName::new("a").unwrap();
        draw(&node, &room).await;

        let tables = node.core().node.tables.clone();
        let is_pinned = || lock(&tables.pin_slot.pinned).is_some();
        while is_pinned() {
            tokio::time::sleep(RENEWAL_PAUSE).await;
        }
        let turn = tables.read_current(Duration::from_secs(60)).await.unwrap();
        draw(&node, &room).await;
        draw(&node, &room).await;
        drop(turn);
        assert_eq!(node.linearizable_state().await.unwrap().get(&room), Some(&vec![0, 1, 2]));
        node.close().await;
    }
}
