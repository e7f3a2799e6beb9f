//! Reads and parses the lines of the prompt.

pub(crate) mod meta_command;
pub(crate) mod parser;
pub(crate) mod reader;
mod user;
