//! Compares the nodes' sleeping rooms with the history's state in which none sleeps.

use std::sync::Arc;

use conflux::Node;
use conflux::sleep::AllRooms;

use crate::base::names::name;
use crate::base::violation::{Checked, Promise, Wrong};
use crate::check::has_same_rooms;
use crate::cluster::World;
use crate::cluster::slot::Excuse;
use crate::subject::observed::Observed;

/// While a run lasts, each new state of a node has one of this many rooms read.
const READ_EVERY: u64 = 8;

impl World {
    /// Checks that only a flipped bit has damaged a node's cold store. No crash may.
    pub(crate) fn check_cold_store(&self, node: usize, notice: Option<&str>) {
        let Some(notice) = notice.filter(|notice| notice.contains("rooms is damaged")) else { return };
        self.count("cold store damaged");
        if !self.known().slots[node].excuses.contains(&Excuse::Damage) {
            self.note(Wrong::new(Promise::Sleep, format!("{}: {notice}", name(node))));
        }
    }

    fn compare(&self, all: &AllRooms<Observed>, is_complete: bool, what: &str) -> Checked {
        let index = all.index.0;
        let Some(whole) = self.known().history.kept_state(index) else { return Ok(()) };
        let is_selected = |nth: usize| is_complete || (nth as u64 + index).is_multiple_of(READ_EVERY);
        has_same_rooms(all, &whole.state, is_selected, &format!("{what} at {index}"), is_complete)
    }

    /// Checks some of a node's rooms. Its disk may fail.
    pub(super) fn sample_rooms(&self, node: usize, opened: &Node<Observed>) {
        if self.subject.rooms_awake.is_some() {
            self.check(self.compare(&opened.all_rooms(), false, &format!("on {}", name(node))));
        }
    }

    /// Checks all rooms of a healthy node, and those of its backup.
    pub(crate) async fn check_all_rooms(&self, node: usize, opened: &Node<Observed>) -> Checked {
        if self.subject.rooms_awake.is_none() {
            return Ok(());
        }
        self.compare(&opened.all_rooms(), true, &format!("on {}", name(node)))?;
        let failed = |why: String| Wrong::new(Promise::Sleep, format!("the backup of {} fails: {why}", name(node)));
        let backup = opened.backup().await.map_err(|error| failed(error.to_string()))?;
        let container = Arc::clone(self.known().history.store().container());
        let store = backup.store(container).map_err(|error| failed(error.to_string()))?;
        self.compare(&store.all_rooms(), true, &format!("in the backup of {}", name(node)))
    }
}
