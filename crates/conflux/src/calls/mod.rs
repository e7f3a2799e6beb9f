//! This node's own calls: numbering, retries and outcomes.

pub(crate) mod call_queue;
pub(crate) mod cluster_time;
pub(crate) mod failure_id;
pub(crate) mod held;
pub(crate) mod outcome;
pub(crate) mod pace;
mod skipped;
pub(crate) mod stalls;
pub(crate) mod trace;
mod window;
