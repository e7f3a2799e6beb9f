//! Keeps the plain objects that a call stores in its draft from carrying data to the next call.
//!
//! After `state.cart = { ...EMPTY }`, the script's `state.cart.items` is the constant's own array, as in plain JavaScript. A copy at
//! the assignment would break the other references that the call holds. The contents of each stored object are therefore noted, and
//! put back when the call ends. Most objects are garbage by then, and need nothing.
//!
//! A change *before* the assignment cannot be undone. An object that outlives its call therefore gets a fingerprint, and storing it
//! with other contents throws. `stored.js` of the npm package applies the same rules.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

use rquickjs::{Ctx, qjs};

use crate::draft::ffi::{Atom, JsEngine, JsValueKind, OwnedValue, Thrown};
use crate::draft::types::Drafts;

/// One run notes at most this many properties, because the heap's limit does not count the notes.
const PROPERTIES_MAX: usize = 1 << 16;

/// One run looks at this many properties again, when it reads the objects that it has stored.
const REREAD_MAX: usize = 1 << 10;

/// The fingerprint of an object that was changed between two calls. No contents have it.
const SPOILED: usize = 0;

thread_local! {
    /// The notes of the function that runs on this thread. [`Drafts`] cannot hold them, because it moves between threads.
    static NOTES: RefCell<Option<Notes>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Notes {
    /// An object precedes the objects inside it.
    objects: Vec<NotedObject>,
    addresses: BTreeSet<usize>,
    properties: usize,
    reread_properties: usize,
    /// Whether storing a spoiled object throws. A committed action must not fail.
    is_strict: bool,
    /// Whether it has thrown.
    has_refused: bool,
}

struct NotedObject {
    object: OwnedValue,
    contents: Contents,
}

/// The own properties of an object in order, including the `length` of an array.
type Contents = Vec<(Atom, OwnedValue)>;

/// Drops the notes, also after a panic, while their heap still exists.
struct NotesGuard;

impl Drop for NotesGuard {
    fn drop(&mut self) {
        drop(NOTES.take());
    }
}

/// Runs `work` on the notes, if a function is running. They are taken out, because the engine must not be called while they are
/// borrowed.
fn with_notes(work: impl FnOnce(&mut Notes) -> Result<(), Thrown>) -> Result<(), Thrown> {
    let Some(mut notes) = NOTES.take() else { return Ok(()) };
    let done = work(&mut notes);
    NOTES.set(Some(notes));
    done
}

/// The end of a run whose changes to stored objects were undone.
pub(crate) struct Undone<T, E> {
    pub(crate) result: Result<T, E>,
    /// Whether the run was the first to store some object that outlives it.
    pub(crate) has_new_constant: bool,
}

impl Drafts {
    /// Runs `work`, which calls a function with a draft and releases that draft. Then undoes the changes to the stored objects.
    pub(crate) fn undoing_stored<T, E>(
        &self,
        ctx: &Ctx<'_>,
        is_strict: bool,
        work: impl FnOnce() -> rquickjs::Result<Result<T, E>>,
    ) -> rquickjs::Result<Undone<T, E>> {
        let engine = JsEngine::of(ctx);
        let _guard = NotesGuard;
        NOTES.set(Some(Notes { is_strict, ..Notes::default() }));
        let result = work();
        let mut notes = NOTES.take().expect("runs do not nest");
        if notes.objects.is_empty() {
            return Ok(Undone { result: result?, has_new_constant: false });
        }

        // `work` may have changed the state already, so no limit must turn its success into a failure.
        let has_new_constant = self.watch.shield(|| {
            if is_strict && matches!(result, Ok(Err(_))) {
                self.note_later_parts(engine, &mut notes)?;
            }
            // A run that a limit has stopped cannot call the prelude.
            self.undo(engine, notes.objects, is_strict && result.is_ok())
        })?;
        Ok(Undone { result: result?, has_new_constant })
    }

    /// Throws if the running function has stored a spoiled object. Only the leader refuses that, so a reducer that has caught the
    /// error would have another result there than on the followers.
    pub(crate) fn check_stored(&self, ctx: &Ctx<'_>) -> rquickjs::Result<()> {
        let has_refused = NOTES.with_borrow(|notes| notes.as_ref().is_some_and(|notes| notes.has_refused));
        if has_refused { Err(JsEngine::of(ctx).throw_draft_error("constant").into()) } else { Ok(()) }
    }

    /// Restores the objects that outlive the call. Returns whether one of them has got its first fingerprint.
    fn undo(&self, engine: JsEngine<'_>, objects: Vec<NotedObject>, sets_fingerprints: bool) -> Result<bool, Thrown> {
        let mut has_new_survivor = false;
        for NotedObject { object, contents } in objects {
            // Dropping an object also releases those inside it.
            if object.references() == 1 {
                continue;
            }
            self.restore(engine, &object, &contents)?;
            if sets_fingerprints && engine.ask("fingerprintOf", &object)?.kind() == JsValueKind::Undefined {
                self.set_fingerprint(engine, &object, fingerprint(&contents))?;
                has_new_survivor = true;
            }
        }
        Ok(has_new_survivor)
    }

    /// Notes the objects that a failed call has put into those that it had stored. After a success, the conversion of the state
    /// has done that.
    fn note_later_parts(&self, engine: JsEngine<'_>, notes: &mut Notes) -> Result<(), Thrown> {
        notes.is_strict = false;
        for nth in 0..notes.objects.len() {
            let contents = self.contents(engine, &notes.objects[nth].object)?;
            for (_, part) in contents.iter().flatten().filter(|(_, part)| part.is_ordinary()) {
                self.note_all(engine, part, notes)?;
            }
        }
        Ok(())
    }

    /// Counts a second run of a mutation, and returns its number.
    pub(crate) fn count_second_run(&self, mutation: &str) -> u8 {
        let mut second_runs = self.second_runs.lock().unwrap_or_else(PoisonError::into_inner);
        let count = second_runs.entry(mutation.into()).or_default();
        *count = count.saturating_add(1);
        *count
    }

    /// Notes the contents of a value that the running function stores, and of all plain objects inside it.
    pub(super) fn note_stored(&self, engine: JsEngine<'_>, value: &OwnedValue) -> Result<(), Thrown> {
        if !value.is_ordinary() {
            return Ok(());
        }
        with_notes(|notes| self.note_all(engine, value, notes))
    }

    /// Notes the objects that the running function has put into a stored value, which it now reads from its draft. After
    /// `state.carts = {}`, the draft does not see the assignment `state.carts[user] = { ...EMPTY }`.
    pub(super) fn note_read(&self, engine: JsEngine<'_>, value: &OwnedValue) -> Result<(), Thrown> {
        with_notes(|notes| {
            let mut waiting = vec![value.clone()];
            while notes.reread_properties < REREAD_MAX
                && let Some(object) = waiting.pop()
            {
                let contents = self.contents(engine, &object)?.unwrap_or_default();
                notes.reread_properties += contents.len() + 1;
                for (_, part) in contents.into_iter().filter(|(_, part)| part.is_ordinary()) {
                    if notes.addresses.contains(&part.identity()) {
                        waiting.push(part);
                    } else {
                        self.note_all(engine, &part, notes)?;
                    }
                }
            }
            Ok(())
        })
    }

    fn note_all(&self, engine: JsEngine<'_>, value: &OwnedValue, notes: &mut Notes) -> Result<(), Thrown> {
        let mut next = notes.objects.len();
        self.note(engine, value, notes)?;
        while let Some(count) = notes.objects.get(next).map(|noted| noted.contents.len()) {
            for nth in 0..count {
                let (_, inner) = &notes.objects[next].contents[nth];
                if inner.is_ordinary() {
                    self.note(engine, &inner.clone(), notes)?;
                }
            }
            next += 1;
        }
        Ok(())
    }

    fn note(&self, engine: JsEngine<'_>, object: &OwnedValue, notes: &mut Notes) -> Result<(), Thrown> {
        if notes.properties >= PROPERTIES_MAX || !notes.addresses.insert(object.identity()) {
            return Ok(());
        }
        let Some(contents) = self.contents(engine, object)? else { return Ok(()) };
        notes.properties += contents.len() + 1;

        if self.has_fingerprints.load(Relaxed)
            && let JsValueKind::Number(known) = engine.ask("fingerprintOf", object)?.kind()
            && known as usize != fingerprint(&contents)
        {
            self.set_fingerprint(engine, object, SPOILED)?;
            if notes.is_strict {
                notes.has_refused = true;
                return Err(engine.throw_draft_error("constant"));
            }
        }
        notes.objects.push(NotedObject { object: object.clone(), contents });
        Ok(())
    }

    /// Returns `None` for an object that is too large to note, or that has a getter, which no state can hold.
    fn contents(&self, engine: JsEngine<'_>, object: &OwnedValue) -> Result<Option<Contents>, Thrown> {
        if engine.is_array(object)
            && let JsValueKind::Number(length) = engine.property(object, &engine.length())?.kind()
            && length as usize > PROPERTIES_MAX
        {
            return Ok(None);
        }
        let names = engine.names(object)?;
        let mut contents = Vec::with_capacity(names.len());
        for name in names {
            if self.checks_properties() && !name.is_length() && !engine.is_plain(object, &name)? {
                return Ok(None);
            }
            let value = engine.property(object, &name)?;
            contents.push((name, value));
        }
        Ok(Some(contents))
    }

    fn restore(&self, engine: JsEngine<'_>, object: &OwnedValue, contents: &Contents) -> Result<(), Thrown> {
        let Some(present) = self.contents(engine, object)? else { return self.refill(engine, object, contents) };
        if fingerprint(&present) == fingerprint(contents) { Ok(()) } else { self.refill(engine, object, contents) }
    }

    /// Gives an object these contents. An object that the call has frozen keeps its own, and counts as spoiled at its next use.
    fn refill(&self, engine: JsEngine<'_>, object: &OwnedValue, contents: &Contents) -> Result<(), Thrown> {
        let is_array = engine.is_array(object);
        if is_array {
            engine.assign(object, &engine.length(), &engine.number(0))?;
        }
        for name in engine.names(object)? {
            engine.delete(object, &name)?;
        }
        for (name, value) in contents {
            match is_array && name.is_length() {
                true => engine.assign(object, name, value)?,
                false => drop(engine.define(object, name, value, qjs::JS_PROP_C_W_E)?),
            }
        }
        Ok(())
    }

    fn set_fingerprint(&self, engine: JsEngine<'_>, object: &OwnedValue, fingerprint: usize) -> Result<(), Thrown> {
        self.has_fingerprints.store(true, Relaxed);
        engine.ask("setFingerprint", &engine.new_list(vec![object.clone(), engine.number(fingerprint)])?).map(drop)
    }
}

/// Hashes the names and the identities of the values. The result is odd, and a JavaScript number holds it exactly.
fn fingerprint(contents: &Contents) -> usize {
    let mut hasher = xxhash_rust::xxh3::Xxh3Default::new();
    for (name, value) in contents {
        hasher.update(&name.raw().to_le_bytes());
        match value.kind() {
            JsValueKind::Number(number) => hasher.update(&number.to_le_bytes()),
            JsValueKind::Bool(flag) => hasher.update(&[u8::from(flag)]),
            JsValueKind::Null => hasher.update(&[2]),
            JsValueKind::Undefined | JsValueKind::Other => hasher.update(&[3]),
            JsValueKind::Text | JsValueKind::Object => hasher.update(&value.identity().to_le_bytes()),
        }
    }
    (hasher.digest() >> 12 | 1) as usize
}
