//! The tables of code that does not run yet. They follow *previews*: committed states as the upgrade would leave them.

use std::collections::BTreeMap;
use std::path::Path;

use conflux_core::Index;

use crate::tables::copy::Copy;
use crate::tables::moment::Capture;
use crate::tables::results::TableFault;
use crate::tables::schema::Schema;
use crate::tables::sqlite::Database;

/// All methods block. After an error, the tables must be dropped.
pub(super) struct NextTables {
    pub(super) database: Box<Database>,
    schema: Schema,
    /// The preview whose rows the database has.
    pub(super) state: Capture,
}

impl NextTables {
    /// Gives `database` the layout of the new code, and begins the builds. Its rows must not be newer than `preview`.
    pub(super) fn begin(database: Box<Database>, preview: Capture) -> Result<NextTables, TableFault> {
        let (_, schema) = Database::with_schema(preview.source.declarations()).map_err(TableFault::other)?;
        let mut next = NextTables { database, schema, state: preview };
        next.compare()?;
        Ok(next)
    }

    /// Compares the rows with the preview, as the writer does after a restart.
    fn compare(&mut self) -> Result<(), TableFault> {
        self.database.advance(None, &self.state, &self.schema).map(drop)
    }

    pub(super) fn is_built(&self) -> bool {
        self.database.building(&self.schema) == 0
    }

    /// Returns whether the rows rest on the sweep of an earlier upgrade that has ended, given the `converting_upgrade` of a later
    /// state. The rooms that such a sweep has left unchanged never meet the new `migrate`, and no action names them.
    pub(super) fn has_outlived_sweep(&self, converting_upgrade: Option<Index>) -> bool {
        let earlier = self.state.source.converting_upgrade().filter(|index| *index <= self.state.version.0);
        earlier.is_some() && earlier != converting_upgrade
    }

    /// Continues the builds for a moment.
    pub(super) fn build(&mut self) -> Result<(), TableFault> {
        self.state.changed = Some(BTreeMap::new());
        self.database.advance(Some(&self.state), &self.state, &self.schema).map(drop)
    }

    /// Brings the rows to a later preview.
    pub(super) fn catch_up(&mut self, preview: Capture) -> Result<(), TableFault> {
        self.database.advance(Some(&self.state), &preview, &self.schema)?;
        self.state = preview;
        Ok(())
    }

    /// Takes the place of the writer's tables. A pass must follow before any select runs, because the preview is not a committed state.
    pub(super) fn replace(self, copy: &mut Copy, path: Option<&Path>) -> Result<(), TableFault> {
        let NextTables { database, state, .. } = self;
        copy.close(None, false);
        copy.database = Some(match path {
            Some(path) => Box::new(database.replace(path)?),
            None => database,
        });
        copy.state = Some(state);
        Ok(())
    }
}
