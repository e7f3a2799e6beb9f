//! The nodes of a run, the links between them, and the channel's server.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use conflux_testkit::free_port;

use super::application::Application;
use super::client::Client;
use super::medium::Medium;
use super::network::Network;
use super::options::Options;
use super::plan::Who;
use super::process::{Process, is_proper_end, last_line, lines_with};
use super::programs::Programs;
use super::record::{Ending, Life, Record};
use super::users;
use super::world::{POLL_INTERVAL, Slot, World};

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// The secret that signs webhooks, and its file. `players/receiver.mjs` reads it, too.
const EFFECT_SECRET: &str = "whsec_dGhlIHNlY3JldCBvZiBhbGwgd2ViaG9va3MgaW4gY2hhb3M=\n";
const EFFECT_SECRET_FILE: &str = "effect.secret";

/// All pages have one address, and call as fast as they can.
const GUESTS: [&str; 3] = ["--guests", "--user-rate=1000000", "--address-rate=1000000"];

/// How long a node may take to exit after SIGTERM. It waits up to 3 s for a new leader and 10 s for requests.
const END_PATIENCE: Duration = Duration::from_secs(20);

/// How long a fault waits for a leader before it targets another node.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);

pub(super) struct Cluster {
    pub(super) world: Arc<World>,
    pub(super) directory: PathBuf,
    /// The npm package's bundler, beside which a node finds the runner of server functions.
    bundler: PathBuf,
    pub(super) application: Application,
    /// The script that founded the cluster.
    pub(super) source: String,
    /// The port at which the players receive webhooks.
    pub(super) receiver_port: u16,
    /// Applies to the nodes that start from now on.
    pub(super) sending: Sending,
    pub(super) programs: Programs,
    medium: Medium,
    founders: usize,
    /// The number of nodes after the founders that have no vote.
    learners: usize,
    rooms_awake: Option<usize>,
    nodes: Vec<Node>,
    pub(super) network: Network,
    server: Server,
    pub(super) endings: Vec<Ending>,
    /// The incident files of directories that were wiped.
    wiped_incidents: Vec<String>,
}

/// Whether the cluster may send effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sending {
    /// It was never restored.
    Original,
    /// It was restored, and must send nothing.
    Unreleased,
    /// It was restored, and is released with this generation.
    Released(u64),
}

struct Node {
    process: Option<Process>,
    /// The port for connections from other nodes.
    port: u16,
    http_port: u16,
    /// `None` if the application serves no users.
    users_port: Option<u16>,
}

/// The redis-server or the relay. Unused with TCP.
struct Server {
    process: Option<Process>,
    port: u16,
}

impl Cluster {
    /// Prepares the directory, and ports for the founders, the learners and one spare node.
    pub(super) fn new(
        root: &Path,
        directory: &Path,
        programs: Programs,
        source: String,
        options: &Options,
        interrupted: Arc<AtomicBool>,
    ) -> Result<Cluster, String> {
        let medium = options.medium;
        let founders = options.nodes;
        let write = |name: &str, text: &str| {
            let file = directory.join(name);
            std::fs::write(&file, text).map_err(|error| format!("cannot write {}: {error}", file.display()))
        };
        let application = options.application;
        write(application.file(), &source)?;
        write(EFFECT_SECRET_FILE, EFFECT_SECRET)?;
        write("cluster.key", "the key of all nodes of this run\n")?;
        write(users::KEY_FILE, users::KEY)?;
        let mut nodes = Vec::new();
        for _ in 0..=options.members() {
            let users_port = application.has_users().then(free_port);
            nodes.push(Node { process: None, port: free_port(), http_port: free_port(), users_port });
        }
        let server = Server { process: None, port: free_port() };
        let targets = match medium {
            Medium::Tcp => nodes.iter().enumerate().map(|(at, node)| (Some(at), node.port)).collect(),
            Medium::Redis | Medium::Relay => vec![(None, server.port)],
        };
        let network = Network::new(nodes.len(), &targets, options.weather)?;
        let slots = nodes.iter().zip(NAMES).map(|(node, name)| Slot::new(name, Client::new(node.http_port))).collect();
        Ok(Cluster {
            world: Arc::new(World::new(options.seed, options.weather, slots, interrupted)),
            directory: directory.to_owned(),
            bundler: root.join("packages/conflux/bin/bundle.js"),
            application,
            source,
            receiver_port: free_port(),
            sending: Sending::Original,
            programs,
            medium,
            founders,
            learners: options.learners,
            rooms_awake: options.rooms_awake,
            nodes,
            network,
            server,
            endings: Vec::new(),
            wiped_incidents: Vec::new(),
        })
    }

    /// Starts the founders and the learners.
    pub(super) fn found(&mut self) -> Result<(), String> {
        self.start_server()?;
        for at in 0..self.founders + self.learners {
            self.start(at)?;
            self.world.slots[at].set_member(true);
        }
        Ok(())
    }

    pub(super) fn is_learner(&self, at: usize) -> bool {
        (self.founders..self.founders + self.learners).contains(&at)
    }

    pub(super) fn name(&self, at: usize) -> &'static str {
        NAMES[at]
    }

    pub(super) fn users_ports(&self) -> Vec<u16> {
        self.nodes.iter().filter_map(|node| node.users_port).collect()
    }

    /// Returns the slot that is not a member, if there is one.
    pub(super) fn spare(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|at| !self.world.slots[*at].is_member())
    }

    /// Returns the nodes that a fault targets.
    pub(super) fn find(&self, who: Who) -> Vec<usize> {
        let members = self.world.members();
        let from = |lot: u64, count: usize| {
            let first = usize::try_from(lot).unwrap_or(0) % members.len();
            (0..count.min(members.len())).map(|nth| members[(first + nth) % members.len()]).collect()
        };
        match who {
            Who::All => members,
            Who::Lot { count, lot } => from(lot, count),
            // If there is no leader in time, target another node instead.
            Who::Leader => self.leader().map_or_else(|| from(0, 1), |leader| vec![leader]),
        }
    }

    /// Waits for a leader and returns the one with the highest term that any node reports.
    pub(super) fn leader(&self) -> Option<usize> {
        let deadline = Instant::now() + LEADER_PATIENCE;
        loop {
            let reported = (0..self.nodes.len()).filter(|at| self.is_up(*at)).filter_map(|at| {
                let status = self.world.slots[at].client.status()?;
                let leader = status["leader"].as_str()?;
                Some((status["term"].as_u64()?, (0..self.nodes.len()).find(|at| NAMES[*at] == leader)?))
            });
            match reported.max() {
                None if Instant::now() < deadline && self.world.sleep(POLL_INTERVAL) => {}
                found => return found.map(|(_, leader)| leader),
            }
        }
    }

    pub(super) fn is_up(&self, at: usize) -> bool {
        self.nodes[at].process.is_some()
    }

    /// Starts a node unless it is running.
    pub(super) fn start(&mut self, at: usize) -> Result<(), String> {
        if self.is_up(at) {
            return Ok(());
        }
        // Only the first start of a founder founds the cluster. Other nodes join without data.
        let founds = self.world.slots[at].life() == 0 && at < self.founders;
        let program = self.programs.next(founds).to_owned();
        let process = Process::start(self.command(at, &program), &self.log(at))?;
        self.nodes[at].process = Some(process);
        self.world.slots[at].begin();
        Ok(())
    }

    fn command(&self, at: usize, program: &Path) -> Command {
        let node = &self.nodes[at];
        let mut command = Command::new(program);
        command.current_dir(&self.directory).args([
            "node",
            self.application.file(),
            "--id",
            NAMES[at],
            "--data",
            NAMES[at],
        ]);
        command.args(["--cluster-size", &self.founders.to_string()]);
        command.args(["--http", &format!("127.0.0.1:{}", node.http_port)]).env("CONFLUX_OPEN_HTTP", "1");
        command.args(self.application_flags(node));
        if self.application == Application::Chat {
            command.args(users::issuer_flags()).arg("--server=players/chat-server.mjs");
            command.env("CONFLUX_NODE", "node").env("CONFLUX_BUNDLER", &self.bundler);
            command.env("RECEIVER", format!("http://127.0.0.1:{}", self.receiver_port));
        }
        command.args(self.is_learner(at).then_some("--learner"));
        command.args(self.rooms_awake.map(|rooms| format!("--rooms-awake={rooms}")));
        match self.medium {
            Medium::Tcp => {
                // List future nodes too: a configured address takes precedence over those that other nodes announce.
                // The founders must be a majority of the list, so it lacks the spare node if learners rule that out.
                let listed = if self.learners == 0 { self.nodes.len() } else { self.founders + self.learners };
                let others = (0..listed).filter(|other| *other != at);
                let peers = others.map(|to| format!("{}={}", NAMES[to], self.network.dialled(at, Some(to))));
                command.args(["--peers", &peers.collect::<Vec<_>>().join(",")]);
                command.args(["--listen", &format!("127.0.0.1:{}", node.port)]);
                // Advertise an unused port. With the real one, peers could bypass a cut link.
                command.args(["--advertise", "127.0.0.1:1"]);
                // Release 0.1.14 cannot prove a key.
                command.args(self.programs.has_release().then_some("--insecure"));
            }
            Medium::Redis | Medium::Relay => {
                let server = self.network.dialled(at, None);
                let url = match self.medium {
                    Medium::Redis => format!("redis://{server}/?channel=ledger"),
                    _ => format!("ws://{server}/ledger"),
                };
                command.args(["--channel", &url, "--cluster-key-file", "cluster.key"]);
            }
        }
        command
    }

    fn application_flags(&self, node: &Node) -> Vec<String> {
        if self.application == Application::Ledger {
            return node.users_port.into_iter().flat_map(users::flags).collect();
        }
        let mut flags = vec!["--history=1GB".to_owned(), "--audit".to_owned()];
        flags.extend((self.application == Application::Bank).then(|| "--room-bytes-max=100000".to_owned()));
        if let Some(port) = node.users_port {
            flags.push(format!("--users=127.0.0.1:{port}"));
            flags.extend(GUESTS.map(str::to_owned));
        }
        if let Some(kind) = self.application.effect() {
            // The receiver reports any request for the first path.
            let path = if self.sending == Sending::Unreleased { "unreleased" } else { "hook" };
            flags.push(format!("--effect={kind}=http://127.0.0.1:{}/{path}", self.receiver_port));
            flags.push(format!("--effect-secret-file={EFFECT_SECRET_FILE}"));
        }
        if let Sending::Released(generation) = self.sending {
            flags.push(format!("--release-effects={generation}"));
        }
        flags
    }

    /// Kills a node with SIGKILL. Returns `false` if it was already down.
    pub(super) fn kill(&mut self, at: usize) -> Result<bool, String> {
        let Some(process) = self.take(at) else { return Ok(false) };
        process.kill().map(|_| true).map_err(|error| format!("cannot kill {}: {error}", NAMES[at]))
    }

    /// Sends SIGTERM to these nodes and waits for them to exit.
    pub(super) fn end(&mut self, all: &[usize]) -> Result<usize, String> {
        let mut ending = Vec::new();
        for at in all {
            if let Some(process) = self.take(*at) {
                process.resume();
                process.end();
                ending.push((*at, process));
            }
        }
        let count = ending.len();
        for (at, mut process) in ending {
            let status = process.wait(END_PATIENCE);
            if !status.is_some_and(|status| is_proper_end(status, &last_line(&self.log(at)))) {
                let status =
                    status.map_or_else(|| format!("still running after {END_PATIENCE:?}"), |it| it.to_string());
                self.note_ending(at, format!("{status}, after SIGTERM"));
            }
        }
        Ok(count)
    }

    /// Takes a node's process and marks its life as ended.
    fn take(&mut self, at: usize) -> Option<Process> {
        let process = self.nodes[at].process.take()?;
        self.world.slots[at].finish();
        Some(process)
    }

    /// Sends SIGSTOP. Returns `false` if the node is down.
    pub(super) fn pause(&self, at: usize) -> bool {
        self.nodes[at].process.as_ref().map(Process::pause).is_some()
    }

    /// Sends SIGCONT.
    pub(super) fn resume(&self, at: usize) {
        self.nodes[at].process.iter().for_each(Process::resume);
    }

    /// Deletes the data of a node that is down.
    pub(super) fn wipe(&mut self, at: usize) -> Result<(), String> {
        self.wiped_incidents.extend(self.files(NAMES[at], "incident-"));
        let data = self.directory.join(NAMES[at]);
        std::fs::remove_dir_all(&data).map_err(|error| format!("cannot delete {}: {error}", data.display()))
    }

    /// Waits for a removed node to exit on its own, and returns its exit code if it does.
    pub(super) fn await_end(&mut self, at: usize, patience: Duration) -> Option<i32> {
        let deadline = Instant::now() + patience;
        loop {
            let status = self.nodes[at].process.as_mut().and_then(Process::ended);
            if let Some(status) = status {
                self.take(at);
                return status.code();
            }
            if Instant::now() >= deadline || !self.world.sleep(POLL_INTERVAL) {
                return None;
            }
        }
    }

    /// Returns whether a node's log file contains `word`.
    pub(super) fn log_contains(&self, at: usize, word: &str) -> bool {
        !lines_with(&self.log(at), word).is_empty()
    }

    /// Records the nodes that have exited unexpectedly.
    pub(super) fn check_exits(&mut self) {
        for at in 0..self.nodes.len() {
            let status = self.nodes[at].process.as_mut().and_then(Process::ended);
            if let Some(status) = status {
                self.note_ending(at, status.to_string());
                self.take(at);
            }
        }
    }

    fn note_ending(&mut self, at: usize, status: String) {
        let life = Life { node: NAMES[at].to_owned(), number: self.world.slots[at].life().div_ceil(2) };
        self.endings.push(Ending { life, status, last_line: last_line(&self.log(at)) });
    }

    /// Starts the channel's server, if the channel has one.
    pub(super) fn start_server(&mut self) -> Result<(), String> {
        if self.server.process.is_some() {
            return Ok(());
        }
        let port = self.server.port.to_string();
        let mut command = match self.medium {
            Medium::Tcp => return Ok(()),
            Medium::Redis => {
                let mut redis = Command::new("redis-server");
                redis.args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--appendonly", "no"]);
                redis
            }
            Medium::Relay => {
                let mut relay = Command::new(self.programs.present());
                relay.args(["relay", "--listen", &format!("127.0.0.1:{port}")]);
                relay
            }
        };
        command.current_dir(&self.directory);
        self.server.process = Some(Process::start(command, &self.directory.join("server.log"))?);
        Ok(())
    }

    /// Kills the server with SIGKILL. Returns `false` if none is running.
    pub(super) fn kill_server(&mut self) -> Result<bool, String> {
        let Some(process) = self.server.process.take() else { return Ok(false) };
        process.kill().map(|_| true).map_err(|error| format!("cannot kill the server: {error}"))
    }

    /// Ends all faults: restores links, resumes paused nodes and starts stopped ones.
    pub(super) fn heal(&mut self) -> Result<(), String> {
        self.network.heal();
        self.check_exits();
        if self.server.process.as_mut().is_some_and(|process| process.ended().is_some()) {
            self.server.process = None;
        }
        self.start_server()?;
        for at in self.world.members() {
            self.resume(at);
            self.start(at)?;
        }
        Ok(())
    }

    /// Kills all processes with SIGKILL.
    pub(super) fn stop(&mut self) {
        for at in 0..self.nodes.len() {
            drop(self.take(at));
        }
        self.server.process = None;
    }

    pub(super) fn log(&self, at: usize) -> PathBuf {
        self.directory.join(format!("{}.log", NAMES[at]))
    }

    /// The nodes that have a snapshot on their disk.
    pub(super) fn snapshots(&self) -> Vec<&'static str> {
        NAMES.into_iter().filter(|name| !self.files(name, "snapshot-").is_empty()).collect()
    }

    /// Adds the unexpected exits, panics and incidents to a record.
    pub(super) fn record_failures(&mut self, record: &mut Record) {
        record.endings = std::mem::take(&mut self.endings);
        record.panics = self.panics();
        record.incidents = std::mem::take(&mut self.wiped_incidents);
        record.incidents.extend(NAMES.iter().flat_map(|name| self.files(name, "incident-")));
    }

    /// Returns the paths of the files in a node's data directory whose names start with `prefix`.
    fn files(&self, name: &str, prefix: &str) -> Vec<String> {
        let files = std::fs::read_dir(self.directory.join(name)).into_iter().flatten().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
        files.map(|file| file.path().display().to_string()).collect()
    }

    /// Returns the panic messages in the log files.
    fn panics(&self) -> Vec<String> {
        let logs = (0..self.nodes.len()).map(|at| self.log(at)).chain([self.directory.join("server.log")]);
        logs.flat_map(|log| {
            let lines = lines_with(&log, "panicked at");
            lines.into_iter().map(move |line| format!("{}: {line}", log.display()))
        })
        .collect()
    }
}
