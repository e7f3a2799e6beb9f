//! The reasons why an upload fails, why a cluster must not upload, and why an operator's order fails.
//!
//! The texts end up in the status warning, each change of which is logged. They therefore name a step, but no object.

use std::sync::Arc;
use std::{fmt, io};

use conflux_core::PayloadError;
use tokio::task::JoinError;

use crate::archive::keep::{BucketError, KeepError};
use crate::node::read::ReadError;

/// A piece of blocking work for the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UploadStep {
    ListBases,
    ListParts,
    ListBatches,
    ListSeries,
    CheckForCopy,
    RecordCopy,
    BeginSeries,
    UploadBatches,
    SaveState,
    ReadRooms,
    UploadPart,
    CompleteBase,
    DeleteParts,
    Prune,
    ReadBack,
}

impl fmt::Display for UploadStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UploadStep::ListBases => "looking for bases",
            UploadStep::ListParts => "looking for the parts of the last base",
            UploadStep::ListBatches => "looking for the last calls",
            UploadStep::ListSeries => "looking for earlier clusters",
            UploadStep::CheckForCopy => "checking whether another cluster writes there",
            UploadStep::RecordCopy => "writing the record",
            UploadStep::BeginSeries => "preparing the location",
            UploadStep::UploadBatches => "sending calls",
            UploadStep::SaveState => "saving the state",
            UploadStep::ReadRooms => "reading the sleeping rooms",
            UploadStep::UploadPart => "sending a part of a base",
            UploadStep::CompleteBase => "completing a base",
            UploadStep::DeleteParts => "deleting an incomplete base",
            UploadStep::Prune => "deleting old objects",
            UploadStep::ReadBack => "checking the objects",
        })
    }
}

/// A failure that a later attempt may not have. The status and an order may both hold it, so it can be cloned.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum UploadError {
    /// A request to the bucket has failed.
    #[error("{step}: {source}")]
    Bucket { step: UploadStep, source: BucketError },
    /// The thread of a step has panicked, or the runtime is shutting down.
    #[error("{step}: {source}")]
    Interrupted { step: UploadStep, source: Arc<JoinError> },
    /// This node cannot confirm that it has applied everything that is committed.
    #[error("waiting for the committed calls: {0}")]
    CatchUp(#[source] ReadError),
    /// The batch at which a base would start was not committed in this term.
    #[error("the leader cannot commit")]
    NotCommitted,
    /// The state cannot be serialized.
    #[error("the state cannot be saved: {0}")]
    SaveState(#[source] PayloadError),
    /// The cold store cannot be read.
    #[error("the sleeping rooms cannot be read: {0}")]
    ReadRooms(#[source] Arc<io::Error>),
    /// The bucket has accepted a base, but does not list all of its objects.
    #[error("it does not return all of the base that was just uploaded")]
    IncompleteBase,
}

impl UploadError {
    pub(super) fn interrupted(step: UploadStep, source: JoinError) -> UploadError {
        UploadError::Interrupted { step, source: Arc::new(source) }
    }
}

/// The reason why this cluster must not write to the bucket. `other` is the id of the cluster that wrote the last base.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum WriteRefusal {
    /// The bucket has batches that this cluster has never committed.
    #[error(
        "it has later calls than this cluster, whose data directory must be an old copy. Restore from the backup, or \
         continue without those calls by `conflux recover`"
    )]
    BucketIsAhead,
    /// No operator has confirmed that this restored cluster replaces its original.
    #[error(
        "this cluster was restored or recovered, and may be a copy. If it replaces the original, start all its nodes with \
         `--release-effects {generation}`"
    )]
    NotReleased { generation: u64 },
    /// A cluster that wrote there before this one has taken the location back.
    #[error(
        "the cluster {other:x} has replaced this one there. That cluster wrote there first, so this one seems to be its \
         copy. Give this one a location of its own"
    )]
    TakenBack { other: u64 },
    /// A later cluster has taken the location from this one.
    #[error(
        "the cluster {other:x} has replaced this one there. If that cluster is a copy, run `conflux base --take-over` \
         here. Otherwise stop this cluster, or use another location"
    )]
    TakenOver { other: u64 },
    /// This cluster was not restored, so it succeeds no other.
    #[error("it has the backup of the cluster {other:x}. Give each cluster a location of its own")]
    OtherCluster { other: u64 },
    /// This cluster cannot open the last base.
    #[error("it may belong to another application: {0}. Give each cluster a location of its own")]
    OtherApplication(#[source] Box<KeepError>),
    /// The backup grew while this cluster watched it.
    #[error(
        "the cluster {other:x} was still writing there when this one began. If this cluster is a copy, give it a location of \
         its own. If it replaces that cluster, stop that one, and run `conflux base --take-over` here"
    )]
    StillWriting { other: u64 },
}

impl WriteRefusal {
    /// Returns whether listing the bucket again is pointless until an operator acts.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, WriteRefusal::BucketIsAhead | WriteRefusal::NotReleased { .. })
    }
}

/// The reason why an operator gets no new base.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum OrderError {
    /// The queue of orders is full.
    #[error("{waiting} requests for a base are already waiting")]
    TooMany { waiting: usize },
    /// A step has failed.
    #[error(transparent)]
    Failed(UploadError),
    /// This cluster must not write to the bucket.
    #[error(transparent)]
    Refused(WriteRefusal),
    /// The base was uploaded, but an object is missing or damaged.
    #[error("the new base cannot be read back: {0}")]
    Damaged(#[source] Box<KeepError>),
}
