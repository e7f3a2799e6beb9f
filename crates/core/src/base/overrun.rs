//! Notes that a runtime has stopped code at a time limit. Such a failure depends on the machine's load, so the same work
//! may succeed later. A [`Failure`](crate::Failure) has only a message, and cannot say so.

use std::cell::Cell;

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Notes that code has failed at its time limit, while it ran or loaded. A runtime calls this on the thread of its caller.
pub fn note() {
    COUNT.set(COUNT.get() + 1);
}

/// Runs `work`, and also returns whether it has called [`note`] on this thread. Calls of this function can nest.
pub fn during<T>(work: impl FnOnce() -> T) -> (T, bool) {
    let before = COUNT.get();
    let result = work();
    (result, COUNT.get() != before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_enclosing_calls_see_a_note() {
        let (inner, outer) = during(|| [during(note).1, during(|| ()).1]);
        assert_eq!((inner, outer), ([true, false], true));
        assert_eq!(during(|| 1), (1, false));
    }
}
