//! A channel over the publish/subscribe feature of an existing Redis server.
//!
//! The server is trusted only to deliver messages: nodes sign them with the [cluster's key](ClusterKey) and reject
//! replays. Nothing is stored on the server.
//!
//! ```no_run
//! # async fn f() -> Result<(), Box<dyn std::error::Error>> {
//! use conflux::channel::redis::{ClusterKey, RedisChannel, RedisOptions};
//!
//! let options = RedisOptions::new("redis://10.0.0.9/?channel=words").key(ClusterKey::from_file("cluster.key")?);
//! let channel = RedisChannel::new(options)?;
//! // Node::builder(Words, "a").cluster_size(3).channel(channel)
//! # Ok(()) }
//! ```
//!
//! Clusters are separated by channel name and, like other Redis data, by database number:
//! `redis://10.0.0.9/2?channel=words` is separate from `/?channel=words`. Redis itself publishes across all databases,
//! so the number is made part of the name on the server (`words@2`). `rediss://` is the same over TLS.
//!
//! Redis disconnects a subscriber that has 32 MiB of pending output. If snapshots are larger, raise the server's
//! `client-output-buffer-limit pubsub`.
//!
//! Restrict who can publish on the channel. The client library reads each message completely before its size can be
//! checked, and buffers the messages that the node has not yet consumed. A message can be as large as the server's
//! `proto-max-bulk-len`, 512 MiB by default. Set that to `16mb`, which exceeds any frame, and give the nodes a
//! dedicated user with exclusive access to the channel (`ACL SETUSER … resetchannels &words*`).

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::redis::aio::{MultiplexedConnection, PubSub, PubSubStream};
use ::redis::{AsyncConnectionConfig, ConnectionAddr, IntoConnectionInfo, RedisConnectionInfo, RedisResult, Value};
use bytes::Bytes;
use futures_core::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::task::JoinSet;
use tokio::time::timeout;

mod error;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests;

pub use super::shared::{ClusterKey, KeyError, SharedError, SharedStatus};

use super::server_tls::ServerTls;
use super::shared::envelope::{ENVELOPE_BYTES_MAX, Signer};
use super::shared::{self, LinkError, LinkSender, Medium, MediumLink, SILENCE_MAX, Stations};
use super::stream::{Stream, connect};
use super::{Attachment, Channel, ChannelError, Name};
use crate::base::address::shown;
use error::RedisLinkError;

const ANSWER_TIME: Duration = Duration::from_secs(5);

/// A node publishes this to itself to check that its subscription still works. No real message begins with these bytes.
const BEAT: &[u8] = b"beat";

/// The expected form, shown when the Redis library cannot parse an address.
const ESCAPED_FORM: &str = "redis://[USER:PASSWORD@]HOST[:PORT]/[DB]?channel=NAME, where PORT is a number from 1 to 65535, and \
                            #, /, ?, @, : and % in a password are written %23, %2F, %3F, %40, %3A and %25";

const FORM: &str = "redis://[USER:PASSWORD@]HOST[:PORT]/[DB]?channel=NAME, as in redis://127.0.0.1/?channel=words, or rediss:// for \
     TLS; NAME consists of letters, digits and -_.:/";

/// Options for a [`RedisChannel`].
#[derive(Clone)]
pub struct RedisOptions {
    address: String,
    key: Option<ClusterKey>,
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    insecure: bool,
}

impl RedisOptions {
    /// Creates options for a server and a channel on it: `redis://HOST:PORT/?channel=NAME`, or `rediss://` for TLS.
    /// Clusters are separated by channel name and database number.
    pub fn new(address: impl Into<String>) -> RedisOptions {
        RedisOptions { address: address.into(), key: None, ca: None, identity: None, insecure: false }
    }

    /// Sets the key with which the nodes sign their messages. If the server is on this machine, the default is a key
    /// that only this user can read.
    pub fn key(mut self, key: ClusterKey) -> Self {
        self.key = Some(key);
        self
    }

    /// For `rediss://`: sets the PEM file of the CAs that may sign the server's certificate. The default is the web PKI
    /// roots.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// For `rediss://`: sets the PEM files of a client certificate and its key. Redis requires one unless
    /// `tls-auth-clients` is off.
    pub fn client_certificate(mut self, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((cert.into(), key.into()));
        self
    }

    /// Needs no key, even for a server on another machine. Anyone who can publish there can then impersonate any node.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }
}

impl fmt::Debug for RedisOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The address may hold a password.
        f.debug_struct("RedisOptions").field("key", &self.key).field("insecure", &self.insecure).finish_non_exhaustive()
    }
}

/// A channel through a Redis server. It serves any number of nodes, each with its own connections. Clones share the
/// same channel. See the [module](self).
#[derive(Clone)]
pub struct RedisChannel {
    server: Arc<RedisMedium>,
    signer: Signer,
    stations: Arc<Stations>,
}

/// A Redis server and a channel on it.
struct RedisMedium {
    /// `HOST:PORT`.
    address: String,
    tls: Option<ServerTls>,
    /// The credentials and the database number.
    login: RedisConnectionInfo,
    /// The channel name from the options.
    channel: String,
    /// The name of the Redis channel for broadcasts, including the database number. See [`place`].
    place: String,
}

/// The name of a channel on the server. Redis publishes across all databases, so the name includes the database number.
/// Database 0 has no suffix, for compatibility with earlier releases, which never wrote one. A channel name cannot
/// contain `@`.
fn place(channel: &str, database: i64) -> String {
    if database == 0 { channel.to_owned() } else { format!("{channel}@{database}") }
}

impl RedisChannel {
    /// Creates the channel. It does not connect until a node is attached.
    ///
    /// # Errors
    /// Fails if the address is invalid, if the server is on another machine and there is no key, or if the CA file
    /// cannot be used.
    pub fn new(options: RedisOptions) -> Result<RedisChannel, SharedError> {
        // Never show the whole address: it may contain a password.
        let bad = |given: &str| SharedError::BadAddress { came: given.into(), form: FORM };
        let (url, query) = options.address.split_once('?').ok_or_else(|| bad("without ?channel="))?;
        let channel = query.strip_prefix("channel=").ok_or_else(|| bad("without ?channel="))?;
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
        if channel.is_empty() || channel.len() > 256 || !channel.chars().all(plain) {
            // Some address formats put a password after the channel name.
            return Err(bad(&query.split_once('&').map_or_else(|| shown(query), |(name, _)| format!("{name}&..."))));
        }
        let (secure, rest) = match url.split_once("://") {
            Some(("redis", rest)) => (false, rest),
            Some(("rediss", rest)) => (true, rest),
            Some((scheme, _)) => return Err(bad(scheme)),
            None => return Err(bad("without redis://")),
        };
        // TLS is not left to the Redis library, which would use the process-wide crypto provider. An application may
        // have two providers, or none.
        let info = format!("redis://{rest}").into_connection_info().map_err(|_| SharedError::BadAddress {
            came: format!("{}://...", if secure { "rediss" } else { "redis" }),
            form: ESCAPED_FORM,
        })?;
        let ConnectionAddr::Tcp(host, port) = info.addr().clone() else { return Err(bad("of another kind")) };
        let login = info.redis_settings().clone();
        let database = login.db();
        if database < 0 {
            return Err(bad(&format!("database {database}")));
        }
        let place = place(channel, database);
        let signer = shared::signer(options.key.as_ref(), &host, &place, options.insecure)?;
        let tls = match secure {
            true => Some(ServerTls::new(options.ca.as_ref(), options.identity.as_ref(), host.clone(), || bad(&host))?),
            false if options.identity.is_some() => {
                return Err(bad("redis:// with a client certificate, which needs rediss://"));
            }
            false => None,
        };
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let server = RedisMedium { address, tls, login, channel: channel.into(), place };
        Ok(RedisChannel { server: Arc::new(server), signer, stations: Arc::default() })
    }

    /// Returns the server and the channel for display, without the password.
    pub fn address(&self) -> String {
        let RedisMedium { address, tls, login, channel, .. } = &*self.server;
        let scheme = if tls.is_some() { "rediss" } else { "redis" };
        let database = Some(login.db()).filter(|database| *database != 0).map(|database| database.to_string());
        format!("{scheme}://{address}/{}?channel={channel}", database.unwrap_or_default())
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

impl Channel for RedisChannel {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(self.stations.attach(self.server.clone(), self.signer.clone(), name))
    }
}

// The TLS options are not marked unwind-safe, but they are never modified, so a panic cannot leave them inconsistent.
impl std::panic::UnwindSafe for RedisChannel {}
impl std::panic::RefUnwindSafe for RedisChannel {}

impl fmt::Debug for RedisChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisChannel")
            .field("server", &self.server.address)
            .field("place", &self.server.place)
            .field("status", &self.status())
            .finish()
    }
}

impl RedisMedium {
    /// The Redis channel for messages to one node. A configured channel name cannot contain a line break.
    fn channel_of(&self, name: &Name) -> String {
        format!("{}\n{name}", self.place)
    }

    async fn dial(&self) -> Result<Box<dyn Stream>, RedisLinkError> {
        let address = &self.address;
        let stream = connect(address).await?;
        match &self.tls {
            None => Ok(Box::new(stream)),
            Some(tls) => match timeout(ANSWER_TIME, tls.connect(stream)).await {
                Ok(connected) => connected.map_err(|source| RedisLinkError::Tls { address: address.clone(), source }),
                Err(_) => Err(RedisLinkError::TlsTimeout { address: address.clone() }),
            },
        }
    }

    /// Runs one step of connecting with a timeout.
    async fn answered<T>(&self, step: impl Future<Output = RedisResult<T>>) -> Result<T, RedisLinkError> {
        match timeout(ANSWER_TIME, step).await {
            Ok(done) => done.map_err(|source| RedisLinkError::Setup { address: self.address.clone(), source }),
            Err(_) => Err(RedisLinkError::SetupTimeout { address: self.address.clone() }),
        }
    }

    async fn subscribe(&self, name: &Name) -> Result<MediumLink, LinkError> {
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(ANSWER_TIME));
        let opening = MultiplexedConnection::new_with_config(&self.login, self.dial().await?, config);
        let (mut publish, driver) = self.answered(opening).await?;
        let mut task = JoinSet::new();
        task.spawn(driver);
        let is_replica = is_replica(&mut publish).await;
        let (mut sink, stream) = self.answered(PubSub::new(&self.login, self.dial().await?)).await?.split();
        let own = self.channel_of(name);
        let all = self.place.clone();
        self.answered(sink.subscribe(&[&*all, &*own][..])).await?;
        let address = self.address.clone();
        let caution = is_replica.then(|| {
            format!(
                "{address} is a replica: nodes that are connected to its primary, or to another replica, do not \
                 receive this node's messages; give all nodes the address of the primary"
            )
        });
        // Keep the sink alive: dropping it would end the subscription.
        let receiver = stream::unfold((stream, sink, address.clone()), |(mut stream, sink, address)| async move {
            let received = receive(&mut stream, &address).await;
            Some((received.map_err(LinkError::from), (stream, sink, address)))
        });
        Ok(MediumLink {
            sender: Box::new(RedisPublisher { publish, _task: task, own, all, is_replica, address }),
            receiver: receiver.boxed(),
            caution,
        })
    }
}

/// Whether the server is a replica. Messages published on a replica do not leave it. Servers before Redis 6 do not
/// report their role, and count as primaries.
async fn is_replica(publish: &mut MultiplexedConnection) -> bool {
    let reply = ::redis::cmd("HELLO").query_async::<BTreeMap<String, Value>>(publish).await;
    reply.is_ok_and(|reply| reply.get("role") == Some(&Value::BulkString(b"replica".to_vec())))
}

impl Medium for RedisMedium {
    fn connect<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<MediumLink, LinkError>> {
        Box::pin(self.subscribe(name))
    }
}

/// The sending half of a node's link to Redis.
struct RedisPublisher {
    publish: MultiplexedConnection,
    /// Drives the connection until the sender is dropped.
    _task: JoinSet<()>,
    /// The Redis channel for messages to this node only.
    own: String,
    /// The Redis channel for broadcasts.
    all: String,
    is_replica: bool,
    address: String,
}

impl LinkSender for RedisPublisher {
    fn send(&mut self, batch: Vec<(Option<Name>, Bytes)>) -> BoxFuture<'_, Result<(), LinkError>> {
        let mut pipe = ::redis::pipe();
        for (to, bytes) in batch {
            let channel = to.map_or_else(|| self.all.clone(), |to| format!("{}\n{to}", self.all));
            pipe.cmd("PUBLISH").arg(channel).arg(&*bytes).ignore();
        }
        Box::pin(async move {
            let published = pipe.query_async::<()>(&mut self.publish).await;
            published.map_err(|source| LinkError::from(RedisLinkError::Publish { source }))
        })
    }

    fn beat(&mut self) -> BoxFuture<'_, Result<(), LinkError>> {
        let mut publish = ::redis::cmd("PUBLISH");
        publish.arg(&self.own).arg(BEAT);
        Box::pin(async move {
            publish.query_async::<()>(&mut self.publish).await.map_err(|source| RedisLinkError::Publish { source })?;
            match (self.is_replica, is_replica(&mut self.publish).await) {
                // A failover has happened. Reconnect, because the address may now lead to the new primary.
                (false, true) => Err(LinkError::from(RedisLinkError::BecameReplica { address: self.address.clone() })),
                (true, false) => Err(LinkError::from(RedisLinkError::BecamePrimary { address: self.address.clone() })),
                _ => Ok(()),
            }
        })
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        // Every publish was already acknowledged. The connections close when they are dropped.
        Box::pin(std::future::ready(()))
    }
}

async fn receive(stream: &mut PubSubStream, address: &str) -> Result<Bytes, RedisLinkError> {
    loop {
        let message = match timeout(SILENCE_MAX, stream.next()).await {
            Err(_) => return Err(RedisLinkError::Silent { address: address.into() }),
            Ok(None) => return Err(RedisLinkError::Closed { address: address.into() }),
            Ok(Some(message)) => message,
        };
        let bytes = message.get_payload_bytes();
        // An oversized message cannot be an envelope, so it is not copied.
        if bytes != BEAT && bytes.len() <= ENVELOPE_BYTES_MAX {
            return Ok(Bytes::copy_from_slice(bytes));
        }
    }
}
