//! Everything that uses SQLite.

mod advance;
mod database;
mod decoy;
mod functions;
mod guard;
mod layout;
mod read;
mod rows;
#[cfg(test)]
mod tests;
mod upkeep;
mod values;

pub(super) use database::{Database, delete};
