//! Lets any node list the jobs, which only the leader knows.

use bytes::Bytes;
use conflux_core::{FORMAT_LEVEL, plain_json};
use tokio::time::timeout;

use crate::node::core::Core;
use crate::node::health::jobs::JobList;
use crate::node::leader_requests::MemberError;
use crate::wire::{Arrival, kind};

impl Core {
    /// Returns the leader's jobs, or only the one with this `id`. It asks once, so that a status does not wait for an election.
    pub(crate) async fn jobs(&self, id: Option<&str>) -> Result<JobList, MemberError> {
        // A lower level has no jobs, and its leader may not know the request.
        if self.node.published.news_now().level.is_some_and(|level| level < FORMAT_LEVEL) {
            return Ok(JobList::default());
        }
        let patience = self.node.options.timing.election_timeout_max;
        let unanswered = |why: String| MemberError::Deadline(patience, why);
        let leader = self.node.engine.view().leader.ok_or_else(|| unanswered("there is no leader".into()))?;
        if leader == *self.node.me() {
            return Ok(self.proposer.jobs.select(id));
        }

        let body = serde_json::to_vec(&id).expect("a text can be written as JSON");
        let request = self.node.request(&leader.name, kind::JOBS, Bytes::from(body));
        let answer = match timeout(patience, request).await {
            Ok(answer) => answer.map_err(|error| unanswered(error.to_string()))?,
            Err(_) => return Err(unanswered(format!("{} did not answer", leader.name))),
        };
        plain_json::from_slice(&answer).map_err(|error| unanswered(format!("its answer cannot be read: {error}")))
    }

    /// Answers [`kind::JOBS`], whose body is the JSON of an id, or `null`.
    pub(super) fn answer_jobs(&self, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        if self.node.engine.leading().is_none() {
            return reply.refuse("it is not the leader");
        }
        let Ok(id) = plain_json::from_slice::<Option<String>>(&arrival.body) else {
            return reply.refuse("the id of the job cannot be read");
        };
        let list = self.proposer.jobs.select(id.as_deref());
        reply.send(serde_json::to_vec(&list).expect("a list of jobs can be written as JSON").into());
    }
}
