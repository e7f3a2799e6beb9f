//! One sender of signals: a page, an attempt of an effect, or the application.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use crate::signals::board::Board;
use crate::signals::values::{PUBLISHED_BYTES_MAX, SIGNAL_LIFE_MAX, SenderId, SignalKey};

/// How long a signal's value lasts by default, unless its sender replaces it.
pub const SIGNAL_LIFE: Duration = Duration::from_secs(10);

/// The maximum size of the JSON of a user's value.
const USER_BYTES_MAX: usize = 4 << 10;

/// The maximum number of values that one page has at a time.
const PAGE_VALUES_MAX: usize = 64;

/// The application's values outlast their publisher by this long, so that they stay until an effect's result is shown.
const LINGER: Duration = Duration::from_secs(1);

/// The number of an attempt's sender has the leader's term above this many bits. One run of a node creates fewer senders.
const TERM_SHIFT: u32 = 40;

/// Sends signals on behalf of the application, without running their functions. Subscribers see the caller `null`.
///
/// Each publisher has one value for each room and name. Its values vanish a second after it is dropped. See
/// [`Node::publisher`](crate::Node::publisher) and [`EffectCall::publish`](crate::EffectCall::publish).
pub struct Publisher {
    board: Arc<Board>,
    id: SenderId,
    /// The JSON of the caller.
    caller: String,
    is_page: bool,
    /// The hash of the network address that pays for the values, or 0.
    source: u64,
    /// The keys that may have a value, and their number at which those without one are removed.
    keys: Mutex<(BTreeSet<SignalKey>, usize)>,
}

// `EffectCall` was released with these traits. The board's locks ignore poisoning.
impl UnwindSafe for Publisher {}
impl RefUnwindSafe for Publisher {}

/// The reason that a signal was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SignalError(String);

impl Publisher {
    /// Creates the sender for a page of the user `caller`, or for the application.
    #[doc(hidden)]
    #[must_use]
    pub fn new(board: Arc<Board>, caller: Option<&str>) -> Publisher {
        let id = board.new_sender();
        let keys = Mutex::new((BTreeSet::new(), PAGE_VALUES_MAX));
        Publisher { board, id, caller: json!(caller).to_string(), is_page: caller.is_some(), source: 0, keys }
    }

    /// Creates the sender for an attempt of an effect, on the leader of `term`. Its values follow those of all earlier attempts,
    /// which an earlier leader may have made.
    pub(crate) fn of_attempt(board: Arc<Board>, term: u64) -> Publisher {
        let mut publisher = Publisher::new(board, None);
        publisher.id.number |= term << TERM_SHIFT;
        publisher
    }

    /// Counts the values against the share of the network address with this hash.
    pub(crate) fn at_address(mut self, source: u64) -> Publisher {
        self.source = source;
        self
    }

    /// Sends a value to the audience of the signal `name`, in place of this publisher's previous one. It lasts for `life`.
    /// A value that is `null` as JSON withdraws the previous one.
    ///
    /// # Errors
    /// Fails if the room has no such signal, `life` exceeds [`SIGNAL_LIFE_MAX`], or the value is not JSON of at most 32 KiB.
    pub fn publish(
        &self,
        room: Option<&RoomName>,
        name: &str,
        value: &(impl Serialize + ?Sized),
        life: Duration,
    ) -> Result<(), SignalError> {
        if !(self.board.has_signal)(room, name) {
            let place = room.map_or_else(|| "without a room".into(), |room| format!("in the room {:?}", &**room));
            return Err(SignalError(format!("there is no signal {name:?} {place}: declare it in the container")));
        }
        if life.is_zero() || life > SIGNAL_LIFE_MAX {
            return Err(SignalError(format!("a signal must last for more than 0 and at most 60 s, not {life:?}")));
        }
        self.board.count(&room.cloned());
        let json = serde_json::to_string(value);
        self.send(room, name, &json.map_err(|error| SignalError(format!("the signal is not JSON: {error}")))?, life)
    }

    /// Sets a value that is JSON text. After an error, the previous value is withdrawn.
    pub(crate) fn send(
        &self,
        room: Option<&RoomName>,
        name: &str,
        json: &str,
        life: Duration,
    ) -> Result<(), SignalError> {
        let key = SignalKey { room: room.cloned(), name: name.into(), sender: self.id };
        let (keys, sweep_at) = &mut *self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes_max = if self.is_page { USER_BYTES_MAX } else { PUBLISHED_BYTES_MAX };
        if json == "null" || json.len() > bytes_max {
            keys.remove(&key);
            self.board.withdraw(key, Duration::ZERO);
            let too_large =
                || format!("the signal {name} has {} bytes as JSON; at most {bytes_max} are allowed", json.len());
            return if json == "null" { Ok(()) } else { Err(SignalError(too_large())) };
        }
        if !keys.contains(&key) {
            if keys.len() >= *sweep_at {
                keys.retain(|key| self.board.contains(key));
                *sweep_at = if self.is_page { PAGE_VALUES_MAX } else { 2 * keys.len() + PAGE_VALUES_MAX };
            }
            if keys.len() >= *sweep_at {
                return Err(SignalError(format!("a page may have at most {PAGE_VALUES_MAX} signals at a time")));
            }
            keys.insert(key.clone());
        }
        let item = format!(r#"{{"id":"{}","caller":{},"value":{json}}}"#, self.id, self.caller);
        match self.board.set(key, item.into(), self.source, Instant::now() + life.min(SIGNAL_LIFE_MAX)) {
            true => Ok(()),
            false => Err(SignalError(format!(
                "the values of the signal {name} take too much memory: send smaller or fewer ones"
            ))),
        }
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        if self.is_page && bugs::is(Bug::SignalsOutlivePage) {
            return;
        }
        let (keys, _) = std::mem::take(self.keys.get_mut().unwrap_or_else(PoisonError::into_inner));
        for key in keys {
            self.board.withdraw(key, if self.is_page { Duration::ZERO } else { LINGER });
        }
    }
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Publisher({})", self.id)
    }
}
