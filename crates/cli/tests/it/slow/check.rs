//! End-to-end tests of `conflux check` and `conflux init`.

use crate::common::{Ran, TestDir, conflux, container};
use serde_json::{Value, json};

fn check(name: &str, input: &str) -> Ran {
    conflux(&["check", &container(name), "-"], input)
}

#[test]
fn a_correct_container_passes() {
    conflux(&["check", &container("words.js")], "")
        .ended_with(0)
        .prints(&["words.js: methods: append, clear, crash\n"]);
    let lines = "append \"again\"\n".repeat(200);
    check("words.js", &format!("# words\n{lines}clear\nclear\nappend 7\n:state\n"))
        .ended_with(0)
        .prints(&["\n201 actions, 1 with nothing to do, 1 rejections, 0 failed, 0 bad lines, 1 command skipped; \
         no difference when repeated on a restored state\n"]);
}

#[test]
fn problems_are_reported_with_their_line() {
    check("hidden.js", &"add\n".repeat(100)).ended_with(1).prints(&["hidden.js", "total"]);
    check("words.js", "append foo\nappendd foo\ncrash\nappend \"a\"\n").ended_with(1).prints(&[
        "line 1: append: argument 1 is not JSON",
        "line 2: there is no call named \"appendd\"; did you mean append?",
        "line 3: crash: failed:",
    ]);
    let ran = check("invariant.js", "mend\nboom\nboom\nmend\n").ended_with(1);
    let ran = ran.prints(&["line 2: boom: ", "; the invariant was broken once\n"]);
    assert_eq!(ran.stdout.matches("the invariant does not hold: n is negative").count(), 1, "{}", ran.stdout);
    check("invariant.js", "mend\n").ended_with(0);
    let expected = "false.js: the invariant does not hold: it is false at false.js:4\n";
    check("false.js", "up\n").ended_with(1).prints(&[expected]);
}

#[test]
fn an_initial_state_that_breaks_the_invariant_is_found() {
    let app = container("broken-at-first.js");
    check("broken-at-first.js", "mend\n").ended_with(1).prints(&["the initial state: "]);
    conflux(&["check", &app], "").ended_with(1);
    conflux(&["dev", &app], "mend\n").ended_with(1).says(&["the initial state broke the invariant"]);
}

#[test]
fn files_that_are_missing_are_named() {
    conflux(&["check", "no/such/app.js"], "").refused_with(&["no/such/app.js"]);
    let directory = TestDir::new("no-lines").path("");
    for (file, expected) in [("no/such/lines.txt", "no/such/lines.txt: No such file"), (&directory, "no-lines/: ")] {
        conflux(&["check", &container("words.js"), file], "").ended_with(2).says(&[expected]);
    }
}

#[test]
fn the_starter_application_works() {
    let place = TestDir::new("started");
    let directory = place.path("todo");
    let app = place.path("todo/app.js");
    conflux(&["init", &directory], "").ended_with(0);
    let lines = "add \"buy milk\"\nadd \"call home\"\nadd \"buy milk\"\nadd\ndone 1\ndone 1\ndone 9\nclear\nclear\n";
    conflux(&["check", &app, "-"], lines).ended_with(0);
    let answers = conflux(&["dev", &app], &format!("{lines}:state\n")).ended_with(0).answers();
    assert_eq!(answers[2]["rejected"], "\"buy milk\" is on the list already");
    assert_eq!(answers[5]["action"], Value::Null);
    assert_eq!(answers[6]["rejected"], "there is no todo 9");
    let todo = json!({"id": 2, "title": "call home", "done": false});
    assert_eq!(answers[9]["state"], json!({"next": 3, "todos": [todo]}));
    // The README's own lines.
    conflux(&["check", &app, &place.path("todo/lines.txt")], "")
        .ended_with(0)
        .prints(&[" 1 rejections, 0 failed, 0 bad lines, 1 command skipped"]);
    conflux(&["dev", &app], &place.read("todo/lines.txt")).ended_with(0);
    // A second time, everything is there.
    conflux(&["init", &directory], "").refused_with(&["app.js", "conflux.d.ts", "lines.txt", "README.md"]);
}

#[test]
fn a_difference_at_the_end_of_a_long_action_is_found() {
    let place = TestDir::new("long-action");
    let script = "let calls = 0
        export const initialState = 0, reduce = (state) => state + 1
        export const methods = { pad: () => ({ pad: 'x'.repeat(500), call: calls++ }), other: () => ({}) }";
    let ran = conflux(&["check", &place.write("app.js", script), "-"], "pad\n");
    ran.ended_with(1).prints(&["1 difference"]).says(&["not checked, because no line calls them: other"]);
}
