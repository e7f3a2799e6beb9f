//! The sequencer, the only proposer in a term. It collects calls from all nodes, runs their methods on a *fork* (a
//! working copy of the state, ahead of the commit), and proposes the results to Raft in batches.
//!
//! Its state is disposable, because each node keeps its own calls until the log has their outcomes. If a batch fails,
//! the sequencer discards the fork and asks all nodes to resend. This file starts and ends terms and forks, and
//! [`Serving`] does the work on each fork.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use conflux_core::{BatchId, Container};

use crate::calls::call_queue::{AnyCalls, CallQueue};
use crate::node::clocks::Clocks;
use crate::node::mailbox::marks::Mark;
use crate::node::propose::Proposer;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::serving::{AfterFork, Serving};
use crate::node::propose::term::Term;
use crate::node::scheduler::Receipt;
use crate::raft::Watcher;
use crate::replica::local::Local;
use crate::stop::Stop;
use crate::wire::kind;

pub(crate) struct Sequencer<C: Container> {
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) local: Arc<Local<C>>,
    pub(crate) calls: Arc<CallQueue<C>>,
}

/// The state that one fork passes on to the next.
struct Inherited<C: Container> {
    /// The term that this node leads. It is created with the term's first fork.
    term: Option<Term<C>>,
    /// Whether a failed call has left the last fork unusable.
    was_damaged: bool,
}

impl<C: Container> Sequencer<C> {
    /// The task that proposes batches while this node leads. Fails if the node must stop.
    pub(crate) async fn propose_batches(self) -> Result<(), Stop> {
        let engine = &self.proposer.node.engine;
        let mut watcher = engine.watch();
        let mut inherited = Inherited { term: None, was_damaged: false };
        loop {
            // Marking the view as seen first ensures that no later change is missed.
            let _ = watcher.view();
            let leading = engine.leading();
            if let Some(ended) = inherited.term.take_if(|term| Some(term.number) != leading || engine.is_diverged()) {
                // Freeing a backlog of effects takes long.
                self.proposer.planning.run_long(|| drop(ended)).pay(|(), _| Receipt::of_operator());
            }
            let after = match leading {
                None => self.await_leadership(&mut watcher).await,
                Some(_) if engine.is_diverged() => self.await_repair(&mut watcher).await,
                Some(term) => {
                    let after = self.lead(term, &mut watcher, &mut inherited).await;
                    // The calls that this fork has left unfinished go to the next fork, or to the next leader.
                    self.calls.rewind(None, None);
                    after?
                }
            };
            if after == AfterFork::Exit {
                return Ok(());
            }
        }
    }

    /// Clears the warnings that only a leader reports, and waits until this node's role may have changed.
    async fn await_leadership(&self, watcher: &mut Watcher) -> AfterFork {
        self.proposer.waking_notice.set(None);
        self.proposer.limit_notice.set(None);
        self.proposer.largest_room_bytes.store(0, Ordering::Relaxed);
        self.proposer.is_wake_failing.store(false, Ordering::Relaxed);
        self.proposer.is_presence_failing.store(false, Ordering::Relaxed);
        AfterFork::of_change(watcher.changed().await)
    }

    /// Waits until this node has a replacement for its diverged state, or has passed on its leadership. No call may be
    /// decided meanwhile.
    async fn await_repair(&self, watcher: &mut Watcher) -> AfterFork {
        let mut diverged = self.proposer.node.engine.watch_diverged();
        tokio::select! {
            biased;
            _ = diverged.find(|diverged| (!diverged).then_some(())) => AfterFork::Retry,
            changed = watcher.changed() => AfterFork::of_change(changed),
        }
    }

    /// Decides calls on one fork, until that fork must be discarded.
    async fn lead(&self, number: u64, watcher: &mut Watcher, inherited: &mut Inherited<C>) -> Result<AfterFork, Stop> {
        let node = &self.proposer.node;
        // The fork must include every batch that an earlier leader has committed, or the chain would refuse its batches.
        let fork_point = tokio::select! {
            biased;
            point = node.engine.fork_point(number) => point,
            changed = watcher.changed() => return Ok(AfterFork::of_change(changed)),
        };
        if fork_point.is_err() {
            // There is no quorum, or this node no longer leads. Retry after a change or a heartbeat.
            let changed = tokio::time::timeout(node.options.timing.heartbeat, watcher.changed()).await;
            return Ok(changed.map_or(AfterFork::Retry, AfterFork::of_change));
        }

        let is_new_cluster = self.local.store().head() == BatchId::ROOT;
        let stored_level = self.local.store().level();
        let first_level = self.proposer.upgrades.first_level(is_new_cluster).await;
        let unrecorded_codes = self.proposer.upgrades.unrecorded_codes(stored_level).await;
        if inherited.term.is_none() {
            tokio::select! {
                biased;
                () = self.clocks.prepare_stamps() => {}
                changed = watcher.changed() => return Ok(AfterFork::of_change(changed)),
            }
        }
        // The term may have ended during those waits.
        if node.engine.leading() != Some(number) {
            return Ok(AfterFork::Retry);
        }

        self.proposer.meters.forks.fetch_add(1, Ordering::Relaxed);
        self.proposer.meters.in_flight.store(0, Ordering::Relaxed);
        let term = inherited.term.get_or_insert_with(|| Term::new(number, &self.proposer));
        let mut leadership =
            Leadership::new(&self.proposer, &self.local, &self.calls, &*node.engine, number, self.compare_after());
        term.begin_fork(&leadership);
        leadership.first_level = first_level;
        if inherited.was_damaged {
            // The nodes will resend the call that has damaged the last fork. This fork must single it out.
            leadership.fork.find_out();
        }

        // Queued calls may follow others that were lost with the last fork, so all nodes start again from their oldest
        // open call. The queue is cleared before they are asked, or their answers could be cleared, too.
        self.proposer.mailbox.inbound.clear();
        self.calls.rewind(None, None);
        node.broadcast(kind::LEADING, Bytes::new());

        // Older data rises in a batch of its own, so that every call is decided by the present rules.
        if !is_new_cluster && stored_level < first_level {
            leadership.mark(Mark { settled: unrecorded_codes, ..Mark::default() }, None).await?;
        }

        let mut serving = Serving::new(leadership, term);
        let after = serving.serve(watcher).await;
        // The batches in flight may never be applied, and their precomputed states would stay in memory.
        self.local.expect_nothing();
        serving.term.end_fork(&serving.leadership);
        inherited.was_damaged = serving.leadership.fork.is_damaged();
        after
    }

    /// Returns the number of actions until the replicas next compare their state digests. It counts from the last
    /// comparison under any leader, so that frequent leader changes cannot prevent comparisons.
    fn compare_after(&self) -> u64 {
        let compared = self.proposer.divergence.comparison.lock().last.unwrap_or_default();
        let actions_since = self.local.published.index().0.saturating_sub(compared.0);
        self.proposer.node.options.digest_every.saturating_sub(actions_since)
    }
}
