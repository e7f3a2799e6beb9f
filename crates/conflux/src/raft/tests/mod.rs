//! Tests of the log storage and the state machine, without a node.

#[cfg(feature = "bugs")]
mod injected_bugs;

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::Incarnation;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};

use super::log::{Log, log_id};
use super::machine::{Install, Machine, Replica, Saved};
use super::types::{Entry, EntryResult, Payload, Proposal, Types};
use crate::base::watch;
use crate::disk::{Disk, EntryId, FileDisk, MemoryDisk, SimulatedFiles};
use crate::member::Member;
use crate::stop::Stop;

impl From<u64> for Member {
    fn from(number: u64) -> Self {
        Member { name: format!("n{number}").into(), incarnation: Incarnation(number) }
    }
}

struct Empty;

impl Replica for Empty {
    fn apply(&self, proposals: &[Proposal]) -> Result<Vec<EntryResult>, Stop> {
        Ok(vec![EntryResult::Applied; proposals.len()])
    }

    fn save(&self) -> Saved {
        Box::new(|output| output.write_all(b"nothing").map_err(|error| Stop::Engine(error.to_string())))
    }

    fn restore(self: Arc<Self>, _: &mut dyn Read, _: u64) -> Result<Install, Stop> {
        Ok(Box::new(drop))
    }

    fn report_stop(&self, _: &Stop) {}
}

/// Gives fresh disks to the engine's own suite for storage.
struct Fresh<F>(F);

impl<D: Disk, G: Send + Sync + 'static, F: Fn() -> (G, D) + Send + Sync> StoreBuilder<Types, Log, Machine, G>
    for Fresh<F>
{
    async fn build(&self) -> Result<(G, Log, Machine), StorageError<Types>> {
        let (guard, disk) = (self.0)();
        let (contents, journal) = disk.open("n0").expect("an empty disk opens");
        let log = Log::open(contents, journal).expect("an empty disk opens");
        let diverged = watch::channel(false).0;
        let machine = Machine::open(Arc::new(Empty), log.clone(), diverged).expect("an empty disk opens");
        Ok((guard, log, machine))
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn memory_storage_passes_the_engines_suite() {
        Suite::test_all(Fresh(|| ((), MemoryDisk::new()))).await.expect("our storage does what the engine expects");
    }

    #[tokio::test]
    async fn file_storage_passes_the_engines_suite() {
        let fresh = || {
            let directory = tempfile::tempdir().expect("there is a place for temporary files");
            let disk = FileDisk::new(directory.path());
            (directory, disk)
        };
        Suite::test_all(Fresh(fresh)).await.expect("our storage does what the engine expects");
    }

    #[tokio::test(start_paused = true)]
    async fn simulated_file_storage_passes_the_engines_suite() {
        let fresh = || ((), FileDisk::simulated(SimulatedFiles::new(0), "/a", Duration::from_millis(1)));
        Suite::test_all(Fresh(fresh)).await.expect("our storage does what the engine expects");
    }
}

#[tokio::test]
async fn reading_purged_entries_for_a_follower_fails() {
    let id = |index| log_id(EntryId { term: 1, index });
    let (contents, journal) = MemoryDisk::new().open("n0").expect("an empty disk opens");
    let mut log = Log::open(contents, journal).expect("an empty disk opens");
    let entries = Vec::from_iter((0..4).map(|index| Entry { log_id: id(index), payload: Payload::Blank }));
    log.append(entries, IOFlushed::noop()).await.expect("the disk has space");
    log.purge(id(1)).await.expect("the disk works");

    assert_eq!(log.limited_get_log_entries(2, 4).await.expect("these entries are kept").len(), 2);
    let error = log.limited_get_log_entries(1, 4).await.expect_err("the first entry is gone");
    assert!(error.to_string().contains("entry 1 was purged"), "{error}");
}
