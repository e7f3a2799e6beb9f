//! Tests that the development check finds hidden state.

use std::time::Duration;

use crate::common::{action, apply, batch, call, decide, failure, kinds};
use conflux_core::laps::{self, Lap};
use conflux_core::{Container, Payload};
use conflux_script::{Action, Options, ScriptContainer};
use serde_json::json;

fn checked(text: &str) -> ScriptContainer {
    let options = Options { check: true, method_time: Duration::from_secs(5), ..Options::default() };
    ScriptContainer::from_sources("app.js", [("app.js", text)], options).unwrap()
}

/// Returns the check's finding for the very first call.
fn found(container: &ScriptContainer) -> String {
    let mut state = container.initial();
    let failure = failure(decide(container, &mut state, "go", &json!([])));
    assert_eq!(failure.at.as_deref(), Some("app.js:1"));
    let reports = container.reports();
    assert_eq!(reports.len(), 1);
    assert_eq!(failure.message, reports[0].to_string());
    assert!(container.reports().is_empty());
    assert_eq!(state, container.initial(), "a call that failed changes nothing");
    failure.message
}

#[test]
fn hidden_state_is_found_in_the_first_call() {
    for (hidden, initial, go, reduce, place) in [
        (
            "let n = 0",
            "{ jobs: [] }",
            "({ type: 'GO' })",
            "s => ({ jobs: [...s.jobs, { n: ++n }] })",
            "state.jobs[0].n: ",
        ),
        ("const seen = new Map()", "0", "[...seen.set(seen.size, 1).keys()]", "s => s", "action["),
        (
            "const order = ['b', 'a']",
            "{}",
            "1",
            "s => ({ x: Object.fromEntries(order.reverse().map(k => [k, 1])) })",
            "state.x (order of keys)",
        ),
        ("const shared = new Set()", "[]", "1", "s => [...shared.add(shared.size)]", "state["),
    ] {
        let container = checked(&format!(
            "{hidden}; export const initialState = {initial}; export const methods = {{ go: () => {go} }}; \
             export const reduce = {reduce}"
        ));
        let message = found(&container);
        let start =
            "the call go() had another result in a second heap, from the same state, but after other calls (app.js:1)";
        assert!(message.starts_with(start) && message.contains(place), "{message}");
    }
}

#[test]
fn a_limit_hit_only_by_the_check_is_ignored() {
    // In call order nothing recurses deeply. The check also tries another order, in which the limit is hit and
    // caught.
    let container = checked(
        "const f = (n) => n === 0 ? 0 : f(n - 1) + 1; export const initialState = { n: 0 }; \
        export const methods = { go: (_, n) => n }; \
        export const reduce = (s, a) => { if (a !== s.n + 1) { try { f(1e6) } catch {} } return { n: a } }",
    );
    let mut state = container.initial();
    for base in 0..3 {
        let calls = (1..=8).map(|n| call(&container, "go", &json!([base * 8 + n]))).collect();
        let decided = container.decide_batch(&mut state, &batch(base * 8), calls);
        for decision in decided.decisions {
            action(decision);
        }
    }
    let reports = container.reports();
    assert!(reports.is_empty(), "{}", reports[0]);
    assert_eq!(&*state.json().unwrap(), r#"{"n":24}"#);
}

#[test]
fn applying_is_checked_too() {
    let container = checked(
        "let last = null; export const initialState = { a: null }; export const methods = { go: () => 1 }; \
        export const reduce = (s, a) => { const before = last; last = a; return { a: before } }",
    );
    let mut state = container.initial();
    let one = Action::decode(b"1").unwrap();
    // The action is reported but still applied, because other nodes may have checked other batches.
    apply(&container, &mut state, &[one], 0).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"a":null}"#);
    let message = container.reports()[0].to_string();
    assert!(message.contains("the action 1 at 1 had another result in a second heap"), "{message}");
    assert!(message.contains("state.a: the running heap has null, the second heap has 1"), "{message}");
}

#[test]
fn a_retained_old_state_is_detected_after_changes() {
    let container = checked(
        "let rate; export const initialState = { rate: 1, sum: 0 }; \
        export const methods = { go: () => ({ add: 1 }), set: (_, rate) => ({ rate }) }; \
        export const reduce = (s, a) => a.rate ? { ...s, rate: a.rate } : { ...s, sum: s.sum + a.add * (rate ??= s.rate) }",
    );
    let mut state = container.initial();
    action(decide(&container, &mut state, "go", &json!([])));
    action(decide(&container, &mut state, "set", &json!([5])));
    let message = failure(decide(&container, &mut state, "go", &json!([]))).message;
    assert!(message.contains("state.sum: the running heap has 2, the second heap has 6."), "{message}");
}

#[test]
fn the_check_skips_calls_near_a_limit() {
    let options = Options { check: true, method_time: Duration::from_millis(100), ..Options::default() };
    let text = "export const initialState = 0; export const reduce = (s) => s + 1; \
        export const methods = { go(_, endless) { while (endless) {} return 1 } }";
    let container = ScriptContainer::from_sources("app.js", [("app.js", text)], options).unwrap();
    let mut state = container.initial();
    assert!(failure(decide(&container, &mut state, "go", &json!([true]))).message.contains("was stopped"));
    action(decide(&container, &mut state, "go", &json!([])));
    assert!(container.reports().is_empty());
}

#[test]
fn pure_code_passes_the_check() {
    let container = checked(
        "export const initialState = { words: [] }; \
        export const methods = { go({ random, time, reject }, w) { if (!w) reject('no'); return w === 'none' ? null : { w, r: random(), time } } }; \
        export const reduce = (s, a, { index, random }) => ({ words: [...s.words, { ...a, index, r2: random() }] })",
    );
    let mut state = container.initial();
    for base in [0, 2, 4] {
        let calls = ["a", "", "none", "b"].map(|word| call(&container, "go", &json!([word]))).to_vec();
        let decided = container.decide_batch(&mut state, &batch(base), calls);
        let kinds: Vec<_> = decided.decisions.iter().map(|decision| format!("{decision:?}")[..3].to_owned()).collect();
        assert_eq!(kinds, ["Act", "Rej", "Not", "Act"]);
    }
    assert_eq!(state.to_json().unwrap()["words"][5]["index"], json!(6));
    let one = Action::decode(b"{\"w\":\"x\"}").unwrap();
    apply(&container, &mut state, &[one.clone(), one], 6).unwrap();
    action(decide(&container, &mut state, "go", &json!(["z"])));
    assert!(container.reports().is_empty());
}

#[test]
fn only_the_impure_call_fails_with_its_location() {
    // `seen` is hidden state that makes `claim` reject. The other calls are unaffected.
    let text = "\
const seen = new Set()
export const initialState = []
export const methods = {
  claim({ reject }, x) {
    if (seen.has(x)) reject('taken')
    seen.add(x)
    return { x }
  },
  fine: (_, x) => ({ x }),
  never: ({ reject }) => reject('no'),
}
export const reduce = (s, a) => [...s, a.x]";
    let container = checked(text);
    let mut state = container.initial();
    let lines = [
        ("fine", json!([1])),
        ("never", json!([])),
        ("fine", json!([2])),
        ("claim", json!(["a"])),
        ("fine", json!([3])),
        ("never", json!([])),
        ("fine", json!([4])),
    ];
    assert_eq!(kinds(&container, &mut state, &lines), ["Act", "Rej", "Act", "Fai", "Act", "Rej", "Act"]);
    assert_eq!(&*state.json().unwrap(), "[1,2,3,4]");
    let reports = container.reports();
    assert_eq!(reports.len(), 1);
    assert_eq!(reports[0].at.as_deref(), Some("app.js:4"));
    assert_eq!(
        reports[0].to_string(),
        "the call claim(\"a\") had another result in a second heap, from the same state, but after other calls (app.js:4): \
         outcome: the running heap has {\"x\":\"a\"}, the second heap has \"rejected: taken\". Is there state outside the state: a variable of the \
         module, an object that is shared and changed?"
    );
}

#[test]
fn a_reducer_is_reported_with_its_location() {
    let container = checked(
        "let total = 0\nexport const initialState = { n: 0 }\nexport const methods = { go: (_, x) => x, none: () => null }\n\
        export function reduce(s, a) { if (a === 2) total += 7; return a === 2 ? { n: total } : s }",
    );
    let mut state = container.initial();
    let lines = [("go", json!([1])), ("none", json!([])), ("go", json!([2])), ("go", json!([3]))];
    assert_eq!(kinds(&container, &mut state, &lines), ["Act", "Not", "Fai", "Act"]);
    let message = container.reports().pop().unwrap();
    assert_eq!((message.what.as_str(), message.at.as_deref()), ("the call go(2)", Some("app.js:4")));
    assert!(message.to_string().contains("state.n: the running heap has 7, the second heap has 14."), "{message}");
}

#[test]
fn an_invariant_returns_a_boolean_or_a_reason() {
    for (returned, message) in [
        ("true", None),
        ("undefined", None),
        ("''", None),
        ("false", Some("it is false at app.js:4")),
        ("'too many'", Some("too many at app.js:4")),
        ("new Error('too many')", Some("too many at app.js:4")),
        ("new Error()", Some("it is an Error without a message at app.js:4")),
        ("(() => { throw new Error() })()", Some("it is an Error without a message at app.js:4")),
        ("1", Some("it returned 1, which is neither true, false, a text nor an Error at app.js:4")),
        ("({})", Some("it returned an object, which is neither true, false, a text nor an Error at app.js:4")),
        ("Promise.resolve(true)", Some("it returned a Promise; an invariant is synchronous at app.js:4")),
    ] {
        let container = checked(&format!(
            "export const initialState = 0\nexport const methods = {{ add: () => 1 }}\n\
            export const reduce = (s, a) => s + a\nexport const invariant = () => {returned}"
        ));
        let holds = container.invariant(&container.initial());
        assert_eq!(holds.err().as_deref(), message, "{returned}");
    }
}

#[test]
fn an_invariant_that_breaks_is_reported_once_with_its_action() {
    for (invariant, message) in [
        ("(s) => s.n < 5", "it is false"),
        ("(s) => s.n < 5 ? '' : 'n is ' + s.n", "n is 6"),
        ("(s) => { if (s.n >= 5) throw new Error('n is ' + s.n) }", "n is 6"),
    ] {
        let container = checked(&format!(
            "export const initialState = {{ n: 0 }}\nexport const methods = {{ add: (_, x) => ({{ x }}) }}\n\
            export const reduce = (s, a) => ({{ n: s.n + a.x }})\nexport const invariant = {invariant}"
        ));
        let mut state = container.initial();
        let calls = [1, 2, 3, 4].map(|n| call(&container, "add", &json!([n]))).to_vec();
        let decided = container.decide_batch(&mut state, &batch(10), calls);
        assert_eq!(decided.decisions.len(), 4);
        let reports = container.reports();
        assert_eq!(reports.len(), 1);
        assert_eq!(
            reports[0].to_string(),
            format!("the action {{\"x\":3}} at 13 broke the invariant (app.js:4): {message}")
        );
        // While the invariant stays violated, it is reported again only if its message changes.
        action(decide(&container, &mut state, "add", &json!([0])));
        let again = container.reports();
        assert!(again.len() <= 1, "{again:?}");
        // Restore the invariant, then violate it again.
        action(decide(&container, &mut state, "add", &json!([-10])));
        action(decide(&container, &mut state, "add", &json!([6])));
        assert_eq!(container.reports().len(), 1);
    }
}

#[test]
fn an_invariant_receives_only_the_state() {
    let container = |invariant: &str| {
        checked(&format!(
            "let asked = 0\nexport const initialState = 0\nexport const methods = {{ go: () => 1 }}\n\
            export const reduce = (s) => s + 1\nexport const invariant = {invariant}"
        ))
    };
    let counting = container("() => ++asked < 5");
    let mut state = counting.initial();
    for _ in 0..6 {
        action(decide(&counting, &mut state, "go", &json!([])));
    }
    let reports = counting.reports();
    assert_eq!(reports.len(), 1, "{reports:?}");
    let expected = "it is false; but in a second heap that state holds: the invariant looks at more than the state";
    assert!(reports[0].to_string().ends_with(expected), "{}", reports[0]);
    for (call, expected) in
        [("Math.random()", "Math.random()"), ("Date.now()", "Date.now()"), ("new Date()", "new Date()")]
    {
        let message = container(&format!("() => {call} > 0")).invariant(&state).unwrap_err();
        assert!(message.contains(&format!("{expected} in an invariant: it is asked about the state")), "{message}");
    }
}

#[test]
fn an_endless_invariant_is_reported_and_then_skipped() {
    let options = Options { check: true, method_time: Duration::from_millis(100), ..Options::default() };
    let text = "export const initialState = 0; export const reduce = (s) => s + 1; export const methods = { go: () => 1 };\n\
        export const invariant = () => { for (;;) {} }";
    let container = ScriptContainer::from_sources("app.js", [("app.js", text)], options).unwrap();
    let mut state = container.initial();
    for _ in 0..3 {
        action(decide(&container, &mut state, "go", &json!([])));
    }
    let reports = container.reports();
    assert_eq!(reports.len(), 1);
    let message = "invariant ran longer than 100ms and was stopped";
    assert!(reports[0].to_string().contains(message), "{}", reports[0]);
    assert_eq!(container.invariant(&state).unwrap_err(), format!("{message} at app.js:2"));
}

#[test]
fn the_caller_does_not_pay_for_the_check() {
    let container = checked(
        "export const initialState = 0; export const methods = { go: () => 1 }; export const reduce = s => s + 1",
    );
    let (_, laps) = laps::timed(
        || Duration::ZERO,
        Duration::MAX,
        || decide(&container, &mut container.initial(), "go", &json!([])),
    );
    assert_eq!(laps, [(Lap::Call(0), Duration::ZERO)]);
}
