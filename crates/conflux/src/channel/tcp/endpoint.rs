//! A node attached to a TCP channel: its peers, and the routing of frames to them.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use futures_core::future::BoxFuture;
use litemap::LiteMap;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::layout::{INTRODUCED_MAX, Refusal, RefusalKind};
use super::options::{TcpOptions, check_address};
use super::peer::{Peer, PeerStatus};
use super::tls_slot::TlsSlot;
use crate::channel::lock::lock;
use crate::channel::outbox::FrameLimit;
use crate::channel::{ChannelMetrics, Deliver, Message, Name, Port, Trouble};

/// The maximum number of log messages about incoming connections that are remembered to avoid repeating them.
const LOGGED_MAX: usize = 256;

/// A token that every background task of an attached node holds. Once all clones are dropped, the channel knows that
/// those tasks have ended.
pub(super) type Alive = mpsc::Sender<Infallible>;

/// Creates the task that dials a peer and keeps reconnecting, until the peer is removed or this node detaches.
pub(super) type Keep = fn(Arc<Endpoint>, Arc<Peer>, Alive) -> BoxFuture<'static, ()>;

/// The state of a node that is attached to a TCP channel, shared by the tasks that serve its connections.
pub(super) struct Endpoint {
    pub(super) name: Name,
    /// A random ID, picked when the node attaches. It lets peers distinguish two processes with the same name.
    pub(super) life: u64,
    pub(super) options: Arc<TcpOptions>,
    pub(super) tls: Arc<TlsSlot>,
    /// The address at which this node tells others to dial it.
    pub(super) advertised: String,
    deliver: Deliver,
    keep: Keep,
    peers: RwLock<LiteMap<Name, Arc<Peer>>>,
    /// The runtime in which the endpoint was created. It runs the tasks that dial peers, whichever thread adds a peer.
    runtime: Handle,
    /// True once detached. Changed under the write lock of `peers`, so that no peer is added afterwards.
    closing: watch::Sender<bool>,
    /// The token that is cloned for each new background task. `None` once the node has detached.
    alive: Mutex<Option<Alive>>,
    /// The number of accepted connections.
    pub(super) connections: AtomicU64,
    frame_limit: FrameLimit,
    /// The last message logged about each subject, so that retries do not repeat it.
    logged: Mutex<LiteMap<String, String>>,
}

impl Endpoint {
    pub(super) fn new(
        name: Name,
        options: Arc<TcpOptions>,
        tls: Arc<TlsSlot>,
        advertised: String,
        deliver: Deliver,
        alive: Alive,
        keep: Keep,
    ) -> Endpoint {
        Endpoint {
            name,
            #[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
            life: rand::random(),
            options,
            tls,
            advertised,
            deliver,
            keep,
            peers: RwLock::default(),
            runtime: Handle::current(),
            closing: watch::Sender::new(false),
            alive: Mutex::new(Some(alive)),
            connections: AtomicU64::new(0),
            frame_limit: FrameLimit::default(),
            logged: Mutex::default(),
        }
    }

    pub(super) fn deliver(&self, from: Name, frame: Bytes) {
        // A frame that does not fit is dropped, and the inbox counts it.
        self.deliver.deliver(Message { from, frame });
    }

    /// Adds a configured peer, or changes its address.
    pub(super) fn configure(self: &Arc<Self>, name: &Name, address: &str) {
        if *name == self.name {
            return;
        }
        let mut peers = self.write();
        match peers.get(name) {
            Some(peer) => peer.configure(address),
            None => {
                self.add(&mut peers, name, address, false);
            }
        }
    }

    /// Removes a peer and closes its connections. It is added again if it reconnects. Returns whether it was known.
    pub(super) fn forget(&self, name: &Name) -> bool {
        let forgotten = self.write().remove(name);
        if let Some(peer) = &forgotten {
            peer.stop();
        }
        forgotten.is_some()
    }

    /// Returns the named peer, adding it at `address` if it is unknown and there is space. `from_itself` is whether the
    /// peer announced the address itself, as opposed to another node.
    pub(super) fn learn(self: &Arc<Self>, name: &Name, address: &str, from_itself: bool) -> Result<Arc<Peer>, Refusal> {
        let mut peers = self.write();
        if let Some(peer) = peers.get(name) {
            // The peer's own announcement is not trusted until its connection has claimed the lane.
            if !from_itself {
                peer.learn(address, false);
            }
            return Ok(peer.clone());
        }
        let max = self.options.learned_max;
        if peers.values().filter(|peer| peer.is_learned()).count() >= max {
            let idle = peers.values().find(|peer| peer.is_learned() && peer.is_idle()).map(|peer| peer.name.clone());
            let Some(peer) = idle.filter(|_| from_itself).and_then(|idle| peers.remove(&idle)) else {
                let reason = format!(
                    "{:?} already knows {max} nodes besides those in its options, and accepts no more",
                    self.name
                );
                return Err(Refusal { kind: RefusalKind::TooMany, reason });
            };
            peer.stop();
        }
        let peer = self.add(&mut peers, name, address, true);
        peer.learn(address, from_itself);
        Ok(peer)
    }

    fn add(
        self: &Arc<Self>,
        peers: &mut LiteMap<Name, Arc<Peer>>,
        name: &Name,
        address: &str,
        learned: bool,
    ) -> Arc<Peer> {
        let peer = Arc::new(Peer::new(name.clone(), address.into(), learned, self.options.queue));
        match lock(&self.alive).clone() {
            Some(alive) if !*self.closing.borrow() => {
                peers.insert(name.clone(), peer.clone());
                self.runtime.spawn((self.keep)(self.clone(), peer.clone(), alive));
            }
            _ => peer.stop(),
        }
        peer
    }

    /// The names and addresses of the other connected peers, which are sent to `to` so that it can dial them too.
    pub(super) fn introductions(&self, to: &Name) -> Vec<(Name, String)> {
        let peers = self.read();
        let others = peers.values().filter(|peer| peer.name != *to && !peer.is_idle());
        others.take(INTRODUCED_MAX).map(|peer| (peer.name.clone(), peer.address_for_others())).collect()
    }

    /// Records the names and addresses of other nodes that a peer sent, and dials those that were unknown.
    pub(super) fn introduced(self: &Arc<Self>, nodes: Vec<(Name, String)>) {
        for (name, address) in nodes {
            // A node for which there is no space is skipped. Dialling shows whether the address is right.
            if name != self.name && check_address("", &address).is_ok() {
                let _ = self.learn(&name, &address, false);
            }
        }
    }

    pub(super) fn peers(&self) -> Vec<Arc<Peer>> {
        self.read().values().cloned().collect()
    }

    /// Remembers `what` as the latest log message on the subject `about`. Returns `true` if it differs from the
    /// previous one, and so should be logged.
    pub(super) fn is_news(&self, about: &str, what: &str) -> bool {
        let mut logged = lock(&self.logged);
        if logged.get(about).is_some_and(|logged| logged == what) {
            return false;
        }
        if logged.len() >= LOGGED_MAX {
            logged.clear();
        }
        logged.insert(about.into(), what.into());
        true
    }

    /// Forgets the last log message on the subject `about`, so that the same problem is logged if it recurs.
    pub(super) fn forgive(&self, about: &str) {
        lock(&self.logged).remove(about);
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.closing.borrow()
    }

    pub(super) async fn closed(&self) {
        let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
    }

    /// Detaches the node. Queued frames are still sent for a short time.
    pub(super) fn close(&self) {
        let peers = self.write();
        if self.closing.send_replace(true) {
            return;
        }
        for peer in peers.values() {
            peer.stop();
        }
        drop(peers);
        self.deliver.close();
        lock(&self.alive).take();
    }

    fn read(&self) -> RwLockReadGuard<'_, LiteMap<Name, Arc<Peer>>> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, LiteMap<Name, Arc<Peer>>> {
        self.peers.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sending half of an attachment. The tasks keep the endpoint alive, so dropping this port is what detaches it.
pub(super) struct TcpPort(pub(super) Arc<Endpoint>);

impl Port for TcpPort {
    fn name(&self) -> &Name {
        &self.0.name
    }

    fn send(&self, to: &Name, frame: Bytes) {
        if *to == self.0.name {
            self.0.deliver(to.clone(), frame);
        } else if self.0.frame_limit.allows(&frame)
            && let Some(peer) = self.0.read().get(to)
        {
            peer.outbox.push(None, frame);
        }
    }

    fn broadcast(&self, frame: Bytes) {
        if self.0.frame_limit.allows(&frame) {
            for peer in self.0.read().values() {
                peer.outbox.push(None, frame.clone());
            }
        }
    }

    fn reaches(&self, to: &Name) -> bool {
        self.0.read().get(to).is_some_and(|peer| peer.is_connected())
    }

    fn troubles(&self) -> Vec<Trouble> {
        let trouble = |peer: Arc<Peer>| {
            let PeerStatus { name, address, sends, hears, trouble, .. } = peer.status();
            let why = match (sends, hears) {
                (false, _) => trouble?,
                (true, true) => return None,
                (true, false) => {
                    format!("{address} is reachable, but does not connect to this node at {}", self.0.advertised)
                }
            };
            Some(Trouble::new(Some(name), why))
        };
        self.0.peers().into_iter().filter_map(trouble).collect()
    }

    fn metrics(&self) -> ChannelMetrics {
        let mut metrics = ChannelMetrics { inbox_lost: self.0.deliver.lost(), ..ChannelMetrics::default() };
        for peer in self.0.peers() {
            let status = peer.status();
            metrics.connected += usize::from(status.sends);
            metrics.reconnects += status.connections.saturating_sub(1);
            metrics.frames_sent += status.frames_sent;
            metrics.frames_lost += status.frames_lost;
            metrics.frames_waiting += status.frames_waiting;
        }
        metrics
    }

    fn close(&self) {
        self.0.close();
    }
}

impl Drop for TcpPort {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Completes and validates a node's advertised address. `:PORT` refers to the IP address that the node connected from.
pub(super) fn whole_address(announced: &str, from: SocketAddr) -> Option<String> {
    let address = match announced.strip_prefix(':') {
        Some(port) => SocketAddr::new(from.ip().to_canonical(), port.parse().ok()?).to_string(),
        None => announced.into(),
    };
    check_address("", &address).is_ok().then_some(address)
}
