//! Holds, timers and effects, and the steps of an import of rooms.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use conflux::Digest;
use conflux::repair::{
    HoldChange, HoldStep, ImportOptions, ImportPlan, PendingChange, PendingPart, PendingQuery, PendingReport,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Client;
use super::address::Address;
use super::error::ClientError;
use super::failover::{Need, may_be_asked_again, may_have_ended_it};
use super::request::RequestTimeouts;
use super::response::read_good;
use crate::protocol::repair::{HoldReport, HoldRequest, ImportHead, ListedHold};

/// A node may take this long for a whole file.
const IMPORT_TIME: Duration = Duration::from_secs(6 * 3600);

/// A node may take this long for the timers of some thousand rooms, which it may have to load.
const PENDING_TIME: Duration = Duration::from_secs(600);

/// A node may take this long for a hold.
const HOLD_TIME: Duration = Duration::from_secs(60);

#[doc(hidden)]
#[allow(clippy::missing_errors_doc, reason = "each fails if no node responds, or the cluster refuses")]
impl Client {
    /// Lists the holds, the oldest first.
    pub fn holds(&self) -> Result<Vec<ListedHold>, ClientError> {
        let ask = |address: &Address, turn| self.ask(address, "/rooms/holds", turn);
        self.in_turn_until(Need::Leader, ask, self.read_time, read_good, may_be_asked_again)
    }

    /// Begins or ends a hold.
    pub fn change_hold(&self, change: &HoldChange) -> Result<HoldReport, ClientError> {
        let import = change.import.map(|import| import.to_string());
        let (release, unless_written) = (change.step != HoldStep::Begin, change.step == HoldStep::GiveUp);
        let body = json!(HoldRequest { scope: change.scope.clone(), release, unless_written, import });
        let ask = |address: &Address, turn| self.post(address, "/rooms/hold", &body, turn);
        self.in_turn_until(Need::Leader, ask, HOLD_TIME, read_good, may_be_asked_again)
    }

    /// Returns one part of the list of timers and effects.
    pub fn pending(&self, query: &PendingQuery) -> Result<PendingPart, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/pending", &json!(query), turn);
        self.in_turn_until(Need::Leader, ask, PENDING_TIME, read_good, may_be_asked_again)
    }

    /// Cancels or corrects timers and effects.
    pub fn change_pending(&self, change: &PendingChange) -> Result<PendingReport, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/pending/change", &json!(change), turn);
        self.in_turn_until(Need::Leader, ask, PENDING_TIME, read_good, may_be_asked_again)
    }

    /// Checks the export in `file`, and returns what it would change.
    pub fn plan_import(&self, options: &ImportOptions, file: &Path) -> Result<ImportPlan, ClientError> {
        self.upload(&ImportHead { options: options.clone(), tested_on: None }, file)
    }

    /// Puts the rooms of the export in `file`, which the import `tested_on` must hold. Returns the number that have changed.
    pub fn put_rooms(&self, options: &ImportOptions, tested_on: Digest, file: &Path) -> Result<u64, ClientError> {
        let head = ImportHead { options: options.clone(), tested_on: Some(tested_on.to_string()) };
        Ok(self.upload::<Value>(&head, file)?["changed"].as_u64().unwrap_or(0))
    }

    /// Sends an export.
    fn upload<T: DeserializeOwned>(&self, head: &ImportHead, file: &Path) -> Result<T, ClientError> {
        let writes = head.tested_on.is_some();
        let lost = |address: &Address, why| match writes {
            true => Err(ClientError::Lost { address: address.to_string(), why }),
            false => may_have_ended_it(address, why),
        };
        let head = format!("{}\n", json!(head));
        let turn = RequestTimeouts { head: IMPORT_TIME, whole: IMPORT_TIME };
        let ask = |address: &Address, _| {
            self.send_to(address, "/rooms/import", |to| {
                let mut lines = head.as_bytes().chain(File::open(file)?);
                let request = to.prepare(self.agent.post(&to.url), turn);
                request.content_type("application/jsonl").send(ureq::SendBody::from_reader(&mut lines))
            })
        };
        self.in_turn_until(Need::Leader, ask, HOLD_TIME, read_good, lost)
    }
}
