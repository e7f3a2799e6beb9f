//! Tests of the behaviour that script authors see.
//!
//! All tests are in one binary, so that their shared code is built once.

mod across;
mod check;
mod common;
mod drafts;
mod edits;
mod effects;
mod forms;
mod further_mutations;
mod guard;
mod jobs;
mod load;
mod lookups;
mod mutations;
mod operations;
mod plain;
mod redux;
mod rooms;
mod sample;
mod slow;
mod spread;
mod users;
mod values;
mod world;
