//! Tests of editing a script while `conflux dev --watch` runs it.

use std::io::Write;
use std::process::ChildStdin;

use crate::common::{Running, TestDir, conflux, program};
use conflux_testkit::Lines;
use serde_json::{Value, json};

const BEFORE: &str = "
export const initialState = { words: [] }
export const methods = { append: (_, word) => ({ type: 'APPEND', word }), clear: () => ({ type: 'CLEAR' }) }
export const reduce = (state, action) => { state.words.push(action.word) }
";

/// Its reducer counts on what the state from before has not.
const AFTER: &str = "
import { tag } from './tag.js'
export const initialState = { words: [], tags: [] }
export const methods = { append: (_, word) => ({ type: 'APPEND', word }), tag }
export const reduce = (state, action) => { (action.type === 'TAG' ? state.tags : state.words).push(action.word) }
";

const TAG: &str = "export const tag = (_, word) => ({ type: 'TAG', word })";

/// `conflux dev --watch`, fed line by line.
struct Dev {
    place: TestDir,
    running: Running,
    input: ChildStdin,
    answers: Lines,
    stderr: Lines,
}

impl Dev {
    fn start(name: &str, flags: &[&str]) -> Dev {
        Dev::of(BEFORE, name, flags)
    }

    fn of(script: &str, name: &str, flags: &[&str]) -> Dev {
        let place = TestDir::new(name);
        place.write("app.js", script);
        Dev::in_place(place, flags)
    }

    fn in_place(place: TestDir, flags: &[&str]) -> Dev {
        let app = place.path("app.js");
        let data = place.path("data");
        let flags: Vec<&str> = flags.iter().map(|flag| if *flag == "DATA" { &*data } else { flag }).collect();
        let mut running = Running::start(&mut program(&[&["dev", &app, "--watch"], &*flags].concat()));
        let input = running.0.stdin.take().expect("it is piped");
        let answers = running.stdout_lines();
        let stderr = running.stderr_lines();
        Dev { place, running, input, answers, stderr }
    }

    fn ask(&mut self, line: &str) -> Value {
        writeln!(self.input, "{line}").expect("it reads");
        let answer = self.answers.next().expect("it runs");
        serde_json::from_str(&answer).expect("answers are JSON")
    }

    /// Waits until it says this, and gives what it said on the way.
    fn wait_for(&mut self, text: &str) -> String {
        self.stderr.text_through(text)
    }

    fn end(mut self) -> TestDir {
        drop(self.input);
        let stderr: Vec<String> = self.stderr.collect();
        assert_eq!(self.running.end(), Some(0), "{stderr:#?}");
        assert!(!stderr.iter().any(|line| line.contains("copy them here")), "{stderr:#?}");
        self.place
    }
}

#[test]
fn edits_sort_rooms_and_migrate_each_kind_by_its_version() {
    for (name, flags) in [("watched-kinds", &[][..]), ("watched-kinds-data", &["--data", "DATA"])] {
        let mut dev = Dev::of(&format!("{BEFORE}export const rooms = true"), name, flags);
        dev.ask(":room 1");
        dev.ask("append \"foo\"");
        let mut edit = |version: u32, report: &str| {
            let kinds = format!(
                "{}
                const kind = {{ initialState, methods, reduce, migrate: (state, from) => {{ state.words.push(from) }} }}
                export const rooms = {{ list: {{ ...kind, version: {version} }}, other: {{ ...kind, version: 3 }} }}
                export const sortRoom = (name) => `list/${{name}}`",
                BEFORE.replace("export ", "")
            );
            dev.place.write("app.js", kinds);
            dev.wait_for(report);
            dev.ask(":room");
            dev.ask(":state")["state"]["list/1"]["words"].clone()
        };
        assert_eq!(edit(2, "was edited and reloaded"), json!(["foo", 1]));
        assert_eq!(edit(3, "was edited and reloaded"), json!(["foo", 1, 2]));
        assert_eq!(edit(2, "keep running the code from before"), json!(["foo", 1, 2]));
        assert_eq!(edit(4, "was edited and reloaded"), json!(["foo", 1, 2, 3]));
        dev.end();
    }
}

#[test]
fn an_edit_adds_its_keys_to_sleeping_rooms() {
    let script = |initial: &str| {
        let kinds = "export const rooms = { awake: { initialState, methods, reduce }, asleep: { initialState: other, methods, reduce } }";
        format!("{}const other = {initial}\n{kinds}", BEFORE.replace("export ", ""))
    };
    let mut dev = Dev::of(&script("{ words: [] }"), "watched-kind-sleeps", &["--nodes", "1", "--rooms-awake", "1"]);
    for room in ["asleep/1", "awake/1", "awake/2"] {
        dev.ask(&format!(":room {room}"));
        dev.ask("append \"foo\"");
    }
    dev.place.write("app.js", script("{ words: [], tags: [] }"));
    dev.wait_for("was edited and reloaded");
    dev.ask(":room asleep/1");
    assert_eq!(dev.ask(":state")["state"], json!({"words": ["foo"], "tags": []}));

    // Without a method in common, the nodes restart, and that converts the sleeping rooms, too.
    dev.place.write("app.js", script("{ words: [], more: [] }").replace("append:", "add:").replace("clear:", "wipe:"));
    dev.wait_for("was edited and reloaded");
    for room in ["awake/1", "awake/2"] {
        dev.ask(&format!(":room {room}"));
        dev.ask("add \"bar\"");
    }
    dev.ask(":room asleep/1");
    assert_eq!(dev.ask(":state")["state"], json!({"words": ["foo"], "tags": [], "more": []}));
    dev.end();
}

#[test]
fn the_state_survives_a_code_edit() {
    let mut dev = Dev::start("watched", &[]);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    assert_eq!(dev.ask("@b append \"bar\"")["index"], 2);

    // What does not load changes nothing, and is loaded once it can be: here, when the other file is there.
    dev.place.write("app.js", AFTER);
    dev.wait_for("tag.js");
    dev.wait_for("keep running the code from before");
    assert_eq!(dev.ask("append \"baz\"")["index"], 3);
    dev.place.write("tag.js", TAG);
    let stderr = dev.wait_for("state.tags: nothing | []");
    for part in [
        "app.js was edited and reloaded; continuing with the state at index 4\n",
        "new methods: tag\n",
        "removed methods: clear\n",
    ] {
        assert!(stderr.contains(part), "{part:?} is not in\n{stderr}");
    }
    assert_eq!(dev.ask("tag \"t\""), json!({"method": "tag", "index": 5, "action": {"type": "TAG", "word": "t"}}));
    for node in ["b", "c"] {
        assert_eq!(dev.ask(&format!("@{node} append \"{node}\""))["method"], "append");
    }
    let state = json!({"words": ["foo", "bar", "baz", "b", "c"], "tags": ["t"]});
    assert_eq!(dev.ask("@c :state"), json!({"state": state, "index": 7}));

    // An imported file counts, too.
    dev.place.write("tag.js", TAG.replace("word })", "word: word + '!' })"));
    dev.wait_for("continuing with the state at index 8");
    assert_eq!(dev.ask("tag \"u\"")["action"]["word"], "u!");
    dev.end();
}

#[test]
fn code_incompatible_with_the_state_is_not_loaded() {
    let mut dev = Dev::start("watched-unfit", &[]);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    dev.place.write("app.js", format!("{BEFORE}\nexport const migrate = () => {{ throw new Error('not this') }}"));
    let stderr = dev.wait_for("not this");
    assert!(
        !stderr.contains("snapshot") && !stderr.contains(".rs:"),
        "it is no damage, and no bug of conflux: {stderr}"
    );
    dev.wait_for("keep running the code from before");
    assert_eq!(dev.ask("append \"bar\"")["index"], 2);
    dev.place.write("app.js", BEFORE);
    dev.wait_for("matches the running code again");
    assert_eq!(dev.ask(":state"), json!({"state": {"words": ["foo", "bar"]}, "index": 2}));
    dev.end();
}

#[test]
fn undo_and_redo_migrate_once() {
    let mut dev = Dev::start("watched-undo", &[]);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    let migrate = "(state, version) => version < 2 ? { words: state.words.map((text) => ({ text })) } : state";
    let converting = format!("{BEFORE}\nexport const version = 2, migrate = {migrate}");
    dev.place.write("app.js", &converting);
    dev.wait_for("continuing with the state");
    dev.place.write("app.js", BEFORE);
    assert!(dev.wait_for("keep running the code from before").contains("version 2"));
    dev.place.write("app.js", &converting);
    dev.wait_for("matches the running code again");
    assert_eq!(dev.ask(":state")["state"], json!({"words": [{"text": "foo"}]}));
    dev.end();
}

#[test]
fn an_edit_waits_for_nodes_that_are_down_or_cut_off() {
    let mut dev = Dev::start("watched-down", &[]);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    dev.ask(":kill b");
    dev.ask(":partition a | c");
    dev.place.write("tag.js", TAG);
    dev.place.write("app.js", AFTER);
    dev.wait_for("loaded once all nodes are up and connected");
    dev.ask(":heal");
    // One that is down holds what was answered: its disk stays.
    assert_eq!(dev.ask("append \"bar\"")["index"], 2);
    dev.ask(":restart b");
    dev.wait_for("continuing with the state at index 3");
    assert_eq!(dev.ask("@b tag \"t\"")["index"], 4);
    assert_eq!(dev.ask("@b :state"), json!({"state": {"words": ["foo", "bar"], "tags": ["t"]}, "index": 4}));
    dev.end();
}

#[test]
fn data_on_disk_follows_edits_and_migrations() {
    let mut dev = Dev::start("watched-data", &["--data", "DATA"]);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    dev.place.write("tag.js", TAG);
    dev.place.write("app.js", AFTER);
    dev.wait_for("was edited and reloaded");
    assert_eq!(dev.place.names("data"), ["a", "b", "c"]);
    dev.ask("tag \"t\"");

    // The edited file is now the code that has written the data.
    let mut dev = Dev::in_place(dev.end(), &["--data", "DATA"]);
    assert_eq!(dev.ask(":state")["state"], json!({"words": ["foo"], "tags": ["t"]}));
    dev.place
        .write("app.js", format!("{AFTER}export const version = 2, migrate = (state) => ({{ ...state, words: [] }})"));
    dev.wait_for("was edited and reloaded");
    assert!(!dev.place.names("data").iter().any(|name| name.contains("aside")), "no node has restarted");
    assert_eq!(dev.ask(":state")["state"], json!({"words": [], "tags": ["t"]}));
    let place = dev.end();

    let [app, data] = ["app.js", "data"].map(|name| place.path(name));
    conflux(&["dev", &app, "--data", &data], ":state\n").ended_with(0).prints(&[r#""tags":["t"]"#]);
}

#[test]
fn states_from_before_an_edit_can_be_read() {
    let mut dev = Dev::start("watched-past", &["--nodes", "1", "--http", "127.0.0.1:0", "--open-http"]);
    let address = dev.stderr.value_after("node a serves http://");
    dev.ask("append \"foo\"");
    dev.ask("append \"bar\"");
    dev.place.write("app.js", BEFORE.replace("'CLEAR'", "'WIPE'"));
    dev.wait_for("was edited and reloaded");
    conflux(&["state", "--index", "1", "--at", &address], "").ended_with(0).prints(&["foo"]);
    // With a port, the nodes outlive the input.
    writeln!(dev.input, ":quit").expect("it reads");
    dev.end();
}

#[test]
fn a_wiped_node_joins_with_the_edited_code() {
    let mut dev = Dev::start("watched-wiped", &[]);
    dev.ask("append \"foo\"");
    dev.place.write("tag.js", TAG);
    dev.place.write("app.js", AFTER);
    dev.wait_for("was edited and reloaded");
    dev.ask(":restart b --wiped");
    assert_eq!(dev.ask("@b tag \"t\"")["action"]["type"], "TAG");
    assert_eq!(dev.ask("@b :state")["state"], json!({"words": ["foo"], "tags": ["t"]}));
    dev.end();
}

#[test]
fn an_edit_that_needs_migrate_says_so() {
    let mut dev = Dev::start("watched-shape", &["--nodes", "1"]);
    dev.ask("append \"foo\"");
    dev.place.write("app.js", BEFORE.replace("words", "items"));
    dev.wait_for("was edited and reloaded");
    dev.wait_for("migrate");
    dev.place.write("app.js", format!("{}export const version = 2", BEFORE.replace("words", "items")));
    dev.wait_for("was edited and reloaded");
    dev.wait_for("version");
    dev.end();
}

#[test]
fn undo_and_redo_restart_no_node() {
    let migrating = format!("{BEFORE}export const version = 2, migrate = (state) => state");
    let with_tags = migrating.replace("words: []", "words: [], tags: []");
    let mut dev = Dev::start("watched-redo", &["--data", "DATA"]);
    dev.ask("append \"foo\"");
    for script in [&migrating, &with_tags, &migrating, &with_tags] {
        dev.place.write("app.js", script);
        dev.wait_for("was edited and reloaded");
    }
    assert_eq!(dev.ask(":state")["state"], json!({"words": ["foo"], "tags": []}));
    assert!(!dev.place.names("data").iter().any(|name| name.contains("aside")), "a restart renames the directories");
    dev.end();
}

#[test]
fn a_start_with_a_syntax_error_waits_for_the_fix() {
    let mut dev = Dev::of(&format!("{BEFORE}const = 1"), "watched-start", &["--nodes", "1"]);
    assert!(dev.wait_for("once an edit has fixed this").contains("app.js:5"));
    dev.place.write("app.js", BEFORE);
    assert_eq!(dev.ask("append \"foo\"")["index"], 1);
    dev.end();
}

#[test]
fn an_undone_edit_gives_new_rooms_their_earlier_keys() {
    let with_tags = format!("{}export const rooms = true", BEFORE.replace("words: []", "words: [], tags: []"));
    let mut dev = Dev::of(&with_tags, "watched-undo-key", &["--nodes", "1"]);
    dev.ask(":room 1");
    dev.ask("append \"foo\"");
    dev.place.write("app.js", with_tags.replace(", tags: []", ""));
    dev.wait_for("was edited and reloaded");
    dev.ask(":room 2");
    dev.ask("append \"bar\"");
    dev.place.write("app.js", &with_tags);
    dev.wait_for("was edited and reloaded");
    assert_eq!(dev.ask(":state")["state"], json!({"words": ["bar"], "tags": []}));
    dev.end();
}

#[test]
fn an_edit_may_rename_the_only_mutation() {
    let script = "export const initialState = { count: 0 }, mutations = { add({ state }) { state.count += 1 } }";
    let mut dev = Dev::of(script, "watched-rename", &["--nodes", "1"]);
    dev.ask("add");
    dev.place.write("app.js", script.replace("add", "increase"));
    dev.wait_for("new mutations: increase");
    dev.ask("increase");
    assert_eq!(dev.ask(":state")["state"], json!({"count": 2}));
    dev.end();
}

#[test]
fn the_check_reports_on_edited_code() {
    let mut dev = Dev::start("watched-check", &[]);
    dev.ask("append \"foo\"");
    dev.place.write("app.js", format!("{BEFORE}export const invariant = (state) => state.words.length < 2"));
    dev.wait_for("was edited and reloaded");
    dev.ask("append \"bar\"");
    drop(dev.input);
    let stderr = Vec::from_iter(dev.stderr).join("\n");
    assert!(stderr.contains("invariant"), "{stderr}");
}

mod full {
    use super::*;

    #[test]
    fn an_endless_loop_does_not_block_later_edits() {
        let mut dev = Dev::start("watched-loop", &[]);
        assert_eq!(dev.ask("append \"foo\"")["index"], 1);
        dev.place.write("app.js", format!("{BEFORE}\nwhile (true) {{}}"));
        dev.wait_for("an endless loop?");
        dev.place.write("app.js", format!("{BEFORE}\nexport const migrate = () => {{ while (true) {{}} }}"));
        dev.wait_for("migrate ran longer than 10s and was stopped: an endless loop?");
        assert_eq!(dev.ask("append \"bar\"")["index"], 2);
        dev.place.write("tag.js", TAG);
        dev.place.write("app.js", AFTER);
        dev.wait_for("continuing with the state at index 3");
        dev.end();
    }
}
