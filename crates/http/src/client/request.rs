//! Sends one request to one address.

use std::time::Duration;

use serde_json::Value;
use ureq::http::Response;
use ureq::{Body, RequestBuilder};

use super::Client;
use super::address::Address;

/// The timeouts for one address.
#[derive(Clone, Copy)]
pub(super) struct RequestTimeouts {
    /// Until the response headers arrive.
    pub(super) head: Duration,
    /// Until the response is complete.
    pub(super) whole: Duration,
}

impl Client {
    pub(super) fn ask(
        &self,
        address: &Address,
        path: &str,
        turn: RequestTimeouts,
    ) -> Result<Response<Body>, ureq::Error> {
        self.prepared(self.agent.get(address.join(path)), turn).call()
    }

    pub(super) fn post(
        &self,
        address: &Address,
        path: &str,
        body: &Value,
        turn: RequestTimeouts,
    ) -> Result<Response<Body>, ureq::Error> {
        let request = self.prepared(self.agent.post(address.join(path)), turn).content_type("application/json");
        request.send(&serde_json::to_vec(body).expect("a JSON value is written to memory")[..])
    }

    pub(super) fn prepared<B>(&self, request: RequestBuilder<B>, turn: RequestTimeouts) -> RequestBuilder<B> {
        let request = request.config().timeout_global(Some(turn.whole)).timeout_recv_response(Some(turn.head));
        self.with_token(request.build())
    }

    pub(super) fn with_token<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match &self.authorization {
            Some(authorization) => request.header("authorization", authorization),
            None => request,
        }
    }
}
