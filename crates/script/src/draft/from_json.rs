//! Parses the JSON of actions and arguments into QuickJS values.
//!
//! Every node parses every action, so this path is optimized. Property names repeat, usually in the same order, so they
//! are cached, as are QuickJS's shapes (hidden classes) for objects with those names.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use rquickjs::qjs::{self, JSAtom};
use serde::de::{DeserializeSeed, Deserializer, SeqAccess, Visitor};

use crate::base::json::{BuildResult, DEPTH_MAX, JsonWalk, Maker, Scalar};
use crate::draft::ffi::{Atom, JsEngine, OwnedValue, Thrown};
use crate::tree::Tree;

/// Limits on the number and length of cached names, which are kept for the life of the heap.
const NAMES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 64;

/// Maximum number of properties of an object whose QuickJS shape (hidden class) is cached. The cost of caching grows
/// with that number.
const SHAPE_MAX: usize = 32;

/// Property flags: `WRITABLE` for an ordinary assigned property, and `FROZEN` for a property of a frozen object.
const WRITABLE: u32 = qjs::JS_PROP_C_W_E;
const FROZEN: u32 = qjs::JS_PROP_ENUMERABLE;

/// A heap's cache of property names.
#[derive(Default)]
pub(super) struct NameCache(Mutex<KnownNames>);

/// The contents of a [`NameCache`].
#[derive(Default)]
struct KnownNames {
    names: Vec<(Box<[u8]>, JSAtom)>,
    /// Index of the name that is expected next: the one cached after the last match.
    next: usize,
    /// Set when a name is added, and cleared once the object layouts of an action have been cached.
    is_new: bool,
}

impl KnownNames {
    fn atom(&mut self, engine: JsEngine<'_>, name: &[u8]) -> Result<Atom, Thrown> {
        let is_it = |nth: &usize| &*self.names[*nth].0 == name;
        let nth = Some(self.next).filter(|nth| *nth < self.names.len() && is_it(nth));
        if let Some(nth) = nth.or_else(|| (0..self.names.len()).find(is_it)) {
            self.next = nth + 1;
            return Ok(engine.kept_atom(self.names[nth].1));
        }
        let atom = engine.name(name)?;
        if name.len() <= NAME_BYTES_MAX && self.names.len() < NAMES_MAX {
            self.names.push((name.into(), atom.clone().into_raw()));
            self.next = self.names.len();
            self.is_new = true;
        }
        Ok(atom)
    }
}

impl NameCache {
    /// Parses a JSON array of arguments. Returns `None` if the caller should fall back to QuickJS's own parser, as for
    /// duplicate keys or very deep nesting. A QuickJS error is left as the pending exception.
    pub(super) fn arguments(&self, engine: JsEngine<'_>, text: &str) -> Option<Vec<OwnedValue>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let maker = &mut JsValueMaker { engine, known: &mut known, flags: WRITABLE };
        let arguments = ArgumentsVisitor(JsonWalk { maker, levels: DEPTH_MAX + 1 });
        serde_json::Deserializer::from_str(text).deserialize_seq(arguments).ok()
    }

    /// Parses an action and freezes it. Returns `None` if the caller should fall back to QuickJS's own parser.
    pub(super) fn action(&self, engine: JsEngine<'_>, text: &str) -> Option<OwnedValue> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let maker = &mut JsValueMaker { engine, known: &mut known, flags: FROZEN };
        let walk = JsonWalk { maker, levels: DEPTH_MAX + 1 };
        let action = walk.deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
        if std::mem::take(&mut known.is_new) {
            remember_shapes(engine, &action).ok()?;
        }
        Some(action)
    }
}

/// Keeps alive the QuickJS shapes (hidden classes) that an object passes through as its properties are added. Otherwise
/// the engine frees a shape with its last object, and rebuilds it for the next one.
fn remember_shapes(engine: JsEngine<'_>, object: &OwnedValue) -> Result<(), Thrown> {
    if engine.is_array(object) || object.kind() != crate::draft::ffi::JsValueKind::Object {
        return Ok(());
    }
    let names = engine.names(object)?;
    if names.len() > SHAPE_MAX {
        return Ok(());
    }
    for flags in [WRITABLE, FROZEN] {
        for length in 1..=names.len() {
            let shaped = engine.new_object()?;
            for name in &names[..length] {
                engine.define(&shaped, name, &engine.undefined(), flags)?;
            }
            engine.ask("keep", &shaped)?;
        }
    }
    Ok(())
}

/// Builds QuickJS values while JSON is parsed.
struct JsValueMaker<'a, 'e> {
    engine: JsEngine<'e>,
    known: &'a mut KnownNames,
    flags: u32,
}

impl Maker for JsValueMaker<'_, '_> {
    type Value = OwnedValue;
    type Object = OwnedValue;
    type Name = Atom;

    fn scalar(&mut self, scalar: Scalar<'_>) -> BuildResult<OwnedValue> {
        Ok(match scalar {
            Scalar::Null => self.engine.scalar(&Tree::Null),
            Scalar::Bool(flag) => self.engine.scalar(&Tree::Bool(flag)),
            Scalar::Number(number) => self.engine.scalar(&Tree::Number(number)),
            Scalar::Text(text) => self.engine.text(text.as_bytes()),
        }?)
    }

    fn list(&mut self, items: Vec<OwnedValue>) -> BuildResult<OwnedValue> {
        let list = self.engine.new_list(items)?;
        if self.flags == FROZEN {
            self.engine.freeze(&list)?;
        }
        Ok(list)
    }

    fn begin(&mut self) -> BuildResult<OwnedValue> {
        Ok(self.engine.new_object()?)
    }

    fn name(&mut self, _: &mut OwnedValue, name: &str) -> BuildResult<Atom> {
        Ok(self.known.atom(self.engine, name.as_bytes())?)
    }

    fn add(&mut self, object: &mut OwnedValue, name: Atom, value: OwnedValue) -> BuildResult<()> {
        // A duplicate key cannot be redefined. Leave it to the engine's parser.
        let is_new = self.engine.define(object, &name, &value, self.flags)?;
        if is_new { Ok(()) } else { Err("a name comes twice") }
    }

    fn finish(&mut self, object: OwnedValue) -> BuildResult<OwnedValue> {
        if self.flags == FROZEN {
            self.engine.close(&object);
        }
        Ok(object)
    }
}

/// Converts to a generic error message. The details stay in QuickJS's pending exception.
impl From<Thrown> for &'static str {
    fn from(_: Thrown) -> Self {
        "an exception is pending"
    }
}

/// Parses a JSON array into a `Vec` of its items.
struct ArgumentsVisitor<'a, 'e>(JsonWalk<'a, JsValueMaker<'a, 'e>>);

impl<'de> Visitor<'de> for ArgumentsVisitor<'_, '_> {
    type Value = Vec<OwnedValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("arguments")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, items: A) -> Result<Vec<OwnedValue>, A::Error> {
        self.0.items(items)
    }
}
