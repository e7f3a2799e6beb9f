//! The signal that a page sends and receives on one connection, checked after each update.
//!
//! Its value is the number of the connection and a counter. The hidden view that reports the state's trail is opened in the
//! same room, so the page knows the state on which the audience was asked.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::pages::{Page, Signal, Watch};
use conflux::{Caller, RoomName, SIGNAL_LIFE_MAX};
use serde_json::Value;
use tokio::time::Instant;

use crate::base::patch;
use crate::base::violation::{Checked, hold};
use crate::subject::observed::{COUNTER_SIGNAL, POSITION_VIEW, is_in_audience};

/// The id of the subscription. Its companion has the next one, and the page's views have lower ones.
pub(super) const SUBSCRIPTION: u32 = 1 << 30;

/// Without faults, a value arrives or ends within this time. That includes a node's silence.
const SPREAD_MAX: Duration = Duration::from_secs(6);

/// The latest signal of one connection.
pub(super) struct Sent {
    room: Option<RoomName>,
    count: u64,
    /// When it was sent, or when the connection was closed.
    at: Instant,
    is_closed: bool,
}

/// The signals of all connections, by their numbers.
pub(super) type Senders = Arc<Mutex<Vec<Sent>>>;

/// The signals that one connection of a page sends and watches.
pub(super) struct PageSignals {
    senders: Senders,
    number: usize,
    room: Option<RoomName>,
    opened: Instant,
    /// The items by their ids, or `None` while the user is not in the audience.
    held: Option<Value>,
    /// The index of the state on which the audience was last asked.
    index: Option<u64>,
    /// The highest count that each connection was seen with.
    seen: BTreeMap<usize, u64>,
}

impl PageSignals {
    pub(super) fn open(senders: &Senders, page: &mut Page, room: Option<RoomName>) -> PageSignals {
        let is_new = page.watch_view(SUBSCRIPTION, room.clone(), COUNTER_SIGNAL.into(), Vec::new(), Watch::Signals)
            && page.watch_view(SUBSCRIPTION + 1, room.clone(), POSITION_VIEW.into(), Vec::new(), Watch::Absent);
        assert!(is_new, "a connection subscribes once");
        let mut all = senders.lock().unwrap_or_else(PoisonError::into_inner);
        let opened = Instant::now();
        all.push(Sent { room: room.clone(), count: 0, at: opened, is_closed: false });
        PageSignals {
            senders: senders.clone(),
            number: all.len() - 1,
            room,
            opened,
            held: None,
            index: None,
            seen: BTreeMap::new(),
        }
    }

    fn senders(&self) -> MutexGuard<'_, Vec<Sent>> {
        self.senders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn send(&self, page: &mut Page) {
        let sent = &mut self.senders()[self.number];
        sent.count += 1;
        sent.at = Instant::now();
        let args = vec![self.number.into(), sent.count.into()];
        page.signal(Signal { room: self.room.clone(), name: COUNTER_SIGNAL.into(), args, ttl: SIGNAL_LIFE_MAX });
    }

    /// Returns the count of each connection that has a value.
    fn counts(&self) -> BTreeMap<usize, u64> {
        let items = self.held.iter().filter_map(Value::as_object).flat_map(|items| items.values());
        items.filter_map(|item| Some((item["value"][0].as_u64()? as usize, item["value"][1].as_u64()?))).collect()
    }

    pub(super) fn update(&mut self, items: &[Value], user: &Caller) -> Checked {
        for item in items {
            if item["id"] != SUBSCRIPTION {
                self.index = item["error"]["data"]["length"].as_u64();
            } else if let Some(changes) = item.get("patch") {
                let is_patched = self.held.as_mut().and_then(|held| patch::apply(held, changes)).is_some();
                hold!(SignalOrder, is_patched, "the signals cannot be updated by {item}")?;
            } else {
                self.held = item.get("value").cloned();
            }
        }
        if let Some(index) = self.index {
            let receives = self.held.is_some();
            let user_id = user.id();
            let is_right = receives == is_in_audience(index, user);
            hold!(
                SignalAudience,
                is_right,
                "whether {user_id} receives signals is {receives}, against the state at {index}"
            )?;
        }
        self.counts().into_iter().try_for_each(|(sender, count)| {
            let before = self.seen.insert(sender, count).unwrap_or(0);
            hold!(SignalOrder, before <= count, "connection {sender} has the value {count} after {before}")?;
            hold!(SignalAudience, self.senders()[sender].room == self.room, "connection {sender} is in another room")
        })
    }

    /// Returns whether the page has exactly the latest values of the open connections. Fails if that takes too long after
    /// the faults have ended at `healed`.
    pub(super) fn are_current(&self, healed: Instant) -> Result<bool, crate::base::violation::Wrong> {
        let counts = self.counts();
        let senders = self.senders();
        let mut are_current = true;
        for (sender, sent) in
            senders.iter().enumerate().filter(|(_, sent)| self.held.is_some() && sent.room == self.room)
        {
            let held = counts.get(&sender).copied();
            let wanted = Some(sent.count).filter(|count| *count > 0 && !sent.is_closed);
            let may_have_expired = held.is_none() && sent.at.elapsed() + SPREAD_MAX > SIGNAL_LIFE_MAX;
            if held != wanted && !may_have_expired {
                let late = sent.at.max(healed).max(self.opened).elapsed();
                hold!(
                    SignalEnd,
                    late <= SPREAD_MAX,
                    "connection {sender} has the value {held:?}, not {wanted:?}, after {late:?}"
                )?;
                are_current = false;
            }
        }
        Ok(are_current)
    }
}

impl Drop for PageSignals {
    fn drop(&mut self) {
        let sent = &mut self.senders()[self.number];
        sent.is_closed = true;
        sent.at = Instant::now();
    }
}
