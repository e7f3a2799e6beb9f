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
mod call_state;
mod cluster_clock;
mod error;
mod events;
mod first_try;
mod history;
mod perform;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use conflux::BaseRequest;
use conflux::ids::NumberedCall;
use conflux::{Caller, Index, RoomName};
use rand::RngExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ureq::http::{Response, StatusCode};
use ureq::{Agent, Body, RequestBuilder};

use self::address::{Address, escaped};
use self::cluster_clock::CachedTime;
use self::error::is_outcome;
use crate::protocol::status::{EditionReport, MemberReport, NodeReport, SnapshotReport, StatusReport, TrialReport};

pub use self::error::{ClientError, Refusal};
pub use self::events::Events;
pub use self::perform::random_request_id;
pub use crate::protocol::status::RoomList;

/// The connect timeout.
const CONNECT_TIME: Duration = Duration::from_secs(3);
/// Extra time for a response, beyond the timeout sent to the node.
const MARGIN: Duration = Duration::from_secs(5);
/// The timeout for reads. A linearizable read waits for a leader until the node's own deadline.
const READ_TIME: Duration = Duration::from_secs(60);
/// The timeout for requests that serialize the whole state.
const WORK_TIME: Duration = Duration::from_secs(600);
/// The timeout for a backup that is written to a file.
const DOWNLOAD_TIME: Duration = Duration::from_secs(6 * 3600);
/// The minimum share of the timeout for one of several addresses, if that much time remains.
const SHARE_MIN: Duration = Duration::from_secs(1);

/// The minimum time for a retry after a node reported that it is not ready.
const TRY_MIN: Duration = Duration::from_millis(50);
/// The timeout for a quick request to one of several addresses, so that a hanging node does not delay the rest.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// The timeout for a quick request when there is only one address.
const AWAKE_TIME: Duration = Duration::from_secs(10);
/// The time limit for all attempts of one call on nodes too old to support `first_try`. They remember a request id for
/// 300 s, so a later attempt could apply the call twice.
const UNDER_WAY_TIME: Duration = Duration::from_secs(240);
/// The maximum response size in bytes, so that a server that is not a node cannot exhaust memory.
const ANSWER_BYTES_MAX: u64 = 1 << 30;
/// The maximum size of an error response, in bytes.
const ERROR_BYTES_MAX: u64 = 16 << 20;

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
    /// The timeout for a read, across all addresses.
    read_time: Duration,
    /// The time limit for all attempts of a call without `first_try`: `UNDER_WAY_TIME`, except in tests.
    under_way: Duration,
    cached_time: CachedTime,
    /// The generated request ids of earlier calls, shared between clones. A new call may reuse one with the next
    /// sequence number, which saves memory because nodes remember only the latest call of each sequence.
    last_calls: Arc<Mutex<Vec<NumberedCall>>>,
}

/// Options for performing a call.
#[derive(Clone, Debug, Default)]
pub struct PerformOptions {
    /// The total timeout, including retries. Defaults to 10 s.
    pub timeout: Option<Duration>,
    /// A request id chosen by the caller. The same call with the same id takes effect only once.
    pub request_id: Option<String>,
}

/// The result of a committed call.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Performed {
    /// The action's position in the history. If the method returned no action, the index of the state that it saw.
    pub index: Index,
    /// The action that the method returned; `None` if it had nothing to do.
    pub action: Option<Value>,
}

/// A request to switch the cluster to another version of its code (an edition). See [`Client::upgrade`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Upgrade {
    /// The new script as JSON: `{"entry": "app.js", "files": {"app.js": "..."}}`. `None` selects the code that the node
    /// was started with.
    pub edition: Option<Value>,
    /// Whether to roll back to the code that ran before the last upgrade.
    pub back: bool,
    /// The digest of the code that the cluster ran when the upgrade was tested. The upgrade is refused if it now runs
    /// other code.
    pub tested_on: Option<String>,
    /// The action index at which the cluster switched to the code that is to be replaced. If set, repeating the request
    /// does nothing, even after the upgrade was rolled back.
    pub since: Option<Index>,
    /// The name of the user who requests the upgrade, recorded in the list of upgrades.
    pub by: String,
    /// The reason for the upgrade.
    pub note: String,
    /// The names of members that the upgrade does not wait for, for example because they are down.
    pub without: Vec<String>,
}

/// The whole result of an upgrade's dry run. See [`Client::try_upgrade_in_detail`].
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct TrialDetails {
    /// The changes that the upgrade would make.
    #[serde(flatten)]
    pub report: TrialReport,
    /// The [warnings](conflux::UpgradeTrial::warnings).
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The number of audited calls that were run with the new code; `None` from a node of an earlier release.
    pub calls_tried: Option<u64>,
    /// The number of sleeping rooms.
    #[serde(default)]
    pub rooms_asleep: u64,
    /// The number of those that the dry run has tried.
    #[serde(default)]
    pub sleeping_tried: u64,
    /// Whether the upgrade migrates them, after a trial of its own.
    #[serde(default)]
    pub migrates_sleeping: bool,
    /// The [grouped changes](conflux::UpgradeTrial::changes) of the state; `None` from a node of an earlier release.
    pub changes: Option<Vec<conflux::StateChange>>,
    /// Descriptions of [what the trial has left out](conflux::UpgradeTrial::skipped).
    #[serde(default)]
    pub skipped: Vec<String>,
}

/// The application's state at one position in the history of actions.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct State {
    /// The index of the last action that the state includes.
    pub index: Index,
    /// The state as JSON.
    pub state: Value,
}

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// Makes the node a voter, once it has joined and caught up.
    Add,
    /// Like `Add`, for an existing non-voting member.
    Promote,
    /// Makes the member a non-voter.
    Demote,
    /// Removes the member permanently.
    Remove,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<MemberReport>,
}

/// Why an attempt at one address got no response.
enum Miss {
    /// The request was not sent.
    Unreachable(String),
    /// The request may have arrived.
    Lost(String),
}

/// Which nodes can serve a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Any node.
    Node,
    /// Only a node that has a leader. A partitioned node would wait for one in vain.
    Leader,
}

/// The timeouts for one address.
#[derive(Clone, Copy)]
struct Turn {
    /// Until the response headers arrive.
    head: Duration,
    /// Until the response is complete.
    whole: Duration,
}

/// Returns one address's share of the remaining time to start responding, so that a hanging node leaves time for the
/// others.
fn share(left: Duration, addresses: usize) -> Duration {
    let addresses = u32::try_from(addresses).unwrap_or(u32::MAX).max(1);
    (left / addresses).max(SHARE_MIN).min(left)
}

/// A complete HTTP response.
struct Answer {
    status: StatusCode,
    body: Bytes,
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
            read_time: READ_TIME,
            under_way: UNDER_WAY_TIME,
            last_calls: Arc::default(),
            cached_time: CachedTime::default(),
        })
    }

    /// Makes the client send this bearer token with every request.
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

    /// Returns a client that performs, reads the state and the history, and subscribes in one room.
    #[must_use]
    pub fn in_room(&self, room: &RoomName) -> Client {
        Client { room: Some(room.clone()), ..self.clone() }
    }

    /// Adds this client's room, if it has one, to the query of `path`.
    fn with_room(&self, path: &str) -> String {
        let Some(room) = &self.room else { return path.to_owned() };
        format!("{path}{}room={}", if path.contains('?') { '&' } else { '?' }, escaped(room))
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

    /// Looks up the outcome of a call by its request id.
    ///
    /// # Errors
    /// Returns the call's own error, as [`perform`](Client::perform) does. The code `undecided` means that the log has
    /// no such call, so it may still take effect. The code `forgotten` means that the call is over and its outcome is
    /// no longer known.
    pub fn outcome(&self, request_id: &str) -> Result<Performed, ClientError> {
        let path = format!("/outcome/{}", escaped(request_id));
        self.in_turn(&path, self.read_time, |address, answer| self.performed(address, answer))
    }

    /// Returns the names of the methods.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn methods(&self) -> Result<Vec<String>, ClientError> {
        #[derive(Deserialize)]
        struct Methods {
            methods: Vec<String>,
        }
        self.get("/methods").map(|Methods { methods }| methods)
    }

    /// Returns the committed state from the first node that responds.
    ///
    /// If `linearizable` is set, the state is at least as new as any result returned to any client before this call.
    ///
    /// # Errors
    /// Fails if no node responds or, for a linearizable read, none has a leader.
    pub fn state(&self, linearizable: bool) -> Result<State, ClientError> {
        self.get(&self.with_room(if linearizable { "/state?linearizable=true" } else { "/state" }))
    }

    /// Lists the rooms whose names start with `prefix`, in order, beginning after the name `after`. The list has at
    /// most `limit` names, and never more than 10,000.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_room` if the container has no rooms.
    pub fn rooms(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<RoomList, ClientError> {
        let prefix = escaped(prefix);
        let after = escaped(after.unwrap_or_default());
        self.get(&format!("/rooms?prefix={prefix}&after={after}&limit={limit}"))
    }

    /// Returns the state including the node's uncommitted actions.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn provisional(&self) -> Result<State, ClientError> {
        self.get(&self.with_room("/provisional"))
    }

    /// Returns the status of the first node that responds.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn status(&self) -> Result<StatusReport, ClientError> {
        self.get("/status")
    }

    /// Like [`status`](Self::status), and includes the fields added in newer releases, such as the version of the disk
    /// and wire formats.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn report(&self) -> Result<NodeReport, ClientError> {
        self.get("/status")
    }

    /// Returns the hexadecimal digest of the state at `index`. It is equal on all nodes that agree.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `not_held` if the node does not hold that state.
    pub fn digest(&self, index: Index) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Digest {
            digest: String,
        }
        self.get(&format!("/digest?index={index}")).map(|Digest { digest }| digest)
    }

    /// Returns the versions of the code that the cluster has run, with the current one last, and whether the cluster
    /// supports upgrades.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn editions(&self) -> Result<(Vec<EditionReport>, bool), ClientError> {
        #[derive(Deserialize)]
        struct Editions {
            editions: Vec<EditionReport>,
            can_upgrade: bool,
        }
        self.get("/editions").map(|Editions { editions, can_upgrade }| (editions, can_upgrade))
    }

    /// Switches the running cluster to another version of its code, and waits until the responding node runs it.
    ///
    /// # Errors
    /// Fails if the upgrade is refused or no node responds.
    pub fn upgrade(&self, upgrade: &Upgrade) -> Result<EditionReport, ClientError> {
        self.post_upgrade(upgrade, false)
    }

    /// Reports what an upgrade would change, without applying it.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade(&self, upgrade: &Upgrade) -> Result<TrialReport, ClientError> {
        self.post_upgrade(upgrade, true)
    }

    /// Like [`try_upgrade`](Self::try_upgrade), and also returns the warnings and the number of calls that were tried.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade_in_detail(&self, upgrade: &Upgrade) -> Result<TrialDetails, ClientError> {
        self.post_upgrade(upgrade, true)
    }

    /// Switches the cluster to the newest disk and wire formats that its nodes support. Returns their version number.
    ///
    /// # Errors
    /// Fails if a member is down or runs an earlier release, or if no node responds.
    pub fn raise_format_level(&self) -> Result<u8, ClientError> {
        #[derive(Deserialize)]
        struct Raised {
            format_level: u8,
        }
        let ask = |address: &Address, turn| self.post(address, "/format-level", &json!({}), turn);
        self.change(ask, READ_TIME, read_good).map(|Raised { format_level }| format_level)
    }

    /// Requests an idempotent change to the cluster, trying each address in turn. If a request was lost and no node
    /// confirms the change, the error is [`ClientError::Lost`].
    fn change<T>(
        &self,
        ask: impl Fn(&Address, Turn) -> Result<Response<Body>, ureq::Error>,
        time: Duration,
        read: impl Fn(&Address, &Answer) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let lost = Cell::new(None);
        let note = |address: &Address, why: String| {
            lost.set(Some(ClientError::Lost { address: address.to_string(), why: why.clone() }));
            Ok(why)
        };
        let read = |address: &Address, answer: &Answer| {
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

    fn post_upgrade<T: DeserializeOwned>(&self, upgrade: &Upgrade, dry_run: bool) -> Result<T, ClientError> {
        let mut body = serde_json::to_value(upgrade).expect("it is made of texts");
        body["dry_run"] = dry_run.into();
        // Safe to retry: a repeated request finds the upgrade already done.
        let ask = |address: &Address, turn| self.post(address, "/editions", &body, turn);
        if dry_run {
            return self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good, may_be_asked_again);
        }
        self.change(ask, WORK_TIME, read_good)
    }

    /// Returns the members of the cluster.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn members(&self) -> Result<Vec<MemberReport>, ClientError> {
        self.get("/members").map(|Members { members }| members)
    }

    /// Adds, promotes, demotes or removes the member `name`. Returns the resulting members, or `None` if the change is
    /// recorded but not complete yet.
    ///
    /// # Errors
    /// Fails with the code `refused` if the leader refuses, or `not_taken` if no leader was found in time.
    pub fn change_member(&self, change: MemberChange, name: &str) -> Result<Option<Vec<MemberReport>>, ClientError> {
        let body = json!({"change": change, "name": name});
        let ask = |address: &Address, turn| self.post(address, "/members", &body, turn);
        let read = |address: &Address, answer: &Answer| match answer.status {
            StatusCode::ACCEPTED => Ok(None),
            _ => read_good(address, answer).map(|Members { members }| Some(members)),
        };
        self.change(ask, READ_TIME, read)
    }

    /// Transfers leadership to another voter and returns its name.
    ///
    /// # Errors
    /// As [`change_member`](Client::change_member). Returns [`ClientError::Lost`] if no response arrives: the request
    /// is not retried, because leadership could move twice.
    pub fn transfer(&self, to: Option<&str>) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Transferred {
            leader: String,
        }
        let body = json!({"to": to});
        // There is no retry after a hanging request, so each address may use the whole timeout.
        let turn = Turn { head: READ_TIME, whole: READ_TIME };
        let ask = |address: &Address, _| self.post(address, "/transfer", &body, turn);
        let read = |address: &Address, answer: &Answer| read_good(address, answer).map(|Transferred { leader }| leader);
        let lost = |address: &Address, why| Err(ClientError::Lost { address: address.to_string(), why });
        self.in_turn_until(Need::Leader, ask, READ_TIME, read, lost)
    }

    /// Returns a backup of everything committed, in the format that `conflux::Backup::decode` reads.
    ///
    /// # Errors
    /// Fails if no node responds or none has a leader.
    pub fn backup(&self) -> Result<Bytes, ClientError> {
        self.file("/backup")
    }

    /// Like [`backup`](Self::backup), for a backup of any size. Replaces the content of `file`.
    ///
    /// # Errors
    /// As [`backup`](Self::backup). The inner error is that of writing the file.
    pub fn backup_into(&self, file: &File) -> Result<io::Result<()>, ClientError> {
        self.download_backup("/backup", file)
    }

    /// Like [`backup_into`](Self::backup_into), but leaves out the sleeping rooms that the node cannot read.
    ///
    /// # Errors
    /// As [`backup_into`](Self::backup_into).
    pub fn backup_of_undamaged_into(&self, file: &File) -> Result<io::Result<()>, ClientError> {
        self.download_backup("/backup?skip_damaged=true", file)
    }

    fn download_backup(&self, path: &str, mut file: &File) -> Result<io::Result<()>, ClientError> {
        let output = file;
        let unwritten = Cell::new(None);
        let has_begun = Cell::new(false);
        let download = |address: &Address, turn| {
            let response = self.ask(address, path, Turn { whole: DOWNLOAD_TIME, ..turn })?;
            if response.status() != StatusCode::OK {
                return Ok(response);
            }
            has_begun.set(true);
            let mut body = response.into_body().into_reader();
            let mut piece = vec![0; 1 << 20];
            let mut output = output;
            let mut written = output.set_len(0).and_then(|()| output.rewind());
            while written.is_ok()
                && let count @ 1.. = body.read(&mut piece)?
            {
                written = output.write_all(&piece[..count]);
            }
            unwritten.set(written.err());
            Ok(Response::new(Body::builder().data([])))
        };
        // A node that finds damage can only break off the download. It refuses the next one with the reason.
        let ask = |address: &Address, turn| {
            has_begun.set(false);
            download(address, turn).or_else(|error| if has_begun.get() { download(address, turn) } else { Err(error) })
        };
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_file, may_be_asked_again)?;
        Ok(unwritten.take().map_or_else(|| file.flush(), Err))
    }

    /// Makes the first node that responds take a snapshot and compact its log.
    ///
    /// # Errors
    /// Fails if no node responds successfully.
    pub fn snapshot(&self) -> Result<SnapshotReport, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/snapshot", &json!({}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Makes all members forget what is not in the present state. See [`conflux::Node::purge`].
    ///
    /// # Errors
    /// Fails if no node responds, or no leader commits the purge.
    pub fn purge(&self) -> Result<conflux::Purge, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/purge", &json!({}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Makes the leader upload the whole state to the continuous backup. See [`conflux::Node::take_base`].
    ///
    /// # Errors
    /// Fails with the code `refused` if the bucket fails or the cluster has no such backup. Returns [`ClientError::Lost`] if
    /// the leader needs more than ten minutes; it then continues.
    pub fn take_base(&self, request: BaseRequest) -> Result<(), ClientError> {
        let body =
            json!({"take_over": request == BaseRequest::TakeOver, "if_damaged": request == BaseRequest::IfDamaged});
        // A repetition at the next address would upload a second base, so each address may use the whole timeout.
        let turn = Turn { head: WORK_TIME, whole: WORK_TIME };
        let ask = |address: &Address, _| self.post(address, "/base", &body, turn);
        let lost = |address: &Address, why| Err(ClientError::Lost { address: address.to_string(), why });
        self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good::<Value>, lost).map(drop)
    }

    /// Downloads the snapshot, log and status of the first node that responds, so that a failure can be replayed.
    /// `conflux::Incident::decode` reads the bytes.
    ///
    /// # Errors
    /// Fails if no node responds or its snapshot cannot be read.
    pub fn incident(&self) -> Result<Bytes, ClientError> {
        self.file("/incident")
    }

    /// Runs one SQL statement on the tables of the first node that responds. `params` has the value of each `:name`.
    ///
    /// # Errors
    /// Fails if no node responds, or with the code `bad_sql` if the statement is wrong.
    pub fn sql(&self, sql: &str, params: &serde_json::Map<String, Value>) -> Result<conflux::SqlRows, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/sql", &json!({"sql": sql, "params": params}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Describes the tables and the selects. The first node that responds answers once its tables have its committed state.
    ///
    /// # Errors
    /// Fails if no node responds.
    pub fn tables(&self) -> Result<Value, ClientError> {
        self.in_turn("/tables", WORK_TIME, read_good)
    }

    /// Downloads an SQLite file with the rows of all tables at one index.
    ///
    /// # Errors
    /// Fails if no node responds, or the container has no tables.
    pub fn export_tables(&self) -> Result<Bytes, ClientError> {
        self.file("/tables/export")
    }

    fn file(&self, path: &str) -> Result<Bytes, ClientError> {
        self.in_turn(path, WORK_TIME, read_file)
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.in_turn(path, self.read_time, read_good)
    }

    /// Queries the nodes in turn until one gives a definite answer. `time` is the total for all nodes.
    fn in_turn<T>(
        &self,
        path: &str,
        time: Duration,
        read: impl Fn(&Address, &Answer) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let of_leader = ["/backup", "/outcome/", "/state?linearizable=true"];
        let need = if of_leader.iter().any(|with| path.starts_with(with)) { Need::Leader } else { Need::Node };
        let ask = |address: &Address, turn| self.ask(address, path, turn);
        self.in_turn_until(need, ask, time, read, may_be_asked_again)
    }

    fn ask(&self, address: &Address, path: &str, turn: Turn) -> Result<Response<Body>, ureq::Error> {
        self.prepared(self.agent.get(address.join(path)), turn).call()
    }

    fn post(&self, address: &Address, path: &str, body: &Value, turn: Turn) -> Result<Response<Body>, ureq::Error> {
        let request = self.prepared(self.agent.post(address.join(path)), turn).content_type("application/json");
        request.send(&serde_json::to_vec(body).expect("a JSON value is written to memory")[..])
    }

    fn prepared<B>(&self, request: RequestBuilder<B>, turn: Turn) -> RequestBuilder<B> {
        let request = request.config().timeout_global(Some(turn.whole)).timeout_recv_response(Some(turn.head));
        self.with_token(request.build())
    }

    /// Returns one address's timeout for a quick request, given the remaining time and addresses.
    fn patience(&self, left: Duration, addresses: usize) -> Duration {
        if self.addresses.len() == 1 { left } else { share(left, addresses).min(PATIENCE) }
    }

    /// Checks that an address responds at all, before a slow request is sent to it.
    fn check_awake(&self, address: &Address, left: Duration, addresses: usize) -> Result<(), String> {
        let time = self.patience(left, addresses).min(AWAKE_TIME);
        // The request itself would time out just as soon.
        if self.addresses.len() == 1 && left <= AWAKE_TIME {
            return Ok(());
        }
        match self.ask(address, "/healthz", Turn { head: time, whole: time }) {
            Err(ureq::Error::Timeout(_)) => Err(format!("it did not answer within {time:.1?}")),
            // The actual request will report any other problem.
            _ => Ok(()),
        }
    }

    /// Whether the node reports that it has no leader or no quorum.
    fn is_cut_off(&self, address: &Address, time: Duration) -> bool {
        let answer = answer_of(self.ask(address, "/readyz", Turn { head: time, whole: time }));
        answer.is_ok_and(|answer| {
            let refused = refusal(address, answer.status, &answer.body);
            answer.status == StatusCode::SERVICE_UNAVAILABLE && refused.code() == Some("not_ready")
        })
    }

    /// Tries each address in turn. If the request needs a leader, nodes without one are tried last.
    ///
    /// `lost` handles a lost response: `Ok` with a reason moves on to the next address, and `Err` stops.
    fn in_turn_until<T>(
        &self,
        need: Need,
        ask: impl Fn(&Address, Turn) -> Result<Response<Body>, ureq::Error>,
        time: Duration,
        read: impl Fn(&Address, &Answer) -> Result<T, ClientError>,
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
            } else if let Err(cause) = self.check_awake(address, left(), to_ask) {
                tried.push((address.to_string(), cause));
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
            let turn = Turn { head: share(whole, to_ask), whole };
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

    fn with_token<B>(&self, request: RequestBuilder<B>) -> RequestBuilder<B> {
        match &self.authorization {
            Some(authorization) => request.header("authorization", authorization),
            None => request,
        }
    }
}

/// The `lost` handler for idempotent requests: moves on to the next address.
fn may_be_asked_again(_: &Address, why: String) -> Result<String, ClientError> {
    Ok(why)
}

/// Whether the request should be tried at the next address after this error.
fn should_try_next(error: &ClientError) -> bool {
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

fn read_good<T: DeserializeOwned>(address: &Address, answer: &Answer) -> Result<T, ClientError> {
    if answer.status == StatusCode::OK {
        return parse(address, &answer.body);
    }
    Err(refusal(address, answer.status, &answer.body))
}

fn read_file(address: &Address, answer: &Answer) -> Result<Bytes, ClientError> {
    match answer.status {
        StatusCode::OK => Ok(answer.body.clone()),
        status => Err(refusal(address, status, &answer.body)),
    }
}

fn parse<T: DeserializeOwned>(address: &Address, body: &[u8]) -> Result<T, ClientError> {
    crate::protocol::json::read(body).map_err(|error| ClientError::BadAnswer {
        address: address.to_string(),
        problem: format!("unexpected response: {error}"),
    })
}

/// Converts an error response into a `ClientError`.
fn refusal(address: &Address, status: StatusCode, body: &[u8]) -> ClientError {
    let address = address.to_string();
    match Refusal::parse(status.as_u16(), body) {
        Ok(refusal) => ClientError::Refused { address, refusal: Box::new(refusal) },
        Err(problem) => ClientError::BadAnswer { address, problem },
    }
}

/// Reads the whole response.
fn answer_of(response: Result<Response<Body>, ureq::Error>) -> Result<Answer, Miss> {
    let response = response.map_err(miss)?;
    let (head, body) = response.into_parts();
    let bytes_max = if head.status == StatusCode::OK { ANSWER_BYTES_MAX } else { ERROR_BYTES_MAX };
    let body = body.into_with_config().limit(bytes_max).read_to_vec().map_err(|error| Miss::Lost(error.to_string()))?;
    Ok(Answer { status: head.status, body: body.into() })
}

fn miss(error: ureq::Error) -> Miss {
    use std::io::ErrorKind as Kind;
    // Use the operating system's message, without the library's prefix.
    let text = match &error {
        ureq::Error::Io(error) => error.to_string(),
        ureq::Error::Timeout(_) => "it did not answer in time".into(),
        error => error.to_string(),
    };
    match error {
        ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed
        | ureq::Error::Timeout(ureq::Timeout::Resolve | ureq::Timeout::Connect) => Miss::Unreachable(text),
        ureq::Error::Io(error)
            if matches!(
                error.kind(),
                Kind::ConnectionRefused | Kind::HostUnreachable | Kind::NetworkUnreachable | Kind::AddrNotAvailable
            ) =>
        {
            Miss::Unreachable(text)
        }
        _ => Miss::Lost(text),
    }
}

/// Exponential backoff with jitter, so that clients do not all retry at once.
#[derive(Debug)]
struct Backoff {
    next: Duration,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff { next: Duration::from_millis(100) }
    }
}

impl Backoff {
    fn next(&mut self) -> Duration {
        let longest = self.next;
        self.next = (longest * 2).min(Duration::from_secs(3));
        longest.mul_f64(rand::rng().random_range(0.5..=1.0))
    }

    /// Sleeps before a retry, leaving time for it. Returns `false` if too little remains: a retry that times out would
    /// hide the known error.
    fn pause(&mut self, left: Duration) -> bool {
        let longest = left.saturating_sub(TRY_MIN);
        if !longest.is_zero() {
            std::thread::sleep(self.next().min(longest));
        }
        !longest.is_zero()
    }
}
