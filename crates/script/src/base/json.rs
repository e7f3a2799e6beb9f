//! Validates and parses JSON text that may come from the network. Validation does not build a value.

use std::fmt;

use conflux_core::PayloadError;
use conflux_core::digits::whole_numbers;
use conflux_core::plain_json::FirstKey;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

/// How deep the arguments of a call may nest.
pub(crate) const DEPTH_MAX: usize = 500;

/// Rejects JSON that a script could not be given: nesting deeper than a call allows and, as `serde_json` does, numbers
/// outside the range of a double and lone surrogates.
pub(crate) fn check(text: &str) -> Result<(), PayloadError> {
    check_text(text).map_err(PayloadError::new)
}

fn check_text(text: &str) -> Result<(), serde_json::Error> {
    read(text, &mut Nothing)
}

/// Parses JSON text with `maker`, allowing the nesting depth of a call.
pub(crate) fn read<M: Maker>(text: &str, maker: &mut M) -> Result<M::Value, serde_json::Error> {
    let mut input = serde_json::Deserializer::from_str(text);
    input.disable_recursion_limit();
    // A call wraps its arguments in an array, which adds one level.
    let built = JsonWalk { maker, levels: DEPTH_MAX + 1 }.deserialize(&mut input)?;
    input.end()?;
    Ok(built)
}

/// Parses already validated JSON into a `Value`.
pub(crate) fn value(text: &[u8]) -> Result<Value, PayloadError> {
    let mut input = serde_json::Deserializer::from_slice(text);
    input.disable_recursion_limit();
    conflux_core::plain_json::deserialize(&mut input).map_err(PayloadError::new)
}

/// Returns the bytes as a string, if they are valid JSON.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, PayloadError> {
    let text = std::str::from_utf8(bytes).map_err(PayloadError::new)?;
    check(text)?;
    Ok(text)
}

/// Describes the syntax error in a JSON file and its location. Returns `None` if the file is valid.
pub(crate) fn fault_in_file(text: &str) -> Option<String> {
    let error = check_text(text).err()?;
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default().trim_start();
    let hint = if line.starts_with("//") || line.starts_with("/*") { "; JSON has no comments" } else { "" };
    Some(format!("it is not JSON: {error}{hint}"))
}

/// Returns the offset and the digits of the first integer in a JSON text that is beyond JavaScript's safe range.
pub(crate) fn long_number_in(text: &str) -> Option<(usize, &str)> {
    let is_long = |digits: &str| digits.parse::<i64>().map_or(true, |whole| whole.unsigned_abs() > WHOLE_MAX);
    whole_numbers(text).find(|(_, digits)| is_long(digits))
}

/// Describes the first number in a JSON file that JavaScript would change, with its line and a fix.
pub(crate) fn long_number_in_file(text: &str) -> Option<String> {
    let (at, digits) = long_number_in(text)?;
    let line = 1 + text[..at].matches('\n').count();
    Some(format!("line {line} has the number {digits}: {}", advice()))
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string can be written to memory")
}

/// Builds values during a [`JsonWalk`] through JSON text.
pub(crate) trait Maker {
    type Value;
    /// An object under construction.
    type Object;
    type Name;

    fn scalar(&mut self, scalar: Scalar<'_>) -> BuildResult<Self::Value>;
    fn list(&mut self, items: Vec<Self::Value>) -> BuildResult<Self::Value>;
    fn begin(&mut self) -> BuildResult<Self::Object>;
    /// Receives a property's name, before its value is parsed.
    fn name(&mut self, object: &mut Self::Object, name: &str) -> BuildResult<Self::Name>;
    fn add(&mut self, object: &mut Self::Object, name: Self::Name, value: Self::Value) -> BuildResult<()>;
    fn finish(&mut self, object: Self::Object) -> BuildResult<Self::Value>;
}

/// A built value, or an error message.
pub(crate) type BuildResult<T> = Result<T, &'static str>;

pub(crate) enum Scalar<'a> {
    Null,
    Bool(bool),
    Number(f64),
    Text(&'a str),
}

/// Parses a value that may nest up to `levels` deep.
pub(crate) struct JsonWalk<'a, M> {
    pub(crate) maker: &'a mut M,
    pub(crate) levels: usize,
}

impl<M: Maker> JsonWalk<'_, M> {
    fn scalar<E: Error>(self, scalar: Scalar<'_>) -> Result<M::Value, E> {
        self.maker.scalar(scalar).map_err(E::custom)
    }

    /// Returns the depth that remains for nested values.
    fn inner<E: Error>(&self) -> Result<usize, E> {
        let too_deep = || E::custom(format_args!("it nests more than {DEPTH_MAX} levels deep"));
        self.levels.checked_sub(1).ok_or_else(too_deep)
    }

    pub(crate) fn items<'de, A: SeqAccess<'de>>(&mut self, mut items: A) -> Result<Vec<M::Value>, A::Error> {
        let levels = self.inner()?;
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(JsonWalk { maker: &mut *self.maker, levels })? {
            list.push(item);
        }
        Ok(list)
    }
}

impl<'de, M: Maker> DeserializeSeed<'de> for JsonWalk<'_, M> {
    type Value = M::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<M::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, M: Maker> Visitor<'de> for JsonWalk<'_, M> {
    type Value = M::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<M::Value, E> {
        self.scalar(Scalar::Null)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<M::Value, E> {
        self.scalar(Scalar::Bool(flag))
    }

    #[expect(clippy::cast_precision_loss, reason = "JavaScript has doubles only")]
    fn visit_i64<E: Error>(self, number: i64) -> Result<M::Value, E> {
        self.scalar(Scalar::Number(number as f64))
    }

    #[expect(clippy::cast_precision_loss, reason = "JavaScript has doubles only")]
    fn visit_u64<E: Error>(self, number: u64) -> Result<M::Value, E> {
        self.scalar(Scalar::Number(number as f64))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<M::Value, E> {
        self.scalar(Scalar::Number(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<M::Value, E> {
        self.scalar(Scalar::Text(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, items: A) -> Result<M::Value, A::Error> {
        let items = self.items(items)?;
        self.maker.list(items).map_err(A::Error::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut properties: A) -> Result<M::Value, A::Error> {
        let mut first = None;
        if FirstKey::is_needed() {
            match properties.next_key::<FirstKey>()? {
                Some(key) if key.may_mark_number => {
                    let number = properties.next_value::<String>()?.parse().ok().filter(|it: &f64| it.is_finite());
                    return self.visit_f64(number.ok_or_else(|| A::Error::custom("number out of range"))?);
                }
                key => first = key,
            }
        }
        let levels = self.inner()?;
        let maker = self.maker;
        let mut object = maker.begin().map_err(A::Error::custom)?;
        if let Some(key) = first {
            let name = maker.name(&mut object, &key.text).map_err(A::Error::custom)?;
            let value = properties.next_value_seed(JsonWalk { maker: &mut *maker, levels })?;
            maker.add(&mut object, name, value).map_err(A::Error::custom)?;
        }
        while let Some(name) = properties.next_key_seed(NameOf(&mut *maker, &mut object))? {
            let value = properties.next_value_seed(JsonWalk { maker: &mut *maker, levels })?;
            maker.add(&mut object, name, value).map_err(A::Error::custom)?;
        }
        maker.finish(object).map_err(A::Error::custom)
    }
}

/// Parses a property name without copying it.
struct NameOf<'a, M: Maker>(&'a mut M, &'a mut M::Object);

impl<'de, M: Maker> DeserializeSeed<'de> for NameOf<'_, M> {
    type Value = M::Name;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<M::Name, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<M: Maker> Visitor<'_> for NameOf<'_, M> {
    type Value = M::Name;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<M::Name, E> {
        self.0.name(self.1, name).map_err(E::custom)
    }
}

/// A `Maker` that builds nothing, for validation.
struct Nothing;

impl Maker for Nothing {
    type Value = ();
    type Object = ();
    type Name = ();

    fn scalar(&mut self, _: Scalar<'_>) -> BuildResult<()> {
        Ok(())
    }

    fn list(&mut self, _: Vec<()>) -> BuildResult<()> {
        Ok(())
    }

    fn begin(&mut self) -> BuildResult<()> {
        Ok(())
    }

    fn name(&mut self, (): &mut (), _: &str) -> BuildResult<()> {
        Ok(())
    }

    fn add(&mut self, (): &mut (), (): (), (): ()) -> BuildResult<()> {
        Ok(())
    }

    fn finish(&mut self, (): ()) -> BuildResult<()> {
        Ok(())
    }
}

/// `Number.MAX_SAFE_INTEGER`: the largest integer that JavaScript distinguishes from its neighbours.
pub(crate) const WHOLE_MAX: u64 = (1 << 53) - 1;

/// Returns the error hint for an integer too large for JavaScript: write it as a string.
pub(crate) fn advice() -> String {
    format!("JavaScript changes whole numbers beyond {WHOLE_MAX}, so write it in quotes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_text_is_refused() {
        for good in ["null", "[1,-2,3.5,\"\\u00e9\",{\"a\":[true]}]", "1e308"] {
            assert!(check(good).is_ok(), "{good}");
        }
        let deep = "[".repeat(100_000);
        for bad in ["", "1e999", "\"\\ud800\"", "[1", "{} {}", "{a:1}", "NaN", deep.as_str()] {
            assert!(check(bad).is_err(), "{}", &bad[..bad.len().min(20)]);
        }
        assert!(text(&[0xff]).is_err());
        let nested = |levels| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(check(&nested(DEPTH_MAX + 1)).is_ok());
        assert!(
            check(&nested(DEPTH_MAX + 2)).unwrap_err().to_string().starts_with("it nests more than 500 levels deep")
        );
    }

    #[test]
    fn a_file_names_the_number_that_javascript_changes() {
        for good in ["{}", "[9007199254740991, 1e300, \"1097452337651531801\"]"] {
            assert_eq!(long_number_in_file(good), None, "{good}");
        }
        let message = long_number_in_file("{\n\"id\": 1097452337651531801}").expect("it is changed");
        assert!(message.starts_with("line 2 has the number 1097452337651531801: JavaScript changes"), "{message}");
        assert!(long_number_in_file("[123456789012345678901234567890]").is_some());
    }
}
