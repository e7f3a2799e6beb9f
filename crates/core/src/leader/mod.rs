//! Runs calls and upgrades on the leader's working copy of the state, ahead of the commit.

pub(crate) mod depth_guard;
pub mod fork;
pub(crate) mod next_wake;
mod transitions;
pub(crate) mod trial;
pub(crate) mod upgrade;
