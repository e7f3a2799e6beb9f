//! Compares the voters' clocks, reports those that differ, and sets the cluster's time back once they are corrected.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{Index, NodeName, Stamps};
use futures_util::future::{BoxFuture, join4};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::base::agreed_clock::Deviation;
use crate::base::clock::about;
use crate::base::notice::Notice;
use crate::base::process;
use crate::calls::stalls::TICK;
use crate::message::Message;
use crate::node::handle::Handle;
use crate::node::leader_requests::{LeaderReply, LeaderRequests, LeaderService, MemberError};
use crate::node::mailbox::Mailbox;
use crate::node::mailbox::marks::{Mark, MarkTime};
use crate::replica::published::StateInfo;
use crate::wire::{Arrival, Kind, kind};

/// The time between two rounds, and how long a round waits for answers unless the election timeout is longer.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// A condition is reported once this many consecutive rounds have seen it. One answer may have been delayed.
const ROUNDS_BEFORE_REPORT: u32 = 4;

/// The time goes back by itself once this many consecutive rounds have seen the corrected clocks.
const ROUNDS_BEFORE_RESET: u32 = 3;

/// After a search for wrong timers, the leader rests this many times as long as that took.
const SCAN_RESTS: u32 = 10;

/// The cluster's time counts as standing still if it is this far ahead of the agreed time.
const AHEAD_MIN: Duration = Duration::from_secs(10);

/// The leader mentions a delay of deletion that is at least this long.
const DELAY_MIN: Duration = Duration::from_secs(600);

/// The result of [`Node::reset_time`](crate::Node::reset_time).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimeReset {
    /// The number of milliseconds by which the cluster's time was ahead. If it is 0, nothing was changed.
    pub ahead_ms: u64,
    /// The first index that may have been stamped with the wrong time, if the cluster has recorded the jump.
    pub first_index: Option<Index>,
    /// The last index that may have been stamped with the wrong time.
    pub last_index: Index,
}

pub(crate) struct Clocks {
    node: Arc<Handle>,
    mailbox: Arc<Mailbox>,
    requests: Arc<LeaderRequests>,
    /// Set while a clock differs, or the cluster's time stands still.
    pub(crate) trouble: Notice,
    /// Set while this leader knows of timers that were set under a wrong time.
    pub(crate) timer_trouble: Notice,
    /// Set while this leader deletes nothing by age, or does so late.
    pub(crate) deletion_notice: Notice,
}

impl Clocks {
    pub(super) fn new(node: Arc<Handle>, mailbox: Arc<Mailbox>, requests: Arc<LeaderRequests>) -> Clocks {
        let [trouble, timer_trouble, deletion_notice] = Default::default();
        Clocks { node, mailbox, requests, trouble, timer_trouble, deletion_notice }
    }

    /// The task that watches the voters' clocks, and this process for stalls.
    pub(super) async fn watch(self: Arc<Self>) {
        let ticks = async {
            loop {
                self.node.stalls.tick(self.node.machine_time(), self.node.cluster_time());
                sleep(TICK).await;
            }
        };
        let rounds = async {
            let mut rounds_with_trouble = 0;
            let mut rounds_with_delay = 0;
            // Rounds overlap, so that a silent voter does not make the answers of the others old.
            let mut rounds = FuturesUnordered::new();
            loop {
                rounds.push(self.ask_voters(|| false));
                let next_at = Instant::now() + ROUND_TIME;
                let _ = timeout_at(next_at, rounds.by_ref().count()).await;
                sleep_until(next_at).await;
                self.trouble.set(lasting(self.problem(), &mut rounds_with_trouble));
                self.deletion_notice.set(lasting(self.deletion_delay(), &mut rounds_with_delay));
            }
        };
        join4(ticks, rounds, self.undo_wrong_jumps(), self.watch_timers()).await;
    }

    /// Sets the time back as the leader, if the clocks have returned from a recent jump. Any other step back needs an operator,
    /// because it could be a boot in 1970, which would revive expired invitations.
    async fn undo_wrong_jumps(&self) {
        let Handle { clock, engine, published, .. } = &*self.node;
        let mut rounds = 0;
        loop {
            sleep(ROUND_TIME).await;
            let ahead = self.ahead();
            let is_wrong = ahead >= AHEAD_MIN && engine.leading().is_some() && clock.is_agreed() && {
                let elapsed = published.clock().read(Instant::now());
                published.time_jumps().explain(Stamps { time_ms: clock.now_ms(), elapsed })
            };
            rounds = if is_wrong { rounds + 1 } else { 0 };
            if rounds >= ROUNDS_BEFORE_RESET && self.commit_reset().await {
                let node = &*self.node.me().name;
                let first = self.first_wrong_index().unwrap_or_default();
                tracing::warn!(
                    node,
                    "the clocks were corrected, so the cluster's time was set back by {}. Any of the actions {first} to {} may have \
                     the wrong time",
                    about(ahead),
                    published.index()
                );
            }
        }
    }

    /// Reports the timers that were set under a wrong time, as the leader. It reads all rooms once after each reset, and then for as
    /// long as it finds such timers.
    async fn watch_timers(&self) {
        let mut clean_since = Duration::ZERO;
        loop {
            sleep(ROUND_TIME).await;
            let reset_at = self.node.published.time_jumps().reset_at();
            if reset_at == clean_since || self.node.engine.leading().is_none() {
                self.timer_trouble.set(None);
                continue;
            }
            let replica = self.node.replica.clone();
            let clock_ms = self.node.clock.now_ms();
            let begun = Instant::now();
            // The trouble `rooms` reports rooms that cannot be read.
            if let Ok(Ok(count)) = process::off_task(move || replica.count_wrong_timers(clock_ms)).await {
                self.timer_trouble.set((count > 0).then(|| wrong_timers(count)));
                if count == 0 {
                    clean_since = reset_at;
                }
            }
            sleep(begun.elapsed() * SCAN_RESTS).await;
        }
    }

    /// Commits a batch with the agreed time, as the leader. Returns whether that has succeeded.
    async fn commit_reset(&self) -> bool {
        let Some(term) = self.node.engine.leading() else { return false };
        let mark = Mark { time: Some(MarkTime::Agreed), ..Mark::default() };
        let patience = self.node.options.timing.election_timeout_max * 2;
        self.mailbox.commit_mark(term, mark, patience).await
    }

    /// Asks the other voters for their clocks. Returns when all have answered, the time is up, or the answers `suffice`.
    async fn ask_voters(&self, suffice: impl Fn() -> bool) {
        let node = &self.node;
        let voters = node.engine.view().voters;
        let others = Vec::from_iter(voters.iter().filter(|it| it.name != node.me().name).map(|it| it.name.clone()));
        let StateInfo { time_ms, elapsed, .. } = node.published.news_now();
        node.clock.set_cluster(
            &others,
            voters.contains(node.me()),
            Stamps { time_ms, elapsed },
            node.published.time_jumps(),
        );
        if suffice() {
            return;
        }
        let mut answers = FuturesUnordered::from_iter(others.iter().map(|voter| self.ask(voter)));
        while answers.next().await.is_some() && !suffice() {}
    }

    async fn ask(&self, voter: &NodeName) {
        let patience = ROUND_TIME.max(self.node.options.timing.election_timeout_max);
        let asked_at = Instant::now();
        let answer = timeout(patience, self.node.request(voter, kind::CLOCK, Bytes::new())).await;
        // If this process has stood still, the answer may be old although it was ready before the timeout.
        if let Ok(Ok(answer)) = answer
            && let Ok(time_ms) = u64::decode(&answer)
            && asked_at.elapsed() <= patience
        {
            self.node.clock.record(voter, time_ms);
        }
    }

    pub(super) fn answer_clock(&self, arrival: Arrival) {
        if let Some(reply) = arrival.reply {
            reply.send(self.node.options.wall_clock.now_ms().encode());
        }
    }

    /// Waits until a new leader knows enough clocks to stamp a batch.
    pub(super) async fn prepare_stamps(&self) {
        let Handle { clock, options, .. } = &*self.node;
        loop {
            let round = self.ask_voters(|| clock.is_agreed());
            let has_ended = timeout(options.timing.election_timeout_min, round).await.is_ok();
            if clock.knows_majority() {
                return;
            }
            if has_ended {
                sleep(options.timing.heartbeat).await;
            }
        }
    }

    /// Returns how far the cluster's time is ahead of this node's agreed time.
    fn ahead(&self) -> Duration {
        let stamp_ms = self.node.published.news_now().time_ms;
        let is_real = self.node.options.test_clock.is_none();
        Duration::from_millis(if is_real { stamp_ms.saturating_sub(self.node.clock.now_ms()) } else { 0 })
    }

    fn problem(&self) -> Option<String> {
        let reference = match self.node.clock.is_agreed() {
            true => "the time that the voters agree on",
            false => "the time that this node follows, and no majority of the voters agrees",
        };
        let describe = |Deviation { node, ahead_ms }| {
            let node = node.unwrap_or_else(|| self.node.me().name.clone());
            let difference = about(Duration::from_millis(i64::unsigned_abs(ahead_ms)));
            let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
            format!("the clock of {node} is {difference} {side} {reference}")
        };
        let mut problems = Vec::from_iter(self.node.clock.deviations().into_iter().map(describe));

        let ahead = self.ahead();
        if ahead >= AHEAD_MIN && self.node.engine.leading().is_some() {
            problems.push(format!(
                "the cluster's time is {} ahead of this leader's clock, so it stands still, and new timers are late. If the \
                 clocks are correct now, run `conflux leader reset-time`",
                about(ahead)
            ));
        }
        (!problems.is_empty()).then(|| problems.join(", and "))
    }

    fn deletion_delay(&self) -> Option<String> {
        let Handle { clock, options, engine, .. } = &*self.node;
        engine.leading()?;
        let period = options.forget_after.max(options.keep.as_ref().map(|backup| backup.period))?;
        let Some(deletion_ms) = clock.deletion_time_ms(period) else {
            return Some("nothing is deleted by age until a majority of the voters agrees on the time".into());
        };
        let delay = Duration::from_millis(clock.now_ms().saturating_sub(deletion_ms));
        (delay >= DELAY_MIN).then(|| {
            format!(
                "the clock has advanced by {} in one step, or while this node was down. In case that is wrong, deletion by \
                 age ignores the step for up to a day",
                about(delay)
            )
        })
    }

    /// Returns the first index after the jump from which the clocks have returned.
    fn first_wrong_index(&self) -> Option<Index> {
        let jumps = self.node.published.time_jumps();
        let jump = jumps.forward().iter().rfind(|jump| jump.expected.time_ms <= self.node.clock.now_ms());
        jump.map(|jump| jump.index.next())
    }

    /// Asks the leader to set the cluster's time back to the agreed time.
    pub(crate) async fn reset_time(&self) -> Result<TimeReset, MemberError> {
        let Handle { options, published, .. } = &*self.node;
        let before = published.news_now();
        let ahead = self.ahead();
        if ahead < AHEAD_MIN {
            return Ok(TimeReset { ahead_ms: 0, first_index: None, last_index: before.index });
        }
        let first_index = self.first_wrong_index();
        let answer_time = options.timing.election_timeout_max * 4;
        let deadline = Instant::now() + options.deadline;
        self.requests.ask(self, kind::RESET_TIME, Bytes::new(), deadline, options.deadline, answer_time).await?;
        Ok(TimeReset { ahead_ms: ahead.as_millis() as u64, first_index, last_index: published.index() })
    }
}

fn wrong_timers(count: usize) -> String {
    let timers = if count == 1 { "1 timer was".into() } else { format!("{count} timers were") };
    format!("{timers} set while the cluster's time was ahead, and may run late")
}

/// Returns `condition` once it has been present in enough consecutive `rounds`.
fn lasting(condition: Option<String>, rounds: &mut u32) -> Option<String> {
    *rounds = if condition.is_some() { rounds.saturating_add(1) } else { 0 };
    if *rounds >= ROUNDS_BEFORE_REPORT { condition } else { None }
}

impl LeaderService for Clocks {
    fn answer<'a>(&'a self, _: Kind, _: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        async move {
            let not_done = || LeaderReply::NotLeading("the leader could not commit the time".into());
            if self.node.engine.leading().is_none() {
                return not_done();
            }
            self.ask_voters(|| false).await;
            if !self.node.clock.is_agreed() {
                return LeaderReply::Refused(
                    "no majority of the voters agrees on the time: correct their clocks first".into(),
                );
            }
            if self.ahead() < AHEAD_MIN {
                return LeaderReply::Done;
            }
            if self.commit_reset().await { LeaderReply::Done } else { not_done() }
        }
        .boxed()
    }
}
