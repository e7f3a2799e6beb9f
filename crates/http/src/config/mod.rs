//! The options of a server, and its tokens.

pub(crate) mod options;
pub(crate) mod tokens;
