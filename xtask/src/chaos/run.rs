//! One run of the ledger: founds the cluster, starts the clients, executes the plan, heals all faults and checks the record.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::callers::{Archivist, Caller};
use super::cluster::Cluster;
use super::faults::{Faults, Halt, Tally};
use super::javascript::Script;
use super::kind::Kind;
use super::options::Options;
use super::plan::Plan;
use super::readers::Watched;
use super::record::{Call, Log, Read, Received, Record, State, Tag, UPGRADER, seconds};
use super::world::{POLL_INTERVAL, World};
use super::{check, readers, report, stores, users};
use crate::steps::Failure;

const READERS: usize = 2;
const LISTENERS: usize = 2;

/// How long the nodes may take to converge at the end.
const FINAL_PATIENCE: Duration = Duration::from_secs(30);

/// The state of a run.
pub(super) struct Run<'a> {
    options: &'a Options,
    directory: &'a Path,
    cluster: Cluster,
    world: Arc<World>,
    tally: Tally,
    /// The client that checks whether each node serves.
    prober: Caller,
}

/// The client threads.
struct Clients {
    callers: Vec<JoinHandle<Vec<Call>>>,
    archivist: JoinHandle<(Vec<Call>, Log, Vec<String>)>,
    readers: Vec<JoinHandle<(Vec<Read>, Vec<String>)>>,
    listeners: Vec<JoinHandle<Vec<Vec<Received>>>>,
    statuses: JoinHandle<Watched>,
}

impl<'a> Run<'a> {
    pub(super) fn new(directory: &'a Path, cluster: Cluster, options: &'a Options) -> Run<'a> {
        let world = cluster.world.clone();
        let prober = Caller::new(&world, options.callers + 1);
        Run { options, directory, cluster, world, tally: Tally::default(), prober }
    }

    fn faults(&mut self) -> Faults<'_> {
        Faults { cluster: &mut self.cluster, tally: &mut self.tally, prober: Some(&mut self.prober) }
    }

    /// Executes the whole run. Returns the report, or a description of what failed.
    pub(super) fn finish(mut self) -> Result<String, Failure> {
        self.cluster.found()?;
        self.faults().settle().map_err(|halt| halt.failure("the cluster was not founded"))?;
        let clients = Clients::start(&self.world, self.options.callers);
        let stores = stores::start(self.directory, &self.world)?;
        let users = users::start(self.directory, &self.cluster.users_ports())?;
        let mut broke = self.break_things();
        if broke.is_ok() && self.options.old {
            println!("     {:>7}  raises the format level", seconds(self.world.begun.elapsed()));
            broke = self.faults().raise_level().and_then(|()| self.break_things());
        }
        if matches!(broke, Err(Halt::Interrupted)) {
            return Err("interrupted".to_owned());
        }
        println!("     {:>7}  heals", seconds(self.world.begun.elapsed()));
        let healed = self.faults().settle();
        // The scripts would never finish if the cluster does not serve.
        let scripts = [stores, users].map(|script| healed.is_ok().then_some(script));
        scripts.iter().flatten().for_each(Script::end);
        let [of_stores, of_users] = scripts.map(|script| script.map(Script::output).transpose());
        self.world.finish();
        let mut record = clients.stop(&self.world, &mut self.prober, |record| {
            // If the cluster does not serve, there is no final log to check against.
            if healed.is_ok() { finals(&self.cluster, &self.world, record) } else { Ok(()) }
        })?;
        stores::record(&of_stores?.unwrap_or_default(), &mut record);
        users::record(&of_users?.unwrap_or_default(), &mut record);
        record.upgrades = self.tally.done(Kind::Upgrade);
        record.calls.extend((1..=record.upgrades).map(|number| Call::append(Tag { caller: UPGRADER, number })));
        record.accept_repeats_across_upgrades();
        if healed.is_ok() {
            self.cluster.check_exits();
            let all = self.world.members();
            self.cluster.end(&all)?;
        }
        self.cluster.stop();
        let links = self.cluster.network.counts();
        record.snapshots = self.cluster.snapshots();
        self.cluster.record_failures(&mut record);
        let programs = self.cluster.programs.summary();
        let Run { options, directory, world, tally, prober, .. } = self;
        record.calls.extend(prober.into_calls());
        let table = report::table(options, &tally, &record, links, world.begun.elapsed()) + &programs;

        let mut wrong: Vec<String> = Vec::new();
        wrong.extend(broke.err().map(|halt| halt.failure("the plan was aborted")));
        match healed {
            Err(halt) => wrong.push(halt.failure("the cluster did not heal, so nothing more can be checked")),
            Ok(()) => {
                let broken = check::all(&record);
                wrong.extend(check::shown(&broken));
            }
        }
        if wrong.is_empty() {
            wrong.extend(report::never_happened(options, &tally, &record));
        }
        if !wrong.is_empty() {
            // Report the failure even if this file cannot be written.
            let _ = std::fs::write(directory.join("calls.txt"), report::calls(&record));
        }
        if wrong.is_empty() { Ok(table) } else { Err(format!("{table}\n{}", wrong.join("\n"))) }
    }

    /// Executes the plan until time is up and every kind of fault has been tried.
    fn break_things(&mut self) -> Result<(), Halt> {
        let begun = Instant::now();
        for (nth, step) in Plan::new(self.options).enumerate() {
            let elapsed = begun.elapsed();
            if (elapsed >= self.options.length && nth >= self.options.faults.len()) || self.world.is_interrupted() {
                break;
            }
            let weather = self.options.weather;
            self.faults().run_in(weather, nth, &step)?;
        }
        if self.world.is_interrupted() { Err(Halt::Interrupted) } else { Ok(()) }
    }
}

impl Clients {
    fn start(world: &Arc<World>, callers: usize) -> Clients {
        let caller = |number| beside(world, move |world| Caller::new(world, number).run());
        let reader = |number| beside(world, move |world| readers::read(world, number));
        let listener = |number| beside(world, move |world| readers::listen(world, number));
        Clients {
            callers: (0..callers).map(caller).collect(),
            archivist: beside(world, move |world| Archivist::new(world, callers).run()),
            readers: (0..READERS).map(reader).collect(),
            listeners: (0..LISTENERS).map(listener).collect(),
            statuses: beside(world, |world| readers::watch_statuses(world)),
        }
    }

    /// Waits for all clients. Subscribers continue up to the last index, which `finals` determines.
    fn stop(
        self,
        world: &Arc<World>,
        prober: &mut Caller,
        finals: impl FnOnce(&mut Record) -> Result<(), Failure>,
    ) -> Result<Record, Failure> {
        let mut record = Record::default();
        for caller in self.callers {
            record.calls.extend(joined(caller));
        }
        let (calls, log, odd) = joined(self.archivist);
        record.calls.extend(calls);
        record.log = log;
        record.odd = odd;
        for reader in self.readers {
            let (reads, odd) = joined(reader);
            record.reads.extend(reads);
            record.odd.extend(odd);
        }
        Watched { leaders: record.leaders, divergences: record.divergences, agreed: record.agreed } =
            joined(self.statuses);
        prober.settle(&mut record.calls);
        finals(&mut record)?;
        let end = record.finals.iter().map(|(_, state)| state.index).max();
        // Without a final state, do not keep the subscribers waiting.
        world.set_end(end.unwrap_or(1));
        for listener in self.listeners {
            record.listeners.extend(joined(listener));
        }
        Ok(record)
    }
}

/// Runs something in a thread of its own.
fn beside<T: Send + 'static>(world: &Arc<World>, run: impl FnOnce(&Arc<World>) -> T + Send + 'static) -> JoinHandle<T> {
    let world = world.clone();
    std::thread::spawn(move || run(&world))
}

fn joined<T>(thread: JoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Records each member's final state and digest.
fn finals(cluster: &Cluster, world: &World, record: &mut Record) -> Result<(), Failure> {
    let deadline = Instant::now() + FINAL_PATIENCE;
    let members = world.members();
    let ask = |at: usize, path: &str| loop {
        let name = cluster.name(at);
        match world.slots[at].client.get(path, Duration::from_secs(10)) {
            Ok(reply) if reply.status == 200 => return Ok(reply.body),
            _ if Instant::now() < deadline && world.sleep(POLL_INTERVAL) => {}
            Ok(reply) => return Err(format!("{name} answered {} to GET {path}: {}", reply.status, reply.body)),
            Err(miss) => return Err(format!("{name} did not answer GET {path}: {}", miss.why)),
        }
    };
    let read = |at: usize, path: &str| State::parse(&ask(at, path)?);
    let first = *members.first().ok_or("there is no member")?;
    let end = read(first, "/state?linearizable=true")?.index;
    for at in &members {
        // If a node does not catch up, record its stale state so that the checks report it.
        let state = loop {
            let state = read(*at, "/state?linearizable=false")?;
            if state.index >= end || Instant::now() >= deadline || !world.sleep(POLL_INTERVAL) {
                break state;
            }
        };
        record.log.take(&state);
        record.finals.push((cluster.name(*at).to_owned(), state));
    }
    record.digests.0 = end;
    for at in &members {
        let answer = ask(*at, &format!("/digest?index={end}"))?;
        let digest = answer["digest"].as_str().unwrap_or("none").to_owned();
        record.digests.1.push((cluster.name(*at).to_owned(), digest));
    }
    Ok(())
}
