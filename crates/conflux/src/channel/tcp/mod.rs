//! A channel over TCP, for nodes in different processes and on different machines.
//!
//! Each node listens, and dials every other node that it knows. It sends frames only on connections that it dialled and
//! receives them only on connections that it accepted, so there is one connection per direction. When an unknown node
//! connects, this node learns its address, dials it back, and introduces the other nodes that it knows. A node that
//! joins later therefore needs the address of only one other node.
//!
//! A connection begins with a handshake (see [`layout`]) in which both sides identify themselves. It is refused if the
//! versions or the keys differ, another node answers at the address, a second process uses the same name, or a
//! certificate is for another name. Both sides log the reason once.
//!
//! With [certificates](TcpOptions::tls), both sides are authenticated and the traffic is encrypted. Without them, the
//! channel listens only on loopback addresses, and both sides prove a [key](TcpOptions::key), by default one that only
//! their user can read. Neither applies if the network is declared [safe](TcpOptions::insecure).
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use conflux::channel::Channel;
//! use conflux::channel::tcp::{TcpChannel, TcpOptions};
//!
//! // Port 0 is any that is free. Usually the addresses are known, and given by `TcpOptions::peer`.
//! let channel_a = TcpChannel::bind(TcpOptions::new("127.0.0.1:0")).await?;
//! let to_a = TcpOptions::new("127.0.0.1:0").peer("a", channel_a.local_address().to_string());
//! let channel_b = TcpChannel::bind(to_a).await?;
//!
//! let mut a = channel_a.attach("a".into()).await?;
//! let b = channel_b.attach("b".into()).await?;
//! b.port.send(&"a".into(), "hello".into());
//! assert_eq!(a.inbox.recv().await.unwrap().frame, "hello");
//!
//! // It did not know b, but heard from it.
//! a.port.broadcast("hello to all".into());
//! # let mut b = b;
//! assert_eq!(b.inbox.recv().await.unwrap().frame, "hello to all");
//! # Ok(()) }
//! ```

use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};

use futures_core::future::BoxFuture;
use litemap::LiteMap;
use tokio::net::{TcpListener, lookup_host};
use tokio::sync::mpsc;

mod accept;
pub(super) mod certificates;
mod dial;
mod endpoint;
mod handshake;
pub mod layout;
mod options;
mod peer;
mod proof;
pub(super) mod queue_limits;
#[cfg_attr(not(feature = "tls"), path = "tls_missing.rs")]
mod tls;
mod tls_slot;

pub use super::error::TcpError;
pub use super::key::{ClusterKey, KeyError};
pub use certificates::{CertificateName, TlsError, TlsFiles, certificate_name};
pub use options::TcpOptions;
pub use peer::PeerStatus;
pub use queue_limits::QueueLimits;

use super::{Attachment, Channel, ChannelError, Inbox, InboxLimits, Name, check_name};
use crate::channel::lock::lock;
use endpoint::{Endpoint, TcpPort};
use options::check_address;
use tls_slot::TlsSlot;

/// A channel over TCP. It serves one node at a time, and clones share the same channel. See the [module](self).
#[derive(Clone)]
pub struct TcpChannel {
    shared: Arc<TcpChannelInner>,
}

/// The part of a [`TcpChannel`] that its clones share.
struct TcpChannelInner {
    options: Arc<TcpOptions>,
    tls: Arc<TlsSlot>,
    local: SocketAddr,
    state: Mutex<TcpChannelState>,
    /// Serializes attaching a node and closing the channel.
    turn: tokio::sync::Mutex<()>,
}

/// The part of a [`TcpChannel`] that changes.
struct TcpChannelState {
    /// `None` once the channel is closed.
    listener: Option<Arc<TcpListener>>,
    /// The configured peers, including changes made after `bind`.
    peers: LiteMap<Name, String>,
    attached: Weak<Endpoint>,
    /// Closes when all background tasks of the most recently attached node have ended.
    ended: Option<mpsc::Receiver<Infallible>>,
}

impl TcpChannel {
    /// Binds the listen address. The channel neither accepts nor dials until a node is attached.
    ///
    /// # Errors
    /// Fails if an option is invalid, the certificates cannot be used, or the address is not local or is in use. Also
    /// fails if other machines could reach the address and neither `tls` nor `insecure` is set, or if the user's key is
    /// needed and can be neither read nor created.
    pub async fn bind(options: TcpOptions) -> Result<TcpChannel, TcpError> {
        let mut options = options.checked()?;
        let tls = TlsSlot::load(options.tls.clone())?;
        let listen = &options.listen;
        let resolve = |error| TcpError::Resolve { address: listen.clone(), error };
        let addresses: Vec<SocketAddr> = lookup_host(listen).await.map_err(resolve)?.collect();
        let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
        if options.tls.is_none() && !options.insecure {
            if let Some(&address) = open {
                return Err(TcpError::Insecure { address });
            }
            if options.key.is_none() {
                options.key = Some(ClusterKey::of_user()?);
            }
        }
        let bad = |error| TcpError::Listen { address: listen.clone(), error };
        let listener = TcpListener::bind(&*addresses).await.map_err(bad)?;
        let local = listener.local_addr().map_err(bad)?;
        let state = TcpChannelState {
            listener: Some(Arc::new(listener)),
            peers: options.peers.clone(),
            attached: Weak::new(),
            ended: None,
        };
        let shared = TcpChannelInner {
            options: Arc::new(options),
            tls: Arc::new(tls),
            local,
            state: Mutex::new(state),
            turn: tokio::sync::Mutex::default(),
        };
        Ok(TcpChannel { shared: Arc::new(shared) })
    }

    /// Returns the listen address, with the actual port if port 0 was requested.
    pub fn local_address(&self) -> SocketAddr {
        self.shared.local
    }

    /// Adds a peer at `HOST:PORT`, or changes its address. A disconnected peer is dialled there immediately, and a
    /// connected peer when its connection breaks.
    ///
    /// # Errors
    /// Fails if the name or the address is invalid.
    pub fn set_peer(&self, name: &str, address: impl Into<String>) -> Result<(), TcpError> {
        check_name(name).map_err(|error| TcpError::BadPeer { error: error.into() })?;
        let address = check_address(&format!("the address of {name:?}"), &address.into())?;
        let name = Name::from(name);
        let mut state = lock(&self.shared.state);
        if let Some(endpoint) = state.attached.upgrade() {
            endpoint.configure(&name, &address);
        }
        state.peers.insert(name, address);
        Ok(())
    }

    /// Checks that a node with this name could be attached. If there is a certificate, it must be issued for the name.
    ///
    /// # Errors
    /// Fails if the name is invalid or the certificate is for another node.
    pub fn check_node(&self, name: &str) -> Result<(), TcpError> {
        check_name(name).map_err(|error| TcpError::BadPeer { error: error.into() })?;
        self.shared.tls.current().map_or(Ok(()), |tls| Ok(tls.check_own_name(name)?))
    }

    /// Removes a peer. Its connections close once the queued frames are sent. The peer is added again if it still dials
    /// this node. Returns `false` if there is no such peer.
    pub fn remove_peer(&self, name: &str) -> bool {
        let mut state = lock(&self.shared.state);
        let known = state.peers.remove(name).is_some();
        let forgotten = state.attached.upgrade().is_some_and(|endpoint| endpoint.forget(&name.into()));
        known || forgotten
    }

    /// Returns the connection status of each peer, sorted by name. Empty while no node is attached.
    pub fn peers(&self) -> Vec<PeerStatus> {
        let attached = lock(&self.shared.state).attached.upgrade();
        attached.map(|endpoint| endpoint.peers().iter().map(|peer| peer.status()).collect()).unwrap_or_default()
    }

    /// Reloads the certificate files. New connections use the new certificates; open connections are unaffected.
    ///
    /// # Errors
    /// Fails if the files cannot be used. The error names the file, and the previous certificates stay in use.
    pub fn reload_tls(&self) -> Result<(), TlsError> {
        let node = lock(&self.shared.state).attached.upgrade().map(|endpoint| endpoint.name.clone());
        self.shared.tls.reload(node.as_deref())
    }

    /// Detaches the node, if any, and stops listening. Returns once the queued frames are sent (or a short timeout has
    /// passed) and the port is released.
    pub async fn close(&self) {
        let _turn = self.shared.turn.lock().await;
        let (endpoint, ended) = {
            let mut state = lock(&self.shared.state);
            state.listener = None;
            (state.attached.upgrade(), state.ended.take())
        };
        if let Some(endpoint) = endpoint {
            endpoint.close();
        }
        if let Some(mut ended) = ended {
            ended.recv().await;
        }
    }

    async fn attach_one(&self, name: Name) -> Result<Attachment, ChannelError> {
        check_name(&name)?;
        let shared = &self.shared;
        let _turn = shared.turn.lock().await;
        let ended = {
            let mut state = lock(&shared.state);
            if let Some(attached) = state.attached.upgrade().filter(|endpoint| !endpoint.is_closed()) {
                if attached.name == name {
                    return Err(ChannelError::NameTaken { name });
                }
                let reason = format!(
                    "{:?} is already attached to it, and it serves only one node: create a channel for each node",
                    attached.name
                );
                return Err(ChannelError::Unreachable { reason });
            }
            state.ended.take()
        };
        if let Some(mut ended) = ended {
            // Wait for the previous node's connections to end, or peers would treat this node as a duplicate.
            ended.recv().await;
        }
        if let Some(tls) = shared.tls.current() {
            tls.check_own_name(&name).map_err(TcpError::from)?;
        }

        let (alive, ended) = mpsc::channel(1);
        let (deliver, inbox) = Inbox::new(InboxLimits::default());
        let options = shared.options.clone();
        let tls = shared.tls.clone();
        let endpoint =
            Endpoint::new(name, options, tls, shared.advertised(), deliver, alive.clone(), |endpoint, peer, alive| {
                Box::pin(dial::keep(endpoint, peer, alive))
            });
        let endpoint = Arc::new(endpoint);
        let mut state = lock(&shared.state);
        let Some(listener) = state.listener.clone() else {
            return Err(ChannelError::Closed);
        };
        // Do this before accepting: a configured peer that connected first would be treated as a learned one.
        for (name, address) in &state.peers {
            endpoint.configure(name, address);
        }
        #[expect(clippy::disallowed_methods, reason = "a channel between processes, which no simulation has")]
        tokio::spawn(accept::accept(endpoint.clone(), listener, alive));
        state.attached = Arc::downgrade(&endpoint);
        state.ended = Some(ended);
        Ok(Attachment { port: Arc::new(TcpPort(endpoint)), inbox })
    }
}

impl TcpChannelInner {
    /// The address at which the node tells others to dial it.
    fn advertised(&self) -> String {
        match &self.options.advertise {
            Some(address) => address.clone(),
            // Listening on all interfaces: the other side uses the IP address that the connection comes from.
            None if self.local.ip().is_unspecified() => format!(":{}", self.local.port()),
            None => self.local.to_string(),
        }
    }
}

impl Channel for TcpChannel {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(self.attach_one(name))
    }

    fn configured_peers(&self) -> Vec<Name> {
        lock(&self.shared.state).peers.keys().cloned().collect()
    }
}

impl fmt::Debug for TcpChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let attached = lock(&self.shared.state).attached.upgrade().map(|endpoint| endpoint.name.clone());
        f.debug_struct("TcpChannel")
            .field("local", &self.shared.local)
            .field("attached", &attached)
            .field("tls", &self.shared.tls.current().is_some())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "sockets are real, and so is the time they take")]
mod tests;
