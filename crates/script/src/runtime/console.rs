//! The output of a script's `console`, with its counters, timers and groups. A script cannot read them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Instant;

use crate::base::source_location;

/// A heap forgets its counters, or its timers, when it has this many.
const LABELS_MAX: usize = 1000;
const LABEL_BYTES_MAX: usize = 200;

/// Deeper groups are not indented further.
const GROUPS_MAX: usize = 10;

const WARNING: u8 = 1;
const INFORMATION: u8 = 2;

thread_local! {
    static IS_MUTED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` without the output of the script's `console`.
pub(crate) fn muted<T>(work: impl FnOnce() -> T) -> T {
    struct Unmute;
    impl Drop for Unmute {
        fn drop(&mut self) {
            IS_MUTED.set(false);
        }
    }
    let _unmute = Unmute;
    IS_MUTED.set(true);
    work()
}

/// Returns whether output is dropped. Rebuilding a past state would repeat the output of thousands of actions.
fn is_muted() -> bool {
    conflux_core::on_copy::is_active() || IS_MUTED.get()
}

/// The console of one heap.
#[derive(Default)]
pub(crate) struct Console {
    counters: BTreeMap<String, u64>,
    timers: BTreeMap<String, Instant>,
    groups: usize,
}

impl Console {
    /// Prints `text`. The levels are 0 for an error, 1 for a warning, 2 for information and 3 for debugging.
    pub(crate) fn log(&self, level: u8, text: &str, stack: &str) {
        // A message from conflux itself has no stack. It is the same for every instance.
        if stack.is_empty() {
            return tracing::warn!("{text}");
        }
        if is_muted() {
            return;
        }
        let indentation = "  ".repeat(self.groups);
        let text = format!("{indentation}{}", text.replace('\n', &format!("\n{indentation}")));
        conflux_core::laps::log(None, &text);
        let at = source_location::of_stack(stack).unwrap_or_default();
        match level {
            0 => tracing::error!(target: "conflux_script::console", at, "{text}"),
            WARNING => tracing::warn!(target: "conflux_script::console", at, "{text}"),
            INFORMATION => tracing::info!(target: "conflux_script::console", at, "{text}"),
            _ => tracing::debug!(target: "conflux_script::console", at, "{text}"),
        }
    }

    /// Runs the function `name` of `console`. `text` has the formatted arguments other than the label.
    #[expect(clippy::disallowed_methods, reason = "a timer's time is only printed")]
    pub(crate) fn call(&mut self, name: &str, label: &str, text: &str, stack: &str) {
        if is_muted() {
            return;
        }
        let label = &label[..label.floor_char_boundary(LABEL_BYTES_MAX)];
        match name {
            "count" => {
                let count = with_space(&mut self.counters).entry(label.into()).or_default();
                *count += 1;
                let line = format!("{label}: {count}");
                self.log(INFORMATION, &line, stack);
            }
            "countReset" => drop(self.counters.remove(label)),
            "time" => drop(with_space(&mut self.timers).insert(label.into(), Instant::now())),
            "timeLog" => self.log_time(label, text, stack),
            "timeEnd" => {
                self.log_time(label, "", stack);
                self.timers.remove(label);
            }
            "trace" => {
                let title = if text.is_empty() { "Trace".into() } else { format!("Trace: {text}") };
                let frames = source_location::frames(stack, "").map(|frame| format!("\n    at {frame}"));
                self.log(INFORMATION, &String::from_iter([title].into_iter().chain(frames)), stack);
            }
            "group" | "groupCollapsed" => {
                if !text.is_empty() {
                    self.log(INFORMATION, text, stack);
                }
                self.groups = GROUPS_MAX.min(self.groups + 1);
            }
            "groupEnd" => self.groups = self.groups.saturating_sub(1),
            // A log cannot be cleared.
            _ => {}
        }
    }

    fn log_time(&self, label: &str, text: &str, stack: &str) {
        let Some(started) = self.timers.get(label) else {
            return self.log(WARNING, &format!("no timer has the label {label:?}: call console.time first"), stack);
        };
        let milliseconds = started.elapsed().as_secs_f64() * 1000.0;
        self.log(INFORMATION, format!("{label}: {milliseconds:.3}ms {text}").trim_end(), stack);
    }
}

/// Returns `labels`, emptied if it is full.
fn with_space<T>(labels: &mut BTreeMap<String, T>) -> &mut BTreeMap<String, T> {
    if labels.len() >= LABELS_MAX {
        labels.clear();
    }
    labels
}
