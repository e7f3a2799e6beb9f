//! Promises 3, 4 and 5, checked on each answer: the answer matches the history committed so far. A success is at the
//! reported index. A rejection, failure or "nothing to do" was decided at the reported index.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::record::observations::{Claim, OutcomeKind};

/// The committed outcomes of each call with their history indexes, by the simulation's call id.
pub(crate) type CallOutcomes = BTreeMap<u64, BTreeSet<(OutcomeKind, u64)>>;

/// Stands for the ids of the calls that the leader has failed because of a limit. The container never sees them.
pub(crate) const REFUSED: u64 = u64::MAX;

/// Checks the answer `claim` to the call with id `tag` against the committed outcomes.
pub(crate) fn answered(tag: u64, claim: &Claim, outcomes: &CallOutcomes) -> Checked {
    let known = outcomes.get(&tag);
    let mut possible = known.into_iter().chain(outcomes.get(&REFUSED)).flatten();
    let (promise, holds) = match claim {
        Claim::Decided { fate: kind, index, tag: named } => {
            let promise = if *kind == OutcomeKind::Action { Promise::Durable } else { Promise::HonestRejections };
            let its_own = named.is_none_or(|named| named == tag);
            (promise, its_own && possible.any(|outcome| *outcome == (*kind, *index)))
        }
        Claim::NotVisible { index, .. } => (Promise::ExactlyOnce, possible.any(|(_, place)| place == index)),
        _ => return Ok(()),
    };
    if holds {
        return Ok(());
    }
    let what = match known {
        None => "nothing about it is committed".to_owned(),
        Some(known) => format!("its committed outcomes are {known:?}"),
    };
    Err(Wrong::new(promise, format!("call {tag} was told '{claim}', and {what}")))
}

/// Checks a query that reported call `tag` as undecided. `decided` is whether the call had a committed outcome before
/// the query.
pub(crate) fn undecided(tag: u64, decided: bool) -> Checked {
    hold!(HonestRejections, !decided, "call {tag} was decided, but a later query reported it as undecided")
}

/// Checks that the call with id `tag` does not get an outcome after a query reported it as forgotten, because its
/// caller may have repeated it since. `over` is `true` if a query reported that.
pub(crate) fn stays_over(tag: u64, over: bool) -> Checked {
    hold!(ExactlyOnce, !over, "call {tag} was decided after a query had reported it as forgotten")
}

/// Checks a query that reported the call with id `tag` as forgotten. `may_be` is whether that answer is allowed: the
/// call was decided or its session has ended. It is never allowed for a caller-chosen request id.
pub(crate) fn forgotten(tag: u64, may_be: bool) -> Checked {
    hold!(HonestRejections, may_be, "a query reported call {tag} as forgotten, but it may still be decided")
}
