//! Computes state patches once and shares them among all `/follow` clients.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use conflux::json::JsonState;
use conflux::json_patch::PATCH_BYTES_MAX;
use conflux::{Index, JsonNews, JsonNode};
use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use rand::RngExt;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use crate::context::blocking::blocking;
use crate::context::state_cache::States;
use crate::protocol::event_id::HistoryId;
use crate::protocol::response::Refused;

/// Limits on the patches kept for lagging clients, by count and by bytes.
const PATCHES_MAX: usize = 256;

const PATCHES_BYTES_MAX: usize = 4 * PATCH_BYTES_MAX;

/// After computing a patch, the task pauses this many times as long as that took, to limit its CPU use.
const PAUSES: u32 = 3;

/// The longest pause between patches. A diff that took longer mostly waited for the thread that owns the state.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long patches are still computed after the last client leaves, so that a briefly hidden browser tab can resume.
const LINGER: Duration = Duration::from_secs(60);

/// A weak handle to the patches that all `/follow` clients share. It expires `LINGER` after the last client leaves.
#[derive(Default)]
pub(crate) struct Follows(Mutex<Weak<Followed>>);

impl Follows {
    /// Returns the shared patches, and starts the task that computes them if needed. Returns `None` if the node's state
    /// cannot be read.
    pub(crate) async fn get(&self, node: &Arc<dyn JsonNode>) -> Option<Arc<Followed>> {
        let mut present = self.0.lock().await;
        if let Some(followed) = present.upgrade().filter(|followed| followed.state.has_changed().is_ok()) {
            return Some(followed);
        }
        let followed = Followed::begin(node.clone()).await?;
        *present = Arc::downgrade(&followed);
        Some(followed)
    }
}

/// A node's state and the recent patches that led to it.
pub(crate) struct Followed {
    /// A random id that prefixes the `/follow` event ids. State numbers are valid only for this instance, so a client
    /// that resumes with another prefix gets the full state.
    pub(crate) series: HistoryId,
    pub(crate) state: watch::Receiver<FollowEvent>,
    /// The serialized full state that patches apply to, kept while it is being sent to any client.
    whole: Mutex<Weak<Whole>>,
}

pub(crate) struct FollowEvent {
    /// The sequence number of `state`: how many states were read before it. Event ids use it, not the action index.
    pub(crate) number: u64,
    history: HistoryId,
    index: Index,
    state: Arc<dyn JsonState>,
    /// Consecutive patches. The last one produces `state`.
    patches: VecDeque<Bytes>,
    patches_bytes: usize,
}

impl FollowEvent {
    /// Returns the patches after state `number`, if all of them are still kept.
    pub(crate) fn after(&self, number: u64) -> Option<impl ExactSizeIterator<Item = &Bytes>> {
        let missing = usize::try_from(self.number.checked_sub(number)?).ok()?;
        Some(self.patches.range(self.patches.len().checked_sub(missing)?..))
    }

    /// Advances to the next state and records its patch, if any. Returns the previous state.
    fn advance(&mut self, reading: StateReading, patch: Option<Bytes>) -> Arc<dyn JsonState> {
        self.number += 1;
        self.history = reading.history;
        self.index = reading.index;
        let old = std::mem::replace(&mut self.state, reading.state);
        match patch {
            Some(patch) => {
                self.patches_bytes += patch.len();
                self.patches.push_back(patch);
            }
            None => self.forget(self.patches.len()),
        }
        while self.patches.len() > PATCHES_MAX || self.patches_bytes > PATCHES_BYTES_MAX {
            self.forget(1);
        }
        old
    }

    fn forget(&mut self, count: usize) {
        self.patches_bytes -= self.patches.drain(..count).map(|patch| patch.len()).sum::<usize>();
    }
}

/// A state, with its history and its action index.
struct StateReading {
    history: HistoryId,
    index: Index,
    state: Arc<dyn JsonState>,
}

/// Reads the state, and repeats that if the history has changed meanwhile.
fn read(node: &dyn JsonNode) -> StateReading {
    loop {
        let history = HistoryId::of(&node.status());
        let (index, state) = node.comparable_state();
        if HistoryId::of(&node.status()) == history {
            return StateReading { history, index, state };
        }
    }
}

impl Followed {
    /// Reads the first state and starts the task that computes patches. Returns `None` if the node closes before it has
    /// a state.
    async fn begin(node: Arc<dyn JsonNode>) -> Option<Arc<Followed>> {
        // The node has no meaningful state until it has joined a cluster.
        let mut statuses = node.watch_status();
        while statuses.next().await?.cluster.is_none() {}
        // Subscribe first, so that no commit after the read is missed.
        let news = node.subscribe(None);
        let reader = node.clone();
        let StateReading { history, index, state } = blocking(move || read(&*reader)).await.ok()?;
        let series = HistoryId { cluster: rand::rng().random(), generation: 0 };
        let published = FollowEvent { number: 0, history, index, state, patches: VecDeque::new(), patches_bytes: 0 };
        let (sender, state) = watch::channel(published);
        let followed = Arc::new(Followed { series, state, whole: Mutex::default() });
        tokio::spawn(keep(node, news, followed.clone(), sender));
        Some(followed)
    }

    /// Returns a full state for a client to start from.
    pub(crate) async fn whole(&self, states: &States) -> Result<Arc<Whole>, Refused> {
        let mut shared = self.whole.lock().await;
        let (number, history, index, state) = {
            let published = self.state.borrow();
            if let Some(whole) = shared.upgrade().filter(|whole| published.after(whole.number).is_some()) {
                return Ok(whole);
            }
            (published.number, published.history, published.index, published.state.clone())
        };
        let text = states.unshared(async { Ok((index, state)) }).await?;
        let whole = Arc::new(Whole { number, history, text });
        *shared = Arc::downgrade(&whole);
        Ok(whole)
    }
}

/// Computes a patch after each change, until there have been no clients for `LINGER`.
async fn keep(
    node: Arc<dyn JsonNode>,
    mut news: BoxStream<'static, JsonNews>,
    followed: Arc<Followed>,
    published: watch::Sender<FollowEvent>,
) {
    let mut statuses = node.watch_status();
    let mut last_use = Instant::now();
    loop {
        // `followed` itself holds one receiver.
        if published.receiver_count() > 1 {
            last_use = Instant::now();
        }
        let is_over = tokio::select! {
            event = news.next() => event.is_none(),
            // A new history can start without an action.
            Some(status) = statuses.next() => {
                if HistoryId::of(&status) == published.borrow().history {
                    continue;
                }
                false
            }
            () = sleep(LINGER / 10) => {
                if last_use.elapsed() < LINGER {
                    continue;
                }
                true
            }
        };
        if is_over {
            return;
        }
        let begun = Instant::now();
        while let Some(Some(_)) = news.next().now_or_never() {}
        let before = published.borrow().state.clone();
        let reader = node.clone();
        let done = blocking(move || {
            let read = read(&*reader);
            let patch = read.state.patch_from(&*before);
            (read, patch)
        });
        let Ok((read, patch)) = done.await else { return };
        let number = published.borrow().number + 1;
        let event = patch.map(|patch| {
            let StateReading { history, index, .. } = &read;
            let mut text = format!(
                "id: {}-{number}\nevent: patch\ndata: {{\"history\":\"{history}\",\"index\":{index},\"patch\":",
                followed.series
            );
            text.push_str(std::str::from_utf8(&patch).expect("JSON is text"));
            text.push_str("}\n\n");
            Bytes::from(text)
        });
        let mut old = None;
        published.send_modify(|published| old = Some(published.advance(read, event)));
        // Dropping a large state is slow.
        let _ = blocking(move || drop(old)).await;
        sleep((begun.elapsed() * PAUSES).min(PAUSE_MAX)).await;
    }
}

/// A serialized full state.
pub(crate) struct Whole {
    pub(crate) number: u64,
    pub(crate) history: HistoryId,
    /// The JSON object `{"index", "state"}`.
    text: Bytes,
}

/// Keeps the `Whole` alive, and so shareable, while its text is being sent.
struct SharedWholeText(Arc<Whole>);

impl AsRef<[u8]> for SharedWholeText {
    fn as_ref(&self) -> &[u8] {
        &self.0.text
    }
}

impl Whole {
    /// Returns the JSON without its opening brace, so that the caller can prepend fields. The buffer stays shared while
    /// it is being sent to any client.
    pub(crate) fn members(self: Arc<Whole>) -> Bytes {
        Bytes::from_owner(SharedWholeText(self)).slice(1..)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn the_number_of_cached_patches_is_bounded() {
        let history = HistoryId { cluster: 1, generation: 0 };
        let state = Arc::new(Value::Null);
        let mut published =
            FollowEvent { number: 0, history, index: Index(0), state, patches: VecDeque::new(), patches_bytes: 0 };
        let count = |published: &FollowEvent, after| published.after(after).map(|patches| patches.len());
        assert_eq!([count(&published, 0), count(&published, 1)], [Some(0), None]);
        let reading = || StateReading { history, index: Index(0), state: Arc::new(Value::Null) };
        let mut advance = |patch: Option<&'static [u8]>| {
            published.advance(reading(), patch.map(Bytes::from_static));
            [0, 1, published.number - 1, published.number, published.number + 1].map(|after| count(&published, after))
        };
        assert_eq!(advance(Some(b"x")), [Some(1), Some(0), Some(1), Some(0), None]);
        assert_eq!(advance(Some(b"x")), [Some(2), Some(1), Some(1), Some(0), None]);
        // Without a patch, existing clients need the full state.
        assert_eq!(advance(None), [None, None, None, Some(0), None]);
        for _ in 0..PATCHES_MAX {
            advance(Some(b"x"));
        }
        assert_eq!(advance(Some(b"x")), [None, None, Some(1), Some(0), None]);
        assert_eq!((published.patches.len(), published.patches_bytes), (PATCHES_MAX, PATCHES_MAX));
        let large = Bytes::from(vec![0; PATCHES_BYTES_MAX / 2]);
        for _ in 0..3 {
            published.advance(reading(), Some(large.clone()));
        }
        assert_eq!((published.patches.len(), published.patches_bytes), (2, PATCHES_BYTES_MAX));
    }
}
