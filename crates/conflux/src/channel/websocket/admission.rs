//! Decides which nodes may enter the groups of a relay.

use std::collections::BTreeMap;

use ring::hmac;
use subtle::ConstantTimeEq;
use tokio_tungstenite::tungstenite::http::HeaderMap;

use crate::channel::key::ClusterKey;

/// Proxies add these headers. An attached relay adds the first one for a connection from another machine.
const PROXY_HEADERS: [&str; 4] = ["Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"];

/// The nodes that a relay admits.
pub(super) enum Admission {
    /// A node needs the token of its group. The keys are the groups.
    Tokens(BTreeMap<String, String>),
    /// A node must connect directly from this machine, and have the key of the relay's user.
    User(ClusterKey),
    Anyone,
}

impl Admission {
    /// Checks the headers of a request to enter `group`. The error is the reason, for the logs of both sides.
    pub(super) fn check(&self, group: &str, headers: &HeaderMap) -> Result<(), &'static str> {
        let shown = headers.get("Authorization").and_then(|value| value.to_str().ok());
        let shown = shown.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
        let is_shown = |token: &str| bool::from(token.as_bytes().ct_eq(shown.as_bytes()));
        match self {
            Admission::Tokens(tokens) if tokens.get(group).is_some_and(|token| is_shown(token)) => Ok(()),
            // An unknown group gets the same answer.
            Admission::Tokens(_) => Err("the token is not valid for this room"),
            Admission::User(_) if PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)) => Err(
                "a relay without tokens admits no node from another machine or through a proxy: give the room a token \
                 at the relay (--token-file; rooms of attachRelay) and at each node (--room-token-file; token)",
            ),
            Admission::User(key) if is_shown(&token_of_user(key, group)) => Ok(()),
            Admission::User(_) => Err(
                "a relay without tokens admits only the nodes of its own user that dial a loopback address, have no \
                 token and are newer than release 0.1: for other nodes, give the room a token at the relay \
                 (--token-file; rooms of attachRelay) and at each node (--room-token-file; token)",
            ),
            Admission::Anyone => Ok(()),
        }
    }
}

/// Returns the token with which the nodes of the key's user enter `group`. It does not reveal the key.
pub(super) fn token_of_user(key: &ClusterKey, group: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.bytes());
    let tag = hmac::sign(&key, format!("conflux relay 1\0{group}").as_bytes());
    tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
