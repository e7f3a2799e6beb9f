//! Runs calls and upgrades on the leader's working copy of the state, ahead of the commit.

pub(crate) mod depth_guard;
pub mod fork;
pub(crate) mod next_wake;
pub(crate) mod transitions;
pub(crate) mod upgrade;
