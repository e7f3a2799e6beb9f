//! Method calls and actions, the payloads sent between nodes. Rust handles them only as JSON text.

use std::fmt;
use std::sync::Arc;

use conflux_core::room_access::REMOVAL;
use conflux_core::sleep::Transition;
use conflux_core::{CallError, CallName, Digest, Payload, PayloadError, Requester, RoomName, parts};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::base::argument;
use crate::base::json;
use crate::base::mutation::{self, MutationJson};
use crate::base::rules::LENGTH_MAX;

/// A call of a script's method. Created by [`Container::method`](conflux_core::Container::method), which checks the
/// name.
#[derive(Clone, PartialEq, Eq)]
pub struct Method {
    name: Arc<str>,
    /// A JSON array without surrounding whitespace. Empty for the removal of a room, as is the name.
    arguments: Arc<str>,
    room: Option<RoomName>,
    /// Set by the leader just before the method runs, and never encoded.
    requester: Requester,
}

impl Method {
    /// Creates a call from a name and arguments, without checking that the method exists.
    #[must_use]
    pub fn new(name: &str, arguments: Vec<Value>) -> Method {
        Method::of_text(name, &Value::Array(arguments).to_string(), None)
    }

    pub(crate) fn of_text(name: &str, arguments: &str, room: Option<RoomName>) -> Method {
        Method { name: name.into(), arguments: arguments.into(), room, requester: Requester::Operator }
    }

    /// Returns the call that removes a room. It has no name and no arguments.
    #[doc(hidden)]
    #[must_use]
    pub fn removal(room: &RoomName) -> Method {
        Method::of_text("", "", Some(room.clone()))
    }

    /// Assigns the call to a room.
    #[doc(hidden)]
    #[must_use]
    pub fn in_room(self, room: &RoomName) -> Method {
        self.with_room(Some(room))
    }

    /// Returns the room that the call is assigned to.
    #[doc(hidden)]
    #[must_use]
    pub fn room(&self) -> Option<&RoomName> {
        self.room.as_ref()
    }

    /// Returns whether the call removes its room.
    #[doc(hidden)]
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.arguments.is_empty()
    }

    /// The method's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The arguments, as the text of a JSON array.
    #[must_use]
    pub fn arguments(&self) -> &str {
        &self.arguments
    }

    pub(crate) fn with_room(self, room: Option<&RoomName>) -> Method {
        Method { room: room.cloned(), ..self }
    }

    pub(crate) fn with_requester(self, requester: Requester) -> Method {
        Method { requester, ..self }
    }

    /// Returns whether the call is an edit. For a user or an effect, that name is an unknown method's.
    pub(crate) fn is_edit(&self) -> bool {
        self.name() == mutation::EDIT && matches!(self.requester, Requester::Operator)
    }

    pub(crate) fn requester(&self) -> &Requester {
        &self.requester
    }
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_removal() {
            true => f.write_str("removal")?,
            false => write!(f, "{}({})", self.name, &self.arguments[1..self.arguments.len() - 1])?,
        }
        self.room.iter().try_for_each(|room| write!(f, " in {room:?}"))
    }
}

/// Encoded as a JSON array of the name and the arguments, such as `["append","foo"]`, after the room's prefix if
/// there is one.
impl Payload for Method {
    fn postponement(&self, failure: &str) -> Option<Self> {
        if self.name() != mutation::TIMER {
            return None;
        }
        let arguments: Vec<Value> = conflux_core::plain_json::from_str(self.arguments()).ok()?;
        let request = serde_json::json!({"postpone": arguments.first()?, "failure": failure});
        Some(Method::new(mutation::RESCHEDULE, vec![request]).with_room(self.room()))
    }

    fn following_timers(&self) -> Option<(usize, Self)> {
        if self.name() != mutation::TIMER {
            return None;
        }
        let (_, count): (IgnoredAny, usize) = conflux_core::plain_json::from_str(self.arguments()).ok()?;
        Some((count, Method::new(mutation::TIMER, vec![Value::Null]).with_room(self.room())))
    }

    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        if let Some(room) = &self.room {
            room.encode_prefix(bytes);
        }
        if self.is_removal() {
            return Ok(());
        }
        bytes.push(b'[');
        bytes.extend_from_slice(json::quoted(&self.name).as_bytes());
        if self.arguments.len() > 2 {
            bytes.push(b',');
        }
        bytes.extend_from_slice(&self.arguments.as_bytes()[1..]);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let (room, bytes) = RoomName::decode_prefix(bytes)?;
        if let (Some(room), []) = (&room, bytes) {
            return Ok(Method::removal(room));
        }
        // Keep the arguments as text: parsing and printing numbers could change their last digit.
        let not_a_call = || PayloadError::new("a call is a JSON array whose first item is its name");
        let inside = json::text(bytes)?.trim().strip_prefix('[').ok_or_else(not_a_call)?;
        let mut items = serde_json::Deserializer::from_str(inside).into_iter::<String>();
        let name = items.next().and_then(Result::ok).ok_or_else(not_a_call)?;
        let arguments = match &inside[items.byte_offset()..] {
            rest if rest.trim() == "]" => "[]".into(),
            rest => format!("[{}", rest.trim_start().strip_prefix(',').ok_or_else(not_a_call)?).into(),
        };
        Ok(Method { name: name.into(), arguments, room, requester: Requester::Operator })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        if self.is_removal() {
            return Ok(serde_json::json!({ "room": self.room.as_deref(), "removed": true }));
        }
        let arguments = json::value(self.arguments.as_bytes())?;
        let mut call = serde_json::json!({ "name": &*self.name, "arguments": arguments });
        if let Some(room) = self.room.as_deref() {
            call["room"] = room.into();
        }
        Ok(call)
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes)?;
        Ok(Digest::of_bytes(&bytes))
    }

    fn call_name(&self) -> Option<CallName> {
        Some(self.name.clone().into())
    }

    fn to_call(&self) -> Result<(String, Vec<Value>), PayloadError> {
        if self.is_removal() {
            return Ok((REMOVAL.into(), Vec::new()));
        }
        let arguments =
            conflux_core::plain_json::from_value(json::value(self.arguments.as_bytes())?).map_err(PayloadError::new)?;
        Ok((self.name.to_string(), arguments))
    }

    /// Rejects numbers that JavaScript would change, and values that nest too deeply.
    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        argument::check(name, &arguments)?;
        Ok(Method::new(name, arguments))
    }
}

/// An action of a script: any JSON but `null`.
#[derive(Clone, PartialEq, Eq)]
pub struct Action {
    /// Empty for the removal of a room, a transition and an action with parts.
    json: Arc<str>,
    room: Option<RoomName>,
    special: Option<Special>,
}

#[derive(Clone, PartialEq, Eq)]
enum Special {
    Transition(Arc<Transition>),
    Parts(Arc<[Action]>),
    /// The JSON is a [`MutationJson`], which never reaches the reducer.
    Mutation,
}

impl Action {
    /// Wraps JSON that was serialized from a script's value, without validating it.
    pub(crate) fn of_trusted(json: &str, room: Option<&RoomName>) -> Action {
        Action { json: json.into(), room: room.cloned(), special: None }
    }

    /// Like [`of_trusted`](Self::of_trusted), for the action of a mutation.
    pub(crate) fn of_trusted_mutation(json: &str, room: Option<&RoomName>) -> Action {
        Action { special: Some(Special::Mutation), ..Action::of_trusted(json, room) }
    }

    /// Returns the action of a mutation that has changed nothing in its own room, and has returned nothing.
    pub(crate) fn of_idle_mutation(called: &Method) -> Action {
        let json = MutationJson::head(&json::quoted(called.name()), "") + r#","patch":[]}"#;
        Action::of_trusted_mutation(&json, called.room())
    }

    /// Returns the action of a mutation, without a room.
    ///
    /// # Errors
    /// Fails if `json` does not have the form of such an action.
    #[doc(hidden)]
    pub fn of_mutation(json: &[u8]) -> Result<Action, PayloadError> {
        let json = json::text(json)?;
        MutationJson::split(json).ok_or_else(|| PayloadError::new("it is not the action of a mutation"))?;
        Ok(Action::of_trusted_mutation(json, None))
    }

    /// Returns whether a mutation has made this action. Its [JSON](Self::json) then has the mutation's name as `type`, its `result`
    /// if there is one, and the `patch` of the state. For an action with [parts](Self::parts), ask each of them.
    #[must_use]
    pub fn is_mutation(&self) -> bool {
        matches!(self.special, Some(Special::Mutation))
    }

    /// Returns whether this is the action of a mutation that has changed nothing in its room.
    #[doc(hidden)]
    #[must_use]
    pub fn is_only_result(&self) -> bool {
        self.is_mutation() && self.json.ends_with(r#","patch":[]}"#)
    }

    /// Returns the rooms that the parts of this action change.
    #[doc(hidden)]
    #[must_use]
    pub fn rooms_of_parts(&self) -> Vec<&RoomName> {
        self.parts().iter().filter(|part| !part.is_only_result()).filter_map(Action::room).collect()
    }

    /// Returns the parts of the JSON, if the call's own method is a mutation.
    pub(crate) fn mutation(&self) -> Option<MutationJson<'_>> {
        let own = self.in_each_room().iter().find(|part| part.room == self.room)?;
        own.is_mutation().then(|| MutationJson::split(&own.json))?
    }

    /// Returns the action of a call in `room` that has changed other rooms.
    #[doc(hidden)]
    #[must_use]
    pub fn of_parts(room: &RoomName, parts: Vec<Action>) -> Action {
        Action { special: Some(Special::Parts(parts.into())), ..Action::removal(room) }
    }

    /// Returns an action for each room that a call has changed, if it has changed another one by `also`. Otherwise there are
    /// none.
    #[must_use]
    pub fn parts(&self) -> &[Action] {
        if let Some(Special::Parts(parts)) = &self.special { parts } else { &[] }
    }

    /// Returns the [parts](Self::parts), or else this action.
    #[doc(hidden)]
    #[must_use]
    pub fn in_each_room(&self) -> &[Action] {
        if let Some(Special::Parts(parts)) = &self.special { parts } else { std::slice::from_ref(self) }
    }

    /// Returns the action that puts a room to sleep or loads it.
    #[doc(hidden)]
    #[must_use]
    pub fn of_transition(room: &RoomName, transition: impl Into<Arc<Transition>>) -> Action {
        Action { special: Some(Special::Transition(transition.into())), ..Action::removal(room) }
    }

    /// Returns the argument of [`of_transition`](Self::of_transition), if that function made the action.
    #[doc(hidden)]
    #[must_use]
    pub fn transition(&self) -> Option<&Transition> {
        if let Some(Special::Transition(transition)) = &self.special { Some(transition) } else { None }
    }

    /// Returns the action that removes a room.
    #[doc(hidden)]
    #[must_use]
    pub fn removal(room: &RoomName) -> Action {
        Action::of_trusted("", Some(room))
    }

    /// Assigns the action to a room.
    #[doc(hidden)]
    #[must_use]
    pub fn in_room(self, room: &RoomName) -> Action {
        Action { room: Some(room.clone()), ..self }
    }

    /// Returns the room of the call that has made the action.
    #[doc(hidden)]
    #[must_use]
    pub fn room(&self) -> Option<&RoomName> {
        self.room.as_ref()
    }

    /// Returns whether the action removes its room.
    #[doc(hidden)]
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.json.is_empty() && self.special.is_none()
    }

    /// The JSON text that the reducer gets, without the room; keys keep their order. Empty if the action removes a room,
    /// puts it to sleep or loads it. For an action with [parts](Self::parts), it is that of the part in the room of the call, or
    /// empty if there is none.
    #[must_use]
    pub fn json(&self) -> &str {
        self.parts().iter().find(|part| part.room == self.room).map_or(&self.json, |own| &own.json)
    }
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.parts().is_empty() {
            return self.parts().fmt(f);
        }
        f.write_str(if self.is_removal() { "removal" } else { self.transition().map_or(self.json(), |it| it.name()) })?;
        self.room.iter().try_for_each(|room| write!(f, " in {room:?}"))
    }
}

/// Encoded as its JSON text, after the room's prefix if there is one.
impl Payload for Action {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        match (&self.room, &self.special) {
            (Some(room), Some(Special::Transition(transition))) => transition.encode(room, bytes),
            (Some(room), Some(Special::Parts(parts))) => parts::encode((room, parts), Self::encode, bytes)?,
            (Some(room), None | Some(Special::Mutation)) => room.encode_prefix(bytes),
            (None, _) => {}
        }
        if self.is_mutation() {
            bytes.push(mutation::MARK);
        }
        bytes.extend_from_slice(self.json.as_bytes());
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        if let Some((room, parts)) = parts::decode(bytes, Self::decode)? {
            return Ok(Action::of_parts(&room, parts));
        }
        if let Some((room, transition)) = Transition::decode(bytes)? {
            return Ok(Action::of_transition(&room, transition));
        }
        let (room, bytes) = RoomName::decode_prefix(bytes)?;
        if let Some(json) = bytes.strip_prefix(&[mutation::MARK]) {
            return Ok(Action { room, ..Action::of_mutation(json)? });
        }
        let json = if room.is_some() && bytes.is_empty() { "" } else { json::text(bytes)? };
        Ok(Action { json: json.into(), room, special: None })
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        if self.is_removal() {
            return Ok(serde_json::json!({ "room": self.room.as_deref(), "removed": true }));
        }
        if let Some(transition) = self.transition() {
            return Ok(transition.to_json(self.room()));
        }
        if !self.parts().is_empty() {
            return Ok(parts::to_json(self.room(), self.parts().iter().map(Self::to_json).collect::<Result<_, _>>()?));
        }
        let action: Value = conflux_core::plain_json::from_str(&self.json).map_err(PayloadError::new)?;
        Ok(match self.room.as_deref() {
            Some(room) => serde_json::json!({ "room": room, "action": action }),
            None => action,
        })
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        if self.room.is_none() && !self.is_mutation() {
            return Ok(Digest::of_bytes(self.json.as_bytes()));
        }
        let mut bytes = Vec::new();
        self.encode(&mut bytes)?;
        Ok(Digest::of_bytes(&bytes))
    }

    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        if let (Some(room), parts @ [_, ..]) = (&self.room, self.parts()) {
            let edits = parts::edits(parts, Self::room, &json)?.into_iter();
            return Ok(Action::of_parts(
                room,
                edits.map(|(part, json)| part.with_json(json)).collect::<Result<_, _>>()?,
            ));
        }
        if self.is_mutation() {
            return Err(PayloadError::new("the action of a mutation cannot be edited, but can be left out"));
        }
        argument::check("the action", std::slice::from_ref(&json)).map_err(PayloadError::new)?;
        Ok(Action { room: self.room.clone(), ..Action::decode(json.to_string().as_bytes())? })
    }

    fn patch_length(&self) -> Option<usize> {
        let length_of = |json: &str| if json.len() < LENGTH_MAX / 4 { json.len() } else { json.encode_utf16().count() };
        self.in_each_room()
            .iter()
            .filter(|part| part.is_mutation())
            .map(|part| length_of(&part.json))
            .reduce(usize::saturating_add)
    }

    fn changes_schedule(&self) -> bool {
        // The second form is in a patch that replaces the whole state. A user who stores a value that looks like one of them
        // only becomes the room's sponsor, as by a call of `schedule`.
        let names_schedule = |json: &str| json.contains(r#""path":"/$conflux"#) || json.contains(r#""$conflux":{"#);
        self.in_each_room().iter().any(|part| part.is_mutation() && names_schedule(&part.json))
    }

    fn mutation_result(&self) -> Option<&str> {
        Some(self.mutation()?.result)
    }

    fn without_patches(&self) -> Option<Self> {
        if let (Some(room), [_, ..]) = (&self.room, self.parts()) {
            self.patch_length()?;
            let without_patch = |part: &Action| part.without_patches().unwrap_or_else(|| part.clone());
            return Some(Action::of_parts(room, self.parts().iter().map(without_patch).collect()));
        }
        Some(Action::of_trusted_mutation(&self.mutation()?.without_patch(), self.room()))
    }

    /// Returns the name of the mutation that was called.
    fn call_name(&self) -> Option<CallName> {
        conflux_core::plain_json::from_str::<String>(self.mutation()?.name).ok().map(CallName::from)
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "an action is made by a method, not by a call".into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_node_can_decode_any_accepted_call() {
        let deep = (0..json::DEPTH_MAX).fold(json!(1), |inner, _| json!([inner]));
        let method = Method::from_call("go", vec![deep.clone()]).unwrap();
        let mut bytes = Vec::new();
        method.encode(&mut bytes).unwrap();
        assert_eq!(Method::decode(&bytes).unwrap().to_json().unwrap()["arguments"][0], deep);
        assert!(Method::from_call("go", vec![json!([deep])]).is_err());
    }

    #[test]
    fn calls_round_trip() {
        for arguments in [vec![], vec![json!("foo")], vec![json!({"a": [1, 2.5]}), json!(null)]] {
            let method = Method::new("app\"end", arguments);
            let mut bytes = Vec::new();
            method.encode(&mut bytes).unwrap();
            assert_eq!(Method::decode(&bytes).unwrap(), method);
        }
        assert_eq!(format!("{:?}", Method::new("append", vec![json!([1]), json!("x")])), r#"append([1],"x")"#);
        for bad in [&b"[]"[..], b"[1]", b"{}", b"", b"[\"a\"", b"\xff"] {
            assert!(Method::decode(bad).is_err());
        }
        assert!(Action::decode(b"{\"a\":1e999}").is_err());
        assert_eq!(Action::decode(b"{\"b\":1,\"a\":2}").unwrap().json(), "{\"b\":1,\"a\":2}");
    }
}
