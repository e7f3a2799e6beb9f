//! An operator's edits of a room, and their undos.

use conflux_core::{Decision, Payload, Random};
use conflux_script::Method;
use serde_json::{Map, Value, json};

use crate::common::in_rooms::{App, result};
use crate::common::{ScriptDecision, action, failure, rejection};

const SHOPS: &str = "
    const shop = {
      initialState: { credit: 0, profile: null, data: {} },
      tables: { profiles: { from: 'profile', columns: { handle: 'text' }, unique: [{ columns: ['handle'], message: 'taken' }] } },
      invariant: ({ credit }) => credit >= 0 || 'the credit is negative',
      ended: ({ credit }) => credit === 99,
      beforeMutation: ({ reject }) => reject('closed'),
      mutations: {
        store({ state }, data) { state.data = data },
        plan({ schedule, time }) { schedule('later', time + 1e13, 'store', [0]) },
        relay({ also }) { also('shop/b', '(edit)', [[{ op: 'remove', path: '/data' }], 'no']) },
      },
    }
    const change = ({ state }) => { state.n = 1 }
    export const rooms = {
      shop,
      login: { initialState: {}, internalMutations: { apply: change, expire: change, write: change } },
      text: { initialState: { yjs: { seq: 0 } }, internalMutations: { yjsDue: change } },
      plain: { initialState: { n: 0 }, methods: { go: () => ({ type: 'GO' }) }, reduce: ({ n }) => ({ n: n + 1 }) },
    }
";

/// Returns an application whose room `shop/a` has this `data`.
fn shop(data: &Value) -> App {
    let mut app = App::new(SHOPS);
    action(app.call("shop/a", "store", &json!([data])));
    app
}

fn edit_in(app: &mut App, room: &str, patch: &Value) -> ScriptDecision {
    app.call(room, "(edit)", &json!([patch, "ticket 17"]))
}

fn edit(app: &mut App, patch: &Value) -> ScriptDecision {
    edit_in(app, "shop/a", patch)
}

/// Performs an edit, and returns its undo.
fn undo_of(app: &mut App, patch: &Value) -> Value {
    result(edit(app, patch))["undo"].take()
}

fn replace(path: &str, value: impl Into<Value>) -> Value {
    json!([{"op": "replace", "path": path, "value": value.into()}])
}

fn data(app: &App) -> Value {
    app.json()["shop/a"]["data"].take()
}

/// Returns the JSON of the room, which also shows the order of its keys.
fn text(app: &App) -> String {
    app.json()["shop/a"].to_string()
}

#[track_caller]
fn assert_rejects(app: &mut App, room: &str, patch: &Value, part: &str) {
    let before = app.json();
    let message = rejection(edit_in(app, room, patch)).message;
    assert!(message.contains(part), "{patch}: {message}");
    assert_eq!(app.json(), before);
}

#[test]
fn an_edit_is_an_ordinary_patch_with_its_reason_and_undo() {
    let mut app = shop(&json!(1));
    let logged: Value = serde_json::from_str(&action(edit(&mut app, &replace("/credit", 5)))).unwrap();
    let undo = json!([
        {"op": "test", "path": "", "version": 1},
        {"op": "test", "path": "/credit", "value": 5},
        {"op": "replace", "path": "/credit", "value": 0},
    ]);
    let result = json!({"reason": "ticket 17", "undo": undo});
    assert_eq!(logged, json!({"type": "(edit)", "result": result, "patch": replace("/credit", 5)}));
    assert!(matches!(edit(&mut app, &replace("/credit", 5)), Decision::Nothing));
}

#[test]
fn the_applications_rules_reject_an_edit() {
    let mut app = shop(&json!(1));
    assert_rejects(&mut app, "shop/a", &replace("/credit", -1), "the credit is negative");
    assert_rejects(&mut app, "shop/a", &replace("/credit", 99), "would have ended");
    let claim = replace("/profile", json!({"handle": "anna"}));
    action(edit(&mut app, &claim));
    action(app.call("shop/b", "store", &json!([1])));
    assert_rejects(&mut app, "shop/b", &claim, "taken");
}

#[test]
fn some_rooms_and_keys_cannot_be_edited() {
    let mut app = shop(&json!(1));
    for (room, name) in [("login/a", "write"), ("text/a", "yjsDue"), ("plain/a", "go")] {
        action(app.call(room, name, &json!([])));
    }
    for (room, part) in [("login/a", "accounts"), ("plain/a", "no mutations"), ("shop/none", "does not exist")] {
        assert_rejects(&mut app, room, &replace("/n", 7), part);
    }
    assert_rejects(&mut app, "text/a", &replace("/yjs/seq", 7), "shared text");
    assert_rejects(&mut app, "text/a", &replace("", json!({})), "shared text");
    action(edit_in(&mut app, "text/a", &replace("/n", 7)));
}

#[test]
fn no_patch_reaches_the_timers() {
    let mut app = shop(&json!(1));
    action(app.call("shop/a", "plan", &json!([])));
    let schedule = app.json()["shop/a"]["$conflux"].take();
    for patch in [
        json!([{"op": "remove", "path": "/$conflux/timers"}]),
        json!([{"op": "copy", "from": "/$conflux", "path": "/data"}]),
        json!([{"op": "move", "from": "/data", "path": "/$conflux"}]),
        replace("", json!({"credit": 1, "$conflux": {}})),
    ] {
        assert_rejects(&mut app, "shop/a", &patch, "$conflux");
    }
    action(edit(&mut app, &replace("", json!({"credit": 1}))));
    assert_eq!(app.json()["shop/a"], json!({"credit": 1, "$conflux": schedule}));
}

#[test]
fn users_and_mutations_cannot_make_an_edit() {
    let mut app = shop(&json!(1));
    let before = app.json();
    failure(app.call_as("anna", "shop/a", "(edit)", &json!([replace("/credit", 5), "mine"])));
    failure(app.call("shop/a", "relay", &json!([])));
    assert_eq!(app.json(), before);
}

#[test]
fn a_mistaken_patch_changes_nothing() {
    let mut app = shop(&json!({"list": [1, 2]}));
    let add = |path: &str| json!({"op": "add", "path": path, "value": 0});
    let deep = (0..100).fold(json!(0), |inner, _| json!([inner]));
    for (operation, part) in [
        (json!(1), "operation 2 of the patch needs an `op`"),
        (json!({"op": "add", "path": "/x"}), "needs a `value`"),
        (json!({"op": "add", "path": "/x", "json": "{"}), "the text of a JSON value"),
        (json!({"op": "test", "path": "", "version": 2}), "another version of the state"),
        (json!({"op": "test", "path": "/credit", "version": 1, "value": 1}), "which now has 0"),
        (add("credit"), "JSON pointer"),
        (add("/a~2"), "JSON pointer"),
        (add("/data/list/3"), "cannot add"),
        (add("/data/list/01"), "cannot add"),
        (add("/data/list/+1"), "cannot add"),
        (add("/credit/x"), "cannot add"),
        (add(""), "must stay an object"),
        (json!({"op": "remove", "path": "/data/list/-"}), "finds no value"),
        (json!({"op": "remove", "path": "/constructor"}), "finds no value"),
        (json!({"op": "remove", "path": ""}), "the whole state"),
        (json!({"op": "move", "from": "/data", "path": "/data/x"}), "into itself"),
        (json!({"op": "test", "path": "/credit", "value": "0"}), "which now has 0"),
        (json!({"op": "add", "path": "/x", "value": deep}), "levels deep"),
        (json!({"op": "add", "path": "/x", "value": "x".repeat(60_000)}), "too large to be undone"),
    ] {
        assert_rejects(&mut app, "shop/a", &json!([add("/first"), operation]), part);
    }
    assert_rejects(&mut app, "shop/a", &json!({}), "a list of operations");
    assert_rejects(&mut app, "shop/a", &json!(vec![add("/x"); 5000]), "5000 operations");
}

#[test]
fn copies_of_the_state_into_itself_are_bounded() {
    let mut app = shop(&json!("x".repeat(500_000)));
    let copies = Vec::from_iter((0..60).map(|nth| json!({"op": "copy", "from": "", "path": format!("/c{nth}")})));
    assert_rejects(&mut app, "shop/a", &json!(copies), "too much of the state");
}

#[test]
fn an_undo_is_rejected_after_a_conflicting_change() {
    let orders = json!([{"id": 1, "paid": false}, {"id": 2, "paid": true}]);
    let remove = |path: &str| json!([{"op": "remove", "path": path}]);
    for (first, patch, later) in [
        (json!({"n": 1}), replace("/data/n", 2), json!({"n": 3})),
        (json!({"n": 1}), remove("/data/n"), json!({"n": 1})),
        (json!({"n": 1}), remove("/data/n"), json!([])),
        // Another order with the written value has moved to the position.
        (orders.clone(), replace("/data/0/paid", true), json!([{"id": 2, "paid": true}])),
        (orders.clone(), remove("/data/0"), json!([{"id": 2, "paid": true}, {"id": 1, "paid": true}])),
        (json!([5, 7]), replace("/data/0", 7), json!([7])),
        (json!([{"n": 5}, {"n": 7}]), replace("/data/0/n", 7), json!([{"n": 7}])),
    ] {
        let mut app = shop(&first);
        let undo = undo_of(&mut app, &patch);
        action(app.call("shop/a", "store", &json!([later])));
        assert_rejects(&mut app, "shop/a", &undo, "has changed since the edit");
    }
}

#[test]
fn an_undo_keeps_unrelated_later_work() {
    let note = "x".repeat(300);
    let mut app = shop(&json!({"gone": 1, "n": 1, "orders": [{"note": note, "paid": false}]}));
    let patch =
        json!([{"op": "remove", "path": "/data/gone"}, {"op": "add", "path": "/data/orders/0/paid", "value": true}]);
    let undo = undo_of(&mut app, &patch);
    assert!(undo[2]["digest"].is_string(), "{undo}");
    action(app.call("shop/a", "store", &json!([{"n": 2, "orders": [{"note": note, "paid": true}, {}]}])));
    action(edit(&mut app, &undo));
    let expected = json!({"gone": 1, "n": 2, "orders": [{"note": note, "paid": false}, {}]});
    assert_eq!(data(&app).to_string(), expected.to_string());
}

#[test]
fn an_undo_is_a_valid_argument_for_any_old_value() {
    let deep = (0..90).fold(json!(0), |inner, _| json!([inner]));
    for old in [json!(1e18), json!({"n": [-1e20]}), deep] {
        let mut app = shop(&old);
        let before = text(&app);
        let undo = undo_of(&mut app, &replace("/data", 1));
        assert!(undo[2]["json"].is_string(), "{undo}");
        let redo = undo_of(&mut app, &undo);
        assert_eq!(text(&app), before);
        action(edit(&mut app, &redo));
        Method::from_call("(edit)", vec![undo, redo]).unwrap();
    }
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

fn random_key(random: &mut Random) -> String {
    let odd = ["__proto__", "a/b", "~1", "-", "", "0", "7", "$conflux"];
    odd.get(below(random, 24)).map_or_else(|| format!("k{}", below(random, 60)), |key| (*key).to_owned())
}

/// Some objects and lists are long enough for the state's other representation.
fn random_value(random: &mut Random, levels: usize) -> Value {
    let length = if levels == 2 && below(random, 3) == 0 { 40 } else { below(random, 4) };
    match below(random, if levels == 0 { 2 } else { 6 }) {
        0 => below(random, 3).into(),
        1 => "x".repeat(below(random, 20)).into(),
        2 | 3 => (0..length).map(|_| random_value(random, levels - 1)).collect(),
        _ => Value::Object((0..length).map(|_| (random_key(random), random_value(random, levels - 1))).collect()),
    }
}

fn escaped(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Makes a random change inside the object or list `model`, whose pointer is `path`, and returns it as an operation.
fn random_operation(random: &mut Random, model: &mut Value, path: &str) -> Value {
    let steps: Vec<String> = match &*model {
        Value::Array(items) => (0..items.len()).map(|nth| nth.to_string()).collect(),
        other => other.as_object().unwrap().keys().cloned().collect(),
    };
    let value = random_value(random, 1);
    if steps.is_empty() || below(random, 5) == 0 {
        return random_addition(random, model, path, &value);
    }
    let nth = below(random, steps.len());
    let step = format!("/{}", escaped(&steps[nth]));
    let inner_path = format!("{path}{step}");
    let inner = model.pointer_mut(&step).unwrap();
    let choice = below(random, 8);
    if choice >= 4 && (inner.is_array() || inner.is_object()) {
        return random_operation(random, inner, &inner_path);
    }
    if choice.is_multiple_of(4) {
        *inner = value.clone();
        return json!({"op": "replace", "path": inner_path, "value": value});
    }
    let taken = inner.clone();
    if choice % 4 != 1 {
        match &mut *model {
            Value::Array(items) => drop(items.remove(nth)),
            other => drop(other.as_object_mut().unwrap().remove(&steps[nth])),
        }
    }
    if choice % 4 == 2 {
        return json!({"op": "remove", "path": inner_path});
    }
    let target = random_addition(random, model, path, &taken)["path"].take();
    json!({"op": if choice % 4 == 1 { "copy" } else { "move" }, "from": inner_path, "path": target})
}

fn random_addition(random: &mut Random, model: &mut Value, path: &str, value: &Value) -> Value {
    let step = match model {
        Value::Array(items) => {
            let at = below(random, items.len() + 1);
            items.insert(at, value.clone());
            if at + 1 == items.len() { "-".to_owned() } else { at.to_string() }
        }
        other => {
            let key = random_key(random);
            other[&key] = value.clone();
            escaped(&key)
        }
    };
    json!({"op": "add", "path": format!("{path}/{step}"), "value": value})
}

#[test]
fn random_patches_match_a_model_and_can_be_undone_and_redone() {
    let mut app = App::new(SHOPS);
    let mut undone = 0;
    for seed in 0..200 {
        let random = &mut Random::new(seed);
        let entries: Map<String, Value> = (0..3).map(|_| (random_key(random), random_value(random, 2))).collect();
        let mut model = Value::Object(entries);
        action(app.call("shop/a", "store", &json!([model])));
        let before = text(&app);
        let count = 1 + below(random, 4);
        let patch: Value = (0..count).map(|_| random_operation(random, &mut model, "/data")).collect();

        let decision = edit(&mut app, &patch);
        assert_eq!(data(&app), model, "seed {seed}: {patch}");
        let after = text(&app);
        if after == before {
            assert!(matches!(decision, Decision::Nothing), "seed {seed}: {patch}");
            continue;
        }
        let undo = result(decision)["undo"].take();
        let redo = undo_of(&mut app, &undo);
        assert_eq!(text(&app), before, "seed {seed}: {undo}");
        action(edit(&mut app, &redo));
        assert_eq!(text(&app), after, "seed {seed}: {redo}");
        undone += 1;
    }
    assert!(undone > 150, "{undone}");
}
