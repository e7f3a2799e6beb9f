//! Converts a script's JavaScript values to a `Tree`, the Rust form of the state. When a reducer returns, either all
//! its changes are applied or none.

use std::sync::atomic::Ordering::Relaxed;

use super::lookup::with_name;
use crate::base::rules::{DEPTH_MAX, VALUE_WEIGHT};
use crate::draft::access::Lent;
use crate::draft::copy_lint::LARGE;
use crate::draft::ffi::{Atom, JsEngine, JsValueKind, OwnedValue, PropertyKey, Thrown};
use crate::draft::overlay::OverlayEntry;
use crate::draft::recording::StateAccess;
use crate::draft::types::{Drafts, Inner, TreeView};
use crate::tree::{Edit, Name, ObjectBuilder, Tree};

/// A string with more bytes than this triggers an immediate check of the limits.
const TEXT_LONG: usize = 4096;

/// Why a value cannot be a state.
pub(crate) enum ValueRefusal {
    /// The value contains something that JSON cannot represent, or nests too deeply.
    NotJson,
    /// An exception is pending.
    Thrown,
    /// The reducer changed the state in place, but returned a value that lacks the change or is only a part of the
    /// state.
    ChangeIsLost,
    /// The value exceeds its limit of weight or length.
    TooLarge,
}

impl From<Thrown> for ValueRefusal {
    fn from(_: Thrown) -> Self {
        ValueRefusal::Thrown
    }
}

/// A change to one property or item of a tree.
enum PropertyChange {
    Put(Tree),
    Remove,
    Inside(PropertyChanges),
}

/// The changes to one object or list, by property name.
type PropertyChanges = Vec<(Atom, PropertyChange)>;

/// A copy of the changes that the script has made so far to one object or list. Copied because reading a value can run
/// script code, which may make further changes.
struct ChangedObject {
    tree: Tree,
    /// Whether keys were added or removed.
    has_other_names: bool,
    changes: PropertyChanges,
}

/// The conversion of one script value to a tree or to JSON.
pub(super) struct Settling<'a> {
    pub(super) engine: JsEngine<'a>,
    pub(super) drafts: &'a Drafts,
    /// Whether the depth of the state's own parts and the new keys are checked.
    pub(super) is_limited: bool,
    /// Whether lone surrogates pass, because the caller replaces them.
    pub(super) keeps_surrogates: bool,
    /// The limit of the result's weight.
    weight_max: u64,
    /// The weight of the parts so far, which ends the conversion of an endless value early.
    weight: u64,
    /// Number of values visited.
    pub(super) steps: usize,
    /// Approximate size of the tree so far, in bytes.
    bytes: usize,
    /// The path to the current value. Tracked only while warnings about large copies are enabled.
    path: Option<ChangePath>,
    /// Number of changed objects and lists of the state that were visited. Fewer than the reducer changed means that a
    /// change would be lost.
    seen: u64,
}

impl<'a> Settling<'a> {
    /// Begins a conversion for the leader.
    pub(super) fn new(engine: JsEngine<'a>, drafts: &'a Drafts, weight_max: u64) -> Settling<'a> {
        Settling {
            engine,
            drafts,
            is_limited: true,
            keeps_surrogates: false,
            weight_max,
            weight: 0,
            steps: 0,
            bytes: 0,
            path: None,
            seen: 0,
        }
    }

    /// Computes the next state from the reducer's return value `returned`, or from `draft`, its writable state
    /// argument, if it returned nothing. If the value is not a valid state, the error contains `returned`.
    pub(super) fn finish(
        &mut self,
        draft: &OwnedValue,
        returned: OwnedValue,
    ) -> Result<Tree, (ValueRefusal, OwnedValue)> {
        let root = self.drafts.view(draft);
        self.path = self.drafts.advice.is_watched().then(|| ChangePath::new(root));
        let returned_nothing = returned.kind() == JsValueKind::Undefined;
        let is_draft = returned.is(draft) || returned_nothing && root.is_some();
        let left = if is_draft { draft } else { &returned };
        let left = self.left(left, is_draft);
        let (mut tree, changes) = match left.and_then(|(tree, changes)| self.within_weight(tree, changes)) {
            Ok(left) => left,
            Err(why) => return Err((why, returned)),
        };
        // Nothing fails from here on. Release the views' references, so that unshared parts are changed in place.
        drop(returned);
        self.path = None;
        let before = root.and_then(|root| release_state(self.drafts, root));
        let is_as_before = before.is_none_or(|before| before.is_same(&tree));
        if self.drafts.advice.is_watched() {
            self.drafts.advice.action_ends(returned_nothing && changes.is_empty() && is_as_before);
        }
        // Decoding names may allocate. Rollback is no longer possible, so the memory limit is lifted.
        match self.drafts.memory.without_bound(|| apply(self.engine, &mut tree, changes)) {
            Ok(()) => Ok(tree),
            Err(Thrown) => Err((ValueRefusal::Thrown, self.engine.undefined())),
        }
    }

    /// Returns its arguments, unless the changes would make the tree too heavy.
    fn within_weight(&self, mut tree: Tree, changes: PropertyChanges) -> Result<(Tree, PropertyChanges), ValueRefusal> {
        if tree.weight().saturating_add(added_weight(&changes)) <= self.weight_max {
            return Ok((tree, changes));
        }
        // The changes may replace as much as they add. The draft still holds the tree, so they are applied to a copy.
        apply(self.engine, &mut tree, changes)?;
        if tree.weight() <= self.weight_max { Ok((tree, Vec::new())) } else { Err(ValueRefusal::TooLarge) }
    }

    /// Returns the changes that a mutation has made to `draft`, its writable state.
    pub(super) fn edit(&mut self, draft: &OwnedValue) -> Result<Edit, ValueRefusal> {
        let root = self.drafts.view(draft).expect("the state of a mutation is an object");
        self.path = self.drafts.advice.is_watched().then(|| ChangePath::new(Some(root)));
        let ChangedObject { mut tree, has_other_names, changes } = self.changes(root, 0)?;
        self.path = None;
        drop(release_state(self.drafts, root));
        if self.drafts.advice.is_watched() {
            self.drafts.advice.action_ends(changes.is_empty() && !has_other_names);
        }
        let edit = self.drafts.memory.without_bound(|| {
            if !has_other_names {
                return edit_of(self.engine, &tree, changes);
            }
            apply(self.engine, &mut tree, changes).map(|()| Edit::Whole(tree.clone()))
        })?;
        if edit.weight_after(&tree) <= self.weight_max { Ok(edit) } else { Err(ValueRefusal::TooLarge) }
    }

    /// Returns the tree of `value` and the changes that remain to be applied to it.
    fn left(&mut self, value: &OwnedValue, is_draft: bool) -> Result<(Tree, PropertyChanges), ValueRefusal> {
        let left = match self.drafts.view(value) {
            Some(view) => {
                let ChangedObject { tree, changes, .. } = self.changes(view, 0)?;
                (tree, changes)
            }
            None => (self.value(value, 0)?, Vec::new()),
        };
        // A part that was changed and then removed from the draft is dropped on purpose. But a reducer that returns
        // a part changed in place, such as `list.sort()`, hardly intends it to become the whole state.
        let changed = self.drafts.changed.load(Relaxed);
        let is_part = self.drafts.view(value).is_some_and(|view| matches!(view.lent(), Lent::Draft(_)));
        if !is_draft && (self.seen < changed || is_part && changed > 0) {
            Err(ValueRefusal::ChangeIsLost)
        } else {
            Ok(left)
        }
    }

    /// Converts `value`, which is nested `depth` levels deep, to a tree.
    pub(super) fn value(&mut self, value: &OwnedValue, depth: usize) -> Result<Tree, ValueRefusal> {
        self.steps(1)?;
        self.weigh(VALUE_WEIGHT)?;
        match value.kind() {
            JsValueKind::Null => Ok(Tree::Null),
            JsValueKind::Bool(flag) => Ok(Tree::Bool(flag)),
            JsValueKind::Number(number) if number.is_finite() => Ok(Tree::number(number)),
            JsValueKind::Text => self.text(value),
            JsValueKind::Object => match self.drafts.view(value) {
                Some(view) => self.view(view, depth),
                None if depth >= DEPTH_MAX || self.engine.is_function(value) => Err(ValueRefusal::NotJson),
                None => {
                    // The call may have put a constant into a plain object that it had stored before. Only the parent and
                    // this conversion refer to any other object.
                    if value.references() > 2 && value.is_ordinary() && self.engine.is_extensible(value) {
                        self.drafts.note_stored(self.engine, value)?;
                    }
                    if self.engine.is_array(value) { self.list(value, depth) } else { self.object(value, depth) }
                }
            },
            JsValueKind::Undefined | JsValueKind::Number(_) | JsValueKind::Other => Err(ValueRefusal::NotJson),
        }
    }

    fn text(&mut self, text: &OwnedValue) -> Result<Tree, ValueRefusal> {
        let (tree, length) =
            self.engine.with_text(text, |text| (self.accepts(text).then(|| Tree::text(text)), text.len()))?;
        self.weigh(length as u64)?;
        self.takes(length)?;
        tree.ok_or(ValueRefusal::NotJson)
    }

    /// Returns whether a string or key may be stored. A lone surrogate is not valid UTF-8.
    pub(super) fn accepts(&self, text: &[u8]) -> bool {
        self.keeps_surrogates || std::str::from_utf8(text).is_ok()
    }

    fn view(&mut self, view: &TreeView, depth: usize) -> Result<Tree, ValueRefusal> {
        // A view is valid at the depth where it was lent. A script can nest views in each other without limit.
        if depth >= DEPTH_MAX.max(view.depth + 1) {
            return Err(ValueRefusal::NotJson);
        }
        let ChangedObject { mut tree, changes, .. } = self.changes(view, depth)?;
        if changes.is_empty() {
            self.weigh(tree.weight().saturating_sub(VALUE_WEIGHT))?;
        }
        if self.is_limited && depth > view.depth {
            let mut checked = Ok(());
            let is_deeper = tree.is_deeper_than(DEPTH_MAX - depth, &mut |values| {
                checked = self.steps(values);
                checked.is_err()
            });
            checked?;
            if is_deeper {
                return Err(ValueRefusal::NotJson);
            }
        }
        apply(self.engine, &mut tree, changes)?;
        Ok(tree)
    }

    fn list(&mut self, list: &OwnedValue, depth: usize) -> Result<Tree, ValueRefusal> {
        let length = self.length(list)?;
        let mut items = Vec::with_capacity(length);
        for nth in (0..).take(length) {
            let item = self.engine.item(list, nth)?;
            items.push(self.value(&item, depth + 1)?);
        }
        let list = Tree::list(items);
        self.lint_copy(&list);
        Ok(list)
    }

    fn object(&mut self, object: &OwnedValue, depth: usize) -> Result<Tree, ValueRefusal> {
        let names = self.names(object)?;
        let mut properties = ObjectBuilder::with_capacity(names.len());
        for name in names {
            let value = self.engine.property(object, &name)?;
            if value.kind() == JsValueKind::Undefined {
                continue;
            }
            let value = self.below(&name, |settling| settling.value(&value, depth + 1))?;
            let mut length = 0;
            self.named(&name, |name| {
                length = name.len();
                properties.add(name, value);
            })?;
            self.weigh(length as u64)?;
        }
        let object = properties.build();
        self.lint_copy(&object);
        Ok(object)
    }

    /// Runs `go` with `name` appended to the path.
    fn below<R>(&mut self, name: &Atom, go: impl FnOnce(&mut Self) -> R) -> R {
        if let Some(path) = &mut self.path {
            path.names.push(name.clone());
        }
        let gone = go(self);
        if let Some(path) = &mut self.path {
            path.names.pop();
        }
        gone
    }

    /// Warns if the new object or list `built` is mostly a copy of a large part of the state, provided such warnings
    /// are enabled.
    fn lint_copy(&self, built: &Tree) {
        if let Some(path) = &self.path
            && built.len() >= LARGE / 2
        {
            self.drafts.advice.check(self.engine, &path.before, &path.names, built);
        }
    }

    /// Returns the length of a plain array. Refuses arrays with holes or extra properties.
    pub(super) fn length(&self, list: &OwnedValue) -> Result<usize, ValueRefusal> {
        // Listing the names of an endless array would take long.
        if let JsValueKind::Number(length) = self.engine.property(list, &self.engine.length())?.kind()
            && length as u64 > self.weight_max / VALUE_WEIGHT
        {
            return Err(ValueRefusal::TooLarge);
        }
        let names = self.engine.names(list)?;
        let length = names.len().saturating_sub(1);
        let is_plain = self.engine.prototype(list)?.is(&self.engine.class_prototype(self.drafts.classes.list))
            && self.engine.property(list, &self.engine.length())?.kind() == self.engine.number(length).kind()
            && (!self.drafts.checks_properties()
                || self.is_plain(list, names.iter().filter(|name| !name.is_length()))?);
        if is_plain { Ok(length) } else { Err(ValueRefusal::NotJson) }
    }

    /// Returns the keys of a plain object, and refuses other objects. Does not check the values.
    pub(super) fn names(&self, object: &OwnedValue) -> Result<Vec<Atom>, ValueRefusal> {
        let prototype = self.engine.prototype(object)?;
        let names = self.engine.names(object)?;
        let of_literals = self.engine.class_prototype(self.drafts.classes.object);
        let is_plain = (prototype.kind() == JsValueKind::Null || prototype.is(&of_literals))
            && (!self.drafts.checks_properties() || self.is_plain(object, names.iter())?);
        if is_plain { Ok(names) } else { Err(ValueRefusal::NotJson) }
    }

    /// Calls `see` with a name as UTF-8. Refuses symbols and lone surrogates.
    pub(super) fn named(&self, name: &Atom, see: impl FnOnce(&[u8])) -> Result<(), ValueRefusal> {
        self.engine.with_key(name, |key| {
            match key {
                PropertyKey::Index(index) => see(itoa::Buffer::new().format(index).as_bytes()),
                PropertyKey::Name(name) if self.accepts(name) => see(name),
                PropertyKey::Name(_) | PropertyKey::Symbol => return Err(ValueRefusal::NotJson),
            }
            Ok(())
        })?
    }

    fn is_plain<'n>(&self, object: &OwnedValue, mut names: impl Iterator<Item = &'n Atom>) -> Result<bool, Thrown> {
        names.try_fold(true, |is_plain, name| Ok(is_plain && self.engine.is_plain(object, name)?))
    }

    /// Collects the script's changes to the object or list `view`.
    fn changes(&mut self, view: &TreeView, depth: usize) -> Result<ChangedObject, ValueRefusal> {
        view.holds(self.engine)?;
        view.record(StateAccess::Conversion, None);
        view.gather(self.engine)?;
        let (tree, has_other_names, entries): (_, _, Vec<_>) = {
            let inner = &mut *view.inner.borrow_mut();
            if std::mem::replace(&mut inner.is_busy, true) {
                return Err(ValueRefusal::NotJson);
            }
            self.seen += u64::from(std::mem::take(&mut inner.is_changed));
            (inner.tree.clone(), inner.before.is_some(), inner.values.iter().collect())
        };
        // Earlier releases committed keys with lone surrogates, so only the leader refuses them.
        let has_new_keys = self.is_limited && !tree.is_list() && (has_other_names || view.lent() == Lent::Copy);
        let mut written =
            entries.iter().filter(|entry| entry.is_written && entry.value.kind() != JsValueKind::Undefined);
        let keys = if has_new_keys { written.try_for_each(|entry| self.named(&entry.name, |_| ())) } else { Ok(()) };
        let changes = keys.and_then(|()| self.changes_of(tree.is_list(), &entries, depth));
        view.inner.borrow_mut().is_busy = false;
        Ok(ChangedObject { tree, has_other_names, changes: changes? })
    }

    fn changes_of(
        &mut self,
        is_list: bool,
        entries: &[OverlayEntry],
        depth: usize,
    ) -> Result<PropertyChanges, ValueRefusal> {
        let mut changes = Vec::with_capacity(entries.len());
        for entry in entries {
            let change = match self.drafts.view(&entry.value) {
                Some(part) if !entry.is_written => {
                    let changed = self.below(&entry.name, |settling| settling.changes(part, depth + 1))?;
                    let ChangedObject { mut tree, has_other_names, changes: inside } = changed;
                    match (has_other_names, inside.is_empty()) {
                        (true, _) => {
                            apply(self.engine, &mut tree, inside)?;
                            PropertyChange::Put(tree)
                        }
                        // Unchanged.
                        (false, true) => continue,
                        (false, false) => PropertyChange::Inside(inside),
                    }
                }
                // `undefined` removes a property. In a list it would leave a hole.
                _ if entry.value.kind() == JsValueKind::Undefined && !is_list => PropertyChange::Remove,
                _ => PropertyChange::Put(self.below(&entry.name, |settling| settling.value(&entry.value, depth + 1))?),
            };
            changes.push((entry.name.clone(), change));
        }
        Ok(changes)
    }

    fn weigh(&mut self, weight: u64) -> Result<(), ValueRefusal> {
        self.weight = self.weight.saturating_add(weight);
        if self.weight <= self.weight_max { Ok(()) } else { Err(ValueRefusal::TooLarge) }
    }

    /// Counts visited values and periodically checks the limits, which the engine cannot do while Rust code runs.
    pub(super) fn steps(&mut self, count: usize) -> Result<(), ValueRefusal> {
        let before = self.steps;
        self.steps += count;
        self.bytes += count * size_of::<Tree>();
        if self.steps / 1024 > before / 1024 { self.check_limits() } else { Ok(()) }
    }

    /// Counts a string of `length` bytes toward the memory limit, and checks the limits if it is long.
    pub(super) fn takes(&mut self, length: usize) -> Result<(), ValueRefusal> {
        self.bytes += length;
        if length > TEXT_LONG { self.check_limits() } else { Ok(()) }
    }

    fn check_limits(&self) -> Result<(), ValueRefusal> {
        if !self.drafts.memory.grants(self.bytes) {
            self.engine.throw_out_of_memory();
        } else if self.drafts.watch.stops() {
            self.engine.throw_interrupted();
        } else {
            return Ok(());
        }
        Err(ValueRefusal::Thrown)
    }
}

/// Returns the weight of the values that some changes put into a tree.
fn added_weight(changes: &PropertyChanges) -> u64 {
    let weights = changes.iter().map(|(_, change)| match change {
        PropertyChange::Put(value) => value.weight(),
        PropertyChange::Inside(changes) => added_weight(changes),
        PropertyChange::Remove => 0,
    });
    weights.fold(0, u64::saturating_add)
}

/// Applies the script's changes to one object or list of the state.
fn apply(engine: JsEngine<'_>, tree: &mut Tree, changes: PropertyChanges) -> Result<(), Thrown> {
    for (name, change) in changes {
        engine.with_key(&name, |key| match change {
            PropertyChange::Put(new) => {
                change_at(tree, key, |old| *old = new);
                Ok(())
            }
            PropertyChange::Inside(changes) => change_at(tree, key, |old| apply(engine, old, changes)),
            PropertyChange::Remove => {
                with_name(key, |name| tree.remove(name));
                Ok(())
            }
        })??;
    }
    Ok(())
}

/// Describes the script's changes to one object or list of the state, to which it has added no key.
fn edit_of(engine: JsEngine<'_>, tree: &Tree, changes: PropertyChanges) -> Result<Edit, Thrown> {
    let mut names = Vec::with_capacity(changes.len());
    if tree.is_object() {
        for (name, _) in changes.iter().filter(|(_, change)| !matches!(change, PropertyChange::Remove)) {
            let text = |name: Name<'_>| std::str::from_utf8(name.text()).ok().map(String::from);
            names.extend(engine.with_key(name, |key| with_name(key, text))?);
        }
    }
    // A list, a removed key and a key with a lone surrogate are left to the comparison of both values.
    if names.len() < changes.len() {
        let mut after = tree.clone();
        apply(engine, &mut after, changes)?;
        return Ok(Edit::Whole(after));
    }
    let mut edits = Vec::with_capacity(changes.len());
    for (name, (_, change)) in names.into_iter().zip(changes) {
        let edit = match change {
            PropertyChange::Put(value) => Edit::Whole(value),
            PropertyChange::Inside(inside) => {
                edit_of(engine, tree.field(&name).expect("the script has read this property"), inside)?
            }
            PropertyChange::Remove => unreachable!("a removed key has no name in the list"),
        };
        edits.push((name, edit));
    }
    Ok(Edit::Properties(edits))
}

/// Changes the value at `key` in place.
fn change_at<R>(tree: &mut Tree, key: PropertyKey<'_>, change: impl FnOnce(&mut Tree) -> R) -> R {
    let changed = match key {
        PropertyKey::Index(nth) if tree.is_list() => tree.change_item(nth as usize, change),
        key => with_name(key, |name| tree.change(name, change)),
    };
    changed.expect("the name came to the tree when it was written to")
}

/// Releases the references to the state that `view` and its nested views hold, once the reducer has returned. Returns
/// the view's original value, or `None` if it was not the reducer's to change.
fn release_state(drafts: &Drafts, view: &TreeView) -> Option<Tree> {
    if !matches!(view.lent(), Lent::Draft(_)) {
        return None;
    }
    let (tree, before, values) = {
        let Inner { tree, before, values, .. } = &mut *view.inner.borrow_mut();
        (std::mem::take(tree), before.take(), std::mem::take(values))
    };
    values.each_held(|value| {
        if let Some(part) = drafts.view(value) {
            drop(release_state(drafts, part));
        }
    });
    Some(before.unwrap_or(tree))
}

/// Context for warnings about large copies: the previous state and the path to the current value.
pub(super) struct ChangePath {
    pub(super) before: Tree,
    pub(super) names: Vec<Atom>,
}

impl ChangePath {
    pub(super) fn new(draft: Option<&TreeView>) -> ChangePath {
        let before = draft.map(|draft| draft.inner.borrow().original().clone());
        ChangePath { before: before.unwrap_or_default(), names: Vec::new() }
    }
}
