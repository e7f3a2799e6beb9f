//! Assembles the node's status and notices from its components.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::StatusWatch;
use crate::base::clock;
use crate::member::Member;
use crate::node::core::Core;
use crate::node::divergence::tally::Known;
use crate::node::health::status::{NOTICES, Status};
use crate::raft::{Role, View};
use crate::replica::published::StateInfo;

impl Core {
    /// Describes the main obstacle to serving calls, and any unreachable nodes.
    fn obstacle(&self) -> Option<String> {
        let first = self
            .meeting
            .notice
            .get()
            .or_else(|| self.comparison.notice.get())
            .or_else(|| self.quorum.notice.get())
            .or_else(|| self.published.watchdog.notice.get())
            .or_else(|| self.engine.snapshot_notice())
            .or_else(|| self.clock_notice.get());
        let notices: Vec<String> = first.into_iter().chain(self.unreachable.notice.get()).collect();
        (!notices.is_empty()).then(|| notices.join(NOTICES))
    }

    /// Returns the obstacle, plus notices that block no calls: problems with `wake`, and a deploy in progress.
    fn notice(&self) -> Option<String> {
        let notices = [self.obstacle(), self.waking_notice.get(), self.upgrading.notice.get()];
        notices.into_iter().flatten().reduce(|before, notice| before + NOTICES + &notice)
    }

    pub(crate) fn status(&self) -> Status {
        let View { mut role, term, mut leader, voters, learners, .. } = self.engine.view();
        let names =
            |members: std::collections::BTreeSet<Member>| members.into_iter().map(|member| member.name).collect();
        let stopped = self.stopped.borrow().clone();
        if stopped.is_some() {
            role = Role::Stopped;
        } else if role == Role::Stopped || self.halting.load(Ordering::Acquire) {
            // The node no longer serves, but has not published the reason yet.
            (role, leader) = (Role::Follower, None);
        }
        let cluster = self.cluster();
        let StateInfo { index, generation, .. } = self.published.news_now();
        let Known { agreed, parted, .. } = *self.comparison.lock();
        Status {
            id: self.me().name.clone(),
            incarnation: self.me().incarnation,
            role,
            term,
            leader: leader.map(|leader| leader.name),
            has_quorum: cluster != 0 && self.quorum.notice.get().is_none(),
            index,
            agreed,
            parted,
            is_mending: self.engine.is_diverged(),
            generation,
            cluster: (cluster != 0).then_some(cluster),
            voters: names(voters),
            learners: names(learners),
            notice: self.notice(),
            stopped,
        }
    }

    pub(crate) fn watch_status(self: &Arc<Self>) -> StatusWatch {
        let [stopped, met] = [self.stopped.subscribe(), self.meeting.notice.watch()];
        let [snapshots, quorum] = [self.engine.watch_snapshots(), self.quorum.notice.watch()];
        let [compared, applied] = [self.comparison.notice.watch(), self.published.watchdog.notice.watch()];
        let [clock, unreachable] = [self.clock_notice.watch(), self.unreachable.notice.watch()];
        let [upgraded, woken] = [self.upgrading.notice.watch(), self.waking_notice.watch()];
        let notices = [stopped, met, quorum, compared, applied, snapshots, clock, unreachable, upgraded, woken];
        let (engine, published, core) = (self.engine.watch(), self.published.news(), self.clone());
        StatusWatch::new(move || core.status(), engine, published, notices)
    }

    /// Describes what an unserved call is waiting for.
    pub(crate) fn waiting_for(&self) -> String {
        if let Some(notice) = self.obstacle() {
            return notice;
        }
        let view = self.engine.view();
        match (view.role, view.leader) {
            (Role::Waiting, _) => "this node has not been admitted to a cluster yet".into(),
            (_, None) => "there was no leader".into(),
            (_, Some(leader)) => format!("{} was the leader, but did not reach a majority", leader.name),
        }
    }

    /// Updates the notices about quorum, slow reducers and clock skew, and pauses or resumes the elapsed clock. Called
    /// periodically.
    pub(crate) fn look_around(&self) {
        let (node, timing) = (&*self.me().name, &self.options.timing);
        self.quorum.look(&self.engine.view(), self.me(), timing, |patience| self.meeting.elsewhere(patience));
        let is_served = self.engine.view().leader.is_some() && self.quorum.notice.get().is_none();
        self.published.clock().set_running(is_served && self.published.news_now().level.is_some(), Instant::now());
        self.published.watchdog.look(node, timing, || self.published.index());
        let ahead = self.published.news_now().time_ms.saturating_sub(self.options.wall_clock.now_ms());
        clock::look(&self.clock_notice, node, Duration::from_millis(ahead), self.engine.leading().is_some());
    }

    /// Updates the notice about unreachable nodes. Called periodically, even before the node has a cluster.
    pub(crate) fn look_for_unreachable(&self) {
        self.unreachable.look(self.wire.troubles(), &self.options.timing, || {
            let View { voters, learners, .. } = self.engine.view();
            (self.cluster() != 0).then(|| voters.into_iter().chain(learners).map(|member| member.name).collect())
        });
    }
}
