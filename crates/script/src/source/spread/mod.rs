//! Rewrites spreads and other copies in a script into function calls, before the engine parses it.
//!
//! Reducers often copy, as in `{ ...state, [id]: next }` or `[...list, x]`, and the engine would copy every entry.
//! The functions of the prelude (`world/spread.js`) avoid that for trees. They have the same semantics and
//! evaluation order as the syntax. An expression for which that is impossible is left unchanged.
//!
//! | source | rewritten |
//! |-|-|
//! | `{ ...a, k: v, ...b }` | `all(put(copy(a), 'k', v), b)` |
//! | the same with one or two values, if the order is unobservable | `set(a, 'k', v)` |
//! | `[x, ...a, y]` | `push(append([x], a), y)` |
//! | `const { [id]: gone, ...rest } = a` | `const { 0: gone, 1: rest } = take1(some(a), id)` |
//! | `Object.assign({}, a)` | `assign(Object, Object.assign, [{}, a])` |
//! | `export const initialState = { ... }` | `initial({ ... })`, which stores a large value only once, as a tree |
//!
//! Line breaks are preserved, so errors name the right lines. A function's `toString` does not reveal the rewrite
//! either: different sources never produce the same text, so [`Texts::written`] can recover the original.

mod edits;
mod find;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use rquickjs::Ctx;

use self::edits::Edited;
use crate::source::getter_scan;
pub(crate) use crate::source::spread::edits::GLOBAL;

/// A cache of a script's rewritten files. Heaps that load the same files share it, because parsing takes longer
/// than loading.
#[derive(Debug, Default)]
pub(crate) struct Texts(Mutex<BTreeMap<String, Option<Arc<Edited>>>>);

impl Texts {
    /// Passes the rewritten text of a file to `take`. If that fails, retries with the original, so that errors
    /// refer to the user's code.
    pub(crate) fn hand_over<T>(
        &self,
        ctx: &Ctx<'_>,
        name: &str,
        text: &str,
        take: impl Fn(&str) -> rquickjs::Result<T>,
    ) -> rquickjs::Result<T> {
        let Some(edited) = self.edited(name, text) else { return take(text) };
        take(&edited.text).or_else(|_| {
            drop(ctx.catch());
            take(text)
        })
    }

    /// Returns the original source of a function, given its rewritten source.
    pub(crate) fn written(&self, function: &str) -> Option<String> {
        let texts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        texts.values().flatten().find_map(|edited| edited.written(function)).map(str::to_owned)
    }

    fn edited(&self, name: &str, text: &str) -> Option<Arc<Edited>> {
        let mut texts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // An entry file without imports is the whole script.
        let is_alone = texts.is_empty() && !text.contains("import") && !text.contains("require");
        // A file's text never changes, so its name is a valid cache key. See `Sources`.
        texts.entry(name.to_owned()).or_insert_with(|| rewrite(text, is_alone && is_quiet(text)).map(Arc::new)).clone()
    }
}

/// Rewrites the spreads and other copying expressions in `text` into calls. Returns `None` if there are none, or if the
/// parser does not understand the whole text.
fn rewrite(text: &str, is_quiet: bool) -> Option<Edited> {
    let may_copy = ["...", ".assign", "initialState"].iter().any(|part| text.contains(part));
    if !may_copy || text.contains(GLOBAL) {
        return None;
    }
    let edits = find::edits(text, is_quiet)?;
    (!edits.is_empty()).then(|| Edited::new(text, edits))
}

/// Returns whether the source rules out that reading a property, copying an object or converting it to a string runs
/// script code.
fn is_quiet(text: &str) -> bool {
    const WORDS: [&str; 10] =
        ["Proxy", "defineProp", "__define", "create", "valueOf", "toString", "toPrimitive", "iterator", "yield", "\\u"];
    !getter_scan::may_be_in(text) && !WORDS.iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests;
