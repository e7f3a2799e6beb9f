//! Tests of the server and its clients over real connections.

mod access;
mod client;
mod cluster;
mod devtools;
mod events;
mod follow;
mod history;
mod hostile;
mod openapi;
mod opening;
mod perform;
mod read;
mod schema;
mod scripted;
mod slow;
mod static_files;
mod subscribe;
mod users;
#[cfg(feature = "webhooks")]
mod webhook;
mod world;
