//! States lent to scripts: objects of the engine that show a tree, and may be changed in place.
//!
//! A reducer is given a draft. What it does to it counts when it returns nothing or the draft itself, as with Immer. A method is
//! given a view that can only be read. Both cost as much for a state of a million entries as for one of ten.

mod advice;
mod class;
mod engine;
mod immer;
mod lent;
mod lookup;
mod origins;
pub(crate) mod parts;
mod read;
mod settle;
mod values;
mod view;
mod write;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use rquickjs::{Ctx, Object, Value};

use self::advice::Advice;
use self::advice::LARGE;
use self::engine::{Atom, Engine, Held, Thrown};
use self::immer::Immer;
use self::lent::Lent;
pub(crate) use self::parts::Drafts;
use self::parts::{Classes, Inner, METHODS, Symbols, View};
use self::read::Names;
pub(crate) use self::settle::Refused;
use self::settle::Settling;
use crate::memory::Memory;
use crate::tree::Tree;
use crate::watch::Watch;

impl Drafts {
    /// Makes the engine's classes.
    pub(crate) fn install(
        ctx: &Ctx<'_>,
        (memory, watch): (&Arc<Memory>, &Arc<Watch>),
    ) -> rquickjs::Result<Arc<Drafts>> {
        let engine = Engine::of(ctx);
        assert!(engine.checks_numbers(), "the engine numbers names in another way than this crate knows");
        let prototype = |kind: &str| -> rquickjs::Result<Held> {
            let kind: Object<'_> = ctx.globals().get(kind)?;
            Ok(engine.hold_value(&kind.get("prototype")?))
        };
        let classes = Classes::register(engine, &prototype("Object")?, &prototype("Array")?)?;
        let number = |code: &str| -> rquickjs::Result<u32> {
            let symbol: Value<'_> = ctx.eval(code)?;
            let atom = engine.atom_of(&engine.hold_value(&symbol))?;
            // A few, and kept until the heap is gone: its number must go on meaning the same.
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
        let (memory, watch) = (memory.clone(), watch.clone());
        Ok(Arc::new(Drafts {
            classes,
            memory,
            watch,
            action: AtomicU64::default(),
            changed: AtomicU64::default(),
            symbols,
            names: Names::default(),
            closely: AtomicBool::new(false),
            immer: Immer::default(),
            advice: Advice::default(),
        }))
    }

    /// A state as a script may read it.
    pub(crate) fn lend<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: &Tree) -> rquickjs::Result<Value<'js>> {
        self.shown(ctx, state.clone(), Lent::Read)
    }

    /// A state as a reducer may change it, until the action is [`over`](Self::over). An object or a list is the draft's alone
    /// then, so that it can be changed in place.
    pub(crate) fn draft<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: &mut Tree) -> rquickjs::Result<Value<'js>> {
        let draft = self.shown(ctx, state.clone(), Lent::Draft(self.action.load(Relaxed)))?;
        if draft.is_object() {
            *state = Tree::Null;
        }
        Ok(draft)
    }

    /// Puts a state back where [`draft`](Self::draft) took it, as it was.
    pub(crate) fn take_back(&self, ctx: &Ctx<'_>, draft: &Value<'_>, state: &mut Tree) {
        let draft = Engine::of(ctx).hold_value(draft);
        if let Some(view) = self.view(&draft) {
            let Inner { before, tree, .. } = &mut *view.inner.borrow_mut();
            *state = before.take().unwrap_or_else(|| std::mem::take(tree));
        }
    }

    fn shown<'js>(self: &Arc<Self>, ctx: &Ctx<'js>, state: Tree, lent: Lent) -> rquickjs::Result<Value<'js>> {
        let engine = Engine::of(ctx);
        let shown = match state.is_object() || state.is_list() {
            true => View::new(engine, self, state, lent, 0).and_then(|view| self.show(engine, view)),
            false => engine.scalar(&state),
        };
        Ok(engine.value(ctx, shown?))
    }

    /// The action is over, and with it all its drafts.
    pub(crate) fn over(&self) {
        self.action.fetch_add(1, Relaxed);
        self.changed.store(0, Relaxed);
    }

    /// Whether a value is a list, of the engine's own or of a state.
    pub(crate) fn is_array(&self, value: &Value<'_>) -> bool {
        let engine = Engine::of(value.ctx());
        let held = engine.hold_value(value);
        engine.is_array(&held) || self.view(&held).is_some_and(View::is_list)
    }

    /// A copy of an object, or of a list, of a state; undefined for all else.
    pub(crate) fn copy<'js>(&self, value: &Value<'js>, is_list: bool) -> rquickjs::Result<Value<'js>> {
        let engine = Engine::of(value.ctx());
        let held = engine.hold_value(value);
        let copy = match self.view(&held).filter(|view| view.is_list() == is_list) {
            Some(view) => view.copy(engine, &held, None).and_then(|copy| self.show(engine, copy))?,
            None => engine.undefined(),
        };
        Ok(engine.value(value.ctx(), copy))
    }

    /// A part of a list, as a list of its own.
    pub(crate) fn slice<'js>(&self, list: &Value<'js>, from: usize, to: usize) -> rquickjs::Result<Value<'js>> {
        let engine = Engine::of(list.ctx());
        let held = engine.hold_value(list);
        let view = self.view(&held).ok_or(rquickjs::Error::Unknown)?;
        let part = view.copy(engine, &held, Some((from, to))).and_then(|part| self.show(engine, part));
        Ok(engine.value(list.ctx(), part?))
    }

    /// Puts the items of another list of a state behind those of a copy; false where either is something else.
    pub(crate) fn append<'js>(&self, copy: &Value<'js>, other: &Value<'js>) -> rquickjs::Result<bool> {
        let engine = Engine::of(copy.ctx());
        let (copy, other) = (engine.hold_value(copy), engine.hold_value(other));
        match (self.view(&copy), self.view(&other)) {
            (Some(list), Some(items)) if list.lent() == Lent::Copy && list.is_list() && items.is_list() => {
                list.append(engine, &other, items)?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Puts other items in the place of some of a list's.
    pub(crate) fn replace<'js>(
        &self,
        list: &Value<'js>,
        at: usize,
        removed: usize,
        items: &[Value<'js>],
    ) -> rquickjs::Result<()> {
        let engine = Engine::of(list.ctx());
        let list = engine.hold_value(list);
        let items: Vec<_> = items.iter().map(|item| engine.hold_value(item)).collect();
        let view = self.view(&list).ok_or(rquickjs::Error::Unknown)?;
        Ok(view.replace(engine, at, removed, &items)?)
    }

    /// What a draft was before the action, to be read.
    pub(crate) fn original<'js>(self: &Arc<Self>, draft: Value<'js>) -> rquickjs::Result<Value<'js>> {
        let held = Engine::of(draft.ctx()).hold_value(&draft);
        let Some(view) = self.view(&held) else { return Ok(draft) };
        let before = view.inner.borrow().original().clone();
        self.lend(draft.ctx(), &before)
    }

    pub(crate) fn watch_copies(&self) {
        self.advice.watch();
    }

    pub(crate) fn advice(&self) -> Vec<String> {
        self.advice.said()
    }

    /// A large value as a tree that the script may go on changing while it loads; undefined for all else, which stays as it is.
    pub(crate) fn initial<'js>(self: &Arc<Self>, value: &Value<'js>) -> rquickjs::Result<Value<'js>> {
        let ctx = value.ctx();
        let engine = Engine::of(ctx);
        let mut settling = Settling::new(engine, self, true);
        match settling.value(&engine.hold_value(value), 0) {
            Ok(tree) if settling.steps >= LARGE => self.shown(ctx, tree, Lent::Copy),
            // What is wrong with it is said when it is asked for.
            Ok(_) | Err(Refused::NotJson | Refused::ChangeIsLost) => Ok(Value::new_undefined(ctx.clone())),
            Err(Refused::Thrown) => Err(rquickjs::Error::Exception),
        }
    }

    /// The JSON text of any value; `None` where JSON cannot hold it.
    pub(crate) fn text(&self, value: &Value<'_>) -> rquickjs::Result<Option<String>> {
        match self.json(value) {
            Ok(text) => Ok(Some(text)),
            Err(Refused::NotJson | Refused::ChangeIsLost) => Ok(None),
            Err(Refused::Thrown) => Err(rquickjs::Error::Exception),
        }
    }

    /// Freezes a value that is shown so; false where it is none.
    pub(crate) fn seal(&self, value: &Value<'_>, tree: &Tree) -> bool {
        let held = Engine::of(value.ctx()).hold_value(value);
        self.view(&held).map(|view| view.seal(tree.clone())).is_some()
    }

    /// From now on properties may have getters, or not show.
    pub(crate) fn look_closely(&self) {
        self.closely.store(true, Relaxed);
    }

    /// Answers `Object.isFrozen` in constant time while Immer sees an immutable state. Returns `None` for all other values.
    pub(crate) fn is_frozen(&self, value: &Value<'_>) -> Option<bool> {
        let held = Engine::of(value.ctx()).hold_value(value);
        let view = self.view(&held).filter(|_| self.immer.sees_frozen_state())?;
        Some(view.lent() != Lent::Copy || view.inner.borrow().is_frozen)
    }

    /// Does `Object.freeze` on a copy in constant time while Immer sees an immutable state. Returns whether it did.
    pub(crate) fn freeze(&self, value: &Value<'_>) -> bool {
        let engine = Engine::of(value.ctx());
        let held = engine.hold_value(value);
        let copy = self.view(&held).filter(|view| view.lent() == Lent::Copy && self.immer.sees_frozen_state());
        let Some(copy) = copy else { return false };
        copy.inner.borrow_mut().is_frozen = true;
        engine.close(&held);
        true
    }

    fn looks_closely(&self) -> bool {
        self.closely.load(Relaxed)
    }

    pub(crate) fn are_changed(&self) -> bool {
        self.changed.load(Relaxed) > 0
    }

    fn show(&self, engine: Engine<'_>, view: View) -> Result<Held, Thrown> {
        self.classes.show(engine, view)
    }

    fn view<'a>(&self, value: &'a Held) -> Option<&'a View> {
        self.classes.view(value)
    }

    /// What a view answers where its tree has nothing.
    fn special(&self, engine: Engine<'_>, object: &Held, name: &Atom, is_list: bool) -> Result<Option<Held>, Thrown> {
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

/// What comes into the engine as JSON text, and what scripts made.
impl Drafts {
    /// The state that a reducer leaves that was given this draft, and said that. Where it is refused, what it said is given back, and
    /// the draft is as it was.
    pub(crate) fn finish<'js>(
        &self,
        draft: &Value<'js>,
        said: Value<'js>,
        is_limited: bool,
    ) -> Result<Tree, (Refused, Value<'js>)> {
        let ctx = &draft.ctx().clone();
        let engine = Engine::of(ctx);
        let (draft, said) = (engine.hold_value(draft), engine.take_value(said));
        let finished = Settling::new(engine, self, is_limited).finish(&draft, said);
        finished.map_err(|(why, said)| (why, engine.value(ctx, said)))
    }

    pub(crate) fn tree(&self, value: &Value<'_>) -> Result<Tree, Refused> {
        let engine = Engine::of(value.ctx());
        Settling::new(engine, self, true).value(&engine.hold_value(value), 0)
    }

    pub(crate) fn json(&self, value: &Value<'_>) -> Result<String, Refused> {
        let engine = Engine::of(value.ctx());
        let mut text = Vec::with_capacity(128);
        Settling::new(engine, self, true).write(&engine.hold_value(value), 0, &mut text)?;
        Ok(String::from_utf8(text).expect("only UTF-8 was written"))
    }

    /// The arguments that the text of a JSON array holds; `None` where the engine's parser has to read them.
    pub(crate) fn arguments<'js>(&self, ctx: &Ctx<'js>, text: &str) -> Option<Vec<Value<'js>>> {
        let engine = Engine::of(ctx);
        let arguments = self.names.arguments(engine, text)?;
        Some(arguments.into_iter().map(|argument| engine.value(ctx, argument)).collect())
    }

    /// The action that JSON text holds, frozen; `None` as above.
    pub(crate) fn action<'js>(&self, ctx: &Ctx<'js>, text: &str) -> Option<Value<'js>> {
        let engine = Engine::of(ctx);
        self.names.action(engine, text).map(|action| engine.value(ctx, action))
    }
}
