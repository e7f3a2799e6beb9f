//! Identifiers, codecs and text helpers that all other folders use.

pub(crate) mod adapter;
#[doc(hidden)]
pub mod bugs;
pub(crate) mod caller;
pub mod codec;
pub mod context;
pub mod digest;
pub mod digits;
pub(crate) mod failure;
pub mod failure_notes;
pub mod ids;
pub(crate) mod json_size;
pub mod laps;
pub mod long;
pub mod mutation;
pub(crate) mod newest_level;
pub mod on_copy;
pub mod overrun;
pub mod panics;
pub mod parts;
pub(crate) mod payload_error;
pub(crate) mod pieces;
pub mod plain_json;
pub(crate) mod random;
pub mod reach;
pub(crate) mod reserved_keys;
pub(crate) mod room;
pub(crate) mod scope;
pub mod text;
pub(crate) mod transition;
