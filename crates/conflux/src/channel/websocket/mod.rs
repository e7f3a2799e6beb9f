//! A channel over websockets through a relay, for nodes that can dial out but cannot accept connections.
//!
//! Every node dials a [`Relay`] and selects a room with the path of the address. The relay forwards a node's messages
//! to the other nodes in the room. The relay is trusted only to deliver messages.
//! Nodes sign them with the [cluster's key](ClusterKey) and reject replays.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use conflux::channel::Channel;
//! use conflux::channel::websocket::{Relay, RelayOptions, WebsocketChannel, WebsocketOptions};
//!
//! let relay = Relay::bind(RelayOptions::new("127.0.0.1:0")).await?;
//! let room = format!("ws://{}/words", relay.local_address());
//! let channel = WebsocketChannel::new(WebsocketOptions::new(room))?;
//! let mut a = channel.attach("a".into()).await?;
//! let b = channel.attach("b".into()).await?;
//! # for _ in 0..100 {
//! b.port.broadcast("hello".into());
//! # if a.inbox.try_recv().is_some() { return Ok(()) }
//! # tokio::time::sleep(std::time::Duration::from_millis(20)).await;
//! # }
//! # panic!("not heard");
//! # }
//! ```

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_core::future::BoxFuture;
use futures_util::stream::{self, SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::http::Uri;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

mod admission;
mod error;
mod groups;
mod relay;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests;

pub use super::shared::{ClusterKey, KeyError, SharedError, SharedStatus};
pub use relay::{Relay, RelayError, RelayOptions};

use super::server_tls::ServerTls;
use super::shared::envelope::{ENVELOPE_BYTES_MAX, Signer};
use super::shared::{self, LinkError, LinkSender, Medium, MediumLink, SILENCE_MAX, Stations};
use super::stream::{Stream, connect};
use super::{Attachment, Channel, ChannelError, Name};
use crate::base::address::shown;
use admission::token_of_user;
use error::RelayLinkError;

/// The header with the node's hex-encoded name. It lets the relay skip messages addressed to other nodes.
const NODE_HEADER: &str = "conflux-node";

const GROUP_BYTES_MAX: usize = 256;

/// Options for a [`WebsocketChannel`].
#[derive(Clone, Debug)]
pub struct WebsocketOptions {
    address: String,
    key: Option<ClusterKey>,
    token: Option<String>,
    ca: Option<PathBuf>,
    insecure: bool,
}

impl WebsocketOptions {
    /// Creates options for connecting to a relay at `ws://HOST:PORT/ROOM`, or at `wss://HOST/ROOM` behind a TLS proxy.
    /// Nodes that name the same room receive each other's messages.
    pub fn new(address: impl Into<String>) -> WebsocketOptions {
        WebsocketOptions { address: address.into(), key: None, token: None, ca: None, insecure: false }
    }

    /// Sets the key with which the nodes sign their messages. If the relay is on this machine, the default is a key that
    /// only this user can read.
    pub fn key(mut self, key: ClusterKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Sets the token that the relay requires for the room. Without `wss`, others can read it in transit. A
    /// relay without tokens that this user runs on this machine needs none.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Sets the PEM file of the CAs that may sign the relay server's certificate. The default is the web PKI roots.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// Needs no key, even for a relay on another machine. Anyone who can enter the room can then impersonate any node.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }
}

/// A channel through a relay. It serves any number of nodes, each with its own connection. Clones share the same
/// channel. See the [module](self).
#[derive(Clone)]
pub struct WebsocketChannel {
    group: Arc<RelayMedium>,
    signer: Signer,
    stations: Arc<Stations>,
}

/// How to connect to one group of a relay. The nodes in a group receive each other's messages.
struct RelayMedium {
    uri: Uri,
    /// `HOST:PORT`.
    address: String,
    token: Option<String>,
    tls: Option<ServerTls>,
}

impl WebsocketChannel {
    /// Creates the channel. It does not connect until a node is attached.
    ///
    /// # Errors
    /// Fails if the address is invalid, if the relay is on another machine and there is no key, or if the CA file
    /// cannot be used.
    pub fn new(options: WebsocketOptions) -> Result<WebsocketChannel, SharedError> {
        let bad = || SharedError::BadAddress {
            came: shown(&options.address),
            form: "ws://HOST:PORT/ROOM or wss://HOST/ROOM, as in ws://127.0.0.1:9000/words",
        };
        let (scheme, rest) = options.address.trim().split_once("://").ok_or_else(bad)?;
        let uri: Uri = format!("{}://{rest}", scheme.to_ascii_lowercase()).parse().map_err(|_| bad())?;
        let secure = match uri.scheme_str() {
            Some("ws") => false,
            Some("wss") => true,
            _ => return Err(bad()),
        };
        let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(bad)?.to_owned();
        let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
        let place = uri.path().trim_matches('/');
        if place.is_empty() || uri.path().len() > GROUP_BYTES_MAX || uri.query().is_some() {
            return Err(bad());
        }
        let signer = shared::signer(options.key.as_ref(), &host, place, options.insecure)?;
        let tls = if secure {
            let name = host.trim_start_matches('[').trim_end_matches(']').to_owned();
            Some(ServerTls::new(options.ca.as_ref(), None, name, bad)?)
        } else {
            None
        };
        let token = match options.token {
            // A node with a key of its own may lack the user's. If the relay needs that one, its refusal says so.
            None if shared::is_loopback(&host) => ClusterKey::of_user().ok().map(|key| token_of_user(&key, place)),
            token => token,
        };
        let group = RelayMedium { address: format!("{host}:{port}"), token, tls, uri };
        Ok(WebsocketChannel { group: Arc::new(group), signer, stations: Arc::default() })
    }

    /// Returns the address of the relay and the room, without any user name or password.
    pub fn address(&self) -> String {
        let uri = &self.group.uri;
        let authority = uri.authority().map(|authority| authority.as_str()).unwrap_or_default();
        let place = authority.rsplit_once('@').map_or(authority, |(_, place)| place);
        format!("{}://{place}{}", uri.scheme_str().unwrap_or_default(), uri.path())
    }

    /// Returns the connection status of each node attached through this channel.
    pub fn status(&self) -> Vec<SharedStatus> {
        self.stations.status()
    }

    /// Permanently detaches every node. Later attempts to attach fail with [`ChannelError::Closed`]. Returns once the
    /// queued frames are sent or a short timeout has passed.
    pub async fn close(&self) {
        self.stations.close().await;
    }
}

impl Channel for WebsocketChannel {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(self.stations.attach(self.group.clone(), self.signer.clone(), name))
    }
}

impl fmt::Debug for WebsocketChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebsocketChannel").field("uri", &self.address()).field("status", &self.status()).finish()
    }
}

fn limits() -> WebSocketConfig {
    WebSocketConfig::default().max_message_size(Some(ENVELOPE_BYTES_MAX)).max_frame_size(Some(ENVELOPE_BYTES_MAX))
}

type Socket = WebSocketStream<Box<dyn Stream>>;

impl RelayMedium {
    async fn dial(&self, name: &Name) -> Result<Socket, RelayLinkError> {
        let address = &self.address;
        let stream = connect(address).await?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(stream),
            Some(tls) => {
                tls.connect(stream).await.map_err(|source| RelayLinkError::Tls { address: address.clone(), source })?
            }
        };
        let node: String = name.bytes().map(|byte| format!("{byte:02x}")).collect();
        let mut request = ClientRequestBuilder::new(self.uri.clone()).with_header(NODE_HEADER, node);
        if let Some(token) = &self.token {
            request = request.with_header("Authorization", format!("Bearer {token}"));
        }
        match client_async_with_config(request, stream, Some(limits())).await {
            Ok((socket, _)) => Ok(socket),
            Err(tungstenite::Error::Http(response)) => {
                let reason = response.body().as_deref().map(String::from_utf8_lossy).unwrap_or_default();
                Err(RelayLinkError::Refused {
                    address: address.clone(),
                    status: response.status(),
                    reason: reason.trim().to_owned(),
                })
            }
            Err(source) => Err(RelayLinkError::Handshake { address: address.clone(), source }),
        }
    }
}

impl Medium for RelayMedium {
    fn connect<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<MediumLink, LinkError>> {
        Box::pin(async move {
            let (sink, stream) = self.dial(name).await?.split();
            let receiver = stream::unfold(stream, |mut stream| async move {
                let received = receive(&mut stream).await;
                Some((received.map_err(LinkError::from), stream))
            });
            Ok(MediumLink { sender: Box::new(RelaySender(sink)), receiver: receiver.boxed(), caution: None })
        })
    }
}

/// The sending half of a node's link to a relay.
struct RelaySender(SplitSink<Socket, Message>);

impl LinkSender for RelaySender {
    fn send(&mut self, batch: Vec<(Option<Name>, Bytes)>) -> BoxFuture<'_, Result<(), LinkError>> {
        Box::pin(async move {
            for (_, bytes) in batch {
                self.0.feed(Message::Binary(bytes)).await?;
            }
            self.0.flush().await.map_err(LinkError::from)
        })
    }

    fn beat(&mut self) -> BoxFuture<'_, Result<(), LinkError>> {
        // The relay answers with a pong, which keeps the connection from timing out.
        Box::pin(async move { self.0.send(Message::Ping(Bytes::new())).await.map_err(LinkError::from) })
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // The connection is dropped whether or not this succeeds.
            let _ = self.0.close().await;
        })
    }
}

async fn receive(stream: &mut SplitStream<Socket>) -> Result<Bytes, RelayLinkError> {
    loop {
        match timeout(SILENCE_MAX, stream.next()).await {
            Err(_) => return Err(RelayLinkError::Silent),
            Ok(None) => return Err(RelayLinkError::Closed),
            Ok(Some(Err(error))) => return Err(RelayLinkError::Socket(error)),
            Ok(Some(Ok(Message::Binary(bytes)))) => return Ok(bytes),
            Ok(Some(Ok(Message::Close(Some(close))))) => {
                return Err(RelayLinkError::ClosedWithReason { reason: close.reason.to_string() });
            }
            Ok(Some(Ok(_))) => {}
        }
    }
}
