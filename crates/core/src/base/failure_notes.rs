//! Carries the details of failures from a container to the node that reports them.
//!
//! A [`Failure`] has only a message and one location, because the cluster stores and compares it. A container therefore
//! [adds](add) the rest on the thread that runs it, and the node [collects](collect) that around a batch or a view.

use std::cell::RefCell;

use crate::base::failure::Failure;
use crate::base::room::RoomName;

/// The details of one failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureNote {
    /// The position of the call among those that the container has got. It is 0 for a view.
    pub nth: usize,
    /// The failure. That of a timer or of a job's step appears in no decision.
    pub failure: Failure,
    /// The name of the function that has run, which differs from the call's name for a timer, a step or an effect's outcome.
    pub function: Option<String>,
    /// The room that a job's step has visited.
    pub room: Option<RoomName>,
    /// The frames in the application's files, innermost first. Each line has one, such as `append (words.js:3)`.
    pub stack: Option<String>,
    /// Whether the function has [rejected](add_rejection) instead. The failure is then empty, and makes no report.
    pub is_rejection: bool,
}

thread_local! {
    static NOTES: RefCell<Option<Vec<FailureNote>>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns the notes that it has added on this thread, oldest first.
pub fn collect<T>(work: impl FnOnce() -> T) -> (T, Vec<FailureNote>) {
    struct Before(Option<Vec<FailureNote>>);
    impl Drop for Before {
        fn drop(&mut self) {
            NOTES.set(self.0.take());
        }
    }
    let _before = Before(NOTES.replace(Some(Vec::new())));
    let done = work();
    (done, NOTES.take().unwrap_or_default())
}

/// Keeps a note, if this thread is inside [`collect`].
pub fn add(note: FailureNote) {
    NOTES.with_borrow_mut(|notes| {
        if let Some(notes) = notes {
            notes.push(note);
        }
    });
}

/// Notes that `function` has rejected a timer, a step or an effect's outcome. Like their failures, that appears in no decision.
pub fn add_rejection(nth: usize, function: String) {
    let failure = Failure { message: String::new(), at: None };
    add(FailureNote { nth, failure, function: Some(function), room: None, stack: None, is_rejection: true });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(nth: usize) -> FailureNote {
        FailureNote {
            nth,
            failure: Failure { message: "no".into(), at: None },
            function: None,
            room: None,
            stack: None,
            is_rejection: false,
        }
    }

    #[test]
    fn a_note_reaches_only_the_innermost_collector() {
        add(note(0));
        let (inner, outer) = collect(|| {
            add(note(1));
            let ((), inner) = collect(|| add(note(2)));
            add(note(3));
            inner
        });
        assert_eq!(inner, [note(2)]);
        assert_eq!(outer, [note(1), note(3)]);
    }
}
