//! The WebSocket of a browser tab, as both the users' port and the operators' port serve it.

pub(crate) mod debt;
pub(crate) mod handshake;
pub(crate) mod messages;
pub(crate) mod session;
mod wake_filter;
