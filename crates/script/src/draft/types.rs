//! The data types of views, the JavaScript objects through which a script sees its state. Their behaviour is in the
//! sibling modules.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use rquickjs::qjs::{JSAtom, JSClassID};

use super::immer::Immer;
use crate::draft::access::Lent;
use crate::draft::aliases::{CopyOrigins, ListSplice};
use crate::draft::copy_lint::Advice;
use crate::draft::ffi::{Atom, OwnedValue};
use crate::draft::from_json::NameCache;
use crate::draft::overlay::{Overlay, OverlayEntry};
use crate::tree::Tree;
use crate::world::memory::Memory;
use crate::world::watchdog::ScriptWatchdog;

/// The context shared by all views of one JavaScript heap. A view is a JavaScript object backed by part of the state; a
/// draft is a view that a reducer may change.
pub(crate) struct Drafts {
    pub(super) classes: Classes,
    pub(super) memory: Arc<Memory>,
    pub(super) watch: Arc<ScriptWatchdog>,
    /// The number of the current action. Drafts of earlier actions are invalid.
    pub(crate) action: AtomicU64,
    /// How many objects and lists of the state the current reducer run has changed.
    pub(super) changed: AtomicU64,
    /// Whether the current run has copied its whole state, or has listed the keys of that state.
    pub(super) is_listed: AtomicBool,
    /// Atom ids of the extra properties that views provide, such as `toJSON`.
    pub(crate) symbols: Symbols,
    pub(super) names: NameCache,
    /// Set if getters or non-enumerable properties may exist, so that every property must be checked.
    pub(crate) closely: AtomicBool,
    /// Set if states keep the timers and effects of mutations, which the script must not see.
    pub(super) hides_schedule: AtomicBool,
    /// Set once a stored object has outlived its call. See `stored.rs`.
    pub(super) has_fingerprints: AtomicBool,
    /// How often each mutation was to run again because it had stored such an object.
    pub(super) second_runs: Mutex<BTreeMap<String, u8>>,
    pub(crate) immer: Immer,
    pub(super) advice: Advice,
}

/// Atom ids of the special properties that views provide and plain values do not have.
#[derive(Clone, Copy)]
pub(crate) struct Symbols {
    /// The symbol by which Immer recognizes its drafts. Immer does not wrap a value that has it.
    pub(super) immer: u32,
    /// `Symbol.isConcatSpreadable`, which makes `concat` spread a tree-backed list like an array.
    pub(super) is_spread: u32,
    /// `Symbol.toStringTag`, which sets the type name that `Object.prototype.toString` prints.
    pub(super) tag: u32,
    /// The name `toJSON`. Tree-backed lists need that method, because `JSON.stringify` treats only native arrays as
    /// arrays.
    pub(super) to_json: u32,
    /// Atom ids of the array methods that tree-backed lists override, because the native versions visit every item.
    pub(super) methods: [u32; METHODS.len()],
}

pub(crate) const METHODS: [&str; 5] = ["shift", "unshift", "splice", "slice", "concat"];

/// The bytes charged to the JavaScript heap's memory limit for one view. They are released on drop.
pub(crate) struct MemoryCharge {
    memory: Arc<Memory>,
    bytes: usize,
}

impl MemoryCharge {
    pub(crate) fn new(drafts: &Drafts) -> MemoryCharge {
        MemoryCharge { memory: drafts.memory.clone(), bytes: 0 }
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

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.memory.give_back(self.bytes);
    }
}

/// The Rust side of a JavaScript object or list that is backed by a part of the state.
pub(super) struct TreeView {
    pub(crate) drafts: Arc<Drafts>,
    pub(super) lent: Cell<Lent>,
    /// The view's nesting depth in the state when the view was created.
    pub(crate) depth: usize,
    pub(crate) inner: RefCell<Inner>,
    pub(super) seen: RefCell<ObjectReads>,
}

/// The reads of one object or list. See `recording.rs`.
pub(super) enum ObjectReads {
    /// Everything counts as read, so nothing is recorded.
    Whole,
    /// The keys that were read, each with whether its value was, and not only its existence.
    Keys { keys: Vec<(Atom, bool)>, has_length: bool },
}

pub(super) struct Inner {
    /// The current keys in order, with the values from when the view was created.
    pub(super) tree: Tree,
    /// The tree before any keys were added or removed.
    pub(super) before: Option<Tree>,
    pub(super) values: Overlay,
    /// For a shallow copy, the views that it was made from and shares its nested objects with. A copy of a copy
    /// inherits them, so the intermediate copy need not be kept alive.
    pub(crate) origins: CopyOrigins,
    /// Whether this is a shallow copy of another view. Every value in it that `origins` does not cover was written by
    /// the script.
    pub(crate) is_copied: bool,
    /// The changes to this object or list since it was first copied, which its copies need to find the items they share
    /// with it. `None` until the first copy is made.
    pub(crate) since: Option<Since>,
    pub(super) is_frozen: bool,
    /// The key that was last read from the tree. It is often written next.
    pub(super) found: Option<Atom>,
    /// Number of property reads, counted only while warnings about large copies are enabled.
    pub(super) reads: usize,
    pub(super) is_changed: bool,
    /// Set while the view is being traversed, to detect cycles.
    pub(super) is_busy: bool,
    pub(crate) account: MemoryCharge,
}

/// The changes to a view since it was first copied.
#[derive(Default)]
pub(super) struct Since {
    pub(crate) edits: Vec<ListSplice>,
    /// Views of nested objects that were removed or replaced, keyed by the length of `edits` at that time and their
    /// last property name.
    pub(crate) gone: BTreeMap<(usize, JSAtom), (Atom, OwnedValue)>,
}

/// The ids that a runtime assigned to the two view classes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Classes {
    pub(super) object: JSClassID,
    pub(super) list: JSClassID,
}

/// Approximate heap memory charged for a view and for each of its entries.
pub(crate) const VIEW_BYTES: usize = size_of::<TreeView>() + 16;

pub(crate) const ENTRY_BYTES: usize = size_of::<OverlayEntry>() + 16;
