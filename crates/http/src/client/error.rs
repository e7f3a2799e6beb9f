//! Client errors.

use conflux::Index;
use serde_json::{Map, Value};

use crate::protocol::json;

/// An error from a client request.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ClientError {
    /// An address is invalid.
    #[error("{address:?} is not a valid node address: {problem}")]
    Address {
        /// The given address.
        address: String,
        /// Why it is invalid.
        problem: String,
    },
    /// No node could be reached. The request had no effect.
    #[error("no node can be reached: {}", causes(tried))]
    Unreachable {
        /// Each address that was tried, and why it could not be reached.
        tried: Vec<(String, String)>,
    },
    /// A node returned an error response.
    #[error("{address}: {}", .refusal)]
    Refused {
        /// The node's address.
        address: String,
        /// The error response.
        refusal: Box<Refusal>,
    },
    /// A call was sent, but no node reported its outcome. It may have taken effect, or may still do so.
    #[error(
        "unknown: {why}; the call may have taken effect, or may do so later: look up the outcome by request id \
         {request_id}"
    )]
    Unknown {
        /// The request id with which to look up the outcome.
        request_id: String,
        /// Why the outcome is unknown.
        why: String,
    },
    /// A request to change the cluster, such as its members or leader, got no response. It may have taken effect.
    #[error("{address}: {why}; the change may have taken effect, or may do so later: check the status before retrying")]
    Lost {
        /// The address that the request was sent to.
        address: String,
        /// Why the response was lost.
        why: String,
    },
    /// The call is committed, but the queried node has not applied it yet.
    #[error(
        "committed at index {index}, but the node has not applied it yet; look up the outcome by request id \
         {request_id}"
    )]
    NotVisible {
        /// The request id with which to look up the outcome.
        request_id: String,
        /// The call's position in the history of actions.
        index: Index,
    },
    /// The response is not a valid conflux response.
    #[error("{address}: {problem}; is it the address of a conflux node?")]
    BadAnswer {
        /// The address that responded.
        address: String,
        /// Why the response is invalid.
        problem: String,
    },
}

fn causes(tried: &[(String, String)]) -> String {
    tried.iter().map(|(address, cause)| format!("{address}: {cause}")).collect::<Vec<_>>().join("; ")
}

/// An error response from a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// The HTTP status code.
    pub status: u16,
    /// The machine-readable code, such as `rejected` or `unknown_method`. The OpenAPI description lists all codes.
    pub code: String,
    /// The human-readable message.
    pub message: String,
    /// The other fields of the JSON error, such as `request_id`, or `near` with similar method names.
    pub details: Map<String, Value>,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} {})", self.message, self.status, self.code)
    }
}

impl Refusal {
    /// Parses the body of an error response. Returns `None` if it is not a conflux error.
    pub(super) fn parse(status: u16, body: &[u8]) -> Option<Refusal> {
        let mut value: Value = json::read(body).ok()?;
        let Value::Object(mut details) = value.get_mut("error")?.take() else { return None };
        let Value::String(code) = details.remove("code")? else { return None };
        let Value::String(message) = details.remove("message")? else { return None };
        Some(Refusal { status, code, message, details })
    }

    /// Whether the error is specific to this node, so that another node may succeed.
    pub(super) fn is_of_the_node(&self) -> bool {
        matches!(self.code.as_str(), "busy" | "closed" | "never_proposed" | "not_readable" | "not_ready")
    }
}

impl ClientError {
    /// Returns the error code if this is an error response from a node.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            ClientError::Refused { refusal, .. } => Some(&refusal.code),
            _ => None,
        }
    }

    /// Whether the node does not hold a requested state. Each node has its own history, so another one may.
    pub(super) fn is_not_held(&self) -> bool {
        // `/digest` has the same code without a history. Its answer is about one node, so no other may give it.
        matches!(self, ClientError::Refused { refusal, .. }
            if refusal.code == "not_held" && refusal.details.contains_key("history"))
    }

    /// Adds to a `not_held` that other addresses were tried. `failed` has those that could not tell, with the causes.
    pub(super) fn mention_others(mut self, failed: &[(String, String)]) -> ClientError {
        if self.is_not_held()
            && let ClientError::Refused { refusal, .. } = &mut self
        {
            let failed = if failed.is_empty() { String::new() } else { format!(" ({})", causes(failed)) };
            refusal.message = format!("{}. No other given address returned it{failed}", refusal.message);
        }
        self
    }
}

/// Whether the error is the call's final outcome, regardless of attempts at other nodes.
pub(super) fn is_outcome(error: &ClientError) -> bool {
    matches!(error.code(), Some("rejected" | "failed" | "conflict"))
}
