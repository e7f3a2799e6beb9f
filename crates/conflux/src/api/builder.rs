//! Configuring and opening a node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::ids::NODE_NAME_BYTES_MAX;
use conflux_core::{Code, Container, NodeName, Random, Retention, panics};
use serde_json::Value;

use crate::api::node::Node;
use crate::api::{attempt_calls, room_effect};
use crate::archive::keep::ContinuousBackup;
use crate::base::clock::WallClock;
use crate::base::options::{BadOption, Timing, written};
use crate::base::settings::{SETTINGS, Setting, Settings};
use crate::base::test_clock::TestClock;
use crate::channel::{Channel, ChannelError};
use crate::disk::history::limit::HistoryLimit;
use crate::disk::{Contents, Disk, DiskError, MemoryDisk};
use crate::identity::Identity;
use crate::message::FOUNDERS_MAX;
use crate::node::discovery::peers::Founders;
use crate::node::effect_call::{EFFECT_TIMEOUT_MAX, EffectCall, ROOM_EFFECT};
use crate::node::effect_error::EffectError;
use crate::node::handle::Options;
use crate::node::instance::Instance;
use crate::node::purge::FORGET_AFTER_MIN;
use crate::raft::{Compaction, DiskImage, Unfit};
use crate::stop::Stop;

/// Minimum for `Retention::session`, the time for which the cluster remembers an idle node's calls. Calls must finish
/// within it.
const SESSION_LIFE_MIN: Duration = Duration::from_secs(1);

/// An error from opening a node.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An option is invalid or missing.
    #[error(transparent)]
    Option(#[from] BadOption),
    /// The node could not attach to the channel.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// The disk cannot be opened.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The contents of the disk cannot be used.
    #[error("the node cannot start from its disk: {0}")]
    Stop(#[source] Stop),
}

impl From<Stop> for OpenError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Disk(error) => OpenError::Disk(error),
            stop => OpenError::Stop(stop),
        }
    }
}

/// Whether the disk is that of a cluster's member. A damaged identity counts as one, so that its own error is reported.
fn has_cluster(contents: &Contents) -> bool {
    let identity = contents.identity.as_deref().map(Identity::decode);
    identity.is_some_and(|identity| !identity.is_ok_and(|identity| identity.cluster == 0))
}

/// Configures a node. Only [`channel`](Self::channel) and one of [`cluster_size`](Self::cluster_size),
/// [`founders`](Self::founders) and [`learner`](Self::learner) are required.
pub struct NodeBuilder<C: Container> {
    container: C,
    id: String,
    size: Option<usize>,
    founders: Option<Vec<String>>,
    is_learner: bool,
    channel: Option<Arc<dyn Channel>>,
    disk: Option<Arc<dyn Disk>>,
    seed: Option<u64>,
    options: Options,
}

impl<C: Container> Node<C> {
    /// Returns a builder for a node with the given id.
    pub fn builder(container: C, id: impl Into<String>) -> NodeBuilder<C> {
        let options = Options {
            timing: Timing::default(),
            deadline: Duration::from_secs(10),
            in_flight_max: 65_536,
            history_max: 16_384,
            kept_history: None,
            audit: false,
            retention: Retention::default(),
            compaction: Compaction { batches_max: 8_192, bytes_max: 16 * 1024 * 1024 },
            digest_every: 1000,
            wall_clock: WallClock::system(),
            test_clock: None,
            forget_after: None,
            keep: None,
            timer_near: Duration::from_secs(60),
            is_seeded: false,
            first_level: None,
            upgrades_itself: false,
            effects: Vec::new(),
            other_effects: None,
            effect_timeouts: BTreeMap::new(),
            settings: Settings::default(),
        };
        let id = id.into();
        NodeBuilder {
            container,
            id,
            size: None,
            founders: None,
            is_learner: false,
            channel: None,
            disk: None,
            seed: None,
            options,
        }
    }
}

macro_rules! setters {
    ($($(#[doc = $help:literal])+ $name:ident: $type:ty $(= $default:literal)?, flag $flag:literal $value:literal, min $min:literal, needs $needs:ident;)+) => {$(
        $(#[doc = $help])+
        $(#[doc = concat!("\nDefaults to ", $default, ".")])?
        pub fn $name(mut self, value: $type) -> Self {
            self.options.settings.set(stringify!($name), value as u64);
            self
        }
    )+};
}

impl<C: Container> NodeBuilder<C> {
    /// Sets the number of founders. The first `nodes` nodes that find each other on the channel found the cluster, and
    /// later nodes join it.
    ///
    /// This is safe as long as fewer than twice as many nodes start before the cluster has formed. Otherwise, name the
    /// [`founders`](Self::founders).
    pub fn cluster_size(mut self, nodes: usize) -> Self {
        self.size = Some(nodes);
        self
    }

    /// Names the nodes that found the cluster.
    pub fn founders<S: Into<String>>(mut self, ids: impl IntoIterator<Item = S>) -> Self {
        self.founders = Some(ids.into_iter().map(Into::into).collect());
        self
    }

    /// Sets whether this node only joins a cluster that others found. It then holds the state and serves calls and views,
    /// but has no vote unless [`Node::add_member`] gives it one.
    ///
    /// A learner may have the same [`cluster_size`](Self::cluster_size) or [`founders`](Self::founders) as the voters, and
    /// does not count towards them.
    pub fn learner(mut self, is_learner: bool) -> Self {
        self.is_learner = is_learner;
        self
    }

    /// Sets the channel over which the nodes communicate.
    pub fn channel(mut self, channel: impl Channel) -> Self {
        self.channel = Some(Arc::new(channel));
        self
    }

    /// Sets the node's storage, such as a [`FileDisk`](crate::FileDisk). Defaults to a new [`MemoryDisk`].
    pub fn disk(mut self, disk: impl Disk) -> Self {
        self.disk = Some(Arc::new(disk));
        self
    }

    /// Sets how long the leader must be silent before another node takes over: a random time from `min` to `max`.
    /// Defaults to 300 to 500 ms.
    pub fn election_timeout(mut self, min: Duration, max: Duration) -> Self {
        self.options.timing.election_timeout_min = min;
        self.options.timing.election_timeout_max = max;
        self
    }

    /// Sets the interval between an idle leader's heartbeats. Defaults to 50 ms.
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.options.timing.heartbeat = interval;
        self
    }

    /// Sets the deadline for calls that have no timeout of their own. Defaults to 10 s.
    pub fn default_deadline(mut self, deadline: Duration) -> Self {
        self.options.deadline = deadline;
        self
    }

    /// Sets how many of this node's calls may be in flight at once. Further calls fail with `NeverProposed`. Defaults
    /// to 65,536.
    pub fn in_flight_max(mut self, calls: usize) -> Self {
        self.options.in_flight_max = calls;
        self
    }

    /// Sets how many committed actions are kept for slow subscribers and for reading earlier states. Defaults to
    /// 16,384.
    ///
    /// Unless the state is a persistent collection, the node copies it once per `actions / 2` actions. With 0 or a very
    /// small value, nearly every batch causes a copy.
    pub fn history(mut self, actions: usize) -> Self {
        self.options.history_max = actions;
        self
    }

    /// Also keeps past calls and states in `directory`, so that the [timeline](Node::timeline) outlives restarts and
    /// upgrades. Each node needs its own directory; by convention it is `history` inside that of its
    /// [`FileDisk`](crate::FileDisk).
    ///
    /// The node does not open if the directory is unusable. Later the files are written in the background: if that fails,
    /// the history gets a gap and the node continues. The history shrinks to keep 256 MiB and two states' worth of the disk free.
    pub fn keep_history(mut self, directory: impl Into<PathBuf>, limit: HistoryLimit) -> Self {
        self.options.kept_history = Some((directory.into(), limit));
        self
    }

    /// Records the method, arguments, caller and claims of each call in the log. Off by default, because arguments can
    /// be secret. The leader's setting applies, so give all voters the same one.
    ///
    /// Arguments and claims are left out if together they exceed 4 KiB.
    pub fn audit(mut self, is_on: bool) -> Self {
        self.options.audit = is_on;
        self
    }

    /// Makes the cluster [purge](Node::purge) continuously, so that no member keeps anything for longer than `age` after it
    /// has left the state. The history on disk then reaches back at least half as far. The leader's setting applies. `age`
    /// must be at least [`FORGET_AFTER_MIN`].
    pub fn forget_after(mut self, age: Duration) -> Self {
        self.options.forget_after = Some(age);
        self
    }

    /// Keeps a [continuous backup](crate::keep) while this node leads. Give all voters the same one.
    ///
    /// A node does not found a cluster while the bucket has a backup or cannot be listed. A restored cluster leaves the bucket
    /// alone until it is [released](Self::release_effects). [`Node::close`] waits up to 5 s for the last upload.
    pub fn keep(mut self, backup: ContinuousBackup) -> Self {
        self.options.keep = Some(backup);
        self
    }

    /// Sets how long the cluster remembers calls to detect duplicates. By default, it remembers an idle node's calls
    /// for one hour, and at most 1,048,576 caller-chosen request ids for five minutes each.
    ///
    /// The leader's setting applies. While the maximum is reached, a call with a new id fails with `NeverProposed`.
    pub fn retention(mut self, retention: Retention) -> Self {
        self.options.retention = retention;
        self
    }

    /// Lets rooms sleep unless their timer is due within this time, which must exceed one second. For tests.
    #[doc(hidden)]
    pub fn timer_near(mut self, time: Duration) -> Self {
        self.options.timer_near = time;
        self
    }

    /// Sets the number of batches or bytes above which the log is compacted into a snapshot. Defaults to 8,192 and 16
    /// MiB.
    ///
    /// If the snapshot is large, the log may grow to a quarter of its size, up to eight times these limits.
    pub fn compaction(mut self, batches: usize, bytes: usize) -> Self {
        self.options.compaction = Compaction { batches_max: batches, bytes_max: bytes };
        self
    }

    /// Sets the approximate number of actions between comparisons of the replicas' states. Defaults to 1,000.
    ///
    /// A comparison detects a diverged replica, which then copies the state of the others. It traverses the state in
    /// the background, and copies it unless it is a persistent collection. Comparisons take at most 1/250 of the time,
    /// and run at most ten times a second.
    pub fn digest_every(mut self, actions: u64) -> Self {
        self.options.digest_every = actions;
        self
    }

    /// Registers the function that runs the [effects](Container::effects) of one kind while this node leads. Give every
    /// voter the same functions.
    ///
    /// The function runs at least once for each effect, so pass [`EffectCall::key`] to the receiver to detect repeats.
    /// An attempt that takes longer than its [timeout](Self::effect_timeout) is dropped and retried.
    pub fn effect<F>(mut self, kind: &str, run: impl Fn(EffectCall) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Value, EffectError>> + Send + 'static,
    {
        self.options.effects.push((kind.into(), Arc::new(move |call| Box::pin(run(call)))));
        self
    }

    /// Like [`effect`](Self::effect), for every kind without a function. For programs that do not know the kinds in advance.
    #[doc(hidden)]
    pub fn other_effects<F>(mut self, run: impl Fn(EffectCall) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Value, EffectError>> + Send + 'static,
    {
        self.options.other_effects = Some(Arc::new(move |call| Box::pin(run(call))));
        self
    }

    /// Sets how long an attempt of one kind may take before it is dropped and retried. Defaults to 30 s, and may be up to
    /// 24 hours. The kind needs a [function](Self::effect).
    pub fn effect_timeout(mut self, kind: &str, timeout: Duration) -> Self {
        self.options.effect_timeouts.insert(kind.into(), timeout);
        self
    }

    crate::node_settings!(setters);

    /// Sets the given settings, and keeps the others.
    #[doc(hidden)]
    pub fn settings(mut self, given: Settings) -> Self {
        self.options.settings = given.or(self.options.settings);
        self
    }

    /// Derives all of the node's randomness from `seed`.
    ///
    /// For tests only: the random numbers are predictable, and if a node is opened twice with the same seed and no
    /// disk, its peers cannot tell that it lost its data.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self.options.is_seeded = true;
        self
    }

    /// Makes a newly founded cluster use the formats of the previous release. For tests.
    #[doc(hidden)]
    pub fn lowest_format_level(self) -> Self {
        self.first_format_level(conflux_core::level::LEADER_LEVEL_MIN)
    }

    /// Declares that the program upgrades its cluster whenever its files change, as `conflux dev --watch` does. The node then neither
    /// deploys the code that it was started with, nor warns that the cluster runs other code.
    #[doc(hidden)]
    pub fn upgrades_itself(mut self) -> Self {
        self.options.upgrades_itself = true;
        self
    }

    /// Makes this node lead at a format level from 3 on, unless its cluster has a higher one. Tests use that to write the
    /// data of earlier releases.
    #[doc(hidden)]
    pub fn first_format_level(mut self, level: u8) -> Self {
        self.options.first_level = Some(level);
        self
    }

    /// Makes a newly founded cluster use the newest formats even if a founder does not answer. For tests in which all
    /// nodes run this release.
    #[doc(hidden)]
    pub fn highest_format_level(self) -> Self {
        self.first_format_level(conflux_core::FORMAT_LEVEL)
    }

    /// Replaces the system's wall clock. `now_ms` returns milliseconds since the Unix epoch. For tests.
    pub fn wall_clock(mut self, now_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        self.options.wall_clock = WallClock::of(now_ms);
        self
    }

    /// Stops the cluster's clocks of a single node, until [`Node::advance_clock`] moves them.
    #[doc(hidden)]
    pub fn test_clock(mut self, start_ms: u64) -> Self {
        self.options.test_clock = Some(Arc::new(TestClock::new(start_ms)));
        self
    }

    /// Opens the node and loads the contents of its disk. The node then finds its cluster in the background.
    ///
    /// # Errors
    /// Fails if an option is invalid, the channel refuses the id, or the disk cannot be used. The message for an
    /// invalid option gives its name, its value and the allowed values.
    pub async fn open(self) -> Result<Node<C>, OpenError> {
        panics::extend_hook();
        let founders = self.founded_by()?;
        let majority = self.check_majority(&founders);
        let channel = self.channel.expect("the channel option was validated");
        let name: NodeName = self.id.into();
        let disk = self.disk.unwrap_or_else(|| Arc::new(MemoryDisk::new()));
        let opened = if disk.blocks() {
            let disk = disk.clone();
            let name = name.clone();
            let opened = crate::base::process::off_task(move || disk.open(&name)).await;
            opened.map_err(|error| Stop::Engine(error.to_string()))??
        } else {
            disk.open(&name)?
        };
        let journal = opened.1.clone();
        if !has_cluster(&opened.0) {
            majority.inspect_err(|_| journal.close())?;
        }
        let attached = match channel.attach(name.clone()).await {
            Ok(attached) => attached,
            Err(error) => {
                journal.close();
                return Err(error.into());
            }
        };
        #[expect(clippy::disallowed_methods, reason = "where no seed is given")]
        let random = Random::new(self.seed.unwrap_or_else(rand::random));
        let port = attached.port.clone();
        let opened = Instance::open(self.container, name, founders, self.options, opened, attached, random).await;
        opened.map(Node::of).inspect(room_effect::register).inspect(attempt_calls::register).map_err(|stop| {
            port.close();
            journal.close();
            stop.into()
        })
    }

    /// Checks that the options are valid and that the container can continue from the disk's contents, as
    /// [`open`](Self::open) does. Does not attach to the channel or change the contents.
    ///
    /// # Errors
    /// Returns the error that `open` would return for these checks.
    pub fn check(self) -> Result<(), OpenError> {
        let majority = self.check_majority(&self.founded_by()?);
        let Some(disk) = self.disk else { return Ok(majority?) };
        let (contents, journal) = disk.open(&self.id)?;
        if !has_cluster(&contents) {
            majority.inspect_err(|_| journal.close())?;
        }
        let identity = contents.identity.as_deref().map(Identity::decode).transpose();
        let container = Arc::new(self.container);
        let has_snapshot = contents.snapshot.is_some();
        let held = DiskImage::read(container.clone(), (contents, &*journal), Code::Same);
        journal.close();
        let identity = identity.map_err(|error| Stop::Contents("the identity".into(), error.to_string()))?;
        if let Some(identity) = identity.filter(|_| !has_snapshot) {
            identity.check_source(&*container).map_err(Stop::from)?;
        }
        match held {
            Ok(_) => Ok(()),
            Err(Unfit::Stop(stop)) => Err(stop.into()),
            Err(Unfit::Code { index, what }) => Err(Stop::Contents(format!("the state at {index}"), what).into()),
        }
    }

    /// Fails if the node and its peers are enough to found two clusters. This matters only while the node has none.
    fn check_majority(&self, founders: &Founders) -> Result<(), BadOption> {
        let Founders::Size(size) = *founders else { return Ok(()) };
        let peers = self.channel.iter().flat_map(|channel| channel.configured_peers());
        let nodes = 1 + peers.filter(|peer| **peer != *self.id).count();
        if size > nodes / 2 {
            return Ok(());
        }
        let allowed = format!(
            "this node is in no cluster yet, and with its peers there are {nodes} nodes, which could found separate \
             clusters while they cannot reach each other. Set it to {nodes}; a node that finds a running cluster joins \
             that one"
        );
        Err(BadOption::new("cluster_size", size, allowed))
    }

    fn founded_by(&self) -> Result<Founders, BadOption> {
        if self.id.is_empty() || self.id.len() > NODE_NAME_BYTES_MAX {
            let allowed = format!("it must have 1 to {NODE_NAME_BYTES_MAX} bytes");
            return Err(BadOption::new("id", &self.id, allowed));
        }
        let Options { timing, retention, deadline, in_flight_max, compaction, digest_every, .. } = &self.options;
        timing.check()?;
        if retention.session < SESSION_LIFE_MIN {
            let allowed = format!("a session must live for at least {SESSION_LIFE_MIN:?}");
            return Err(BadOption::time("retention", retention.session, allowed));
        }
        if deadline.is_zero() || *deadline > retention.session / 4 {
            let allowed = format!(
                "it must be above zero and at most a quarter of a session's life, which is {}",
                written(retention.session / 4)
            );
            return Err(BadOption::time("default_deadline", *deadline, allowed));
        }
        // Stay below the leader's limit per session, which also counts outcomes that the origin has not acknowledged
        // yet.
        let most = conflux_core::session::OUTCOMES_MAX / 2;
        if !(1..=most).contains(in_flight_max) {
            return Err(BadOption::new("in_flight_max", in_flight_max, format!("it must be 1 to {most}")));
        }
        if compaction.batches_max < 2 || compaction.bytes_max < 1024 {
            let got = (compaction.batches_max, compaction.bytes_max);
            return Err(BadOption::new("compaction", got, "it must be at least 2 batches and 1024 bytes"));
        }
        if *digest_every == 0 {
            return Err(BadOption::new("digest_every", 0, "it must be at least 1"));
        }
        for Setting { name, min, .. } in SETTINGS {
            if let Some(value) = self.options.settings.given(name).filter(|value| value < min) {
                return Err(BadOption::new(name, value, format!("it must be at least {min}")));
            }
        }
        if let Some(age) = self.options.forget_after.filter(|age| *age < FORGET_AFTER_MIN) {
            return Err(BadOption::time("forget_after", age, "it must be at least 10 s"));
        }
        self.options.keep.iter().try_for_each(ContinuousBackup::check)?;
        let mut kinds = BTreeSet::from([ROOM_EFFECT, ""]);
        if let Some((kind, _)) = self.options.effects.iter().find(|(kind, _)| !kinds.insert(kind)) {
            return Err(BadOption::new("effect", kind, "each kind needs a name of its own, and \"room\" is built in"));
        }
        for (kind, timeout) in &self.options.effect_timeouts {
            if self.options.other_effects.is_none() && self.options.effects.iter().all(|(known, _)| known != kind) {
                return Err(BadOption::new(
                    "effect_timeout",
                    kind,
                    "this kind has no function: register one with `effect`",
                ));
            }
            if timeout.is_zero() || *timeout > EFFECT_TIMEOUT_MAX {
                return Err(BadOption::time("effect_timeout", *timeout, "it must be above zero and at most 24 hours"));
            }
        }
        if let Err(allowed) = crate::tables::check(&self.container) {
            return Err(BadOption { option: "a declaration", came: "invalid".into(), allowed });
        }
        if self.channel.is_none() {
            return Err(BadOption::missing("channel", "a node must have one, MemoryChannel::new() for instance"));
        }
        match (&self.founders, self.size) {
            (Some(founders), _) if self.is_learner && founders.contains(&self.id) => {
                Err(BadOption::new("founders", founders, "it must not name a learner"))
            }
            _ if self.is_learner => Ok(Founders::Others),
            (Some(founders), None) => {
                let named: BTreeSet<NodeName> = founders.iter().map(|id| NodeName::from(id.as_str())).collect();
                let allowed = if founders.iter().any(|id| !(1..=NODE_NAME_BYTES_MAX).contains(&id.len())) {
                    format!("each name must have 1 to {NODE_NAME_BYTES_MAX} bytes")
                } else if named.len() < founders.len() {
                    "no node may be named twice".to_owned()
                } else if !(1..=FOUNDERS_MAX).contains(&named.len()) {
                    format!("it must name 1 to {FOUNDERS_MAX} nodes")
                } else {
                    return Ok(Founders::Named(named));
                };
                Err(BadOption::new("founders", founders, allowed))
            }
            (None, Some(size)) if (1..=FOUNDERS_MAX).contains(&size) => Ok(Founders::Size(size)),
            (None, Some(size)) => {
                let allowed = format!("it must be 1 to {FOUNDERS_MAX}: an odd number, usually 3 or 5");
                Err(BadOption::new("cluster_size", size, allowed))
            }
            (None, None) => Err(BadOption::missing("cluster_size", "set it, or name the founders")),
            (Some(_), Some(size)) => {
                Err(BadOption::new("cluster_size", size, "it must not be set together with founders"))
            }
        }
    }
}
