//! Looks up JavaScript property names in a `Tree`, the Rust form of the state.

use crate::draft::ffi::{Atom, JsEngine, PropertyKey, Thrown};
use crate::tree::{Name, Tree};

/// Returns the property or item of `tree` that `name` refers to.
pub(super) fn find<'a>(engine: JsEngine<'_>, tree: &'a Tree, name: &Atom) -> Result<Option<&'a Tree>, Thrown> {
    engine.with_key(name, |key| match (key, tree.is_list()) {
        (PropertyKey::Index(nth), true) => tree.item(nth as usize),
        (_, true) | (PropertyKey::Symbol, _) => None,
        (key, false) => with_name(key, |name| tree.get(name)),
    })
}

/// Calls `see` with `key` as an object's property name. A symbol becomes the empty name.
pub(super) fn with_name<R>(key: PropertyKey<'_>, see: impl FnOnce(Name<'_>) -> R) -> R {
    match key {
        PropertyKey::Index(index) => see(Name::new(itoa::Buffer::new().format(index).as_bytes())),
        PropertyKey::Name(name) => see(Name::new(name)),
        PropertyKey::Symbol => see(Name::new(b"")),
    }
}
