//! Server functions: the `fetch`, `effects` and `onFailure` that an application runs in Node, beside its node.
//!
//! JavaScript connects to a [`PrivateSocket`], over which requests, effects and [operations](Operations) travel as
//! frames. `packages/conflux/lib/server.js` is the other side.

mod exchange;
mod exports;
mod failure_hook;
mod first_rooms;
mod frame;
mod link;
mod operations;
mod private_socket;
mod route_run;
mod thrown;
mod trials;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use conflux::activity::EventKind;
use conflux::{EffectCall, EffectError, JsonNode};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use self::link::FunctionsLink;
use crate::protocol::response::Refused;

pub(crate) use exchange::RequestOrigin;
pub use exports::Exports;
pub use failure_hook::FailureHook;
pub use frame::fuzz_frames;
pub use link::CLOSED;
pub(crate) use operations::Payers;
pub use operations::{Operations, result_of_attempt};
pub use private_socket::{Connection, PrivateSocket};

/// A request waits this long for functions that are starting.
const START_WAIT: Duration = Duration::from_secs(5);

/// A node that ends waits this long for `onFailure`.
const HOOK_WAIT: Duration = Duration::from_secs(2);

/// The kind of prefix by which `fetch` serves a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// The prefix `/`, which leaves the site's files to the node.
    CatchAll,
    Named,
}

#[derive(Clone, Default)]
struct Current {
    link: Option<Arc<FunctionsLink>>,
    /// Those of the latest connection. `None` until the first start has ended.
    exports: Option<Arc<Exports>>,
    has_loaded: bool,
}

/// The server functions of one node, across the restarts of their process.
#[derive(Default)]
pub struct Functions {
    current: watch::Sender<Current>,
    /// The operations that the functions may ask for.
    pub operations: Arc<Operations>,
}

impl Functions {
    /// Serves a connection until it fails, and returns the reason. `on_ready` is called once the functions are loaded.
    /// With `is_supervised`, the connection also fails if JavaScript stops answering.
    pub async fn serve(
        &self,
        node: Arc<dyn JsonNode>,
        connection: Connection,
        is_supervised: bool,
        on_ready: impl Fn(&Exports),
    ) -> String {
        struct Unlink<'a>(&'a Functions);
        impl Drop for Unlink<'_> {
            fn drop(&mut self) {
                self.0.set_down();
            }
        }
        let _unlink = Unlink(self);
        let adopt = |link: Arc<FunctionsLink>, mut exports: Exports| {
            // A file that cannot be loaded reports its error at the paths that it served before.
            if let Some(before) = self.current.borrow().exports.as_ref().filter(|_| exports.is_broken) {
                exports.routes.extend(before.routes.clone());
            }
            if let Some(users) = node.users().filter(|_| is_supervised) {
                let timeouts =
                    exports.effect_timeouts.iter().map(|(kind, ms)| (kind.clone(), Duration::from_millis(*ms)));
                users.declare_effect_timeouts(timeouts.collect());
            }
            on_ready(&exports);
            self.current.send_replace(Current { link: Some(link), exports: Some(Arc::new(exports)), has_loaded: true });
        };
        link::serve(connection, node.clone(), self.operations.clone(), is_supervised, adopt).await
    }

    /// Records that the functions do not run. Requests for other paths than `/api/` then no longer wait for their first
    /// start.
    pub fn set_down(&self) {
        self.current.send_modify(|current| {
            current.link = None;
            let routes = [("/api/".into(), u64::MAX)].into();
            current.exports.get_or_insert_with(|| Arc::new(Exports { routes, ..Exports::default() }));
        });
    }

    async fn wait_for(&self, is_enough: impl Fn(&Current) -> bool) -> Current {
        let current = self.current.borrow().clone();
        if is_enough(&current) {
            return current;
        }
        self.current.subscribe().wait_for(is_enough).await.map(|it| it.clone()).unwrap_or_default()
    }

    /// Makes one attempt of an effect. While the functions are down, it waits for them.
    ///
    /// # Errors
    /// Fails if the function does not exist or throws, or if its process ends.
    pub async fn run_effect(&self, call: EffectCall) -> Result<Value, EffectError> {
        let Current { link: Some(link), exports: Some(exports), .. } = self.wait_for(|it| it.link.is_some()).await
        else {
            return Err(EffectError::retry("the server functions have ended"));
        };
        if exports.is_broken {
            return Err(EffectError::retry("the server functions cannot be loaded"));
        }
        if !exports.takes_all_effects && exports.effects.iter().all(|kind| kind != call.kind()) {
            return Err(EffectError::unknown_kind(
                "the server functions have none for this kind: add it to their `effects`",
            ));
        }
        let attempt = self.operations.begin(call, Some(link.node.clone()));
        let answer = link.run_effect(attempt.description()).await;
        attempt.end(
            answer
                .map_or_else(|| Err(EffectError::retry("the server's process has ended")), |it| result_of_attempt(&it)),
        )
    }

    /// Gives `onFailure` a moment to deliver the remaining reports of a node that ends.
    pub async fn finish_reports(&self, node: &dyn JsonNode) {
        let has_hook = self.current.borrow().exports.as_ref().is_some_and(|exports| exports.has_failure_hook);
        if has_hook && let Some(activity) = node.users().map(|users| users.activity()) {
            let _ = timeout(HOOK_WAIT, self.operations.failure_hook.wait_until_idle(&activity.failures)).await;
        }
    }

    /// Returns whether the functions have loaded since the node started.
    pub(crate) fn has_loaded(&self) -> bool {
        self.current.borrow().has_loaded
    }

    /// Returns whether `fetch` serves a path, and by which kind of prefix.
    pub(crate) async fn route_of(&self, path: &str) -> Option<Route> {
        match timeout(START_WAIT, self.wait_for(|it| it.exports.is_some())).await {
            Ok(Current { exports: Some(exports), .. }) => {
                exports.route_of(path).map(|(prefix, _)| if prefix == "/" { Route::CatchAll } else { Route::Named })
            }
            _ => path.starts_with("/api/").then_some(Route::Named),
        }
    }

    /// Passes a request to `fetch`.
    pub(crate) async fn fetch(&self, node: &dyn JsonNode, request: Request, origin: RequestOrigin<'_>) -> Response {
        // The query may hold a secret.
        let begun = Instant::now();
        let line = format!("{} {}", request.method(), request.uri().path());
        let response = match timeout(START_WAIT, self.wait_for(|it| it.link.is_some())).await {
            Ok(Current { link: Some(link), exports: Some(exports), .. }) => {
                match exports.route_of(request.uri().path()) {
                    Some((prefix, bytes_max)) => exchange::run(link, request, origin, prefix, bytes_max).await,
                    None => Err(Refused::new(StatusCode::NOT_FOUND, "no_such_path", "no such path")),
                }
            }
            _ => Err(Refused::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "server_down",
                "the server functions are not running",
            )),
        };
        let response = response.into_response();
        if let Some(users) = node.users() {
            let status = response.status();
            let text = line + " " + status.as_str();
            users.activity().record(EventKind::Request, text, Some(begun.elapsed()), status.is_server_error());
        }
        response
    }
}
