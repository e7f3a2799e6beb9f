//! Shows the reports of failures to a developer. A server's log has them as fields on one line instead.

use std::fmt::{self, Write};
use std::sync::OnceLock;

use conflux::failures::FunctionType;
use conflux::text::one_line;
use tracing::Event;
use tracing::field::{Field, Visit};

/// Set by `dev`, to whether it serves pages. Other commands show their failures themselves.
static SERVES_PAGES: OnceLock<bool> = OnceLock::new();

/// Starts to show the reports that `dev` does not print in another way.
pub(crate) fn show_for_development(serves_pages: bool) {
    SERVES_PAGES.get_or_init(|| serves_pages);
}

/// Returns whether the stacks of a script's failures are shown with their reports.
pub(crate) fn shows_script_stacks() -> bool {
    SERVES_PAGES.get() == Some(&true)
}

/// Returns the text for an event of the target [`conflux::failures::FAILURES_TARGET`], if a developer needs it.
pub(super) fn text_of(event: &Event<'_>) -> Option<String> {
    let serves_pages = *SERVES_PAGES.get()?;
    let mut report = ReportFields::default();
    event.record(&mut report);
    report.is_needed(serves_pages).then(|| report.text())
}

#[derive(Default)]
struct ReportFields {
    id: String,
    function_type: String,
    function: String,
    room: Option<String>,
    caller: Option<String>,
    error: String,
    stack: String,
}

impl ReportFields {
    fn is_needed(&self, serves_pages: bool) -> bool {
        let is = |function_type: FunctionType| self.function_type == function_type.name();
        // A summary has no id, and the status describes the troubles.
        if self.id.is_empty() || is(FunctionType::Trouble) {
            return false;
        }
        if is(FunctionType::Route) || is(FunctionType::Effect) {
            return true;
        }
        // The answer to an operator's call has the message and the innermost location.
        let is_answered = is(FunctionType::Mutation) && self.caller.is_none() && !self.stack.contains('\n');
        serves_pages && !is_answered
    }

    fn text(&self) -> String {
        let mut head = format!("the {} {} failed", self.function_type, self.function);
        if let Some(room) = &self.room {
            let _ = write!(head, " in {room}");
        }
        if let Some(caller) = &self.caller {
            let _ = write!(head, " for {caller}");
        }
        let mut text = one_line(&format!("{head} ({}): {}", self.id, self.error)).into_owned();
        for frame in self.stack.lines() {
            let _ = write!(text, "\n    at {}", one_line(frame));
        }
        text
    }
}

impl Visit for ReportFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "function_type" => self.function_type = value.into(),
            "function" => self.function = value.into(),
            "room" => self.room = Some(value.into()),
            "caller" => self.caller = Some(value.into()),
            "error" => self.error = value.into(),
            "stack" => self.stack = value.into(),
            _ => {}
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "id" {
            self.id = format!("{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_shown_unless_an_answer_has_it() {
        let mut report = ReportFields {
            id: "00000000000000ff".into(),
            function_type: "mutation".into(),
            function: "shop.buy".into(),
            room: Some("shop/1".into()),
            caller: None,
            error: "no".into(),
            stack: "buy (app.js:3)".into(),
        };
        assert!(!report.is_needed(true));

        report.caller = Some("anna".into());
        assert!(report.is_needed(true) && !report.is_needed(false));
        let text = "the mutation shop.buy failed in shop/1 for anna (00000000000000ff): no\n    at buy (app.js:3)";
        assert_eq!(report.text(), text);
    }
}
