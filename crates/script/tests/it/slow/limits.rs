//! Tests that limits apply only on the leader, and that the heap stays usable after one is hit.

use std::time::Duration;

use crate::common::{action, batch, call, decide, failure, go, script, script_with};
use conflux_core::{Container, Decision, Payload, overrun, reason};
use conflux_script::{Action, Options, ScriptContainer};
use serde_json::json;

fn tight() -> Options {
    Options { method_time: Duration::from_millis(100), memory_bytes: 16 << 20, ..Options::default() }
}

#[test]
fn an_endless_method_is_stopped_and_others_continue() {
    let container = script_with(
        "(_, n) => {\n  if (n === 2) { try {\n    for (;;) {} } catch {} finally {} }\n  return n }",
        "(s, a) => ({ n: s.n + a })",
        tight(),
    );
    let mut state = container.initial();
    let calls = |from: i32| (from..=3).map(|n| call(&container, "go", &json!([n]))).collect();
    let decided = container.decide_batch(&mut state, &batch(0), calls(1));
    // The batch ends early, so that other work does not wait longer for the heap.
    assert_eq!(decided.decisions.len(), 2);
    assert!(!decided.damaged);
    let Decision::Failed(failure) = &decided.decisions[1] else { panic!("{:?}", decided.decisions[1]) };
    assert_eq!(failure.message, "go ran longer than 100ms and was stopped");
    // An empty loop has no line of its own, so the previous statement's line is reported.
    assert_eq!(failure.at.as_deref(), Some("t.js:4"));
    let decided = container.decide_batch(&mut state, &batch(1), calls(3));
    assert_eq!(decided.decisions.len(), 1);
    assert_eq!(&*state.json().unwrap(), r#"{"n":4}"#);
}

/// After a reducer has stored a constant, the heap notes each of its objects. The time limit can end during that work.
#[test]
fn a_reducer_has_an_effect_exactly_if_its_call_succeeds() {
    let reduce = "((items) => (s) => { s.n += 1; s.items = items })(Array.from({ length: 20000 }, () => ({})))";
    let mut successes = 0;
    for micros in (100..2000).step_by(60) {
        let options = Options { method_time: Duration::from_micros(micros), count_steps: true, ..Options::default() };
        let container = script_with("() => 1", reduce, options);
        let mut state = container.initial();
        let decided = container.decide_batch(&mut state, &batch(0), vec![call(&container, "go", &json!([]))]);
        let has_succeeded = matches!(decided.decisions[..], [Decision::Action(_)]);
        assert_eq!(state.json().unwrap().starts_with(r#"{"n":1"#), has_succeeded, "{micros} µs");
        successes += u32::from(has_succeeded);
    }
    assert!(successes > 0);
}

/// The action takes a megabyte of memory, but its JSON would be a hundred gigabytes.
#[test]
fn limits_apply_when_serializing_a_heavily_shared_action() {
    let container = script_with("() => Array(100000).fill('x'.repeat(1 << 20))", "(s, a) => s", patient());
    let failure = failure(go(&container));
    assert!(failure.message.contains("returned far too many characters of JSON"), "{failure}");
    // If the JSON fits into memory, the error states its length.
    let list = "() => { let a = 'x'.repeat(1000); for (let i = 0; i < 4; i++) a = Array(9).fill(a); return a }";
    let container = script_with(
        list,
        "(s, a) => s",
        Options { action_length_max: 1000, method_time: Duration::from_secs(20), ..Options::default() },
    );
    let failure = crate::common::failure(go(&container));
    assert!(failure.message.contains("of JSON; at most 1000 are allowed"), "{failure}");
}

#[test]
fn a_captured_stack_is_omitted_from_an_action() {
    let text = "() => { const o = { type: 'A' }; Error.captureStackTrace(o); return o }";
    let outcome = go(&script_with(text, "(s, a) => s", Options::default()));
    assert!(!format!("{outcome:?}").contains("at go"), "{outcome:?}");
}

/// The number of iterations that fit is the same in every run, regardless of machine load.
#[test]
fn a_step_limit_stops_a_call_deterministically() {
    let text = "(_, n) => { for (let i = 0; i < n; i++) {} return 1 }";
    let options = Options { method_time: Duration::from_millis(10), count_steps: true, ..tight() };
    let ends = |rounds: u64| {
        let container = script_with(text, "(s, a) => ({ n: s.n + a })", options.clone());
        let mut state = container.initial();
        let calls = vec![call(&container, "go", &json!([rounds]))];
        let mut decided = container.decide_batch(&mut state, &batch(0), calls);
        matches!(decided.decisions.pop(), Some(Decision::Action(_)))
    };
    let mut fits = 0;
    let mut does_not = 1 << 28;
    assert!(!ends(does_not), "some number is too many");
    while does_not - fits > 1000 {
        let rounds = fits.midpoint(does_not);
        if ends(rounds) { fits = rounds } else { does_not = rounds }
    }
    assert!((0..5).all(|_| ends(fits) && !ends(does_not)), "{fits} to {does_not}");
    let container = script_with("() => { for (;;) {} }", "(s, a) => s", options.clone());
    let (failure, has_overrun) = overrun::during(|| failure(go(&container)));
    assert!(has_overrun && reason::was_stopped(&failure), "{failure}");
}

#[test]
fn only_a_load_that_exceeds_its_time_is_an_overrun() {
    let options = Options { load_time: Duration::from_secs(1), count_steps: true, ..Options::default() };
    for (text, is_overrun) in [("for (;;) {}", true), ("throw new Error('it ran longer than ever')", false)] {
        let load = || ScriptContainer::from_sources("t.js", [("t.js", text)], options.clone()).is_err();
        assert_eq!(overrun::during(load), (true, is_overrun), "{text}");
    }
}

#[test]
fn every_call_gets_the_full_time_limit() {
    // Each takes more than half of the limit.
    let text =
        "() => { const until = performance.now(); let x = 0; for (let i = 0; i < 600000; i++) x += i; return 1 }";
    let container =
        script_with(text, "(s, a) => ({ n: s.n + a })", Options { method_time: Duration::from_millis(400), ..tight() });
    let mut state = container.initial();
    let mut left = 30;
    while left > 0 {
        let calls = (0..left).map(|_| call(&container, "go", &json!([]))).collect();
        let decided = container.decide_batch(&mut state, &batch(0), calls);
        for decision in &decided.decisions {
            assert!(matches!(decision, Decision::Action(_)), "{decision:?}");
        }
        left -= decided.decisions.len();
    }
    assert_eq!(&*state.json().unwrap(), r#"{"n":30}"#);
}

#[test]
fn the_heap_survives_a_method_exceeding_its_memory() {
    for hog in [
        "const a = []; for (;;) a.push([1, 2, 3])",
        "let s = 'x'; for (;;) s += s",
        "const m = new Map(); for (let i = 0; ; i++) m.set(i, { i })",
        "return 'x'.repeat(1 << 29)",
        "return new ArrayBuffer(1 << 29) && 1",
    ] {
        // A batch gets a quarter of this, which must suffice on a busy machine.
        let options = Options { method_time: Duration::from_secs(200), ..tight() };
        let container = script_with(
            &format!("(_, n) => {{ if (n === 2) {{ {hog} }} return n }}"),
            "(s, a) => ({ n: s.n + a })",
            options,
        );
        let mut state = container.initial();
        let calls = (1..=3).map(|n| call(&container, "go", &json!([n]))).collect();
        let decided = container.decide_batch(&mut state, &batch(0), calls);
        assert_eq!(decided.decisions.len(), 3, "{hog}");
        let Decision::Failed(failure) = &decided.decisions[1] else { panic!("{hog}: {:?}", decided.decisions[1]) };
        assert!(
            failure.message.contains("needed more than 16 MiB of memory")
                || failure.message.contains("string too long"),
            "{hog}: {failure}"
        );
        let is_limit = failure.message.contains("of memory");
        assert_eq!(reason::was_stopped(failure), is_limit, "{hog}: {failure}");
        assert_eq!(&*state.json().unwrap(), r#"{"n":4}"#, "{hog}");
    }
}

#[test]
fn a_state_may_exceed_the_memory_limit() {
    // The state grows by 3 MiB per call to 60 MiB. The 16 MiB limit applies to what one batch adds.
    let container =
        script_with("() => 1", "s => ({ n: s.n + 1, list: [...(s.list ?? []), 'x'.repeat(3 << 20)] })", patient());
    let mut state = container.initial();
    for _ in 0..20 {
        action(decide(&container, &mut state, "go", &json!([])));
    }
    assert!(state.json().unwrap().len() > 60 << 20);
}

#[test]
fn applying_has_no_limits() {
    let container = script_with(
        "(_, n) => n",
        "(s, a) => { const l = []; for (let i = 0; i < a; i++) l.push([i]); return { n: l.length } }",
        Options { method_time: Duration::from_millis(1), ..tight() },
    );
    let mut state = container.initial();
    let outcome = decide(&container, &mut state, "go", &json!([1_000_000]));
    assert!(matches!(outcome, Decision::Failed(_)));
    crate::common::apply(&container, &mut state, &[Action::decode(b"1000000").unwrap()], 0).unwrap();
    assert_eq!(&*state.json().unwrap(), r#"{"n":1000000}"#);
}

#[test]
fn deep_recursion_fails_also_on_a_small_stack() {
    let options = Options { method_time: Duration::from_secs(20), ..Options::default() };
    let run = move || {
        for (go_text, reduce) in [
            ("() => { const f = (n) => f(n + 1) + 1; return f(0) }", "s => s"),
            ("() => 1", "s => { const f = (n) => f(n + 1) + 1; return f(0) }"),
            ("() => { let a = []; for (let i = 0; i < 1e5; i++) a = [a]; return JSON.stringify(a) }", "s => s"),
            ("() => JSON.parse('['.repeat(1e5))", "s => s"),
            (
                "() => [1].flat(Infinity).concat(/(?:(a))*/.exec('a'.repeat(1e5)) && [].map.call([1], function g() { return [1].map(g) }))",
                "s => s",
            ),
            ("() => { const f = () => new Proxy({}, { get: (t, k, r) => r[k] }).x; return f() }", "s => s"),
        ] {
            let container = script_with(go_text, reduce, options.clone());
            let failure = failure(go(&container));
            assert!(
                failure.message.contains("Maximum call stack size exceeded") || failure.message.contains("stack"),
                "{go_text}: {failure}"
            );
            let mut state = container.initial();
            assert!(conflux_core::Container::restore(&container, &mut &b"{\"n\":5}"[..]).is_ok());
            drop(decide(&container, &mut state, "go", &json!([])));
        }
        // Too deep for JSON, with no recursion in the script.
        let container = script_with(
            "() => { let a = []; for (let i = 0; i < 1e5; i++) a = [a]; return a }",
            "s => s",
            options.clone(),
        );
        assert!(failure(go(&container)).message.contains("nested more than 100 deep"));
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn oversized_actions_are_not_reduced_and_messages_are_bounded() {
    let container = script(
        "({ reject }, kind) => { const text = 'x'.repeat(2e6); if (kind === 1) reject(text); \
        if (kind === 2) throw new TypeError(text); if (kind === 3) reject('no', { text }); return text }",
        "(s, a) => ({ n: s.n + 1 })",
    );
    let mut state = container.initial();
    let outcome = [0, 1, 2, 3].map(|kind| failure(decide(&container, &mut state, "go", &json!([kind]))).message);
    assert_eq!(outcome[0], "go returned an action of 2000002 characters of JSON; at most 1048576 are allowed");
    assert!(outcome.iter().all(|outcome| outcome.len() < 5000), "{outcome:?}");
    assert_eq!(state, container.initial());
}

/// Like `tight`, but with more time, so that the memory and stack limits are hit first.
fn patient() -> Options {
    Options { method_time: Duration::from_secs(20), ..tight() }
}

#[test]
fn a_script_cannot_escape_a_limit_by_catching() {
    let deep = "const f = (n) => n === 0 ? 0 : f(n - 1) + 1;";
    let hog = "const a = []; for (;;) a.push(new Array(1000).fill(0));";
    let stack = "recursed deeper than its 512 KiB of stack";
    let memory = "needed more than 16 MiB of memory and was stopped";
    for (code, outcome) in [
        (format!("{deep} try {{ f(1e5) }} catch {{}}"), stack),
        (format!("{deep} new Promise(() => f(1e5))"), stack),
        (format!("{deep} (async () => f(1e5))()"), stack),
        (format!("{deep} try {{ [1].map(function g() {{ return [1].map(g) }}) }} finally {{ return s }}"), stack),
        (format!("{deep} try {{ JSON.parse('['.repeat(1e5)) }} catch {{}}"), stack),
        (format!("{deep} try {{ new RegExp('(?:'.repeat(1e5)) }} catch {{}}"), stack),
        // An error's stack trace is formatted on the remaining stack.
        ("const f = (n) => { try { f(n + 1) } catch { new Error() } }; f(0)".into(), stack),
        (format!("try {{ {hog} }} catch {{}}"), memory),
        (format!("try {{ {hog} }} finally {{ return s }}"), memory),
        (format!("new Promise(() => {{ {hog} }})"), memory),
        ("try { 'x'.repeat(1 << 28) } catch {}".into(), memory),
        ("try { new ArrayBuffer(1 << 28) } catch {}".into(), memory),
        ("for (let i = 0, m = new Map(); i < 1e6; i++) try { m.set(i, { i }) } catch { break }".into(), memory),
    ] {
        for (who, container) in [
            (
                "reduce, for the action of go,",
                script_with("() => 1", &format!("(s, a) => {{ {code}; return {{ n: s.n + 1 }} }}"), patient()),
            ),
            ("go", script_with(&format!("({{ state: s }}) => {{ {code}; return 1 }}"), "s => s", patient())),
        ] {
            let mut state = container.initial();
            let Decision::Failed(failed) = go(&container) else { panic!("{who} {code}") };
            assert!(failed.message.contains(outcome), "{who} {code}: {failed}");
            assert!(failed.message.starts_with("go") || failed.message.starts_with(who), "{who} {code}: {failed}");
            assert!(failed.at.as_deref().is_some_and(|at| at.starts_with("t.js:")), "{who} {code}: {failed}");
            // In a batch, each call is decided as if it were alone.
            let calls = (0..3).map(|_| call(&container, "go", &json!([]))).collect();
            let decided = container.decide_batch(&mut state, &batch(0), calls);
            assert!(!decided.decisions.is_empty());
            for decision in decided.decisions {
                assert!(failure(decision).message.contains(outcome), "{who} {code}");
            }
            assert_eq!(state, container.initial());
        }
    }
}

#[test]
fn other_calls_are_decided_after_one_catches_a_limit() {
    let container = script_with(
        "(_, n) => n",
        "(s, a) => { const f = (n) => n === 0 ? 0 : f(n - 1) + 1; let n = s.n + a; try { f(a === 7 ? 1e5 : 10) } catch { n = -1 } return { n } }",
        patient(),
    );
    let mut state = container.initial();
    let calls = (1..=12).map(|n| call(&container, "go", &json!([n]))).collect();
    let decided = container.decide_batch(&mut state, &batch(0), calls);
    assert_eq!(decided.decisions.len(), 12);
    for (n, decision) in (1..).zip(decided.decisions) {
        match decision {
            Decision::Failed(failure) => {
                assert_eq!(n, 7);
                assert!(failure.message.starts_with("reduce, for the action of go, recursed deeper"), "{failure}");
            }
            decision => assert_eq!(action(decision), n.to_string()),
        }
    }
    assert_eq!(&*state.json().unwrap(), r#"{"n":71}"#);
}

/// The greatest depth that fits.
fn deepest(mut fits: impl FnMut(u32) -> bool) -> u32 {
    let mut good = 0;
    let mut bad = 100_000;
    while bad - good > 1 {
        let depth = (good + bad) / 2;
        if fits(depth) { good = depth } else { bad = depth }
    }
    good
}

#[test]
fn actions_within_the_leaders_limits_apply_on_followers() {
    // The deepest recursion that succeeds, on a thread with little stack left. Applying gets twice the stack.
    let container = script(
        "(_, n) => n",
        "(s, a) => { const f = (n) => n === 0 ? 0 : f(n - 1) + 1; let n; try { n = f(a) } catch { n = 'too deep' } return { n } }",
    );
    let mut state = container.initial();
    let fits = deepest(|depth| matches!(decide(&container, &mut state, "go", &json!([depth])), Decision::Action(_)));
    assert!(fits > 100, "{fits}");
    let action = Action::decode(fits.to_string().as_bytes()).unwrap();
    crate::common::apply(&container, &mut state, &[action], 0).unwrap();
    assert_eq!(&*state.json().unwrap(), format!(r#"{{"n":{fits}}}"#));
    // If the stack still overflows, the node stops instead of diverging.
    let action = Action::decode(b"100000").unwrap();
    let failed = crate::common::apply(&container, &mut state, &[action], 1).unwrap_err();
    assert!(failed.message.contains("reduce recursed deeper than 1024 KiB of stack"), "{failed}");
}

#[test]
fn creating_errors_does_not_move_the_stack_limit() {
    for code in [
        "const f = () => { new Error(); return f() + 1 }; f()",
        "const f = () => { try { throw new TypeError() } catch { f() } }; f()",
        "const f = () => { try { null.x } catch { f() } }; f()",
        "const f = () => { console.log('x'); new Error(); f() }; f()",
    ] {
        let container = script_with(&format!("() => {{ {code} }}"), "s => s", patient());
        let failed = failure(go(&container));
        assert!(failed.message.contains("recursed"), "{code}: {failed}");
        let container = script_with("() => 1", &format!("s => {{ {code} }}"), patient());
        assert!(failure(go(&container)).message.contains("recursed"), "{code}");
        let action = Action::decode(b"1").unwrap();
        let failed = crate::common::apply(&container, &mut container.initial(), &[action], 0).unwrap_err();
        assert!(failed.message.contains("deeper than 1024 KiB"), "{code}: {failed}");
    }
}

#[test]
fn inspecting_an_error_runs_no_script_code() {
    // Errors in such code would go undetected.
    let container = script_with(
        "() => 1",
        "s => { let n = 0; const f = () => f() + 1; class E extends Error { get message() { try { f() } catch { n++ } } } try { throw new E() } catch {} return { n } }",
        patient(),
    );
    let mut state = container.initial();
    decide(&container, &mut state, "go", &json!([]));
    assert_eq!(&*state.json().unwrap(), r#"{"n":0}"#);
}

#[test]
fn method_errors_give_the_reducer_no_extra_stack() {
    let container = script_with(
        "(_, errors, depth) => { const f = (n) => { new Error(); return n === 0 ? 0 : f(n - 1) + 1 }; f(errors); return depth }",
        "(s, a) => { const f = (n) => n === 0 ? 0 : f(n - 1) + 1; return { n: f(a) } }",
        patient(),
    );
    let fits = |errors: u32, depth: u32| {
        let decided = decide(&container, &mut container.initial(), "go", &json!([errors, depth]));
        matches!(decided, Decision::Action(_))
    };
    let errors = deepest(|errors| fits(errors, 0));
    assert!(errors > 100, "{errors}");
    assert_eq!(deepest(|depth| fits(errors, depth)), deepest(|depth| fits(0, depth)));
}

#[test]
fn a_batch_ends_at_its_first_endless_call_and_names_it() {
    let limit = Duration::from_millis(200);
    for check in [false, true] {
        let options = Options { method_time: limit, check, ..Options::default() };
        let container = script_with(
            "(_, n) => {\n  if (n % 3 === 0) for (;;) { n + 1 }\n  return n }",
            "(s, a) => {\n  if (a % 4 === 0) for (;;) { a + 1 }\n  return { n: s.n + a } }",
            options,
        );
        let mut state = container.initial();
        let mut left: Vec<i32> = (1..=9).collect();
        let mut base = 0;
        while !left.is_empty() {
            let calls = left.iter().map(|n| call(&container, "go", &json!([n]))).collect();
            let decided = container.decide_batch(&mut state, &batch(base), calls);
            let failed = decided.decisions.iter().filter(|decision| matches!(decision, Decision::Failed(_))).count();
            assert!(failed <= 1, "a batch stops behind the first");
            let done: Vec<i32> = left.drain(..decided.decisions.len()).collect();
            assert!(!done.is_empty());
            for (n, decision) in done.into_iter().zip(decided.decisions) {
                match decision {
                    Decision::Failed(failed) if n % 3 == 0 => {
                        assert_eq!(failed.message, "go ran longer than 200ms and was stopped");
                        assert_eq!(failed.at.as_deref(), Some("t.js:4"), "{n}");
                    }
                    Decision::Failed(failed) if n % 4 == 0 => {
                        assert_eq!(
                            failed.message,
                            "reduce, for the action of go, ran longer than 200ms and was stopped"
                        );
                        assert_eq!(failed.at.as_deref(), Some("t.js:8"), "{n}");
                    }
                    decision => {
                        assert_eq!(action(decision), n.to_string());
                        base += 1;
                    }
                }
            }
        }
        assert_eq!(&*state.json().unwrap(), r#"{"n":15}"#);
        assert!(container.reports().is_empty());
    }
}

#[test]
fn loops_of_the_engine_and_in_promises_are_stopped() {
    for (go, reduce) in [
        ("() => /^(a+)+$/.test('a'.repeat(40) + 'b') ? 1 : 2", "s => s"),
        ("() => 1", "(s) => { new Promise(() => { for (;;) {} }); return { n: s.n + 1 } }"),
    ] {
        let container = script_with(go, reduce, tight());
        let mut state = container.initial();
        let calls = (0..2).map(|_| call(&container, "go", &json!([]))).collect();
        for decision in container.decide_batch(&mut state, &batch(0), calls).decisions {
            assert!(failure(decision).message.contains("ran longer than 100ms"));
        }
        assert_eq!(state, container.initial());
    }
}

#[test]
fn limits_apply_while_a_script_loads() {
    // If there is no memory even for the error, the line is unknown.
    for (text, seconds, outcome) in [
        ("for (;;) {}", 1, "x.js:1: it did not finish loading within 1s: an endless loop?"),
        (
            "module.exports = { methods: { a() {} }, reduce() { for (;;) {} } }",
            1,
            "x.js:1: it did not finish loading within 1s: an endless loop?",
        ),
        ("\n\nexport const a = []; for (;;) a.push([1])", 20, ": it needed more than 16 MiB of memory to load"),
        ("const f = () => f() + 1; f()", 20, "Maximum call stack size exceeded"),
        // The error is caught, and the rest of the script is valid.
        (
            "const f = () => f() + 1; try { f() } catch {}; export const initialState = 0, methods = { go: () => 1 }, reduce = s => s",
            20,
            "while it loaded, it recursed deeper than its 512 KiB of stack",
        ),
        (
            "try { 'x'.repeat(1 << 28) } catch {}; export const initialState = 0, methods = { go: () => 1 }, reduce = s => s",
            20,
            "it needed more than 16 MiB of memory",
        ),
    ] {
        let options = Options { load_time: Duration::from_secs(seconds), memory_bytes: 16 << 20, ..Options::default() };
        let error = ScriptContainer::from_sources("x.js", [("x.js", text)], options).err().unwrap().to_string();
        assert!(error.starts_with("x.js") && error.contains(outcome), "{text}: {error}");
    }
}
