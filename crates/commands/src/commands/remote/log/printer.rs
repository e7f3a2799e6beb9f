//! Prints the calls of the log, as aligned text or as JSON.

use std::fmt::Write as _;

use conflux::keep::format_time;
use conflux::text::one_line;
use conflux::timeline::{CallOutcome, CallSource, LogPage, LoggedCall};
use conflux_core::Index;
use serde_json::{Value, json};

use crate::commands::remote::exit_status::print_line;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;
use crate::ui::text::shortened;

/// The number of columns before the result: index, time, node, room, caller and call.
const COLUMNS: usize = 6;

/// A longer cell does not widen its column for the other lines.
const WIDTH_MAX: usize = 30;

/// The maximum number of characters shown of a call or a result.
const SHOWN_CHARS: usize = 200;

pub(super) struct Printer {
    as_json: bool,
    /// The widths of the columns. They only grow, so that the lines of `--follow` stay aligned.
    widths: [usize; COLUMNS],
    has_noted_audit: bool,
    has_noted_arguments: bool,
}

impl Printer {
    pub(super) fn new(as_json: bool) -> Printer {
        Printer { as_json, widths: [0; COLUMNS], has_noted_audit: false, has_noted_arguments: false }
    }

    pub(super) fn print_calls(&mut self, calls: &[LoggedCall]) -> Result<(), Refusal> {
        if self.as_json {
            calls.iter().try_for_each(|call| print_line(&json!(call)))
        } else {
            self.lines(calls).iter().try_for_each(print_line)
        }
    }

    /// Prints the calls of a page. Explains on standard error, once, why details are missing.
    pub(super) fn print(&mut self, page: &LogPage) -> Result<(), Refusal> {
        self.print_calls(&page.calls)?;
        let lacks_method = |call: &LoggedCall| {
            call.method.is_none()
                && call.result.outcome != CallOutcome::Upgrade
                && call.source != Some(CallSource::Leader)
        };
        if !self.has_noted_audit && (page.unrecorded > 0 || page.calls.iter().any(lacks_method)) {
            self.has_noted_audit = true;
            let missing = match page.unrecorded {
                0 => "some successful calls have no recorded name, arguments or caller".to_owned(),
                count => {
                    format!("calls that the filter skipped for lack of a recorded name, caller or room: {count}")
                }
            };
            match page.history.audit {
                true => tell!("{missing}; their leader ran without --audit"),
                false => tell!("{missing}; to record them from now on, start all nodes with --audit"),
            }
        }
        if !self.has_noted_arguments && page.calls.iter().any(|call| call.method.is_some() && call.args.is_none()) {
            self.has_noted_arguments = true;
            match page.history.audit {
                true => tell!(
                    "some arguments are not shown: they need a token of the role admin, and are recorded up to 4 KiB"
                ),
                false => tell!("arguments are recorded only by nodes with --audit"),
            }
        }
        Ok(())
    }

    fn lines(&mut self, calls: &[LoggedCall]) -> Vec<String> {
        let rows: Vec<[String; COLUMNS]> = calls.iter().map(cells).collect();
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                let chars = cell.chars().count();
                // A width of 0 would hide the column.
                *width = (*width).max(if chars > WIDTH_MAX { 1 } else { chars });
            }
        }
        let mut lines = Vec::with_capacity(rows.len());
        for (row, call) in rows.iter().zip(calls) {
            let mut line = String::new();
            // A column that no call has filled is left out, such as the room in a container without rooms.
            for (cell, &width) in row.iter().zip(&self.widths).filter(|(_, width)| **width > 0) {
                let cell = if cell.is_empty() { "-" } else { cell.as_str() };
                let _ = write!(line, "{cell:width$}  ");
            }
            lines.push(format!("{line}-> {}", shown(&result(call))));
        }
        lines
    }
}

/// Describes a gap of the history. The state after a gap is retained, but the call that led to it is not.
pub(super) fn gap_note((first, last): (Index, Index)) -> String {
    format!(
        "gap: the node lacks the states {first} to {last}, and calls at the indexes {first} to {} are missing too; \
         another node may have them: name it with --at",
        last.0.saturating_add(1)
    )
}

fn shown(text: &str) -> String {
    one_line(&shortened(text, SHOWN_CHARS)).into_owned()
}

/// Returns the cells of a call. An unknown value is an empty cell.
fn cells(call: &LoggedCall) -> [String; COLUMNS] {
    let caller = match (&call.caller, call.source) {
        (Some(user), _) => user.as_str(),
        (None, Some(CallSource::Operator)) => "(operator)",
        (None, Some(CallSource::Leader)) => "(leader)",
        (None, Some(CallSource::User)) => "(user)",
        (None, _) => "",
    };
    let request = match (&call.method, &call.args) {
        (None, _) => String::new(),
        (Some(method), None) => format!("{method} …"),
        (Some(method), Some(args)) => args.iter().fold(method.clone(), |text, value| format!("{text} {value}")),
    };
    let index = call.index.to_string();
    let time = format_time(call.time_ms);
    let room = call.room.as_deref().unwrap_or_default();
    let request = call.from.as_ref().map_or(request.clone(), |from| format!("from {from} {request}").trim_end().into());
    // An upgrade has its author in place of a node.
    let node = if call.result.outcome == CallOutcome::Upgrade { "-" } else { call.node.as_str() };
    [index.as_str(), time.as_str(), node, room, caller, request.as_str()].map(shown)
}

fn result(LoggedCall { result, node, failure_id, .. }: &LoggedCall) -> String {
    let kind = match result.outcome {
        CallOutcome::Rejected => "rejected".to_owned(),
        CallOutcome::Failed if let Some(id) = failure_id => format!("failed ({id})"),
        CallOutcome::Failed => "failed".to_owned(),
        CallOutcome::Upgrade if node.is_empty() => "upgrade".to_owned(),
        CallOutcome::Upgrade => format!("upgrade by {node}"),
        CallOutcome::Nothing => "nothing".to_owned(),
        _ => return result.action.as_ref().unwrap_or(&Value::Null).to_string(),
    };
    match result.reason.as_deref() {
        None | Some("") => kind,
        Some(reason) => format!("{kind}: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_aligned_and_escape_control_characters() {
        let calls = json!([
            {"id": "x", "index": 9, "time_ms": 0, "node": "a", "outcome": "action", "action": {"n": 1}},
            {
                "id": "y", "index": 10, "time_ms": 7, "node": "b", "source": "user", "caller": "u1",
                "method": "add", "args": ["x", 2], "outcome": "rejected", "reason": "no\n\u{1b}[2J",
            },
            {"id": "z", "index": 11, "time_ms": 8, "node": "root", "outcome": "upgrade", "reason": "note"},
            {"id": "w", "index": 11, "time_ms": 9, "node": "a", "method": "long".repeat(9), "outcome": "nothing"},
        ]);
        let calls: Vec<LoggedCall> = serde_json::from_value(calls).expect("they are calls");
        let lines = Printer::new(false).lines(&calls);
        assert_eq!(lines[0], r#"9   1970-01-01T00:00:00.000Z  a  -   -          -> {"n":1}"#);
        assert!(
            lines[1].starts_with(r#"10  1970-01-01T00:00:00.007Z  b  u1  add "x" 2  -> rejected: no"#),
            "{lines:?}"
        );
        assert!(!lines[1].contains(char::is_control), "{lines:?}");
        assert_eq!(lines[2], "11  1970-01-01T00:00:00.008Z  -  -   -          -> upgrade by root: note");
        assert!(lines[3].contains("longlong"), "{lines:?}");
    }
}
