//! Tests of the core through its public API.
//!
//! All tests are in one binary, so that their dependencies are built once.

mod after;
#[cfg(feature = "bugs")]
mod bugs;
mod changed;
mod common;
mod edges;
mod elsewhere;
mod golden;
mod levels;
mod nesting;
mod panics;
#[cfg(feature = "bugs")]
mod receipts;
mod reserved_keys;
mod sample;
mod shape;
mod slow;
mod upgrades;
mod users;
mod wakes;
