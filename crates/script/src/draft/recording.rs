//! Records what a script reads of a read-only state.
//!
//! Each object and list remembers its own reads, and caches the nested ones that were read. They are collected from the
//! root after the run. A value that the script has kept from an earlier run is not reached, and cannot have changed.

use std::sync::Arc;

use rquickjs::{Ctx, Value};

use super::lookup::with_name;
use crate::draft::ffi::{Atom, JsEngine, PropertyKey, Thrown};
use crate::draft::types::{Drafts, ObjectReads, TreeView};
use crate::tree::Tree;
use crate::tree::reads::{ChildKey, Fact, ReadSet};

/// An object or list of which more keys are read counts as read whole.
const KEYS_MAX: usize = 64;

/// Once a run has this many reads, each further object or list counts as read whole.
const READS_MAX: usize = 256;

/// The ways in which a script can read the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateAccess {
    Value,
    Existence,
    Length,
    /// Lists the keys.
    Scan,
    Copy,
    /// Converts the value to JSON or to a tree.
    Conversion,
}

#[cfg(test)]
thread_local! {
    /// A planted bug: accesses of this kind are not recorded.
    pub(crate) static MISSED: std::cell::Cell<Option<StateAccess>> = const { std::cell::Cell::new(None) };
}

impl TreeView {
    pub(super) fn is_recording(&self) -> bool {
        matches!(*self.seen.borrow(), ObjectReads::Keys { .. })
    }

    pub(super) fn start_recording(&self) {
        self.seen.replace(ObjectReads::Keys { keys: Vec::new(), has_length: false });
    }

    /// Records an access to the key `name`, or else to the whole value.
    #[inline]
    pub(super) fn record(&self, access: StateAccess, name: Option<&Atom>) {
        if !self.is_recording() {
            return;
        }
        let is_list = self.is_list();
        let access = if is_list && name.is_some_and(Atom::is_length) { StateAccess::Length } else { access };
        #[cfg(test)]
        if MISSED.get() == Some(access) {
            return;
        }
        let seen = &mut *self.seen.borrow_mut();
        let ObjectReads::Keys { keys, has_length } = seen else { return };
        match name {
            Some(_) if access == StateAccess::Length => *has_length = true,
            // A method of lists.
            Some(name) if is_list && name.index().is_none() => {}
            Some(name) => match keys.iter().position(|(known, _)| known.raw() == name.raw()) {
                Some(nth) => keys[nth].1 |= access == StateAccess::Value,
                None if keys.len() < KEYS_MAX => keys.push((name.clone(), access == StateAccess::Value)),
                None => *seen = ObjectReads::Whole,
            },
            None => *seen = ObjectReads::Whole,
        }
    }

    fn collect(&self, engine: JsEngine<'_>, step: ChildKey, reads: &mut ReadSet) -> Result<(), Thrown> {
        let seen = self.seen.replace(ObjectReads::Whole);
        let inner = self.inner.borrow();
        let tree = &inner.tree;
        let (keys, has_length) = match seen {
            ObjectReads::Keys { keys, has_length } if reads.0.len() + keys.len() < READS_MAX => (keys, has_length),
            _ => {
                reads.0.push((step, Fact::Is(tree.clone())));
                return Ok(());
            }
        };
        let parts = keys.len();
        reads.0.reserve(1 + parts);
        reads.0.push(match tree.is_list() {
            true => (step, Fact::List { parts, length: has_length.then(|| tree.len()) }),
            false => (step, Fact::Object { parts }),
        });
        for (name, is_value) in keys {
            let (step, found, is_symbol) = engine.with_key(&name, |key| match key {
                PropertyKey::Index(nth) if tree.is_list() => {
                    (ChildKey::Item(nth as usize), tree.item(nth as usize), false)
                }
                key => with_name(key, |name| {
                    (ChildKey::Property(Tree::text(name.text())), tree.get(name), matches!(key, PropertyKey::Symbol))
                }),
            })?;
            let part = inner.values.get(&name).filter(|_| is_value).and_then(|entry| self.drafts.view(&entry.value));
            match (part, found) {
                // No state has a symbol as a key. An object has no items, so this fact always holds.
                _ if is_symbol => reads.0.push((ChildKey::Item(0), Fact::Missing)),
                (Some(part), _) => part.collect(engine, step, reads)?,
                (None, Some(value)) => {
                    reads.0.push((step, if is_value { Fact::Is(value.clone()) } else { Fact::Exists }))
                }
                (None, None) => reads.0.push((step, Fact::Missing)),
            }
        }
        Ok(())
    }
}

impl Drafts {
    /// Like [`lend`](Self::lend), and records the reads for [`reads`](Self::reads).
    pub(crate) fn lend_recording<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: &Tree) -> rquickjs::Result<Value<'js>> {
        let lent = self.lend(ctx, state)?;
        self.view(&JsEngine::of(ctx).hold_value(&lent)).into_iter().for_each(TreeView::start_recording);
        Ok(lent)
    }

    /// Ends the recording, and returns what was read of `state` through `lent`.
    pub(crate) fn reads(&self, lent: &Value<'_>, state: &Tree) -> rquickjs::Result<ReadSet> {
        let engine = JsEngine::of(lent.ctx());
        let mut reads = ReadSet::default();
        match self.view(&engine.hold_value(lent)) {
            Some(view) => view.collect(engine, ChildKey::Root, &mut reads)?,
            None => reads.0.push((ChildKey::Root, Fact::Is(state.clone()))),
        }
        Ok(reads)
    }
}
