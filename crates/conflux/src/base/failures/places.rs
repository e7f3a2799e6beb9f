//! The reports that a node keeps of one function. A flood displaces its own reports first.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use conflux_core::Digest;
use tokio::time::Instant;

use crate::base::failures::budget::Novelty;
use crate::base::failures::report::{FailureReport, NewFailure};

const PLACES_PER_FUNCTION: usize = 100;

/// An error or a caller with more reports than this gives up its own places before older reports are removed.
const FAIR_SHARE: usize = 20;

/// An error counts as new again when it has made no report for this long.
const NOVELTY_TIME: Duration = Duration::from_secs(60);

/// The properties by which failures count as the same.
#[derive(Clone, Copy)]
pub(super) struct Signature {
    /// The digest of the stack. The message is used only without a stack, because messages often contain values.
    error: Digest,
    /// The digest of the caller and the room.
    caller: Digest,
}

impl Signature {
    pub(super) fn of(failure: &NewFailure) -> Signature {
        let error = failure.stack.as_deref().unwrap_or(&failure.message);
        let [caller, room] =
            [&failure.caller, &failure.room].map(|text| Digest::of_bytes(text.as_deref().unwrap_or("").as_bytes()));
        Signature { error: Digest::of_bytes(error.as_bytes()), caller: Digest(caller.0 ^ room.0.rotate_left(1)) }
    }
}

pub(super) struct KeptReport {
    /// The position among all reports of this node, counted from 1.
    pub(super) number: u64,
    pub(super) made: Instant,
    pub(super) signature: Signature,
    pub(super) report: FailureReport,
}

/// The kept reports of one function, oldest first.
#[derive(Default)]
pub(super) struct Places(VecDeque<KeptReport>);

impl Places {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &KeptReport> {
        self.0.iter()
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&FailureReport) -> bool) {
        self.0.retain(|kept| is_kept(&kept.report));
    }

    pub(super) fn novelty(&self, signature: Signature, now: Instant) -> Novelty {
        let mut novelty = Novelty::NewError;
        for kept in self.0.iter().rev().filter(|kept| kept.signature.error == signature.error) {
            if now - kept.made >= NOVELTY_TIME {
                break;
            }
            if kept.signature.caller == signature.caller {
                return Novelty::Repeat;
            }
            novelty = Novelty::NewCaller;
        }
        novelty
    }

    pub(super) fn add(&mut self, kept: KeptReport) {
        if self.0.len() >= PLACES_PER_FUNCTION {
            self.remove_one();
        }
        self.0.push_back(kept);
    }

    /// Removes the oldest report of the most frequent error and caller, or the oldest of all if none is frequent.
    pub(super) fn remove_one(&mut self) {
        let signatures = || self.0.iter().map(|kept| kept.signature);
        let error = most_frequent(signatures().map(|it| it.error));
        let has_error = |it: &Signature| error.is_none_or(|error| it.error == error);
        let caller = most_frequent(signatures().filter(has_error).map(|it| it.caller));
        let position = signatures().position(|it| has_error(&it) && caller.is_none_or(|caller| it.caller == caller));
        if let Some(position) = position {
            self.0.remove(position);
        }
    }
}

/// Returns the most frequent digest, if it exceeds the fair share.
fn most_frequent(digests: impl Iterator<Item = Digest>) -> Option<Digest> {
    let mut counts = BTreeMap::<Digest, usize>::new();
    for digest in digests {
        *counts.entry(digest).or_default() += 1;
    }
    let (digest, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    (count > FAIR_SHARE).then_some(digest)
}
