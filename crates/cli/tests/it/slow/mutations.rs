//! End-to-end tests of mutations with the commands that repeat calls, edit the past, change the code, or simulate.

use std::io::Write;
use std::process::Stdio;
use std::time::{Duration, Instant};

use conflux_core::bugs::{Bug, plant};
use conflux_script::ScriptContainer;
use conflux_sim::{Kept, Looked, check_each};
use serde_json::json;

use crate::common::{Node, PATIENCE, Running, TestDir, conflux, program};

const NOTES: &str = "
export const initialState = { notes: [] }
export const mutations = {
  add: ({ state }, text) => state.notes.push(text),
  fill({ state }, length) { state.notes = ['x'.repeat(length)] },
}
";

/// Its notes have another shape, at the same path. A patch of `NOTES` would still apply, and add a note of the old shape.
const NOTES_AS_OBJECTS: &str = "
export const version = 2
export const initialState = { notes: [] }
export const mutations = { add: ({ state }, text) => state.notes.push({ text }) }
export const migrate = (state, from) => (from === 1 ? { notes: state.notes.map((text) => ({ text })) } : state)
";

/// Money moves between rooms by mutations, methods and timers. The effects of both forms must add up in each room.
const BOTH_FORMS: &str = "
export const rooms = true
export const initialState = { balance: 100, moves: [] }
function book(state, amount) {
  state.balance += amount
  state.moves.unshift(amount)
  if (state.moves.length > 6) state.moves.push(state.moves.pop() + state.moves.pop())
}
export const mutations = {
  pay({ state, room, also, reject }, to, amount) {
    book(state, -amount)
    if (to === room || state.balance < 0) reject('it cannot be paid')
    also(to, amount % 2 ? 'receive' : 'credit', [amount])
    return state.balance
  },
  later({ time, schedule }, amount) { schedule(`bonus ${amount}`, time + 300 * amount, 'receive', [amount]) },
  never({ cancel }, amount) { cancel(`bonus ${amount}`) },
  sort({ state }) { state.moves.sort((a, b) => a - b) },
}
export const internalMutations = { receive({ state }, amount) { book(state, amount) } }
export const methods = { deposit: (_, amount) => ({ amount }) }
export const internal = { credit: (_, amount) => ({ amount }) }
export function reduce(state, { amount }) { book(state, amount) }
export const invariant = ({ balance, moves }) => balance === moves.reduce((sum, move) => sum + move, 100)
export const views = { balance: ({ state }) => state.balance }
export function sample({ random }) {
  const below = (count) => Math.floor(random() * count)
  const name = ['pay', 'pay', 'later', 'never', 'sort', 'deposit'][below(6)]
  const args = name === 'pay' ? [`r${1 + below(5)}`, 1 + below(9)] : [1 + below(9)]
  return [name, ...args]
}
";

/// The result of `hide` tells a user the numbers of the others.
const LEAKING_RESULT: &str = "
export const initialState = { numbers: {} }
export const mutations = {
  hide({ state, caller }, number) {
    state.numbers[caller] = number
    return Object.values(state.numbers)
  },
}
export const sample = ({ random }) => ['hide', Math.floor(random() * 3)]
export const views = { mine: ({ state, caller }) => state.numbers[caller] ?? null }
export function disguise(state, caller, random) {
  for (const user of Object.keys(state.numbers)) if (user !== caller) state.numbers[user] = Math.floor(random() * 3)
}
";

/// Returns `NOTES` with another initial state. A patch of `NOTES` would still apply, and put its note in front.
fn with_first_note() -> String {
    NOTES.replace("[] }", "['first'] }")
}

#[test]
fn a_result_outlives_a_restart_but_not_a_purge() {
    let place = TestDir::new("mutations-result");
    let app = place.write("app.js", NOTES);
    let flags = ["--data", &place.path("data")];
    let add = |node: &Node| node.ask(&["perform", "add", "\"a\"", "--request-id", "first"]);
    let node = Node::start(&app, &flags);
    assert_eq!(add(&node).ended_with(0).answers()[0]["action"]["result"], 1);
    node.ask(&["perform", "add", "\"b\""]).ended_with(0);
    node.ask(&["snapshot"]).ended_with(0);
    drop(node);

    let node = Node::start(&app, &flags);
    assert_eq!(add(&node).ended_with(0).answers()[0]["action"]["result"], 1);
    node.ask(&["purge"]).ended_with(0);
    add(&node).ended_with(4);
    assert_eq!(node.ask(&["state"]).answers()[0]["state"], json!({"notes": ["a", "b"]}));
}

#[test]
fn changed_code_migrates_after_the_patches() {
    let place = TestDir::new("mutations-changed");
    let data = place.path("data");
    let dev = |script: &str, lines: &str| {
        let ran = conflux(&["dev", &place.write("app.js", script), "--data", &data, "--changed"], lines);
        ran.ended_with(0).answers().pop().expect("each line has an answer")
    };
    dev(NOTES, "add \"a\"\nadd \"b\"\n");
    let edited = dev(&format!("{NOTES}// Edited.\n"), "add \"c\"\n:state\n");
    assert_eq!(edited["state"], json!({"notes": ["a", "b", "c"]}));
    let migrated = dev(NOTES_AS_OBJECTS, "add \"d\"\n:state\n");
    assert_eq!(migrated["state"]["notes"], json!(["a", "b", "c", "d"].map(|text| json!({"text": text}))));
}

#[test]
fn the_status_warns_of_a_large_patch_until_a_small_one_follows() {
    let place = TestDir::new("mutations-status");
    let node = Node::start(&place.write("app.js", NOTES), &[]);
    let warns_after = |length: &str| {
        node.ask(&["perform", "fill", length]).ended_with(0);
        let status = node.ask(&["status"]);
        (status.stdout + &status.stderr).contains("the mutation fill has made a patch of 300")
    };
    assert_eq!(["1000", "300000", "2000"].map(warns_after), [false, true, false]);
}

#[test]
fn a_simulation_mixes_both_forms_in_sleeping_rooms() {
    let app = TestDir::new("mutations-sim").write("app.js", BOTH_FORMS);
    let options = ["--seeds", "3", "--seconds", "10", "--rooms-awake", "2"];
    conflux(&[&["sim", app.as_str()], &options[..]].concat(), "").ended_with(0).prints(&["3 seeds hold: "]);
}

#[test]
fn the_leak_check_compares_results() {
    let finds_leak = || {
        let load = || ScriptContainer::from_source("app.js", LEAKING_RESULT).map_err(|error| error.to_string());
        let simulation = check_each(load).nodes(1).length(Duration::from_secs(1));
        simulation.run_one(0, &Kept::default(), Looked::default()).unwrap().wrong.is_some()
    };
    assert!(finds_leak());
    plant(Some(Bug::LeakCheckIgnoresResults));
    assert!(!finds_leak());
}

#[test]
fn the_script_in_the_data_applies_the_patches_after_a_crash() {
    let place = TestDir::new("mutations-crash");
    let data = place.path("data");
    let node = Node::start(&place.write("app.js", NOTES), &["--data", &data]);
    node.ask(&["perform", "add", "\"a\""]).ended_with(0);
    node.ask(&["perform", "add", "\"b\""]).ended_with(0);
    drop(node);
    let recover = |changed: &str| {
        let app = place.write("app.js", changed);
        conflux(&["recover", &app, "--id", "a", "--data", &data, "--changed", "--dry-run"], "").ended_with(0)
    };
    recover(&with_first_note()).prints(&[r#"{"notes":["a","b"]}"#, "is converted for the current code"]);
    recover(NOTES_AS_OBJECTS).prints(&[r#"{"notes":[{"text":"a"},{"text":"b"}]}"#]);
}

#[test]
fn patches_without_their_script_are_refused() {
    let place = TestDir::new("mutations-killed");
    let app = place.write("app.js", NOTES);
    let arguments = ["dev", &app, "--nodes", "1", "--data", &place.path("data"), "--changed"];
    let (input, mut typed) = std::io::pipe().unwrap();
    let mut dev = Running::start(program(&arguments).stdin(input).stdout(Stdio::piped()));
    writeln!(typed, "add \"a\"").unwrap();
    dev.stdout_lines().value_after("\"index\":");
    drop(dev);
    for changed in [&with_first_note(), NOTES_AS_OBJECTS] {
        place.write("app.js", changed);
        conflux(&arguments, "").refused_with(&["the log has patches of mutations"]);
    }
}

#[test]
fn a_dry_run_warns_of_a_timer_whose_mutation_is_removed() {
    let place = TestDir::new("mutations-renamed");
    let planning = NOTES.replace("  fill(", "  plan({ schedule }) { schedule('id', 9e12, 'add', ['a']) },\n  fill(");
    let node = Node::start(&place.write("app.js", &planning), &[]);
    let renamed = place.write("renamed.js", planning.replace("  add:", "  append:"));
    let without_timer = node.ask(&["upgrade", &renamed, "--dry-run"]).ended_with(1);
    assert!(!without_timer.prints(&["mutations would be removed: add"]).stdout.contains("timers"));
    node.ask(&["perform", "plan"]).ended_with(0);
    let warning = "timers, open effects or jobs still name mutations that the new code lacks: add";
    node.ask(&["upgrade", &renamed, "--dry-run"]).ended_with(1).prints(&[warning]);
}

#[test]
fn changed_code_keeps_the_sleeping_rooms_of_a_log_with_patches() {
    let place = TestDir::new("mutations-asleep");
    let data = place.path("data");
    let dev = |comment: &str, command: &str| {
        let app = place.write("app.js", format!("{NOTES}export const rooms = true // {comment}"));
        let lines = ["a", "b", "c", "d"].map(|room| format!(":room {room}\n{command}\n")).concat();
        conflux(&["dev", &app, "--data", &data, "--changed", "--rooms-awake", "1"], &lines).ended_with(0)
    };
    dev("first", "add 1");
    dev("first", "add 2");
    let answers = dev("second", "add 3").answers();
    let results = Vec::from_iter(answers.iter().filter_map(|answer| answer["action"]["action"]["result"].as_u64()));
    assert_eq!(results, [3; 4]);
}

#[test]
fn a_return_to_code_without_mutations_drops_the_schedule() {
    let place = TestDir::new("mutations-back");
    let plain = "export const initialState = {}, methods = { echo: (_, action) => action }, reduce = (state) => state";
    let planning = format!("{plain}, mutations = {{ plan({{ schedule }}) {{ schedule('id', 9e12, 'plan') }} }}");
    let node = Node::start(&place.write("app.js", plain), &[]);
    node.ask(&["upgrade", &place.write("planning.js", planning)]).ended_with(0);
    node.ask(&["perform", "plan"]).ended_with(0);
    node.ask(&["state"]).prints(&["$conflux"]);
    node.ask(&["upgrade", "--back", "--force"]).ended_with(0);
    assert_eq!(node.ask(&["state"]).answers()[0]["state"], json!({}));

    let forged = json!({"$result": [1], "more": 2});
    let answer = node.ask(&["perform", "echo", &forged.to_string()]).answers().remove(0);
    assert_eq!((&answer["action"], answer.get("result")), (&forged, None));
}

#[test]
fn a_timer_that_the_leader_refuses_holds_up_no_other() {
    let script = "
        export const rooms = true, initialState = {}
        export const mutations = {
          plan({ schedule, time }) { schedule('refused', time - 2, 'spread'); schedule('next', time - 1, 'mark') },
          spread({ also }) { also('other', 'mark') },
          mark({ state }) { state.isMarked = true },
        }";
    let place = TestDir::new("mutations-refused");
    let node = Node::start(&place.write("app.js", script), &["--rooms-max", "1"]);
    node.ask(&["perform", "plan", "--room", "a"]).ended_with(0);
    let deadline = Instant::now() + PATIENCE;
    while node.ask(&["state", "--room", "a"]).answers()[0]["state"]["isMarked"] != true {
        assert!(Instant::now() < deadline, "the next timer has not run");
    }
    node.ask(&["state", "--room", "a"])
        .prints(&["has failed in the mutation spread, and is tried again after a minute"]);
}
