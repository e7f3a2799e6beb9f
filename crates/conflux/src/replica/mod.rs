//! This node's copy of the state, its recent history and its subscribers.

pub(crate) mod any;
mod capture;
pub(crate) mod elapsed;
pub(crate) mod local;
pub(crate) mod pending;
pub(crate) mod published;
pub(crate) mod recent_calls;
pub(crate) mod recorder;
pub(crate) mod rooms;
pub(crate) mod stored_job;
pub(crate) mod subscription;
pub(crate) mod unsent;
pub(crate) mod viewing;
pub(crate) mod watchdog;
