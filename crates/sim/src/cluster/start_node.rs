//! Starts the nodes of a run, on simulated disks and in simulated processes that fail as the schedule says.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::disk::{Disk, DiskError, Keep};
use conflux::process::Process;
use conflux::{EffectError, Node, NodeBuilder, OpenError, Retention};
use tokio::time::{Instant, sleep};

use crate::base::names::name;
use crate::check::clocks::START_MS;
use crate::check::{opening_ended, stopped};
use crate::cluster::World;
use crate::cluster::disk::WatchedDisk;
use crate::cluster::disk_watch::DiskWatch;
use crate::cluster::slot::{Death, DiskMedium, NextDeath, NodeLife, SlotDisk, Strikes, is_excused};
use crate::plan::fault::kept;
use crate::plan::schedule::{SHORT_CHOSEN_ID, SHORT_SESSION};
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;
use crate::trace::lane::TraceLane;

/// A run is too short for rooms to sleep with timers that are a minute away.
const TIMER_NEAR: Duration = Duration::from_millis(1500);

impl World {
    /// Starts a node, retrying after crashes. Returns `false` if it fails to start, which is a violation unless an
    /// injected fault explains it.
    pub(crate) async fn open(self: &Arc<Self>, node: usize) -> bool {
        loop {
            self.count_losses(node);
            let (life, builder, opening) = self.prepare(node);
            let opened = life.process.spawn(builder.open()).await;
            // Cancel any crash that was scheduled for startup.
            self.spare(node, &life);
            match opened {
                Ok(Ok(opened)) if life.process.is_dead() => {
                    drop(opened);
                    self.log_line(TraceLane::Node(node), format_args!("dies as it has opened"));
                    self.count("died as it opened");
                }
                Ok(Ok(opened)) => {
                    let index = opened.state().index().0;
                    self.log_line(TraceLane::Node(node), format_args!("is open (opening {opening}), at {index}"));
                    self.check_cold_store(node, opened.status().notice.as_deref());
                    let mut known = self.known();
                    let slot = &mut known.slots[node];
                    slot.node = Some(opened);
                    slot.opening = opening;
                    slot.busy = false;
                    slot.index = index;
                    return true;
                }
                // The previous process is still shutting down.
                Ok(Err(OpenError::Disk(DiskError::InUse { .. }) | OpenError::Channel(_))) => {}
                Ok(Err(_)) | Err(_) if life.process.is_dead() => {
                    self.log_line(TraceLane::Node(node), format_args!("dies as it opens"));
                    self.count("died as it opened");
                }
                Ok(Err(error)) if self.known().is_left_behind(node, &error.to_string()) => {
                    self.log_line(TraceLane::Node(node), format_args!("needs the new program: {error}"));
                    self.count("old program refused");
                    self.known().bring_up_to_date(node);
                }
                Ok(Err(error)) => {
                    self.log_line(TraceLane::Node(node), format_args!("does not open: {error}"));
                    if !is_excused(&self.known().slots[node].excuses, &error.to_string()) {
                        self.note(stopped(name(node), &error.to_string()));
                    }
                    return false;
                }
                Err(error) => {
                    self.note(opening_ended(name(node), &error.to_string()));
                    return false;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Cancels a node's scheduled crash and disk faults.
    pub(crate) fn spare(&self, node: usize, life: &NodeLife) {
        life.process.spare();
        if let DiskMedium::Files(files, _) = &self.known().slots[node].disk.medium {
            files.heal();
        }
    }

    fn prepare(self: &Arc<Self>, node: usize) -> (NodeLife, NodeBuilder<Observed>, u64) {
        let (disk, opening, clock_ms, version_ahead, next_death) = {
            let mut known = self.known();
            known.openings += 1;
            let opening = known.openings;
            let slot = &mut known.slots[node];
            (slot.disk.clone(), opening, slot.clock_ms.clone(), slot.version_ahead, slot.next_death.take())
        };
        let death = Arc::new(Death { keep: Mutex::new(Keep::Everything), by_disk: AtomicBool::new(false) });
        let process = Arc::new(Process::new({
            let death = death.clone();
            let channel = self.channel.clone();
            let medium = disk.medium.clone();
            move || {
                channel.detach(name(node));
                if let DiskMedium::Files(files, _) = &medium
                    && !death.by_disk.load(Ordering::Relaxed)
                {
                    files.crash(*death.keep.lock().unwrap_or_else(PoisonError::into_inner));
                }
            }
        }));
        if let DiskMedium::Files(files, _) = &disk.medium {
            // The process owns the files, so a strong reference would form a cycle.
            let process = Arc::downgrade(&process);
            let death = death.clone();
            files.at_crash(move || {
                death.by_disk.store(true, Ordering::Relaxed);
                if let Some(process) = process.upgrade() {
                    process.kill();
                }
            });
        }
        if let Some(NextDeath { at, nth, keep }) = next_death {
            self.log_line(
                TraceLane::Node(node),
                format_args!("is to die as it opens, and its disk keeps {}", kept(keep)),
            );
            *death.keep.lock().unwrap_or_else(PoisonError::into_inner) = keep;
            match (at, &disk.medium) {
                (Strikes::AtDisk, DiskMedium::Files(files, _)) => files.crash_at(1 + nth, keep),
                _ => process.kill_after(nth),
            }
        }
        let program = self.known().slots[node].program;
        self.known().history.editions.started(name(node), program.runs());
        let life = NodeLife { process, death, program };
        self.known().slots[node].life = Some(life.clone());
        let builder = self.builder(node, &disk, opening, clock_ms, version_ahead);
        (life, builder, opening)
    }

    fn builder(
        self: &Arc<Self>,
        node: usize,
        disk: &SlotDisk,
        opening: u64,
        clock_ms: Arc<AtomicI64>,
        version_ahead: u32,
    ) -> NodeBuilder<Observed> {
        let settings = &self.schedule.settings;
        // This already succeeded once, for the history.
        let inner = self.subject.make().expect("the container could be made once");
        // A node of a different version takes no part in upgrades.
        let program = if version_ahead == 0 { self.known().slots[node].program } else { NodeProgram::Fixed };
        let plain = Observed::plain(inner, self.decided.clone(), program);
        // Both settings must give the same results.
        let copies_at_once = opening % 2 == 1;
        // Only rooms and users take turns.
        let has_turns = self.has_views || conflux::Container::rooms(&plain).is_some();
        let costs = Some(self.random(3_000_000).next_u64()).filter(|seed| has_turns && !seed.is_multiple_of(3));
        let has_migration = self.subject.has_migration;
        let ballast = settings.ballast;
        let container = Observed { version_ahead, ballast, copies_at_once, has_migration, costs, ..plain };
        let inner: Arc<dyn Disk> = match &disk.medium {
            DiskMedium::Memory(disk) => Arc::new(disk.clone()),
            DiskMedium::Files(_, disk) => Arc::new(disk.clone()),
        };
        let watch = Arc::new(DiskWatch { world: Arc::downgrade(self), node, disk: disk.number, opening });
        // No simulated crash damages a real file, and a killed node may still have it open, so each start gets a new one.
        let tables_file = self.tables_directory.as_ref().map(|it| it.path().join(format!("tables-{opening}")));
        let begun = Instant::now();
        let begun_ms = self.trace.now() / 1000;
        let world = Arc::downgrade(self);
        let mut builder = Node::builder(container, name(node))
            .channel(self.channel.clone())
            .disk(WatchedDisk { inner, watch, tables_file })
            .seed(self.random(2_000_000 + opening).next_u64())
            .other_effects(move |call| {
                // The delivery is not a task of the node, so it may arrive after the node has died.
                let delivery = world.upgrade().map(|world| (world.deliver)(world.clone(), node, call));
                async move {
                    let delivery = delivery.ok_or_else(|| EffectError::retry("the run is over"))?;
                    delivery.await.map_err(EffectError::retry)?
                }
            })
            .wall_clock(move || {
                let ahead = clock_ms.load(Ordering::Relaxed);
                (START_MS + begun_ms + begun.elapsed().as_millis() as u64).saturating_add_signed(ahead)
            })
            .election_timeout(
                Duration::from_millis(settings.election_ms.0),
                Duration::from_millis(settings.election_ms.1),
            )
            .heartbeat_interval(Duration::from_millis(settings.heartbeat_ms))
            .default_deadline(settings.deadline())
            .in_flight_max(settings.in_flight_max)
            .compaction(settings.compaction.0, settings.compaction.1)
            .history(settings.history)
            .digest_every(settings.digest_every);
        if self.starts_low() {
            builder = builder.lowest_format_level();
        } else if has_turns {
            // A founder may be unreachable, and the operator's imports should not have to wait for it.
            builder = builder.highest_format_level();
        }
        if let Some(rooms) = self.subject.rooms_awake {
            builder = builder.rooms_awake(rooms).timer_near(TIMER_NEAR);
        }
        if let Some(bucket) = &self.bucket {
            builder = builder.keep(bucket.backup());
        }
        if let Some(bytes) = self.subject.room_bytes_max {
            builder = builder.room_bytes_max(bytes);
        }
        if settings.short_sessions {
            let session = SHORT_SESSION;
            let chosen_id = SHORT_CHOSEN_ID;
            builder = builder.retention(Retention { session, chosen_id, ..Retention::default() });
        }
        // With only a cluster size, fewer than three nodes would not wait for each other.
        match settings.named || settings.nodes < 3 {
            true => builder.founders((0..settings.nodes).map(name)),
            false => builder.cluster_size(settings.nodes),
        }
    }
}
