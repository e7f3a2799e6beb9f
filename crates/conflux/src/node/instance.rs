//! Builds a node from its container and options, and starts its tasks.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use conflux_core::bugs::{self, Bug};
use conflux_core::{Container, Digest, Incarnation, NodeName, Random};
use tokio::sync::Notify;

use crate::base::activity::Activity;
use crate::base::agreed_clock::AgreedClock;
use crate::base::notice::Notice;
use crate::base::{process, watch};
use crate::calls::call_queue::CallQueue;
use crate::calls::stalls::Stalls;
use crate::channel::Attachment;
use crate::disk::{Contents, Opened};
use crate::identity::Keeper;
use crate::member::Member;
use crate::node::core::Core;
use crate::node::discovery::peers::Founders;
use crate::node::discovery::schema::Shapes;
use crate::node::export::leave_incident_of_start;
use crate::node::handle::{Handle, Options, ROOM_LOOKUPS_MAX};
use crate::node::program::StartedProgram;
use crate::node::propose::sequencer::Sequencer;
use crate::raft::{ClusterId, Engine, beginning};
use crate::replica::local::Local;
use crate::replica::recorder::Recorder;
use crate::replica::unsent::Unsent;
use crate::signals::Board;
use crate::stop::Stop;
use crate::tables::Tables;
use crate::wire::Wire;
use conflux_core::addressing::check_room;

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
        let clock = AgreedClock::new(options.wall_clock.clone());
        let mut recorder = None;
        if let Some((directory, limit)) = options.kept_history.clone() {
            let cluster = cluster.clone();
            let clock = clock.clone();
            let opened = process::off_task(move || Recorder::open(&directory, limit, cluster, clock)).await;
            recorder = Some(opened.map_err(|error| Stop::Engine(error.to_string()))??);
        }
        let unsent = options.keep.as_ref().map(|backup| Arc::new(Unsent::new(backup.queue_bytes_max())));
        let local = Arc::new(Local::new(begins_with, calls.clone(), options.history_max, recorder, unsent.clone()));
        wire.set_group(shapes.of_version(local.published.running().source.version).mark);
        // On its first start, a node has no earlier promises to verify.
        let resumes = identity.cluster != 0 && identity.starts > 1;
        let entries = contents.entries.clone();
        let snapshot = contents.snapshot.clone();
        let committed = contents.committed;
        let purged = contents.purged;
        let incident_contents = Contents { committed, purged, entries, snapshot, ..Contents::default() };
        let incident_journal = journal.clone();
        let engine = Engine::open(
            (me.clone(), resumes),
            &options.timing,
            options.compaction,
            (contents, journal),
            wire.clone(),
            cluster.clone(),
            local.clone(),
        )
        .await
        // Prefer the replica's original error to the engine's description of it.
        .map_err(|stop| local.published.stopped().unwrap_or(stop));
        if let Some(stop) = engine.as_ref().err().filter(|stop| stop.is_at_entry()) {
            let store = local.store().clone();
            let now = options.wall_clock.now_ms();
            leave_incident_of_start(
                stop,
                me.clone(),
                identity.cluster,
                incident_contents,
                incident_journal,
                store,
                now,
            )
            .await;
        }
        let engine = engine?;
        #[cfg(feature = "bugs")]
        if bugs::is(Bug::DoubleApplyAfterRestart) {
            local.apply_again();
        }
        let discovery_random = Random::new(random.next_u64());
        let start = Random::new(identity.incarnation.0 ^ identity.starts.rotate_left(32)).next_u64();
        let replica = Arc::downgrade(&local);
        let has_signal = move |room: Option<&_>, name: &str| {
            let container = replica.upgrade().map(|local| local.container());
            container.is_some_and(|it| check_room(&*it, room).is_ok() && it.users().has_signal(room, name))
        };
        let node = Handle {
            signals: Arc::new(Board::new(start, Box::new(has_signal))),
            tables: Arc::new(Tables::new(local.clone(), cluster.clone(), keeper.journal().tables_file())),
            room_lookups: process::ThreadLimit::new(ROOM_LOOKUPS_MAX),
            activity: Activity::new(me.name.clone(), clock.clone(), start ^ session),
            clock,
            stalls: Stalls::default(),
            unsent,
            precautions: Arc::default(),
            founding_obstacle: Notice::default(),
            options,
            program: StartedProgram::of(&container, &identity),
            keeper,
            wire,
            engine: Arc::new(engine),
            published: local.published.clone(),
            replica: local.clone(),
            calls: calls.clone(),
            cluster,
            wake,
            batches: Mutex::new((0, Random::new(random.next_u64()))),
            stopped: watch::channel(None).0,
            halting: AtomicBool::new(false),
        };
        let core = Arc::new(Core::new(node, founders, discovery_random, shapes));
        // The node must still have the source that it joined with, or its batches as leader would stop all other nodes.
        // A snapshot takes precedence, because the cluster may have upgraded since.
        if !has_snapshot {
            identity.check_source(&*container)?;
            if let Some(joined) = identity.source.filter(|_| identity.cluster != 0) {
                core.discovery.begin_as(joined);
            }
        }
        core.discovery.finish_founding().await?;
        // From here on everything runs in tasks.
        local.allow_blocking();
        let sequencer = Sequencer {
            proposer: core.proposer.clone(),
            clocks: core.clocks.clone(),
            local: local.clone(),
            calls: calls.clone(),
        };
        core.start(inbox, Box::pin(sequencer.propose_batches()));
        Ok(Instance { core, local, calls })
    }
}
