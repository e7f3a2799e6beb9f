//! A channel by the publish and subscribe of a Redis server that is there anyway.
//!
//! The server is trusted with nothing but its work: nodes sign what they send with the [cluster's key](ClusterKey), and
//! take nothing that was recorded and is sent again. Nothing is stored there.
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
//! Clusters are told apart by the channel's name and, as with all that Redis keeps, by the number of the database:
//! `redis://10.0.0.9/2?channel=words` is another place than `/?channel=words`. Redis itself publishes to all databases, so
//! the number is a part of the name there (`words@2`). `rediss://` is the same over TLS.
//!
//! Redis ends the connection of a subscriber that has 32 MiB waiting. Where snapshots are larger, raise its
//! `client-output-buffer-limit pubsub`.
//!
//! Let nobody publish there who should not: what comes is measured only after the client library has read it whole, and it
//! holds what the node has not taken yet. A value can have the server's `proto-max-bulk-len`, 512 MiB unless set: set it to
//! `16mb`, which is more than any frame has, and give nodes a user of their own who alone may use the channel (`ACL SETUSER
//! … resetchannels &words*`).

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::redis::aio::{MultiplexedConnection, PubSub, PubSubStream};
use ::redis::{
    AsyncConnectionConfig, ConnectionAddr, ErrorKind, IntoConnectionInfo, RedisConnectionInfo, RedisError, RedisResult,
    Value,
};
use bytes::Bytes;
use futures_core::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::task::JoinSet;
use tokio::time::timeout;

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests begin tasks of no node")]
mod tests;

pub use super::shared::{ClusterKey, KeyError, SharedError, SharedStatus};

use super::server_tls::ServerTls;
use super::shared::envelope::{ENVELOPE_BYTES_MAX, Signer};
use super::shared::{self, Link, LinkSender, Medium, SILENCE_MAX, Stations};
use super::stream::{Stream, connect};
use super::{Attachment, Channel, ChannelError, Name};
use crate::base::address::shown;

const ANSWER_TIME: Duration = Duration::from_secs(5);

/// What a node publishes to itself, to hear whether it still hears. No envelope begins like this.
const BEAT: &[u8] = b"beat";

/// What an address must look like whose parts do not fit together.
const ESCAPED_FORM: &str = "redis://[USER:PASSWORD@]HOST[:PORT]/[DB]?channel=NAME, where PORT is a number from 1 to 65535, and \
                            #, /, ?, @, : and % in a password are written %23, %2F, %3F, %40, %3A and %25";

const FORM: &str = "redis://[USER:PASSWORD@]HOST[:PORT]/[DB]?channel=NAME, as in redis://127.0.0.1/?channel=words, or \
                    rediss:// for TLS; the name of letters, digits and -_.:/";

/// Describes a [`RedisChannel`].
#[derive(Clone)]
pub struct RedisOptions {
    address: String,
    key: Option<ClusterKey>,
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    insecure: bool,
}

impl RedisOptions {
    /// The server and the channel there: `redis://HOST:PORT/?channel=NAME`, or `rediss://` for TLS. Clusters are told apart
    /// by the channel's name and the number of the database.
    pub fn new(address: impl Into<String>) -> RedisOptions {
        RedisOptions { address: address.into(), key: None, ca: None, identity: None, insecure: false }
    }

    /// What the nodes sign with.
    pub fn key(mut self, key: ClusterKey) -> Self {
        self.key = Some(key);
        self
    }

    /// The authorities that sign the server's certificate, in a PEM file, for `rediss://`. Those of the web unless given.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// For `rediss://`: the files of a client certificate and its key, in PEM. Redis requires one unless `tls-auth-clients` is off.
    pub fn client_certificate(mut self, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((cert.into(), key.into()));
        self
    }

    /// Go without a key although the server is on another machine: whoever can publish there can be any node.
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

/// A channel by a Redis server. It serves every node that is attached through it, each with connections of its own. Clones
/// are the same channel. See the [module](self).
#[derive(Clone)]
pub struct RedisChannel {
    server: Arc<Server>,
    signer: Signer,
    stations: Arc<Stations>,
}

/// A server, and a channel there.
struct Server {
    /// `HOST:PORT`.
    address: String,
    tls: Option<ServerTls>,
    /// As whom, and into which database.
    login: RedisConnectionInfo,
    /// As in the options.
    channel: String,
    /// Where all hear: see [`place`].
    place: String,
}

/// What a channel is called on the server. Redis publishes to all databases, so the number is a part of the name. Database 0
/// has none, so that nodes hear those of earlier releases, which never wrote one. No channel's name has an `@` in it.
fn place(channel: &str, database: i64) -> String {
    if database == 0 { channel.to_owned() } else { format!("{channel}@{database}") }
}

impl RedisChannel {
    /// A channel by a server, which is not connected before a node is attached.
    ///
    /// # Errors
    /// When the address is none, when the server is on another machine and there is no key, and when the authorities' file
    /// cannot be used.
    pub fn new(options: RedisOptions) -> Result<RedisChannel, SharedError> {
        // Not as it came: there may be a password in it.
        let bad = |came: &str| SharedError::BadAddress { came: came.into(), form: FORM };
        let (url, query) = options.address.split_once('?').ok_or_else(|| bad("without ?channel="))?;
        let channel = query.strip_prefix("channel=").ok_or_else(|| bad("without ?channel="))?;
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
        if channel.is_empty() || channel.len() > 256 || !channel.chars().all(plain) {
            // Others have a password behind the name.
            return Err(bad(&query.split_once('&').map_or_else(|| shown(query), |(name, _)| format!("{name}&..."))));
        }
        let (secure, rest) = match url.split_once("://") {
            Some(("redis", rest)) => (false, rest),
            Some(("rediss", rest)) => (true, rest),
            Some((scheme, _)) => return Err(bad(scheme)),
            None => return Err(bad("without redis://")),
        };
        // TLS is not the library's: it would look for the process's provider of cryptography, of which an application may
        // have two, or none.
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
        let server = Server { address, tls, login, channel: channel.into(), place };
        Ok(RedisChannel { server: Arc::new(server), signer, stations: Arc::default() })
    }

    /// The server and the channel there, for people: without a password.
    pub fn address(&self) -> String {
        let Server { address, tls, login, channel, .. } = &*self.server;
        let scheme = if tls.is_some() { "rediss" } else { "redis" };
        let database = Some(login.db()).filter(|database| *database != 0).map(|database| database.to_string());
        format!("{scheme}://{address}/{}?channel={channel}", database.unwrap_or_default())
    }

    /// How the nodes that are attached through this channel are connected.
    pub fn status(&self) -> Vec<SharedStatus> {
        self.stations.status()
    }

    /// Detach every node, for good: who attaches afterwards gets [`ChannelError::Closed`]. Returns when what waited was sent, or a moment has passed.
    pub async fn close(&self) {
        self.stations.close().await;
    }
}

impl Channel for RedisChannel {
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>> {
        Box::pin(self.stations.attach(self.server.clone(), self.signer.clone(), name))
    }
}

// What it holds is never changed, so a panic leaves nothing half done. Its TLS options do not say so of themselves.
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

impl Server {
    /// What is published for one node only. No channel's name has a line break in it.
    fn channel_of(&self, name: &Name) -> String {
        format!("{}\n{name}", self.place)
    }

    async fn dial(&self) -> Result<Box<dyn Stream>, String> {
        let address = &self.address;
        let stream = connect(address).await?;
        match &self.tls {
            None => Ok(Box::new(stream)),
            Some(tls) => match timeout(ANSWER_TIME, tls.connect(stream)).await {
                Ok(connected) => connected.map_err(|error| format!("{address}: {error}")),
                Err(_) => Err(format!("{address} took the connection, but does not speak TLS")),
            },
        }
    }

    /// What one step of connecting comes to.
    async fn answered<T>(&self, step: impl Future<Output = RedisResult<T>>) -> Result<T, String> {
        match timeout(ANSWER_TIME, step).await {
            Ok(done) => done.map_err(|error| format!("{}: {}", self.address, told(&error))),
            Err(_) => Err(format!("{} took the connection, but said nothing", self.address)),
        }
    }

    async fn subscribe(&self, name: &Name) -> Result<Link, String> {
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(ANSWER_TIME));
        let opening = MultiplexedConnection::new_with_config(&self.login, self.dial().await?, config);
        let (mut publish, driver) = self.answered(opening).await?;
        let mut task = JoinSet::new();
        task.spawn(driver);
        let is_replica = is_replica(&mut publish).await;
        let (mut sink, stream) = self.answered(PubSub::new(&self.login, self.dial().await?)).await?.split();
        let (own, all) = (self.channel_of(name), self.place.clone());
        self.answered(sink.subscribe(&[&*all, &*own][..])).await?;
        let address = self.address.clone();
        let caution = is_replica.then(|| {
            format!(
                "{address} is a replica: nodes that are connected to its primary, or to another replica, do not hear this \
                 one; give all nodes the address of the primary"
            )
        });
        // Without the sink the subscription would end.
        let receiver = stream::unfold((stream, sink, address.clone()), |(mut stream, sink, address)| async move {
            Some((receive(&mut stream, &address).await, (stream, sink, address)))
        });
        Ok(Link {
            sender: Box::new(Sender { publish, _task: task, own, all, is_replica, address }),
            receiver: receiver.boxed(),
            caution,
        })
    }
}

/// Whether the server copies another one. What is published at a replica stays there. Servers before Redis 6 do not say.
async fn is_replica(publish: &mut MultiplexedConnection) -> bool {
    let said = ::redis::cmd("HELLO").query_async::<BTreeMap<String, Value>>(publish).await;
    said.is_ok_and(|said| said.get("role") == Some(&Value::BulkString(b"replica".to_vec())))
}

impl Medium for Server {
    fn connect<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Link, String>> {
        Box::pin(self.subscribe(name))
    }
}

/// An error on one line; of what is no Redis server, the library shows where its answer begins to be none.
fn told(error: &RedisError) -> String {
    match error.kind() {
        ErrorKind::Parse => "something answers there that is no Redis server".to_owned(),
        _ => error.to_string().split_whitespace().collect::<Vec<_>>().join(" "),
    }
}

struct Sender {
    publish: MultiplexedConnection,
    /// Drives the connection, until this is dropped.
    _task: JoinSet<()>,
    /// Where this node hears what is for it alone.
    own: String,
    /// Where all hear.
    all: String,
    is_replica: bool,
    address: String,
}

impl LinkSender for Sender {
    fn send(&mut self, batch: Vec<(Option<Name>, Bytes)>) -> BoxFuture<'_, Result<(), String>> {
        let mut pipe = ::redis::pipe();
        for (to, bytes) in batch {
            let channel = to.map_or_else(|| self.all.clone(), |to| format!("{}\n{to}", self.all));
            pipe.cmd("PUBLISH").arg(channel).arg(&*bytes).ignore();
        }
        Box::pin(async move { pipe.query_async::<()>(&mut self.publish).await.map_err(|error| told(&error)) })
    }

    fn beat(&mut self) -> BoxFuture<'_, Result<(), String>> {
        let mut publish = ::redis::cmd("PUBLISH");
        publish.arg(&self.own).arg(BEAT);
        Box::pin(async move {
            publish.query_async::<()>(&mut self.publish).await.map_err(|error| told(&error))?;
            match (self.is_replica, is_replica(&mut self.publish).await) {
                // Another one took its place: the address may lead there by now.
                (false, true) => Err(format!("{} became a replica", self.address)),
                (true, false) => Err(format!("{} became a primary", self.address)),
                _ => Ok(()),
            }
        })
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        // What was sent was answered; the connections end when they are dropped.
        Box::pin(std::future::ready(()))
    }
}

async fn receive(stream: &mut PubSubStream, address: &str) -> Result<Bytes, String> {
    loop {
        let message = match timeout(SILENCE_MAX, stream.next()).await {
            Err(_) => return Err(format!("{address} was silent for {SILENCE_MAX:?}")),
            Ok(None) => return Err(format!("{address} closed the connection")),
            Ok(Some(message)) => message,
        };
        let bytes = message.get_payload_bytes();
        // What is too long is none of ours, and not copied.
        if bytes != BEAT && bytes.len() <= ENVELOPE_BYTES_MAX {
            return Ok(Bytes::copy_from_slice(bytes));
        }
    }
}
