//! What drafts are made of. What they do is in the files beside this one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use rquickjs::qjs::{JSAtom, JSClassID};

use super::advice::Advice;
use super::engine::{Atom, Held};
use super::immer::Immer;
use super::lent::Lent;
use super::origins::{Edit, Origins};
use super::read::Names;
use super::values::{Entry, Values};
use crate::memory::Memory;
use crate::tree::Tree;
use crate::watch::Watch;

/// What the drafts of a heap have in common.
pub(crate) struct Drafts {
    pub(super) classes: Classes,
    pub(super) memory: Arc<Memory>,
    pub(super) watch: Arc<Watch>,
    /// The number of the action in hand: drafts of earlier ones are over.
    pub(crate) action: AtomicU64,
    /// How many drafts of this action were changed.
    pub(super) changed: AtomicU64,
    /// Symbols that are asked about, by their numbers.
    pub(crate) symbols: Symbols,
    pub(super) names: Names,
    /// There may be getters, or properties that do not show: every property is looked at closely.
    pub(crate) closely: AtomicBool,
    pub(crate) immer: Immer,
    pub(super) advice: Advice,
}

/// Symbols and names by which views are asked for what plain values have no property for.
#[derive(Clone, Copy)]
pub(crate) struct Symbols {
    /// By this Immer knows its drafts, and leaves ours alone.
    pub(super) immer: u32,
    /// `concat` spreads what has this.
    pub(super) is_spread: u32,
    /// What `Object.prototype.toString` calls it.
    pub(super) tag: u32,
    /// `JSON.stringify` takes no list for one but the engine's own.
    pub(super) to_json: u32,
    /// Methods that go through all items of a list one by one, where the tree does it at once.
    pub(super) methods: [u32; METHODS.len()],
}

pub(crate) const METHODS: [&str; 5] = ["shift", "unshift", "splice", "slice", "concat"];

/// The memory that a view takes, in the account of its heap.
pub(crate) struct Account {
    memory: Arc<Memory>,
    bytes: usize,
}

impl Account {
    pub(crate) fn new(drafts: &Drafts) -> Account {
        Account { memory: drafts.memory.clone(), bytes: 0 }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        let is_granted = self.memory.grants(bytes);
        if is_granted {
            self.memory.take(bytes);
            self.bytes += bytes;
        }
        is_granted
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.memory.give_back(self.bytes);
    }
}

pub(super) struct View {
    pub(crate) drafts: Arc<Drafts>,
    pub(super) lent: Cell<Lent>,
    /// How many levels there were above it where it was lent.
    pub(crate) depth: usize,
    pub(crate) inner: RefCell<Inner>,
}

pub(super) struct Inner {
    /// The names, in their order, and what was there when the view was made.
    pub(super) tree: Tree,
    /// The tree as it was before names came or went.
    pub(super) before: Option<Tree>,
    pub(super) values: Values,
    /// What a copy was copied from: inner objects are the same in both. A copy of a copy has the origins of the first, which
    /// nobody has to keep for it.
    pub(crate) origins: Origins,
    /// What is not from an origin was written.
    pub(crate) is_copied: bool,
    /// What copies have to know of what happened here since they were made. Noted only once there is one.
    pub(crate) since: Option<Since>,
    pub(super) is_frozen: bool,
    /// A name that the tree has, as it was read last: often it is written next.
    pub(super) found: Option<Atom>,
    /// How often it was read, where that is counted.
    pub(super) reads: usize,
    pub(super) is_changed: bool,
    /// It is being gone through: whoever comes here again found a cycle.
    pub(super) is_busy: bool,
    pub(crate) account: Account,
}

/// What copies have to know of what happened to a view since they were made.
#[derive(Default)]
pub(super) struct Since {
    pub(crate) edits: Vec<Edit>,
    /// Views of inner objects that are no more where they were: after how many edits they were there last, and under which name.
    pub(crate) gone: BTreeMap<(usize, JSAtom), (Atom, Held)>,
}

/// The numbers that a runtime gave the two classes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Classes {
    pub(super) object: JSClassID,
    pub(super) list: JSClassID,
}

/// What a view, and each of its entries, counts as in the memory of the heap, roughly.
pub(crate) const VIEW_BYTES: usize = size_of::<View>() + 16;

pub(crate) const ENTRY_BYTES: usize = size_of::<Entry>() + 16;
