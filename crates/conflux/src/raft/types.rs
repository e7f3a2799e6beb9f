//! The type configuration for openraft. No code outside the `raft` module names openraft's types.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use openraft::impls::{Vote, leader_id_std};
use openraft::raft::AppendError;

use super::runtime::NodeRuntime;
use crate::disk::{Finished, SnapshotBytes};
use crate::member::Member;

/// A batch in the log. It holds the encoded bytes and, on the node that created it, the decoded batch, so that a leader
/// never decodes its own batches.
#[derive(Clone)]
pub(crate) struct Proposal {
    pub(crate) bytes: Bytes,
    decoded: Option<Arc<Mutex<Option<DecodedBatch>>>>,
}

type DecodedBatch = Arc<dyn Any + Send + Sync>;

impl Proposal {
    pub(crate) fn received(bytes: Bytes) -> Proposal {
        Proposal { bytes, decoded: None }
    }

    pub(crate) fn with_decoded(bytes: Bytes, batch: DecodedBatch) -> Proposal {
        Proposal { bytes, decoded: Some(Arc::new(Mutex::new(Some(batch)))) }
    }

    /// Returns the decoded batch, or `None` if another node created the batch or `take_decoded` has removed it.
    pub(crate) fn decoded(&self) -> Option<DecodedBatch> {
        self.decoded.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Removes and returns the decoded batch, to free memory: it is several times larger than the encoded bytes, which
    /// stay in the log for a long time.
    pub(crate) fn take_decoded(&self) -> Option<DecodedBatch> {
        self.decoded.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.bytes.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a batch of {} bytes", self.bytes.len())
    }
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryResult {
    /// The batch was applied, or the entry was not a batch.
    Applied,
    /// Every node skips the batch, because it was built on a batch other than the last one applied.
    Skipped,
}

/// The `RaftTypeConfig` of this crate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

impl openraft::RaftTypeConfig for Types {
    type D = Proposal;
    type R = EntryResult;
    type NodeId = Member;
    type Node = openraft::EmptyNode;
    type Term = u64;
    // There is at most one leader per term, so the term alone fences a write.
    type LeaderId = LeaderId;
    type Vote = EngineVote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<Member, openraft::EmptyNode>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = NodeRuntime;
    type Responder<T>
        = openraft::impls::ProgressResponder<Self, T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type LeaderId = leader_id_std::LeaderId<u64, Member>;
pub(crate) type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type EngineVote = Vote<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<Member, openraft::EmptyNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;
pub(super) type Snapshot = openraft::storage::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

pub(super) type AppendRequest = openraft::raft::AppendEntriesRequest<Types>;
pub(super) type AppendResult = openraft::raft::AppendResult<Types>;
pub(super) type VoteRequest = openraft::raft::VoteRequest<Types>;
pub(super) type VoteResponse = openraft::raft::VoteResponse<Types>;
pub(super) type SnapshotResponse = openraft::raft::SnapshotResponse<Types>;
pub(super) type TransferRequest = openraft::raft::TransferLeaderRequest<Types>;

/// A member's response to an append, as every release sends it. Unlike an [`AppendResult`], it does not repeat the log ids
/// of the request.
#[derive(Debug)]
pub(super) enum AppendResponse {
    /// The member has all entries of the request.
    Success,
    /// The member lacks the entry that precedes them.
    Conflict,
    HigherVote(EngineVote),
}

impl From<AppendResult> for AppendResponse {
    fn from(result: AppendResult) -> Self {
        match result {
            Ok(_) => AppendResponse::Success,
            Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
        }
    }
}

/// Returns the size of an entry's batch in bytes, or 0 for other entries.
pub(super) fn bytes_of(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(proposal) => proposal.bytes.len(),
        _ => 0,
    }
}

/// A snapshot's content, in memory or on disk.
#[derive(Clone, Debug)]
pub(super) struct SnapshotData {
    pub(super) bytes: Arc<dyn SnapshotBytes>,
    /// Set if the snapshot was written to this node's disk while being received. It becomes the disk's current snapshot
    /// only after `Finished::keep`.
    pub(super) finished: Option<Arc<dyn Finished>>,
}
