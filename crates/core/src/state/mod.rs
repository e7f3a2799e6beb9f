//! The committed state, with its sessions, history and snapshots.

pub(crate) mod changes;
pub mod history;
pub mod outcome;
pub(crate) mod request_ids;
pub mod session;
pub mod snapshot;
pub mod store;
