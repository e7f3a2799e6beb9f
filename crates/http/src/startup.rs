//! Answers HTTP requests while the node is still starting up.

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::http::{HeaderMap, Method, Response, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::{Extension, Router};
use bytes::Bytes;
use conflux::JsonNode;
use futures_util::StreamExt;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tower_service::Service;

use crate::auth::guard::{OriginCheck, access_report, check_origin, may_read};
use crate::config::options::Options;
use crate::devtools;
use crate::handlers::events::sse::{KEEP_ALIVE, NOT_READY, stream};
use crate::protocol::response::{self, Refused};
use crate::router::{is_route, router};
use crate::server::Ending;
use crate::www::NoSuchPath;

/// Answers HTTP requests in place of a node that is still starting up (opening).
///
/// Opening may be slow: the node reads its data, and the server that connects the nodes may be down. Meanwhile,
/// [`Opening::router`] answers `/healthz` so that the process is not restarted. It keeps subscribers waiting, because a
/// refused `EventSource` never reconnects. It serves the devtools page and `/inspect/access`. All other requests get a
/// `not_ready` error with the reason. Once the node is open, it behaves like [`router`].
///
/// ```
/// # use std::sync::Arc;
/// # use conflux::{MemoryChannel, Node};
/// # use conflux_http::{Opening, Options, serve};
/// # async fn example<C: conflux::Container>(container: C, listener: tokio::net::TcpListener) -> Result<(), Box<dyn std::error::Error>> {
/// let options = Options::default();
/// let opening = Opening::new(&options);
/// let router = opening.router();
/// tokio::spawn(async move { serve(listener, router, &options, std::future::pending()).await });
/// let node = Node::builder(container, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
/// opening.opened(Arc::new(node.clone()));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Opening {
    shared: Arc<OpeningState>,
}

/// The state that the routes of an opening node share.
struct OpeningState {
    options: Options,
    /// Why the node is not ready.
    reason: Mutex<String>,
    /// The routes of the node, once it is open.
    node: watch::Sender<Option<Router>>,
    /// A permit for each subscriber that waits.
    subscribers: Arc<Semaphore>,
}

impl std::fmt::Debug for Opening {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Opening").field("opened", &self.shared.node.borrow().is_some()).finish_non_exhaustive()
    }
}

impl Opening {
    /// Creates a placeholder for a node that will be served with these options.
    #[must_use]
    pub fn new(options: &Options) -> Opening {
        let reason = Mutex::new("the node is being opened".to_owned());
        let subscribers = Arc::new(Semaphore::new(options.limits.subscribers_max));
        let node = watch::Sender::new(None);
        Opening { shared: Arc::new(OpeningState { options: options.clone(), reason, node, subscribers }) }
    }

    /// Returns the routes, which work before and after the node opens. Mount or serve them like those of [`router`].
    pub fn router(&self) -> Router {
        let waiting = self.waiting();
        let shared = self.shared.clone();
        Router::new().fallback(move |request: Request| {
            let mut routes = shared.node.borrow().as_ref().unwrap_or(&waiting).clone();
            async move {
                let Ok(response) = routes.call(request).await;
                response
            }
        })
    }

    /// Sets the reason reported while the node is not ready.
    pub fn waits_for(&self, reason: impl Into<String>) {
        *self.shared.reason.lock().unwrap_or_else(PoisonError::into_inner) = reason.into();
    }

    /// Routes all further requests to `node`. Later calls have no effect.
    pub fn opened(&self, node: Arc<dyn JsonNode>) {
        self.shared.node.send_modify(|routes| {
            routes.get_or_insert_with(|| router(node, &self.shared.options));
        });
    }

    /// Returns the routes used until the node is open.
    fn waiting(&self) -> Router {
        let shared = self.shared.clone();
        Router::new()
            .fallback(move |request: Request| std::future::ready(shared.not_yet(request)))
            .layer(from_fn_with_state(OriginCheck::new(&self.shared.options), check_origin))
    }
}

impl OpeningState {
    fn not_yet(self: &Arc<Self>, request: Request) -> Response<Body> {
        let asks = request.method() == Method::GET || request.method() == Method::HEAD;
        if asks && request.uri().path() == "/healthz" {
            return response::value(StatusCode::OK, &json!({"status": "ok"}));
        }
        if asks && request.uri().path() == "/inspect/access" {
            return access_report(&self.options.access, request.headers());
        }
        if let Some(response) = devtools::respond(&request) {
            return (Extension(NoSuchPath), response).into_response();
        }
        if request.method() == Method::GET
            && matches!(request.uri().path(), "/subscribe" | "/follow")
            && may_read(&self.options, request.headers())
            && let Ok(permit) = self.subscribers.clone().try_acquire_owned()
        {
            let ending = request.extensions().get::<Ending>().cloned().unwrap_or_default();
            let waiting = EarlySubscriber {
                shared: self.clone(),
                ending,
                begun: false,
                stage: EarlyStreamStage::Waiting(Box::new(request), permit),
            };
            return stream(waiting.chunks());
        }
        let refused = Refused::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", self.reason(request.headers()));
        // Mark unknown paths, so that the application's static files are already served.
        if is_route(request.uri().path()) {
            refused.into_response()
        } else {
            (Extension(NoSuchPath), refused).into_response()
        }
    }

    /// Returns why the node is not ready. The reason may name servers and files, so it requires read access.
    fn reason(&self, headers: &HeaderMap) -> String {
        if may_read(&self.options, headers) {
            return self.reason.lock().unwrap_or_else(PoisonError::into_inner).clone();
        }
        "the node is not open yet; send a token with read access to see why".into()
    }
}

/// A subscriber that connected before the node was open.
struct EarlySubscriber {
    shared: Arc<OpeningState>,
    ending: Ending,
    /// Whether the "not ready" comment has been sent.
    begun: bool,
    stage: EarlyStreamStage,
}

/// The stage of an event stream that was requested before the node was open.
enum EarlyStreamStage {
    Waiting(Box<Request>, OwnedSemaphorePermit),
    /// The node is open, and its event stream is forwarded to the subscriber.
    Following(BodyDataStream),
    Over,
}

impl EarlySubscriber {
    fn chunks(self) -> impl futures_core::Stream<Item = Bytes> {
        futures_util::stream::unfold(self, |mut waiting| async move {
            let chunk = waiting.next().await?;
            Some((chunk, waiting))
        })
    }

    async fn next(&mut self) -> Option<Bytes> {
        if !std::mem::replace(&mut self.begun, true) {
            return Some(Bytes::from_static(NOT_READY.as_bytes()));
        }
        if let EarlyStreamStage::Waiting(..) = self.stage {
            let mut node = self.shared.node.subscribe();
            let keep_alive = self.shared.options.limits.keep_alive;
            tokio::select! {
                biased;
                () = self.ending.begins() => return None,
                // The sender is in `shared`.
                _ = node.wait_for(Option::is_some) => {}
                () = tokio::time::sleep(keep_alive) => return Some(Bytes::from_static(KEEP_ALIVE)),
            }
        }
        self.stage = match std::mem::replace(&mut self.stage, EarlyStreamStage::Over) {
            EarlyStreamStage::Waiting(request, permit) => {
                drop(permit);
                let mut routes = self.shared.node.borrow().clone()?;
                let Ok(response) = routes.call(*request).await;
                // If the node refuses, end the stream. The client reconnects and gets the error.
                let is_good = response.status() == StatusCode::OK;
                is_good.then(|| EarlyStreamStage::Following(response.into_body().into_data_stream()))?
            }
            stage => stage,
        };
        let EarlyStreamStage::Following(following) = &mut self.stage else { return None };
        following.next().await?.ok()
    }
}
