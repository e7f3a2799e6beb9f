//! The answers of a [`Timeline`](super::Timeline). They serialize to the bodies of the HTTP API.

use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::Index;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::base::failures::FailureId;

/// How far back a node's history reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reach {
    /// The [generation](crate::Status::generation) to which all indexes belong.
    pub generation: u64,
    /// The lowest index whose state is retained.
    pub first: Index,
    /// The index of the committed state.
    pub last: Index,
    /// The ranges after `first` whose states are not retained, each with its first and last index.
    pub gaps: Vec<(Index, Index)>,
    /// The index of the state before the oldest retained call. It may differ from `first`.
    pub calls_first: Index,
    /// The leader's time at the oldest retained call, in milliseconds since 1970.
    pub first_time_ms: Option<u64>,
    /// Whether the node keeps its history on disk.
    pub on_disk: bool,
    /// Whether the node records methods, arguments and callers while it leads.
    pub audit: bool,
    /// Why the history on disk is incomplete, if it is.
    pub notice: Option<String>,
}

/// How a method answered a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CallOutcome {
    /// The method returned an action.
    Action,
    /// The method accepted the call without an action.
    Nothing,
    /// The method rejected the call.
    Rejected,
    /// The method or the reducer failed.
    Failed,
    /// The entry is not a call, but a switch to other code.
    Upgrade,
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallResult {
    /// The kind of result.
    pub outcome: CallOutcome,
    /// The action, without its room. The removal of a room is `{"removed": true}`.
    #[serde(default, deserialize_with = "conflux_core::plain_json::deserialize")]
    pub action: Option<Value>,
    /// The reason for a rejection or failure, or the note of an upgrade.
    pub reason: Option<String>,
    /// The rejection as JSON.
    #[serde(default, deserialize_with = "conflux_core::plain_json::deserialize")]
    pub rejection: Option<Value>,
}

/// The party that made a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CallSource {
    /// An operator or the application.
    Operator,
    /// An end user.
    User,
    /// The leader: for a timer, the outcome of an effect, presence, or the removal of a room.
    Leader,
}

/// One decided call in the log. A retry of a call is not listed again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoggedCall {
    /// Identifies the call on all nodes, for [`LogQuery`](super::LogQuery). The format is unspecified.
    pub id: String,
    /// The index of the action or, without one, of the state that the method ran on.
    pub index: Index,
    /// The leader's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The node on which the call was made. For an upgrade, the name of its author.
    pub node: String,
    /// The room, if it is known.
    pub room: Option<String>,
    /// In the log of one room: the room of the call, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The parts of an action that has changed several rooms. In the log of one of them, the result has only its part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts: Option<Value>,
    /// The party that made the call, if it is known.
    pub source: Option<CallSource>,
    /// The name of the method; `None` if the call has succeeded, and the leader did not have the audit option.
    pub method: Option<String>,
    /// The arguments; `None` if they were not recorded, were too large to record, or are hidden from the reader.
    pub args: Option<Vec<Value>>,
    /// The id of the user who made the call.
    pub caller: Option<String>,
    /// That user's claims, under the same conditions as `args`.
    pub claims: Option<Value>,
    /// How long the method and its reducer took, in microseconds. Only the node that decided the call with the audit option
    /// has this, for recent calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_us: Option<u64>,
    /// The lines that a JavaScript container logged meanwhile, under the same conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub console: Vec<String>,
    /// The id of the call's failure, as its caller and its [report](crate::failures) have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_id: Option<FailureId>,
    /// The name of the failed function, as its report has it. Only a node's own log has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The result.
    #[serde(flatten)]
    pub result: CallResult,
}

/// One part of the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogPage {
    /// The selected calls, oldest first.
    pub calls: Vec<LoggedCall>,
    /// Whether the search ended early, at a limit of count, size or time. `calls` may be empty even so.
    pub more: bool,
    /// The id at which the search ended. To continue, pass it as `before`, or as `after` together with `oldest`.
    pub next: Option<String>,
    /// An id that all later calls follow. To get only those, pass it as `after`.
    pub end: String,
    /// Whether the searched range had calls that are no longer retained.
    pub missed: bool,
    /// The number of calls that a filter passed over because their method, caller or room was not recorded.
    pub unrecorded: u64,
    /// How far back the history reaches.
    pub history: Reach,
}

/// An action that the reducer could not apply after an [`Edit`](super::Edit), and that was left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailedAction {
    /// The index of the action.
    pub index: Index,
    /// The reducer's failure.
    pub reason: String,
}

/// A whole state, or that of one room.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PastState {
    /// The index of the state.
    pub index: Index,
    /// The state as JSON text.
    pub json: Arc<String>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// The outline of a JSON value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outline {
    /// The value's key in its parent; empty for the root.
    pub key: String,
    /// One of `object`, `array`, `string`, `number`, `boolean` and `null`.
    pub kind: String,
    /// The length of the value's JSON text.
    pub bytes: usize,
    /// The start of that text: at most 200 characters for a child, and 64 KiB for the requested value.
    pub text: String,
    /// Whether `text` is the whole text.
    pub whole: bool,
}

/// One value of a state, and some of its children.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tree {
    /// The index of the state.
    pub index: Index,
    /// The value, or `None` if the state has none at the path.
    pub value: Option<Outline>,
    /// The number of all its children.
    pub count: usize,
    /// The requested children.
    pub children: Vec<Outline>,
    /// The first 100 actions that failed after an edit.
    pub failed: Vec<FailedAction>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// A value whose key or text contains the searched text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Match {
    /// The keys that lead to the value.
    pub path: Vec<String>,
    /// The value.
    pub value: Outline,
}

/// The result of a search in a state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Matches {
    /// The index of the state.
    pub index: Index,
    /// The first 100 matches.
    pub matches: Vec<Match>,
    /// Whether there are more.
    pub more: bool,
    /// How far back the history reaches.
    pub history: Reach,
}

/// One path at which two states differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PathChange {
    /// The path in JavaScript notation, such as `.jobs[3].owner`. Empty for the whole state. An item of a list has its
    /// index in the second state, or in the first if it was removed.
    pub path: String,
    /// The first state's value as JSON text, or `None` if it has none. A long text is cut around the
    /// first change, and `…` marks each cut.
    pub before: Option<String>,
    /// The second state's value, in the same form.
    pub after: Option<String>,
}

/// The differences between two states.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateDiff {
    /// The index of the first state.
    pub from: Index,
    /// The index of the second state.
    pub to: Index,
    /// The first 100 differences.
    pub differences: Vec<PathChange>,
    /// Whether there may be more.
    pub more: bool,
    /// The first 100 actions that failed after an edit, on the way to the second state.
    pub failed: Vec<FailedAction>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// An action or upgrade that changed a watched value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WatchedChange {
    /// The index of the action or upgrade.
    pub index: Index,
    /// The value before it, as in [`PathChange`].
    pub before: Option<String>,
    /// The value after it.
    pub after: Option<String>,
}

/// The changes to a watched value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Watched {
    /// The changes, oldest first.
    pub changes: Vec<WatchedChange>,
    /// The last index that was examined. After 1,000 changes or a quarter of a second it is below the requested one; pass
    /// it as `from` to continue.
    pub until: Index,
    /// How far back the history reaches.
    pub history: Reach,
}

/// The result of a view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Viewed {
    /// The index of the state.
    pub index: Index,
    /// One of `value`, `rejected` and `failed`.
    pub outcome: String,
    /// The view's value; `null` unless `outcome` is `value`.
    pub value: Value,
    /// The reason for a rejection or failure.
    pub reason: Option<String>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// The next timer of a state or room.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timer {
    /// The method that the leader calls.
    pub method: String,
    /// Its arguments.
    pub args: Vec<Value>,
    /// The milliseconds until the call is due; negative if it is overdue. For a past state, they count from that state.
    pub due_in_ms: i64,
}

/// An open effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OpenEffect {
    /// The effect's id.
    pub id: String,
    /// The name of the function or webhook that runs it.
    pub kind: String,
    /// Its arguments.
    pub args: Value,
    /// The number of attempts under this leader. `None` unless the state is the committed one and this node leads.
    pub attempts: Option<u32>,
    /// Why the effect is stuck, under the same conditions. An invalid effect always has a problem.
    pub problem: Option<String>,
}

/// The timer, open effects and present users of one room, or of a state without rooms.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomAgenda {
    /// The room, or `None` if the container has no rooms.
    pub room: Option<String>,
    /// The next timer.
    pub timer: Option<Timer>,
    /// The first 100 open effects, stuck ones first.
    pub effects: Vec<OpenEffect>,
    /// The number of open effects.
    pub effect_count: usize,
    /// The first 100 users whom the state records as present, or `None` if it does not track them.
    pub present: Option<Vec<String>>,
    /// The number of present users.
    pub present_count: usize,
    /// Whether the room has ended.
    pub ended: bool,
    /// Whether the room sleeps. Always `false` in a past state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asleep: bool,
    /// The failure of `wake`, `effects`, `present` or `ended`, if one of them fails.
    pub failure: Option<String>,
}

/// The agendas of a state, and the names that its code exports.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Agendas {
    /// The index of the state.
    pub index: Index,
    /// The number of rooms with the requested prefix, or `None` if the container has no rooms.
    pub room_count: Option<usize>,
    /// The agendas, sorted by room or by timer.
    pub agendas: Vec<RoomAgenda>,
    /// Whether more rooms may follow.
    pub more: bool,
    /// The `after` that continues a list that is sorted by room. A search may end before it has found any room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The names of the methods at that index.
    pub methods: Vec<String>,
    /// The names of the views and selects at that index.
    pub views: Vec<String>,
    /// The kinds of room at that index, if the container has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<conflux_core::RoomKind>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// The descriptions of the running code's arguments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Signatures {
    /// The script's contract, if it has a readable one.
    pub contract: Option<Value>,
    /// The names of the parameters, with `None` for a destructured one, by keys such as `mutation shop/buy`.
    pub parameters: BTreeMap<String, Vec<Option<String>>>,
    /// For each checked call whose schemas offer JSON Schema, a list with `{ schema, optional }` for each argument. The keys
    /// are those of the contract, such as `shop/buy`.
    pub schemas: BTreeMap<String, Value>,
}

/// The result of a dry run of a method.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DryRun {
    /// The index of the state that the method ran on.
    pub index: Index,
    /// The result. A real call draws other random numbers.
    #[serde(flatten)]
    pub result: CallResult,
    /// The first 100 changes that the action would make. If it has parts, each path begins with its room.
    pub differences: Vec<PathChange>,
    /// The rooms of the action's parts, if it would change another room than that of the call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_rooms: Vec<String>,
    /// How far back the history reaches.
    pub history: Reach,
}

/// The reason that a [`Timeline`](super::Timeline) has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TimelineError {
    /// The query is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The state is not retained, or the node has not reached it.
    #[error("{message}")]
    NotHeld {
        /// Names the index, the retained range and the next step.
        message: String,
        /// How far back the history reaches.
        history: Box<Reach>,
    },
    /// The history could not be read, or the container's code failed.
    #[error("{0}")]
    Failed(String),
}
