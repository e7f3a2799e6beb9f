//! Tests of the core by what users see of it.
//!
//! One program holds all these tests: what they are built from is made once.

mod after;
#[cfg(feature = "bugs")]
mod bugs;
mod changed;
mod common;
mod edges;
mod elsewhere;
mod golden;
mod hostile;
mod levels;
mod model;
mod nesting;
mod panics;
mod sample;
mod shape;
mod upgrades;
mod wakes;
