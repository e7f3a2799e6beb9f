//! Node names and size limits common to all channels.

/// A node's name on a channel: any non-empty string of at most [`NAME_BYTES_MAX`] bytes.
pub type Name = conflux_core::NodeName;

/// The maximum length of a [`Name`], in bytes.
pub const NAME_BYTES_MAX: usize = conflux_core::ids::NODE_NAME_BYTES_MAX;

/// Every channel must carry frames of up to this many bytes.
pub const FRAME_BYTES_MIN: usize = 1024 * 1024;
