//! Notifies JavaScript of a node's committed state, and of answers.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

use conflux::sleep::{AllRooms, Sleeping, after};
use conflux::{Index, RoomError};
use serde_json::json;

use crate::container::JsContainer;
use crate::job_queue::JobQueue;

type Committed = AllRooms<JsContainer>;

/// The rooms that sleep from an index on.
#[derive(Clone)]
struct Sleepers {
    from: Index,
    rooms: Arc<Sleeping>,
    /// The index of an upgrade, and the position of the code that wrote the rows from before it.
    earlier: Option<(Index, usize)>,
}

pub(crate) struct Notifier {
    queue: Arc<JobQueue>,
    /// The number by which JavaScript identifies the node.
    node: u32,
    /// The action index and the handle number of the last state sent to JavaScript.
    last_sent: Mutex<Option<(Index, u64)>>,
    /// The sleeping rooms of the states that JavaScript may still read. Its thread must not wait for the node's locks.
    sleepers: Mutex<VecDeque<Sleepers>>,
}

impl Notifier {
    pub(crate) fn new(queue: Arc<JobQueue>, node: u32) -> Notifier {
        Notifier { queue, node, last_sent: Mutex::default(), sleepers: Mutex::default() }
    }

    /// Sends a state, unless JavaScript already has it or a later one.
    pub(crate) fn notify(&self, state: &Committed) {
        // Hold the lock while posting, so that states are sent in order.
        let mut last_sent = self.last_sent.lock().unwrap_or_else(PoisonError::into_inner);
        if is_news(&mut last_sent, state) {
            self.queue.post(|jobs| self.write(jobs, state));
        }
    }

    /// Sends answers in the format of [`outcome`](crate::outcome). The state is sent first, so that a caller sees the
    /// effect of its call.
    pub(crate) fn answer(&self, state: &Committed, answers: &str) {
        let mut last_sent = self.last_sent.lock().unwrap_or_else(PoisonError::into_inner);
        self.queue.post(|jobs| {
            if is_news(&mut last_sent, state) {
                self.write(jobs, state);
                jobs.push(',');
            }
            let _ = write!(jobs, "[\"answers\",{},[{answers}]]", self.node);
        });
    }

    fn write(&self, jobs: &mut String, state: &Committed) {
        let mut sleepers = self.sleepers.lock().unwrap_or_else(PoisonError::into_inner);
        let has_sleepers = state.sleeping.count() > 0;
        // The entry without rooms releases the last one with rooms.
        if has_sleepers || sleepers.back().is_some_and(|last| last.rooms.count() > 0) {
            let earlier = state.sweep.as_ref().and_then(|sweep| sweep.earlier.as_ref());
            let earlier = earlier.map(|(upgrade, before)| (*upgrade, before.position()));
            if sleepers.back().is_none_or(|last| !Arc::ptr_eq(&last.rooms, &state.sleeping) || last.earlier != earlier)
            {
                sleepers.push_back(Sleepers { from: state.index, rooms: state.sleeping.clone(), earlier });
            }
        }
        let _ = write!(jobs, "[\"state\",{},{},{},{has_sleepers}]", self.node, state.state.number(), state.index);
    }

    /// Returns the rooms that sleep at `index`, and forgets those of earlier states.
    fn sleepers(&self, index: Index) -> Option<Sleepers> {
        let mut sleepers = self.sleepers.lock().unwrap_or_else(PoisonError::into_inner);
        while sleepers.get(1).is_some_and(|next| next.from <= index) {
            sleepers.pop_front();
        }
        sleepers.front().cloned()
    }

    /// Records that JavaScript has reached `index`.
    pub(crate) fn reach(&self, index: Index) {
        self.sleepers(index);
    }

    /// Reads the disk for the state at `index`. With a room, returns the JSON of its state's text and of the position of
    /// the code that must convert it, or `null`. Without one, returns the names of all sleeping rooms.
    pub(crate) fn read_sleeping(&self, index: Index, room: Option<&str>) -> Result<String, RoomError> {
        let Some(Sleepers { rooms, earlier, .. }) = self.sleepers(index) else { return Ok("null".into()) };
        if let Some(room) = room {
            let found = rooms.get(room)?.and_then(|stored| {
                let earlier = earlier.filter(|(upgrade, _)| stored.index < *upgrade).map(|(_, position)| position);
                Some(json!([String::from_utf8_lossy(&stored.row?.bytes), earlier]))
            });
            return Ok(found.unwrap_or_default().to_string());
        }
        let mut names: Vec<String> = Vec::new();
        loop {
            let rows = rooms.rows_from(&names.last().map(|last| after(last)).unwrap_or_default(), (256, 1 << 20))?;
            if rows.is_empty() {
                return Ok(json!(names).to_string());
            }
            names.extend(rows.iter().map(|(room, _)| room.to_string()));
        }
    }
}

/// Returns whether this state differs from the last one sent and is not older. If so, records it as sent.
fn is_news(last_sent: &mut Option<(Index, u64)>, state: &Committed) -> bool {
    if last_sent.is_some_and(|(index, number)| state.index < index || state.state.number() == number) {
        return false;
    }
    *last_sent = Some((state.index, state.state.number()));
    true
}
