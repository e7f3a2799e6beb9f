//! Hides the types of a container, so that several containers can be the kinds of one application.

use std::any::Any;
use std::fmt;
use std::io::Write;
use std::sync::Arc;

use serde_json::Value;
use smol_str::SmolStr;

use crate::api::agenda::Agenda;
use crate::api::container::{Container, holds, sampled};
use crate::api::effects::Bookmark;
use crate::api::users::Users;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::rooms::encoded::Encoded;
use crate::value::payload::Payload;

/// The state of a room of any kind. See [`Kinds`](crate::Kinds).
pub struct KindState {
    pub(super) kind: SmolStr,
    value: Box<dyn ErasedState>,
}

/// The parts of [`Payload`] that a state needs, without its type.
trait ErasedState: Any + Send + Sync {
    fn boxed(&self) -> Box<dyn ErasedState>;
    fn write_to(&self, output: &mut dyn Write) -> Result<Digest, PayloadError>;
    fn json(&self) -> Result<Value, PayloadError>;
    fn of_json(&self, json: Value) -> Result<KindState, PayloadError>;
    fn append_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError>;
    fn measure(&self, levels_max: usize) -> Option<(usize, usize)>;
}

impl<S: Payload + Clone> ErasedState for S {
    fn boxed(&self) -> Box<dyn ErasedState> {
        Box::new(self.clone())
    }

    fn write_to(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.write(output)
    }

    fn json(&self) -> Result<Value, PayloadError> {
        self.to_json()
    }

    fn of_json(&self, json: Value) -> Result<KindState, PayloadError> {
        self.with_json(json).map(KindState::new)
    }

    fn append_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write_json(text)
    }

    fn measure(&self, levels_max: usize) -> Option<(usize, usize)> {
        self.extent(levels_max)
    }
}

impl KindState {
    /// Wraps a state, as the result of a conversion. The name of its room gives it its kind.
    pub fn new<S: Payload + Clone>(state: S) -> KindState {
        KindState { kind: SmolStr::default(), value: Box::new(state) }
    }

    /// Returns the state, or `None` if it has another type: that of another kind, or of an earlier version.
    #[must_use]
    pub fn get<S: 'static>(&self) -> Option<&S> {
        (&*self.value as &dyn Any).downcast_ref()
    }

    fn typed<S: 'static>(&self) -> Result<&S, Failure> {
        self.get().ok_or_else(|| failure(format!("the state is not a `{}`", std::any::type_name::<S>())))
    }
}

impl Clone for KindState {
    fn clone(&self) -> KindState {
        KindState { kind: self.kind.clone(), value: self.value.boxed() }
    }
}

impl fmt::Debug for KindState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.to_json().unwrap_or_default())
    }
}

impl Payload for KindState {
    fn readable(&self) -> &dyn Any {
        &*self.value
    }

    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write(bytes).map(drop)
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.value.write_to(output)
    }

    fn decode(_: &[u8]) -> Result<Self, PayloadError> {
        Err(PayloadError::new("the state of a kind is read by its container: call Container::restore"))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        self.value.json()
    }

    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        Ok(KindState { value: self.value.of_json(json)?.value, kind: self.kind.clone() })
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.value.append_json(text)
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        self.write(&mut std::io::sink())
    }

    /// Any value is possible, so the leader checks the depth.
    fn shape() -> Shape {
        Value::shape()
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        self.value.measure(levels_max)
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}

pub(super) fn failure(message: impl ToString) -> Failure {
    Failure { message: message.to_string(), at: None }
}

/// Encodes a method that a container has produced itself. A call with an empty encoding fails when it is decided.
fn own(method: impl Payload) -> Encoded {
    Encoded::new(&method).unwrap_or_else(|_| Encoded::invalid())
}

/// One kind's container, whose rejections have the type `R`.
pub(super) trait AnyContainer<R>: Send + Sync {
    fn initial_state(&self) -> KindState;
    fn judge_call(
        &self,
        state: &KindState,
        method: &Encoded,
        context: &Context<'_>,
    ) -> Result<Result<Option<Encoded>, R>, Failure>;
    fn reduce_action(&self, state: &mut KindState, action: &Encoded, context: &Context<'_>);
    fn agenda(&self, state: &KindState, is_whole: bool, since: &[Option<Bookmark>]) -> Option<Agenda<Encoded>>;
    fn has_open_effect(&self, state: &KindState, method: &Encoded, id: &Arc<str>) -> bool;
    /// Returns the rules for users. Their `disguise` keeps the states of other kinds than `kind`.
    fn rules(&self, kind: SmolStr) -> Users<KindState, Encoded>;
    fn check(&self, state: &KindState) -> Result<(), String>;
    fn sample_call(&self, random: &mut Random) -> Result<Option<Encoded>, String>;
    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Encoded, CallError>;
    /// Decodes a method and encodes it again, which drops the fields that this container does not know.
    fn recode(&self, method: &Encoded) -> Result<Encoded, PayloadError>;
    fn save_state(&self, state: &KindState, output: &mut dyn Write) -> Result<Digest, PayloadError>;
    fn restore_state(&self, bytes: &[u8]) -> Result<KindState, PayloadError>;
    fn has_type_of(&self, state: &KindState) -> bool;
    fn migrate_state(&self, from_version: u32, state: &mut KindState) -> Result<(), Failure>;
    fn schema(&self) -> Shape;
}

impl<C: Container> AnyContainer<C::Rejection> for C {
    fn initial_state(&self) -> KindState {
        KindState::new(self.initial())
    }

    fn judge_call(
        &self,
        state: &KindState,
        method: &Encoded,
        context: &Context<'_>,
    ) -> Result<Result<Option<Encoded>, C::Rejection>, Failure> {
        let method =
            method.get().map_err(|error| failure(format!("the call is not one of this kind of room: {error}")))?;
        let action = match self.runtime().judge(state.typed()?, method, context)? {
            Ok(Some(action)) => action,
            Ok(None) => return Ok(Ok(None)),
            Err(rejection) => return Ok(Err(rejection)),
        };
        let action =
            Encoded::new(&action).map_err(|error| failure(format!("the action cannot be written: {error}")))?;
        Ok(Ok(Some(action)))
    }

    fn reduce_action(&self, state: &mut KindState, action: &Encoded, context: &Context<'_>) {
        let action = action.get().unwrap_or_else(|error| panic!("the action is not one of this kind of room: {error}"));
        let state = (&mut *state.value as &mut dyn Any).downcast_mut().expect("a room has the state of its kind");
        self.reduce(state, &action, context);
    }

    fn agenda(&self, state: &KindState, is_whole: bool, since: &[Option<Bookmark>]) -> Option<Agenda<Encoded>> {
        Some(self.runtime().agendas(state.get()?, &[None], is_whole, since).pop()?.map(own))
    }

    fn has_open_effect(&self, state: &KindState, method: &Encoded, id: &Arc<str>) -> bool {
        state
            .get()
            .zip(method.get().ok())
            .is_some_and(|(state, method)| self.runtime().is_effect_open(state, &method, id))
    }

    fn rules(&self, kind: SmolStr) -> Users<KindState, Encoded> {
        self.users().wrapped(
            |state: &KindState, _| state.typed(),
            move |state, disguise| match state.kind == kind {
                true => Ok(KindState { kind: kind.clone(), value: Box::new(disguise(state.typed()?, None)?) }),
                false => Ok(state.clone()),
            },
            |method: &Encoded| method.get().ok(),
        )
    }

    fn check(&self, state: &KindState) -> Result<(), String> {
        holds(self, state.typed().map_err(|failure| failure.message)?)
    }

    fn sample_call(&self, random: &mut Random) -> Result<Option<Encoded>, String> {
        Ok(sampled(self, random)?.map(own))
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Encoded, CallError> {
        self.method(name, arguments).map(own)
    }

    fn recode(&self, method: &Encoded) -> Result<Encoded, PayloadError> {
        Encoded::new(&method.get::<C::Method>()?)
    }

    fn save_state(&self, state: &KindState, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.save(state.typed().map_err(PayloadError::new)?, output)
    }

    fn restore_state(&self, mut bytes: &[u8]) -> Result<KindState, PayloadError> {
        self.restore(&mut bytes).map(KindState::new)
    }

    fn has_type_of(&self, state: &KindState) -> bool {
        state.get::<C::State>().is_some()
    }

    fn migrate_state(&self, from_version: u32, state: &mut KindState) -> Result<(), Failure> {
        let state = (&mut *state.value as &mut dyn Any).downcast_mut().expect("a room has the state of its kind");
        panics::caught("migrate", || self.migrate(from_version, state))
    }

    fn schema(&self) -> Shape {
        self.runtime().shape()
    }
}
