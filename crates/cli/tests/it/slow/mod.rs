//! Slow tests, which `cargo xtask check` runs.

mod bench;
mod changed;
mod check;
mod dev;
mod leaks;
mod mutations;
mod remote;
mod replay;
mod routes;
mod sim;
mod upgrade;
