//! The task that builds the tables of a [preparation](super::preparation), and keeps them current until the upgrade.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::conversion::ConversionError;
use conflux_core::{Index, Upgrade, panics};
use tokio::time::{Instant, sleep, timeout};

use crate::base::memory::Memory;
use crate::base::process;
use crate::tables::locking::lock;
use crate::tables::moment::{Capture, PreviewError};
use crate::tables::next_tables::NextTables;
use crate::tables::preparation::{Preparation, PreparationError, Preparations, Stage, UpgradeKey};
use crate::tables::results::TableFault;
use crate::tables::shared::Tables;
use crate::tables::sqlite::{Database, delete_next, require_space};

/// The leader no longer waits for a node that has been at one step for this long.
const STEP_TIME_MAX: Duration = Duration::from_secs(600);

/// A preparation waits this long for a pass of the writer.
const PASS_TIME_MAX: Duration = Duration::from_secs(20);

/// The pause between two steps of a build.
const BUILD_PAUSE: Duration = Duration::from_millis(1);

/// Built tables are ready once catching up has written for less than this time, or after this many attempts.
const CATCH_UP: (Duration, usize) = (Duration::from_millis(200), 3);

/// Ready tables catch up after this pause at the earliest, and after this multiple of the time that the last attempt took.
const FOLLOW_PAUSE: (Duration, u32) = (Duration::from_millis(200), 4);

/// While they lack fewer than this many actions, they wait for this multiple instead. Each attempt converts all rooms that are
/// awake, whereas the writer's first pass after the upgrade compares only the changed ones.
const BACKLOG: (u64, u32) = (256, 49);

impl Tables {
    /// Begins or continues the preparation for an upgrade to `code`, and waits for it up to `patience`. Returns the progress if the
    /// leader should ask again.
    pub(crate) async fn prepare(self: &Arc<Self>, key: UpgradeKey, code: &[u8], patience: Duration) -> Option<String> {
        let preparation = self.preparation_for(key, code);
        let mut stages = preparation.stage.subscribe();
        let settled = stages.find(|stage| (!matches!(stage, Stage::Building { .. })).then_some(()));
        let _ = timeout(patience, settled).await;
        let Stage::Building { rooms_read, at } = preparation.stage() else { return None };
        let seconds = preparation.begun.elapsed().as_secs();
        (at.elapsed() < STEP_TIME_MAX).then(|| format!("{rooms_read} rooms read after {seconds} s"))
    }

    fn preparation_for(self: &Arc<Self>, key: UpgradeKey, code: &[u8]) -> Arc<Preparation> {
        let now = Instant::now();
        let resets = self.preparations.origin.version().1;
        let mut latest = lock(&self.preparations.latest);
        if let Some(same) = latest.as_ref().filter(|latest| latest.key == key && latest.is_wanted()) {
            *lock(&same.asked_at) = now;
            return same.clone();
        }
        let preparation = Arc::new(Preparation::new(key, resets, now));
        if let Some(earlier) = latest.replace(preparation.clone()) {
            earlier.end();
        }
        let upgrade = Upgrade::new(code.into(), "", "");
        process::spawn(Arc::new(Preparer { tables: self.clone(), preparation: preparation.clone(), upgrade }).run());
        preparation
    }
}

/// Fails if the process is close to its memory limit. All nodes prepare at once, so they would also be killed at once.
fn require_memory() -> Result<(), PreparationError> {
    Memory::now().and_then(Memory::warning).map_or(Ok(()), |warning| Err(PreparationError::Memory { warning }))
}

/// Returns whether ready tables should catch up, given the actions and the time since the last attempt, which `took` some time.
fn is_catch_up_due(actions: u64, waited: Duration, took: Duration) -> bool {
    waited >= took * if actions < BACKLOG.0 { BACKLOG.1 } else { FOLLOW_PAUSE.1 }
}

/// The task of one preparation.
struct Preparer {
    tables: Arc<Tables>,
    preparation: Arc<Preparation>,
    upgrade: Upgrade,
}

impl Preparer {
    fn preparations(&self) -> &Preparations {
        &self.tables.preparations
    }

    async fn run(self: Arc<Self>) {
        let tables = self.tables.clone();
        let _turn = tables.preparations.turn.lock().await;
        let result = self.prepare().await;
        if self.preparation.stage() == Stage::Ready && self.is_state_replaced() {
            // The writer takes the tables in its first pass after the upgrade.
            let _ = self.await_pass().await;
        }
        match result {
            Ok(()) | Err(PreparationError::Obsolete) => {}
            Err(_) if self.preparation.stage() == Stage::Over => {}
            // The leader waits for the sweep, too. Its next request tries again.
            Err(PreparationError::Preview(PreviewError::Conversion(ConversionError::UnfinishedSweep(_)))) => {
                self.preparations().discard(self.preparation.key);
            }
            Err(PreparationError::SweepEnded) => self.preparations().discard(self.preparation.key),
            Err(error) => tracing::warn!("the new tables cannot be prepared, so their selects may pause: {error}"),
        }
        self.preparation.end();
        let delete = move || {
            let mut slot = lock(&self.preparation.next);
            *slot = None;
            if let Some(path) = &self.preparations().path {
                delete_next(path);
            }
        };
        let _ = process::off_task(delete).await;
    }

    async fn prepare(self: &Arc<Self>) -> Result<(), PreparationError> {
        if !self.step(Preparer::is_needed).await? {
            return Ok(());
        }
        // The file must have the rows of the running code.
        self.await_pass().await?;
        self.step(Preparer::begin).await?;
        let mut rooms_read = 0;
        while let Some(count) = self.step(Preparer::build).await? {
            // The count starts again when a build is complete.
            rooms_read = count.max(rooms_read);
            self.preparation.enter(Stage::Building { rooms_read, at: Instant::now() });
            sleep(BUILD_PAUSE).await;
        }
        let mut took = Duration::ZERO;
        for _ in 0..CATCH_UP.1 {
            let begun = Instant::now();
            let writing_time = self.step(Preparer::catch_up).await?;
            took = begun.elapsed();
            if writing_time < CATCH_UP.0 {
                break;
            }
        }
        // Otherwise the writer would wait for the disk when it takes the tables.
        self.step(|it| it.preparation.write(|next| Ok(next.database.empty_journal()?))).await?;
        self.preparation.enter(Stage::Ready);

        loop {
            let ended = Instant::now();
            loop {
                self.preparation.unless_over(sleep(FOLLOW_PAUSE.0)).await?;
                let actions = self.step(Preparer::backlog).await?;
                if actions > 0 && is_catch_up_due(actions, ended.elapsed(), took) {
                    break;
                }
            }
            let begun = Instant::now();
            self.step(Preparer::catch_up).await?;
            took = begun.elapsed();
        }
    }

    fn is_state_replaced(&self) -> bool {
        self.preparations().origin.version().1 != self.preparation.resets
    }

    async fn await_pass(&self) -> Result<(), PreparationError> {
        let pass = self.preparation.unless_over(timeout(PASS_TIME_MAX, self.tables.next_pass())).await?;
        pass.ok().flatten().ok_or(PreparationError::Behind)
    }

    /// Runs blocking work, unless the preparation is obsolete.
    async fn step<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Preparer) -> Result<R, PreparationError> + Send + 'static,
    ) -> Result<R, PreparationError> {
        let is_wanted = self.preparation.stage() != Stage::Over && self.preparation.is_wanted();
        if !is_wanted || self.is_state_replaced() || self.tables.is_closing() {
            return Err(PreparationError::Obsolete);
        }
        let preparer = self.clone();
        let caught = process::off_task(move || panics::caught("preparing the tables", || work(&preparer))).await;
        caught.map_err(|_| PreparationError::Obsolete)??
    }

    fn is_needed(&self) -> Result<bool, PreparationError> {
        require_memory()?;
        Ok(self.preparations().origin.needs_preparation(&self.upgrade)?)
    }

    fn preview(&self, since: Option<(Index, u64)>) -> Result<Capture, PreparationError> {
        require_memory()?;
        let preview = self.preparations().origin.preview(&self.upgrade, since)?;
        if preview.version.1 == self.preparation.resets { Ok(preview) } else { Err(PreparationError::Obsolete) }
    }

    fn require_space(&self) -> Result<(), TableFault> {
        self.preparations().path.as_deref().map_or(Ok(()), |path| require_space(path, 0))
    }

    fn begin(&self) -> Result<(), PreparationError> {
        let Preparations { origin, cluster, path, .. } = self.preparations();
        let lineage = (cluster.load(Ordering::Relaxed), origin.generation());
        let database = Database::open_next(path.as_deref(), lineage, self.preparation.is_over.clone())?;
        // The preview follows the copy, so that it is not older than the copied rows.
        let next = NextTables::begin(Box::new(database), self.preview(None)?)?;
        // This fails if a room has failed, so that a `migrate` does not run into its limit twice.
        next.database.rooms_read()?;
        *lock(&self.preparation.next) = Some(next);
        Ok(())
    }

    /// Continues the builds. Returns the number of rooms that they have read, unless they are complete.
    fn build(&self) -> Result<Option<u64>, PreparationError> {
        self.require_space()?;
        require_memory()?;
        self.preparation.write(|next| {
            if next.is_built() {
                return Ok(None);
            }
            next.build()?;
            Ok(Some(next.database.rooms_read()?))
        })
    }

    /// Returns the number of committed actions that the tables lack.
    fn backlog(&self) -> Result<u64, PreparationError> {
        let since = self.preparation.write(|next| Ok(next.state.version.0))?;
        let (index, _) = self.preparations().origin.version();
        Ok(index.0.saturating_sub(since.0))
    }

    /// Brings the built tables to the committed state. Returns how long it has written.
    fn catch_up(&self) -> Result<Duration, PreparationError> {
        let since = self.preparation.write(|next| Ok(next.state.version))?;
        if since == self.preparations().origin.version() {
            return Ok(Duration::ZERO);
        }
        self.require_space()?;
        // The conversion may be slow, so the writer can take the tables meanwhile.
        let mut preview = self.preview(Some(since))?;
        if bugs::is(Bug::PreparationMissesChanges) {
            preview.changed = Some(BTreeMap::new());
        }
        let begun = Instant::now();
        self.preparation.write(|next| {
            if next.has_outlived_sweep(preview.source.converting_upgrade()) {
                return Err(PreparationError::SweepEnded);
            }
            next.catch_up(preview)?;
            if next.is_built() { Ok(begun.elapsed()) } else { Err(PreparationError::Overtaken) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_tables_catch_up_rarely_unless_they_lack_many_actions() {
        let is_due = |actions, seconds| is_catch_up_due(actions, Duration::from_secs(seconds), Duration::from_secs(1));
        assert_eq!([3, 4, 49].map(|seconds| is_due(1, seconds)), [false, false, true]);
        assert_eq!([3, 4, 49].map(|seconds| is_due(BACKLOG.0, seconds)), [false, true, true]);
    }
}

#[cfg(test)]
#[cfg(feature = "tables")]
mod purge_tests {
    use conflux_core::{Container, Context, Digest, Never, Table};

    use super::*;
    use crate::message::Source;
    use crate::{FileDisk, MemoryChannel, Node};

    struct Listed;

    impl Container for Listed {
        type State = Vec<u64>;
        type Method = u64;
        type Action = u64;
        type Rejection = Never;

        fn initial(&self) -> Vec<u64> {
            Vec::new()
        }

        fn decide(&self, _: &Vec<u64>, number: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
            Ok(Some(number))
        }

        fn reduce(&self, numbers: &mut Vec<u64>, number: &u64, _: &Context<'_>) {
            numbers.push(*number);
        }

        fn tables(&self) -> Vec<Table> {
            vec![Table::new("numbers", "$place")]
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_purge_that_is_repeated_after_a_restart_ends_no_preparation() {
        let directory = tempfile::tempdir().unwrap();
        let open = async || {
            let builder = Node::builder(Listed, "a").cluster_size(1).channel(MemoryChannel::new());
            let builder = builder.disk(FileDisk::new(directory.path())).default_deadline(Duration::from_secs(60));
            let node = builder.open().await.unwrap();
            node.perform(1).await.expect("it serves");
            node
        };
        let node = open().await;
        node.core().node.tables.purge(5).await.unwrap();
        node.close().await;

        let node = open().await;
        let tables = &node.core().node.tables;
        let key = UpgradeKey { since: Index(0), to: Source { version: 2, code: Digest(9) } };
        let preparation = Arc::new(Preparation::new(key, tables.resets(), Instant::now()));
        *lock(&tables.preparations.latest) = Some(preparation.clone());
        tables.purge(5).await.unwrap();
        assert!(matches!(preparation.stage(), Stage::Building { .. }));
        tables.purge(6).await.unwrap();
        assert!(matches!(preparation.stage(), Stage::Over));
        node.close().await;
    }
}
