//! The leader's record of which users are present at which nodes. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::{NodeName, RoomName};
use tokio::time::Instant;

use crate::node::presence::report::{PresenceReport, Visit};

/// A user stays present for this long after their last view closed. A new leader lets no user leave for this long.
const GRACE: Duration = Duration::from_secs(10);

/// The users of a silent node stay present for this long, so that their pages can move. A page gives up a frozen node
/// after 15 s (`SILENCE_MS` in `connection.js`), and may lose more time on a second attempt and on signing in.
const SILENT_GRACE: Duration = Duration::from_secs(30);

/// How far a new leader is in waiting for reports, before it lets users leave.
#[derive(Clone, Copy, Default)]
enum Wait {
    /// It began to lead at this time.
    Since(Instant),
    /// A member is silent, and its pages may move until this time.
    Until(Instant),
    #[default]
    Over,
}

/// The users at one node, as of its last report.
struct NodeList {
    start: u64,
    number: u64,
    reported_at: Instant,
    visits: BTreeSet<Visit>,
}

/// The evidence that one user is present in a room.
struct ListedUser {
    /// The number of nodes that list the user.
    nodes: usize,
    /// The end of the grace period, which counts only while `nodes` is 0.
    until: Instant,
}

#[derive(Default)]
pub(super) struct Roll {
    nodes: BTreeMap<NodeName, NodeList>,
    rooms: BTreeMap<Option<RoomName>, BTreeMap<Arc<str>, ListedUser>>,
    leaving: BTreeSet<(Instant, Visit)>,
    /// The rooms whose users have changed.
    pub(super) changed: BTreeSet<Option<RoomName>>,
    wait: Wait,
    /// The rooms with users who leave when the wait is over, unless a node reports them.
    pub(super) waiting: BTreeSet<Option<RoomName>>,
}

impl Roll {
    /// Creates the record of a leader whose term begins `now`.
    pub(super) fn new(now: Instant) -> Roll {
        let wait = if bugs::is(Bug::PresenceWithoutGrace) { Wait::Over } else { Wait::Since(now) };
        Roll { wait, ..Roll::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.rooms.is_empty() && self.waiting.is_empty()
    }

    /// Returns whether users may leave. A new leader does not know the users of a silent member, such as the frozen
    /// leader before it, so all users stay until those have had time to move.
    pub(super) fn may_leave(&mut self, now: Instant, has_silent_member: impl FnOnce() -> bool) -> bool {
        if let Wait::Since(since) = self.wait
            && now >= since + GRACE
        {
            self.wait = if has_silent_member() { Wait::Until(since + SILENT_GRACE) } else { Wait::Over };
        }
        let may_leave = match self.wait {
            Wait::Since(_) => false,
            Wait::Until(until) => now >= until,
            Wait::Over => true,
        };
        if may_leave {
            self.changed.append(&mut self.waiting);
        }
        may_leave
    }

    /// Returns the present users of a room, each with whether a node lists them now. The others are in their grace period.
    pub(super) fn users(&self, room: &Option<RoomName>) -> impl Iterator<Item = (&Arc<str>, bool)> {
        self.rooms.get(room).into_iter().flatten().map(|(user, seen)| (user, seen.nodes > 0))
    }

    pub(super) fn rooms(&self) -> impl Iterator<Item = &RoomName> {
        self.rooms.keys().flatten()
    }

    /// Applies a node's report. Returns `false` if earlier reports are missing, so that the whole list is needed.
    pub(super) fn apply_report(&mut self, from: &NodeName, report: PresenceReport, now: Instant) -> bool {
        let PresenceReport { start, number, is_whole, present, mut absent } = report;
        let last = self.nodes.get(from).filter(|list| list.start == start).map(|list| list.number);
        match last {
            Some(last) if number <= last => return true,
            Some(last) if number == last + 1 || bugs::is(Bug::PresenceGapIgnored) => {}
            _ if is_whole => {}
            Some(_) => {
                // The node is alive, so its users stay until the whole list arrives.
                self.nodes.entry(from.clone()).and_modify(|list| list.reported_at = now);
                return false;
            }
            None => return false,
        }
        let mut visits = self.nodes.remove(from).map(|list| list.visits).unwrap_or_default();
        if is_whole {
            absent = visits.difference(&present.iter().cloned().collect()).cloned().collect();
        }
        for visit in absent.into_iter().filter(|visit| visits.remove(visit)) {
            self.subtract(visit, now + GRACE);
        }
        for (room, user) in present.into_iter().filter(|visit| visits.insert(visit.clone())) {
            let seen =
                self.rooms.entry(room.clone()).or_default().entry(user).or_insert(ListedUser { nodes: 0, until: now });
            seen.nodes += 1;
            if seen.nodes == 1 {
                self.changed.insert(room);
            }
        }
        self.nodes.insert(from.clone(), NodeList { start, number, reported_at: now, visits });
        true
    }

    fn subtract(&mut self, visit: Visit, until: Instant) {
        let seen = self.rooms.get_mut(&visit.0).and_then(|users| users.get_mut(&visit.1));
        let seen = seen.expect("a node's users are counted");
        seen.nodes -= 1;
        seen.until = seen.until.max(until);
        if seen.nodes == 0 {
            self.leaving.insert((seen.until, visit));
        }
    }

    /// Removes the users of silent nodes, and the users whose grace period is over.
    pub(super) fn expire(&mut self, now: Instant) {
        let silent: Vec<_> = self.nodes.extract_if(.., |_, list| list.reported_at + SILENT_GRACE <= now).collect();
        for visit in silent.into_iter().flat_map(|(_, list)| list.visits) {
            self.subtract(visit, now);
        }
        while self.leaving.first().is_some_and(|(until, _)| *until <= now) {
            let Some((_, (room, user))) = self.leaving.pop_first() else { break };
            let Some(users) = self.rooms.get_mut(&room) else { continue };
            if users.get(&user).is_some_and(|seen| seen.nodes == 0 && seen.until <= now) {
                users.remove(&user);
                if users.is_empty() {
                    self.rooms.remove(&room);
                }
                self.changed.insert(room);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(number: u64, is_whole: bool, present: &[&str], absent: &[&str]) -> PresenceReport {
        let visits = |users: &[&str]| users.iter().map(|user| (None, Arc::from(*user))).collect();
        PresenceReport { start: 1, number, is_whole, present: visits(present), absent: visits(absent) }
    }

    fn users(roll: &mut Roll, now: Instant) -> String {
        roll.expire(now);
        roll.users(&None).map(|(user, _)| &**user).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_gap_needs_the_whole_list_and_repeats_are_ignored() {
        let mut roll = Roll::default();
        let node = NodeName::from("a");
        let now = Instant::now();
        assert!(!roll.apply_report(&node, report(1, false, &["anna"], &[]), now));
        assert!(roll.apply_report(&node, report(2, true, &["anna", "bob"], &[]), now));
        assert!(!roll.apply_report(&node, report(4, false, &[], &[]), now));
        assert!(roll.apply_report(&node, report(5, true, &["bob"], &[]), now));
        assert!(roll.apply_report(&node, report(2, true, &["anna", "bob"], &[]), now));
        assert!(roll.apply_report(&node, report(6, false, &[], &[]), now + GRACE / 2));
        assert_eq!(users(&mut roll, now + GRACE / 2), "anna bob");
        assert_eq!(users(&mut roll, now + GRACE), "bob");
        assert_eq!(users(&mut roll, now + SILENT_GRACE), "bob");
        assert_eq!(users(&mut roll, now + GRACE / 2 + SILENT_GRACE), "");
        assert!(roll.is_empty());
    }

    #[test]
    fn a_user_who_moves_between_nodes_stays() {
        let mut roll = Roll::default();
        let now = Instant::now();
        roll.apply_report(&"a".into(), report(1, true, &["anna"], &[]), now);
        roll.apply_report(&"a".into(), report(2, false, &[], &["anna"]), now);
        roll.apply_report(&"b".into(), report(1, true, &["anna"], &[]), now + GRACE / 2);
        assert_eq!(users(&mut roll, now + GRACE), "anna");
    }
}
