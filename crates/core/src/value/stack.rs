//! Extra stack space for deeply nested states.
//!
//! Recursive types are serialized and deserialized by recursive functions with large stack frames. If the thread has
//! too little stack left, this work runs on a larger one.

use serde::Serialize;

use crate::base::payload_error::PayloadError;
use crate::value::depth::Extent;
use crate::value::message_pack::{NESTING_MAX, STATE_NESTING_MAX};

/// The size of the larger stack. Only the pages in use take memory.
const STACK_BYTES: usize = 64 << 20;

pub(crate) fn deep<T>(run: impl FnOnce() -> T) -> T {
    // Does not allocate again when already running on such a stack.
    stacker::maybe_grow(STACK_BYTES / 2, STACK_BYTES, run)
}

/// Measures a value's nesting depth, capped at `levels_max + 1`, and its value count.
pub(crate) fn extent<T: Serialize>(value: &T, levels_max: usize) -> Extent {
    let extent = Extent::of(value, levels_max.min(NESTING_MAX));
    if extent.levels <= NESTING_MAX || levels_max <= NESTING_MAX {
        extent
    } else {
        deep(|| Extent::of(value, levels_max))
    }
}

/// Runs `run`, which traverses `value`, on a sufficiently large stack. Fails if the value exceeds `STATE_NESTING_MAX`.
pub(crate) fn through<T: Serialize, R>(value: &T, run: impl FnOnce() -> R) -> Result<R, PayloadError> {
    let levels = extent(value, STATE_NESTING_MAX).levels;
    if levels > STATE_NESTING_MAX {
        return Err(PayloadError(format!("a value nests deeper than {STATE_NESTING_MAX} levels")));
    }
    Ok(if levels > NESTING_MAX { deep(run) } else { run() })
}
