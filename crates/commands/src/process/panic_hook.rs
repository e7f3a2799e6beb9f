//! Records the source location of panics in the application's methods and reducer.

use std::panic;

/// Installs a panic hook. A panic in a method or reducer reports its location only in the call's answer. Other panics
/// go to the previous hook.
pub(crate) fn place() {
    let before = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !conflux_core::panics::note(info) {
            before(info);
        }
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_includes_its_source_location() {
        place();
        let failure = conflux_core::panics::caught("it", || assert_eq!(1, 2)).expect_err("it fails");
        assert!(failure.at.as_ref().is_some_and(|at| at.starts_with(file!())), "{failure}");
    }
}
