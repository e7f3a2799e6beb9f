//! An application's requests to a node, other than calls: reads, status, membership, subscriptions and HTTP serving.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use conflux::metrics::EffectMetrics;
use conflux::{Event, Index, JsonNode, Metrics, Node, PastOutcome, RequestId, RoomName, Subscription};
use conflux_http::functions::{Functions, PrivateSocket};
use conflux_http::project::RunningNodes;
use conflux_http::{
    Access, MemberReport, NodeReport, Options, OwnerToken, ServeError, Tokens, router, serve, with_pages_except,
};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::container::{JsContainer, event_json, kind_number};
use crate::notifier::Notifier;
use crate::recovery::write_backup;
use crate::state::{JsState, room_json};
use crate::timeline::TimelineQuestion;
use crate::users::{self, PortOptions, User};
use crate::{log, outcome};

/// The maximum number of a subscription's changes in one answer. JavaScript holds a state for each.
const CHANGES_MAX: usize = 32;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Question {
    /// A linearizable read. The state reaches JavaScript as an ordinary state notification, just before the answer.
    Linearize,
    /// Looks up the outcome of a call by its request id.
    Outcome(String),
    Status,
    Members,
    /// Writes a backup to this file.
    Backup(String),
    Compact,
    Purge,
    ResetTime,
    /// Takes a base of the continuous backup.
    TakeBase {
        take_over: bool,
    },
    /// The JSON of an operation of the server functions.
    Operation(String),
    /// Opens the socket through which `fetch` gets its requests. The answer is the invitation to it.
    ServeFetch,
    /// Moves the clock of a test by this many milliseconds, and waits until the node is idle.
    AdvanceClock(u64),
    /// Writes an incident, because the reducer failed for this reason. The answer adds the next steps to it.
    FailedEntry(String),
    RaiseFormatLevel,
    AddMember(String),
    DemoteMember(String),
    RemoveMember(String),
    TransferLeadership(Option<String>),
    /// Fetches the next committed actions of the subscription `stream`. The first request subscribes after index
    /// `from`, or at the current state.
    Changes {
        stream: u32,
        from: Option<u64>,
    },
    /// Ends the subscription with this number.
    EndOfChanges(u32),
    Listen {
        host: String,
        port: u16,
        tokens: Option<String>,
        #[serde(default)]
        cors: Vec<String>,
        www: Option<String>,
        /// Files that must not be served from the static directory `www`.
        private: Vec<PathBuf>,
    },
    ListenForUsers {
        host: String,
        port: u16,
        options: Box<PortOptions>,
        #[serde(default)]
        has_fetch: bool,
        www: Option<String>,
        private: Vec<PathBuf>,
    },
    /// Runs a view on the committed state.
    View {
        room: Option<String>,
        name: String,
        args: Vec<Value>,
        user: User,
    },
    Timeline(Box<TimelineQuestion>),
}

/// An open node, with its subscriptions and HTTP servers.
pub(crate) struct OpenNode {
    pub(crate) node: Node<JsContainer>,
    json_node: Arc<dyn JsonNode>,
    pub(crate) notifier: Arc<Notifier>,
    streams: Mutex<HashMap<u32, Arc<ChangeStream>>>,
    /// The servers stop when this is set to `true` or dropped.
    closing: watch::Sender<bool>,
    servers: Mutex<Vec<JoinHandle<()>>>,
    /// Held while a question about the history is answered. Each takes a thread and copies of the state.
    inspecting: tokio::sync::Mutex<()>,
}

/// A subscription, locked by the request that waits for its next changes.
type ChangeStream = tokio::sync::Mutex<Subscription<JsContainer>>;

fn json(value: &impl serde::Serialize) -> Result<String, String> {
    serde_json::to_string(value).map_err(|error| error.to_string())
}

fn effect_status(effects: &EffectMetrics) -> Value {
    let EffectMetrics { kind, open, running, stuck, oldest, succeeded, failed, given_up, problem, .. } = effects;
    serde_json::json!({
        "kind": kind, "open": open, "running": running, "stuck": stuck, "oldestMs": oldest.as_millis() as u64,
        "succeeded": succeeded, "failed": failed, "givenUp": given_up, "problem": problem,
    })
}

impl OpenNode {
    pub(crate) fn new(node: Node<JsContainer>, notifier: Arc<Notifier>) -> OpenNode {
        let json_node: Arc<dyn JsonNode> = Arc::new(node.clone());
        node.container().program().server.node.get_or_init(|| Arc::downgrade(&json_node));
        OpenNode {
            node,
            json_node,
            notifier,
            streams: Mutex::default(),
            closing: watch::channel(false).0,
            servers: Mutex::default(),
            inspecting: tokio::sync::Mutex::default(),
        }
    }

    /// Closes the node and its servers, and waits until they have stopped.
    pub(crate) async fn close(&self) {
        self.closing.send_replace(true);
        self.node.close().await;
        let servers = std::mem::take(&mut *self.servers.lock().unwrap_or_else(PoisonError::into_inner));
        for server in servers {
            // A server that panicked has also stopped.
            let _ = server.await;
        }
    }

    /// Returns the answer as JSON together with the states that it refers to, or an error message.
    pub(crate) async fn answer(&self, question: Question) -> Result<(String, Vec<JsState>), String> {
        let Question::Changes { stream, from } = question else {
            return Ok((self.plain_answer(question).await?, Vec::new()));
        };
        Ok(self.changes(stream, from.map(Index)).await)
    }

    async fn plain_answer(&self, question: Question) -> Result<String, String> {
        let node = &self.node;
        let done = |done: Result<(), conflux::MemberError>| match done {
            Ok(()) => Ok("null".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        match question {
            Question::Linearize => {
                node.linearizable_index().await.map_err(|error| error.to_string())?;
                self.notifier.notify(&node.all_rooms());
                Ok("null".into())
            }
            Question::Outcome(id) => self.outcome(&RequestId::parse(&id)).await,
            Question::Status => {
                let NodeReport { status, format_level, wake_failing, presence_failing, busiest, .. } =
                    NodeReport::of(node);
                let mut status = serde_json::to_value(status).map_err(|error| error.to_string())?;
                status["formatLevel"] = format_level.into();
                status["wakeFailing"] = wake_failing.into();
                status["presenceFailing"] = presence_failing.into();
                status["busiest"] = serde_json::json!(busiest);
                let Metrics { rooms, rooms_asleep, are_rooms_damaged, effects, troubles, backup, .. } = node.metrics();
                status["rooms"] = rooms.into();
                status["roomsAsleep"] = rooms_asleep.into();
                status["roomsDamaged"] = are_rooms_damaged.into();
                let trouble = |it: &conflux::metrics::Trouble| serde_json::json!({"kind": it.kind, "problem": it.problem, "nextStep": it.next_step});
                status["troubles"] = troubles.iter().map(trouble).collect();
                status["backup"] =
                    backup.map(|it| serde_json::json!({"location": it.location, "lag": it.lag_ms, "readBack": it.read_back_ms})).into();
                status["effects"] = effects.iter().map(effect_status).collect();
                json(&status)
            }
            Question::RaiseFormatLevel => node
                .raise_format_level()
                .await
                .map(|()| node.metrics().format_level.unwrap_or(conflux::FORMAT_LEVEL).to_string())
                .map_err(|error| error.to_string()),
            Question::Members => json(&node.members().into_iter().map(MemberReport::from).collect::<Vec<_>>()),
            Question::Backup(file) => {
                let backup = node.backup_reader().await.map_err(|error| error.to_string())?;
                let index = backup.index;
                spawn_blocking(move || write_backup(backup, &file)).await.map_err(|error| error.to_string())??;
                Ok(format!("{{\"index\":{index}}}"))
            }
            Question::FailedEntry(why) => json(&node.record_failed_entry(&why).await),
            Question::Compact => node.compact().await.map(|_| "null".into()).map_err(|error| error.to_string()),
            Question::TakeBase { take_over } => {
                let request = if take_over { conflux::BaseRequest::TakeOver } else { conflux::BaseRequest::Always };
                node.take_base(request).await.map(|()| "null".into()).map_err(|error| error.to_string())
            }
            Question::ResetTime => json(&node.reset_time().await.map_err(|error| error.to_string())?),
            Question::Purge => json(&node.purge().await.map_err(|error| error.to_string())?),
            Question::Operation(operation) => {
                Ok(self.functions().operations.run(&self.json_node, operation.as_bytes()).await)
            }
            Question::ServeFetch => self.serve_fetch(),
            Question::AdvanceClock(ms) => {
                let idle = tokio::select! {
                    biased;
                    () = self.closed() => None,
                    why = node.stopped() => return Err(why),
                    idle = node.advance_clock(ms) => idle,
                };
                json(&idle.ok_or("the node is closed")?)
            }
            Question::AddMember(name) => done(node.add_member(&name).await),
            Question::DemoteMember(name) => done(node.demote_member(&name).await),
            Question::RemoveMember(name) => done(node.remove_member(&name).await),
            Question::TransferLeadership(to) => {
                let leader = node.transfer_leadership(to.as_deref()).await.map_err(|error| error.to_string())?;
                json(&&*leader)
            }
            Question::Changes { .. } => {
                Err("internal error: a request for changes cannot be answered as plain JSON".into())
            }
            Question::EndOfChanges(stream) => {
                self.streams.lock().unwrap_or_else(PoisonError::into_inner).remove(&stream);
                Ok("null".into())
            }
            Question::Listen { host, port, tokens, cors, www, private } => {
                self.listen(&host, port, tokens.as_deref(), cors, www, private).await
            }
            Question::ListenForUsers { host, port, options, has_fetch, www, private } => {
                self.listen_for_users(&host, port, *options, has_fetch, www, private).await
            }
            Question::View { room, name, args, user } => {
                let room = room.as_deref().map(RoomName::new).transpose().map_err(|error| error.to_string())?;
                Ok(users::view(node, room.as_ref(), &name, &user, &args).await)
            }
            Question::Timeline(question) => {
                if matches!(*question, TimelineQuestion::DryRun(_)) {
                    node.linearizable_state().await.map_err(|error| error.to_string())?;
                }
                let _turn = self.inspecting.lock().await;
                let node = node.clone();
                spawn_blocking(move || question.answer(node.timeline())).await.map_err(|error| error.to_string())
            }
        }
    }

    async fn outcome(&self, id: &RequestId) -> Result<String, String> {
        let mut reply = String::new();
        match self.node.outcome(id).await.map_err(|error| error.to_string())? {
            PastOutcome::Decided(performed) => outcome::write(&mut reply, 0, &performed),
            PastOutcome::Undecided => reply.push_str("\"undecided\""),
            PastOutcome::Forgotten => reply.push_str("\"forgotten\""),
        }
        Ok(format!("[{reply}]"))
    }

    /// Waits for the next changes of subscription `number`, and returns a flat JSON array with `index, room, action,
    /// state` and the [`kind_number`] for each. The action is `null` if the room was removed or, without a room, if the state was replaced as a
    /// whole. The array is empty once the subscription ends.
    async fn changes(&self, number: u32, from: Option<Index>) -> (String, Vec<JsState>) {
        let stream = {
            let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
            let begin = || match from {
                Some(last) => self.node.subscribe_from(last),
                None => self.node.subscribe(),
            };
            streams.entry(number).or_insert_with(|| Arc::new(ChangeStream::new(begin()))).clone()
        };
        let mut stream = stream.lock().await;
        let mut next = stream.next().await;
        let mut reply = String::new();
        let mut states = Vec::new();
        while let Some(event) = next {
            let comma = if states.is_empty() { "" } else { "," };
            let (index, room, action, state, kind) = match &event {
                Event::Change(change) => (
                    change.index,
                    change.action.room(),
                    event_json(&change.action),
                    &change.state,
                    kind_number(&change.action),
                ),
                Event::Reset { state, index } => (*index, None, "null".into(), state, -1),
            };
            let _ = write!(reply, "{comma}{index},{},{action},{},{kind}", room_json(room), state.number());
            states.push((**state).clone());
            if states.len() == CHANGES_MAX {
                break;
            }
            next = stream.next().now_or_never().flatten();
        }
        (format!("[{reply}]"), states)
    }

    /// Serves the node over HTTP and returns the bound address.
    async fn listen(
        &self,
        host: &str,
        port: u16,
        tokens: Option<&str>,
        cors: Vec<String>,
        www: Option<String>,
        private: Vec<PathBuf>,
    ) -> Result<String, String> {
        let access = match tokens {
            None => Access::default(),
            Some(file) => Access::Tokens(Arc::new(Tokens::load(Path::new(file)).map_err(|error| error.to_string())?)),
        };
        let options = Options { access, cors: cors.into(), ..Options::default() };
        let (listener, address) = bind(host, port).await?;
        if !address.ip().to_canonical().is_loopback() && options.access.is_local() {
            return Err(format!(
                "{address} can be reached from other machines: give a file of tokens, or listen at 127.0.0.1"
            ));
        }
        let mut routes = router(Arc::new(self.node.clone()), &options);
        if let Some(directory) = checked_directory(www)? {
            routes = with_pages_except(routes, directory, private);
        }
        let token = matches!(options.access, Access::Owner).then(OwnerToken::text);
        let file = token.map(|_| OwnerToken::publish(address)).transpose().map_err(|error| error.to_string())?;
        let announcement = RunningNodes::announce_other(Path::new("."), address);
        let closed = self.closed().map(|()| drop((file, announcement)));
        self.run_server(address, token, async move { serve(listener, routes, &options, closed).await })
    }

    /// Starts the server for end users' browsers, and returns the bound address.
    async fn listen_for_users(
        &self,
        host: &str,
        port: u16,
        options: PortOptions,
        has_fetch: bool,
        www: Option<String>,
        private: Vec<PathBuf>,
    ) -> Result<String, String> {
        let certificate = options.certificate()?;
        let mut options = options.load(self.node.container().program())?;
        if let Some(directory) = checked_directory(www)? {
            options = options.www(directory, private);
        }
        let options = if has_fetch { options.functions(self.functions()) } else { options };
        let (listener, address) = bind(host, port).await?;
        log::start();
        let server = conflux_http::users::Server::new(listener, &options).tls(certificate);
        let routes = conflux_http::users::router(Arc::new(self.node.clone()), options);
        self.run_server(address, None, server.serve(routes, self.closed()))
    }

    fn functions(&self) -> Arc<Functions> {
        self.node.container().program().server.functions.clone()
    }

    fn serve_fetch(&self) -> Result<String, String> {
        let socket = PrivateSocket::bind().map_err(|error| error.to_string())?;
        let invitation = socket.invitation();
        let functions = self.functions();
        let node = self.json_node.clone();
        let closed = self.closed();
        let serve = async move {
            match socket.accept().await {
                Ok(connection) => functions.serve(node, connection, false, |_| {}).await,
                Err(error) => error.to_string(),
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = closed => {}
                why = serve => eprintln!("conflux: `fetch` gets no more requests: {why}"),
            }
        });
        json(&invitation)
    }

    /// Returns a future that completes when the node starts to close.
    fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.subscribe();
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    /// Runs a server in the background, and returns its address and the token that it has created as JSON.
    fn run_server(
        &self,
        address: SocketAddr,
        token: Option<&str>,
        server: impl Future<Output = Result<(), ServeError>> + Send + 'static,
    ) -> Result<String, String> {
        let server = tokio::spawn(async move {
            if let Err(error) = server.await {
                eprintln!("conflux: the server at {address} ended: {error}");
            }
        });
        self.servers.lock().unwrap_or_else(PoisonError::into_inner).push(server);
        let mut answer = BTreeMap::from([("host", address.ip().to_string()), ("port", address.port().to_string())]);
        answer.extend(token.map(|token| ("token", token.to_owned())));
        json(&answer)
    }
}

async fn bind(host: &str, port: u16) -> Result<(TcpListener, SocketAddr), String> {
    let in_use = |error: std::io::Error| format!("cannot listen at {host}:{port}: {error}");
    let listener = TcpListener::bind((host, port)).await.map_err(in_use)?;
    let address = listener.local_addr().map_err(in_use)?;
    Ok((listener, address))
}

fn checked_directory(www: Option<String>) -> Result<Option<String>, String> {
    match www {
        Some(directory) if !Path::new(&directory).is_dir() => Err(format!("there is no directory {directory}")),
        www => Ok(www),
    }
}
