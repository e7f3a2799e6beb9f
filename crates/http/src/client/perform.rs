//! Sends a method call to the cluster, with retries and failover between nodes.

use std::ops::ControlFlow;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use conflux::Caller;
use conflux::ids::NumberedCall;
use rand::RngExt;
use serde_json::{Map, Value, json};

use super::Client;
use super::backoff::Backoff;
use super::call_state::CallState;
use super::cluster_clock::FirstTry;
use super::error::{ClientError, Refusal, is_outcome};
use super::failover::{SHARE_MIN, share, should_try_next};
use super::outcome::Performed;
use super::request::RequestTimeouts;
use super::response::{Miss, answer_of};

/// The default timeout of a call. It matches the node's default.
const PERFORM_TIME: Duration = Duration::from_secs(10);
/// Extra time for a response, beyond the timeout sent to the node.
const MARGIN: Duration = Duration::from_secs(5);
/// The upper bound for any timeout, to avoid overflowing `Instant`.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// The largest timeout sent to a node. Nodes refuse more than an hour, and each has its own limit too.
const NODE_TIMEOUT_MAX: Duration = Duration::from_secs(240);

/// Options for performing a call.
#[derive(Clone, Debug, Default)]
pub struct PerformOptions {
    /// The total timeout, including retries. Defaults to 10 s.
    pub timeout: Option<Duration>,
    /// A request id chosen by the caller. The same call with the same id takes effect only once.
    pub request_id: Option<String>,
}

/// Which submission of a call this is. A caller may submit the same call several times through `perform_again`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SubmissionOrder {
    /// The call is submitted only once.
    Only,
    /// The first submission; the caller may submit the call again.
    First,
    /// A repeated submission; an earlier one may have reached a node.
    Later,
}

/// A call that is still `forgotten` after this many fresh cluster times has an outcome that a purge has erased.
const FRESH_TIMES_MAX: u32 = 3;

/// The timeouts of one attempt.
struct AttemptTimeouts {
    /// The timeout sent to the node.
    node_timeout: Duration,
    turn: RequestTimeouts,
}

impl AttemptTimeouts {
    /// Divides the remaining time among the addresses. With several, none gets all of it, because it may hang. The
    /// node's timeout is shorter than the client's, so that it can still report the outcome.
    fn new(left: Duration, addresses: usize) -> AttemptTimeouts {
        let left = left.min(NODE_TIMEOUT_MAX);
        let whole = left + MARGIN;
        match addresses {
            1 => AttemptTimeouts { node_timeout: left, turn: RequestTimeouts { head: whole, whole } },
            several => {
                let head = share(left, several);
                AttemptTimeouts { node_timeout: head * 4 / 5, turn: RequestTimeouts { head, whole } }
            }
        }
    }
}

impl Client {
    /// Returns a client whose calls and dry runs are made as this user. All else is unchanged.
    #[must_use]
    pub fn as_caller(&self, caller: &Caller) -> Client {
        Client { caller: Some(caller.clone()), ..self.clone() }
    }

    /// Calls a method through the cluster, and waits until the result is committed and applied on the responding node.
    ///
    /// Unreachable nodes are skipped. With several addresses, so is a node that exceeds its share of the timeout. If a
    /// response is lost or a node does not know the outcome, the call is resent with the same request id until the
    /// timeout. Each attempt carries the cluster time of the first one, which is fetched beforehand. The call therefore
    /// takes effect only once, even if this machine sleeps or its clocks change.
    ///
    /// # Errors
    /// Returns [`ClientError::Refused`] with the code `rejected` if the method rejects the call. Every error except
    /// [`Unknown`](ClientError::Unknown) and [`NotVisible`](ClientError::NotVisible) means that the call had no effect.
    pub fn perform(&self, method: &str, args: Vec<Value>, options: &PerformOptions) -> Result<Performed, ClientError> {
        if let Some(request_id) = &options.request_id {
            return self.perform_as(request_id.clone(), method, args, options).map_err(|error| match error.code() {
                // The caller may have used the id before.
                Some("forgotten") => ClientError::Unknown { request_id: request_id.clone(), why: error.to_string() },
                _ => error,
            });
        }
        let last_calls = || self.last_calls.lock().unwrap_or_else(PoisonError::into_inner);
        let call = match last_calls().pop() {
            Some(last) => NumberedCall { number: last.number + 1, ..last },
            None => NumberedCall { client: rand::rng().random(), number: 1 },
        };
        let done = self.perform_as(call.to_string(), method, args, options);
        // An unknown outcome ends the series: the caller may look it up, so no later call may overwrite it.
        if !matches!(done, Err(ClientError::Unknown { .. } | ClientError::NotVisible { .. })) {
            last_calls().push(call);
        }
        done
    }

    fn perform_as(
        &self,
        request_id: String,
        method: &str,
        args: Vec<Value>,
        options: &PerformOptions,
    ) -> Result<Performed, ClientError> {
        let body = self.body_of(method, args, &request_id);
        let mut call_state = self.call_state(request_id, options);
        let begun = self.first_try(call_state.deadline())?;
        self.perform_from(begun, SubmissionOrder::Only, body, &mut call_state).1
    }

    /// Like `perform`, for a caller that may repeat the call more than five minutes later or from another process.
    ///
    /// Pass `None` as `first_try` the first time. The method sets it to the value to pass next time, along with the
    /// same request id. If the call had no effect, it stays `None`.
    ///
    /// ```no_run
    /// # use conflux_http::client::{Client, ClientError, PerformOptions};
    /// # fn example(client: &Client) -> Result<(), ClientError> {
    /// let options = PerformOptions { request_id: Some("order-17".into()), ..PerformOptions::default() };
    /// let mut first_try = None;
    /// let paid = loop {
    ///     match client.perform_again("pay", vec![], &options, &mut first_try) {
    ///         Err(ClientError::Unknown { .. } | ClientError::NotVisible { .. }) => {
    ///             std::thread::sleep(std::time::Duration::from_secs(600));
    ///         }
    ///         done => break done?,
    ///     }
    /// };
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`perform`](Client::perform). A repeated call also returns [`Unknown`](ClientError::Unknown) if the nodes are
    /// unreachable or refuse it, because an earlier attempt may have taken effect.
    ///
    /// Nothing is sent if `options` has no request id, or if the cluster time is unavailable, for example behind a
    /// gateway that hides `GET /time` ([`BadAnswer`](ClientError::BadAnswer)). A later attempt could otherwise apply
    /// the call twice.
    pub fn perform_again(
        &self,
        method: &str,
        args: Vec<Value>,
        options: &PerformOptions,
        first_try: &mut Option<String>,
    ) -> Result<Performed, ClientError> {
        let Some(request_id) = &options.request_id else {
            let message = "a call that may be performed again needs a request id: give all its tries the same one";
            let code = "bad_request_id".into();
            let message = message.into();
            // Use the same error as a node would.
            let refusal = Box::new(Refusal { status: 422, code, message, details: Map::new() });
            return Err(ClientError::Refused { address: self.addresses[0].to_string(), refusal });
        };
        let body = self.body_of(method, args, request_id);
        let mut call_state = self.call_state(request_id.clone(), options);
        if let Some(time) = first_try {
            let begun = FirstTry { time: Ok(time.clone()), turn: 0 };
            return self.perform_from(begun, SubmissionOrder::Later, body, &mut call_state).1.map_err(
                |error| match error {
                    ClientError::Unknown { .. } | ClientError::NotVisible { .. } => error,
                    error if is_outcome(&error) => error,
                    error => {
                        let why = format!("an earlier try may have arrived, and this one failed: {error}");
                        ClientError::Unknown { request_id: request_id.clone(), why }
                    }
                },
            );
        }
        self.cached_time.forget_refusal();
        let begun = self.first_try(call_state.deadline())?;
        let (begun, done) = self.perform_from(begun, SubmissionOrder::First, body, &mut call_state);
        let took_no_effect = done.as_ref().is_err_and(|error| !call_state.may_have_arrived() && !is_outcome(error));
        *first_try = if took_no_effect { None } else { begun.time.ok() };
        done
    }

    /// Builds the request body that all attempts of a call share.
    fn body_of(&self, method: &str, args: Vec<Value>, request_id: &str) -> Value {
        let mut body = json!({"method": method, "args": args, "request_id": request_id});
        if let Some(caller) = &self.caller {
            body["caller"] = caller.id().into();
            body["claims"] = caller.claims().clone().into();
        }
        if let Some(room) = self.room.as_deref() {
            body["room"] = room.into();
        }
        body
    }

    fn call_state(&self, request_id: String, options: &PerformOptions) -> CallState {
        let time = options.timeout.unwrap_or(PERFORM_TIME).min(TIME_MAX);
        CallState::new(request_id, Instant::now() + time, self.under_way)
    }

    /// Sends the call to each address in turn, with retries, until it has a result or time runs out. Also returns the
    /// first-attempt time that was last sent. It differs from `begun` if the nodes rejected that as too old.
    fn perform_from(
        &self,
        mut begun: FirstTry,
        run: SubmissionOrder,
        mut body: Value,
        call_state: &mut CallState,
    ) -> (FirstTry, Result<Performed, ClientError>) {
        let mut backoff = Backoff::default();
        let mut fresh_times = 0;
        loop {
            let mut tried = Vec::new();
            let mut refused = None;
            // Whether a node waited its whole timeout for a leader.
            let mut waited = false;
            let is_judged = match &begun.time {
                Ok(_) => true,
                Err(_) if run == SubmissionOrder::Only => false,
                // Without the cluster time, a later attempt could apply the call twice.
                Err(error) => return (begun.clone(), Err(error.clone())),
            };
            let (before, after) = self.addresses.split_at(begun.turn);
            for address in after.iter().chain(before) {
                let left = call_state.left(is_judged).max(Duration::from_millis(1));
                if refused.is_some() && !call_state.may_have_arrived() && self.is_too_late(left) {
                    break;
                }
                let AttemptTimeouts { node_timeout, turn } = AttemptTimeouts::new(left, self.addresses.len());
                body["timeout_ms"] = u64::try_from(node_timeout.as_millis()).unwrap_or(u64::MAX).max(1).into();
                if let Ok(time) = &begun.time {
                    body["first_try"] = time.as_str().into();
                }
                call_state.begin();
                let sent = Instant::now();
                let error = match answer_of(self.post(address, "/perform", &body, turn)) {
                    Ok(answer) => {
                        let is_spoiled = answer.status.is_success() || answer.status.is_server_error();
                        match call_state.record_response(self.performed(address, &answer), is_spoiled) {
                            ControlFlow::Break(outcome) => return (begun, outcome),
                            ControlFlow::Continue(error) => error,
                        }
                    }
                    Err(Miss::Unreachable(cause)) => {
                        tried.push((address.to_string(), cause));
                        None
                    }
                    Err(Miss::Lost(cause)) => {
                        call_state.lose(format!("{address}: {cause}"));
                        None
                    }
                };
                if let Some(error) = error {
                    match error.code() {
                        _ if call_state.may_have_arrived() => {}
                        Some("forgotten") if run != SubmissionOrder::Later => {
                            refused = Some(error);
                            break;
                        }
                        _ if !should_try_next(&error) => return (begun, Err(error)),
                        code => {
                            waited |= code == Some("never_proposed") && sent.elapsed() >= node_timeout.min(SHARE_MIN)
                        }
                    }
                    refused = Some(error);
                }
                if call_state.left(is_judged).is_zero() {
                    break;
                }
            }
            let left = call_state.left(is_judged);
            if call_state.may_have_arrived() {
                if left.is_zero() {
                    return (begun, Err(call_state.end()));
                }
                std::thread::sleep(backoff.next().min(left));
                continue;
            }
            let Some(error) = refused else { return (begun, Err(ClientError::Unreachable { tried })) };
            let should_retry = match error.code() {
                _ if waited => !left.is_zero() && !self.is_too_late(left),
                Some("forgotten") if fresh_times == FRESH_TIMES_MAX => false,
                // An opening node will soon be ready, and a fresh cluster time is quick to fetch.
                Some("not_ready" | "forgotten") => backoff.pause(left),
                _ => false,
            };
            if !should_retry {
                return (begun, Err(error));
            }
            if error.code() == Some("forgotten") {
                fresh_times += 1;
                self.cached_time.forget();
                match self.first_try(call_state.deadline()) {
                    Ok(restarted) => begun = restarted,
                    Err(error) => return (begun, Err(error)),
                }
            }
        }
    }

    /// Whether so little time remains that an attempt at one of several addresses is likely to time out. That would
    /// turn a known failure into an unknown outcome.
    fn is_too_late(&self, left: Duration) -> bool {
        self.addresses.len() > 1 && left < SHARE_MIN
    }
}

/// Returns a random, unique request id for [`PerformOptions::request_id`].
#[must_use]
pub fn random_request_id() -> String {
    format!("{:032x}", rand::rng().random::<u128>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_addresses_share_the_timeout() {
        let seconds = Duration::from_secs;
        let one = AttemptTimeouts::new(seconds(9), 1);
        assert_eq!((one.node_timeout, one.turn.head), (seconds(9), seconds(9) + MARGIN));
        let one_of_three = AttemptTimeouts::new(seconds(9), 3);
        assert_eq!((one_of_three.node_timeout, one_of_three.turn.head), (Duration::from_millis(2400), seconds(3)));
        // At least the minimum share, but never more than the remaining time.
        assert_eq!(AttemptTimeouts::new(seconds(2), 9).turn.head, seconds(1));
        assert_eq!(AttemptTimeouts::new(Duration::from_millis(300), 9).turn.head, Duration::from_millis(300));
    }
}
