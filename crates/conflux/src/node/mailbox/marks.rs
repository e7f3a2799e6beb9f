//! *Marks*: batches without calls, which other tasks ask the leader to propose. They record the time, a switch to newer
//! formats, a purge, a hold, the rooms of an import, or scripts to which a restart must no longer upgrade the cluster.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::Digest;
use conflux_core::holds::{HoldChange, ImportPiece};
use smol_str::SmolStr;
use tokio::sync::{Notify, oneshot};

use crate::message::PutRooms;

/// The time of a batch that does not follow the last one's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MarkTime {
    /// The agreed time, when the batch is made.
    Agreed,
    /// This many milliseconds since 1970.
    At(u64),
}

/// The contents of a batch without calls, apart from the time.
#[derive(Clone, Default)]
pub(crate) struct Mark {
    /// The format level to which the batch raises the cluster, or 0. All members must support it.
    pub(crate) level: u8,
    /// Whether all sleeping rooms now fit the code of the last upgrade.
    pub(crate) ends_sweep: bool,
    /// The hold that the batch begins or ends.
    pub(crate) hold: Option<HoldChange>,
    pub(crate) piece: Option<ImportPiece>,
    /// The rooms that the batch puts. Such a batch carries nothing else.
    pub(crate) put: Option<Arc<PutRooms>>,
    /// The time of the batch, even if that is before the last stamp.
    pub(crate) time: Option<MarkTime>,
    /// Whether the batch makes all nodes forget the earlier ones.
    pub(crate) purges: bool,
    /// A time before which all nodes are to forget, if the batch does not make them forget everything.
    pub(crate) purge: Option<u64>,
    /// The digests of scripts that must no longer trigger an automatic upgrade when nodes restart with them.
    pub(crate) settled: Vec<Digest>,
    /// For an upgrade, the tables in which its trial has found no changed row.
    pub(crate) kept_tables: Vec<SmolStr>,
}

pub(crate) struct WantedMark {
    /// The Raft term in which the batch was requested. The request is dropped in any other term.
    pub(crate) term: u64,
    pub(crate) mark: Mark,
    /// Notified when the batch is applied.
    pub(crate) done: Option<oneshot::Sender<()>>,
}

pub(crate) struct Marks {
    wanted: Mutex<Vec<WantedMark>>,
    wake: Arc<Notify>,
}

impl Marks {
    pub(crate) fn new(wake: Arc<Notify>) -> Marks {
        Marks { wanted: Mutex::default(), wake }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<WantedMark>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, mark: WantedMark) {
        let mut wanted = self.lock();
        wanted.retain(|it| it.done.as_ref().is_some_and(|done| !done.is_closed()));
        wanted.push(mark);
        self.wake.notify_one();
    }

    /// Takes the next request for a batch without calls, skipping those of other terms and those whose requester gave
    /// up.
    pub(crate) fn take(&self, term: u64) -> Option<WantedMark> {
        let mut wanted = self.lock();
        std::iter::from_fn(|| wanted.pop())
            .find(|it| it.term == term && !it.done.as_ref().is_some_and(oneshot::Sender::is_closed))
    }
}
