//! Answers an application's questions about a node's history.

use conflux::timeline::{DiffQuery, DryRunQuery, LogQuery, Moment, PastState, Timeline, TimelineError};
use serde::Deserialize;
use serde_json::json;

/// A question, after validation by `timeline.js`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum TimelineQuestion {
    Reach,
    Log(LogQuery),
    State(Moment),
    Diff(DiffQuery),
    DryRun(DryRunQuery),
}

impl TimelineQuestion {
    /// Returns `{value}` or `{error}` as JSON. Blocks, and needs the JavaScript thread to keep running jobs.
    pub(crate) fn answer(&self, mut timeline: Timeline) -> String {
        let value = match self {
            TimelineQuestion::Reach => Ok(json!({"history": timeline.reach()}).to_string()),
            TimelineQuestion::Log(query) => timeline.log(query).map(|page| json!(page).to_string()),
            TimelineQuestion::State(moment) => timeline.state(moment).map(|state| state_json(&state)),
            TimelineQuestion::Diff(query) => timeline.diff(query).map(|diff| json!(diff).to_string()),
            TimelineQuestion::DryRun(query) => timeline.dry_run(query).map(|result| json!(result).to_string()),
        };
        value.map_or_else(|error| error_json(&error), |value| format!("{{\"value\":{value}}}"))
    }
}

fn state_json(state: &PastState) -> String {
    format!("{{\"index\":{},\"state\":{},\"history\":{}}}", state.index, state.json, json!(state.history))
}

fn error_json(error: &TimelineError) -> String {
    let (code, history) = match error {
        TimelineError::Invalid(_) => ("invalid", None),
        TimelineError::NotHeld { history, .. } => ("not_held", Some(history)),
        _ => ("history_failed", None),
    };
    json!({"error": {"code": code, "message": error.to_string(), "history": history}}).to_string()
}
