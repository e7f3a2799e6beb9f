//! Property reads and writes on views, the JavaScript objects through which a script sees its state.
//!
//! A view stores written values, and the views of nested objects and lists, as engine values alongside its tree.
//! They are merged into the tree when the action ends (`finalize.rs`), so a reducer that throws changes nothing. Only
//! adding or removing a key changes the view's own copy of the tree at once, because key order matters.
//!
//! Do not call into the engine while a view is mutably borrowed: the engine may collect garbage, which reads all
//! views.

mod copy;

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rquickjs::qjs;

use super::lookup::{find, with_name};
use crate::draft::access::Lent;
use crate::draft::aliases::{CopyOrigins, ListSplice};
use crate::draft::copy_lint::LARGE;
use crate::draft::ffi::{Atom, JsEngine, JsValueKind, OwnedValue, PropertyKey, Thrown};
use crate::draft::overlay::{Overlay, OverlayEntry, index};
use crate::draft::recording::StateAccess;
use crate::draft::types::{Drafts, ENTRY_BYTES, Inner, MemoryCharge, ObjectReads, TreeView, VIEW_BYTES};
use crate::tree::Tree;

/// Property flags reported to the engine.
const WRITABLE: u32 = qjs::JS_PROP_C_W_E;
const READ_ONLY: u32 = qjs::JS_PROP_ENUMERABLE;

const HOLES: &str = "a list in the state cannot have holes: push items, or write null";

/// The most items by which one write may extend a list past its end. Native `splice` and `unshift` need no more,
/// because QuickJS passes no more arguments to a function.
const GAP_MAX: usize = 1 << 16;

impl TreeView {
    pub(super) fn new(
        engine: JsEngine<'_>,
        drafts: &Arc<Drafts>,
        tree: Tree,
        lent: Lent,
        depth: usize,
    ) -> Result<TreeView, Thrown> {
        let mut account = MemoryCharge::new(drafts);
        if !account.take(VIEW_BYTES) {
            return Err(engine.throw_out_of_memory());
        }
        let inner = Inner {
            tree,
            before: None,
            values: Overlay::default(),
            origins: CopyOrigins::default(),
            is_copied: false,
            since: None,
            is_frozen: false,
            found: None,
            reads: 0,
            is_changed: false,
            is_busy: false,
            account,
        };
        Ok(TreeView {
            drafts: drafts.clone(),
            lent: Cell::new(lent),
            depth,
            inner: RefCell::new(inner),
            seen: RefCell::new(ObjectReads::Whole),
        })
    }

    pub(super) fn lent(&self) -> Lent {
        self.lent.get()
    }

    /// Replaces the contents of this object or list with `tree`, and makes it read-only.
    pub(super) fn seal(&self, tree: Tree) {
        self.lent.set(Lent::Read);
        let before = {
            let Inner { tree: before, values, .. } = &mut *self.inner.borrow_mut();
            (std::mem::replace(before, tree), std::mem::take(values))
        };
        drop(before);
    }

    pub(super) fn is_list(&self) -> bool {
        self.inner.borrow().tree.is_list()
    }

    /// Calls `see` with each engine value that the view holds a reference to.
    pub(super) fn each_held(&self, mut see: impl FnMut(&OwnedValue)) {
        // An allocation can start the garbage collector while this view is being changed. Values that it is not shown
        // count as referenced from outside, and stay alive.
        let Ok(inner) = self.inner.try_borrow() else { return };
        inner.values.each_held(&mut see);
        inner.origins.each_held(&mut see);
        if let Some(since) = &inner.since {
            since.each_held(&mut see);
        }
    }

    /// Throws if the view was given to a reducer run that has ended.
    pub(super) fn holds(&self, engine: JsEngine<'_>) -> Result<(), Thrown> {
        match self.lent() {
            Lent::Draft(action) if action != self.drafts.action.load(Relaxed) => Err(engine.throw_draft_error("over")),
            _ => Ok(()),
        }
    }

    pub(super) fn has(&self, engine: JsEngine<'_>, name: &Atom) -> Result<bool, Thrown> {
        self.holds(engine)?;
        self.record(StateAccess::Existence, Some(name));
        let inner = self.inner.borrow();
        Ok(inner.values.has(name) || inner.find(engine, name)?.is_some() || (inner.tree.is_list() && name.is_length()))
    }

    /// Counts a property read, to detect a reducer that iterates over a large value and warn about copying.
    fn was_read(&self, engine: JsEngine<'_>) {
        if !self.drafts.advice.is_watched() {
            return;
        }
        let is_walk = {
            let Inner { reads, tree, .. } = &mut *self.inner.borrow_mut();
            *reads += 1;
            tree.len() >= LARGE && *reads == tree.len() / 2
        };
        if is_walk {
            self.drafts.advice.walks(engine);
        }
    }

    /// Returns the value and flags of a property.
    pub(super) fn get(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        name: &Atom,
    ) -> Result<Option<(OwnedValue, u32)>, Thrown> {
        self.holds(engine)?;
        self.was_read(engine);
        self.record(StateAccess::Value, Some(name));
        if let Some(value) = self.drafts.special(engine, object, name, self.is_list())? {
            return Ok(Some((value, 0)));
        }
        let (found, flags) = {
            let inner = self.inner.borrow();
            let flags = if self.lent() == Lent::Read || inner.is_frozen { READ_ONLY } else { WRITABLE };
            if let Some(entry) = inner.values.get(name) {
                let value = entry.value.clone();
                let is_stored = entry.is_written && value.is_ordinary() && matches!(self.lent(), Lent::Draft(_));
                drop(inner);
                if is_stored {
                    self.drafts.note_read(engine, &value)?;
                }
                return Ok(Some((value, flags)));
            }
            if inner.tree.is_list() && name.is_length() {
                return Ok(Some((engine.number(inner.tree.len()), flags & qjs::JS_PROP_WRITABLE)));
            }
            (inner.find(engine, name)?.cloned(), flags)
        };
        match found {
            None => Ok(None),
            Some(tree) if tree.is_object() || tree.is_list() => Ok(Some((self.part(engine, name, tree)?, flags))),
            Some(scalar) => {
                self.inner.borrow_mut().found = Some(name.clone());
                Ok(Some((engine.scalar(&scalar)?, flags)))
            }
        }
    }

    /// Creates and caches the view of a nested object or list, so that its identity is stable.
    fn part(&self, engine: JsEngine<'_>, name: &Atom, tree: Tree) -> Result<OwnedValue, Thrown> {
        let nth = if self.is_list() { name.index().unwrap_or_default() } else { 0 };
        let origin = self.inner.borrow().origins.find(nth);
        let theirs = match origin.as_ref().and_then(|origin| Some((origin, self.drafts.view(&origin.view)?))) {
            Some((origin, view)) => view.common_part(engine, name, origin, &tree)?,
            None => None,
        };
        let lent = origin.map_or_else(|| self.lent(), |origin| origin.lent);
        let part = match theirs {
            Some(part) => part,
            None => {
                let part = TreeView::new(engine, &self.drafts, tree, lent, self.depth + 1)?;
                if self.is_recording() {
                    part.start_recording();
                }
                self.drafts.show(engine, part)?
            }
        };
        self.keep(engine, name, part.clone(), false)?;
        Ok(part)
    }

    /// Releases an entry that was removed or replaced. If it is a nested view and this view has copies, remembers it
    /// for them.
    fn leave(&self, gone: Option<OverlayEntry>) {
        if let Some(since) = &mut self.inner.borrow_mut().since {
            since.leave(gone.as_slice());
        }
        // Drop only after the borrow ends: freeing the value may re-enter this view.
        drop(gone);
    }

    /// Stores the JavaScript value of property `name` alongside the tree. `is_written` is `false` if it is only the
    /// cached view of a nested object or list.
    fn keep(&self, engine: JsEngine<'_>, name: &Atom, value: OwnedValue, is_written: bool) -> Result<(), Thrown> {
        let is_granted = {
            let inner = &mut *self.inner.borrow_mut();
            inner.values.has(name) || inner.account.take(ENTRY_BYTES)
        };
        if !is_granted {
            return Err(engine.throw_out_of_memory());
        }
        let entry = OverlayEntry { name: name.clone(), value, is_written };
        let gone = self.inner.borrow_mut().values.insert(entry);
        self.leave(gone);
        Ok(())
    }

    /// Returns all keys in order.
    pub(super) fn names(&self, engine: JsEngine<'_>) -> Result<Vec<Atom>, Thrown> {
        self.holds(engine)?;
        self.record(StateAccess::Scan, None);
        self.note_listing();
        let tree = self.inner.borrow().tree.clone();
        let mut names = Vec::with_capacity(tree.len() + 1);
        if tree.is_list() {
            names.extend((0..).take(tree.len()).map(|nth| engine.index(nth)));
            names.push(engine.length());
            return Ok(names);
        }
        let mut done = Ok(());
        tree.each_property(|name, _| {
            if done.is_ok() {
                done = engine.name(name.text()).map(|name| names.push(name));
            }
        });
        done.map(|()| names)
    }

    /// Notes that the script has got all keys of this view, if it is the draft of a whole state.
    pub(super) fn note_listing(&self) {
        if self.depth == 0 && matches!(self.lent(), Lent::Draft(_)) {
            self.drafts.is_listed.store(true, Relaxed);
        }
    }

    /// Implements `object[name] = value`. Returns `false` or throws if the assignment is not allowed.
    pub(super) fn set(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        name: &Atom,
        value: &OwnedValue,
        flags: u32,
    ) -> Result<bool, Thrown> {
        self.holds(engine)?;
        if self.lent() == Lent::Copy && self.drafts.advice.is_watched() && !self.is_list() {
            self.drafts.advice.copy_changes(engine);
        }
        let refuse = |why: &str| match flags & (qjs::JS_PROP_THROW | qjs::JS_PROP_THROW_STRICT) {
            0 => Ok(false),
            _ => Err(engine.throw(why)),
        };
        if self.lent() == Lent::Read {
            return refuse(&self.read_only(engine, name)?);
        }
        self.note_stored(engine, value)?;
        let is_known = {
            let inner = self.inner.borrow();
            !inner.is_frozen
                && (inner.found.as_ref().is_some_and(|found| found.raw() == name.raw()) || inner.values.has(name))
        };
        if is_known {
            self.changes();
            self.keep(engine, name, value.clone(), true)?;
            return Ok(true);
        }
        if self.is_list()
            && self.is_writable()
            && let Some(nth) = name.index()
        {
            self.grow(engine, nth)?;
        }
        let tree = self.inner.borrow().tree.clone();
        let place = engine.with_key(name, |key| match (key, tree.is_list()) {
            (PropertyKey::Symbol, _) => Err(Some("symbolKey")),
            (PropertyKey::Index(nth), true) if nth as usize > tree.len() => Err(None),
            (PropertyKey::Index(nth), true) => Ok(tree.item(nth as usize).is_some()),
            (PropertyKey::Name(_), true) => Err(Some("namedItem")),
            (key, false) => match with_name(key, |name| tree.get(name).is_some()) {
                false if matches!(key, PropertyKey::Name(b"__proto__")) && flags & qjs::JS_PROP_HAS_VALUE == 0 => {
                    Err(Some("prototype"))
                }
                is_there => Ok(is_there),
            },
        })?;
        drop(tree);
        match place {
            _ if name.is_length() && self.is_list() && self.is_writable() => {
                return self.set_length(engine, value, refuse);
            }
            Err(Some(error)) => return refuse(&engine.draft_error(error)?),
            Err(None) => return refuse(HOLES),
            Ok(false) if !engine.is_extensible(object) => return refuse("object is not extensible"),
            Ok(true) if !self.is_writable() => return refuse(&self.read_only(engine, name)?),
            Ok(false) => self.change_names(engine, name, |tree, key| match tree.is_list() {
                true => tree.push(Tree::Null),
                false => with_name(key, |name| tree.put(name, Tree::Null)),
            })?,
            Ok(true) => {}
        }
        self.changes();
        self.keep(engine, name, value.clone(), true)?;
        Ok(true)
    }

    fn set_length(
        &self,
        engine: JsEngine<'_>,
        value: &OwnedValue,
        refuse: impl Fn(&str) -> Result<bool, Thrown>,
    ) -> Result<bool, Thrown> {
        let length = self.inner.borrow().tree.len();
        let JsValueKind::Number(wanted) = value.kind() else { return refuse("the length of a list is a number") };
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "what was lost is looked at next")]
        let wanted_length = wanted as usize;
        if engine.number(wanted_length).kind() != value.kind() {
            return refuse(HOLES);
        }
        self.grow(engine, wanted_length)?;
        if wanted_length < length {
            self.splice(engine, wanted_length, length - wanted_length, &[]);
        }
        Ok(true)
    }

    /// Extends a list to `length` items with `undefined`, as native `splice` and `unshift` do before they fill the gap.
    /// An item that stays `undefined` makes the state invalid.
    fn grow(&self, engine: JsEngine<'_>, length: usize) -> Result<(), Thrown> {
        let present = self.inner.borrow().tree.len();
        let gap = length.saturating_sub(present);
        if gap > GAP_MAX {
            return Err(engine.throw(HOLES));
        }
        if !self.inner.borrow_mut().account.take(gap * ENTRY_BYTES) {
            return Err(engine.throw_out_of_memory());
        }
        if gap > 0 {
            self.splice(engine, present, 0, &vec![engine.undefined(); gap]);
        }
        Ok(())
    }

    /// Implements `list.splice(at, removed, ...items)`, without returning the removed items.
    pub(super) fn replace(
        &self,
        engine: JsEngine<'_>,
        at: usize,
        removed: usize,
        items: &[OwnedValue],
    ) -> Result<(), Thrown> {
        self.holds(engine)?;
        if !self.is_writable() {
            return Err(engine.throw(&self.read_only(engine, &engine.length())?));
        }
        let length = self.inner.borrow().tree.len();
        if at > length || removed > length - at {
            return Err(engine.throw(HOLES));
        }
        items.iter().try_for_each(|item| self.note_stored(engine, item))?;
        self.splice(engine, at, removed, items);
        Ok(())
    }

    fn note_stored(&self, engine: JsEngine<'_>, value: &OwnedValue) -> Result<(), Thrown> {
        if matches!(self.lent(), Lent::Draft(_)) { self.drafts.note_stored(engine, value) } else { Ok(()) }
    }

    fn splice(&self, engine: JsEngine<'_>, at: usize, removed: usize, items: &[OwnedValue]) {
        let mut inner = self.inner.borrow_mut();
        let Inner { tree, before, values, origins, since, found, .. } = &mut *inner;
        *found = None;
        let gone = values.splice(engine, tree.len(), at, removed, items.len());
        if let Some(since) = since {
            since.leave(&gone);
            since.edit(ListSplice { at, removed, added: items.len() });
        }
        before.get_or_insert_with(|| tree.clone());
        origins.splice(tree.len(), at, removed, items.len(), &CopyOrigins::default());
        tree.splice(at, removed, Tree::list(items.iter().map(|_| Tree::Null)));
        for (nth, item) in (at..).zip(items) {
            values.insert(OverlayEntry { name: index(engine, nth), value: item.clone(), is_written: true });
        }
        drop(inner);
        drop(gone);
        self.changes();
    }

    pub(super) fn delete(&self, engine: JsEngine<'_>, name: &Atom) -> Result<bool, Thrown> {
        self.holds(engine)?;
        if !self.has(engine, name)? {
            return Ok(true);
        }
        if !self.is_writable() {
            return Err(engine.throw(&self.read_only(engine, name)?));
        }
        if self.is_list() {
            if !name.is_length() {
                // The state cannot have holes, but the script may fill or truncate this one before the action ends.
                self.changes();
                self.keep(engine, name, engine.undefined(), true)?;
            }
            return Ok(!name.is_length());
        }
        self.changes();
        self.change_names(engine, name, |tree, key| with_name(key, |name| tree.remove(name)))?;
        let gone = self.inner.borrow_mut().values.remove(name);
        self.leave(gone);
        Ok(true)
    }

    /// Implements `Object.defineProperty`, and with it freezing and sealing.
    pub(super) fn define(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        name: &Atom,
        value: &OwnedValue,
        flags: u32,
    ) -> Result<bool, Thrown> {
        let has = |flag| flags & flag != 0;
        if has(qjs::JS_PROP_HAS_GET | qjs::JS_PROP_HAS_SET) {
            return Err(engine.throw_draft_error("getter"));
        }
        if has(qjs::JS_PROP_HAS_VALUE) {
            let shows = has(qjs::JS_PROP_ENUMERABLE) || !has(qjs::JS_PROP_HAS_ENUMERABLE) && self.has(engine, name)?;
            if !shows && !name.is_length() {
                return Err(engine.throw_draft_error("hidden"));
            }
            return self.set(engine, object, name, value, flags | qjs::JS_PROP_THROW);
        }
        self.holds(engine)?;
        if has(qjs::JS_PROP_HAS_WRITABLE) && !has(qjs::JS_PROP_WRITABLE) {
            self.inner.borrow_mut().is_frozen = true;
        }
        Ok(true)
    }

    fn is_writable(&self) -> bool {
        self.lent() != Lent::Read && !self.inner.borrow().is_frozen
    }

    fn read_only(&self, engine: JsEngine<'_>, name: &Atom) -> Result<String, Thrown> {
        let shown = engine.with_key(name, |key| match key {
            PropertyKey::Index(index) => index.to_string(),
            PropertyKey::Name(name) => String::from_utf8_lossy(name).into_owned(),
            PropertyKey::Symbol => "a symbol".into(),
        })?;
        // `error_hints.rs` appends the advice for all such errors.
        Ok(format!("'{shown}' is read-only"))
    }

    /// Marks the view as changed, if it is part of a reducer's writable state.
    fn changes(&self) {
        if matches!(self.lent(), Lent::Draft(_)) && !std::mem::replace(&mut self.inner.borrow_mut().is_changed, true) {
            self.drafts.changed.fetch_add(1, Relaxed);
        }
    }

    /// Adds or removes a key, saving the original tree first.
    fn change_names(
        &self,
        engine: JsEngine<'_>,
        name: &Atom,
        change: impl FnOnce(&mut Tree, PropertyKey<'_>),
    ) -> Result<(), Thrown> {
        engine.with_key(name, |key| {
            let Inner { tree, before, found, .. } = &mut *self.inner.borrow_mut();
            *found = None;
            before.get_or_insert_with(|| tree.clone());
            change(tree, key);
        })
    }
}

impl Inner {
    /// The tree as it was when the view was made.
    pub(super) fn original(&self) -> &Tree {
        self.before.as_ref().unwrap_or(&self.tree)
    }

    /// Looks up `name` in the tree.
    fn find(&self, engine: JsEngine<'_>, name: &Atom) -> Result<Option<&Tree>, Thrown> {
        find(engine, &self.tree, name)
    }
}
