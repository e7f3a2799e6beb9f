//! End-to-end tests of `conflux bench`.

use crate::common::{Ran, TestDir, conflux};
use serde_json::Value;

fn run(arguments: &[&str]) -> Ran {
    conflux(&[&["bench"], arguments].concat(), "")
}

/// What programs get.
fn measured(arguments: &[&str]) -> (Value, Ran) {
    let ran = run(&[arguments, &["--json"]].concat()).ended_with(0);
    let [bench] = <[Value; 1]>::try_from(ran.answers()).expect("it is one object");
    (bench, ran)
}

#[test]
fn json_output_has_a_row_per_caller_count() {
    let (bench, _) = measured(&["--callers", "1,8", "--seconds", "0.2"]);
    assert!(bench["nodes"] == 3 && bench["channel"] == "memory" && bench["at"] == "leader", "{bench}");
    for (row, callers) in [(&bench["rows"][0], 1), (&bench["rows"][1], 8)] {
        assert!(row["callers"] == callers && row["failed"] == 0, "{row}");
        assert!(row["performs_per_second"].as_f64() > Some(0.0) && row["p50_us"].as_f64() > Some(0.0), "{row}");
    }
    assert_eq!(bench["rows"][2], Value::Null);
}

#[test]
fn text_output_is_a_table() {
    let data = TestDir::new("bench-table").path("");
    let arguments =
        ["--callers", "2", "--performs", "1000", "--nodes", "1", "--at", "all", "--data", &data, "--limits"];
    let ran = run(&arguments).ended_with(0).prints(&["callers", "p999", "4 KiB appended, fdatasync"]);
    assert_eq!(ran.stdout.lines().filter(|line| line.contains(" performs: ")).count(), 10, "{}", ran.stdout);
}

#[test]
fn the_maximum_number_of_callers_all_get_answers() {
    let (bench, _) = measured(&["--callers", "66000", "--performs", "200000", "--nodes", "1"]);
    let row = &bench["rows"][0];
    assert!(row["callers"] == 66_000 && row["performs"] == 200_000 && row["failed"] == 0, "{row}");
    run(&["--callers", "600000"]).refused_with(&["'600000'", "--callers", "from 1 to 524288"]);
}

#[test]
fn processes_with_disks_are_compared_with_machine_baselines() {
    let data = TestDir::new("bench-processes");
    for at in ["leader", "follower"] {
        let arguments = ["--channel", "tcp", "--callers", "1", "--performs", "50", "--at", at, "--limits", "--data"];
        let (bench, _) = measured(&[&arguments[..], &[&data.path("")]].concat());
        let row = &bench["rows"][0];
        assert!(bench["channel"] == "tcp" && bench["at"] == at && row["failed"] == 0, "{bench}");
        let number = |value: &Value| value.as_f64().expect("a number");
        let floor = number(&bench["limits"]["append_and_two_round_trips_us"]);
        let round_trip = number(&bench["limits"]["loopback_round_trip"]["p50_us"]);
        assert!(round_trip > 0.0 && floor > 2.0 * round_trip, "{bench}");
        assert!(number(&row["p50_us"]) > round_trip, "another process has it before it is answered: {bench}");
        assert!(data.names("").is_empty(), "the disks are gone");
    }
}

#[test]
fn a_script_is_measured_with_the_given_call() {
    let script = "export const initialState = 0
export const methods = { add: (_, number) => ({ type: 'ADD', number }) }
export const reduce = (count, action) => count + action.number";
    let app = TestDir::new("bench-script").write("counter.js", script);
    for channel in ["memory", "tcp"] {
        let arguments = [&*app, "--call", "add 1", "--callers", "2", "--performs", "50", "--channel", channel];
        let (bench, _) = measured(&arguments);
        assert!(bench["rows"][0]["failed"] == 0 && bench["container"] == app, "{bench}");
    }
    run(&[&app]).refused_with(&["--call"]);
    run(&["--call", "add 1"]).refused_with(&["APP.js"]);
    run(&[&app, "--call", "subtract 1"]).refused_with(&["--call", "subtract"]);
}

#[test]
fn state_is_prefilled_and_ineffective_calls_are_reported() {
    let script = "export const initialState = { items: [] }
export const methods = {
  fill: ({ state }, upto) => (state.items.length < upto ? { type: 'PUSH' } : null),
  remove({ state }) { if (state.items.length < 5) return new Error('it is empty'); return { type: 'POP' } },
}
export function reduce(state, { type }) { type === 'PUSH' ? state.items.push(1) : state.items.pop() }";
    let app = TestDir::new("bench-filled").write("list.js", script);
    let call = [&*app, "--call", "remove", "--callers", "1", "--performs", "20", "--nodes", "1", "--fill"];
    let (bench, ran) = measured(&[&call[..], &["fill 12"]].concat());
    assert_eq!(bench["rows"][0]["without_action"], 12, "12 items are there, and 8 can be removed");
    ran.says(&["12 of 20 calls produced no action; the first refusal", "it is empty"]);
    run(&[&call[..], &["remove", "--json"]].concat()).refused_with(&[
        "--fill",
        "it is empty",
        "must eventually have nothing to do",
    ]);
    run(&["--fill", "fill 12"]).refused_with(&["--call"]);
}

#[test]
fn usage_errors_name_the_bad_argument() {
    run(&["--channel", "tcp", "--at", "all"]).refused_with(&["--at all", "--at leader or --at follower"]);
    run(&["--nodes", "1", "--at", "follower"]).refused_with(&["--at follower", "--nodes is 1"]);
    run(&["--channel", "tcp", "--data", "/dev/null/x"]).refused_with(&["/dev/null/x"]);
    run(&["--seconds", "soon"]).refused_with(&["'soon'", "--seconds"]);
}
