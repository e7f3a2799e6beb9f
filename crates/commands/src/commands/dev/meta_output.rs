//! The output of `dev` commands such as `:state` and `:kill`, as JSON or as human-readable text.

use std::fmt;

use conflux::json::JsonChange;
use conflux_core::difference::{Difference, LISTED_MAX};
use conflux_core::{Index, RoomName};
use serde_json::{Value, json};

use crate::commands::dev::status_table::Table;
use crate::input::meta_command::COMMANDS;
use crate::input::parser::AS_USAGE;
use crate::ui::json::change_value;

const SHOWN_CHARS: usize = 200;

/// The maximum number of names that `:rooms` shows at a prompt.
const ROOMS_SHOWN_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) enum Report {
    State { index: Index, state: Value },
    Provisional { state: Value },
    Room { room: Option<RoomName>, is_new: bool },
    Rooms { index: Index, names: Vec<String> },
    Status(Table),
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

impl Report {
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Report::State { index, state } => json!({"state": state, "index": index}),
            Report::Provisional { state } => json!({"provisional": state}),
            Report::Room { room, is_new } => json!({"room": room.as_deref(), "exists": room.is_some() && !is_new}),
            Report::Rooms { index, names } => json!({"rooms": names, "index": index}),
            Report::Status(table) => json!({"status": table.to_json()}),
            Report::Killed { node } => json!({"killed": node}),
            Report::Restarted { node, wiped, was_up } => {
                let mut value = json!({"restarted": node, "wiped": wiped});
                if *was_up {
                    value["was_up"] = true.into();
                }
                value
            }
            Report::Partitioned { groups } => json!({"partition": groups}),
            Report::Healed => json!({"healed": true}),
            Report::Delayed { ms } => json!({"delay_ms": ms}),
            Report::Log(changes) => json!({"log": changes.iter().map(change_value).collect::<Vec<_>>()}),
            Report::Difference { from, to, differences } => {
                let paths: Vec<String> = differences.iter().map(path).collect();
                let mut value = json!({"from": from, "to": to, "changed": paths});
                if differences.len() >= LISTED_MAX {
                    value["more"] = true.into();
                }
                value
            }
            Report::Quit => json!({"quit": true}),
            Report::Help => {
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

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Report::State { index, state } => write!(f, "{state:#}\nat index {index}"),
            Report::Provisional { state } => write!(f, "{state:#}\nprovisional"),
            Report::Room { room: None, .. } => f.write_str("no room is selected; `:state` and `:log` show all rooms"),
            Report::Room { room: Some(room), is_new: false } => write!(f, "in room {room:?}"),
            Report::Room { room: Some(room), is_new: true } => {
                write!(f, "in room {room:?}, which does not exist yet: its first action creates it")
            }
            Report::Rooms { names, .. } if names.is_empty() => f.write_str("there are no such rooms"),
            Report::Rooms { names, .. } => {
                let more = names.len().saturating_sub(ROOMS_SHOWN_MAX);
                let more = (more > 0).then(|| format!("and {more} more; `:rooms PREFIX` narrows the list"));
                lines(f, names.iter().take(ROOMS_SHOWN_MAX).cloned().chain(more))
            }
            Report::Status(table) => table.fmt(f),
            Report::Killed { node } => write!(f, "{node} is down; its disk is kept. `:restart {node}` restarts it"),
            Report::Restarted { node, wiped, was_up } => {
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
            Report::Partitioned { groups } => {
                let groups: Vec<String> = groups.iter().map(|group| group.join(" ")).collect();
                write!(f, "partitioned: {}. `:heal` ends it", groups.join(" | "))
            }
            Report::Healed => f.write_str("the partition is over"),
            Report::Delayed { ms: 0 } => f.write_str("messages between nodes are not delayed"),
            Report::Delayed { ms } => {
                write!(f, "every message between nodes is delayed by {ms} ms. `:delay 0` ends it")
            }
            Report::Log(changes) if changes.is_empty() => f.write_str("the node holds no actions"),
            Report::Log(changes) => {
                let width = changes.last().map_or(0, |change| change.index.to_string().len());
                lines(
                    f,
                    changes.iter().map(|JsonChange { index, action, origin, .. }| {
                        format!("{:>width$}  {origin}  {action}", index.0)
                    }),
                )
            }
            Report::Difference { from, to, differences } if differences.is_empty() => {
                write!(f, "nothing differs between index {from} and {to}")
            }
            Report::Difference { differences, .. } => {
                let shown = differences.iter().map(|difference| {
                    let [before, after] = difference.shown_within(SHOWN_CHARS);
                    format!("{}: {before} -> {after}", path(difference))
                });
                let is_cut = differences.len() >= LISTED_MAX;
                lines(f, shown.chain(is_cut.then(|| format!("only the first {LISTED_MAX} differences are shown"))))
            }
            Report::Quit => f.write_str("the end"),
            Report::Help => {
                let performs = [
                    ("METHOD [JSON]...", "performs a method, as in: append \"foo\""),
                    ("@b METHOD ...", "performs it at node b; commands take @b as well"),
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
        let state = Report::State { index: Index(2), state: json!(["a\nb", {"x": 1}]) };
        assert_eq!(state.to_json().to_string(), r#"{"state":["a\nb",{"x":1}],"index":2}"#);
        let change = JsonChange { index: Index(1), action: json!({"type": "A"}), origin: "b".into(), time_ms: 5 };
        assert_eq!(
            Report::Log(vec![change]).to_json().to_string(),
            r#"{"log":[{"index":1,"action":{"type":"A"},"origin":"b","time_ms":5}]}"#
        );
        let difference = Difference { path: "[1]".into(), left: None, right: Some(json!("b")) };
        let difference = Report::Difference { from: Index(1), to: Index(3), differences: vec![difference] };
        assert_eq!(difference.to_string(), "state[1]: nothing -> \"b\"");
        assert_eq!(difference.to_json().to_string(), r#"{"from":1,"to":3,"changed":["state[1]"]}"#);
    }

    #[test]
    fn terminal_output_is_plain_text() {
        let state = Report::State { index: Index(2), state: json!(["a"]) };
        assert_eq!(state.to_string(), "[\n  \"a\"\n]\nat index 2");
        let help = Report::Help.to_string();
        assert!(
            help.contains("\n:kill b                    close a node, or the `leader`; its disk is kept\n"),
            "{help}"
        );
    }
}
