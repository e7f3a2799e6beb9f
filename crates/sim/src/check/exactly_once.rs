//! Promise 4: a call takes effect at most once, and so does a request id. Calls made on one node between two restarts
//! take effect, or are decided, in the order in which they were started.

use std::collections::BTreeMap;

use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::record::observations::{Claim, OutcomeKind, Try};

#[derive(Default)]
pub(crate) struct ExactlyOnce {
    /// The history index of each call that took effect, by the simulation's call id.
    places: BTreeMap<u64, u64>,
    /// The last call attempt that took effect, and its history index, for each run of a node between two restarts.
    last: BTreeMap<u64, (usize, u64)>,
}

impl ExactlyOnce {
    /// Records that the call with id `tag` took effect at `index`, and checks that it did so once and in order. `order`
    /// identifies the node's run between two restarts and the attempt, or is `None` if the call was retried.
    pub(crate) fn took_effect(&mut self, tag: u64, index: u64, order: Option<(u64, usize)>) -> Checked {
        let first = *self.places.entry(tag).or_insert(index);
        hold!(ExactlyOnce, first == index, "call {tag} took effect at {first} and at {index}")?;
        // Two calls that share an id by mistake have tags that differ only in the lowest bit.
        let other = tag ^ 1;
        if let Some(place) = self.place(other) {
            let what = format!("call {tag} took effect at {index}, and {other}, which has the same id, at {place}");
            return Err(Wrong::new(Promise::ExactlyOnce, what));
        }
        if let Some((opening, number)) = order
            && let Some((before, place)) = self.last.insert(opening, (number, index))
        {
            hold!(
                ExactlyOnce,
                before < number,
                "perform {before} is at {place}, and perform {number}, started before it on the same node, at {index}"
            )?;
        }
        Ok(())
    }

    pub(crate) fn place(&self, tag: u64) -> Option<u64> {
        self.places.get(&tag).copied()
    }
}

/// Finds calls that took effect although every attempt was reported to have had none.
pub(crate) fn denied_and_done(tries: &[Try], done: &ExactlyOnce) -> Vec<Wrong> {
    let mut by_call: BTreeMap<u64, Vec<&Try>> = BTreeMap::new();
    for one in tries {
        by_call.entry(one.tag).or_default().push(one);
    }
    let mut wrong = Vec::new();
    for (tag, tries) in by_call {
        let Some(index) = done.place(tag) else { continue };
        if tries.iter().all(|one| one.claims.iter().any(denies)) {
            let what = format!(
                "every perform of call {tag} was told that it took no effect, but the call took effect at {index}"
            );
            wrong.push(Wrong::new(Promise::ExactlyOnce, what));
        }
        // With a caller-chosen id, an answer covers only its own attempt: a retry may have taken effect later.
        for claim in tries.iter().filter(|one| one.chosen.is_none()).flat_map(|one| &one.claims) {
            if denies(claim) {
                let what = format!("call {tag} was told '{claim}', and took effect at {index}");
                wrong.push(Wrong::new(Promise::ExactlyOnce, what));
            }
        }
    }
    wrong
}

/// Finds calls that were decided on an earlier state than a call started before them on the same node, with no restart
/// in between.
pub(crate) fn out_of_order(tries: &[Try], done: &ExactlyOnce) -> Vec<Wrong> {
    // For each opening, the last attempt with a known index, and that index.
    let mut last: BTreeMap<u64, (usize, u64)> = BTreeMap::new();
    let mut wrong = Vec::new();
    let mut of_id: BTreeMap<&str, usize> = BTreeMap::new();
    for id in tries.iter().filter_map(|one| one.chosen.as_deref()) {
        *of_id.entry(id).or_default() += 1;
    }
    // If an id was retried, any of its attempts may be the one that counted.
    let alone = |one: &Try| one.chosen.as_deref().is_none_or(|id| of_id[id] == 1);
    for (number, one) in tries.iter().enumerate().filter(|(_, one)| alone(one)) {
        let reported = one.claims.iter().find_map(Claim::index);
        let Some(index) = done.place(one.tag).or(reported) else { continue };
        if let Some((before, place)) = last.insert(one.opening, (number, index))
            && place > index
        {
            let what = format!(
                "perform {before} is at {place}, and perform {number}, started after it on the same node, at {index}"
            );
            wrong.push(Wrong::new(Promise::ExactlyOnce, what));
        }
    }
    wrong
}

/// Checks that a conflict is only reported if an earlier attempt used the same id for a different call.
pub(crate) fn has_a_rival(number: usize, claim: &Claim, tries: &[Try]) -> Checked {
    let Try { tag, chosen, .. } = &tries[number];
    let rival = |one: &Try| one.tag == *tag ^ 1 && one.chosen == *chosen;
    hold!(
        ExactlyOnce,
        *claim != Claim::Conflict || (chosen.is_some() && tries[..number].iter().any(rival)),
        "perform {number}, of call {tag}, was told that its id was used for another call, but no other call had \
         used it"
    )
}

/// Returns whether an answer says that its attempt had no effect.
fn denies(claim: &Claim) -> bool {
    match claim {
        Claim::Decided { fate: kind, .. } => *kind != OutcomeKind::Action,
        Claim::NeverProposed { .. } | Claim::Conflict => true,
        Claim::Closed { id } => id.is_none(),
        Claim::Unknown { .. } | Claim::NotVisible { .. } => false,
    }
}
