//! Tests of the values that states and actions may contain.

use crate::common::{action, apply, batch, call, failure, go, patient, rejection, saved, script, script_with};
use conflux_core::{Container, Decision, Payload, Random, Reject};
use conflux_script::{Options, ScriptContainer};
use serde_json::{Value, json};

/// Invalid values, each with its description in error messages.
const BAD: &[(&str, &str)] = &[
    ("NaN", "NaN"),
    ("Infinity", "Infinity"),
    ("-Infinity", "-Infinity"),
    ("10n", "a BigInt"),
    ("new Date(0)", "a Date"),
    ("new Map()", "a Map"),
    ("new Set()", "a Set"),
    ("new (class Job {})", "an instance of Job"),
    ("new Uint8Array(2)", "an instance of Uint8Array"),
    ("/x/", "an instance of RegExp"),
    ("new Error('x')", "an instance of Error"),
    ("() => 1", "a function"),
    ("Symbol('x')", "a symbol"),
    ("(() => { const a = {}; a.a = a; return a })()", "a cycle"),
    ("(() => { const a = []; a.push([a]); return a })()", "a cycle"),
    ("'\\ud83d'", "a string with a lone surrogate"),
    ("{ ['\\udc00']: 1 }", "a key with a lone surrogate"),
    ("[1, undefined]", "undefined (use null)"),
    ("{ [Symbol('x')]: 1 }", "a property with a symbol as its key"),
    ("(() => { let a = []; for (let i = 0; i < 200; i++) a = [a]; return a })()", "values nested more than 100 deep"),
];

#[test]
fn an_action_that_is_not_json_is_refused_with_its_path() {
    for (value, what) in BAD {
        let container = script(&format!("() => ({{ type: 'X', list: [0, {value}] }})"), "s => s");
        let failure = failure(go(&container));
        assert!(failure.message.starts_with(&format!("go returned {what}")), "{value}: {failure}");
        assert!(failure.message.contains(" at action.list[1]"), "{value}: {failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:3"), "{value}");
    }
}

#[test]
fn a_state_that_is_not_json_is_refused_with_its_path() {
    for (value, what) in BAD {
        let container = script("() => 1", &format!("s => ({{ ...s, 'a b': {{ x: {value} }} }})"));
        let mut state = container.initial();
        let failure = failure(crate::common::decide(&container, &mut state, "go", &json!([])));
        assert!(failure.message.starts_with(&format!("reduce returned {what}")), "{value}: {failure}");
        assert!(failure.message.contains(" at state[\"a b\"].x"), "{value}: {failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:5"), "{value}");
        assert_eq!(&*state.json().unwrap(), r#"{"n":0}"#);
    }
}

#[test]
fn text_that_only_looks_like_a_lone_surrogate_passes() {
    let container = script(r"() => ({ text: '\\ud83d', face: '😀' })", "(s, a) => ({ ...s, ...a })");
    assert_eq!(action(go(&container)), r#"{"text":"\\ud83d","face":"😀"}"#);
}

#[test]
fn negative_zero_and_undefined_are_normalized() {
    let container = script(
        "() => ({ a: -0, b: undefined, c: [-0] })",
        "(s, a) => ({ ...a, same: Object.is(a.a, 0) && !('b' in a), d: -0, e: undefined, f: [-0], \
          g: Object.freeze({ h: undefined, i: -0, j: 1 }), k: Object.assign(Object.create(null), { l: 1 }) })",
    );
    let mut state = container.initial();
    let outcome = crate::common::decide(&container, &mut state, "go", &json!([]));
    assert_eq!(action(outcome), r#"{"a":0,"c":[0]}"#);
    assert_eq!(&*state.json().unwrap(), r#"{"a":0,"c":[0],"same":true,"d":0,"f":[0],"g":{"i":0,"j":1},"k":{"l":1}}"#);
    // The script sees the same values as it would in a restored state.
    let looking = script(
        "() => 1",
        "(s) => s.g === undefined ? { g: -0, k: Object.create(null), u: undefined } : \
        { ok: Object.is(s.g, 0) && !('u' in s) && 'toString' in s.k }",
    );
    let mut state = looking.initial();
    for _ in 0..2 {
        crate::common::decide(&looking, &mut state, "go", &json!([]));
    }
    assert_eq!(&*state.json().unwrap(), r#"{"ok":true}"#);
}

#[test]
fn depth_includes_previously_checked_values() {
    let container = script("() => 1", "s => ({ s })");
    let mut state = container.initial();
    let calls = || (0..200).map(|_| call(&container, "go", &json!([]))).collect();
    let decided = container.decide_batch(&mut state, &batch(0), calls());
    let good = decided.decisions.iter().filter(|decision| matches!(decision, Decision::Action(_))).count();
    assert_eq!(good, 99);
    assert!(
        matches!(&decided.decisions[99], Decision::Failed(failure) if failure.message.contains("nested more than 100 deep"))
    );
    // An accepted state can be serialized and restored.
    assert!(conflux_core::Payload::to_json(&state).is_ok());
    assert!(container.restore(&mut &*saved(&container, &state)).is_ok());
}

#[test]
fn keys_keep_their_order() {
    let container = script("() => ({ z: 1, a: { y: 1, b: 2 } })", "(s, a) => ({ second: a, first: s.n })");
    let mut state = container.initial();
    assert_eq!(action(crate::common::decide(&container, &mut state, "go", &json!([]))), r#"{"z":1,"a":{"y":1,"b":2}}"#);
    assert_eq!(&*state.json().unwrap(), r#"{"second":{"z":1,"a":{"y":1,"b":2}},"first":0}"#);
    let again = container.another().unwrap();
    assert_eq!(again.restore(&mut &*saved(&container, &state)).unwrap(), state);
}

#[test]
fn a_mutation_error_suggests_a_fix() {
    for (go_text, reduce) in [
        ("({ state }) => { state.n = 1 }", "s => s"),
        ("({ state }) => { state.m = 1 }", "s => s"),
        ("({ state }) => { delete state.n }", "s => s"),
        ("() => ({ n: 1 })", "(s, a) => { a.n = 2; return s }"),
        ("() => ({ n: 1 })", "(s, a) => { a.m = 2; return s }"),
        ("() => ({ n: 1 })", "(s, a) => { delete a.n; return s }"),
        ("() => ({ list: [1] })", "(s, a) => { a.list.push(2); return s }"),
        ("() => ({ list: [2, 1] })", "(s, a) => { a.list.sort(); return s }"),
        ("() => ({ list: [2, 1] })", "(s, a) => { a.list.length = 0; return s }"),
        ("() => { Array.prototype.hidden = 1 }", "s => s"),
        ("() => { globalThis.hidden = 1 }", "s => s"),
        ("() => { Object.prototype.toString = 1 }", "s => s"),
    ] {
        let failure = failure(go(&script(go_text, reduce)));
        assert!(failure.message.contains("TypeError"), "{failure}");
        assert!(failure.message.contains("frozen"), "{go_text} {reduce}: {failure}");
        assert!(failure.at.is_some(), "{failure}");
    }
    // Strict mode rejects undeclared variables.
    assert!(failure(go(&script("() => { hidden = 1 }", "s => s"))).message.contains("hidden is not defined"));
}

#[test]
fn a_locale_fails_a_new_action_but_not_a_committed_one() {
    let reduce = "() => ['I'.toLocaleLowerCase('tr'), 'ä'.localeCompare('z', 'de'), (1234.5).toLocaleString('de'), \
                  new Date(0).toLocaleString('en-US', { timeZone: 'Asia/Tokyo' })]";
    let container = script("() => 1", reduce);
    assert!(failure(go(&container)).message.contains("would ignore its locale"));

    let Decision::Action(committed) = go(&script("() => 1", "s => s")) else { panic!("the method returns an action") };
    let mut state = container.initial();
    apply(&container, &mut state, &[committed], 0).unwrap();
    assert_eq!(state.to_json().unwrap(), json!(["i", 1, "1234.5", "1970-01-01 00:00:00"]));
}

#[test]
fn methods_reject_by_calling_reject_or_returning_errors() {
    let outcome = |text: &str| rejection(go(&script(text, "s => s")));
    assert_eq!(outcome("({ reject }) => reject('too long')").message, "too long");
    assert_eq!(outcome("({ reject }) => reject('x', { a: [1] })").data, Some(json!({"a": [1]})));
    assert_eq!(outcome("() => new Error('no')").message, "no");
    assert_eq!(outcome("() => Object.assign(new Error('no'), { data: 7 })").data, Some(json!(7)));
    assert_eq!(outcome("() => { class Full extends Error { constructor() { super('full'); this.name = 'Full' } } return new Full() }").message, "full");
    assert_eq!(outcome("({ reject }) => reject({ a: 1 })").message, "{\"a\":1}");
    assert_eq!(
        outcome("({ reject }) => reject([1, 'x'], 7)"),
        Reject { message: "[1,\"x\"]".into(), data: Some(json!(7)) }
    );
    assert_eq!(
        outcome("() => Object.assign(new Error(''), { data: 7 })"),
        Reject { message: "Error without a message".into(), data: Some(json!(7)) }
    );
    for nothing in ["() => null", "() => {}"] {
        assert!(matches!(go(&script(nothing, "s => s")), Decision::Nothing));
    }
    let broken = |text: &str| failure(go(&script(text, "s => s")));
    for (text, part) in [
        ("() => { null.x }", "go: TypeError: "),
        ("() => nothing", "go: ReferenceError: nothing is not defined"),
        ("() => { throw new Error('no') }", "go: Error: no"),
        ("() => { throw new RangeError('r') }", "go: RangeError: r"),
        ("() => { throw new Error('no', { cause: new URIError('u') }) }", "go: Error: no; caused by URIError: u"),
        ("() => { throw { message: 'no' } }", "go threw an object with the message \"no\", which is not an Error"),
        ("() => JSON.parse('{')", "go: SyntaxError: "),
        ("() => { throw 'no' }", "go threw \"no\", which is not an Error. To refuse a call, use reject"),
        // The engine also throws `null` when it runs out of memory.
        ("() => { throw null }", "go threw null, which is not an Error. To refuse a call, use reject"),
        ("({ reject }) => reject('x', { a: NaN })", "go rejected with NaN at data.a"),
        ("async () => 1", "go returned a Promise; a method is synchronous: fetch first, then perform with the result"),
    ] {
        let failure = broken(text);
        assert!(failure.message.starts_with(part), "{text}: {failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:3"), "{text}");
    }
}

#[test]
fn an_error_with_a_lone_surrogate_can_be_caught() {
    let container = script(r"() => { try { throw new Error('a\ud83d') } catch {} }", "s => s");
    assert!(matches!(go(&container), Decision::Nothing));
}

#[test]
fn a_primitive_state_must_be_returned() {
    let text = "export const initialState = 5\nexport const methods = { go: () => 1 }\nexport const reduce = () => {}";
    let failure = failure(go(&ScriptContainer::from_source("t.js", text).unwrap()));
    assert!(failure.message.starts_with("reduce returned undefined: return the state"), "{failure}");
    assert_eq!(failure.at.as_deref(), Some("t.js:3"));
}

#[test]
fn a_throwing_reducer_fails_only_its_call() {
    for (reduce, part) in [
        ("s => { throw new Error('no') }", "reduce: Error: no"),
        ("s => { throw null }", "reduce: threw null, which is no Error; throw an Error instead"),
        ("async s => s", "reduce returned a Promise"),
        ("s => null.x", "reduce: TypeError"),
    ] {
        let failure = failure(go(&script("() => 1", reduce)));
        assert!(failure.message.starts_with(part), "{failure}");
        assert_eq!(failure.at.as_deref(), Some("t.js:5"), "{failure}");
    }
    let container = script("(_, a) => a", "(s, a) => { if (a === 2) throw new Error('two'); return { n: s.n + a } }");
    let mut state = container.initial();
    let calls = [1, 2, 3].map(|n| call(&container, "go", &json!([n]))).to_vec();
    let decided = container.decide_batch(&mut state, &batch(0), calls);
    assert!(!decided.damaged);
    assert_eq!(decided.decisions.len(), 3);
    assert_eq!(&*state.json().unwrap(), r#"{"n":4}"#);
    let two = conflux_core::Payload::decode(b"2").unwrap();
    assert!(crate::common::apply(&container, &mut state, &[two], 2).unwrap_err().message.contains("two"));
    assert_eq!(&*state.json().unwrap(), r#"{"n":4}"#);
}

/// A getter in a new value is refused with its path, regardless of the rest of the script, the batch, or the check.
#[test]
fn getters_are_refused_everywhere() {
    for check in [false, true] {
        for (value, at) in [
            ("{ n: 1, get x() { return 1 } }", "a getter (store the value) at .x"),
            ("{ n: 1, set x(to) {} }", "a getter (store the value) at .x"),
            ("{ get /* far */ 'a b' () { return 1 } }", "a getter (store the value) at [\"a b\"]"),
            ("{ a: [{ get ['x']() { return 1 } }] }", "a getter (store the value) at .a[0].x"),
            ("Object.defineProperty({}, 'x', { get: () => 1, enumerable: true })", "a getter (store the value) at .x"),
            (
                "Object.defineProperties({}, { x: { get: () => 1, enumerable: true } })",
                "a getter (store the value) at .x",
            ),
            (
                "Object.create(Object.prototype, { x: { get: () => 1, enumerable: true } })",
                "a getter (store the value) at .x",
            ),
            (
                "(() => { const o = {}; Reflect.defineProperty(o, 'x', { get: () => 1, enumerable: true }); return o })()",
                "a getter (store the value) at .x",
            ),
            (
                "(() => { const o = {}; o.__defineGetter__('x', () => 1); return o })()",
                "a getter (store the value) at .x",
            ),
            ("Object.defineProperty({}, 'x', { value: 1 })", "a property that is not enumerable at .x"),
            (
                "Object.defineProperty(Array.from({ length: 100 }, () => 1), 70, { get: () => 1, enumerable: true })",
                "a getter (store the value) at [70]",
            ),
            ("Object.assign([1], { x: 1 })", "an array with a named property at .x"),
            ("'abc'.match(/b/)", "an array with a named property at .index"),
        ] {
            let options = Options { check, ..Options::default() };
            let (thing, place) = at.split_once(" at ").unwrap();
            let method = format!("go returned {thing} at action{place}");
            let reducer = format!("reduce returned {thing} at state{place}");
            let container = script_with(&format!("() => ({value})"), "s => s", options.clone());
            assert_eq!(failure(go(&container)).message, method, "{value}");
            let container = script_with("(_, n) => n", &format!("(s, a) => a === 2 ? ({value}) : {{ n: a }}"), options);
            let mut state = container.initial();
            let calls = (1..=3).map(|n| call(&container, "go", &json!([n]))).collect();
            let mut decided = container.decide_batch(&mut state, &batch(0), calls).decisions;
            assert_eq!(failure(decided.remove(1)).message, reducer, "{value}");
            assert!(decided.into_iter().all(|decision| matches!(decision, Decision::Action(_))));
            assert_eq!(&*state.json().unwrap(), "{\"n\":3}");
            let two = conflux_core::Payload::decode(b"2").unwrap();
            assert_eq!(
                crate::common::apply(&container, &mut state, &[two], 2).unwrap_err().message,
                reducer,
                "{value}"
            );
        }
    }
}

#[test]
fn the_context_passed_to_methods_is_frozen() {
    let plain = |method: &str| {
        let text = format!("module.exports = {{ methods: {{ go() {{ {method} }} }}, reduce: (s = 0) => s }}");
        failure(go(&ScriptContainer::from_source("t.js", &text).unwrap()))
    };
    for method in
        ["this.x = 1", "this.getProvisionalState.x = 1", "this.getProvisionalState = 1", "this.getState.x = 1"]
    {
        let failed = plain(method);
        assert!(
            failed.message.starts_with("go: TypeError: ") && failed.message.contains("`this` are frozen"),
            "{failed}"
        );
        assert!(failed.message.contains("this code cannot change the state"), "{failed}");
    }
    for method in ["(c) => { c.x = 1 }", "({ random }) => { random.x = 1 }", "({ reject }) => { reject.x = 1 }"] {
        assert!(failure(go(&script(method, "s => s"))).message.contains("are frozen"), "{method}");
    }
    // The length of stack traces cannot be changed either.
    assert_eq!(
        action(go(&script("() => { Error.stackTraceLimit = 3; return Error.stackTraceLimit }", "s => s"))),
        "10"
    );
}

/// A comment that looks like a getter, which enables the check of every property.
const CLOSELY: &str = "/* get x() */";

/// Values that JSON cannot represent, or does not distinguish from others.
const ODD: &[&str] = &[
    "-0",
    "0.1 + 0.2",
    "1e21",
    "5e-324",
    "-1e-7",
    "2 ** 53",
    "2 ** 31",
    "-(2 ** 31)",
    "undefined",
    "null",
    "'\\u2028\\u007f\\u0000\\u001f\\b\\f\\v/\\\\\"'",
    "'a' + 'b'.repeat(9000) + 'é😀'",
    "'\\\\ud83d'",
    "{}",
    "[]",
    "[,1]",
    "[null, [undefined]]",
    "{ b: 1, 2: 2, a: undefined, 1: 1, ['__proto__']: 3, 'é\\u0000x': 4, '\\u00c3\\u00a9': 5, '': 6 }",
    "Object.assign(Object.create(null), { b: 1 })",
    "Object.freeze({ b: [1] })",
    "Object.assign([1], { more: 2 })",
    "'abc'.match(/b/)",
    "{ toJSON: 5 }",
    "{ toJSON() { return 5 } }",
    "new (class extends Array {})(3)",
    "new Proxy({ a: 1 }, {})",
    "new Proxy([1], {})",
    "Object.assign(() => 1, { a: 1 })",
    "new String('x')",
    "Math",
    "Number.prototype",
    "JSON.rawJSON('1')",
    "(() => { const a = { b: 1 }; return [a, a] })()",
    "(() => { let a = {}; for (let i = 0; i < 99; i++) a = { a }; return a })()",
    "(() => { let a = {}; for (let i = 0; i < 100; i++) a = { a }; return a })()",
];

/// Loads the same script twice, once with the check of every property enabled. No call runs out of time.
fn both(go: &str, reduce: &str) -> [ScriptContainer; 2] {
    ["", CLOSELY].map(|comment| script_with(&format!("{go} {comment}"), reduce, patient()))
}

/// Returns functions of a state that produce each odd or invalid value, alone and nested.
fn odd_values() -> Vec<String> {
    let odd = ODD.iter().chain(BAD.iter().map(|(value, _)| value));
    odd.flat_map(|value| [format!("s => ({value})"), format!("s => ({{ ...s, value: {value} }})")]).collect()
}

#[test]
fn fast_and_thorough_action_checks_agree() {
    let odd = odd_values();
    let [quick, closely] = both(&format!("({{ state }}, nth) => [{}][nth](state)", odd.join(",\n")), "s => s");
    for (nth, value) in odd.iter().enumerate() {
        let outcome = [&quick, &closely].map(|container| {
            format!("{:?}", crate::common::decide(container, &mut container.initial(), "go", &json!([nth])))
        });
        assert_eq!(outcome[0], outcome[1], "{value}");
    }
    let [quick, closely] = both("(_, value) => value", "s => s");
    let mut random = Random::new(1);
    for _ in 0..500 {
        let arguments = json!([Value::sample(&mut random).unwrap()]);
        let outcome = [&quick, &closely].map(|container| {
            format!("{:?}", crate::common::decide(container, &mut container.initial(), "go", &arguments))
        });
        assert_eq!(outcome[0], outcome[1], "{arguments}");
    }
}

/// Numbers are formatted by a library other than the engine, and the text must be the same.
#[test]
fn numbers_are_written_as_the_engine_writes_them() {
    let container = script_with(
        "({ random }, kind) => {
          const n = []
          while (n.length < 5000) {
            const bits = new Uint32Array([random() * 2 ** 32, random() * 2 ** 32])
            const x = kind === 0 ? new Float64Array(bits.buffer)[0] : kind === 1 ? Math.trunc(random() * 2 ** 60) / 2 ** (bits[0] % 64) : random() * 10 ** (bits[0] % 30)
            if (Number.isFinite(x)) n.push(x)
          }
          return { n, text: n.map(String) }
        }",
        "s => s",
        patient(),
    );
    for kind in 0..3 {
        let outcome = action(crate::common::decide(&container, &mut container.initial(), "go", &json!([kind])));
        let (numbers, texts) = outcome.split_once(",\"text\":").unwrap();
        let texts: Vec<String> = serde_json::from_str(texts.strip_suffix('}').unwrap()).unwrap();
        let numbers: Vec<_> = numbers.strip_prefix("{\"n\":[").unwrap().strip_suffix(']').unwrap().split(',').collect();
        assert_eq!(numbers, texts);
    }
}

#[test]
fn an_action_is_read_as_the_engines_parser_reads_it() {
    let container = script(
        "(_, value) => ({ value, text: JSON.stringify({ value }) })",
        "(s, a) => {
          const alike = (a, b) => Object.is(a, b) || (typeof a === 'object' && a !== null && b !== null
            && Object.getPrototypeOf(a) === Object.getPrototypeOf(b) && Object.isFrozen(a)
            && Reflect.ownKeys(a).join() === Reflect.ownKeys(b).join() && Reflect.ownKeys(a).every(key => alike(a[key], b[key])))
          if (!Object.isFrozen(a) || !alike(a.value, JSON.parse(a.text).value)) throw new Error('it differs')
          return { kept: a.value }
        }",
    );
    let mut random = Random::new(2);
    let samples = (0..500).map(|_| Value::sample(&mut random).unwrap());
    let chosen = [
        json!(-0.0),
        json!(u64::MAX),
        json!(i64::MIN),
        json!(1e300),
        json!({"__proto__": 1, "é": "é", "2": 0, "1": [[]]}),
    ];
    for value in chosen.into_iter().chain(samples) {
        let mut state = container.initial();
        let outcome = crate::common::decide(&container, &mut state, "go", &json!([value]));
        assert!(matches!(outcome, Decision::Action(_)), "{value}: {outcome:?}");
        // The retained part must be frozen JSON, or be converted to it.
        assert!(container.restore(&mut &*saved(&container, &state)).is_ok());
    }
}

#[test]
fn arguments_may_nest_deeper_than_stored_values() {
    let container =
        script("(_, list) => { let n = 0; while (list.length) { list = list[0]; n++ } return n }", "s => s");
    let deep = (0..300).fold(json!([]), |inner, _| json!([inner]));
    assert_eq!(action(crate::common::decide(&container, &mut container.initial(), "go", &json!([deep]))), "300");
}

/// Duplicate keys occur only in JSON from outside. The last one wins, as in the engine's parser.
#[test]
fn the_last_duplicate_key_wins() {
    let container = script("() => 1", "(s, a) => ({ a, frozen: Object.isFrozen(a) })");
    let twice = conflux_script::Action::decode(br#"{"a":1,"b":{"c":1,"c":2},"a":[3]}"#).unwrap();
    let mut state = container.initial();
    crate::common::apply(&container, &mut state, &[twice], 0).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"a":{"a":[3],"b":{"c":2}},"frozen":true}"#);
}

#[test]
fn fast_and_thorough_state_checks_agree() {
    let odd = odd_values();
    let [quick, closely] = both("(_, nth) => nth", &format!("(s, nth) => [{}][nth](s)", odd.join(",\n")));
    for (nth, value) in odd.iter().enumerate() {
        let outcome = [&quick, &closely].map(|container| {
            let mut state = container.initial();
            let calls = (0..3).map(|_| call(container, "go", &json!([nth]))).collect();
            let decisions = container.decide_batch(&mut state, &batch(0), calls).decisions;
            format!("{decisions:?} {state:?}")
        });
        assert_eq!(outcome[0], outcome[1], "{value}");
    }
}

#[test]
fn a_reducer_cannot_add_a_lone_surrogate_key() {
    for reduce in ["(state) => { state['😀'[0]] = 1 }", "(state) => { state.n = {}; state['😀'[1]] = {} }"] {
        let message = failure(go(&script("() => ({})", reduce))).message;
        assert!(message.contains("a key with a lone surrogate"), "{message}");
    }
}
