//! Encodes the outcome of a call as JSON.

use std::fmt::Write as _;

use conflux::{Done, Payload, PerformError, Performed};

use crate::container::{JsContainer, action_json, quoted};

/// Appends a call's outcome as three JSON array items: `call, index, action` on success, or `call, error, null`.
/// The result of a mutation takes the place of its action.
pub(crate) fn write(answers: &mut String, call: u32, performed: &Performed<JsContainer>) {
    if !answers.is_empty() {
        answers.push(',');
    }
    let error = match performed {
        Ok(Done { index, action }) => {
            let value = action.as_deref().map(|action| action.mutation_result().unwrap_or_else(|| action_json(action)));
            let value = value.filter(|value| !value.is_empty()).unwrap_or("null");
            let _ = write!(answers, "{call},{index},{value}");
            return;
        }
        Err(error) => error,
    };
    let mut more = String::new();
    let (code, message) = match error {
        PerformError::Rejected { rejection, index } => {
            if let Some(data) = &rejection.data {
                let _ = write!(more, ",\"data\":{data}");
            }
            let _ = write!(more, ",\"index\":{index}");
            ("rejected", rejection.message.clone())
        }
        PerformError::Failed { failure, id, .. } => {
            if let Some(id) = id {
                let _ = write!(more, ",\"id\":\"{id}\"");
            }
            ("failed", conflux::reason::shown(failure).to_string())
        }
        PerformError::NeverProposed { reason } => ("never_proposed", format!("it was not performed: {reason}")),
        PerformError::Unknown { request_id } => {
            let _ = write!(more, ",\"requestId\":{}", quoted(&request_id.to_string()));
            ("unknown", error.to_string())
        }
        PerformError::NotVisible { request_id, index } => {
            let _ = write!(more, ",\"requestId\":{},\"index\":{index}", quoted(&request_id.to_string()));
            ("not_visible", error.to_string())
        }
        PerformError::Conflict { request_id } => {
            let _ = write!(more, ",\"requestId\":{}", quoted(&request_id.to_string()));
            ("conflict", error.to_string())
        }
        PerformError::Closed { request_id } => {
            if let Some(id) = request_id {
                let _ = write!(more, ",\"requestId\":{}", quoted(&id.to_string()));
            }
            ("closed", error.to_string())
        }
    };
    let _ = write!(answers, "{call},{{\"code\":\"{code}\",\"message\":{}{more}}},null", quoted(&message));
}
