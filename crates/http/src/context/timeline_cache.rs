//! Runs queries of a node's history on the blocking pool. Queries of states share one timeline, which caches states.

use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode};
use axum::response::IntoResponse;
use bytes::Bytes;
use conflux::JsonNode;
use conflux::timeline::{Timeline, TimelineError};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until};

use crate::context::state_cache::States;
use crate::protocol::response::{self, Refused};

/// The shared timeline is dropped after this long without a query, because its states may be large.
const IDLE_TIME: Duration = Duration::from_secs(60);

/// The JSON body of a query's response.
type TimelineJson = Result<Vec<u8>, TimelineError>;

/// The shared timeline, and the time of its last use.
type TimelineSlot = Mutex<Option<(Timeline, Instant)>>;

/// Provides the timelines of one router.
pub(crate) struct Timelines {
    node: Arc<dyn JsonNode>,
    /// The router's permit for work that occupies the container.
    heavy: Arc<Semaphore>,
    slot: Arc<TimelineSlot>,
}

impl Timelines {
    pub(crate) fn new(node: Arc<dyn JsonNode>, heavy: Arc<Semaphore>) -> Timelines {
        Timelines { node, heavy, slot: Arc::default() }
    }

    /// Answers a query that needs no state. It does not wait for other queries.
    pub(crate) async fn with_fresh(
        &self,
        query: impl FnOnce(&mut Timeline) -> TimelineJson + Send + 'static,
    ) -> Result<Response<Body>, Refused> {
        let mut timeline = self.create()?;
        let (answer, took) = run(move || timed(query, &mut timeline)).await?;
        Ok(respond(answer.map(Bytes::from).map_err(Refused::from), took))
    }

    /// Answers a query that needs states, one at a time. The body counts against the limit of bytes in transit.
    pub(crate) async fn with_shared(
        &self,
        states: &States,
        query: impl FnOnce(&mut Timeline) -> TimelineJson + Send + 'static,
    ) -> Result<Response<Body>, Refused> {
        let mut slot = self.slot.clone().lock_owned().await;
        let permit = self.heavy.clone().acquire_owned().await.expect("it is never closed");
        // The slot is empty during the query, so a timeline that panics is not used again.
        let mut timeline = match slot.take() {
            Some((timeline, _)) => timeline,
            None => {
                let timeline = self.create()?;
                tokio::spawn(drop_when_idle(Arc::downgrade(&self.slot)));
                timeline
            }
        };
        // The query continues if the client disconnects, so it must own the lock and the permit.
        let ((answer, took), slot) = run(move || {
            let done = timed(query, &mut timeline);
            *slot = Some((timeline, Instant::now()));
            drop(permit);
            (done, slot)
        })
        .await?;
        let body = match answer {
            Ok(bytes) => states.counted(bytes).await,
            Err(error) => Err(error.into()),
        };
        // The lock is held until here, so that at most one body exists beyond the limit.
        drop(slot);
        Ok(respond(body, took))
    }

    fn create(&self) -> Result<Timeline, Refused> {
        self.node.timeline().ok_or_else(|| failed("this implementation of JsonNode provides no history"))
    }
}

async fn drop_when_idle(slot: Weak<TimelineSlot>) {
    let mut deadline = Instant::now() + IDLE_TIME;
    loop {
        sleep_until(deadline).await;
        let Some(slot) = slot.upgrade() else { return };
        let mut cached = slot.lock().await;
        deadline = match &*cached {
            Some((_, used)) => *used + IDLE_TIME,
            None => return,
        };
        if deadline <= Instant::now() {
            let idle = cached.take();
            // Freeing a large state is slow.
            tokio::task::spawn_blocking(move || drop(idle));
            return;
        }
    }
}

async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refused> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::error!("a query of the history failed: {error}");
        failed("the query failed; see the node's log for the cause")
    })
}

fn failed(message: &str) -> Refused {
    TimelineError::Failed(message.into()).into()
}

fn timed(query: impl FnOnce(&mut Timeline) -> TimelineJson, timeline: &mut Timeline) -> (TimelineJson, Duration) {
    let start = Instant::now();
    (query(timeline), start.elapsed())
}

/// Builds the response. It reports the time that the query took, so that a polling client can limit its load.
fn respond(body: Result<Bytes, Refused>, took: Duration) -> Response<Body> {
    let mut response = body.map(|bytes| response::written(StatusCode::OK, bytes)).into_response();
    let timing = format!("work;dur={:.3}", took.as_secs_f64() * 1_000.0);
    response.headers_mut().insert("server-timing", HeaderValue::try_from(timing).expect("it is ASCII"));
    response
}
