//! Encoding, decoding and hashing of users' values.

mod alignment;
pub mod change_groups;
pub(crate) mod depth;
pub mod difference;
pub(crate) mod hashing;
#[doc(hidden)]
pub mod json_patch;
pub(crate) mod message_pack;
pub(crate) mod nested_option;
pub mod payload;
pub(crate) mod stack;
