//! Resource limits for scripts.

use std::time::Duration;

use crate::base::rules::LENGTH_MAX;

/// Limits and checks for a script. The limits apply only on the leader, before anything is proposed. Committed
/// actions are applied without them, because nodes behave differently near a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Limit of CPU time for one call, including its reducer. Defaults to 500 ms. A batch of calls runs for at most 1.25
    /// times this limit, and leaves its remaining calls to the next batch.
    pub method_time: Duration,
    /// Limit of CPU time for loading the script. Defaults to 5 s.
    pub load_time: Duration,
    /// Number of bytes that a call, or loading the script, may add to the JavaScript heap. Defaults to 256 MiB.
    pub memory_bytes: usize,
    /// Stack limit for JavaScript, in bytes. Committed actions are applied with twice as much. Defaults to 512 KiB,
    /// which leaves space on the 2 MiB threads of Rust and tokio.
    pub stack_bytes: usize,
    /// Maximum length of an action's JSON, in UTF-16 code units. Defaults to 2^20.
    pub action_length_max: usize,
    /// Enables the development check, which detects nondeterminism by rerunning calls in a fresh JavaScript heap. It
    /// checks all of the first calls, then as many as fit into a quarter of the time. A call with a different result
    /// fails. A difference found while applying actions is only [reported](crate::ScriptContainer::reports).
    pub check: bool,
    /// Measures a call's time in interpreter steps instead of by the clock; a few thousand steps count as 20 µs. For
    /// simulations, whose outcomes must not depend on the machine's speed. A call is still stopped after 20 s of CPU
    /// time. Off by default.
    pub count_steps: bool,
}

/// Time limit for the script's `migrate`. It applies on the leader, and wherever `Options::check` is set.
pub(crate) const MIGRATION_TIME: Duration = Duration::from_secs(10);

impl Default for Options {
    fn default() -> Self {
        Options {
            method_time: Duration::from_millis(500),
            load_time: Duration::from_secs(5),
            memory_bytes: 256 << 20,
            stack_bytes: 512 << 10,
            action_length_max: LENGTH_MAX,
            check: false,
            count_steps: false,
        }
    }
}
