//! End-to-end tests of the program.
//!
//! They form a single test binary, so their shared code is built only once.

mod backfill;
mod common;
mod current_reads;
mod dev_server;
mod edits;
#[cfg(target_os = "linux")]
mod ending;
mod failures;
mod function_runs;
mod history;
mod import;
mod input;
mod job_steps;
mod keep;
mod missed_upgrades;
mod node;
#[cfg(target_os = "linux")]
mod output;
mod prepared_tables;
mod private_files;
mod production;
#[cfg(target_os = "linux")]
mod prompt;
mod regression;
mod relay;
mod released;
mod released_in_place;
mod released_rooms;
mod released_tables;
mod repair;
mod room_edits;
mod rooms;
mod sleep;
mod slow;
mod time;
mod tls;
mod undo;
mod users;
mod wording;
mod wrong_timers;
