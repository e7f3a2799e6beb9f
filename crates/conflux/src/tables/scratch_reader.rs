//! Answers lookups outside a node, from the rows of the states that the calls bring.

use std::sync::{Arc, Mutex};

use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader};
use conflux_core::{Container, Table};

use crate::tables::locking::lock;
use crate::tables::overlay::{Base, Overlay, OverlayError};
use crate::tables::results::TableFault;
use crate::tables::source::Declarations;
use crate::tables::sqlite::{Database, OverlayTable};

/// A reader without a copy of the tables, for [`with_reader`](conflux_core::lookups::with_reader). It finds only the rows of
/// rooms that are awake. The first lookup in a table reads all of them, and each later one only the rooms that differ.
pub struct ScratchReader {
    tables: Vec<Table>,
    /// The first lookup opens them.
    opened: Mutex<Option<(Database, Overlay)>>,
}

impl ScratchReader {
    /// Creates a reader for any states of `container`.
    #[must_use]
    pub fn new<C: Container>(container: &C) -> Arc<ScratchReader> {
        Arc::new(ScratchReader { tables: container.tables(), opened: Mutex::new(None) })
    }

    fn open(&self) -> Result<(Database, Overlay), TableFault> {
        let tables = self.tables.iter().map(|table| (table.clone(), String::new())).collect();
        let declarations = Declarations { tables, selects: Vec::new(), clash: None, has_rooms: true };
        let (database, schema) = Database::with_schema(declarations).map_err(TableFault::other)?;
        let overlay = Overlay::attach(&database, Base { schema: Arc::new(schema), building: 0, state: None })?;
        Ok((database, overlay))
    }

    fn answer<R>(
        &self,
        call: &Seeker,
        scan: &IndexScan<'_>,
        read: impl FnOnce(&mut OverlayTable, &Database) -> Result<R, TableFault>,
    ) -> Result<R, OverlayError> {
        let mut opened = lock(&self.opened);
        // After an error, the next lookup begins with empty tables.
        let (database, mut overlay) = opened.take().map_or_else(|| self.open(), Ok)?;
        let table = overlay.table(&database, &scan.table.name)?;
        table.follow(&database, &call.rooms)?;
        let result = read(&mut table.rows, &database)?;
        *opened = Some((database, overlay));
        Ok(result)
    }
}

impl TableReader for ScratchReader {
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        self.answer(call, scan, |rows, database| rows.find(database, scan)).map_err(|it| it.for_lookup(scan.table))?
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        self.answer(call, scan, |rows, database| rows.count(database, scan)).map_err(|it| it.for_lookup(scan.table))
    }
}
