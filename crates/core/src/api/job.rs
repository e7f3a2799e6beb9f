//! A job, which runs one mutation in each room that has a matching row. Its starting room stores it, and `schedule.js` describes how.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::base::room::RoomName;

/// A job stores this many bytes of each failure. The node's log has all of it.
const FAILURE_BYTES_MAX: usize = 600;

/// How far a job has got.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct JobProgress {
    /// The id that `each` has returned.
    pub id: String,
    /// The table whose rows select the rooms.
    pub table: String,
    /// An object with the value of each column that selects the rows.
    pub conditions: Value,
    /// The mutation that runs in each room.
    pub mutation: String,
    /// The last room that has had its turn. The rooms follow each other in the order of their names.
    pub cursor: Option<String>,
    /// The number of rooms in which the mutation has succeeded.
    pub rooms: u64,
    /// The number of rooms in which it has rejected, or that the job has given up.
    pub rejected: u64,
    /// The first rooms that the job has given up, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub given_up: BTreeMap<String, String>,
    /// The number of rooms that wait for another attempt.
    pub aside: usize,
    /// Whether the job takes no further rooms for now: too many are set aside, its room is held, or it does not fit the code.
    pub is_paused: bool,
    /// The latest failure that still delays the job.
    pub failure: Option<String>,
}

impl JobProgress {
    /// The most rooms in [`given_up`](Self::given_up). The actions of the job's steps name all of them.
    pub const GIVEN_UP_MAX: usize = 20;
}

/// The reason why a job's mutation, or its `done`, has not taken effect.
#[doc(hidden)]
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepRefusal {
    /// The mutation has rejected.
    Rejection,
    /// The call has failed with this message, and may succeed later.
    Failure(String),
    /// The call has reached a room that an operator holds, which this sentence names. A hold ends, so no room is given up for it.
    Held(String),
    /// The call would change a full room. A user can keep a room full for ever, so the call is not retried.
    Full {
        /// A sentence that names the full room.
        reason: String,
        /// The rooms that the call has reached, apart from the starting room.
        reached: Vec<RoomName>,
    },
}

impl StepRefusal {
    /// Returns a failure with the part of a message that a job stores.
    #[must_use]
    pub fn of_failure(failure: &str) -> StepRefusal {
        StepRefusal::Failure(failure[..failure.floor_char_boundary(FAILURE_BYTES_MAX)].into())
    }
}

/// Builds the call at a position among a job's next ones. With a refusal, the call only records that, and runs no mutation.
pub type JobCalls<M> = Arc<dyn Fn(usize, Option<&StepRefusal>) -> M + Send + Sync>;

/// An open job in an [`Agenda`](crate::Agenda).
#[doc(hidden)]
pub struct Job<M> {
    /// Its state.
    pub progress: JobProgress,
    /// The time of the wall clock from which it has work. It is `None` while the job does not fit the code.
    pub due_ms: Option<u64>,
    /// Whether all rooms have had their turn, so that the counts are final and the next call ends the job.
    pub is_finishing: bool,
    /// The number of calls that are worth a place in the next batch. Each finds its own work, or has no action.
    pub calls_max: usize,
    /// Builds those calls.
    pub method: JobCalls<M>,
}

impl<M: 'static> Job<M> {
    /// Converts the methods for a wrapper with another method type.
    #[must_use]
    pub fn map<N>(self, wrap: impl Fn(M) -> N + Send + Sync + 'static) -> Job<N> {
        let Job { progress, due_ms, is_finishing, calls_max, method } = self;
        let method: JobCalls<N> = Arc::new(move |position, refusal| wrap(method(position, refusal)));
        Job { progress, due_ms, is_finishing, calls_max, method }
    }
}
