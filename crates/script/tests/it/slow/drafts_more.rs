//! Edge cases of drafts: long chains of copies, values that run code when read, and running out of memory midway.

use std::time::Duration;

use crate::common::{batch, call, patient};
use conflux_core::{Container, Decision};
use conflux_script::{Options, ScriptContainer, ScriptState};
use serde_json::json;

/// A container whose method `go` wraps its argument in the action. `reduce` is the reducer's body.
fn container(initial: &str, reduce: &str, options: Options) -> ScriptContainer {
    let text = format!(
        "export const initialState = {initial}\nexport const methods = {{ go: (_, a) => ({{ a }}) }}\n\
         export function reduce(state, {{ a }}) {{ {reduce} }}"
    );
    ScriptContainer::from_sources("t.js", [("t.js", text.as_str())], options).unwrap()
}

/// Decides all calls in as few batches as possible, and describes each outcome.
fn together(container: &ScriptContainer, state: &mut ScriptState, calls: &[serde_json::Value]) -> Vec<String> {
    let mut outcome = Vec::new();
    while outcome.len() < calls.len() {
        let rest = calls[outcome.len()..].iter().map(|a| call(container, "go", &json!([a]))).collect();
        let decided = container.decide_batch(state, &batch(0), rest);
        assert!(!decided.decisions.is_empty());
        outcome.extend(decided.decisions.iter().map(|decision| match decision {
            Decision::Action(_) => "done".to_owned(),
            Decision::Failed(failure) => failure.to_string(),
            other => format!("{other:?}"),
        }));
    }
    outcome
}

fn one(container: &ScriptContainer) -> (String, String) {
    let mut state = container.initial();
    let outcome = together(container, &mut state, &[json!(null)]).remove(0);
    let state = state.json().unwrap();
    (outcome, state.chars().take(300).collect())
}

/// Each row has a memory limit in MiB, an initial state, a reducer, and the expected start of the resulting state.
#[test]
fn drafts_may_be_copied_and_written_many_times() {
    for (memory, initial, reduce, left) in [
        (
            256,
            "{ x: { n: 1 } }",
            "let s = state; for (let i = 0; i < 30000; i++) s = { ...s, n: i }; return { ...s, same: s.x === state.x }",
            r#"{"x":{"n":1},"n":29999,"same":true}"#,
        ),
        (
            256,
            "{ x: { n: 1 } }",
            "const a = { ...state }, b = { ...a }; a.x = 1; const same = b.x === state.x; b.x.n = 2; state.same = same",
            r#"{"x":{"n":2},"same":true}"#,
        ),
        (
            256,
            "{ l: ['a', 'b'] }",
            "return [...Array.from({ length: 100000 }, (_, i) => i), ...state.l].slice(99998)",
            r#"[99998,99999,"a","b"]"#,
        ),
        (
            16,
            "{ list: [{ n: 1 }] }",
            "let s = state.list; for (let i = 0; i < 2000; i++) s = [...s, i]; state.list = s",
            r#"{"list":[{"n":1},0,1,2,"#,
        ),
        (
            16,
            "{ x: { n: 1 } }",
            "return Array.from({ length: 2000 }, (_, id) => ({ id })).reduce((all, item) => ({ ...all, [item.id]: item }), state)",
            r#"{"0":{"id":0},"1":{"id":1},"#,
        ),
        (16, "{ n: 0 }", "for (let i = 0; i < 1000000; i++) state.n++", r#"{"n":1000000}"#),
    ] {
        let (outcome, state) = one(&container(initial, reduce, Options { memory_bytes: memory << 20, ..patient() }));
        assert_eq!(outcome, "done", "{reduce}");
        assert!(state.starts_with(left), "{reduce}: {state}");
    }
}

#[test]
fn excessive_nesting_is_refused() {
    for (initial, reduce) in [
        (
            "{}",
            "let s = { ...state }; for (let i = 0; i < 100000; i++) { const t = { ...state }; t.x = s; s = t } return s",
        ),
        (
            "{ l: Array.from({ length: 50000 }, () => ({})) }",
            "const l = state.l; for (let i = 1; i < l.length; i++) l[i - 1].c = l[i]; return { l: l[0] }",
        ),
    ] {
        let (outcome, _) = one(&container(initial, reduce, patient()));
        assert!(outcome.contains("deep"), "{outcome}");
    }
}

#[test]
fn a_proxy_may_mutate_the_state_being_read() {
    for (body, left) in [
        (
            "state.x = 1; state.p = new Proxy({ z: 1 }, { get(t, k) { delete state.x; return t[k] } })",
            r#"{"x":1,"l":[1,2,3],"o":{"x":0},"p":{"z":1}}"#,
        ),
        (
            "state.l[0] = 1; state.l[1] = new Proxy({ z: 1 }, { get(t, k) { state.l.length = 0; return t[k] } })",
            r#"{"x":0,"l":[1,{"z":1},3],"o":{"x":0},"p":0}"#,
        ),
        (
            "state.o.x = 1; state.o.y = new Proxy({ z: 1 }, { get(t, k) { delete state.o.x; return t[k] } })",
            r#"{"x":0,"l":[1,2,3],"o":{"x":1,"y":{"z":1}},"p":0}"#,
        ),
        (
            "const c = { ...state.o }; c.x = 1; c.y = new Proxy({ z: 1 }, { get(t, k) { delete c.x; return t[k] } }); state.o = c",
            r#"{"x":0,"l":[1,2,3],"o":{"x":1,"y":{"z":1}},"p":0}"#,
        ),
    ] {
        let (outcome, state) = one(&container("{ x: 0, l: [1, 2, 3], o: { x: 0 }, p: 0 }", body, patient()));
        assert_eq!((outcome.as_str(), state.as_str()), ("done", left), "{body}");
    }
}

/// Decoding non-ASCII property names allocates memory.
#[test]
fn out_of_memory_while_finalizing_leaves_no_trace() {
    let options = Options { memory_bytes: 8 << 20, ..patient() };
    let text = "const name = 'é'.repeat(100000)
        export const initialState = { n: 0, [name]: 0 }
        export const methods = { go: (_, a) => ({ a }) }
        const all = []
        export function reduce(state, { a }) {
          all.length = 0
          if (!a) { state.n++; return }
          state[name] = 1
          let size = 1 << 20
          while (size > 16) try { all.push(new ArrayBuffer(size)) } catch { size >>= 1 }
        }";
    let container = ScriptContainer::from_sources("t.js", [("t.js", text)], options).unwrap();
    for calls in [json!([1]), json!([0, 1, 0]), json!([1, 0, 0]), json!([0, 0, 1])] {
        let calls = calls.as_array().unwrap();
        let mut state = container.initial();
        together(&container, &mut state, calls);
        let json = state.json().unwrap();
        let start = json.chars().take(20).collect::<String>();
        let n = calls.iter().filter(|a| **a == json!(0)).count();
        assert!(start.starts_with(&format!("{{\"n\":{n},")), "{start}");
    }
}

/// A script must not be able to observe how a state was built.
#[test]
fn aliased_parts_behave_the_same_after_a_restore() {
    let reduce = "if (a === 0) { state.a = state.b; return }
        const first = state.a, copy = { ...state }
        delete state.a
        state.out = copy.b === first
        copy.b.n = 5
        state.c = copy.b";
    let container = container("{ a: 1, b: { n: 1 }, c: 0 }", reduce, patient());
    let mut grown = container.initial();
    together(&container, &mut grown, &[json!(0)]);
    let mut restored = container.restore(&mut grown.json().unwrap().as_bytes()).unwrap();
    let outcome = together(&container, &mut grown, &[json!(1)]);
    assert_eq!(outcome, together(&container, &mut restored, &[json!(1)]));
    assert_eq!(grown.json().unwrap(), restored.json().unwrap());
}

#[test]
fn an_action_may_have_many_keys() {
    let text = "export const initialState = 0
        export const methods = { go: (_, a) => Object.fromEntries(Array.from({ length: a }, (_, i) => ['k' + i, i])) }
        export const reduce = (state, action) => Object.keys(action).length";
    let options = Options { memory_bytes: 16 << 20, ..patient() };
    let container = ScriptContainer::from_sources("t.js", [("t.js", text)], options).unwrap();
    let mut state = container.initial();
    assert_eq!(together(&container, &mut state, &[json!(3000)]), ["done"]);
    assert_eq!(&*state.json().unwrap(), "3000");
}

/// Uses a list as a queue: reads all items, then removes some.
#[test]
fn removing_items_does_not_move_all_others() {
    let reduce = "for (const item of state.l) item.n
        for (let i = 0; i < 2000; i++) { state.l.shift(); state.l.unshift({ n: i }); state.l.pop(); state.l.splice(3, 1) }
        state.l = [state.l.length, state.l[0].n, state.l[3].n, state.l[4].n, state.l.at(-1).n]";
    let options = Options { method_time: Duration::from_secs(30), ..Options::default() };
    let container = container("{ l: Array.from({ length: 100000 }, (_, n) => ({ n })) }", reduce, options);
    assert_eq!(one(&container), ("done".to_owned(), r#"{"l":[96000,1999,2003,2004,97999]}"#.to_owned()));
}

/// A part that occurs twice is stored once, but serialization and traversal visit every occurrence.
#[test]
fn exponential_state_growth_is_stopped() {
    for (initial, reduce) in [
        ("{ n: 1, past: [] }", "state.past = [...state.past, { ...state }]"),
        ("{ n: 1, past: [] }", "return { past: [...state.past, state], n: 1 }"),
        ("{ a: {} }", "state.a = { x: state.a, y: state.a }"),
        ("{ a: [1, 2, 3] }", "state.a = state.a.concat(state.a)"),
        ("{ a: [1, 2, 3] }", "return { a: [...state.a, ...state.a] }"),
        ("{ a: [1, 2, 3] }", "for (let i = 0; i < 100; i++) state.a = [...state.a, ...state.a]"),
    ] {
        let options = Options { memory_bytes: 8 << 20, ..patient() };
        let container = container(initial, reduce, options);
        let mut state = container.initial();
        let outcome =
            (0..50).map(|_| together(&container, &mut state, &[json!(0)]).remove(0)).find(|outcome| outcome != "done");
        assert!(
            outcome.as_ref().is_some_and(|outcome| outcome.contains("needed more than 8 MiB")),
            "{reduce}: {outcome:?}"
        );
    }
}

/// Immer's production builds mangle the property names of its drafts, differently in each version.
#[test]
fn any_build_of_immer_reads_a_draft() {
    for [modified, copy, base] in [["modified_", "copy_", "base_"], ["s", "e", "t"]] {
        let text = format!(
            "const latest = (state) => state.{modified} ? state.{copy} || state.{base} : state.{base}
            const peek = (draft, key) => {{ const state = draft[Symbol.for('immer-state')]; return (state ? latest(state) : draft)[key] }}
            export const initialState = {{ n: 1 }}
            export const methods = {{ go: (_, a) => ({{ a }}) }}
            export const reduce = (state) => ({{ ...state, n: peek(state, 'n') + 1 }})"
        );
        let container = ScriptContainer::from_sources("t.js", [("t.js", text.as_str())], patient()).unwrap();
        assert_eq!(one(&container), ("done".to_owned(), r#"{"n":2}"#.to_owned()), "{base}");
    }
}

mod full {
    use super::*;

    /// Calls that fail in any way and order leave the same state in a batch as one at a time.
    #[test]
    fn a_batch_equals_its_calls_run_one_by_one() {
        // Count steps, so that a busy machine does not stop a short call.
        let options =
            Options { method_time: Duration::from_millis(80), count_steps: true, memory_bytes: 16 << 20, ..patient() };
        let reduce = "state.log.push(a); state.by[a] = (state.by[a] ?? 0) + 1; state.last.a = a; delete state.by.gone; state.by.gone = a
        if (a === 1) throw new Error('no')
        if (a === 2) { const f = () => f() + 1; try { f() } catch {} }
        if (a === 3) { const all = []; try { for (;;) all.push(new ArrayBuffer(1 << 20)) } catch {} }
        if (a === 4) for (;;);
        if (a === 5) return { ...state, copied: a }
        if (a === 6) state.last = () => 1
        if (a === 7) { state.log.shift(); state.log.sort(); state.big.k3 = { a }; delete state.big.k4 }
        if (a === 8) { const b = state.big; state.big = { ...b, k9: a }; b.k1 = 5 }";
        let initial = "{ log: [], by: { gone: 0 }, last: {}, big: Object.fromEntries(Array.from({ length: 40 }, (_, i) => ['k' + i, i])) }";
        let container = container(initial, reduce, options);
        let kinds = [0, 1, 2, 3, 4, 5, 6, 7, 8];
        let mut random = conflux_core::Random::new(3);
        for _ in 0..60 {
            let calls: Vec<_> = (0..5).map(|_| json!(kinds[random.below(kinds.len() as u64) as usize])).collect();
            let mut all = container.initial();
            let mut single = container.initial();
            // Whether a limit's error has a line depends on when the limit was hit.
            let limit = |outcome: String| {
                let limits = ["needed more than", "ran longer than", "recursed deeper than"];
                limits.into_iter().find(|limit| outcome.contains(limit)).map_or(outcome.clone(), str::to_owned)
            };
            let outcome: Vec<_> = together(&container, &mut all, &calls).into_iter().map(limit).collect();
            let alone = calls.iter().flat_map(|a| together(&container, &mut single, std::slice::from_ref(a)));
            assert_eq!(outcome, alone.map(limit).collect::<Vec<_>>(), "{calls:?}");
            assert_eq!(all.json().unwrap(), single.json().unwrap(), "{calls:?}");
        }
    }
}
