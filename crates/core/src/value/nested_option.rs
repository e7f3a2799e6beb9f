//! Preserves `Some(None)`, `Some(())` and `Some(Value::Null)`, which serde's MessagePack encoding does not distinguish
//! from `None`.
//!
//! A nil inside an option is written as a MessagePack extension instead. It contains a magic string, which
//! distinguishes it from an application's extensions, and the number of enclosing options. All other bytes are the same
//! as `rmp_serde` writes, and plain nil is read as usual. Both directions use an adapter that intercepts options and
//! forwards everything else.

use std::cell::Cell;
use std::fmt;

use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::de::value::{BytesDeserializer, SeqAccessDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, IntoDeserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer, ser};

use crate::base::adapter::{Format, Through};
use crate::base::reserved_keys;
use crate::reflect::call::Name;

/// The extension type, ASCII "N". Non-negative types are reserved for applications.
const ABSENT: i8 = 0x4e;

/// The magic prefix of the extension's data, needed because an application may use the same extension type.
const NOTHING: [u8; 7] = *b"nothing";

/// The MessagePack marker of an eight-byte extension.
const FIX_EXT_8: u8 = 0xd7;

/// The maximum number of directly nested options.
const AROUND_MAX: u8 = u8::MAX;

/// Returns whether the bytes may contain an encoded `Some(None)` or similar, which needs this module's deserializer.
pub(crate) fn may_be_in(bytes: &[u8]) -> bool {
    bytes.windows(NOTHING.len()).any(|bytes| bytes == NOTHING)
}

/// A wrapper that serializes a value so that `Some(None)` stays distinct from `None`.
pub(crate) struct WithNestedOptions<'a, T: ?Sized> {
    value: &'a T,
    /// The number of directly enclosing options.
    around: u8,
    /// Whether the value is a key of a map.
    is_key: bool,
}

impl<'a, T: ?Sized> WithNestedOptions<'a, T> {
    pub(crate) fn new(value: &'a T) -> Self {
        WithNestedOptions { value, around: 0, is_key: false }
    }
}

impl<T: Serialize + ?Sized> Serialize for WithNestedOptions<'_, T> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(NestedOptionSerializer { serializer, around: self.around, is_key: self.is_key })
    }
}

/// The bytes of an extension.
#[derive(Clone, Debug, PartialEq)]
struct Bytes<T>(T);

impl<T: AsRef<[u8]>> Serialize for Bytes<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_ref())
    }
}

impl<'de> Deserialize<'de> for Bytes<Vec<u8>> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ReadBytes;
        impl Visitor<'_> for ReadBytes {
            type Value = Bytes<Vec<u8>>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Self::Value, E> {
                Ok(Bytes(bytes.to_vec()))
            }
        }
        deserializer.deserialize_bytes(ReadBytes)
    }
}

/// Wraps a serializer, so that it keeps nested options distinct.
struct NestedOptionSerializer<S> {
    serializer: S,
    around: u8,
    is_key: bool,
}

impl<S: Serializer> NestedOptionSerializer<S> {
    #[inline]
    fn nothing(self, write: impl FnOnce(S) -> Result<S::Ok, S::Error>) -> Result<S::Ok, S::Error> {
        if self.around == 0 {
            return write(self.serializer);
        }
        let [a, b, c, d, e, f, g] = NOTHING;
        let extension = (ABSENT, Bytes([a, b, c, d, e, f, g, self.around]));
        self.serializer.serialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, &extension)
    }
}

/// Wraps a serializer of sequences, maps or structs, so that nested options in their elements are preserved too.
struct CompoundSerializer<S>(S);

macro_rules! write_scalars {
    ($($method:ident $type:ty),* $(,)?) => {
        $(#[inline]
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.serializer.$method(value)
        })*
    };
}

macro_rules! write_by_parts {
    ($($method:ident($($name:ident: $type:ty),*) $parts:ident),* $(,)?) => {
        $(#[inline]
        fn $method(self, $($name: $type),*) -> Result<Self::$parts, S::Error> {
            self.serializer.$method($($name),*).map(CompoundSerializer)
        })*
    };
}

impl<S: Serializer> Serializer for NestedOptionSerializer<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = CompoundSerializer<S::SerializeSeq>;
    type SerializeTuple = CompoundSerializer<S::SerializeTuple>;
    type SerializeTupleStruct = CompoundSerializer<S::SerializeTupleStruct>;
    type SerializeTupleVariant = CompoundSerializer<S::SerializeTupleVariant>;
    type SerializeMap = CompoundSerializer<S::SerializeMap>;
    type SerializeStruct = CompoundSerializer<S::SerializeStruct>;
    type SerializeStructVariant = CompoundSerializer<S::SerializeStructVariant>;

    write_scalars! {
        serialize_bool bool, serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128,
        serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64, serialize_u128 u128, serialize_f32 f32,
        serialize_f64 f64, serialize_char char, serialize_bytes &[u8], serialize_unit_struct &'static str,
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<S::Ok, S::Error> {
        if self.is_key && reserved_keys::marks_numbers(text) {
            return self.serializer.serialize_bytes(text.as_bytes());
        }
        self.serializer.serialize_str(text)
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.nothing(S::serialize_none)
    }

    #[inline]
    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.nothing(S::serialize_unit)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        if self.around == AROUND_MAX {
            return Err(ser::Error::custom(format!("there are more than {AROUND_MAX} options around each other")));
        }
        self.serializer.serialize_some(&WithNestedOptions { value, around: self.around + 1, is_key: false })
    }

    #[inline]
    fn serialize_unit_variant(self, name: Name, nth: u32, variant: Name) -> Result<S::Ok, S::Error> {
        self.serializer.serialize_unit_variant(name, nth, variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Result<S::Ok, S::Error> {
        // A newtype is encoded as its contents, so the option count carries over.
        self.serializer
            .serialize_newtype_struct(name, &WithNestedOptions { value, around: self.around, is_key: self.is_key })
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        nth: u32,
        variant: Name,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.serializer.serialize_newtype_variant(name, nth, variant, &WithNestedOptions::new(value))
    }

    write_by_parts! {
        serialize_seq(length: Option<usize>) SerializeSeq,
        serialize_tuple(length: usize) SerializeTuple,
        serialize_tuple_struct(name: Name, length: usize) SerializeTupleStruct,
        serialize_tuple_variant(name: Name, nth: u32, variant: Name, length: usize) SerializeTupleVariant,
        serialize_map(length: Option<usize>) SerializeMap,
        serialize_struct(name: Name, length: usize) SerializeStruct,
        serialize_struct_variant(name: Name, nth: u32, variant: Name, length: usize) SerializeStructVariant,
    }

    #[inline]
    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.serializer.collect_str(value)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.serializer.is_human_readable()
    }
}

macro_rules! write_parts {
    ($($of:ident $($method:ident($($name:ident)?))+),* $(,)?) => {
        $(impl<S: ser::$of> ser::$of for CompoundSerializer<S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), S::Error> {
                self.0.$method($($name,)? &WithNestedOptions::new(value))
            })+

            #[inline]
            fn end(self) -> Result<S::Ok, S::Error> {
                self.0.end()
            }
        })*
    };
}

write_parts! {
    SerializeSeq serialize_element(), SerializeTuple serialize_element(), SerializeTupleStruct serialize_field(),
    SerializeTupleVariant serialize_field(), SerializeStruct serialize_field(name),
    SerializeStructVariant serialize_field(name),
}

impl<S: ser::SerializeMap> ser::SerializeMap for CompoundSerializer<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), S::Error> {
        self.0.serialize_key(&WithNestedOptions { value, around: 0, is_key: true })
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), S::Error> {
        self.0.serialize_value(&WithNestedOptions::new(value))
    }

    #[inline]
    fn end(self) -> Result<S::Ok, S::Error> {
        self.0.end()
    }
}

/// Deserializes a value, restoring nested options such as `Some(None)`. The input reader must keep `last` set to the
/// last byte that `deserializer` read.
pub(crate) fn read<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
    last: &Cell<u8>,
) -> Result<T, D::Error> {
    T::deserialize(Through { it: deserializer, format: last })
}

/// MessagePack, with the last byte that was read.
impl Format for &Cell<u8> {
    fn visit_some<'de, V: Visitor<'de>, D: Deserializer<'de>>(self, visitor: V, it: D) -> Result<V::Value, D::Error> {
        if self.get() != FIX_EXT_8 {
            return visitor.visit_some(Through { it, format: self });
        }
        visitor.visit_some(it.deserialize_any(ReadExtension)?.inside()).map_err(de::Error::custom)
    }

    /// An extension arrives as a newtype.
    fn visit_unexpected_newtype<'de, V: Visitor<'de>, D: Deserializer<'de>>(
        self,
        visitor: V,
        it: D,
    ) -> Result<V::Value, D::Error> {
        it.deserialize_any(ReadExtension)?.deserialize_any(visitor).map_err(de::Error::custom)
    }
}

/// A decoded MessagePack extension value.
enum Extension {
    /// A nil inside `around` options.
    Absent { around: u8 },
    /// An application's own extension.
    Other(i8, Vec<u8>),
}

impl Extension {
    /// Removes one enclosing option.
    fn inside(self) -> Extension {
        match self {
            Extension::Absent { around } => Extension::Absent { around: around.saturating_sub(1) },
            other => other,
        }
    }
}

/// The error type for deserializing from an `Extension`.
type Error = de::value::Error;

impl<'de> Deserializer<'de> for Extension {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Extension::Absent { around: 0 } => visitor.visit_unit(),
            Extension::Absent { .. } => visitor.visit_some(self.inside()),
            Extension::Other(kind, bytes) => {
                let parts = OtherParts { kind: Some(kind), bytes: Some(bytes) };
                visitor.visit_newtype_struct(SeqAccessDeserializer::new(parts))
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Extension::Absent { around: 0 } => visitor.visit_none(),
            _ => visitor.visit_some(self.inside()),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: Name, visitor: V) -> Result<V::Value, Error> {
        if name == MSGPACK_EXT_STRUCT_NAME { self.deserialize_any(visitor) } else { visitor.visit_newtype_struct(self) }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Presents an extension's type and data as a sequence.
struct OtherParts {
    kind: Option<i8>,
    bytes: Option<Vec<u8>>,
}

impl<'de> SeqAccess<'de> for OtherParts {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if let Some(kind) = self.kind.take() {
            return seed.deserialize(kind.into_deserializer()).map(Some);
        }
        self.bytes.take().map(|bytes| seed.deserialize(BytesDeserializer::new(&bytes))).transpose()
    }
}

/// Reads an extension, from a deserializer positioned either before it or inside its newtype.
struct ReadExtension;

impl<'de> Visitor<'de> for ReadExtension {
    type Value = Extension;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an extension")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Extension, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Extension, A::Error> {
        let (kind, Bytes(bytes)): (i8, Bytes<Vec<u8>>) = Deserialize::deserialize(SeqAccessDeserializer::new(seq))?;
        Ok(match bytes.as_slice() {
            [nothing @ .., around] if kind == ABSENT && nothing == NOTHING => Extension::Absent { around: *around },
            _ => Extension::Other(kind, bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::Value;

    use super::*;
    use crate::value::payload::Payload;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Wrapped(Option<()>);

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        One(Option<Option<u8>>),
        Two(u8, Option<Value>),
        Three { it: Option<()> },
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        name: Option<Option<String>>,
        #[serde(flatten)]
        rest: BTreeMap<String, Option<Option<u8>>>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        One { it: Option<Option<u8>> },
    }

    fn by_name<T>(value: T) -> BTreeMap<String, T> {
        BTreeMap::from([("a".to_owned(), value)])
    }

    #[track_caller]
    fn survives<T: Payload + PartialEq + fmt::Debug>(value: T) {
        let mut bytes = Vec::new();
        value.encode(&mut bytes).expect("it is written");
        assert_eq!(T::decode(&bytes).as_ref(), Ok(&value), "{bytes:02x?}");
        let mut written = Vec::new();
        let digest = value.write(&mut written).expect("it is written");
        assert_eq!((&written, value.digest()), (&bytes, Ok(digest)));
        assert_eq!(T::read(&mut &*written), Ok(value));
    }

    #[test]
    fn null_like_values_inside_options_round_trip() {
        survives((Some(None::<u8>), Some(()), Some(Value::Null)));
        survives((None::<Option<u8>>, None::<()>, Some(Value::from(7))));
        survives([None, Some(None), Some(Some(None)), Some(Some(Some(4u8)))]);
        survives(vec![Some(Wrapped(None)), Some(Wrapped(Some(()))), None]);
        survives(vec![Kind::One(Some(None)), Kind::Two(1, Some(Value::Null)), Kind::Three { it: Some(()) }]);
        survives(by_name(Some(None::<String>)));
        survives(Flat { name: Some(None), rest: by_name(Some(None)) });
        survives(Flat { name: None, rest: by_name(Some(Some(3))) });
        survives(vec![Untagged::One { it: Some(None) }, Untagged::One { it: Some(Some(5)) }]);
        survives(Some(Some(vec![Some(None), Some(Some("x".repeat(100_000)))])));
    }

    /// Other values keep the plain encoding, including an application's own extensions.
    #[test]
    fn other_values_keep_their_encoding() {
        let value = (
            Some(vec![Some(1u8), None]),
            None::<Option<()>>,
            ((), Value::Null),
            Some("text"),
            BTreeMap::from([(1, Some(2.5))]),
        );
        let mut bytes = Vec::new();
        (value.0.clone(), value.1, value.2.clone(), "text".to_owned(), value.4.clone())
            .encode(&mut bytes)
            .expect("it is written");
        let plain = (value.0, value.1, value.2, value.3.unwrap_or_default(), value.4);
        assert_eq!(bytes, rmp_serde::to_vec_named(&plain).expect("it is written"));

        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(rename = "_ExtStruct")]
        struct Ext((i8, Bytes<Vec<u8>>));
        survives(vec![Some(Ext((5, Bytes(vec![1])))), None, Some(Ext((6, Bytes(vec![1, 2]))))]);
        // An application's extension with the same type as ours.
        survives(vec![Some(Ext((ABSENT, Bytes(vec![1])))), None, Some(Ext((ABSENT, Bytes(vec![1; 8]))))]);
    }
}
