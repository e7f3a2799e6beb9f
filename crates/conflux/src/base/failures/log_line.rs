//! The `tracing` events of failures.

use std::cmp::Reverse;

use crate::base::failures::budget::Novelty;
use crate::base::failures::report::{FailureReport, OmittedFailures};

/// The `tracing` target of reports, and of the summaries of omitted reports.
pub const FAILURES_TARGET: &str = "conflux::failures";

/// An upper bound for the timestamp, the id and the names of the fields in a line.
const LINE_OVERHEAD_BYTES: usize = 200;

/// A summary names at most this many functions.
const SUMMARY_FUNCTIONS_MAX: usize = 10;

/// The event of one report.
pub(super) struct LogLine(FailureReport);

impl LogLine {
    /// Only the line of a new error has the whole stack. The others have its first frame.
    pub(super) fn new(report: &FailureReport, novelty: Novelty) -> LogLine {
        let mut report = report.clone();
        if novelty != Novelty::NewError
            && let Some(stack) = &mut report.stack
            && let Some(end) = stack.find('\n')
        {
            stack.truncate(end);
        }
        LogLine(report)
    }

    /// Returns the length of the line, with its texts escaped.
    pub(super) fn bytes(&self) -> u32 {
        let FailureReport { node, function, room, caller, message, stack, .. } = &self.0;
        let texts = [node, function, message].into_iter().chain([room, caller, stack].into_iter().flatten());
        let escaped: usize = texts.flat_map(|text| text.escape_debug()).map(char::len_utf8).sum();
        (LINE_OVERHEAD_BYTES + escaped) as u32
    }

    /// Emits the event. Users' texts are in fields, which subscribers quote and escape, and never in its message.
    pub(super) fn write(&self) {
        let FailureReport { id, node, function_type, function, room, caller, message, stack, .. } = &self.0;
        tracing::error!(
            target: FAILURES_TARGET,
            id = %id,
            function_type = function_type.name(),
            function = function.as_str(),
            room = room.as_deref(),
            caller = caller.as_deref(),
            node = node.as_str(),
            error = message.as_str(),
            stack = stack.as_deref(),
            "failure"
        );
    }
}

/// Emits one event that counts the failures without a line.
pub(super) fn write_summary(node: &str, mut unlogged: Vec<OmittedFailures>) {
    let count: u64 = unlogged.iter().map(|it| it.count).sum();
    unlogged.sort_by_key(|it| Reverse(it.count));
    let named = unlogged.iter().take(SUMMARY_FUNCTIONS_MAX);
    let functions = Vec::from_iter(named.map(|it| format!("{} {}: {}", it.function_type, it.function, it.count)));
    let functions = functions.join(", ");
    tracing::warn!(target: FAILURES_TARGET, count, functions = functions.as_str(), node, "failures were omitted from this log");
}
