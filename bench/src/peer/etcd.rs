//! Three processes of etcd on loopback, as Debian's package `etcd-server` has it: every write is synced by a quorum before
//! it is answered. Callers put 16 bytes at keys of their own, at the leader.

use std::path::Path;
use std::process::Command;

use etcd_client::Client;
use tempfile::TempDir;

use crate::launcher::{START_WAIT, Server, Startup, free_ports};
use crate::load::{Length, Row, load};

/// How many callers share a connection.
const CALLERS_A_CONNECTION: usize = 64;

/// Runs a row on a cluster of its own.
pub(crate) async fn measure(callers: usize, length: Length) -> Result<Row, String> {
    let cluster = Cluster::start()?;
    let leader = cluster.leader().await?;
    let mut clients = Vec::new();
    for _ in 0..callers.div_ceil(CALLERS_A_CONNECTION) {
        clients.push(Client::connect([leader.as_str()], None).await.map_err(|error| error.to_string())?);
    }
    let servers: Vec<u32> = cluster.servers.iter().map(Server::id).collect();
    let row = load(callers, length, &servers, |caller| {
        let client = clients[caller % clients.len()].kv_client();
        let key = format!("caller-{caller:08}");
        move || {
            let mut client = client.clone();
            let key = key.clone();
            async move { client.put(key, [0x5a; 16], None).await.is_ok() }
        }
    });
    Ok(row.await)
}

struct Cluster {
    servers: Vec<Server>,
    /// Where clients reach them.
    addresses: Vec<String>,
    /// Goes when the servers have ended.
    _data: TempDir,
}

impl Cluster {
    fn start() -> Result<Cluster, String> {
        let data = tempfile::Builder::new().prefix("etcd-").tempdir().map_err(|error| error.to_string())?;
        let peers = free_ports::<3>()?;
        let clients = free_ports::<3>()?;
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let all: Vec<String> = peers.iter().enumerate().map(|(nth, port)| format!("n{nth}={}", url(port))).collect();
        let mut servers = Vec::new();
        for (nth, (peer, client)) in peers.iter().zip(&clients).enumerate() {
            let directory = data.path().join(format!("n{nth}"));
            servers.push(server(nth, &url(peer), &url(client), &all.join(","), &directory)?);
        }
        Ok(Cluster { servers, addresses: clients.iter().map(url).collect(), _data: data })
    }

    /// Waits for the leader. The address of it.
    async fn leader(&self) -> Result<String, String> {
        let startup = Startup::begin();
        loop {
            for address in &self.addresses {
                if let Ok(mut client) = Client::connect([address], None).await
                    && let Ok(status) = client.status().await
                    && status.leader() != 0
                    && status.header().is_some_and(|header| header.member_id() == status.leader())
                {
                    return Ok(address.clone());
                }
            }
            startup.pause_or(|| format!("etcd has no leader after {} s", START_WAIT.as_secs())).await?;
        }
    }
}

fn server(nth: usize, peer: &str, client: &str, all: &str, directory: &Path) -> Result<Server, String> {
    let mut command = Command::new("etcd");
    command
        .args(["--name", &format!("n{nth}"), "--initial-cluster", all, "--initial-cluster-state", "new"])
        .args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer])
        .args(["--listen-client-urls", client, "--advertise-client-urls", client])
        .args(["--logger", "zap", "--log-level", "error", "--data-dir"])
        .arg(directory);
    Server::start(&mut command)
        .map_err(|error| format!("cannot run etcd ({error}): `sudo apt-get install etcd-server`"))
}
