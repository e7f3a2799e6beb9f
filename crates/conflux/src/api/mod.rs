//! The public API for applications.

mod attempt_calls;
pub(crate) mod builder;
pub(crate) mod dry_run;
mod incident;
pub(crate) mod jobs;
pub mod json;
pub(crate) mod json_node;
mod json_users;
mod json_views;
pub(crate) mod node;
pub(crate) mod pending;
pub(crate) mod perform;
pub mod regression;
mod repair;
pub(crate) mod room_edit;
mod room_effect;
pub(crate) mod snapshot;
mod tables;
pub(crate) mod thread_handle;
pub(crate) mod upgrade;
