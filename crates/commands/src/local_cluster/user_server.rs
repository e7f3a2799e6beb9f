//! Runs one node's HTTP and WebSocket server for end users' browsers, on a port separate from the operator API.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use conflux::JsonNode;
use conflux_http::users::{self, UserOptions};
use conflux_http::{ServeError, with_pages_except};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::container::factory::Factory;
use crate::ui::exit::Refusal;

pub(crate) struct UserServer {
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), ServeError>>,
}

impl UserServer {
    /// Starts the server. It also serves the static files in `www`, except those in `private`.
    pub(crate) fn serve(
        listener: TcpListener,
        node: Arc<dyn JsonNode>,
        options: UserOptions,
        www: Option<&Path>,
        private: Vec<PathBuf>,
    ) -> UserServer {
        conflux_http::resources::raise_file_limit();
        let routes = users::router(node, options);
        let routes = match www {
            Some(directory) => with_pages_except(routes, directory, private),
            None => routes,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let server = tokio::spawn(users::serve(listener, routes, async { drop(stopped.await) }));
        UserServer { stop, server }
    }

    /// Closes the port and its sockets. Downloads in progress may take up to `grace`.
    pub(crate) async fn end(self, grace: Duration) {
        let UserServer { stop, mut server } = self;
        drop(stop);
        if timeout(grace, &mut server).await.is_err() {
            server.abort();
            // The port is free only once the task has ended.
            let _ = server.await;
        }
    }
}

/// Fails if the container has no views. `--users` requires them, because end users see the state only through views.
pub(crate) fn check_views(factory: &impl Factory) -> Result<(), Refusal> {
    if !factory.views().is_empty() {
        return Ok(());
    }
    Err(Refusal::new(format!(
        "--users requires a container with views, and {} has none: say what users may see with `export const views = \
         {{ mine: ({{ state, caller }}) => ... }}`, or in Rust with `Container::users`",
        factory.name()
    )))
}
