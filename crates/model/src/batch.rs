//! Batches, the entries of the log, reduced to what the protocol rules need.

/// One log entry: the results of calls that ran on the state after the batch `prev`. It is valid only directly after
/// that batch.
///
/// `I` identifies batches and `S` sessions. In a trace both are strings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Batch<I = String, S = String> {
    /// The batch's id. It is never reused, even if the batch is refused.
    pub id: I,
    /// The preceding batch, on whose state this one was decided.
    pub prev: I,
    /// The number of actions before this batch.
    pub base: u64,
    /// The cluster's logical time when the batch was made. It never decreases, and drives expiry.
    pub elapsed: u64,
    /// The batch's operations, in order.
    pub records: Vec<Record<S>>,
}

/// One operation in a batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record<S = String> {
    /// Opens a session. Its calls can then be decided, starting with the first.
    Open {
        /// The session.
        session: S,
    },
    /// A call was decided.
    Call {
        /// Its session.
        session: S,
        /// The call's number in its session, counted from 1 without gaps.
        number: u64,
        /// The calling node has received the outcomes of all calls with lower numbers.
        floor: u64,
        /// The request id, if the user chose one.
        chosen: Option<Chosen>,
        /// The call's result.
        verdict: Verdict,
    },
    /// The caller abandoned a call before it was decided, and the call never takes effect.
    Void {
        /// Its session.
        session: S,
        /// The call's number in its session.
        number: u64,
        /// The calling node has received the outcomes of all calls with lower numbers.
        floor: u64,
    },
    /// Expires old sessions and request ids.
    Sweep {
        /// Sessions last seen before this time on the replicated clock expire.
        sessions_before: u64,
        /// User-chosen ids decided before this time are forgotten.
        ids_before: u64,
    },
    /// Switches to new code. An upgrade counts as one action, and is the only record in its batch.
    Upgrade,
    /// A record that the model ignores, such as a change of the voters.
    Other,
}

/// A user-chosen request id, with a digest that identifies its call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chosen {
    /// The id.
    pub id: String,
    /// The digest of the call.
    pub call: String,
}

/// The result of deciding a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// The method returned an action.
    Action,
    /// The method accepted the call without an action.
    Nothing,
    /// The method rejected the call.
    Rejected,
    /// The method or the reducer failed.
    Failed,
    /// The same call was already decided under this request id, and that outcome applies.
    Repeated,
    /// The request id was already used for a different call.
    Conflict,
}
