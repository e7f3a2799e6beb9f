//! The interface through which a transport limits its pages.

use std::time::Duration;

use tokio::time::Instant;

/// The limits that a page's work counts against. The default methods impose none.
pub trait Account: Send + Sync {
    /// Is called when a call has failed, `took` after it was queued. The reason is for the node's log. It is `None` if the leader
    /// has reported the failure.
    fn charge_failure(&self, why: Option<&str>, took: Duration) {
        let _ = (why, took);
    }

    /// Adds time that was spent on views. Returns the time until which no more may run, if there is one.
    fn charge_views(&self, spent: Duration) -> Option<Instant> {
        let _ = spent;
        None
    }

    /// Like [`charge_views`](Self::charge_views), for the reserve that serves pages with quick views while others wait.
    fn charge_reserve(&self, spent: Duration) -> Option<Instant> {
        self.charge_views(spent)
    }

    /// Returns the place of the page's user in the line. Among the pages that wait, the earliest goes first.
    fn next_turn(&self) -> Option<Instant> {
        None
    }

    /// Returns the [hash of the address](super::Hello::source) that a query comes from, or 0 if that is not known.
    fn source(&self) -> u64 {
        0
    }

    /// Is called with the size of each update when it is built, and with 0 once it has been sent.
    fn hold_update(&self, bytes: usize) {
        let _ = bytes;
    }

    /// Returns whether the user gets the text and location of each failure. It must be the same for all users of a port.
    fn reveals_errors(&self) -> bool {
        false
    }

    /// Is called with a problem of which the user learns no details. `code` names its kind.
    fn log(&self, code: &'static str, message: &str) {
        let _ = (code, message);
    }
}

/// The account of work that only takes its turn among the rooms.
pub struct Unlimited;

impl Account for Unlimited {}
