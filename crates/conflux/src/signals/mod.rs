//! Signals: short-lived values that reach the subscribers of a room on all nodes, and never enter the log.
//!
//! A [`Board`] holds the values of this node's senders, and those of other nodes in the rooms that this node watches.
//! `peer.rs` has the protocol between nodes. This module performs no I/O, and does not know who may send or receive.

mod board;
mod message;
mod pace;
mod peer;
mod publisher;
#[cfg(test)]
mod tests;
mod values;

pub use board::Board;
pub(crate) use message::SignalMessage;
pub use message::fuzz_signals;
pub(crate) use pace::{SIGNAL_CHECK_PAUSE, SIGNAL_PAUSE};
pub use publisher::{Publisher, SIGNAL_LIFE, SignalError};
pub use values::SIGNAL_LIFE_MAX;
