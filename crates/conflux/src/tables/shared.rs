//! The handle through which the parts of a node share its tables.

mod duplicates;
mod inspecting;
mod pinning;
mod scanning;

use std::any::Any;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::lookups::AwakeRooms;
use conflux_core::{Index, panics};
use serde_json::{Value, json};
use tokio::sync::{Notify, OwnedMutexGuard, RwLock, Semaphore};
use tokio::time::{Instant, timeout};

use crate::base::{process, watch};
use crate::tables::condition::Condition;
use crate::tables::copy::{Copy, Pass, Selected, TableChanges};
use crate::tables::followed::FollowedPages;
use crate::tables::locking::lock;
use crate::tables::moment::{TablesOrigin, Versions};
use crate::tables::pin::PinSlot;
use crate::tables::preparation::Preparations;
use crate::tables::results::{BEHIND, SqlError, TableFault, TableFaultKind};
use crate::tables::run::{SelectLife, SelectRequest};
use crate::tables::scan::Mismatch;
use crate::tables::schema::{Schema, TableSet};
use crate::tables::sqlite::{Database, missing_file};

/// The tables are behind once a pass, or a series of failed ones, has taken this long.
const LAG_MAX: Duration = Duration::from_secs(1);

/// An operator's statement waits this long for the tables, and may then run as long.
pub(super) const OPERATOR_TIME: Duration = Duration::from_secs(30);

/// While the file cannot be written, a reader waits only for the writer's next attempt.
const FAILING_PATIENCE: Duration = Duration::from_secs(3);

/// The queue in which an operator's statement waits for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlLane {
    /// Reports, exports and checks, any of which may take long.
    Reports,
    /// The quick reads of the accounts. Sign-ins wait for them, so they must not wait for reports.
    Accounts,
}

impl SqlLane {
    const ALL: [SqlLane; 2] = [SqlLane::Reports, SqlLane::Accounts];

    /// Returns the number of statements that run at a time.
    fn readers_max(self) -> u32 {
        match self {
            SqlLane::Reports => 4,
            SqlLane::Accounts => 2,
        }
    }
}

/// How far the writer has come.
#[derive(Clone, Copy, Default)]
pub(crate) struct WriterProgress {
    /// The highest [request](Tables::request) that a pass has served.
    pub(crate) served: u64,
    /// See [`Versions`].
    pub(crate) serial: u64,
    /// The index of the state that the last pass has written.
    pub(super) index: Index,
}

/// The tables of one node.
pub struct Tables {
    origin: Arc<dyn TablesOrigin>,
    cluster: Arc<AtomicU64>,
    /// The file. Without one, the tables are in memory.
    path: Option<PathBuf>,
    copy: Arc<tokio::sync::Mutex<Copy>>,
    /// Describes the rows in the file. It is `None` while they may change.
    settled: Mutex<Option<Arc<Inspected>>>,
    /// The permits of each [`SqlLane`].
    readers: [Arc<Semaphore>; 2],
    /// Each duplicate of the tables in memory has a read guard. The lock is requested only with the turn.
    duplicate_users: RwLock<()>,
    /// Interrupts the statements that run on duplicates.
    purge_begun: Notify,
    progress: watch::Sender<WriterProgress>,
    requested: AtomicU64,
    wake: Notify,
    /// The start of the running pass, or of the first in a series of failed ones.
    busy_since: Mutex<Option<Instant>>,
    /// Their last calls change only while the writer has its turn.
    pages: Mutex<FollowedPages>,
    /// Whether a database or a file may exist.
    is_in_use: AtomicBool,
    /// The damage that a reader has found, until the writer acts on it.
    damage: Mutex<Option<String>>,
    is_closing: Arc<AtomicBool>,
    condition: Mutex<Condition>,
    /// The progress of a build.
    building: Mutex<Option<String>>,
    repairs: AtomicU64,
    /// The findings of the scan, until the writer acts on them.
    mismatches: Mutex<Vec<Mismatch>>,
    /// The last of those, until a whole round of the scan has found none.
    last_mismatch: Mutex<Option<Mismatch>>,
    /// The number of the scan's completed rounds, and of the builds that it has caused.
    scans: AtomicU64,
    rebuilds: AtomicU64,
    pub(crate) preparations: Preparations,
    pub(super) pin_slot: PinSlot,
}

impl Tables {
    pub(crate) fn new(origin: Arc<dyn TablesOrigin>, cluster: Arc<AtomicU64>, path: Option<PathBuf>) -> Tables {
        Tables {
            preparations: Preparations::new(origin.clone(), cluster.clone(), path.clone()),
            origin,
            cluster,
            is_in_use: path.is_some().into(),
            path,
            copy: Arc::default(),
            settled: Mutex::default(),
            readers: SqlLane::ALL.map(|lane| Arc::new(Semaphore::new(lane.readers_max() as usize))),
            duplicate_users: RwLock::default(),
            purge_begun: Notify::new(),
            progress: watch::channel(WriterProgress::default()).0,
            requested: AtomicU64::new(0),
            wake: Notify::new(),
            busy_since: Mutex::default(),
            pages: Mutex::default(),
            damage: Mutex::default(),
            is_closing: Arc::default(),
            condition: Mutex::default(),
            building: Mutex::default(),
            repairs: AtomicU64::new(0),
            mismatches: Mutex::default(),
            last_mismatch: Mutex::default(),
            scans: AtomicU64::new(0),
            rebuilds: AtomicU64::new(0),
            pin_slot: PinSlot::default(),
        }
    }

    /// Returns whether the running code declares a table or a select.
    pub(crate) fn are_declared(&self) -> bool {
        self.origin.has_tables()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    pub(crate) fn has_file(&self) -> bool {
        self.path.is_some()
    }

    /// Returns for how long the writer has been at its current pass.
    pub(crate) fn lag(&self) -> Duration {
        lock(&self.busy_since).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns whether pages should no longer wait for the tables.
    pub(crate) fn are_behind(&self) -> bool {
        self.lag() > LAG_MAX
    }

    /// Describes why this node's tables cannot answer, unless the reason is a build that new code has asked for.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        lock(&self.condition).problem(self.lag(), self.path.as_deref())
    }

    /// Returns the text for the node's status.
    pub(crate) fn notice(&self) -> Option<String> {
        let building = lock(&self.building).clone();
        self.problem().into_iter().chain(building).reduce(|problem, building| format!("{problem}; {building}"))
    }

    /// Returns how often the file was built again because it was damaged.
    pub(crate) fn repairs(&self) -> u64 {
        self.repairs.load(Ordering::Relaxed)
    }

    /// Asks for a pass that starts after now. It is over once [`WriterProgress::served`] has reached the result.
    pub(crate) fn request(&self) -> u64 {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        request
    }

    /// Returns whether a page has a select, or a reader waits for a pass.
    pub(crate) fn have_readers(&self) -> bool {
        !lock(&self.pages).is_empty() || self.progress.borrow().served < self.requested.load(Ordering::SeqCst)
    }

    /// Waits until a pass is requested.
    pub(crate) async fn requested(&self) {
        self.wake.notified().await;
    }

    pub(crate) fn progress(&self) -> watch::Receiver<WriterProgress> {
        self.progress.subscribe()
    }

    /// Makes later passes record the last call of a page, for as long as the result is held.
    pub(crate) fn follow_page(self: &Arc<Self>, key: u128) -> FollowedPage {
        lock(&self.pages).add(key);
        FollowedPage { tables: self.clone(), key }
    }

    /// Waits for its turn, and runs blocking work on the database.
    async fn with_copy<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Tables, &mut Copy) -> R + Send + 'static,
    ) -> Option<R> {
        let tables = self.clone();
        let mut copy = self.copy.clone().lock_owned().await;
        *lock(&self.settled) = None;
        process::off_task(move || work(&tables, &mut copy)).await.ok()
    }

    /// Brings the rows to the committed state.
    pub(crate) async fn pass(self: &Arc<Self>) -> Pass {
        let cluster = self.cluster.load(Ordering::Relaxed);
        if cluster == 0 {
            return Pass::Waiting;
        }
        self.is_in_use.store(true, Ordering::SeqCst);
        lock(&self.busy_since).get_or_insert_with(Instant::now);
        self.with_copy(move |tables, copy| tables.write(copy, cluster)).await.unwrap_or(Pass::Failed)
    }

    fn write(&self, copy: &mut Copy, cluster: u64) -> Pass {
        let path = self.path.as_deref();
        let served = self.requested.load(Ordering::SeqCst);
        let missing = path.filter(|_| copy.database.is_some()).and_then(missing_file);
        let damage = lock(&self.damage).take();
        if let Some(damage) = damage.or(missing) {
            self.begin_repair(copy, damage);
        }

        let mut now = self.origin.capture(copy.state.as_ref(), &self.pages);
        let index = now.version.0;
        // A pass after a replacement of the state may replace the file, too.
        if copy.state.as_ref().is_some_and(|earlier| earlier.version.1 != now.version.1) {
            self.pin_slot.release();
        }
        let pass = panics::caught("the writer of the tables", || {
            self.empty_mismatched(copy)?;
            self.preparations.hand_over(copy, &mut now);
            copy.advance(path, cluster, now)
        });
        match pass.unwrap_or_else(|failure| Err(failure.to_string().into())) {
            Ok(Pass::Waiting) => Pass::Waiting,
            Ok(pass) => {
                *lock(&self.busy_since) = None;
                *lock(&self.settled) = Inspected::of(copy).map(Arc::new);
                *lock(&self.building) = copy.database.as_deref().and_then(Database::build_progress);
                let mut condition = lock(&self.condition);
                if copy.building == 0 || matches!(*condition, Condition::Failing(_)) {
                    *condition = Condition::Good;
                }
                drop(condition);
                self.progress.send(WriterProgress { served, serial: copy.versions.serial, index });
                pass
            }
            // Damage in a file that was just built is a failure, so that the next attempt waits.
            Err(TableFault { message, kind: TableFaultKind::Damage }) if *lock(&self.condition) == Condition::Good => {
                self.begin_repair(copy, message);
                Pass::Waiting
            }
            Err(TableFault { message, kind }) => {
                self.set_condition(Condition::Failing(message));
                self.close_copy(copy, kind == TableFaultKind::Damage);
                Pass::Failed
            }
        }
    }

    /// Deletes the files, so that the next pass builds them again.
    fn begin_repair(&self, copy: &mut Copy, damage: String) {
        self.repairs.fetch_add(1, Ordering::Relaxed);
        self.preparations.end();
        self.set_condition(Condition::Repairing(damage));
        self.close_copy(copy, true);
    }

    /// Closes the database and the pinned copy. With `deletes`, also removes the files.
    fn close_copy(&self, copy: &mut Copy, deletes: bool) {
        self.pin_slot.release();
        copy.close(self.path.as_deref(), deletes);
    }

    fn set_condition(&self, condition: Condition) {
        let is_news = std::mem::replace(&mut *lock(&self.condition), condition.clone()) != condition;
        match (self.problem().filter(|_| is_news), condition) {
            (Some(problem), Condition::Failing(_)) => tracing::error!("{problem}"),
            (Some(problem), _) => tracing::warn!("{problem}"),
            (None, _) => {}
        }
    }

    /// Deletes the tables, because the running code has none.
    pub(crate) async fn remove(self: &Arc<Self>) {
        if self.is_in_use.load(Ordering::SeqCst) {
            self.with_copy(|tables, copy| tables.close_copy(copy, true)).await;
            self.is_in_use.store(false, Ordering::SeqCst);
            *lock(&self.busy_since) = None;
            *lock(&self.condition) = Condition::Good;
            *lock(&self.building) = None;
            *lock(&self.last_mismatch) = None;
        }
    }

    /// Stops all statements, and releases the file. An abandoned run of a select keeps its connection until its step ends.
    pub(crate) async fn close(self: &Arc<Self>) {
        self.is_closing.store(true, Ordering::SeqCst);
        // The writer has stopped, so the readers that wait for it must give up.
        self.progress.modify(|_| true);
        drop(self.preparations.stop().await);
        if self.is_in_use.load(Ordering::SeqCst) {
            let mut permits = Vec::new();
            for (lane, readers) in SqlLane::ALL.iter().zip(&self.readers) {
                permits.push(readers.acquire_many(lane.readers_max()).await);
            }
            self.with_copy(|tables, copy| tables.close_copy(copy, false)).await;
        }
    }

    /// Waits for its turn, and returns the tables unless they have no state.
    pub(crate) async fn read(self: &Arc<Self>) -> Option<Reading> {
        let copy = self.copy.clone().lock_owned().await;
        copy.state.is_some().then(|| Reading { tables: self.clone(), copy })
    }

    /// Like [`read`](Self::read), for a state that is at least as new as the node's is now.
    pub(crate) async fn read_current(self: &Arc<Self>, patience: Duration) -> Result<Reading, SqlError> {
        let is_failing = matches!(*lock(&self.condition), Condition::Failing(_));
        let patience = if is_failing { patience.min(FAILING_PATIENCE) } else { patience };
        let reading = async {
            self.next_pass().await?;
            self.read_unless_closing().await
        };
        timeout(patience, reading).await.ok().flatten().ok_or_else(|| SqlError::Unavailable(self.why_behind()))
    }

    /// Waits for a pass that starts after now, or until the node closes.
    pub(super) async fn next_pass(&self) -> Option<()> {
        let request = self.request();
        let is_over = |progress: &WriterProgress| progress.served >= request || self.is_closing.load(Ordering::SeqCst);
        self.progress().find(|progress| is_over(progress).then_some(())).await.ok()
    }

    async fn read_unless_closing(self: &Arc<Self>) -> Option<Reading> {
        self.read().await.filter(|_| !self.is_closing.load(Ordering::SeqCst))
    }

    fn why_behind(&self) -> String {
        format!("{BEHIND}: {}", self.notice().unwrap_or_else(|| "this node is still catching up".into()))
    }

    /// Starts a rebuild if a fault is damage. Returns the fault to report to the reader.
    pub(super) fn noted(&self, fault: TableFault) -> TableFault {
        if fault.kind != TableFaultKind::Damage {
            return fault;
        }
        *lock(&self.damage) = Some(fault.message.clone());
        self.request();
        TableFault::behind(format!("{BEHIND}: their file is damaged, and is being built again: {fault}"))
    }

    /// Opens the file as a reader would, and starts a rebuild if that shows damage. It takes no turn, and reads only the first pages.
    pub(crate) async fn probe(&self) {
        let settled = lock(&self.settled).clone();
        let Some((path, before)) = self.path.clone().zip(settled) else { return };
        let Ok(Err(fault)) = process::off_task(move || Database::snapshot(&path).map(drop)).await else { return };
        // The writer may have replaced the file meanwhile.
        if lock(&self.settled).as_ref().is_some_and(|after| Arc::ptr_eq(&before, after)) {
            self.noted(fault);
        }
    }

    /// Describes the tables and the selects, as `GET /tables` does.
    ///
    /// # Errors
    /// Fails if the tables have no state yet.
    pub async fn describe(self: &Arc<Self>) -> Result<Value, SqlError> {
        if !self.are_declared() {
            return Ok(json!({"tables": [], "selects": []}));
        }
        let Reading { copy, .. } = self.read_current(OPERATOR_TIME).await?;
        let Schema { tables, selects, .. } = &*copy.versions.schema;
        let tables = tables.iter().enumerate().map(|(nth, table)| {
            let columns =
                table.keys.iter().chain(&table.fields).map(|(name, it)| json!({"name": name, "type": it.name()}));
            let unique = table.unique.iter().map(|it| json!({"columns": it.columns, "message": it.message}));
            json!({
                "name": table.name, "kind": table.kind.as_deref(), "from": table.path.join("."),
                "columns": Value::from_iter(columns), "indexes": table.indexes, "search": table.searched,
                "unique": Value::from_iter(unique), "building": copy.building >> nth & 1 == 1,
            })
        });
        let selects = selects.iter().flat_map(|(kind, selects)| selects.iter().map(move |select| (kind, select)));
        let selects = selects.map(|(kind, (name, select))| {
            let [runs, micros] = [&select.runs, &select.micros].map(|count| count.load(Ordering::Relaxed));
            let statements = select.statements.iter().map(|(name, statement)| {
                let has_overrun = statement.has_overrun.load(Ordering::Relaxed);
                json!({"name": name, "plan": statement.plan, "has_overrun": has_overrun})
            });
            json!({
                "name": name.as_str(), "kind": Some(kind.as_str()).filter(|kind| !kind.is_empty()),
                "all_rooms": select.sees_all_rooms, "runs": runs, "micros": micros,
                "scans": select.statements.iter().find_map(|(_, statement)| statement.scanned.as_ref()),
                "statements": Value::from_iter(statements),
            })
        });
        Ok(json!({"tables": Value::from_iter(tables), "selects": Value::from_iter(selects)}))
    }

    /// Removes the remains of earlier rows from the file, for the purge of everything before `before_ms`.
    pub(crate) async fn purge(self: &Arc<Self>, before_ms: u64) -> Result<(), SqlError> {
        // A node repeats the last purge after each start, which must not end the preparation of a deploy by restarts.
        if self.are_declared() && self.has_purged(before_ms).await? {
            return Ok(());
        }
        // A preparation has a copy of the earlier rows, and a new one would make another.
        let _no_preparation = self.preparations.stop().await;
        if !self.are_declared() {
            self.remove().await;
            return Ok(());
        }
        let Reading { tables, mut copy } = self.read_current(OPERATOR_TIME).await?;
        copy.check_built(TableSet::MAX).map_err(|error| SqlError::Unavailable(error.to_string()))?;
        self.purge_begun.notify_waiters();
        drop(self.duplicate_users.write().await);
        *lock(&self.settled) = None;
        lock(&self.busy_since).get_or_insert_with(Instant::now);
        let purged = process::off_task(move || {
            tables.pin_slot.release();
            let schema = copy.versions.schema.clone();
            let purged = copy.database.as_mut().map_or(Ok(()), |database| database.purge(&schema, before_ms));
            *lock(&tables.busy_since) = None;
            purged.map_err(|fault| SqlError::Unavailable(tables.noted(fault).message))
        });
        purged.await.map_err(|error| SqlError::Unavailable(error.to_string()))??;
        self.preparations.allow_restart();
        Ok(())
    }

    async fn has_purged(self: &Arc<Self>, before_ms: u64) -> Result<bool, SqlError> {
        let reading = self.read_current(OPERATOR_TIME).await?;
        Ok(reading.copy.database.as_ref().is_some_and(|database| database.has_purged(before_ms)))
    }
}

/// The state of the rows that a further connection reads.
struct Inspected {
    index: Index,
    /// How often the state was replaced as a whole.
    resets: u64,
    schema: Arc<Schema>,
    building: TableSet,
    /// See [`Versions`].
    serial: u64,
    /// It is `None` if the container makes no lookups.
    rooms: Option<Arc<dyn AwakeRooms>>,
}

impl Inspected {
    fn of(copy: &Copy) -> Option<Inspected> {
        let state = copy.state.as_ref()?;
        let (index, resets) = state.version;
        let schema = copy.versions.schema.clone();
        let rooms = state.source.awake_rooms();
        Some(Inspected { index, resets, schema, building: copy.building, serial: copy.versions.serial, rooms })
    }
}

/// See [`Tables::follow_page`].
pub(crate) struct FollowedPage {
    tables: Arc<Tables>,
    key: u128,
}

impl Drop for FollowedPage {
    fn drop(&mut self) {
        lock(&self.tables.pages).remove(self.key);
    }
}

/// The tables at one state. The writer waits while this is held.
pub struct Reading {
    tables: Arc<Tables>,
    copy: OwnedMutexGuard<Copy>,
}

impl Reading {
    /// Returns the state, which is the `AllRooms` of the node's container, and its version.
    pub(crate) fn state(&self) -> (&dyn Any, (Index, u64)) {
        let state = self.copy.state.as_ref().expect("only tables with a state can be read");
        (&*state.source as &dyn Any, state.version)
    }

    pub(crate) fn versions(&self) -> &Arc<Versions> {
        &self.copy.versions
    }

    /// Returns the changes after the pass `serial`.
    pub(crate) fn changes_since(&self, serial: u64) -> TableChanges {
        self.copy.changes_since(serial)
    }

    /// Returns the number of a [followed](Tables::follow_page) page's last call that the state includes.
    pub(crate) fn last_of_page(&self, page: u128) -> Option<u64> {
        lock(&self.tables.pages).last_of(page)
    }

    /// Runs the SQL of a select. `source` is the hash of the user's address, or 0.
    pub(crate) fn select(&mut self, request: SelectRequest<'_>, life: SelectLife<'_>, source: u64) -> Selected {
        let selected = self.copy.select(request, life, source, self.tables.path.as_deref());
        if self.copy.database.is_none() {
            // The file could not be opened again after an abandoned run.
            self.tables.request();
        }
        Selected { json: selected.json.map_err(|fault| self.tables.noted(fault)), ..selected }
    }
}
