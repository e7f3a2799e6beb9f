//! The two QuickJS classes through which a script sees its state: one for objects, one for lists. Their instances are
//! called views.
//!
//! The engine calls the callbacks below. They only unpack their arguments; the logic is in `view.rs`. None of
//! them may unwind: see [`barrier`].
#![expect(unsafe_code, reason = "the engine is told of classes by pointers to functions; see also engine.rs")]

use std::ffi::c_int;

use rquickjs::qjs::{
    self, JSAtom, JSClassDef, JSClassExoticMethods, JSContext, JSPropertyDescriptor, JSPropertyEnum, JSRuntime, JSValue,
};

use crate::base::barrier::{self, Callback};
use crate::draft::ffi::{JsEngine, OwnedValue, Thrown};
use crate::draft::types::{Classes, TreeView};

static METHODS: JSClassExoticMethods = JSClassExoticMethods {
    get_own_property: Some(get_own_property),
    get_own_property_names: Some(get_own_property_names),
    delete_property: Some(delete_property),
    define_own_property: Some(define_own_property),
    // The engine derives these two from the others, and searches the prototype itself.
    has_property: None,
    get_property: None,
    set_property: Some(set_property),
};

impl Classes {
    /// Registers the classes with a runtime. Their instances have the prototypes of plain objects and arrays.
    pub(super) fn register(
        engine: JsEngine<'_>,
        object_prototype: &OwnedValue,
        list_prototype: &OwnedValue,
    ) -> Result<Classes, Thrown> {
        let make = |prototype: &OwnedValue| {
            let (context, runtime) = engine.pointers();
            let definition = JSClassDef {
                class_name: c"Object".as_ptr(),
                finalizer: Some(finalize),
                gc_mark: Some(mark),
                call: None,
                exotic: (&raw const METHODS).cast_mut(),
            };
            let mut class = 0;
            // SAFETY: the engine copies the definition, and only reads `METHODS`, which is static. It takes
            // ownership of the reference to the prototype.
            unsafe {
                qjs::JS_NewClassID(runtime, &raw mut class);
                if qjs::JS_NewClass(runtime, class, &raw const definition) < 0 {
                    return Err(Thrown);
                }
                qjs::JS_SetClassProto(context, class, prototype.clone().into_raw());
            }
            Ok(class)
        };
        Ok(Classes { object: make(object_prototype)?, list: make(list_prototype)? })
    }

    /// Creates the JavaScript object that owns `view` and forwards property accesses to it.
    pub(super) fn show(self, engine: JsEngine<'_>, view: TreeView) -> Result<OwnedValue, Thrown> {
        let class = if view.is_list() { self.list } else { self.object };
        let (context, _) = engine.pointers();
        // SAFETY: the class is registered with this runtime. The object owns the box until `finalize`. No code that
        // could access the view runs between the two calls.
        unsafe {
            let object = qjs::JS_NewObjectClass(context, class);
            if qjs::JS_IsException(object) {
                return Err(Thrown);
            }
            qjs::JS_SetOpaque(object, Box::into_raw(Box::new(view)).cast());
            Ok(engine.own(object))
        }
    }

    /// Returns the Rust data behind `value`, or `None` if `value` is not a JavaScript object backed by the state.
    pub(super) fn view(self, value: &OwnedValue) -> Option<&TreeView> {
        let mut class = 0;
        // SAFETY: the view lives as long as the value, and is only changed through shared references.
        unsafe {
            if !qjs::JS_IsObject(value.raw()) {
                return None;
            }
            let view = qjs::JS_GetAnyOpaque(value.raw(), &raw mut class).cast::<TreeView>();
            if class == self.object || class == self.list { view.as_ref() } else { None }
        }
    }
}

/// Returns the view behind an object passed to a callback.
///
/// # Safety
/// `object` must be an instance of the view classes, and alive for `'a`.
unsafe fn view_of<'a>(object: JSValue) -> &'a TreeView {
    let mut class = 0;
    // SAFETY: by the caller's guarantee, the opaque pointer is the one that `show` stored.
    unsafe { &*qjs::JS_GetAnyOpaque(object, &raw mut class).cast::<TreeView>() }
}

unsafe extern "C" fn finalize(_: *mut JSRuntime, object: JSValue) {
    let mut class = 0;
    // SAFETY: called once per instance of the view classes. The view is null only if allocating the object failed.
    unsafe {
        let view = qjs::JS_GetAnyOpaque(object, &raw mut class).cast::<TreeView>();
        if !view.is_null() {
            let view = Box::from_raw(view);
            barrier::contain(Callback::Finalize, || drop(view));
        }
    }
}

unsafe extern "C" fn mark(runtime: *mut JSRuntime, object: JSValue, mark: qjs::JS_MarkFunc) {
    let mut class = 0;
    // SAFETY: as in `finalize`. The garbage collector must see each reference that the object holds. Its passes
    // must see the same ones, and they do even after a panic, because a view does not change between them.
    unsafe {
        if let Some(view) = qjs::JS_GetAnyOpaque(object, &raw mut class).cast::<TreeView>().as_ref() {
            barrier::contain(Callback::Mark, || view.each_held(|held| qjs::JS_MarkValue(runtime, held.raw(), mark)));
        }
    }
}

unsafe extern "C" fn get_own_property(
    context: *mut JSContext,
    found: *mut JSPropertyDescriptor,
    object: JSValue,
    name: JSAtom,
) -> c_int {
    // SAFETY: the arguments are valid during the call. The engine takes ownership of the values written to `found`.
    unsafe {
        exotic(context, Callback::Get, |engine| {
            let view = view_of(object);
            let object = engine.hold(object);
            let name = engine.atom(name);
            if found.is_null() {
                return answer(view.has(engine, &name));
            }
            match view.get(engine, &object, &name) {
                Ok(Some((value, flags))) => {
                    let [getter, setter] = [qjs::JS_UNDEFINED; 2];
                    found.write(JSPropertyDescriptor {
                        flags: flags as c_int,
                        value: value.into_raw(),
                        getter,
                        setter,
                    });
                    1
                }
                Ok(None) => 0,
                Err(Thrown) => -1,
            }
        })
    }
}

unsafe extern "C" fn get_own_property_names(
    context: *mut JSContext,
    table: *mut *mut JSPropertyEnum,
    count: *mut u32,
    object: JSValue,
) -> c_int {
    // SAFETY: as above. The engine takes ownership of the table.
    unsafe {
        exotic(context, Callback::Names, |engine| {
            match view_of(object).names(engine).and_then(|names| engine.table(names)) {
                Ok((names, length)) => {
                    table.write(names);
                    count.write(length);
                    0
                }
                Err(Thrown) => -1,
            }
        })
    }
}

unsafe extern "C" fn delete_property(context: *mut JSContext, object: JSValue, name: JSAtom) -> c_int {
    // SAFETY: as above.
    unsafe { exotic(context, Callback::Delete, |engine| answer(view_of(object).delete(engine, &engine.atom(name)))) }
}

unsafe extern "C" fn define_own_property(
    context: *mut JSContext,
    object: JSValue,
    name: JSAtom,
    value: JSValue,
    _: JSValue,
    _: JSValue,
    flags: c_int,
) -> c_int {
    // SAFETY: as above.
    unsafe {
        exotic(context, Callback::Define, |engine| {
            let object = engine.hold(object);
            let value = engine.hold(value);
            let name = engine.atom(name);
            answer(view_of(object.raw()).define(engine, &object, &name, &value, flags.cast_unsigned()))
        })
    }
}

unsafe extern "C" fn set_property(
    context: *mut JSContext,
    object: JSValue,
    name: JSAtom,
    value: JSValue,
    receiver: JSValue,
    flags: c_int,
) -> c_int {
    // SAFETY: as above.
    unsafe {
        exotic(context, Callback::Set, |engine| {
            let object = engine.hold(object);
            let value = engine.hold(value);
            let receiver = engine.hold(receiver);
            let name = engine.atom(name);
            let done = match object.is(&receiver) {
                true => view_of(object.raw()).set(engine, &object, &name, &value, flags.cast_unsigned()),
                // The view is only a prototype of the receiver.
                false => engine.define(&receiver, &name, &value, qjs::JS_PROP_C_W_E | qjs::JS_PROP_THROW),
            };
            answer(done)
        })
    }
}

/// Runs the body of a property access. A panic stops the script.
///
/// # Safety
/// `context` must be the one that the engine passed to the running callback.
unsafe fn exotic(context: *mut JSContext, callback: Callback, body: impl FnOnce(JsEngine<'_>) -> c_int) -> c_int {
    // SAFETY: guaranteed by the caller.
    let engine = unsafe { JsEngine::new(context) };
    barrier::contain(callback, || body(engine)).unwrap_or_else(|| answer(Err(engine.throw_interrupted())))
}

fn answer(done: Result<bool, Thrown>) -> c_int {
    match done {
        Ok(is_so) => is_so.into(),
        Err(Thrown) => -1,
    }
}
