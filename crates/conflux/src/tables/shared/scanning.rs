//! The background scan, which compares the file with its checksums, the search indexes with the rows, and the rows with the rooms.
//!
//! Each step reads the rows of one pass together with the state of that pass, so any difference is a fault, whatever happens
//! between two steps. A step has a connection of its own, which it closes before the pause.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::base::process;
use crate::tables::condition::Condition;
use crate::tables::copy::Copy;
use crate::tables::locking::lock;
use crate::tables::results::TableFault;
use crate::tables::scan::{Mismatch, ScanExtent, ScanPosition, ScannedState};
use crate::tables::shared::{OPERATOR_TIME, SqlLane, Tables};
use crate::tables::sqlite::Database;

/// The scan works for at most this fraction of the time.
const SHARE: u32 = 10;

/// The shortest pause after a step. It also applies while a test has stopped the clock.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Returns the pause after a step that has taken `took`.
fn pause_after(took: Duration) -> Duration {
    (took * (SHARE - 1)).max(PAUSE_MIN)
}

impl Tables {
    /// Returns the number of rounds that the scan has completed.
    pub(crate) fn scans(&self) -> u64 {
        self.scans.load(Ordering::Relaxed)
    }

    /// Returns how often a table was built again because the scan had found it wrong.
    pub(crate) fn mismatches(&self) -> u64 {
        self.rebuilds.load(Ordering::Relaxed)
    }

    /// Runs one round of the scan. It ends early if the file is damaged, the tables cannot answer, or the node closes.
    pub(crate) async fn scan(self: &Arc<Self>, extent: ScanExtent) -> Option<()> {
        let mut is_clean = true;
        // Tables in memory have no second connection, so selects would wait for these steps.
        let reads_file = extent == ScanExtent::Everything && self.has_file();
        if reads_file {
            is_clean &= self.scan_file().await?;
        }
        is_clean &= self.scan_rooms().await?;
        if is_clean && extent == ScanExtent::Everything {
            *lock(&self.last_mismatch) = None;
        }
        self.scans.fetch_add(1, Ordering::Relaxed);
        Some(())
    }

    /// Checks the file for damage, and then each search index. Returns whether all search indexes are right.
    async fn scan_file(self: &Arc<Self>) -> Option<bool> {
        let checked = self.inspect(SqlLane::Reports, |database, it| {
            let begun = Instant::now();
            database.verify(&it.schema)?;
            let searched = it.schema.tables.iter().filter(|table| !table.searched.is_empty());
            Ok((Vec::from_iter(searched.map(|table| table.name.clone())), begun.elapsed()))
        });
        let (searched, took) = checked.await.ok()?;
        self.pause(pause_after(took)).await?;

        let mut is_clean = true;
        for name in searched {
            let checked = self.inspect(SqlLane::Reports, move |database, it| {
                let begun = Instant::now();
                // A deploy may have removed the table or its search meanwhile.
                let table = it.schema.tables.iter().find(|table| table.name == name && !table.searched.is_empty());
                let is_right = table.map_or(Ok(true), |table| database.verify_search(table))?;
                Ok(((!is_right).then_some(Mismatch::SearchIndex { table: name }), begun.elapsed()))
            });
            let (mismatch, took) = checked.await.ok()?;
            if let Some(mismatch) = mismatch {
                is_clean = false;
                self.repair(vec![mismatch]).await?;
            }
            self.pause(pause_after(took)).await?;
        }
        Some(is_clean)
    }

    /// Compares the rows with all rooms. Returns whether they are equal.
    async fn scan_rooms(self: &Arc<Self>) -> Option<bool> {
        let ((), took) = self.examine(|database, state| database.verify_awake(&*state.source)).await?;
        self.pause(pause_after(took)).await?;

        let mut is_clean = true;
        let mut position = ScanPosition::default();
        loop {
            let (compared, took) = self.examine(move |database, state| database.compare_rooms(state, position)).await?;
            if !compared.mismatches.is_empty() {
                is_clean = false;
                self.repair(compared.mismatches).await?;
            }
            let Some(next) = compared.next else { return Some(is_clean) };
            position = next;
            self.pause(pause_after(took)).await?;
        }
    }

    /// Returns how often the node's state was replaced as a whole, by a snapshot or an upgrade.
    pub(crate) fn resets(&self) -> u64 {
        self.origin.version().1
    }

    /// Describes a [problem](Self::problem), or else a recent mismatch. The latter does not keep the tables from answering.
    pub(crate) fn trouble(&self) -> Option<String> {
        let mismatch = lock(&self.last_mismatch).clone();
        self.problem().or_else(|| Some(format!("{}, and the node has built the table again", mismatch?)))
    }

    /// Runs blocking work on the rows and the state of the last pass. Returns its result and its duration, or `None` if it has failed.
    async fn examine<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Database, &ScannedState) -> Result<R, TableFault> + Send + 'static,
    ) -> Option<(R, Duration)> {
        if !self.are_declared() {
            return None;
        }
        let permit = self.readers[SqlLane::Reports as usize].clone().acquire_owned().await;
        let reading = match self.read_unless_closing().await {
            Some(reading) => reading,
            None => self.read_current(OPERATOR_TIME).await.ok()?,
        };
        let repairs = self.repairs();
        let state = ScannedState {
            source: reading.copy.state.as_ref()?.source.shared(),
            schema: reading.copy.versions.schema.clone(),
            building: reading.copy.building,
        };
        let done = process::off_task(move || {
            let _permit = permit;
            let begun = Instant::now();
            reading.inspect(|database, _| work(database, &state)).map(|result| (result, begun.elapsed()))
        });
        match done.await.ok()? {
            Ok(done) => Some(done),
            Err(fault) => {
                tracing::debug!("the scan of the tables ends early: {fault}");
                // The writer may have replaced the file meanwhile.
                if self.repairs() == repairs {
                    self.noted(fault);
                }
                None
            }
        }
    }

    /// Waits for `time`. Returns `None` as soon as the node closes, so that the scan does not keep its files open.
    async fn pause(&self, time: Duration) -> Option<()> {
        let mut progress = self.progress();
        let closed = progress.find(|_| self.is_closing.load(Ordering::SeqCst).then_some(()));
        timeout(time, closed).await.is_err().then_some(())
    }

    /// Hands mismatches to the writer, and waits for its pass, so that the next step does not find them again.
    async fn repair(&self, mismatches: Vec<Mismatch>) -> Option<()> {
        lock(&self.mismatches).extend(mismatches);
        timeout(OPERATOR_TIME, self.next_pass()).await.ok().flatten()
    }

    /// Empties the tables in which the scan has found a mismatch, and reports them.
    pub(super) fn empty_mismatched(&self, copy: &mut Copy) -> Result<(), TableFault> {
        let mismatches = std::mem::take(&mut *lock(&self.mismatches));
        for mismatch in mismatches {
            self.rebuilds.fetch_add(1, Ordering::Relaxed);
            self.preparations.end();
            self.pin_slot.release();
            self.set_condition(Condition::Rebuilding(mismatch.to_string()));
            *lock(&self.last_mismatch) = Some(mismatch.clone());
            // The finding is gone now, so a file that may still have the wrong rows must go, too.
            copy.start_again(mismatch.table()).map_err(|fault| TableFault::damage(fault.message))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_and_its_pause_keep_to_the_share() {
        let took = Duration::from_millis(30);
        assert_eq!(took + pause_after(took), took * SHARE);
        assert_eq!(pause_after(Duration::ZERO), PAUSE_MIN);
    }
}
