//! The binary encoding of Raft messages. It is custom because openraft's serde formats change between its releases.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::{Incarnation, Index};
use openraft::EmptyNode;

use super::types::{
    AppendRequest, AppendResponse, CommittedLeaderId, EngineVote, Entry, LeaderId, LogId, Membership, Payload,
    Proposal, SnapshotMeta, SnapshotResponse, StoredMembership, TransferRequest, VoteRequest, VoteResponse, bytes_of,
};
use crate::member::Member;

pub(super) trait Message: Sized {
    fn write(&self, bytes: &mut Vec<u8>);
    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError>;

    fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(128);
        self.write(&mut bytes);
        bytes.into()
    }

    fn decode(body: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(body);
        let message = Self::read(&mut reader, body)?;
        reader.end()?;
        Ok(message)
    }
}

/// The reason why a request was refused.
#[derive(Clone)]
pub(super) struct RpcRefusal(pub(super) String);

impl<E: std::error::Error> From<E> for RpcRefusal {
    fn from(error: E) -> Self {
        RpcRefusal(error.to_string())
    }
}

/// A message with its recipient's incarnation: an id that changes when a node loses its data, so that the node can
/// refuse messages meant for its former self.
pub(super) struct Addressed<M> {
    pub(super) to: Incarnation,
    pub(super) message: M,
}

impl<M: Message> Message for Addressed<M> {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.to.0);
        self.message.write(bytes);
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let to = Incarnation(reader.u64("an incarnation")?);
        Ok(Addressed { to, message: M::read(reader, body)? })
    }
}

impl<M: Message> Message for Option<M> {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.is_some()));
        if let Some(message) = self {
            message.write(bytes);
        }
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        Ok(if reader.flag("an optional value")? { Some(M::read(reader, body)?) } else { None })
    }
}

impl Message for Member {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_bytes(self.name.as_bytes());
        bytes.put_u64(self.incarnation.0);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, CodecError> {
        let name = reader.node_name()?;
        Ok(Member { name, incarnation: Incarnation(reader.u64("an incarnation")?) })
    }
}

impl Message for LogId {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.leader_id.term);
        bytes.put_u64(self.index);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, CodecError> {
        let leader_id = CommittedLeaderId { term: reader.u64("a log id")? };
        Ok(LogId { leader_id, index: reader.u64("a log id")? })
    }
}

impl Message for EngineVote {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.leader_id.term);
        self.leader_id.voted_for.write(bytes);
        bytes.put_u8(u8::from(self.committed));
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let term = reader.u64("a vote")?;
        let leader_id = LeaderId { term, voted_for: Member::read(reader, body)? };
        Ok(EngineVote { leader_id, committed: reader.flag("a vote")? })
    }
}

impl Message for Membership {
    fn write(&self, bytes: &mut Vec<u8>) {
        let nodes: Vec<_> = self.nodes().map(|(member, _)| member).collect();
        bytes.put_varint(nodes.len() as u64);
        for member in nodes {
            member.write(bytes);
        }
        bytes.put_varint(self.get_joint_config().len() as u64);
        for config in self.get_joint_config() {
            bytes.put_varint(config.len() as u64);
            for member in config {
                member.write(bytes);
            }
        }
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let mut nodes = BTreeMap::new();
        for _ in 0..reader.count("the nodes of a membership", 10)? {
            nodes.insert(Member::read(reader, body)?, EmptyNode {});
        }
        let mut configs = Vec::new();
        for _ in 0..reader.count("the configs of a membership", 1)? {
            let count = reader.count("the voters of a membership", 10)?;
            let config = (0..count).map(|_| Member::read(reader, body)).collect::<Result<BTreeSet<_>, _>>()?;
            configs.push(config);
        }
        Membership::new(configs, nodes).map_err(|error| CodecError::invalid("a membership", error))
    }
}

/// The entry types, as encoded in messages and on disk.
pub(super) const BLANK: u8 = 0;
pub(super) const BATCH: u8 = 1;
pub(super) const MEMBERSHIP: u8 = 2;

impl Message for Entry {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.log_id.write(bytes);
        match &self.payload {
            Payload::Blank => bytes.put_u8(BLANK),
            Payload::Normal(proposal) => {
                bytes.put_u8(BATCH);
                bytes.put_bytes(&proposal.bytes);
            }
            Payload::Membership(membership) => {
                bytes.put_u8(MEMBERSHIP);
                membership.write(bytes);
            }
        }
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let log_id = LogId::read(reader, body)?;
        let payload = match reader.u8("the kind of an entry")? {
            BLANK => Payload::Blank,
            // Share the received buffer instead of copying the batch.
            BATCH => Payload::Normal(Proposal::received(body.slice_ref(reader.bytes("a batch")?))),
            MEMBERSHIP => Payload::Membership(Membership::read(reader, body)?),
            other => return Err(CodecError::invalid("the kind of an entry", other)),
        };
        Ok(Entry { log_id, payload })
    }
}

impl Message for AppendRequest {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.reserve(self.entries.iter().map(|entry| bytes_of(entry) + 64).sum());
        self.vote.write(bytes);
        self.prev_log_id.write(bytes);
        self.leader_commit.write(bytes);
        bytes.put_varint(self.entries.len() as u64);
        for entry in &self.entries {
            entry.write(bytes);
        }
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let vote = EngineVote::read(reader, body)?;
        let prev_log_id = Option::read(reader, body)?;
        let leader_commit = Option::read(reader, body)?;
        let count = reader.count("the entries of an append", 17)?;
        let entries = (0..count).map(|_| Entry::read(reader, body)).collect::<Result<Vec<_>, _>>()?;
        check_consecutive(prev_log_id, &entries)?;
        Ok(AppendRequest { vote, prev_log_id, entries, leader_commit })
    }
}

/// Checks that each entry directly follows its predecessor. openraft assumes that, and would store a log with a gap.
fn check_consecutive(mut previous: Option<LogId>, entries: &[Entry]) -> Result<(), CodecError> {
    for Entry { log_id, .. } in entries {
        let next_index = previous.map_or(Some(0), |previous| previous.index.checked_add(1));
        if Some(log_id.index) != next_index || Some(*log_id) < previous {
            let previous = previous.map_or_else(|| "the start of the log".to_owned(), |id| id.to_string());
            return Err(CodecError::invalid(
                "the entries of an append",
                format!("{log_id} does not follow {previous}"),
            ));
        }
        previous = Some(*log_id);
    }
    Ok(())
}

impl Message for AppendResponse {
    fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            AppendResponse::Success => bytes.put_u8(0),
            AppendResponse::Conflict => bytes.put_u8(2),
            AppendResponse::HigherVote(vote) => {
                bytes.put_u8(3);
                vote.write(bytes);
            }
        }
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        Ok(match reader.u8("an answer to an append")? {
            0 => AppendResponse::Success,
            // 1 was reserved for a partial success, which no release has sent.
            2 => AppendResponse::Conflict,
            3 => AppendResponse::HigherVote(EngineVote::read(reader, body)?),
            other => return Err(CodecError::invalid("an answer to an append", other)),
        })
    }
}

/// A request for a vote or a pre-vote, as every release sends it.
pub(super) struct Candidacy {
    pub(super) vote: EngineVote,
    last_log_id: Option<LogId>,
    /// Whether a leader has asked the candidate to take over.
    is_transfer: bool,
}

impl From<VoteRequest> for Candidacy {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest) -> Self {
        Candidacy { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// Returns the request for a voter whose own vote is `current`.
    ///
    /// A transfer overrides the voter's lease only if the voter follows the leader that has asked for it. The message need
    /// not name that leader: it led the term before the candidate's, and a term has only one leader.
    pub(super) fn into_request(self, current: &EngineVote) -> VoteRequest {
        let is_next_term = current.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let is_authorized = self.is_transfer && current.committed && is_next_term;
        let leadership_transfer_from = is_authorized.then(|| current.clone());
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

impl Message for Candidacy {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.vote.write(bytes);
        self.last_log_id.write(bytes);
        bytes.put_u8(u8::from(self.is_transfer));
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let vote = EngineVote::read(reader, body)?;
        let last_log_id = Option::read(reader, body)?;
        Ok(Candidacy { vote, last_log_id, is_transfer: reader.flag("a vote request")? })
    }
}

impl Message for VoteResponse {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.vote.write(bytes);
        self.last_log_id.write(bytes);
        bytes.put_u8(u8::from(self.vote_granted));
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let vote = EngineVote::read(reader, body)?;
        let last = Option::<LogId>::read(reader, body)?;
        Ok(VoteResponse::new(vote, last, reader.flag("an answer to a vote request")?))
    }
}

impl Message for TransferRequest {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.from_leader().write(bytes);
        self.to_node_id().write(bytes);
        self.last_log_id().copied().write(bytes);
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let from = EngineVote::read(reader, body)?;
        let to = Member::read(reader, body)?;
        Ok(TransferRequest::new(from, to, Option::read(reader, body)?))
    }
}

/// An empty acknowledgement.
impl Message for () {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut Reader<'_>, _: &Bytes) -> Result<Self, CodecError> {
        Ok(())
    }
}

impl Message for Index {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.0);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, CodecError> {
        reader.u64("an index").map(Index)
    }
}

impl Message for SnapshotMeta {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.last_log_id.write(bytes);
        self.last_membership.log_id().write(bytes);
        self.last_membership.membership().write(bytes);
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let last_log_id = Option::read(reader, body)?;
        let membership_log_id = Option::read(reader, body)?;
        let last_membership = StoredMembership::new(membership_log_id, Membership::read(reader, body)?);
        Ok(SnapshotMeta { last_log_id, last_membership })
    }
}

/// A piece of a snapshot. Pieces are sent in order, and one at offset 0 restarts the transfer.
pub(super) struct Piece {
    pub(super) vote: EngineVote,
    pub(super) meta: SnapshotMeta,
    pub(super) offset: u64,
    pub(super) total: u64,
    pub(super) bytes: Bytes,
}

impl Message for Piece {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.vote.write(bytes);
        self.meta.write(bytes);
        bytes.put_u64(self.offset);
        bytes.put_u64(self.total);
        bytes.put_bytes(&self.bytes);
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let vote = EngineVote::read(reader, body)?;
        let meta = SnapshotMeta::read(reader, body)?;
        let offset = reader.u64("a piece's offset")?;
        let total = reader.u64("a snapshot's length")?;
        Ok(Piece { vote, meta, offset, total, bytes: body.slice_ref(reader.bytes("a piece")?) })
    }
}

impl Message for SnapshotResponse {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.vote.write(bytes);
    }

    fn read(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        Ok(SnapshotResponse::new(EngineVote::read(reader, body)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn appends_round_trip_and_truncation_fails() {
        let id = |index| LogId { leader_id: CommittedLeaderId { term: 3 }, index };
        let members = BTreeSet::from([1, 2].map(Member::from));
        let nodes: BTreeMap<_, _> = members.iter().cloned().map(|member| (member, EmptyNode {})).collect();
        let membership = Membership::new(vec![members], nodes).expect("all voters are nodes");
        let request = AppendRequest {
            vote: EngineVote { leader_id: LeaderId { term: 3, voted_for: 1.into() }, committed: true },
            prev_log_id: Some(id(4)),
            leader_commit: None,
            entries: vec![
                Entry { log_id: id(5), payload: Payload::Blank },
                Entry { log_id: id(6), payload: Payload::Normal(Proposal::received(Bytes::from_static(b"batch"))) },
                Entry { log_id: id(7), payload: Payload::Membership(membership) },
            ],
        };
        let bytes = request.encode();
        let back = AppendRequest::decode(&bytes).expect("it was just written");
        assert_eq!(format!("{back:?}"), format!("{request:?}"));
        for length in 0..bytes.len() {
            assert!(AppendRequest::decode(&bytes.slice(..length)).is_err(), "cut at {length}");
        }
    }

    #[test]
    fn an_append_with_a_gap_is_refused() {
        let id = |(term, index)| LogId { leader_id: CommittedLeaderId { term }, index };
        let is_accepted = |previous: Option<(u64, u64)>, entries: &[(u64, u64)]| {
            let request = AppendRequest {
                vote: leader(3),
                prev_log_id: previous.map(id),
                leader_commit: None,
                entries: entries.iter().map(|at| Entry { log_id: id(*at), payload: Payload::Blank }).collect(),
            };
            AppendRequest::decode(&request.encode()).is_ok()
        };
        assert!(is_accepted(None, &[(0, 0), (1, 1)]));
        assert!(is_accepted(Some((2, 4)), &[(2, 5), (3, 6)]));
        assert!(!is_accepted(None, &[(1, 1)]));
        assert!(!is_accepted(Some((2, 4)), &[(2, 6)]));
        assert!(!is_accepted(Some((2, 4)), &[(2, 5), (2, 7)]));
        assert!(!is_accepted(Some((2, 4)), &[(2, 5), (2, 5)]));
        assert!(!is_accepted(Some((2, 4)), &[(1, 5)]));
        assert!(!is_accepted(Some((2, u64::MAX)), &[(2, 0)]));
    }

    fn leader(term: u64) -> EngineVote {
        EngineVote { leader_id: LeaderId { term, voted_for: 1.into() }, committed: true }
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_its_own_leader() {
        let authority_at = |voter: EngineVote, is_transfer: bool| {
            let vote = EngineVote { leader_id: LeaderId { term: 4, voted_for: 2.into() }, committed: false };
            let sent = Candidacy { vote, last_log_id: None, is_transfer };
            let received = Candidacy::decode(&sent.encode()).expect("it was just written");
            received.into_request(&voter).leadership_transfer_from
        };
        assert_eq!(authority_at(leader(3), true), Some(leader(3)));
        assert_eq!(authority_at(leader(3), false), None);
        assert_eq!(authority_at(leader(2), true), None);
        assert_eq!(authority_at(leader(4), true), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = Addressed::<AppendRequest>::decode(&bytes);
            let _ = Addressed::<Candidacy>::decode(&bytes);
            let _ = Addressed::<Piece>::decode(&bytes);
            let _ = TransferRequest::decode(&bytes);
        }
    }
}
