//! Looks up JavaScript property names in a `Tree`, the Rust form of the state.

use crate::draft::ffi::{Atom, Engine, Key, Thrown};
use crate::tree::{Name, Tree};

/// Returns the property or item of `tree` that `name` refers to.
pub(super) fn find<'a>(engine: Engine<'_>, tree: &'a Tree, name: &Atom) -> Result<Option<&'a Tree>, Thrown> {
    engine.with_key(name, |key| match (key, tree.is_list()) {
        (Key::Index(nth), true) => tree.item(nth as usize),
        (_, true) | (Key::Symbol, _) => None,
        (key, false) => with_name(key, |name| tree.get(name)),
    })
}

/// Calls `see` with `key` as an object's property name. A symbol becomes the empty name.
pub(super) fn with_name<R>(key: Key<'_>, see: impl FnOnce(Name<'_>) -> R) -> R {
    match key {
        Key::Index(index) => see(Name::new(itoa::Buffer::new().format(index).as_bytes())),
        Key::Name(name) => see(Name::new(name)),
        Key::Symbol => see(Name::new(b"")),
    }
}
