//! The *pinned copy*: rows that stay at one state while the writer continues, with the overlay that corrects them.

use std::sync::Mutex;

use crate::tables::locking::lock;
use crate::tables::overlay::Overlay;
use crate::tables::results::{BEHIND, TableFault};
use crate::tables::sqlite::Database;

pub(super) struct PinnedCopy {
    /// A connection with an open transaction. Tables in memory have no second one, so their lookups need a turn.
    pub(super) database: Option<Database>,
    pub(super) overlay: Overlay,
    /// The [serial](crate::tables::moment::Versions) of the pass whose rows are under the overlay.
    pub(super) serial: u64,
}

impl PinnedCopy {
    /// Returns the overlay with its database. `shared` is the writer's database, if the caller has a turn.
    pub(super) fn parts<'a>(
        &'a mut self,
        shared: Option<&'a Database>,
    ) -> Result<(&'a Database, &'a mut Overlay), TableFault> {
        let database = self.database.as_ref().or(shared).ok_or_else(|| TableFault::behind(BEHIND))?;
        Ok((database, &mut self.overlay))
    }
}

/// The place of the leader's pinned copy, from which the writer can take it.
#[derive(Default)]
pub(super) struct PinSlot {
    /// A lookup holds the lock while it runs.
    pub(super) pinned: Mutex<Option<PinnedCopy>>,
    /// This is locked during a turn, or before the settled rows are opened. It is held until that copy is in its place.
    pub(super) opening: Mutex<()>,
    /// Makes each run behave as if its first lookup had waited for the disk.
    #[cfg(test)]
    pub(super) is_disk_slow: std::sync::atomic::AtomicBool,
    /// The number of reads off the leader's task that have succeeded.
    #[cfg(test)]
    pub(super) reads_ahead: std::sync::atomic::AtomicUsize,
}

impl PinSlot {
    /// Closes the pinned copy. No other appears for as long as the caller keeps its turn, and the rows are not settled. Blocks.
    pub(super) fn release(&self) {
        let _none_opens = lock(&self.opening);
        *lock(&self.pinned) = None;
    }
}
