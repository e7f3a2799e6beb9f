//! Injects the planned faults and counts their actual effects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::callers::Caller;
use super::cluster::{Cluster, Sending};
use super::damage;
use super::kind::Kind;
use super::plan::{Fault, Step, Way, Who};
use super::proxy::{Counts, Mode};
use super::record::seconds;
use super::weather::Weather;
use super::world::POLL_INTERVAL;
use crate::steps::{Failure, feed};

/// How long a node may take to join, or to be removed, while nothing else is broken.
const MEMBER_PATIENCE: Duration = Duration::from_secs(60);

/// How long a perform may take on a node that has just lost its leader, allowing for a busy machine.
const LOST_PATIENCE: Duration = Duration::from_secs(10);

/// The `rules` of an edition that has rooms.
const ROOM_RULES: u32 = 4;

/// The `rules` of an edition that has mutations, with or without rooms.
const MUTATION_RULES: u32 = 5;

/// How long the cluster serves after a backup, before it loses its data.
const AFTER_BACKUP: Duration = Duration::from_millis(500);

/// The file from which `players/cluster.mjs` reads the epoch. It is odd from before a backup until the nodes that may lose
/// later calls are dead.
const EPOCH_FILE: &str = "epoch";

/// Counts of the effects of each kind of fault.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// For each loss of the leader, the time until all other nodes served again.
    pub(super) leader_lost: Vec<Duration>,
    /// The names of the nodes whose files were damaged.
    pub(super) damaged: BTreeSet<String>,
    planned: BTreeMap<Kind, u64>,
    /// How often each kind had an effect.
    done: BTreeMap<Kind, u64>,
    effects: BTreeMap<(Kind, &'static str), u64>,
}

impl Tally {
    fn count(&mut self, kind: Kind, effect: &'static str, times: u64) {
        if times > 0 {
            *self.effects.entry((kind, effect)).or_default() += times;
        }
    }

    pub(super) fn planned(&self, kind: Kind) -> u64 {
        self.planned.get(&kind).copied().unwrap_or(0)
    }

    pub(super) fn done(&self, kind: Kind) -> u64 {
        self.done.get(&kind).copied().unwrap_or(0)
    }

    /// Describes the effects of one kind of fault.
    pub(super) fn effects(&self, kind: Kind) -> String {
        let all = self.effects.iter().filter(|((of, _), _)| *of == kind);
        let all: Vec<String> = all.map(|((_, effect), times)| format!("{times} {effect}")).collect();
        all.join(", ")
    }
}

/// The reason the plan was aborted.
#[derive(Debug)]
pub(super) enum Halt {
    Interrupted,
    /// The machine or the cluster failed.
    Failed(String),
}

impl Halt {
    /// Returns the error message, which begins with `when`.
    pub(super) fn failure(self, when: &str) -> Failure {
        match self {
            Halt::Interrupted => "interrupted".to_owned(),
            Halt::Failed(why) => format!("{when}: {why}"),
        }
    }
}

impl From<String> for Halt {
    fn from(failure: String) -> Halt {
        Halt::Failed(failure)
    }
}

/// A fault in progress.
struct Lasting {
    until: Instant,
    fault: Fault,
    hit: Vec<usize>,
    /// The link counters when the fault began.
    before: Counts,
}

pub(super) struct Faults<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) tally: &'a mut Tally,
    /// The ledger's client that checks whether a node serves. Other applications are probed by a linearizable read.
    pub(super) prober: Option<&'a mut Caller>,
}

impl Faults<'_> {
    /// Runs the `nth` step to completion. In bad weather, the cluster first loses its leader.
    pub(super) fn run_in(&mut self, weather: Weather, nth: usize, step: &Step) -> Result<(), Halt> {
        if weather != Weather::Calm {
            self.lose_leader(weather, nth % 2 == 1)?;
        }
        println!("     {:>7}  {step}", seconds(self.cluster.world.begun.elapsed()));
        self.pause(Duration::from_millis(step.calm_ms))?;
        let mut lasting: Vec<Lasting> = self.begin(step.fault)?.into_iter().collect();
        if let (Some(meanwhile), Some(hold_ms)) = (step.meanwhile, step.fault.hold_ms()) {
            self.pause(Duration::from_millis(hold_ms / 2))?;
            lasting.extend(self.begin(meanwhile)?);
        }
        lasting.sort_by_key(|one| one.until);
        for one in lasting {
            self.pause(one.until.saturating_duration_since(Instant::now()))?;
            self.end(&one)?;
        }
        Ok(())
    }

    /// Sleeps while watching for processes that exit unexpectedly.
    pub(super) fn pause(&mut self, duration: Duration) -> Result<(), Halt> {
        let until = Instant::now() + duration;
        loop {
            self.check_exits()?;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            if !self.cluster.world.sleep(left.min(Duration::from_millis(100))) {
                return Err(Halt::Interrupted);
            }
        }
    }

    /// Fails if a process has exited unexpectedly since the last check.
    fn check_exits(&mut self) -> Result<(), Halt> {
        let before = self.cluster.endings.len();
        self.cluster.check_exits();
        match self.cluster.endings.get(before) {
            None => Ok(()),
            Some(ending) => Err(Halt::Failed(format!("{} exited unexpectedly: {}", ending.life, ending.status))),
        }
    }

    /// Starts a fault, and returns it if it has a duration.
    fn begin(&mut self, fault: Fault) -> Result<Option<Lasting>, Halt> {
        let kind = fault.kind();
        *self.tally.planned.entry(kind).or_default() += 1;
        let before = self.cluster.network.counts();
        let mut hit = Vec::new();
        match fault {
            Fault::Kill { who, .. } => hit = self.kill(kind, who)?,
            Fault::End { who, .. } => {
                hit = self.up(who);
                let ended = self.cluster.end(&hit)?;
                self.tally.count(kind, "processes ended by SIGTERM", ended as u64);
                self.hit(kind, ended > 0);
            }
            Fault::Pause { who, hold_ms } => {
                hit = self.up(who);
                hit.retain(|at| self.cluster.pause(*at));
                self.tally.count(kind, "processes stopped", hit.len() as u64);
                self.tally.count(kind, "ms stopped", hold_ms * hit.len() as u64);
                self.hit(kind, !hit.is_empty());
            }
            Fault::Partition { who, way, stall, .. } => {
                hit = self.cluster.find(who);
                self.cluster.network.set(&hit, way, if stall { Mode::Stall } else { Mode::Cut });
                self.tally.count(kind, if stall { "stalled" } else { "cut" }, 1);
                if who == Who::Leader {
                    self.tally.count(kind, "of the leader alone", 1);
                }
            }
            Fault::Slow { who, delay_ms, .. } => {
                hit = self.cluster.find(who);
                self.cluster.network.set(&hit, Way::Both, Mode::Slow(Duration::from_millis(delay_ms)));
            }
            Fault::Wipe { who, rough } => self.wipe(who, rough)?,
            Fault::Members { who, rough } => self.members(who, rough)?,
            Fault::Transfer => self.transfer()?,
            Fault::Purge { overlaps } => self.purge(overlaps)?,
            Fault::Upgrade => self.upgrade()?,
            Fault::Restore => self.restore()?,
            Fault::Damage { spared } => self.damage(spared)?,
            Fault::Server { .. } => {
                let killed = self.cluster.kill_server()?;
                self.hit(kind, killed);
                self.tally.count(kind, "servers killed", u64::from(killed));
            }
        }
        let until = |hold_ms| Instant::now() + Duration::from_millis(hold_ms);
        Ok(fault.hold_ms().map(until).map(|until| Lasting { until, fault, hit, before }))
    }

    fn end(&mut self, one: &Lasting) -> Result<(), Halt> {
        let kind = one.fault.kind();
        match one.fault {
            Fault::Kill { .. } | Fault::End { .. } => {
                for at in &one.hit {
                    self.cluster.start(*at)?;
                }
            }
            Fault::Pause { .. } => {
                for at in &one.hit {
                    self.cluster.resume(*at);
                }
            }
            Fault::Partition { way, .. } => {
                let now = self.cluster.network.counts();
                self.cluster.network.set(&one.hit, way, Mode::Pass);
                let broken = now.broken - one.before.broken;
                let stalled = now.stalled - one.before.stalled;
                self.tally.count(kind, "connections broken", broken);
                self.tally.count(kind, "chunks stalled", stalled);
                self.hit(kind, broken + stalled > 0);
            }
            Fault::Slow { .. } => {
                let slowed = self.cluster.network.counts().slowed - one.before.slowed;
                self.cluster.network.set(&one.hit, Way::Both, Mode::Pass);
                self.tally.count(kind, "chunks delayed", slowed);
                self.hit(kind, slowed > 0);
            }
            Fault::Server { .. } => self.cluster.start_server()?,
            Fault::Wipe { .. }
            | Fault::Members { .. }
            | Fault::Transfer
            | Fault::Purge { .. }
            | Fault::Upgrade
            | Fault::Restore
            | Fault::Damage { .. } => {}
        }
        Ok(())
    }

    fn hit(&mut self, kind: Kind, something: bool) {
        *self.tally.done.entry(kind).or_default() += u64::from(something);
    }

    /// Returns the targeted nodes that are running.
    fn up(&self, who: Who) -> Vec<usize> {
        self.cluster.find(who).into_iter().filter(|at| self.cluster.is_up(*at)).collect()
    }

    fn kill(&mut self, kind: Kind, who: Who) -> Result<Vec<usize>, Halt> {
        let hit = self.up(who);
        let mut killed = 0;
        for at in &hit {
            killed += u64::from(self.cluster.kill(*at)?);
        }
        self.tally.count(kind, "processes killed", killed);
        self.tally.count(kind, "times the leader", u64::from(who == Who::Leader && killed > 0));
        let members = self.cluster.world.members().len() as u64;
        self.tally.count(kind, "times all at once", u64::from(killed == members));
        self.hit(kind, killed > 0);
        Ok(hit)
    }

    /// Kills the leader, unless it is `but`, and restarts it immediately with its data.
    fn restart_leader(&mut self, kind: Kind, but: usize) -> Result<(), Halt> {
        if let Some(leader) = self.cluster.leader().filter(|leader| *leader != but) {
            let killed = self.cluster.kill(leader)?;
            self.cluster.start(leader)?;
            self.tally.count(kind, "leaders killed meanwhile", u64::from(killed));
        }
        Ok(())
    }

    /// Deletes a node's data and waits until it votes again as a new incarnation.
    fn wipe(&mut self, who: Who, rough: bool) -> Result<(), Halt> {
        // Lose only one disk at a time: wait until any previously wiped node votes again.
        self.settle()?;
        let Some(at) = self.cluster.find(who).first().copied() else { return Ok(()) };
        let earlier = self.incarnation(at);
        self.cluster.kill(at)?;
        self.cluster.wipe(at)?;
        self.cluster.start(at)?;
        self.tally.count(Kind::Wipe, "directories deleted", 1);
        if rough {
            self.restart_leader(Kind::Wipe, at)?;
        }
        self.await_role(at)?;
        if self.incarnation(at) == earlier {
            let name = self.cluster.name(at);
            return Err(Halt::Failed(format!("promise 10: {name} lost its disk but kept the incarnation {earlier:?}")));
        }
        self.tally.count(Kind::Wipe, "nodes rejoined", 1);
        self.hit(Kind::Wipe, true);
        Ok(())
    }

    /// Adds a node, then removes one.
    fn members(&mut self, who: Who, rough: bool) -> Result<(), Halt> {
        self.settle()?;
        if let Some(spare) = self.cluster.spare() {
            self.cluster.start(spare)?;
            if rough {
                self.restart_leader(Kind::Members, spare)?;
            }
            self.change("add", spare)?;
            self.await_role(spare)?;
            self.cluster.world.slots[spare].set_member(true);
            self.tally.count(Kind::Members, "added", 1);
        }
        let Some(leaves) = self.cluster.find(who).first().copied() else { return Ok(()) };
        self.tally.count(Kind::Members, "leaders removed", u64::from(who == Who::Leader));
        // Stop clients from using it.
        self.cluster.world.slots[leaves].set_member(false);
        self.change("remove", leaves)?;
        let name = self.cluster.name(leaves);
        match self.cluster.await_end(leaves, MEMBER_PATIENCE) {
            Some(1) if self.cluster.log_contains(leaves, "removed from its cluster") => {}
            None if self.cluster.world.is_interrupted() => return Err(Halt::Interrupted),
            ended => {
                return Err(Halt::Failed(format!(
                    "promise 10: {name} was removed, and must log that and exit with status 1; got {ended:?}"
                )));
            }
        }
        self.cluster.wipe(leaves)?;
        self.tally.count(Kind::Members, "removed", 1);
        self.hit(Kind::Members, true);
        Ok(())
    }

    fn transfer(&mut self) -> Result<(), Halt> {
        // The request may be refused, for example if no follower has caught up yet.
        let refused = self.ask_members("/transfer", &json!({}), "`transfer`")?;
        self.tally.count(Kind::Transfer, "handed over", 1);
        self.tally.count(Kind::Transfer, "refused or too late", refused);
        self.hit(Kind::Transfer, true);
        Ok(())
    }

    fn purge(&mut self, overlaps: bool) -> Result<(), Halt> {
        let world = self.cluster.world.clone();
        let is_done = if overlaps {
            // The fault may prevent the purge, or its answer.
            let post = |at: usize| world.slots[at].client.post("/purge", &json!({}), Duration::from_millis(500));
            world.members().into_iter().any(|at| post(at).is_ok_and(|reply| reply.status == 200))
        } else {
            self.ask_members("/purge", &json!({}), "`purge`").map(|_| true)?
        };
        self.tally.count(Kind::Purge, if overlaps { "requested during another fault" } else { "completed" }, 1);
        self.hit(Kind::Purge, is_done);
        Ok(())
    }

    /// Damages the files of all nodes but one at once, and waits until none of the damage is left.
    fn damage(&mut self, spared: Who) -> Result<(), Halt> {
        self.settle()?;
        let spared = self.cluster.find(spared);
        let hit = Vec::from_iter(self.cluster.world.members().into_iter().filter(|at| !spared.contains(at)));
        let files =
            Vec::from_iter(hit.iter().map(|at| self.cluster.directory.join(self.cluster.name(*at)).join("rooms")));
        // A purge writes the file. It has no rooms while the players have drained the state, so repeat until it has some.
        let deadline = Instant::now() + 2 * MEMBER_PATIENCE;
        self.purge(false)?;
        while !files.iter().any(|file| damage::has_target(file)) && Instant::now() < deadline {
            self.pause(Duration::from_millis(500))?;
            self.purge(false)?;
        }
        let mut flipped = 0;
        for (at, file) in hit.iter().zip(&files) {
            self.cluster.kill(*at)?;
            flipped += damage::flip(file, *at)?;
            self.tally.damaged.insert(self.cluster.name(*at).to_owned());
        }
        let deadline = Instant::now() + 2 * MEMBER_PATIENCE;
        // A purge cannot copy a damaged row, so it makes the node find the damage.
        while let Some(file) = files.iter().find(|file| damage::remains(file)) {
            if Instant::now() > deadline {
                return Err(Halt::Failed(format!("{} was not repaired, although another is whole", file.display())));
            }
            self.settle()?;
            self.pause(Duration::from_secs(2))?;
            self.purge(true)?;
        }
        self.tally.count(Kind::Damage, "bits flipped", flipped);
        self.hit(Kind::Damage, flipped > 0);
        Ok(())
    }

    /// Restarts the members one after another.
    fn restart_each(&mut self) -> Result<(), Halt> {
        for at in self.cluster.world.members() {
            self.cluster.end(&[at])?;
            self.settle()?;
        }
        Ok(())
    }

    /// Restarts each node with the current build and raises the format level.
    pub(super) fn raise_level(&mut self) -> Result<(), Halt> {
        self.cluster.programs.retire_release();
        self.settle()?;
        self.restart_each()?;
        let client = &self.cluster.world.slots[self.cluster.world.members()[0]].client;
        if client.status().is_some_and(|status| status["format_level"].as_u64() > Some(super::released::FORMAT_LEVEL)) {
            return Err(Halt::Failed("the format level rose without a request, which prevents a rollback".into()));
        }
        self.ask_members("/format-level", &json!({}), "raising the format level").map(drop)
    }

    fn upgrade(&mut self) -> Result<(), Halt> {
        self.settle()?;
        // `conflux upgrade` would first spend up to 10 s on a dry run.
        let application = self.cluster.application;
        let script = application.upgraded(&self.cluster.source, self.tally.done(Kind::Upgrade) + 1);
        let mut edition = json!({"entry": application.file(), "files": {application.file(): script}});
        if script.contains(" mutations = ") || script.contains(" mutations:") {
            edition["rules"] = MUTATION_RULES.into();
        } else if application.has_rooms() {
            edition["rules"] = ROOM_RULES.into();
        }
        self.ask_members("/editions", &json!({"edition": edition}), "`upgrade`")?;
        self.tally.count(Kind::Upgrade, "scripts replaced", 1);
        self.hit(Kind::Upgrade, true);
        Ok(())
    }

    /// Follows the manual's procedure for the loss of all machines, while the clients continue.
    fn restore(&mut self) -> Result<(), Halt> {
        self.settle()?;
        let members = self.cluster.world.members();
        let done = self.tally.done(Kind::Restore);
        // The nodes take turns to give the backup, and to restore it.
        let voters = Vec::from_iter(members.iter().copied().filter(|at| !self.cluster.is_learner(*at)));
        let source = members[done as usize % members.len()];
        let first = voters[(done as usize + 1) % voters.len()];
        let backup = format!("{done}.backup");
        self.set_epoch(2 * done + 1)?;
        // The node then has every call that was acknowledged in the earlier epoch.
        self.must_serve(source, MEMBER_PATIENCE, "before a backup")?;
        self.conflux(&["backup", &backup, "--at", self.cluster.world.slots[source].client.address()])?;
        self.pause(AFTER_BACKUP)?;
        for at in &members {
            self.cluster.kill(*at)?;
            self.cluster.wipe(*at)?;
        }
        self.set_epoch(2 * done + 2)?;

        let name = self.cluster.name(first);
        let printed = self.conflux(&["restore", &backup, "--id", name, "--data", name])?;
        let digits =
            printed.split("--release-effects ").nth(1).and_then(|it| it.split(|c: char| !c.is_ascii_digit()).next());
        let generation = digits.and_then(|digits| digits.parse().ok());
        let generation = generation.ok_or_else(|| format!("`restore` printed no --release-effects: {printed}"))?;
        self.cluster.sending = Sending::Unreleased;
        self.cluster.heal()?;
        for at in voters.iter().filter(|at| **at != first) {
            self.change("add", *at)?;
        }
        self.settle()?;

        self.cluster.sending = Sending::Released(generation);
        self.restart_each()?;
        self.tally.count(Kind::Restore, "backups restored and released", 1);
        self.hit(Kind::Restore, true);
        Ok(())
    }

    fn set_epoch(&self, epoch: u64) -> Result<(), String> {
        // The players must never read half a file.
        let file = self.cluster.directory.join(EPOCH_FILE);
        let new = self.cluster.directory.join("epoch.new");
        let written = std::fs::write(&new, epoch.to_string()).and_then(|()| std::fs::rename(&new, &file));
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    /// Runs a command of the current build, and returns all that it printed.
    fn conflux(&self, arguments: &[&str]) -> Result<String, String> {
        let ran = feed(&self.cluster.directory, self.cluster.programs.present(), arguments, "", MEMBER_PATIENCE)?;
        let printed = ran.stdout + &ran.stderr;
        match ran.status {
            Some(0) => Ok(printed),
            status => Err(format!("`conflux {}` exited with {status:?}: {printed}", arguments.join(" "))),
        }
    }

    fn change(&mut self, change: &str, at: usize) -> Result<(), Halt> {
        let name = self.cluster.name(at);
        let what = format!("`member {change} {name}`");
        self.ask_members("/members", &json!({"change": change, "name": name}), &what).map(drop)
    }

    /// Sends a request to each member in turn until one succeeds. Returns the number of failed attempts.
    fn ask_members(&mut self, path: &str, body: &Value, what: &str) -> Result<u64, Halt> {
        let deadline = Instant::now() + MEMBER_PATIENCE;
        let mut refused = 0;
        let mut response = "nothing".to_owned();
        while Instant::now() < deadline {
            for at in self.cluster.world.members() {
                match self.cluster.world.slots[at].client.post(path, body, Duration::from_secs(15)) {
                    Ok(reply) if reply.status == 200 => return Ok(refused),
                    Ok(reply) => response = format!("{}: {}", reply.status, reply.body),
                    Err(miss) => response = miss.why,
                }
                refused += 1;
                self.pause(POLL_INTERVAL * 5)?;
            }
        }
        Err(Halt::Failed(format!("promise 10: {what} did not succeed within {MEMBER_PATIENCE:?}: {response}")))
    }

    fn incarnation(&self, at: usize) -> Option<String> {
        let status = self.cluster.world.slots[at].client.status()?;
        status["incarnation"].as_str().map(str::to_owned)
    }

    /// Waits until a node votes, or has joined if it is a learner.
    fn await_role(&mut self, at: usize) -> Result<(), Halt> {
        let deadline = Instant::now() + MEMBER_PATIENCE;
        let mut reply = None;
        while Instant::now() < deadline {
            let status = self.cluster.world.slots[at].client.status();
            let role = status.as_ref().and_then(|status| status["role"].as_str());
            let roles: &[&str] = if self.cluster.is_learner(at) { &["learner"] } else { &["leader", "follower"] };
            if role.is_some_and(|role| roles.contains(&role)) {
                return Ok(());
            }
            reply = status.or(reply);
            self.pause(POLL_INTERVAL * 5)?;
        }
        let name = self.cluster.name(at);
        let reply = reply.map_or_else(|| "nothing".to_owned(), |status| status.to_string());
        Err(Halt::Failed(format!("promise 10: {name} lacks its role after {MEMBER_PATIENCE:?}; last status: {reply}")))
    }

    /// Takes the leader away and checks that the other nodes serve without it. The leader is killed, or in one-way
    /// weather can send but not receive.
    fn lose_leader(&mut self, weather: Weather, stall: bool) -> Result<(), Halt> {
        self.settle()?;
        let lost = self.cluster.find(Who::Leader);
        let begun = Instant::now();
        if weather == Weather::OneWay {
            self.cluster.network.set(&lost, Way::In, if stall { Mode::Stall } else { Mode::Cut });
        } else {
            for at in &lost {
                self.cluster.kill(*at)?;
            }
        }
        let how = if weather == Weather::OneWay { "lost its incoming links" } else { "was killed" };
        let since = format!("since the leader {} {how}", self.cluster.name(lost[0]));
        for at in self.cluster.world.members().into_iter().filter(|at| !lost.contains(at)) {
            self.must_serve(at, LOST_PATIENCE, &since)?;
        }
        self.tally.leader_lost.push(begun.elapsed());
        // In one-way weather the link stays cut.
        if weather != Weather::OneWay {
            for at in lost {
                self.cluster.start(at)?;
            }
        }
        Ok(())
    }

    /// Heals all faults and waits until every member serves.
    pub(super) fn settle(&mut self) -> Result<(), Halt> {
        self.cluster.heal()?;
        for at in self.cluster.world.members() {
            self.await_role(at)?;
            self.must_serve(at, MEMBER_PATIENCE, "although all faults are healed")?;
        }
        Ok(())
    }

    /// Returns whether a node answers a linearizable read in time.
    fn reads(&mut self, at: usize, patience: Duration) -> Result<bool, Halt> {
        let deadline = Instant::now() + patience;
        // One room is quicker to read than all.
        let application = self.cluster.application;
        let room = if application.has_rooms() { format!("&room={}", application.some_room()) } else { String::new() };
        while Instant::now() < deadline {
            let reply = self.cluster.world.slots[at].client.get(&format!("/state?linearizable=true{room}"), patience);
            if reply.is_ok_and(|reply| reply.status == 200) {
                return Ok(true);
            }
            self.pause(POLL_INTERVAL * 5)?;
        }
        Ok(false)
    }

    /// Fails unless a node serves in time. `when` ends the error message.
    fn must_serve(&mut self, at: usize, patience: Duration, when: &str) -> Result<(), Halt> {
        let serves = match &mut self.prober {
            Some(prober) => prober.call_at(at, patience),
            None => self.reads(at, patience)?,
        };
        if serves {
            return Ok(());
        }
        self.check_exits()?;
        if self.cluster.world.is_interrupted() {
            return Err(Halt::Interrupted);
        }
        let name = self.cluster.name(at);
        Err(Halt::Failed(format!("promise 9: {name} did not serve within {patience:?}, {when}")))
    }
}
