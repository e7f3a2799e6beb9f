//! Sends calls through the operators' socket, on which the cluster performs them once and in order.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::ids::PageSeries;
use conflux_http::OwnerToken;
use conflux_http::client::ClientError;
use futures_util::future::try_join;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use super::source::Call;
use crate::commands::remote::exit_status::RemoteError;
use crate::ui::exit::Refusal;

/// A node sends a ping every 5 s.
const SILENCE_MAX: Duration = Duration::from_secs(8);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// One update can have the actions of 16 calls, of up to 4 MiB each.
const UPDATE_BYTES_MAX: Option<usize> = Some(128 << 20);

/// The nodes, and the token for them.
pub(super) struct Nodes {
    pub(super) addresses: Vec<String>,
    pub(super) token: Option<String>,
    /// How long to try without any answer.
    pub(super) patience: Duration,
    /// Identifies the history of the first node that has answered.
    pub(super) cluster: OnceCell<String>,
}

/// The reason why a lane's socket has failed, by whether a retry may succeed.
enum LaneError {
    /// Another attempt may work.
    Transient(String),
    Permanent(String),
}

impl From<Error> for LaneError {
    fn from(error: Error) -> LaneError {
        match error {
            Error::Http(response) if response.status().is_client_error() => {
                let body =
                    response.body().as_deref().and_then(|body| conflux::plain_json::from_slice::<Value>(body).ok());
                let message = body.as_ref().and_then(|body| body["error"]["message"].as_str()).unwrap_or_default();
                LaneError::Permanent(format!("/socket answers with {}. {message}", response.status()))
            }
            error => LaneError::Transient(error.to_string()),
        }
    }
}

/// The message `call` of the socket.
#[derive(Serialize)]
#[serde(tag = "type", rename = "call")]
struct CallMessage<'a> {
    number: u64,
    oldest: u64,
    since: &'a str,
    again: bool,
    import: bool,
    room: &'a Option<String>,
    method: &'a str,
    args: &'a [Value],
}

/// The sending half of a lane's socket.
type LaneOutput = Mutex<SplitSink<WebSocketStream<TcpStream>, Message>>;
type Input = SplitStream<WebSocketStream<TcpStream>>;
type Socket = (LaneOutput, Input);

/// Fails if a node is silent for too long.
async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, LaneError> {
    Ok(timeout(SILENCE_MAX, work).await.map_err(|_| LaneError::Transient("it does not answer".into()))??)
}

/// Returns a new socket and the node's `welcome`.
async fn open(address: &str, hello: Value) -> Result<(Socket, Value), LaneError> {
    let request = format!("{}/socket", address.replacen("http", "ws", 1)).into_client_request()?;
    let host = format!("{}:{}", request.uri().host().unwrap_or_default(), request.uri().port_u16().unwrap_or(80));
    let config = WebSocketConfig::default().max_frame_size(UPDATE_BYTES_MAX).max_message_size(UPDATE_BYTES_MAX);
    let connected = in_time(async {
        let stream = TcpStream::connect(host).await?;
        stream.set_nodelay(true)?;
        client_async_with_config(request, stream, Some(config)).await
    });
    let (output, mut input) = connected.await?.0.split();
    let output = Mutex::new(output);
    send(&output, [hello.to_string()]).await?;
    let welcome = receive(&output, &mut input).await?;
    Ok(((output, input), welcome))
}

async fn send(output: &LaneOutput, messages: impl IntoIterator<Item = String>) -> Result<(), LaneError> {
    let mut output = output.lock().await;
    for message in messages {
        in_time(output.feed(Message::text(message))).await?;
    }
    in_time(output.flush()).await
}

async fn receive(output: &LaneOutput, input: &mut Input) -> Result<Value, LaneError> {
    let text = loop {
        match in_time(async { input.next().await.unwrap_or(Err(Error::ConnectionClosed)) }).await? {
            Message::Text(text) => break text,
            Message::Close(_) => return Err(Error::ConnectionClosed.into()),
            _ => {}
        }
    };
    let message: Value =
        conflux::plain_json::from_str(&text).map_err(|error| LaneError::Transient(error.to_string()))?;
    let why = || message["message"].as_str().unwrap_or_default().to_owned();
    match (message["type"].as_str(), message["code"].as_str()) {
        (Some("error"), Some("unavailable" | "busy" | "timeout")) => return Err(LaneError::Transient(why())),
        (Some("error"), _) => return Err(LaneError::Permanent(why())),
        // Calls that are being sent keep the socket open, too.
        (Some("ping"), _) if output.try_lock().is_ok() => send(output, [json!({"type": "pong"}).to_string()]).await?,
        _ => {}
    }
    Ok(message)
}

/// One series of calls. It moves to the next node when its socket fails.
pub(super) struct ImportLane<'a> {
    nodes: &'a Nodes,
    page: String,
    series: PageSeries,
    /// The position of the present node among the addresses.
    turn: usize,
    socket: Option<Socket>,
    /// The calls of the present round that have no final answer, by their numbers.
    pub(super) open: BTreeMap<u64, Call>,
    /// Whether those calls may have reached a node.
    pub(super) was_sent: bool,
    /// The calls that have their final answer.
    pub(super) answered: Vec<(Call, Value)>,
    deadline: Instant,
}

impl<'a> ImportLane<'a> {
    pub(super) fn new(nodes: &'a Nodes, page: String, series: PageSeries) -> ImportLane<'a> {
        ImportLane {
            nodes,
            page,
            series,
            turn: 0,
            socket: Default::default(),
            open: Default::default(),
            was_sent: false,
            answered: Default::default(),
            deadline: Instant::now(),
        }
    }

    async fn connect(&self) -> Result<(Socket, Value), LaneError> {
        let sent = self.open.keys().next_back().filter(|_| self.was_sent).unwrap_or(&0);
        let mut hello = json!({"type": "hello", "page": self.page, "sent": sent});
        let address = &self.nodes.addresses[self.turn];
        let find = || if self.nodes.token.is_none() { OwnerToken::find(address) } else { None };
        let found = find();
        if let Some(token) = found.as_ref().map(|found| &found.token).or(self.nodes.token.as_ref()) {
            hello["token"] = json!(token);
        }
        let (socket, welcome) = match open(found.as_ref().map_or(address, |found| &found.url), hello).await {
            // The node has started since the search, with a new token.
            Err(LaneError::Permanent(why)) if find() != found => return Err(LaneError::Transient(why)),
            opened => opened?,
        };
        let id = welcome["time"].as_str().and_then(|time| time.split('-').next()).unwrap_or_default();
        let cluster = format!("{id}/{}", welcome["generation"]);
        if *self.nodes.cluster.get_or_init(|| cluster.clone()) != cluster {
            let why = "it belongs to another cluster than the earlier calls, or the cluster was restored meanwhile";
            return Err(LaneError::Permanent(why.into()));
        }
        Ok((socket, welcome))
    }

    /// Turns to the next node, or gives up.
    async fn recover(&mut self, trouble: LaneError) -> Result<(), RemoteError> {
        let address = self.nodes.addresses[self.turn].clone();
        match trouble {
            LaneError::Permanent(why) => return Err(Refusal::new(format!("{address}: {why}")).into()),
            LaneError::Transient(why) if Instant::now() > self.deadline => {
                return Err(ClientError::Unreachable { tried: vec![(address, why)] }.into());
            }
            LaneError::Transient(_) => sleep(RETRY_PAUSE).await,
        }
        self.turn = (self.turn + 1) % self.nodes.addresses.len();
        Ok(())
    }

    /// Returns a new `welcome`, which has the cluster's time.
    pub(super) async fn welcome(&mut self) -> Result<Value, RemoteError> {
        self.deadline = Instant::now() + self.nodes.patience;
        loop {
            match self.connect().await {
                Ok((_, welcome)) => return Ok(welcome),
                Err(trouble) => self.recover(trouble).await?,
            }
        }
    }

    /// Sends the open calls until all have their answer. `since` is the cluster's time before they were first sent.
    pub(super) async fn finish(&mut self, since: &str) -> Result<(), RemoteError> {
        self.deadline = Instant::now() + self.nodes.patience;
        while !self.open.is_empty() {
            if let Err(trouble) = self.attempt(since).await {
                self.recover(trouble).await?;
            }
        }
        Ok(())
    }

    async fn attempt(&mut self, since: &str) -> Result<(), LaneError> {
        let (output, mut input) = match self.socket.take() {
            Some(socket) => socket,
            None => self.connect().await?.0,
        };
        let again = std::mem::replace(&mut self.was_sent, true);
        let oldest = *self.open.keys().next().expect("a lane without calls makes no attempt");
        let import = self.series == PageSeries::Import;
        let calls = Vec::from_iter(self.open.iter().map(|(number, Call { room, method, args, .. })| {
            let message = CallMessage { number: *number, oldest, since, again, import, room, method, args };
            serde_json::to_string(&message).expect("a call is plain JSON")
        }));
        // The node reads no further call until its answers are read.
        try_join(send(&output, calls), self.receive_answers(&output, &mut input, again)).await?;
        if !self.open.is_empty() {
            return Err(LaneError::Transient("the cluster takes no calls at present".into()));
        }
        self.socket = Some((output, input));
        Ok(())
    }

    /// Waits for one answer to each open call. `again` is set if they were also sent before this attempt.
    async fn receive_answers(&mut self, output: &LaneOutput, input: &mut Input, again: bool) -> Result<(), LaneError> {
        let mut awaited = BTreeSet::from_iter(self.open.keys().copied());
        while !awaited.is_empty() {
            let Some(Value::Array(answers)) = receive(output, input).await?.get_mut("answers").map(Value::take) else {
                if Instant::now() > self.deadline {
                    return Err(LaneError::Transient("it has not answered the calls".into()));
                }
                continue;
            };
            for answer in answers {
                if answer["code"] == "forbidden" {
                    self.was_sent = again;
                    return Err(LaneError::Permanent(answer["message"].as_str().unwrap_or_default().to_owned()));
                }
                if let Some(hold) = answer["hold"].as_str() {
                    let why = format!(
                        "an operator holds a room that a line needs (hold {hold}): run the command again once that is released"
                    );
                    return Err(LaneError::Permanent(why));
                }
                let number = answer["number"].as_u64().unwrap_or(0);
                if awaited.remove(&number) && answer["outcome"] != "retry" {
                    self.answered.extend(self.open.remove(&number).map(|call| (call, answer)));
                    self.deadline = Instant::now() + self.nodes.patience;
                }
            }
        }
        Ok(())
    }
}
