//! A job, which runs one mutation in each room that has a matching row. Its starting room stores it, and `schedule.js` describes how.

use std::sync::Arc;

use serde_json::Value;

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
    /// The number of rooms in which it has rejected.
    pub rejected: u64,
    /// The number of rooms that wait for another attempt.
    pub aside: usize,
    /// Whether the job takes no further rooms for now: too many are set aside, its room is held, or it does not fit the code.
    pub is_paused: bool,
    /// The latest failure that still delays the job.
    pub failure: Option<String>,
}

/// Builds the call at a position among a job's next ones. With a failure, the call only records that, and runs no mutation.
pub type JobCalls<M> = Arc<dyn Fn(usize, Option<&str>) -> M + Send + Sync>;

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
        let method: JobCalls<N> = Arc::new(move |position, failure| wrap(method(position, failure)));
        Job { progress, due_ms, is_finishing, calls_max, method }
    }
}
