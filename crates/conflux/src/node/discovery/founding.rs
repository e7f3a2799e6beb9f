//! Founding a cluster from nodes that start together, and joining an existing one.
//!
//! The founder with the lowest name proposes a set of founders, and each of them durably accepts (*pledges* itself to)
//! one proposal. Only the proposer can release a node, by reporting that the proposal is gone. The proposer founds the
//! cluster only when it has all pledges, so no node ever founds two clusters. A node that hears of an existing cluster
//! asks its leader to join, and founds nothing.
//!
//! Every founder writes the founding to its own log before it takes part. If only one node had the record, it could be
//! lost with that node, and the others would belong to a dead cluster forever.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::NodeName;
use conflux_core::codec::CodecError;
use tokio::time::{Instant, timeout};

use crate::identity::Identity;
use crate::member::Member;
use crate::message::{Hello, Join, Message, Propose, Source, Standing, Welcome};
use crate::node::discovery::Discovery;
use crate::node::discovery::peers::{FREE_MAX, Founders};
use crate::node::upgrade::request::Offer;
use crate::stop::Stop;
use crate::wire::{Arrival, Head, RequestError, kind};

/// Another node runs a different container than this one.
#[derive(Debug, thiserror::Error)]
#[error("refused: {peer} runs {theirs} of the container, {me} runs {mine}; start both with the same source")]
pub(crate) struct SourceMismatch {
    peer: NodeName,
    theirs: Source,
    me: NodeName,
    mine: Source,
}

/// The reason why this node does not join a cluster that runs different code.
#[derive(Debug, thiserror::Error)]
enum ApplicationError {
    /// The request for the leader's code has failed.
    #[error(transparent)]
    Request(RequestError),
    /// The leader's answer cannot be decoded.
    #[error(transparent)]
    Decode(CodecError),
    /// The leader has not answered in time.
    #[error("{leader} runs different code from this node, and does not report which")]
    NoAnswer { leader: NodeName },
    /// This node cannot obtain the leader's code.
    #[error(
        "refused: {leader} runs {theirs} of the container, {me} was started with {mine}, and the cluster's data do not \
         contain its script; start both with the same source"
    )]
    NoScript { leader: NodeName, theirs: Source, me: NodeName, mine: Source },
    /// The leader runs another application.
    #[error(
        "refused: {leader} runs {theirs} of the container, {me} was started with {mine}, and they have no call in \
         common; start both with the same source"
    )]
    Unrelated { leader: NodeName, theirs: Source, me: NodeName, mine: Source },
}

impl Discovery {
    fn hello(&self) -> Bytes {
        let hello = Hello {
            incarnation: self.node.me().incarnation,
            source: self.node.source(),
            cluster: self.node.cluster(),
            leads: self.node.engine.leading().is_some(),
        };
        hello.encode()
    }

    /// Returns a status warning if this node was started as a learner, and its name has been given a seat.
    pub(crate) fn unwanted_vote(&self) -> Option<String> {
        let me = self.node.me();
        (self.meeting.founders == Founders::Others && self.node.engine.view().voters.contains(me)).then(|| {
            format!(
                "this node was started as a learner, but has a vote: `conflux member demote {}` removes it",
                me.name
            )
        })
    }

    /// Takes one step towards founding or joining a cluster. Then waits for `pause`, or until a message shows that the
    /// cluster was founded.
    pub(crate) async fn seek_cluster(&self, pause: Duration) {
        // Founders would count a learner that announces itself. It hears the leader's hellos.
        if self.meeting.founders == Founders::Others && self.meeting.lock().formed.is_none() {
            self.meeting.note(Some("waiting for a cluster to join as a learner".into()));
        } else {
            self.node.broadcast(kind::HELLO, self.hello());
        }
        self.check_other_edition().await;
        self.try_found().await;
        self.try_join().await;
        tokio::select! {
            biased;
            () = self.meeting.wake.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }

    /// On the leader, announces the cluster with a `Hello` broadcast. On another node, asks to join again if no leader
    /// replicates to it. Called periodically.
    pub(crate) async fn keep_contact(&self, cluster: u64) {
        self.show_shape_of(self.node.source());
        if self.node.engine.leading().is_some() {
            self.node.broadcast(kind::HELLO, self.hello());
        } else {
            self.rejoin(cluster).await;
        }
    }

    /// Makes this node's future frames carry the type hash of the container version in `source`. Peers use that hash to
    /// detect incompatible programs.
    fn show_shape_of(&self, source: Source) {
        self.node.wire.set_group(self.shapes.of_version(source.version).mark);
    }

    /// Asks to join again if no leader replicates to this node. The first request may have been lost with a leader, or
    /// another node of the same name may have replaced this one while it was away, which its own log does not show. A
    /// leader that has this node as a member sends it Raft messages; any other leader only broadcasts hellos.
    async fn rejoin(&self, cluster: u64) {
        if self.node.engine.take_leader_contact() {
            return;
        }
        let leader = {
            let discovered = self.meeting.lock();
            discovered.leader.clone().filter(|_| discovered.formed == Some(cluster))
        };
        if let Some(leader) = leader {
            self.ask_to_join(cluster, &leader).await;
        }
    }

    /// Takes one step towards founding a cluster: proposes one, collects the other founders' acceptance, or asks the
    /// proposer what became of the proposal that this node accepted.
    async fn try_found(&self) {
        let me = self.node.me().clone();
        let patience = self.node.options.timing.election_timeout_max * 2;
        let welcomed = self.meeting.lock().welcomed;
        if let Some(propose) = welcomed.and_then(|cluster| self.promised(cluster)) {
            return self.found(propose).await;
        }
        if self.meeting.lock().formed.is_some() {
            // A cluster exists, so do not found another. Drop this node's own proposal; a pledge to another node still
            // binds.
            self.save(|identity| {
                let mine = identity.pledge.as_ref().is_some_and(|pledge| pledge.founders.first() == Some(&me));
                if mine && identity.cluster == 0 {
                    identity.pledge = None;
                }
            });
        }
        match self.node.identity().pledge {
            None => {
                let chosen = {
                    let founders = &self.meeting.founders;
                    let mut discovered = self.meeting.lock();
                    let now = Instant::now();
                    discovered.free.retain(|_, (_, last)| now - *last < patience);
                    let listened = now - *discovered.listening_since.get_or_insert(now);
                    // A sole founder must first listen for an existing cluster. Its members may have to reconnect,
                    // which they do within this time because they are missing a node.
                    if discovered.formed.is_some() || (founders.count() == 1 && listened < patience) {
                        return;
                    }
                    let free = discovered.free.iter();
                    let free =
                        free.map(|(name, (incarnation, _))| Member { name: name.clone(), incarnation: *incarnation });
                    let known: BTreeSet<Member> = free.chain([me.clone()]).collect();
                    let here = known.len();
                    let of = founders.count();
                    if here < of {
                        self.meeting.note(Some(format!("waiting for {of} nodes to found a cluster, {here} present")));
                    }
                    let chosen = founders.choose(&known).filter(|set| set.first() == Some(&me));
                    chosen.map(|founders| Propose {
                        founders,
                        nonce: discovered.random.next_u64(),
                        source: self.node.program.source,
                    })
                };
                if let Some(why) = chosen.as_ref().and_then(|_| self.node.founding_obstacle.get()) {
                    self.meeting.note(Some(why));
                } else if let Some(propose) = chosen {
                    self.meeting.lock().pledges = BTreeSet::from([me]);
                    let proposed = self.save(|identity| {
                        let free = identity.cluster == 0 && identity.pledge.is_none();
                        if free {
                            identity.pledge = Some(propose);
                        }
                        free
                    });
                    if proposed == Some(true) {
                        self.collect_pledges().await;
                    }
                }
            }
            Some(pledge) if pledge.founders.first() == Some(&me) => self.collect_pledges().await,
            Some(pledge) => {
                let id = pledge.id();
                let proposer = &pledge.founders.first().expect("a founder set is not empty").name;
                let answer = self.node.request(proposer, kind::IS_ON, id.encode());
                let Ok(Ok(body)) = timeout(self.node.options.timing.election_timeout_max, answer).await else { return };
                match Standing::decode(&body) {
                    Ok(Standing::Gone) => {
                        self.save(|identity| {
                            let gone = identity.pledge.take_if(|pledge| pledge.id() == id);
                            identity.freed = gone.or(identity.freed.take());
                        });
                    }
                    Ok(Standing::Founded) => self.found(pledge).await,
                    Ok(Standing::Waiting) | Err(_) => {}
                }
            }
        }
    }

    /// Asks the other founders to accept this node's proposal, and founds the cluster once all have. Abandons the
    /// proposal if a founder is silent or refuses.
    async fn collect_pledges(&self) {
        let Some(propose) = self.node.identity().pledge else { return };
        let id = propose.id();
        let mut missing = &propose.founders - &self.meeting.lock().pledges;
        missing.remove(self.node.me());
        let asked = missing.into_iter().map(|founder| {
            let answer = self.node.request(&founder.name, kind::PROPOSE, propose.encode());
            (founder, timeout(self.node.options.timing.election_timeout_max, answer))
        });
        // Send all requests before awaiting the first answer.
        let asked: Vec<_> = asked.collect();
        let mut all = true;
        for (founder, answer) in asked {
            match answer.await {
                Ok(Ok(body)) if u64::decode(&body) == Ok(id) => {
                    self.meeting.lock().pledges.insert(founder);
                }
                // The founder refused or is silent. It may be pledged elsewhere, or gone.
                answer => {
                    if let Ok(Err(error)) = answer {
                        self.meeting
                            .note(Some(format!("{} did not accept the founding proposal: {error}", founder.name)));
                    }
                    all = false;
                }
            }
        }
        // Meanwhile, this node may have heard of a cluster or accepted a lower node's proposal.
        let mine = self.node.identity().pledge.is_some_and(|pledge| pledge.id() == id);
        if self.meeting.lock().formed.is_some() || !mine {
            return;
        }
        if !all {
            self.save(|identity| {
                identity.pledge.take_if(|pledge| pledge.id() == id);
            });
            return;
        }
        self.found(propose).await;
    }

    /// Makes this node a founder of the proposed cluster.
    async fn found(&self, propose: Propose) {
        let id = propose.id();
        // Persist this first, so that `finish_founding` can resume after a crash. Once the proposer has announced the
        // cluster, the proposal cannot be abandoned.
        let bound = self.save(|identity| {
            let bound = identity.cluster == id || (identity.cluster == 0 && identity.promised(id).is_some());
            if bound {
                identity.cluster = id;
                identity.source = Some(propose.source);
                identity.is_carried = self.is_carried(propose.source);
                identity.pledge = Some(propose.clone());
            }
            bound
        });
        if bound != Some(true) {
            // This node accepted a lower node's proposal in the meantime.
            return;
        }
        // The engine must log the founding before it votes, because it cannot accept it afterwards.
        if let Err(stop) = self.node.engine.found(&propose.founders).await {
            return self.node.halt(&stop);
        }
        self.belong(id, propose.source);
    }

    /// Writes the initial membership to the Raft log, if a shutdown or crash interrupted the founding of the cluster.
    /// Must run before any message is received.
    pub(crate) async fn finish_founding(&self) -> Result<(), Stop> {
        let Identity { pledge, cluster, .. } = self.node.identity();
        if let Some(propose) = pledge.filter(|pledge| pledge.id() == cluster) {
            self.node.engine.found(&propose.founders).await?;
            self.node.keeper.change(|identity| identity.pledge = None)?;
        }
        Ok(())
    }

    /// Checks a discovered cluster that runs different code than this node was started with. Selects it for joining if
    /// it runs the same application.
    async fn check_other_edition(&self) {
        let Some((cluster, leader, source)) = self.meeting.lock().other_edition.take() else { return };
        match self.is_same_application(cluster, &leader).await {
            Ok(()) => {
                let mut discovered = self.meeting.lock();
                discovered.formed = Some(cluster);
                discovered.leader = Some(leader);
                discovered.leader_source = Some(source);
            }
            Err(refusal) => self.meeting.refuse(&leader, refusal.to_string()),
        }
    }

    /// Checks whether this node may join a cluster that runs different code, which the node would then run too. Code
    /// with no method in common counts as a different application.
    async fn is_same_application(&self, cluster: u64, leader: &NodeName) -> Result<(), ApplicationError> {
        let head = Head { kind: kind::EDITION, group: 0, cluster };
        let answer = self.node.wire.request(leader, head, Bytes::new());
        let patience = self.node.options.timing.election_timeout_max;
        let theirs = match timeout(patience, answer).await {
            Ok(Ok(body)) => Offer::decode(&body).map_err(ApplicationError::Decode)?,
            Ok(Err(error)) => return Err(ApplicationError::Request(error)),
            Err(_) => return Err(ApplicationError::NoAnswer { leader: leader.clone() }),
        };
        let mine = &self.node.program;
        if mine.methods.iter().any(|method| theirs.methods.contains(method)) {
            return Ok(());
        }
        let leader = leader.clone();
        let me = self.node.me().name.clone();
        if theirs.methods.is_empty() {
            return Err(ApplicationError::NoScript { leader, theirs: theirs.source, me, mine: mine.source });
        }
        Err(ApplicationError::Unrelated { leader, theirs: theirs.source, me, mine: mine.source })
    }

    async fn try_join(&self) {
        let formed = {
            let discovered = self.meeting.lock();
            discovered.formed.zip(discovered.leader.clone())
        };
        if let (Some((cluster, leader)), None) = (formed, self.node.identity().pledge) {
            self.ask_to_join(cluster, &leader).await;
        }
    }

    async fn ask_to_join(&self, cluster: u64, leader: &NodeName) {
        let source = self.meeting.lock().leader_source.unwrap_or_else(|| self.node.source());
        self.show_shape_of(source);
        let join = Join { incarnation: self.node.me().incarnation, source };
        let head = Head { kind: kind::JOIN, group: 0, cluster };
        let answer = self.node.wire.request(leader, head, join.encode());
        match timeout(self.node.options.timing.election_timeout_max, answer).await {
            Ok(Ok(body)) if Welcome::decode(&body) == Ok(Welcome::In(cluster)) => self.belong(cluster, source),
            Ok(Ok(body)) if Welcome::decode(&body) == Ok(Welcome::Removed) => self.node.halt(&Stop::Removed),
            Ok(Err(error)) => {
                // For an existing member, a refusal is not worth a notice: the peer may have just lost leadership.
                if self.node.cluster() == 0 {
                    self.meeting.set_obstacle(format!("{leader} did not admit this node: {error}"));
                }
                self.meeting.lock().leader = None;
            }
            // There is no answer or no leader. Wait for a leader's hello.
            _ => self.meeting.lock().leader = None,
        }
    }

    /// Returns whether a cluster that runs `source` replicates its script along with the state. A cluster that knows
    /// the script by an earlier release's digest does not.
    fn is_carried(&self, source: Source) -> bool {
        self.node.program.replicates_code
            && (source.code == self.node.program.code || !self.node.program.codes.contains(&source.code))
    }

    /// Switches a replica that has applied nothing yet from the code that it was started with to the cluster's code, in
    /// case the node becomes leader. If the program lacks that code, the replica waits for another member's state.
    pub(crate) fn begin_as(&self, source: Source) {
        self.node.engine.diverge(|| !self.node.replica.begin_as(source));
        self.show_shape_of(self.node.published.running().source);
    }

    /// Records that this node now belongs to `cluster`.
    fn belong(&self, cluster: u64, source: Source) {
        if self.node.cluster() == 0 {
            let saved = self.save(|identity| {
                identity.cluster = cluster;
                identity.source = Some(source);
                identity.is_carried = self.is_carried(source);
                identity.pledge = None;
                identity.freed = None;
            });
            if saved.is_none() {
                return;
            }
            self.begin_as(source);
            self.node.cluster.store(cluster, Ordering::Relaxed);
        }
        self.meeting.note(None);
    }

    /// Notes a message from `cluster`. If this node agreed to found that cluster, the message shows that it was
    /// founded, and this node can complete its part.
    pub(crate) fn welcome(&self, cluster: u64) {
        if cluster != 0 && self.node.cluster() == 0 && self.promised(cluster).is_some() {
            self.meeting.lock().welcomed = Some(cluster);
            self.meeting.wake.notify_one();
        }
    }

    /// Returns the proposal to found `cluster`, if it is the last one that this node accepted.
    fn promised(&self, cluster: u64) -> Option<Propose> {
        self.node.identity().promised(cluster).cloned()
    }

    /// Handles the messages for founding and joining.
    pub(crate) fn meet(&self, arrival: Arrival) {
        match arrival.head.kind {
            kind::HELLO => self.on_arrival(&arrival),
            kind::PROPOSE => self.consider(arrival),
            kind::IS_ON => {
                let standing = u64::decode(&arrival.body).map(|id| self.standing(id));
                if let (Ok(standing), Some(reply)) = (standing, arrival.reply) {
                    reply.send(standing.encode());
                }
            }
            kind::JOIN => self.handle_join(arrival),
            _ => {}
        }
    }

    fn on_arrival(&self, arrival: &Arrival) {
        let Ok(hello) = Hello::decode(&arrival.body) else { return };
        // Members reach an upgrade at different times, and a new node announces the later of its two versions.
        let has_version = self.node.program.is_earlier.as_ref().is_some_and(|is_earlier| {
            hello.source == self.node.program.source || (hello.cluster != 0 && is_earlier(hello.source))
        });
        if let Err(refusal) = self.same_source(&arrival.from, hello.source)
            && !has_version
        {
            let mut discovered = self.meeting.lock();
            if !self.node.program.replicates_code
                || (self.node.cluster() == 0 && !(hello.cluster != 0 && discovered.may_be(hello.cluster)))
            {
                drop(discovered);
                return self.meeting.refuse(&arrival.from, refusal.to_string());
            }
            // A node may join with different files. The joining node checks whether the application is the same.
            if self.node.cluster() == 0 {
                if hello.leads {
                    discovered.other_edition = Some((hello.cluster, arrival.from.clone(), hello.source));
                }
                return;
            }
        }
        self.shapes.meet(&arrival.from);
        let mine = self.node.cluster();
        let is_of_another =
            hello.cluster != 0 && hello.cluster != mine && (mine != 0 || !self.meeting.lock().may_be(hello.cluster));
        if !is_of_another {
            self.meeting.accept(&arrival.from);
            self.health.quorum.meet(&arrival.from, hello.incarnation);
        }
        if hello.cluster == 0 {
            if mine != 0 {
                // Answer even as a follower: the sender must learn that a cluster exists.
                self.node.post(&arrival.from, kind::HELLO, self.hello());
            } else {
                let mut discovered = self.meeting.lock();
                if discovered.free.len() < FREE_MAX || discovered.free.contains_key(&arrival.from) {
                    discovered.free.insert(arrival.from.clone(), (hello.incarnation, Instant::now()));
                }
            }
        } else if !is_of_another {
            let mut discovered = self.meeting.lock();
            discovered.free.remove(&arrival.from);
            discovered.formed = Some(hello.cluster);
            if hello.leads {
                discovered.leader = Some(arrival.from.clone());
                discovered.leader_source = Some(hello.source);
            }
        } else if mine == 0 {
            self.meeting.refuse(
                &arrival.from,
                format!(
                    "{} belongs to cluster {:x}, others to another one; two clusters cannot share a channel",
                    arrival.from, hello.cluster
                ),
            );
        } else {
            if hello.leads {
                self.meeting.lock().elsewhere = Some((arrival.from.clone(), Instant::now()));
            }
            self.meeting.refuse(&arrival.from, format!(
                "refused {}: it belongs to cluster {:x}, this node to {mine:x}; two clusters cannot share a channel. \
                 If one of them was created by `recover` or `restore`, start the nodes of the other with empty data \
                 directories: they will then join",
                arrival.from, hello.cluster
            ));
        }
    }

    fn consider(&self, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let propose = match Propose::decode(&arrival.body) {
            Ok(propose) => propose,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        let id = propose.id();
        let count = self.meeting.founders.count();
        let refusal = if self.meeting.lock().formed.is_some() {
            Some("it knows of an existing cluster".to_owned())
        } else if self.meeting.founders == Founders::Others {
            Some("it is a learner".to_owned())
        } else if propose.founders.first().is_none_or(|first| first.name != arrival.from) {
            Some("only the founder with the lowest name may propose".to_owned())
        } else if let Err(refusal) = self.same_source(&arrival.from, propose.source) {
            Some(refusal.to_string())
        } else if !propose.founders.contains(self.node.me()) {
            Some(format!("it is {}, which is not among the founders", self.node.me()))
        } else if let Founders::Named(names) = &self.meeting.founders
            && !propose.founders.iter().map(|founder| &founder.name).eq(names)
        {
            let listed: Vec<&str> = names.iter().map(|name| &**name).collect();
            Some(format!("it is configured to found a cluster with exactly {}", listed.join(", ")))
        } else if propose.founders.len() != count {
            Some(format!("the proposal has {} founders, but it is configured for {count}", propose.founders.len()))
        } else {
            // A node abandons its own proposal for a lower node's, unless it is already founded. A founding is
            // persisted first, so it shows here.
            let saved = self.save(|identity| {
                let other = identity.pledge.as_ref().filter(|pledge| pledge.id() != id);
                if identity.cluster != 0 {
                    Some("it already belongs to a cluster".to_owned())
                } else if other.is_some_and(|pledge| pledge.founders.first() != Some(self.node.me())) {
                    Some("it has already accepted another proposal".to_owned())
                } else {
                    identity.pledge = Some(propose);
                    None
                }
            });
            saved.unwrap_or_else(|| Some("its disk has failed".to_owned()))
        };
        match refusal {
            Some(refusal) => reply.refuse(&refusal),
            None => reply.send(id.encode()),
        }
    }

    /// Fails if the node `from` runs a different container than this node; `got` is the version and code digest that
    /// it sent. If the two worked together, the first batch would stop one of them.
    pub(crate) fn same_source(&self, from: &NodeName, got: Source) -> Result<(), SourceMismatch> {
        let is = self.node.source();
        // An earlier release knows the same code by another digest.
        let is_known = |code| self.node.program.codes.contains(code);
        if got.version == is.version && (got.code == is.code || is_known(&got.code) && is_known(&is.code)) {
            return Ok(());
        }
        Err(SourceMismatch { peer: from.clone(), theirs: got, me: self.node.me().name.clone(), mine: is })
    }

    fn standing(&self, id: u64) -> Standing {
        if self.node.cluster() == id {
            Standing::Founded
        } else if self.node.identity().pledge.is_some_and(|pledge| pledge.id() == id) {
            Standing::Waiting
        } else {
            Standing::Gone
        }
    }

    fn handle_join(&self, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let cluster = self.node.cluster();
        if arrival.head.cluster != cluster {
            return reply.refuse("that is not this node's cluster");
        }
        let join = match Join::decode(&arrival.body) {
            Ok(join) => join,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        self.health.quorum.meet(&arrival.from, join.incarnation);
        if self.node.engine.leading().is_none() {
            return reply.refuse("this node is not the leader");
        }
        if let Err(refusal) = self.same_source(&arrival.from, join.source) {
            return reply.refuse(&refusal.to_string());
        }
        match self.membership.admit(Member { name: arrival.from, incarnation: join.incarnation }) {
            Ok(true) => reply.send(Welcome::In(cluster).encode()),
            Ok(false) => reply.send(Welcome::Removed.encode()),
            Err(refusal) => reply.refuse(&refusal.to_string()),
        }
    }

    /// Reads and updates the identity atomically, because message handlers and the founding task both use it. Returns
    /// `None` if the change cannot be persisted. The node then stops, and the caller must not act on the change.
    fn save<R>(&self, change: impl FnOnce(&mut Identity) -> R) -> Option<R> {
        self.node.keeper.change(change).map_err(|error| self.node.halt(&error.into())).ok()
    }
}
