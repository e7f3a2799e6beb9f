//! End-to-end tests of `conflux sim`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::common::{Ran, Running, TestDir, conflux, conflux_into, container, full, program};

const SHORT: [&str; 8] =
    ["--seeds", "2", "--seconds", "5", "--nodes", "3", "--faults", "kill,partition,loss,duplication,delay"];

fn sim(app: &str, options: &[&str]) -> Ran {
    conflux(&[&["sim", app], options].concat(), "")
}

#[test]
fn a_correct_container_passes() {
    // Of so few seeds none may have had a fault; then that is what it says.
    sim(&container("words.js"), &SHORT).prints(&["2 seeds hold: ", "answer: done"]);
}

/// The last of all seeds is not followed by the first.
#[test]
fn seed_ranges_work_up_to_the_largest_integer() {
    let range = format!("{}..{}", u64::MAX - 2, u64::MAX);
    let options = ["--seeds", &range, "--seconds", "1", "--threads", "2"];
    let ran = sim(&container("words.js"), &options).ended_with(0).prints(&["\n2 seeds hold: "]);
    assert!(ran.stdout.starts_with("Passed: "), "{}", ran.stdout);
}

/// What a failure prints is enough to repeat it, and it is made short.
#[test]
fn an_invariant_violation_is_shrunk_and_reproduced() {
    let ran = sim(&container("invariant.js"), &SHORT).ended_with(1);
    let ran = ran.prints(&["breaks the container's own invariant: at 1: n is negative"]);
    assert!(ran.stdout.starts_with("Failed: a simulated run broke the container's own invariant.\n"), "{}", ran.stdout);
    let is_short = |nodes: &str| ran.stdout.contains(&format!("{nodes}, 0 faults, 1 ask\n"));
    assert!(is_short("3 nodes") || is_short("1 node"), "{}", ran.stdout);
    let again = ran.stdout.lines().last().expect("it says how to run it again").trim();
    let words: Vec<&str> = again.split(' ').skip(1).map(|word| word.trim_matches('\'')).collect();
    let one = conflux(&words, "").ended_with(1);
    let other = conflux(&words, "").ended_with(1);
    assert_eq!(one.stdout, other.stdout, "a seed is one trace, in any process");
    one.prints(&["breaks the container's own invariant"]);
}

#[test]
fn invalid_simulation_options_are_refused() {
    let app = container("words.js");
    for (options, expected) in [
        (&["--seeds", "5..5"][..], "there are no seeds in this range"),
        (&["--faults", "plague"], "there is no fault \"plague\"; there are partition, "),
        (&["--nodes", "12"], "the number of nodes must be a number from 1 to 9"),
        (&["--keep", "nodes=1"], "--seed"),
        (&["--seeds", "3", "--keep", "nodes=1"], "cannot be used with"),
        (&["--nodes", "1", "--faults", "join"], "--faults join cannot happen with --nodes 1"),
        (&["--seed", "1", "--keep", "nodes=none"], "nodes must be 1 to 9"),
        (&["--seed", "1", "--keep", ""], "the value is empty"),
        (&["--seed", "1", "--keep", "asks=9-3"], "\"9-3\" is in descending order"),
        (&["--seed", "1", "--keep", "asks=99999"], "asks includes 99999, but the schedule has only 0 to "),
        (&["--seed", "1", "--nodes", "3", "--keep", "nodes=4"], "nodes=4, but the schedule has 3"),
        (&["--calls", "nowhere.txt"], "nowhere.txt"),
        (&["--trace", "nowhere/trace.json"], "--trace nowhere/trace.json: the trace cannot be written there"),
    ] {
        sim(&app, options).ended_with(2).says(&[expected]);
    }
}

const COUNTER: &str = "
export const initialState = { n: 0 }
export const methods = { up: () => ({ d: 1 }), down: (_, why) => ({ d: -1 }) }
export const reduce = (state, { d }) => ({ n: state.n + d })
";

#[test]
fn container_problems_are_reported() {
    let place = TestDir::new("sim-wrong");
    let hidden = format!("let calls = 0\n{}", COUNTER.replace("n: state.n + d", "n: ++calls"));
    let with = |more: &str| format!("{COUNTER}{more}");
    for (script, options, parts) in [
        (
            with("export const invariant = ({ n }) => n > 0"),
            &["--seed", "0", "--seconds", "1", "--nodes", "1"][..],
            &["the initial state: {\"n\":0}"][..],
        ),
        (with("export const invariant = ({ n }) => n > 0"), &["--seeds", "2", "--seconds", "1"], &[]),
        (
            with("let asked = 0\nexport const invariant = () => ++asked < 50"),
            &["--seed", "1", "--seconds", "10"],
            &[": the invariant looks at more than the state\n"],
        ),
        (
            with("export const sample = () => null"),
            &["--seeds", "1", "--seconds", "2"],
            &["WARNING: there was no call, so nothing is known"],
        ),
        (
            hidden,
            &["--seeds", "1", "--seconds", "1", "--nodes", "3"],
            &["breaks promise 1, one history: ", "state.n: ", "conflux check "],
        ),
        (
            COUNTER.into(),
            &["--seed", "1", "--seconds", "0.001", "--faults", "kill,kill"],
            &["never happened, so nothing is known about them: kill\n"],
        ),
    ] {
        sim(&place.write("app.js", script), options).ended_with(1).prints(parts);
    }
}

#[test]
fn a_report_shows_calls_and_only_the_first_violation() {
    let script = format!("{COUNTER}export const invariant = ({{ n }}) => n >= 0 || `n is ${{n}}`");
    let app = TestDir::new("sim-told").write("app.js", script);
    let parts = ["perform ", ": down ", "whose action is {\"d\":-1}\n  before: {\"n\":0}\n  after:  {\"n\":-1}"];
    let ran = sim(&app, &["--seeds", "3", "--seconds", "5"]).ended_with(1).prints(&parts);
    assert_eq!(ran.stdout.matches("BROKEN").count(), 1, "{}", ran.stdout);
}

#[test]
fn a_trace_overwrites_its_file_only_when_complete() {
    let place = TestDir::new("sim-trace");
    let app = place.write("app.js", COUNTER);
    let trace = place.write("trace.json", "mine");
    let lines = place.write("lines.txt", "up\n");
    let helper = place.write("helper.js", "mine");
    let short = |options: &[&str]| sim(&app, &[&["--seconds", "1", "--nodes", "3"], options].concat());
    short(&["--seeds", "1", "--trace", &trace]).ended_with(0);
    assert_eq!(place.read("trace.json"), "mine", "there was nothing to write");
    let read = "which the simulation reads";
    for (input, expected) in [(&app, read), (&lines, read), (&helper, "it would replace a script")] {
        let options = ["--seed", "1", "--calls", &lines, "--trace", input];
        short(&options).refused_with(&["it would replace ", expected, "name another file"]);
    }
    assert_eq!(place.read("app.js"), COUNTER);
    let ran = short(&["--seed", "1", "--trace", &trace]).ended_with(0);
    ran.prints(&[" world  seed 1: "]);
    assert!(place.read("trace.json").starts_with("{\"traceEvents\":["));
    assert_eq!(place.names(""), ["app.js", "helper.js", "lines.txt", "trace.json"], "nothing else stays");
}

#[test]
fn invalid_calls_are_reported() {
    let place = TestDir::new("sim-calls");
    let app = place.write("app.js", COUNTER);
    for (line, expected) in
        [(":kill a", "this is a `dev` command"), ("@z up", "leave out @z"), ("sideways", "sideways")]
    {
        let lines = place.write("lines.txt", format!("up\n{line}\n"));
        sim(&app, &["--calls", &lines]).refused_with(&["lines.txt:2: ", expected]);
    }
    place.write("app.js", format!("{COUNTER}export const sample = () => ['sideways']"));
    sim(&app, &["--seeds", "1"]).refused_with(&["seed 0: no call could be generated: ", "sideways"]);
}

#[cfg(target_os = "linux")]
#[test]
fn unwritable_output_is_not_a_violation() {
    conflux_into(&["sim", &container("words.js"), "--seeds", "1", "--seconds", "1"], "", full()).ended_with(2);
}

#[test]
fn the_container_of_the_guide_to_rooms_is_simulated_with_sleeping_rooms() {
    let guide = include_str!("../../../../../docs/guide/rooms.md");
    let script = guide.split("```js\n").nth(1).and_then(|rest| rest.split("```").next()).expect("it has a container");
    let place = TestDir::new("sim-sleep");
    let app = place.write("app.js", format!("{script}export const sample = () => ['say', 'hello']"));
    let options = ["--rooms-awake", "1", "--seeds", "1", "--seconds", "3", "--nodes", "3"];
    conflux(&[&["sim", &app][..], &options].concat(), "").ended_with(0).prints(&["room loaded"]);
    let plain = place.write("words.js", crate::common::WORDS);
    conflux(&[&["sim", &plain][..], &options].concat(), "").refused_with(&["has no rooms"]);
}

mod full {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn an_interrupt_reports_the_progress_so_far() {
        let place = TestDir::new("sim-interrupted");
        let app = place.write("app.js", COUNTER);
        let begun =
            |options: &[&str]| Running::start(program(&[&["sim", &app], options].concat()).stdin(Stdio::null()));
        let ended = |mut sim: Running, signal: &str, status: i32| {
            sim.signal(signal);
            // A process that is blocked on a full pipe cannot react to the signal.
            std::io::copy(&mut sim.0.stdout.take().expect("it is piped"), &mut std::io::sink()).expect("it is read");
            assert_eq!(sim.end(), Some(status));
        };

        // Of many seeds it tells now and then.
        let mut sim = begun(&["--seeds", "100000", "--seconds", "1", "--threads", "1"]);
        let mut log = sim.stderr_lines();
        log.line_with(" of 100000 seeds hold");
        ended(sim, "-INT", 130);
        // More reports of progress may precede the last line.
        let line = log.line_with("interrupted: ");
        assert!(line.starts_with("interrupted: ") && line.ends_with(" of 100000 seeds hold"), "{line}");

        // One seed is printed as it happens, and its trace is kept as far as it came.
        let mut sim = begun(&["--seed", "1", "--seconds", "3600", "--trace", &place.path("trace.json")]);
        let mut log = sim.stderr_lines();
        let mut printed = BufReader::new(sim.0.stdout.take().expect("it is piped"));
        printed.read_line(&mut String::new()).expect("it is text");
        sim.0.stdout = Some(printed.into_inner());
        ended(sim, "-TERM", 143);
        let last = log.next().expect("it reports the interrupt");
        assert!(last.starts_with("interrupted: seed 1 "), "{last}");
        let trace = place.read("trace.json");
        assert!(trace.starts_with("{\"traceEvents\":[") && trace.ends_with("]}\n"), "it is whole");
    }

    /// Nodes that stop by a fault say so in their logs, which are not the user's.
    #[test]
    fn simulated_nodes_do_not_log_to_stderr() {
        let script = COUNTER.replace("() => ({ d: 1 })", "() => { console.log('hello'); return { d: 1 } }");
        let app = TestDir::new("sim-silent").write("app.js", script);
        let ran = sim(&app, &["--seeds", "6", "--seconds", "10", "--faults", "disk-full,disk-error"]);
        // A slow run reports its progress.
        let is_progress = |line: &str| line.ends_with(" of 6 seeds hold") || line == "no seed has finished yet";
        assert!(ran.stderr.lines().all(is_progress), "{}", ran.stderr);
        let ran = sim(&app, &["--seed", "3", "--seconds", "3"]).ended_with(0);
        assert!(ran.stdout.lines().any(|line| line.contains(" log  ") && line.contains("hello")), "{}", ran.stdout);
        assert_eq!(ran.stderr, "");
    }

    #[test]
    fn failing_calls_are_reported_and_fatal_if_none_succeed() {
        let place = TestDir::new("sim-failing");
        let throws = COUNTER.replace("() => ({ d: 1 })", "({ state }) => state.no.way");
        let app = place.write("app.js", &throws);
        let ran = sim(&app, &["--seeds", "2", "--seconds", "5"]).ended_with(0);
        let ran = ran.prints(&[" calls FAILED, for example: up: up: TypeError: ", "app.js:3"]);
        assert!(!ran.stdout.contains("WARNING"), "{}", ran.stdout);
        place.write("app.js", throws.replace("(_, why) => ({ d: -1 })", "() => no()"));
        for options in [["--seeds", "2", "--seconds", "5"], ["--seed", "1", "--seconds", "5"]] {
            sim(&app, &options).ended_with(1).prints(&["WARNING: no call made an action"]);
        }
        place.write("app.js", COUNTER.replace("({ d: 1 })", "null").replace("({ d: -1 })", "null"));
        sim(&app, &["--seeds", "2", "--seconds", "5"]).ended_with(1).prints(&["WARNING: no call made an action"]);
    }

    #[test]
    fn a_container_for_accounts_is_tested_only_with_such_users() {
        let place = TestDir::new("sim-accounts");
        let app = place.write(
            "app.js",
            "export const initialState = { stock: 1 }
             export const mutations = {
               take({ state, caller, claims, reject }) {
                 if (!caller?.startsWith('login:') || claims.role !== 'buyer') reject('Sign in first.')
                 state.stock -= 1
               },
             }
             export const views = { stock: ({ state }) => state.stock }
             export const invariant = ({ stock }) => stock >= 0 || 'the stock is negative'
             export const sample = () => ['take']",
        );
        let options = ["--seeds", "1", "--seconds", "5"];
        sim(&app, &options).ended_with(1).prints(&["Inconclusive", "--user login:anna"]);
        let with_user = [&options[..], &["--user", r#"login:ben {"role":"buyer"}"#]].concat();
        sim(&app, &with_user).ended_with(1).prints(&["the stock is negative", "--user 'login:ben {"]);
    }

    #[test]
    fn a_nonterminating_call_stops_the_run() {
        let script = COUNTER.replace("() => ({ d: 1 })", "() => { for (;;) {} }");
        let app = TestDir::new("sim-endless").write("app.js", script);
        let run = || sim(&app, &["--seed", "3", "--seconds", "1", "--nodes", "1"]).ended_with(1);
        let expected = "the container's calls terminate: up: up ran longer than 500ms and was stopped at ";
        assert_eq!(run().prints(&[expected, "app.js:3"]).stdout, run().stdout, "it is stopped by its steps");
    }
}
