//! Decodes votes and voter sets from a node's disk data and messages.

use std::collections::BTreeSet;

use bytes::Bytes;
use conflux_core::{Incarnation, NodeName};

use super::log;
use super::rpc::{Addressed, Candidacy, Message};
use super::types::{EngineVote, Membership, Payload, SnapshotMeta, VoteResponse};
use crate::disk::LogEntry;
use crate::member::Member;

/// Identifies a cluster member by node name and incarnation, an id that changes when the node loses its data.
pub type MemberId = (NodeName, Incarnation);

/// A vote as stored on a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The term of the vote.
    pub term: u64,
    /// The member that received the vote.
    pub candidate: MemberId,
    /// Whether the voter knows the candidate to be the term's leader.
    pub leads: bool,
}

/// Decodes the content of [`Change::Vote`](crate::disk::Change::Vote). Returns `None` if it is not a vote.
#[must_use]
pub fn vote(bytes: &Bytes) -> Option<Vote> {
    EngineVote::decode(bytes).ok().map(vote_in_short)
}

fn vote_in_short(vote: EngineVote) -> Vote {
    let Member { name, incarnation } = vote.leader_id.voted_for;
    Vote { term: vote.leader_id.term, candidate: (name, incarnation), leads: vote.committed }
}

/// Decodes a vote request and returns the candidate's vote for itself.
pub(crate) fn vote_asked_for(body: &Bytes) -> Option<Vote> {
    let asked: Addressed<Candidacy> = Addressed::decode(body).ok()?;
    Some(vote_in_short(asked.message.vote))
}

/// Decodes a vote response and returns the vote, if it was granted.
pub(crate) fn vote_given(body: &Bytes) -> Option<Vote> {
    let answer = VoteResponse::decode(body).ok()?;
    answer.vote_granted.then(|| vote_in_short(answer.vote))
}

/// Returns the voters that a membership entry defines, or `None` for any other entry. The result has one group, or the
/// old and the new group during a membership change. A quorum needs a majority of each group.
#[must_use]
pub fn voters(entry: &LogEntry) -> Option<Vec<BTreeSet<MemberId>>> {
    match log::from_disk(entry.clone()).ok()?.payload {
        Payload::Membership(membership) => Some(groups(&membership)),
        _ => None,
    }
}

/// Like `voters`, but returns the voters as of a snapshot's last entry, given the snapshot's metadata.
#[must_use]
pub fn snapshot_voters(meta: &Bytes) -> Option<Vec<BTreeSet<MemberId>>> {
    Some(groups(SnapshotMeta::decode(meta).ok()?.last_membership.membership()))
}

fn groups(membership: &Membership) -> Vec<BTreeSet<MemberId>> {
    let id = |member: &Member| (member.name.clone(), member.incarnation);
    membership.get_joint_config().iter().map(|group| group.iter().map(id).collect()).collect()
}
