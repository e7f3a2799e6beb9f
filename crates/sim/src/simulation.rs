//! Runs a container under many seeds and reports the result.

use std::fmt;
use std::io::Write;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::{Caller, Container, EffectCall, EffectError, Failure, Random};
use serde_json::Value;

use crate::base::display::counted;
use crate::base::error::SeedError;
use crate::base::names::NODES_MAX;
use crate::base::violation::{Promise, Wrong};
use crate::cluster::history::Failures;
use crate::leaks;
use crate::plan::fault::FaultKind;
use crate::plan::schedule::{Kept, Schedule, TAGS_AT_THE_END, Wanted};
use crate::run::{Looked, Run, run};
use crate::shrink::shrink;
use crate::subject::Subject;
use crate::subject::erased::{AnyMethod, AnyState};
use crate::subject::receiver::ReceiverFactory;
use crate::trace::counters::{ERROR_AFTER_RECEIPT, RECEIVED, REPEATED, Tally};

/// The environment variable that selects one seed or part of its schedule: `17`, or `17;nodes=3;faults=0-3,7;asks=12`.
pub const AGAIN: &str = "CONFLUX_SIM";

/// Simulates a container. See the crate's documentation.
#[must_use = "nothing is simulated until it is run"]
pub struct Simulation<C: Container> {
    subject: Subject,
    container: PhantomData<fn() -> C>,
    seeds: Range<u64>,
    wanted: Wanted,
    /// Whether the user selected the faults explicitly.
    chosen: bool,
    threads: usize,
    /// Whether to keep the full trace of a failing run for a viewer.
    view: bool,
    progress: Option<ProgressCallback>,
    /// Changes each schedule after it is drawn.
    adjust: fn(&mut Schedule),
}

/// A progress callback.
type ProgressCallback = Arc<dyn Fn(&Progress) + Send + Sync>;

/// A progress report from a simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Another seed has passed.
    Seeds {
        /// The number of seeds that have passed.
        held: u64,
        /// The total number of seeds.
        of: u64,
    },
    /// A checked property was violated. Shrinking the failing schedule starts now and may take a while.
    Broken {
        /// The failing seed.
        seed: u64,
        /// The violation.
        wrong: Wrong,
    },
    /// Shrinking has found a smaller failing schedule.
    Shrinking {
        /// The seed.
        seed: u64,
        /// How many schedules were tried.
        tries: usize,
        /// How many nodes are left.
        nodes: usize,
        /// How many faults are left.
        faults: usize,
        /// How many requests are left.
        asks: usize,
    },
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Progress::Seeds { held, of } => write!(f, "{held} of {of} seeds hold"),
            Progress::Broken { seed, wrong } => {
                write!(f, "seed {seed} breaks {}; shrinking its schedule", wrong.promise)
            }
            Progress::Shrinking { seed, tries, nodes, faults, asks } => {
                let parts =
                    [(nodes, "node"), (faults, "fault"), (asks, "ask")].map(|(count, what)| counted(*count, what));
                let tries = if *tries == 1 { "1 try".to_owned() } else { format!("{tries} tries") };
                write!(f, "seed {seed} shrunk to {} after {tries}", parts.join(", "))
            }
        }
    }
}

/// Statistics of the seeds that passed.
#[derive(Clone, Debug, Default)]
pub struct Passed {
    /// The number of seeds.
    pub seeds: u64,
    /// Event counts.
    pub tally: Tally,
    /// The lowest number of method calls in the run of any seed.
    pub performs_min: u64,
    /// How many actions were committed.
    pub actions: u64,
    /// The calls that failed.
    pub failures: Failures,
    /// The total simulated time.
    pub simulated: Duration,
    /// The kinds of faults that were enabled but never happened, and so were not tested.
    pub missing: Vec<FaultKind>,
}

/// A violation of a checked property, with the shrunk schedule that reproduces it.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The failing seed.
    pub seed: u64,
    /// The violation in the shrunk schedule.
    pub wrong: Wrong,
    /// The violation in the full schedule, which may be worded differently.
    pub found: Wrong,
    /// Selects the part of the full schedule that reproduces the violation.
    pub kept: Kept,
    /// The shrunk schedule.
    pub schedule: Schedule,
    /// The run of the shrunk schedule, with its trace.
    pub run: Run,
}

/// Why a simulation did not pass.
#[derive(Clone, Debug)]
pub enum Failed {
    /// A checked property was violated.
    Broken(Box<Broken>),
    /// Explicitly selected faults never happened.
    NeverHappened(Passed),
    /// The container was not tested: see [`Passed::is_idle`].
    NothingDone(Passed),
    /// The simulation could not run, for the given reason.
    Unusable(String),
}

impl<C: Container> Simulation<C> {
    pub(crate) fn new(subject: Subject) -> Self {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Simulation {
            subject,
            container: PhantomData,
            seeds: 0..100,
            wanted: Wanted::default(),
            chosen: false,
            threads,
            view: false,
            progress: None,
            adjust: |_| {},
        }
    }

    /// Sets the seeds to run. The default is `0..100`.
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Sets the number of nodes, from 1 to 9. By default it is drawn for each seed, and is usually 3.
    ///
    /// # Panics
    /// Panics if `nodes` is outside that range.
    pub fn nodes(mut self, nodes: usize) -> Self {
        assert!((1..=NODES_MAX).contains(&nodes), "a simulation has 1 to {NODES_MAX} nodes, got {nodes}");
        self.wanted.nodes = Some(nodes);
        self
    }

    /// Sets how long calls and faults continue, in simulated time. The default is one minute.
    pub fn length(mut self, length: Duration) -> Self {
        self.wanted.length = length;
        self
    }

    /// Selects the kinds of faults. Each must then happen at least once across all seeds. By default any fault may
    /// happen.
    pub fn faults(mut self, faults: impl IntoIterator<Item = FaultKind>) -> Self {
        self.wanted.faults = faults.into_iter().collect();
        self.chosen = true;
        self
    }

    /// Sets the function that generates calls. The default is the container's own [samples](Container::sample).
    pub fn calls(mut self, draw: impl Fn(&mut Random) -> C::Method + Send + Sync + 'static) -> Self {
        self.subject.draw = Some(Arc::new(move |random| AnyMethod::new(draw(random))));
        self
    }

    /// Adds a user, such as an administrator with claims, or replaces the one with the same id. By default the users
    /// are `u1`, `u2` and `u3`, without claims. The container must have views.
    pub fn user(mut self, user: Caller) -> Self {
        self.subject.users.add(user);
        self
    }

    /// Models the receiver of one kind of [effect](Container::effects), such as a payment provider. Without a model, a
    /// receiver returns `null`.
    ///
    /// Each run starts with a default `S`. `receive` gets every delivery, including repeats, and the simulation may lose
    /// its answer. At the end of the run, `check` gets the `S` and the final state. Its error fails the run. The
    /// simulation also fails if no seed delivers an effect of this kind.
    pub fn effect<S: Default + Send + 'static>(
        mut self,
        kind: &str,
        receive: impl Fn(&mut S, &EffectCall) -> Result<Value, EffectError> + Send + Sync + 'static,
        check: impl Fn(&S, &C::State) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        let check = move |memory: &S, state: &AnyState| check(memory, state.get());
        self.subject.receivers.insert(kind.into(), Arc::new(ReceiverFactory::new(receive, check)));
        self
    }

    /// Changes each schedule after it is drawn.
    #[cfg(test)]
    pub(crate) fn adjusted(mut self, adjust: fn(&mut Schedule)) -> Self {
        self.adjust = adjust;
        self
    }

    fn schedule(&self, seed: u64) -> Schedule {
        let mut schedule = Schedule::draw(seed, &self.wanted);
        (self.adjust)(&mut schedule);
        schedule
    }

    /// Sets a predicate for the call failures that count as violations and end the run. By default, calls are allowed
    /// to fail.
    pub fn fatal_failures(mut self, fatal: impl Fn(&Failure) -> bool + Send + Sync + 'static) -> Self {
        self.subject.fatal = Some(Arc::new(fatal));
        self
    }

    /// Lets all but `rooms` rooms sleep, as [`NodeBuilder::rooms_awake`](conflux::NodeBuilder::rooms_awake) does. Loads,
    /// views, reads and backups are then checked against a state in which none sleeps.
    ///
    /// The simulation fails to run if the container has no rooms, or `rooms` is 0.
    pub fn rooms_awake(mut self, rooms: usize) -> Self {
        self.subject.rooms_awake = Some(rooms);
        self
    }

    /// Lets rooms above this size refuse users.
    #[cfg(test)]
    pub(crate) fn room_bytes_max(mut self, bytes: usize) -> Self {
        self.subject.room_bytes_max = Some(bytes);
        self
    }

    /// Enables upgrades during the runs.
    #[cfg(test)]
    pub(crate) fn with_upgrades(mut self) -> Self {
        self.subject.has_upgrades = true;
        self
    }

    /// Enables upgrades, of which some run the container's `migrate`.
    #[cfg(test)]
    pub(crate) fn with_migrations(mut self) -> Self {
        self.subject.has_migration = true;
        self.with_upgrades()
    }

    /// Lets the nodes of even seeds keep their tables in real files. Only a file has a pinned copy.
    #[cfg(test)]
    pub(crate) fn with_table_files(mut self) -> Self {
        self.subject.has_table_files = true;
        self
    }

    /// Leaves out the purges, so that a seed that was chosen without them keeps its run.
    #[cfg(test)]
    pub(crate) fn without_purges(mut self) -> Self {
        self.subject.has_purges = false;
        self
    }

    /// Lets an operator hold rooms, put them back and set the time back.
    #[cfg(test)]
    pub(crate) fn with_repairs(mut self) -> Self {
        self.subject.has_repairs = true;
        self
    }

    /// Gives the nodes a continuous backup, in a bucket that fails.
    #[cfg(test)]
    pub(crate) fn with_bucket(mut self) -> Self {
        self.subject.has_bucket = true;
        self
    }

    /// Sets how many seeds run in parallel. The default is one per core.
    pub fn threads(mut self, threads: usize) -> Self {
        self.threads = threads.max(1);
        self
    }

    /// Sets whether the [run](Broken::run) that reproduces a violation keeps its full trace [for a viewer](Run::view).
    pub fn with_view(mut self, view: bool) -> Self {
        self.view = view;
        self
    }

    /// Sets a flag with which another thread can stop the simulation.
    ///
    /// Runs in progress then end with their [trace so far](Run::view), no new seed starts, and shrinking keeps its
    /// current result.
    pub fn stop_by(mut self, stopped: Arc<AtomicBool>) -> Self {
        self.subject.stopped = stopped;
        self
    }

    /// Sets the progress callback.
    pub fn progress(mut self, on_progress: impl Fn(&Progress) + Send + Sync + 'static) -> Self {
        self.progress = Some(Arc::new(on_progress));
        self
    }

    fn report_progress(&self, progress: &Progress) {
        if let Some(on_progress) = &self.progress {
            on_progress(progress);
        }
    }

    /// Runs all seeds. If the environment variable [`CONFLUX_SIM`](AGAIN) is set as in a failure report, runs only that
    /// seed and prints its full trace. Reports progress on standard error unless a [callback](Self::progress) is set.
    ///
    /// # Panics
    /// Panics if a promise is broken, with the seed, the promise, the shortest schedule, the last events and a command
    /// to reproduce it. Also panics on any other `Failed`, such as a selected fault that never happened.
    pub fn run(mut self) -> Passed {
        self.progress.get_or_insert_with(|| Arc::new(by_the_way));
        let outcome = match std::env::var(AGAIN) {
            Ok(again) => self.again(&again),
            Err(_) => self.try_run(),
        };
        match outcome {
            Ok(passed) => {
                for warning in passed.tally.leak_coverage().warnings() {
                    // Bypass the test harness, which hides the output of a test that passes.
                    let _ = writeln!(std::io::stderr(), "{warning}");
                }
                passed
            }
            Err(failed) => panic!("{failed}"),
        }
    }

    /// Runs all seeds like `run`, but returns a failure instead of panicking. Ignores `CONFLUX_SIM`.
    ///
    /// # Errors
    /// Returns why the simulation did not pass, such as a broken promise or a fault that never happened.
    pub fn try_run(&self) -> Result<Passed, Failed> {
        let next = AtomicU64::new(self.seeds.start);
        let stop = AtomicBool::new(false);
        let of = self.seeds.end.saturating_sub(self.seeds.start);
        let passed = Mutex::new(Passed::default());
        let failed: Mutex<Option<(u64, Result<Wrong, SeedError>)>> = Mutex::new(None);
        let work = || {
            while !stop.load(Ordering::Relaxed) && !self.subject.is_stopped() {
                // The counter must not wrap around.
                let after = |seed: u64| (seed < self.seeds.end).then(|| seed + 1);
                let Ok(seed) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, after) else { return };
                let outcome = self.check_and_run(&self.schedule(seed), Looked::default());
                let wrong = match outcome {
                    Ok(Run { wrong: None, .. }) if self.subject.is_stopped() => return,
                    Ok(run @ Run { wrong: None, .. }) => {
                        let mut passed = passed.lock().unwrap_or_else(PoisonError::into_inner);
                        passed.add(&run);
                        self.report_progress(&Progress::Seeds { held: passed.seeds, of });
                        continue;
                    }
                    Ok(Run { wrong: Some(wrong), .. }) => Ok(wrong),
                    Err(error) => Err(error),
                };
                stop.store(true, Ordering::Relaxed);
                let mut failed = failed.lock().unwrap_or_else(PoisonError::into_inner);
                // Report the lowest failing seed, so that the result does not depend on thread timing.
                if failed.as_ref().is_none_or(|(first, _)| seed < *first) {
                    *failed = Some((seed, wrong));
                }
            }
        };
        #[expect(clippy::disallowed_methods, reason = "seeds beside each other; each has its thread for itself")]
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                thread_of_its_own().spawn_scoped(scope, work).expect("the operating system gives threads");
            }
        });
        let mut passed = passed.into_inner().unwrap_or_else(PoisonError::into_inner);
        match failed.into_inner().unwrap_or_else(PoisonError::into_inner) {
            // The leak check has shrunk its own history, and the schedule plays no part in it.
            Some((seed, Ok(wrong))) if wrong.promise == Promise::NoLeaks => {
                let schedule = self.schedule(seed);
                let run = run_of_leak(wrong.clone());
                let found = wrong.clone();
                Err(Failed::Broken(Box::new(Broken { seed, wrong, found, kept: Kept::default(), schedule, run })))
            }
            Some((seed, Ok(wrong))) => {
                self.report_progress(&Progress::Broken { seed, wrong: wrong.clone() });
                Err(Failed::Broken(Box::new(on_its_own_thread(|| self.shrunk(seed, wrong)))))
            }
            Some((_, Err(error))) => Err(Failed::Unusable(error.to_string())),
            None => {
                passed.missing = passed.tally.missing(&self.wanted.faults);
                if passed.is_idle() {
                    return Err(Failed::NothingDone(passed));
                }
                let unused = self.subject.receivers.iter().find(|(_, factory)| !factory.was_used());
                if let Some((kind, _)) = unused.filter(|_| !self.subject.is_stopped()) {
                    return Err(Failed::Unusable(format!(
                        "no seed delivered an effect of the kind {kind:?}: check the name, or make calls that open one"
                    )));
                }
                let enough = passed.missing.is_empty() || !self.chosen;
                if enough { Ok(passed) } else { Err(Failed::NeverHappened(passed)) }
            }
        }
    }

    /// Runs one seed, or part of its schedule.
    ///
    /// # Errors
    /// Fails if the simulation cannot run, or if `kept` is not a part of the seed's schedule.
    pub fn run_one(&self, seed: u64, kept: &Kept, looked: Looked) -> Result<Run, String> {
        let whole = self.schedule(seed);
        whole.has(kept).map_err(|why| format!("seed {seed} has no such part: {why}"))?;
        self.check_and_run(&whole.keep(kept), looked).map_err(|error| error.to_string())
    }

    /// Tests the container for leaks of data that users must not see and then, unless it finds one, runs the schedule.
    fn check_and_run(&self, schedule: &Schedule, looked: Looked) -> Result<Run, SeedError> {
        let coverage = match leaks::check(&self.subject, schedule.seed, self.wanted.length)? {
            Ok(coverage) => coverage,
            Err(leak) => return Ok(run_of_leak(leak)),
        };
        let mut run = run(schedule, &self.subject, looked)?;
        run.tally.add_leak_coverage(&coverage);
        Ok(run)
    }

    /// Reproduces the run named in a failure report and prints its full trace.
    fn again(&self, again: &str) -> Result<Passed, Failed> {
        let (seed, kept) = again.split_once(';').unwrap_or((again, ""));
        let unusable =
            |why: String| Failed::Unusable(format!("{AGAIN} must be SEED or SEED;PART, not {again:?}: {why}"));
        let seed = seed.parse().map_err(|error| unusable(format!("{error}")))?;
        let kept: Kept = kept.parse().map_err(unusable)?;
        let looked = Looked { messages: true, view: self.view, print: true };
        let run = on_its_own_thread(|| self.run_one(seed, &kept, looked)).map_err(Failed::Unusable)?;
        match run.wrong.clone() {
            None => {
                let mut passed = Passed::default();
                passed.add(&run);
                Ok(passed)
            }
            Some(wrong) => {
                let schedule = self.schedule(seed).keep(&kept);
                let found = wrong.clone();
                Err(Failed::Broken(Box::new(Broken { seed, wrong, found, kept, schedule, run })))
            }
        }
    }

    fn shrunk(&self, seed: u64, wrong: Wrong) -> Broken {
        let whole = self.schedule(seed);
        let breaks = |part: &Schedule| {
            let outcome = || run(part, &self.subject, Looked::default());
            !self.subject.is_stopped()
                && outcome().is_ok_and(|outcome| outcome.wrong.is_some_and(|outcome| outcome.is_like(&wrong)))
        };
        let kept = shrink(&whole, breaks, |tries, part| {
            let nodes = part.settings.nodes;
            let faults = part.faults.len();
            let asks = part.asks.len();
            self.report_progress(&Progress::Shrinking { seed, tries, nodes, faults, asks });
        });
        let schedule = whole.keep(&kept);
        let looked = Looked { messages: true, view: self.view, print: false };
        // Complete this run even if the simulation was stopped.
        let mut subject = self.subject.clone();
        subject.stopped = Arc::default();
        let run = run(&schedule, &subject, looked).expect("it ran before");
        let found = wrong;
        let wrong = run.wrong.clone().unwrap_or_else(|| found.clone());
        Broken { seed, wrong, found, kept, schedule, run }
    }
}

/// Returns the result of a seed that failed the leak check. No cluster has run, so there is no trace.
fn run_of_leak(leak: Wrong) -> Run {
    Run {
        hash: 0,
        tally: Tally::default(),
        wrong: Some(leak),
        tail: Vec::new(),
        actions: 0,
        failures: Failures::default(),
        view: None,
        simulated: Duration::ZERO,
    }
}

/// Reports a failure immediately, and progress after each tenth of the seeds. Bypasses the test harness's output
/// capture, which shows nothing until the test ends.
fn by_the_way(progress: &Progress) {
    let is_reported = match progress {
        Progress::Seeds { held, of } => held.is_multiple_of(of.div_ceil(10)),
        Progress::Broken { .. } => true,
        Progress::Shrinking { .. } => false,
    };
    if is_reported {
        // Progress output is best effort.
        let _ = writeln!(std::io::stderr(), "{progress}");
    }
}

/// Returns a thread builder with a fixed, large stack, so that the user's container has the same stack when a failure
/// is reproduced on another thread.
fn thread_of_its_own() -> std::thread::Builder {
    std::thread::Builder::new().stack_size(8 << 20)
}

#[expect(clippy::disallowed_methods, reason = "the only thread that does anything")]
fn on_its_own_thread<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    std::thread::scope(|scope| {
        let thread = thread_of_its_own().spawn_scoped(scope, work).expect("the operating system gives threads");
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

impl Passed {
    /// Adds the run of a seed that passed.
    pub fn add(&mut self, run: &Run) {
        self.seeds += 1;
        let performs = run.tally.get("perform");
        self.performs_min = if self.seeds == 1 { performs } else { self.performs_min.min(performs) };
        self.tally.add(&run.tally);
        self.actions += run.actions;
        self.failures.add(&run.failures);
        self.simulated += run.simulated;
    }

    /// Returns whether the container went untested: no action was committed, or the leak check compared nothing or ended
    /// early.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.actions == 0 || self.tally.leak_coverage().why_inconclusive().is_some()
    }

    /// Returns a sentence that names the views and methods that the leak check has not tested, if there are any.
    #[must_use]
    pub fn untested(&self) -> Option<String> {
        self.tally.leak_coverage().untested()
    }

    /// Returns a text summary, without the event counts and the number of seeds.
    #[must_use]
    pub fn summary(&self) -> String {
        let Passed { tally, actions, failures, simulated, missing, .. } = self;
        let mut text = format!("{actions} actions in {:.0} simulated seconds", simulated.as_secs_f64());
        if let Some(first) = &failures.first {
            let calls = failures.calls;
            let of = tally.get("perform");
            text += &format!("\n{calls} of {of} calls FAILED, for example: {first}");
        }
        if *actions == 0 {
            let calls = if tally.get("perform") > 0 { "no call made an action" } else { "there was no call" };
            text += &format!("\nWARNING: {calls}, so nothing is known of what the container does");
        }
        if self.is_idle() {
            text +=
                "\nIf the container admits only users who have signed in, add such users, as with --user login:anna";
        }
        if tally.get(RECEIVED) > 0 {
            let [received, repeats, errors] = [RECEIVED, REPEATED, ERROR_AFTER_RECEIPT].map(|what| tally.get(what));
            text += &format!(
                "\n{received} deliveries of effects, of which {repeats} were repeats; {errors} got a final error \
                 although they were received"
            );
        }
        if !missing.is_empty() {
            let names: Vec<_> = missing.iter().take(MISSING_MAX).map(|kind| kind.name()).collect();
            text += "\nThese faults never happened, so nothing is known about them: ";
            text += &names.join(", ");
            if missing.len() > names.len() {
                text += &format!(", and {} more", missing.len() - names.len());
            }
            text += "\nMore seeds may trigger them: faults are chosen at random, and some runs use in-memory disks, \
                which do not fail";
        }
        for line in tally.leak_coverage().summary() {
            text += &format!("\n{line}");
        }
        text
    }
}

/// The maximum number of missing faults that a summary lists by name.
const MISSING_MAX: usize = 6;

impl fmt::Display for Passed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Passed { seeds, tally, .. } = self;
        let hold = if *seeds == 1 { "seed holds" } else { "seeds hold" };
        write!(f, "{tally}{seeds} {hold}: {}", self.summary())
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Broken { seed, wrong, schedule, run, .. } = self;
        writeln!(f, "seed {seed} breaks {wrong}")?;
        if wrong.promise == Promise::NoLeaks {
            return Ok(());
        }
        if run.wrong.is_none() {
            let why = "a second run did not reproduce this: something besides the seed affects the run, perhaps a \
                clock in the container";
            return writeln!(f, "{why}");
        }
        let nodes = schedule.settings.nodes;
        let asks = schedule.asks.len();
        writeln!(
            f,
            "\nThe shortest schedule found that reproduces it: {}, {}, {}",
            counted(nodes, "node"),
            counted(schedule.faults.len(), "fault"),
            counted(asks, "ask")
        )?;
        let at_the_end = TAGS_AT_THE_END.to_string();
        if wrong.what.contains(&at_the_end) || run.tail.iter().any(|line| line.contains(&at_the_end)) {
            writeln!(f, "(Calls from {at_the_end} on are not in the schedule: they are made after the faults end)")?;
        }
        if !self.found.reads_like(wrong) {
            writeln!(f, "(The full schedule reports: {})", self.found.what)?;
        }
        for fault in &schedule.faults {
            writeln!(f, "{:>9.3}  {}", fault.at.as_secs_f64(), fault.what)?;
        }
        writeln!(f, "\nWhat happened last, in simulated seconds:")?;
        for line in &run.tail {
            writeln!(f, "{line}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failed::Broken(broken) => {
                let Broken { seed, kept, .. } = &**broken;
                let kept = kept.to_string();
                let thread = std::thread::current();
                let part = if kept.is_empty() { String::new() } else { format!(";{kept}") };
                // The test harness names each thread after its test.
                let test = match thread.name().filter(|name| *name != "main") {
                    Some(test) => format!("cargo test {test} -- --exact --nocapture"),
                    None => "cargo run".into(),
                };
                let traced = if broken.wrong.promise == Promise::NoLeaks { "" } else { ", with a full trace" };
                write!(f, "{broken}\nTo run it again{traced}:\n  {AGAIN}='{seed}{part}' {test}")
            }
            Failed::NeverHappened(passed) => write!(f, "{passed}. Run more seeds, or choose other faults"),
            Failed::NothingDone(passed) => write!(f, "{passed}"),
            Failed::Unusable(why) => f.write_str(why),
        }
    }
}
