//! A replica as the rest of its node sees it, which is compiled once and not for each container.

use std::time::Duration;

use conflux_core::level::SettledFiles;
use conflux_core::{Container, Digest, Halt, Index, PayloadError, Store, Upgrade};

use crate::base::offload::Offload;
use crate::message::{Place, Source};
use crate::raft::Ignored;

/// What a node asks of its replica, whatever the container.
pub(crate) trait AnyReplica: Send + Sync {
    /// How often the state was replaced by another one, not by what an action led to.
    fn resets(&self) -> u64;

    /// The digest of the state that is to be compared next; `None` where there is none, or it was replaced since.
    fn digest_sample(&self, comparing: &Offload) -> Option<SampleDigest>;

    /// The digest of the state as it was at a place; `None` when that past is not held.
    fn digest_at(&self, index: Index, comparing: &Offload) -> Option<Result<Digest, PayloadError>>;

    /// The action that led to a place, as JSON; `None` when it is not held.
    fn action_at(&self, index: Index, comparing: &Offload) -> Option<String>;

    /// The first place whose state is still held.
    fn history_begins(&self) -> Index;

    /// Has a replica without any batch run the code of its cluster. `false` when the program lacks that code.
    fn begin_as(&self, source: Source) -> bool;

    /// Loads the code of an upgrade, so that calls need not wait for that. Takes long.
    fn load(&self, upgrade: &Upgrade) -> Result<(), String>;

    /// Tries an upgrade on a copy. Gives the kinds of recent actions that would have no effect. Takes long.
    ///
    /// Fails if the state would lack fields.
    fn rehearse(&self, upgrade: &Upgrade) -> Result<Ignored, String>;

    fn settled_files(&self) -> SettledFiles;

    /// Everything applied, as it is now.
    fn freeze(&self) -> Box<dyn Frozen>;
}

/// The digest of a state that is compared with those of others.
pub(crate) struct SampleDigest {
    pub(crate) place: Place,
    /// How often the state had been replaced by another one before.
    pub(crate) resets: u64,
    pub(crate) digest: Result<Digest, PayloadError>,
    pub(crate) took: Duration,
}

/// A store that nothing changes any more.
pub(crate) trait Frozen: Send {
    fn generation(&self) -> u64;
    fn index(&self) -> Index;
    fn digest(&self) -> Result<Digest, Halt>;
    fn save(&self) -> Result<Vec<u8>, PayloadError>;
    /// The store that the history began with, where it carries the code of that one.
    fn save_beginning(&self) -> Option<Result<Vec<u8>, PayloadError>>;
}

impl<C: Container> Frozen for Store<C> {
    fn generation(&self) -> u64 {
        Store::generation(self)
    }

    fn index(&self) -> Index {
        Store::index(self)
    }

    fn digest(&self) -> Result<Digest, Halt> {
        Store::digest(self)
    }

    fn save(&self) -> Result<Vec<u8>, PayloadError> {
        Store::save(self)
    }

    fn save_beginning(&self) -> Option<Result<Vec<u8>, PayloadError>> {
        let is_first = self.carried().is_some() && self.editions().len() == 1;
        is_first.then(|| Store::new(self.container().clone()).save())
    }
}
