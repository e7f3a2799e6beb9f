//! Implements openraft's network traits on top of `Wire`.

use std::convert::Infallible;
use std::future::{Future, ready};
use std::io::Read;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::Index;
use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::Stream as ByteStream;
use futures_core::Stream;
use futures_util::future::{BoxFuture, join};
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use openraft::EmptyNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendError, TransferLeaderResponse};
use tokio::time::{Instant, timeout_at};

use super::commit_updates::CommitUpdates;
use super::flow::{Flow, Transfers, Window};
use super::machine::off_task;
use super::pace::ElectionPace;
use super::rpc::{Addressed, Candidacy, Message, Piece};
use super::runtime::lengthened;
use super::seen::AcknowledgedData;
use super::snapshot_rows::SnapshotRows;
use super::types::{
    AppendRequest, AppendResponse, AppendResult, EngineVote, LeaderId, LogId, Snapshot, SnapshotData, SnapshotResponse,
    TransferRequest, Types, VoteRequest, VoteResponse, bytes_of,
};
use crate::disk::{Journal, SnapshotBytes, streams};
use crate::member::Member;
use crate::wire::{Head, Kind, Wire, kind};

const APPENDS_IN_FLIGHT: usize = 16;

/// The bounds of the snapshot bytes in one message.
const PIECE_BYTES_MIN: usize = 256 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;

/// Pieces grow while they are answered within this time. A slow link keeps small ones, which do not hold up other messages.
const QUICK_PIECE: Duration = Duration::from_millis(25);

/// The pause between polls of a follower that is installing a snapshot. The follower also delays each response.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// A timeout that in effect never expires. Used for large messages, which `ElectionPace::lost` times out instead.
const FOREVER: Duration = Duration::from_secs(24 * 60 * 60);

/// The id of this node's cluster, or 0 until it is known. Shared by all senders.
pub(crate) type ClusterId = Arc<AtomicU64>;

#[derive(Clone)]
pub(super) struct Peers {
    pub(super) wire: Wire,
    pub(super) cluster: ClusterId,
    /// This node's disk, which determines whether reading a snapshot for a follower may block.
    pub(super) journal: Arc<dyn Journal>,
    pub(super) commit_updates: Arc<CommitUpdates>,
    pub(super) pace: Arc<ElectionPace>,
    pub(super) flow: Arc<Flow>,
    pub(super) seen: Arc<AcknowledgedData>,
    pub(super) transfers: Arc<Transfers>,
}

impl Peers {
    pub(super) fn link(&self, target: &Member) -> MemberLink {
        MemberLink { peers: self.clone(), target: target.clone(), beats: None }
    }

    /// Sends followers the commit index updates that no regular append has carried, for as long as it is polled.
    /// Updates are not acknowledged; the next heartbeat makes up for a lost one.
    pub(super) async fn send_commit_updates(&self) -> Infallible {
        loop {
            for (target, request) in self.commit_updates.next().await {
                self.link(&target).send_one_way(request);
            }
        }
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = MemberLink;

    async fn new_client(&mut self, target: Member, _: &EmptyNode) -> MemberLink {
        self.link(&target)
    }

    async fn new_heartbeat_client(&mut self, target: Member, _: &EmptyNode) -> MemberLink {
        MemberLink { beats: Some(Mutex::default()), ..self.link(&target) }
    }
}

/// An RPC client for one member.
pub(super) struct MemberLink {
    pub(super) peers: Peers,
    pub(super) target: Member,
    /// The heartbeats that await a response. `None` unless openraft uses this client for heartbeats.
    beats: Option<Mutex<FuturesUnordered<Beat>>>,
}

type Beat = BoxFuture<'static, Result<AppendResult, RpcError>>;

pub(super) type RpcError = RPCError<Types>;

pub(super) fn unreachable(reason: impl ToString) -> RpcError {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

/// Interprets the response to an append whose entries follow `prev` and end with `last`.
fn result_of(response: AppendResponse, prev: Option<LogId>, last: Option<LogId>) -> Result<AppendResult, RpcError> {
    match (response, prev) {
        (AppendResponse::Success, _) => Ok(Ok(last)),
        (AppendResponse::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
        (AppendResponse::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
        (AppendResponse::Conflict, None) => Err(unreachable("the member reports a conflict before the first entry")),
    }
}

impl MemberLink {
    pub(super) fn head(&self, kind: Kind) -> Head {
        Head { kind, group: 0, cluster: self.peers.cluster.load(Ordering::Relaxed) }
    }

    fn addressed(&self, message: impl Message) -> Bytes {
        Addressed { to: self.target.incarnation, message }.encode()
    }

    /// Sends a request immediately. The returned future waits up to `patience` for the response.
    fn ask<A: Message, M: Message>(
        &self,
        kind: Kind,
        message: M,
        patience: Duration,
    ) -> impl Future<Output = Result<A, RpcError>> + Send + use<A, M> {
        // Appends and snapshots prevent elections, so a leader without a majority must not send them.
        let may_be_sent = !matches!(kind, kind::APPEND | kind::SNAPSHOT) || !self.peers.pace.is_alone();
        let asked = Instant::now();
        let pending = may_be_sent.then(|| {
            let pending = self.peers.wire.request(&self.target.name, self.head(kind), self.addressed(message));
            tokio::time::timeout(patience, pending)
        });
        let target = self.target.clone();
        let pace = self.peers.pace.clone();
        async move {
            let Some(pending) = pending else { return Err(unreachable("no majority answers this leader")) };
            match pending.await {
                Err(_) => Err(unreachable(format!("no answer from {target} to {}", kind::name(kind)))),
                Ok(Err(error)) => Err(unreachable(error)),
                Ok(Ok(body)) => {
                    pace.answered(&target, asked);
                    A::decode(&body).map_err(unreachable)
                }
            }
        }
    }

    /// Like `ask`, for messages that may be large. `least` is the base timeout, and `allowance` the extra time for the
    /// message's size. With an allowance, the wait is extended while the member is receiving data, and ends early if
    /// the member responds to a later message, as it does after an outage.
    fn ask_for_long<A: Message, M: Message>(
        &self,
        kind: Kind,
        message: M,
        least: Duration,
        allowance: Duration,
    ) -> impl Future<Output = Result<A, RpcError>> + Send + use<A, M> {
        let is_large = !allowance.is_zero();
        let answer = self.ask(kind, message, if is_large { FOREVER } else { least });
        let sent = is_large.then(|| (self.peers.pace.clone(), self.target.clone(), Instant::now()));
        async move {
            let Some((pace, target, sent)) = sent else { return answer.await };
            tokio::select! {
                biased;
                answer = answer => answer,
                why = pace.lost(&target, sent, least, least + allowance) => {
                    Err(unreachable(format!("{why} ({})", kind::name(kind))))
                }
            }
        }
    }

    /// Immediately sends an empty append to check that the member follows the leader with this vote.
    pub(super) fn beat(
        &self,
        vote: EngineVote,
    ) -> impl Future<Output = Result<AppendResponse, RpcError>> + Send + use<> {
        let nothing = AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        self.ask(kind::APPEND, nothing, self.peers.pace.timing.patience())
    }

    /// Probes whether the member is reachable without affecting it, by requesting a pre-vote that is never granted.
    pub(super) fn ask_whether_there(&self) -> impl Future<Output = ()> + Send + use<> {
        let no_leader = LeaderId { term: 0, voted_for: self.target.clone() };
        let nothing = VoteRequest::new(EngineVote { leader_id: no_leader, committed: false }, None);
        let patience = self.peers.pace.timing.patience();
        let answer = self.ask::<VoteResponse, _>(kind::PRE_VOTE, Candidacy::from(nothing), patience);
        // `ask` has already recorded any response.
        answer.map(drop)
    }

    /// Sends an append that needs no response.
    pub(super) fn send_one_way(&self, request: AppendRequest) {
        if !self.peers.pace.is_alone() {
            self.peers.wire.post(&self.target.name, self.head(kind::APPEND), self.addressed(request));
        }
    }

    /// Sends a heartbeat and waits for a response to any outstanding heartbeat, but not so long that the next one is
    /// delayed.
    ///
    /// openraft keeps only one heartbeat in flight. If the round trip exceeded the heartbeat interval, most would never
    /// be sent. A response to an earlier heartbeat therefore counts for this one, so the leader's lease starts when it
    /// gets the response, not when it sent the request. The lease only decides whether the leader accepts batches;
    /// reads confirm their own quorum.
    async fn beat_on(&mut self, request: AppendRequest) -> Result<AppendResult, RpcError> {
        let timing = self.peers.pace.timing;
        let prev = request.prev_log_id;
        let until = Instant::now() + timing.heartbeat.mul_f64(0.8);
        let pace = self.peers.pace.clone();
        let target = self.target.clone();
        let sent = Instant::now();
        let term = request.vote.leader_id.term;
        let answer = self.ask(kind::APPEND, request, timing.patience());
        let answer = self.unless_older(term, prev, answer);
        let answer = answer.map(move |answer| {
            let answer = answer?;
            pace.took(&target, sent.elapsed());
            result_of(answer, prev, prev)
        });
        let beats = self.beats.as_mut().expect("this connection is for heartbeats");
        let beats = beats.get_mut().unwrap_or_else(PoisonError::into_inner);
        beats.push(answer.boxed());
        loop {
            match timeout_at(until, beats.next()).await {
                Ok(Some(Ok(result))) => return Ok(result),
                // An earlier heartbeat failed. Another one may still succeed.
                Ok(Some(Err(_))) if !beats.is_empty() => {}
                Ok(Some(Err(error))) => return Err(error),
                Ok(None) | Err(_) => return Err(unreachable(format!("no answer from {} yet", self.target))),
            }
        }
    }

    /// Returns the index of the member's cold store, or 0 if that is missing or damaged.
    pub(super) async fn cold_index(&self) -> Result<Index, RpcError> {
        self.ask(kind::COLD_INDEX, (), self.peers.pace.timing.patience()).await
    }

    /// Returns what to send of a snapshot. Of the sleeping rooms, that is what the member's cold store lacks.
    async fn content(&self, bytes: Arc<dyn SnapshotBytes>) -> Result<ByteStream, RpcError> {
        let journal = self.peers.journal.clone();
        let whole = streams::stream(&bytes, 0);
        let rows = off_task(&self.peers.journal, move || SnapshotRows::of(&*journal, &bytes)).await;
        let Some(rows) = rows.map_err(unreachable)?.map_err(unreachable)? else { return Ok(whole) };
        let since = self.cold_index().await?;
        let name = self.target.name.clone();
        off_task(&self.peers.journal, move || rows.for_receiver(&name, since))
            .await
            .map_err(unreachable)?
            .map_err(unreachable)
    }

    /// Splits up to `bytes_max` bytes off the start of `content`.
    async fn read_piece(&self, content: ByteStream, bytes_max: usize) -> Result<(Bytes, ByteStream), RpcError> {
        let read = off_task(&self.peers.journal, move || {
            let ByteStream { length, mut reader } = content;
            let mut bytes = vec![0; length.min(bytes_max as u64) as usize];
            let length = length - bytes.len() as u64;
            reader.read_exact(&mut bytes).map(|()| (Bytes::from(bytes), ByteStream { length, reader }))
        });
        read.await.map_err(unreachable)?.map_err(unreachable)
    }

    /// Sends a snapshot in pieces, and waits until it is installed. The caller must have begun one of the [`Transfers`].
    pub(super) async fn send_snapshot(
        &self,
        vote: EngineVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError<Types>> {
        let mut cancel = std::pin::pin!(cancel);
        let Snapshot { meta, snapshot: SnapshotData { bytes: content, .. } } = snapshot;
        // A piece for a member that is down would delay the next one by its long timeout.
        if self.peers.pace.is_silent(&self.target) {
            self.beat(vote.clone()).await?;
        }
        let content = self.content(content).await?;
        let total = content.length;
        let mut offset = 0;
        let mut piece_bytes = PIECE_BYTES_MIN;
        let mut read = self.read_piece(content, piece_bytes).await;
        loop {
            let (bytes, rest) = read?;
            let begin = offset;
            let length = bytes.len();
            let end = begin + length as u64;
            let piece = Piece { vote: vote.clone(), meta: meta.clone(), offset, total, bytes };
            let least = option.hard_ttl();
            let allowance = self.peers.flow.allowance(&self.target, length);
            let sent = Instant::now();
            let answer = self.ask_for_long::<Option<SnapshotResponse>, _>(kind::SNAPSHOT, piece, least, allowance);
            let answer = answer.map(|answer| (answer, sent.elapsed()));
            // The next piece is read while this one is under way.
            let ((answer, took), next) = tokio::select! {
                biased;
                closed = &mut cancel => return Err(closed.into()),
                both = join(answer, self.read_piece(rest, piece_bytes)) => both,
            };
            read = next;
            if answer.is_err() && took >= least + allowance {
                self.peers.flow.failed(&self.target, length);
            }
            let answer = answer?;
            let wanted_bytes = if took < QUICK_PIECE { 2 * length } else { length / 2 };
            piece_bytes = wanted_bytes.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
            // The follower reports the outcome after the last piece, or earlier if it already knows it.
            if let Some(response) = answer {
                if response.vote == vote {
                    self.peers.seen.acknowledged(&self.target, vote.leader_id.term, meta.last_log_id);
                }
                return Ok(response);
            }
            if begin == total {
                // The follower has all pieces and is still installing. This request was an empty piece that polled it.
                tokio::time::sleep(ASK_AGAIN).await;
            }
            offset = end;
        }
    }

    async fn ask_for_vote(
        &self,
        kind: Kind,
        request: VoteRequest,
        option: &RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        let answer = self.ask::<VoteResponse, _>(kind, Candidacy::from(request), lengthened(option.hard_ttl()));
        let answer = answer.await;
        if !answer.as_ref().is_ok_and(|answer| answer.vote_granted) {
            self.peers.pace.refused();
        }
        answer
    }
}

impl RaftNetworkV2<Types> for MemberLink {
    type SnapshotData = SnapshotData;

    async fn append_entries(&mut self, rpc: AppendRequest, option: RPCOption) -> Result<AppendResult, RpcError> {
        let prev = rpc.prev_log_id;
        let last = rpc.last_log_id();
        let response = self.ask(kind::APPEND, rpc, lengthened(option.hard_ttl())).await?;
        result_of(response, prev, last)
    }

    /// Pipelines appends and yields the responses in order. The first response that is not a success ends the
    /// stream. Appends that carry only a new commit index go through [`CommitUpdates`].
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        if self.beats.is_some() {
            return Box::pin(async move {
                let Some(beat) = input.next().await else { return Ok(stream::empty().boxed()) };
                self.peers.commit_updates.piggyback(&self.target, &beat);
                let answer = self.beat_on(beat).await;
                Ok(stream::iter([answer]).boxed())
            });
        }
        let link = self.peers.link(&self.target);
        let news = self.peers.commit_updates.clone();
        let target = self.target.clone();
        let mut is_first = true;
        let input = input.filter_map(move |request| {
            // Always send the first request, because it probes the follower's log position.
            let is_asked = std::mem::take(&mut is_first) || !request.entries.is_empty();
            if is_asked {
                news.piggyback(&target, &request);
            } else {
                news.hold(&target, request.clone());
            }
            ready(is_asked.then_some(request))
        });
        let window = Window::new();
        let input = input.then(move |request| {
            let bytes = request.entries.iter().map(bytes_of).sum();
            window.clone().enter(bytes).map(move |place| (request, bytes, place))
        });
        let answers = input.map(move |(request, bytes, place)| {
            let prev = request.prev_log_id;
            let last = request.last_log_id();
            let flow = link.peers.flow.clone();
            let target = link.target.clone();
            let least = link.peers.pace.timing.election_timeout_max;
            let allowance = flow.allowance(&target, place.bytes);
            let begun = Instant::now();
            let seen = link.peers.seen.clone();
            let term = request.vote.leader_id.term;
            let answer = link.ask_for_long::<AppendResponse, _>(kind::APPEND, request, least, allowance);
            let answer = link.unless_older(term, prev, answer);
            answer.map(move |mut answer| {
                match &answer {
                    Ok(_) => flow.took(&target, bytes, begun.elapsed()),
                    Err(_) if begun.elapsed() >= least + allowance => flow.failed(&target, place.bytes),
                    Err(_) => {}
                }
                drop(place);
                if bugs::is(Bug::StaleAcknowledgement) && !matches!(answer, Ok(AppendResponse::HigherVote(_))) {
                    answer = Ok(AppendResponse::Success);
                }
                if let Ok(AppendResponse::Success) = answer {
                    seen.acknowledged(&target, term, last);
                }
                let result = answer.and_then(|answer| result_of(answer, prev, last));
                let ends = !matches!(result, Ok(Ok(_)));
                (result, ends)
            })
        });
        let answers = Box::pin(answers.buffered(APPENDS_IN_FLIGHT));
        let results = futures_util::stream::unfold(Some(answers), |answers| async move {
            let mut answers = answers?;
            let (result, ends) = answers.next().await?;
            Some((result, (!ends).then_some(answers)))
        });
        let results: BoxStream<'s, _> = Box::pin(results);
        ready(Ok(results)).boxed()
    }

    async fn vote(&mut self, rpc: VoteRequest, option: RPCOption) -> Result<VoteResponse, RpcError> {
        let term = rpc.vote.leader_id.term;
        let may_stand = self.peers.pace.elections().stand(term, Instant::now());
        if !may_stand {
            self.peers.pace.refused();
            return Err(unreachable(format!("this node restarted, and may have voted in term {term} before")));
        }
        let answer = self.ask_for_vote(kind::VOTE, rpc, &option).await?;
        if answer.vote_granted {
            self.peers.seen.acknowledged(&self.target, term, None);
        }
        Ok(answer)
    }

    async fn pre_vote(&mut self, rpc: VoteRequest, option: RPCOption) -> Result<VoteResponse, RpcError> {
        self.peers.pace.elections().ask(Instant::now());
        self.ask_for_vote(kind::PRE_VOTE, rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: EngineVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError<Types>> {
        let Some(_transfer) = self.peers.transfers.begin(&self.target) else {
            return Err(unreachable(format!("another snapshot is being sent to {}", self.target)).into());
        };
        self.send_snapshot(vote, snapshot, cancel, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferRequest,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let patience = lengthened(option.hard_ttl());
        self.ask::<(), _>(kind::TRANSFER, request, patience).await.map(Ok)
    }

    fn backoff(&self) -> Option<Backoff> {
        // Retry often, so that a returning peer is noticed within a heartbeat or two rather than a second. During a repair,
        // however, entries that the member refuses would take the bandwidth of its transfer.
        let transfers = self.peers.transfers.clone();
        let target = self.target.clone();
        let pause = move || Duration::from_millis(if transfers.is_running(&target) { 1000 } else { 50 });
        Some(Backoff::new(std::iter::repeat_with(pause)))
    }
}
