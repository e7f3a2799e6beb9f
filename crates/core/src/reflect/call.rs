//! Builds a method value from a name and positional arguments, using only serde.

use serde::de::value::EnumAccessDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde_json::Value;

use crate::base::plain_json;
use crate::base::text::shortened;

/// The name of a type, field or variant, as serde provides it.
pub(crate) type Name = &'static str;

/// The names of all fields or all variants.
pub(crate) type Names = &'static [Name];

/// The number of characters of an unknown name that errors show.
const NAME_SHOWN_CHARS: usize = 80;

/// The number of characters of an unknown name that are compared with the known names. It bounds the work for a long name.
const NAME_COMPARED_CHARS: usize = 256;

/// A name and arguments that do not form a valid method.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no such method.
    #[error("there is no call named {name:?}; {}", hint(near, methods))]
    UnknownMethod {
        /// The requested name, truncated.
        name: String,
        /// The most similar method names, best match first.
        near: Vec<String>,
        /// All method names.
        methods: Vec<String>,
    },
    /// The method exists, but the arguments are invalid.
    #[error("{name}: {message}")]
    Arguments {
        /// The method's name.
        name: String,
        /// The problem with the arguments, and what was expected.
        message: String,
    },
}

impl CallError {
    /// Creates the error for a name that is not in `methods`.
    #[must_use]
    pub fn unknown_method(name: &str, methods: Vec<String>) -> CallError {
        let compared: String = name.to_lowercase().chars().take(NAME_COMPARED_CHARS).collect();
        let mut near: Vec<(usize, &String)> = methods
            .iter()
            .map(|method| (strsim::levenshtein(&compared, &method.to_lowercase()), method))
            .filter(|(edits, method)| *edits <= 1 + method.len().min(name.len()) / 3 || method.contains(name))
            .collect();
        near.sort();
        // The name is untrusted and is echoed back to the sender.
        let name = shortened(name, NAME_SHOWN_CHARS);
        let near = near.into_iter().take(3).map(|(_, method)| method.clone()).collect();
        CallError::UnknownMethod { name, near, methods }
    }
}

fn hint(near: &[String], methods: &[String]) -> String {
    match (near, methods) {
        (_, []) => "the container has none".into(),
        ([], methods) => format!("choose one of {}", methods.join(", ")),
        (near, _) => format!("did you mean {}?", near.join(" or ")),
    }
}

/// The variant names of an enum, as serde writes them.
pub(crate) fn variants<T: DeserializeOwned>() -> Vec<String> {
    variant_names::<T>().iter().map(|name| (*name).to_owned()).collect()
}

fn variant_names<T: DeserializeOwned>() -> Names {
    let mut names = None;
    // The probe records the variant names and always fails, so the result is irrelevant.
    let _ = T::deserialize(NamesProbe(&mut names));
    names.unwrap_or_default()
}

pub(crate) fn from_call<T: DeserializeOwned>(name: &str, arguments: Vec<Value>) -> Result<T, CallError> {
    if !variant_names::<T>().contains(&name) {
        return Err(CallError::unknown_method(name, variants::<T>()));
    }
    T::deserialize(EnumAccessDeserializer::new(CallDeserializer { name, arguments }))
        .map_err(|error| CallError::Arguments { name: name.into(), message: error.to_string() })
}

type Error = de::value::Error;

/// A deserializer that only records the names that a type asks for.
struct NamesProbe<'a>(&'a mut Option<Names>);

impl<'de> de::Deserializer<'de> for NamesProbe<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(de::Error::custom("a probe holds no value"))
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, variants: Names, _: V) -> Result<V::Value, Error> {
        *self.0 = Some(variants);
        Err(de::Error::custom("a probe holds no value"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// Presents the name and the JSON arguments of a call to serde as an enum variant.
struct CallDeserializer<'a> {
    name: &'a str,
    arguments: Vec<Value>,
}

impl<'de> EnumAccess<'de> for CallDeserializer<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        let name = self.name.to_owned();
        let variant: de::value::StringDeserializer<Error> = name.into_deserializer();
        Ok((seed.deserialize(variant)?, self))
    }
}

impl CallDeserializer<'_> {
    fn expect(&self, count: usize) -> Result<(), Error> {
        if self.arguments.len() == count {
            return Ok(());
        }
        let s = if count == 1 { "" } else { "s" };
        Err(de::Error::custom(format!("takes {count} argument{s}, but got {}", self.arguments.len())))
    }
}

impl<'de> VariantAccess<'de> for CallDeserializer<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.expect(0)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(mut self, seed: T) -> Result<T::Value, Error> {
        self.expect(1)?;
        let argument = self.arguments.pop().expect("one argument was counted");
        plain_json::with_seed(seed, argument).map_err(de::Error::custom)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.expect(len)?;
        visitor.visit_seq(Positional { arguments: self.arguments.into_iter(), nth: 0 })
    }

    fn struct_variant<V: Visitor<'de>>(mut self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        // A single object supplies the fields by name. Otherwise the arguments follow declaration order.
        let entries: Vec<(String, Value)> = match self.arguments.as_mut_slice() {
            [Value::Object(object)] => std::mem::take(object).into_iter().collect(),
            _ => {
                self.expect(fields.len())?;
                fields.iter().map(|field| (*field).to_owned()).zip(self.arguments).collect()
            }
        };
        visitor.visit_map(Named { entries: entries.into_iter(), value: None })
    }
}

/// Positional arguments. Errors name the argument's position.
struct Positional {
    arguments: std::vec::IntoIter<Value>,
    nth: usize,
}

impl<'de> SeqAccess<'de> for Positional {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        let Some(value) = self.arguments.next() else { return Ok(None) };
        self.nth += 1;
        let named = |error| de::Error::custom(format!("argument {}: {error}", self.nth));
        plain_json::with_seed(seed, value).map(Some).map_err(named)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.arguments.len())
    }
}

/// Named arguments. Errors name the argument.
struct Named {
    entries: std::vec::IntoIter<(String, Value)>,
    value: Option<(String, Value)>,
}

impl<'de> MapAccess<'de> for Named {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        let Some((name, value)) = self.entries.next() else { return Ok(None) };
        let key: de::value::StringDeserializer<Error> = name.clone().into_deserializer();
        self.value = Some((name, value));
        seed.deserialize(key).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        let (name, value) = self.value.take().expect("a value is asked for after its key");
        plain_json::with_seed(seed, value).map_err(|error| de::Error::custom(format!("argument `{name}`: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use serde_json::json;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Method {
        Clear,
        Append(String),
        Swap(u32, u32),
        Move { from: u32, to: Option<u32> },
    }

    fn call(name: &str, arguments: Value) -> Result<Method, CallError> {
        let Value::Array(arguments) = arguments else { panic!("arguments are an array") };
        from_call(name, arguments)
    }

    #[test]
    fn calls_parse_into_every_kind_of_variant() {
        assert_eq!(variants::<Method>(), ["clear", "append", "swap", "move"]);
        assert_eq!(call("clear", json!([])), Ok(Method::Clear));
        assert_eq!(call("append", json!(["foo"])), Ok(Method::Append("foo".into())));
        assert_eq!(call("swap", json!([1, 2])), Ok(Method::Swap(1, 2)));
        assert_eq!(call("move", json!([{"from": 1}])), Ok(Method::Move { from: 1, to: None }));
        assert_eq!(call("move", json!([1, 2])), Ok(Method::Move { from: 1, to: Some(2) }));
        assert!(variants::<Vec<u8>>().is_empty());
    }

    #[test]
    fn similar_names_are_suggested() {
        let methods = || ["append", "prepend", "swap", "swat", "swan", "swam"].map(str::to_owned).to_vec();
        let near = |name| match CallError::unknown_method(name, methods()) {
            CallError::UnknownMethod { near, .. } => near.join(" "),
            other => panic!("{other}"),
        };
        // One edit is always allowed, plus one per three letters. Any substring of a name also matches.
        assert_eq!(near("apnd"), "append");
        assert_eq!(near("APND"), "append");
        assert_eq!(near("xxxend"), "append");
        assert_eq!(near("xxxxnd"), "");
        assert_eq!(near("pen"), "append prepend");
        assert_eq!(near("sway"), "swam swan swap", "three at most");
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let text = |name, arguments| call(name, arguments).unwrap_err().to_string();
        assert_eq!(text("apend", json!([])), "there is no call named \"apend\"; did you mean append?");
        assert_eq!(text("x", json!([])), "there is no call named \"x\"; choose one of clear, append, swap, move");
        assert_eq!(text("append", json!([])), "append: takes 1 argument, but got 0");
        assert_eq!(text("append", json!([1])), "append: invalid type: integer `1`, expected a string");
        assert_eq!(text("clear", json!([1])), "clear: takes 0 arguments, but got 1");
        assert_eq!(text("move", json!([{}])), "move: missing field `from`");
        assert_eq!(text("swap", json!([0, -1])), "swap: argument 2: invalid value: integer `-1`, expected u32");
        assert_eq!(text("move", json!(["x", 1])), "move: argument `from`: invalid type: string \"x\", expected u32");
        let long = text(&"x".repeat(1 << 20), json!([]));
        assert!(long.len() < 300, "{long}");
    }
}
