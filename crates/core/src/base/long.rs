//! Lets a container report that the current work is slow, or had to wait.
//!
//! Most batches are short and run inline, because moving the thread's other tasks to another thread would cost more
//! than the batch. A container whose `tells_when_long` returns `true` calls [`goes_on`] once a batch turns out to be
//! slow, and the runtime then moves the other tasks.

use std::cell::Cell;
use std::time::Duration;

thread_local! {
    static OTHERS: Cell<Option<fn()>> = const { Cell::new(None) };
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static PRETENDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Runs `work`. If it calls `goes_on`, `others` is called to move this thread's other tasks elsewhere.
pub fn watched<T>(others: fn(), work: impl FnOnce() -> T) -> T {
    struct Before(Option<fn()>);
    impl Drop for Before {
        fn drop(&mut self) {
            OTHERS.set(self.0);
        }
    }
    let _before = Before(OTHERS.replace(Some(others)));
    work()
}

/// Reports that the current work is slow, so that the runtime moves this thread's other tasks to another thread. Call
/// it repeatedly while the work lasts, because one call may be too brief to move them.
pub fn goes_on() {
    // Unset the callback while it runs, because it may call `goes_on` itself.
    if let Some(others) = OTHERS.take() {
        others();
        OTHERS.set(Some(others));
    }
}

/// Reports that the current view waited this long for a thread that other work occupied. Its room and its page are not
/// charged for that time.
pub fn waited(time: Duration) {
    WAITED.set(WAITED.get().saturating_add(time));
}

/// Makes the current view count as taking this long. The simulation needs this, because its clock stands still.
pub fn pretend(time: Duration) {
    PRETENDED.set(PRETENDED.get().saturating_add(time));
}

/// Returns the sum of the times that [`pretend`] has reported on this thread.
#[must_use]
pub fn total_pretended() -> Duration {
    PRETENDED.get()
}

/// Returns the sum of the times that [`waited`] has reported on this thread.
#[must_use]
pub fn total_waited() -> Duration {
    WAITED.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    thread_local! {
        static TOLD: Cell<u32> = const { Cell::new(0) };
    }

    #[test]
    fn only_the_active_watcher_is_notified() {
        let told = || TOLD.get();
        goes_on();
        assert_eq!(told(), 0);
        watched(
            || {
                TOLD.set(TOLD.get() + 1);
                goes_on();
            },
            || {
                goes_on();
                watched(|| TOLD.set(TOLD.get() + 10), goes_on);
                goes_on();
            },
        );
        assert_eq!(told(), 12);
        goes_on();
        assert_eq!(told(), 12);
    }
}
