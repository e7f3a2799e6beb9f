//! Incoming connections. A node receives frames on these, and never sends any.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::endpoint::{Alive, Endpoint, whole_address};
use super::handshake::{HANDSHAKE_TIME, OpeningError, refuse, write_opening};
use super::layout::{LayoutError, Opening, Record, Records, Refusal, RefusalKind, Welcome};
use super::peer::{Claim, Claimant, Peer};
use super::proof::{ProofError, receive_hello};
use super::tls::explain;
use crate::channel::stream::Stream;

/// The maximum number of connections in their handshake. On overflow the oldest is aborted: a node's handshake takes
/// milliseconds, so the oldest is the most likely to be hostile.
const OPENING_MAX: usize = 256;

/// The pause after a failed `accept`, such as when the system has run out of sockets.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn accept(endpoint: Arc<Endpoint>, listener: Arc<TcpListener>, _alive: Alive) {
    let mut tasks = JoinSet::new();
    let mut opening: VecDeque<(AbortHandle, Arc<AtomicBool>)> = VecDeque::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = endpoint.closed() => break,
            Some(_) = tasks.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let why = format!("cannot accept connections: {error}");
                if endpoint.is_news("accept", &why) {
                    tracing::warn!(node = &*endpoint.name, "{why}");
                }
                sleep(EXHAUSTED_PAUSE).await;
                continue;
            }
        };
        opening.retain(|(task, opened)| !task.is_finished() && !opened.load(Ordering::Relaxed));
        if opening.len() >= OPENING_MAX
            && let Some((oldest, _)) = opening.pop_front()
        {
            oldest.abort();
        }
        let opened = Arc::new(AtomicBool::new(false));
        let task = tasks.spawn(serve(endpoint.clone(), stream, from, opened.clone()));
        opening.push_back((task, opened));
    }
    tasks.shutdown().await;
}

async fn serve(endpoint: Arc<Endpoint>, stream: TcpStream, from: SocketAddr, opened: Arc<AtomicBool>) {
    match timeout(HANDSHAKE_TIME, open(&endpoint, stream, from)).await {
        Err(_) => tracing::debug!(node = &*endpoint.name, "{from} did not finish the handshake"),
        Ok(Err(unwanted)) => unwanted.log(&endpoint, from),
        Ok(Ok((stream, peer, claim))) => {
            opened.store(true, Ordering::Relaxed);
            let end = receive(&endpoint, &peer, claim, stream).await;
            let why = match end {
                Ok(why) => why.to_owned(),
                Err(OpeningError::Io(error)) => explain(&error),
                Err(OpeningError::Layout(error)) => {
                    tracing::warn!(node = &*endpoint.name, peer = &*peer.name, "invalid data from {from}: {error}");
                    return;
                }
            };
            tracing::debug!(node = &*endpoint.name, peer = &*peer.name, "connection from {from} ended: {why}");
        }
    }
}

enum Unwanted {
    /// The other side disconnected, or is not a node.
    Stranger(String),
    /// The other side is a node, and one of the two sides refused the other.
    Refused { about: String, why: String, stale: bool },
}

impl Unwanted {
    fn log(self, endpoint: &Endpoint, from: SocketAddr) {
        let node = &*endpoint.name;
        match self {
            Unwanted::Stranger(why) => {
                if endpoint.is_news(&from.ip().to_string(), &why) {
                    tracing::warn!(node, "a connection from {from} was not accepted: {why}");
                }
            }
            // The dialling process has already opened a newer connection.
            Unwanted::Refused { why, stale: true, .. } => {
                tracing::debug!(node, "a connection from {from} was not accepted: {why}");
            }
            Unwanted::Refused { about, why, .. } => {
                if endpoint.is_news(&about, &why) {
                    tracing::error!(target: "conflux::refusals", node, "a connection from {from} was not accepted: {why}");
                }
            }
        }
    }
}

/// An incoming connection after its handshake, with its peer and its right to deliver that peer's frames.
type AcceptedConnection = (Box<dyn Stream>, Arc<Peer>, Claim);

async fn open(endpoint: &Arc<Endpoint>, stream: TcpStream, from: SocketAddr) -> Result<AcceptedConnection, Unwanted> {
    stream.set_nodelay(true).map_err(|error| Unwanted::Stranger(error.to_string()))?;
    let tls = endpoint.tls.current();
    let (mut stream, certificates): (Box<dyn Stream>, _) = match &tls {
        None => (Box::new(stream), None),
        Some(tls) => {
            let (stream, shown) = tls.accept(stream).await.map_err(|error| Unwanted::Stranger(explain(&error)))?;
            (stream, Some(shown))
        }
    };
    let hello = match receive_hello(&mut *stream, endpoint.options.key.as_ref()).await {
        Ok(hello) => hello,
        Err(ProofError::Opening(OpeningError::Io(error))) => return Err(Unwanted::Stranger(explain(&error))),
        Err(ProofError::Opening(OpeningError::Layout(error))) => {
            let kind = match &error {
                LayoutError::Version { .. } => RefusalKind::Version,
                _ => RefusalKind::Malformed,
            };
            // Send the reason even if the other side is not a conflux node: a person may read it there.
            let reason = format!("{:?} says: {error}", endpoint.name);
            refuse(&mut *stream, Refusal { kind, reason }).await;
            return Err(Unwanted::Stranger(error.to_string()));
        }
        Err(ProofError::Refused(refusal)) => {
            let about = format!("refused by {}", from.ip());
            return Err(Unwanted::Refused { about, why: format!("it refuses this node: {refusal}"), stale: false });
        }
        Err(ProofError::Refusing(refusal)) => {
            refuse(&mut *stream, refusal.clone()).await;
            // The dialer's name is not proved, and all local nodes have the same IP address.
            let about = format!("unproved {} {}", from.ip(), refusal.reason);
            return Err(Unwanted::Refused { about, why: refusal.reason, stale: false });
        }
    };

    let wanted = async {
        if let (Some(tls), Some(certificates)) = (&tls, &certificates) {
            tls.check_name(certificates, &hello.from)?;
        }
        if hello.to != endpoint.name {
            let reason = format!("{:?} was dialled, but this node is {:?}", hello.to, endpoint.name);
            return Err(Refusal { kind: RefusalKind::WrongName, reason });
        }
        if hello.from == endpoint.name {
            let reason = format!("{:?} is this node's own name: rename one of the two nodes", hello.from);
            return Err(Refusal { kind: RefusalKind::NameTaken, reason });
        }
        let Some(address) = whole_address(&hello.address, from) else {
            let reason = format!("{:?} advertises the address {:?}, which is not HOST:PORT", hello.from, hello.address);
            return Err(Refusal { kind: RefusalKind::Malformed, reason });
        };
        let peer = endpoint.learn(&hello.from, &address, true)?;
        let connection = endpoint.connections.fetch_add(1, Ordering::Relaxed);
        let claimant = Claimant { connection, life: hello.life, number: hello.number, at: from.to_string() };
        let claim = Claim::take(&peer, claimant).await?;
        peer.learn(&address, true);
        Ok((peer, claim))
    };
    let (peer, claim) = match wanted.await {
        Ok(wanted) => wanted,
        Err(refusal) => {
            refuse(&mut *stream, refusal.clone()).await;
            let stale = refusal.kind == RefusalKind::Stale;
            return Err(Unwanted::Refused { about: format!("node {}", hello.from), why: refusal.reason, stale });
        }
    };

    let welcome = Opening::Welcome(Welcome { life: endpoint.life, name: endpoint.name.clone() });
    let introduction = Record::Introduce(endpoint.introductions(&peer.name)).encode();
    let welcomed = async {
        write_opening(&mut *stream, &welcome).await?;
        stream.write_all(&introduction).await?;
        stream.flush().await
    };
    welcomed.await.map_err(|error| Unwanted::Stranger(explain(&error)))?;
    endpoint.forgive(&format!("node {}", peer.name));
    // The peer just connected, so it is up: dial it now.
    peer.wake.notify_one();
    Ok((stream, peer, claim))
}

/// Delivers incoming frames until the connection ends. Returns the reason why it ended.
async fn receive(
    endpoint: &Endpoint,
    peer: &Peer,
    mut claim: Claim,
    stream: Box<dyn Stream>,
) -> Result<&'static str, OpeningError> {
    let (mut read, mut write) = tokio::io::split(stream);
    let every = endpoint.options.keep_alive;
    let silence_max = endpoint.options.silence_max;
    let mut beat = interval_at(Instant::now() + every, every);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut records = Records::new();
    // Count silence in ticks, not clock time, so that after a pause of this process the pending data is read first.
    let mut silent_beats = 0;
    let mut asked: Vec<(u64, oneshot::Sender<()>)> = Vec::new();
    let mut nonce = 0;
    loop {
        let due = tokio::select! {
            biased;
            () = peer.stopped() => return Ok("this node dropped the peer"),
            _ = &mut claim.superseded => return Ok("a newer connection replaced it"),
            Some(answer) = claim.asks.recv() => {
                asked.retain(|(_, answer)| !answer.is_closed());
                nonce += 1;
                asked.push((nonce, answer));
                Record::Ask(nonce)
            }
            _ = beat.tick() => {
                silent_beats += 1;
                if every * silent_beats > silence_max {
                    return Ok("it was silent");
                }
                Record::Beat
            }
            count = read.read_buf(records.room()) => {
                if count? == 0 {
                    return Ok("it was closed");
                }
                silent_beats = 0;
                let mut good = Ok(());
                let held = claim.hold(|| good = handle_records(endpoint, peer, &mut records, &mut asked));
                good?;
                if !held {
                    return Ok("a newer connection replaced it");
                }
                continue;
            }
        };
        let writing = async {
            write.write_all(&due.encode()).await?;
            write.flush().await
        };
        match timeout(silence_max, writing).await {
            Ok(written) => written?,
            Err(_) => return Err(io::Error::new(io::ErrorKind::TimedOut, "the other side is not reading").into()),
        }
    }
}

/// Handles every complete message in the read buffer: delivers frames, and completes the liveness probes in `asked`.
/// Call it within `Claim::hold`, so that frames from two connections cannot interleave.
fn handle_records(
    endpoint: &Endpoint,
    peer: &Peer,
    records: &mut Records,
    asked: &mut Vec<(u64, oneshot::Sender<()>)>,
) -> Result<(), LayoutError> {
    while let Some(record) = records.take()? {
        match record {
            Record::Frame(frame) => endpoint.deliver(peer.name.clone(), frame),
            Record::Beat => {}
            Record::Answer(nonce) => {
                for (_, answer) in asked.extract_if(.., |(earlier, _)| *earlier <= nonce) {
                    // The asker may have given up.
                    let _ = answer.send(());
                }
            }
            Record::Ask(_) | Record::Introduce(_) => {
                return Err(LayoutError::Malformed {
                    what: "a record",
                    why: "only the accepting side may send this kind",
                });
            }
        }
    }
    Ok(())
}
