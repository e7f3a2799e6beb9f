//! Catches panics in container code and converts them to failures.
//!
//! Only a panic hook learns the location of a panic. The first node that a process opens therefore adds [`note`] to the
//! hook that is installed, which continues to run. A program that replaces the hook later calls `note` itself.

use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::Once;

use crate::base::failure::Failure;

thread_local! {
    /// Whether this thread is running container code whose panics are caught.
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The location of the last such panic, until it is reported.
    static PLACE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Records the location of a panic in container code. Call this from a panic hook. Returns `false` for all other
/// panics, which the hook must print itself.
pub fn note(info: &PanicHookInfo<'_>) -> bool {
    if !CATCHING.get() {
        return false;
    }
    let place = info.location().map(|location| format!("{}:{}", location.file(), location.line()));
    PLACE.replace(place);
    true
}

/// Lets the process's panic hook call [`note`] first. Only the first call has an effect.
#[doc(hidden)]
pub fn extend_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let installed = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            note(info);
            installed(info);
        }));
    });
}

/// Runs container code and converts a panic to a failure. The failure includes the location if a hook [noted](note) it.
///
/// # Errors
/// Fails if `run` panics.
#[inline]
pub fn caught<T>(what: &str, run: impl FnOnce() -> T) -> Result<T, Failure> {
    let before = CATCHING.replace(true);
    let ended = catch_unwind(AssertUnwindSafe(run));
    CATCHING.set(before);
    match ended {
        Ok(value) => Ok(value),
        Err(panic) => Err(failure_of(what, panic)),
    }
}

/// Describes a caught panic. This is not part of [`caught`], which is compiled again for each of its many callers.
fn failure_of(what: &str, panic: Box<dyn std::any::Any + Send>) -> Failure {
    let place = PLACE.take();
    // A container with an external runtime panics with a `Failure` that has its own location.
    match panic.downcast() {
        Ok(failure) => *failure,
        Err(panic) => Failure { at: place, ..Failure::of_panic(what, &*panic) },
    }
}

/// Returns the value, or panics so that [`caught`] returns the same failure.
#[doc(hidden)]
pub fn resumed<T>(result: Result<T, Failure>) -> T {
    result.unwrap_or_else(|failure| panic::panic_any(failure))
}
