//! The leak check: a user must not be able to tell a state from its [disguise](conflux::Users::disguise). This tests
//! noninterference (Goguen and Meseguer, 1982) on the states of a random history.
//!
//! Without a disguise, it only records what a stranger can read.
//!
//! The check needs no cluster. It has its own container and random stream, so it does not affect the seed's run.

mod arguments;
mod history;
mod probe;
mod report;
mod sample;

use std::collections::BTreeMap;
use std::time::Duration;

use conflux::container::SampleScene;
use conflux::panics::caught;
use conflux::{Caller, Container, Decision, Failure, Payload, Random, RoomName};

use crate::base::error::SeedError;
use crate::base::random::{chance, pick};
use crate::base::violation::{Promise, Wrong};
use crate::leaks::arguments::StateValues;
use crate::leaks::history::{HistoryStep, RandomHistory, name_and_arguments, room_of};
use crate::leaks::probe::{Probe, ProbeAnswer};
use crate::leaks::report::{Leak, failed_disguise};
use crate::leaks::sample::SampleInputs;
use crate::run::without_panic_output;
use crate::shrink::least;
use crate::subject::erased::{AnyMethod, Erased};
use crate::subject::tagged::mix;
use crate::subject::users::{SimulatedUsers, UserRules, caller_for};
use crate::subject::{Subject, rooms_like};
use crate::trace::leak_coverage::{LeakCoverage, ViewCoverage};

/// A history has one call for each second of the simulation's length, but at least this many.
const CALLS_MIN: u64 = 60;

/// The longest pause before a call.
const PAUSE_MS_MAX: u64 = 2_000;

/// The percentage of steps that skip ahead to a timer that is not due yet.
const SKIP_PERCENT: u64 = 10;

/// The percentage of steps that do one of the leader's other jobs, such as a presence call, if there is one.
const JOB_PERCENT: u64 = 40;

/// The percentage of generated calls that go to one existing room of their kind, so that secrets arise that take several steps.
const FOCUS_PERCENT: u64 = 75;

/// The percentage of calls before which other rooms are chosen for that.
const REFOCUS_PERCENT: u64 = 5;

/// The percentage of calls that are chosen among several generated ones, so that rarely accepted methods get their turn.
const CHOICE_PERCENT: u64 = 50;

/// The number of generated calls among which such a call is chosen.
const CANDIDATES: usize = 8;

/// The maximum number of timers between two calls, because a timer may be due forever.
const TIMERS_MAX: usize = 3;

/// The number of recent calls that are candidates for probes: requests that are run on both the real and the disguised
/// state to compare their answers.
const RECENT_CALLS: usize = 8;

/// The number of newly generated calls that are added to the candidates for probes.
const NEW_CALLS: usize = 4;

/// The number of disguises (copies of the state with a user's hidden data altered) to try for each state and user.
const DISGUISES: usize = 3;

/// The number of disguised states to try for each shortened history while shrinking a leak. One is not enough, because
/// it may leave the secret unchanged by chance.
const DISGUISES_WHILE_SHRINKING: u64 = 16;

/// Without a disguise, a stranger tries the views after one in this many steps.
const STRANGER_STEPS: usize = 10;

/// The id of a user who never makes a call.
const STRANGER: &str = "stranger";

/// The maximum number of shortened histories that are tried.
const TRIES_MAX: usize = 1_000;

/// Runs the leak check for a seed. The inner error is a leak, with its shrunk history. The outer error is the reason
/// that the check cannot run.
pub(crate) fn check(subject: &Subject, seed: u64, length: Duration) -> Result<Result<LeakCoverage, Wrong>, SeedError> {
    let container = subject.make()?;
    let container: &Erased = &container;
    let run = || -> Result<Result<LeakCoverage, Wrong>, SeedError> {
        conflux::tables::check(container).map_err(SeedError::InvalidTables)?;
        let rules = container.users();
        if rules.views_and_selects().next().is_none() && subject.users != SimulatedUsers::default() {
            return Err(SeedError::UsersWithoutViews);
        }
        Ok(LeakCheck { subject, container, rules }.run(seed, length.as_secs().max(CALLS_MIN)))
    };
    without_panic_output(|| caught("the container", run))
        .map_err(|failure| SeedError::ContainerPanicked { seed, failure })?
}

/// The leak check of one container.
struct LeakCheck<'a> {
    subject: &'a Subject,
    container: &'a Erased,
    rules: UserRules,
}

/// A leak that was found, or a failure of the container's `disguise` function.
struct LeakFinding {
    user: Caller,
    /// The random seed with which `disguise` was called.
    seed: u64,
    /// The view or call that exposed the leak, or `None` if `disguise` itself failed.
    probe: Option<Probe>,
    report: String,
}

/// The reason that a search ends before its history does.
enum Stop {
    Found(Box<LeakFinding>),
    /// The container cannot continue, for this reason.
    Early(String),
}

/// A generated call.
struct Candidate {
    inputs: SampleInputs,
    /// `None` is an operator.
    caller: Option<Caller>,
    method: AnyMethod,
}

/// For each kind, the room that gets most calls.
type Focus = BTreeMap<String, RoomName>;

/// The records of a history that guide the choice of its next call.
#[derive(Default)]
struct Steering {
    focus: Focus,
    /// For each method, the number of calls that it has accepted.
    accepted: BTreeMap<String, usize>,
}

/// The views and calls used to look for leaks, each with its answer on the real state.
type Answered<'a> = [(&'a Probe, ProbeAnswer)];

impl LeakCheck<'_> {
    fn run(&self, seed: u64, calls: u64) -> Result<LeakCoverage, Wrong> {
        let mut coverage = LeakCoverage::default();
        if self.rules.views_and_selects().next().is_none() {
            return Ok(coverage);
        }
        let disguised = self.rules.disguised(&self.container.initial(), &self.users()[0], &mut Random::new(0));
        coverage.has_run = disguised.is_some();
        coverage.lacks_disguise = disguised.is_none();
        if coverage.has_run {
            coverage.accepted = self.public_methods().into_iter().map(|label| (label, false)).collect();
        }
        let mut steps = Vec::new();
        match self.search(calls, &mut Random::new(mix(seed)), &mut steps, &mut coverage) {
            Ok(()) => Ok(coverage),
            // The run on the cluster reports the container's failures.
            Err(Stop::Early(_)) if coverage.lacks_disguise => Ok(coverage),
            Err(Stop::Early(why)) => Ok(LeakCoverage { ended_early: Some(why), ..coverage }),
            Err(Stop::Found(finding)) => Err(Wrong::new(Promise::NoLeaks, self.shrink(&steps, *finding))),
        }
    }

    /// Returns the labels of the methods that users may call, so that one which no generated call uses counts as untested.
    /// It misses the methods of a Rust container that take arguments, because it cannot make a call of them.
    fn public_methods(&self) -> Vec<String> {
        let kinds = conflux::addressing::kinds(self.container);
        let mut calls = Vec::from_iter(kinds.iter().map(|kind| (RoomName::new(&kind.name).ok(), kind.methods.clone())));
        if kinds.is_empty() {
            calls.push((self.container.rooms().and_then(|_| RoomName::new("any").ok()), self.container.methods()));
        }
        let mut labels = Vec::new();
        for (room, names) in calls {
            let is_public = |name: &&String| {
                let method = conflux::addressing::method_in(self.container, room.as_ref(), name, Vec::new());
                method.is_ok_and(|method| self.rules.allows(&method).is_ok())
            };
            labels.extend(names.iter().filter(is_public).map(|name| self.label_in(room.as_ref(), name)));
        }
        labels
    }

    fn users(&self) -> &[Caller] {
        self.subject.users.all()
    }

    /// Extends `steps` at random, and examines the initial state and the state after each step.
    fn search(
        &self,
        mut calls_left: u64,
        random: &mut Random,
        steps: &mut Vec<HistoryStep>,
        coverage: &mut LeakCoverage,
    ) -> Result<(), Stop> {
        let mut history = RandomHistory::new(self.container);
        let mut called: Vec<SampleInputs> = Vec::new();
        let mut timers = 0;
        let mut steering = Steering::default();
        if coverage.has_run {
            self.examine(&history, &called, random, coverage)?;
        }
        while calls_left > 0 && !self.subject.is_stopped() {
            let pause = Duration::from_millis(random.below(PAUSE_MS_MAX));
            let seed = random.next_u64();
            let is_timer_next = timers < TIMERS_MAX
                && history.timer().is_some_and(|(remaining, _)| remaining <= pause || chance(random, SKIP_PERCENT));
            let jobs = history.jobs(self.users());
            let step = if is_timer_next {
                timers += 1;
                HistoryStep::Timer { seed }
            } else if !jobs.is_empty() && chance(random, JOB_PERCENT) {
                let (room, job) = pick(random, &jobs);
                HistoryStep::Job { room, job, seed }
            } else {
                calls_left -= 1;
                timers = 0;
                let Some(chosen) = self.choose_call(&history, &mut steering, seed, random)? else { continue };
                let Candidate { inputs, caller, method } = chosen;
                // A probe must not repeat a call that may have a secret as its argument.
                called.push(inputs);
                let method = self.with_argument_from_state(&history, caller.as_ref(), method, seed, random);
                HistoryStep::Call { caller, method, pause, seed }
            };
            let outcome = history.perform(&step);
            if let HistoryStep::Call { method, .. } = &step
                && coverage.has_run
            {
                let label = self.label(method);
                let is_accepted = matches!(outcome, Ok(true));
                *steering.accepted.entry(label.clone()).or_default() += usize::from(is_accepted);
                *coverage.accepted.entry(label).or_default() |= is_accepted;
            }
            if let Err(failure) = outcome {
                self.tolerate(&failure, || history.lines.last().cloned().unwrap_or_default())?;
            }
            steps.push(step);
            let recent = &called[called.len().saturating_sub(RECENT_CALLS)..];
            if coverage.has_run {
                self.examine(&history, recent, random, coverage)?;
            } else if steps.len().is_multiple_of(STRANGER_STEPS) {
                self.read_as_stranger(&history, recent, random, coverage)?;
            }
        }
        Ok(())
    }

    /// Generates a call from the history's state. With `focus`, most calls go to the room that it has for their kind.
    fn draw_call(
        &self,
        history: &RandomHistory<'_>,
        mut focus: Option<&mut Focus>,
        random: &mut Random,
    ) -> Result<Option<Candidate>, Stop> {
        let user = self.subject.users.draw(&self.rules, random);
        let seed = random.next_u64();
        let kinds = conflux::addressing::kinds(self.container);
        // The choice leaves the numbers of `seed` alone, so that the call can be generated again without it.
        let mut choose_room = |drawn: &RoomName, _: &mut Random| {
            let focused = focus.as_deref_mut().and_then(|focus| self.focused(drawn, history, focus, random));
            let chosen = focused.or_else(|| self.subject.users.draw_room(kinds, drawn, user.as_ref(), random));
            chosen.unwrap_or_else(|| drawn.clone())
        };
        let scene = SampleScene { state: &history.state, caller: user.as_ref(), choose_room: &mut choose_room };
        let method = self.subject.call(self.container, scene, &mut Random::new(seed));
        let method = method.map_err(|wrong| Stop::Early(format!("no call could be generated: {}", wrong.what)))?;
        Ok(method.map(|method| Candidate {
            caller: caller_for(&self.rules, &method, user.clone()),
            inputs: SampleInputs { user, room: room_of(self.container, &method), seed },
            method,
        }))
    }

    /// Generates one call or several. Of those that would make an action, it returns the one whose method has accepted the
    /// fewest calls so far. If none would, it returns the first.
    fn choose_call(
        &self,
        history: &RandomHistory<'_>,
        steering: &mut Steering,
        seed: u64,
        random: &mut Random,
    ) -> Result<Option<Candidate>, Stop> {
        if chance(random, REFOCUS_PERCENT) {
            steering.focus.clear();
        }
        let count = if chance(random, CHOICE_PERCENT) { CANDIDATES } else { 1 };
        let mut candidates = Vec::new();
        for _ in 0..count {
            let Some(candidate) = self.draw_call(history, Some(&mut steering.focus), random)? else { continue };
            let Candidate { caller, method, .. } = &candidate;
            let rank = match history.decide(&mut history.state.clone(), caller.as_ref(), method.clone(), seed) {
                Decision::Action(_) => steering.accepted.get(&self.label(method)).copied().unwrap_or(0),
                // Performing it ends the search.
                Decision::Failed(failure) if self.tolerate(&failure, String::new).is_err() => {
                    return Ok(Some(candidate));
                }
                _ => usize::MAX,
            };
            candidates.push((rank, candidate));
        }
        Ok(candidates.into_iter().min_by_key(|(rank, _)| *rank).map(|(_, call)| call))
    }

    /// If a call would be rejected, tries it with an argument from the state, such as the code of an invitation. Returns a
    /// variant that makes an action, or else the call itself.
    fn with_argument_from_state(
        &self,
        history: &RandomHistory<'_>,
        caller: Option<&Caller>,
        method: AnyMethod,
        seed: u64,
        random: &mut Random,
    ) -> AnyMethod {
        let decide = |method: &AnyMethod| history.decide(&mut history.state.clone(), caller, method.clone(), seed);
        let (Some(name), arguments) = name_and_arguments(self.container, &method) else { return method };
        if arguments.is_empty() || !matches!(decide(&method), Decision::Rejected(_)) {
            return method;
        }
        let room = room_of(self.container, &method);
        let state_values = StateValues::of(&history.state, room.as_ref());
        let variants = (0..CANDIDATES).filter_map(|_| {
            let mut arguments = arguments.clone();
            let nth = random.below(arguments.len() as u64) as usize;
            arguments[nth] = state_values.draw_like(&arguments[nth], random)?;
            conflux::addressing::method_in(self.container, room.as_ref(), &name, arguments).ok()
        });
        Vec::from_iter(variants).into_iter().find(|it| matches!(decide(it), Decision::Action(_))).unwrap_or(method)
    }

    /// Returns, for most calls, the room that `focus` has for the kind of `drawn`. That may be any existing room, including one
    /// whose name a method has made up.
    fn focused(
        &self,
        drawn: &RoomName,
        history: &RandomHistory<'_>,
        focus: &mut Focus,
        random: &mut Random,
    ) -> Option<RoomName> {
        let existing = rooms_like(self.container, &history.state, drawn);
        if existing.is_empty() || !chance(random, FOCUS_PERCENT) {
            return None;
        }
        let kind = if conflux::addressing::kinds(self.container).is_empty() { "" } else { drawn.kind() };
        let kept = focus.remove(kind).filter(|room| existing.contains(room));
        let room = kept.unwrap_or_else(|| pick(random, &existing));
        focus.insert(kind.to_owned(), room.clone());
        Some(room)
    }

    /// Returns the name of a call's method, after its kind of room if the container has kinds.
    fn label(&self, method: &AnyMethod) -> String {
        let name = name_and_arguments(self.container, method)
            .0
            .or_else(|| method.call_name().map(String::from))
            .unwrap_or_default();
        self.label_in(room_of(self.container, method).as_ref(), &name)
    }

    fn label_in(&self, room: Option<&RoomName>, name: &str) -> String {
        let has_kinds = self.container.rooms().is_some_and(|rooms| !rooms.kinds().is_empty());
        match room.filter(|_| has_kinds) {
            Some(room) => format!("{}.{name}", room.kind()),
            None => name.into(),
        }
    }

    /// Records the views that show something to a user who has never made a call.
    fn read_as_stranger(
        &self,
        history: &RandomHistory<'_>,
        recent: &[SampleInputs],
        random: &mut Random,
        coverage: &mut LeakCoverage,
    ) -> Result<(), Stop> {
        let stranger = Caller::new(STRANGER).expect("the id is valid");
        for probe in probe::draw(history, &self.rules, self.subject, recent, random) {
            let Probe::View { room, name, arguments } = &probe else { continue };
            let label = self.label_in(room.as_ref(), name);
            if coverage.open_views.contains_key(&label) {
                continue;
            }
            let answer = probe.answer(&self.rules, history, &history.state, &stranger);
            if let ProbeAnswer::Failed(failure) = &answer {
                self.tolerate(failure, String::new)?;
            } else if answer.has_content() {
                let arguments = Vec::from_iter(arguments.values.iter().map(ToString::to_string)).join(", ");
                coverage.open_views.insert(label, format!("({arguments}) gives {answer}"));
            }
        }
        Ok(())
    }

    /// Returns an error that ends the search if `failure` is fatal, such as an endless loop, which would slow down
    /// every later step too. Other failures are ignored.
    fn tolerate(&self, failure: &Failure, line: impl FnOnce() -> String) -> Result<(), Stop> {
        // A failure without a location is not in the container's code: a view got arguments of the wrong type.
        if failure.at.is_some() && self.subject.is_fatal(failure) {
            return Err(Stop::Early(format!("`{}` failed: {failure}", line())));
        }
        Ok(())
    }

    /// Checks for each user that views and calls give the same answers on the current state as on several disguises:
    /// copies in which the data hidden from that user is altered.
    fn examine(
        &self,
        history: &RandomHistory<'_>,
        recent: &[SampleInputs],
        random: &mut Random,
        coverage: &mut LeakCoverage,
    ) -> Result<(), Stop> {
        let mut calls = recent.to_vec();
        for _ in 0..NEW_CALLS {
            calls.extend(self.draw_call(history, None, random)?.map(|candidate| candidate.inputs));
        }
        let probes = probe::draw(history, &self.rules, self.subject, &calls, random);
        for user in self.users() {
            let mut answered = Vec::new();
            let mut views = 0;
            let mut outcomes = 0;
            for probe in &probes {
                let answer = probe.answer(&self.rules, history, &history.state, user);
                match (probe, &answer) {
                    (_, ProbeAnswer::Failed(failure)) => self.tolerate(failure, || probe.line(self.container, user))?,
                    (Probe::View { .. } | Probe::Signal { .. }, _) => views += 1,
                    (Probe::Call { .. }, _) => outcomes += 1,
                }
                if let Probe::View { room, name, .. } = probe {
                    let reached = match &answer {
                        _ if answer.has_content() => ViewCoverage::Tested,
                        ProbeAnswer::Failed(_) => ViewCoverage::Failed(answer.to_string()),
                        ProbeAnswer::Rejected(_) => ViewCoverage::Rejected(answer.to_string()),
                        ProbeAnswer::Value(_) | ProbeAnswer::Accepted(_) => ViewCoverage::Empty,
                    };
                    coverage.add_view(self.label_in(room.as_ref(), name), reached);
                }
                answered.push((probe, answer));
            }
            for _ in 0..DISGUISES {
                if self.compare(history, user, &answered, random.next_u64()).map_err(Stop::Found)? {
                    coverage.states += 1;
                    coverage.views += views;
                    coverage.calls += outcomes;
                }
            }
        }
        Ok(())
    }

    /// Disguises the current state once, and fails if a view or call answers differently than on the real state.
    /// Otherwise returns whether disguising changed the state.
    fn compare(
        &self,
        history: &RandomHistory<'_>,
        user: &Caller,
        answered: &Answered<'_>,
        seed: u64,
    ) -> Result<bool, Box<LeakFinding>> {
        let disguised = match self.rules.disguised(&history.state, user, &mut Random::new(seed)) {
            None => return Ok(false),
            Some(Ok(disguised)) => disguised,
            Some(Err(failure)) => {
                let report = failed_disguise(history, user, &failure, self.users());
                return Err(Box::new(LeakFinding { user: user.clone(), seed, probe: None, report }));
            }
        };
        if matches!((history.state.digest(), disguised.digest()), (Ok(real), Ok(other)) if real == other) {
            return Ok(false);
        }
        for &(probe, ref real) in answered {
            let other = probe.answer(&self.rules, history, &disguised, user);
            if !real.is_like(&other) && !probe.uses_secret(self.subject, history, &disguised) {
                let is_repeatable = real.is_like(&probe.answer(&self.rules, history, &history.state, user));
                let leak = Leak { history, disguised: &disguised, user, probe, answers: [real, &other], is_repeatable };
                let report = leak.report(self.users());
                return Err(Box::new(LeakFinding { user: user.clone(), seed, probe: Some(probe.clone()), report }));
            }
        }
        Ok(true)
    }

    /// Removes steps from the history as long as the same user still sees a leak through the same view or call. Returns
    /// the report for the shortest such history.
    fn shrink(&self, steps: &[HistoryStep], finding: LeakFinding) -> String {
        let LeakFinding { user, seed, probe, mut report } = finding;
        let mut tries = 0;
        least((0..steps.len()).collect(), |kept| {
            tries += 1;
            if tries > TRIES_MAX || self.subject.is_stopped() {
                return false;
            }
            let mut history = RandomHistory::new(self.container);
            for nth in kept {
                let _ = history.perform(&steps[*nth]);
            }
            let answered: Vec<_> =
                probe.iter().map(|probe| (probe, probe.answer(&self.rules, &history, &history.state, &user))).collect();
            let found = (0..DISGUISES_WHILE_SHRINKING)
                .filter_map(|nth| self.compare(&history, &user, &answered, seed.wrapping_add(nth)).err())
                .find(|found| found.probe.is_some() == probe.is_some());
            let Some(found) = found else { return false };
            report = found.report;
            true
        });
        report
    }
}
