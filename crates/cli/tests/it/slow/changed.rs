//! Tests of running an edited script on data that its earlier version wrote.

use std::fs;

use crate::common::{Ran, TestDir, WORDS, conflux, words_after};
use serde_json::{Value, json};

/// The type of its actions has another name, as after a renaming in an editor.
const RENAMED: &str = "
export const initialState = []
export const methods = { append: (_, word) => ({ type: 'ADD', word }) }
export function reduce(state, action) {
  switch (action.type) {
    case 'ADD': return [...state, action.word]
    default: return state
  }
}
";

/// What its actions do is in a field beside the type.
const ITEMS: &str = "
export const initialState = {}
export const methods = {
  put: (_, id) => ({ type: 'ITEM', op: 'put', id }),
  remove: (_, id) => ({ type: 'ITEM', op: 'remove', id }),
}
export function reduce(state, { op, id }) {
  const { [id]: _, ...rest } = state
  if (op === 'put') return { ...rest, [id]: 1 }
  if (op === 'remove') return rest
  return state
}
";

/// Its state has another form.
const MIGRATING: &str = "
export const version = 2
export const initialState = { words: [], was: 0 }
export const methods = { append: (_, word) => ({ type: 'APPEND', word }) }
export const migrate = (state, version) => version < 2 ? { words: state, was: version } : state
export const reduce = (state, action) => ({ ...state, words: [...state.words, action.word] })
";

/// It has a method more.
fn with_shout() -> String {
    WORDS.replace("methods = {", "methods = { shout: (_, word) => ({ type: 'APPEND', word: word.toUpperCase() }),")
}

/// A script beside its data.
struct App(TestDir);

impl App {
    /// The script has done what these lines ask for.
    fn new(name: &str, flags: &[&str], script: &str, lines: &str) -> App {
        let app = App(TestDir::new(name));
        app.edit(script);
        app.dev(flags, lines).ended_with(0);
        app
    }

    fn edit(&self, text: &str) {
        self.0.write("app.js", text);
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.0.path(&format!("data/{from}")), self.0.path(&format!("data/{to}"))).expect("it is renamed");
    }

    fn dev(&self, flags: &[&str], input: &str) -> Ran {
        conflux(&[&["dev", &self.0.path("app.js"), "--data", &self.0.path("data")], flags].concat(), input)
    }

    /// A command for the first node.
    fn of_node(&self, command: &str, flags: &[&str]) -> Ran {
        let app = self.0.path("app.js");
        let data = self.0.path("data/a");
        conflux(&[&[command, &app, "--id", "a", "--data", &data], flags].concat(), "")
    }

    fn recover(&self, flags: &[&str]) -> Ran {
        self.of_node("recover", flags)
    }

    fn directories(&self) -> Vec<String> {
        self.0.names("data")
    }
}

fn state(ran: &Ran) -> Value {
    ran.answers().into_iter().find(|answer| answer.get("state").is_some()).expect("it was asked for")
}

/// A node that has joined only now is asked once it has performed.
const ALL: &str = "@b append \"b\"\n@c append \"c\"\n@c :state\n";

/// What was there and what asking added is on the node that was asked last, and by the table at the end on each.
#[track_caller]
fn assert_on_all(ran: Ran, words: &[&str]) {
    let words = [words, &["b", "c"]].concat();
    assert_eq!(state(&ran), json!({"state": words, "index": words.len()}));
    ran.agrees(3);
}

#[test]
fn an_edited_script_needs_the_changed_flag() {
    // Data that are yet to be are not of other code.
    let app = App::new("edited", &["--changed"], WORDS, "append \"foo\"\n@b append \"bar\"\n");
    // Nothing to change is no error.
    app.dev(&["--changed"], "").ended_with(0);
    assert_eq!(app.directories(), ["a", "b", "c"]);

    app.edit(&with_shout());
    let expected = ["app.js is not the code that wrote the data in", "made by code", "add --changed"];
    app.dev(&[], "shout \"baz\"\n").refused_with(&expected);
    assert_eq!(app.directories(), ["a", "b", "c"]);
    let ran = app.dev(&["--changed"], &format!("shout \"baz\"\n{ALL}")).ended_with(0);
    assert_eq!(ran.answers()[0], json!({"method": "shout", "index": 3, "action": {"type": "APPEND", "word": "BAZ"}}));
    let expected = ["all 2 actions are reduced by the current code", ": a.aside-1, b.aside-1, c.aside-1\n"];
    assert_on_all(ran.says(&expected), &["foo", "bar", "BAZ"]);
    assert_eq!(app.directories(), ["a", "a.aside-1", "b", "b.aside-1", "c", "c.aside-1"]);
    // From here on it is as ever, and all nodes are what they were.
    assert_on_all(app.dev(&[], ALL).ended_with(0), &["foo", "bar", "BAZ", "b", "c"]);

    // And back: the old script with the data set aside.
    app.edit(WORDS);
    for name in ["a", "b", "c"] {
        app.rename(name, &format!("{name}.new"));
        app.rename(&format!("{name}.aside-1"), name);
    }
    assert_on_all(app.dev(&[], ALL).ended_with(0), &["foo", "bar"]);
    // Another time has another number, whatever was put back.
    app.edit(&with_shout());
    let ran = app.dev(&["--changed"], ":status\n:state\n").ended_with(0).says(&["a.aside-1"]);
    // Input starts only when the cluster can survive the loss of a node.
    assert_eq!(ran.answers()[0].to_string().matches("\"votes\":true").count(), 3, "{}", ran.stdout);
    assert_eq!(state(&ran), json!({"state": ["foo", "bar", "b", "c"], "index": 4}));
}

#[test]
fn a_reducer_failing_on_old_actions_changes_nothing() {
    let app = App::new("picky", &[], WORDS, "append \"foo\"\nappend \"bar\"\n");
    app.edit(&words_after("if (action.word === 'bar') throw new Error('no bar')"));
    let parts =
        ["cannot use the data that a different version of the code wrote", "index", "no bar", "Nothing was changed"];
    app.dev(&["--changed"], "").refused_with(&parts);
    app.recover(&["--changed", "--yes"]).refused_with(&parts);
    assert_eq!(app.directories(), ["a", "b", "c"]);
    app.edit(WORDS);
    let ran = app.dev(&[], "append \"baz\"\n:state\n").ended_with(0);
    assert_eq!(state(&ran), json!({"state": ["foo", "bar", "baz"], "index": 3}));
}

#[test]
fn newly_ignored_actions_are_counted_and_block_recovery() {
    let one = ["--nodes", "1"];
    let app = App::new("renamed", &one, WORDS, "append \"foo\"\nappend \"bar\"\n");
    app.edit(RENAMED);
    let lost = "2 actions APPEND no longer do anything";
    app.recover(&["--changed", "--dry-run"]).ended_with(1).prints(&[lost, "its state would be []"]);
    app.recover(&["--changed", "--yes"]).refused_with(&["nothing was changed", lost, "--ignore-actions"]);
    app.edit(WORDS);
    let ran = app.dev(&one, ":state\n").ended_with(0);
    assert_eq!(state(&ran), json!({"state": ["foo", "bar"], "index": 2}));
    // What it was is kept there, and the loss is told.
    app.edit(RENAMED);
    // On a busy machine, the development check would add a warning about its own speed.
    app.dev(&["--nodes", "1", "--changed", "--no-check"], "").refused_with(&[
        "nothing was changed",
        lost,
        "--ignore-actions",
    ]);
    assert_eq!(app.directories(), ["a"]);
    app.dev(&["--nodes", "1", "--changed", "--ignore-actions"], "").ended_with(0).says(&[lost, "a.aside-1"]);
    app.edit(WORDS);
    app.recover(&["--changed", "--yes"]).ended_with(0);
    app.edit(RENAMED);
    app.recover(&["--changed", "--yes", "--ignore-actions"]).ended_with(0);

    // Only the field beside the type has another name.
    let app = App::new("operation", &one, ITEMS, "put \"apples\"\nput \"pears\"\nremove \"apples\"\n");
    app.edit(&ITEMS.replace("'remove'", "'delete'"));
    let lost = "1 action ITEM with op \"remove\" no longer does anything";
    app.recover(&["--changed", "--yes"]).refused_with(&["nothing was changed", lost, "--ignore-actions"]);
}

#[test]
fn partly_ignored_action_types_are_reported() {
    let app = App::new("some", &["--nodes", "1"], WORDS, "append \"foo\"\nappend \"bar\"\nappend \"baz\"\n");
    app.edit(&words_after("if (action.word === 'bar') return state"));
    let expected = "1 of 3 actions APPEND does nothing in the current code";
    app.recover(&["--changed", "--yes"]).ended_with(0).prints(&[expected]);
}

#[test]
fn a_saved_state_migrates_once_to_a_new_version() {
    let app = App::new("migrated", &["--nodes", "1"], WORDS, "append \"foo\"\n");
    // It is saved by this.
    app.recover(&["--yes"]).ended_with(0);
    app.edit(MIGRATING);
    let migrated = r#"its state would be {"words":["foo"],"was":1}"#;
    app.recover(&["--changed", "--dry-run"]).ended_with(0).prints(&[migrated]);
    app.recover(&["--changed", "--yes"]).ended_with(0);
    // An edit that leaves the version as it is: the state is in its form already.
    app.edit(&format!("{MIGRATING}// edited"));
    app.recover(&["--changed", "--dry-run"]).ended_with(0).prints(&[migrated]);
    app.edit(&MIGRATING.replace("words: state", "words: undefined.state").replace("version < 2", "true"));
    app.recover(&["--changed", "--yes"]).refused_with(&["cannot use the data", "migrate", "TypeError"]);
    app.edit(WORDS);
    let older = ["has version 1, but the state has the shape of version 2"];
    app.recover(&["--changed", "--yes"]).refused_with(&older);
    app.dev(&["--nodes", "1", "--changed"], "").refused_with(&older);
}

#[test]
fn an_interrupted_code_change_completes_on_restart() {
    let app = App::new("cut-off", &[], WORDS, "append \"foo\"\n");
    app.edit(&with_shout());
    // Alone, so that nobody has joined it yet.
    app.dev(&["--changed", "--nodes", "1"], "").ended_with(0);
    assert_eq!(app.directories(), ["a", "a.aside-1", "b.aside-1", "c.aside-1"]);
    // As it was between the renames, with one node set aside and two not.
    app.rename("a", "a.next-1");
    app.rename("a.aside-1", "a");
    app.rename("b.aside-1", "b");
    assert_on_all(app.dev(&[], ALL).ended_with(0), &["foo"]);
    assert_eq!(app.directories(), ["a", "a.aside-1", "b", "b.aside-1", "c", "c.aside-1"]);
}

#[test]
fn omitting_the_node_with_the_newest_data_is_refused() {
    let app = App::new("fewer-nodes", &["--nodes", "2"], WORDS, "append \"foo\"\n");
    fs::remove_dir_all(app.0.path("data/a")).expect("it is removed");
    app.edit(&with_shout());
    app.dev(&["--nodes", "1", "--changed"], "").refused_with(&["node \"b\" has the most recent data", "--nodes 2"]);
}

#[test]
fn recover_and_node_report_changed_code_with_advice() {
    let app = App::new("recovered", &[], WORDS, "append \"foo\"\n");
    app.edit(&with_shout());
    app.recover(&["--yes"]).refused_with(&["made by code", "pass --changed to continue with the current code"]);
    let way = format!("--id a --data {} --changed --dry-run", app.0.path("data/a"));
    for check in [&["--check"][..], &[]] {
        let flags = [&["--listen", "127.0.0.1:0", "--cluster-size", "3"], check].concat();
        let expected = ["is not the code that wrote the data in", "conflux recover", &way];
        app.of_node("node", &flags).refused_with(&expected);
    }
    let expected =
        ["the data was written by different code (version 1, code ", "all 1 actions are reduced by the current code"];
    app.recover(&["--changed", "--dry-run"]).ended_with(0).prints(&expected);
    app.recover(&["--changed", "--yes"]).ended_with(0);
    let ran = app.recover(&["--changed", "--dry-run"]).ended_with(0);
    assert!(!ran.stdout.contains("different code"), "{}", ran.stdout);
    // The others are of the old code, and of another cluster.
    app.dev(&[], "").refused_with(&["add --changed"]);
    let ran = app.dev(&["--changed"], "shout \"bar\"\n:state\n").ended_with(0);
    assert_eq!(state(&ran), json!({"state": ["foo", "BAR"], "index": 2}));
    conflux(&["dev", &app.0.path("app.js"), "--changed"], "").refused_with(&["--data"]);
}
