//! Describes the result of an upgrade's dry run.

use conflux::StateChange;
use conflux::text::one_line;
use conflux_core::level::{FORMAT_LEVEL, needs_format_level};
use conflux_http::TrialReport;
use conflux_http::client::TrialDetails;

/// Returns the whole report. `what` names the new code.
pub(super) fn shown(details: &TrialDetails, warnings: &[String], what: &str) -> String {
    let trial = &details.report;
    let mut lines = Vec::new();
    for (label, names) in [("new calls", &trial.new_methods), ("removed calls", &trial.gone_methods)] {
        if !names.is_empty() {
            lines.push(format!("{label}: {}", names.join(", ")));
        }
    }
    lines.extend(changes(details));
    if trial.broken.is_none() {
        lines.push("the invariant holds, or the new code has none".into());
    }
    if trial.tried > 0 {
        lines.push(format!("recent actions that the new reducer was tried on: {}", trial.tried));
    }
    lines.extend(details.calls_tried.map(|count| match count {
        0 => "no recent call was run again with the new code: --audit records calls for this".to_owned(),
        count => format!("recent calls that were run again with the new code: {count}"),
    }));
    lines.extend(remarks(details));
    lines.extend_from_slice(warnings);
    lines.extend(trial.obstacle.iter().map(|obstacle| format!("warning: it would be refused now: {obstacle}")));
    lines.extend(sleeping_rooms(details));

    let head = format!("{what}: nothing has changed yet. Calls would wait for about {:.0} ms", trial.took_ms.max(1.0));
    lines.iter().fold(one_line(&head).into_owned(), |text, line| format!("{text}\n  {}", one_line(line)))
}

/// Says what the dry run has left out, and what it has found that stops no upgrade.
pub(super) fn remarks(details: &TrialDetails) -> Vec<String> {
    let skipped = details.skipped.iter().map(|skipped| format!("not checked: {skipped}"));
    skipped.chain(details.notes.iter().flatten().map(|note| format!("note: {note}"))).collect()
}

/// Says how many sleeping rooms were tried, if there are any.
pub(super) fn sleeping_rooms(details: &TrialDetails) -> Option<String> {
    let TrialDetails { rooms_asleep, sleeping_tried, migrates_sleeping, .. } = details;
    let next = match migrates_sleeping {
        true => "The upgrade first runs `migrate` on them all, and then migrates them in the background",
        false => "They stay as they are: `migrate` runs for them only with a new `version`",
    };
    (*rooms_asleep > 0).then(|| format!("{sleeping_tried} of {rooms_asleep} sleeping rooms were tried. {next}"))
}

fn changes(details: &TrialDetails) -> Vec<String> {
    if let Some(changes) = details.changes.as_ref().filter(|changes| !changes.is_empty()) {
        return changes.iter().map(change_line).collect();
    }
    // A node does not group the changes of rooms that get other names.
    let differences = &details.report.differences;
    let mut lines =
        Vec::from_iter(differences.iter().map(|[path, before, after]| format!("state{path}: {before} | {after}")));
    if lines.is_empty() {
        lines.push("the state stays as it is".into());
    }
    lines
}

fn change_line(StateChange { path, count, room, before, after, .. }: &StateChange) -> String {
    let verb = match (before, after) {
        (None, _) => "added",
        (_, None) => "removed",
        _ => "changed",
    };
    let extent = match (count, room) {
        (1, None) => String::new(),
        (1, Some(room)) => format!(" (in room {room:?})"),
        (_, None) => format!(" ({verb} in {count} places)"),
        (_, Some(room)) => format!(" ({verb} in {count} places, such as room {room:?})"),
    };
    let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("nothing"));
    format!("state{path}: {before} | {after}{extent}")
}

/// Returns whether the upgrade converts sleeping rooms for which the dry run had no time. At format level 8, the leader checks them.
pub(super) fn has_untried_rooms(details: &TrialDetails) -> bool {
    details.migrates_sleeping && details.sleeping_tried < details.rooms_asleep
}

/// Warns of what a node of 0.1.14, or a cluster at its format level, cannot check.
fn unchecked(details: &TrialDetails, level: Option<u8>, is_back: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if has_untried_rooms(details) && level < Some(FORMAT_LEVEL) {
        warnings.push(format!("some sleeping rooms were not checked: {}", needs_format_level("checking them all")));
    }
    if details.notes.is_some() || is_back {
        return warnings;
    }
    if !details.report.gone_methods.is_empty() {
        warnings.push(format!("these calls would be removed: {}", details.report.gone_methods.join(", ")));
    }
    if details.changes.iter().flatten().any(|change| change.before.is_some()) {
        warnings.push(
            "the node runs conflux 0.1.14, which neither checks a migration for lost values nor keeps the earlier state: take a \
             backup first"
                .into(),
        );
    }
    warnings
}

/// Returns the lines that stop the command unless it is forced. `level` is the cluster's format level.
pub(super) fn warnings(details: &TrialDetails, level: Option<u8>, is_back: bool) -> Vec<String> {
    let TrialReport { ignored, untried, broken, wake_failure, .. } = &details.report;
    let none_of = |(kind, count): &(String, u64), what: &str| {
        let kind = if kind.is_empty() { "without a type" } else { &format!("of type {kind}") };
        format!("none of the {count} recent actions {kind} {what}")
    };
    let has_no_effect = "changes anything any more: was it renamed? Or does the reducer throw?";
    let is_untried = "could be tried: time ran out, or `migrate` fails on the state before them";

    let mut warnings = Vec::from_iter(ignored.iter().map(|actions| none_of(actions, has_no_effect)));
    warnings.extend(untried.iter().map(|actions| none_of(actions, is_untried)));
    warnings.extend(broken.iter().map(|broken| format!("the invariant does not hold: {broken}")));
    let agenda = "the timers, effects, present users or end of a state could not be determined";
    warnings.extend(wake_failure.iter().map(|why| format!("{agenda}: {why}")));
    warnings.extend(details.warnings.iter().cloned());
    warnings.extend(unchecked(details, level, is_back));
    warnings.into_iter().map(|warning| format!("warning: {warning}")).collect()
}
