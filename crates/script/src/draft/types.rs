//! The data types of drafts. Their behaviour is in the sibling modules.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use rquickjs::qjs::{JSAtom, JSClassID};

use super::immer::Immer;
use crate::draft::access::Lent;
use crate::draft::aliases::{Edit, Origins};
use crate::draft::copy_lint::Advice;
use crate::draft::ffi::{Atom, OwnedValue};
use crate::draft::from_json::Names;
use crate::draft::overlay::{Entry, Values};
use crate::tree::Tree;
use crate::world::memory::Memory;
use crate::world::watchdog::Watch;

/// State shared by all views of a heap.
pub(crate) struct Drafts {
    pub(super) classes: Classes,
    pub(super) memory: Arc<Memory>,
    pub(super) watch: Arc<Watch>,
    /// The number of the current action. Drafts of earlier actions are invalid.
    pub(crate) action: AtomicU64,
    /// How many drafts of this action were changed.
    pub(super) changed: AtomicU64,
    /// Atom ids of the special properties.
    pub(crate) symbols: Symbols,
    pub(super) names: Names,
    /// Set if getters or non-enumerable properties may exist, so that every property must be checked.
    pub(crate) closely: AtomicBool,
    pub(crate) immer: Immer,
    pub(super) advice: Advice,
}

/// Atom ids of the special properties that views provide and plain values do not have.
#[derive(Clone, Copy)]
pub(crate) struct Symbols {
    /// Immer recognizes its drafts by this symbol, and then leaves ours alone.
    pub(super) immer: u32,
    /// Makes `concat` spread a list view.
    pub(super) is_spread: u32,
    /// The tag that `Object.prototype.toString` prints.
    pub(super) tag: u32,
    /// Needed because `JSON.stringify` treats only native arrays as arrays.
    pub(super) to_json: u32,
    /// Array methods that natively visit every item, but are a single operation on a tree.
    pub(super) methods: [u32; METHODS.len()],
}

pub(crate) const METHODS: [&str; 5] = ["shift", "unshift", "splice", "slice", "concat"];

/// The memory of a view, charged to its heap.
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
    /// The view's nesting depth in the state at the time it was lent.
    pub(crate) depth: usize,
    pub(crate) inner: RefCell<Inner>,
}

pub(super) struct Inner {
    /// The current keys in order, with the values from when the view was created.
    pub(super) tree: Tree,
    /// The tree before any keys were added or removed.
    pub(super) before: Option<Tree>,
    pub(super) values: Values,
    /// The sources of a copy, with which it shares its nested objects. A copy of a copy inherits the origins, so
    /// the intermediate copy need not be kept alive.
    pub(crate) origins: Origins,
    /// Set for a copy, in which every value without an origin was written by the script.
    pub(crate) is_copied: bool,
    /// The changes that copies of this view need to know about. `None` until the first copy is made.
    pub(crate) since: Option<Since>,
    pub(super) is_frozen: bool,
    /// The key that was last read from the tree. It is often written next.
    pub(super) found: Option<Atom>,
    /// Number of reads, counted only while advice is enabled.
    pub(super) reads: usize,
    pub(super) is_changed: bool,
    /// Set while the view is being traversed, to detect cycles.
    pub(super) is_busy: bool,
    pub(crate) account: Account,
}

/// The changes to a view since it was first copied.
#[derive(Default)]
pub(super) struct Since {
    pub(crate) edits: Vec<Edit>,
    /// Views of nested objects that were removed or replaced, keyed by the edit count and name they last had.
    pub(crate) gone: BTreeMap<(usize, JSAtom), (Atom, OwnedValue)>,
}

/// The ids that a runtime assigned to the two view classes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Classes {
    pub(super) object: JSClassID,
    pub(super) list: JSClassID,
}

/// Approximate heap memory charged for a view and for each of its entries.
pub(crate) const VIEW_BYTES: usize = size_of::<View>() + 16;

pub(crate) const ENTRY_BYTES: usize = size_of::<Entry>() + 16;
