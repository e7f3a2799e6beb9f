//! Streaming responses: server-sent events, with keep-alive comments while idle.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, Response};
use bytes::Bytes;
use conflux::{Role, Status};
use futures_core::stream::{BoxStream, Stream};
use futures_util::StreamExt;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::context::AppState;
use crate::protocol::response::Refused;
use crate::server::Ending;

/// The default reconnection delay sent to clients.
pub(crate) const RETRY_MS: u32 = 1_000;

/// Sent while a node is starting up or has no leader. Clients that know other nodes fail over on this comment.
pub(crate) const NOT_READY: &str = "retry: 1000\n: not ready\n\n";

/// How long a node may be without a leader before it notifies subscribers. Long enough for an election.
const CUT_OFF_TIME: Duration = Duration::from_secs(3);

/// How often an idle event stream checks whether the node has a leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A comment that keeps clients from timing out an idle stream.
pub(crate) const KEEP_ALIVE: &[u8] = b":\n\n";

/// Streams `chunks` to a subscriber, unless the subscriber limit is reached.
pub(crate) fn feed(
    app: Arc<AppState>,
    ending: Option<Extension<Ending>>,
    chunks: impl Stream<Item = Bytes> + Send + 'static,
) -> Result<Response<Body>, Refused> {
    let permit = app.subscribers.clone().try_acquire_owned();
    let permit = permit.map_err(|_| Refused::busy("too many subscribers are connected; try again in a moment"))?;
    let ending = ending.map(|Extension(ending)| ending).unwrap_or_default();
    let feed = Feed { app, chunks: chunks.boxed(), ending, cut_off: CutOff::default(), _permit: permit };
    Ok(stream(futures_util::stream::unfold(feed, |mut feed| async move {
        let chunk = feed.next().await?;
        Some((chunk, feed))
    })))
}

/// Builds a `text/event-stream` response.
pub(crate) fn stream(chunks: impl Stream<Item = Bytes> + Send + 'static) -> Response<Body> {
    let mut response = Response::new(Body::from_stream(chunks.map(Ok::<_, Infallible>)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // Disables buffering in proxies that support this header.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// One client's event stream, with keep-alive and "not ready" comments inserted while it is idle.
struct Feed {
    app: Arc<AppState>,
    chunks: BoxStream<'static, Bytes>,
    ending: Ending,
    cut_off: CutOff,
    _permit: OwnedSemaphorePermit,
}

impl Feed {
    /// Returns the next events, or a comment after a period without any.
    async fn next(&mut self) -> Option<Bytes> {
        let Feed { app, chunks, ending, cut_off, .. } = self;
        let mut ended = std::pin::pin!(ending.begins());
        let mut quiet = std::pin::pin!(tokio::time::sleep(app.options.limits.keep_alive));
        loop {
            let is_quiet = tokio::select! {
                biased;
                () = &mut ended => return None,
                chunk = chunks.next() => return chunk,
                () = &mut quiet => true,
                () = tokio::time::sleep(LEADER_CHECK_INTERVAL) => false,
            };
            if cut_off.is_news(&app.node.status()) {
                return Some(Bytes::from_static(NOT_READY.as_bytes()));
            }
            if is_quiet {
                return Some(Bytes::from_static(KEEP_ALIVE));
            }
        }
    }
}

/// Detects that a node has been without a leader for so long that another node may serve the subscriber better.
#[derive(Default)]
struct CutOff {
    since: Option<Instant>,
    is_notified: bool,
}

impl CutOff {
    /// Returns whether to send the "not ready" comment now. Returns `true` only once per outage.
    fn is_news(&mut self, status: &Status) -> bool {
        let waits = status.role == Role::Waiting;
        if !waits && status.has_quorum && status.leader.is_some() {
            *self = CutOff::default();
            return false;
        }
        let since = *self.since.get_or_insert_with(Instant::now);
        let is_long = waits || since.elapsed() >= CUT_OFF_TIME;
        is_long && !std::mem::replace(&mut self.is_notified, true)
    }
}
