//! The access modes of views.

/// Whether a view is writable, and how long it stays valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lent {
    /// Read-only, and valid indefinitely.
    Read,
    /// Writable, and valid until the action with this number ends.
    Draft(u64),
    /// A copy that the script owns.
    Copy,
}
