//! Builds the open effects and present users of a JavaScript container, for scripts and for containers inside Node.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::mutation::UNUSABLE_RESULT;
use conflux_core::plain_json::{self, entries};
use conflux_core::{
    Agenda, AttemptCount, Effect, EffectOutcome, Failure, InvalidEffect, Listing, Payload, Presence, RoomName,
};
use serde_json::{Value, json};

use crate::base::call::Method;
use crate::base::mutation::{ATTEMPT, OUTCOME};

/// Checks and collects the open effects of one room.
pub struct EffectReader<'a> {
    /// The names of the container's internal methods.
    internal: &'a [String],
    room: Option<&'a RoomName>,
    effects: Vec<Effect<Method>>,
    invalid: Vec<InvalidEffect>,
}

/// Returns the start of a value's JSON, for a message.
fn shown(json: &str) -> String {
    let end = json.floor_char_boundary(80);
    format!("{}{}", &json[..end], if end < json.len() { "..." } else { "" })
}

impl<'a> EffectReader<'a> {
    /// Starts an empty list. An effect's `method` must be one of `internal`.
    #[must_use]
    pub fn new(internal: &'a [String], room: Option<&'a RoomName>) -> Self {
        EffectReader { internal, room, effects: Vec::new(), invalid: Vec::new() }
    }

    /// Reads an array of `[id, text, isJson]`. The text is the JSON of the effect, or says why it has none.
    ///
    /// # Errors
    /// Fails if `json` is not such an array.
    pub fn read_list(&mut self, json: &str) -> Result<(), Failure> {
        let listed: Vec<(String, String, bool)> = plain_json::from_str(json).map_err(|error| Failure {
            message: format!("effects returned a value that cannot be read: {error}"),
            at: None,
        })?;
        for (id, text, is_json) in listed {
            if is_json { self.read(&id, &text) } else { self.refuse(&id, None, &format!("is not JSON: {text}")) }
        }
        Ok(())
    }

    /// Reads the JSON of one effect.
    pub(crate) fn read(&mut self, id: &str, json: &str) {
        let Some(fields) = entries(json) else {
            return self.refuse(id, None, &format!("is {}; it must be {{ run, args, method, until }}", shown(json)));
        };
        let field = |name: &str| fields.iter().find(|(key, _)| key == name).map_or("null", |(_, text)| text);
        let wrong = |name: &str, rule: &str| format!("has {} as `{name}`; it must {rule}", shown(field(name)));
        let text = |name| plain_json::from_str::<String>(field(name)).ok();
        let Some(kind) = text("run").filter(|run| !run.is_empty()).map(Arc::<str>::from) else {
            return self.refuse(id, None, &wrong("run", "name a kind of effect"));
        };
        let Some(method) = text("method").filter(|method| method == OUTCOME || self.internal.contains(method)) else {
            let names = if self.internal.is_empty() { "none".to_owned() } else { self.internal.join(", ") };
            return self.refuse(id, Some(kind), &wrong("method", &format!("be in `internal`, which has {names}")));
        };
        let Ok(until) = plain_json::from_str::<Option<f64>>(field("until")) else {
            return self.refuse(id, Some(kind), &wrong("until", "be a number: milliseconds of `elapsed`"));
        };
        let id: Arc<str> = id.into();
        let room = self.room.cloned();
        // Only `run` counts attempts. The effects that a container lists itself may have any other fields.
        let number = |name| plain_json::from_str::<u32>(field(name)).ok();
        let count = number("attempt").filter(|_| method == OUTCOME).map(|last| {
            let id = id.clone();
            let room = room.clone();
            let method = move |attempt: u32, parts: Vec<Value>| {
                let method = Method::from_call(ATTEMPT, vec![(*id).into(), attempt.into(), parts.into()])?;
                Ok(method.with_room(room.as_ref()))
            };
            let takes_parts = text("progress").is_some();
            AttemptCount { last, max: number("attempts"), takes_parts, method: Arc::new(method) }
        });
        let arguments = match (field("repeat"), field("args").strip_prefix('{')) {
            (mark, Some(call)) if mark != "null" && method == OUTCOME => format!(r#"{{"repeat":{mark},{call}"#),
            _ => field("args").to_owned(),
        };
        self.effects.push(Effect {
            id: id.clone(),
            kind,
            arguments,
            until: until.map(|ms| Duration::try_from_secs_f64(ms.max(0.0) / 1_000.0).unwrap_or(Duration::MAX)),
            method: Box::new(move |outcome| recording(&method, &id, outcome).with_room(room.as_ref())),
            count,
        });
    }

    fn refuse(&mut self, id: &str, kind: Option<Arc<str>>, why: &str) {
        let failure = Failure { message: format!("the effect {:?} {why}", shown(id)), at: None };
        self.invalid.push(InvalidEffect { id: id.into(), kind, failure });
    }

    /// Returns an agenda with only the effects that were read, or with the failure of their listing.
    #[must_use]
    pub fn into_agenda(self, listing: Result<Listing, Failure>) -> Agenda<Method> {
        match listing {
            Ok(listing) => Agenda {
                effects: Ok(self.effects),
                listing: Listing { invalid: self.invalid, ..listing },
                ..Agenda::default()
            },
            Err(failure) => Agenda { effects: Err(failure), ..Agenda::default() },
        }
    }
}

/// Returns the call `name(id, outcome)`. A result that JavaScript cannot receive unchanged becomes an error.
fn recording(name: &str, id: &str, outcome: EffectOutcome) -> Method {
    let error = match outcome {
        EffectOutcome::Result(result) => {
            let outcome = Value::Object([("result".to_owned(), result)].into_iter().collect());
            match Method::from_call(name, vec![id.into(), outcome]) {
                Ok(method) => return method,
                Err(error) => format!("{UNUSABLE_RESULT}: it cannot be passed to {error}"),
            }
        }
        EffectOutcome::Error(error) => error,
    };
    Method::new(name, vec![id.into(), json!({ "error": error })])
}

/// Returns the record of the present `users`, which the internal method `presence(arrived, left)` updates.
#[must_use]
pub fn presence(users: Vec<String>, room: Option<&RoomName>) -> Presence<Method> {
    let room = room.cloned();
    Presence::new(users, move |arrived: Vec<String>, left: Vec<String>| {
        Method::new("presence", vec![arrived.into(), left.into()]).with_room(room.as_ref())
    })
}
