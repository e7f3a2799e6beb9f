//! Replays incident files, which hold one node's snapshot and log, and writes regression tests from them.

pub(crate) mod args;
pub(crate) mod regression;
pub(crate) mod replay;
