//! The questions that a [`Timeline`](super::Timeline) answers.

use conflux_core::room_access::HAS_NO_ROOMS;
use conflux_core::{Caller, Container, Index, RoomName};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::timeline::answer::TimelineError;

/// Selects calls from the log. Conditions that are `None` or `false` select everything.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LogQuery {
    /// Only calls of this method. A method's successful calls need the audit option.
    pub method: Option<String>,
    /// Only calls by this user. Successful calls need the audit option.
    pub caller: Option<String>,
    /// Only calls by users whose ids begin with this text. A call without a user counts as one by `operator` or `leader`.
    pub caller_prefix: Option<String>,
    /// Only calls in this room. A successful call without an action has a room only with the audit option.
    pub room: Option<String>,
    /// Only calls that were rejected or failed.
    pub rejected: bool,
    /// Only calls with this text in any of their fields, ignoring case.
    pub search: Option<String>,
    /// Only calls after the one with this [id](super::LoggedCall::id).
    pub after: Option<String>,
    /// Only calls before the one with this [id](super::LoggedCall::id).
    pub before: Option<String>,
    /// Only calls up to this index.
    pub index: Option<Index>,
    /// Whether to return the oldest of the selected calls instead of the newest.
    pub oldest: bool,
    /// The maximum number of calls: 100 by default, and at most 10,000.
    pub limit: Option<usize>,
    /// Whether to leave out arguments and claims, also from the search.
    #[serde(skip)]
    pub hides_arguments: bool,
}

/// Names one state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Moment {
    /// The index of the state; `None` for the node's committed state.
    pub index: Option<Index>,
    /// A room. A state is then only that room's, or the initial state if the room does not exist.
    pub room: Option<String>,
    /// Changes to earlier actions. Later actions are reduced as they are; their methods do not run again.
    pub what_if: Vec<Edit>,
}

impl Moment {
    /// Names the state at `index`, or the committed state.
    #[must_use]
    pub fn new(index: Option<Index>, room: Option<&str>) -> Moment {
        Moment { index, room: room.map(Into::into), what_if: Vec::new() }
    }
}

/// A change to one action, which is applied only to a copy of the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// The index of the action.
    pub index: Index,
    /// The action to apply instead, without its room; `None` to leave the action out.
    #[serde(default)]
    pub action: Option<Value>,
}

/// Asks for one value of a state, with an outline of its children.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TreeQuery {
    /// The state.
    pub at: Moment,
    /// The keys that lead to the value. A position in an array is written in decimal.
    pub path: Vec<String>,
    /// The number of children to skip.
    pub offset: usize,
    /// The maximum number of children: 100 by default, and at most 1,000.
    pub limit: Option<usize>,
}

/// Asks for the keys and values of a state that contain a text, ignoring ASCII case.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SearchQuery {
    /// The state.
    pub at: Moment,
    /// The text, which must not be empty.
    pub text: String,
}

/// Asks for the differences between two states.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DiffQuery {
    /// The first state.
    pub from: Moment,
    /// The second state.
    pub to: Moment,
}

/// Asks which actions changed the value at a path.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WatchQuery {
    /// The room in whose state the path starts.
    pub room: Option<String>,
    /// The keys that lead to the value.
    pub path: Vec<String>,
    /// The index after which the search starts.
    pub from: Index,
    /// The last index to examine; `None` for that of the committed state.
    pub to: Option<Index>,
}

/// Asks what a user sees of a state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ViewQuery {
    /// The state, and the room to view.
    pub at: Moment,
    /// The name of the view.
    pub view: String,
    /// The view's arguments.
    pub args: Vec<Value>,
    /// The user's id.
    pub caller: String,
    /// The user's claims.
    pub claims: Map<String, Value>,
}

/// Asks for the timers, open effects and present users of a state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AgendaQuery {
    /// The state. If it names a room, only that room is listed.
    pub at: Moment,
    /// Only rooms whose names start with this text.
    pub prefix: String,
    /// Only rooms whose names contain this text, ignoring case.
    pub search: String,
    /// Only rooms whose names sort after this one.
    pub after: String,
    /// Whether to list only rooms with a timer, in the order in which those are due.
    pub by_timer: bool,
    /// The maximum number of rooms: 100 by default, and at most 1,000.
    pub limit: Option<usize>,
}

/// Asks what a method would answer. Nothing is committed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DryRunQuery {
    /// The state that the method sees, and the room of the call.
    pub at: Moment,
    /// The name of the method.
    pub method: String,
    /// The method's arguments.
    pub args: Vec<Value>,
    /// The user's id; `None` for an operator.
    pub caller: Option<String>,
    /// The user's claims.
    pub claims: Map<String, Value>,
    /// Whether the call is an operator's edit. No request can set this.
    #[serde(skip)]
    pub(crate) is_edit: bool,
}

pub(super) fn invalid(why: impl ToString) -> TimelineError {
    TimelineError::Invalid(why.to_string())
}

pub(super) fn check_limit(limit: Option<usize>, max: usize) -> Result<usize, TimelineError> {
    match limit.unwrap_or(100) {
        limit if limit <= max => Ok(limit),
        limit => Err(invalid(format!("limit is {limit}, and may be at most {max}"))),
    }
}

pub(super) fn check_room<C: Container>(container: &C, room: Option<&str>) -> Result<Option<RoomName>, TimelineError> {
    match room {
        Some(_) if container.rooms().is_none() => Err(invalid(HAS_NO_ROOMS)),
        room => room.map(RoomName::new).transpose().map_err(invalid),
    }
}

pub(super) fn check_caller(id: &str, claims: &Map<String, Value>) -> Result<Caller, TimelineError> {
    Caller::new(id).and_then(|caller| caller.with_claims(claims)).map_err(invalid)
}
