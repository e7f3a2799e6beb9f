//! Logs the failures of a script with their callers, for development.
//!
//! A [`Failure`] has only one location, because the cluster stores and compares it. The stack stays on the thread that has run the script.

use std::cell::RefCell;

use conflux_core::{Digest, Failure};

use crate::base::source_location;

/// The failures of a batch are logged after it has run, so several stacks are kept.
const STACKS_MAX: usize = 16;
const STACK_BYTES_MAX: usize = 8 << 10;

thread_local! {
    /// The stacks of the first errors since [`begin`], each with its location.
    static STACKS: RefCell<Vec<(String, String)>> = const { RefCell::new(Vec::new()) };
}

/// Forgets earlier errors, before a batch or a view runs on this thread.
pub(crate) fn begin() {
    STACKS.with_borrow_mut(Vec::clear);
}

/// Returns the location of an error, and keeps its stack for [`report`].
pub(crate) fn place_of(stack: &str) -> Option<String> {
    let place = source_location::of_stack(stack)?;
    STACKS.with_borrow_mut(|stacks| {
        if stacks.len() < STACKS_MAX {
            stacks.push((place.clone(), stack[..stack.floor_char_boundary(STACK_BYTES_MAX)].into()));
        }
    });
    Some(place)
}

/// Logs the failure of a call or a view that this thread has just run, in the order of their runs. `code` identifies the script.
/// The field `frames` has one frame on each line.
pub(crate) fn report(failure: &Failure, code: Digest) {
    if conflux_core::on_copy::is_active() {
        return;
    }
    let at = failure.at.as_deref().unwrap_or_default();
    let stack = STACKS.with_borrow_mut(|stacks| {
        let position = stacks.iter().position(|(place, _)| place == at);
        position.map(|position| stacks.remove(position).1).unwrap_or_default()
    });
    let frames = Vec::from_iter(source_location::frames(&stack)).join("\n");
    tracing::debug!(target: "conflux_script::failure", at, frames, script_code = %code, "{}", failure.message);
}
