//! Decides calls and upgrades on the leader's provisional state.

pub(crate) mod depth_guard;
pub mod fork;
pub(crate) mod next_wake;
pub(crate) mod upgrade;
