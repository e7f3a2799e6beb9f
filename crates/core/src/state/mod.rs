//! The committed state, with its sessions, history and snapshots.

mod adoption;
pub(crate) mod all_rooms;
pub(crate) mod changes;
pub(crate) mod damage;
pub mod history;
pub mod outcome;
pub(crate) mod receipts;
pub(crate) mod request_ids;
pub(crate) mod row_runs;
pub(crate) mod rows;
pub mod session;
pub(crate) mod sleeping;
pub mod snapshot;
pub(crate) mod snapshot_rows;
pub mod store;
pub mod time_jumps;
