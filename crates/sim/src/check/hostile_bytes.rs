//! Promise 11: no input bytes and no container behavior make a node's task panic, and every node can read all committed
//! entries.

use conflux::Digest;
use conflux::disk::EntryId;

use crate::base::violation::{Checked, Promise, Wrong, hold};

/// Checks that nothing panicked. `panics` holds the panic messages.
pub(crate) fn no_panic(panics: &[String]) -> Checked {
    let first = panics.first().map_or("", String::as_str);
    hold!(HostileBytes, panics.is_empty(), "{first}")
}

/// The violation for a committed entry that cannot be decoded.
pub(crate) fn unreadable(entry: EntryId, why: &str) -> Wrong {
    Wrong::new(Promise::HostileBytes, format!("entry {entry}: {why}"))
}

/// Checks that the decided call is the one that the caller sent.
pub(crate) fn what_was_asked(tag: u64, asked: Option<Digest>, decided: Option<Digest>) -> Checked {
    hold!(HostileBytes, asked == decided, "call {tag} was sent as {asked:?}, but decided as {decided:?}")
}

/// The violation for a node whose startup ended without returning a result.
pub(crate) fn opening_ended(name: &str, how: &str) -> Wrong {
    Wrong::new(Promise::HostileBytes, format!("{name} does not open: {how}"))
}
