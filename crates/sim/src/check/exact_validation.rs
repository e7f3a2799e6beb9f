//! Promise 2: each action was decided on exactly the state that it is applied to. Its method saw that state, and
//! running the method on it again gives the same result.

use conflux::{BatchId, CallNumber, Decision, Index, Payload, SessionId, Verdict};

use crate::base::violation::{Checked, hold};
use crate::subject::erased::{AnyAction, AnyRejection};
use crate::subject::observed::Observed;
use crate::subject::tagged::{Tagged, Trail};

/// One call of a batch, with the result that the leader recorded for it in the log.
pub(crate) struct RecordedCall<'a> {
    pub(crate) session: SessionId,
    pub(crate) number: CallNumber,
    pub(crate) verdict: &'a Verdict<Observed>,
}

/// The result of running a call's method a second time, to compare with the leader's.
pub(crate) type Again = Decision<Tagged<AnyAction>, Tagged<AnyRejection>>;

/// Checks that the action at `index` is applied to the state that its method saw. `seen` and `there` are the
/// fingerprints of those two states.
pub(crate) fn judged_on(index: Index, seen: Trail, there: Trail) -> Checked {
    hold!(ExactValidation, seen == there, "the action at {index} was decided on {seen}, but is applied to {there}")
}

/// Checks that running a batch's calls again on the preceding state (`again`) gave the results in the log (`judged`).
pub(crate) fn comes_to_the_same(batch: BatchId, judged: &[RecordedCall<'_>], again: &[Again]) -> Checked {
    let was = judged.len();
    let now = again.len();
    hold!(ExactValidation, was == now, "batch {batch} has {was} decided calls, but {now} when they are run again")?;
    for (RecordedCall { session, number, verdict }, again) in judged.iter().zip(again) {
        let was = verdict_in_words(verdict);
        let now = decision_in_words(again);
        let number = number.0;
        hold!(
            ExactValidation,
            was.0 == now.0,
            "call {number} of {session} resulted in {}; run again on the state before batch {batch}, it results in {}",
            was.1,
            now.1
        )?;
    }
    Ok(())
}

/// Returns a call's recorded result as bytes for comparison and as text for messages.
fn verdict_in_words(verdict: &Verdict<Observed>) -> (Vec<u8>, String) {
    match verdict {
        Verdict::Action(action) => (without_patches(action), format!("{action:?}")),
        Verdict::Rejected(rejection) => (written(1, &**rejection), format!("the rejection {rejection:?}")),
        Verdict::Nothing => (vec![2], "nothing to do".into()),
        // Ignore the message: a script that hits a limit may word it differently each time.
        Verdict::Failed(failure) => (vec![3], format!("the failure {failure}")),
        Verdict::Repeated | Verdict::Conflict => (vec![4], "a repetition".into()),
    }
}

fn decision_in_words(decision: &Again) -> (Vec<u8>, String) {
    match decision {
        Decision::Action(action) => (without_patches(action), format!("{action:?}")),
        Decision::Rejected(rejection) => (written(1, rejection), format!("the rejection {rejection:?}")),
        Decision::Nothing => (vec![2], "nothing to do".into()),
        Decision::Failed(failure) => (vec![3], format!("the failure {failure}")),
    }
}

/// Returns whether the mutations among the calls have made the same patches again, operation by operation.
pub(crate) fn has_same_patches(judged: &[RecordedCall<'_>], again: &[Again]) -> bool {
    judged.iter().zip(again).all(|pair| match pair {
        (RecordedCall { verdict: Verdict::Action(was), .. }, Decision::Action(now)) => {
            was.patch_length().is_none() || written(0, &**was) == written(0, now)
        }
        _ => true,
    })
}

fn without_patches(action: &Tagged<AnyAction>) -> Vec<u8> {
    written(0, action.without_patches().as_ref().unwrap_or(action))
}

fn written(kind: u8, value: &impl Payload) -> Vec<u8> {
    let mut bytes = vec![kind];
    // An encoding error would already have failed the call.
    let _ = value.encode(&mut bytes);
    bytes
}
