//! Counts the runs of `fetch`, and reports those that fail.

use std::sync::Arc;

use axum::http::{HeaderName, HeaderValue, Method, Uri, request};
use axum::response::Response;
use conflux::failures::{FailureId, FunctionType, NewFailure};
use conflux::function_runs::Outcome;
use conflux::{Caller, JsonNode};
use tokio::time::Instant;

use super::thrown::Thrown;

const FAILURE_HEADER: HeaderName = HeaderName::from_static("conflux-failure");

/// One request that has reached `fetch`.
#[derive(Clone)]
pub(super) struct RouteRun {
    node: Arc<dyn JsonNode>,
    /// The prefix that the application has declared. The path would let a visitor invent names.
    prefix: Arc<str>,
    method: Method,
    uri: Uri,
    caller: Option<Caller>,
    begun: Instant,
}

impl RouteRun {
    pub(super) fn begin(
        node: Arc<dyn JsonNode>,
        prefix: &str,
        parts: &request::Parts,
        caller: Option<&Caller>,
    ) -> RouteRun {
        let (method, uri) = (parts.method.clone(), parts.uri.clone());
        RouteRun { node, prefix: prefix.into(), method, uri, caller: caller.cloned(), begun: Instant::now() }
    }

    /// Counts the run once its response begins. A failed run gets a report, and its response gets the report's id.
    pub(super) fn end(&self, mut response: Response, thrown: Option<Thrown>) -> Response {
        let status = response.status();
        let failure = match thrown {
            // A framework may have caught the error.
            None if status.is_server_error() => {
                Some(Thrown::without_stack(format!("fetch returned the status {}", status.as_str())))
            }
            thrown => thrown,
        };
        let outcome = match failure {
            Some(_) => Outcome::Failed,
            None if status.is_client_error() => Outcome::Rejected,
            None => Outcome::Done,
        };
        if let Some(users) = self.node.users() {
            users.activity().runs.record(FunctionType::Route, &self.prefix, outcome, self.begun.elapsed());
        }
        if let Some(id) = failure.and_then(|failure| self.report(failure)) {
            let id = HeaderValue::try_from(id.to_string()).expect("an id has only digits");
            // The function's own headers may have filled the map.
            let _ = response.headers_mut().try_insert(FAILURE_HEADER, id);
        }
        response
    }

    /// Makes a report, and returns its id.
    pub(super) fn report(&self, Thrown { message, stack }: Thrown) -> Option<FailureId> {
        let failure = NewFailure {
            id: None,
            function_type: FunctionType::Route,
            function: self.prefix.to_string(),
            room: None,
            caller: self.caller.as_ref().map(|caller| caller.id().to_owned()),
            message,
            stack,
        };
        // The query may hold a secret.
        let request = format!("{} {}", self.method, self.uri.path());
        Some(self.node.users()?.activity().failures.report_request(failure, &request))
    }
}
