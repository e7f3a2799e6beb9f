//! The tasks that combine a replica and a Raft engine into a node.

pub(crate) mod core;
pub(crate) mod dispatch;
pub(crate) mod divergence;
pub(crate) mod export;
pub(crate) mod health;
pub(crate) mod instance;
pub(crate) mod membership;
pub(crate) mod propose;
pub(crate) mod read;
pub(crate) mod shutdown;
pub(crate) mod tasks;
pub(crate) mod upgrade;
