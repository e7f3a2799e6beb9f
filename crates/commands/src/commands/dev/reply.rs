//! The reply to an input line, printed as one line of JSON.

use conflux::json::JsonOutcome;
use conflux::text::printable;
use conflux_core::{Index, ViewError};
use serde_json::{Value, json};

/// The answer to one line of input.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LineAnswer {
    Outcome {
        method: String,
        outcome: JsonOutcome,
    },
    /// The outcome of an earlier call, looked up by its request id.
    Asked {
        request_id: String,
        outcome: JsonOutcome,
    },
    /// The result of a view on the state at `index`.
    Viewed {
        name: String,
        index: Index,
        value: Result<Value, ViewError>,
    },
    /// The line was malformed or its request was invalid. `line` is 0 if lines are not numbered.
    Bad {
        line: u64,
        error: String,
    },
    Shown(String),
}

impl LineAnswer {
    /// Whether this answer makes the program exit with status 1. A rejection does not.
    pub(crate) fn is_bad(&self) -> bool {
        match self {
            LineAnswer::Outcome { outcome, .. } | LineAnswer::Asked { outcome, .. } => {
                !matches!(outcome, JsonOutcome::Committed { .. } | JsonOutcome::Rejected { .. })
            }
            LineAnswer::Viewed { value, .. } => !matches!(value, Ok(_) | Err(ViewError::Rejected(_))),
            LineAnswer::Bad { .. } => true,
            LineAnswer::Shown(_) => false,
        }
    }

    /// Returns the request id of a call whose outcome is unknown or not yet visible.
    pub(crate) fn unknown(&self) -> Option<&str> {
        match self {
            LineAnswer::Outcome {
                outcome: JsonOutcome::Unknown { request_id } | JsonOutcome::NotVisible { request_id, .. },
                ..
            } => Some(request_id),
            _ => None,
        }
    }

    pub(crate) fn write(self, bytes: &mut Vec<u8>) {
        let value = match self {
            LineAnswer::Outcome { method, outcome } => outcome_value("method", &method, outcome),
            LineAnswer::Asked { request_id, outcome } => outcome_value("outcome", &request_id, outcome),
            LineAnswer::Viewed { name, index, value } => view_value(&name, index, value),
            LineAnswer::Bad { line: 0, error } => json!({"error": error}),
            LineAnswer::Bad { line, error } => json!({"line": line, "error": error}),
            LineAnswer::Shown(text) => {
                bytes.extend_from_slice(printable(&text).as_bytes());
                bytes.push(b'\n');
                return;
            }
        };
        bytes.extend_from_slice(printable(&value.to_string()).as_bytes());
        bytes.push(b'\n');
    }
}

/// Formats a view's result. Rejections and failures have the same fields as those of calls.
fn view_value(name: &str, index: Index, value: Result<Value, ViewError>) -> Value {
    match value {
        Ok(value) => json!({"view": name, "index": index, "value": value}),
        Err(ViewError::Rejected(reject)) => {
            let rejection = json!(reject);
            outcome_value("view", name, JsonOutcome::Rejected { index, message: reject.message, rejection })
        }
        Err(ViewError::Failed(failure)) => outcome_value("view", name, JsonOutcome::Failed(failure, None)),
        Err(error) => json!({"view": name, "error": error.to_string()}),
    }
}

/// Formats a call's outcome as a JSON object. The field `key` has the value `of`: the method's name or the request id.
fn outcome_value(key: &str, of: &str, mut outcome: JsonOutcome) -> Value {
    // The action of a mutation shows its result already.
    outcome.take_result();
    match outcome {
        JsonOutcome::Committed { index, action } => json!({key: of, "index": index, "action": action}),
        JsonOutcome::Rejected { message, rejection, .. } => {
            let mut value = json!({key: of, "rejected": message});
            // Omit a rejection that only repeats its message.
            if !rejection.is_null() && rejection != message.as_str() && rejection != json!({"message": message}) {
                value["rejection"] = rejection;
            }
            value
        }
        JsonOutcome::Failed(failure, id) => {
            let mut value = json!({key: of, "failed": failure.message, "at": failure.at});
            if let Some(id) = id {
                value["id"] = json!(id);
            }
            value
        }
        JsonOutcome::NeverProposed(why) => json!({key: of, "never_proposed": why.to_string()}),
        JsonOutcome::Unknown { request_id } => json!({key: of, "unknown": request_id}),
        JsonOutcome::NotVisible { request_id, index } => {
            json!({key: of, "index": index, "not_visible": request_id})
        }
        JsonOutcome::Forgotten => {
            json!({key: of, "error": "the call has ended: it either took effect or never will, but the outcome is no longer known"})
        }
        JsonOutcome::Undecided { request_id } => json!({key: of, "undecided": request_id}),
        JsonOutcome::Closed { .. } => json!({key: of, "error": "the node was closed before it could answer"}),
        JsonOutcome::Conflict { request_id } => {
            json!({key: of, "error": format!("the request id {request_id:?} was used for another call")})
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conflux_core::Failure;

    fn written(answer: LineAnswer) -> String {
        let mut bytes = Vec::new();
        answer.write(&mut bytes);
        String::from_utf8(bytes).expect("JSON is UTF-8")
    }

    #[test]
    fn each_kind_of_reply_is_formatted() {
        let index = Index(7);
        let request_id = "a/1/1/9".to_owned();
        let rejected = |message: &str, rejection| JsonOutcome::Rejected { index, message: message.into(), rejection };
        let failure = Failure { message: "x is not defined".into(), at: Some("words.js:3".into()) };
        let action = Some(json!({"type": "APPEND", "word": "a\nb"}));
        for (outcome, shown, is_bad) in [
            (JsonOutcome::Committed { index, action }, r#""index":7,"action":{"type":"APPEND","word":"a\nb"}"#, false),
            (JsonOutcome::Committed { index, action: None }, r#""index":7,"action":null"#, false),
            (rejected("too long", json!({"message": "too long"})), r#""rejected":"too long""#, false),
            (
                rejected("no", json!({"message": "no", "data": {"code": 5}})),
                r#""rejected":"no","rejection":{"message":"no","data":{"code":5}}"#,
                false,
            ),
            (
                JsonOutcome::Failed(failure.clone(), Some(conflux::failures::FailureId(255))),
                r#""failed":"x is not defined","at":"words.js:3","id":"00000000000000ff""#,
                true,
            ),
            (JsonOutcome::Failed(failure, None), r#""failed":"x is not defined","at":"words.js:3""#, true),
            (
                JsonOutcome::NeverProposed(conflux::SkipReason::Other("no leader".into())),
                r#""never_proposed":"no leader""#,
                true,
            ),
            (JsonOutcome::Unknown { request_id: request_id.clone() }, r#""unknown":"a/1/1/9""#, true),
            (JsonOutcome::NotVisible { request_id, index }, r#""index":7,"not_visible":"a/1/1/9""#, true),
            (JsonOutcome::Closed { request_id: None }, r#""error":"the node was closed before it could answer""#, true),
        ] {
            let answer = LineAnswer::Outcome { method: "append".into(), outcome };
            assert_eq!(answer.is_bad(), is_bad, "{shown}");
            assert_eq!(written(answer), format!("{{\"method\":\"append\",{shown}}}\n"));
        }
        let outcome = JsonOutcome::Committed { index, action: None };
        let asked = written(LineAnswer::Asked { request_id: "a/1/1/9".into(), outcome });
        assert_eq!(asked, "{\"outcome\":\"a/1/1/9\",\"index\":7,\"action\":null}\n");
        assert_eq!(written(LineAnswer::Bad { line: 3, error: "no".into() }), "{\"line\":3,\"error\":\"no\"}\n");
    }
}
