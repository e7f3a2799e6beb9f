//! A connection to the tables, and the record of what the file contains.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock};

use conflux_core::Index;
use conflux_core::bugs::{self, Bug};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, ErrorCode, OpenFlags, ffi};
use serde::{Deserialize, Serialize};

use crate::base::{platform, process};
use crate::tables::results::{BEHIND, TableFault, TableFaultKind};
use crate::tables::schema::{Schema, TableSet};
use crate::tables::sqlite::checkpoints::{self, Checkpoints};
use crate::tables::sqlite::guard::StatementGuard;
use crate::tables::sqlite::scope::SharedScope;
use crate::tables::sqlite::search::TooManyCandidates;
use crate::tables::sqlite::{dates, functions, math, memory, recording_table, search};

/// The version of the file's layout. A file of another one is rebuilt.
const LAYOUT: u32 = 3002;

/// The size of the writer's cache of pages, in KiB.
const CACHE_KIB: usize = 64 << 10;

/// The longest text that SQL may produce.
const VALUE_BYTES_MAX: i32 = 128 << 20;

/// A reader holds this while it opens its files, and the writer while it replaces them. Otherwise the reader could open the earlier
/// database together with the journal of the later one.
pub(super) static REPLACEMENT: RwLock<()> = RwLock::new(());

fn is_failed_read(error: &ffi::Error) -> bool {
    matches!(
        error.extended_code.get(),
        ffi::SQLITE_IOERR_READ | ffi::SQLITE_IOERR_SHORT_READ | ffi::SQLITE_IOERR_CORRUPTFS
    )
}

impl From<rusqlite::Error> for TableFault {
    fn from(error: rusqlite::Error) -> TableFault {
        let kind = match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => TableFaultKind::Damage,
            // The writer inserts only rows that it has not found, so a conflict means that an index is wrong.
            Some(ErrorCode::ConstraintViolation) => TableFaultKind::Damage,
            Some(ErrorCode::SystemIoFailure) if error.sqlite_error().is_some_and(is_failed_read) => {
                TableFaultKind::Damage
            }
            Some(ErrorCode::OperationInterrupted) => TableFaultKind::Overrun,
            _ if TooManyCandidates::has_caused(&error) => TableFaultKind::Limit,
            _ => TableFaultKind::Sql,
        };
        match error {
            rusqlite::Error::SqlInputError { msg, .. } => TableFault { message: msg, kind },
            error => TableFault { message: error.to_string(), kind },
        }
    }
}

/// The contents of the file, as its table `__meta` records them in JSON.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Meta {
    layout: u32,
    /// Identifies the version of Unicode by which the search indexes were built.
    #[serde(default)]
    unicode: u32,
    /// The cluster and its generation.
    pub(super) lineage: (u64, u64),
    /// An index whose state has these rows. It is written only together with another change.
    pub(super) index: Index,
    /// The number of rooms that slept at that index. The table `__awake` lists the others.
    pub(super) asleep: u64,
    /// Whether some of those rooms still had to be converted, so that their rows came from the `migrate` of that time.
    /// Leaving out `false` keeps the checksum of an earlier release's file valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_converting: bool,
    pub(super) purged_before: u64,
    pub(super) tables: BTreeMap<String, Stored>,
    /// The checksum of the other fields. With a wrong index, the writer would wait forever, or miss changes.
    #[serde(default)]
    sum: u32,
}

impl Meta {
    pub(super) fn with_sum(&self) -> Meta {
        let plain = Meta { sum: 0, ..self.clone() };
        Meta { sum: crc32fast::hash(&serde_json::to_vec(&plain).expect("JSON can be written to memory")), ..plain }
    }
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
    /// Only the writer of a file has these. They are dropped first, so that `connection` is the last to close.
    pub(super) checkpoints: Option<Checkpoints>,
    pub(super) connection: Connection,
    pub(super) meta: Meta,
    pub(super) scope: SharedScope,
    /// Why the last step of a build has failed.
    pub(super) build_problem: Option<String>,
    pub(super) guard: StatementGuard,
}

/// Returns the files of a database. The journal is first, so that a deletion never leaves it beside another file.
pub(super) fn files_of(path: &Path) -> [PathBuf; 3] {
    ["-wal", "-shm", ""].map(|suffix| {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        name.into()
    })
}

pub(in crate::tables) fn delete(path: &Path) {
    for file in files_of(path) {
        if let Some(error) = std::fs::remove_file(&file).err().filter(|it| it.kind() != std::io::ErrorKind::NotFound) {
            tracing::error!("cannot remove {}: {error}", file.display());
        }
    }
}

/// Describes a missing file of an open database. The writer would not notice that loss, but each new reader would.
pub(in crate::tables) fn missing_file(path: &Path) -> Option<String> {
    let missing = files_of(path).into_iter().rfind(|file| matches!(file.try_exists(), Ok(false)))?;
    Some(format!("{} is missing", missing.display()))
}

impl Database {
    /// Opens the file at `path`, or a database in memory. A file of another cluster or generation is replaced.
    pub(in crate::tables) fn open(path: Option<&Path>, lineage: (u64, u64)) -> Result<Database, TableFault> {
        let mut database = Database::open_or_replace(path, lineage)?;
        if let Some(path) = path.filter(|_| process::has_threads()) {
            database.checkpoints = Some(Checkpoints::take_over(&database.connection, path)?);
        }
        Ok(database)
    }

    fn open_or_replace(path: Option<&Path>, lineage: (u64, u64)) -> Result<Database, TableFault> {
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
            database.meta = Meta { layout: LAYOUT, unicode: search::unicode_fingerprint(), lineage, ..Meta::default() };
            database.connection.execute_batch(
                "begin; create table __meta (json text); insert into __meta values (null);
                 create table __awake (room text primary key) without rowid",
            )?;
            database.commit()?;
            return Ok(database);
        }
        let json = database.connection.query_row("select json from __meta", [], |row| row.get::<_, String>(0));
        let meta = json.ok().and_then(|json| conflux_core::plain_json::from_str::<Meta>(&json).ok());
        // The checksum of another layout may follow other rules.
        let meta = meta.filter(|meta| meta.layout != LAYOUT || *meta == meta.with_sum());
        let meta = meta.map(|meta| if bugs::is(Bug::TableSurvivesRestore) { Meta { lineage, ..meta } } else { meta });
        let is_of_this_release = |meta: &Meta| meta.layout == LAYOUT && meta.unicode == search::unicode_fingerprint();
        let is_outdated = |meta: &Meta| !is_of_this_release(meta) || meta.lineage != lineage;
        if let Some(path) = path.filter(|_| meta.as_ref().is_some_and(is_outdated)) {
            tracing::info!(
                "the tables are built again, because another release of conflux or another cluster has written their file"
            );
            drop(database);
            delete(path);
            if path.exists() {
                return Err(format!("cannot remove {}", path.display()).into());
            }
            return Database::open_or_replace(Some(path), lineage);
        }
        database.meta = meta.ok_or_else(|| TableFault::damage("the record of its contents cannot be read".into()))?;
        Ok(database)
    }

    pub(super) fn connect(path: Option<&Path>) -> Result<Database, TableFault> {
        memory::install();
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let mut connection =
            path.map_or_else(Connection::open_in_memory, |path| Connection::open_with_flags(path, flags))?;
        connection.set_prepared_statement_cache_capacity(512);
        // Otherwise a misspelt name in double quotes would be a string.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        // Otherwise SQLite compiles a statement again for each value of `limit :limit`.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, VALUE_BYTES_MAX)?;
        let scope = SharedScope::default();
        functions::register(&connection)?;
        math::register(&connection)?;
        dates::register(&connection, &scope)?;
        search::register(&connection, scope.clone())?;
        recording_table::register(&connection, scope.clone())?;
        let guard = StatementGuard::install(&mut connection)?;
        Ok(Database { checkpoints: None, connection, meta: Meta::default(), scope, build_problem: None, guard })
    }

    /// Opens a further connection that keeps seeing the current rows.
    pub(in crate::tables) fn snapshot(path: &Path) -> Result<Database, TableFault> {
        let _files_stay = REPLACEMENT.read().unwrap_or_else(PoisonError::into_inner);
        // SQLite would create a journal that the writer does not use.
        if let Some(missing) = missing_file(path) {
            return Err(TableFault::damage(missing));
        }
        let reader = Database::connect(Some(path))?;
        // The last connection would delete the journal by its name, which may belong to a later file by then.
        reader.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        reader.begin_reading()?;
        Ok(reader)
    }

    /// Copies the rows into a new database in memory. It replaces a [snapshot](Self::snapshot) where there is no file.
    pub(in crate::tables) fn duplicate(&self) -> Result<Database, TableFault> {
        const ALL_PAGES: i32 = -1;
        let mut duplicate = Database::connect(None)?;
        let step = Backup::new(&self.connection, &mut duplicate.connection)?.step(ALL_PAGES)?;
        if matches!(step, StepResult::Done) { Ok(duplicate) } else { Err(TableFault::behind(BEHIND)) }
    }

    fn begin_reading(&self) -> Result<(), TableFault> {
        self.connection.execute_batch("begin")?;
        Ok(self.connection.query_row("select count(*) from __meta", [], |_| Ok(()))?)
    }

    /// Moves a [snapshot](Self::snapshot) to the current rows. If the whole journal has been copied, it no longer reads that.
    pub(in crate::tables) fn read_again(&self) -> Result<(), TableFault> {
        self.connection.execute_batch("commit")?;
        self.begin_reading()
    }

    /// Returns whether the writer's journal is so long that it should begin again.
    pub(in crate::tables) fn is_journal_long(&self) -> bool {
        checkpoints::is_restart_due(&self.connection, self.checkpoints.as_ref())
    }

    /// Copies the writer's journal into the file, as far as the readers allow.
    pub(in crate::tables) fn copy_journal(&mut self) {
        checkpoints::copy_journal(&self.connection, self.checkpoints.as_mut());
    }

    /// Sets the flag that interrupts statements.
    pub(in crate::tables) fn stop_at(&self, is_closing: Arc<AtomicBool>) {
        self.guard.stop_at(is_closing);
    }

    /// Runs `work`, whose statements are interrupted once `is_abandoned` is set.
    pub(in crate::tables) fn until_abandoned<R>(
        &mut self,
        is_abandoned: Arc<AtomicBool>,
        work: impl FnOnce(&mut Database) -> R,
    ) -> R {
        let _watched = self.guard.watch_caller(is_abandoned);
        work(self)
    }

    /// Returns a function with which another thread can interrupt the running statement.
    pub(in crate::tables) fn interrupter(&self) -> impl Fn() + use<> {
        let handle = self.connection.get_interrupt_handle();
        move || handle.interrupt()
    }

    /// Writes `meta`, and ends the transaction.
    pub(super) fn commit(&mut self) -> Result<(), TableFault> {
        let json = serde_json::to_string(&self.meta.with_sum()).expect("JSON can be written to memory");
        self.connection.prepare_cached("update __meta set json = ?")?.execute([json])?;
        self.connection.execute_batch("commit")?;
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.after_commit(&self.connection);
        }
        Ok(())
    }

    pub(in crate::tables) fn lineage(&self) -> (u64, u64) {
        self.meta.lineage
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
