//! The identity of a signal's value, and the values of one signal as a page sees them.

use std::any::Any;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::runtime::SharedJson;
use smol_str::SmolStr;

/// The longest time for which a signal's value can last.
pub const SIGNAL_LIFE_MAX: Duration = Duration::from_secs(60);

/// The maximum size of the JSON of a value from the application.
pub(super) const PUBLISHED_BYTES_MAX: usize = 32 << 10;

/// The maximum size of a value together with its sender and caller.
pub(super) const ITEM_BYTES_MAX: usize = PUBLISHED_BYTES_MAX + 4096;

/// `None` is the only state of a container without rooms.
pub(super) type Room = Option<RoomName>;

/// A page or another publisher, in one run of one node. The order of the fields is that of the values that a page gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SenderId {
    pub(super) number: u64,
    pub(super) start: u64,
}

impl fmt::Display for SenderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.start, self.number)
    }
}

/// Only the latest value of each key counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SignalKey {
    pub(super) room: Room,
    pub(super) name: SmolStr,
    pub(super) sender: SenderId,
}

impl SignalKey {
    /// Returns the lowest key of a signal. With an empty name, it is the lowest of the room.
    pub(super) fn first(room: &Room, name: &str) -> SignalKey {
        SignalKey { room: room.clone(), name: name.into(), sender: SenderId::default() }
    }
}

/// The JSON of each sender's item, sorted by sender. A page sees an object with the senders' ids as keys.
pub(super) struct Values(pub(super) Vec<(SenderId, Arc<str>)>);

impl Values {
    fn get(&self, sender: SenderId) -> Option<&Arc<str>> {
        self.0.binary_search_by_key(&sender, |(sender, _)| *sender).ok().map(|at| &self.0[at].1)
    }
}

impl SharedJson for Values {
    /// Returns an upper bound.
    fn bytes(&self) -> usize {
        2 + self.0.iter().map(|(_, item)| item.len() + 37).sum::<usize>()
    }

    fn json(&self) -> String {
        let mut json = String::from("{");
        for (nth, (sender, item)) in self.0.iter().enumerate() {
            let _ = write!(json, "{}\"{sender}\":{item}", if nth == 0 { "" } else { "," });
        }
        json + "}"
    }

    fn patch_from(&self, earlier: &dyn SharedJson) -> Option<Vec<u8>> {
        let earlier: &Values = (earlier as &dyn Any).downcast_ref()?;
        let mut patch = String::from("[");
        for (sender, _) in earlier.0.iter().filter(|(sender, _)| self.get(*sender).is_none()) {
            let _ = write!(patch, r#"{{"op":"remove","path":"/{sender}"}},"#);
        }
        for (sender, item) in self.0.iter().filter(|(sender, item)| earlier.get(*sender) != Some(item)) {
            let operation = if earlier.get(*sender).is_some() { "replace" } else { "add" };
            let _ = write!(patch, r#"{{"op":"{operation}","path":"/{sender}","value":{item}}},"#);
        }
        patch.truncate(patch.trim_end_matches(',').len());
        Some((patch + "]").into_bytes())
    }
}
