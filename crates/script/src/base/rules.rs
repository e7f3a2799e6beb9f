//! The limits that scripts share with nodes inside Node. `json-rules.js` and `call-rules.js` define and explain them.

mod limits {
    include!(concat!(env!("OUT_DIR"), "/limits.rs"));
}

pub(crate) use limits::{DEPTH_MAX, LENGTH_MAX, MESSAGE_MAX, RESULT_BYTES_MAX};

pub(crate) const VALUE_WEIGHT: u64 = limits::VALUE_WEIGHT as u64;

const _: () = assert!(DEPTH_MAX == conflux_core::plain_json::SCRIPT_DEPTH_MAX);
const _: () = assert!(LENGTH_MAX == conflux_core::mutation::PATCH_LENGTH_MAX);

/// Returns the size at which writing the JSON of a value stops, if actions may have `length_max` characters.
pub(crate) fn text_bytes_max(length_max: usize) -> usize {
    length_max.max(LENGTH_MAX).saturating_mul(limits::TEXT_FACTOR)
}

/// The cause of a change to a state.
#[derive(Clone, Copy)]
pub(crate) enum Growth {
    /// A mutation, or a reducer in a container without rooms.
    Call,
    /// A reducer in a room, for an action with this many bytes.
    RoomAction(usize),
    Migration,
}

impl Growth {
    /// Returns the weight that the change may add to a state of the weight `before`, as `growthMax` does.
    pub(crate) fn max(self, before: u64) -> u64 {
        let usual = limits::GROWTH_MAX as u64;
        match self {
            Growth::Call => usual,
            Growth::RoomAction(bytes) => {
                let space = (limits::ROOM_WEIGHT as u64).saturating_sub(before);
                space.min(usual).max(limits::ROOM_STEP as u64 + bytes as u64 * VALUE_WEIGHT / 2)
            }
            Growth::Migration => before.saturating_mul(limits::MIGRATION_FACTOR as u64).saturating_add(usual),
        }
    }
}
