//! Builds the open effects and present users of a JavaScript container, for scripts and for containers inside Node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conflux_core::plain_json::{entries, items};
use conflux_core::{Effect, EffectOutcome, Failure, Payload, Presence, RoomName};
use serde_json::{Value, json};

use crate::base::call::Method;

/// One open effect, as JavaScript lists it.
#[derive(serde::Deserialize)]
struct Listed {
    id: String,
    run: String,
    method: String,
    /// Milliseconds of `elapsed`.
    until: Option<f64>,
}

/// Parses the array `[{"id", "run", "args", "method", "until"}]`, which JavaScript has validated.
///
/// # Errors
/// Fails if `json` is not such an array.
pub fn parse_effects(json: &str, room: Option<&RoomName>) -> Result<Vec<Effect<Method>>, Failure> {
    let unreadable = |error: &dyn std::fmt::Display| Failure {
        message: format!("effects returned a value that cannot be read: {error}"),
        at: None,
    };
    let effect = |text: &str| {
        let Listed { id, run, method, until } =
            conflux_core::plain_json::from_str(text).map_err(|error| unreadable(&error))?;
        let args = entries(text).into_iter().flatten().find(|(key, _)| key == "args");
        let id: Arc<str> = id.into();
        let room = room.cloned();
        Ok(Effect {
            id: id.clone(),
            kind: run.into(),
            arguments: args.map_or("null", |(_, text)| text).to_owned(),
            until: until.map(|ms| Duration::try_from_secs_f64(ms.max(0.0) / 1_000.0).unwrap_or(Duration::MAX)),
            method: Box::new(move |outcome| recording(&method, &id, outcome).with_room(room.as_ref())),
        })
    };
    items(json).ok_or_else(|| unreadable(&"it is not an array"))?.into_iter().map(effect).collect()
}

/// Returns the call `name(id, outcome)`. A result that JavaScript cannot receive unchanged becomes null: the effect has
/// happened, so it must not appear to have failed.
fn recording(name: &str, id: &str, outcome: EffectOutcome) -> Method {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    let outcome = match outcome {
        EffectOutcome::Result(result) => {
            let outcome = Value::Object([("result".to_owned(), result)].into_iter().collect());
            match Method::from_call(name, vec![id.into(), outcome]) {
                Ok(method) => return method,
                Err(error) => {
                    if !HAS_WARNED.swap(true, Ordering::Relaxed) {
                        tracing::warn!(
                            "an effect's result is null, as it cannot be passed to {error} (logged only once)"
                        );
                    }
                    json!({ "result": null })
                }
            }
        }
        EffectOutcome::Error(error) => json!({ "error": error }),
    };
    Method::new(name, vec![id.into(), outcome])
}

/// Returns the record of the present `users`, which the internal method `presence(arrived, left)` updates.
#[must_use]
pub fn presence(users: Vec<String>, room: Option<&RoomName>) -> Presence<Method> {
    let room = room.cloned();
    Presence::new(users, move |arrived: Vec<String>, left: Vec<String>| {
        Method::new("presence", vec![arrived.into(), left.into()]).with_room(room.as_ref())
    })
}
