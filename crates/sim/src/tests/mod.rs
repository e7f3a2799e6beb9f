//! Tests of the simulation on a test container, with and without planted bugs.
//!
//! These are unit tests because a simulated container is slow to compile, and `tests/` would compile it again.

mod bank;
mod bugs;
mod charges;
mod full;
mod game;
mod keep;
mod leaks;
pub(crate) mod ledger;
mod lookups;
mod repairs;
mod seeds;
mod signals;
mod sleep;
mod tables;
mod teams;
mod users;
