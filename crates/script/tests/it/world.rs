//! Tests of the script environment: which globals exist, and that they are deterministic.

use crate::common::{action, batch, call, decide, failure, go, script};
use conflux_core::{Container, Index};
use conflux_script::ScriptContainer;
use serde_json::{Value, json};

/// Evaluates an expression inside a method.
fn eval(expression: &str) -> Value {
    let outcome = go(&script(&format!("(context) => ({{ it: {expression} }})"), "s => s"));
    serde_json::from_str::<Value>(&action(outcome)).unwrap()["it"].take()
}

#[test]
fn the_context_provides_time_index_and_origin() {
    assert_eq!(
        eval("[context.time, context.elapsed, context.origin, context.index, context.state.n]"),
        json!([1_700_000_000_123_u64, 4567, "n1", 1, 0])
    );
    let container = script("() => 1", "(s, a, { index, time, elapsed, origin }) => ({ index, time, elapsed, origin })");
    let mut state = container.initial();
    let calls = (0..3).map(|_| call(&container, "go", &json!([]))).collect();
    container.decide_batch(&mut state, &batch(41), calls);
    assert_eq!(&*state.json().unwrap(), r#"{"index":44,"time":1700000000123,"elapsed":4567,"origin":"n1"}"#);
}

#[test]
fn randomness_comes_from_the_context() {
    let container = script(
        "({ random }) => [random(), Math.random(), random()]",
        "(s, a, { random }) => ({ decided: a, drawn: [...(s.drawn ?? []), random(), random()] })",
    );
    let origin = crate::common::origin();
    let batch = batch(0);
    let mut state = container.initial();
    let calls = (0..2).map(|_| call(&container, "go", &json!([]))).collect();
    let decided = container.decide_batch(&mut state, &batch, calls);
    let mut drawn = Vec::new();
    let mut actions = Vec::new();
    for (nth, decision) in decided.decisions.into_iter().enumerate() {
        let mut stream = batch.deciding(nth, Index(1), &origin).random();
        let expected = json!([stream.unit(), stream.unit(), stream.unit()]);
        let conflux_core::Decision::Action(created) = decision else { panic!("an action") };
        assert_eq!(serde_json::from_str::<Value>(created.json()).unwrap(), expected);
        let mut stream = batch.reducing(nth, Index(1), &origin).random();
        drawn.extend([stream.unit(), stream.unit()]);
        actions.push(created);
    }
    let shown: Value = serde_json::from_str(&state.json().unwrap()).unwrap();
    assert_eq!(shown["drawn"], json!(drawn));
    // The follower draws the same random numbers.
    let follower = container.another().unwrap();
    let mut there = follower.initial();
    crate::common::apply(&follower, &mut there, &actions, 0).unwrap();
    assert_eq!(there, state);
}

#[test]
fn clocks_and_randomness_are_refused_in_reducers() {
    for (text, what, instead) in [
        ("Date.now()", "Date.now()", "`time`"),
        ("new Date()", "new Date()", "`time`"),
        ("Date()", "Date()", "`time`"),
        ("Math.random()", "Math.random()", "`random`"),
        ("performance.now()", "performance.now()", "`elapsed`"),
    ] {
        let failure = failure(go(&script("() => 1", &format!("s => ({{ n: {text} }})"))));
        assert!(failure.message.contains(&format!("{what} in a reducer would differ between nodes")), "{failure}");
        assert!(failure.message.contains(instead), "{failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:5"));
    }
    assert_eq!(
        eval("[Date.now(), +new Date(), performance.now()]"),
        json!([1_700_000_000_123_u64, 1_700_000_000_123_u64, 4567])
    );
    assert_eq!(eval("Date()"), json!("Tue Nov 14 2023 22:13:20 GMT+0000 (Coordinated Universal Time)"));
}

#[test]
fn missing_globals_are_explained() {
    for (text, part) in [
        ("setTimeout(() => {}, 1)", "synchronous"),
        ("fetch('http://x')", "fetch first, then perform"),
        ("require('lodash')", "ES module"),
        ("queueMicrotask(() => {})", "synchronous"),
        ("new WeakRef({})", "hold the value itself"),
        ("Atomics.add", "nothing runs beside"),
        ("process.env.X", "pass what is needed"),
        ("crypto.randomUUID()", "`random`"),
    ] {
        let failure = failure(go(&script(&format!("() => {text}"), "s => s")));
        assert!(failure.message.contains(" is not defined") && failure.message.contains(part), "{failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:3"));
    }
    // Libraries that use feature detection can fall back.
    assert_eq!(
        eval("[typeof WeakRef, typeof setTimeout, typeof Proxy, typeof Reflect]"),
        json!(["undefined", "undefined", "function", "object"])
    );
}

#[test]
fn structured_clone_copies_values() {
    let text = "(() => { const a = { list: [1, { x: 'y' }], when: new Date(5), map: new Map([[1, { k: 2 }]]) }; a.self = a; \
                const b = structuredClone(a); b.list[1].x = 'z'; \
                return [a.list[1].x, b.list[1].x, b.when.getTime(), b.map.get(1).k, b.self === b, b !== a] })()";
    assert_eq!(eval(text), json!(["y", "z", 5, 2, true, true]));
    assert_eq!(eval("(() => { const s = structuredClone(context.state); s.n++; return s })()"), json!({"n": 1}));
    assert!(
        failure(go(&script("() => structuredClone(() => 1)", "s => s"))).message.contains("cannot copy a function")
    );
}

#[test]
fn own_objects_can_override_frozen_prototype_properties() {
    let text = "(() => { const counts = {}; for (const w of ['constructor', 'toString', 'x']) counts[w] = (Object.hasOwn(counts, w) ? counts[w] : 0) + 1; return counts })()";
    assert_eq!(eval(text), json!({"constructor": 1, "toString": 1, "x": 1}));
    assert_eq!(eval("(() => { const f = () => 1; f.toString = () => 'f'; return String(f) })()"), json!("f"));
    assert_eq!(
        eval("(() => { const e = new TypeError('x'); e.name = 'Mine'; e.message = 'm'; return String(e) })()"),
        json!("Mine: m")
    );
}

#[test]
fn promise_jobs_never_run() {
    let container =
        script("() => { Promise.resolve().then(() => { globalThis.x.y }); return 1 }", "s => ({ n: s.n + 1 })");
    let mut state = container.initial();
    for _ in 0..10 {
        action(decide(&container, &mut state, "go", &json!([])));
    }
    assert_eq!(&*state.json().unwrap(), r#"{"n":10}"#);
}

#[test]
fn console_calls_accept_any_value() {
    assert_eq!(
        eval(
            "(console.log('a', { b: 1 }, Symbol('x'), 10n, undefined, () => 1), console.assert(false, 'x'), console.error(new Error('e')), 1)"
        ),
        json!(1)
    );
}

#[test]
fn methods_in_the_2016_format_get_arguments_only() {
    let text = "module.exports = { methods: { go: function (a, b) { return [arguments.length, a === undefined ? null : a, b === undefined ? 'none' : b, this.getProvisionalState()] } },
      reduce: function (state, action) { return state === undefined ? [] : state.concat([action]) } }";
    let container = ScriptContainer::from_source("old.js", text).unwrap();
    let mut state = container.initial();
    assert_eq!(action(decide(&container, &mut state, "go", &json!([7]))), r#"[1,7,"none",[]]"#);
    assert_eq!(action(decide(&container, &mut state, "go", &json!([]))), r#"[0,null,"none",[[1,7,"none",[]]]]"#);
}
