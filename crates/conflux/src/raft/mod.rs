//! The Raft engine, an adapter around openraft. No code outside this module names an openraft type.

mod bootstrap;
mod commit_updates;
mod compaction;
mod diverged;
mod elections;
mod engine;
mod flow;
mod followers;
mod heartbeats;
pub(crate) mod ignored_actions;
mod incoming_snapshot;
mod log;
mod machine;
mod network;
mod pace;
mod read_index;
mod receive;
mod restart_gate;
mod resume;
mod rpc;
mod runtime;
mod seen;
mod serve;
mod snapshot_rows;
mod snapshots;
#[cfg(test)]
mod tests;
mod types;
mod unflushed;
mod view;
mod votes;

pub(crate) use self::bootstrap::{DiskImage, Unfit, begin, beginning};
pub(crate) use self::compaction::Compaction;
pub(crate) use self::diverged::ColdRepairError;
pub(crate) use self::engine::{Engine, NotLeading, Proposed, Recorded, ReplicationProgress};
pub use self::followers::FollowerMetrics;
pub(crate) use self::ignored_actions::{Ignored, IgnoredActions};
pub use self::log::{LogMetrics, is_batch};
pub(crate) use self::machine::{Install, Replica, Saved, off_task};
pub(crate) use self::network::ClusterId;
#[cfg(test)]
pub(crate) use self::runtime::NodeRuntime;
pub use self::runtime::seed_thread;
pub(crate) use self::serve::decode_read_index;
pub(crate) use self::snapshot_rows::UNFLUSHED_BYTES_MAX;
pub(crate) use self::snapshots::EraseRowsError;
pub(crate) use self::types::{EntryResult, Proposal};
pub use self::view::Role;
pub(crate) use self::view::{View, Watcher};
pub use self::votes::{MemberId, Vote, snapshot_voters, vote, voters};
pub(crate) use self::votes::{vote_asked_for, vote_given};
