//! The state on this node, what led to it, and who listens to that.

pub(crate) mod any;
pub(crate) mod elapsed;
pub(crate) mod fit;
pub(crate) mod local;
pub(crate) mod published;
pub(crate) mod subscription;
pub(crate) mod watchdog;
