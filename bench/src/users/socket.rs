//! A minimal client of the users' socket (`docs/reference/users-socket.md`). It does not reconnect: a lost socket fails
//! the measurement.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use futures::{SinkExt, StreamExt};
use serde::Deserialize;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

/// The number of calls that a page may have in flight.
pub(crate) const WINDOW: usize = 16;

/// The longest wait for a node's message. Nodes ping every 5 s.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Any message from the node.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Received {
    r#type: String,
    time: Option<String>,
    code: String,
    message: String,
    views: Vec<ViewItem>,
    answers: Vec<Answer>,
}

#[derive(Deserialize)]
struct ViewItem {
    value: Option<u64>,
}

#[derive(Deserialize)]
struct Answer {
    number: u64,
    outcome: String,
}

struct Call {
    room: Option<u32>,
    method: &'static str,
    /// A JSON array.
    args: String,
    reply: oneshot::Sender<Result<bool, String>>,
}

pub(crate) struct Socket {
    stream: WebSocketStream<TcpStream>,
    /// The cluster's time in the last `welcome` or `ping`.
    time: String,
}

impl Socket {
    /// Signs in as a guest. Each user has a loopback address of its own, because nodes limit each address.
    pub(crate) async fn connect(port: u16, user: u32) -> Result<Socket, String> {
        let begun = Instant::now();
        let failed = |error: std::io::Error| format!("user {user} cannot connect: {error}");
        loop {
            let tcp = TcpSocket::new_v4().map_err(failed)?;
            let address = Ipv4Addr::new(127, 1, (user / 250) as u8, (user % 250 + 1) as u8);
            tcp.bind(SocketAddr::from((address, 0))).map_err(failed)?;
            let tcp = tcp.connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await.map_err(failed)?;
            tcp.set_nodelay(true).map_err(failed)?;
            let config = WebSocketConfig::default().read_buffer_size(4096);
            let url = format!("ws://127.0.0.1:{port}/socket");
            let (stream, _) = client_async_with_config(url, tcp, Some(config)).await.map_err(lost)?;
            let mut socket = Socket { stream, time: String::new() };
            socket.send(format!(r#"{{"type":"hello","page":"{user}","guest":"{user:032}","sent":0}}"#)).await?;
            let message = socket.stream.next().await;
            match socket.handle(message).await {
                Ok(_) => return Ok(socket),
                // A new cluster admits users only once it has raised its format level.
                Err(why) if why.starts_with("unavailable") && begun.elapsed() < PATIENCE => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(why) => return Err(format!("user {user} was refused: {why}")),
            }
        }
    }

    /// Opens a view whose value is a number, and returns its first value.
    pub(super) async fn open_view(&mut self, name: &str) -> Result<u64, String> {
        self.send(format!(r#"{{"type":"view","id":1,"name":"{name}","args":[]}}"#)).await?;
        self.next_value().await
    }

    /// Waits for the next value of the open view.
    pub(super) async fn next_value(&mut self) -> Result<u64, String> {
        loop {
            let message = self.stream.next().await;
            if let Some(item) = self.handle(message).await?.views.pop() {
                return item.value.ok_or_else(|| "the view's update has no value".to_owned());
            }
        }
    }

    /// Moves the socket to a task that performs calls.
    pub(crate) fn into_caller(self) -> Caller {
        let (sender, mut calls) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            if let Err(why) = self.serve(&mut calls).await {
                eprintln!("conflux-bench: {why}");
            }
        });
        Caller(sender)
    }

    async fn serve(mut self, calls: &mut mpsc::UnboundedReceiver<Call>) -> Result<(), String> {
        // The unanswered calls by number, each with the time at which it was first sent.
        let mut open: BTreeMap<u64, (Call, String)> = BTreeMap::new();
        let mut next = 1_u64;
        let mut taken = Vec::new();
        loop {
            let oldest = open.keys().next().copied().unwrap_or(next);
            let room = WINDOW - (next - oldest) as usize;
            tokio::select! {
                count = calls.recv_many(&mut taken, room), if room > 0 => {
                    if count == 0 {
                        return Ok(());
                    }
                    for call in taken.drain(..) {
                        self.stream.feed(message_of(&call, next, oldest, &self.time, false)).await.map_err(lost)?;
                        open.insert(next, (call, self.time.clone()));
                        next += 1;
                    }
                }
                message = self.stream.next() => {
                    let mut repeats = Vec::new();
                    for Answer { number, outcome } in self.handle(message).await?.answers {
                        if outcome == "retry" {
                            repeats.push(number);
                        } else if let Some((call, _)) = open.remove(&number) {
                            let is_done = outcome == "done";
                            let is_decided = is_done || outcome == "rejected";
                            let _ = call.reply.send(if is_decided { Ok(is_done) } else { Err(outcome) });
                        }
                    }
                    if repeats.is_empty() {
                        continue;
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                    let oldest = open.keys().next().copied().unwrap_or(next);
                    for (number, (call, since)) in open.iter().filter(|entry| repeats.contains(entry.0)) {
                        self.stream.feed(message_of(call, *number, oldest, since, true)).await.map_err(lost)?;
                    }
                }
            }
            self.stream.flush().await.map_err(lost)?;
        }
    }

    /// Parses a message, answers it if it is a ping, and fails if it ends the socket.
    async fn handle(&mut self, message: Option<Result<Message, Error>>) -> Result<Received, String> {
        let message = message.ok_or("the node closed the socket")?.map_err(lost)?;
        let Message::Text(text) = message else { return Err(format!("expected a text frame, got {message:?}")) };
        let mut received: Received =
            serde_json::from_str(text.as_str()).map_err(|error| format!("cannot read {}: {error}", text.as_str()))?;
        if let Some(time) = received.time.take() {
            self.time = time;
        }
        match received.r#type.as_str() {
            "error" => return Err(format!("{}: {}", received.code, received.message)),
            "ping" => self.send(r#"{"type":"pong"}"#.to_owned()).await?,
            _ => {}
        }
        Ok(received)
    }

    async fn send(&mut self, text: String) -> Result<(), String> {
        self.stream.send(Message::text(text)).await.map_err(lost)
    }
}

/// Performs calls over one socket.
#[derive(Clone)]
pub(crate) struct Caller(mpsc::UnboundedSender<Call>);

impl Caller {
    /// Returns `true` if the call took effect, and `false` if it was rejected. `room` is the name of a room, and
    /// `args` is a JSON array.
    pub(crate) async fn perform(&self, room: Option<u32>, method: &'static str, args: String) -> Result<bool, String> {
        let (reply, answer) = oneshot::channel();
        // If the socket has ended, the call is dropped, and `answer` reports that.
        let _ = self.0.send(Call { room, method, args, reply });
        answer.await.map_err(|_| "the socket ended".to_owned())?
    }
}

fn message_of(Call { room, method, args, .. }: &Call, number: u64, oldest: u64, since: &str, again: bool) -> Message {
    let room = room.map(|room| format!(r#""room":"{room}","#)).unwrap_or_default();
    Message::text(format!(
        r#"{{"type":"call","number":{number},"oldest":{oldest},"since":"{since}","again":{again},{room}"method":"{method}","args":{args}}}"#
    ))
}

fn lost(error: Error) -> String {
    format!("the socket failed: {error}")
}
