//! The simulated cluster and everything observed about it.

pub(crate) mod agendas;
pub(crate) mod bucket;
pub(crate) mod disk;
pub(crate) mod disk_watch;
pub(crate) mod history;
mod lookups;
pub(crate) mod network;
mod sleepers;
pub(crate) mod slot;
pub(crate) mod start_node;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux::disk::{Losses, SimulatedFiles};
#[cfg(test)]
use conflux::observe::MemberId;
use conflux::process::Process;
use conflux::{
    Container, EffectCall, EffectError, FileDisk, MemoryChannel, MemoryDisk, Node, Perform, Random, RequestId, Role,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::base::display;
use crate::base::error::SeedError;
use crate::base::names::{name, number};
use crate::base::violation::{Checked, Promise, Wrong};
use crate::check::clocks::{CLOCK_ERROR_MAX_MS, ClockChecks, START_MS};
use crate::check::step::DiskStep;
use crate::check::{
    RaftChecks, SafeMembership, Stand, answered, event_received, has_a_rival, in_real_time, index_is_monotonic, shown,
    stopped,
};
use crate::cluster::bucket::SimulatedBucket;
use crate::cluster::history::CommittedHistory;
use crate::cluster::network::{Weather, distance};
use crate::cluster::slot::{DIRECTORY, DiskMedium, Excuse, NodeSlot, SlotDisk, is_excused};
use crate::plan::schedule::{Schedule, TAGS_AT_THE_END};
#[cfg(test)]
use crate::record::disk_logs::Line;
use crate::record::disk_logs::{DiskNumber, Logs, Noted, RecordedDisk};
use crate::record::observations::{Claim, Deliveries, Listener, Received, Try};
use crate::subject::Subject;
use crate::subject::calls::Calls;
use crate::subject::erased::{AnyMethod, AnyState};
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;
use crate::subject::receiver::Receiver;
use crate::subject::tagged::Tagged;
use crate::trace::Trace;
use crate::trace::counters::Tally;
use crate::trace::lane::TraceLane;

/// Starts one attempt to deliver an effect from the node with the given number.
pub(crate) type Deliver = fn(Arc<World>, usize, EffectCall) -> JoinHandle<Result<Value, EffectError>>;

pub(crate) struct World {
    pub(crate) schedule: Schedule,
    pub(crate) subject: Subject,
    pub(crate) channel: MemoryChannel,
    pub(crate) trace: Arc<Trace>,
    pub(crate) decided: Arc<Calls>,
    /// Notified to end the run early: on a violation, a panic or a request to stop.
    pub(crate) alarm: Arc<Notify>,
    /// Whether the container admits users.
    pub(crate) has_views: bool,
    /// Whether the container may use a feature that the previous release lacks, such as a lookup.
    needs_newest_level: bool,
    /// The real directory for the nodes' tables, unless those are in memory.
    tables_directory: Option<TempDir>,
    /// The bucket of the continuous backup, if the nodes have one.
    pub(crate) bucket: Option<SimulatedBucket>,
    deliver: Deliver,
    known: Mutex<WorldState>,
}

/// The mutable part of the [`World`]: its nodes, and all that has been observed about them.
pub(crate) struct WorldState {
    pub(crate) slots: Vec<NodeSlot>,
    pub(crate) logs: Logs,
    raft: RaftChecks,
    membership: SafeMembership,
    pub(crate) history: CommittedHistory,
    pub(crate) clocks: ClockChecks,
    begun: Instant,
    pub(crate) tries: Vec<Try>,
    /// For each call id, the position of its only attempt in `tries`, or `None` if it has several attempts.
    tried: BTreeMap<u64, Option<usize>>,
    /// For each call id, the highest history index that any caller had seen before the call's first attempt.
    reported_before: BTreeMap<u64, u64>,
    /// The entries that leaders proposed, each with its proposer.
    #[cfg(test)]
    pub(crate) proposed: Vec<(MemberId, Line)>,
    pub(crate) listeners: Vec<Listener>,
    pub(crate) tally: Tally,
    pub(crate) wrong: Option<Wrong>,
    /// The highest index reported to any caller.
    pub(crate) reported: u64,
    /// Whether calls and faults are still being generated.
    pub(crate) going: bool,
    /// The number of calls that are waiting for an answer.
    pub(crate) waiting: u64,
    /// Whether a fault that changes the membership or destroys a disk is in progress.
    pub(crate) members_change: bool,
    /// Whether a fault has temporarily swapped a node's disk for an older one.
    pub(crate) has_disk_aside: bool,
    /// The trace's time at which the last fault that damages files has ended, or `u64::MAX` during such a fault.
    pub(crate) damaged_until: u64,
    pub(crate) weather: Weather,
    /// The number of filler bytes for the next call, set by the `HugeCall` fault.
    pub(crate) huge: Option<u32>,
    /// Whether a fault is using the extra node that temporarily joins the cluster.
    pub(crate) guest: bool,
    /// The program that the operator deployed last.
    pub(crate) deployed: NodeProgram,
    /// The pages that have not caught up since the faults ended.
    pub(crate) unsettled_pages: BTreeSet<u64>,
    pub(crate) deliveries: Deliveries,
    /// The user's models of the receivers of effects, by kind.
    pub(crate) receivers: BTreeMap<String, Box<dyn Receiver<AnyState>>>,
    pub(super) openings: u64,
    leaders: BTreeMap<usize, u64>,
    /// The session number last seen in request ids, for each run of a node between two restarts. A change means that a
    /// session expired.
    sessions: BTreeMap<u64, u64>,
}

impl World {
    pub(crate) fn founded_by(&self) -> NodeProgram {
        self.subject.founded_by(self.schedule.seed)
    }

    /// Returns whether the cluster is founded with the disk and wire formats of the previous release.
    pub(crate) fn starts_low(&self) -> bool {
        self.schedule.seed % 3 == 2 && !self.has_views && !self.needs_newest_level
    }

    /// Returns whether the cluster's code is upgraded during this run.
    pub(crate) fn has_editions(&self) -> bool {
        self.founded_by() != NodeProgram::Fixed
    }

    pub(crate) fn new(
        schedule: Schedule,
        subject: Subject,
        trace: Arc<Trace>,
        deliver: Deliver,
    ) -> Result<Arc<Self>, SeedError> {
        let channel = MemoryChannel::seeded(schedule.seed);
        let decided = Arc::<Calls>::default();
        let program = subject.founded_by(schedule.seed);
        let plain = Observed::plain(subject.make()?, decided.clone(), program.of_checker());
        let container = Arc::new(Observed { has_migration: subject.has_migration, ..plain });
        let needs_newest_level = !container.inner.tables().is_empty() || container.inner.runtime().has_mutations();
        let has_table_files = subject.has_table_files && schedule.seed.is_multiple_of(2);
        let tables_directory = has_table_files.then(TempDir::new).transpose().map_err(SeedError::TablesDirectory)?;
        match subject.rooms_awake {
            Some(0) => return Err(SeedError::NoRoomAwake),
            Some(_) if Container::rooms(&*container).is_none() => {
                return Err(SeedError::SleepWithoutRooms);
            }
            _ => {}
        }
        let known = WorldState {
            slots: Vec::new(),
            logs: Logs::default(),
            raft: RaftChecks::default(),
            clocks: ClockChecks::default(),
            begun: Instant::now(),
            membership: SafeMembership::default(),
            history: CommittedHistory::new(container, subject.clone()),
            tries: Vec::new(),
            tried: BTreeMap::new(),
            reported_before: BTreeMap::new(),
            #[cfg(test)]
            proposed: Vec::new(),
            listeners: Vec::new(),
            tally: Tally::default(),
            wrong: None,
            reported: 0,
            going: true,
            waiting: 0,
            members_change: false,
            has_disk_aside: false,
            damaged_until: 0,
            weather: Weather::new(distance(schedule.seed), channel.clone()),
            huge: None,
            guest: false,
            deployed: program,
            unsettled_pages: BTreeSet::new(),
            deliveries: Deliveries::default(),
            receivers: subject.receivers.iter().map(|(kind, factory)| (kind.clone(), factory.make())).collect(),
            openings: 0,
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
        };
        let has_views = known.history.has_views();
        let world = World {
            bucket: subject.has_bucket.then(|| SimulatedBucket::new(schedule.seed)),
            subject,
            channel,
            trace,
            decided,
            alarm: Arc::default(),
            has_views,
            needs_newest_level,
            tables_directory,
            deliver,
            known: Mutex::new(known),
            schedule,
        };
        // One extra slot for a node that joins and leaves: see [`FaultKind::Join`](crate::FaultKind::Join).
        for node in 0..=world.schedule.settings.nodes {
            let disk = world.new_disk();
            let ahead = world.random(1000 + node as u64).below(CLOCK_ERROR_MAX_MS);
            // In some runs, one clock is wrong from the start.
            let is_wrong = world.random(999).below(9) == node as u64;
            let ahead = if is_wrong { ahead + 7_200_000 } else { ahead };
            if is_wrong {
                world.known().clocks.note_wrong(node);
            }
            world.known().slots.push(NodeSlot {
                node: None,
                life: None,
                opening: 0,
                disk,
                next_death: None,
                busy: node < world.schedule.settings.nodes,
                stands_still: false,
                excuses: BTreeSet::new(),
                clock_ms: Arc::new(AtomicI64::new(ahead as i64)),
                version_ahead: 0,
                program,
                unseated: false,
                index: 0,
                last_contact: Instant::now(),
                suspects_stall_until: Instant::now(),
            });
        }
        let world = Arc::new(world);
        // Release the lock first, because `check` takes it.
        let begun = world.known().history.begin();
        world.check(begun);
        Ok(world)
    }

    /// Locks the simulation's mutable state. Never hold the guard across an await or a call into a node that might call
    /// back.
    pub(crate) fn known(&self) -> MutexGuard<'_, WorldState> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self, what: &'static str) {
        self.known().tally.count(what);
    }

    pub(crate) fn log_line(&self, lane: TraceLane, what: std::fmt::Arguments<'_>) {
        self.trace.log_line(lane, what);
    }

    /// Records a violation. Only the first is kept, because later ones may just be its consequences.
    pub(crate) fn note(&self, wrong: Wrong) {
        {
            let mut known = self.known();
            if known.wrong.is_some() {
                return;
            }
            known.wrong = Some(wrong.clone());
        }
        self.log_line(TraceLane::World, format_args!("BROKEN: {wrong}"));
        self.alarm.notify_one();
    }

    pub(crate) fn check(&self, checked: Checked) {
        if let Err(wrong) = checked {
            self.note(wrong);
        }
    }

    pub(crate) fn is_going(&self) -> bool {
        self.known().going
    }

    /// Returns a separate random number stream for the purpose `what`.
    pub(crate) fn random(&self, what: u64) -> Random {
        let mut random = Random::new(self.schedule.seed);
        Random::new(random.next_u64() ^ what.wrapping_mul(0xd6e8_feb8_6659_fd93))
    }

    pub(crate) fn new_disk(&self) -> SlotDisk {
        let number = {
            let mut known = self.known();
            let number = known.logs.shelves.len();
            known.logs.shelves.push(RecordedDisk::default());
            number
        };
        let settings = &self.schedule.settings;
        let medium = if settings.in_memory {
            DiskMedium::Memory(MemoryDisk::new())
        } else {
            let files = SimulatedFiles::new(self.random(10_000 + number as u64).next_u64());
            let disk = FileDisk::simulated(files.clone(), DIRECTORY, settings.disk_latency).segment_bytes(32 * 1024);
            DiskMedium::Files(files, disk)
        };
        SlotDisk { number, medium }
    }

    pub(crate) fn node(&self, node: usize) -> Option<(Node<Observed>, u64)> {
        let known = self.known();
        let slot = &known.slots[node];
        slot.node.clone().map(|node| (node, slot.opening))
    }

    /// Returns the simulated process of a node, which must be running.
    pub(crate) fn process(&self, node: usize) -> Process {
        let known = self.known();
        Process::clone(&known.slots[node].life.as_ref().expect("a node that is open lives").process)
    }

    /// Returns the numbers of the running nodes.
    pub(crate) fn open_nodes(&self) -> Vec<usize> {
        let known = self.known();
        (0..known.slots.len()).filter(|node| known.slots[*node].node.is_some()).collect()
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let nodes: Vec<_> = self.known().slots.iter().map(|slot| slot.node.clone()).collect();
        let leads = |node: &Option<Node<_>>| node.as_ref().is_some_and(|node| node.status().role == Role::Leader);
        nodes.iter().position(leads)
    }

    /// Counts the writes that crashes have lost or torn on a node's disk since the last call.
    pub(crate) fn count_losses(&self, node: usize) {
        let mut known = self.known();
        if let DiskMedium::Files(files, _) = &known.slots[node].disk.medium {
            let Losses { writes, torn } = files.take_losses();
            known.tally.add_times("unsynced write lost", writes);
            known.tally.add_times("write torn", torn);
        }
    }

    /// Prepares a scheduled call on `node`, on behalf of its user if it has one.
    pub(crate) fn perform(&self, node: &Node<Observed>, method: Tagged<AnyMethod>) -> Perform<Observed> {
        let caller = self.known().history.caller_of(&method);
        match caller {
            Some(caller) => node.perform(method).caller(caller),
            None => node.perform(method),
        }
    }

    /// Records an attempt of a call that is about to start, and returns the attempt's number.
    pub(crate) fn began(&self, method: &Tagged<AnyMethod>, node: usize, opening: u64, chosen: Option<String>) -> usize {
        let tag = method.tag;
        let mut known = self.known();
        known.tally.count("perform");
        let caller = known.history.caller_of(method);
        let again = known.history.asks(tag, &method.value, caller);
        let words = known.history.words(tag).to_owned();
        let number = known.tries.len();
        known.waiting += 1;
        known.tried.entry(tag).and_modify(|only| *only = None).or_insert(Some(number));
        let reported = known.reported;
        known.reported_before.entry(tag).or_insert(reported);
        let began = self.trace.now();
        known.tries.push(Try { tag, node, opening, chosen: chosen.clone(), began, answered: None, claims: Vec::new() });
        drop(known);
        self.trace.log_started(
            node,
            number,
            format_args!(
                "perform {number} is call {tag}{}{}{}: {words}",
                if tag < TAGS_AT_THE_END { format!(" of ask {}", tag / 2) } else { String::new() },
                if again { " once more" } else { "" },
                chosen.map_or_else(String::new, |id| format!(", as {id}"))
            ),
        );
        number
    }

    /// Records and checks the answer to attempt `number` of the call with id `tag`.
    pub(crate) fn record_answer(&self, number: usize, tag: u64, claim: Claim) {
        let mut guard = self.known();
        let known = &mut *guard;
        let Try { node, opening, began, .. } = known.tries[number];
        known.tally.count(claim.kind());
        let before = known.reported_before.get(&tag).copied().unwrap_or(0);
        let checked = answered(tag, &claim, &known.history.call_outcomes)
            .and_then(|()| in_real_time(tag, began, before, &claim))
            .and_then(|()| has_a_rival(number, &claim, &known.tries));
        known.reported = known.reported.max(claim.index().unwrap_or(0));
        let now = self.trace.now();
        known.tries[number].answered.get_or_insert(now);
        known.tries[number].claims.push(claim.clone());
        let shows = known.slots[node].node.as_ref().filter(|_| known.slots[node].opening == opening).cloned();
        drop(guard);
        self.trace.log_answered(node, number, format_args!("perform {number}: {claim}"));
        self.check(checked);
        // A node sees the effect of its own perform immediately, unless the answer was `NotVisible`.
        if let (Some(node), Some(reported)) = (shows, claim.index())
            && !matches!(claim, Claim::NotVisible { .. })
        {
            let index = node.state().index().0;
            self.check(index_is_monotonic(node.id(), reported, index));
        }
    }

    /// Records the session number in a request id, and counts an expired session if the number changed. `opening`
    /// identifies the run of the node, between two restarts, that issued the id.
    pub(crate) fn has_session(&self, opening: u64, id: &RequestId) {
        let RequestId::Call(session, _) = id else { return };
        let mut known = self.known();
        if known.sessions.insert(opening, session.number).is_some_and(|before| before != session.number) {
            known.tally.count("session expired");
        }
    }

    pub(crate) fn stopped_waiting(&self) {
        self.known().waiting -= 1;
    }

    /// Records and checks an event that a subscriber received.
    pub(crate) fn record_event(&self, listener: usize, what: &Received) {
        let mut guard = self.known();
        let known = &mut *guard;
        let checked =
            event_received(&mut known.listeners[listener], what, &known.history.actions, &known.history.trails);
        match what {
            Received::Began { .. } => {}
            Received::Change { index, .. } => known.reported = known.reported.max(*index),
            Received::Reset { index, .. } => {
                known.reported = known.reported.max(*index);
                known.tally.count("subscription: reset");
            }
        }
        drop(guard);
        match what {
            Received::Change { index, tag, state, .. } => {
                self.log_line(TraceLane::Listeners, format_args!("{listener} hears {index}: call {tag}, {state}"));
            }
            Received::Reset { index, state } => {
                self.log_line(TraceLane::Listeners, format_args!("{listener} begins anew at {index}, {state}"));
            }
            Received::Began { after } => {
                self.log_line(TraceLane::Listeners, format_args!("{listener} listens from {after} on"))
            }
        }
        self.check(checked);
    }

    /// The task that periodically checks the status and state of each node.
    pub(crate) async fn watch(self: Arc<Self>) {
        while !self.subject.is_stopped() {
            for node in self.open_nodes() {
                if let Some((opened, opening)) = self.node(node) {
                    self.check_node(node, &opened, opening);
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
        self.alarm.notify_one();
    }

    fn check_node(&self, node: usize, opened: &Node<Observed>, opening: u64) {
        let status = opened.status();
        let state = opened.state();
        let index = state.index().0;
        let trail = state.trail;
        drop(state);
        let mut guard = self.known();
        let known = &mut *guard;
        let slot = &mut known.slots[node];
        let is_dead = slot.life.as_ref().is_none_or(|life| life.process.is_dead());
        if slot.node.is_none() || slot.opening != opening || is_dead {
            return;
        }
        let before = std::mem::replace(&mut slot.index, index);
        let checked = index_is_monotonic(name(node), before, index)
            .and_then(|()| shown(name(node), index, trail, &known.history.trails));
        let by_itself = status.stopped.filter(|why| !is_excused(&slot.excuses, why));
        let by_itself = by_itself.filter(|why| !known.is_left_behind(node, why));
        let leads = status.role == Role::Leader;
        let new_leader = leads && known.leaders.insert(node, status.term) != Some(status.term);
        if new_leader {
            known.tally.count("leader change");
        }
        drop(guard);
        if new_leader {
            self.log_line(TraceLane::Node(node), format_args!("leads term {}", status.term));
        }
        self.check(checked);
        self.check_cold_store(node, status.notice.as_deref());
        if before != index {
            self.sample_rooms(node, opened);
        }
        if let Some(why) = by_itself {
            let mut wrong = stopped(name(node), &why);
            if wrong.promise == Promise::OneHistory
                && let Some(differs) = self.difference(node, opened)
            {
                wrong.what.push_str(&differs);
            }
            self.note(wrong);
        }
    }

    /// Describes how a node's state differs from another node's or from the committed state. Returns `None` if no
    /// different state is found at the same index.
    fn difference(&self, node: usize, opened: &Node<Observed>) -> Option<String> {
        let own = opened.state();
        let others = self.open_nodes().into_iter().filter(|other| *other != node);
        let of_other = others.into_iter().find_map(|other| {
            let state = self.node(other)?.0.state();
            let is_there = state.index() == own.index();
            Some((name(other), display::difference(&own.state, &state.state).filter(|_| is_there)?))
        });
        let (whose, differs) = match of_other {
            Some(found) => found,
            None => {
                let known = self.known();
                let store = known.history.store();
                let is_there = store.index() == own.index();
                ("what is committed", display::difference(&own.state, &store.state().state).filter(|_| is_there)?)
            }
        };
        Some(format!("\n  at {}, its state | that of {whose}: {differs}", own.index()))
    }
}

impl WorldState {
    /// Returns the index, fingerprint and digest of the latest committed state.
    pub(crate) fn stand(&self) -> Stand {
        let store = self.history.store();
        Stand { index: self.history.index(), trail: store.state().trail, digest: store.digest().ok() }
    }

    /// Returns whether the cluster has upgraded to a code version that `program` cannot run.
    pub(crate) fn is_outdated(&self, program: NodeProgram) -> bool {
        self.history.editions.last().is_some_and(|edition| !program.follows_to(edition))
    }

    /// Returns whether a node's program cannot run the cluster's current code version, and its error message `why` says
    /// so.
    pub(crate) fn is_left_behind(&self, node: usize, why: &str) -> bool {
        let slot = &self.slots[node];
        let is_outdated = slot.life.as_ref().is_some_and(|life| self.is_outdated(life.program));
        is_outdated && slot.version_ahead == 0 && Excuse::Edition.explains(why)
    }

    /// Gives a node, for its next start, a program that can run the cluster's current code version.
    pub(crate) fn bring_up_to_date(&mut self, node: usize) {
        let slot = &mut self.slots[node];
        slot.program = match (slot.program, self.history.editions.last()) {
            (NodeProgram::Rust { .. }, Some(edition)) => NodeProgram::rust(edition - 1, edition),
            _ => NodeProgram::Script(0),
        };
    }

    /// Checks that a vote that node `from` sends is already durable on its disk.
    pub(crate) fn cast(&self, from: &str, vote: &conflux::observe::Vote) -> Checked {
        let slot = &self.slots[number(from)];
        self.raft.cast(from, self.logs.shelves[slot.disk.number].member.as_ref(), vote)
    }

    /// For the call with id `tag`, returns which run of a node it was made on and the number of the attempt. Returns
    /// `None` unless the call was attempted exactly once.
    fn order(tried: &BTreeMap<u64, Option<usize>>, tries: &[Try], tag: u64) -> Option<(u64, usize)> {
        let number = tried.get(&tag).copied().flatten()?;
        Some((tries[number].opening, number))
    }

    /// Records a disk's durable vote, and checks that it is the member's only one in that term.
    pub(crate) fn voted(&mut self, disk: DiskNumber) -> Checked {
        let shelf = &self.logs.shelves[disk];
        match (&shelf.member, &shelf.durable.vote) {
            (Some(member), Some(vote)) => self.raft.voted(member, vote),
            _ => Ok(()),
        }
    }

    /// Checks and records a change submitted to a disk.
    pub(crate) fn handed(&mut self, disk: DiskNumber, node: usize, noted: &Noted) -> Checked {
        let shelf = &mut self.logs.shelves[disk];
        if let Noted::Identity(Some(incarnation)) = noted {
            let member = (name(node).into(), *incarnation);
            self.membership.named(&member, disk)?;
            shelf.member = Some(member);
        }
        if let Some(member) = shelf.member.clone() {
            let log = &self.logs.shelves[disk].present;
            self.raft.step(&DiskStep { logs: &self.logs, member: &member, log, noted })?;
        }
        let shelf = &mut self.logs.shelves[disk];
        #[cfg(test)]
        if let (Noted::Append(lines), Some(member), Some(vote)) = (noted, &shelf.member, &shelf.present.vote)
            && vote.leads
            && vote.candidate == *member
        {
            let own = lines.iter().filter(|line| line.id.term == vote.term);
            self.proposed.extend(own.map(|line| (member.clone(), line.clone())));
        }
        shelf.handed += 1;
        shelf.present.take(noted);
        shelf.waiting.push_back(noted.clone());
        if let Noted::Committed(id) = noted {
            let from = self.logs.committed.len() as u64;
            let log = &self.logs.shelves[disk].present;
            let term = log.vote.as_ref().map_or(id.term, |vote| vote.term);
            // Stop at a gap. A node that has those entries will report them.
            let lines: Vec<_> = (from..=id.index).map_while(|index| log.at(index).cloned()).collect();
            for line in lines {
                let tried = &self.tried;
                let tries = &self.tries;
                self.history.follow(&line, |tag| Self::order(tried, tries, tag))?;
                let store = self.history.store();
                let now_ms = START_MS + self.begun.elapsed().as_millis() as u64;
                self.clocks.stamped(store.stamps().time_ms, now_ms, self.history.voter_count())?;
                self.logs.commit(line, term);
            }
        }
        Ok(())
    }
}
