//! The output of `dev` commands such as `:state` and `:kill`, as JSON or as human-readable text.

use std::fmt;

use conflux::json::JsonChange;
use conflux_core::difference::{Difference, LISTED_MAX};
use conflux_core::{Index, RoomName};
use serde_json::{Value, json};

use crate::commands::dev::status_table::StatusTable;
use crate::input::meta_command::COMMANDS;
use crate::input::parser::AS_USAGE;
use crate::ui::json::change_value;

const SHOWN_CHARS: usize = 200;

/// The maximum number of names that `:rooms` shows at a prompt.
const ROOMS_SHOWN_MAX: usize = 100;

/// The result of a command that starts with a colon.
#[derive(Clone, Debug)]
pub(crate) enum MetaReport {
    State { index: Index, state: Value },
    Provisional { state: Value },
    Room { room: Option<RoomName>, is_new: bool },
    Rooms { index: Index, names: Vec<String> },
    Status(StatusTable),
    Killed { node: String },
    Restarted { node: String, wiped: bool, was_up: bool },
    Partitioned { groups: Vec<Vec<String>> },
    Healed,
    Delayed { ms: u64 },
    Log(Vec<JsonChange>),
    Difference { from: Index, to: Index, differences: Vec<Difference> },
    Help,
    Quit,
}

impl MetaReport {
    pub(crate) fn to_json(&self) -> Value {
        match self {
            MetaReport::State { index, state } => json!({"state": state, "index": index}),
            MetaReport::Provisional { state } => json!({"provisional": state}),
            MetaReport::Room { room, is_new } => json!({"room": room.as_deref(), "exists": room.is_some() && !is_new}),
            MetaReport::Rooms { index, names } => json!({"rooms": names, "index": index}),
            MetaReport::Status(table) => json!({"status": table.to_json()}),
            MetaReport::Killed { node } => json!({"killed": node}),
            MetaReport::Restarted { node, wiped, was_up } => {
                let mut value = json!({"restarted": node, "wiped": wiped});
                if *was_up {
                    value["was_up"] = true.into();
                }
                value
            }
            MetaReport::Partitioned { groups } => json!({"partition": groups}),
            MetaReport::Healed => json!({"healed": true}),
            MetaReport::Delayed { ms } => json!({"delay_ms": ms}),
            MetaReport::Log(changes) => json!({"log": changes.iter().map(change_value).collect::<Vec<_>>()}),
            MetaReport::Difference { from, to, differences } => {
                let paths: Vec<String> = differences.iter().map(path).collect();
                let mut value = json!({"from": from, "to": to, "changed": paths});
                if differences.len() >= LISTED_MAX {
                    value["more"] = true.into();
                }
                value
            }
            MetaReport::Quit => json!({"quit": true}),
            MetaReport::Help => {
                let commands: Vec<Value> =
                    COMMANDS.iter().map(|(usage, does)| json!({"command": usage, "does": does})).collect();
                json!({"commands": commands})
            }
        }
    }
}

/// Returns the path of a difference in JavaScript syntax.
fn path(difference: &Difference) -> String {
    format!("state{}", difference.path)
}

impl fmt::Display for MetaReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MetaReport::State { index, state } => write!(f, "{state:#}\nat index {index}"),
            MetaReport::Provisional { state } => write!(f, "{state:#}\nprovisional"),
            MetaReport::Room { room: None, .. } => {
                f.write_str("no room is selected; `:state` and `:log` show all rooms")
            }
            MetaReport::Room { room: Some(room), is_new: false } => write!(f, "in room {room:?}"),
            MetaReport::Room { room: Some(room), is_new: true } => {
                write!(f, "in room {room:?}, which does not exist yet: its first action creates it")
            }
            MetaReport::Rooms { names, .. } if names.is_empty() => f.write_str("there are no such rooms"),
            MetaReport::Rooms { names, .. } => {
                let more = names.len().saturating_sub(ROOMS_SHOWN_MAX);
                let more = (more > 0).then(|| format!("and {more} more; `:rooms PREFIX` narrows the list"));
                lines(f, names.iter().take(ROOMS_SHOWN_MAX).cloned().chain(more))
            }
            MetaReport::Status(table) => table.fmt(f),
            MetaReport::Killed { node } => write!(f, "{node} is down; its disk is kept. `:restart {node}` restarts it"),
            MetaReport::Restarted { node, wiped, was_up } => {
                let again = if *was_up { "was up: it was closed, and opened again" } else { "is up again" };
                match wiped {
                    false => write!(f, "{node} {again} on its disk"),
                    true => write!(
                        f,
                        "{node} {again} with an empty disk. It joins as a new node and catches up; it can vote once \
                         `:status` shows it as follower or leader"
                    ),
                }
            }
            MetaReport::Partitioned { groups } => {
                let groups: Vec<String> = groups.iter().map(|group| group.join(" ")).collect();
                write!(f, "partitioned: {}. `:heal` ends it", groups.join(" | "))
            }
            MetaReport::Healed => f.write_str("the partition is over"),
            MetaReport::Delayed { ms: 0 } => f.write_str("messages between nodes are not delayed"),
            MetaReport::Delayed { ms } => {
                write!(f, "every message between nodes is delayed by {ms} ms. `:delay 0` ends it")
            }
            MetaReport::Log(changes) if changes.is_empty() => f.write_str("the node holds no actions"),
            MetaReport::Log(changes) => {
                let width = changes.last().map_or(0, |change| change.index.to_string().len());
                lines(
                    f,
                    changes.iter().map(|JsonChange { index, action, origin, .. }| {
                        format!("{:>width$}  {origin}  {action}", index.0)
                    }),
                )
            }
            MetaReport::Difference { from, to, differences } if differences.is_empty() => {
                write!(f, "nothing differs between index {from} and {to}")
            }
            MetaReport::Difference { differences, .. } => {
                let shown = differences.iter().map(|difference| {
                    let [before, after] = difference.shown_within(SHOWN_CHARS);
                    format!("{}: {before} -> {after}", path(difference))
                });
                let is_cut = differences.len() >= LISTED_MAX;
                lines(f, shown.chain(is_cut.then(|| format!("only the first {LISTED_MAX} differences are shown"))))
            }
            MetaReport::Quit => f.write_str("the end"),
            MetaReport::Help => {
                let performs = [
                    ("CALL [JSON]...", "performs a call, as in: append \"foo\""),
                    ("@b CALL ...", "performs it at node b; commands take @b as well"),
                    (AS_USAGE, "performs it as a user; claims may follow USER: as u1 {\"role\":\"admin\"} book 12"),
                ];
                let width = performs.iter().chain(&COMMANDS).map(|(usage, _)| usage.len()).max().unwrap_or(0);
                lines(f, performs.iter().chain(&COMMANDS).map(|(usage, does)| format!("{usage:width$}  {does}")))
            }
        }
    }
}

fn lines(f: &mut fmt::Formatter<'_>, lines: impl Iterator<Item = String>) -> fmt::Result {
    f.write_str(&lines.collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_output_is_one_line() {
        let state = MetaReport::State { index: Index(2), state: json!(["a\nb", {"x": 1}]) };
        assert_eq!(state.to_json().to_string(), r#"{"state":["a\nb",{"x":1}],"index":2}"#);
        let change = JsonChange { index: Index(1), action: json!({"type": "A"}), origin: "b".into(), time_ms: 5 };
        assert_eq!(
            MetaReport::Log(vec![change]).to_json().to_string(),
            r#"{"log":[{"index":1,"action":{"type":"A"},"origin":"b","time_ms":5}]}"#
        );
        let difference = Difference { path: "[1]".into(), left: None, right: Some(json!("b")) };
        let difference = MetaReport::Difference { from: Index(1), to: Index(3), differences: vec![difference] };
        assert_eq!(difference.to_string(), "state[1]: nothing -> \"b\"");
        assert_eq!(difference.to_json().to_string(), r#"{"from":1,"to":3,"changed":["state[1]"]}"#);
    }

    #[test]
    fn terminal_output_is_plain_text() {
        let state = MetaReport::State { index: Index(2), state: json!(["a"]) };
        assert_eq!(state.to_string(), "[\n  \"a\"\n]\nat index 2");
        let help = MetaReport::Help.to_string();
        assert!(
            help.contains("\n:kill b                    close a node, or the `leader`; its disk is kept\n"),
            "{help}"
        );
    }
}
