//! The turns in which lookups get their copy of the tables.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use conflux_core::Index;

use crate::base::process;
use crate::tables::locking::lock;
use crate::tables::overlay::{Base, Overlay, RoomsAt};
use crate::tables::pin::PinnedCopy;
use crate::tables::read_ahead::{PostponedScan, read_ahead};
use crate::tables::results::{BEHIND, SqlError, TableFault};
use crate::tables::shared::{Inspected, Reading, SqlLane, Tables, WriterProgress};
use crate::tables::source::RowSource;
use crate::tables::sqlite::Database;

/// A thread that waits for the tables looks at them this often, and this many times.
const POLL_PAUSE: Duration = Duration::from_millis(1);
const POLLS_MAX: usize = 5000;

/// It waits for a build only this many times, because its caller may need none of the unfinished tables.
const BUILD_POLLS_MAX: usize = 1000;

impl Tables {
    /// Returns the index of the node's state.
    pub(in crate::tables) fn committed_index(&self) -> Index {
        self.origin.version().0
    }

    pub(in crate::tables) fn last_pass(&self) -> WriterProgress {
        *self.progress.borrow()
    }

    /// Returns the version of the state whose rows the file has, unless they may change.
    pub(in crate::tables) fn settled_version(&self) -> Option<(Index, u64)> {
        lock(&self.settled).as_ref().map(|rows| (rows.index, rows.resets))
    }

    /// Pins the rows that the file has at `version`. Returns `None` if it has others, if a pass runs meanwhile, or if anything
    /// else is wrong. Blocks.
    pub(in crate::tables) fn pin_without_turn(&self, version: (Index, u64)) -> Option<PinnedCopy> {
        let before = lock(&self.settled).clone().filter(|rows| (rows.index, rows.resets) == version)?;
        let database = Database::snapshot(self.path.as_deref()?).ok()?;
        let after = lock(&self.settled).clone().filter(|after| Arc::ptr_eq(&before, after))?;
        let overlay = Overlay::attach(&database, after.base().ok()?).ok()?;
        Some(PinnedCopy { database: Some(database), overlay, serial: after.serial })
    }

    /// Brings the pages of `scans` into the cache of the operating system.
    pub(in crate::tables) async fn read_ahead(&self, scans: Vec<PostponedScan>) {
        // Calls wait for these reads, as sign-ins do for the others in this lane.
        let permit = self.readers[SqlLane::Accounts as usize].clone().acquire_owned().await;
        let Some(path) = self.path.clone() else { return };
        if self.is_closing() {
            return;
        }
        let read = process::off_task(move || {
            let _permit = permit;
            read_ahead(&path, scans)
        });
        // The lookups meet any fault again, and report it.
        if let Ok(Ok(())) = read.await {
            #[cfg(test)]
            self.pin_slot.reads_ahead.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Like [`read`](Self::read), but only if the turn is free now.
    pub(in crate::tables) fn try_read(self: &Arc<Self>) -> Option<Reading> {
        let copy = self.copy.clone().try_lock_owned().ok()?;
        copy.state.is_some().then(|| Reading { tables: self.clone(), copy })
    }

    /// Like [`read_current`](Self::read_current), for a thread that need not belong to a runtime. Blocks.
    #[expect(clippy::disallowed_methods, reason = "only the questions to a timeline use it, which block")]
    pub(crate) fn read_current_blocking(self: &Arc<Self>) -> Result<Reading, SqlError> {
        let (index, resets) = self.origin.version();
        let is_current = |reading: &Reading| reading.state().1.0 >= index && reading.state().1.1 >= resets;
        // The future keeps its place in the queue between two polls.
        let mut turn = Box::pin(self.read());
        for polls in 0..POLLS_MAX {
            let awaits_build = |reading: &Reading| reading.copy.building != 0 && polls < BUILD_POLLS_MAX;
            match turn.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(Some(reading)) if is_current(&reading) && !awaits_build(&reading) => return Ok(reading),
                Poll::Ready(outdated) => {
                    drop(outdated);
                    self.request();
                    turn = Box::pin(self.read());
                }
                Poll::Pending => {}
            }
            std::thread::sleep(POLL_PAUSE);
        }
        Err(SqlError::Unavailable(self.why_behind()))
    }
}

impl Inspected {
    fn base(&self) -> Result<Base, TableFault> {
        let rooms = self.rooms.clone().ok_or_else(|| "the container makes no lookups".to_owned())?;
        let state = Some(RoomsAt { index: self.index, rooms });
        Ok(Base { schema: self.schema.clone(), building: self.building, state })
    }
}

impl Reading {
    pub(in crate::tables) fn source(&self) -> &dyn RowSource {
        &*self.copy.state.as_ref().expect("only tables with a state can be read").source
    }

    /// Returns the writer's database.
    pub(in crate::tables) fn database(&self) -> Option<&Database> {
        self.copy.database.as_deref()
    }

    /// Copies the journal into the file, as far as the readers allow. Blocks.
    pub(in crate::tables) fn copy_journal(&mut self) {
        if let Some(database) = &mut self.copy.database {
            database.copy_journal();
        }
    }

    /// Describes the rows for an overlay.
    pub(in crate::tables) fn base(&self) -> Result<Base, TableFault> {
        Inspected::of(&self.copy).expect("only tables with a state can be read").base()
    }

    /// Pins the rows, with an empty overlay. Without a file, that replaces any other overlay. Blocks.
    pub(in crate::tables) fn pin(&self) -> Result<PinnedCopy, TableFault> {
        let own = self.tables.path.as_deref().map(Database::snapshot).transpose()?;
        let database = own.as_ref().or(self.database()).ok_or_else(|| TableFault::behind(BEHIND))?;
        let overlay = Overlay::attach(database, self.base()?)?;
        Ok(PinnedCopy { database: own, overlay, serial: self.copy.versions.serial })
    }
}
