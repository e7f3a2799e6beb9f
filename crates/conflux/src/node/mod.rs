//! The tasks that combine a replica and a Raft engine into a node.
//!
//! [`core::Core`] assembles the components. Each has its own folder, owns its state, and reaches the layers below
//! through [`handle::Handle`].

pub(crate) mod clocks;
mod cold_store;
pub(crate) mod core;
pub(crate) mod counted_attempts;
pub(crate) mod discovery;
mod dispatch;
mod divergence;
mod duplicates;
pub(crate) mod effect_call;
pub(crate) mod effect_error;
pub(crate) mod effects;
pub(crate) mod export;
pub(crate) mod files;
pub(crate) mod handle;
pub(crate) mod health;
pub(crate) mod inspection;
pub(crate) mod instance;
mod job_requests;
pub(crate) mod keep;
pub(crate) mod leader_requests;
mod mailbox;
pub(crate) mod membership;
pub(crate) mod open_views;
pub(crate) mod presence;
mod program;
mod propose;
pub(crate) mod purge;
pub(crate) mod read;
mod repair;
mod report;
pub(crate) mod restore_point;
mod scheduler;
mod shutdown;
mod signals;
mod tables;
mod tasks;
pub(crate) mod upgrade;
