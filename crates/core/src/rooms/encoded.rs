//! The methods and actions of an application with kinds of room, whose types differ between the kinds.

use std::fmt;
use std::io::Write as _;
use std::sync::Arc;

use serde_json::Value;

use crate::base::digest::Digest;
use crate::base::payload_error::PayloadError;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::value::hashing::HashingWriter;
use crate::value::message_pack::{check_nesting, measure};
use crate::value::payload::{CallName, Payload, decode_foreign, encode_foreign};
use crate::value::stack::deep;

/// A method or an action of any kind of room, in the encoding of the log. See [`Kinds`](crate::Kinds).
#[derive(Clone, PartialEq, Eq)]
pub struct Encoded(Arc<[u8]>);

impl Encoded {
    /// Encodes a method or an action of one kind.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized.
    pub fn new(value: &impl Payload) -> Result<Encoded, PayloadError> {
        let mut bytes = Vec::new();
        encode_foreign(value, &mut bytes)?;
        Encoded::decode(&bytes)
    }

    /// Decodes the method or action.
    ///
    /// # Errors
    /// Fails if it is not a `T`.
    pub fn get<T: Payload>(&self) -> Result<T, PayloadError> {
        decode_foreign(&self.0)
    }

    /// Returns a value that serde's derived types do not decode.
    pub(super) fn invalid() -> Encoded {
        Encoded::new(&"(a method that cannot be serialized)".to_owned()).expect("a string can be serialized")
    }
}

/// Converts MessagePack to JSON as serde would, which writes bytes as numbers, and keys as strings.
fn json_of(value: rmpv::Value) -> Value {
    let key = |key| match json_of(key) {
        Value::String(text) => text,
        other => other.to_string(),
    };
    match value {
        rmpv::Value::Nil => Value::Null,
        rmpv::Value::Boolean(flag) => flag.into(),
        rmpv::Value::Integer(number) => number.as_u64().map_or_else(|| number.as_i64().into(), Value::from),
        rmpv::Value::F32(number) => number.into(),
        rmpv::Value::F64(number) => number.into(),
        rmpv::Value::String(text) => String::from_utf8_lossy(text.as_bytes()).into(),
        rmpv::Value::Binary(bytes) | rmpv::Value::Ext(_, bytes) => bytes.into(),
        rmpv::Value::Array(items) => items.into_iter().map(json_of).collect(),
        rmpv::Value::Map(entries) => entries.into_iter().map(|(name, value)| (key(name), json_of(value))).collect(),
    }
}

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.to_json().unwrap_or_default())
    }
}

impl Payload for Encoded {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        bytes.extend_from_slice(&self.0);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Encoded, PayloadError> {
        check_nesting(bytes)?;
        match measure(bytes)? {
            Some(length) if length == bytes.len() => Ok(Encoded(bytes.into())),
            _ => Err(PayloadError::new("the bytes are not one MessagePack value")),
        }
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        deep(|| rmpv::decode::read_value(&mut &*self.0).map(json_of)).map_err(PayloadError::new)
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        let mut sink = std::io::sink();
        let mut writer = HashingWriter::new(&mut sink);
        let written = writer.write_all(&self.0);
        writer.end(written)
    }

    /// Any value is possible, so the leader checks the depth.
    fn shape() -> Shape {
        Value::shape()
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        // Each level takes a byte, which bounds a short value without decoding it.
        match self.0.len() {
            length @ ..=32 => Some((length.min(levels_max.saturating_add(1)), length)),
            _ => self.to_json().ok()?.extent(levels_max),
        }
    }

    fn with_json(&self, json: Value) -> Result<Encoded, PayloadError> {
        Encoded::new(&json)
    }

    fn call_name(&self) -> Option<CallName> {
        // A variant is its name, or a map with that one key.
        let name = rmpv::decode::read_value_ref(&mut self.0.strip_prefix(&[0x81]).unwrap_or(&self.0)).ok()?;
        if let rmpv::ValueRef::String(name) = name { name.as_str().map(CallName::new) } else { None }
    }

    fn to_call(&self) -> Result<(String, Vec<Value>), PayloadError> {
        Ok(match self.to_json()? {
            Value::String(name) => (name, Vec::new()),
            Value::Object(one) if one.len() == 1 => match one.into_iter().next().expect("it has one entry") {
                (name, Value::Array(items)) => (name, items),
                (name, value) => (name, vec![value]),
            },
            other => (String::new(), vec![other]),
        })
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Encoded, CallError> {
        Err(CallError::Arguments {
            name: name.into(),
            message: "only the container knows the methods of its kinds".into(),
        })
    }
}
