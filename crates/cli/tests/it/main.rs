//! Tests of the program as people run it.
//!
//! One program holds all these tests: what they are built from is made once.

mod bench;
mod changed;
mod check;
mod common;
mod dev;
mod edits;
#[cfg(target_os = "linux")]
mod ending;
mod input;
mod node;
#[cfg(target_os = "linux")]
mod output;
mod production;
#[cfg(target_os = "linux")]
mod prompt;
mod regression;
mod relay;
mod released;
mod remote;
mod replay;
mod sim;
mod time;
mod tls;
mod upgrade;
