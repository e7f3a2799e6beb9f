//! Tries a request at each address in turn, and chooses the error to report if none serves it.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use ureq::Body;
use ureq::http::{Response, StatusCode};

use super::address::Address;
use super::error::{ClientError, is_outcome};
use super::request::RequestTimeouts;
use super::response::{CompleteResponse, Miss, answer_of, read_file, read_good, refusal};
use super::{Client, WORK_TIME, with_parameter};

/// The minimum share of the timeout for one of several addresses, if that much time remains.
pub(super) const SHARE_MIN: Duration = Duration::from_secs(1);
/// The timeout for a quick request to one of several addresses, so that a hanging node does not delay the rest.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// The timeout for a quick request when there is only one address.
const AWAKE_TIME: Duration = Duration::from_secs(10);

/// Which nodes can serve a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// Any node.
    Node,
    /// Only a node that has a leader. A partitioned node would wait for one in vain.
    Leader,
}

/// The error for an address that did not answer a quick request within this time.
#[derive(Debug, thiserror::Error)]
#[error("it did not answer within {0:.1?}")]
struct HangingNode(Duration);

impl Client {
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.in_turn(path, self.read_time, read_good)
    }

    /// Reads from a route that is current by default. A [local](Client::local) client asks for the node's own copy.
    pub(super) fn get_current<T>(
        &self,
        path: &str,
        read: impl Fn(&Address, &CompleteResponse) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        if self.is_local {
            return self.in_turn(&with_parameter(path, "linearizable", "false"), self.read_time, read);
        }
        let ask = |address: &Address, turn| self.ask(address, path, turn);
        self.in_turn_until(Need::Leader, ask, self.read_time, read, may_be_asked_again)
    }

    pub(super) fn file(&self, path: &str) -> Result<Bytes, ClientError> {
        self.in_turn(path, WORK_TIME, read_file)
    }

    /// Queries the nodes in turn until one gives a definite answer. `time` is the total for all nodes.
    pub(super) fn in_turn<T>(
        &self,
        path: &str,
        time: Duration,
        read: impl Fn(&Address, &CompleteResponse) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let of_leader = ["/backup", "/outcome/", "/state?linearizable=true"];
        let need = if of_leader.iter().any(|with| path.starts_with(with)) { Need::Leader } else { Need::Node };
        let ask = |address: &Address, turn| self.ask(address, path, turn);
        self.in_turn_until(need, ask, time, read, may_be_asked_again)
    }

    /// Requests an idempotent change to the cluster, trying each address in turn. If a request was lost and no node
    /// confirms the change, the error is [`ClientError::Lost`].
    pub(super) fn change<T>(
        &self,
        ask: impl Fn(&Address, RequestTimeouts) -> Result<Response<Body>, ureq::Error>,
        time: Duration,
        read: impl Fn(&Address, &CompleteResponse) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let lost = Cell::new(None);
        let note = |address: &Address, why: String| {
            lost.set(Some(ClientError::Lost { address: address.to_string(), why: why.clone() }));
            Ok(why)
        };
        let read = |address: &Address, answer: &CompleteResponse| {
            read(address, answer).inspect_err(|error| {
                if error.code() == Some("closed") {
                    drop(note(address, "the node closed while it worked on the request".into()));
                }
            })
        };
        self.in_turn_until(Need::Leader, ask, time, read, note).map_err(|error| match error.code() {
            Some("refused" | "not_taken") => error,
            _ => lost.take().unwrap_or(error),
        })
    }

    /// Tries each address in turn. If the request needs a leader, nodes without one are tried last.
    ///
    /// `lost` handles a lost response: `Ok` with a reason moves on to the next address, and `Err` stops.
    pub(super) fn in_turn_until<T>(
        &self,
        need: Need,
        ask: impl Fn(&Address, RequestTimeouts) -> Result<Response<Body>, ureq::Error>,
        time: Duration,
        read: impl Fn(&Address, &CompleteResponse) -> Result<T, ClientError>,
        lost: impl Fn(&Address, String) -> Result<String, ClientError>,
    ) -> Result<T, ClientError> {
        let mut tried = Vec::new();
        let mut refused = None;
        let end = Instant::now() + time;
        let left = || end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        let mut next: VecDeque<&Address> = self.addresses.iter().collect();
        // The number of deferred addresses at the end of `next`.
        let mut cut_off = 0;
        while let Some(address) = next.pop_front() {
            let to_ask = next.len() + 1;
            let is_put_off = to_ask == cut_off;
            if is_put_off {
                cut_off -= 1;
            } else if let Err(hanging) = self.check_awake(address, left(), to_ask) {
                tried.push((address.to_string(), hanging.to_string()));
                continue;
            } else if need == Need::Leader
                && self.addresses.len() > 1
                && self.is_cut_off(address, self.patience(left(), to_ask))
            {
                next.push_back(address);
                cut_off += 1;
                continue;
            }
            let whole = left();
            let turn = RequestTimeouts { head: share(whole, to_ask), whole };
            match answer_of(ask(address, turn)) {
                Ok(answer) => match read(address, &answer) {
                    Err(error)
                        if should_try_next(&error) || (is_committed(refused.as_ref()) && !is_outcome(&error)) =>
                    {
                        refused = Some(more_informative(refused, error));
                    }
                    // One node's error must not hide a later node that holds the state.
                    Err(error) if refused.as_ref().is_some_and(ClientError::is_not_held) => {
                        tried.push((address.to_string(), error.code().unwrap_or("bad response").to_owned()));
                    }
                    read => return read,
                },
                Err(Miss::Unreachable(cause)) => tried.push((address.to_string(), cause)),
                Err(Miss::Lost(cause)) => tried.push((address.to_string(), lost(address, cause)?)),
            }
        }
        if self.addresses.len() > 1 {
            refused = refused.map(|error| error.mention_others(&tried));
        }
        Err(refused.unwrap_or(ClientError::Unreachable { tried }))
    }

    /// Returns one address's timeout for a quick request, given the remaining time and addresses.
    pub(super) fn patience(&self, left: Duration, addresses: usize) -> Duration {
        if self.addresses.len() == 1 { left } else { share(left, addresses).min(PATIENCE) }
    }

    /// Checks that an address responds at all, before a slow request is sent to it.
    fn check_awake(&self, address: &Address, left: Duration, addresses: usize) -> Result<(), HangingNode> {
        let time = self.patience(left, addresses).min(AWAKE_TIME);
        // The request itself would time out just as soon.
        if self.addresses.len() == 1 && left <= AWAKE_TIME {
            return Ok(());
        }
        match self.ask(address, "/healthz", RequestTimeouts { head: time, whole: time }) {
            Err(ureq::Error::Timeout(_)) => Err(HangingNode(time)),
            // The actual request will report any other problem.
            _ => Ok(()),
        }
    }

    /// Whether the node reports that it has no leader or no quorum.
    fn is_cut_off(&self, address: &Address, time: Duration) -> bool {
        let answer = answer_of(self.ask(address, "/readyz", RequestTimeouts { head: time, whole: time }));
        answer.is_ok_and(|answer| {
            let refused = refusal(address, answer.status, &answer.body);
            answer.status == StatusCode::SERVICE_UNAVAILABLE && refused.code() == Some("not_ready")
        })
    }
}

/// Returns one address's share of the remaining time to start responding, so that a hanging node leaves time for the
/// others.
pub(super) fn share(left: Duration, addresses: usize) -> Duration {
    let addresses = u32::try_from(addresses).unwrap_or(u32::MAX).max(1);
    (left / addresses).max(SHARE_MIN).min(left)
}

/// The `lost` handler for idempotent requests: moves on to the next address.
pub(super) fn may_be_asked_again(_: &Address, why: String) -> Result<String, ClientError> {
    Ok(why)
}

/// The `lost` handler for a request that changes nothing, but may have exhausted its node. It would end the next node, too.
pub(super) fn may_have_ended_it(address: &Address, why: String) -> Result<String, ClientError> {
    let why = format!("{why}. The request may have ended that node, so no other node was asked: see `conflux status`");
    Err(ClientError::Unreachable { tried: vec![(address.to_string(), why)] })
}

/// Whether the request should be tried at the next address after this error.
pub(super) fn should_try_next(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { refusal, .. } => refusal.is_of_the_node() || error.is_not_held(),
        // The node could not reach a leader, or got no reply in time.
        ClientError::NotVisible { .. } | ClientError::Unknown { .. } => true,
        _ => false,
    }
}

/// Whether a node reported the call as committed. A refusal from another node cannot override that.
fn is_committed(previous: Option<&ClientError>) -> bool {
    matches!(previous, Some(ClientError::NotVisible { .. }))
}

/// Returns the error that says more about the call's outcome or comes from the longer history. On a tie, returns
/// the later one.
fn more_informative(previous: Option<ClientError>, error: ClientError) -> ClientError {
    let rank = |error: &ClientError| match error {
        ClientError::NotVisible { .. } => (3, 0),
        ClientError::Unknown { .. } => (2, 0),
        ClientError::Refused { refusal, .. } if error.is_not_held() => {
            let index = |name: &str| refusal.details.get("history").and_then(|it| it[name].as_u64()).unwrap_or(0);
            (1, index("last").saturating_sub(index("first")))
        }
        _ => (0, 0),
    };
    previous.filter(|previous| rank(previous) > rank(&error)).unwrap_or(error)
}
