//! The relay: a server that forwards messages within each group, reading only their recipient.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout, timeout_at};
use tokio_tungstenite::accept_hdr_async_with_config;
use tokio_tungstenite::tungstenite::handshake::server::{Callback, ErrorResponse, Request, Response};
use tokio_tungstenite::tungstenite::http::{HeaderMap, StatusCode};
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{self, Message};

use super::admission::Admission;
use super::error::GuestError;
use super::groups::{Groups, Seat};
use super::{GROUP_BYTES_MAX, NODE_HEADER, Socket, limits};
use crate::base::secret;
use crate::channel::key::{ClusterKey, KeyError};
use crate::channel::lock::lock;
use crate::channel::shared::{BEAT, SILENCE_MAX};
use crate::channel::stream::Stream;
use crate::channel::{Inbox, NAME_BYTES_MAX, Name};

const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// The maximum number of concurrent handshakes. The limit is separate, so that clients that have not yet shown a token
/// cannot take the slots of those that have.
const HANDSHAKES_MAX: usize = 128;

const TOKEN_BYTES_MIN: usize = 16;

const GUESTS_MAX: usize = 64;

const WAITING_BYTES_MAX: usize = 1 << 30;

const TOKEN_FILE_BYTES_MAX: u64 = 1 << 20;

/// The pause after a failed `accept`, such as when the system has run out of sockets.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(100);

/// The minimum interval between warnings about refused nodes, which retry.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

const HEAD_BYTES_MAX: usize = 16 * 1024;

/// The approximate number of bytes written between flushes.
const BATCH_BYTES: usize = 256 * 1024;

/// Options for a [`Relay`].
#[derive(Clone, Debug)]
pub struct RelayOptions {
    listen: String,
    tokens: Option<BTreeMap<String, String>>,
    insecure: bool,
    connections_max: usize,
    guests_max: usize,
    waiting_bytes_max: usize,
}

impl RelayOptions {
    /// Creates options that listen at `HOST:PORT`. Port 0 selects any free port.
    pub fn new(listen: impl Into<String>) -> RelayOptions {
        RelayOptions {
            listen: listen.into(),
            tokens: None,
            insecure: false,
            connections_max: 1024,
            guests_max: GUESTS_MAX,
            waiting_bytes_max: WAITING_BYTES_MAX,
        }
    }

    /// Adds a room and the token, of at least 16 bytes, that admits nodes to it. Once any room has a token, nodes can
    /// enter only rooms that have one. A relay without tokens admits only the nodes of this user on this machine.
    pub fn room(mut self, room: impl Into<String>, token: impl Into<String>) -> Self {
        self.tokens.get_or_insert_default().insert(room.into().trim_matches('/').into(), token.into());
        self
    }

    /// Adds rooms and tokens from a file. Each line holds a room, a space and a token. Lines that begin with `#` are
    /// comments.
    ///
    /// # Errors
    /// Fails if the file cannot be read. Also fails, with the line number, if a line is malformed, has a token shorter
    /// than 16 bytes, or names a room that already has a token.
    pub fn rooms_from_file(mut self, path: impl AsRef<Path>) -> Result<Self, RelayError> {
        let path = path.as_ref();
        let file = || secret::shown(path);
        let text =
            secret::read_text(path, TOKEN_FILE_BYTES_MAX).map_err(|error| RelayError::Read { file: file(), error })?;
        self.tokens.get_or_insert_default();
        for (at, line) in text.lines().enumerate() {
            let bad = |what| RelayError::BadLine { file: file(), line: at + 1, what };
            if line.trim_start().starts_with('#') {
                continue;
            }
            let words: Vec<&str> = line.split_whitespace().collect();
            let (group, token) = match *words {
                [] => continue,
                [group, token] => (group, token),
                _ => return Err(bad("it must be a room, a space, and a token")),
            };
            if token.len() < TOKEN_BYTES_MIN {
                return Err(bad("the token has fewer than 16 characters: generate a longer one"));
            }
            if self.tokens.as_ref().is_some_and(|tokens| tokens.contains_key(group.trim_matches('/'))) {
                return Err(bad("the room already has a token: remove one of the two lines"));
            }
            self = self.room(group, token);
        }
        if self.tokens.as_ref().is_some_and(BTreeMap::is_empty) {
            let what = "the file lists no rooms: write a line `ROOM TOKEN` for each room";
            return Err(RelayError::BadLine { file: file(), line: 1, what });
        }
        Ok(self)
    }

    /// Lets a relay without tokens listen on any address, and admit anyone who can reach the port to any room.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Sets the maximum number of connections. The default is 1024.
    pub fn connections_max(mut self, connections: usize) -> Self {
        self.connections_max = connections;
        self
    }

    /// Sets the maximum number of connections in one room. The default is 64.
    pub fn guests_max(mut self, guests: usize) -> Self {
        self.guests_max = guests;
        self
    }

    /// Sets the maximum total number of bytes queued for nodes that read slowly. The default is 1 GiB. Each node's
    /// queue is also limited to 320 MiB. Messages that do not fit are dropped.
    pub fn waiting_bytes_max(mut self, bytes: usize) -> Self {
        self.waiting_bytes_max = bytes;
        self
    }
}

/// An error from configuring or starting a relay.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RelayError {
    /// The token file cannot be read.
    #[error("{file}: {error}")]
    Read {
        /// The file.
        file: String,
        /// The I/O error.
        error: io::Error,
    },
    /// A line of the token file is invalid.
    #[error("{file}, line {line}: {what}")]
    BadLine {
        /// The file.
        file: String,
        /// The line number, from 1.
        line: usize,
        /// The problem and how to fix it.
        what: &'static str,
    },
    /// A token is short enough to be guessed.
    #[error("the token of the room {room:?} has {len} bytes: it must have at least 16")]
    ShortToken {
        /// The room.
        room: String,
        /// The length of the token.
        len: usize,
    },
    /// Other machines could reach the relay, and there are no tokens.
    #[error(
        "{address} can be reached from other machines: give the rooms tokens (--token-file), or allow anyone who \
         reaches it to use it (--insecure), or listen at 127.0.0.1"
    )]
    Insecure {
        /// The listen address.
        address: SocketAddr,
    },
    /// There are no tokens, and the key by which the relay recognizes its user's nodes is not available.
    #[error("a relay without tokens (--token-file) needs its user's key: {0}")]
    Key(#[from] KeyError),
    /// Resolving or binding the listen address failed.
    #[error("cannot listen at {address}: {error}; choose another address or port")]
    Listen {
        /// The listen address.
        address: String,
        /// The operating system's error.
        error: io::Error,
    },
}

/// A server that forwards each node's messages to the other nodes in the same room.
///
/// It also answers plain HTTP requests for `/healthz`. It does not need the cluster key. It can see senders, recipients
/// and the frames themselves, which are signed but not encrypted.
#[derive(Debug)]
pub struct Relay {
    local: SocketAddr,
    task: JoinHandle<()>,
}

/// The part of a relay that the tasks of its connections share.
struct RelayServer {
    admission: Admission,
    groups: Arc<Groups>,
    /// When a refusal was last logged as a warning.
    warned: Mutex<Option<Instant>>,
}

impl Relay {
    /// Starts a relay, which serves until it is dropped.
    ///
    /// # Errors
    /// Fails if the address cannot be bound, if a token is too short, or if other machines could reach the address and
    /// there are neither tokens nor `insecure`.
    pub async fn bind(options: RelayOptions) -> Result<Relay, RelayError> {
        let tokens = options.tokens.iter().flatten();
        if let Some((group, token)) = tokens.into_iter().find(|(_, token)| token.len() < TOKEN_BYTES_MIN) {
            return Err(RelayError::ShortToken { room: group.clone(), len: token.len() });
        }
        let bad = |error| RelayError::Listen { address: options.listen.clone(), error };
        let addresses: Vec<SocketAddr> = lookup_host(&options.listen).await.map_err(bad)?.collect();
        let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
        let admission = match (options.tokens, open) {
            (Some(tokens), _) => Admission::Tokens(tokens),
            (None, _) if options.insecure => Admission::Anyone,
            (None, Some(&address)) => return Err(RelayError::Insecure { address }),
            (None, None) => Admission::User(ClusterKey::of_user()?),
        };
        let listener = TcpListener::bind(&*addresses).await.map_err(bad)?;
        let local = listener.local_addr().map_err(bad)?;
        let groups = Arc::new(Groups::new(options.connections_max, options.guests_max, options.waiting_bytes_max));
        #[expect(clippy::disallowed_methods, reason = "a relay is a process of its own")]
        let task = tokio::spawn(serve(listener, Arc::new(RelayServer { admission, groups, warned: Mutex::default() })));
        Ok(Relay { local, task })
    }

    /// Returns the listen address, with the actual port if port 0 was requested.
    pub fn local_address(&self) -> SocketAddr {
        self.local
    }

    /// Stops the relay. The port is released when this returns.
    pub async fn close(mut self) {
        self.task.abort();
        // The error only reports the abort.
        let _ = (&mut self.task).await;
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(listener: TcpListener, server: Arc<RelayServer>) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            biased;
            Some(_) = tasks.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("cannot accept connections: {error}");
                sleep(EXHAUSTED_PAUSE).await;
                continue;
            }
        };
        // Drop the connection instead of waiting for a slot, so that slow handshakes do not block the accept loop.
        let Ok(waiting) = handshakes.clone().try_acquire_owned() else {
            tracing::debug!("dropped the connection from {from}: {HANDSHAKES_MAX} handshakes are already in progress");
            continue;
        };
        let server = server.clone();
        tasks.spawn(async move {
            let welcomed = timeout(HANDSHAKE_TIME, server.answer(stream)).await;
            drop(waiting);
            match welcomed {
                Err(_) => tracing::debug!("{from} did not finish the handshake"),
                Ok(Err(error)) => tracing::info!("{from} was rejected: {error}"),
                Ok(Ok(None)) => tracing::debug!("answered a plain HTTP request from {from}"),
                Ok(Ok(Some((socket, AdmittedNode { group, name, seat, inbox })))) => {
                    tracing::info!(room = group, node = &*name, guests = server.groups.guests(), "{from} connected");
                    let end = attend(socket, seat, inbox).await;
                    let reason = end.err().map(|error| error.to_string()).unwrap_or_default();
                    tracing::info!(room = group, node = &*name, "{from} disconnected: {reason}");
                }
            }
        });
    }
}

/// A node that the relay has admitted to a group, with the queue of messages to forward to it.
struct AdmittedNode {
    group: String,
    name: Name,
    seat: Seat,
    inbox: Inbox,
}

/// Checks the group, token and node name in a websocket upgrade request, and stores the admitted node in `entry`.
struct UpgradeCheck<'a> {
    server: &'a RelayServer,
    entry: &'a mut Option<AdmittedNode>,
}

impl Callback for UpgradeCheck<'_> {
    fn on_request(self, request: &Request, response: Response) -> Result<Response, ErrorResponse> {
        match self.server.admit(request.uri().path(), request.headers()) {
            Ok(entry) => {
                *self.entry = Some(entry);
                Ok(response)
            }
            Err((status, reason)) => {
                let mut refusal = ErrorResponse::new(Some(reason.to_owned()));
                *refusal.status_mut() = status;
                Err(refusal)
            }
        }
    }
}

impl RelayServer {
    fn admit(&self, path: &str, headers: &HeaderMap) -> Result<AdmittedNode, (StatusCode, &'static str)> {
        // Browsers send `Origin`, and nodes do not. A web page could otherwise reach a local relay that admits anyone.
        if headers.contains_key("Origin") {
            return Err((StatusCode::FORBIDDEN, "connections from browser pages are not allowed"));
        }
        let group = path.trim_matches('/');
        if group.is_empty() || path.len() > GROUP_BYTES_MAX {
            return Err((StatusCode::NOT_FOUND, "the path must name a room, as in /words"));
        }
        if let Err(reason) = self.admission.check(group, headers) {
            self.warn(group, reason);
            return Err((StatusCode::UNAUTHORIZED, reason));
        }
        let name = headers.get(NODE_HEADER).map(|value| value.as_bytes()).unwrap_or_default();
        let name = from_hex(name).ok_or((StatusCode::BAD_REQUEST, "the node's name is not in hexadecimal digits"))?;
        // A node without a name would receive messages meant for others.
        if name.is_empty() {
            return Err((StatusCode::BAD_REQUEST, "the node did not send its name"));
        }
        let entered = self.groups.enter(group, name.clone());
        let (seat, inbox) = entered.map_err(|full| (StatusCode::SERVICE_UNAVAILABLE, full))?;
        Ok(AdmittedNode { group: group.into(), name, seat, inbox })
    }

    /// Logs why a node was refused, unless another refusal was logged recently.
    fn warn(&self, group: &str, reason: &str) {
        let mut warned = lock(&self.warned);
        if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            *warned = Some(Instant::now());
            tracing::warn!(target: "conflux::refusals", room = group, "the relay has refused a node: {reason}");
        }
    }

    /// Admits a node, or answers a plain HTTP request from a load balancer or a browser.
    async fn answer(&self, mut stream: TcpStream) -> Result<Option<(Socket, AdmittedNode)>, tungstenite::Error> {
        stream.set_nodelay(true)?;
        let head = read_head(&mut stream).await?;
        if let Some(answer) = plain_answer(&head) {
            stream.write_all(answer.as_bytes()).await?;
            stream.shutdown().await?;
            return Ok(None);
        }
        // The handshake reads the head again.
        let (read, write) = stream.into_split();
        let stream: Box<dyn Stream> = Box::new(tokio::io::join(io::Cursor::new(head).chain(read), write));
        let mut entry = None;
        let check = UpgradeCheck { server: self, entry: &mut entry };
        let socket = accept_hdr_async_with_config(stream, check, Some(limits())).await?;
        Ok(Some((socket, entry.expect("whoever is let in was looked at"))))
    }
}

/// Reads the head of a request, and possibly some bytes after it. Stops early if the input is clearly not HTTP.
async fn read_head(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = Vec::with_capacity(1024);
    let is_whole = |head: &[u8]| head.windows(4).any(|bytes| bytes == b"\r\n\r\n");
    while head.len() < HEAD_BYTES_MAX && !is_whole(&head) && head.first().is_none_or(u8::is_ascii_uppercase) {
        if stream.read_buf(&mut head).await? == 0 {
            break;
        }
    }
    Ok(head)
}

/// The response to a plain HTTP request. `None` for a websocket upgrade, or for input that is not HTTP.
fn plain_answer(head: &[u8]) -> Option<String> {
    let head = String::from_utf8_lossy(head);
    let (request, headers) = head.split_once("\r\n")?;
    let mut words = request.split(' ');
    let method = words.next()?;
    let path = words.next()?;
    let version = words.next()?;
    let is_upgrade = |line: &str| {
        let (name, value) = line.split_once(':').unwrap_or_default();
        name.eq_ignore_ascii_case("upgrade") && value.trim().eq_ignore_ascii_case("websocket")
    };
    if !version.starts_with("HTTP/1.") || headers.split("\r\n").any(is_upgrade) {
        return None;
    }
    let (status, more, body) = match path {
        "/healthz" => ("200 OK", "content-type: application/json\r\n", "{\"status\":\"ok\"}"),
        _ => (
            "426 Upgrade Required",
            "content-type: text/plain\r\nupgrade: websocket\r\n",
            "This is a relay for conflux nodes. They connect by a websocket: ws://HOST:PORT/ROOM\n",
        ),
    };
    let length = body.len();
    let body = if method == "HEAD" { "" } else { body };
    Some(format!("HTTP/1.1 {status}\r\n{more}content-length: {length}\r\nconnection: close\r\n\r\n{body}"))
}

/// Forwards messages in both directions until one side ends the connection.
async fn attend(socket: Socket, seat: Seat, mut inbox: Inbox) -> Result<(), GuestError> {
    let (mut sink, mut stream) = socket.split();
    let receiving = async {
        loop {
            let deadline = Instant::now() + SILENCE_MAX;
            match timeout_at(deadline, stream.next()).await {
                Err(_) => return Err(GuestError::Silent),
                Ok(None) => return Ok(()),
                Ok(Some(Err(error))) => return Err(GuestError::Socket(error)),
                Ok(Some(Ok(Message::Binary(bytes)))) if !seat.pass_on(&bytes) => {
                    return Err(GuestError::NotEnvelope);
                }
                Ok(Some(Ok(_))) => {}
            }
        }
    };
    let forwarding = async {
        let mut beat = interval_at(Instant::now() + BEAT, BEAT);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let first = tokio::select! {
                biased;
                _ = beat.tick() => Message::Ping(Default::default()),
                message = inbox.recv() => match message {
                    Some(message) => Message::Binary(message.frame),
                    None => return Ok(()),
                },
            };
            // A node that reads nothing for this long is considered gone.
            let sending = send_with_more(&mut sink, first, &mut inbox);
            match timeout(SILENCE_MAX, sending).await {
                Ok(sent) => sent.map_err(GuestError::Socket)?,
                Err(_) => return Err(GuestError::NotReading),
            }
        }
    };
    let end = tokio::select! {
        biased;
        end = receiving => end,
        end = forwarding => end,
    };
    if let Err(error) = &end {
        let close = CloseFrame { code: CloseCode::Policy, reason: error.to_string().into() };
        // The node may no longer be listening.
        let _ = timeout(Duration::from_secs(1), sink.send(Message::Close(Some(close)))).await;
    }
    end
}

/// Sends a message, followed by a batch of other queued messages.
async fn send_with_more(
    sink: &mut (impl SinkExt<Message, Error = tungstenite::Error> + Unpin),
    first: Message,
    inbox: &mut Inbox,
) -> Result<(), tungstenite::Error> {
    let mut bytes = first.len();
    sink.feed(first).await?;
    while bytes < BATCH_BYTES
        && let Some(message) = inbox.try_recv()
    {
        bytes += message.frame.len();
        sink.feed(Message::Binary(message.frame)).await?;
    }
    sink.flush().await
}

fn from_hex(digits: &[u8]) -> Option<Name> {
    if digits.len() > 2 * NAME_BYTES_MAX || !digits.len().is_multiple_of(2) {
        return None;
    }
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    let bytes: Option<Vec<u8>> = digits.chunks(2).map(|pair| Some(digit(pair[0])? << 4 | digit(pair[1])?)).collect();
    Some(String::from_utf8(bytes?).ok()?.into())
}
