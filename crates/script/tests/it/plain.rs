//! Tests of basic use, with both script forms.

use std::path::Path;

use crate::common::{action, apply, batch, call, decide, rejection, saved};
use conflux_core::{Container, Decision, Digest, Failure, Payload};
use conflux_script::{Action, ScriptContainer};
use serde_json::json;

fn example(name: &str) -> ScriptContainer {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    ScriptContainer::load(examples.join(name).join("app.js")).unwrap()
}

#[test]
fn the_words_example_runs_a_batch() {
    let words = example("words");
    let follower = words.another().unwrap();
    let mut fork = words.initial();
    let calls = vec![
        call(&words, "append", &json!(["foo"])),
        call(&words, "append", &json!(["x".repeat(81)])),
        call(&words, "append", &json!(["bar"])),
    ];
    let decided = words.decide_batch(&mut fork, &batch(0), calls);
    let outcome: Vec<_> = decided.decisions.iter().map(|decision| format!("{decision:?}")).collect();
    assert_eq!(
        outcome,
        [
            r#"Action({"type":"APPEND","word":"foo"})"#,
            r#"Rejected(Reject { message: "too long", data: None })"#,
            r#"Action({"type":"APPEND","word":"bar"})"#
        ]
    );
    assert_eq!(&*fork.json().unwrap(), r#"["foo","bar"]"#);
    assert_eq!(&*words.initial().json().unwrap(), "[]");

    // The follower sees bytes only.
    let actions: Vec<Action> = decided
        .decisions
        .iter()
        .filter_map(|decision| match decision {
            Decision::Action(action) => {
                let mut bytes = Vec::new();
                action.encode(&mut bytes).unwrap();
                Some(Action::decode(&bytes).unwrap())
            }
            _ => None,
        })
        .collect();
    let mut state = follower.initial();
    apply(&follower, &mut state, &actions, 0).unwrap();
    assert_eq!(state, fork);
    assert_eq!(state.digest().unwrap(), Digest::of_bytes(br#"["foo","bar"]"#));

    let saved = saved(&follower, &state);
    let third = words.another().unwrap();
    let mut restored = third.restore(&mut &*saved).unwrap();
    assert_eq!(restored.to_json().unwrap(), json!(["foo", "bar"]));
    apply(&third, &mut restored, &actions[..1], 2).unwrap();
    assert_eq!(&*restored.json().unwrap(), r#"["foo","bar","foo"]"#);
    assert_eq!(third.invariant(&restored), Ok(()));
    let too_long = third.restore(&mut json!(["x".repeat(99)]).to_string().as_bytes()).unwrap();
    assert_eq!(third.invariant(&too_long), Err("it is false at app.js:16".into()));

    assert_eq!(words.code(), third.code());
    assert_ne!(words.code(), example("conflux-2016").code());
    assert_eq!((words.version(), words.methods(), words.files()), (1, vec!["append".into()], vec!["app.js".into()]));
}

#[test]
fn a_script_in_the_2016_format_runs() {
    let container = example("conflux-2016");
    let mut state = container.initial();
    assert_eq!(&*state.json().unwrap(), "[]");
    assert_eq!(action(decide(&container, &mut state, "append", &json!(["foo"]))), "\"foo\"");
    assert_eq!(&*state.json().unwrap(), r#"["foo"]"#);
    assert!(matches!(decide(&container, &mut state, "append", &json!(["foo"])), Decision::Nothing));
    assert_eq!(rejection(decide(&container, &mut state, "append", &json!([1]))).message, "a word is a string");
    assert_eq!(container.invariant(&state), Ok(()));
}

#[test]
fn decide_and_reduce_work_outside_a_batch() {
    let words = example("words");
    let origin = crate::common::origin();
    let batch = batch(0);
    let context = batch.deciding(0, conflux_core::Index(1), &origin);
    let mut state = words.initial();
    let method = words.method("append", vec![json!("foo")]).unwrap();
    let action = words.decide(&state, method, &context).unwrap().unwrap();
    assert_eq!(&*state.json().unwrap(), "[]");
    words.reduce(&mut state, &action, &context);
    assert_eq!(&*state.json().unwrap(), r#"["foo"]"#);
    let long = words.method("append", vec![json!("x".repeat(81))]).unwrap();
    assert_eq!(words.decide(&state, long, &context).unwrap_err().message, "too long");
    let error = words.method("apend", vec![]).unwrap_err().to_string();
    assert_eq!(error, "there is no call named \"apend\"; did you mean append?");
}

#[test]
fn a_state_from_another_heap_is_accepted() {
    let a = example("words");
    let b = example("words");
    let mut state = a.initial();
    decide(&a, &mut state, "append", &json!(["foo"]));
    decide(&b, &mut state, "append", &json!(["bar"]));
    assert_eq!(&*state.json().unwrap(), r#"["foo","bar"]"#);
}

#[test]
fn hostile_bytes_are_errors() {
    let words = example("words");
    for bytes in [&b""[..], b"\xff\xfe", b"[1,", b"\"\\ud800\"", b"1e999", "[".repeat(1 << 20).as_bytes()] {
        assert!(words.restore(&mut &*bytes).is_err());
        assert!(Action::decode(bytes).is_err());
        assert!(conflux_script::Method::decode(bytes).is_err());
    }
    assert!(conflux_script::ScriptState::decode(b"[]").unwrap_err().to_string().contains("Container::restore"));
    // A call of an unknown method, from a node that runs a different script.
    let method = conflux_script::Method::decode(br#"["explode",1]"#).unwrap();
    let calls = vec![conflux_core::Call { method, origin: crate::common::origin() }];
    let decided = words.decide_batch(&mut words.initial(), &batch(0), calls);
    assert!(
        matches!(&decided.decisions[0], Decision::Failed(failure) if failure.message.contains("no method \"explode\""))
    );
}

#[test]
fn dropping_a_state_never_waits_and_frees_it() {
    let words = std::sync::Arc::new(example("words"));
    let threads: Vec<_> = (0..4)
        .map(|_| {
            let words = words.clone();
            std::thread::spawn(move || {
                for round in 0..200 {
                    let mut state = words.initial();
                    decide(&words, &mut state, "append", &json!([format!("w{round}")]));
                    let copy = state.clone();
                    drop(state);
                    assert_eq!(&*copy.json().unwrap(), format!("[\"w{round}\"]"));
                }
            })
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }
}

#[test]
fn a_new_mistake_in_the_exports_fails_only_the_trial() {
    let script = |more: &str| {
        let text = format!("export const initialState = {{}}, mutations = {{ touch() {{}} }}\n{more}");
        ScriptContainer::from_source("t.js", &text).unwrap()
    };
    let right = script("");
    let mistaken = script("export const migration = (state) => state");
    let mut state = right.initial();
    let refusal = mistaken.take_over(&right, &mut state, true).unwrap_err();
    assert!(refusal.message.contains(r#"did you mean "migrate"?"#), "{refusal}");
    mistaken.take_over(&right, &mut state, false).expect("a committed upgrade is replayed");
    mistaken.take_over(&mistaken, &mut state, true).expect("the cluster already runs with that mistake");
}

#[test]
fn a_state_gains_newly_added_keys() {
    let of = |initial: &str| {
        let text = format!(
            "export const initialState = {initial}\nexport const methods = {{ go: () => 1 }}\nexport const reduce = (s) => s"
        );
        ScriptContainer::from_source("t.js", &text).unwrap()
    };
    for (before, now, expected) in [
        (r#"{"n":5}"#, r#"{"n":0,"tags":[],"m":{"deep":1}}"#, r#"{"n":5,"tags":[],"m":{"deep":1}}"#),
        // Nested keys and removed keys are left to the script.
        (r#"{"m":{},"old":1}"#, r#"{"m":{"deep":1}}"#, r#"{"m":{},"old":1}"#),
        ("[1]", r#"{"n":0}"#, "[1]"),
        (r#"{"n":0}"#, "[1]", r#"{"n":0}"#),
        ("null", r#"{"n":0}"#, "null"),
    ] {
        let mut state = of(before).initial();
        of(now).migrate(1, &mut state);
        assert_eq!(&*state.json().unwrap(), expected, "{before} becomes {now}");
    }
    // If the previous script is known, a deleted key stays deleted, because it is not new.
    let before = of(r#"{"n":0,"dark":false}"#);
    let now = of(r#"{"n":0,"dark":false,"tags":[]}"#);
    let mut state = before.restore(&mut br#"{"n":5}"#.as_slice()).unwrap();
    now.take_over(&before, &mut state, true).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"n":5,"tags":[]}"#);
    // A script may keep its `migrate` for years and gain keys meanwhile.
    let later = of("{ n: 0, dark: false, tags: [], more: 1 }, migrate = (state) => state");
    later.take_over(&now, &mut state, true).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"n":5,"tags":[],"more":1}"#);
}

#[test]
fn a_state_is_migrated_fully_or_unchanged() {
    for (migrate, expected) in [
        ("(s, version) => ({ n: s.n + version })", Ok(r#"{"n":8}"#)),
        ("(s) => { s.n = 1 }", Ok(r#"{"n":1}"#)),
        ("(s) => s", Ok(r#"{"n":5}"#)),
        ("(s) => {}", Err("migrate returned undefined: return the state at t.js:5")),
        ("(s) => null", Err("migrate returned null, which would delete everything: return the state at t.js:5")),
        ("async (s) => s", Err("migrate returned a Promise; it is synchronous at t.js:5")),
        ("(s) => { s.f = () => 1 }", Err("migrate returned a function at state.f at t.js:5")),
        ("(s) => { s.n = 1; return {} }", Err("migrate changed the state in place and returned another value")),
        ("(s) => { s.n = 1; try { (function deeper() { deeper(); })() } catch {} }", Err("migrate recursed")),
        ("(s) => { s.n = 1; throw new Error('no') }", Err("migrate: Error: no at t.js:5")),
    ] {
        let text = format!(
            "export const initialState = {{ n: 5 }}\nexport const methods = {{ go: () => 1 }}\nexport const reduce = (s) => s\n\
             export const version = 4\nexport const migrate = {migrate}"
        );
        let container = ScriptContainer::from_source("t.js", &text).unwrap();
        let mut state = container.initial();
        let done = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| container.migrate(3, &mut state)));
        let outcome = done.map_err(|panic| panic.downcast::<Failure>().unwrap().to_string());
        match expected {
            Ok(left) => assert_eq!((outcome, &*state.json().unwrap()), (Ok(()), left), "{migrate}"),
            Err(start) => {
                assert!(outcome.as_ref().is_err_and(|outcome| outcome.starts_with(start)), "{migrate}: {outcome:?}");
                assert_eq!(state, container.initial(), "{migrate}");
            }
        }
    }
}
