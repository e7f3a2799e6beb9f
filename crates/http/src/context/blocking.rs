//! Runs slow work off the tasks that serve requests.

use axum::http::StatusCode;

use crate::protocol::response::Refused;

/// Runs `work` on the blocking pool: serializing a large state is slow, and a script's heap may be busy.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refused> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::error!("a state could not be serialized: {error}");
        Refused::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            "the state could not be serialized; see the node's log for the cause",
        )
    })
}
