//! Tracks the state of one call across its attempts.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use conflux::Index;

use super::cluster_clock::SleepProofStopwatch;
use super::error::{ClientError, is_outcome};
use super::outcome::Performed;

/// Tracks whether any attempt of one call may have taken effect, and how much time is left for retries.
///
/// A refused attempt says nothing about earlier ones. Once a call may have arrived or is committed, it counts as such
/// until a node reports the outcome.
pub(super) struct CallState {
    request_id: String,
    known: KnownOutcome,
    deadline: Instant,
    /// Time since the first attempt that may have arrived.
    since: SleepProofStopwatch,
    /// How long retries stay safe, counted from the first attempt that may have arrived. Applies only to a request
    /// without a `first_try` time.
    under_way_max: Duration,
}

/// The outcome of a call, as far as its attempts have shown it.
enum KnownOutcome {
    /// No attempt can have taken effect, so the next one counts as the first.
    Nothing,
    /// The call may have taken effect. Holds the reason why the outcome is unknown.
    Sent(String),
    /// The call was decided at this index and committed, but the queried nodes have not applied it yet.
    Committed(Index),
}

impl CallState {
    pub(super) fn new(request_id: String, deadline: Instant, under_way_max: Duration) -> CallState {
        CallState {
            request_id,
            known: KnownOutcome::Nothing,
            deadline,
            since: SleepProofStopwatch::start(),
            under_way_max,
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(super) fn may_have_arrived(&self) -> bool {
        !matches!(self.known, KnownOutcome::Nothing)
    }

    /// Returns the time left for an attempt. `is_judged` means that the request has a `first_try` time, with which
    /// nodes refuse a retry that is too late; only the deadline then applies.
    pub(super) fn left(&self, is_judged: bool) -> Duration {
        let left = self.deadline.saturating_duration_since(Instant::now());
        match self.known {
            _ if is_judged => left,
            KnownOutcome::Nothing => left.min(self.under_way_max),
            _ => left.min(self.under_way_max.saturating_sub(self.since.elapsed())),
        }
    }

    /// Records the start of an attempt. Restarts the retry window, unless an earlier attempt may have arrived.
    pub(super) fn begin(&mut self) {
        if !self.may_have_arrived() {
            self.since = SleepProofStopwatch::start();
        }
    }

    /// Records that an attempt may have arrived but got no response.
    pub(super) fn lose(&mut self, why: String) {
        if !matches!(self.known, KnownOutcome::Committed(_)) {
            self.known = KnownOutcome::Sent(why);
        }
    }

    /// Records a node's response. Returns `Break` with the call's final result, or `Continue` if it may be retried.
    /// `Continue` holds the error if this attempt certainly had no effect.
    ///
    /// `is_spoiled` means that the HTTP status was 2xx or 5xx, so the call may have taken effect even if the body is
    /// not a conflux response.
    pub(super) fn record_response(
        &mut self,
        response: Result<Performed, ClientError>,
        is_spoiled: bool,
    ) -> ControlFlow<Result<Performed, ClientError>, Option<ClientError>> {
        let error = match response {
            Err(error) if !is_outcome(&error) => error,
            outcome => return ControlFlow::Break(outcome),
        };
        match error {
            ClientError::NotVisible { index, .. } => self.known = KnownOutcome::Committed(index),
            ClientError::Unknown { why, .. } => self.lose(why),
            ClientError::BadAnswer { .. } if is_spoiled => self.lose(error.to_string()),
            // Another attempt could apply the call twice.
            error if error.code() == Some("forgotten") && self.may_have_arrived() => {
                if let KnownOutcome::Sent(why) = &mut self.known {
                    why.push_str(", and by now the nodes may have forgotten the call");
                }
                return ControlFlow::Break(Err(self.end()));
            }
            error => return ControlFlow::Continue(Some(error)),
        }
        ControlFlow::Continue(None)
    }

    /// Returns the error for a call that may have arrived but whose outcome no node reported.
    pub(super) fn end(&self) -> ClientError {
        let request_id = self.request_id.clone();
        match &self.known {
            KnownOutcome::Committed(index) => ClientError::NotVisible { request_id, index: *index },
            KnownOutcome::Sent(why) => ClientError::Unknown { request_id, why: why.clone() },
            KnownOutcome::Nothing => {
                ClientError::Unknown { request_id, why: "no node reported the call's outcome".into() }
            }
        }
    }
}
