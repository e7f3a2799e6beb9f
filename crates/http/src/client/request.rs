//! Sends one request to one address.

use std::time::Duration;

use serde_json::Value;
use ureq::http::{Response, StatusCode};
use ureq::{Body, RequestBuilder};

use super::Client;
use super::address::Address;
use crate::protocol::owner_token::{FoundToken, OwnerToken};

/// The URL of one request, and its header `Authorization`.
pub(super) struct Destination {
    pub(super) url: String,
    authorization: Option<String>,
}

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
        self.send_to(address, path, |to| to.prepare(self.agent.get(&to.url), turn).call())
    }

    pub(super) fn post(
        &self,
        address: &Address,
        path: &str,
        body: &Value,
        turn: RequestTimeouts,
    ) -> Result<Response<Body>, ureq::Error> {
        let body = serde_json::to_vec(body).expect("a JSON value is written to memory");
        self.send_to(address, path, |to| {
            to.prepare(self.agent.post(&to.url), turn).content_type("application/json").send(&body[..])
        })
    }

    /// Runs `send` with the client's token, or else with the token that this user's node at the address has published.
    pub(super) fn send_to(
        &self,
        address: &Address,
        path: &str,
        send: impl Fn(&Destination) -> Result<Response<Body>, ureq::Error>,
    ) -> Result<Response<Body>, ureq::Error> {
        let given = Destination { url: address.join(path), authorization: self.authorization.clone() };
        if given.authorization.is_some() {
            return send(&given);
        }
        let send_found = |found: &Option<FoundToken>| match found {
            Some(FoundToken { url, token }) => {
                send(&Destination { url: format!("{url}{path}"), authorization: Some(format!("Bearer {token}")) })
            }
            None => send(&given),
        };
        let found = OwnerToken::find(address.as_str());
        let response = send_found(&found)?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        // The node may have started since the search. A refused request has had no effect.
        let newer = OwnerToken::find(address.as_str());
        if newer == found { Ok(response) } else { send_found(&newer) }
    }
}

impl Destination {
    pub(super) fn prepare<B>(&self, request: RequestBuilder<B>, turn: RequestTimeouts) -> RequestBuilder<B> {
        let request = request.config().timeout_global(Some(turn.whole)).timeout_recv_response(Some(turn.head));
        self.authorize(request.build())
    }

    pub(super) fn authorize<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match &self.authorization {
            Some(authorization) => request.header("authorization", authorization),
            None => request,
        }
    }
}
