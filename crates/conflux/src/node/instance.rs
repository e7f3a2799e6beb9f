//! Builds a node from its container and options, and starts its tasks.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use conflux_core::bugs::{self, Bug};
use conflux_core::{Container, Digest, Incarnation, NodeName, Random};
use tokio::sync::Notify;

use crate::base::notice::Notice;
use crate::base::offload::Offload;
use crate::base::watch;
use crate::calls::call_queue::CallQueue;
use crate::channel::Attachment;
use crate::disk::Opened;
use crate::identity::{Keeper, follows};
use crate::member::Member;
use crate::message::Source;
use crate::node::core::{Core, Options};
use crate::node::divergence::tally::Comparison;
use crate::node::health::quorum::Quorum;
use crate::node::health::unreachable::Unreachable;
use crate::node::membership::join_queue::Joining;
use crate::node::membership::peers::{Founders, Meeting};
use crate::node::propose::inbound::Inbound;
use crate::node::propose::marks::Marks;
use crate::node::read::queue::Reads;
use crate::node::upgrade::request::{StartedWith, Upgrading};
use crate::node::upgrade::schema::Shapes;
use crate::raft::{ClusterId, Engine, beginning};
use crate::replica::local::Local;
use crate::stop::Stop;
use crate::wire::Wire;

/// The node's core, together with the parts that depend on the container type.
pub(crate) struct Instance<C: Container> {
    pub(crate) core: Arc<Core>,
    pub(crate) local: Arc<Local<C>>,
    pub(crate) calls: Arc<CallQueue<C>>,
}

impl<C: Container> Clone for Instance<C> {
    fn clone(&self) -> Self {
        Instance { core: self.core.clone(), local: self.local.clone(), calls: self.calls.clone() }
    }
}

impl<C: Container> Instance<C> {
    pub(crate) async fn open(
        container: C,
        name: NodeName,
        founders: Founders,
        options: Options,
        disk: Opened,
        Attachment { port, inbox }: Attachment,
        mut random: Random,
    ) -> Result<Instance<C>, Stop> {
        let (contents, journal) = disk;
        let container = Arc::new(container);
        let has_snapshot = contents.snapshot.is_some();
        let drawn = random.next_u64();
        let of_name = bugs::is(Bug::IncarnationOfTheName).then(|| Digest::of_bytes(name.as_bytes()).0 as u64);
        let incarnation = Incarnation(of_name.unwrap_or(drawn));
        let keeper = Keeper::open(&contents, incarnation, journal.clone())?;
        let identity = keeper.get();
        let me = Member { name, incarnation: identity.incarnation };
        let cluster: ClusterId = Arc::new(AtomicU64::new(identity.cluster));
        let wire = Wire::seeded(port, crate::wire::Limits::default(), random.next_u64());
        let shapes = Shapes::of(&*container);
        let wake: Arc<Notify> = Arc::default();
        // Sessions from earlier starts may still be open under this incarnation, so the number includes the start
        // count. The random part separates it from sessions of an older copy of the data, whose count is stale.
        let session = (identity.starts << 32) + 1 + (random.next_u64() >> 34);
        let calls =
            Arc::new(CallQueue::new(me.name.clone(), me.incarnation, session, options.in_flight_max, wake.clone()));
        let begins_with = beginning(container.clone(), &contents);
        let local = Arc::new(Local::new(begins_with, calls.clone(), options.history_max));
        wire.set_group(shapes.of_version(local.published.running().source.version).mark);
        // On its first start, a node has no earlier promises to verify.
        let resumes = identity.cluster != 0 && identity.starts > 1;
        let engine = Engine::open(
            (me, resumes),
            &options.timing,
            options.compaction,
            (contents, journal),
            wire.clone(),
            cluster.clone(),
            local.clone(),
        )
        .await
        // Prefer the replica's original error to the engine's description of it.
        .map_err(|stop| local.published.stopped().unwrap_or(stop))?;
        #[cfg(feature = "bugs")]
        if bugs::is(Bug::DoubleApplyAfterRestart) {
            local.apply_again();
        }
        // Cached because every hello needs them, and reducers hold the store lock.
        let (source, codes) = {
            let mut codes = container.earlier_codes();
            // The other members may know only the digest that this node joined with.
            let joined = identity.source.map(|source| source.code).filter(|code| codes.contains(code));
            codes.push(container.code());
            (Source { version: container.version(), code: joined.unwrap_or_else(|| container.code()) }, codes)
        };
        let other = container.other_version().map(|_| {
            let container = container.clone();
            Box::new(move |it: Source| container.for_history(it.version, it.code).is_some()) as _
        });
        let (stopped, _) = watch::channel(None);
        let core = Arc::new(Core {
            meeting: Meeting::new(founders, Random::new(random.next_u64())),
            joining: Joining::default(),
            upgrading: Upgrading::new(wake.clone()),
            marks: Marks::new(wake.clone()),
            quorum: Quorum::default(),
            unreachable: Unreachable::default(),
            comparison: Comparison::default(),
            reads: Reads::default(),
            clock_notice: Notice::default(),
            waking_notice: Notice::default(),
            is_wake_failing: AtomicBool::new(false),
            inbound: Inbound::new(wake.clone()),
            meters: Arc::default(),
            first_snapshot: Mutex::default(),
            batches: Mutex::new((0, Random::new(random.next_u64()))),
            deciding: Offload::in_tasks(),
            comparing: Offload::in_tasks(),
            started_with: StartedWith { source, follows: follows(&*container), methods: container.methods() },
            other,
            own_code: container.code(),
            own_edition: container.edition(),
            codes,
            shapes,
            tasks: Mutex::default(),
            stopping: AtomicBool::new(false),
            halting: AtomicBool::new(false),
            closing: tokio::sync::Mutex::new(false),
            engine: Arc::new(engine),
            options,
            keeper,
            wire,
            published: local.published.clone(),
            replica: local.clone(),
            calls: calls.clone(),
            cluster,
            wake,
            stopped,
        });
        // The node must still have the source that it joined with, or its batches as leader would stop all other nodes.
        // A snapshot takes precedence, because the cluster may have upgraded since.
        if !has_snapshot {
            identity.check_source(&*container)?;
            if let Some(joined) = identity.source.filter(|_| identity.cluster != 0) {
                core.begin_as(joined);
            }
        }
        core.finish_founding().await?;
        // From here on everything runs in tasks.
        local.let_go_aside();
        let instance = Instance { core, local, calls };
        instance.core.start(inbox, Box::pin(instance.clone().propose_batches()));
        Ok(instance)
    }
}
