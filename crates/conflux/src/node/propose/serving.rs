//! The sequencer's loop on one fork: it proposes batches while it has work and space for them, and then waits for an event.

use std::time::Duration;

use conflux_core::Container;
use futures_util::future::OptionFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;

use crate::calls::call_queue::AnyCalls;
use crate::node::mailbox::marks::{Mark, WantedMark};
use crate::node::propose::Proposer;
use crate::node::propose::intake::Selected;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::term::Term;
use crate::node::propose::timer_budget::TICK;
use crate::node::scheduler::READ_GRACE;
use crate::raft::{Proposed, View, Watcher};
use crate::stop::Stop;

/// The replicas compare their state digests once all members have had the last batch for this long.
const IDLE_MIN: Duration = Duration::from_secs(2);
/// After this much idle time, the replicas compare their state digests even if a member is missing or behind.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Without other calls, the leader's own calls that become due within this time share a batch.
const OWN_CALLS_PAUSE: Duration = Duration::from_millis(1);

/// An idle leader looks for due work at least this often.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Maximum number of batches in flight.
const IN_FLIGHT_MAX: usize = 4;

/// While calls arrive, the leader begins no batch for its own work with this many in flight. A new call waits for all of them.
const OWN_IN_FLIGHT_MAX: usize = 2;

/// How the sequencer continues after it has discarded a fork, or could not take one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterFork {
    /// Take a new fork, if this node leads.
    Retry,
    /// The node is stopping.
    Exit,
}

impl AfterFork {
    /// Interprets the result of waiting for a change of the engine, which fails once the engine has stopped.
    pub(super) fn of_change<T, E>(changed: Result<T, E>) -> AfterFork {
        if changed.is_ok() { AfterFork::Retry } else { AfterFork::Exit }
    }
}

/// The reason why the sequencer proposes no further batch of calls for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lull {
    /// A batch in flight must end first.
    Blocked,
    /// No call can run.
    NoCalls,
    /// Too few calls wait to justify a batch. More may arrive within this time.
    Gathering(Duration),
}

/// The sequencer while it has a fork.
pub(super) struct Serving<'a, C: Container> {
    pub(super) proposer: &'a Proposer,
    pub(super) leadership: Leadership<'a, C>,
    pub(super) term: &'a mut Term<C>,
    /// Set once a batch has failed or was an upgrade. The loop then waits for the batches in flight, so that the next fork
    /// includes all that were applied.
    is_draining: bool,
    /// The number of calls that the last batch only logged as void.
    pub(super) voided: usize,
    /// Whether other nodes' calls go before this node's in the next batch. They alternate while not all calls fit.
    pub(super) are_remote_first: bool,
    /// Whether this node's calls were set aside, because the session that numbers them could not be opened yet.
    pub(super) awaits_session: bool,
    /// Until when the next batch waits for more calls of users.
    pub(super) gather_until: Instant,
    /// The end of the [`OWN_CALLS_PAUSE`].
    own_calls_at: Instant,
}

impl<'a, C: Container> Serving<'a, C> {
    pub(super) fn new(leadership: Leadership<'a, C>, term: &'a mut Term<C>) -> Self {
        Serving {
            proposer: leadership.proposer,
            leadership,
            term,
            is_draining: false,
            voided: 0,
            are_remote_first: false,
            awaits_session: false,
            gather_until: Instant::now(),
            own_calls_at: Instant::now(),
        }
    }

    /// Proposes batches until the fork must be discarded.
    pub(super) async fn serve(&mut self, watcher: &mut Watcher) -> Result<AfterFork, Stop> {
        let mut diverged = self.proposer.node.engine.watch_diverged();
        if self.leadership.store().settled_files().is_pending() {
            self.leadership.mark(Mark::default(), None).await?;
        }
        loop {
            if *diverged.borrow_and_update() {
                return Ok(AfterFork::Retry);
            }
            if self.leadership.follow_flushes() {
                self.term.scheduler.observe_flush();
            }
            self.leadership.record_early_jump().await?;
            // Upgrades and marks go first, because a busy leader never runs out of calls.
            self.propose_upgrade_and_marks().await?;
            let lull = self.propose_calls().await?;
            let is_idle = lull != Lull::Blocked;

            if self.may_propose() {
                self.term.work_in_background(&self.leadership);
                // The sleep below restarts at every event, so it cannot be the only way to make the leader's own calls.
                if is_idle && self.is_own_work_due() && Instant::now() >= self.own_calls_at {
                    self.propose_own_work().await?;
                    self.own_calls_at = Instant::now() + OWN_CALLS_PAUSE;
                    continue;
                }
            } else if self.leadership.in_flight.is_empty() {
                return Ok(AfterFork::Retry);
            }

            let pause = self.time_to_sleep(lull);
            tokio::select! {
                biased;
                Some(proposed) = self.leadership.in_flight.next(), if !self.leadership.in_flight.is_empty() => {
                    self.end_flight(proposed);
                }
                changed = watcher.changed() => {
                    if changed.is_err() {
                        return Ok(AfterFork::Exit);
                    }
                    let _ = watcher.view();
                    if self.proposer.node.engine.leading() != Some(self.term.number) {
                        return Ok(AfterFork::Retry);
                    }
                }
                _ = diverged.changed() => {}
                Some(step) = OptionFuture::from(self.term.sleep.step.as_mut()) => {
                    self.term.sleep.end_step(step, self.term.scheduler.rooms_mut(), self.proposer.node.now());
                }
                Some(read) = self.term.sleep.reads.next(), if !self.term.sleep.reads.is_empty() => {
                    self.term.sleep.end_read(read, self.leadership.store(), self.term.scheduler.rooms_mut(), self.leadership.now());
                }
                // A blocked leader could not use new calls. The end of a batch wakes it.
                () = self.proposer.node.wake.notified(), if is_idle => {}
                () = tokio::time::sleep(pause), if is_idle => {
                    self.work_after_sleep().await?;
                }
            }
        }
    }

    /// Returns whether the fork can take further batches.
    fn may_propose(&self) -> bool {
        !self.is_draining && !self.leadership.fork.is_damaged()
    }

    fn is_own_work_due(&self) -> bool {
        let must_yield = self.leadership.in_flight.len() >= OWN_IN_FLIGHT_MAX
            && self.term.scheduler.own_calls_max(self.proposer.node.now()).is_some();
        !must_yield && self.term.until_due(&self.leadership) == Some(Duration::ZERO)
    }

    /// Proposes the batches that other tasks of this node have asked for.
    async fn propose_upgrade_and_marks(&mut self) -> Result<(), Stop> {
        if self.may_propose()
            && let Some(ready) = self.next_upgrade().await?
        {
            // A fork belongs to one version of the code, so it ends with the upgrade.
            self.is_draining = self.propose_upgrade(ready).await?;
        }
        while self.may_propose()
            && let Some(WantedMark { mark, done, .. }) = self.proposer.mailbox.marks.take(self.term.number)
        {
            self.term.propose_mark(&mut self.leadership, mark, done).await?;
        }
        Ok(())
    }

    /// Proposes batches of the nodes' calls for as long as possible, and returns why it has stopped.
    pub(super) async fn propose_calls(&mut self) -> Result<Lull, Stop> {
        while self.may_propose() && self.leadership.in_flight.len() < IN_FLIGHT_MAX {
            // The `select!` of a busy leader may always have another event first.
            while let Some(Some(read)) = self.term.sleep.reads.next().now_or_never() {
                self.term.sleep.end_read(
                    read,
                    self.leadership.store(),
                    self.term.scheduler.rooms_mut(),
                    self.leadership.now(),
                );
            }
            if let Some(time) = self.time_to_wait() {
                return Ok(Lull::Gathering(time));
            }
            let has_left_calls = self.gather().await?;
            // Opening a session runs the leader's own calls, which may have damaged the fork.
            if self.leadership.fork.is_damaged() {
                return Ok(Lull::NoCalls);
            }
            let selected = self.term.select(&self.leadership);
            if selected.requests.is_empty() {
                self.term.intake.end_batch();
                return Ok(Lull::NoCalls);
            }

            self.gather_until = Instant::now() + self.time_to_gather();
            self.voided = selected.voided;
            let received = selected.requests.len();
            let has_ended_early = self.term.propose(&mut self.leadership, selected).await?;
            if has_ended_early || has_left_calls {
                self.are_remote_first = !self.are_remote_first;
            }
            self.term.intake.end_batch();
            self.term.run_jobs(&mut self.leadership, received).await?;
        }
        Ok(Lull::Blocked)
    }

    /// Proposes what is due without a call of any node: the leader's own calls, sleeps and loads, expiry, jobs, or a comparison.
    pub(super) async fn propose_own_work(&mut self) -> Result<(), Stop> {
        self.term.propose(&mut self.leadership, Selected::of(Vec::new())).await?;
        self.term.run_jobs(&mut self.leadership, 0).await
    }

    /// Returns how long an idle leader may sleep if no event arrives.
    fn time_to_sleep(&mut self, lull: Lull) -> Duration {
        let is_test_waiting = lull != Lull::Blocked && self.term.report_idle(&mut self.leadership);
        let longest = if is_test_waiting { OWN_CALLS_PAUSE } else { SLEEP_MAX };
        let until_due = self.term.until_due(&self.leadership).unwrap_or(longest).clamp(OWN_CALLS_PAUSE, longest);
        match lull {
            Lull::Gathering(time) => time.min(until_due),
            // The delay of a call that waits on the leader may end at any time.
            _ if !self.term.intake.requests.is_empty() => READ_GRACE.min(until_due),
            _ if self.awaits_session => self.proposer.node.options.timing.heartbeat,
            _ => until_due,
        }
    }

    /// Takes in the result of the oldest batch in flight.
    pub(super) fn end_flight(&mut self, proposed: Proposed) {
        let took = self.leadership.end_flight();
        self.term.scheduler.observe_commit(took);
        // The later batches build on a failed one, so every store skips them.
        self.is_draining |= proposed != Proposed::Applied;
        if !self.is_draining {
            self.leadership.applied += 1;
        }
        self.retry_session();
    }

    /// Does the work that becomes due merely because time has passed.
    async fn work_after_sleep(&mut self) -> Result<(), Stop> {
        self.retry_session();
        let elapsed = self.leadership.stamps().elapsed;
        self.compare_if_idle(elapsed);
        let is_expiry_due = self.leadership.fork.is_due(elapsed);
        if is_expiry_due || self.proposer.divergence.comparison.is_wanted() || self.is_own_work_due() {
            return self.propose_own_work().await;
        }

        // The next leader continues from the elapsed time of the last batch. Without a batch now and then, each change
        // of the leader would set the timers back.
        let store = self.leadership.store();
        let has_timers = self.term.planner.awaits_elapsed() || self.term.sleep.awaits_elapsed(store);
        if has_timers && elapsed.saturating_sub(store.stamps().elapsed) >= TICK {
            self.leadership.mark(Mark::default(), None).await?;
        }
        Ok(())
    }

    /// Has the replicas compare their state digests if the cluster has gone idle with actions not yet compared.
    /// Otherwise a quiet cluster could stay diverged for days.
    ///
    /// It waits for members that are catching up or sending something large, as one more batch would slow them down.
    fn compare_if_idle(&mut self, elapsed: Duration) {
        let Proposer { node, divergence, .. } = self.proposer;
        let store = self.leadership.fork.store();
        let last_compared = divergence.comparison.lock().last.unwrap_or_default();
        if last_compared >= store.index() {
            return;
        }

        let View { voters, learners, .. } = node.engine.view();
        let is_quiet = |member| {
            let Some(progress) = node.engine.progress(member) else { return false };
            progress.caught_up && progress.silent.is_some_and(|silent| silent < IDLE_MIN / 2)
        };
        let mut others = voters.iter().chain(&learners).filter(|member| *member != node.me());
        if !self.leadership.in_flight.is_empty() || !others.all(is_quiet) {
            self.leadership.quiet_since = Instant::now();
        }

        let since_last_batch = elapsed.saturating_sub(store.stamps().elapsed);
        if voters.len() > 1 && (self.leadership.quiet_since.elapsed() >= IDLE_MIN || since_last_batch >= IDLE_MAX) {
            divergence.comparison.want();
        }
    }

    /// Takes this node's calls again if their session could not be opened. That may succeed now that the state has advanced.
    fn retry_session(&mut self) {
        if self.awaits_session {
            self.awaits_session = false;
            self.leadership.calls.rewind(None, None);
        }
    }
}
