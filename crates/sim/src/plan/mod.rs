//! The settings and faults that a seed determines.

pub(crate) mod fault;
pub(crate) mod schedule;
