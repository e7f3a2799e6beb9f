//! The answers to a page's calls, and how much of a failure each kind of page learns.

use conflux_core::ids::PageSeries;
use conflux_core::reason::Reason;
use conflux_core::{CallError, Failure, ViewError};
use serde_json::{Value, json};

use crate::api::json::JsonOutcome;
use crate::base::failures::FailureId;
use crate::skip_reason::SkipReason;

pub(super) const CONFLICT: &str = "the page used one number for two calls";

/// Adds the series to the JSON of an answer.
pub(super) fn in_series(series: PageSeries, mut answer: String) -> String {
    let field = match series {
        PageSeries::Page => return answer,
        PageSeries::Outbox => r#""outbox":true,"#,
        PageSeries::Import => r#""import":true,"#,
    };
    answer.insert_str("{".len(), field);
    answer
}

/// The receiver of an answer.
#[derive(Clone, Copy)]
pub(super) enum Audience {
    Operator,
    User {
        reveals_errors: bool,
        /// The reason for any failure of a call whose room is missing or superfluous. It must not depend on the method,
        /// or it would show which internal methods exist.
        misplaced: Option<Reason>,
    },
}

/// Adds to `fields` what a user learns of a failure.
pub(super) fn explained(mut fields: Value, reason: Option<Reason>, revealed: Option<&Failure>) -> Value {
    if let Some(reason) = reason {
        fields["reason"] = json!(reason);
    }
    if let Some(Failure { message, at }) = revealed {
        fields["message"] = json!(message);
        fields["at"] = json!(at);
    }
    fields
}

/// Adds the id of a failure to `fields`, if it has one.
pub(super) fn with_failure_id(mut fields: Value, id: Option<FailureId>) -> Value {
    if let Some(id) = id {
        fields["id"] = json!(id);
    }
    fields
}

/// Adds to `fields` what a user learns of the rejection of a call.
pub(super) fn with_rejection(mut fields: Value, message: String, rejection: &Value) -> Value {
    fields["message"] = message.into();
    // A `Reject` repeats its message. A container's own type of rejection is the data.
    let is_reject = rejection.as_object().is_some_and(|own| {
        own.get("message") == Some(&fields["message"]) && own.keys().all(|it| it == "message" || it == "data")
    });
    if let Some(data) = if is_reject { rejection.get("data") } else { Some(rejection) } {
        fields["data"] = data.clone();
    }
    fields
}

/// Returns the reason for any failure of a call whose room is missing or superfluous.
pub(super) fn misplacement(has_room: bool, has_rooms: bool) -> Option<Reason> {
    match (has_room, has_rooms) {
        (true, false) => Some(Reason::NoRooms),
        (false, true) => Some(Reason::RoomRequired),
        _ => None,
    }
}

/// Returns what a user learns of the error of a view, a signal or the audience.
pub(super) fn refusal(error: ViewError, reason: Option<Reason>, reveals_errors: bool) -> Value {
    match error {
        ViewError::Rejected(rejection) => {
            let mut error = json!({"code": "rejected", "message": rejection.message});
            if let Some(data) = rejection.data {
                error["data"] = data;
            }
            error
        }
        ViewError::Failed(failure) => explained(json!({"code": "failed"}), reason, reveals_errors.then_some(&failure)),
        _ => json!({"code": "failed"}),
    }
}

pub(super) fn answer(number: u64, outcome: &str) -> String {
    [r#"{"number":"#, itoa::Buffer::new().format(number), r#","outcome":""#, outcome, "\"}"].concat()
}

/// Returns the answer to a call that could not be queued. `has_no_kind` says whether its room has an unknown kind.
pub(super) fn invalid_call(
    number: u64,
    is_repeat: bool,
    error: &CallError,
    has_no_kind: bool,
    audience: Audience,
) -> String {
    let outcome = if is_repeat { "unknown" } else { "failed" };
    if let Audience::User { reveals_errors, misplaced } = audience {
        // Wrong arguments have the same reason, because only a method that exists can have them.
        let reason = misplaced.or(Some(if has_no_kind { Reason::UnknownKind } else { Reason::UnknownMethod }));
        let failure = Failure { message: error.to_string(), at: None };
        return explained(json!({"number": number, "outcome": outcome}), reason, reveals_errors.then_some(&failure))
            .to_string();
    }
    let mut fields =
        json!({"number": number, "outcome": outcome, "code": "bad_arguments", "message": error.to_string()});
    if let CallError::UnknownMethod { near, methods, .. } = error {
        fields["code"] = "unknown_method".into();
        fields["near"] = json!(near);
        fields["methods"] = json!(methods);
    }
    fields.to_string()
}

/// Returns the JSON of an answer. For a user, it must never include an index or an action.
pub(super) fn answer_of(number: u64, mut outcome: JsonOutcome, audience: Audience) -> String {
    let result = outcome.take_result();
    let is_operator = matches!(audience, Audience::Operator);
    let mut fields = match outcome {
        JsonOutcome::Committed { .. } if !is_operator => match result.and_then(|result| result.value) {
            Some(result) => json!({"outcome": "done", "result": result}),
            None => return answer(number, "done"),
        },
        JsonOutcome::Committed { index, action } => {
            let mut fields = json!({"outcome": "done", "index": index.0, "action": action});
            if let Some(result) = result {
                fields["result"] = result.value.into();
            }
            fields
        }
        JsonOutcome::Rejected { index, message, rejection } if is_operator => {
            json!({"outcome": "rejected", "message": message, "rejection": rejection, "index": index.0})
        }
        JsonOutcome::Rejected { message, rejection, .. } => {
            with_rejection(json!({"outcome": "rejected"}), message, &rejection)
        }
        JsonOutcome::Conflict { .. } if !is_operator => return answer(number, "failed"),
        JsonOutcome::Failed(failure, id) => {
            let fields = json!({"outcome": "failed"});
            match audience {
                Audience::Operator => explained(with_failure_id(fields, id), None, Some(&failure)),
                Audience::User { reveals_errors, misplaced: Some(reason) } => {
                    explained(fields, Some(reason), reveals_errors.then_some(&failure))
                }
                Audience::User { reveals_errors, misplaced: None } => {
                    let reason = Reason::of_logged(&failure.message);
                    explained(with_failure_id(fields, id), reason, reveals_errors.then_some(&failure))
                }
            }
        }
        JsonOutcome::Conflict { .. } => json!({"outcome": "failed", "code": "conflict", "message": CONFLICT}),
        JsonOutcome::Forgotten => return answer(number, "unknown"),
        JsonOutcome::NeverProposed(SkipReason::Deadline { .. } | SkipReason::Other(_)) => {
            json!({"outcome": "retry", "reason": "skipped"})
        }
        JsonOutcome::NeverProposed(reason) => {
            let mut fields = reason.fields();
            fields["outcome"] = "retry".into();
            fields
        }
        JsonOutcome::Unknown { .. }
        | JsonOutcome::NotVisible { .. }
        | JsonOutcome::Undecided { .. }
        | JsonOutcome::Closed { .. } => return answer(number, "retry"),
    };
    fields["number"] = number.into();
    fields.to_string()
}
