//! Lists and changes the members of a cluster, and transfers its leadership.

use serde::{Deserialize, Serialize};
use serde_json::json;
use ureq::http::StatusCode;

use super::address::Address;
use super::failover::Need;
use super::request::RequestTimeouts;
use super::response::{CompleteResponse, read_good};
use super::{Client, ClientError, READ_TIME};
use crate::protocol::status::MemberReport;

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// Makes the node a voter, once it has joined and caught up.
    Add,
    /// Like `Add`, for an existing non-voting member.
    Promote,
    /// Makes the member a non-voter.
    Demote,
    /// Removes the member permanently.
    Remove,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<MemberReport>,
}

impl Client {
    /// Returns the members of the cluster.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn members(&self) -> Result<Vec<MemberReport>, ClientError> {
        self.get("/members").map(|Members { members }| members)
    }

    /// Adds, promotes, demotes or removes the member `name`. Returns the resulting members, or `None` if the change is
    /// recorded but not complete yet.
    ///
    /// # Errors
    /// Fails with the code `refused` if the leader refuses, or `not_taken` if no leader was found in time.
    pub fn change_member(&self, change: MemberChange, name: &str) -> Result<Option<Vec<MemberReport>>, ClientError> {
        let body = json!({"change": change, "name": name});
        let ask = |address: &Address, turn| self.post(address, "/members", &body, turn);
        let read = |address: &Address, answer: &CompleteResponse| match answer.status {
            StatusCode::ACCEPTED => Ok(None),
            _ => read_good(address, answer).map(|Members { members }| Some(members)),
        };
        self.change(ask, READ_TIME, read)
    }

    /// Transfers leadership to another voter and returns its name.
    ///
    /// # Errors
    /// As [`change_member`](Client::change_member). Returns [`ClientError::Lost`] if no response arrives: the request
    /// is not retried, because leadership could move twice.
    pub fn transfer(&self, to: Option<&str>) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Transferred {
            leader: String,
        }
        let body = json!({"to": to});
        // There is no retry after a hanging request, so each address may use the whole timeout.
        let turn = RequestTimeouts { head: READ_TIME, whole: READ_TIME };
        let ask = |address: &Address, _| self.post(address, "/transfer", &body, turn);
        let read = |address: &Address, answer: &CompleteResponse| {
            read_good(address, answer).map(|Transferred { leader }| leader)
        };
        let lost = |address: &Address, why| Err(ClientError::Lost { address: address.to_string(), why });
        self.in_turn_until(Need::Leader, ask, READ_TIME, read, lost)
    }
}
