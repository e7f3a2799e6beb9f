//! Outgoing connections, one to each peer. A node sends frames only on these.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until, timeout, timeout_at};

use super::endpoint::{Alive, Endpoint};
use super::handshake::{HANDSHAKE_TIME, OpeningError, read_opening, refuse};
use super::layout::{Hello, LayoutError, Opening, Record, Records, Refusal, RefusalKind};
use super::peer::Peer;
use super::proof::{ProofError, send_hello};
use super::tls::explain;
use crate::channel::outbox::OutboxItem;
use crate::channel::stream::Stream;

/// The timeout for resolving a host name, and for connecting to one address.
const CONNECT_TIME: Duration = Duration::from_secs(3);

/// How long queued frames are still sent after a peer is removed or this node detaches.
const FLUSH_TIME: Duration = Duration::from_secs(1);

/// If a connection lasted at least this long before it broke, the node reconnects without a delay.
const GOOD_TIME: Duration = Duration::from_secs(1);

/// The initial backoff after a failed attempt. It doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The maximum backoff while frames are queued.
const PAUSE_MAX: Duration = Duration::from_millis(500);

const IDLE_PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) async fn keep(endpoint: Arc<Endpoint>, peer: Arc<Peer>, _alive: Alive) {
    let mut pause = Pause::default();
    let mut number = 0;
    while !peer.is_stopped() {
        let opened = tokio::select! {
            biased;
            () = peer.stopped() => return,
            opened = open(&endpoint, &peer, &mut number) => opened,
        };
        match opened {
            Ok((stream, address)) => {
                let begun = Instant::now();
                if peer.connected(address.clone()) {
                    tracing::info!(node = &*endpoint.name, peer = &*peer.name, "connected at {address}");
                }
                let end = converse(&endpoint, &peer, stream).await;
                peer.disconnected();
                if peer.is_stopped() {
                    return;
                }
                tracing::debug!(node = &*endpoint.name, peer = &*peer.name, "connection lost: {end}");
                if begun.elapsed() >= GOOD_TIME {
                    pause = Pause::default();
                    continue;
                }
            }
            Err(trouble) => {
                // The frames queued for this attempt would be stale by the next one.
                peer.outbox.clear();
                trouble.log(&endpoint, &peer);
            }
        }
        pause.wait(&peer).await;
    }
}

/// The reason why an attempt to reach a peer has failed.
struct DialFailure {
    why: String,
    /// Whether one side refused the other. If not, the peer may simply not be running.
    refused: bool,
}

impl DialFailure {
    fn unreachable(why: String) -> DialFailure {
        DialFailure { why, refused: false }
    }

    fn refused(why: String) -> DialFailure {
        DialFailure { why, refused: true }
    }

    /// Combines the failures of two attempts.
    fn and(self, later: DialFailure) -> DialFailure {
        DialFailure { why: format!("{}, and {}", self.why, later.why), refused: self.refused || later.refused }
    }

    fn log(self, endpoint: &Endpoint, peer: &Peer) {
        let DialFailure { why, refused } = self;
        if !peer.note(&why) {
            return;
        }
        let node = &*endpoint.name;
        let peer = &*peer.name;
        if refused {
            tracing::error!(target: "conflux::refusals", node, peer, "no connection: {why}");
        } else {
            tracing::info!(node, peer, "no connection yet, retrying: {why}");
        }
    }
}

/// Tries the peer's addresses in order until a handshake succeeds. `number` is the number of the latest attempt.
async fn open(endpoint: &Endpoint, peer: &Peer, number: &mut u64) -> Result<(Box<dyn Stream>, String), DialFailure> {
    let addresses = peer.addresses(endpoint.tls.current().is_some());
    // An unresponsive address must not keep this node from finding a peer that has moved.
    let patience = if addresses.len() > 1 { CONNECT_TIME / 3 } else { CONNECT_TIME };
    let mut failed: Option<DialFailure> = None;
    for address in addresses {
        *number += 1;
        let trouble = match open_at(endpoint, peer, *number, &address, patience).await {
            Ok(stream) => return Ok((stream, address)),
            Err(trouble) => trouble,
        };
        failed = Some(match failed {
            Some(earlier) => earlier.and(trouble),
            None => trouble,
        });
    }
    Err(failed.expect("a peer has an address"))
}

async fn open_at(
    endpoint: &Endpoint,
    peer: &Peer,
    number: u64,
    address: &str,
    patience: Duration,
) -> Result<Box<dyn Stream>, DialFailure> {
    let stream = connect(address, patience).await.map_err(|error| DialFailure::unreachable(error.to_string()))?;
    match timeout(HANDSHAKE_TIME, greet(endpoint, peer, number, stream, address)).await {
        Ok(opened) => opened,
        Err(_) => Err(DialFailure::unreachable(format!("{address} accepted the connection, but sent nothing"))),
    }
}

/// The reason why a peer accepted no connection at `address`.
#[derive(Debug, thiserror::Error)]
enum PeerConnectError {
    /// The lookup of the host failed.
    #[error("{address} cannot be resolved: {source}")]
    Resolve { address: String, source: io::Error },
    /// The lookup of the host timed out.
    #[error("{address} cannot be resolved: the name server does not answer")]
    ResolveTimeout { address: String },
    /// The lookup of the host found nothing.
    #[error("{address} cannot be resolved: the name has no address")]
    NoAddress { address: String },
    /// The host's last address refused the connection, or is unreachable.
    #[error("{address}: {source}")]
    Connect { address: String, source: io::Error },
    /// The host's last address did not answer.
    #[error("{address} does not answer")]
    Timeout { address: String },
    /// The connected socket could not be configured.
    #[error(transparent)]
    Configure(io::Error),
}

async fn connect(address: &str, patience: Duration) -> Result<TcpStream, PeerConnectError> {
    let found = match timeout(CONNECT_TIME, lookup_host(address)).await {
        Ok(Ok(found)) => found,
        Ok(Err(source)) => return Err(PeerConnectError::Resolve { address: address.into(), source }),
        Err(_) => return Err(PeerConnectError::ResolveTimeout { address: address.into() }),
    };
    let mut failed = PeerConnectError::NoAddress { address: address.into() };
    for socket in found {
        match timeout(patience, TcpStream::connect(socket)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true).map_err(PeerConnectError::Configure)?;
                return Ok(stream);
            }
            Ok(Err(source)) => failed = PeerConnectError::Connect { address: address.into(), source },
            Err(_) => failed = PeerConnectError::Timeout { address: address.into() },
        }
    }
    Err(failed)
}

async fn greet(
    endpoint: &Endpoint,
    peer: &Peer,
    number: u64,
    stream: TcpStream,
    address: &str,
) -> Result<Box<dyn Stream>, DialFailure> {
    let mut stream: Box<dyn Stream> = match endpoint.tls.current() {
        None => Box::new(stream),
        Some(tls) => {
            let (mut stream, shown) = tls.connect(stream).await.map_err(|error| classify_error(&error, address))?;
            if let Err(refusal) = tls.check_name(&shown, &peer.name) {
                refuse(&mut *stream, refusal.clone()).await;
                return Err(DialFailure::refused(format!("{address}: {refusal}")));
            }
            stream
        }
    };
    let hello = Hello {
        life: endpoint.life,
        number,
        from: endpoint.name.clone(),
        to: peer.name.clone(),
        address: endpoint.advertised.clone(),
    };
    let refusal = match introduce(&mut *stream, endpoint, hello).await {
        Ok(Opening::Welcome(welcome)) if welcome.name == peer.name => return Ok(stream),
        Ok(Opening::Welcome(welcome)) => {
            let reason = format!("{:?} was dialled at {address}, but {:?} answered", peer.name, welcome.name);
            refuse(&mut *stream, Refusal { kind: RefusalKind::WrongName, reason: reason.clone() }).await;
            return Err(DialFailure::refused(reason));
        }
        Ok(Opening::Refusal(refusal)) | Err(ProofError::Refused(refusal)) => {
            return Err(DialFailure::refused(format!("{address} refuses this node: {refusal}")));
        }
        Ok(Opening::Hello(_) | Opening::Challenge(_) | Opening::Proof(_)) => {
            return Err(DialFailure::refused(format!(
                "{address} did not answer with a welcome: it is not a conflux node"
            )));
        }
        Err(ProofError::Opening(OpeningError::Io(error))) => return Err(classify_error(&error, address)),
        Err(ProofError::Opening(OpeningError::Layout(error @ (LayoutError::Magic { .. } | LayoutError::Tls)))) => {
            return Err(DialFailure::refused(format!("{address}: {error}")));
        }
        Err(ProofError::Opening(OpeningError::Layout(error))) => {
            Refusal { kind: RefusalKind::Malformed, reason: error.to_string() }
        }
        Err(ProofError::Refusing(refusal)) => refusal,
    };
    refuse(&mut *stream, refusal.clone()).await;
    Err(DialFailure::refused(format!("{address}: {refusal}")))
}

/// Sends the hello, and returns the listener's answer. A welcome is returned only if the listener has proved the key.
async fn introduce(stream: &mut dyn Stream, endpoint: &Endpoint, hello: Hello) -> Result<Opening, ProofError> {
    match send_hello(stream, endpoint.options.key.as_ref(), hello).await {
        Ok(()) => Ok(read_opening(stream).await?),
        // Read even if a write has failed: the other side may have sent its reason for closing.
        Err(ProofError::Opening(OpeningError::Io(error))) if is_closed_early(&error) => {
            match read_opening(stream).await? {
                Opening::Refusal(refusal) => Err(ProofError::Refused(refusal)),
                _ => Err(error.into()),
            }
        }
        Err(error) => Err(error),
    }
}

fn is_closed_early(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset)
}

/// Classifies an I/O error during the handshake.
fn classify_error(error: &io::Error, address: &str) -> DialFailure {
    match error.kind() {
        // A TLS error.
        io::ErrorKind::InvalidData => DialFailure::refused(format!("{address}: {}", explain(error))),
        io::ErrorKind::UnexpectedEof => DialFailure::unreachable(format!("{address} closed the connection")),
        _ => DialFailure::unreachable(format!("{address}: {error}")),
    }
}

/// Sends queued frames until the connection ends. Returns the reason why it ended.
async fn converse(endpoint: &Arc<Endpoint>, peer: &Peer, stream: Box<dyn Stream>) -> String {
    let (read, write) = tokio::io::split(stream);
    let ended = tokio::select! {
        biased;
        ended = listen(endpoint, peer, read) => ended,
        ended = talk(endpoint, peer, write) => ended,
        () = async { peer.stopped().await; sleep(FLUSH_TIME).await } => Ok(()),
    };
    match ended {
        Ok(()) => "it was closed".into(),
        Err(OpeningError::Io(error)) => explain(&error),
        Err(OpeningError::Layout(error)) => error.to_string(),
    }
}

/// Writes the frames queued for `peer` to the connection, and sends periodic keep-alives.
async fn talk(endpoint: &Endpoint, peer: &Peer, mut write: WriteHalf<Box<dyn Stream>>) -> Result<(), OpeningError> {
    let every = endpoint.options.keep_alive;
    let mut beat = interval_at(Instant::now() + every, every);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut batch = BytesMut::new();
    loop {
        tokio::select! {
            biased;
            _ = beat.tick() => batch.put(Record::Beat.encode()),
            () = peer.outbox.ready() => {}
        }
        let flight = peer.outbox.take(|next| match next {
            OutboxItem::Note(nonce) => batch.put(Record::Answer(nonce).encode()),
            OutboxItem::Frame(to, frame) => {
                debug_assert!(to.is_none(), "a peer has an outbox of its own");
                batch.put_slice(&Record::frame_header(frame.len()));
                batch.put_slice(&frame);
            }
        });
        write.write_all_buf(&mut batch).await?;
        write.flush().await?;
        flight.landed();
        if peer.outbox.is_done() {
            // The other side closes once it has read everything, which ends `listen`.
            write.shutdown().await?;
            return std::future::pending().await;
        }
    }
}

/// Reads the peer's control messages, and fails if the peer is silent for too long.
async fn listen(
    endpoint: &Arc<Endpoint>,
    peer: &Peer,
    mut read: ReadHalf<Box<dyn Stream>>,
) -> Result<(), OpeningError> {
    let mut records = Records::new();
    loop {
        let deadline = Instant::now() + endpoint.options.silence_max;
        let Ok(count) = timeout_at(deadline, read.read_buf(records.room())).await else {
            let silence = format!("the peer was silent for {:?}", endpoint.options.silence_max);
            return Err(io::Error::new(io::ErrorKind::TimedOut, silence).into());
        };
        if count? == 0 {
            return Ok(());
        }
        while let Some(record) = records.take()? {
            match record {
                Record::Beat => {}
                // A stopped connection is about to close, so it must not confirm that this node is alive.
                Record::Ask(nonce) if !peer.is_stopped() => peer.outbox.push_note(nonce),
                Record::Ask(_) => {}
                Record::Introduce(nodes) => endpoint.introduced(nodes),
                Record::Frame(_) | Record::Answer(_) => {
                    return Err(LayoutError::Malformed {
                        what: "a record",
                        why: "only the dialling side may send this kind",
                    }
                    .into());
                }
            }
        }
    }
}

struct Pause(Duration);

impl Default for Pause {
    fn default() -> Self {
        Pause(PAUSE_MIN)
    }
}

impl Pause {
    /// Waits for the next backoff interval, randomly shortened by up to half so that nodes that lost a peer together do
    /// not reconnect together. A queued frame shortens a long wait, and `Peer::wake` ends any wait.
    async fn wait(&mut self, peer: &Peer) {
        let begun = Instant::now();
        #[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
        let jittered = self.0.mul_f64(rand::random_range(0.5..=1.0));
        self.0 = (self.0 * 2).min(IDLE_PAUSE_MAX);
        let waited = async {
            sleep(jittered.min(PAUSE_MAX)).await;
            tokio::select! {
                biased;
                () = peer.outbox.ready() => {}
                () = sleep_until(begun + jittered) => {}
            }
        };
        tokio::select! {
            biased;
            () = peer.stopped() => {}
            () = peer.wake.notified() => self.0 = PAUSE_MIN,
            () = waited => {}
        }
    }
}
