//! The groups of a relay. The nodes in a group receive each other's messages.
//!
//! Public names, flags and messages call a group a "room". It is unrelated to the rooms of a container.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::channel::inbox::Budget;
use crate::channel::lock::lock;
use crate::channel::shared::envelope::addressee;
use crate::channel::{Deliver, Inbox, InboxLimits, Message, Name};

/// All groups. A group exists while it has at least one node.
pub(super) struct Groups {
    inner: Mutex<GuestList>,
    /// The maximum number of nodes in all groups together.
    connections_max: usize,
    /// The maximum number of nodes in one group.
    guests_max: usize,
    waiting: Arc<Budget>,
}

/// The nodes of each group, by the number of their entry.
#[derive(Default)]
struct GuestList {
    groups: BTreeMap<String, BTreeMap<u64, Guest>>,
    entered: u64,
}

impl GuestList {
    fn guests(&self) -> usize {
        self.groups.values().map(BTreeMap::len).sum()
    }
}

struct Guest {
    name: Name,
    deliver: Deliver,
}

/// A node's membership in a group. Dropping it leaves the group.
pub(super) struct Seat {
    groups: Arc<Groups>,
    group: String,
    number: u64,
}

impl Groups {
    pub(super) fn new(connections_max: usize, guests_max: usize, waiting_bytes_max: usize) -> Groups {
        Groups {
            inner: Mutex::default(),
            connections_max,
            guests_max,
            waiting: Arc::new(Budget::new(waiting_bytes_max)),
        }
    }

    /// Enters a group. The inbox receives the other nodes' messages. The error says which limit was reached.
    pub(super) fn enter(self: &Arc<Self>, group: &str, name: Name) -> Result<(Seat, Inbox), &'static str> {
        let (deliver, inbox) = Inbox::within(InboxLimits::default(), Some(self.waiting.clone()));
        let mut inner = lock(&self.inner);
        if inner.guests() >= self.connections_max {
            return Err("the relay has reached its connection limit");
        }
        if inner.groups.get(group).map_or(0, BTreeMap::len) >= self.guests_max {
            return Err("the room has reached the relay's limit of nodes per room");
        }
        inner.entered += 1;
        let number = inner.entered;
        inner.groups.entry(group.into()).or_default().insert(number, Guest { name, deliver });
        drop(inner);
        Ok((Seat { groups: self.clone(), group: group.into(), number }, inbox))
    }

    /// The number of nodes in all groups.
    pub(super) fn guests(&self) -> usize {
        lock(&self.inner).guests()
    }
}

impl Seat {
    /// Forwards a node's message within its group: to the nodes with the recipient's name or, for a broadcast, to all
    /// others. Returns `false` if the recipient cannot be parsed from the bytes.
    pub(super) fn pass_on(&self, bytes: &Bytes) -> bool {
        let Ok((to, _)) = addressee(bytes) else { return false };
        let inner = lock(&self.groups.inner);
        let guests = inner.groups.get(&self.group).into_iter().flatten();
        for (_, guest) in guests.filter(|(number, _)| **number != self.number) {
            if to.is_empty() || *guest.name == *to {
                // A message that does not fit is dropped.
                guest.deliver.deliver(Message { from: guest.name.clone(), frame: bytes.clone() });
            }
        }
        true
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut inner = lock(&self.groups.inner);
        if let Some(guests) = inner.groups.get_mut(&self.group) {
            guests.remove(&self.number);
            if guests.is_empty() {
                inner.groups.remove(&self.group);
            }
        }
    }
}
