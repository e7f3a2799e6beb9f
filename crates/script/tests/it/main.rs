//! Tests of the behaviour that script authors see.
//!
//! All tests are in one binary, so that their shared code is built once.

mod across;
mod check;
mod common;
mod drafts;
mod drafts_more;
mod effects;
mod forms;
mod limits;
mod load;
mod operations;
mod plain;
mod redux;
mod rooms;
mod sample;
mod spread;
mod users;
mod values;
mod world;
