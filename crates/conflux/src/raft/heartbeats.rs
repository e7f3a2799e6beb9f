//! Drives the engine's timers. A leader sends heartbeats while a majority responds, and a follower starts an election
//! when there is no leader.
//!
//! openraft's own ticks are disabled. See [`pace`](super::pace).

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::Ordering;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use super::engine::Engine;
use super::pace::ElectionPace;
use super::runtime::lengthened;
use crate::base::watch;
use crate::member::Member;

impl Engine {
    pub(crate) async fn keep_pace(&self) -> Infallible {
        let mut metrics = self.changes.clone();
        // The term that this node leads, and when it became leader.
        let mut leads: Option<(u64, Instant)> = None;
        loop {
            let (is_voter, is_only_voter, groups) = {
                let metrics = metrics.borrow_and_update();
                let effective = metrics.membership_config.membership();
                let mut voters = effective.voter_ids();
                let is_one = effective.voter_ids().any(|voter| voter == self.me)
                    || metrics.committed_membership_config.membership().voter_ids().any(|voter| voter == self.me);
                let is_only = voters.next().as_ref() == Some(&self.me) && voters.next().is_none();
                leads = match metrics.state {
                    ServerState::Leader => {
                        let term = metrics.vote.leader_id.term;
                        leads.filter(|(led, _)| *led == term).or_else(|| Some((term, Instant::now())))
                    }
                    _ => {
                        if leads.is_some() {
                            self.pace().elections().led(Instant::now());
                            self.pace().is_alone.store(false, Ordering::Relaxed);
                        }
                        None
                    }
                };
                (is_one, is_only, effective.get_joint_config().clone())
            };
            let never = async {
                match leads {
                    Some((_, since)) => self.lead(&groups, since).await,
                    None if is_voter => self.follow(is_only_voter).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                changed = metrics.changed() => if let Err(watch::Gone) = changed {
                    // Other tasks report why the engine has stopped.
                    pending::<Infallible>().await;
                },
                never = never => match never {},
            }
        }
    }

    pub(super) fn pace(&self) -> &ElectionPace {
        &self.peers.pace
    }

    /// Sends heartbeats while a majority responds, and only probes the other voters otherwise.
    async fn lead(&self, groups: &[BTreeSet<Member>], since: Instant) -> Infallible {
        let mut beats = interval(self.pace().timing.heartbeat);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let others: BTreeSet<&Member> = groups.iter().flatten().filter(|member| **member != self.me).collect();
        let mut asked = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = asked.next(), if !asked.is_empty() => continue,
                _ = beats.tick() => {}
            }
            let is_alone = !self.pace().majority_responds(&self.me, groups, since);
            if is_alone != self.pace().is_alone.swap(is_alone, Ordering::Relaxed) {
                match is_alone {
                    true => tracing::warn!(
                        "no majority has answered this leader for {:?}: it sends no heartbeats until one does, so \
                         that the other nodes can elect a leader",
                        self.pace().timing.patience()
                    ),
                    false => tracing::info!("a majority answers this leader again"),
                }
            }
            if is_alone {
                asked.extend(others.iter().map(|member| self.peers.link(member).ask_whether_there()));
            } else {
                // If the engine has stopped, other tasks report it.
                let _ = self.raft.trigger().heartbeat().await;
            }
        }
    }

    /// Triggers an election whenever the election timer expires.
    async fn follow(&self, is_only_voter: bool) -> Infallible {
        self.restart_gate.may_stand().await;
        loop {
            let due = if is_only_voter { Instant::now() } else { self.pace().elections().due() };
            tokio::select! {
                biased;
                () = self.pace().earlier.notified() => continue,
                () = sleep_until(due) => {}
            }
            if is_only_voter || self.pace().elections().begin(Instant::now()) {
                let _ = self.raft.trigger().elect(true).await;
            }
            if is_only_voter {
                // Wait for the vote to become durable. The node then leads, which cancels this future.
                sleep(lengthened(self.pace().timing.lease())).await;
            }
        }
    }
}
