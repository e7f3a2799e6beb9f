//! Discovers a type's schema through its `Deserialize` implementation. A probing deserializer follows a path into the
//! type, records what is requested at the end of the path, and returns an error. It never builds a complete value, and
//! visits a recursive type only once.
//!
//! Types that accept any input (internally tagged and untagged enums, flattened fields) reveal their structure only
//! through errors. They are offered a few inputs, and the fields and variants named in the errors are recorded.

use std::any::{TypeId, type_name};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, PoisonError};

use serde::de::value::SeqDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};

use crate::base::panics;
use crate::reflect::call::{Name, Names};
use crate::reflect::shape::{Shape, TYPES_MAX, Type, UNKNOWN};

const PATH_MAX: usize = 100;

/// The maximum nesting depth of the dummy values that `Filler` generates.
const DEPTH_MAX: u32 = 32;

/// The placeholder type index of a field or variant whose name appeared in a serde error, and whose type is unknown.
const FROM_ERROR: usize = usize::MAX;

/// The maximum number of fields discovered through missing-field errors.
const MISSING_MAX: usize = 256;

/// Dummy strings and byte lengths for values that precede the probed one. They are tried in turn, because a type may
/// accept only certain formats.
const TEXTS: [&str; 8] = [
    "",
    "0",
    "a",
    "2000-01-01",
    "2000-01-01T00:00:00Z",
    "00000000-0000-0000-0000-000000000000",
    "127.0.0.1",
    "http://a/",
];

const BYTES: [usize; 8] = [0, 16, 1, 4, 8, 20, 32, 64];

/// The schemas found so far. Probing deserializes a type many times, and a node needs the result whenever it becomes
/// leader.
static KNOWN: Mutex<BTreeMap<TypeId, Shape>> = Mutex::new(BTreeMap::new());

pub(crate) fn shape<T: DeserializeOwned + 'static>() -> Shape {
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let of = TypeId::of::<T>();
    if let Some(shape) = known().get(&of) {
        return shape.clone();
    }
    let shape = ask::<T>();
    known().insert(of, shape.clone());
    shape
}

fn ask<T: DeserializeOwned>() -> Shape {
    let mut types: Vec<Type> = Vec::new();
    let mut known: BTreeMap<(&'static str, &'static str), usize> = BTreeMap::new();
    let mut next: VecDeque<Unseen> = VecDeque::from([(Vec::new(), None)]);
    while let Some((path, part)) = next.pop_front() {
        let found = if path.len() <= PATH_MAX && types.len() < TYPES_MAX { probe_at::<T>(&path) } else { None };
        let at = types.len();
        let number = found.as_ref().and_then(|found| known.get(&(found.identity?, found.kind))).copied();
        if let Some((parent, nth)) = part {
            types[parent].parts[nth].1 = number.unwrap_or(at);
        }
        if number.is_some() {
            continue;
        }
        let Some(mut found) = found else {
            types.push(Type::of_kind(UNKNOWN));
            continue;
        };
        if let Some(identity) = found.identity {
            known.insert((identity, found.kind), at);
        }
        let mut built = Type::of_kind(found.kind);
        // Sort by name, so that the result does not depend on declaration order.
        found.parts.sort_unstable();
        for (nth, (name, step)) in found.parts.into_iter().enumerate() {
            built.parts.push((name.to_owned(), at));
            next.push_back(([path.as_slice(), &[step]].concat(), Some((at, nth))));
        }
        if matches!(found.kind, "any" | "map") {
            let revealed = names_from_errors::<T>(&path, found.kind);
            built.parts.extend(revealed.into_iter().map(|name| (name, FROM_ERROR)));
        }
        types.push(built);
    }
    // For parts discovered through errors, only the name is known.
    let unknown = types.len();
    let revealed = types.iter_mut().flat_map(|it| &mut it.parts).filter(|(_, part)| *part == FROM_ERROR);
    if revealed.map(|(_, part)| *part = unknown).count() > 0 {
        types.push(Type::of_kind(UNKNOWN));
    }
    Shape::new(types)
}

/// The path to an unvisited type, with its parent's index and its position among the parent's parts.
type Unseen = (Vec<PathStep>, Option<(usize, usize)>);

/// One step of a path into a type: the position of a field, variant or element.
type PathStep = usize;

/// The description of the probed type, taken from the `Deserializer` method that it called.
struct ProbedType {
    /// The serde visitor's type name, used to recognize a type that was already visited. `None` for types that need no
    /// such check, such as scalars.
    identity: Option<Name>,
    kind: &'static str,
    parts: Vec<(&'static str, PathStep)>,
}

/// The input given to the probed type, to provoke errors that name its fields or variants.
#[derive(Clone, Copy)]
enum Offer<'a> {
    /// No input; only record which `Deserializer` method the type calls.
    Nothing,
    /// A map with an optional enum tag, followed by these fields.
    Map(Option<(&'static str, &'static str)>, &'a [&'static str]),
    /// A list that is empty or contains only an enum tag.
    List(Option<&'static str>),
    /// An invalid variant name.
    Name,
}

/// The state of one descent into a type along a path.
struct ShapeWalk<'a> {
    path: &'a [PathStep],
    offer: Offer<'a>,
    found: Option<ProbedType>,
    /// The attempt number, which selects the dummy values from `TEXTS` and `BYTES`.
    nth: usize,
}

fn probe_at<T: DeserializeOwned>(path: &[PathStep]) -> Option<ProbedType> {
    (0..TEXTS.len()).find_map(|nth| {
        let mut walk = ShapeWalk { path, offer: Offer::Nothing, found: None, nth };
        go::<T>(&mut walk);
        walk.found
    })
}

/// Returns the field and variant names that the type at `path` reveals in its errors when it is given various inputs.
fn names_from_errors<T: DeserializeOwned>(path: &[PathStep], kind: &str) -> Vec<String> {
    let mut revealed = Vec::new();
    let offered = |offer: Offer<'_>| {
        LESSONS.take();
        go::<T>(&mut ShapeWalk { path, offer, found: None, nth: 0 });
        LESSONS.take()
    };
    // Each error names only one missing field.
    let missing = |tag| {
        let mut fields: Vec<&'static str> = Vec::new();
        loop {
            let Lessons { missing, variants, .. } = offered(Offer::Map(tag, &fields));
            match missing.into_iter().find(|field| !fields.contains(field)) {
                Some(field) if fields.len() < MISSING_MAX => fields.push(field),
                _ => return (fields, variants),
            }
        }
    };
    let (fields, variants) = missing(None);
    revealed.extend(fields.iter().map(|field| (*field).to_owned()));
    if kind == "map" {
        return revealed;
    }
    let names = offered(Offer::Name).variants;
    revealed.extend(offered(Offer::List(None)).lengths.into_iter().map(|length| format!("{length} elements")));
    for variant in variants.iter().chain(&names).copied().flatten().copied() {
        revealed.push(variant.to_owned());
        let tag = fields.first().map(|tag| (*tag, variant));
        revealed.extend(missing(tag).0.into_iter().map(|field| format!("{variant}.{field}")));
        // The length also counts optional fields.
        let lengths = offered(Offer::List(Some(variant))).lengths;
        revealed.extend(lengths.into_iter().map(|length| format!("{variant} with {length} fields")));
    }
    revealed.sort_unstable();
    revealed.dedup();
    revealed
}

fn go<T: DeserializeOwned>(walk: &mut ShapeWalk<'_>) {
    // The result is recorded in `walk`. Errors and panics are expected.
    let _ = panics::caught("describing it", || T::deserialize(Walker { walk, at: 0 }).map(drop));
}

thread_local! {
    /// Information collected from deserialization errors.
    static LESSONS: RefCell<Lessons> = RefCell::default();
}

#[derive(Default)]
struct Lessons {
    missing: Vec<&'static str>,
    variants: Vec<Names>,
    lengths: Vec<String>,
    /// Whether further errors come from an enclosing type instead of the one at the end of the path.
    is_over: bool,
}

/// Records information from an error, unless it comes from an enclosing type.
fn learn(lesson: impl FnOnce(&mut Lessons)) {
    LESSONS.with_borrow_mut(|lessons| {
        if !lessons.is_over {
            lesson(lessons);
        }
    });
}

/// Stops recording errors: the probed value has ended, so later errors come from an enclosing type.
fn over() {
    LESSONS.with_borrow_mut(|lessons| lessons.is_over = true);
}

/// The error that ends a probe. Its findings are in the [`ShapeWalk`].
#[derive(Debug, thiserror::Error)]
#[error("a type is only described")]
struct ProbeError;

impl de::Error for ProbeError {
    fn custom<T: fmt::Display>(_: T) -> Self {
        ProbeError
    }

    fn invalid_type(_: Unexpected<'_>, _: &dyn de::Expected) -> Self {
        ProbeError
    }

    fn invalid_length(_: usize, expected: &dyn de::Expected) -> Self {
        // Extract the length from a text such as "struct Order with 3 elements".
        let text = expected.to_string();
        let length = text.rsplit_once(" with ").and_then(|(_, length)| length.split(' ').next());
        if let Some(length) = length.filter(|length| length.bytes().all(|byte| byte.is_ascii_digit())) {
            learn(|lessons| lessons.lengths.push(length.to_owned()));
        }
        ProbeError
    }

    fn unknown_variant(_: &str, expected: Names) -> Self {
        learn(|lessons| lessons.variants.push(expected));
        ProbeError
    }

    fn missing_field(field: &'static str) -> Self {
        learn(|lessons| lessons.missing.push(field));
        ProbeError
    }
}

/// A deserializer that descends along a path of fields, variants and elements to the type to probe.
struct Walker<'w, 'a> {
    walk: &'w mut ShapeWalk<'a>,
    /// The number of steps taken.
    at: usize,
}

impl<'a> Walker<'_, 'a> {
    /// Returns the next step, or `None` at the end of the path.
    fn step(&self) -> Option<PathStep> {
        self.walk.path.get(self.at).copied()
    }

    fn inside(&mut self) -> Walker<'_, 'a> {
        Walker { at: self.at + 1, walk: self.walk }
    }

    fn filler(&self) -> Filler {
        Filler { nth: self.walk.nth, depth: 0 }
    }

    /// Records the probed type's kind and parts, and returns an error to stop deserializing. Records nothing before the
    /// end of the path, because an enclosing type may continue after an error.
    fn note<T>(self, identity: Option<Name>, kind: &'static str, parts: &[&'static str]) -> Result<T, ProbeError> {
        if self.at == self.walk.path.len() {
            let parts = parts.iter().enumerate().map(|(nth, name)| (*name, nth)).collect();
            self.walk.found.get_or_insert(ProbedType { identity, kind, parts });
        }
        Err(ProbeError)
    }

    fn elements<'de, V: Visitor<'de>>(
        self,
        identity: Option<Name>,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, ProbeError> {
        match self.step() {
            None => self.note(identity, "tuple", &NUMBERS[..length.min(NUMBERS.len())]),
            Some(before) => visitor.visit_seq(Elements { before, walker: Some(self) }),
        }
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        identity: Option<Name>,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, ProbeError> {
        match self.step() {
            None => self.note(identity, "struct", fields),
            Some(nth) => {
                let name = fields.get(nth).ok_or(ProbeError)?;
                visitor.visit_map(ProbedEntry { key: Some(ProbedKey::Field(name)), walker: Some(self) })
            }
        }
    }
}

const NUMBERS: [&str; 16] = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15"];

macro_rules! scalars {
    ($($method:ident $kind:literal),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, ProbeError> {
            self.note(None, $kind, &[])
        })*
    };
}

impl<'de> de::Deserializer<'de> for Walker<'_, '_> {
    type Error = ProbeError;

    scalars! {
        deserialize_bool "bool",
        deserialize_i8 "i8", deserialize_i16 "i16", deserialize_i32 "i32", deserialize_i64 "i64", deserialize_i128 "i128",
        deserialize_u8 "u8", deserialize_u16 "u16", deserialize_u32 "u32", deserialize_u64 "u64", deserialize_u128 "u128",
        deserialize_f32 "f32", deserialize_f64 "f64",
        deserialize_char "char", deserialize_str "text", deserialize_string "text",
        deserialize_bytes "bytes", deserialize_byte_buf "bytes",
        deserialize_unit "unit", deserialize_identifier "name", deserialize_ignored_any "ignored",
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        if self.at < self.walk.path.len() {
            return Err(ProbeError);
        }
        let filler = self.filler();
        match self.walk.offer {
            Offer::Nothing => self.note(None, "any", &[]),
            Offer::Map(tag, fields) => visitor.visit_map(Offered { tag, fields, value: None, filler }),
            Offer::List(tag) => visitor.visit_seq(SeqDeserializer::new(tag.into_iter())),
            Offer::Name => visitor.visit_str(""),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, ProbeError> {
        match self.step() {
            None => self.note(Some(type_name::<V>()), "option", &[""]),
            Some(_) => visitor.visit_some(self.inside()),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, _: V) -> Result<V::Value, ProbeError> {
        self.note(None, "unit struct", &[])
    }

    /// A newtype is encoded as its contents.
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        match self.step() {
            None => self.note(Some(type_name::<V>()), "list", &[""]),
            Some(_) => visitor.visit_seq(Elements { before: 0, walker: Some(self) }),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, ProbeError> {
        self.elements(Some(type_name::<V>()), length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, ProbeError> {
        self.elements(Some(type_name::<V>()), count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        let filler = self.filler();
        match (self.step(), self.walk.offer) {
            (None, Offer::Map(tag, fields)) => visitor.visit_map(Offered { tag, fields, value: None, filler }),
            (None, _) => self.note(Some(type_name::<V>()), "map", &["#key", ""]),
            (Some(0), _) => visitor.visit_map(ProbedEntry { key: Some(ProbedKey::Followed), walker: Some(self) }),
            (Some(_), _) => visitor.visit_map(ProbedEntry { key: Some(ProbedKey::MadeUp), walker: Some(self) }),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: Name, fields: Names, visitor: V) -> Result<V::Value, ProbeError> {
        self.fields(Some(type_name::<V>()), fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, variants: Names, visitor: V) -> Result<V::Value, ProbeError> {
        match self.step() {
            None => self.note(Some(type_name::<V>()), "enum", variants),
            Some(nth) => {
                let name = variants.get(nth).ok_or(ProbeError)?;
                visitor.visit_enum(ProbedVariant { name, walker: self })
            }
        }
    }

    /// Returns `false`, as the MessagePack deserializer for the log does, so that types expect the same representation.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A sequence of `before` dummy elements, followed by the element to descend into.
struct Elements<'w, 'a> {
    before: usize,
    walker: Option<Walker<'w, 'a>>,
}

impl<'de> SeqAccess<'de> for Elements<'_, '_> {
    type Error = ProbeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, ProbeError> {
        if let Some(walker) = self.walker.as_ref().filter(|_| self.before > 0) {
            self.before -= 1;
            return seed.deserialize(walker.filler()).map(Some);
        }
        // End the sequence for types that continue after an error.
        let Some(mut walker) = self.walker.take() else {
            over();
            return Ok(None);
        };
        seed.deserialize(walker.inside()).map(Some)
    }
}

/// A map with a single entry or struct field, whose key or value the probe descends into.
struct ProbedEntry<'w, 'a> {
    key: Option<ProbedKey>,
    walker: Option<Walker<'w, 'a>>,
}

/// The key that a [`ProbedEntry`] offers.
enum ProbedKey {
    Field(&'static str),
    Followed,
    MadeUp,
}

impl<'de> MapAccess<'de> for ProbedEntry<'_, '_> {
    type Error = ProbeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, ProbeError> {
        let (Some(key), Some(walker)) = (self.key.take(), &mut self.walker) else {
            over();
            return Ok(None);
        };
        let key = match key {
            ProbedKey::Field(name) => seed.deserialize(name.into_deserializer()),
            ProbedKey::Followed => seed.deserialize(walker.inside()),
            ProbedKey::MadeUp => seed.deserialize(walker.filler()),
        };
        if key.is_err() {
            self.walker = None;
        }
        key.map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, ProbeError> {
        seed.deserialize(self.walker.take().ok_or(ProbeError)?.inside())
    }
}

/// Access to the enum variant into which the probe descends.
struct ProbedVariant<'w, 'a> {
    name: &'static str,
    walker: Walker<'w, 'a>,
}

impl<'de, 'w, 'a> EnumAccess<'de> for ProbedVariant<'w, 'a> {
    type Error = ProbeError;
    type Variant = VariantContent<'w, 'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, VariantContent<'w, 'a>), ProbeError> {
        let variant = seed.deserialize(self.name.into_deserializer())?;
        Ok((variant, VariantContent(Walker { at: self.walker.at + 1, walk: self.walker.walk })))
    }
}

/// Probes the contents of an enum variant. They occur only in their enum, so they need no `ProbedType::identity`.
struct VariantContent<'w, 'a>(Walker<'w, 'a>);

impl<'de> VariantAccess<'de> for VariantContent<'_, '_> {
    type Error = ProbeError;

    fn unit_variant(self) -> Result<(), ProbeError> {
        self.0.note(None, "nothing", &[])
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, ProbeError> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, ProbeError> {
        self.0.elements(None, length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, ProbeError> {
        self.0.fields(None, fields, visitor)
    }
}

/// A map of fields offered to a type that accepts any input.
struct Offered<'a> {
    tag: Option<(&'static str, &'static str)>,
    fields: &'a [&'static str],
    value: Option<&'static str>,
    filler: Filler,
}

impl<'de> MapAccess<'de> for Offered<'_> {
    type Error = ProbeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, ProbeError> {
        self.value = None;
        let name = if let Some((tag, variant)) = self.tag.take() {
            self.value = Some(variant);
            // The tag is also listed among the missing fields; do not offer it twice.
            self.fields = self.fields.split_first().filter(|(first, _)| **first == tag).map_or(self.fields, |it| it.1);
            tag
        } else if let Some((field, fields)) = self.fields.split_first() {
            self.fields = fields;
            field
        } else {
            return Ok(None);
        };
        seed.deserialize(name.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, ProbeError> {
        match self.value.take() {
            Some(variant) => seed.deserialize(variant.into_deserializer()),
            None => seed.deserialize(self.filler),
        }
    }
}

/// A deserializer that generates minimal dummy values, to get past the elements that precede the probed one.
#[derive(Clone, Copy)]
struct Filler {
    nth: usize,
    depth: u32,
}

impl Filler {
    fn inside(self) -> Result<Filler, ProbeError> {
        if self.depth < DEPTH_MAX { Ok(Filler { depth: self.depth + 1, ..self }) } else { Err(ProbeError) }
    }
}

macro_rules! zeros {
    ($($method:ident $visit:ident $($zero:expr)?),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
            visitor.$visit($($zero)?)
        })*
    };
}

impl<'de> de::Deserializer<'de> for Filler {
    type Error = ProbeError;

    zeros! {
        deserialize_bool visit_bool false,
        deserialize_i8 visit_i8 1, deserialize_i16 visit_i16 1, deserialize_i32 visit_i32 1, deserialize_i64 visit_i64 1,
        deserialize_i128 visit_i128 1, deserialize_u8 visit_u8 1, deserialize_u16 visit_u16 1, deserialize_u32 visit_u32 1,
        deserialize_u64 visit_u64 1, deserialize_u128 visit_u128 1, deserialize_f32 visit_f32 1.0,
        deserialize_f64 visit_f64 1.0, deserialize_char visit_char 'a', deserialize_identifier visit_str "",
        deserialize_option visit_none, deserialize_unit visit_unit, deserialize_ignored_any visit_unit,
    }

    forward! {
        deserialize_str() => deserialize_string(), deserialize_bytes() => deserialize_byte_buf(),
        deserialize_unit_struct(_name: Name) => deserialize_unit(),
        deserialize_tuple_struct(_name: Name, length: usize) => deserialize_tuple(length),
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        match self.nth % 3 {
            0 => visitor.visit_str(TEXTS[self.nth]),
            1 => visitor.visit_u64(1),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_str(TEXTS[self.nth])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_bytes(&[0; 64][..BYTES[self.nth]])
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_newtype_struct(self.inside()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_seq(SeqDeserializer::new(std::iter::empty::<Filler>()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_seq(SeqDeserializer::new(std::iter::repeat_n(self.inside()?, left)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_map(Offered { tag: None, fields: &[], value: None, filler: self })
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: Name, fields: Names, visitor: V) -> Result<V::Value, ProbeError> {
        visitor.visit_map(Offered { tag: None, fields, value: None, filler: self.inside()? })
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, variants: Names, visitor: V) -> Result<V::Value, ProbeError> {
        // The first variant may be recursive, so each attempt picks the next one.
        let name = variants.get(self.nth % variants.len().max(1)).ok_or(ProbeError)?;
        visitor.visit_enum(FilledVariant { name, filler: self.inside()? })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl IntoDeserializer<'_, ProbeError> for Filler {
    type Deserializer = Filler;

    fn into_deserializer(self) -> Filler {
        self
    }
}

struct FilledVariant {
    name: &'static str,
    filler: Filler,
}

impl<'de> EnumAccess<'de> for FilledVariant {
    type Error = ProbeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), ProbeError> {
        Ok((seed.deserialize(self.name.into_deserializer())?, self))
    }
}

impl<'de> VariantAccess<'de> for FilledVariant {
    type Error = ProbeError;

    fn unit_variant(self) -> Result<(), ProbeError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, ProbeError> {
        seed.deserialize(self.filler)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, ProbeError> {
        de::Deserializer::deserialize_tuple(self.filler, length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, ProbeError> {
        de::Deserializer::deserialize_struct(self.filler, "", fields, visitor)
    }
}
