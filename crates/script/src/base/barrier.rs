//! Keeps this crate's panics out of QuickJS.
//!
//! A panic that unwinds into C aborts the process. So every callback from the engine runs in [`contain`], which records
//! a panic and lets the callback return an error. Every entry into the engine runs in [`enter`], which discards the
//! result if a panic was recorded. A script that catches the callback's error therefore changes nothing.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use conflux_core::{Failure, panics};
use rquickjs::function::{IntoJsFunc, ParamRequirement, Params};
use rquickjs::{Ctx, Function, Value};

/// The kinds of Rust code that the engine calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Callback {
    Get,
    Names,
    Delete,
    Define,
    Set,
    Finalize,
    Mark,
    Interrupt,
    Allocate,
    Free,
    Resolve,
    Load,
    /// A function of the prelude's `host` object, including those of `Math`.
    Function,
}

/// A panic during one entry into the engine.
#[derive(Debug)]
pub(crate) struct Panic {
    pub(crate) failure: Failure,
    /// The callback that panicked. `None` for the Rust code around the script.
    pub(crate) callback: Option<Callback>,
}

thread_local! {
    /// The first panic of the current entry. The engine calls back only on the thread that entered it.
    static PENDING: RefCell<Option<Panic>> = const { RefCell::new(None) };
}

/// Runs `work`, which calls the engine. Fails if it or any callback panics.
pub(crate) fn enter<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    let outer = PENDING.take();
    let done = panics::caught(CULPRIT, work);
    let done = match PENDING.replace(outer) {
        Some(panic) => Err(panic),
        None => done.map_err(|failure| Panic { failure, callback: None }),
    };
    done.inspect_err(|panic| tracing::error!("{}; please report this bug", panic.failure))
}

/// The subject of a panic's message. It must not blame the script.
const CULPRIT: &str = "internal error: the script runtime of conflux";

/// Runs the body of a callback. Returns `None` if it panics.
#[inline]
pub(crate) fn contain<T>(callback: Callback, body: impl FnOnce() -> T) -> Option<T> {
    let body = || {
        #[cfg(test)]
        planted::trigger(callback);
        body()
    };
    catch_unwind(AssertUnwindSafe(body)).map_err(|payload| record(callback, payload)).ok()
}

/// Like [`contain`], for a callback that reports errors to the script.
pub(crate) fn throwing<T>(callback: Callback, body: impl FnOnce() -> rquickjs::Result<T>) -> rquickjs::Result<T> {
    contain(callback, body).unwrap_or(Err(rquickjs::Error::Unknown))
}

#[cold]
fn record(callback: Callback, payload: Box<dyn Any + Send>) {
    // `caught` adds the location that the panic hook has noted.
    let panic = panics::caught(CULPRIT, || resume_unwind(payload)).err();
    let panic = panic.map(|failure| Panic { failure, callback: Some(callback) });
    PENDING.set(PENDING.take().or(panic));
}

/// Returns whether a callback has panicked during the current entry.
pub(crate) fn has_panicked() -> bool {
    PENDING.with_borrow(Option::is_some)
}

/// Makes a Rust function callable from JavaScript. With `Function::new` alone, a script could catch its panic.
#[expect(clippy::disallowed_methods, reason = "this is the replacement")]
pub(crate) fn function<'js, P>(ctx: &Ctx<'js>, body: impl IntoJsFunc<'js, P> + 'js) -> rquickjs::Result<Function<'js>> {
    Function::new(ctx.clone(), Contained(body))
}

struct Contained<F>(F);

impl<'js, P, F: IntoJsFunc<'js, P>> IntoJsFunc<'js, P> for Contained<F> {
    fn param_requirements() -> ParamRequirement {
        F::param_requirements()
    }

    fn call(&self, params: Params<'_, 'js>) -> rquickjs::Result<Value<'js>> {
        throwing(Callback::Function, || self.0.call(params))
    }
}

/// Panics that tests plant in callbacks.
#[cfg(test)]
pub(crate) mod planted {
    use std::cell::Cell;

    use super::Callback;

    thread_local! {
        static PLANTED: Cell<Option<Callback>> = const { Cell::new(None) };
    }

    /// Runs `work`, during which every `callback` on this thread panics.
    pub(crate) fn during<T>(callback: Callback, work: impl FnOnce() -> T) -> T {
        PLANTED.set(Some(callback));
        let done = work();
        PLANTED.set(None);
        done
    }

    pub(super) fn trigger(callback: Callback) {
        assert!(PLANTED.get() != Some(callback), "planted in {callback:?}");
    }
}
