//! The status, notices and metrics of a node.

pub(crate) mod collect;
pub mod metrics;
pub(crate) mod quorum;
pub mod status;
pub(crate) mod unreachable;
