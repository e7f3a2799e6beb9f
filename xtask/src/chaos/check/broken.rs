//! Violations of promises.

use std::fmt;

use crate::chaos::record::Entry;

/// A violation of a promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Broken {
    pub(super) promise: &'static str,
    /// The value that was checked.
    pub(super) what: String,
    pub(super) expected: String,
    pub(super) got: String,
}

impl Broken {
    pub(crate) fn new(
        promise: &'static str,
        what: impl Into<String>,
        expected: impl fmt::Display,
        got: impl fmt::Display,
    ) -> Self {
        Broken { promise, what: what.into(), expected: expected.to_string(), got: got.to_string() }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Broken { promise, what, expected, got } = self;
        write!(f, "{promise}: {what}\n    expected: {expected}\n    got:      {got}")
    }
}

/// The whole log, entry by entry.
pub(crate) type Log<'a> = &'a [Entry];

/// Describes the entry at an index.
pub(crate) fn at(log: Log<'_>, index: u64) -> String {
    let entry = index.checked_sub(1).and_then(|before| log.get(usize::try_from(before).ok()?));
    entry.map_or_else(|| format!("nothing at {index}, the log ends at {}", log.len()), |it| format!("{it} at {index}"))
}

/// A part of the log: the entries after `from`, up to `to`.
pub(crate) fn part(log: Log<'_>, from: u64, to: u64) -> Option<&[Entry]> {
    log.get(usize::try_from(from).ok()?..usize::try_from(to).ok()?)
}
