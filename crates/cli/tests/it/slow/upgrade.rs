//! Tests of `conflux upgrade` and of scripts stored in a cluster's history.

use crate::common::{Node, TestDir, conflux, within};
use serde_json::json;

const BEFORE: &str = "
export const initialState = { words: [] }
export const methods = { append: (_, word) => ({ type: 'APPEND', word }), clear: () => ({ type: 'CLEAR' }) }
export const reduce = (state, action) => { if (action.type === 'APPEND') state.words.push(action.word); else state.words = [] }
";

/// Renames an action, drops a method, and changes the state.
const AFTER: &str = "
export const version = 2
export const initialState = { words: [], count: 0 }
export const methods = { append: (_, word) => ({ type: 'APPENDED', word }), tell: () => null }
export const reduce = (state, action) => { if (action.type === 'APPENDED') { state.words.push(action.word); state.count += 1 } }
export const migrate = (state, from) => (from === 1 ? { words: state.words.toSorted(), count: state.words.length, from } : state)
export const invariant = (state) => state.count === state.words.length
";

const FIRMS: &str = "
export const rooms = true, initialState = { customers: {}, invoices: [] }
export const methods = { fill: (_, count) => ({ count }) }
export function reduce(state, { count }) {
  for (let id = 0; id < count; id++) { state.customers['c' + id] = { name: 'A' }; state.invoices.push(id) }
}
export const views = {
  first: ({ state }) => state.customers.c0 ?? null,
  secret: ({ caller, reject }) => (caller === 'the owner' ? { all: 1 } : reject('no')),
}
";

#[test]
fn a_dry_run_names_every_part_of_the_state_and_what_it_has_not_compared() {
    let place = TestDir::new("grouped");
    let migration = "export const version = 2
        export const migrate = ({ customers }) => ({ customers: Object.fromEntries(Object.keys(customers).map((id) => [id, {}])), invoices: [] })";
    let after = place.write("after.js", [FIRMS, migration].concat());
    let node = Node::start(&place.write("before.js", FIRMS), &["--data", &place.path("a"), "--rooms-awake", "1"]);
    for room in ["a", "b", "c"] {
        node.ask(&["perform", "fill", "200", "--room", room, "--timeout", "60s"]).ended_with(0);
    }
    within(|| {
        Some(())
            .filter(|()| node.ask(&["status"]).stdout.contains("of which 2 sleep"))
            .ok_or("rooms are awake".to_owned())
    });
    node.ask(&["upgrade", &after, "--dry-run"]).ended_with(1).prints(&[
        "state.customers[*].name: \"A\" | nothing (removed in 600 places, such as room ",
        "state.invoices[*]: 0 | nothing (removed in 600 places, such as room ",
        "no longer get the field \"name\" from the view first",
        "gave something to compare: secret",
    ]);
}

#[test]
fn a_cluster_upgrades_to_another_script() {
    let place = TestDir::new("upgraded");
    let before = place.write("before.js", BEFORE);
    let after = place.write("after.js", AFTER);
    let node = Node::start(&before, &[]);
    for word in ["\"foo\"", "\"bar\""] {
        node.ask(&["perform", "append", word, "--timeout", "10s"]).ended_with(0);
    }
    node.ask(&["upgrade", &after, "--dry-run"]).ended_with(1).prints(&[
        "nothing has changed yet. Calls would wait for about",
        "the invariant holds, or the new code has none",
        "the new reducer was tried on: 2",
        "new calls: tell",
        "removed calls: clear",
        "state.count: nothing | 2",
        "none of the 2 recent actions of type APPEND changes anything any more: was it renamed?",
    ]);
    let forced = node.ask(&["upgrade", &after, "--note", "counts", "--force"]);
    forced.ended_with(0).says(&["warning: none of the 2", "since index 3"]);
    node.ask(&["upgrade", &after, "--dry-run"])
        .ended_with(0)
        .prints(&["not checked: the reducer", "--audit records calls"]);
    let state = json!({"index": 3, "state": {"words": ["bar", "foo"], "count": 2, "from": 1}});
    assert_eq!(node.ask(&["state"]).answers(), [state]);
    let done = node.ask(&["perform", "append", "\"last\""]).ended_with(0);
    assert_eq!(done.answers()[0]["action"]["type"], "APPENDED");
    node.ask(&["perform", "clear"]).ended_with(2).says(&["there is no call named \"clear\""]);
    node.ask(&["upgrade", &after]).ended_with(0).prints(&["already runs it, since index 3"]);
    node.ask(&["upgrade", "--list"]).ended_with(0).prints(&["the beginning", "counts"]);

    // What runs changed the state, and nothing changes it back.
    node.ask(&["upgrade", "--back"]).ended_with(1).says(&["the upgrade at index 3 converted the state"]);
    node.ask(&["upgrade", &before]).ended_with(1).says(&["cannot go back", "`version` 3"]);
    let file = place.path("converted.backup");
    let data = place.path("restored");
    node.ask(&["backup", &file]).ended_with(0);
    conflux(&["restore", &file, &before, "--id", "a", "--data", &data, "--changed"], "")
        .refused_with(&["the shape of version 2"]);
    let back = "export const version = 3, migrate = (state) => ({ words: state.words })";
    let undone = place.write("undone.js", format!("{BEFORE}\n{back}"));
    node.ask(&["upgrade", &undone]).ended_with(1).says(&["would remove values", "state.count (3)"]);
    node.ask(&["upgrade", &undone, "--force"]).ended_with(0);
    node.ask(&["perform", "clear"]).ended_with(0);
    let broken = place.write("broken.js", format!("{BEFORE}; thereIsNoSuchVariable"));
    node.ask(&["upgrade", &broken]).ended_with(2).says(&["broken.js:"]);
    node.ask(&["upgrade", &after, "--back"]).ended_with(2).says(&["--back"]);
    node.ask(&["upgrade"]).ended_with(1).says(&["files that the cluster ran earlier: name the file"]);
    let other = "export const initialState = 0, methods = { vote: () => 1 }, reduce = (n) => n + 1";
    node.ask(&["upgrade", &place.write("other.js", other)]).ended_with(1).says(&["for another application?"]);
}

/// It ran before there were upgrades.
#[test]
fn a_script_that_is_too_large_for_upgrades_runs() {
    let place = TestDir::new("large");
    let app = place.write("app.js", format!("{BEFORE}\n// {}", "x".repeat(4 << 20)));
    let node = Node::start(&app, &[]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    node.ask(&["upgrade"]).ended_with(1).says(&["its own code"]);
}

#[test]
fn backups_and_incidents_include_their_script() {
    let place = TestDir::new("carried");
    let app = place.write("app.js", BEFORE);
    let data = place.path("data");
    let file = place.path("kept.backup");
    let node = Node::start(&app, &["--data", &data]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    node.ask(&["backup", &file]).ended_with(0);
    let incident = place.path("kept.incident");
    node.ask(&["snapshot"]).ended_with(0);
    node.ask(&["incident", "-o", &incident]).ended_with(0);
    drop(node);

    // Started with another file, it runs the one that it has, until that can be changed without a loss.
    place.write("app.js", AFTER);
    let node = Node::start(&app, &["--data", &data]);
    node.ask(&["perform", "clear", "--timeout", "10s"]).ended_with(0);
    let output = within(|| {
        let status = node.ask(&["status", "--json"]).answers()[0].to_string();
        let output = "none of the 1 recent actions of type";
        if status.contains(output) { Ok(status) } else { Err(status) }
    });
    assert!(output.contains("conflux upgrade"), "{output}");
    node.ask(&["status"]).ended_with(1);
    node.ask(&["upgrade", "--force"]).ended_with(0);
    node.ask(&["perform", "clear"]).ended_with(2).says(&["there is no call named \"clear\""]);
    drop(node);

    let named = place.path("named");
    let restore = ["restore", &file, "--id", "a", "--data", &named];
    conflux(&[&restore[..], &["--changed"]].concat(), "").refused_with(&["--changed needs the new script"]);
    conflux(&[&restore[..], &[&app]].concat(), "").refused_with(&["stored in the backup, omit", "add --changed"]);
    conflux(&[&restore[..], &[&place.write("before.js", BEFORE)]].concat(), "").ended_with(0);
    Node::start(&app, &["--data", &named]).ask(&["perform", "clear", "--timeout", "10s"]).ended_with(0);

    let restored = place.path("restored");
    let written = place.path("restored/script/app.js");
    conflux(&["restore", &file, "--id", "a", "--data", &restored], "").ended_with(0).prints(&["at index 1", &written]);
    assert_eq!(place.read("restored/script/app.js"), BEFORE);
    for app in [&app, &written] {
        Node::start(app, &["--data", &restored]).ask(&["perform", "clear", "--timeout", "10s"]).ended_with(0);
    }
    conflux(&["replay", &incident, "--state"], "").ended_with(0).prints(&["foo"]);
}

#[test]
fn the_second_of_two_operators_is_refused() {
    let place = TestDir::new("operators");
    let [first, second, third] = [1, 2, 3].map(|n| place.write(&format!("v{n}.js"), format!("{BEFORE}\n// {n}")));
    let node = Node::start(&first, &[]);
    node.ask(&["perform", "clear", "--timeout", "10s"]).ended_with(0);
    let tried = node.ask(&["upgrade", &third, "--dry-run"]).ended_with(0).stdout;
    let code = tried.split_once("--tested-on ").expect("it names the code").1.trim();
    node.ask(&["upgrade", &second, "--tested-on", code]).ended_with(0).says(&["--back` reverts the upgrade"]);
    node.ask(&["upgrade", &third, "--tested-on", code]).ended_with(1).says(&["--tested-on expects code"]);
    node.ask(&["upgrade", "--back"]).ended_with(0);
    node.ask(&["upgrade", "--list"]).ended_with(0).prints(&["taken back"]);
    node.ask(&["upgrade", &third, "--tested-on", code]).ended_with(0);
}

/// On the present state, the last action has no effect by either script.
#[test]
fn actions_are_tried_on_their_preceding_state() {
    let place = TestDir::new("tried");
    let script = |name: &str| {
        let text = "export const initialState = false, methods = { on: () => ({ type: 'NAME' }) }
                    export const reduce = (state, action) => action.type === 'NAME' || state";
        place.write(&format!("{name}.js"), text.replace("NAME", name))
    };
    let node = Node::start(&script("ON"), &[]);
    node.ask(&["perform", "on", "--timeout", "10s"]).ended_with(0);
    node.ask(&["upgrade", &script("LIT"), "--dry-run"]).ended_with(1).prints(&["of type ON changes anything"]);
}

#[test]
fn a_dry_run_stops_an_endless_reducer() {
    let place = TestDir::new("endless-reducer");
    let node = Node::start(&place.write("app.js", BEFORE), &[]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    for endless in ["for (;;) {}", "for (const word of state.words) state.words.push(word.repeat(2))"] {
        let new = place.write("new.js", BEFORE.replace("else state.words = []", &format!("{{ {endless} }}")));
        node.ask(&["upgrade", &new, "--dry-run"]).ended_with(1).prints(&["of type APPEND changes anything"]);
    }
}

/// `migrate` needs a word, and the state before the first action has none.
#[test]
fn a_dry_run_names_actions_that_it_cannot_try() {
    let place = TestDir::new("untried");
    let node = Node::start(&place.write("app.js", BEFORE), &[]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    let migrate = "export const migrate = (state) => ({ ...state, first: state.words[0].length })";
    let new = place.write("new.js", format!("{BEFORE}\n{migrate}"));
    node.ask(&["upgrade", &new, "--dry-run"]).ended_with(1).prints(&["of type APPEND could be tried"]);
}

/// The new method takes several milliseconds, so the dry run cannot repeat all calls.
#[test]
fn calls_that_a_dry_run_has_no_time_for_stop_no_upgrade() {
    let place = TestDir::new("no-time");
    let script = |name: &str, turns: u32| {
        let text = "export const initialState = { count: 0 }
                    export const mutations = { add({ state }) { for (let n = 0; n < TURNS; n++); state.count += 1 } }";
        place.write(name, text.replace("TURNS", &turns.to_string()))
    };
    let node = Node::start(&script("app.js", 0), &["--data", &place.path("data"), "--audit", "--history", "100MB"]);
    node.ask(&["import", &place.write("calls.jsonl", "{\"method\":\"add\"}\n".repeat(4000))]).ended_with(0);

    let upgrade = node.ask(&["upgrade", &script("new.js", 500_000)]).ended_with(0);
    assert!(upgrade.stderr.contains("not checked: the recent calls from index"), "{}", upgrade.stderr);
    assert!(!upgrade.stderr.contains("warning"), "{}", upgrade.stderr);
}

#[test]
fn a_frequent_action_hides_no_renamed_one_in_a_large_state() {
    let place = TestDir::new("rare");
    let script = |name: &str| {
        let text = "export const initialState = { text: 'x'.repeat(8e6), n: 0 }
                    export const methods = { often: () => ({ type: 'OFTEN' }), rare: () => ({ type: 'NAME' }) }
                    export const reduce = (state, { type }) => { if (type === 'OFTEN' || type === 'NAME') state.n += 1 }";
        place.write(&format!("{name}.js"), text.replace("NAME", name))
    };
    let node = Node::start(&script("RARE"), &[]);
    for method in ["often"; 20].into_iter().chain(["rare"]) {
        node.ask(&["perform", method, "--timeout", "10s"]).ended_with(0);
    }
    node.ask(&["upgrade", &script("SELDOM"), "--dry-run"]).ended_with(1).prints(&["of type RARE changes anything"]);
}

#[test]
fn a_failing_wake_is_found_before_it_runs() {
    let place = TestDir::new("wake");
    let app = place.write("app.js", BEFORE);
    let data = place.path("data");
    let node = Node::start(&app, &["--data", &data]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    node.ask(&["snapshot"]).ended_with(0);
    let wake = "(state) => state.words.length > 0 ? { at: state.until, method: 'clear' } : null";
    place.write("app.js", format!("{BEFORE}\nexport const wake = {wake}"));
    let why = "wake returned undefined as `at`";
    conflux(&["check", &app], "").ended_with(0);
    conflux(&["check", &app, "-"], "append \"foo\"\n").ended_with(1).prints(&["line 1: append", why]);
    node.ask(&["upgrade", &app, "--dry-run"]).ended_with(1).prints(&[why]);
    drop(node);
    let node = Node::start(&app, &["--data", &data]);
    within(|| {
        let status = node.ask(&["status"]).stdout;
        if status.contains("does not upgrade by itself") && status.contains(why) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_reducer_that_throws_is_found_before_it_runs() {
    let place = TestDir::new("throws");
    let node = Node::start(&place.write("app.js", BEFORE), &[]);
    node.ask(&["perform", "append", "\"foo\"", "--timeout", "10s"]).ended_with(0);
    let mistyped = place.write("new.js", BEFORE.replace("words.push", "wrods.push"));
    node.ask(&["upgrade", &mistyped, "--dry-run"]).ended_with(1).prints(&["of type APPEND", "does the reducer throw?"]);
}

const MAILS: &str = "
export const initialState = { outbox: {}, users: {}, closesAt: null }
export const methods = { join: ({ uuid }, name) => ({ name, id: uuid() }), cancel: () => ({}) }
export const internal = { sent: () => null }
export const effects = (state) => state.outbox
export const wake = ({ closesAt }) => closesAt && { at: closesAt, method: 'cancel' }
export const views = {
  names: ({ state }) => Object.keys(state.users),
  mine: ({ state, caller }) => ({ visits: state.users[caller].visits }),
  user: ({ state }, name) => state.users[name].visits,
}
export function reduce(state, { name, id }) {
  if (!name) return { ...state, outbox: {}, closesAt: null }
  state.users[name] = { visits: 1 }
  state.outbox[id] = { run: 'mail', method: 'sent' }
  state.closesAt = 1e9
}
";

fn has_notice(node: &Node, parts: &[&str]) {
    within(|| {
        let status = node.ask(&["status"]).stdout;
        if parts.iter().all(|part| status.contains(part)) { Ok(()) } else { Err(status) }
    });
}

#[test]
fn the_dry_run_names_what_pages_and_effects_would_lose() {
    let place = TestDir::new("losses");
    let node = Node::start(&place.write("app.js", MAILS), &[]);
    node.ask(&["perform", "join", "\"anna\"", "--timeout", "10s"]).ended_with(0);
    let dry_run = |old: &str, new: &str| {
        assert!(MAILS.contains(old), "{old}");
        node.ask(&["upgrade", &place.write("new.js", MAILS.replace(old, new)), "--dry-run"])
    };
    for (old, new, warning) in [
        ("names:", "all:", "would lose these views: names"),
        ("Object.keys(state.users)", "Object.keys(state.people)", "the view names would fail"),
        ("state.users[caller]", "state.people[caller]", "the view mine would fail"),
        ("state.users[name].visits", "state.people[name].visits", "the view user would fail"),
        ("names:", "count: ({ state }) => state.people.length, names:", "the view count would fail"),
        ("Object.keys(state.users)", "state.users", "view names: an object instead of a list"),
        ("[caller].visits }", "[caller].visits + '' }", "view mine.visits: a string instead of a number"),
        ("[caller].visits }", "[caller].calls }", r#"no longer get the field "visits" from the view mine"#),
        ("export const effects", "const effects", "would not list them: 1 of mail"),
        ("export const wake", "const wake", "timers would never fire"),
        ("export const internal", "export const version = 0; export const internal", "`version` 0 has no effect"),
    ] {
        dry_run(old, new).ended_with(1).prints(&[warning]);
    }
    for (old, new) in [
        ("names:", "order: ({ state }, id) => state.orders[id].sum, names:"),
        ("[caller].visits }", "[caller].visits, more: [] }"),
        ("Object.keys(state.users)", "null"),
    ] {
        dry_run(old, new).ended_with(0);
    }
}

#[test]
fn a_restart_deploys_only_what_the_dry_run_passes() {
    let place = TestDir::new("warned");
    let app = place.write("app.js", MAILS);
    let data = place.path("data");
    let node = Node::start(&app, &["--data", &data]);
    node.ask(&["perform", "join", "\"anna\"", "--timeout", "10s"]).ended_with(0);
    node.ask(&["snapshot"]).ended_with(0);
    drop(node);
    let restart =
        |old: &str, new: &str| Node::start(&place.write("app.js", MAILS.replace(old, new)), &["--data", &data]);
    has_notice(&restart("names:", "all:"), &["would lose these views: names", "`conflux upgrade APP.js --force`"]);

    // Open effects are a passing reason, also across a restart.
    let without_effects = || restart("export const effects", "const effects");
    let passing = ["open effects would never run", "tries again later"];
    has_notice(&without_effects(), &passing);
    let node = without_effects();
    has_notice(&node, &passing);
    node.ask(&["perform", "cancel"]).ended_with(0);
    within(|| {
        let list = node.ask(&["upgrade", "--list"]).stdout;
        if list.contains("all voters were started with new files") { Ok(()) } else { Err(list) }
    });
}

mod full {
    use super::*;

    #[test]
    fn a_deploy_with_an_endless_migrate_is_refused() {
        let place = TestDir::new("endless");
        let app = place.write("app.js", BEFORE);
        let data = place.path("data");
        let node = Node::start(&app, &["--data", &data]);
        node.ask(&["perform", "clear", "--timeout", "10s"]).ended_with(0);
        node.ask(&["snapshot"]).ended_with(0);
        drop(node);
        place.write("app.js", format!("{BEFORE}\nexport function migrate() {{ for (;;) {{}} }}"));
        let node = Node::start(&app, &["--data", &data]);
        within(|| {
            node.ask(&["perform", "clear", "--timeout", "8s"]).ended_with(0);
            let status = node.ask(&["status"]).stdout;
            if status.contains("does not upgrade by itself: migrate") && status.contains("tries again later") {
                Ok(())
            } else {
                Err(status)
            }
        });
    }
}
