//! Assembles the node's status and metrics from its components.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::StatusWatch;
use crate::base::memory::Memory;
use crate::base::process;
use crate::member::Member;
use crate::node::cold_store;
use crate::node::core::Core;
use crate::node::divergence::tally::KnownDigests;
use crate::node::health::metrics::{EffectMetrics, JobList, Metrics, Trouble, TroubleKind};
use crate::node::health::status::{NOTICES, Status};
use crate::node::health::trouble_reports::TroubleReports;
use crate::raft::{Role, View};
use crate::replica::published::StateInfo;

/// Stuck effects need a person once one of their kind has been open for this long.
const STUCK_TIME: Duration = Duration::from_secs(60);

impl Core {
    /// Returns the text of `Status::notice`: whatever keeps the node from serving calls, followed by problems with timers and effects, and
    /// the progress of a deploy.
    fn notice(&self) -> Option<String> {
        let notices = [
            self.health.obstacle(),
            self.clocks.trouble.get(),
            self.clocks.timer_trouble.get(),
            self.clocks.deletion_notice.get(),
            self.proposer.waking_notice.get(),
            self.proposer.limit_notice.get(),
            self.proposer.unheard.notice(self.node.now()),
            self.proposer.patch_sizes.notice(),
            self.effects.notice.get(),
            self.node.activity.notice.get(),
            self.purges.notice(),
            self.repairs.notice(),
            cold_store::notice(&self.node),
            self.node.tables.notice(),
            self.duplicates.notice.get(),
            self.upgrades.notice.get(),
            self.upgrades.trials.notice(),
            self.discovery.unwanted_vote(),
            self.backup_notice(),
        ];
        notices.into_iter().flatten().reduce(|before, notice| before + NOTICES + &notice)
    }

    fn backup_notice(&self) -> Option<String> {
        self.uploader.as_ref()?.report.notice.get()
    }

    /// Returns the problems that need a person. Unlike the notices, they leave out progress and transient failures.
    fn troubles(&self, effects: &[EffectMetrics], jobs: &JobList, divergences: u64) -> Vec<Trouble> {
        let cold = self.node.keeper.journal().cold();
        let tables = &self.node.tables;
        let is_damaged = cold.as_ref().is_some_and(|cold| cold.damage.get().is_some());
        let is_stuck = effects.iter().any(|kind| kind.stuck > 0 && kind.oldest >= STUCK_TIME);
        let repaired =
            (divergences > 0).then(|| "this node's state differed from the others', and was replaced".into());
        let others = [
            (TroubleKind::Stopped, self.node.stopped.borrow().clone()),
            (TroubleKind::Diverged, repaired),
            (TroubleKind::Disk, cold.as_ref().and_then(|cold| cold.failure.get())),
            (TroubleKind::Clock, self.clocks.trouble.get()),
            (TroubleKind::WrongTimers, self.clocks.timer_trouble.get()),
            (TroubleKind::Tables, tables.trouble()),
            (TroubleKind::Duplicate, self.duplicates.notice.get()),
            (
                TroubleKind::Rooms,
                cold.and_then(|cold| cold_store::notice(&self.node).or(cold.damage.get())).filter(|_| is_damaged),
            ),
            (TroubleKind::Timers, self.failing_own_call()),
            (TroubleKind::Limit, self.proposer.limit_notice.get()),
            (TroubleKind::Effects, self.effects.notice.get().filter(|_| is_stuck)),
            (TroubleKind::Jobs, jobs.trouble()),
            (TroubleKind::Server, self.node.activity.notice.get()),
            (TroubleKind::SignIn, self.node.activity.sign_in_problem()),
            (TroubleKind::Purge, self.purges.notice()),
            (TroubleKind::Import, self.repairs.trouble()),
            (TroubleKind::Vote, self.discovery.unwanted_vote()),
            (TroubleKind::Backup, self.backup_notice()),
        ];
        let all = self.health.troubles().into_iter().chain(others).chain(self.upgrades.trouble());
        all.filter_map(|(kind, problem)| Some(kind.with(problem?))).collect()
    }

    /// Reports the troubles that have begun or changed, and logs how many failures were omitted.
    pub(super) fn report_troubles(&self, reports: &mut TroubleReports) {
        let now = Instant::now();
        if !reports.is_due(now) {
            return;
        }
        let divergences = self.divergence.comparison.lock().divergences;
        let mut troubles = self.troubles(&self.effects.metrics(), &self.proposer.jobs.select(None), divergences);
        // The memory of a simulation does not follow from its seed.
        if !process::is_within() {
            troubles.extend(Memory::trouble());
        }
        let failures = &self.node.activity.failures;
        for failure in reports.check(troubles, now) {
            failures.report(failure);
        }
        failures.summarize();
    }

    pub(crate) fn status(&self) -> Status {
        let View { mut role, term, mut leader, voters, learners, .. } = self.node.engine.view();
        let names =
            |members: std::collections::BTreeSet<Member>| members.into_iter().map(|member| member.name).collect();
        let stopped = self.node.stopped.borrow().clone();
        if stopped.is_some() {
            role = Role::Stopped;
        } else if role == Role::Stopped || self.node.halting.load(Ordering::Acquire) {
            // The node no longer serves, but has not published the reason yet.
            role = Role::Follower;
            leader = None;
        }
        let cluster = self.node.cluster();
        let StateInfo { index, generation, .. } = self.node.published.news_now();
        let KnownDigests { agreed, divergences, .. } = *self.divergence.comparison.lock();
        Status {
            id: self.node.me().name.clone(),
            incarnation: self.node.me().incarnation,
            role,
            term,
            leader: leader.map(|leader| leader.name),
            has_quorum: cluster != 0 && self.health.quorum.notice.get().is_none(),
            index,
            agreed,
            parted: divergences,
            is_mending: self.node.engine.is_diverged(),
            generation,
            cluster: (cluster != 0).then_some(cluster),
            voters: names(voters),
            learners: names(learners),
            notice: self.notice(),
            stopped,
        }
    }

    pub(crate) fn watch_status(self: &Arc<Self>) -> StatusWatch {
        let mut notices = vec![
            self.node.stopped.subscribe(),
            self.clocks.trouble.watch(),
            self.clocks.timer_trouble.watch(),
            self.clocks.deletion_notice.watch(),
            self.upgrades.notice.watch(),
            self.duplicates.notice.watch(),
            self.proposer.waking_notice.watch(),
            self.proposer.limit_notice.watch(),
            self.effects.notice.watch(),
            self.node.activity.notice.watch(),
        ];
        notices.extend(self.health.watch_obstacles());
        notices.extend(self.uploader.iter().map(|uploader| uploader.report.notice.watch()));
        let engine = self.node.engine.watch();
        let published = self.node.published.news();
        let core = self.clone();
        StatusWatch::new(move || core.status(), engine, published, notices)
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let Status { role, term, leader, has_quorum, index, agreed, parted: divergences, voters, learners, .. } =
            self.status();
        let (answers, calls_in_flight) = self.node.calls.metrics();
        let (inbound_calls, inbound_bytes, inbound_dropped) = self.mailbox.inbound.metrics();
        let meters = &self.proposer.meters;
        let effects = self.effects.metrics();
        let jobs = self.proposer.jobs.select(None);
        let snapshots = self.node.engine.snapshot_meters();
        Metrics {
            node: self.node.me().name.clone(),
            term,
            role,
            leader,
            has_quorum,
            voters: voters.len(),
            unheard_voters: self.health.unheard_voters(),
            learners: learners.len(),
            index,
            agreed,
            parted: divergences,
            format_level: self.node.published.news_now().level,
            runs_own_code: self.upgrades.runs_own_code(),
            is_wake_failing: self.proposer.is_wake_failing.load(Ordering::Relaxed),
            is_presence_failing: self.proposer.is_presence_failing.load(Ordering::Relaxed),
            busiest: self.usage.busiest(Instant::now()),
            functions: self.node.activity.runs.read(),
            rooms: self.node.published.news_now().rooms,
            rooms_asleep: self.node.published.news_now().rooms_asleep,
            rooms_max: self.node.options.settings.rooms_max(),
            largest_room_bytes: self.proposer.largest_room_bytes.load(Ordering::Relaxed),
            room_bytes_max: self.node.options.settings.room_bytes_max(),
            are_rooms_damaged: self.node.keeper.journal().cold().is_some_and(|cold| cold.damage.get().is_some()),
            is_sweeping: self.node.published.news_now().is_sweeping,
            is_purging: self.purges.is_pending(),
            troubles: self.troubles(&effects, &jobs, divergences),
            backup: self.uploader.as_ref().map(|uploader| uploader.report.metrics()),
            table_repairs: self.node.tables.repairs(),
            table_scans: self.node.tables.scans(),
            table_mismatches: self.node.tables.mismatches(),
            tables_lag: self.node.tables.are_declared().then(|| self.node.tables.lag()),
            server: self.node.activity.server(),
            effects,
            jobs,
            followers: self.node.engine.follower_metrics(),
            log: self.node.engine.log_metrics(),
            answers,
            calls_in_flight,
            inbound_calls,
            inbound_bytes,
            inbound_dropped,
            delayed_calls: meters.delays.counts(),
            batches_in_flight: meters.in_flight.load(Ordering::Relaxed),
            batch_calls: meters.batch_calls.read(),
            batch_decide_us: meters.decide_time.read(),
            batch_commit_us: meters.commit_time.read(),
            forks: meters.forks.load(Ordering::Relaxed),
            disk: self.node.keeper.journal().metrics(),
            snapshot_build_us: snapshots.built_time.read(),
            state_copy_us: self.node.published.state_copy_time.read(),
            snapshot_install_us: snapshots.installed_time.read(),
            snapshot_bytes: self.node.keeper.journal().snapshot().map_or(0, |kept| kept.bytes.length()),
            channel: self.node.wire.channel_metrics(),
            wire: self.node.wire.stats(),
        }
    }
}
