//! Sets up this program's node, either standalone or in a cluster.

use std::collections::HashSet;

use conflux::channel::tcp::{TcpChannel, TcpOptions, TlsFiles};
use conflux::{FileDisk, MemoryChannel, Node};

use crate::options::Options;
use crate::site::Site;

/// Opens the node from its data directory.
pub(crate) async fn open(options: &Options) -> Result<Node<Site>, String> {
    let mut disk = FileDisk::new(&options.data).moved(options.moved);
    if let Some(machine) = &options.machine {
        disk = disk.machine(machine);
    }
    let builder = Node::builder(Site, &options.id).disk(disk);
    let builder = if options.peers.is_empty() {
        builder.cluster_size(1).channel(MemoryChannel::new())
    } else {
        let own = options.peers.iter().find(|(name, _)| *name == options.id);
        let mut names = HashSet::new();
        if let Some((name, _)) = options.peers.iter().find(|(name, _)| !names.insert(name)) {
            return Err(format!("--peers names {name:?} twice"));
        }
        let (_, listen) = own.ok_or_else(|| format!("--peers does not name this node, which is {:?}", options.id))?;
        let mut channel = TcpOptions::new(listen).insecure(options.insecure);
        for (name, address) in options.peers.iter().filter(|(name, _)| *name != options.id) {
            channel = channel.peer(name.clone(), address);
        }
        if let Some(address) = &options.advertise {
            channel = channel.advertise(address);
        }
        if let (Some(cert), Some(key), Some(ca)) = (&options.tls_cert, &options.tls_key, &options.tls_ca) {
            channel = channel.tls(TlsFiles::new(cert, key, ca));
        }
        let channel = TcpChannel::bind(channel).await.map_err(|error| error.to_string())?;
        builder.founders(options.peers.iter().map(|(name, _)| name.clone())).channel(channel)
    };
    builder.open().await.map_err(|error| error.to_string())
}
