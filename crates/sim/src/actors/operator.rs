//! The simulated operator, who upgrades the cluster's code by command and by rolling restarts while calls and faults
//! continue.

use std::sync::Arc;
use std::time::Duration;

use conflux::{NewEdition, Random, UpgradeError};
use tokio::time::{Instant, sleep, timeout};

use crate::actors::nemesis::close_for;
use crate::base::names::name;
use crate::base::random::{chance, pick};
use crate::cluster::World;
use crate::subject::program::{BROKEN, EditionNumber, NodeProgram};
use crate::trace::lane::TraceLane;

/// The base id of the operator's random number streams, which keeps them separate from those of other tasks.
const DRAWN_AS: u64 = 4_000_000;

/// How long the operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(4);

/// The operator's polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The simulated operator who upgrades the cluster.
struct UpgradeOperator {
    world: Arc<World>,
    random: Random,
    /// Whether all nodes have at some point had a snapshot that contains the script. From then on, they can be
    /// restarted with other script files.
    is_script_saved: bool,
}

/// The operator's task. It ends after the faults, once the last deploy has taken effect.
pub(crate) async fn operate(world: Arc<World>) {
    if !world.has_editions() {
        return;
    }
    let mut operator = UpgradeOperator { random: world.random(DRAWN_AS), world: world.clone(), is_script_saved: false };
    // Nodes with different programs cannot found a cluster.
    while world.known().logs.committed.is_empty() {
        sleep(POLL_INTERVAL).await;
    }
    for number in 1..BROKEN {
        operator.pause(4_000).await;
        if !world.is_going() {
            return;
        }
        let deployed = world.known().deployed;
        match deployed {
            NodeProgram::Rust { first, last, .. } => operator.next_program(first, last).await,
            _ => operator.next_script(number).await,
        }
    }
}

/// Raises the version of the disk and wire formats at a random time, if the cluster was founded with the previous one.
pub(crate) async fn raise_level(world: Arc<World>) {
    let mut random = world.random(DRAWN_AS + 1);
    while world.starts_low() && world.is_going() {
        sleep(Duration::from_millis(random.below(20_000))).await;
        let open = world.open_nodes();
        let Some(at) = (!open.is_empty() && world.is_going()).then(|| pick(&mut random, &open)) else { continue };
        let Some((node, _)) = world.node(at) else { continue };
        if let Ok(Ok(())) = world.process(at).spawn(async move { node.raise_format_level().await }).await {
            return world.count("format level raised");
        }
    }
}

impl UpgradeOperator {
    async fn pause(&mut self, ms_max: u64) {
        sleep(Duration::from_millis(self.random.below(ms_max))).await;
    }

    async fn next_script(&mut self, number: EditionNumber) {
        self.is_script_saved |= self.have_all_saved();
        match self.random.below(10) {
            0..3 if self.is_script_saved => {
                let before = self.runs();
                if self.deploy(NodeProgram::Script(number)).await {
                    self.await_upgrade(before, number).await;
                }
            }
            3..5 => drop(self.ask(NewEdition::former()).await),
            5 => self.ask_for(BROKEN).await,
            6 if self.is_script_saved => self.overtake(number).await,
            _ => self.ask_for(number).await,
        }
    }

    /// Restarts one node with script version `number`, supersedes that rollout with an explicit upgrade command, then
    /// restarts all nodes with that script. The history checker verifies that the restarts never upgrade the cluster to
    /// it.
    async fn overtake(&mut self, number: EditionNumber) {
        let world = self.world.clone();
        let files = NodeProgram::Script(number);
        self.roll(files, 1).await;
        self.ask(NewEdition::former()).await;
        self.roll(files, usize::MAX).await;
        let slots = world.known().slots.len();
        for node in 0..slots {
            if world.is_going() && close_for(&world, node, POLL_INTERVAL).await {
                world.count("reboot with unchanged files");
            }
        }
        self.settle().await;
    }

    async fn next_program(&mut self, first: EditionNumber, last: EditionNumber) {
        if first < last && chance(&mut self.random, 40) {
            self.roll(NodeProgram::rust(last, last), usize::MAX).await;
            return self.world.count("old version dropped");
        }
        let before = NodeProgram::rust(first, last);
        let next = NodeProgram::rust(last, last + 1);
        if !self.deploy(next).await {
            // The restarted nodes may have included all voters, so an upgrade may be in progress.
            self.settle().await;
            if self.runs() != Some(next.runs()) {
                return;
            }
            self.world.log_line(TraceLane::World, format_args!("it is too late to go back to {before:?}"));
            self.roll(next, usize::MAX).await;
        }
        self.await_upgrade((last > 0).then_some(last), next.runs()).await;
        self.world.count("upgrade of a Rust program");
        // The next program cannot read what was written before this upgrade.
        while !self.have_all_saved() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all current log entries are committed or lost, or the cluster has upgraded to code that the deployed
    /// program cannot run.
    async fn settle(&self) {
        let held = {
            let known = self.world.known();
            known.logs.shelves.iter().filter_map(|shelf| shelf.present.last()).max()
        };
        let is_open = || {
            let known = self.world.known();
            known.logs.committed.last().map(|line| line.id) < held && !known.is_outdated(known.deployed)
        };
        while is_open() {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts the nodes with a program. Returns `false` if the operator stops partway and rolls back.
    async fn deploy(&mut self, program: NodeProgram) -> bool {
        if chance(&mut self.random, 75) {
            self.roll(program, usize::MAX).await;
            return true;
        }
        let before = self.world.known().deployed;
        let some = self.random.below(self.world.schedule.settings.nodes as u64) as usize;
        self.roll(program, some).await;
        self.pause(5_000).await;
        self.roll(before, usize::MAX).await;
        self.world.count("deploy taken back");
        false
    }

    /// Restarts up to `nodes_max` nodes with a program, one at a time.
    async fn roll(&mut self, program: NodeProgram, nodes_max: usize) {
        let world = self.world.clone();
        world.log_line(TraceLane::World, format_args!("{program:?} is deployed"));
        world.known().deployed = program;
        let slots = world.known().slots.len();
        let first = self.random.below(slots as u64) as usize;
        for node in (0..slots).map(|nth| (first + nth) % slots).take(nodes_max) {
            // While an old disk is temporarily back in use, its node keeps the program it was opened with.
            while world.known().has_disk_aside {
                sleep(POLL_INTERVAL).await;
            }
            world.known().slots[node].program = program;
            let is_due = || {
                let known = world.known();
                let slot = &known.slots[node];
                let has_other = slot.life.as_ref().is_some_and(|life| life.program != slot.program);
                has_other && (slot.node.is_some() || slot.busy)
            };
            while is_due() && !close_for(&world, node, POLL_INTERVAL).await {
                sleep(POLL_INTERVAL).await;
            }
            self.pause(1_500).await;
        }
    }

    fn runs(&self) -> Option<EditionNumber> {
        self.world.known().history.editions.last()
    }

    /// Waits until the cluster has upgraded to the deployed program. Sometimes requests the upgrade instead of waiting
    /// for nodes that are down.
    async fn await_upgrade(&mut self, before: Option<EditionNumber>, edition: EditionNumber) {
        let mut asks_at = chance(&mut self.random, 25).then(|| Instant::now() + Duration::from_secs(1));
        // An earlier command that takes effect late also ends the deploy.
        while self.runs() == before {
            if asks_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.ask(NewEdition::started_with()).await;
            }
            // The trial refuses a migration as long as it would make two unique values equal.
            if self.world.subject.has_migration {
                asks_at.get_or_insert(Instant::now() + Duration::from_secs(1));
            }
            sleep(POLL_INTERVAL).await;
        }
        if self.runs() == Some(edition) {
            self.world.count("upgrade by a deploy");
        }
    }

    /// Returns whether all nodes have a snapshot that includes the last upgrade. Always `false` while a fault has
    /// temporarily swapped out a disk.
    fn have_all_saved(&self) -> bool {
        let known = self.world.known();
        !known.has_disk_aside
            && !known.history.is_converting()
            && known.slots.iter().filter(|slot| slot.node.is_some() || slot.busy).all(|slot| {
                let snapshot = known.logs.shelves[slot.disk.number].durable.snapshot.as_ref();
                snapshot.is_some_and(|taken| taken.last >= known.history.upgraded_by)
            })
    }

    /// Requests an upgrade to a script and checks the answer against the history.
    async fn ask_for(&mut self, number: EditionNumber) {
        let answer = self.ask(NewEdition::new([number].into())).await;
        let checked = match answer {
            Some(Ok(index)) => self.world.known().history.editions.reported_done(index, number),
            Some(Err(why)) => self.world.known().history.editions.reported_refused(number, &why.to_string()),
            None => Ok(()),
        };
        self.world.check(checked);
    }

    /// Requests an upgrade on a random node. Returns the upgrade's history index or the reason for refusal, or `None`
    /// if no answer arrives.
    async fn ask(&mut self, edition: NewEdition) -> Option<Result<u64, UpgradeError>> {
        let world = &self.world;
        let open = self.world.open_nodes();
        let at = (!open.is_empty()).then(|| pick(&mut self.random, &open))?;
        let (node, _) = world.node(at)?;
        let down = (0..world.schedule.settings.nodes).filter(|node| !open.contains(node));
        let edition = edition.note("operator", "");
        let edition = match chance(&mut self.random, 50) {
            true => edition.without(down.map(|node| name(node).into())),
            false => edition,
        };
        world.log_line(TraceLane::World, format_args!("{} asks for {edition:?}", node.id()));
        // Run inside the node's process. Outside of one, the code would be loaded on a real thread.
        let asked = world.process(at).spawn(async move { timeout(PATIENCE, node.upgrade(edition)).await.ok() });
        match asked.await.ok().flatten() {
            Some(Ok(edition)) => {
                world.log_line(TraceLane::World, format_args!("the upgrade is at {}", edition.index));
                world.count("upgrade");
                Some(Ok(edition.index.0))
            }
            Some(Err(why @ UpgradeError::Refused(_))) => {
                world.log_line(TraceLane::World, format_args!("the upgrade is refused: {why}"));
                world.count("upgrade refused");
                Some(Err(why))
            }
            Some(Err(UpgradeError::Deadline(..) | UpgradeError::Closed)) | None => {
                world.count("upgrade cut off");
                None
            }
        }
    }
}
