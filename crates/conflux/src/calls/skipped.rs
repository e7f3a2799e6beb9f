//! Explains why the leader has skipped a call with a caller-chosen request id, if its own report has not arrived.
//!
//! The log records only that the call did not run, so the explanation lists every cause that is possible for the call.

/// The facts about a skipped call that narrow down the causes.
pub(super) struct SkippedCall {
    /// Whether the call may wait for its turn. The leader's report that it has postponed the call may have been lost.
    pub(super) may_wait: bool,
    /// Whether the call states when it was first tried. A leader that started from a snapshot may be unable to rule out
    /// that the id has been forgotten since, although this node can.
    pub(super) has_first_try: bool,
}

impl SkippedCall {
    pub(super) fn reason(&self) -> String {
        let mut causes = vec!["an operator holds a room that it needs"];
        if self.may_wait {
            causes.push("its room is busy");
            causes.push("an earlier call of its page is not decided yet");
            causes.push("its caller has used too much of the leader's time, for example with slow rejections");
        }
        if self.has_first_try {
            causes.push("the leader cannot tell whether it has forgotten the request id since the first try");
        }
        causes.push("a table that it searches is being built or imported");
        causes.push("rooms sleep on a disk that the leader cannot read or write (see `conflux status`)");
        format!(
            "the leader did not accept the call, and it never took effect: {}, or the cluster already stores the \
             maximum number of chosen request ids (`Retention::chosen_ids_max`, --request-ids-max). Perform it again \
             later. A call without an id of your own does not count toward that maximum",
            causes.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_exactly_the_possible_causes() {
        for (may_wait, has_first_try) in [(false, false), (false, true), (true, false), (true, true)] {
            let reason = SkippedCall { may_wait, has_first_try }.reason();
            assert!(reason.contains("disk") && reason.contains("--request-ids-max"), "{reason}");
            assert_eq!(reason.contains("busy"), may_wait, "{reason}");
            assert_eq!(reason.contains("first try"), has_first_try, "{reason}");
        }
    }
}
