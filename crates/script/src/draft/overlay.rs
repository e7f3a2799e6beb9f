//! JavaScript values that take precedence over the stored contents of one object or list of the state: values that the
//! script wrote, and cached wrappers (views) of nested objects.

use std::collections::BTreeMap;

use rquickjs::qjs::JSAtom;

use crate::draft::ffi::{Atom, JsEngine, OwnedValue};

/// A JavaScript value that takes precedence over one stored property or list item of the state.
#[derive(Clone)]
pub(super) struct OverlayEntry {
    pub(super) name: Atom,
    pub(super) value: OwnedValue,
    /// Whether the script wrote the value. Otherwise it is a cached wrapper of the nested object or list stored under
    /// this name.
    pub(super) is_written: bool,
}

/// The written and cached JavaScript values of one object or list of the state. A splice renumbers only the side with
/// fewer items, so a long queue stays cheap.
#[derive(Clone, Default)]
pub(super) struct Overlay {
    /// The entries, keyed by their name's atom id plus the offset `moved`, which lets a splice renumber many at once.
    entries: BTreeMap<JSAtom, OverlayEntry>,
    moved: JSAtom,
}

impl Overlay {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, name: &Atom) -> Option<&OverlayEntry> {
        self.entries.get(&self.key(name))
    }

    pub(super) fn has(&self, name: &Atom) -> bool {
        self.entries.contains_key(&self.key(name))
    }

    /// Returns the previous entry, if any.
    pub(super) fn insert(&mut self, entry: OverlayEntry) -> Option<OverlayEntry> {
        let key = self.key(&entry.name);
        let name = entry.name.clone();
        self.entries.insert(key, entry).map(|before| OverlayEntry { name, ..before })
    }

    pub(super) fn remove(&mut self, name: &Atom) -> Option<OverlayEntry> {
        self.entries.remove(&self.key(name)).map(|entry| OverlayEntry { name: name.clone(), ..entry })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = OverlayEntry> {
        self.entries.iter().map(|(key, entry)| self.named(*key, entry.clone()))
    }

    pub(super) fn each_held(&self, see: impl FnMut(&OwnedValue)) {
        self.entries.values().map(|entry| &entry.value).for_each(see);
    }

    /// Returns the entries of the items `from..to`, renumbered from 0.
    pub(super) fn part(&self, engine: JsEngine<'_>, from: usize, to: usize) -> Overlay {
        let first = self.key(&index(engine, from));
        let entries = self.entries.range(first..self.key(&index(engine, to.max(from))));
        let entries = entries.map(|(key, entry)| (*key, entry.clone())).collect();
        // The entry with the key `first` becomes item 0.
        Overlay { entries, moved: first.wrapping_sub(index(engine, 0).raw()) }
    }

    /// Appends the entries of another list to this list of `length` items.
    pub(super) fn append(&mut self, engine: JsEngine<'_>, length: usize, other: &Overlay) {
        for entry in other.iter() {
            let nth = entry.name.index().expect("a list has items only");
            self.insert(OverlayEntry { name: index(engine, nth + length), ..entry });
        }
    }

    /// Removes and returns the entries of `removed` items at `at`, leaving space for `added` items. The list has
    /// `length` items.
    pub(super) fn splice(
        &mut self,
        engine: JsEngine<'_>,
        length: usize,
        at: usize,
        removed: usize,
        added: usize,
    ) -> Vec<OverlayEntry> {
        let first = self.key(&index(engine, at));
        let behind = self.key(&index(engine, at + removed));
        let gone: Vec<_> = self.entries.range(first..behind).map(|(key, _)| *key).collect();
        let gone =
            gone.into_iter().filter_map(|key| self.entries.remove(&key).map(|entry| self.named(key, entry))).collect();
        if added == removed {
            return gone;
        }
        let by = index(engine, added).raw().wrapping_sub(index(engine, removed).raw());
        let mut others = Vec::new();
        if at < length - at - removed {
            while let Some(entry) = self.entries.first_entry().filter(|entry| *entry.key() < first) {
                let (key, entry) = entry.remove_entry();
                others.push((key.wrapping_sub(by), entry));
            }
            self.moved = self.moved.wrapping_sub(by);
        } else {
            while let Some(entry) = self.entries.last_entry().filter(|entry| *entry.key() >= behind) {
                let (key, entry) = entry.remove_entry();
                others.push((key.wrapping_add(by), entry));
            }
        }
        self.entries.extend(others);
        gone
    }

    fn key(&self, name: &Atom) -> JSAtom {
        name.raw().wrapping_add(self.moved)
    }

    /// Updates an entry's name to its current index.
    fn named(&self, key: JSAtom, entry: OverlayEntry) -> OverlayEntry {
        match key.wrapping_sub(self.moved) {
            name if name == entry.name.raw() => entry,
            name => OverlayEntry { name: entry.name.other_item(name), ..entry },
        }
    }
}

/// Returns the atom of a list index.
pub(super) fn index(engine: JsEngine<'_>, nth: usize) -> Atom {
    engine.index(u32::try_from(nth).expect("a list has fewer items"))
}
