//! The client in Rust: plain HTTP, one call at a time, on the caller's own thread.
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
//! Several addresses are tried in turn, and each is given a part of the time: one that hangs does not keep the others from
//! being asked. Every perform carries a request id, so that it takes effect once, however often and wherever it is sent.

mod address;
mod error;
mod events;
mod fate;
mod first_try;
mod perform;
#[cfg(test)]
mod tests;
mod told_time;

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use conflux::Index;
use conflux::ids::NumberedCall;
use rand::RngExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ureq::http::{Response, StatusCode};
use ureq::{Agent, Body, RequestBuilder};

use self::address::{Address, escaped};
use self::error::is_outcome;
use self::told_time::ToldTime;
use crate::report::{EditionReport, MemberReport, NodeReport, SnapshotReport, StatusReport, TrialReport};

pub use self::error::{ClientError, Refusal};
pub use self::events::Events;
pub use self::perform::random_request_id;

/// How long a connection may take to be made.
const CONNECT_TIME: Duration = Duration::from_secs(3);
/// How long an answer may take beyond the time that the node was given.
const MARGIN: Duration = Duration::from_secs(5);
/// How long a read may take: a linearizable one waits for a leader for the node's own deadline.
const READ_TIME: Duration = Duration::from_secs(60);
/// How long the writing of a whole state may take.
const WORK_TIME: Duration = Duration::from_secs(600);
/// The least that one of several addresses is given, where there is so much.
const SHARE_MIN: Duration = Duration::from_secs(1);

/// The least time for a try after a node said that it is not ready.
const TRY_MIN: Duration = Duration::from_millis(50);
/// How long one of several addresses may take for what a node answers at once: one that hangs must not hold up the others.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// How long the only address may take for that: nobody else can be asked.
const AWAKE_TIME: Duration = Duration::from_secs(10);
/// How long one perform is under way, all its tries together, where the nodes are too old to judge by the cluster's time: they
/// remember a request id for 300 s after it was decided, and a try that is decided later than that would take effect again.
const UNDER_WAY_TIME: Duration = Duration::from_secs(240);
/// The longest answer that is taken, in bytes: what is no node must not fill the memory.
const ANSWER_BYTES_MAX: u64 = 1 << 30;
/// The longest error that is taken, in bytes.
const ERROR_BYTES_MAX: u64 = 16 << 20;

/// A client of one cluster.
#[derive(Clone, Debug)]
pub struct Client {
    agent: Agent,
    addresses: Vec<Address>,
    /// The header that carries the token.
    authorization: Option<String>,
    /// How long a read may take, at all addresses together.
    read_time: Duration,
    /// How long one perform is under way; another in tests.
    under_way: Duration,
    told_time: ToldTime,
    /// The last call of each series that no perform uses at present. Clones share them.
    last_calls: Arc<Mutex<Vec<NumberedCall>>>,
}

/// How a perform differs from the plain one.
#[derive(Clone, Debug, Default)]
pub struct PerformOptions {
    /// How long the perform is tried, instead of 10 s.
    pub timeout: Option<Duration>,
    /// A request id of the caller's own: the same id with the same call takes effect once.
    pub request_id: Option<String>,
}

/// A perform that is committed.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Performed {
    /// The place of the action; for nothing to do, the place at which that was judged.
    pub index: Index,
    /// The action; `None` when there was nothing to do.
    pub action: Option<Value>,
}

/// What [`Client::upgrade`] asks for.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Upgrade {
    /// The files, as JSON: `{"entry": "app.js", "files": {"app.js": "..."}}`. None for what the node was started with.
    pub edition: Option<Value>,
    /// Go back to the edition before the present one.
    pub back: bool,
    /// The code of the edition that it was tested on: another one is not upgraded.
    pub tested_on: Option<String>,
    /// The index of that edition. With it, a request that is sent again does nothing, even if its upgrade was taken back meanwhile.
    pub since: Option<Index>,
    /// Who asks.
    pub by: String,
    /// Why.
    pub note: String,
    /// Members that are not waited for.
    pub without: Vec<String>,
}

/// A state and its place.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct State {
    /// Its place.
    pub index: Index,
    /// The state.
    pub state: Value,
}

/// What is to become of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// It gets a seat: once it has joined and caught up, it votes.
    Add,
    /// The same, for one that is there without a vote.
    Promote,
    /// It stays, without a vote.
    Demote,
    /// It goes, for good.
    Remove,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<MemberReport>,
}

/// How one try at one address ended without an answer.
enum Miss {
    /// The request did not leave.
    Unreachable(String),
    /// It may have arrived.
    Lost(String),
}

/// Who can answer a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Each node.
    Node,
    /// A node with a leader: one that is cut off from the others would look for it in vain.
    Leader,
}

/// How long one of several addresses has.
#[derive(Clone, Copy)]
struct Turn {
    /// Until the answer begins.
    head: Duration,
    /// Until its end.
    whole: Duration,
}

/// How much of the time that is left one of so many addresses is given to begin its answer: one that hangs must leave some
/// for the others.
fn share(left: Duration, addresses: usize) -> Duration {
    let addresses = u32::try_from(addresses).unwrap_or(u32::MAX).max(1);
    (left / addresses).max(SHARE_MIN).min(left)
}

/// An answer of a node.
struct Answer {
    status: StatusCode,
    body: Bytes,
}

impl Client {
    /// A client of the nodes at these addresses, which are tried in that order.
    ///
    /// # Errors
    /// When an address is none, or there is none.
    pub fn new(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Client, ClientError> {
        let addresses: Vec<Address> =
            addresses.into_iter().map(|address| Address::parse(address.as_ref())).collect::<Result<_, _>>()?;
        if addresses.is_empty() {
            return Err(ClientError::Address { address: String::new(), problem: "there is not one".into() });
        }
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            // A proxy of the environment is for the world outside, not for the nodes.
            .proxy(None)
            .timeout_connect(Some(CONNECT_TIME))
            .timeout_resolve(Some(CONNECT_TIME))
            .user_agent(concat!("conflux/", env!("CARGO_PKG_VERSION")))
            .build();
        Ok(Client {
            agent: config.new_agent(),
            addresses,
            authorization: None,
            read_time: READ_TIME,
            under_way: UNDER_WAY_TIME,
            last_calls: Arc::default(),
            told_time: ToldTime::default(),
        })
    }

    /// Carries a bearer token.
    #[must_use]
    pub fn token(mut self, token: &str) -> Client {
        self.authorization = Some(format!("Bearer {token}"));
        self
    }

    /// Gives up a read after so long, at all addresses together, instead of 60 s. A linearizable one may wait for a leader.
    #[must_use]
    pub fn within(mut self, time: Duration) -> Client {
        self.read_time = time;
        self
    }

    /// The addresses, as they are used.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.iter().map(Address::as_str)
    }

    /// A client like this one of each node alone.
    pub fn each(&self) -> impl Iterator<Item = Client> {
        let alone = |address: &Address| Client {
            addresses: vec![address.clone()],
            // It says which of the addresses answered.
            told_time: ToldTime::default(),
            ..self.clone()
        };
        self.addresses.iter().map(alone)
    }

    /// Asks again what became of a perform, by its request id.
    ///
    /// # Errors
    /// As [`perform`](Client::perform), of what the call came to. With the code `undecided` when the log knows no such call,
    /// which may still take effect, and `forgotten` when it is over and nobody knows any more what it came to.
    pub fn outcome(&self, request_id: &str) -> Result<Performed, ClientError> {
        let path = format!("/outcome/{}", escaped(request_id));
        self.in_turn(&path, self.read_time, |address, answer| self.performed(address, answer))
    }

    /// The names of the methods.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn methods(&self) -> Result<Vec<String>, ClientError> {
        #[derive(Deserialize)]
        struct Methods {
            methods: Vec<String>,
        }
        self.get("/methods").map(|Methods { methods }| methods)
    }

    /// The committed state of the first node that answers; `linearizable`: at least as new as anything that anybody was
    /// told before.
    ///
    /// # Errors
    /// When no node answers, or none has a leader for a linearizable read.
    pub fn state(&self, linearizable: bool) -> Result<State, ClientError> {
        self.get(if linearizable { "/state?linearizable=true" } else { "/state" })
    }

    /// The state with the uncommitted actions of the node.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn provisional(&self) -> Result<State, ClientError> {
        self.get("/provisional")
    }

    /// How the first node that answers is.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn status(&self) -> Result<StatusReport, ClientError> {
        self.get("/status")
    }

    /// Like [`status`](Self::status), with the fields of later releases.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn report(&self) -> Result<NodeReport, ClientError> {
        self.get("/status")
    }

    /// The digest of the state at a place, in hexadecimal digits: equal on all nodes that agree.
    ///
    /// # Errors
    /// When no node answers; with the code `not_held` when the node does not hold that state.
    pub fn digest(&self, index: Index) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Digest {
            digest: String,
        }
        self.get(&format!("/digest?index={index}")).map(|Digest { digest }| digest)
    }

    /// The editions that the cluster ran, the present one last, and whether it can upgrade to others.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn editions(&self) -> Result<(Vec<EditionReport>, bool), ClientError> {
        #[derive(Deserialize)]
        struct Editions {
            editions: Vec<EditionReport>,
            can_upgrade: bool,
        }
        self.get("/editions").map(|Editions { editions, can_upgrade }| (editions, can_upgrade))
    }

    /// Has the cluster go on with another edition, and waits until the node that answers does.
    ///
    /// # Errors
    /// When it is refused, or no node answers.
    pub fn upgrade(&self, upgrade: &Upgrade) -> Result<EditionReport, ClientError> {
        self.post_upgrade(upgrade, false)
    }

    /// Says what that would change.
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade(&self, upgrade: &Upgrade) -> Result<TrialReport, ClientError> {
        self.post_upgrade(upgrade, true)
    }

    /// Like [`try_upgrade`](Self::try_upgrade), and also returns the [warnings](conflux::UpgradeTrial::warnings).
    ///
    /// # Errors
    /// As [`upgrade`](Self::upgrade).
    pub fn try_upgrade_with_warnings(&self, upgrade: &Upgrade) -> Result<(TrialReport, Vec<String>), ClientError> {
        #[derive(Deserialize)]
        struct Trial {
            #[serde(flatten)]
            report: TrialReport,
            #[serde(default)]
            warnings: Vec<String>,
        }
        self.post_upgrade(upgrade, true).map(|Trial { report, warnings }| (report, warnings))
    }

    /// Raises the format level to the highest that the nodes support, and returns it.
    ///
    /// # Errors
    /// When a member is down or runs an earlier release, or no node answers.
    pub fn raise_format_level(&self) -> Result<u8, ClientError> {
        #[derive(Deserialize)]
        struct Raised {
            format_level: u8,
        }
        let ask = |address: &Address, turn| self.post(address, "/format-level", &json!({}), turn);
        self.change(ask, READ_TIME, read_good).map(|Raised { format_level }| format_level)
    }

    /// Asks for a change that may be requested twice. If a request was lost and no node confirms the change, the error is
    /// [`ClientError::Lost`].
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
        // Asked again, it is found done.
        let ask = |address: &Address, turn| self.post(address, "/editions", &body, turn);
        if dry_run {
            return self.in_turn_until(Need::Leader, ask, WORK_TIME, read_good, may_be_asked_again);
        }
        self.change(ask, WORK_TIME, read_good)
    }

    /// The members of the cluster.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn members(&self) -> Result<Vec<MemberReport>, ClientError> {
        self.get("/members").map(|Members { members }| members)
    }

    /// Changes a member, and gives the members afterwards; `None` when it is written down and not done yet.
    ///
    /// # Errors
    /// With the code `refused` when the leader refuses, `not_taken` when there was none in time.
    pub fn change_member(&self, change: MemberChange, name: &str) -> Result<Option<Vec<MemberReport>>, ClientError> {
        let body = json!({"change": change, "name": name});
        let ask = |address: &Address, turn| self.post(address, "/members", &body, turn);
        let read = |address: &Address, answer: &Answer| match answer.status {
            StatusCode::ACCEPTED => Ok(None),
            _ => read_good(address, answer).map(|Members { members }| Some(members)),
        };
        self.change(ask, READ_TIME, read)
    }

    /// Has another voter lead, and says which.
    ///
    /// # Errors
    /// As [`change_member`](Client::change_member), and [`ClientError::Lost`] when no answer came: it is not asked twice, as
    /// leadership would move twice.
    pub fn transfer(&self, to: Option<&str>) -> Result<String, ClientError> {
        #[derive(Deserialize)]
        struct Transferred {
            leader: String,
        }
        let body = json!({"to": to});
        // No other address is asked after one that hangs: each may take all of the time.
        let turn = Turn { head: READ_TIME, whole: READ_TIME };
        let ask = |address: &Address, _| self.post(address, "/transfer", &body, turn);
        let read = |address: &Address, answer: &Answer| read_good(address, answer).map(|Transferred { leader }| leader);
        let lost = |address: &Address, why| Err(ClientError::Lost { address: address.to_string(), why });
        self.in_turn_until(Need::Leader, ask, READ_TIME, read, lost)
    }

    /// A copy of everything that is committed, to be kept elsewhere: what `conflux::Backup::decode` reads.
    ///
    /// # Errors
    /// When no node answers, or none has a leader.
    pub fn backup(&self) -> Result<Bytes, ClientError> {
        self.file("/backup")
    }

    /// Has the first node that answers take a snapshot and cut its log down.
    ///
    /// # Errors
    /// When no node answers, or with something else.
    pub fn snapshot(&self) -> Result<SnapshotReport, ClientError> {
        let ask = |address: &Address, turn| self.post(address, "/snapshot", &json!({}), turn);
        self.in_turn_until(Need::Node, ask, WORK_TIME, read_good, may_be_asked_again)
    }

    /// Everything that the first node that answers holds: what `conflux::Incident::decode` reads.
    ///
    /// # Errors
    /// When no node answers, or its snapshot cannot be read.
    pub fn incident(&self) -> Result<Bytes, ClientError> {
        self.file("/incident")
    }

    fn file(&self, path: &str) -> Result<Bytes, ClientError> {
        self.in_turn(path, WORK_TIME, |address, answer| match answer.status {
            StatusCode::OK => Ok(answer.body.clone()),
            status => Err(refusal(address, status, &answer.body)),
        })
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.in_turn(path, self.read_time, read_good)
    }

    /// Asks one node after the other, until one can say something. All of them together have so much time.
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

    /// How long an address may take for what a node answers at once, when so much time is left for so many of them.
    fn patience(&self, left: Duration, addresses: usize) -> Duration {
        if self.addresses.len() == 1 { left } else { share(left, addresses).min(PATIENCE) }
    }

    /// Whether an address answers at all: what takes a node long is only asked of one that does.
    fn check_awake(&self, address: &Address, left: Duration, addresses: usize) -> Result<(), String> {
        let time = self.patience(left, addresses).min(AWAKE_TIME);
        // The request itself says so in that time.
        if self.addresses.len() == 1 && left <= AWAKE_TIME {
            return Ok(());
        }
        match self.ask(address, "/healthz", Turn { head: time, whole: time }) {
            Err(ureq::Error::Timeout(_)) => Err(format!("it did not answer within {time:.1?}")),
            // Whatever else is wrong shows when it is asked.
            _ => Ok(()),
        }
    }

    /// Whether a node says that it has no leader, or no majority.
    fn is_cut_off(&self, address: &Address, time: Duration) -> bool {
        let answer = answer_of(self.ask(address, "/readyz", Turn { head: time, whole: time }));
        answer.is_ok_and(|answer| {
            let refused = refusal(address, answer.status, &answer.body);
            answer.status == StatusCode::SERVICE_UNAVAILABLE && refused.code() == Some("not_ready")
        })
    }

    /// Where a leader is needed, nodes without one are asked last. `lost` says what a lost answer means: why the next address is asked, or the end.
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
        // Those at the end of `next` that were put off.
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
                    Err(error) if may_go_on(&error) || (is_committed(refused.as_ref()) && !is_outcome(&error)) => {
                        refused = Some(more_telling(refused, error));
                    }
                    read => return read,
                },
                Err(Miss::Unreachable(cause)) => tried.push((address.to_string(), cause)),
                Err(Miss::Lost(cause)) => tried.push((address.to_string(), lost(address, cause)?)),
            }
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

/// For a request that may be done twice: a lost answer is why the next address is asked.
fn may_be_asked_again(_: &Address, why: String) -> Result<String, ClientError> {
    Ok(why)
}

/// Whether the next address may do better.
fn may_go_on(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { refusal, .. } => refusal.is_of_the_node(),
        // It could not ask a leader, or not hear it in time.
        ClientError::NotVisible { .. } | ClientError::Unknown { .. } => true,
        _ => false,
    }
}

/// Whether a node said of a call that it is committed: no other one's refusal changes that.
fn is_committed(said: Option<&ClientError>) -> bool {
    matches!(said, Some(ClientError::NotVisible { .. }))
}

/// Which of two errors says more of what became of a call; else the later one.
fn more_telling(said: Option<ClientError>, error: ClientError) -> ClientError {
    let rank = |error: &ClientError| match error {
        ClientError::NotVisible { .. } => 2,
        ClientError::Unknown { .. } => 1,
        _ => 0,
    };
    said.filter(|said| rank(said) > rank(&error)).unwrap_or(error)
}

fn read_good<T: DeserializeOwned>(address: &Address, answer: &Answer) -> Result<T, ClientError> {
    if answer.status == StatusCode::OK {
        return parse(address, &answer.body);
    }
    Err(refusal(address, answer.status, &answer.body))
}

fn parse<T: DeserializeOwned>(address: &Address, body: &[u8]) -> Result<T, ClientError> {
    crate::json::read(body).map_err(|error| ClientError::BadAnswer {
        address: address.to_string(),
        problem: format!("what it answered is not what was asked for: {error}"),
    })
}

/// The error of an answer that is no success.
fn refusal(address: &Address, status: StatusCode, body: &[u8]) -> ClientError {
    let address = address.to_string();
    match Refusal::parse(status.as_u16(), body) {
        Ok(refusal) => ClientError::Refused { address, refusal: Box::new(refusal) },
        Err(problem) => ClientError::BadAnswer { address, problem },
    }
}

/// Reads an answer to its end.
fn answer_of(response: Result<Response<Body>, ureq::Error>) -> Result<Answer, Miss> {
    let response = response.map_err(miss)?;
    let (head, body) = response.into_parts();
    let bytes_max = if head.status == StatusCode::OK { ANSWER_BYTES_MAX } else { ERROR_BYTES_MAX };
    let body = body.into_with_config().limit(bytes_max).read_to_vec().map_err(|error| Miss::Lost(error.to_string()))?;
    Ok(Answer { status: head.status, body: body.into() })
}

fn miss(error: ureq::Error) -> Miss {
    use std::io::ErrorKind as Kind;
    // In the words of the system, without those of the library around it.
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

/// How long to wait before the next try: twice as long each time, and each time another part of that, so that many
/// clients do not come at once.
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

    /// Waits before another try, and leaves time for it. `false` where there is none: one that is cut off would hide what is known.
    fn pause(&mut self, left: Duration) -> bool {
        let longest = left.saturating_sub(TRY_MIN);
        if !longest.is_zero() {
            std::thread::sleep(self.next().min(longest));
        }
        !longest.is_zero()
    }
}
