//! The tasks that act on the simulated cluster.

pub(crate) mod callers;
pub(crate) mod nemesis;
pub(crate) mod operator;
pub(crate) mod pages;
pub(crate) mod purger;
pub(crate) mod receivers;
pub(crate) mod repairer;
pub(crate) mod restorer;
pub(crate) mod subscribers;
