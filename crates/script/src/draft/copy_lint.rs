//! Warns about reducers that copy a large part of the state to change little of it, and suggests a replacement.
//! Also warns about reducers that change a copy and return nothing.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};

use conflux_core::json_patch::Diff;

use super::lookup::find;
use crate::base::source_location;
use crate::draft::ffi::{Atom, JsEngine, JsValueKind, PropertyKey};
use crate::tree::Tree;

/// A copy is reported if the unchanged entries outnumber the changed ones by at least this factor.
const KEPT_TIMES: usize = 10;

/// Collects warnings about reducers that copy large parts of the state, or change a copy and discard it.
#[derive(Default)]
pub(super) struct Advice {
    is_watched: AtomicBool,
    seen: Mutex<CopyFindings>,
}

/// The findings of the lint in one heap.
#[derive(Default)]
struct CopyFindings {
    reported: BTreeSet<String>,
    warnings: Vec<String>,
    /// The `file:line` at which the current reducer run last iterated over a large value.
    walked_at: Option<String>,
    /// The `file:line` at which the current reducer run first changed a copy of an object.
    copy_changed_at: Option<String>,
}

/// Counts of how the entries of a new object or list differ from those of the one it replaces.
#[derive(Default)]
struct EntryCounts {
    kept: usize,
    changed: usize,
    added: usize,
    removed: usize,
}

impl Advice {
    /// Enables the detection of copies, which costs time.
    pub(super) fn watch(&self) {
        self.is_watched.store(true, Relaxed);
    }

    pub(super) fn is_watched(&self) -> bool {
        self.is_watched.load(Relaxed)
    }

    /// Records that the script is changing a copy of an object.
    pub(super) fn copy_changes(&self, engine: JsEngine<'_>) {
        if self.seen().copy_changed_at.is_none() {
            let at = where_it_runs(engine);
            self.seen().copy_changed_at = at;
        }
    }

    /// Called after each reducer run. Warns if the reducer changed a copy of an object and then discarded it.
    /// `did_nothing` means that the reducer returned nothing and the state is unchanged.
    pub(super) fn action_ends(&self, did_nothing: bool) {
        let mut seen = self.seen();
        seen.walked_at = None;
        let Some(at) = seen.copy_changed_at.take().filter(|_| did_nothing) else { return };
        if seen.reported.insert(at.clone()) {
            seen.warn(format!("a copy was changed, {at}, so the state is as it was: change the state in place"));
        }
    }

    /// Records that the script has read half of a large value. Its current line is probably the one that copies.
    pub(super) fn walks(&self, engine: JsEngine<'_>) {
        let at = where_it_runs(engine);
        self.seen().walked_at = at;
    }

    /// Warns if the new object or list `built`, stored at `path`, is mostly a copy of the large value at that path in
    /// the state `before`.
    pub(super) fn check(&self, engine: JsEngine<'_>, before: &Tree, path: &[Atom], built: &Tree) {
        let mut old = before;
        for name in path {
            match find(engine, old, name) {
                Ok(Some(inner)) => old = inner,
                _ => return,
            }
        }
        if old.len() < LARGE || old.is_list() != built.is_list() {
            return;
        }
        let EntryCounts { kept, changed, added, removed } = difference(old, built);
        let touched = changed + added + removed;
        let path = path.iter().fold("state".to_owned(), |path, name| path + &step(engine, name));
        let mut seen = self.seen();
        let at = seen.walked_at.as_ref().map_or_else(String::new, |at| format!(", {at}"));
        if touched * KEPT_TIMES > kept || !seen.reported.insert(format!("{path}{at}")) {
            return;
        }
        let instead = match (built.is_list(), added, removed) {
            (true, 1.., 0) => format!("{path}.push(item)"),
            (true, _, 1..) => format!("{path}.splice(index, 1)"),
            (true, ..) => format!("{path}[index] = item"),
            (false, _, 1..) => format!("delete {path}[key]"),
            (false, ..) => format!("{path}[key] = value"),
        };
        let what = if touched == 0 { "nothing".to_owned() } else { touched.to_string() };
        let advice = format!("reduce copied {path} ({} entries) to change {what}{at}; write: {instead}", old.len());
        seen.warn(advice);
    }

    /// Returns all warnings so far.
    pub(super) fn warnings(&self) -> Vec<String> {
        self.seen().warnings.clone()
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, CopyFindings> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CopyFindings {
    fn warn(&mut self, advice: String) {
        tracing::warn!(target: "conflux_script::check", "{advice}");
        self.warnings.push(advice);
    }
}

/// Returns the script's current `file:line`.
fn where_it_runs(engine: JsEngine<'_>) -> Option<String> {
    let stack = engine.ask("whereAmI", &engine.undefined()).ok().filter(|stack| stack.kind() == JsValueKind::Text)?;
    source_location::of_stack(&engine.with_text(&stack, |text| String::from_utf8_lossy(text).into_owned()).ok()?)
}

fn difference(old: &Tree, new: &Tree) -> EntryCounts {
    let mut found = EntryCounts::default();
    if old.is_list() {
        let ahead = old.items().zip(new.items()).take_while(|(a, b)| a.has_same_json(b)).count();
        let longer = old.len().max(new.len());
        let shorter = old.len().min(new.len());
        if old.len() == new.len() {
            found.kept = old.items().zip(new.items()).filter(|(a, b)| a.has_same_json(b)).count();
            found.changed = old.len() - found.kept;
            return found;
        }
        let behind = (1..=shorter - ahead).take_while(|back| {
            let pair = old.item(old.len() - back).zip(new.item(new.len() - back));
            pair.is_some_and(|(a, b)| a.has_same_json(b))
        });
        found.kept = ahead + behind.count();
        *(if old.len() < new.len() { &mut found.added } else { &mut found.removed }) = longer - found.kept;
        return found;
    }
    let mut shared = 0;
    new.each_property(|name, value| match old.get(name) {
        Some(before) => {
            shared += 1;
            *(if before.has_same_json(value) { &mut found.kept } else { &mut found.changed }) += 1;
        }
        None => found.added += 1,
    });
    found.removed = old.len() - shared;
    found
}

/// Formats one path segment in JavaScript syntax.
fn step(engine: JsEngine<'_>, name: &Atom) -> String {
    let shown = engine.with_key(name, |key| match key {
        PropertyKey::Index(index) => format!("[{index}]"),
        PropertyKey::Name(name) => {
            let name = String::from_utf8_lossy(name);
            let is_plain = !name.starts_with(|c: char| c.is_ascii_digit())
                && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '$'));
            if is_plain && !name.is_empty() { format!(".{name}") } else { format!("[{name:?}]") }
        }
        PropertyKey::Symbol => String::new(),
    });
    shown.unwrap_or_default()
}

/// Number of entries from which an object or list counts as large, so that copying it in a reducer causes a warning.
pub(crate) const LARGE: usize = 1000;
