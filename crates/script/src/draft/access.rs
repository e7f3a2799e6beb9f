//! The access modes of views, the JavaScript objects through which a script sees its state.

/// Whether a view (a JavaScript object backed by part of the state) is writable, and how long it stays valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lent {
    /// Read-only, and valid indefinitely.
    Read,
    /// Writable, and valid until the action with this number ends.
    Draft(u64),
    /// A shallow copy, as from `{ ...state }`, that the script owns and may change.
    Copy,
}
