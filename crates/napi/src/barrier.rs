//! Keeps panics out of Node, and answers the requests whose tasks panic.
//!
//! A panic that unwinds into Node aborts the process. So every export has `catch_unwind`, which throws it as an error,
//! and the callbacks that cannot throw run in [`contain`]. Tokio catches the panic of a task, but JavaScript would wait
//! for its answer forever, so such tasks run in [`contain_async`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use conflux::Failure;
use futures_util::FutureExt;

#[cfg(not(panic = "unwind"))]
compile_error!("a panic must not abort the application: build with `panic = \"unwind\"`");

/// Runs `work`, and returns the message of its panic as an error. `place` names the work.
pub(crate) fn contain<T>(place: &str, work: impl FnOnce() -> T) -> Result<T, String> {
    let work = || {
        trigger(place);
        work()
    };
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| message(place, &*panic))
}

/// Like [`contain`], for a future.
pub(crate) async fn contain_async<T>(place: &str, work: impl Future<Output = T>) -> Result<T, String> {
    let work = async {
        trigger(place);
        work.await
    };
    AssertUnwindSafe(work).catch_unwind().await.map_err(|panic| message(place, &*panic))
}

fn message(place: &str, panic: &(dyn std::any::Any + Send)) -> String {
    Failure::of_panic(&format!("internal error: `{place}` of conflux"), panic).message
}

/// The place at which a test has planted a panic. It is in every build, so that tests can check the released binary.
static PLANTED: Mutex<Option<String>> = Mutex::new(None);

static HAS_PLANTED: AtomicBool = AtomicBool::new(false);

/// Makes the next [`trigger`] of `place` panic.
pub(crate) fn plant(place: String) {
    *PLANTED.lock().unwrap_or_else(PoisonError::into_inner) = Some(place);
    HAS_PLANTED.store(true, Ordering::Release);
}

pub(crate) fn trigger(place: &str) {
    if HAS_PLANTED.load(Ordering::Acquire) {
        let planted = PLANTED.lock().unwrap_or_else(PoisonError::into_inner).take_if(|planted| planted == place);
        assert!(planted.is_none(), "planted in {place}");
    }
}
