//! `conflux sim`: runs a container on a simulated cluster with injected faults, for one seed or many.

mod progress;
mod trace_file;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::io::IsTerminal;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conflux_core::addressing::method_in;
use conflux_core::{Caller, Container, Failure};
#[cfg(feature = "scripts")]
use conflux_script::Options;
use conflux_sim::{Broken, Failed, FaultKind, Kept, Looked, Passed, Promise, Run, Simulation, check_each};
use serde_json::{Map, Value};

use crate::args::values::{number_between, seconds, seed, threads};
use crate::container::factory::Factory;
#[cfg(feature = "scripts")]
use crate::container::script::ScriptFactory;
use crate::input::meta_command::Command;
use crate::input::parser::{Body, Line};
use crate::input::reader;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::{say, tell};
use crate::ui::quote::{quoted, quoted_path};

use self::progress::Far;
use self::trace_file::TraceFile;

/// The maximum size of a file of calls, which is held in memory.
const CALLS_BYTES_MAX: u64 = 1 << 30;

/// The number in the id of the first user that `--claims` adds. The simulation's own users are `u1` to `u3`.
const FIRST_ADDED_USER: usize = 4;

type Claims = Map<String, Value>;

/// A value of `--user`, and the user that it names.
#[derive(Clone, Debug)]
struct AddedUser {
    written: String,
    caller: Caller,
}

/// Options of `sim`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SimOptions {
    /// The seeds to simulate, one run each: a count starting at seed 0, or a range FROM..TO
    #[arg(long, value_name = "N", default_value = "100", allow_negative_numbers = true, value_parser = seeds, conflicts_with = "seed")]
    seeds: Range<u64>,
    /// Run one seed only, and print everything that happens
    #[arg(long, value_name = "SEED", allow_negative_numbers = true, value_parser = seed)]
    seed: Option<u64>,
    /// Rerun a minimized failure of --seed with only these nodes, faults and requests: nodes=N;faults=LIST;asks=LIST,
    /// as the failure printed it. Keep the other options the same
    #[arg(long, value_name = "PART", requires = "seed", conflicts_with = "seeds", value_parser = part)]
    keep: Option<Kept>,
    /// The number of nodes [default: chosen for each seed, usually 3]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = nodes)]
    nodes: Option<usize>,
    /// The simulated time during which calls are made and faults are injected
    #[arg(long, value_name = "SECONDS", default_value = "60", allow_negative_numbers = true, value_parser = seconds)]
    seconds: Duration,
    /// The kinds of fault to inject; each must occur at least once [default: a random choice]
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',')]
    faults: Option<Vec<FaultKind>>,
    /// The calls to make: a file of CALL [JSON ARGUMENT]... lines, picked at random. A line `:room NAME` selects the
    /// room. Other `dev` commands, `as USER` and @NODE are not allowed [default: calls that the application generates]
    #[arg(long, value_name = "FILE")]
    calls: Option<PathBuf>,
    /// Add a user with these claims, such as '{"role":"admin"}'; may be repeated. The users u1 to u3 have no claims,
    /// and the added ones are u4, u5 and so on
    #[arg(long, value_name = "JSON", value_parser = claims)]
    claims: Vec<Claims>,
    /// Add a user with this id, and perhaps with claims, such as login:anna or 'login:ben {"role":"admin"}'; may be
    /// repeated
    #[arg(long, value_name = "USER", value_parser = user)]
    user: Vec<AddedUser>,
    /// The result with which the receiver of one kind of effect answers, such as 'charge={"paid":true}'; may be repeated
    /// [default: null]
    #[arg(long, value_name = "KIND=JSON", value_parser = effect_result)]
    effect_result: Vec<(String, Value)>,
    /// Let all but this many rooms sleep, and check them against a state in which none sleeps
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rooms_awake: Option<u32>,
    /// Write a trace of the seed, or of the seed that failed, for a viewer such as ui.perfetto.dev; an existing file is
    /// replaced only when a trace is written
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// How many seeds run in parallel [default: one for each core]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = threads)]
    threads: Option<usize>,
}

/// The help text of `sim`, followed by `$examples`.
macro_rules! sim_help {
    ($examples:literal) => {
        concat!(
            "\
Several nodes of the library run with your container in simulated time; only the channel, the disks, clocks and randomness are
simulated. Every response to callers, readers and subscribers is checked. A failure is shrunk to a minimal case.
The same seed always gives the same run. A call that takes too long, measured in steps and not in time, ends the run.
If the container has `disguise`, each seed also checks that no view and no rejection reveals a secret to a user.
Users open pages on the views. Effects are never sent: their deliveries are simulated, with delays, repeats and failures.

Faults: partition, leader-alone, one-way, bridge, loss, duplication, delay, slow-link, reset, corruption, huge-call, kill,
power-loss, kill-at-await, kill-at-disk, power-loss-of-all, rolling-restart, close, pause, disk-error, disk-full, slow-disk,
bit-flip, clock-jump, seat, join, replace, wipe, old-disk, change-interrupted, transfer, other-version

Exit status: 0 all seeds hold; 1 a promise or an invariant was broken, a fault that was named never happened, no call
took effect, or the leak check found a leak or was inconclusive; 2 it cannot be simulated, or
the output cannot be written; 130 or 143 Ctrl-C or SIGTERM ended it first; 141 the output pipe was closed.",
            $examples
        )
    };
}

pub(crate) const SIM_HELP: &str = sim_help!(
    "

Examples:
  conflux sim words.js --seeds 1000
  conflux sim words.js --calls lines.txt --faults kill,partition --seconds 10
  conflux sim words.js --seed 17 --trace 17.json        for ui.perfetto.dev"
);

pub(crate) const OWN_SIM_HELP: &str = sim_help!("");

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |text: &str| seed(text.trim());
    let range = match text.split_once("..") {
        Some((from, to)) => number(from)?..number(to)?,
        None => 0..number(text)?,
    };
    if range.is_empty() {
        Err("there are no seeds in this range: expected a positive number, or FROM..TO".into())
    } else {
        Ok(range)
    }
}

fn nodes(text: &str) -> Result<usize, String> {
    number_between(text, "the number of nodes", 1, conflux_sim::NODES_MAX)
}

fn claims(text: &str) -> Result<Claims, String> {
    conflux::plain_json::from_str(text)
        .map_err(|error| format!(r#"the claims must be a JSON object, such as '{{"role":"admin"}}': {error}"#))
}

fn user(text: &str) -> Result<AddedUser, String> {
    let (id, json) = text.split_at(text.find(" {").unwrap_or(text.len()));
    let mut caller = Caller::new(id).map_err(|error| error.to_string())?;
    if !json.is_empty() {
        caller = caller.with_claims(&claims(json)?).map_err(|error| error.to_string())?;
    }
    Ok(AddedUser { written: text.to_owned(), caller })
}

fn effect_result(text: &str) -> Result<(String, Value), String> {
    let (kind, json) = text.split_once('=').ok_or(r#"expected KIND=JSON, such as 'charge={"paid":true}'"#)?;
    let result =
        conflux::plain_json::from_str(json).map_err(|error| format!("the result {json:?} is not JSON: {error}"))?;
    Ok((kind.to_owned(), result))
}

fn part(text: &str) -> Result<Kept, String> {
    match text.trim() {
        "" => {
            Err("the value is empty: expected nodes=N;faults=LIST;asks=LIST, or some of these, as printed by a failed \
                run"
            .into())
        }
        text => text.parse(),
    }
}

/// Simulates a script. Calls are limited by steps instead of time, so that results do not depend on the machine's
/// speed.
#[cfg(feature = "scripts")]
pub(crate) fn run_script(app: &Path, options: SimOptions, again: &str) -> Result<Exit, Refusal> {
    let factory = ScriptFactory::load_with(app, Options { count_steps: true, ..Options::default() })?.of_new_code()?;
    // Exceeding a limit is fatal, because that call would be just as slow every time.
    run(factory, options, Some(app), conflux_core::reason::was_stopped, again)
}

/// Runs the simulation. `app` is the container's file, if any, and `is_fatal` selects the call failures that end a run.
/// `again` is the command line up to and including `app`, for printing how to rerun a seed.
pub(crate) fn run<F: Factory>(
    factory: F,
    mut options: SimOptions,
    app: Option<&Path>,
    is_fatal: fn(&Failure) -> bool,
    again: &str,
) -> Result<Exit, Refusal> {
    if let Some(faults) = &mut options.faults {
        let mut seen = BTreeSet::new();
        faults.retain(|kind| seen.insert(*kind));
        refuse_impossible(faults, options.nodes)?;
    }
    let options = &options;
    let container = factory.make()?;
    let calls = match &options.calls {
        Some(file) => calls_of(&container, file)?,
        None => Vec::new(),
    };
    drop(container);
    let trace = options.trace.as_ref().map(|file| TraceFile::at(file, [app, options.calls.as_deref()])).transpose()?;
    crate::ui::log::divert(conflux_sim::log);
    let mut simulation = check_each(move || factory.make().map_err(|refusal| refusal.to_string()))
        .seeds(options.seeds.clone())
        .length(options.seconds)
        .with_view(trace.is_some())
        .fatal_failures(is_fatal);
    if !calls.is_empty() {
        simulation = simulation.calls(move |random| calls[random.below(calls.len() as u64) as usize].clone());
    }
    for (nth, claims) in options.claims.iter().enumerate() {
        let user = Caller::new(&format!("u{}", FIRST_ADDED_USER + nth)).and_then(|user| user.with_claims(claims));
        simulation = simulation.user(user.map_err(|error| Refusal::new(format!("--claims: {error}")))?);
    }
    for user in &options.user {
        simulation = simulation.user(user.caller.clone());
    }
    let mut kinds = BTreeSet::new();
    for (kind, result) in &options.effect_result {
        let kind = kind.clone();
        let result = result.clone();
        if !kinds.insert(kind.clone()) {
            return Err(Refusal::new(format!("--effect-result names {kind:?} twice: give one result for each kind")));
        }
        simulation = simulation.effect::<()>(&kind, move |_, _| Ok(result.clone()), |_, _| Ok(()));
    }
    if let Some(nodes) = options.nodes {
        simulation = simulation.nodes(nodes);
    }
    if let Some(faults) = &options.faults {
        simulation = simulation.faults(faults.iter().copied());
    }
    if let Some(rooms) = options.rooms_awake {
        simulation = simulation.rooms_awake(rooms as usize);
    }
    if let Some(threads) = options.threads {
        simulation = simulation.threads(threads);
    }
    let result = match options.seed {
        Some(seed) => one(simulation, seed, options, trace, again),
        None => many(simulation, options, trace, again),
    };
    result.map_err(|refusal| match refusal.exit() {
        // Here status 1 means a violated guarantee, so an output error must use another status.
        Exit::BadLines => Refusal::new(refusal),
        _ => refusal.unread(),
    })
}

/// Rejects faults that cannot happen with so few nodes, before any seed is run.
fn refuse_impossible(faults: &[FaultKind], nodes: Option<usize>) -> Result<(), Refusal> {
    let Some(nodes) = nodes else { return Ok(()) };
    let joins = nodes > 1 && faults.contains(&FaultKind::Join);
    // A joining node counts, except for faults that lose or ruin a node's disk: those only affect founders.
    let have = |kind: FaultKind| nodes + usize::from(joins && !kind.takes_memory());
    match faults.iter().find(|kind| kind.nodes_min() > have(**kind)) {
        Some(kind) => Err(Refusal::new(format!(
            "--faults {kind} cannot happen with --nodes {nodes}: it needs {} nodes or more",
            kind.nodes_min()
        ))),
        None => Ok(()),
    }
}

/// Reads the calls in the file of `--calls`. `Line::parse` itself refuses a line with `as USER`.
fn calls_of<C: Container>(container: &C, file: &Path) -> Result<Vec<C::Method>, Refusal> {
    let text = reader::text_of(file, CALLS_BYTES_MAX)?;
    let mut calls = Vec::new();
    let mut room = None;
    for (number, line) in text.lines().enumerate() {
        let wrong = |why: String| Refusal::new(format!("{}:{}: {why}", file.display(), number + 1));
        match Line::parse(line).map_err(|error| wrong(error.to_string()))? {
            None => {}
            Some(Line { at: Some(node), .. }) => {
                return Err(wrong(format!("leave out @{node}: the simulation picks a random node for each call")));
            }
            Some(Line { body: Body::Request(request), .. }) => {
                let call = match &room {
                    Some(room) => method_in(container, Some(room), &request.method, request.arguments),
                    None => container.method(&request.method, request.arguments),
                };
                calls.push(call.map_err(|error| wrong(error.to_string()))?);
            }
            Some(Line { body: Body::Command(Command::Room { room: selected }), .. }) if container.rooms().is_some() => {
                room = selected
            }
            Some(Line { body: Body::Command(_), .. }) => {
                let why =
                    "this is a `dev` command, not a call: the simulation injects its own faults. Leave out such lines";
                return Err(wrong(why.into()));
            }
        }
    }
    if calls.is_empty() {
        Err(Refusal::new(format!("{}: the file contains no calls", file.display())))
    } else {
        Ok(calls)
    }
}

fn one<C: Container>(
    simulation: Simulation<C>,
    seed: u64,
    options: &SimOptions,
    trace: Option<TraceFile>,
    again: &str,
) -> Result<Exit, Refusal> {
    let far = Far::of_one(seed, trace.is_some());
    let kept = options.keep.clone().unwrap_or_default();
    let looked = Looked { messages: true, view: trace.is_some(), print: true };
    let run = simulation.stop_by(far.stops()).run_one(seed, &kept, looked).map_err(Refusal::new)?;
    let Run { wrong, hash, .. } = &run;
    if let (None, Some(exit)) = (wrong, far.interrupted()) {
        write_trace(&run, trace)?;
        return Ok(exit);
    }
    let exit = match wrong {
        None => {
            let mut passed = Passed::default();
            passed.add(&run);
            // With `--keep`, some faults are left out on purpose.
            if let (Some(faults), None) = (&options.faults, &options.keep) {
                passed.missing = passed.tally.missing(faults);
            }
            say!("seed {seed} holds: {}\ntrace {hash:016x}", passed.summary())?;
            let is_good = passed.missing.is_empty() && !passed.is_idle();
            if is_good { Exit::Good } else { Exit::BadLines }
        }
        Some(wrong) => {
            print_failure(wrong.promise)?;
            say!("seed {seed} breaks {wrong}{}", hint(wrong.promise, again))?;
            if wrong.promise != Promise::NoLeaks {
                say!("trace {hash:016x}")?;
            }
            Exit::BadLines
        }
    };
    write_trace(&run, trace)?;
    Ok(exit)
}

fn many<C: Container>(
    simulation: Simulation<C>,
    options: &SimOptions,
    trace: Option<TraceFile>,
    again: &str,
) -> Result<Exit, Refusal> {
    let far = Far::of_many(format!("{again} --seed"), with_options(options));
    let reporter = far.clone();
    let result = simulation.stop_by(far.stops()).progress(move |progress| reporter.report(progress)).try_run();
    far.end();
    if let (Some(exit), Ok(_) | Err(Failed::NeverHappened(_) | Failed::NothingDone(_))) = (far.interrupted(), &result) {
        return Ok(exit);
    }
    match result {
        Ok(passed) => {
            let untested = passed.untested().map(|sentence| format!(" {sentence}")).unwrap_or_default();
            let verdict = format!("Passed: no simulated run lost data, repeated a call or broke a rule.{untested}");
            print_summary(&verdict, &passed)?;
            Ok(Exit::Good)
        }
        Err(Failed::Unusable(why)) => Err(Refusal::new(why)),
        Err(Failed::NeverHappened(passed)) => {
            let verdict = "Inconclusive: a fault in --faults never happened. Run more seeds, or choose other faults.";
            print_summary(verdict, &passed)?;
            Ok(Exit::BadLines)
        }
        Err(Failed::NothingDone(passed)) => {
            print_summary("Inconclusive: the runs tested too little. The lines below say why.", &passed)?;
            Ok(Exit::BadLines)
        }
        Err(Failed::Broken(broken)) => {
            let hint = hint(broken.wrong.promise, again);
            print_failure(broken.wrong.promise)?;
            say!("{broken}{hint}\nTo run it again:\n  {}", command(&broken, options, again))?;
            write_trace(&broken.run, trace)?;
            Ok(far.interrupted().unwrap_or(Exit::BadLines))
        }
    }
}

fn print_failure(promise: Promise) -> Result<(), Refusal> {
    say!("Failed: a simulated run broke {promise}.")
}

/// Prints the verdict and the summary. A terminal gets no counts of events, which would push the verdict off the screen.
fn print_summary(verdict: &str, passed: &Passed) -> Result<(), Refusal> {
    let hold = if passed.seeds == 1 { "seed holds" } else { "seeds hold" };
    say!("{verdict}\n{} {hold}: {}", passed.seeds, passed.summary())?;
    if std::io::stdout().is_terminal() {
        say!("To see how often each fault and event happened, redirect the output to a file.")
    } else {
        say!("\nHow often each fault and event happened:\n{}", passed.tally.to_string().trim_end())
    }
}

fn hint(promise: Promise, again: &str) -> String {
    match promise {
        Promise::OneHistory => format!(
            "\nNondeterministic code can cause this: `{} LINES` looks for the cause, given a file of calls",
            again.replacen(" sim", " check", 1)
        ),
        _ => String::new(),
    }
}

fn command(broken: &Broken, options: &SimOptions, again: &str) -> String {
    let kept = broken.kept.to_string();
    let keep = if kept.is_empty() { String::new() } else { format!(" --keep {}", quoted(&kept)) };
    format!("{again} --seed {}{keep}{}", broken.seed, with_options(options))
}

/// Formats the options that must be repeated to reproduce a seed's run, as command-line text.
fn with_options(options: &SimOptions) -> String {
    let mut command = String::new();
    if let Some(nodes) = options.nodes {
        let _ = write!(command, " --nodes {nodes}");
    }
    if options.seconds != Duration::from_secs(60) {
        let _ = write!(command, " --seconds {}", options.seconds.as_secs_f64());
    }
    if let Some(faults) = &options.faults {
        let names: Vec<_> = faults.iter().map(|kind| kind.name()).collect();
        let _ = write!(command, " --faults {}", names.join(","));
    }
    if let Some(rooms) = options.rooms_awake {
        let _ = write!(command, " --rooms-awake {rooms}");
    }
    if let Some(calls) = &options.calls {
        let _ = write!(command, " --calls {}", quoted_path(calls));
    }
    for claims in &options.claims {
        let _ = write!(command, " --claims {}", quoted(&Value::Object(claims.clone()).to_string()));
    }
    for user in &options.user {
        let _ = write!(command, " --user {}", quoted(&user.written));
    }
    for (kind, result) in &options.effect_result {
        let _ = write!(command, " --effect-result {}", quoted(&format!("{kind}={result}")));
    }
    command
}

fn write_trace(run: &Run, trace: Option<TraceFile>) -> Result<(), Refusal> {
    match (trace, &run.view) {
        (Some(trace), Some(view)) => trace.write(view),
        (Some(_), None) => {
            tell!("--trace: no trace was written, because the leak check failed before a cluster ran");
            Ok(())
        }
        (None, _) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_names_all_faults() {
        let list =
            SIM_HELP.split_once("Faults: ").and_then(|(_, rest)| rest.split_once("\n\n")).expect("it has a list").0;
        let mut named: Vec<&str> = list.split([',', '\n', ' ']).filter(|name| !name.is_empty()).collect();
        let mut all: Vec<&str> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
        named.sort_unstable();
        all.sort_unstable();
        assert_eq!(named, all);
    }

    #[test]
    fn faults_that_need_more_nodes_are_refused() {
        use FaultKind::{Bridge, Join, Kill, Partition, Wipe};
        assert!(refuse_impossible(&[Kill], Some(1)).is_ok());
        assert!(refuse_impossible(&[Kill, Partition], None).is_ok());
        assert!(refuse_impossible(&[Bridge, Join], Some(2)).is_ok());
        assert!(refuse_impossible(&[Join], Some(1)).is_err());
        assert!(refuse_impossible(&[Wipe, Join], Some(2)).is_err());
        let refusal = refuse_impossible(&[Kill, Partition], Some(1)).expect_err("it cannot");
        assert!(refusal.to_string().starts_with("--faults partition cannot happen with --nodes 1"), "{refusal}");
    }
}
