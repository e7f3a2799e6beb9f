//! Lists and starts jobs.

use std::time::Duration;

use conflux::metrics::JobList;
use conflux::repair::JobStart;
use serde::Deserialize;
use serde_json::json;

use super::address::Address;
use super::error::ClientError;
use super::failover::{Need, may_be_asked_again};
use super::response::read_good;
use super::{Client, with_parameter};

/// All tries of a start end within this time, which is far less than the time for which nodes remember a request id.
const START_TIME: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Started {
    id: String,
}

#[doc(hidden)]
#[allow(clippy::missing_errors_doc, reason = "each fails if no node responds, or the cluster refuses")]
impl Client {
    /// Lists the leader's jobs, or only the one with this `id`.
    pub fn jobs(&self, id: Option<&str>) -> Result<JobList, ClientError> {
        let path = id.map_or_else(|| "/jobs".to_owned(), |id| with_parameter("/jobs", "id", id));
        let ask = |address: &Address, turn| self.ask(address, &path, turn);
        self.in_turn_until(Need::Leader, ask, self.read_time, read_good, may_be_asked_again)
    }

    /// Starts a job, and returns its id.
    pub fn start_job(&self, job: &JobStart) -> Result<String, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/jobs", &json!(job), turn);
        let started: Started = self.change(ask, START_TIME, read_good)?;
        Ok(started.id)
    }
}
