//! Finds the variant of an enum's value through serde, without visiting its fields.

use serde::ser::{self, Impossible, Serialize, Serializer};

use crate::reflect::call::Name;

/// Returns the name that serde writes for the variant of `value`, or `None` if that is not an externally tagged enum.
pub(crate) fn variant_of<T: Serialize>(value: &T) -> Option<Name> {
    value.serialize(VariantProbe).err()?.0
}

/// A serializer that ends at the first item.
struct VariantProbe;

/// The result of the probe. Only an error can end the serialization of a variant before its fields.
#[derive(Debug, thiserror::Error)]
#[error("a probe writes no value")]
struct Probed(Option<Name>);

impl ser::Error for Probed {
    fn custom<T: std::fmt::Display>(_: T) -> Probed {
        Probed(None)
    }
}

type NoFields = Impossible<(), Probed>;

/// Implements the methods for values that have no variant.
macro_rules! no_variant {
    ($($method:ident($($type:ty),*) -> $result:ty;)*) => {
        $(fn $method(self, $(_: $type),*) -> Result<$result, Probed> {
            Err(Probed(None))
        })*
    };
}

impl Serializer for VariantProbe {
    type Ok = ();
    type Error = Probed;
    type SerializeSeq = NoFields;
    type SerializeTuple = NoFields;
    type SerializeTupleStruct = NoFields;
    type SerializeTupleVariant = NoFields;
    type SerializeMap = NoFields;
    type SerializeStruct = NoFields;
    type SerializeStructVariant = NoFields;

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<(), Probed> {
        Err(Probed(Some(variant)))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: &T,
    ) -> Result<(), Probed> {
        Err(Probed(Some(variant)))
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<NoFields, Probed> {
        Err(Probed(Some(variant)))
    }

    fn serialize_struct_variant(self, _: Name, _: u32, variant: Name, _: usize) -> Result<NoFields, Probed> {
        Err(Probed(Some(variant)))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<(), Probed> {
        value.serialize(self)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Probed> {
        value.serialize(self)
    }

    no_variant! {
        serialize_bool(bool) -> ();
        serialize_i8(i8) -> ();
        serialize_i16(i16) -> ();
        serialize_i32(i32) -> ();
        serialize_i64(i64) -> ();
        serialize_u8(u8) -> ();
        serialize_u16(u16) -> ();
        serialize_u32(u32) -> ();
        serialize_u64(u64) -> ();
        serialize_f32(f32) -> ();
        serialize_f64(f64) -> ();
        serialize_char(char) -> ();
        serialize_str(&str) -> ();
        serialize_bytes(&[u8]) -> ();
        serialize_none() -> ();
        serialize_unit() -> ();
        serialize_unit_struct(Name) -> ();
        serialize_seq(Option<usize>) -> NoFields;
        serialize_tuple(usize) -> NoFields;
        serialize_tuple_struct(Name, usize) -> NoFields;
        serialize_map(Option<usize>) -> NoFields;
        serialize_struct(Name, usize) -> NoFields;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Serialize)]
    #[serde(rename_all = "snake_case")]
    enum Method {
        ClearAll,
        Append(String),
        Swap(u8, u8),
        Put { key: u8 },
    }

    #[test]
    fn each_form_of_variant_has_its_name() {
        let methods = [Method::ClearAll, Method::Append("a".into()), Method::Swap(1, 2), Method::Put { key: 1 }];
        assert_eq!(methods.each_ref().map(variant_of), ["clear_all", "append", "swap", "put"].map(Some));
    }

    #[test]
    fn an_argument_is_never_taken_for_a_name() {
        assert_eq!(variant_of(&"secret"), None);
        assert_eq!(variant_of(&vec![Method::ClearAll]), None);
    }
}
