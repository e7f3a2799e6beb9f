//! Redux for distributed systems: one predictable state, replicated on several machines.
//!
//! A program embeds a [`Node`]. Every node holds the whole state, and Raft takes all nodes through the same sequence of
//! states. You write a [`Container`]: its *methods* validate calls and return *actions*, and its *reducer* applies the
//! actions. [`Node::perform`] calls a method from any node. It finds the leader, waits while there is none, and takes
//! effect at most once.
//!
//! ```
//! use conflux::{Container, Context, Event, MemoryChannel, Node, PerformError, Reject};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Serialize, Deserialize)]
//! #[serde(rename_all = "snake_case")]
//! enum Method { Append(String) }
//!
//! #[derive(Debug, Serialize, Deserialize)]
//! enum Action { Appended(String) }
//!
//! struct Words;
//!
//! impl Container for Words {
//!     type State = Vec<String>;
//!     type Method = Method;
//!     type Action = Action;
//!     type Rejection = Reject;
//!
//!     fn initial(&self) -> Vec<String> { vec![] }
//!
//!     fn decide(&self, _: &Vec<String>, Method::Append(word): Method, _: &Context<'_>) -> Result<Option<Action>, Reject> {
//!         if word.len() > 80 { Err("too long".into()) } else { Ok(Some(Action::Appended(word))) }
//!     }
//!
//!     fn reduce(&self, words: &mut Vec<String>, Action::Appended(word): &Action, _: &Context<'_>) {
//!         words.push(word.clone());
//!     }
//! }
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let channel = MemoryChannel::new();
//! let mut nodes = Vec::new();
//! for id in ["a", "b", "c"] {
//!     nodes.push(Node::builder(Words, id).cluster_size(3).channel(channel.clone()).open().await?);
//! }
//!
//! let mut events = nodes[2].subscribe();
//! let done = nodes[1].perform(Method::Append("foo".into())).await?;
//! assert_eq!(done.index.0, 1);
//! assert_eq!(*nodes[1].state(), ["foo"]);                      // a node that performed sees its effect at once
//! assert_eq!(*nodes[0].linearizable_state().await?, ["foo"]);  // any other, by a linearizable read
//!
//! match nodes[0].perform(Method::Append("x".repeat(81))).await {
//!     Err(PerformError::Rejected { rejection, .. }) => assert_eq!(rejection.message, "too long"),
//!     other => panic!("it is too long: {other:?}"),
//! }
//!
//! let Some(Event::Change(change)) = events.next().await else { panic!("one action was committed") };
//! assert_eq!((change.previous.0, change.index.0, change.state.as_slice()), (0, 1, &["foo".to_owned()][..]));
//!
//! for node in &nodes {
//!     node.close().await;
//! }
//! # Ok(()) }
//! ```
//!
//! # Costs
//! Concurrent calls share one Raft log entry (a *batch*), so many callers cost little more than a few. A call takes one
//! round trip from the leader to a majority, plus two messages if it was made on a follower.
//!
//! The node copies the state when something else holds the old one: a [`Snapshot`], a retained [`Change`], a new
//! leader, or the node's history, which keeps two states. Use persistent collections for a large state that changes
//! often. [`state`](Node::state) briefly takes a lock and clones an `Arc`. Each subscription runs the reducer once more
//! for each action.
//!
//! Snapshots keep the log short, so memory does not grow with the number of calls.
//!
//! # Durability
//! With a [`FileDisk`] on each node, every acknowledged call survives even if all nodes lose power at once, as soon as
//! the disks of a majority are back. With a [`MemoryDisk`], which outlives the node but not the process, it survives
//! the crash of any minority of the nodes at a time.
//!
//! # Features
//! `tcp`, `websocket` and `redis` are channels between processes, and `tls` encrypts them. All are on by default. Nodes
//! in one process need none of them. `keep`, which is also on, adds the [continuous backup](keep). `tables` compiles SQLite for [`Container::tables`], and is off by default.
//!
//! # Observing a node
//! [`Node::timeline`] lists past calls and rebuilds past states. [`Node::metrics`] returns counters and timings, and needs no set-up. [`Node::incident`] records everything that a
//! node holds. With a `tracing` subscriber for the target `conflux::perform` at `DEBUG`, you can follow each call by
//! its request id:
//!
//! - the span `perform` on the node that was called, ending with the event `answered`;
//! - the event `sent` when the call is forwarded to the leader;
//! - the span `decide` on the leader, with term, batch and outcome;
//! - the event `applied` on every node.
//!
//! # Panics
//! A method or reducer that panics fails its call. This needs `panic = "unwind"`, the default. With `panic = "abort"`
//! the panic ends the leader's process, and then the next leader's.

mod api;
mod archive;
mod base;
mod calls;
pub mod channel;
pub mod disk;
#[doc(hidden)]
pub mod fit;
mod identity;
mod member;
mod message;
mod node;
#[doc(hidden)]
pub mod pages;
mod raft;
mod replica;
mod signals;
pub mod skip_reason;
mod stop;
#[doc(hidden)]
pub mod tables;
pub mod timeline;
pub mod wire;

pub use api::{json, regression};
pub use archive::{incident, keep, observe};
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use base::pem;
#[doc(hidden)]
pub use base::platform;
#[doc(hidden)]
pub use base::settings;
#[doc(hidden)]
pub use base::{activity, duration, function_runs, memory, private_files, shell, test_clock};
pub use base::{address, failures, options, process, secret, text_file};
pub use node::health::{metrics, status};

pub use conflux_core::*;

pub use api::builder::{NodeBuilder, OpenError};
pub use api::dry_run::UpgradeTrial;
pub use api::node::{Node, PastOutcome};
pub use api::perform::{Perform, PerformHandle};
pub use api::snapshot::{Snapshot, StateWatch};
pub use api::upgrade::NewEdition;
pub use archive::backup::{Backup, BackupError, BackupFile, BackupReader};
pub use archive::recover::{Changed, Preview, RecoverError, Recovered, Recovery, other_code, recover, restore};
pub use archive::restore_point::{RestorePoint, RestoreSource};
pub use archive::room_export::{ExportSource, RoomExport};
pub use calls::cluster_time::{ClusterTime, ClusterTimeError};
pub use calls::outcome::{Done, PerformError, Performed, Prediction};
#[cfg(feature = "redis")]
pub use channel::RedisChannel;
#[cfg(feature = "tcp")]
pub use channel::TcpChannel;
#[cfg(feature = "websocket")]
pub use channel::WebsocketChannel;
pub use channel::{Channel, MemoryChannel};
pub use conflux_core::RoomScope;
#[doc(hidden)]
pub use conflux_core::reason;
pub use disk::{Disk, FileDisk, MemoryDisk};
#[doc(hidden)]
pub use fit::contract::fuzz_contracts;
pub use fit::state_changes::StateChange;
pub use incident::Incident;
pub use json::{
    JsonChange, JsonEvent, JsonNews, JsonNode, JsonOutcome, JsonPerform, JsonPrediction, JsonProposal, MutationResult,
};
pub use metrics::Metrics;
pub use node::clocks::TimeReset;
pub use node::effect_call::{EFFECT_ATTEMPT_MAX, EFFECT_TIMEOUT_MAX, EffectCall, ROOM_EFFECT};
pub use node::effect_error::EffectError;
pub use node::export::{CompactError, Compacted, TakeError};
pub use node::keep::BaseRequest;
pub use node::leader_requests::MemberError;
pub use node::membership::reconfigure::MemberStatus;
pub use node::purge::{FORGET_AFTER_MIN, MemberPurge, Purge};
pub use node::read::ReadError;
pub use node::upgrade::{UPGRADE_IN_PROGRESS, UpgradeError};
pub use raft::seed_thread;
pub use replica::subscription::{Change, Event, Guard, Subscription};
#[doc(hidden)]
pub use signals::{Board, fuzz_signals};
pub use signals::{Publisher, SIGNAL_LIFE, SIGNAL_LIFE_MAX, SignalError};
pub use skip_reason::SkipReason;
pub use status::{Role, Status, StatusWatch};
pub use stop::Stop;
pub use tables::{SqlError, SqlRows};

/// Runs the Rust examples under `docs` as doctests.
#[cfg(doctest)]
mod documents {
    #[doc = include_str!("../../../docs/rust/calls.md")]
    struct Calls;
    #[doc = include_str!("../../../docs/rust/containers.md")]
    struct Containers;
    #[doc = include_str!("../../../docs/rust/devtools.md")]
    struct Devtools;
    #[doc = include_str!("../../../docs/rust/effects.md")]
    struct Effects;
    #[doc = include_str!("../../../docs/rust/operating.md")]
    struct Operating;
    #[doc = include_str!("../../../docs/rust/rooms.md")]
    struct Rooms;
    #[doc = include_str!("../../../docs/rust/start.md")]
    struct Start;
    #[cfg(feature = "tables")]
    #[doc = include_str!("../../../docs/rust/tables.md")]
    struct Tables;
    #[doc = include_str!("../../../docs/rust/testing.md")]
    struct Testing;
    #[doc = include_str!("../../../docs/rust/upgrades.md")]
    struct Upgrades;
    #[doc = include_str!("../../../docs/rust/users.md")]
    struct Users;
    #[doc = include_str!("../../../docs/reference/node-options.md")]
    struct Nodes;
}

/// The parts of an import of rooms that nodes and commands share.
#[doc(hidden)]
pub mod repair {
    pub use conflux_core::holds::{HoldChange, HoldStep, RoomHold};

    pub use crate::api::jobs::JobStart;
    pub use crate::api::json::JsonRepairs;
    pub use crate::api::pending::{PendingChange, PendingReport};
    pub use crate::api::room_edit::{EditReason, InvalidReason, RoomEdit};
    pub use crate::archive::import::{
        ExportLines, ImportError, ImportOptions, ImportPlan, RoomChange, fuzz_export, is_same_input, read_source,
    };
    pub use crate::replica::pending::{AsideRoom, PendingItem, PendingJob, PendingPart, PendingQuery};
}
