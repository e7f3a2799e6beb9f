//! The newest format level, and the gate that keeps calls from using its features in a batch of an earlier one.

use std::cell::Cell;

use crate::base::failure::Failure;

/// The highest version of the log and snapshot formats that this release of conflux supports. Every cluster reaches it.
pub const FORMAT_LEVEL: u8 = 8;

thread_local! {
    /// The level of the batch that this thread decides.
    static RUNNING: Cell<u8> = const { Cell::new(FORMAT_LEVEL) };
}

/// Returns the text with which a cluster below [`FORMAT_LEVEL`] refuses a `task`, such as "an import of rooms".
///
/// That level is the gate for every feature that a node of the previous release would get wrong.
#[must_use]
pub fn needs_format_level(task: &str) -> String {
    format!(
        "{task} needs format level {FORMAT_LEVEL}: start all nodes with this release, and run `conflux upgrade --format-level`"
    )
}

/// Runs `work`, whose calls belong to a batch of this format level.
#[doc(hidden)]
pub fn at_level<T>(level: u8, work: impl FnOnce() -> T) -> T {
    struct Before(u8);
    impl Drop for Before {
        fn drop(&mut self) {
            RUNNING.set(self.0);
        }
    }
    let _before = Before(RUNNING.replace(level));
    work()
}

/// Checks that the running call may use a feature of [`FORMAT_LEVEL`]. `subject` names the feature, such as "a lookup".
///
/// # Errors
/// Fails inside [`at_level`] with a lower level.
#[doc(hidden)]
pub fn require_newest(subject: &str) -> Result<(), Failure> {
    if RUNNING.get() < FORMAT_LEVEL { Err(Failure { message: needs_format_level(subject), at: None }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_batch_of_an_earlier_level_refuses_a_feature() {
        let refusal = at_level(FORMAT_LEVEL - 1, || require_newest("a lookup")).unwrap_err();
        assert_eq!(refusal.message, needs_format_level("a lookup"));
        assert_eq!(at_level(FORMAT_LEVEL, || require_newest("a lookup")), Ok(()));
        assert_eq!(require_newest("a lookup"), Ok(()));
    }
}
