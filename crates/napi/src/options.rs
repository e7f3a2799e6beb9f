//! Parses the options of a node and its transport, and opens the node.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use conflux::channel::ChannelError;
use conflux::channel::redis::{RedisChannel, RedisOptions};
use conflux::channel::shared::ClusterKey;
use conflux::channel::tcp::{TcpChannel, TcpOptions, TlsFiles};
use conflux::channel::websocket::{WebsocketChannel, WebsocketOptions};
use conflux::keep::ContinuousBackup;
use conflux::metrics::TroubleKind;
use conflux::settings::{Needs, SETTINGS, Setting};
use conflux::timeline::HistoryLimit;
use conflux::{Container, Digest, FileDisk, MemoryChannel, Node, NodeBuilder, OpenError};
use conflux_http::bucket::backup_at;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::container::JsContainer;
use crate::effects;
use crate::job_queue::JobQueue;
use crate::log;
use crate::program::{Failed, JsProgram, ProgramOptions};

/// The longest time that a single-node cluster waits for an upgrade while opening.
const UPGRADE_WAIT: Duration = Duration::from_secs(10);

/// The options of `conflux(...)`, after validation by `options.js`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Description {
    id: String,
    program: ProgramOptions,
    cluster_size: Option<usize>,
    founders: Option<Vec<String>>,
    #[serde(default)]
    learner: bool,
    channel: ChannelOptions,
    disk: Option<String>,
    moved: bool,
    machine: Option<String>,
    election_timeout: Option<Range>,
    heartbeat_interval: Option<f64>,
    timeout: Option<f64>,
    request_id_time: Option<f64>,
    request_ids_max: Option<usize>,
    /// The keys of `runEffects`.
    effect_kinds: Vec<String>,
    /// The kinds of `effectTimeouts`, with their milliseconds.
    #[serde(default)]
    effect_timeouts: Vec<(String, f64)>,
    /// The values of [`SETTINGS`], by their names in Rust.
    #[serde(default)]
    settings: BTreeMap<String, u64>,
    #[serde(default)]
    audit: bool,
    /// The limit of the history on disk. It is present only together with `disk`.
    history: Option<String>,
    forget_after: Option<f64>,
    keep: Option<KeepOptions>,
    test: Option<Test>,
}

/// The options of the continuous backup.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct KeepOptions {
    location: String,
    key_file: String,
    every: Option<f64>,
    period: Option<f64>,
    /// The variables of the process. Those that a worker thread has set are not visible to Rust.
    variables: BTreeMap<String, String>,
}

impl KeepOptions {
    pub(crate) fn open(&self) -> Result<ContinuousBackup, String> {
        let variable = |name: &str| self.variables.get(name).cloned();
        let mut backup =
            backup_at(&self.location, self.key_file.as_ref(), &variable).map_err(|why| format!("keep: {why}"))?;
        if let Some(every) = self.every {
            backup = backup.every(milliseconds("keepEvery", every)?);
        }
        if let Some(period) = self.period {
            backup = backup.keep_for(milliseconds("keepFor", period)?);
        }
        Ok(backup)
    }
}

/// The options of a node of `conflux/testing`, which runs the effects of all kinds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Test {
    time: u64,
    seed: u64,
}

#[derive(Deserialize)]
struct Range {
    min: f64,
    max: f64,
}

#[derive(Deserialize)]
#[serde(tag = "name", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
enum ChannelOptions {
    Memory {
        channel_name: String,
    },
    Redis {
        url: String,
        cluster_key: Option<String>,
        ca: Option<String>,
        identity: Option<(String, String)>,
        #[serde(default)]
        insecure: bool,
    },
    Relay {
        url: String,
        cluster_key: Option<String>,
        token: Option<String>,
        ca: Option<String>,
        #[serde(default)]
        insecure: bool,
    },
    Tcp {
        listen: String,
        #[serde(default)]
        peers: BTreeMap<String, String>,
        advertise: Option<String>,
        tls: Option<Tls>,
        cluster_key: Option<String>,
        #[serde(default)]
        insecure: bool,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tls {
    cert: String,
    key: String,
    ca: String,
}

/// Returns the JSON of the table of settings, as `options.js` reads it.
pub(crate) fn settings_json() -> String {
    let describe = |Setting { name, flag, min, needs, .. }: &Setting| {
        let needs = match needs {
            Needs::Rooms => "rooms",
            Needs::Effects => "effects",
        };
        serde_json::json!({"key": name, "flag": flag, "min": min, "needs": needs})
    };
    serde_json::Value::from_iter(SETTINGS.iter().map(describe)).to_string()
}

fn milliseconds(name: &str, time: f64) -> Result<Duration, String> {
    Duration::try_from_secs_f64(time / 1000.0)
        .map_err(|_| format!("{name} is {time}, which is not a valid number of milliseconds"))
}

/// Returns the in-process channel with this name, creating it on first use.
fn memory_channel(name: String) -> MemoryChannel {
    static CHANNELS: LazyLock<Mutex<HashMap<String, MemoryChannel>>> = LazyLock::new(Mutex::default);
    CHANNELS.lock().unwrap_or_else(PoisonError::into_inner).entry(name).or_default().clone()
}

fn cluster_key(key: Option<String>) -> Result<Option<ClusterKey>, String> {
    key.map(|key| ClusterKey::new(key).map_err(|error| format!("clusterKey: {error}"))).transpose()
}

pub(crate) fn file_disk(directory: &str, moved: bool, machine: Option<String>) -> FileDisk {
    machine.into_iter().fold(FileDisk::new(directory).moved(moved), FileDisk::machine)
}

/// The builder of a node whose container runs in JavaScript.
type JsNodeBuilder = NodeBuilder<JsContainer>;

impl ChannelOptions {
    /// Adds the channel to `builder`. One that listens is also stored in `tcp`.
    async fn open(self, builder: JsNodeBuilder, tcp: &mut Option<TcpChannel>) -> Result<JsNodeBuilder, String> {
        if !matches!(self, ChannelOptions::Memory { .. }) {
            log::start();
        }
        match self {
            ChannelOptions::Memory { channel_name } => Ok(builder.channel(memory_channel(channel_name))),
            ChannelOptions::Redis { url, cluster_key: key, ca, identity, insecure } => {
                let mut options = RedisOptions::new(url).insecure(insecure);
                if let Some(key) = cluster_key(key)? {
                    options = options.key(key);
                }
                if let Some(ca) = ca {
                    options = options.ca(ca);
                }
                if let Some((cert, key)) = identity {
                    options = options.client_certificate(cert, key);
                }
                Ok(builder.channel(RedisChannel::new(options).map_err(|error| error.to_string())?))
            }
            ChannelOptions::Relay { url, cluster_key: key, token, ca, insecure } => {
                let mut options = WebsocketOptions::new(url).insecure(insecure);
                if let Some(key) = cluster_key(key)? {
                    options = options.key(key);
                }
                if let Some(token) = token {
                    options = options.token(token);
                }
                if let Some(ca) = ca {
                    options = options.ca(ca);
                }
                Ok(builder.channel(WebsocketChannel::new(options).map_err(|error| error.to_string())?))
            }
            ChannelOptions::Tcp { listen, peers, advertise, tls, cluster_key: key, insecure } => {
                let mut options = TcpOptions::new(listen).insecure(insecure);
                if let Some(key) = cluster_key(key)? {
                    options = options.key(key);
                }
                for (name, address) in peers {
                    options = options.peer(name, address);
                }
                if let Some(address) = advertise {
                    options = options.advertise(address);
                }
                if let Some(Tls { cert, key, ca }) = tls {
                    options = options.tls(TlsFiles::new(cert, key, ca));
                }
                Ok(builder
                    .channel(tcp.insert(TcpChannel::bind(options).await.map_err(|error| error.to_string())?).clone()))
            }
        }
    }
}

/// The reason a node failed to open.
pub(crate) enum NotOpened {
    /// The server that connects the nodes is unreachable, which may be temporary.
    Unreachable(String),
    Wrong(String),
}

impl From<String> for NotOpened {
    fn from(why: String) -> Self {
        NotOpened::Wrong(why)
    }
}

/// Opens a node from its options in JSON. Also returns its channel, if that has a port.
pub(crate) async fn open(
    queue: &Arc<JobQueue>,
    node: u32,
    description: &str,
    failed: Arc<Failed>,
) -> Result<(Node<JsContainer>, Option<TcpChannel>), NotOpened> {
    let parsed: Description = serde_json::from_str(description).map_err(|error| error.to_string())?;
    let container = JsContainer::new(JsProgram::new(queue, node, parsed.program, failed.clone())?);
    let version = container.version();
    let code = container.code();
    let server = container.program().server.clone();
    let mut builder = Node::builder(container, parsed.id).audit(parsed.audit).learner(parsed.learner);
    if let Some(size) = parsed.cluster_size {
        builder = builder.cluster_size(size);
    }
    if let Some(founders) = parsed.founders {
        builder = builder.founders(founders);
    }
    if let Some(Range { min, max }) = parsed.election_timeout {
        let min = milliseconds("electionTimeout.min", min)?;
        let max = milliseconds("electionTimeout.max", max)?;
        builder = builder.election_timeout(min, max);
    }
    if let Some(interval) = parsed.heartbeat_interval {
        builder = builder.heartbeat_interval(milliseconds("heartbeatInterval", interval)?);
    }
    if let Some(timeout) = parsed.timeout {
        builder = builder.default_deadline(milliseconds("timeout", timeout)?);
    }
    let mut retention = conflux::Retention::default();
    if let Some(time) = parsed.request_id_time {
        retention.chosen_id = milliseconds("requestIdTime", time)?;
    }
    retention.chosen_ids_max = parsed.request_ids_max.unwrap_or(retention.chosen_ids_max);
    builder = builder.retention(retention);
    let jobs = queue.clone();
    let run = move |call| effects::run(jobs.clone(), node, server.clone(), call);
    builder = parsed.effect_kinds.iter().fold(builder, |builder, kind| builder.effect(kind, run.clone()));
    if let Some(Test { time, seed }) = parsed.test {
        builder = builder.test_clock(time).seed(seed).other_effects(run);
    }
    if let Some(age) = parsed.forget_after {
        builder = builder.forget_after(milliseconds("forgetAfter", age)?);
    }
    if let Some(keep) = &parsed.keep {
        builder = builder.keep(keep.open()?);
    }
    for (kind, time) in &parsed.effect_timeouts {
        builder = builder.effect_timeout(kind, milliseconds("effectTimeouts", *time)?);
    }
    builder = builder.settings(SETTINGS.iter().map(|it| (it.name, parsed.settings.get(it.name).copied())).collect());
    if let Some(directory) = parsed.disk {
        builder = builder.disk(file_disk(&directory, parsed.moved, parsed.machine));
        if let Some(limit) = parsed.history {
            let limit = limit.parse::<HistoryLimit>().map_err(|error| format!("history: {error}"))?;
            builder = builder.keep_history(Path::new(&directory).join("history"), limit);
        }
    }
    let mut tcp = None;
    let builder = parsed.channel.open(builder, &mut tcp).await?;
    let node = builder.open().await.map_err(|error| match error {
        OpenError::Channel(ChannelError::Unreachable { reason }) => NotOpened::Unreachable(reason),
        error => NotOpened::Wrong(error.to_string()),
    })?;
    // Also reduce the possibly uncommitted tail of the log, so that opening fails if this code cannot apply it.
    drop(node.provisional_state());
    // A sole voter upgrades immediately, so wait to let its first calls run on the new code.
    let deadline = Instant::now() + UPGRADE_WAIT;
    while is_about_to_upgrade(&node, version, code) && failed.get().is_none() && Instant::now() < deadline {
        sleep(Duration::from_millis(10)).await;
    }
    Ok((node, tcp))
}

fn is_about_to_upgrade(node: &Node<JsContainer>, version: u32, code: Digest) -> bool {
    let status = node.status();
    let is_refused = node.metrics().troubles.iter().any(|trouble| trouble.kind == TroubleKind::Deploy.name());
    let runs_earlier = node.editions().last().is_some_and(|edition| (edition.version, edition.code) != (version, code));
    // The list is empty for a moment after opening.
    let is_alone = status.voters.iter().all(|voter| *voter == status.id);
    runs_earlier && is_alone && status.stopped.is_none() && !is_refused
}
