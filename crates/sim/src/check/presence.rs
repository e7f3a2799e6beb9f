//! No user who keeps a view is reported as left. Once the faults have ended, a state records the users with views and no
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux::RoomName;
use tokio::time::Instant;

use crate::base::display::in_room;
use crate::base::violation::{Checked, hold};

/// The leader may learn of a view this late, because reports can be lost.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct PresenceChecks {
    /// The users whom each room's committed state records, if it tracks them.
    recorded: BTreeMap<Option<RoomName>, BTreeSet<String>>,
    /// For each page and room with a granted view: the user, and since when the page has had one without a break.
    granted: BTreeMap<(u64, Option<RoomName>), (String, Instant)>,
    /// Whether the container has declined to record a user who arrived.
    is_selective: bool,
}

impl PresenceChecks {
    pub(crate) fn list(&mut self, room: &Option<RoomName>, users: Option<Vec<String>>) {
        self.recorded.remove(room);
        self.recorded.extend(users.map(|users| (room.clone(), BTreeSet::from_iter(users))));
    }

    /// Records the rooms in which a page has a granted view now.
    pub(crate) fn grant(&mut self, page: u64, user: &str, rooms: BTreeSet<Option<RoomName>>) {
        self.granted.retain(|(of, room), _| *of != page || rooms.contains(room));
        for room in rooms {
            self.granted.entry((page, room)).or_insert_with(|| (user.to_owned(), Instant::now()));
        }
    }

    fn viewers(&self, room: &Option<RoomName>, for_at_least: Duration) -> BTreeSet<String> {
        let viewers = self.granted.iter().filter(|((_, of), (_, since))| of == room && since.elapsed() >= for_at_least);
        viewers.map(|(_, (user, _))| user.clone()).collect()
    }

    /// Is called after a presence call was decided, and its state [listed](Self::list).
    pub(crate) fn offered(&mut self, room: &Option<RoomName>, arrived: &[String]) {
        let declines = |users: &BTreeSet<String>| arrived.iter().any(|user| !users.contains(user));
        self.is_selective |= self.recorded.get(room).is_some_and(declines);
    }

    /// Checks the users whom a committed presence call reports as left.
    pub(crate) fn left(&self, room: &Option<RoomName>, left: &[String]) -> Checked {
        let viewers = self.viewers(room, GRACE);
        let stayed: Vec<_> = left.iter().filter(|user| viewers.contains(*user)).collect();
        let place = in_room(room.as_ref());
        hold!(Presence, stayed.is_empty(), "{stayed:?} are reported as left{place}, but kept a view for over {GRACE:?}")
    }

    /// Checks that the states record no user without a view, and, unless the container is selective, all with one.
    pub(crate) fn are_exact(&self) -> Checked {
        for (room, recorded) in &self.recorded {
            let viewers = self.viewers(room, Duration::ZERO);
            let place = in_room(room.as_ref());
            let ghosts: Vec<_> = recorded.difference(&viewers).collect();
            hold!(Presence, ghosts.is_empty(), "{ghosts:?} are present{place} without a view")?;
            let missing: Vec<_> = viewers.difference(recorded).collect();
            hold!(Presence, missing.is_empty() || self.is_selective, "{missing:?} have a view{place}, but are absent")?;
        }
        Ok(())
    }
}
