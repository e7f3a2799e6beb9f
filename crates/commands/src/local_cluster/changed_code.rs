//! Checks and messages for loading a node's data with other application code than the code that wrote it.

use conflux::text::one_line;
use conflux::{Changed, Recovered};
use conflux_core::{Digest, Index};

use crate::container::factory::Factory;
use crate::ui::exit::Refusal;

/// Fails if the code's version is below that of the saved state. Without a saved state, any version may rebuild the
/// state from the log.
pub(crate) fn refuse_older(factory: &impl Factory, planned: &Recovered) -> Result<(), Refusal> {
    let saved = planned.changed.as_ref().filter(|changed| changed.saved > Index(0));
    saved.map_or(Ok(()), |changed| factory.check_version(changed.version))
}

/// Returns a line for each finding about the new code, and for each thing that was not checked.
pub(crate) fn findings(recovered: &Recovered) -> Vec<String> {
    let mut lines = Vec::from_iter(recovered.unchecked.iter().map(|unchecked| format!("not checked: {unchecked}")));
    for finding in &recovered.findings {
        let label = if recovered.warnings().any(|warning| warning == finding) { "warning" } else { "note" };
        lines.push(format!("{label}: {}", one_line(&finding.to_string())));
    }
    lines
}

/// Fails if `ignored` is not empty. It lists the types and counts of old actions that have no effect in the new code.
pub(crate) fn refuse_loss(ignored: &[(String, u64)]) -> Result<(), Refusal> {
    let Some(lost) = lost(ignored) else { return Ok(()) };
    Err(Refusal::new(format!(
        "nothing was changed: {lost}. Make the reducer handle them as before, or pass --ignore-actions to continue \
         without their effects"
    )))
}

pub(crate) fn lost(ignored: &[(String, u64)]) -> Option<String> {
    let named = |(name, count): &(String, u64)| match (name.as_str(), count) {
        ("", 1) => "1 action".to_owned(),
        ("", _) => format!("{count} actions"),
        (name, 1) => format!("1 action {name}"),
        (name, _) => format!("{count} actions {name}"),
    };
    let all: Vec<String> = ignored.iter().map(named).collect();
    let do_ = if matches!(ignored, [(_, 1)]) { "does" } else { "do" };
    (!all.is_empty()).then(|| format!("{} no longer {do_} anything in the current code", all.join(" and ")))
}

/// Returns a warning about action types of which the new code ignores some actions, or `None` if there are none. Each
/// tuple holds the type, the number of ignored actions and the total.
pub(crate) fn idle(some: &[(String, u64, u64)]) -> Option<String> {
    let named = |(name, idle, all): &(String, u64, u64)| {
        let space = if name.is_empty() { "" } else { " " };
        let do_ = if *idle == 1 { "does" } else { "do" };
        format!("{idle} of {all} actions{space}{name} {do_} nothing in the current code")
    };
    let all: Vec<String> = some.iter().map(named).collect();
    (!all.is_empty()).then(|| format!("{}; check whether that was already the case", all.join(", ")))
}

pub(crate) fn migration_note(changed: &Changed, index: Index) -> String {
    let Changed { version, code, saved, reduced } = changed;
    let code = if *code == Digest::default() { String::new() } else { format!(", code {code}") };
    let behind = match reduced {
        0 => format!("the state at index {index} is converted for the current code"),
        _ if saved.0 == 0 => {
            format!("all {reduced} actions are reduced by the current code, starting from its initial state")
        }
        1 => format!("the state at index {saved} is used as saved; 1 action after it is reduced by the current code"),
        _ => format!(
            "the state at index {saved} is used as saved; {reduced} actions after it are reduced by the current code"
        ),
    };
    format!("the data was written by different code (version {version}{code}): {behind}")
}
