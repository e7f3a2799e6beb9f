//! Replays incident files, and writes regression tests from them.

pub(crate) mod args;
pub(crate) mod regression;
pub(crate) mod replay;
