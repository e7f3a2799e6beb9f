//! Measures a value's nesting depth and value count with a serde serializer that writes nothing.

use std::fmt::{Display, Error};

use serde::{Serialize, Serializer, ser};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The nesting depth when encoded as MessagePack.
    pub(crate) levels: usize,
    /// The number of values, including the outermost one.
    pub(crate) values: usize,
}

impl Extent {
    /// Measures a value. If it nests deeper than `levels_max`, the result has `levels_max + 1` levels and an incomplete
    /// count.
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T, levels_max: usize) -> Extent {
        let mut extent = Extent::default();
        // Other errors are reported when the value is actually serialized.
        let _ = value.serialize(DepthSerializer { extent: &mut extent, levels: 0, levels_max });
        extent
    }
}

/// The serializer for one value, and for the elements of a compound value.
struct DepthSerializer<'a> {
    extent: &'a mut Extent,
    /// The number of enclosing levels.
    levels: usize,
    levels_max: usize,
}

impl DepthSerializer<'_> {
    #[inline]
    fn part<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let levels = self.levels + 1;
        self.extent.levels = self.extent.levels.max(levels);
        if levels > self.levels_max {
            return Err(Error);
        }
        value.serialize(DepthSerializer { extent: &mut *self.extent, levels, levels_max: self.levels_max })
    }

    /// Enters a variant, which is encoded as a map from its name to its contents.
    fn variant(mut self) -> Result<Self, Error> {
        self.part(&())?;
        self.levels += 1;
        Ok(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty),*)),* $(,)?) => {
        $(#[inline]
        fn $method(self, $(_: $type),*) -> Result<(), Error> {
            self.extent.values += 1;
            Ok(())
        })*
    };
}

macro_rules! with_parts {
    ($($method:ident($($type:ty),*)),* $(,)?) => {
        $(#[inline]
        fn $method(self, $(_: $type),*) -> Result<Self, Error> {
            self.extent.values += 1;
            Ok(self)
        })*
    };
}

impl Serializer for DepthSerializer<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(bool), serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_i128(i128), serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_u128(u128), serialize_f32(f32), serialize_f64(f64), serialize_char(char), serialize_str(&str),
        serialize_bytes(&[u8]), serialize_none(), serialize_unit(), serialize_unit_struct(&'static str),
        serialize_unit_variant(&'static str, u32, &'static str),
    }

    with_parts! {
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_tuple_struct(&'static str, usize),
        serialize_map(Option<usize>), serialize_struct(&'static str, usize),
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        mut self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.part(value)
    }

    fn serialize_tuple_variant(self, _: &'static str, _: u32, _: &'static str, _: usize) -> Result<Self, Error> {
        self.variant()
    }

    fn serialize_struct_variant(self, _: &'static str, _: u32, _: &'static str, _: usize) -> Result<Self, Error> {
        self.variant()
    }

    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Result<(), Error> {
        self.serialize_str("")
    }

    /// Returns `false`, as the MessagePack serializer for the log does, so that types choose the same representation.
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! parts {
    ($($trait:ident $($method:ident($($type:ty)?))+),* $(,)?) => {
        $(impl ser::$trait for DepthSerializer<'_> {
            type Ok = ();
            type Error = Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $type,)? value: &T) -> Result<(), Error> {
                self.part(value)
            })+

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

parts! {
    SerializeSeq serialize_element(), SerializeTuple serialize_element(), SerializeTupleStruct serialize_field(),
    SerializeTupleVariant serialize_field(), SerializeStruct serialize_field(&'static str),
    SerializeStructVariant serialize_field(&'static str), SerializeMap serialize_key() serialize_value(),
}
