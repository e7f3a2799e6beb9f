//! Shallow copies of views. A copy shares the identity of its nested objects with its source until they are
//! replaced.

use crate::draft::access::Lent;
use crate::draft::aliases::{CopyOrigin, CopyOrigins, ListSplice, before, places};
use crate::draft::ffi::{Atom, JsEngine, OwnedValue, Thrown};
use crate::draft::overlay::{OverlayEntry, index};
use crate::draft::recording::StateAccess;
use crate::draft::types::{ENTRY_BYTES, Since, TreeView};
use crate::tree::Tree;

impl Since {
    /// Remembers the nested views among removed or replaced entries, because copies may still share them.
    pub(super) fn leave(&mut self, gone: &[OverlayEntry]) {
        let version = self.edits.len();
        let views = gone.iter().filter(|entry| !entry.is_written);
        self.gone.extend(views.map(|entry| ((version, entry.name.raw()), (entry.name.clone(), entry.value.clone()))));
    }

    pub(super) fn edit(&mut self, edit: ListSplice) {
        self.edits.push(edit);
    }

    pub(super) fn each_held(&self, see: impl FnMut(&OwnedValue)) {
        self.gone.values().map(|(_, gone)| gone).for_each(see);
    }
}

impl TreeView {
    /// Creates a shallow copy of this view or, for a list, of the range `part`.
    pub(in crate::draft) fn copy(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        part: Option<(usize, usize)>,
    ) -> Result<TreeView, Thrown> {
        self.holds(engine)?;
        self.record(StateAccess::Copy, None);
        self.note_listing();
        let origins = {
            let inner = &mut *self.inner.borrow_mut();
            if inner.is_copied {
                inner.origins.clone()
            } else {
                let version = inner.since.get_or_insert_default().edits.len();
                CopyOrigins::new(
                    object.clone(),
                    if self.lent() == Lent::Copy { Lent::Read } else { self.lent() },
                    version,
                )
            }
        };
        let inner = self.inner.borrow();
        let tree = part.map_or_else(|| inner.tree.clone(), |(from, to)| inner.tree.part(from, to));
        let mut copy = TreeView::new(engine, &self.drafts, tree, Lent::Copy, self.depth)?;
        let theirs = copy.inner.get_mut();
        theirs.values = match part {
            None => inner.values.clone(),
            Some((from, to)) => inner.values.part(engine, from, to),
        };
        theirs.is_copied = true;
        theirs.origins = match part {
            None => origins,
            Some((from, to)) => origins.part(from, to),
        };
        if !theirs.account.take(ENTRY_BYTES * theirs.values.len()) {
            return Err(engine.throw_out_of_memory());
        }
        Ok(copy)
    }

    /// Appends all items of another list to this copy.
    pub(in crate::draft) fn append(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        other: &TreeView,
    ) -> Result<(), Thrown> {
        // Shared items take no memory here, but each one does when the state is serialized or traversed.
        let length = self.inner.borrow().tree.len() + other.inner.borrow().tree.len();
        if !self.drafts.memory.grants(length.saturating_mul(size_of::<Tree>())) {
            return Err(engine.throw_out_of_memory());
        }
        let other = other.copy(engine, object, None)?;
        let mut other = other.inner.borrow_mut();
        let inner = &mut *self.inner.borrow_mut();
        let length = inner.tree.len();
        let added = other.tree.len();
        inner.values.append(engine, length, &other.values);
        inner.origins.splice(length, length, 0, added, &other.origins);
        inner.tree.splice(length, 0, std::mem::take(&mut other.tree));
        Ok(())
    }

    /// Returns the view of the nested value `tree` that a copy shares with this view, so that both yield the same
    /// JavaScript object. `name` is its name in the copy, and `from` says where it was copied from.
    pub(super) fn common_part(
        &self,
        engine: JsEngine<'_>,
        name: &Atom,
        from: &CopyOrigin,
        tree: &Tree,
    ) -> Result<Option<OwnedValue>, Thrown> {
        let is_it = |held: &OwnedValue| {
            let is_it = self.drafts.view(held)?.inner.borrow().original().is_same(tree);
            is_it.then(|| held.clone())
        };
        let (place, name, is_here) = {
            let inner = self.inner.borrow();
            if !inner.tree.is_object() && !inner.tree.is_list() {
                // The action is over.
                return Ok(None);
            }
            let since = inner.since.as_ref().expect("there is a copy");
            let mut last = (from.version, name.clone());
            for (version, nth) in places(&since.edits, from.version, from.nth) {
                if inner.tree.is_list() {
                    last = (version, index(engine, nth));
                }
                if let Some(known) = since.gone.get(&(version, last.1.raw())).and_then(|(_, gone)| is_it(gone)) {
                    return Ok(Some(known));
                }
            }
            let (version, name) = last;
            let is_here = version == since.edits.len()
                && match inner.values.get(&name) {
                    Some(entry) if entry.is_written => false,
                    Some(entry) => return Ok(is_it(&entry.value)),
                    None => inner.find(engine, &name)?.is_some_and(|ours| ours.is_same(tree)),
                };
            ((version, name.raw()), name, is_here)
        };
        if is_here {
            return self.part(engine, &name, tree.clone()).map(Some);
        }
        // The value was removed before it was first read. Record its view, because other copies may share it.
        let part =
            self.drafts.show(engine, TreeView::new(engine, &self.drafts, tree.clone(), from.lent, self.depth + 1)?)?;
        let since = &mut self.inner.borrow_mut().since;
        since.get_or_insert_default().gone.insert(place, (name, part.clone()));
        Ok(Some(part))
    }

    /// Makes this copy hold every existing view of the nested objects that it shares with its sources, so that changes
    /// made through those views count for the copy too.
    pub(in crate::draft) fn gather(&self, engine: JsEngine<'_>) -> Result<(), Thrown> {
        let (pieces, is_list) = {
            let inner = self.inner.borrow();
            (inner.origins.pieces(inner.tree.len().max(1)), inner.tree.is_list())
        };
        for (start, end, from) in pieces {
            let Some(origin) = self.drafts.view(&from.view) else { continue };
            origin.gather(engine)?;
            for (name, version, value) in origin.parts() {
                let name = if is_list {
                    let nth = name.index().and_then(|nth| origin.index_at(from.version, version, nth));
                    let here = nth.and_then(|nth| nth.checked_sub(from.nth)).map(|nth| nth + start);
                    let Some(here) = here.filter(|here| *here < end) else { continue };
                    index(engine, here)
                } else {
                    name
                };
                let is_missing = {
                    let inner = self.inner.borrow();
                    !inner.values.has(&name) && inner.find(engine, &name)?.is_some()
                };
                if is_missing {
                    self.keep(engine, &name, value, false)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the existing views of nested objects, including removed ones, each with its name and the edit count
    /// at which it had that name.
    fn parts(&self) -> Vec<(Atom, usize, OwnedValue)> {
        let inner = self.inner.borrow();
        let Some(since) = &inner.since else { return Vec::new() };
        let there = inner.values.iter().filter(|entry| !entry.is_written);
        let there = there.map(|entry| (entry.name, since.edits.len(), entry.value));
        let gone = since.gone.iter().map(|((version, _), (name, value))| (name.clone(), *version, value.clone()));
        there.chain(gone).collect()
    }

    /// Maps the index `nth` after `later` edits to the same item's index after `earlier` edits.
    fn index_at(&self, earlier: usize, later: usize, nth: usize) -> Option<usize> {
        let inner = self.inner.borrow();
        // An item that was removed before the copy was made is not in the copy.
        before(inner.since.as_ref()?.edits.get(earlier..later)?, nth)
    }
}
