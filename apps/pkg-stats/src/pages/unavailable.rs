//! Error pages for data that could not be fetched.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;

use super::answer::Message;
use super::app::App;
use crate::key::Key;
use crate::site::State;

/// The message for visitors when the cluster has no quorum.
pub(super) const NO_QUORUM: &str = "Too few servers of this site are up. Cached pages are still available.";

/// Returns why the last fetch of `key` failed, or an empty string.
pub(super) fn failure<'a>(state: &'a State, key: &Key) -> &'a str {
    state.cache.get(key).and_then(|entry| entry.failure.as_deref()).unwrap_or_default()
}

impl App {
    /// Responds with status 503 and the reason why `key` is unavailable.
    pub(super) fn unavailable(&self, headers: &HeaderMap, state: &State, key: &Key, message: &str) -> Response {
        if !self.fetcher.has_quorum() {
            let message = "This site cannot fetch anything now";
            return Message::new(StatusCode::SERVICE_UNAVAILABLE, message).more(NO_QUORUM).answer(headers);
        }
        let why = match (state.cache.pause_left(key, self.fetcher.now()), failure(state, key)) {
            (0, "") => "The registry is slow to respond. Try again in a moment.".into(),
            (0, why) => format!("The registry cannot be used: {why}."),
            (seconds, _) => format!("The registry is limiting requests. Try again in {seconds} s."),
        };
        Message::new(StatusCode::SERVICE_UNAVAILABLE, message).more(&why).answer(headers)
    }
}
