//! Handles Raft messages from other nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
#[cfg(feature = "bugs")]
use conflux_core::bugs::{self, Bug};
use conflux_core::codec::{CodecError, Reader, Writer};
use futures_util::FutureExt;
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use super::engine::{Engine, NotLeading};
use super::rpc::{Addressed, Candidacy, Message, RpcRefusal};
use super::types::{AppendRequest, AppendResponse, TransferRequest, VoteRequest};
use crate::base::responder_pool::{Responder, responding};
use crate::channel::Name;
use crate::member::Member;
use crate::wire::{Arrival, Kind, kind};

/// The size limit for an append that carries only a commit index. Its only variable-length parts are node names.
const NEWS_BYTES_MAX: usize = 1024;

impl Engine {
    /// Returns whether the engine handles messages of this kind.
    pub(crate) fn answers(kind: Kind) -> bool {
        matches!(
            kind,
            kind::APPEND
                | kind::VOTE
                | kind::PRE_VOTE
                | kind::SNAPSHOT
                | kind::TRANSFER
                | kind::READ_INDEX
                | kind::COLD_INDEX
        )
    }

    /// Returns the handler for the engine's messages. Each of its futures must be polled as soon as it is created, so
    /// that messages reach the engine in order.
    pub(crate) fn responder(self: &Arc<Self>) -> Box<dyn Responder<Arrival>> {
        let engine = self.clone();
        // Enqueue immediately, even if the task's cooperative budget is spent. Otherwise messages after a long burst
        // could be reordered, and the engine mistakes a reordered append for a follower that lost its log.
        responding(move |arrival| unconstrained(engine.clone().serve(arrival)))
    }

    async fn serve(self: Arc<Self>, arrival: Arrival) {
        let Arrival { from, head, body, reply } = arrival;
        let cluster = self.peers.cluster.load(Ordering::Relaxed);
        // Nothing reaches the engine before this node belongs to a cluster, nor from another one.
        let is_foreign = cluster == 0 || head.cluster != cluster;
        match reply {
            Some(reply) if is_foreign => reply.refuse("this node belongs to another cluster, or to none yet"),
            None if is_foreign => {}
            _ if !self.restart_gate.is_open() => {
                self.restart_gate.turn_away(&from, head);
                if let Some(reply) = reply {
                    reply.refuse("this node has restarted, and is still checking whether its data are complete");
                }
            }
            Some(reply) => match self.answer(head.kind, &from, &body).await {
                Ok(body) => reply.send(body),
                Err(RpcRefusal(reason)) => reply.refuse(&reason),
            },
            // One poll enqueues the commit update. Appends with entries wait for the disk and arrive as requests.
            None if head.kind == kind::APPEND && body.len() <= NEWS_BYTES_MAX => {
                let _ = self.answer(head.kind, &from, &body).now_or_never();
            }
            None => {}
        }
    }

    /// Treats a chunk of a large message as a sign of life from its sender, since on a slow link nothing else may
    /// arrive for a long time. Returns whether to acknowledge the chunk, so that a sending leader does not time out
    /// either.
    pub(crate) fn on_chunk(&self, from: &Name, kind: Kind) -> bool {
        self.pace().record_contact(from);
        let is_leading = |leader: &Member| leader.name == *from;
        if !matches!(kind, kind::APPEND | kind::SNAPSHOT)
            || !self.raft.server_metrics().borrow().current_leader.as_ref().is_some_and(is_leading)
        {
            return false;
        }
        self.pace().elections().on_leader_chunk(Instant::now())
    }

    pub(crate) fn is_receiving(&self, member: &Name) {
        self.pace().is_receiving(member);
    }

    async fn answer(self: &Arc<Self>, kind: Kind, from: &str, body: &Bytes) -> Result<Bytes, RpcRefusal> {
        match kind {
            kind::APPEND => self.append(body).await,
            // Boxed, so that the future of every append is not as large as that of a snapshot.
            _ => Box::pin(self.answer_rare(kind, from, body)).await,
        }
    }

    async fn append(&self, body: &Bytes) -> Result<Bytes, RpcRefusal> {
        let request: AppendRequest = self.addressed(body)?;
        let has_entries = !request.entries.is_empty();
        if has_entries {
            self.check_log_space(request.leader_commit)?;
        }
        let earlier_appends = self.unflushed.earlier_appends();
        let _flushing = has_entries.then(|| self.unflushed.receive());
        #[cfg(feature = "bugs")]
        self.truncate_behind(&request).await?;
        let response = AppendResponse::from(self.raft.append_entries(request).await?);
        #[cfg(feature = "bugs")]
        self.run_ahead()?;
        if !matches!(response, AppendResponse::HigherVote(_)) {
            self.leader_contact.store(true, Ordering::Relaxed);
            self.pace().elections().on_leader_contact(Instant::now());
        }
        if !has_entries && matches!(response, AppendResponse::Success) {
            earlier_appends.await;
        }
        Ok(response.encode())
    }

    async fn answer_rare(self: &Arc<Self>, kind: Kind, from: &str, body: &Bytes) -> Result<Bytes, RpcRefusal> {
        Ok(match kind {
            kind::VOTE => {
                let request = self.vote_request(body)?;
                #[cfg(feature = "bugs")]
                let request = self.up_to_date(request);
                self.restart_gate.may_vote(&request, true)?;
                let response = self.raft.vote(request).await?;
                if response.vote_granted {
                    self.pace().elections().vote(Instant::now());
                }
                response.encode()
            }
            kind::PRE_VOTE => {
                let request = self.vote_request(body)?;
                #[cfg(feature = "bugs")]
                let request = self.up_to_date(request);
                let candidate = request.vote.leader_id.voted_for.clone();
                let has_longer_log = request.last_log_id > self.log.last();
                let may_vote = self.restart_gate.may_vote(&request, false).is_ok();
                let mut response = self.raft.pre_vote(request).await?;
                response.vote_granted = response.vote_granted
                    && may_vote
                    && self.pace().elections().promise(&self.me, &candidate, has_longer_log, Instant::now());
                response.encode()
            }
            kind::TRANSFER => {
                let request: TransferRequest = self.addressed(body)?;
                self.raft.handle_transfer_leader(request).await??;
                ().encode()
            }
            kind::SNAPSHOT => self.receive(from, self.addressed(body)?).await?.encode(),
            kind::COLD_INDEX => {
                self.addressed::<()>(body)?;
                self.cold_index()?.encode()
            }
            kind::READ_INDEX => {
                let index = self.read_index().await.map_err(|NotLeading(why)| RpcRefusal(why))?;
                let mut bytes = Vec::with_capacity(8);
                bytes.put_u64(index);
                bytes.into()
            }
            other => return Err(RpcRefusal(format!("{other:?} is not a message kind of the engine"))),
        })
    }

    fn vote_request(&self, body: &Bytes) -> Result<VoteRequest, RpcRefusal> {
        let candidacy: Candidacy = self.addressed(body)?;
        Ok(candidacy.into_request(&self.raft.server_metrics().borrow().vote))
    }

    /// Decodes a message and checks that it is addressed to this node's incarnation, an id that changes when the node
    /// loses its data. Such a node must not respond on behalf of its former self.
    fn addressed<M: Message>(&self, body: &Bytes) -> Result<M, RpcRefusal> {
        let Addressed { to, message } = Addressed::decode(body)?;
        if to != self.me.incarnation {
            return Err(RpcRefusal(format!("incarnation {to} is gone, this is {}", self.me)));
        }
        Ok(message)
    }
}

/// Deliberate bugs that can be switched on to test whether the simulator detects them.
#[cfg(feature = "bugs")]
impl Engine {
    /// Injected bug: when entries that the log already has are resent, deletes all later entries.
    async fn truncate_behind(&self, request: &AppendRequest) -> Result<(), RpcRefusal> {
        use openraft::storage::RaftLogStorage;
        if let Some(last) = request.entries.last().map(|entry| entry.log_id)
            && bugs::is(Bug::StaleAppendTruncates)
            && self.log.holds(last)
            && self.log.last() > Some(last)
        {
            self.log.clone().truncate_after(Some(last)).await?;
        }
        Ok(())
    }

    /// Injected bug: applies appended entries before they are committed.
    fn run_ahead(&self) -> Result<(), RpcRefusal> {
        if bugs::is(Bug::ApplyBeforeCommit) {
            let mut position = self.position.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            position.run_ahead(&*self.replica, &self.log)?;
        }
        Ok(())
    }

    /// Injected bug: treats every candidate's log as at least as up to date as this node's.
    fn up_to_date(&self, mut request: VoteRequest) -> VoteRequest {
        if bugs::is(Bug::NoUpToDateCheck) {
            request.last_log_id = request.last_log_id.max(self.log.last());
        }
        request
    }
}

/// Decodes the response to [`kind::READ_INDEX`].
pub(crate) fn decode_read_index(body: &[u8]) -> Result<u64, CodecError> {
    Reader::new(body).u64("a read index")
}
