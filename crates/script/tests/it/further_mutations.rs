//! Several mutations of one call in one room.

use conflux_core::bugs::Bug;
use conflux_core::{Container, Decision, FORMAT_LEVEL, Payload, level};
use conflux_script::{Action, Options};
use serde_json::{Value, json};

use crate::common::in_rooms::{App, result};
use crate::common::{action, apply, assert_catches, failure, patient, rejection};

const SHOP: &str = "
    export const rooms = true
    export const initialState = { stock: 2, notes: [], map: { a: 1 } }
    const queue = (c, calls) => { for (const call of calls) c.also(...call) }
    export const mutations = {
      queue,
      buy(c, calls) { c.state.stock--; queue(c, calls); return 'bought' },
      reserve(c) { if (c.state.stock-- <= 0) c.reject('sold out'); return 'dropped' },
      release(c) { c.state.stock++ },
      compare(c) { c.state.notes.push([c.state.stock, c.read(c.room).stock]) },
      prepend(c, key) { c.state.map = { [key]: 1, ...c.state.map } },
      forget(c, key) { delete c.state.map[key] },
      draw(c) { c.state.notes.push(c.uuid()) },
      write(c, length) { c.state.notes.push('x'.repeat(length)) },
      plan(c, id, name = 'release') { c.schedule(id, 1e12, name) },
      cancel(c, id) { c.state.notes.push(c.pending(id)); c.cancel(id) },
      tick(c) { c.also(c.room, 'plan', ['tick', 'tick']) },
      keep(c) { c.state.kept = CONSTANT; c.also('shop', 'release') },
      spin(c) { for (;;); },
    }
    const CONSTANT = { list: [] }
    export const methods = { act: (c, calls = []) => (queue(c, calls), {}) }
    export const reduce = () => {}
";

fn in_shop(names: &[&str]) -> Value {
    json!([Vec::from_iter(names.iter().map(|name| json!(["shop", name])))])
}

/// Performs a call, and checks that a follower reaches the same state from the bytes of its action.
fn replicate(app: &mut App, room: &str, name: &str, arguments: &Value) -> Action {
    let mut follower = app.state.clone();
    let decision = app.call(room, name, arguments);
    let Decision::Action(made) = decision else { panic!("{decision:?}") };
    let mut bytes = Vec::new();
    made.encode(&mut bytes).unwrap();
    apply(&app.script, &mut follower, &[Action::decode(&bytes).unwrap()], 0).unwrap();
    assert_eq!(follower, app.state);
    made
}

#[test]
fn a_cart_cannot_sell_the_stock_twice() {
    assert_catches(Bug::SecondAlsoSeesOldState, || {
        let mut app = App::new(SHOP);
        let decision = app.call("cart", "buy", &in_shop(&["reserve"; 3]));
        matches!(decision, Decision::Rejected(_)) && app.json() == json!({})
    });
}

#[test]
fn the_mutations_of_a_room_have_one_part() {
    let mut app = App::new(SHOP);
    let made = replicate(&mut app, "cart", "queue", &in_shop(&["reserve", "reserve"]));
    let shop = json!({"type": "reserve", "patch": [{"op": "replace", "path": "/stock", "value": 0}]});
    let parts = json!([{"room": "cart", "action": {"type": "queue", "patch": []}}, {"room": "shop", "action": shop}]);
    assert_eq!(made.to_json().unwrap(), json!({"room": "cart", "parts": parts}));
    assert_eq!(Vec::from_iter(made.rooms_of_parts().into_iter().map(ToString::to_string)), ["shop"]);
}

#[test]
fn the_own_room_keeps_the_calls_name_and_result() {
    let mut app = App::new(SHOP);
    let made = replicate(&mut app, "shop", "buy", &in_shop(&["reserve"]));
    assert_eq!(made.json(), r#"{"type":"buy","result":"bought","patch":[{"op":"replace","path":"/stock","value":0}]}"#);
    assert!(made.parts().is_empty());
    let made = replicate(&mut app, "shop", "queue", &in_shop(&["release"]));
    assert_eq!((made.call_name().as_deref(), made.mutation_result()), (Some("queue"), Some("")));
}

#[test]
fn mutations_that_undo_each_other_create_no_room() {
    let mut app = App::new(SHOP);
    assert!(matches!(app.call("cart", "queue", &in_shop(&["reserve", "release"])), Decision::Nothing));
    assert_eq!(result(app.call("shop", "buy", &in_shop(&["release"]))), "bought");
    assert_eq!(app.json(), json!({}));
}

#[test]
fn read_sees_the_state_before_the_call() {
    let mut app = App::new(SHOP);
    replicate(&mut app, "shop", "buy", &in_shop(&["compare"]));
    assert_eq!(app.json()["shop"]["notes"], json!([[1, 2]]));
}

#[test]
fn a_joined_patch_keeps_the_order_of_keys() {
    let mut app = App::with_options(SHOP, Options { check: true, ..patient() });
    let calls = json!([[["shop", "prepend", ["b"]], ["shop", "prepend", ["c"]], ["shop", "forget", ["b"]]]]);
    replicate(&mut app, "cart", "queue", &calls);
    assert_eq!(app.json()["shop"]["map"].to_string(), r#"{"c":1,"a":1}"#);
}

#[test]
fn each_mutation_has_its_own_random_numbers() {
    let mut app = App::new(SHOP);
    replicate(&mut app, "shop", "queue", &in_shop(&["draw", "draw"]));
    let notes = &app.json()["shop"]["notes"];
    assert!(notes[1].is_string() && notes[0] != notes[1], "{notes}");
}

#[test]
fn a_further_mutation_continues_the_schedule() {
    let mut app = App::new(SHOP);
    let calls = json!([[
        ["shop", "plan", ["a"]],
        ["other", "plan", ["c"]],
        ["shop", "plan", ["b"]],
        ["shop", "cancel", ["a"]]
    ]]);
    replicate(&mut app, "cart", "queue", &calls);
    let shop = &app.json()["shop"];
    assert_eq!(shop["notes"], json!([{"time": 1_000_000_000_000_u64}]));
    assert_eq!(shop["$conflux"]["order"], json!(["b"]));
}

#[test]
fn a_timer_advances_if_a_further_mutation_sets_it_again() {
    let mut app = App::new(SHOP);
    replicate(&mut app, "shop", "plan", &json!(["tick", "tick"]));
    replicate(&mut app, "shop", "(timer)", &json!(["tick", 0]));
    assert_eq!(app.json()["shop"]["$conflux"]["timers"]["tick"]["time"], 1_700_000_000_124_u64);
}

#[test]
fn a_second_run_withdraws_only_its_own_mutations() {
    let mut app = App::new(SHOP);
    replicate(&mut app, "cart", "queue", &in_shop(&["keep", "release"]));
    assert_eq!(app.json()["shop"]["stock"], 4);
}

#[test]
fn a_call_runs_at_most_64_mutations() {
    let mut app = App::new(SHOP);
    action(app.call("cart", "queue", &in_shop(&["release"; 63])));
    let failure = failure(app.call("cart", "queue", &in_shop(&["release"; 64])));
    assert!(failure.message.contains("may run 64 mutations"), "{failure}");
    assert_eq!(app.json()["shop"]["stock"], 65);
}

#[test]
fn a_method_shares_its_room_with_no_function() {
    let mut app = App::new(SHOP);
    for (room, name, calls) in [
        ("cart", "queue", in_shop(&["act", "reserve"])),
        ("cart", "queue", in_shop(&["reserve", "act"])),
        ("shop", "queue", in_shop(&["act"])),
        ("shop", "act", in_shop(&["reserve"])),
    ] {
        let failure = failure(app.call(room, name, &calls));
        assert!(failure.message.contains("actions are reduced only at its end"), "{failure}");
    }
    replicate(&mut app, "cart", "act", &in_shop(&["reserve", "reserve"]));
    assert_eq!(app.json()["shop"]["stock"], 0);
}

#[test]
fn a_limit_in_a_further_mutation_leaves_no_trace() {
    let method_time = std::time::Duration::from_millis(2);
    let options = Options { action_length_max: 1000, method_time, count_steps: true, ..Options::default() };
    let mut app = App::with_options(SHOP, options);
    let long = failure(app.call("shop", "buy", &json!([[["shop", "write", [600]], ["shop", "write", [600]]]])));
    assert!(long.message.contains("write made a patch"), "{long}");
    let slow = failure(app.call("shop", "buy", &in_shop(&["release", "release", "spin"])));
    assert!(slow.message.contains("ran longer"), "{slow}");
    assert_eq!(app.state, app.script.initial());
    assert_eq!(rejection(app.call("shop", "buy", &in_shop(&["reserve", "reserve"]))).message, "sold out");
}

#[test]
fn a_further_mutation_needs_the_newest_format_level() {
    let mut app = App::new(SHOP);
    level::at_level(FORMAT_LEVEL - 1, || {
        action(app.call("cart", "buy", &in_shop(&["reserve"])));
        for (room, calls) in [("cart", in_shop(&["release"; 2])), ("shop", in_shop(&["release"]))] {
            let failure = failure(app.call(room, "buy", &calls));
            assert!(failure.message.contains("a further mutation in one room"), "{failure}");
        }
    });
}
