//! Starts a job for an operator.

use conflux_core::addressing::check_room;
use conflux_core::mutation::EACH;
use conflux_core::sleep::has_mutations;
use conflux_core::{Container, Payload, RoomName, plain_json};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::api::node::Node;
use crate::api::pending::refused;
use crate::calls::outcome::PerformError;
use crate::node::leader_requests::MemberError;
use crate::replica::rooms::leader_method;

/// The arguments of an operator's `each`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobStart {
    /// The room that stores the job.
    pub room: RoomName,
    /// The table whose rows select the rooms.
    pub table: String,
    /// The value of each column that selects the rows.
    #[serde(default)]
    pub conditions: Map<String, Value>,
    /// The mutation that runs in each room.
    pub mutation: String,
    /// Its arguments.
    #[serde(default)]
    pub args: Vec<Value>,
    /// A repeated request with the same id starts no second job, and returns the id of the first.
    pub request_id: String,
}

impl<C: Container> Node<C> {
    /// Returns the job's id.
    pub(super) async fn start_job(&self, start: JobStart) -> Result<String, MemberError> {
        self.await_latest().await?;
        self.require_format_level("a job")?;
        let JobStart { room, table, conditions, mutation, args, request_id } = start;
        check_room(&*self.container(), Some(&room)).map_err(refused)?;
        if !has_mutations(&*self.container()) {
            return Err(refused("a job runs a mutation, and the container has none"));
        }

        let arguments = vec![table.into(), conditions.into(), mutation.into(), args.into()];
        let method = leader_method(&*self.container(), Some(&room), EACH, arguments).map_err(refused)?;
        let action = match self.perform(method).request_id(request_id).await {
            Ok(done) => done.action,
            Err(error @ (PerformError::Unknown { .. } | PerformError::NotVisible { .. })) => {
                return Err(MemberError::Deadline(self.core().node.options.deadline, error.to_string()));
            }
            Err(PerformError::Closed { .. }) => return Err(MemberError::Closed),
            Err(PerformError::Failed { failure, .. }) => return Err(refused(failure)),
            Err(error) => return Err(refused(error)),
        };
        let result = action.as_deref().and_then(Payload::mutation_result);
        let id = result.and_then(|json| plain_json::from_str(json).ok());
        id.ok_or_else(|| refused("the container has not returned the id of a job"))
    }
}
