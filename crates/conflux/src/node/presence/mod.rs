//! Tracks which users are present in which rooms.
//!
//! Each node reports its own users to the leader: numbered changes, and the whole list after a gap. Reports stay out of
//! the log. The sequencer compares the leader's record with the state, and logs only the differences.

pub(crate) mod report;
mod roll;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{NodeName, RoomName};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::message::Message;
use crate::node::handle::Handle;
use crate::node::presence::report::{PresenceReport, Visit};
use crate::node::presence::roll::Roll;
use crate::raft::View;
use crate::wire::kind;

/// A node with users reports at least this often.
const REPORT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Changes within this time share a report.
const REPORT_PAUSE_MIN: Duration = Duration::from_millis(20);

/// The users at this node.
#[derive(Default)]
struct OwnUsers {
    /// The number of granted views for each room and user.
    views: BTreeMap<Visit, usize>,
    /// The visits that began or ended since the last report.
    changed: BTreeSet<Visit>,
    /// The leader that can apply the next changes. Any other needs the whole list.
    synced_with: Option<NodeName>,
    start: Option<u64>,
    number: u64,
}

pub(crate) struct Attendance {
    node: Arc<Handle>,
    own: Mutex<OwnUsers>,
    /// `None` unless this node leads.
    roll: Mutex<Option<Roll>>,
    changed: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Attendance {
    pub(crate) fn new(node: Arc<Handle>) -> Attendance {
        Attendance { node, own: Mutex::default(), roll: Mutex::default(), changed: Notify::new() }
    }

    /// Counts a view at this node that was granted to a user, or that no longer is.
    pub(crate) fn count_view(&self, visit: Visit, is_granted: bool) {
        let mut own = lock(&self.own);
        let views = own.views.entry(visit.clone()).or_default();
        *views = if is_granted { *views + 1 } else { views.saturating_sub(1) };
        if *views == usize::from(is_granted) {
            if !is_granted {
                own.views.remove(&visit);
            }
            own.changed.insert(visit);
            self.changed.notify_one();
        }
    }

    /// Forgets all reports, at the start or end of a term as the leader.
    pub(crate) fn reset(&self, leads: bool) {
        *lock(&self.roll) = leads.then(|| Roll::new(Instant::now()));
    }

    /// Returns the rooms whose users have changed since the last call.
    pub(crate) fn take_changed(&self) -> BTreeSet<Option<RoomName>> {
        lock(&self.roll).as_mut().map(|roll| std::mem::take(&mut roll.changed)).unwrap_or_default()
    }

    /// Returns the rooms that have users.
    pub(crate) fn visited(&self) -> BTreeSet<RoomName> {
        lock(&self.roll).iter().flat_map(Roll::rooms).cloned().collect()
    }

    /// Returns the users who are present in a room but not in `recorded`, and those for whom the opposite holds. A new
    /// leader withholds the latter until it has waited for the reports, and then marks the room as changed.
    pub(crate) fn differences(&self, room: &Option<RoomName>, recorded: &[String]) -> (Vec<String>, Vec<String>) {
        let mut left: BTreeSet<&str> = recorded.iter().map(String::as_str).collect();
        let mut roll = lock(&self.roll);
        // The grace period only keeps a recorded user. It may be left over from a removed room with the same name.
        let present = roll.iter().flat_map(|roll| roll.users(room));
        let arrived = present.filter(|(user, is_listed)| !left.remove(&***user) && *is_listed);
        let arrived = arrived.map(|(user, _)| user.to_string()).collect();
        if let Some(roll) = roll.as_mut().filter(|_| !left.is_empty())
            && !roll.may_leave(Instant::now(), || self.has_silent_member())
        {
            left.clear();
            if roll.is_empty() {
                self.changed.notify_one();
            }
            roll.waiting.insert(room.clone());
        }
        (arrived, left.into_iter().map(str::to_owned).collect())
    }

    fn has_silent_member(&self) -> bool {
        let View { voters, learners, .. } = self.node.engine.view();
        !voters.iter().chain(&learners).all(|member| self.node.is_responsive(member))
    }

    pub(crate) fn on_presence_report(&self, from: &NodeName, report: PresenceReport) {
        let mut roll = lock(&self.roll);
        let Some(roll) = &mut *roll else { return };
        let was_empty = roll.is_empty();
        if !roll.apply_report(from, report, Instant::now()) {
            match *from == self.node.me().name {
                true => self.send_whole_list(),
                false => self.node.post(from, kind::PRESENCE_WANTED, Bytes::new()),
            }
        } else if was_empty {
            self.changed.notify_one();
        }
        if !roll.changed.is_empty() {
            self.node.wake.notify_one();
        }
    }

    pub(crate) fn send_whole_list(&self) {
        lock(&self.own).synced_with = None;
        self.changed.notify_one();
    }

    /// The task that sends this node's reports, and expires users on the leader.
    pub(crate) async fn track_presence(self: Arc<Self>) {
        loop {
            let has_users = !lock(&self.own).views.is_empty();
            let is_idle = !has_users && lock(&self.roll).as_ref().is_none_or(Roll::is_empty);
            if is_idle {
                self.changed.notified().await;
            } else {
                let _ = timeout(REPORT_PAUSE_MAX, self.changed.notified()).await;
            }
            match self.next_report() {
                Some((leader, report)) if leader == self.node.me().name => self.on_presence_report(&leader, report),
                Some((leader, report)) => self.node.post(&leader, kind::PRESENCE, report.encode()),
                None => {}
            }
            if let Some(roll) = &mut *lock(&self.roll) {
                roll.expire(Instant::now());
                roll.may_leave(Instant::now(), || self.has_silent_member());
                if !roll.changed.is_empty() {
                    self.node.wake.notify_one();
                }
            }
            sleep(REPORT_PAUSE_MIN).await;
        }
    }

    /// Returns the leader and the report for it. A node without users is silent: if its last report is lost, the leader
    /// expires its users.
    fn next_report(&self) -> Option<(NodeName, PresenceReport)> {
        let leader = self.node.engine.view().leader.map(|leader| leader.name);
        let own = &mut *lock(&self.own);
        let changed = std::mem::take(&mut own.changed);
        let synced_with = std::mem::replace(&mut own.synced_with, leader.clone().filter(|_| !own.views.is_empty()));
        let leader = leader.filter(|_| !own.views.is_empty() || !changed.is_empty())?;
        let is_whole = synced_with.as_ref() != Some(&leader);
        let (present, absent) = match is_whole {
            true => (own.views.keys().cloned().collect(), Vec::new()),
            false => changed.into_iter().partition(|visit| own.views.contains_key(visit)),
        };
        own.number += 1;
        let start = *own.start.get_or_insert_with(|| self.node.next_batch().1);
        Some((leader, PresenceReport { start, number: own.number, is_whole, present, absent }))
    }
}
