//! A short array of properties: a small object, or a leaf of a large one.

use triomphe::{Arc, ThinArc};

use super::keys::{Name, PackedNames};

/// Names and their values, copied on write if shared.
#[derive(Clone)]
pub(crate) struct Slots<V>(ThinArc<PackedNames, V>);

impl<V: Clone + Default> Slots<V> {
    /// Pairs names with their values. Panics unless there is one value for each name.
    pub(super) fn new(keys: PackedNames, values: impl IntoIterator<Item = V, IntoIter: ExactSizeIterator>) -> Slots<V> {
        let values = values.into_iter();
        assert_eq!(keys.len(), values.len(), "each name has a value");
        Slots(ThinArc::from_header_and_iter(keys, values))
    }

    pub(super) fn keys(&self) -> &PackedNames {
        &self.0.header.header
    }

    pub(super) fn values(&self) -> &[V] {
        &self.0.slice
    }

    pub(super) fn get(&self, name: Name<'_>) -> Option<&V> {
        self.keys().position(name).map(|nth| &self.values()[nth])
    }

    /// Changes a value in place.
    pub(super) fn change<R>(&mut self, nth: usize, change: impl FnOnce(&mut V) -> R) -> R {
        self.own();
        self.0.with_arc_mut(|slots| {
            let slots = Arc::get_mut(slots).expect("it was copied if it was shared");
            change(&mut slots.slice_mut()[nth])
        })
    }

    /// Returns new slots with the names `keys`, and with `value` inserted at `nth` or, for `None`, the value at `nth`
    /// removed. May move the values out of `self`.
    pub(super) fn resized(&mut self, keys: PackedNames, nth: usize, value: Option<V>) -> Slots<V> {
        let mut values = self.take();
        match value {
            Some(value) => values.insert(nth, value),
            None => drop(values.remove(nth)),
        }
        Slots::new(keys, values)
    }

    /// Moves the values out, or clones them if they are shared.
    pub(super) fn take(&mut self) -> Vec<V> {
        // Reserve space for one insertion.
        let mut values = Vec::with_capacity(self.values().len() + 1);
        let is_taken = self.0.with_arc_mut(|slots| {
            let slots = Arc::get_mut(slots)?;
            values.extend(slots.slice_mut().iter_mut().map(std::mem::take));
            Some(())
        });
        if is_taken.is_none() {
            values.extend_from_slice(self.values());
        }
        values
    }

    /// Identifies the storage, without reading it.
    pub(super) fn address(&self) -> usize {
        self.0.heap_ptr().addr()
    }

    pub(super) fn is_same(&self, other: &Slots<V>) -> bool {
        self.0.heap_ptr() == other.0.heap_ptr()
    }

    fn own(&mut self) {
        if ThinArc::strong_count(&self.0) != 1 {
            *self = Slots::new(self.keys().clone(), self.values().iter().cloned());
        }
    }
}
