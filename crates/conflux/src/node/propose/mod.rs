//! Takes calls to the leader, and turns them into batches.

pub(crate) mod forward;
pub(crate) mod inbound;
pub(crate) mod leadership;
pub(crate) mod marks;
mod request_mark;
pub(crate) mod sequencer;
pub(crate) mod timer_budget;
pub(crate) mod timers;
