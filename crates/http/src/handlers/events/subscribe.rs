//! Committed actions as server-sent events.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Response, Uri};
use bytes::Bytes;
use conflux::{Index, JsonChange, JsonNews, ReadError};
use futures_core::future::BoxFuture;
use futures_core::stream::{BoxStream, Stream};
use futures_util::{FutureExt, StreamExt, stream};
use serde_json::{Value, json};

use crate::EventId;
use crate::context::AppState;
use crate::context::query::parameters;
use crate::context::scope::Scope;
use crate::context::state_cache::Shown;
use crate::handlers::events::sse::{RETRY_MS, feed};
use crate::protocol::event_id::HistoryId;
use crate::protocol::response::Refused;
use crate::server::Ending;

/// Ready events are combined into chunks of about this many bytes.
const CHUNK_BYTES: usize = 16 << 10;

/// The delay before retrying a read that failed because there was no leader.
const PAUSE: Duration = Duration::from_secs(1);

/// `GET /subscribe`: streams each committed action, or those of one room, in order.
pub(crate) async fn subscribe(
    State(app): State<Arc<AppState>>,
    ending: Option<Extension<Ending>>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response<Body>, Refused> {
    let [from, room] = parameters(&uri, ["from", "room"])?;
    let scope = Scope::new(&app.node, room.as_deref())?;
    let start = start(&headers, from)?;
    let start = start.unwrap_or_else(|| EventId { history: None, index: app.node.status().index });
    let chunks = stream::once(begin(app.clone(), scope, start)).filter_map(ready).flat_map(Following::chunks);
    feed(app, ending, chunks)
}

/// Starts a subscriber after `start`, or with a full state if that position is not in this cluster's history. Returns
/// `None` if the node is closed or cannot serialize its state.
///
/// A position that the node has already reached is accepted immediately. Otherwise the node may be lagging, or the
/// position may not be in this history. A linearizable read distinguishes the two.
async fn begin(app: Arc<AppState>, scope: Scope, start: EventId) -> Option<Following> {
    let fits = |history: HistoryId| start.history.is_none_or(|seen| seen == history);
    let status = app.node.status();
    let mut history = HistoryId::of(&status);
    let mut can_resume = fits(history) && start.index <= status.index;
    if status.cluster.is_none() || !can_resume {
        let index = loop {
            match app.node.linearizable_index().await {
                Ok(index) => break index,
                Err(ReadError::Closed) => return None,
                Err(ReadError::Deadline(..)) => tokio::time::sleep(PAUSE).await,
            }
        };
        history = HistoryId::of(&app.node.status());
        can_resume = fits(history) && start.index <= index;
    }
    let first = format!("retry: {RETRY_MS}\n");
    if can_resume {
        // An id without data is not an event, but sets the resume position. The client then misses nothing if it
        // reconnects before the first event.
        let first = format!("{first}id: {history}-{}\n\n", start.index);
        let events = scope.node.subscribe(Some(start.index));
        let ready = [first.into()].into();
        Some(Following { app, scope, ready, history, state_index: Index(0), events, resetting: None })
    } else {
        // Subscribe first, so that a later replacement of the state arrives as a reset.
        let events = scope.node.subscribe(None);
        let shown = present(app.clone(), scope.clone()).await?;
        let ready = [(first + "\n").into()].into();
        let mut following = Following { app, scope, ready, history, state_index: Index(0), events, resetting: None };
        following.reset(shown);
        Some(following)
    }
}

/// Returns the current state as JSON, retrying while too many states are being sent. Returns `None` if it cannot be
/// serialized.
async fn present(app: Arc<AppState>, scope: Scope) -> Option<Arc<Shown>> {
    loop {
        match app.states.newest(&scope).await {
            Ok(shown) => return Some(shown),
            Err(refused) if refused.code() == "busy" => {}
            Err(_) => return None,
        }
    }
}

/// Returns the start position: `Last-Event-ID`, then the `from` parameter, or `None` for the current index.
fn start(headers: &HeaderMap, from: Option<String>) -> Result<Option<EventId>, Refused> {
    match (last_event_id(headers)?, from) {
        (Some(id), _) => Ok(Some(id)),
        (None, Some(from)) => event_id("from", &from).map(Some),
        (None, None) => Ok(None),
    }
}

/// Parses the `Last-Event-ID` header.
pub(crate) fn last_event_id(headers: &HeaderMap) -> Result<Option<EventId>, Refused> {
    let id = headers.get("last-event-id").map(|id| String::from_utf8_lossy(id.as_bytes()));
    id.filter(|id| !id.is_empty()).map(|id| event_id("Last-Event-ID", &id)).transpose()
}

fn event_id(name: &str, text: &str) -> Result<EventId, Refused> {
    EventId::parse(text).ok_or_else(|| {
        let message = format!(
            "{name} must be the index of the last action that you know, or the id of the last event, such as 17 or \
             3f9a.0-17; got {text:?}"
        );
        Refused::bad("bad_event_id", message)
    })
}

fn write_event(text: &mut String, history: HistoryId, kind: &str, index: Index, data: &Value) {
    use std::fmt::Write;
    // Compact JSON contains no newlines, so one `data` line is enough.
    write!(text, "id: {history}-{index}\nevent: {kind}\ndata: {data}\n\n").expect("a string takes everything");
}

/// The position and the queued output of one `/subscribe` client.
struct Following {
    app: Arc<AppState>,
    scope: Scope,
    /// Chunks queued for sending.
    ready: VecDeque<Bytes>,
    /// The cluster id and generation that prefix the event ids.
    history: HistoryId,
    /// The index of the last full state sent. Actions up to it are skipped.
    state_index: Index,
    events: BoxStream<'static, JsonNews>,
    /// A full state that is being serialized, to be sent to the client in place of actions; `None` while actions are
    /// sent.
    resetting: Option<BoxFuture<'static, Option<Arc<Shown>>>>,
}

impl Following {
    fn chunks(self) -> impl Stream<Item = Bytes> {
        stream::unfold(self, |mut following| async move { Some((following.next().await?, following)) })
    }

    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some(ready);
            }
            if let Some(resetting) = &mut self.resetting {
                let shown = resetting.await?;
                self.resetting = None;
                self.reset(shown);
                continue;
            }
            let first = self.events.next().await?;
            self.take(first);
        }
    }

    /// Queues an event, along with any others that are ready.
    fn take(&mut self, first: JsonNews) {
        let mut next = Some(first);
        let mut text = String::new();
        let mut events = 0;
        while let Some(event) = next {
            match event {
                JsonNews::Change(change) if change.index <= self.state_index => {}
                JsonNews::Change(JsonChange { index, action, origin, time_ms }) => {
                    events += 1;
                    let data = json!({"index": index, "action": action, "origin": origin, "time_ms": time_ms});
                    write_event(&mut text, self.history, "change", index, &data);
                }
                // Use the current state, which concurrent readers share.
                JsonNews::Reset(_) => {
                    self.resetting = Some(present(self.app.clone(), self.scope.clone()).boxed());
                    break;
                }
            }
            next = if text.len() < CHUNK_BYTES { self.events.next().now_or_never().flatten() } else { None };
        }
        self.app.counters.sent(events, 0);
        if !text.is_empty() {
            self.ready.push_back(text.into());
        }
    }

    /// Queues a `reset` event: a full state from which the actions continue. After a restore from a backup, this also
    /// changes the prefix of the event ids.
    fn reset(&mut self, shown: Arc<Shown>) {
        self.history = shown.history;
        self.state_index = shown.index;
        let head = format!("id: {}-{}\nevent: reset\ndata: ", shown.history, shown.index);
        let (head, body) = match self.scope.is_room || self.scope.node.check_state().is_ok() {
            true => (head, shown.bytes()),
            false => (head + r#"{"rooms_sleep":true,"#, shown.bytes().slice(1..)),
        };
        self.ready.extend([head.into(), body, Bytes::from_static(b"\n\n")]);
        self.app.counters.sent(1, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_ids_are_numbers() {
        let id = |index| Some(EventId { history: None, index: Index(index) });
        assert_eq!(EventId::parse("17"), id(17));
        assert_eq!(EventId::parse("18446744073709551615"), id(u64::MAX));
        let history = HistoryId { cluster: 0x3f9a, generation: 5 };
        let full = EventId { history: Some(history), index: Index(17) };
        assert_eq!(EventId::parse("3f9a.5-17"), Some(full));
        assert_eq!(EventId::parse(&format!("{history}-17")), Some(full));
        assert_eq!(full.to_string().parse(), Ok(full));
        assert!(EventId::parse("ffffffffffffffff.18446744073709551615-0").is_some());
        let bad =
            ["", "-", "-1", "0-", "+1", "1-2-3", "1 ", "0x1", "18446744073709551616", "a", "0-17", "3F.0-1", "3f.0-"];
        for text in bad.into_iter().chain([".0-1", "3f.-1", "3f-1", "+3f.0-1", "3f.+0-1", "10000000000000000.0-1"]) {
            assert_eq!(EventId::parse(text), None, "{text:?}");
        }
    }
}
