//! Conversion of user values to and from bytes, and to JSON and digests.
//!
//! Every serde type gets these conversions automatically. A container whose values live in another language's heap
//! implements [`Payload`] itself.

use std::cell::Cell;
use std::io::{ErrorKind, Read, Write};

use rmp_serde::decode::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::ser::Formatter;

use crate::base::context::Random;
use crate::base::digest::Digest;
pub use crate::base::payload_error::PayloadError;
use crate::reflect::call::{self, CallError};
use crate::reflect::sample;
use crate::reflect::shape::Shape;
use crate::reflect::shape_probe;
use crate::reflect::variant::variant_of;
use crate::value::depth::Extent;
use crate::value::hashing::{HashingReader, HashingWriter};
use crate::value::message_pack::{STATE_NESTING_MAX, check_nesting, measure};
use crate::value::nested_option::{self, WithNestedOptions};
use crate::value::stack::{self, deep};

/// The depth limit for `rmp_serde`. Its limit does not count enums, so it is set just above our own check, which
/// rejects first. An empty array may be one level deeper.
const DEPTH_MAX: usize = STATE_NESTING_MAX + 2;

/// The name of a method. The leader names every call, so a name is usually made without an allocation.
#[doc(hidden)]
pub type CallName = smol_str::SmolStr;

/// Decodes a value from an external source, catching panics in the user's `Deserialize`.
///
/// # Errors
/// Fails if the bytes are not a valid `T`, or decoding panics.
pub fn decode_foreign<T: Payload>(bytes: &[u8]) -> Result<T, PayloadError> {
    crate::base::panics::caught("reading it", || T::decode(bytes)).map_err(PayloadError::new).flatten()
}

/// Encodes a value supplied by a caller, catching panics in the user's `Serialize`.
///
/// # Errors
/// Fails if the value cannot be serialized, or encoding panics.
pub fn encode_foreign<T: Payload>(value: &T, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
    crate::base::panics::caught("writing it", || value.encode(bytes)).map_err(PayloadError::new).flatten()
}

/// Computes a value's digest, catching panics in the user's `Serialize`.
///
/// # Errors
/// Fails if the value cannot be serialized, or encoding panics.
pub fn digest_foreign<T: Payload>(value: &T) -> Result<Digest, PayloadError> {
    crate::base::panics::caught("writing it", || value.digest()).map_err(PayloadError::new).flatten()
}

/// A value that can be stored in the log and in snapshots, and converted to JSON.
///
/// Implemented for every type that serde can serialize and deserialize. The encoding is MessagePack with named fields,
/// so fields and variants can be added later.
pub trait Payload: Sized + Send + Sync + 'static {
    /// Appends the encoded value to `bytes`.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized.
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError>;

    /// Writes the same bytes as [`encode`](Self::encode) and returns the value's [`digest`](Self::digest). Where
    /// possible, implementations stream the value and compute both in one pass.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized or writing to `output` fails.
    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes)?;
        output.write_all(&bytes).map_err(PayloadError::new)?;
        drop(bytes);
        self.digest()
    }

    /// Decodes the output of [`encode`](Self::encode). The bytes may come from the network, so implementations must not
    /// panic or allocate without bound.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid value of this type.
    fn decode(bytes: &[u8]) -> Result<Self, PayloadError>;

    /// Reads a value that makes up all of `input`, streaming where possible.
    ///
    /// # Errors
    /// As [`decode`](Self::decode), or when `input` cannot be read.
    fn read(input: &mut dyn Read) -> Result<Self, PayloadError> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(PayloadError::new)?;
        Self::decode(&bytes)
    }

    /// Converts the value to JSON.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the value, such as a map whose keys are not strings.
    fn to_json(&self) -> Result<Value, PayloadError>;

    /// Appends the text of [`to_json`](Self::to_json), without building the value if possible.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the value. `text` may then end with partial output.
    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        serde_json::to_writer(text, &self.to_json()?).map_err(PayloadError::new)
    }

    /// A digest of the value's canonical bytes, equal on all nodes that hold an equal value.
    ///
    /// # Errors
    /// Fails if the value cannot be serialized.
    fn digest(&self) -> Result<Digest, PayloadError>;

    /// The names of an enum's variants, as serde writes them; empty for other types.
    #[must_use]
    fn variants() -> Vec<String> {
        Vec::new()
    }

    /// Returns the type's schema, which is used to detect programs with different types. It is unknown for types that
    /// do not use serde.
    #[must_use]
    fn shape() -> Shape {
        Shape::default()
    }

    /// Returns the state that another room's method or view reads. A wrapper returns the value inside it.
    #[doc(hidden)]
    fn readable(&self) -> &dyn std::any::Any {
        self
    }

    /// Returns the nesting depth, capped at `levels_max + 1`, and the number of values. Returns `None` if they cannot
    /// be measured.
    #[doc(hidden)]
    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        let _ = levels_max;
        None
    }

    /// Returns whether successive values share their unchanged parts, so that [`patch_from`](Self::patch_from) costs
    /// only as much as the change.
    #[doc(hidden)]
    #[must_use]
    fn shares_parts() -> bool {
        false
    }

    /// Returns the JSON patch from an earlier value to this one, or `None` if the whole value should be sent.
    #[doc(hidden)]
    fn patch_from(&self, earlier: &Self) -> Option<Vec<u8>> {
        let _ = earlier;
        None
    }

    /// Returns the JSON text of the value at a path of keys, or `Some(None)` if there is none. Returns `None` if this
    /// type cannot find it without writing all its JSON.
    #[doc(hidden)]
    fn json_at(&self, path: &[String]) -> Option<Option<Vec<u8>>> {
        let _ = path;
        None
    }

    /// Like [`write_json`](Self::write_json), but a state of an earlier version keeps its own shape.
    ///
    /// # Errors
    /// As `write_json`.
    #[doc(hidden)]
    fn write_unconverted_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write_json(text)
    }

    /// Returns a value that has the given JSON, and belongs to the same room as this one.
    ///
    /// # Errors
    /// Fails if the JSON is not a value of this type.
    #[doc(hidden)]
    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        let _ = json;
        Err(PayloadError::new("a value of this type cannot be built from JSON"))
    }

    /// If this action has patches of [mutations](crate::mutation), returns their length, and otherwise `None`. As in
    /// their limit, the unit is that of JavaScript. A patch that is far below that limit may be measured in bytes.
    #[doc(hidden)]
    fn patch_length(&self) -> Option<usize> {
        None
    }

    /// If this is the action of a call of a mutation, returns the JSON of its result, or an empty text if it has returned
    /// nothing. Otherwise returns `None`.
    #[doc(hidden)]
    fn mutation_result(&self) -> Option<&str> {
        None
    }

    /// If this is the call of a timer that a mutation has set, returns the call that postpones the timer because of `failure`.
    #[doc(hidden)]
    fn postponement(&self, failure: &str) -> Option<Self> {
        let _ = failure;
        None
    }

    /// If this is the call of a timer that a mutation has set, returns the number of timers behind it, and a call that runs the
    /// earliest one if that is due.
    #[doc(hidden)]
    fn following_timers(&self) -> Option<(usize, Self)> {
        None
    }

    /// Returns whether this action changes the timers or the effects of mutations.
    #[doc(hidden)]
    fn changes_schedule(&self) -> bool {
        false
    }

    /// If this action has patches, returns a copy without them. A request id remembers that copy, which is never applied.
    #[doc(hidden)]
    fn without_patches(&self) -> Option<Self> {
        None
    }

    /// Returns the name of a method without serializing its arguments. The result need not be a known name.
    #[doc(hidden)]
    fn call_name(&self) -> Option<CallName> {
        None
    }

    /// Returns the name and arguments from which [`from_call`](Self::from_call) builds this value. The name is empty if
    /// the type is not an enum.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the value.
    #[doc(hidden)]
    fn to_call(&self) -> Result<(String, Vec<Value>), PayloadError> {
        let is_variant = |name: &String| Self::variants().contains(name);
        let (name, value) = match self.to_json()? {
            Value::String(name) if is_variant(&name) => return Ok((name, Vec::new())),
            Value::Object(one) if one.len() == 1 && one.keys().all(is_variant) => {
                one.into_iter().next().expect("it has one entry")
            }
            other => return Ok((String::new(), vec![other])),
        };
        Ok(match value {
            // An array holds the fields of a tuple variant, unless it is the only argument.
            Value::Array(items) if Self::from_call(&name, vec![items.clone().into()]).is_err() => (name, items),
            value => (name, vec![value]),
        })
    }

    /// Builds a value from a name and positional arguments, the form in which the CLI and HTTP receive calls.
    ///
    /// # Errors
    /// The error says which name or argument is wrong, and what is allowed.
    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError>;

    /// Generates a random value for simulations. The same random stream produces the same value. Values mostly use
    /// small numbers and a few words, so that they collide on the same keys, with occasional edge cases.
    ///
    /// The default implementation fails. For serde types, values are generated through `Deserialize`. That fails for
    /// types that accept only a small part of their inputs, such as a string that must be a date.
    ///
    /// # Errors
    /// Fails if no value can be generated.
    fn sample(random: &mut Random) -> Result<Self, PayloadError> {
        let _ = random;
        Err(PayloadError::new("cannot generate a value of this type; implement `sample` for the container"))
    }
}

/// A JSON formatter that widens `f32` to `f64`, so that it prints the same digits as a [`Value`] does.
struct AsValue;

impl Formatter for AsValue {
    fn write_f32<W: Write + ?Sized>(&mut self, writer: &mut W, value: f32) -> std::io::Result<()> {
        self.write_f64(writer, value.into())
    }
}

/// Reads a value from a stream.
fn read<T: DeserializeOwned>(input: &mut dyn Read) -> Result<T, PayloadError> {
    let last = Cell::new(0);
    let mut reader = HashingReader::new(input, &last);
    let mut deserializer = rmp_serde::Deserializer::new(&mut reader);
    deserializer.set_max_depth(DEPTH_MAX);
    let value = nested_option::read(&mut deserializer, &last);
    reader.end(value)
}

impl<T> Payload for T
where
    T: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        let from = bytes.len();
        let mut serializer = rmp_serde::Serializer::new(&mut *bytes).with_struct_map();
        WithNestedOptions::new(self).serialize(&mut serializer).map_err(PayloadError::new)?;
        check_nesting(&bytes[from..])
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        stack::through(self, || {
            let mut writer = HashingWriter::new(output);
            let written =
                WithNestedOptions::new(self).serialize(&mut rmp_serde::Serializer::new(&mut writer).with_struct_map());
            writer.end(written)
        })?
    }

    fn read(input: &mut dyn Read) -> Result<Self, PayloadError> {
        deep(|| read(input))
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        check_nesting(bytes)?;
        if crate::base::reserved_keys::may_be_in(bytes) {
            return Self::read(&mut &*bytes);
        }
        // Decoding in place is twice as fast as streaming.
        let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
        deserializer.set_max_depth(DEPTH_MAX);
        let value = match T::deserialize(&mut deserializer) {
            Ok(value) => value,
            // The reader that handles nested options is slower and rarely needed.
            Err(_) if nested_option::may_be_in(bytes) => return read(&mut &*bytes),
            Err(error) => return Err(PayloadError::new(error)),
        };
        // This deserializer does not expose its position, so detect trailing bytes by reading one more value. `()`
        // never descends into a list or map, whose truncation would cause the same error as the end of input.
        match <()>::deserialize(&mut deserializer) {
            Err(Error::InvalidMarkerRead(end)) if end.kind() == ErrorKind::UnexpectedEof => Ok(value),
            _ => {
                let left = bytes.len() - measure(bytes)?.unwrap_or_default();
                Err(PayloadError(format!("{left} bytes are left over after the value")))
            }
        }
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        stack::through(self, || serde_json::to_value(self))?.map_err(PayloadError::new)
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        let write = || self.serialize(&mut serde_json::Serializer::with_formatter(text, AsValue));
        stack::through(self, write)?.map_err(PayloadError::new)
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        self.write(&mut std::io::sink())
    }

    fn variants() -> Vec<String> {
        call::variants::<T>()
    }

    fn call_name(&self) -> Option<CallName> {
        variant_of(self).map(CallName::new_static)
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        let Extent { levels, values } = stack::extent(self, levels_max);
        Some((levels, values))
    }

    fn shape() -> Shape {
        shape_probe::shape::<T>()
    }

    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        call::from_call(name, arguments)
    }

    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        crate::base::plain_json::from_value(json).map_err(PayloadError::new)
    }

    fn sample(random: &mut Random) -> Result<Self, PayloadError> {
        sample::sample(random)
    }
}
