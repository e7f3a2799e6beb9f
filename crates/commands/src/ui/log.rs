//! Logs scripts' console output and conflux's warnings to standard error.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use conflux::failures::FAILURES_TARGET;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::ui::failure_lines;
use crate::ui::output::{is_log, tell};

const CONSOLE: &str = "conflux_script::console";

/// The log target of the failed calls and views of scripts. Only an observer gets them.
const FAILURE: &str = "conflux_script::failure";

/// The log target of the scripts' nondeterminism check. It is not logged: its findings are printed separately, once
/// instead of once per node.
const CHECK: &str = "conflux_script::check";

/// The log target of upgrades. Only a server's log shows them; other commands report upgrades themselves.
const UPGRADES: &str = "conflux::upgrades";

/// The log target of transfers and repairs of sleeping rooms. Only a server's log shows them.
const SLEEP: &str = "conflux::sleep";

/// The log target of the leader's limits. Only a server's log shows the calls that they delay.
const LIMITS: &str = "conflux::limits";

/// The log target of stuck effects. It is not logged: `node` prints them with its status, and `dev` once for each kind.
const EFFECTS: &str = "conflux::effects";

/// The log targets of events that the node's status also reports.
const NOTICES: [&str; 6] = [
    "conflux::deploys",
    "conflux::wake",
    "conflux::founding",
    "conflux::quorum",
    "conflux::unreachable",
    "conflux::keep",
];

/// Whether the command prints the node's status changes itself, so that `NOTICES` events would be duplicates.
static COMMAND_PRINTS_STATUS: AtomicBool = AtomicBool::new(false);

/// Declares that the caller prints the node's status changes, and suppresses log events that would repeat them.
pub(crate) fn suppress_status_events() {
    COMMAND_PRINTS_STATUS.store(true, Ordering::Relaxed);
}

/// Installs the logger, unless the process already has one.
pub(crate) fn to_stderr() {
    let _ = tracing::subscriber::set_global_default(Stderr::default());
}

/// A repeated line is shown only once in this interval.
const REPEATS: Duration = Duration::from_secs(10);

/// The maximum number of lines tracked for repeats.
const KNOWN_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Repeats(Mutex<BTreeMap<String, Shown>>);

struct Shown {
    last: Instant,
    more: u64,
}

impl Repeats {
    /// Returns the line to show, or `None` if the same line was shown recently.
    pub(crate) fn sum_up(&self, line: String, now: Instant) -> Option<String> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= KNOWN_MAX && !known.contains_key(&line) {
            known.retain(|_, shown| now - shown.last < REPEATS);
            if known.len() >= KNOWN_MAX {
                return Some(line);
            }
        }
        let Some(shown) = known.get_mut(&line) else {
            known.insert(line.clone(), Shown { last: now, more: 0 });
            return Some(line);
        };
        if now - shown.last < REPEATS {
            shown.more += 1;
            return None;
        }
        shown.last = now;
        Some(match std::mem::take(&mut shown.more) {
            0 => line,
            more => format!("{line} ({more} more times since it was last logged)"),
        })
    }
}

static DIVERTED: OnceLock<fn(&str)> = OnceLock::new();

/// Sends all later log lines to `write` instead of standard error.
#[cfg(feature = "sim")]
pub(crate) fn divert(write: fn(&str)) {
    DIVERTED.get_or_init(|| write);
}

/// Something that a script has done.
pub(crate) enum ScriptEvent<'a> {
    /// It has printed `text`, at the place `at`.
    Output { level: Level, at: &'a str, text: &'a str },
    /// A call or a view has failed. `frames` has one running function on each line, and `code` is the script's digest.
    Failure { at: &'a str, message: &'a str, frames: &'a str, code: &'a str },
}

type Observer = Box<dyn Fn(ScriptEvent<'_>) + Send + Sync>;

static OBSERVER: OnceLock<Observer> = OnceLock::new();

/// Passes all later events of scripts to `observer`, on the thread that has run the script.
pub(crate) fn observe_scripts(observer: Observer) {
    OBSERVER.get_or_init(|| observer);
}

/// A minimal `tracing` subscriber: no spans, one line per event.
#[derive(Default)]
struct Stderr {
    repeats: Repeats,
}

impl Subscriber for Stderr {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        match metadata.target() {
            _ if metadata.is_span() => false,
            CONSOLE | FAILURE => true,
            CHECK | EFFECTS => false,
            UPGRADES | SLEEP | LIMITS => true,
            target => target.starts_with("conflux") && *metadata.level() <= Level::WARN,
        }
    }

    fn event(&self, event: &Event<'_>) {
        // Not in `enabled`, whose result is cached per call site.
        if COMMAND_PRINTS_STATUS.load(Ordering::Relaxed) && NOTICES.contains(&event.metadata().target()) {
            return;
        }
        if matches!(event.metadata().target(), UPGRADES | SLEEP | LIMITS) && !is_log() {
            return;
        }
        if event.metadata().target() == FAILURES_TARGET && !is_log() {
            if let Some(text) = failure_lines::text_of(event) {
                tell!("{text}");
            }
            return;
        }
        let mut line = LogLine::default();
        event.record(&mut line);
        if let Some(observe) = OBSERVER.get()
            && let Some(event) = line.as_script_event(event.metadata())
        {
            observe(event);
        }
        if event.metadata().target() == FAILURE {
            return;
        }
        let line = line.to_string();
        if let Some(write) = DIVERTED.get() {
            return write(&line);
        }
        // Never suppress a script's repeated console output. The node limits its reports itself.
        let shown = match event.metadata().target() {
            CONSOLE | FAILURES_TARGET => Some(line),
            _ => self.repeats.sum_up(line, Instant::now()),
        };
        if let Some(line) = shown {
            tell!("{line}");
        }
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

/// An event on one line: `at: message, field=value`.
#[derive(Default)]
struct LogLine {
    at: Option<String>,
    message: String,
    frames: String,
    code: String,
    fields: String,
}

impl LogLine {
    fn as_script_event(&self, metadata: &Metadata<'_>) -> Option<ScriptEvent<'_>> {
        let at = self.at.as_deref().unwrap_or_default();
        match metadata.target() {
            CONSOLE => Some(ScriptEvent::Output { level: *metadata.level(), at, text: &self.message }),
            FAILURE => {
                Some(ScriptEvent::Failure { at, message: &self.message, frames: &self.frames, code: &self.code })
            }
            _ => None,
        }
    }
}

impl Visit for LogLine {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "at" => self.at = Some(value.to_owned()),
            "frames" => value.clone_into(&mut self.frames),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let written = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            "at" => {
                self.at = Some(format!("{value:?}"));
                Ok(())
            }
            "script_code" => write!(self.code, "{value:?}"),
            name => write!(self.fields, ", {name}={value:?}"),
        };
        written.expect("writing to memory cannot fail");
    }
}

impl fmt::Display for LogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(at) = self.at.as_ref().filter(|at| !at.is_empty()) {
            write!(f, "{at}: ")?;
        }
        write!(f, "{}{}", self.message, self.fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_are_summarized() {
        let repeats = Repeats::default();
        let begun = Instant::now();
        let summary =
            |after_ms: u64, line: &str| repeats.sum_up(line.to_owned(), begun + Duration::from_millis(after_ms));
        assert_eq!(summary(0, "b does not answer").as_deref(), Some("b does not answer"));
        assert_eq!(summary(1, "c does not answer").as_deref(), Some("c does not answer"));
        for n in 1..200 {
            assert_eq!(summary(n * 50, "b does not answer"), None);
        }
        let summed_up = "b does not answer (199 more times since it was last logged)";
        assert_eq!(summary(10_000, "b does not answer").as_deref(), Some(summed_up));
        assert_eq!(summary(30_000, "b does not answer").as_deref(), Some("b does not answer"));
    }
}
