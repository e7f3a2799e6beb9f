//! Streams the state as server-sent events: the full state first, then patches.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Response, Uri};
use bytes::Bytes;
use futures_core::stream::Stream;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;

use crate::context::AppState;
use crate::context::patch_cache::{FollowEvent, Followed};
use crate::context::query::parameters;
use crate::handlers::events::sse::{RETRY_MS, feed};
use crate::handlers::events::subscribe::last_event_id;
use crate::handlers::read::rooms_sleep;
use crate::protocol::event_id::EventId;
use crate::protocol::response::Refused;
use crate::server::Ending;

/// `GET /follow`: streams the full state, then a JSON patch whenever it changes.
pub(crate) async fn follow(
    State(app): State<Arc<AppState>>,
    ending: Option<Extension<Ending>>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response<Body>, Refused> {
    if let Ok([Some(_)]) = parameters(&uri, ["room"]) {
        let message = "/follow has only the whole state: for one room, use /socket, or /subscribe with `room`";
        return Err(Refused::bad("bad_query", message));
    }
    let [] = parameters(&uri, [])?;
    app.node.check_state().map_err(rooms_sleep)?;
    let begun = FollowClient::begin(app.clone(), last_event_id(&headers)?);
    feed(app, ending, stream::once(begun).filter_map(ready).flat_map(FollowClient::chunks))
}

/// One `/follow` client.
struct FollowClient {
    app: Arc<AppState>,
    followed: Arc<Followed>,
    state: watch::Receiver<FollowEvent>,
    /// The sequence number of the last state that the client has; `None` if it needs the full state.
    seen: Option<u64>,
    /// Chunks queued for sending.
    ready: VecDeque<Bytes>,
}

impl FollowClient {
    async fn begin(app: Arc<AppState>, last: Option<EventId>) -> Option<FollowClient> {
        let followed = app.follows.get(&app.node).await?;
        let seen = last.filter(|id| id.history == Some(followed.series)).map(|id| id.index.0);
        let ready = [format!("retry: {RETRY_MS}\n\n").into()].into();
        Some(FollowClient { app, state: followed.state.clone(), followed, seen, ready })
    }

    fn chunks(self) -> impl Stream<Item = Bytes> {
        stream::unfold(self, |mut follower| async move { Some((follower.next().await?, follower)) })
    }

    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some(ready);
            }
            if !self.take_patches() {
                self.take_whole().await?;
            } else if self.ready.is_empty() {
                self.state.changed().await.ok()?;
            }
            // A patch would show a room that goes to sleep as removed.
            self.app.node.check_state().ok()?;
        }
    }

    /// Queues the patches that the client lacks. Returns `false` if it needs the full state.
    fn take_patches(&mut self) -> bool {
        let published = self.state.borrow_and_update();
        let Some(patches) = self.seen.and_then(|seen| published.after(seen)) else { return false };
        self.app.counters.sent(patches.len() as u64, 0);
        self.ready.extend(patches.cloned());
        self.seen = Some(published.number);
        true
    }

    /// Queues the full state. Returns `None` if the state cannot be serialized.
    async fn take_whole(&mut self) -> Option<()> {
        let whole = match self.followed.whole(&self.app.states).await {
            Ok(whole) => whole,
            Err(refused) if refused.code() == "busy" => return Some(()),
            Err(_) => return None,
        };
        self.seen = Some(whole.number);
        let head = format!(
            "id: {}-{}\nevent: reset\ndata: {{\"history\":\"{}\",",
            self.followed.series, whole.number, whole.history
        );
        // `head` already contains the opening brace.
        let text = whole.members();
        self.ready.extend([head.into(), text, Bytes::from_static(b"\n\n")]);
        self.app.counters.sent(1, 1);
        Some(())
    }
}
