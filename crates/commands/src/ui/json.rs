//! The JSON forms of actions and states that several commands print.

use std::io::IsTerminal;

use conflux::json::JsonChange;
use conflux_core::Index;
use serde_json::{Value, json};

/// Returns the JSON form of a committed action that all commands use.
pub(crate) fn change_value(change: &JsonChange) -> Value {
    let JsonChange { index, action, origin, time_ms } = change;
    json!({"index": index, "action": action, "origin": origin, "time_ms": time_ms})
}

/// Formats a state and its index for `state`: pretty-printed on a terminal, otherwise on one line.
pub(crate) fn state_text(index: Index, state: &Value) -> String {
    let shown = json!({"index": index, "state": state});
    if std::io::stdout().is_terminal() { format!("{shown:#}") } else { shown.to_string() }
}
