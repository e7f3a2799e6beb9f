//! Reads the cluster's own clock before a call's first attempt. Every attempt sends that time as `first_try`.
//!
//! Nodes remember request ids for a limited time, and use `first_try` to refuse a retry that they might not recognize
//! as a duplicate. Local clocks are unsuitable: they may stop during sleep or be set back.

use std::time::{Duration, Instant};

use serde::Deserialize;

use super::address::Address;
use super::backoff::Backoff;
use super::cluster_clock::{FirstTry, SleepProofStopwatch};
use super::failover::should_try_next;
use super::request::RequestTimeouts;
use super::response::{Miss, answer_of, read_good};
use super::{Client, ClientError};

#[derive(Deserialize)]
struct Time {
    time: String,
}

impl Client {
    /// Returns a recent reading of the cluster's clock for a new call, from the cache or from the first node that
    /// responds.
    pub(super) fn first_try(&self, deadline: Instant) -> Result<FirstTry, ClientError> {
        if let Some(first_try) = self.cached_time.fresh() {
            return Ok(first_try);
        }
        let mut backoff = Backoff::default();
        loop {
            let mut tried = Vec::new();
            let mut refused = None;
            let mut lost = false;
            let mut hidden = None;
            for (turn, address) in self.addresses.iter().enumerate() {
                let begun = SleepProofStopwatch::start();
                let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
                let time = self.patience(left, self.addresses.len() - turn);
                let answer = match answer_of(self.ask(address, "/time", RequestTimeouts { head: time, whole: time })) {
                    Ok(answer) => answer,
                    Err(miss) => {
                        lost |= matches!(miss, Miss::Lost(_));
                        let (Miss::Unreachable(cause) | Miss::Lost(cause)) = miss;
                        tried.push((address.to_string(), cause));
                        continue;
                    }
                };
                let time = match read_good(address, &answer) {
                    Ok(Time { time }) => Ok(time),
                    Err(error) if should_try_next(&error) => {
                        refused = Some(error);
                        continue;
                    }
                    // A gateway responded. Another address may reach a node.
                    Err(error) if answer.status.is_server_error() => {
                        hidden = hidden.or(Some(FirstTry { time: Err(explain_unsupported(address, error)), turn }));
                        continue;
                    }
                    // A gateway may hide this path, or answer it itself. The call will report any other problem.
                    Err(error) => Err(explain_unsupported(address, error)),
                };
                let first_try = FirstTry { time, turn };
                self.cached_time.set(Some((first_try.clone(), begun)));
                return Ok(first_try);
            }
            // Not cached: a gateway may respond like this only while its node is down.
            if let Some(hidden) = hidden {
                return Ok(hidden);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            // Retry if a node is still opening or a request was lost.
            let should_retry = refused.as_ref().map_or(lost, |error| error.code() == Some("not_ready"));
            if !should_retry || !backoff.pause(left) {
                return Err(refused.unwrap_or(ClientError::Unreachable { tried }));
            }
        }
    }
}

/// If `error` shows that the node does not support `first_try`, rewrites it to explain that a retry would be unsafe.
/// Returns other errors unchanged.
fn explain_unsupported(address: &Address, error: ClientError) -> ClientError {
    let why = match error {
        ClientError::BadAnswer { problem, .. } => problem,
        ClientError::Refused { refusal, .. } if refusal.code == "no_such_path" => refusal.message,
        error => return error,
    };
    let problem = format!(
        "it does not report the cluster's time (GET /time), without which a retry could take effect a second time: \
         {why}"
    );
    ClientError::BadAnswer { address: address.to_string(), problem }
}
