//! Generates random values with a deserializer that invents whatever a type requests.
//!
//! Types reveal their structure as they are deserialized. Some do so only through errors: an internally tagged enum
//! accepts any input and then reports its missing tag. Generation therefore retries and learns from the errors,
//! sometimes redrawing only the last part of the value.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{
    self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};

use crate::base::context::Random;
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::reflect::call::{Name, Names};

/// The maximum number of attempts. A type may reject most inputs and reveal only one fact per error.
const TRIES_MAX: usize = 512;

/// From this depth on, no optional parts are generated.
const DEEP: u32 = 8;

/// An attempt that nests deeper than this is abandoned.
const DEPTH_MAX: u32 = 64;

/// Once a value has this many nested parts, further options and collections are generated empty.
const PARTS_MAX: usize = 512;

/// The strings to generate. The list is short so that calls collide on the same keys.
const WORDS: [&str; 8] = ["a", "b", "c", "foo", "bar", "baz", "one", "two"];

const ODD_WORDS: [&str; 7] = ["", " ", "A", "ß", "e\u{301}", "日本語", "\u{1f600} \"\\\n\0"];

/// Generates a value. The same stream produces the same value. If all attempts fail, the error includes the last
/// failure.
pub(crate) fn sample<T: DeserializeOwned>(random: &mut Random) -> Result<T, PayloadError> {
    LEARNED.take();
    let mut generator =
        SampleGenerator { random, drawn: Vec::new(), next: 0, begun: Vec::new(), deepest: 0, heights: BTreeMap::new() };
    let mut message = String::new();
    for _ in 0..TRIES_MAX {
        let sampler = Sampler { generator: &mut generator, depth: 0, key: None, field: None };
        match panics::caught("reading it", || T::deserialize(sampler)) {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(RejectedSample(why))) => message = why,
            Err(failure) => message = failure.to_string(),
        }
        generator.go_back();
        LEARNED.with_borrow_mut(|learned| learned.given.clear());
    }
    Err(PayloadError(format!(
        "cannot generate a value of this type: all {TRIES_MAX} attempts were rejected, the last one with: {message}"
    )))
}

thread_local! {
    /// Facts about the type, learned from errors. They are stored outside the errors because many errors are discarded,
    /// such as those of an untagged enum.
    static LEARNED: RefCell<Learned> = RefCell::default();
}

#[derive(Default)]
struct Learned {
    /// Fields reported as missing.
    fields: Vec<&'static str>,
    /// Variants reported as expected.
    variants: Vec<&'static str>,
    /// Value kinds reported as expected.
    kinds: Vec<SampleKind>,
    /// The expected kind of each field.
    fits: BTreeMap<String, SampleKind>,
    /// The expected variant names of each field.
    choices: BTreeMap<String, Names>,
    /// The value given to each field in this attempt, formatted as in an error.
    given: Vec<(String, String)>,
    /// Whether a duplicate-field error showed that some field has an alias, so that not all names may be supplied.
    has_aliases: bool,
}

/// The kind of value to generate for a type that accepts any input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SampleKind {
    Null,
    Bool,
    Whole,
    Float,
    Word,
    List,
    Map,
}

impl SampleKind {
    /// Guesses the kind from the "expected ..." text of a serde error.
    fn expected(text: &str) -> Option<SampleKind> {
        let is = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match text {
            _ if is(&["map", "struct", "flattened"]) => Some(SampleKind::Map),
            _ if is(&["sequence", "tuple", "array", "list"]) => Some(SampleKind::List),
            _ if is(&["string", "str", "char", "enum", "identifier"]) => Some(SampleKind::Word),
            _ if is(&["bool"]) => Some(SampleKind::Bool),
            _ if is(&["f32", "f64", "float"]) => Some(SampleKind::Float),
            _ if is(&["integer", "i8", "i16", "i32", "i64", "u8", "u16", "u32", "u64", "size", "128"]) => {
                Some(SampleKind::Whole)
            }
            _ if is(&["unit", "null"]) => Some(SampleKind::Null),
            _ => None,
        }
    }
}

fn learn<T: PartialEq>(of: impl FnOnce(&mut Learned) -> &mut Vec<T>, new: impl IntoIterator<Item = T>) {
    LEARNED.with_borrow_mut(|learned| {
        let known = of(learned);
        for new in new {
            if !known.contains(&new) {
                known.push(new);
            }
        }
    });
}

/// The reason a type rejected a value.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct RejectedSample(String);

impl de::Error for RejectedSample {
    fn custom<T: fmt::Display>(message: T) -> Self {
        RejectedSample(message.to_string())
    }

    fn invalid_type(unexpected: Unexpected<'_>, expected: &dyn de::Expected) -> Self {
        let text = expected.to_string();
        let got = unexpected.to_string();
        if let Some(kind) = SampleKind::expected(&text) {
            learn(|learned| &mut learned.kinds, [kind]);
            LEARNED.with_borrow_mut(|Learned { fits, given, .. }| {
                let fields = given.iter().filter(|(_, given)| *given == got);
                fits.extend(fields.map(|(field, _)| (field.clone(), kind)));
            });
        }
        RejectedSample(format!("invalid type: {got}, expected {text}"))
    }

    fn unknown_variant(variant: &str, expected: Names) -> Self {
        learn(|learned| &mut learned.variants, expected.iter().copied());
        let got = Unexpected::Str(variant).to_string();
        LEARNED.with_borrow_mut(|Learned { choices, given, .. }| {
            let fields = given.iter().filter(|(_, given)| *given == got);
            choices.extend(fields.map(|(field, _)| (field.clone(), expected)));
        });
        RejectedSample(format!("unknown variant `{variant}`"))
    }

    fn unknown_field(field: &str, expected: Names) -> Self {
        learn(|learned| &mut learned.fields, expected.iter().copied());
        RejectedSample(format!("unknown field `{field}`"))
    }

    fn missing_field(field: &'static str) -> Self {
        learn(|learned| &mut learned.fields, [field]);
        RejectedSample(format!("missing field `{field}`"))
    }

    fn duplicate_field(field: &'static str) -> Self {
        LEARNED.with_borrow_mut(|learned| learned.has_aliases = true);
        RejectedSample(format!("duplicate field `{field}`"))
    }
}

/// An enum's name and its variant names.
type Variants = (Name, Names);

/// Generator state shared by all parts of a value.
struct SampleGenerator<'r> {
    random: &'r mut Random,
    /// The random numbers drawn for this value, and the read position. A prefix may be reused from the previous
    /// attempt.
    drawn: Vec<u64>,
    next: usize,
    /// The position in `drawn` at which each nested value began. A retry can redraw from any of them.
    begun: Vec<usize>,
    /// The greatest nesting depth reached inside the enum variant that is being generated.
    deepest: u32,
    /// The smallest depth seen for each generated variant, used to terminate recursive types.
    heights: BTreeMap<Variants, BTreeMap<u32, u32>>,
}

impl SampleGenerator<'_> {
    fn draw(&mut self) -> u64 {
        let drawn = self.drawn.get(self.next).copied().unwrap_or_else(|| {
            let new = self.random.next_u64();
            self.drawn.push(new);
            new
        });
        self.next += 1;
        drawn
    }

    /// Prepares a retry that redraws the last part, everything from a random part on, or the whole value.
    fn go_back(&mut self) {
        let parts = self.begun.len() as u64;
        let part = match self.random.below(4) {
            0 | 1 => None,
            2 if parts > 0 => Some(self.begun[self.random.below(parts) as usize]),
            _ => self.begun.last().copied(),
        };
        self.drawn.truncate(part.unwrap_or(0));
        self.begun.clear();
        self.next = 0;
    }
}

/// A deserializer that generates one random value, or one nested part of it.
struct Sampler<'a, 'r> {
    generator: &'a mut SampleGenerator<'r>,
    depth: u32,
    /// For a map key, the name to use if the type accepts arbitrary names.
    key: Option<&'static str>,
    /// The field that this value belongs to, if known.
    field: Option<String>,
}

impl<'r> Sampler<'_, 'r> {
    fn again(&mut self) -> Sampler<'_, 'r> {
        Sampler { generator: self.generator, depth: self.depth, key: None, field: None }
    }

    /// Returns a sampler for a nested part.
    fn inside(&mut self) -> Result<Sampler<'_, 'r>, RejectedSample> {
        if self.depth >= DEPTH_MAX {
            return Err(RejectedSample(format!("it nests deeper than {DEPTH_MAX}")));
        }
        self.generator.begun.push(self.generator.next);
        self.generator.deepest = self.generator.deepest.max(self.depth + 1);
        Ok(Sampler { generator: self.generator, depth: self.depth + 1, key: None, field: None })
    }

    fn is_deep(&self) -> bool {
        self.depth >= DEEP || self.generator.begun.len() >= PARTS_MAX
    }

    /// Returns a number in `0..bound`, computed as in [`Random::below`].
    fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.generator.draw()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns `true` with probability `1 / times`.
    fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    fn one_of<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.below(among.len() as u64) as usize]
    }

    /// Picks the length of a collection.
    fn count(&mut self) -> usize {
        if self.is_deep() { 0 } else { self.below(4) as usize }
    }

    /// Picks an integer, usually a small one, so that different calls refer to the same things.
    fn whole(&mut self, max: u128) -> u128 {
        match self.below(32) {
            0 => max,
            1 => {
                let wide = u128::from(self.generator.draw()) << 64 | u128::from(self.generator.draw());
                wide % max.saturating_add(1).max(1)
            }
            2..=5 => 0,
            6..=9 => 1,
            _ => u128::from(self.below(10)).min(max),
        }
    }

    fn signed(&mut self, max: i128) -> i128 {
        let number = self.whole(max.unsigned_abs()).cast_signed();
        match self.once_in(6) {
            false => number,
            true if number == max => -max - 1,
            true => -number,
        }
    }

    fn float(&mut self) -> f64 {
        match self.below(8) {
            0 => Random::new(self.generator.draw()).unit(),
            1 => self.one_of(&[-1.0, 1e9, 1e-9, -0.5]),
            _ => self.below(20) as f64 / 2.0,
        }
    }

    fn word(&mut self) -> String {
        match self.below(16) {
            0 => self.one_of(&ODD_WORDS).to_owned(),
            1 => self.one_of(&WORDS).repeat(100),
            _ => self.one_of(&WORDS).to_owned(),
        }
    }

    fn kind(&mut self) -> SampleKind {
        let (kinds, has_names, fits) = LEARNED.with_borrow(|learned| {
            let fits = self.field.as_ref().and_then(|field| learned.fits.get(field));
            (learned.kinds.clone(), !learned.fields.is_empty(), fits.copied())
        });
        let mut kind = match self.below(20) {
            0..=7 => SampleKind::Word,
            8..=13 => SampleKind::Whole,
            14 | 15 => SampleKind::Bool,
            16 => SampleKind::Null,
            17 => SampleKind::Float,
            18 => SampleKind::List,
            _ => SampleKind::Map,
        };
        if !kinds.is_empty() && self.once_in(2) {
            kind = self.one_of(&kinds);
        }
        if has_names && self.once_in(if self.depth == 0 { 2 } else { 4 }) {
            kind = SampleKind::Map;
        }
        if let Some(fits) = fits.filter(|_| !self.once_in(8)) {
            kind = fits;
        }
        if self.is_deep() && matches!(kind, SampleKind::List | SampleKind::Map) { SampleKind::Null } else { kind }
    }

    /// Records the value generated for the current field, so that a later error about that value identifies the field.
    fn give(&mut self, given: Unexpected<'_>) {
        if let Some(field) = self.field.take() {
            LEARNED.with_borrow_mut(|learned| learned.given.push((field, given.to_string())));
        }
    }

    /// Returns all or a random subset of the fields reported as missing.
    fn names(&mut self) -> Vec<&'static str> {
        let mut names = LEARNED.with_borrow(|learned| learned.fields.clone());
        if self.once_in(2) {
            names.retain(|_| !self.once_in(3));
        }
        names
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $draw:ident $number:ty as $wide:ty),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
            let number = self.$draw(<$wide>::from(<$number>::MAX));
            visitor.$visit(<$number>::try_from(number).expect("it is in the range"))
        })*
    };
}

impl<'de> de::Deserializer<'de> for Sampler<'_, '_> {
    type Error = RejectedSample;

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        if self.key.is_some() {
            return self.deserialize_identifier(visitor);
        }
        match self.kind() {
            SampleKind::Null => {
                self.give(Unexpected::Unit);
                visitor.visit_unit()
            }
            SampleKind::Bool => {
                let is = self.once_in(2);
                self.give(Unexpected::Bool(is));
                visitor.visit_bool(is)
            }
            SampleKind::Whole if self.once_in(4) => {
                let number = self.signed(i64::MAX.into()) as i64;
                self.give(Unexpected::Signed(number));
                visitor.visit_i64(number)
            }
            SampleKind::Whole => {
                let number = self.whole(u64::MAX.into()) as u64;
                self.give(Unexpected::Unsigned(number));
                visitor.visit_u64(number)
            }
            SampleKind::Float => {
                let number = self.float();
                self.give(Unexpected::Float(number));
                visitor.visit_f64(number)
            }
            SampleKind::Word => {
                // The string may have to name a unit variant.
                let (choices, variants) = LEARNED.with_borrow(|learned| {
                    let choices = self.field.as_ref().and_then(|field| learned.choices.get(field));
                    (choices.copied(), learned.variants.clone())
                });
                let word = match choices {
                    Some(choices) if !self.once_in(8) => self.one_of(choices).to_owned(),
                    None if !variants.is_empty() && self.once_in(4) => self.one_of(&variants).to_owned(),
                    _ => self.word(),
                };
                self.give(Unexpected::Str(&word));
                visitor.visit_string(word)
            }
            SampleKind::List => {
                let field = self.field.as_ref().map(|field| format!("{field}[]"));
                self.give(Unexpected::Seq);
                let left = self.count();
                visitor.visit_seq(SampledItems { sampler: self, left, field })
            }
            SampleKind::Map => {
                self.give(Unexpected::Map);
                let mut names: Vec<String> = self.names().into_iter().map(str::to_owned).collect();
                for _ in 0..self.count().min(2) {
                    let word = self.word();
                    if !names.contains(&word) {
                        names.push(word);
                    }
                }
                visitor.visit_map(SampledFields { sampler: self, names: names.into_iter(), name: None })
            }
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_bool(self.once_in(2))
    }

    forward! {
        deserialize_str() => deserialize_string(), deserialize_bytes() => deserialize_byte_buf(),
        deserialize_unit_struct(_name: Name) => deserialize_unit(), deserialize_ignored_any() => deserialize_unit(),
        deserialize_tuple_struct(_name: Name, length: usize) => deserialize_tuple(length),
    }

    numbers! {
        deserialize_u8 visit_u8 whole u8 as u128,
        deserialize_u16 visit_u16 whole u16 as u128,
        deserialize_u32 visit_u32 whole u32 as u128,
        deserialize_u64 visit_u64 whole u64 as u128,
        deserialize_u128 visit_u128 whole u128 as u128,
        deserialize_i8 visit_i8 signed i8 as i128,
        deserialize_i16 visit_i16 signed i16 as i128,
        deserialize_i32 visit_i32 signed i32 as i128,
        deserialize_i64 visit_i64 signed i64 as i128,
        deserialize_i128 visit_i128 signed i128 as i128,
    }

    #[expect(clippy::cast_possible_truncation, reason = "any float will do")]
    fn deserialize_f32<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_f32(self.float() as f32)
    }

    fn deserialize_f64<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_f64(self.float())
    }

    fn deserialize_char<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_char(self.one_of(&['a', 'b', 'c', 'Z', '0', ' ', 'ß', '\u{1f600}']))
    }

    fn deserialize_string<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_string(self.word())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        // Favor the typical lengths of ids and hashes.
        let length = self.one_of(&[0, 1, 2, 3, 4, 16, 16, 32]);
        visitor.visit_byte_buf((0..length).map(|_| self.below(256) as u8).collect())
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        if self.is_deep() || self.once_in(3) { visitor.visit_none() } else { visitor.visit_some(self.inside()?) }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(mut self, _: Name, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_newtype_struct(self.inside()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        let left = self.count();
        visitor.visit_seq(SampledItems { sampler: self, left, field: None })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, RejectedSample> {
        visitor.visit_seq(SampledItems { sampler: self, left, field: None })
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        let names = self.names();
        let left = self.count();
        visitor.visit_map(SampledEntries { sampler: self, names: names.into_iter(), name: None, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, RejectedSample> {
        let mut names: Vec<String> = fields.iter().map(|field| (*field).to_owned()).collect();
        if LEARNED.with_borrow(|learned| learned.has_aliases) {
            names.retain(|_| !self.once_in(2));
        }
        visitor.visit_map(SampledFields { sampler: self, names: names.into_iter(), name: None })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, RejectedSample> {
        if variants.is_empty() {
            return Err(RejectedSample(format!("{name} has no variants")));
        }
        let mut chosen = self.below(variants.len() as u64) as u32;
        let heights = self.generator.heights.get(&(name, variants));
        if let Some(lowest) = heights.and_then(|heights| heights.iter().min_by_key(|(_, height)| **height))
            && self.is_deep()
        {
            chosen = *lowest.0;
        }
        visitor.visit_enum(SampledVariant { sampler: self, of: (name, variants), chosen })
    }

    fn deserialize_identifier<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, RejectedSample> {
        let variants = LEARNED.with_borrow(|learned| learned.variants.clone());
        match self.key {
            Some(name) => visitor.visit_str(name),
            None if !variants.is_empty() => visitor.visit_str(self.one_of(&variants)),
            None => self.deserialize_string(visitor),
        }
    }

    /// Returns `false`, as the MessagePack deserializer for the log does, so that types expect the same representation.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A sequence of `left` generated elements.
struct SampledItems<'a, 'r> {
    sampler: Sampler<'a, 'r>,
    left: usize,
    /// The name under which facts about the elements are recorded, if known.
    field: Option<String>,
}

impl<'de> SeqAccess<'de> for SampledItems<'_, '_> {
    type Error = RejectedSample;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, RejectedSample> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        let field = self.field.clone();
        seed.deserialize(Sampler { field, ..self.sampler.inside()? }).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// A map with known field names.
struct SampledFields<'a, 'r> {
    sampler: Sampler<'a, 'r>,
    names: std::vec::IntoIter<String>,
    /// The field whose value is next.
    name: Option<String>,
}

impl<'de> MapAccess<'de> for SampledFields<'_, '_> {
    type Error = RejectedSample;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, RejectedSample> {
        let Some(name) = self.names.next() else { return Ok(None) };
        self.name = Some(name.clone());
        let name: de::value::StringDeserializer<RejectedSample> = name.into_deserializer();
        seed.deserialize(name).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, RejectedSample> {
        let field = self.name.take();
        seed.deserialize(Sampler { field, ..self.sampler.inside()? })
    }
}

/// A map with keys of any type. A struct with a flattened field also deserializes this way; it accepts arbitrary keys,
/// and is given the fields reported as missing.
struct SampledEntries<'a, 'r> {
    sampler: Sampler<'a, 'r>,
    names: std::vec::IntoIter<&'static str>,
    /// The field whose value is next.
    name: Option<&'static str>,
    left: usize,
}

impl<'de> MapAccess<'de> for SampledEntries<'_, '_> {
    type Error = RejectedSample;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, RejectedSample> {
        let name = self.names.next();
        self.name = name;
        if name.is_none() {
            let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
            self.left = left;
        }
        let mut inside = self.sampler.inside()?;
        inside.key = name;
        seed.deserialize(inside).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, RejectedSample> {
        let field = self.name.take().map(str::to_owned);
        seed.deserialize(Sampler { field, ..self.sampler.inside()? })
    }
}

/// Access to the selected variant.
struct SampledVariant<'a, 'r> {
    sampler: Sampler<'a, 'r>,
    of: Variants,
    chosen: u32,
}

impl<'r> SampledVariant<'_, 'r> {
    /// Generates the variant's contents and records their depth.
    fn generate<T>(
        mut self,
        make: impl FnOnce(Sampler<'_, 'r>) -> Result<T, RejectedSample>,
    ) -> Result<T, RejectedSample> {
        let depth = self.sampler.depth;
        let deepest = std::mem::replace(&mut self.sampler.generator.deepest, depth);
        let generated = make(self.sampler.again())?;
        let generator = self.sampler.generator;
        let height = generator.heights.entry(self.of).or_default().entry(self.chosen).or_insert(u32::MAX);
        *height = (*height).min(generator.deepest - depth);
        generator.deepest = generator.deepest.max(deepest);
        Ok(generated)
    }
}

impl<'de> EnumAccess<'de> for SampledVariant<'_, '_> {
    type Error = RejectedSample;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), RejectedSample> {
        let name: de::value::StrDeserializer<'static, RejectedSample> =
            self.of.1[self.chosen as usize].into_deserializer();
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for SampledVariant<'_, '_> {
    type Error = RejectedSample;

    fn unit_variant(self) -> Result<(), RejectedSample> {
        self.generate(|_| Ok(()))
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, RejectedSample> {
        self.generate(|mut sampler| seed.deserialize(sampler.inside()?))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, RejectedSample> {
        self.generate(|sampler| de::Deserializer::deserialize_tuple(sampler, len, visitor))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, RejectedSample> {
        self.generate(|sampler| de::Deserializer::deserialize_struct(sampler, "", fields, visitor))
    }
}
