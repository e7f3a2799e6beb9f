//! States serialized as JSON. They may be large, so concurrent readers share one buffer, and the total bytes in transit
//! are limited.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex as Lock, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use conflux::json::JsonState;
use conflux::{Index, JsonNode, Status};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::config::options::Limits;
use crate::context::blocking::blocking;
use crate::context::scope::Scope;
use crate::protocol::event_id::HistoryId;
use crate::protocol::response::Refused;

/// The bytes of serialized state that one semaphore permit stands for. There are too few permits to count single bytes.
const UNIT: usize = 1 << 10;

/// Serializes a node's state for readers, shares the newest result among them, and limits the bytes in transit.
pub(crate) struct States {
    /// The newest shared state. The lock allows one serialization at a time.
    newest: Mutex<Weak<Shown>>,
    /// Keeps the newest state alive while readers that may share it are waiting.
    held: Lock<Option<Arc<Shown>>>,
    /// The number of waiting readers.
    waiting: AtomicUsize,
    /// Allows one serialization of an unshared state at a time.
    unshared: Mutex<()>,
    capacity: Arc<Semaphore>,
    units_max: u32,
    /// The units of all [`Reserved`] bytes for which no permit was free.
    total_deficit: Arc<AtomicUsize>,
    /// How long to wait for permits. A client that stalls for this long is disconnected, which frees its permits.
    patience: Duration,
}

/// Tells whether a cached state is still valid: while this value is unchanged, each index identifies exactly one state.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Era {
    history: HistoryId,
    /// How often the node's state diverged and was replaced by the majority's, which can happen at the same index.
    parted: u64,
    is_mending: bool,
}

impl Era {
    fn of(status: &Status) -> Era {
        Era { history: HistoryId::of(status), parted: status.parted, is_mending: status.is_mending }
    }
}

/// A state serialized as `{"index", "state"}`. It counts against the limit of bytes in transit until it is dropped.
pub(crate) struct Shown {
    pub(crate) index: Index,
    pub(crate) history: HistoryId,
    era: Era,
    json: CachedState,
}

struct CachedState {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for CachedState {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Bytes that count against the limit of bytes in transit until this is dropped.
pub(crate) struct Reserved {
    _permit: Option<OwnedSemaphorePermit>,
    deficit: usize,
    total_deficit: Arc<AtomicUsize>,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.total_deficit.fetch_sub(self.deficit, Ordering::SeqCst);
    }
}

/// Keeps a serialized state alive, and so shareable, while its text is being sent.
struct SharedStateText(Arc<Shown>);

impl AsRef<[u8]> for SharedStateText {
    fn as_ref(&self) -> &[u8] {
        &self.0.json.bytes
    }
}

impl Shown {
    pub(crate) fn bytes(self: Arc<Shown>) -> Bytes {
        Bytes::from_owner(SharedStateText(self))
    }
}

/// Counts a reader that is waiting for the newest state.
struct ReaderGuard<'a>(&'a States);

impl Drop for ReaderGuard<'_> {
    fn drop(&mut self) {
        if self.0.waiting.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.hold(None);
        }
    }
}

fn busy() -> Refused {
    Refused::busy("too many states are being sent to readers; try again in a moment")
}

fn written(index: Index, state: &dyn JsonState) -> Vec<u8> {
    let mut text = format!("{{\"index\":{index},\"state\":").into_bytes();
    state.write(&mut text);
    text.push(b'}');
    text
}

impl States {
    pub(crate) fn new(limits: &Limits) -> States {
        let units = (limits.states_bytes_max / UNIT).clamp(1, Semaphore::MAX_PERMITS.min(u32::MAX as usize));
        States {
            newest: Mutex::default(),
            held: Lock::default(),
            waiting: AtomicUsize::new(0),
            unshared: Mutex::default(),
            capacity: Arc::new(Semaphore::new(units)),
            units_max: u32::try_from(units).unwrap_or(u32::MAX),
            total_deficit: Arc::default(),
            patience: limits.stall_time,
        }
    }

    /// Counts bytes that exist already, even if they exceed the limit. Check [`States::is_full`] before producing them.
    pub(crate) fn reserve(&self, bytes: usize) -> Reserved {
        let units = bytes / UNIT + 1;
        let free = u32::try_from(units.min(self.capacity.available_permits())).unwrap_or(u32::MAX);
        let permit = self.capacity.clone().try_acquire_many_owned(free).ok();
        let deficit = units - permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        self.total_deficit.fetch_add(deficit, Ordering::SeqCst);
        Reserved { _permit: permit, deficit, total_deficit: self.total_deficit.clone() }
    }

    /// Returns whether the bytes in transit have reached the limit.
    pub(crate) fn is_full(&self) -> bool {
        self.capacity.available_permits() <= self.total_deficit.load(Ordering::SeqCst)
    }

    /// Returns a state at least as new as the node's at the time of the call. Concurrent callers share it, unless it is
    /// the state of a room.
    pub(crate) async fn newest(&self, scope: &Scope) -> Result<Arc<Shown>, Refused> {
        let node = &scope.node;
        if scope.is_room {
            let _one = timeout(self.patience, self.unshared.lock()).await.map_err(|_| busy())?;
            let era = Era::of(&node.status());
            return self.serialize(node.clone(), era).await;
        }
        let asked = node.status();
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let waiting = ReaderGuard(self);
        let mut newest = timeout(self.patience, self.newest.lock()).await.map_err(|_| busy())?;
        let now = node.status();
        let era = Era::of(&now);
        let least = if Era::of(&asked) == era { asked.index } else { now.index };
        if let Some(shown) = newest.upgrade().filter(|shown| shown.era == era && shown.index >= least) {
            return Ok(shown);
        }
        // A state that is too old for this reader is also too old for later ones.
        self.hold(None);
        let shown = self.serialize(node.clone(), era).await?;
        // Do not share a state that was replaced in the meantime.
        if Era::of(&node.status()) == era {
            *newest = Arc::downgrade(&shown);
            if self.waiting.load(Ordering::SeqCst) > 1 {
                self.hold(Some(shown.clone()));
            }
        }
        drop(newest);
        drop(waiting);
        Ok(shown)
    }

    async fn serialize(&self, node: Arc<dyn JsonNode>, era: Era) -> Result<Arc<Shown>, Refused> {
        let (index, bytes) = blocking(move || {
            let (index, state) = node.writable_state(false);
            (index, written(index, &*state))
        })
        .await?;
        let json = self.with_permit(bytes).await?;
        Ok(Arc::new(Shown { index, history: era.history, era, json }))
    }

    /// Serializes a state without sharing it with readers of the newest state.
    pub(crate) async fn unshared(
        &self,
        make: impl Future<Output = Result<(Index, Arc<dyn JsonState>), Refused>>,
    ) -> Result<Bytes, Refused> {
        let _one = timeout(self.patience, self.unshared.lock()).await.map_err(|_| busy())?;
        let (index, state) = make.await?;
        let bytes = blocking(move || written(index, &*state)).await?;
        self.counted(bytes).await
    }

    /// Waits until `bytes` fit into the limit of bytes in transit. They count against it until the result is dropped.
    pub(crate) async fn counted(&self, bytes: Vec<u8>) -> Result<Bytes, Refused> {
        Ok(Bytes::from_owner(self.with_permit(bytes).await?))
    }

    async fn with_permit(&self, bytes: Vec<u8>) -> Result<CachedState, Refused> {
        // A state above the limit takes all permits.
        let units = u32::try_from(bytes.len() / UNIT + 1).unwrap_or(u32::MAX).min(self.units_max);
        let permit =
            timeout(self.patience, self.capacity.clone().acquire_many_owned(units)).await.map_err(|_| busy())?;
        Ok(CachedState { bytes, _permit: permit.expect("it is never closed") })
    }

    fn hold(&self, shown: Option<Arc<Shown>>) {
        *self.held.lock().unwrap_or_else(PoisonError::into_inner) = shown;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    async fn state(text: String) -> Result<(Index, Arc<dyn JsonState>), Refused> {
        Ok((Index(1), Arc::new(Value::from(text))))
    }

    #[test]
    fn reserved_bytes_count_beyond_the_limit() {
        let states = States::new(&Limits { states_bytes_max: 64 << 10, ..Limits::default() });
        let small = states.reserve(10 << 10);
        assert!(!states.is_full());
        let large = states.reserve(1 << 20);
        drop(small);
        assert!(states.is_full());
        drop(large);
        assert!(!states.is_full());
    }

    #[tokio::test]
    async fn bytes_in_flight_are_bounded() {
        let limits = Limits { states_bytes_max: 64 << 10, stall_time: Duration::from_millis(20), ..Limits::default() };
        let states = States::new(&limits);
        let large = || states.unshared(state("x".repeat(40 << 10)));
        let first = large().await.expect("there is room");
        assert_eq!(large().await.expect_err("there is none").code(), "busy");
        states.unshared(state(String::new())).await.expect("there is room for a small one");
        drop(first);
        drop(large().await.expect("there is room again"));
        // Larger than the whole limit.
        let whole = states.unshared(state("x".repeat(1 << 20))).await;
        let whole = whole.expect("it is alone");
        assert_eq!(large().await.expect_err("there is none").code(), "busy");
        drop(whole);
        large().await.expect("there is room again");
    }
}
