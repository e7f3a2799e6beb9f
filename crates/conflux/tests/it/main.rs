//! Integration tests of real nodes through the public API. They share one binary, so that common code is built once.

mod across;
mod after;
mod backlog;
mod batching;
mod cluster;
mod common;
mod deploy;
mod disk;
mod disks;
mod effects;
mod failed_calls;
mod full;
mod incident;
#[cfg(feature = "keep")]
mod keep;
mod killed;
mod kinds;
mod levels;
mod members;
mod metrics;
mod notices;
mod perform;
mod presence;
mod purge;
mod recover;
mod repair;
mod request_ids;
mod rooms;
#[cfg(feature = "tables")]
mod rust_lookups;
mod scenarios;
mod script_deploys;
mod skipping;
mod sleep;
mod slow;
mod slow_users;
mod snapshots;
#[cfg(feature = "tables")]
mod table_levels;
#[cfg(feature = "tables")]
mod tables;
#[cfg(feature = "tcp")]
mod tcp;
mod timeline;
mod trace;
mod turns;
mod undo;
mod upgrades;
mod wakes;
#[cfg(feature = "websocket")]
mod websocket;
