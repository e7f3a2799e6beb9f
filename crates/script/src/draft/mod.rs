//! Exposes states to scripts as views: JavaScript objects that are backed by a `Tree`, the Rust form of the state.
//!
//! A reducer gets a draft, which is a writable view. As in Immer, its changes count if the reducer returns nothing
//! or the draft itself. A method gets a read-only view. The cost of either does not depend on the size of the
//! state.

mod access;
mod aliases;
mod class;
mod copy_lint;
mod ffi;
mod finalize;
mod from_json;
mod immer;
mod lookup;
mod overlay;
pub(crate) mod recording;
mod stored;
mod to_json;
pub(crate) mod types;
mod view;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use conflux_core::bugs::{self, Bug};
use rquickjs::{Ctx, Object, Value};

use self::access::Lent;
use self::copy_lint::Advice;
use self::copy_lint::LARGE;
use self::ffi::{Atom, JsEngine, OwnedValue, Thrown};
use self::finalize::Settling;
pub(crate) use self::finalize::ValueRefusal;
use self::from_json::NameCache;
use self::immer::Immer;
pub(crate) use self::stored::Undone;
pub(crate) use self::types::Drafts;
use self::types::{Classes, Inner, METHODS, Symbols, TreeView};
use crate::base::rules::VALUE_WEIGHT;
use crate::tree::{Edit, Tree};
use crate::world::memory::Memory;
use crate::world::watchdog::ScriptWatchdog;

impl Drafts {
    /// Registers with QuickJS the object and list classes through which a script sees its state.
    pub(crate) fn install(
        ctx: &Ctx<'_>,
        memory: &Arc<Memory>,
        watch: &Arc<ScriptWatchdog>,
    ) -> rquickjs::Result<Arc<Drafts>> {
        let engine = JsEngine::of(ctx);
        assert!(
            engine.checks_numbers(),
            "the JavaScript engine numbers property names differently than this crate expects"
        );
        assert!(engine.checks_objects(), "the JavaScript engine stores objects differently than this crate expects");
        let prototype = |kind: &str| -> rquickjs::Result<OwnedValue> {
            let kind: Object<'_> = ctx.globals().get(kind)?;
            Ok(engine.hold_value(&kind.get("prototype")?))
        };
        let classes = Classes::register(engine, &prototype("Object")?, &prototype("Array")?)?;
        let number = |code: &str| -> rquickjs::Result<u32> {
            let symbol: Value<'_> = ctx.eval(code)?;
            let atom = engine.atom_of(&engine.hold_value(&symbol))?;
            // These few atoms are kept for the life of the heap, so that their ids stay valid.
            Ok(atom.into_raw())
        };
        let methods = METHODS.iter().map(|name| number(&format!("'{name}'"))).collect::<Result<Vec<_>, _>>()?;
        let symbols = Symbols {
            immer: number("Symbol.for('immer-state')")?,
            is_spread: number("Symbol.isConcatSpreadable")?,
            tag: number("Symbol.toStringTag")?,
            to_json: number("'toJSON'")?,
            methods: methods.try_into().expect("there are as many"),
        };
        let memory = memory.clone();
        let watch = watch.clone();
        Ok(Arc::new(Drafts {
            classes,
            memory,
            watch,
            action: AtomicU64::default(),
            changed: AtomicU64::default(),
            is_listed: AtomicBool::new(false),
            symbols,
            names: NameCache::default(),
            closely: AtomicBool::new(false),
            hides_schedule: AtomicBool::new(false),
            has_fingerprints: AtomicBool::new(false),
            second_runs: Default::default(),
            immer: Immer::default(),
            advice: Advice::default(),
        }))
    }

    /// Makes [`lend`](Self::lend) leave out the timers and effects of mutations.
    pub(crate) fn hide_schedule(&self) {
        self.hides_schedule.store(!bugs::is(Bug::ScheduleIsVisible), Relaxed);
    }

    /// Returns a room's state as a read-only JavaScript value, without copying it.
    pub(crate) fn lend<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: &Tree) -> rquickjs::Result<Value<'js>> {
        let state = if self.hides_schedule.load(Relaxed) { state.without_schedule() } else { state.clone() };
        self.shown(ctx, state, Lent::Read)
    }

    /// Like [`lend`](Self::lend), for a value that is not one room's state.
    pub(crate) fn lend_value<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, value: Tree) -> rquickjs::Result<Value<'js>> {
        self.shown(ctx, value, Lent::Read)
    }

    /// Returns `state` as a writable JavaScript value for a reducer, valid until [`over`](Self::over) is called. An
    /// object or list is moved out of `state`, so that it can be changed in place.
    pub(crate) fn draft<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: &mut Tree) -> rquickjs::Result<Value<'js>> {
        let draft = self.shown(ctx, state.clone(), Lent::Draft(self.action.load(Relaxed)))?;
        if draft.is_object() {
            *state = Tree::Null;
        }
        Ok(draft)
    }

    /// Restores the unchanged state that [`draft`](Self::draft) moved out of `state`.
    pub(crate) fn take_back(&self, ctx: &Ctx<'_>, draft: &Value<'_>, state: &mut Tree) {
        let draft = JsEngine::of(ctx).hold_value(draft);
        if let Some(view) = self.view(&draft) {
            let Inner { before, tree, .. } = &mut *view.inner.borrow_mut();
            *state = before.take().unwrap_or_else(|| std::mem::take(tree));
        }
    }

    fn shown<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: Tree, lent: Lent) -> rquickjs::Result<Value<'js>> {
        let engine = JsEngine::of(ctx);
        let shown = match state.is_object() || state.is_list() {
            true => TreeView::new(engine, self, state, lent, 0).and_then(|view| self.show(engine, view)),
            false => engine.scalar(&state),
        };
        Ok(engine.value(ctx, shown?))
    }

    /// Ends the current reducer run, which invalidates the writable values that it was given.
    pub(crate) fn over(&self) {
        self.action.fetch_add(1, Relaxed);
        self.changed.store(0, Relaxed);
        self.is_listed.store(false, Relaxed);
    }

    /// Returns whether the current run has copied or written out its whole state, or has listed the keys of that state.
    pub(crate) fn is_state_listed(&self) -> bool {
        self.is_listed.load(Relaxed)
    }

    /// Returns whether `value` is a native array or a list backed by the state.
    pub(crate) fn is_array(&self, value: &Value<'_>) -> bool {
        let engine = JsEngine::of(value.ctx());
        let held = engine.hold_value(value);
        engine.is_array(&held) || self.view(&held).is_some_and(TreeView::is_list)
    }

    /// Returns whether `value` is a part of a state, or a shallow copy of one.
    pub(crate) fn is_of_state(&self, value: &Value<'_>) -> bool {
        let held = JsEngine::of(value.ctx()).hold_value(value);
        self.view(&held).is_some()
    }

    /// Stops the running code if it has exceeded a limit. The script cannot catch that error.
    pub(crate) fn check_limits(&self, ctx: &Ctx<'_>) -> rquickjs::Result<()> {
        if self.watch.stops() { Err(JsEngine::of(ctx).throw_interrupted().into()) } else { Ok(()) }
    }

    /// Returns the part of the state that `value` shows, if it is a read-only view.
    pub(crate) fn stored(&self, value: &Value<'_>) -> Option<Tree> {
        let held = JsEngine::of(value.ctx()).hold_value(value);
        self.view(&held).filter(|view| view.lent() == Lent::Read).map(|view| view.inner.borrow().tree.clone())
    }

    /// Returns a shallow copy of `value` if it is a tree-backed object or, with `is_list`, a tree-backed list. Returns
    /// `undefined` for any other value.
    pub(crate) fn copy<'js>(&self, value: &Value<'js>, is_list: bool) -> rquickjs::Result<Value<'js>> {
        let engine = JsEngine::of(value.ctx());
        let held = engine.hold_value(value);
        let copy = match self.view(&held).filter(|view| view.is_list() == is_list) {
            Some(view) => view.copy(engine, &held, None).and_then(|copy| self.show(engine, copy))?,
            None => engine.undefined(),
        };
        Ok(engine.value(value.ctx(), copy))
    }

    /// Copies the items `from..to` of a tree-backed list into a new list.
    pub(crate) fn slice<'js>(&self, list: &Value<'js>, from: usize, to: usize) -> rquickjs::Result<Value<'js>> {
        let engine = JsEngine::of(list.ctx());
        let held = engine.hold_value(list);
        let view = self.view(&held).ok_or(rquickjs::Error::Unknown)?;
        let part = view.copy(engine, &held, Some((from, to))).and_then(|part| self.show(engine, part));
        Ok(engine.value(list.ctx(), part?))
    }

    /// Appends the items of the tree-backed list `other` to `copy`, a shallow copy of such a list. Returns `false` if
    /// either is another kind of value.
    pub(crate) fn append<'js>(&self, copy: &Value<'js>, other: &Value<'js>) -> rquickjs::Result<bool> {
        let engine = JsEngine::of(copy.ctx());
        let copy = engine.hold_value(copy);
        let other = engine.hold_value(other);
        match (self.view(&copy), self.view(&other)) {
            (Some(list), Some(items)) if list.lent() == Lent::Copy && list.is_list() && items.is_list() => {
                list.append(engine, &other, items)?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Replaces `removed` items of a tree-backed list, starting at `at`, with `items`.
    pub(crate) fn replace<'js>(
        &self,
        list: &Value<'js>,
        at: usize,
        removed: usize,
        items: &[Value<'js>],
    ) -> rquickjs::Result<()> {
        let engine = JsEngine::of(list.ctx());
        let list = engine.hold_value(list);
        let items: Vec<_> = items.iter().map(|item| engine.hold_value(item)).collect();
        let view = self.view(&list).ok_or(rquickjs::Error::Unknown)?;
        Ok(view.replace(engine, at, removed, &items)?)
    }

    /// Given a part of a reducer's writable state, returns its value from before the current action, read-only.
    pub(crate) fn original<'js>(self: &Arc<Self>, draft: Value<'js>) -> rquickjs::Result<Value<'js>> {
        let held = JsEngine::of(draft.ctx()).hold_value(&draft);
        let Some(view) = self.view(&held) else { return Ok(draft) };
        view.note_listing();
        let before = view.inner.borrow().original().clone();
        self.lend_value(draft.ctx(), before)
    }

    pub(crate) fn watch_copies(&self) {
        self.advice.watch();
    }

    pub(crate) fn watches_copies(&self) -> bool {
        self.advice.is_watched()
    }

    pub(crate) fn advice(&self) -> Vec<String> {
        self.advice.warnings()
    }

    /// Converts a large initial state to a tree-backed value, so that it is stored only once. The script may still
    /// change it while it loads. Returns `undefined` for a small or invalid value, which stays as it is.
    pub(crate) fn initial<'js>(self: &Arc<Self>, value: &Value<'js>) -> rquickjs::Result<Value<'js>> {
        let ctx = value.ctx();
        let engine = JsEngine::of(ctx);
        let mut settling = Settling::new(engine, self, u64::MAX);
        match settling.value(&engine.hold_value(value), 0) {
            Ok(tree) if settling.steps >= LARGE => self.shown(ctx, tree, Lent::Copy),
            Err(ValueRefusal::Thrown) => Err(rquickjs::Error::Exception),
            // An invalid value is reported later, when the initial state is read.
            Ok(_) | Err(_) => Ok(Value::new_undefined(ctx.clone())),
        }
    }

    /// Makes the tree-backed `value` read-only, with `tree` as its contents. Returns `false` if it is an ordinary
    /// JavaScript value.
    pub(crate) fn seal(&self, value: &Value<'_>, tree: &Tree) -> bool {
        let held = JsEngine::of(value.ctx()).hold_value(value);
        self.view(&held).map(|view| view.seal(tree.clone())).is_some()
    }

    /// Makes later conversions of script values check every property for getters and non-enumerability.
    pub(crate) fn enable_property_checks(&self) {
        self.closely.store(true, Relaxed);
    }

    /// Answers `Object.isFrozen` in constant time. Returns `None` unless `value` is tree-backed and the state is
    /// currently presented to the Immer library as frozen.
    pub(crate) fn is_frozen(&self, value: &Value<'_>) -> Option<bool> {
        let held = JsEngine::of(value.ctx()).hold_value(value);
        let view = self.view(&held).filter(|_| self.immer.sees_frozen_state())?;
        Some(view.lent() != Lent::Copy || view.inner.borrow().is_frozen)
    }

    /// Implements `Object.freeze` in constant time for a tree-backed copy, while the state is presented to the Immer
    /// library as frozen. Returns whether it froze `value`.
    pub(crate) fn freeze(&self, value: &Value<'_>) -> bool {
        let engine = JsEngine::of(value.ctx());
        let held = engine.hold_value(value);
        let copy = self.view(&held).filter(|view| view.lent() == Lent::Copy && self.immer.sees_frozen_state());
        let Some(copy) = copy else { return false };
        copy.inner.borrow_mut().is_frozen = true;
        engine.close(&held);
        true
    }

    fn checks_properties(&self) -> bool {
        self.closely.load(Relaxed)
    }

    pub(crate) fn are_changed(&self) -> bool {
        self.changed.load(Relaxed) > 0
    }

    fn show(&self, engine: JsEngine<'_>, view: TreeView) -> Result<OwnedValue, Thrown> {
        self.classes.show(engine, view)
    }

    fn view<'a>(&self, value: &'a OwnedValue) -> Option<&'a TreeView> {
        self.classes.view(value)
    }

    /// Looks up a property that a tree-backed value provides in addition to its data, such as a list's `toJSON`.
    /// Returns `None` if `name` is not such a property.
    fn special(
        &self,
        engine: JsEngine<'_>,
        object: &OwnedValue,
        name: &Atom,
        is_list: bool,
    ) -> Result<Option<OwnedValue>, Thrown> {
        let Symbols { immer, is_spread, tag, to_json, methods } = self.symbols;
        let is_draft = || self.view(object).is_some_and(|view| matches!(view.lent(), Lent::Draft(_)));
        match name.raw() {
            raw if raw == immer && is_draft() && self.immer.probe() => engine.ask("draftState", object).map(Some),
            raw if raw == is_spread && is_list => engine.scalar(&Tree::Bool(true)).map(Some),
            raw if raw == tag && is_list => engine.text(b"Array").map(Some),
            raw if raw == to_json && is_list => engine.lent("plainList").map(Some),
            raw if is_list => match methods.iter().position(|method| *method == raw) {
                Some(nth) => engine.lent(METHODS[nth]).map(Some),
                None => Ok(None),
            },
            _ => Ok(None),
        }
    }
}

/// Conversions from JSON text to engine values, and from engine values to trees and JSON.
impl Drafts {
    /// Computes the next state from `draft`, a reducer's writable state argument, and its return value `returned`. On
    /// error, returns `returned` and leaves the draft unchanged.
    pub(crate) fn finish<'js>(
        &self,
        draft: &Value<'js>,
        returned: Value<'js>,
        is_limited: bool,
        weight_max: u64,
    ) -> Result<Tree, (ValueRefusal, Value<'js>)> {
        let ctx = &draft.ctx().clone();
        let engine = JsEngine::of(ctx);
        let draft = engine.hold_value(draft);
        let returned = engine.take_value(returned);
        let mut settling = Settling::new(engine, self, weight_max);
        settling.is_limited = is_limited;
        settling.finish(&draft, returned).map_err(|(why, returned)| (why, engine.value(ctx, returned)))
    }

    /// Like [`finish`](Self::finish) for the draft of a mutation, but returns only its changes.
    pub(crate) fn edit(&self, draft: &Value<'_>, weight_max: u64) -> Result<Edit, ValueRefusal> {
        let engine = JsEngine::of(draft.ctx());
        Settling::new(engine, self, weight_max).edit(&engine.hold_value(draft))
    }

    pub(crate) fn tree(&self, value: &Value<'_>) -> Result<Tree, ValueRefusal> {
        let engine = JsEngine::of(value.ctx());
        Settling::new(engine, self, u64::MAX).value(&engine.hold_value(value), 0)
    }

    /// Like [`tree`](Self::tree), but does not visit the parts of the state in `value`, and may stop if its JSON would exceed
    /// `bytes_max`. The caller must limit the depth and the length.
    pub(crate) fn shared_tree(&self, value: &Value<'_>, bytes_max: usize) -> Result<Tree, ValueRefusal> {
        let engine = JsEngine::of(value.ctx());
        let mut settling = Settling::new(engine, self, weight_of_text(bytes_max));
        settling.is_limited = false;
        settling.value(&engine.hold_value(value), 0)
    }

    /// Serializes `value`. The text can be slightly longer than `bytes_max`.
    pub(crate) fn json(&self, value: &Value<'_>, bytes_max: usize) -> Result<String, ValueRefusal> {
        let engine = JsEngine::of(value.ctx());
        let mut text = Vec::with_capacity(128);
        let mut settling = Settling::new(engine, self, weight_of_text(bytes_max));
        settling.write(&engine.hold_value(value), 0, &mut text, bytes_max)?;
        String::from_utf8(text).map_err(|_| ValueRefusal::NotJson)
    }

    /// Like [`json`](Self::json), but replaces each lone surrogate with U+FFFD, in strings and in keys.
    pub(crate) fn lossy_json(&self, value: &Value<'_>, bytes_max: usize) -> Result<String, ValueRefusal> {
        let engine = JsEngine::of(value.ctx());
        let mut text = Vec::with_capacity(128);
        let mut settling = Settling::new(engine, self, weight_of_text(bytes_max));
        settling.keeps_surrogates = true;
        settling.write(&engine.hold_value(value), 0, &mut text, bytes_max)?;
        String::from_utf8(text).or_else(|error| to_json::well_formed(error.into_bytes()))
    }

    /// Parses a JSON array of arguments. Returns `None` if the engine's parser has to be used instead.
    pub(crate) fn arguments<'js>(&self, ctx: &Ctx<'js>, text: &str) -> Option<Vec<Value<'js>>> {
        let engine = JsEngine::of(ctx);
        let arguments = self.names.arguments(engine, text)?;
        Some(arguments.into_iter().map(|argument| engine.value(ctx, argument)).collect())
    }

    /// Parses an action and freezes it. Returns `None` if the engine's parser has to be used instead.
    pub(crate) fn action<'js>(&self, ctx: &Ctx<'js>, text: &str) -> Option<Value<'js>> {
        let engine = JsEngine::of(ctx);
        self.names.action(engine, text).map(|action| engine.value(ctx, action))
    }
}

/// Returns the greatest weight of a value whose JSON has this many bytes. Each value needs at least two, with its comma.
fn weight_of_text(bytes: usize) -> u64 {
    (bytes as u64 / 2 + 1).saturating_mul(VALUE_WEIGHT)
}
