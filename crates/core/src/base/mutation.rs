//! The terms that nodes share with the runtimes of JavaScript about *mutations*.
//!
//! A mutation is a method whose action is a patch of the state. Nodes apply the patch without running the container's code, so
//! it fits only a state of the shape that the mutation saw.

/// The name under which a runtime reports that its code has mutations, which need a format level.
pub const MUTATIONS: &str = "mutations";

/// Ends the error message for an ordinary action in a container that has only mutations.
pub const NO_REDUCER: &str = "there is no `reduce` for this action, which a method has returned";

/// The error message for changed code that would apply a patch to a state of another shape.
pub const PATCH_NEEDS_SCRIPT: &str = "the log has patches of mutations, which fit only the state of the code that wrote \
    them: start that code, and then upgrade or take a snapshot";

/// The default size limit of a patch, in characters of JSON. It is that of an action.
pub const PATCH_LENGTH_MAX: usize = 1 << 20;

/// The key of a room's state that holds its timers and effects. `schedule.js` describes the value, and has these names, too.
pub const SCHEDULE: &str = "$conflux";
