//! Marks work on a copy of the state, such as rebuilding a past state or a dry run. A container must not report or log
//! such work, because it is not part of the cluster's history.

use std::cell::Cell;

thread_local! {
    static IS_ACTIVE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` with [`is_active`] returning `true` on this thread.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    struct Before(bool);
    impl Drop for Before {
        fn drop(&mut self) {
            IS_ACTIVE.set(self.0);
        }
    }
    let _before = Before(IS_ACTIVE.replace(true));
    work()
}

/// Returns whether this thread is inside [`run`].
#[must_use]
pub fn is_active() -> bool {
    IS_ACTIVE.get()
}
