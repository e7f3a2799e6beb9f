//! Edits the state of a room.

use std::time::Duration;

use conflux::repair::RoomEdit;
use conflux::timeline::PathChange;
use serde::Deserialize;
use serde_json::json;

use super::Client;
use super::address::Address;
use super::error::ClientError;
use super::failover::{Need, may_be_asked_again};
use super::outcome::Performed;
use super::perform::random_request_id;
use super::response::{CompleteResponse, read_good};

/// All tries of an edit end within this time, which is far less than the time for which nodes remember a request id.
const EDIT_TIME: Duration = Duration::from_secs(60);

/// The response to a dry run that has passed.
#[derive(Deserialize)]
struct TriedEdit {
    differences: Vec<PathChange>,
}

#[doc(hidden)]
#[allow(clippy::missing_errors_doc, reason = "each fails if no node responds, or the edit is refused or rejected")]
impl Client {
    /// Performs an edit. It gets a request id if it has none, because several nodes may be asked.
    pub fn edit(&self, edit: RoomEdit) -> Result<Performed, ClientError> {
        let request_id = edit.request_id.clone().or_else(|| Some(random_request_id()));
        let body = json!(RoomEdit { dry_run: false, request_id, ..edit });
        let ask = |address: &Address, turn| self.post(address, "/rooms/edit", &body, turn);
        let read = |address: &Address, answer: &CompleteResponse| self.performed(address, answer);
        self.change(ask, EDIT_TIME, read)
    }

    /// Returns the first differences that an edit would make.
    pub fn try_edit(&self, edit: RoomEdit) -> Result<Vec<PathChange>, ClientError> {
        let body = json!(RoomEdit { dry_run: true, ..edit });
        let ask = |address: &Address, turn| self.post(address, "/rooms/edit", &body, turn);
        let tried: TriedEdit = self.in_turn_until(Need::Leader, ask, self.read_time, read_good, may_be_asked_again)?;
        Ok(tried.differences)
    }
}
