//! The properties ("promises") that the simulation checks, and their violations.

use std::fmt;

/// A property that the simulation checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each is named by its text")]
pub enum Promise {
    OneHistory,
    ExactValidation,
    Durable,
    ExactlyOnce,
    RealTime,
    HonestRejections,
    Reads,
    Subscriptions,
    Provisional,
    NothingByHand,
    SafeMembership,
    HostileBytes,
    ElectionSafety,
    OneVote,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    QuorumDurability,
    OrderOfIndexes,
    WholeDisks,
    Liveness,
    Invariant,
    Samples,
    CallsEnd,
    Upgrades,
    Timers,
    NoLeaks,
    Callers,
    PageOrder,
    Views,
    ViewsBeforeAnswers,
    CutOff,
    Effects,
    Receiver,
    Presence,
    Rooms,
    /// Only the audience receives a signal.
    SignalAudience,
    /// A sender's values arrive in order.
    SignalOrder,
    /// The latest value arrives, and ends with its page.
    SignalEnd,
    /// A purge leaves no earlier batch on any disk.
    Erasure,
    /// A room that sleeps behaves as if it had stayed awake.
    Sleep,
    /// An address gets no more than its share of the leader's time.
    Shares,
    /// A node's tables equal a fresh build at their index.
    Tables,
    /// Every time that the continuous backup restores equals the history.
    Backup,
    /// A minority of wrong clocks moves no stamp ahead, and deletes nothing early.
    Clocks,
    /// No two rows share a unique value.
    Unique,
    /// A job runs once in each of its rooms, and ends.
    Jobs,
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Promise::OneHistory => "promise 1, one history",
            Promise::ExactValidation => "promise 2, exact validation",
            Promise::Durable => "promise 3, durable",
            Promise::ExactlyOnce => "promise 4, exactly once, in order",
            Promise::RealTime => "the rule that a perform takes effect between its start and its answer",
            Promise::HonestRejections => "promise 5, honest rejections",
            Promise::Reads => "promise 6, reads",
            Promise::Subscriptions => "promise 7, subscriptions have no holes",
            Promise::Provisional => "promise 8, provisional state is what it says",
            Promise::NothingByHand => "promise 9, nothing to retry by hand",
            Promise::SafeMembership => "promise 10, safe membership",
            Promise::HostileBytes => "promise 11, hostile bytes are harmless",
            Promise::ElectionSafety => "election safety (Raft, figure 3)",
            Promise::OneVote => "one vote a term, and never back (Raft, 5.2)",
            Promise::LogMatching => "log matching (Raft, figure 3)",
            Promise::LeaderCompleteness => "leader completeness (Raft, figure 3)",
            Promise::StateMachineSafety => "state machine safety (Raft, figure 3)",
            Promise::QuorumDurability => "the rule that what is committed is on the disks of a majority",
            Promise::OrderOfIndexes => "purged <= snapshot <= applied <= committed <= last",
            Promise::WholeDisks => "the rule that a disk holds what it said it holds",
            Promise::Liveness => "the rule that the cluster serves after the faults",
            Promise::Invariant => "the container's own invariant",
            Promise::Samples => "the rule that the container generates calls",
            Promise::CallsEnd => "the rule that the container's calls terminate",
            Promise::Upgrades => "the rules of upgrades",
            Promise::Timers => "the rule that timers are late by at most the time without a leader",
            Promise::NoLeaks => "the rule that users learn no secrets",
            Promise::Callers => "the rule that a call runs for its caller, and never an internal one for a user",
            Promise::PageOrder => "the rule that a page's calls take effect once and in order",
            Promise::Views => "the rule that a page's views show one committed state, and never an older one",
            Promise::ViewsBeforeAnswers => "the rule that a page's views include its answered calls",
            Promise::CutOff => "the rule that a node without a leader ends its pages",
            Promise::Effects => "the rules of effects",
            Promise::Receiver => "the check of an effect's receiver",
            Promise::Presence => "the rules of presence",
            Promise::Rooms => "the rules of rooms",
            Promise::SignalAudience => "the rule that only its audience receives a signal",
            Promise::SignalOrder => "the rule that signals are never reordered",
            Promise::SignalEnd => "the rule that the latest signal arrives, and ends with its page",
            Promise::Erasure => "the rule that a purge leaves nothing of the past",
            Promise::Sleep => "the rule that sleeping does not change a room",
            Promise::Shares => "the rule that an address gets a quarter of the leader's time",
            Promise::Backup => "the rule that the continuous backup restores the history",
            Promise::Clocks => "the rule that a minority of wrong clocks harms nothing",
            Promise::Unique => "the rule that no two rows share a unique value",
            Promise::Jobs => "the rule that a job runs once in each of its rooms",
            Promise::Tables => "the rule that a node's tables equal a fresh build",
        })
    }
}

/// A violation of a property that the simulation checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    /// The violated property.
    pub promise: Promise,
    /// A description of what happened.
    pub what: String,
}

impl Wrong {
    pub(crate) fn new(promise: Promise, what: impl Into<String>) -> Wrong {
        Wrong { promise, what: what.into() }
    }

    /// Returns whether two violations appear to be the same, so that shrinking does not switch to a different one.
    /// Liveness and invariant violations have many causes, so their wording must match too.
    pub(crate) fn is_like(&self, other: &Wrong) -> bool {
        let by_words = matches!(self.promise, Promise::Liveness | Promise::Invariant);
        self.promise == other.promise && (!by_words || self.reads_like(other))
    }

    /// Returns whether two messages have the same wording, ignoring node names and numbers.
    pub(crate) fn reads_like(&self, other: &Wrong) -> bool {
        self.words().eq(other.words())
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        let line = self.what.lines().next().unwrap_or_default();
        line.split(|letter: char| !letter.is_alphabetic()).filter(|word| word.len() > 1).take(WORDS)
    }
}

/// The number of leading words that identify a violation. The rest of a message describes the nodes.
const WORDS: usize = 8;

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.promise, self.what)
    }
}

pub(crate) type Checked = Result<(), Wrong>;

/// Returns `Ok(())` if the condition holds, or else a violation of the named `Promise` with the formatted message.
macro_rules! hold {
    ($promise:ident, $holds:expr, $($what:tt)+) => {
        if $holds {
            Ok(())
        } else {
            Err($crate::base::violation::Wrong::new($crate::base::violation::Promise::$promise, format!($($what)+)))
        }
    };
}
pub(crate) use hold;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_invariants_count_as_different_failures() {
        let invariant = |what: &str| Wrong::new(Promise::Invariant, what);
        let twice = invariant("at 17: key 3 is held twice\n  the state: 4");
        assert!(twice.is_like(&invariant("at 5: key 1 is held twice")));
        assert!(!twice.is_like(&invariant("at 5: key 1 is held by nobody")));
        let stuck = |how: &str| {
            Wrong::new(
                Promise::Liveness,
                format!("a does not become a voter again, within 20s after the faults: {how}"),
            )
        };
        assert!(stuck("b is down").is_like(&stuck("c leads")));
        assert!(!stuck("b is down").is_like(&Wrong::new(Promise::Liveness, "the run does not end")));
        let read = |what: &str| Wrong::new(Promise::Reads, what);
        assert!(read("a is read at 3").is_like(&read("b went back")), "a promise of ours is one");
    }
}
