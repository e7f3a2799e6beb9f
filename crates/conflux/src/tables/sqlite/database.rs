//! A connection to the tables, and the record of what the file contains.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use conflux_core::Index;
use conflux_core::bugs::{self, Bug};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, ErrorCode, OpenFlags};
use serde::{Deserialize, Serialize};

use crate::base::platform;
use crate::tables::results::Fault;
use crate::tables::schema::{Schema, TableSet};
use crate::tables::sqlite::functions::{self, Scope};
use crate::tables::sqlite::guard::Guard;

/// The version of the file's layout. A file of another one is rebuilt. Rust's version of Unicode decides what a word is.
const LAYOUT: u32 = 2000 + char::UNICODE_VERSION.0 as u32;

/// The size of the writer's cache of pages, in KiB.
const CACHE_KIB: usize = 64 << 10;

/// The longest text that SQL may produce.
const VALUE_BYTES_MAX: i32 = 128 << 20;

impl From<rusqlite::Error> for Fault {
    fn from(error: rusqlite::Error) -> Fault {
        // The writer inserts only rows that it has not found, so a conflict means that an index is wrong.
        let damage = [ErrorCode::DatabaseCorrupt, ErrorCode::NotADatabase, ErrorCode::ConstraintViolation];
        let is_damage = error.sqlite_error_code().is_some_and(|code| damage.contains(&code));
        match error {
            rusqlite::Error::SqlInputError { msg, .. } => Fault { message: msg, is_damage },
            error => Fault { message: error.to_string(), is_damage },
        }
    }
}

/// The contents of the file, as its table `__meta` records them in JSON.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Meta {
    layout: u32,
    /// The cluster and its generation.
    lineage: (u64, u64),
    /// An index whose state has these rows. It is written only together with another change.
    pub(super) index: Index,
    /// The number of rooms that slept at that index. The table `__awake` lists the others.
    pub(super) asleep: u64,
    pub(super) purged_before: u64,
    pub(super) tables: BTreeMap<String, Stored>,
}

/// One table in the file.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Stored {
    /// The kind, the path and the columns.
    pub(super) rows: String,
    pub(super) searched: Vec<String>,
    /// See [`Schema::stamps`].
    pub(super) stamp: String,
    /// While the table is being built: the lowest name that the build has not reached, and the number of rooms before it.
    pub(super) build: Option<(String, u64)>,
}

pub(in crate::tables) struct Database {
    pub(super) connection: Connection,
    pub(super) meta: Meta,
    pub(super) scope: Scope,
    /// Why the last step of a build has failed.
    pub(super) build_problem: Option<String>,
    pub(super) guard: Guard,
}

/// Removes the files of a database. The journal goes first, so that it is never applied to another file.
pub(in crate::tables) fn delete(path: &Path) {
    for suffix in ["-wal", "-shm", ""] {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        if let Some(error) = std::fs::remove_file(&name).err().filter(|it| it.kind() != std::io::ErrorKind::NotFound) {
            tracing::error!("cannot remove {}: {error}", name.display());
        }
    }
}

impl Database {
    /// Opens the file at `path`, or a database in memory. A file of another cluster or generation counts as damaged.
    pub(in crate::tables) fn open(path: Option<&Path>, lineage: (u64, u64)) -> Result<Database, Fault> {
        let is_new = path.is_none_or(|path| !path.exists());
        if let Some(path) = path.filter(|_| is_new) {
            delete(path);
            // SQLite gives its other files the same permissions.
            platform::create_private_file(path)
                .map_err(|error| format!("cannot create {}: {error}", path.display()))?;
        }
        let mut database = Database::connect(path)?;
        let settings = "pragma journal_mode = wal; pragma synchronous = normal; pragma journal_size_limit = 67108864";
        database.connection.execute_batch(&format!("{settings}; pragma cache_size = -{CACHE_KIB}"))?;
        if is_new {
            database.meta = Meta { layout: LAYOUT, lineage, ..Meta::default() };
            database.connection.execute_batch(
                "begin; create table __meta (json text); insert into __meta values (null);
                 create table __awake (room text primary key) without rowid",
            )?;
            database.commit()?;
            return Ok(database);
        }
        let json = database.connection.query_row("select json from __meta", [], |row| row.get::<_, String>(0));
        let meta = json.ok().and_then(|json| conflux_core::plain_json::from_str::<Meta>(&json).ok());
        let meta = meta.map(|meta| if bugs::is(Bug::TableSurvivesRestore) { Meta { lineage, ..meta } } else { meta });
        database.meta = meta.filter(|meta| (meta.layout, meta.lineage) == (LAYOUT, lineage)).ok_or_else(|| Fault {
            message: "it is incomplete, or belongs to another cluster, generation or release".into(),
            is_damage: true,
        })?;
        Ok(database)
    }

    pub(super) fn connect(path: Option<&Path>) -> Result<Database, Fault> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let mut connection =
            path.map_or_else(Connection::open_in_memory, |path| Connection::open_with_flags(path, flags))?;
        connection.set_prepared_statement_cache_capacity(512);
        // Otherwise a misspelt name in double quotes would be a string.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        // Otherwise SQLite compiles a statement again for each value of `limit :limit`.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX)?;
        let scope = Scope::default();
        functions::register(&connection, scope.clone())?;
        let guard = Guard::install(&mut connection)?;
        Ok(Database { connection, meta: Meta::default(), scope, build_problem: None, guard })
    }

    /// Opens a further connection that keeps seeing the current rows.
    pub(in crate::tables) fn snapshot(path: &Path) -> Result<Database, Fault> {
        let reader = Database::connect(Some(path)).map_err(|fault| Fault { is_damage: !path.exists(), ..fault })?;
        reader.connection.execute_batch("begin")?;
        reader.connection.query_row("select count(*) from __meta", [], |_| Ok(()))?;
        Ok(reader)
    }

    /// Sets the flag that interrupts statements.
    pub(in crate::tables) fn stop_at(&self, is_closing: Arc<AtomicBool>) {
        self.guard.stop_at(is_closing);
    }

    /// Writes `meta`, and ends the transaction.
    pub(super) fn commit(&self) -> Result<(), Fault> {
        let json = serde_json::to_string(&self.meta).expect("JSON can be written to memory");
        self.connection.prepare_cached("update __meta set json = ?")?.execute([json])?;
        Ok(self.connection.execute_batch("commit")?)
    }

    pub(in crate::tables) fn has_lineage(&self, lineage: (u64, u64)) -> bool {
        self.meta.lineage == lineage
    }

    pub(in crate::tables) fn index(&self) -> Index {
        self.meta.index
    }

    /// Returns the tables that are being built.
    pub(in crate::tables) fn building(&self, schema: &Schema) -> TableSet {
        let is_built = |name: &str| self.meta.tables.get(name).is_some_and(|stored| stored.build.is_none());
        schema.tables.iter().enumerate().filter(|(_, table)| !is_built(&table.name)).map(|(nth, _)| 1 << nth).sum()
    }

    /// Describes the builds for the node's status.
    pub(in crate::tables) fn build_progress(&self) -> Option<String> {
        let builds = self
            .meta
            .tables
            .iter()
            .filter_map(|(name, it)| Some(format!("{name} ({} rooms read)", it.build.as_ref()?.1)));
        let builds = builds.reduce(|all, next| all + ", " + &next)?;
        let problem =
            self.build_problem.as_ref().map(|why| format!(". The build waits, because {why}")).unwrap_or_default();
        Some(format!("tables are being built, and their selects fail until then: {builds}{problem}"))
    }
}
