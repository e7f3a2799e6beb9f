//! Sends calls through the operators' socket, on which the cluster performs them once and in order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_http::client::ClientError;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::source::Call;
use crate::commands::remote::exit_status::End;
use crate::ui::exit::Refusal;

/// A node sends a ping every 5 s.
const SILENCE_MAX: Duration = Duration::from_secs(8);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The nodes, and the token for them.
pub(super) struct Nodes {
    pub(super) addresses: Vec<String>,
    pub(super) token: Option<String>,
    /// How long to try without any answer.
    pub(super) patience: Duration,
}

enum Trouble {
    /// Another attempt may work.
    Passing(String),
    Lasting(String),
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Trouble {
        match error {
            Error::Http(response) if response.status().is_client_error() => {
                let body =
                    response.body().as_deref().and_then(|body| conflux::plain_json::from_slice::<Value>(body).ok());
                let message = body.as_ref().and_then(|body| body["error"]["message"].as_str()).unwrap_or_default();
                Trouble::Lasting(format!("/socket answers with {}. {message}", response.status()))
            }
            error => Trouble::Passing(error.to_string()),
        }
    }
}

struct Socket(WebSocketStream<TcpStream>);

/// Fails if a node is silent for too long.
async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Trouble> {
    Ok(timeout(SILENCE_MAX, work).await.map_err(|_| Trouble::Passing("it does not answer".into()))??)
}

impl Socket {
    /// Returns the socket and the node's `welcome`.
    async fn open(address: &str, hello: Value) -> Result<(Socket, Value), Trouble> {
        let request = format!("{}/socket", address.replacen("http", "ws", 1)).into_client_request()?;
        let host = format!("{}:{}", request.uri().host().unwrap_or_default(), request.uri().port_u16().unwrap_or(80));
        let connected = in_time(async {
            let stream = TcpStream::connect(host).await?;
            stream.set_nodelay(true)?;
            client_async(request, stream).await
        });
        let mut socket = Socket(connected.await?.0);
        in_time(socket.0.send(Message::text(hello.to_string()))).await?;
        let welcome = socket.next().await?;
        Ok((socket, welcome))
    }

    async fn next(&mut self) -> Result<Value, Trouble> {
        let text = loop {
            match in_time(async { self.0.next().await.unwrap_or(Err(Error::ConnectionClosed)) }).await? {
                Message::Text(text) => break text,
                Message::Close(_) => return Err(Error::ConnectionClosed.into()),
                _ => {}
            }
        };
        let message: Value =
            conflux::plain_json::from_str(&text).map_err(|error| Trouble::Passing(error.to_string()))?;
        let why = || message["message"].as_str().unwrap_or_default().to_owned();
        match (message["type"].as_str(), message["code"].as_str()) {
            (Some("error"), Some("unavailable" | "busy" | "timeout")) => return Err(Trouble::Passing(why())),
            (Some("error"), _) => return Err(Trouble::Lasting(why())),
            (Some("ping"), _) => in_time(self.0.send(Message::text(r#"{"type":"pong"}"#))).await?,
            _ => {}
        }
        Ok(message)
    }
}

/// One series of calls. It moves to the next node when its socket fails.
pub(super) struct Lane<'a> {
    nodes: &'a Nodes,
    page: String,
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

impl<'a> Lane<'a> {
    pub(super) fn new(nodes: &'a Nodes, page: String) -> Lane<'a> {
        let (socket, open, answered) = Default::default();
        Lane { nodes, page, turn: 0, socket, open, was_sent: false, answered, deadline: Instant::now() }
    }

    async fn connect(&self) -> Result<(Socket, Value), Trouble> {
        let sent = self.open.keys().next_back().filter(|_| self.was_sent).unwrap_or(&0);
        let mut hello = json!({"type": "hello", "page": self.page, "sent": sent});
        self.nodes.token.iter().for_each(|token| hello["token"] = json!(token));
        Socket::open(&self.nodes.addresses[self.turn], hello).await
    }

    /// Turns to the next node, or gives up.
    async fn recover(&mut self, trouble: Trouble) -> Result<(), End> {
        let address = self.nodes.addresses[self.turn].clone();
        match trouble {
            Trouble::Lasting(why) => return Err(Refusal::new(format!("{address}: {why}")).into()),
            Trouble::Passing(why) if Instant::now() > self.deadline => {
                return Err(ClientError::Unreachable { tried: vec![(address, why)] }.into());
            }
            Trouble::Passing(_) => sleep(RETRY_PAUSE).await,
        }
        self.turn = (self.turn + 1) % self.nodes.addresses.len();
        Ok(())
    }

    /// Returns a new `welcome`, which has the cluster's time.
    pub(super) async fn welcome(&mut self) -> Result<Value, End> {
        self.deadline = Instant::now() + self.nodes.patience;
        loop {
            match self.connect().await {
                Ok((_, welcome)) => return Ok(welcome),
                Err(trouble) => self.recover(trouble).await?,
            }
        }
    }

    /// Sends the open calls until all have their answer. `since` is the cluster's time before they were first sent.
    pub(super) async fn finish(&mut self, since: &str) -> Result<(), End> {
        self.deadline = Instant::now() + self.nodes.patience;
        while !self.open.is_empty() {
            if let Err(trouble) = self.attempt(since).await {
                self.recover(trouble).await?;
            }
        }
        Ok(())
    }

    async fn attempt(&mut self, since: &str) -> Result<(), Trouble> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => self.connect().await?.0,
        };
        let (again, oldest) = (std::mem::replace(&mut self.was_sent, true), self.open.keys().next());
        for (number, Call { room, method, args, .. }) in &self.open {
            let call = json!({
                "type": "call", "number": number, "oldest": oldest, "since": since, "again": again,
                "room": room, "method": method, "args": args,
            });
            in_time(socket.0.feed(Message::text(call.to_string()))).await?;
        }
        in_time(socket.0.flush()).await?;
        let mut awaited = BTreeSet::from_iter(self.open.keys().copied());
        while !awaited.is_empty() {
            let Value::Array(answers) = socket.next().await?["answers"].take() else {
                if Instant::now() > self.deadline {
                    return Err(Trouble::Passing("it has not answered the calls".into()));
                }
                continue;
            };
            for answer in answers {
                if answer["code"] == "forbidden" {
                    return Err(Trouble::Lasting(answer["message"].as_str().unwrap_or_default().to_owned()));
                }
                let number = answer["number"].as_u64().unwrap_or(0);
                if awaited.remove(&number) && answer["outcome"] != "retry" {
                    self.answered.extend(self.open.remove(&number).map(|call| (call, answer)));
                    self.deadline = Instant::now() + self.nodes.patience;
                }
            }
        }
        if !self.open.is_empty() {
            return Err(Trouble::Passing("the cluster takes no calls at present".into()));
        }
        self.socket = Some(socket);
        Ok(())
    }
}
