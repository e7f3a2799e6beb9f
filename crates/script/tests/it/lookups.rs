//! `find`, `count` and `unique` in scripts.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::Bug;
use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader, with_reader};
use conflux_core::runtime::Runtime;
use conflux_core::{Caller, Container, Context, Decision, RoomName};
use conflux_script::{Options, ScriptContainer};
use serde_json::{Value, json};

use crate::common::in_rooms::{AllRows, App, method, result};
use crate::common::{action, assert_catches, failure, rejection};

const USERS: &str = "
    export const rooms = true
    export const initialState = { profile: null, n: 0 }
    export const tables = {
      profiles: { from: 'profile', columns: { handle: 'text', extra: 'json' }, unique: [{ columns: ['handle'], message: 'taken' }] },
    }
    export const mutations = {
      evaluate: (c, code, given) => Function('c', 'given', `return ${code}`)(c, given),
      owner: (c, handle) => c.find('profiles', { handle }),
      rename(c, handle, others = {}, extra = null) {
        c.state.profile = { handle, extra }
        for (const [room, handle] of Object.entries(others)) c.also(room, 'rename', [handle])
        return c.count('profiles', { handle })
      },
      joinAll(c, rooms) { for (const room of rooms) c.also(room, 'join', []) },
      join(c) {
        if (c.count('profiles', {}) >= 4) c.reject('full')
        c.state.profile = { handle: c.room }
      },
      visit(c, other) { c.state.profile = { handle: c.room }; c.also(c.room, 'leave', [other]) },
      leave(c, other) { c.state.profile = null; c.also(other, 'joinAll', [['x', 'y']]) },
      plan(c, handle) { c.schedule('later', 1e12, 'rename', [handle]) },
      add(c) { c.state.n++ },
      catching(c) { try { c.count('profiles', {}) } catch {} c.state.n++ },
      spin(c) { for (;;) try { c.count('profiles', {}) } catch {} },
      large(c) { c.state.profile = { extra: 'x'.repeat(1e6) } },
    }
    export const methods = { claim: ({ count }, handle) => ({ handle, before: count('profiles', { handle }) }) }
    export function reduce(state, { handle }) { state.profile = { handle } }
    export const views = { has: (c) => 'find' in c || 'count' in c }
";

/// Returns an application in which `anna` and `ben` have the handles `a` and `b`.
fn users() -> App {
    let mut app = App::new(USERS);
    action(app.call("anna", "rename", &json!(["a", {"ben": "b"}, {"gte": ""}])));
    app
}

struct NotReady;

impl TableReader for NotReady {
    fn find(&self, _: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        Err(LookupError::NotReady { table: scan.table.name.clone() })
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        self.find(call, scan).map(|rows| rows.len())
    }
}

#[test]
fn mutations_and_methods_search_the_state_before_the_call() {
    let mut app = users();
    assert_eq!(result(app.call("x", "owner", &json!(["b"]))), json!([{"room": "ben", "handle": "b", "extra": null}]));
    assert_eq!(result(app.call("carl", "rename", &json!(["c"]))), 0);
    assert_eq!(action(app.call("carl", "claim", &json!(["c"]))), r#"{"handle":"c","before":1}"#);
}

#[test]
fn queued_mutations_cannot_exceed_a_quota_together() {
    let mut app = users();
    assert_eq!(rejection(app.call("anna", "joinAll", &json!([["x", "y", "z"]]))).message, "full");
    action(app.call("anna", "joinAll", &json!([["x", "y"]])));
}

#[test]
fn a_lookup_misses_a_row_that_the_call_has_removed_again() {
    action(users().call("carl", "visit", &json!(["anna"])));
}

#[test]
fn a_row_is_an_ordinary_object() {
    let code = "c.find('profiles', {}, { limit: 1 }).map((row) => (row.handle += '!', row.hasOwnProperty('room') && row.handle))";
    assert_eq!(result(users().call("x", "evaluate", &json!([code]))), json!(["a!"]));
}

#[test]
fn a_view_has_no_lookups() {
    let app = users();
    let room = RoomName::new("anna").unwrap();
    let run = app.script.users().run_in(Some(&room), "has", &app.state, &Caller::new("anna").unwrap(), &[]);
    assert_eq!(run.value.unwrap(), "false");
}

#[test]
fn a_wrong_argument_never_drops_a_condition() {
    let mut app = users();
    for (arguments, message) in [
        ("", "an object of conditions, not"),
        ("{ handle: undefined }", "undefined at conditions.handle"),
        ("{ handle: { gte: 'a', lt: undefined } }", "undefined at conditions.handle.lt"),
        ("{}, { limit: undefined }", "undefined at options.limit"),
        ("{ handle: NaN }", "NaN at conditions.handle"),
        ("{ handle() {} }", "at conditions.handle"),
        ("{ handle: new Date(0) }", "at conditions.handle"),
        ("new Map([['handle', 'a']])", "at conditions"),
        ("{ handle: ['a'] }", "the condition for \"handle\""),
        ("{ handle: {} }", "the condition for \"handle\""),
        ("{ extra: 1 }", "add ['extra'] to its `indexes`"),
        ("{}, { descending: true }", "the options are"),
    ] {
        for name in ["find", "count"] {
            let failure = failure(app.call("x", "evaluate", &json!([format!("c.{name}('profiles', {arguments})")])));
            assert!(failure.message.contains(message), "{arguments}: {failure}");
        }
    }
}

#[test]
fn data_cannot_turn_an_equality_into_a_range() {
    let mut app = users();
    let refused = failure(app.call("x", "owner", &json!([{"gte": ""}])));
    assert!(refused.message.contains("write the bounds in the call"), "{refused}");
    assert_eq!(refused.at.as_deref(), Some("app.js:9"));

    let mut count = |handle: &str| {
        let code = format!("c.count('profiles', {{ handle: {handle} }})");
        app.call("anna", "evaluate", &json!([code, {"list": [{"gte": ""}]}]))
    };
    let of_row = "c.find('profiles', { handle: 'a' })[0].extra";
    for handle in ["given.list.pop()", "c.state.profile.extra", "c.read('anna').profile.extra", of_row] {
        let refused = failure(count(handle));
        assert!(refused.message.contains("write the bounds in the call"), "{handle}: {refused}");
    }
    assert_eq!(result(count("{ gte: given.list[0].gte }")), 2);
}

#[test]
fn a_caught_error_of_the_tables_ends_the_call() {
    let mut app = App { reader: Arc::new(NotReady), ..users() };
    let before = app.json();
    assert!(failure(app.call("anna", "catching", &json!([]))).message.contains("is not ready"));
    assert!(failure(app.call("anna", "claim", &json!(["c"]))).message.contains("is not ready"));
    assert_eq!(app.json(), before);
}

#[test]
fn the_time_limit_stops_a_loop_of_lookups() {
    for count_steps in [false, true] {
        let options = Options { method_time: Duration::from_millis(2), count_steps, ..Options::default() };
        let failure = failure(App::with_options(USERS, options).call("x", "spin", &json!([])));
        assert!(failure.message.contains("ran longer"), "{failure}");
    }
}

#[test]
fn the_rows_of_a_lookup_have_a_limited_size() {
    let mut app = App::new(USERS);
    for room in 0..9 {
        action(app.call(&room.to_string(), "large", &json!([])));
    }
    let failure = failure(app.call("x", "evaluate", &json!(["c.find('profiles', {}).length"])));
    assert!(failure.message.contains("lower the limit"), "{failure}");
}

#[test]
fn lookups_and_unique_need_rooms() {
    let without_rooms = USERS.replace("rooms = true", "rooms = false");
    let error = ScriptContainer::from_source("app.js", &without_rooms).err().unwrap();
    assert!(error.to_string().contains("which needs rooms"), "{error}");

    let without_unique = without_rooms.replace("unique: [{ columns: ['handle'], message: 'taken' }]", "");
    let script = ScriptContainer::from_source("app.js", &without_unique).unwrap();
    let failure = failure(crate::common::decide(&script, &mut script.initial(), "owner", &json!(["a"])));
    assert!(failure.message.contains("the container has no rooms"), "{failure}");
}

#[test]
fn a_duplicate_rejects_any_call_and_leaves_no_trace() {
    let mut app = users();
    let before = app.json();
    for (room, name) in [("carl", "rename"), ("carl", "claim"), ("ben", "rename")] {
        assert_eq!(rejection(app.call(room, name, &json!(["a"]))).message, "taken");
    }
    assert_eq!(rejection(app.call("carl", "rename", &json!(["c", {"dora": "c"}]))).message, "taken");
    assert_eq!(app.json(), before);
    action(app.call("carl", "rename", &json!([null, {"dora": null}])));
}

#[test]
fn also_does_not_bypass_unique() {
    assert_catches(Bug::UniqueSkipsQueued, || {
        matches!(users().call("carl", "rename", &json!(["c", {"dora": "a"}])), Decision::Rejected(_))
    });
}

#[test]
fn two_rooms_can_swap_their_values() {
    assert_catches(Bug::UniqueAfterEachPart, || {
        matches!(users().call("anna", "rename", &json!(["b", {"ben": "a"}])), Decision::Action(_))
    });
}

#[test]
fn a_timer_that_adds_a_duplicate_is_removed() {
    let mut app = users();
    let before = app.json();
    action(app.call("ben", "plan", &json!(["a"])));
    let problem = result(app.call("ben", "(timer)", &json!(["later", 0])))["problem"].to_string();
    assert!(problem.contains("has rejected: taken"), "{problem}");
    assert_eq!(app.json(), before);
}

#[test]
fn a_judged_call_is_checked_too() {
    let app = users();
    let judge = |handle: &str| {
        let call = method("carl", "claim", &json!([handle]));
        with_reader(Arc::new(AllRows), || app.script.decide(&app.state, call, &Context::for_tests()))
    };
    assert_eq!(judge("a").unwrap_err().message, "taken");
    assert!(judge("c").unwrap().is_some());
}

#[test]
fn a_call_without_new_unique_values_needs_no_tables() {
    let mut app = App { reader: Arc::new(NotReady), ..users() };
    action(app.call("anna", "add", &json!([])));
    let failure = failure(app.call("anna", "evaluate", &json!(["c.state.profile.handle = 'c'"])));
    assert!(failure.message.contains("cannot be checked"), "{failure}");
    assert_eq!(app.json()["anna"]["profile"]["handle"], "a");
}

#[test]
fn awake_rooms_list_only_the_changed_ones() {
    let mut app = App::new(USERS);
    for room in 0..100 {
        action(app.call(&format!("r{room}"), "add", &json!([])));
    }
    let earlier = app.script.awake_rooms(&app.state).unwrap();
    action(app.call("r7", "rename", &json!(["a", {"new": "b"}])));
    let later = app.script.awake_rooms(&app.state).unwrap();
    let names = |rooms: Vec<RoomName>| Value::from_iter(rooms.iter().map(ToString::to_string));
    assert_eq!(names(later.changed_since(Some(&*earlier))), json!(["new", "r7"]));
    assert_eq!(names(earlier.changed_since(Some(&*later))), json!(["new", "r7"]));
    assert_eq!(later.changed_since(None).len(), 101);
}

#[test]
fn the_example_of_the_reference_runs() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/lookups.md")).unwrap();
    let (_, from_example) = page.split_once("```js").unwrap();
    let mut app = App::new(from_example.split_once("```").unwrap().0);
    action(app.call("user/anna", "rename", &json!(["Tea"])));
    assert_eq!(rejection(app.call("user/ben", "rename", &json!(["tea"]))).message, "That handle is taken.");
    action(app.call("user/anna", "offer", &json!(["lamp", 30])));
    assert_eq!(rejection(app.call("user/ben", "offer", &json!(["lamp", 20]))).message, "Offer more than 30.");
}
