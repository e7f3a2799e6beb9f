//! Opens the configured transport to the other nodes: TCP, Redis or a relay.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[cfg(feature = "redis")]
use conflux::channel::redis::{RedisChannel, RedisOptions};
use conflux::channel::shared::ClusterKey;
use conflux::channel::tcp::{TcpChannel, TcpError, TcpOptions, TlsFiles};
use conflux::channel::websocket::{WebsocketChannel, WebsocketOptions};
use conflux::secret;

use super::ports::Ports;
use crate::commands::node::config::{ChannelSettings, NodeSettings};
use crate::local_cluster::node_channel::NodeChannel;
use crate::ui::exit::Refusal;

/// Binds the TCP listener, or validates the address and key of a channel that is dialed when the node opens. Also
/// returns a description of the channel.
pub(super) async fn open(settings: &NodeSettings, ports: Ports) -> Result<(NodeChannel, String), Refusal> {
    let (channel, key_file) = match &settings.medium {
        ChannelSettings::Tcp { listen, advertise, peers, tls, key_file } => {
            let key = key(key_file)?;
            let bind = async |listen: String| {
                let mut options = TcpOptions::new(listen).insecure(settings.insecure);
                for (name, address) in peers {
                    options = options.peer(&**name, address);
                }
                if let Some(address) = advertise {
                    options = options.advertise(address);
                }
                if let Some(tls) = tls {
                    options = options.tls(TlsFiles::new(&tls.cert, &tls.key, &tls.ca));
                }
                if let Some(key) = &key {
                    options = options.key(key.clone());
                }
                TcpChannel::bind(options).await
            };
            let in_use = |error: &TcpError| match error {
                TcpError::Listen { error, .. } => error.kind() == ErrorKind::AddrInUse,
                _ => false,
            };
            let (channel, taken) = ports.bind(listen, bind, in_use).await.map_err(Refusal::new)?;
            channel.check_node(&settings.id).map_err(Refusal::new)?;
            let address = taken.unwrap_or_else(|| channel.local_address().to_string());
            let with = if tls.is_some() { ", with certificates" } else { "" };
            return Ok((NodeChannel::Tcp(channel), format!("listens at {address}{with}")));
        }
        #[cfg(not(feature = "redis"))]
        ChannelSettings::Redis { .. } => return Err(Refusal::new(crate::local_cluster::node_channel::NO_REDIS)),
        #[cfg(feature = "redis")]
        ChannelSettings::Redis { url, key_file, ca, identity } => {
            let mut options = RedisOptions::new(url).insecure(settings.insecure);
            if let Some(key) = key(key_file)? {
                options = options.key(key);
            }
            if let Some(file) = ca {
                options = options.ca(file);
            }
            if let Some((cert, key)) = identity {
                options = options.client_certificate(cert, key);
            }
            (NodeChannel::Redis(RedisChannel::new(options).map_err(Refusal::new)?), key_file)
        }
        ChannelSettings::Relay { url, key_file, token_file, ca } => {
            let mut options = WebsocketOptions::new(url).insecure(settings.insecure);
            if let Some(key) = key(key_file)? {
                options = options.key(key);
            }
            if let Some(file) = token_file {
                let token = secret::read_token(file)
                    .map_err(|error| Refusal::of_file(file, &error).of_option("--room-token-file"))?;
                options = options.token(token);
            }
            if let Some(file) = ca {
                options = options.ca(file);
            }
            (NodeChannel::Relay(WebsocketChannel::new(options).map_err(Refusal::new)?), key_file)
        }
    };
    let signed = match key_file {
        Some(_) => ", signed with the cluster's key",
        None if settings.insecure => ", without a cluster key",
        None => ", signed with this user's key",
    };
    let message = format!("connects through {}{signed}", channel.address());
    Ok((channel, message))
}

fn key(file: &Option<PathBuf>) -> Result<Option<ClusterKey>, Refusal> {
    let read = |file: &Path| {
        ClusterKey::from_file(file).map_err(|error| Refusal::naming(file, &error).of_option("--cluster-key-file"))
    };
    file.as_deref().map(read).transpose()
}
