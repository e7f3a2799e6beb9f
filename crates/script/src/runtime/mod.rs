//! Loads a script into JavaScript heaps and calls it.

pub(crate) mod batch;
pub(crate) mod console;
mod effects;
pub(crate) mod exports;
pub(crate) mod heap;
pub(crate) mod hooks;
pub(crate) mod host;
mod jobs;
pub(crate) mod load;
mod lookups;
pub(crate) mod reach;
pub(crate) mod rooms;
mod schedule;
pub(crate) mod shared_heap;
pub(crate) mod view;
