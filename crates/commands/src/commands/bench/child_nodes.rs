//! Runs the other benchmark nodes as child processes of this same program.
//!
//! A child prints its address, then reads the addresses of its peers from standard input, one per line. It exits when
//! its input closes, so it cannot outlive the parent.

use std::io::{BufRead, BufReader, Write, stdin};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

#[cfg(feature = "redis")]
use conflux::channel::redis::{RedisChannel, RedisOptions};
use conflux::channel::tcp::{TcpChannel, TcpOptions};
use conflux::{FileDisk, Node};
use conflux_core::NodeName;
use tokio::sync::mpsc;

use crate::commands::bench::args::{BenchChannel, BenchOptions};
use crate::container::factory::Factory;
use crate::local_cluster::names::name_of;
use crate::local_cluster::node_channel::NodeChannel;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;

const END_WAIT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

const LISTENS: &str = "listens at ";

/// A node in a child process. It is killed if dropped without [`end`](Self::end).
pub(super) struct ChildNode {
    pub(super) name: NodeName,
    pub(super) address: String,
    process: Child,
    input: Option<ChildStdin>,
}

impl ChildNode {
    /// Runs this program again with the same arguments plus the member's name. Blocks until the member listens.
    pub(super) fn start(name: NodeName, directory: &Path) -> Result<ChildNode, Refusal> {
        let failed = |error| Refusal::new(format!("node {name:?} cannot be run as a process: {error}"));
        let program = std::env::current_exe().map_err(failed)?;
        let mut process = Command::new(program)
            .args(std::env::args_os().skip(1))
            .args(["--member", &*name, "--member-data"])
            .arg(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(failed)?;
        let input = process.stdin.take();
        let output = process.stdout.take().expect("the child's pipe is open");
        let mut member = ChildNode { name: name.clone(), address: String::new(), process, input };
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line).map_err(failed)?;
        match line.trim().strip_prefix(LISTENS) {
            Some(address) => address.clone_into(&mut member.address),
            None => return Err(Refusal::new(format!("node {name:?} exited before it started listening"))),
        }
        Ok(member)
    }

    pub(super) fn dial(&mut self, name: &str, address: &str) -> Result<(), Refusal> {
        let input = self.input.as_mut().expect("the child has not been asked to exit");
        writeln!(input, "{name}={address}")
            .map_err(|error| Refusal::new(format!("node {:?} has exited: {error}", self.name)))
    }

    pub(super) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Closes the child's input and blocks until it exits.
    pub(super) fn end(mut self) {
        self.input = None;
        let deadline = Instant::now() + END_WAIT;
        // After the deadline, `drop` kills the child.
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for ChildNode {
    fn drop(&mut self) {
        // Harmless if the child has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Binds a loopback port, or validates the address of the Redis server.
pub(super) async fn open(channel: &BenchChannel) -> Result<NodeChannel, Refusal> {
    match channel {
        #[cfg(not(feature = "redis"))]
        BenchChannel::Redis(_) => Err(Refusal::new(crate::local_cluster::node_channel::NO_REDIS)),
        #[cfg(feature = "redis")]
        BenchChannel::Redis(url) => {
            RedisChannel::new(RedisOptions::new(url)).map(NodeChannel::Redis).map_err(Refusal::new)
        }
        BenchChannel::Tcp | BenchChannel::Memory => {
            TcpChannel::bind(TcpOptions::new("127.0.0.1:0")).await.map(NodeChannel::Tcp).map_err(Refusal::new)
        }
    }
}

/// Registers a peer's address. Only TCP needs this.
pub(super) fn dial(channel: &NodeChannel, name: &str, address: &str) -> Result<(), Refusal> {
    match channel {
        NodeChannel::Tcp(channel) => channel.set_peer(name, address).map_err(Refusal::new),
        _ => Ok(()),
    }
}

/// The child's entry point: runs the node `name` until standard input closes.
pub(super) async fn run<F: Factory>(
    factory: F,
    name: &str,
    options: &BenchOptions,
    data: &Path,
) -> Result<Exit, Refusal> {
    let channel = open(&options.channel).await?;
    say!("{LISTENS}{}", channel.address())?;
    let founders = (0..options.nodes).map(|nth| name_of(nth).to_string());
    let builder = Node::builder(factory.make()?, name).founders(founders).disk(FileDisk::new(data));
    let node = channel.give(builder).open().await.map_err(Refusal::in_flags)?;
    let mut lines = lines();
    while let Some(line) = lines.recv().await {
        let Some((name, address)) = line.split_once('=') else {
            return Err(Refusal::new(format!("{line:?} is not NAME=ADDRESS; --member is internal to `bench`")));
        };
        dial(&channel, name, address)?;
    }
    node.close().await;
    channel.close().await;
    Ok(Exit::Good)
}

/// Reads standard input on a separate thread, because such a read cannot be cancelled.
fn lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
