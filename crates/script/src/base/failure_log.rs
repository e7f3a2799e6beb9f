//! Keeps the stacks of a script's failures, and passes them to the node and to the tools for development.
//!
//! A [`Failure`] has only one location, because the cluster stores and compares it. The stack stays on the thread that has run
//! the script, until it becomes a [note](conflux_core::failure_notes).

use std::cell::RefCell;
use std::collections::BTreeMap;

use conflux_core::failure_notes::{self, FailureNote};
use conflux_core::{Digest, Failure, RoomName};

use crate::base::source_location;

const STACK_BYTES_MAX: usize = 8 << 10;

/// The stack of an error, and the location that its [`Failure`] has.
struct Stack {
    place: String,
    text: String,
}

/// The script that has failed.
#[derive(Clone, Copy)]
pub(crate) struct Reporter<'a> {
    pub(crate) code: Digest,
    /// The directory of its entry file, as seen from the working directory.
    pub(crate) folder: &'a str,
}

/// The facts about the batch or the view that runs on this thread.
struct Running {
    /// The stack of the last error, until it is assigned to a call.
    last: Option<Stack>,
    /// The stacks of the failed calls, by their positions. Failures are reported after their batch has run.
    by_call: BTreeMap<usize, Stack>,
    /// The room that the last step of a job has visited.
    visited: Option<RoomName>,
}

thread_local! {
    static RUNNING: RefCell<Running> =
        const { RefCell::new(Running { last: None, by_call: BTreeMap::new(), visited: None }) };
}

/// Forgets earlier errors, before a batch or a view runs on this thread.
pub(crate) fn begin() {
    RUNNING.with_borrow_mut(|running| {
        running.last = None;
        if !running.by_call.is_empty() {
            running.by_call.clear();
        }
    });
}

/// Returns the location of an error, and keeps its stack.
pub(crate) fn place_of(stack: &str) -> Option<String> {
    let place = source_location::of_stack(stack)?;
    let text = stack[..stack.floor_char_boundary(STACK_BYTES_MAX)].into();
    RUNNING.with_borrow_mut(|running| running.last = Some(Stack { place: place.clone(), text }));
    Some(place)
}

/// Assigns the stack of the last error to the `nth` call of the batch, which has just failed.
pub(crate) fn assign_stack(nth: usize) {
    RUNNING.with_borrow_mut(|running| {
        if let Some(stack) = running.last.take() {
            running.by_call.insert(nth, stack);
        }
    });
}

/// Replaces the room that the running step of a job visits, and returns the earlier one.
pub(crate) fn replace_visited(room: Option<RoomName>) -> Option<RoomName> {
    RUNNING.with_borrow_mut(|running| std::mem::replace(&mut running.visited, room))
}

/// Reports the failure of the view that this thread has just run.
pub(crate) fn report(failure: &Failure, script: Reporter<'_>) {
    assign_stack(0);
    publish(
        FailureNote { nth: 0, failure: failure.clone(), function: None, room: None, stack: None, is_rejection: false },
        script,
    );
}

/// Reports the failure of the `nth` call of the batch, which has run `function`. `room` is set for the step of a job.
pub(crate) fn report_call(
    nth: usize,
    failure: Failure,
    function: String,
    room: Option<RoomName>,
    script: Reporter<'_>,
) {
    publish(FailureNote { nth, failure, function: Some(function), room, stack: None, is_rejection: false }, script);
}

/// Adds the stack to a note, and passes the note on. The field `frames` of the event has one frame on each line.
fn publish(mut note: FailureNote, script: Reporter<'_>) {
    let at = note.failure.at.as_deref().unwrap_or_default();
    let stack = RUNNING.with_borrow_mut(|running| running.by_call.remove(&note.nth));
    // A stack with another location is that of an error which has not ended the call.
    let stack = stack.filter(|stack| stack.place == at);
    let frames_in = |folder: &str| {
        stack.as_ref().map(|stack| Vec::from_iter(source_location::frames(&stack.text, folder)).join("\n"))
    };
    let location = note.failure.at.as_deref().map(|place| source_location::in_folder(script.folder, place));
    note.stack = frames_in(script.folder).or(location);
    if !conflux_core::on_copy::is_active() {
        // The tools look for the files beside the entry file.
        let frames = frames_in("").unwrap_or_default();
        let frames = frames.as_str();
        let code = script.code;
        tracing::debug!(target: "conflux_script::failure", at, frames, script_code = %code, "{}", note.failure.message);
    }
    failure_notes::add(note);
}
