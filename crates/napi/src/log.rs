//! Prints the warnings of the HTTP servers, the reports of failures, the limits that delay calls, and the refusals between
//! nodes. End users do not learn why they were refused or delayed, so only this log has the reason.

use std::fmt;
use std::io::Write as _;

use conflux::failures::FAILURES_TARGET;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Starts logging to standard error. Later calls do nothing.
pub(crate) fn start() {
    let _ = tracing::subscriber::set_global_default(Stderr);
}

/// Writes one line for each event. The servers limit how often they log.
struct Stderr;

impl Subscriber for Stderr {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_warning = metadata.target().starts_with("conflux_http") && *metadata.level() <= Level::WARN;
        let is_listed = matches!(metadata.target(), "conflux::limits" | "conflux::refusals" | FAILURES_TARGET);
        metadata.is_event() && (is_warning || is_listed)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::from("conflux:");
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
            "message" => line.push_str(&format!(" {value:?}")),
            name => line.push_str(&format!(" {name}={value:?}")),
        });
        // The text may come from a user, who must not be able to forge a line.
        let line = line.replace(char::is_control, " ") + "\n";
        let _ = std::io::stderr().write_all(line.as_bytes());
    }

    // No span is enabled, so none is ever entered or recorded.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
