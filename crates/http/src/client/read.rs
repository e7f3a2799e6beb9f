//! Reads the state, and what a node reports about itself.

use conflux::Index;
use serde::Deserialize;
use serde_json::Value;

use super::address::escaped;
use super::response::read_good;
use super::{Client, ClientError};
use crate::protocol::status::{NodeReport, RoomList, StatusReport};

/// The application's state at one position in the history of actions.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct State {
    /// The index of the last action that the state includes.
    pub index: Index,
    /// The state as JSON.
    pub state: Value,
}

impl Client {
    /// Returns the names of the methods.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn methods(&self) -> Result<Vec<String>, ClientError> {
        #[derive(Deserialize)]
        struct Methods {
            methods: Vec<String>,
        }
        self.get_current("/methods", read_good).map(|Methods { methods }| methods)
    }

    /// Returns the committed state from the first node that responds.
    ///
    /// If `linearizable` is set, the state is at least as new as any result returned to any client before this call.
    ///
    /// # Errors
    /// Fails if no node responds or, for a linearizable read, none has a leader.
    pub fn state(&self, linearizable: bool) -> Result<State, ClientError> {
        self.get(&self.with_room(&format!("/state?linearizable={linearizable}")))
    }

    /// Lists the rooms whose names start with `prefix`, in order, beginning after the name `after`. The list has at
    /// most `limit` names, and never more than 10,000.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_room` if the container has no rooms.
    pub fn rooms(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<RoomList, ClientError> {
        let prefix = escaped(prefix);
        let after = escaped(after.unwrap_or_default());
        self.get_current(&format!("/rooms?prefix={prefix}&after={after}&limit={limit}"), read_good)
    }

    /// Returns the state including the node's uncommitted actions.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn provisional(&self) -> Result<State, ClientError> {
        self.get(&self.with_room("/provisional"))
    }

    /// Returns the status of the first node that responds.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn status(&self) -> Result<StatusReport, ClientError> {
        self.get("/status")
    }

    /// Like [`status`](Self::status), and includes the fields added in newer releases, such as the version of the disk
    /// and wire formats.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn report(&self) -> Result<NodeReport, ClientError> {
        self.get("/status")
    }

    /// Returns the hexadecimal digest of the state at `index`. It is equal on all nodes that agree.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `not_held` if the node does not hold that state.
    pub fn digest(&self, index: Index) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Digest {
            digest: String,
        }
        self.get(&format!("/digest?index={index}")).map(|Digest { digest }| digest)
    }
}
