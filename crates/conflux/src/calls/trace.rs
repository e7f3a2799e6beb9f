//! `tracing` spans and events that follow a call across nodes by its request id.
//!
//! All have the target `conflux::perform` and the level `DEBUG`. The *origin* is the node on which the call was made.
//!
//! | | where | span or event | fields |
//! |-|-------|---------------|--------|
//! | 1 | origin | span `perform`, from the call to its answer | `request_id`, `node` |
//! | 2 | origin, to another node | event `sent` | `request_id`, `node`, `leader` |
//! | 3 | leader | span `decide`, from the decision to the commit | `request_id`, `node`, `term`, `batch`, `verdict` |
//! | 4 | every node | event `applied` | `request_id`, `node`, `verdict`, `index` (of the state afterwards) |
//! | 5 | origin, in the span `perform` | event `answered` | `outcome` |
//!
//! While disabled, tracing creates no spans and costs one check of statics per batch, message and call. The check takes
//! 1.3 ns without a subscriber and 1.5 ns with one for warnings only; a call takes about 4 us.

use conflux_core::{Batch, CallNumber, Container, NodeName, Record, RequestId, SessionKey, Store, Verdict};
use tracing::{Level, Span};

use crate::calls::outcome::request_id;
use crate::message::{Calls, SentCall};

const TARGET: &str = "conflux::perform";

/// Returns whether a subscriber wants these spans and events.
pub(crate) fn is_on() -> bool {
    tracing::enabled!(target: TARGET, Level::DEBUG)
}

/// Starts the span of a call. Returns `None` if tracing is disabled.
pub(crate) fn perform(node: &NodeName, id: impl FnOnce() -> RequestId) -> Option<Box<Span>> {
    let span = || tracing::debug_span!(target: TARGET, "perform", request_id = %id(), node = &**node);
    is_on().then(|| Box::new(span()))
}

/// Emits `answered`, and ends the span of a call.
pub(crate) fn answered(span: Option<Box<Span>>, outcome: &'static str) {
    if let Some(span) = span {
        span.in_scope(|| tracing::debug!(target: TARGET, outcome, "answered"));
    }
}

/// Emits `sent` for each call that is forwarded to a remote leader.
pub(crate) fn sent(node: &NodeName, leader: &NodeName, calls: &Calls) {
    if !is_on() {
        return;
    }
    for (number, call) in (calls.first.0..).map(CallNumber).zip(&calls.calls) {
        let SentCall::Run { chosen, .. } = call else { continue };
        let id = request_id(&calls.session, number, chosen.as_deref());
        tracing::debug!(target: TARGET, request_id = %id, node = &**node, leader = &**leader, "sent");
    }
}

/// Returns the request id of each call in a batch, with a label for the leader's decision on it.
fn calls<'a, C: Container>(
    batch: &'a Batch<C>,
    store: &'a Store<C>,
) -> impl Iterator<Item = (RequestId, &'static str)> + 'a {
    let id = |session: SessionKey| store.sessions().get(session).map(conflux_core::Session::id);
    batch.records.iter().filter_map(move |record| match record {
        Record::Call { session, number, chosen, verdict, .. } => {
            Some((request_id(id(*session)?, *number, chosen.as_deref()), word(verdict)))
        }
        Record::Void { session, number, .. } => Some((request_id(id(*session)?, *number, None), "void")),
        Record::Open(_) | Record::Sweep { .. } | Record::Roster(_) => None,
    })
}

fn word<C: Container>(verdict: &Verdict<C>) -> &'static str {
    match verdict {
        Verdict::Action(_) => "action",
        Verdict::Nothing => "nothing",
        Verdict::Rejected(_) => "rejected",
        Verdict::Failed(_) => "failed",
        Verdict::Repeated => "repeated",
        Verdict::Conflict => "conflict",
    }
}

/// The `decide` spans of a batch proposed here. They stay open until the batch's result is known.
#[derive(Default)]
pub(crate) struct DecideSpans(Vec<Span>);

impl DecideSpans {
    pub(crate) fn of<C: Container>(node: &NodeName, term: u64, batch: &Batch<C>, store: &Store<C>) -> DecideSpans {
        if !is_on() {
            return DecideSpans::default();
        }
        let counter = batch.header.id.counter;
        let spans = calls(batch, store).map(|(id, verdict)| {
            tracing::debug_span!(
                target: TARGET, "decide", request_id = %id, node = &**node, term, batch = counter, verdict
            )
        });
        DecideSpans(spans.collect())
    }

    pub(crate) fn end(self, proposed: impl std::fmt::Debug) {
        for span in self.0 {
            span.in_scope(|| tracing::debug!(target: TARGET, proposed = ?proposed, "through"));
        }
    }
}

/// Emits `applied` for each call in a batch. `store` must already include the batch.
pub(crate) fn applied<C: Container>(node: &NodeName, batch: &Batch<C>, store: &Store<C>) {
    if is_on() {
        let index = store.index().0;
        for (id, verdict) in calls(batch, store) {
            tracing::debug!(target: TARGET, request_id = %id, node = &**node, verdict, index, "applied");
        }
    }
}
