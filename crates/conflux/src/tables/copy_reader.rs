//! Answers the lookups of a call that runs on a node's committed state, outside the log.

use std::sync::{Arc, Mutex};

use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader};

use crate::tables::locking::lock;
use crate::tables::overlay::OverlayError;
use crate::tables::pin::PinnedCopy;
use crate::tables::results::{SqlError, TableFault};
use crate::tables::shared::{Reading, Tables};
use crate::tables::source::RowSource;
use crate::tables::sqlite::{Database, OverlayTable};

/// A pinned copy for calls that begin with the state of that copy. They may add sleeping rooms to it.
pub(crate) struct CopyReader {
    tables: Arc<Tables>,
    /// Tables in memory need their turn until the reader is dropped.
    copy: Mutex<(PinnedCopy, Option<Reading>)>,
}

impl CopyReader {
    /// Pins rows that are at least as new as the node's state, and returns their state, too. Blocks.
    pub(crate) fn pin(tables: &Arc<Tables>) -> Result<(CopyReader, Box<dyn RowSource>), SqlError> {
        let reading = tables.read_current_blocking()?;
        let needs_turn = !tables.has_file();
        if needs_turn {
            // The connection has space for one overlay, so the leader's must begin again.
            tables.pin_slot.release();
        }
        let pinned = reading.pin().map_err(|fault| SqlError::Unavailable(tables.noted(fault).message))?;
        let source = reading.source().shared();
        let copy = Mutex::new((pinned, needs_turn.then_some(reading)));
        Ok((CopyReader { tables: tables.clone(), copy }, source))
    }

    fn answer<R>(
        &self,
        call: &Seeker,
        scan: &IndexScan<'_>,
        read: impl FnOnce(&mut OverlayTable, &Database) -> Result<R, TableFault>,
    ) -> Result<R, LookupError> {
        let search = || -> Result<R, OverlayError> {
            let (pinned, turn) = &mut *lock(&self.copy);
            let (database, overlay) = pinned.parts(turn.as_ref().and_then(Reading::database))?;
            let table = overlay.table(database, &scan.table.name)?;
            table.follow(database, &call.rooms)?;
            Ok(read(&mut table.rows, database)?)
        };
        search().map_err(|error| match error {
            OverlayError::Database(fault) => OverlayError::Database(self.tables.noted(fault)).for_lookup(scan.table),
            error => error.for_lookup(scan.table),
        })
    }
}

impl TableReader for CopyReader {
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        self.answer(call, scan, |rows, database| rows.find(database, scan))?
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        self.answer(call, scan, |rows, database| rows.count(database, scan))
    }
}
