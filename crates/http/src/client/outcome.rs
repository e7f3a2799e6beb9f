//! The outcome of a call, from the response to the call or to a later look-up.

use conflux::Index;
use serde::Deserialize;
use serde_json::Value;
use ureq::http::StatusCode;

use super::address::{Address, escaped};
use super::response::{CompleteResponse, parse, read_good};
use super::{Client, ClientError};

/// The result of a committed call.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Performed {
    /// The action's position in the history. If the method returned no action, the index of the state that it saw.
    pub index: Index,
    /// The action that the method returned; `None` if it had nothing to do.
    pub action: Option<Value>,
}

impl Client {
    /// Looks up the outcome of a call by its request id.
    ///
    /// # Errors
    /// Returns the call's own error, as [`perform`](Client::perform) does. The code `undecided` means that the log has
    /// no such call, so it may still take effect. The code `forgotten` means that the call is over and its outcome is
    /// no longer known.
    pub fn outcome(&self, request_id: &str) -> Result<Performed, ClientError> {
        let path = format!("/outcome/{}", escaped(request_id));
        self.in_turn(&path, self.read_time, |address, answer| self.performed(address, answer))
    }

    /// Parses the outcome of a call from a response.
    pub(super) fn performed(&self, address: &Address, answer: &CompleteResponse) -> Result<Performed, ClientError> {
        #[derive(Deserialize)]
        struct NotVisible {
            request_id: String,
            index: Index,
        }
        if answer.status == StatusCode::ACCEPTED {
            let NotVisible { request_id, index } = parse(address, &answer.body)?;
            return Err(ClientError::NotVisible { request_id, index });
        }
        read_good(address, answer).map_err(|error| match error {
            ClientError::Refused { refusal, .. }
                if refusal.code == "unknown" && refusal.details.contains_key("request_id") =>
            {
                let request_id = refusal.details["request_id"].as_str().unwrap_or_default().to_owned();
                ClientError::Unknown { request_id, why: format!("{} had no answer in time", address.as_str()) }
            }
            error => error,
        })
    }
}
