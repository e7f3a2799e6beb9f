//! Synced nodes in processes of their own, each with a port for users.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::options::{Language, Options};
use crate::launcher::{Server, Startup, free_ports};

/// The nodes end when this is dropped.
pub(crate) struct Cluster {
    nodes: Vec<Server>,
    http: Vec<u16>,
    users: Vec<u16>,
    directory: TempDir,
}

impl Cluster {
    /// Starts the bank in one of its languages.
    pub(super) async fn start(language: Language, options: &Options) -> Result<Cluster, String> {
        match language {
            Language::Rust => Cluster::of(&options.server, None, 3, &[]).await,
            Language::Script => Cluster::of(&options.conflux, Some(include_str!("bank.js")), 3, &[]).await,
        }
    }

    /// Starts `size` nodes of `program`, at most three, with the text of a script, if it needs one, and with further flags.
    pub(crate) async fn of(
        program: &Path,
        script: Option<&str>,
        size: usize,
        more: &[String],
    ) -> Result<Cluster, String> {
        let failed = |error: std::io::Error| format!("cannot create the nodes' files: {error}");
        let directory = tempfile::Builder::new().prefix("users-").tempdir().map_err(failed)?;
        if let Some(text) = script {
            fs::write(directory.path().join("bank.js"), text).map_err(failed)?;
        }
        let cannot_run = |error: std::io::Error| format!("cannot run {}: {error}", program.display());
        let program = program.canonicalize().map_err(cannot_run)?;
        let ports = free_ports::<9>()?;
        let [listen, http, users] = [0, 3, 6].map(|first| ports[first..first + size].to_vec());
        let peers = Vec::from_iter(listen.iter().enumerate().map(|(nth, port)| format!("n{nth}=127.0.0.1:{port}")));
        let peers = peers.join(",");
        let mut cluster = Cluster { nodes: Vec::new(), http, users, directory };
        for (nth, (http, users)) in cluster.http.iter().zip(&cluster.users).enumerate() {
            let log = File::create(cluster.directory.path().join(format!("n{nth}.log"))).map_err(failed)?;
            let flags = format!(
                "--id n{nth} --data n{nth} --peers {peers} --http 127.0.0.1:{http} --users 127.0.0.1:{users} --guests \
                 --cluster-size {size} --user-rate 1000000 --address-rate 1000000"
            );
            let mut command = Command::new(&program);
            command.arg("node").args(script.map(|_| "bank.js")).args(flags.split(' ')).args(more);
            command.env("BENCH_CONTAINER", "bank").env("CONFLUX_OPEN_HTTP", "1").current_dir(cluster.directory.path());
            cluster.nodes.push(Server::start_logged(&mut command, log).map_err(cannot_run)?);
        }
        let startup = Startup::begin();
        for (nth, port) in cluster.http.clone().into_iter().enumerate() {
            while let Err(why) = get(port, "/readyz").await {
                let log = cluster.directory.path().join(format!("n{nth}.log"));
                let failure = || {
                    let text = fs::read_to_string(&log).unwrap_or_default();
                    format!("node n{nth} is not ready: {why}; its log: {}", text.trim())
                };
                if !cluster.nodes[nth].is_running() {
                    return Err(failure());
                }
                startup.pause_or(failure).await?;
            }
        }
        let leader = cluster.json("/status").await?["leader"].take();
        println!("   process ids of the nodes: {:?}; leader: {leader}", cluster.pids());
        Ok(cluster)
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Server::id).collect()
    }

    /// Returns the port for a user. Users are spread evenly over the nodes.
    pub(crate) fn port_of(&self, user: u32) -> u16 {
        self.users[user as usize % self.users.len()]
    }

    pub(super) async fn balances(&self) -> Result<Vec<i64>, String> {
        let balances = self.json("/state?linearizable=true").await?["state"]["balances"].take();
        serde_json::from_value(balances).map_err(|error| format!("cannot read the balances: {error}"))
    }

    pub(crate) async fn json(&self, path: &str) -> Result<Value, String> {
        serde_json::from_str(&get(self.http[0], path).await?).map_err(|error| format!("GET {path}: {error}"))
    }
}

/// Returns the body of a response with status 200. HTTP/1.0 avoids chunked bodies.
async fn get(port: u16, path: &str) -> Result<String, String> {
    let failed = |error: std::io::Error| format!("GET {path}: {error}");
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.map_err(failed)?;
    let request = format!("GET {path} HTTP/1.0\r\nhost: 127.0.0.1:{port}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.map_err(failed)?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    match head.split(' ').nth(1).unwrap_or("no response") {
        "200" => Ok(body.to_owned()),
        status => Err(format!("GET {path}: {status} {body}")),
    }
}
