//! A deserializer that forwards to another, and corrects at every depth what serde would misread.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

use crate::base::reserved_keys;

/// The corrections that one format needs. [`reserved_keys`] applies to all formats.
pub(crate) trait Format: Copy {
    /// Visits the content of an option.
    fn visit_some<'de, V: Visitor<'de>, D: Deserializer<'de>>(self, visitor: V, it: D) -> Result<V::Value, D::Error> {
        visitor.visit_some(Through { it, format: self })
    }

    /// Visits a newtype that the format produced for `deserialize_any`.
    fn visit_unexpected_newtype<'de, V: Visitor<'de>, D: Deserializer<'de>>(
        self,
        visitor: V,
        it: D,
    ) -> Result<V::Value, D::Error> {
        visitor.visit_newtype_struct(Through { it, format: self })
    }
}

/// JSON needs no corrections of its own.
impl Format for () {}

/// Wraps a serde deserializer, accessor or seed, and everything that it hands out.
pub(crate) struct Through<F, T> {
    pub(crate) it: T,
    pub(crate) format: F,
}

macro_rules! read_by {
    ($($method:ident($($name:ident: $type:ty),*)),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.it.$method($($name,)* Visiting { visitor, format: self.format, is_any: false })
        })*
    };
}

impl<'de, F: Format, D: Deserializer<'de>> Deserializer<'de> for Through<F, D> {
    type Error = D::Error;

    read_by! {
        deserialize_bool(), deserialize_i8(), deserialize_i16(), deserialize_i32(), deserialize_i64(), deserialize_i128(),
        deserialize_u8(), deserialize_u16(), deserialize_u32(), deserialize_u64(), deserialize_u128(), deserialize_f32(),
        deserialize_f64(), deserialize_char(), deserialize_str(), deserialize_string(), deserialize_bytes(),
        deserialize_byte_buf(), deserialize_option(), deserialize_unit(), deserialize_unit_struct(name: &'static str),
        deserialize_newtype_struct(name: &'static str), deserialize_seq(), deserialize_tuple(length: usize),
        deserialize_tuple_struct(name: &'static str, length: usize), deserialize_map(),
        deserialize_struct(name: &'static str, fields: &'static [&'static str]),
        deserialize_enum(name: &'static str, variants: &'static [&'static str]), deserialize_identifier(),
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.it.deserialize_any(Visiting { visitor, format: self.format, is_any: true })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.it.deserialize_ignored_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.it.is_human_readable()
    }
}

struct Visiting<F, V> {
    visitor: V,
    format: F,
    /// Whether the type called `deserialize_any`.
    is_any: bool,
}

macro_rules! visit_scalars {
    ($($method:ident $type:ty),* $(,)?) => {
        $(fn $method<E: de::Error>(self, value: $type) -> Result<V::Value, E> {
            self.visitor.$method(value)
        })*
    };
}

impl<'de, F: Format, V: Visitor<'de>> Visitor<'de> for Visiting<F, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visitor.expecting(f)
    }

    visit_scalars! {
        visit_bool bool, visit_i8 i8, visit_i16 i16, visit_i32 i32, visit_i64 i64, visit_i128 i128, visit_u8 u8, visit_u16 u16,
        visit_u32 u32, visit_u64 u64, visit_u128 u128, visit_f32 f32, visit_f64 f64, visit_char char, visit_str &str,
        visit_borrowed_str &'de str, visit_bytes &[u8], visit_borrowed_bytes &'de [u8],
        visit_byte_buf Vec<u8>,
    }

    fn visit_string<E: de::Error>(self, text: String) -> Result<V::Value, E> {
        if self.is_any {
            reserved_keys::check_buffered::<V, E>(&text)?;
        }
        self.visitor.visit_string(text)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        self.visitor.visit_none()
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.visitor.visit_unit()
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.format.visit_some(self.visitor, deserializer)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        if self.is_any {
            return self.format.visit_unexpected_newtype(self.visitor, deserializer);
        }
        self.visitor.visit_newtype_struct(Through { it: deserializer, format: self.format })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_seq(Through { it: seq, format: self.format })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        reserved_keys::visit_map(self.visitor, Through { it: map, format: self.format })
    }

    fn visit_enum<A: EnumAccess<'de>>(self, of: A) -> Result<V::Value, A::Error> {
        self.visitor.visit_enum(Through { it: of, format: self.format })
    }
}

impl<'de, F: Format, T: DeserializeSeed<'de>> DeserializeSeed<'de> for Through<F, T> {
    type Value = T::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T::Value, D::Error> {
        self.it.deserialize(Through { it: deserializer, format: self.format })
    }
}

impl<'de, F: Format, A: SeqAccess<'de>> SeqAccess<'de> for Through<F, A> {
    type Error = A::Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, A::Error> {
        self.it.next_element_seed(Through { it: seed, format: self.format })
    }

    fn size_hint(&self) -> Option<usize> {
        self.it.size_hint()
    }
}

impl<'de, F: Format, A: MapAccess<'de>> MapAccess<'de> for Through<F, A> {
    type Error = A::Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, A::Error> {
        self.it.next_key_seed(Through { it: seed, format: self.format })
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, A::Error> {
        self.it.next_value_seed(Through { it: seed, format: self.format })
    }

    fn size_hint(&self) -> Option<usize> {
        self.it.size_hint()
    }
}

impl<'de, F: Format, A: EnumAccess<'de>> EnumAccess<'de> for Through<F, A> {
    type Error = A::Error;
    type Variant = Through<F, A::Variant>;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self::Variant), A::Error> {
        let (value, variant) = self.it.variant_seed(Through { it: seed, format: self.format })?;
        Ok((value, Through { it: variant, format: self.format }))
    }
}

impl<'de, F: Format, A: VariantAccess<'de>> VariantAccess<'de> for Through<F, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.it.unit_variant()
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, A::Error> {
        self.it.newtype_variant_seed(Through { it: seed, format: self.format })
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.it.tuple_variant(length, Visiting { visitor, format: self.format, is_any: false })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        self.it.struct_variant(fields, Visiting { visitor, format: self.format, is_any: false })
    }
}
