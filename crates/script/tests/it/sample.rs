//! Tests of the generation of calls for simulations.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::container::SampleScene;
use conflux_core::{Caller, Container, Random, RoomName};
use conflux_script::{Options, ScriptContainer};
use serde_json::json;

const REST: &str = "export const initialState = 0\nexport const reduce = (state) => state\n";

fn container(text: &str) -> ScriptContainer {
    let options = Options { method_time: Duration::from_millis(100), ..Options::default() };
    ScriptContainer::from_sources("app.js", [("app.js", format!("{REST}{text}").as_str())], options).unwrap()
}

/// A container with a `sample` of this body.
fn sampling(body: &str) -> ScriptContainer {
    container(&format!(
        "export const methods = {{ add() {{ return null }}, take() {{ return null }} }}\nexport function sample({{ random }}) {{ {body} }}"
    ))
}

fn calls(container: &ScriptContainer, seed: u64) -> Vec<Result<Option<String>, String>> {
    let mut random = Random::new(seed);
    (0..200).map(|_| container.sample(&mut random).map(|call| call.map(|call| format!("{call:?}")))).collect()
}

#[test]
fn sampled_calls_match_each_methods_arity() {
    let methods = "export const methods = {
        none() { return null }, only(context) { return null }, one(context, a) { return null },
        three: ({ state }, a, b, c) => null, rest(context, ...rest) { return null },
    }";
    let container = container(methods);
    let mut random = Random::new(1);
    let mut seen = BTreeSet::new();
    for _ in 0..300 {
        let call = container.sample(&mut random).unwrap().unwrap();
        let arguments: Vec<serde_json::Value> = serde_json::from_str(call.arguments()).unwrap();
        let expected = match call.name() {
            "one" => 1,
            "three" => 3,
            _ => 0,
        };
        assert_eq!(arguments.len(), expected, "{call:?}");
        seen.insert(call.name().to_owned());
        container.method(call.name(), arguments).unwrap();
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
    assert_eq!(calls(&container, 5), calls(&container.another().unwrap(), 5));
    assert_ne!(calls(&container, 5), calls(&container, 6));
}

#[test]
fn all_parameters_are_sampled_in_the_2016_format() {
    let text =
        "module.exports = { methods: { append: function (thing) { return thing } }, reduce: function () { return 1 } }";
    let container = ScriptContainer::from_source("app.js", text).unwrap();
    let call = container.sample(&mut Random::new(1)).unwrap().unwrap();
    let arguments: Vec<serde_json::Value> = serde_json::from_str(call.arguments()).unwrap();
    assert_eq!((call.name(), arguments.len()), ("append", 1));
}

#[test]
fn a_script_can_supply_its_own_samples() {
    let body = "if (random() < 0.2) return null
        const n = Math.floor(random() * 10)
        return n < 5 ? ['add', n, { at: Date.now() }] : ['take', Math.random() < 0.5]";
    let container = sampling(body);
    let mut random = Random::new(3);
    container.initial();
    let generated: BTreeSet<_> = (0..300).map(|_| format!("{:?}", container.sample(&mut random).unwrap())).collect();
    assert!(
        generated.contains("None")
            && generated.contains("Some(add(4,{\"at\":0}))")
            && generated.contains("Some(take(true))"),
        "{generated:?}"
    );
    assert_eq!(generated.len(), 8, "{generated:?}");
    // The result depends only on the random stream, not on what ran before.
    let other = sampling(body);
    crate::common::decide(&container, &mut container.initial(), "add", &json!([]));
    assert_eq!(calls(&container, 9), calls(&other, 9));
    assert_ne!(calls(&container, 9), calls(&container, 10));
    assert_eq!(sampling("").sample(&mut random).unwrap(), None);
}

#[test]
fn errors_in_a_sample_export_are_reported() {
    for (body, message) in [
        ("throw new Error('no idea')", "sample: Error: no idea at app.js:4"),
        ("return [nothing]", "sample: ReferenceError: nothing is not defined at app.js:4"),
        (
            "return 'add'",
            "sample returned \"add\"; it returns [name, ...arguments], or null for nothing this time at app.js:4",
        ),
        ("return []", "sample returned an array; it returns [name"),
        ("return [7]", "sample returned an array that begins with 7; it returns [name"),
        (
            "return ['ad']",
            "sample returned a call of \"ad\", which does not exist; choose one of add, take at app.js:4",
        ),
        ("return ['add', { a: [() => 1] }]", "sample returned a function at call[1].a[0] at app.js:4"),
        ("return ['add', undefined]", "sample returned undefined (use null) at call[1]"),
        ("for (;;) {}", "sample ran longer than 100ms and was stopped at app.js:4"),
        ("const f = () => f(); f()", "sample recursed deeper than its 512 KiB of stack"),
    ] {
        let error = sampling(body).sample(&mut Random::new(1)).unwrap_err();
        assert!(error.starts_with(message), "{body}: {error}");
    }
    let asynchronous = container("export const methods = { a() {} }\nexport async function sample() { return ['a'] }");
    let error = asynchronous.sample(&mut Random::new(1)).unwrap_err();
    assert!(error.starts_with("sample returned a Promise; "), "{error}");
    let text = format!("{REST}export const methods = {{ a() {{}} }}\nexport const sample = 1");
    let error = ScriptContainer::from_source("app.js", &text).map(drop).unwrap_err().to_string();
    assert_eq!(error, "app.js: \"sample\" is 1, but must be a function");
    // Sampling still works after a run was stopped.
    let container = sampling("if (random() < 0.5) for (;;) {} return ['add']");
    let generated: Vec<_> = (0..6).map(|seed| container.sample(&mut Random::new(seed)).is_ok()).collect();
    assert!(generated.contains(&true) && generated.contains(&false), "{generated:?}");
}

const SHOPS: &str = "export const rooms = {
  shop: {
    initialState: { listings: [] },
    mutations: { list({ state }, id) { state.listings.push(id) } },
    sample: ({ state, room, caller, claims, read }) => ['list', state.listings, room, caller, claims, read('shop/b')],
  },
}";

#[test]
fn a_sample_gets_the_state_the_room_and_the_caller() {
    let container = ScriptContainer::from_source("app.js", SHOPS).unwrap();
    let own = RoomName::new("shop/a").unwrap();
    let rooms = [("shop/a", r#"{"listings":["bike"]}"#), ("shop/b", r#"{"listings":["lamp"]}"#)];
    let rooms = rooms.map(|(room, json)| (RoomName::new(room).unwrap(), Arc::<[u8]>::from(json.as_bytes())));
    let state = container.rooms().unwrap().state_of(&container.initial(), &rooms).unwrap();
    let claims = serde_json::Map::from_iter([("role".to_owned(), json!("admin"))]);
    let anna = Caller::new("login:anna").unwrap().with_claims(&claims).unwrap();
    let arguments = |caller: Option<&Caller>| {
        let mut choose_room = |_: &RoomName, _: &mut Random| own.clone();
        let scene = SampleScene { state: &state, caller, choose_room: &mut choose_room };
        let call = container.sample_in(scene, &mut Random::new(1)).unwrap().unwrap();
        assert_eq!(call.room(), Some(&own));
        serde_json::from_str::<serde_json::Value>(call.arguments()).unwrap()
    };
    let other = json!({"listings": ["lamp"]});
    assert_eq!(arguments(Some(&anna)), json!([["bike"], "shop/a", "login:anna", {"role": "admin"}, other]));
    assert_eq!(arguments(None), json!([["bike"], "shop/a", null, null, other]));
}

#[test]
fn a_sample_cannot_change_the_state() {
    let script = SHOPS.replace("['list', state.listings,", "['list', state.listings.push(1),");
    let container = ScriptContainer::from_source("app.js", &script).unwrap();
    let error = container.sample(&mut Random::new(1)).unwrap_err();
    assert!(error.starts_with("sample: TypeError"), "{error}");
}
