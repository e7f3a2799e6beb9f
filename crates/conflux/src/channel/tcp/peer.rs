//! The state that a node keeps for one peer: addresses, send queue and connections.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::layout::{Refusal, RefusalKind};
use super::queue_limits::QueueLimits;
use crate::channel::lock::lock;
use crate::channel::outbox::Outbox;
use crate::channel::{InboxLimits, Name};

/// The connection status of one peer, for display and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer's name.
    pub name: Name,
    /// The connected address or, while disconnected, the address that is dialled first.
    pub address: String,
    /// Whether the peer was learned rather than configured: it connected, or another node introduced it.
    pub learned: bool,
    /// Whether frames can currently be sent to the peer.
    pub sends: bool,
    /// Whether frames can currently be received from the peer.
    pub hears: bool,
    /// Why the latest attempt to connect failed, if one failed since the last successful connection.
    pub trouble: Option<String>,
    /// The number of connections made to the peer.
    pub connections: u64,
    /// Frames handed to the operating system. Some may have been lost when a connection broke.
    pub frames_sent: u64,
    /// Frames known to be lost because the queue was full, an attempt to connect failed, or a connection broke.
    pub frames_lost: u64,
    /// Frames queued for sending.
    pub frames_waiting: usize,
}

/// The addresses, send queue and connection state of one other node.
pub(super) struct Peer {
    pub(super) name: Name,
    /// The send queue. Its control messages are the nonces of the liveness probes to answer.
    pub(super) outbox: Outbox<u64>,
    /// The one incoming connection whose frames are currently accepted as this peer's.
    ///
    /// A newer connection from the same process replaces it. A connection from another process does so only if the
    /// earlier process no longer answers. A connection delivers frames while holding this lock, after checking that it
    /// is still the current one, so a frame from an older connection never follows one from a newer connection.
    lane: Mutex<Option<IncomingConnection>>,
    /// Notified when the peer should be dialled immediately: it has connected, or its address has changed.
    pub(super) wake: Notify,
    state: Mutex<PeerState>,
    /// Set to `true` to end the peer's connections.
    stop: watch::Sender<bool>,
}

/// The addresses of a peer, and the status of the connection to it.
struct PeerState {
    /// The configured or learned address.
    address: String,
    learned: bool,
    /// The address that the peer announced itself.
    advertised: Option<String>,
    /// The address that another node announced for the peer.
    gossiped: Option<String>,
    /// The address of the open outgoing connection.
    connected: Option<String>,
    connections: u64,
    trouble: Option<String>,
}

impl Peer {
    pub(super) fn new(name: Name, address: String, learned: bool, limits: QueueLimits) -> Peer {
        let state = PeerState {
            address,
            learned,
            advertised: None,
            gossiped: None,
            connected: None,
            connections: 0,
            trouble: None,
        };
        Peer {
            name,
            outbox: Outbox::new(InboxLimits { messages_max: limits.frames_max, bytes_max: limits.bytes_max }),
            lane: Mutex::default(),
            wake: Notify::new(),
            state: Mutex::new(state),
            stop: watch::Sender::new(false),
        }
    }

    /// Ends the peer's connections, once the queued frames are sent or a short timeout has passed.
    pub(super) fn stop(&self) {
        self.outbox.close();
        self.stop.send_replace(true);
    }

    pub(super) fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    pub(super) async fn stopped(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// Returns the addresses to dial, in order: the peer's configured or learned address, then any that were announced
    /// for it, in case it has moved. `certified` is whether TLS is in use.
    ///
    /// With certificates, TLS verifies the node that answers. Without them, anyone can claim to be this peer. Its own
    /// announcement is then used only while its frames are accepted, and announcements by other nodes are ignored.
    pub(super) fn addresses(&self, certified: bool) -> Vec<String> {
        let has_incoming = self.has_incoming();
        let state = lock(&self.state);
        let advertised = state.advertised.iter().filter(|_| certified || has_incoming);
        let gossiped = state.gossiped.iter().filter(|_| certified);
        let mut addresses = vec![state.address.clone()];
        for address in advertised.chain(gossiped) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// The address to pass to other nodes. The peer's own announcement takes precedence.
    pub(super) fn address_for_others(&self) -> String {
        let state = lock(&self.state);
        state.advertised.as_ref().unwrap_or(&state.address).clone()
    }

    /// Sets a configured address, which is dialled from now on.
    pub(super) fn configure(&self, address: &str) {
        let mut state = lock(&self.state);
        state.learned = false;
        if state.address != address {
            state.address = address.into();
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Records an address announced by the peer or by another node. A configured address is not replaced.
    pub(super) fn learn(&self, address: &str, from_itself: bool) {
        let mut state = lock(&self.state);
        let announced = if from_itself { &mut state.advertised } else { &mut state.gossiped };
        *announced = Some(address.into());
        // The peer's own announcement takes precedence over those of other nodes.
        if state.learned && (from_itself || state.advertised.is_none()) {
            state.address = address.into();
        }
    }

    pub(super) fn is_learned(&self) -> bool {
        lock(&self.state).learned
    }

    /// Whether there is no connection in either direction.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_connected() && !self.has_incoming()
    }

    /// Whether the outgoing connection is open.
    pub(super) fn is_connected(&self) -> bool {
        lock(&self.state).connected.is_some()
    }

    /// Whether there is an incoming connection whose frames are accepted as this peer's.
    fn has_incoming(&self) -> bool {
        lock(&self.lane).is_some()
    }

    /// Records that the outgoing connection to `address` is open. Returns `true` if the previous attempt had failed.
    pub(super) fn connected(&self, address: String) -> bool {
        let mut state = lock(&self.state);
        state.connected = Some(address);
        state.connections += 1;
        state.trouble.take().is_some()
    }

    pub(super) fn disconnected(&self) {
        lock(&self.state).connected = None;
    }

    /// Records why connecting failed. Returns `false` if the reason is unchanged.
    pub(super) fn note(&self, trouble: &str) -> bool {
        let mut state = lock(&self.state);
        let news = state.trouble.as_deref() != Some(trouble);
        if news {
            state.trouble = Some(trouble.into());
        }
        news
    }

    pub(super) fn status(&self) -> PeerStatus {
        let hears = self.has_incoming();
        let (frames_sent, frames_lost, frames_waiting) = self.outbox.counts();
        let state = lock(&self.state);
        PeerStatus {
            name: self.name.clone(),
            address: state.connected.as_ref().unwrap_or(&state.address).clone(),
            learned: state.learned,
            sends: state.connected.is_some(),
            hears,
            trouble: state.trouble.clone(),
            connections: state.connections,
            frames_sent,
            frames_lost,
            frames_waiting,
        }
    }
}

/// How long a connected process has to answer a liveness probe when another process claims its name.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// The one incoming connection whose frames are currently accepted as a peer's.
struct IncomingConnection {
    claimant: Claimant,
    ask: mpsc::Sender<oneshot::Sender<()>>,
    /// Dropping this sender tells the connection's task that another connection has replaced it.
    _end: oneshot::Sender<()>,
}

/// Identifies a new incoming connection that wants to become the one on which a peer's frames are accepted.
pub(super) struct Claimant {
    /// A unique number among all accepted connections.
    pub(super) connection: u64,
    /// The random ID of the remote process, from its handshake message.
    pub(super) life: u64,
    /// The remote process's sequence number for this connection, from its handshake message. Higher is newer.
    pub(super) number: u64,
    /// The remote address, for error messages.
    pub(super) at: String,
}

/// An incoming connection's exclusive right to deliver a peer's frames. It lasts until it is dropped or another
/// connection replaces this one.
pub(super) struct Claim {
    peer: Arc<Peer>,
    connection: u64,
    /// Receives requests to check that the remote process is still alive, made when another process claims its name.
    pub(super) asks: mpsc::Receiver<oneshot::Sender<()>>,
    /// Completes when another connection from the peer replaces this one.
    pub(super) superseded: oneshot::Receiver<()>,
}

impl Claim {
    /// Makes `claimant` the one connection that may deliver `peer`'s frames. Fails if the same process has a newer
    /// connection, or if another process with that name is connected and still answers.
    pub(super) async fn take(peer: &Arc<Peer>, claimant: Claimant) -> Result<Claim, Refusal> {
        loop {
            let (earlier, asker, at) = {
                let mut lane = lock(&peer.lane);
                let Some(IncomingConnection { claimant: earlier, ask, .. }) = &*lane else {
                    return Ok(Claim::over(peer, &mut lane, claimant));
                };
                if earlier.life == claimant.life {
                    if earlier.number < claimant.number {
                        return Ok(Claim::over(peer, &mut lane, claimant));
                    }
                    let reason = format!("connection {} of this process is open", earlier.number);
                    return Err(Refusal { kind: RefusalKind::Stale, reason });
                }
                (earlier.connection, ask.clone(), earlier.at.clone())
            };
            let (asked, answer) = oneshot::channel();
            let asking = async {
                // An error means that the connection has ended.
                asker.send(asked).await.ok()?;
                answer.await.ok()
            };
            match timeout(ANSWER_TIME, asking).await {
                Ok(Some(())) => {
                    let reason = format!(
                        "another process is connected as {:?} from {at}, and is alive: stop one of the two, or give \
                         it another name",
                        peer.name
                    );
                    return Err(Refusal { kind: RefusalKind::NameTaken, reason });
                }
                Ok(None) => tokio::task::yield_now().await,
                Err(_) => {
                    let mut lane = lock(&peer.lane);
                    if lane.as_ref().is_some_and(|current| current.claimant.connection == earlier) {
                        return Ok(Claim::over(peer, &mut lane, claimant));
                    }
                }
            }
        }
    }

    fn over(peer: &Arc<Peer>, lane: &mut Option<IncomingConnection>, claimant: Claimant) -> Claim {
        let (ask, asks) = mpsc::channel(1);
        let (end, superseded) = oneshot::channel();
        let connection = claimant.connection;
        *lane = Some(IncomingConnection { claimant, ask, _end: end });
        Claim { peer: peer.clone(), connection, asks, superseded }
    }

    /// Runs `work` and returns `true`, unless another connection has replaced this one. No connection can replace it
    /// while `work` runs.
    pub(super) fn hold(&self, work: impl FnOnce()) -> bool {
        let lane = lock(&self.peer.lane);
        let own = lane.as_ref().is_some_and(|current| current.claimant.connection == self.connection);
        if own {
            work();
        }
        own
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        lock(&self.peer.lane).take_if(|current| current.claimant.connection == self.connection);
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests {
    use super::*;

    fn peer() -> Arc<Peer> {
        Arc::new(Peer::new("b".into(), "127.0.0.1:1".into(), false, QueueLimits::default()))
    }

    #[tokio::test]
    async fn an_announced_address_needs_tls_or_a_connected_announcer() {
        let peer = peer();
        peer.learn("127.0.0.1:2", true);
        peer.learn("127.0.0.1:3", false);
        let all = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
        assert_eq!(peer.addresses(true), all, "certificates show who answers");
        assert_eq!(peer.addresses(false), all[..1], "nobody is heard by that name");
        let claim = Claim::take(&peer, claimant(1, 7, 1)).await.expect("the lane is free");
        assert_eq!(peer.addresses(false), all[..2], "whose frames are taken is believed, and others are not");
        drop(claim);
        assert_eq!(peer.addresses(false), all[..1], "for as long as it is heard");
    }

    fn claimant(connection: u64, life: u64, number: u64) -> Claimant {
        Claimant { connection, life, number, at: "somewhere".into() }
    }

    #[tokio::test]
    async fn only_a_newer_connection_from_a_process_supersedes() {
        let peer = peer();
        let mut first = Claim::take(&peer, claimant(1, 7, 1)).await.expect("the lane is free");
        assert!(first.hold(|| {}));
        assert!(first.superseded.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Empty));
        let third = Claim::take(&peer, claimant(2, 7, 3)).await.expect("it is newer");
        assert!(!first.hold(|| panic!("it was superseded")));
        assert!(first.superseded.try_recv().is_err_and(|error| error == oneshot::error::TryRecvError::Closed));
        let second = Claim::take(&peer, claimant(3, 7, 2)).await;
        assert_eq!(second.err().expect("it is older").kind, RefusalKind::Stale);
        drop(first);
        assert!(third.hold(|| {}), "the end of an older connection changes nothing");
        drop(third);
        assert!(!peer.has_incoming());
    }

    #[tokio::test(start_paused = true)]
    async fn another_process_is_refused_while_the_first_answers() {
        let peer = peer();
        let mut first = Claim::take(&peer, claimant(1, 7, 1)).await.expect("the lane is free");
        let other = peer.clone();
        let imposter = claimant(2, 8, 1);
        let taking = tokio::spawn(async move { Claim::take(&other, imposter).await.err() });
        first.asks.recv().await.expect("a question").send(()).expect("it is waited for");
        let refusal = taking.await.expect("no panic").expect("the name is taken");
        assert_eq!(refusal.kind, RefusalKind::NameTaken);
        let reason = "another process is connected as \"b\" from somewhere, and is alive: stop one of the two, or give it another name";
        assert_eq!(refusal.reason, reason);

        // The first connection no longer answers.
        let second = Claim::take(&peer, claimant(3, 8, 1)).await.expect("the first is silent");
        assert!(!first.hold(|| panic!("it was superseded")));

        // The holder's connection ends while it is being probed.
        let other = peer.clone();
        let taking = tokio::spawn(async move { Claim::take(&other, claimant(4, 9, 1)).await.is_ok() });
        tokio::task::yield_now().await;
        drop(second);
        assert!(taking.await.expect("no panic"));
    }
}
