//! A blocking Rust client. It uses plain HTTP and runs each call on the calling thread.
//!
//! ```no_run
//! use conflux_http::client::Client;
//! use serde_json::json;
//!
//! # fn main() -> Result<(), conflux_http::client::ClientError> {
//! let client = Client::new(["127.0.0.1:8001", "127.0.0.1:8002"])?;
//! let done = client.perform("append", vec![json!("foo")], &Default::default())?;
//! println!("{:?} at {}", done.action, done.index);
//! for event in client.subscribe(Some(done.index))? {
//!     println!("{:?}", event?);
//! }
//! # Ok(()) }
//! ```
//!
//! The client tries its addresses in turn and gives each a share of the timeout, so a hanging node does not block the
//! others. Every call carries a request id, so it takes effect only once, however often and wherever it is sent.

mod address;
mod backoff;
mod call_state;
mod cluster_clock;
mod edit;
mod error;
mod events;
mod failover;
mod failures;
mod first_try;
mod history;
mod jobs;
mod members;
mod outcome;
mod perform;
mod read;
mod repair;
mod request;
mod response;
mod storage;
mod tables;
#[cfg(test)]
mod tests;
mod upgrade;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux::ids::NumberedCall;
use conflux::{Caller, RoomName};
use ureq::Agent;

use self::address::{Address, escaped};
use self::cluster_clock::CachedTime;

pub use self::error::{ClientError, Refusal};
pub use self::events::Events;
pub use self::members::MemberChange;
pub use self::outcome::Performed;
pub use self::perform::{PerformOptions, random_request_id};
pub use self::read::State;
pub use self::upgrade::{TrialDetails, Upgrade};
pub use crate::protocol::status::RoomList;

/// The connect timeout.
const CONNECT_TIME: Duration = Duration::from_secs(3);
/// The timeout for reads. A linearizable read waits for a leader until the node's own deadline.
const READ_TIME: Duration = Duration::from_secs(60);
/// The timeout for requests that serialize the whole state.
const WORK_TIME: Duration = Duration::from_secs(600);
/// The time limit for all attempts of one call on nodes too old to support `first_try`. They remember a request id for
/// 300 s, so a later attempt could apply the call twice.
const UNDER_WAY_TIME: Duration = Duration::from_secs(240);

/// A blocking HTTP client for one cluster. It fails over between the nodes' addresses.
#[derive(Clone, Debug)]
pub struct Client {
    agent: Agent,
    addresses: Vec<Address>,
    /// The value of the `Authorization` header.
    authorization: Option<String>,
    /// The room of calls, reads of the state and subscriptions.
    room: Option<RoomName>,
    /// The user on whose behalf calls are made.
    caller: Option<Caller>,
    /// Whether lists come from a node's own copy.
    is_local: bool,
    /// The timeout for a read, across all addresses.
    read_time: Duration,
    /// The time limit for all attempts of a call without `first_try`: `UNDER_WAY_TIME`, except in tests.
    under_way: Duration,
    cached_time: CachedTime,
    /// The generated request ids of earlier calls, shared between clones. A new call may reuse one with the next
    /// sequence number, which saves memory because nodes remember only the latest call of each sequence.
    last_calls: Arc<Mutex<Vec<NumberedCall>>>,
}

impl Client {
    /// Creates a client that tries the given addresses in order.
    ///
    /// # Errors
    /// Fails if an address is invalid or the list is empty.
    pub fn new(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Client, ClientError> {
        let addresses: Vec<Address> =
            addresses.into_iter().map(|address| Address::parse(address.as_ref())).collect::<Result<_, _>>()?;
        if addresses.is_empty() {
            return Err(ClientError::Address { address: String::new(), problem: "no address was given".into() });
        }
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            // Ignore proxies from the environment: they are meant for external traffic.
            .proxy(None)
            .timeout_connect(Some(CONNECT_TIME))
            .timeout_resolve(Some(CONNECT_TIME))
            .user_agent(concat!("conflux/", env!("CARGO_PKG_VERSION")))
            .build();
        Ok(Client {
            agent: config.new_agent(),
            addresses,
            authorization: None,
            room: None,
            caller: None,
            is_local: false,
            read_time: READ_TIME,
            under_way: UNDER_WAY_TIME,
            last_calls: Arc::default(),
            cached_time: CachedTime::default(),
        })
    }

    /// Makes the client send this bearer token with every request. Without it, the client finds the
    /// [`OwnerToken`](crate::OwnerToken) of each node that this user runs on this machine.
    #[must_use]
    pub fn token(mut self, token: &str) -> Client {
        self.authorization = Some(format!("Bearer {token}"));
        self
    }

    /// Sets the timeout for reads, across all addresses. Defaults to 60 s. A linearizable read may wait for a leader.
    #[must_use]
    pub fn within(mut self, time: Duration) -> Client {
        self.read_time = time;
        self
    }

    /// Makes [`rooms`](Self::rooms), [`log`](Self::log), [`methods`](Self::methods) and [`editions`](Self::editions)
    /// read the copy of the first node that responds. That works without a leader, but the copy may be outdated. By
    /// default, they include every call that has ended at any node, or fail.
    #[must_use]
    pub fn local(mut self, is_local: bool) -> Client {
        self.is_local = is_local;
        self
    }

    /// Returns a client that performs, reads the state and the history, and subscribes in one room.
    #[must_use]
    pub fn in_room(&self, room: &RoomName) -> Client {
        Client { room: Some(room.clone()), ..self.clone() }
    }

    /// Adds this client's room, if it has one, to the query of `path`.
    fn with_room(&self, path: &str) -> String {
        let Some(room) = &self.room else { return path.to_owned() };
        with_parameter(path, "room", room)
    }

    /// Returns the normalized addresses.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.iter().map(Address::as_str)
    }

    /// Returns one client per address, each with this client's settings.
    pub fn each(&self) -> impl Iterator<Item = Client> {
        let alone = |address: &Address| Client {
            addresses: vec![address.clone()],
            // Not shared: the cache refers to an address by its position.
            cached_time: CachedTime::default(),
            ..self.clone()
        };
        self.addresses.iter().map(alone)
    }
}

/// Adds a parameter to the query of `path`.
fn with_parameter(path: &str, name: &str, value: &str) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}{name}={}", escaped(value))
}
