//! The replica without its container type, so that the rest of the node is compiled only once.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::level::SettledFiles;
use conflux_core::sleep::{LargeRoom, Sleeping, Stream};
use conflux_core::{Container, Digest, Halt, Index, PayloadError, RoomError, Store, Upgrade};

use crate::base::offload::Offload;
use crate::disk::history::ForgetHistoryError;
use crate::disk::history::segment::HistoryPoint;
use crate::message::{Checkpoint, Source};
use crate::replica::recorder::place_of;

/// The operations on a replica that do not depend on the container type.
pub(crate) trait AnyReplica: Send + Sync {
    /// Returns how often the state was replaced as a whole, for example by a snapshot or an upgrade.
    fn resets(&self) -> u64;

    /// Computes the digest of the state sampled for comparison. Returns `None` if there is no sample, or the state was
    /// replaced since.
    fn digest_sample(&self, comparing: &Offload) -> Option<SampleDigest>;

    /// Returns the digest of the state at `index`, or `None` if that state is not held.
    fn digest_at(&self, index: Index, comparing: &Offload) -> Option<Result<Digest, PayloadError>>;

    /// Returns the action at `index` as JSON, or `None` if it is not held.
    fn action_at(&self, index: Index, comparing: &Offload) -> Option<String>;

    /// Returns the lowest index whose state is still held.
    fn history_begins(&self) -> Index;

    /// Switches a replica that has applied nothing yet to the container version and code in `source`. Returns `false`
    /// if this program lacks that code.
    fn begin_as(&self, source: Source) -> bool;

    /// Loads the code of an upgrade in advance, so that calls need not wait for it. Slow.
    fn load(&self, upgrade: &Upgrade) -> Result<(), String>;

    /// Returns whether an upgrade to `code` may convert the present state, so that no rollback could follow. Slow.
    fn is_converted_by(&self, code: &[u8]) -> bool;

    /// Returns the rooms that sleep now.
    fn sleeping(&self) -> Arc<Sleeping>;

    /// Does the slow part of putting a large room ahead of time. Blocks, but holds no lock.
    fn prepare_put(&self, room: &LargeRoom);

    /// Counts the timers that were set at a later time than the present one. `clock_ms` is the agreed time. Blocks.
    fn count_wrong_timers(&self, clock_ms: u64) -> Result<usize, RoomError>;

    fn settled_files(&self) -> SettledFiles;

    /// Returns the names of the running code's views, each with its kind of room if there are kinds. Selects are left out.
    fn view_names(&self) -> Vec<(Option<String>, String)>;

    /// Returns the wall-clock time of an encoded batch.
    fn time_of_batch(&self, bytes: &[u8]) -> Option<u64>;

    /// Forgets the calls in memory from before `before_ms`. It takes two calls to forget the actions for subscribers.
    fn forget_recent(&self, before_ms: u64);

    /// Removes the history on disk from before `before_ms`. Blocks.
    fn forget_history(&self, before_ms: u64) -> Result<(), ForgetHistoryError>;

    /// Finishes writing the history on disk, if there is one. Blocks.
    fn close_history(&self);

    /// Returns an immutable copy of the state and its metadata, which can be serialized without holding a lock.
    fn freeze(&self) -> Box<dyn Frozen>;
}

/// The digest of a state sampled for comparison with other replicas.
pub(crate) struct SampleDigest {
    pub(crate) place: Checkpoint,
    /// How often the replica's state had been replaced as a whole when the sample was taken.
    pub(crate) resets: u64,
    pub(crate) digest: Result<Digest, PayloadError>,
    pub(crate) took: Duration,
}

/// An immutable, type-erased copy of a `Store`: the state and its replicated metadata.
pub(crate) trait Frozen: Send {
    fn generation(&self) -> u64;
    fn index(&self) -> Index;
    fn place(&self) -> HistoryPoint;
    fn purged_before(&self) -> u64;
    /// Leaves out the remembered outcomes of calls, which may quote data that has left the state.
    fn erase_outcomes(&mut self);
    fn digest(&self) -> Result<Digest, Halt>;
    /// Serializes the store with all sleeping rooms.
    fn save(&self) -> Result<Stream, PayloadError>;
    /// Leaves out the sleeping rooms that cannot be read, and describes them if there are any. Blocks.
    fn salvage(&mut self) -> Result<Option<String>, RoomError>;
    /// Serializes the store as it was before the first action. Returns `None` unless the cluster replicates its code
    /// and was never upgraded.
    fn save_beginning(&self) -> Option<Result<Vec<u8>, PayloadError>>;
}

impl<C: Container> Frozen for Store<C> {
    fn salvage(&mut self) -> Result<Option<String>, RoomError> {
        let Some((rest, lost)) = self.sleeping().salvaged()? else { return Ok(None) };
        self.set_sleeping(rest);
        Ok(lost)
    }

    fn generation(&self) -> u64 {
        Store::generation(self)
    }

    fn index(&self) -> Index {
        Store::index(self)
    }

    fn place(&self) -> HistoryPoint {
        place_of(self)
    }

    fn purged_before(&self) -> u64 {
        Store::purged_before(self)
    }

    fn erase_outcomes(&mut self) {
        Store::erase_outcomes(self);
    }

    fn digest(&self) -> Result<Digest, Halt> {
        Store::digest(self)
    }

    fn save(&self) -> Result<Stream, PayloadError> {
        self.save_whole()
    }

    fn save_beginning(&self) -> Option<Result<Vec<u8>, PayloadError>> {
        let is_first = self.carried().is_some() && self.editions().len() == 1;
        is_first.then(|| Store::new(self.container().clone()).save())
    }
}
