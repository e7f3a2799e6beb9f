//! The questions from which `conflux/testing` builds its table of who can see and do what.

use conflux::timeline::{CallOutcome, DryRunQuery, Moment};
use conflux::{Caller, JsonNode, RoomName};
use serde::Serialize;
use serde_json::{Value, json};

/// The outcome that a user's call would have.
#[derive(Serialize)]
#[serde(rename_all = "snake_case", tag = "outcome")]
pub(super) enum TriedCall {
    Changes,
    Unchanged,
    /// A mutation changes nothing, but returns a value.
    Returns {
        result: Value,
    },
    Rejected {
        message: String,
        data: Option<Value>,
    },
    Failed {
        message: String,
    },
    /// The method is internal, so the call is not one that users can make.
    Internal,
}

/// Runs a user's call on a copy of the state. It blocks.
pub(super) fn try_call(
    node: &dyn JsonNode,
    room: Option<&RoomName>,
    caller: &Caller,
    method: String,
    args: Vec<Value>,
) -> TriedCall {
    let Some(mut timeline) = node.timeline() else {
        return TriedCall::Failed { message: "this node has no dry runs".into() };
    };
    let mut query = DryRunQuery::default();
    query.at = Moment::new(None, room.map(|room| &**room));
    query.method = method;
    query.args = args;
    query.caller = Some(caller.id().into());
    query.claims = caller.claims().clone();

    let run = match timeline.dry_run(&query) {
        Ok(run) => run,
        Err(error) => return TriedCall::Failed { message: error.to_string() },
    };
    let message = run.result.reason.unwrap_or_default();
    match run.result.outcome {
        CallOutcome::Action if !run.differences.is_empty() => TriedCall::Changes,
        CallOutcome::Action => {
            let action = run.result.action.filter(|action| action.get("patch").is_some());
            let result = action.and_then(|action| action.get("result").cloned());
            result.map_or(TriedCall::Unchanged, |result| TriedCall::Returns { result })
        }
        CallOutcome::Nothing => TriedCall::Unchanged,
        CallOutcome::Rejected => {
            TriedCall::Rejected { message, data: run.result.rejection.and_then(|it| it.get("data").cloned()) }
        }
        _ if message == conflux::reason::INTERNAL => TriedCall::Internal,
        _ => TriedCall::Failed { message },
    }
}

/// Lists the methods and the views of each kind of room. A container without kinds has one entry, whose `kind` is `null`.
pub(super) fn names(node: &dyn JsonNode) -> Value {
    let kinds = node.kinds();
    if kinds.is_empty() {
        let views = node.users().map(|users| users.view_names()).unwrap_or_default();
        return json!([{"kind": null, "methods": node.methods(), "views": views}]);
    }
    kinds.iter().map(|kind| json!({"kind": kind.name, "methods": kind.methods, "views": kind.views})).collect()
}
