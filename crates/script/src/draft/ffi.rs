//! Wrappers for the QuickJS functions that drafts need and rquickjs has no safe API for.
//!
//! All unsafe code of drafts is here and in `class.rs`. It is sound because:
//! - The engine runs on one thread at a time. A [`JsEngine`] exists only during a callback from the engine, or while
//!   the heap's lock is held.
//! - A [`Held`] value and an [`Atom`] each own one reference, which they release on drop. Views hold them and are
//!   themselves held by the engine, so none outlives its runtime.
//! - A heap has one runtime and one context, and never receives values from another.
#![expect(unsafe_code, reason = "as said above")]

use std::ffi::c_int;
use std::marker::PhantomData;
use std::ptr::NonNull;

use rquickjs::qjs::{self, JSAtom, JSContext, JSRuntime, JSValue};
use rquickjs::{Ctx, Object, Value};

use crate::tree::Tree;

/// The error that means a JavaScript exception is pending in QuickJS.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thrown;

impl From<Thrown> for rquickjs::Error {
    fn from(_: Thrown) -> Self {
        rquickjs::Error::Exception
    }
}

/// A handle to QuickJS, valid while this thread has exclusive access to it.
#[derive(Clone, Copy)]
pub(super) struct JsEngine<'a> {
    context: NonNull<JSContext>,
    runtime: NonNull<JSRuntime>,
    marker: PhantomData<&'a ()>,
}

/// An owned reference to a JavaScript value.
pub(super) struct OwnedValue {
    raw: JSValue,
    runtime: NonNull<JSRuntime>,
}

/// An owned reference to an interned property name.
pub(super) struct Atom {
    raw: JSAtom,
    runtime: NonNull<JSRuntime>,
}

/// The type of a JavaScript value, with the value itself if it is a boolean or a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum JsValueKind {
    Undefined,
    Null,
    Bool(bool),
    Number(f64),
    Text,
    Object,
    /// A symbol, or a number that JSON cannot represent.
    Other,
}

/// A decoded property name.
#[derive(Clone, Copy)]
pub(super) enum PropertyKey<'a> {
    Index(u32),
    /// UTF-8, except for lone surrogates.
    Name(&'a [u8]),
    Symbol,
}

/// The bit that marks an atom as an array index rather than an interned name. See [`JsEngine::checks_numbers`].
const IS_NUMBER: JSAtom = 1 << 31;

const LENGTH: JSAtom = qjs::JS_ATOM_length as JSAtom;

impl<'a> JsEngine<'a> {
    pub(super) fn of(ctx: &'a Ctx<'_>) -> JsEngine<'a> {
        // SAFETY: a `Ctx` proves that the heap is locked and its context is alive.
        unsafe { JsEngine::new(ctx.as_raw().as_ptr()) }
    }

    /// # Safety
    /// For `'a`, the context must be alive and this thread must have exclusive access to its runtime.
    pub(super) unsafe fn new(context: *mut JSContext) -> JsEngine<'a> {
        // SAFETY: guaranteed by the caller. A context always has a runtime.
        let runtime = unsafe { qjs::JS_GetRuntime(context) };
        let context = NonNull::new(context);
        let runtime = NonNull::new(runtime);
        let (context, runtime) = context.zip(runtime).expect("the engine gives no null for either");
        JsEngine { context, runtime, marker: PhantomData }
    }

    fn raw(self) -> *mut JSContext {
        self.context.as_ptr()
    }

    pub(super) fn pointers(self) -> (*mut JSContext, *mut JSRuntime) {
        (self.raw(), self.runtime.as_ptr())
    }

    /// Takes a new reference to a borrowed value.
    ///
    /// # Safety
    /// `value` must be alive and belong to this engine.
    pub(super) unsafe fn hold(self, value: JSValue) -> OwnedValue {
        // SAFETY: guaranteed by the caller.
        unsafe { self.own(qjs::JS_DupValue(self.raw(), value)) }
    }

    /// Takes ownership of an existing reference.
    ///
    /// # Safety
    /// The caller must own the reference.
    pub(super) unsafe fn own(self, raw: JSValue) -> OwnedValue {
        OwnedValue { raw, runtime: self.runtime }
    }

    /// Takes ownership of a value that may be the exception marker.
    ///
    /// # Safety
    /// Same as [`own`](Self::own).
    unsafe fn result(self, raw: JSValue) -> Result<OwnedValue, Thrown> {
        // SAFETY: only the tag is read. The exception marker is not reference-counted.
        if unsafe { qjs::JS_IsException(raw) } { Err(Thrown) } else { Ok(unsafe { self.own(raw) }) }
    }

    pub(super) fn hold_value(self, value: &Value<'_>) -> OwnedValue {
        // SAFETY: rquickjs keeps it alive.
        unsafe { self.hold(value.as_raw()) }
    }

    pub(super) fn take_value(self, value: Value<'_>) -> OwnedValue {
        let held = self.hold_value(&value);
        drop(value);
        held
    }

    pub(super) fn value<'js>(self, ctx: &Ctx<'js>, held: OwnedValue) -> Value<'js> {
        // SAFETY: ownership of the reference moves to the `Value`.
        unsafe { Value::from_raw(ctx.clone(), held.into_raw()) }
    }

    /// Takes a new reference to a borrowed atom.
    ///
    /// # Safety
    /// `raw` must be alive and belong to this engine.
    pub(super) unsafe fn atom(self, raw: JSAtom) -> Atom {
        // SAFETY: guaranteed by the caller.
        let raw = unsafe { qjs::JS_DupAtom(self.raw(), raw) };
        Atom { raw, runtime: self.runtime }
    }

    pub(super) fn atom_of(self, value: &OwnedValue) -> Result<Atom, Thrown> {
        // SAFETY: the value is alive; we own the returned atom.
        let raw = unsafe { qjs::JS_ValueToAtom(self.raw(), value.raw) };
        if raw == qjs::JS_ATOM_NULL { Err(Thrown) } else { Ok(Atom { raw, runtime: self.runtime }) }
    }

    /// Interns a UTF-8 name.
    pub(super) fn name(self, name: &[u8]) -> Result<Atom, Thrown> {
        if name.is_ascii() {
            // SAFETY: the engine copies the bytes; we own the returned atom.
            let raw = unsafe { qjs::JS_NewAtomLen(self.raw(), name.as_ptr().cast(), name.len() as _) };
            return if raw == qjs::JS_ATOM_NULL { Err(Thrown) } else { Ok(Atom { raw, runtime: self.runtime }) };
        }
        // The engine looks atoms up byte by byte, as if they were Latin-1.
        self.atom_of(&self.text(name)?)
    }

    pub(super) fn text(self, text: &[u8]) -> Result<OwnedValue, Thrown> {
        // SAFETY: the engine copies the bytes; we own the result.
        unsafe { self.result(qjs::JS_NewStringLen(self.raw(), text.as_ptr().cast(), text.len() as _)) }
    }

    /// Converts a JSON null, boolean, number or string to a JavaScript value. Panics on an object or list.
    pub(super) fn scalar(self, tree: &Tree) -> Result<OwnedValue, Thrown> {
        let raw = match tree {
            Tree::Null => qjs::JS_NULL,
            Tree::Bool(true) => qjs::JS_TRUE,
            Tree::Bool(false) => qjs::JS_FALSE,
            Tree::Number(number) => match whole(*number) {
                Some(number) => qjs::JS_MKVAL(qjs::JS_TAG_INT, number),
                None => qjs::__JS_NewFloat64(*number),
            },
            _ => return self.text(tree.as_text().expect("an object or a list is lent")),
        };
        // SAFETY: none of these values is reference-counted.
        Ok(unsafe { self.own(raw) })
    }

    #[expect(clippy::cast_precision_loss, reason = "no list is that long")]
    pub(super) fn number(self, count: usize) -> OwnedValue {
        // SAFETY: numbers are not reference-counted.
        unsafe {
            self.own(
                whole(count as f64).map_or(qjs::__JS_NewFloat64(count as f64), |n| qjs::JS_MKVAL(qjs::JS_TAG_INT, n)),
            )
        }
    }

    pub(super) fn undefined(self) -> OwnedValue {
        // SAFETY: `undefined` is not reference-counted.
        unsafe { self.own(qjs::JS_UNDEFINED) }
    }

    pub(super) fn length(self) -> Atom {
        // Built-in atoms are not reference-counted.
        Atom { raw: LENGTH, runtime: self.runtime }
    }

    /// Takes a new reference to an atom that was [leaked](Atom::into_raw) in this heap.
    pub(super) fn kept_atom(self, raw: JSAtom) -> Atom {
        // SAFETY: a leaked atom is never freed.
        unsafe { self.atom(raw) }
    }

    /// Returns the atom of an array index, which must fit in 31 bits.
    pub(super) fn index(self, index: u32) -> Atom {
        // Index atoms are not reference-counted.
        Atom { raw: index | IS_NUMBER, runtime: self.runtime }
    }

    /// Calls `see` with the decoded atom.
    pub(super) fn with_key<R>(self, atom: &Atom, see: impl FnOnce(PropertyKey<'_>) -> R) -> Result<R, Thrown> {
        if atom.raw & IS_NUMBER != 0 {
            return Ok(see(PropertyKey::Index(atom.raw & !IS_NUMBER)));
        }
        // SAFETY: the atom is alive; we own the result.
        let name = unsafe { self.result(qjs::JS_AtomToValue(self.raw(), atom.raw)) }?;
        if name.kind() == JsValueKind::Text {
            self.with_text(&name, |name| see(PropertyKey::Name(name)))
        } else {
            Ok(see(PropertyKey::Symbol))
        }
    }

    /// Calls `see` with a string's UTF-8 bytes. A lone surrogate appears as three bytes that are not valid UTF-8.
    pub(super) fn with_text<R>(self, text: &OwnedValue, see: impl FnOnce(&[u8]) -> R) -> Result<R, Thrown> {
        let mut length = 0;
        // SAFETY: the value is alive.
        let at = unsafe { qjs::JS_ToCStringLen2(self.raw(), &raw mut length, text.raw, false) };
        let Some(at) = NonNull::new(at.cast_mut()) else { return Err(Thrown) };
        let length = usize::try_from(length).expect("a string fits into memory");
        // SAFETY: the engine returned `length` bytes, which stay valid until they are freed below.
        let seen = see(unsafe { std::slice::from_raw_parts(at.as_ptr().cast(), length) });
        // SAFETY: freed once, and not used afterwards.
        unsafe { qjs::JS_FreeCString(self.raw(), at.as_ptr()) };
        Ok(seen)
    }

    /// Returns whether `value` is a native array or a proxy of one.
    pub(super) fn is_array(self, value: &OwnedValue) -> bool {
        let mut value = value.clone();
        // SAFETY: the value is alive; we own the returned proxy target.
        unsafe {
            while qjs::JS_IsProxy(value.raw) {
                value = self.own(qjs::JS_GetProxyTarget(self.raw(), value.raw));
            }
            qjs::JS_IsArray(value.raw)
        }
    }

    pub(super) fn is_function(self, value: &OwnedValue) -> bool {
        // SAFETY: the value is alive.
        unsafe { qjs::JS_IsFunction(self.raw(), value.raw) }
    }

    pub(super) fn is_extensible(self, object: &OwnedValue) -> bool {
        // SAFETY: the value is alive. Only a proxy can throw, and a view is not a proxy.
        unsafe { qjs::JS_IsExtensible(self.raw(), object.raw) == 1 }
    }

    pub(super) fn prototype(self, object: &OwnedValue) -> Result<OwnedValue, Thrown> {
        // SAFETY: the value is alive; we own the result.
        unsafe { self.result(qjs::JS_GetPrototype(self.raw(), object.raw)) }
    }

    /// Returns the prototype of a class's instances.
    pub(super) fn class_prototype(self, class: qjs::JSClassID) -> OwnedValue {
        // SAFETY: the class is registered with the runtime; we own the result.
        unsafe { self.own(qjs::JS_GetClassProto(self.raw(), class)) }
    }

    pub(super) fn property(self, object: &OwnedValue, name: &Atom) -> Result<OwnedValue, Thrown> {
        // SAFETY: both are alive; we own the result.
        unsafe { self.result(qjs::JS_GetProperty(self.raw(), object.raw, name.raw)) }
    }

    pub(super) fn item(self, list: &OwnedValue, nth: u32) -> Result<OwnedValue, Thrown> {
        // SAFETY: the value is alive; we own the result.
        unsafe { self.result(qjs::JS_GetPropertyUint32(self.raw(), list.raw, nth)) }
    }

    pub(super) fn new_object(self) -> Result<OwnedValue, Thrown> {
        // SAFETY: we own the result.
        unsafe { self.result(qjs::JS_NewObject(self.raw())) }
    }

    pub(super) fn new_list(self, items: Vec<OwnedValue>) -> Result<OwnedValue, Thrown> {
        let items: Vec<_> = items.into_iter().map(OwnedValue::into_raw).collect();
        let count = c_int::try_from(items.len()).map_err(|_| self.throw_out_of_memory())?;
        // SAFETY: `items` has `count` values. The engine takes ownership of each, even on failure.
        unsafe { self.result(qjs::JS_NewArrayFrom(self.raw(), count, items.as_ptr())) }
    }

    /// Defines a property on an object that is not a view. Returns `false` if the object refuses it.
    pub(super) fn define(
        self,
        object: &OwnedValue,
        name: &Atom,
        value: &OwnedValue,
        flags: u32,
    ) -> Result<bool, Thrown> {
        // SAFETY: all are alive; the engine takes ownership of the new reference to the value.
        let done = unsafe {
            let value = qjs::JS_DupValue(self.raw(), value.raw);
            qjs::JS_DefinePropertyValue(self.raw(), object.raw, name.raw, value, flags as c_int)
        };
        if done < 0 { Err(Thrown) } else { Ok(done > 0) }
    }

    /// Changes the value of an existing data property, unless it is read-only.
    pub(super) fn assign(self, object: &OwnedValue, name: &Atom, value: &OwnedValue) -> Result<(), Thrown> {
        let none = qjs::JS_UNDEFINED;
        let flags = qjs::JS_PROP_HAS_VALUE as c_int;
        // SAFETY: all are alive, and the engine takes no ownership.
        let done = unsafe { qjs::JS_DefineProperty(self.raw(), object.raw, name.raw, value.raw, none, none, flags) };
        if done < 0 { Err(Thrown) } else { Ok(()) }
    }

    /// Deletes a property, unless it is not configurable.
    pub(super) fn delete(self, object: &OwnedValue, name: &Atom) -> Result<(), Thrown> {
        // SAFETY: both are alive.
        if unsafe { qjs::JS_DeleteProperty(self.raw(), object.raw, name.raw, 0) } < 0 { Err(Thrown) } else { Ok(()) }
    }

    /// Makes an object non-extensible.
    pub(super) fn close(self, object: &OwnedValue) {
        // SAFETY: the value is alive. Only a proxy can refuse.
        unsafe { qjs::JS_PreventExtensions(self.raw(), object.raw) };
    }

    /// Returns whether a property is an enumerable data property, as a literal creates it.
    pub(super) fn is_plain(self, object: &OwnedValue, name: &Atom) -> Result<bool, Thrown> {
        let undefined = qjs::JS_UNDEFINED;
        let mut found = qjs::JSPropertyDescriptor { flags: 0, value: undefined, getter: undefined, setter: undefined };
        // SAFETY: both are alive. We own the values written to `found`, and release them here.
        let is_there = unsafe { qjs::JS_GetOwnProperty(self.raw(), &raw mut found, object.raw, name.raw) };
        let parts = unsafe { [self.own(found.value), self.own(found.getter), self.own(found.setter)] };
        drop(parts);
        let has = |flag: u32| found.flags & flag as c_int != 0;
        if is_there < 0 { Err(Thrown) } else { Ok(has(qjs::JS_PROP_ENUMERABLE) && !has(qjs::JS_PROP_GETSET)) }
    }

    /// Returns the names of an object's own properties, including symbols.
    pub(super) fn names(self, object: &OwnedValue) -> Result<Vec<Atom>, Thrown> {
        let mut table = std::ptr::null_mut();
        let mut count = 0;
        let flags = (qjs::JS_GPN_STRING_MASK | qjs::JS_GPN_SYMBOL_MASK) as c_int;
        // SAFETY: the value is alive.
        let done =
            unsafe { qjs::JS_GetOwnPropertyNames(self.raw(), &raw mut table, &raw mut count, object.raw, flags) };
        if done < 0 {
            return Err(Thrown);
        }
        // SAFETY: the table has `count` entries. We own the table and each atom in it.
        let names = (0..count as usize).map(|nth| unsafe { (*table.add(nth)).atom });
        let names = names.map(|raw| Atom { raw, runtime: self.runtime }).collect();
        unsafe { qjs::js_free(self.raw(), table.cast()) };
        Ok(names)
    }

    /// Builds a table of property names in the engine's format.
    pub(super) fn table(self, names: Vec<Atom>) -> Result<(*mut qjs::JSPropertyEnum, u32), Thrown> {
        let count = u32::try_from(names.len()).map_err(|_| Thrown)?;
        let bytes = size_of::<qjs::JSPropertyEnum>() * names.len().max(1);
        // SAFETY: any size is valid.
        let table = unsafe { qjs::js_malloc(self.raw(), bytes as _) }.cast::<qjs::JSPropertyEnum>();
        if table.is_null() {
            return Err(Thrown);
        }
        for (nth, name) in names.into_iter().enumerate() {
            // SAFETY: the table has space for all names, and takes ownership of them.
            unsafe { table.add(nth).write(qjs::JSPropertyEnum { is_enumerable: true, atom: name.into_raw() }) };
        }
        Ok((table, count))
    }

    /// Throws a `TypeError`.
    pub(super) fn throw(self, message: &str) -> Thrown {
        let message: String = message.replace('\0', "");
        let message = std::ffi::CString::new(message).expect("it has no zero in it");
        // SAFETY: `%s` takes one NUL-terminated string, and copies it.
        unsafe { qjs::JS_ThrowTypeError(self.raw(), c"%s".as_ptr(), message.as_ptr()) };
        Thrown
    }

    /// Returns the message of this name in `DRAFT_ERRORS` of `json-rules.js`.
    pub(super) fn draft_error(self, name: &str) -> Result<String, Thrown> {
        let message = self.property(&self.lent("DRAFT_ERRORS")?, &self.name(name.as_bytes())?)?;
        assert!(message.kind() == JsValueKind::Text, "there is no message {name}");
        self.with_text(&message, |text| String::from_utf8_lossy(text).into_owned())
    }

    /// Throws a `TypeError` with a [`draft_error`](Self::draft_error).
    pub(super) fn throw_draft_error(self, name: &str) -> Thrown {
        self.draft_error(name).map_or(Thrown, |message| self.throw(&message))
    }

    /// Looks up a function of the prelude, this crate's own JavaScript.
    pub(super) fn lent(self, name: &str) -> Result<OwnedValue, Thrown> {
        // SAFETY: the context is alive, and this thread has exclusive access to the engine.
        let ctx = unsafe { Ctx::from_raw(self.context) };
        let found = ctx.userdata::<Object<'_>>().map(|world| world.get::<_, Value<'_>>(name));
        found.and_then(Result::ok).map(|found| self.take_value(found)).ok_or(Thrown)
    }

    /// Calls a function of the prelude, this crate's own JavaScript, with one argument.
    pub(super) fn ask(self, name: &str, value: &OwnedValue) -> Result<OwnedValue, Thrown> {
        let function = self.lent(name)?;
        // SAFETY: both are alive; the engine only reads the one argument; we own the result.
        unsafe {
            let mut arguments = [value.raw];
            self.result(qjs::JS_Call(self.raw(), function.raw, qjs::JS_UNDEFINED, 1, arguments.as_mut_ptr()))
        }
    }

    /// Stops the script with an uncatchable error.
    pub(super) fn throw_interrupted(self) -> Thrown {
        self.throw("interrupted");
        // SAFETY: the exception that was just set is taken, marked, and set again.
        unsafe {
            let error = qjs::JS_GetException(self.raw());
            qjs::JS_SetUncatchableError(self.raw(), error);
            qjs::JS_Throw(self.raw(), error);
        }
        Thrown
    }

    /// Freezes an object that is not a view.
    pub(super) fn freeze(self, object: &OwnedValue) -> Result<(), Thrown> {
        // SAFETY: the value is alive.
        if unsafe { qjs::JS_FreezeObject(self.raw(), object.raw) } < 0 { Err(Thrown) } else { Ok(()) }
    }

    pub(super) fn throw_out_of_memory(self) -> Thrown {
        // SAFETY: it only sets the exception.
        unsafe { qjs::JS_ThrowOutOfMemory(self.raw()) };
        Thrown
    }

    /// Returns whether QuickJS stores reference counts and numbers its classes as [`OwnedValue`] assumes. Both are internal to
    /// QuickJS, so each heap checks them once.
    pub(super) fn checks_objects(self) -> bool {
        [self.new_object(), self.new_list(Vec::new())].into_iter().all(|object| {
            object.is_ok_and(|object| {
                let alone = object.references();
                let other = object.clone();
                object.is_ordinary() && (alone, other.references()) == (1, 2)
            })
        })
    }

    /// Returns whether QuickJS encodes array indexes in atoms (interned property names) as `with_key` assumes. The
    /// encoding is internal to QuickJS, so each heap checks it once.
    pub(super) fn checks_numbers(self) -> bool {
        // SAFETY: index atoms are not reference-counted.
        let atom = |number| unsafe { qjs::JS_NewAtomUInt32(self.raw(), number) };
        atom(5) == 5 | IS_NUMBER
            && atom(IS_NUMBER - 1) == u32::MAX
            && self.name(b"7").is_ok_and(|name| name.raw == 7 | IS_NUMBER)
    }
}

/// Converts `number` to the engine's small integer type, if that is exact.
fn whole(number: f64) -> Option<i32> {
    #[expect(clippy::cast_possible_truncation, reason = "it is compared with what it was")]
    let whole = number as i32;
    (f64::from(whole).to_bits() == number.to_bits()).then_some(whole)
}

impl OwnedValue {
    pub(super) fn kind(&self) -> JsValueKind {
        let raw = self.raw;
        // SAFETY: a value's tag says which part of it may be read.
        unsafe {
            match qjs::JS_VALUE_GET_NORM_TAG(raw) {
                qjs::JS_TAG_INT => JsValueKind::Number(f64::from(qjs::JS_VALUE_GET_INT(raw))),
                qjs::JS_TAG_FLOAT64 => JsValueKind::Number(qjs::JS_VALUE_GET_FLOAT64(raw)),
                qjs::JS_TAG_BOOL => JsValueKind::Bool(qjs::JS_VALUE_GET_BOOL(raw)),
                qjs::JS_TAG_NULL => JsValueKind::Null,
                qjs::JS_TAG_UNDEFINED => JsValueKind::Undefined,
                qjs::JS_TAG_OBJECT => JsValueKind::Object,
                _ if qjs::JS_IsString(raw) => JsValueKind::Text,
                _ => JsValueKind::Other,
            }
        }
    }

    /// Returns whether both are the same object.
    pub(super) fn is(&self, other: &OwnedValue) -> bool {
        // SAFETY: pointers are read only from objects, and only compared.
        let at = |held: &OwnedValue| unsafe { qjs::JS_VALUE_GET_PTR(held.raw) };
        self.kind() == JsValueKind::Object && other.kind() == JsValueKind::Object && at(self) == at(other)
    }

    /// Returns whether this is an object or an array without special behaviour, unlike a view, a proxy, a function or a `Map`.
    pub(super) fn is_ordinary(&self) -> bool {
        const OBJECT_CLASS: qjs::JSClassID = 1;
        const ARRAY_CLASS: qjs::JSClassID = 2;
        // SAFETY: the value is alive. The engine returns 0 for a value that is not an object.
        matches!(unsafe { qjs::JS_GetClassID(self.raw) }, OBJECT_CLASS | ARRAY_CLASS)
    }

    /// Returns the address of an object or a string.
    pub(super) fn identity(&self) -> usize {
        debug_assert!(matches!(self.kind(), JsValueKind::Object | JsValueKind::Text));
        // SAFETY: the pointer is only turned into a number.
        unsafe { qjs::JS_VALUE_GET_PTR(self.raw) }.addr()
    }

    /// Returns the number of references to an object, including this one.
    pub(super) fn references(&self) -> c_int {
        assert!(self.kind() == JsValueKind::Object, "only an object is known to have a header");
        // SAFETY: the object is alive, and this thread has exclusive access to the engine. The pinned version of QuickJS
        // allocates each object behind a `JSMallocBlockHeader` of 8 bytes, whose last field is the aligned `int ref_count`.
        unsafe { qjs::JS_VALUE_GET_PTR(self.raw).cast::<c_int>().sub(1).read() }
    }

    pub(super) fn raw(&self) -> JSValue {
        self.raw
    }

    /// Returns the raw value, transferring the reference to the caller.
    pub(super) fn into_raw(self) -> JSValue {
        std::mem::ManuallyDrop::new(self).raw
    }
}

impl Clone for OwnedValue {
    fn clone(&self) -> Self {
        // SAFETY: it is alive.
        OwnedValue { raw: unsafe { qjs::JS_DupValueRT(self.runtime.as_ptr(), self.raw) }, runtime: self.runtime }
    }
}

impl Drop for OwnedValue {
    fn drop(&mut self) {
        // SAFETY: we own the reference, and the runtime is alive (see the module documentation).
        unsafe { qjs::JS_FreeValueRT(self.runtime.as_ptr(), self.raw) }
    }
}

impl Atom {
    /// Returns the atom as an array index, if it is one that fits in 31 bits.
    pub(super) fn index(&self) -> Option<usize> {
        (self.raw & IS_NUMBER != 0).then_some((self.raw & !IS_NUMBER) as usize)
    }

    /// Returns the atom of the list index `raw`. `self` only supplies the runtime.
    pub(super) fn other_item(&self, raw: JSAtom) -> Atom {
        // Index atoms are not reference-counted.
        Atom { raw: raw | IS_NUMBER, runtime: self.runtime }
    }

    /// Whether it is the name `length`.
    pub(super) fn is_length(&self) -> bool {
        self.raw == LENGTH
    }

    pub(super) fn raw(&self) -> JSAtom {
        self.raw
    }

    /// Returns the atom's id without releasing the reference.
    pub(super) fn into_raw(self) -> JSAtom {
        std::mem::ManuallyDrop::new(self).raw
    }
}

impl Clone for Atom {
    fn clone(&self) -> Self {
        // SAFETY: it is alive.
        Atom { raw: unsafe { qjs::JS_DupAtomRT(self.runtime.as_ptr(), self.raw) }, runtime: self.runtime }
    }
}

impl Drop for Atom {
    fn drop(&mut self) {
        // SAFETY: we own the reference, and the runtime is alive (see the module documentation).
        unsafe { qjs::JS_FreeAtomRT(self.runtime.as_ptr(), self.raw) }
    }
}
