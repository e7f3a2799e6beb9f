//! Everything that uses SQLite.

mod advance;
mod database;
mod functions;
mod guard;
mod layout;
mod read;
mod rows;
mod upkeep;
mod values;

pub(super) use database::{Database, delete};
